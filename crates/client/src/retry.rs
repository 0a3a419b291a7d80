//! Retries, which go on until the deadline of the whole operation (`default.api.timeout.ms`).
//!
//! [`Client::routed`] repeats one request while its response has a transient error code, and fails at once if a broker is unreachable.
//! [`Client::retry`] repeats a whole operation, and so outlasts the restart of a broker.

use std::time::{Duration, Instant};

use kafka_protocol::protocol::Request;
use protocol::error::ErrorCode;

use crate::{Client, Error, TopicPartition, groups::CoordinatorType};

/// The backoff between two attempts after a transient error.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The broker that a request is for. It is looked up again before each attempt.
#[derive(Debug, Clone, Copy)]
pub(crate) enum RequestRoute<'a> {
    Broker(i32),
    Leader(&'a TopicPartition),
    /// Only the errors of a coordinator that moves or loads are retried. The others belong to the group's protocol.
    GroupCoordinator(&'a str),
    TransactionCoordinator(&'a str),
}

impl Client {
    /// Begins an operation, and repeats `attempt` while its error [is retriable](Error::is_retriable).
    pub async fn retry<T>(
        &mut self,
        mut attempt: impl AsyncFnMut(&mut Client) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.begin_operation();
        loop {
            match attempt(self).await {
                Err(err) if err.is_retriable() && self.pause().await => (),
                result => return result,
            }
        }
    }

    /// Repeats a request while the error code that `code` finds in its response is transient. Returns the last response.
    pub(crate) async fn routed<R: Request>(
        &mut self,
        route: RequestRoute<'_>,
        newest: i16,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, Error> {
        let timeout = self.request_timeout();
        Ok(self.routed_for(route, newest, request, code, timeout).await?.1)
    }

    /// Like [`Self::routed`], with its own timeout. It also returns the broker that has responded.
    pub(crate) async fn routed_for<R: Request>(
        &mut self,
        route: RequestRoute<'_>,
        newest: i16,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
        timeout: Duration,
    ) -> Result<(i32, R::Response), Error> {
        loop {
            let node = self.resolve(route).await?;
            let response = self.at_for(node, newest, request, timeout).await?;
            let is_repeated = match (route, ErrorCode::try_from_code(code(&response))) {
                (_, None) => false,
                (RequestRoute::GroupCoordinator(_), Some(code)) => is_coordinator_away(code),
                (_, Some(code)) => is_transient(code),
            };
            if !(is_repeated && self.pause().await) {
                return Ok((node, response));
            }
        }
    }

    /// Returns the broker's id. It waits while the partition has no leader, or the key no coordinator.
    async fn resolve(&mut self, route: RequestRoute<'_>) -> Result<i32, Error> {
        match route {
            RequestRoute::Broker(id) => Ok(id),
            RequestRoute::GroupCoordinator(id) => self.coordinator(id).await,
            RequestRoute::TransactionCoordinator(id) => {
                self.find_coordinator(CoordinatorType::Transaction, id).await
            }
            RequestRoute::Leader(partition) => loop {
                let leaders = self.leaders(&[partition.0.as_str()]).await?;
                let found = leaders.topic(&partition.0).and_then(|_| leaders.leader(partition));
                match found {
                    Err(refusal) if is_transient(refusal.code) && self.pause().await => (),
                    found => return Ok(found?),
                }
            },
        }
    }

    /// Waits before a retry. Returns `false` if the operation's deadline leaves no time for one.
    pub async fn pause(&self) -> bool {
        if !self.has_time() {
            return false;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
        true
    }

    pub(crate) fn has_time(&self) -> bool {
        Instant::now() + RETRY_PAUSE <= self.deadline
    }

    /// Begins another operation, which gets a new deadline.
    pub fn begin_operation(&mut self) {
        self.deadline = Instant::now() + self.settings.api_timeout;
    }
}

/// Whether a request with this error is worth repeating. A topic that does not exist is not waited for.
pub(crate) fn is_transient(code: ErrorCode) -> bool {
    match code {
        ErrorCode::ConcurrentTransactions => true,
        ErrorCode::UnknownTopicOrPartition => false,
        code => code.is_retriable(),
    }
}

/// Whether the error says that the coordinator has moved, is being elected, or is still loading its state.
pub(crate) fn is_coordinator_away(code: ErrorCode) -> bool {
    use ErrorCode::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
    matches!(code, NotCoordinator | CoordinatorNotAvailable | CoordinatorLoadInProgress)
}
