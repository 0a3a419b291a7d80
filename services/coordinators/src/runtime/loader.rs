//! The loading of a shard: a replay of its partition's log from the first record to the last.

use std::{
    collections::HashMap,
    fmt,
    sync::Arc,
    time::{Duration, Instant},
};

use coordinator::{StateMachine, batches::replay};
use network::{backoff, task};
use protocol::batch::{Batch, BatchHeader};
use replication::partition::AppendedBatch;
use storage::{error::Error, log::Log, producers::VerificationGuard};
use tracing::{error, info};

use super::{ActiveShard, CoordinatorRuntime, Shard, ShardState};

/// The size of one read while a log is loaded.
const LOAD_BYTES: usize = 4 << 20;

/// The first and the longest backoff after a partition could not be read.
const LOAD_BACKOFF: Duration = Duration::from_secs(1);
const LOAD_BACKOFF_MAX: Duration = Duration::from_secs(60);

/// The result of replaying a partition's log.
struct LoadedMachine<M> {
    machine: M,
    record_count: u64,
    /// The end of the replayed records. The last of them may not be committed yet.
    end: AppendedBatch,
}

/// Why a partition could not be loaded.
#[derive(Debug, derive_more::From)]
enum LoadError {
    #[from]
    Storage(Error),
    Record(Box<dyn std::error::Error>),
}

impl<M: StateMachine> CoordinatorRuntime<M> {
    /// Loads the shard, and retries while its log cannot be read: nothing else would trigger another attempt.
    pub(super) fn start_loading(self: &Arc<Self>, shard: Arc<Shard<M>>) {
        let runtime = Arc::clone(self);
        task::spawn(async move {
            for retries in 0.. {
                let backoff = backoff::delay(LOAD_BACKOFF, LOAD_BACKOFF_MAX, retries);
                let opened = {
                    let runtime = Arc::clone(&runtime);
                    let shard = Arc::clone(&shard);
                    task::spawn_blocking(move || runtime.open(&shard)).await
                };
                let partition = shard.partition.name();
                match opened {
                    Ok(Ok(())) => return,
                    Err(err) if err.is_cancelled() => return,
                    Ok(Err(err)) => {
                        error!(
                            %partition, %err, rest = ?backoff, "cannot read a coordinator's log; trying again"
                        );
                    }
                    Err(err) => {
                        error!(
                            %partition, %err, rest = ?backoff, "a coordinator panicked while it was loaded; trying again"
                        );
                    }
                }
                tokio::time::sleep(backoff).await;
            }
        });
    }

    /// Loads the shard and makes it active.
    ///
    /// # Errors
    ///
    /// Fails if the log cannot be read. A record that cannot be decoded is not reported as an error, because a retry would not help.
    fn open(self: &Arc<Self>, shard: &Shard<M>) -> Result<(), Error> {
        let started = Instant::now();
        let partition = shard.partition.name();
        let loaded = self.load(shard);
        let mut state = shard.state.lock();
        if !matches!(*state, ShardState::Loading) {
            return Ok(());
        }
        match loaded {
            Ok(LoadedMachine { machine, record_count, end }) => {
                let mut active = ActiveShard {
                    machine,
                    next_ticket: 0,
                    waiting: HashMap::new(),
                    newest: Some(end),
                };
                let effects = self.with_env(shard, |env| active.machine.loaded(env));
                self.apply_effects(shard, &mut active, effects, VerificationGuard::Unverified);
                self.schedule_timer(&active);
                *state = ShardState::Active(active);
                if record_count > 0 {
                    let took_ms = started.elapsed().as_millis();
                    info!(%partition, record_count, took_ms, "coordinator loaded");
                }
            }
            Err(LoadError::Storage(err)) => return Err(err),
            Err(LoadError::Record(err)) => {
                error!(
                    %partition, %err, "cannot understand a coordinator's log; what it stores is not served"
                );
                *state = ShardState::Unloaded;
            }
        }
        Ok(())
    }

    /// Replays the partition from its first record to its last, and skips damaged batches that cannot be repaired. Apache Kafka serves
    /// no group of a partition that has one.
    fn load(&self, shard: &Shard<M>) -> Result<LoadedMachine<M>, LoadError> {
        let log = shard.partition.log();
        let end = log.end_offset();
        let mut offset = log.start_offset();
        let start_offset = offset;
        let mut machine = (self.new_machine)();
        let mut record_count = 0;
        while offset < end {
            let read = log.read(offset, LOAD_BYTES, true, end);
            let mut bytes = match read.and_then(|slice| slice.read()) {
                Err(damage @ Error::Corrupt { .. }) if !shard.partition.awaits_repair(&damage) => {
                    offset = skip_damage(shard, &log, offset, &damage)?;
                    continue;
                }
                read => read?,
            };
            let before = offset;
            // The last batch may be incomplete.
            while let Ok(header) = BatchHeader::parse(&bytes)
                && header.size <= bytes.len()
            {
                match Batch::parse(bytes.split_to(header.size)) {
                    Ok(batch) => {
                        offset = header.next_offset();
                        record_count += replay(&mut machine, &batch).map_err(LoadError::Record)?;
                    }
                    Err(damage) => {
                        offset = skip_damage(shard, &log, offset, &damage)?;
                        break;
                    }
                }
            }
            // Compaction may have left no batch between here and the end.
            if offset == before {
                break;
            }
        }
        Ok(LoadedMachine {
            machine,
            record_count,
            end: AppendedBatch {
                base_offset: end,
                end_offset: end,
                leader_epoch: shard.leader_epoch,
                log_append_time: None,
                log_start_offset: start_offset,
                flush: false,
            },
        })
    }
}

/// Logs that damaged records are skipped, and returns the offset to continue at.
fn skip_damage<M: StateMachine>(
    shard: &Shard<M>,
    log: &Log,
    offset: i64,
    damage: &dyn fmt::Display,
) -> Result<i64, Error> {
    let next_offset = log.next_batch(offset)?;
    error!(
        partition = %shard.partition.name(),
        offset,
        next_offset,
        %damage,
        "skipping damaged records of a coordinator; the groups or transactions in them may be in an older state"
    );
    Ok(next_offset)
}
