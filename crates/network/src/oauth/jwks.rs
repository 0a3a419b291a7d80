//! The keys by which signed tokens are checked (OAUTHBEARER), read from their issuer and kept up to date (a JWK set, "JWKS").
//!
//! - Authentication never waits for an issuer. It uses the keys that were read last. These stay in use while the issuer is
//!   unreachable or its response is invalid. A JWK set without keys is valid: the issuer has withdrawn them.
//! - A token with an unknown key is refused, and triggers an early refresh, as in Kafka, because the issuer may have a new key.
//!   Forged tokens cannot make this node refresh more often than `BETWEEN_EARLY`.

mod missing;

use std::{sync::Arc, time::Duration};

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use security::sasl::{
    oauthbearer::{InvalidToken, JwkSet, SignedTokenError, SignedValidator, TokenClaims},
    shown,
};
use tokio::{
    sync::{Notify, watch},
    task::JoinHandle,
    time::{Instant, sleep_until},
};
use tracing::{debug, error, info, warn};

use self::missing::MissingKeys;
use super::source::IssuerSource;
use crate::backoff;

/// The shortest time between two refreshes that unknown keys have caused.
const BETWEEN_EARLY: Duration = Duration::from_secs(10);

/// The shortest time after which a failed refresh is repeated, whatever the configuration says.
const RETRY_MIN: Duration = Duration::from_millis(10);

/// A file costs nothing to read, so a new one is found soon.
const FILE_REFRESH_MAX: Duration = Duration::from_secs(10);

/// The schedule for refreshing an issuer's keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RefreshSchedule {
    /// `sasl.oauthbearer.jwks.endpoint.refresh.ms`
    pub refresh: Duration,
    /// The first and the longest delay after a failure: `sasl.oauthbearer.jwks.endpoint.retry.backoff.ms` and `.max.ms`.
    pub retry: (Duration, Duration),
}

/// An issuer of tokens, as a listener knows it.
#[derive(derive_more::Debug)]
#[debug("Issuer({source})")]
pub struct Issuer {
    rules: SignedValidator,
    source: IssuerSource,
    times: RefreshSchedule,
    /// The issuer's keys, or `None` until they have been read once.
    keys: ArcSwapOption<JwkSet>,
    missing: Mutex<MissingKeys>,
    /// Notified of each unknown key that justifies an early refresh.
    wanted: Notify,
}

/// The tasks that keep the keys of all issuers up to date. They end when this is dropped.
#[derive(Debug, Default)]
pub struct KeyRefreshTasks(Mutex<Vec<KeyRefreshTask>>);

#[derive(Debug)]
struct KeyRefreshTask {
    issuer: Arc<Issuer>,
    task: JoinHandle<()>,
    is_read: watch::Receiver<bool>,
}

impl Drop for KeyRefreshTask {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl KeyRefreshTasks {
    /// Refreshes the keys of these issuers from now on, and those of no others.
    pub fn follow(&self, issuers: impl Iterator<Item = Arc<Issuer>>) {
        let issuers: Vec<Arc<Issuer>> = issuers.collect();
        let mut readers = self.0.lock();
        readers.retain(|reader| issuers.iter().any(|it| Arc::ptr_eq(it, &reader.issuer)));
        for issuer in issuers {
            if readers.iter().any(|it| Arc::ptr_eq(&it.issuer, &issuer)) {
                continue;
            }
            let (has_read, is_read) = watch::channel(false);
            let own = Arc::clone(&issuer);
            let task = tokio::spawn(async move { own.stay_current(&has_read).await });
            readers.push(KeyRefreshTask { issuer, task, is_read });
        }
    }

    /// Returns when the first read from each issuer has succeeded or failed, so that the first clients find keys.
    pub async fn have_read(&self) {
        let readers: Vec<_> = self.0.lock().iter().map(|it| it.is_read.clone()).collect();
        for mut is_read in readers {
            // The wait fails only if the task has panicked, and that panic has been printed.
            let _ = is_read.wait_for(|is_read| *is_read).await;
        }
    }
}

impl Issuer {
    pub fn new(rules: SignedValidator, source: IssuerSource, times: RefreshSchedule) -> Self {
        Self {
            rules,
            source,
            times,
            keys: ArcSwapOption::empty(),
            missing: Mutex::default(),
            wanted: Notify::new(),
        }
    }

    /// Returns a token's claims, if this issuer has signed it and it is for this cluster.
    pub fn validate(&self, token: &str, now_ms: i64) -> Result<TokenClaims, InvalidToken> {
        let keys = self.keys.load();
        let Some(keys) = &*keys else {
            let why = format!("no key could be read from {} yet", self.source);
            return Err(InvalidToken::new(why));
        };
        match self.rules.validate(token, keys, now_ms) {
            Ok(claims) => Ok(claims),
            Err(SignedTokenError::Invalid(invalid)) => Err(invalid),
            Err(SignedTokenError::UnknownKey(id)) => {
                let mut missing = self.missing.lock();
                if missing.should_refresh(&id, now_ms) {
                    self.wanted.notify_one();
                }
                let id = shown(&id);
                let source = &self.source;
                let why = format!(
                    "the token is signed with the key {id}, which is not among those of {source}"
                );
                Err(InvalidToken::new(why))
            }
        }
    }

    /// Reads the keys again and again. Never returns.
    async fn stay_current(&self, is_read: &watch::Sender<bool>) {
        let (retry_min, retry_max) = self.times.retry;
        let refresh = match &self.source {
            IssuerSource::File(_) => self.times.refresh.min(FILE_REFRESH_MAX),
            IssuerSource::Web(_) => self.times.refresh,
        };
        let mut failure = None;
        let mut retries = 0;
        let mut early_from = Instant::now();
        loop {
            let next = if self.read(&mut failure).await {
                retries = 0;
                refresh
            } else {
                let pause = backoff::delay(retry_min.max(RETRY_MIN), retry_max, retries);
                retries += 1;
                pause.max(RETRY_MIN)
            };
            is_read.send_replace(true);
            let next = Instant::now() + next;
            let early = async {
                self.wanted.notified().await;
                sleep_until(early_from).await;
            };
            tokio::select! {
                () = sleep_until(next) => (),
                () = early => early_from = Instant::now() + BETWEEN_EARLY,
            }
        }
    }

    /// Reads the issuer's keys, and returns whether it has any. `failure` is the reason why the last attempt failed, which is logged only
    /// once.
    async fn read(&self, failure: &mut Option<String>) -> bool {
        let source = &self.source;
        let read = source.read(None).await;
        let keys = read.and_then(|text| JwkSet::parse(&text).map_err(|err| err.to_string()));
        match keys {
            Ok(keys) => {
                let is_new = self.keys.load().as_deref() != Some(&keys);
                let has_keys = !keys.is_empty();
                match (is_new || failure.is_some(), has_keys) {
                    (true, true) => {
                        info!(%source, "the keys of signed tokens are read")
                    }
                    (true, false) => warn!(
                        "the JWK set of {source} has no public key for signatures, so every signed token is refused"
                    ),
                    (false, _) => (),
                }
                self.keys.store(Some(Arc::new(keys)));
                *failure = None;
                has_keys
            }
            Err(why) => {
                let meanwhile = if self.keys.load().is_some() {
                    "those that were read before stay in use"
                } else {
                    "no client can authenticate by a signed token until they are"
                };
                if failure.as_ref() == Some(&why) {
                    debug!("the keys of signed tokens still cannot be read from {source}: {why}");
                } else {
                    error!(
                        "the keys of signed tokens cannot be read from {source}: {why}; {meanwhile}"
                    );
                }
                *failure = Some(why);
                false
            }
        }
    }
}
