//! AddRaftVoter, RemoveRaftVoter and UpdateRaftVoter, and what DescribeQuorum and ApiVersions show of the voters.

use kafka_protocol::messages::{
    AddRaftVoterRequest, ApiVersionsRequest, ApiVersionsResponse, RemoveRaftVoterRequest,
    UpdateRaftVoterRequest, add_raft_voter_request, update_raft_voter_request,
};
use protocol::{
    error::ErrorCode,
    program::{self, Part, Program},
};
use uuid::Uuid;

use crate::common::{
    Client, TestBroker, fetch_request,
    nodes::{Nodes, have_voters_caught_up, quorum, quorum_request},
};

const DIRECTORY: Uuid = Uuid::from_u128(7);

fn add(id: i32, directory: Uuid, host: &str, port: u16) -> AddRaftVoterRequest {
    // Listener names are not case-sensitive.
    let listener = add_raft_voter_request::Listener::default()
        .with_name("controller".into())
        .with_host(host.to_owned().into())
        .with_port(port);
    AddRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_timeout_ms(60_000)
        .with_voter_id(id)
        .with_voter_directory_id(directory)
        .with_listeners(vec![listener])
}

fn remove(id: i32, directory: Uuid) -> RemoveRaftVoterRequest {
    RemoveRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_voter_id(id)
        .with_voter_directory_id(directory)
}

fn api_versions(client: &mut Client, software: &'static str) -> ApiVersionsResponse {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(software.into())
        .with_client_software_version("1".into());
    client.call(4, &request)
}

/// The finalized level. Level 0 is not listed.
fn kraft_version(client: &mut Client) -> Option<i16> {
    let response = api_versions(client, "a-client");
    let mut supported = response.supported_features.iter();
    let supported = supported.find(|it| &*it.name == "kraft.version").expect("it is supported");
    assert_eq!((supported.min_version, supported.max_version), (0, 1));
    let mut finalized = response.finalized_features.iter();
    finalized.find(|it| &*it.name == "kraft.version").map(|it| it.max_version_level)
}

/// Node id and directory id.
fn voters(client: &mut Client) -> Vec<(i32, Uuid)> {
    let voters = quorum(client).current_voters.into_iter();
    voters.map(|it| (it.replica_id.0, it.replica_directory_id)).collect()
}

#[test]
fn only_a_client_that_is_named_sordini_is_told_the_program() {
    let first = TestBroker::start_with_controller(&[]);
    let second = first.join(&[]);
    for (mut client, part) in [
        (first.client(), Some(Part::Voter)),
        (first.controller_client(), Some(Part::Voter)),
        (second.client(), None),
    ] {
        let version = env!("CARGO_PKG_VERSION").to_owned();
        let told = Program::of(&api_versions(&mut client, program::NAME));
        assert_eq!(told, Program::Sordini { version, part });
        assert_eq!(Program::of(&api_versions(&mut client, "a-client")), Program::Kafka);
    }
}

#[test]
fn an_invalid_change_of_the_voters_is_refused() {
    let first = TestBroker::start_with_controller(&[]);
    let second = first.join(&[]);
    let before = voters(&mut first.client());
    for mut client in [first.client(), first.controller_client(), second.client()] {
        let mut check = |change: fn(&mut AddRaftVoterRequest), code: ErrorCode, message: &str| {
            let mut request = add(1, DIRECTORY, "127.0.0.1", 1);
            change(&mut request);
            let response = client.call(0, &request);
            let said = response.error_message.unwrap_or_default();
            assert_eq!(response.error_code, code.code(), "{}", &*said);
            assert!(said.contains(message), "{}", &*said);
        };
        let other_cluster = "The given id \"x\" doesn't match the cluster id";
        check(
            |it| it.cluster_id = Some("x".into()),
            ErrorCode::InconsistentClusterId,
            other_cluster,
        );
        let (invalid, no_voter) =
            (ErrorCode::InvalidRequest, "Add voter request didn't include a valid voter");
        check(|it| it.voter_id = -1, invalid, no_voter);
        check(|it| it.voter_directory_id = Uuid::nil(), invalid, no_voter);
        check(|it| it.listeners.clear(), invalid, "default listener CONTROLLER");
        check(|it| it.listeners[0].name = "X".into(), invalid, "default listener CONTROLLER");
        check(|it| it.listeners[0].host = "".into(), invalid, "default listener CONTROLLER");
        check(|_| (), ErrorCode::DuplicateVoter, "already part of the set of voters");

        for (request, code) in [
            (
                remove(1, DIRECTORY).with_cluster_id(Some("x".into())),
                ErrorCode::InconsistentClusterId,
            ),
            (remove(1, Uuid::nil()), invalid),
            (remove(1, DIRECTORY), ErrorCode::VoterNotFound),
            (remove(1, before[0].1), ErrorCode::VoterNotFound),
        ] {
            assert_eq!(client.call(0, &request).error_code, code.code(), "{request:?}");
        }

        for ack_when_committed in [false, true] {
            let listener = add_raft_voter_request::Listener::default()
                .with_name("CONTROLLER".into())
                .with_host("127.0.0.1".into())
                .with_port(1);
            let request = AddRaftVoterRequest::default()
                .with_cluster_id(None)
                .with_timeout_ms(60_000)
                .with_voter_id(1)
                .with_voter_directory_id(DIRECTORY)
                .with_listeners(vec![listener])
                .with_ack_when_committed(ack_when_committed);
            assert_eq!(client.call(1, &request).error_code, ErrorCode::DuplicateVoter.code());
        }
    }
    assert_eq!(voters(&mut first.client()), before);
}

#[test]
fn a_refused_update_names_the_leader_unless_that_would_end_apache_kafka() {
    let broker = TestBroker::start_with_controller(&[]);
    let running = broker.running.as_ref().expect("it runs");
    let port = running.address("CONTROLLER").expect("it is bound").port();
    let mut client = broker.controller_client();
    let epoch = quorum(&mut client).leader_epoch;
    let mut update = |change: fn(&mut UpdateRaftVoterRequest)| {
        let listener = update_raft_voter_request::Listener::default()
            .with_name("CONTROLLER".into())
            .with_host("127.0.0.1".into())
            .with_port(1);
        let mut request = UpdateRaftVoterRequest::default()
            .with_cluster_id(None)
            .with_current_leader_epoch(epoch)
            .with_voter_id(2)
            .with_voter_directory_id(DIRECTORY)
            .with_listeners(vec![listener]);
        request.k_raft_version_feature.max_supported_version = 1;
        change(&mut request);
        let response = client.call(0, &request);
        let leader = response.current_leader;
        (response.error_code, leader.leader_id.0, leader.leader_epoch, leader.port)
    };
    let named = |code: ErrorCode| (code.code(), 1, epoch, i32::from(port));
    assert_eq!(update(|_| ()), named(ErrorCode::VoterNotFound));
    assert_eq!(
        update(|it| it.cluster_id = Some("x".into())),
        named(ErrorCode::InconsistentClusterId)
    );
    assert_eq!(update(|it| it.current_leader_epoch -= 1), named(ErrorCode::FencedLeaderEpoch));
    assert_eq!(update(|it| it.current_leader_epoch += 1), named(ErrorCode::UnknownLeaderEpoch));
    // Apache Kafka names the leader here too.
    let invalid = (ErrorCode::InvalidRequest.code(), -1, -1, 0);
    assert_eq!(update(|it| it.voter_directory_id = Uuid::nil()), invalid);
    assert_eq!(update(|it| it.listeners.clear()), invalid);
    assert_eq!(update(|it| it.k_raft_version_feature.min_supported_version = 2), invalid);
}

#[test]
fn a_voter_is_removed_with_one_response_whichever_listener_gets_the_request() {
    let mut cluster = Nodes::new();
    cluster.start_all();
    cluster.create("first", 1);
    let mut admin = cluster.client(1);
    assert_eq!(kraft_version(&mut admin), None);
    assert_eq!(voters(&mut admin), [1, 2, 3].map(|id| (id, Uuid::nil())));
    assert_eq!(admin.call(2, &quorum_request()).nodes.len(), 3);
    let unsupported = admin.call(0, &remove(3, DIRECTORY)).error_code;
    assert_eq!(unsupported, ErrorCode::UnsupportedVersion.code());

    cluster.until("all voters have caught up", 1, have_voters_caught_up);
    admin.set_feature("kraft.version", 1);
    cluster.until("the level is finalized", 1, |client| kraft_version(client) == Some(1));
    let all = voters(&mut admin);

    // Whether the active controller is removed, and the listener of the removed node that gets the request.
    const BROKER: usize = 0;
    const CONTROLLER: usize = 1;
    for (removes_active, listener) in [(true, CONTROLLER), (true, BROKER), (false, BROKER)] {
        let active = cluster.active();
        let removed = all.iter().find(|(id, _)| (*id == active) == removes_active);
        let &(id, directory) = removed.expect("three voters");
        let addresses = cluster.addresses(id);
        let again = add(
            id,
            directory,
            &addresses[CONTROLLER].ip().to_string(),
            addresses[CONTROLLER].port(),
        );
        if !removes_active {
            let mut follower = cluster.connect(id, addresses[CONTROLLER]);
            let not_leader = ErrorCode::NotLeaderOrFollower.code();
            assert_eq!(follower.call(0, &remove(id, directory)).error_code, not_leader);
            assert_eq!(follower.call(0, &again).error_code, not_leader);
        }
        let response = cluster.connect(id, addresses[listener]).call(0, &remove(id, directory));
        assert_eq!(response.error_code, 0, "{response:?}");
        assert!(voters(&mut admin).iter().all(|(voter, _)| *voter != id));
        cluster.until("the node is an observer", id, |client| {
            let mut observers = quorum(client).observers.into_iter();
            observers.any(|it| (it.replica_id.0, it.replica_directory_id) == (id, directory))
        });

        let response = admin.call(0, &again);
        assert_eq!(response.error_code, 0, "{response:?}");
        assert_eq!(voters(&mut admin), all);
    }

    // The last removal leaves a node that is the whole quorum.
    for left in [2, 1] {
        let active = cluster.active();
        let &(id, directory) = all.iter().find(|(id, _)| *id == active).expect("a voter");
        let response =
            cluster.connect(id, cluster.addresses(id)[CONTROLLER]).call(0, &remove(id, directory));
        assert_eq!(response.error_code, 0, "{response:?}");
        assert_eq!(voters(&mut admin).len(), left);
    }
    let older = admin.call(1, &quorum_request());
    assert_eq!(older.topics[0].partitions[0].current_voters.len(), 1);
}

/// The test fetches in the name of a voter that is down, as Apache Kafka would on that node.
#[test]
fn a_voter_that_fetches_is_shown_with_the_progress_of_its_fetches() {
    let mut cluster = Nodes::new();
    cluster.start_all();
    cluster.create("first", 1);
    let active = cluster.active();
    let other = cluster.ids().find(|id| *id != active).expect("three nodes");
    cluster.kill(other);
    let mut client = cluster.connect(active, cluster.addresses(active)[1]);
    let mut fetch =
        fetch_request(super::METADATA, 0, 1).with_replica_id(other.into()).with_max_wait_ms(0);
    let epoch = quorum(&mut client).leader_epoch;
    let partition = &mut fetch.topics[0].partitions[0];
    (partition.current_leader_epoch, partition.last_fetched_epoch) = (epoch, epoch);
    cluster.until("the voter has the offset of its fetch", active, |admin| {
        assert_eq!(client.call(12, &fetch).error_code, 0);
        let quorum = quorum(admin);
        assert!(quorum.observers.iter().all(|it| it.replica_id.0 != other));
        let mut voters = quorum.current_voters.iter();
        voters.any(|it| (it.replica_id.0, it.log_end_offset) == (other, 1))
    });
}
