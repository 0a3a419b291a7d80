//! A sample value, with every property. It follows types, enums, formats and lower bounds. It can break other keywords, such as `pattern`.

use super::graph::{NodeKey, Subschema};
use crate::json::{Json, tape::JsonType};
use crate::sample::SampleBounds;

/// A sample of each format that the empty string does not satisfy.
const FORMATS: [(&str, &str); 11] = [
    ("date", "1970-01-01"),
    ("date-time", "1970-01-01T00:00:00Z"),
    ("duration", "PT0S"),
    ("email", "name@example.com"),
    ("hostname", "example.com"),
    ("ipv4", "192.0.2.1"),
    ("ipv6", "2001:db8::1"),
    ("relative-json-pointer", "0"),
    ("time", "00:00:00Z"),
    ("uri", "https://example.com/"),
    ("uuid", "00000000-0000-0000-0000-000000000000"),
];

pub(super) fn of(root: Subschema<'_>) -> Option<Json> {
    value(root, &mut SampleBounds::new())
}

fn value(schema: Subschema<'_>, bounds: &mut SampleBounds) -> Option<Json> {
    bounds.value(Some(schema.id), |bounds| {
        if let Some(text) = schema.set("const").first().or(schema.set("enum").first()) {
            return Json::parse(&bounds.text(text)?).ok();
        }
        let mut parts = Vec::new();
        if let Some(ty) = schema.types().into_iter().max() {
            parts.push(of_type(ty, schema, bounds)?);
        }
        let targets = ["$ref", "$dynamicRef", "$recursiveRef"].map(|it| schema.child(it));
        let all = schema.list("allOf").iter().map(|id| schema.at(*id));
        for part in targets.into_iter().flatten().chain(all) {
            parts.push(value(part, bounds)?);
        }
        for branches in [schema.list("anyOf"), schema.list("oneOf")] {
            if !branches.is_empty() {
                parts.push(branch(schema, branches, bounds)?);
            }
        }
        let anything = (schema.literal != Some(false)).then_some(Json::Null);
        parts.into_iter().reduce(merged).or(anything)
    })
}

/// Returns a sample of one of the branches. Null says least about a type, so it is the last choice.
fn branch(schema: Subschema<'_>, ids: &[NodeKey], bounds: &mut SampleBounds) -> Option<Json> {
    let mut null = None;
    for id in ids {
        match value(schema.at(*id), bounds) {
            Some(Json::Null) => null = Some(Json::Null),
            Some(value) => return Some(value),
            None => bounds.spend(1)?,
        }
    }
    null
}

fn of_type(ty: JsonType, schema: Subschema<'_>, bounds: &mut SampleBounds) -> Option<Json> {
    let count = |keyword| {
        let count = schema.scalar(keyword).and_then(Json::as_i64);
        count.and_then(|it| usize::try_from(it).ok()).unwrap_or(0)
    };
    Some(match ty {
        JsonType::Null => Json::Null,
        JsonType::Boolean => Json::Bool(false),
        JsonType::Integer | JsonType::Number => {
            Json::Number(bounds.text(&number(ty, schema).to_string())?)
        }
        JsonType::String => {
            let format = schema.scalar("format").and_then(Json::as_str);
            bounds.spend(count("minLength"))?;
            Json::String(match FORMATS.iter().find(|it| Some(it.0) == format) {
                Some((_, text)) => (*text).to_owned(),
                None => "a".repeat(count("minLength")),
            })
        }
        JsonType::Array => {
            let prefix = schema.list("prefixItems").iter().map(|id| schema.at(*id));
            let rest = schema.child("items").into_iter().cycle();
            let items = prefix.chain(rest.take(count("minItems").max(1)));
            Json::Array(items.map_while(|it| value(it, bounds)).collect())
        }
        JsonType::Object => {
            let mut members = Vec::new();
            for (name, id) in schema.map("properties") {
                let name = bounds.text(name)?;
                match value(schema.at(*id), bounds) {
                    Some(value) => members.push((name, value)),
                    None if schema.set("required").contains(&name) => return None,
                    None => {}
                }
            }
            Json::Object(members)
        }
    })
}

/// Returns zero, or else a number at the bound that excludes zero.
fn number(ty: JsonType, schema: Subschema<'_>) -> f64 {
    let bound = |keyword| schema.scalar(keyword)?.as_f64().filter(|it| it.is_finite());
    let least = bound("exclusiveMinimum").map(|it| it + 1.).or(bound("minimum"));
    let most = bound("exclusiveMaximum").map(|it| it - 1.).or(bound("maximum"));
    let number = least.unwrap_or(0.).max(0.).min(most.unwrap_or(f64::MAX));
    if ty == JsonType::Integer { number.ceil() } else { number }
}

/// Returns the members of both objects, or else the first value that is not null.
fn merged(first: Json, second: Json) -> Json {
    match (first, second) {
        (Json::Object(mut members), Json::Object(mut more)) => {
            more.retain(|(name, _)| members.iter().all(|it| it.0 != *name));
            members.append(&mut more);
            Json::Object(members)
        }
        (Json::Null, second) => second,
        (first, _) => first,
    }
}
