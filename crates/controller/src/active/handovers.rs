//! The decisions that wait for [handovers](crate::decisions::handovers).
//!
//! They are kept in memory only. If another controller becomes active, their callers repeat them there.

use std::sync::Arc;

use network::task;
use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};
use tracing::warn;

use super::Controller;
use crate::{
    decisions::{
        Context, Decision,
        handovers::{self, PartitionIds, TIMEOUT},
    },
    error::Error,
};

/// The handovers that decisions wait for, or rely on while they are committed.
pub(super) type Handovers = watch::Sender<Vec<Arc<Handover>>>;

/// The partitions that one decision takes from one leader.
pub(super) struct Handover {
    leader: i32,
    partitions: PartitionIds,
    is_drained: watch::Sender<bool>,
}

/// Keeps a handover in the list. The leader holds back its writes until this is dropped.
struct HandoverGuard {
    handover: Arc<Handover>,
    list: Handovers,
}

impl Controller {
    /// Works like [`Self::propose`], but the leaders that the decision replaces hand their partitions over first. `decide` may run several
    /// times.
    pub(super) async fn propose_with_handovers<T: Send + 'static>(
        &self,
        decide: impl Fn(&mut Context<'_>) -> Decision<T> + Send + Sync + 'static,
    ) -> Result<T, Error> {
        let controller = self.clone();
        // A decision is made even if its caller stops waiting.
        let decided = task::spawn(async move { controller.hand_over_and_propose(decide).await });
        decided.await.unwrap_or(Err(Error::Stopped))
    }

    async fn hand_over_and_propose<T: Send + 'static>(
        &self,
        decide: impl Fn(&mut Context<'_>) -> Decision<T> + Send + Sync + 'static,
    ) -> Result<T, Error> {
        let decide = Arc::new(decide);
        let deadline = Instant::now() + TIMEOUT;
        let mut guards: Vec<HandoverGuard> = Vec::new();
        loop {
            let decide = Arc::clone(&decide);
            let list = self.shared.handovers.clone();
            let held: Vec<_> = guards.iter().map(|it| Arc::clone(&it.handover)).collect();
            let is_late = !held.is_empty() && deadline <= Instant::now();
            let attempt = self.propose(move |ctx| {
                let (records, response) = decide(ctx).into_parts();
                let mut needed = handovers::needed_by(ctx.image, &records);
                needed.retain(|leader, partitions| {
                    let is_held = |it: &Arc<Handover>| {
                        it.leader == *leader && partitions.is_subset(&it.partitions)
                    };
                    !is_late && !held.iter().any(is_held)
                });
                if needed.is_empty() {
                    return Decision::new(records, Ok(response));
                }
                let wake = |id: &i32| handovers::wake(ctx.image, *id);
                let records = needed.keys().filter_map(wake).collect();
                // The handovers are listed before the records are committed, so a broker that wakes finds them.
                let begin = |(leader, partitions)| HandoverGuard::new(&list, leader, partitions);
                Decision::new(records, Err(Vec::from_iter(needed.into_iter().map(begin))))
            });
            let begun = match attempt.await? {
                Ok(response) => return Ok(response),
                Err(begun) => begun,
            };
            for guard in &begun {
                guard.handover.wait_until_drained(deadline).await;
            }
            guards.extend(begun);
        }
    }

    /// Takes a leader's report that it has drained these partitions. Returns the partitions that it must hold from now on, as soon as
    /// they are other ones.
    pub async fn exchange_handovers(
        &self,
        leader: i32,
        drained: &PartitionIds,
    ) -> Result<PartitionIds, Error> {
        if !self.is_active() {
            return Err(Error::NotController { leader: None });
        }
        let mut list = self.shared.handovers.subscribe();
        loop {
            let mut wanted = PartitionIds::new();
            for handover in list.borrow_and_update().iter() {
                if handover.leader == leader {
                    wanted.extend(&handover.partitions);
                    if handover.partitions.is_subset(drained) {
                        handover.is_drained.send_replace(true);
                    }
                }
            }
            if wanted.is_empty() || wanted != *drained {
                return Ok(wanted);
            }
            list.changed().await.map_err(|_| Error::Stopped)?;
        }
    }
}

impl Handover {
    async fn wait_until_drained(&self, deadline: Instant) {
        let mut is_drained = self.is_drained.subscribe();
        let drained = timeout_at(deadline, is_drained.wait_for(|it| *it)).await;
        if drained.is_err() {
            warn!(
                broker = self.leader,
                partitions = self.partitions.len(),
                "a leader has not reported within {} ms that its followers have caught up. It is replaced all the same, so records that \
                 it has acknowledged with acks=1 may be lost",
                TIMEOUT.as_millis()
            );
        }
    }
}

impl HandoverGuard {
    fn new(list: &Handovers, leader: i32, partitions: PartitionIds) -> Self {
        let handover =
            Arc::new(Handover { leader, partitions, is_drained: watch::Sender::new(false) });
        list.send_modify(|all| all.push(Arc::clone(&handover)));
        Self { handover, list: list.clone() }
    }
}

impl Drop for HandoverGuard {
    fn drop(&mut self) {
        self.list.send_modify(|all| all.retain(|it| !Arc::ptr_eq(it, &self.handover)));
    }
}
