//! Released names that the product no longer uses. Only programs outside this workspace do.

use std::{path::Path, sync::Arc};

use protocol::batch::BatchHeader;

use self::config::Config;
use crate::{
    checkpoint::OffsetsByLog,
    compaction::DirtyRange,
    directory::Directory,
    disk::Disk,
    error::Error,
    journal::{Journal, PendingSync},
    log::{Log, LogSlice, PostponedSegment, RecoveryInput},
    producers::{ProducerTable, VerificationGuard},
};

pub(crate) mod config {
    use crate::config::{LogSettings, Tiering};

    /// Defines `Config` with these fields, and its conversions.
    macro_rules! released_config {
        ($($field:ident: $type:ty,)*) => {
            /// The topic settings that apply to a log. The fields and their defaults are Kafka's keys, with underscores for dots.
            ///
            /// `delete` and `compact` say what `cleanup.policy` contains. `tiering` is `Some` if the older part of the log may be in
            /// remote storage. Each field means the same as in the product's `LogSettings`, whose newer fields keep their defaults.
            #[derive(Debug, Clone, PartialEq)]
            pub struct Config {
                $(pub $field: $type,)*
            }

            impl From<Config> for LogSettings {
                #[allow(clippy::needless_update, reason = "`LogSettings` may get new fields")]
                fn from(config: Config) -> Self {
                    Self { $($field: config.$field,)* ..Self::default() }
                }
            }

            impl From<&LogSettings> for Config {
                fn from(settings: &LogSettings) -> Self {
                    Self { $($field: settings.$field,)* }
                }
            }
        };
    }

    released_config! {
        segment_bytes: u32,
        segment_ms: i64,
        segment_jitter_ms: i64,
        index_interval_bytes: u32,
        segment_index_bytes: u32,
        retention_ms: i64,
        retention_bytes: i64,
        flush_messages: i64,
        flush_ms: i64,
        file_delete_delay_ms: i64,
        preallocate: bool,
        delete: bool,
        compact: bool,
        delete_retention_ms: i64,
        min_compaction_lag_ms: i64,
        max_compaction_lag_ms: i64,
        min_cleanable_dirty_ratio: f64,
        producer_id_expiration_ms: i64,
        tiering: Option<Tiering>,
    }

    impl Default for Config {
        fn default() -> Self {
            Self::from(&LogSettings::default())
        }
    }
}

impl Directory {
    /// Opens the log called `name`, and creates it if it does not exist.
    #[deprecated = "`Config` gets no new settings, so sordini itself uses `load_log`"]
    pub fn open_log(&self, name: &str, config: Config, now: i64) -> Result<Arc<Log>, Error> {
        self.load_log(name, config.into(), now)
    }

    #[deprecated = "use `mark_recovered`"]
    pub fn recovered(&self) -> Result<(), Error> {
        self.mark_recovered()
    }

    #[deprecated = "use `set_aside_as_stray`"]
    pub fn give_up(&self, name: &str) -> Result<Option<String>, Error> {
        self.set_aside_as_stray(name)
    }

    #[deprecated = "use `remove_from_checkpoints`"]
    pub fn forget(&self, names: &[String]) -> Result<(), Error> {
        self.remove_from_checkpoints(names)
    }

    #[deprecated = "use `add_to_checkpoints`"]
    pub fn remember(&self, names: &[String]) -> Result<(), Error> {
        self.add_to_checkpoints(names)
    }

    #[deprecated = "use `has_checkpoint_entry`"]
    pub fn remembers(&self, name: &str) -> bool {
        self.has_checkpoint_entry(name)
    }

    #[deprecated = "use `checkpointed_high_watermark`"]
    pub fn committed_offset(&self, name: &str) -> Option<i64> {
        self.checkpointed_high_watermark(name)
    }

    #[deprecated = "use `checkpoint_high_watermarks`"]
    pub fn write_committed(&self, current: impl FnOnce() -> OffsetsByLog) -> Result<(), Error> {
        self.checkpoint_high_watermarks(current)
    }
}

pub(crate) mod producers {
    pub use crate::producers::VerificationGuard as Standing;
    pub use crate::producers::{
        AppendOrigin as Origin, AppendVerdict as Verdict, BatchMetadata as Remembered,
        CompletedTxn as Completed, OngoingTxn as Ongoing, ProducerStateEntry as Producer,
        ProducerTable as Producers, TransactionMarker as Marker,
    };
}

impl Log {
    #[deprecated = "use `start_verification`"]
    pub fn announce(
        &self,
        header: &BatchHeader,
        bumps: bool,
        now: i64,
    ) -> Result<VerificationGuard, Error> {
        self.start_verification(header, bumps, now)
    }

    /// Opens the log in `dir`, or creates it. This is for a log outside a [`Directory`].
    #[deprecated = "`Config` gets no new settings, so sordini itself uses `load`"]
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        config: Config,
        start: RecoveryInput,
        now: i64,
    ) -> Result<Log, Error> {
        Log::load(disk, dir, config.into(), start, now)
    }

    #[deprecated = "`Config` gets no new settings, so sordini itself uses `settings`"]
    pub fn config(&self) -> Arc<Config> {
        Arc::new(Config::from(&*self.settings()))
    }

    #[deprecated = "`Config` gets no new settings, so sordini itself uses `set_settings`"]
    pub fn set_config(&self, config: Config) {
        self.set_settings(config.into());
    }

    #[deprecated = "use `take_postponed_segment`"]
    pub fn postponed(&self, now: i64) -> Result<Option<PostponedSegment>, Error> {
        self.take_postponed_segment(now)
    }

    #[deprecated = "use `verification_guard`"]
    pub fn standing(
        &self,
        producer_id: i64,
        epoch: i16,
        bumps_epoch: bool,
        now: i64,
    ) -> Result<VerificationGuard, Error> {
        self.verification_guard(producer_id, epoch, bumps_epoch, now)
    }

    #[deprecated = "use `dirty_range`"]
    pub fn dirty(
        &self,
        cleaned: Option<i64>,
        high_watermark: i64,
        now: i64,
    ) -> Result<DirtyRange, Error> {
        self.dirty_range(cleaned, high_watermark, now)
    }

    #[deprecated = "use `truncation_count`"]
    pub fn truncations(&self) -> u64 {
        self.truncation_count()
    }

    #[deprecated = "use `is_producer_state_loaded`"]
    pub fn knows_producers(&self) -> bool {
        self.is_producer_state_loaded()
    }
}

impl LogSlice {
    #[deprecated = "use `valid_prefix`"]
    pub fn sound(self) -> Result<LogSlice, Error> {
        self.valid_prefix()
    }
}

impl Journal {
    #[deprecated = "use `pending_sync`"]
    pub fn appended(&self) -> PendingSync {
        self.pending_sync()
    }
}

impl ProducerTable {
    #[deprecated = "use `note_pending_batch`"]
    pub fn announce(&mut self, header: &BatchHeader, now: i64) {
        self.note_pending_batch(header, now);
    }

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
    use super::Config;
    pub use crate::retention::{DeletionReason as Reason, RetentionCandidate as Candidate};
    use crate::retention::{deletion_reasons, is_postponed_by_timestamp};

    /// Returns a reason for each of a log's `segments` that retention deletes, beginning with the oldest.
    #[deprecated = "`Config` gets no new settings, so sordini itself uses `deletion_reasons`"]
    pub fn deletable(
        segments: &[Candidate],
        start_offset: i64,
        high_watermark: i64,
        config: &Config,
        now: i64,
    ) -> Vec<Reason> {
        deletion_reasons(segments, start_offset, high_watermark, &config.clone().into(), now)
    }

    /// Whether a segment outlives `retention.ms` because its newest record has a timestamp in the future.
    #[deprecated = "`Config` gets no new settings, so sordini itself uses `is_postponed_by_timestamp`"]
    pub fn is_postponed(segment: &Candidate, config: &Config, now: i64) -> bool {
        is_postponed_by_timestamp(segment, &config.clone().into(), now)
    }
}

#[cfg(test)]
#[allow(deprecated)]
mod tests {
    use super::*;
    use crate::{config::Tiering, properties::NodeIdentity};

    #[test]
    fn a_log_keeps_every_field_of_a_released_config() {
        let config = Config {
            segment_bytes: 4096,
            segment_ms: 2,
            segment_jitter_ms: 1,
            index_interval_bytes: 256,
            segment_index_bytes: 1024,
            retention_ms: 3,
            retention_bytes: 4,
            flush_messages: 5,
            flush_ms: 6,
            file_delete_delay_ms: 7,
            preallocate: true,
            delete: false,
            compact: true,
            delete_retention_ms: 8,
            min_compaction_lag_ms: 9,
            max_compaction_lag_ms: 10,
            min_cleanable_dirty_ratio: 0.25,
            producer_id_expiration_ms: 11,
            tiering: Some(Tiering {
                local_retention_ms: 12,
                local_retention_bytes: 13,
                copy_lag_ms: 14,
                copy_lag_bytes: 15,
                copy_disable: true,
            }),
        };
        let root = tempfile::tempdir().unwrap();
        let identity = NodeIdentity { cluster_id: "cluster".to_owned(), node_id: 1 };
        let directory =
            Directory::open(crate::disk::real(), root.path(), &identity, 16, 0).unwrap();
        let log = directory.open_log("orders-0", config.clone(), 0).unwrap();
        assert_eq!(*log.config(), config);
        log.set_config(Config::default());
        assert_eq!(*log.config(), Config::default());
    }
}
