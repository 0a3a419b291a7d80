//! The JSON files that tools take as input.

use std::path::Path;

use client::TopicPartition;
use network::text_file;
use serde_json::Value;

use crate::{ToolError, ToolResult};

/// Reads a text file, and words an error as Kafka's tools do.
pub(super) fn read(file: &Path) -> ToolResult<String> {
    text_file::read(file)
        .map_err(|err| ToolError::Refused(format!("Unable to read file {}: {err}", file.display())))
}

/// Parses a file whose `version` is 1 or missing.
pub(super) fn versioned(text: &str) -> Result<Value, String> {
    let json: Value = serde_json::from_str(text)
        .map_err(|err| format!("The input string is not a valid JSON: {err}"))?;
    match json.get("version") {
        None => Ok(json),
        Some(version) if version.as_i64() == Some(1) => Ok(json),
        Some(version) => Err(format!("Not supported version field value {version}")),
    }
}

/// Returns the `topic` and `partition` of an entry.
pub(super) fn partition(entry: &Value) -> Option<TopicPartition> {
    let topic = entry.get("topic")?.as_str()?.to_owned();
    Some((topic, entry.get("partition")?.as_i64()?.try_into().ok()?))
}
