//! The lookup of log start offsets, by which the group coordinator decides whether an expired offset is still of use.

use std::{collections::BTreeSet, sync::Arc};

use coordinator::group::{GroupCoordinator, LogStarts};
use uuid::Uuid;

use crate::{
    runtime::CoordinatorRuntime,
    share::{lag, session::TopicIdPartition},
};

/// Requests the start offsets from the partitions' leaders, and passes them to the coordinator of partition `index`.
pub(crate) async fn find(
    groups: Arc<CoordinatorRuntime<GroupCoordinator>>,
    index: i32,
    partitions: BTreeSet<(Uuid, i32)>,
) {
    let places =
        partitions.into_iter().map(|(topic_id, index)| TopicIdPartition { topic_id, index });
    let extents = lag::extents(groups.host(), places.collect(), lag::REQUEST_TIMEOUT).await;
    let starts = extents.into_iter().map(|(it, extent)| ((it.topic_id, it.index), extent.start));
    let starts = LogStarts(starts.collect());
    // The next round of expiry repeats the lookup.
    let _ = groups.call_groups(index, starts).await;
}
