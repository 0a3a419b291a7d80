//! `FileDescriptorProto` and its parts, as far as a schema needs them.
//!
//! Options stay bytes. The types of `prost-types` drop extensions when they decode, and with them every custom option.

mod decode;
mod encode;

pub(super) use self::decode::decode;
pub(super) use self::encode::{encode, encode_without_edition};

#[derive(prost::Message)]
pub(super) struct FileProto {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    package: String,
    #[prost(string, repeated, tag = "3")]
    pub dependency: Vec<String>,
    #[prost(message, repeated, tag = "4")]
    message_type: Vec<MessageProto>,
    #[prost(message, repeated, tag = "5")]
    enum_type: Vec<EnumProto>,
    #[prost(message, repeated, tag = "6")]
    service: Vec<ServiceProto>,
    #[prost(message, repeated, tag = "7")]
    extension: Vec<FieldProto>,
    #[prost(bytes = "vec", tag = "8")]
    options: Vec<u8>,
    #[prost(int32, repeated, packed = "false", tag = "10")]
    pub(crate) public_dependency: Vec<i32>,
    #[prost(int32, repeated, packed = "false", tag = "11")]
    pub(crate) weak_dependency: Vec<i32>,
    #[prost(string, tag = "12")]
    syntax: String,
    #[prost(int32, tag = "14")]
    edition: i32,
    #[prost(string, repeated, tag = "15")]
    option_dependency: Vec<String>,
}

#[derive(prost::Message)]
struct MessageProto {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, repeated, tag = "2")]
    field: Vec<FieldProto>,
    #[prost(message, repeated, tag = "3")]
    nested_type: Vec<MessageProto>,
    #[prost(message, repeated, tag = "4")]
    enum_type: Vec<EnumProto>,
    #[prost(message, repeated, tag = "5")]
    extension_range: Vec<RangeProto>,
    #[prost(message, repeated, tag = "6")]
    extension: Vec<FieldProto>,
    #[prost(bytes = "vec", tag = "7")]
    options: Vec<u8>,
    #[prost(message, repeated, tag = "8")]
    oneof_decl: Vec<OneofProto>,
    #[prost(message, repeated, tag = "9")]
    reserved_range: Vec<RangeProto>,
    #[prost(string, repeated, tag = "10")]
    reserved_name: Vec<String>,
    #[prost(int32, tag = "11")]
    visibility: i32,
}

/// A range of numbers. `end` belongs to it in an enum, but not in a message.
#[derive(prost::Message)]
struct RangeProto {
    #[prost(int32, optional, tag = "1")]
    start: Option<i32>,
    #[prost(int32, optional, tag = "2")]
    end: Option<i32>,
}

#[derive(prost::Message)]
struct FieldProto {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    extendee: String,
    #[prost(int32, tag = "3")]
    number: i32,
    #[prost(int32, tag = "4")]
    label: i32,
    #[prost(int32, tag = "5")]
    r#type: i32,
    #[prost(string, tag = "6")]
    type_name: String,
    #[prost(bytes = "vec", optional, tag = "7")]
    default_value: Option<Vec<u8>>,
    #[prost(bytes = "vec", tag = "8")]
    options: Vec<u8>,
    #[prost(int32, optional, tag = "9")]
    oneof_index: Option<i32>,
    #[prost(bytes = "vec", optional, tag = "10")]
    json_name: Option<Vec<u8>>,
    #[prost(bool, tag = "17")]
    proto3_optional: bool,
}

#[derive(prost::Message)]
struct OneofProto {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(bytes = "vec", tag = "2")]
    options: Vec<u8>,
}

#[derive(prost::Message)]
struct EnumProto {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, repeated, tag = "2")]
    value: Vec<ConstantProto>,
    #[prost(bytes = "vec", tag = "3")]
    options: Vec<u8>,
    #[prost(message, repeated, tag = "4")]
    reserved_range: Vec<RangeProto>,
    #[prost(string, repeated, tag = "5")]
    reserved_name: Vec<String>,
    #[prost(int32, tag = "6")]
    visibility: i32,
}

#[derive(prost::Message)]
struct ConstantProto {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(int32, optional, tag = "2")]
    number: Option<i32>,
    #[prost(bytes = "vec", tag = "3")]
    options: Vec<u8>,
}

#[derive(prost::Message)]
struct ServiceProto {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, repeated, tag = "2")]
    method: Vec<MethodProto>,
    #[prost(bytes = "vec", tag = "3")]
    options: Vec<u8>,
}

#[derive(prost::Message)]
struct MethodProto {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    input_type: String,
    #[prost(string, tag = "3")]
    output_type: String,
    #[prost(bytes = "vec", tag = "4")]
    options: Vec<u8>,
    #[prost(bool, tag = "5")]
    client_streaming: bool,
    #[prost(bool, tag = "6")]
    server_streaming: bool,
}

impl FileProto {
    pub(super) fn clear_reserved(&mut self) {
        clear_reserved(&mut self.message_type, &mut self.enum_type);
    }
}

fn clear_reserved(messages: &mut [MessageProto], enums: &mut [EnumProto]) {
    enums.iter_mut().for_each(|it| it.reserved_range.clear());
    for message in messages {
        message.reserved_range.clear();
        clear_reserved(&mut message.nested_type, &mut message.enum_type);
    }
}
