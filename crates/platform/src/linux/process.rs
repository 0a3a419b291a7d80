//! The kernel's information about this process, and the scheduling of its threads.

use std::{fs, io, os::unix::process::CommandExt, path::Path, process::Command};

use nix::{
    errno::Errno,
    libc,
    sys::{prctl, signal::Signal},
    unistd::Pid,
};

/// The highest soft limit of open files to request, if the hard limit allows it.
pub const OPEN_FILES_MAX: u64 = u64::MAX;

/// The longest time slice that Linux grants, in nanoseconds.
const SLICE_MAX_NS: u64 = 100_000_000;

/// The text of a file in `/proc` or `/sys`. `None` if it cannot be read, which a caller must expect.
pub fn kernel_file(path: impl AsRef<Path>) -> Option<String> {
    // The names of mounts and of mapped files need not be UTF-8.
    Some(String::from_utf8_lossy(&fs::read(path).ok()?).into_owned())
}

/// Returns the number of descriptors that the process has open.
pub fn open_files() -> Option<usize> {
    Some(fs::read_dir("/proc/self/fd").ok()?.count())
}

/// The command's process gets SIGKILL when the thread that starts it ends, also if this process is killed.
pub fn kill_with_parent(command: &mut Command) -> &mut Command {
    let parent = Pid::this();
    let arm = move || {
        prctl::set_pdeathsig(Signal::SIGKILL)?;
        // The parent may have died before that call.
        if Pid::parent() == parent { Ok(()) } else { Err(Errno::ESRCH.into()) }
    };
    // SAFETY: the closure makes two system calls, and neither allocates nor locks.
    unsafe { command.pre_exec(arm) }
}

/// From now on a thread that is woken preempts the calling one at once. The calling thread keeps its share of CPU time, so it
/// does not starve as it would with a lower priority.
///
/// Linux 6.12 and later prefer the thread with the shorter time slice. Older kernels ignore the hint.
pub fn request_long_slices() -> io::Result<()> {
    let wanted = libc::sched_attr { sched_runtime: SLICE_MAX_NS, ..attributes()? };
    // SAFETY: the kernel reads `wanted` during the call, as far as its own `size` says.
    let done = unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const wanted, 0) };
    Errno::result(done)?;
    Ok(())
}

/// Returns the scheduling attributes of the calling thread.
fn attributes() -> nix::Result<libc::sched_attr> {
    // SAFETY: the struct has only integers.
    let mut found: libc::sched_attr = unsafe { std::mem::zeroed() };
    let size = size_of_val(&found);
    // SAFETY: the kernel writes at most `size` bytes to `found` during the call.
    let done = unsafe { libc::syscall(libc::SYS_sched_getattr, 0, &raw mut found, size, 0) };
    Errno::result(done).map(|_| found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::linux::skip::skip;

    #[test]
    fn only_the_time_slice_changes() {
        let before = attributes().unwrap();
        if before.sched_runtime == 0 {
            return skip("time slices need Linux 6.12");
        }
        request_long_slices().unwrap();
        let after = attributes().unwrap();
        assert_eq!(after.sched_runtime, SLICE_MAX_NS);
        assert_eq!(
            (after.sched_policy, after.sched_nice),
            (before.sched_policy, before.sched_nice)
        );
    }
}
