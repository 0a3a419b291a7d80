//! A broker's own work is not held to the quotas, the connection limits and the ACLs of clients. A client cannot claim that exemption.

use std::{sync::mpsc, time::Duration};

use kafka_protocol::messages::{
    CreateAclsRequest, MetadataRequest, create_acls_request::AclCreation,
};
use protocol::{batch::HEADER_SIZE, error::ErrorCode};
use security::acl::{CLUSTER_NAME, Operation, PatternType, Permission, ResourceType};
use simulator::{FIRST_HOST, Process, pause};

use super::{
    calls::producers,
    check_within,
    cluster::{Cluster, THREE, connect, metric},
    is_logged,
    repairs::{restart, volume, write},
    simulate,
};
use crate::{
    common::{
        Client, batch,
        quotas::limit,
        roaming::{are_in_sync, leader},
        share::{Member, REJECT},
        wait::{until, until_equal},
    },
    node::{Roles, address, host},
};

const EVERYBODY: [(&str, &str); 1] = [("user", "*")];

const GROUP_RESOURCE: i8 = 32;

/// The host of a client that has no ACL.
const STRANGER: i32 = 11;

/// The client id of broker 2.
const BROKER_ID: &str = "sordini-broker-2";

#[test]
fn a_compacted_replica_is_copied_anew_under_a_consumer_quota() {
    simulate(|| {
        let mut cluster = Cluster::start(THREE);
        limit(&mut connect(1), &EVERYBODY, "consumer_byte_rate", 1000.0);
        let configs = [
            ("cleanup.policy", "compact"),
            ("segment.ms", "100"),
            ("delete.retention.ms", "100"),
            ("min.cleanable.dirty.ratio", "0"),
        ];
        connect(1).create_topic_replicated("t", &[1, 2], &configs);
        write_large(&cluster);
        write(&cluster, "t", "deleted", Some("deleted"));
        restart(&mut cluster, 2, |cluster| {
            write(cluster, "t", "deleted", None);
            for _ in 0..6 {
                pause(Duration::from_secs(16));
                write(cluster, "t", "last", Some("last"));
            }
        });
        assert!(is_logged(&[2], "anew"));
    });
}

#[test]
fn a_segment_is_repaired_under_a_consumer_quota() {
    simulate(|| {
        let cluster = Cluster::start(THREE);
        limit(&mut connect(1), &EVERYBODY, "consumer_byte_rate", 1000.0);
        connect(1).create_topic_replicated("t", &[1, 2], &[]);
        write_large(&cluster);
        pause(Duration::from_secs(1));
        let volume = volume(&cluster, 1);
        let segment = &volume.files("t-0", "log")[0];
        let size = volume.bytes(segment).unwrap().len();
        for position in (HEADER_SIZE + 100..size).step_by(size / 50) {
            volume.flip(segment, position, 0);
        }
        connect(1).fetch("t", 0, 0);
        until_equal(|| metric(1, "sordini_scrub_repaired_total"), Some(1.0));
    });
}

#[test]
fn a_large_dead_letter_under_a_producer_quota_delays_no_transaction() {
    simulate(|| {
        let roles = Roles { brokers: &[1, 2], controllers: &[3] };
        let cluster = Cluster::start_with(roles, 1, |_| {
            let topics =
                ["offsets.topic", "transaction.state.log", "share.coordinator.state.topic"];
            let settings = topics.iter().flat_map(|topic| {
                ["num.partitions=1", "replication.factor=1"].map(|it| format!("{topic}.{it}"))
            });
            settings.collect()
        });
        let mut producer = producers(&cluster, 1).remove(0);
        producer.run_one();
        let source = leader(&mut connect(1), "t").unwrap();
        let target = 3 - source;
        let takes_letters = [("errors.deadletterqueue.group.enable", "true")];
        connect(1).create_topic_replicated("dlq.t", &[target], &takes_letters);
        let copies = [
            ("errors.deadletterqueue.topic.name", "dlq.t"),
            ("errors.deadletterqueue.copy.record.enable", "true"),
        ];
        connect(1).configure(GROUP_RESOURCE, "g", &copies);
        until(|| cluster.coordinator("g").is_some());
        Member::open_on(connect(cluster.coordinator("g").unwrap()), "a");
        let mut member = Member::resume_on(connect(source), "a");
        member.fetch(0, &[]);
        write(&cluster, "t", "k", Some(&"x".repeat(900_000)));
        let [(offset, ..)] = member.records()[..] else {
            panic!("one record");
        };

        let each_client = [("user", "*"), ("client-id", "*")];
        limit(&mut connect(1), &each_client, "producer_byte_rate", 10_000.0);
        pause(Duration::from_secs(1));
        member.fetch(0, &[(offset, offset, REJECT)]);
        let letters = connect(target).fetch("dlq.t", 0, 0);
        assert_eq!(letters.responses[0].partitions[0].high_watermark, 1);
        pause(Duration::from_millis(100));
        check_within(Duration::from_millis(200), || producer.run_one());
        assert_eq!(metric(target, "sordini_quota_throttle_seconds_total"), None);
    });
}

#[test]
fn a_broker_with_only_cluster_action_deletes_a_replica_that_was_moved_away() {
    simulate(|| {
        let mut cluster = start_with_acls(&[]);
        connect(1).create_topic_replicated("t", &[2, 1], &[]);
        write(&cluster, "t", "k", Some("v"));
        // A broker that has missed the move compares its log with the leader's before it deletes it.
        restart(&mut cluster, 1, |cluster| {
            connect(2).reassign("t", 1, &[2, 3]);
            until(|| !volume(cluster, 3).files("t-0", "log").is_empty());
            pause(Duration::from_secs(5));
        });
        let folders = || volume(&cluster, 1).segments(|it| it.starts_with("t-0"));
        // The files of a deleted log stay for a minute.
        pause(Duration::from_secs(30));
        until(|| folders().is_empty());
        assert!(!is_logged(&[1, 2, 3], "is Denied"));
    });
}

#[test]
fn a_broker_connects_although_clients_on_its_host_have_used_up_the_limits() {
    simulate(|| {
        let _cluster = start_with_acls(&[
            "max.connections.per.ip=20",
            "max.connections.per.ip.overrides=10.0.0.100:10000",
        ]);
        let (report, counts) = mpsc::channel();
        Process::spawn(host(2), move || {
            let clients = Vec::from_iter((0..30).filter_map(|_| served_client("test")));
            report.send(clients.len()).unwrap();
            pause(Duration::from_secs(3600));
        });
        assert_eq!(counts.recv(), Ok(20), "the broker's own do not count");
        connect(1).create_topic_replicated("t", &[1, 2], &[]);
        until_equal(|| leader(&mut connect(1), "t"), Some(1));
        check_within(Duration::from_millis(200), || {
            let response = connect(1).produce("t", 0, batch(&["v"]));
            assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
        });
        assert!(are_in_sync(&mut connect(1)));
    });
}

#[test]
fn a_client_gains_nothing_by_the_client_id_of_a_broker() {
    simulate(|| {
        let _cluster = start_with_acls(&["max.connections.per.ip.overrides=10.0.0.11:2"]);
        connect(1).create_topic_replicated("t", &[1], &[]);
        limit(&mut connect(1), &EVERYBODY, "producer_byte_rate", 1000.0);
        pause(Duration::from_secs(1));
        let stranger = Process::spawn(host(STRANGER), || {
            let mut clients = Vec::from_iter((0..5).filter_map(|_| served_client(BROKER_ID)));
            assert_eq!(clients.len(), 2);
            let forbidden = ErrorCode::TopicAuthorizationFailed.code();
            let fetched = clients[0].fetch("t", 0, 0);
            assert_eq!(fetched.responses[0].partitions[0].error_code, forbidden);
            let produced = clients[0].produce("t", 0, batch(&[&"x".repeat(20_000)]));
            assert_eq!(produced.responses[0].partition_responses[0].error_code, forbidden);
            assert!(0 < produced.throttle_time_ms);
        });
        until(|| stranger.has_exited());
    });
}

#[test]
fn an_address_with_a_limit_of_0_stays_out_of_a_cluster_without_an_authorizer() {
    simulate(|| {
        let blocked = |_| vec!["max.connections.per.ip.overrides=10.0.0.11:0".to_owned()];
        let _cluster = Cluster::start_with(THREE, 1, blocked);
        let stranger = Process::spawn(host(STRANGER), || {
            assert!(served_client(BROKER_ID).is_none());
        });
        until(|| stranger.has_exited());
    });
}

/// Writes far more than a quota of 1,000 bytes a second allows in a minute.
fn write_large(cluster: &Cluster) {
    for key in 0..100 {
        write(cluster, "t", &key.to_string(), Some(&"x".repeat(5000)));
    }
}

/// `None` if broker 1 closes the connection.
fn served_client(id: &'static str) -> Option<Client> {
    let mut client = Client::try_connect(address(1)).ok()?;
    client.id = id;
    client.try_call(9, &MetadataRequest::default()).ok()?;
    Some(client)
}

/// All connections are anonymous, so the ACLs go by the host. The test may do everything, and the nodes have only CLUSTER_ACTION.
fn start_with_acls(settings: &[&str]) -> Cluster {
    let authorizer = [
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
    ];
    let settings = [&authorizer, settings].concat();
    // The controllers of a quorum would have to be super users.
    let roles = Roles { controllers: &[4], ..THREE };
    let cluster =
        Cluster::start_with(roles, 1, |_| settings.iter().map(|it| (*it).to_owned()).collect());
    let allow =
        |host: std::net::Ipv4Addr, operation: Operation, kind: ResourceType, name: &'static str| {
            AclCreation::default()
                .with_resource_type(kind.0)
                .with_resource_name(name.into())
                .with_resource_pattern_type(PatternType::LITERAL.0)
                .with_principal("User:ANONYMOUS".into())
                .with_host(host.to_string().into())
                .with_operation(operation.0)
                .with_permission_type(Permission::ALLOW.0)
        };
    let mut acls = vec![
        allow(FIRST_HOST, Operation::ALL, ResourceType::CLUSTER, CLUSTER_NAME),
        allow(FIRST_HOST, Operation::ALL, ResourceType::TOPIC, "*"),
    ];
    for id in 1..=3 {
        let action = Operation::CLUSTER_ACTION;
        acls.push(allow(host(id), action, ResourceType::CLUSTER, CLUSTER_NAME));
    }
    let created = connect(1).call(3, &CreateAclsRequest::default().with_creations(acls));
    assert!(created.results.iter().all(|it| it.error_code == 0));
    pause(Duration::from_secs(1));
    cluster
}
