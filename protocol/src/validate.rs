//! Validates a client's batch before it is appended, in one pass over its records on the hot path of Produce.
//!
//! The rules are those of Kafka's `LogValidator` and of the checks before it. The pass copies and allocates nothing for an uncompressed
//! batch. A compressed one streams through a fixed buffer, so a batch that decompresses to gigabytes costs time up to the limit, but no
//! memory.
//!
//! A refused batch gets INVALID_RECORD, apart from the exceptions in [`BatchError`]. If any [`RecordError`] concerns a timestamp, the whole
//! batch gets INVALID_TIMESTAMP instead.

use std::{fmt, ops::RangeInclusive};

use crate::{
    batch::{Batch, BatchError, TimestampType},
    compression::Compression,
    record::{RecordBase, RecordView},
    walk::{self, ByteSource, DecompressingSource, RecordSummary, SliceSource},
};

/// The rules that a topic's configuration sets for its records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ValidationRules {
    /// Every record needs a key, because the topic is compacted.
    pub keyed: bool,
    /// The allowed range of record timestamps, in ms. The unknown timestamp -1 is always allowed. `None` if the topic uses LogAppendTime.
    pub timestamps: Option<RangeInclusive<i64>>,
    /// `max.decompressed.message.bytes`: the largest size of one record of a compressed batch, in bytes and without its size prefix.
    pub record_max: usize,
    /// The largest size of all records of a compressed batch together, in bytes after decompression.
    pub decompressed_max: usize,
}

/// A callback that sees the key, the value and the headers of each record, in the order of the batch.
pub type Inspect<'a> = &'a mut dyn FnMut(&RecordView<'_>);

/// The facts that validation has collected about a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchSummary {
    /// The largest timestamp of any record in ms, or -1 if none has one. The header's max timestamp may differ: see
    /// [`Batch::with_create_time`].
    pub max_timestamp: i64,
    /// The size of all records in bytes, after decompression.
    pub records_size: usize,
}

/// The reason why a client's batch is not appended.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BatchRefusal {
    /// The records are malformed, do not decompress, or decompress to too many bytes.
    #[error(transparent)]
    Malformed(#[from] BatchError),
    /// A client's batch must have the base offset 0.
    #[error("the base offset of the record batch should be 0, but it is {0}")]
    BaseOffset(i64),
    /// A client's batch must have at least one record, and as many records as it spans offsets.
    #[error("inconsistent batch: {records} records, last offset delta {last_offset_delta}")]
    Count { records: i32, last_offset_delta: i32 },
    /// Only brokers write control batches.
    #[error("Clients are not allowed to write control records")]
    Control,
    /// The batch of an idempotent producer has no sequence number.
    #[error("Invalid sequence number {0} in record batch with a producer id")]
    Sequence(i32),
    /// Some records break the topic's rules.
    #[error("{0}")]
    Records(RecordErrors),
}

/// The records that break the topic's rules.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordErrors {
    /// The number of invalid records.
    pub total: usize,
    /// The first invalid records, at most [`RecordErrors::KEPT`]. It is never empty.
    pub first: Vec<RecordError>,
    /// Whether any invalid record, listed or not, has a timestamp error. That decides the batch's error code.
    pub any_timestamp: bool,
}

impl RecordErrors {
    /// The number of errors that are listed. Apache Kafka lists all, but a batch of a million records without keys must not cost the broker
    /// more than it cost its sender.
    pub(crate) const KEPT: usize = 1000;
}

/// One record that breaks a rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordError {
    /// The record's index in the batch, from 0.
    pub index: i32,
    pub reason: RecordReason,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordReason {
    /// The record has no key, and the topic is compacted.
    NoKey,
    /// The record's timestamp, in ms, is outside [`ValidationRules::timestamps`].
    Timestamp(i64),
    /// The batch claims LogAppendTime, which only a broker may set. As in Apache Kafka, it still passes on a topic with CreateTime if it
    /// has a timestamp that is allowed.
    TimestampType,
    /// The offset deltas are not 0, 1, 2 and so on. Apache Kafka checks this only in compressed batches, where it fails with
    /// UNKNOWN_SERVER_ERROR. In other batches it accepts any delta, and consumers then see offsets that belong to later batches.
    OffsetDelta(i32),
}

impl RecordReason {
    pub(crate) fn is_timestamp(self) -> bool {
        matches!(self, RecordReason::Timestamp(_) | RecordReason::TimestampType)
    }
}

impl fmt::Display for RecordErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(RecordError { index, reason }) = self.first.first() {
            write!(f, "record {index} {reason}")?;
        }
        match self.total {
            0 | 1 => Ok(()),
            total => write!(f, ", and {} more break the topic's rules", total - 1),
        }
    }
}

impl fmt::Display for RecordReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RecordReason::NoKey => f.write_str("has no key, and the topic is compacted"),
            RecordReason::Timestamp(time) => {
                write!(f, "has the time {time} ms, which the topic does not allow")
            }
            RecordReason::TimestampType => {
                f.write_str("claims log append time, which only a broker knows")
            }
            RecordReason::OffsetDelta(delta) => write!(f, "has the offset delta {delta}"),
        }
    }
}

/// Checks a client's batch against the format and the topic's rules. The same pass calls `inspect` for each record, even if the batch is
/// refused afterwards.
///
/// Inspecting a compressed batch holds one record in memory at a time: up to [`ValidationRules::record_max`] bytes.
pub fn inspected_batch(
    batch: &Batch,
    rules: &ValidationRules,
    inspect: Option<Inspect<'_>>,
) -> Result<BatchSummary, BatchRefusal> {
    let header = batch.header();
    if header.base_offset != 0 {
        return Err(BatchRefusal::BaseOffset(header.base_offset));
    }
    // `Batch::parse` has checked that the delta is not negative.
    if header.record_count == 0 || header.record_count - 1 != header.last_offset_delta {
        return Err(BatchRefusal::Count {
            records: header.record_count,
            last_offset_delta: header.last_offset_delta,
        });
    }
    if header.is_control() {
        return Err(BatchRefusal::Control);
    }
    if header.has_producer() && header.base_sequence < 0 {
        return Err(BatchRefusal::Sequence(header.base_sequence));
    }

    let records = &batch.bytes()[crate::batch::HEADER_SIZE..];
    match header.compression() {
        Compression::None => walk(batch, rules, SliceSource::new(records), usize::MAX, inspect),
        codec => walk(
            batch,
            rules,
            DecompressingSource::new(codec, records, rules.decompressed_max)?,
            rules.record_max,
            inspect,
        ),
    }
}

fn walk(
    batch: &Batch,
    rules: &ValidationRules,
    source: impl ByteSource,
    record_max: usize,
    inspect: Option<Inspect<'_>>,
) -> Result<BatchSummary, BatchRefusal> {
    // Each arm compiles to a loop of its own, so a batch that is not inspected pays nothing for each record.
    match inspect {
        None => check_records(batch, rules, source, |source| walk::record(source, record_max)),
        Some(inspect) => {
            let base = RecordBase::of(batch.header());
            check_records(batch, rules, source, |source| {
                walk::inspected_record(source, record_max, &base, inspect)
            })
        }
    }
}

fn check_records<S: ByteSource>(
    batch: &Batch,
    rules: &ValidationRules,
    mut source: S,
    mut next: impl FnMut(&mut S) -> Result<RecordSummary, BatchError>,
) -> Result<BatchSummary, BatchRefusal> {
    let header = batch.header();
    let append_time = match header.timestamp_type() {
        TimestampType::CreateTime => None,
        TimestampType::LogAppendTime => Some(header.max_timestamp),
    };
    let mut errors = RecordErrors { total: 0, first: Vec::new(), any_timestamp: false };
    let mut max_timestamp = -1;
    for index in 0..header.record_count {
        let record = next(&mut source)?;
        // The sum wraps as in Java. Where timestamps are checked, a wrapped one is out of range.
        let timestamp = append_time
            .unwrap_or_else(|| header.base_timestamp.wrapping_add(record.timestamp_delta));
        max_timestamp = max_timestamp.max(timestamp);

        let error = timestamp_error(rules, append_time, timestamp);
        let reason = if rules.keyed && !record.has_key {
            RecordReason::NoKey
        } else if let Some(error) = error {
            error
        } else if record.offset_delta != index {
            RecordReason::OffsetDelta(record.offset_delta)
        } else {
            continue;
        };
        errors.total += 1;
        errors.any_timestamp |= reason.is_timestamp();
        if errors.first.len() < RecordErrors::KEPT {
            errors.first.push(RecordError { index, reason });
        }
    }
    if !source.at_end()? {
        return Err(BatchError::Record("the batch has more records than it counts").into());
    }
    if errors.total > 0 {
        return Err(BatchRefusal::Records(errors));
    }
    Ok(BatchSummary { max_timestamp, records_size: source.position() })
}

fn timestamp_error(
    rules: &ValidationRules,
    append_time: Option<i64>,
    timestamp: i64,
) -> Option<RecordReason> {
    match &rules.timestamps {
        Some(range) if timestamp != -1 => {
            (!range.contains(&timestamp)).then_some(RecordReason::Timestamp(timestamp))
        }
        _ => append_time.map(|_| RecordReason::TimestampType),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::BatchBuilder;

    const RULES: ValidationRules = ValidationRules {
        keyed: false,
        timestamps: None,
        record_max: usize::MAX,
        decompressed_max: 1 << 20,
    };

    #[test]
    fn a_batch_as_producers_send_it_passes_whatever_its_codec() {
        for codec in Compression::ALL {
            let batch = batch(codec, 1000);
            let summary = inspected_batch(&batch, &RULES, None).unwrap();
            assert_eq!(summary.max_timestamp, 1999);
            let plain = batch.records(1 << 20).unwrap();
            assert_eq!(plain.map(Result::unwrap).count(), 1000);
        }
    }

    /// The batch has 500 kB, so many of its records lie across the end of the decompressor's window.
    #[test]
    fn an_inspection_sees_every_record_as_a_consumer_does() {
        for codec in Compression::ALL {
            let batch = batch(codec, 1000);
            let records = batch.records(1 << 20).unwrap();
            let mut expected = records.views();
            let mut inspect = |view: &RecordView<'_>| assert_eq!(Some(Ok(*view)), expected.next());
            let summary = inspected_batch(&batch, &RULES, Some(&mut inspect));
            assert_eq!(summary, inspected_batch(&batch, &RULES, None), "{codec}");
            assert_eq!(expected.next(), None, "{codec}");
        }
    }

    #[test]
    fn records_without_keys_are_named_on_a_compacted_topic() {
        let mut builder = BatchBuilder::new();
        builder.push(1, Some(b"k"), Some(b"v"), &[]);
        builder.push(2, None, Some(b"v"), &[]);
        builder.push(3, Some(b""), None, &[]);
        let rules = ValidationRules { keyed: true, ..RULES };
        assert_eq!(
            inspected_batch(&builder.build().unwrap(), &rules, None),
            Err(BatchRefusal::Records(RecordErrors {
                total: 1,
                first: vec![RecordError { index: 1, reason: RecordReason::NoKey }],
                any_timestamp: false,
            }))
        );
    }

    #[test]
    fn times_outside_the_allowed_range_are_named_but_no_time_is_fine() {
        let mut builder = BatchBuilder::new();
        for timestamp in [-1, 99, 100, 200, 201] {
            builder.push(timestamp, None, None, &[]);
        }
        let batch = builder.build().unwrap();
        let rules = ValidationRules { timestamps: Some(100..=200), ..RULES };
        let Err(BatchRefusal::Records(errors)) = inspected_batch(&batch, &rules, None) else {
            panic!("accepted");
        };
        let reasons: Vec<_> =
            errors.first.iter().map(|error| (error.index, error.reason)).collect();
        assert_eq!(reasons, [(1, RecordReason::Timestamp(99)), (4, RecordReason::Timestamp(201))]);
        assert!(errors.any_timestamp);
        assert_eq!(inspected_batch(&batch, &RULES, None).unwrap().max_timestamp, 201);
    }

    #[test]
    fn fields_that_only_a_broker_sets_are_refused() {
        let record = |builder: BatchBuilder| {
            let mut builder = builder;
            builder.push(1, None, None, &[]);
            inspected_batch(&builder.build().unwrap(), &RULES, None).unwrap_err()
        };
        assert_eq!(record(BatchBuilder::new().control()), BatchRefusal::Control);
        assert_eq!(record(BatchBuilder::new().base_offset(5)), BatchRefusal::BaseOffset(5));
        assert_eq!(record(BatchBuilder::new().producer(7, 0, -1)), BatchRefusal::Sequence(-1));
        assert!(matches!(record(BatchBuilder::new().log_append_time(3)), BatchRefusal::Records(_)));
        assert_eq!(
            record(BatchBuilder::new().spanning(1)),
            BatchRefusal::Count { records: 1, last_offset_delta: 1 }
        );
    }

    #[test]
    fn a_claimed_append_time_passes_only_as_a_create_time_that_is_allowed() {
        let claim = |time: i64, timestamps| {
            let mut builder = BatchBuilder::new().log_append_time(time);
            builder.push(1, None, None, &[]);
            let rules = ValidationRules { timestamps, ..RULES };
            match inspected_batch(&builder.build().unwrap(), &rules, None) {
                Ok(summary) => Ok(summary.max_timestamp),
                Err(BatchRefusal::Records(errors)) => Err(errors.first[0].reason),
                Err(refusal) => panic!("{refusal}"),
            }
        };
        assert_eq!(claim(150, Some(100..=200)), Ok(150));
        assert_eq!(claim(99, Some(100..=200)), Err(RecordReason::Timestamp(99)));
        assert_eq!(claim(-1, Some(100..=200)), Err(RecordReason::TimestampType));
        assert_eq!(claim(150, None), Err(RecordReason::TimestampType));
    }

    #[test]
    fn offsets_have_no_gaps() {
        let mut builder = BatchBuilder::new().spanning(1);
        builder.push_at(0, 1, None, None, &[]);
        builder.push_at(2, 1, None, None, &[]);
        let Err(BatchRefusal::Records(errors)) =
            inspected_batch(&builder.build().unwrap(), &RULES, None)
        else {
            panic!("accepted");
        };
        assert_eq!(errors.first[0].reason, RecordReason::OffsetDelta(2));
    }

    /// Apache Kafka 4.4.0 was observed to count the sizes in the same way.
    #[test]
    fn a_compressed_record_has_a_limit_and_a_batch_of_many_has_not() {
        const LIMIT: usize = 100_000;
        let rules = ValidationRules { record_max: LIMIT, ..RULES };
        for codec in Compression::ALL {
            let outcome = |count: i64, value_size: usize| {
                let mut builder = BatchBuilder::new().compression(codec, None);
                for _ in 0..count {
                    builder.push(0, None, Some(&vec![b'v'; value_size]), &[]);
                }
                inspected_batch(&builder.build().unwrap(), &rules, None)
            };
            assert!(outcome(50, 10_000).is_ok(), "{codec}");
            // Attributes, both deltas, no key, the value's size and no headers take 8 bytes.
            assert!(outcome(1, LIMIT - 8).is_ok(), "{codec}");
            let too_large = BatchError::RecordTooLarge { size: LIMIT + 1, limit: LIMIT };
            let refused = match codec {
                Compression::None => None,
                _ => Some(BatchRefusal::Malformed(too_large)),
            };
            assert_eq!(outcome(1, LIMIT - 7).err(), refused, "{codec}");
        }
    }

    #[test]
    fn a_bomb_is_refused_at_the_limit() {
        let value = vec![0; 10 << 20];
        for codec in Compression::ALL.into_iter().skip(1) {
            let mut builder = BatchBuilder::new().compression(codec, None);
            builder.push(1, None, Some(&value), &[]);
            assert_eq!(
                inspected_batch(&builder.build().unwrap(), &RULES, None),
                Err(BatchRefusal::Malformed(BatchError::DecompressedTooLarge { limit: 1 << 20 }))
            );
        }
    }

    fn batch(codec: Compression, count: u16) -> Batch {
        let mut builder = BatchBuilder::new().compression(codec, None);
        for index in 0..count {
            let value = vec![b'v'; usize::from(index)];
            let headers: &[(&[u8], Option<&[u8]>)] = &[(b"name", Some(b"value")), (b"", None)];
            builder.push(1000 + i64::from(index), Some(b"key"), Some(&value), headers);
        }
        builder.build().unwrap()
    }
}
