//! A sample value in readable JSON. It lacks the fields that have a default other than null, which the encoder fills in.

use uuid::Uuid;

use super::logical::LogicalType;
use super::model::{AvroKind, AvroModel, AvroType, NamedBody, NamedType};
use crate::{json::Json, sample::SampleBounds};

pub(super) fn of(model: &AvroModel) -> Option<Json> {
    value(&model.root, &model.definitions, &mut SampleBounds::new())
}

fn value(ty: &AvroType, types: &[NamedType], bounds: &mut SampleBounds) -> Option<Json> {
    let key = match ty.kind {
        AvroKind::Named(index) => Some(index),
        _ => None,
    };
    bounds.value(key, |bounds| {
        Some(match (&ty.kind, LogicalType::of(ty, types)) {
            (_, Some(LogicalType::Uuid)) => Json::String(Uuid::nil().to_string()),
            (_, Some(LogicalType::Decimal { size, .. })) => {
                bounds.spend(size.unwrap_or(0))?;
                Json::Number("0".to_owned())
            }
            (AvroKind::String, _) if is_uuid(ty) => Json::String(Uuid::nil().to_string()),
            (AvroKind::Null, _) => Json::Null,
            (AvroKind::Boolean, _) => Json::Bool(false),
            (AvroKind::Int | AvroKind::Long | AvroKind::Float | AvroKind::Double, _) => {
                Json::Number("0".to_owned())
            }
            (AvroKind::Bytes | AvroKind::String, _) => Json::String(String::new()),
            (AvroKind::Array(item), _) => Json::Array(Vec::from_iter(value(item, types, bounds))),
            (AvroKind::Map(item), _) => {
                let entry = value(item, types, bounds).map(|it| ("key".to_owned(), it));
                Json::Object(Vec::from_iter(entry))
            }
            (AvroKind::Union(branches), _) => union(branches, types, bounds)?,
            (AvroKind::Named(index), _) => named(&types[*index].body, types, bounds)?,
        })
    })
}

/// Returns a sample of a union. Null says least about a type, so it is the last choice.
fn union(branches: &[AvroType], types: &[NamedType], bounds: &mut SampleBounds) -> Option<Json> {
    let mut has_null = false;
    for branch in branches {
        if matches!(branch.kind, AvroKind::Null) {
            has_null = true;
        } else if let Some(value) = value(branch, types, bounds) {
            let label = bounds.text(branch.kind.label(types))?;
            return Some(Json::Object(vec![(label, value)]));
        }
    }
    has_null.then_some(Json::Null)
}

fn named(body: &NamedBody, types: &[NamedType], bounds: &mut SampleBounds) -> Option<Json> {
    match body {
        NamedBody::Record { fields, .. } => {
            let mut members = Vec::new();
            for field in fields {
                let name = bounds.text(&field.name)?;
                if matches!(field.default, None | Some(Json::Null)) {
                    members.push((name, value(&field.ty, types, bounds)?));
                }
            }
            Some(Json::Object(members))
        }
        NamedBody::Enum { symbols, .. } => bounds.text(symbols.first()?).map(Json::String),
        NamedBody::Fixed { size } => bounds.spend(*size).map(|()| Json::String("0".repeat(*size))),
    }
}

/// Whether a string has the logical type `uuid`, which [`LogicalType`] omits as it needs no conversion. Java's reader checks it.
fn is_uuid(ty: &AvroType) -> bool {
    let mut properties = ty.properties.iter();
    properties.any(|(name, value)| name == "logicalType" && value.as_str() == Some("uuid"))
}
