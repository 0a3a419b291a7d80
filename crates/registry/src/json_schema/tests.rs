mod bounds;
mod formats;
mod payloads;
mod properties;
mod verdicts;

use super::{CompatibilityPolicy, JsonSchema};
use crate::source::SchemaSource;

const MODERN: &str = "'$schema':'https://json-schema.org/draft/2020-12/schema'";
const DRAFT_4: &str = "'$schema':'http://json-schema.org/draft-04/schema#'";

/// The tests write `'` for `"`, and `MODERN` or `DRAFT_4` for a `$schema`.
fn json(text: &str) -> String {
    let text = text.replace("MODERN", MODERN).replace("DRAFT_4", DRAFT_4);
    text.replace('\'', "\"")
}

fn parse(text: &str, references: &[(&str, &str)]) -> Result<JsonSchema, String> {
    let texts: Vec<_> = references.iter().map(|(_, text)| json(text)).collect();
    let sources = references.iter().zip(&texts);
    let sources: Vec<_> = sources.map(|((name, _), text)| SchemaSource { name, text }).collect();
    JsonSchema::parse(&json(text), &sources).map_err(|error| error.to_string())
}

fn schema(text: &str) -> JsonSchema {
    parse(text, &[]).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn faults(writer: &JsonSchema, reader: &JsonSchema, policy: CompatibilityPolicy) -> Vec<String> {
    let faults = reader.incompatibilities(writer, policy, &mut 2_000_000);
    faults.unwrap()
}

fn validate(schema: &JsonSchema, payload: &str) -> Result<(), String> {
    let verdict = schema.validate(json(payload).as_bytes());
    verdict.map_err(|error| error.to_string())
}

#[test]
fn printing_drops_spaces_and_normalizing_sorts_keys_but_no_array() {
    let schema =
        schema("{ 'title': 'T',\n 'required': ['b', 'a'], 'properties': {'b': {}, 'a': {}} }");
    let printed = "{'title':'T','required':['b','a'],'properties':{'b':{},'a':{}}}";
    let normalized = "{'properties':{'a':{},'b':{}},'required':['b','a'],'title':'T'}";
    assert_eq!(schema.print(), json(printed));
    assert_eq!(schema.normalized(), json(normalized));
    assert_eq!(schema.record_name(), Some("T"));
}

#[test]
fn numbers_are_printed_as_java_prints_a_big_decimal() {
    let written = "1.50,100,-0,-0.0,1e3,-12.5e2,1.0e1,1e-06,1e-07,0.00000012,0e2,1e99999999999";
    let printed = "1.50,100,0,0.0,1E+3,-1.25E+3,10,0.000001,1E-7,1.2E-7,0E+2,1e99999999999";
    let schema = schema(&format!("{{'enum':[{written}]}}"));
    assert_eq!(schema.print(), json(&format!("{{'enum':[{printed}]}}")));
}

#[test]
fn malformed_schemas_are_refused() {
    for (text, reason) in [
        ("{", "invalid JSON"),
        ("'string'", "a schema is an object or a boolean"),
        ("{'properties':{'a':1}}", "a schema is an object or a boolean"),
        ("{'type':'record'}", "'type' cannot be 'record'"),
        ("{'type':[]}", "'type' cannot be []"),
        ("{'title':1}", "'title' cannot be 1"),
        ("{'required':true}", "'required' cannot be true"),
        ("{'minLength':-1}", "'minLength' cannot be -1"),
        ("{'multipleOf':0}", "'multipleOf' cannot be 0"),
        ("{'exclusiveMinimum':true}", "'exclusiveMinimum' cannot"),
        ("{'pattern':'(a'}", "'pattern' cannot be '(a'"),
        ("{'patternProperties':{')':{}}}", "'patternProperties' cannot"),
        ("{'dependencies':{'a':[1]}}", "'dependencies' cannot"),
        ("{'$ref':1}", "'$ref' cannot be 1"),
        ("{'$ref':'#/definitions/a'}", "$ref '#/definitions/a' leads"),
        ("{'$ref':'#a'}", "$ref '#a' leads"),
        ("{'$ref':'a.json'}", "$ref 'a.json' leads"),
        ("{'$ref':'https://a.invalid/a'}", "$ref 'https://a.invalid/a'"),
        ("{'$ref':'file:///missing.json'}", "$ref 'file:///missing.json'"),
    ] {
        let error = parse(text, &[]).unwrap_err();
        assert!(error.starts_with(&json(reason)), "{text}: {error}");
    }
}

#[test]
fn what_confluent_does_not_check_is_accepted() {
    for text in [
        "{'definitions':{'unused':{'$ref':'missing','type':1}}}",
        "{'$ref':'#/x','type':1,'x':{}}",
        "{'$schema':'https://a.invalid/dialect','unknown':1,'prefixItems':1}",
        "{'$ref':'http://json-schema.org/draft-07/schema#'}",
        r"{'pattern':'[(]\\(\\p{Alpha}++'}",
    ] {
        schema(text);
    }
}

#[test]
fn a_ref_finds_its_target() {
    let references = [
        ("int.json", "{'type':'integer'}"),
        ("a b", "{'definitions':{'i':{'$ref':'int.json'},'j':{'$ref':'#/definitions/i'}}}"),
        ("named", "{'$id':'https://a.invalid/by/id','type':'integer'}"),
        ("https://a.invalid/dir/int", "{'type':'integer'}"),
    ];
    for text in [
        "{'$ref':'int.json'}",
        "{'$ref':'./int.json#'}",
        "{'$id':'urn:a:b','allOf':[{'$ref':'int.json'}]}",
        "{'$ref':'a b#/definitions/j'}",
        "{'$ref':'https://a.invalid/by/id'}",
        "{'$id':'https://a.invalid/dir/sub/root','allOf':[{'$ref':'../int'}]}",
        "{'$ref':'#/x/a~1b%20~0/1','x':{'a/b ~':[{},{'type':'integer'}]}}",
        "{'$ref':'#/$defs/i','definitions':{'i':{'type':'integer'}}}",
        "{'$ref':'#i','definitions':{'enum':{'$id':'#i','type':'integer'}}}",
        "{DRAFT_4,'$ref':'#i','definitions':{'a':{'id':'#i','type':'integer'}}}",
        "{MODERN,'$ref':'#i','$defs':{'a':{'$anchor':'i','type':'integer'}}}",
        "{'allOf':[{'$id':'inner','allOf':[{'$ref':'#/x'}],'x':{'type':'integer'}}],'x':{}}",
        "{'allOf':[{'$id':'inner','allOf':[{'$ref':'#/x'}]}],'x':{'type':'integer'}}",
        "{MODERN,'$ref':'inner','$defs':{'a':{'$dynamicAnchor':'t','type':'integer'},
          'b':{'$id':'inner','$dynamicRef':'#t','$defs':{'t':{'$dynamicAnchor':'t'}}}}}",
    ] {
        let schema = parse(text, &references).unwrap_or_else(|error| panic!("{text}: {error}"));
        assert_eq!(validate(&schema, "1"), Ok(()), "{text}");
        assert!(validate(&schema, "'a'").is_err(), "{text}");
    }
}
