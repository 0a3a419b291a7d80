//! The connections of a listener.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use security::sasl::SaslMechanism;

use super::{Scrape, list, micros, rate::RecentRate};

/// The most pairs of software name and version with a series of their own. Further ones share [`OTHERS`].
const SOFTWARE_MAX: usize = 100;
const OTHERS: &str = "(others)";

/// The longest part of a software's name or version that is shown, in characters.
const SOFTWARE_NAME_MAX: usize = 64;

/// Apache Kafka's name and version for a client that has not sent them.
const UNKNOWN: &str = "unknown";

/// One listener's connections.
#[derive(Debug, Default)]
pub struct ListenerMetrics {
    pub created: AtomicU64,
    pub closed: AtomicU64,
    /// The number of connections that were closed because they were idle for too long.
    pub expired: AtomicU64,
    /// The number of connections that were refused. They do not count as created.
    pub refused: AtomicU64,
    /// The authentications by mechanism. The last element counts the failures without a mechanism.
    authentications: [AuthenticationCounts; SaslMechanism::ALL.len() + 1],
    /// A token for each name and version of a client's software. Each connection holds a clone of its software's token.
    software: Mutex<BTreeMap<(String, String), SoftwareToken>>,
    blocked_micros: AtomicU64,
    creation_rate: RecentRate,
    close_rate: RecentRate,
    blocked_rate: RecentRate,
}

/// A token that counts a connection under its client's software, until it is dropped.
#[derive(Debug, Clone, Default)]
pub struct SoftwareToken(Arc<()>);

impl SoftwareToken {
    /// Returns the number of clones that connections hold. The listener's own clone does not count.
    fn connections(&self) -> u64 {
        Arc::strong_count(&self.0) as u64 - 1
    }
}

#[derive(Debug, Default)]
struct AuthenticationCounts {
    successful: AtomicU64,
    failed: AtomicU64,
}

impl ListenerMetrics {
    /// Counts a connection under the software that its client has named in ApiVersions. Returns `None` if it has named none.
    pub fn count_software(&self, name: &str, version: &str) -> Option<SoftwareToken> {
        if name.is_empty() || name == UNKNOWN {
            return None;
        }
        let shown = |text: &str| text.chars().take(SOFTWARE_NAME_MAX).collect::<String>();
        let mut key = (shown(name), shown(version));
        let mut software = self.software.lock();
        if !software.contains_key(&key) {
            software.retain(|_, token| 0 < token.connections());
            if SOFTWARE_MAX <= software.len() {
                key = (OTHERS.to_owned(), OTHERS.to_owned());
            }
        }
        Some(software.entry(key).or_default().clone())
    }

    /// Counts time in which the listener accepted no connection.
    pub fn blocked(&self, time: Duration) {
        self.blocked_micros.fetch_add(micros(time), Relaxed);
    }

    pub fn count_authentication(&self, mechanism: SaslMechanism) {
        let authentications = self.authentications(Some(mechanism));
        authentications.successful.fetch_add(1, Relaxed);
    }

    /// Counts a failed authentication. There is no mechanism if the client has chosen none that is offered.
    pub fn count_failed_authentication(&self, mechanism: Option<SaslMechanism>) {
        self.authentications(mechanism).failed.fetch_add(1, Relaxed);
    }

    fn authentications(&self, mechanism: Option<SaslMechanism>) -> &AuthenticationCounts {
        let mut known = SaslMechanism::ALL.iter();
        let place = known.position(|it| Some(*it) == mechanism);
        &self.authentications[place.unwrap_or(SaslMechanism::ALL.len())]
    }

    fn scrape_authentications(&self, to: &mut Scrape<'_>, name: &str) {
        let mechanisms = SaslMechanism::ALL.into_iter().map(Some).chain([None]);
        for mechanism in mechanisms {
            let AuthenticationCounts { successful, failed } = self.authentications(mechanism);
            let successful = successful.load(Relaxed);
            let failed = failed.load(Relaxed);
            if successful + failed == 0 {
                continue;
            }
            let mechanism = mechanism.map_or("", SaslMechanism::name);
            let labels = [("listener", name), ("mechanism", mechanism)];
            to.counter(&list::AUTHENTICATIONS_SUCCESSFUL, &labels, successful as f64);
            to.counter(&list::AUTHENTICATIONS_FAILED, &labels, failed as f64);
        }
    }

    fn scrape_software(&self, to: &mut Scrape<'_>, listener: &str, open: u64) {
        let mut show = |name: &str, version: &str, count: u64| {
            let labels = [
                ("listener", listener),
                ("client_software_name", name),
                ("client_software_version", version),
            ];
            to.gauge(&list::CONNECTIONS_BY_SOFTWARE, &labels, count as f64);
        };
        let mut unnamed = open;
        for ((name, version), token) in self.software.lock().iter() {
            let count = token.connections();
            if 0 < count {
                show(name, version, count);
                unnamed = unnamed.saturating_sub(count);
            }
        }
        show(UNKNOWN, UNKNOWN, unnamed);
    }

    pub(super) fn scrape(&self, to: &mut Scrape<'_>, name: &str) {
        self.scrape_authentications(to, name);
        let labels = [("listener", name)];
        // The closed connections are read first, so that one that is counted meanwhile cannot make the difference negative.
        let closed = self.closed.load(Relaxed);
        let created = self.created.load(Relaxed);
        let open = created.saturating_sub(closed);
        to.gauge(&list::CONNECTION_COUNT, &labels, open as f64);
        self.scrape_software(to, name, open);
        let now = to.now();
        let creation_rate = self.creation_rate.per_second(now, created as f64);
        to.gauge(&list::CONNECTION_CREATION_RATE, &labels, creation_rate);
        let close_rate = self.close_rate.per_second(now, closed as f64);
        to.gauge(&list::CONNECTION_CLOSE_RATE, &labels, close_rate);
        let blocked_seconds = self.blocked_micros.load(Relaxed) as f64 / 1e6;
        let blocked = self.blocked_rate.per_second(now, blocked_seconds);
        to.gauge(&list::ACCEPTOR_BLOCKED, &labels, 100.0 * blocked.min(1.0));
        to.counter(&list::CONNECTIONS_CREATED, &labels, created as f64);
        to.counter(&list::CONNECTIONS_CLOSED, &labels, closed as f64);
        to.counter(&list::CONNECTIONS_EXPIRED, &labels, self.expired.load(Relaxed) as f64);
        to.counter(&list::CONNECTIONS_REFUSED, &labels, self.refused.load(Relaxed) as f64);
    }
}
