//! A broker's coordinators, wired to the tasks that do their IO.

mod groups;
pub(crate) mod markers;
pub(crate) mod outcomes;
pub(crate) mod regex_resolver;
mod remote;
pub(crate) mod runtime;
pub(crate) mod transactions;
pub(crate) mod verification;

use std::sync::Arc;

use cluster::ClusterImage;
use console::reports::events::Kind;
use coordinator::{
    group::{
        GroupCoordinator, Task,
        rebalance::{Cause, Rebalance},
        stats::Stats,
    },
    share::{DeleteBefore, ShareCoordinator},
};
use network::task;
use protocol::topic_name;
use tracing::warn;

use self::{
    regex_resolver::RegexResolver,
    runtime::{Job, Runtime},
};
use super::{
    activity::events::Events,
    share::{Shares, persister},
};
use crate::{host::Host, process::lock};

/// Whether a client has ever looked for the coordinator of a group or of a transaction, which creates its topic.
pub(crate) fn are_in_use(image: &ClusterImage) -> bool {
    [topic_name::OFFSETS, topic_name::TRANSACTIONS].iter().any(|name| image.topic(name).is_some())
}

pub(super) fn groups(
    host: &Arc<Host>,
    stats: &Arc<Stats>,
    resolver: &RegexResolver,
    shares: &Arc<Shares>,
    events: &Arc<Events>,
) -> Arc<Runtime<GroupCoordinator>> {
    let stats = Arc::clone(stats);
    let empty = move || GroupCoordinator::counting(Arc::clone(&stats));
    let resolver = resolver.clone();
    let shares = Arc::clone(shares);
    let events = Arc::clone(events);
    let begin = move |job: Job<GroupCoordinator>| {
        let groups = Arc::clone(&job.runtime);
        let index = job.partition.name().index;
        match job.task {
            Task::Resolve(task) => {
                drop(groups.host().spawn(resolver.clone().resolve(job.runtime, index, task)))
            }
            Task::Initialize(_) => {
                drop(groups.host().spawn(persister::initialize(Arc::clone(&shares), job)))
            }
            Task::Report(rebalance) => {
                let cause = Cause::of(&rebalance.cause);
                lock(&events.starts).note_rebalance(&rebalance.group_id, cause);
                events.record(event_of(rebalance));
            }
        }
    };
    Runtime::new(topic_name::OFFSETS, Arc::clone(host), empty, begin)
}

fn event_of(rebalance: Rebalance) -> Kind {
    let member = rebalance.member.map(|it| {
        let host = it.client_host.trim_start_matches('/');
        format!("{} at {host}", it.client_id)
    });
    Kind::Rebalance {
        group: rebalance.group_id.to_string(),
        member: member.unwrap_or_default(),
        cause: rebalance.cause,
    }
}

pub(super) fn shares(host: &Arc<Host>) -> Arc<Runtime<ShareCoordinator>> {
    let begin = |job: Job<ShareCoordinator>| {
        let DeleteBefore(offset) = job.task;
        // It deletes files, which may wait for the disk.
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
    Runtime::new(topic_name::SHARE_STATE, Arc::clone(host), ShareCoordinator::default, begin)
}
