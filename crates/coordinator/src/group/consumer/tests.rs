//! Scripts of members' requests and responses, and invariants that hold for any sequence of requests.
//!
//! Every record is encoded and decoded, and after each script a coordinator loaded from the records must have the same
//! state. The expected results were observed with Apache Kafka 4.4.0, unless a comment says otherwise.

mod recorded;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use cluster::ClusterImage;
use config::Config;
use kafka_protocol::{
    messages::{
        ConsumerGroupHeartbeatRequest, GroupId, HeartbeatRequest, JoinGroupRequest,
        LeaveGroupRequest, OffsetCommitRequest, OffsetDeleteRequest, SyncGroupRequest, TopicName,
        consumer_group_heartbeat_request::TopicPartitions,
        join_group_request::JoinGroupRequestProtocol,
        leave_group_request::MemberIdentity,
        offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic},
        sync_group_request::SyncGroupRequestAssignment,
    },
    protocol::StrBytes,
};
use proptest::prelude::*;
use protocol::{
    error::ErrorCode,
    records::{
        group::GroupRecord,
        metadata::{MetadataRecord, PartitionRecord, RemoveTopicRecord, TopicRecord},
    },
};
use uuid::Uuid;

use super::{
    ConsumerGroup, ResolveExpressions,
    member::{MemberState, OwnedPartitions},
};
use crate::{
    Env, RecordOrigin, RequestResult, StateMachine, Ticket,
    group::{
        Effects, Group, GroupCoordinator, GroupTask, OffsetCommitter, compacted,
        embedded::{self, encode_assignment},
        request::{ClientRequest, ConsumerHeartbeat, GroupClient, GroupRequest, GroupResponse},
    },
};

const GROUP: &str = "g";

/// A coordinator, and the world around it.
struct World {
    machine: GroupCoordinator,
    log: Vec<GroupRecord>,
    now: i64,
    /// The timestamp of the last record with the group's epoch.
    epoch_timestamp: i64,
    /// How far the wall clock is ahead of the steady clock (ms).
    ahead_ms: i64,
    image: Arc<ClusterImage>,
    config: Config,
    next_ticket: u64,
    next_id: u128,
    /// The responses that the test has not read yet.
    responses: BTreeMap<u64, Result<GroupResponse, ErrorCode>>,
    /// The next append fails.
    fails: bool,
    /// Appends of resolved expressions fail.
    fails_to_resolve: bool,
    /// Nor can it when it is more topics than this.
    topics_max: usize,
    /// A topic gets this many partitions after the next append, before the append's follow-up runs.
    meanwhile: Option<(String, i32)>,
    /// Tasks wait in `tasks` until they are let go.
    holds_tasks: bool,
    tasks: Vec<ResolveExpressions>,
}

impl World {
    fn new(properties: &[(&str, &str)]) -> Self {
        let mut all = vec![
            ("log.dirs", "/tmp/nowhere"),
            ("listeners", "PLAINTEXT://127.0.0.1:0"),
            ("group.initial.rebalance.delay.ms", "0"),
        ];
        all.extend_from_slice(properties);
        Self {
            machine: GroupCoordinator::default(),
            log: Vec::new(),
            now: 1_000_000,
            epoch_timestamp: 0,
            ahead_ms: 0,
            image: Arc::new(ClusterImage::empty("cluster")),
            config: Config::single_node(&all).expect("a configuration"),
            next_ticket: 0,
            next_id: 0,
            responses: BTreeMap::new(),
            fails: false,
            fails_to_resolve: false,
            topics_max: usize::MAX,
            meanwhile: None,
            holds_tasks: false,
            tasks: Vec::new(),
        }
    }

    fn with<T>(&mut self, work: impl FnOnce(&mut GroupCoordinator, &mut Env<'_>) -> T) -> T {
        let next_id = &mut self.next_id;
        let mut new_id = || {
            *next_id += 1;
            Uuid::from_u128(*next_id)
        };
        work(
            &mut self.machine,
            &mut Env {
                now: self.now + self.ahead_ms,
                steady_now: self.now,
                image: &self.image,
                config: &self.config,
                records_bytes_max: usize::MAX,
                new_id: &mut new_id,
            },
        )
    }

    fn carry_out(&mut self, mut effects: Effects) {
        let resolves = |it: &GroupRecord| {
            matches!(it, GroupRecord::ConsumerGroupRegularExpression { value: Some(_), .. })
        };
        let fails_to_resolve = self.fails_to_resolve && effects.append.iter().any(resolves);
        let failed =
            fails_to_resolve || !effects.append.is_empty() && std::mem::take(&mut self.fails);
        let topic_counts = effects.append.iter().map(|it| match it {
            GroupRecord::ConsumerGroupRegularExpression { value: Some(value), .. } => {
                value.topics.len()
            }
            _ => 0,
        });
        let written = if failed {
            Err(ErrorCode::NotCoordinator)
        } else if self.topics_max < topic_counts.sum() {
            Err(ErrorCode::UnknownServerError)
        } else {
            Ok(())
        };
        if let Err(code) = written {
            let append = std::mem::take(&mut effects.append);
            let responses = self.with(|machine, env| machine.append_failed(append, code, env));
            self.give(responses);
        }
        for record in effects.append {
            let (key, value) = GroupCoordinator::encoded(&record).unwrap();
            let decoded = GroupCoordinator::decode(key, value).expect("a record");
            let decoded = decoded.expect("a record of this version");
            assert_eq!(decoded, record);
            if let GroupRecord::ConsumerGroupMetadata { .. } = record {
                self.epoch_timestamp = self.now;
            }
            self.log.push(record);
            self.machine.set_record_timestamp(self.now);
            self.machine.replay(decoded, ORIGIN);
        }
        let responses = effects.responses.into_iter();
        let responses = responses.map(|(ticket, response)| (ticket, written.and(response)));
        self.give(responses.collect());
        if let Some((name, count)) = self.meanwhile.take() {
            self.set_topic(&name, count);
        }
        if let Some(then) = effects.then {
            let responses = self.with(|machine, env| then.run(machine, written, env));
            self.give(responses);
        }
        self.check_disjoint();
        self.tasks.extend(effects.tasks.into_iter().filter_map(|task| match task {
            GroupTask::Resolve(task) => Some(task),
            GroupTask::Report(_) | GroupTask::FindLogStarts(_) => None,
            GroupTask::Initialize(_) => panic!("{task:?}"),
        }));
        if !self.holds_tasks {
            self.do_tasks();
        }
    }

    /// Runs the machine's tasks and sends it the results.
    fn do_tasks(&mut self) {
        for task in std::mem::take(&mut self.tasks) {
            let ticket = self.send(GroupRequest::Resolved(task.run()));
            assert!(self.responses.remove(&ticket).is_some());
        }
    }

    fn give(&mut self, responses: Vec<(Ticket, RequestResult<GroupCoordinator>)>) {
        for (ticket, response) in responses {
            // Every ticket gets exactly one response.
            assert!(self.responses.insert(ticket.number(), response).is_none());
        }
    }

    fn call(&mut self, request: GroupRequest) -> Result<GroupResponse, ErrorCode> {
        self.call_and_wait(request).expect("a response")
    }

    /// `None` if the response is deferred.
    fn call_and_wait(&mut self, request: GroupRequest) -> Option<Result<GroupResponse, ErrorCode>> {
        let ticket = self.send(request);
        self.pass(0);
        self.responses.remove(&ticket)
    }

    fn send(&mut self, request: GroupRequest) -> u64 {
        let number = self.next_ticket;
        self.next_ticket += 1;
        let effects = self.with(|machine, env| machine.handle(Ticket::new(number), request, env));
        self.carry_out(effects);
        number
    }

    /// Advances time and fires the timers that become due.
    fn pass(&mut self, ms: i64) {
        let end = self.now + ms;
        loop {
            let due = self.machine.next_deadline().filter(|due| *due <= end);
            self.now = due.map_or(end, |due| due.max(self.now));
            let Some(effects) = self.with(|machine, env| machine.tick(env)) else {
                break;
            };
            self.carry_out(effects);
        }
        self.now = end;
    }

    /// Simulates a new leader, which knows only the log.
    fn reload(&mut self) {
        self.machine = loaded(&self.log, self.epoch_timestamp);
        let effects = self.with(|machine, env| machine.loaded(env));
        self.carry_out(effects);
    }

    fn change_image(&mut self, records: Vec<MetadataRecord>) {
        let mut image = (*self.image).clone();
        for record in records {
            let offset = image.offset + 1;
            image.replay(offset, &record).expect("a record that fits");
        }
        self.image = Arc::new(image);
        self.with(|machine, env| machine.image_changed(env));
    }

    /// The topic has this many partitions from now on; with none it is gone.
    fn set_topic(&mut self, name: &str, count: i32) {
        let known = self.image.topic(name).cloned();
        let id = known.as_ref().map_or_else(
            || {
                // Another one whenever a topic is created.
                let mut bytes = [0; 16];
                bytes[..name.len()].copy_from_slice(name.as_bytes());
                bytes[8..].copy_from_slice(&self.image.offset.to_be_bytes());
                Uuid::from_bytes(bytes)
            },
            |topic| topic.id,
        );
        let mut records = Vec::new();
        if known.is_none() {
            records
                .push(MetadataRecord::Topic(TopicRecord { name: name.to_owned(), topic_id: id }));
        }
        let has = known.map_or(0, |topic| i32::try_from(topic.partitions.len()).unwrap());
        records.extend((has..count).map(|partition_id| {
            MetadataRecord::Partition(PartitionRecord {
                partition_id,
                topic_id: id,
                replicas: vec![1],
                isr: vec![1],
                leader: 1,
                ..PartitionRecord::default()
            })
        }));
        if count == 0 {
            records.push(MetadataRecord::RemoveTopic(RemoveTopicRecord { topic_id: id }));
        }
        self.change_image(records);
    }

    fn group(&self) -> Option<&Group> {
        self.machine.groups.get(GROUP)
    }

    fn consumer_group(&self) -> Option<&ConsumerGroup> {
        match self.group()? {
            Group::Consumer(group) => Some(group),
            _ => None,
        }
    }

    fn name(&self, topic: Uuid) -> String {
        let topic = self.image.topic_by_id(topic);
        topic.map_or("?".to_owned(), |topic| topic.name.to_string())
    }

    fn show_owned(&self, owned: &OwnedPartitions) -> String {
        let mut shown: Vec<String> = Vec::new();
        for (topic, partitions) in owned {
            let name = self.name(*topic);
            shown.extend(partitions.keys().map(|index| format!("{name}{index}")));
        }
        shown.sort();
        shown.join(" ")
    }

    /// State, epochs, and each member with its epoch and partitions; those to revoke follow a minus.
    fn show(&self) -> String {
        let group = match self.group() {
            None => return "none".to_owned(),
            Some(Group::Classic(group)) => return format!("classic {group}"),
            Some(Group::Consumer(group)) => group,
            Some(Group::Share(_)) => return "share".to_owned(),
            Some(Group::Streams(_)) => return "streams".to_owned(),
        };
        let mut shown = format!("{} {}/{}", group.state(), group.epoch, group.target_epoch);
        for (id, member) in &group.members {
            let mark = if member.is_classic() { "*" } else { "" };
            shown += &format!(" {id}{mark}@{}", member.current.epoch);
            if member.current.state == MemberState::Unreleased {
                shown += "?";
            }
            let assigned = self.show_owned(&member.current.assigned);
            let revoking = self.show_owned(&member.current.revoking);
            shown += &format!("[{assigned}");
            if !revoking.is_empty() {
                shown += &format!("-{revoking}");
            }
            shown += "]";
        }
        shown
    }

    /// No partition has two owners.
    fn check_disjoint(&self) {
        let Some(group) = self.consumer_group() else {
            return;
        };
        let mut owners = BTreeMap::new();
        for (id, member) in &group.members {
            for owned in [&member.current.assigned, &member.current.revoking] {
                for (topic, partitions) in owned {
                    for index in partitions.keys() {
                        let other = owners.insert((*topic, *index), id);
                        assert_eq!(other, None, "{index} is also {id}'s");
                        assert!(!group.is_free(*topic, *index));
                    }
                }
            }
        }
        let mut topics = BTreeSet::new();
        let mut patterns = BTreeSet::new();
        for metadata in group.members.values().map(|member| &member.metadata) {
            topics.extend(&metadata.topic_names);
            patterns.extend(Some(&metadata.topic_regex).filter(|it| !it.is_empty()));
        }
        assert!(group.patterns().eq(patterns), "{:?}", group.subscriptions);
        assert!(group.topic_names().eq(topics), "{:?}", group.subscriptions);
        let known: usize = group.owners.values().map(BTreeMap::len).sum();
        assert_eq!(known, owners.len());
    }
}

const ORIGIN: RecordOrigin = RecordOrigin { offset: 0, producer: None };

fn loaded(log: &[GroupRecord], timestamp: i64) -> GroupCoordinator {
    let mut machine = GroupCoordinator::default();
    machine.set_record_timestamp(timestamp);
    for record in log {
        machine.replay(record.clone(), ORIGIN);
    }
    machine
}

fn text(text: &str) -> StrBytes {
    text.to_owned().into()
}

fn client(version: i16) -> GroupClient {
    GroupClient {
        version,
        id: Arc::from("client"),
        address: IpAddr::V4(Ipv4Addr::LOCALHOST),
        access: Default::default(),
    }
}

/// `T0 T1 U0` by topic.
fn partitions<'a>(words: impl Iterator<Item = &'a str>) -> Vec<(String, Vec<i32>)> {
    let mut topics: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for word in words {
        let (topic, index) = word.split_at(1);
        let indexes = topics.entry(topic.to_owned()).or_default();
        indexes.push(index.parse().expect("a partition"));
    }
    topics.into_iter().collect()
}

/// Runs a script of `command = outcome`, one a line.
#[track_caller]
fn check_with(properties: &[(&str, &str)], script: &str) {
    let mut world = World::new(properties);
    for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (command, want) = match line.split_once(" = ") {
            Some((command, want)) => (command, Some(want)),
            None => (line, None),
        };
        let words: Vec<&str> = command.split_whitespace().collect();
        let got = run(&mut world, &words);
        if let Some(want) = want {
            assert_eq!(got.trim(), want.trim(), "after `{command}`, group: {}", world.show());
        }
    }
    check_replayed(&world);
}

/// A coordinator that loads the log has the same state, also after compaction.
#[track_caller]
fn check_replayed(world: &World) {
    check_loaded(world, &world.log);
    check_loaded(world, &compacted(&world.log));
}

#[track_caller]
fn check_loaded(world: &World, log: &[GroupRecord]) {
    let again = loaded(log, world.epoch_timestamp);
    if let (Some(group), Some(Group::Consumer(again))) =
        (world.consumer_group(), again.groups.get(GROUP))
    {
        let mut again = again.clone();
        again.refresh = group.refresh.clone();
        assert_eq!(format!("{group:?}"), format!("{again:?}"), "loaded again");
    } else {
        assert_eq!(
            world.consumer_group().is_none(),
            !matches!(again.groups.get(GROUP), Some(Group::Consumer(_)))
        );
    }
}

#[track_caller]
fn check(script: &str) {
    check_with(&[], script);
}

fn run(world: &mut World, words: &[&str]) -> String {
    match *words {
        ["group"] => world.show(),
        ["topic", name, count] => {
            world.set_topic(name, count.parse().expect("a count"));
            String::new()
        }
        ["meanwhile", name, count] => {
            let count = count.parse().expect("a count");
            world.meanwhile = Some((name.to_owned(), count));
            String::new()
        }
        ["topics-max", count] => {
            world.topics_max = count.parse().expect("a count");
            String::new()
        }
        ["wait", ms] => {
            world.pass(ms.parse().expect("a time"));
            String::new()
        }
        ["ahead", ms] => {
            world.ahead_ms = ms.parse().expect("a time");
            String::new()
        }
        ["fail"] => {
            world.fails = true;
            String::new()
        }
        ["reload"] => {
            world.reload();
            String::new()
        }
        ["config", name, value] => {
            use protocol::records::metadata::ConfigRecord;
            world.change_image(vec![MetadataRecord::Config(ConfigRecord {
                resource_type: 32,
                resource_name: GROUP.to_owned(),
                name: name.to_owned(),
                value: Some(value.to_owned()),
            })]);
            String::new()
        }
        ["commit", member, epoch, ref partitions @ ..] => {
            commit(world, member, epoch, partitions, false)
        }
        ["transaction", member, epoch, ref partitions @ ..] => {
            commit(world, member, epoch, partitions, true)
        }
        ["keep", member, epoch, ref partitions @ ..] => keep(world, member, epoch, partitions),
        ["offsets"] => {
            let topics = world.machine.offsets.of(GROUP).into_iter().flatten();
            let offsets = topics.flat_map(|(topic, offsets)| {
                let partitions = offsets.iter();
                partitions.map(move |it| format!("{topic}{}", it.partition))
            });
            let offsets: Vec<String> = offsets.collect();
            match &*offsets {
                [] => "none".to_owned(),
                offsets => offsets.join(" "),
            }
        }
        ["fetch", member, epoch] => {
            let group = world.group().expect("a group");
            let member = Some(member).filter(|it| *it != "-");
            outcome(group.check_fetch(member, epoch.parse().expect("an epoch")))
        }
        ["delete"] => outcome(world.group().expect("a group").check_delete()),
        ["reads", topic] => world.group().expect("a group").is_subscribed_to(topic).to_string(),
        ["classic", member, ref words @ ..] => classic(world, member, words),
        [member, ref words @ ..] => heartbeat(world, member, words),
        [] => String::new(),
    }
}

fn outcome(outcome: Result<(), ErrorCode>) -> String {
    outcome.map_or_else(|code| format!("{code:?}"), |()| "ok".to_owned())
}

fn commit(
    world: &World,
    member_id: &str,
    epoch: &str,
    words: &[&str],
    transactional: bool,
) -> String {
    let partitions = partitions(words.iter().copied());
    let image = &world.image;
    let visit = |visit: &mut dyn FnMut(Uuid, i32)| {
        for (topic, indexes) in &partitions {
            let id = image.topic(topic).map_or_else(Uuid::nil, |topic| topic.id);
            indexes.iter().for_each(|index| visit(id, *index));
        }
    };
    let member_id = if member_id == "-" { "" } else { member_id };
    outcome(world.group().expect("a group").check_commit(&OffsetCommitter {
        member_id,
        group_instance_id: None,
        epoch: epoch.parse().expect("an epoch"),
        transactional,
        version: 9,
        partitions: &visit,
    }))
}

/// Really commits, whereas `commit` only checks that the commit is allowed.
fn keep(world: &mut World, member_id: &str, epoch: &str, words: &[&str]) -> String {
    let topics = partitions(words.iter().copied()).into_iter();
    let topics = topics.map(|(topic, indexes)| {
        let partitions = indexes.into_iter().map(|index| {
            let partition = OffsetCommitRequestPartition::default().with_partition_index(index);
            partition.with_committed_offset(1)
        });
        OffsetCommitRequestTopic::default()
            .with_name(TopicName(text(&topic)))
            .with_partitions(partitions.collect())
    });
    let body = OffsetCommitRequest::default()
        .with_group_id(GroupId(text(GROUP)))
        .with_member_id(text(member_id))
        .with_generation_id_or_member_epoch(epoch.parse().expect("an epoch"))
        .with_topics(topics.collect());
    let client = client(9);
    let response = world.call(GroupRequest::Commit(ClientRequest { client, body }));
    outcome(response.map(|_| ()))
}

/// `A join T U`, `A 3`, `A 3 owns T0 T1`, `A 3 reads T`, `A leave`, `A away`; `inst=i`, `regex=r`, `rt=ms`,
/// `assignor=a` and `full` anywhere. A join reads the topics it names.
fn heartbeat(world: &mut World, member_id: &str, words: &[&str]) -> String {
    let mut request = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text(GROUP)))
        .with_member_id(text(member_id));
    let mut names: Option<Vec<&str>> = None;
    let mut owned: Option<Vec<&str>> = None;
    let mut list = None;
    for (at, word) in words.iter().enumerate() {
        match (word.split_once('='), *word) {
            (Some(("inst", id)), _) => request.instance_id = Some(text(id)),
            (Some(("regex", regex)), _) => request.subscribed_topic_regex = Some(text(regex)),
            (Some(("rt", ms)), _) => request.rebalance_timeout_ms = ms.parse().expect("a time"),
            (Some(("assignor", name)), _) => request.server_assignor = Some(text(name)),
            (_, "join") => {
                request.rebalance_timeout_ms = 60_000;
                owned = Some(Vec::new());
                list = Some("reads");
            }
            (_, "leave") => request.member_epoch = -1,
            (_, "away") => request.member_epoch = -2,
            (_, "owns") => {
                owned = Some(Vec::new());
                list = Some("owns");
            }
            (_, "reads") => {
                names = Some(Vec::new());
                list = Some("reads");
            }
            (_, epoch) if at == 0 => request.member_epoch = epoch.parse().expect("an epoch"),
            (_, word) if list == Some("owns") => owned.get_or_insert_default().push(word),
            (_, word) => names.get_or_insert_default().push(word),
        }
    }
    request.subscribed_topic_names =
        names.map(|names| names.into_iter().map(|name| TopicName(text(name))).collect());
    request.topic_partitions = owned.map(|words| {
        let topics = partitions(words.into_iter()).into_iter().map(|(topic, indexes)| {
            let id = world.image.topic(&topic).map_or_else(Uuid::nil, |topic| topic.id);
            TopicPartitions::default().with_topic_id(id).with_partitions(indexes)
        });
        topics.collect()
    });
    let request = ClientRequest { client: client(1), body: request };
    let response =
        match world.call(GroupRequest::ConsumerHeartbeat(ConsumerHeartbeat::new(request))) {
            Ok(GroupResponse::ConsumerHeartbeat(response)) => response,
            Ok(other) => panic!("not the response to a heartbeat: {other:?}"),
            Err(code) => return format!("{code:?}"),
        };
    if response.error_code != 0 {
        let code = ErrorCode::try_from_code(response.error_code).expect("a code");
        return format!("{code:?}");
    }
    let mut shown = response.member_epoch.to_string();
    if let Some(assignment) = response.assignment {
        let mut given = Vec::new();
        for topic in assignment.topic_partitions {
            let name = world.name(topic.topic_id);
            given.extend(topic.partitions.iter().map(|index| format!("{name}{index}")));
        }
        given.sort();
        shown += &format!(" [{}]", given.join(" "));
    }
    shown
}

/// Members of the classic protocol: `classic a join T owns T0`, `sync 1 a=T0,T1 b=T2`, `beat 1`, `leave`.
fn classic(world: &mut World, member_id: &str, words: &[&str]) -> String {
    let group_id = GroupId(text(GROUP));
    let member_id = if member_id == "-" { "" } else { member_id };
    let shown = |response: Result<GroupResponse, ErrorCode>| match response {
        Err(code) => format!("{code:?}"),
        Ok(GroupResponse::Join(it)) if it.error_code != 0 => {
            let code = ErrorCode::try_from_code(it.error_code).unwrap();
            format!("{code:?} {}", &*it.member_id).trim_end().to_owned()
        }
        Ok(GroupResponse::Join(it)) => format!("{} {}", &*it.member_id, it.generation_id),
        Ok(GroupResponse::Sync(it)) => {
            let mut given = Vec::new();
            let assignment =
                embedded::EmbeddedAssignment::decode(&it.assignment).expect("an assignment");
            for (topic, indexes) in assignment.partitions {
                given.extend(indexes.iter().map(|index| format!("{topic}{index}")));
            }
            format!("[{}]", given.join(" "))
        }
        Ok(GroupResponse::Heartbeat(_)) => "ok".to_owned(),
        Ok(GroupResponse::Leave(it)) => {
            let codes = it.members.iter().map(|it| ErrorCode::try_from_code(it.error_code));
            codes.map(|code| code.map_or("ok".to_owned(), |code| format!("{code:?}"))).collect()
        }
        Ok(other) => panic!("not the response to this: {other:?}"),
    };
    match *words {
        ["join", ref words @ ..] => {
            let mut join = JoinGroupRequest::default()
                .with_group_id(group_id)
                .with_session_timeout_ms(45_000)
                .with_rebalance_timeout_ms(60_000)
                .with_member_id(text(member_id))
                .with_protocol_type(text("consumer"));
            let mut topics = Vec::new();
            let mut owned = None;
            let mut protocol = "range";
            for word in words {
                match (word.split_once('='), *word) {
                    (Some(("inst", id)), _) => join.group_instance_id = Some(text(id)),
                    (Some(("protocol", name)), _) => protocol = name,
                    (Some(("type", name)), _) => join.protocol_type = text(name),
                    (_, "owns") => owned = Some(Vec::new()),
                    (_, word) if owned.is_some() => owned.get_or_insert_default().push(word),
                    (_, word) => topics.push(word),
                }
            }
            let mut metadata = b"\0\x01".to_vec();
            let put = |out: &mut Vec<u8>, count: usize| {
                out.extend(u32::try_from(count).unwrap().to_be_bytes())
            };
            put(&mut metadata, topics.len());
            for topic in topics {
                metadata.extend(u16::try_from(topic.len()).unwrap().to_be_bytes());
                metadata.extend(topic.as_bytes());
            }
            metadata.extend([255; 4]);
            // An assignment is encoded like the owned partitions, between a version and empty user data.
            let owned = partitions(owned.unwrap_or_default().into_iter());
            let owned = owned.iter().map(|(topic, indexes)| (&**topic, indexes.clone()));
            let owned = encode_assignment(1, owned.collect::<Vec<_>>().into_iter());
            metadata.extend(&owned[2..owned.len() - 4]);
            let metadata = if words == ["?"] { b"xx".to_vec() } else { metadata };
            join.protocols = vec![
                JoinGroupRequestProtocol::default()
                    .with_name(text(protocol))
                    .with_metadata(Bytes::from(metadata)),
            ];
            let body = ClientRequest { client: client(9), body: join };
            let response = world.call_and_wait(GroupRequest::Join(body));
            response.map_or("waits".to_owned(), shown)
        }
        ["sync", generation, ref given @ ..] => {
            let assignments = given.iter().map(|given| {
                let (member_id, given) = given.split_once('=').expect("member=partitions");
                let given = partitions(given.split(',').filter(|it| !it.is_empty()));
                let given = given.iter().map(|(topic, indexes)| (&**topic, indexes.clone()));
                SyncGroupRequestAssignment::default()
                    .with_member_id(text(member_id))
                    .with_assignment(encode_assignment(1, given.collect::<Vec<_>>().into_iter()))
            });
            let body = SyncGroupRequest::default()
                .with_group_id(group_id)
                .with_generation_id(generation.parse().expect("a generation"))
                .with_member_id(text(member_id))
                .with_protocol_type(Some(text("consumer")))
                .with_protocol_name(Some(text("range")))
                .with_assignments(assignments.collect());
            shown(world.call(GroupRequest::Sync(ClientRequest { client: client(5), body })))
        }
        ["beat", generation] => {
            let body = HeartbeatRequest::default()
                .with_group_id(group_id)
                .with_generation_id(generation.parse().expect("a generation"))
                .with_member_id(text(member_id));
            shown(world.call(GroupRequest::Heartbeat(ClientRequest { client: client(4), body })))
        }
        ["leave"] => {
            let member = MemberIdentity::default().with_member_id(text(member_id));
            let body =
                LeaveGroupRequest::default().with_group_id(group_id).with_members(vec![member]);
            shown(world.call(GroupRequest::Leave(ClientRequest { client: client(5), body })))
        }
        _ => panic!("unknown command: {words:?}"),
    }
}

#[test]
fn a_member_comes_and_goes() {
    check(
        "topic T 3
         A join T = 2 [T0 T1 T2]
         group = Stable 2/2 A@2[T0 T1 T2]
         A 2 = 2
         A 2 full reads T = 2
         A 2 rt=60000 reads T owns T0 T1 T2 = 2 [T0 T1 T2]
         delete = NonEmptyGroup
         reads T = true
         A leave = -1
         group = Empty 3/3
         delete = ok
         reads T = false
         A 2 = UnknownMemberId
         A join T = 4 [T0 T1 T2]",
    );
}

#[test]
fn a_partition_that_one_member_revokes_goes_to_the_other() {
    check(
        "topic T 3
         A join T = 2 [T0 T1 T2]
         wait 1000
         B join T = 3 []
         group = Reconciling 3/3 A@2[T0 T1 T2] B@3?[]
         A 2 = 2 [T0 T1]
         A 2 owns T0 T1 T2 = 2
         group = Reconciling 3/3 A@2[T0 T1-T2] B@3?[]
         B 3 = 3
         A 2 owns T0 T1 = 3
         A 2 owns T0 T1 = 3
         B 3 = 3 [T2]
         B 3 = 3
         group = Stable 3/3 A@3[T0 T1] B@3[T2]
         A leave = -1
         group = Assigning 4/3 B@3[T2]
         wait 1000
         B 3 = 4 [T0 T1 T2]
         B leave = -1
         group = Empty 5/5",
    );
}

#[test]
fn assignments_are_computed_once_in_an_interval() {
    check(
        "topic T 3
         A join T = 2 [T0 T1 T2]
         B join T = 2 []
         group = Assigning 3/2 A@2[T0 T1 T2] B@2[]
         wait 999
         B 2 = 2
         wait 1
         B 2 = 3
         group = Reconciling 3/3 A@2[T0 T1 T2] B@3?[]
         config consumer.assignment.interval.ms 0
         C join T = 4 []",
    );
}

/// The clock was an hour ahead, or the data came from a machine whose clock was. No member got an assignment for an hour.
#[test]
fn assignments_go_on_when_the_clock_is_set_back() {
    check(
        "topic T 3
         topic ab 1
         ahead 3600000
         A join T = 2 [T0 T1 T2]
         X join regex=a. = 2 []
         ahead 0
         B join T = 4 []
         A 2 = 2 [T0 T1]
         A 2 owns T0 T1 = 4
         wait 1000
         topic ac 1
         wait 10000
         X 2 = 4 [ab0]
         X 4 = 5 [ab0 ac0]",
    );
}

#[test]
fn a_wrong_epoch_is_fenced_unless_the_response_was_lost() {
    check(
        "topic T 3
         A join T = 2 [T0 T1 T2]
         A 1 = FencedMemberEpoch
         A 3 = FencedMemberEpoch
         wait 1000
         B join T = 3 []
         A 2 = 2 [T0 T1]
         A 2 owns T0 T1 = 3
         A 2 = FencedMemberEpoch
         A 2 owns T0 T1 T2 = FencedMemberEpoch
         A 2 owns T0 = 3
         A join T = 3 [T0 T1]
         C 3 = UnknownMemberId
         A 0 reads T = InvalidRequest",
    );
}

#[test]
fn a_member_that_does_not_revoke_or_heartbeat_in_time_is_removed() {
    check(
        "topic T 3
         A join T rt=2000 = 2 [T0 T1 T2]
         wait 1000
         B join T = 3 []
         A 2 = 2 [T0 T1]
         wait 1999
         A 2 = 2
         wait 1
         A 2 = UnknownMemberId
         B 3 = 4 [T0 T1 T2]
         wait 44999
         group = Stable 4/4 B@4[T0 T1 T2]
         wait 1
         group = Empty 5/5",
    );
}

#[test]
fn sessions_begin_again_when_the_group_is_loaded_and_can_be_longer() {
    check(
        "topic T 1
         config consumer.session.timeout.ms 60000
         A join T = 2 [T0]
         wait 50000
         reload
         wait 50000
         A 2 = 2
         wait 60000
         group = Empty 3/3",
    );
}

#[test]
fn members_commit_in_their_epoch_and_in_older_ones_for_partitions_owned_since() {
    check(
        "topic T 3
         A join T
         wait 1000
         B join T
         A 2
         A 2 owns T0 T1 = 3
         B 3 = 3 [T2]
         commit A 3 T0 = ok
         commit A 3 T2 = ok
         commit A 2 T0 = ok
         commit A 2 T2 = StaleMemberEpoch
         commit A 2 T0 T2 = StaleMemberEpoch
         commit A 1 T0 = StaleMemberEpoch
         commit A 4 T0 = StaleMemberEpoch
         commit B 2 T2 = StaleMemberEpoch
         commit B 2 T0 = StaleMemberEpoch
         commit X 3 T0 = UnknownMemberId
         commit - -1 T0 = UnknownMemberId
         transaction - -1 T0 = ok
         transaction - 3 T0 = UnknownMemberId
         transaction X -1 T0 = UnknownMemberId
         transaction A 3 T0 = ok
         commit A -1 T0 = StaleMemberEpoch
         fetch A 3 = ok
         fetch A 2 = StaleMemberEpoch
         fetch X 3 = UnknownMemberId
         fetch - -1 = ok
         A leave
         B leave
         commit - -1 T0 = ok
         commit A 3 T0 = UnknownMemberId",
    );
}

#[test]
fn a_static_member_comes_back_to_its_partitions() {
    check(
        "topic T 3
         A join T inst=i = 2 [T0 T1 T2]
         B join T inst=i = UnreleasedInstanceId
         B 2 inst=i = FencedInstanceId
         B away inst=i = FencedInstanceId
         B leave inst=i = FencedInstanceId
         A 2 inst=j = UnknownMemberId
         A away = InvalidRequest
         A away inst=i = -2
         group = Reconciling 2/2 A@-2[T0 T1 T2]
         A 2 inst=i = FencedMemberEpoch
         commit A 2 T0 = StaleMemberEpoch
         C join T inst=i = 2 [T0 T1 T2]
         group = Stable 2/2 C@2[T0 T1 T2]
         C 2 inst=i = 2
         C away inst=i = -2
         C join T inst=i = 2 [T0 T1 T2]
         wait 44999
         group = Stable 2/2 C@2[T0 T1 T2]
         C away inst=i = -2
         wait 45000
         group = Empty 3/3",
    );
}

#[test]
fn topics_come_grow_and_go() {
    check(
        "topic U 2
         A join U V = 2 [U0 U1]
         topic V 1
         group = Stable 2/2 A@2[U0 U1]
         A 2 = 2
         group = Assigning 3/2 A@2[U0 U1]
         wait 1000
         A 2 = 3 [U0 U1 V0]
         wait 1000
         topic V 2
         A 3 = 4 [U0 U1 V0 V1]
         wait 1000
         topic V 0
         A 4 = 4 [U0 U1]
         A 4 owns U0 U1 = 5
         topic W 9
         A 5 = 5
         group = Stable 5/5 A@5[U0 U1]",
    );
}

#[test]
fn unsubscribed_topics_are_revoked_at_once() {
    check(
        "topic T 2
         topic U 1
         A join T U = 2 [T0 T1 U0]
         A 2 reads U = 2 [U0]
         group = Assigning 3/2 A@2[U0-T0 T1]
         wait 1000
         A 2 owns U0 = 3
         A 3 reads = 3 []
         wait 1000
         A 3 owns = 4
         group = Stable 4/4 A@4[]",
    );
}

#[test]
fn a_member_without_topics_needs_no_new_epoch() {
    check(
        "A join regex= = 1 []
         group = Stable 1/1 A@1[]
         A leave = -1
         group = Empty 2/2",
    );
}

#[test]
fn expressions_are_resolved_and_kept_up_to_date() {
    check(
        "topic ab 1
         topic ac 1
         topic b 1
         A join regex=a. = 1 []
         A 1 = 2 [ab0 ac0]
         B join regex=( = InvalidRegularExpression
         wait 1000
         B join regex=a. = 3 []
         A 2 = 2 [ab0]
         A 2 owns = 3
         B 3 = 3 [ac0]
         topic ad 1
         wait 10000
         A 3 = 3
         A 3 = 4 [ab0 ad0]
         B 3 = 4
         topic ad 0
         reads b = false
         B leave
         reads ac = true
         A leave
         reads ac = false",
    );
}

#[test]
fn the_assignor_that_most_members_prefer_is_used() {
    check(
        "topic T 2
         topic U 2
         A join T U assignor=range
         wait 1000
         B join T U
         A 2 = 2 [T0 U0]
         C join T assignor=nope = UnsupportedAssignor
         wait 1000
         A 2 assignor=uniform owns T0 U0
         group = Reconciling 4/4 A@4[T0 U0] B@3?[]",
    );
}

#[test]
fn a_full_group_refuses_new_members() {
    check_with(
        &[("group.consumer.max.size", "1")],
        "topic T 1
         A join T = 2 [T0]
         B join T = GroupMaxSizeReached
         A join T = 2 [T0]",
    );
}

#[test]
fn a_classic_group_is_upgraded_and_downgraded_again() {
    check(
        "topic T 3
         classic - join T = MemberIdRequired client-00000000-0000-0000-0000-000000000001
         classic client-00000000-0000-0000-0000-000000000001 join T = client-00000000-0000-0000-0000-000000000001 1
         classic client-00000000-0000-0000-0000-000000000001 sync 1 client-00000000-0000-0000-0000-000000000001=T0,T1,T2 = [T0 T1 T2]
         B join T = 2 []
         group = Reconciling 2/2 B@2?[] client-00000000-0000-0000-0000-000000000001*@1[T0 T1 T2]
         classic client-00000000-0000-0000-0000-000000000001 beat 1 = RebalanceInProgress
         classic client-00000000-0000-0000-0000-000000000001 beat 2 = IllegalGeneration
         classic client-00000000-0000-0000-0000-000000000001 join T owns T0 T1 T2 = client-00000000-0000-0000-0000-000000000001 1
         classic client-00000000-0000-0000-0000-000000000001 sync 1 = [T0 T1]
         classic client-00000000-0000-0000-0000-000000000001 beat 1 = RebalanceInProgress
         classic client-00000000-0000-0000-0000-000000000001 join T owns T0 T1 = client-00000000-0000-0000-0000-000000000001 2
         classic client-00000000-0000-0000-0000-000000000001 sync 2 = [T0 T1]
         classic client-00000000-0000-0000-0000-000000000001 beat 2 = ok
         B 2 = 2 [T2]
         commit client-00000000-0000-0000-0000-000000000001 1 T1 = ok
         commit client-00000000-0000-0000-0000-000000000001 1 T2 = IllegalGeneration
         classic B beat 2 = UnknownMemberId
         classic x beat 2 = UnknownMemberId
         classic - join protocol=other T = InconsistentGroupProtocol
         classic - join type=connect T = InconsistentGroupProtocol
         classic - join ? = InconsistentGroupProtocol
         reload
         group = Stable 2/2 B@2[T2] client-00000000-0000-0000-0000-000000000001*@2[T0 T1]
         B leave = -1
         group = classic PreparingRebalance 2 range client-00000000-0000-0000-0000-000000000001*
         classic client-00000000-0000-0000-0000-000000000001 beat 2 = RebalanceInProgress
         classic client-00000000-0000-0000-0000-000000000001 join T = client-00000000-0000-0000-0000-000000000001 3",
    );
}

#[test]
fn groups_that_cannot_be_upgraded_stay_classic() {
    let joins = |words: &str| {
        format!(
            "classic - join {words}
             classic client-00000000-0000-0000-0000-000000000001 join {words}
             classic client-00000000-0000-0000-0000-000000000001 sync 1
             B join T = GroupIdNotFound
             B 1 = GroupIdNotFound
             B leave = GroupIdNotFound"
        )
    };
    check(&joins("type=connect T"));
    check(&joins("?"));
    check_with(&[("group.consumer.migration.policy", "downgrade")], &joins("T"));
}

/// An empty group keeps all its offsets for the whole retention, as a classic group does. Apache Kafka counts from each commit, and so
/// deletes the offset of a quiet partition as soon as the group stops.
#[test]
fn old_offsets_of_unsubscribed_topics_expire() {
    let settings =
        [("offsets.retention.minutes", "1"), ("offsets.retention.check.interval.ms", "1000")];
    for joins in ["A join T = 2 [T0 T1]", "A join regex=T = 1 []\nA 1 = 2 [T0 T1]"] {
        check_with(
            &settings,
            &format!(
                "reload
                 topic T 2
                 topic U 1
                 {joins}
                 keep A 2 T0 U0 = ok
                 wait 30000
                 A 2 = 2
                 wait 29000
                 offsets = T0 U0
                 A 2 = 2
                 wait 2000
                 offsets = T0
                 wait 40000
                 A 2 = 2
                 keep A 2 T1 = ok
                 wait 40000
                 offsets = T0 T1
                 A leave = -1
                 wait 1000
                 offsets = T0 T1
                 group = Empty 3/3
                 reload
                 wait 58000
                 offsets = T0 T1
                 wait 2000
                 offsets = none
                 group = none"
            ),
        );
    }
}

/// The group may not be downgraded, and no member is left whose heartbeats compute the target assignment. Apache Kafka
/// 4.4.0 then responds to the classic members as if nothing were wrong, and the partitions of the departed members stay
/// unread until a member joins.
#[test]
fn remaining_classic_members_rejoin_for_the_partitions_of_departed_members() {
    let script = "topic T 2
         B join T = 2 [T0 T1]
         wait 1000
         classic a join T = a 3
         B 2 = 2 [T0]
         B 2 owns T0 = 3
         classic a beat 3 = RebalanceInProgress
         classic a join T = a 3
         classic a sync 3 = [T1]
         classic a beat 3 = ok
         B leave = -1
         group = Assigning 4/3 a*@3[T1]
         classic a beat 3 = ok
         wait 1000
         classic a beat 3 = RebalanceInProgress
         classic a join T owns T1 = a 4
         classic a sync 4 = [T0 T1]
         classic a beat 4 = ok
         wait 1000
         topic U 1
         classic a beat 4 = ok
         topic T 3
         classic a beat 4 = RebalanceInProgress
         classic a join T owns T0 T1 = a 5
         classic a sync 5 = [T0 T1 T2]
         classic a beat 5 = ok
         group = Stable 5/5 a*@5[T0 T1 T2]
         reload
         classic a beat 5 = ok";
    for policy in ["upgrade", "disabled"] {
        check_with(&[("group.consumer.migration.policy", policy)], script);
    }
}

/// Heartbeats of the consumer protocol compute the target then, and no classic member has to rejoin for that.
#[test]
fn classic_members_wait_for_others_to_compute_the_target_assignment() {
    check(
        "topic T 2
         B join T = 2 [T0 T1]
         wait 1000
         classic a join T = a 3
         B 2 = 2 [T0]
         B 2 owns T0 = 3
         classic a beat 3 = RebalanceInProgress
         classic a join T = a 3
         wait 1000
         topic T 3
         classic a beat 3 = ok
         B 3 = 4 [T0 T2]
         classic a beat 3 = RebalanceInProgress",
    );
}

#[test]
fn a_classic_member_joins_and_is_the_last_to_stay() {
    check(
        "topic T 2
         B join T = 2 [T0 T1]
         wait 1000
         classic a join T = a 3
         classic a sync 3 = []
         classic a beat 3 = ok
         B 2 = 2 [T0]
         B 2 owns T0 = 3
         classic a beat 3 = RebalanceInProgress
         classic a join T = a 3
         classic a sync 3 = [T1]
         classic a beat 3 = ok
         wait 44000
         classic a beat 3 = ok
         B 3 = 3
         wait 44000
         classic a beat 3 = ok
         wait 1000
         group = classic PreparingRebalance 3 range a*",
    );
}

#[test]
fn a_classic_member_that_is_called_and_does_not_come_is_removed() {
    check(
        "topic T 2
         classic a join T = UnknownMemberId
         B join T = 2 [T0 T1]
         wait 1000
         classic a join T
         classic a sync 3
         B 2
         B 2 owns T0
         classic a beat 3 = RebalanceInProgress
         wait 40000
         B 3 = 3
         classic a beat 3 = RebalanceInProgress
         wait 20000
         B 3 = 4 [T0 T1]
         group = Stable 4/4 B@4[T0 T1]",
    );
}

#[test]
fn empty_groups_change_their_kind() {
    check(
        "topic T 1
         B join T = 2 [T0]
         B leave
         classic x join T = UnknownMemberId
         group = Empty 3/3
         classic - join T = MemberIdRequired client-00000000-0000-0000-0000-000000000001
         classic client-00000000-0000-0000-0000-000000000001 join T
         classic client-00000000-0000-0000-0000-000000000001 leave = ok
         B 3 = GroupIdNotFound
         B join T = 2 [T0]
         group = Stable 2/2 B@2[T0]",
    );
}

#[test]
fn a_static_member_takes_its_place_in_the_other_protocol() {
    check(
        "topic T 1
         A join T inst=i = 2 [T0]
         classic - join T inst=i = AAAAAAAAAAAAAAAAAAAAAQ 2
         group = classic Stable 2 range AAAAAAAAAAAAAAAAAAAAAQ*
         B join T inst=i = 2 [T0]
         group = Stable 2/2 B@2[T0]",
    );
}

/// The records of a downgrade name every member. When they could not be written, all members once counted as members to
/// remove, the live ones too.
#[test]
fn live_members_stay_when_a_downgrade_cannot_be_written() {
    check(
        "topic T 2
         B join T = 2 [T0 T1]
         wait 1000
         classic a join T = a 3
         classic a sync 3 = []
         wait 43000
         classic a beat 3 = ok
         fail
         wait 1000
         group = Reconciling 3/3 B@2[T0 T1] a*@3?[]
         wait 999
         group = Reconciling 3/3 B@2[T0 T1] a*@3?[]
         classic a beat 3 = ok
         wait 1
         group = classic PreparingRebalance 3 range a*
         wait 44000
         group = classic PreparingRebalance 3 range a*",
    );
}

#[test]
fn a_member_that_could_not_leave_is_a_member_as_before() {
    check(
        "topic T 1
         A join T = 2 [T0]
         A 2 = 2
         fail
         A leave = NotCoordinator
         wait 44000
         A 2 = 2
         wait 44999
         group = Stable 2/2 A@2[T0]
         fail
         wait 1
         group = Stable 2/2 A@2[T0]
         wait 999
         group = Stable 2/2 A@2[T0]
         A 2 = 2
         wait 44999
         group = Stable 2/2 A@2[T0]
         wait 1
         group = Empty 3/3",
    );
}

/// A static member that is away has its session to come back in, also if it could not be replaced.
#[test]
fn a_static_member_that_could_not_be_replaced_keeps_its_place() {
    check(
        "topic T 1
         A join T inst=i = 2 [T0]
         A away inst=i = -2
         fail
         B join T inst=i = NotCoordinator
         wait 44999
         group = Reconciling 2/2 A@-2[T0]
         A join T inst=i = 2 [T0]
         wait 44999
         group = Stable 2/2 A@2[T0]
         wait 1
         group = Empty 3/3",
    );
}

/// Nothing that a group waited for in one protocol is waited for in the other.
#[test]
fn the_deadlines_of_a_classic_group_end_with_it() {
    check(
        "topic T 2
         classic - join T = MemberIdRequired client-00000000-0000-0000-0000-000000000001
         classic client-00000000-0000-0000-0000-000000000001 join T = client-00000000-0000-0000-0000-000000000001 1
         classic client-00000000-0000-0000-0000-000000000001 sync 1 client-00000000-0000-0000-0000-000000000001=T0,T1 = [T0 T1]
         classic - join T = MemberIdRequired client-00000000-0000-0000-0000-000000000002
         classic client-00000000-0000-0000-0000-000000000001 join T = waits
         group = classic PreparingRebalance 1 range client-00000000-0000-0000-0000-000000000001*+ (client-00000000-0000-0000-0000-000000000002)
         B join T inst=i = 2 []
         classic - join T inst=i = AAAAAAAAAAAAAAAAAAAAAw 2
         group = classic Stable 2 range AAAAAAAAAAAAAAAAAAAAAw* client-00000000-0000-0000-0000-000000000001
         wait 40000
         classic AAAAAAAAAAAAAAAAAAAAAw beat 2 = ok
         classic client-00000000-0000-0000-0000-000000000001 beat 2 = ok
         wait 40000
         classic client-00000000-0000-0000-0000-000000000001 beat 2 = ok
         group = classic Stable 2 range AAAAAAAAAAAAAAAAAAAAAw* client-00000000-0000-0000-0000-000000000001",
    );
}

#[test]
fn a_member_told_to_rejoin_again_after_a_migration_has_its_full_timeout() {
    check(
        "topic T 2
         B join T = 2 [T0 T1]
         wait 1000
         classic a join T = a 3
         classic a sync 3 = []
         B 2 = 2 [T0]
         B 2 owns T0 = 3
         classic a beat 3 = RebalanceInProgress
         B leave = -1
         group = classic PreparingRebalance 3 range a*
         classic a join T = a 4
         classic a sync 4 a=T0,T1 = [T0 T1]
         wait 40000
         C join T = 5 []
         classic a beat 4 = RebalanceInProgress
         wait 20000
         group = Reconciling 5/5 C@5?[] a*@4[T0 T1]
         C 5 = 5
         classic a beat 4 = RebalanceInProgress
         wait 39999
         C 5 = 5
         group = Reconciling 5/5 C@5?[] a*@4[T0 T1]",
    );
}

/// If the conversion for a classic consumer cannot be written, the empty group of the consumer protocol stays as it
/// was: its committed offsets depend on the group's existence.
#[test]
fn a_group_that_could_not_be_converted_is_still_there() {
    check(
        "topic T 1
         B join T = 2 [T0]
         B leave
         fail
         classic - join T = NotCoordinator
         group = Empty 3/3
         classic - join T = MemberIdRequired client-00000000-0000-0000-0000-000000000001
         group = classic Empty 0 (client-00000000-0000-0000-0000-000000000001)",
    );
    check(
        "topic T 2
         classic - join T = MemberIdRequired client-00000000-0000-0000-0000-000000000001
         classic client-00000000-0000-0000-0000-000000000001 join T = client-00000000-0000-0000-0000-000000000001 1
         classic client-00000000-0000-0000-0000-000000000001 sync 1 client-00000000-0000-0000-0000-000000000001=T0,T1 = [T0 T1]
         classic - join T = MemberIdRequired client-00000000-0000-0000-0000-000000000002
         classic client-00000000-0000-0000-0000-000000000001 join T = waits
         fail
         B join T = NotCoordinator
         group = classic PreparingRebalance 1 range client-00000000-0000-0000-0000-000000000001*+ (client-00000000-0000-0000-0000-000000000002)
         wait 44999
         group = classic PreparingRebalance 1 range client-00000000-0000-0000-0000-000000000001*+ (client-00000000-0000-0000-0000-000000000002)
         wait 1
         group = classic CompletingRebalance 2 range client-00000000-0000-0000-0000-000000000001*",
    );
}

/// Offsets of topics that are read neither expire nor are deleted.
#[test]
fn an_expression_that_has_not_been_resolved_may_match_anything() {
    let mut world = World::new(&[]);
    world.set_topic("ab", 1);
    run(&mut world, &["A", "join", "T"]);
    assert_eq!(run(&mut world, &["reads", "ab"]), "false");
    world.fails_to_resolve = true;
    run(&mut world, &["B", "join", "regex=a."]);
    assert_eq!(run(&mut world, &["reads", "ab"]), "true");
    assert_eq!(run(&mut world, &["reads", "c"]), "true");
}

/// An authorized client may name as many topics as a request holds. Each was once searched for among all topics that
/// the group's expressions matched, which took half a minute here, and no other request was served meanwhile.
#[test]
fn offsets_are_deleted_in_no_time_however_much_expressions_match() {
    let mut world = World::new(&[]);
    let topics = (0..5000).map(|at| {
        MetadataRecord::Topic(TopicRecord {
            name: format!("topic-{at}"),
            topic_id: Uuid::from_u128(at + 1),
        })
    });
    world.change_image(topics.collect());
    assert_eq!(heartbeat(&mut world, "A", &["join", "regex=topic-.*"]), "1 []");
    world.pass(0);
    let mut call = |name: &str, count: usize| {
        let partition = OffsetDeleteRequestPartition::default();
        let topic = OffsetDeleteRequestTopic::default()
            .with_name(TopicName(text(name)))
            .with_partitions(vec![partition]);
        let delete = OffsetDeleteRequest::default()
            .with_group_id(GroupId(text(GROUP)))
            .with_topics(vec![topic; count]);
        let began = Instant::now();
        let Ok(GroupResponse::DeleteOffsets(response)) =
            world.call(GroupRequest::DeleteOffsets(delete))
        else {
            panic!("offsets may be deleted while the group lives");
        };
        let topics = response.topics.iter();
        let codes = topics.map(|topic| topic.partitions[0].error_code);
        (codes.collect::<Vec<_>>(), began.elapsed())
    };
    let refused = ErrorCode::GroupSubscribedToTopic.code();
    assert_eq!(call("topic-4999", 2).0, [refused; 2]);
    let (codes, took) = call("another", 600_000);
    assert!(codes.len() == 600_000 && codes.iter().all(|code| *code == 0));
    assert!(took < Duration::from_secs(10), "{took:?}");
}

/// A resolution that could not be written once counted as done, and new topics waited for ten minutes. Resolving at
/// every heartbeat instead would stall the broker.
#[test]
fn expressions_whose_topics_could_not_be_written_down_are_resolved_again() {
    check(
        "topic ab 1
         A join regex=a. = 1 []
         A 1 = 2 [ab0]
         topic ac 1
         wait 10000
         fail
         A 2 = 2
         A 2 = 2
         wait 9999
         A 2 = 2
         A 2 = 2
         wait 1
         A 2 = 2
         A 2 = 3 [ab0 ac0]",
    );
}

/// The partition appeared after the group had checked the metadata, but before it recorded the check. It stayed
/// unassigned until something else changed.
#[test]
fn a_partition_that_comes_while_a_heartbeat_is_written_is_seen_by_the_next() {
    check(
        "topic T 1
         A join T = 2 [T0]
         wait 1000
         meanwhile T 2
         A 2 = 2
         A 2 = 3 [T0 T1]",
    );
}

/// The hash of the previous subscription was written for the current one, and another topic then started an epoch in
/// which nothing had changed.
#[test]
fn a_join_after_a_subscription_change_causes_no_extra_epoch() {
    check(
        "topic ab 1
         topic T 2
         A join regex=ab = 1 []
         A 1 = 2 [ab0]
         wait 1000
         C join T = 3 [T0 T1]
         A 2 = 3
         A 3 regex=zz = 3 []
         A 3 owns = 3
         wait 1000
         D join T = 4 []
         C 3 = 3 [T0]
         C 3 owns T0 = 4
         topic U 1
         wait 1000
         D 4 = 4 [T1]
         A 3 = 4
         group = Stable 4/4 A@4[] C@4[T0] D@4[T1]",
    );
}

/// The failure was not reported, and the same eight expressions were retried for ever.
#[test]
fn an_expression_that_matches_too_much_does_not_keep_the_others_from_being_resolved() {
    check(
        "topics-max 3
         topic aa 1
         topic ab 1
         topic ac 1
         topic ad 1
         topic z 1
         A join regex=a. = 1 []
         B join regex=z = 1 []
         wait 200
         B 1 = 2 [z0]
         A 1 = 2
         group = Stable 2/2 A@2[] B@2[z0]",
    );
}

/// Resolving takes milliseconds an expression, in which the partition's other groups wait.
#[test]
fn many_expressions_are_resolved_a_few_at_a_time() {
    let mut world = World::new(&[]);
    world.set_topic("a", 1);
    for at in 0..20 {
        run(&mut world, &[&format!("m{at}"), "join", &format!("regex=(a|b|m{at})")]);
    }
    world.pass(1_000);
    let with = |world: &World, topic: &str| {
        let group = world.consumer_group().expect("a group");
        let regexes = group.regexes.values();
        regexes.filter(|it| it.topics.iter().any(|it| **it == *topic)).count()
    };
    assert_eq!(with(&world, "a"), 20);
    world.set_topic("b", 1);
    world.pass(10_000);
    let beat = |world: &mut World| {
        let group = world.consumer_group().expect("a group");
        let epoch = group.members["m0"].current.epoch.to_string();
        run(world, &["m0", &epoch]);
    };
    for count in [8, 16, 20, 20] {
        // However many heartbeats come meanwhile.
        for _ in 0..2 {
            beat(&mut world);
            assert_eq!(with(&world, "b"), count);
        }
        world.pass(50);
    }
    // Those that were resolved before topics changed once more have their turn again.
    world.set_topic("m19", 1);
    world.pass(10_000);
    beat(&mut world);
    world.set_topic("m0", 1);
    world.pass(11_000);
    assert_eq!((with(&world, "m19"), with(&world, "m0")), (1, 0));
    beat(&mut world);
    world.pass(1_000);
    assert_eq!((with(&world, "m19"), with(&world, "m0")), (1, 1));
}

/// Compiling and matching once held up all groups of the partition.
#[test]
fn a_group_goes_on_while_its_expressions_are_resolved() {
    let mut world = World::new(&[]);
    world.set_topic("ab", 1);
    world.set_topic("b", 1);
    world.holds_tasks = true;
    let beat = |world: &mut World| {
        let group = world.consumer_group().expect("a group");
        let epoch = group.members["A"].current.epoch.to_string();
        run(world, &["A", &epoch])
    };
    let topics = |world: &World| {
        let group = world.consumer_group().expect("a group");
        group.regexes["a."].topics.join(" ")
    };
    assert_eq!(run(&mut world, &["A", "join", "regex=a."]), "1 []");
    assert_eq!(beat(&mut world), "1");
    assert_eq!(run(&mut world, &["B", "join", "regex=b"]), "1 []");
    // A group has one task at a time, whichever member sends a heartbeat.
    assert_eq!(world.tasks.len(), 1);
    world.do_tasks();
    assert_eq!(beat(&mut world), "2 [ab0]");
    // An expression that arrived meanwhile is resolved next.
    world.pass(50);
    assert_eq!(world.tasks.len(), 1);
    // If its members have gone by then it is not written down.
    run(&mut world, &["B", "leave"]);
    world.do_tasks();
    let group = world.consumer_group().expect("a group");
    assert_eq!(group.regexes.len(), 1, "{:?}", group.regexes);
    check_replayed(&world);

    // A task that does not report back is started again, and of two results the one for newer topics wins.
    world.set_topic("ac", 1);
    world.pass(10_000);
    beat(&mut world);
    world.pass(30_000);
    beat(&mut world);
    world.set_topic("ad", 1);
    world.pass(29_999);
    assert_eq!(world.tasks.len(), 1);
    world.pass(1);
    assert_eq!(world.tasks.len(), 2);
    world.tasks.reverse();
    world.do_tasks();
    assert_eq!(topics(&world), "ab ac ad");

    // The coordinator may have changed when the result arrives, and the group may be gone.
    world.set_topic("ae", 1);
    world.pass(10_000);
    beat(&mut world);
    assert_eq!(world.tasks.len(), 1);
    world.reload();
    world.do_tasks();
    assert_eq!(topics(&world), "ab ac ad ae");
    beat(&mut world);
    world.set_topic("af", 1);
    world.pass(10_000);
    beat(&mut world);
    assert_eq!(world.tasks.len(), 1);
    run(&mut world, &["A", "leave"]);
    let written = world.log.len();
    world.do_tasks();
    assert_eq!(world.log.len(), written);
    check_replayed(&world);
}

/// A static member that has left temporarily has its whole session to return, even with partitions to revoke.
#[test]
fn a_static_member_that_is_away_has_no_revocation_deadline() {
    check(
        "topic T 2
         A join T inst=i rt=2000 = 2 [T0 T1]
         wait 1000
         B join T = 3 []
         A 2 inst=i = 2 [T0]
         A away inst=i = -2
         wait 40000
         B 3 = 3 [T1]
         group = Reconciling 3/3 A@-2[T0] B@3[T1]
         reload
         wait 40000
         B 3 = 3
         group = Reconciling 3/3 A@-2[T0] B@3[T1]",
    );
}

/// A member that changes its subscription twice before its target is computed revokes twice, in its current epoch: the
/// next epoch has no target yet, and the member once fell back from it.
#[test]
fn no_member_is_ahead_of_the_target_epoch() {
    check(
        "topic T 2
         topic U 1
         topic V 1
         A join T U = 2 [T0 T1 U0]
         A 2 owns T0 T1 U0 reads U = 2 [U0]
         A 2 owns U0 reads T V = 2 []
         group = Assigning 4/2 A@2[-U0]
         A 2 owns = 2 [T0 T1]
         wait 1000
         A 2 = 4 [T0 T1 V0]",
    );
}

/// A well-behaved consumer: it reads its latest assignment, and revokes partitions before it reports that.
#[derive(Debug, Default, Clone)]
struct Consumer {
    epoch: i32,
    owned: BTreeSet<(Uuid, i32)>,
    /// It has a new assignment and has not told the broker that it goes by it.
    has_news: bool,
    /// It wants to read these from now on, and the broker does not know.
    to_say: bool,
    /// An index into [`SUBSCRIPTIONS`].
    subscription: usize,
    is_alive: bool,
    silent_since: i64,
}

/// The topic `W` comes later, `X` never.
const SUBSCRIPTIONS: [&[&str]; 4] = [&["T", "U"], &["U"], &["T", "V"], &["T", "W", "X"]];

fn beat(world: &mut World, consumers: &mut [Consumer], at: usize) {
    let consumer = &mut consumers[at];
    let mut request = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text(GROUP)))
        .with_member_id(text(&format!("m{at}")))
        .with_member_epoch(consumer.epoch);
    if consumer.epoch == 0 || consumer.has_news {
        let mut topics: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
        for (topic, index) in &consumer.owned {
            topics.entry(*topic).or_default().push(*index);
        }
        let topics = topics.into_iter().map(|(topic, indexes)| {
            TopicPartitions::default().with_topic_id(topic).with_partitions(indexes)
        });
        request.topic_partitions = Some(topics.collect());
        consumer.has_news = false;
    }
    if consumer.epoch == 0 {
        request.rebalance_timeout_ms = 5_000;
    }
    if consumer.epoch == 0 || consumer.to_say {
        let names = SUBSCRIPTIONS[consumer.subscription];
        let names = names.iter().map(|name| TopicName(text(name)));
        request.subscribed_topic_names = Some(names.collect());
        consumer.to_say = false;
    }
    let request = ClientRequest { client: client(1), body: request };
    let Ok(GroupResponse::ConsumerHeartbeat(response)) =
        world.call(GroupRequest::ConsumerHeartbeat(ConsumerHeartbeat::new(request)))
    else {
        panic!("not the response to a heartbeat");
    };
    let consumer = &mut consumers[at];
    consumer.silent_since = world.now;
    if response.error_code != 0 {
        *consumer = Consumer {
            is_alive: true,
            silent_since: world.now,
            subscription: consumer.subscription,
            ..Consumer::default()
        };
        return;
    }
    assert!(consumer.epoch <= response.member_epoch, "epochs only grow");
    consumer.epoch = response.member_epoch;
    if let Some(assignment) = response.assignment {
        let topics = assignment.topic_partitions.into_iter();
        consumer.owned = topics
            .flat_map(|it| it.partitions.into_iter().map(move |index| (it.topic_id, index)))
            .collect();
        consumer.has_news = true;
    }
}

/// No partition is read by two consumers that may still be members.
fn check_readers(world: &World, consumers: &[Consumer]) {
    let group = world.consumer_group();
    let mut readers = BTreeSet::new();
    for (at, consumer) in consumers.iter().enumerate() {
        let is_member = group.is_some_and(|group| group.members.contains_key(&*format!("m{at}")));
        if consumer.is_alive && is_member {
            for partition in &consumer.owned {
                assert!(
                    readers.insert(*partition),
                    "{partition:?} is read twice: {}",
                    world.show()
                );
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn no_partition_has_two_readers_and_in_the_end_each_has_one(
        steps in proptest::collection::vec((0..19_u8, 0..6_usize), 1..150),
    ) {
        let mut world = World::new(&[]);
        for (topic, count) in [("T", 5), ("U", 3), ("V", 1)] {
            world.set_topic(topic, count);
        }
        let mut consumers = vec![Consumer::default(); 6];
        for (at, consumer) in consumers.iter_mut().enumerate() {
            consumer.subscription = at % 3;
        }
        let mut grown = 5;
        let mut epoch = 0;
        let started_at = world.now;
        for (step, at) in steps {
            match step {
                0..=7 => {
                    consumers[at].is_alive = true;
                    beat(&mut world, &mut consumers, at);
                }
                8 => world.pass(300),
                9 => world.pass(1_100),
                10 => world.pass(6_000),
                // The consumer crashes: it stops reading, and the broker does not know.
                11 => consumers[at] = Consumer { subscription: at % 3, ..Consumer::default() },
                12 if consumers[at].epoch > 0 => {
                    let leave = ConsumerGroupHeartbeatRequest::default()
                        .with_group_id(GroupId(text(GROUP)))
                        .with_member_id(text(&format!("m{at}")))
                        .with_member_epoch(-1);
                    consumers[at] = Consumer { subscription: at % 3, ..Consumer::default() };
                    let leave = ClientRequest { client: client(1), body: leave };
                    let _ = world.call(GroupRequest::ConsumerHeartbeat(ConsumerHeartbeat::new(leave)));
                }
                13 => world.reload(),
                14 if grown < 9 => {
                    grown += 1;
                    world.set_topic("T", grown);
                }
                15 => world.pass(50_000),
                16 | 17 => {
                    consumers[at].subscription = (consumers[at].subscription + 1) % SUBSCRIPTIONS.len();
                    consumers[at].to_say = true;
                }
                18 if world.image.topic("W").is_none() => world.set_topic("W", 2),
                _ => (),
            }
            check_readers(&world, &consumers);
            // The check of offset retention deletes an empty group without offsets. The next group of that name begins anew.
            let group = world.consumer_group();
            let may_be_deleted = group.is_none() && 600_000 <= world.now - started_at;
            let now = group.map_or(0, |group| group.epoch);
            prop_assert!(epoch <= now || may_be_deleted, "the group's epoch only grows");
            epoch = now;
        }
        // Live consumers continue, and the sessions of dead ones expire.
        for consumer in &mut consumers[..3] {
            consumer.is_alive = true;
        }
        for _ in 0..60 {
            world.pass(1_000);
            for at in 0..consumers.len() {
                if consumers[at].is_alive {
                    beat(&mut world, &mut consumers, at);
                }
            }
            check_readers(&world, &consumers);
        }
        let group = world.consumer_group().expect("a group");
        prop_assert_eq!(group.state(), "Stable", "{}", world.show());
        let read: BTreeSet<(Uuid, i32)> = consumers.iter().flat_map(|it| it.owned.clone()).collect();
        let alive = consumers.iter().filter(|it| it.is_alive);
        let names: BTreeSet<&str> = alive.flat_map(|it| SUBSCRIPTIONS[it.subscription]).copied().collect();
        let topics = names.iter().filter_map(|name| world.image.topic(name));
        let all: usize = topics.map(|topic| topic.partitions.len()).sum();
        prop_assert_eq!(read.len(), all, "{}", world.show());
        check_replayed(&world);
    }
}
