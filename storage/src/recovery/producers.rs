//! Loads the producer state of a log from the newest usable snapshot and the batches after it.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::{Arc, atomic::Ordering},
};

use protocol::batch::Batch;

use super::SNAPSHOT_SUFFIX;
use crate::{
    aborted::AbortedTxn,
    batch_walk::BatchWalk,
    config::LogSettings,
    error::Error,
    files::{LogFolder, file_name, read_small},
    producers::{ProducerControl, ProducerTable},
    segment::Segment,
};

/// Returns the producer state at `end_offset`. Aborted transactions that end in the replayed batches are added to their index, in case a
/// crash has lost them.
pub(crate) fn load_producers(
    folder: &LogFolder,
    segments: &BTreeMap<i64, Arc<Segment>>,
    snapshots: &mut BTreeSet<i64>,
    end_offset: i64,
    settings: &LogSettings,
    now: i64,
) -> Result<ProducerTable, Error> {
    let mut producers = ProducerTable::default();
    // Batches below the log start offset count too, because their producers continue after DeleteRecords.
    let mut from = segments.keys().next().copied().unwrap_or(end_offset);
    while let Some(offset) = snapshots.range(..=end_offset).next_back().copied() {
        let path = folder.path(&file_name(offset, SNAPSHOT_SUFFIX));
        let read = read_small(folder.disk(), &path);
        let bytes = folder.volume.check_io("read", &path, read)?.unwrap_or_default();
        match ProducerTable::decode(&bytes) {
            Ok(decoded) => {
                producers = decoded;
                from = offset;
                break;
            }
            Err(reason) => {
                tracing::warn!(path = %path.display(), reason, "cannot use producer snapshot");
                folder.remove(&file_name(offset, SNAPSHOT_SUFFIX))?;
                snapshots.remove(&offset);
            }
        }
    }
    // Producers expire before the replay. Batches do not say when they were appended, so those of the replay count as appended now.
    producers.expire(settings.producer_id_expiration_ms, now);
    let floor = segments.range(..=from).next_back().map_or(from, |(base_offset, _)| *base_offset);
    for segment in segments.range(floor..).map(|(_, segment)| segment) {
        if end_offset <= from.max(segment.base_offset) {
            break;
        }
        // The index is synced here, because the segment may lie below the recovery point, where no later flush reaches.
        let created = replay(segment, from..end_offset, &mut producers, settings, now)?;
        segment.sync_aborted()?;
        if created {
            folder.sync_dir()?;
        }
    }
    Ok(producers)
}

/// Applies the batches of a segment that end within `offsets`. Returns whether an index of aborted transactions was created.
///
/// Damaged batches are skipped, so that the producers of the other batches can continue.
fn replay(
    segment: &Segment,
    offsets: Range<i64>,
    producers: &mut ProducerTable,
    settings: &LogSettings,
    now: i64,
) -> Result<bool, Error> {
    let size = segment.size();
    segment.was_replayed_for_producers.store(true, Ordering::Relaxed);
    let start = match segment.locate(offsets.start, size) {
        Ok(Some(located)) => located.position,
        Ok(None) => return Ok(false),
        Err(Error::Corrupt { position, .. }) => position,
        Err(err) => return Err(err),
    };
    let mut created = false;
    segment.walk(start, size, 4096, |walk| {
        let skip_damage = |walk: &mut BatchWalk<'_>| {
            let position = walk.skip_damage()?;
            segment.folder.mark_suspect(segment.base_offset);
            tracing::warn!(
                path = %segment.log.path(&segment.folder).display(),
                position,
                "damaged records: if a transaction ended here, it counts as open until its producer ends another one"
            );
            Ok::<_, Error>(())
        };
        loop {
            let (at, header) = match walk.next() {
                Ok(Some(next)) => next,
                Ok(None) => return Ok(created),
                Err(Error::Corrupt { .. }) => {
                    skip_damage(walk)?;
                    continue;
                }
                Err(err) => return Err(err),
            };
            if offsets.end <= header.last_offset() {
                continue;
            }
            let control = if header.is_control() {
                let bytes = bytes::Bytes::copy_from_slice(walk.batch(at, header.size)?);
                match Batch::parse(bytes) {
                    Ok(batch) => ProducerControl::of(&batch)?,
                    Err(_) => {
                        skip_damage(walk)?;
                        continue;
                    }
                }
            } else {
                None
            };
            let completed = producers.apply_batch(&header, control, settings.mirror_stop_epoch, now);
            if let Some(completed) = completed
                && !completed.commit
            {
                created |= segment.add_aborted(&AbortedTxn::from(completed))?;
            }
        }
    })
}
