//! The records of a dead letter queue, as Apache Kafka 4.4 writes them (pure).
//!
//! Each offset gets one record, even if the log has no record there. Its headers name the original's position, and why it was archived.

use protocol::{
    batch::{Batch, BatchBuilder},
    record::Record,
};

use crate::share::partition::archive::{ArchiveCause, UndeliverableRange};

/// Upper bounds for the bytes that the encoding adds to a record, and to a header.
const RECORD_OVERHEAD: usize = 32;
const HEADER_OVERHEAD: usize = 8;

/// The size limit of a batch in bytes, unless its first record is larger.
const BATCH_SIZE: usize = 1 << 20;

pub(super) struct DeadLetterBuilder<'a> {
    /// The topic of the original records.
    pub(super) topic: &'a str,
    pub(super) partition: i32,
    pub(super) group_id: &'a str,
    pub(super) undeliverable: &'a UndeliverableRange,
}

/// The records of the original topic whose keys and values are copied.
#[derive(Debug)]
pub(super) struct OriginalRecords {
    /// The records, in the order of their offsets.
    pub(super) records: Vec<Record>,
    /// `records` is complete up to this offset.
    pub(super) last: i64,
}

impl Default for OriginalRecords {
    /// Returns a value without records, for dead letters that have only headers.
    fn default() -> Self {
        Self { records: Vec::new(), last: i64::MAX }
    }
}

impl DeadLetterBuilder<'_> {
    /// Builds a batch of as many records from `next` on as fit, and returns it with the next offset. If an original does not fit in a batch
    /// of `max_bytes`, its record has only the headers.
    pub(super) fn batch(
        &self,
        mut next: i64,
        originals: &OriginalRecords,
        max_bytes: usize,
        now: i64,
    ) -> (Batch, i64) {
        let mut builder = BatchBuilder::new();
        let empty_size = builder.size();
        let last = self.undeliverable.range.last.min(originals.last.max(next));
        while next <= last {
            let headers = self.headers(next);
            let headers =
                headers.each_ref().map(|(name, value)| (name.as_bytes(), Some(value.as_bytes())));
            let sizes = headers
                .iter()
                .map(|(name, value)| HEADER_OVERHEAD + name.len() + value.map_or(0, <[u8]>::len));
            let size = RECORD_OVERHEAD + sizes.sum::<usize>();
            let records = &originals.records;
            let position = records.binary_search_by_key(&next, |record| record.offset);
            let original = position.ok().and_then(|position| records.get(position));
            let part = |part: fn(&Record) -> &Option<bytes::Bytes>| {
                original.and_then(|record| part(record).as_deref())
            };
            let key = part(|record| &record.key);
            let value = part(|record| &record.value);
            let copied = key.map_or(0, <[u8]>::len) + value.map_or(0, <[u8]>::len);
            let fits = empty_size + size + copied <= max_bytes;
            let (key, value, size) =
                if fits { (key, value, size + copied) } else { (None, None, size) };
            if !builder.is_empty() && max_bytes.min(BATCH_SIZE) < builder.size() + size {
                break;
            }
            builder.push(now, key, value, &headers);
            next += 1;
        }
        let batch = builder.build();
        // The loop adds the first record whatever its size.
        (batch.expect("at least one small record"), next)
    }

    fn headers(&self, offset: i64) -> [(&'static str, String); 6] {
        let message = match self.undeliverable.cause {
            ArchiveCause::Rejected => "Offset rejected by client.",
            ArchiveCause::DeliveredTooOften => "Offset delivery count exceeded the threshold.",
        };
        [
            ("__dlq.errors.topic", self.topic.to_owned()),
            ("__dlq.errors.partition", self.partition.to_string()),
            ("__dlq.errors.offset", offset.to_string()),
            ("__dlq.errors.group", self.group_id.to_owned()),
            ("__dlq.errors.delivery.count", self.undeliverable.delivery_count.to_string()),
            ("__dlq.errors.message", message.to_owned()),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::share::partition::OffsetRange;

    const UNDELIVERABLE: UndeliverableRange = UndeliverableRange {
        range: OffsetRange { first: 5, last: 9 },
        delivery_count: 3,
        cause: ArchiveCause::Rejected,
    };

    const LETTERS: DeadLetterBuilder<'_> = DeadLetterBuilder {
        topic: "t",
        partition: 2,
        group_id: "g",
        undeliverable: &UNDELIVERABLE,
    };

    #[test]
    fn a_letter_says_where_the_record_was_and_why_it_was_given_up() {
        let (batch, end) = LETTERS.batch(5, &OriginalRecords::default(), 1 << 20, 77);
        assert_eq!(end, 10);
        let records = records(&batch);
        let offsets: Vec<&str> = records.iter().map(|it| &*it.1[2].1).collect();
        assert_eq!(offsets, ["5", "6", "7", "8", "9"]);
        let headers = [
            ("topic", "t"),
            ("partition", "2"),
            ("offset", "5"),
            ("group", "g"),
            ("delivery.count", "3"),
            ("message", "Offset rejected by client."),
        ];
        let headers = headers.map(|(name, it)| (format!("__dlq.errors.{name}"), it.to_owned()));
        assert_eq!(records[0], (None, headers.into()));
        assert_eq!(batch.header().max_timestamp, 77);
    }

    #[test]
    fn a_record_that_does_not_fit_comes_in_the_next_batch_or_without_its_value() {
        let mut log = BatchBuilder::new().base_offset(5);
        log.push(0, None, Some(&[b'a'; 600]), &[]);
        log.push(0, None, Some(&[b'b'; 600]), &[]);
        log.push(0, None, Some(&[b'c'; 2000]), &[]);
        let log = log.build().expect("records");
        let originals = OriginalRecords {
            records: log.records(1 << 20).expect("records").map(|it| it.expect("one")).collect(),
            last: 7,
        };
        let mut next = 5;
        let mut seen = Vec::new();
        while next <= originals.last {
            let (batch, end) = LETTERS.batch(next, &originals, 1024, 0);
            assert!(batch.bytes().len() <= 1024);
            let sizes = records(&batch).into_iter().map(|it| it.0.map(|value| value.len()));
            seen.push(sizes.collect::<Vec<_>>());
            next = end;
        }
        assert_eq!(next, 8, "the next batch of the log is to be read");
        assert_eq!(seen, [vec![Some(600)], vec![Some(600)], vec![None]]);
    }

    type Decoded = (Option<Vec<u8>>, Vec<(String, String)>);

    fn records(batch: &Batch) -> Vec<Decoded> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let records = batch.records(1 << 20).expect("records");
        let decoded = records.map(|record| {
            let record = record.expect("a record");
            let headers = record.headers.iter();
            let headers = headers.map(|(name, it)| (text(&name), text(&it.unwrap_or_default())));
            (record.value.map(|value| value.to_vec()), headers.collect())
        });
        decoded.collect()
    }
}
