//! The conversion of a descriptor to the syntax tree. Maps stay entry messages, as in Confluent's registry.

use std::collections::{HashMap, HashSet};

use prost::Message as _;

use super::{
    EnumProto, FieldProto, FileProto, MessageProto, MethodProto, RangeProto, ServiceProto,
};
use crate::protobuf::lexer::ProtoLexer;
use crate::protobuf::options::{self, OptionTarget};
use crate::protobuf::syntax::{
    EnumConstant, EnumDecl, FieldBlock, FieldDecl, FieldType, ImportKind, Label, MessageDecl,
    MethodDecl, NESTING_MAX, OptionDecl, OptionValue, ProtoFile, ProtoSyntax, Reservation,
    RpcArgument, Scalar, ServiceDecl, Visibility, camel_case, is_identifier, scalar_name,
};
use crate::protobuf::types::TypeTree;
use crate::source::{InvalidInput, Result};

/// Decodes a descriptor. `types` names the custom options. With `None`, no option is read at all.
pub(in crate::protobuf) fn decode(bytes: &[u8], types: Option<&TypeTree>) -> Result<ProtoFile> {
    let file = FileProto::decode(bytes).map_err(|_| {
        InvalidInput::new("the schema is neither .proto text nor a FileDescriptorProto in base64")
    })?;
    let syntax = match &*file.syntax {
        "" => None,
        "proto2" => Some(ProtoSyntax::Proto2),
        "proto3" => Some(ProtoSyntax::Proto3),
        "editions" => {
            let known = ProtoSyntax::EDITIONS.into_iter().find(|it| it.2 == file.edition);
            let unknown = || InvalidInput::new(format_args!("unknown edition {}", file.edition));
            Some(known.ok_or_else(unknown)?.0)
        }
        other => return Err(InvalidInput::new(format_args!("unknown syntax '{other}'"))),
    };
    DescriptorDecoder { types, syntax }.file(file)
}

struct DescriptorDecoder<'a> {
    types: Option<&'a TypeTree>,
    syntax: Option<ProtoSyntax>,
}

/// The messages that groups have as their bodies, by name.
type GroupBodies = HashMap<String, MessageDecl>;

impl DescriptorDecoder<'_> {
    fn file(&self, file: FileProto) -> Result<ProtoFile> {
        let mut imports: Vec<_> =
            file.dependency.into_iter().map(|path| (ImportKind::Plain, path)).collect();
        for (kind, indexes) in
            [(ImportKind::Public, file.public_dependency), (ImportKind::Weak, file.weak_dependency)]
        {
            for index in indexes {
                at(&mut imports, index, "import")?.0 = kind;
            }
        }
        let of_options = file.option_dependency.into_iter();
        imports.extend(of_options.map(|path| (ImportKind::Option, path)));
        let top = MessageProto {
            nested_type: file.message_type,
            enum_type: file.enum_type,
            extension: file.extension,
            ..MessageProto::default()
        };
        Ok(ProtoFile {
            syntax: self.syntax,
            package: if file.package.is_empty() { file.package } else { dotted(file.package)? },
            imports,
            top: MessageDecl {
                options: self.options(OptionTarget::File, &file.options)?,
                ..self.message(top, 0)?
            },
            services: all(file.service, |it| self.service(it))?,
        })
    }

    fn message(&self, proto: MessageProto, depth: usize) -> Result<MessageDecl> {
        if NESTING_MAX < depth {
            return Err(InvalidInput::new(format_args!("nested deeper than {NESTING_MAX} levels")));
        }
        let mut message = MessageDecl {
            name: if depth == 0 { proto.name } else { identifier(proto.name)? },
            visibility: visibility(proto.visibility),
            reserved: reserved(&proto.reserved_range, 1, proto.reserved_name),
            options: self.options(OptionTarget::Message, &proto.options)?,
            extensions: reserved(&proto.extension_range, 1, Vec::new()),
            enums: all(proto.enum_type, |it| self.enumeration(it))?,
            ..MessageDecl::default()
        };
        let groups = proto
            .field
            .iter()
            .chain(&proto.extension)
            .filter(|it| it.r#type == Scalar::Group as i32);
        let groups: HashSet<_> = groups.map(|it| short(&it.type_name)).collect();
        let mut bodies = GroupBodies::new();
        for nested in proto.nested_type {
            let nested = self.message(nested, depth + 1)?;
            if groups.contains(&*nested.name) {
                bodies.insert(nested.name.clone(), nested);
            } else {
                message.messages.push(nested);
            }
        }
        for oneof in proto.oneof_decl {
            let options = self.options(OptionTarget::Oneof, &oneof.options)?;
            message.oneofs.push(FieldBlock {
                name: identifier(oneof.name)?,
                options,
                fields: Vec::new(),
            });
        }
        for field in proto.field {
            // The oneof of an `optional` field of proto3 is ignored, because protoc makes one up for each such field.
            let oneof = field.oneof_index.filter(|_| !field.proto3_optional);
            let field = self.field(field, &mut bodies)?;
            match oneof {
                Some(index) => at(&mut message.oneofs, index, "oneof")?
                    .fields
                    .push(FieldDecl { label: None, ..field }),
                None => message.fields.push(field),
            }
        }
        message.oneofs.retain(|it| !it.fields.is_empty());
        for field in proto.extension {
            let name = dotted(field.extendee.clone())?;
            let field = self.field(field, &mut bodies)?;
            match message.extends.last_mut().filter(|it| it.name == name) {
                Some(block) => block.fields.push(field),
                None => message.extends.push(FieldBlock {
                    name,
                    options: Vec::new(),
                    fields: vec![field],
                }),
            }
        }
        Ok(message)
    }

    fn field(&self, proto: FieldProto, bodies: &mut GroupBodies) -> Result<FieldDecl> {
        let name = identifier(proto.name)?;
        let is_implicit = self.syntax == Some(ProtoSyntax::Proto3) && !proto.proto3_optional
            || ProtoSyntax::edition(self.syntax).is_some();
        let label = Some(Label::try_from(proto.label).unwrap_or(Label::Optional))
            .filter(|it| !(is_implicit && *it == Label::Optional));
        let scalar = Scalar::try_from(proto.r#type).ok();
        let ty = match scalar.and_then(scalar_name) {
            Some(name) => FieldType::Named(name.to_owned()),
            None if scalar == Some(Scalar::Group) => {
                let body = bodies.remove(short(&proto.type_name));
                FieldType::Group(Box::new(body.ok_or_else(|| {
                    InvalidInput::new(format_args!("the group '{name}' has no message"))
                })?))
            }
            None => FieldType::Named(dotted(proto.type_name)?),
        };
        let mut options = self.options(OptionTarget::Field, &proto.options)?;
        if let Some(default) = proto.default_value {
            options.push(OptionDecl::new("default", default_value(scalar, default)?));
        }
        // A JSON name that equals the default is dropped, because some compilers write one for every field.
        let json_name = proto.json_name.filter(|it| it != camel_case(&name).as_bytes());
        options.extend(json_name.map(|it| OptionDecl::new("json_name", OptionValue::Text(it))));
        Ok(FieldDecl { label, ty, name, number: proto.number, options })
    }

    fn enumeration(&self, proto: EnumProto) -> Result<EnumDecl> {
        Ok(EnumDecl {
            name: identifier(proto.name)?,
            visibility: visibility(proto.visibility),
            reserved: reserved(&proto.reserved_range, 0, proto.reserved_name),
            options: self.options(OptionTarget::Enum, &proto.options)?,
            constants: all(proto.value, |it| {
                Ok(EnumConstant {
                    number: it.number(),
                    options: self.options(OptionTarget::EnumValue, &it.options)?,
                    name: identifier(it.name)?,
                })
            })?,
        })
    }

    fn service(&self, proto: ServiceProto) -> Result<ServiceDecl> {
        Ok(ServiceDecl {
            name: identifier(proto.name)?,
            options: self.options(OptionTarget::Service, &proto.options)?,
            methods: all(proto.method, |it| self.method(it))?,
        })
    }

    fn method(&self, proto: MethodProto) -> Result<MethodDecl> {
        Ok(MethodDecl {
            name: identifier(proto.name)?,
            request: RpcArgument {
                is_stream: proto.client_streaming,
                message: dotted(proto.input_type)?,
            },
            response: RpcArgument {
                is_stream: proto.server_streaming,
                message: dotted(proto.output_type)?,
            },
            options: self.options(OptionTarget::Method, &proto.options)?,
        })
    }

    fn options(&self, target: OptionTarget, bytes: &[u8]) -> Result<Vec<OptionDecl>> {
        let options =
            self.types.map_or(Ok(Vec::new()), |types| options::decode(types, target, bytes));
        options.map_err(|reason| {
            InvalidInput::new(format_args!("the descriptor has invalid options: {reason}"))
        })
    }
}

fn visibility(number: i32) -> Option<Visibility> {
    let all = [Visibility::Local, Visibility::Export];
    all.into_iter().find(|it| *it as i32 == number)
}

fn default_value(scalar: Option<Scalar>, default: Vec<u8>) -> Result<OptionValue> {
    let text = String::from_utf8_lossy(&default);
    match scalar {
        Some(Scalar::String) => Ok(OptionValue::Text(default)),
        // Only the default of bytes is escaped.
        Some(Scalar::Bytes) => {
            ProtoLexer::new(&format!("\"{text}\"")).bytes().map(OptionValue::Text)
        }
        _ => ProtoLexer::new(&text).word().map(OptionValue::Word),
    }
}

/// `excess` is how far a range's `end` lies beyond its last number.
fn reserved(ranges: &[RangeProto], excess: i32, names: Vec<String>) -> Vec<Vec<Reservation>> {
    let ranges =
        ranges.iter().map(|it| Reservation::Range(it.start(), it.end().saturating_sub(excess)));
    ranges.chain(names.into_iter().map(Reservation::Name)).map(|it| vec![it]).collect()
}

fn identifier(name: String) -> Result<String> {
    if is_identifier(&name) { Ok(name) } else { Err(not_a_name(&name)) }
}

fn dotted(name: String) -> Result<String> {
    let is_valid = name.trim_prefix('.').split('.').all(is_identifier);
    if is_valid { Ok(name) } else { Err(not_a_name(&name)) }
}

fn not_a_name(name: &str) -> InvalidInput {
    InvalidInput::new(format_args!("the descriptor has the invalid name '{name}'"))
}

fn short(name: &str) -> &str {
    name.rsplit_once('.').map_or(name, |(_, last)| last)
}

fn at<'a, T>(items: &'a mut [T], index: i32, noun: &str) -> Result<&'a mut T> {
    let item = usize::try_from(index).ok().and_then(|index| items.get_mut(index));
    item.ok_or_else(|| {
        InvalidInput::new(format_args!("the descriptor has no {noun} with the index {index}"))
    })
}

fn all<P, T>(protos: Vec<P>, decode: impl Fn(P) -> Result<T>) -> Result<Vec<T>> {
    protos.into_iter().map(decode).collect()
}
