//! The token with which a node or a tool authenticates at other nodes (OAUTHBEARER, KIP-768).
//!
//! - One task requests tokens, from the first authentication on. Connections only read its result, so they add no load on the issuer.
//! - A connection waits only if there is neither a token nor a failure to report.
//! - A token that a server refuses is renewed early. It stays in use until there is a new one.

use std::{
    pin::Pin,
    sync::{Arc, OnceLock},
    time::Duration,
};

use security::sasl::{
    client::TokenSource,
    oauthbearer::issued::{IssuedToken, SaslExtensions, TokenCache, TokenRequest},
};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, sleep_until, timeout},
};
use tracing::{info, warn};

use super::source::IssuerSource;
use crate::{backoff, clock};

/// The time that a connection waits for the first token. It is less than a tool waits for a connection, so the error names the silent
/// issuer, and not the broker.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// The interval at which the task reads the wall clock. Tokens expire by that clock, which can jump.
const CLOCK_CHECK: Duration = Duration::from_secs(2);

/// The time between two requests to an issuer, even if a token is due. It doubles with each further failure in a row.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// The least time between two renewals for refusals. A server that refuses every token must not make this node flood the issuer.
const BETWEEN_EARLY: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub struct TokenProvider {
    source: IssuerSource,
    /// The request for a token, or `None` if the source is a file that holds the token itself.
    grant: Option<TokenRequest>,
    extensions: SaslExtensions,
    /// The result of the task that requests tokens. That task ends when this is dropped.
    cache: OnceLock<watch::Receiver<TokenCache>>,
    refusals: Arc<Notify>,
}

impl TokenProvider {
    pub fn new(
        source: IssuerSource,
        grant: Option<TokenRequest>,
        extensions: SaslExtensions,
    ) -> Self {
        Self { source, grant, extensions, cache: OnceLock::new(), refusals: Arc::default() }
    }

    fn start(&self) -> watch::Receiver<TokenCache> {
        let (cache, receiver) = watch::channel(TokenCache::default());
        let source = self.source.clone();
        let grant = self.grant.clone();
        let refusals = Arc::clone(&self.refusals);
        tokio::spawn(async move {
            tokio::select! {
                () = stay_current(&source, grant.as_ref(), &cache, &refusals) => (),
                () = cache.closed() => (),
            }
        });
        receiver
    }
}

impl TokenSource for TokenProvider {
    fn prepare(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async {
            let mut cache = self.cache.get_or_init(|| self.start()).clone();
            let is_known =
                |it: &TokenCache| it.token(clock::now()).is_some() || it.failure().is_some();
            // `message` reports an issuer that is still silent.
            let _ = timeout(WAIT_MAX, cache.wait_for(is_known)).await;
        })
    }

    fn message(&self, now_ms: i64) -> Result<Vec<u8>, String> {
        let cache = self.cache.get().map(watch::Receiver::borrow);
        let cache = cache.as_deref();
        if let Some(token) = cache.and_then(|it| it.token(now_ms)) {
            return Ok(token.message(&self.extensions));
        }
        let why = cache.and_then(TokenCache::failure).unwrap_or("there is no response yet");
        Err(format!("cannot get a token from {}: {why}", self.source))
    }

    fn note_refusal(&self) {
        self.refusals.notify_one();
    }
}

/// Gets one token after the other. Never returns.
async fn stay_current(
    source: &IssuerSource,
    grant: Option<&TokenRequest>,
    cache: &watch::Sender<TokenCache>,
    refusals: &Notify,
) {
    let mut next_early = Instant::now();
    let mut retries = 0;
    loop {
        let outcome = call(source, grant).await;
        let logged_failure = cache.borrow().failure().map(str::to_owned);
        match &outcome {
            Ok(_) if logged_failure.is_some() => info!("got a token from {source}"),
            Err(why) if logged_failure.as_ref() != Some(why) => {
                warn!("cannot get a token from {source}: {why}; trying again");
            }
            _ => (),
        }
        retries = if outcome.is_err() && logged_failure.is_some() { retries + 1 } else { 0 };
        cache.send_modify(|cache| cache.note(outcome));
        sleep(backoff::delay(PAUSE_MIN, PAUSE_MAX, retries)).await;
        let refused = async {
            sleep_until(next_early).await;
            refusals.notified().await;
        };
        tokio::select! {
            () = due(cache) => (),
            () = refused => next_early = Instant::now() + BETWEEN_EARLY,
        }
    }
}

/// Returns when most of the token's life is over, or at once if there is none.
async fn due(cache: &watch::Sender<TokenCache>) {
    loop {
        let left = cache.borrow().due_in(clock::now());
        if left.is_zero() {
            return;
        }
        sleep(left.min(CLOCK_CHECK)).await;
    }
}

async fn call(source: &IssuerSource, grant: Option<&TokenRequest>) -> Result<IssuedToken, String> {
    let text = source.read(grant).await?;
    match grant {
        Some(_) => IssuedToken::from_response(&text, clock::now()),
        None => IssuedToken::parse(&text, clock::now()),
    }
}
