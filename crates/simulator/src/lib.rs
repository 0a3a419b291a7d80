//! A simulated kernel for tests: threads, time, randomness and TCP, all decided by one seed.
//!
//! A test program that links this crate gets its own versions of the C library's [`calls`]. For threads that descend from [`run`], they
//! act on the simulation. For all other threads, and for files, they call the C library. The code under test is therefore unchanged, with
//! tokio's multi-thread runtime, blocking locks and hash maps.
//!
//! - Threads are real, but only one runs at a time. It can lose its turn only in a simulated call, so a race between two instructions is
//!   not found here.
//! - Computing takes no time. The clock jumps to the next timer when no thread can run.
//! - A [`Process`] is a group of threads and descriptors. All processes share their statics, so a static must not own a thread, nor a lock
//!   that is held across a simulated call.
//! - Memory addresses differ between runs. Code that orders by them is not repeatable.
//!
//! ```text
//! calls -> kernel -> descriptors -> tcp -> scheduler
//! ```

#![cfg(all(target_os = "linux", target_env = "gnu"))]

mod calls;
mod descriptors;
mod kernel;
mod process;
pub mod random;
mod scheduler;
mod tcp;
mod turn;

use std::{env, net::Ipv4Addr, process::Command, thread, time::Duration};

pub use self::{process::Process, scheduler::Scheduling, tcp::Link};

/// Set in a process that runs one test alone. The value chooses its CPU.
const CHILD: &str = "SIMULATOR_CHILD";

/// The host of the first process.
pub const FIRST_HOST: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 100);

/// Runs `main` as the first process of a simulation, and then exits the program. A panic on any thread exits it with code 1.
///
/// No other test may run in the program: see [`command`].
pub fn run(seed: u64, main: impl FnOnce() + Send + 'static) -> ! {
    // tokio would keep the panic of a task to itself.
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::exit(1);
    }));
    turn::use_one_cpu(env::var(CHILD).ok().and_then(|it| it.parse().ok()));
    kernel::boot(seed);
    // This thread may have drawn the keys of its hash maps already.
    let outcome = thread::spawn(main).join();
    std::process::exit(outcome.is_err().into())
}

/// Runs the body of a test in a simulation with seed 0, in a process of its own. Call it first, on the test's thread.
///
/// # Panics
/// If any thread of the simulation panics.
pub fn test(body: impl FnOnce() + Send + 'static) {
    if is_child() {
        run(0, body);
    }
    let output = command(&test_name(), None).output().expect("a child");
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8_lossy(&text);
    let has_passed = output.status.success() && text.contains("running 1 test");
    assert!(has_passed, "{}\n{text}", output.status);
}

/// The name of the test on whose thread this is called.
fn test_name() -> String {
    thread::current().name().expect("a test").to_owned()
}

/// A command that runs one test of this program alone. Commands with different `cpu` numbers use different CPUs, while there are enough.
pub fn command(test: &str, cpu: Option<usize>) -> Command {
    let mut command = Command::new(env::current_exe().expect("this program"));
    command.args(["--exact", test, "--nocapture", "--include-ignored"]);
    // With more threads, the harness would print a line into the trace after a minute of real time.
    command.arg("--test-threads=1");
    command.env(CHILD, cpu.map(|it| it.to_string()).unwrap_or_default());
    command
}

/// Whether [`command`] has started this program.
fn is_child() -> bool {
    env::var_os(CHILD).is_some()
}

/// The simulated time since the start.
pub fn now() -> Duration {
    scheduler::now()
}

/// Blocks the calling thread for simulated time.
pub fn pause(time: Duration) {
    kernel::pause(time);
}

/// Lets the scheduler switch threads, as it may in any system call.
pub fn preempt() {
    kernel::preempt();
}

pub fn set_scheduling(scheduling: Scheduling) {
    kernel::with(|it| it.scheduler.scheduling = scheduling);
}

/// Sets how packets travel in one direction.
pub fn set_link(from: Ipv4Addr, to: Ipv4Addr, link: Link) {
    kernel::with(|it| it.tcp.links.insert((from, to), link));
}

/// Limits the bytes per second that all connections together carry from one host to another. `None` ends the limit.
pub fn set_bandwidth(from: Ipv4Addr, to: Ipv4Addr, bytes_per_second: Option<u32>) {
    kernel::with(|it| match bytes_per_second {
        Some(rate) => it.tcp.bottlenecks.insert((from, to), (rate.max(1), Duration::ZERO)),
        None => it.tcp.bottlenecks.remove(&(from, to)),
    });
}

/// Makes the packets from one host to another pass a firewall, which silently drops a connection that has been idle for `idle_max`.
pub fn set_firewall(from: Ipv4Addr, to: Ipv4Addr, idle_max: Duration) {
    kernel::with(|it| it.tcp.firewalls.insert((from, to), idle_max));
}

/// How many connections one host has begun to another.
pub fn connects(from: Ipv4Addr, to: Ipv4Addr) -> usize {
    kernel::with(|it| it.tcp.connects.get(&(from, to)).copied().unwrap_or(0))
}

/// Keeps what these hosts write to each other from now on, in place of the earlier ones.
pub fn tap(hosts: impl IntoIterator<Item = Ipv4Addr>) {
    let hosts = hosts.into_iter().collect();
    kernel::with(|it| it.tcp.tapped = hosts);
}

/// The [tapped](tap) writes since the last call, each with the host that it has gone to.
pub fn take_traffic() -> Vec<(Ipv4Addr, Vec<u8>)> {
    kernel::with(|it| std::mem::take(&mut it.tcp.traffic))
}

/// A hash of which thread has run when.
pub fn digest() -> u64 {
    kernel::with(|it| it.scheduler.digest)
}
