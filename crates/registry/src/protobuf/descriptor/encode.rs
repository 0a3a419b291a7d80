//! The conversion of the syntax tree to a descriptor.

use std::collections::BTreeSet;

use super::{
    ConstantProto, EnumProto, FieldProto, FileProto, MessageProto, MethodProto, OneofProto,
    RangeProto, ServiceProto,
};
use crate::protobuf::features::FeatureSet;
use crate::protobuf::options::{self, OptionTarget};
use crate::protobuf::print::escaped;
use crate::protobuf::syntax::{
    EnumDecl, FieldDecl, ImportKind, Label, MessageDecl, OptionDecl, OptionValue, ProtoFile,
    ProtoSyntax, Reservation, Scalar, ServiceDecl,
};
use crate::protobuf::types::{FieldKind, Presence, ScopeId, TypeTree};
use crate::source::Result;

/// Encodes `file`, which must be one of those in `types`.
pub(in crate::protobuf) fn encode(
    path: &str,
    file: &ProtoFile,
    types: &TypeTree,
) -> Result<FileProto> {
    DescriptorEncoder::new(file, types).file(path, file)
}

/// Encodes for `prost-reflect`, which knows no editions: such a file becomes proto2 with the same encoding. Also returns the indexes of the
/// files whose types it uses.
pub(in crate::protobuf) fn encode_without_edition(
    path: &str,
    file: &ProtoFile,
    types: &TypeTree,
) -> Result<(FileProto, BTreeSet<usize>)> {
    let mut encoder = DescriptorEncoder::new(file, types);
    encoder.applies_features = encoder.edition.take().is_some();
    Ok((encoder.file(path, file)?, encoder.used))
}

struct DescriptorEncoder<'a> {
    types: &'a TypeTree,
    is_proto3: bool,
    edition: Option<i32>,
    features: FeatureSet,
    /// Whether features become labels and groups.
    applies_features: bool,
    used: BTreeSet<usize>,
}

impl<'a> DescriptorEncoder<'a> {
    fn new(file: &ProtoFile, types: &'a TypeTree) -> Self {
        Self {
            types,
            is_proto3: file.is_proto3(),
            edition: ProtoSyntax::edition(file.syntax).map(|(_, number)| number),
            features: FeatureSet::of(file),
            applies_features: false,
            used: BTreeSet::new(),
        }
    }

    fn file(&mut self, path: &str, file: &ProtoFile) -> Result<FileProto> {
        let package = self.types.by_full_name(&file.package).unwrap_or_default();
        let top = self.message(package, &file.top)?;
        let imports = file.imports.iter().cloned();
        let (of_options, imports): (Vec<_>, Vec<_>) =
            imports.partition(|it| it.0 == ImportKind::Option);
        let indexes = |kind| {
            let of_kind = (0..).zip(&imports).filter(|(_, it)| it.0 == kind);
            of_kind.map(|(index, _)| index).collect()
        };
        let syntax = match self.edition {
            Some(_) => "editions",
            None if self.is_proto3 => "proto3",
            None => "",
        };
        let services = file.services.iter().map(|it| self.service(package, it));
        Ok(FileProto {
            name: path.to_owned(),
            package: file.package.clone(),
            message_type: top.nested_type,
            enum_type: top.enum_type,
            service: services.collect::<Result<_, _>>()?,
            extension: top.extension,
            options: self.options(package, OptionTarget::File, &file.top.options),
            public_dependency: indexes(ImportKind::Public),
            weak_dependency: indexes(ImportKind::Weak),
            dependency: imports.into_iter().map(|(_, path)| path).collect(),
            option_dependency: of_options.into_iter().map(|(_, path)| path).collect(),
            syntax: syntax.to_owned(),
            edition: self.edition.unwrap_or(0),
        })
    }

    fn message(&mut self, id: ScopeId, message: &MessageDecl) -> Result<MessageProto> {
        let mut proto = MessageProto {
            name: message.name.clone(),
            enum_type: message.enums.iter().map(|it| self.enumeration(id, it)).collect(),
            extension_range: ranges(&message.extensions, 1),
            options: self.options(id, OptionTarget::Message, &message.options),
            reserved_range: ranges(&message.reserved, 1),
            reserved_name: names(&message.reserved),
            visibility: message.visibility.map_or(0, |it| it as i32),
            ..MessageProto::default()
        };
        for oneof in &message.oneofs {
            let options = self.options(id, OptionTarget::Oneof, &oneof.options);
            proto.oneof_decl.push(OneofProto { name: oneof.name.clone(), options });
        }
        for (field, mut oneof) in message.members() {
            let field = self.field(id, field)?;
            if field.proto3_optional {
                oneof = Some(proto.oneof_decl.len());
                proto
                    .oneof_decl
                    .push(OneofProto { name: format!("_{}", field.name), options: Vec::new() });
            }
            proto
                .field
                .push(FieldProto { oneof_index: oneof.and_then(|it| it.try_into().ok()), ..field });
        }
        for block in &message.extends {
            let extendee = self.message_name(id, &block.name)?;
            for field in &block.fields {
                proto
                    .extension
                    .push(FieldProto { extendee: extendee.clone(), ..self.field(id, field)? });
            }
        }
        for nested in message.nested() {
            proto.nested_type.push(self.message(self.types.child(id, &nested.name), &nested)?);
        }
        Ok(proto)
    }

    fn field(&mut self, scope: ScopeId, field: &FieldDecl) -> Result<FieldProto> {
        let applied = self.types.declared(scope, &field.name);
        let applied = applied.filter(|_| self.applies_features);
        let kind = match applied {
            Some(applied) => applied.kind,
            None => self.types.kind_of(scope, field)?,
        };
        let ty = match kind {
            FieldKind::Scalar(scalar) => scalar,
            FieldKind::Enum(_) => Scalar::Enum,
            FieldKind::Message(_) => Scalar::Message,
            FieldKind::Group(_) => Scalar::Group,
        };
        let text = |value: &OptionValue, ty| match value {
            OptionValue::Text(bytes) if ty == Scalar::Bytes => Some(escaped(bytes).into_bytes()),
            OptionValue::Text(bytes) => Some(bytes.clone()),
            OptionValue::Word(word) => {
                Some(options::respelled(ty, word).unwrap_or_else(|| word.clone()).into_bytes())
            }
            OptionValue::Message(_) | OptionValue::List(_) => None,
        };
        let label = if field.is_repeated() {
            Label::Repeated
        } else if applied.is_some_and(|it| matches!(it.presence, Presence::Required(_))) {
            Label::Required
        } else {
            field.label.unwrap_or(Label::Optional)
        };
        Ok(FieldProto {
            name: field.name.clone(),
            number: field.number,
            label: label.into(),
            r#type: ty.into(),
            type_name: kind.id().map(|id| self.type_name(id)).unwrap_or_default(),
            default_value: field.option("default").and_then(|it| text(it, ty)),
            options: self.options(scope, OptionTarget::Field, &field.options),
            json_name: field.option("json_name").and_then(|it| text(it, Scalar::String)),
            proto3_optional: self.is_proto3 && field.label == Some(Label::Optional),
            ..FieldProto::default()
        })
    }

    fn enumeration(&self, scope: ScopeId, item: &EnumDecl) -> EnumProto {
        let mut constants: Vec<_> = item.constants.iter().collect();
        // Normalized text has negative constants first, but an open enum must begin with zero.
        let is_open = !self.features.with(&item.options).is_closed;
        if is_open && constants.first().is_some_and(|it| it.number != 0) {
            constants.sort_by_key(|it| it.number != 0);
        }
        let constants = constants.into_iter().map(|it| ConstantProto {
            name: it.name.clone(),
            number: Some(it.number),
            options: self.options(scope, OptionTarget::EnumValue, &it.options),
        });
        EnumProto {
            name: item.name.clone(),
            value: constants.collect(),
            options: self.options(scope, OptionTarget::Enum, &item.options),
            reserved_range: ranges(&item.reserved, 0),
            reserved_name: names(&item.reserved),
            visibility: item.visibility.map_or(0, |it| it as i32),
        }
    }

    fn service(&mut self, scope: ScopeId, service: &ServiceDecl) -> Result<ServiceProto> {
        let mut methods = Vec::new();
        for method in &service.methods {
            methods.push(MethodProto {
                name: method.name.clone(),
                input_type: self.message_name(scope, &method.request.message)?,
                output_type: self.message_name(scope, &method.response.message)?,
                options: self.options(scope, OptionTarget::Method, &method.options),
                client_streaming: method.request.is_stream,
                server_streaming: method.response.is_stream,
            });
        }
        Ok(ServiceProto {
            name: service.name.clone(),
            method: methods,
            options: self.options(scope, OptionTarget::Service, &service.options),
        })
    }

    fn options(&self, scope: ScopeId, target: OptionTarget, options: &[OptionDecl]) -> Vec<u8> {
        options::encode(self.types, scope, target, options).0
    }

    fn message_name(&mut self, scope: ScopeId, name: &str) -> Result<String> {
        Ok(self.type_name(self.types.resolve_message(scope, name)?))
    }

    fn type_name(&mut self, id: ScopeId) -> String {
        self.used.insert(self.types[id].file);
        format!(".{}", self.types[id].name)
    }
}

/// `excess` is how far a range's `end` lies beyond its last number.
fn ranges(statements: &[Vec<Reservation>], excess: i32) -> Vec<RangeProto> {
    let range = |item: &Reservation| match *item {
        Reservation::Range(first, last) => {
            Some(RangeProto { start: Some(first), end: Some(last.saturating_add(excess)) })
        }
        Reservation::Name(_) => None,
    };
    statements.iter().flatten().filter_map(range).collect()
}

fn names(statements: &[Vec<Reservation>]) -> Vec<String> {
    let name = |item: &Reservation| match item {
        Reservation::Name(name) => Some(name.clone()),
        Reservation::Range(..) => None,
    };
    statements.iter().flatten().filter_map(name).collect()
}
