//! A plan for a cluster whose active controller has no balancer. `sordini balance` runs the balancer itself, on what Kafka's requests tell.

use std::{collections::BTreeSet, sync::Arc};

use balancer::{
    Balancer, BalancerInput,
    load::{DiskLoad, LoadReport, LoadReports, ReplicaLoad, WriteRate},
    status::{BalancerCall, BalancerStatus},
};
use client::{Client, refused};
use cluster::ClusterImage;
use config::{Config, Sources};
use kafka_protocol::messages::{
    BrokerId, DescribeLogDirsRequest, describe_log_dirs_response::DescribeLogDirsResult,
};
use protocol::records::metadata::{
    MetadataRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord,
};

use crate::{ToolError, ToolResult, reassign_partitions::cluster::ongoing_reassignments};

pub(super) async fn plan(client: &mut Client, call: &BalancerCall) -> ToolResult<BalancerStatus> {
    let image = image(client).await?;
    let mut reports = LoadReports::new();
    for id in image.brokers.keys() {
        let response =
            client.at(*id, 4, &DescribeLogDirsRequest::default().with_topics(None)).await?;
        refused(response.error_code, None)?;
        let online = response.results.iter().filter(|it| it.error_code == 0);
        reports.insert(*id, Arc::new(LoadReport::new(online.map(|it| disk(&image, it)).collect())));
    }
    let defaults = Config::load(&Sources::default()).map_err(ToolError::refused)?;
    let mut settings = defaults.balancer.clone();
    // Failed brokers are not replaced, because Metadata leaves out the offline ones, which the balancer would take for dead.
    settings.broker_failure_ms = None;
    let input = BalancerInput {
        image: &image,
        reports: &reports,
        settings: &settings,
        ended: &BTreeSet::new(),
        now: 0,
    };
    let round = Balancer::default().call(input, call);
    Ok(round.map_err(ToolError::Refused)?.status)
}

async fn image(client: &mut Client) -> ToolResult<ClusterImage> {
    let moving = ongoing_reassignments(client.timeout_ms(), client).await?;
    let metadata = client.metadata(None).await?;
    let ids = |ids: &[BrokerId]| ids.iter().map(|it| it.0).collect();
    let mut records: Vec<MetadataRecord> = Vec::new();
    for broker in &metadata.brokers {
        records.push(MetadataRecord::RegisterBroker(RegisterBrokerRecord {
            broker_id: broker.node_id.0,
            rack: broker.rack.as_ref().map(ToString::to_string),
            fenced: false,
            ..RegisterBrokerRecord::default()
        }));
    }
    for topic in &metadata.topics {
        let name = topic.name.as_ref().map(|it| it.to_string()).unwrap_or_default();
        let topic_id = topic.topic_id;
        records.push(MetadataRecord::Topic(TopicRecord { name: name.clone(), topic_id }));
        let mut partitions: Vec<_> = topic.partitions.iter().collect();
        partitions.sort_by_key(|it| it.partition_index);
        for partition in partitions {
            let reassignment = moving.get(&(name.clone(), partition.partition_index));
            records.push(MetadataRecord::Partition(PartitionRecord {
                partition_id: partition.partition_index,
                topic_id,
                replicas: ids(&partition.replica_nodes),
                isr: ids(&partition.isr_nodes),
                leader: partition.leader_id.0,
                adding_replicas: reassignment.map(|it| it.adding.clone()).unwrap_or_default(),
                removing_replicas: reassignment.map(|it| it.removing.clone()).unwrap_or_default(),
                ..PartitionRecord::default()
            }));
        }
    }
    let mut image = ClusterImage::empty("");
    for (offset, record) in (0..).zip(&records) {
        let replayed = image.replay(offset, record);
        replayed.map_err(|err| {
            ToolError::Refused(format!("The cluster's metadata contradicts itself: {err}"))
        })?;
    }
    Ok(image)
}

/// Converts a log directory to a disk of the balancer. Each directory counts as a disk of its own.
fn disk(image: &ClusterImage, directory: &DescribeLogDirsResult) -> DiskLoad {
    let bytes = |count: i64| u64::try_from(count).unwrap_or(0);
    let topics =
        directory.topics.iter().filter_map(|it| Some((image.topic(&it.name)?.id, &it.partitions)));
    let logs = topics.flat_map(|(id, partitions)| {
        partitions.iter().filter(|it| !it.is_future_key).map(move |it| (id, it))
    });
    let replicas = logs.map(|(id, it)| ReplicaLoad {
        key: (id, it.partition_index),
        size_bytes: bytes(it.partition_size),
        write_rate: WriteRate::default(),
    });
    let replicas: Vec<ReplicaLoad> = replicas.collect();
    let used_bytes = bytes(directory.total_bytes).saturating_sub(bytes(directory.usable_bytes));
    DiskLoad {
        total_bytes: bytes(directory.total_bytes),
        other_bytes: replicas.iter().map(|it| it.size_bytes).fold(used_bytes, u64::saturating_sub),
        takes_replicas: true,
        replicas,
    }
}
