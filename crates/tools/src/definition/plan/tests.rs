use std::path::Path;

use super::*;
use crate::definition::{
    files::DefinitionReader,
    snapshot::{FoundTopic, RegistrySnapshot},
};

const WEEK_MS: &str = "604800000";

fn definition(text: &str) -> ClusterDefinition {
    let mut reader = DefinitionReader::default();
    reader.file(Path::new("f"), text);
    reader.finish().expect("a definition")
}

/// Three brokers with the owned topic `t`, which has two partitions, three replicas and these settings of its own.
fn cluster(own: &[(&'static str, &str)]) -> ClusterSnapshot {
    let defaults =
        [("retention.ms", WEEK_MS), ("retention.bytes", "-1"), ("cleanup.policy", "delete")];
    let topic = FoundTopic {
        partitions: 2,
        factors: [3].into(),
        settings: own
            .iter()
            .map(|(key, value)| ((*key).to_owned(), Some((*value).to_owned())))
            .collect(),
        retention: defaults
            .iter()
            .chain(own)
            .map(|(key, value)| (*key, (*value).to_owned()))
            .collect(),
    };
    ClusterSnapshot {
        brokers: [1, 2, 3].into(),
        topics: [("t".to_owned(), topic)].into(),
        acls: Some(Default::default()),
        registry: Some(RegistrySnapshot::default()),
        owned: [OwnedItem::Topic("t".to_owned())].into(),
        ..ClusterSnapshot::default()
    }
}

fn pruning(text: &str, found: &ClusterSnapshot) -> Result<ClusterPlan, Vec<String>> {
    let policy = OwnershipPolicy {
        owner: MarkerOwner::of_apply(),
        prunes: true,
        adopts: false,
        caller: None,
    };
    make(&definition(text), found, &policy)
}

fn lines(plan: &ClusterPlan) -> Vec<String> {
    plan.steps.iter().flat_map(PlanStep::changes).map(|it| it.text).collect()
}

#[test]
fn only_a_change_that_can_cost_records_or_their_order_needs_a_consent() {
    let topic = |fields: &str| format!("topics: [{{name: t, {fields}}}]");
    let of_brokers =
        |value: &str| format!("brokers: [{{id: all, settings: {{log.retention.ms: {value}}}}}]\n");
    let compacted = [("cleanup.policy", "compact")];
    let long = [("retention.ms", "-1")];
    let cases = [
        (&[][..], topic("settings: {retention.ms: 6d}"), true),
        (&[], topic("settings: {retention.ms: 8d}"), false),
        (&[], topic("settings: {retention.ms: -1}"), false),
        (&[], topic("settings: {retention.bytes: 1TiB}"), true),
        (&[], topic("settings: {cleanup.policy: compact}"), true),
        (&[], topic("partitions: 3"), false),
        (&long, topic("settings: {retention.ms: 1000d}"), true),
        (&long, topic("partitions: 2"), true),
        (&compacted, topic("partitions: 3, settings: {cleanup.policy: compact}"), true),
        (&compacted, topic("settings: {cleanup.policy: [compact, delete]}"), true),
        (
            &[("cleanup.policy", "compact,delete")],
            topic("settings: {cleanup.policy: compact}"),
            false,
        ),
        (&[], of_brokers("1d") + &topic("partitions: 2"), true),
        (&[], of_brokers("30d") + &topic("partitions: 2"), false),
        (&long, of_brokers("1d") + &topic("settings: {retention.ms: -1}"), false),
        (&[], "topics: [{name: other}]".to_owned(), true),
    ];
    for (own, text, is_risky) in cases {
        let plan = pruning(&text, &cluster(own)).expect("a plan");
        assert!(!lines(&plan).is_empty(), "{text}");
        assert_eq!(!plan.risks.is_empty(), is_risky, "{text}: {:?}", plan.risks);
    }
}

#[test]
fn another_spelling_of_a_value_and_a_throttle_are_no_differences() {
    let own = [
        ("cleanup.policy", "compact,delete"),
        ("min.cleanable.dirty.ratio", "1.0"),
        ("leader.replication.throttled.replicas", "*"),
    ];
    let text = "topics: [{name: t, settings: {cleanup.policy: 'compact, delete', min.cleanable.dirty.ratio: 1}}]";
    let plan = pruning(text, &cluster(&own)).expect("a plan");
    assert!(plan.steps.is_empty() && plan.warnings.is_empty(), "{plan:?}");
}

#[test]
fn a_topic_that_another_owner_has_adopted_only_loses_its_marker() {
    let mut found = cluster(&[]);
    found.owned_by_others = found.owned.clone();
    let plan = pruning("", &found).expect("a plan");
    assert!(matches!(plan.steps[..], [PlanStep::Unmark(_)]), "{plan:?}");
}

#[test]
fn what_the_cluster_cannot_become_is_an_error_with_its_line() {
    for (text, expected) in [
        ("topics:\n- {name: t, partitions: 1}", "f:2: the topic t has 2 partitions"),
        (
            "topics:\n- {name: t, replication-factor: 4}",
            "f:2: the replication factor 4 is more than the 3",
        ),
        (
            "topics:\n- {name: t, replication-factor: 1, settings: {min.insync.replicas: 2}}",
            "f:2: the replication factor 1 is less",
        ),
        (
            "topics:\n- name: n\n  settings:\n    retension.ms: 1",
            "f:4: retension.ms is no setting of topic n. Did you mean retention.ms?",
        ),
        (
            "topics:\n- name: t\n  settings:\n    cleanup.policy: compacted",
            "f:4: Invalid value compacted",
        ),
        ("topics:\n- name: a.b\n- name: a_b", "f:3: a_b and a.b differ only"),
        (
            "brokers:\n- {id: 4, settings: {num.io.threads: 9}}",
            "f:2: the cluster has no running broker 4.",
        ),
        ("brokers:\n- {id: 1, settings: {ssl.key.password: a}}", "f:2: a broker hides the value"),
        ("quotas:\n- {user: a, settings: {producer_rate: 1}}", "Did you mean producer_byte_rate?"),
        (
            "quotas:\n- {user: 'User:a', settings: {producer_byte_rate: 1}}",
            "f:2: the name of a user has no type",
        ),
        ("acls:\n- {principal: alice, topic: t, allow: read}", "f:2: no client has the principal"),
        (
            "subjects:\n- name: s\n  versions:\n  - schema: '\"int\"'\n  - schema: '\"string\"'",
            "f:5: The schema is not compatible with subject s.",
        ),
        ("subjects:\n- name: s\n  versions:\n  - schema: nonsense", "f:4: "),
    ] {
        let errors = pruning(text, &cluster(&[])).expect_err(text).join("\n");
        assert!(errors.contains(expected), "{text}: {errors}");
    }
}

#[test]
fn schemas_follow_their_level_their_references_and_the_imports() {
    let text = r#"
topics: [{name: t}]
subjects:
- name: a
  versions:
  - schema: '{"type": "record", "name": "A", "fields": [{"name": "z", "type": "Z"}]}'
    references: [{name: Z, subject: z, version: 1}]
- name: free
  settings: {compatibility: none}
  versions: [{schema: '"int"'}, {schema: '"string"'}, {schema: ' "string" '}]
- name: imported
  versions: [{version: 4, id: 1, schema: '"long"'}]
- name: z
  versions: [{schema: '{"type": "record", "name": "Z", "fields": []}'}]
"#;
    let expected = [
        "add compatibility of subject free: NONE",
        "add version of subject imported: 4",
        "add version of subject free: 1",
        "add version of subject free: 2",
        "add version of subject z: 1",
        "add version of subject a: 1",
    ];
    assert_eq!(lines(&pruning(text, &cluster(&[])).expect("a plan")), expected);
}

#[test]
fn the_mode_that_a_killed_import_has_left_is_removed() {
    let mut found = cluster(&[]);
    found.registry = Some(RegistrySnapshot {
        modes: [("s".to_owned(), "IMPORT".to_owned())].into(),
        ..RegistrySnapshot::default()
    });
    let text = "topics: [{name: t}]\nsubjects: [{name: s, versions: [{schema: '\"int\"'}]}]";
    let plan = pruning(text, &found).expect("a plan");
    assert_eq!(lines(&plan), ["remove mode of subject s: IMPORT", "add version of subject s: 1"]);
}
