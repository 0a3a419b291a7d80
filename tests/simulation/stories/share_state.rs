//! What a power cut leaves of the state of a share group.

use std::time::Duration;

use kafka_protocol::messages::{
    FindCoordinatorRequest, InitializeShareGroupStateRequest, MetadataRequest,
    ReadShareGroupStateSummaryRequest,
    initialize_share_group_state_request::{self, InitializeStateData},
    read_share_group_state_summary_request::{self, ReadStateSummaryData},
};
use simulator::pause;
use storage::properties::encode_uuid;
use uuid::Uuid;

use super::{
    cluster::{Cluster, connect},
    simulate,
};
use crate::{
    common::wait::{until, until_equal},
    node::Roles,
};

const START_OFFSET: i64 = 7;

#[test]
fn pruning_deletes_no_snapshot_whose_successor_is_only_in_memory() {
    simulate(|| {
        let settings = [
            "share.coordinator.state.topic.num.partitions=1",
            "share.coordinator.state.topic.prune.interval.ms=500",
            "log.flush.start.offset.checkpoint.interval.ms=500",
        ];
        let mut cluster =
            Cluster::start_with(Roles::combined(&[1]), 1, |_| settings.map(String::from).to_vec());
        connect(1).create_topic("t", 1);
        let topic_id =
            connect(1).call(12, &MetadataRequest::default().with_topics(None)).topics[0].topic_id;
        let key = format!("g:{}:0", encode_uuid(topic_id));
        let find = FindCoordinatorRequest::default()
            .with_key_type(2)
            .with_coordinator_keys(vec![key.into()]);
        until_equal(|| connect(1).call(6, &find).coordinators[0].error_code, 0);
        let node = cluster.nodes.get_mut(&1).unwrap();
        initialize(topic_id, 1);
        for epoch in 2..8 {
            node.terminate();
            until(|| node.process().is_none());
            node.start();
            initialize(topic_id, epoch);
            pause(Duration::from_secs(2));
            node.power_off();
            node.disks.0[0].remount_without_recent_writes();
            node.start();
            until_equal(|| start_offset(topic_id), START_OFFSET);
        }
    });
}

/// Writes a snapshot.
fn initialize(topic_id: Uuid, state_epoch: i32) {
    let partition = initialize_share_group_state_request::PartitionData::default()
        .with_state_epoch(state_epoch)
        .with_start_offset(START_OFFSET);
    let topic =
        InitializeStateData::default().with_topic_id(topic_id).with_partitions(vec![partition]);
    let request = InitializeShareGroupStateRequest::default()
        .with_group_id("g".into())
        .with_topics(vec![topic]);
    until_equal(|| connect(1).call(0, &request).results[0].partitions[0].error_code, 0);
}

fn start_offset(topic_id: Uuid) -> i64 {
    let partition = read_share_group_state_summary_request::PartitionData::default();
    let topic =
        ReadStateSummaryData::default().with_topic_id(topic_id).with_partitions(vec![partition]);
    let request = ReadShareGroupStateSummaryRequest::default()
        .with_group_id("g".into())
        .with_topics(vec![topic]);
    connect(1).call(0, &request).results[0].partitions[0].start_offset
}
