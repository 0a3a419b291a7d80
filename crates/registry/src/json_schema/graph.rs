//! A schema and its references as a graph of subschemas, in the keywords of draft 2020-12.
//!
//! One keyword is older: `additionalItems` is the schema of the items after `prefixItems`, and
//! `items` occurs only without `prefixItems`. The graph may have cycles and long paths, so no code
//! may recurse over it without a bound.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    ops::Deref,
};

use get_size2::GetSize;

use super::{
    pattern,
    resolver::{Draft, Location, Resolver},
};
use crate::{
    json::Json,
    source::{Invalid, Source},
};

/// The subschemas that are reachable from the root, which is the first.
#[derive(Debug, GetSize)]
pub(super) struct Graph(Vec<Node>);

/// An index into a [`Graph`].
pub(super) type Id = usize;

/// A node with its graph, so that its edges can be followed.
#[derive(Clone, Copy)]
pub(super) struct Subschema<'a> {
    graph: &'a Graph,
    pub(super) id: Id,
}

#[derive(Debug, GetSize)]
pub(super) struct Node {
    /// Set for the schemas `true` and `false`.
    pub(super) literal: Option<bool>,
    pub(super) has_default: bool,
    /// Whether `connect.type` is `bytes`.
    pub(super) is_connect_bytes: bool,
    /// Decides what `format` means.
    #[get_size(ignore)]
    pub(super) format_draft: Draft,
    /// The keywords that constrain a value.
    pub(super) keywords: Vec<(&'static str, Operand)>,
}

#[derive(Debug, GetSize)]
pub(super) enum Operand {
    /// A number, a string or a boolean.
    Scalar(Json),
    Types(BTreeSet<Type>),
    Names(BTreeSet<String>),
    NamesByName(BTreeMap<String, BTreeSet<String>>),
    /// Printed with sorted keys, so that equal values have equal text.
    Values(BTreeSet<String>),
    Reference(Id),
    Schema(Id),
    Schemas(Vec<Id>),
    SchemasByName(BTreeMap<String, Id>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, GetSize)]
pub(super) enum Type {
    Null,
    Boolean,
    Integer,
    Number,
    String,
    Array,
    Object,
}

/// The form that a keyword's value must have.
#[derive(Clone, Copy)]
enum Syntax {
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
const KEYWORDS: [(&str, Draft, Syntax, Option<Type>); 42] = [
    ("type",                  Draft::Four,   Syntax::Types,            None),
    ("enum",                  Draft::Four,   Syntax::Values,           None),
    ("const",                 Draft::Six,    Syntax::Value,            None),
    ("format",                Draft::Four,   Syntax::Text,             None),
    ("$ref",                  Draft::Four,   Syntax::Reference,        None),
    ("$dynamicRef",           Draft::Modern, Syntax::DynamicReference, None),
    ("$recursiveRef",         Draft::Modern, Syntax::DynamicReference, None),
    ("allOf",                 Draft::Four,   Syntax::Schemas,          None),
    ("anyOf",                 Draft::Four,   Syntax::Schemas,          None),
    ("oneOf",                 Draft::Four,   Syntax::Schemas,          None),
    ("not",                   Draft::Four,   Syntax::Schema,           None),
    ("if",                    Draft::Seven,  Syntax::Schema,           None),
    ("then",                  Draft::Seven,  Syntax::Schema,           None),
    ("else",                  Draft::Seven,  Syntax::Schema,           None),
    ("minimum",               Draft::Four,   Syntax::Number,           Some(Type::Number)),
    ("maximum",               Draft::Four,   Syntax::Number,           Some(Type::Number)),
    ("exclusiveMinimum",      Draft::Four,   Syntax::Number,           Some(Type::Number)),
    ("exclusiveMaximum",      Draft::Four,   Syntax::Number,           Some(Type::Number)),
    ("multipleOf",            Draft::Four,   Syntax::Divisor,          Some(Type::Number)),
    ("minLength",             Draft::Four,   Syntax::Count,            Some(Type::String)),
    ("maxLength",             Draft::Four,   Syntax::Count,            Some(Type::String)),
    ("pattern",               Draft::Four,   Syntax::Pattern,          Some(Type::String)),
    ("items",                 Draft::Four,   Syntax::Schema,           Some(Type::Array)),
    ("prefixItems",           Draft::Modern, Syntax::Schemas,          Some(Type::Array)),
    ("additionalItems",       Draft::Four,   Syntax::Schema,           Some(Type::Array)),
    ("unevaluatedItems",      Draft::Modern, Syntax::Schema,           Some(Type::Array)),
    ("minItems",              Draft::Four,   Syntax::Count,            Some(Type::Array)),
    ("maxItems",              Draft::Four,   Syntax::Count,            Some(Type::Array)),
    ("uniqueItems",           Draft::Four,   Syntax::Flag,             Some(Type::Array)),
    ("contains",              Draft::Six,    Syntax::Schema,           Some(Type::Array)),
    ("minContains",           Draft::Modern, Syntax::Count,            Some(Type::Array)),
    ("maxContains",           Draft::Modern, Syntax::Count,            Some(Type::Array)),
    ("properties",            Draft::Four,   Syntax::SchemasByName,    Some(Type::Object)),
    ("patternProperties",     Draft::Four,   Syntax::SchemasByPattern, Some(Type::Object)),
    ("additionalProperties",  Draft::Four,   Syntax::Schema,           Some(Type::Object)),
    ("unevaluatedProperties", Draft::Modern, Syntax::Schema,           Some(Type::Object)),
    ("propertyNames",         Draft::Six,    Syntax::Schema,           Some(Type::Object)),
    ("required",              Draft::Four,   Syntax::Names,            Some(Type::Object)),
    ("minProperties",         Draft::Four,   Syntax::Count,            Some(Type::Object)),
    ("maxProperties",         Draft::Four,   Syntax::Count,            Some(Type::Object)),
    ("dependentRequired",     Draft::Modern, Syntax::NamesByName,      Some(Type::Object)),
    ("dependentSchemas",      Draft::Modern, Syntax::SchemasByName,    Some(Type::Object)),
];

impl Graph {
    pub(super) fn new(document: &Json, references: &[Source<'_>]) -> Result<Graph, Invalid> {
        let mut parsed = Vec::new();
        for Source { name, text } in references {
            let named = |error| Invalid::new(format_args!("reference {name:?}: {error}"));
            parsed.push((*name, Json::parse(text).map_err(named)?));
        }
        let mut reader = Reader {
            resolver: Resolver::new(document, &parsed),
            ids: HashMap::new(),
            locations: Vec::new(),
        };
        reader.id(reader.resolver.root());
        let mut nodes = Vec::new();
        while let Some(&at) = reader.locations.get(nodes.len()) {
            nodes.push(reader.node(at)?);
        }
        Ok(Graph(nodes))
    }

    pub(super) fn root(&self) -> Subschema<'_> {
        Subschema { graph: self, id: 0 }
    }

    pub(super) fn nodes(&self) -> &[Node] {
        &self.0
    }

    /// In bytes.
    pub(super) fn memory(&self) -> usize {
        /// A B-tree of names has room for eleven, and `get_size` counts only those that it has.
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
    pub(super) fn at(self, id: Id) -> Subschema<'a> {
        Subschema { id, ..self }
    }

    pub(super) fn node(self) -> &'a Node {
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

    pub(super) fn list(self, keyword: &str) -> &'a [Id] {
        match self.operand(keyword) {
            Some(Operand::Schemas(ids)) => ids,
            _ => &[],
        }
    }

    pub(super) fn map(self, keyword: &str) -> &'a BTreeMap<String, Id> {
        match self.operand(keyword) {
            Some(Operand::SchemasByName(ids)) => ids,
            _ => const { &BTreeMap::new() },
        }
    }

    /// The names of `required`, or the values of `enum` or `const`.
    pub(super) fn set(self, keyword: &str) -> &'a BTreeSet<String> {
        match self.operand(keyword) {
            Some(Operand::Names(set) | Operand::Values(set)) => set,
            _ => const { &BTreeSet::new() },
        }
    }
}

impl Deref for Subschema<'_> {
    type Target = Node;

    fn deref(&self) -> &Node {
        self.node()
    }
}

impl Node {
    pub(super) fn get(&self, keyword: &str) -> Option<&Operand> {
        let found = self.keywords.iter().find(|(name, _)| *name == keyword);
        found.map(|(_, operand)| operand)
    }

    pub(super) fn allows_all(&self) -> bool {
        self.keywords.is_empty() && self.literal != Some(false)
    }

    /// The declared types. Without `type`, those that the keywords are about.
    pub(super) fn types(&self) -> BTreeSet<Type> {
        if let Some(Operand::Types(types)) = self.get("type") {
            return types.clone();
        }
        let rows = self.keywords.iter().filter_map(|(name, _)| row(name));
        rows.filter_map(|(.., constrained)| constrained).collect()
    }

    /// If a keyword has two spellings, such as `dependencies` and its successors, the last one holds.
    fn put(&mut self, keyword: &'static str, operand: Operand) {
        self.keywords.retain(|(name, _)| *name != keyword);
        self.keywords.push((keyword, operand));
    }
}

impl Operand {
    pub(super) fn edges(&self) -> Vec<Id> {
        match self {
            Operand::Reference(id) | Operand::Schema(id) => vec![*id],
            Operand::Schemas(ids) => ids.clone(),
            Operand::SchemasByName(ids) => ids.values().copied().collect(),
            _ => Vec::new(),
        }
    }
}

impl Type {
    pub(super) const ALL: [Type; 7] = [
        Type::Null,
        Type::Boolean,
        Type::Integer,
        Type::Number,
        Type::String,
        Type::Array,
        Type::Object,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Type::Null => "null",
            Type::Boolean => "boolean",
            Type::Integer => "integer",
            Type::Number => "number",
            Type::String => "string",
            Type::Array => "array",
            Type::Object => "object",
        }
    }

    fn parse(name: &Json) -> Option<Type> {
        let name = name.as_str()?;
        Type::ALL.into_iter().find(|it| it.name() == name)
    }
}

fn row(keyword: &str) -> Option<(&'static str, Draft, Syntax, Option<Type>)> {
    KEYWORDS.iter().find(|row| row.0 == keyword).copied()
}

/// Numbers subschemas as it meets them, and reads each later, without recursion.
struct Reader<'a> {
    resolver: Resolver<'a>,
    ids: HashMap<*const Json, Id>,
    locations: Vec<Location<'a>>,
}

impl<'a> Reader<'a> {
    fn node(&mut self, at: Location<'a>) -> Result<Node, Invalid> {
        let mut node = Node {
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
            Invalid::new(format_args!("a schema is an object or a boolean, not {json}"))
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
        node: &mut Node,
        at: Location<'a>,
        name: &str,
        value: &'a Json,
    ) -> Result<(), Invalid> {
        let draft = self.resolver.draft(at);
        let invalid = || Invalid::new(format_args!("{name:?} cannot be {value}"));
        let has_prefix = || draft == Draft::Modern && at.json.get("prefixItems").is_some();
        let (keyword, syntax, value) = match (name, value) {
            ("title" | "description", _) => return value.as_str().map(drop).ok_or_else(invalid),
            ("dependencies", _) => return self.dependencies(node, at, value).ok_or_else(invalid),
            // The modern drafts make `format` an annotation.
            ("format", _) if draft == Draft::Modern => return Ok(()),
            ("items", Json::Array(_)) => ("prefixItems", Syntax::Schemas, value),
            ("items", _) if has_prefix() => ("additionalItems", Syntax::Schema, value),
            ("exclusiveMinimum" | "exclusiveMaximum", Json::Bool(on))
                if matches!(draft, Draft::Four | Draft::Unnumbered) =>
            {
                let (keyword, bound) = match name {
                    "exclusiveMinimum" => ("exclusiveMinimum", at.json.get("minimum")),
                    _ => ("exclusiveMaximum", at.json.get("maximum")),
                };
                match bound {
                    Some(bound) if *on => (keyword, Syntax::Number, bound),
                    _ => return Ok(()),
                }
            }
            _ => match row(name) {
                Some((keyword, since, syntax, _)) if since <= draft => (keyword, syntax, value),
                _ => return Ok(()),
            },
        };
        let operand = match (syntax, value) {
            (Syntax::Reference, Json::String(reference)) => {
                let target = self.resolver.resolve(at, reference)?;
                Operand::Reference(self.id(target))
            }
            (Syntax::DynamicReference, Json::String(reference)) => {
                let target = self.resolver.resolve_dynamic(at, reference)?;
                Operand::Reference(self.id(target))
            }
            _ => self.operand(at, syntax, value).ok_or_else(invalid)?,
        };
        node.put(keyword, operand);
        Ok(())
    }

    fn operand(&mut self, at: Location<'a>, syntax: Syntax, value: &'a Json) -> Option<Operand> {
        let scalar = |valid: bool| valid.then(|| Operand::Scalar(value.clone()));
        let printed = |value: &Json| value.sorted().to_string();
        let members = value.as_object().map(<[_]>::iter);
        match syntax {
            Syntax::Count => scalar(value.as_f64().is_some_and(|n| 0. <= n && n.fract() == 0.)),
            Syntax::Number => scalar(value.as_f64().is_some()),
            Syntax::Divisor => scalar(0. < value.as_f64()?),
            Syntax::Flag => scalar(value.as_bool().is_some()),
            Syntax::Text => scalar(value.as_str().is_some()),
            Syntax::Pattern => scalar(pattern::is_balanced(value.as_str()?)),
            Syntax::Types => {
                let names = value.as_array().unwrap_or(std::slice::from_ref(value));
                let types: Option<_> = names.iter().map(Type::parse).collect();
                types.filter(|_| !names.is_empty()).map(Operand::Types)
            }
            Syntax::Names => names(value).map(Operand::Names),
            Syntax::NamesByName => names_by_name(members?).map(Operand::NamesByName),
            Syntax::Value => Some(Operand::Values([printed(value)].into())),
            Syntax::Values => {
                Some(Operand::Values(value.as_array()?.iter().map(printed).collect()))
            }
            Syntax::Reference | Syntax::DynamicReference => None,
            Syntax::Schema => Some(Operand::Schema(self.child(at, value))),
            Syntax::Schemas => {
                // Equal entries share an id, so that the comparison can count them once.
                let mut known = BTreeMap::new();
                let id = |json| *known.entry(json).or_insert_with(|| self.child(at, json));
                let ids = value.as_array()?.iter().map(id);
                Some(Operand::Schemas(ids.collect()))
            }
            Syntax::SchemasByName => Some(self.schemas_by_name(at, members?)),
            Syntax::SchemasByPattern => {
                let valid = members.clone()?.all(|(key, _)| pattern::is_balanced(key));
                valid.then_some(self.schemas_by_name(at, members?))
            }
        }
    }

    fn dependencies(&mut self, node: &mut Node, at: Location<'a>, value: &'a Json) -> Option<()> {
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

    fn child(&mut self, parent: Location<'a>, json: &'a Json) -> Id {
        self.id(self.resolver.child(parent, json))
    }

    fn id(&mut self, at: Location<'a>) -> Id {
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
