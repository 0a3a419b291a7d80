//! Authorization.

use crate::*;

/// Exactly these permissions. None implies another.
struct Holder(Vec<(RestOperation, RestResource<'static>)>);

impl RestAuthorizer for Holder {
    fn allows(&self, operation: RestOperation, resource: RestResource<'_>) -> bool {
        self.0.contains(&(operation, resource))
    }

    fn shows(&self, topic: &str) -> bool {
        self.allows(RestOperation::Describe, RestResource::Topic(topic))
    }
}

fn reader_of(topic: &'static str) -> Holder {
    Holder(vec![(RestOperation::Describe, RestResource::Topic(topic))])
}

/// `top-value` refers to `middle`, and that to `base`.
fn filled() -> Registry {
    let mut registry = Registry::default();
    registry.register("t-value", &avro("\"int\"")).unwrap();
    registry.register("base", &record("Base", &[])).unwrap();
    registry.register("middle", &referrer("Middle", "Base", "base")).unwrap();
    registry.register("top-value", &referrer("Top", "Middle", "middle")).unwrap();
    registry.register("base", &record("Base", &["a"])).unwrap();
    registry.register(":.c:t-value", &avro("\"int\"")).unwrap();
    registry
}

#[test]
fn each_route_needs_its_one_permission() {
    use RestOperation::*;
    let (topic, cluster) = (RestResource::Topic("t"), RestResource::Cluster);
    let registry = filled();
    for (line, needed) in [
        ("GET /schemas/ids/1", (Describe, topic)),
        ("GET /schemas/ids/1/schema", (Describe, topic)),
        ("GET /schemas/ids/1/subjects", (Describe, topic)),
        ("GET /schemas/ids/1/versions", (Describe, topic)),
        ("GET /subjects/t-value/versions", (Describe, topic)),
        ("GET /subjects/t-key/versions/latest", (Describe, topic)),
        ("GET /subjects/t/versions/1", (Describe, topic)),
        ("GET /subjects/t-value/versions/1/schema", (Describe, topic)),
        ("GET /subjects/t-value/versions/1/referencedby", (Describe, topic)),
        ("GET /subjects/t-value/metadata", (Describe, topic)),
        ("GET /subjects/:.c:t-value/versions", (Describe, RestResource::Topic(":.c:t"))),
        (r#"POST /subjects/t-value {"schema":"\"int\""}"#, (Describe, topic)),
        (
            r#"POST /compatibility/subjects/t-value/versions {"schema":"\"int\""}"#,
            (Describe, topic),
        ),
        (r#"POST /subjects/t-value/versions {"schema":"\"int\""}"#, (Write, topic)),
        (r#"POST /subjects/t-key/versions {"schema":"\"long\""}"#, (Write, topic)),
        ("DELETE /subjects/t-value", (Delete, topic)),
        ("DELETE /subjects/t-value/versions/1", (Delete, topic)),
        ("GET /config/t-value", (Describe, topic)),
        ("GET /mode/t-value", (Describe, topic)),
        ("PUT /config/t-value {}", (AlterConfigs, topic)),
        ("DELETE /config/t-value", (AlterConfigs, topic)),
        (r#"PUT /mode/t-value {"mode":"READONLY"}"#, (AlterConfigs, topic)),
        ("DELETE /mode/t-value", (AlterConfigs, topic)),
        ("GET /config", (Describe, cluster)),
        ("GET /mode", (Describe, cluster)),
        ("PUT /config {}", (AlterConfigs, cluster)),
        ("PUT /config/:.c: {}", (AlterConfigs, cluster)),
        ("DELETE /config/:.__GLOBAL:", (AlterConfigs, cluster)),
        (r#"PUT /mode {"mode":"READONLY"}"#, (AlterConfigs, cluster)),
    ] {
        for operation in [Describe, Write, Delete, AlterConfigs] {
            for resource in
                [topic, RestResource::Topic("other"), RestResource::Topic(":.c:t"), cluster]
            {
                let held = (operation, resource);
                let expected =
                    if held == needed { registry.clone().call(line) } else { Err(40301) };
                assert_eq!(
                    registry.clone().call_as(&Holder(vec![held]), line),
                    expected,
                    "{line} {held:?}"
                );
            }
        }
    }
}

#[test]
fn lists_have_only_what_may_be_read() {
    let mut registry = filled();
    registry.register("u-value", &avro("\"int\"")).unwrap();
    let guid = registry.ok("GET /schemas/ids/1")["guid"].clone();
    let ids = format!("/schemas/guids/{}/ids", guid.as_str().unwrap());
    let mut get =
        |topic, path: &str| registry.call_as(&reader_of(topic), &format!("GET {path}")).unwrap();
    assert_eq!(get("u", "/subjects"), json!(["u-value"]));
    assert_eq!(get("u", "/schemas").as_array().unwrap().len(), 1);
    assert_eq!(get("u", "/schemas/ids/1/subjects"), json!(["u-value"]));
    assert_eq!(get("u", "/schemas/ids/1?subject=t-value")["subject"], "u-value");
    assert_eq!(get("u", &ids), json!([{"context": ".", "id": 1}]));
    assert_eq!(get("u", "/contexts"), json!(["."]));
    assert_eq!(get(":.c:t", "/contexts"), json!([".", ".c"]));
    assert_eq!(get("base", "/subjects/base/versions/1/referencedby"), json!([]));
}

#[test]
fn a_readable_schema_makes_its_references_readable() {
    let mut registry = filled();
    for (path, refusal) in [
        ("/subjects/middle/versions/1", None),
        ("/subjects/base/versions/1", None),
        ("/schemas/ids/2", None),
        ("/subjects/base/versions/2", Some(40301)),
        ("/subjects/base/versions/latest", Some(40301)),
        ("/schemas/ids/5", Some(40301)),
    ] {
        assert_eq!(
            registry.call_as(&reader_of("top"), &format!("GET {path}")).err(),
            refusal,
            "{path}"
        );
    }
}

#[test]
fn neither_a_reference_nor_an_alias_opens_another_subject() {
    let mut registry = filled();
    let operations = [RestOperation::Describe, RestOperation::Write, RestOperation::AlterConfigs];
    let owner = Holder(operations.map(|it| (it, RestResource::Topic("mine"))).into());
    let line = format!("POST /subjects/mine/versions {}", referrer("R", "Base", "base"));
    assert_eq!(registry.call_as(&owner, &line), Err(40301));
    registry.call_as(&owner, r#"PUT /config/mine {"alias":"base"}"#).unwrap();
    assert_eq!(registry.call_as(&owner, "GET /subjects/mine/versions/1"), Err(40301));
}

#[test]
fn an_old_state_does_not_refuse_an_id() {
    let request = RestRequest::parse(&request("GET /schemas/ids/1")).unwrap();
    assert!(request.known(&filled().state, &server(), &reader_of("other")).is_none());
}

#[test]
fn the_owner_of_a_topic_cannot_move_the_ids_of_all_by_an_import() {
    let mut registry = filled();
    let all = [RestOperation::Describe, RestOperation::Write, RestOperation::AlterConfigs];
    let mut owner = Holder(all.map(|it| (it, RestResource::Topic("own"))).into());
    let import = |id: i32| {
        let body = with(record(&format!("R{id}"), &[]), json!({"id": id}));
        format!("POST /subjects/own/versions {body}")
    };
    let mode = r#"PUT /mode/own {"mode":"IMPORT"}"#;
    registry.call_as(&owner, mode).unwrap();
    assert_eq!(registry.call_as(&owner, &import(1000)), Err(40301));
    assert!(registry.call_as(&owner, &import(6)).is_ok(), "the next id");

    registry.ok(r#"PUT /mode?force=true {"mode":"IMPORT"}"#);
    assert!(registry.call_as(&owner, &import(1000)).is_ok());
    registry.ok("DELETE /mode");
    owner.0.push((RestOperation::AlterConfigs, RestResource::Cluster));
    assert!(registry.call_as(&owner, &import(2000)).is_ok());
}

#[test]
fn a_search_across_contexts_finds_only_readable_subjects() {
    let mut registry = filled();
    registry.register(":.c:u-value", &avro("\"int\"")).unwrap();
    let mut reader = reader_of("u");
    let lines =
        [r#"POST /subjects/u-value {"schema":"\"int\""}"#, "GET /subjects/u-value/versions/1"];
    for line in lines {
        assert_eq!(registry.call_as(&reader, line), Err(40401));
    }
    reader.0.extend(reader_of(":.c:u").0);
    for line in lines {
        assert!(registry.call_as(&reader, line).is_ok(), "{line}");
    }
}
