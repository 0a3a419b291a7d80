//! The state of a running broker, which handlers work with: its partitions, its coordinators and its link to the controllers.

pub(crate) mod accounts;
pub(crate) mod activity;
pub(crate) mod certificates;
pub(crate) mod cleaner;
pub(crate) mod connections;
mod contact;
pub(crate) mod coordinators;
mod departures;
pub(crate) mod events;
pub(crate) mod fetch_sessions;
mod first_topics;
mod following;
mod for_clients;
pub(crate) mod history;
pub(crate) mod isr;
pub(crate) mod lag;
pub(crate) mod late_transactions;
mod lifecycle;
mod link;
pub(crate) mod listeners;
mod missing_topics;
pub(crate) mod outgoing;
mod own_client;
mod parts;
mod peers;
mod producer_ids;
mod refusals;
pub(crate) mod registry;
pub(crate) mod share;
mod stopping;
pub(crate) mod tiering;
pub(crate) mod witness;
pub(crate) mod yield_budget;

use std::{
    collections::{BTreeMap, HashMap},
    net::IpAddr,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, AtomicI64, Ordering::Relaxed},
    },
    time::Instant,
};

use arc_swap::{ArcSwap, Guard};
use config::{Config, Ignored, Refused};
use coordinator::group::{GroupCoordinator, stats::Stats};
use network::{clock, oauth::jwks};
use replication::{
    cluster::{ClusterImage, ResourceKind},
    controller::{
        Controller,
        brokers::{Registration, SupportedFeature},
    },
    partition::Partition,
    partitions::{Missing, Partitions},
    replica::throttle::Throttle,
};
use security::acl::access::Authorization;
use storage::directory::Directory;
use tokio::sync::{Semaphore, watch};
use tracing::{error, warn};
use uuid::Uuid;

pub use self::stopping::Failure;
use self::{
    certificates::Certificates,
    cleaner::Cleaner,
    connections::{Connections, OwnLimits, Unresolved},
    coordinators::{regex_resolver::RegexResolver, runtime::Runtime, transactions::Transactions},
    departures::Departures,
    events::Events,
    fetch_sessions::FetchSessions,
    history::History,
    isr::IsrUpdates,
    listeners::Listeners,
    peers::Peers,
    producer_ids::ProducerIds,
    refusals::Refusals,
    registry::Registry,
    share::Shares,
    tiering::RemoteStorage,
    witness::Witness,
};
pub(crate) use self::{
    contact::Contact,
    link::{BACKOFF, CONTROLLER_TIMEOUT, Link},
    parts::Parts,
    stopping::STOPPING,
};
use crate::{
    controller::warnings,
    metrics::Metrics,
    process::{lock, log_throttle::LogThrottle},
    request::{Context, quotas::Quotas},
};

/// What handlers work with.
pub struct Broker {
    node_id: i32,
    /// What the controller has given this broker when it registered; -1 before.
    epoch: Arc<AtomicI64>,
    /// As it was at the start, without dynamic changes.
    fixed_config: Config,
    config: Arc<ArcSwap<Config>>,
    /// The dynamic part of `config`.
    overrides: Mutex<Overrides>,
    /// `None` allows everything.
    authorization: Option<Arc<Authorization>>,
    link: Link,
    /// Connections to other brokers.
    peers: Peers,
    certificates: Certificates,
    /// Of those who sign tokens.
    keys: jwks::Readers,
    listeners: Listeners,
    partitions: Arc<Partitions>,
    departures: Departures,
    contact: Arc<Contact>,
    witness: Witness,
    fetch_sessions: Mutex<FetchSessions>,
    isr_updates: IsrUpdates,
    /// What this broker has sent of throttled partitions.
    leader_throttle: Mutex<Throttle>,
    quotas: Arc<Quotas>,
    producer_ids: ProducerIds,
    connections: Arc<Connections>,
    groups: Arc<Runtime<GroupCoordinator>>,
    group_stats: Arc<Stats>,
    regex_resolver: RegexResolver,
    transactions: Transactions,
    shares: Shares,
    remote_storage: Option<Arc<RemoteStorage>>,
    registry: Registry,
    /// The console's searches that may run at a time. The other processors are for producers and consumers.
    scans: Arc<Semaphore>,
    /// Throttles messages about failed automatic topic creation and about faults of local partitions.
    log_throttle: LogThrottle,
    /// Throttles messages about clients' faults. It is separate, so that a flood of those cannot hide the broker's own.
    clients_faults: LogThrottle,
    refusals: Mutex<Refusals>,
    events: Arc<Events>,
    metrics: Arc<Metrics>,
    cleaner: Cleaner,
    history: History,
    /// Its heartbeats ask for a controlled shutdown. It still serves.
    wants_shutdown: AtomicBool,
    stopping: watch::Sender<bool>,
    failed: watch::Sender<Option<Failure>>,
}

impl Broker {
    /// The configuration of the start, without dynamic changes.
    pub(crate) fn fixed_config(&self) -> &Config {
        &self.fixed_config
    }

    pub(crate) fn node_id(&self) -> i32 {
        self.node_id
    }

    /// The broker's epoch: it tells this process from others with the same id.
    pub(crate) fn epoch(&self) -> i64 {
        self.epoch.load(Relaxed)
    }

    /// The configuration in force, dynamic changes included.
    pub(crate) fn config(&self) -> Guard<Arc<Config>> {
        self.config.load()
    }

    /// What decides about the cluster, if that is in this process. Else clients' requests are passed on before a handler
    /// sees them.
    pub(crate) fn controller(&self) -> Result<&Controller, replication::error::Error> {
        self.link.decisions()
    }

    /// The way to the active controller.
    pub(crate) fn link(&self) -> &Link {
        &self.link
    }

    /// Whether no controller has responded to a heartbeat for a whole session.
    pub(crate) fn is_cut_off(&self) -> bool {
        !self.link.is_alone() && self.contact.is_lost(clock::steady_now())
    }

    /// Whether other brokers may lead this one's partitions by now, without its knowing. See [`replication::lease`].
    pub(crate) fn may_be_replaced(&self) -> bool {
        !self.link.is_alone() && self.contact.lease_end() <= clock::steady_now()
    }

    pub(crate) fn peers(&self) -> &Peers {
        &self.peers
    }

    /// Where other brokers reach the broker `id`, as `host:port`.
    pub(crate) fn address_of(&self, id: i32) -> Option<String> {
        let image = self.image();
        let name = &self.fixed_config.inter_broker_listener_name;
        let endpoint = image.brokers.get(&id)?.endpoint(name)?;
        Some(endpoint.address())
    }

    /// What the cluster knows about itself.
    pub(crate) fn image(&self) -> Arc<ClusterImage> {
        self.link.image()
    }

    /// What clients are told of topics: they may come for a partition as soon as they have heard of it, and some
    /// do not come twice.
    pub(crate) fn applied_image(&self) -> Arc<ClusterImage> {
        let applied = self.partitions.applied_image();
        applied.unwrap_or_else(|| self.image())
    }

    pub(crate) fn partitions(&self) -> &Arc<Partitions> {
        &self.partitions
    }

    pub(crate) fn partition(&self, topic: &str, index: i32) -> Result<Arc<Partition>, Missing> {
        self.partitions.partition(topic, index)
    }

    /// The bytes in this broker's replicas, by topic. Walks all segments.
    pub(crate) fn topic_sizes(&self) -> HashMap<Arc<str>, u64> {
        let mut sizes = HashMap::new();
        for partition in self.partitions.all() {
            let topic = Arc::clone(&partition.name().topic);
            *sizes.entry(topic).or_default() += partition.log().size();
        }
        sizes
    }

    /// Groups, their members and their offsets.
    pub(crate) fn groups(&self) -> &Arc<Runtime<GroupCoordinator>> {
        &self.groups
    }

    /// The group coordinator's statistics.
    pub(crate) fn group_stats(&self) -> &Stats {
        &self.group_stats
    }

    /// The resolver of members' regular expressions.
    pub(crate) fn regex_resolver(&self) -> &RegexResolver {
        &self.regex_resolver
    }

    /// Transactional ids and what becomes of their transactions.
    pub(crate) fn transactions(&self) -> &Transactions {
        &self.transactions
    }

    /// What share groups have of the partitions that are led here.
    pub(crate) fn shares(&self) -> &Shares {
        &self.shares
    }

    pub(crate) fn registry(&self) -> &Registry {
        &self.registry
    }

    pub(crate) fn scans(&self) -> &Arc<Semaphore> {
        &self.scans
    }

    /// The pending ISR proposals of the partitions that this broker leads.
    pub(crate) fn isr_updates(&self) -> &IsrUpdates {
        &self.isr_updates
    }

    pub(crate) fn lock_leader_throttle(&self) -> MutexGuard<'_, Throttle> {
        lock(&self.leader_throttle)
    }

    /// What clients may use of this broker.
    pub(crate) fn quotas(&self) -> &Arc<Quotas> {
        &self.quotas
    }

    pub(crate) fn lock_fetch_sessions(&self) -> MutexGuard<'_, FetchSessions> {
        lock(&self.fetch_sessions)
    }

    pub(crate) fn certificates(&self) -> &Certificates {
        &self.certificates
    }

    pub(crate) fn listeners(&self) -> &Listeners {
        &self.listeners
    }

    pub(crate) fn connections(&self) -> &Arc<Connections> {
        &self.connections
    }

    pub(crate) fn events(&self) -> &Events {
        &self.events
    }

    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    pub(crate) fn history(&self) -> &History {
        &self.history
    }

    pub(crate) fn cleaner(&self) -> &Cleaner {
        &self.cleaner
    }

    /// Follows the cluster image: dynamic configuration first, which the logs are opened with, then partitions, then
    /// who coordinates what is in them.
    pub(crate) fn apply(&self, image: &Arc<ClusterImage>) {
        let overrides = Overrides::of(image, self.node_id);
        let mut applied = lock(&self.overrides);
        if *applied != overrides {
            let (config, ignored) = self.fixed_config.following(&overrides.all, &overrides.own);
            for one in ignored {
                error!("ignoring a stored dynamic configuration that is not valid: {one}");
            }
            let config = config.keeping(&self.config());
            let before = self.config.swap(Arc::new(config));
            self.warn_of_lower_min_isr(&before);
            self.limit_anew(&before.max_connections_per_ip_overrides);
            let idle = self.config();
            let idle = idle.idle_dynamic().iter();
            let new: Vec<&str> = idle
                .filter(|key| !before.idle_dynamic().contains(key))
                .map(String::as_str)
                .collect();
            if !new.is_empty() {
                warn!(
                    "dynamic configuration keys that have no effect here: {}",
                    new.join(", ")
                );
            }
            self.certificates.open_added(&self.config());
            self.certificates.follow(&self.config());
            self.keys.follow(self.config().issuers());
            self.listeners.follow(&self.config(), &self.certificates);
            self.partitions.reconfigure();
            let config = self.config();
            self.partitions.fetchers().limit(config.fetching.limits);
            self.partitions
                .limit_relocations(config.fetching.relocation_rate);
            *applied = overrides;
        }
        drop(applied);
        self.quotas.follow(image);
        let before = self.partitions.applied_image();
        if let Some(before) = &before {
            self.departures.note(before, image, Instant::now());
            self.record_changes(before, image);
            self.history.note_fencings(before, image);
        }
        self.partitions.apply(image, clock::now());
        if before.is_some_and(|it| it.brokers != image.brokers) {
            self.isr_updates.note_broker_change();
        }
        self.groups.follow(image);
        self.transactions.runtime().follow(image);
        self.shares.coordinator().follow(image);
    }

    /// Enabling eligible leader replicas gives a running broker the value of the controller's file. A start has a warning of its own.
    fn warn_of_lower_min_isr(&self, before: &Config) {
        let warning = |config: &Config| warnings::of_overridden_min_isr(&self.fixed_config, config);
        if self.partitions.applied_image().is_some()
            && warning(before).is_none()
            && let Some(warning) = warning(&self.config())
        {
            warn!("{warning}");
        }
    }

    /// Could this broker follow this change of its own configuration, as far as nobody else can tell? That is about its listeners
    /// and their stores of certificates. `None` takes a value back. Reads files.
    pub(crate) fn check_listeners<'a>(
        &self,
        changes: impl Iterator<Item = (&'a str, Option<String>)>,
    ) -> Result<(), Refused> {
        let image = self.image();
        let Overrides { all, mut own } = Overrides::of(&image, self.node_id);
        let (_, known) = self.fixed_config.following(&all, &own);
        for (key, value) in changes {
            match value {
                Some(value) => own.insert(key.to_owned(), value),
                None => own.remove(key),
            };
        }
        let (next, ignored) = self.fixed_config.following(&all, &own);
        // Of other keys the controller says what is wrong.
        let mut new = ignored.into_iter().filter(|it| !known.contains(it));
        if let Some(refused) = new.find(Ignored::is_of_listeners) {
            return Err(Refused::InvalidRequest(refused.reason));
        }
        self.fixed_config.check_listeners(&self.config(), &next)?;
        let checked = self.certificates.check(&next);
        checked.map_err(|unusable| Refused::InvalidRequest(unusable.to_string()))
    }

    /// Looks up whose connections have a limit of their own, if that is not what it was.
    fn limit_anew(&self, before: &BTreeMap<String, usize>) {
        let config = self.config();
        let limits = &config.max_connections_per_ip_overrides;
        if limits == before {
            return;
        }
        match OwnLimits::resolve(limits) {
            Ok(limits) => self.connections.set_own_limits(limits),
            Err(Unresolved { host, source }) => error!(
                "max.connections.per.ip.overrides is unchanged, because the host {host} has no address: {source}"
            ),
        }
    }

    /// Returns when this broker has applied all that the cluster knows by now, or when the time of the
    /// request is over. Being late is no failure: what was decided stands.
    pub(crate) async fn catch_up(&self, ctx: &Context, timeout_ms: i32) {
        let applied = self.partitions.applied(self.image().offset);
        let _ = ctx.within(timeout_ms, applied).await;
    }

    /// Tells the controller where replicas are, where it knows nothing or something else. Returns false if that must be
    /// tried again soon. Otherwise what was refused is told again with the next image.
    pub(crate) async fn tell_places(&self) -> bool {
        let places = self.partitions.misplaced(&self.image());
        if places.is_empty() {
            return true;
        }
        let (id, epoch) = (self.node_id, self.epoch());
        let telling = self.link.assign_directories(id, epoch, places);
        match telling.await {
            Ok(Ok(())) => true,
            Ok(Err(refusal)) => {
                error!(%refusal, "the controller refused to record the directories of replicas");
                // This broker stays fenced until the controller knows of a lost log.
                !self.partitions.has_untold_loss(&self.image())
            }
            Err(err) => {
                error!(%err, "cannot report the directories of replicas to the controller");
                false
            }
        }
    }

    /// Tells the controller at which addresses this broker is reached, if listeners were added or removed. Returns false if it could
    /// not be told.
    pub(crate) async fn tell_endpoints(&self) -> bool {
        if !self.listeners.take_change() {
            return true;
        }
        let image = self.image();
        let Some(own) = image.brokers.get(&self.node_id) else {
            return true;
        };
        let features = own
            .features
            .iter()
            .map(|(name, (min, max))| SupportedFeature {
                name: name.clone(),
                min: *min,
                max: *max,
            });
        // The same process with other endpoints: it keeps its epoch.
        let registration = Registration {
            broker_id: self.node_id,
            cluster_id: image.cluster_id.to_string(),
            incarnation_id: own.incarnation_id,
            endpoints: self
                .listeners
                .endpoints(&self.config().advertised_listeners),
            features: features.collect(),
            rack: own.rack.clone(),
            log_dirs: own.log_dirs.clone(),
            previous_epoch: own.epoch,
            ready: true,
        };
        let told = self.register(registration).await;
        if let Ok(Ok(())) = told {
            return true;
        }
        warn!(
            ?told,
            "the controller does not know the listeners of this broker yet"
        );
        self.listeners.not_told();
        false
    }

    /// Tells the controller which directories take no new partitions, if that has changed.
    pub(crate) async fn tell_cordoned(&self) {
        let Some(cordoned) = self.newly_cordoned() else {
            return;
        };
        let (id, epoch) = (self.node_id, self.epoch());
        // Controllers of other processes hear it from heartbeats.
        let Ok(controller) = self.controller() else {
            return;
        };
        match controller.cordon_directories(id, epoch, cordoned).await {
            Ok(Ok(())) => (),
            Ok(Err(refusal)) => {
                error!(%refusal, "the controller refused to record the cordoned directories")
            }
            Err(err) => error!(%err, "cannot report the cordoned directories to the controller"),
        }
    }

    /// The directories that take no new partitions, if the cluster believes that it is others.
    fn newly_cordoned(&self) -> Option<Vec<Uuid>> {
        let config = self.config();
        let directories = self.partitions.directories().iter();
        let is_cordoned = |one: &&Arc<Directory>| {
            let mut cordoned = config.cordoned_log_dirs.iter();
            cordoned.any(|path| path == one.path())
        };
        let cordoned: Vec<Uuid> = directories
            .filter(is_cordoned)
            .map(|one| one.id())
            .collect();
        let image = self.image();
        let known = image.brokers.get(&self.node_id)?;
        (known.cordoned() != cordoned).then_some(cordoned)
    }

    /// Tells the controller which directories are left, if one has failed. Without any, or without the one
    /// that has the metadata log, the broker cannot go on.
    pub(crate) async fn tell_directories(&self) {
        let directories = self.partitions.directories();
        let online = directories.iter().filter(|one| !one.is_offline());
        let online: Vec<Uuid> = online.map(|directory| directory.id()).collect();
        if online.len() == directories.len() {
            return;
        }
        let metadata = &self.fixed_config.metadata_log_dir;
        let has_metadata = |one: &&Arc<Directory>| one.path() == metadata;
        let why = if online.is_empty() {
            let paths = directories
                .iter()
                .map(|one| one.path().display().to_string());
            let paths: Vec<String> = paths.collect();
            Failure::Directory(format!("all log dirs in {} have failed", paths.join(", ")))
        } else if directories
            .iter()
            .any(|one| has_metadata(&one) && one.is_offline())
        {
            Failure::Directory(format!(
                "the metadata log dir {} has failed",
                metadata.display()
            ))
        } else {
            let (id, epoch) = (self.node_id, self.epoch());
            // Controllers of other processes hear it from heartbeats.
            let Ok(controller) = self.controller() else {
                return;
            };
            match controller.fail_directories(id, epoch, online).await {
                Ok(Ok(())) => return,
                Ok(Err(refusal)) => Failure::Process(format!(
                    "the controller refused the report of a failed log dir: {refusal}"
                )),
                Err(err) => Failure::Process(format!(
                    "cannot report a failed log dir to the controller: {err}"
                )),
            }
        };
        self.fail(why);
    }

    /// Whether to log why a client's connection was closed: not each time, if it reconnects as often as it is closed.
    pub(crate) fn should_log(&self, client: IpAddr, reason: &str) -> bool {
        self.clients_faults
            .should_log(&format!("{client}: {reason}"))
    }

    /// Whether to tell of a fault of this broker, which a client may meet again and again.
    pub(crate) fn is_new_fault(&self, fault: &str) -> bool {
        self.log_throttle.should_log(fault)
    }
}

/// What the cluster says about the configuration of all brokers, and of this one.
#[derive(Debug, Default, PartialEq, Eq)]
struct Overrides {
    all: BTreeMap<String, String>,
    own: BTreeMap<String, String>,
}

impl Overrides {
    fn of(image: &ClusterImage, node_id: i32) -> Self {
        let of = |name: &str| {
            let found = image.config(ResourceKind::Broker, name);
            found
                .map(|overrides| BTreeMap::clone(overrides))
                .unwrap_or_default()
        };
        Self {
            all: of(""),
            own: of(&node_id.to_string()),
        }
    }
}
