//! The decisions that wait for [handovers](crate::decisions::handovers).
//!
//! They are kept in memory only. If another controller becomes active, their callers repeat them there.

use std::sync::Arc;

use network::task;
use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};
use tracing::{info, warn};

use super::Controller;
use crate::{
    decisions::{
        Decision, DecisionContext,
        handovers::{self, ByLeader, PartitionIds, TIMEOUT},
    },
    error::Error,
};

/// The handovers that decisions wait for, or rely on while they are committed.
pub(super) type Handovers = watch::Sender<Vec<Arc<Handover>>>;

/// The partitions that one decision takes from one leader.
pub(super) struct Handover {
    leader: i32,
    partitions: PartitionIds,
    /// The subset of `partitions` that the leader has reported as drained.
    drained: watch::Sender<PartitionIds>,
}

/// A guard that keeps a handover in the list. The leader holds back its writes until the guard is dropped.
struct HandoverGuard {
    handover: Arc<Handover>,
    list: Handovers,
}

impl Controller {
    /// Works like [`Self::propose`], but the leaders that the decision replaces hand their partitions over first. `decide` may run several
    /// times. After the timeout it must leave out the changes that [`handovers::allows`] rejects, unless they are forced.
    pub(super) async fn propose_with_handovers<T: Send + 'static>(
        &self,
        decide: impl Fn(&mut DecisionContext<'_>) -> Decision<T> + Send + Sync + 'static,
    ) -> Result<T, Error> {
        let controller = self.clone();
        // A decision is made even if its caller stops waiting.
        let decided = task::spawn(async move { controller.hand_over_and_propose(decide).await });
        decided.await.unwrap_or(Err(Error::Stopped))
    }

    async fn hand_over_and_propose<T: Send + 'static>(
        &self,
        decide: impl Fn(&mut DecisionContext<'_>) -> Decision<T> + Send + Sync + 'static,
    ) -> Result<T, Error> {
        let decide = Arc::new(decide);
        let deadline = Instant::now() + TIMEOUT;
        let mut guards: Vec<HandoverGuard> = Vec::new();
        loop {
            let decide = Arc::clone(&decide);
            let list = self.shared.handovers.clone();
            let drained = drained_by_leader(&guards);
            let is_late = !guards.is_empty() && deadline <= Instant::now();
            let attempt = self.propose(move |ctx| {
                let mut ctx = DecisionContext {
                    rng: &mut *ctx.rng,
                    drained: is_late.then_some(&drained),
                    ..*ctx
                };
                let (records, response) = decide(&mut ctx).into_parts();
                let needed = handovers::needed_by(ctx.image, &records, &drained);
                if needed.is_empty() || is_late {
                    warn_of_forced_elections(&needed);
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

    /// Takes a leader's report that it has drained these partitions. Returns the partitions whose writes it must hold back, and waits until
    /// those differ from the drained ones. An empty report has no effect, and does not wait.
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
                    let reported = handover.partitions.intersection(drained);
                    handover.drained.send_modify(|known| known.extend(reported));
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
        let mut drained = self.drained.subscribe();
        let all = drained.wait_for(|it| it.len() == self.partitions.len());
        if timeout_at(deadline, all).await.is_err() {
            info!(
                broker = self.leader,
                partitions = self.partitions.len() - self.drained.borrow().len(),
                "a leader has not reported within {} ms that its followers have caught up. It keeps these partitions unless it stops",
                TIMEOUT.as_millis()
            );
        }
    }
}

impl HandoverGuard {
    fn new(list: &Handovers, leader: i32, partitions: PartitionIds) -> Self {
        let handover = Arc::new(Handover { leader, partitions, drained: watch::Sender::default() });
        list.send_modify(|all| all.push(Arc::clone(&handover)));
        Self { handover, list: list.clone() }
    }
}

impl Drop for HandoverGuard {
    fn drop(&mut self) {
        self.list.send_modify(|all| all.retain(|it| !Arc::ptr_eq(it, &self.handover)));
    }
}

fn drained_by_leader(guards: &[HandoverGuard]) -> ByLeader {
    let mut drained = ByLeader::new();
    for HandoverGuard { handover, .. } in guards {
        drained.entry(handover.leader).or_default().extend(handover.drained.borrow().iter());
    }
    drained
}

fn warn_of_forced_elections(undrained: &ByLeader) {
    for (&broker, partitions) in undrained {
        warn!(
            broker,
            partitions = partitions.len(),
            "a leader stops before its followers have caught up, so records that it has acknowledged with acks=1 may be lost"
        );
    }
}
