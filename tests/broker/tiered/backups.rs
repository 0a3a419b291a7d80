//! Old copies of the metadata, and replaced disks. What a node does not know stays in the bucket.

use std::{collections::BTreeSet, fs, path::Path, process::Command};

use hyper::Method;
use protocol::error::ErrorCode;

use super::{
    check::MANIFEST,
    cluster::{Cluster, NOT_TIERED, TIERED},
    partition::{EARLIEST, LATEST},
    s3::Fault,
    until, until_equal,
};
use crate::common::batch;

const METADATA: &str = "data/__cluster_metadata-0";

#[test]
fn restored_metadata_that_lacks_a_topic_or_its_tiering_deletes_nothing() {
    check_restored_metadata(&[NOT_TIERED]);
}

#[test]
fn restored_metadata_in_which_tiering_was_turned_off_deletes_no_later_segment() {
    check_restored_metadata(&[TIERED]);
}

fn check_restored_metadata(first_configs: &[(&str, &str)]) {
    let mut cluster = Cluster::one(&[]);
    let mut t = cluster.create(first_configs);
    cluster.configure(&[NOT_TIERED, ("remote.log.delete.on.disable", "true")]);
    let home = cluster.nodes.home(1).to_owned();
    copy(&home.join(METADATA), &home.join("backup"));
    fs::remove_file(home.join("backup/raft.journal")).unwrap();

    cluster.configure(&[TIERED]);
    cluster.offload(&mut t, 3);
    let mut later = cluster.create_on("later", &[1], &[]);
    cluster.offload(&mut later, 2);
    let objects = cluster.objects();
    cluster.stop(1);
    fs::remove_dir_all(home.join(METADATA)).unwrap();
    fs::rename(home.join("backup"), home.join(METADATA)).unwrap();
    cluster.start(1);
    cluster.pass_rounds(1);
    assert_eq!(cluster.objects(), objects);
    cluster.nodes.until_told(&[1], "unknown or not tiered");
    cluster.spawn("clean --execute").output();
    assert_eq!(cluster.objects(), objects);
    let (of_later, of_others): (BTreeSet<_>, BTreeSet<_>) =
        objects.into_iter().partition(|it| it.starts_with("later-"));
    let id = &of_later.first().unwrap()["later-".len()..][..22];
    cluster.expect(
        &format!("clean --topic-id {id} --execute"),
        0,
        &["have 12 records", "Deleted 2 segments."],
    );
    let objects = of_others;
    assert_eq!(cluster.objects(), objects);

    cluster.restart(1);
    cluster.configure(&[TIERED]);
    cluster.pass_rounds(1);
    assert_eq!(cluster.objects(), objects);
    cluster.check(&mut t, 0);
}

/// The backup has a copy that has started, and that the real node finishes.
#[test]
fn a_backup_that_runs_beside_its_node_deletes_nothing() {
    let real = Cluster::one_with_s3(&[]);
    let mut t = real.create_offloaded(1);
    real.s3()
        .fail(Fault::HoldResponse, |it| it.method == Method::PUT && it.key.ends_with(MANIFEST));
    t.write_segments(1);
    until(|| 0 < real.s3().held());
    let mut drill = Cluster::new(1, &[]);
    copy(&real.nodes.home(1).join("data"), &drill.nodes.home(1).join("data"));
    real.s3().heal();
    real.offload(&mut t, 2);
    let objects = real.objects();

    drill.settings.clone_from(&real.settings);
    drill.start(1);
    drill.nodes.until_told(&[1], "goes on after them");
    drill.pass_rounds(1);
    assert!(objects.is_subset(&real.objects()));
    real.check(&mut t, 0);
}

#[test]
fn a_log_whose_only_disk_is_replaced_goes_on_after_its_remote_segments() {
    let mut cluster = Cluster::new(3, &[]).with_s3().started();
    let mut t = cluster.create_on("t", &[3], &[("retention.ms", "-1")]);
    t.write();
    t.delete_records(1);
    // Its marker is in the active segment, which is lost.
    let aborted = t.begin("aborted");
    t.write_segments(2);
    t.abort(aborted);
    cluster.until_offloaded(&t);
    let objects = cluster.objects();
    cluster.stop(3);
    cluster.nodes.lose_metadata(3);
    cluster.s3().fail(Fault::HoldRequest, |it| it.method == Method::GET && !it.key.is_empty());
    cluster.start(3);
    until(|| 0 < cluster.s3().held() || cluster.objects() != objects);
    assert_eq!(cluster.objects(), objects);
    let response = cluster.nodes.client(3).produce("t", 0, batch(&["too early"]));
    assert_eq!(
        response.responses[0].partition_responses[0].error_code,
        ErrorCode::NotLeaderOrFollower.code()
    );

    cluster.s3().heal();
    t.reconnect();
    until_equal(|| t.offset(EARLIEST), 1);
    until_equal(|| t.offset(LATEST), 13);
    t.truncate(12);
    t.end = 13;
    t.write_until(25);
    cluster.until_offloaded(&t);
    cluster.restart(3);
    cluster.check(&mut t, 1);
}

#[test]
fn an_empty_log_without_remote_segments_is_served_long_before_the_next_round() {
    let mut cluster = Cluster::one(&["remote.log.manager.task.interval.ms=3600000"]);
    let mut t = cluster.create(&[]);
    cluster.restart(1);
    t.write();
    cluster.check(&mut t, 0);
}

pub(super) fn copy(from: &Path, to: &Path) {
    // A file may go while it is copied.
    until(|| {
        let _ = fs::remove_dir_all(to);
        Command::new("cp").arg("-a").args([from, to]).status().unwrap().success()
    });
}
