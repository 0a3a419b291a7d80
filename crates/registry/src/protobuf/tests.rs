//! The helpers that the tests share. `protox`, a compiler that follows protoc, stands for the generated code of clients.

mod bounds;
mod compatibility;
mod editions;
mod identity;
mod payloads;
mod random;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use protox::file::{File, FileResolver, GoogleFileResolver};

use super::ProtobufSchema;
use crate::source::SchemaSource;

fn schema(text: &str) -> ProtobufSchema {
    ProtobufSchema::parse(text, &[]).unwrap_or_else(|reason| panic!("{reason}\n{text}"))
}

fn proto3(text: &str) -> ProtobufSchema {
    schema(&format!("syntax = 'proto3'; {text}"))
}

fn refusal(text: &str) -> String {
    ProtobufSchema::parse(text, &[]).map(drop).expect_err(text).to_string()
}

fn serialized(schema: &ProtobufSchema) -> String {
    schema.formatted("serialized").unwrap().unwrap()
}

fn reads(reader: &ProtobufSchema, writer: &ProtobufSchema) -> bool {
    reader.incompatibilities(writer, &mut 2_000_000).unwrap().is_empty()
}

/// The descriptor in base64, as Python sends it.
fn compiled(text: &str, references: &[SchemaSource<'_>]) -> String {
    struct Texts(Vec<(String, String)>);
    impl FileResolver for Texts {
        fn open_file(&self, name: &str) -> Result<File, protox::Error> {
            match self.0.iter().find(|it| it.0 == name) {
                Some((_, text)) => File::from_source(name, text),
                None => GoogleFileResolver::new().open_file(name),
            }
        }
    }
    let own = SchemaSource { name: "own.proto", text };
    let texts = references.iter().chain([&own]).map(|it| (it.name.to_owned(), it.text.to_owned()));
    let mut compiler = protox::Compiler::with_file_resolver(Texts(texts.collect()));
    compiler.open_file(own.name).unwrap_or_else(|error| panic!("{error}\n{text}"));
    BASE64_STANDARD
        .encode(compiler.descriptor_pool().get_file_by_name(own.name).unwrap().encode_to_vec())
}

/// Field `number`, up to 15, with `content` as its delimited value.
fn delimited(number: u8, content: &[u8]) -> Vec<u8> {
    let mut bytes = vec![(number << 3) | 2];
    prost::encode_length_delimiter(content.len(), &mut bytes).unwrap();
    bytes.extend(content);
    bytes
}
