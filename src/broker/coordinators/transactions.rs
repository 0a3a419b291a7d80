//! Requests to the transaction coordinator, which may have to wait for the markers of a producer's previous transaction.

use std::{sync::Arc, time::Duration};

use coordinator::transaction::{
    TransactionCoordinator,
    request::{Request, Response},
};
use network::clock;
use protocol::error::ErrorCode;
use tokio::{sync::Notify, time::Instant};

use super::runtime::Runtime;
use crate::broker::Contact;

/// The handlers' interface to the transaction coordinator on this broker.
#[derive(Debug)]
pub(crate) struct Transactions {
    runtime: Arc<Runtime<TransactionCoordinator>>,
    /// Notified when all markers of a transaction have been written.
    completed: Notify,
    contact: Arc<Contact>,
}

impl Transactions {
    pub(crate) fn new(runtime: Runtime<TransactionCoordinator>, contact: Arc<Contact>) -> Self {
        Self {
            contact,
            runtime: Arc::new(runtime),
            completed: Notify::new(),
        }
    }

    pub(crate) fn runtime(&self) -> &Arc<Runtime<TransactionCoordinator>> {
        &self.runtime
    }

    /// Wakes the requests that wait for the end of a transaction.
    pub(super) fn notify(&self) {
        self.completed.notify_waiters();
    }

    pub(crate) async fn call(
        &self,
        transactional_id: &str,
        request: Request,
    ) -> Result<Response, ErrorCode> {
        if transactional_id.is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        match self.runtime.call(transactional_id, request).await {
            // This broker is cut off from the controllers. The producer would retry here forever, and never find its new coordinator.
            Err(ErrorCode::ConcurrentTransactions) if self.contact.is_lost(clock::steady_now()) => {
                Err(ErrorCode::CoordinatorNotAvailable)
            }
            response => response,
        }
    }

    /// Like [`Self::call`], but waits while the markers of the producer's last transaction are being written. `before_attempt` runs before
    /// each attempt, so the state that it reads is never newer than the response.
    pub(crate) async fn call_with_retries(
        &self,
        transactional_id: &str,
        request: Request,
        timeout: Duration,
        mut look: impl FnMut(),
    ) -> Result<Response, ErrorCode> {
        let deadline = Instant::now() + timeout;
        loop {
            let completed = self.completed.notified();
            tokio::pin!(completed);
            completed.as_mut().enable();
            look();
            let response = self.call(transactional_id, request.clone()).await;
            if response != Err(ErrorCode::ConcurrentTransactions) || deadline <= Instant::now() {
                return response;
            }
            // The request is retried after a timeout too.
            let _ = tokio::time::timeout_at(deadline, completed).await;
        }
    }
}
