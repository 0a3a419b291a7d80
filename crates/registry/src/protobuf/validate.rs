//! The check of a payload on the produce path.
//!
//! It is stricter than Protobuf's parsers in two points. They skip a known field of the wrong wire type, so the consumer loses its value.
//! And they merge the parts of a split message before they look for required fields.

use std::collections::BTreeSet;

use super::syntax::Scalar;
use super::types::{Field, Id, Kind, Presence, Scope, Types};
use super::wire::{self, Datum, Malformed, WireType};
use crate::source::Invalid;

/// How many messages may lie inside each other. Protobuf's own parsers stop at 100 levels too.
pub(super) const DEPTH_MAX: usize = 100;
pub(super) const TOO_DEEP: Malformed = "messages are nested deeper than 100 levels";

/// Allocates only to refuse, or for a message with more than 128 required fields.
pub(super) fn payload(types: &Types, id: Id, payload: &[u8]) -> Result<(), Invalid> {
    message(types, &types[id], payload, 1).map_err(|Fault { reason, mut path }| {
        path.push(&types[id].name);
        path.reverse();
        Invalid::new(format_args!("{reason}, at {}", path.join(".")))
    })
}

struct Fault<'a> {
    reason: Malformed,
    /// Field names, the innermost first.
    path: Vec<&'a str>,
}

fn message<'a>(
    types: &'a Types,
    scope: &'a Scope,
    mut input: &[u8],
    depth: usize,
) -> Result<(), Fault<'a>> {
    if DEPTH_MAX < depth {
        return Err(TOO_DEEP.into());
    }
    let mut present = Ranks::default();
    while !input.is_empty() {
        let (number, datum) = wire::field(&mut input)?;
        let Some(field) = scope.field(number) else {
            if datum.wire_type == WireType::Group {
                // A package has no fields, so every field of the group is unknown too.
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
    let is_missing =
        |it: &&Field| matches!(it.presence, Presence::Required(rank) if !present.contains(rank));
    let missing = scope.fields.iter().find(is_missing);
    missing.map_or(Ok(()), |field| Err(Fault::from("a required field is missing").within(field)))
}

fn value<'a>(
    types: &'a Types,
    field: &Field,
    datum: Datum<'_>,
    depth: usize,
) -> Result<(), Fault<'a>> {
    let expected = WireType::of(field.kind);
    if datum.wire_type == expected {
        return match field.kind {
            Kind::Message(id) | Kind::Group(id) => {
                message(types, &types[id], datum.bytes, depth + 1)
            }
            Kind::Scalar(Scalar::String) if str::from_utf8(datum.bytes).is_err() => {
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

impl<'a> Fault<'a> {
    fn within(mut self, field: &'a Field) -> Self {
        self.path.push(&field.name);
        self
    }
}

impl From<Malformed> for Fault<'_> {
    fn from(reason: Malformed) -> Self {
        Self { reason, path: Vec::new() }
    }
}

/// A set of the ranks of required fields.
#[derive(Default)]
struct Ranks {
    low: u128,
    high: BTreeSet<usize>,
}

impl Ranks {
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
