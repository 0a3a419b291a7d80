//! Whether one schema reads the data of another, by Confluent's rules. Messages match by name, fields by number.
//!
//! The messages of imports count as far as fields lead to them. The walk has a work list, because a chain of types has no bounded length.

use std::collections::{HashMap, HashSet, VecDeque};
use std::fmt::Display;

use super::ProtobufSchema;
use super::syntax::{Label, Scalar};
use super::types::{FieldKind, LinkedField, Presence, ScopeId, ScopeRole, TypeScope, TypeTree};
use super::wire::WireType;
use crate::source::{self, InvalidInput, Result};

const MESSAGES_MAX: usize = 100;

pub(super) fn schemas(
    reader: &ProtobufSchema,
    writer: &ProtobufSchema,
    steps: &mut u64,
) -> Result<Vec<String>> {
    let reader = &reader.types;
    let writer = &writer.types;
    let mut comparison = ProtoComparison {
        reader,
        writer,
        seen: HashSet::new(),
        pending: VecDeque::new(),
        found: Vec::new(),
    };
    if reader[reader.package()].name != writer[writer.package()].name {
        comparison.report(ProtoChange::Package, "");
    }
    for old in writer.own_messages() {
        spend(steps, 1 + writer[old].name.len() / 8)?;
        let name = writer.local_name(old);
        match reader
            .descend(reader.package(), name)
            .filter(|&new| reader[new].role == ScopeRole::Message)
        {
            Some(new) => comparison.schedule(new, old),
            None => comparison.report(ProtoChange::MessageRemoved, name.replace('.', "/")),
        }
    }
    while let Some((new, old)) = comparison.pending.pop_front() {
        let path = writer.local_name(old).replace('.', "/");
        let new = &reader[new];
        let old = &writer[old];
        spend(steps, 1 + new.fields.len() + old.fields.len() + new.oneofs.len())?;
        comparison.fields(new, old, &path);
        comparison.oneofs(new, old, &path);
    }
    Ok(comparison.found)
}

fn spend(steps: &mut u64, count: usize) -> Result<()> {
    source::spend(steps, count)
        .ok_or_else(|| InvalidInput::new("the schemas are too complex to compare"))
}

/// The state of a comparison. In its code, "new" is the reader's side, and "old" the writer's.
struct ProtoComparison<'a> {
    reader: &'a TypeTree,
    writer: &'a TypeTree,
    seen: HashSet<(ScopeId, ScopeId)>,
    pending: VecDeque<(ScopeId, ScopeId)>,
    found: Vec<String>,
}

#[derive(Clone, Copy)]
enum ProtoChange {
    Package,
    MessageRemoved,
    Kind,
    ScalarKind,
    NamedType,
    NumericLabel,
    RequiredAdded,
    RequiredRemoved,
    OneofFieldRemoved,
    SeveralMovedToOneof,
    MovedToExistingOneof,
}

impl ProtoComparison<'_> {
    fn schedule(&mut self, new: ScopeId, old: ScopeId) {
        if self.seen.insert((new, old)) {
            self.pending.push_back((new, old));
        }
    }

    fn fields(&mut self, new: &TypeScope, old: &TypeScope, path: &str) {
        let is_required = |it: &LinkedField| matches!(it.presence, Presence::Required(_));
        for field in members(old) {
            let change = match member(new, field.number) {
                Some(read) => self.field(read, field),
                None => is_required(field).then_some(ProtoChange::RequiredRemoved),
            };
            if let Some(change) = change {
                self.report_field(change, path, field);
            }
        }
        for field in members(new).filter(|it| is_required(it) && member(old, it.number).is_none()) {
            self.report_field(ProtoChange::RequiredAdded, path, field);
        }
    }

    fn field(&mut self, new: &LinkedField, old: &LinkedField) -> Option<ProtoChange> {
        match (class(new.kind), class(old.kind)) {
            (FieldKind::Scalar(read), FieldKind::Scalar(written)) if read != written => {
                Some(ProtoChange::ScalarKind)
            }
            (FieldKind::Scalar(_), FieldKind::Scalar(_)) => {
                // Confluent compares labels only if both fields have one, so it lets `int32` become `repeated int32`.
                let differ = label(new).zip(label(old)).is_some_and(|(a, b)| a != b);
                (differ && WireType::of(new.kind).is_number()).then_some(ProtoChange::NumericLabel)
            }
            (FieldKind::Message(read), FieldKind::Message(written))
            | (FieldKind::Group(read), FieldKind::Group(written)) => {
                let new = &self.reader[read];
                let old = &self.writer[written];
                if new.role != old.role {
                    return Some(ProtoChange::Kind);
                }
                // The names of map entries are not compared, because an entry message is named after its field, which may be renamed.
                if new.role != ScopeRole::MapEntry
                    && self.reader.local_name(read) != self.writer.local_name(written)
                {
                    return Some(ProtoChange::NamedType);
                }
                self.schedule(read, written);
                None
            }
            _ => Some(ProtoChange::Kind),
        }
    }

    /// Compares the oneofs. A reader keeps only one field of each, so it must not join fields that a writer could set together.
    fn oneofs(&mut self, new: &TypeScope, old: &TypeScope, path: &str) {
        // For each oneof of the reader: how many of its fields the writer has outside of oneofs, and inside.
        let mut origins = vec![(0, 0); new.oneofs.len()];
        for field in members(new) {
            if let (Presence::Oneof(index), Some(written)) =
                (field.presence, member(old, field.number))
            {
                let (outside, inside) = &mut origins[index];
                *if matches!(written.presence, Presence::Oneof(_)) { inside } else { outside } += 1;
            }
        }
        for (name, origin) in new.oneofs.iter().zip(origins) {
            match origin {
                (2.., _) => {
                    self.report(ProtoChange::SeveralMovedToOneof, format_args!("{path}/{name}"))
                }
                (1, 1..) => {
                    self.report(ProtoChange::MovedToExistingOneof, format_args!("{path}/{name}"))
                }
                _ => {}
            }
        }
        let kept: HashMap<_, _> = new.oneofs.iter().zip(0..).collect();
        for field in members(old) {
            if let Presence::Oneof(index) = field.presence
                && let Some(&kept) = kept.get(&old.oneofs[index])
                && member(new, field.number).is_none_or(|it| it.presence != Presence::Oneof(kept))
            {
                let oneof = format_args!("{path}/{}/{}", old.oneofs[index], field.number);
                self.report_named(ProtoChange::OneofFieldRemoved, &name_of(path, field), oneof);
            }
        }
    }

    fn report(&mut self, change: ProtoChange, path: impl Display) {
        self.report_named(change, "", path);
    }

    fn report_field(&mut self, change: ProtoChange, path: &str, field: &LinkedField) {
        self.report_named(change, &name_of(path, field), format_args!("{path}/{}", field.number));
    }

    fn report_named(&mut self, change: ProtoChange, name: &str, path: impl Display) {
        let (code, subject, predicate) = match change {
            ProtoChange::Package => (
                "PACKAGE_CHANGED",
                "The package",
                "differs between the reader's schema and the writer's",
            ),
            ProtoChange::MessageRemoved => {
                ("MESSAGE_REMOVED", "The message", "is missing in the reader's schema")
            }
            ProtoChange::Kind => (
                "FIELD_KIND_CHANGED",
                "The field",
                "has another kind of type in the reader's schema",
            ),
            ProtoChange::ScalarKind => (
                "FIELD_SCALAR_KIND_CHANGED",
                "The field",
                "has a scalar type of another encoding in the reader's schema",
            ),
            ProtoChange::NamedType => (
                "FIELD_NAMED_TYPE_CHANGED",
                "The field",
                "has another message type in the reader's schema",
            ),
            ProtoChange::NumericLabel => (
                "FIELD_NUMERIC_LABEL_CHANGED",
                "The numeric field",
                "is repeated in only one of the schemas",
            ),
            ProtoChange::RequiredAdded => {
                ("REQUIRED_FIELD_ADDED", "The required field", "is missing in the writer's schema")
            }
            ProtoChange::RequiredRemoved => (
                "REQUIRED_FIELD_REMOVED",
                "The required field",
                "is missing in the reader's schema",
            ),
            ProtoChange::OneofFieldRemoved => {
                ("ONEOF_FIELD_REMOVED", "The field", "is missing in the reader's oneof")
            }
            ProtoChange::SeveralMovedToOneof => (
                "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
                "The oneof",
                "joins several fields that the writer's schema has outside of it",
            ),
            ProtoChange::MovedToExistingOneof => (
                "FIELD_MOVED_TO_EXISTING_ONEOF",
                "The oneof",
                "gains a field that the writer's schema has outside of it",
            ),
        };
        if self.found.len() < MESSAGES_MAX {
            self.found.push(format!(
                "{{errorType:\"{code}\", description:\"{subject}{name} at path '#/{path}' {predicate}\"}}"
            ));
        }
    }
}

/// Returns a space and the name of a field, after that of the message at `path`.
fn name_of(path: &str, field: &LinkedField) -> String {
    format!(" {:.200}.{:.200}", path.rsplit('/').next().unwrap_or_default(), field.name)
}

/// Returns the fields that the comparison sees: no extensions, and one field for each number.
fn members(message: &TypeScope) -> impl Iterator<Item = &LinkedField> {
    let firsts = message.fields.chunk_by(|a, b| a.number == b.number).map(|same| &same[0]);
    firsts.filter(|it| !it.is_extension)
}

fn member(message: &TypeScope, number: i32) -> Option<&LinkedField> {
    message.field(number).filter(|it| !it.is_extension)
}

fn label(field: &LinkedField) -> Option<Label> {
    match field.presence {
        Presence::Implicit | Presence::Oneof(_) => None,
        Presence::Optional => Some(Label::Optional),
        Presence::Required(_) => Some(Label::Required),
        Presence::Repeated => Some(Label::Repeated),
    }
}

/// Returns the type that stands for all types that can read the values of `kind`.
fn class(kind: FieldKind) -> FieldKind {
    FieldKind::Scalar(match kind {
        FieldKind::Enum(_)
        | FieldKind::Scalar(Scalar::Int64 | Scalar::Uint32 | Scalar::Uint64 | Scalar::Bool) => {
            Scalar::Int32
        }
        FieldKind::Scalar(Scalar::Sint64) => Scalar::Sint32,
        FieldKind::Scalar(Scalar::Sfixed32) => Scalar::Fixed32,
        FieldKind::Scalar(Scalar::Sfixed64) => Scalar::Fixed64,
        FieldKind::Scalar(Scalar::Bytes) => Scalar::String,
        _ => return kind,
    })
}
