//! `sordini-bench`: the same work against this broker and against Apache Kafka, in turns, on one machine.
//!
//! ```text
//! options -> Bench (the programs, the sizes, a scratch directory)
//!   shared      the warm brokers that most tables share: first one node of each side, then three
//!   rows/*      loads brokers, and returns the rows of a table
//!   turns       the order and the number of runs
//!   report      rows -> a table, on the terminal and in docs/benchmarks.md
//! ```
//!
//! docs/benchmarks.md describes the method.

// A command line tool: its result is what it prints.
#![allow(clippy::print_stdout)]

mod batches;
mod bench;
mod broker;
mod client;
mod cluster;
mod kafka;
mod load;
mod machine;
mod mirror;
mod network;
mod probe;
mod process;
mod quiet;
mod report;
mod requests;
mod rows;
mod secured;
mod shared;
mod stats;
mod turns;
mod wire;
mod writer;

use std::{path::PathBuf, process::ExitCode, time::Instant};

use clap::{Parser, ValueEnum};

use crate::{
    bench::Bench,
    broker::Side,
    report::BenchmarkReport,
    rows::{Part, Table},
};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Measures this broker and Apache Kafka 4.4.0 side by side.
#[derive(Debug, Parser)]
#[command(name = "sordini-bench", version)]
struct Options {
    /// The tables to measure. Without any, all are measured and written into docs/benchmarks.md
    #[arg(value_enum)]
    tables: Vec<Table>,
    /// How often each broker takes its turn
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
    /// Measure one broker alone
    #[arg(long, value_enum)]
    only: Option<Side>,
    /// `small` shows only whether everything works
    #[arg(long, value_enum, default_value_t = Size::Full)]
    sizes: Size,
    /// The binary of the last release, which then takes turns too
    #[arg(long, value_name = "PROGRAM")]
    released: Option<PathBuf>,
    /// Write the tables into docs/benchmarks.md
    #[arg(long)]
    write: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Size {
    Full,
    Small,
}

fn main() -> ExitCode {
    match run(&Options::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(err) => {
            eprintln!("sordini-bench: {err}");
            ExitCode::FAILURE
        }
    }
}

fn run(options: &Options) -> Result<()> {
    let all = options.tables.is_empty();
    let write = options.write || (all && options.sizes == Size::Full && options.only.is_none());
    let bench = Bench::open(options)?;
    let chosen = |table| all || options.tables.contains(&table);
    if chosen(Table::Mirroring) && bench.sides.contains(&Side::Kafka) {
        // Maven Central cannot be reached from the namespace.
        kafka::MirrorMaker::fetch()?;
    }
    if chosen(Table::Network) || chosen(Table::Mirroring) {
        network::enter().map_err(|err| {
            format!("the tables `network` and `mirroring` need a network namespace: {err}")
        })?;
    }
    let mut report = BenchmarkReport::new(write.then(report::page));
    report.publish("machine", &machine::describe(&bench))?;

    // The brokers of one step are gone before those of the next start, because they use the same ports.
    measure(&bench, rows::ONE_NODE, chosen, shared::nodes, &mut report)?;
    measure(&bench, rows::THREE_NODES, chosen, shared::clusters, &mut report)?;
    measure(&bench, rows::OWN_BROKERS, chosen, |_| Ok(()), &mut report)?;
    report.outcome()
}

/// Measures the chosen parts on the brokers that `start` returns. A part that fails does not stop the others.
fn measure<S>(
    bench: &Bench,
    parts: &[Part<S>],
    chosen: impl Fn(Table) -> bool,
    start: impl FnOnce(&Bench) -> Result<S>,
    report: &mut BenchmarkReport,
) -> Result<()> {
    let parts = Vec::from_iter(parts.iter().filter(|(table, _)| chosen(*table)));
    if parts.is_empty() {
        return Ok(());
    }
    let mut subjects = start(bench)?;
    for (table, measure) in parts {
        eprintln!("measuring: {}", table.title());
        let begin = Instant::now();
        // Otherwise the kernel writes back the data of the last table during this one.
        nix::unistd::sync();
        let measured = measure(bench, &mut subjects);
        eprintln!("{} took {} s", table.name(), begin.elapsed().as_secs());
        report.add(*table, measured)?;
    }
    Ok(())
}
