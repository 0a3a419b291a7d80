//! Schema files, as users save them.

use std::{io, path::Path};

use network::text_file;
use registry::{json::Json, schema::Format};

use crate::Failure;

/// The text of a file, or of standard input for `-`. Its lines end with LF, which alone ends a comment of Protobuf.
pub(super) fn read(path: &Path) -> Result<String, Failure> {
    let (text, name) = if path == Path::new("-") {
        (text_file::read_from(io::stdin()), "standard input".into())
    } else {
        (text_file::read(path), path.to_string_lossy())
    };
    let text = text.map_err(|err| Failure::Refused(format!("cannot read {name}: {err}")))?;
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

/// The format by the file's extension.
pub(super) fn format(path: &Path, text: &str) -> Result<Format, Failure> {
    let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
    let why = match extension.to_str() {
        Some("avsc") => return Ok(Format::Avro),
        Some("proto") => return Ok(Format::Protobuf),
        Some("json") if !is_avro(text) => return Ok(Format::Json),
        Some("json") => "A .json file stands for JSON Schema, but this one looks like Avro",
        _ => "Only the extensions .avsc, .proto and .json tell the format",
    };
    Err(Failure::Usage(format!("{why}: add --type AVRO, PROTOBUF or JSON")))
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
            ("a.avsc", "", Some(Format::Avro)),
            ("A.PROTO", "", Some(Format::Protobuf)),
            ("a.schema.json", r#"{"type":"object"}"#, Some(Format::Json)),
            ("a.json", "{", Some(Format::Json)),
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
