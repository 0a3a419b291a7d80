//! Soft and hard deletes.

use crate::*;

fn with_two_versions() -> Registry {
    let mut registry = Registry::default();
    registry.register("s", &record("R", &["a"])).unwrap();
    registry.register("s", &record("R", &["b"])).unwrap();
    registry
}

#[test]
fn a_version_is_deleted_in_two_steps() {
    let mut registry = with_two_versions();
    registry.check(
        r#"
        DELETE /subjects/s/versions/3 => error 40402
        DELETE /subjects/t/versions/1 => error 40401
        DELETE /subjects/s/versions/2?permanent=true => error 40407
        DELETE /subjects/s/versions/latest => 2
        DELETE /subjects/s/versions/2 => error 40406
        GET /subjects/s/versions => [1]
        GET /subjects/s/versions?deleted=true => [1,2]
        GET /subjects/s/versions?deletedOnly=true => [2]
        GET /subjects/s/versions/2 => error 40402
        GET /schemas/ids/2/subjects => []
        GET /schemas/ids/2/subjects?deleted=true => ["s"]
        "#,
    );
    assert_eq!(registry.ok("GET /subjects/s/versions/latest")["version"], 1);
    assert_eq!(registry.ok("GET /subjects/s/versions/2?deleted=true")["deleted"], true);
    assert_eq!(registry.look_up("s", &record("R", &["b"])), Err(40403));
    assert_eq!(registry.look_up("s?deleted=true", &record("R", &["b"])), Ok((2, 2)));
    // Records with the id can still be decoded.
    let schema = registry.state.by_id(2, "s").unwrap();
    assert!(registry.state.is_registered(schema, "s"));
    registry.ok("GET /schemas/ids/2");
    registry.check(
        "
        DELETE /subjects/s/versions/latest?permanent=true => 2
        GET /schemas/ids/2 => error 40403
        GET /subjects/s/versions?deleted=true => [1]
        ",
    );
}

#[test]
fn a_subject_is_deleted_in_two_steps_and_takes_its_settings_along() {
    let mut registry = with_two_versions();
    registry.register("other", &record("R", &["a"])).unwrap();
    registry.check(
        r#"
        PUT /config/s {"compatibility":"FULL"} => {"compatibility":"FULL"}
        PUT /mode/s {"mode":"READWRITE"} => {"mode":"READWRITE"}
        DELETE /subjects/s?permanent=true => error 40405
        DELETE /subjects/s => [1,2]
        DELETE /subjects/s => error 40404
        GET /subjects => ["other"]
        GET /subjects?deleted=true => ["other","s"]
        GET /subjects?deletedOnly=true => ["s"]
        GET /subjects/s/versions => error 40401
        GET /config/s => {"compatibilityLevel":"FULL"}
        DELETE /subjects/s?permanent=true => [1,2]
        GET /subjects?deleted=true => ["other"]
        GET /config/s => error 40408
        GET /mode/s => error 40409
        GET /schemas/ids/1/subjects?deleted=true => ["other"]
        GET /schemas/ids/2 => error 40403
        "#,
    );
    assert_eq!(registry.register("s", &record("R", &["b"])), Ok((3, 1)));
    registry.compacted().check("GET /subjects/s/versions => [1]");
}

#[test]
fn a_schema_that_is_registered_again_has_its_old_id_and_the_next_version() {
    let mut registry = with_two_versions();
    registry.ok("DELETE /subjects/s");
    // A deleted version is not compared with.
    assert_eq!(registry.clone().register("s", &avro("\"int\"")), Ok((3, 3)));
    assert_eq!(registry.register("s", &record("R", &["a"])), Ok((1, 3)));
    for mut registry in [registry.compacted(), registry] {
        registry.check(
            r#"
            GET /subjects => ["s"]
            GET /subjects/s/versions => [3]
            GET /subjects/s/versions?deleted=true => [2,3]
            "#,
        );
    }
}

#[test]
fn an_id_gets_no_second_meaning_after_a_hard_delete_and_compaction() {
    for subject in ["s", ":.c:s"] {
        let mut registry = Registry::default();
        registry.register(subject, &avro("\"int\"")).unwrap();
        registry.ok(&format!("DELETE /subjects/{subject}"));
        registry.ok(&format!("DELETE /subjects/{subject}?permanent=true"));
        // Confluent's registry writes this whenever it becomes the leader.
        let key = r#"{"keytype":"NOOP","magic":0}"#.into();
        registry.append(RegistryRecord { key, value: None });
        let mut registry = registry.compacted();
        assert_eq!(registry.clone().register(subject, &avro("\"long\"")), Ok((2, 1)));
        registry.ok(&format!(r#"PUT /mode/{subject} {{"mode":"IMPORT"}}"#));
        assert_eq!(registry.register(subject, &json!({"schema": "\"long\"", "id": 1})), Err(42205));
        assert_eq!(registry.register(subject, &json!({"schema": "\"int\"", "id": 1})), Ok((1, 1)));
    }
}

#[test]
fn a_snapshot_does_not_change() {
    let mut registry = with_two_versions();
    let mut snapshot = registry.clone();
    registry.ok("DELETE /subjects/s");
    registry.ok("DELETE /subjects/s?permanent=true");
    assert_eq!(registry.state.counts(), RegistryState::default().counts());
    snapshot.check("GET /subjects/s/versions => [1,2]");
}

#[test]
fn a_second_delete_of_a_subject_covers_the_versions_of_the_first() {
    let mut registry = with_two_versions();
    registry.ok("DELETE /subjects/s");
    registry.ok(r#"PUT /mode/s {"mode":"IMPORT"}"#);
    let body = json!({"schema": "\"int\"", "id": 9, "version": 1});
    assert_eq!(registry.register("s", &body), Ok((9, 1)));
    registry.check("DELETE /subjects/s => [1]");
    registry.compacted().check("GET /subjects => []");
}
