//! A copy of a schema registry in memory, on which a plan tries its requests (pure).
//!
//! The copy runs the registry's own code. It therefore tells which requests change nothing, and which would be refused, also where one
//! depends on another: a new version may need a new compatibility level, or refer to a new subject.

use bytes::Bytes;
use http::{Method, Request, Response};
use registry::{
    rest::{
        CompatibilityLevel, RestAuthorizer, RestOperation, RestRequest, RestResource, ServerInfo,
    },
    state::RegistryState,
};
use serde_json::{Value, json};

use super::{WHOLE_REGISTRY, snapshot::RegistrySnapshot, step::RegistryRequest};

/// A clone takes constant time.
#[derive(Clone, Default)]
pub(super) struct RegistryCopy {
    state: RegistryState,
    record_count: i64,
}

/// The response to a request that has succeeded.
pub(super) struct CopyResponse {
    pub(super) body: Value,
    pub(super) has_changed: bool,
}

impl RegistryCopy {
    /// Replays the records that the registry has stored for its subjects. That parses no schema.
    pub(super) fn of(snapshot: &RegistrySnapshot) -> Self {
        let mut copy = Self::default();
        let key = |keytype: &str, name: &str| json!({"keytype": keytype, "subject": (name != WHOLE_REGISTRY).then_some(name), "magic": 0});
        for (name, subject) in &snapshot.subjects {
            for version in &subject.versions {
                let Some(numbers) = version.numbers else { continue };
                let mut value = Value::Object(version.content.clone());
                value["id"] = numbers.id.into();
                value["deleted"] = version.is_deleted.into();
                copy.add(&json!({"keytype": "SCHEMA", "subject": name, "version": numbers.version, "magic": 1}), &value);
            }
            if !subject.settings.is_empty() {
                let mut value = json!(subject.settings);
                value["compatibilityLevel"] = value["compatibility"].take();
                copy.add(&key("CONFIG", name), &value);
            }
        }
        for (name, mode) in &snapshot.modes {
            copy.add(&key("MODE", name), &json!({"mode": mode}));
        }
        copy
    }

    /// Serves a request. An error is the registry's message.
    pub(super) fn send(&mut self, request: &RegistryRequest) -> Result<CopyResponse, String> {
        let body = Bytes::from(request.body.as_ref().map(Value::to_string).unwrap_or_default());
        let built = Request::builder().method(request.method.clone()).uri(&request.path).body(body);
        let parsed = RestRequest::parse(&built.map_err(|err| err.to_string())?);
        let parsed = parsed.map_err(|err| message(&err.response()))?;
        let server = ServerInfo {
            cluster_id: String::new(),
            version: String::new(),
            commit_id: String::new(),
            compatibility: CompatibilityLevel::Backward,
            records_size_max: usize::MAX,
        };
        let decision = parsed.decide(&self.state, &server, &FullAccess);
        if !decision.response.status().is_success() {
            return Err(message(&decision.response));
        }
        for record in &decision.records {
            self.replay(&record.key, record.value.as_deref());
        }
        Ok(CopyResponse {
            body: body_of(&decision.response),
            has_changed: !decision.records.is_empty(),
        })
    }

    /// Returns the body of a GET, or null if the request is refused.
    pub(super) fn get(&mut self, path: String) -> Value {
        let response = self.send(&RegistryRequest { method: Method::GET, path, body: None });
        response.map_or(Value::Null, |it| it.body)
    }

    fn add(&mut self, key: &Value, value: &Value) {
        self.replay(key.to_string().as_bytes(), Some(value.to_string().as_bytes()));
    }

    fn replay(&mut self, key: &[u8], value: Option<&[u8]>) {
        self.state.replay(self.record_count, 0, Some(key), value);
        self.record_count += 1;
    }
}

fn body_of(response: &Response<Bytes>) -> Value {
    serde_json::from_slice(response.body()).unwrap_or_default()
}

fn message(response: &Response<Bytes>) -> String {
    body_of(response)["message"].as_str().unwrap_or_default().to_owned()
}

struct FullAccess;

impl RestAuthorizer for FullAccess {
    fn allows(&self, _: RestOperation, _: RestResource<'_>) -> bool {
        true
    }

    fn shows(&self, _: &str) -> bool {
        true
    }
}
