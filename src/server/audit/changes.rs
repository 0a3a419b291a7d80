//! The changes that each request would make, in the words of the audit log.
//!
//! No secret leaves this file: it reads neither salts nor salted passwords, names a token by its id, and passes every setting through
//! [`audit::setting`].

pub(in crate::server) mod own_calls;

use std::{collections::HashSet, fmt::Display, sync::Arc};

use activity::connection::ConnectionActivity;
use cluster::ResourceKind;
use controller::decisions::recovery::description::{DRY_RUN, NAMED_REPLICA};
use host::{
    process::logging::levels::LogLevel,
    request::{
        Context, ListenerRole, audit,
        audit::{pair, word},
    },
};
use kafka_protocol::{
    messages::{
        BrokerId, ElectLeadersRequest, RequestKind as Req, alter_client_quotas_request::EntryData,
    },
    protocol::StrBytes,
};
use protocol::{api::ApiKey, extensions::tag, request::RequestBody};
use security::acl::{CLUSTER_NAME, Operation, PatternType, Permission, ResourceType};
use storage::properties::encode_uuid;
use uuid::Uuid;

use crate::{
    api::{
        common::{config_resource, tokens},
        incremental_alter_configs::{APPEND, DELETE, SUBTRACT},
    },
    broker::Broker,
    server::own_calls::audited,
};

/// The client ids of tools that reset offsets. The first is the default of Java's `Admin`.
const TOOL_IDS: [&str; 3] = ["adminclient-", "sordini-groups", "sordini-streams-groups"];

/// The change of one resource.
#[derive(Debug)]
pub(in crate::server) struct RequestedChange {
    pub(super) resource_type: &'static str,
    pub(super) resource: StrBytes,
    pub(super) key: ResultKey,
    /// The new values, each with its partition if it belongs to one. Such a value is logged with that partition's outcome.
    pub(super) values: Vec<(Option<i32>, Arc<str>)>,
    /// The values that the change replaces, in the same form.
    pub(super) previous: Vec<(Option<i32>, String)>,
    /// The change applies to partitions, so it is not logged if it names none.
    pub(super) needs_partitions: bool,
}

/// How a response identifies the result of a change.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum ResultKey {
    Name(StrBytes),
    TopicId(Uuid),
    /// The type and the name of a resource with settings.
    Config(i8, StrBytes),
    Position(usize),
}

/// Returns the name of the operation and its changes, or `None` if the request is no administrative change. Also counts the groups that the
/// request describes, for [`is_reset`].
pub(super) fn of(
    broker: &Broker,
    ctx: &Context,
    (api_key, body): (ApiKey, &RequestBody),
    activity: Option<&ConnectionActivity>,
) -> Option<(String, Vec<RequestedChange>)> {
    if let Some(activity) = activity {
        match body {
            RequestBody::Codec(Req::DescribeGroups(req)) => {
                activity.count_described_groups(req.groups.len())
            }
            RequestBody::Codec(Req::ConsumerGroupDescribe(req)) => {
                activity.count_described_groups(req.group_ids.len())
            }
            _ => (),
        }
    }
    if !can_be_change(api_key) {
        return None;
    }
    let changes = match body {
        RequestBody::OwnCall(key, req) => {
            return audited(*key, req).map(|(operation, changes)| (operation.to_owned(), changes));
        }
        RequestBody::Codec(Req::OffsetCommit(req))
            if !is_reset(ctx, req.generation_id_or_member_epoch, activity) =>
        {
            return None;
        }
        RequestBody::Codec(Req::WriteTxnMarkers(req)) if !is_from_coordinator(ctx) => {
            let topics = req.markers.iter().flat_map(|marker| {
                let result = if marker.transaction_result { "commit" } else { "abort" };
                let value = format!("{result} producer {}", marker.producer_id.0);
                let topics = marker.topics.iter();
                topics.map(move |it| {
                    topic(&it.name)
                        .partitions(it.partition_indexes.iter().map(|index| (*index, &value)))
                })
            });
            topics.collect()
        }
        RequestBody::Codec(req) if only_validates(req) => return None,
        RequestBody::Codec(req) => {
            let mut changes = of_codec(broker, ctx, req)?;
            super::previous::add(broker, ctx, req, &mut changes);
            changes
        }
        _ => return None,
    };
    Some((format!("{api_key:?}"), changes))
}

/// Whether a request of this API can be an administrative change. The match names each of Kafka's APIs, so that a new one gets classified.
#[rustfmt::skip]
fn can_be_change(api_key: ApiKey) -> bool {
    use ApiKey::*;
    match api_key {
        AddRaftVoter | AlterClientQuotas | AlterConfigs | AlterPartitionReassignments | AlterReplicaLogDirs | AlterShareGroupOffsets
        | AlterUserScramCredentials | CreateAcls | CreateDelegationToken | CreatePartitions | CreateTopics | DeleteAcls | DeleteGroups
        | DeleteRecords | DeleteShareGroupOffsets | DeleteTopics | ElectLeaders | ExpireDelegationToken | IncrementalAlterConfigs
        | OffsetCommit | OffsetDelete | RemoveRaftVoter | RenewDelegationToken | UnregisterBroker | UnregisterController
        | UpdateFeatures | WriteTxnMarkers => true,

        // The request inside a Console or an Envelope is audited, and the schema registry audits its own changes.
        Console | Envelope | SchemaRegistry => false,

        // These only read. `Host::create_topics` audits the topics that are created on demand.
        ApiVersions | ConsumerGroupDescribe | DescribeAcls | DescribeClientQuotas | DescribeCluster | DescribeConfigs
        | DescribeDelegationToken | DescribeGroups | DescribeLogDirs | DescribeProducers | DescribeQuorum | DescribeShareGroupOffsets
        | DescribeTopicPartitions | DescribeTransactions | DescribeUserScramCredentials | Fetch | FindCoordinator | ListConfigResources
        | ListGroups | ListOffsets | ListPartitionReassignments | ListTransactions | Metadata | OffsetFetch | OffsetForLeaderEpoch
        | ShareGroupDescribe | StreamsGroupDescribe => false,

        // These are the daily work of producers and consumers.
        AddOffsetsToTxn | AddPartitionsToTxn | ConsumerGroupHeartbeat | EndTxn | GetTelemetrySubscriptions | Heartbeat | InitProducerId
        | JoinGroup | LeaveGroup | Produce | PushTelemetry | SaslAuthenticate | SaslHandshake | ShareAcknowledge | ShareFetch
        | ShareGroupHeartbeat | StreamsGroupHeartbeat | StreamsGroupTopologyDescriptionUpdate | SyncGroup | TxnOffsetCommit => false,

        // Only nodes send these.
        AllocateProducerIds | AlterPartition | AssignReplicasToDirs | BeginQuorumEpoch | BrokerHeartbeat | BrokerRegistration
        | ControllerRegistration | DeleteShareGroupState | EndQuorumEpoch | FetchSnapshot | InitializeShareGroupState
        | ReadShareGroupState | ReadShareGroupStateSummary | UpdateRaftVoter | Vote | WriteShareGroupState => false,

        // The table of own calls says which of them are audited.
        own_call => {
            debug_assert!(own_call.is_own_call(), "{own_call:?} is not classified");
            true
        }
    }
}

/// Whether an OffsetCommit is an operator's reset: the commit of a non-member that comes from the console, has a tool's client id, or
/// follows the description of a group on the same connection.
///
/// A consumer that assigns its own partitions also commits as a non-member, but it never describes its group, and every tool does that
/// first. Each description makes only one commit a reset, so an application that describes and commits on one connection has no more
/// commits in the audit log than it has sent descriptions.
fn is_reset(ctx: &Context, generation: i32, activity: Option<&ConnectionActivity>) -> bool {
    let client_id = ctx.client_id.as_deref().unwrap_or_default();
    generation < 0
        && (ctx.is_relayed
            || TOOL_IDS.iter().any(|id| client_id.starts_with(id))
            || activity.is_some_and(ConnectionActivity::take_described_group))
}

/// Whether transaction markers come from a coordinator of sordini or of Apache Kafka, and not from an operator.
fn is_from_coordinator(ctx: &Context) -> bool {
    ctx.node.is_some()
        || ctx.client_id.as_deref().is_some_and(|id| id.ends_with("-txn-marker-sender"))
            && ctx.access.has_cluster(Operation::CLUSTER_ACTION)
}

fn only_validates(req: &Req) -> bool {
    match req {
        Req::AlterClientQuotas(req) => req.validate_only,
        Req::AlterConfigs(req) => req.validate_only,
        Req::CreatePartitions(req) => req.validate_only,
        Req::CreateTopics(req) => req.validate_only,
        Req::ElectLeaders(req) => req.election_type == DRY_RUN,
        Req::IncrementalAlterConfigs(req) => req.validate_only,
        Req::UpdateFeatures(req) => req.validate_only,
        _ => false,
    }
}

#[rustfmt::skip]
fn of_codec(broker: &Broker, ctx: &Context, req: &Req) -> Option<Vec<RequestedChange>> {
    // A request may name a topic by its id. The name must be looked up now, because the topic may be about to go.
    let topic_or_id = |name: Option<&StrBytes>, id: Uuid| match name.filter(|name| !name.is_empty()) {
        Some(name) => topic(name),
        None => {
            let name = broker.image().topic_by_id(id).map_or_else(|| encode_uuid(id), |it| it.name.to_string());
            RequestedChange { key: ResultKey::TopicId(id), ..topic(&name.into()) }
        }
    };
    let token = |hmac: &[u8], key: &str, period_ms: i64| {
        let id = tokens::settings(broker, ctx).and_then(|settings| tokens::find(broker, &settings, hmac));
        vec![RequestedChange::new("token", &id.unwrap_or_default().into()).values([format!("{key}={period_ms}")])]
    };
    Some(match req {
        // Topics.
        Req::CreateTopics(req) => {
            if ctx.node.is_some() && ctx.role == ListenerRole::Controller && req.unknown_tagged_fields.contains_key(&tag::AUDITED) {
                return None;
            }
            each(&req.topics, |it| {
                topic(&it.name)
                    .values(audit::topic_size(it.num_partitions, it.replication_factor))
                    .values(it.assignments.iter().map(|it| format!("{}={}", it.partition_index, replicas(&it.broker_ids))))
                    .values(it.configs.iter().map(|it| setting(config_resource::TOPIC, &it.name, "=", it.value.as_deref())))
            })
        }
        Req::CreatePartitions(req) => each(&req.topics, |it| {
            let assignments = it.assignments.iter().flatten().map(|it| replicas(&it.broker_ids));
            topic(&it.name).values([format!("partitions={}", it.count)]).values(assignments)
        }),
        Req::DeleteTopics(req) if req.topics.is_empty() => each(&req.topic_names, |name| topic(name)),
        Req::DeleteTopics(req) => each(&req.topics, |it| topic_or_id(it.name.as_deref(), it.topic_id)),
        Req::DeleteRecords(req) => each(&req.topics, |it| {
            topic(&it.name).partitions(it.partitions.iter().map(|it| (it.partition_index, it.offset)))
        }),
        Req::ElectLeaders(req) => elections(req),
        Req::AlterPartitionReassignments(req) => each(&req.topics, |it| {
            let target = |ids: Option<&[BrokerId]>| ids.map_or_else(|| "cancel".to_owned(), replicas);
            topic(&it.name).partitions(it.partitions.iter().map(|it| (it.partition_index, target(it.replicas.as_deref()))))
        }),
        Req::AlterReplicaLogDirs(req) => Vec::from_iter(req.dirs.iter().flat_map(|dir| {
            let path: Arc<str> = pair("log.dir", &dir.path).into();
            each(&dir.topics, |it| {
                topic(&it.name).values([Arc::clone(&path)]).partitions(it.partitions.iter().map(|index| (*index, "move")))
            })
        })),

        // Groups.
        Req::DeleteGroups(req) => each(&req.groups_names, |id| RequestedChange::new("group", id)),
        Req::OffsetCommit(req) => each(&req.topics, |it| {
            let offsets = it.partitions.iter().map(|it| (it.partition_index, it.committed_offset));
            topic_or_id(Some(&it.name.0), it.topic_id).in_group(&req.group_id).partitions(offsets)
        }),
        Req::OffsetDelete(req) => each(&req.topics, |it| {
            topic(&it.name).in_group(&req.group_id).partitions(it.partitions.iter().map(|it| (it.partition_index, "delete")))
        }),
        Req::AlterShareGroupOffsets(req) => each(&req.topics, |it| {
            let offsets = it.partitions.iter().map(|it| (it.partition_index, it.start_offset));
            topic(&it.topic_name).in_group(&req.group_id).partitions(offsets)
        }),
        Req::DeleteShareGroupOffsets(req) => each(&req.topics, |it| topic(&it.topic_name).in_group(&req.group_id)),

        // Settings.
        Req::AlterConfigs(req) => each(&req.resources, |it| {
            let kind = it.resource_type;
            let settings = it.configs.iter().map(|it| setting(kind, &it.name, "=", it.value.as_deref()));
            config_change(kind, &it.resource_name).values(settings)
        }),
        Req::IncrementalAlterConfigs(req) => each(&req.resources, |it| {
            let kind = it.resource_type;
            config_change(kind, &it.resource_name).values(it.configs.iter().map(|it| match it.config_operation {
                DELETE => format!("delete {}", word(&it.name)),
                APPEND => setting(kind, &it.name, "+=", it.value.as_deref()),
                SUBTRACT => setting(kind, &it.name, "-=", it.value.as_deref()),
                _ => setting(kind, &it.name, "=", it.value.as_deref()),
            }))
        }),
        Req::AlterClientQuotas(req) => each(&req.entries, quota),
        Req::UpdateFeatures(req) => each(&req.feature_updates, |it| {
            RequestedChange::new("feature", &it.feature).values([format!("level={}", it.max_version_level)])
        }),

        // Security.
        Req::CreateAcls(req) => by_position(&req.creations, |it| {
            let codes = [it.resource_type, it.resource_pattern_type, it.operation, it.permission_type];
            acl(codes, [&it.resource_name, &it.principal, &it.host].map(Some))
        }),
        Req::DeleteAcls(req) => by_position(&req.filters, |it| {
            let codes = [it.resource_type_filter, it.pattern_type_filter, it.operation, it.permission_type];
            acl(codes, [&it.resource_name_filter, &it.principal_filter, &it.host_filter].map(Option::as_ref))
        }),
        Req::AlterUserScramCredentials(req) => {
            let deletions = req.deletions.iter().map(|it| (&it.name, format!("delete {}", mechanism(it.mechanism))));
            let upsertions = req.upsertions.iter().map(|it| {
                (&it.name, format!("set {} with {} iterations", mechanism(it.mechanism), it.iterations))
            });
            deletions.chain(upsertions).map(|(user, value)| RequestedChange::new("user", user).values([value])).collect()
        }
        // Only the response has the token's id and its owner, so `ResponseCodes::read` adds them.
        Req::CreateDelegationToken(req) => {
            let renewers = req.renewers.iter().map(|it| pair("renewer", &format!("{}:{}", it.principal_type, it.principal_name)));
            let lifetime = format!("max.lifetime.ms={}", req.max_lifetime_ms);
            vec![RequestedChange::new("token", &StrBytes::new()).values([lifetime]).values(renewers)]
        }
        Req::RenewDelegationToken(req) => token(&req.hmac, "renew.period.ms", req.renew_period_ms),
        Req::ExpireDelegationToken(req) => token(&req.hmac, "expiry.period.ms", req.expiry_time_period_ms),

        // Nodes.
        Req::UnregisterBroker(req) => vec![node("broker", req.broker_id.0)],
        Req::AddRaftVoter(req) => {
            let listeners = req.listeners.iter().map(|it| pair(&it.name, &format!("{}:{}", it.host, it.port)));
            vec![voter(req.voter_id, req.voter_directory_id).values(listeners)]
        }
        Req::RemoveRaftVoter(req) => vec![voter(req.voter_id, req.voter_directory_id)],
        Req::UnregisterController(req) => vec![node("controller", req.controller_id)],
        _ => return None,
    })
}

fn elections(req: &ElectLeadersRequest) -> Vec<RequestedChange> {
    let replica =
        req.unknown_tagged_fields.get(&tag::UNCLEAN_ELECTION).and_then(|it| it.first_chunk());
    let election = match (req.election_type, replica) {
        (0, _) => "preferred".to_owned(),
        (1, _) => "unclean".to_owned(),
        (NAMED_REPLICA, Some(id)) => format!("unclean replica {}", i32::from_be_bytes(*id)),
        (other, _) => format!("type {other}"),
    };
    match &req.topic_partitions {
        Some(topics) => each(topics, |it| {
            topic(&it.topic).partitions(it.partitions.iter().map(|index| (*index, &election)))
        }),
        None => vec![cluster().values([election])],
    }
}

pub(super) fn config_change(kind: i8, name: &StrBytes) -> RequestedChange {
    let resource_type = match kind {
        config_resource::TOPIC => "topic",
        config_resource::BROKER => "broker",
        config_resource::BROKER_LOGGER => "broker-logger",
        config_resource::CLIENT_METRICS => "client-metrics",
        config_resource::GROUP => "group",
        _ => "unknown",
    };
    RequestedChange {
        key: ResultKey::Config(kind, name.clone()),
        ..RequestedChange::new(resource_type, name)
    }
}

fn setting(kind: i8, name: &str, operator: &str, value: Option<&str>) -> String {
    let Some(kind) = stored_kind(kind) else {
        let level = value.and_then(LogLevel::parse).map_or("[hidden]", LogLevel::name);
        return format!("{}={level}", word(name));
    };
    audit::setting(kind, name, operator, value)
}

/// Returns the kind under which the cluster stores a resource's settings, or `None` for log levels, which it does not store.
pub(super) fn stored_kind(kind: i8) -> Option<ResourceKind> {
    match kind {
        config_resource::BROKER_LOGGER => None,
        config_resource::BROKER => Some(ResourceKind::Broker),
        config_resource::CLIENT_METRICS => Some(ResourceKind::ClientMetrics),
        config_resource::GROUP => Some(ResourceKind::Group),
        _ => Some(ResourceKind::Topic),
    }
}

fn quota(entry: &EntryData) -> RequestedChange {
    let entity = entity(entry.entity.iter().map(|it| (&it.entity_type, &it.entity_name)));
    RequestedChange::new("quota", &entity).values(entry.ops.iter().map(|op| match op.remove {
        true => format!("delete {}", word(&op.key)),
        false => format!("{}={}", word(&op.key), op.value),
    }))
}

/// Names the entity of a quota. The order of its parts does not matter, because Apache Kafka's response may have another.
pub(super) fn entity<'a>(
    parts: impl Iterator<Item = (&'a StrBytes, &'a Option<StrBytes>)>,
) -> StrBytes {
    let parts = parts.map(|(kind, name)| match name {
        Some(name) => pair(kind, name),
        None => format!("{}=[default]", word(kind)),
    });
    let mut parts: Vec<String> = parts.collect();
    parts.sort();
    parts.join(" ").into()
}

/// Describes an ACL, or a filter, whose missing parts match anything.
pub(super) fn acl(
    [resource_type, pattern, operation, permission]: [i8; 4],
    [name, principal, host]: [Option<&StrBytes>; 3],
) -> RequestedChange {
    let or_any = |text: Option<&StrBytes>| text.map_or_else(|| "[any]".to_owned(), |it| word(it));
    let resource =
        format!("{}:{}:{}", ResourceType(resource_type).word(), PatternType(pattern), or_any(name));
    RequestedChange::new("acl", &resource.into()).values([
        format!("principal={}", or_any(principal)),
        format!("host={}", or_any(host)),
        format!("operation={}", Operation(operation)),
        format!("permission={}", Permission(permission)),
    ])
}

fn mechanism(code: i8) -> &'static str {
    match code {
        1 => "SCRAM-SHA-256",
        2 => "SCRAM-SHA-512",
        _ => "UNKNOWN",
    }
}

fn replicas(ids: &[BrokerId]) -> String {
    format!("{:?}", Vec::from_iter(ids.iter().map(|id| id.0)))
}

pub(super) fn topic(name: &StrBytes) -> RequestedChange {
    RequestedChange::new("topic", name)
}

fn cluster() -> RequestedChange {
    RequestedChange::new("cluster", &StrBytes::from_static_str(CLUSTER_NAME))
}

fn node(role: &'static str, id: i32) -> RequestedChange {
    RequestedChange::new(role, &id.to_string().into())
}

fn voter(id: i32, directory: Uuid) -> RequestedChange {
    node("controller", id).values([format!("directory.id={}", encode_uuid(directory))])
}

fn each<T>(items: &[T], change: impl Fn(&T) -> RequestedChange) -> Vec<RequestedChange> {
    items.iter().map(change).collect()
}

/// Like [`each`], for a response that has its results in the order of the request.
fn by_position<T>(items: &[T], change: impl Fn(&T) -> RequestedChange) -> Vec<RequestedChange> {
    let items = items.iter().enumerate();
    items
        .map(|(at, item)| RequestedChange { key: ResultKey::Position(at), ..change(item) })
        .collect()
}

impl RequestedChange {
    fn new(resource_type: &'static str, resource: &StrBytes) -> Self {
        let key = ResultKey::Name(resource.clone());
        Self {
            resource_type,
            resource: resource.clone(),
            key,
            values: Vec::new(),
            previous: Vec::new(),
            needs_partitions: false,
        }
    }

    fn values(mut self, values: impl IntoIterator<Item = impl Into<Arc<str>>>) -> Self {
        self.values.extend(values.into_iter().map(|value| (None, value.into())));
        self
    }

    /// Adds `partition=value` for each partition.
    pub(super) fn partitions(mut self, values: impl Iterator<Item = (i32, impl Display)>) -> Self {
        self.values
            .extend(values.map(|(index, value)| (Some(index), format!("{index}={value}").into())));
        self.needs_partitions = true;
        self
    }

    /// Returns the previous values that belong into one line with `values`, which may lack the partitions with another outcome.
    pub(super) fn previous_of(&self, values: &[String]) -> Vec<String> {
        let indexes = values.iter().filter_map(|it| it.split_once('=')?.0.parse().ok());
        let indexes: HashSet<i32> = indexes.collect();
        let own = self.previous.iter().filter(|(at, _)| at.is_none_or(|it| indexes.contains(&it)));
        own.map(|(_, value)| value.clone()).collect()
    }

    /// Turns the change of a topic into that of a group's offsets in the topic.
    fn in_group(self, id: &StrBytes) -> Self {
        let topic = pair("topic", &self.resource);
        Self { resource_type: "group", resource: id.clone(), ..self }.values([topic])
    }
}
