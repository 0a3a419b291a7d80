//! The [histories](crate::history) of a partition's segments, with the reads that tell them apart.

use std::{cmp::Reverse, collections::HashSet};

use protocol::batch::BatchHeader;

use super::{Bucket, Error, Result, indexes, manifest::IndexFile};
use crate::{
    history::{self, LogHistory},
    segment::RemoteSegment,
};

impl Bucket {
    /// Returns the histories of one partition's finished segments, the one with the latest upload first. Damage is no error: leader epochs
    /// alone then decide.
    pub async fn histories(&self, segments: &[RemoteSegment]) -> Result<Vec<LogHistory>> {
        let mut conflicts = Vec::new();
        for overlap in history::overlaps(segments) {
            let [one, other] = overlap.segments;
            let one = self.batch_at(one, overlap.offset).await?;
            let other = self.batch_at(other, overlap.offset).await?;
            conflicts
                .extend((history::is_same_batch(one, other) == Some(false)).then_some(overlap));
        }
        let mut histories = Vec::new();
        let mut assigned = HashSet::new();
        while let Some(last) =
            history::newest(segments.iter().filter(|it| !assigned.contains(&it.id)))
        {
            let epoch_file = indexes::uncached(&self.0, last, IndexFile::LeaderEpochs).await;
            let epoch_file = unless_damaged(self.0.forget_if_damaged(last, epoch_file))?;
            let history =
                LogHistory::of(last, segments, &conflicts, &epoch_file.unwrap_or_default());
            assigned.extend(history.whole().chain([last]).map(|it| it.id));
            histories.push(history);
        }
        histories.sort_by_key(|it| Reverse(it.last.event_timestamp_ms));
        Ok(histories)
    }

    /// Returns the header of the batch that holds `offset` or follows it, or `None` if the segment has none or is damaged there.
    pub async fn batch_at(
        &self,
        segment: &RemoteSegment,
        offset: i64,
    ) -> Result<Option<BatchHeader>> {
        let bytes = unless_damaged(self.read(segment, offset, i64::MAX, 1).await)?;
        Ok(bytes.and_then(|it| BatchHeader::parse(&it).ok()))
    }
}

fn unless_damaged<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(Error::Damaged(_)) => Ok(None),
        result => result.map(Some),
    }
}
