//! The copy of a segment that is damaged on the leader's disk. Its batches are taken from a follower.
//!
//! Replicas have the same bytes, so the leader's indexes fit.

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt, stream};
use protocol::error::ErrorCode;
use replication::partition::Partition;
use tiered::{
    bucket::{self, SegmentUpload},
    segment::RemoteSegment,
};
use tracing::{error, warn};

use super::{Error, Result, Tiering};

const FETCH_MAX_BYTES: i32 = 4 << 20;

impl Tiering {
    /// Uploads a follower's batches in place of `local`, of which `damage` says what is wrong. The damaged file is uploaded only if no
    /// replica has a whole segment.
    pub(super) async fn upload_from_follower(
        &self,
        partition: &Partition,
        segment: &RemoteSegment,
        local: SegmentUpload,
        damage: &str,
    ) -> Result<()> {
        let name = partition.name();
        let bucket = &self.remote.bucket;
        partition.log().mark_suspect(segment.start_offset);
        let mut followers = partition.leadership().replicas.clone();
        followers.retain(|id| *id != self.host.node_id());
        let mut unavailable = None;
        for follower in followers {
            match bucket
                .upload_stream(segment, local.indexes.clone(), self.batches_of(follower, segment))
                .await
            {
                Ok(()) => {
                    warn!(partition = %name, follower, "a local segment is damaged, so a follower's was copied: {damage}");
                    return Ok(());
                }
                Err(bucket::Error::Damaged(_)) => (),
                Err(bucket::Error::Unavailable(why)) => unavailable = Some(why),
            }
        }
        if let Some(why) = unavailable {
            return Err(Error::Unavailable(format!(
                "{damage}, and a follower's segment could not be copied in its place: {why}"
            )));
        }
        // The segment's other records are still good, and without a copy the disk would fill up.
        bucket.upload(segment, local).await?;
        error!(partition = %name, "a segment is damaged on every replica, and was copied as it is: {damage}");
        Ok(())
    }

    /// Fetches the segment's batches from a follower, as a consumer does. It must be in the ISR, so that they are of this log's history.
    fn batches_of<'a>(
        &'a self,
        follower: i32,
        segment: &'a RemoteSegment,
    ) -> impl Stream<Item = Result<Bytes, bucket::Error>> + Send + 'a {
        let fetches = stream::try_unfold(segment.start_offset, move |offset| async move {
            if segment.end_offset < offset {
                return Ok(None);
            }
            let leader = self.host.leader(&segment.topic, segment.partition.index)?;
            let mut batches = leader.fetch_from(follower, offset, FETCH_MAX_BYTES).await?;
            batches.retain(|it| it.header().base_offset <= segment.end_offset);
            let next_offset = batches.last().map(|it| it.header().next_offset());
            let next_offset =
                next_offset.filter(|next| offset < *next).ok_or(ErrorCode::OffsetNotAvailable)?;
            let pieces = batches.into_iter().map(|it| Ok(it.bytes().clone()));
            Ok::<_, ErrorCode>(Some((stream::iter(pieces), next_offset)))
        });
        fetches.try_flatten().map_err(move |code: ErrorCode| {
            let why = format!("the fetch from broker {follower} failed: {code:?}");
            match code {
                ErrorCode::CorruptMessage => bucket::Error::Damaged(why),
                _ => bucket::Error::Unavailable(why),
            }
        })
    }
}
