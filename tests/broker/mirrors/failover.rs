//! The stop of a mirror, with and without its source, and the way back.

use kafka_protocol::messages::{
    DescribeShareGroupOffsetsRequest,
    describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup,
};
use protocol::batch::BatchBuilder;
use serde_json::{Value, json};

use super::{
    mirrored,
    site::{Site, assert_has, assert_refused},
    source_with, with_topic,
};
use crate::common::{
    http::{Http, REGISTRY},
    roaming::{Producer, Transactions},
    share::{ACCEPT, Member, REJECT, RELEASE, group},
    wait::{until, until_equal, until_ok},
};

#[test]
fn a_stop_without_the_source_aborts_open_transactions_and_forgets_their_producers() {
    for is_restarted in [false, true] {
        let (mut source, mut copy) = with_topic();
        let mut transactions = Transactions::begin(&source.bootstrap(), "shop", "t");
        Producer::new(&source.bootstrap(), "t").write();
        transactions.write_record_and_end();
        transactions.write_record();
        copy.copy(&source, "t");
        copy.until_copied(&source, "t", 0);
        source.nodes.kill(1);

        let stopped: Value =
            serde_json::from_str(&copy.mirror("--stop --topics t --json")).expect("JSON");
        let partition = &stopped["partitions"][0];
        assert_eq!((&partition["state"], &partition["end_offset"]), (&json!("STOPPED"), &json!(7)));
        if is_restarted {
            copy.nodes.kill(1);
            copy.start(1);
        }
        // A producer of this cluster can have a copied id, so its first batch can look like the retry of a copied one.
        let copied = copy.batches("t", 0).into_iter().map(|it| *it.header());
        for header in copied.filter(|it| it.has_producer() && !it.is_control()) {
            let mut builder = BatchBuilder::new().producer(
                header.producer_id,
                header.producer_epoch,
                header.base_sequence,
            );
            builder.push(header.max_timestamp, None, Some(b"new"), &[]);
            copy.produce("t", 0, builder.build().expect("a batch").bytes().clone());
        }
        assert_eq!(copy.read("t"), ["a", "b", "c", "0", "new", "new", "new"]);
    }
}

#[test]
fn a_switchover_loses_nothing_and_the_way_back_copies_only_what_is_new() {
    let (east, west) = mirrored();
    east.connect(west.servers(), "");
    assert_refused(east.try_mirror("--start --topics t"), "The source is copying it from here");

    east.write("t", &["d"]);
    east.commit("job", "t", 4);
    assert_has(&west.mirror("--stop --drain --topics t"), "take writes");
    assert_eq!((west.read("t").join(" "), west.committed("job", "t").0), ("a b c d".to_owned(), 4));
    let offset = west.write("t", &["e"]);
    west.commit("job", "t", offset + 1);

    let segment = east.nodes.log_of(1, "t-0");
    assert_has(&east.mirror("--start --topics t"), "Copying 1 topic(s) from the end here: t");
    east.until_copied(&west, "t", 0);
    assert!(
        east.nodes.log_of(1, "t-0").starts_with(&segment),
        "the old batches keep their leader epochs"
    );
    east.mirror("--stop --drain --topics t");
    assert_eq!(east.committed("job", "t").0, offset + 1);

    east.write("t", &["f"]);
    west.mirror("--start --topics t");
    west.until_copied(&east, "t", 0);
    assert_eq!(west.read("t"), ["a", "b", "c", "d", "e", "f"]);
}

/// The output for the job's last input was lost with the first cluster, so that input must be read again.
#[test]
fn the_way_back_lowers_an_offset_that_was_never_copied() {
    let (east, west) = mirrored();
    west.mirror("--stop --topics t");
    east.commit("job", "t", 3);
    west.commit("job", "t", 2);
    east.copy(&west, "t");
    east.until_committed("job", "t", 2);
}

/// The job at west has not yet read what east has already purged, so it would skip those records at east.
#[test]
fn a_drain_waits_for_a_group_that_needs_records_which_only_the_source_still_has() {
    let (east, west) = mirrored();
    west.mirror("--stop --topics t");
    east.client().delete_records("t", 2);
    west.commit("job", "t", 1);
    east.copy(&west, "t");
    let description = east.until_described("/held_back_by", "The group job has yet to read");
    assert!(description["recovery_point_ms"].is_null(), "{description}");
    until_drain_names(&east, "The group job has yet to read records that are deleted here");

    west.commit("job", "t", 2);
    east.mirror("--stop --drain --topics t");
}

#[test]
fn a_drain_gives_up_and_names_what_still_moves() {
    let (source, copy) = mirrored();
    Transactions::begin(&source.bootstrap(), "shop", "t").write_record();
    copy.until_described("/held_back_by", "open transaction");
    until_drain_names(&copy, "t-0 has an open transaction");
    copy.until_described("/partitions/0/state", "MIRRORING");
}

#[test]
fn a_topic_with_records_that_were_never_copied_is_not_taken_back_until_it_is_deleted() {
    let (east, west) = mirrored();
    west.mirror("--stop --topics t");
    east.write("t", &["lost"]);
    west.write("t", &["d", "e"]);
    east.connect(west.servers(), "");
    assert_refused(east.try_mirror("--start --topics t"), "Nothing was changed");
    assert_eq!(east.write("t", &["kept"]), 4);

    east.run("topics", "--delete --topic t").unwrap();
    east.mirror("--start --topics t");
    east.until_copied(&west, "t", 0);
    west.mirror("--delete");
    assert_refused(west.try_mirror("--describe"), "There is no mirror 'm'");
    assert_eq!(west.read("t"), ["a", "b", "c", "d", "e"]);
}

#[test]
fn schemas_are_copied_and_no_id_is_used_again_after_the_stop() {
    let [(source, theirs), (copy, ours)] = [(); 2].map(|()| Site::with_listener(REGISTRY.0));
    let [theirs, ours] = [theirs, ours].map(Http::new);
    for registry in [&theirs, &ours] {
        until(|| registry.try_call("GET", "/subjects", "").is_ok_and(|it| it.status == 200));
    }
    let id = theirs.register("orders-value", "AVRO", r#""string""#);
    copy.copy(&source, ".*");
    let schema = format!("/schemas/ids/{id}");
    until_equal(|| ours.get(&schema).body, theirs.get(&schema).body);
    let refused = ours.call(
        "POST",
        "/subjects/refunds-value/versions",
        &json!({"schema": r#""int""#}).to_string(),
    );
    assert_has(&refused.body, "can only be read here");

    copy.mirror("--stop --topics .*");
    assert_eq!(ours.register("orders-value", "AVRO", r#""string""#), id);
    assert_eq!(ours.register("refunds-value", "AVRO", r#""int""#), id + 10_001);
}

#[test]
fn a_share_group_goes_on_after_the_records_that_it_has_accepted() {
    const GROUP: i8 = 32;
    let (source, copy) = with_topic();
    source.client().configure(GROUP, "g", &[("share.auto.offset.reset", "earliest")]);
    let mut member = Member::open_on(source.client(), "first");
    assert_eq!(member.records(), [(0, 2, 1)]);
    assert_eq!(member.tell(0, &[(0, 1, ACCEPT)]), 0);
    // The source stores a new start offset only with the next acknowledgement.
    assert_eq!(member.tell(0, &[(2, 2, RELEASE)]), 0);

    copy.copy(&source, "t");
    let group =
        DescribeShareGroupOffsetsRequestGroup::default().with_group_id(group()).with_topics(None);
    let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![group]);
    let mut client = copy.client();
    until_equal(
        || Some(client.call(0, &request).groups[0].topics.first()?.partitions[0].start_offset),
        Some(2),
    );
    copy.mirror("--stop --topics t");
    let acquired = Member::open_on(copy.client(), "second").records();
    assert_eq!(acquired[0].0, 2, "{acquired:?}");
}

/// An operator may stop a queue before its dead letter topic.
#[test]
fn dead_letters_wait_until_their_topic_is_no_longer_copied() {
    const GROUP: i8 = 32;
    let (source, copy) = (Site::new(), source_with(&[]));
    let settings = [("errors.deadletterqueue.group.enable", "true")];
    source.client().create_topic_with("dlq.t", 1, &settings);
    copy.copy(&source, "dlq.t");
    copy.until_recovery_point();

    let settings =
        [("share.auto.offset.reset", "earliest"), ("errors.deadletterqueue.topic.name", "dlq.t")];
    copy.client().configure(GROUP, "g", &settings);
    let mut member = Member::open_on(copy.client(), "first");
    assert_eq!(member.records(), [(0, 2, 1)]);
    assert_eq!(member.tell(0, &[(0, 0, REJECT)]), 0);
    copy.mirror("--stop --topics dlq.t");
    until(|| copy.batches("dlq.t", 0).iter().any(|it| !it.header().is_control()));
}

#[track_caller]
pub(super) fn until_drain_names(copy: &Site, obstacle: &str) {
    let drain = format!(
        "--stop --drain --topics t --command-config {}",
        copy.file("default.api.timeout.ms=1000")
    );
    // On a busy machine, the second can end before the drain has begun.
    until_ok(|| match copy.try_mirror(&drain).expect_err("it is not drained") {
        error if error.contains(obstacle) => Ok(()),
        error => Err(error),
    });
}
