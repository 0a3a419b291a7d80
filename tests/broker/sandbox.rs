//! `sordini sandbox`. `python/tests` has the cases with real clients.

use std::{
    io::{BufRead, BufReader, Lines, Write},
    net::{SocketAddr, TcpStream},
    path::Path,
    process::{Child, ChildStdout, Command, Stdio},
};

use kafka_protocol::messages::MetadataRequest;
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use serde_json::{Value, json};
use tempfile::{TempDir, tempdir};

use crate::common::{
    Client,
    roaming::{Bootstrap, Producer, Reader, are_in_sync},
    wait::until,
};

const PROGRAM: &str = env!("CARGO_BIN_EXE_sordini");

#[test]
fn a_command_gets_the_cluster_and_its_own_arguments() {
    let script = r#""$0" topics -b "$KAFKA_BOOTSTRAP_SERVERS" --list --exclude-internal; echo "$@" $KAFKA_NODE_ID; exit 7"#;
    let words = [
        "--topic", "a:2", "--", "sh", "-c", script, PROGRAM, "-topic", "x",
    ];
    assert_eq!(run(&words), (7, "a\n-topic x wrong\n".to_owned()));
}

#[test]
fn a_failed_start_says_why() {
    for (line, code, why) in [
        ("--override num.partitions=many", 1, "num.partitions"),
        ("--override log.dirs=/data", 1, "cannot be overridden"),
        (
            "--override metadata.log.dir=other",
            1,
            "cannot be overridden",
        ),
        ("--topic a/b", 1, "a/b"),
        ("--topic a:0", 1, "from 1"),
        ("-- ./missing", 127, "cannot run ./missing"),
    ] {
        let outcome = run(&Vec::from_iter(line.split(' ')));
        assert!(
            outcome.0 == code && outcome.1.contains(why),
            "{line}: {outcome:?}"
        );
    }
}

#[test]
fn the_cluster_serves_until_the_command_has_handled_a_signal() {
    let script = r#"trap '"$0" topics -b "$KAFKA_BOOTSTRAP_SERVERS" --create --topic a && exit 9; exit 1' TERM
                    kill $PPID; while :; do :; done"#;
    assert_eq!(run(&["--", "sh", "-c", script, PROGRAM]).0, 9);
}

#[test]
fn records_survive_each_fault_and_a_second_sandbox_in_their_directory() {
    let dir = tempdir().unwrap();
    let words = [
        "--dir",
        dir.path().to_str().unwrap(),
        "--nodes=3",
        "--topic=t",
    ];
    let mut sandbox = Sandbox::start(&words);
    for (fault, cure) in [("kill", "start"), ("stop", "start"), ("freeze", "thaw")] {
        until(|| {
            sandbox
                .addresses()
                .all(|it| are_in_sync(&mut Client::connect(it)))
        });
        let leader = sandbox.call("leader t 0")["leader"].take();
        assert_eq!(sandbox.call(&format!("{fault} {leader}")), json!({}));
        let next = sandbox.call("leader t 0");
        assert!(
            next["leader"].is_number() && next["leader"] != leader,
            "{next}"
        );
        assert_eq!(sandbox.call(&format!("{cure} {leader}")), json!({}));
    }
    Producer::new(&sandbox.bootstrap(), "t").write();
    for line in [
        "kill 1", "kill 2", "kill 3", "start 3", "start 2", "start 1",
    ] {
        assert_eq!(sandbox.call(line), json!({}), "{line}");
    }
    drop(sandbox);

    assert!(run(&words[..2]).1.contains("needs --nodes 3"));
    Reader::new(&Sandbox::start(&words).bootstrap(), "t").read_all(1);
}

#[test]
fn a_wrong_line_gets_an_error_and_changes_nothing() {
    let mut sandbox = Sandbox::start(&["--topic=t"]);
    for line in [
        "",
        "kill",
        "kill 2",
        "kill one",
        "start 1",
        "leader t 1",
        "leader u 0",
    ] {
        assert!(sandbox.call(line)["error"].is_string(), "{line}");
    }
    assert_eq!(sandbox.call("leader t 0"), json!({"leader": 1}));
}

#[test]
fn each_sandbox_has_another_cluster_id() {
    let [one, other] = [(); 2].map(|()| {
        let sandbox = Sandbox::start(&[]);
        let mut client = Client::connect(sandbox.addresses().next().unwrap());
        client.call(12, &MetadataRequest::default()).cluster_id
    });
    assert_ne!(one, other);
}

#[test]
fn a_frozen_node_ends_with_its_sandbox() {
    for signal in [
        None,
        Some(Signal::SIGINT),
        Some(Signal::SIGQUIT),
        Some(Signal::SIGKILL),
    ] {
        let mut sandbox = Sandbox::start(&[]);
        assert_eq!(sandbox.call("freeze 1"), json!({}));
        match signal {
            Some(signal) => kill(Pid::from_raw(sandbox.child.id().cast_signed()), signal).unwrap(),
            None => drop(sandbox.child.stdin.take()),
        }
        until(|| sandbox.child.try_wait().unwrap().is_some());
        until(|| {
            sandbox
                .addresses()
                .all(|it| TcpStream::connect(it).is_err())
        });
        assert_eq!(
            is_empty(sandbox.temporary.path()),
            signal != Some(Signal::SIGKILL)
        );
    }
}

struct Sandbox {
    child: Child,
    output: Lines<BufReader<ChildStdout>>,
    ready: Value,
    temporary: TempDir,
}

impl Sandbox {
    fn start(words: &[&str]) -> Self {
        let temporary = tempdir().unwrap();
        let mut child = command(words, temporary.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut output = BufReader::new(child.stdout.take().unwrap()).lines();
        let ready = output.next().unwrap().unwrap().parse().unwrap();
        Self {
            child,
            output,
            ready,
            temporary,
        }
    }

    fn call(&mut self, line: &str) -> Value {
        writeln!(self.child.stdin.as_ref().unwrap(), "{line}").unwrap();
        self.output.next().unwrap().unwrap().parse().unwrap()
    }

    fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        self.ready["bootstrap_servers"]
            .as_str()
            .unwrap()
            .split(',')
            .map(|it| it.parse().unwrap())
    }

    fn bootstrap(&self) -> Bootstrap {
        (1..).zip(self.addresses()).collect()
    }
}

impl Drop for Sandbox {
    /// The wait closes the input first.
    fn drop(&mut self) {
        let _ = self.child.wait();
    }
}

/// Returns the exit code and all output. The sandbox must leave no file.
fn run(words: &[&str]) -> (i32, String) {
    let temporary = tempdir().unwrap();
    let output = command(words, temporary.path()).output().unwrap();
    assert!(is_empty(temporary.path()));
    (
        output.status.code().unwrap(),
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
    )
}

/// The environment has variables of an application, with which no node would start.
fn command(words: &[&str], temporary: &Path) -> Command {
    let mut command = Command::new(PROGRAM);
    command.arg("sandbox").args(words).env("TMPDIR", temporary);
    command.envs(["KAFKA_NODE_ID", "KAFKA_LOG_SEGMENT_BYTES"].map(|it| (it, "wrong")));
    command
}

fn is_empty(dir: &Path) -> bool {
    dir.read_dir().unwrap().next().is_none()
}
