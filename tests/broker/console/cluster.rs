//! The pages of the cluster, its nodes and its topics.

use kafka_protocol::messages::DescribeTopicPartitionsRequest;
use network::clock;
use protocol::batch::BatchBuilder;
use security::acl::Operation;

use super::{login::log_in, until_shown};
use crate::{
    common::{TestBroker, batch, http::CONSOLE, wait::until},
    registry::security::{AUTHORIZER, SASL, allow},
};

#[test]
fn a_new_broker_says_what_to_do_and_then_shows_the_topic() {
    let secret = ("ssl.key.password", "geheim");
    let broker = TestBroker::start_with(&[CONSOLE, secret]);
    let console = broker.console();
    until_shown(&console, "/", "--create --topic greetings");

    let mut client = broker.client();
    client.create_topic_with("orders", 2, &[("retention.ms", "3600000")]);
    client.produce("orders", 1, batch(&["a", "b", "c"]));
    assert!(!console.get("/").text().contains("Get started"));
    for (page, part) in [
        ("/topics", "orders old timestamps 2 1"),
        ("/topic?name=orders", "Offsets retained 3"),
        ("/topic/partitions?name=orders", "1 in sync 1 1 0 3"),
        ("/topic/settings?name=orders", "retention.ms 3600000 (1 h) this topic"),
        ("/topic/producers?name=orders", "User:ANONYMOUS"),
        ("/topic/tiered?name=orders", "not tiered"),
        ("/nodes", "1 active controller"),
        ("/nodes", &host::process::version::BuildInfo::UNKNOWN.to_string()),
        ("/node/settings?id=1", "ssl.key.password hidden"),
    ] {
        until_shown(&console, page, part);
    }
    assert!(!console.get("/node/settings?id=1").body.contains("geheim"));
    assert_eq!(console.get("/node?id=7").status, 404);
}

#[test]
fn the_overview_names_a_node_that_is_away_with_its_effect() {
    let first = TestBroker::start_with_controller(&[CONSOLE]);
    let mut second = first.join(&[]);
    let console = first.console();
    let mut client = first.client();
    client.create_topic_replicated("orders", &[1, 2], &[("min.insync.replicas", "2")]);
    client.create_topic_replicated("clicks", &[1, 2], &[]);
    client.create_topic_on("mail", &[2, 2]);
    until_shown(&console, "/", "Brokers 2 of 2");

    second.stop();
    let effect = "; 2 partitions are offline; 1 partition refuses acks=all; 1 partition is under-replicated.";
    until_shown(&console, "/", effect);
    let text = until_shown(&console, "/", "Node 2 is away since ");
    assert!(text.contains("1 partition refuses acks=all: orders-0."), "{text}");
    until_shown(&console, "/topic?name=mail", "are offline: mail-0, mail-1.");
    until_shown(&console, "/node?id=2", effect);
}

#[test]
fn a_partition_without_a_leader_is_shown_with_its_logs() {
    let first = TestBroker::start_with_controller(&[CONSOLE]);
    let [mut second, mut third] = ["2", "3"].map(|id| first.join(&[("node.id", id)]));
    let console = first.console();
    until_shown(&console, "/topics/offline", "No partition waits");
    first.client().create_topic_replicated("orders", &[2, 3], &[]);
    third.stop();
    until(|| {
        let described = first.client().call(0, &DescribeTopicPartitionsRequest::default());
        let partition = &described.topics[0].partitions[0];
        partition.isr_nodes.len() == 1
            && partition.last_known_elr.as_ref().is_none_or(Vec::is_empty)
    });
    until_shown(&console, "/topics", "under-replicated");
    second.client().produce("orders", 0, batch(&["a", "b"]));
    second.stop();
    let _third = first.rejoin(third, 3);
    until_shown(&console, "/", "See what they wait for");
    until_shown(&console, "/topics/offline", "3 (out of sync): ends at 0");
    until_shown(&console, "/topics/offline", "2 (eligible, away)");
}

#[test]
fn a_nodes_page_says_why_retention_frees_nothing() {
    let broker = TestBroker::start_with(&[CONSOLE]);
    let mut client = broker.client();
    client.create_topic_with("audit", 1, &[("retention.ms", "-1")]);
    client.produce("audit", 0, batch(&["a"]));
    client.create_topic("sensors", 1);
    let mut builder = BatchBuilder::new();
    builder.push(clock::now() + 1_800_000, None, Some(b"a"), &[]);
    let early = builder.build().expect("it has a record");
    client.produce("sensors", 0, early.bytes().clone());

    let text = until_shown(&broker.console(), "/node?id=1", "audit has unlimited retention");
    assert!(text.contains("sensors-0 has a timestamp in the future"), "{text}");
    assert!(text.contains("audit 69 B"), "{text}");
    assert!(!text.contains("sensors has unlimited"), "{text}");
}

#[test]
fn describe_on_a_topic_shows_no_other_topic_no_size_and_no_setting() {
    let own = [CONSOLE, AUTHORIZER, ("super.users", "User:ANONYMOUS")];
    let broker = TestBroker::start_with(&[&SASL[..], &own].concat());
    let mut client = broker.client();
    for topic in ["orders", "salaries"] {
        client.create_topic_with(topic, 1, &[("retention.ms", "-1")]);
        client.produce(topic, 0, batch(&["a"]));
    }
    allow(&mut client, "User:alice", Operation::DESCRIBE);
    let alice = log_in(&broker, "user=alice&password=geheim").expect("it is right");
    until_shown(&alice, "/topics", "orders");

    let directory = broker.dir.path().to_string_lossy();
    for page in ["/", "/nodes", "/topics", "/topic", "/topic/partitions", "/topic/producers"] {
        let response = alice.get(&format!("{page}?name=orders"));
        assert_eq!(response.status, 200, "{page}");
        for hidden in ["salaries", "unlimited", "69 B<", "ANONYMOUS", &directory] {
            assert!(!response.body.contains(hidden), "{page}: {}", response.text());
        }
    }
    for page in
        ["/node?id=1", "/node/settings?id=1", "/topic/settings?name=orders", "/topic?name=salaries"]
    {
        assert_eq!(alice.get(page).status, 403, "{page}");
    }
}
