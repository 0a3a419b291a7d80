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

use self::syntax::File;
use self::types::{Id, Types};
use crate::{
    json::output::Style,
    source::{Invalid, Source},
};

/// A file with all that it imports. Every type name in it resolves.
///
/// Methods with `indexes` take the path to a message, as a record's prefix has it: an index among the file's messages, then among the
/// nested ones.
#[derive(Debug)]
pub struct Schema {
    /// The schema's own file is the first.
    files: Vec<Arc<File>>,
    types: Types,
    /// Only the JSON mapping needs it.
    pool: OnceLock<Result<DescriptorPool, Invalid>>,
}

impl Schema {
    /// The path of the schema's own file in a descriptor, as Confluent names it.
    const PATH: &str = "default";

    /// Imports come from `references`, or else from the built-in files of Google and Confluent.
    pub fn parse(text: &str, references: &[Source<'_>]) -> Result<Self, Invalid> {
        let schema = Self::link(read(text, &Types::default())?, references)?;
        if as_descriptor(text).is_none() {
            return Ok(schema);
        }
        // A descriptor has custom options as bytes, which only the linked types can name.
        Self::link(read(text, &schema.types)?, references)
    }

    /// The text as Confluent stores it.
    pub fn print(&self) -> String {
        print::file(self.file())
    }

    /// The same text for all spellings of a file, and for its descriptor.
    pub fn normalized(&self) -> String {
        print::file(&normalize::file(self.file(), &self.types))
    }

    /// The only format is `serialized`: a `FileDescriptorProto` in base64. It lacks the options that no import defines.
    pub fn formatted(&self, format: &str) -> Result<Option<String>, Invalid> {
        if !format.eq_ignore_ascii_case("serialized") {
            return Ok(None);
        }
        let descriptor = descriptor::encode(Self::PATH, self.file(), &self.types)?;
        Ok(Some(BASE64_STANDARD.encode(descriptor.encode_to_vec())))
    }

    /// Why data of `writer` cannot be read with this schema, in at most 100 messages. Fails when `steps` is used up.
    pub fn incompatibilities(
        &self,
        writer: &Self,
        steps: &mut u64,
    ) -> Result<Vec<String>, Invalid> {
        compare::schemas(self, writer, steps)
    }

    /// The message's full name.
    pub fn record_name(&self, indexes: &[u32]) -> Option<&str> {
        Some(&self.types[self.types.at(indexes)?].name)
    }

    /// The indexes of a message of the schema's own file. The name may lack the package.
    pub fn indexes_of(&self, message_name: &str) -> Option<Vec<u32>> {
        self.types.indexes_of(message_name)
    }

    /// Checks wire types, UTF-8, required fields and depth. Unknown fields pass.
    pub fn validate(&self, indexes: &[u32], payload: &[u8]) -> Result<(), Invalid> {
        validate::payload(&self.types, self.message(indexes)?, payload)
    }

    /// Protobuf's JSON mapping, on one line. Fails also for a schema that protoc would refuse.
    pub fn to_json(&self, indexes: &[u32], payload: &[u8]) -> Result<String, Invalid> {
        self.to_json_in(Style::Standard, indexes, payload)
    }

    pub(crate) fn to_json_in(
        &self,
        style: Style,
        indexes: &[u32],
        payload: &[u8],
    ) -> Result<String, Invalid> {
        self.validate(indexes, payload)?;
        mapping::to_json(self.descriptor(indexes)?, payload, style)
    }

    /// The reverse of [`Self::to_json`]. Unknown fields are refused.
    pub fn from_json(&self, indexes: &[u32], json: &str) -> Result<Vec<u8>, Invalid> {
        let payload = mapping::from_json(self.descriptor(indexes)?, json)?;
        self.validate(indexes, &payload)?;
        Ok(payload)
    }

    pub(crate) fn sample(&self, indexes: &[u32]) -> Option<String> {
        let payload = sample::of(&self.descriptor(indexes).ok()?)?.encode_to_vec();
        self.to_json_in(Style::Readable, indexes, &payload).ok()
    }

    /// Fails for a file that protoc refuses.
    pub(crate) fn check_rules(&self) -> Result<(), Invalid> {
        rules::check(self.file(), &self.types)
    }

    /// Equal for two spellings of a file only if a record's indexes name the same message in both.
    pub(crate) fn layout(&self) -> String {
        format!("{:?}", self.types.indexed_messages())
    }

    /// In bytes. The pool counts as much again as the rest, also before it exists.
    pub(crate) fn memory(&self) -> usize {
        let files = self.files.iter().map(|it| File::get_size(it));
        2 * (files.sum::<usize>() + self.types.get_size())
    }

    /// Loads each file that `file` imports, directly or not, once.
    fn link(file: File, references: &[Source<'_>]) -> Result<Self, Invalid> {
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
                    Some(text) => read(text, &Types::default())
                        .map(|file| Some(Arc::new(file)))
                        .map_err(|reason| Invalid::new(format_args!("in {path}: {reason}")))?,
                    None => builtin::file(path),
                };
                files.extend(file);
            }
        }
        let types = Types::link(&files.iter().map(Arc::as_ref).collect::<Vec<_>>())?;
        Ok(Self { files, types, pool: OnceLock::new() })
    }

    fn file(&self) -> &File {
        &self.files[0]
    }

    fn message(&self, indexes: &[u32]) -> Result<Id, Invalid> {
        let missing =
            || Invalid::new(format_args!("the schema has no message at the indexes {indexes:?}"));
        self.types.at(indexes).ok_or_else(missing)
    }

    fn descriptor(&self, indexes: &[u32]) -> Result<MessageDescriptor, Invalid> {
        let name = &self.types[self.message(indexes)?].name;
        let pool = self.pool.get_or_init(|| mapping::pool(&self.files, &self.types));
        let message = pool.as_ref().map_err(Invalid::clone)?.get_message_by_name(name);
        message.ok_or_else(|| Invalid::new(format_args!("the schema has no message {name}")))
    }
}

fn read(text: &str, types: &Types) -> Result<File, Invalid> {
    match as_descriptor(text) {
        // The detour holds a descriptor to the rules of text, so the stored text is sure to parse.
        Some(bytes) => parse::file(&print::file(&descriptor::decode(&bytes, Some(types))?)),
        None => parse::file(text),
    }
}

/// Every statement has a `;` or a `{`, so text with a statement is never base64. A comment can be.
fn as_descriptor(text: &str) -> Option<Vec<u8>> {
    let text = text.trim();
    (!text.starts_with("//")).then(|| BASE64_STANDARD.decode(text).ok())?
}

#[cfg(test)]
mod tests;
