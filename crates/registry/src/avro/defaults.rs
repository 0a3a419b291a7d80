//! The defaults of fields.
//!
//! Java is laxer than the specification: a union's default may fit any branch, and any string will do for an enum or a fixed.

use std::collections::HashMap;

use super::bounds::{DEPTH_MAX, cost, too_deep};
use super::model::{AvroField, AvroKind, AvroType, NamedBody, NamedType};
use super::number;
use crate::{
    json::Json,
    source::{InvalidInput, Result, spend},
};

/// The most steps for all defaults of a schema. A default is tried on each branch of a union, and takes missing fields from others.
const STEPS_MAX: u64 = 1_000_000;

/// Returns a default as Java keeps it. That of a `float` or a `double` may be given as a string.
pub(super) fn parse(default: &Json, ty: &AvroType) -> Json {
    if let (AvroKind::Float | AvroKind::Double, Json::String(text)) = (&ty.kind, default)
        && let Ok(value) = text.trim().parse::<f64>()
        && value.is_finite()
    {
        return number::float(value);
    }
    number::respelled(default)
}

/// Checks that each default in the definitions from `first` on has its field's type.
pub(super) fn check(definitions: &[NamedType], first: usize) -> Result<()> {
    let mut defaults = DefaultsChecker::new(definitions);
    for definition in &definitions[first..] {
        let NamedBody::Record { fields, .. } = &definition.body else {
            continue;
        };
        for field in fields {
            if let Some(default) = &field.default
                && !defaults.has_fitting_default(field, 0)?
            {
                return Err(InvalidInput::new(format_args!(
                    "invalid default for the field {} of {}: expected {}, found {default}",
                    field.name,
                    definition.name.full(),
                    field.ty.kind.label(definitions),
                )));
            }
        }
    }
    Ok(())
}

/// A matcher of one schema's defaults with their types, which takes a bounded number of steps.
pub(super) struct DefaultsChecker<'a> {
    definitions: &'a [NamedType],
    steps: u64,
}

impl<'a> DefaultsChecker<'a> {
    pub(super) fn new(definitions: &'a [NamedType]) -> Self {
        Self { definitions, steps: STEPS_MAX }
    }

    /// Returns `value` with each number written as its type has it: `1.0` for the `double` 1. A value that does not fit is unchanged.
    pub(super) fn normalize(&mut self, value: &Json, ty: &AvroType) -> Json {
        let definitions = self.definitions;
        let normalized = match (&ty.kind, value) {
            (AvroKind::Float, Json::Number(text)) => {
                text.parse().ok().filter(|value: &f32| value.is_finite()).map(number::float)
            }
            (AvroKind::Double, Json::Number(text)) => {
                text.parse().ok().filter(|value: &f64| value.is_finite()).map(number::float)
            }
            (AvroKind::Array(item), Json::Array(items)) => {
                Some(Json::Array(items.iter().map(|value| self.normalize(value, item)).collect()))
            }
            (AvroKind::Map(item), Json::Object(members)) => {
                Some(self.normalize_members(members, |_| Some(item)))
            }
            (AvroKind::Union(branches), _) => {
                let branch = self.first_fitting(value, branches, 0).ok().flatten();
                branch.map(|branch| self.normalize(value, branch))
            }
            (AvroKind::Named(index), Json::Object(members)) => match &definitions[*index].body {
                NamedBody::Record { fields, .. }
                    if fields.iter().all(|field| spend(&mut self.steps, cost(&field.name))) =>
                {
                    let types: HashMap<_, _> =
                        fields.iter().map(|field| (&*field.name, &field.ty)).collect();
                    Some(self.normalize_members(members, |key| types.get(key).copied()))
                }
                _ => None,
            },
            _ => None,
        };
        normalized.unwrap_or_else(|| value.clone())
    }

    fn normalize_members<'t>(
        &mut self,
        members: &[(String, Json)],
        type_of: impl Fn(&str) -> Option<&'t AvroType>,
    ) -> Json {
        let members = members.iter().map(|(key, value)| {
            let value = type_of(key).map_or_else(|| value.clone(), |ty| self.normalize(value, ty));
            (key.clone(), value)
        });
        Json::Object(members.collect())
    }

    fn has_fitting_default(&mut self, field: &AvroField, depth: usize) -> Result<bool> {
        match (&field.default, &field.ty.kind) {
            (None, _) => Ok(false),
            (Some(Json::String(text)), AvroKind::Float | AvroKind::Double) => {
                Ok(number::is_non_finite(text))
            }
            (Some(default), _) => self.fits(default, &field.ty, depth),
        }
    }

    fn fits(&mut self, value: &Json, ty: &AvroType, depth: usize) -> Result<bool> {
        if DEPTH_MAX < depth {
            return Err(too_deep());
        }
        self.spend(1)?;
        let definitions = self.definitions;
        Ok(match (&ty.kind, value) {
            (AvroKind::Null, Json::Null)
            | (AvroKind::Boolean, Json::Bool(_))
            | (AvroKind::Float | AvroKind::Double, Json::Number(_))
            | (AvroKind::Bytes | AvroKind::String, Json::String(_)) => true,
            (AvroKind::Int, _) => number::integer::<i32>(value).is_some(),
            (AvroKind::Long, _) => number::integer::<i64>(value).is_some(),
            (AvroKind::Array(item), Json::Array(items)) => {
                self.all_fit(items.iter(), item, depth + 1)?
            }
            (AvroKind::Map(item), Json::Object(members)) => {
                self.all_fit(members.iter().map(|(_, value)| value), item, depth + 1)?
            }
            (AvroKind::Union(branches), _) => {
                self.first_fitting(value, branches, depth + 1)?.is_some()
            }
            (AvroKind::Named(index), _) => match &definitions[*index].body {
                NamedBody::Record { fields, .. } => self.fits_record(value, fields, depth + 1)?,
                NamedBody::Enum { .. } | NamedBody::Fixed { .. } => value.as_str().is_some(),
            },
            _ => false,
        })
    }

    fn all_fit<'v>(
        &mut self,
        values: impl Iterator<Item = &'v Json>,
        ty: &AvroType,
        depth: usize,
    ) -> Result<bool> {
        for value in values {
            if !self.fits(value, ty, depth)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn first_fitting<'t>(
        &mut self,
        value: &Json,
        branches: &'t [AvroType],
        depth: usize,
    ) -> Result<Option<&'t AvroType>> {
        for branch in branches {
            if self.fits(value, branch, depth)? {
                return Ok(Some(branch));
            }
        }
        Ok(None)
    }

    fn fits_record(&mut self, value: &Json, fields: &[AvroField], depth: usize) -> Result<bool> {
        let Some(members) = value.as_object() else {
            return Ok(false);
        };
        for field in fields {
            // The cost grows with the number of members, because the search for one is linear.
            self.spend(1 + members.len() / 16)?;
            let fits = match value.get(&field.name) {
                Some(value) => self.fits(value, &field.ty, depth)?,
                None => self.has_fitting_default(field, depth)?,
            };
            if !fits {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn spend(&mut self, cost: usize) -> Result<()> {
        let is_paid = spend(&mut self.steps, cost);
        is_paid
            .ok_or_else(|| InvalidInput::new("the schema's defaults take too many steps to check"))
    }
}
