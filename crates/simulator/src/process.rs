//! A group of threads and descriptors that is killed or frozen as one.

use std::{mem, net::Ipv4Addr, thread, time::Duration};

use crate::{
    kernel,
    scheduler::{ProcessId, Status},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Process(ProcessId);

impl Process {
    /// Starts a process, which exits when `main` returns. A host that was powered off is on again.
    pub fn spawn(host: Ipv4Addr, main: impl FnOnce() + Send + 'static) -> Self {
        // A thread belongs to the process of the thread that has started it.
        let (process, parent) = kernel::with(|it| {
            it.tcp.powered_off.remove(&host);
            let process = it.scheduler.add_process(host);
            let parent = mem::replace(&mut it.scheduler.thread().process, process);
            (Self(process), parent)
        });
        // The start of a node needs as much stack as a main thread has.
        let spawned = thread::Builder::new().stack_size(8 << 20).spawn(move || {
            main();
            process.kill();
        });
        spawned.expect("a thread");
        kernel::with(|it| it.scheduler.thread().process = parent);
        process
    }

    pub fn current() -> Self {
        Self(kernel::with(|it| it.scheduler.thread().process))
    }

    pub fn host(self) -> Ipv4Addr {
        kernel::with(|it| it.scheduler.processes[self.0].host)
    }

    pub fn has_exited(self) -> bool {
        kernel::with(|it| it.scheduler.processes[self.0].status == Status::Exited)
    }

    /// Acts like SIGKILL. It does not return to a thread of this process.
    pub fn kill(self) {
        kernel::with(|it| {
            for socket in it.descriptors.close_all(self.0) {
                it.tcp.close(socket, &mut it.scheduler);
            }
        });
        self.set_status(Status::Exited);
    }

    /// Kills the process without a word to its peers. Its host drops all packets until it starts another process.
    pub fn power_off(self) {
        let host = self.host();
        kernel::with(|it| it.tcp.power_off(host));
        self.kill();
    }

    /// Acts like SIGSTOP: the host still accepts connections and bytes.
    pub fn freeze(self) {
        self.set_status(Status::Frozen);
    }

    pub fn thaw(self) {
        self.set_status(Status::Running);
    }

    /// Puts the wall clock so far ahead, or behind if negative. The monotonic clock stays.
    pub fn set_clock_offset(self, offset_ms: i64) {
        kernel::with(|it| it.scheduler.processes[self.0].clock_offset_ms = offset_ms);
    }

    fn set_status(self, status: Status) {
        kernel::with(|it| it.scheduler.set_status(self.0, status));
        if self == Self::current() {
            kernel::pause(Duration::ZERO);
        }
    }
}
