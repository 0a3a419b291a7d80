//! Tests of the requests and responses of a streams group. Every record is encoded and decoded, and at the end a
//! coordinator loaded from the records must have the same state.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
};

use cluster::ClusterImage;
use config::Config;
use kafka_protocol::messages::{
    GroupId, JoinGroupRequest, StreamsGroupHeartbeatRequest, TopicName,
    join_group_request::JoinGroupRequestProtocol,
    streams_group_heartbeat_request::{Endpoint, Subtopology, TaskIds, TopicInfo, Topology},
    streams_group_heartbeat_response as response,
};
use proptest::prelude::*;
use protocol::{
    error::ErrorCode,
    records::{
        group::GroupRecord,
        metadata::{MetadataRecord, PartitionRecord, TopicRecord},
    },
};
use security::acl::access::RequestAccess;
use uuid::Uuid;

use super::{StreamsGroup, StreamsHeartbeatResult, WAITING_INTERVAL_MS};
use crate::{
    Env, RecordOrigin, StateMachine, Ticket,
    group::{
        Effects, Group, GroupCoordinator, OffsetCommitter, compacted,
        request::{
            ClientRequest, DeleteGroups, DescribeStreamsGroups, GroupClient, GroupRequest,
            GroupResponse,
        },
    },
};

const GROUP: &str = "words";

const ORIGIN: RecordOrigin = RecordOrigin { offset: 0, producer: None };

struct World {
    machine: GroupCoordinator,
    log: Vec<GroupRecord>,
    now: i64,
    image: ClusterImage,
    config: Config,
    /// The application's topology: it counts the contents of `lines`.
    topology: Topology,
}

impl World {
    fn new(settings: &[(&str, &str)]) -> Self {
        let settings = [&[("log.dirs", "/tmp/nowhere")], settings].concat();
        let counts = TopicInfo::default().with_name(TopicName("counts".into()));
        let subtopology = Subtopology::default()
            .with_subtopology_id("0".into())
            .with_source_topics(vec![TopicName("lines".into())])
            .with_state_changelog_topics(vec![counts]);
        Self {
            machine: GroupCoordinator::default(),
            log: Vec::new(),
            now: 1_000_000,
            image: ClusterImage::empty("cluster"),
            config: Config::single_node(&settings).expect("a configuration"),
            topology: Topology::default().with_subtopologies(vec![subtopology]),
        }
    }

    /// A world without assignment delays.
    fn hasty() -> Self {
        let mut world = Self::new(&[
            ("group.streams.initial.rebalance.delay.ms", "0"),
            ("group.streams.assignment.interval.ms", "0"),
        ]);
        world.topic("lines", 4);
        world.topic("counts", 4);
        world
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

    fn call(&mut self, request: GroupRequest) -> GroupResponse {
        let effects = self.with(|machine, env| machine.handle(Ticket::new(0), request, env));
        let response = self.carry_out(effects).expect("a response");
        response.expect("no code of its own")
    }

    fn carry_out(&mut self, effects: Effects) -> Option<Result<GroupResponse, ErrorCode>> {
        for record in effects.append {
            let (key, value) = GroupCoordinator::encoded(&record).expect("it can be written");
            let decoded = GroupCoordinator::decode(key, value).expect("a record");
            self.machine.replay(decoded.expect("a known one"), ORIGIN);
            self.log.push(record);
        }
        let mut responses = effects.responses;
        if let Some(then) = effects.then {
            responses.extend(self.with(|machine, env| then.run(machine, Ok(()), env)));
        }
        responses.into_iter().map(|(_, response)| response).next()
    }

    fn pass(&mut self, ms: i64) {
        self.now += ms;
        while let Some(effects) = self.with(|machine, env| machine.tick(env)) {
            self.carry_out(effects);
        }
    }

    fn topic(&mut self, name: &str, count: i32) {
        let topic_id = Uuid::from_u128(name.len() as u128);
        let topic = MetadataRecord::Topic(TopicRecord { name: name.to_owned(), topic_id });
        let partitions = (0..count).map(|partition_id| {
            MetadataRecord::Partition(PartitionRecord {
                partition_id,
                topic_id,
                replicas: vec![1],
                isr: vec![1],
                leader: 1,
                ..PartitionRecord::default()
            })
        });
        for record in [topic].into_iter().chain(partitions) {
            let offset = self.image.offset + 1;
            self.image.replay(offset, &record).expect("it fits");
        }
    }

    fn heartbeat(&mut self, request: StreamsGroupHeartbeatRequest) -> StreamsHeartbeatResult {
        let client = client(1);
        let body = request;
        match self.call(GroupRequest::StreamsHeartbeat(ClientRequest { client, body })) {
            GroupResponse::StreamsHeartbeat(heartbeat) => heartbeat,
            other => panic!("{other:?}"),
        }
    }

    fn request(&self, member: &str, epoch: i32) -> StreamsGroupHeartbeatRequest {
        StreamsGroupHeartbeatRequest::default()
            .with_group_id(GroupId(GROUP.into()))
            .with_member_id(member.to_owned().into())
            .with_member_epoch(epoch)
    }

    fn join(&self, member: &str) -> StreamsGroupHeartbeatRequest {
        self.request(member, 0)
            .with_rebalance_timeout_ms(60_000)
            .with_topology(Some(self.topology.clone()))
            .with_active_tasks(Some(Vec::new()))
            .with_standby_tasks(Some(Vec::new()))
            .with_warmup_tasks(Some(Vec::new()))
            .with_process_id(Some(member.to_owned().into()))
    }

    /// `a 0` joins, `a 3` heartbeats, `a 3 0,1` heartbeats with these tasks, `a -1` leaves. Returns the member's epoch,
    /// its tasks if they have changed, and the application's status; or the error code.
    fn say(&mut self, words: &str) -> String {
        shown(&self.said(words))
    }

    fn said(&mut self, words: &str) -> StreamsHeartbeatResult {
        let words: Vec<&str> = words.split(' ').collect();
        let epoch = words[1].parse().expect("an epoch");
        let mut request = match epoch {
            0 => self.join(words[0]),
            _ => self.request(words[0], epoch),
        };
        if let Some(tasks) = words.get(2) {
            let partitions: Vec<i32> = tasks.split(',').filter_map(|it| it.parse().ok()).collect();
            let tasks =
                TaskIds::default().with_subtopology_id("0".into()).with_partitions(partitions);
            request.active_tasks = Some(vec![tasks]);
            request.standby_tasks = Some(Vec::new());
            request.warmup_tasks = Some(Vec::new());
        }
        self.heartbeat(request)
    }

    fn group(&self) -> &StreamsGroup {
        match self.machine.groups.get(GROUP) {
            Some(Group::Streams(group)) => group,
            other => panic!("{other:?}"),
        }
    }

    /// Loads the log once more, also as compaction leaves it.
    #[track_caller]
    fn check_log(&self) {
        for log in [self.log.clone(), compacted(&self.log)] {
            let mut again = GroupCoordinator::default();
            for record in log {
                again.replay(record, ORIGIN);
            }
            let Some(Group::Streams(again)) = again.groups.get(GROUP) else {
                panic!("it is not in the log");
            };
            let group = self.group();
            assert_eq!(again.members, group.members);
            assert_eq!(again.static_members, group.static_members);
            assert_eq!(again.holders, group.holders);
            assert_eq!(again.targets, group.targets);
            assert_eq!(again.metadata, group.metadata);
            assert_eq!(again.target_epoch, group.target_epoch);
        }
    }

    /// Another broker coordinates the group now.
    fn move_away(&mut self) {
        self.machine = GroupCoordinator::default();
        for record in compacted(&self.log) {
            self.machine.replay(record, ORIGIN);
        }
        let effects = self.with(|machine, env| machine.loaded(env));
        self.carry_out(effects);
    }
}

/// The same of a static member.
fn named(
    mut request: StreamsGroupHeartbeatRequest,
    instance_id: &str,
) -> StreamsGroupHeartbeatRequest {
    request.instance_id = Some(instance_id.to_owned().into());
    request
}

fn client(version: i16) -> GroupClient {
    GroupClient {
        version,
        id: Arc::from("client"),
        address: IpAddr::V4(Ipv4Addr::LOCALHOST),
        access: RequestAccess::default(),
    }
}

fn shown(heartbeat: &StreamsHeartbeatResult) -> String {
    let response = &heartbeat.response;
    if response.error_code != 0 {
        return format!("error {}", response.error_code);
    }
    let mut text = response.member_epoch.to_string();
    if let Some(tasks) = &response.active_tasks {
        let partitions = tasks.iter().flat_map(|tasks| &tasks.partitions);
        let partitions: Vec<String> = partitions.map(i32::to_string).collect();
        text += &format!(" [{}]", partitions.join(" "));
    }
    for status in response.status.iter().flatten() {
        text += &format!(" status {}", status.status_code);
    }
    text
}

#[test]
fn members_come_and_go_and_tasks_follow_them() {
    let mut world = World::hasty();
    assert_eq!(world.say("a 0"), "2 [0 1 2 3]");
    assert_eq!(world.say("a 2"), "2");
    // `b` gets its tasks when `a` has given them back.
    assert_eq!(world.say("b 0"), "3 []");
    assert_eq!(world.say("a 2"), "2 [0 1]");
    assert_eq!(world.say("b 3"), "3");
    assert_eq!(world.say("a 2 0,1"), "3");
    assert_eq!(world.say("b 3"), "3 [2 3]");
    assert_eq!(world.group().state(), "Stable");
    world.check_log();
    assert_eq!(world.say("a -1"), "-1");
    assert_eq!(world.say("b 3"), "4 [0 1 2 3]");
    world.check_log();
}

#[test]
fn a_member_that_waits_for_tasks_gets_a_short_heartbeat_interval() {
    const USUAL_MS: i32 = 5000;
    let mut world = World::hasty();
    for (words, interval_ms) in [
        ("a 0", USUAL_MS),
        // `a` has to give tasks back, and `b` waits for them.
        ("b 0", WAITING_INTERVAL_MS),
        ("a 2", WAITING_INTERVAL_MS),
        ("a 2 0,1", USUAL_MS),
        ("b 3", USUAL_MS),
    ] {
        let response = world.said(words).response;
        assert_eq!(response.heartbeat_interval_ms, interval_ms, "{words}");
    }
}

#[test]
fn a_group_waits_for_its_first_members() {
    let mut world = World::new(&[]);
    world.topic("lines", 4);
    world.topic("counts", 4);
    assert_eq!(world.say("a 0"), "1 [] status 5");
    assert_eq!(world.say("b 0"), "1 [] status 5");
    world.pass(3000);
    assert_eq!(world.say("a 1"), "3 [0 2]");
    assert_eq!(world.say("b 1"), "3 [1 3]");
    world.check_log();
}

#[test]
fn missing_topics_are_named_and_no_task_is_assigned_until_they_exist() {
    let mut world = World::hasty();
    world.image = ClusterImage::empty("cluster");
    assert_eq!(world.say("a 0"), "2 [] status 1");
    world.topic("lines", 3);
    let heartbeat = world.heartbeat(world.request("a", 2));
    let missing = heartbeat.missing.iter();
    let missing = missing.map(|topic| (&*topic.name, topic.partition_count));
    assert_eq!(missing.collect::<Vec<_>>(), [("counts", 3)]);
    assert_eq!(shown(&heartbeat), "3 status 3");
    assert_eq!(world.group().state(), "NotReady");
    world.topic("counts", 3);
    assert_eq!(world.say("a 3"), "4 [0 1 2]");
    world.check_log();
}

#[test]
fn a_member_that_falls_silent_or_keeps_its_tasks_is_removed() {
    let mut world = World::hasty();
    world.say("a 0");
    world.say("b 0");
    assert_eq!(world.say("a 2"), "2 [0 1]");
    // `a` says every second that it still has all.
    for _ in 0..59 {
        world.pass(1000);
        assert_eq!(world.say("a 2 0,1,2,3"), "2");
        assert_eq!(world.say("b 3"), "3");
    }
    world.pass(1000);
    assert_eq!(world.say("a 2 0,1,2,3"), "error 25");
    assert_eq!(world.say("b 3"), "4 [0 1 2 3]");
    world.pass(45_000);
    assert_eq!(world.group().member_count(), 0);
    world.check_log();
}

#[test]
fn an_invalid_request_is_refused_and_changes_nothing() {
    let mut world = World::hasty();
    assert_eq!(world.say("a 5"), "error 69");
    world.say("a 0");
    let count = world.log.len();
    assert_eq!(world.say("b 5"), "error 25");
    assert_eq!(world.say("a 9"), "error 110");
    assert_eq!(world.say("a 1"), "error 110");
    assert_eq!(world.say("a -3"), "error 42");
    assert_eq!(world.say("a 2 7"), "error 42");
    let mut without = world.join("b");
    without.topology = None;
    assert_eq!(shown(&world.heartbeat(without)), "error 42");
    let mut other = world.join("b");
    let topology = other.topology.as_mut().expect("a topology");
    topology.subtopologies[0].source_topics.clear();
    assert_eq!(shown(&world.heartbeat(other)), "error 42");
    let mut twice = world.join("b");
    let topology = twice.topology.as_mut().expect("a topology");
    let again = topology.subtopologies[0].clone();
    topology.subtopologies.push(again);
    assert_eq!(shown(&world.heartbeat(twice)), "error 130");
    assert_eq!(world.log.len(), count);
}

#[test]
fn a_static_member_comes_back_to_its_tasks() {
    let mut world = World::hasty();
    let join = |world: &World, id| {
        let mut join = named(world.join(id), "one");
        join.process_id = Some("p".into());
        join
    };
    let first = join(&world, "a");
    assert_eq!(shown(&world.heartbeat(first)), "2 [0 1 2 3]");
    let other = join(&world, "b");
    assert_eq!(shown(&world.heartbeat(other.clone())), "error 111");
    let away = named(world.request("a", -2), "one");
    assert_eq!(shown(&world.heartbeat(away)), "-2");
    assert_eq!(shown(&world.heartbeat(other)), "2 [0 1 2 3]");
    let gone = named(world.request("a", 2), "one");
    assert_eq!(shown(&world.heartbeat(gone)), "error 82");
    // It may also come back under the id that it had.
    let away = named(world.request("b", -2), "one");
    assert_eq!(shown(&world.heartbeat(away)), "-2");
    let again = join(&world, "b");
    assert_eq!(shown(&world.heartbeat(again)), "2 [0 1 2 3]");
    world.check_log();
}

#[test]
fn a_static_member_that_is_away_has_its_whole_session_to_come_back() {
    let mut world = World::hasty();
    let mut join = named(world.join("a"), "one");
    join.rebalance_timeout_ms = 1000;
    assert_eq!(shown(&world.heartbeat(join)), "2 [0 1 2 3]");
    world.say("b 0");
    assert_eq!(world.say("a 2"), "2 [0 1]");
    let away = named(world.request("a", -2), "one");
    assert_eq!(shown(&world.heartbeat(away)), "-2");
    world.move_away();
    world.pass(1000);
    assert_eq!(world.group().member_count(), 2);
}

#[test]
fn a_static_member_that_comes_back_gets_its_target() {
    let mut world = World::hasty();
    world.say("a 0");
    let join = named(world.join("b"), "one");
    assert_eq!(shown(&world.heartbeat(join)), "3 []");
    let away = named(world.request("b", -2), "one");
    world.heartbeat(away);
    let mut again = named(world.join("c"), "one");
    again.process_id = Some("b".into());
    assert_eq!(shown(&world.heartbeat(again)), "3 []");
    assert_eq!(world.say("a 2"), "2 [0 1]");
    assert_eq!(world.say("a 2 0,1"), "3");
    assert_eq!(world.say("c 3"), "3 [2 3]");
    world.check_log();
}

#[test]
fn a_member_that_lost_a_response_gets_its_tasks_again() {
    let mut world = World::hasty();
    world.say("a 0");
    world.say("b 0");
    world.say("a 2");
    world.say("a 2 0,1");
    assert_eq!(world.say("b 3"), "3 [2 3]");
    assert_eq!(world.say("b 3"), "3");
    let mut request = world.request("b", 3);
    request.active_tasks = Some(Vec::new());
    request.standby_tasks = Some(Vec::new());
    request.warmup_tasks = Some(Vec::new());
    assert_eq!(shown(&world.heartbeat(request)), "3 [2 3]");
}

/// Apache Kafka 4.4.0 responds in the same way. The members have not started their tasks yet, and report none.
#[test]
fn the_next_tasks_after_more_standby_replicas_were_configured_have_them() {
    let settings = |standbys| {
        [
            ("group.streams.initial.rebalance.delay.ms", "0"),
            ("group.streams.num.standby.replicas", standbys),
        ]
    };
    let mut world = World::new(&settings("0"));
    world.topic("lines", 2);
    world.topic("counts", 2);
    world.say("a 0");
    world.say("b 0");
    world.pass(1000);
    assert_eq!(world.say("a 2 none"), "3 [0]");
    assert_eq!(world.say("b 2 none"), "3 [1]");
    assert_eq!(world.say("a 3 none"), "3");

    world.config = Config::single_node(&settings("1")).expect("a configuration");
    assert_eq!(world.say("a 3 none"), "3 status 5");
    assert_eq!(world.say("b 3 none"), "3 status 5");
    world.pass(1000);
    for (words, standby) in [("a 3 none", 1), ("b 3 none", 0)] {
        let response = world.said(words).response;
        let standbys = response.standby_tasks.expect("standby tasks");
        assert_eq!(response.member_epoch, 4);
        assert_eq!(standbys[0].partitions, [standby]);
    }
    // The response was lost. Apache Kafka does not repeat the tasks.
    assert_eq!(world.say("a 3 none"), "4 [0]");
}

#[test]
fn members_get_the_configured_recovery_lag_and_task_offset_interval() {
    let configured = [
        ("group.streams.acceptable.recovery.lag", "5"),
        ("group.streams.task.offset.interval.ms", "20000"),
    ];
    for (settings, expected) in [(&[][..], (10_000, 60_000)), (&configured, (5, 20_000))] {
        let response = World::new(settings).said("a 0").response;
        let sent = (response.acceptable_recovery_lag, response.task_offset_interval_ms);
        assert_eq!(sent, expected);
    }
}

#[test]
fn a_member_has_one_instance_id() {
    let mut world = World::hasty();
    for instance_id in ["one", "two", "three"] {
        let join = named(world.join("a"), instance_id);
        assert_eq!(shown(&world.heartbeat(join)), "2 [0 1 2 3]");
    }
    assert_eq!(world.group().static_members.len(), 1);
    world.check_log();
}

#[test]
fn a_copy_becomes_the_task_at_once_and_a_task_a_copy() {
    let mut world = World::new(&[
        ("group.streams.initial.rebalance.delay.ms", "0"),
        ("group.streams.assignment.interval.ms", "0"),
        ("group.streams.num.standby.replicas", "1"),
    ]);
    world.topic("lines", 1);
    world.topic("counts", 1);
    assert_eq!(world.say("a 0"), "2 [0]");
    assert_eq!(world.say("b 0"), "3 []");
    let copies = |world: &World, id: &str| {
        let member = &world.group().members[id];
        (member.current.assigned.active.len(), member.current.assigned.standby.len())
    };
    assert_eq!(world.say("a 2"), "3");
    assert_eq!((copies(&world, "a"), copies(&world, "b")), ((1, 0), (0, 1)));
    world.say("a -1");
    assert_eq!(world.say("b 3"), "4 [0]");
    assert_eq!(copies(&world, "b"), (1, 0));
}

#[test]
fn members_may_commit_for_their_tasks_after_the_coordinator_moves() {
    let mut world = World::hasty();
    world.say("a 0");
    world.say("b 0");
    world.say("a 2");
    assert_eq!(world.say("a 2 0,1"), "3");
    world.move_away();
    let lines = world.image.topic("lines").expect("a topic").id;
    let commit = |epoch, index| {
        let partitions = |each: &mut dyn FnMut(Uuid, i32)| each(lines, index);
        world.group().check_commit(&OffsetCommitter {
            member_id: "a",
            group_instance_id: None,
            epoch,
            transactional: true,
            version: 6,
            partitions: &partitions,
        })
    };
    assert_eq!(commit(3, 0), Ok(()));
    assert_eq!(commit(2, 0), Ok(()), "it has had the task since then");
    assert_eq!(commit(2, 3), Err(ErrorCode::StaleMemberEpoch));
    assert_eq!(commit(4, 0), Err(ErrorCode::StaleMemberEpoch));
}

#[test]
fn a_topology_is_the_same_in_another_order() {
    let mut world = World::hasty();
    let mut second = world.topology.subtopologies[0].clone();
    second.subtopology_id = "1".into();
    second.state_changelog_topics.clear();
    world.topology.subtopologies.insert(0, second);
    world.say("a 0");
    // As Apache Kafka has written it.
    for record in &mut world.log {
        if let GroupRecord::StreamsGroupTopology { value: Some(value), .. } = record {
            value.subtopologies.reverse();
        }
    }
    world.move_away();
    assert!(!world.say("b 0").contains("error"));
}

#[test]
fn an_application_comes_from_the_classic_protocol_and_goes_back() {
    let mut world = World::hasty();
    let join = JoinGroupRequest::default()
        .with_group_id(GroupId(GROUP.into()))
        .with_session_timeout_ms(10_000)
        .with_protocol_type("consumer".into())
        .with_protocols(vec![JoinGroupRequestProtocol::default()]);
    let classic = || {
        let client = client(4);
        let body = join.clone();
        GroupRequest::Join(ClientRequest { client, body })
    };
    // Version 4 issues a member id first, so the group has no members yet.
    world.call(classic());
    assert!(matches!(world.machine.groups[GROUP], Group::Classic(_)));
    assert_eq!(world.say("a 0"), "2 [0 1 2 3]");
    world.check_log();
    let GroupResponse::Join(refused) = world.call(classic()) else {
        panic!("not the response to a JoinGroup");
    };
    assert_eq!(refused.error_code, ErrorCode::InconsistentGroupProtocol.code());
    world.say("a -1");
    world.call(classic());
    assert!(matches!(world.machine.groups[GROUP], Group::Classic(_)));
}

#[test]
fn one_member_can_stop_them_all() {
    let mut world = World::hasty();
    world.say("a 0");
    world.say("b 0");
    let mut stop = world.request("a", 2);
    stop.shutdown_application = true;
    assert_eq!(shown(&world.heartbeat(stop)), "2 [0 1] status 4");
    assert_eq!(world.say("b 3"), "3 status 4");
}

#[test]
fn a_member_that_leaves_can_shut_down_the_others() {
    let mut world = World::hasty();
    world.say("a 0");
    world.say("b 0");
    let mut stop = world.request("a", -1);
    stop.shutdown_application = true;
    assert_eq!(shown(&world.heartbeat(stop.clone())), "-1");
    assert_eq!(world.say("b 3"), "4 [0 1 2 3] status 4");
    stop.member_id = "b".into();
    world.heartbeat(stop);
    assert_eq!(world.say("c 0"), "6 [0 1 2 3]", "the next ones may begin");
}

#[test]
fn members_hear_where_others_are() {
    let mut world = World::hasty();
    world.say("a 0");
    world.say("b 0");
    let endpoint = Endpoint::default().with_host("here".into()).with_port(1);
    let told = |world: &mut World, request: StreamsGroupHeartbeatRequest| {
        let response = world.heartbeat(request).response;
        let told = response.partitions_by_user_endpoint;
        (response.endpoint_information_epoch, told.map_or(0, |it| it.len()))
    };
    let mut here = world.request("b", 3);
    here.user_endpoint = Some(endpoint);
    assert_eq!(told(&mut world, here), (1, 1));
    let other = world.request("a", 2);
    assert_eq!(told(&mut world, other), (1, 1));
}

#[test]
fn a_new_coordinator_reads_from_the_log_since_when_the_group_is_empty() {
    use crate::{batches, group::RetentionBase};
    let mut world = World::hasty();
    let mut loaded = GroupCoordinator::default();
    let mut write_at = |now, words| {
        world.say(words);
        let records = std::mem::take(&mut world.log);
        let codec = protocol::compression::Compression::None;
        let batch = batches::batch_of::<GroupCoordinator>(&records, None, codec, usize::MAX, now);
        batches::replay(&mut loaded, &batch.expect("a batch")).expect("valid records");
        loaded.groups[GROUP].retention_base()
    };
    assert_eq!(write_at(100, "a 0"), Some(RetentionBase::Commit));
    assert_eq!(write_at(777, "a -1"), Some(RetentionBase::CommitOrEmpty(777)));
}

#[test]
fn groups_are_described_and_can_be_deleted_when_empty() {
    let mut world = World::hasty();
    world.say("a 0");
    let ids = || vec![Arc::from(GROUP), Arc::from("missing")];
    let described = world.call(GroupRequest::StreamsDescribe(DescribeStreamsGroups(ids())));
    let GroupResponse::StreamsDescribe(described) = described else {
        panic!("{described:?}");
    };
    assert_eq!(&*described[0].group_state, "Stable");
    let tasks = &described[0].members[0].assignment.active_tasks;
    assert_eq!(tasks[0].partitions, [0, 1, 2, 3]);
    let subtopologies = described[0].topology.as_ref().map(|it| &it.subtopologies);
    let subtopologies = subtopologies.and_then(Option::as_ref).expect("a topology");
    assert_eq!(subtopologies[0].state_changelog_topics[0].partitions, 4);
    assert_eq!(described[1].error_code, 69);
    let delete = || GroupRequest::Delete(DeleteGroups(vec![Arc::from(GROUP)]));
    let code = |response| match response {
        GroupResponse::Delete(results) => results[0].error_code,
        other => panic!("{other:?}"),
    };
    assert_eq!(code(world.call(delete())), 68);
    world.say("a -1");
    assert_eq!(code(world.call(delete())), 0);
    assert!(world.machine.groups.is_empty());
}

/// A thread of the application, as it knows itself.
#[derive(Debug, Clone, Default, PartialEq)]
struct Thread {
    member_id: String,
    process: &'static str,
    instance_id: Option<&'static str>,
    epoch: i32,
    active: BTreeSet<i32>,
    standby: BTreeSet<i32>,
    starts: usize,
}

#[derive(Debug, Clone)]
enum Step {
    /// The response may be lost.
    Heartbeat(usize, bool),
    Leave(usize),
    /// It ends without a word, and starts again.
    Crash(usize),
    Pass(i64),
    Move,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => (0..5_usize, prop::bool::weighted(0.9)).prop_map(|(who, is_heard)| Step::Heartbeat(who, is_heard)),
        2 => (0..5_usize).prop_map(Step::Leave),
        1 => (0..5_usize).prop_map(Step::Crash),
        2 => (1..20_000_i64).prop_map(Step::Pass),
        1 => Just(Step::Move),
    ]
}

impl Thread {
    fn request(&self, world: &World) -> StreamsGroupHeartbeatRequest {
        let tasks = |partitions: &BTreeSet<i32>| {
            let tasks = TaskIds::default()
                .with_subtopology_id("0".into())
                .with_partitions(partitions.iter().copied().collect());
            Some(Vec::from_iter((!partitions.is_empty()).then_some(tasks)))
        };
        let mut request = match self.epoch {
            0 => world.join(&self.member_id),
            epoch => world.request(&self.member_id, epoch),
        };
        request.process_id = Some(self.process.into());
        request.instance_id = self.instance_id.map(Into::into);
        request.active_tasks = tasks(&self.active);
        request.standby_tasks = tasks(&self.standby);
        request.warmup_tasks = Some(Vec::new());
        request
    }

    fn start(&mut self, index: usize) {
        self.starts += 1;
        self.member_id = format!("{index}-{}", self.starts);
        self.epoch = 0;
        self.active.clear();
        self.standby.clear();
    }

    fn hear(&mut self, index: usize, heartbeat: StreamsHeartbeatResult) {
        let response = heartbeat.response;
        if response.error_code != 0 {
            let unreleased = ErrorCode::UnreleasedInstanceId.code();
            let expected = [25, 110, 82, 69, unreleased];
            assert!(expected.contains(&response.error_code), "{response:?}");
            return self.start(index);
        }
        self.epoch = response.member_epoch;
        let partitions =
            |tasks: Vec<response::TaskIds>| tasks.into_iter().flat_map(|it| it.partitions);
        if let Some(tasks) = response.active_tasks {
            self.active = partitions(tasks).collect();
        }
        if let Some(tasks) = response.standby_tasks {
            self.standby = partitions(tasks).collect();
        }
    }
}

/// No task is active in two members, and no process has a task twice. A removed member that does not know it yet is not
/// counted.
fn check_threads(world: &World, threads: &[Thread]) {
    let Some(Group::Streams(group)) = world.machine.groups.get(GROUP) else {
        return;
    };
    let members = threads.iter();
    let members = members.filter(|it| 0 < it.epoch && group.members.contains_key(&*it.member_id));
    let mut active = BTreeMap::new();
    let mut here = BTreeMap::new();
    for thread in members {
        for index in &thread.active {
            assert_eq!(active.insert(*index, thread), None, "{index} is processed twice");
        }
        for index in thread.active.union(&thread.standby) {
            let before = here.insert((thread.process, *index), thread);
            assert_eq!(before, None, "{index} is in a process twice");
        }
    }
}

proptest! {
    /// Threads join, leave, crash and lose responses, and the coordinator moves. Each task is active in at most one
    /// thread at a time, and in exactly one at the end.
    #[test]
    fn every_task_has_one_owner(steps in prop::collection::vec(step(), 1..60), standbys in 0..2_usize) {
        let standbys_text = standbys.to_string();
        let mut world = World::new(&[
            ("group.streams.initial.rebalance.delay.ms", "0"),
            ("group.streams.assignment.interval.ms", "0"),
            ("group.streams.num.standby.replicas", &standbys_text),
        ]);
        world.topic("lines", 6);
        world.topic("counts", 6);
        let kinds = [("p", None), ("p", Some("one")), ("q", None), ("q", Some("two")), ("r", None)];
        let mut threads = kinds.map(|(process, instance_id)| Thread { process, instance_id, ..Thread::default() });
        for (index, thread) in threads.iter_mut().enumerate() {
            thread.start(index);
        }
        for step in steps {
            match step {
                Step::Heartbeat(who, is_heard) => {
                    let heartbeat = world.heartbeat(threads[who].request(&world));
                    if is_heard {
                        threads[who].hear(who, heartbeat);
                    }
                }
                Step::Leave(who) => {
                    let thread = &mut threads[who];
                    let leaves = if thread.instance_id.is_some() { -2 } else { -1 };
                    let mut request = world.request(&thread.member_id, leaves);
                    request.instance_id = thread.instance_id.map(Into::into);
                    world.heartbeat(request);
                    thread.start(who);
                }
                Step::Crash(who) => threads[who].start(who),
                Step::Pass(ms) => world.pass(ms),
                Step::Move => world.move_away(),
            }
            check_threads(&world, &threads);
        }
        // The sessions of crashed threads expire, and the others converge.
        for _ in 0..12 {
            world.pass(15_000);
            for (who, thread) in threads.iter_mut().enumerate() {
                let heartbeat = world.heartbeat(thread.request(&world));
                thread.hear(who, heartbeat);
            }
            check_threads(&world, &threads);
        }
        let active: usize = threads.iter().map(|it| it.active.len()).sum();
        let copies: usize = threads.iter().map(|it| it.standby.len()).sum();
        prop_assert_eq!((active, copies), (6, 6 * standbys));
        prop_assert_eq!(world.group().state(), "Stable");
        world.check_log();
    }
}
