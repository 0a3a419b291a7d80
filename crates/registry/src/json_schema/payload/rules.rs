//! The keywords of a graph in the form that is quickest to apply.

use std::cmp::Ordering;
use std::collections::{BTreeMap, HashMap};
use std::fmt;

use get_size2::GetSize;

use super::canonical::{self, JsonNumber};
use super::format::StringFormat;
use crate::json::tape::{JsonTape, JsonType, JsonView};
use crate::json::{Json, Quoted};
use crate::json_schema::graph::{NodeKey, Operand, SchemaGraph, Subschema};
use crate::json_schema::pattern::JavaPattern;
use crate::json_schema::steps::Steps;
use crate::source::Result;

/// The most instructions and ranges of characters in all patterns of a schema. Each takes at most 32 bytes.
const PATTERN_STEPS_MAX: usize = 500_000;

#[derive(Debug, GetSize)]
pub(super) struct CompiledRules {
    /// The subschemas, indexed by their ids.
    pub(super) subschemas: Vec<CompiledSubschema>,
    pub(super) patterns: Vec<JavaPattern>,
}

/// The checks of one subschema. Most have a `type` and nothing else.
#[derive(Debug, GetSize)]
pub(super) struct CompiledSubschema {
    pub(super) types: TypeSet,
    /// The rules, with those of the kind [`JsonRule::Unevaluated`] last.
    pub(super) rules: Vec<JsonRule>,
}

/// A set of types, with a bit for each. It has `integer` if it has `number`.
#[derive(Debug, Clone, Copy, GetSize)]
pub(super) struct TypeSet(u8);

/// The compiled form of one or several keywords. `{}` says what is wrong with a value that breaks the rule.
#[derive(Debug, GetSize)]
pub(super) enum JsonRule {
    Never,
    Values(Box<AllowedValues>),
    /// A number must not compare with the limit as `excluded` says.
    Bound {
        limit: Box<JsonNumber>,
        #[get_size(ignore)]
        excluded: Ordering,
        is_exclusive: bool,
    },
    MultipleOf(Box<JsonNumber>),
    /// The minimum number of characters, items or members, depending on the type.
    MinCount(JsonType, usize),
    MaxCount(JsonType, usize),
    Format(StringFormat),
    /// An index into [`CompiledRules::patterns`].
    Pattern(usize),
    Items {
        prefix: Vec<NodeKey>,
        rest: Option<NodeKey>,
    },
    Contains {
        schema: NodeKey,
        min: usize,
        max: usize,
    },
    UniqueItems,
    Properties(Box<PropertyRules>),
    PropertyNames(NodeKey),
    DependentRequired(NameTable<Vec<String>>),
    DependentSchemas(NameTable<NodeKey>),
    AllOf(Vec<NodeKey>),
    AnyOf(Vec<NodeKey>),
    OneOf(Vec<NodeKey>),
    Not(NodeKey),
    If {
        condition: NodeKey,
        then: Option<NodeKey>,
        otherwise: Option<NodeKey>,
    },
    /// The subschema for the unevaluated items or members, depending on the type.
    Unevaluated(JsonType, NodeKey),
}

/// The values of `enum` or `const`.
#[derive(Debug, GetSize)]
pub(super) struct AllowedValues {
    pub(super) strings: NameTable<()>,
    /// The other values, as [`canonical::text`] has them.
    pub(super) others: NameTable<()>,
}

/// `properties`, `patternProperties`, `additionalProperties` and `required`, so that one pass over the members checks them all.
#[derive(Debug, GetSize)]
pub(super) struct PropertyRules {
    pub(super) named: NameTable<PropertyRule>,
    /// The subschemas of `patternProperties`, each after its pattern's index in [`CompiledRules::patterns`].
    pub(super) patterns: Vec<(usize, NodeKey)>,
    pub(super) additional: Option<NodeKey>,
    pub(super) required_count: usize,
}

#[derive(Debug, Default, GetSize)]
pub(super) struct PropertyRule {
    pub(super) schema: Option<NodeKey>,
    /// The property's index among the required ones, if it is required.
    pub(super) rank: Option<usize>,
}

/// A map by name. It is sorted by the length of the name first, so that a search compares few bytes.
#[derive(Debug, GetSize)]
pub(super) struct NameTable<T>(pub(super) Vec<(String, T)>);

struct RuleCompiler<'a> {
    patterns: Vec<JavaPattern>,
    pattern_indexes: HashMap<&'a str, usize>,
    pattern_steps: Steps,
}

impl CompiledRules {
    /// Compiles all subschemas. Fails for a pattern that cannot be compiled.
    pub(super) fn compile(graph: &SchemaGraph) -> Result<Self> {
        let mut compiler = RuleCompiler {
            patterns: Vec::new(),
            pattern_indexes: HashMap::new(),
            pattern_steps: Steps(PATTERN_STEPS_MAX),
        };
        let ids = 0..graph.nodes().len();
        let subschemas = ids.map(|id| graph.root().at(id)).map(|schema| {
            let types = TypeSet::of(schema);
            let rules = compiler.rules(schema)?;
            Ok(CompiledSubschema { types, rules })
        });
        Ok(Self { subschemas: subschemas.collect::<Result<_>>()?, patterns: compiler.patterns })
    }
}

impl TypeSet {
    fn of(schema: Subschema<'_>) -> Self {
        let Some(Operand::Types(types)) = schema.operand("type") else {
            return Self(u8::MAX);
        };
        let implied = types.contains(&JsonType::Number).then_some(&JsonType::Integer);
        let bits = types.iter().chain(implied).map(|it| 1 << *it as u8);
        Self(bits.fold(0, |all, bit| all | bit))
    }

    #[inline(always)]
    pub(super) fn has(self, wanted: JsonType) -> bool {
        self.0 & 1 << wanted as u8 != 0
    }
}

impl fmt::Display for TypeSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_implied = |it: &JsonType| *it == JsonType::Integer && self.has(JsonType::Number);
        let types = JsonType::ALL.into_iter().filter(|it| self.has(*it) && !is_implied(it));
        let names = Vec::from_iter(types.map(|it| Quoted(it.name()).to_string()));
        f.write_str(&names.join(" or "))
    }
}

impl<T> NameTable<T> {
    #[inline(always)]
    pub(super) fn get(&self, name: &str) -> Option<&T> {
        /// Up to this many names, a linear search is faster than a binary one.
        const FEW: usize = 16;
        if self.0.len() <= FEW {
            return self.0.iter().find(|it| it.0 == name).map(|it| &it.1);
        }
        let index = self.0.binary_search_by(|it| order(&it.0, name));
        Some(&self.0[index.ok()?].1)
    }
}

impl<S: Into<String>, T> FromIterator<(S, T)> for NameTable<T> {
    fn from_iter<I: IntoIterator<Item = (S, T)>>(entries: I) -> Self {
        let mut entries = Vec::from_iter(entries.into_iter().map(|it| (it.0.into(), it.1)));
        entries.sort_by(|a: &(String, T), b| order(&a.0, &b.0));
        entries.shrink_to_fit();
        NameTable(entries)
    }
}

#[inline(always)]
fn order(a: &str, b: &str) -> Ordering {
    a.len().cmp(&b.len()).then_with(|| a.cmp(b))
}

impl<'a> RuleCompiler<'a> {
    fn rules(&mut self, schema: Subschema<'a>) -> Result<Vec<JsonRule>> {
        let mut rules = Vec::from_iter((schema.literal == Some(false)).then_some(JsonRule::Never));
        for (keyword, operand) in &schema.node().keywords {
            rules.extend(match (*keyword, operand) {
                ("pattern", Operand::Scalar(Json::String(text))) => {
                    Some(JsonRule::Pattern(self.pattern(text)?))
                }
                (_, Operand::Values(texts)) => Some(JsonRule::Values(values(texts)?.into())),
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
            rules.push(JsonRule::Items { prefix, rest });
        }
        rules.extend(self.properties(schema)?);
        rules.sort_by_key(|it| matches!(it, JsonRule::Unevaluated(..)));
        rules.shrink_to_fit();
        Ok(rules)
    }

    fn properties(&mut self, schema: Subschema<'a>) -> Result<Option<JsonRule>> {
        let mut named: BTreeMap<&str, PropertyRule> = BTreeMap::new();
        for (name, id) in schema.map("properties") {
            named.entry(name).or_default().schema = Some(*id);
        }
        for (rank, name) in schema.set("required").iter().enumerate() {
            named.entry(name).or_default().rank = Some(rank);
        }
        let patterns = schema.map("patternProperties").iter();
        let patterns = patterns.map(|(text, id)| Ok((self.pattern(text)?, *id)));
        let properties = PropertyRules {
            named: named.into_iter().collect(),
            patterns: patterns.collect::<Result<_>>()?,
            additional: schema.child("additionalProperties").map(|it| it.id),
            required_count: schema.set("required").len(),
        };
        let is_empty = properties.named.0.is_empty()
            && properties.patterns.is_empty()
            && properties.additional.is_none();
        Ok((!is_empty).then(|| JsonRule::Properties(properties.into())))
    }

    fn pattern(&mut self, text: &'a str) -> Result<usize> {
        if let Some(index) = self.pattern_indexes.get(text) {
            return Ok(*index);
        }
        let pattern = JavaPattern::compile(text, &mut self.pattern_steps)?;
        self.pattern_indexes.insert(text, self.patterns.len());
        self.patterns.push(pattern);
        Ok(self.patterns.len() - 1)
    }
}

/// Compiles a keyword. Returns `None` if it has no effect, or is part of another keyword's rule.
fn rule(schema: Subschema<'_>, keyword: &str, operand: &Operand) -> Option<JsonRule> {
    let child = |keyword| schema.child(keyword).map(|it| it.id);
    let number = || Some(Box::new(JsonNumber::parse(&schema.scalar(keyword)?.to_string())));
    let bound = |excluded, is_exclusive| {
        number().map(|limit| JsonRule::Bound { limit, excluded, is_exclusive })
    };
    #[expect(clippy::cast_possible_truncation, reason = "a larger count is never reached")]
    let count = |keyword| Some(schema.scalar(keyword)?.as_f64()? as usize);
    Some(match (keyword, operand) {
        (_, Operand::Reference(id)) => JsonRule::AllOf(vec![*id]),
        ("minimum", _) => bound(Ordering::Less, false)?,
        ("maximum", _) => bound(Ordering::Greater, false)?,
        ("exclusiveMinimum", _) => bound(Ordering::Less, true)?,
        ("exclusiveMaximum", _) => bound(Ordering::Greater, true)?,
        ("multipleOf", _) => JsonRule::MultipleOf(number()?),
        ("minLength", _) => JsonRule::MinCount(JsonType::String, count(keyword)?),
        ("maxLength", _) => JsonRule::MaxCount(JsonType::String, count(keyword)?),
        ("minItems", _) => JsonRule::MinCount(JsonType::Array, count(keyword)?),
        ("maxItems", _) => JsonRule::MaxCount(JsonType::Array, count(keyword)?),
        ("minProperties", _) => JsonRule::MinCount(JsonType::Object, count(keyword)?),
        ("maxProperties", _) => JsonRule::MaxCount(JsonType::Object, count(keyword)?),
        ("format", Operand::Scalar(name)) => {
            JsonRule::Format(StringFormat::named(name.as_str()?, schema.format_draft)?)
        }
        ("contains", Operand::Schema(id)) => JsonRule::Contains {
            schema: *id,
            min: count("minContains").unwrap_or(1),
            max: count("maxContains").unwrap_or(usize::MAX),
        },
        ("uniqueItems", Operand::Scalar(Json::Bool(true))) => JsonRule::UniqueItems,
        ("propertyNames", Operand::Schema(id)) => JsonRule::PropertyNames(*id),
        (_, Operand::NamesByName(lists)) => {
            let lists = lists.iter();
            let lists = lists.map(|(name, list)| (name, list.iter().cloned().collect()));
            JsonRule::DependentRequired(lists.collect())
        }
        ("dependentSchemas", Operand::SchemasByName(ids)) => {
            JsonRule::DependentSchemas(ids.clone().into_iter().collect())
        }
        ("allOf", Operand::Schemas(ids)) => JsonRule::AllOf(ids.clone()),
        ("anyOf", Operand::Schemas(ids)) => JsonRule::AnyOf(ids.clone()),
        ("oneOf", Operand::Schemas(ids)) => JsonRule::OneOf(ids.clone()),
        ("not", Operand::Schema(id)) => JsonRule::Not(*id),
        ("if", Operand::Schema(id)) => {
            JsonRule::If { condition: *id, then: child("then"), otherwise: child("else") }
        }
        ("unevaluatedItems", Operand::Schema(id)) => JsonRule::Unevaluated(JsonType::Array, *id),
        ("unevaluatedProperties", Operand::Schema(id)) => {
            JsonRule::Unevaluated(JsonType::Object, *id)
        }
        _ => return None,
    })
}

fn values<'a>(texts: impl IntoIterator<Item = &'a String>) -> Result<AllowedValues> {
    let mut strings = Vec::new();
    let mut others = Vec::new();
    for text in texts {
        let tape = JsonTape::parse(text, usize::MAX)?;
        match tape.root().view() {
            JsonView::String(text) => strings.push((text.decoded().into_owned(), ())),
            _ => {
                let text = canonical::text(tape.root(), &mut Steps(usize::MAX));
                others.extend(text.map(|text| (text, ())));
            }
        }
    }
    Ok(AllowedValues {
        strings: strings.into_iter().collect(),
        others: others.into_iter().collect(),
    })
}

impl fmt::Display for JsonRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        /// Few values are shown, because a message is cut anyway, and a producer can cause one with each record.
        const VALUES_SHOWN_MAX: usize = 20;
        let unit = |of: &JsonType| match of {
            JsonType::String => "characters",
            JsonType::Array => "items",
            _ => "properties",
        };
        match self {
            JsonRule::Values(values) => {
                let strings = values.strings.0.iter().map(|it| (&it.0, "\""));
                let all = strings.chain(values.others.0.iter().map(|it| (&it.0, "")));
                let shown = all.take(VALUES_SHOWN_MAX + 1).enumerate().map(|it| match it {
                    (VALUES_SHOWN_MAX, _) => "...".to_owned(),
                    (_, (text, quote)) => format!("{quote}{text:.100}{quote}"),
                });
                write!(f, "is not one of [{}]", Vec::from_iter(shown).join(","))
            }
            JsonRule::Bound { limit, excluded, is_exclusive } => {
                let (relation, bound) = match excluded {
                    Ordering::Less => ("less", "minimum"),
                    _ => ("greater", "maximum"),
                };
                let or_equal = if *is_exclusive { " or equal to" } else { "" };
                write!(f, "is {relation} than{or_equal} the {bound} of {limit}")
            }
            JsonRule::MultipleOf(divisor) => write!(f, "is not a multiple of {divisor}"),
            JsonRule::MinCount(of, count) => write!(f, "has fewer than {count} {}", unit(of)),
            JsonRule::MaxCount(of, count) => write!(f, "has more than {count} {}", unit(of)),
            JsonRule::Format(format) => write!(f, "is not a {}", Quoted(format.name())),
            JsonRule::Pattern(_) => f.write_str("does not match the pattern"),
            JsonRule::Contains { .. } => {
                f.write_str("has too few or too many items that fit \"contains\"")
            }
            JsonRule::UniqueItems => f.write_str("has non-unique items"),
            JsonRule::AnyOf(_) => f.write_str("fits no branch of anyOf"),
            JsonRule::OneOf(_) => f.write_str("does not fit exactly one branch of oneOf"),
            JsonRule::Not(_) => f.write_str("is excluded by \"not\""),
            // The other rules pass on the faults of their subschemas.
            _ => f.write_str("is not allowed"),
        }
    }
}
