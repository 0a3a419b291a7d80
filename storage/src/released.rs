//! Released names that the product no longer uses. Only programs outside this workspace do.

use crate::{
    error::Error,
    log::Log,
    producers::{ProducerTable, VerificationGuard},
};

pub(crate) mod producers {
    pub use crate::producers::VerificationGuard as Standing;
    pub use crate::producers::{
        AppendOrigin as Origin, AppendVerdict as Verdict, BatchMetadata as Remembered,
        CompletedTxn as Completed, OngoingTxn as Ongoing, ProducerStateEntry as Producer,
        ProducerTable as Producers, TransactionMarker as Marker,
    };
}

impl Log {
    #[deprecated = "use `verification_guard`"]
    pub fn standing(
        &self,
        producer_id: i64,
        epoch: i16,
        bumps: bool,
        now: i64,
    ) -> Result<VerificationGuard, Error> {
        self.verification_guard(producer_id, epoch, bumps, now)
    }
}

impl ProducerTable {
    #[deprecated = "use `verification_guard`"]
    pub fn standing(&self, producer_id: i64, epoch: i16) -> VerificationGuard {
        self.verification_guard(producer_id, epoch)
    }
}

pub(crate) mod aborted {
    pub use crate::aborted::AbortedTxn as Aborted;
}

pub(crate) mod checkpoint {
    pub use crate::checkpoint::OffsetsByLog as Offsets;
}

pub(crate) mod compaction {
    pub use crate::compaction::{
        CompactionSettings as Settings, CompactionStats as Compacted, DirtyRange as Dirty,
        PaceCallback as Pace, PaceDecision as Flow,
    };
}

pub(crate) mod directory {
    pub use crate::directory::{
        FlushCallback as Flushed, FolderEntry as Found, FolderState as State,
    };
}

pub(crate) mod disk {
    pub use crate::disk::{
        DirEntry as Entry, DirectoryLock as Lock, DiskSpace as Space, OpenMode as Mode,
    };
}

pub(crate) mod epochs {
    pub use crate::epochs::LeaderEpochCache as Epochs;
}

pub(crate) mod error {
    pub use crate::error::ErrorClass as Kind;
}

pub(crate) mod index {
    pub use crate::index::IndexEntry as Entry;
}

pub(crate) mod journal {
    pub use crate::journal::{PendingSync as Appended, RecordLocation as Place};
}

pub(crate) mod log {
    pub use crate::log::{
        LogAppendInfo as Appended, LogSlice as Slice, PostponedSegment as Postponed,
        RecoveryInput as Start, ShutdownKind as Shutdown,
    };
}

pub(crate) mod properties {
    pub use crate::properties::NodeIdentity as Identity;
}

pub(crate) mod retention {
    pub use crate::retention::{DeletionReason as Reason, RetentionCandidate as Candidate};
}
