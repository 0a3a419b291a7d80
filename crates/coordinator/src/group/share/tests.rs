//! Tests of the requests and responses of a share group. Every record is encoded and decoded, and at the end a
//! coordinator loaded from the records must have the same state.

use std::{
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
};

use cluster::ClusterImage;
use config::Config;
use kafka_protocol::{
    messages::{GroupId, ShareGroupHeartbeatRequest, TopicName},
    protocol::StrBytes,
};
use protocol::{
    error::ErrorCode,
    records::{
        group::GroupRecord,
        metadata::{MetadataRecord, PartitionRecord, RemoveTopicRecord, TopicRecord},
    },
};
use uuid::Uuid;

use super::{InitializedPartitions, ShareGroup};
use crate::{
    Env, RecordOrigin, StateMachine, Ticket,
    group::{
        Effects, Group, GroupCoordinator, GroupTask, compacted,
        request::{ClientRequest, GroupClient, GroupRequest, GroupResponse},
    },
};

const ORIGIN: RecordOrigin = RecordOrigin { offset: 0, producer: None };

struct World {
    machine: GroupCoordinator,
    log: Vec<GroupRecord>,
    now: i64,
    image: ClusterImage,
    config: Config,
    /// The share coordinator does not respond.
    is_deaf: bool,
}

impl World {
    fn new() -> Self {
        let config = [("log.dirs", "/tmp/nowhere"), ("group.share.max.size", "3")];
        Self {
            machine: GroupCoordinator::default(),
            log: Vec::new(),
            now: 1_000_000,
            image: ClusterImage::empty("cluster"),
            config: Config::single_node(&config).expect("a configuration"),
            is_deaf: false,
        }
    }

    fn with<T>(&mut self, work: impl FnOnce(&mut GroupCoordinator, &mut Env<'_>) -> T) -> T {
        let image = Arc::new(self.image.clone());
        let mut env = Env {
            now: self.now,
            steady_now: self.now,
            image: &image,
            config: &self.config,
            records_bytes_max: usize::MAX,
            new_id: &mut Uuid::new_v4,
        };
        work(&mut self.machine, &mut env)
    }

    fn call(&mut self, request: GroupRequest) -> Result<GroupResponse, ErrorCode> {
        let effects = self.with(|machine, env| machine.handle(Ticket::new(0), request, env));
        let response = self.carry_out(effects);
        response.expect("a response")
    }

    fn carry_out(&mut self, effects: Effects) -> Option<Result<GroupResponse, ErrorCode>> {
        for record in effects.append {
            let (key, value) = GroupCoordinator::encoded(&record).expect("it can be written");
            let decoded = GroupCoordinator::decode(key, value).expect("a record");
            self.machine.replay(decoded.expect("a known one"), ORIGIN);
            self.log.push(record);
        }
        if let Some(then) = effects.then {
            self.with(|machine, env| then.run(machine, Ok(()), env));
        }
        for task in effects.tasks {
            let states = match task {
                GroupTask::Initialize(states) => states,
                GroupTask::Report(_) => continue,
                GroupTask::Resolve(_) | GroupTask::FindLogStarts(_) => panic!("{task:?}"),
            };
            if self.is_deaf {
                continue;
            }
            let partitions = states.topics.into_iter();
            let partitions = partitions.map(|(topic, indexes, _)| (topic, indexes));
            let initialized = InitializedPartitions {
                group_id: states.group_id,
                partitions: partitions.collect(),
            };
            assert!(self.call(GroupRequest::ShareInitialized(initialized)).is_ok());
        }
        effects.responses.into_iter().map(|(_, response)| response).next()
    }

    fn pass(&mut self, ms: i64) {
        self.now += ms;
        while let Some(effects) = self.with(|machine, env| machine.tick(env)) {
            self.carry_out(effects);
        }
    }

    fn topic(&mut self, name: &str, count: i32) {
        let topic_id = id(name);
        let mut records =
            vec![MetadataRecord::Topic(TopicRecord { name: name.to_owned(), topic_id })];
        records.extend((0..count).map(|partition_id| {
            MetadataRecord::Partition(PartitionRecord {
                partition_id,
                topic_id,
                replicas: vec![1],
                isr: vec![1],
                leader: 1,
                ..PartitionRecord::default()
            })
        }));
        self.change(records);
    }

    fn change(&mut self, records: Vec<MetadataRecord>) {
        for record in records {
            let offset = self.image.offset + 1;
            self.image.replay(offset, &record).expect("it fits");
        }
    }

    /// `a 0 t,u` joins, `a 3` heartbeats, `a -1` leaves. Returns the member's epoch and assignment, or the error.
    fn say(&mut self, words: &str) -> String {
        let mut words = words.split(' ');
        let mut next = || words.next();
        let member = next().expect("a member");
        let epoch = next();
        let topics = next();
        let names = topics.map(|topics| {
            let names = topics.split(',').filter(|name| !name.is_empty());
            let names = names.map(|name| TopicName(StrBytes::from_string(name.to_owned())));
            names.collect()
        });
        let body = ShareGroupHeartbeatRequest::default()
            .with_group_id(GroupId("g".into()))
            .with_member_id(StrBytes::from_string(member.to_owned()))
            .with_member_epoch(epoch.and_then(|it| it.parse().ok()).expect("an epoch"))
            .with_subscribed_topic_names(names);
        let client = GroupClient {
            version: 1,
            id: Arc::from("client"),
            address: IpAddr::V4(Ipv4Addr::LOCALHOST),
            access: Default::default(),
        };
        let response = self.call(GroupRequest::ShareHeartbeat(ClientRequest { client, body }));
        let Ok(GroupResponse::ShareHeartbeat(response)) = response else {
            panic!("{response:?}");
        };
        if let Some(code) = ErrorCode::try_from_code(response.error_code) {
            return format!("{code:?}");
        }
        let assigned = response.assignment.map(|assignment| {
            let topics = assignment.topic_partitions.iter().map(|topic| {
                let name = self.image.topic_by_id(topic.topic_id).expect("a topic");
                format!("{}{:?}", name.name, topic.partitions)
            });
            topics.collect::<Vec<_>>().join(" ")
        });
        match assigned {
            Some(assigned) => format!("{} {assigned}", response.member_epoch),
            None => response.member_epoch.to_string(),
        }
    }

    fn group(&self) -> Option<&ShareGroup> {
        match self.machine.groups.get("g")? {
            Group::Share(group) => Some(group),
            other => panic!("{other:?}"),
        }
    }
}

impl Drop for World {
    /// Checks that the next leader loads the same state.
    fn drop(&mut self) {
        if std::thread::panicking() {
            return;
        }
        let shown = |machine: &GroupCoordinator| {
            let group = machine.groups.get("g")?;
            let Group::Share(group) = group else {
                panic!("{group:?}");
            };
            let mut group = group.clone();
            group.settled_in = None;
            Some(format!("{group:?}"))
        };
        for log in [self.log.clone(), compacted(&self.log)] {
            let mut loaded = GroupCoordinator::default();
            for record in log {
                loaded.replay(record, ORIGIN);
            }
            assert_eq!(shown(&loaded), shown(&self.machine));
        }
    }
}

fn id(name: &str) -> Uuid {
    let mut bytes = [0; 16];
    bytes[..name.len()].copy_from_slice(name.as_bytes());
    Uuid::from_bytes(bytes)
}

#[test]
fn members_get_partitions_when_there_is_a_state_of_them_and_share_them() {
    let mut world = World::new();
    world.topic("t", 2);
    assert_eq!(world.say("a 0 t"), "2 ");
    assert_eq!(world.say("a 2"), "3 t[0, 1]", "the next heartbeat brings them");
    assert_eq!(world.say("b 0 t"), "4 t[1]", "a new member does not wait");
    assert_eq!(world.say("a 3"), "4 t[0]");
    assert_eq!(world.say("a 4"), "4", "there is nothing new");
    world.pass(1000);
    assert_eq!(world.say("c 0 t"), "5 t[0]", "three members share two partitions");
}

/// The epochs are those of Apache Kafka 4.4.0, which sends the last two responses after the assignment interval.
#[test]
fn members_that_join_before_their_topic_exists_get_it_in_one_epoch() {
    let mut world = World::new();
    assert_eq!(world.say("a 0 t"), "2 ");
    assert_eq!(world.say("b 0 t"), "2 ", "the group has epoch 3");
    world.topic("t", 2);
    assert_eq!(world.say("a 2"), "2", "the states are initialized first");
    assert_eq!(world.say("a 2"), "4 t[0]");
    assert_eq!(world.say("b 2"), "4 t[1]");
}

#[test]
fn an_unchanged_heartbeat_does_not_scan_the_other_members() {
    let mut world = World::new();
    world.topic("t", 1);
    world.say("a 0 t");
    world.say("a 2");
    let settled_in = |world: &World| world.group().and_then(|group| group.settled_in);
    assert_eq!(settled_in(&world), None, "there may be more to do");
    world.say("a 3");
    assert_eq!(settled_in(&world), Some(world.image.offset));
    world.topic("u", 1);
    assert_eq!(world.say("a 3 t,u"), "3 t[0]");
    assert_eq!(settled_in(&world), None);
    world.pass(1000);
    assert_eq!(world.say("a 3"), "4 t[0] u[0]");
}

#[test]
fn a_topic_that_grows_is_read_whole() {
    let mut world = World::new();
    assert_eq!(world.say("a 0 t"), "2 ", "it may come later");
    world.topic("t", 1);
    world.say("a 2");
    assert_eq!(world.say("a 2"), "3 t[0]");
    let partition = PartitionRecord {
        partition_id: 1,
        topic_id: id("t"),
        replicas: vec![1],
        isr: vec![1],
        leader: 1,
        ..PartitionRecord::default()
    };
    world.change(vec![MetadataRecord::Partition(partition)]);
    world.pass(1000);
    world.say("a 3");
    world.pass(1000);
    assert_eq!(world.say("a 4"), "5 t[0, 1]");
    let topic_id = id("t");
    world.change(vec![MetadataRecord::RemoveTopic(RemoveTopicRecord { topic_id })]);
    world.pass(1000);
    assert_eq!(world.say("a 5"), "6 ");
}

#[test]
fn a_member_that_falls_silent_is_removed() {
    let mut world = World::new();
    world.topic("t", 1);
    world.say("a 0 t");
    world.say("b 0 t");
    world.pass(30_000);
    assert_eq!(world.say("a 2"), "3 t[0]");
    world.pass(20_000);
    let group = world.group().expect("a group");
    assert_eq!(group.members.keys().map(|id| &**id).collect::<Vec<_>>(), ["a"]);
    assert_eq!(world.say("b 3"), "UnknownMemberId");
    assert_eq!(world.say("a -1"), "-1");
    assert_eq!(world.group().map(ShareGroup::state), Some("Empty"));
}

#[test]
fn a_request_that_contradicts_the_group_is_refused() {
    let mut world = World::new();
    world.topic("t", 1);
    for (words, refusal) in [
        ("a 1", "GroupIdNotFound"),
        ("a -1", "GroupIdNotFound"),
        ("a -2", "InvalidRequest"),
        ("a 0", "InvalidRequest"),
        ("a 0 ", "InvalidRequest"),
    ] {
        assert_eq!(world.say(words), refusal, "{words}");
    }
    world.say("a 0 t");
    assert_eq!(world.say("b 1"), "UnknownMemberId");
    assert_eq!(world.say("a 9"), "FencedMemberEpoch");
    assert_eq!(world.say("a 0 t"), "3 t[0]", "it may always join again");
    assert_eq!(world.say("a 2"), "3", "the response to its last heartbeat was lost");
    world.say("b 0 t");
    world.say("c 0 t");
    assert_eq!(world.say("d 0 t"), "GroupMaxSizeReached");
}

#[test]
fn a_request_is_retried_if_the_share_coordinator_does_not_respond() {
    const RETRY: &str = "group.share.initialize.retry.interval.ms";
    for (settings, retry_ms) in [
        (&[][..], 30_000),
        (&[(RETRY, "7000")], 7000),
        // Not before `offsets.commit.timeout.ms` is over.
        (&[(RETRY, "1")], 5000),
    ] {
        let mut world = World::new();
        world.config = Config::single_node(settings).expect("a configuration");
        world.topic("t", 1);
        world.is_deaf = true;
        world.say("a 0 t");
        world.is_deaf = false;
        world.pass(retry_ms - 1);
        assert_eq!(world.say("a 2"), "2");
        world.pass(1);
        assert_eq!(world.say("a 2"), "3 t[0]");
    }
}

#[test]
fn a_group_is_deleted_after_its_states() {
    use super::ShareGroupDeletion;
    let mut world = World::new();
    world.topic("t", 1);
    world.say("a 0 t");
    let deleting = || GroupRequest::ShareDeleting(ShareGroupDeletion(Arc::from("g")));
    assert_eq!(world.call(deleting()), Err(ErrorCode::NonEmptyGroup));
    world.say("a -1");
    for attempt in ["first", "after the share coordinator has failed"] {
        let states = GroupResponse::ShareDeleting([(id("t"), [0].into())].into());
        assert_eq!(world.call(deleting()), Ok(states), "{attempt}");
    }
    let tombstones = world.group().expect("a group").tombstones("g");
    let effects = Effects { append: tombstones, ..Effects::default() };
    world.carry_out(effects);
    assert!(world.group().is_none());
}

#[test]
fn all_first_partitions_of_a_topic_begin_where_the_configuration_says() {
    let mut world = World::new();
    world.topic("t", 2);
    world.is_deaf = true;
    world.say("a 0 t");
    let group_id: Arc<str> = Arc::from("g");
    let partly = InitializedPartitions {
        group_id: Arc::clone(&group_id),
        partitions: [(id("t"), [0].into())].into(),
    };
    assert!(world.call(GroupRequest::ShareInitialized(partly)).is_ok());
    let again = world.with(|machine, env| machine.initialize_again(&group_id, env));
    let [GroupTask::Initialize(states)] = &again.tasks[..] else {
        panic!("{:?}", again.tasks);
    };
    assert_eq!(states.topics, [(id("t"), [0, 1].into(), -1)]);
}

#[test]
fn a_clock_that_is_set_back_does_not_hold_up_assignments() {
    let mut world = World::new();
    world.topic("t", 1);
    world.topic("u", 1);
    world.say("a 0 t,u");
    assert_eq!(world.say("a 2"), "3 t[0] u[0]");
    assert_eq!(world.say("a 3 t"), "3 t[0] u[0]", "the interval runs");
    world.now -= 60_000;
    assert_eq!(world.say("a 3"), "4 t[0]");
}
