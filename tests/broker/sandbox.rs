//! `sordini sandbox`. `packaging/python/tests` has the cases with real clients.

use std::{
    fs,
    io::{BufRead, BufReader, Lines, Write},
    net::{Ipv4Addr, SocketAddr, TcpStream},
    os::unix::{
        fs::PermissionsExt,
        process::{CommandExt, ExitStatusExt},
    },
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
    ports::free_address,
    roaming::{Bootstrap, Producer, Reader, are_in_sync},
    roomy::roomy_dir,
    small_disk::SmallDisk,
    wait::until,
};

const PROGRAM: &str = env!("CARGO_BIN_EXE_sordini");

#[test]
fn a_command_gets_the_cluster_and_its_own_arguments() {
    let script = r#""$0" topics -b "$KAFKA_BOOTSTRAP_SERVERS" --list --exclude-internal; echo "$@" $KAFKA_NODE_ID; exit 7"#;
    let words = ["--topic", "a:2", "--", "sh", "-c", script, PROGRAM, "-topic", "x"];
    assert_eq!(run(&words), (7, "a\n-topic x wrong\n".to_owned()));
}

#[test]
fn a_failed_start_says_why() {
    for (line, code, why) in [
        ("--override num.partitions=many", 1, "num.partitions"),
        ("--override log.dirs=/data", 1, "cannot be overridden"),
        ("--override metadata.log.dir=other", 1, "cannot be overridden"),
        ("--topic a/b", 1, "a/b"),
        ("--topic a:0", 1, "from 1"),
        ("-- ./missing", 127, "cannot run ./missing"),
    ] {
        let outcome = run(&Vec::from_iter(line.split(' ')));
        assert!(outcome.0 == code && outcome.1.contains(why), "{line}: {outcome:?}");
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
    let words = ["--dir", dir.path().to_str().unwrap(), "--nodes=3", "--topic=t"];
    let mut sandbox = Sandbox::start(&words);
    for (fault, cure) in [("kill", "start"), ("stop", "start"), ("freeze", "thaw")] {
        let is_in_sync = |it| are_in_sync(&mut Client::connect(it));
        assert!(sandbox.addresses().all(is_in_sync), "before {fault}");
        let leader = sandbox.call("leader t 0")["leader"].take();
        assert_eq!(sandbox.call(&format!("{fault} {leader}")), json!({}));
        let next = sandbox.call("leader t 0");
        assert!(next["leader"].is_number() && next["leader"] != leader, "{next}");
        assert_eq!(sandbox.call(&format!("{cure} {leader}")), json!({}));
    }
    Producer::new(&sandbox.bootstrap(), "t").write();
    for line in ["kill 1", "kill 2", "kill 3", "start 3", "start 2", "start 1"] {
        assert_eq!(sandbox.call(line), json!({}), "{line}");
    }
    drop(sandbox);

    assert!(run(&words[..2]).1.contains("needs --nodes 3"));
    Reader::new(&Sandbox::start(&words).bootstrap(), "t").read_all(1);
}

#[test]
fn a_wrong_line_gets_an_error_and_changes_nothing() {
    let mut sandbox = Sandbox::start(&["--topic=t"]);
    for line in ["", "kill", "kill 2", "kill one", "start 1", "leader t 1", "leader u 0"] {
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
    for signal in [None, Some(Signal::SIGINT), Some(Signal::SIGQUIT), Some(Signal::SIGKILL)] {
        let mut sandbox = Sandbox::start(&[]);
        assert_eq!(sandbox.call("freeze 1"), json!({}));
        match signal {
            Some(signal) => kill(Pid::from_raw(sandbox.child.id().cast_signed()), signal).unwrap(),
            None => drop(sandbox.child.stdin.take()),
        }
        until(|| sandbox.child.try_wait().unwrap().is_some());
        until(|| sandbox.addresses().all(|it| TcpStream::connect(it).is_err()));
        assert_eq!(is_empty(sandbox.temporary.path()), signal != Some(Signal::SIGKILL));
    }
}

#[test]
fn a_command_kills_a_leader_and_gets_a_registry_url_that_is_one_url() {
    let script = r#"set -e; leader=$("$0" sandbox --control 'leader t 0' | tr -dc 0-9); "$0" sandbox --control "kill $leader"
                    "$0" sandbox --control 'leader t 0' | grep -vc $leader; "$0" sandbox --control "kill $leader" 2>&1 | grep -c down
                    echo $SCHEMA_REGISTRY_URL $SCHEMA_REGISTRY_URLS | tr -dc ' ,'"#;
    let words = ["--nodes=3", "--topic=t", "--schema-registry", "--", "sh", "-c", script, PROGRAM];
    assert_eq!(run(&words), (0, "{}\n1\n1\n ,,".to_owned()));
}

#[test]
fn each_node_has_its_witnesses_when_a_start_returns() {
    let mut sandbox = Sandbox::start(&["--nodes=3", "--topic=t"]);
    let dir = Path::new(sandbox.ready["dir"].as_str().unwrap()).to_owned();
    let logs = || {
        String::from_iter(
            (1..=3)
                .map(|id| fs::read_to_string(dir.join(format!("node-{id}/server.log"))).unwrap()),
        )
    };
    assert!(6 <= logs().matches("is a witness of").count());
    let leader = sandbox.call("leader t 0")["leader"].take();
    sandbox.call(&format!("kill {leader}"));
    let before = logs().matches("is a witness of").count();
    sandbox.call(&format!("start {leader}"));
    assert!(before + 4 <= logs().matches("is a witness of").count());
}

#[test]
fn a_key_without_effect_gives_one_warning() {
    let (code, output) = run(&["--nodes=3", "--override=retention.ms=1000", "--", "true"]);
    assert!(
        code == 0 && output.starts_with("warning: unknown configuration key retention.ms, ignored"),
        "{output}"
    );
    assert_eq!(output.lines().count(), 1, "{output}");
}

#[test]
fn producers_are_refused_only_below_four_mebibytes_of_free_space() {
    let script = r#""$0" configs -b "$KAFKA_BOOTSTRAP_SERVERS" --broker 1 --describe --all | grep -o 'reserve.bytes=[0-9]*' | head -n 1"#;
    assert_eq!(
        run(&["--", "sh", "-c", script, PROGRAM]),
        (0, "reserve.bytes=4194304\n".to_owned())
    );
}

#[test]
fn a_sandbox_takes_writes_with_less_free_space_than_the_default_reserve() {
    let Some(disk) = SmallDisk::new(2 << 30) else { return };
    // The default reserve is 5% of the disk.
    disk.fill_until(80_000_000);
    let script = r#"echo first | "$0" produce -b "$KAFKA_BOOTSTRAP_SERVERS" --topic a &&
                    "$0" get-offsets -b "$KAFKA_BOOTSTRAP_SERVERS" --topic a"#;
    let words = ["--topic", "a", "--", "sh", "-c", script, PROGRAM];
    let output = command(&words, disk.path()).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout), "a:0:1\n", "{output:?}");
}

#[test]
fn a_sandbox_without_input_serves_until_an_interrupt_kills_it() {
    for words in [&[][..], &["--", "sh", "-c", "echo; exec tail -f /dev/null"]] {
        let temporary = tempdir().unwrap();
        let mut command = command(words, temporary.path());
        let mut child =
            command.stdin(Stdio::null()).stdout(Stdio::piped()).process_group(0).spawn().unwrap();
        let mut output = BufReader::new(child.stdout.take().unwrap()).lines();
        if let Ok(ready) = output.next().unwrap().unwrap().parse::<Value>() {
            let mut control = Command::new(PROGRAM);
            control.args(["sandbox", "--control", "stop 1"]);
            assert!(
                control
                    .env("SORDINI_SANDBOX", ready["control_socket"].as_str().unwrap())
                    .output()
                    .unwrap()
                    .status
                    .success()
            );
        }
        kill(Pid::from_raw(child.id().cast_signed()), Signal::SIGINT).unwrap();
        assert_eq!(child.wait().unwrap().signal(), Some(Signal::SIGINT as i32));
        assert!(is_empty(temporary.path()));
    }
}

#[test]
fn clients_need_a_password_and_an_acl_and_other_users_see_no_password() {
    let console =
        format!("--override=sordini.console.listener={}", free_address(Ipv4Addr::LOCALHOST));
    let plain = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let dir = tempdir().unwrap();
    let file = dir.path().join("settings");
    let settings = format!(
        "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\nsuper.users=User:admin\n\
         listener.name.plaintext.plain.sasl.jaas.config={plain} user_admin=\"s3cret\" user_alice=\"s3cret\";\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    );
    fs::write(&file, settings).unwrap();
    let mut sandbox = Sandbox::start(&[
        "--nodes=3",
        "--topic=t",
        "--schema-registry",
        &console,
        "--config",
        file.to_str().unwrap(),
    ]);
    assert_eq!(sandbox.ready["warnings"], json!([]));
    for (user, password, topics) in
        [("admin", "s3cret", Some("t\n")), ("alice", "s3cret", Some("")), ("admin", "wrong", None)]
    {
        let login = format!("{plain} username=\"{user}\" password=\"{password}\";");
        fs::write(
            &file,
            format!(
                "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={login}"
            ),
        )
        .unwrap();
        let mut list = Command::new(PROGRAM);
        list.args([
            "topics",
            "--list",
            "--topic=t",
            "-b",
            sandbox.ready["bootstrap_servers"].as_str().unwrap(),
        ]);
        let output = list.arg("--command-config").arg(&file).output().unwrap();
        let listed = String::from_utf8(output.stdout).unwrap();
        assert_eq!(
            output.status.success().then_some(listed.trim()),
            topics.map(str::trim),
            "{user}"
        );
    }
    let nodes = fs::read_to_string(format!("/proc/{0}/task/{0}/children", sandbox.child.id()))
        .unwrap_or_default();
    for pid in nodes.split_whitespace() {
        assert!(!fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap().contains("s3cret"));
    }
    let mode = fs::metadata(sandbox.ready["dir"].as_str().unwrap()).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o700);
    assert_eq!(sandbox.call("kill 1"), json!({}));
    assert_eq!(sandbox.call("start 1"), json!({}));
}

#[test]
fn the_tools_need_no_options_in_a_sandbox_with_passwords_and_acls() {
    let script = r#""$0" topics --create --topic a && "$0" topics --list --exclude-internal && "$0" cluster health --wait"#;
    let (code, output) = run(&[
        "--nodes=3",
        "--override=listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT",
        "--override=sasl.enabled.mechanisms=PLAIN",
        "--override=listener.name.plaintext.plain.sasl.jaas.config=\
         org.apache.kafka.common.security.plain.PlainLoginModule required user_a=b;",
        "--override=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "--",
        "sh",
        "-c",
        script,
        PROGRAM,
    ]);
    assert!(
        code == 0 && output.contains("Status: healthy\nBrokers: 3 of 3\nTopics: 1\n"),
        "{output}"
    );
}

#[test]
fn an_authorizer_alone_denies_anonymous_clients() {
    let script = r#""$0" topics -b "$KAFKA_BOOTSTRAP_SERVERS" --create --topic a"#;
    let authorizer =
        "--override=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let (code, output) = run(&["--schema-registry", authorizer, "--", "sh", "-c", script, PROGRAM]);
    assert!(code == 1 && output.contains("Authorization failed"), "{output}");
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
        Self { child, output, ready, temporary }
    }

    fn call(&mut self, line: &str) -> Value {
        writeln!(self.child.stdin.as_ref().unwrap(), "{line}").unwrap();
        self.output.next().unwrap().unwrap().parse().unwrap()
    }

    fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        self.ready["bootstrap_servers"].as_str().unwrap().split(',').map(|it| it.parse().unwrap())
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
    let temporary = roomy_dir();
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
