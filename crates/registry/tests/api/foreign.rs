//! Logs as Confluent's registry, Karapace and Redpanda write them.

use crate::*;

/// Appends version 1 of a subject without any check.
pub(crate) fn store(registry: &mut Registry, subject: &str, id: i32, body: Value) {
    let key =
        format!(r#"{{"keytype":"SCHEMA","subject":"{subject}","version":1,"magic":1}}"#).into();
    let value = Some(with(body, json!({"id": id})).to_string().into());
    assert_eq!(registry.append(RegistryRecord { key, value }), ReplayOutcome::Applied);
}

/// Each line is a key, a space, and a value, `null` or `empty`. Also returns the offsets of the skipped records.
pub(crate) fn open(log: &str) -> (Registry, Vec<i64>) {
    let (mut registry, mut skipped) = (Registry::default(), Vec::new());
    for (offset, line) in (0..).zip(log.trim().lines()) {
        let (key, value) = line.trim().split_once(' ').unwrap();
        let value = match value {
            "null" => None,
            "empty" => Some(Bytes::new()),
            value => Some(value.to_owned().into()),
        };
        let key = key.to_owned().into();
        if registry.append(RegistryRecord { key, value }) != ReplayOutcome::Applied {
            skipped.push(offset);
        }
    }
    (registry, skipped)
}

#[test]
fn confluents_log_opens_also_after_compaction() {
    let (registry, skipped) = open(
        r#"
        {"keytype":"NOOP","magic":0} null
        {"keytype":"SCHEMA","subject":"old","version":1,"magic":0} {"subject":"old","version":1,"id":21,"schema":"\"int\""}
        {"keytype":"CONFIG","subject":null,"magic":0} {"compatibilityLevel":"FULL"}
        {"keytype":"CONFIG","magic":0} {"compatibilityLevel":"FORWARD"}
        {"keytype":"SCHEMA","subject":"gone","version":1,"magic":1} {"subject":"gone","version":1,"id":22,"schema":"\"long\"","deleted":false}
        {"keytype":"SCHEMA","subject":"gone","version":1,"magic":1} {"subject":"gone","version":1,"id":22,"schema":"\"long\"","deleted":true}
        {"keytype":"SCHEMA","subject":"again","version":1,"magic":1} {"subject":"again","version":1,"id":23,"schema":"\"float\"","deleted":false}
        {"keytype":"DELETE_SUBJECT","subject":"again","magic":0} {"subject":"again","version":1}
        {"keytype":"SCHEMA","subject":"again","version":1,"magic":1} null
        {"keytype":"SCHEMA","subject":"again","version":1,"magic":1} {"subject":"again","version":1,"id":24,"schema":"\"bytes\"","deleted":false}
        {"keytype":"CONTEXT","tenant":"default","context":".c","magic":0} {"tenant":"default","context":".c"}
        {"keytype":"MODE","subject":":.c:","magic":0} {"subject":":.c:","mode":"READONLY"}
        "#,
    );
    assert_eq!(skipped, [0; 0]);
    for mut registry in [registry.compacted(), registry] {
        registry.check(
            r#"
            GET /subjects => ["again","old"]
            GET /config => {"compatibilityLevel":"FORWARD"}
            GET /schemas/ids/22/schema => "long"
            GET /schemas/ids/23 => error 40403
            GET /contexts => [".",".c"]
            GET /mode/:.c:s?defaultToGlobal=true => {"mode":"READONLY"}
            "#,
        );
        assert_eq!(registry.register("new", &avro("\"int\"")), Ok((21, 1)));
        assert_eq!(registry.register("newer", &avro("\"null\"")), Ok((25, 1)));
    }
}

#[test]
fn karapaces_texts_are_found_and_served_as_they_are() {
    let (mut registry, skipped) = open(
        r#"
        {"subject":"s","version":1,"magic":1,"keytype":"SCHEMA"} {"subject":"s","version":1,"id":1,"schema":"{\"fields\":[],\"name\":\"R\",\"type\":\"record\"}","deleted":false}
        {"keytype":"SCHEMA","subject":"k","version":1,"magic":1} {"subject":"k","version":1,"id":2,"schema":"{\"type\":\"string\"}","deleted":false}
        {"keytype":"SCHEMA","subject":"t","version":1,"magic":1} {"subject":"t","version":1,"id":1,"schema":"{\"name\": \"R\", \"fields\": [], \"type\": \"record\"}","deleted":true}
        {"keytype":"CONFIG","subject":"k","magic":0} {"compatibilityLevel":"NONE"}
        {"keytype":"CONFIG","subject":"k","magic":0} empty
        "#,
    );
    assert_eq!(skipped, [0; 0]);
    assert_eq!(registry.call("GET /config/k"), Err(40408));
    assert_eq!(registry.register("s", &record("R", &[])), Ok((1, 1)));
    assert_eq!(registry.register("t", &record("R", &[])), Ok((1, 2)));
    assert_eq!(registry.look_up("k", &avro("\"string\"")), Ok((2, 1)));
    assert_eq!(registry.ok("GET /schemas/ids/2")["schema"], r#"{"type":"string"}"#);
    registry.ok("DELETE /subjects/s/versions/1");
    registry.ok("DELETE /subjects/s/versions/1?permanent=true");
    registry.compacted().check(r#"GET /subjects?deleted=true => ["k","t"]"#);
}

#[test]
fn redpandas_losers_are_void_and_every_spelling_gets_a_tombstone() {
    let (mut registry, skipped) = open(
        r#"
        {"keytype":"SCHEMA","subject":"s","version":1,"magic":1,"seq":0,"node":0} {"subject":"s","version":1,"id":1,"schema":"\"int\"","deleted":false}
        {"keytype":"SCHEMA","subject":"s","version":1,"magic":1,"seq":0,"node":1} {"subject":"s","version":1,"id":9,"schema":"\"long\"","deleted":false}
        {"keytype":"CONFIG","seq":2,"node":0,"subject":"s","magic":0} {"subject":"s","compatibilityLevel":"FULL"}
        {"keytype":"CONFIG","seq":3,"node":1,"subject":"s","magic":0} {"subject":"s","compatibilityLevel":"NONE"}
        {"keytype":"DELETE_SUBJECT","subject":"s","magic":0,"seq":4,"node":0} {"subject":"s"}
        "#,
    );
    assert_eq!(skipped, [1]);
    assert_eq!(registry.clone().register("t", &avro("\"null\"")), Ok((10, 1)));
    registry.check(
        r#"
        GET /schemas/ids/1/schema => "int"
        GET /config/s => {"compatibilityLevel":"NONE"}
        DELETE /subjects/s?permanent=true => [1]
        "#,
    );
    let left = registry.compacted().records(0);
    assert!(!left.concat().contains("SCHEMA") && !left.concat().contains("CONFIG"), "{left:?}");
}

#[test]
fn unreadable_records_are_skipped_and_a_schema_that_does_not_parse_is_served() {
    let (mut registry, skipped) = open(
        r#"
        nonsense {}
        {"keytype":"FUTURE","magic":0} {}
        {"keytype":"SCHEMA","subject":"s","version":0,"magic":1} {"id":1,"schema":"\"int\""}
        {"keytype":"SCHEMA","subject":"s","version":1,"magic":1} {"id":1
        {"keytype":"SCHEMA","subject":"s","version":2,"magic":1} {"id":7,"schemaType":"XML","schema":"<a/>"}
        {"keytype":"CONFIG","subject":"s","magic":0} {"compatibilityLevel":"SIDEWAYS"}
        {"keytype":"SCHEMA","subject":"t","version":1,"magic":1} {"id":2,"schema":"{\"type\":\"what\"}"}
        "#,
    );
    assert_eq!(skipped, [0, 1, 2, 3, 4, 5]);
    assert_ne!(registry.state.replay(7, 0, None, Some(b"{}")), ReplayOutcome::Applied);
    registry.check(r#"GET /schemas/ids/2/schema => {"type":"what"}"#);
    assert_eq!(registry.register("t", &avro(r#"{"type":"what"}"#)), Ok((2, 1)));
    assert_eq!(registry.register("u", &avro(r#"{"type":"what"}"#)), Err(42201));
    assert_eq!(registry.register("u", &avro("\"int\"")), Ok((8, 1)));
}

#[test]
fn unknown_fields_and_the_md5_are_written_back() {
    let (mut registry, _) = open(
        r#"
        {"keytype":"SCHEMA","subject":"s","version":1,"magic":1} {"subject":"s","version":1,"id":1,"md5":"AAAAAAAAAAAAAAAAAAAAAQ==","schema":"\"int\"","later":[1.50]}
        {"keytype":"CONFIG","subject":"s","magic":0} {"subject":"s","compatibilityLevel":"FULL","later":true}
        "#,
    );
    registry.ok(r#"PUT /config/s {"normalize":true}"#);
    registry.ok("DELETE /subjects/s/versions/1");
    let records = registry.records(2);
    assert!(
        records[0].ends_with(r#""normalize":true,"compatibilityLevel":"FULL","later":true}"#),
        "{records:?}"
    );
    assert!(records[1].ends_with(r#""deleted":true,"later":[1.50]}"#), "{records:?}");
    registry.compacted().ok("GET /schemas/guids/00000000-0000-0000-0000-000000000001");
}

#[test]
fn of_two_texts_with_one_id_the_first_holds_also_after_its_delete() {
    let (mut registry, skipped) = open(
        r#"
        {"keytype":"SCHEMA","subject":"a","version":1,"magic":1} {"subject":"a","version":1,"id":1,"schema":"\"int\""}
        {"keytype":"SCHEMA","subject":"b","version":1,"magic":1} {"subject":"b","version":1,"id":1,"schema":"\"long\""}
        "#,
    );
    assert_eq!(skipped, [1]);
    registry.ok("DELETE /subjects/a/versions/1");
    registry.compacted().check(r#"GET /schemas/ids/1/schema => "int""#);
}

#[test]
fn versions_that_were_cleared_stay_gone_when_the_subject_is_deleted_again() {
    let (mut registry, _) = open(
        r#"
        {"keytype":"SCHEMA","subject":"s","version":1,"magic":1} {"subject":"s","version":1,"id":1,"schema":"\"int\""}
        {"keytype":"SCHEMA","subject":"s","version":2,"magic":1} {"subject":"s","version":2,"id":2,"schema":"\"long\""}
        {"keytype":"DELETE_SUBJECT","subject":"s","magic":0} {"subject":"s","version":2}
        {"keytype":"CLEAR_SUBJECT","subject":null,"magic":0} {}
        "#,
    );
    registry.compacted().check("GET /subjects?deleted=true => []");
    assert_eq!(registry.register("s", &avro("\"null\"")), Ok((3, 1)));
    registry.ok("DELETE /subjects/s");
    registry.compacted().check("GET /subjects/s/versions?deleted=true => [1]");
}

#[test]
fn a_schema_may_precede_the_one_that_it_refers_to() {
    let mut registry = Registry::default();
    store(&mut registry, "s", 2, referrer("R", "Base", "base"));
    let schema = registry.state.by_id(2, "s").unwrap().clone();
    assert!(registry.state.parsed(&schema).is_err());
    store(&mut registry, "base", 1, record("Base", &[]));
    assert_eq!(registry.state.parsed(&schema).unwrap().record_name(&[]), Some("R"));
    assert_eq!(registry.call("DELETE /subjects/base"), Err(42206));
}

#[test]
fn the_only_version_of_an_id_has_the_text_that_compaction_leaves() {
    let mut registry = Registry::default();
    store(&mut registry, "s", 1, avro("\"int\""));
    store(&mut registry, "s", 1, avro("\"long\""));
    assert_eq!(registry.state.counts().ids, 1);
    for mut registry in [registry.compacted(), registry] {
        registry.check(r#"GET /schemas/ids/1/schema => "long""#);
    }
}
