//! Mirrors: copies of another cluster's topics, with equal offsets.
//!
//! 1. A copy is an ordinary partition with one unusual producer. Its leader reads the [`source`] as a consumer does, and appends the
//!    batches at their own offsets ([`copying`]).
//! 2. A mirror never truncates. If the [`comparison`] finds that the logs have diverged, the partition stops and says so.
//! 3. The offsets of groups and the deletions never overtake the records ([`rounds`]).
//! 4. A copy gets the source's [`topic_settings`] before the records that they govern.
//!
//! A broker that has no mirror only waits for the first one.

mod comparison;
mod copying;
mod credentials;
pub mod nodes;
mod operations;
mod rounds;
mod source;
mod topic_settings;

use std::sync::Arc;

use client::mirrors::PartitionProgress;
use coordinator::group::GroupCoordinator;
use coordinators::{runtime::CoordinatorRuntime, share::ShareService};
use futures_util::future::BoxFuture;
use host::Host;

use self::{copying::MirrorCopiers, rounds::MirrorRounds};

/// The service that runs this broker's part of all mirrors.
pub struct Mirrors {
    host: Arc<Host>,
    copying: MirrorCopiers,
    rounds: MirrorRounds,
}

impl Mirrors {
    pub fn new(
        host: &Arc<Host>,
        groups: &Arc<CoordinatorRuntime<GroupCoordinator>>,
        shares: &Arc<ShareService>,
    ) -> Self {
        Self {
            host: Arc::clone(host),
            copying: MirrorCopiers::new(host),
            rounds: MirrorRounds::new(groups, shares),
        }
    }

    /// Copies into the partitions that this broker leads. Never returns.
    pub fn copy(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.copying.run().await;
        })
    }

    /// Reports the partitions of a mirror that this broker leads, including the stopped ones.
    pub fn progress(&self, mirror: &str) -> Vec<PartitionProgress> {
        self.copying.progress(mirror)
    }
}
