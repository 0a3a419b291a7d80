//! A frozen node is replaced on the word of its witnesses, long before a session or a request times out.

use std::time::Duration;

use super::{
    check_within,
    cluster::{Cluster, THREE, connect, metric, others, until_witnessed},
    simulate, until_logged,
};
use crate::{
    common::{
        Client, TestBroker, batch,
        nodes::{mutual_tls, store},
        roaming::{Transactions, are_in_sync, leader},
        share::{ACCEPT, Member},
        wait::until,
    },
    node::{Roles, address, controller_address, host},
};

/// The manual says "after about a second".
const FAILOVER_MAX: Duration = Duration::from_millis(1500);

const JAAS: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"node\" password=\"p\" user_node=\"p\";";

#[test]
fn a_frozen_broker_is_fenced_by_its_witnesses_and_returns() {
    simulate(|| {
        let cluster = Cluster::start(THREE);
        let [victim, _, active] = cluster.active_last();
        check_failover(&cluster, victim);

        let [one, other] = others(victim);
        let labels =
            format!("broker=\"{victim}\",reason=\"witnessed\",witnesses=\"{one},{other}\"");
        let series = format!("sordini_controller_broker_last_fenced_timestamp_seconds{{{labels}}}");
        until(|| metric(active, &series).is_some());
        cluster.process(victim).thaw();
        until(|| are_in_sync(&mut connect(active)));
    });
}

#[test]
fn a_frozen_active_controller_is_replaced_before_the_fetch_timeout_also_with_tls() {
    simulate(|| {
        start_handshake_threads();
        let cluster = start_with_internal_listener(&mutual_tls());
        let [one, other, active] = cluster.active_last();
        check_failover(&cluster, active);
        until_logged(&[one, other], "does not respond to a probe");
    });
}

#[test]
fn a_node_that_is_only_a_broker_leaves_a_frozen_controller_before_its_fetch_times_out() {
    simulate(|| {
        let cluster = Cluster::start(Roles { brokers: &[4], ..THREE });
        let [.., active] = cluster.active_last();
        cluster.process(active).freeze();
        check_within(FAILOVER_MAX, || connect(4).create_topic("t", 1));
        until_logged(&[4], "knows its successor");
    });
}

#[test]
fn witnesses_authenticate_and_need_no_more_than_other_brokers() {
    simulate(|| {
        let settings = [
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,INTERNAL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
            "inter.broker.listener.name=INTERNAL",
            "sasl.enabled.mechanisms=PLAIN",
            "sasl.mechanism.controller.protocol=PLAIN",
            "sasl.mechanism.inter.broker.protocol=PLAIN",
            &format!("listener.name.controller.plain.sasl.jaas.config={JAAS}"),
            &format!("listener.name.internal.plain.sasl.jaas.config={JAAS}"),
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:node;User:ANONYMOUS",
        ];
        let cluster = start_with_internal_listener(&settings.map(str::to_owned));
        check_failover(&cluster, cluster.active_last()[0]);
    });
}

#[test]
fn a_broker_whose_session_timeout_is_set_is_not_in_the_ring() {
    simulate(|| {
        let roles = Roles { brokers: &[1, 2, 3, 4], ..THREE };
        let cluster = Cluster::start_with(roles, 1, |id| match id {
            4 => vec!["broker.session.timeout.ms=9000".to_owned()],
            _ => Vec::new(),
        });
        // With node 4 in the ring, the witnesses would be 2 and 4.
        check_failover(&cluster, 1);
    });
}

#[test]
fn a_commit_goes_on_soon_after_a_leaders_freeze() {
    simulate(|| {
        let cluster = Cluster::start(THREE);
        let [victim, one, other] = cluster.active_last();
        until_witnessed(victim);
        let mut client = connect(one);
        client.create_topic_replicated("t", &[victim, one, other], &[]);
        for topic in ["__transaction_state", "__consumer_offsets"] {
            client.create_topic_replicated(topic, &[one, other], &[]);
        }
        let mut producer = Transactions::begin(&cluster.bootstrap(), "id", "t");
        producer.run_one();
        producer.write();
        cluster.process(victim).freeze();
        check_within(FAILOVER_MAX, || {
            producer.end();
            // Both transactions have a record and a marker.
            until(|| 4 <= client.fetch("t", 0, 0).responses[0].partitions[0].last_stable_offset);
        });
    });
}

#[test]
fn an_acknowledgement_goes_on_soon_after_the_share_coordinators_freeze() {
    simulate(|| {
        let cluster = Cluster::start(THREE);
        let [victim, one, other] = cluster.active_last();
        until_witnessed(victim);
        let mut client = connect(one);
        client.create_topic_replicated("__share_group_state", &[victim, one, other], &[]);
        for topic in ["t", "__consumer_offsets"] {
            client.create_topic_replicated(topic, &[one], &[]);
        }
        let mut member = Member::open_on(connect(one), "a");
        member.fetch(0, &[]);
        client.produce("t", 0, batch(&["0"]));
        assert_eq!(member.records(), [(0, 0, 1)]);
        cluster.process(victim).freeze();
        check_within(FAILOVER_MAX, || assert_eq!(member.tell(0, &[(0, 0, ACCEPT)]), 0));
    });
}

/// Freezes the leader of a new partition. The other two nodes must witness that, and name another leader.
#[track_caller]
fn check_failover(cluster: &Cluster, victim: i32) {
    let others = others(victim);
    until_witnessed(victim);
    connect(victim).create_topic_replicated("t", &[victim, others[0], others[1]], &[]);
    cluster.process(victim).freeze();
    check_within(FAILOVER_MAX, || {
        for mut client in others.map(connect) {
            until(|| leader(&mut client, "t").is_some_and(|it| others.contains(&it)));
        }
    });
    until_logged(&others, &format!("has not responded to its witnesses {others:?}"));
}

fn start_with_internal_listener(settings: &[String]) -> Cluster {
    Cluster::start_with(THREE, 1, |id| {
        let (clients, controllers, host) = (address(id), controller_address(id), host(id));
        let listeners = format!(
            "listeners=PLAINTEXT://{clients},CONTROLLER://{controllers},INTERNAL://{host}:9094"
        );
        [settings, &[listeners]].concat()
    })
}

/// All nodes share the threads for TLS handshakes. They must belong to the test's process, or they would freeze with one node.
fn start_handshake_threads() {
    const EMPTY_HANDSHAKE_RECORD: [u8; 5] = [22, 3, 3, 0, 0];
    let broker = TestBroker::start_with(&[
        ("listeners", "PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0"),
        ("ssl.keystore.location", &store("server-all.pem")),
    ]);
    let mut client = Client::connect(broker.running.as_ref().unwrap().address("SSL").unwrap());
    client.send_raw(&EMPTY_HANDSHAKE_RECORD).unwrap();
    assert!(!client.is_closed(), "the broker sends an alert");
}
