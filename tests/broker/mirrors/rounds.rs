//! The groups and topics that a mirror could leave out unnoticed, and the rounds beside a source that is large or partly down.

use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, ConsumerGroupHeartbeatRequest, GroupId, OffsetCommitRequest,
    ShareGroupHeartbeatRequest,
    alter_share_group_offsets_request::{
        AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
    },
    offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
};
use nix::sys::signal::Signal;

use super::{
    failover::until_drain_names,
    mirrored,
    site::{Site, assert_has, commit_at},
    source_with, with_topic,
};
use crate::{
    common::{
        TestBroker,
        nodes::{Nodes, have_voters_caught_up},
        roaming::{Link, Wanted, are_in_sync},
        share::{ACCEPT, Member, group},
        topic_name,
        wait::{until, until_equal, until_ok},
    },
    registry::security::AUTHORIZER,
};

#[test]
fn a_drain_waits_while_a_partition_of_the_sources_groups_has_no_leader() {
    drain_without_coordinator(Site::of_three(&[ONE_REPLICA]), "__consumer_offsets-");
}

#[test]
fn a_missing_coordinator_is_noticed_without_a_permission_on_its_topic() {
    let authorizer = format!("{}={}", AUTHORIZER.0, AUTHORIZER.1);
    // The nodes know each other by their certificates, so only they are super users.
    let mut nodes = Nodes::new();
    nodes.is_encrypted = true;
    let settings = [
        ONE_REPLICA,
        &authorizer,
        "allow.everyone.if.no.acl.found=true",
        "ssl.principal.mapping.rules=RULE:^.*$/node/",
        "super.users=User:node",
    ];
    let source = Site::of(nodes, 3, &settings);
    source.nodes.until("the voters have caught up", 1, have_voters_caught_up);
    let acl =
        "--add --allow-principal User:another --operation Describe --topic __consumer_offsets";
    source.run("acls", acl).unwrap();
    drain_without_coordinator(source, "A partition of __consumer_offsets has no leader");
}

#[test]
fn a_drain_waits_for_a_group_that_still_has_a_dead_member_here() {
    let session = [
        "group.consumer.max.session.timeout.ms=3600000",
        "group.consumer.session.timeout.ms=3600000",
    ];
    let (east, west) = (source_with(&session), Site::new());
    east.commit("job", "t", 1);
    let heartbeat = |epoch: i32| {
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId("job".into()))
            .with_member_id("dead".into())
            .with_member_epoch(epoch);
        let request = match epoch {
            0 => request
                .with_rebalance_timeout_ms(3_600_000)
                .with_subscribed_topic_names(Some(vec![topic_name("t")]))
                .with_topic_partitions(Some(Vec::new())),
            _ => request,
        };
        Link::new(&east.bootstrap(), Wanted::Group("job")).call(1, &request, |it| it.error_code);
    };
    heartbeat(0);
    west.copy(&east, "t");
    west.until_committed("job", "t", 1);
    west.until_copied(&east, "t", 0);
    west.mirror("--stop --topics t");
    west.commit("job", "t", 3);

    east.copy(&west, "t");
    east.until_described("/warnings", "the group job");
    until_drain_names(&east, "cannot be given to the group job");
    heartbeat(-1);
    east.mirror("--stop --drain --topics t");
    assert_eq!(east.committed("job", "t").0, 3);
}

/// Without any offset, the group would follow `auto.offset.reset=latest` after a failover.
#[test]
fn a_new_group_gets_the_start_offset_while_another_partition_has_no_leader() {
    let (mut source, copy) = (Site::of_three(&[]), Site::new());
    source.client().create_topic_on("t", &[1]);
    source.client().create_topic_on("lonely", &[3]);
    source.write("t", &["a", "b", "c"]);
    source.commit("old", "t", 1);
    source.nodes.ids().for_each(|id| source.nodes.until("all are in sync", id, are_in_sync));
    copy.copy(&source, "t,lonely");
    copy.until_committed("old", "t", 1);

    source.nodes.stop(3);
    copy.until_described("/held_back_by", "lonely-0 has no leader");
    source.commit("new", "t", 2);
    until_equal(|| copy.committed("new", "t").0, 0);
}

/// The results of the last two jobs were lost with the first cluster.
#[test]
fn a_share_group_gets_its_lost_jobs_again_after_a_failback() {
    const GROUP: i8 = 32;
    let (east, west) = mirrored();
    west.mirror("--stop --topics t");
    east.client().configure(GROUP, "g", &[("share.auto.offset.reset", "earliest")]);
    let mut member = Member::open_on(east.client(), "first");
    assert_eq!(member.records(), [(0, 2, 1)]);
    assert_eq!(member.tell(0, &[(0, 1, ACCEPT)]), 0);
    assert_eq!(member.tell(0, &[(2, 2, ACCEPT)]), 0);
    let leave = ShareGroupHeartbeatRequest::default()
        .with_group_id(group())
        .with_member_id(member.id.clone())
        .with_member_epoch(-1);
    assert_eq!(member.client.call(1, &leave).error_code, 0);
    drop(member);

    let partition = AlterShareGroupOffsetsRequestPartition::default().with_start_offset(1);
    let topic = AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(topic_name("t"))
        .with_partitions(vec![partition]);
    let alter =
        AlterShareGroupOffsetsRequest::default().with_group_id(group()).with_topics(vec![topic]);
    Link::new(&west.bootstrap(), Wanted::Group("g")).call(0, &alter, |it| {
        it.responses.first().map_or(it.error_code, |it| it.partitions[0].error_code)
    });

    east.copy(&west, "t");
    east.mirror("--stop --drain --topics t");
    east.write("t", &["d"]);
    let acquired = Member::open_on(east.client(), "second").records();
    assert_eq!(acquired[0].0, 1, "{acquired:?}");
}

#[test]
fn an_offset_that_the_source_has_deleted_while_no_round_ran_is_deleted_here() {
    let (source, mut copy) = mirrored();
    source.commit("job", "t", 2);
    copy.until_committed("job", "t", 2);
    copy.nodes.stop(1);
    source.run("groups", "--delete --group job").unwrap();
    copy.start(1);
    until_equal(|| copy.committed("job", "t").0, -1);
}

#[test]
fn a_topic_with_two_underscores_is_copied_by_its_exact_name_unless_it_is_kafkas_own() {
    let (source, copy) = with_topic();
    source.commit("job", "t", 1);
    for topic in ["__connect", "__other"] {
        source.client().create_topic(topic, 1);
        source.write(topic, &["a"]);
    }
    let started = copy.copy(&source, "__connect,__consumer_offsets,.*");
    assert_has(&started, "Copying 2 topic(s) from the start: __connect, t");
    assert_has(&started, "are never copied: __consumer_offsets");
    copy.mirror("--stop --drain --topics .*");
    copy.write("__connect", &["b"]);
    assert_eq!(copy.read("__connect"), ["a", "b"]);
}

#[test]
fn a_pattern_that_matches_no_group_gives_a_warning() {
    const WARNING: &str = "groups.include matches no group";
    let (source, copy) = with_topic();
    source.commit("billing", "t", 1);
    assert_has(&copy.connect(source.servers(), "groups.include=biling.*"), WARNING);
    assert_has(&copy.mirror("--start --topics t"), WARNING);
    assert_has(&copy.mirror("--stop --drain --topics t"), WARNING);
    assert_eq!(
        copy.connect(source.servers(), "groups.include=billing.*"),
        "Replaced the connection of mirror m.\n"
    );
}

#[test]
fn the_recovery_point_moves_on_once_a_frozen_broker_of_the_source_is_replaced() {
    let (source, copy) = (Site::of_three(&["broker.session.timeout.ms=4000"]), Site::new());
    source.run("topics", "--create --topic t --partitions 3").unwrap();
    source.write("t", &["a"]);
    source.commit("job", "t", 1);
    source.nodes.ids().for_each(|id| source.nodes.until("all are in sync", id, are_in_sync));
    copy.connect(source.servers(), NO_TIMEOUTS);
    copy.mirror("--start --topics t");
    copy.until_recovery_point();

    let active = source.nodes.active();
    let frozen = source.nodes.ids().find(|id| *id != active).expect("another node");
    source.nodes.signal(frozen, Signal::SIGSTOP);
    copy.until_recovery_point();
}

#[test]
fn a_frozen_broker_of_the_source_is_named_before_a_request_times_out() {
    let (source, copy) = with_topic();
    copy.connect(source.servers(), NO_TIMEOUTS);
    copy.mirror("--start --topics t");
    copy.until_recovery_point();
    source.nodes.signal(1, Signal::SIGSTOP);
    copy.until_described("/held_back_by", "Broker 1 of the source does not respond");
}

#[test]
fn idle_rounds_do_not_read_the_groups_of_other_topics_again() {
    const GROUP_COUNT: usize = 500;
    let (source, copy) =
        (TestBroker::start_with(&[("offsets.topic.num.partitions", "1")]), Site::new());
    let (mut client, bootstrap) = (source.client(), [(1, source.address)].into());
    client.create_topic("t", 1);
    client.create_topic("other", 1);
    commit_at(&bootstrap, "job", "t", 0);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name("other"))
        .with_partitions(vec![OffsetCommitRequestPartition::default()]);
    for number in 0..GROUP_COUNT {
        let request = OffsetCommitRequest::default()
            .with_group_id(GroupId(format!("other-{number}").into()))
            .with_topics(vec![topic.clone()]);
        assert_eq!(client.call(8, &request).topics[0].partitions[0].error_code, 0);
    }
    copy.connect(source.address, "");
    copy.mirror("--start --topics t");
    copy.until_committed("job", "t", 0);

    let count =
        || source.metric("kafka_network_requestmetrics_requests_total{request=\"OffsetFetch\"");
    until(|| {
        let before = count();
        copy.until_recovery_point();
        count() <= before
    });
    commit_at(&bootstrap, "new", "t", 0);
    copy.until_recovery_point();
    assert_eq!(copy.committed("new", "t"), (0, "new".to_owned()));
}

const ONE_REPLICA: &str = "offsets.topic.replication.factor=1";

/// These settings of a mirror make its timeouts longer than a test.
const NO_TIMEOUTS: &str = "request.timeout.ms=3600000\nsocket.connection.setup.timeout.ms=3600000";

/// Stops the only broker that has the offsets of the group `job` before the mirror has seen that group.
fn drain_without_coordinator(mut source: Site, obstacle: &str) {
    source.client().create_topic_replicated("t", &[1, 2, 3], &[]);
    source.write("t", &["a", "b", "c"]);
    source.commit("job", "t", 2);
    source.nodes.ids().for_each(|id| source.nodes.until("all are in sync", id, are_in_sync));
    let coordinator =
        until_ok(|| Wanted::Group("job").ask(&mut source.client()).ok_or("no coordinator"));
    source.nodes.stop(coordinator);

    let copy = Site::new();
    copy.copy(&source, "t");
    let description = copy.until_description(|it| {
        it["recovery_point_ms"].is_i64() || it["held_back_by"].to_string().contains(obstacle)
    });
    assert!(description["recovery_point_ms"].is_null(), "{description}");
    until_drain_names(&copy, obstacle);

    source.start(coordinator);
    copy.mirror("--stop --drain --topics t");
    assert_eq!(copy.committed("job", "t").0, 2);
}
