//! Streams groups (KIP-1071) at a broker in this process, in Kafka's own messages.

use std::{process::Command, time::Instant};

use kafka_protocol::{
    messages::{
        FindCoordinatorRequest, GroupId, ListGroupsRequest, MetadataRequest, OffsetCommitRequest,
        StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
        TopicName,
        offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        streams_group_describe_response::DescribedGroup,
        streams_group_heartbeat_request::{KeyValue, Subtopology, TopicInfo, Topology},
        streams_group_heartbeat_response::TaskIds,
    },
    protocol::StrBytes,
};
use protocol::error::ErrorCode;

use crate::common::{
    self, Client, TestBroker, topic_name,
    wait::{WAIT_TIMEOUT, poll, until_within},
};

const MISSING_INTERNAL_TOPICS: i8 = 3;

fn start() -> TestBroker {
    TestBroker::start_with(&[
        ("offsets.topic.num.partitions", "1"),
        ("group.streams.initial.rebalance.delay.ms", "0"),
        ("group.streams.assignment.interval.ms", "0"),
    ])
}

fn heartbeat(
    client: &mut Client,
    request: &StreamsGroupHeartbeatRequest,
) -> StreamsGroupHeartbeatResponse {
    client.call(1, request)
}

fn member() -> StreamsGroupHeartbeatRequest {
    StreamsGroupHeartbeatRequest::default()
        .with_group_id(GroupId("words".into()))
        .with_member_id("me".into())
}

pub(crate) fn join(client: &mut Client, topology: Topology) -> StreamsGroupHeartbeatResponse {
    let begin = Instant::now();
    let find = FindCoordinatorRequest::default().with_coordinator_keys(vec!["words".into()]);
    until_within(WAIT_TIMEOUT, "the group has a coordinator", || {
        client.call(4, &find).coordinators[0].error_code == 0
    });
    let join = member()
        .with_rebalance_timeout_ms(60_000)
        .with_topology(Some(topology))
        .with_active_tasks(Some(Vec::new()))
        .with_standby_tasks(Some(Vec::new()))
        .with_warmup_tasks(Some(Vec::new()))
        .with_process_id(Some("process".into()));
    let joined = poll(WAIT_TIMEOUT.saturating_sub(begin.elapsed()), || {
        let joined = heartbeat(client, &join);
        // The coordinator has just been found, and may still be loading.
        match ErrorCode::try_from_code(joined.error_code) {
            Some(ErrorCode::CoordinatorLoadInProgress | ErrorCode::NotCoordinator) => {
                Err(joined.error_code)
            }
            _ => Ok(joined),
        }
    });
    joined.expect("no coordinator")
}

fn status(answer: &StreamsGroupHeartbeatResponse) -> Vec<i8> {
    let status = answer.status.iter().flatten();
    status.map(|it| it.status_code).collect()
}

fn describe(client: &mut Client, group_id: &'static str) -> DescribedGroup {
    let request =
        StreamsGroupDescribeRequest::default().with_group_ids(vec![GroupId(group_id.into())]);
    client.call(1, &request).groups.remove(0)
}

/// Counts words: `lines` goes by way of a topic of its own into a store.
pub(crate) fn words() -> Topology {
    let config = |value: &'static str| {
        vec![KeyValue::default().with_key("cleanup.policy".into()).with_value(value.into())]
    };
    let internal = |name: &str, policy| {
        TopicInfo::default().with_name(topic_name(name)).with_topic_configs(config(policy))
    };
    let split = Subtopology::default()
        .with_subtopology_id("0".into())
        .with_source_topics(vec![topic_name("lines")])
        .with_repartition_sink_topics(vec![topic_name("words-by-word-repartition")]);
    let count = Subtopology::default()
        .with_subtopology_id("1".into())
        .with_repartition_source_topics(vec![internal("words-by-word-repartition", "delete")])
        .with_state_changelog_topics(vec![internal("words-counts-changelog", "compact")]);
    Topology::default().with_subtopologies(vec![split, count])
}

fn tasks(subtopology_id: &str, partitions: &[i32]) -> TaskIds {
    TaskIds::default()
        .with_subtopology_id(subtopology_id.to_owned().into())
        .with_partitions(partitions.to_vec())
}

#[test]
fn an_application_is_told_that_its_topics_would_exceed_the_limit_on_partitions() {
    let broker = start();
    let mut client = broker.client();
    client.create_topic("lines", 2);
    client.configure(4, "", &[("sordini.max.partitions", "3")]);
    let joined = join(&mut client, words());
    assert_eq!(status(&joined), [MISSING_INTERNAL_TOPICS]);
    let detail = &joined.status.as_ref().expect("a status")[0].status_detail;
    assert!(detail.contains("the cluster has 2, and sordini.max.partitions is 3."), "{detail}");
}

#[test]
fn an_application_gets_its_topics_and_its_tasks_and_commits() {
    let broker = start();
    let mut client = broker.client();
    client.create_topic("lines", 2);
    let begin = Instant::now();
    let time_left = || WAIT_TIMEOUT.saturating_sub(begin.elapsed());
    let member = member();
    let joined = join(&mut client, words());
    assert_eq!(joined.error_code, 0, "{:?}", joined.error_message);
    assert_eq!(status(&joined), [MISSING_INTERNAL_TOPICS]);

    let mut epoch = joined.member_epoch;
    let active = poll(time_left(), || {
        let next = member.clone().with_member_epoch(epoch);
        let next = heartbeat(&mut client, &next);
        assert_eq!(next.error_code, 0, "{:?}", next.error_message);
        epoch = next.member_epoch;
        next.active_tasks.filter(|tasks| !tasks.is_empty()).ok_or(epoch)
    });
    let active = active.unwrap_or_else(|epoch| panic!("no tasks in epoch {epoch}"));
    assert_eq!(active, [tasks("0", &[0, 1]), tasks("1", &[0, 1])]);

    let partition = OffsetCommitRequestPartition::default().with_committed_offset(5);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name("lines"))
        .with_partitions(vec![partition]);
    let commit = OffsetCommitRequest::default()
        .with_group_id(StrBytes::from_static_str("words").into())
        .with_member_id("me".into())
        .with_generation_id_or_member_epoch(epoch)
        .with_topics(vec![topic]);
    let code = |client: &mut Client, commit: &OffsetCommitRequest| {
        let answer = client.call(9, commit);
        answer.topics[0].partitions[0].error_code
    };
    assert_eq!(code(&mut client, &commit), 0);
    let fenced = commit.with_generation_id_or_member_epoch(epoch + 1);
    assert_eq!(code(&mut client, &fenced), 113);

    // A list needs all partitions of the coordinator, and not only that of this group.
    let listed = poll(time_left(), || {
        let listed = client.call(5, &ListGroupsRequest::default());
        if listed.error_code == 0 { Ok(listed) } else { Err(listed.error_code) }
    });
    let listed = listed.expect("the coordinator is not loaded");
    assert_eq!(&*listed.groups[0].group_type, "streams");
    let broker = broker.restart(&[]);
    let mut client = broker.client();
    let described = poll(time_left(), || {
        let described = describe(&mut client, "words");
        if described.error_code == 0 { Ok(described) } else { Err(described.error_code) }
    });
    let described = described.expect("the group is not loaded");
    assert_eq!(&*described.group_state, "Stable");
    let described = described.members[0].assignment.active_tasks.iter();
    let described: Vec<_> = described.map(|it| tasks(&it.subtopology_id, &it.partitions)).collect();
    assert_eq!(described, active);

    // The application is stopped, and is to begin anew.
    let reset =
        "--reset-offsets --all-input-topics --to-earliest --delete-all-internal-topics --execute";
    let line = format!("streams-groups --group words -b {} {reset}", broker.address);
    let (refused, _, code) = crate::tools::run(&Vec::from_iter(line.split(' ')), "");
    assert!(code == 1 && refused.contains("the current state is Stable"), "{refused}");
    let leave = member.with_member_epoch(-1);
    assert_eq!(heartbeat(&mut client, &leave).error_code, 0);
    let row = ["words", "lines", "0", "0"];
    let moved = tool(&broker, reset);
    let last = moved.lines().last().unwrap_or_default();
    assert_eq!(last.split_whitespace().collect::<Vec<_>>(), row, "{moved}");
    let topics = || {
        let metadata = broker.client().call(12, &MetadataRequest::default().with_topics(None));
        let names = metadata.topics.iter().filter_map(|it| it.name.as_deref());
        let own = names.filter(|name| name.starts_with("words-"));
        own.count()
    };
    assert_eq!(topics(), 0);
    let deleted = tool(&broker, "--delete");
    assert_eq!(deleted, "Deletion of requested streams groups ('words') was successful.\n");
}

/// What `sordini streams-groups` prints of this application.
fn tool(broker: &TestBroker, options: &str) -> String {
    let address = broker.address.to_string();
    let output = Command::new(env!("CARGO_BIN_EXE_sordini"))
        .args(["streams-groups", "--group", "words", "--bootstrap-server"])
        .arg(address)
        .args(options.split(' '))
        .env_clear()
        .output();
    let output = output.expect("the program runs");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("text")
}

#[test]
fn topologies_may_not_use_the_brokers_topics() {
    let broker = start();
    let mut client = broker.client();
    let mut topology = words();
    topology.subtopologies[0].source_topics = vec![topic_name("__consumer_offsets")];
    let join = StreamsGroupHeartbeatRequest::default()
        .with_group_id(GroupId("words".into()))
        .with_member_id("me".into())
        .with_topology(Some(topology));
    let refused = heartbeat(&mut client, &join);
    assert_eq!((refused.error_code, refused.status), (130, Some(Vec::new())));
}

/// As Apache Kafka 4.4.0 responds.
#[test]
fn a_refused_heartbeat_has_an_empty_status() {
    let broker = start();
    let mut client = broker.client();
    join(&mut client, reading(vec![topic_name("lines")]));
    for (group_id, member_epoch, code, message) in [
        ("", 1, ErrorCode::InvalidRequest, "GroupId can't be empty."),
        ("other", 1, ErrorCode::GroupIdNotFound, "Streams group other not found."),
        ("other", -1, ErrorCode::GroupIdNotFound, "Group other not found."),
    ] {
        let request =
            member().with_group_id(GroupId(group_id.into())).with_member_epoch(member_epoch);
        let refused = StreamsGroupHeartbeatResponse::default()
            .with_error_code(code.code())
            .with_error_message(Some(message.into()))
            .with_status(Some(Vec::new()));
        assert_eq!(heartbeat(&mut client, &request), refused);
    }
}

/// Reads these topics, and has no state.
fn reading(source_topics: Vec<TopicName>) -> Topology {
    let subtopology =
        Subtopology::default().with_subtopology_id("0".into()).with_source_topics(source_topics);
    Topology::default().with_subtopologies(vec![subtopology])
}

#[test]
fn an_upgrade_turns_streams_groups_on_without_a_restart() {
    let broker = start();
    let mut client = broker.client();
    client.create_topic("lines", 1);
    client.set_feature("streams.version", 0);
    let topology = reading(vec![topic_name("lines")]);
    let refused = join(&mut client, topology.clone());
    assert_eq!(refused.error_code, ErrorCode::UnsupportedVersion.code());
    client.set_feature("streams.version", 1);
    let joined = join(&mut client, topology);
    assert_eq!(joined.active_tasks, Some(vec![tasks("0", &[0])]));
}

#[test]
fn the_tool_describes_the_lag_the_state_and_the_members_of_a_group() {
    let broker = start();
    let mut client = broker.client();
    client.create_topic("lines", 2);
    client.produce("lines", 1, common::batch(&["a", "b", "c"]));
    join(&mut client, reading(vec![topic_name("lines")]));
    let table = |options| -> Vec<String> {
        let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        tool(&broker, options).trim().lines().map(words).collect()
    };
    let lags = ["GROUP TOPIC PARTITION OFFSET-LAG", "words lines 0 0", "words lines 1 3"];
    assert_eq!(table("--describe"), lags);
    let state = format!("words {} (1) Stable 1", broker.address);
    assert_eq!(table("--describe --state")[1], state);
    let member = "words me process test ACTIVE: 0:[0,1];";
    assert_eq!(table("--describe --members")[1], member);
}

#[test]
fn a_member_is_told_a_few_of_ten_thousand_missing_topics() {
    let broker = start();
    let names = (0..10_000).map(|at| topic_name(&format!("t{at}"))).collect();
    let joined = join(&mut broker.client(), reading(names));
    let detail = &joined.status.expect("a status")[0].status_detail;
    assert!(detail.ends_with("additional topics are missing."));
    assert!(detail.len() < 200, "{detail}");
}

/// A look at each sink for each source would take longer than the client waits.
#[test]
fn a_topology_with_very_many_sources_and_sinks_is_answered() {
    let broker = start();
    let mut client = broker.client();
    client.create_topic("t", 1);
    let mut topology = reading(vec![topic_name("t"); 100_000]);
    let sinks = (0..50_000).map(|at| topic_name(&format!("r{at}")));
    topology.subtopologies[0].repartition_sink_topics = sinks.collect();
    let joined = join(&mut client, topology);
    assert_eq!(joined.active_tasks, Some(vec![tasks("0", &[0])]));
}
