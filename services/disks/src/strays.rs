//! Stray logs: those of replicas that were [moved away](MovedLog) are deleted once that is safe, and the others are named.

use std::{collections::BTreeSet, path::PathBuf, sync::Arc, time::Duration};

use balancer::load::StrayLog;
use network::{clock, task};
use protocol::error::ErrorCode;
use replication::partitions::MovedLog;
use storage::directory::Directory;
use tracing::warn;

use super::Disks;

const INTERVAL: Duration = Duration::from_secs(5);

impl Disks {
    /// Deletes the logs that were moved away, and measures the other stray logs, for as long as it is polled.
    pub async fn watch_strays(&self) {
        let mut unconfirmed = Vec::new();
        let mut named = BTreeSet::new();
        loop {
            unconfirmed.extend(self.host.partitions().take_moved_logs());
            unconfirmed = self.delete_confirmed(unconfirmed).await;
            let waiting: BTreeSet<PathBuf> = unconfirmed.iter().map(MovedLog::path).collect();
            let mut strays = Vec::new();
            for (path, size_bytes) in self.measure_strays().await {
                let stray = StrayLog::new(path.display().to_string(), size_bytes);
                if !waiting.contains(&path) && named.insert(path) {
                    warn!("this broker keeps {stray}");
                }
                strays.push(stray);
            }
            *self.strays.lock() = strays;
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Deletes the logs whose records the cluster has. Returns those for which no leader has responded yet.
    async fn delete_confirmed(&self, logs: Vec<MovedLog>) -> Vec<MovedLog> {
        let mut unconfirmed = Vec::new();
        for log in logs {
            match self.is_replicated(&log).await {
                Ok(true) => {
                    let host = Arc::clone(&self.host);
                    // A panic has been printed.
                    let _ = task::spawn_blocking(move || {
                        host.partitions().delete_moved_log(&log, clock::now())
                    })
                    .await;
                }
                Ok(false) => {
                    warn!(partition = %log.name, "a replica that was moved away may have records that the cluster lacks, so its log is kept");
                }
                Err(_) => unconfirmed.push(log),
            }
        }
        unconfirmed
    }

    /// Whether the partition has the records of this log. It fails while a replica is out of sync.
    async fn is_replicated(&self, log: &MovedLog) -> Result<bool, ErrorCode> {
        let name = &log.name;
        let image = self.host.image();
        let topic = image.topic_by_id(name.topic_id);
        let Some(info) = topic.and_then(|it| it.partitions.get(&name.index)) else {
            return Ok(false);
        };
        let leader = self.host.leader(&name.topic, name.index)?;
        let is_in_sync = |id| info.isr.contains(id) || info.adding_replicas.contains(id);
        if leader.topic_id != name.topic_id || !info.replicas.iter().all(is_in_sync) {
            return Err(ErrorCode::NotEnoughReplicas);
        }
        let Some((epoch, end_offset)) = log.end else {
            return Ok(true);
        };
        let end_of_epoch = match leader.local()? {
            // The partition has been moved back.
            Some(partition) => {
                let (found, end_offset) = partition.log().end_offset_for_epoch(epoch);
                (found == epoch).then_some(end_offset)
            }
            None => leader.end_of_epoch(epoch).await?,
        };
        if end_of_epoch < Some(end_offset) {
            return Ok(false);
        }
        if end_offset <= leader.start_offset().await? {
            return Ok(true);
        }
        // A leader names an end also for an epoch before all that it knows. After a compaction, those may be of another history.
        let batches = leader.fetch(end_offset - 1, 1).await?;
        let last = batches.first().ok_or(ErrorCode::OffsetNotAvailable)?;
        Ok(last.header().leader_epoch == epoch)
    }

    async fn measure_strays(&self) -> Vec<(PathBuf, u64)> {
        let directories = self.host.partitions().directories().iter();
        let directories: Vec<Arc<Directory>> = directories
            .filter(|it| it.has_strays() && !it.is_offline() && !it.is_hung())
            .cloned()
            .collect();
        if directories.is_empty() {
            return Vec::new();
        }
        let measure = move || Vec::from_iter(directories.iter().flat_map(|it| it.strays()));
        task::spawn_blocking(measure).await.unwrap_or_default()
    }
}
