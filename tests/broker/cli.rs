//! What `sordini` answers on the command line, by the program itself: text, and exit codes.

use std::{
    ffi::OsStr,
    fs,
    io::{BufRead, BufReader, Lines},
    net::TcpListener,
    os::unix::{ffi::OsStrExt, fs::symlink, net::UnixDatagram},
    path::Path,
    process::{Child, ChildStdout, Command, Output, Stdio},
    time::Duration,
};

use nix::{
    sys::{
        resource::{Resource, getrlimit},
        signal::{Signal, kill},
    },
    unistd::Pid,
};

const CONFIGURATION_IS_WRONG: i32 = 3;
const A_DIRECTORY_CANNOT_BE_USED: i32 = 4;
const AN_ADDRESS_IS_TAKEN: i32 = 5;

#[test]
fn config_shows_every_value_and_where_it_came_from() {
    let file = Properties::new("num.partitions=2\nbroker.rack = a\n");
    let output = sordini(
        &["config", &file.path, "--override", "num.partitions=4"],
        &[("KAFKA_MESSAGE_MAX_BYTES", "2000")],
    );
    assert_eq!(output.status.code(), Some(0));
    shows(&output.stdout, "num.partitions=4  (--override)");
    shows(&output.stdout, &format!("broker.rack=a  ({}:2)", file.path));
    shows(&output.stdout, "message.max.bytes=2000  (env KAFKA_MESSAGE_MAX_BYTES)");
    shows(&output.stdout, "fetch.max.bytes=57671680  (default)");
    shows(&output.stdout, "sordini.metrics.listener=127.0.0.1:9404  (default)");
}

#[test]
fn config_shows_the_defaults_that_the_node_uses() {
    let alone = sordini(&["config"], &[("KAFKA_NODE_ID", "1")]).stdout;
    let set =
        [("KAFKA_DEFAULT_REPLICATION_FACTOR", "3"), ("KAFKA_SOCKET_SEND_BUFFER_BYTES", "4096")];
    let first_of_three = sordini(&["config"], &set).stdout;
    for (key, if_alone, otherwise) in [
        ("socket.listen.backlog.size", 1024, 1024),
        ("socket.receive.buffer.bytes", -1, -1),
        ("offsets.topic.replication.factor", 1, 3),
        ("transaction.state.log.replication.factor", 1, 3),
        ("transaction.state.log.min.isr", 1, 2),
        ("share.coordinator.state.topic.replication.factor", 1, 3),
        ("share.coordinator.state.topic.min.isr", 1, 2),
    ] {
        shows(&alone, &format!("{key}={if_alone}  (default)"));
        shows(&first_of_three, &format!("{key}={otherwise}  (default)"));
    }
    shows(&alone, "socket.send.buffer.bytes=-1  (default)");
    shows(&first_of_three, "socket.send.buffer.bytes=4096  (env KAFKA_SOCKET_SEND_BUFFER_BYTES)");
}

/// An empty value is a value, so in a properties file a key without one must be a comment.
#[test]
fn config_shows_a_key_without_a_value_as_a_comment() {
    let output = sordini(&["config"], &[]);
    for key in ["broker.rack", "sordini.metrics.bearer.token"] {
        shows(&output.stdout, &format!("# {key}  (not set)"));
    }
    shows(&output.stdout, "cordoned.log.dirs=  (default)");
}

#[test]
fn without_file_and_environment_the_data_is_in_the_working_directory() {
    let output = sordini(&["config"], &[]);
    shows(&output.stdout, "log.dirs=./data  (built in)");
    shows(&output.stdout, "listeners=PLAINTEXT://127.0.0.1:9092  (built in)");
    assert_eq!(text(&output.stderr), "");
}

#[test]
fn every_wrong_value_is_named_before_anything_is_opened() {
    let file = Properties::new("num.partitions=0\nlog.retention.ms=x\nlog.dirs=/nowhere\n");
    let output = sordini(&[&file.path], &[]);
    assert_eq!(output.status.code(), Some(CONFIGURATION_IS_WRONG));
    assert_eq!(
        text(&output.stderr),
        format!(
            "error: Invalid value x for configuration log.retention.ms: Not a number of type LONG (set by {0}:2; \
             allowed: a whole number of -9223372036854775808 to 9223372036854775807)\n\
             error: Invalid value 0 for configuration num.partitions: Value must be at least 1 (set by {0}:1; \
             allowed: a whole number of 1 to 2147483647)\n",
            file.path
        )
    );
}

/// The old name of the number counts as long as nobody has used the new one.
#[test]
fn a_node_may_be_numbered_by_its_old_name() {
    let output = sordini(&["config", "--override", "broker.id=5"], &[]);
    assert_eq!(text(&output.stderr), "");
    shows(&output.stdout, "node.id=5  (--override)");
    shows(&output.stdout, "broker.id=5  (--override)");
    let both = ["--override", "broker.id=5", "--override", "node.id=6"];
    let output = sordini(&[&["config"][..], &both].concat(), &[]);
    assert_eq!(output.status.code(), Some(CONFIGURATION_IS_WRONG));
    assert!(text(&output.stderr).contains("node.id is 6, and broker.id must be the same"));
}

#[test]
fn unknown_keys_are_warned_of_by_name() {
    let file = Properties::new("nosuch.key=1\n");
    let output = sordini(&["config", &file.path], &[]);
    assert_eq!(output.status.code(), Some(0));
    assert_eq!(
        text(&output.stderr),
        format!("warning: unknown configuration key nosuch.key ({}:1), ignored\n", file.path)
    );
}

#[test]
fn a_file_that_is_not_there_is_an_error_that_names_it() {
    let output = sordini(&["/nowhere/server.properties"], &[]);
    assert_eq!(output.status.code(), Some(CONFIGURATION_IS_WRONG));
    assert_eq!(
        text(&output.stderr),
        "error: cannot read /nowhere/server.properties: No such file or directory (os error 2)\n"
    );
}

/// An encoding that is not UTF-8 was refused; after a byte order mark the first setting was lost, and with CR alone at the
/// ends of lines all of them.
#[test]
fn a_file_is_read_however_an_editor_has_saved_it() {
    let utf16 = "\u{feff}# Köln\r\nbroker.rack=Köln\r\n".encode_utf16();
    let utf16: Vec<u8> = utf16.flat_map(u16::to_le_bytes).collect();
    for (bytes, line) in [
        (&b"# K\xf6ln\nbroker.rack=K\xf6ln\n"[..], 2),
        ("# Köln\nbroker.rack=Köln\n".as_bytes(), 2),
        ("\u{feff}broker.rack=Köln\r\n".as_bytes(), 1),
        (b"# a comment\r\rbroker.rack=K\xf6ln\r", 3),
        (&utf16[..], 2),
    ] {
        let file = Properties::new(bytes);
        let output = sordini(&["config", &file.path], &[]);
        shows(&output.stdout, &format!("broker.rack=Köln  ({}:{line})", file.path));
        assert_eq!(text(&output.stderr), "");
    }
    // UTF-16 without a byte order mark must not pass for a file of unknown keys.
    let file = Properties::new(&b"a\0=\x001\0"[..]);
    let output = sordini(&[&file.path], &[]);
    assert_eq!(output.status.code(), Some(CONFIGURATION_IS_WRONG));
    assert_eq!(
        text(&output.stderr),
        format!("error: cannot read {}: line 1 is not UTF-8: save the file as UTF-8\n", file.path)
    );
}

/// It was passed over, as if nobody had set it.
#[test]
fn a_variable_in_an_old_encoding_is_read_as_a_file_is() {
    let output = Command::new(env!("CARGO_BIN_EXE_sordini"))
        .arg("config")
        .env_clear()
        .env("KAFKA_BROKER_RACK", OsStr::from_bytes(b"K\xf6ln"))
        .output()
        .expect("the program runs");
    shows(&output.stdout, "broker.rack=Köln  (env KAFKA_BROKER_RACK)");
}

#[test]
fn help_and_version_say_what_they_are_asked() {
    let help = sordini(&["--help"], &[]);
    assert_eq!(help.status.code(), Some(0));
    for word in ["[server.properties]", "--override", "config", "Exit codes", "SORDINI_LOG"] {
        assert!(text(&help.stdout).contains(word), "{word}");
    }
    let version = sordini(&["--version"], &[]);
    assert_eq!(
        text(&version.stdout),
        format!("sordini {}\n", host::process::version::BuildInfo::UNKNOWN)
    );
}

/// zsh looks for a command in the first word. A node's file may stand there too.
#[test]
fn a_command_is_completed_in_zsh_as_in_other_shells() {
    let output = sordini(&["completions", "zsh"], &[]);
    let script = text(&output.stdout);
    assert!(script.contains("{_sordini_commands; _files}"), "{script}");
    assert!(script.contains("case $line[1] in"), "{script}");
    assert!(!script.contains("$line[2]"), "{script}");
}

#[test]
fn an_override_without_a_value_is_a_wrong_command_line() {
    let output = sordini(&["--override", "num.partitions"], &[]);
    assert_eq!(output.status.code(), Some(2));
    assert!(text(&output.stderr).contains("key=value is expected"));
}

#[test]
fn a_malformed_override_is_not_shown() {
    for line in [
        "--override ssl.key.password:geheim",
        "config --over==geheim",
        "server.properties --override ssl.key.password geheim",
        "config server.properties --override ssl.key.password= geheim",
        "config --override ssl.key.password= geheim",
        "config --override num.partitions=1 ssl.key.password=geheim",
        "config --override ssl.key.password:geheim==",
        "config ssl.key.password=geheim",
        "config server.properties ssl.key.password=geheim",
    ] {
        let output = sordini(&line.split(' ').collect::<Vec<_>>(), &[]);
        let told = text(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{line}");
        assert!(told.contains("key=value is expected") && !told.contains("geheim"), "{told}");
    }
    let missing = sordini(&["/no/kafka.conf", "--override", "a=b"], &[]);
    assert_eq!(missing.status.code(), Some(3));
    assert!(text(&missing.stderr).contains("/no/kafka.conf"));
    let mistyped = sordini(&["--overide", "a=b"], &[]);
    assert!(text(&mistyped.stderr).contains("--overide"));
}

#[test]
fn the_first_line_of_the_log_names_the_version_and_the_commit() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = broker_in(dir.path())
        .args(["--override", "a.key.that.causes.a.warning=1"])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let said = lines_of_start(&mut broker);
    let version = sordini(&["--version"], &[]);
    assert!(said[0].ends_with(text(&version.stdout).trim()), "{said:#?}");
}

#[test]
fn a_start_is_a_few_lines_and_none_of_them_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = broker_in(dir.path()).stdout(Stdio::piped()).spawn().unwrap();
    let said = lines_of_start(&mut broker);
    assert!(said.len() < 10, "{said:#?}");
    assert!(!said.iter().any(|line| line.contains("WARN")), "{said:#?}");
}

/// The second node on a machine once did not start, for an address that nobody had asked for.
#[test]
fn a_default_address_for_metrics_that_is_taken_is_a_warning_and_one_that_was_asked_for_an_error() {
    // If this fails another has it, which is as good.
    let _taken = TcpListener::bind("127.0.0.1:9404");
    let dir = tempfile::tempdir().unwrap();
    let arguments = [
        "--override",
        &format!("log.dirs={}", dir.path().display()),
        "--override",
        "listeners=PLAINTEXT://127.0.0.1:0",
        "--override",
        "sordini.console.listener=",
    ];
    let mut broker = Command::new(env!("CARGO_BIN_EXE_sordini"))
        .args(arguments)
        .env_clear()
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let said = lines_of_start(&mut broker);
    let warnings: Vec<&String> = said.iter().filter(|line| line.contains("WARN")).collect();
    assert!(
        matches!(*warnings, [one] if one.contains("127.0.0.1:9404") && one.contains("sordini.metrics.listener")),
        "{said:#?}"
    );

    let asked = ["--override", "sordini.metrics.listener=0.0.0.0:9404"];
    let output = sordini(&[&arguments[..], &asked].concat(), &[]);
    let said = text(&output.stdout);
    assert_eq!(output.status.code(), Some(AN_ADDRESS_IS_TAKEN), "{said}");
    assert!(said.contains("0.0.0.0:9404 (sordini.metrics.listener)"), "{said}");
}

#[test]
fn a_console_without_authentication_beyond_loopback_is_a_warning() {
    for (address, count) in [("0.0.0.0", 1), ("127.0.0.1", 0)] {
        let dir = tempfile::tempdir().unwrap();
        let console = ["--override", &format!("sordini.console.listener={address}:0")];
        let mut broker =
            broker_in(dir.path()).args(console).stdout(Stdio::piped()).spawn().unwrap();
        let said = lines_of_start(&mut broker);
        let warnings = said
            .iter()
            .filter(|line| line.contains("WARN") && line.contains("has no authentication"));
        assert_eq!(warnings.count(), count, "{said:#?}");
    }
}

/// A container's first process hears of no signal that it does not ask for, and a start may take minutes.
#[test]
fn a_start_can_be_interrupted() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = broker_in(dir.path()).stdout(Stdio::null()).spawn().unwrap();
    while !dir.path().join(".lock").exists() {
        assert_eq!(broker.try_wait().unwrap(), None);
    }
    send(&broker, Signal::SIGTERM);
    // Not by the signal.
    assert_eq!(broker.wait().unwrap().code(), Some(0));
}

/// `compat-tests/packages/test_systemd.py` has the cases that need a real systemd.
#[test]
fn systemd_learns_when_the_node_is_ready_and_when_it_stops() {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("notify");
    let systemd = UnixDatagram::bind(&socket).unwrap();
    systemd.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let receives = |state: &str| {
        let mut message = [0; 1024];
        while let Ok(size) = systemd.recv(&mut message) {
            if text(&message[..size]).contains(state) {
                return true;
            }
        }
        false
    };
    let mut broker = broker_in(&dir.path().join("logs"))
        .env("NOTIFY_SOCKET", &socket)
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let is_ready = receives("READY=1\nSTATUS=the node has started");
    send(&broker, Signal::SIGTERM);
    assert_eq!(broker.wait().unwrap().code(), Some(0));
    assert!(is_ready);
    assert!(receives("STOPPING=1"));
}

#[cfg(target_os = "linux")]
#[test]
fn systemd_is_notified_at_an_abstract_socket() {
    use std::os::{linux::net::SocketAddrExt, unix::net::SocketAddr};
    let dir = tempfile::tempdir().unwrap();
    let name = dir.path().to_str().unwrap();
    let systemd = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(name).unwrap()).unwrap();
    systemd.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    let mut broker = broker_in(dir.path());
    broker.env("NOTIFY_SOCKET", format!("@{name}"));
    let mut broker = broker.stdout(Stdio::null()).spawn().unwrap();
    let mut message = [0; 1024];
    let mut messages = std::iter::from_fn(|| {
        let size = systemd.recv(&mut message).ok()?;
        Some(message[..size].starts_with(b"READY=1"))
    });
    let is_ready = messages.any(|it| it);
    send(&broker, Signal::SIGTERM);
    broker.wait().unwrap();
    assert!(is_ready);
}

/// GitHub's program is replaced by one that prints its arguments.
#[test]
fn only_a_release_candidate_is_published_as_a_prerelease() {
    let dir = tempfile::tempdir().unwrap();
    symlink("/bin/echo", dir.path().join("gh")).unwrap();
    for (version, is_candidate) in [("9.0.0-rc.1", true), ("9.0.0", false)] {
        let mut publish = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/publish"));
        publish.env("PATH", format!("{}:/usr/bin:/bin", dir.path().display()));
        publish.env("SORDINI_VERSION", version).args([&format!("v{version}"), "packages"]);
        let arguments = text(&publish.output().unwrap().stdout).to_string();
        assert!(arguments.starts_with("release create"), "{arguments}");
        assert_eq!(arguments.contains("--prerelease"), is_candidate, "{arguments}");
    }
}

#[test]
fn a_tool_that_would_add_accounts_to_zookeeper_names_the_variables() {
    let mut tool = Command::new(env!("CARGO_BIN_EXE_sordini"));
    let output =
        tool.args(["configs", "--zookeeper", "zookeeper:2181", "--alter"]).output().unwrap();
    assert!(text(&output.stderr).contains("KAFKA_CLIENT_USERS"));
}

/// A terminal that closes sends SIGHUP, and takes what the broker would write to with it.
#[test]
fn a_broker_whose_terminal_closes_stops_in_good_order() {
    let dir = tempfile::tempdir().unwrap();
    let broker = broker_in(dir.path());
    // Under `nohup make test` the signal would be ignored here too.
    let mut broker = Command::new("env")
        .args(["-i", "--default-signal=HUP"])
        .arg(broker.get_program())
        .args(broker.get_args())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    drop(broker.stderr.take());
    drop(serving(&mut broker));
    send(&broker, Signal::SIGHUP);
    assert_eq!(broker.wait().unwrap().code(), Some(0));
    assert!(dir.path().join(".kafka_cleanshutdown").exists());
}

/// `nohup` has it ignored.
#[test]
fn a_broker_that_is_to_outlive_its_terminal_does() {
    let dir = tempfile::tempdir().unwrap();
    let broker = broker_in(dir.path());
    let mut broker = Command::new("sh")
        .args(["-c", "trap '' HUP; exec \"$0\" \"$@\""])
        .arg(broker.get_program())
        .args(broker.get_args())
        .env_clear()
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let (_, _, said) = serving(&mut broker);
    send(&broker, Signal::SIGHUP);
    send(&broker, Signal::SIGTERM);
    let said: Vec<String> = said.map_while(Result::ok).collect();
    assert_eq!(broker.wait().unwrap().code(), Some(0));
    assert!(said[0].contains("SIGTERM received"), "{said:#?}");
}

/// With Kafka's default of three replicas nothing could read in a group, or write in transactions.
#[test]
fn a_node_that_is_the_whole_cluster_needs_no_replication_factors() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = broker_in(dir.path())
        // Whatever is set keeps a node from being one that was told nothing.
        .env("KAFKA_NODE_ID", "1")
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let (before, address, said) = serving(&mut broker);
    assert!(!before.iter().any(|line| line.contains("WARN")), "{before:#?}");
    let describe = ["groups", "--describe", "--group", "g"];
    let output = sordini(&[&describe[..], &["--bootstrap-server", &address]].concat(), &[]);
    assert!(text(&output.stdout).contains("GroupIdNotFound"), "{output:?}");
    send(&broker, Signal::SIGTERM);
    let said: Vec<String> = said.map_while(Result::ok).collect();
    broker.wait().unwrap();
    let of_topic =
        |line: &&String| line.contains("__consumer_offsets") && !line.contains("sordini::audit");
    let of_topic: Vec<&String> = said.iter().filter(of_topic).collect();
    assert!(
        matches!(*of_topic, [one] if one.contains("offsets.topic.replication.factor is not set")),
        "{said:#?}"
    );
}

#[test]
fn a_replication_factor_that_one_node_cannot_reach_is_told_with_what_to_set() {
    let dir = tempfile::tempdir().unwrap();
    let file = Properties::new("node.id=1\noffsets.topic.replication.factor=3\n");
    let mut broker = broker_in(dir.path()).arg(&file.path).stdout(Stdio::piped()).spawn().unwrap();
    let said = lines_of_start(&mut broker);
    let warnings: Vec<&String> = said.iter().filter(|line| line.contains("WARN")).collect();
    let where_and_what =
        [&*format!("offsets.topic.replication.factor is 3 ({}:2)", file.path), "Set it to 1"];
    assert!(
        matches!(*warnings, [one, other] if where_and_what.iter().all(|words| one.contains(words))
            && other.contains("transaction.state.log.replication.factor is 3 (default)")),
        "{said:#?}"
    );
}

#[test]
fn a_level_that_is_changed_holds_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = broker_in(dir.path()).stdout(Stdio::piped()).spawn().unwrap();
    let (_, address, said) = serving(&mut broker);
    let change = |option: &str, value: &str| {
        let logger = ["configs", "--alter", "--broker-logger", "1"];
        let output =
            sordini(&[&logger[..], &["--bootstrap-server", &address, option, value]].concat(), &[]);
        assert_eq!(output.status.code(), Some(0), "{output:?}");
    };
    // The next change is made over a connection of its own, whose end is told at this level.
    change("--add-config", "sordini::server::connection=DEBUG");
    change("--add-config", "root=ERROR,sordini.node.running=INFO");
    change("--delete-config", "sordini.server.connection");
    send(&broker, Signal::SIGTERM);
    let said: Vec<String> = said.map_while(Result::ok).collect();
    assert_eq!(broker.wait().unwrap().code(), Some(0));
    let has = |words: &str| said.iter().any(|line| line.contains(words));
    assert!(has("Updated the log level of root to ERROR"), "{said:#?}");
    assert!(has("the client closed the connection"), "{said:#?}");
    assert!(has("INFO sordini::node::running: stopped"), "{said:#?}");
    assert!(!has("SIGTERM received"), "{said:#?}");
}

#[test]
fn text_of_clients_forges_no_line_of_the_log() {
    const AUTHORIZER: &str =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let dir = tempfile::tempdir().unwrap();
    let mut broker = broker_in(dir.path())
        .args(["--override", AUTHORIZER])
        .args(["--override", "allow.everyone.if.no.acl.found=true"])
        .args(["--override", "unknown\nFORGED=1"])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let (mut said, address, rest) = serving(&mut broker);
    let group = "g\nFORGED\r\u{2028}\u{9b}2J";
    let tool = |words: &str| {
        let words: Vec<&str> = words.split(' ').collect();
        sordini(&[&words[..], &["-b", &address]].concat(), &[])
    };
    tool(&format!(
        "acls --add --deny-principal User:* --deny-principal User:a\nFORGED --group {group}"
    ));
    tool(&format!("groups --describe --group {group}"));
    send(&broker, Signal::SIGTERM);
    said.extend(rest.map_while(Result::ok));
    broker.wait().unwrap();
    for line in &said {
        let is_raw = line.contains(['\r', '\u{9b}', '\u{2028}']);
        assert!(!line.starts_with("FORGED") && !is_raw, "{said:#?}");
    }
    for escaped in [r"unknown\nFORGED", r"resourceName=g\nFORGED\r\u2028\u009b2J"] {
        assert!(said.iter().any(|it| it.contains(escaped)), "{said:#?}");
    }
}

/// The exit code tells a supervisor not to start the broker again.
#[test]
fn a_damaged_journal_of_the_controller_is_a_directory_that_cannot_be_used() {
    let dir = tempfile::tempdir().unwrap();
    let start =
        || lines_of_start(&mut broker_in(dir.path()).stdout(Stdio::piped()).spawn().unwrap());
    start();

    let journal = dir.path().join("__cluster_metadata-0/raft.journal");
    fs::write(&journal, "not a journal").unwrap();
    let output = broker_in(dir.path()).output().unwrap();
    let said = text(&output.stdout);
    assert_eq!(output.status.code(), Some(A_DIRECTORY_CANNOT_BE_USED), "{said}");
    assert!(said.contains("raft.journal"), "{said}");

    // What it tells the operator to do works.
    assert!(said.contains("move the file away and start again"), "{said}");
    fs::remove_file(&journal).unwrap();
    start();
    assert!(journal.exists());
}

/// Each is said with the exit code that tells a supervisor not to try again, and nothing in it is changed.
#[test]
fn a_directory_that_cannot_be_used_is_said_why() {
    const CLUSTER: &str = "4L6g3nShT-eMCtK--X86sw";
    let meta = |version: i32, cluster: &str| {
        format!(
            "version={version}\nnode.id=1\ncluster.id={cluster}\ndirectory.id=riwMfNd6L9HO0GOxa0zNcw\n"
        )
    };
    let other = "5L6g3nShT-eMCtK--X86sw";
    let metas = [
        (
            "of another cluster",
            meta(1, other),
            vec![format!("cluster.id={other}"), format!("this node has {CLUSTER}")],
        ),
        (
            "of another node",
            meta(1, CLUSTER).replace("node.id=1", "node.id=7"),
            vec!["node.id=7, this node has 1".to_owned()],
        ),
        ("of a newer format", meta(2, CLUSTER), vec!["version 2".to_owned()]),
        (
            "of a broker with ZooKeeper",
            "version=0\nbroker.id=1\n".to_owned(),
            ["version 0", "ZooKeeper", "To keep the records", "loses all old records"]
                .map(str::to_owned)
                .into(),
        ),
        (
            "of one that says no version",
            "broker.id=1\n".to_owned(),
            vec!["version 0".to_owned(), "ZooKeeper".to_owned()],
        ),
    ];
    for (what, meta, words) in metas {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("meta.properties");
        fs::write(&path, &meta).unwrap();
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let path_shown = path.display().to_string();
        refuses(
            broker_in(dir.path()).env("CLUSTER_ID", CLUSTER),
            what,
            &[&words[..], &[&path_shown]].concat(),
        );
        assert_eq!(fs::read_to_string(&path).unwrap(), meta, "{what}");
    }

    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("file");
    fs::write(&file, "").unwrap();
    let file_shown = file.display().to_string();
    refuses(&mut broker_in(&file), "a file", &[&file_shown]);
    // Not for root either.
    let nowhere = Path::new("/proc/sordini");
    refuses(&mut broker_in(nowhere), "not writable", &["/proc/sordini", "No such file"]);
    // At once, and where the controller begins its journal.
    for blocks in [0, 1] {
        let full = dir.path().join(format!("full at {blocks}"));
        let mut limited = Command::new("sh");
        let broker = broker_in(&full);
        let script = format!("ulimit -f {blocks}; trap '' XFSZ; exec \"$0\" \"$@\"");
        limited.args(["-c", &script]).arg(broker.get_program()).args(broker.get_args()).env_clear();
        refuses(&mut limited, "full", &[&full.display().to_string(), "File too large"]);
    }

    let mut holder = broker_in(dir.path()).stdout(Stdio::piped()).spawn().unwrap();
    let lines = BufReader::new(holder.stdout.take().unwrap()).lines();
    let is_held = lines.map_while(Result::ok).any(|line| line.contains("RUNNING"));
    assert!(is_held, "it starts");
    let dir_shown = dir.path().display().to_string();
    refuses(&mut broker_in(dir.path()), "in use", &[&dir_shown, "locked by another process"]);
    // With the same configuration, the address is taken as well.
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let listeners = format!("listeners=PLAINTEXT://{}", taken.local_addr().unwrap());
    refuses(
        broker_in(dir.path()).args(["--override", &listeners]),
        "started twice",
        &[&dir_shown, "locked by another process"],
    );
    holder.kill().unwrap();
    holder.wait().unwrap();
}

/// The broker does not start, for a data directory, and says all of this in the first line that tells of an error, and
/// where it gives up.
#[track_caller]
fn refuses(broker: &mut Command, what: &str, words: &[&str]) {
    let mut broker = broker.stdout(Stdio::piped()).spawn().unwrap();
    let mut said = Vec::new();
    for line in BufReader::new(broker.stdout.take().unwrap()).lines() {
        said.push(line.unwrap());
        if said.iter().any(|line| line.contains("RUNNING")) {
            broker.kill().unwrap();
            break;
        }
    }
    let code = broker.wait().unwrap().code();
    assert_eq!(code, Some(A_DIRECTORY_CANNOT_BE_USED), "{what}: {said:#?}");
    let has_all = |line: &String| words.iter().all(|word| line.contains(word));
    let mut errors = said.iter().filter(|line| line.contains("ERROR"));
    let gives_up = said.iter().find(|line| line.contains("cannot start"));
    assert!(
        [errors.next(), gives_up].into_iter().all(|line| line.is_some_and(has_all)),
        "{what}: {words:?} in {said:#?}"
    );
}

/// What a broker says until it runs; it is killed then.
#[track_caller]
fn lines_of_start(broker: &mut Child) -> Vec<String> {
    let lines = BufReader::new(broker.stdout.take().unwrap()).lines();
    let mut said = Vec::new();
    for line in lines.map_while(Result::ok).filter(|it| !is_about_this_machine(it)).take(20) {
        let is_last = line.contains("Transitioning from RECOVERY to RUNNING");
        said.push(line);
        if is_last {
            break;
        }
    }
    broker.kill().unwrap();
    broker.wait().unwrap();
    assert!(said.last().is_some_and(|line| line.contains("RUNNING")), "{said:#?}");
    said
}

/// Waits until a broker runs: what it has said, where it serves clients, and what it will say.
#[track_caller]
fn serving(broker: &mut Child) -> (Vec<String>, String, Lines<BufReader<ChildStdout>>) {
    let mut lines = BufReader::new(broker.stdout.take().unwrap()).lines();
    let mut said = Vec::new();
    for line in lines.by_ref().map_while(Result::ok).filter(|it| !is_about_this_machine(it)) {
        said.push(line);
        if said.last().is_some_and(|line| line.contains("RUNNING")) {
            break;
        }
    }
    let address = said.iter().find_map(|line| line.split_once("listener=\"PLAINTEXT\" address="));
    let address = address.unwrap_or_else(|| panic!("it does not serve: {said:#?}"));
    let address = address.1.to_owned();
    (said, address, lines)
}

fn send(broker: &Child, signal: Signal) {
    let pid = Pid::from_raw(i32::try_from(broker.id()).unwrap());
    kill(pid, signal).unwrap();
}

/// A broker with its data in `dir`, on a port of its own.
fn broker_in(dir: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_sordini"));
    command
        .args(["--override", &format!("log.dirs={}", dir.display())])
        .args(["--override", "listeners=PLAINTEXT://127.0.0.1:0"])
        .args(["--override", "sordini.metrics.listener="])
        .args(["--override", "sordini.console.listener="])
        .env_clear();
    command
}

fn sordini(arguments: &[&str], environment: &[(&str, &str)]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_sordini"))
        .args(arguments)
        .env_clear()
        .envs(environment.iter().copied())
        .output()
        .expect("the program runs")
}

/// A `server.properties` that goes when the test does.
struct Properties {
    path: String,
    _directory: tempfile::TempDir,
}

impl Properties {
    fn new(text: impl AsRef<[u8]>) -> Properties {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("server.properties");
        fs::write(&path, text).expect("a file written");
        Properties {
            path: path.to_str().expect("a path in Unicode").to_owned(),
            _directory: directory,
        }
    }
}

#[track_caller]
fn shows(stdout: &[u8], line: &str) {
    let stdout = text(stdout);
    assert!(stdout.lines().any(|shown| shown == line), "no `{line}` in\n{stdout}");
}

fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).expect("text")
}

/// The broker rightly warns of a low hard limit, which no test can raise.
fn is_about_this_machine(line: &str) -> bool {
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    hard < 4096 && line.contains("the limit of open files")
}
