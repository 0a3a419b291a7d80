//! The construction of a [`Broker`] from the parts that a node opens at startup.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, atomic::AtomicI64},
};

use arc_swap::ArcSwap;
use config::{Compression, Config, TopicSettings};
use host::{
    ControllerLink, Host, metrics::Metrics, process::log_throttle::LogThrottle,
    request::quotas::ClientQuotas,
};
use network::oauth::jwks;
use parking_lot::Mutex;
use replication::{partition, partitions::Partitions};
use storage::directory::Directory;
use tiering::RemoteStorage;
use tokio::sync::watch;

use super::{
    Broker,
    budget::MemoryBudget,
    cleaner::Cleaner,
    fetch_sessions::FetchSessions,
    fetchers::fetchers,
    isr::IsrUpdates,
    listeners::{
        Listeners, certificates::Certificates, connections::Connections, outgoing::OutgoingSecurity,
    },
    membership::Membership,
};
use crate::services::Services;

/// The most partitions that all fetch sessions together may have. A partition costs about 200 bytes.
const SESSION_PARTITIONS_MAX: usize = 1_000_000;

/// The resources that a node opens at startup, from which it builds its [`Broker`].
pub(crate) struct BrokerParts {
    /// The configuration in force, which a controller in this process reads too.
    pub(crate) config: Arc<ArcSwap<Config>>,
    pub(crate) link: ControllerLink,
    pub(crate) directories: Vec<Arc<Directory>>,
    /// The log directories that could not be opened.
    pub(crate) unusable: Vec<PathBuf>,
    pub(crate) certificates: Arc<Certificates>,
    pub(crate) keys: jwks::KeyRefreshTasks,
    pub(crate) outgoing: OutgoingSecurity,
    pub(crate) listeners: Listeners,
    pub(crate) connections: Connections,
    pub(crate) remote_storage: Option<RemoteStorage>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) stopping: watch::Sender<bool>,
}

impl Broker {
    /// Returns a broker that is not registered and has no open log. `now` is in milliseconds since the epoch.
    ///
    /// # Errors
    /// If the log directories cannot be listed, or contradict each other.
    pub(crate) fn new(parts: BrokerParts, now: i64) -> Result<Arc<Self>, storage::error::Error> {
        let config = parts.config.load_full();
        let config_of = {
            let config = Arc::clone(&parts.config);
            move |overrides: &BTreeMap<String, String>| {
                let config = config.load();
                partition_settings(config.topic_settings(overrides), config.static_min_isr())
            }
        };
        let epoch = Arc::new(AtomicI64::new(-1));
        let partitions = Partitions::load(
            config.node_id,
            parts.directories,
            parts.unusable,
            config.num_recovery_threads_per_data_dir,
            Box::new(config_of),
            fetchers(&parts.config, &epoch, parts.link.router(), &parts.outgoing.brokers),
            now,
        )?;
        partitions.limit_relocations(super::dynamic_config::relocation_rate(&config));
        let host = Arc::new(Host::new(
            parts.config,
            epoch,
            parts.link,
            partitions,
            parts.metrics,
            parts.stopping,
        ));
        Ok(Arc::new(Self {
            services: Arc::new(Services::new(&host, parts.remote_storage)),
            membership: Membership::new(&host, &parts.outgoing.brokers),
            host,
            overrides: Mutex::default(),
            certificates: parts.certificates,
            keys: parts.keys,
            listeners: parts.listeners,
            connections: Arc::new(parts.connections),
            quotas: Arc::new(ClientQuotas::new(config.quotas)),
            budget: MemoryBudget::of(&config),
            fetch_sessions: FetchSessions::new(
                config.max_incremental_fetch_session_cache_slots,
                protocol::memory::scaled(SESSION_PARTITIONS_MAX),
            ),
            isr_updates: IsrUpdates::default(),
            leader_throttle: Mutex::new(config.fetching.throttle()),
            cleaner: Cleaner::default(),
            client_faults: LogThrottle::default(),
            refusals: Mutex::default(),
            address_warnings: Mutex::default(),
            probes: Default::default(),
        }))
    }
}

/// The part of a topic's configuration that partitions need.
fn partition_settings(
    config: TopicSettings,
    min_isr: cluster::MinIsr,
) -> partition::PartitionSettings {
    partition::PartitionSettings {
        rules: replication::admission::AdmissionRules {
            max_message_bytes: config.max_message_bytes,
            max_decompressed_bytes: config.max_decompressed_message_bytes,
            timestamp_type: config.message_timestamp_type,
            timestamp_before_max_ms: config.message_timestamp_before_max_ms,
            timestamp_after_max_ms: config.message_timestamp_after_max_ms,
            compression: match config.compression_type {
                Compression::Producer => None,
                Compression::Codec(codec, level) => Some((codec, level)),
            },
            keys_required: config.log.compact,
            schema_validation: config.schema_validation,
        },
        min_isr,
        flushes_single_replica: config.flushes_single_replica,
        log: config.log,
    }
}
