//! The lines by which a test controls a sandbox.

use std::{
    io::{self, BufRead},
    thread,
};

use nix::{
    errno::Errno,
    libc,
    sys::signal::Signal::{SIGCONT, SIGKILL, SIGSTOP, SIGTERM},
};
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};

use super::{cluster::Cluster, node::State};
use crate::{Failure, console::Console, refuse};

pub(super) const HELP: &str = "\
Without a command, the sandbox prints its addresses as a line of JSON, and runs until the end of its input. It responds to these lines:
  kill ID, stop ID        when SIGKILL or SIGTERM has ended the node
  start ID                when the node serves again, on its old port and data
  freeze ID, thaw ID      when SIGSTOP or SIGCONT has taken effect
  leader TOPIC PARTITION  when the partition has a running leader";

/// Starts the cluster, and responds to each line of the input.
pub(super) async fn serve(
    cluster: &mut Cluster,
    topics: &[(String, i32)],
    console: &mut Console,
) -> Result<(), Failure> {
    let (mut lines, caller_gone) = read_input();
    let mut print = |value: Value| {
        console.bytes(format!("{value}\n").as_bytes())?;
        console.flush()
    };
    let serving = async {
        cluster.start_all(topics).await?;
        print(cluster.describe())?;
        while let Some(line) = lines.recv().await {
            match respond(cluster, &String::from_utf8_lossy(&line)).await {
                Err(Failure::Refused(why)) => print(json!({"error": why}))?,
                response => print(response?)?,
            }
        }
        Ok(())
    };
    tokio::select! {
        outcome = serving => outcome,
        _ = caller_gone => Err(Failure::Closed),
    }
}

async fn respond(cluster: &mut Cluster, line: &str) -> Result<Value, Failure> {
    let number = |word: &str| {
        word.parse()
            .or_else(|_| refuse(format!("{word} is not a number")))
    };
    match Vec::from_iter(line.split_whitespace())[..] {
        ["kill", id] => cluster.signal(number(id)?, &[SIGKILL], State::Down).await?,
        // The node may be frozen.
        ["stop", id] => {
            cluster
                .signal(number(id)?, &[SIGTERM, SIGCONT], State::Down)
                .await?
        }
        ["freeze", id] => {
            cluster
                .signal(number(id)?, &[SIGSTOP], State::Frozen)
                .await?
        }
        ["thaw", id] => {
            cluster
                .signal(number(id)?, &[SIGCONT], State::Running)
                .await?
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
        let mut input = io::stdin().lock().split(b'\n').map_while(Result::ok);
        // Sending fails only if the sandbox is ending.
        let _ = input.try_for_each(move |line| sender.blocking_send(line));
        // Errors and hangups are reported although no event is requested.
        let mut output = libc::pollfd {
            fd: libc::STDOUT_FILENO,
            events: 0,
            revents: 0,
        };
        // SAFETY: the kernel reads and writes one `pollfd` during the call.
        while Errno::result(unsafe { libc::poll(&raw mut output, 1, -1) }) == Err(Errno::EINTR) {}
        drop(caller);
    });
    (lines, caller_gone)
}
