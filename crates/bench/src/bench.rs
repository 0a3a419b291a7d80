//! The environment that every row works with: the programs, the sizes, and a scratch directory that is gone afterwards.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use crate::{
    Options, Result, Size,
    broker::Side,
    kafka::{self, Kafka},
    load::Generator,
};

pub(crate) const MB: u64 = 1_000_000;

pub(crate) struct Bench {
    pub(crate) runs: u32,
    pub(crate) sides: Vec<Side>,
    pub(crate) sizes: Sizes,
    pub(crate) generator: Generator,
    pub(crate) kafka: Kafka,
    /// The program that is the broker, and whose tools are used with either side.
    pub(crate) sordini: PathBuf,
    /// The broker of [`Side::Released`].
    pub(crate) released: Option<PathBuf>,
    scratch: PathBuf,
}

/// How much work a run is.
pub(crate) struct Sizes {
    /// The measured part of a run under the load of production.
    pub(crate) window: Duration,
    pub(crate) kafka_warm_up: Duration,
    /// The same two for each kind of large request beside a bystander.
    pub(crate) flood_window: Duration,
    pub(crate) flood_warm_up: Duration,
    /// The larger topic of the load of production, and the topic that a starting broker opens.
    pub(crate) spread_partitions: i32,
    /// Keys and values of one bulk run.
    pub(crate) bulk_bytes: u64,
    pub(crate) small_records: u64,
    pub(crate) latency_records: u32,
    pub(crate) transactions: u32,
    pub(crate) transactional_producers: u32,
    pub(crate) connections: usize,
    pub(crate) many_partitions: i32,
    /// The window that holds the copying to a fourth node. It also sets how much data the nodes have.
    pub(crate) balancing_window: Duration,
}

impl Sizes {
    fn of(size: Size) -> Sizes {
        match size {
            Size::Full => Sizes {
                window: Duration::from_secs(20),
                kafka_warm_up: Duration::from_secs(90),
                flood_window: Duration::from_secs(2),
                flood_warm_up: Duration::from_secs(12),
                spread_partitions: 1_000,
                bulk_bytes: 500 * MB,
                small_records: 1_500_000,
                latency_records: 2_000,
                transactions: 200,
                transactional_producers: 500,
                connections: 2_000,
                many_partitions: 10_000,
                balancing_window: Duration::from_secs(8),
            },
            Size::Small => Sizes {
                window: Duration::from_secs(1),
                kafka_warm_up: Duration::from_secs(2),
                flood_window: Duration::from_secs(1),
                flood_warm_up: Duration::from_secs(2),
                spread_partitions: 200,
                bulk_bytes: 50 * MB,
                small_records: 100_000,
                latency_records: 300,
                transactions: 20,
                transactional_producers: 50,
                connections: 200,
                many_partitions: 200,
                balancing_window: Duration::from_secs(1),
            },
        }
    }
}

impl Bench {
    pub(crate) fn open(options: &Options) -> Result<Bench> {
        let mut sides = match options.only {
            Some(side) => vec![side],
            None => vec![Side::Sordini, Side::Kafka],
        };
        sides.extend(options.released.as_ref().map(|_| Side::Released));
        let scratch = scratch()?;
        // What an interrupted run has left.
        remove(&scratch)?;
        fs::create_dir_all(&scratch)?;
        Ok(Bench {
            runs: options.runs,
            sides,
            sizes: Sizes::of(options.sizes),
            generator: Generator::build()?,
            kafka: Kafka::fetch()?,
            sordini: sordini()?,
            // A broker runs in its own directory.
            released: options
                .released
                .as_ref()
                .map(fs::canonicalize)
                .transpose()
                .map_err(|err| format!("--released: {err}"))?,
            scratch,
        })
    }

    /// Empties the directory for a side's brokers, and returns it. No broker of that side may be running.
    pub(crate) fn dir(&self, side: Side) -> Result<PathBuf> {
        let dir = self.scratch.join(side.to_string());
        remove(&dir)?;
        fs::create_dir_all(&dir)?;
        Ok(dir)
    }
}

impl Drop for Bench {
    fn drop(&mut self) {
        if let Err(err) = remove(&self.scratch) {
            eprintln!("sordini-bench: {err}");
        }
    }
}

fn remove(dir: &Path) -> Result<()> {
    match fs::remove_dir_all(dir) {
        Err(err) if err.kind() != std::io::ErrorKind::NotFound => {
            Err(format!("cannot remove {}: {err}", dir.display()).into())
        }
        _ => Ok(()),
    }
}

/// In `TMPDIR` if that is set, else beside the programs: /tmp is memory on many machines.
fn scratch() -> Result<PathBuf> {
    let parent = match env::var_os("TMPDIR") {
        Some(dir) => PathBuf::from(dir),
        None => target_dir()?,
    };
    Ok(parent.join("sordini-bench-data"))
}

/// The directory this program was built into.
pub(crate) fn target_dir() -> Result<PathBuf> {
    let program = env::current_exe()?;
    Ok(program.parent().ok_or("this program is in no directory")?.to_owned())
}

/// The broker to measure: `SORDINI`, or built now with the same profile as this program.
fn sordini() -> Result<PathBuf> {
    if let Some(program) = env::var_os("SORDINI") {
        return Ok(program.into());
    }
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["build", "--release", "--package", "sordini", "--manifest-path"]);
    cargo.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../Cargo.toml"));
    kafka::run(&mut cargo)?;
    Ok(target_dir()?.join("sordini"))
}
