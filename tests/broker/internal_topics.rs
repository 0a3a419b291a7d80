//! What clients may do to each internal topic. The coordinators' rows are Apache Kafka's, except that it accepts and ignores tiering.
//!
//! `__remote_log_metadata` describes no segment here. `tiered::guards` has the case in which it does.

use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, CreatePartitionsRequest, DeleteRecordsRequest, DeleteTopicsRequest,
    IncrementalAlterConfigsRequest, MetadataRequest, TransactionalId,
    add_partitions_to_txn_request::AddPartitionsToTxnTopic,
    create_partitions_request::CreatePartitionsTopic,
    delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
    incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
    metadata_request::MetadataRequestTopic,
};

use crate::common::{Client, batch, nodes::Nodes, topic_name};

/// Error codes by their numbers: 17 is INVALID_TOPIC_EXCEPTION, 29 TOPIC_AUTHORIZATION_FAILED, 40 INVALID_CONFIG and 42
/// INVALID_REQUEST.
const RESPONSES: &str = "
    topic                  internal  produce  transaction  delete-records  add-partitions  tier  delete
    __consumer_offsets     true      17       29           17              0               40    0
    __transaction_state    true      17       29           17              0               40    0
    __share_group_state    true      17       29           17              0               40    0
    __remote_log_metadata  false     0        29           0               42              40    0
    _schemas               false     17       29           17              42              40    42
";

#[test]
fn each_internal_topic_allows_its_changes() {
    let (mut nodes, bucket) = (Nodes::new(), tempfile::tempdir().unwrap());
    let [clients, _] = nodes.addresses(1);
    let settings = [
        format!("listeners=PLAINTEXT://{clients}"),
        format!("sordini.registry.listener={}:0", clients.ip()),
        format!("rsm.config.storage.root={}", bucket.path().display()),
        "remote.log.storage.system.enable=true".to_owned(),
        "sordini.metrics.listener=".to_owned(),
        "sordini.console.listener=".to_owned(),
    ];
    nodes.start_with(1, settings.into_iter());
    let rows = RESPONSES.trim().lines().skip(1);
    let expected: Vec<Vec<&str>> = rows.map(|row| row.split_whitespace().collect()).collect();
    let observe = |topic: &str| {
        let named = MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
        let request = MetadataRequest::default().with_topics(Some(vec![named]));
        nodes.until("the topic exists", 1, |client| {
            client.call(12, &request).topics[0].error_code == 0
        });
        let mut client = nodes.client(1);
        let is_internal = client.call(12, &request).topics[0].is_internal;
        let changes = [produce, add_to_transaction, delete_records, add_partitions, tier, delete];
        let codes = changes.map(|change| change(&mut client, topic).to_string());
        [&[topic.to_owned(), is_internal.to_string()], &codes[..]].concat()
    };
    let observed: Vec<Vec<String>> = expected.iter().map(|row| observe(row[0])).collect();
    assert_eq!(observed, expected);
}

fn produce(client: &mut Client, topic: &str) -> i16 {
    client.produce(topic, 0, batch(&["x"])).responses[0].partition_responses[0].error_code
}

fn add_to_transaction(client: &mut Client, topic: &str) -> i16 {
    let topic =
        AddPartitionsToTxnTopic::default().with_name(topic_name(topic)).with_partitions(vec![0]);
    let request = AddPartitionsToTxnRequest::default()
        .with_v3_and_below_transactional_id(TransactionalId("t".into()))
        .with_v3_and_below_topics(vec![topic]);
    let response = client.call(3, &request);
    response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
}

fn delete_records(client: &mut Client, topic: &str) -> i16 {
    let topic = DeleteRecordsTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![DeleteRecordsPartition::default()]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
    client.call(2, &request).topics[0].partitions[0].error_code
}

fn add_partitions(client: &mut Client, topic: &str) -> i16 {
    let topic = CreatePartitionsTopic::default()
        .with_name(topic_name(topic))
        .with_count(51)
        .with_assignments(None);
    let request =
        CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
    client.call(3, &request).results[0].error_code
}

fn tier(client: &mut Client, topic: &str) -> i16 {
    const TOPIC: i8 = 2;
    let config = AlterableConfig::default()
        .with_name("remote.storage.enable".into())
        .with_value(Some("true".into()));
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(topic_name(topic).0)
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    client.call(1, &request).responses[0].error_code
}

fn delete(client: &mut Client, topic: &str) -> i16 {
    let request = DeleteTopicsRequest::default()
        .with_topic_names(vec![topic_name(topic)])
        .with_timeout_ms(10_000);
    client.call(5, &request).responses[0].error_code
}
