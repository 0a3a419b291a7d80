//! Parameters and fields that few clients send. Each has Confluent's effect, or is refused by name.

use crate::*;

#[test]
fn recursive_deletes_the_modes_within_a_context() {
    Registry::default().check(
        r#"
        PUT /mode/a {"mode":"READONLY"} => {"mode":"READONLY"}
        PUT /mode/:.c:a {"mode":"READONLY"} => {"mode":"READONLY"}
        PUT /mode/:.d: {"mode":"IMPORT"} => {"mode":"IMPORT"}
        PUT /mode/:.d:a {"mode":"READONLY"} => {"mode":"READONLY"}
        DELETE /mode/:.c: => error 40401
        DELETE /mode/:.c:?recursive=true => {}
        GET /mode/:.c:a => error 40409
        GET /mode/a => {"mode":"READONLY"}
        DELETE /mode?recursive=true => {"mode":"READWRITE"}
        GET /mode/a => error 40409
        GET /mode/:.d:a => {"mode":"READONLY"}
        DELETE /mode/:.d:?recursive=true => {"mode":"IMPORT"}
        GET /mode/:.d:a?defaultToGlobal=true => {"mode":"READWRITE"}
        "#,
    );
}

#[test]
fn lists_take_their_filters() {
    let mut registry = Registry::default();
    let rules = json!({"ruleSet": {"domainRules": [{"name": "r", "type": "CEL"}]}});
    for (subject, body) in [
        ("s", record("R", &[])),
        ("s", with(record("R", &["a"]), rules)),
        (":.dev:s", avro("\"int\"")),
        (":.prod:s", avro("\"int\"")),
    ] {
        registry.register(subject, &body).unwrap();
    }
    registry.check(
        r#"
        GET /contexts?contextPrefix=.d => [".dev"]
        PUT /config/other {"alias":"s"} => {"alias":"s"}
        GET /schemas?subjectPrefix=other => []
        GET /schemas?ruleType=ENCRYPT => []
        "#,
    );
    let mut column = |query: &str, name: &str| {
        let entries = registry.ok(&format!("GET /schemas?{query}"));
        Value::from_iter(entries.as_array().unwrap().iter().map(|it| it[name].clone()))
    };
    assert_eq!(column("ruleType=CEL", "version"), json!([2]));
    assert_eq!(
        column("subjectPrefix=other&aliases=true", "aliases"),
        json!([["other"], ["other"]])
    );
    registry.check(
        "
        DELETE /subjects/s/versions/1 => 1
        GET /subjects/s/versions?deletedAsNegative=true => [-1,2]
        DELETE /subjects/s => [2]
        GET /subjects/s/versions?deletedAsNegative=true => [-1,-2]
        ",
    );
}

#[test]
fn references_are_qualified_on_request() {
    let mut registry = Registry::default();
    registry.register(":.c:base", &record("Base", &[])).unwrap();
    let top = referrer("Top", "Base", "base");
    registry.register(":.c:top", &top).unwrap();
    for path in ["subjects/:.c:top/versions/1?", "schemas/ids/2?subject=:.c:&"] {
        for (format, expected) in [("", "base"), ("qualified", ":.c:base")] {
            let entry = registry.ok(&format!("GET /{path}referenceFormat={format}"));
            assert_eq!(entry["references"][0]["subject"], expected);
        }
    }
}

#[test]
fn what_is_not_served_is_refused_by_name() {
    let mut registry = Registry::default();
    registry.register("s", &avro("\"int\"")).unwrap();
    let register =
        |field: &str| format!(r#"POST /subjects/s/versions {{"schema":"\"int\"",{field}}}"#);
    for (line, name) in [
        ("GET /schemas/ids/1?findTags=PII".into(), "findTags"),
        ("GET /schemas?resourceType=topic".into(), "resourceType"),
        ("GET /schemas/ids/1?referenceFormat=x".into(), "referenceFormat"),
        (register(r#""schemaTagsToAdd":[{}]"#), "schemaTagsToAdd"),
        (register(r#""schemaTagsToRemove":[{}]"#), "schemaTagsToRemove"),
        (register(r#""propagateSchemaTags":true"#), "propagateSchemaTags"),
        (r#"PUT /config {"validateRules":true}"#.into(), "validateRules"),
        (r#"PUT /config {"aliasForDeks":"d"}"#.into(), "aliasForDeks"),
    ] {
        assert_eq!(registry.call(&line), Err(400), "{line}");
        assert!(registry.message(&line).contains(name), "{line}");
    }
    registry.ok(&register(r#""schemaTagsToAdd":[],"propagateSchemaTags":false"#));
}

#[test]
fn a_number_in_the_metadata_names_a_version() {
    let mut registry = Registry::default();
    let numbered = |number: &str| {
        let metadata = json!({"metadata": {"properties": {"confluent:version": number}}});
        with(record("R", &[]), metadata)
    };
    assert_eq!(registry.register("s", &record("R", &[])), Ok((1, 1)));
    assert_eq!(registry.look_up("s", &numbered("1")), Ok((1, 1)));
    assert_eq!(registry.register("s", &numbered("1")), Ok((1, 1)));
    assert_eq!(registry.look_up("s", &numbered("2")), Err(40403));
    assert_eq!(registry.register("s", &numbered("2")), Ok((2, 2)));
    assert_eq!(registry.register("s", &numbered("3")), Ok((3, 3)));
    assert_eq!(registry.register("s", &numbered("2")), Ok((2, 2)));
}

#[test]
fn a_null_removes_a_field_of_a_config() {
    Registry::default().check(
        r#"
        PUT /config/s {"compatibility":"NONE","normalize":true,"alias":"t"} => {"compatibility":"NONE","normalize":true,"alias":"t"}
        PUT /config/s {"alias":null} => {"alias":null}
        GET /config/s => {"compatibilityLevel":"NONE","normalize":true}
        PUT /config/s {"compatibility":null,"normalize":false} => {"compatibility":null,"normalize":false}
        GET /config/s => {"compatibilityLevel":"BACKWARD","normalize":false}
        "#,
    );
}

#[test]
fn a_config_can_admit_schemas_that_only_older_registries_took() {
    let mut registry = Registry::default();
    let text =
        r#"{"type":"record","name":"a-b","fields":[{"name":"f","type":"int","default":""}]}"#;
    assert_eq!(registry.register("s", &avro(text)), Err(42201));
    registry.check(
        r#"
        PUT /config {"validateNewSchemas":false} => {"validateNewSchemas":false}
        GET /config => {"compatibilityLevel":"BACKWARD","validateNewSchemas":false}
        "#,
    );
    assert_eq!(registry.register("s", &avro(text)), Ok((1, 1)));
    registry.ok("DELETE /config");
    assert_eq!(registry.look_up("s", &avro(&format!(" {text}"))), Ok((1, 1)));
    assert_eq!(registry.register("t", &avro(text)), Err(42201));
}
