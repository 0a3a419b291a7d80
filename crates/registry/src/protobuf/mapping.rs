//! Protobuf's JSON mapping, by `prost-reflect`.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use prost_reflect::{
    DescriptorPool, DynamicMessage, MessageDescriptor, ReflectMessage, SerializeOptions, Value,
};

use super::descriptor;
use super::syntax::ProtoFile;
use super::types::TypeTree;
use super::validate::{DEPTH_MAX, TOO_DEEP};
use crate::json::output::{BoundedText, JsonStyle};
use crate::source::{InvalidInput, Result};

/// Default values are left out if a payload's messages declare more fields than this in all. An empty message takes two bytes.
const DECLARED_MAX: usize = 100_000;

pub(super) fn pool(files: &[Arc<ProtoFile>], types: &TypeTree) -> Result<DescriptorPool> {
    // This encodes a `FileDescriptorSet`, whose field 1 has the files.
    let mut set = Vec::new();
    for (index, file) in files.iter().enumerate() {
        // `prost-reflect` needs each used file imported and each import present. Files are named by their indexes, which cannot collide.
        let (mut file, used) = descriptor::encode_without_edition(&index.to_string(), file, types)?;
        file.dependency = used.iter().filter(|it| **it != index).map(usize::to_string).collect();
        file.public_dependency.clear();
        file.weak_dependency.clear();
        // Reservations are dropped, because `prost-reflect` makes an error of each pair of a field and a range that holds its number.
        file.clear_reserved();
        prost::encoding::message::encode(1, &file, &mut set);
    }
    DescriptorPool::decode(&set[..])
        .map_err(|error| InvalidInput::new(format_args!("the schema has no JSON mapping: {error}")))
}

pub(super) fn to_json(
    descriptor: MessageDescriptor,
    payload: &[u8],
    style: JsonStyle,
) -> Result<String> {
    let message = DynamicMessage::decode(descriptor, payload).map_err(InvalidInput::new)?;
    let has_defaults =
        declared_fields(&message, 1)? <= DECLARED_MAX && style == JsonStyle::Readable;
    let mut text = BoundedText::of(payload);
    let options = SerializeOptions::new().skip_default_fields(!has_defaults);
    let written =
        message.serialize_with_options(&mut serde_json::Serializer::new(&mut text), &options);
    written.map_err(InvalidInput::new)?;
    text.finish()
}

pub(super) fn from_json(descriptor: MessageDescriptor, json: &str) -> Result<Vec<u8>> {
    // The nesting needs no check here, because `serde_json` bounds it.
    let mut input = serde_json::Deserializer::from_str(json);
    let message = DynamicMessage::deserialize(descriptor, &mut input).map_err(InvalidInput::new)?;
    input.end().map_err(InvalidInput::new)?;
    Ok(message.encode_to_vec())
}

/// Counts the fields that the message and those in it declare. Fails if they nest too deeply: `prost-reflect` unpacks each `Any` with a
/// fresh limit, so a chain of them would overflow the stack.
fn declared_fields(message: &DynamicMessage, depth: usize) -> Result<usize> {
    if DEPTH_MAX < depth {
        return Err(InvalidInput::new(TOO_DEEP));
    }
    if let Some(packed) = unpack(message)? {
        return declared_fields(&packed, depth + 1);
    }
    let extensions = message.extensions().map(|(_, value)| value);
    let values = message.fields().map(|(_, value)| value).chain(extensions);
    let within: Result<usize, _> = values.map(|value| declared_within(value, depth)).sum();
    Ok(within? + message.descriptor().fields().len())
}

fn declared_within(value: &Value, depth: usize) -> Result<usize> {
    match value {
        Value::Message(message) => declared_fields(message, depth + 1),
        Value::List(values) => values.iter().map(|it| declared_within(it, depth)).sum(),
        Value::Map(entries) => entries.values().map(|it| declared_within(it, depth)).sum(),
        _ => Ok(0),
    }
}

/// Returns the content of an `Any`, or `None` for another message.
fn unpack(message: &DynamicMessage) -> Result<Option<DynamicMessage>> {
    let descriptor = message.descriptor();
    if descriptor.full_name() != "google.protobuf.Any" {
        return Ok(None);
    }
    let any: prost_types::Any = message.transcode_to().map_err(InvalidInput::new)?;
    let name = any.type_url.rsplit('/').next().unwrap_or_default();
    let content = descriptor.parent_pool().get_message_by_name(name);
    let content = content.ok_or_else(|| {
        InvalidInput::new(format_args!("an Any holds '{name}', which the schema lacks"))
    })?;
    DynamicMessage::decode(content, Bytes::from(any.value)).map(Some).map_err(InvalidInput::new)
}
