//! A broker's membership in the cluster: registration, heartbeats, unfencing and controlled shutdown.
//!
//! ```text
//! register -> heartbeats, fenced, until the metadata is applied and lost logs are reported -> serving -> controlled shutdown -> may stop
//! ```
//!
//! A node that is the whole quorum lives as long as its controller: it unfences itself, and sends no
//! heartbeats.

mod barrier;
mod departures;
mod reports;
mod shutdown;
pub(crate) mod witness;

use std::{
    sync::{
        Arc,
        atomic::{
            AtomicBool,
            Ordering::{Acquire, Relaxed},
        },
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use cluster::{self, ClusterImage};
use config::features;
use controller::{
    decisions::{
        brokers::BrokerRegistration,
        disks,
        leader_epochs::EpochRaise,
        recovery::{BrokerReport, IntactLogs},
    },
    error::{ChangeRefusal, Error, RefusalCause},
};
use host::{FatalFailure, Host};
use kafka_protocol::messages::{
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerId, BrokerRegistrationRequest,
    broker_registration_request::{Feature, Listener},
};
use network::{clock, run_queue::may_block, stream::ConnectionSecurity, task};
use protocol::{error::ErrorCode, extensions::tag};
use replication::lease::{Lease, LeaseGrant};
use storage::directory::Directory;
use tokio::sync::Semaphore;
use tracing::warn;

use self::{barrier::MetadataBarrier, departures::Departures, witness::Witness};
use super::{Broker, STOPPING};

/// The heartbeat interval of a broker that is catching up or shutting down.
const FAST_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(50);

/// The longest interval between two reports of logs. A new controller has none, and elections wait for them.
const REPORT_INTERVAL: Duration = Duration::from_millis(800);

/// A heartbeat is sent early if the lease ends within this time (ms).
const LEASE_MARGIN_MS: i64 = 200;

/// The longest interval between two checks of the lease.
const LEASE_CHECK_MAX: Duration = Duration::from_millis(500);

/// The state of a broker's membership, apart from its epoch and its lease.
pub(super) struct Membership {
    witness: Witness,
    pub(super) departures: Departures,
    barrier: MetadataBarrier,
    /// See [`Broker::is_leaving`].
    is_leaving: AtomicBool,
    /// The heartbeats request a controlled shutdown. The broker still serves.
    wants_shutdown: AtomicBool,
    /// The heartbeats request that this broker stay unfenced during its shutdown.
    redirects_clients: AtomicBool,
    deleting: Arc<Semaphore>,
}

impl Membership {
    /// Returns the state of a broker that has not registered. `security` has the settings for connections to other brokers.
    pub(super) fn new(host: &Host, security: &ConnectionSecurity) -> Self {
        Self {
            witness: Witness::new(host.node_id(), security, Arc::clone(host.contact())),
            departures: Departures::default(),
            barrier: MetadataBarrier::default(),
            is_leaving: AtomicBool::new(false),
            wants_shutdown: AtomicBool::new(false),
            redirects_clients: AtomicBool::new(false),
            deleting: Arc::new(Semaphore::new(1)),
        }
    }
}

fn request(
    registration: &BrokerRegistration,
    intact: Option<&IntactLogs>,
) -> BrokerRegistrationRequest {
    let listeners = registration.endpoints.iter().map(|endpoint| {
        Listener::default()
            .with_name(endpoint.name.clone().into())
            .with_host(endpoint.host.clone().into())
            .with_port(endpoint.port)
            .with_security_protocol(endpoint.security_protocol)
    });
    let features = registration.features.iter().map(|feature| {
        Feature::default()
            .with_name(feature.name.clone().into())
            .with_min_supported_version(feature.min)
            .with_max_supported_version(feature.max)
    });
    BrokerRegistrationRequest::default()
        .with_broker_id(BrokerId(registration.broker_id))
        .with_cluster_id(registration.cluster_id.clone().into())
        .with_incarnation_id(registration.incarnation_id)
        .with_listeners(listeners.collect())
        .with_features(features.collect())
        .with_rack(registration.rack.clone().map(Into::into))
        .with_log_dirs(registration.log_dirs.clone())
        .with_previous_broker_epoch(registration.previous_epoch)
        .with_unknown_tagged_fields(
            intact.map(|it| (tag::LOG_REPORTS, it.encode())).into_iter().collect(),
        )
}

impl Broker {
    /// A broker stays ready without an active controller. It still serves its partitions then, and an outage of the controllers
    /// must not take all brokers out of a load balancer.
    pub(crate) fn readiness(&self) -> Result<(), &'static str> {
        if self.is_stopping() || self.is_leaving() {
            return Err(STOPPING);
        }
        if self.disks().all_directories().any(|it| it.is_hung()) {
            return Err("a log directory hangs, which the node's log names");
        }
        let has_leader = || self.link().own().is_some_and(|it| 0 <= it.decisions().quorum().leader);
        let is_broker = self.fixed_config().is_broker;
        if is_broker && self.is_fenced() {
            return Err("the active controller has fenced the broker");
        }
        if !is_broker && !has_leader() {
            return Err("the quorum has no active controller");
        }
        Ok(())
    }

    /// Registers with the active controller, which gives this broker its epoch.
    ///
    /// Waits for an active controller without a timeout, because this node may be needed for the majority. The controller refuses while the
    /// session of an earlier process is alive, and the broker retries for `initial.broker.registration.timeout.ms`.
    pub(crate) async fn register(
        &self,
        registration: BrokerRegistration,
    ) -> Result<Result<(), ChangeRefusal>, Error> {
        let intact = IntactLogs::of(self.partitions().directories().iter().map(Arc::as_ref));
        may_block(|| self.partitions().write_incarnation_id(registration.incarnation_id));
        let registered = if self.link().is_alone() {
            let controller = self.link().decisions()?;
            // If there are other brokers, lost logs must be reported before any leader is elected.
            let ready = self.image().brokers.keys().all(|id| *id == self.node_id());
            let known = self.image().brokers.get(&self.node_id()).map(|it| it.epoch);
            let registration = BrokerRegistration { ready, ..registration };
            controller.admit_broker(known, registration, intact).await?
        } else {
            self.call_to_register(&request(&registration, intact.as_ref())).await?
        };
        Ok(registered.map(|epoch| self.set_epoch(epoch)))
    }

    async fn call_to_register(
        &self,
        request: &BrokerRegistrationRequest,
    ) -> Result<Result<i64, ChangeRefusal>, Error> {
        let duplicate = ErrorCode::DuplicateBrokerRegistration.code();
        let timeout = self.fixed_config().initial_broker_registration_timeout;
        let mut refused_at: Option<Instant> = None;
        loop {
            let response = match self.link().call(request.clone()).await {
                Err(Error::NotController { .. }) => {
                    warn!(
                        "no controller is active: this broker waits until a majority of the controllers run and reach each other"
                    );
                    continue;
                }
                response => response?,
            };
            match response.error_code {
                0 => return Ok(Ok(response.broker_epoch)),
                code if code == duplicate
                    && refused_at.is_some_and(|at| timeout < at.elapsed()) =>
                {
                    return Ok(Err(ChangeRefusal::new(
                        RefusalCause::DuplicateBrokerRegistration,
                        format!("{} is alive and has the same node.id", self.describe_duplicate()),
                    )));
                }
                code if code == duplicate => {
                    if refused_at.is_none() {
                        warn!(
                            "{} is alive by what the controller knows, and has the same node.id: this broker is not let in \
                             before that session has ended (broker.session.timeout.ms)",
                            self.describe_duplicate()
                        );
                        refused_at = Some(Instant::now());
                    }
                    tokio::time::sleep(FAST_HEARTBEAT_INTERVAL * 10).await;
                }
                code => {
                    let name = ErrorCode::try_from_code(code)
                        .map_or_else(|| code.to_string(), |code| format!("{code:?}"));
                    let why = match &features::beyond(&self.image().features)[..] {
                        [] if code == ErrorCode::ClusterAuthorizationFailed.code() => {
                            "this broker's principal has no CLUSTER_ACTION on the cluster. Add it to super.users of the \
                             controllers; their log names it"
                                .to_owned()
                        }
                        [] => format!("the controller responds with {name}, and its log says why"),
                        beyond => format!("the cluster is too new: {}", beyond.join("; ")),
                    };
                    return Ok(Err(ChangeRefusal::new(RefusalCause::InvalidRegistration, why)));
                }
            }
        }
    }

    /// Describes the broker that is registered with this node id, for log messages.
    fn describe_duplicate(&self) -> String {
        let address = self.router().address_of(self.node_id());
        let address = address.map_or_else(String::new, |address| format!(" at {address}"));
        format!("a broker{address}")
    }

    /// Waits until the image has this broker's registration. An earlier image may be empty, or as old as the last stop, and the partitions
    /// that it lacks would be treated as deleted.
    pub(crate) async fn is_registered(&self) {
        self.wait_for_registration(|_| true).await;
    }

    /// Waits until this broker is unfenced. A node that is the whole quorum unfences itself, and must have reported its lost logs by now.
    pub(crate) async fn may_serve(&self) -> Result<Result<(), ChangeRefusal>, Error> {
        if self.link().is_alone() && self.is_fenced() {
            let controller = self.link().decisions()?;
            let unfenced = controller.unfence_broker(self.node_id(), self.epoch()).await?;
            self.partitions().wait_for_metadata_offset(self.image().offset).await;
            return Ok(unfenced);
        }
        self.wait_for_registration(|own| !own.fenced).await;
        Ok(Ok(()))
    }

    /// Gives a new leader epoch to each log that was cut while a single node was stopped, because a clean restart of such a node begins
    /// none. The new epoch tells consumers and share groups that other records now have the lost offsets.
    pub(crate) async fn raise_epochs_of_cut_logs(&self) -> Result<(), Error> {
        if !self.link().is_alone() {
            return Ok(());
        }
        for partition in self.partitions().all().iter().filter(|it| it.log().has_lost_end()) {
            let raise = EpochRaise {
                broker_id: self.node_id(),
                broker_epoch: self.epoch(),
                topic_id: partition.name().topic_id,
                index: partition.name().index,
                above: partition.leadership().leader_epoch,
            };
            // The controller refuses if this node does not lead. Its election then begins a new epoch anyway.
            if self.link().raise_leader_epoch(raise).await?.is_ok() {
                self.partitions().wait_for_metadata_offset(self.image().offset).await;
            }
        }
        Ok(())
    }

    /// Whether the image has this broker as fenced, or not at all.
    pub(crate) fn is_fenced(&self) -> bool {
        self.image().brokers.get(&self.node_id()).is_none_or(|own| own.fenced)
    }

    async fn wait_for_registration(&self, matches: fn(&cluster::RegisteredBroker) -> bool) {
        let matches = |image: &Arc<ClusterImage>| {
            let own = image.brokers.get(&self.node_id());
            own.is_some_and(|own| own.epoch == self.epoch() && matches(own))
        };
        // An error means that the task that publishes images has ended. The node reports that failure on its own.
        let _ = self.router().watch_image().wait_for(matches).await;
    }

    /// Sends heartbeats until the controller lets this broker stop. The broker fails if another process gets its id: both would
    /// lead the same partitions, and acknowledge different records.
    pub(crate) async fn keep_alive(self: &Arc<Self>, interval: Duration) {
        tokio::select! {
            () = self.send_heartbeats(interval) => (),
            never = self.probe_neighbours() => match never {},
            never = self.extend_lease_without_controllers() => match never {},
            Some(()) = self.is_replaced() => self.fail(FatalFailure::Process(format!(
                "{} has registered with node.id {} in the place of this process. Each node needs an id of its own",
                self.describe_duplicate(),
                self.node_id()
            ))),
        }
    }

    /// Waits until the image has a later process with this broker's id. `None` if images are no longer published.
    async fn is_replaced(&self) -> Option<()> {
        let mut images = self.router().watch_image();
        let mut own = None;
        let is_replaced = |image: &Arc<ClusterImage>| {
            image.brokers.get(&self.node_id()).is_some_and(|known| {
                if known.epoch == self.epoch() {
                    own = Some(known.incarnation_id);
                }
                self.epoch() < known.epoch && own != Some(known.incarnation_id)
            })
        };
        images.wait_for(is_replaced).await.ok().map(drop)
    }

    async fn send_heartbeats(&self, interval: Duration) {
        let mut served = false;
        let mut is_fenced = true;
        let mut reports = self.membership.witness.watch_reports();
        let mut logs = self.partitions().watch_reported_topics();
        let mut states = self.disks().watch_report();
        loop {
            states.mark_unchanged();
            reports.mark_unchanged();
            logs.mark_unchanged();
            let applied = self.partitions().applied_image();
            let leaving = applied.map_or_else(Vec::new, |image| self.leaving(&image));
            let another_leaves =
                |image: &ClusterImage| self.leaving(image).iter().any(|it| !leaving.contains(it));
            let sent = clock::steady_now();
            let response = tokio::select! {
                response = self.heartbeat() => response,
                // The heartbeat may be waiting for this node's own controller, whose disk may be the one that hangs.
                () = self.disks().next_hang() => continue,
            };
            let is_granted = response.as_ref().is_ok_and(|it| self.apply_grant(it, sent));
            match response {
                Ok(response) if response.should_shut_down => return,
                Ok(response) if response.error_code != 0 => warn!(
                    code = ?ErrorCode::try_from_code(response.error_code),
                    "the controller does not know this broker any more: restart it"
                ),
                Ok(response) => {
                    self.contact().note(sent);
                    let fields = &response.unknown_tagged_fields;
                    self.membership.witness.set_wanted(fields.contains_key(&tag::WITNESS_REPORTS));
                    if let Some(deletions) = BrokerReport::decode(fields) {
                        self.advance_start_offsets(deletions);
                    }
                    if fields.contains_key(&tag::LOAD_REPORT) {
                        self.disks().note_load_wanted();
                    }
                    if response.is_fenced && !is_fenced {
                        warn!(
                            "the controller had no heartbeat of this broker in time: others lead its partitions until it has \
                             caught up"
                        );
                    }
                    is_fenced = response.is_fenced;
                    served |= !is_fenced;
                }
                Err(err) => {
                    warn!(%err, "no controller responds to this broker's heartbeats")
                }
            }
            let has_applied = self.partitions().applied_image().is_some();
            let pause = if has_applied && !served {
                FAST_HEARTBEAT_INTERVAL.min(interval)
            } else if logs.borrow().is_empty() {
                interval
            } else {
                REPORT_INTERVAL.min(interval)
            };
            tokio::select! {
                () = tokio::time::sleep(pause) => (),
                Ok(()) = reports.changed() => (),
                Ok(()) = logs.changed() => (),
                Ok(()) = states.changed() => (),
                () = self.lease_is_ending(), if is_granted => (),
                // Once the broker has applied an image, the controller may unfence it.
                () = self.partitions().wait_for_metadata_offset(0), if !has_applied => (),
                // A broker in controlled shutdown waits until the heartbeats of all others show that they know of it.
                () = self.partitions().wait_for_image(another_leaves) => (),
            }
        }
    }

    /// Extends or revokes the lease by the response to a heartbeat that was sent at `sent`. Returns whether it was granted.
    fn apply_grant(&self, response: &BrokerHeartbeatResponse, sent: i64) -> bool {
        if response.error_code != 0 || response.is_fenced {
            self.contact().with_lease(Lease::revoke);
            return false;
        }
        let field = response.unknown_tagged_fields.get(&tag::LEASE);
        let grant = field.and_then(|it| LeaseGrant::decode(it)).unwrap_or_default();
        self.disks().note_newest_offset(grant.offset);
        let applied = self.partitions().applied_image().map_or(-1, |it| it.offset);
        self.contact().with_lease(|lease| {
            lease.grant(grant, sent, clock::steady_now());
            lease.record_applied_offset(applied);
        });
        true
    }

    /// Renews a lease that waits for the metadata, and returns when only another heartbeat can extend it.
    async fn lease_is_ending(&self) {
        if let Some(offset) = self.contact().with_lease(|lease| lease.awaited_offset()) {
            self.partitions().wait_for_metadata_offset(offset).await;
            self.contact().with_lease(|lease| lease.record_applied_offset(offset));
        }
        self.lease_is_short().await;
    }

    /// Returns when the lease ends within [`LEASE_MARGIN_MS`], but not before [`FAST_HEARTBEAT_INTERVAL`] has passed.
    async fn lease_is_short(&self) {
        let left = || {
            let due = clock::steady_now() + LEASE_MARGIN_MS;
            u64::try_from(self.contact().lease_end().saturating_sub(due)).map(Duration::from_millis)
        };
        loop {
            // A new witness shortens a lease that would have lasted a whole session.
            let pause = left().unwrap_or_default().clamp(FAST_HEARTBEAT_INTERVAL, LEASE_CHECK_MAX);
            tokio::time::sleep(pause).await;
            if left().is_err() {
                return;
            }
        }
    }

    /// Extends the lease while no other leader can be elected without this node's knowing, because it is part of every majority of the
    /// controllers. Refused connections do not prove that the other controllers are down, because a firewall refuses them too.
    async fn extend_lease_without_controllers(&self) -> ! {
        let Some(controller) = self.link().own() else { std::future::pending().await };
        loop {
            self.lease_is_short().await;
            let sent = clock::steady_now();
            if self.may_be_replaced() {
                tokio::time::sleep(LEASE_CHECK_MAX).await;
            } else if controller.decisions().voters().knows_all_decisions() {
                self.contact().with_lease(|lease| lease.extend(sent, clock::steady_now()));
            }
        }
    }

    /// A node that is the whole quorum sends no heartbeats, which would carry its reports. Runs for as long as it is polled.
    pub(crate) async fn report_logs_to_own_controller(&self) {
        let mut logs = self.partitions().watch_reported_topics();
        loop {
            let has_reports = !logs.borrow_and_update().is_empty();
            if let Some(controller) =
                self.link().own().filter(|_| has_reports && self.link().is_alone())
            {
                let id = self.node_id();
                let reports = self.partitions().recovery_report();
                // A failed controller stops the node, so the error needs no handling here.
                if let Ok(deletions) =
                    controller.decisions().report_logs(id, self.epoch(), reports).await
                {
                    self.advance_start_offsets(deletions);
                }
            }
            tokio::select! {
                // The sender is in `self`.
                _ = logs.changed() => (),
                () = tokio::time::sleep(REPORT_INTERVAL), if has_reports => (),
            }
        }
    }

    /// Heartbeats do not wait for the disk. The controller repeats a request that is dropped because the last one still runs.
    fn advance_start_offsets(&self, deletions: BrokerReport) {
        if let Ok(permit) = Arc::clone(&self.membership.deleting).try_acquire_owned() {
            let partitions = Arc::clone(self.partitions());
            drop(task::spawn_blocking(move || {
                partitions.advance_start_offsets(&deletions);
                drop(permit);
            }));
        }
    }

    /// The epochs of other brokers that are about to stop.
    fn leaving(&self, image: &ClusterImage) -> Vec<i64> {
        let others = image.brokers.values().filter(|it| it.id != self.node_id());
        let leaving = others.filter(|it| it.in_controlled_shutdown && !it.fenced);
        leaving.map(|it| it.epoch).collect()
    }

    async fn heartbeat(&self) -> Result<BrokerHeartbeatResponse, Error> {
        let applied = self.partitions().applied_image().map_or(-1, |image| image.offset);
        // A replica without a log would be elected as soon as this broker is unfenced.
        let stays_fenced = self.is_fenced() && self.partitions().has_unreported_loss(&self.image());
        let directories = self.partitions().directories().iter();
        let offline = directories.filter(|one: &&Arc<Directory>| one.is_offline());
        // A shutdown sets these in the opposite order.
        let wants_shutdown = self.membership.wants_shutdown.load(Acquire);
        let redirects_clients = self.membership.redirects_clients.load(Relaxed);
        let mut request = BrokerHeartbeatRequest::default()
            .with_broker_id(BrokerId(self.node_id()))
            .with_broker_epoch(self.epoch())
            .with_current_metadata_offset(applied)
            .with_want_fence(stays_fenced)
            .with_want_shut_down(wants_shutdown)
            .with_offline_log_dirs(offline.map(|one| one.id()).collect())
            .with_cordoned_log_dirs(self.newly_cordoned());
        let fields = &mut request.unknown_tagged_fields;
        fields.insert(tag::LEASE, Bytes::new());
        if redirects_clients {
            fields.insert(tag::REDIRECTS_CLIENTS, Bytes::new());
        }
        fields.extend(self.partitions().recovery_report().encode());
        if self.fixed_config().uses_witnesses {
            fields.insert(tag::WITNESS_REPORTS, self.membership.witness.reports());
        }
        let report = self.disks().report();
        if report.worst() != disks::DiskState::Healthy {
            fields.insert(tag::DISK_REPORT, report.encode());
        }
        fields.extend(report.encode_damaged().map(|it| (tag::DAMAGED_LOGS, it)));
        if disks::DiskState::CannotLead <= report.worst() {
            // The controller may elect other leaders now. The response renews the lease once the broker has applied that.
            self.contact().with_lease(Lease::revoke);
        }
        self.link().call(request).await
    }
}
