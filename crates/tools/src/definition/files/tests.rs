use proptest::prelude::*;

use super::*;
use crate::definition::print;

const EVERYTHING: &str = r#"---
topics:
  - name: orders
    partitions: 6
    replication-factor: 3
    settings:
      cleanup.policy: "compact,delete"
      min.cleanable.dirty.ratio: 0.25
      preallocate: true
      retention.ms: -1
accounts:
  - name: shop
acls:
  - principal: "User:shop"
    topic: shop-
    pattern: prefixed
    allow: [read, describe-configs]
    deny: [delete]
  - principal: "User:shop"
    cluster: true
    host: old-name
    allow: [idempotent-write]
    unchecked: true
quotas:
  - user: shop
    default-client-id: true
    settings:
      producer_byte_rate: 1024
groups:
  - name: "no"
    settings:
      consumer.session.timeout.ms: 50000
brokers:
  - id: all
    settings:
      log.retention.ms: 1000
  - id: 1
    settings:
      num.io.threads: 9
registry:
  compatibility: FULL
subjects:
  - name: orders-value
    settings:
      normalize: true
    versions:
      - version: 1
        id: 7
        deleted: true
        type: AVRO
        metadata: '{"properties":{"a":"1"}}'
        schema: '"string"'
      - type: PROTOBUF
        references:
          - name: a.proto
            subject: a
            version: 2
        schema: |
          syntax = "proto3";
          message B {}
"#;

fn parse(text: &str) -> Result<ClusterDefinition, Vec<String>> {
    let mut reader = DefinitionReader::default();
    reader.file(Path::new("f"), text);
    reader.finish()
}

#[track_caller]
fn reprinted(text: &str) -> String {
    print::yaml(&parse(text).expect("a definition"))
}

#[test]
fn a_printed_definition_is_read_as_it_was() {
    assert_eq!(reprinted(EVERYTHING), EVERYTHING);
    assert_eq!(reprinted(&EVERYTHING.replace('\n', "\r\n")), EVERYTHING);
    assert!(parse(&print::yaml(&ClusterDefinition::default())).expect("a definition").is_empty());
}

#[test]
fn other_spellings_of_yaml_mean_the_same() {
    let plain = "topics:\n- name: '010'\n  settings:\n    retention.ms: 86400000\n    cleanup.policy: compact,delete\n- name: '1.10'\n";
    for text in [
        "topics: [{name: 010, settings: {retention.ms: 1d, cleanup.policy: [compact, delete]}}, {name: 1.10}]",
        r#"{"topics": [{"name": "1.10"}, {"name": "010", "settings": {"retention.ms": "24h", "cleanup.policy": "compact,delete"}}]}"#,
        "x-usual: &usual {retention.ms: 5, cleanup.policy: 'compact,delete'}\ntopics:\n- name: !!str 010\n  settings:\n    \
         retention.ms: 1d\n    <<: *usual\n---\n---\nacls:\ntopics:\n- name: 1.10 # a comment\n",
    ] {
        assert_eq!(reprinted(text), reprinted(plain), "{text}");
    }
}

#[test]
fn an_error_has_its_line_and_the_likely_key() {
    for (text, expected) in [
        ("topic:\n- name: a", "f:1: the key topic is unknown. Did you mean topics?"),
        (
            "topics:\n- name: a\n  replicationFactor: 3",
            "f:3: the key replicationFactor is unknown. Did you mean replication-factor?",
        ),
        (
            "topics:\n- name: a\n  partitions: 1\n  partitions: 2",
            "f:4: the key partitions is repeated.",
        ),
        ("topics:\n- name: a\ntopics:\n- name: b", "f:3: the key topics is repeated."),
        ("topics:\n- name: a\n- name: a", "f:3: a is already defined at f:2."),
        ("topics:\n- name: a\n  partitions: 0", "f:3: 0 is not valid for partitions"),
        ("topics:\n- name: a\n  partitions:\n- name: b", "f:3: the value is missing."),
        ("topics:\n- name: a\n  settings:\n    retention.ms:7d", "f:3: lines of the form"),
        ("topics:\n  name: a", "f:1: a list is expected"),
        ("topics:\n- name: a b", "f:2: no topic can be named a b"),
        ("topics:\n- name: __consumer_offsets", "f:2: no topic can be named"),
        ("topics:\n- name: [a", "this is not valid YAML"),
        ("topics: !include other.yaml", "f:1: tags are not supported"),
        ("topics: &a [*a]", "f:1: the alias is inside"),
        ("groups:\n- name: “g”", "f:2: the value has typographic quotes"),
        ("accounts:\n- name: a\n  password: geheim", "f:3: a password is kept out of this file"),
        (
            "accounts:\n- name: a\n  password: {geheim: 1}",
            "f:3: a password is kept out of this file",
        ),
        (
            "accounts:\n- name: a\n  password: {env: NEVER_SET_1}",
            "f:3: the variable NEVER_SET_1 is not set.",
        ),
        (
            "accounts:\n- name: a\n  credentials: {SCRAM-SHA-256: salt=geheim}",
            "f:3: the credential is not",
        ),
        ("accounts:\n- name: sordini-apply/topic:a", "f:2: this name is reserved"),
        (
            "acls:\n- {principal: 'User:a', topic: a, group: g, allow: read}",
            "f:2: an ACL has one resource",
        ),
        (
            "acls:\n- {principal: 'User:a', cluster: false, allow: alter}",
            "f:2: an ACL has one resource",
        ),
        ("acls:\n- {principal: 'User:a', topic: a, allow: []}", "f:2: an ACL needs operations"),
        (
            "acls:\n- {principal: 'User:a', topic: a, allow: [wirte]}",
            "f:2: there is no operation wirte. Did you mean write?",
        ),
        ("quotas:\n- settings: {producer_byte_rate: 1}", "f:2: a quota needs a user"),
        (
            "subjects:\n- name: s\n  versions:\n  - {id: 1, schema: '\"int\"'}",
            "f:4: version and id go together",
        ),
    ] {
        let errors = parse(text).expect_err(text).join("\n");
        assert!(errors.contains(expected) && !errors.contains("geheim"), "{text}: {errors}");
    }
}

#[test]
fn aliases_cannot_make_a_small_file_endless() {
    let level = |n: usize| format!("x-{n}: &a{n} [{}]\n", format!("*a{}, ", n - 1).repeat(10));
    let text = "x-0: &a0 a\n".to_owned() + &String::from_iter((1..30).map(level));
    assert!(parse(&text).expect_err("too large")[0].contains("too large"));
    assert!(parse(&"[".repeat(100_000)).is_err());
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    /// Clients choose the names of groups, and the texts of schemas.
    #[test]
    fn any_text_survives_printing_and_reading(
        text in "([ \n\t\r\"'#:,\\[{*&!|>%@`~“\\\\.1a-]|null|---|\u{85}|\u{202e}|\u{feff}|(?s:.)){1,8}",
    ) {
        let holder = SettingsHolder::Config(ConfigResource { kind: ResourceKind::Group, name: text.clone() });
        let setting = SettingDefinition { text: text.clone(), line: FileLine::default() };
        let mut definition = ClusterDefinition::default();
        definition.settings.insert(holder.clone(), [("k".to_owned(), setting)].into());
        let printed = print::yaml(&definition);
        prop_assert!(!printed.contains(|c| c != '\n' && security::escape::is_special(c)), "{:?}", printed);
        let read = parse(&printed).map(|it| it.settings.get(&holder).map(|it| it["k"].text.clone()));
        prop_assert_eq!(read, Ok(Some(text)), "{:?}", printed);
    }
}
