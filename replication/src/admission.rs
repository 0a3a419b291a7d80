//! The validation of a client's batch before its append, with the conversions that its topic requires (pure).
//!
//! The rules are those of Kafka's `LogValidator`. A valid batch is stored unchanged. It is rewritten only for LogAppendTime, a wrong max
//! timestamp, or a `compression.type` that differs from the client's.

use bytes::Bytes;
use protocol::{
    batch::{Batch, BatchError, TimestampType},
    compression::Compression,
    memory,
    schema_validation::Validation,
    validate::{self, Inspect},
};

/// The part of a topic's configuration by which batches are validated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdmissionRules {
    /// `max.message.bytes`: the limit on a whole batch as it is stored, header included.
    pub max_message_bytes: usize,
    /// `max.decompressed.message.bytes`: the limit on one record in a compressed batch.
    pub max_decompressed_bytes: usize,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`: the limit on how far a record's timestamp may be behind the broker's clock.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`: the limit on how far a record's timestamp may be ahead of the broker's clock.
    pub timestamp_after_max_ms: i64,
    /// `compression.type` and its level. `None` is `producer`, which keeps the client's compression.
    pub compression: Option<(Compression, Option<i32>)>,
    /// A compacted topic keeps the newest record of each key, so each record must have a key.
    pub keys_required: bool,
    /// The checks against the schema registry. The caller makes them, with [`admit_inspecting`].
    pub schema_validation: Validation,
}

/// The reason why a batch is rejected. No part of the batch is stored.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BatchRefusal {
    /// The bytes are not exactly one batch.
    #[error(transparent)]
    Malformed(BatchError),
    /// The records break the rules of the format or of the topic.
    #[error(transparent)]
    Records(validate::BatchRefusal),
    /// A record's timestamp is outside the topic's window, or the client has set LogAppendTime. `range` is the window, in ms.
    #[error(
        "{errors}; allowed are times from {from} to {to} ms \
         (message.timestamp.before.max.ms, message.timestamp.after.max.ms)",
        from = .range.0,
        to = .range.1
    )]
    Timestamp { errors: validate::RecordErrors, range: (i64, i64) },
    #[error("it takes {size} bytes, and max.message.bytes is {max}")]
    TooLarge { size: usize, max: usize },
}

/// A batch that may be appended.
#[derive(Debug)]
pub struct AdmittedBatch {
    pub batch: Batch,
    /// The time of the append, in a topic with LogAppendTime.
    pub log_append_time: Option<i64>,
    /// The number of bytes that the validation has decompressed.
    decompressed_size: usize,
    is_recompressed: bool,
}

impl AdmittedBatch {
    /// Returns the number of records, if the batch has been recompressed.
    pub fn recompressed_records(&self) -> Option<u64> {
        let count = self.batch.header().record_count.unsigned_abs();
        self.is_recompressed.then_some(count.into())
    }
}

/// A batch is rejected if its records decompress to more than this many bytes.
///
/// Kafka limits only single records, and a compressed megabyte may hold so many that reading them takes a minute. Such a batch is of no
/// use, because compaction and consumers decompress a batch as a whole.
const DECOMPRESSED_MAX: usize = 1 << 30;

/// A record that [`admit_inspecting`] passes to its callback is held in memory whole. A compressed batch is therefore rejected if such a
/// record has more bytes than this, and more than `max.message.bytes`.
const INSPECTED_RECORD_MAX: usize = 16 << 20;

/// A request's remaining budget for decompression on a thread that serves other connections, in bytes.
#[derive(Debug)]
pub struct DecompressionBudget(usize);

impl Default for DecompressionBudget {
    fn default() -> Self {
        Self(8 << 20)
    }
}

impl DecompressionBudget {
    /// Validates a batch as [`admit`] does, and charges the budget. Returns `None` if the batch exceeds the budget.
    pub fn admit(
        &mut self,
        bytes: Bytes,
        rules: &AdmissionRules,
        now: i64,
    ) -> Option<Result<AdmittedBatch, BatchRefusal>> {
        self.admit_inspecting(bytes, rules, now, None)
    }

    /// Validates a batch as [`admit_inspecting`] does, and charges the budget. Returns `None` if the batch exceeds the budget.
    pub fn admit_inspecting(
        &mut self,
        bytes: Bytes,
        rules: &AdmissionRules,
        now: i64,
        inspect: Option<Inspect<'_>>,
    ) -> Option<Result<AdmittedBatch, BatchRefusal>> {
        let result = admit_within(self.0, bytes, rules, now, inspect);
        // The cost of a rejected batch is not known, so it uses up the budget.
        self.0 =
            result.as_ref().map_or(0, |admitted| self.0.saturating_sub(admitted.decompressed_size));
        match result {
            Err(BatchRefusal::Records(validate::BatchRefusal::Malformed(
                BatchError::DecompressedTooLarge { .. },
            ))) => None,
            result => Some(result),
        }
    }
}

/// Validates a client's batch at `now` (ms), and converts it as the topic requires.
pub fn admit(
    bytes: Bytes,
    rules: &AdmissionRules,
    now: i64,
) -> Result<AdmittedBatch, BatchRefusal> {
    admit_inspecting(bytes, rules, now, None)
}

/// Validates a batch as [`admit`] does, and passes each record to `inspect` in the same pass. See [`validate::inspected_batch`].
pub fn admit_inspecting(
    bytes: Bytes,
    rules: &AdmissionRules,
    now: i64,
    inspect: Option<Inspect<'_>>,
) -> Result<AdmittedBatch, BatchRefusal> {
    admit_within(DECOMPRESSED_MAX, bytes, rules, now, inspect)
}

/// Validates and converts a batch whose records may decompress to at most `decompressed_max` bytes.
fn admit_within(
    decompressed_max: usize,
    bytes: Bytes,
    rules: &AdmissionRules,
    now: i64,
    inspect: Option<Inspect<'_>>,
) -> Result<AdmittedBatch, BatchRefusal> {
    let bytes = Batch::only(bytes).map_err(BatchRefusal::Malformed)?;
    // Kafka checks the size before it reads the batch, and again after a recompression.
    check_size(bytes.len(), rules)?;
    let batch = Batch::parse(bytes).map_err(BatchRefusal::Malformed)?;

    let range = (
        now.saturating_sub(rules.timestamp_before_max_ms),
        now.saturating_add(rules.timestamp_after_max_ms),
    );
    let is_append_time = rules.timestamp_type == TimestampType::LogAppendTime;
    let record_max = match inspect {
        Some(_) => memory::scaled(INSPECTED_RECORD_MAX).max(rules.max_message_bytes),
        None => usize::MAX,
    };
    let summary = validate::inspected_batch(
        &batch,
        &validate::ValidationRules {
            keyed: rules.keys_required,
            timestamps: (!is_append_time).then_some(range.0..=range.1),
            record_max: record_max.min(rules.max_decompressed_bytes),
            decompressed_max,
        },
        inspect,
    )
    .map_err(|refusal| match refusal {
        validate::BatchRefusal::Records(errors) if errors.any_timestamp => {
            BatchRefusal::Timestamp { errors, range }
        }
        refusal => BatchRefusal::Records(refusal),
    })?;

    let decompressed_size = match batch.header().compression() {
        Compression::None => 0,
        _ => summary.records_size,
    };
    let other_codec = rules.compression.filter(|(codec, _)| *codec != batch.header().compression());
    let batch = match other_codec {
        Some((codec, level)) => {
            let max = rules.max_message_bytes;
            let recompressed =
                batch.recompressed(codec, level, max).map_err(BatchRefusal::Malformed)?;
            recompressed.map_err(|size| BatchRefusal::TooLarge { size, max })?
        }
        None => batch,
    };
    Ok(AdmittedBatch {
        batch: if is_append_time {
            batch.with_log_append_time(now)
        } else {
            batch.with_create_time(summary.max_timestamp)
        },
        log_append_time: is_append_time.then_some(now),
        decompressed_size,
        is_recompressed: other_codec.is_some(),
    })
}

fn check_size(size: usize, rules: &AdmissionRules) -> Result<(), BatchRefusal> {
    if rules.max_message_bytes < size {
        return Err(BatchRefusal::TooLarge { size, max: rules.max_message_bytes });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use protocol::batch::BatchBuilder;

    use super::*;

    const NOW: i64 = 1_700_000_000_000;

    fn rules() -> AdmissionRules {
        AdmissionRules {
            max_message_bytes: 1000,
            max_decompressed_bytes: 1 << 20,
            timestamp_type: TimestampType::CreateTime,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: 3_600_000,
            compression: None,
            keys_required: false,
            schema_validation: Validation::default(),
        }
    }

    fn batch(timestamp: i64, value: &[u8]) -> Bytes {
        let mut builder = BatchBuilder::new();
        builder.push(timestamp, Some(b"k"), Some(value), &[]);
        builder.build().expect("a record makes a batch").bytes().clone()
    }

    #[test]
    fn a_valid_batch_is_stored_unchanged() {
        let sent = batch(NOW, b"value");
        let admitted = admit(sent.clone(), &rules(), NOW).expect("a plain batch");
        assert_eq!(admitted.batch.bytes(), &sent);
        assert_eq!(admitted.log_append_time, None);
    }

    #[test]
    fn a_record_more_than_an_hour_ahead_is_refused() {
        let refused = admit(batch(NOW + 3_600_001, b""), &rules(), NOW);
        assert!(
            matches!(refused, Err(BatchRefusal::Timestamp { range: (_, end), .. }) if end == NOW + 3_600_000)
        );
        assert!(admit(batch(NOW + 3_600_000, b""), &rules(), NOW).is_ok());
    }

    #[test]
    fn a_topic_with_append_time_stamps_its_batches() {
        let rules = AdmissionRules { timestamp_type: TimestampType::LogAppendTime, ..rules() };
        let admitted = admit(batch(5, b""), &rules, NOW).expect("any time is right");
        assert_eq!(admitted.log_append_time, Some(NOW));
        assert_eq!(admitted.batch.header().max_timestamp, NOW);
        assert_eq!(admitted.batch.header().timestamp_type(), TimestampType::LogAppendTime);
    }

    #[test]
    fn a_topic_may_require_its_own_codec() {
        let rules = AdmissionRules { compression: Some((Compression::Lz4, None)), ..rules() };
        let value = vec![b'a'; 500];
        let admitted = admit(batch(NOW, &value), &rules, NOW).expect("a plain batch");
        assert_eq!(admitted.batch.header().compression(), Compression::Lz4);
        assert!(admitted.batch.bytes().len() < 200);
        let records: Vec<_> = admitted.batch.records(1 << 20).expect("lz4 decompresses").collect();
        assert_eq!(records.len(), 1);
        assert_eq!(records[0].as_ref().expect("a record").value.as_deref(), Some(&value[..]));
    }

    #[test]
    fn a_batch_beyond_the_budget_gets_no_result() {
        let rules = AdmissionRules {
            max_message_bytes: 1 << 20,
            max_decompressed_bytes: 1 << 30,
            ..rules()
        };
        let admit_within_budget = |budget: &mut DecompressionBudget, batch: &Bytes| {
            let result = budget.admit(batch.clone(), &rules, NOW);
            result.map(|result| result.is_ok())
        };
        let small = zeros(1, 3 << 20);
        let large = zeros(4, 3 << 20);
        let budget = &mut DecompressionBudget::default();
        assert_eq!(admit_within_budget(budget, &large), None);
        assert_eq!(admit_within_budget(budget, &small), None, "the attempt has cost the budget");
        assert!(admit(large, &rules, NOW).is_ok());
        // All batches of a request count together.
        let budget = &mut DecompressionBudget::default();
        let result = [(); 4].map(|()| admit_within_budget(budget, &small));
        assert_eq!(result, [Some(true), Some(true), None, None]);
        assert_eq!(admit_within_budget(budget, &batch(NOW, b"not compressed")), Some(true));
    }

    #[test]
    fn a_refused_batch_uses_up_the_budget() {
        let rules = AdmissionRules { max_message_bytes: 1 << 20, ..rules() };
        let budget = &mut DecompressionBudget::default();
        let refused = budget.admit(zeros(1, 2 << 20), &rules, NOW);
        let refused = refused.expect("one record").expect_err("it is too large");
        let too_large = BatchError::RecordTooLarge { size: (2 << 20) + 9, limit: 1 << 20 };
        assert_eq!(refused, BatchRefusal::Records(validate::BatchRefusal::Malformed(too_large)));
        assert!(budget.admit(zeros(1, 10), &rules, NOW).is_none());
    }

    #[test]
    fn an_inspected_record_has_a_limit_that_max_message_bytes_raises() {
        let is_admitted = |batch: &Bytes, max_message_bytes| {
            let rules =
                AdmissionRules { max_message_bytes, max_decompressed_bytes: 1 << 30, ..rules() };
            assert!(admit(batch.clone(), &rules, NOW).is_ok());
            admit_inspecting(batch.clone(), &rules, NOW, Some(&mut |_| ())).is_ok()
        };
        // The record's other fields take 9 bytes.
        let [largest, larger] = [9, 8].map(|less| zeros(1, INSPECTED_RECORD_MAX - less));
        assert!(is_admitted(&largest, 1 << 20));
        assert!(!is_admitted(&larger, 1 << 20));
        assert!(is_admitted(&larger, INSPECTED_RECORD_MAX + 1));
    }

    /// Returns a compressed batch of `count` records, each with a value of `size` zeros.
    fn zeros(count: usize, size: usize) -> Bytes {
        let mut builder = BatchBuilder::new().compression(Compression::Zstd, None);
        for _ in 0..count {
            builder.push(NOW, None, Some(&vec![0; size]), &[]);
        }
        builder.build().expect("a batch").bytes().clone()
    }

    #[test]
    fn recompression_between_any_two_codecs_keeps_the_records() {
        let read = |batch: &Batch| -> Vec<_> {
            let records = batch.records(1 << 20).expect("they decompress");
            records
                .map(|record| record.expect("a record"))
                .map(|record| (record.offset, record.key, record.value))
                .collect()
        };
        for from in Compression::ALL {
            let mut builder = BatchBuilder::new().compression(from, None).producer(7, 3, 41);
            for (at, value) in [&[b'a'; 100][..], b"", &[b'b'; 300]].iter().enumerate() {
                let at = i64::try_from(at).expect("small");
                builder.push(NOW - at, Some(&[b'k'; 3]), Some(value), &[(b"h", None)]);
            }
            let sent = builder.build().expect("a batch");
            for to in Compression::ALL {
                for timestamp_type in [TimestampType::CreateTime, TimestampType::LogAppendTime] {
                    let rules =
                        AdmissionRules { compression: Some((to, None)), timestamp_type, ..rules() };
                    let what = format!("{from} to {to}, {timestamp_type:?}");
                    let admitted = admit(sent.bytes().clone(), &rules, NOW + 1).expect(&what);
                    let header = admitted.batch.header();
                    assert_eq!(header.compression(), to, "{what}");
                    assert_eq!(header.timestamp_type(), timestamp_type, "{what}");
                    let max = match timestamp_type {
                        TimestampType::CreateTime => NOW,
                        TimestampType::LogAppendTime => NOW + 1,
                    };
                    assert_eq!(header.max_timestamp, max, "{what}");
                    assert_eq!((header.producer_id, header.base_sequence), (7, 41), "{what}");
                    assert_eq!(read(&admitted.batch), read(&sent), "{what}");
                    let parsed = Batch::parse(admitted.batch.bytes().clone());
                    assert_eq!(parsed.as_ref(), Ok(&admitted.batch), "{what}");
                }
            }
        }
    }

    #[test]
    fn a_partial_second_batch_is_ignored_and_a_whole_one_is_refused() {
        let sent = batch(NOW, b"value");
        let followed_by = |rest: &[u8]| {
            let bytes = Bytes::from([&sent[..], rest].concat());
            admit(bytes, &rules(), NOW).map(|admitted| admitted.batch.bytes().clone())
        };
        // Apache Kafka 4.4.0 was seen to respond in the same way.
        for size in [1, 11, 12, 16, 17, 60, 61, sent.len() - 1] {
            assert_eq!(followed_by(&sent[..size]), Ok(sent.clone()), "{size} more");
        }
        let refused = |rest: &[u8]| match followed_by(rest) {
            Err(BatchRefusal::Malformed(err)) => err,
            other => panic!("{other:?}"),
        };
        assert_eq!(refused(&sent), BatchError::Trailing(sent.len()));
        assert_eq!(followed_by(&[0; 11]), Ok(sent.clone()));
        assert_eq!(refused(&[0; 12]), BatchError::Garbage(12));
        let mut magic_5 = sent[..17].to_vec();
        magic_5[16] = 5;
        assert_eq!(refused(&magic_5), BatchError::Garbage(17));
    }

    #[test]
    fn the_size_limit_applies_to_the_stored_batch() {
        let refused = admit(batch(NOW, &[0; 1000]), &rules(), NOW);
        assert!(matches!(refused, Err(BatchRefusal::TooLarge { max: 1000, .. })));
    }
}
