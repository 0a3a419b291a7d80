//! A deterministic simulation of the controller quorum. Real controllers run Raft, elections and membership changes on one thread, with
//! a paused clock, in-memory disks and an in-memory network.
//!
//! ```text
//! world     the faults, a client, an operator, and the checks
//! process   a simulated controller process
//! logs      prints what the controllers log
//! wires     the network: delays, partitions and refused connections
//! ```
//!
//! It checks that an epoch has at most one active controller, that no active controller lacks an acknowledged topic, that no controller
//! fails on a healthy disk, and that the quorum recovers once the faults stop.
//!
//! `PROPTEST_CASES` is the number of seeds. `SIMULATION_SEED` runs one, and prints its events and the controllers' logs.
//!
//! tokio seeds `select!` from the system's randomness and from a counter of the process. So each seed runs in a process of its own,
//! and this binary replaces `getrandom`.
//!
//! The faults are kills, power cuts, network partitions, membership changes, and replaced disks that come back. The simulation serves
//! none of Apache Kafka's requests, so observers do not fetch and controllers do not register.

#![cfg(target_os = "linux")]
#![allow(clippy::print_stdout, reason = "a seed's trace is its output")]

#[path = "../../../../storage/tests/storage/faulty.rs"]
#[allow(dead_code, reason = "a part of it is used here")]
mod faulty;
mod logs;
mod process;
mod wires;
mod world;

mod common {
    /// When the files of a faulty disk were changed.
    pub(crate) const NOW: i64 = 0;
}

use std::{cell::RefCell, env, process::Command};

use faulty::Random;

/// Seeds that have found something once.
const FOUND: &[u64] = &[44, 63, 1653, 3569, 3803, 9297, 10697];

/// In the process that [`run`] starts, this variable has a seed, or the name of a story.
const CHILD_COURSE: &str = "ELECTIONS_CHILD_COURSE";

const REPLACED_DISK: &str = "replaced-disk";
/// The network removes the identities from all messages.
const REPLACED_DISK_WITHOUT_IDENTITIES: &str = "replaced-disk-without-identities";

#[test]
fn no_acknowledged_topic_is_lost() {
    let number = |name| env::var(name).ok().map(|it| it.parse::<u64>().unwrap());
    if let Some(seed) = number("SIMULATION_SEED") {
        let trace = run(seed).unwrap_or_else(|trace| panic!("{trace}"));
        return println!("{trace}");
    }
    let seeds = 0..number("PROPTEST_CASES").unwrap_or(10);
    let failures = FOUND.iter().copied().chain(seeds).filter_map(|seed| {
        let trace = run(seed).err()?;
        let why = trace.lines().rfind(|line| line.starts_with("FAILED"));
        Some(format!("SIMULATION_SEED={seed}: {}", why.unwrap_or(&trace)))
    });
    let failures: Vec<String> = failures.take(10).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn a_seed_has_one_trace() {
    let [first, second] = [0, 1].map(|seed| {
        let trace = run(seed);
        assert_eq!(trace, run(seed));
        trace
    });
    assert_ne!(first, second);
}

#[test]
fn a_replaced_disk_that_votes_is_found() {
    let trace = run(REPLACED_DISK_WITHOUT_IDENTITIES).unwrap_err();
    assert!(trace.contains("lacks the acknowledged"), "{trace}");
    run(REPLACED_DISK).unwrap();
}

/// The body of the process that [`run`] starts.
#[test]
fn child() {
    let Ok(course) = env::var(CHILD_COURSE) else {
        return;
    };
    // tokio would keep the panic of a task to itself.
    std::panic::set_hook(Box::new(|panic| {
        println!("FAILED {}", panic.to_string().replace('\n', " "));
        std::process::exit(1);
    }));
    if env::var("SIMULATION_SEED").is_ok() {
        tracing::subscriber::set_global_default(logs::Printer).unwrap();
    }
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build().unwrap();
    match &*course {
        REPLACED_DISK => runtime.block_on(world::bring_back_a_replaced_disk(true)),
        REPLACED_DISK_WITHOUT_IDENTITIES => {
            runtime.block_on(world::bring_back_a_replaced_disk(false))
        }
        seed => runtime.block_on(world::run(seed.parse().unwrap())),
    }
    // The harness would print how long it took.
    std::process::exit(0);
}

/// Returns the trace of a seed or a story.
fn run(course: impl ToString) -> Result<String, String> {
    let mut child = Command::new(env::current_exe().unwrap());
    child.args(["--exact", "child", "--nocapture", "--test-threads=1"]);
    child.env(CHILD_COURSE, course.to_string());
    let output = child.output().unwrap();
    let trace = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    match output.status.success() {
        true => Ok(trace),
        false => Err(trace),
    }
}

/// Takes the place of the C library's function.
///
/// # Safety
/// `buffer` must be valid for writes of `size` bytes.
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut u8, size: usize, _flags: u32) -> isize {
    thread_local! {
        static RANDOM: RefCell<Random> = RefCell::new(Random::new(1));
    }
    for at in 0..size {
        let byte = RANDOM.with_borrow_mut(|random| random.below(256).to_le_bytes()[0]);
        // SAFETY: `at` is within the caller's buffer.
        unsafe { buffer.add(at).write(byte) };
    }
    size.cast_signed()
}
