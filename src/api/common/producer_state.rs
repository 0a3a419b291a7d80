//! Loading of producer state, before a request needs it.
//!
//! The first use after a start reads the log from its last producer snapshot on. The disk may be cold, so the read must not run on a thread
//! that serves connections.

use std::sync::Arc;

use network::task;
use replication::partition::Partition;

/// Loads the state of the partitions that lack it, on a blocking thread. `now` is in ms.
pub(crate) async fn load<'a>(partitions: impl Iterator<Item = &'a Arc<Partition>>, now: i64) {
    let unknown: Vec<Arc<Partition>> = partitions
        .filter(|partition| !partition.home().log.knows_producers())
        .cloned()
        .collect();
    if unknown.is_empty() {
        return;
    }
    let loading = task::spawn_blocking(move || {
        for partition in unknown {
            // The request repeats a failed load, and reports the error then.
            let _ = partition.log().load_producers(now);
        }
    });
    // The task fails only during shutdown. The request then loads the state on its own thread.
    let _ = loading.await;
}
