//! Protobuf schemas: `.proto` text, or a `FileDescriptorProto` in base64.
//!
//! A schema's identity is its printed text, so the parser keeps spellings that a descriptor loses: `map<>`, relative names, the order of
//! options. It is as lenient as Confluent's registry, which accepts files that protoc refuses: a field number twice, an unknown option, a
//! missing import that nothing uses. `rules` refuses most of them when a schema is new.

mod builtin;
mod compare;
mod descriptor;
mod features;
mod lexer;
mod mapping;
mod normalize;
mod options;
mod parse;
mod print;
mod rules;
mod sample;
mod syntax;
mod types;
mod validate;
pub mod wire;

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, OnceLock};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use get_size2::GetSize;
use prost::Message;
use prost_reflect::{DescriptorPool, MessageDescriptor};

use self::syntax::ProtoFile;
use self::types::{ScopeId, TypeTree};
use crate::json::output::JsonStyle;
use crate::source::{InvalidInput, Result, SchemaSource};

/// A file with all that it imports. Every type name in it resolves.
///
/// Methods with `indexes` take the path to a message, as a record's prefix has it: an index among the file's messages, then among the
/// nested ones.
#[derive(Debug)]
pub struct ProtobufSchema {
    /// The schema's own file is the first.
    files: Vec<Arc<ProtoFile>>,
    types: TypeTree,
    /// The descriptors of `prost-reflect`, which only the JSON mapping needs.
    pool: OnceLock<Result<DescriptorPool>>,
}

impl ProtobufSchema {
    /// The path of the schema's own file in a descriptor, as Confluent names it.
    const PATH: &str = "default";

    /// Parses a file. Its imports come from `references`, or else from the built-in files of Google and Confluent.
    pub fn parse(text: &str, references: &[SchemaSource<'_>]) -> Result<Self> {
        let schema = Self::link(read(text, &TypeTree::default())?, references)?;
        if as_descriptor(text).is_none() {
            return Ok(schema);
        }
        // A descriptor is read a second time, because it has custom options as bytes, which only the linked types can name.
        Self::link(read(text, &schema.types)?, references)
    }

    /// Returns the text as Confluent stores it.
    pub fn print(&self) -> String {
        print::file(self.file())
    }

    /// Returns a text that is the same for all spellings of a file, and for its descriptor.
    pub fn normalized(&self) -> String {
        print::file(&normalize::file(self.file(), &self.types))
    }

    /// For the format `serialized`, returns a `FileDescriptorProto` in base64. It lacks the options that no import defines.
    pub fn formatted(&self, format: &str) -> Result<Option<String>> {
        if !format.eq_ignore_ascii_case("serialized") {
            return Ok(None);
        }
        let descriptor = descriptor::encode(Self::PATH, self.file(), &self.types)?;
        Ok(Some(BASE64_STANDARD.encode(descriptor.encode_to_vec())))
    }

    /// Returns up to 100 reasons why this schema cannot read data of `writer`. Fails if `steps` run out.
    pub fn incompatibilities(&self, writer: &Self, steps: &mut u64) -> Result<Vec<String>> {
        compare::schemas(self, writer, steps)
    }

    /// Returns the full name of the message at `indexes`, if there is one.
    pub fn record_name(&self, indexes: &[u32]) -> Option<&str> {
        Some(&self.types[self.types.at(indexes)?].name)
    }

    /// Returns the indexes of a message of the schema's own file, if it has one of that name. The name may lack the package.
    pub fn indexes_of(&self, message_name: &str) -> Option<Vec<u32>> {
        self.types.indexes_of(message_name)
    }

    /// Checks wire types, UTF-8, required fields and depth. Unknown fields pass.
    pub fn validate(&self, indexes: &[u32], payload: &[u8]) -> Result<()> {
        validate::payload(&self.types, self.message(indexes)?, payload)
    }

    /// Converts a payload by Protobuf's JSON mapping, to one line. It also fails for a schema that protoc would refuse.
    pub fn to_json(&self, indexes: &[u32], payload: &[u8]) -> Result<String> {
        self.to_json_in(JsonStyle::Standard, indexes, payload)
    }

    pub(crate) fn to_json_in(
        &self,
        style: JsonStyle,
        indexes: &[u32],
        payload: &[u8],
    ) -> Result<String> {
        self.validate(indexes, payload)?;
        mapping::to_json(self.descriptor(indexes)?, payload, style)
    }

    /// Reverses [`Self::to_json`]. Unknown fields are refused.
    pub fn from_json(&self, indexes: &[u32], json: &str) -> Result<Vec<u8>> {
        let payload = mapping::from_json(self.descriptor(indexes)?, json)?;
        self.validate(indexes, &payload)?;
        Ok(payload)
    }

    pub(crate) fn sample(&self, indexes: &[u32]) -> Option<String> {
        let payload = sample::of(&self.descriptor(indexes).ok()?)?.encode_to_vec();
        self.to_json_in(JsonStyle::Readable, indexes, &payload).ok()
    }

    /// Fails for a file that protoc refuses.
    pub(crate) fn check_rules(&self) -> Result<()> {
        rules::check(self.file(), &self.types)
    }

    /// Returns a text that two spellings of a file share only if a record's indexes name the same message in both.
    pub(crate) fn layout(&self) -> String {
        format!("{:?}", self.types.indexed_messages())
    }

    /// Returns the size in memory, in bytes. The size is doubled to allow for `pool`, even before that is built.
    pub(crate) fn memory(&self) -> usize {
        let files = self.files.iter().map(|it| ProtoFile::get_size(it));
        2 * (files.sum::<usize>() + self.types.get_size())
    }

    /// Loads each file that `file` imports, directly or not, once.
    fn link(file: ProtoFile, references: &[SchemaSource<'_>]) -> Result<Self> {
        let texts: HashMap<_, _> = references.iter().map(|it| (it.name, it.text)).collect();
        let mut files = vec![Arc::new(file)];
        let mut seen = HashSet::new();
        let mut next = 0;
        while let Some(importer) = files.get(next).cloned() {
            next += 1;
            for (_, path) in &importer.imports {
                if !seen.insert(path.clone()) {
                    continue;
                }
                let file = match texts.get(path.as_str()) {
                    Some(text) => read(text, &TypeTree::default())
                        .map(|file| Some(Arc::new(file)))
                        .map_err(|reason| InvalidInput::new(format_args!("in {path}: {reason}")))?,
                    None => builtin::file(path),
                };
                files.extend(file);
            }
        }
        let types = TypeTree::link(&files.iter().map(Arc::as_ref).collect::<Vec<_>>())?;
        Ok(Self { files, types, pool: OnceLock::new() })
    }

    fn file(&self) -> &ProtoFile {
        &self.files[0]
    }

    fn message(&self, indexes: &[u32]) -> Result<ScopeId> {
        let missing = || {
            InvalidInput::new(format_args!("the schema has no message at the indexes {indexes:?}"))
        };
        self.types.at(indexes).ok_or_else(missing)
    }

    fn descriptor(&self, indexes: &[u32]) -> Result<MessageDescriptor> {
        let name = &self.types[self.message(indexes)?].name;
        let pool = self.pool.get_or_init(|| mapping::pool(&self.files, &self.types));
        let message = pool.as_ref().map_err(InvalidInput::clone)?.get_message_by_name(name);
        message.ok_or_else(|| InvalidInput::new(format_args!("the schema has no message {name}")))
    }
}

fn read(text: &str, types: &TypeTree) -> Result<ProtoFile> {
    match as_descriptor(text) {
        // Printing and parsing holds a descriptor to the rules of text, so the stored text is sure to parse.
        Some(bytes) => parse::file(&print::file(&descriptor::decode(&bytes, Some(types))?)),
        None => parse::file(text),
    }
}

/// Decodes a text that is base64. A file with a statement never is, because it has a `;` or a `{`, but a comment can be.
fn as_descriptor(text: &str) -> Option<Vec<u8>> {
    let text = text.trim();
    (!text.starts_with("//")).then(|| BASE64_STANDARD.decode(text).ok())?
}

#[cfg(test)]
mod tests;
