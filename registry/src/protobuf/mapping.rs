//! Protobuf's JSON mapping, by `prost-reflect`.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, ReflectMessage, Value};

use super::descriptor;
use super::syntax::File;
use super::types::Types;
use super::validate::{DEPTH_MAX, TOO_DEEP};
use crate::{json::output::Text, source::Invalid};

pub(super) fn pool(files: &[Arc<File>], types: &Types) -> Result<DescriptorPool, Invalid> {
    // A `FileDescriptorSet`, whose field 1 has the files.
    let mut set = Vec::new();
    for (index, file) in files.iter().enumerate() {
        // The library wants each used file imported and each import present. Indexes as paths cannot collide.
        let (mut file, used) = descriptor::encode_without_edition(&index.to_string(), file, types)?;
        file.dependency = used
            .iter()
            .filter(|it| **it != index)
            .map(usize::to_string)
            .collect();
        file.public_dependency.clear();
        file.weak_dependency.clear();
        // It also makes an error of each pair of a field and a reserved range that holds its number.
        file.clear_reserved();
        prost::encoding::message::encode(1, &file, &mut set);
    }
    DescriptorPool::decode(&set[..])
        .map_err(|error| Invalid::new(format_args!("the schema has no JSON mapping: {error}")))
}

pub(super) fn to_json(descriptor: MessageDescriptor, payload: &[u8]) -> Result<String, Invalid> {
    let message = DynamicMessage::decode(descriptor, payload).map_err(Invalid::new)?;
    check_depth(&message, 1)?;
    let mut text = Text::of(payload);
    serde_json::to_writer(&mut text, &message).map_err(Invalid::new)?;
    text.finish()
}

pub(super) fn from_json(descriptor: MessageDescriptor, json: &str) -> Result<Vec<u8>, Invalid> {
    // `serde_json` bounds the nesting.
    let mut input = serde_json::Deserializer::from_str(json);
    let message = DynamicMessage::deserialize(descriptor, &mut input).map_err(Invalid::new)?;
    input.end().map_err(Invalid::new)?;
    Ok(message.encode_to_vec())
}

/// The library unpacks each `Any` with a fresh limit, so a chain of them would overflow the stack.
fn check_depth(message: &DynamicMessage, depth: usize) -> Result<(), Invalid> {
    if DEPTH_MAX < depth {
        return Err(Invalid::new(TOO_DEEP));
    }
    if let Some(packed) = unpack(message)? {
        return check_depth(&packed, depth + 1);
    }
    let extensions = message.extensions().map(|(_, value)| value);
    let mut values = message.fields().map(|(_, value)| value).chain(extensions);
    values.try_for_each(|value| check_value(value, depth))
}

fn check_value(value: &Value, depth: usize) -> Result<(), Invalid> {
    match value {
        Value::Message(message) => check_depth(message, depth + 1),
        Value::List(values) => values.iter().try_for_each(|it| check_value(it, depth)),
        Value::Map(entries) => entries.values().try_for_each(|it| check_value(it, depth)),
        _ => Ok(()),
    }
}

/// The content of an `Any`. None for another message.
fn unpack(message: &DynamicMessage) -> Result<Option<DynamicMessage>, Invalid> {
    let descriptor = message.descriptor();
    if descriptor.full_name() != "google.protobuf.Any" {
        return Ok(None);
    }
    let any: prost_types::Any = message.transcode_to().map_err(Invalid::new)?;
    let name = any.type_url.rsplit('/').next().unwrap_or_default();
    let content = descriptor.parent_pool().get_message_by_name(name);
    let content = content.ok_or_else(|| {
        Invalid::new(format_args!(
            "an Any holds '{name}', which the schema lacks"
        ))
    })?;
    DynamicMessage::decode(content, Bytes::from(any.value))
        .map(Some)
        .map_err(Invalid::new)
}
