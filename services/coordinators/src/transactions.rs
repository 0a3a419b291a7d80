//! Requests to the transaction coordinator, which may have to wait for the markers of a producer's previous transaction.

use std::{sync::Arc, time::Duration};

use coordinator::{
    group::GroupCoordinator,
    transaction::{
        TransactionCoordinator,
        request::{TxnRequest, TxnResponse},
    },
};
use host::Host;
use network::run_queue;
use protocol::{error::ErrorCode, topic_name};
use tokio::{sync::Notify, time::Instant};

use super::{markers, runtime::CoordinatorRuntime};

/// The handlers' interface to the transaction coordinator on this broker.
#[derive(Debug)]
pub struct TransactionService {
    runtime: Arc<CoordinatorRuntime<TransactionCoordinator>>,
    /// Wakes the waiting requests when all markers of a transaction have been written.
    completed: Arc<Notify>,
}

impl TransactionService {
    pub fn new(host: &Arc<Host>, groups: &Arc<CoordinatorRuntime<GroupCoordinator>>) -> Self {
        let completed = Arc::new(Notify::new());
        let groups = Arc::clone(groups);
        let notify = Arc::clone(&completed);
        let begin = move |job| {
            let writer = Arc::clone(&groups);
            let completed = Arc::clone(&notify);
            // In the run queue an append needs no change of thread.
            run_queue::spawn(async move {
                let written = markers::complete(&writer, &job);
                writer.host().until_stop(written).await;
                completed.notify_waiters();
            });
        };
        let empty = TransactionCoordinator::default;
        let runtime =
            CoordinatorRuntime::new(topic_name::TRANSACTIONS, Arc::clone(host), empty, begin);
        Self { runtime, completed }
    }

    pub fn runtime(&self) -> &Arc<CoordinatorRuntime<TransactionCoordinator>> {
        &self.runtime
    }

    pub async fn call(
        &self,
        transactional_id: &str,
        request: TxnRequest,
    ) -> Result<TxnResponse, ErrorCode> {
        if transactional_id.is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        match self.runtime.call(transactional_id, request).await {
            // This broker is cut off from the controllers. The producer would retry here forever, and never find its new coordinator.
            Err(ErrorCode::ConcurrentTransactions) if self.runtime.host().is_cut_off() => {
                Err(ErrorCode::CoordinatorNotAvailable)
            }
            // A broker that was frozen or cut off may have a successor, whose newer state allows the request.
            response if is_refusal(&response) => {
                self.runtime.confirm_leadership(transactional_id).await.and(response)
            }
            response => response,
        }
    }

    /// Works like [`Self::call`], but waits while the markers of the producer's last transaction are being written. `before_attempt` runs
    /// before each attempt, so the state that it reads is never newer than the response.
    pub async fn call_with_retries(
        &self,
        transactional_id: &str,
        request: TxnRequest,
        timeout: Duration,
        mut before_attempt: impl FnMut(),
    ) -> Result<TxnResponse, ErrorCode> {
        let deadline = Instant::now() + timeout;
        loop {
            let completed = self.completed.notified();
            tokio::pin!(completed);
            completed.as_mut().enable();
            before_attempt();
            let response = self.call(transactional_id, request.clone()).await;
            if response != Err(ErrorCode::ConcurrentTransactions) || deadline <= Instant::now() {
                return response;
            }
            // The request is retried after a timeout too.
            let _ = tokio::time::timeout_at(deadline, completed).await;
        }
    }
}

/// Returns whether the response makes the producer lose its transaction, or is fatal to it.
fn is_refusal(response: &Result<TxnResponse, ErrorCode>) -> bool {
    use ErrorCode::{InvalidProducerIdMapping, InvalidTxnState, ProducerFenced};
    match response {
        Ok(TxnResponse::Missing(partitions)) => !partitions.is_empty(),
        Ok(_) => false,
        Err(code) => matches!(code, InvalidTxnState | ProducerFenced | InvalidProducerIdMapping),
    }
}
