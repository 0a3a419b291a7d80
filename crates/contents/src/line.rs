//! A record as a line of JSON (pure). The console's export and `sordini consume` write it, and [`reader`] gives back every byte.
//!
//! The key, the value, and the name and the value of each header have these members:
//!
//! ```text
//! NAME               null, a string, or the JSON that the data is or was decoded to
//! NAME_format        how NAME stands for bytes
//! NAME_schema        the id or GUID of the schema that has decoded it
//! NAME_fingerprint   a hash of that schema, because another registry has other ids
//! NAME_message       the Protobuf message
//! NAME_original      the bytes in Base64, if NAME may not give them back
//! NAME_error         the reason why it was not decoded
//! ```
//!
//! The line is put together by hand, because `serde_json` would round the numbers of a value.

pub mod reader;

use std::io::Write;

use serde::Serialize;

use crate::{
    decoding::in_one_line,
    hit::{DataFormat, HitOutcome, SearchHit, ShownData},
};

/// Appends a hit that was decoded for an export, with its line feed.
pub fn write(topic: &str, hit: &SearchHit, line: &mut Vec<u8>) {
    line.extend_from_slice(b"{\"topic\":");
    put(topic, line);
    for (name, number) in [
        ("partition", hit.partition.into()),
        ("offset", hit.offset),
        ("timestamp", hit.timestamp_ms),
    ] {
        put_name(b',', name, "", line);
        put(number, line);
    }
    put_data(b',', "key", hit.key.as_ref(), line);
    put_data(b',', "value", hit.value.as_ref(), line);
    line.extend_from_slice(b",\"headers\":[");
    for (index, (name, value)) in hit.headers.iter().enumerate() {
        line.extend((index != 0).then_some(b','));
        put_data(b'{', "name", Some(name), line);
        put_data(b',', "value", value.as_ref(), line);
        line.push(b'}');
    }
    line.push(b']');
    if hit.headers.len() < hit.header_count {
        put_name(b',', "header_count", "", line);
        put(hit.header_count, line);
    }
    line.extend_from_slice(match hit.transaction {
        None => b"}\n",
        Some(HitOutcome::Open) => b",\"transaction\":\"open\"}\n",
        Some(HitOutcome::Committed) => b",\"transaction\":\"committed\"}\n",
        Some(HitOutcome::Aborted) => b",\"transaction\":\"aborted\"}\n",
    });
}

/// Appends the last line of an export that lacks records. `next` is the URL that continues the export.
pub fn write_incomplete(why: &str, next: Option<&str>, line: &mut Vec<u8>) {
    put_name(b'{', "incomplete", "", line);
    put(why, line);
    put_name(b',', "next", "", line);
    put(next, line);
    line.extend_from_slice(b"}\n");
}

fn put_data(separator: u8, name: &str, data: Option<&ShownData>, line: &mut Vec<u8>) {
    put_name(separator, name, "", line);
    let Some(data) = data else {
        return line.extend_from_slice(b"null");
    };
    match data.format {
        // A leader of 0.5.0 leaves the line breaks in.
        format if format.is_json() => line.extend_from_slice(in_one_line(&data.text).as_bytes()),
        DataFormat::Base64 => put_quoted(&data.text, line),
        _ => put(&data.text, line),
    }
    put_name(b',', name, "_format", line);
    if data.is_number() {
        // A float is marked, because a program that rewrites the line may print 2.0 as 2.
        let kind = if data.text.parse::<i64>().is_ok() { "number" } else { "float" };
        write!(line, "\"{}-bit {kind}\"", 8 * data.size).expect("a vector takes all bytes");
    } else {
        put_quoted(data.format.name(), line);
    }
    let hints = data.hints.as_deref();
    for (suffix, text) in [
        ("_schema", data.schema.as_ref()),
        ("_fingerprint", hints.and_then(|it| it.fingerprint.as_ref())),
        ("_message", hints.and_then(|it| it.message.as_ref())),
        ("_original", hints.and_then(|it| it.original.as_ref())),
        ("_error", data.failure.as_ref()),
    ] {
        if let Some(text) = text {
            put_name(b',', name, suffix, line);
            put(text, line);
        }
    }
}

fn put_name(separator: u8, name: &str, suffix: &str, line: &mut Vec<u8>) {
    for piece in [&[separator, b'"'][..], name.as_bytes(), suffix.as_bytes(), b"\":"] {
        line.extend_from_slice(piece);
    }
}

/// Appends a text that needs no escapes.
fn put_quoted(text: &str, line: &mut Vec<u8>) {
    line.push(b'"');
    line.extend_from_slice(text.as_bytes());
    line.push(b'"');
}

fn put(value: impl Serialize, line: &mut Vec<u8>) {
    serde_json::to_writer(line, &value).expect("a vector takes all texts and numbers");
}

#[cfg(test)]
mod tests;
