//! Resolves host names.
//!
//! A lookup takes 5 seconds while the first name server is down, which is longer than nodes wait for each other. So a lookup continues when
//! its caller gives up, and later callers share it. Its result is cached for twice as long as it took. Names that resolve quickly are
//! therefore hardly ever cached, and a host that moves is found at once.

use std::{collections::BTreeMap, net::SocketAddr};

use parking_lot::{Mutex, MutexGuard};
use tokio::{sync::watch, time::Instant};

/// The addresses of a host, or the reason why there are none.
type LookupResult = Result<Vec<SocketAddr>, String>;

/// The lookups that are in progress or still cached, by `host:port`. An entry whose sender has been dropped has expired.
type Lookups = BTreeMap<String, watch::Receiver<Option<LookupResult>>>;

static LOOKUPS: Mutex<Lookups> = Mutex::new(BTreeMap::new());

pub(crate) async fn addresses_of(address: &str) -> LookupResult {
    if let Ok(literal) = address.parse() {
        return Ok(vec![literal]);
    }
    let own = address.to_owned();
    let by_system = async move {
        let found = tokio::net::lookup_host(own).await;
        found.map(Iterator::collect).map_err(|err| err.to_string())
    };
    shared(address, by_system).await
}

/// Returns the result of the current lookup for `address`. If there is none, it starts `lookup`.
async fn shared(
    address: &str,
    lookup: impl Future<Output = LookupResult> + Send + 'static,
) -> LookupResult {
    let start = || {
        let (sender, receiver) = watch::channel(None);
        tokio::spawn(async move {
            let begun = Instant::now();
            let found = lookup.await;
            let is_kept = found.is_ok();
            sender.send_replace(Some(found));
            if is_kept {
                tokio::time::sleep(2 * begun.elapsed()).await;
            }
        });
        receiver
    };
    let mut result = current().entry(address.to_owned()).or_insert_with(start).clone();
    let found = result.wait_for(Option::is_some).await;
    let found = found.ok().and_then(|found| found.clone());
    found.unwrap_or_else(|| Err("the lookup was given up".to_owned()))
}

fn current() -> MutexGuard<'static, Lookups> {
    let mut lookups = LOOKUPS.lock();
    lookups.retain(|_, result| result.has_changed().is_ok());
    lookups
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::{sync::oneshot, time::timeout};

    use super::*;

    #[tokio::test]
    async fn a_lookup_outlives_its_caller_and_its_result_is_not_kept_for_long() {
        let at = |port| Ok(vec![SocketAddr::from(([127, 0, 0, 1], port))]);
        let (response, received) = oneshot::channel();
        let slow = shared("host:1", async { received.await.unwrap() });
        timeout(Duration::ZERO, slow).await.unwrap_err();

        let again = || shared("host:1", std::future::ready(at(2)));
        let (found, sent) = tokio::join!(again(), async { response.send(at(1)) });
        assert_eq!((found, sent), (at(1), Ok(())));
        let deadline = Instant::now() + Duration::from_secs(10);
        while again().await != at(2) {
            assert!(Instant::now() < deadline);
            tokio::task::yield_now().await;
        }
    }
}
