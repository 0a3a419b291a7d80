//! A schema and its references as a graph of subschemas, in the keywords of draft 2020-12.
//!
//! One keyword is older: `additionalItems` is the schema of the items after `prefixItems`, and
//! `items` occurs only without `prefixItems`. The graph may have cycles and long paths, so no code
//! may recurse over it without a bound.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Deref;

use get_size2::GetSize;

use super::pattern;
use super::resolver::{Draft, Location, RefResolver};
use crate::json::{Json, tape::JsonType};
use crate::source::{InvalidInput, Result, SchemaSource};

/// The subschemas that are reachable from the root, which is the first.
#[derive(Debug, GetSize)]
pub(super) struct SchemaGraph(Vec<SchemaNode>);

/// An index into a [`SchemaGraph`].
pub(super) type NodeKey = usize;

/// A node with its graph, so that its edges can be followed.
#[derive(Clone, Copy)]
pub(super) struct Subschema<'a> {
    graph: &'a SchemaGraph,
    pub(super) id: NodeKey,
}

#[derive(Debug, GetSize)]
pub(super) struct SchemaNode {
    /// The value of the schemas `true` and `false`, and `None` for all others.
    pub(super) literal: Option<bool>,
    pub(super) has_default: bool,
    /// Whether `connect.type` is `bytes`.
    pub(super) is_connect_bytes: bool,
    /// The draft that decides what `format` means.
    #[get_size(ignore)]
    pub(super) format_draft: Draft,
    /// The keywords that constrain a value.
    pub(super) keywords: Vec<(&'static str, Operand)>,
}

#[derive(Debug, GetSize)]
pub(super) enum Operand {
    /// A number, a string or a boolean.
    Scalar(Json),
    Types(BTreeSet<JsonType>),
    Names(BTreeSet<String>),
    NamesByName(BTreeMap<String, BTreeSet<String>>),
    /// JSON values, printed with sorted keys, so that equal values have equal text.
    Values(BTreeSet<String>),
    Reference(NodeKey),
    Schema(NodeKey),
    Schemas(Vec<NodeKey>),
    SchemasByName(BTreeMap<String, NodeKey>),
}

/// The form that a keyword's value must have.
#[derive(Clone, Copy)]
enum ValueForm {
    Count,
    Number,
    Divisor,
    Flag,
    Text,
    Pattern,
    Types,
    Names,
    NamesByName,
    Value,
    Values,
    Reference,
    DynamicReference,
    Schema,
    Schemas,
    SchemasByName,
    SchemasByPattern,
}

/// Each keyword with its first draft, and the type of the values that it constrains.
#[rustfmt::skip]
const KEYWORDS: [(&str, Draft, ValueForm, Option<JsonType>); 42] = [
    ("type",                  Draft::Four,   ValueForm::Types,            None),
    ("enum",                  Draft::Four,   ValueForm::Values,           None),
    ("const",                 Draft::Six,    ValueForm::Value,            None),
    ("format",                Draft::Four,   ValueForm::Text,             None),
    ("$ref",                  Draft::Four,   ValueForm::Reference,        None),
    ("$dynamicRef",           Draft::Modern, ValueForm::DynamicReference, None),
    ("$recursiveRef",         Draft::Modern, ValueForm::DynamicReference, None),
    ("allOf",                 Draft::Four,   ValueForm::Schemas,          None),
    ("anyOf",                 Draft::Four,   ValueForm::Schemas,          None),
    ("oneOf",                 Draft::Four,   ValueForm::Schemas,          None),
    ("not",                   Draft::Four,   ValueForm::Schema,           None),
    ("if",                    Draft::Seven,  ValueForm::Schema,           None),
    ("then",                  Draft::Seven,  ValueForm::Schema,           None),
    ("else",                  Draft::Seven,  ValueForm::Schema,           None),
    ("minimum",               Draft::Four,   ValueForm::Number,           Some(JsonType::Number)),
    ("maximum",               Draft::Four,   ValueForm::Number,           Some(JsonType::Number)),
    ("exclusiveMinimum",      Draft::Four,   ValueForm::Number,           Some(JsonType::Number)),
    ("exclusiveMaximum",      Draft::Four,   ValueForm::Number,           Some(JsonType::Number)),
    ("multipleOf",            Draft::Four,   ValueForm::Divisor,          Some(JsonType::Number)),
    ("minLength",             Draft::Four,   ValueForm::Count,            Some(JsonType::String)),
    ("maxLength",             Draft::Four,   ValueForm::Count,            Some(JsonType::String)),
    ("pattern",               Draft::Four,   ValueForm::Pattern,          Some(JsonType::String)),
    ("items",                 Draft::Four,   ValueForm::Schema,           Some(JsonType::Array)),
    ("prefixItems",           Draft::Modern, ValueForm::Schemas,          Some(JsonType::Array)),
    ("additionalItems",       Draft::Four,   ValueForm::Schema,           Some(JsonType::Array)),
    ("unevaluatedItems",      Draft::Modern, ValueForm::Schema,           Some(JsonType::Array)),
    ("minItems",              Draft::Four,   ValueForm::Count,            Some(JsonType::Array)),
    ("maxItems",              Draft::Four,   ValueForm::Count,            Some(JsonType::Array)),
    ("uniqueItems",           Draft::Four,   ValueForm::Flag,             Some(JsonType::Array)),
    ("contains",              Draft::Six,    ValueForm::Schema,           Some(JsonType::Array)),
    ("minContains",           Draft::Modern, ValueForm::Count,            Some(JsonType::Array)),
    ("maxContains",           Draft::Modern, ValueForm::Count,            Some(JsonType::Array)),
    ("properties",            Draft::Four,   ValueForm::SchemasByName,    Some(JsonType::Object)),
    ("patternProperties",     Draft::Four,   ValueForm::SchemasByPattern, Some(JsonType::Object)),
    ("additionalProperties",  Draft::Four,   ValueForm::Schema,           Some(JsonType::Object)),
    ("unevaluatedProperties", Draft::Modern, ValueForm::Schema,           Some(JsonType::Object)),
    ("propertyNames",         Draft::Six,    ValueForm::Schema,           Some(JsonType::Object)),
    ("required",              Draft::Four,   ValueForm::Names,            Some(JsonType::Object)),
    ("minProperties",         Draft::Four,   ValueForm::Count,            Some(JsonType::Object)),
    ("maxProperties",         Draft::Four,   ValueForm::Count,            Some(JsonType::Object)),
    ("dependentRequired",     Draft::Modern, ValueForm::NamesByName,      Some(JsonType::Object)),
    ("dependentSchemas",      Draft::Modern, ValueForm::SchemasByName,    Some(JsonType::Object)),
];

impl SchemaGraph {
    pub(super) fn new(document: &Json, references: &[SchemaSource<'_>]) -> Result<SchemaGraph> {
        let mut parsed = Vec::new();
        for SchemaSource { name, text } in references {
            let named = |error| InvalidInput::new(format_args!("reference {name:?}: {error}"));
            parsed.push((*name, Json::parse(text).map_err(named)?));
        }
        let mut reader = GraphBuilder {
            resolver: RefResolver::new(document, &parsed),
            ids: HashMap::new(),
            locations: Vec::new(),
        };
        reader.id(reader.resolver.root());
        let mut nodes = Vec::new();
        while let Some(&at) = reader.locations.get(nodes.len()) {
            nodes.push(reader.node(at)?);
        }
        Ok(SchemaGraph(nodes))
    }

    pub(super) fn root(&self) -> Subschema<'_> {
        Subschema { graph: self, id: 0 }
    }

    pub(super) fn nodes(&self) -> &[SchemaNode] {
        &self.0
    }

    /// Returns the graph's size in memory, in bytes.
    pub(super) fn memory(&self) -> usize {
        /// A B-tree node has room for eleven names, and `get_size` counts only the names that it holds.
        const TREE_SIZE: usize = 300;
        let operands = self.0.iter().flat_map(|node| &node.keywords).map(|it| &it.1);
        let trees = operands.filter(|it| {
            matches!(
                it,
                Operand::Names(_)
                    | Operand::NamesByName(_)
                    | Operand::Values(_)
                    | Operand::SchemasByName(_)
            )
        });
        self.get_size() + TREE_SIZE * trees.count()
    }
}

impl<'a> Subschema<'a> {
    pub(super) fn at(self, id: NodeKey) -> Subschema<'a> {
        Subschema { id, ..self }
    }

    pub(super) fn node(self) -> &'a SchemaNode {
        &self.graph.0[self.id]
    }

    pub(super) fn operand(self, keyword: &str) -> Option<&'a Operand> {
        self.node().get(keyword)
    }

    pub(super) fn scalar(self, keyword: &str) -> Option<&'a Json> {
        match self.operand(keyword)? {
            Operand::Scalar(json) => Some(json),
            _ => None,
        }
    }

    pub(super) fn child(self, keyword: &str) -> Option<Subschema<'a>> {
        match self.operand(keyword)? {
            Operand::Schema(id) | Operand::Reference(id) => Some(self.at(*id)),
            _ => None,
        }
    }

    pub(super) fn list(self, keyword: &str) -> &'a [NodeKey] {
        match self.operand(keyword) {
            Some(Operand::Schemas(ids)) => ids,
            _ => &[],
        }
    }

    pub(super) fn map(self, keyword: &str) -> &'a BTreeMap<String, NodeKey> {
        match self.operand(keyword) {
            Some(Operand::SchemasByName(ids)) => ids,
            _ => const { &BTreeMap::new() },
        }
    }

    /// Returns the names of `required`, or the values of `enum` or `const`.
    pub(super) fn set(self, keyword: &str) -> &'a BTreeSet<String> {
        match self.operand(keyword) {
            Some(Operand::Names(set) | Operand::Values(set)) => set,
            _ => const { &BTreeSet::new() },
        }
    }
}

impl Deref for Subschema<'_> {
    type Target = SchemaNode;

    fn deref(&self) -> &SchemaNode {
        self.node()
    }
}

impl SchemaNode {
    pub(super) fn get(&self, keyword: &str) -> Option<&Operand> {
        let found = self.keywords.iter().find(|(name, _)| *name == keyword);
        found.map(|(_, operand)| operand)
    }

    pub(super) fn allows_all(&self) -> bool {
        self.keywords.is_empty() && self.literal != Some(false)
    }

    /// Returns the declared types, or without `type` the types that the keywords constrain.
    pub(super) fn types(&self) -> BTreeSet<JsonType> {
        if let Some(Operand::Types(types)) = self.get("type") {
            return types.clone();
        }
        let rows = self.keywords.iter().filter_map(|(name, _)| row(name));
        rows.filter_map(|(.., constrained)| constrained).collect()
    }

    /// Sets a keyword. If it has two spellings, such as `dependencies` and its successors, the last one holds.
    fn put(&mut self, keyword: &'static str, operand: Operand) {
        self.keywords.retain(|(name, _)| *name != keyword);
        self.keywords.push((keyword, operand));
    }
}

impl Operand {
    pub(super) fn edges(&self) -> Vec<NodeKey> {
        match self {
            Self::Reference(id) | Self::Schema(id) => vec![*id],
            Self::Schemas(ids) => ids.clone(),
            Self::SchemasByName(ids) => ids.values().copied().collect(),
            _ => Vec::new(),
        }
    }
}

impl JsonType {
    pub(super) const ALL: [Self; 7] = [
        Self::Null,
        Self::Boolean,
        Self::Integer,
        Self::Number,
        Self::String,
        Self::Array,
        Self::Object,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Integer => "integer",
            Self::Number => "number",
            Self::String => "string",
            Self::Array => "array",
            Self::Object => "object",
        }
    }

    fn parse(name: &Json) -> Option<Self> {
        let name = name.as_str()?;
        Self::ALL.into_iter().find(|it| it.name() == name)
    }
}

fn row(keyword: &str) -> Option<(&'static str, Draft, ValueForm, Option<JsonType>)> {
    KEYWORDS.iter().find(|row| row.0 == keyword).copied()
}

/// The builder of a graph. It numbers subschemas as it meets them, and reads each later, without recursion.
struct GraphBuilder<'a> {
    resolver: RefResolver<'a>,
    ids: HashMap<*const Json, NodeKey>,
    locations: Vec<Location<'a>>,
}

impl<'a> GraphBuilder<'a> {
    fn node(&mut self, at: Location<'a>) -> Result<SchemaNode> {
        let mut node = SchemaNode {
            literal: at.json.as_bool(),
            has_default: at.json.get("default").is_some(),
            is_connect_bytes: at.json.get("connect.type").and_then(Json::as_str) == Some("bytes"),
            format_draft: self.resolver.format_draft(at),
            keywords: Vec::new(),
        };
        if node.literal.is_some() {
            return Ok(node);
        }
        let members = at.json.as_object().ok_or_else(|| {
            let json = at.json;
            InvalidInput::new(format_args!("a schema is an object or a boolean, not {json}"))
        })?;
        let draft = self.resolver.draft(at);
        let ignores_siblings = draft < Draft::Modern && at.json.get("$ref").is_some();
        for (name, value) in members {
            if !ignores_siblings || name == "$ref" {
                self.keyword(&mut node, at, name, value)?;
            }
        }
        node.keywords.shrink_to_fit();
        Ok(node)
    }

    /// Translates a keyword of any draft. Unknown keywords are annotations.
    fn keyword(
        &mut self,
        node: &mut SchemaNode,
        at: Location<'a>,
        name: &str,
        value: &'a Json,
    ) -> Result<()> {
        let draft = self.resolver.draft(at);
        let invalid = || InvalidInput::new(format_args!("{name:?} cannot be {value}"));
        let has_prefix = || draft == Draft::Modern && at.json.get("prefixItems").is_some();
        let (keyword, syntax, value) = match (name, value) {
            ("title" | "description", _) => return value.as_str().map(drop).ok_or_else(invalid),
            ("dependencies", _) => return self.dependencies(node, at, value).ok_or_else(invalid),
            // The modern drafts make `format` an annotation.
            ("format", _) if draft == Draft::Modern => return Ok(()),
            ("items", Json::Array(_)) => ("prefixItems", ValueForm::Schemas, value),
            ("items", _) if has_prefix() => ("additionalItems", ValueForm::Schema, value),
            ("exclusiveMinimum" | "exclusiveMaximum", Json::Bool(on))
                if matches!(draft, Draft::Four | Draft::Unnumbered) =>
            {
                let (keyword, bound) = match name {
                    "exclusiveMinimum" => ("exclusiveMinimum", at.json.get("minimum")),
                    _ => ("exclusiveMaximum", at.json.get("maximum")),
                };
                match bound {
                    Some(bound) if *on => (keyword, ValueForm::Number, bound),
                    _ => return Ok(()),
                }
            }
            _ => match row(name) {
                Some((keyword, since, syntax, _)) if since <= draft => (keyword, syntax, value),
                _ => return Ok(()),
            },
        };
        let operand = match (syntax, value) {
            (ValueForm::Reference, Json::String(reference)) => {
                let target = self.resolver.resolve(at, reference)?;
                Operand::Reference(self.id(target))
            }
            (ValueForm::DynamicReference, Json::String(reference)) => {
                let target = self.resolver.resolve_dynamic(at, reference)?;
                Operand::Reference(self.id(target))
            }
            _ => self.operand(at, syntax, value).ok_or_else(invalid)?,
        };
        node.put(keyword, operand);
        Ok(())
    }

    fn operand(&mut self, at: Location<'a>, syntax: ValueForm, value: &'a Json) -> Option<Operand> {
        let scalar = |valid: bool| valid.then(|| Operand::Scalar(value.clone()));
        let printed = |value: &Json| value.sorted().to_string();
        let members = value.as_object().map(<[_]>::iter);
        match syntax {
            ValueForm::Count => scalar(value.as_f64().is_some_and(|n| 0. <= n && n.fract() == 0.)),
            ValueForm::Number => scalar(value.as_f64().is_some()),
            ValueForm::Divisor => scalar(0. < value.as_f64()?),
            ValueForm::Flag => scalar(value.as_bool().is_some()),
            ValueForm::Text => scalar(value.as_str().is_some()),
            ValueForm::Pattern => scalar(pattern::is_balanced(value.as_str()?)),
            ValueForm::Types => {
                let names = value.as_array().unwrap_or(std::slice::from_ref(value));
                let types: Option<_> = names.iter().map(JsonType::parse).collect();
                types.filter(|_| !names.is_empty()).map(Operand::Types)
            }
            ValueForm::Names => names(value).map(Operand::Names),
            ValueForm::NamesByName => names_by_name(members?).map(Operand::NamesByName),
            ValueForm::Value => Some(Operand::Values([printed(value)].into())),
            ValueForm::Values => {
                Some(Operand::Values(value.as_array()?.iter().map(printed).collect()))
            }
            ValueForm::Reference | ValueForm::DynamicReference => None,
            ValueForm::Schema => Some(Operand::Schema(self.child(at, value))),
            ValueForm::Schemas => {
                // Equal entries share an id, so that the comparison can count them once.
                let mut known = BTreeMap::new();
                let id = |json| *known.entry(json).or_insert_with(|| self.child(at, json));
                let ids = value.as_array()?.iter().map(id);
                Some(Operand::Schemas(ids.collect()))
            }
            ValueForm::SchemasByName => Some(self.schemas_by_name(at, members?)),
            ValueForm::SchemasByPattern => {
                let valid = members.clone()?.all(|(key, _)| pattern::is_balanced(key));
                valid.then_some(self.schemas_by_name(at, members?))
            }
        }
    }

    fn dependencies(
        &mut self,
        node: &mut SchemaNode,
        at: Location<'a>,
        value: &'a Json,
    ) -> Option<()> {
        let members = value.as_object()?.iter();
        let (lists, schemas): (Vec<_>, Vec<_>) = members.partition(|it| it.1.as_array().is_some());
        let required = Operand::NamesByName(names_by_name(lists.into_iter())?);
        node.put("dependentRequired", required);
        node.put("dependentSchemas", self.schemas_by_name(at, schemas.into_iter()));
        Some(())
    }

    fn schemas_by_name(
        &mut self,
        at: Location<'a>,
        members: impl Iterator<Item = &'a (String, Json)>,
    ) -> Operand {
        let ids = members.map(|(name, schema)| (name.clone(), self.child(at, schema)));
        Operand::SchemasByName(ids.collect())
    }

    fn child(&mut self, parent: Location<'a>, json: &'a Json) -> NodeKey {
        self.id(self.resolver.child(parent, json))
    }

    fn id(&mut self, at: Location<'a>) -> NodeKey {
        *self.ids.entry(at.json).or_insert_with(|| {
            self.locations.push(at);
            self.locations.len() - 1
        })
    }
}

fn names(json: &Json) -> Option<BTreeSet<String>> {
    let names = json.as_array()?.iter();
    names.map(|name| name.as_str().map(str::to_owned)).collect()
}

fn names_by_name<'a>(
    members: impl Iterator<Item = &'a (String, Json)>,
) -> Option<BTreeMap<String, BTreeSet<String>>> {
    members.map(|(name, list)| Some((name.clone(), names(list)?))).collect()
}
