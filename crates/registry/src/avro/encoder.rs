//! The conversion of Avro's JSON encoding to its binary one.

use std::{collections::HashMap, str::FromStr};

use super::bounds::{DEPTH_MAX, cost};
use super::fault::AvroFault;
use super::logical::LogicalType;
use super::model::{AvroField, AvroKind, AvroModel, AvroType, NamedBody, NamedType};
use super::number;
use crate::json::{Json, output::JsonStyle};
use crate::source::{Result, spend};

/// A text may take this many steps, and [`STEPS_PER_BYTE`] more for each of its bytes. Defaults and tries of branches multiply its values.
const STEPS_MIN: u64 = 200_000;
const STEPS_PER_BYTE: u64 = 64;

type Encoded = Result<(), AvroFault>;

/// Where a value comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    Input,
    /// The value is a field's default. Its unions have no wrapper and take the first branch that fits. Unknown members are ignored.
    Default,
}

struct AvroEncoder<'a> {
    definitions: &'a [NamedType],
    payload: Vec<u8>,
    steps: u64,
    depth: usize,
    style: JsonStyle,
}

pub(super) fn from_json(model: &AvroModel, text: &str, style: JsonStyle) -> Result<Vec<u8>> {
    let mut encoder = AvroEncoder {
        definitions: &model.definitions,
        payload: Vec::new(),
        steps: STEPS_MIN + STEPS_PER_BYTE * text.len() as u64,
        depth: 0,
        style,
    };
    let json = Json::parse(text)?;
    if model.is_bare() {
        let logical = LogicalType::in_style(style, &model.root, &model.definitions);
        let underlying = logical.map(|it| it.underlying(&json)).transpose()?.flatten();
        if let Some(bytes) = underlying.as_ref().unwrap_or(&json).as_str().and_then(latin1) {
            return Ok(bytes);
        }
    }
    encoder.value(&json, &model.root, Origin::Input)?;
    Ok(encoder.payload)
}

impl AvroEncoder<'_> {
    fn value(&mut self, json: &Json, ty: &AvroType, origin: Origin) -> Encoded {
        if DEPTH_MAX < self.depth {
            return Err(AvroFault::too_deep());
        }
        self.spend(scalar_text(json).map_or(1, cost))?;
        if origin == Origin::Input
            && let Some(logical) = LogicalType::in_style(self.style, ty, self.definitions)
            && let Some(underlying) = logical.underlying(json)?
        {
            self.spend(scalar_text(&underlying).map_or(1, cost))?;
            return self.scalar(&underlying, &ty.kind);
        }
        self.depth += 1;
        let result = match (&ty.kind, json) {
            (AvroKind::Array(item), Json::Array(items)) => self.array(items, item, origin),
            (AvroKind::Map(item), Json::Object(members)) => self.map(members, item, origin),
            (AvroKind::Union(branches), _) => self.union(json, branches, origin),
            (AvroKind::Named(index), Json::Object(members)) => match &self.definitions[*index].body
            {
                NamedBody::Record { fields, .. } => self.record(members, fields, origin),
                _ => self.scalar(json, &ty.kind),
            },
            _ => self.scalar(json, &ty.kind),
        };
        self.depth -= 1;
        result
    }

    fn scalar(&mut self, json: &Json, kind: &AvroKind) -> Encoded {
        let definitions = self.definitions;
        let mismatch = || mismatch(json, kind.label(definitions));
        match (kind, json) {
            (AvroKind::Null, Json::Null) => {}
            (AvroKind::Boolean, Json::Bool(value)) => self.payload.push(u8::from(*value)),
            (AvroKind::Int, _) => {
                self.long(number::integer::<i32>(json).ok_or_else(mismatch)?.into())
            }
            (AvroKind::Long, _) => self.long(number::integer(json).ok_or_else(mismatch)?),
            (AvroKind::Float, _) => {
                self.payload.extend(float::<f32>(json).ok_or_else(mismatch)?.to_le_bytes())
            }
            (AvroKind::Double, _) => {
                self.payload.extend(float::<f64>(json).ok_or_else(mismatch)?.to_le_bytes())
            }
            (AvroKind::Bytes, Json::String(text)) => {
                self.bytes(&latin1(text).ok_or_else(mismatch)?)
            }
            (AvroKind::String, Json::String(text)) => self.bytes(text.as_bytes()),
            (AvroKind::Named(index), Json::String(text)) => match &definitions[*index].body {
                NamedBody::Enum { symbols, .. } => {
                    self.spend(symbols.len() / 32)?;
                    self.size(
                        symbols.iter().position(|symbol| symbol == text).ok_or_else(mismatch)?,
                    );
                }
                NamedBody::Fixed { size } => {
                    let bytes = latin1(text).filter(|bytes| bytes.len() == *size);
                    self.payload.extend(bytes.ok_or_else(mismatch)?);
                }
                NamedBody::Record { .. } => return Err(mismatch()),
            },
            _ => return Err(mismatch()),
        }
        Ok(())
    }

    fn array(&mut self, items: &[Json], ty: &AvroType, origin: Origin) -> Encoded {
        self.begin_block(items.len());
        for (index, item) in items.iter().enumerate() {
            self.value(item, ty, origin).map_err(|fault| fault.in_item(index))?;
        }
        self.size(0);
        Ok(())
    }

    fn map(&mut self, members: &[(String, Json)], ty: &AvroType, origin: Origin) -> Encoded {
        self.begin_block(members.len());
        for (key, value) in members {
            self.spend(cost(key))?;
            self.bytes(key.as_bytes());
            self.value(value, ty, origin).map_err(|fault| fault.in_member(key))?;
        }
        self.size(0);
        Ok(())
    }

    fn record(
        &mut self,
        members: &[(String, Json)],
        fields: &[AvroField],
        origin: Origin,
    ) -> Encoded {
        self.spend(members.iter().map(|(key, _)| cost(key)).sum())?;
        let mut unused: HashMap<_, _> = members.iter().map(|(key, value)| (key, value)).collect();
        for AvroField { name, ty, default, .. } in fields {
            self.spend(cost(name))?;
            let result = match (unused.remove(name), default) {
                (Some(value), _) => self.value(value, ty, origin),
                (None, Some(default)) => self.value(default, ty, Origin::Default),
                (None, None) => Err(AvroFault::new("a field without a default is missing")),
            };
            result.map_err(|fault| fault.in_member(name))?;
        }
        match unused.into_keys().min() {
            Some(key) if origin == Origin::Input => {
                Err(AvroFault::new("the record has no such field").in_member(key))
            }
            _ => Ok(()),
        }
    }

    fn union(&mut self, json: &Json, branches: &[AvroType], origin: Origin) -> Encoded {
        let definitions = self.definitions;
        if let (Origin::Input, Some([(label, value)])) = (origin, json.as_object()) {
            self.spend(branches.len() / 32)?;
            if let Some(index) =
                branches.iter().position(|branch| branch.kind.label(definitions) == label)
            {
                self.size(index);
                return self.value(value, &branches[index], origin);
            }
        }

        let start = self.payload.len();
        let mut fitting = None;
        let mut faults = Vec::new();
        for (index, branch) in branches.iter().enumerate() {
            self.size(index);
            let result = self.value(json, branch, origin);
            // A try that ran out of steps says nothing about the branch, and must end the encoding.
            self.spend(1)?;
            match result {
                Ok(()) if origin == Origin::Default => return Ok(()),
                Ok(()) if fitting.is_some() => {
                    return Err(ambiguous(branch.kind.label(definitions)));
                }
                Ok(()) => fitting = Some(self.payload.split_off(start)),
                Err(_) if matches!(branch.kind, AvroKind::Null) => {}
                Err(fault) => faults.push(fault),
            }
            self.payload.truncate(start);
        }
        match (fitting, <[AvroFault; 1]>::try_from(faults)) {
            (Some(bytes), _) => self.payload.extend(bytes),
            // Only one branch has a fault, as in an optional value. That fault says more than a mismatch of the union.
            (None, Ok([fault])) => return Err(fault),
            (None, Err(_)) => return Err(mismatch(json, "a branch of the union")),
        }
        Ok(())
    }

    /// Begins the only block of an array or a map. An empty one gets no block, because the count 0 marks the end.
    fn begin_block(&mut self, count: usize) {
        if 0 < count {
            self.size(count);
        }
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.size(bytes.len());
        self.payload.extend_from_slice(bytes);
    }

    fn size(&mut self, size: usize) {
        self.long(size as i64);
    }

    /// Writes a zigzag varint.
    fn long(&mut self, value: i64) {
        let zigzag = ((value << 1) ^ (value >> 63)).cast_unsigned();
        prost::encoding::encode_varint(zigzag, &mut self.payload);
    }

    fn spend(&mut self, cost: usize) -> Encoded {
        let is_paid = spend(&mut self.steps, cost);
        is_paid.ok_or_else(|| AvroFault::new("the value takes too many steps to encode"))
    }
}

fn scalar_text(json: &Json) -> Option<&str> {
    match json {
        Json::Number(text) | Json::String(text) => Some(text),
        _ => None,
    }
}

/// Parses a float. A number that is too large for the type gives `None`, and does not become infinite.
fn float<F: FromStr + Into<f64> + Copy>(json: &Json) -> Option<F> {
    match json {
        Json::Number(text) => text.parse().ok().filter(|value: &F| (*value).into().is_finite()),
        Json::String(text) if number::is_non_finite(text) => text.parse().ok(),
        _ => None,
    }
}

fn latin1(text: &str) -> Option<Vec<u8>> {
    text.chars().map(|c| u8::try_from(c).ok()).collect()
}

fn mismatch(json: &Json, expected: &str) -> AvroFault {
    let found = match json {
        Json::Array(_) => "an array".to_owned(),
        Json::Object(_) => "an object".to_owned(),
        _ => json.to_string(),
    };
    AvroFault::new(format_args!("expected {expected:.200}, found {found:.100}"))
}

fn ambiguous(label: &str) -> AvroFault {
    AvroFault::new(format_args!(
        "the value fits several branches and needs a wrapper, such as {{\"{label:.200}\": ...}},"
    ))
}
