//! The check of a payload on the produce path.
//!
//! It is stricter than Protobuf's parsers in two points. They skip a known field of the wrong wire type, so the consumer loses its value.
//! And they merge the parts of a split message before they look for required fields.

use std::collections::BTreeSet;

use super::syntax::Scalar;
use super::types::{FieldKind, LinkedField, Presence, ScopeId, TypeScope, TypeTree};
use super::wire::{self, Datum, Malformed, WireType};
use crate::source::{InvalidInput, Result};

/// The deepest nesting of messages. Protobuf's own parsers stop at 100 levels too.
pub(super) const DEPTH_MAX: usize = 100;
pub(super) const TOO_DEEP: Malformed = "messages are nested deeper than 100 levels";

/// Checks a payload. It allocates only to refuse, or for a message with more than 128 required fields.
pub(super) fn payload(types: &TypeTree, id: ScopeId, payload: &[u8]) -> Result<()> {
    message(types, &types[id], payload, 1).map_err(|FieldFault { reason, mut path }| {
        path.push(&types[id].name);
        path.reverse();
        InvalidInput::new(format_args!("{reason}, at {}", path.join(".")))
    })
}

struct FieldFault<'a> {
    reason: Malformed,
    /// The names of the fields that lead to the fault, the innermost first.
    path: Vec<&'a str>,
}

fn message<'a>(
    types: &'a TypeTree,
    scope: &'a TypeScope,
    mut input: &[u8],
    depth: usize,
) -> Result<(), FieldFault<'a>> {
    if DEPTH_MAX < depth {
        return Err(TOO_DEEP.into());
    }
    let mut present = RankSet::default();
    while !input.is_empty() {
        let (number, datum) = wire::field(&mut input)?;
        let Some(field) = scope.field(number) else {
            if datum.wire_type == WireType::Group {
                // An unknown group is checked against the package, which has no fields, so every field of the group is unknown too.
                message(types, &types[types.package()], datum.bytes, depth + 1)?;
            }
            continue;
        };
        value(types, field, datum, depth).map_err(|fault| fault.within(field))?;
        if let Presence::Required(rank) = field.presence {
            present.insert(rank);
        }
    }
    if present.count() == scope.required_count {
        return Ok(());
    }
    let is_missing = |it: &&LinkedField| matches!(it.presence, Presence::Required(rank) if !present.contains(rank));
    let missing = scope.fields.iter().find(is_missing);
    missing
        .map_or(Ok(()), |field| Err(FieldFault::from("a required field is missing").within(field)))
}

fn value<'a>(
    types: &'a TypeTree,
    field: &LinkedField,
    datum: Datum<'_>,
    depth: usize,
) -> Result<(), FieldFault<'a>> {
    let expected = WireType::of(field.kind);
    if datum.wire_type == expected {
        return match field.kind {
            FieldKind::Message(id) | FieldKind::Group(id) => {
                message(types, &types[id], datum.bytes, depth + 1)
            }
            FieldKind::Scalar(Scalar::String) if str::from_utf8(datum.bytes).is_err() => {
                Err("a string is not UTF-8".into())
            }
            _ => Ok(()),
        };
    }
    if !(field.presence == Presence::Repeated
        && expected.is_number()
        && datum.wire_type == WireType::Delimited)
    {
        return Err("the wire type does not fit the field's type".into());
    }
    let mut packed = datum.bytes;
    while !packed.is_empty() {
        wire::value(&mut packed, expected)?;
    }
    Ok(())
}

impl<'a> FieldFault<'a> {
    fn within(mut self, field: &'a LinkedField) -> Self {
        self.path.push(&field.name);
        self
    }
}

impl From<Malformed> for FieldFault<'_> {
    fn from(reason: Malformed) -> Self {
        Self { reason, path: Vec::new() }
    }
}

/// A set of the ranks of required fields.
#[derive(Default)]
struct RankSet {
    low: u128,
    high: BTreeSet<usize>,
}

impl RankSet {
    fn insert(&mut self, rank: usize) {
        if rank < 128 {
            self.low |= 1 << rank;
        } else {
            self.high.insert(rank);
        }
    }

    fn contains(&self, rank: usize) -> bool {
        if rank < 128 { self.low & (1 << rank) != 0 } else { self.high.contains(&rank) }
    }

    fn count(&self) -> usize {
        self.low.count_ones() as usize + self.high.len()
    }
}
