//! The parser of a schema's text, which builds an [`AvroModel`].
//!
//! As in Java, the text may have comments, a name may be used before its definition, and a `doc` or `namespace` that is no string
//! counts as absent.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::hash::Hash;

use super::model::{
    AvroField, AvroKind, AvroModel, AvroType, FullName, NamedBody, NamedType, Properties,
};
use super::{defaults, number};
use crate::json::{Json, Quoted};
use crate::source::{InvalidInput, Result, SchemaSource, spend};

/// The most bytes of all full names, counted at each use. Every short name repeats its namespace, so the text's size is no bound.
pub(super) const NAMES_SIZE_MAX: u64 = 16 << 20;

/// The keys that are no properties, even on a type that has no use for them.
const TYPE_KEYS: [&str; 10] =
    ["type", "name", "namespace", "doc", "aliases", "fields", "symbols", "size", "items", "values"];
const FIELD_KEYS: [&str; 6] = ["name", "type", "doc", "default", "order", "aliases"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ParseChecks {
    All,
    /// Neither the characters of names nor the types of defaults are checked.
    Structure,
}

struct AvroParser {
    checks: ParseChecks,
    definitions: Vec<NamedType>,
    indexes: HashMap<FullName, usize>,
    /// The definitions that are only placeholders: their name was used, and no definition has begun.
    undefined: BTreeSet<usize>,
    /// The definitions before this index come from earlier texts.
    first_own: usize,
    names_size_left: u64,
}

pub(super) fn parse(
    text: &str,
    references: &[SchemaSource<'_>],
    checks: ParseChecks,
) -> Result<AvroModel> {
    let mut parser = AvroParser {
        // References get the lenient checks, because they are registered already.
        checks: ParseChecks::Structure,
        definitions: Vec::new(),
        indexes: HashMap::new(),
        undefined: BTreeSet::new(),
        first_own: 0,
        names_size_left: NAMES_SIZE_MAX,
    };
    let mut referenced = Vec::new();
    for SchemaSource { name, text } in references {
        let root = parser.text(text).map_err(|why| {
            InvalidInput::new(format_args!("in the reference {}: {why}", Quoted(name)))
        })?;
        if let AvroKind::Named(index) = root.kind {
            referenced.push(index);
        }
    }
    parser.checks = checks;
    let root = parser.text(text)?;
    if checks == ParseChecks::All {
        defaults::check(&parser.definitions, parser.first_own)?;
    }
    Ok(AvroModel { root, definitions: parser.definitions, referenced })
}

impl AvroParser {
    fn text(&mut self, text: &str) -> Result<AvroType> {
        self.first_own = self.definitions.len();
        let root = self.ty(&Json::parse(&without_comments(text))?, "")?;
        match self.undefined.first() {
            Some(index) => Err(invalid("undefined type", self.definitions[*index].name.full())),
            None => Ok(root),
        }
    }

    /// Parses a type. It recurses as deep as the JSON nests, which is bounded.
    fn ty(&mut self, json: &Json, namespace: &str) -> Result<AvroType> {
        let keyword = match json {
            Json::String(name) => return self.by_name(name, namespace).map(AvroType::from),
            Json::Array(branches) => return self.union(branches, namespace).map(AvroType::from),
            Json::Object(_) => required(json, "type", "a string", Json::as_str)?,
            _ => return Err(InvalidInput::new(format_args!("not a type: {json}"))),
        };
        let mut inner =
            |key| self.ty(required(json, key, "a type", Some)?, namespace).map(Box::new);
        let kind = match keyword {
            "array" => AvroKind::Array(inner("items")?),
            "map" => AvroKind::Map(inner("values")?),
            "record" | "error" | "enum" | "fixed" => self.define(json, keyword, namespace)?,
            name => self.by_name(name, namespace)?,
        };
        Ok(match kind {
            AvroKind::Named(_) => kind.into(),
            _ => AvroType { kind, properties: properties(json, &TYPE_KEYS) },
        })
    }

    fn by_name(&mut self, name: &str, namespace: &str) -> Result<AvroKind> {
        if let Some(primitive) = AvroKind::primitive(name) {
            return Ok(primitive);
        }
        // Java takes a leading dot for the empty namespace in a definition, but not in a use.
        if name.starts_with('.') {
            return Err(invalid("undefined type", name));
        }
        let qualified = self.qualify(name, namespace)?;
        // A short name also finds a type without a namespace.
        let known =
            self.indexes.get(&qualified).or_else(|| self.indexes.get(&FullName::new(name, "")));
        Ok(AvroKind::Named(known.copied().unwrap_or_else(|| self.declare(&qualified))))
    }

    fn union(&mut self, branches: &[Json], namespace: &str) -> Result<AvroKind> {
        if branches.iter().any(|branch| branch.as_array().is_some()) {
            return Err(InvalidInput::new("a union cannot be the branch of a union"));
        }
        let branches = branches.iter().map(|branch| self.ty(branch, namespace));
        let branches = branches.collect::<Result<Vec<_>, _>>()?;
        let labels = branches.iter().map(|branch| branch.kind.label(&self.definitions));
        check_distinct(labels, "duplicate in a union")?;
        Ok(AvroKind::Union(branches))
    }

    fn define(&mut self, json: &Json, keyword: &str, enclosing: &str) -> Result<AvroKind> {
        let namespace = optional(json, "namespace").unwrap_or(enclosing);
        let name =
            self.checked_name(required(json, "name", "a string", Json::as_str)?, namespace)?;
        if AvroKind::primitive(name.full()).is_some() {
            return Err(invalid("a type cannot have the name of a primitive", name.full()));
        }
        let index = self.indexes.get(&name).copied().unwrap_or_else(|| self.declare(&name));
        let is_new = self.undefined.remove(&index);

        let mut properties = properties(json, &TYPE_KEYS);
        let body = match keyword {
            "enum" => {
                properties.retain(|(key, _)| key != "default");
                self.enumeration(json)?
            }
            "fixed" => {
                let size = |json| usize::try_from(number::integer::<i32>(json)?).ok();
                NamedBody::Fixed { size: required(json, "size", "a size", size)? }
            }
            _ => NamedBody::Record {
                fields: self.fields(json, name.namespace())?,
                is_error: keyword == "error",
            },
        };
        let namespace = name.namespace();
        let aliases = aliases(json)?.into_iter().map(|alias| self.checked_name(alias, namespace));
        let definition = NamedType {
            aliases: distinct(aliases.collect::<Result<_, _>>()?),
            doc: optional(json, "doc").map(str::to_owned),
            name,
            properties,
            body,
        };

        // Equal definitions may repeat: Java allows that for an enum or a fixed, and the printer inlines a reference's inner types.
        let may_repeat = index < self.first_own || matches!(keyword, "enum" | "fixed");
        if is_new {
            self.definitions[index] = definition;
        } else if !may_repeat || self.definitions[index] != definition {
            return Err(invalid("cannot redefine", definition.name.full()));
        }
        Ok(AvroKind::Named(index))
    }

    fn enumeration(&self, json: &Json) -> Result<NamedBody> {
        let symbols = required(json, "symbols", "an array of strings", strings)?;
        symbols.iter().try_for_each(|symbol| self.check_identifier(symbol))?;
        check_distinct(symbols.iter().copied(), "duplicate symbol")?;
        let default = optional(json, "default");
        if let Some(default) = default.filter(|default| !symbols.contains(default)) {
            return Err(invalid("the enum's default is none of its symbols", default));
        }
        Ok(NamedBody::Enum {
            symbols: symbols.into_iter().map(str::to_owned).collect(),
            default: default.map(str::to_owned),
        })
    }

    fn fields(&mut self, record: &Json, namespace: &str) -> Result<Vec<AvroField>> {
        let mut fields = Vec::new();
        for field in required(record, "fields", "an array", Json::as_array)? {
            fields.push(self.field(field, namespace)?);
        }
        check_distinct(fields.iter().map(|field| &*field.name), "duplicate field")?;
        Ok(fields)
    }

    fn field(&mut self, json: &Json, namespace: &str) -> Result<AvroField> {
        let name = required(json, "name", "a string", Json::as_str)?;
        self.check_identifier(name)?;
        let ty = self.ty(required(json, "type", "a type", Some)?, namespace)?;
        Ok(AvroField {
            name: name.to_owned(),
            doc: optional(json, "doc").map(str::to_owned),
            default: json.get("default").map(|default| defaults::parse(default, &ty)),
            order: order(json)?,
            aliases: distinct(aliases(json)?).into_iter().map(str::to_owned).collect(),
            properties: properties(json, &FIELD_KEYS),
            ty,
        })
    }

    /// Gives a new name its index, with a placeholder.
    fn declare(&mut self, name: &FullName) -> usize {
        let index = self.definitions.len();
        self.definitions.push(NamedType {
            name: name.clone(),
            doc: None,
            aliases: Vec::new(),
            properties: Vec::new(),
            body: NamedBody::Record { fields: Vec::new(), is_error: false },
        });
        self.indexes.insert(name.clone(), index);
        self.undefined.insert(index);
        index
    }

    fn qualify(&mut self, name: &str, namespace: &str) -> Result<FullName> {
        let name = FullName::new(name, namespace);
        if !spend(&mut self.names_size_left, name.full().len()) {
            return Err(InvalidInput::new(format_args!(
                "the schema's full names have more than {NAMES_SIZE_MAX} bytes together"
            )));
        }
        Ok(name)
    }

    fn checked_name(&mut self, name: &str, namespace: &str) -> Result<FullName> {
        let name = self.qualify(name, namespace)?;
        name.full().split('.').try_for_each(|part| self.check_identifier(part))?;
        Ok(name)
    }

    /// The specification allows only ASCII. Java allows the letters and digits of Unicode.
    fn check_identifier(&self, name: &str) -> Result<()> {
        let is_legal = name.starts_with(|c: char| c.is_alphabetic() || c == '_')
            && name.chars().all(|c| c.is_alphanumeric() || c == '_');
        if is_legal || self.checks == ParseChecks::Structure {
            return Ok(());
        }
        Err(invalid("a name is a letter or _, then letters, digits and _", name))
    }
}

/// Blanks `//` and `/* */` comments, so that lines and columns stay the same.
fn without_comments(text: &str) -> String {
    let mut blanked = String::with_capacity(text.len());
    let mut rest = text;
    let mut is_in_string = false;
    while let Some(at) = rest.find(['"', '\\', '/']) {
        blanked.push_str(&rest[..at]);
        rest = &rest[at..];
        let (size, is_comment) = match rest.as_bytes() {
            [b'\\', b'"' | b'\\', ..] => (2, false),
            [b'/', b'/', ..] if !is_in_string => {
                (rest.find(['\n', '\r']).unwrap_or(rest.len()), true)
            }
            [b'/', b'*', ..] if !is_in_string => match rest[2..].find("*/") {
                Some(size) => (size + 4, true),
                None => break,
            },
            _ => (1, false),
        };
        let token;
        (token, rest) = rest.split_at(size);
        is_in_string ^= token == "\"";
        blanked.extend(token.chars().map(|c| if is_comment && c != '\n' { ' ' } else { c }));
    }
    blanked + rest
}

fn required<'a, T>(
    object: &'a Json,
    key: &str,
    expected: &str,
    convert: impl FnOnce(&'a Json) -> Option<T>,
) -> Result<T> {
    let value = object.get(key).and_then(convert);
    value.ok_or_else(|| InvalidInput::new(format_args!("\"{key}\" must be {expected} in {object}")))
}

fn optional<'a>(object: &'a Json, key: &str) -> Option<&'a str> {
    object.get(key)?.as_str()
}

fn strings(json: &Json) -> Option<Vec<&str>> {
    json.as_array()?.iter().map(Json::as_str).collect()
}

fn aliases(object: &Json) -> Result<Vec<&str>> {
    match object.get("aliases") {
        Some(_) => required(object, "aliases", "an array of strings", strings),
        None => Ok(Vec::new()),
    }
}

fn order(field: &Json) -> Result<Option<&'static str>> {
    if field.get("order").is_none() {
        return Ok(None);
    }
    let order = required(field, "order", "ascending, descending or ignore", |order| {
        let order = order.as_str()?;
        ["ascending", "descending", "ignore"]
            .into_iter()
            .find(|known| known.eq_ignore_ascii_case(order))
    })?;
    Ok((order != "ascending").then_some(order))
}

fn properties(object: &Json, standard_keys: &[&str]) -> Properties {
    let members = object.as_object().unwrap_or_default().iter();
    members
        .filter(|(key, _)| !standard_keys.contains(&key.as_str()))
        .map(|(key, value)| (key.clone(), number::respelled(value)))
        .collect()
}

/// Keeps the first of equal items.
fn distinct<T: Clone + Eq + Hash>(mut items: Vec<T>) -> Vec<T> {
    let mut seen = HashSet::new();
    items.retain(|item| seen.insert(item.clone()));
    items
}

fn check_distinct<'a>(mut names: impl Iterator<Item = &'a str>, reason: &str) -> Result<()> {
    let mut seen = HashSet::new();
    names.find(|name| !seen.insert(*name)).map_or(Ok(()), |name| Err(invalid(reason, name)))
}

fn invalid(reason: &str, name: &str) -> InvalidInput {
    InvalidInput::new(format_args!("{reason}: {}", Quoted(name)))
}
