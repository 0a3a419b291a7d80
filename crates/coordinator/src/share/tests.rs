//! Tests of the share coordinator's stored state and of its fencing of writers.

use std::sync::Arc;

use cluster::ClusterImage;
use config::Config;
use protocol::{
    error::ErrorCode,
    records::{
        metadata::{MetadataRecord, PartitionRecord, RemoveTopicRecord, TopicRecord},
        share::{ShareRecord, StateBatch},
    },
};
use uuid::Uuid;

use super::{
    DeleteBefore, Effects, ShareCoordinator, SharePartitionKey,
    request::{DeliveryState, ShareRequest, ShareResponse, ShareStart, StateSummary, StateUpdate},
};
use crate::{Env, RecordOrigin, StateMachine, Ticket};

const TOPIC: Uuid = Uuid::from_u128(7);

struct World {
    machine: ShareCoordinator,
    log: Vec<ShareRecord>,
    now: i64,
    image: Arc<ClusterImage>,
    config: Config,
    tasks: Vec<DeleteBefore>,
}

impl World {
    fn new() -> Self {
        let config = [
            ("log.dirs", "/tmp/nowhere"),
            ("share.coordinator.snapshot.update.records.per.snapshot", "3"),
        ];
        let mut world = Self {
            machine: ShareCoordinator::default(),
            log: Vec::new(),
            now: 0,
            image: Arc::new(ClusterImage::empty("cluster")),
            config: Config::single_node(&config).expect("a configuration"),
            tasks: Vec::new(),
        };
        world.change(MetadataRecord::Topic(TopicRecord { name: "t".to_owned(), topic_id: TOPIC }));
        world.change(MetadataRecord::Partition(PartitionRecord {
            topic_id: TOPIC,
            partition_id: 0,
            ..PartitionRecord::default()
        }));
        let effects = world.with(|machine, env| machine.loaded(env));
        world.carry_out(effects);
        world
    }

    fn change(&mut self, record: MetadataRecord) {
        let mut image = (*self.image).clone();
        let offset = image.offset + 1;
        image.replay(offset, &record).expect("it fits");
        self.image = Arc::new(image);
        self.with(|machine, env| machine.image_changed(env));
    }

    fn with<T>(&mut self, work: impl FnOnce(&mut ShareCoordinator, &mut Env<'_>) -> T) -> T {
        let mut env = Env {
            now: self.now,
            steady_now: self.now,
            image: &self.image,
            config: &self.config,
            records_bytes_max: usize::MAX,
            new_id: &mut Uuid::new_v4,
        };
        work(&mut self.machine, &mut env)
    }

    fn call(&mut self, request: ShareRequest) -> Result<ShareResponse, ErrorCode> {
        let effects = self.with(|machine, env| machine.handle(Ticket::new(0), request, env));
        self.carry_out(effects).expect("a response")
    }

    fn carry_out(&mut self, effects: Effects) -> Option<Result<ShareResponse, ErrorCode>> {
        for record in effects.append {
            let (key, value) = ShareCoordinator::encoded(&record).expect("it can be written");
            let decoded = ShareCoordinator::decode(key, value).expect("a record");
            let offset = i64::try_from(self.log.len()).expect("few records");
            let origin = RecordOrigin { offset, producer: None };
            self.machine.replay(decoded.expect("a known one"), origin);
            self.log.push(record);
        }
        self.tasks.extend(effects.tasks);
        effects.responses.into_iter().map(|(_, response)| response).next()
    }

    fn pass(&mut self, ms: i64) {
        self.now += ms;
        while let Some(effects) = self.with(|machine, env| machine.tick(env)) {
            self.carry_out(effects);
        }
    }

    fn read(&mut self, leader_epoch: i32) -> Result<DeliveryState, ErrorCode> {
        match self.call(ShareRequest::Read(key(), leader_epoch))? {
            ShareResponse::State(state) => Ok(state),
            other => panic!("{other:?}"),
        }
    }

    /// The batches that a new leader would read, as `first-last/state/count`.
    fn batches(&mut self) -> String {
        let state = self.read(i32::MAX).expect("a state");
        let batches = state.batches.iter().map(|it| {
            let StateBatch { first_offset, last_offset, delivery_state, delivery_count } = it;
            format!("{first_offset}-{last_offset}/{delivery_state}/{delivery_count}")
        });
        batches.collect::<Vec<_>>().join(" ")
    }
}

fn key() -> SharePartitionKey {
    SharePartitionKey { group_id: Arc::from("g"), topic_id: TOPIC, partition: 0 }
}

fn initialize(state_epoch: i32, start_offset: i64) -> ShareRequest {
    let initial = ShareStart { state_epoch, start_offset };
    ShareRequest::Initialize(key(), initial)
}

/// `first-last/state/count` in a row.
fn write(leader_epoch: i32, start_offset: i64, batches: &str) -> ShareRequest {
    let batches = batches.split_whitespace().map(|batch| {
        let mut numbers = batch.split(['-', '/']).map(|it| it.parse::<i64>().expect("a number"));
        let mut next = || numbers.next().expect("another number");
        StateBatch {
            first_offset: next(),
            last_offset: next(),
            delivery_state: i8::try_from(next()).expect("a state"),
            delivery_count: i16::try_from(next()).expect("a count"),
        }
    });
    let write = StateUpdate {
        state_epoch: 5,
        leader_epoch,
        start_offset,
        delivery_complete_count: 2,
        batches: batches.collect(),
    };
    ShareRequest::Write(key(), write)
}

#[test]
fn a_state_begins_and_a_later_leader_fences_an_earlier_one() {
    let mut world = World::new();
    assert_eq!(world.read(1), Err(ErrorCode::InvalidRequest));
    assert_eq!(world.call(initialize(5, -1)), Ok(ShareResponse::Done));
    let state = world.read(3).expect("a state");
    assert_eq!((state.state_epoch, state.start_offset), (5, -1));
    assert_eq!(world.call(write(2, 0, "0-1/2/1")), Err(ErrorCode::FencedLeaderEpoch));
    assert_eq!(world.call(write(3, 0, "0-1/2/1")), Ok(ShareResponse::Done));
    assert_eq!(world.read(2), Err(ErrorCode::FencedLeaderEpoch));
    assert_eq!(world.call(initialize(4, 0)), Err(ErrorCode::FencedStateEpoch));
    assert_eq!(world.call(initialize(6, 0)), Ok(ShareResponse::Done));
    assert_eq!(world.call(write(3, 0, "2-3/2/1")), Err(ErrorCode::FencedStateEpoch));
    let summary = StateSummary {
        state_epoch: 6,
        leader_epoch: 0,
        start_offset: 0,
        delivery_complete_count: 0,
    };
    let summarized = world.call(ShareRequest::Summarize(key()));
    assert_eq!(summarized, Ok(ShareResponse::Summary(summary)));
}

#[test]
fn a_late_proposal_of_a_start_offset_skips_no_records() {
    let mut world = World::new();
    world.call(initialize(5, -1)).expect("a state");
    for start_offset in [2, 7] {
        let write = StateUpdate {
            state_epoch: 5,
            leader_epoch: 0,
            start_offset,
            delivery_complete_count: 0,
            batches: Vec::new(),
        };
        world.call(ShareRequest::Write(key(), write)).expect("it is stored");
        assert_eq!(world.read(0).expect("a state").start_offset, 2);
    }
}

#[test]
fn the_newer_outcome_of_a_record_holds_and_snapshots_have_all_of_them() {
    let mut world = World::new();
    world.call(initialize(5, 0)).expect("a state");
    for (written, known) in [
        ("0-9/0/1", "0-9/0/1"),
        ("2-3/2/2 8-12/2/1", "0-1/0/1 2-3/2/2 4-7/0/1 8-12/2/1"),
        ("4-7/2/1", "0-1/0/1 2-3/2/2 4-12/2/1"),
        ("0-20/0/1", "0-1/0/1 2-3/2/2 4-12/2/1 13-20/0/1"),
        ("0-1/2/2", "0-3/2/2 4-12/2/1 13-20/0/1"),
    ] {
        world.call(write(0, 0, written)).expect("it is stored");
        let kept = world.machine.states[&key()].state.read().batches.len();
        assert_eq!(kept, known.split(' ').count(), "{written}");
    }
    let is_snapshot = |it: &&ShareRecord| matches!(it, ShareRecord::ShareSnapshot { .. });
    assert_eq!(world.log.iter().filter(is_snapshot).count(), 2, "one for four writes");
    world.call(write(0, 4, "")).expect("it is stored");
    assert_eq!(world.batches(), "4-12/2/1 13-20/0/1");
    let before = world.machine.states[&key()].state.clone();
    let mut loaded = ShareCoordinator::default();
    for (offset, record) in (0..).zip(world.log) {
        let origin = RecordOrigin { offset, producer: None };
        loaded.replay(record, origin);
    }
    assert_eq!(loaded.states[&key()].state, before);
}

#[test]
fn the_log_is_deleted_up_to_the_oldest_snapshot_that_counts() {
    let mut world = World::new();
    world.call(initialize(5, 0)).expect("a state");
    for offset in 0..1000 {
        let batch = format!("{offset}-{offset}/2/1");
        world.call(write(0, offset, &batch)).expect("it is stored");
    }
    world.pass(300_000);
    let newest = *world.tasks.last().expect("something is deleted");
    assert!(DeleteBefore(995) <= newest, "{newest:?}");
    world.pass(300_000);
    assert_eq!(world.tasks.len(), 1, "there is nothing new to delete");
}

#[test]
fn the_log_is_pruned_at_the_configured_interval() {
    let mut world = World::new();
    let interval = [("share.coordinator.state.topic.prune.interval.ms", "500")];
    world.config = Config::single_node(&interval).expect("a configuration");
    let effects = world.with(|machine, env| machine.loaded(env));
    world.carry_out(effects);
    for round in 0..2 {
        for _ in 0..2 {
            world.call(ShareRequest::Delete(key())).expect("no state");
            world.call(initialize(5, 0)).expect("a state");
        }
        world.pass(499);
        assert_eq!(world.tasks.len(), round);
        world.pass(1);
        assert_eq!(world.tasks.len(), round + 1);
    }
}

#[test]
fn the_states_of_a_deleted_topic_go_when_it_can_no_longer_be_undeleted() {
    let mut world = World::new();
    world.call(initialize(5, 0)).expect("a state");
    assert_eq!(world.call(ShareRequest::Delete(key())), Ok(ShareResponse::Done));
    assert_eq!(world.call(ShareRequest::Delete(key())), Ok(ShareResponse::Done), "it is gone");
    world.call(initialize(5, 0)).expect("a state");
    let topic_id = TOPIC;
    world.change(MetadataRecord::RemoveTopic(RemoveTopicRecord { topic_id }));
    assert_eq!(world.read(0), Err(ErrorCode::UnknownTopicOrPartition));
    world.pass(0);
    world.pass(659_999);
    assert_eq!(world.machine.states.len(), 1);
    world.pass(1);
    assert!(world.machine.states.is_empty());
}

#[test]
fn a_state_of_a_deleted_topic_is_deleted_with_its_group() {
    let mut world = World::new();
    world.call(initialize(5, 0)).expect("a state");
    world.change(MetadataRecord::RemoveTopic(RemoveTopicRecord { topic_id: TOPIC }));
    assert_eq!(world.call(ShareRequest::Delete(key())), Ok(ShareResponse::Done));
    assert!(world.machine.states.is_empty());
}
