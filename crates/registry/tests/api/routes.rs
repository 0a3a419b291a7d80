//! The responses of the routes that read, and the records of those that write.

use crate::*;

/// The MD5 of `"string"`.
const GUID: &str = "095d71cf-1255-6b9d-5e33-0ad575b3df5d";

fn filled() -> Registry {
    let mut registry = Registry::default();
    registry.register("a-key", &avro("\"string\"")).unwrap();
    registry.register("b-key", &avro("\"string\"")).unwrap();
    for fields in [&["x"][..], &["x", "y"], &["y"]] {
        registry.register("a-value", &record("A", fields)).unwrap();
    }
    registry
}

#[test]
fn the_constant_routes_respond() {
    Registry::default().check(
        r#"
        GET / => {}
        GET /schemas/types => ["JSON","PROTOBUF","AVRO"]
        GET /contexts => ["."]
        GET /associations/resources/-/orders?resourceType=topic => []
        GET /v1/metadata/version => {"version":"1.2.3","commitId":"abc"}
        GET /v1/metadata/id => {"id":"the-cluster","scope":{"path":[],"clusters":{"kafka-cluster":"the-cluster","schema-registry-cluster":"schema-registry"}}}
        "#,
    );
}

#[test]
fn an_entry_has_confluents_fields() {
    let fields =
        format!(r#""version":1,"guid":"{GUID}","schemaType":"AVRO","schema":"\"string\"""#);
    let stored = format!(r#"{fields},"subject":"s","ts":{TIMESTAMP},"deleted":false"#);
    Registry::default().check(&format!(
        r#"
        POST /subjects/s/versions {{"schema":"\"string\"","metadata":null,"ruleSet":null,"id":-1,"other":1}} => {{"id":1,{fields}}}
        POST /subjects/s {{"schema":"\"string\""}} => {{"id":1,{stored}}}
        GET /subjects/s/versions/1 => {{"id":1,{stored}}}
        GET /subjects/s/versions/latest => {{"id":1,{stored}}}
        GET /subjects/s/versions/-1 => {{"id":1,{stored}}}
        GET /schemas => [{{"id":1,{stored}}}]
        GET /schemas/ids/1 => {{{stored}}}
        GET /schemas/ids/1?fetchMaxId=true => {{{stored},"maxId":1}}
        GET /schemas/guids/{GUID} => {{{stored}}}
        GET /schemas/guids/{GUID}/ids => [{{"context":".","id":1}}]
        GET /schemas/ids/1/schema => "string"
        GET /subjects/s/versions/1/schema => "string"
        "#
    ));
}

#[test]
fn lists_are_sorted_filtered_and_paged() {
    let mut registry = filled();
    registry.check(
        r#"
        GET /subjects => ["a-key","a-value","b-key"]
        GET /subjects?subjectPrefix=a => ["a-key","a-value"]
        GET /subjects?offset=1&limit=1 => ["a-value"]
        GET /subjects?offset=2&limit=-1 => ["b-key"]
        GET /subjects/a-value/versions?offset=1 => [2,3]
        GET /schemas/ids/1/subjects => ["a-key","b-key"]
        GET /schemas/ids/1/versions?limit=1 => [{"subject":"a-key","version":1}]
        "#,
    );
    let entries =
        |list: Value| list.as_array().unwrap().iter().cloned().map(numbers).collect::<Vec<_>>();
    assert_eq!(entries(registry.ok("GET /schemas?latestOnly=true")), [(1, 1), (4, 3), (1, 1)]);
    assert_eq!(entries(registry.ok("GET /schemas?subjectPrefix=a-v&offset=1")), [(3, 2), (4, 3)]);
    assert_eq!(registry.ok("GET /schemas/ids/1?subject=b-key")["subject"], "b-key");
    let counts = registry.state.counts();
    assert_eq!((counts.subjects, counts.versions, counts.ids), (3, 5, 4));
}

#[test]
fn the_list_of_schemas_stops_at_a_thousand() {
    let mut registry = Registry::default();
    for n in 0..1001 {
        registry.register(&format!("s{n}"), &avro("\"int\"")).unwrap();
    }
    assert_eq!(registry.ok("GET /schemas?limit=2000").as_array().unwrap().len(), 1000);
    assert_eq!(registry.ok("GET /schemas?offset=1000").as_array().unwrap().len(), 1);
}

#[test]
fn errors_have_the_words_that_clients_match() {
    let mut registry = filled();
    for (line, code, start) in [
        ("GET /schemas/ids/9", 40403, "Schema 9 not found"),
        ("GET /schemas/guids/00000000-0000-0000-0000-000000000000", 40403, "Schema not found"),
        ("GET /subjects/x/versions", 40401, "Subject 'x' not found"),
        ("DELETE /subjects/x", 40401, "Subject 'x' not found"),
        (r#"POST /subjects/x {"schema":"\"int\""}"#, 40401, "Subject 'x' not found"),
        (r#"POST /subjects/a-key {"schema":"\"int\""}"#, 40403, "Schema not found"),
        (r#"POST /subjects/a-key {"schema":"{"}"#, 42201, "Invalid schema"),
        ("GET /subjects/a-key/versions/3", 40402, "Version 3 not found"),
        (
            "GET /subjects/a-key/versions/a",
            42202,
            "The specified version 'a' is not a valid version id",
        ),
        (r#"PUT /config {"compatibility":"INVALID"}"#, 42203, "Invalid compatibility level"),
        (
            r#"POST /subjects/a-key/versions {"schema":"\"int\""}"#,
            40901,
            "Schema being registered is incompatible with an earlier schema for subject \"a-key\"",
        ),
    ] {
        assert_eq!(registry.call(line), Err(code), "{line}");
        assert!(registry.message(line).starts_with(start), "{}", registry.message(line));
    }
}

#[test]
fn records_are_spelled_as_confluent_spells_them() {
    let mut registry = Registry::default();
    for line in [
        r#"POST /subjects/:.c:s/versions {"schema":"\"string\""}"#,
        r#"PUT /config {"compatibility":"full"}"#,
        r#"PUT /mode/:.c:s?force=true {"mode":"import"}"#,
        "DELETE /subjects/:.c:s/versions/1",
        r#"POST /subjects/t/versions {"schema":"\"int\""}"#,
        "DELETE /subjects/t",
        "DELETE /subjects/:.c:s?permanent=true",
    ] {
        registry.ok(line);
    }
    assert_eq!(
        registry.records(0).join("\n"),
        r#"{"keytype":"CONTEXT","tenant":"default","context":".c","magic":0} {"tenant":"default","context":".c"}
{"keytype":"SCHEMA","subject":":.c:s","version":1,"magic":1} {"subject":":.c:s","version":1,"id":1,"schemaType":"AVRO","schema":"\"string\"","deleted":false}
{"keytype":"CONFIG","subject":null,"magic":0} {"compatibilityLevel":"FULL"}
{"keytype":"MODE","subject":":.c:s","magic":0} {"subject":":.c:s","mode":"IMPORT"}
{"keytype":"SCHEMA","subject":":.c:s","version":1,"magic":1} {"subject":":.c:s","version":1,"id":1,"schemaType":"AVRO","schema":"\"string\"","deleted":true}
{"keytype":"SCHEMA","subject":"t","version":1,"magic":1} {"subject":"t","version":1,"id":1,"schemaType":"AVRO","schema":"\"int\"","deleted":false}
{"keytype":"DELETE_SUBJECT","subject":"t","magic":0} {"subject":"t","version":1}
{"keytype":"MODE","subject":":.c:s","magic":0} null
{"keytype":"SCHEMA","subject":":.c:s","version":1,"magic":1} null
{"keytype":"NOOP","subject":":.c:__sordini_retired_id_1","magic":0} {"guid":"095d71cf-1255-6b9d-5e33-0ad575b3df5d"}"#
    );
}
