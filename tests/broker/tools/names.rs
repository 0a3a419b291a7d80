//! Clients choose the names of groups and principals. The tools print them as text, whatever they hold.

use super::{SETTINGS, run};
use crate::common::TestBroker;

const HOSTILE: &str = "\nFORGED\u{1b}[2J\t\u{202e}";
const ESCAPED: &str = r"\nFORGED\u001b[2J\t\u202e";

#[test]
fn control_characters_in_names_are_escaped() {
    let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let authorizer = [("authorizer.class.name", class), ("super.users", "User:ANONYMOUS")];
    let broker = TestBroker::start_with(&[&SETTINGS[..], &authorizer].concat());
    broker.client().create_topic("t", 1);
    for command in [
        "groups --reset-offsets --group NAME --topic t --to-earliest --execute",
        "groups --list",
        "groups --list --state",
        "groups --describe --all-groups",
        "groups --delete --group NAME",
        "share-groups --delete --group NAME",
        "acls --add --allow-principal User:NAME --group NAME",
        "acls --list",
        "configs --alter --entity-type clients --entity-name NAME --add-config producer_byte_rate=1",
        "configs --describe --entity-type clients",
        "transactions describe --transactional-id NAME",
    ] {
        // Between letters, since some options are trimmed.
        let line = command.replace("NAME", &format!("a{HOSTILE}z"));
        let mut words: Vec<&str> = line.split(' ').collect();
        let address = format!("--bootstrap-server={}", broker.address);
        words.insert(1, &address);
        let (out, err, _) = run(&words, "");
        let said = out + &err;
        let is_raw = said.contains("\nFORGED") || said.contains(['\u{1b}', '\u{202e}']);
        assert!(said.contains(ESCAPED) && !is_raw, "{command}: {said:?}");
    }
}

#[test]
fn an_export_has_no_formula_and_no_control_character_and_reads_back() {
    let broker = TestBroker::start_with(&SETTINGS);
    broker.client().create_topic("t", 1);
    let address = broker.address.to_string();
    let reset = |more: &[&str]| {
        let groups = ["--group", HOSTILE, "--group", "=1+1", "--group", "@SUM(A1)"];
        let words = ["groups", "--reset-offsets", "--export", "-b", &address];
        let (out, err, code) = run(&[&words[..], &groups, more].concat(), "");
        assert!(code == 0 && !err.contains("\nFORGED"), "{out}{err}");
        out
    };
    let exported = reset(&["--topic", "t", "--to-earliest", "--execute"]);
    let expected = format!("\"'{ESCAPED}\",t,0,0\n\"'=1+1\",t,0,0\n\"'@SUM(A1)\",t,0,0\n\n");
    assert_eq!(exported, expected);
    let file = broker.dir.path().join("offsets.csv");
    std::fs::write(&file, &exported).expect("a file written");
    let file = file.to_str().expect("a path in Unicode");
    assert_eq!(reset(&["--from-file", file, "--dry-run"]), exported);
}
