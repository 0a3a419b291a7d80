//! Writes a graph as one document of draft 2020-12, for the library to compile.
//!
//! Every subschema that has subschemas becomes a definition. The library compiles definitions from
//! a queue, and nested schemas on the stack.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::metered::to_value;
use crate::{
    json::Json,
    json_schema::graph::{Graph, Id, Node, Operand, Type},
    source::Invalid,
};

pub(super) fn document(graph: &Graph) -> Result<Value, Invalid> {
    let mut writer = Writer {
        nodes: graph.nodes(),
        defined: vec![false; graph.nodes().len()],
        pending: Vec::new(),
    };
    let mut document = writer.reference(0);
    let mut definitions = Map::new();
    while let Some(id) = writer.pending.pop() {
        definitions.insert(id.to_string(), writer.schema(id)?);
    }
    document["$defs"] = definitions.into();
    Ok(document)
}

struct Writer<'a> {
    nodes: &'a [Node],
    defined: Vec<bool>,
    pending: Vec<Id>,
}

impl Writer<'_> {
    fn schema(&mut self, id: Id) -> Result<Value, Invalid> {
        let node = &self.nodes[id];
        // `type` makes every subschema look at the value, which is what the meter counts.
        let mut schema = json!({ "type": Type::ALL.map(Type::name) });
        let mut all_of = Vec::new();
        if node.literal == Some(false) {
            schema["not"] = json!({ "title": "is not allowed" });
        }
        for (keyword, operand) in &node.keywords {
            let value = self.operand(operand)?;
            match (*keyword, value) {
                ("allOf", Value::Array(branches)) => all_of.extend(branches),
                (_, value) if matches!(operand, Operand::Reference(_)) => all_of.push(value),
                ("enum" | "const", values) => {
                    let reason = Invalid::new(format_args!("is not one of {values}"));
                    all_of.push(summarized("enum", values, &reason.to_string()));
                }
                ("anyOf", branches) => {
                    all_of.push(summarized(keyword, branches, "fits no branch of anyOf"));
                }
                ("oneOf", branches) => {
                    let reason = "does not fit exactly one branch of oneOf";
                    all_of.push(summarized(keyword, branches, reason));
                }
                ("additionalItems", value) if node.get("prefixItems").is_some() => {
                    schema["items"] = value;
                }
                ("additionalItems", _) => {}
                ("prefixItems", Value::Array(items)) if items.is_empty() => {}
                // This format would compile each such string of a payload.
                ("format", value) if value == "regex" => {}
                (_, value) => schema[keyword] = value,
            }
        }
        if !all_of.is_empty() {
            schema["allOf"] = all_of.into();
        }
        Ok(schema)
    }

    fn operand(&mut self, operand: &Operand) -> Result<Value, Invalid> {
        Ok(match operand {
            Operand::Scalar(json) => to_value(json),
            Operand::Types(types) => types.iter().map(|it| it.name()).collect(),
            Operand::Names(names) => json!(names),
            Operand::NamesByName(lists) => json!(lists),
            Operand::Values(texts) => {
                let values = texts.iter().map(|text| Ok(to_value(&Json::parse(text)?)));
                values.collect::<Result<_, Invalid>>()?
            }
            Operand::Reference(id) => self.reference(*id),
            // The library has better messages for `"additionalProperties": false`.
            Operand::Schema(id) if self.nodes[*id].literal == Some(false) => false.into(),
            Operand::Schema(id) => self.subschema(*id)?,
            Operand::Schemas(ids) => {
                let schemas = ids.iter().map(|id| self.subschema(*id));
                schemas.collect::<Result<_, _>>()?
            }
            Operand::SchemasByName(ids) => self.subschemas(ids)?,
        })
    }

    fn subschemas(&mut self, ids: &BTreeMap<String, Id>) -> Result<Value, Invalid> {
        let schemas = ids
            .iter()
            .map(|(name, id)| Ok((name, self.subschema(*id)?)));
        schemas.collect()
    }

    fn subschema(&mut self, id: Id) -> Result<Value, Invalid> {
        let mut keywords = self.nodes[id].keywords.iter();
        if keywords.all(|(_, operand)| operand.edges().is_empty()) {
            self.schema(id)
        } else {
            Ok(self.reference(id))
        }
    }

    fn reference(&mut self, id: Id) -> Value {
        if !std::mem::replace(&mut self.defined[id], true) {
            self.pending.push(id);
        }
        json!({ "$ref": format!("#/$defs/{id}") })
    }
}

/// A keyword that fails with a short `reason`. The library's own error would copy all values of an
/// enum, or hold the errors of all branches, which is exponential in a recursive schema.
fn summarized(keyword: &str, list: Value, reason: &str) -> Value {
    let mut condition = json!({});
    match list.as_array() {
        Some(list) if list.is_empty() => condition = false.into(),
        _ => condition[keyword] = list,
    }
    let mut schema = json!({ "else": { "not": { "title": reason } } });
    schema["if"] = condition;
    schema
}
