//! The query for the settings that all brokers should agree on.
//!
//! These are the settings that decide how a topic, a group or a client is treated, and whose value is that of whichever node happens to be
//! the leader, the coordinator or the controller. A node's addresses, directories, threads and buffers may differ on purpose.

use std::collections::BTreeMap;

use cluster::ResourceKind;
use config::Config;
use console::reports::{QueryResult, status::SharedSettingsQuery};
use security::acl::Operation;

use super::{QueryCall, require};

/// The keys beside the defaults of topics and of groups.
const KEYS: [&str; 18] = [
    "allow.everyone.if.no.acl.found",
    "authorizer.class.name",
    "auto.create.topics.enable",
    "auto.leader.rebalance.enable",
    "broker.session.timeout.ms",
    "default.replication.factor",
    "delete.topic.enable",
    "group.max.session.timeout.ms",
    "group.min.session.timeout.ms",
    "inter.broker.listener.name",
    "num.partitions",
    "offsets.retention.minutes",
    "sordini.deleted.topic.retention.ms",
    "sordini.max.partitions",
    "sordini.min.replication.factor",
    "super.users",
    "transaction.max.timeout.ms",
    "transactional.id.expiration.ms",
];

pub(super) async fn handle(
    call: QueryCall<'_>,
    _: SharedSettingsQuery,
) -> QueryResult<BTreeMap<String, String>> {
    let is_allowed = call.ctx.access.has_cluster(Operation::DESCRIBE_CONFIGS);
    require(is_allowed, "DESCRIBE_CONFIGS on the cluster")?;
    let config = call.broker.config();
    let mut settings = BTreeMap::new();
    for (name, value, _) in config.effective().into_iter().filter(|it| KEYS.contains(&it.0)) {
        // The order of the super users has no meaning.
        let mut parts = Vec::from_iter(value.split(';').map(str::trim));
        parts.sort_unstable();
        settings.insert(name.to_owned(), parts.join(";"));
    }
    // A default is compared as a topic gets it, so `log.retention.hours=1` equals `log.retention.ms=3600000`.
    let none = BTreeMap::new();
    for (kind, entries) in [
        (ResourceKind::Topic, config.describe_topic(&none)),
        (ResourceKind::Group, config.describe_group(&none)),
    ] {
        settings.extend(
            entries.into_iter().filter_map(|it| {
                Some((Config::key(kind, &it.name)?.broker?.to_owned(), it.value?))
            }),
        );
    }
    Ok(settings)
}
