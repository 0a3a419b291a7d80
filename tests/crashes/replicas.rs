//! What the replicas of a partition have in their logs, as a pure function: compared with each other, and with what a
//! consumer was shown while the faults happened.
//!
//! - Below the high watermark all replicas have the same bytes.
//! - What a consumer was shown stays where it was.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{DefaultHasher, Hash, Hasher},
};

use bytes::Bytes;
use protocol::batch::Batch;

use crate::check::Place;

/// A replica's batches: the first offset and a checksum of all bytes of each.
pub(crate) type Log = BTreeMap<i64, u64>;

/// A batch that a consumer was shown.
#[derive(Debug, Clone)]
pub(crate) struct Shown {
    pub(crate) place: Place,
    pub(crate) offset: i64,
    pub(crate) checksum: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fault {
    /// From this offset on the logs of these two nodes are not equal.
    Different { place: Place, nodes: (i32, i32), offset: i64 },
    /// A consumer has read a batch that is not there any more, or another one.
    Vanished { place: Place, offset: i64 },
}

/// Everything that is not as it must be. `logs` has for each partition its high watermark, and its log on each node.
pub(crate) fn faults(
    logs: &BTreeMap<Place, (i64, BTreeMap<i32, Log>)>,
    shown: &[Shown],
) -> BTreeSet<Fault> {
    let mut faults = BTreeSet::new();
    for (place, (high_watermark, logs)) in logs {
        let mut logs = logs.iter();
        let (first, expected) = logs.next().expect("a replica");
        for (other, log) in logs {
            let [expected, log] = [expected, log].map(|log| log.range(..high_watermark));
            if let Some(offset) = first_difference(expected, log) {
                faults.insert(Fault::Different {
                    place: place.clone(),
                    nodes: (*first, *other),
                    offset,
                });
            }
        }
    }
    for Shown { place, offset, checksum } in shown {
        let (_, logs) = &logs[place];
        if !logs.values().all(|log| log.get(offset) == Some(checksum)) {
            faults.insert(Fault::Vanished { place: place.clone(), offset: *offset });
        }
    }
    faults
}

fn first_difference<'a>(
    mut one: impl Iterator<Item = (&'a i64, &'a u64)>,
    mut other: impl Iterator<Item = (&'a i64, &'a u64)>,
) -> Option<i64> {
    loop {
        match (one.next(), other.next()) {
            (None, None) => return None,
            (one, other) if one == other => (),
            (one, other) => {
                return one.into_iter().chain(other).map(|(offset, _)| *offset).min();
            }
        }
    }
}

/// A log as it is in its files. It ends before the first batch that is not whole.
pub(crate) fn log(bytes: Vec<u8>) -> Log {
    let batches = match bytes.is_empty() {
        true => Vec::new(),
        false => Batch::whole(Bytes::from(bytes)).expect("batches"),
    };
    let batches = batches.iter();
    batches.map(|batch| (batch.header().base_offset, checksum(batch.bytes()))).collect()
}

pub(crate) fn checksum(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    hasher.finish()
}

mod tests {
    use protocol::batch::BatchBuilder;

    use super::*;

    fn place() -> Place {
        ("t".to_owned(), 0)
    }

    fn batch(offset: i64, value: &str) -> Vec<u8> {
        let mut batch = BatchBuilder::new().base_offset(offset);
        batch.push(0, None, Some(value.as_bytes()), &[]);
        batch.build().expect("a batch").bytes().to_vec()
    }

    /// Two replicas that have three records, of which two are committed; a consumer has read these. Makes one thing wrong,
    /// and expects exactly these faults.
    #[track_caller]
    fn check(spoil: impl FnOnce(&mut Vec<Vec<u8>>), expected: &[Fault]) {
        let right: Vec<Vec<u8>> =
            (0..).zip(["a", "b", "c"]).map(|(at, it)| batch(at, it)).collect();
        let mut spoilt = right.clone();
        spoil(&mut spoilt);
        let right = log(right.concat());
        let shown = right.range(..2).map(|(offset, checksum)| Shown {
            place: place(),
            offset: *offset,
            checksum: *checksum,
        });
        let shown: Vec<Shown> = shown.collect();
        let logs = BTreeMap::from([(1, right), (2, log(spoilt.concat()))]);
        let logs = BTreeMap::from([(place(), (2, logs))]);
        let expected: BTreeSet<Fault> = expected.iter().cloned().collect();
        assert_eq!(faults(&logs, &shown), expected);
    }

    fn wrong_at(offset: i64) -> [Fault; 2] {
        let (place, nodes) = (place(), (1, 2));
        let vanished = Fault::Vanished { place: place.clone(), offset };
        [vanished, Fault::Different { place, nodes, offset }]
    }

    #[test]
    fn equal_logs_are_right_and_what_is_not_committed_may_differ() {
        check(|_| (), &[]);
        check(|log| log[2] = batch(2, "x"), &[]);
        check(|log| drop(log.pop()), &[]);
    }

    #[test]
    fn a_record_that_one_replica_lacks_is_found() {
        check(|log| drop(log.remove(1)), &wrong_at(1));
    }

    #[test]
    fn a_record_that_is_another_one_is_found() {
        check(|log| log[0] = batch(0, "x"), &wrong_at(0));
    }

    #[test]
    fn the_end_of_a_log_that_is_torn_is_found() {
        check(
            |log| {
                log.truncate(2);
                log[1].pop();
            },
            &wrong_at(1),
        );
    }
}
