//! The node's configuration: `server.properties`, the environment and `--override`, read into [`Config`].
//!
//! - There are four layers, and the later wins: built-in values, the file, `KAFKA_*` variables, overrides. Those of the
//!   controller's listener and the internal topics are built in only while neither a file nor a variable sets anything.
//! - Above them lie the dynamic layers, which come from the cluster's metadata: the defaults of all brokers, then those of this
//!   one. [`Config::following`] makes a new `Config`, so every `Config` is consistent.
//! - Everything that is wrong is found at once, before anything is opened. A key that is unknown, or known and
//!   without effect here, is a warning: the images of Kafka's users are full of both.
//!
//! `table` has every key with its type, default and range. `describe` builds the entries of DescribeConfigs from them.

mod address;
mod authorizer;
mod balancing;
mod check;
pub mod client_metrics;
mod cluster;
mod console;
mod describe;
mod directories;
mod duration;
mod dynamic;
mod environment;
mod error;
pub mod features;
mod fetching;
mod group;
mod http;
mod initial_controllers;
mod internal_topics;
mod jaas_file;
mod java_options;
mod key;
mod listener_limits;
mod listeners;
mod listing;
mod memory;
mod oauthbearer;
mod open_listeners;
pub mod properties;
mod providers;
mod quotas;
mod registry;
mod resolved_values;
mod sasl;
mod schema_validation;
mod settings;
mod share;
mod sockets;
mod sources;
mod streams;
mod table;
#[cfg(test)]
mod tests;
mod tiering;
mod tls;
pub mod token_credentials;
mod tokens;
mod topic;
mod topic_limits;
mod transaction;
mod unsupported;
mod users;
pub mod zookeeper;

use std::{collections::BTreeMap, net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

pub use address::{Voter, is_loopback};
pub use console::ConsoleConfig;
pub use describe::{Entry, Source, Synonym};
pub use directories::CORDONED_LOG_DIRS;
pub use duration::duration_ms;
pub use dynamic::{IgnoredValue, Layer};
pub use environment::FirstTopic;
pub use error::{ConfigRefusal, Error};
pub use fetching::{ReplicaFetchConfig, is_throttled};
pub use group::{ConsumerGroupConfig, Groups, MigrationPolicy};
pub use http::HttpListener;
pub use initial_controllers::InitialController;
pub use internal_topics::{InternalTopic, TopicChange};
pub use jaas_file::JaasFile;
pub use java_options::java_property;
pub use key::{Key, Kind, Update, Value};
pub use listeners::{Listener, Protocol};
pub use quotas::QuotaWindows;
pub use registry::RegistryConfig;
pub use sasl::{Offer, Sasl};
pub use settings::{Origin, Problem, ZooKeeperQuorum};
pub use share::{OffsetReset, ShareGroupConfig, ShareGroups};
pub use sockets::Sockets;
pub use sources::Sources;
pub use sources::client_properties;
pub use streams::{StreamsGroupConfig, StreamsGroups};
pub use tiering::{RemoteQuota, TieringConfig};
pub use tokens::DelegationTokens;
pub use topic::{Compression, TopicSettings};
pub use transaction::Transactions;
pub use users::Users;

use ::cluster::{ResourceKind, settings::TopicLimits};
use environment::FirstAccount;
use listener_limits::ListenerLimits;
use listeners::Network;
use resolved_values::ResolvedValues;
use security::{
    acl::authorizer::Authorizer, http::AllowedCredentials, sasl::client::SaslCredentials,
};
use settings::{Reader, Settings};

/// The configuration of a node. A field is named after its key, dots as underscores.
#[derive(Debug, Clone)]
pub struct Config {
    pub node_id: i32,
    /// Authorizes the requests to this node. `None` allows everything.
    pub authorizer: Option<Authorizer>,
    /// The value of `CLUSTER_ID`. A directory of another cluster is refused, as by Apache's image.
    pub cluster_id: Option<String>,
    /// `KAFKA_CREATE_TOPICS`
    pub first_topics: Vec<FirstTopic>,
    /// The SCRAM accounts with which a new cluster begins: `KAFKA_CLIENT_USERS`.
    pub first_accounts: Vec<FirstAccount>,
    pub broker_rack: Option<String>,
    /// `replica.selector.class` sends consumers to a replica in their own rack.
    pub reads_in_rack: bool,

    /// Where clients are served; controllers' listeners are not among them.
    pub listeners: Vec<Listener>,
    /// The addresses given to clients. A port of 0 stands for the one that was bound.
    pub advertised_listeners: Vec<Listener>,
    pub controller_listeners: Vec<Listener>,
    pub advertised_controller_listeners: Vec<Listener>,
    pub inter_broker_listener_name: String,
    /// How clients log in, by the names of the listeners where they must.
    pub sasl: BTreeMap<String, Arc<Sasl>>,
    /// This node's credentials for other brokers and for controllers, where their listeners require SASL.
    pub inter_broker_credentials: Option<Arc<SaslCredentials>>,
    pub controller_credentials: Option<Arc<SaslCredentials>>,
    /// `ssl.*`, for each listener with `SSL` or `SASL_SSL` that is served, or by which others are reached.
    pub tls: BTreeMap<String, security::tls::TlsSettings>,
    pub controller_quorum_voters: Vec<Voter>,
    /// `host:port` of controllers to begin with, where the metadata log has the voters.
    pub controller_quorum_bootstrap_servers: Vec<String>,
    /// `sordini.initial.controllers`: the voters with which a new dynamic quorum begins. This node need not be one of them.
    pub initial_controllers: Vec<InitialController>,
    /// `controller.quorum.auto.join.enable`: a controller that is an observer adds itself to the voters.
    pub controller_quorum_auto_join: bool,
    /// The listener by which this broker reaches controllers.
    pub controller_listener_name: Option<String>,
    pub controller_quorum_election_timeout: Duration,
    pub controller_quorum_election_backoff_max: Duration,
    pub controller_quorum_fetch_timeout: Duration,
    /// Neither `controller.quorum.fetch.timeout.ms` nor `broker.session.timeout.ms` is set: a voter probes an active controller that is
    /// overdue, and gives it up sooner.
    pub probes_active_controller: bool,

    pub log_dirs: Vec<PathBuf>,
    /// Those of them that take no new partitions.
    pub cordoned_log_dirs: Vec<PathBuf>,
    pub metadata_log_dir: PathBuf,
    /// `sordini.log.dir.hang.timeout.ms`
    pub log_dir_hang_timeout: Duration,

    pub broker_heartbeat_interval: Duration,
    pub broker_session_timeout: Duration,
    /// `broker.session.timeout.ms` is not set: a silent broker is fenced sooner, on the reports of other brokers.
    pub uses_witnesses: bool,
    /// How long a new broker looks for its cluster, and how long any broker waits until its `node.id` is free.
    pub initial_broker_registration_timeout: Duration,
    /// Whether the controller gives partitions back to their preferred leaders, and how often it looks.
    pub auto_leader_rebalance_enable: bool,
    pub leader_imbalance_check_interval: Duration,
    /// The roles of this node (`process.roles`): at least one.
    pub is_broker: bool,
    pub is_controller: bool,
    pub connections_max_idle: Duration,
    pub max_connections: usize,
    /// New connections a second; `None` for any number.
    pub max_connection_creation_rate: Option<i32>,
    listener_limits: BTreeMap<String, ListenerLimits>,
    pub max_connections_per_ip: usize,
    /// Address or host name, as written, and its own limit.
    pub max_connections_per_ip_overrides: BTreeMap<String, usize>,
    pub socket_request_max_bytes: usize,
    queued_max_request_bytes: Option<usize>,
    pub sockets: Sockets,

    pub fetch_max_bytes: usize,
    pub max_incremental_fetch_session_cache_slots: usize,
    pub max_request_partition_size_limit: usize,
    pub sendfile_min_bytes: usize,

    pub auto_create_topics_enable: bool,
    pub delete_topic_enable: bool,
    pub num_partitions: i32,
    pub default_replication_factor: i16,

    pub log_cleaner_backoff: Duration,
    /// The size of the buffers of all cleaner threads together.
    pub log_cleaner_dedupe_buffer_size: u64,
    pub log_cleaner_enable: bool,
    pub log_cleaner_io_buffer_load_factor: f64,
    /// The size of the IO buffers of all cleaner threads together.
    pub log_cleaner_io_buffer_size: usize,
    pub log_cleaner_io_max_bytes_per_second: f64,
    pub log_cleaner_threads: usize,
    pub log_flush_offset_checkpoint_interval: Duration,
    pub log_flush_start_offset_checkpoint_interval: Duration,
    /// `sordini.log.dir.reserve.bytes`; `None` leaves it to the size of each file system.
    pub log_dir_reserve_bytes: Option<u64>,
    pub log_retention_check_interval: Duration,
    pub num_recovery_threads_per_data_dir: usize,
    pub(crate) producer_id_expiration_ms: i64,
    pub replica_high_watermark_checkpoint_interval: Duration,
    pub replica_lag_time_max: Duration,

    pub quotas: QuotaWindows,
    pub fetching: ReplicaFetchConfig,
    pub groups: Groups,
    pub transactions: Transactions,
    pub share: ShareGroups,
    pub streams: StreamsGroups,
    /// `Some` on a broker with `remote.log.storage.system.enable=true`.
    pub tiering: Option<TieringConfig>,
    pub registry: RegistryConfig,
    pub console: ConsoleConfig,

    pub metadata_log_max_record_bytes_between_snapshots: u64,
    pub metadata_log_max_snapshot_interval: Duration,
    pub(crate) metadata_log_segment_bytes: u32,
    pub(crate) metadata_log_segment_ms: i64,
    pub metadata_max_retention_bytes: u64,
    pub metadata_max_retention_ms: i64,

    /// Where `/metrics` is served; `None` where it is not.
    pub metrics_listener: Option<SocketAddr>,
    /// The credentials that a reader of the metrics must present.
    pub metrics_readers: AllowedCredentials,

    /// How delegation tokens are made; `None`: not at all.
    pub delegation_tokens: Option<Arc<DelegationTokens>>,
    pub mirror_secret: Option<security::sasl::Secret>,

    /// `sordini.worker.cpus`; `None` stands for all CPUs that the process may use.
    pub worker_cpus: Option<usize>,
    /// Dynamic keys of Kafka that do nothing here: limits on how fast replicas move are among them.
    pub idle_dynamic: Vec<String>,
    /// `sordini.balancer.*` and `sordini.leader.racks`
    pub balancer: balancer::BalancerSettings,
    /// `sordini.deleted.topic.retention.ms`
    pub deleted_topic_retention_ms: Option<i64>,
    /// `sordini.log.scrub.bytes.per.second`
    pub scrub_bytes_per_second: i64,
    /// `sordini.telemetry.enable` and `telemetry.max.bytes`
    pub telemetry: client_metrics::Telemetry,
    /// `sordini.remote.log.keep.abandoned`
    pub keeps_abandoned_remote_segments: bool,
    /// `sordini.remote.log.check.timeout.ms`
    pub remote_log_check_timeout: Option<Duration>,
    /// Is `CLUSTER_ID` the container image's default? [`Self::cluster_id`] is then only for directories that have none.
    pub has_cluster_id_of_image: bool,
    /// `sordini.advertise.localhost` is on, and no key sets the listeners.
    pub advertises_localhost: bool,
    /// `sordini.max.partitions` and `sordini.min.replication.factor`
    pub topic_limits: TopicLimits,

    settings: Settings,
    warnings: Vec<String>,
    flushes_single_replica: bool,
    zookeeper: Option<zookeeper::ZooKeeper>,
}

/// The name under which the address of metrics has its `ssl.*`.
pub const METRICS: &str = "METRICS";

impl Config {
    /// The same node after a change of its dynamic configuration: `cluster` holds for every broker, `broker`
    /// for this one.
    ///
    /// Fails with the problems found, so a change is validated by calling this first. Stored values, whichever version accepted
    /// them, are applied as far as possible by [`Config::following`].
    pub(crate) fn with_dynamic(
        &self,
        cluster: &BTreeMap<String, String>,
        broker: &BTreeMap<String, String>,
    ) -> Result<Config, Error> {
        let config = Config::build(self.settings.with_dynamic(cluster, broker))?;
        Ok(self.with_listeners_of(Config { cluster_id: self.cluster_id.clone(), ..config }))
    }

    /// The warnings to log at startup: unknown keys, and keys that have no effect here.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Every key that has a value, with that value and its origin, which is `None` for a default. A secret reads `[hidden]`.
    pub fn effective(&self) -> Vec<(&str, String, Option<&Origin>)> {
        let keys = self.listing().into_iter();
        keys.filter_map(|(name, value, origin)| Some((name, value?, origin))).collect()
    }

    /// [`Self::effective`], and the keys without a value; for `sordini config`.
    pub fn listing(&self) -> Vec<(&str, Option<String>, Option<&Origin>)> {
        let mut listing = self.settings.listing();
        for (name, value, _) in &mut listing {
            if let Some(own) = self.own_default(name)
                && !self.is_set(name)
            {
                *value = Some(own.to_string());
            } else if *name == listeners::METRICS_LISTENER && !self.is_set(name) {
                *value = self.metrics_listener.map(|it| it.to_string());
            }
        }
        listing
    }

    /// The value that this node uses for an unset key, where that is not the table's default.
    fn own_default(&self, name: &str) -> Option<i32> {
        match name {
            "socket.listen.backlog.size" => Some(self.sockets.listen_backlog),
            "socket.receive.buffer.bytes" | "socket.send.buffer.bytes" => Some(-1),
            "offsets.topic.replication.factor"
            | "transaction.state.log.replication.factor"
            | "transaction.state.log.min.isr"
            | "share.coordinator.state.topic.replication.factor"
            | "share.coordinator.state.topic.min.isr" => {
                (self.is_broker && self.may_be_whole_cluster()).then_some(1)
            }
            _ => None,
        }
    }

    /// Where a key of the broker was set. `None` if it is not set.
    pub fn origin(&self, name: &str) -> Option<Origin> {
        self.settings.origin(name)
    }

    /// Has this key of the broker been set explicitly?
    pub fn is_set(&self, name: &str) -> bool {
        self.settings.is_set(name)
    }

    /// Returns whether the user has set this static key. A default of sordini or of the image does not count.
    pub fn is_chosen(&self, name: &str) -> bool {
        self.settings.is_chosen(name)
    }

    /// Does the configuration name no other controller than this node? A single bootstrap server may be its own address. Voters may
    /// have been added to the running quorum all the same.
    pub fn is_whole_quorum(&self) -> bool {
        let mut voters = self.controller_quorum_voters.iter();
        let mut initial = self.initial_controllers.iter();
        let is_dynamic = self.controller_quorum_voters.is_empty();
        self.is_controller
            && voters.all(|voter| voter.id == self.node_id)
            && initial.all(|voter| voter.id == self.node_id)
            && !(is_dynamic && 1 < self.controller_quorum_bootstrap_servers.len())
    }

    /// How the controller keeps its log.
    pub fn metadata_log(&self) -> storage::config::LogSettings {
        storage::config::LogSettings {
            segment_bytes: self.metadata_log_segment_bytes,
            segment_ms: self.metadata_log_segment_ms,
            ..storage::config::LogSettings::default()
        }
    }

    /// The definition of a key of this kind of resource.
    pub fn key(kind: ResourceKind, name: &str) -> Option<&'static Key> {
        match kind {
            ResourceKind::Topic => table::find(table::TOPIC, name),
            ResourceKind::Broker => table::broker(name),
            ResourceKind::Group => table::find(table::GROUP, name),
            ResourceKind::ClientMetrics => table::find(table::CLIENT_METRICS, name),
        }
    }

    /// The names of all keys of this kind of resource.
    pub fn key_names(kind: ResourceKind) -> Vec<&'static str> {
        let table = match kind {
            ResourceKind::Topic => table::TOPIC,
            ResourceKind::Broker => return table::broker_keys().map(|key| key.name).collect(),
            ResourceKind::Group => table::GROUP,
            ResourceKind::ClientMetrics => table::CLIENT_METRICS,
        };
        table.iter().map(|key| key.name).collect()
    }

    fn resolve<'a>(&'a self, overrides: &'a BTreeMap<String, String>) -> ResolvedValues<'a> {
        ResolvedValues::new(&self.settings, overrides)
    }

    fn build(settings: Settings) -> Result<Config, Error> {
        let mut read = Reader::new(&settings);
        let config = Config::read(&mut read);
        let (used, problems) = read.finish();
        if !problems.is_empty() {
            return Err(Error::Invalid(problems));
        }
        let mut warnings = settings.warnings(&used);
        warnings.extend(authorizer::warnings(&settings, &config));
        warnings.extend(oauthbearer::warnings(&config));
        warnings.extend(tls::warnings(&settings, &config));
        warnings.extend(cluster::missing_credentials_warning(&settings, &config));
        warnings.extend(config.registry.warning());
        warnings.extend(memory::warning_of_budget(&settings, &config));
        warnings.extend(memory::warning_of_request_size(&settings, &config));
        let idle_dynamic = settings.idle_dynamic(&used);
        Ok(Config { settings, warnings, idle_dynamic, ..config })
    }

    /// Reads every key that has an effect with these settings. The result is valid only if `read` has recorded no problem.
    fn read(read: &mut Reader<'_>) -> Config {
        let settings = read.settings();
        let network = Network::read(read, settings);
        let served = network.listeners.iter().chain(&network.controller_listeners);
        let listener_limits = listener_limits::read(read, served.clone());
        let sasl = sasl::read(read, settings, served);
        let (to_brokers, to_controllers) = node_credentials(read, settings, &network);
        let metrics = match read.text("sordini.metrics.security.protocol").as_str() {
            "SSL" => Some((METRICS, Protocol::Ssl)),
            _ => None,
        };
        let has_others = !listeners::is_alone(read);
        let is_between_nodes = |name: &str| has_others && network.is_between_nodes(name);
        let tls = tls::read(read, network.in_use().chain(metrics), is_between_nodes);
        let uses_witnesses = !settings.is_set("broker.session.timeout.ms");
        let kafka_listeners = http::Listeners {
            all: &network.listeners,
            inter_broker: &network.inter_broker_listener_name,
        };
        let registry = RegistryConfig::read(read, kafka_listeners);
        let console = ConsoleConfig::read(read, kafka_listeners);
        let metrics_listener = listeners::metrics_address(read, &network);
        let mut config = Config {
            node_id: node_id(read),
            authorizer: authorizer::read(read),
            cluster_id: None,
            first_topics: Vec::new(),
            first_accounts: Vec::new(),
            broker_rack: read.optional_text("broker.rack"),
            reads_in_rack: fetching::reads_in_rack(read),

            listeners: network.listeners,
            advertised_listeners: network.advertised_listeners,
            controller_listeners: network.controller_listeners,
            advertised_controller_listeners: network.advertised_controller_listeners,
            inter_broker_listener_name: network.inter_broker_listener_name,
            sasl,
            inter_broker_credentials: to_brokers.map(Arc::new),
            controller_credentials: to_controllers.map(Arc::new),
            tls,
            controller_quorum_voters: listeners::voters(read),
            controller_quorum_bootstrap_servers: read.list("controller.quorum.bootstrap.servers"),
            initial_controllers: initial_controllers::read(read),
            controller_quorum_auto_join: read.boolean("controller.quorum.auto.join.enable"),
            controller_listener_name: read
                .list("controller.listener.names")
                .first()
                .map(|name| name.to_uppercase()),
            controller_quorum_election_timeout: read
                .duration("controller.quorum.election.timeout.ms"),
            controller_quorum_election_backoff_max: read
                .duration("controller.quorum.election.backoff.max.ms"),
            controller_quorum_fetch_timeout: read.duration("controller.quorum.fetch.timeout.ms"),
            probes_active_controller: uses_witnesses
                && !settings.is_set("controller.quorum.fetch.timeout.ms"),

            log_dirs: directories::log_dirs(read),
            metadata_log_dir: directories::metadata_log_dir(read),
            log_dir_hang_timeout: read.duration("sordini.log.dir.hang.timeout.ms"),
            cordoned_log_dirs: directories::cordoned_log_dirs(read),

            broker_heartbeat_interval: read.duration("broker.heartbeat.interval.ms"),
            is_broker: read.list("process.roles") != ["controller"],
            is_controller: read.list("process.roles") != ["broker"],
            broker_session_timeout: read.duration("broker.session.timeout.ms"),
            uses_witnesses,
            initial_broker_registration_timeout: read
                .duration("initial.broker.registration.timeout.ms"),
            auto_leader_rebalance_enable: read.boolean("auto.leader.rebalance.enable"),
            leader_imbalance_check_interval: Duration::from_secs(
                read.long("leader.imbalance.check.interval.seconds").unsigned_abs(),
            ),
            connections_max_idle: read.duration("connections.max.idle.ms"),
            max_connections: read.size("max.connections"),
            max_connection_creation_rate: Some(read.int("max.connection.creation.rate"))
                .filter(|rate| *rate < i32::MAX),
            listener_limits,
            max_connections_per_ip: read.size("max.connections.per.ip"),
            max_connections_per_ip_overrides: max_connections_per_ip_overrides(read),
            socket_request_max_bytes: read.size("socket.request.max.bytes"),
            queued_max_request_bytes: sockets::queued_max_request_bytes(read),
            worker_cpus: read
                .optional_int("sordini.worker.cpus")
                .and_then(|it| usize::try_from(it).ok()),
            sockets: Sockets::read(read, settings),

            fetch_max_bytes: read.size("fetch.max.bytes"),
            max_incremental_fetch_session_cache_slots: read
                .size("max.incremental.fetch.session.cache.slots"),
            max_request_partition_size_limit: read.size("max.request.partition.size.limit"),
            sendfile_min_bytes: read.size("sordini.fetch.sendfile.min.bytes"),

            auto_create_topics_enable: read.boolean("auto.create.topics.enable"),
            delete_topic_enable: read.boolean("delete.topic.enable"),
            num_partitions: read.int("num.partitions"),
            default_replication_factor: read.short("default.replication.factor"),
            flushes_single_replica: read.boolean("sordini.log.flush.single.replica"),

            log_cleaner_backoff: read.duration("log.cleaner.backoff.ms"),
            log_cleaner_dedupe_buffer_size: u64::try_from(
                read.long("log.cleaner.dedupe.buffer.size"),
            )
            .unwrap_or_default(),
            log_cleaner_enable: read.boolean("log.cleaner.enable"),
            log_cleaner_io_buffer_load_factor: read.double("log.cleaner.io.buffer.load.factor"),
            log_cleaner_io_buffer_size: read.size("log.cleaner.io.buffer.size"),
            log_cleaner_io_max_bytes_per_second: read.double("log.cleaner.io.max.bytes.per.second"),
            log_cleaner_threads: read.size("log.cleaner.threads"),
            log_flush_offset_checkpoint_interval: read
                .duration("log.flush.offset.checkpoint.interval.ms"),
            log_flush_start_offset_checkpoint_interval: read
                .duration("log.flush.start.offset.checkpoint.interval.ms"),
            log_dir_reserve_bytes: u64::try_from(read.long("sordini.log.dir.reserve.bytes")).ok(),
            log_retention_check_interval: read.duration("log.retention.check.interval.ms"),
            num_recovery_threads_per_data_dir: read.size("num.recovery.threads.per.data.dir"),
            producer_id_expiration_ms: read.long("producer.id.expiration.ms"),
            replica_high_watermark_checkpoint_interval: read
                .duration("replica.high.watermark.checkpoint.interval.ms"),
            replica_lag_time_max: read.duration("replica.lag.time.max.ms"),

            quotas: QuotaWindows::read(read),
            fetching: ReplicaFetchConfig::read(read),
            groups: Groups::read(read),
            transactions: Transactions::read(read),
            share: ShareGroups::read(read),
            streams: StreamsGroups::read(read),
            tiering: TieringConfig::read(read),
            registry,
            console,

            metadata_log_max_record_bytes_between_snapshots: read
                .long("metadata.log.max.record.bytes.between.snapshots")
                .unsigned_abs(),
            metadata_log_max_snapshot_interval: read
                .duration("metadata.log.max.snapshot.interval.ms"),
            metadata_log_segment_bytes: u32::try_from(read.int("metadata.log.segment.bytes"))
                .unwrap_or(u32::MAX),
            metadata_log_segment_ms: read.long("metadata.log.segment.ms"),
            metadata_max_retention_bytes: u64::try_from(read.long("metadata.max.retention.bytes"))
                .unwrap_or(u64::MAX),
            metadata_max_retention_ms: read.long("metadata.max.retention.ms"),

            metrics_listener,
            metrics_readers: AllowedCredentials::new(
                read.optional_text("sordini.metrics.basic.auth")
                    .as_deref()
                    .filter(|it| !it.is_empty()),
                read.optional_text("sordini.metrics.bearer.token")
                    .as_deref()
                    .filter(|it| !it.is_empty()),
            ),

            delegation_tokens: tokens::read(read),
            mirror_secret: read
                .optional_text("sordini.mirror.secret")
                .map(security::sasl::Secret::new),

            settings: Settings::default(),
            warnings: Vec::new(),
            idle_dynamic: Vec::new(),
            balancer: balancing::read(read),
            topic_limits: topic_limits::read(read),
            deleted_topic_retention_ms: read.optional_long("sordini.deleted.topic.retention.ms"),
            scrub_bytes_per_second: read.long("sordini.log.scrub.bytes.per.second"),
            telemetry: client_metrics::Telemetry::read(read),
            keeps_abandoned_remote_segments: read.boolean("sordini.remote.log.keep.abandoned"),
            remote_log_check_timeout: read
                .optional_long("sordini.remote.log.check.timeout.ms")
                .map(settings::milliseconds),
            has_cluster_id_of_image: false,
            advertises_localhost: network.advertises_localhost,
            zookeeper: None,
        };
        config.zookeeper = zookeeper::ZooKeeper::read(read, &config);
        if let Some(quorum) = &settings.quorum {
            quorum.apply(&mut config);
        }
        unsupported::refuse(read, &config);
        cluster::refuse(read, &config);
        providers::refuse_dynamic(read);
        topic::check_broker(read);
        config
    }
}

/// Returns this node's credentials for other brokers and for controllers. A node that is alone needs none.
fn node_credentials(
    read: &mut Reader<'_>,
    settings: &Settings,
    network: &Network,
) -> (Option<SaslCredentials>, Option<SaslCredentials>) {
    let roles = read.list("process.roles");
    let is_alone = listeners::is_alone(read);
    let broker = "sasl.mechanism.inter.broker.protocol";
    let controller = "sasl.mechanism.controller.protocol";
    let name = &network.inter_broker_listener_name;
    // A node that is only a controller just probes whether brokers are reachable, and needs no credentials for that.
    let is_needed = !is_alone && roles != ["controller"];
    let to_brokers = sasl::credentials(read, settings, network, name, broker, is_needed);
    let controllers = read.list("controller.listener.names");
    let name = controllers.first().map(|name| name.to_uppercase()).unwrap_or_default();
    let to_controllers = sasl::credentials(read, settings, network, &name, controller, !is_alone);
    (to_brokers, to_controllers)
}

fn node_id(read: &mut Reader<'_>) -> i32 {
    let Some(id) = read.optional_int("node.id") else {
        return 0;
    };
    if read.int("broker.id") != id {
        read.refuse(
            "broker.id",
            &format!("node.id is {id}, and broker.id must be the same or not be set"),
        );
    }
    id
}

fn max_connections_per_ip_overrides(read: &mut Reader<'_>) -> BTreeMap<String, usize> {
    const KEY: &str = "max.connections.per.ip.overrides";
    let mut limits = BTreeMap::new();
    for entry in key::split(&read.text(KEY)) {
        match entry.rsplit_once(':').map(|(host, limit)| (host, limit.trim().parse())) {
            Some((host, Ok(limit))) => {
                limits.insert(host.trim().to_owned(), limit);
            }
            _ => read.refuse(KEY, &format!("`{entry}` is not of the form host:number")),
        }
    }
    limits
}
