//! The services of a broker, wired together. Each is a crate in `services/`.
//!
//! A service takes a [`Host`] and the services that it needs, and never the broker. It calls other nodes by the host's router, and
//! reads an internal topic by its replay.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use ::coordinators::{
    regex_resolver::RegexResolver, runtime::CoordinatorRuntime, share::ShareService,
    transactions::TransactionService,
};
use activity::{
    events::RecentEvents,
    history::MetricHistory,
    last_states::{LastStateSources, LastStates},
    telemetry::ClientTelemetry,
};
use console::slots::FairSlots;
use coordinator::group::{GroupCoordinator, stats::GroupStats};
use disks::{Disks, scrub::Scrub};
use host::Host;
use mirrors::Mirrors;
use parking_lot::Mutex;
use schemas::SchemaRegistry;
use tiering::{RemoteStorage, Tiering};
use undelete::UndeleteService;

/// The console's searches that may run at a time. The other CPUs are for producers and consumers.
const SCANS_MAX: usize = 2;

/// The reports on the cluster's health that are made at a time. Each one queries all brokers.
const HEALTH_CHECKS_MAX: usize = 4;

pub(crate) struct Services {
    pub(crate) host: Arc<Host>,
    pub(crate) groups: Arc<CoordinatorRuntime<GroupCoordinator>>,
    pub(crate) group_stats: Arc<GroupStats>,
    pub(crate) regex_resolver: RegexResolver,
    pub(crate) transactions: TransactionService,
    pub(crate) shares: Arc<ShareService>,
    pub(crate) tiering: Option<Tiering>,
    pub(crate) undelete: UndeleteService,
    pub(crate) mirrors: Mirrors,
    pub(crate) disks: Disks,
    pub(crate) scrub: Scrub,
    pub(crate) registry: SchemaRegistry,
    pub(crate) telemetry: ClientTelemetry,
    pub(crate) events: Arc<RecentEvents>,
    pub(crate) history: Arc<MetricHistory>,
    pub(crate) last_states: LastStates,
    pub(crate) scans: FairSlots,
    pub(crate) health_checks: FairSlots,
    following: Mutex<()>,
}

impl Services {
    /// Builds each service after those that it needs.
    pub(crate) fn new(host: &Arc<Host>, remote_storage: Option<RemoteStorage>) -> Self {
        let events = Arc::<RecentEvents>::default();
        let group_stats = Arc::default();
        let regex_resolver = RegexResolver::new(host.fixed_config().groups.background_threads);
        let tiering = remote_storage.map(|it| Tiering::new(host, it));
        let shares = Arc::new(ShareService::new(host, tiering.clone()));
        let report = {
            let events = Arc::clone(&events);
            move |rebalance| events.record_rebalance(rebalance)
        };
        let groups = coordinators::groups(host, &group_stats, &regex_resolver, &shares, report);
        Self {
            host: Arc::clone(host),
            transactions: TransactionService::new(host, &groups),
            mirrors: Mirrors::new(host, &groups, &shares),
            groups,
            group_stats,
            regex_resolver,
            shares,
            undelete: UndeleteService::new(host, tiering.clone()),
            scrub: Scrub::new(host, tiering.as_ref()),
            tiering,
            disks: Disks::new(host),
            registry: SchemaRegistry::new(host),
            telemetry: ClientTelemetry::default(),
            events,
            history: Arc::default(),
            last_states: LastStates::default(),
            scans: FairSlots::new(SCANS_MAX),
            health_checks: FairSlots::new(HEALTH_CHECKS_MAX),
            following: Mutex::default(),
        }
    }

    pub(crate) fn state_sources(&self) -> LastStateSources<'_> {
        LastStateSources { host: &self.host, events: &self.events, history: &self.history }
    }

    /// Loads and drops the coordinators' partitions, by the newest image that the partitions have applied.
    pub(crate) fn follow(&self) {
        let _alone = self.following.lock();
        let Some(image) = self.host.partitions().applied_image() else {
            return;
        };
        self.groups.follow(&image);
        self.transactions.runtime().follow(&image);
        self.shares.coordinator().follow(&image);
    }

    /// Runs the timers of the coordinators and of the record locks. Never returns.
    pub(crate) async fn run_timers(self: Arc<Self>) {
        tokio::select! {
            () = self.groups.run_timers() => (),
            () = self.transactions.runtime().run_timers() => (),
            () = self.shares.coordinator().run_timers() => (),
            () = self.shares.run_timers() => (),
        }
    }

    /// Fails the requests that wait in a coordinator. A rebalance may take longer than a broker takes to stop.
    pub(crate) fn close(&self) {
        self.groups.close();
        self.transactions.runtime().close();
        self.shares.coordinator().close();
    }
}
