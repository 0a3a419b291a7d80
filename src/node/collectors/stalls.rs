//! The longest recent stalls, by their place: in a log directory, in the run queue, or in the whole process.

use std::time::Instant;

use host::{
    metrics::{Scrape, list},
    process::{peak::PeakDuration, workers},
};
use parking_lot::Mutex;

use crate::broker::Broker;

pub(super) struct Stalls {
    /// In the order of the broker's log directories.
    appends: Mutex<Vec<PeakDuration>>,
}

impl Stalls {
    pub(super) fn of(broker: &Broker) -> Self {
        let count = broker.partitions().directories().len();
        Self { appends: Mutex::new(vec![PeakDuration::new(Instant::now()); count]) }
    }

    pub(super) fn scrape(&self, broker: &Broker, to: &mut Scrape<'_>) {
        let directories = broker.partitions().directories().iter();
        for (directory, peak) in directories.zip(self.appends.lock().iter_mut()) {
            peak.record(directory.take_longest_append(), to.now());
            let labels = [("logDirectory", &*directory.path().to_string_lossy())];
            to.gauge(&list::LONGEST_APPEND, &labels, peak.longest().as_secs_f64());
        }
        for directory in broker.disks().all_directories() {
            let labels = [("logDirectory", &*directory.path().to_string_lossy())];
            to.gauge(&list::LOG_DIRECTORY_HUNG, &labels, directory.is_hung().into());
        }
        if let Some(delays) = workers::delays() {
            for (metric, peak) in
                [(&list::LONGEST_TASK_DELAY, delays.task), (&list::LONGEST_PAUSE, delays.watchdog)]
            {
                to.gauge(metric, &[], peak.longest().as_secs_f64());
            }
        }
    }
}
