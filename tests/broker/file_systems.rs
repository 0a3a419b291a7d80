//! File systems that behave unlike ext4.

use std::{
    fs,
    io::Write,
    os::unix::fs::MetadataExt,
    path::Path,
    process::{Child, Command},
    sync::Arc,
};

use nix::{
    sys::signal::{Signal::SIGTERM, kill},
    unistd::Pid,
};
use storage::directory::space::{LogClass, MeteredDisk};

use crate::common::{
    batch,
    nodes::{METADATA, Nodes},
    produce_request, skip,
    small_disk::{FileSystem, SmallDisk},
    wait::until,
};

const KAFKA_STORAGE_ERROR: i16 = 56;

#[test]
fn space_that_xfs_has_preallocated_counts_as_free() {
    const PARTITIONS: i32 = 24;
    const RECORD_BYTES: usize = 128 << 10;
    let Some(disk) = SmallDisk::with(FileSystem::Xfs, 300 << 20).map(Arc::new) else {
        return;
    };
    let mut nodes = Nodes::new();
    nodes.put_on(1, METADATA, &disk);
    nodes.start_alone(1);
    let mut client = nodes.client(1);
    // The records are not synced. With syncs, the broker refuses writes about 10 MB earlier on this disk.
    let configs = [("retention.ms", "-1"), ("flush.messages", "9223372036854775807")];
    client.create_topic_with("t", PARTITIONS, &configs);
    let (room, reserve) = (disk.usable_bytes(), disk.total_bytes() / 20);

    let (value, mut written) = ("v".repeat(RECORD_BYTES), 0);
    for index in (0..PARTITIONS).cycle() {
        let response = client.produce("t", index, batch(&[&value]));
        match response.responses[0].partition_responses[0].error_code {
            0 => written += RECORD_BYTES as u64,
            KAFKA_STORAGE_ERROR => break,
            code => panic!("{code}"),
        }
    }
    assert!((room - written).abs_diff(reserve) < reserve / 2, "{written} of {room} bytes");
}

#[test]
fn space_that_xfs_has_taken_back_is_counted_once() {
    let Some(disk) = SmallDisk::with(FileSystem::Xfs, 300 << 20) else {
        return;
    };
    let log = disk.path().join("t-0");
    fs::create_dir(&log).unwrap();
    let mut segment = fs::File::create(log.join("0.log")).unwrap();
    while storage::disk::real().preallocated_bytes(disk.path()) < 8 << 20 {
        segment.write_all(&vec![1; 1 << 20]).unwrap();
    }
    // The free space is above the first reserve, and below the second.
    let accounts = [150 << 20, 290 << 20].map(|reserve| {
        let (roots, classify) = ([disk.path().to_owned()], Box::new(|_: &str| LogClass::Records));
        MeteredDisk::new(storage::disk::real(), roots, Some(reserve), classify)
    });
    let usable = disk.usable_bytes();
    for file_system in accounts.iter().flat_map(MeteredDisk::file_systems) {
        file_system.measure().unwrap();
        let measured = file_system.space().unwrap().usable;
        assert!(measured.abs_diff(usable) < 2 << 20, "{measured} of {usable} bytes");
    }
}

#[test]
fn a_clean_stop_on_fuse_survives_a_power_cut() {
    const PARTITIONS: i32 = 10;
    const RECORDS: usize = 20;
    let mut nodes = Nodes::new();
    let Some(disk) = nodes.small_disk(1, METADATA, 256 << 20) else {
        return;
    };
    let Some(fuse) = Fuse::cover(&nodes.home(1).join(METADATA)) else {
        return skip("FUSE needs /dev/fuse and bindfs");
    };
    nodes.start_alone(1);
    let mut client = nodes.client(1);
    client.create_topic_with("t", PARTITIONS, &[("flush.messages", "1"), ("retention.ms", "-1")]);
    // A write to one partition would bypass the journal.
    let batch = batch(&[&"v".repeat(1000)]);
    let mut request = produce_request("t", 0, batch.clone());
    let first = request.topic_data[0].partition_data.remove(0);
    request.topic_data[0].partition_data =
        (0..PARTITIONS).map(|index| first.clone().with_index(index)).collect();
    for _ in 0..RECORDS {
        let topic = client.call(9, &request).responses.remove(0);
        assert!(topic.partition_responses.iter().all(|it| it.error_code == 0));
    }
    drop(client);
    nodes.stop(1);
    drop(fuse);
    disk.cut_power();
    disk.restore_power();

    nodes.start_alone(1);
    for index in 0..PARTITIONS {
        let fetched = nodes.client(1).fetch("t", index, 0);
        // The end offset would survive without the records.
        let records = fetched.responses[0].partitions[0].records.clone();
        assert_eq!(records.unwrap_or_default().len(), RECORDS * batch.len());
    }
}

/// A process that passes all calls on to the directory below its mount.
struct Fuse(Child);

impl Fuse {
    fn cover(dir: &Path) -> Option<Self> {
        let dir = dir.canonicalize().unwrap();
        let device = || fs::metadata(&dir).unwrap().dev();
        let below = device();
        let mut bindfs = Command::new("setpriv")
            .args(["--pdeathsig", "TERM", "bindfs", "-f"])
            .args([&dir, &dir])
            .spawn()
            .ok()?;
        until(|| device() != below || bindfs.try_wait().unwrap().is_some());
        (device() != below).then(|| Self(bindfs))
    }
}

impl Drop for Fuse {
    /// On this signal it unmounts.
    fn drop(&mut self) {
        let _ = kill(Pid::from_raw(self.0.id().cast_signed()), SIGTERM);
        let _ = self.0.wait();
    }
}
