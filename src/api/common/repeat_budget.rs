//! The limit on the bytes that a response spends on names that its request repeats.
//!
//! A repeated name gets a repeated result, as in Apache Kafka. Without a limit, a few hundred kilobytes of the same name would make a
//! response of gigabytes. So each name gets its first result whatever the size, and all repetitions share [`BUDGET_BYTES`]. Beyond that,
//! a repetition gets INVALID_REQUEST, which is no larger than its part of the request.

use std::{
    collections::{HashMap, hash_map::Entry},
    hash::Hash,
};

use kafka_protocol::protocol::Encodable;
use protocol::error::ErrorCode;

/// The bytes that one response may spend on repetitions.
const BUDGET_BYTES: usize = 4 << 20;

/// The error code of a repetition after the budget is used up.
pub(crate) const REFUSED: ErrorCode = ErrorCode::InvalidRequest;

/// The bytes that a response has left for repetitions.
#[derive(Debug)]
pub(crate) struct RepeatBudget(usize);

impl Default for RepeatBudget {
    fn default() -> Self {
        Self(BUDGET_BYTES)
    }
}

impl RepeatBudget {
    pub(crate) fn is_left(&self) -> bool {
        self.0 != 0
    }

    /// Charges the size of a result. It may be more than is left, and the next repetition is then refused.
    pub(crate) fn take(&mut self, result: &impl Encodable, version: i16) {
        self.take_bytes(result.compute_size(version).unwrap_or(usize::MAX));
    }

    /// Charges `size` bytes. Returns `false` if the budget was used up before.
    pub(crate) fn take_bytes(&mut self, size: usize) -> bool {
        let was_left = self.is_left();
        self.0 = self.0.saturating_sub(size);
        was_left
    }

    /// Returns a result for each of `names`. `results` has one for each distinct name, in their order.
    pub(crate) fn spread<K: Eq + Hash, T: Encodable + Clone>(
        &mut self,
        names: &[K],
        results: Vec<T>,
        version: i16,
        refused: impl Fn(&K) -> T,
    ) -> Vec<T> {
        let mut results = results.into_iter();
        let mut positions = HashMap::with_capacity(names.len());
        let mut spread: Vec<T> = Vec::with_capacity(names.len());
        for name in names {
            let result = match positions.entry(name) {
                Entry::Vacant(position) => {
                    position.insert(spread.len());
                    results.next().unwrap_or_else(|| refused(name))
                }
                Entry::Occupied(position) if self.is_left() => {
                    let known: &T = &spread[*position.get()];
                    self.take(known, version);
                    known.clone()
                }
                Entry::Occupied(_) => refused(name),
            };
            spread.push(result);
        }
        spread
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::{TransactionalId, describe_transactions_response::*};

    use super::*;

    #[test]
    fn a_repeated_name_gets_its_result_until_the_budget_is_used_up() {
        let described = |name: &str, size: usize| {
            TransactionState::default()
                .with_transactional_id(TransactionalId(name.to_owned().into()))
                .with_transaction_state("x".repeat(size).into())
        };
        let results = vec![described("small", 1), described("large", BUDGET_BYTES / 2)];
        let names = ["small", "large", "small", "large", "large", "large", "small"];
        let spread = RepeatBudget::default()
            .spread(&names, results, 0, |name| described(name, 0).with_error_code(REFUSED.code()));
        let named = spread.iter().map(|it| &**it.transactional_id);
        assert_eq!(named.collect::<Vec<_>>(), names);
        let refused = spread.iter().map(|it| it.error_code != 0);
        let expected = [false, false, false, false, false, true, true];
        assert_eq!(refused.collect::<Vec<_>>(), expected);
    }
}
