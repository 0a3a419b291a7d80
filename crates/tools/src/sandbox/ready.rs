//! The requests that show whether a sandbox is ready. Each function makes one attempt.

use std::{collections::BTreeSet, time::Duration};

use client::{
    Client, ClientSettings, refused,
    registry::{self, RegistryClient},
    topic_name,
};
use kafka_protocol::messages::{
    CreateTopicsRequest, DescribeClusterRequest, FindCoordinatorRequest, ListGroupsRequest,
    ListTransactionsRequest, create_topics_request::CreatableTopic,
};
use protocol::{error::ErrorCode, extensions::tag};
use serde_json::Value;

use super::{node::SandboxNode, settings::super_user_properties};

/// A key type and a key for the group, the transaction and the share coordinator.
const COORDINATORS: [(i8, &str); 3] =
    [(0, "sandbox"), (1, "sandbox"), (2, "sandbox:AAAAAAAAAAAAAAAAAAAAAg:0")];

pub(super) enum NotReady {
    Retriable(String),
    Fatal(String),
}

/// Checks that each of the nodes lists all of them as brokers.
pub(super) async fn brokers(nodes: &[&SandboxNode]) -> Result<(), NotReady> {
    for node in nodes {
        let brokers = connect(node).await?.brokers().await?;
        let is_listed =
            |it: &&SandboxNode| brokers.get(&it.id) == Some(&it.admin_address().to_string());
        require(nodes.iter().all(is_listed), "a broker is fenced")?;
    }
    Ok(())
}

/// Checks that each of the nodes votes, probes its neighbours, and is in the ISR wherever one of them leads. A failover is then fast, and
/// loses nothing.
pub(super) async fn for_fault(nodes: &[&SandboxNode]) -> Result<(), NotReady> {
    let runs = |id: i32| nodes.iter().any(|it| it.id == id);
    for node in nodes {
        let mut client = connect(node).await?;
        let topics = client.metadata(None).await?.topics;
        let partitions = topics.iter().flat_map(|it| &it.partitions);
        for partition in partitions.filter(|it| runs(it.leader_id.0)) {
            let mut running = partition.replica_nodes.iter().filter(|it| runs(it.0));
            require(
                running.all(|it| partition.isr_nodes.contains(it)),
                "a replica is not in sync",
            )?;
        }
        let request = DescribeClusterRequest::default()
            .with_unknown_tagged_field(tag::CALL_BACK, "{}".into());
        let fields = client.any(2, &request).await?.unknown_tagged_fields;
        let state =
            fields.get(&tag::CALL_BACK).and_then(|it| serde_json::from_slice::<Value>(it).ok());
        let state = state.unwrap_or_default();
        require(state["has_vote"] == true, "a controller has no vote yet")?;
        require(state["is_witness"] == true, "a broker does not probe its neighbours yet")?;
    }
    Ok(())
}

/// Creates the missing ones of these topics, and those of the coordinators.
pub(super) async fn create_topics(
    node: &SandboxNode,
    topics: &[(String, i32)],
) -> Result<(), NotReady> {
    let mut client = connect(node).await?;
    find_coordinators(&mut client).await?;
    let topics = topics.iter().map(|(name, partitions)| {
        CreatableTopic::default()
            .with_name(topic_name(name))
            .with_num_partitions(*partitions)
            .with_replication_factor(-1)
    });
    let request = CreateTopicsRequest::default().with_topics(topics.collect());
    for topic in client.any(7, &request).await?.topics {
        match refused(topic.error_code, topic.error_message.as_ref()) {
            Err(refusal) if refusal.code == ErrorCode::TopicAlreadyExists => (),
            outcome => outcome?,
        }
    }
    Ok(())
}

/// Checks that the node knows the leaders of the topics, and that its coordinators and its schema registry have loaded.
pub(super) async fn services(node: &SandboxNode, topics: &[(String, i32)]) -> Result<(), NotReady> {
    let mut client = connect(node).await?;
    let names = Vec::from_iter(topics.iter().map(|it| it.0.as_str()));
    for topic in client.metadata(Some(&names)).await?.topics {
        refused(topic.error_code, None)?;
        topic.partitions.iter().try_for_each(|it| refused(it.error_code, None))?;
    }
    find_coordinators(&mut client).await?;
    refused(client.any(0, &ListGroupsRequest::default()).await?.error_code, None)?;
    refused(client.any(0, &ListTransactionsRequest::default()).await?.error_code, None)?;
    if let Some(port) = &node.registry {
        let mut registry = RegistryClient::new(&format!("http://{}", port.address), &[], false)?;
        match registry.subjects(false).await.map_err(client::Error::from) {
            // The registry is up, and requires credentials.
            Err(client::Error::Registry(registry::Error::Refused {
                code: 401 | 403 | 40100..40400,
                ..
            })) => (),
            subjects => drop(subjects?),
        }
    }
    Ok(())
}

/// Returns the partition's leader, if it is one of the nodes and all of them name it. A node that has just thawed may name an earlier one.
pub(super) async fn leader(
    nodes: &[&SandboxNode],
    topic: &str,
    partition: i32,
) -> Result<i32, NotReady> {
    let mut leaders = BTreeSet::new();
    for node in nodes {
        let topics = connect(node).await?.metadata(Some(&[topic])).await?.topics;
        let found =
            topics.iter().flat_map(|it| &it.partitions).find(|it| it.partition_index == partition);
        leaders.insert(found.map(|it| it.leader_id.0));
    }
    match Vec::from_iter(leaders)[..] {
        [] => Err(NotReady::Fatal("no node is running".to_owned())),
        [None] => Err(NotReady::Fatal(format!("there is no partition {topic}-{partition}"))),
        [Some(id)] if nodes.iter().any(|it| it.id == id) => Ok(id),
        _ => Err(NotReady::Retriable(format!("{topic}-{partition} has no running leader"))),
    }
}

pub(super) fn require(condition: bool, otherwise: &str) -> Result<(), NotReady> {
    condition.ok_or_else(|| NotReady::Retriable(otherwise.to_owned()))
}

/// Checks that all coordinators exist. The first request for a coordinator creates its topic, so all are sent before one counts as failed.
async fn find_coordinators(client: &mut Client) -> Result<(), NotReady> {
    let mut found = Vec::new();
    for (key_type, key) in COORDINATORS {
        let request = FindCoordinatorRequest::default()
            .with_key_type(key_type)
            .with_coordinator_keys(vec![key.into()]);
        found.extend(client.any(6, &request).await?.coordinators);
    }
    Ok(found.iter().try_for_each(|it| refused(it.error_code, it.error_message.as_ref()))?)
}

async fn connect(node: &SandboxNode) -> Result<Client, client::Error> {
    let mut settings = ClientSettings::new("sordini-sandbox");
    settings.request_timeout = Duration::from_secs(10);
    settings.waits = false;
    if let Some((_, password)) = &node.internal {
        super_user_properties(password)
            .iter()
            .try_for_each(|(key, value)| settings.set(key, value))?;
    }
    Client::connect(&node.admin_address().to_string(), settings, |_| ()).await
}

impl<E: Into<client::Error>> From<E> for NotReady {
    fn from(err: E) -> Self {
        match err.into() {
            client::Error::Refused(refusal) if !refusal.code.is_retriable() => {
                Self::Fatal(refusal.to_string())
            }
            err => Self::Retriable(err.to_string()),
        }
    }
}
