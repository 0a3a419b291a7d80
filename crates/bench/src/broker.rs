//! Brokers under test: processes of either side, on their own ports, in their own directories.

use std::{
    fmt, fs,
    fs::File,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use clap::ValueEnum;
use nix::{
    sys::{
        prctl,
        resource::{Resource, getrlimit, setrlimit},
        signal::{Signal, kill},
    },
    unistd::Pid,
};

use crate::{Result, bench::Bench, probe, process};

/// The `ulimit -n` of both brokers, where the machine allows it. It must suffice for 10,000 partitions.
const OPEN_FILES: u64 = 20_000;
const START_LIMIT: Duration = Duration::from_secs(300);
const STOP_LIMIT: Duration = Duration::from_secs(300);

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Side {
    Sordini,
    Kafka,
    /// The last release of sordini.
    #[value(skip)]
    Released,
}

/// The target of the load: one node, or a cluster of several.
pub(crate) trait Subject {
    /// The start of a row's name, in a table that has one node and three.
    const LABEL: &str;

    /// The nodes that run.
    fn nodes(&self) -> Vec<&Broker>;

    fn address(&self) -> String {
        let nodes = self.nodes();
        let addresses = nodes.iter().map(|node| format!("127.0.0.1:{}", node.port));
        addresses.collect::<Vec<_>>().join(",")
    }

    /// Returns the result of `work`, and the CPU time that all nodes spent on it.
    fn cpu_time_of<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<(T, Duration)> {
        let spent = || -> Result<Duration> {
            let nodes = self.nodes();
            nodes.iter().map(|node| process::cpu_time(node.pid())).sum()
        };
        let before = spent()?;
        let done = work()?;
        Ok((done, spent()?.saturating_sub(before)))
    }
}

impl Subject for Broker {
    const LABEL: &str = "one node";

    fn nodes(&self) -> Vec<&Broker> {
        vec![self]
    }
}

impl Side {
    /// Below the ports the kernel gives to clients; controller and metrics are the next two, and further nodes follow.
    pub(crate) fn port(self) -> u16 {
        match self {
            Side::Sordini => 22500,
            Side::Kafka => 22510,
            Side::Released => 22520,
        }
    }
}

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Side::Sordini => "sordini",
            Side::Kafka => "kafka",
            Side::Released => "released",
        })
    }
}

#[derive(Debug)]
pub(crate) struct Broker {
    process: Child,
    side: Side,
    port: u16,
    dir: PathBuf,
    /// Just before the fork.
    begun: Instant,
    /// From then to the first ApiVersions response.
    started_in: Duration,
}

impl Broker {
    /// Starts a broker in `dir`, where its data may already be, and waits until it responds.
    /// `properties` are further lines for its `server.properties`.
    pub(crate) fn start(bench: &Bench, side: Side, dir: &Path, properties: &str) -> Result<Broker> {
        let mut broker = Broker::spawn(bench, side, side.port(), dir, properties)?;
        broker.wait_until_ready()?;
        Ok(broker)
    }

    /// The same without the wait, on that port and the next two.
    pub(crate) fn spawn(
        bench: &Bench,
        side: Side,
        port: u16,
        dir: &Path,
        properties: &str,
    ) -> Result<Broker> {
        let more = properties;
        if probe::connect(port).is_ok() {
            return Err(format!("port {port} is taken by another broker").into());
        }
        let properties = dir.join("server.properties");
        fs::write(&properties, server_properties(port, dir) + more)?;

        let mut command = match side {
            Side::Sordini | Side::Released => {
                let released = bench.released.as_ref().filter(|_| side == Side::Released);
                let mut command = Command::new(released.unwrap_or(&bench.sordini));
                command.arg(&properties);
                command
            }
            Side::Kafka => {
                if !dir.join("data/meta.properties").exists() {
                    bench.kafka.format(&properties)?;
                }
                bench.kafka.broker(&properties)
            }
        };
        let log = File::create(dir.join("log"))?;
        let begun = Instant::now();
        let process = spawn_tied(command.current_dir(dir), log)?;
        Ok(Broker { process, side, port, dir: dir.to_owned(), begun, started_in: Duration::ZERO })
    }

    pub(crate) fn wait_until_ready(&mut self) -> Result<()> {
        let (side, port) = (self.side, self.port);
        while probe::connect(port).is_err() {
            if self.process.try_wait()?.is_some() || self.begun.elapsed() > START_LIMIT {
                return Err(format!(
                    "{side} does not start; its log ends with\n{}",
                    self.last_words()
                )
                .into());
            }
            thread::sleep(Duration::from_micros(200));
        }
        self.started_in = self.begun.elapsed();
        if !process::listens(self.pid(), port) {
            return Err(
                format!("a process other than the one started responds on port {port}").into()
            );
        }
        Ok(())
    }

    pub(crate) fn started_in(&self) -> Duration {
        self.started_in
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.id()
    }

    // Far below 2^53 KiB.
    #[allow(clippy::cast_precision_loss)]
    pub(crate) fn resident_kib(&self) -> Result<f64> {
        Ok(process::resident_kib(self.pid())? as f64)
    }

    pub(crate) fn port(&self) -> u16 {
        self.port
    }

    /// Where its logs and checkpoints are.
    pub(crate) fn data_dir(&self) -> PathBuf {
        self.dir.join("data")
    }

    pub(crate) fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill(Pid::from_raw(i32::try_from(self.pid())?), signal)?)
    }

    /// SIGTERM, and wait: the clean stop.
    pub(crate) fn stop(mut self) -> Result<()> {
        self.signal(Signal::SIGTERM)?;
        let deadline = Instant::now() + STOP_LIMIT;
        while self.process.try_wait()?.is_none() {
            if Instant::now() > deadline {
                return Err(format!(
                    "{} does not stop; its log ends with\n{}",
                    self.side,
                    self.last_words()
                )
                .into());
            }
            thread::sleep(Duration::from_millis(5));
        }
        Ok(())
    }

    /// kill -9.
    pub(crate) fn kill(mut self) -> Result<()> {
        self.process.kill()?;
        self.process.wait()?;
        Ok(())
    }

    /// Returns everything that the broker has logged since its start.
    pub(crate) fn log(&self) -> Result<String> {
        Ok(fs::read_to_string(self.dir.join("log"))?)
    }

    fn last_words(&self) -> String {
        let log = self.log().unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(10)..].join("\n")
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        // Already gone after `stop` and `kill`; in every other case its row is over.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Starts a program that ends with the calling thread, so that an interrupted benchmark leaves nothing behind.
pub(crate) fn spawn_tied(command: &mut Command, log: File) -> Result<Child> {
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    let (_, most) = getrlimit(Resource::RLIMIT_NOFILE)?;
    let open_files = OPEN_FILES.min(most);
    // SAFETY: between fork and exec, both calls are a system call and nothing else.
    unsafe {
        command.pre_exec(move || {
            prctl::set_pdeathsig(Signal::SIGKILL)?;
            Ok(setrlimit(Resource::RLIMIT_NOFILE, open_files, open_files)?)
        });
    }
    Ok(command.spawn().map_err(|err| format!("cannot run {:?}: {err}", command.get_program()))?)
}

/// The same settings for both: a node that is broker and controller, Kafka's defaults for everything
/// that matters, and no wait for other members in new groups.
fn server_properties(port: u16, dir: &Path) -> String {
    let controller = port + 1;
    let metrics = port + 2;
    let data = dir.join("data");
    format!(
        "process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:{controller}
listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}
controller.listener.names=CONTROLLER
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
log.dirs={}
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
group.initial.rebalance.delay.ms=0
log.segment.delete.delay.ms=1000
sordini.metrics.listener=127.0.0.1:{metrics}
sordini.console.listener=127.0.0.1:0
",
        data.display()
    )
}
