//! Which schemas are one.

use md5::{Digest, Md5};
use uuid::Uuid;

use crate::*;

fn protobuf(text: &str) -> Value {
    json!({"schemaType": "PROTOBUF", "schema": text})
}

#[test]
fn a_schema_is_stored_as_it_is_printed() {
    let mut registry = Registry::default();
    assert_eq!(registry.register("a", &avro(r#"{ "type": "string" }"#)), Ok((1, 1)));
    assert_eq!(registry.register("b", &avro("\"string\"")), Ok((1, 1)));
    assert_eq!(registry.ok("GET /schemas/ids/1")["schema"], "\"string\"");
    let repeated = r#"{"type":"record","name":"R","namespace":"n","fields":[{"name":"e","type":{"type":"fixed","name":"F","namespace":"n","size":1}}]}"#;
    let full = r#"{"name":"n.R","type":"record","fields":[{"name":"e","type":{"type":"fixed","name":"F","size":1}}]}"#;
    assert_eq!(registry.register("c", &avro(repeated)), Ok((2, 1)));
    assert_eq!(registry.look_up("c", &avro(full)), Ok((2, 1)));
}

#[test]
fn any_live_version_is_found_without_a_new_record() {
    let mut registry = Registry::default();
    registry.register("s", &avro("\"int\"")).unwrap();
    registry.register("s", &avro("\"long\"")).unwrap();
    assert_eq!(registry.register("s", &avro("\"int\"")), Ok((1, 1)));
    assert_eq!(registry.log.len(), 2);
}

#[test]
fn normalize_ignores_the_order_of_keys() {
    let of = |text: &str| json!({"schemaType": "JSON", "schema": text});
    let (first, second) =
        (of(r#"{"type":"string","title":"T"}"#), of(r#"{"title":"T","type":"string"}"#));
    let mut registry = Registry::default();
    registry.register("s", &first).unwrap();
    assert_eq!(registry.clone().register("s", &second), Ok((2, 2)));
    assert_eq!(registry.look_up("s", &second), Ok((1, 1)));
    assert_eq!(
        numbers(registry.ok(&format!("POST /subjects/s/versions?normalize=true {second}"))),
        (1, 1)
    );
    registry.ok(r#"PUT /config {"normalize":true}"#);
    assert_eq!(registry.register("t", &first), Ok((2, 1)));
    assert_eq!(registry.register("u", &second), Ok((2, 1)));
}

#[test]
fn protobuf_registered_as_text_is_found_by_its_descriptor() {
    let mut registry = Registry::default();
    let text = "syntax = \"proto3\"; package p; message M { map<string, N> m = 1; } message N {}";
    registry.register("s", &protobuf(text)).unwrap();
    let entry = registry.ok("GET /schemas/ids/1?format=serialized");
    assert_eq!(entry["schemaType"], "PROTOBUF");
    let descriptor = protobuf(entry["schema"].as_str().unwrap());
    assert!(!descriptor.to_string().contains("message"), "{descriptor}");
    assert_eq!(registry.look_up("s", &descriptor), Ok((1, 1)));
    let (id, _) = registry.register("t", &descriptor).unwrap();
    let stored = registry.ok(&format!("GET /schemas/ids/{id}/schema"));
    assert!(stored.as_str().unwrap().starts_with("syntax = "), "{stored}");
}

#[test]
fn metadata_and_rules_are_part_of_a_schema_and_are_inherited() {
    let mut registry = Registry::default();
    let metadata =
        json!({"tags": {"R.a": ["PII"]}, "properties": {"owner": "me"}, "sensitive": ["owner"]});
    let rule = json!({"name": "r", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "ENCRYPT", "tags": ["PII"], "disabled": false, "new": 1});
    let rules = json!({"domainRules": [rule], "enableAt": "CLIENT"});
    registry.register("s", &record("R", &["a"])).unwrap();
    assert_eq!(registry.register("s", &json!({"metadata": metadata})), Ok((2, 2)));
    assert_eq!(registry.register("s", &json!({"ruleSet": rules})), Ok((3, 3)));
    assert_eq!(registry.register("s", &record("R", &["b"])), Ok((4, 4)));
    assert_eq!(registry.register("s", &record("R", &["b"])), Ok((4, 4)));
    assert_eq!(registry.look_up("s", &record("R", &["b"])), Err(40403));
    let entry = registry.ok("GET /subjects/s/metadata?key=owner&value=me");
    assert_eq!(
        (&entry["version"], &entry["metadata"], &entry["ruleSet"]),
        (&json!(4), &metadata, &rules)
    );
    assert_eq!(registry.call("GET /subjects/s/metadata?key=owner&value=you"), Err(40403));
}

#[test]
fn version_minus_one_puts_the_number_into_the_metadata() {
    let mut registry = Registry::default();
    let next = |field| with(record("R", &[field]), json!({"version": -1}));
    assert_eq!(registry.register("s", &next("a")), Ok((1, 1)));
    assert_eq!(registry.register("s", &next("a")), Ok((1, 1)));
    assert_eq!(registry.register("s", &record("R", &["b"])), Ok((2, 2)));
    assert_eq!(registry.register("s", &next("a")), Ok((3, 3)));
    assert_eq!(
        registry.ok("GET /schemas/ids/3")["metadata"],
        json!({"properties": {"confluent:version": "3"}})
    );
    assert_eq!(registry.look_up("s", &record("R", &["b"])), Ok((2, 2)));
}

#[test]
fn the_guid_is_confluents_and_does_not_decide_identity() {
    let mut registry = Registry::default();
    registry.register("base", &record("Base", &[])).unwrap();
    let body = |properties: Value| {
        let rules = json!({"domainRules": [{"expr": "e", "name": "r", "disabled": true}]});
        with(
            referrer("R", "Base", "base"),
            json!({"metadata": {"properties": properties}, "ruleSet": rules}),
        )
    };
    let first = registry.ok(&format!("POST /subjects/s/versions {}", body(json!({"ab": "c"}))));
    let hashed =
        format!("{}Basebase\0\0\0\x01\x01abc\x01re\x01", first["schema"].as_str().unwrap());
    assert_eq!(first["guid"], Uuid::from_bytes(Md5::digest(hashed).into()).to_string());
    let second = registry.ok(&format!("POST /subjects/t/versions {}", body(json!({"a": "bc"}))));
    assert_eq!((&second["guid"], &second["id"]), (&first["guid"], &json!(3)));
}
