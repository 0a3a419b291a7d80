//! A client of a schema registry's REST API: sordini's, Confluent's or a compatible one.
//!
//! A request goes to the URL that responded last, then to the others. It is retried for `default.api.timeout.ms` while the errors
//! are transient. A registry that has never responded is not waited for, unless the caller says so.

mod servers;

use std::{fmt, time::Duration};

use bytes::Bytes;
use hyper::{Method, Response, StatusCode, header};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;

use self::servers::RegistryServer;
use crate::{ClientSettings, RETRY_PAUSE};

/// The version of a [`SchemaReference`], or in a request, that stands for the latest one.
pub const LATEST: i32 = -1;

/// The largest response, in bytes. It is enough for a list of several hundred thousand subjects.
const RESPONSE_SIZE_MAX: usize = 64 << 20;

/// All but the unreserved characters of RFC 3986.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

#[derive(Debug)]
pub struct RegistryClient {
    /// The servers, of which there is at least one. The first is the one that responded last.
    servers: Vec<RegistryServer>,
    request_timeout: Duration,
    api_timeout: Duration,
    /// Whether a registry that cannot be reached is tried again.
    waits: bool,
}

/// A schema as it is registered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaDefinition {
    /// `AVRO`, `PROTOBUF` or `JSON`
    #[serde(rename = "schemaType", default = "avro")]
    pub format: String,
    #[serde(rename = "schema")]
    pub text: String,
    #[serde(default)]
    pub references: Vec<SchemaReference>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaReference {
    /// Avro's full name, Protobuf's import path, or JSON Schema's `$ref`.
    pub name: String,
    pub subject: String,
    pub version: i32,
}

/// A schema in a response. Which of the other fields it has depends on the route and on the registry's release.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct SchemaEntry {
    pub subject: Option<String>,
    pub version: Option<i32>,
    pub id: Option<i32>,
    #[serde(flatten)]
    pub definition: SchemaDefinition,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub struct RegisteredSchema {
    pub id: i32,
    /// The schema's version. Confluent's registry leaves it out before release 8.
    pub version: Option<i32>,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct CompatibilityVerdict {
    pub is_compatible: bool,
    #[serde(default)]
    pub messages: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The registry refuses the request. `code` is Confluent's `error_code`.
    #[error("{message} (error code {code})")]
    Refused { code: u32, message: String },
    /// No URL gave a response of a registry. The text has the reason for each.
    #[error("the schema registry is not available at {0}")]
    Unavailable(String),
}

impl RegistryClient {
    /// `urls` is a comma-separated list. If it is empty, `schema.registry.url` is used, or else `http://localhost:8081`. `properties` are
    /// those of a Kafka client. With `waits`, the client waits for a registry that is not ready yet.
    ///
    /// # Errors
    /// If a URL or a property is invalid, or a store cannot be read.
    pub fn new(
        urls: &str,
        properties: &[(String, String)],
        waits: bool,
    ) -> Result<Self, crate::Error> {
        let mut settings = ClientSettings::new("");
        for (key, value) in properties {
            settings.set(key, value)?;
        }
        Ok(Self {
            servers: servers::read(urls, properties, &settings)?,
            request_timeout: settings.request_timeout,
            api_timeout: settings.api_timeout,
            waits,
        })
    }

    /// Lists the subjects. With `deleted`, the list includes those that are soft-deleted.
    pub async fn subjects(&mut self, deleted: bool) -> Result<Vec<String>, Error> {
        self.get(&format!("/subjects?deleted={deleted}")).await
    }

    pub async fn versions(&mut self, subject: &str, deleted: bool) -> Result<Vec<i32>, Error> {
        let path = versions_path(subject, None);
        self.get(&format!("{path}?deleted={deleted}")).await
    }

    pub async fn version(
        &mut self,
        subject: &str,
        version: i32,
        deleted: bool,
    ) -> Result<SchemaEntry, Error> {
        let path = versions_path(subject, Some(version));
        self.get(&format!("{path}?deleted={deleted}")).await
    }

    /// Returns the schema with this id. Each context counts its own ids. `subject` picks the context, and need not exist.
    pub async fn by_id(&mut self, id: i32, subject: Option<&str>) -> Result<SchemaEntry, Error> {
        let query = subject.map(|it| format!("?subject={}", encoded(it)));
        let path = format!("/schemas/ids/{id}{}", query.unwrap_or_default());
        let entry = self.get(&path).await?;
        let id = Some(id);
        Ok(SchemaEntry { id, ..entry })
    }

    pub async fn by_guid(&mut self, guid: Uuid) -> Result<SchemaEntry, Error> {
        self.get(&format!("/schemas/guids/{guid}")).await
    }

    pub async fn register(
        &mut self,
        subject: &str,
        schema: &SchemaDefinition,
        normalize: bool,
    ) -> Result<RegisteredSchema, Error> {
        let path = format!("{}?normalize={normalize}", versions_path(subject, None));
        self.call(Method::POST, &path, Some(json!(schema))).await
    }

    /// Checks that a schema is compatible with `version`, or for `None` with the versions that a registration would check.
    pub async fn check(
        &mut self,
        subject: &str,
        version: Option<i32>,
        schema: &SchemaDefinition,
        normalize: bool,
    ) -> Result<CompatibilityVerdict, Error> {
        let path = versions_path(subject, version);
        let path = format!("/compatibility{path}?verbose=true&normalize={normalize}");
        self.call(Method::POST, &path, Some(json!(schema))).await
    }

    /// Deletes one version or all, and returns their numbers. `version` must not be [`LATEST`], or a retry could delete a second one.
    pub async fn delete(
        &mut self,
        subject: &str,
        version: Option<i32>,
        permanent: bool,
    ) -> Result<Vec<i32>, Error> {
        let query = format!("?permanent={permanent}");
        if version.is_some() {
            let path = versions_path(subject, version) + &query;
            return Ok(vec![self.call(Method::DELETE, &path, None).await?]);
        }
        let path = format!("/subjects/{}{query}", encoded(subject));
        self.call(Method::DELETE, &path, None).await
    }

    /// Returns the compatibility level that holds for a subject, or the global one.
    pub async fn compatibility(&mut self, subject: Option<&str>) -> Result<String, Error> {
        #[derive(Deserialize)]
        struct CompatibilityConfig {
            #[serde(rename = "compatibilityLevel")]
            level: String,
        }
        let path = config_path(subject) + "?defaultToGlobal=true";
        Ok(self.get::<CompatibilityConfig>(&path).await?.level)
    }

    pub async fn set_compatibility(
        &mut self,
        subject: Option<&str>,
        level: &str,
    ) -> Result<(), Error> {
        let body = Some(json!({"compatibility": level}));
        let _: Value = self.call(Method::PUT, &config_path(subject), body).await?;
        Ok(())
    }

    /// Sends any request of the REST API. The subjects in `path` must be [`encoded`].
    pub async fn send(
        &mut self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<Value, Error> {
        self.call(method, path, body).await
    }

    async fn get<T: DeserializeOwned>(&mut self, path: &str) -> Result<T, Error> {
        self.call(Method::GET, path, None).await
    }

    async fn call<T: DeserializeOwned>(
        &mut self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<T, Error> {
        let body = body.map(|body| Bytes::from(body.to_string()));
        let deadline = Instant::now() + self.api_timeout;
        loop {
            let mut reasons = Vec::new();
            let mut is_transient = false;
            for _ in 0..self.servers.len() {
                let server = &self.servers[0];
                let exchange = exchange(server, method.clone(), path, body.clone());
                let attempt = match timeout(self.request_timeout, exchange).await {
                    Ok(Ok(response)) => AttemptOutcome::of(&response),
                    Ok(Err(reason)) => AttemptOutcome::Unreachable(reason),
                    Err(_) => AttemptOutcome::Unreachable(format!(
                        "no response within {} ms",
                        self.request_timeout.as_millis()
                    )),
                };
                let (reason, is_worth_retry) = match attempt {
                    AttemptOutcome::Done(result) => {
                        self.waits = true;
                        return result.map_err(|err| server.explain(err));
                    }
                    AttemptOutcome::Unreachable(reason) => (reason, self.waits),
                    AttemptOutcome::Transient(reason) => (reason, true),
                    AttemptOutcome::Broken(reason) => (reason, false),
                };
                reasons.push(format!("{}: {reason}", server.url));
                is_transient |= is_worth_retry;
                self.servers.rotate_left(1);
            }
            if !is_transient || deadline <= Instant::now() {
                return Err(Error::Unavailable(reasons.join("; ")));
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}

impl Error {
    /// Whether the subject, version or schema does not exist.
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Refused { code, .. } if (40401..=40403).contains(code))
    }

    /// Whether the schema of the request is invalid or incompatible. The code of the latter is 409 in Confluent's older releases.
    pub fn is_bad_schema(&self) -> bool {
        matches!(self, Self::Refused { code, .. } if [409, 40901, 42201].contains(code))
    }
}

/// The outcome of a request to one URL. Unless it is `Done`, the next URL is tried.
#[derive(Debug, PartialEq, Eq)]
enum AttemptOutcome<T> {
    Done(Result<T, Error>),
    Unreachable(String),
    /// The registry has no leader, is behind, or is overloaded.
    Transient(String),
    /// The server has failed, or is no registry.
    Broken(String),
}

impl<T: DeserializeOwned> AttemptOutcome<T> {
    fn of(response: &Response<String>) -> Self {
        #[derive(Deserialize)]
        struct ErrorBody {
            error_code: u32,
            message: String,
        }
        let status = response.status();
        if status.is_success() {
            return match serde_json::from_str(response.body()) {
                Ok(value) => Self::Done(Ok(value)),
                Err(err) => Self::Broken(format!("the response is not that of a registry: {err}")),
            };
        }
        // The body may be a proxy's error page, and not the registry's JSON.
        let body = serde_json::from_str::<ErrorBody>(response.body()).ok();
        let is_of_registry = body.is_some();
        let (code, message) = match body {
            Some(body) => (body.error_code, body.message),
            None => (status.as_u16().into(), status.to_string()),
        };
        let error = Error::Refused { code, message };
        match (status.as_u16(), code) {
            (408 | 429 | 502..=504, _) | (500, 50001..=50004) => Self::Transient(error.to_string()),
            // A bare 404 is an unknown route, so the URL is wrong.
            (500.., _) | (_, 404) => Self::Broken(error.to_string()),
            _ if is_of_registry || status == StatusCode::UNAUTHORIZED => Self::Done(Err(error)),
            _ => Self::Broken(format!("the response is {status}")),
        }
    }
}

async fn exchange(
    server: &RegistryServer,
    method: Method,
    path: &str,
    body: Option<Bytes>,
) -> Result<Response<String>, String> {
    let base = server.url.target().trim_end_matches('/');
    let mut request = server.url.request(method, &format!("{base}{path}"));
    if let Some(authorization) = server.authorization().await? {
        request = request.header(header::AUTHORIZATION, authorization.reveal());
    }
    if body.is_some() {
        let json = "application/vnd.schemaregistry.v1+json";
        request = request.header(header::CONTENT_TYPE, json);
    }
    let request = request.body(body.unwrap_or_default());
    let tls = server.tls.clone();
    let request = request.map_err(|err| err.to_string())?;
    server.url.exchange(tls, request, RESPONSE_SIZE_MAX).await
}

fn avro() -> String {
    "AVRO".to_owned()
}

/// Returns a subject as one segment of a path.
pub fn encoded(subject: &str) -> impl fmt::Display {
    utf8_percent_encode(subject, RESERVED)
}

/// The path of a subject's versions, or of one of them.
fn versions_path(subject: &str, version: Option<i32>) -> String {
    let path = format!("/subjects/{}/versions", encoded(subject));
    match version {
        None => path,
        Some(LATEST) => format!("{path}/latest"),
        Some(version) => format!("{path}/{version}"),
    }
}

/// Returns the path of a subject's config, or of the global one.
pub fn config_path(subject: Option<&str>) -> String {
    subject.map_or("/config".to_owned(), |it| format!("/config/{}", encoded(it)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_is_final_or_leads_to_the_next_url() {
        let error = |code: u32| format!(r#"{{"error_code":{code},"message":"m"}}"#);
        for (status, body, expected) in [
            (200, "[1]".to_owned(), "Done(Ok([1]))"),
            (200, "<html>".to_owned(), "Broken"),
            (404, error(40401), "Done(Err(Refused { code: 40401"),
            (404, error(404), "Broken"),
            (405, "<html>".to_owned(), "Broken"),
            (401, "<html>".to_owned(), "Done(Err(Refused { code: 401"),
            (500, error(50004), "Transient"),
            (503, "<html>".to_owned(), "Transient"),
            (500, error(500), "Broken"),
        ] {
            let response = Response::builder().status(status).body(body);
            let attempt = AttemptOutcome::<Vec<i32>>::of(&response.expect("a status"));
            let attempt = format!("{attempt:?}");
            assert!(attempt.starts_with(expected), "{status}: {attempt}");
        }
    }

    #[test]
    fn an_entry_of_an_old_registry_is_avro() {
        let entry: SchemaEntry = serde_json::from_str(r#"{"schema":"\"int\""}"#).expect("an entry");
        assert_eq!((entry.id, &*entry.definition.format), (None, "AVRO"));
    }

    #[test]
    fn a_subject_is_one_segment_of_the_path() {
        let path = versions_path(":.c:a/b +?%é.proto", Some(LATEST));
        let subject = "%3A.c%3Aa%2Fb%20%2B%3F%25%C3%A9.proto";
        assert_eq!(path, format!("/subjects/{subject}/versions/latest"));
    }
}
