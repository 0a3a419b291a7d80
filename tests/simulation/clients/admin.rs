//! The requests of an operator. Each is sent once, and returns `None` unless it is known to have succeeded.

use std::{mem, time::Duration};

use balancer::status::BalancerCall;
use client::{
    balancing::CallBalancer,
    own_call::{OwnCall, OwnRequest},
    scrub,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest, BrokerId,
    CreatePartitionsRequest, DeleteRecordsRequest, DeleteTopicsRequest, DescribeQuorumRequest,
    ElectLeadersRequest, IncrementalAlterConfigsRequest,
    alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
    alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic},
    create_partitions_request::CreatePartitionsTopic,
    delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
    describe_quorum_request::{PartitionData, TopicData},
    elect_leaders_request::TopicPartitions,
    incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
};
use protocol::{error::ErrorCode, own_call::VERSION};

use super::{Client, Coordinator};
use crate::{
    common::{self, topic_name},
    setup::Partition,
};

/// A drain needs the time of several rounds.
const MIRROR_TIMEOUT: Duration = Duration::from_secs(10);

const TOPIC_RESOURCE: i8 = 2;
const GROUP_RESOURCE: i8 = 32;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Election {
    Preferred = 0,
    Unclean = 1,
}

impl Client {
    pub(crate) async fn create_topic(
        &mut self,
        name: &str,
        partitions: i32,
        replicas: Option<usize>,
        configs: &[(&str, &str)],
    ) -> Option<()> {
        let mut request = common::Client::new_topic(name, partitions, configs);
        request.topics[0].replication_factor = replicas.map_or(-1, |it| it.try_into().unwrap());
        let code = self.call_any(7, &request).await?.topics[0].error_code;
        [0, ErrorCode::TopicAlreadyExists.code()].contains(&code).then_some(())
    }

    /// Has the cluster create the topic of its transactions.
    pub(crate) async fn find_transactions(&mut self) -> Option<()> {
        self.take_coordinator(Coordinator::Transaction("any")).await.map(drop)
    }

    /// The id of the group's coordinator.
    pub(crate) async fn find_group(&mut self, group: &'static str) -> Option<i32> {
        self.take_coordinator(Coordinator::Group(group)).await
    }

    pub(crate) async fn add_partitions(&mut self, topic: &str, count: i32) -> Option<()> {
        let topic = CreatePartitionsTopic::default()
            .with_name(topic_name(topic))
            .with_count(count)
            .with_assignments(None);
        let request = CreatePartitionsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(self.timeout_ms());
        let code = self.call_any(3, &request).await?.results[0].error_code;
        [0, ErrorCode::InvalidPartitions.code()].contains(&code).then_some(())
    }

    pub(crate) async fn call_mirrors<C: OwnCall>(
        &mut self,
        call: &C,
    ) -> Result<C::Response, String> {
        let usual = mem::replace(&mut self.timeout, MIRROR_TIMEOUT);
        let request = OwnRequest { call: call.clone(), timeout_ms: self.timeout_ms() - 1000 };
        let response = self.call_any(VERSION, &request).await;
        self.timeout = usual;
        response.ok_or("no response")?.map_err(|it| it.to_string())
    }

    pub(crate) async fn delete_topic(&mut self, name: &str) -> Option<()> {
        let request = DeleteTopicsRequest::default()
            .with_topic_names(vec![topic_name(name)])
            .with_timeout_ms(self.timeout_ms());
        succeeded(self.call_any(5, &request).await?.responses[0].error_code)
    }

    pub(crate) async fn set_config(
        &mut self,
        topic: &'static str,
        key: &'static str,
        value: usize,
    ) -> Option<()> {
        self.configure((TOPIC_RESOURCE, topic), key, &value.to_string()).await
    }

    /// The value that one broker has for a topic's setting.
    pub(crate) async fn config(&mut self, broker: i32, topic: &str, key: &str) -> Option<usize> {
        let request = client::describe_configs_request(TOPIC_RESOURCE, &[topic], Some(&[key]));
        let response = self.call(broker, 4, &request).await?;
        response.results.first()?.configs.first()?.value.as_ref()?.parse().ok()
    }

    pub(crate) async fn share_from_the_start(&mut self, group: &'static str) -> Option<()> {
        self.configure((GROUP_RESOURCE, group), "share.auto.offset.reset", "earliest").await
    }

    async fn configure(
        &mut self,
        (kind, name): (i8, &'static str),
        key: &'static str,
        value: &str,
    ) -> Option<()> {
        let config = AlterableConfig::default()
            .with_name(key.into())
            .with_value(Some(value.to_string().into()));
        let resource = AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(name.into())
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        succeeded(self.call_any(1, &request).await?.responses[0].error_code)
    }

    /// Sets a quota for a client id, or the default for `*`.
    pub(crate) async fn set_quota(
        &mut self,
        client_id: &str,
        key: &'static str,
        value: f64,
    ) -> Option<()> {
        let request = common::quotas::limit_request(&[("client-id", client_id)], key, value);
        succeeded(self.call_any(1, &request).await?.entries[0].error_code)
    }

    /// Without replicas, it cancels a reassignment.
    pub(crate) async fn reassign(
        &mut self,
        partition: &str,
        replicas: Option<Vec<i32>>,
    ) -> Option<()> {
        let (topic, index) = split(partition);
        let replicas = replicas.map(|it| it.into_iter().map(BrokerId).collect());
        let moved =
            ReassignablePartition::default().with_partition_index(index).with_replicas(replicas);
        let topic =
            ReassignableTopic::default().with_name(topic_name(topic)).with_partitions(vec![moved]);
        let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
        succeeded(self.call_any(0, &request).await?.responses.first()?.partitions[0].error_code)
    }

    pub(crate) async fn scrub(
        &mut self,
        broker: i32,
        call: &scrub::ScrubTopic,
    ) -> Option<scrub::ScrubProgress> {
        self.call(broker, VERSION, &OwnRequest::from(call.clone())).await?.ok()
    }

    pub(crate) async fn call_balancer(&mut self, call: &BalancerCall) -> Option<()> {
        let request = OwnRequest { call: CallBalancer { call: call.clone() }, timeout_ms: 60_000 };
        self.call_any(VERSION, &request).await?.ok().map(drop)
    }

    pub(crate) async fn move_replica(
        &mut self,
        partition: &str,
        broker: i32,
        dir: String,
    ) -> Option<()> {
        let (topic, index) = split(partition);
        let topic = AlterReplicaLogDirTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(vec![index]);
        let dir = AlterReplicaLogDir::default().with_path(dir.into()).with_topics(vec![topic]);
        let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]);
        succeeded(self.call(broker, 2, &request).await?.results[0].partitions[0].error_code)
    }

    /// Of one partition, or of all.
    pub(crate) async fn elect(
        &mut self,
        election: Election,
        partition: Option<&str>,
    ) -> Option<()> {
        let named = |(topic, index)| {
            vec![
                TopicPartitions::default()
                    .with_topic(topic_name(topic))
                    .with_partitions(vec![index]),
            ]
        };
        let request = ElectLeadersRequest::default()
            .with_election_type(election as i8)
            .with_topic_partitions(partition.map(split).map(named));
        succeeded(self.call_any(2, &request).await?.error_code)
    }

    pub(crate) async fn delete_records(&mut self, partition: Partition, offset: i64) -> Option<()> {
        let before = DeleteRecordsPartition::default()
            .with_partition_index(partition.index)
            .with_offset(offset);
        let topic = DeleteRecordsTopic::default()
            .with_name(topic_name(partition.topic))
            .with_partitions(vec![before]);
        let request = DeleteRecordsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(self.timeout_ms());
        let leader = self.leader(partition)?;
        self.judge.request_deletion(partition, offset);
        succeeded(self.call(leader, 2, &request).await?.topics[0].partitions[0].error_code)?;
        self.judge.acknowledge_deletion(partition, offset);
        Some(())
    }

    /// The voters that lack committed metadata.
    pub(crate) async fn lagging_voters(&mut self) -> Option<Vec<i32>> {
        let topic = TopicData::default()
            .with_topic_name(topic_name("__cluster_metadata"))
            .with_partitions(vec![PartitionData::default()]);
        let response =
            self.call_any(1, &DescribeQuorumRequest::default().with_topics(vec![topic])).await?;
        let quorum = response.topics.first()?.partitions.first()?;
        succeeded(quorum.error_code)?;
        let lagging =
            quorum.current_voters.iter().filter(|it| it.log_end_offset < quorum.high_watermark);
        Some(lagging.map(|it| it.replica_id.0).collect())
    }
}

fn split(partition: &str) -> (&str, i32) {
    let (topic, index) = partition.rsplit_once('-').unwrap();
    (topic, index.parse().unwrap())
}

fn succeeded(code: i16) -> Option<()> {
    (code == 0).then_some(())
}
