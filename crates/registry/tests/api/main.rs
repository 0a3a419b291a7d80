//! The REST API and the state machine together, on a log in memory.

mod access;
mod audit;
mod compaction;
mod contexts;
mod deletes;
mod foreign;
mod http;
mod identity;
mod parameters;
mod payloads;
mod protobuf;
mod references;
mod routes;
mod settings;

use std::collections::HashMap;

use bytes::Bytes;
use registry::{
    record::RegistryRecord,
    rest::{
        CompatibilityLevel, RestAuthorizer, RestOperation, RestRequest, RestResource, ServerInfo,
    },
    state::{RegistryState, ReplayOutcome},
};
use serde_json::{Value, json};

const TIMESTAMP: i64 = 1_700_000_000_000;

/// A node and its topic.
#[derive(Clone, Default)]
struct Registry {
    state: RegistryState,
    /// With their offsets.
    log: Vec<(i64, RegistryRecord)>,
    end_offset: i64,
}

struct AllowAll;

impl RestAuthorizer for AllowAll {
    fn allows(&self, _: RestOperation, _: RestResource<'_>) -> bool {
        true
    }

    fn shows(&self, _: &str) -> bool {
        true
    }
}

fn server() -> ServerInfo {
    ServerInfo {
        cluster_id: "the-cluster".into(),
        version: "1.2.3".into(),
        commit_id: "abc".into(),
        compatibility: CompatibilityLevel::Backward,
        records_size_max: 1 << 20,
    }
}

/// `line` is a method, a path and perhaps a body, with spaces between them.
fn request(line: &str) -> ::http::Request<Bytes> {
    let mut parts = line.splitn(3, ' ');
    let builder = ::http::Request::builder().method(parts.next().unwrap());
    let builder = builder.uri(parts.next().unwrap());
    builder.body(parts.next().unwrap_or_default().to_owned().into()).unwrap()
}

/// A body with an Avro record whose fields have defaults, so that any two of one name are compatible.
fn record(name: &str, fields: &[&str]) -> Value {
    let field = |name: &&str| format!(r#"{{"name":"{name}","type":"int","default":0}}"#);
    let fields = fields.iter().map(field).collect::<Vec<_>>().join(",");
    avro(&format!(r#"{{"type":"record","name":"{name}","fields":[{fields}]}}"#))
}

fn avro(text: &str) -> Value {
    json!({ "schema": text })
}

/// The body with more fields.
fn with(mut body: Value, more: Value) -> Value {
    let more = more.as_object().unwrap().clone();
    body.as_object_mut().unwrap().extend(more);
    body
}

/// A body with an Avro record that has a field of the record `target`, which is version 1 of `subject`.
fn referrer(name: &str, target: &str, subject: &str) -> Value {
    let text = format!(
        r#"{{"type":"record","name":"{name}","fields":[{{"name":"f","type":"{target}"}}]}}"#
    );
    json!({"schema": text, "references": [{"name": target, "subject": subject, "version": 1}]})
}

impl Registry {
    /// The body of the response. An error is its code, and a body that is no JSON a string.
    fn call_as(&mut self, authorizer: &dyn RestAuthorizer, line: &str) -> Result<Value, u64> {
        let response = match RestRequest::parse(&request(line)) {
            Err(error) => error.response(),
            Ok(request) => {
                let decision = request.decide(&self.state, &server(), authorizer);
                assert!(decision.response.status().is_success() || decision.records.is_empty());
                for record in decision.records {
                    assert_eq!(self.append(record), ReplayOutcome::Applied, "{line}");
                }
                decision.response
            }
        };
        let text = str::from_utf8(response.body()).unwrap();
        let body: Value = serde_json::from_str(text).unwrap_or_else(|_| text.into());
        if response.status().is_success() {
            return Ok(body);
        }
        // Old Java clients crash at a third field.
        assert_eq!(body.as_object().unwrap().len(), 2, "{body}");
        assert!(body["message"].is_string(), "{body}");
        let code = body["error_code"].as_u64().unwrap();
        assert!(code.to_string().starts_with(response.status().as_str()));
        Err(code)
    }

    fn call(&mut self, line: &str) -> Result<Value, u64> {
        self.call_as(&AllowAll, line)
    }

    #[track_caller]
    fn ok(&mut self, line: &str) -> Value {
        match self.call(line) {
            Ok(body) => body,
            Err(_) => panic!("{line:.300}: {}", self.message(line)),
        }
    }

    fn message(&self, line: &str) -> String {
        let response = match RestRequest::parse(&request(line)) {
            Ok(request) => request.decide(&self.state, &server(), &AllowAll).response,
            Err(error) => error.response(),
        };
        let body: Value = serde_json::from_slice(response.body()).unwrap();
        body["message"].as_str().unwrap().to_owned()
    }

    /// The id and the version.
    fn register(&mut self, subject: &str, body: &Value) -> Result<(i64, i64), u64> {
        self.call(&format!("POST /subjects/{subject}/versions {body}")).map(numbers)
    }

    /// The id and the version.
    fn look_up(&mut self, subject: &str, body: &Value) -> Result<(i64, i64), u64> {
        self.call(&format!("POST /subjects/{subject} {body}")).map(numbers)
    }

    /// Runs lines of the form `REQUEST => RESPONSE`, where a response is JSON or `error CODE`.
    #[track_caller]
    fn check(&mut self, script: &str) {
        for line in script.lines().map(str::trim).filter(|it| !it.is_empty()) {
            let (request, expected) = line.split_once(" => ").unwrap();
            let expected = match expected.strip_prefix("error ") {
                Some(code) => Err(code.parse().unwrap()),
                None => Ok(serde_json::from_str(expected).unwrap()),
            };
            assert_eq!(self.call(request), expected, "{request}");
        }
    }

    fn append(&mut self, record: RegistryRecord) -> ReplayOutcome {
        let (offset, value) = (self.end_offset, record.value.as_deref());
        let replayed = self.state.replay(offset, TIMESTAMP, Some(&record.key), value);
        self.log.push((offset, record));
        self.end_offset += 1;
        replayed
    }

    /// The records from an offset on, each as its key, a space, and its value or `null`.
    fn records(&self, from: i64) -> Vec<String> {
        let records = self.log.iter().filter(|(offset, _)| from <= *offset);
        let text = |bytes: &[u8]| str::from_utf8(bytes).unwrap().to_owned();
        let line = |it: &RegistryRecord| {
            text(&it.key) + " " + &text(it.value.as_deref().unwrap_or(b"null"))
        };
        records.map(|(_, record)| line(record)).collect()
    }

    /// A node that starts after the log was compacted below an offset, and the tombstones there have expired.
    fn compacted_below(&self, end: i64) -> Self {
        let cleaned = self.log.iter().filter(|(offset, _)| *offset < end);
        let last: HashMap<_, _> = cleaned.map(|(offset, it)| (&it.key, *offset)).collect();
        let mut restarted = Self::default();
        for (offset, record) in &self.log {
            if end <= *offset || last[&record.key] == *offset && record.value.is_some() {
                restarted.end_offset = *offset;
                restarted.append(record.clone());
            }
        }
        restarted.end_offset = self.end_offset;
        restarted
    }

    fn compacted(&self) -> Self {
        self.compacted_below(self.end_offset)
    }
}

fn numbers(entry: Value) -> (i64, i64) {
    (entry["id"].as_i64().unwrap(), entry["version"].as_i64().unwrap())
}
