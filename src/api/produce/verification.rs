//! The verification that a partition is part of the producer's transaction (KIP-890).
//!
//! Without it, a late batch could open a transaction that no coordinator will ever end. Only the first batch of a transaction in a
//! partition is verified. The batch takes a guard from the log before the call to the coordinator, and a marker that is written during the
//! call invalidates that guard.

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

use coordinator::{ProducerIdAndEpoch, transaction::state::TxnPartitions};
use coordinators::{
    verification,
    verification::{TxnSupport, TxnVerification},
};
use host::request::Error;
use protocol::{batch::BatchHeader, error::ErrorCode};
use storage::producers::{AppendOrigin, VerificationGuard};

use super::ResolvedRequest;
use crate::broker::Broker;

/// The first version whose clients know TRANSACTION_ABORTABLE.
const TRANSACTION_ABORTABLE_VERSION: i16 = 11;

/// The first version in which a write adds the partition to the transaction.
const ADDS_PARTITIONS_VERSION: i16 = 12;

impl ResolvedRequest {
    /// Gives each transactional batch its verification guard. Returns the call to the coordinator, if the transaction has not begun
    /// in all of its partitions yet.
    pub(super) fn prepare_verification(
        &mut self,
        broker: &Broker,
        transactional_id: &str,
    ) -> Option<TxnVerification> {
        let client =
            TxnSupport::of(self.version, TRANSACTION_ABORTABLE_VERSION, ADDS_PARTITIONS_VERSION);
        let bumps_epoch = client.bumps();
        let must_be_verified =
            bumps_epoch || broker.config().transactions.partition_verification_enable;
        let mut producers = HashSet::new();
        let mut unverified: TxnPartitions = BTreeMap::new();
        for topic in self.topics.iter_mut().filter(|topic| topic.partitions.is_ok()) {
            for batch in &mut topic.batches {
                // A batch without a producer id is not transactional, whatever its attributes say.
                let header = match BatchHeader::parse(&batch.records) {
                    Ok(header) if header.is_transactional() && header.has_producer() => header,
                    _ => continue,
                };
                producers
                    .insert(ProducerIdAndEpoch::new(header.producer_id, header.producer_epoch));
                let Ok((partition, origin)) = &mut batch.target else {
                    continue;
                };
                if !must_be_verified {
                    let guard = VerificationGuard::Unverified;
                    *origin = AppendOrigin::Transaction { standing: guard, bumps: bumps_epoch };
                    continue;
                }
                match partition.start_verification(&header, bumps_epoch, self.now_ms) {
                    Ok(guard) => {
                        *origin = AppendOrigin::Transaction { standing: guard, bumps: bumps_epoch };
                        if let VerificationGuard::Verified { .. } = guard {
                            let name = Arc::clone(&partition.name().topic);
                            unverified.entry(name).or_default().insert(batch.index);
                        }
                    }
                    Err(err) => batch.target = Err(Error::Partition(err)),
                }
            }
        }
        if 1 < producers.len() {
            for batch in self.batches_mut().filter(|batch| batch.target.is_ok()) {
                batch.target = Err(Error::UnknownTransactionalProducer);
            }
            return None;
        }
        let producer = producers.into_iter().next()?;
        (!unverified.is_empty()).then(|| TxnVerification {
            client,
            transactional_id: Arc::from(transactional_id),
            producer,
            partitions: unverified,
        })
    }

    /// Calls the coordinator, and fails the batches that it rejects.
    pub(super) async fn verify(&mut self, broker: &Broker, verification: TxnVerification) {
        let producer = verification.producer;
        let bumps_epoch = verification.client.bumps();
        let refresh = || self.refresh_guards(producer, bumps_epoch);
        let verified = verification::verify(broker.transactions(), &verification, refresh).await;
        let (refused, code) = match verified {
            Ok(refused) => refused,
            Err(code) => (verification.partitions, code),
        };
        for topic in &mut self.topics {
            let Ok(partitions) = &topic.partitions else { continue };
            let Some(indexes) = refused.get(partitions.name()) else {
                continue;
            };
            for batch in &mut topic.batches {
                if indexes.contains(&batch.index) {
                    batch.target = Err(verification_error(code));
                }
            }
        }
    }

    /// Takes new guards for the partitions under verification. Returns whether a guard has changed.
    fn refresh_guards(&mut self, producer: ProducerIdAndEpoch, bumps_epoch: bool) -> bool {
        let now_ms = self.now_ms;
        let mut has_changed = false;
        for batch in self.batches_mut() {
            let Ok((partition, AppendOrigin::Transaction { standing: guard, .. })) =
                &mut batch.target
            else {
                continue;
            };
            if !matches!(guard, VerificationGuard::Verified { .. }) {
                continue;
            }
            match partition.verification_guard(producer.id, producer.epoch, bumps_epoch, now_ms) {
                Ok(current_guard) => {
                    has_changed |= std::mem::replace(guard, current_guard) != current_guard
                }
                Err(err) => batch.target = Err(Error::Partition(err)),
            }
        }
        has_changed
    }
}

/// Maps the coordinator's error code to the error that the producer gets.
fn verification_error(code: ErrorCode) -> Error {
    let name = match code {
        ErrorCode::InvalidTxnState => {
            let message = "Partition was not added to the transaction";
            return Error::Transaction(code, Some(message.to_owned()));
        }
        ErrorCode::ConcurrentTransactions => "CONCURRENT_TRANSACTIONS",
        ErrorCode::CoordinatorLoadInProgress => "COORDINATOR_LOAD_IN_PROGRESS",
        ErrorCode::CoordinatorNotAvailable => "COORDINATOR_NOT_AVAILABLE",
        ErrorCode::NotCoordinator => "NOT_COORDINATOR",
        // The coordinator is on another broker, which has not responded.
        ErrorCode::NetworkException => "NETWORK_EXCEPTION",
        code => return Error::Transaction(code, None),
    };
    // Producers do not expect coordinator errors from Produce. On NOT_ENOUGH_REPLICAS they retry without a metadata refresh.
    let message = format!(
        "Unable to verify the partition has been added to the transaction. Underlying error: {name}"
    );
    Error::Transaction(ErrorCode::NotEnoughReplicas, Some(message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn producers_retry_while_the_coordinator_is_unavailable() {
        use ErrorCode as E;
        let retriable = [
            E::ConcurrentTransactions,
            E::CoordinatorLoadInProgress,
            E::CoordinatorNotAvailable,
            E::NotCoordinator,
            E::NetworkException,
        ];
        for code in retriable {
            assert_eq!(verification_error(code).code(), E::NotEnoughReplicas, "{code:?}");
        }
        assert_eq!(verification_error(E::InvalidTxnState).code(), E::InvalidTxnState);
    }
}
