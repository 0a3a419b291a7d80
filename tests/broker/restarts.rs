//! Three processes are restarted one after the other while clients work. Their users see no error, and nothing is lost,
//! doubled or in another order.

use std::{
    sync::{
        Condvar, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    thread,
    time::{Duration, Instant},
};

use kafka_protocol::{
    messages::{
        GroupId, HeartbeatRequest, JoinGroupRequest, OffsetCommitRequest, OffsetFetchRequest,
        SyncGroupRequest,
        join_group_request::JoinGroupRequestProtocol,
        offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics},
        sync_group_request::SyncGroupRequestAssignment,
    },
    protocol::StrBytes,
};
use protocol::error::ErrorCode;

use crate::common::{
    nodes::{Nodes, brokers},
    roaming::{Bootstrap, Link, Producer, Reader, Transactions, Wanted, are_in_sync},
    topic_name,
    wait::WAIT_TIMEOUT,
};

/// Written by the idempotent producer, and read by the group.
const TOPIC: &str = "t";
/// Written in transactions.
const COPY: &str = "x";

const GROUP: &str = "g";

/// What each client does before the next node is restarted.
const STEPS_BETWEEN_RESTARTS: u64 = 30;

#[test]
fn clients_do_not_notice_that_the_nodes_are_restarted_in_turn() {
    let mut nodes = Nodes::new();
    nodes.start_all();
    nodes.until("three brokers serve", 1, |client| brokers(client) == [1, 2, 3]);
    let configs = [("min.insync.replicas", "2")];
    let mut client = nodes.client(1);
    client.create_topic_replicated(TOPIC, &[1, 2, 3], &configs);
    client.create_topic_replicated(COPY, &[2, 3, 1], &configs);
    drop(client);

    let bootstrap = nodes.bootstrap();
    let load = Load::default();
    let (written, mut member, committed) = thread::scope(|scope| {
        // Whatever happens here, the clients end.
        let _end = End(&load);
        let producer = scope.spawn(|| load.produce(&bootstrap));
        let member = scope.spawn(|| {
            let mut member = Member::join(&bootstrap);
            load.repeat(&load.reads, || member.read_and_commit());
            member
        });
        let transactions = scope.spawn(|| {
            let mut producer = Transactions::begin(&bootstrap, "transactions", COPY);
            load.repeat(&load.transactions, || {
                producer.run_one();
                true
            });
            producer.committed
        });
        for id in nodes.ids() {
            load.go_on();
            load.longest_gap.store(0, Relaxed);
            let stopped = Instant::now();
            nodes.stop(id);
            let took = stopped.elapsed();
            nodes.start(id);
            nodes.until("all replicas are in sync", id, are_in_sync);
            eprintln!(
                "node {id} stopped in {took:?}; the longest time between two acknowledged writes was {:?}",
                Duration::from_micros(load.longest_gap.load(Relaxed))
            );
        }
        load.go_on();
        load.is_over.store(true, Relaxed);
        (
            producer.join().expect("a producer without errors"),
            member.join().expect("a member without errors"),
            transactions.join().expect("transactions without errors"),
        )
    });

    while member.read_and_commit() {}
    let written: Vec<String> = (0..written).map(|it| it.to_string()).collect();
    assert_eq!(member.reader.read, written);
    assert_eq!(member.committed(), member.reader.offset);
    let mut copy = Reader::new(&bootstrap, COPY);
    copy.read_all(committed.len());
    assert_eq!(copy.read, committed);
}

#[test]
fn a_broker_that_stops_does_not_warn_of_missed_heartbeats() {
    let mut nodes = Nodes::new();
    for id in nodes.ids() {
        nodes.start_but(id, &["broker.heartbeat.interval.ms=1"]);
    }
    nodes.until("three brokers serve", 1, |client| brokers(client) == [1, 2, 3]);
    let mut client = nodes.client(1);
    client.create_topic_replicated(TOPIC, &[1, 2, 3], &[]);
    drop(client);
    nodes.stop(1);
    let log = nodes.log(1);
    let (_, since) = log.split_once("stopping").expect("it has stopped");
    assert!(!since.contains("no heartbeat of this broker"), "{since}");
}

/// How far the clients are.
#[derive(Default)]
struct Load {
    is_over: AtomicBool,
    writes: AtomicU64,
    reads: AtomicU64,
    transactions: AtomicU64,
    /// Between two acknowledged writes, in microseconds.
    longest_gap: AtomicU64,
    /// Is notified, under `lock`, when one of the three counts has grown.
    progress: Condvar,
    lock: Mutex<()>,
}

struct End<'a>(&'a Load);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Relaxed);
    }
}

impl Load {
    /// Returns how many records were written.
    fn produce(&self, bootstrap: &Bootstrap) -> i32 {
        let mut producer = Producer::new(bootstrap, TOPIC);
        let mut acknowledged = Instant::now();
        self.repeat(&self.writes, || {
            producer.write();
            let gap = u64::try_from(acknowledged.elapsed().as_micros()).expect("a short time");
            self.longest_gap.fetch_max(gap, Relaxed);
            acknowledged = Instant::now();
            true
        });
        producer.next
    }

    /// Counts how often something was done.
    fn repeat(&self, count: &AtomicU64, mut step: impl FnMut() -> bool) {
        while !self.is_over.load(Relaxed) {
            match step() {
                true => {
                    let _lock = self.lock.lock().expect("no panic");
                    count.fetch_add(1, Relaxed);
                    self.progress.notify_all();
                }
                // Time must pass: the member's Fetch does not wait for records, so it would spin.
                false => thread::park_timeout(Duration::from_millis(1)),
            }
        }
    }

    /// Returns when each client has done something more.
    fn go_on(&self) {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        for count in [&self.writes, &self.reads, &self.transactions] {
            let wanted = count.load(Relaxed) + STEPS_BETWEEN_RESTARTS;
            let (lock, timeout) = (
                self.lock.lock().expect("no panic"),
                deadline.saturating_duration_since(Instant::now()),
            );
            let waited =
                self.progress.wait_timeout_while(lock, timeout, |()| count.load(Relaxed) < wanted);
            let timed_out = waited.expect("no panic").1.timed_out();
            assert!(!timed_out, "a client does not go on");
        }
    }
}

/// The only member of its group. It joins once.
struct Member {
    coordinator: Link,
    id: StrBytes,
    generation: i32,
    reader: Reader,
}

impl Member {
    fn join(bootstrap: &Bootstrap) -> Self {
        let mut coordinator = Link::new(bootstrap, Wanted::Group(GROUP));
        let protocol = JoinGroupRequestProtocol::default().with_name("any".into());
        let request = JoinGroupRequest::default()
            .with_group_id(GroupId(GROUP.into()))
            .with_session_timeout_ms(30_000)
            .with_rebalance_timeout_ms(30_000)
            .with_protocol_type("consumer".into())
            .with_protocols(vec![protocol]);
        // The member gets its id first. Otherwise each repeated request would add a member that never syncs.
        let id_is_required = ErrorCode::MemberIdRequired.code();
        let named = coordinator.call(4, &request, |answer| {
            Some(answer.error_code).filter(|code| *code != id_is_required).unwrap_or(0)
        });
        let request = request.with_member_id(named.member_id);
        let joined = coordinator.call(4, &request, |answer| answer.error_code);
        let (id, generation) = (joined.member_id, joined.generation_id);
        let assignment = SyncGroupRequestAssignment::default().with_member_id(id.clone());
        let request = SyncGroupRequest::default()
            .with_group_id(GroupId(GROUP.into()))
            .with_generation_id(generation)
            .with_member_id(id.clone())
            .with_assignments(vec![assignment]);
        coordinator.call(3, &request, |answer| answer.error_code);
        Self { coordinator, id, generation, reader: Reader::new(bootstrap, TOPIC) }
    }

    fn read_and_commit(&mut self) -> bool {
        let has_read = self.reader.read();
        let request = HeartbeatRequest::default()
            .with_group_id(GroupId(GROUP.into()))
            .with_generation_id(self.generation)
            .with_member_id(self.id.clone());
        self.coordinator.call(3, &request, |answer| answer.error_code);
        if !has_read {
            return false;
        }
        let partition =
            OffsetCommitRequestPartition::default().with_committed_offset(self.reader.offset);
        let topic = OffsetCommitRequestTopic::default()
            .with_name(topic_name(TOPIC))
            .with_partitions(vec![partition]);
        let request = OffsetCommitRequest::default()
            .with_group_id(GroupId(GROUP.into()))
            .with_generation_id_or_member_epoch(self.generation)
            .with_member_id(self.id.clone())
            .with_topics(vec![topic]);
        self.coordinator.call(7, &request, |answer| answer.topics[0].partitions[0].error_code);
        true
    }

    fn committed(&mut self) -> i64 {
        let topic = OffsetFetchRequestTopics::default()
            .with_name(topic_name(TOPIC))
            .with_partition_indexes(vec![0]);
        let group = OffsetFetchRequestGroup::default()
            .with_group_id(GroupId(GROUP.into()))
            .with_topics(Some(vec![topic]));
        let request = OffsetFetchRequest::default().with_groups(vec![group]);
        let answer = self.coordinator.call(8, &request, |answer| answer.groups[0].error_code);
        answer.groups[0].topics[0].partitions[0].committed_offset
    }
}
