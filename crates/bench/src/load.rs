//! The load of production, which is the Go program in `crates/bench/load`: keyed producers, many partitions, a group at the tail.

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use crate::{Result, bench, broker::Subject, kafka, mirror::ClusterPair};

/// The compiled program.
pub(crate) struct Generator(PathBuf);

#[derive(Debug, Clone, Copy)]
pub(crate) struct Shape {
    /// Records per second.
    pub(crate) rate: u32,
    pub(crate) partitions: i32,
    pub(crate) groups: u32,
    /// The topic has `flush.messages=1`.
    pub(crate) synced: bool,
}

impl Shape {
    pub(crate) const MODERATE: Shape =
        Shape { rate: 5_000, partitions: 100, groups: 1, synced: false };
    pub(crate) const HEAVY: Shape = Shape { rate: 50_000, ..Shape::MODERATE };

    pub(crate) fn topic(self) -> String {
        format!("load-{}{}", self.partitions, if self.synced { "-synced" } else { "" })
    }
}

/// The results that the clients saw in the measured window.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Window {
    pub(crate) p99_ms: f64,
    /// The CPU cores that all nodes used together.
    pub(crate) cores: f64,
}

/// The results that the transactional producers achieved in the measured window.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TransactionResult {
    /// Transactions per second.
    pub(crate) rate: f64,
    /// The CPU cores that all nodes used together.
    pub(crate) cores: f64,
}

impl Generator {
    pub(crate) fn build() -> Result<Generator> {
        let program = bench::target_dir()?.join("sordini-bench-load");
        let mut go = Command::new("go");
        go.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("load"));
        kafka::run(go.args(["build", "-buildvcs=false", "-o"]).arg(&program))?;
        Ok(Generator(program))
    }

    /// Loads the topic of that shape, which has a replica on each node. The window follows a [`warm_up`].
    /// Fails if a record is lost.
    pub(crate) fn run(
        &self,
        subject: &impl Subject,
        shape: Shape,
        window: Duration,
    ) -> Result<Window> {
        measure(self.command(subject, &pids(subject), window), shape)
    }

    /// Loads the source, while the timed group reads the copy. The CPU time is that of the destination and of its MirrorMaker.
    pub(crate) fn run_mirrored(
        &self,
        pair: &ClusterPair,
        shape: Shape,
        window: Duration,
    ) -> Result<Window> {
        let mut command = self.command(&pair.source, &pair.destination_pids(), window);
        command.arg(format!("-copy-server={}", pair.destination.address()));
        measure(command, shape)
    }

    /// Has each of `producers` commit one transaction after the other. Fails if one is refused, or is missing from the log.
    pub(crate) fn run_transactions(
        &self,
        subject: &impl Subject,
        producers: u32,
        window: Duration,
    ) -> Result<TransactionResult> {
        let mut command = self.command(subject, &pids(subject), window);
        let line = kafka::run(command.args([
            "-topic=transactions",
            "-partitions=12",
            &format!("-transactional-producers={producers}"),
        ]))?;
        Ok(TransactionResult {
            rate: field(&line, "transactions")? / field(&line, "seconds")?,
            cores: field(&line, "cores")?,
        })
    }

    fn command(&self, subject: &impl Subject, pids: &[u32], window: Duration) -> Command {
        let pids = Vec::from_iter(pids.iter().map(u32::to_string));
        let mut command = Command::new(&self.0);
        command.args([
            format!("-bootstrap-server={}", subject.address()),
            format!("-replicas={}", subject.nodes().len()),
            format!("-warm-up={}ms", warm_up(window).as_millis()),
            format!("-duration={}ms", window.as_millis()),
            format!("-pids={}", pids.join(",")),
        ]);
        command
    }
}

fn measure(mut command: Command, shape: Shape) -> Result<Window> {
    if shape.synced {
        command.arg("-topic-config=flush.messages=1");
    }
    let line = kafka::run(command.args([
        format!("-topic={}", shape.topic()),
        format!("-partitions={}", shape.partitions),
        format!("-groups={}", shape.groups),
        format!("-rate={}", shape.rate),
    ]))?;
    Ok(Window { p99_ms: field(&line, "p99_ms")?, cores: field(&line, "cores")? })
}

fn pids(subject: &impl Subject) -> Vec<u32> {
    subject.nodes().iter().map(|node| node.pid()).collect()
}

/// A value in the program's line of results.
fn field(line: &str, name: &str) -> Result<f64> {
    let mut words = line.split_whitespace();
    let value = words.find_map(|word| word.strip_prefix(name)?.strip_prefix('='));
    Ok(value.ok_or_else(|| format!("no {name} in: {line}"))?.parse()?)
}

/// How long the load runs before a measured window.
pub(crate) fn warm_up(window: Duration) -> Duration {
    (window / 4).min(Duration::from_secs(2))
}

/// The version of the generator's client library.
pub(crate) fn franz_go_version() -> &'static str {
    let mut lines = include_str!("../load/go.mod").lines();
    let version = lines.find_map(|line| line.trim().strip_prefix("github.com/twmb/franz-go v"));
    version.unwrap_or_default()
}
