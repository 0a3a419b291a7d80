//! A sample value in readable JSON. It lacks the fields that have a default other than null, which the encoder fills in.

use uuid::Uuid;

use super::{
    logical::Logical,
    model::{Body, Definition, Kind, Model, Type},
};
use crate::{json::Json, sample::Bounds};

pub(super) fn of(model: &Model) -> Option<Json> {
    value(&model.root, &model.definitions, &mut Bounds::new())
}

fn value(ty: &Type, definitions: &[Definition], bounds: &mut Bounds<usize>) -> Option<Json> {
    let key = match ty.kind {
        Kind::Named(index) => Some(index),
        _ => None,
    };
    bounds.value(key, |bounds| {
        Some(match (&ty.kind, Logical::of(ty, definitions)) {
            (_, Some(Logical::Uuid)) => Json::String(Uuid::nil().to_string()),
            (_, Some(Logical::Decimal { size, .. })) => {
                bounds.spend(size.unwrap_or(0))?;
                Json::Number("0".to_owned())
            }
            (Kind::String, _) if is_uuid(ty) => Json::String(Uuid::nil().to_string()),
            (Kind::Null, _) => Json::Null,
            (Kind::Boolean, _) => Json::Bool(false),
            (Kind::Int | Kind::Long | Kind::Float | Kind::Double, _) => {
                Json::Number("0".to_owned())
            }
            (Kind::Bytes | Kind::String, _) => Json::String(String::new()),
            (Kind::Array(item), _) => Json::Array(Vec::from_iter(value(item, definitions, bounds))),
            (Kind::Map(item), _) => {
                let entry = value(item, definitions, bounds).map(|it| ("key".to_owned(), it));
                Json::Object(Vec::from_iter(entry))
            }
            (Kind::Union(branches), _) => union(branches, definitions, bounds)?,
            (Kind::Named(index), _) => named(&definitions[*index].body, definitions, bounds)?,
        })
    })
}

/// Null says least about a type, so it is the last choice.
fn union(
    branches: &[Type],
    definitions: &[Definition],
    bounds: &mut Bounds<usize>,
) -> Option<Json> {
    let mut has_null = false;
    for branch in branches {
        if matches!(branch.kind, Kind::Null) {
            has_null = true;
        } else if let Some(value) = value(branch, definitions, bounds) {
            let label = bounds.text(branch.kind.label(definitions))?;
            return Some(Json::Object(vec![(label, value)]));
        }
    }
    has_null.then_some(Json::Null)
}

fn named(body: &Body, definitions: &[Definition], bounds: &mut Bounds<usize>) -> Option<Json> {
    match body {
        Body::Record { fields, .. } => {
            let mut members = Vec::new();
            for field in fields {
                let name = bounds.text(&field.name)?;
                if matches!(field.default, None | Some(Json::Null)) {
                    members.push((name, value(&field.ty, definitions, bounds)?));
                }
            }
            Some(Json::Object(members))
        }
        Body::Enum { symbols, .. } => bounds.text(symbols.first()?).map(Json::String),
        Body::Fixed { size } => bounds.spend(*size).map(|()| Json::String("0".repeat(*size))),
    }
}

/// Such a string is shown as it is, so [`Logical`] does not know it. Java's reader fails unless it is a UUID.
fn is_uuid(ty: &Type) -> bool {
    let mut properties = ty.properties.iter();
    properties.any(|(name, value)| name == "logicalType" && value.as_str() == Some("uuid"))
}
