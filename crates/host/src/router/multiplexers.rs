//! The multiplexed connection to each broker. All calls that find none wait for one attempt to connect, and share its outcome.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use network::{
    peer::{self, Peer, multiplexer::Multiplexer},
    stream::Caller,
};
use parking_lot::Mutex;
use tokio::sync::OnceCell;

/// After a broker has declined to multiplex, it is not tried again for this long. It may have moved from Apache Kafka to sordini by then.
const DECLINED_FOR: Duration = Duration::from_secs(60);

pub(super) struct Multiplexers {
    caller: Caller,
    /// The last attempt to connect to each address.
    attempts: Mutex<HashMap<String, Arc<OnceCell<ConnectOutcome>>>>,
}

enum ConnectOutcome {
    Connected(Arc<Multiplexer>),
    Declined(Instant),
    Failed(Arc<peer::Error>),
}

impl Multiplexers {
    pub(super) fn new(caller: Caller) -> Self {
        Self { caller, attempts: Mutex::default() }
    }

    /// Returns the connection to the broker at `address`, or `None` if that broker does not multiplex.
    pub(super) async fn get(
        &self,
        address: &str,
        timeout: Duration,
    ) -> Result<Option<Arc<Multiplexer>>, Arc<peer::Error>> {
        let attempt = self.attempt(address);
        match attempt.get_or_init(|| Box::pin(self.connect(address, timeout))).await {
            ConnectOutcome::Connected(multiplexer) => Ok(Some(Arc::clone(multiplexer))),
            ConnectOutcome::Declined(_) => Ok(None),
            ConnectOutcome::Failed(err) => Err(Arc::clone(err)),
        }
    }

    /// Returns the attempt to connect that is under way or still holds, or else a new one.
    fn attempt(&self, address: &str) -> Arc<OnceCell<ConnectOutcome>> {
        let holds =
            |attempt: &OnceCell<ConnectOutcome>| attempt.get().is_none_or(ConnectOutcome::holds);
        let mut attempts = self.attempts.lock();
        if let Some(attempt) = attempts.get(address).filter(|it| holds(it)) {
            return Arc::clone(attempt);
        }
        // Brokers that have gone leave nothing behind.
        attempts.retain(|_, attempt| holds(attempt));
        Arc::clone(attempts.entry(address.to_owned()).or_default())
    }

    async fn connect(&self, address: &str, timeout: Duration) -> ConnectOutcome {
        match Peer::connect(address, &self.caller, timeout).await {
            Ok(peer) if Multiplexer::is_accepted_by(&peer) => {
                ConnectOutcome::Connected(Arc::new(Multiplexer::start(peer)))
            }
            Ok(_) => ConnectOutcome::Declined(Instant::now()),
            Err(err) => ConnectOutcome::Failed(Arc::new(err)),
        }
    }
}

impl ConnectOutcome {
    /// Whether this outcome applies to a call that begins now.
    fn holds(&self) -> bool {
        match self {
            Self::Connected(multiplexer) => !multiplexer.has_ended(),
            Self::Declined(at) => at.elapsed() < DECLINED_FOR,
            Self::Failed(_) => false,
        }
    }
}
