//! The process's file descriptors, divided between logs and connections.
//!
//! Shells, systemd and container engines start a process with a limit of 1,024 that it may raise. Java raises it by default, and this
//! broker must run wherever Apache Kafka ran. The logs have a reserved share, so that clients cannot keep the broker from opening a
//! file; a log directory whose files cannot be opened goes offline.

use std::{io, os::fd::RawFd};

use nix::{
    fcntl::{FcntlArg, fcntl},
    sys::resource::{Resource, getrlimit, setrlimit},
    unistd::close,
};

/// The most open files of one log directory: a broker with more active partitions gains nothing from more.
const FILES_MAX: usize = 4096;

/// A log's segment has four files, and an append needs three of them at the same time.
const FILES_MIN: usize = 16;

/// The descriptors that are reserved for everything else: listeners, the controller's log, the runtime, and checkpoints while they are
/// written.
const OTHERS: usize = 128;

/// The broker warns at startup if the limit is below this.
const FEW: usize = 4096;

/// The number of descriptors for which the kernel's table is sized at startup. The table takes 8 bytes for each.
const TABLE_SIZE: RawFd = 16 << 10;

/// The numbers of descriptors that logs and connections may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DescriptorBudget {
    /// The most files that a log directory keeps open.
    pub files: usize,
    /// The most client connections, even if `max.connections` is higher.
    pub connections: usize,
}

impl DescriptorBudget {
    /// Divides the process's current limit of open files.
    pub fn of_process(directories: usize) -> Self {
        let limit = getrlimit(Resource::RLIMIT_NOFILE).map_or(u64::MAX, |(soft, _)| soft);
        let budget = Self::of(usize::try_from(limit).unwrap_or(usize::MAX), directories);
        if limit < FEW as u64 {
            tracing::warn!(
                limit,
                connections = budget.connections,
                files = budget.files,
                "the limit of open files (ulimit -n) is low: the broker accepts fewer connections, and opens and closes log \
                 files often"
            );
        }
        budget
    }

    /// Takes up to `max` connections for an HTTP service, and at most a quarter of those of Kafka's clients.
    pub fn take_connections(&mut self, max: usize) -> usize {
        let taken = (self.connections / 4).min(max);
        self.connections -= taken;
        taken.max(1)
    }

    fn of(limit: usize, directories: usize) -> Self {
        let directories = directories.max(1);
        let shared = limit.saturating_sub(OTHERS);
        let files = (shared / 2 / directories).clamp(FILES_MIN, FILES_MAX);
        Self { files, connections: shared.saturating_sub(files * directories).max(1) }
    }
}

/// Raises the soft limit of open files as far as the process is allowed to.
///
/// # Errors
/// Fails if the system refuses, which it has no reason to do.
pub fn raise_limit() -> io::Result<()> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    #[allow(clippy::unnecessary_min_or_max, reason = "only Linux has no maximum")]
    let wanted = hard.min(platform::process::OPEN_FILES_MAX);
    if soft < wanted {
        setrlimit(Resource::RLIMIT_NOFILE, wanted, hard)?;
    }
    Ok(())
}

/// Has the kernel enlarge its table of this process's descriptors. Call it before there are threads.
///
/// The table doubles whenever it is full. With threads, that holds up every `open` and `accept` for some ten milliseconds.
///
/// # Errors
/// Fails if the system has no memory for the table.
pub fn enlarge_table() -> io::Result<()> {
    let (limit, _) = getrlimit(Resource::RLIMIT_NOFILE)?;
    let size = RawFd::try_from(limit).map_or(TABLE_SIZE, |limit| limit.min(TABLE_SIZE));
    let last = fcntl(io::stderr(), FcntlArg::F_DUPFD_CLOEXEC(size - 1))?;
    Ok(close(last)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_has_room_before_anything_is_opened() {
        enlarge_table().unwrap();
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let size = status.lines().find_map(|line| line.strip_prefix("FDSize:"));
        assert!(1024 <= size.unwrap().trim().parse().unwrap());
    }

    #[test]
    fn logs_have_their_share_and_connections_what_is_left() {
        let budget = |limit, directories| {
            let DescriptorBudget { files, connections } = DescriptorBudget::of(limit, directories);
            (files, connections)
        };
        assert_eq!(budget(1024, 1), (448, 448));
        assert_eq!(budget(1024, 2), (224, 448));
        assert_eq!(budget(20_000, 1), (4096, 15_776));
        assert_eq!(budget(0, 3), (16, 1));
        assert_eq!(budget(usize::MAX, 1).0, 4096);
    }
}
