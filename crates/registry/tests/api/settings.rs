//! Configs and modes, and their effects.

use crate::*;

fn with_property(body: Value, name: &str, value: &str) -> Value {
    with(body, json!({"metadata": {"properties": {name: value}}}))
}

#[test]
fn a_config_is_merged_and_inherited_field_by_field() {
    Registry::default().check(
        r#"
        GET /config => {"compatibilityLevel":"BACKWARD"}
        GET /config/s => error 40408
        DELETE /config/s => error 40401
        PUT /config/:.__GLOBAL: {"compatibility":"none"} => {"compatibility":"NONE"}
        PUT /config {"normalize":true} => {"normalize":true}
        PUT /config {"compatibility":"Full"} => {"compatibility":"FULL"}
        GET /config => {"compatibilityLevel":"FULL","normalize":true}
        GET /config/:.c:s?defaultToGlobal=true => {"compatibilityLevel":"NONE"}
        PUT /contexts/.c/config {"compatibility":"FORWARD"} => {"compatibility":"FORWARD"}
        GET /config/:.c:s?defaultToGlobal=true => {"compatibilityLevel":"FORWARD"}
        PUT /config/s {"compatibilityGroup":"major"} => {"compatibilityGroup":"major"}
        GET /config/s => {"compatibilityLevel":"FULL","compatibilityGroup":"major"}
        GET /config/s?defaultToGlobal=true => {"compatibilityLevel":"FULL","compatibilityGroup":"major","normalize":true}
        GET /subjects?deleted=true => []
        DELETE /config/s => {"compatibilityLevel":"FULL","compatibilityGroup":"major"}
        DELETE /config => {"compatibilityLevel":"FULL","normalize":true}
        GET /config => {"compatibilityLevel":"NONE"}
        "#,
    );
}

#[test]
fn each_level_compares_in_its_directions_with_its_versions() {
    // A long reads an int, and not the reverse.
    for (history, new, allowed) in [
        (&["int"][..], "long", "NONE BACKWARD BACKWARD_TRANSITIVE"),
        (&["long"], "int", "NONE FORWARD FORWARD_TRANSITIVE"),
        (&["boolean", "int"], "long", "NONE BACKWARD"),
        (&["boolean", "long"], "int", "NONE FORWARD"),
        (&["boolean", "string"], "bytes", "NONE BACKWARD FORWARD FULL"),
        (
            &["string"],
            "bytes",
            "NONE BACKWARD BACKWARD_TRANSITIVE FORWARD FORWARD_TRANSITIVE FULL FULL_TRANSITIVE",
        ),
    ] {
        for level in
            "NONE BACKWARD BACKWARD_TRANSITIVE FORWARD FORWARD_TRANSITIVE FULL FULL_TRANSITIVE"
                .split(' ')
        {
            let mut registry = Registry::default();
            registry.ok(r#"PUT /config {"compatibility":"NONE"}"#);
            for old in history {
                registry.register("s", &avro(&format!("{old:?}"))).unwrap();
            }
            registry.ok(&format!(r#"PUT /config/s {{"compatibility":"{level}"}}"#));
            let (body, is_allowed) =
                (avro(&format!("{new:?}")), allowed.split(' ').any(|it| it == level));
            let verdict = registry.ok(&format!("POST /compatibility/subjects/s/versions {body}"));
            assert_eq!(verdict, json!({"is_compatible": is_allowed}), "{history:?} {new} {level}");
            assert_eq!(registry.register("s", &body).err(), (!is_allowed).then_some(40901));
        }
    }
}

#[test]
fn a_check_may_name_a_version() {
    let mut registry = Registry::default();
    registry.register("s", &avro("\"int\"")).unwrap();
    registry.register("s", &avro("\"double\"")).unwrap();
    registry.check(
        r#"
        POST /compatibility/subjects/s/versions/1 {"schema":"\"long\""} => {"is_compatible":true}
        POST /compatibility/subjects/s/versions/1?verbose=true {"schema":"\"long\""} => {"is_compatible":true,"messages":[]}
        POST /compatibility/subjects/s/versions/latest {"schema":"\"int\""} => {"is_compatible":false}
        POST /compatibility/subjects/s/versions {"schema":"\"int\""} => {"is_compatible":true}
        POST /compatibility/subjects/s/versions {"schema":"{}","schemaType":"JSON"} => {"is_compatible":false}
        POST /compatibility/subjects/s/versions/3 {"schema":"\"long\""} => error 40402
        POST /compatibility/subjects/t/versions {"schema":"\"long\""} => {"is_compatible":true}
        POST /compatibility/subjects/t/versions/latest {"schema":"\"long\""} => {"is_compatible":true}
        POST /compatibility/subjects/t/versions/1 {"schema":"\"long\""} => error 40402
        POST /compatibility/subjects/t/versions {"schema":"{"} => error 42201
        "#,
    );
    let verdict = registry
        .ok(r#"POST /compatibility/subjects/s/versions?verbose=true {"schema":"\"long\""}"#);
    assert_eq!(verdict["messages"][1], "{oldSchemaVersion: 2}");
}

#[test]
fn only_versions_of_one_compatibility_group_are_compared() {
    let mut registry = Registry::default();
    registry.ok(r#"PUT /config/s {"compatibilityGroup":"major"}"#);
    let mut register =
        |text, major| registry.register("s", &with_property(avro(text), "major", major));
    assert_eq!(register("\"int\"", "1"), Ok((1, 1)));
    assert_eq!(register("\"string\"", "1"), Err(40901));
    assert_eq!(register("\"string\"", "2"), Ok((2, 2)));
    assert_eq!(register("\"long\"", "1"), Ok((3, 3)));
}

#[test]
fn the_lenient_policy_lets_an_open_object_gain_a_property() {
    let mut registry = Registry::default();
    let object = |properties: Value| json!({"schemaType": "JSON", "schema": json!({"type": "object", "properties": properties}).to_string()});
    registry.register("s", &object(json!({}))).unwrap();
    let wider = object(json!({"a": {"type": "string"}}));
    assert_eq!(registry.register("s", &wider), Err(40901));
    registry.ok(r#"PUT /config/s {"compatibilityPolicy":"LENIENT"}"#);
    assert_eq!(registry.register("s", &wider), Ok((2, 2)));
}

#[test]
fn validate_fields_keeps_reserved_names_unused_and_reserved() {
    for body in [
        record("R", &["a"]),
        json!({"schemaType": "PROTOBUF", "schema": "syntax = \"proto3\"; message M { int32 a = 1; }"}),
        json!({"schemaType": "JSON", "schema": r#"{"properties":{"a":{}}}"#}),
    ] {
        let mut registry = Registry::default();
        let reserving = |names| with_property(body.clone(), "confluent:reserved", names);
        registry.register("unchecked", &reserving("a")).unwrap();
        registry.ok(r#"PUT /config {"validateFields":true}"#);
        assert_eq!(registry.register("s", &reserving("b, a")), Err(40901));
        assert_eq!(registry.register("s", &reserving("b")), Ok((2, 1)));
        assert_eq!(registry.register("s", &reserving("c")), Err(40901));
        assert_eq!(registry.register("s", &reserving("b,c")), Ok((3, 2)));
    }
}

#[test]
fn defaults_and_overrides_surround_the_metadata_and_rules_of_a_schema() {
    let mut registry = Registry::default();
    let rule = |name, expr| json!({"name": name, "expr": expr, "disabled": false});
    let config = json!({
        "defaultMetadata": {"properties": {"a": "default", "b": "default"}},
        "overrideMetadata": {"properties": {"c": "override"}},
        "defaultRuleSet": {"domainRules": [rule("a", "default"), rule("b", "default")]},
        "overrideRuleSet": {"domainRules": [rule("c", "override")]},
    });
    assert_eq!(registry.ok(&format!("PUT /config {config}")), config);
    let body = json!({
        "schema": "\"int\"",
        "metadata": {"properties": {"b": "own", "c": "own"}},
        "ruleSet": {"domainRules": [rule("c", "own"), rule("b", "own")]},
    });
    assert_eq!(registry.register("s", &body), Ok((1, 1)));
    assert_eq!(registry.register("s", &body), Ok((1, 1)));
    let entry = registry.ok("GET /schemas/ids/1");
    assert_eq!(
        entry["metadata"],
        json!({"properties": {"a": "default", "b": "own", "c": "override"}})
    );
    assert_eq!(
        entry["ruleSet"],
        json!({"domainRules": [rule("a", "default"), rule("b", "own"), rule("c", "override")]})
    );
}

#[test]
fn an_alias_stands_for_its_subject() {
    let mut registry = Registry::default();
    registry.ok(r#"PUT /config/nick {"alias":"s"}"#);
    assert_eq!(registry.register("nick", &avro("\"int\"")), Ok((1, 1)));
    let schema = registry.state.by_id(1, "nick").unwrap();
    assert!(registry.state.is_registered(schema, "nick"));
    assert!(!registry.state.is_registered(schema, "other"));
    registry.check(
        r#"
        GET /subjects => ["s"]
        PUT /config/s {"alias":"nick"} => {"alias":"nick"}
        GET /subjects/nick/versions => [1]
        PUT /config/nick {"alias":""} => {"alias":""}
        GET /subjects/nick/versions => error 40401
        "#,
    );
}

#[test]
fn read_only_refuses_changes_and_still_knows_its_schemas() {
    let mut registry = Registry::default();
    registry.register("s", &avro("\"int\"")).unwrap();
    registry.check(
        r#"
        GET /mode => {"mode":"READWRITE"}
        PUT /mode {"mode":"readonly"} => {"mode":"READONLY"}
        GET /mode/s => error 40409
        GET /mode/s?defaultToGlobal=true => {"mode":"READONLY"}
        POST /subjects/s/versions {"schema":"\"long\""} => error 42205
        DELETE /subjects/s => error 42205
        DELETE /subjects/s/versions/1 => error 42205
        PUT /config/s {"compatibility":"NONE"} => error 42205
        DELETE /config => error 42205
        "#,
    );
    assert_eq!(registry.register("s", &avro("\"int\"")), Ok((1, 1)));
    registry.ok(r#"PUT /mode/s {"mode":"READWRITE"}"#);
    assert_eq!(registry.register("s", &avro("\"long\"")), Ok((2, 2)));
    registry.check(
        r#"
        PUT /mode {"mode":"READONLY_OVERRIDE"} => {"mode":"READONLY_OVERRIDE"}
        DELETE /subjects/s => error 42205
        DELETE /mode/s => {"mode":"READWRITE"}
        DELETE /mode => {"mode":"READONLY_OVERRIDE"}
        DELETE /subjects/s => [1,2]
        "#,
    );
}

#[test]
fn an_import_chooses_ids_and_versions() {
    let mut registry = Registry::default();
    let body = |text: &str, id: i32, version: i32| json!({"schema": format!("{text:?}"), "id": id, "version": version});
    assert_eq!(registry.register("s", &body("int", 7, 0)), Err(42205));
    assert_eq!(registry.register("s", &body("int", -1, 2)), Err(42201));
    assert_eq!(registry.register("s", &body("int", -1, 1)), Ok((1, 1)));
    registry.check(
        r#"
        PUT /mode {"mode":"IMPORT"} => error 42205
        PUT /mode/s {"mode":"IMPORT"} => error 42205
        PUT /mode/:.empty: {"mode":"IMPORT"} => {"mode":"IMPORT"}
        PUT /mode?force=true {"mode":"IMPORT"} => {"mode":"IMPORT"}
        "#,
    );
    for (body, expected) in [
        (body("string", -1, 0), Err(42205)),
        (body("string", 1, 0), Err(42205)),
        (body("string", 50, 1), Err(42205)),
        (body("string", 50, 5), Ok((50, 5))),
        (body("string", 50, 5), Ok((50, 5))),
        (body("string", 40, 0), Ok((40, 6))),
        (body("boolean", 30, 3), Ok((30, 3))),
    ] {
        assert_eq!(registry.register("s", &body), expected, "{body}");
    }
    registry.ok("DELETE /mode");
    assert_eq!(registry.register("t", &avro("\"long\"")), Ok((51, 1)));
}

#[test]
fn an_import_cannot_use_up_the_ids_of_its_context() {
    let mut registry = Registry::default();
    registry.ok(r#"PUT /mode/s {"mode":"IMPORT"}"#);
    let body = |id| json!({"schema": "\"int\"", "id": id});
    assert_eq!(registry.register("s", &body(2_130_706_432)), Err(42205));
    assert_eq!(registry.register("s", &body(2_130_706_431)), Ok((2_130_706_431, 1)));
    assert_eq!(registry.register("t", &avro("\"long\"")), Ok((2_130_706_432, 1)));
}

#[test]
fn the_highest_id_and_version_do_not_wrap() {
    let mut registry = Registry::default();
    registry.ok(r#"PUT /mode {"mode":"IMPORT"}"#);
    let body = json!({"schema": "\"int\"", "id": 1, "version": i32::MAX});
    registry.register("s", &body).unwrap();
    registry.ok("DELETE /mode");
    assert_eq!(registry.register("s", &avro("\"long\"")), Err(42205));
    foreign::store(&mut registry, "last", i32::MAX, avro("\"null\""));
    assert_eq!(registry.register("t", &avro("\"long\"")), Err(42205));
}
