//! Whether a mirror copies a partition, has stopped copying it, or has never copied it.
//!
//! This phase changes only together with the leader epoch, under the partition's lock. A reader takes no lock.

use std::sync::atomic::{AtomicBool, AtomicI32, Ordering::SeqCst};

use cluster::{ClusterImage, mirrors::MirrorState};
use storage::config::LogSettings;
use uuid::Uuid;

/// The value of `stop_epoch` unless the partition is stopped.
const NOT_STOPPED: i32 = -1;

/// The state of a partition's mirror, as the cluster image has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MirrorPhase {
    /// No mirror has ever copied the topic.
    Unmirrored,
    /// Only the mirror may append to the log.
    Mirroring,
    /// The stop began this leader epoch. The epoch is 0 for a partition that was added afterwards, and so has no copied batches.
    Stopped { leader_epoch: i32 },
}

impl MirrorPhase {
    pub(crate) fn of(image: &ClusterImage, topic_id: Uuid, index: i32) -> Self {
        match image.mirrored_topic(topic_id).map(|topic| topic.state) {
            None => Self::Unmirrored,
            Some(MirrorState::Mirroring) => Self::Mirroring,
            Some(MirrorState::Stopped { leader_epoch, partition_count, .. }) => Self::Stopped {
                leader_epoch: if index < partition_count { leader_epoch } else { 0 },
            },
        }
    }

    /// Returns `settings` with the two fields that tell a log about its mirror.
    pub(super) fn applied_to(self, settings: &LogSettings) -> LogSettings {
        LogSettings {
            is_mirrored: self == Self::Mirroring,
            mirror_stop_epoch: self.stop_epoch(),
            ..settings.clone()
        }
    }

    pub(super) fn stop_epoch(self) -> Option<i32> {
        match self {
            Self::Stopped { leader_epoch } => Some(leader_epoch),
            Self::Unmirrored | Self::Mirroring => None,
        }
    }
}

/// The phase that a partition has applied last, and whether its log may lack the [seal](super::seal).
#[derive(Debug)]
pub(super) struct MirrorStatus {
    is_mirroring: AtomicBool,
    stop_epoch: AtomicI32,
    /// This broker has not looked for copied open transactions since the leader epoch began. Only a leader looks for them.
    is_seal_due: AtomicBool,
}

impl MirrorStatus {
    pub(super) fn new() -> Self {
        Self {
            is_mirroring: AtomicBool::new(false),
            stop_epoch: AtomicI32::new(NOT_STOPPED),
            is_seal_due: AtomicBool::new(false),
        }
    }

    pub(super) fn phase(&self) -> MirrorPhase {
        match self.stop_epoch.load(SeqCst) {
            NOT_STOPPED if self.is_mirroring() => MirrorPhase::Mirroring,
            NOT_STOPPED => MirrorPhase::Unmirrored,
            leader_epoch => MirrorPhase::Stopped { leader_epoch },
        }
    }

    /// Begins a leader epoch in `phase`. The seal is due again, because a truncation may have taken it.
    pub(super) fn begin_epoch(&self, phase: MirrorPhase) {
        let stop_epoch = phase.stop_epoch().unwrap_or(NOT_STOPPED);
        // The flag comes first, so that no reader sees a new stop as sealed.
        self.is_seal_due.store(0 < stop_epoch, SeqCst);
        self.stop_epoch.store(stop_epoch, SeqCst);
        self.is_mirroring.store(phase == MirrorPhase::Mirroring, SeqCst);
    }

    pub(super) fn is_mirroring(&self) -> bool {
        self.is_mirroring.load(SeqCst)
    }

    pub(super) fn is_seal_due(&self) -> bool {
        self.is_seal_due.load(SeqCst)
    }

    pub(super) fn is_sealed(&self) -> bool {
        self.stop_epoch.load(SeqCst) != NOT_STOPPED && !self.is_seal_due.load(SeqCst)
    }

    pub(super) fn note_sealed(&self) {
        self.is_seal_due.store(false, SeqCst);
    }
}
