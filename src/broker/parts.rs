//! The construction of a [`Broker`] from the parts that a node opens at startup.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex, OnceLock, atomic::AtomicI64},
};

use arc_swap::ArcSwap;
use config::{Compression, Config, TopicConfig};
use coordinator::group::stats::Stats;
use network::oauth::jwks;
use replication::{partition, partitions::Partitions};
use security::acl::access::Authorization;
use storage::directory::Directory;
use tokio::sync::{Semaphore, watch};

use super::{
    Broker, Contact, Link,
    certificates::Certificates,
    cleaner::Cleaner,
    connections::Connections,
    coordinators::{
        self, regex_resolver::RegexResolver, runtime::Host, transactions::Transactions,
    },
    departures::Departures,
    fetch_sessions::FetchSessions,
    following::fetchers,
    history::History,
    isr::IsrUpdates,
    listeners::Listeners,
    outgoing::Outgoing,
    peers::Peers,
    producer_ids::ProducerIds,
    registry::Registry,
    share,
    tiering::RemoteStorage,
    witness::Witness,
};
use crate::{metrics::Metrics, process::log_throttle::LogThrottle, request::quotas::Quotas};

/// Partitions that all fetch sessions together may remember. A partition costs about 200 bytes.
const SESSION_PARTITIONS_MAX: usize = 1_000_000;

pub(crate) struct Parts {
    /// Without dynamic changes.
    pub(crate) config: Config,
    /// The configuration in force, which a controller in this process reads too.
    pub(crate) shared_config: Arc<ArcSwap<Config>>,
    pub(crate) link: Link,
    pub(crate) directories: Vec<Arc<Directory>>,
    /// The log directories that could not be opened.
    pub(crate) unusable: Vec<PathBuf>,
    pub(crate) certificates: Certificates,
    pub(crate) keys: jwks::Readers,
    pub(crate) outgoing: Outgoing,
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
    pub(crate) fn new(parts: Parts, now: i64) -> Result<Arc<Self>, storage::error::Error> {
        let Parts {
            config,
            shared_config,
            link,
            directories,
            unusable,
            certificates,
            keys,
            outgoing,
            listeners,
            connections,
            remote_storage,
            metrics,
            stopping,
        } = parts;
        let config_of = {
            let config = Arc::clone(&shared_config);
            move |overrides: &BTreeMap<String, String>| {
                partition_config(config.load().topic(overrides))
            }
        };
        let epoch = Arc::new(AtomicI64::new(-1));
        let partitions = Partitions::new(
            config.node_id,
            directories,
            unusable,
            config.num_recovery_threads_per_data_dir,
            Box::new(config_of),
            fetchers(&config, &epoch, &link, &outgoing.brokers),
            now,
        )?;
        let partitions = Arc::new(partitions);
        let host = || Host {
            node_id: config.node_id,
            partitions: Arc::clone(&partitions),
            config: Arc::clone(&shared_config),
            image: {
                let images = link.watch();
                Box::new(move || Arc::clone(&images.borrow()))
            },
        };
        let group_stats = Arc::new(Stats::default());
        // The broker runs its coordinators' tasks, but is built after them.
        let done_by = Arc::new(OnceLock::new());
        let groups = coordinators::groups(host(), &group_stats, &done_by);
        let transactions = coordinators::transactions(host(), &done_by);
        // The session that counts is in the controller's file, and may be longer than the one here.
        let session = config.broker_session_timeout;
        let contact = Arc::new(Contact::new(
            session.max(2 * config.broker_heartbeat_interval),
        ));
        let share_coordinators = coordinators::shares(host());
        let sessions_max = config.share.max_share_sessions;
        let broker = Arc::new(Self {
            node_id: config.node_id,
            epoch,
            departures: Departures::default(),
            contact: Arc::clone(&contact),
            witness: Witness::new(config.node_id, &outgoing.brokers, Arc::clone(&contact)),
            fetch_sessions: Mutex::new(FetchSessions::new(
                config.max_incremental_fetch_session_cache_slots,
                SESSION_PARTITIONS_MAX,
            )),
            isr_updates: IsrUpdates::default(),
            leader_throttle: Mutex::new(config.fetching.throttle()),
            quotas: Arc::new(Quotas::new(config.quotas)),
            certificates,
            keys,
            listeners,
            connections: Arc::new(connections),
            regex_resolver: RegexResolver::new(config.groups.background_threads),
            config: shared_config,
            peers: Peers::new(config.node_id, &outgoing.brokers),
            authorization: Authorization::new(config.authorizer.clone()),
            fixed_config: config,
            overrides: Mutex::default(),
            link,
            partitions,
            groups: Arc::new(groups),
            group_stats,
            transactions: Transactions::new(transactions, contact),
            shares: share::Shares::new(share_coordinators, sessions_max, SESSION_PARTITIONS_MAX),
            remote_storage: remote_storage.map(Arc::new),
            registry: Registry::default(),
            scans: Arc::new(Semaphore::new(2)),
            producer_ids: ProducerIds::default(),
            log_throttle: LogThrottle::default(),
            clients_faults: LogThrottle::default(),
            refusals: Mutex::default(),
            events: Arc::default(),
            metrics,
            cleaner: Cleaner::default(),
            history: History::default(),
            wants_shutdown: false.into(),
            stopping,
            failed: watch::Sender::new(None),
        });
        // Nothing is coordinated yet, and so there is nothing to be done either.
        let _ = done_by.set(Arc::downgrade(&broker));
        Ok(broker)
    }
}

/// The part of a topic's configuration that partitions need.
fn partition_config(config: TopicConfig) -> partition::Config {
    partition::Config {
        rules: replication::admission::Rules {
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
        min_insync_replicas: config.min_insync_replicas,
        log: config.log,
    }
}
