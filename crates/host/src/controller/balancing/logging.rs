//! The messages that the balancer writes to the node's log.

use std::time::{Duration, Instant};

use balancer::{BalancerActions, status::BalancerStatus, tasks::TaskUpdate};
use cluster::ClusterImage;
use tracing::{info, warn};

/// Obstacles that last are repeated after this time. Others are logged at most once in a tenth of it.
const REPEAT: Duration = Duration::from_secs(600);

/// The obstacles that were logged last, and when.
#[derive(Default)]
pub(super) struct LoggedObstacles(Option<(Vec<String>, Instant)>);

impl LoggedObstacles {
    pub(super) fn status(&mut self, status: &BalancerStatus) {
        let is_due = |(logged, at): &(Vec<String>, Instant)| {
            if *logged == status.obstacles {
                REPEAT <= at.elapsed()
            } else {
                REPEAT / 10 <= at.elapsed()
            }
        };
        if !status.obstacles.is_empty() && self.0.as_ref().is_none_or(is_due) {
            for obstacle in &status.obstacles {
                warn!("{obstacle}");
            }
            self.0 = Some((status.obstacles.clone(), Instant::now()));
        }
    }
}

/// Logs the actions that were carried out. `image` is from before them.
pub(super) fn actions(image: &ClusterImage, done: &BalancerActions) {
    let name = |id| image.topic_by_id(id).map(|it| &*it.name);
    for started in &done.start {
        let partition = format!("{}-{}", started.topic, started.index);
        let reason = started.reason;
        let from = &started.before;
        let to = &started.after;
        let size_bytes = started.size_bytes;
        info!(partition, ?from, ?to, %reason, size_bytes, "the balancer moves a partition");
    }
    for (id, index) in &done.cancel {
        let partition = name(*id).map(|topic| format!("{topic}-{index}"));
        info!(partition, "the balancer has cancelled a move");
    }
    for update in &done.updates {
        match update {
            TaskUpdate::Balance(false) => info!("the balancing has ended"),
            TaskUpdate::Factor(id, None) => {
                info!(topic = name(*id), "the change of a replication factor has ended")
            }
            _ => (),
        }
    }
    for broker in &done.unregister {
        info!(broker, "a decommissioned broker is empty and has stopped, so it is unregistered");
    }
}
