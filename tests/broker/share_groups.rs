//! Share groups (KIP-932) at a broker in this process, in Kafka's own messages.

mod refusals;
mod reports;

use std::{
    io::{BufRead, BufReader},
    process::{Command, Stdio},
    time::{Instant, UNIX_EPOCH},
};

use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterShareGroupOffsetsRequest, DeleteGroupsRequest,
    DeleteRecordsRequest, DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse, EndTxnRequest, FindCoordinatorRequest, GroupId,
    InitProducerIdRequest, ListGroupsRequest, ReadShareGroupStateRequest, ShareAcknowledgeRequest,
    ShareFetchRequest, ShareGroupDescribeRequest, ShareGroupHeartbeatRequest, TransactionalId,
    WriteShareGroupStateRequest, alter_client_quotas_request, alter_share_group_offsets_request,
    delete_records_request,
    delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic,
    describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup,
    read_share_group_state_request, share_acknowledge_request as acknowledge,
    share_fetch_response::PartitionData, write_share_group_state_request,
};
use protocol::{
    batch::{Batch, BatchBuilder},
    error::ErrorCode,
};

use crate::common::{
    self, Client, TestBroker, batch, produce_request,
    share::{ACCEPT, Member, RELEASE, RENEW, acquired, group},
    topic_name,
    wait::{WAIT_TIMEOUT, poll, until_within},
};

impl Member {
    /// A member that has accepted offset 0 of these partitions of a [`queue`], so that the leader has all their states.
    fn at_work(broker: &TestBroker, indexes: &[i32]) -> Member {
        let mut member = Self::open(broker, "a");
        for &index in indexes {
            produce_to(broker, index, &["0"]);
            let first = member.fetch_with(&[index], |_| ());
            assert_eq!(given(&first), [(index, 0, 0, 1)]);
            assert_eq!(member.tell(index, &[(0, 0, ACCEPT)]), 0);
        }
        member
    }

    fn leave_group(&mut self) {
        let leave = ShareGroupHeartbeatRequest::default()
            .with_group_id(group())
            .with_member_id(self.id.clone())
            .with_member_epoch(-1);
        assert_eq!(self.client.call(1, &leave).error_code, 0);
    }

    fn acknowledge(&mut self, epoch: i32, first: i64, last: i64, kind: i8) -> (i16, i16) {
        let batch = acknowledge::AcknowledgementBatch::default()
            .with_first_offset(first)
            .with_last_offset(last)
            .with_acknowledge_types(vec![kind]);
        let partition =
            acknowledge::AcknowledgePartition::default().with_acknowledgement_batches(vec![batch]);
        let topic = acknowledge::AcknowledgeTopic::default()
            .with_topic_id(self.topic_id)
            .with_partitions(vec![partition]);
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(group()))
            .with_member_id(Some(self.id.clone()))
            .with_share_session_epoch(epoch)
            .with_topics(vec![topic]);
        let answer = self.client.call(1, &request);
        let mut partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
        (answer.error_code, partitions.next().map_or(0, |it| it.error_code))
    }
}

/// The acquired records of an answer: partition, first and last offset, and delivery count.
fn given(partitions: &[PartitionData]) -> Vec<(i32, i64, i64, i16)> {
    let all = partitions.iter().flat_map(|data| {
        let (index, acquired) = (data.partition_index, data.acquired_records.iter());
        acquired.map(move |it| (index, it.first_offset, it.last_offset, it.delivery_count))
    });
    all.collect()
}

/// Asks for no record more than `count`.
fn exactly(count: i32) -> impl FnOnce(&mut ShareFetchRequest) {
    move |request| (request.share_acquire_mode, request.max_records) = (1, count)
}

/// A broker with the topic `t`, which the group reads from its beginning.
fn queue(partition_count: i32, properties: &[(&str, &str)]) -> TestBroker {
    let broker = TestBroker::start_with(properties);
    broker.client().create_topic("t", partition_count);
    let earliest = [("share.auto.offset.reset", "earliest")];
    configure(&broker, GROUP, "g", &earliest);
    broker
}

fn produce(broker: &TestBroker, texts: &[&str]) {
    produce_to(broker, 0, texts);
}

fn produce_to(broker: &TestBroker, index: i32, texts: &[&str]) {
    let produced = broker.client().produce("t", index, batch(texts));
    assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);
}

#[test]
fn members_get_different_records_and_what_is_accepted_does_not_come_back() {
    let broker = TestBroker::start();
    broker.client().create_topic("t", 1);
    let (mut a, mut b) = (Member::join(&broker, "a"), Member::join(&broker, "b"));
    produce(&broker, &["0", "1"]);
    let data = a.fetch(20_000, &[]);
    assert_eq!(acquired(&data), [(0, 1, 1)]);
    let batch = Batch::parse(data.records.expect("records")).expect("a batch");
    assert_eq!(batch.header().record_count, 2);
    produce(&broker, &["2"]);
    assert_eq!(b.records(), [(2, 2, 1)]);
    let data = a.fetch(0, &[(0, 0, 1), (1, 1, 2)]);
    assert_eq!((data.acknowledge_error_code, acquired(&data)), (0, vec![(1, 1, 2)]));
    assert_eq!(b.acknowledge(2, 0, 0, 1), (0, 0), "nobody minds what is over");
    let not_held = ErrorCode::InvalidRecordState.code();
    assert_eq!(b.acknowledge(3, 1, 1, 1), (0, not_held), "the other member has it");
    assert_eq!(b.acknowledge(4, 2, 2, 1), (0, 0));
}

#[test]
fn records_of_a_member_that_is_gone_go_to_others() {
    let broker = TestBroker::start();
    broker.client().create_topic("t", 1);
    let (mut a, mut b) = (Member::join(&broker, "a"), Member::join(&broker, "b"));
    produce(&broker, &["0", "1"]);
    assert_eq!(a.records(), [(0, 1, 1)]);
    // Its connection ends without a word.
    drop(a);
    assert_eq!(b.records(), [(0, 1, 2)]);
    // It says that it leaves.
    assert_eq!(b.acknowledge(-1, 0, 0, 1), (0, 0));
    let mut c = Member::open(&broker, "c");
    assert_eq!(c.records(), [(1, 1, 3)]);
}

#[test]
fn a_lock_ends_by_itself() {
    let lock = ("group.share.record.lock.duration.ms", "1000");
    let broker = TestBroker::start_with(&[lock]);
    broker.client().create_topic("t", 1);
    let (mut a, mut b) = (Member::join(&broker, "a"), Member::join(&broker, "b"));
    produce(&broker, &["0"]);
    assert_eq!(a.records(), [(0, 0, 1)]);
    assert_eq!(b.records(), [(0, 0, 2)]);
}

#[test]
fn a_broker_that_comes_back_knows_what_was_accepted() {
    let broker = TestBroker::start();
    broker.client().create_topic("t", 1);
    let mut a = Member::join(&broker, "a");
    produce(&broker, &["0", "1", "2"]);
    assert_eq!(a.records(), [(0, 2, 1)]);
    assert_eq!(a.fetch(0, &[(0, 1, 1)]).acknowledge_error_code, 0);
    let broker = broker.restart(&[]);
    let not_found = a_session_of_before(&broker);
    assert_eq!(not_found, ErrorCode::ShareSessionNotFound.code());
    let mut b = Member::join(&broker, "b");
    assert_eq!(b.records(), [(2, 2, 1)], "locks are not kept, and neither is their count");
}

#[test]
fn a_group_goes_on_in_a_topic_that_is_undeleted() {
    let broker = queue(1, &[]);
    let mut a = Member::at_work(&broker, &[0]);
    a.leave_group();
    crate::undelete::delete(broker.address, "t");
    crate::undelete::undelete(broker.address, "t");
    produce(&broker, &["1"]);
    assert_eq!(Member::open(&broker, "b").records(), [(1, 1, 1)]);
}

#[test]
fn a_broker_that_comes_back_knows_where_the_group_has_begun() {
    let broker = TestBroker::start();
    broker.client().create_topic("t", 1);
    let mut a = Member::join(&broker, "a");
    produce(&broker, &["0"]);
    assert_eq!(a.records(), [(0, 0, 1)]);
    let broker = broker.restart(&[]);
    let mut b = Member::join(&broker, "b");
    assert_eq!(b.records(), [(0, 0, 1)], "nobody has acknowledged it");
}

#[test]
fn metrics_tell_how_long_a_queue_is_and_what_became_of_its_records() {
    let broker = TestBroker::start_with(&[("group.share.delivery.count.limit", "2")]);
    broker.client().create_topic("t", 1);
    let mut a = Member::join(&broker, "a");
    produce(&broker, &["0", "1", "2", "3"]);
    assert_eq!(a.records(), [(0, 3, 1)]);
    let metric = |name: &str| broker.metric(&format!("{name}{{group=\"g\",topic=\"t\""));
    let working = "sordini_sharegroup_acquired_records";
    assert_eq!(metric(working), 4.0);
    let data = a.fetch(0, &[(0, 0, 1), (1, 1, 2), (2, 2, 3)]);
    assert_eq!(acquired(&data), [(1, 1, 2)]);
    assert_eq!((metric(working), metric("sordini_sharegroup_lag")), (2.0, 2.0));
    let released = a.fetch(0, &[(1, 1, 2)]);
    assert_eq!(released.acknowledge_error_code, 0);
    assert_eq!((metric(working), metric("sordini_sharegroup_lag")), (1.0, 1.0));
    assert_eq!(metric("sordini_sharegroup_redeliveries_total"), 1.0);
    assert_eq!(metric("sordini_sharegroup_delivery_limit_reached_total"), 1.0);
    for (kind, count) in [("Accept", 1.0), ("Release", 2.0), ("Reject", 1.0), ("Renew", 0.0)] {
        let name = "kafka_server_sharegroupmetrics_recordacknowledgements_total";
        let labels = format!("{{group=\"g\",topic=\"t\",ackType=\"{kind}\"}}");
        assert_eq!(broker.metric(&format!("{name}{labels}")), count, "{kind}");
    }
    let groups = "kafka_server_group_coordinator_metrics_share_group_count{state=\"Stable\"}";
    assert_eq!(broker.metric(groups), 1.0);
}

/// Kinds of things that have configs.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const GROUP: i8 = 32;

fn configure(
    broker: &TestBroker,
    kind: i8,
    name: &'static str,
    configs: &[(&'static str, &'static str)],
) {
    broker.client().configure(kind, name, configs);
}

/// The value of a dead letter, and its headers without what all of their names begin with.
type Letter = (Option<String>, Vec<(String, String)>);

/// Waits until the dead letter queue has so many records.
fn dead_letters(broker: &TestBroker, topic: &str, count: usize) -> Vec<Letter> {
    let mut client = broker.client();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let letters = poll(WAIT_TIMEOUT, || {
        let mut answer = client.fetch(topic, 0, 0);
        let partition = answer.responses.pop().and_then(|mut topic| topic.partitions.pop());
        let records = partition.and_then(|partition| partition.records).unwrap_or_default();
        let batches = Batch::split(records).expect("batches");
        let records = batches.iter().flat_map(|it| it.records(1 << 20).expect("records"));
        let letters = records.map(|record| {
            let record = record.expect("a record");
            let headers = record.headers.iter().map(|(name, value)| {
                let name = text(&name);
                let name = name.strip_prefix("__dlq.errors.").expect("a header of Kafka's");
                (name.to_owned(), text(&value.unwrap_or_default()))
            });
            (record.value.as_deref().map(text), headers.collect())
        });
        let letters: Vec<Letter> = letters.collect();
        if count <= letters.len() { Ok(letters) } else { Err(letters) }
    });
    letters.expect("too few dead letters")
}

fn letter(value: Option<&str>, offset: &str, delivery_count: &str, message: &str) -> Letter {
    let headers = [
        ("topic", "t"),
        ("partition", "0"),
        ("offset", offset),
        ("group", "g"),
        ("delivery.count", delivery_count),
        ("message", message),
    ];
    let headers = headers.map(|(name, value)| (name.to_owned(), value.to_owned()));
    (value.map(str::to_owned), headers.into())
}

const REJECTED: &str = "Offset rejected by client.";

/// An aborted transaction has as many records as a member may get at once.
#[test]
fn what_comes_after_an_aborted_transaction_is_there_at_once() {
    let broker = TestBroker::start();
    let mut client = broker.client();
    client.create_topic("t", 1);
    let committed = [("share.isolation.level", "read_committed")];
    configure(&broker, GROUP, "g", &committed);
    let mut a = Member::join(&broker, "a");

    let id = TransactionalId("x".into());
    let find =
        FindCoordinatorRequest::default().with_key_type(1).with_coordinator_keys(vec!["x".into()]);
    let init = InitProducerIdRequest::default()
        .with_transactional_id(Some(id.clone()))
        .with_transaction_timeout_ms(60_000);
    let producer = poll(WAIT_TIMEOUT, || {
        client.call(4, &find);
        let producer = client.call(4, &init);
        if producer.error_code == 0 { Ok(producer) } else { Err(format!("{producer:?}")) }
    });
    let producer = producer.expect("no producer id");
    let (producer_id, epoch) = (producer.producer_id, producer.producer_epoch);
    let mut gone = BatchBuilder::new().producer(producer_id.0, epoch, 0).transactional();
    for _ in 0..500 {
        gone.push(0, None, Some(b"gone"), &[]);
    }
    let gone = gone.build().expect("a batch").bytes().clone();
    let request = produce_request("t", 0, gone).with_transactional_id(Some(id.clone()));
    let written = client.call(12, &request);
    assert_eq!(written.responses[0].partition_responses[0].error_code, 0);
    let abort = EndTxnRequest::default()
        .with_transactional_id(id)
        .with_producer_id(producer_id)
        .with_producer_epoch(epoch);
    assert_eq!(client.call(5, &abort).error_code, 0);

    produce(&broker, &["there"]);
    // The member would wait for longer than its connection.
    let after = acquired(&a.fetch(60_000, &[]));
    // The transaction's marker has an offset, too. It may be written after the record.
    assert!(matches!(after[..], [(500, 500 | 501, 1)]), "{after:?}");
}

#[test]
fn records_that_nobody_can_process_go_to_the_dead_letter_queue() {
    let broker = TestBroker::start_with(&[("group.share.delivery.count.limit", "2")]);
    broker.client().create_topic("t", 1);
    configure(&broker, BROKER, "", &[("errors.deadletterqueue.auto.create.topics.enable", "true")]);
    let copied = ("errors.deadletterqueue.copy.record.enable", "true");
    configure(&broker, GROUP, "g", &[("errors.deadletterqueue.topic.name", "dlq.t"), copied]);
    let mut a = Member::join(&broker, "a");
    produce(&broker, &["0", "1"]);
    assert_eq!(a.records(), [(0, 1, 1)]);
    assert_eq!(acquired(&a.fetch(0, &[(0, 0, 3), (1, 1, 2)])), [(1, 1, 2)]);
    let first = letter(Some("0"), "0", "1", REJECTED);
    assert_eq!(dead_letters(&broker, "dlq.t", 1)[0], first);
    assert_eq!(a.fetch(0, &[(1, 1, 2)]).acknowledge_error_code, 0);
    let too_often = "Offset delivery count exceeded the threshold.";
    let second = letter(Some("1"), "1", "2", too_often);
    assert_eq!(dead_letters(&broker, "dlq.t", 2), [first, second]);
    let there = "kafka_server_sharegroupmetrics_deadletterqueuerecordcount_count";
    let begin = Instant::now();
    let time_left = || WAIT_TIMEOUT.saturating_sub(begin.elapsed());
    until_within(time_left(), "the records are finished", || {
        2.0 <= broker.metric(there) && broker.metric("sordini_sharegroup_lag") <= 0.0
    });
}

#[test]
fn dead_letters_wait_until_their_topic_is_set_up_or_the_group_has_none() {
    const NAME: &str = "errors.deadletterqueue.topic.name";
    let broker = TestBroker::start();
    broker.client().create_topic("t", 1);
    configure(&broker, GROUP, "g", &[(NAME, "dlq.t")]);
    let mut a = Member::join(&broker, "a");
    let mut reject = |offset| {
        produce(&broker, &["job"]);
        assert_eq!(a.records(), [(offset, offset, 1)]);
        assert_eq!(a.fetch(0, &[(offset, offset, 3)]).acknowledge_error_code, 0);
    };
    let lost = || broker.metric("sordini_sharegroup_dead_letters_lost_total");
    reject(0);
    broker.client().create_topic("dlq.t", 1);
    reject(1);
    // A dead letter would evade the topic's validation.
    let validation = |is_on| ("confluent.value.schema.validation", is_on);
    let enabled = ("errors.deadletterqueue.group.enable", "true");
    configure(&broker, TOPIC, "dlq.t", &[enabled, validation("true")]);
    reject(2);
    assert_eq!(broker.client().fetch("dlq.t", 0, 0).responses[0].partitions[0].high_watermark, 0);
    assert_eq!(lost(), 0.0);
    configure(&broker, TOPIC, "dlq.t", &[validation("false")]);
    assert_eq!(dead_letters(&broker, "dlq.t", 3).len(), 3);

    configure(&broker, GROUP, "g", &[(NAME, "dlq.missing")]);
    reject(3);
    configure(&broker, GROUP, "g", &[(NAME, "")]);
    common::wait::until(|| 1.0 <= lost());
}

#[test]
fn dead_letters_are_written_by_the_broker_that_leads_their_topic() {
    let broker = TestBroker::start_with_controller(&[]);
    broker.client().create_topic("t", 1);
    let mut a = Member::join(&broker, "a");
    let second = broker.join(&[]);
    let enabled = [("errors.deadletterqueue.group.enable", "true")];
    let mut client = broker.client();
    client.create_topic_replicated("dlq.t", &[2], &enabled);
    configure(&broker, GROUP, "g", &[("errors.deadletterqueue.topic.name", "dlq.t")]);
    produce(&broker, &["0"]);
    assert_eq!(a.records(), [(0, 0, 1)]);
    assert_eq!(a.fetch(0, &[(0, 0, 3)]).acknowledge_error_code, 0);
    assert_eq!(dead_letters(&second, "dlq.t", 1), [letter(None, "0", "1", REJECTED)]);
}

/// The first leader ends when it is stored that the record was given up, and before anything is in the dead letter queue.
#[test]
fn the_next_leader_writes_the_dead_letters_that_are_left() {
    use write_share_group_state_request::{PartitionData, StateBatch, WriteStateData};
    let broker = TestBroker::start();
    broker.client().create_topic("t", 1);
    let enabled = [("errors.deadletterqueue.group.enable", "true")];
    broker.client().create_topic_with("dlq.t", 1, &enabled);
    configure(&broker, GROUP, "g", &[("errors.deadletterqueue.topic.name", "dlq.t")]);
    let mut a = Member::join(&broker, "a");
    produce(&broker, &["0"]);
    assert_eq!(a.records(), [(0, 0, 1)]);
    let archiving = StateBatch::default().with_delivery_state(3).with_delivery_count(1);
    let partition =
        PartitionData::default().with_state_epoch(i32::MAX).with_state_batches(vec![archiving]);
    let topic =
        WriteStateData::default().with_topic_id(a.topic_id).with_partitions(vec![partition]);
    let request =
        WriteShareGroupStateRequest::default().with_group_id("g".into()).with_topics(vec![topic]);
    let stored = broker.client().call(0, &request);
    assert_eq!(stored.results[0].partitions[0].error_code, 0);

    let broker = broker.restart(&[]);
    let mut b = Member::join(&broker, "b");
    assert_eq!(dead_letters(&broker, "dlq.t", 1), [letter(None, "0", "1", REJECTED)]);
    produce(&broker, &["1"]);
    assert_eq!(b.records(), [(1, 1, 1)], "nobody gets the first one again");
}

/// The dead letter queue takes nothing, so the leader has something to do for a group without members.
#[test]
fn a_group_that_is_moved_goes_on_there_whatever_waits_for_its_dead_letter_queue() {
    let broker = TestBroker::start();
    broker.client().create_topic("t", 1);
    let takes_nothing =
        [("errors.deadletterqueue.group.enable", "true"), ("min.insync.replicas", "2")];
    broker.client().create_topic_with("dlq.t", 1, &takes_nothing);
    configure(&broker, GROUP, "g", &[("errors.deadletterqueue.topic.name", "dlq.t")]);
    let mut a = Member::join(&broker, "a");
    produce(&broker, &["0", "1"]);
    assert_eq!(a.records(), [(0, 1, 1)]);
    assert_eq!(a.acknowledge(2, 0, 0, 3), (0, 0));
    assert_eq!(a.acknowledge(-1, 1, 1, 1), (0, 0));
    a.leave_group();

    move_group(&broker, 0);
    assert_eq!(Member::open(&broker, "b").records(), [(0, 1, 1)]);
}

#[test]
fn a_group_that_is_moved_goes_on_there_while_a_session_of_before_lives() {
    let broker = queue(1, &[]);
    let mut a = Member::at_work(&broker, &[0]);
    a.leave_group();
    produce(&broker, &["1"]);
    move_group(&broker, 0);
    let mut b = Member::open(&broker, "b");
    assert_eq!(b.records(), [(0, 1, 1)]);
    b.leave_group();
    produce(&broker, &["2", "3"]);
    move_group(&broker, 3);
    assert_eq!(Member::open(&broker, "c").records(), [(3, 3, 1)]);
}

#[test]
fn a_group_that_is_deleted_begins_anew_while_a_session_of_before_lives() {
    let broker = queue(1, &[]);
    let mut a = Member::at_work(&broker, &[0]);
    a.leave_group();
    produce(&broker, &["1"]);
    let delete = DeleteGroupsRequest::default().with_groups_names(vec![group()]);
    assert_eq!(broker.client().call(2, &delete).results[0].error_code, 0);
    assert_eq!(Member::open(&broker, "b").records(), [(0, 1, 1)]);
}

fn move_group(broker: &TestBroker, offset: i64) {
    use alter_share_group_offsets_request::{
        AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
    };
    let partition = AlterShareGroupOffsetsRequestPartition::default().with_start_offset(offset);
    let topic = AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(topic_name("t"))
        .with_partitions(vec![partition]);
    let request =
        AlterShareGroupOffsetsRequest::default().with_group_id(group()).with_topics(vec![topic]);
    let moved = broker.client().call(0, &request);
    assert_eq!(moved.responses[0].partitions[0].error_code, 0);
}

fn a_session_of_before(broker: &TestBroker) -> i16 {
    let request = ShareFetchRequest::default()
        .with_group_id(Some(group()))
        .with_member_id(Some("a".into()))
        .with_share_session_epoch(3);
    broker.client().call(1, &request).error_code
}

#[test]
fn groups_are_listed_described_and_deleted() {
    let broker = TestBroker::start();
    broker.client().create_topic("t", 1);
    let mut a = Member::join(&broker, "a");
    let mut client = broker.client();
    let listed = client.call(5, &ListGroupsRequest::default()).groups.remove(0);
    assert_eq!((&*listed.group_type, &*listed.group_state), ("share", "Stable"));
    let describe = ShareGroupDescribeRequest::default().with_group_ids(vec![group()]);
    let described = client.call(1, &describe).groups.remove(0);
    assert_eq!((described.error_code, &*described.assignor_name), (0, "simple"));
    assert_eq!(described.members[0].assignment.topic_partitions[0].partitions, [0]);
    let delete = DeleteGroupsRequest::default().with_groups_names(vec![group()]);
    let refused = client.call(2, &delete).results[0].error_code;
    assert_eq!(refused, ErrorCode::NonEmptyGroup.code());

    produce(&broker, &["0"]);
    assert_eq!(a.records(), [(0, 0, 1)]);
    assert_eq!(a.acknowledge(-1, 0, 0, 1), (0, 0));
    a.leave_group();
    assert_eq!(client.call(2, &delete).results[0].error_code, 0);
    let described = client.call(1, &describe).groups.remove(0);
    assert_eq!(described.error_code, ErrorCode::GroupIdNotFound.code());
    // A new group of the same name begins anew.
    let mut b = Member::join(&broker, "b");
    produce(&broker, &["1"]);
    assert_eq!(b.records(), [(1, 1, 1)]);
}

#[test]
fn bad_requests_are_refused_and_change_nothing() {
    let broker = TestBroker::start();
    broker.client().create_topic("t", 1);
    let mut a = Member::join(&broker, "a");
    produce(&broker, &["0", "1"]);
    assert_eq!(a.records(), [(0, 1, 1)]);
    let invalid = ErrorCode::InvalidRequest.code();
    assert_eq!(a.acknowledge(0, 0, 0, 1).0, ErrorCode::InvalidShareSessionEpoch.code());
    assert_eq!(a.acknowledge(2, 0, 5, 1), (0, invalid), "nobody was given these");
    assert_eq!(a.acknowledge(3, 1, 0, 1), (0, invalid));
    assert_eq!(a.acknowledge(4, 0, 0, 9), (0, invalid));
    assert_eq!(a.acknowledge(5, 0, 1, 1), (0, 0));
}

#[test]
fn a_great_many_ranges_are_refused_and_change_nothing() {
    let broker = queue(1, &[]);
    let mut a = Member::open(&broker, "a");
    produce(&broker, &["0", "1"]);
    assert_eq!(a.records(), [(0, 1, 1)]);
    let ranges: Vec<_> = (0..200_000).map(|at| (2 * at, 2 * at, ACCEPT)).collect();
    assert_eq!(a.tell(0, &ranges), ErrorCode::InvalidRequest.code());
    assert_eq!(broker.metric("sordini_sharegroup_acquired_records"), 2.0);
    assert_eq!(a.tell(0, &[(0, 1, ACCEPT)]), 0);
}

#[test]
fn a_member_renews_its_locks_if_the_group_allows_it() {
    let broker = queue(1, &[]);
    let mut a = Member::open(&broker, "a");
    produce(&broker, &["0"]);
    assert_eq!(a.records(), [(0, 0, 1)]);
    let renewed = a.tell_whole(0, &[(0, 0, RENEW)]);
    assert_eq!(renewed.responses[0].partitions[0].error_code, 0);
    assert_eq!(renewed.acquisition_lock_timeout_ms, 30_000);
    assert_eq!(broker.metric("sordini_sharegroup_acquired_records"), 1.0);
    let forbidden = [("share.renew.acknowledge.enable", "false")];
    configure(&broker, GROUP, "g", &forbidden);
    let refused = a.tell(0, &[(0, 0, RENEW)]);
    assert_eq!(refused, ErrorCode::InvalidRecordState.code());
    assert_eq!(a.tell(0, &[(0, 0, ACCEPT)]), 0);
}

#[test]
fn only_a_strict_limit_cuts_through_a_batch() {
    let broker = queue(1, &[]);
    let mut a = Member::open(&broker, "a");
    produce(&broker, &["0", "1", "2", "3", "4"]);
    assert_eq!(given(&a.fetch_with(&[0], exactly(2))), [(0, 0, 1, 1)]);
    let rest = a.fetch_with(&[0], |it| it.max_records = 2);
    assert_eq!(given(&rest), [(0, 2, 4, 1)]);
}

#[test]
fn a_group_can_begin_with_the_records_of_the_last_hour() {
    let broker = queue(1, &[]);
    let an_hour = [("share.auto.offset.reset", "by_duration:PT1H")];
    configure(&broker, GROUP, "g", &an_hour);
    let now = UNIX_EPOCH.elapsed().expect("a clock").as_millis();
    let now = i64::try_from(now).expect("a time");
    for minutes in [90, 30] {
        let mut records = BatchBuilder::new();
        records.push(now - minutes * 60_000, None, Some(b"job"), &[]);
        let records = records.build().expect("a batch").bytes().clone();
        broker.client().produce("t", 0, records);
    }
    assert_eq!(Member::open(&broker, "a").records(), [(1, 1, 1)]);
}

#[test]
fn an_upgrade_turns_share_groups_on_without_a_restart() {
    let broker = queue(1, &[]);
    broker.client().set_feature("share.version", 0);
    let broker = broker.restart(&[]);
    let refused = a_session_of_before(&broker);
    assert_eq!(refused, ErrorCode::UnsupportedVersion.code());
    broker.client().set_feature("share.version", 2);
    produce(&broker, &["0"]);
    let mut a = Member::open(&broker, "a");
    assert_eq!(a.records(), [(0, 0, 1)]);
    assert_eq!(a.tell(0, &[(0, 0, ACCEPT)]), 0);
}

/// `sordini share-consume` as a member of the group, until it has printed so many records.
fn console_consumer(broker: &TestBroker, count: usize) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_sordini"));
    command
        .args(["share-consume", "--topic", "t", "--group", "g"])
        .args(["--bootstrap-server", &broker.address.to_string()])
        .args(["--max-messages", &count.to_string()])
        .args(["--timeout-ms", &WAIT_TIMEOUT.as_millis().to_string()])
        .env_clear()
        .stderr(Stdio::null());
    command
}

#[test]
fn the_console_consumer_acknowledges_and_forgets_a_partition_that_it_loses() {
    let eager = [
        ("group.share.min.heartbeat.interval.ms", "1"),
        ("group.share.heartbeat.interval.ms", "1"),
        ("group.share.assignment.interval.ms", "0"),
    ];
    let broker = queue(2, &eager);
    // No pipe holds this record, so the consumer is still printing it when the second member joins.
    produce_to(&broker, 1, &[&"x".repeat(500_000)]);
    let consumer = console_consumer(&broker, 4).stdout(Stdio::piped()).spawn();
    let mut consumer = consumer.expect("the program runs");
    let mut output = BufReader::new(consumer.stdout.take().expect("a pipe"));
    output.fill_buf().expect("the record's beginning");
    let mut b = Member::open(&broker, "b");
    let mut lines = output.lines().skip(1);
    let mut round = || {
        produce_to(&broker, 0, &["kept"]);
        assert_eq!(lines.next().expect("a line").expect("text"), "kept");
    };
    round();
    produce_to(&broker, 1, &["lost"]);
    round();
    round();
    assert!(consumer.wait().expect("it ends").success());
    assert_eq!(given(&b.fetch_with(&[1], |_| ())), [(1, 1, 1, 1)]);
}

#[test]
fn the_console_consumer_gives_back_what_it_cannot_write() {
    let broker = queue(1, &[]);
    produce(&broker, &["0", "1"]);
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let ended = console_consumer(&broker, 2).stdout(writer).status();
    ended.expect("the program runs");
    assert_eq!(broker.metric("sordini_sharegroup_lag"), 2.0);
    assert_eq!(Member::open(&broker, "a").records(), [(0, 1, 2)]);
}

#[test]
fn only_the_first_batch_of_an_answer_may_exceed_the_limit_of_bytes() {
    let broker = queue(8, &[("fetch.max.bytes", "35000")]);
    let all: Vec<i32> = (0..8).collect();
    let mut a = Member::at_work(&broker, &all);
    for index in all {
        produce_to(&broker, index, &[&"x".repeat(10_000)]);
    }
    for (max_bytes, batch_count) in [(1, 1), (25_000, 2), (i32::MAX, 3), (i32::MAX, 2)] {
        let answer = a.fetch_with(&[], |it| it.max_bytes = max_bytes);
        assert_eq!(given(&answer).len(), batch_count, "{max_bytes}");
    }
}

#[test]
fn an_answer_has_the_batches_of_its_records_whether_they_are_copied_or_not() {
    for sendfile_min in ["0", "8000", "2147483647"] {
        let broker = queue(1, &[("sordini.fetch.sendfile.min.bytes", sendfile_min)]);
        let mut a = Member::open(&broker, "a");
        let sizes = [1, 2000, 1900, 9000, 1, 1, 70_000, 5000, 1].into_iter();
        let written: Vec<_> = (0..).zip(sizes.map(|size| "x".repeat(size))).collect();
        for (_, value) in &written {
            produce(&broker, &[value]);
        }
        let mut read = Vec::new();
        while read.len() < written.len() {
            let answer = a.fetch_with(&[0], exactly(2));
            let Some(records) = answer[0].records.as_ref().filter(|it| !it.is_empty()) else {
                panic!("{answer:?}");
            };
            read.extend(common::values(records.clone()));
        }
        assert!(read == written, "{sendfile_min}");
    }
}

#[test]
fn the_end_of_a_connection_ends_all_of_its_sessions() {
    let broker =
        queue(1, &[("group.share.max.share.sessions", "3"), ("group.share.max.size", "3")]);
    // Returns when the broker has room for the session.
    let open = |client: &mut Client, id: &'static str| {
        let request = ShareFetchRequest::default()
            .with_group_id(Some(group()))
            .with_member_id(Some(id.into()))
            .with_max_wait_ms(10);
        until_within(WAIT_TIMEOUT, &format!("{id} has a session"), || {
            client.call(1, &request).error_code == 0
        });
    };
    let mut stays = Member::join(&broker, "stays");
    for ids in [["a", "b"], ["c", "d"]] {
        let mut client = broker.client();
        for id in ids {
            open(&mut client, id);
        }
    }
    assert_eq!(stays.fetch_whole(0, &[]).error_code, 0);
}

#[test]
fn a_group_that_does_not_exist_has_no_metrics() {
    let broker = queue(1, &[]);
    let mut a = Member::open(&broker, "a");
    let answer = a.fetch_with(&[0], |it| it.group_id = Some(GroupId("nosuch".into())));
    assert_ne!(answer[0].error_code, 0);
    let running = broker.running.as_ref().expect("it runs");
    assert!(!running.metrics().contains("nosuch"));
}

#[test]
fn partitions_take_turns_whatever_a_member_asks_in_between() {
    let broker = queue(2, &[]);
    let mut a = Member::at_work(&broker, &[0, 1]);
    for index in [0, 1] {
        produce_to(&broker, index, &["job"; 8]);
    }
    let mut served = Vec::new();
    for round in 0..8 {
        let (index, first, last, _) = given(&a.fetch_with(&[], exactly(1)))[0];
        served.push(index);
        match round < 4 {
            true => assert_eq!(a.tell(index, &[(first, last, ACCEPT)]), 0),
            false => assert_eq!(a.fetch_with(&[], exactly(0)), []),
        }
    }
    assert_eq!(served, [0, 1, 0, 1, 0, 1, 0, 1]);
}

#[test]
fn the_last_delivery_of_a_record_has_no_records_of_other_partitions() {
    let broker = queue(2, &[("group.share.delivery.count.limit", "3")]);
    let mut a = Member::at_work(&broker, &[0, 1]);
    for bad in [0, 1] {
        produce_to(&broker, bad, &["bad"]);
        for _ in 0..2 {
            let (_, first, last, _) = given(&a.fetch_with(&[], |_| ()))[0];
            assert_eq!(a.tell(bad, &[(first, last, RELEASE)]), 0);
        }
        produce_to(&broker, 1 - bad, &["good"]);
        let good = given(&a.fetch_with(&[], |_| ()));
        assert!(matches!(good[..], [(.., 1)]), "{good:?}");
        produce_to(&broker, 1 - bad, &["good"]);
        let last = given(&a.fetch_with(&[], |_| ()));
        assert!(matches!(last[..], [(.., 3)]), "{last:?}");
        assert_eq!(given(&a.fetch_with(&[], |_| ())).len(), 1);
    }
}

/// Asks for all offsets of the group, which the request names so many times.
fn offsets(broker: &TestBroker, times: usize) -> DescribeShareGroupOffsetsResponse {
    let group =
        DescribeShareGroupOffsetsRequestGroup::default().with_group_id(group()).with_topics(None);
    let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![group; times]);
    let mut client = broker.client();
    // A full response takes tens of thousands of calls of the share coordinator, which are slow in a debug build.
    client.set_timeout(WAIT_TIMEOUT);
    client.call(1, &request)
}

#[test]
fn a_group_that_is_named_again_is_not_described_without_end() {
    let broker = queue(100, &[]);
    Member::open(&broker, "a");
    let groups = offsets(&broker, 2000).groups;
    assert_eq!(groups[1].topics[0].partitions.len(), 100);
    assert_eq!(groups[1999].error_code, ErrorCode::InvalidRequest.code());
}

#[test]
fn a_state_that_is_named_again_is_not_read_without_end() {
    use read_share_group_state_request::{PartitionData, ReadStateData};
    let broker = queue(1, &[]);
    let mut a = Member::open(&broker, "a");
    produce(&broker, &["job"; 500]);
    assert_eq!(a.records(), [(0, 499, 1)]);
    let every_other: Vec<_> = (1..500).step_by(2).map(|at| (at, at, ACCEPT)).collect();
    assert_eq!(a.tell(0, &every_other), 0);
    let topic = ReadStateData::default()
        .with_topic_id(a.topic_id)
        .with_partitions(vec![PartitionData::default(); 1000]);
    let request =
        ReadShareGroupStateRequest::default().with_group_id(group().0).with_topics(vec![topic]);
    let states = a.client.call(0, &request).results.remove(0).partitions;
    assert_eq!(states[1].state_batches.len(), 250);
    assert_eq!(states[999].error_code, ErrorCode::InvalidRequest.code());
}

/// Deleting each state for each name would take longer than the client waits.
#[test]
fn offsets_that_are_named_again_are_deleted_once() {
    let broker = queue(300, &[]);
    Member::open(&broker, "a").leave_group();
    let topic = DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name("t"));
    let request = DeleteShareGroupOffsetsRequest::default()
        .with_group_id(group())
        .with_topics(vec![topic; 200_000]);
    let deleted = broker.client().call(0, &request).responses;
    assert!(deleted.iter().all(|topic| topic.error_code == 0));
    assert_eq!(offsets(&broker, 1).groups[0].topics, []);
}

#[test]
fn acknowledgements_and_descriptions_count_for_the_quota_of_time() {
    use alter_client_quotas_request::{EntityData, EntryData, OpData};
    let broker = queue(1, &[]);
    let mut a = Member::at_work(&broker, &[0]);
    let everybody = EntityData::default().with_entity_type("user".into()).with_entity_name(None);
    let next_to_nothing = OpData::default().with_key("request_percentage".into()).with_value(1e-9);
    let entry = EntryData::default().with_entity(vec![everybody]).with_ops(vec![next_to_nothing]);
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    assert_eq!(broker.client().call(1, &request).entries[0].error_code, 0);
    let acknowledged = a.tell_whole(0, &[(0, 0, ACCEPT)]).throttle_time_ms;
    let described = offsets(&broker, 1).throttle_time_ms;
    assert_eq!((0 < acknowledged, 0 < described), (true, true));
}

/// Writes five records at the leader, and deletes three of them. The coordinator has to know the length of the queue.
fn check_lag(coordinator: &TestBroker, leader: &TestBroker) {
    use delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
    let lags = || {
        let described = offsets(coordinator, 1).groups[0].topics[0].partitions[0].lag;
        (described, coordinator.metric("sordini_sharegroup_lag"))
    };
    Member::open(coordinator, "a").leave_group();
    move_group(coordinator, 0);
    produce(leader, &["job"; 5]);
    assert_eq!(lags(), (5, 5.0));
    let topic = DeleteRecordsTopic::default()
        .with_name(topic_name("t"))
        .with_partitions(vec![DeleteRecordsPartition::default().with_offset(3)]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(20_000);
    let deleted = leader.client().call(2, &request);
    assert_eq!(deleted.topics[0].partitions[0].error_code, 0);
    assert_eq!(lags(), (2, 2.0));
}

#[test]
fn deleted_records_do_not_count_for_the_length_of_a_queue() {
    let broker = queue(1, &[]);
    check_lag(&broker, &broker);
}

/// A broker with all coordinators, and a second broker that has the topic `t`.
fn coordinator_and_leader() -> (TestBroker, TestBroker) {
    let coordinator = TestBroker::start_with_controller(&[]);
    for topic in ["__consumer_offsets", "__share_group_state"] {
        coordinator.client().create_topic(topic, 1);
    }
    let leader = coordinator.join(&[]);
    coordinator.client().create_topic_on("t", &[2]);
    let (mut client, probe) =
        (leader.client(), common::fetch_request("t", 0, 0).with_max_wait_ms(0));
    until_within(WAIT_TIMEOUT, "the second broker leads", || {
        client.call(12, &probe).responses[0].partitions[0].error_code == 0
    });
    (coordinator, leader)
}

#[test]
fn partitions_of_other_brokers_count_for_the_length_of_a_queue() {
    let (coordinator, leader) = coordinator_and_leader();
    check_lag(&coordinator, &leader);
}

#[test]
fn a_fetch_that_adds_partitions_gets_the_records_of_one() {
    let broker = queue(3, &[]);
    let all = [0, 1, 2];
    let _a = Member::at_work(&broker, &all);
    for index in all {
        produce_to(&broker, index, &["1"]);
    }
    let mut b = Member::open(&broker, "b");
    assert_eq!(given(&b.fetch_with(&all, |_| ())).len(), 1);
    assert_eq!(given(&b.fetch_with(&all, |_| ())).len(), 2);
}

#[test]
fn a_member_that_acknowledges_at_the_wrong_broker_is_told_the_leader() {
    let (coordinator, leader) = coordinator_and_leader();
    let answer = Member::join(&coordinator, "a").tell_whole(0, &[(0, 0, ACCEPT)]);
    let partition = &answer.responses[0].partitions[0];
    assert_eq!(partition.error_code, ErrorCode::NotLeaderOrFollower.code());
    assert_eq!(partition.current_leader.leader_id, 2);
    let port = i32::from(leader.address.port());
    assert_eq!(answer.node_endpoints[0].port, port);
}
