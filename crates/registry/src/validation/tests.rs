use protocol::batch::BatchBuilder;

use super::*;
use crate::{framing::prefix, json::Quoted, state::ReplayOutcome};

const AVRO: &str = r#"{"type":"record","name":"Order","namespace":"shop","fields":[{"name":"item","type":"string"}]}"#;
const PROTOBUF: &str =
    r#"syntax = "proto3"; package shop; message Refund { string item = 1; } message Other {}"#;
const JSON: &str = r#"{"title":"Visit","type":"object","required":["page"],"additionalProperties":{"uniqueItems":true}}"#;

const ID: Check = Check { strategy: Strategy::TopicName, includes_payload: false };
const PAYLOAD: Check = Check { includes_payload: true, ..ID };

/// Each row is a subject, an id, a format and a schema. A subject's versions are in the order of its rows.
const REGISTERED: [(&str, i32, &str, &str); 12] = [
    ("t-value", 1, "AVRO", AVRO),
    ("t-value", 2, "PROTOBUF", PROTOBUF),
    ("t-value", 3, "JSON", JSON),
    ("t-key", 4, "AVRO", r#""long""#),
    ("shop.Order", 1, "AVRO", AVRO),
    ("shop.Refund", 2, "PROTOBUF", PROTOBUF),
    ("Visit", 3, "JSON", JSON),
    ("t-shop.Other", 2, "PROTOBUF", PROTOBUF),
    ("untitled", 5, "JSON", "{}"),
    (":.staging:t-value", 4, "AVRO", r#""int""#),
    (":.staging:t-value", 6, "AVRO", r#""bytes""#),
    (":.staging:u-value", 7, "AVRO", r#""string""#),
];

fn state() -> RegistryState {
    let mut state = RegistryState::default();
    for (version, (subject, id, format, text)) in (1..).zip(REGISTERED) {
        let key = format!(
            r#"{{"keytype":"SCHEMA","subject":"{subject}","version":{version},"magic":1}}"#
        );
        let value = format!(
            r#"{{"subject":"{subject}","version":{version},"id":{id},"schemaType":"{format}","schema":{}}}"#,
            Quoted(text)
        );
        let replayed = state.replay(version, 0, Some(key.as_bytes()), Some(value.as_bytes()));
        assert!(matches!(replayed, ReplayOutcome::Applied));
    }
    state
}

fn framed(id: i32, indexes: &[u32], payload: &[u8]) -> Vec<u8> {
    [&prefix(id, indexes), payload].concat()
}

/// Shows one record to the validator, and names its verdict.
fn verdict(
    validator: &mut RecordValidator<'_>,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: &[(&[u8], Option<&[u8]>)],
) -> &'static str {
    let mut builder = BatchBuilder::new();
    builder.push(0, key, value, headers);
    let records = builder.build().unwrap().records(usize::MAX).unwrap();
    let record = records.views().next().unwrap().unwrap();
    match validator.check(&record) {
        Ok(()) => "passes",
        Err(RecordFault::Invalid(..)) => "invalid",
        Err(RecordFault::Unregistered(..)) => "unregistered",
        Err(RecordFault::Costly) => "costly",
    }
}

fn of_values(state: &RegistryState, check: Check, effort: CheckEffort) -> RecordValidator<'_> {
    let validation = Validation { key: None, value: Some(check) };
    RecordValidator::new(state, "t", validation, effort)
}

/// Checks every value after every other one, so that no verdict depends on what the validator remembers.
#[track_caller]
fn assert_verdicts(check: Check, cases: &[(Vec<u8>, &str)]) {
    let state = state();
    let validator = &mut of_values(&state, check, CheckEffort::Unlimited);
    for one in cases {
        for (value, expected) in cases.iter().flat_map(|other| [one, other]) {
            assert_eq!(verdict(validator, None, Some(value), &[]), *expected, "{value:?}");
        }
    }
}

#[test]
fn an_id_must_be_registered_under_the_topics_subject() {
    assert_verdicts(
        ID,
        &[
            (framed(1, &[], b"any payload"), "passes"),
            (framed(2, &[0], b""), "passes"),
            (framed(5, &[], b"{}"), "unregistered"),
            (framed(99, &[], b""), "unregistered"),
            (framed(-1, &[], b""), "unregistered"),
            (b"plain".to_vec(), "invalid"),
            (Vec::new(), "invalid"),
        ],
    );
}

#[test]
fn another_context_counts_only_through_an_alias() {
    let verdicts = |state: &RegistryState| {
        let validator = &mut of_values(state, ID, CheckEffort::Quick);
        [1, 4, 6, 7]
            .map(|id| verdict(validator, None, Some(&framed(id, &[], b"")), &[]) == "passes")
    };
    let mut state = state();
    assert_eq!(verdicts(&state), [true, false, false, false]);
    let key = br#"{"keytype":"CONFIG","subject":"t-value","magic":0}"#;
    let value = br#"{"subject":"t-value","alias":":.staging:t-value"}"#;
    state.replay(100, 0, Some(key), Some(value));
    assert_eq!(verdicts(&state), [false, true, true, false]);
}

#[test]
fn the_record_name_strategies_take_the_subject_from_the_message() {
    let by = |strategy| Check { strategy, ..ID };
    assert_verdicts(
        by(Strategy::RecordName),
        &[
            (framed(1, &[], b""), "passes"),
            (framed(2, &[0], b""), "passes"),
            (framed(2, &[1], b""), "unregistered"),
            (framed(2, &[9], b""), "unregistered"),
            (framed(2, &[], b""), "invalid"),
            (framed(3, &[], b""), "passes"),
            (framed(5, &[], b""), "unregistered"),
        ],
    );
    assert_verdicts(
        by(Strategy::TopicRecordName),
        &[
            (framed(1, &[], b""), "unregistered"),
            (framed(2, &[0], b""), "unregistered"),
            (framed(2, &[1], b""), "passes"),
        ],
    );
}

#[test]
fn a_payload_must_fit_its_schema() {
    assert_verdicts(
        PAYLOAD,
        &[
            (framed(1, &[], b"\x04ab"), "passes"),
            (framed(1, &[], b"\x04a"), "invalid"),
            (framed(2, &[0], b"\x0a\x02ab"), "passes"),
            (framed(2, &[0], b"\x0a\x02a"), "invalid"),
            (framed(2, &[9], b""), "invalid"),
            (framed(3, &[], br#"{"page":1}"#), "passes"),
            (framed(3, &[], b"{}"), "invalid"),
            (framed(5, &[], b"{}"), "unregistered"),
        ],
    );
}

#[test]
fn keys_and_values_have_their_own_subjects_and_nulls_pass() {
    let state = state();
    let validation = Validation { key: Some(ID), value: Some(ID) };
    let validator = &mut RecordValidator::new(&state, "t", validation, CheckEffort::Quick);
    let key = framed(4, &[], b"");
    let value = framed(1, &[], b"");
    assert_eq!(verdict(validator, Some(&key), Some(&value), &[]), "passes");
    assert_eq!(verdict(validator, None, None, &[]), "passes");
    assert_eq!(verdict(validator, Some(&value), None, &[]), "unregistered");
    assert_eq!(verdict(validator, Some(&key), Some(b"plain"), &[]), "invalid");
    let validator = &mut of_values(&state, ID, CheckEffort::Quick);
    assert_eq!(verdict(validator, Some(b"plain"), Some(&value), &[]), "passes");
}

#[test]
fn a_header_may_name_the_schema_by_its_guid() {
    use md5::{Digest, Md5};

    let state = state();
    let validator = &mut of_values(&state, PAYLOAD, CheckEffort::Unlimited);
    for (schema, payload, expected) in [
        (AVRO, &b"\x04ab"[..], "passes"),
        (AVRO, b"\x04a", "invalid"),
        (r#""long""#, b"\0", "unregistered"),
        (r#""unknown""#, b"\0", "unregistered"),
    ] {
        let guid = [&[1], &Md5::digest(schema)[..]].concat();
        let headers = [(&b"__value_schema_id"[..], Some(&guid[..]))];
        assert_eq!(verdict(validator, None, Some(payload), &headers), expected, "{schema}");
    }
}

#[test]
fn a_quick_check_parses_nothing_and_leaves_out_costly_and_large_payloads() {
    let state = state();
    let check = |effort, value: &[u8]| {
        verdict(&mut of_values(&state, PAYLOAD, effort), None, Some(value), &[])
    };
    let avro = framed(1, &[], b"\0");
    let json = framed(3, &[], br#"{"page":1}"#);
    assert_eq!(check(CheckEffort::Quick, &avro), "costly");
    assert_eq!(check(CheckEffort::Unlimited, &avro), "passes");
    assert_eq!(check(CheckEffort::Quick, &avro), "passes");

    assert_eq!(check(CheckEffort::Unlimited, &json), "passes");
    assert_eq!(check(CheckEffort::Quick, &json), "passes");
    let many = format!(r#"{{"page":[{}1]}}"#, "1,".repeat(1000));
    let many = framed(3, &[], many.as_bytes());
    assert_eq!(check(CheckEffort::Quick, &many), "costly");
    assert_eq!(check(CheckEffort::Unlimited, &many), "invalid");

    // An odd number is a negative length.
    let of_size = |size| framed(1, &[], &vec![1; size]);
    assert_eq!(check(CheckEffort::Quick, &of_size(QUICK_PAYLOAD_SIZE_MAX)), "invalid");
    assert_eq!(check(CheckEffort::Quick, &of_size(QUICK_PAYLOAD_SIZE_MAX + 1)), "costly");
}
