//! The kernel's statistics of a process.

use std::{fs, path::Path, time::Duration};

use nix::{errno::Errno, libc};

use crate::Result;

/// CPU time of all threads, those that have exited included. The clock counts nanoseconds, and `/proc` only ticks of 10 ms.
pub(crate) fn cpu_time(pid: u32) -> Result<Duration> {
    let mut clock = 0;
    // SAFETY: writes `clock` and no other memory.
    let code = unsafe { libc::clock_getcpuclockid(pid.try_into()?, &raw mut clock) };
    if code != 0 {
        return Err(format!("process {pid} has no CPU clock: {}", Errno::from_raw(code)).into());
    }
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: writes `time` and no other memory.
    Errno::result(unsafe { libc::clock_gettime(clock, &raw mut time) })?;
    Ok(Duration::new(time.tv_sec.try_into()?, time.tv_nsec.try_into()?))
}

/// Resident memory in KiB, the mapped part of files included.
pub(crate) fn resident_kib(pid: u32) -> Result<u64> {
    status_kib(pid, "VmRSS:")
}

/// The most resident memory that the process has had.
pub(crate) fn peak_resident_kib(pid: u32) -> Result<u64> {
    status_kib(pid, "VmHWM:")
}

fn status_kib(pid: u32, field: &str) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix(field));
    line.and_then(|rest| rest.split_whitespace().next())
        .and_then(|number| number.parse().ok())
        .ok_or_else(|| format!("/proc/{pid}/status has no {field}").into())
}

/// Whether this very process listens on the port: a benchmark must not measure a stranger.
pub(crate) fn listens(pid: u32, port: u16) -> bool {
    let tables: String = ["tcp", "tcp6"]
        .iter()
        .filter_map(|table| fs::read_to_string(format!("/proc/{pid}/net/{table}")).ok())
        .collect();
    let sockets: Vec<String> = tables
        .lines()
        .filter_map(|line| listener_inode(line, port))
        .map(|inode| format!("socket:[{inode}]"))
        .collect();
    let Ok(files) = fs::read_dir(format!("/proc/{pid}/fd")) else {
        return false;
    };
    files.flatten().any(|file| {
        fs::read_link(file.path())
            .is_ok_and(|target| sockets.iter().any(|socket| target == Path::new(socket)))
    })
}

/// The socket in a line of `/proc/net/tcp`, if it listens on `port`.
fn listener_inode(line: &str, port: u16) -> Option<&str> {
    const LISTEN: &str = "0A";
    let fields: Vec<&str> = line.split_whitespace().collect();
    let local = fields.get(1)?.rsplit(':').next()?;
    let listens = *fields.get(3)? == LISTEN && u16::from_str_radix(local, 16) == Ok(port);
    listens.then(|| fields.get(9).copied()).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_of_the_socket_table_gives_its_inode_only_for_a_listener_on_that_port() {
        let line = "   0: 0100007F:57E4 00000000:0000 0A 00000000:00000000 00:00000000 00000000  0  0 4711 1 0";
        assert_eq!(listener_inode(line, 22500), Some("4711"));
        assert_eq!(listener_inode(line, 22501), None);
        assert_eq!(listener_inode(&line.replace(" 0A ", " 01 "), 22500), None);
    }

    #[test]
    fn we_are_a_process_with_memory_and_without_that_port() {
        let me = std::process::id();
        assert!(resident_kib(me).expect("our own status") > 100);
        assert!(cpu_time(me).expect("our own clock") > Duration::ZERO);
        assert!(!listens(me, 1));
    }
}
