//! The settings of a copy, which must never cost it a record that the source has.

use protocol::error::ErrorCode;

use super::site::{Site, assert_has};
use crate::common::{
    batch,
    wait::{until, until_equal},
};

const TOPIC: i8 = 2;

/// Retention runs all the time, and the records of [`batch`] are years old.
const EAGER_RETENTION: [&str; 2] =
    ["log.retention.check.interval.ms=25", "log.initial.task.delay.ms=0"];

#[test]
fn records_that_follow_a_short_retention_arrive_with_the_end_of_it() {
    let (mut source, copy) = (Site::new(), Site::with(&EAGER_RETENTION));
    source.client().create_topic_with("t", 1, &[("retention.ms", "1000")]);
    copy.copy(&source, "t");
    copy.until_recovery_point();

    source.client().configure(TOPIC, "t", &[("retention.ms", "-1")]);
    source.write("t", &["a"; 100]);
    until_equal(|| copy.offsets("t", 0).end, 100);
    source.nodes.kill(1);
    copy.mirror("--stop --topics t");
    until_retention_has_run(&copy);
    assert_eq!(copy.offsets("t", 0), 0..100);
    assert_has(&settings(&copy), "retention.ms=-1");
}

#[test]
fn a_copy_deletes_no_record_that_its_source_still_has() {
    let source = Site::with(&[
        "log.initial.task.delay.ms=3600000",
        "log.retention.check.interval.ms=3600000",
    ]);
    let copy = Site::with(&EAGER_RETENTION);
    source.client().create_topic_with("t", 1, &[("retention.ms", "1000")]);
    source.write("t", &["a", "b", "c"]);
    copy.copy(&source, "t");
    until_equal(|| copy.offsets("t", 0).end, 3);
    until_retention_has_run(&copy);
    assert_eq!(copy.offsets("t", 0), 0..3);

    copy.mirror("--stop --topics t");
    until(|| 3 <= copy.offsets("t", 0).start);
}

#[test]
fn a_topic_that_is_taken_over_gets_the_settings_first_and_a_drain_carries_the_last_ones() {
    let (source, copy) = (Site::new(), Site::with(&EAGER_RETENTION));
    source.client().create_topic("first", 1);
    copy.copy(&source, "first");
    copy.until_recovery_point();
    source.client().create_topic("t", 1);
    source.write("t", &["a"; 100]);
    source.client().configure(
        TOPIC,
        "t",
        &[("cleanup.policy", "compact"), ("retention.ms", "604800000")],
    );
    copy.client().create_topic_with("t", 1, &[("retention.ms", "604800000")]);

    copy.mirror("--start --topics t");
    until_equal(|| copy.offsets("t", 0).end, 100);
    source.client().configure(TOPIC, "t", &[("max.message.bytes", "4000000")]);
    copy.mirror("--stop --drain --topics t");
    until_retention_has_run(&copy);
    assert_eq!(copy.offsets("t", 0), 0..100);
    assert_has(&settings(&copy), "cleanup.policy=compact");
    assert_has(&settings(&copy), "max.message.bytes=4000000");
}

#[test]
fn validation_by_a_schema_stays_on_after_a_failover() {
    let (source, copy) = (Site::new(), Site::new());
    source.client().create_topic_with("t", 1, &[("confluent.value.schema.validation", "true")]);
    copy.copy(&source, "t");
    copy.mirror("--stop --drain --topics t");

    let response = copy.client().produce("t", 0, batch(&["garbage"]));
    let produced = &response.responses[0].partition_responses[0];
    assert_eq!(produced.error_code, ErrorCode::InvalidRecord.code(), "{produced:?}");
    // Apache Kafka would refuse a topic with the other keys, although they have their defaults.
    assert!(!settings(&copy).contains("confluent.key"));
}

fn settings(site: &Site) -> String {
    site.run("topics", "--describe --topic t").unwrap()
}

/// Returns when retention has checked every log since this call. Of three passes that delete, the second is a whole one.
fn until_retention_has_run(site: &Site) {
    site.client().create_topic_with("expiring", 1, &[("retention.ms", "1")]);
    for _ in 0..3 {
        let offset = site.write("expiring", &["a"]);
        until(|| offset < site.offsets("expiring", 0).start);
    }
}
