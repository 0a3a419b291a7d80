//! A tiered topic on a broker without `remote.log.storage.system.enable`, which cannot read the older part of its log.

use std::{collections::BTreeMap, ffi::OsString, fs};

use kafka_protocol::messages::{
    IncrementalAlterConfigsRequest,
    incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
};
use protocol::{
    batch::{Batch, BatchBuilder},
    error::ErrorCode,
    records::metadata::{ConfigRecord, MetadataRecord},
};

use super::{Cluster, LOG, until};
use crate::common::{CONTROLLER, TestBroker, batch, values};

const TOPIC: i8 = 2;
const TIERED: &str = "remote.storage.enable";

/// A leader that reports the start of its local log makes the next leader delete the remote segments before it.
#[test]
fn a_tiered_partition_is_neither_led_nor_followed_and_keeps_its_files() {
    let mut cluster = Cluster::stopped("2");
    let before = [2, 3].map(|id| files(&cluster, id));
    configure_as_kafka(&mut cluster.controller, &[(TIERED, "true"), ("retention.bytes", "0")]);
    cluster.controller = cluster.controller.restart(&CONTROLLER);
    for id in [2, 3] {
        cluster.start(id);
        let mut client = cluster.brokers[&id].client();
        let error = client.fetch("t", 0, 0).responses[0].partitions[0].error_code;
        assert_eq!(error, ErrorCode::KafkaStorageError.code());
    }
    cluster.until(|partition| partition.leader_id.0 == -1 && partition.offline_replicas.len() == 2);
    for id in [2, 3] {
        cluster.stop(id);
    }
    assert_eq!([2, 3].map(|id| files(&cluster, id)), before);
}

#[test]
fn tiering_is_turned_off_only_together_with_the_deletion_of_the_remote_records() {
    let mut broker = TestBroker::start();
    broker.client().create_topic("t", 1);
    broker.client().produce("t", 0, batch(&["a"]));
    configure_as_kafka(&mut broker, &[(TIERED, "true")]);
    let broker = broker.restart(&[]);

    let off = (TIERED, "false");
    assert_eq!(alter(&broker, &[off]), ErrorCode::InvalidConfig.code());
    let delete = ("remote.log.delete.on.disable", "true");
    assert_eq!(alter(&broker, &[off, delete]), 0);
    until(&broker, |_| {
        let mut fetched = broker.client().fetch("t", 0, 0);
        let records = fetched.responses[0].partitions[0].records.take();
        values(records.unwrap_or_default()) == [(0, "a".to_owned())]
    });
}

fn alter(broker: &TestBroker, configs: &[(&'static str, &'static str)]) -> i16 {
    let configs = configs.iter().map(|&(name, value)| {
        AlterableConfig::default().with_name(name.into()).with_value(Some(value.into()))
    });
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name("t".into())
        .with_configs(configs.collect());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    broker.client().call(1, &request).responses[0].error_code
}

/// Stops the controller, and appends configs of the topic `t` to its log as the leader of the next epoch would.
fn configure_as_kafka(controller: &mut TestBroker, configs: &[(&str, &str)]) {
    controller.stop();
    let segment = "data/__cluster_metadata-0/00000000000000000000.log";
    let path = controller.dir.path().join(segment);
    let mut log = fs::read(&path).expect("a metadata log");
    let batches = Batch::split(log.clone().into()).expect("whole batches");
    let last = batches.last().expect("a batch").header();
    let mut batch =
        BatchBuilder::new().base_offset(last.next_offset()).leader_epoch(last.leader_epoch + 1);
    for (name, value) in configs {
        let record = MetadataRecord::Config(ConfigRecord {
            resource_type: TOPIC,
            resource_name: "t".to_owned(),
            name: (*name).to_owned(),
            value: Some((*value).to_owned()),
        });
        batch.push(last.max_timestamp, None, Some(&record.encode()), &[]);
    }
    log.extend_from_slice(batch.build().expect("a batch").bytes());
    fs::write(&path, log).expect("written");
}

fn files(cluster: &Cluster, id: i32) -> BTreeMap<OsString, Vec<u8>> {
    let entries = fs::read_dir(cluster.path(id, LOG)).expect("a log");
    let entries = entries.map(|entry| entry.expect("a file"));
    entries.map(|entry| (entry.file_name(), fs::read(entry.path()).expect("read"))).collect()
}
