//! The free space of each directory. It comes from the last measurement, so a scrape never waits for a disk.

use std::sync::Arc;

use host::metrics::{Metrics, list};
use storage::directory::space::MeteredDisk;

pub(crate) fn register(metrics: &Metrics, spaces: &Arc<MeteredDisk>) {
    let file_systems = spaces.file_systems().to_vec();
    metrics.on_scrape(move |to| {
        for file_system in &file_systems {
            let Some(space) = file_system.space() else {
                continue;
            };
            for root in file_system.roots() {
                let labels = [("logDirectory", &*root.to_string_lossy())];
                for (metric, value) in [
                    (&list::LOG_DIRECTORY_TOTAL_BYTES, space.total),
                    (&list::LOG_DIRECTORY_USABLE_BYTES, space.usable),
                    (&list::LOG_DIRECTORY_RESERVE_BYTES, file_system.reserve_bytes()),
                    (&list::LOG_DIRECTORY_FULL, file_system.is_full().into()),
                ] {
                    to.gauge(metric, &labels, value as f64);
                }
            }
        }
    });
}
