//! The parameters of a Fetch that hold for all of its partitions: the kind of sender, its permissions and its limits.

use host::request::Context;
use kafka_protocol::messages::FetchRequest;
use protocol::{error::ErrorCode, extensions::tag as tagged_field};
use replication::{
    partition::{FetchIsolation, ReadSource},
    replica::sender::FetchingReplica,
};
use security::acl::{
    Operation,
    access::{NotAuthorized, RequestAccess},
};

use super::{read_replica, replica_id_and_epoch};
use crate::broker::Broker;

/// The first version in which consumers name their rack, and may fetch from a follower.
const RACK_ID_VERSION: i16 = 11;

pub(super) struct FetchParams {
    pub(super) min_bytes: usize,
    pub(super) max_bytes: usize,
    pub(super) isolation: FetchIsolation,
    pub(super) follower: Option<FetchingReplica>,
    /// The sender is a follower from which consumers may read.
    pub(super) follower_serves_consumers: bool,
    /// The sender is another node, whose reads do not queue behind those of clients.
    pub(super) is_node: bool,
    /// The sender is a broker that repairs its own log.
    pub(super) is_repair: bool,
    /// The end offset of the range that a repairing broker wants to copy.
    pub(super) repair_end_offset: Option<i64>,
    /// The sender is a consumer, which has no use for the batches that compaction has emptied.
    pub(super) skips_empty_batches: bool,
    /// The request has a version that kafka-go or rskafka may send. After a response of only an empty batch, kafka-go goes back to offset
    /// 1, and rskafka repeats its request without a pause.
    pub(super) may_misread_empty_batch: bool,
    /// The replicas that may serve the request.
    pub(super) source: ReadSource,
    /// The brokers in the consumer's rack, which are candidates for the preferred read replica.
    pub(super) brokers_in_rack: Vec<i32>,
    pub(super) readable_topics: ReadableTopics,
    /// The time at which the request arrived, in ms since the Unix epoch.
    pub(super) now_ms: i64,
}

/// The latest version of Fetch that the `Reader` of kafka-go 0.4.51 sends.
const KAFKA_GO_VERSION_MAX: i16 = 10;

impl FetchParams {
    pub(super) fn new(broker: &Broker, ctx: &Context, req: &FetchRequest) -> Self {
        let follower = replica_id_and_epoch(ctx.version, req)
            .map(|(id, epoch)| FetchingReplica::new(&broker.image(), id, epoch));
        // A response larger than the quota allows would be withheld every time.
        let quota_max = ctx.usage.as_ref().and_then(|usage| usage.fetch_max());
        let max_bytes = usize::try_from(req.max_bytes)
            .unwrap_or(0)
            .min(broker.config().fetch_max_bytes)
            .min(quota_max.unwrap_or(usize::MAX));
        let repair = req
            .unknown_tagged_fields
            .get(&tagged_field::REPAIR)
            .filter(|_| ctx.access.has_cluster(Operation::CLUSTER_ACTION));
        let is_repair = repair.is_some();
        Self {
            is_node: ctx.node.is_some(),
            is_repair,
            repair_end_offset: repair
                .and_then(|field| Some(i64::from_be_bytes(*field.first_chunk()?))),
            skips_empty_batches: follower.is_none()
                && !is_repair
                && !req.unknown_tagged_fields.contains_key(&tagged_field::EMPTY_BATCHES),
            may_misread_empty_batch: ctx.version <= KAFKA_GO_VERSION_MAX,
            min_bytes: usize::try_from(req.min_bytes).map_or(0, |min| min.min(max_bytes)),
            max_bytes,
            isolation: match req.isolation_level {
                _ if follower.is_some() => FetchIsolation::LogEnd,
                0 => FetchIsolation::ReadUncommitted,
                _ => FetchIsolation::ReadCommitted,
            },
            follower,
            follower_serves_consumers: follower.is_some() && broker.fixed_config().reads_in_rack,
            source: match follower {
                None if RACK_ID_VERSION <= ctx.version => ReadSource::AnyReplica,
                _ => ReadSource::Leader,
            },
            brokers_in_rack: match follower {
                None => read_replica::brokers_in_rack(broker, &ctx.listener, &req.rack_id),
                Some(_) => Vec::new(),
            },
            readable_topics: match follower {
                None if is_repair => ReadableTopics::All,
                None => ReadableTopics::ByAcls(ctx.access.clone()),
                Some(_) => match ctx.access.cluster(Operation::CLUSTER_ACTION) {
                    Ok(()) => ReadableTopics::All,
                    Err(_) => ReadableTopics::None,
                },
            },
            now_ms: ctx.now,
        }
    }
}

/// The topics that the sender may read.
pub(super) enum ReadableTopics {
    /// The sender is a broker with the CLUSTER_ACTION permission.
    All,
    /// The sender names a replica id, and lacks that permission.
    None,
    /// The sender is a client, whose ACLs decide for each topic.
    ByAcls(RequestAccess),
}

impl ReadableTopics {
    pub(super) fn check(&self, topic: &str) -> Result<(), NotAuthorized> {
        match self {
            Self::All => Ok(()),
            Self::None => Err(NotAuthorized(ErrorCode::TopicAuthorizationFailed)),
            Self::ByAcls(access) => access.topic(Operation::READ, topic),
        }
    }
}
