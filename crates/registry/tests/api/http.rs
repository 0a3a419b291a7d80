//! Paths, media types, and the requests that a node serves without catching up.

use registry::rest::BODY_SIZE_MAX;

use crate::*;

/// The type of the response, or the status of the refusal.
fn negotiate(header: &'static str, value: &str) -> Result<String, u16> {
    let mut request = request("PUT /config {}");
    request.headers_mut().insert(header, value.parse().unwrap());
    let request =
        RestRequest::parse(&request).map_err(|error| error.response().status().as_u16())?;
    let response = request.decide(&RegistryState::default(), &server(), &AllowAll).response;
    Ok(response.headers()["content-type"].to_str().unwrap().into())
}

#[test]
fn the_response_has_the_type_that_the_client_prefers() {
    const V1: &str = "application/vnd.schemaregistry.v1+json";
    for (header, value, expected) in [
        ("accept", "*/*", Ok(V1)),
        ("accept", "application/json, text/plain, */*", Ok("application/json")),
        (
            "accept",
            "application/json; q=0.5, application/vnd.schemaregistry+json; q=0.9",
            Ok("application/vnd.schemaregistry+json"),
        ),
        ("accept", "application/json, application/vnd.schemaregistry.v1+json", Ok(V1)),
        ("accept", "text/html, image/gif, *; q=.2, */*; q=.2", Ok(V1)),
        ("accept", "text/html", Err(406)),
        ("accept", "application/json;q=0", Err(406)),
        ("content-type", "Application/JSON; charset=utf-8", Ok(V1)),
        ("content-type", "application/octet-stream", Ok(V1)),
        ("content-type", "text/plain", Err(415)),
        ("content-type", "application/x-www-form-urlencoded", Err(415)),
    ] {
        assert_eq!(negotiate(header, value), expected.map(String::from), "{value}");
    }
}

#[test]
fn malformed_requests_are_refused() {
    Registry::default().check(
        r#"
        GET /exporters => error 404
        GET /schemas/ids/x => error 404
        GET /subjects/s/versions/1/tags => error 404
        PUT /subjects => error 405
        GET /subjects/s => error 405
        GET /subjects/%ff/versions => error 400
        GET /subjects?limit=x => error 400
        POST /subjects/s/versions => error 400
        POST /subjects/s/versions {"schema": => error 400
        POST /subjects/s/versions [] => error 400
        POST /subjects/s/versions {"schema":{"type":"int"}} => error 400
        POST /subjects/s/versions {} => error 42201
        POST /subjects/s/versions {"schema":"nonsense"} => error 42201
        POST /subjects/s/versions {"schema":"{}","schemaType":"XML"} => error 42201
        POST /subjects/s/versions {"schema":"\"int\"","references":[{}]} => error 42201
        POST /subjects/s/versions {"schema":"\"int\"","ruleSet":{"domainRules":[{"name":"r","mode":"UPGRADE"}]}} => error 42210
        POST /subjects/a%00b/versions {"schema":"\"int\""} => error 42208
        POST /subjects/__GLOBAL/versions {"schema":"\"int\""} => error 42208
        POST /subjects/:.c:/versions {"schema":"\"int\""} => error 42208
        POST /subjects/:.__GLOBAL:s/versions {"schema":"\"int\""} => error 42208
        GET /subjects/s/versions/0 => error 42202
        GET /subjects/s/versions/-2 => error 42202
        GET /subjects/s/versions/2147483648 => error 42202
        PUT /config {"compatibility":"SIDEWAYS"} => error 42203
        PUT /mode {"mode":"SIDEWAYS"} => error 42204
        PUT /mode {} => error 42204
        "#,
    );
}

#[test]
fn bodies_names_and_records_have_limits() {
    let mut registry = Registry::default();
    let padded = |size: usize| format!("PUT /config {{}}{}", " ".repeat(size - 2));
    assert_eq!(registry.call(&padded(BODY_SIZE_MAX)), Ok(json!({})));
    assert_eq!(registry.call(&padded(BODY_SIZE_MAX + 1)), Err(413));
    assert_eq!(registry.call(&format!("PUT /config {}", "[".repeat(100_000))), Err(400));
    assert_eq!(registry.clone().register(&"s".repeat(2048), &avro("\"int\"")), Ok((1, 1)));
    assert_eq!(registry.register(&"s".repeat(2049), &avro("\"int\"")), Err(42208));
    let large =
        |size| with(avro("\"int\""), json!({"metadata": {"properties": {"p": "x".repeat(size)}}}));
    assert_eq!(registry.register("s", &large(BODY_SIZE_MAX - 100)), Err(42209));
    assert_eq!(registry.register("s", &large(BODY_SIZE_MAX - 300)), Ok((1, 1)));
}

#[test]
fn a_subject_is_percent_encoded() {
    let mut registry = Registry::default();
    registry.register("a%2Fb%20c+d", &avro("\"int\"")).unwrap();
    registry.check(
        r#"
        GET /subjects/ => ["a/b c+d"]
        GET /subjects/a%2fb%20c%2Bd/versions/ => [1]
        "#,
    );
}

#[test]
fn an_old_state_serves_only_what_cannot_change() {
    let mut registry = Registry::default();
    let entry = registry.ok(r#"POST /subjects/s/versions {"schema":"\"int\""}"#);
    let by_guid = format!("/schemas/guids/{}", entry["guid"].as_str().unwrap());
    for (path, is_known, is_known_slowly) in [
        ("/", true, true),
        ("/associations/resources/-/orders", true, true),
        ("/v1/metadata/id", true, true),
        ("/schemas/ids/1", true, true),
        ("/schemas/ids/1/schema?subject=s", true, true),
        (&by_guid, true, true),
        ("/schemas/ids/1?format=serialized", true, true),
        ("/schemas/ids/1?format=resolved", false, true),
        ("/schemas/ids/1?subject=unrelated", false, true),
        ("/schemas/ids/1?fetchMaxId=true", false, false),
        ("/schemas/ids/1/versions", false, false),
        ("/schemas/ids/2", false, false),
        ("/subjects/s/versions/latest", false, false),
    ] {
        let request = RestRequest::parse(&request(&format!("GET {path}"))).unwrap();
        let decided = request.decide(&registry.state, &server(), &AllowAll).response.into_body();
        let body = |response: Option<::http::Response<Bytes>>| response.map(|it| it.into_body());
        let known = body(request.known(&registry.state, &server(), &AllowAll));
        assert_eq!(known, is_known.then(|| decided.clone()), "{path}");
        let known = body(request.known_slowly(&registry.state, &server(), &AllowAll));
        assert_eq!(known, is_known_slowly.then_some(decided), "{path}");
    }
}

#[test]
fn neither_a_body_nor_a_merged_value_has_more_than_twenty_thousand_values_and_names() {
    let mut registry = Registry::default();
    let put =
        |field: &str, count| format!("PUT /config {}", json!({field: {"later": vec![0; count]}}));
    assert_eq!(registry.call(&put("ignored", 19_995)), Ok(json!({})));
    assert_eq!(registry.call(&put("ignored", 19_996)), Err(400));
    registry.ok(&put("defaultRuleSet", 12_000));
    assert_eq!(registry.call(&put("overrideRuleSet", 12_000)), Err(42209));
    let tags: Vec<_> = (0..12_000).collect();
    let body = with(avro("\"int\""), json!({"metadata": {"sensitive": tags}}));
    assert_eq!(registry.register("s", &body), Err(42209));
}
