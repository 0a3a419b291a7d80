//! The rounds of a mirror, which copy the offsets of groups and the start offsets, and never ahead of the records.
//!
//! Suppose that a job reads A and writes B. If its offset in A arrived before its output in B, a failover would lose that output. An early
//! start offset in A would lose it too. The broker that coordinates a group of the mirror's name therefore repeats these steps:
//!
//! 1. Read the source's start offsets. The time of this step becomes the *recovery point*.
//! 2. Read the offsets of its groups ([`source_groups`]), and check that none lacks a coordinator ([`source_coordinators`]).
//! 3. Read the metadata from every broker ([`topology`]). Begin again if this cluster lacks a topic or a partition ([`discovery`]).
//! 4. Read the high watermarks, and then copy the settings.
//! 5. Wait until our last stable offsets have reached them, and each partition has been compared in the source's epoch ([`round`]).
//! 6. Commit the offsets, and then raise our start offsets ([`commits`]).
//!
//! No partition is left out and no offset is clamped, so one partition that cannot be copied holds the recovery point of its whole mirror.
//! Two brokers may run the rounds during an election. That can repeat work and cannot skip any, since each waits for the records.
//!
//! A source hides what the mirror's user may not describe. Each group or topic that may be missing for that reason ([`permissions`]), and
//! each group that is in use here, is named in a warning and keeps a drain from ending.

pub(super) mod commits;
mod discovery;
pub(super) mod name_scope;
pub(super) mod permissions;
pub(super) mod reader;
pub(super) mod round;
mod runner;
mod source_coordinators;
pub(super) mod source_groups;
mod topology;

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use client::mirrors::RoundStatus;
use cluster::{ClusterImage, mirrors::Mirror};
use coordinator::group::GroupCoordinator;
use coordinators::{runtime::CoordinatorRuntime, share::ShareService};
use futures_util::{StreamExt, future::BoxFuture, stream::FuturesUnordered};
use host::{Host, request::audit};
use parking_lot::Mutex;
use protocol::topic_name::OFFSETS;
use tokio::time::sleep;
use uuid::Uuid;

use self::runner::RoundRunner;
use super::{
    Mirrors,
    nodes::{self, ReportMirrorRounds},
};

/// The pause between two attempts to create `__consumer_offsets`.
const CREATION_BACKOFF: Duration = Duration::from_secs(5);

/// A drain counts as under way for so long after it has queried the status.
const DRAIN_QUERY_VALIDITY: Duration = Duration::from_secs(5);

/// This broker's part in the rounds of all mirrors.
pub(super) struct MirrorRounds {
    groups: Arc<CoordinatorRuntime<GroupCoordinator>>,
    shares: Arc<ShareService>,
    /// The mirrors whose rounds run on this broker, by name.
    runs: Arc<Mutex<BTreeMap<String, MirrorRun>>>,
}

/// The state that a mirror's runner shares with the operator's calls.
#[derive(Default)]
struct MirrorRun {
    status: RoundStatus,
    drain_queried_at: Option<Instant>,
}

impl MirrorRounds {
    pub(super) fn new(
        groups: &Arc<CoordinatorRuntime<GroupCoordinator>>,
        shares: &Arc<ShareService>,
    ) -> Self {
        Self { groups: Arc::clone(groups), shares: Arc::clone(shares), runs: Arc::default() }
    }

    /// Returns `None` unless the mirror's rounds run on this broker.
    pub(super) fn report(&self, call: &ReportMirrorRounds) -> Option<RoundStatus> {
        let mut runs = self.runs.lock();
        let run = runs.get_mut(&call.mirror)?;
        if call.is_draining {
            run.drain_queried_at = Some(Instant::now());
        }
        Some(run.status.clone())
    }

    fn is_draining(&self, mirror: &str) -> bool {
        let queried_at = self.runs.lock().get(mirror).and_then(|it| it.drain_queried_at);
        queried_at.is_some_and(|it| it.elapsed() < DRAIN_QUERY_VALIDITY)
    }

    fn belong_here(&self, mirror: &str) -> bool {
        self.groups.leader_of(mirror).is_some_and(|it| it.is_local())
    }
}

impl Mirrors {
    /// Returns the mirrors whose rounds run on this broker, each with its recovery point in ms since the epoch.
    pub fn recovery_points(&self) -> Vec<(String, Option<i64>)> {
        let runs = self.rounds.runs.lock();
        runs.iter().map(|(name, it)| (name.clone(), it.status.recovery_point_ms)).collect()
    }

    /// Runs the rounds of the mirrors that this broker coordinates, for as long as the node runs.
    pub fn run_rounds(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let mut images = self.host.router().watch_image();
            let mut runs = FuturesUnordered::new();
            loop {
                let image = Arc::clone(&images.borrow_and_update());
                for mirror in image.mirrors().filter(|it| self.rounds.belong_here(&it.name)) {
                    self.rounds.runs.lock().entry(mirror.name.clone()).or_insert_with(|| {
                        runs.push(self.run_rounds_of(Arc::clone(mirror)));
                        let recovery_point_ms = mirror.recovery_point_ms;
                        let status = RoundStatus {
                            run_id: Uuid::new_v4(),
                            recovery_point_ms,
                            ..RoundStatus::default()
                        };
                        MirrorRun { status, drain_queried_at: None }
                    });
                }
                let lacks_coordinators = image.has_mirrors() && image.topic(OFFSETS).is_none();
                if lacks_coordinators {
                    self.host.create_missing(vec![OFFSETS.to_owned()], audit::component("broker"));
                }
                drop(image);
                tokio::select! {
                    changed = images.changed() => if changed.is_err() { return },
                    Some(()) = runs.next() => (),
                    () = sleep(CREATION_BACKOFF), if lacks_coordinators => (),
                }
            }
        })
    }

    /// Returns when another broker takes over, or when the mirror is deleted, gets a new connection or loses its recovery point. A start
    /// clears that point if nothing was being copied.
    async fn run_rounds_of(&self, mirror: Arc<Mirror>) {
        let mut stored_ms = mirror.recovery_point_ms;
        let has_ended = |image: &ClusterImage| {
            let Some(now) = image.mirror(&mirror.name) else {
                return true;
            };
            let is_cleared =
                now.recovery_point_ms < std::mem::replace(&mut stored_ms, now.recovery_point_ms);
            is_cleared
                || now.connection != mirror.connection
                || !self.rounds.belong_here(&mirror.name)
        };
        tokio::select! {
            biased;
            () = wait_for_image(&self.host, has_ended) => (),
            () = RoundRunner::new(self, &mirror.name).run() => (),
        }
        self.rounds.runs.lock().remove(&mirror.name);
    }

    /// Queries the broker that runs a mirror's rounds. Without that broker, the status has the recovery point that was last stored.
    pub(crate) async fn round_status(&self, mirror: &str) -> RoundStatus {
        self.query_rounds(
            mirror,
            ReportMirrorRounds { mirror: mirror.to_owned(), is_draining: false },
        )
        .await
    }

    /// Works like [`Self::round_status`], and tells the rounds that a drain waits for them.
    pub(crate) async fn round_status_for_drain(&self, mirror: &str) -> RoundStatus {
        self.query_rounds(
            mirror,
            ReportMirrorRounds { mirror: mirror.to_owned(), is_draining: true },
        )
        .await
    }

    async fn query_rounds(&self, mirror: &str, call: ReportMirrorRounds) -> RoundStatus {
        let reported = match self.rounds.groups.leader_of(mirror).map(|it| it.id) {
            Some(id) if id == self.host.node_id() => Ok(self.rounds.report(&call)),
            Some(id) => nodes::call(self, id, call).await.map_err(|refusal| refusal.to_string()),
            None => Err(format!(
                "No broker runs the rounds, because {OFFSETS} is missing or has no leader."
            )),
        };
        let reported =
            reported.and_then(|it| it.ok_or_else(|| "The rounds have not begun.".to_owned()));
        reported.unwrap_or_else(|why| RoundStatus {
            recovery_point_ms: self.host.image().mirror(mirror).and_then(|it| it.recovery_point_ms),
            obstacle: Some(why),
            ..RoundStatus::default()
        })
    }
}

/// Waits for an image that `is_reached` accepts. That function runs without the lock of the images, so it may use the host.
async fn wait_for_image(host: &Host, mut is_reached: impl FnMut(&ClusterImage) -> bool) {
    let mut images = host.router().watch_image();
    loop {
        let image = Arc::clone(&images.borrow_and_update());
        if is_reached(&image) {
            return;
        }
        drop(image);
        if images.changed().await.is_err() {
            // The node stops, and drops this task.
            return std::future::pending().await;
        }
    }
}
