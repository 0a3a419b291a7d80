//! A broker's coordinators of groups, transactions and share groups, wired to the tasks that do their IO.

mod groups;
mod log_starts;
pub mod markers;
pub mod outcomes;
pub mod regex_resolver;
mod remote;
pub mod runtime;
pub mod share;
pub mod transactions;
pub mod verification;

use std::sync::Arc;

use cluster::ClusterImage;
use coordinator::{
    group::{GroupCoordinator, GroupTask, rebalance::Rebalance, stats::GroupStats},
    share::{DeleteBefore, ShareCoordinator},
};
use host::Host;
use network::task;
use protocol::topic_name;
use tracing::warn;

use self::{
    regex_resolver::RegexResolver,
    runtime::{CoordinatorJob, CoordinatorRuntime},
};
use crate::share::{ShareService, persister};

/// Returns whether a client has ever looked for the coordinator of a group or of a transaction, which creates its topic.
pub fn are_in_use(image: &ClusterImage) -> bool {
    [topic_name::OFFSETS, topic_name::TRANSACTIONS].iter().any(|name| image.topic(name).is_some())
}

/// Builds the group coordinator, which calls `report` for each rebalance.
pub fn groups(
    host: &Arc<Host>,
    stats: &Arc<GroupStats>,
    resolver: &RegexResolver,
    shares: &Arc<ShareService>,
    report: impl Fn(Rebalance) + Send + Sync + 'static,
) -> Arc<CoordinatorRuntime<GroupCoordinator>> {
    let stats = Arc::clone(stats);
    let empty = move || GroupCoordinator::with_stats(Arc::clone(&stats));
    let resolver = resolver.clone();
    let shares = Arc::clone(shares);
    let begin = move |job: CoordinatorJob<GroupCoordinator>| {
        let groups = Arc::clone(&job.runtime);
        let index = job.partition.name().index;
        match job.task {
            GroupTask::Resolve(task) => {
                drop(groups.host().spawn(resolver.clone().resolve(job.runtime, index, task)))
            }
            GroupTask::Initialize(_) => {
                drop(groups.host().spawn(persister::initialize(Arc::clone(&shares), job)))
            }
            GroupTask::Report(rebalance) => report(rebalance),
            GroupTask::FindLogStarts(partitions) => {
                drop(groups.host().spawn(log_starts::find(job.runtime, index, partitions)))
            }
        }
    };
    CoordinatorRuntime::new(topic_name::OFFSETS, Arc::clone(host), empty, begin)
}

pub(crate) fn shares(host: &Arc<Host>) -> Arc<CoordinatorRuntime<ShareCoordinator>> {
    let begin = |job: CoordinatorJob<ShareCoordinator>| {
        let DeleteBefore(offset) = job.task;
        // Deleting files may wait for the disk.
        drop(task::spawn_blocking(move || {
            // The snapshots that replace the deleted records must be durable first.
            let flushed = job.partition.log().flush().map_err(Into::into);
            if let Err(err) = flushed.and_then(|_| job.partition.delete_records(offset)) {
                warn!(
                    partition = %job.partition.name(), %err, "cannot delete old states of share groups"
                );
            }
        }));
    };
    CoordinatorRuntime::new(
        topic_name::SHARE_STATE,
        Arc::clone(host),
        ShareCoordinator::default,
        begin,
    )
}
