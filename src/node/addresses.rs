//! Advertised addresses that lead clients to another listener than this broker's. Such clients only time out, so the broker warns.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use cluster::ListenerEndpoint;
use config::is_loopback;
use host::process::paths;
use tokio::time::timeout;
use tracing::warn;

use crate::{broker::Broker, server::is_own_address};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// Logs each warning when it begins to hold, and keeps it for the console.
pub(super) async fn watch(broker: Arc<Broker>) {
    let mut images = broker.router().watch_image();
    let mut brokers = Vec::new();
    loop {
        let image = Arc::clone(&images.borrow_and_update());
        // Most changes concern no broker, and must cost no lookup.
        if !image.brokers.values().map(Arc::as_ptr).eq(brokers.iter().map(Arc::as_ptr)) {
            brokers = image.brokers.values().cloned().collect();
            let warnings = warnings(&broker).await;
            let logged = std::mem::replace(&mut *broker.address_warnings.lock(), warnings.clone());
            for warning in warnings.iter().filter(|it| !logged.contains(it)) {
                warn!("{warning}");
            }
        }
        drop(image);
        if images.changed().await.is_err() {
            return;
        }
    }
}

async fn warnings(broker: &Broker) -> Vec<String> {
    let image = broker.image();
    let id = broker.node_id();
    let Some(own) = image.brokers.get(&id) else {
        return Vec::new();
    };
    let mut warnings = Vec::new();
    for endpoint in &own.endpoints {
        let is_same = |it: &ListenerEndpoint| {
            it.port == endpoint.port && it.host.eq_ignore_ascii_case(&endpoint.host)
        };
        let other = image
            .brokers
            .values()
            .find(|it| it.id != id && !it.fenced && it.endpoints.iter().any(is_same));
        let conflict = match other {
            Some(other) => format!("which broker {} advertises too", other.id),
            None if leads_to_controller(broker, endpoint).await => {
                "which is the port of its controller".to_owned()
            }
            None => continue,
        };
        warnings.push(format!(
                "the listener {} of broker {id} is advertised as {}, {conflict}. Clients will not reach it there: correct advertised.listeners",
                endpoint.name,
                endpoint.address()
            ));
    }
    warnings
}

async fn leads_to_controller(broker: &Broker, endpoint: &ListenerEndpoint) -> bool {
    let (config, ListenerEndpoint { host, port, .. }) = (broker.fixed_config(), endpoint);
    let has_port = |listeners: &[config::Listener]| listeners.iter().any(|it| it.port == *port);
    // A container's published port may lead to any of its own.
    let may_be_published = is_loopback(host) && paths::is_in_image();
    let all = [SocketAddr::from(([0, 0, 0, 0], *port))];
    config.is_controller
        && has_port(&config.controller_listeners)
        && !has_port(&config.listeners)
        && !may_be_published
        && timeout(LOOKUP_TIMEOUT, is_own_address(host, *port, &all)).await == Ok(true)
}
