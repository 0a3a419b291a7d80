//! The requests that gather the facts of a running cluster. None of them changes anything.
//!
//! A request that fails becomes a fact too, so that one run reports everything.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use client::{Client, Error, refused};
use controller::metadata::log::TOPIC;
use kafka_protocol::{
    messages::{
        DescribeClusterRequest, DescribeLogDirsRequest, ListPartitionReassignmentsRequest,
        MetadataResponse,
        describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsResult},
    },
    protocol::Request,
};
use network::{peer::Peer, stream::ConnectionSecurity};
use protocol::{
    error::ErrorCode,
    program::{self, Part},
};
use tokio::task::JoinSet;

use super::{
    CLIENT_ID,
    facts::{ClusterFacts, FailedRequest, MetadataLag, NodeFacts, NodeSoftware},
};
use crate::{configs::ConfigResourceType, quorum, words};

/// The timeout of a connection, and of a request that a broker forwards. A broker would wait for an active controller for a minute.
const TIMEOUT: Duration = Duration::from_secs(5);

/// An observer counts as gone after this time without a fetch. The active controller goes on listing it for minutes.
const OBSERVER_GONE_MS: i64 = 10_000;

/// The number of topics in one DescribeConfigs request.
const TOPICS_PER_REQUEST: usize = 500;

/// The endpoint type of controllers in DescribeCluster.
const CONTROLLERS: i8 = 2;

/// The sources of a value in DescribeConfigs.
const DYNAMIC_TOPIC: i8 = 1;
const DYNAMIC_BROKER: i8 = 2;
const DYNAMIC_DEFAULT_BROKER: i8 = 3;
const STATIC: i8 = 4;

const DESCRIBE: &str = "DESCRIBE on the cluster";

pub(super) struct ClusterSurvey {
    pub(super) cluster: ClusterFacts,
    client: Client,
}

impl ClusterSurvey {
    /// Reads the nodes, the quorum and the state of the partitions. Fails only if no broker sends metadata.
    pub(super) async fn take(
        mut client: Client,
        brokers: &ConnectionSecurity,
        controllers: &ConnectionSecurity,
    ) -> Result<ClusterSurvey, Error> {
        let metadata = client.metadata(None).await?;
        let levels = client.versions().await?.finalized_features.iter();
        let cluster = ClusterFacts {
            id: metadata.cluster_id.as_deref().unwrap_or_default().to_owned(),
            features: levels.map(|it| (it.name.to_string(), it.max_version_level)).collect(),
            ..ClusterFacts::default()
        };
        let mut survey = ClusterSurvey { cluster, client };
        let addresses = metadata.brokers.iter();
        let addresses = addresses.map(|it| (it.node_id.0, address(&it.host, it.port)));
        let mut peers = survey.identify(addresses.collect(), brokers).await;
        for broker in &metadata.brokers {
            survey.cluster.node(broker.node_id.0).is_broker = true;
        }
        survey.note_partitions(&metadata);
        let read = survey.read_fenced_brokers(&metadata).await;
        survey.note("the brokers", None, DESCRIBE, read);
        for id in survey.responding_brokers() {
            let read = survey.read_log_dirs(id).await;
            survey.note("the log directories", Some(id), DESCRIBE, read);
        }
        if let Some(peer) = peers.first_mut() {
            let read = survey.read_quorum(peer).await;
            survey.note("the quorum", None, DESCRIBE, read);
            if survey.cluster.leader.is_some() {
                let read = survey.read_reassignments(peer).await;
                survey.note("the reassignments", None, DESCRIBE, read);
            }
        }
        let cluster = &mut survey.cluster;
        let is_leaderless = cluster.leader.is_none();
        if is_leaderless {
            cluster.are_voters_unknown = true;
            cluster.is_dynamic = cluster.features.get("kraft.version").is_some_and(|it| 0 < *it);
        }
        // The brokers' roles are read if no leader has listed the voters, or if the quorum is dynamic, where controllers may be no voters.
        let servers = if is_leaderless || cluster.is_dynamic {
            survey.read_roles().await
        } else {
            BTreeSet::new()
        };
        let mut nodes = survey.cluster.nodes.values();
        let has_gaps = nodes.any(|it| !it.is_broker && it.controller_address.is_none());
        if has_gaps || survey.cluster.are_voters_unknown {
            survey.find_controllers(servers, &peers, controllers).await;
        }
        let nodes = survey.cluster.nodes.iter();
        let unknown = nodes.filter(|(_, node)| node.software.is_none());
        let addresses = unknown.filter_map(|(id, it)| Some((*id, it.controller_address.clone()?)));
        let addresses: Vec<(i32, String)> = addresses.collect();
        for (id, _) in &addresses {
            // A broker that does not respond counts as fenced, because it is down for clients even if its controller responds.
            let node = survey.cluster.node(*id);
            node.is_fenced |= node.is_broker;
        }
        survey.identify(addresses, controllers).await;
        if survey.cluster.are_voters_unknown {
            for node in survey.cluster.nodes.values_mut() {
                node.is_voter = node.part() == Some(Part::Voter);
            }
        }
        Ok(survey)
    }

    /// Adds the settings of brokers and topics.
    pub(super) async fn read_settings(&mut self) {
        let acl = "DESCRIBE_CONFIGS on the cluster";
        for id in self.responding_brokers() {
            let read = self.read_broker_settings(id).await;
            self.note("the broker's settings", Some(id), acl, read);
        }
        let names: Vec<String> = self.cluster.topics.keys().cloned().collect();
        for names in names.chunks(TOPICS_PER_REQUEST) {
            let read = self.read_topic_settings(names).await;
            self.note("the settings of topics", None, "DESCRIBE_CONFIGS on all topics", read);
        }
    }

    fn note(
        &mut self,
        subject: &'static str,
        node: Option<i32>,
        acl: &'static str,
        read: Result<(), Error>,
    ) {
        let Err(err) = read else { return };
        let denials = [ErrorCode::ClusterAuthorizationFailed, ErrorCode::TopicAuthorizationFailed];
        let is_denied = matches!(&err, Error::Refused(it) if denials.contains(&it.code));
        self.cluster.failed_requests.push(FailedRequest {
            subject,
            node,
            why: if is_denied { "not authorized".to_owned() } else { err.to_string() },
            acl: is_denied.then_some(acl),
        });
    }

    fn responding_brokers(&self) -> Vec<i32> {
        let nodes = self.cluster.nodes.iter();
        let brokers =
            nodes.filter(|(_, it)| it.is_broker && !it.is_fenced && it.software.is_some());
        brokers.map(|(id, _)| *id).collect()
    }

    /// Connects to these nodes, and records which program each runs. Returns the connections.
    async fn identify(
        &mut self,
        addresses: Vec<(i32, String)>,
        security: &ConnectionSecurity,
    ) -> Vec<Peer> {
        let mut peers = Vec::new();
        for (id, connected) in connect(addresses, security).await {
            let node = self.cluster.node(id);
            match connected {
                Ok(peer) => {
                    node.software = Some(NodeSoftware::of(peer.versions()));
                    node.is_controller |= node.part().is_some();
                    peers.push(peer);
                }
                Err(why) => node.failure = Some(why),
            }
        }
        peers
    }

    fn note_partitions(&mut self, metadata: &MetadataResponse) {
        let cluster = &mut self.cluster;
        for topic in &metadata.topics {
            let name = topic.name.as_ref().map(|it| it.to_string()).unwrap_or_default();
            for it in &topic.partitions {
                let is_short = it.isr_nodes.len() < it.replica_nodes.len();
                if is_short || it.leader_id.0 < 0 || !it.offline_replicas.is_empty() {
                    cluster.under_replicated.push(format!("{name}-{}", it.partition_index));
                }
            }
            let counts = topic.partitions.iter().map(|it| it.replica_nodes.len());
            cluster.topics.entry(name).or_default().replica_count = counts.min().unwrap_or(0);
        }
        cluster.under_replicated.sort();
    }

    /// Adds the fenced brokers. Apache Kafka 3.9 does not list them, so each broker that has replicas and is missing from the metadata
    /// counts as fenced too.
    async fn read_fenced_brokers(&mut self, metadata: &MetadataResponse) -> Result<(), Error> {
        let partitions = metadata.topics.iter().flat_map(|it| &it.partitions);
        let mut ids: BTreeSet<i32> =
            partitions.flat_map(|it| &it.replica_nodes).map(|id| id.0).collect();
        if 2 <= self.client.version::<DescribeClusterRequest>(2).await? {
            let request = DescribeClusterRequest::default().with_include_fenced_brokers(true);
            let response = self.client.describe_cluster(&request).await?;
            ids.extend(response.brokers.iter().map(|it| it.broker_id.0));
        }
        for id in ids {
            let node = self.cluster.node(id);
            node.is_fenced = !node.is_broker;
            node.is_broker = true;
        }
        Ok(())
    }

    async fn read_log_dirs(&mut self, id: i32) -> Result<(), Error> {
        let request = DescribeLogDirsRequest::default().with_topics(None);
        let response = self.client.at(id, 4, &request).await?;
        refused(response.error_code, None)?;
        let mut unlisted = BTreeSet::new();
        for dir in &response.results {
            if dir.error_code != 0 {
                self.cluster.node(id).offline_dirs.push(dir.log_dir.to_string());
            }
            for topic in &dir.topics {
                let name = topic.name.as_str();
                let moving = topic.partitions.iter().filter(|it| it.is_future_key);
                self.cluster
                    .moving
                    .extend(moving.map(|it| format!("{name}-{}", it.partition_index)));
                if !topic.partitions.is_empty()
                    && name != TOPIC
                    && !self.cluster.topics.contains_key(name)
                {
                    unlisted.insert(name);
                }
            }
        }
        if unlisted.is_empty() {
            return Ok(());
        }
        // Metadata leaves out the topics that the client may not describe. A request by name tells them from new or deleted ones.
        let unlisted: Vec<&str> = unlisted.into_iter().collect();
        let topics = self.client.metadata(Some(&unlisted)).await?.topics;
        let denied = ErrorCode::TopicAuthorizationFailed.code();
        if topics.iter().any(|it| it.error_code == denied) {
            let read = refused(denied, None).map_err(Error::from);
            self.note("some topics", Some(id), "DESCRIBE on all topics", read);
        }
        Ok(())
    }

    async fn read_quorum(&mut self, peer: &mut Peer) -> Result<(), Error> {
        let response = call(peer, 2, &quorum::describe_request()).await?;
        refused(response.error_code, response.error_message.as_ref())?;
        let mut partitions = response.topics.iter().flat_map(|it| &it.partitions);
        let quorum = partitions.next().ok_or_else(client::unknown_partition)?;
        refused(quorum.error_code, None)?;
        let voters = &quorum.current_voters;
        let leader = voters.iter().find(|it| it.replica_id == quorum.leader_id);
        let leader = leader.ok_or_else(client::leaderless)?;

        let cluster = &mut self.cluster;
        cluster.leader = Some((quorum.leader_id.0, quorum.leader_epoch));
        cluster.is_dynamic = voters.iter().any(|it| !it.replica_directory_id.is_nil());
        // The leader's own timestamp is the current time on its clock.
        let since = |time: i64| match time {
            ..0 => i64::MAX,
            time => leader.last_caught_up_timestamp.saturating_sub(time),
        };
        for state in quorum.observers.iter().chain(voters) {
            let progress = MetadataLag {
                lag: leader.log_end_offset.saturating_sub(state.log_end_offset).max(0),
                silent_ms: since(state.last_fetch_timestamp),
                behind_ms: since(state.last_caught_up_timestamp),
            };
            let is_voter = voters.iter().any(|it| it.replica_id == state.replica_id);
            if is_voter || 0 <= state.replica_id.0 && progress.silent_ms < OBSERVER_GONE_MS {
                let node = cluster.node(state.replica_id.0);
                node.is_voter = is_voter;
                node.is_controller |= is_voter || !node.is_broker;
                node.progress = (0 <= state.log_end_offset).then_some(progress);
            }
        }
        for it in &response.nodes {
            if let Some(node) = cluster.nodes.get_mut(&it.node_id.0) {
                let listener = it.listeners.first();
                node.controller_address = listener.map(|it| address(&it.host, it.port.into()));
            }
        }
        Ok(())
    }

    /// Reads from the brokers' settings which of them are controllers, and the voters of a static quorum without a leader. Returns
    /// the controllers' addresses in those settings. A failure only leaves these facts unknown.
    async fn read_roles(&mut self) -> BTreeSet<String> {
        let mut servers = BTreeSet::new();
        for id in self.responding_brokers() {
            let node = self.cluster.node(id);
            if (node.is_voter || node.runs_sordini()) && self.cluster.leader.is_some() {
                continue;
            }
            let Ok(entries) = self.describe_broker(id).await else {
                continue;
            };
            let node = self.cluster.node(id);
            node.is_controller |=
                words(value(&entries, "process.roles")).any(|it| it == "controller");
            node.is_only_broker = !node.is_controller;
            let listed = words(value(&entries, "controller.quorum.bootstrap.servers"));
            servers.extend(listed.map(str::to_owned));
            let voters = words(value(&entries, "controller.quorum.voters"));
            for (id, address) in voters.filter_map(|it| it.split_once('@')) {
                servers.insert(address.to_owned());
                // The list counts only for a static quorum. A dynamic one ignores it, so it may be out of date.
                if let (Ok(id), None, false) =
                    (id.parse(), self.cluster.leader, self.cluster.is_dynamic)
                {
                    self.note_voter(id).controller_address = Some(address.to_owned());
                }
            }
        }
        servers
    }

    fn note_voter(&mut self, id: i32) -> &mut NodeFacts {
        self.cluster.are_voters_unknown = false;
        let node = self.cluster.node(id);
        node.is_voter = true;
        node.is_controller = true;
        node
    }

    /// Adds the facts that DescribeQuorum has not given: the addresses of observers, and the voters if there is no leader. Every controller
    /// knows the registered controllers, and every node of sordini knows the voters of a dynamic quorum.
    async fn find_controllers(
        &mut self,
        mut servers: BTreeSet<String>,
        brokers: &[Peer],
        security: &ConnectionSecurity,
    ) {
        let nodes = self.cluster.nodes.values();
        servers.extend(nodes.filter_map(|it| it.controller_address.clone()));
        let connected = connect((0..).zip(servers).collect(), security).await;
        let mut peers: Vec<Peer> = connected.into_iter().filter_map(|it| it.1.ok()).collect();

        let responses = brokers.iter().chain(&peers).map(Peer::versions);
        let told =
            responses.filter_map(|it| Some((it.finalized_features_epoch, program::voters(it)?)));
        if let Some((_, newest)) = told.max().filter(|_| self.cluster.leader.is_none()) {
            for id in newest {
                self.note_voter(id);
            }
        }

        let mut registered = BTreeMap::new();
        let mut read = Ok(());
        for peer in &mut peers {
            match registered_controllers(peer, &self.cluster.id).await {
                Ok(found) => registered.extend(found),
                Err(err) => read = Err(err),
            }
        }
        let is_complete = !self.cluster.are_voters_unknown;
        let mut unlisted = Vec::new();
        for (id, address) in registered {
            let known = self.cluster.nodes.get(&id);
            if !is_complete || known.is_some_and(|it| it.is_controller) {
                let node = self.cluster.node(id);
                if !node.is_only_broker {
                    node.is_controller = true;
                    node.controller_address.get_or_insert(address);
                }
            } else if known.is_none() {
                unlisted.push((id, address));
            }
        }
        // A registration outlives its controller, so it counts only if its address responds and is not another node's.
        for (id, connected) in connect(unlisted, security).await {
            let Ok(peer) = connected else { continue };
            let address = Some(peer.address().to_owned());
            let mut nodes = self.cluster.nodes.values();
            if nodes.all(|it| it.controller_address != address) {
                let node = self.cluster.node(id);
                node.is_controller = true;
                node.controller_address = address;
                node.software = Some(NodeSoftware::of(peer.versions()));
            }
        }
        if let Err(err) = read {
            let nodes = self.cluster.nodes.values_mut();
            for node in nodes.filter(|it| !it.is_broker && it.controller_address.is_none()) {
                node.failure = Some(format!(
                    "DescribeCluster, which needs ALTER on the cluster, has not told its address ({err})"
                ));
            }
        }
    }

    async fn read_reassignments(&mut self, peer: &mut Peer) -> Result<(), Error> {
        let request = ListPartitionReassignmentsRequest::default().with_topics(None);
        let response = call(peer, 0, &request).await?;
        refused(response.error_code, response.error_message.as_ref())?;
        for topic in &response.topics {
            let indexes = topic.partitions.iter().map(|it| it.partition_index);
            self.cluster.moving.extend(indexes.map(|it| format!("{}-{it}", topic.name.as_str())));
        }
        Ok(())
    }

    async fn read_broker_settings(&mut self, id: i32) -> Result<(), Error> {
        let entries = self.describe_broker(id).await?;
        for it in entries.iter().flat_map(|entry| &entry.synonyms) {
            let key = it.name.to_string();
            let value = it.value.as_ref().map(|it| it.to_string());
            match (it.source, value) {
                (DYNAMIC_BROKER, value) => _ = self.cluster.node(id).dynamic.insert(key, value),
                (DYNAMIC_DEFAULT_BROKER, value) => {
                    _ = self.cluster.broker_defaults.insert(key, value)
                }
                (STATIC, Some(value)) => _ = self.cluster.node(id).started_with.insert(key, value),
                _ => (),
            }
        }
        let first = |keys: [&str; 2]| {
            keys.map(|key| value(&entries, key)).into_iter().find(|it| !it.is_empty())
        };
        let name = first(["inter.broker.listener.name", "security.inter.broker.protocol"]);
        let listeners = first(["advertised.listeners", "listeners"]).unwrap_or_default();
        let mut listeners = words(listeners).filter_map(|it| it.split_once("://"));
        let found = listeners.find(|it| name.is_some_and(|name| name.eq_ignore_ascii_case(it.0)));
        // An address without a host or a port is left out, because only the broker's registration tells what it has chosen.
        let found = found.filter(|(_, it)| !it.starts_with(':') && !it.ends_with(":0"));
        self.cluster.node(id).inter_broker_address = found.map(|it| it.1.to_owned());
        Ok(())
    }

    async fn describe_broker(
        &mut self,
        id: i32,
    ) -> Result<Vec<DescribeConfigsResourceResult>, Error> {
        let request = client::describe_configs_request(
            ConfigResourceType::Broker.resource(),
            &[id.to_string()],
            None,
        )
        .with_include_synonyms(true);
        let results = self.client.at(id, 4, &request).await?.results;
        let entries: Result<Vec<_>, _> = results.into_iter().map(entries).collect();
        Ok(entries?.concat())
    }

    async fn read_topic_settings(&mut self, names: &[String]) -> Result<(), Error> {
        let mut outcome = Ok(());
        for result in self
            .client
            .any(
                4,
                &client::describe_configs_request(
                    ConfigResourceType::Topic.resource(),
                    names,
                    None,
                ),
            )
            .await?
            .results
        {
            let name = result.resource_name.to_string();
            if result.error_code == ErrorCode::UnknownTopicOrPartition.code() {
                self.cluster.topics.remove(&name);
                continue;
            }
            match (entries(result), self.cluster.topics.get_mut(&name)) {
                (Ok(entries), Some(topic)) => {
                    topic.min_insync_replicas =
                        value(&entries, "min.insync.replicas").parse().unwrap_or(1);
                    let own = entries.iter().filter(|it| it.config_source == DYNAMIC_TOPIC);
                    let pair = |it: &DescribeConfigsResourceResult| {
                        (it.name.to_string(), it.value.as_deref().unwrap_or_default().to_owned())
                    };
                    topic.overrides = own.map(pair).collect();
                }
                (Ok(_), None) => (),
                (Err(err), _) => outcome = Err(err),
            }
        }
        outcome
    }
}

/// Connects to all nodes at once. The results are in the order of the ids.
pub(super) async fn connect(
    addresses: Vec<(i32, String)>,
    security: &ConnectionSecurity,
) -> Vec<(i32, Result<Peer, String>)> {
    let mut connecting = JoinSet::new();
    for (id, address) in addresses {
        let caller = security.caller(CLIENT_ID);
        connecting.spawn(async move {
            let connected = Peer::connect(&address, &caller, TIMEOUT).await;
            (id, connected.map_err(|err| err.to_string()))
        });
    }
    let mut connected = connecting.join_all().await;
    connected.sort_by_key(|(id, _)| *id);
    connected
}

/// Returns the ids and addresses of the controllers that this controller knows, if it belongs to the cluster.
async fn registered_controllers(
    peer: &mut Peer,
    cluster_id: &str,
) -> Result<Vec<(i32, String)>, Error> {
    let request = DescribeClusterRequest::default().with_endpoint_type(CONTROLLERS);
    let response = call(peer, 1, &request).await?;
    refused(response.error_code, response.error_message.as_ref())?;
    let all = response.brokers.iter();
    let own = all.filter(|_| *response.cluster_id == *cluster_id);
    Ok(own.map(|it| (it.broker_id.0, address(&it.host, it.port))).collect())
}

async fn call<R: Request>(peer: &mut Peer, newest: i16, request: &R) -> Result<R::Response, Error> {
    Ok(peer.call(peer.version::<R>(newest)?, request, TIMEOUT).await?)
}

fn entries(result: DescribeConfigsResult) -> Result<Vec<DescribeConfigsResourceResult>, Error> {
    refused(result.error_code, result.error_message.as_ref())?;
    Ok(result.configs)
}

/// Returns the value of `key`, or the empty string if it has none.
fn value<'a>(entries: &'a [DescribeConfigsResourceResult], key: &str) -> &'a str {
    let entry = entries.iter().find(|it| *it.name == *key);
    entry.and_then(|it| it.value.as_deref()).unwrap_or_default()
}

fn address(host: &str, port: i32) -> String {
    if host.contains(':') && !host.starts_with('[') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}
