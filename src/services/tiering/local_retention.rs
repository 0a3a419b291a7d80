//! Local retention: leaders and followers delete copied segments from their disks.
//!
//! The index is brought up to date first. Copies may have been deleted since the last round, while the topic was not tiered.

use std::sync::Arc;

use network::clock;
use replication::partition::Partition;
use tiered::index::Index;

use super::{Error, Tiering, copied_end, id_of, lineage_of};

impl Tiering {
    /// Applies local retention every `log.retention.check.interval.ms`. Never returns.
    pub(super) async fn retain_locally(self) {
        let interval = self.host.fixed_config().log_retention_check_interval;
        loop {
            tokio::time::sleep(interval).await;
            let mut tiered = self.host.partitions().all();
            tiered.retain(|it| it.log().config().tiering.is_some());
            if tiered.is_empty() {
                continue;
            }
            // The leaders' rounds already log metadata that cannot be read.
            let Ok((index, read)) = self.read_all().await else {
                continue;
            };
            tiered.retain(|it| {
                self.metadata_partition(id_of(it))
                    .is_ok_and(|at| read.contains(&at))
            });
            for partition in tiered {
                let (index, retained) = (Arc::clone(&index), Arc::clone(&partition));
                let outcome = self.blocking(move || retain(&index, &retained)).await;
                self.check("apply local retention", &partition, outcome);
            }
        }
    }
}

fn retain(index: &Index, partition: &Partition) -> Result<usize, Error> {
    let log = partition.log();
    let end = copied_end(
        index,
        id_of(partition),
        &lineage_of(&log),
        log.local_start_offset(),
    )?;
    Ok(partition.retain_copied(end, clock::now())?)
}
