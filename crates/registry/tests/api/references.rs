//! References between schemas, and their limits.

use crate::{foreign::store, *};

fn with_a_reference() -> Registry {
    let mut registry = Registry::default();
    registry.register("base", &record("Base", &["a"])).unwrap();
    registry.register("s", &referrer("R", "Base", "base")).unwrap();
    registry
}

/// A body that refers to version 1 of the subjects, and uses none of them.
fn referring(subjects: impl IntoIterator<Item = String>) -> Value {
    let references =
        subjects.into_iter().map(|it| json!({"name": it, "subject": it, "version": 1}));
    json!({"schema": "\"int\"", "references": references.collect::<Vec<_>>()})
}

#[test]
fn a_reference_is_pinned_inlined_and_compared() {
    let mut registry = with_a_reference();
    let resolved = registry.ok("GET /schemas/ids/2?format=resolved")["schema"].clone();
    assert!(resolved.as_str().unwrap().contains(r#""name":"Base""#), "{resolved}");
    assert_eq!(registry.look_up("s", &json!({"schema": resolved})), Ok((2, 1)));
    registry.ok(r#"PUT /config/base {"compatibility":"NONE"}"#);
    let changed = r#"{"type":"record","name":"Base","fields":[{"name":"a","type":"string"}]}"#;
    registry.register("base", &avro(changed)).unwrap();
    let mut body = referrer("R", "Base", "base");
    body["references"][0]["version"] = json!(-1);
    assert_eq!(registry.register("s", &body), Err(40901));
    let entry = registry.ok(&format!("POST /subjects/t/versions {body}"));
    assert_eq!(entry["references"], json!([{"name": "Base", "subject": "base", "version": 2}]));
    body["references"][0]["version"] = json!(3);
    assert_eq!(registry.register("u", &body), Err(42201));
}

#[test]
fn a_version_stays_as_long_as_an_id_needs_it() {
    let mut registry = with_a_reference();
    registry.check(
        "
        GET /subjects/base/versions/1/referencedby => [2]
        DELETE /subjects/base => error 42206
        DELETE /subjects/base/versions/1 => error 42206
        DELETE /subjects/s => [1]
        GET /subjects/base/versions/1/referencedby => []
        DELETE /subjects/base => [1]
        DELETE /subjects/base?permanent=true => error 42206
        ",
    );
    assert_eq!(registry.register("t", &referrer("T", "Base", "base")), Err(42201));
    assert_eq!(registry.register("base", &record("Base", &["a"])), Ok((1, 2)));
    registry.ok("GET /schemas/ids/2?format=resolved");
    registry.check(
        "
        DELETE /subjects/s?permanent=true => [1]
        DELETE /subjects/base/versions/1?permanent=true => 1
        ",
    );
}

#[test]
fn a_chain_has_at_most_a_hundred_references() {
    let mut registry = Registry::default();
    for n in 0..=100 {
        let below = referring((0 < n).then(|| format!("s{}", n - 1)));
        store(&mut registry, &format!("s{n}"), n + 1, with(below, record(&format!("s{n}"), &[])));
    }
    assert!(registry.register("a", &referring(["s99".into()])).is_ok());
    let line = format!("POST /subjects/b/versions {}", referring(["s50".into(), "s100".into()]));
    assert!(registry.message(&line).contains("more than 100 references in a chain"));
}

#[test]
fn a_closure_has_at_most_a_thousand_schemas() {
    let mut registry = Registry::default();
    for n in 0..1000 {
        store(&mut registry, &format!("s{n}"), n + 1, record(&format!("s{n}"), &[]));
    }
    let all = referring((0..1000).map(|n| format!("s{n}")));
    registry.register("all", &with(all, record("all", &[]))).unwrap();
    let line = format!("POST /subjects/b/versions {}", referring(["all".into()]));
    assert!(registry.message(&line).contains("more than 1000 references"));
}

#[test]
fn a_cycle_that_another_registry_stored_ends() {
    let mut registry = Registry::default();
    store(&mut registry, "a", 1, with(referring(["b".into()]), record("a", &[])));
    store(&mut registry, "b", 2, with(referring(["a".into()]), record("b", &[])));
    assert_eq!(registry.register("s", &referring(["a".into()])), Ok((3, 1)));
}

#[test]
fn large_references_are_limited() {
    let mut registry = Registry::default();
    let names = |count| (0..count).map(|n| format!("s{n}"));
    for (id, name) in (1..).zip(names(9)) {
        let text = json!({"type": "fixed", "name": name, "size": 1});
        store(&mut registry, &name, id, avro(&format!("{text}{}", " ".repeat(1_000_000))));
    }
    let line = format!("POST /subjects/b/versions {}", referring(names(9)));
    assert!(registry.message(&line).contains("more than 8388608 bytes"));
}

#[test]
fn one_request_parses_a_bounded_part_of_a_subject() {
    let mut registry = Registry::default();
    store(&mut registry, "large", 1, avro(&"?".repeat(1 << 20)));
    let names = (0..7).map(|n| json!({"name": n, "subject": "large", "version": 1}));
    let body = with(avro("\"int\""), json!({"references": names.collect::<Vec<_>>()}));
    for version in 1..=10 {
        let key = json!({"keytype": "SCHEMA", "subject": "s", "version": version});
        let value = with(body.clone(), json!({"id": version + 1}));
        let (key, value) = (key.to_string().into(), Some(value.to_string().into()));
        registry.append(RegistryRecord { key, value });
    }
    assert_eq!(registry.look_up("s", &avro("\"long\"")), Err(50002));
    assert_eq!(registry.look_up("s", &avro("\"long\"")), Err(40403));
}

#[test]
fn normalizing_sorts_the_references() {
    let mut registry = Registry::default();
    for name in ["a", "b"] {
        registry.register(name, &record(name, &[])).unwrap();
    }
    let of = |names: &[&str]| {
        let references = names.iter().map(|it| json!({"name": it, "subject": it, "version": 1}));
        with(avro(r#"["a","b"]"#), json!({"references": Value::from_iter(references)}))
    };
    for names in [&["b", "a"][..], &["a", "b"], &["b", "a", "b"]] {
        let entry = registry.ok(&format!("POST /subjects/s/versions?normalize=true {}", of(names)));
        assert_eq!(entry["references"], of(&["a", "b"])["references"]);
        assert_eq!(numbers(entry), (3, 1));
    }
    // An earlier release has stored them unsorted.
    assert_eq!(registry.register("t", &of(&["b", "a"])), Ok((4, 1)));
    let line = format!("POST /subjects/t/versions?normalize=true {}", of(&["a", "b"]));
    assert_eq!(numbers(registry.ok(&line)), (4, 1));
}
