//! A subschema as Confluent's registry compares it.
//!
//! There a schema is of one kind: a string, an enum, a `oneOf`, and so on. Keywords of several
//! kinds make an `allOf` of one part for each kind, and several types make an `anyOf`.

use std::collections::HashSet;
use std::hash::{Hash, Hasher};
use std::ptr;

use crate::json::tape::JsonType;
use crate::json_schema::graph::{Operand, Subschema};

/// A subschema, or one part of it.
#[derive(Clone, Copy)]
pub(super) struct Term<'a> {
    pub(super) schema: Subschema<'a>,
    part: TermPart,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum TermPart {
    Whole,
    /// The list in `type`.
    Types,
    /// The keywords that constrain one type.
    Type(JsonType),
    Keyword(&'static str),
}

pub(super) enum TermShape<'a> {
    Any,
    Never,
    Reference(Term<'a>),
    Combined(Combinator, Vec<Term<'a>>),
    Type(JsonType),
    /// `enum`, `const`, `not` or `if`.
    Keyword(&'static str),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Combinator {
    All,
    Any,
    One,
}

impl<'a> Term<'a> {
    pub(super) fn shape(self) -> TermShape<'a> {
        let schema = self.schema;
        let terms = |parts: Vec<TermPart>| parts.into_iter().map(|part| Term { schema, part });
        let combined = |combinator: Combinator| {
            let mut seen = HashSet::new();
            let ids = schema.list(combinator.keyword()).iter();
            let branches = ids.filter(|id| seen.insert(*id)).map(|id| schema.at(*id).into());
            TermShape::Combined(combinator, branches.collect())
        };
        match self.part {
            TermPart::Whole if schema.literal == Some(false) => TermShape::Never,
            TermPart::Whole => {
                let parts: Vec<_> = terms(self.parts()).collect();
                match parts[..] {
                    [] => TermShape::Any,
                    [only] => only.shape(),
                    _ => TermShape::Combined(Combinator::All, parts),
                }
            }
            TermPart::Types => {
                let parts = schema.types().into_iter().map(TermPart::Type);
                TermShape::Combined(Combinator::Any, terms(parts.collect()).collect())
            }
            TermPart::Type(kind) => TermShape::Type(kind),
            TermPart::Keyword("allOf") => combined(Combinator::All),
            TermPart::Keyword("anyOf") => combined(Combinator::Any),
            TermPart::Keyword("oneOf") => combined(Combinator::One),
            TermPart::Keyword(keyword) => match schema.operand(keyword) {
                Some(Operand::Reference(id)) => TermShape::Reference(schema.at(*id).into()),
                _ => TermShape::Keyword(keyword),
            },
        }
    }

    /// Returns an upper bound of the number of branches that [`Term::shape`] visits.
    pub(super) fn width(self) -> usize {
        let lists = ["allOf", "anyOf", "oneOf"].map(|keyword| self.schema.list(keyword));
        lists.iter().map(|list| list.len()).sum()
    }

    fn parts(self) -> Vec<TermPart> {
        let types = self.schema.types();
        let mut parts = match self.schema.operand("type") {
            Some(_) if 1 < types.len() => vec![TermPart::Types],
            _ => types.into_iter().map(TermPart::Type).collect(),
        };
        for (keyword, operand) in &self.schema.keywords {
            let kinds = ["enum", "const", "allOf", "anyOf", "oneOf", "not", "if"];
            if kinds.contains(keyword) || matches!(operand, Operand::Reference(_)) {
                parts.push(TermPart::Keyword(keyword));
            }
        }
        parts
    }
}

impl<'a> From<Subschema<'a>> for Term<'a> {
    fn from(schema: Subschema<'a>) -> Self {
        let part = TermPart::Whole;
        Term { schema, part }
    }
}

/// Terms are compared by address, because `not` swaps the writer's graph and the reader's.
impl PartialEq for Term<'_> {
    fn eq(&self, other: &Self) -> bool {
        ptr::eq(self.schema.node(), other.schema.node()) && self.part == other.part
    }
}

impl Eq for Term<'_> {}

impl Hash for Term<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.schema.id, self.part).hash(state);
    }
}

impl Combinator {
    pub(super) fn keyword(self) -> &'static str {
        match self {
            Self::All => "allOf",
            Self::Any => "anyOf",
            Self::One => "oneOf",
        }
    }
}
