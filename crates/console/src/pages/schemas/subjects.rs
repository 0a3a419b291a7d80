//! The registry's subjects and versions, as its REST API gives them to the user.

use axum::http::{Method, StatusCode};
use registry::json::Json;
use serde::{Deserialize, de::DeserializeOwned};

use crate::{
    context::PageCx,
    ui::{PageError, PageResult},
};

/// A schema of more bytes is shown as it is stored, because indentation can make a text a hundred times as long.
const PRETTY_SIZE_MAX: usize = 128 << 10;

#[derive(Deserialize)]
pub(crate) struct SchemaVersion {
    pub(crate) version: i32,
    pub(crate) id: i32,
    #[serde(rename = "schemaType", default = "avro")]
    pub(super) format: String,
    schema: String,
    #[serde(default)]
    pub(super) references: Vec<VersionLink>,
    /// The time of the registration, in milliseconds since the epoch.
    pub(super) ts: Option<i64>,
}

/// A version of a subject, and the name under which another schema imports it.
#[derive(Deserialize)]
pub(super) struct VersionLink {
    #[serde(default)]
    pub(super) name: String,
    pub(super) subject: String,
    pub(super) version: i32,
}

impl SchemaVersion {
    /// Reads the version `number` of a subject, or the latest one without a number.
    pub(crate) async fn read(cx: &PageCx, subject: &str, number: Option<i32>) -> PageResult<Self> {
        let number = number.unwrap_or(-1);
        get(cx, format!("{}/versions/{number}", path(subject))).await
    }

    pub(crate) fn pretty(&self) -> String {
        pretty(&self.format, &self.schema)
    }
}

pub(super) async fn get<T: DeserializeOwned>(cx: &PageCx, target: String) -> PageResult<T> {
    let body = cx.registry(Method::GET, &target, None).await?;
    serde_json::from_value(body).map_err(|err| PageError::new(StatusCode::BAD_GATEWAY, err))
}

/// Returns the numbers of the versions that are not deleted, ascending.
pub(crate) async fn versions(cx: &PageCx, subject: &str) -> PageResult<Vec<i32>> {
    get(cx, path(subject) + "/versions").await
}

/// Returns the level that holds for the subject. The empty subject has the global one.
pub(crate) async fn compatibility(cx: &PageCx, subject: &str) -> PageResult<String> {
    let target = config_path(subject) + "?defaultToGlobal=true";
    let config = cx.registry(Method::GET, &target, None).await?;
    let level = config["compatibilityLevel"].as_str();
    Ok(level.unwrap_or_default().to_owned())
}

/// Describes what a compatibility level demands of a new version.
pub(crate) fn meaning(level: &str) -> String {
    let (direction, others) = match level.strip_suffix("_TRANSITIVE") {
        Some(direction) => (direction, "all earlier versions"),
        None => (level, "the version before it"),
    };
    match direction {
        "BACKWARD" => format!("A new version must be able to read records of {others}."),
        "FORWARD" => format!("Records of a new version must be readable with {others}."),
        "FULL" => format!("A new version and {others} must be able to read each other's records."),
        _ => "A new version is not compared with earlier ones.".to_owned(),
    }
}

/// Turns the registry's 404 into `None`.
pub(crate) fn found<T>(outcome: PageResult<T>) -> PageResult<Option<T>> {
    match outcome {
        Err(failure) if failure.status == StatusCode::NOT_FOUND => Ok(None),
        outcome => outcome.map(Some),
    }
}

/// Formats Avro and JSON Schema with a member on each line. Numbers keep their digits.
pub(crate) fn pretty(format: &str, text: &str) -> String {
    let is_json = format != "PROTOBUF" && text.len() <= PRETTY_SIZE_MAX;
    let json = is_json.then(|| Json::parse(text).ok()).flatten();
    json.map_or_else(|| text.to_owned(), |json| format!("{json:#}"))
}

pub(crate) fn path(subject: &str) -> String {
    format!("/subjects/{}", encoded(subject))
}

pub(crate) fn config_path(subject: &str) -> String {
    format!("/config/{}", encoded(subject))
}

/// Encodes text for a segment of a path, where `+` is no space, and for a query.
pub(super) fn encoded(text: &str) -> String {
    let encoded: String = form_urlencoded::byte_serialize(text.as_bytes()).collect();
    encoded.replace('+', "%20")
}

/// Returns the default format, which the registry leaves out of its responses.
fn avro() -> String {
    "AVRO".to_owned()
}
