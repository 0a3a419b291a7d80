//! The lines by which a test controls a sandbox.

use std::{
    fs,
    io::{self, BufRead, IsTerminal},
    os::unix::fs::FileTypeExt,
    thread,
};

use nix::{
    errno::Errno,
    libc,
    sys::signal::{
        self, SigHandler,
        Signal::{SIGCONT, SIGKILL, SIGSTOP, SIGTERM, SIGTTIN},
    },
};
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};

use super::{cluster::SandboxCluster, node::NodeProcessState, socket::ControlSocket};
use crate::{ToolConsole, ToolError, ToolResult, refuse};

pub(super) const HELP: &str = "\
Without a command, the sandbox prints its addresses as a line of JSON. It runs until its input ends, or until a signal if it has no input.
It responds to these lines, from its input or from --control:
  kill ID, stop ID        when SIGKILL or SIGTERM has ended the node
  start ID, thaw ID       when the node serves again, and the cluster is ready for the next fault
  freeze ID               when SIGSTOP has taken effect
  leader TOPIC PARTITION  when the partition has a running leader";

/// Starts the cluster, and responds to each line of the input and of the socket.
pub(super) async fn serve(
    cluster: &mut SandboxCluster,
    topics: &[(String, i32)],
    socket: &mut ControlSocket,
    console: &mut ToolConsole,
) -> ToolResult {
    let (mut lines, caller_gone) = read_input();
    let print = |console: &mut ToolConsole, value: Value| {
        console.bytes(format!("{value}\n").as_bytes())?;
        console.flush()
    };
    let serving = async {
        cluster.start_all(topics, console).await?;
        let mut description = cluster.describe();
        description["control_socket"] = socket.path().to_string_lossy().into();
        print(console, description)?;
        loop {
            tokio::select! {
                line = lines.recv() => match line {
                    Some(line) => print(console, respond(cluster, &String::from_utf8_lossy(&line)).await)?,
                    None => return Ok(()),
                },
                // The response is dropped if the caller has gone.
                (line, caller) = socket.next() => drop(caller.send(respond(cluster, &line).await)),
            }
        }
    };
    tokio::select! {
        outcome = serving => outcome,
        _ = caller_gone => Err(ToolError::OutputClosed),
    }
}

pub(super) async fn serve_socket(cluster: &mut SandboxCluster, socket: &mut ControlSocket) -> ! {
    loop {
        let (line, caller) = socket.next().await;
        // The response is dropped if the caller has gone.
        drop(caller.send(respond(cluster, &line).await));
    }
}

async fn respond(cluster: &mut SandboxCluster, line: &str) -> Value {
    match execute(cluster, line).await {
        Ok(response) => response,
        Err(ToolError::Refused(why)) => json!({"error": why}),
        Err(other) => json!({"error": format!("{other:?}")}),
    }
}

async fn execute(cluster: &mut SandboxCluster, line: &str) -> ToolResult<Value> {
    let number = |word: &str| word.parse().or_else(|_| refuse(format!("{word} is not a number")));
    match Vec::from_iter(line.split_whitespace())[..] {
        ["kill", id] => cluster.signal(number(id)?, &[SIGKILL], NodeProcessState::Down).await?,
        // SIGCONT lets a frozen node handle SIGTERM.
        ["stop", id] => {
            cluster.signal(number(id)?, &[SIGTERM, SIGCONT], NodeProcessState::Down).await?
        }
        ["freeze", id] => cluster.signal(number(id)?, &[SIGSTOP], NodeProcessState::Frozen).await?,
        ["thaw", id] => {
            cluster.signal(number(id)?, &[SIGCONT], NodeProcessState::Running).await?;
            cluster.settle().await?
        }
        ["start", id] => cluster.start(number(id)?).await?,
        ["leader", topic, partition] => {
            return Ok(json!({"leader": cluster.leader(topic, number(partition)?).await?}));
        }
        _ => {
            return refuse(
                "expected kill ID, stop ID, start ID, freeze ID, thaw ID or leader TOPIC PARTITION",
            );
        }
    }
    Ok(json!({}))
}

/// Returns the lines, and a channel that closes when the caller has closed both the input and the output. The end of the input alone
/// interrupts nothing, because a script may write all its lines before it reads a response.
fn read_input() -> (mpsc::Receiver<Vec<u8>>, oneshot::Receiver<()>) {
    let ((sender, lines), (caller, caller_gone)) = (mpsc::channel(1024), oneshot::channel());
    thread::spawn(move || {
        if !forward_input(&sender) {
            // The channels stay open, so only a signal ends the sandbox.
            return std::mem::forget((sender, caller));
        }
        drop(sender);
        // Errors and hangups are reported although no event is requested.
        let mut output = libc::pollfd { fd: libc::STDOUT_FILENO, events: 0, revents: 0 };
        // SAFETY: the kernel reads and writes one `pollfd` during the call.
        while Errno::result(unsafe { libc::poll(&raw mut output, 1, -1) }) == Err(Errno::EINTR) {}
        drop(caller);
    });
    (lines, caller_gone)
}

/// Sends the lines of standard input to `lines`. Returns false if there is no input that could end: a job in the background has
/// `/dev/null`, or a terminal that it may not read.
fn forward_input(lines: &mpsc::Sender<Vec<u8>>) -> bool {
    let is_device = fs::metadata("/dev/stdin").is_ok_and(|it| it.file_type().is_char_device());
    if is_device && !io::stdin().is_terminal() {
        return false;
    }
    // SAFETY: no handler is installed that could run at a bad moment. A read in the background then fails, and stops nothing.
    let _ = unsafe { signal::signal(SIGTTIN, SigHandler::SigIgn) };
    for line in io::stdin().lock().split(b'\n') {
        match line {
            // Sending fails only if the sandbox is ending.
            Ok(line) => drop(lines.blocking_send(line)),
            Err(_) => return !is_device,
        }
    }
    true
}
