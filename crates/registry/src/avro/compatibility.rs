//! Whether one schema reads the data of another: Avro's schema resolution, as Java's `SchemaCompatibility` judges it.
//!
//! Names match without their namespaces. A pair of named types that is met inside itself counts as compatible there, which ends
//! the walk through recursive types.

use std::collections::{HashMap, HashSet};
use std::fmt::{self, Write};

use super::bounds::{DEPTH_MAX, cost, too_deep};
use super::model::{AvroField, AvroKind, AvroModel, AvroType, NamedBody, NamedType};
use crate::source::{InvalidInput, Result, spend};

const MESSAGES_MAX: usize = 100;

/// Whether the reader reads all data of the writer. An error ends the comparison.
type Verdict = Result<bool>;

struct AvroComparison<'a> {
    reader: &'a [NamedType],
    writer: &'a [NamedType],
    steps: &'a mut u64,
    /// The verdicts so far, by the indexes of the reader's and the writer's definition.
    verdicts: HashMap<(usize, usize, ReportMode), bool>,
    mode: ReportMode,
    /// A JSON pointer into the reader's schema. The index of a union's branch is the writer's.
    path: String,
    /// The innermost field on the path, after the name of its record.
    field: Option<(&'a str, &'a str)>,
    depth: usize,
    messages: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum ReportMode {
    /// Every difference gets a message.
    Report,
    /// A branch of the reader's union is being tried, and another may fit.
    Try,
}

enum AvroMismatch<'a> {
    /// The keywords of the reader's and the writer's type.
    Type(&'a str, &'a str),
    /// No branch of the reader's union fits the writer's type, which has this keyword.
    Branch(&'a str),
    /// The names of the two types differ, and this is the writer's.
    Name(&'a str),
    /// The reader's and the writer's size.
    Size(usize, usize),
    Symbols(Vec<&'a str>),
    NoDefault(&'a str),
    Ambiguous(&'a str),
}

pub(super) fn compare(
    reader: &AvroModel,
    writer: &AvroModel,
    steps: &mut u64,
) -> Result<Vec<String>> {
    let mut comparison = AvroComparison {
        reader: &reader.definitions,
        writer: &writer.definitions,
        steps,
        verdicts: HashMap::new(),
        mode: ReportMode::Report,
        path: String::new(),
        field: None,
        depth: 0,
        messages: Vec::new(),
    };
    comparison.types(&reader.root, &writer.root)?;
    Ok(comparison.messages)
}

impl<'a> AvroComparison<'a> {
    fn types(&mut self, reader: &AvroType, writer: &AvroType) -> Verdict {
        self.spend(1)?;
        let keywords = (reader.kind.keyword(self.reader), writer.kind.keyword(self.writer));
        match (&reader.kind, &writer.kind) {
            (_, AvroKind::Union(branches)) => {
                let mut reads_all = true;
                for (index, branch) in branches.iter().enumerate() {
                    reads_all &= self.inside(format_args!("/{index}"), reader, branch)?;
                }
                Ok(reads_all)
            }
            (AvroKind::Union(branches), _) => Ok(self.any_branch(branches, writer)?
                || self.differs("", AvroMismatch::Branch(keywords.1))),
            (AvroKind::Array(reader), AvroKind::Array(writer)) => {
                self.inside("/items", reader, writer)
            }
            (AvroKind::Map(reader), AvroKind::Map(writer)) => {
                self.inside("/values", reader, writer)
            }
            (AvroKind::Named(reader), AvroKind::Named(writer)) if keywords.0 == keywords.1 => {
                self.named(*reader, *writer)
            }
            (AvroKind::Long, AvroKind::Int)
            | (AvroKind::Float, AvroKind::Int | AvroKind::Long)
            | (AvroKind::Double, AvroKind::Int | AvroKind::Long | AvroKind::Float)
            | (AvroKind::Bytes, AvroKind::String)
            | (AvroKind::String, AvroKind::Bytes) => Ok(true),
            _ => Ok(keywords.0 == keywords.1
                || self.differs("", AvroMismatch::Type(keywords.0, keywords.1))),
        }
    }

    /// Compares two types one level further in.
    fn inside(&mut self, tail: impl fmt::Display, reader: &AvroType, writer: &AvroType) -> Verdict {
        if self.depth == DEPTH_MAX {
            return Err(too_deep());
        }
        let path_size = self.path.len();
        let _ = write!(self.path, "{tail}");
        self.depth += 1;
        let verdict = self.types(reader, writer);
        self.depth -= 1;
        self.path.truncate(path_size);
        verdict
    }

    fn any_branch(&mut self, branches: &[AvroType], writer: &AvroType) -> Verdict {
        let mode = std::mem::replace(&mut self.mode, ReportMode::Try);
        let mut verdicts = branches.iter().map(|branch| self.types(branch, writer));
        let verdict = verdicts.find(|verdict| *verdict != Ok(false));
        self.mode = mode;
        verdict.unwrap_or(Ok(false))
    }

    fn named(&mut self, reader_index: usize, writer_index: usize) -> Verdict {
        let reader: &'a NamedType = &self.reader[reader_index];
        let writer = &self.writer[writer_index];
        let name_cost = cost(writer.name.full());
        self.spend(cost(reader.name.full()) - 1 + name_cost * (1 + reader.aliases.len()))?;
        let has_name =
            reader.name.short() == writer.name.short() || reader.aliases.contains(&writer.name);
        if !has_name && self.mode == ReportMode::Try {
            return Ok(false);
        }

        // A verdict from a try has left no messages, so a report cannot use it.
        let key = |mode| (reader_index, writer_index, mode);
        let known = [ReportMode::Report, self.mode]
            .into_iter()
            .find_map(|mode| self.verdicts.get(&key(mode)));
        if let Some(verdict) = known {
            return Ok(*verdict);
        }
        self.verdicts.insert(key(self.mode), true);
        let mut verdict = has_name || self.differs("/name", AvroMismatch::Name(writer.name.full()));
        verdict &= match (&reader.body, &writer.body) {
            (NamedBody::Record { fields: read, .. }, NamedBody::Record { fields: written, .. }) => {
                self.fields(reader.name.short(), read, written)?
            }
            (
                NamedBody::Enum { symbols: reader, default: None },
                NamedBody::Enum { symbols: writer, .. },
            ) => self.symbols(reader, writer)?,
            (NamedBody::Fixed { size: reader }, NamedBody::Fixed { size: writer }) => {
                reader == writer || self.differs("/size", AvroMismatch::Size(*reader, *writer))
            }
            // An enum with a default reads any symbol.
            _ => true,
        };
        self.verdicts.insert(key(self.mode), verdict);
        Ok(verdict)
    }

    fn fields(
        &mut self,
        record: &'a str,
        reader: &'a [AvroField],
        writer: &[AvroField],
    ) -> Verdict {
        self.spend(writer.iter().map(|field| cost(&field.name)).sum())?;
        let written: HashMap<_, _> = writer.iter().map(|field| (&field.name, &field.ty)).collect();
        let mut reads_all = true;
        let outer = self.field;
        for (index, field) in reader.iter().enumerate() {
            self.field = Some((record, &field.name));
            let names = std::iter::once(&field.name).chain(&field.aliases);
            self.spend(names.clone().map(|name| cost(name)).sum())?;
            let mut matches = names.filter_map(|name| written.get_key_value(name));
            let place = format_args!("/fields/{index}");
            reads_all &= match matches.next() {
                None => {
                    field.default.is_some()
                        || self.differs(place, AvroMismatch::NoDefault(&field.name))
                }
                Some((first, _)) if matches.any(|(other, _)| other != first) => {
                    self.differs(place, AvroMismatch::Ambiguous(&field.name))
                }
                Some((_, ty)) => self.inside(format_args!("{place}/type"), &field.ty, ty)?,
            };
        }
        self.field = outer;
        Ok(reads_all)
    }

    fn symbols(&mut self, reader: &[String], writer: &[String]) -> Verdict {
        self.spend(reader.iter().chain(writer).map(|symbol| cost(symbol)).sum())?;
        let known: HashSet<_> = reader.iter().collect();
        let missing: Vec<_> =
            writer.iter().filter(|symbol| !known.contains(symbol)).map(String::as_str).collect();
        Ok(missing.is_empty() || self.differs("/symbols", AvroMismatch::Symbols(missing)))
    }

    /// Notes a difference, and returns its verdict: false.
    fn differs(&mut self, tail: impl fmt::Display, difference: AvroMismatch<'_>) -> bool {
        if self.mode == ReportMode::Report && self.messages.len() < MESSAGES_MAX {
            let path = format!("{}{tail}", self.path);
            let path = if path.is_empty() { "/" } else { &path };
            self.messages.push(difference.message(self.field, path));
        }
        false
    }

    fn spend(&mut self, cost: usize) -> Result<()> {
        let is_paid = spend(self.steps, cost);
        is_paid.ok_or_else(|| InvalidInput::new("the comparison takes too many steps"))
    }
}

impl AvroMismatch<'_> {
    /// Formats the difference like Confluent's messages, with Java's error names and details.
    fn message(self, field: Option<(&str, &str)>, path: &str) -> String {
        let (error_type, description, details) = match self {
            Self::Type(reader, writer) => (
                "TYPE_MISMATCH",
                "The reader's type cannot read the writer's",
                format!(
                    "reader type: {} not compatible with writer type: {}",
                    reader.to_uppercase(),
                    writer.to_uppercase()
                ),
            ),
            Self::Branch(writer) => (
                "MISSING_UNION_BRANCH",
                "No branch of the reader's union reads the writer's type",
                format!("reader union lacking writer type: {}", writer.to_uppercase()),
            ),
            Self::Name(writer) => (
                "NAME_MISMATCH",
                "The reader's type has another name, and no alias for the writer's",
                format!("expected: {writer}"),
            ),
            Self::Size(reader, writer) => (
                "FIXED_SIZE_MISMATCH",
                "The reader's fixed has another size",
                format!("expected: {writer}, found: {reader}"),
            ),
            Self::Symbols(mut symbols) => {
                symbols.sort_unstable();
                (
                    "MISSING_ENUM_SYMBOLS",
                    "The reader's enum lacks symbols of the writer's, and has no default",
                    format!("[{}]", symbols.join(", ")),
                )
            }
            Self::NoDefault(field) => (
                "READER_FIELD_MISSING_DEFAULT_VALUE",
                "The writer has no value, and the reader no default,",
                field.to_owned(),
            ),
            // Java throws an exception, which Confluent reports as an incompatibility.
            Self::Ambiguous(field) => (
                "AMBIGUOUS_FIELD",
                "Several fields of the writer match the reader's name and aliases",
                field.to_owned(),
            ),
        };
        let field = field.map(|(record, name)| format!(" in the field {record:.200}.{name:.200}"));
        let field = field.unwrap_or_default();
        format!(
            "{{errorType:'{error_type}', description:'{description}{field} (path '{path}')', additionalInfo:'{details:.500}'}}"
        )
    }
}
