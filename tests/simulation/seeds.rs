//! Runs seeds, each in a process of its own, and sums up what they count.

use std::{
    collections::BTreeMap,
    env,
    sync::Mutex,
    thread,
    time::{Duration, Instant},
};

use nix::sys::resource::{Resource, setrlimit};

use crate::{faults::FAULTS, mirrors, node, trace, world};

/// The name of the test that calls [`run_here`].
const TEST: &str = "one_seed";

/// A thread that computes for ever never gives the simulation a turn.
const CPU_SECONDS_MAX: u64 = 600;

/// Begins the lines that a seed prints for its parent.
const COUNT: &str = "COUNT ";
const SECONDS: &str = "simulated seconds";

/// What a seed simulates.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Cluster,
    Mirror,
}

impl Kind {
    pub(crate) fn from_env() -> Self {
        match env::var("KIND").unwrap_or_default().as_str() {
            "" | "cluster" => Self::Cluster,
            "mirror" => Self::Mirror,
            other => panic!("{other} is no kind of seed"),
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Mirror => "mirror",
        }
    }
}

pub(crate) struct Run {
    pub(crate) trace: String,
    pub(crate) failure: Option<String>,
}

/// `faults` has names of faults with commas between them. Each with a `-` before it is left out, and if any has none, only those are drawn.
pub(crate) fn run_here(kind: Kind, seed: u64, faults: &str) -> ! {
    let names = Vec::from_iter(faults.split_terminator(','));
    for name in &names {
        assert!(
            FAULTS.iter().any(|it| it.name == name.trim_start_matches('-')),
            "{name} is no fault"
        );
    }
    let allowed = Vec::from_iter(FAULTS.iter().filter(|fault| {
        names.contains(&fault.name)
            || names.iter().all(|it| it.strip_prefix('-').is_some_and(|it| it != fault.name))
    }));
    setrlimit(Resource::RLIMIT_CPU, CPU_SECONDS_MAX, CPU_SECONDS_MAX).unwrap();
    node::limit_open_files();
    simulator::run(seed, move || {
        trace::print_logs();
        let counts = match kind {
            Kind::Cluster => world::run(&allowed),
            Kind::Mirror => mirrors::run(&allowed),
        };
        for (what, count) in counts {
            println!("{COUNT}{count} {what}");
        }
        println!("{COUNT}{} {SECONDS}", simulator::now().as_secs());
        println!("the digest of the schedule is {:x}", simulator::digest());
    })
}

pub(crate) fn run(kind: Kind, seed: u64, faults: &str, cpu: Option<usize>) -> Run {
    let mut command = simulator::command(TEST, cpu);
    command.env("KIND", kind.name()).env("SEED", seed.to_string()).env("FAULTS", faults);
    let output = command.output().unwrap();
    let trace = String::from_utf8_lossy(&output.stdout).into_owned();
    let has_passed = output.status.success() && trace.contains(SECONDS);
    let failure = (!has_passed).then(|| {
        let panic = String::from_utf8_lossy(&output.stderr);
        let panic = Vec::from_iter(panic.trim().lines().take(2)).join(" ");
        format!(
            "seed {seed} fails ({}): {panic}\n    make simulate KIND={} SEED={seed} FAULTS={faults}",
            output.status, kind.name()
        )
    });
    Run { trace, failure }
}

/// Uses all CPUs. Prints the sums, and returns them.
///
/// # Panics
/// At the end, if a seed has failed.
pub(crate) fn run_all(
    kind: Kind,
    seeds: impl Iterator<Item = u64> + Send,
    faults: &str,
) -> BTreeMap<String, u64> {
    let seeds = Mutex::new(seeds);
    let totals = Mutex::new((BTreeMap::new(), Vec::new(), Duration::ZERO));
    let work = |cpu| {
        for seed in std::iter::from_fn(|| seeds.lock().unwrap().next()) {
            let began = Instant::now();
            let run = run(kind, seed, faults, Some(cpu));
            let (counts, failures, time) = &mut *totals.lock().unwrap();
            if let Some(failure) = run.failure {
                println!("{failure}");
                failures.push(failure);
                continue;
            }
            *time += began.elapsed();
            let lines = run.trace.lines().filter_map(|it| it.strip_prefix(COUNT)?.split_once(' '));
            for (count, what) in lines.chain([("1", "seeds that passed")]) {
                *counts.entry(what.to_owned()).or_default() += count.parse::<u64>().unwrap();
            }
        }
    };
    let cpus = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| (0..cpus).for_each(|cpu| _ = scope.spawn(move || work(cpu))));
    let (counts, failures, time) = totals.into_inner().unwrap();
    for (what, count) in &counts {
        println!("{count:9} {what}");
    }
    println!("{:9} seconds of one core", time.as_secs());
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    counts
}

/// The value of an environment variable, unless it is empty.
pub(crate) fn number(name: &str) -> Option<u64> {
    let text = env::var(name).ok().filter(|it| !it.is_empty())?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} must be a number")))
}
