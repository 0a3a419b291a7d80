//! `sordini transactions`, with transactions that really hang: they have records in a partition, and no coordinator will end them.

use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, FindCoordinatorRequest, InitProducerIdRequest, ProducerId,
    TransactionalId, add_partitions_to_txn_request::AddPartitionsToTxnTopic,
};
use protocol::batch::BatchBuilder;

use super::{Asked, check_with, run};
use crate::common::{
    Client, TestBroker, batch, fetch_request, produce_request, read_committed, topic_name,
    wait::until_ok,
};

/// Without verification a partition takes records of a transaction that its coordinator does not know.
pub(super) const SETTINGS: [(&str, &str); 4] = [
    ("transaction.partition.verification.enable", "false"),
    ("transaction.state.log.num.partitions", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
];

const LONG_AGO_MS: i64 = 1_700_000_000_000;
const KEEP_OLD_RECORDS: [(&str, &str); 1] = [("retention.ms", "-1")];

#[test]
fn transactions() {
    let broker = TestBroker::start_with(&SETTINGS);
    let mut client = broker.client();
    client.create_topic_with("orders", 3, &KEEP_OLD_RECORDS);
    let hanging = init(&mut client, "hanging");
    write(&mut client, "hanging", hanging, 0);

    let running = init(&mut client, "running");
    let topic = AddPartitionsToTxnTopic::default()
        .with_name(topic_name("orders"))
        .with_partitions(vec![0, 1]);
    let add = AddPartitionsToTxnRequest::default()
        .with_v3_and_below_transactional_id(TransactionalId("running".into()))
        .with_v3_and_below_producer_id(ProducerId(running.0))
        .with_v3_and_below_producer_epoch(running.1)
        .with_v3_and_below_topics(vec![topic]);
    client.call(3, &add);
    for index in 0..3 {
        write(&mut client, "running", running, index);
    }
    write(&mut client, "forgotten", (4711, 3), 1);
    check_with("transactions.txt", Asked::of(vec![broker]));
}

#[test]
fn a_hanging_transaction_is_found_on_a_follower_and_its_abort_releases_consumers() {
    let first = TestBroker::start_with_controller(&SETTINGS);
    let second = first.join(&SETTINGS);
    let mut client = first.client();
    client.create_topic_replicated("orders", &[1, 2], &KEEP_OLD_RECORDS);
    write(&mut client, "forgotten", (4711, 3), 0);
    let later = produce_request("orders", 0, batch(&["later"])).with_acks(-1);
    client.call(9, &later);
    let mut committed = || {
        let request = fetch_request("orders", 0, 0).with_isolation_level(1);
        let response = client.call(12, &request.with_max_wait_ms(0));
        read_committed(&response.responses[0].partitions[0]).0
    };
    assert_eq!(committed(), []);

    let tool = |command: &str| {
        let line = format!("transactions -b {} {command}", second.address);
        let (out, err, code) = run(&line.split(' ').collect::<Vec<_>>(), "");
        assert_eq!((err.as_str(), code), ("", 0), "{command}");
        let rows = out.lines().skip(1);
        let cells = |row: &str| row.split_whitespace().take(6).collect::<Vec<_>>().join(" ");
        rows.map(cells).collect::<Vec<_>>()
    };
    for scope in ["--broker-id 1", "--broker-id 2", "--topic orders"] {
        let found = tool(&format!("find-hanging {scope}"));
        assert_eq!(found, ["orders 0 4711 3 -1 0"], "{scope}");
    }
    tool("abort --topic orders --partition 0 --start-offset 0");
    assert_eq!(committed(), [(1, "later".to_owned())]);
    assert_eq!(tool("find-hanging --broker-id 2"), [""; 0]);
}

/// The producer id and epoch of a new transactional id. Its coordinator is waited for.
pub(super) fn init(client: &mut Client, name: &'static str) -> (i64, i16) {
    let find =
        FindCoordinatorRequest::default().with_key_type(1).with_coordinator_keys(vec![name.into()]);
    let init = InitProducerIdRequest::default()
        .with_transactional_id(Some(TransactionalId(name.into())))
        .with_transaction_timeout_ms(900_000);
    until_ok(|| {
        client.call(4, &find);
        let response = client.call(4, &init);
        if response.error_code == 0 {
            return Ok((response.producer_id.0, response.producer_epoch));
        }
        Err(format!("{response:?}"))
    })
}

/// Writes an old transactional record to a partition of `orders`.
pub(crate) fn write(client: &mut Client, name: &'static str, (id, epoch): (i64, i16), index: i32) {
    let mut records = BatchBuilder::new().producer(id, epoch, 0).transactional();
    records.push(LONG_AGO_MS, None, Some(b"open"), &[]);
    let records = records.build().expect("a batch").bytes().clone();
    let request = produce_request("orders", index, records)
        .with_acks(-1)
        .with_transactional_id(Some(TransactionalId(name.into())));
    let response = client.call(7, &request);
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}
