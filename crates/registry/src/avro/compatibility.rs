//! Whether one schema reads the data of another: Avro's schema resolution, as Java's `SchemaCompatibility` judges it.
//!
//! Names match without their namespaces. A pair of named types that is met inside itself counts as compatible there, which ends
//! the walk through recursive types.

use std::{
    collections::{HashMap, HashSet},
    fmt::{self, Write},
};

use super::{
    bounds::{DEPTH_MAX, cost, spend, too_deep},
    model::{Body, Definition, Field, Kind, Model, Type},
};
use crate::source::Invalid;

const MESSAGES_MAX: usize = 100;

/// Whether the reader reads all data of the writer. An error ends the comparison.
type Verdict = Result<bool, Invalid>;

struct Comparison<'a> {
    reader: &'a [Definition],
    writer: &'a [Definition],
    steps: &'a mut u64,
    /// By the indexes of the reader's and the writer's definition.
    verdicts: HashMap<(usize, usize, Mode), bool>,
    mode: Mode,
    /// A JSON pointer into the reader's schema. The index of a union's branch is the writer's.
    path: String,
    depth: usize,
    messages: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Mode {
    /// Every difference gets a message.
    Report,
    /// A branch of the reader's union is being tried, and another may fit.
    Try,
}

enum Difference<'a> {
    /// The keywords of the reader's and the writer's type.
    Type(&'a str, &'a str),
    /// The writer's keyword.
    Branch(&'a str),
    /// The writer's name.
    Name(&'a str),
    /// The reader's and the writer's size.
    Size(usize, usize),
    Symbols(Vec<&'a str>),
    NoDefault(&'a str),
    Ambiguous(&'a str),
}

pub(super) fn compare(
    reader: &Model,
    writer: &Model,
    steps: &mut u64,
) -> Result<Vec<String>, Invalid> {
    let mut comparison = Comparison {
        reader: &reader.definitions,
        writer: &writer.definitions,
        steps,
        verdicts: HashMap::new(),
        mode: Mode::Report,
        path: String::new(),
        depth: 0,
        messages: Vec::new(),
    };
    comparison.types(&reader.root, &writer.root)?;
    Ok(comparison.messages)
}

impl Comparison<'_> {
    fn types(&mut self, reader: &Type, writer: &Type) -> Verdict {
        self.spend(1)?;
        let keywords = (reader.kind.keyword(self.reader), writer.kind.keyword(self.writer));
        match (&reader.kind, &writer.kind) {
            (_, Kind::Union(branches)) => {
                let mut reads_all = true;
                for (index, branch) in branches.iter().enumerate() {
                    reads_all &= self.inside(format_args!("/{index}"), reader, branch)?;
                }
                Ok(reads_all)
            }
            (Kind::Union(branches), _) => Ok(self.any_branch(branches, writer)?
                || self.differs("", Difference::Branch(keywords.1))),
            (Kind::Array(reader), Kind::Array(writer)) => self.inside("/items", reader, writer),
            (Kind::Map(reader), Kind::Map(writer)) => self.inside("/values", reader, writer),
            (Kind::Named(reader), Kind::Named(writer)) if keywords.0 == keywords.1 => {
                self.named(*reader, *writer)
            }
            (Kind::Long, Kind::Int)
            | (Kind::Float, Kind::Int | Kind::Long)
            | (Kind::Double, Kind::Int | Kind::Long | Kind::Float)
            | (Kind::Bytes, Kind::String)
            | (Kind::String, Kind::Bytes) => Ok(true),
            _ => Ok(keywords.0 == keywords.1
                || self.differs("", Difference::Type(keywords.0, keywords.1))),
        }
    }

    /// Compares two types one level further in.
    fn inside(&mut self, segment: impl fmt::Display, reader: &Type, writer: &Type) -> Verdict {
        if self.depth == DEPTH_MAX {
            return Err(too_deep());
        }
        let path_size = self.path.len();
        // Writing to a string does not fail.
        let _ = write!(self.path, "{segment}");
        self.depth += 1;
        let verdict = self.types(reader, writer);
        self.depth -= 1;
        self.path.truncate(path_size);
        verdict
    }

    fn any_branch(&mut self, branches: &[Type], writer: &Type) -> Verdict {
        let mode = std::mem::replace(&mut self.mode, Mode::Try);
        let mut verdicts = branches.iter().map(|branch| self.types(branch, writer));
        let verdict = verdicts.find(|verdict| *verdict != Ok(false));
        self.mode = mode;
        verdict.unwrap_or(Ok(false))
    }

    fn named(&mut self, reader_index: usize, writer_index: usize) -> Verdict {
        let reader = &self.reader[reader_index];
        let writer = &self.writer[writer_index];
        let name_cost = cost(writer.name.full());
        self.spend(cost(reader.name.full()) - 1 + name_cost * (1 + reader.aliases.len()))?;
        let has_name =
            reader.name.short() == writer.name.short() || reader.aliases.contains(&writer.name);
        if !has_name && self.mode == Mode::Try {
            return Ok(false);
        }

        // A verdict from a try has left no messages, so a report cannot use it.
        let key = |mode| (reader_index, writer_index, mode);
        let known =
            [Mode::Report, self.mode].into_iter().find_map(|mode| self.verdicts.get(&key(mode)));
        if let Some(verdict) = known {
            return Ok(*verdict);
        }
        self.verdicts.insert(key(self.mode), true);
        let mut verdict = has_name || self.differs("/name", Difference::Name(writer.name.full()));
        verdict &= match (&reader.body, &writer.body) {
            (Body::Record { fields: reader, .. }, Body::Record { fields: writer, .. }) => {
                self.fields(reader, writer)?
            }
            (Body::Enum { symbols: reader, default: None }, Body::Enum { symbols: writer, .. }) => {
                self.symbols(reader, writer)?
            }
            (Body::Fixed { size: reader }, Body::Fixed { size: writer }) => {
                reader == writer || self.differs("/size", Difference::Size(*reader, *writer))
            }
            // An enum with a default reads any symbol.
            _ => true,
        };
        self.verdicts.insert(key(self.mode), verdict);
        Ok(verdict)
    }

    fn fields(&mut self, reader: &[Field], writer: &[Field]) -> Verdict {
        self.spend(writer.iter().map(|field| cost(&field.name)).sum())?;
        let written: HashMap<_, _> = writer.iter().map(|field| (&field.name, &field.ty)).collect();
        let mut reads_all = true;
        for (index, field) in reader.iter().enumerate() {
            let names = std::iter::once(&field.name).chain(&field.aliases);
            self.spend(names.clone().map(|name| cost(name)).sum())?;
            let mut matches = names.filter_map(|name| written.get_key_value(name));
            let place = format_args!("/fields/{index}");
            reads_all &= match matches.next() {
                None => {
                    field.default.is_some()
                        || self.differs(place, Difference::NoDefault(&field.name))
                }
                Some((first, _)) if matches.any(|(other, _)| other != first) => {
                    self.differs(place, Difference::Ambiguous(&field.name))
                }
                Some((_, ty)) => self.inside(format_args!("{place}/type"), &field.ty, ty)?,
            };
        }
        Ok(reads_all)
    }

    fn symbols(&mut self, reader: &[String], writer: &[String]) -> Verdict {
        self.spend(reader.iter().chain(writer).map(|symbol| cost(symbol)).sum())?;
        let known: HashSet<_> = reader.iter().collect();
        let missing: Vec<_> =
            writer.iter().filter(|symbol| !known.contains(symbol)).map(String::as_str).collect();
        Ok(missing.is_empty() || self.differs("/symbols", Difference::Symbols(missing)))
    }

    /// Notes a difference, and returns its verdict: false.
    fn differs(&mut self, segment: impl fmt::Display, difference: Difference<'_>) -> bool {
        if self.mode == Mode::Report && self.messages.len() < MESSAGES_MAX {
            let path = format!("{}{segment}", self.path);
            self.messages.push(difference.message(if path.is_empty() { "/" } else { &path }));
        }
        false
    }

    fn spend(&mut self, cost: usize) -> Result<(), Invalid> {
        let is_paid = spend(self.steps, cost);
        is_paid.ok_or_else(|| Invalid::new("the comparison takes too many steps"))
    }
}

impl Difference<'_> {
    /// In the shape of Confluent's messages, with Java's names of the errors and Java's details.
    fn message(self, path: &str) -> String {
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
                "The reader's field has no default, and the writer lacks it",
                field.to_owned(),
            ),
            // Java throws an exception, which Confluent reports as an incompatibility.
            Self::Ambiguous(field) => (
                "AMBIGUOUS_FIELD",
                "The name and aliases of the reader's field match several fields of the writer",
                field.to_owned(),
            ),
        };
        format!(
            "{{errorType:'{error_type}', description:'{description} (path '{path}')', additionalInfo:'{details:.500}'}}"
        )
    }
}
