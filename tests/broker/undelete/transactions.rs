//! Transactions that are open when their topic is deleted.

use super::{assert_refused, cluster::Cluster, delete, undelete};
use crate::common::{
    fetch_request, produce_request, read_committed,
    roaming::{Link, Transactions, Wanted},
    wait::{until, until_equal},
};

const KEPT: &str = "sordini.deleted.topic.retention.ms=3600000";
const SMALL: [&str; 3] =
    [KEPT, "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=3"];

/// The producer aborts its first transaction and its sixth, so the next marker has the other outcome in both cases.
#[test]
fn a_transaction_that_ends_while_the_topic_is_deleted_keeps_its_outcome() {
    for earlier_count in [0, 4] {
        let mut cluster = Cluster::with_topic(&SMALL);
        let bootstrap = cluster.nodes.bootstrap();
        let mut producer = Transactions::begin(&bootstrap, "shop", "t");
        (0..earlier_count).for_each(|_| producer.run_one());
        producer.write();
        cluster.delete(&[1, 2, 3]);
        producer.end();
        until(|| super::topics(cluster.address(2), "--undelete --topic t").is_ok());
        // The next leader may have to write the marker.
        cluster.nodes.kill(1);
        producer.run_one();

        let mut leader = Link::new(&bootstrap, Wanted::Leader("t", 0));
        let mut read = || {
            let request = fetch_request("t", 0, 3).with_isolation_level(1).with_max_wait_ms(0);
            let response = leader.call(12, &request, |it| it.responses[0].partitions[0].error_code);
            let data = &response.responses[0].partitions[0];
            let values = read_committed(data).0.into_iter().map(|it| it.1);
            (data.last_stable_offset, Vec::from_iter(values))
        };
        until_equal(&mut read, (3 + 2 * (earlier_count + 2), producer.committed.clone()));
    }
}

#[test]
fn an_undelete_is_refused_until_a_transaction_has_ended() {
    let cluster = Cluster::with_topic(&SMALL);
    let mut producer = Transactions::begin(&cluster.nodes.bootstrap(), "shop", "t");
    producer.write();
    cluster.delete(&[1, 2, 3]);
    assert_refused(
        cluster.address(1),
        "The transaction of \"shop\" in partition 0 is still ongoing.",
    );
    producer.end();
    let output = undelete(cluster.address(1), "t");
    assert!(output.contains("a transaction that was open at the deletion is aborted"), "{output}");
}

#[test]
fn the_operator_decides_an_outcome_that_no_coordinator_knows() {
    let cluster = Cluster::with_topic(&[KEPT, "transaction.partition.verification.enable=false"]);
    let (mut client, address) = (cluster.nodes.client(1), cluster.address(1));
    for (producer_id, value) in [(7, b"seven"), (8, b"eight")] {
        let mut builder =
            protocol::batch::BatchBuilder::new().producer(producer_id, 0, 0).transactional();
        builder.push(1_700_000_000_000, None, Some(value), &[]);
        let request = produce_request("t", 0, builder.build().expect("a batch").bytes().clone());
        let request = request
            .with_transactional_id(Some(kafka_protocol::messages::TransactionalId("x".into())));
        assert_eq!(client.call(9, &request).responses[0].partition_responses[0].error_code, 0);
    }
    delete(address, "t");
    assert_refused(address, "The producers with the ids 7,8 had open transactions");
    undelete(address, "t --abort-producers 7 --commit-producers 8");
    let read = || {
        let response = client.call(12, &fetch_request("t", 0, 3).with_isolation_level(1));
        read_committed(&response.responses[0].partitions[0]).0
    };
    until_equal(read, vec![(4, "eight".to_owned())]);
}
