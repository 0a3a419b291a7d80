//! A leader whose disk is full hands a partition over to its ISR, so that one full disk stops no producer.
//!
//! It leaves the ISR by an AlterPartition request in which its own epoch is [`Member::RESIGNING`], and the controller elects another
//! member. A controller that does not know this refuses the request, and the broker goes on leading.
//!
//! A handover is a guess, because a leader does not know its followers' disks. If all are full, these limits keep the leaders in place:
//!
//! - Only a partition that has refused a write is handed over, and only while its ISR has all replicas. It loses one member at most.
//! - A broker hands a partition over once in [`PAUSE`].

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use kafka_protocol::messages::{
    AlterPartitionRequest, BrokerId,
    alter_partition_request::{BrokerState, PartitionData, TopicData},
};
use protocol::error::ErrorCode;
use replication::{controller::isr::Member, partition::Partition};
use tracing::{debug, info};
use uuid::Uuid;

use super::Broker;

const LOG: &str = "sordini::space";

const PAUSE: Duration = Duration::from_secs(300);

/// Partitions in one request.
const PARTITIONS_MAX: usize = 1000;

/// The handovers from one file system since it is full.
#[derive(Debug, Default)]
pub(crate) struct Handovers {
    done_at: HashMap<(Uuid, i32), Instant>,
}

impl Handovers {
    /// Hands over those of the partitions that need it. A request that fails is repeated after the next refused write.
    pub(crate) async fn hand_over(&mut self, broker: &Broker, partitions: Vec<Arc<Partition>>) {
        self.done_at.retain(|_, at| at.elapsed() < PAUSE);
        let mut topics: HashMap<Uuid, Vec<PartitionData>> = HashMap::new();
        let resignations = partitions.iter().filter_map(|partition| {
            let name = partition.name();
            let is_recent = self.done_at.contains_key(&(name.topic_id, name.index));
            let data = (!is_recent).then(|| resignation(broker.node_id(), partition))??;
            Some((name.topic_id, data))
        });
        for (topic_id, data) in resignations.take(PARTITIONS_MAX) {
            topics.entry(topic_id).or_default().push(data);
        }
        if topics.is_empty() {
            return;
        }
        let topics = topics.into_iter().map(|(id, partitions)| {
            TopicData::default()
                .with_topic_id(id)
                .with_partitions(partitions)
        });
        let request = AlterPartitionRequest::default()
            .with_broker_id(BrokerId(broker.node_id()))
            .with_broker_epoch(broker.epoch())
            .with_topics(topics.collect());
        let response = match broker.link().call(request).await {
            Ok(response) => response,
            Err(err) => return debug!(target: LOG, %err, "cannot hand partitions over"),
        };
        let mut count = 0;
        for topic in &response.topics {
            for partition in &topic.partitions {
                if partition.error_code == ErrorCode::NewLeaderElected.code() {
                    let key = (topic.topic_id, partition.partition_index);
                    self.done_at.insert(key, Instant::now());
                    count += 1;
                }
            }
        }
        if 0 < count {
            info!(target: LOG, partitions = count, "other replicas lead now in place of those on the full disk");
        }
    }
}

fn resignation(node_id: i32, partition: &Partition) -> Option<PartitionData> {
    let (leadership, log) = (partition.leadership(), partition.log());
    let may_resign = leadership.leader == node_id
        && leadership.isr.len() == leadership.replicas.len()
        && leadership.required().max(1) < leadership.isr.len()
        // Records that were acknowledged with `acks=1` must reach the followers first.
        && partition.high_watermark() == log.end_offset();
    if !may_resign || !log.take_refusal() {
        return None;
    }
    let members = leadership.isr.iter().map(|id| {
        let epoch = if *id == node_id {
            Member::RESIGNING
        } else {
            -1
        };
        BrokerState::default()
            .with_broker_id(BrokerId(*id))
            .with_broker_epoch(epoch)
    });
    let data = PartitionData::default()
        .with_partition_index(partition.name().index)
        .with_leader_epoch(leadership.leader_epoch)
        .with_partition_epoch(leadership.partition_epoch)
        .with_new_isr_with_epochs(members.collect());
    Some(data)
}
