//! The findings on a topic that another registry has written.

use registry::rest::audit::findings;

use crate::*;

#[test]
fn each_version_that_would_break_is_found_and_no_other() {
    let mut registry = Registry::default();
    registry.register("base", &record("Base", &[])).unwrap();
    registry.register("top", &referrer("Top", "Base", "base")).unwrap();
    let of = |format: &str, text: &str| json!({"schemaType": format, "schema": text});
    let nested = (0..31).fold("\"int\"".to_owned(), |inner, level| {
        format!(r#"{{"type":"record","name":"R{level}","fields":[{{"name":"f","type":["null",{inner}]}}]}}"#)
    });
    let secret = json!({"metadata": {"properties": {"__enc__": "true", "key": "AAAA"}, "sensitive": ["key"]}});
    let twice = "syntax = 'proto3'; message M { int32 a = 1; int32 b = 1; }";
    let cases = [
        (of("PROTOBUF", "syntax = 'proto3'; message M { map<string, M> a = 1; message N {} }"), ""),
        (of("JSON", r#"{"pattern":"[\\w-.]"}"#), ""),
        (with(of("PROTOBUF", twice), json!({"deleted": true})), ""),
        (of("PROTOBUF", twice), "would not evolve"),
        (avro(&nested), "would not parse"),
        (referrer("Top", "Base", "missing"), "would not parse"),
        (of("JSON", r#"{"pattern":"\\X"}"#), "would not check payloads"),
        (with(avro("\"int\""), secret), "has encrypted sensitive metadata"),
    ];
    let mut expected = Vec::new();
    for (id, (body, finding)) in (10..).zip(cases) {
        let key = json!({"keytype": "SCHEMA", "subject": format!("s{id}"), "version": 1});
        let value = with(body, json!({"id": id}));
        let (key, value) = (key.to_string().into(), Some(value.to_string().into()));
        registry.append(RegistryRecord { key, value });
        expected.extend(
            (!finding.is_empty())
                .then(|| format!("Version 1 of subject s{id} (id {id}) {finding}")),
        );
    }
    let found = Vec::from_iter(findings(&registry.state).iter().map(ToString::to_string));
    assert_eq!(found.len(), expected.len(), "{found:#?}");
    for (found, expected) in found.iter().zip(expected) {
        assert!(found.starts_with(&expected), "{found}");
    }
}
