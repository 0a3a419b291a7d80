//! A disk under the index of remote segments that is full, or cannot be written.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::symlink,
    path::PathBuf,
    process::Command,
};

use super::{
    cluster::{Cluster, files_under},
    until,
};

const SMALL_DISK: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/broker/tiered/small-disk.sh");

#[test]
fn a_broker_starts_and_frees_its_logs_while_the_disk_of_the_index_is_full() {
    let mut cluster = Cluster::new(1, &[]);
    let trial = Command::new(SMALL_DISK)
        .env("PROGRAM", "true")
        .env("MOUNT", cluster.nodes.home(2).join("trial"))
        .output();
    if !trial.is_ok_and(|it| it.status.success()) {
        return crate::common::skip("a file system cannot be mounted in a user namespace");
    }
    // The index is on the small disk, and the logs are not.
    let mount = cluster.nodes.home(1).join("small").display().to_string();
    fs::create_dir(cluster.nodes.home(1).join("data")).unwrap();
    symlink(&mount, cluster.index_dir(1)).unwrap();
    cluster.nodes.program = SMALL_DISK.into();
    cluster.nodes.environment =
        vec![("PROGRAM", env!("CARGO_BIN_EXE_sordini")), ("MOUNT", mount.clone().leak())];
    let mut cluster = cluster.started();
    let pid = fs::read_to_string(format!("{mount}.pid")).unwrap();
    let disk = PathBuf::from(format!("/proc/{}/root{mount}", pid.trim()));
    let has_tables = || files_under(&disk).iter().any(|it| it.ends_with(".sst"));

    let mut t = cluster.create_offloaded(2);
    for _ in 0..2 {
        cluster.check(&mut t, 0);
        assert!(!has_tables());
        fs::remove_file(disk.join("filler")).unwrap();
        until(has_tables);
        cluster.offload(&mut t, 1);
        cluster.check(&mut t, 0);
        let mut filler = File::create(disk.join("filler")).unwrap();
        io::copy(&mut io::repeat(0), &mut filler).unwrap_err();
        drop(filler);
        cluster.offload(&mut t, 1);
    }
    cluster.check(&mut t, 0);
    cluster.stop(1);
}

#[test]
fn a_broker_starts_although_no_index_can_be_created() {
    let mut cluster = Cluster::one(&[]);
    let mut t = cluster.create_offloaded(2);
    cluster.stop(1);
    fs::remove_dir_all(cluster.index_dir(1)).unwrap();
    fs::write(cluster.index_dir(1), "no directory").unwrap();
    cluster.start(1);
    cluster.nodes.until_told(&[1], "It is kept in memory");
    cluster.offload(&mut t, 1);
    cluster.check(&mut t, 0);

    fs::remove_file(cluster.index_dir(1)).unwrap();
    cluster.nodes.until_told(&[1], "the index of remote segments is on a disk again");
    cluster.offload(&mut t, 1);
    cluster.check(&mut t, 0);
}
