//! The keywords of a graph in the form that is quickest to apply.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, HashMap},
    fmt,
};

use get_size2::GetSize;

use super::{
    canonical::{self, Number},
    format::Format,
};
use crate::{
    json::{
        Json, Quoted,
        tape::{Tape, View},
    },
    json_schema::{
        graph::{Graph, Id, Operand, Subschema, Type},
        pattern::Pattern,
        steps::Steps,
    },
    source::Invalid,
};

/// The instructions and the ranges of characters in all patterns of a schema. Each takes at most 32 bytes.
const PATTERN_STEPS_MAX: usize = 500_000;

#[derive(Debug, GetSize)]
pub(super) struct Rules {
    /// By id.
    pub(super) subschemas: Vec<CompiledSubschema>,
    pub(super) patterns: Vec<Pattern>,
}

/// A subschema. Most have a `type` and nothing else.
#[derive(Debug, GetSize)]
pub(super) struct CompiledSubschema {
    pub(super) types: Types,
    /// A [`Rule::Unevaluated`] is followed by no other kind.
    pub(super) rules: Vec<Rule>,
}

/// A set, with a bit for each type. It has `integer` if it has `number`.
#[derive(Debug, Clone, Copy, GetSize)]
pub(super) struct Types(u8);

/// `{}` says what is wrong with a value that breaks the rule.
#[derive(Debug, GetSize)]
pub(super) enum Rule {
    Never,
    Values(Box<Values>),
    /// A number must not compare with the limit as `excluded` says.
    Bound {
        limit: Box<Number>,
        #[get_size(ignore)]
        excluded: Ordering,
        is_exclusive: bool,
    },
    MultipleOf(Box<Number>),
    /// The minimum number of the characters, the items or the members, by the type.
    MinCount(Type, usize),
    MaxCount(Type, usize),
    Format(Format),
    /// An index into [`Rules::patterns`].
    Pattern(usize),
    Items {
        prefix: Vec<Id>,
        rest: Option<Id>,
    },
    Contains {
        schema: Id,
        min: usize,
        max: usize,
    },
    UniqueItems,
    Properties(Box<Properties>),
    PropertyNames(Id),
    DependentRequired(Table<Vec<String>>),
    DependentSchemas(Table<Id>),
    AllOf(Vec<Id>),
    AnyOf(Vec<Id>),
    OneOf(Vec<Id>),
    Not(Id),
    If {
        condition: Id,
        then: Option<Id>,
        otherwise: Option<Id>,
    },
    /// The subschema for the items or the members, by the type.
    Unevaluated(Type, Id),
}

/// Those of `enum` or `const`.
#[derive(Debug, GetSize)]
pub(super) struct Values {
    pub(super) strings: Table<()>,
    /// The other values, as [`canonical::text`] has them.
    pub(super) others: Table<()>,
}

/// `properties`, `patternProperties`, `additionalProperties` and `required`, so that one pass over the members checks them all.
#[derive(Debug, GetSize)]
pub(super) struct Properties {
    pub(super) named: Table<Property>,
    /// Each with its index into [`Rules::patterns`].
    pub(super) patterns: Vec<(usize, Id)>,
    pub(super) additional: Option<Id>,
    pub(super) required_count: usize,
}

#[derive(Debug, Default, GetSize)]
pub(super) struct Property {
    pub(super) schema: Option<Id>,
    /// Among the required properties.
    pub(super) rank: Option<usize>,
}

/// Sorted by the length of the name first, so that a search compares few bytes.
#[derive(Debug, GetSize)]
pub(super) struct Table<T>(pub(super) Vec<(String, T)>);

struct Compiler<'a> {
    patterns: Vec<Pattern>,
    pattern_indexes: HashMap<&'a str, usize>,
    pattern_steps: Steps,
}

impl Rules {
    /// Fails for a pattern that cannot be compiled.
    pub(super) fn compile(graph: &Graph) -> Result<Rules, Invalid> {
        let mut compiler = Compiler {
            patterns: Vec::new(),
            pattern_indexes: HashMap::new(),
            pattern_steps: Steps(PATTERN_STEPS_MAX),
        };
        let ids = 0..graph.nodes().len();
        let subschemas = ids.map(|id| graph.root().at(id)).map(|schema| {
            let types = Types::of(schema);
            let rules = compiler.rules(schema)?;
            Ok(CompiledSubschema { types, rules })
        });
        Ok(Rules {
            subschemas: subschemas.collect::<Result<_, Invalid>>()?,
            patterns: compiler.patterns,
        })
    }
}

impl Types {
    fn of(schema: Subschema<'_>) -> Types {
        let Some(Operand::Types(types)) = schema.operand("type") else {
            return Types(u8::MAX);
        };
        let implied = types.contains(&Type::Number).then_some(&Type::Integer);
        let bits = types.iter().chain(implied).map(|it| 1 << *it as u8);
        Types(bits.fold(0, |all, bit| all | bit))
    }

    #[inline(always)]
    pub(super) fn has(self, wanted: Type) -> bool {
        self.0 & 1 << wanted as u8 != 0
    }
}

impl fmt::Display for Types {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_implied = |it: &Type| *it == Type::Integer && self.has(Type::Number);
        let types = Type::ALL.into_iter().filter(|it| self.has(*it) && !is_implied(it));
        let names = Vec::from_iter(types.map(|it| Quoted(it.name()).to_string()));
        f.write_str(&names.join(" or "))
    }
}

impl<T> Table<T> {
    #[inline(always)]
    pub(super) fn get(&self, name: &str) -> Option<&T> {
        /// So few names are read in turn sooner than they are searched.
        const FEW: usize = 16;
        if self.0.len() <= FEW {
            return self.0.iter().find(|it| it.0 == name).map(|it| &it.1);
        }
        let index = self.0.binary_search_by(|it| order(&it.0, name));
        Some(&self.0[index.ok()?].1)
    }
}

impl<S: Into<String>, T> FromIterator<(S, T)> for Table<T> {
    fn from_iter<I: IntoIterator<Item = (S, T)>>(entries: I) -> Self {
        let mut entries = Vec::from_iter(entries.into_iter().map(|it| (it.0.into(), it.1)));
        entries.sort_by(|a: &(String, T), b| order(&a.0, &b.0));
        entries.shrink_to_fit();
        Table(entries)
    }
}

#[inline(always)]
fn order(a: &str, b: &str) -> Ordering {
    a.len().cmp(&b.len()).then_with(|| a.cmp(b))
}

impl<'a> Compiler<'a> {
    fn rules(&mut self, schema: Subschema<'a>) -> Result<Vec<Rule>, Invalid> {
        let mut rules = Vec::from_iter((schema.literal == Some(false)).then_some(Rule::Never));
        for (keyword, operand) in &schema.node().keywords {
            rules.extend(match (*keyword, operand) {
                ("pattern", Operand::Scalar(Json::String(text))) => {
                    Some(Rule::Pattern(self.pattern(text)?))
                }
                (_, Operand::Values(texts)) => Some(Rule::Values(values(texts)?.into())),
                _ => rule(schema, keyword, operand),
            });
        }
        let child = |keyword| schema.child(keyword).map(|it| it.id);
        let rest = child(match schema.operand("prefixItems") {
            Some(_) => "additionalItems",
            None => "items",
        });
        let prefix = schema.list("prefixItems").to_vec();
        if rest.is_some() || !prefix.is_empty() {
            rules.push(Rule::Items { prefix, rest });
        }
        rules.extend(self.properties(schema)?);
        rules.sort_by_key(|it| matches!(it, Rule::Unevaluated(..)));
        rules.shrink_to_fit();
        Ok(rules)
    }

    fn properties(&mut self, schema: Subschema<'a>) -> Result<Option<Rule>, Invalid> {
        let mut named: BTreeMap<&str, Property> = BTreeMap::new();
        for (name, id) in schema.map("properties") {
            named.entry(name).or_default().schema = Some(*id);
        }
        for (rank, name) in schema.set("required").iter().enumerate() {
            named.entry(name).or_default().rank = Some(rank);
        }
        let patterns = schema.map("patternProperties").iter();
        let patterns = patterns.map(|(text, id)| Ok((self.pattern(text)?, *id)));
        let properties = Properties {
            named: named.into_iter().collect(),
            patterns: patterns.collect::<Result<_, Invalid>>()?,
            additional: schema.child("additionalProperties").map(|it| it.id),
            required_count: schema.set("required").len(),
        };
        let is_empty = properties.named.0.is_empty()
            && properties.patterns.is_empty()
            && properties.additional.is_none();
        Ok((!is_empty).then(|| Rule::Properties(properties.into())))
    }

    fn pattern(&mut self, text: &'a str) -> Result<usize, Invalid> {
        if let Some(index) = self.pattern_indexes.get(text) {
            return Ok(*index);
        }
        let pattern = Pattern::compile(text, &mut self.pattern_steps)?;
        self.pattern_indexes.insert(text, self.patterns.len());
        self.patterns.push(pattern);
        Ok(self.patterns.len() - 1)
    }
}

/// `None` for a keyword without effect, and for one that is part of another's rule.
fn rule(schema: Subschema<'_>, keyword: &str, operand: &Operand) -> Option<Rule> {
    let child = |keyword| schema.child(keyword).map(|it| it.id);
    let number = || Some(Box::new(Number::parse(&schema.scalar(keyword)?.to_string())));
    let bound = |excluded, is_exclusive| {
        number().map(|limit| Rule::Bound { limit, excluded, is_exclusive })
    };
    #[expect(clippy::cast_possible_truncation, reason = "a larger count is never reached")]
    let count = |keyword| Some(schema.scalar(keyword)?.as_f64()? as usize);
    Some(match (keyword, operand) {
        (_, Operand::Reference(id)) => Rule::AllOf(vec![*id]),
        ("minimum", _) => bound(Ordering::Less, false)?,
        ("maximum", _) => bound(Ordering::Greater, false)?,
        ("exclusiveMinimum", _) => bound(Ordering::Less, true)?,
        ("exclusiveMaximum", _) => bound(Ordering::Greater, true)?,
        ("multipleOf", _) => Rule::MultipleOf(number()?),
        ("minLength", _) => Rule::MinCount(Type::String, count(keyword)?),
        ("maxLength", _) => Rule::MaxCount(Type::String, count(keyword)?),
        ("minItems", _) => Rule::MinCount(Type::Array, count(keyword)?),
        ("maxItems", _) => Rule::MaxCount(Type::Array, count(keyword)?),
        ("minProperties", _) => Rule::MinCount(Type::Object, count(keyword)?),
        ("maxProperties", _) => Rule::MaxCount(Type::Object, count(keyword)?),
        ("format", Operand::Scalar(name)) => {
            Rule::Format(Format::named(name.as_str()?, schema.format_draft)?)
        }
        ("contains", Operand::Schema(id)) => Rule::Contains {
            schema: *id,
            min: count("minContains").unwrap_or(1),
            max: count("maxContains").unwrap_or(usize::MAX),
        },
        ("uniqueItems", Operand::Scalar(Json::Bool(true))) => Rule::UniqueItems,
        ("propertyNames", Operand::Schema(id)) => Rule::PropertyNames(*id),
        (_, Operand::NamesByName(lists)) => {
            let lists = lists.iter();
            let lists = lists.map(|(name, list)| (name, list.iter().cloned().collect()));
            Rule::DependentRequired(lists.collect())
        }
        ("dependentSchemas", Operand::SchemasByName(ids)) => {
            Rule::DependentSchemas(ids.clone().into_iter().collect())
        }
        ("allOf", Operand::Schemas(ids)) => Rule::AllOf(ids.clone()),
        ("anyOf", Operand::Schemas(ids)) => Rule::AnyOf(ids.clone()),
        ("oneOf", Operand::Schemas(ids)) => Rule::OneOf(ids.clone()),
        ("not", Operand::Schema(id)) => Rule::Not(*id),
        ("if", Operand::Schema(id)) => {
            Rule::If { condition: *id, then: child("then"), otherwise: child("else") }
        }
        ("unevaluatedItems", Operand::Schema(id)) => Rule::Unevaluated(Type::Array, *id),
        ("unevaluatedProperties", Operand::Schema(id)) => Rule::Unevaluated(Type::Object, *id),
        _ => return None,
    })
}

fn values<'a>(texts: impl IntoIterator<Item = &'a String>) -> Result<Values, Invalid> {
    let mut strings = Vec::new();
    let mut others = Vec::new();
    for text in texts {
        let tape = Tape::parse(text, usize::MAX)?;
        match tape.root().view() {
            View::String(text) => strings.push((text.decoded().into_owned(), ())),
            _ => {
                let text = canonical::text(tape.root(), &mut Steps(usize::MAX));
                others.extend(text.map(|text| (text, ())));
            }
        }
    }
    Ok(Values { strings: strings.into_iter().collect(), others: others.into_iter().collect() })
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        /// A message is cut anyway, and a producer can cause one with each record.
        const VALUES_SHOWN_MAX: usize = 20;
        let unit = |of: &Type| match of {
            Type::String => "characters",
            Type::Array => "items",
            _ => "properties",
        };
        match self {
            Rule::Values(values) => {
                let strings = values.strings.0.iter().map(|it| (&it.0, "\""));
                let all = strings.chain(values.others.0.iter().map(|it| (&it.0, "")));
                let shown = all.take(VALUES_SHOWN_MAX + 1).enumerate().map(|it| match it {
                    (VALUES_SHOWN_MAX, _) => "...".to_owned(),
                    (_, (text, quote)) => format!("{quote}{text:.100}{quote}"),
                });
                write!(f, "is not one of [{}]", Vec::from_iter(shown).join(","))
            }
            Rule::Bound { limit, excluded, is_exclusive } => {
                let (relation, bound) = match excluded {
                    Ordering::Less => ("less", "minimum"),
                    _ => ("greater", "maximum"),
                };
                let or_equal = if *is_exclusive { " or equal to" } else { "" };
                write!(f, "is {relation} than{or_equal} the {bound} of {limit}")
            }
            Rule::MultipleOf(divisor) => write!(f, "is not a multiple of {divisor}"),
            Rule::MinCount(of, count) => write!(f, "has fewer than {count} {}", unit(of)),
            Rule::MaxCount(of, count) => write!(f, "has more than {count} {}", unit(of)),
            Rule::Format(format) => write!(f, "is not a {}", Quoted(format.name())),
            Rule::Pattern(_) => f.write_str("does not match the pattern"),
            Rule::Contains { .. } => {
                f.write_str("has too few or too many items that fit \"contains\"")
            }
            Rule::UniqueItems => f.write_str("has non-unique items"),
            Rule::AnyOf(_) => f.write_str("fits no branch of anyOf"),
            Rule::OneOf(_) => f.write_str("does not fit exactly one branch of oneOf"),
            Rule::Not(_) => f.write_str("is excluded by \"not\""),
            // The other rules pass on the faults of their subschemas.
            _ => f.write_str("is not allowed"),
        }
    }
}
