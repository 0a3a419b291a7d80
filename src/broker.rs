//! The state of a running broker that request handlers use: its partitions, its coordinators and its link to the controllers.

pub(crate) mod accounts;
mod authorization;
pub(crate) mod budget;
pub(crate) mod call_back;
pub(crate) mod cleaner;
mod dynamic_config;
pub(crate) mod fetch_sessions;
mod fetchers;
mod first_topics;
pub(crate) mod handovers;
pub(crate) mod isr;
pub(crate) mod late_transactions;
pub(crate) mod listeners;
pub(crate) mod membership;
mod parts;
mod probes;
mod refusals;
mod rollout;
mod subnet;

use std::{net::IpAddr, sync::Arc, time::Instant};

use cluster::ClusterImage;
use controller::active::Controller;
use coordinator::group::GroupCoordinator;
use coordinators::{
    runtime::CoordinatorRuntime, share::ShareService, transactions::TransactionService,
};
use disks::Disks;
use host::{
    Host,
    metrics::Metrics,
    process::log_throttle::LogThrottle,
    request::{Context, quotas::ClientQuotas},
};
use network::{clock, oauth::jwks};
use parking_lot::{Mutex, MutexGuard};
use replication::replica::throttle::ReplicationQuota;
use tiering::Tiering;
use tokio::task::JoinHandle;

pub(crate) use self::parts::BrokerParts;
use self::{
    budget::MemoryBudget,
    cleaner::Cleaner,
    dynamic_config::Overrides,
    fetch_sessions::FetchSessions,
    isr::IsrUpdates,
    listeners::{Listeners, certificates::Certificates, connections::Connections},
    membership::Membership,
    probes::Probes,
    refusals::RefusalLog,
};
use crate::services::Services;

/// The reason that the readiness check gives while the node stops.
pub(crate) const STOPPING: &str = "the node is shutting down";

/// The state that request handlers share. It dereferences to its [`Host`].
#[derive(derive_more::Deref)]
pub(crate) struct Broker {
    #[deref(forward)]
    pub(crate) host: Arc<Host>,
    pub(crate) services: Arc<Services>,
    membership: Membership,
    /// The dynamic part of the configuration.
    overrides: Mutex<Overrides>,
    pub(crate) certificates: Arc<Certificates>,
    /// The keys of the issuers of OAuth tokens.
    keys: jwks::KeyRefreshTasks,
    pub(crate) listeners: Listeners,
    pub(crate) connections: Arc<Connections>,
    pub(crate) probes: Probes,
    pub(crate) quotas: Arc<ClientQuotas>,
    /// The memory budget for requests.
    pub(crate) budget: Arc<MemoryBudget>,
    pub(crate) fetch_sessions: FetchSessions,
    /// The pending ISR proposals of the partitions that this broker leads.
    pub(crate) isr_updates: IsrUpdates,
    /// Meters the bytes of throttled partitions that this broker sends to followers.
    leader_throttle: Mutex<ReplicationQuota>,
    pub(crate) cleaner: Cleaner,
    /// Throttles messages about clients' faults. It is separate, so that a flood of those cannot hide the broker's own.
    client_faults: LogThrottle,
    refusals: Mutex<RefusalLog>,
    /// A warning for each advertised address that does not lead to this broker.
    pub(crate) address_warnings: Mutex<Vec<String>>,
}

impl Broker {
    /// Returns the controller of this process, or an error if there is none. Requests for a remote controller are forwarded before a
    /// handler sees them.
    pub(crate) fn controller(&self) -> Result<&Controller, controller::error::Error> {
        self.link().decisions()
    }

    /// Returns the group coordinator, which has the groups, their members and their offsets.
    pub(crate) fn groups(&self) -> &Arc<CoordinatorRuntime<GroupCoordinator>> {
        &self.services.groups
    }

    /// Returns the transaction coordinator.
    pub(crate) fn transactions(&self) -> &TransactionService {
        &self.services.transactions
    }

    /// Returns the state of share groups for the partitions that this broker leads.
    pub(crate) fn shares(&self) -> &Arc<ShareService> {
        &self.services.shares
    }

    pub(crate) fn disks(&self) -> &Disks {
        &self.services.disks
    }

    /// Returns `None` without `remote.log.storage.system.enable`.
    pub(crate) fn tiering(&self) -> Option<&Tiering> {
        self.services.tiering.as_ref()
    }

    pub(crate) fn lock_leader_throttle(&self) -> MutexGuard<'_, ReplicationQuota> {
        self.leader_throttle.lock()
    }

    pub(crate) fn metrics(&self) -> &Metrics {
        self.host.metrics()
    }

    /// Applies a new cluster image to all parts of the broker.
    ///
    /// The parts are called in a fixed order, and do not subscribe to images. A request that changes the metadata gets its response when
    /// the partitions have applied the image, and by then the change must hold everywhere on this broker.
    pub(crate) fn apply(&self, image: &Arc<ClusterImage>) {
        // The configuration comes first, because logs are opened with it.
        self.reconfigure(image);
        self.quotas.follow(image);
        self.services.telemetry.follow(image);
        let before = self.partitions().applied_image();
        if let Some(before) = &before {
            (self.membership.departures).note(before, image, Instant::now());
            self.services.events.record_changes(self, before, image);
            self.services.history.note_fencings(before, image);
        }
        self.partitions().set_deleted_topic_retention(self.config().deleted_topic_retention_ms);
        self.partitions().apply(image, clock::now());
        // These come last, because they work with the partitions.
        if before.is_some_and(|it| it.brokers != image.brokers) {
            self.isr_updates.note_broker_change();
        }
        self.services.follow();
    }

    /// Ends the listeners and the background tasks, and fails the requests that wait in a coordinator or for followers.
    pub(crate) fn begin_stop(&self) {
        self.signal_stop();
        self.services.close();
        for partition in self.partitions().all() {
            partition.end_replication();
        }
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

    /// Waits until this broker's partitions have applied the current image, or until the request times out. A timeout is no error, because
    /// the controller's decision stands.
    pub(crate) async fn catch_up(&self, ctx: &Context, timeout_ms: i32) {
        let applied = self.partitions().wait_for_metadata_offset(self.image().offset);
        let _ = ctx.within(timeout_ms, applied).await;
    }

    /// Whether to log a client's fault. The messages are throttled, because a client may reconnect as often as its connection is closed.
    pub(crate) fn should_log(&self, client: IpAddr, reason: &str) -> bool {
        self.client_faults.should_log(&format!("{client}: {reason}"))
    }
}
