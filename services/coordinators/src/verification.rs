//! The verification that a partition is part of its producer's transaction. Otherwise no marker would ever come, and the partition's
//! readers would wait for it forever.
//!
//! With transaction version 1, clients add the partition by a separate request, and the broker checks that they have. With version 2 they
//! add it by writing to it (KIP-890).
//!
//! - A write needs no verification if the log already has the transaction open.
//! - Before it calls the coordinator, the broker notes how many of the producer's markers the log has seen. If another marker arrives
//!   before the append, the verification no longer counts. A late record therefore never begins a transaction that no coordinator ends.
//! - While the markers of the previous transaction are being written, adding a partition waits for at most
//!   `add.partitions.to.txn.retry.backoff.max.ms`.

use std::{sync::Arc, time::Duration};

use coordinator::{
    ProducerIdAndEpoch,
    transaction::{
        request::{TxnRequest, TxnResponse},
        state::{BUMPING, TxnPartitions},
    },
};
use protocol::error::ErrorCode;

use super::{remote, transactions::TransactionService};

/// The transaction features that a client supports, by the version of its request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TxnSupport {
    /// The client does not know TRANSACTION_ABORTABLE, and gets the fatal INVALID_TXN_STATE.
    First,
    /// The client knows TRANSACTION_ABORTABLE.
    Abortable,
    /// The client adds partitions implicitly, by writing to them.
    Adding,
}

impl TxnSupport {
    /// Classifies a client by its request `version`. `abortable` and `adding` are the first versions with each feature.
    pub fn of(version: i16, abortable: i16, adding: i16) -> Self {
        if adding <= version {
            Self::Adding
        } else if abortable <= version {
            Self::Abortable
        } else {
            Self::First
        }
    }

    /// Returns whether the producer's epoch changes with every transaction.
    pub fn bumps(self) -> bool {
        self == Self::Adding
    }
}

/// The partitions that the transaction coordinator must verify, or add to the transaction.
pub struct TxnVerification {
    pub client: TxnSupport,
    pub transactional_id: Arc<str>,
    pub producer: ProducerIdAndEpoch,
    pub partitions: TxnPartitions,
}

/// Verifies that the transaction is ongoing and has the partitions. Returns the missing partitions with their error code. `Err` applies
/// to all partitions.
///
/// `renew_guards` takes a new [`storage::producers::VerificationGuard`] for each partition, and returns whether one has changed.
pub async fn verify(
    transactions: &TransactionService,
    verification: &TxnVerification,
    mut renew_guards: impl FnMut() -> bool,
) -> Result<(TxnPartitions, ErrorCode), ErrorCode> {
    let refusal = match verification.client {
        TxnSupport::First => ErrorCode::InvalidTxnState,
        TxnSupport::Abortable | TxnSupport::Adding => ErrorCode::TransactionAbortable,
    };
    let id = &verification.transactional_id;
    let response = loop {
        let coordinator = transactions.runtime().leader_of(id);
        let response = match coordinator.filter(|it| !it.is_local()) {
            Some(coordinator) => {
                renew_guards();
                remote::add_partitions(&coordinator, verification).await
            }
            None => {
                let (request, timeout) = local_request(transactions, verification);
                let response = transactions.call_with_retries(id, request, timeout, || {
                    renew_guards();
                });
                response.await
            }
        };
        // A changed guard means that a marker has arrived. It may have ended the previous transaction or this one, so verify again.
        let is_old = response.is_ok() && renew_guards();
        if !is_old {
            break response;
        }
    };
    match response {
        Ok(TxnResponse::Missing(missing)) => Ok((missing, refusal)),
        Ok(_) => Ok((TxnPartitions::new(), refusal)),
        // For a write, the code of a fenced producer is INVALID_PRODUCER_EPOCH.
        Err(ErrorCode::ProducerFenced) => Err(ErrorCode::InvalidProducerEpoch),
        Err(code) => Err(code),
    }
}

/// Returns the request for a coordinator on this broker, and the time for which it is retried.
fn local_request(
    transactions: &TransactionService,
    verification: &TxnVerification,
) -> (TxnRequest, Duration) {
    let transactional_id = Arc::clone(&verification.transactional_id);
    let producer = verification.producer;
    let partitions = verification.partitions.clone();
    match verification.client {
        TxnSupport::Adding => {
            let request =
                TxnRequest::Add { transactional_id, producer, partitions, client_version: BUMPING };
            let config = transactions.runtime().host().config();
            (request, config.transactions.add_partitions_retry_max)
        }
        TxnSupport::First | TxnSupport::Abortable => {
            let request = TxnRequest::Verify { transactional_id, producer, partitions };
            (request, Duration::ZERO)
        }
    }
}
