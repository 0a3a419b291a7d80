//! `sordini sandbox`: a new cluster for one command, or for a test that controls its nodes through standard input.
//!
//! The nodes are processes of this program, and faults are signals to them. The broker knows nothing of the sandbox.

mod cluster;
mod control;
mod node;
mod ready;
mod settings;
mod socket;

use std::{
    ffi::OsString,
    fs::File,
    io,
    os::{fd::AsRawFd, unix::process::ExitStatusExt},
    path::PathBuf,
    process::Command,
};

use clap::{Args, value_parser};
use futures_util::future::select_all;
use nix::{
    libc,
    sys::signal::{self, SigHandler, Signal, kill},
    unistd::Pid,
};
use tokio::signal::unix::{self, SignalKind};

use self::{cluster::SandboxCluster, socket::ControlSocket};
use crate::{
    ToolConsole, ToolError, ToolResult,
    connection::target::{CONFIG_VARIABLE, SERVERS_VARIABLE},
    signals,
};

#[derive(Debug, Args)]
#[command(after_help = control::HELP)]
pub struct SandboxOptions {
    /// How many nodes to start. Each is broker and controller
    #[arg(long, value_name = "count", default_value_t = 1, value_parser = value_parser!(i32).range(1..=9))]
    nodes: i32,
    /// Create this topic; may be repeated
    #[arg(long = "topic", value_name = "name[:partitions]", value_parser = parse_topic)]
    topics: Vec<(String, i32)>,
    /// Set a key on all nodes; may be repeated
    #[arg(long = "override", value_name = "key=value")]
    overrides: Vec<String>,
    /// Set the keys of this properties file on all nodes. Unlike --override, it hides passwords from other users
    #[arg(long, value_name = "file")]
    config: Option<PathBuf>,
    /// Serve the schema registry
    #[arg(long)]
    schema_registry: bool,
    /// The first node's port, in place of a free one
    #[arg(long, value_name = "port")]
    port: Option<u16>,
    /// Keep the data and the logs in this directory, in place of a temporary one
    #[arg(long, value_name = "directory")]
    dir: Option<PathBuf>,
    /// Start nothing, and send a line such as 'kill 1' to the sandbox whose socket SORDINI_SANDBOX names
    #[arg(long, value_name = "line", exclusive = true)]
    control: Option<String>,
    /// Run this with KAFKA_BOOTSTRAP_SERVERS, SCHEMA_REGISTRY_URL and SORDINI_SANDBOX, and exit with its code
    #[arg(last = true)]
    command: Vec<OsString>,
}

/// The signals that end the sandbox.
struct TerminationSignals {
    streams: Vec<(Signal, unix::Signal)>,
    last: Option<Signal>,
}

pub(super) async fn run(options: SandboxOptions, console: &mut ToolConsole) -> ToolResult {
    if let Some(line) = &options.control {
        return socket::call(line, console).await;
    }
    let mut signals = TerminationSignals::new().map_err(ToolError::refused)?;
    match run_cluster(&options, &mut signals, console).await {
        // The message may quote a node's log, so it is printed line by line.
        Err(ToolError::Refused(why)) => {
            why.lines().for_each(|line| console.error(line));
            Err(ToolError::Reported(1))
        }
        Err(ToolError::Reported(code)) => {
            signals.end_if_interrupted(code);
            Err(ToolError::Reported(code))
        }
        outcome => outcome,
    }
}

async fn run_cluster(
    options: &SandboxOptions,
    signals: &mut TerminationSignals,
    console: &mut ToolConsole,
) -> ToolResult {
    let mut cluster = SandboxCluster::new(options)?;
    let mut socket = ControlSocket::bind()?;
    let outcome = match options.command.split_first() {
        None => {
            let serving = control::serve(&mut cluster, &options.topics, &mut socket, console);
            signals.interrupt(serving).await
        }
        Some((program, arguments)) => {
            let mut command = Command::new(program);
            command.args(arguments).env(socket::VARIABLE, socket.path());
            let starting = cluster.start_all(&options.topics, console);
            match signals.interrupt(starting).await {
                Ok(()) => serve_command(command, &mut cluster, &mut socket, signals, console).await,
                failure => failure,
            }
        }
    };
    if signals.last == Some(Signal::SIGTERM) && !cluster.has_started() {
        // The caller's timeout has probably expired, and the logs show what the start was waiting for.
        let logs = cluster.log_tails();
        logs.lines().for_each(|line| console.error(line));
    }
    outcome
}

/// Runs the command, and responds to the lines that it sends.
async fn serve_command(
    mut command: Command,
    cluster: &mut SandboxCluster,
    socket: &mut ControlSocket,
    signals: &mut TerminationSignals,
    console: &mut ToolConsole,
) -> ToolResult {
    command.env(SERVERS_VARIABLE, cluster.bootstrap_servers());
    let config = cluster.write_command_config()?;
    match &config {
        Some(file) => command.env(CONFIG_VARIABLE, file.path()),
        // An inherited variable is removed, because its file has the credentials of another cluster.
        None => command.env_remove(CONFIG_VARIABLE),
    };
    let urls = cluster.schema_registry_urls();
    match urls.first() {
        Some(url) => {
            command.env("SCHEMA_REGISTRY_URL", url).env("SCHEMA_REGISTRY_URLS", urls.join(","))
        }
        // Inherited URLs are removed, so that a test does not register its schemas with another cluster's registry.
        None => command.env_remove("SCHEMA_REGISTRY_URL").env_remove("SCHEMA_REGISTRY_URLS"),
    };
    let program = command.get_program().to_owned();
    let exit = tokio::select! {
        exit = run_command(command, signals) => exit,
        never = control::serve_socket(cluster, socket) => match never {},
    };
    let code = exit.unwrap_or_else(|err| {
        console.error(&format!("cannot run {}: {err}", program.display()));
        // A shell exits with the same codes for a command that it cannot find or run.
        if err.kind() == io::ErrorKind::NotFound { 127 } else { 126 }
    });
    // A node that has exited by itself is reported now, because its log is about to be removed.
    if let Err(ToolError::Refused(why)) = cluster.check_nodes() {
        why.lines().for_each(|line| console.error(line));
    }
    Err(ToolError::Reported(code))
}

/// Returns the command's exit code. Signals are passed on, and the cluster serves until the command has exited.
async fn run_command(mut command: Command, signals: &mut TerminationSignals) -> io::Result<u8> {
    let mut exits = unix::signal(SignalKind::child())?;
    let mut child = platform::process::kill_with_parent(&mut command).spawn()?;
    loop {
        if let Some(status) = child.try_wait()? {
            let code = status.code().or(status.signal().map(|it| 128 + it));
            return Ok(code.and_then(|it| it.try_into().ok()).unwrap_or(1));
        }
        tokio::select! {
            // Signals are polled first, so that one that has ended the command is noted before the command's exit.
            biased;
            // Ctrl-C is not passed on: the terminal sends it to the command too, and a second one would interrupt its cleanup.
            signal = signals.next() => if !matches!(signal, Signal::SIGINT | Signal::SIGQUIT) || !is_in_foreground() {
                kill(Pid::from_raw(child.id().cast_signed()), signal)?;
            },
            _ = exits.recv() => (),
        }
    }
}

/// Whether the keys of a terminal send their signals to this process group.
fn is_in_foreground() -> bool {
    // SAFETY: the calls take and return only numbers.
    File::open("/dev/tty")
        .is_ok_and(|it| unsafe { libc::tcgetpgrp(it.as_raw_fd()) == libc::getpgrp() })
}

impl TerminationSignals {
    fn new() -> io::Result<Self> {
        let mut wanted = vec![Signal::SIGINT, Signal::SIGQUIT, Signal::SIGTERM];
        // SAFETY: no handler is installed that could run at a bad moment.
        let inherited = unsafe { signal::signal(Signal::SIGHUP, SigHandler::SigIgn) }?;
        // Under `nohup`, SIGHUP is ignored, and stays so.
        if !matches!(inherited, SigHandler::SigIgn) {
            wanted.push(Signal::SIGHUP);
        }
        let listen = |it| Ok((it, unix::signal(SignalKind::from_raw(it as i32))?));
        let all = wanted.into_iter().map(listen).collect::<io::Result<_>>()?;
        signals::leave_to_tool();
        Ok(Self { streams: all, last: None })
    }

    async fn next(&mut self) -> Signal {
        let (_, at, _) = select_all(self.streams.iter_mut().map(|it| Box::pin(it.1.recv()))).await;
        *self.last.insert(self.streams[at].0)
    }

    /// Kills this process by SIGINT if that signal has ended the work. A shell leaves its loop only if Ctrl-C has killed the program, and
    /// takes an exit code to mean that the program has handled the key.
    fn end_if_interrupted(&self, code: u8) {
        if self.last == Some(Signal::SIGINT) && code == 128 + Signal::SIGINT as u8 {
            // SAFETY: no handler is installed that could run at a bad moment.
            let restored = unsafe { signal::signal(Signal::SIGINT, SigHandler::SigDfl) };
            // If this fails, the process still exits with `code`.
            let _ = restored.and_then(|_| signal::raise(Signal::SIGINT));
        }
    }

    /// Does the work, unless a signal comes first.
    async fn interrupt(&mut self, work: impl Future<Output = ToolResult>) -> ToolResult {
        tokio::select! {
            outcome = work => outcome,
            signal = self.next() => Err(ToolError::Reported(128 + signal as u8)),
        }
    }
}

/// Parses `--topic` into a name and a number of partitions. -1 leaves the number to `num.partitions`.
fn parse_topic(text: &str) -> Result<(String, i32), &'static str> {
    match text.split_once(':').map(|(name, count)| (name, count.parse())) {
        None => Ok((text.to_owned(), -1)),
        Some((name, Ok(count @ 1..))) => Ok((name.to_owned(), count)),
        Some(_) => Err("a number of partitions from 1 is expected after the colon"),
    }
}
