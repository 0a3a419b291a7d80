//! `sordini accounts`, and the manual's steps to remove a user.

use std::{
    fs,
    io::{self, Read, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    os::unix::fs::symlink,
    path::PathBuf,
    process::Command,
    thread,
};

use tempfile::TempDir;

use crate::common::TestBroker;

const AUTHORIZER: (&str, &str) =
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
const UNCHANGED: &str = "Nothing to change.\n";

#[test]
fn a_dry_run_prints_the_changes_of_the_real_one_and_a_second_run_has_none() {
    let site = Site::start(&[AUTHORIZER]);
    site.account("shop", "--topic a --operation Read");
    let changes = "add ACL: ALLOW User:shop READ on Topic:LITERAL:a from *\n\
                   add SCRAM-SHA-256 password: shop\nadd SCRAM-SHA-512 password: shop\nChanges: 3.";
    assert!(site.apply("--dry-run").unwrap().starts_with(changes));
    assert_eq!(site.state(), "");
    assert_eq!(site.apply("").unwrap().trim_end(), changes);
    assert_eq!(site.apply("--prune").unwrap(), UNCHANGED);
    // Later releases must find these markers.
    assert!(
        site.state().contains(r#"Owns:["ALLOW","User:shop","READ","TOPIC","LITERAL","a","*"]"#)
    );
    assert!(site.state().contains("'sordini-accounts:shop'"));
    site.write("shop/password", "new");
    site.apply("").unwrap();
    assert_eq!((site.logins("shop", "geheim"), site.logins("shop", "new")), (0, 2));
}

/// The manual's secure cluster offers only SCRAM-SHA-512, so no authentication can test the other password.
#[test]
fn a_mechanism_that_no_listener_offers_is_no_difference() {
    let site = Site::start(&[("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-512")]);
    site.account("shop", "");
    site.apply("").unwrap();
    assert_eq!(site.logins("shop", "geheim"), 1);
    assert_eq!(site.apply("").unwrap(), UNCHANGED);
    site.admin("configs @ --alter --user shop --add-config 'SCRAM-SHA-256=[password=other]'")
        .unwrap();
    assert_eq!(site.apply("").unwrap(), "set SCRAM-SHA-256 password: shop\nChanges: 1.\n");
}

#[test]
fn a_file_that_is_ignored_is_named() {
    let site = Site::start(&[]);
    site.account("shop", "");
    site.write("shop/quota", "producer_byte_rate=1");
    assert!(site.apply("").unwrap().contains("warning: accounts/shop/quota is ignored."));
}

#[test]
fn a_mounted_secret_that_was_written_on_windows_works() {
    let site = Site::start(&[AUTHORIZER]);
    for (file, text) in [("username", "shop"), ("password", "a,[b]=ü #c "), ("acls", "--topic a")]
    {
        site.write(&format!("s/..2027/{file}"), format!("\u{feff}{text}\r\n"));
        symlink(format!("..data/{file}"), site.path("s").join(file)).unwrap();
    }
    symlink("..2027", site.path("s/..data")).unwrap();
    site.write("..data/other", "");
    assert!(site.apply("").unwrap().contains("User:shop ALL on Topic:LITERAL:a from"));
    assert_eq!(site.logins("shop", "a,[b]=ü #c"), 2);
    fs::remove_file(site.path("s/..2027/acls")).unwrap();
    assert!(site.apply("--prune").unwrap_err().contains("s/acls: "));
}

#[test]
fn a_line_makes_the_acls_that_it_makes_in_a_shell() {
    let site = Site::start(&[AUTHORIZER]);
    let lines = [
        "--topic b  # --topic wages, which isn't ours \\",
        "--producer --idempotent --topic p --transactional-id 'x y'",
        "--consumer --topic \"c\" --group a#b --group '#c'",
        "--group my-group #comment",
        "-topic=d -operation read --oper Write --topic -e",
        "--add --force --wait --cluster=true --cluster true --operation Describe",
        "--topic f \\\n  --resource-pattern-type PREFIXED",
        "--topic '*' --allow-host ::1 --allow-principal User:CN=x --deny-principal User:y --deny-host 10.0.0.1",
    ];
    site.account("shop", &(lines.join("\n\n # c\n") + "\n--group #ops"));
    site.apply("").unwrap();
    let state = site.state();
    for line in lines.into_iter().chain(["--group '#ops'"]) {
        site.admin(&format!("acls @ --add --allow-principal User:shop {line}")).unwrap();
    }
    assert_eq!(site.state(), state);
    assert!(!state.contains("wages"));
}

#[test]
fn one_wrong_file_prevents_all_changes() {
    let site = Site::start(&[AUTHORIZER]);
    site.account("good", "--topic a");
    let check = |file: &str, content: &[u8], expected: &str| {
        site.account("wrong", "");
        site.write(&format!("wrong/{file}"), content);
        let printed = site.apply("").unwrap_err();
        assert!(printed.contains(&format!("wrong/{file}:{expected}")), "{expected}: {printed}");
        assert!(!printed.contains("geheim"), "{printed}");
    };
    check("password", b"", "1: the value is empty");
    check("password", b"\xef\xbb\xbf \r\n", "1: the value is empty");
    check("password", b"geheim\nmore", "2: only one line");
    check("password", b"geheim\xfc", " line 1 is not UTF-8");
    check("password", &vec![b'a'; 2 << 20], " the file is larger");
    check("username", b"*", "1: in an ACL");
    check("username", b"a\x1b[2J", "1: the name has an invisible");
    check("username", b"sordini-accounts:admin", "1: this name is reserved");
    for (line, expected) in [
        ("--topic a --operation Read Write", "word 5 belongs to no option"),
        ("geheim", "word 1 belongs to no option"),
        ("--topic a --producer false", "word 4"),
        ("--topic a --help", "word 3 is not an option"),
        ("--group “a”", "word 2"),
        ("--topic 'a", "a quote"),
        ("--topic ''", "the value of --topic"),
        ("--topic --cluster", "the value of --topic"),
        ("--topic a,b", "no topic"),
        ("--topic a*", "a* is not a pattern"),
        ("--topic a --remove", "a line only adds"),
        ("--topic a --deny-host 10.0.0.1", "--deny-host"),
        ("--topic a --allow-host 10.0.0.0/33", "the host"),
        ("--producer --topic a --group g", "--producer"),
        ("--group g --operation Write", "ResourceType GROUP"),
        (&"--topic a --allow-host ::1 ".repeat(101), "the line makes"),
    ] {
        check("acls", format!("# c\r\n{line}").as_bytes(), &format!("2: {expected}"));
    }
    fs::rename(site.path("wrong/acls"), site.path("wrong/acls.txt")).unwrap();
    site.write("wrong/username", "good");
    site.write("wrong/password", "other");
    site.write("username", "a level too high");
    let printed = site.apply("").unwrap_err();
    for expected in ["must be named acls", "the same username", "a directory with"] {
        assert!(printed.contains(expected), "{printed}");
    }
    site.remove("");
    assert!(site.apply("--prune").is_err());
    assert_eq!(site.state(), "");
}

#[test]
fn pruning_spares_what_was_made_by_hand_unless_it_was_adopted() {
    let site = Site::start(&[AUTHORIZER]);
    site.add_by_hand("old");
    site.admin("acls @ --add --allow-principal User:shop --topic a").unwrap();
    let by_hand = site.state();
    for (flag, left) in [("", &*by_hand), ("--adopt", "")] {
        site.account("old", "");
        site.account("shop", "--topic a\n--topic b");
        assert!(site.apply(flag).unwrap().contains("adopt"));
        let applied = site.state();
        site.remove("old");
        site.remove("shop");
        site.apply("").unwrap();
        site.apply("--prune --allow-empty --dry-run").unwrap();
        assert_eq!(site.state(), applied);
        site.apply("--prune --allow-empty").unwrap();
        assert_eq!(site.state(), left);
        assert_eq!(site.logins("shop", "geheim"), 0);
    }
}

/// Docker mounts an empty directory in the place of one that is missing.
#[test]
fn an_empty_directory_prunes_nothing_by_accident() {
    let site = Site::start(&[AUTHORIZER]);
    site.account("shop", "--topic a");
    site.apply("").unwrap();
    site.remove("shop");
    assert!(site.apply("--prune").unwrap_err().contains("--allow-empty"));
    assert_eq!(site.logins("shop", "geheim"), 2);
}

#[test]
fn only_another_user_prunes_the_caller() {
    let site = Site::start(&[AUTHORIZER]);
    site.account("ops", "--cluster --operation Alter");
    site.apply("").unwrap();
    let (state, ops) = (site.state(), site.login("SCRAM-SHA-512", "ops", "geheim"));
    site.remove("ops");
    site.run("accounts @ --directory accounts --prune --allow-empty", &ops).unwrap();
    assert_eq!(site.state(), state);
    site.apply("--prune --allow-empty").unwrap();
    assert_eq!(site.state(), "");
}

#[test]
fn a_cluster_without_an_authorizer_takes_accounts_but_no_acls() {
    let site = Site::start(&[]);
    site.account("shop", "--topic a");
    assert!(site.apply("").unwrap_err().contains("no authorizer"));
    assert_eq!(site.logins("shop", "geheim"), 0);
    site.account("shop", "");
    site.apply("").unwrap();
    assert_eq!(site.logins("shop", "geheim"), 2);
    site.remove("shop");
    site.apply("--prune --allow-empty").unwrap();
    assert_eq!(site.logins("shop", "geheim"), 0);
}

#[test]
fn markers_close_no_resource_that_is_open_to_everyone() {
    let site = Site::start(&[AUTHORIZER, ("allow.everyone.if.no.acl.found", "true")]);
    site.broker.client().create_topic("a", 1);
    site.account("shop", "--topic a");
    site.account("other", "");
    site.apply("").unwrap();
    site.admin("acls @ --remove --force --topic a").unwrap();
    let other = site.login("SCRAM-SHA-256", "other", "geheim");
    assert_eq!(site.run("topics @ --list", &other).unwrap(), "a\n");
    site.run("acls @ --list", &other).unwrap();
}

#[test]
fn a_run_that_is_cut_off_after_any_request_can_be_finished_or_undone() {
    let site = Site::start(&[AUTHORIZER]);
    let prune =
        |address| site.run("accounts @ --directory accounts --prune", &format!("-b {address}"));
    let only = |user: &str| {
        site.remove("");
        site.account(user, "--topic a");
    };
    let reach = |user: &str| {
        only(user);
        prune(site.broker.address).unwrap();
        site.state()
    };
    let ends = [("new", reach("new")), ("old", reach("old"))];
    for count in 0..30 {
        for (user, state) in &ends {
            reach("old");
            only("new");
            if prune(relay(site.broker.address, count)).is_ok() {
                return assert!(10 < count, "{count}");
            }
            assert_eq!(reach(user), *state, "after {count} requests");
        }
    }
    panic!("no run has finished");
}

#[test]
fn a_closed_output_does_not_stop_the_changes() {
    let site = Site::start(&[]);
    site.account("shop", "");
    let mut command =
        site.command("accounts @ --directory accounts", &format!("-b {}", site.broker.address));
    let (_, closed) = io::pipe().unwrap();
    command.stdout(closed).status().unwrap();
    assert_eq!(site.logins("shop", "geheim"), 2);
}

/// The manual once removed only SCRAM-SHA-256, and the user went on with SCRAM-SHA-512.
#[test]
fn the_steps_of_the_manual_lock_a_user_out() {
    let site = Site::start(&[AUTHORIZER, ("delegation.token.secret.key", "key")]);
    site.broker.client().create_topic("a", 1);
    site.add_by_hand("alice");
    site.admin("acls @ --add --allow-principal User:alice --topic a").unwrap();
    let alice = site.login("SCRAM-SHA-512", "alice", "geheim");
    let created =
        site.run("delegation-tokens @ --create --max-life-time-period -1", &alice).unwrap();
    let token: Vec<_> = created.lines().last().unwrap().split(' ').collect();
    let topics_by_token = || {
        let options =
            format!(r#"username="{}" password="{}" tokenauth="true""#, token[0], token[1]);
        let jaas = format!(
            "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required {options};"
        );
        site.run("topics @ --list", &site.connection("SCRAM-SHA-256", &jaas))
    };
    assert_eq!(topics_by_token().unwrap(), "a\n");
    let page =
        fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/authentication.md")).unwrap();
    let section = page.split("\n#").find(|it| it.starts_with("## Remove a user")).unwrap();
    for step in section.lines().filter_map(|line| line.strip_prefix("    sordini ")) {
        site.admin(&step.replace("-b localhost:9092", "@")).unwrap();
    }
    assert_eq!(site.logins("alice", "geheim"), 0);
    topics_by_token().unwrap_err();
}

#[test]
fn configs_refuses_an_empty_password_and_warns_of_the_other_mechanism() {
    let site = Site::start(&[]);
    site.add_by_hand("alice");
    let alter = |change| site.admin(&format!("configs @ --user alice --alter {change}"));
    assert!(
        alter("--add-config 'SCRAM-SHA-256=[password=]'")
            .unwrap_err()
            .contains("must not be empty")
    );
    assert!(
        alter("--delete-config SCRAM-SHA-256")
            .unwrap()
            .contains("SCRAM-SHA-512, which stays valid")
    );
    assert!(!alter("--delete-config SCRAM-SHA-512").unwrap().contains("warning"));
}

/// A broker, and a working directory with the directory `accounts`.
struct Site {
    broker: TestBroker,
    home: TempDir,
}

impl Site {
    fn start(properties: &[(&str, &str)]) -> Self {
        let jaas = "org.apache.kafka.common.security.plain.PlainLoginModule required user_admin=\"admin\";";
        let own = [
            ("listeners", "PLAINTEXT://127.0.0.1:0,SASL://127.0.0.1:0"),
            (
                "listener.security.protocol.map",
                "PLAINTEXT:PLAINTEXT,SASL:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
            ),
            ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"),
            ("listener.name.sasl.plain.sasl.jaas.config", jaas),
            ("super.users", "User:admin;User:ANONYMOUS"),
        ];
        let site = Self {
            broker: TestBroker::start_with(&[&own, properties].concat()),
            home: TempDir::new().unwrap(),
        };
        fs::create_dir(site.path("")).unwrap();
        site
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join("accounts").join(name)
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), content).unwrap();
    }

    fn account(&self, user: &str, acls: &str) {
        for (file, text) in [("username", user), ("password", "geheim"), ("acls", acls)] {
            self.write(&format!("{user}/{file}"), text);
        }
    }

    fn remove(&self, name: &str) {
        fs::remove_dir_all(self.path(name)).unwrap();
    }

    fn add_by_hand(&self, user: &str) {
        let both = "SCRAM-SHA-256=[password=geheim],SCRAM-SHA-512=[password=geheim]";
        self.admin(&format!("configs @ --alter --user {user} --add-config '{both}'")).unwrap();
    }

    fn apply(&self, flags: &str) -> Result<String, String> {
        self.admin(&format!("accounts @ --directory accounts {flags}"))
    }

    /// All users and ACLs, with the markers.
    fn state(&self) -> String {
        ["configs @ --describe --entity-type users", "acls @ --list"]
            .map(|line| self.admin(line).unwrap())
            .concat()
    }

    /// How many mechanisms accept the password.
    fn logins(&self, user: &str, password: &str) -> usize {
        let accepts = |mechanism: &&str| {
            self.run("cluster cluster-id @", &self.login(mechanism, user, password)).is_ok()
        };
        ["SCRAM-SHA-256", "SCRAM-SHA-512"].into_iter().filter(accepts).count()
    }

    fn admin(&self, line: &str) -> Result<String, String> {
        self.run(line, &self.login("PLAIN", "admin", "admin"))
    }

    fn login(&self, mechanism: &str, user: &str, password: &str) -> String {
        self.connection(mechanism, &format!("sasl.username={user}\nsasl.password={password}"))
    }

    /// The options of a tool. They hold until the next call for this mechanism.
    fn connection(&self, mechanism: &str, credentials: &str) -> String {
        let properties =
            format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\n{credentials}");
        fs::write(self.home.path().join(mechanism), properties).unwrap();
        let address = self.broker.running.as_ref().unwrap().address("SASL").unwrap();
        format!("-b {address} --command-config {mechanism}")
    }

    /// Standard output followed by standard error, as `Err` for the exit code 1.
    fn run(&self, line: &str, connection: &str) -> Result<String, String> {
        let output = self.command(line, connection).output().unwrap();
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        match output.status.code() {
            Some(0) => Ok(printed),
            Some(1) => Err(printed),
            _ => panic!("{line}: {}: {printed}", output.status),
        }
    }

    /// A shell splits the line, in which `@` stands for the connection.
    fn command(&self, line: &str, connection: &str) -> Command {
        let script = format!("exec \"$0\" {}", line.replace('@', connection));
        let mut command = Command::new("/bin/sh");
        command
            .args(["-c", &script, env!("CARGO_BIN_EXE_sordini")])
            .env_clear()
            .current_dir(&self.home);
        command
    }
}

/// An address that passes `count` requests of one connection on to the broker, and then closes.
pub(crate) fn relay(broker: SocketAddr, count: usize) -> SocketAddr {
    let pass = |mut from: &TcpStream, mut to: &TcpStream| {
        let mut size = [0; 4];
        from.read_exact(&mut size)?;
        let mut frame = size.to_vec();
        from.take(u32::from_be_bytes(size).into()).read_to_end(&mut frame)?;
        to.write_all(&frame)
    };
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        let (tool, broker) = (listener.accept()?.0, TcpStream::connect(broker)?);
        drop(listener);
        (0..count).try_for_each(|_| pass(&tool, &broker).and_then(|()| pass(&broker, &tool)))
    });
    address
}
