//! Loading of producer state, before a request needs it.
//!
//! The first use after a start reads the log from its last producer snapshot on. The disk may be cold, so the read must not run on a thread
//! that serves connections.

use std::sync::Arc;

use replication::partition::Partition;

use crate::host::Host;

/// Loads the state of the partitions that lack it, on a blocking thread. Only a client waits for its turn at the disk. `now` is in ms.
pub(crate) async fn load<'a>(
    host: &Host,
    is_node: bool,
    partitions: impl Iterator<Item = &'a Arc<Partition>>,
    now: i64,
) {
    let unknown: Vec<Arc<Partition>> = partitions
        .filter(|partition| !partition.home().log.knows_producers())
        .cloned()
        .collect();
    for partition in unknown {
        let disk = host.disk_reads().disk_of(&partition).filter(|_| !is_node);
        // The request repeats a failed load, and reports the error then. During shutdown it loads the state on its own thread.
        let load = move || drop(partition.log().load_producers(now));
        let _ = host.disk_reads().run(disk, load).await;
    }
}
