//! The text of an [`AvroModel`], byte for byte as Java prints it.
//!
//! The text is a schema's identity, and its MD5 is the GUID in records. A named type is defined where it is first used.

use super::bounds::too_deep;
use super::defaults::DefaultsChecker;
use super::model::{
    AvroField, AvroKind, AvroModel, AvroType, FullName, NamedBody, NamedType, Properties,
};
use super::number;
use crate::json::{DEPTH_MAX, Json};
use crate::source::Result;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PrintForm {
    /// The root of a reference is only named. Its inner types are inlined if the schema uses them.
    Stored,
    Normalized,
    /// All references are inlined.
    Resolved,
}

struct AvroPrinter<'a> {
    definitions: &'a [NamedType],
    form: PrintForm,
    /// For each definition, whether it is already defined, so that its name is enough.
    is_known: Vec<bool>,
    defaults: DefaultsChecker<'a>,
}

/// The members of a JSON object that is being built.
#[derive(Default)]
struct ObjectBuilder(Vec<(String, Json)>);

/// Prints the schema. Fails only if the types nest too deep.
pub(super) fn print(model: &AvroModel, form: PrintForm) -> Result<String> {
    let definitions = &model.definitions;
    let mut is_known = vec![false; definitions.len()];
    for index in &model.referenced {
        is_known[*index] = form != PrintForm::Resolved;
    }
    let mut printer =
        AvroPrinter { definitions, form, is_known, defaults: DefaultsChecker::new(definitions) };
    Ok(printer.ty(&model.root, "", 0)?.to_string())
}

impl AvroPrinter<'_> {
    fn ty(&mut self, ty: &AvroType, namespace: &str, depth: usize) -> Result<Json> {
        if DEPTH_MAX < depth {
            return Err(too_deep());
        }
        let keyword = ty.kind.keyword(self.definitions);
        let mut object = ObjectBuilder::default();
        object.add("type", string(keyword));
        match &ty.kind {
            AvroKind::Named(index) => return self.named(*index, namespace, depth),
            AvroKind::Union(branches) => {
                let mut printed = Vec::new();
                for branch in branches {
                    printed.push(self.ty(branch, namespace, depth + 1)?);
                }
                return Ok(Json::Array(printed));
            }
            AvroKind::Array(item) => object.add("items", self.ty(item, namespace, depth + 1)?),
            AvroKind::Map(item) => object.add("values", self.ty(item, namespace, depth + 1)?),
            _ if ty.properties.is_empty() => return Ok(string(keyword)),
            _ => {}
        }
        object.0.extend(self.properties(&ty.properties, keyword));
        Ok(Json::Object(object.0))
    }

    fn named(&mut self, index: usize, enclosing: &str, depth: usize) -> Result<Json> {
        let NamedType { name, doc, aliases, properties, body } = &self.definitions[index];
        if std::mem::replace(&mut self.is_known[index], true) {
            return Ok(string(name.within(enclosing)));
        }
        let keyword = match body {
            NamedBody::Record { is_error: true, .. } => "error",
            _ => AvroKind::Named(index).keyword(self.definitions),
        };
        let namespace = name.namespace();
        let doc =
            doc.as_deref().filter(|doc| !doc.is_empty() || self.form != PrintForm::Normalized);

        let mut object = ObjectBuilder::default();
        object.add("type", string(keyword));
        object.add("name", string(name.short()));
        object.add("namespace", (namespace != enclosing).then(|| string(namespace)));
        object.add("doc", doc.map(string));
        match body {
            NamedBody::Record { fields, .. } => {
                let mut printed = Vec::new();
                for field in fields {
                    let ty = self.ty(&field.ty, namespace, depth + 1)?;
                    printed.push(self.field(field, ty));
                }
                object.add("fields", Json::Array(printed));
            }
            NamedBody::Enum { symbols, default } => {
                object.add(
                    "symbols",
                    Json::Array(symbols.iter().map(|symbol| string(symbol)).collect()),
                );
                object.add("default", default.as_deref().map(string));
            }
            NamedBody::Fixed { size } => object.add("size", Json::Number(size.to_string())),
        }
        object.0.extend(self.properties(properties, keyword));
        object.add("aliases", self.aliases(aliases, |alias| type_alias(alias, namespace)));
        Ok(Json::Object(object.0))
    }

    fn field(&mut self, field: &AvroField, ty: Json) -> Json {
        let default = field.default.as_ref().map(|default| match self.form {
            PrintForm::Normalized => self.defaults.normalize(&default.sorted(), &field.ty),
            PrintForm::Stored | PrintForm::Resolved => default.clone(),
        });
        let mut object = ObjectBuilder::default();
        object.add("name", string(&field.name));
        object.add("type", ty);
        object.add("doc", field.doc.as_deref().map(string));
        object.add("default", default);
        object.add("order", field.order.map(string));
        object.add("aliases", self.aliases(&field.aliases, |alias| string(alias)));
        object.0.extend(self.properties(&field.properties, "field"));
        Json::Object(object.0)
    }

    fn aliases<T: Ord>(&self, aliases: &[T], print: impl Fn(&T) -> Json) -> Option<Json> {
        let mut aliases: Vec<_> = aliases.iter().collect();
        if self.form == PrintForm::Normalized {
            aliases.sort();
        }
        (!aliases.is_empty()).then(|| Json::Array(aliases.into_iter().map(print).collect()))
    }

    fn properties(&self, properties: &Properties, keyword: &str) -> Properties {
        if self.form != PrintForm::Normalized {
            return properties.clone();
        }
        let leading = logical_keys(properties, keyword);
        let mut sorted: Properties =
            properties.iter().map(|(key, value)| (key.clone(), value.sorted())).collect();
        sorted.sort_by_cached_key(|(key, _)| (!leading.contains(&key.as_str()), key.clone()));
        sorted
    }
}

impl ObjectBuilder {
    fn add(&mut self, key: &str, value: impl Into<Option<Json>>) {
        self.0.extend(value.into().map(|value| (key.to_owned(), value)));
    }
}

/// Returns the keys of a logical type that Java knows. Confluent's normal form has them before the other properties.
fn logical_keys(properties: &Properties, keyword: &str) -> &'static [&'static str] {
    let get =
        |wanted: &str| properties.iter().find(|(key, _)| key == wanted).map(|(_, value)| value);
    match (keyword, get("logicalType").and_then(Json::as_str).unwrap_or("")) {
        ("bytes" | "fixed", "decimal") => match get("scale").and_then(number::integer::<i32>) {
            None | Some(0) => &["logicalType", "precision"],
            Some(_) => &["logicalType", "precision", "scale"],
        },
        ("bytes", "big-decimal")
        | ("fixed", "duration")
        | ("string" | "fixed", "uuid")
        | ("int", "date" | "time-millis")
        | ("long", "time-micros" | "timestamp-millis" | "timestamp-micros" | "timestamp-nanos")
        | ("long", "local-timestamp-millis" | "local-timestamp-micros" | "local-timestamp-nanos") => {
            &["logicalType"]
        }
        _ => &[],
    }
}

fn type_alias(alias: &FullName, namespace: &str) -> Json {
    if alias.namespace().is_empty() && !namespace.is_empty() {
        // The leading dot is kept, although Java drops it. Without it, the alias would move into the type's namespace when parsed again.
        return Json::String(format!(".{}", alias.full()));
    }
    string(alias.within(namespace))
}

fn string(text: &str) -> Json {
    Json::String(text.to_owned())
}
