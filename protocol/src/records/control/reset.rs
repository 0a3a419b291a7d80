//! The control record with which sordini 0.5.0 has ended a mirror's copy, and filled its gaps. Logs from that release still have it.
//!
//! After a reset, the log knows none of its earlier producers. No broker writes one any more, because some readers fail on a control record
//! of an unknown type, and others wait for a message at the log's last offset.
//!
//! ```text
//! key     version i16 0 | type i16 7
//! value   version i16 0 | cause i8: 0 seal, 1 gap
//! ```
//!
//! The batch has no producer. Apache Kafka 4.4 ignores it.

use crate::batch::{Batch, BatchBuilder};

const KEY: &[u8] = &[0, 0, 0, 7];
const SEAL: &[u8] = &[0, 0, 0];
const GAP: &[u8] = &[0, 0, 1];

/// A reset has a dozen bytes, and is not compressed.
const DECOMPRESSED_MAX: usize = 1 << 16;

/// A reset of all producers, by its cause.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProducerReset {
    /// The mirror has stopped, and this cluster's own producers follow.
    Seal,
    /// The batch stands in for offsets that the source had deleted before they were copied.
    Gap,
}

impl ProducerReset {
    /// Returns `None` unless the batch is a reset. Only the header of a producer's batch is read.
    pub fn of(batch: &Batch) -> Option<Self> {
        if !batch.header().is_control() || batch.header().has_producer() {
            return None;
        }
        let record = batch.records(DECOMPRESSED_MAX).ok()?.next()?.ok()?;
        Self::decode(&record.key?, &record.value.unwrap_or_default())
    }

    /// Returns `None` for a control record of another type. A reset with an unknown value counts as a seal.
    pub fn decode(key: &[u8], value: &[u8]) -> Option<Self> {
        (key == KEY).then_some(if value == GAP { Self::Gap } else { Self::Seal })
    }

    /// Returns the batch that 0.5.0 has written, for the tests of its readers. It spans `last_offset_delta + 1` offsets, and its record has
    /// the last of them.
    ///
    /// # Panics
    /// If no batch can have these offsets.
    pub fn batch(self, base_offset: i64, last_offset_delta: i32, timestamp: i64) -> Batch {
        let value = match self {
            Self::Seal => SEAL,
            Self::Gap => GAP,
        };
        let mut batch = BatchBuilder::new().base_offset(base_offset).control();
        batch.push_at(last_offset_delta, timestamp, Some(KEY), Some(value), &[]);
        batch.build().expect("the caller has checked the offsets")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::control::ControlRecord;

    #[test]
    fn a_reset_has_its_record_at_its_last_offset_and_is_unknown_to_other_readers() {
        for cause in [ProducerReset::Seal, ProducerReset::Gap] {
            let batch = Batch::parse(cause.batch(10, 89, -1).bytes().clone()).unwrap();
            assert_eq!(ProducerReset::of(&batch), Some(cause));
            let record = batch.records(100).unwrap().next().unwrap().unwrap();
            assert_eq!((record.offset, batch.header().next_offset()), (99, 100));
            let decoded = ControlRecord::decode(record.key.unwrap(), record.value.unwrap());
            assert_eq!(decoded, Ok(ControlRecord::Unknown(7)));
        }
    }

    #[test]
    fn only_a_control_batch_without_a_producer_is_a_reset() {
        let cause = |mut batch: BatchBuilder, key: &[u8]| {
            batch.push(0, Some(key), Some(b"any"), &[]);
            ProducerReset::of(&batch.build().unwrap())
        };
        assert_eq!(cause(BatchBuilder::new().control(), KEY), Some(ProducerReset::Seal));
        assert_eq!(cause(BatchBuilder::new(), KEY), None);
        assert_eq!(cause(BatchBuilder::new().control().producer(7, 0, -1), KEY), None);
        assert_eq!(cause(BatchBuilder::new().control(), &[0, 0, 0, 2]), None);
    }
}
