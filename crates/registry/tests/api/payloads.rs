//! The payloads of registered schemas, as Confluent's serializers write them.

use std::sync::Arc;

use registry::schema::ParsedSchema;

use crate::*;

fn registered(body: &Value) -> Arc<ParsedSchema> {
    let mut registry = Registry::default();
    registry.register("s", body).unwrap();
    let state = &registry.state;
    state.parsed(state.by_id(1, "s").unwrap()).unwrap()
}

fn check(schema: &Value, payload: &Value) -> Result<(), String> {
    let schema = registered(&json!({"schemaType": "JSON", "schema": schema.to_string()}));
    let verdict = schema.validate(&[], payload.to_string().as_bytes());
    verdict.map_err(|reason| reason.to_string())
}

#[test]
fn the_avro_schema_bytes_has_no_length() {
    for text in [r#""bytes""#, r#"{"type":"bytes","logicalType":"decimal","precision":4}"#] {
        let schema = registered(&avro(text));
        assert_eq!(schema.validate(&[], b"a\xff"), Ok(()));
        assert_eq!(schema.to_json(&[], b"a\xff").unwrap(), "\"a\u{ff}\"");
        assert_eq!(schema.from_json(&[], "\"a\u{ff}\"").unwrap(), b"a\xff");
    }
}

#[test]
fn patterns_that_only_java_takes_check_payloads() {
    for (pattern, good, bad) in [
        (r"^[\w-\.]+@([\w-]+\.)+[\w-]{2,4}$", "a.b-c@d.org", "a b@d.org"),
        (r"^\<\w+\>$", "<a>", "a"),
    ] {
        let schema = json!({"pattern": pattern, "patternProperties": {pattern: false}});
        assert_eq!(check(&schema, &json!(good)), Ok(()));
        assert!(check(&schema, &json!(bad)).is_err());
        assert_eq!(check(&schema, &json!({bad: 1})), Ok(()));
        assert!(check(&schema, &json!({good: 1})).is_err());
    }
}

#[test]
fn many_properties_may_refer_to_the_root() {
    let properties = (0..260).map(|index| (index.to_string(), json!({"allOf": [{"$ref": "#"}]})));
    let schema = json!({"type": "object", "properties": Value::from_iter(properties)});
    assert_eq!(check(&schema, &json!({"7": {"259": {}}})), Ok(()));
    assert!(check(&schema, &json!({"7": {"259": 1}})).is_err());
}

#[test]
fn the_meta_schema_without_a_draft_has_the_bounds_of_draft_4() {
    let schema = json!({"$schema": "http://json-schema.org/schema#", "minimum": 1, "exclusiveMinimum": true});
    assert_eq!(check(&schema, &json!(2)), Ok(()));
    assert!(check(&schema, &json!(1)).is_err());
}

/// Each character makes the look-ahead read to the end, and the pattern never backtracks.
#[test]
fn a_pattern_cannot_outrun_the_steps_of_its_record() {
    let schema = json!({"pattern": "^((?=.*x)a)*x$"});
    let text = |count| json!("a".repeat(count) + "x");
    assert_eq!(check(&schema, &text(100)), Ok(()));
    let reason = check(&schema, &text(10_000)).unwrap_err();
    assert!(reason.contains("too many steps"), "{reason}");
}
