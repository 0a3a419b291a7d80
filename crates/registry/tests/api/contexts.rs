//! Contexts.

use crate::*;

fn with_three_contexts() -> Registry {
    let mut registry = Registry::default();
    assert_eq!(registry.register(":.:a", &avro("\"int\"")), Ok((1, 1)));
    assert_eq!(registry.register(":.c:b", &avro("\"long\"")), Ok((1, 1)));
    let entry = registry.ok(r#"POST /contexts/d/subjects/a/versions {"schema":"\"string\""}"#);
    assert_eq!(numbers(entry), (1, 1));
    registry
}

#[test]
fn after_a_failover_no_context_hands_out_an_id_that_the_source_may_have_used() {
    let mut registry = with_three_contexts();
    registry.state.skip_ids();
    assert_eq!(registry.register("same", &avro("\"int\"")), Ok((1, 1)));
    assert_eq!(registry.register("new", &avro("\"float\"")), Ok((10_002, 1)));
    assert_eq!(registry.register(":.unseen:a", &avro("\"int\"")), Ok((10_002, 1)));
    registry.state.skip_ids();
    assert_eq!(registry.register(":.c:new", &avro("\"int\"")), Ok((20_003, 1)));
}

#[test]
fn lists_are_of_one_context_or_of_all() {
    let mut registry = with_three_contexts();
    registry.check(
        r#"
        GET /contexts => [".",".c",".d"]
        GET /subjects => [":.c:b",":.d:a","a"]
        GET /subjects?subjectPrefix= => ["a"]
        GET /subjects?subjectPrefix=:.c: => [":.c:b"]
        GET /subjects?subjectPrefix=:*:a => [":.d:a","a"]
        GET /contexts/.d/subjects => [":.d:a"]
        GET /contexts/./subjects => ["a"]
        GET /contexts/.c/subjects/b/versions => [1]
        GET /subjects/b/versions => error 40401
        "#,
    );
    assert_eq!(registry.ok("GET /schemas").as_array().unwrap().len(), 1);
    assert_eq!(registry.ok("GET /schemas?subjectPrefix=:*:").as_array().unwrap().len(), 3);
}

#[test]
fn the_subject_picks_the_context_of_an_id() {
    with_three_contexts().check(
        r#"
        GET /schemas/ids/1/schema => "int"
        GET /schemas/ids/1/schema?subject=a => "int"
        GET /schemas/ids/1/schema?subject=b => "long"
        GET /schemas/ids/1/schema?subject=unknown => "int"
        GET /schemas/ids/1/schema?subject=:.d:a => "string"
        GET /schemas/ids/1/schema?subject=:.c => "long"
        GET /contexts/.c/schemas/ids/1/schema => "long"
        GET /schemas/ids/1/schema?subject=:.e: => error 40403
        "#,
    );
}

#[test]
fn a_guid_is_the_same_in_all_contexts() {
    let mut registry = with_three_contexts();
    let entry = registry.ok(r#"POST /subjects/:.c:e/versions {"schema":"\"int\""}"#);
    let guid = entry["guid"].as_str().unwrap();
    let ids = registry.ok(&format!("GET /schemas/guids/{guid}/ids"));
    assert_eq!(ids, json!([{"context": ".", "id": 1}, {"context": ".c", "id": 2}]));
    let schema = registry.state.by_guid(guid.parse().unwrap(), ":.c:e").unwrap();
    assert!(registry.state.is_registered(schema, ":.c:e"));
}

#[test]
fn a_reference_is_in_the_context_of_its_referrer() {
    let mut registry = Registry::default();
    registry.register(":.c:base", &record("Base", &[])).unwrap();
    assert_eq!(registry.register("s", &referrer("R", "Base", "base")), Err(42201));
    assert_eq!(registry.register(":.c:s", &referrer("R", "Base", "base")), Ok((2, 1)));
    assert_eq!(registry.register("s", &referrer("R", "Base", ":.c:base")), Ok((1, 1)));
    registry.check("GET /subjects/:.c:base/versions/1/referencedby => [1,2]");
}

#[test]
fn one_guid_has_the_references_of_the_context_that_is_requested() {
    let mut registry = Registry::default();
    for (context, field) in [("", "plain"), (":.dev:", "draft")] {
        registry.register(&format!("{context}base"), &record("Base", &[field])).unwrap();
        registry.register(&format!("{context}s"), &referrer("R", "Base", "base")).unwrap();
    }
    let guid = registry.ok("GET /schemas/ids/2")["guid"].as_str().unwrap().to_owned();
    for (subject, field, is_of_s) in [("s", "plain", true), (":.dev:", "draft", false)] {
        let entry =
            registry.ok(&format!("GET /schemas/guids/{guid}?format=resolved&subject={subject}"));
        assert!(entry["schema"].as_str().unwrap().contains(field), "{entry}");
        let schema = registry.state.by_guid(guid.parse().unwrap(), subject).unwrap();
        assert_eq!(registry.state.is_registered(schema, "s"), is_of_s);
    }
}

#[test]
fn a_subject_without_a_context_is_also_found_in_the_others() {
    let mut registry = with_three_contexts();
    assert_eq!(registry.look_up("b", &avro("\"long\"")), Ok((1, 1)));
    assert_eq!(registry.look_up("b", &avro("\"int\"")), Err(40401));
    assert_eq!(registry.look_up(":.d:b", &avro("\"long\"")), Err(40401));
    for (schema, subject) in [("int", "a"), ("string", ":.d:a")] {
        let entry = registry.ok(&format!(r#"POST /subjects/a {{"schema":"\"{schema}\""}}"#));
        assert_eq!(entry["subject"], subject);
    }
    assert_eq!(registry.ok("GET /subjects/b/versions/1")["subject"], ":.c:b");
    assert_eq!(registry.call("GET /subjects/b/versions/2"), Err(40401));
}

#[test]
fn an_empty_context_can_be_deleted_and_its_ids_stay_used() {
    let mut registry = with_three_contexts();
    registry.check(
        r#"
        DELETE /contexts/:.c: => error 42211
        DELETE /subjects/:.c:b => [1]
        DELETE /contexts/:.c: => error 42211
        DELETE /subjects/:.c:b?permanent=true => [1]
        GET /contexts => [".",".c",".d"]
        DELETE /contexts/:.c: => ""
        GET /contexts => [".",".d"]
        "#,
    );
    let mut restarted = registry.compacted();
    assert_eq!(restarted.register(":.c:b", &avro("\"int\"")), Ok((2, 1)));
}
