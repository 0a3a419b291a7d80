//! Compares the last batch of a copy with the source's batch at the same offsets (pure).
//!
//! Leader epochs cannot replace this: a source that was restored from a backup uses them again, for other records.

use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::Bytes;
use protocol::batch::{Batch, BatchError, BatchHeader};
use storage::log::first_gap;

/// The most bytes of records that are decompressed for a comparison. It also limits the number of digests in memory.
const RECORDS_SIZE_MAX: usize = 16 << 20;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Comparison {
    /// The batches are equal, apart from records that compaction has removed from either.
    Equal,
    /// The source no longer has enough of the batch to tell. A divergence then stays unseen.
    Gone,
    /// The logs have diverged. The text says how.
    Different(String),
}

/// `theirs` are the batches of a fetch at the base offset of `ours`, or at the source's start if that is later.
pub(super) fn compare(ours: &Batch, theirs: &[Batch]) -> Comparison {
    let own = ours.header();
    let overlapping = theirs.iter().find(|it| own.base_offset < it.header().next_offset());
    let Some(theirs) = overlapping.filter(|it| it.header().base_offset < own.next_offset()) else {
        return Comparison::Gone;
    };
    let other = theirs.header();
    let offsets = |it: &BatchHeader| (it.base_offset, it.last_offset());
    let producer = |it: &BatchHeader| {
        (
            it.producer_id,
            it.producer_epoch,
            it.base_sequence,
            it.is_transactional(),
            it.is_control(),
        )
    };
    let difference = if offsets(own) != offsets(other) {
        "other offsets"
    } else if own.crc == other.crc {
        return Comparison::Equal;
    } else if producer(own) != producer(other) {
        "another producer"
    } else {
        match have_equal_common_records(ours, theirs) {
            Ok(true) => return Comparison::Equal,
            Err(_) if [ours, theirs].into_iter().any(may_be_rewritten) => return Comparison::Gone,
            Ok(false) | Err(_) => "other records",
        }
    };
    let (first, last) = offsets(own);
    Comparison::Different(format!(
        "the copy's last batch has the offsets {first} to {last}, and the source's batch there has {difference}"
    ))
}

/// The whole batches of a response that end within the source's high watermark.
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

fn may_be_rewritten(batch: &Batch) -> bool {
    let header = batch.header();
    header.has_delete_horizon()
        || first_gap(header.base_offset, std::slice::from_ref(batch)).is_some()
}

fn have_equal_common_records(ours: &Batch, theirs: &Batch) -> Result<bool, BatchError> {
    let (ours, theirs) = (digests(ours)?, digests(theirs)?);
    Ok(theirs.iter().all(|(offset, digest)| {
        let found = ours.binary_search_by_key(offset, |(offset, _)| *offset);
        found.ok().is_none_or(|at| ours[at].1 == *digest)
    }))
}

/// The offset and a hash of each record, in order.
fn digests(batch: &Batch) -> Result<Vec<(i64, u64)>, BatchError> {
    let mut digests = Vec::new();
    batch.for_each_record(RECORDS_SIZE_MAX, |record| {
        let mut hasher = DefaultHasher::new();
        (record.timestamp, record.key, record.value).hash(&mut hasher);
        record.headers().for_each(|header| header.hash(&mut hasher));
        digests.push((record.offset, hasher.finish()));
    })?;
    Ok(digests)
}

#[cfg(test)]
pub(super) mod tests {
    use protocol::batch::BatchBuilder;

    use super::*;

    #[test]
    fn a_batch_equals_itself_and_what_compaction_has_left_of_it() {
        for (ours, theirs) in [("abc", "abc"), ("abc", "_b_"), ("a__", "abc"), ("ab_", "_bc")] {
            assert_eq!(compare(&batch(5, ours), &[batch(5, theirs)]), Comparison::Equal);
        }
    }

    #[test]
    fn any_other_batch_at_those_offsets_is_a_divergence() {
        let of_producer = build(BatchBuilder::new().producer(7, 0, 0), 5, "abc");
        for (theirs, difference) in [
            (batch(5, "abx"), "other records"),
            (batch(5, "_x_"), "other records"),
            (batch(5, "ab"), "other offsets"),
            (batch(4, "xabc"), "other offsets"),
            (batch(7, "c"), "other offsets"),
            (of_producer, "another producer"),
        ] {
            let found = compare(&batch(5, "abc"), &[theirs]);
            assert!(
                matches!(&found, Comparison::Different(it) if it.ends_with(difference)),
                "{found:?}"
            );
        }
    }

    #[test]
    fn a_batch_that_the_source_has_removed_is_gone() {
        assert_eq!(compare(&batch(5, "abc"), &[batch(8, "d")]), Comparison::Gone);
        assert_eq!(compare(&batch(5, "abc"), &[]), Comparison::Gone);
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

    /// A batch with a record for each letter. Compaction has removed each `_`.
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
