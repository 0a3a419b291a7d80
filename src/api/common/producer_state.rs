//! Loading of producer state, before a request needs it.
//!
//! The first use after a start reads the log from its last producer snapshot on. The disk may be cold, so the read must not run on a thread
//! that serves connections.

use std::{collections::BTreeMap, sync::Arc};

use host::Host;
use replication::partition::Partition;

/// Loads the state of the partitions that lack it, on a blocking thread. Only a client waits for its turn at the disk. `now` is in ms.
pub(crate) async fn load<'a>(
    host: &Host,
    is_node: bool,
    partitions: impl Iterator<Item = &'a Arc<Partition>>,
    now: i64,
) {
    let mut unknown: BTreeMap<Option<usize>, Vec<Arc<Partition>>> = BTreeMap::new();
    for partition in
        partitions.filter(|partition| !partition.location().log.is_producer_state_loaded())
    {
        let disk = host.disk_reads().disk_of(partition).filter(|_| !is_node);
        unknown.entry(disk).or_default().push(Arc::clone(partition));
    }
    for (disk, partitions) in unknown {
        let loading = host.disk_reads().run(disk, move || {
            for partition in partitions {
                // The request repeats a failed load, and reports the error then.
                let _ = partition.log().load_producers(now);
            }
        });
        // The task fails only during shutdown. The request then loads the state on its own thread.
        let _ = loading.await;
    }
}
