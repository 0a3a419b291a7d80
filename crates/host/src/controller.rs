//! The active controller, as the handlers of its APIs see it: decisions, and the sessions of brokers.
//!
//! Brokers register here, send heartbeats, and are fenced when they fall silent. The broker of a node that is the whole quorum has no
//! session: it lives as long as its controller.
//!
//! Only one controller is active at a time, and the others refuse these requests. All sessions begin anew when another one becomes active.

mod addresses;
mod audit;
mod balance;
mod balancing;
pub mod config_rules;
pub mod fencings;
mod firewalls;
pub mod handlers;
pub mod internal_topics;
mod loads;
pub mod observers;
mod probe;
mod silence;
pub mod warnings;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use cluster::{ClusterImage, ListenerEndpoint, RegisteredBroker};
use config::Config;
use controller::{
    active::Controller,
    decisions::{
        brokers::{self, BrokerRegistration},
        disks,
        recovery::IntactLogs,
        sessions::{BrokerHeartbeat, BrokerSessions, HeartbeatStep, IdSuccession},
    },
    error::{ChangeRefusal, RefusalCause},
};
use network::{clock, stream::ConnectionSecurity};
use parking_lot::{Mutex, MutexGuard};
use tokio::task::JoinSet;
use tracing::{info, warn};

use self::{
    addresses::QuorumAddresses,
    balancing::BalancerHandle,
    fencings::{FencingCause, FencingHistory},
    firewalls::AddressSearches,
    loads::BrokerLoads,
    observers::MetadataObservers,
    probe::ProbeOutcome,
    silence::WitnessReports,
};
use crate::{
    process::log_throttle::LogThrottle,
    request::{Error, audit::AuditLog},
};

/// The pause between two probes of whether a broker's process has exited.
const PROBE_PAUSE: Duration = Duration::from_millis(20);

/// The pause between two probes of the brokers that have sent no heartbeat to this controller yet.
const DISCONNECTED_PAUSE: Duration = Duration::from_millis(50);

/// The number of checks for expired sessions within one session timeout.
const CHECKS_PER_SESSION: u32 = 8;

/// This node's controller, with the sessions, probes and tasks that it has while it is active.
pub struct ActiveController {
    node_id: i32,
    /// The configuration at startup, without dynamic changes.
    fixed_config: Config,
    controller: Controller,
    session_timeout: Duration,
    /// The inter-broker listener in this node's config file, with its TLS and SASL settings. The brokers' files may name another listener.
    brokers: (String, ConnectionSecurity),
    addresses: QuorumAddresses,
    sessions: Mutex<BrokerSessions>,
    /// The witnesses' reports. It is `None` if the operator has set the session timeout, which then decides alone.
    reports: Option<WitnessReports>,
    fencings: Mutex<FencingHistory>,
    searches: Mutex<AddressSearches>,
    observers: Mutex<MetadataObservers>,
    pub loads: BrokerLoads,
    balancing: BalancerHandle,
    pub audit_log: Arc<AuditLog>,
    /// The throttle for warnings that would repeat, such as the refusal of a broker that retries.
    log_throttle: LogThrottle,
}

/// A broker's status, as the response to its heartbeat reports it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BrokerStatus {
    pub is_caught_up: bool,
    pub is_fenced: bool,
    pub should_shut_down: bool,
}

impl ActiveController {
    /// Wraps this node's controller. `security` is for connections to the inter-broker listener.
    pub fn new(config: &Config, controller: Controller, security: ConnectionSecurity) -> Self {
        let session_timeout = config.broker_session_timeout;
        Self {
            node_id: config.node_id,
            fixed_config: config.clone(),
            controller,
            session_timeout,
            brokers: (config.inter_broker_listener_name.clone(), security),
            reports: config.uses_witnesses.then(WitnessReports::default),
            addresses: QuorumAddresses::new(config),
            fencings: Mutex::default(),
            sessions: Mutex::new(BrokerSessions::new(clock::millis(session_timeout))),
            searches: Mutex::default(),
            observers: Mutex::default(),
            loads: BrokerLoads::default(),
            balancing: BalancerHandle::default(),
            audit_log: Arc::default(),
            log_throttle: LogThrottle::default(),
        }
    }

    /// Returns the controller, which makes the decisions and holds their results.
    pub fn decisions(&self) -> &Controller {
        &self.controller
    }

    pub fn image(&self) -> Arc<ClusterImage> {
        self.controller.image()
    }

    pub fn observers(&self) -> MutexGuard<'_, MetadataObservers> {
        self.observers.lock()
    }

    pub fn fencings(&self) -> FencingHistory {
        self.fencings.lock().clone()
    }

    /// Registers a broker and returns its epoch.
    pub async fn register(
        &self,
        registration: BrokerRegistration,
        intact: Option<IntactLogs>,
    ) -> Result<i64, Error> {
        let id = registration.broker_id;
        let known = self.image().brokers.get(&id).cloned();
        if let Some(known) = &known
            && !self.may_take_id(known, &registration).await?
        {
            self.warn_of_duplicate(known, &registration);
            return Err(brokers::duplicate().into());
        }
        let replaced = known.map(|it| it.epoch);
        let epoch = self.controller.admit_broker(replaced, registration, intact).await??;
        let image = self.image();
        if let Some(broker) = image.brokers.get(&id) {
            self.sessions()?.begin(broker, image.offset, clock::steady_now());
        }
        info!(broker = id, epoch, "a broker has registered");
        if let Some(topics) = internal_topics::unreplicated(&self.fixed_config, &image) {
            self.warn_throttled(format!(
                "the cluster has several brokers, but only one replica of {topics}: the cluster's own state depends on a single \
                 disk. `sordini topics --alter --topic '.*' --replication-factor 3` adds replicas to all topics"
            ));
        }
        Ok(epoch)
    }

    /// Whether the process `next` may take over the id of the broker `known`.
    async fn may_take_id(
        &self,
        known: &RegisteredBroker,
        next: &BrokerRegistration,
    ) -> Result<bool, Error> {
        let succession = || -> Result<IdSuccession, Error> {
            Ok(self.sessions()?.succession(known, next, clock::steady_now()))
        };
        let is_gone = match succession()? {
            IdSuccession::Allowed => return Ok(true),
            IdSuccession::Refused => return Ok(false),
            IdSuccession::IfEnded => self.has_ended(known).await,
            IdSuccession::UnlessResponding => !self.responds(known).await,
        };
        // A heartbeat may have arrived during the probe.
        Ok(is_gone && succession()? != IdSuccession::Refused)
    }

    fn warn_of_duplicate(&self, known: &RegisteredBroker, refused: &BrokerRegistration) {
        let known_at = addresses(&known.endpoints).join(", ");
        let refused_at = addresses(&refused.endpoints).join(", ");
        self.warn_throttled(format!(
            "the broker at {refused_at} is refused: its node.id is {}, and so is that of the broker at {known_at}, which is alive",
            known.id
        ));
    }

    /// Logs that a node of another cluster was configured with this controller's address.
    pub fn log_foreign_cluster_id(&self, id: i32, cluster_id: &str) {
        /// A cluster's id has 22 characters.
        const SHOWN_MAX: usize = 64;
        let theirs: String = cluster_id.chars().take(SHOWN_MAX).collect();
        let ours = self.image().cluster_id.clone();
        self.warn_throttled(format!(
            "node {id} is refused: it belongs to the cluster {theirs:?}, and this controller to {ours}"
        ));
    }

    fn warn_throttled(&self, message: String) {
        if self.log_throttle.should_log(&message) {
            warn!("{message}");
        }
    }

    /// Applies a heartbeat, and returns the broker's resulting state. A broker that `redirects` its clients stays unfenced.
    pub async fn heartbeat(
        &self,
        heartbeat: BrokerHeartbeat,
        epoch: i64,
        redirects: bool,
    ) -> Result<BrokerStatus, Error> {
        let id = heartbeat.broker_id;
        let stale = || Error::from(ChangeRefusal::bare(RefusalCause::StaleBrokerEpoch));
        // A controller that is not active must refuse first, because it may not know the broker yet.
        drop(self.sessions()?);
        let image = self.image();
        let broker = image.brokers.get(&id).filter(|it| it.epoch == epoch);
        let broker = broker.ok_or_else(stale)?;
        let step = {
            let mut sessions = self.sessions()?;
            sessions.note_heartbeat(&heartbeat, clock::steady_now());
            match sessions.step(&image, broker, &heartbeat) {
                HeartbeatStep::Stop if redirects && broker.is_active() => {
                    HeartbeatStep::BeginShutdown
                }
                HeartbeatStep::Stop if redirects && !broker.fenced => HeartbeatStep::Stay,
                step => step,
            }
        };
        match step {
            HeartbeatStep::Stay => (),
            HeartbeatStep::Stop => {
                self.controller.fence_broker(id, epoch).await??;
                self.sessions()?.end(id, epoch);
            }
            HeartbeatStep::Fence => self.controller.fence_broker(id, epoch).await??,
            HeartbeatStep::Unfence => {
                self.controller.unfence_broker(id, epoch).await??;
                info!(broker = id, epoch, "a broker has caught up and may serve clients");
            }
            HeartbeatStep::BeginShutdown => {
                let controller = &self.controller;
                let left_at = controller.begin_controlled_shutdown(id, epoch).await??;
                info!(
                    broker = id,
                    epoch, "a broker is stopping; other brokers lead its partitions"
                );
                self.sessions()?.leave(id, left_at);
            }
        }
        let image = self.image();
        let broker = image.brokers.get(&id).ok_or_else(stale)?;
        Ok(BrokerStatus {
            is_caught_up: self.sessions()?.has_caught_up(id),
            is_fenced: broker.fenced,
            should_shut_down: step == HeartbeatStep::Stop,
        })
    }

    /// Takes a broker's report of the states of its directories.
    pub async fn take_disk_report(
        &self,
        id: i32,
        epoch: i64,
        report: disks::DiskHealthReport,
    ) -> Result<(), Error> {
        let partitions = self.controller.report_disks(id, epoch, report).await??;
        if 0 < partitions {
            warn!(
                broker = id,
                partitions,
                "a broker has a disk that hangs or is full, or a damaged file, which its log names; other replicas have taken over"
            );
        }
        Ok(())
    }

    /// Moves the leaderships off this node's broker, before a node that is the whole quorum stops. Returns when the other brokers know that
    /// they lead those partitions, because no controller can tell them afterwards.
    pub async fn relieve_own_broker(&self, epoch: i64) -> Result<(), Error> {
        let id = self.node_id;
        let image = self.image();
        if !image.brokers.values().any(|it| it.id != id && it.is_active()) {
            return Ok(());
        }
        let left_at = self.controller.begin_controlled_shutdown(id, epoch).await??;
        while !self.sessions()?.all_know(&self.image(), left_at) {
            tokio::time::sleep(PROBE_PAUSE).await;
        }
        Ok(())
    }

    /// Handles the end of the connection that carries a broker's heartbeats. If its process is gone, other brokers take over before its
    /// session expires.
    pub async fn handle_broker_disconnect(&self, id: i32, epoch: i64) {
        match self.sessions() {
            Ok(mut sessions) => sessions.disconnect(id, epoch),
            Err(_) => return,
        }
        let known = self.image().brokers.get(&id).cloned();
        let Some(broker) = known.filter(|it| it.epoch == epoch) else {
            return;
        };
        if broker.fenced && self.is_disconnected(&broker) {
            // The broker may have died during its start. Leaving the ISRs does no harm if it has not, and its session covers a failure
            // here.
            let _ = self.controller.fence_broker(id, epoch).await;
        }
        // A process that exits closes its sockets one after the other, so its listener may still accept.
        let deadline = Instant::now() + probe::TIMEOUT;
        while self.is_disconnected(&broker) && Instant::now() < deadline {
            if self.has_ended(&broker).await {
                return self.fence_exited(&broker).await;
            } else {
                tokio::time::sleep(PROBE_PAUSE).await
            }
        }
    }

    /// Ends the session of a broker whose process is gone and fences it, unless a heartbeat has arrived meanwhile.
    async fn fence_exited(&self, broker: &RegisteredBroker) {
        let id = broker.id;
        let epoch = broker.epoch;
        match self.sessions() {
            Ok(mut sessions) if sessions.is_disconnected(id, epoch, clock::steady_now()) => {
                sessions.end(id, epoch);
            }
            _ => return,
        }
        if !broker.fenced {
            warn!(
                broker = id,
                epoch, "a broker's process has exited; other brokers lead its partitions"
            );
        }
        if let Err(err) = self.fence_for(FencingCause::ProcessEnded, id, epoch).await {
            warn!(broker = id, %err, "cannot fence a broker whose process has exited");
        }
    }

    /// Fences a broker that has not requested it, and notes the cause unless the broker was fenced already.
    async fn fence_for(
        &self,
        cause: FencingCause,
        id: i32,
        epoch: i64,
    ) -> Result<Result<(), ChangeRefusal>, controller::error::Error> {
        let served = self.image().brokers.get(&id).is_some_and(|it| !it.fenced);
        let fenced = match cause {
            FencingCause::Witnessed(_) => self.controller.fence_witnessed(id, epoch).await?,
            FencingCause::ProcessEnded | FencingCause::SessionExpired => {
                self.controller.fence_broker(id, epoch).await?
            }
        };
        if served && fenced.is_ok() {
            self.fencings.lock().note(&self.image(), id, cause, clock::now());
        }
        Ok(fenced)
    }

    /// Fences the brokers that have exited or fall silent, and runs the balancer, whenever this controller is active.
    pub async fn watch_sessions(&self) {
        let mut active = self.controller.active();
        loop {
            // An error means that the controller has stopped.
            let Ok(Some(epoch)) = active.wait_for(Option::is_some).await.map(|epoch| *epoch) else {
                return;
            };
            tokio::select! {
                () = self.monitor_brokers() => (),
                () = self.run_balancer() => (),
                changed = active.wait_for(|now| *now != Some(epoch)) => if changed.is_err() { return },
            }
            self.stop_balancer();
            self.sessions.lock().step_down(epoch);
            self.reports.iter().for_each(WitnessReports::forget);
        }
    }

    /// Removes delegation tokens that have expired, while this controller is active.
    pub async fn forget_tokens(&self, config: &Config) {
        let Some(tokens) = &config.delegation_tokens else {
            return std::future::pending().await;
        };
        loop {
            tokio::time::sleep(tokens.check_interval).await;
            // A controller that is not active refuses the removal.
            while let Ok(1..) = self.controller.remove_expired_tokens(clock::now()).await {}
        }
    }

    async fn monitor_brokers(&self) {
        let fence_silent = async {
            let mut checks = tokio::time::interval(self.session_timeout / CHECKS_PER_SESSION);
            loop {
                checks.tick().await;
                self.fence_silent().await;
            }
        };
        tokio::join!(self.probe_disconnected(), fence_silent, self.fence_reported());
    }

    /// Probes each broker until its first heartbeat. A broker may have exited together with the previous controller, and this one has no
    /// connection whose end would show that.
    async fn probe_disconnected(&self) {
        loop {
            let image = self.image();
            let disconnected = image.brokers.values().filter(|it| self.is_disconnected(it));
            let probe = |broker: &Arc<RegisteredBroker>| {
                let has_ended = self.has_ended(broker);
                let broker = Arc::clone(broker);
                async move { has_ended.await.then_some(broker) }
            };
            let mut probes: JoinSet<_> = disconnected.map(probe).collect();
            if probes.is_empty() {
                return;
            }
            while let Some(ended) = probes.join_next().await {
                if let Ok(Some(broker)) = ended {
                    self.fence_exited(&broker).await;
                }
            }
            tokio::time::sleep(DISCONNECTED_PAUSE).await;
        }
    }

    fn is_disconnected(&self, broker: &RegisteredBroker) -> bool {
        self.sessions()
            .is_ok_and(|it| it.is_disconnected(broker.id, broker.epoch, clock::steady_now()))
    }

    /// Whether connections are refused at an address where the broker is known to have accepted them.
    ///
    /// A voter's address needs no earlier probe, because a quorum begins only when its voters have reached each other.
    fn has_ended(&self, broker: &RegisteredBroker) -> impl Future<Output = bool> + Send + use<> {
        let address = self.accepted_address(broker);
        let address = address.or_else(|| self.controller.voter_address(broker.id));
        async move {
            match address {
                Some(address) => probe::connect(&address).await == ProbeOutcome::Refused,
                None => false,
            }
        }
    }

    /// Whether the registered process responds at one of its addresses. A process that has not registered yet does not respond.
    fn responds(&self, broker: &RegisteredBroker) -> impl Future<Output = bool> + Send + use<> {
        let (listener, security) = &self.brokers;
        let client_id = format!("sordini-controller-{}", self.node_id);
        let probe = |endpoint: ListenerEndpoint| {
            // This node's credentials are meant for one listener only.
            let caller = if endpoint.name == *listener {
                security.caller(&client_id)
            } else {
                ConnectionSecurity::default().caller(&client_id)
            };
            probe::responds(endpoint.address(), caller)
        };
        let endpoints = firewalls::own_endpoints(&self.image(), broker);
        let mut probes: JoinSet<bool> = endpoints.into_iter().map(probe).collect();
        async move {
            while let Some(responds) = probes.join_next().await {
                if responds.unwrap_or(false) {
                    return true;
                }
            }
            false
        }
    }

    async fn fence_silent(&self) {
        let expired = || {
            let sessions = self.sessions().ok()?;
            sessions.expired(&self.image(), clock::steady_now())
        };
        while let Some((id, epoch)) = expired() {
            warn!(
                broker = id,
                epoch,
                "a broker was silent for {} ms (broker.session.timeout.ms); other brokers lead its partitions where they are in sync",
                self.session_timeout.as_millis()
            );
            if let Err(err) = self.fence_for(FencingCause::SessionExpired, id, epoch).await {
                warn!(broker = id, %err, "cannot fence a silent broker");
                break;
            }
        }
    }

    /// Whether `id` is this node's broker, and this node is the whole quorum.
    fn is_own(&self, id: i32) -> bool {
        id == self.node_id && !self.controller.is_one_of_several()
    }

    /// Locks the sessions of the epoch in which this controller is active. Fails if it is not active.
    fn sessions(&self) -> Result<MutexGuard<'_, BrokerSessions>, controller::error::Error> {
        let mut sessions = self.sessions.lock();
        // Read under the lock, so that sessions do not begin again after this controller has stepped down.
        let epoch = *self.controller.active().borrow();
        let epoch = epoch.ok_or(controller::error::Error::NotController { leader: None })?;
        let image = self.image();
        let others = image.brokers.values().map(|broker| &**broker);
        let others = others.filter(|broker| !self.is_own(broker.id));
        sessions.take_over(epoch, others, image.offset, clock::steady_now());
        Ok(sessions)
    }
}

fn addresses(endpoints: &[ListenerEndpoint]) -> Vec<String> {
    endpoints.iter().map(ListenerEndpoint::address).collect()
}
