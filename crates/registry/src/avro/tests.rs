//! Schemas and JSON are written with `'` for `"` here.

mod bounds;
mod compatibility;
mod payloads;
mod random;
mod texts;

use super::AvroSchema;
use crate::source::{InvalidInput, SchemaSource};

fn json(text: &str) -> String {
    text.replace('\'', "\"")
}

/// The last text is the schema, and the others are its references.
fn parse_all(texts: &[impl AsRef<str>]) -> Result<AvroSchema, InvalidInput> {
    let texts: Vec<_> = texts.iter().map(|text| json(text.as_ref())).collect();
    let (text, references) = texts.split_last().unwrap();
    let references: Vec<_> =
        references.iter().map(|text| SchemaSource { name: "other", text }).collect();
    AvroSchema::parse(text, &references)
}

#[track_caller]
fn schema(text: &str) -> AvroSchema {
    parse_all(&[text]).unwrap()
}

fn record(name: &str, fields: &str) -> String {
    format!("{{'type':'record','name':'{name}','fields':[{fields}]}}")
}

/// A record `R` with the one field `a`. `ty` may go on with further keys of the field.
fn field(ty: &str) -> String {
    record("R", &format!("{{'name':'a','type':{ty}}}"))
}

fn array(item: &str) -> String {
    format!("{{'type':'array','items':{item}}}")
}

fn compare(reader: &AvroSchema, writer: &AvroSchema) -> Result<Vec<String>, InvalidInput> {
    reader.incompatibilities(writer, &mut 2_000_000)
}

#[track_caller]
fn assert_refused<T>(result: Result<T, InvalidInput>, reason: &str) {
    let actual = result.err().map_or("accepted".to_owned(), |why| why.to_string());
    assert!(actual.contains(reason), "{actual}, and not: {reason}");
}
