//! The address at which this controller reaches each broker.
//!
//! A refused connection shows that a process is gone only if the process has accepted connections there. A firewall refuses too, and
//! so does an address that is advertised for another network, such as `localhost` of a Docker host. Apache Kafka's controllers never
//! connect to brokers, so such set-ups are common.
//!
//! Every controller searches, also while it is not active: after a failover it may be too late.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use cluster::{ClusterImage, ListenerEndpoint, RegisteredBroker};
use controller::active::Controller;
use tokio::task::{AbortHandle, JoinSet};
use tracing::warn;

use super::{
    ActiveController, addresses,
    probe::{self, ProbeOutcome},
};

/// The first pause between tries. A broker listens a moment after it was unfenced.
const PAUSE_MIN: Duration = Duration::from_millis(2);

/// A broker's name may resolve to an old address for this long after it was unfenced. Kubernetes caches names for 30 seconds.
const STALE_NAME_MAX: Duration = Duration::from_secs(60);
const STALE_NAME_PAUSE: Duration = Duration::from_millis(500);

/// The searches, by broker id.
pub(super) type AddressSearches = BTreeMap<i32, AddressSearch>;

/// The search for an address of one process. It begins anew whenever the broker is unfenced, because the network may have changed.
pub(super) struct AddressSearch {
    broker: Arc<RegisteredBroker>,
    begun: Instant,
    accepted: Arc<OnceLock<SocketAddr>>,
    /// The task that searches, or `None` once the broker is fenced.
    task: Option<AbortHandle>,
}

impl ActiveController {
    /// Returns an address at which the broker's registered process has accepted a connection from this controller, if there is one.
    pub(super) fn accepted_address(&self, broker: &RegisteredBroker) -> Option<String> {
        let searches = self.searches.lock();
        let search = searches.get(&broker.id).filter(|it| it.is_of(broker))?;
        search.accepted.get().map(SocketAddr::to_string)
    }

    /// Returns when each broker that was just unfenced accepts connections at its inter-broker listener, and at most after
    /// [`STALE_NAME_MAX`]. A broker joins the ISRs by connections of its own, so it can be in sync before clients and followers find it.
    pub(super) async fn until_new_brokers_accept(&self) {
        let deadline = Instant::now() + STALE_NAME_MAX;
        while Instant::now() < deadline {
            let mut probes: JoinSet<ProbeOutcome> = {
                let searches = self.searches.lock();
                let new = searches
                    .values()
                    .filter(|it| it.task.is_some() && it.begun.elapsed() < STALE_NAME_MAX);
                let addresses =
                    new.filter_map(|it| Some(it.broker.endpoint(&self.brokers.0)?.address()));
                addresses.map(|it| async move { probe::connect(&it).await }).collect()
            };
            let mut all_accept = true;
            while let Some(connection) = probes.join_next().await {
                all_accept &= matches!(connection, Ok(ProbeOutcome::Accepted(_)));
            }
            if all_accept {
                return;
            }
            tokio::time::sleep(STALE_NAME_PAUSE).await;
        }
    }

    /// Searches an address of each unfenced broker, for as long as it is polled.
    pub async fn find_addresses(&self) {
        let mut images = self.controller.watch();
        let mut tasks = JoinSet::new();
        loop {
            let image = Arc::clone(&images.borrow_and_update());
            self.update_searches(&image, &mut tasks);
            while tasks.try_join_next().is_some() {}
            if images.changed().await.is_err() {
                return;
            }
        }
    }

    fn update_searches(&self, image: &ClusterImage, tasks: &mut JoinSet<()>) {
        let mut searches = self.searches.lock();
        searches.retain(|id, search| {
            let broker = image.brokers.get(id).filter(|it| search.is_of(it));
            if let Some(task) = search.task.take_if(|_| broker.is_none_or(|it| it.fenced)) {
                task.abort();
            }
            broker.is_some_and(|it| it.fenced || search.task.is_some())
        });
        let others = image.brokers.values().filter(|it| it.id != self.node_id);
        for broker in others.filter(|it| !it.fenced) {
            searches.entry(broker.id).or_insert_with(|| {
                let accepted = Arc::new(OnceLock::new());
                let finding = find_address(
                    self.controller.clone(),
                    Arc::clone(broker),
                    self.brokers.0.clone(),
                    self.session_timeout,
                );
                let found = Arc::clone(&accepted);
                let task = tasks.spawn(async move {
                    let address = finding.await;
                    found.get_or_init(|| address);
                });
                AddressSearch {
                    broker: Arc::clone(broker),
                    begun: Instant::now(),
                    accepted,
                    task: Some(task),
                }
            });
        }
    }
}

impl AddressSearch {
    fn is_of(&self, broker: &RegisteredBroker) -> bool {
        self.broker.epoch == broker.epoch && self.broker.endpoints == broker.endpoints
    }
}

/// The endpoints that no other broker has registered. A shared one, such as `localhost:9092`, may lead to the wrong process.
///
/// So may a loopback address of a broker that has others: in a container it leads to this controller's own listeners.
pub(super) fn own_endpoints(
    image: &ClusterImage,
    broker: &RegisteredBroker,
) -> Vec<ListenerEndpoint> {
    let others = image.brokers.values().filter(|it| it.id != broker.id);
    let others = others.flat_map(|it| &it.endpoints);
    let is_own = |own: &&ListenerEndpoint| {
        others.clone().all(|it| (it.port, &it.host) != (own.port, &own.host))
    };
    let is_loopback = |it: &ListenerEndpoint| {
        it.host == "localhost" || it.host.parse().is_ok_and(|it: IpAddr| it.is_loopback())
    };
    let is_local = broker.endpoints.iter().all(is_loopback);
    let own = broker.endpoints.iter().filter(is_own);
    let own = own.filter(|it| is_local || !is_loopback(it));
    own.cloned().collect()
}

/// Tries the broker's addresses, that of `listener` first, until one accepts.
async fn find_address(
    controller: Controller,
    broker: Arc<RegisteredBroker>,
    listener: String,
    session_timeout: Duration,
) -> SocketAddr {
    let begun = Instant::now();
    // A controller has been active since this time, and would have fenced a dead broker within a session.
    let mut watched_since = begun;
    let mut needs_warning = controller.voter_address(broker.id).is_none();
    loop {
        let mut endpoints = own_endpoints(&controller.image(), &broker);
        endpoints.sort_by_key(|it| it.name != listener);
        for address in addresses(&endpoints) {
            if let ProbeOutcome::Accepted(accepted) = probe::connect(&address).await {
                return accepted;
            }
        }
        if controller.quorum().leader < 0 {
            watched_since = Instant::now();
        }
        if needs_warning && session_timeout <= watched_since.elapsed() / 2 {
            needs_warning = false;
            warn!(
                broker = broker.id,
                address = addresses(&broker.endpoints).join(", "),
                "a broker is alive, but each of its addresses refuses this controller's connections, drops them, or is another broker's \
                 too. The end of its process will be noticed only after broker.session.timeout.ms. Check its advertised.listeners and \
                 the firewall"
            );
        }
        let pause = (begun.elapsed() / 4).min(session_timeout / 2);
        tokio::time::sleep(pause.max(PAUSE_MIN)).await;
    }
}

#[cfg(test)]
mod tests {
    use protocol::records::metadata::{BrokerEndpoint, RegisterBrokerRecord};

    use super::*;

    #[test]
    fn an_address_that_may_lead_to_another_process_is_no_evidence() {
        check(&["shared", "kafka1"], &["shared", "kafka2"], &["kafka1:9092"]);
        check(&["localhost", "kafka1"], &["kafka2"], &["kafka1:9092"]);
        check(&["127.0.0.1"], &["127.0.0.2"], &["127.0.0.1:9092"]);
    }

    /// Two brokers advertise these hosts. `expected` are the addresses that count for the first.
    #[track_caller]
    fn check(first: &[&str], second: &[&str], expected: &[&str]) {
        let mut image = ClusterImage::empty("cluster");
        for (broker_id, hosts) in [(1, first), (2, second)] {
            let endpoint = |host: &&str| BrokerEndpoint {
                host: (*host).to_owned(),
                port: 9092,
                ..BrokerEndpoint::default()
            };
            let record = RegisterBrokerRecord {
                broker_id,
                end_points: hosts.iter().map(endpoint).collect(),
                ..RegisterBrokerRecord::default()
            };
            image.replay(broker_id.into(), &record.into()).unwrap();
        }
        let own = own_endpoints(&image, &image.brokers[&1]);
        assert_eq!(addresses(&own), expected);
    }
}
