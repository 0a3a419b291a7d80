//! What the sender of a Fetch may read, and how much of it.

use kafka_protocol::messages::FetchRequest;
use protocol::{error::ErrorCode, extensions::tag};
use replication::{
    partition::{Isolation, Source},
    replica::sender::Follower,
};
use security::acl::{
    Operation,
    access::{Access, Forbidden},
};

use super::{read_replica, replica};
use crate::{broker::Broker, request::Context};

/// First version in which consumers name their rack, and may fetch from a follower.
const RACKS: i16 = 11;

pub(super) struct Limits {
    pub(super) min_bytes: usize,
    pub(super) max_bytes: usize,
    pub(super) isolation: Isolation,
    pub(super) follower: Option<Follower>,
    /// The sender is a follower from which consumers may read.
    pub(super) follower_serves: bool,
    /// The sender is another node, whose reads do not queue behind those of clients.
    pub(super) is_node: bool,
    /// The sender is a broker that repairs its own log.
    pub(super) is_repair: bool,
    /// Where the batches end that such a broker copies.
    pub(super) repair_end: Option<i64>,
    /// The sender is a consumer, which has no use for the batches that compaction has emptied.
    pub(super) skips_empty_batches: bool,
    pub(super) source: Source,
    /// The brokers in the consumer's rack, which are candidates for the preferred read replica.
    pub(super) brokers_in_rack: Vec<i32>,
    pub(super) readable: Readable,
    /// When the request arrived, in ms since the Unix epoch.
    pub(super) now: i64,
}

impl Limits {
    pub(super) fn of(broker: &Broker, ctx: &Context, req: &FetchRequest) -> Self {
        let max_bytes = usize::try_from(req.max_bytes).unwrap_or(0);
        let follower =
            replica(ctx.version, req).map(|(id, epoch)| Follower::new(&broker.image(), id, epoch));
        let max_bytes = max_bytes.min(broker.config().fetch_max_bytes);
        // A response larger than the quota allows would be withheld every time.
        let quota = ctx.usage.as_ref().filter(|_| follower.is_none());
        let quota_max = quota.and_then(|usage| usage.fetch_max());
        let max_bytes = max_bytes.min(quota_max.unwrap_or(max_bytes));
        let repair = req.unknown_tagged_fields.get(&tag::REPAIR);
        let repair = repair.filter(|_| ctx.access.has_cluster(Operation::CLUSTER_ACTION));
        let is_repair = repair.is_some();
        Self {
            is_node: ctx.node.is_some(),
            is_repair,
            repair_end: repair.and_then(|it| Some(i64::from_be_bytes(*it.first_chunk()?))),
            skips_empty_batches: follower.is_none()
                && !is_repair
                && !req.unknown_tagged_fields.contains_key(&tag::EMPTY_BATCHES),
            min_bytes: usize::try_from(req.min_bytes).map_or(0, |min| min.min(max_bytes)),
            max_bytes,
            isolation: match req.isolation_level {
                _ if follower.is_some() => Isolation::LogEnd,
                0 => Isolation::ReadUncommitted,
                _ => Isolation::ReadCommitted,
            },
            follower,
            follower_serves: follower.is_some() && broker.fixed_config().reads_in_rack,
            source: match follower {
                None if RACKS <= ctx.version => Source::AnyReplica,
                _ => Source::Leader,
            },
            brokers_in_rack: match follower {
                None => read_replica::brokers_in_rack(broker, &ctx.listener, &req.rack_id),
                Some(_) => Vec::new(),
            },
            readable: match follower {
                None if is_repair => Readable::All,
                None => Readable::Some(ctx.access.clone()),
                Some(_) => match ctx.access.cluster(Operation::CLUSTER_ACTION) {
                    Ok(()) => Readable::All,
                    Err(_) => Readable::None,
                },
            },
            now: ctx.now,
        }
    }
}

/// Which topics the sender may read.
pub(super) enum Readable {
    /// The sender is a broker with the CLUSTER_ACTION permission.
    All,
    /// The sender names a replica id, and lacks that permission.
    None,
    Some(Access),
}

impl Readable {
    pub(super) fn check(&self, topic: &str) -> Result<(), Forbidden> {
        match self {
            Self::All => Ok(()),
            Self::None => Err(Forbidden(ErrorCode::TopicAuthorizationFailed)),
            Self::Some(access) => access.topic(Operation::READ, topic),
        }
    }
}
