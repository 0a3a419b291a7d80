//! The state of a running broker, which handlers work with: its partitions, its coordinators and its link to the controllers.

pub(crate) mod accounts;
pub(crate) mod budget;
pub(crate) mod cleaner;
pub(crate) mod fetch_sessions;
mod first_topics;
mod following;
mod for_clients;
mod hangs;
pub(crate) mod isr;
pub(crate) mod late_transactions;
pub(crate) mod listeners;
mod load;
pub(crate) mod membership;
mod parts;
mod refusals;
mod subnet;

use std::{
    collections::BTreeMap,
    net::IpAddr,
    ops::Deref,
    sync::{Arc, Mutex, MutexGuard},
    time::Instant,
};

use balancer::Mode;
use cluster::{ClusterImage, ResourceKind};
use config::{Config, Ignored, Refused};
use controller::active::Controller;
use coordinator::group::GroupCoordinator;
use network::{clock, oauth::jwks};
use replication::replica::throttle::Throttle;
use tokio::{sync::Notify, task::JoinHandle};
use tracing::{error, warn};

pub(crate) use self::parts::Parts;
use self::{
    budget::Budget,
    cleaner::Cleaner,
    fetch_sessions::FetchSessions,
    hangs::Hangs,
    isr::IsrUpdates,
    listeners::{
        Listeners,
        certificates::Certificates,
        connections::{AddressLimits, Connections, Unresolved},
    },
    membership::Membership,
    refusals::Refusals,
};
use crate::{
    controller::warnings,
    host::Host,
    metrics::Metrics,
    process::{lock, log_throttle::LogThrottle},
    request::{Context, quotas::Quotas},
    services::{
        Services,
        coordinators::{runtime::Runtime, transactions::Transactions},
        share::Shares,
        tiering::Tiering,
    },
};

/// Why a node that stops is not ready.
pub(crate) const STOPPING: &str = "the node is shutting down";

/// What handlers work with. It has the methods of its [`Host`] too.
pub struct Broker {
    pub(crate) host: Arc<Host>,
    pub(crate) services: Arc<Services>,
    membership: Membership,
    /// The dynamic part of the configuration.
    overrides: Mutex<Overrides>,
    pub(crate) certificates: Certificates,
    /// The keys of the issuers of OAuth tokens.
    keys: jwks::Readers,
    pub(crate) listeners: Listeners,
    pub(crate) connections: Arc<Connections>,
    pub(crate) quotas: Arc<Quotas>,
    /// The memory for requests.
    pub(crate) budget: Arc<Budget>,
    fetch_sessions: Mutex<FetchSessions>,
    /// The pending ISR proposals of the partitions that this broker leads.
    pub(crate) isr_updates: IsrUpdates,
    /// The bytes that this broker has sent of throttled partitions.
    leader_throttle: Mutex<Throttle>,
    pub(crate) cleaner: Cleaner,
    pub(crate) hangs: Hangs,
    /// The active controller has asked for a report of the load.
    load_wanted: Notify,
    /// Throttles messages about clients' faults. It is separate, so that a flood of those cannot hide the broker's own.
    clients_faults: LogThrottle,
    refusals: Mutex<Refusals>,
}

impl Deref for Broker {
    type Target = Host;

    fn deref(&self) -> &Host {
        &self.host
    }
}

/// While the balancer may move replicas between directories, its limit holds unless Kafka's is set.
fn relocation_rate(config: &Config) -> Option<u64> {
    let balancer = config.balancer();
    let own = (Mode::Heal <= balancer.mode).then_some(balancer.throttled_rate);
    config.fetching.relocation_rate.or(own)
}

impl Broker {
    /// What decides about the cluster, if that is in this process. Else clients' requests are passed on before a handler
    /// sees them.
    pub(crate) fn controller(&self) -> Result<&Controller, controller::error::Error> {
        self.link().decisions()
    }

    /// Whether other brokers may lead this one's partitions by now, without its knowing. See [`replication::lease`].
    pub(crate) fn may_be_replaced(&self) -> bool {
        !self.link().is_alone() && self.contact().lease_end() <= clock::steady_now()
    }

    /// What clients are told of topics: they may come for a partition as soon as they have heard of it, and some
    /// do not come twice.
    pub(crate) fn applied_image(&self) -> Arc<ClusterImage> {
        let applied = self.partitions().applied_image();
        applied.unwrap_or_else(|| self.image())
    }

    /// Groups, their members and their offsets.
    pub(crate) fn groups(&self) -> &Arc<Runtime<GroupCoordinator>> {
        &self.services.groups
    }

    /// Transactional ids and what becomes of their transactions.
    pub(crate) fn transactions(&self) -> &Transactions {
        &self.services.transactions
    }

    /// What share groups have of the partitions that are led here.
    pub(crate) fn shares(&self) -> &Arc<Shares> {
        &self.services.shares
    }

    /// `None` without `remote.log.storage.system.enable`.
    pub(crate) fn tiering(&self) -> Option<&Tiering> {
        self.services.tiering.as_ref()
    }

    pub(crate) fn lock_leader_throttle(&self) -> MutexGuard<'_, Throttle> {
        lock(&self.leader_throttle)
    }

    pub(crate) fn lock_fetch_sessions(&self) -> MutexGuard<'_, FetchSessions> {
        lock(&self.fetch_sessions)
    }

    pub fn metrics(&self) -> &Metrics {
        self.host.metrics()
    }

    /// Follows the cluster image: dynamic configuration first, which the logs are opened with, then partitions, then
    /// who coordinates what is in them.
    pub(crate) fn apply(&self, image: &Arc<ClusterImage>) {
        let overrides = Overrides::of(image, self.node_id());
        let mut applied = lock(&self.overrides);
        if *applied != overrides {
            let (config, ignored) = self
                .fixed_config()
                .following(&overrides.all, &overrides.own);
            for one in ignored {
                error!("ignoring a stored dynamic configuration that is not valid: {one}");
            }
            let config = config.keeping(&self.config());
            let before = self.replace_config(config);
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
            self.partitions().reconfigure();
            let config = self.config();
            self.partitions().fetchers().limit(config.fetching.limits);
            self.partitions()
                .limit_relocations(relocation_rate(&config));
            *applied = overrides;
        }
        drop(applied);
        self.quotas.follow(image);
        self.services.telemetry.follow(image);
        let before = self.partitions().applied_image();
        if let Some(before) = &before {
            self.membership
                .departures
                .note(before, image, Instant::now());
            self.services.events.record_changes(self, before, image);
            self.services.history.note_fencings(before, image);
        }
        self.partitions()
            .keep_deleted_for(self.config().deleted_topic_retention_ms());
        self.partitions().apply(image, clock::now());
        if before.is_some_and(|it| it.brokers != image.brokers) {
            self.isr_updates.note_broker_change();
        }
        self.services.follow();
    }

    /// Ends the listeners and the background tasks, and fails the requests that wait in a coordinator.
    pub(crate) fn begin_stop(&self) {
        self.signal_stop();
        self.services.close();
    }

    /// Spawns a task that is dropped, wherever it waits, when the broker begins to stop.
    pub(crate) fn spawn_until_stop<F>(
        self: &Arc<Self>,
        task: impl FnOnce(Arc<Self>) -> F,
    ) -> JoinHandle<()>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn(task(Arc::clone(self)))
    }

    /// Enabling eligible leader replicas gives a running broker the value of the controller's file. A start has a warning of its own.
    fn warn_of_lower_min_isr(&self, before: &Config) {
        let warning =
            |config: &Config| warnings::of_overridden_min_isr(self.fixed_config(), config);
        if self.partitions().applied_image().is_some()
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
        let Overrides { all, mut own } = Overrides::of(&image, self.node_id());
        let (_, known) = self.fixed_config().following(&all, &own);
        for (key, value) in changes {
            match value {
                Some(value) => own.insert(key.to_owned(), value),
                None => own.remove(key),
            };
        }
        let (next, ignored) = self.fixed_config().following(&all, &own);
        // Of other keys the controller says what is wrong.
        let mut new = ignored.into_iter().filter(|it| !known.contains(it));
        if let Some(refused) = new.find(Ignored::is_of_listeners) {
            return Err(Refused::InvalidRequest(refused.reason));
        }
        self.fixed_config().check_listeners(&self.config(), &next)?;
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
        match AddressLimits::resolve(limits) {
            Ok(limits) => self.connections.set_address_limits(limits),
            Err(Unresolved { host, source }) => error!(
                "max.connections.per.ip.overrides is unchanged, because the host {host} has no address: {source}"
            ),
        }
    }

    /// Returns when this broker has applied all that the cluster knows by now, or when the time of the
    /// request is over. Being late is no failure: what was decided stands.
    pub(crate) async fn catch_up(&self, ctx: &Context, timeout_ms: i32) {
        let applied = self.partitions().applied(self.image().offset);
        let _ = ctx.within(timeout_ms, applied).await;
    }

    /// Whether to log why a client's connection was closed: not each time, if it reconnects as often as it is closed.
    pub(crate) fn should_log(&self, client: IpAddr, reason: &str) -> bool {
        self.clients_faults
            .should_log(&format!("{client}: {reason}"))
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
