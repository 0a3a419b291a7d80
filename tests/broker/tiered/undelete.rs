//! The remote segments of a deleted topic that can come back.

use super::{
    cluster::{BROKER, Cluster},
    tool::FAILED,
};
use crate::{
    tools::run,
    undelete::{assert_refused, undelete},
};

const KEPT: &str = "sordini.deleted.topic.retention.ms=3600000";
const SNAPSHOTS: &str = "metadata.log.max.record.bytes.between.snapshots=1";

#[test]
fn a_tiered_topic_comes_back_with_its_remote_segments() {
    let mut cluster = Cluster::three(&[KEPT]);
    let mut t = cluster.create_on("t", &[1, 2], &[]);
    cluster.offload(&mut t, 3);
    t.delete_records(3);
    cluster.delete_topic("t");
    for id in [1, 2, 3] {
        cluster.pass_rounds(id);
    }
    let objects = cluster.objects();
    cluster.spawn("clean --execute").output();
    assert_eq!(cluster.objects(), objects);
    cluster.expect("verify", 0, &["of a deleted topic that can still be undeleted"]);
    let id = &objects.first().unwrap()["t-".len()..][..22];
    cluster.expect(
        &format!("clean --topic-id {id} --execute"),
        FAILED,
        &["can still be undeleted"],
    );
    cluster.restart(1);
    cluster.until_in_sync();
    undelete(cluster.nodes.addresses(1)[0], "t");
    cluster.offload(&mut t, 1);
    cluster.check(&mut t, 3);
}

#[test]
fn segments_go_when_the_time_is_over_although_a_snapshot_has_replaced_the_deletion() {
    let mut cluster = Cluster::one(&[KEPT, SNAPSHOTS]);
    cluster.create_offloaded(3);
    let objects = cluster.objects();
    cluster.delete_topic("t");
    cluster.restart(1);
    cluster.pass_rounds(1);
    assert!(cluster.objects().is_superset(&objects));
    assert_eq!(cluster.alter(BROKER, "", &[("sordini.deleted.topic.retention.ms", "0")]), Ok(()));
    cluster.until_bucket_has(&[]);
}

#[test]
fn without_the_setting_segments_go_at_once_and_the_topic_is_refused() {
    let cluster = Cluster::one(&[]);
    cluster.create_offloaded(3);
    cluster.configure(&[("file.delete.delay.ms", "3600000")]);
    cluster.delete_topic("t");
    cluster.until_bucket_has(&[]);
    assert_refused(cluster.nodes.addresses(1)[0], "its remote segments were not kept");
}

#[test]
fn a_topic_is_refused_if_a_broker_with_a_shorter_retention_has_deleted_its_segments() {
    let cluster = Cluster::three(&[KEPT]);
    let mut t = cluster.create_on("t", &[1, 2, 3], &[]);
    cluster.offload(&mut t, 3);
    let metadata = cluster.describe(1, "__remote_log_metadata");
    let leaders = metadata
        .partitions
        .iter()
        .map(|it| it.leader_id.0)
        .collect::<std::collections::BTreeSet<_>>();
    assert!(leaders.len() < 3, "one broker keeps its copy");
    cluster.delete_topic("t");
    for id in leaders {
        let (address, id) = (cluster.nodes.addresses(1)[0].to_string(), id.to_string());
        let setting = "sordini.deleted.topic.retention.ms=0";
        let (_, err, code) = run(
            &["configs", "-b", &address, "--broker", &id, "--alter", "--add-config", setting],
            "",
        );
        assert_eq!(code, 0, "{err}");
    }
    cluster.until_bucket_has(&[]);
    assert_refused(cluster.nodes.addresses(1)[0], "its remote segment with offset 0 was deleted");
}
