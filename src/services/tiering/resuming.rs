//! A leader's empty log goes on after the remote segments: its disk was replaced, or `sordini tiered restore` has added them.

use std::{ops::ControlFlow, sync::Arc};

use network::clock;
use replication::partition::Partition;
use storage::log::LogState;
use tiered::{
    bucket,
    index::Index,
    metadata::TOPIC,
    segment::{PartitionId, Segment, State},
};
use tracing::warn;

use super::{Error, Tiering, id_of};

const LOG: &str = "sordini::broker::tiering";

impl Tiering {
    /// Does nothing unless this broker leads an empty log. A log that has remote segments stays held while the bucket is unavailable.
    pub(super) async fn resume(&self, partition: &Arc<Partition>) -> Result<(), Error> {
        let Some(leader_epoch) = partition.leads_empty() else {
            return Ok(());
        };
        let found = self.finished_segments(id_of(partition)).await;
        let Ok(Some((first_end, last))) = found else {
            // Most empty logs have replaced none, so they wait no longer than one read of the metadata may take.
            partition.release();
            return found.map(drop);
        };
        if Some(leader_epoch) < last.epoch_at(last.end_offset) {
            return Err(Error::Unavailable(format!(
                "the log is empty, and its remote segments have a later leader epoch than {leader_epoch}: the cluster's metadata may be an old \
                 copy. See `sordini metadata recover`"
            )));
        }
        let files = self.remote.bucket.aux_state(&last).await;
        if let Err(bucket::Error::Damaged(_)) = files {
            partition.release();
        }
        let files = files?;
        let state = LogState {
            offset: last.next_offset(),
            leader_epochs: files.leader_epochs,
            producer_snapshot: files.producer_snapshot,
        };
        // The epochs begin at the former start offset, unless some were lost. So they must not decide that a segment is deleted.
        let start = state
            .start_offset()
            .filter(|start| *start <= first_end)
            .unwrap_or(0);
        let partition = Arc::clone(partition);
        self.blocking(move || {
            let aborted = partition.resume(leader_epoch, start, &state, clock::now())?;
            warn!(
                target: LOG,
                partition = %partition.name(),
                offset = state.offset,
                aborted_transactions = aborted,
                "the log was empty, and goes on after its remote segments. Records that had no copy are missing"
            );
            Ok(())
        })
        .await
    }

    async fn finished_segments(&self, id: PartitionId) -> Result<Option<(i64, Segment)>, Error> {
        if self.host.image().topic(TOPIC).is_none() {
            return Ok(None);
        }
        let index = self.current_index(id).await?;
        self.blocking(move || first_and_last(&index, id)).await
    }
}

/// The end offset of the first finished segment, and the last one of the latest leader.
fn first_and_last(index: &Index, id: PartitionId) -> Result<Option<(i64, Segment)>, Error> {
    let mut found: Option<(i64, Segment)> = None;
    let last_epoch = |it: &Segment| it.epoch_at(it.end_offset);
    index.scan(id, 0, |segment| {
        if segment.state == State::CopyFinished {
            match &mut found {
                None => found = Some((segment.end_offset, segment)),
                Some((_, last)) if last_epoch(last) <= last_epoch(&segment) => *last = segment,
                Some(_) => (),
            }
        }
        ControlFlow::Continue(())
    })?;
    Ok(found)
}
