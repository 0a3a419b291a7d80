//! `kill -9` at each step of a copy and of a deletion: before and after each of their requests takes effect in the bucket.

use hyper::Method;

use super::{
    check::{INDEXES, MANIFEST, SUFFIXES},
    cluster::Cluster,
    partition::{SEGMENT_BYTES, SEGMENT_RECORDS},
    s3::Fault,
    until, until_equal,
};

#[test]
fn a_copy_that_is_killed_at_any_step_is_made_again() {
    let mut cluster = Cluster::one_with_s3(&[]);
    let mut t = cluster.create(&[]);
    let mut copied = Vec::new();
    for (suffix, fault) in steps() {
        let base_offset = t.end / SEGMENT_RECORDS * SEGMENT_RECORDS;
        hold(&cluster, Method::PUT, suffix, fault);
        t.write_segments(1);
        kill_when_held(&mut cluster);
        assert_eq!(cluster.local_segments(1, &t)[0], base_offset);

        cluster.start(1);
        cluster.check(&mut t, 0);
        cluster.until_offloaded(&t);
        copied.push(base_offset);
        cluster.until_bucket_has(&copied);
    }
    cluster.check(&mut t, 0);
    // Only the last copy has got its manifest.
    assert_eq!(cluster.remote_segments("t").len(), copied.len() + 1);
    t.delete_records(t.end);
    cluster.until_bucket_has(&[]);
}

#[test]
fn a_deletion_that_is_killed_at_any_step_is_completed() {
    let mut cluster = Cluster::one_with_s3(&[]);
    let mut t = cluster.create_offloaded(7);
    let mut left = vec![0, 6, 12, 18, 24, 30, 36];
    for (suffix, fault) in steps() {
        left.remove(0);
        hold(&cluster, Method::DELETE, suffix, fault);
        let size = (left.len() as u64 * SEGMENT_BYTES).to_string();
        cluster.configure(&[("retention.bytes", &size)]);
        kill_when_held(&mut cluster);

        cluster.start(1);
        cluster.check(&mut t, left[0]);
        cluster.until_bucket_has(&left);
    }
}

#[test]
fn the_objects_of_a_deleted_topic_go_although_the_broker_is_killed_meanwhile() {
    let mut cluster = Cluster::one_with_s3(&[]);
    cluster.create_offloaded(3);
    hold(&cluster, Method::DELETE, INDEXES, Fault::HoldResponse);
    cluster.delete_topic("t");
    kill_when_held(&mut cluster);
    assert!(!cluster.objects().is_empty());
    cluster.start(1);
    cluster.until_bucket_has(&[]);
}

#[test]
fn a_topic_that_is_deleted_during_a_copy_leaves_no_object() {
    let cluster = Cluster::one_with_s3(&[]);
    let mut t = cluster.create_offloaded(1);
    hold(&cluster, Method::PUT, MANIFEST, Fault::HoldRequest);
    t.write_segments(1);
    until(|| 0 < cluster.s3().held());
    cluster.delete_topic("t");
    cluster.until_bucket_has(&[]);
    cluster.s3().heal();
    cluster.pass_rounds(1);
    cluster.until_bucket_has(&[]);
}

fn steps() -> impl Iterator<Item = (&'static str, Fault)> {
    let both = |suffix| [(suffix, Fault::HoldRequest), (suffix, Fault::HoldResponse)];
    SUFFIXES.into_iter().flat_map(both)
}

fn hold(cluster: &Cluster, method: Method, suffix: &'static str, fault: Fault) {
    let s3 = cluster.s3();
    s3.fail(fault, move |it| it.method == method && it.key.ends_with(suffix));
}

/// A request that is held never takes effect.
fn kill_when_held(cluster: &mut Cluster) {
    until(|| 0 < cluster.s3().held());
    cluster.kill(1);
    until_equal(|| cluster.s3().held(), 0);
    cluster.s3().heal();
}
