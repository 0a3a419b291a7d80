//! From a descriptor to the syntax tree. Maps stay entry messages, as in Confluent's registry.

use std::collections::{HashMap, HashSet};

use prost::Message as _;

use super::{
    EnumProto, FieldProto, FileProto, MessageProto, MethodProto, RangeProto, ServiceProto,
};
use crate::protobuf::lexer::Lexer;
use crate::protobuf::options::{self, Target};
use crate::protobuf::syntax::{
    Argument, Block, Constant, Enum, Field, File, ImportKind, Label, Message, Method, NESTING_MAX,
    Reservation, Scalar, Service, Setting, Syntax, Type, Value, Visibility, camel_case,
    is_identifier, scalar_name,
};
use crate::protobuf::types::Types;
use crate::source::Invalid;

/// `types` names the custom options. With None, no option is read at all.
pub(in crate::protobuf) fn decode(bytes: &[u8], types: Option<&Types>) -> Result<File, Invalid> {
    let file = FileProto::decode(bytes).map_err(|_| {
        Invalid::new("the schema is neither .proto text nor a FileDescriptorProto in base64")
    })?;
    let syntax = match &*file.syntax {
        "" => None,
        "proto2" => Some(Syntax::Proto2),
        "proto3" => Some(Syntax::Proto3),
        "editions" => {
            let known = Syntax::EDITIONS.into_iter().find(|it| it.2 == file.edition);
            let unknown = || Invalid::new(format_args!("unknown edition {}", file.edition));
            Some(known.ok_or_else(unknown)?.0)
        }
        other => return Err(Invalid::new(format_args!("unknown syntax '{other}'"))),
    };
    Decoder { types, syntax }.file(file)
}

struct Decoder<'a> {
    types: Option<&'a Types>,
    syntax: Option<Syntax>,
}

/// The messages that groups have as their bodies, by name.
type Bodies = HashMap<String, Message>;

impl Decoder<'_> {
    fn file(&self, file: FileProto) -> Result<File, Invalid> {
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
        Ok(File {
            syntax: self.syntax,
            package: if file.package.is_empty() { file.package } else { dotted(file.package)? },
            imports,
            top: Message {
                options: self.options(Target::File, &file.options)?,
                ..self.message(top, 0)?
            },
            services: all(file.service, |it| self.service(it))?,
        })
    }

    fn message(&self, proto: MessageProto, depth: usize) -> Result<Message, Invalid> {
        if NESTING_MAX < depth {
            return Err(Invalid::new(format_args!("nested deeper than {NESTING_MAX} levels")));
        }
        let mut message = Message {
            name: if depth == 0 { proto.name } else { identifier(proto.name)? },
            visibility: visibility(proto.visibility),
            reserved: reserved(&proto.reserved_range, 1, proto.reserved_name),
            options: self.options(Target::Message, &proto.options)?,
            extensions: reserved(&proto.extension_range, 1, Vec::new()),
            enums: all(proto.enum_type, |it| self.enumeration(it))?,
            ..Message::default()
        };
        let groups = proto
            .field
            .iter()
            .chain(&proto.extension)
            .filter(|it| it.r#type == Scalar::Group as i32);
        let groups: HashSet<_> = groups.map(|it| short(&it.type_name)).collect();
        let mut bodies = Bodies::new();
        for nested in proto.nested_type {
            let nested = self.message(nested, depth + 1)?;
            if groups.contains(&*nested.name) {
                bodies.insert(nested.name.clone(), nested);
            } else {
                message.messages.push(nested);
            }
        }
        for oneof in proto.oneof_decl {
            let options = self.options(Target::Oneof, &oneof.options)?;
            message.oneofs.push(Block {
                name: identifier(oneof.name)?,
                options,
                fields: Vec::new(),
            });
        }
        for field in proto.field {
            // protoc puts each `optional` field of proto3 into a oneof of its own.
            let oneof = field.oneof_index.filter(|_| !field.proto3_optional);
            let field = self.field(field, &mut bodies)?;
            match oneof {
                Some(index) => at(&mut message.oneofs, index, "oneof")?
                    .fields
                    .push(Field { label: None, ..field }),
                None => message.fields.push(field),
            }
        }
        message.oneofs.retain(|it| !it.fields.is_empty());
        for field in proto.extension {
            let name = dotted(field.extendee.clone())?;
            let field = self.field(field, &mut bodies)?;
            match message.extends.last_mut().filter(|it| it.name == name) {
                Some(block) => block.fields.push(field),
                None => {
                    message.extends.push(Block { name, options: Vec::new(), fields: vec![field] })
                }
            }
        }
        Ok(message)
    }

    fn field(&self, proto: FieldProto, bodies: &mut Bodies) -> Result<Field, Invalid> {
        let name = identifier(proto.name)?;
        let is_implicit = self.syntax == Some(Syntax::Proto3) && !proto.proto3_optional
            || Syntax::edition(self.syntax).is_some();
        let label = Some(Label::try_from(proto.label).unwrap_or(Label::Optional))
            .filter(|it| !(is_implicit && *it == Label::Optional));
        let scalar = Scalar::try_from(proto.r#type).ok();
        let ty = match scalar.and_then(scalar_name) {
            Some(name) => Type::Named(name.to_owned()),
            None if scalar == Some(Scalar::Group) => {
                let body = bodies.remove(short(&proto.type_name));
                Type::Group(Box::new(body.ok_or_else(|| {
                    Invalid::new(format_args!("the group '{name}' has no message"))
                })?))
            }
            None => Type::Named(dotted(proto.type_name)?),
        };
        let mut options = self.options(Target::Field, &proto.options)?;
        if let Some(default) = proto.default_value {
            options.push(Setting::new("default", default_value(scalar, default)?));
        }
        // Some compilers write every field's JSON name.
        let json_name = proto.json_name.filter(|it| it != camel_case(&name).as_bytes());
        options.extend(json_name.map(|it| Setting::new("json_name", Value::Text(it))));
        Ok(Field { label, ty, name, number: proto.number, options })
    }

    fn enumeration(&self, proto: EnumProto) -> Result<Enum, Invalid> {
        Ok(Enum {
            name: identifier(proto.name)?,
            visibility: visibility(proto.visibility),
            reserved: reserved(&proto.reserved_range, 0, proto.reserved_name),
            options: self.options(Target::Enum, &proto.options)?,
            constants: all(proto.value, |it| {
                Ok(Constant {
                    number: it.number(),
                    options: self.options(Target::EnumValue, &it.options)?,
                    name: identifier(it.name)?,
                })
            })?,
        })
    }

    fn service(&self, proto: ServiceProto) -> Result<Service, Invalid> {
        Ok(Service {
            name: identifier(proto.name)?,
            options: self.options(Target::Service, &proto.options)?,
            methods: all(proto.method, |it| self.method(it))?,
        })
    }

    fn method(&self, proto: MethodProto) -> Result<Method, Invalid> {
        Ok(Method {
            name: identifier(proto.name)?,
            request: Argument {
                is_stream: proto.client_streaming,
                message: dotted(proto.input_type)?,
            },
            response: Argument {
                is_stream: proto.server_streaming,
                message: dotted(proto.output_type)?,
            },
            options: self.options(Target::Method, &proto.options)?,
        })
    }

    fn options(&self, target: Target, bytes: &[u8]) -> Result<Vec<Setting>, Invalid> {
        let options =
            self.types.map_or(Ok(Vec::new()), |types| options::decode(types, target, bytes));
        options.map_err(|reason| {
            Invalid::new(format_args!("the descriptor has invalid options: {reason}"))
        })
    }
}

fn visibility(number: i32) -> Option<Visibility> {
    let all = [Visibility::Local, Visibility::Export];
    all.into_iter().find(|it| *it as i32 == number)
}

fn default_value(scalar: Option<Scalar>, default: Vec<u8>) -> Result<Value, Invalid> {
    let text = String::from_utf8_lossy(&default);
    match scalar {
        Some(Scalar::String) => Ok(Value::Text(default)),
        // Only the default of bytes is escaped.
        Some(Scalar::Bytes) => Lexer::new(&format!("\"{text}\"")).bytes().map(Value::Text),
        _ => Lexer::new(&text).word().map(Value::Word),
    }
}

/// `excess` is how far a range's `end` lies beyond its last number.
fn reserved(ranges: &[RangeProto], excess: i32, names: Vec<String>) -> Vec<Vec<Reservation>> {
    let ranges =
        ranges.iter().map(|it| Reservation::Range(it.start(), it.end().saturating_sub(excess)));
    ranges.chain(names.into_iter().map(Reservation::Name)).map(|it| vec![it]).collect()
}

fn identifier(name: String) -> Result<String, Invalid> {
    if is_identifier(&name) { Ok(name) } else { Err(not_a_name(&name)) }
}

fn dotted(name: String) -> Result<String, Invalid> {
    let is_valid = name.trim_prefix('.').split('.').all(is_identifier);
    if is_valid { Ok(name) } else { Err(not_a_name(&name)) }
}

fn not_a_name(name: &str) -> Invalid {
    Invalid::new(format_args!("the descriptor has the invalid name '{name}'"))
}

fn short(name: &str) -> &str {
    name.rsplit_once('.').map_or(name, |(_, last)| last)
}

fn at<'a, T>(items: &'a mut [T], index: i32, noun: &str) -> Result<&'a mut T, Invalid> {
    let item = usize::try_from(index).ok().and_then(|index| items.get_mut(index));
    item.ok_or_else(|| {
        Invalid::new(format_args!("the descriptor has no {noun} with the index {index}"))
    })
}

fn all<P, T>(protos: Vec<P>, decode: impl Fn(P) -> Result<T, Invalid>) -> Result<Vec<T>, Invalid> {
    protos.into_iter().map(decode).collect()
}
