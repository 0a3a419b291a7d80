//! A broker's coordinators, wired to the tasks that do their IO.

mod groups;
pub(crate) mod markers;
pub(crate) mod regex_resolver;
mod remote;
pub(crate) mod runtime;
pub(crate) mod transactions;
pub(crate) mod verification;

use std::sync::{Arc, OnceLock, Weak};

use console::reports::events::Kind;
use coordinator::{
    group::{GroupCoordinator, Task, rebalance::Rebalance, stats::Stats},
    share::{DeleteBefore, ShareCoordinator},
    transaction::TransactionCoordinator,
};
use network::task;
use protocol::topic_name;
use tracing::warn;

use self::runtime::{Host, Job, Runtime};
use super::{Broker, share};

const LOG: &str = "sordini::broker::start::coordinators";

pub(super) fn groups(
    host: Host,
    stats: &Arc<Stats>,
    done_by: &Arc<OnceLock<Weak<Broker>>>,
) -> Runtime<GroupCoordinator> {
    let stats = Arc::clone(stats);
    let empty = move || GroupCoordinator::counting(Arc::clone(&stats));
    let done_by = Arc::clone(done_by);
    let begin = move |job: Job<GroupCoordinator>| {
        let Some(broker) = done_by.get().and_then(Weak::upgrade) else {
            return;
        };
        let index = job.partition.name().index;
        match job.task {
            Task::Resolve(task) => drop(task::spawn(regex_resolver::resolve(broker, index, task))),
            Task::Initialize(_) => drop(task::spawn(share::persister::initialize(broker, job))),
            Task::Report(rebalance) => broker.events().record(event_of(rebalance)),
        }
    };
    Runtime::new(topic_name::OFFSETS, host, empty, begin)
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

pub(super) fn transactions(
    host: Host,
    done_by: &Arc<OnceLock<Weak<Broker>>>,
) -> Runtime<TransactionCoordinator> {
    let done_by = Arc::clone(done_by);
    let begin = move |job| {
        if let Some(broker) = done_by.get().and_then(Weak::upgrade) {
            task::spawn(markers::write(broker, job));
        }
    };
    let empty = TransactionCoordinator::default;
    Runtime::new(topic_name::TRANSACTIONS, host, empty, begin)
}

pub(super) fn shares(host: Host) -> Runtime<ShareCoordinator> {
    let begin = |job: Job<ShareCoordinator>| {
        let DeleteBefore(offset) = job.task;
        // It deletes files, which may wait for the disk.
        drop(task::spawn_blocking(move || {
            if let Err(err) = job.partition.delete_records(offset) {
                warn!(
                    target: LOG,
                    partition = %job.partition.name(), %err, "cannot delete old states of share groups"
                );
            }
        }));
    };
    Runtime::new(
        topic_name::SHARE_STATE,
        host,
        ShareCoordinator::default,
        begin,
    )
}
