//! Schema files, as users save them.

use std::{io, path::Path};

use network::text_file;
use registry::{json::Json, schema::SchemaType};

use crate::{ToolError, ToolResult, usage};

/// Reads a file, or standard input for `-`. All line ends become LF, because only LF ends a comment of Protobuf.
pub(super) fn read(path: &Path) -> ToolResult<String> {
    let (text, name) = if path == Path::new("-") {
        (text_file::read_from(io::stdin()), "standard input".into())
    } else {
        (text_file::read(path), path.to_string_lossy())
    };
    let text = text.map_err(|err| ToolError::Refused(format!("cannot read {name}: {err}")))?;
    Ok(text_file::with_line_feeds(&text))
}

/// Infers the schema's format from the file's extension.
pub(crate) fn format(path: &Path, text: &str) -> ToolResult<SchemaType> {
    let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
    let why = match extension.to_str() {
        Some("avsc") => return Ok(SchemaType::Avro),
        Some("proto") => return Ok(SchemaType::Protobuf),
        Some("json") if !is_avro(text) => return Ok(SchemaType::Json),
        Some("json") => "A .json file stands for JSON Schema, but this one looks like Avro",
        _ => "Only the extensions .avsc, .proto and .json tell the format",
    };
    usage(format!("{why}: add --type AVRO, PROTOBUF or JSON"))
}

/// Whether the text begins as only an Avro schema does.
fn is_avro(text: &str) -> bool {
    Json::parse(text).is_ok_and(|json| {
        let kind = json.get("type").and_then(Json::as_str);
        matches!(json, Json::Array(_) | Json::String(_))
            || matches!(kind, Some("record" | "enum" | "fixed" | "map"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_extension_tells_the_format_unless_the_text_contradicts_it() {
        for (name, text, expected) in [
            ("a.avsc", "", Some(SchemaType::Avro)),
            ("A.PROTO", "", Some(SchemaType::Protobuf)),
            ("a.schema.json", r#"{"type":"object"}"#, Some(SchemaType::Json)),
            ("a.json", "{", Some(SchemaType::Json)),
            ("a.json", r#"{"type":"record"}"#, None),
            ("a.json", r#"["null","int"]"#, None),
            ("a.txt", "", None),
            ("-", "", None),
        ] {
            assert_eq!(format(Path::new(name), text).ok(), expected, "{name} {text}");
        }
    }

    #[test]
    fn a_file_has_the_line_ends_of_any_system() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, "\u{feff}// a\rb\r\nc\n").expect("written");
        assert_eq!(read(file.path()).expect("text"), "// a\nb\nc\n");
    }
}
