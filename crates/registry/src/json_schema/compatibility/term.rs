//! A subschema as Confluent's registry compares it.
//!
//! There a schema is of one kind: a string, an enum, a `oneOf`, and so on. Keywords of several
//! kinds make an `allOf` of one part for each kind, and several types make an `anyOf`.

use std::{
    collections::HashSet,
    hash::{Hash, Hasher},
    ptr,
};

use crate::json_schema::graph::{Operand, Subschema, Type};

/// A subschema, or one part of it.
#[derive(Clone, Copy)]
pub(super) struct Term<'a> {
    pub(super) schema: Subschema<'a>,
    part: Part,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Part {
    Whole,
    /// The list in `type`.
    Types,
    /// The keywords that constrain one type.
    Type(Type),
    Keyword(&'static str),
}

pub(super) enum Shape<'a> {
    Any,
    Never,
    Reference(Term<'a>),
    Combined(Combinator, Vec<Term<'a>>),
    Type(Type),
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
    pub(super) fn shape(self) -> Shape<'a> {
        let schema = self.schema;
        let terms = |parts: Vec<Part>| parts.into_iter().map(|part| Term { schema, part });
        let combined = |combinator: Combinator| {
            let mut seen = HashSet::new();
            let ids = schema.list(combinator.keyword()).iter();
            let branches = ids.filter(|id| seen.insert(*id)).map(|id| schema.at(*id).into());
            Shape::Combined(combinator, branches.collect())
        };
        match self.part {
            Part::Whole if schema.literal == Some(false) => Shape::Never,
            Part::Whole => {
                let parts: Vec<_> = terms(self.parts()).collect();
                match parts[..] {
                    [] => Shape::Any,
                    [only] => only.shape(),
                    _ => Shape::Combined(Combinator::All, parts),
                }
            }
            Part::Types => {
                let parts = schema.types().into_iter().map(Part::Type);
                Shape::Combined(Combinator::Any, terms(parts.collect()).collect())
            }
            Part::Type(kind) => Shape::Type(kind),
            Part::Keyword("allOf") => combined(Combinator::All),
            Part::Keyword("anyOf") => combined(Combinator::Any),
            Part::Keyword("oneOf") => combined(Combinator::One),
            Part::Keyword(keyword) => match schema.operand(keyword) {
                Some(Operand::Reference(id)) => Shape::Reference(schema.at(*id).into()),
                _ => Shape::Keyword(keyword),
            },
        }
    }

    /// An upper bound of the branches that [`Term::shape`] goes through.
    pub(super) fn width(self) -> usize {
        let lists = ["allOf", "anyOf", "oneOf"].map(|keyword| self.schema.list(keyword));
        lists.iter().map(|list| list.len()).sum()
    }

    fn parts(self) -> Vec<Part> {
        let types = self.schema.types();
        let mut parts = match self.schema.operand("type") {
            Some(_) if 1 < types.len() => vec![Part::Types],
            _ => types.into_iter().map(Part::Type).collect(),
        };
        for (keyword, operand) in &self.schema.keywords {
            let kinds = ["enum", "const", "allOf", "anyOf", "oneOf", "not", "if"];
            if kinds.contains(keyword) || matches!(operand, Operand::Reference(_)) {
                parts.push(Part::Keyword(keyword));
            }
        }
        parts
    }
}

impl<'a> From<Subschema<'a>> for Term<'a> {
    fn from(schema: Subschema<'a>) -> Self {
        let part = Part::Whole;
        Term { schema, part }
    }
}

/// By address, because `not` swaps the writer's graph and the reader's.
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
            Combinator::All => "allOf",
            Combinator::Any => "anyOf",
            Combinator::One => "oneOf",
        }
    }
}
