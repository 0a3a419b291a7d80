//! Compares the last records of a copy with the source's records at the same offsets (pure).
//!
//! - Leader epochs cannot replace this comparison, because a source that was restored from a backup uses them again for other records.
//! - The bounds of batches do not count. Some sources, such as WarpStream, build new batches for each fetch.

use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::Bytes;
use protocol::batch::{Batch, BatchBuilder, BatchError, BatchHeader, sequence_after};

/// The most bytes of one batch's records that are decompressed. The limit also bounds the number of digests in memory.
const RECORDS_SIZE_MAX: usize = 16 << 20;

/// The result of comparing the copy's last batch with the source's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum RecordComparison {
    /// Both logs have the same records, apart from those that compaction has removed from either.
    Equal,
    /// The source no longer has enough of these records to tell. A divergence then stays unseen.
    Gone,
    /// The logs have diverged. The text says where.
    Different(String),
}

/// Compares the copy's `last` batch with the batches that the source has sent for an offset within it, or for its start if that is later.
pub(super) fn compare(last: &Batch, fetched: &[Batch]) -> RecordComparison {
    let ours = last.header();
    let overlaps = |theirs: &&Batch| {
        let theirs = theirs.header();
        ours.base_offset < theirs.next_offset()
            && theirs.base_offset < ours.next_offset()
            && !theirs.fills_gap()
    };
    // The digests are computed once, and only if a CRC differs.
    let mut our_digests = None;
    let mut result = RecordComparison::Gone;
    for theirs in fetched.iter().filter(overlaps) {
        if offsets(ours) == offsets(theirs.header()) && ours.crc == theirs.header().crc {
            return RecordComparison::Equal;
        }
        let our_digests = our_digests.get_or_insert_with(|| digests(last).ok());
        match compare_batch(ours, our_digests.as_deref(), theirs) {
            RecordComparison::Equal => result = RecordComparison::Equal,
            RecordComparison::Gone => (),
            different @ RecordComparison::Different(_) => return different,
        }
    }
    result
}

/// Returns a batch with those records of `batch` that have `offset` or a later one. The offset must lie within the batch.
pub(super) fn records_from(batch: &Batch, offset: i64) -> Result<Batch, BatchError> {
    let header = batch.header();
    let outside = || BatchError::Record("an offset lies outside of its batch");
    let skipped = i32::try_from(offset - header.base_offset).map_err(|_| outside())?;
    let mut builder = BatchBuilder::like(&BatchHeader {
        base_offset: offset,
        last_offset_delta: header.last_offset_delta - skipped,
        base_sequence: match header.base_sequence {
            sequence @ 0.. => sequence_after(sequence, skipped),
            none => none,
        },
        ..*header
    });
    batch.for_each_record(RECORDS_SIZE_MAX, |record| {
        if skipped <= record.offset_delta {
            let headers = Vec::from_iter(record.headers());
            let delta = record.offset_delta - skipped;
            builder.push_at(delta, record.timestamp, record.key, record.value, &headers);
        }
    })?;
    builder.build().ok_or_else(outside)
}

/// Returns the whole batches of a response that end within the source's high watermark.
///
/// A damaged batch is an error only if it is the first. The batches before it are thus copied, and the next fetch begins at it.
pub(super) fn committed_batches(
    mut records: Bytes,
    high_watermark: i64,
) -> Result<Vec<Batch>, BatchError> {
    let mut batches = Vec::new();
    while !records.is_empty() {
        let next = BatchHeader::parse(&records)
            .and_then(|header| Batch::parse(records.split_to(header.size.min(records.len()))));
        match next {
            Ok(batch) if batch.header().next_offset() <= high_watermark => batches.push(batch),
            // A response may end anywhere.
            Ok(_) | Err(BatchError::TooShort { .. }) => break,
            Err(err) if batches.is_empty() => return Err(err),
            Err(_) => break,
        }
    }
    Ok(batches)
}

/// Compares one overlapping batch of the source whose CRC differs. `our_digests` is `None` if the copy's records cannot be decoded.
fn compare_batch(
    ours: &BatchHeader,
    our_digests: Option<&[RecordDigest]>,
    their_batch: &Batch,
) -> RecordComparison {
    let theirs = their_batch.header();
    let different = |what: &str| {
        let (first, last) = offsets(ours);
        RecordComparison::Different(format!(
            "the copy's last batch has the offsets {first} to {last}, and the source has {what} there"
        ))
    };
    if transaction(ours) != transaction(theirs) {
        return different("another transaction");
    }
    let has_same_bounds = offsets(ours) == offsets(theirs);
    let Some((our_digests, their_digests)) = our_digests.zip(digests(their_batch).ok()) else {
        // Only the CRCs are left to compare, and those differ without a divergence if either batch has been built anew.
        let is_rebuilt = !has_same_bounds || is_compacted(ours) || is_compacted(theirs);
        return if is_rebuilt { RecordComparison::Gone } else { different("other records") };
    };
    let mut has_common_record = false;
    for their_record in their_digests {
        if let Ok(at) = our_digests.binary_search_by_key(&their_record.offset, |it| it.offset) {
            if our_digests[at].hash != their_record.hash {
                return different("other records");
            }
            has_common_record = true;
        }
    }
    if has_common_record {
        return RecordComparison::Equal;
    }
    // Compaction has left no common record, but it keeps the bounds and the producer of each batch.
    let producer = |it: &BatchHeader| (it.producer_id, it.producer_epoch, it.base_sequence);
    match (has_same_bounds, producer(ours) == producer(theirs)) {
        (true, true) => RecordComparison::Equal,
        (true, false) => different("another producer"),
        (false, _) => RecordComparison::Gone,
    }
}

fn offsets(header: &BatchHeader) -> (i64, i64) {
    (header.base_offset, header.last_offset())
}

/// Returns the fields that decide whether a consumer gets the batch's records, which a source keeps when it builds new batches.
fn transaction(header: &BatchHeader) -> (bool, Option<(i64, i16)>) {
    let producer = (header.producer_id, header.producer_epoch);
    (header.is_control(), header.is_transactional().then_some(producer))
}

fn is_compacted(header: &BatchHeader) -> bool {
    header.has_delete_horizon() || header.record_count <= header.last_offset_delta
}

/// A record's offset, and a hash of its timestamp, key, value and headers.
struct RecordDigest {
    offset: i64,
    hash: u64,
}

/// Returns the digests of a batch's records, by ascending offset.
fn digests(batch: &Batch) -> Result<Vec<RecordDigest>, BatchError> {
    let mut digests = Vec::new();
    batch.for_each_record(RECORDS_SIZE_MAX, |record| {
        let mut hasher = DefaultHasher::new();
        (record.timestamp, record.key, record.value).hash(&mut hasher);
        record.headers().for_each(|header| header.hash(&mut hasher));
        digests.push(RecordDigest { offset: record.offset, hash: hasher.finish() });
    })?;
    Ok(digests)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    #[test]
    fn a_batch_equals_itself_and_what_compaction_has_left_of_it() {
        for (ours, theirs) in [("abc", "abc"), ("abc", "_b_"), ("a__", "abc"), ("ab_", "_bc")] {
            assert_eq!(compare(&batch(5, ours), &[batch(5, theirs)]), RecordComparison::Equal);
        }
    }

    #[test]
    fn the_same_records_in_other_batches_are_equal() {
        let ours = build(BatchBuilder::new().producer(7, 0, 0), 5, "abc");
        for theirs in [
            vec![batch(5, "ab")],
            vec![batch(4, "xabcd")],
            vec![batch(7, "c")],
            vec![batch(5, "a"), batch(6, "bcd"), batch(9, "e")],
        ] {
            assert_eq!(compare(&ours, &theirs), RecordComparison::Equal, "{theirs:?}");
        }
    }

    #[test]
    fn another_record_in_any_batch_at_those_offsets_is_a_divergence() {
        let of_producer = || BatchBuilder::new().producer(7, 0, 0);
        for (theirs, difference) in [
            (vec![batch(5, "abx")], "other records"),
            (vec![batch(5, "_x_")], "other records"),
            (vec![batch(4, "abcd")], "other records"),
            (vec![batch(5, "ab"), batch(7, "xd")], "other records"),
            (vec![build(of_producer(), 5, "___")], "another producer"),
            (vec![build(of_producer().transactional(), 5, "abc")], "another transaction"),
        ] {
            let found = compare(&batch(5, "abc"), &theirs);
            assert!(
                matches!(&found, RecordComparison::Different(it) if it.contains(difference)),
                "{found:?}"
            );
        }
    }

    #[test]
    fn the_rest_of_a_batch_keeps_its_offsets_records_and_sequences() {
        let of_producer = |sequence| BatchBuilder::new().producer(7, 0, sequence);
        let rest = records_from(&build(of_producer(10), 5, "abc_e_"), 7);
        assert_eq!(rest.unwrap(), build(of_producer(12), 7, "c_e_"));
    }

    #[test]
    fn a_batch_that_the_source_has_removed_is_gone() {
        assert_eq!(compare(&batch(5, "abc"), &[batch(8, "d")]), RecordComparison::Gone);
        assert_eq!(compare(&batch(5, "abc"), &[]), RecordComparison::Gone);
        let filler = Batch::gap_filler(5, 2).unwrap();
        assert_eq!(compare(&batch(5, "abc"), &[filler]), RecordComparison::Gone);
    }

    #[test]
    fn only_whole_and_committed_batches_are_taken() {
        let batches = [batch(0, "ab"), batch(2, "cd")];
        let whole = records(&batches);
        for size in 0..whole.len() {
            let count = usize::from(batches[0].bytes().len() <= size);
            assert_eq!(committed_batches(whole.slice(..size), 4).unwrap(), batches[..count]);
        }
        assert_eq!(committed_batches(whole.clone(), 4).unwrap(), batches);
        assert_eq!(committed_batches(whole, 3).unwrap(), batches[..1]);
    }

    #[test]
    fn a_damaged_batch_is_an_error_when_those_before_it_have_been_taken() {
        let batches = [batch(0, "ab"), batch(2, "cd")];
        let mut damaged = records(&batches).to_vec();
        *damaged.last_mut().unwrap() ^= 1;
        let damaged = Bytes::from(damaged);
        assert_eq!(committed_batches(damaged.clone(), 4).unwrap(), batches[..1]);
        let rest = committed_batches(damaged.slice(batches[0].bytes().len()..), 4);
        assert!(matches!(rest, Err(BatchError::Crc { .. })), "{rest:?}");
    }

    /// Returns a batch with a record for each letter. Compaction has removed each `_`.
    pub(crate) fn batch(base_offset: i64, values: &str) -> Batch {
        build(BatchBuilder::new().leader_epoch(3), base_offset, values)
    }

    pub(crate) fn records(batches: &[Batch]) -> Bytes {
        batches.iter().flat_map(|it| it.bytes().to_vec()).collect()
    }

    fn build(builder: BatchBuilder, base_offset: i64, values: &str) -> Batch {
        let span = i32::try_from(values.len()).unwrap();
        let mut builder = builder.base_offset(base_offset).spanning(span - 1);
        for (delta, value) in (0..).zip(values.bytes()).filter(|(_, value)| *value != b'_') {
            builder.push_at(delta, 1000, None, Some(&[value]), &[]);
        }
        builder.build().unwrap()
    }
}
