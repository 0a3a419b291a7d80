//! A broker as the witness of its neighbours: it probes them, and reports those that do not respond to the active controller.
//! [`controller::decisions::witnesses`] has the rules.
//!
//! A probe is an ApiVersions request on a dedicated connection. Only a missing response is evidence. A connection that fails or closes is
//! not, because a firewall or wrong credentials look the same.

use std::{collections::BTreeMap, pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use controller::decisions::witnesses::{
    OVERDUE_MS, PROBE_INTERVAL_MS, ResponseTimer, SILENCE_MS, TIMER_POLL_MS, WitnessReport,
    neighbours,
};
use host::{ControllerContact, request::NodeClient};
use kafka_protocol::messages::ApiVersionsRequest;
use network::{
    backoff, clock,
    peer::{Error, Peer},
    stream::{Caller, ConnectionSecurity},
};
use parking_lot::Mutex;
use tokio::{
    sync::watch,
    task::{AbortHandle, JoinSet},
    time::sleep,
};
use tracing::{debug, info, warn};

use crate::broker::Broker;

/// The newest version without features in the response. It has the throttle time.
const PROBE_VERSION: i16 = 2;

/// The timeout of a connection attempt and of a probe, and the longest backoff. A broker session is shorter.
const TIMEOUT: Duration = Duration::from_secs(10);

const PROBE_INTERVAL: Duration = Duration::from_millis(PROBE_INTERVAL_MS);

#[derive(Debug)]
pub(super) struct Witness {
    caller: Caller,
    /// The neighbours are this broker's witnesses too, so their responses extend its lease.
    contact: Arc<ControllerContact>,
    /// Whether the active controller accepts reports. If not, the witness sends no probes.
    is_wanted: watch::Sender<bool>,
    /// The current reports, by the id of the neighbour.
    reports: watch::Sender<BTreeMap<i32, WitnessReport>>,
    /// The neighbours to which a connection is open.
    connected: Mutex<Vec<Neighbour>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Neighbour {
    id: i32,
    epoch: i64,
    address: String,
}

/// Withdraws the report on a neighbour when its probe completes, fails or is cancelled.
struct ReportGuard<'a>(&'a Witness, &'a Neighbour);

/// Lists a neighbour in [`Witness::connected`] until it is dropped.
struct ConnectedGuard<'a>(&'a Witness, &'a Neighbour);

impl Broker {
    /// Probes this broker's neighbours for as long as it is polled.
    pub(super) async fn probe_neighbours(self: &Arc<Self>) -> ! {
        let mut images = self.router().watch_image();
        let mut is_wanted = self.membership.witness.is_wanted.subscribe();
        let mut tasks = JoinSet::new();
        let mut probed: Vec<(Neighbour, AbortHandle)> = Vec::new();
        loop {
            images.mark_unchanged();
            let wanted =
                if *is_wanted.borrow_and_update() { self.neighbours() } else { Vec::new() };
            let ids: Vec<i32> = wanted.iter().map(|it| it.id).collect();
            let now = clock::steady_now();
            self.contact().with_lease(|lease| lease.set_witnesses(&ids, now));
            // The probe of a broker that is still a neighbour continues, and keeps the time that it has waited.
            for (_, task) in probed.extract_if(.., |(it, _)| !wanted.contains(it)) {
                task.abort();
            }
            for neighbour in wanted {
                if probed.iter().all(|(it, _)| *it != neighbour) {
                    let broker = Arc::clone(self);
                    let own = neighbour.clone();
                    let task =
                        tasks.spawn(async move { broker.membership.witness.watch(&own).await });
                    probed.push((neighbour, task));
                }
            }
            tokio::select! {
                Ok(()) = images.changed() => (),
                _ = is_wanted.changed() => (),
                Some(_) = tasks.join_next() => (),
            }
        }
    }

    pub(crate) fn probes_all_neighbours(&self) -> bool {
        let neighbours = self.neighbours();
        let connected = self.membership.witness.connected.lock();
        neighbours.iter().all(|it| connected.contains(it))
    }

    fn neighbours(&self) -> Vec<Neighbour> {
        let image = self.image();
        let listener = &self.fixed_config().inter_broker_listener_name;
        let neighbours = neighbours(&image, self.node_id()).into_iter();
        let reachable = neighbours.filter_map(|broker| {
            Some(Neighbour {
                id: broker.id,
                epoch: broker.epoch,
                address: broker.endpoint(listener)?.address(),
            })
        });
        reachable.collect()
    }
}

impl Witness {
    /// Returns a witness that probes no neighbour yet. `security` has the settings for connections to other brokers.
    pub(super) fn new(
        node_id: i32,
        security: &ConnectionSecurity,
        contact: Arc<ControllerContact>,
    ) -> Self {
        Self {
            contact,
            caller: security.caller(&NodeClient::Witness.client_id(node_id)),
            is_wanted: watch::Sender::default(),
            reports: watch::Sender::default(),
            connected: Mutex::default(),
        }
    }

    /// Sets whether the active controller accepts reports.
    pub(super) fn set_wanted(&self, is_wanted: bool) {
        self.is_wanted.send_if_modified(|known| std::mem::replace(known, is_wanted) != is_wanted);
    }

    /// The current reports, as a heartbeat carries them.
    pub(super) fn reports(&self) -> Bytes {
        WitnessReport::encode(self.reports.borrow().values().copied())
    }

    /// Changes whenever the controller should get another heartbeat.
    pub(super) fn watch_reports(&self) -> watch::Receiver<BTreeMap<i32, WitnessReport>> {
        self.reports.subscribe()
    }

    async fn watch(&self, neighbour: &Neighbour) {
        let broker = neighbour.id;
        let address = &neighbour.address;
        let backoff = |retries| backoff::delay(PROBE_INTERVAL, TIMEOUT, retries);
        let mut retries = 0;
        let mut is_first = true;
        loop {
            match Peer::connect(address, &self.caller, TIMEOUT).await {
                Ok(peer) => {
                    if std::mem::take(&mut is_first) {
                        info!("this broker is a witness of broker {broker}");
                    }
                    retries = 0;
                    match self.probe_on(peer, neighbour).await {
                        Ok(()) => continue,
                        Err(err) => debug!(broker, %err, "a probe has failed"),
                    }
                }
                Err(err) if backoff(retries) < TIMEOUT && backoff(retries + 1) == TIMEOUT => warn!(
                    broker, %err,
                    "cannot connect to a broker as its witness: if it falls silent, it is fenced only after broker.session.timeout.ms"
                ),
                Err(err) => {
                    debug!(broker, %err, "cannot connect to a broker as its witness")
                }
            }
            sleep(backoff(retries)).await;
            retries += 1;
        }
    }

    /// Probes on one connection. Returns `Ok` if the connection closes between two probes, or its SASL session is about to expire.
    async fn probe_on(&self, mut peer: Peer, neighbour: &Neighbour) -> Result<(), Error> {
        let _connected = ConnectedGuard::new(self, neighbour);
        let mut pause = PROBE_INTERVAL;
        loop {
            sleep(pause).await;
            if peer.has_ended() {
                return Ok(());
            }
            let sent = clock::steady_now();
            let throttle_ms = self.probe(&mut peer, neighbour).await?;
            (self.contact).with_lease(|lease| {
                lease.record_probe_response(neighbour.id, sent, clock::steady_now())
            });
            // A broker does not read from a throttled client, which would look like silence.
            let throttle = Duration::from_millis(u64::try_from(throttle_ms).unwrap_or(0));
            pause = throttle.max(PROBE_INTERVAL);
        }
    }

    /// Sends one probe, and reports the neighbour while the response is overdue. Returns the throttle time in milliseconds.
    async fn probe(&self, peer: &mut Peer, neighbour: &Neighbour) -> Result<i32, Error> {
        let request = ApiVersionsRequest::default();
        let mut response = pin!(peer.call(PROBE_VERSION, &request, TIMEOUT));
        let reporting = ReportGuard(self, neighbour);
        let mut wait = ResponseTimer::begin(clock::steady_now());
        let mut has_warned = false;
        loop {
            tokio::select! {
                biased;
                response = &mut response => return response.map(|it| it.throttle_time_ms),
                () = sleep(Duration::from_millis(TIMER_POLL_MS)) => (),
            }
            let silent_ms = wait.poll(clock::steady_now());
            reporting.set(silent_ms);
            if SILENCE_MS <= silent_ms && !std::mem::replace(&mut has_warned, true) {
                warn!(
                    broker = neighbour.id,
                    address = neighbour.address,
                    silent_ms,
                    "a broker does not respond to this witness, which reports it to the active controller"
                );
            }
        }
    }
}

impl<'a> ConnectedGuard<'a> {
    fn new(witness: &'a Witness, neighbour: &'a Neighbour) -> Self {
        witness.connected.lock().push(neighbour.clone());
        Self(witness, neighbour)
    }
}

impl Drop for ConnectedGuard<'_> {
    fn drop(&mut self) {
        let mut connected = self.0.connected.lock();
        if let Some(at) = connected.iter().position(|it| it == self.1) {
            connected.swap_remove(at);
        }
    }
}

impl ReportGuard<'_> {
    fn set(&self, silent_ms: i64) {
        let ReportGuard(witness, neighbour) = self;
        let report =
            WitnessReport { broker_id: neighbour.id, broker_epoch: neighbour.epoch, silent_ms };
        witness.reports.send_if_modified(|reports| {
            if OVERDUE_MS <= silent_ms {
                reports.insert(neighbour.id, report) != Some(report)
            } else {
                reports.remove(&neighbour.id).is_some()
            }
        });
    }
}

impl Drop for ReportGuard<'_> {
    fn drop(&mut self) {
        self.set(0);
    }
}
