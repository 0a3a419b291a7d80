//! Logs that have lost records which the bucket has. They go on after those, or else the tools keep both histories apart.

use std::fs;

use hyper::Method;
use protocol::error::ErrorCode;

use super::{
    backups::copy,
    cluster::Cluster,
    partition::{LATEST, Partition, Record, UNCOMMITTED},
    s3::Fault,
    tool::{FAILED, PROBLEMS},
    until, until_equal,
};
use crate::common::batch;

const BROKER: i8 = 4;
const SHORT_HOLD: &str = "sordini.remote.log.check.timeout.ms=2000";
const AWAY: Fault = Fault::Refuse(403, "AccessDenied");

/// A node with S3 that is down, and whose disk is a backup from the offset 8. The bucket has the records up to 24.
fn put_back() -> (Cluster, Partition) {
    let mut cluster = Cluster::one_with_s3(&[]);
    let mut t = cluster.create_offloaded(1);
    let home = cluster.nodes.home(1).to_owned();
    cluster.stop(1);
    copy(&home.join("data"), &home.join("backup"));
    cluster.start(1);
    cluster.offload(&mut t, 3);
    cluster.stop(1);
    copy(&home.join("backup"), &home.join("data"));
    (cluster, t)
}

#[test]
fn a_node_that_is_put_back_from_a_backup_goes_on_after_the_bucket_in_a_new_epoch() {
    let (mut cluster, mut t) = put_back();
    cluster.start(1);
    t.truncate(24);
    cluster.offload(&mut t, 2);
    assert_eq!(cluster.describe(1, "t").partitions[0].leader_epoch, 1);
    cluster.expect("rebuild --execute", 0, &["There is no metadata to write."]);
    cluster.expect("verify --read-records", 0, &["Checked 6 segments"]);
    cluster.restart(1);
    cluster.check(&mut t, 0);
}

#[test]
fn a_backup_whose_lost_run_had_later_epochs_goes_on_above_them() {
    let (mut cluster, mut t) = put_back();
    let home = cluster.nodes.home(1).to_owned();
    for _ in 0..3 {
        cluster.start(1);
        until_equal(|| t.offset(LATEST), 24);
        cluster.kill(1);
    }
    cluster.start(1);
    t.truncate(24);
    cluster.offload(&mut t, 1);
    let used = cluster.describe(1, "t").partitions[0].leader_epoch;
    cluster.stop(1);
    copy(&home.join("backup"), &home.join("data"));
    cluster.start(1);
    t.truncate(30);
    t.write();
    assert!(used < cluster.describe(1, "t").partitions[0].leader_epoch);
    cluster.check(&mut t, 0);
}

#[test]
fn a_backup_that_starts_without_its_bucket_uses_no_offset_twice() {
    let (mut cluster, mut t) = put_back();
    cluster.s3().fail(AWAY, |_| true);
    cluster.start(1);
    cluster.nodes.until_told(&[1], "remote storage does not respond");
    let response = cluster.client().produce("t", 0, batch(&["too early"]));
    let code = response.responses[0].partition_responses[0].error_code;
    assert_eq!(code, ErrorCode::NotLeaderOrFollower.code());
    cluster.s3().heal();
    t.truncate(24);
    cluster.offload(&mut t, 1);
    cluster.check(&mut t, 0);
}

#[test]
fn a_backup_that_may_take_writes_without_its_bucket_keeps_both_runs_readable() {
    let (mut cluster, mut t) = put_back();
    let lost = t.written(0, UNCOMMITTED)[..24].to_vec();
    cluster.s3().fail(AWAY, |_| true);
    cluster.start(1);
    cluster.client().configure(BROKER, "", &[("sordini.remote.log.check.timeout.ms", "0")]);
    t.truncate(8);
    t.write_segments(1);
    cluster.s3().heal();
    cluster.until_offloaded(&t);

    let named = "the log does not have the records of the history ";
    let said = cluster.expect(
        "verify",
        PROBLEMS,
        &["offsets 6 to 23, 18 records in 3 segments", "found 1 problem."],
    );
    let id = word_after(&said, named);
    cluster.expect("rebuild --execute", PROBLEMS, &[named, "There is no metadata to write."]);
    cluster.offload(&mut t, 3);
    cluster.restart(1);
    cluster.check(&mut t, 0);
    cluster.expect("rebuild --execute", PROBLEMS, &[named, "There is no metadata to write."]);
    cluster.expect("clean --execute", PROBLEMS, &[named, "There is nothing to delete."]);
    cluster.check(&mut t, 0);

    cluster.expect(
        "restore --topic t --as new --execute",
        PROBLEMS,
        &[&format!("the history {id} is left out")],
    );
    cluster.expect(
        &format!("restore --topic t --history {id} --as new --execute"),
        FAILED,
        &["Choose another name"],
    );
    assert_eq!(read(&cluster, "new"), t.written(0, UNCOMMITTED)[..30]);
    cluster.expect(&format!("restore --topic t --history {id} --as old --execute"), 0, &[]);
    assert_eq!(read(&cluster, "old"), lost);

    cluster.expect(
        &format!("clean --history {id}"),
        0,
        &["Add --max-records 18 --execute to delete 3 segments."],
    );
    cluster.expect(
        &format!("clean --history {id} --max-records 17 --execute"),
        FAILED,
        &["Nothing was changed."],
    );
    cluster.expect(
        &format!("clean --history {id} --max-records 18 --execute"),
        0,
        &["Deleted 3 segments."],
    );
    cluster.expect("verify --read-records", 0, &[]);
    cluster.check(&mut t, 0);
}

/// An earlier release's `rebuild` has written such metadata.
#[test]
fn a_segment_of_the_lost_run_does_not_count_as_the_copy_of_a_new_one() {
    let (mut cluster, mut t) = put_back();
    let lost = cluster.segments_in_bucket("t");
    cluster.settings.push(SHORT_HOLD.to_owned());
    cluster.s3().fail(AWAY, |_| true);
    cluster.start(1);
    t.truncate(8);
    t.write_segments(3);
    cluster.record_finished(&lost[1..]);
    // An upload that has begun before would make a true copy.
    cluster.s3().fail(AWAY, |it| it.method == Method::PUT && it.key.starts_with("t-"));
    cluster.pass_rounds(1);
    assert_eq!(cluster.local_segments(1, &t), [6, 12, 18, 24]);
    cluster.nodes.until_told(&[1], "has other records than the log");
    cluster.s3().heal();

    let id = word_after(&cluster.expect("verify", PROBLEMS, &[]), "of the history ");
    cluster.expect(&format!("clean --history {id} --execute"), 0, &["Deleted 3 segments."]);
    cluster.until_offloaded(&t);
    cluster.check(&mut t, 0);
}

#[test]
fn a_log_whose_folder_is_gone_waits_for_a_slow_bucket() {
    let mut cluster = Cluster::one_with_s3(&[]);
    let mut t = cluster.create_offloaded(2);
    cluster.stop(1);
    fs::remove_dir_all(cluster.log_dir(1, &t)).unwrap();
    cluster.s3().fail(Fault::HoldRequest, |it| it.method == Method::GET && !it.key.is_empty());
    cluster.start(1);
    until(|| 0 < cluster.s3().held());
    let response = cluster.client().produce("t", 0, batch(&["too early"]));
    assert_eq!(
        response.responses[0].partition_responses[0].error_code,
        ErrorCode::NotLeaderOrFollower.code()
    );
    cluster.s3().heal();
    t.truncate(12);
    cluster.offload(&mut t, 1);
    cluster.check(&mut t, 0);
}

#[test]
fn a_node_that_has_lost_its_data_disk_reads_its_history_before_any_rebuild() {
    let mut cluster = Cluster::one(&[]);
    let mut t = cluster.create_offloaded(3);
    lose_data(&mut cluster, &t);
    cluster.start(1);
    t.truncate(18);
    t.write();
    cluster.check(&mut t, 0);
    cluster.expect("verify --read-records", 0, &["Checked 3 segments"]);
}

#[test]
fn clean_keeps_a_history_that_a_new_log_has_grown_past() {
    let mut cluster = Cluster::one_with_s3(&[SHORT_HOLD]);
    let mut t = cluster.create_offloaded(2);
    let (lost, objects) = (t.written(0, UNCOMMITTED)[..12].to_vec(), cluster.objects());
    lose_data(&mut cluster, &t);
    cluster.s3().fail(AWAY, |_| true);
    cluster.start(1);
    t.truncate(0);
    t.write_segments(3);
    cluster.s3().heal();
    cluster.until_offloaded(&t);

    cluster.spawn("clean --execute").output();
    assert!(objects.is_subset(&cluster.objects()));
    let id =
        word_after(&cluster.expect("verify", PROBLEMS, &["offsets 0 to 11"]), "of the history ");
    cluster.expect(&format!("restore --topic t --history {id} --as old --execute"), 0, &[]);
    assert_eq!(read(&cluster, "old"), lost);
    cluster.check(&mut t, 0);
}

#[test]
fn new_records_below_the_start_of_the_lost_history_stay_readable() {
    let mut cluster = Cluster::one_with_s3(&[SHORT_HOLD]);
    let mut t = cluster.create_offloaded(2);
    t.delete_records(12);
    cluster.offload(&mut t, 1);
    cluster.until_bucket_has(&[12]);
    lose_data(&mut cluster, &t);
    cluster.s3().fail(AWAY, |_| true);
    cluster.start(1);
    t.truncate(0);
    t.write();
    cluster.s3().heal();
    until(|| {
        ["another history beyond", "goes on after them"]
            .iter()
            .any(|it| cluster.nodes.log(1).contains(it))
    });
    cluster.check(&mut t, 0);
}

#[test]
fn a_replica_that_is_elected_uncleanly_goes_on_after_the_bucket() {
    let mut cluster = Cluster::three(&[]);
    let mut t = cluster.create_on("t", &[2, 3], &[("unclean.leader.election.enable", "true")]);
    cluster.offload(&mut t, 1);
    cluster.stop(3);
    cluster.offload(&mut t, 3);
    cluster.stop(2);

    cluster.start(3);
    cluster.until_leader(3);
    t.truncate(24);
    cluster.check(&mut t, 0);
    cluster.offload(&mut t, 1);
    cluster.start(2);
    cluster.elect(&[2, 3]);
    cluster.check(&mut t, 0);
    cluster.expect("verify --read-records", 0, &[]);
}

/// Stops the node, and leaves it only the cluster's metadata.
fn lose_data(cluster: &mut Cluster, partition: &Partition) {
    cluster.stop(1);
    cluster.lose_remote_metadata(1);
    fs::remove_dir_all(cluster.log_dir(1, partition)).unwrap();
}

fn read(cluster: &Cluster, topic: &'static str) -> Vec<Record> {
    let mut partition = Partition::new(cluster.bootstrap(), topic, 0);
    partition.end = partition.offset(LATEST);
    partition.read(0, UNCOMMITTED)
}

/// An id.
fn word_after(text: &str, start: &str) -> String {
    text.split_once(start).unwrap().1[..22].to_owned()
}
