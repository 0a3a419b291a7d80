//! Confluent's verdicts. `B`: the new schema reads old data. `F`: the old schema reads new data.

use super::{CompatibilityPolicy, faults, parse, schema};

#[rustfmt::skip]
const STRICT: &[(&str, &str, &str)] = &[
    // Annotations
    ("BF", "{'type':'string','title':'a','description':'a'}", "{'type':'string','title':'b'}"),
    ("BF", "{'type':'string'}", "{'type':'string','format':'email','default':''}"),
    ("BF", "{'type':'number','connect.type':'bytes'}", "{'type':'string','connect.type':'bytes'}"),
    // Types
    ("",   "{'type':'string'}", "{'type':'integer'}"),
    ("B",  "{'type':'integer'}", "{'type':'number'}"),
    ("B",  "{'type':'string'}", "{'type':['null','string']}"),
    ("B",  "{'type':['string','null']}", "{'type':['null','boolean','string']}"),
    ("B",  "{'type':['string','null'],'maxLength':1}", "{'type':['string','null']}"),
    ("B",  "{'type':'string'}", "{}"),
    ("B",  "false", "{'type':'string'}"),
    ("BF", "true", "{}"),
    // Bounds
    ("B",  "{'minimum':1}", "{'minimum':0.5}"),
    ("B",  "{'type':'integer','maximum':1}", "{'type':'integer','maximum':2}"),
    ("BF", "{'maximum':1}", "{'maximum':1.0}"),
    ("B",  "{'exclusiveMinimum':1}", "{'exclusiveMinimum':0}"),
    ("B",  "{'type':'number','exclusiveMaximum':1}", "{'type':'number'}"),
    ("B",  "{DRAFT_4,'maximum':1,'exclusiveMaximum':true}", "{'maximum':1}"),
    ("B",  "{'minLength':2}", "{'minLength':1}"),
    ("B",  "{'type':'string','maxLength':1}", "{'type':'string'}"),
    ("B",  "{'minItems':2}", "{'minItems':1}"),
    ("B",  "{'maxItems':1}", "{'maxItems':2}"),
    ("B",  "{'minProperties':2}", "{'minProperties':1}"),
    ("B",  "{'maxProperties':1}", "{'maxProperties':2}"),
    ("B",  "{MODERN,'contains':{},'maxContains':1}", "{MODERN,'contains':{}}"),
    ("B",  "{'type':'string','pattern':'a'}", "{'type':'string'}"),
    ("",   "{'pattern':'a'}", "{'pattern':'b'}"),
    ("B",  "{'uniqueItems':true}", "{'uniqueItems':false}"),
    ("B",  "{'type':'number','multipleOf':2}", "{'type':'number'}"),
    ("B",  "{'multipleOf':10}", "{'multipleOf':5}"),
    ("B",  "{'multipleOf':0.3}", "{'multipleOf':0.1}"),
    ("B",  "{'multipleOf':1e300}", "{'multipleOf':0.25}"),
    ("",   "{'multipleOf':10}", "{'multipleOf':4}"),
    // Enums
    ("B",  "{'enum':['a']}", "{'enum':['b','a']}"),
    ("B",  "{'type':'string','enum':['a']}", "{'enum':['a','b'],'type':'string'}"),
    ("B",  "{'type':'string','enum':['a']}", "{'type':'string'}"),
    ("",   "{'enum':['a','b']}", "{'enum':['a','c']}"),
    ("BF", "{'const':{'a':1,'b':2}}", "{'const':{'b':2,'a':1}}"),
    ("",   "{'const':1}", "{'const':2}"),
    // Open objects
    ("F",  "{'type':'object'}", "{'type':'object','properties':{'a':{'type':'string'}}}"),
    ("F",  "{'additionalProperties':true}", "{'properties':{'a':{'type':'string','default':''}},'required':['a']}"),
    ("BF", "{'type':'object'}", "{'type':'object','properties':{'a':{}}}"),
    ("F",  "{'properties':{'a':{}}}", "{'properties':{'a':{}},'required':['a']}"),
    ("BF", "{'properties':{'a':{}}}", "{'properties':{'a':{'default':1}},'required':['a']}"),
    ("B",  "{'properties':{'a':{'type':'integer'}}}", "{'properties':{'a':{'type':'number'}}}"),
    // Closed objects
    ("B",  "{'additionalProperties':false}", "{'additionalProperties':true}"),
    ("B",  "{'additionalProperties':false}", "{'additionalProperties':false,'properties':{'a':{'type':'null'}}}"),
    ("B",  "{'additionalProperties':false}", "{'additionalProperties':false,'properties':{'a':{'default':1}},'required':['a']}"),
    ("",   "{'additionalProperties':false}", "{'additionalProperties':false,'properties':{'a':{}},'required':['a']}"),
    ("BF", "{'additionalProperties':false}", "{'additionalProperties':false,'properties':{'a':false}}"),
    ("B",  "{MODERN,'unevaluatedProperties':false}", "{MODERN,'unevaluatedProperties':false,'properties':{'a':{'type':'null'}}}"),
    ("B",  "{MODERN,'unevaluatedProperties':false}", "{'type':'object'}"),
    // Partially open objects
    ("BF", "{'additionalProperties':{'type':'string'}}", "{'additionalProperties':{'type':'string'},'properties':{'a':{'type':'string'}}}"),
    ("B",  "{'additionalProperties':{'type':'integer'}}", "{'additionalProperties':{'type':'integer'},'properties':{'a':{'type':'number'}}}"),
    ("B",  "{'additionalProperties':{'type':'integer'}}", "{'additionalProperties':{'type':'number'}}"),
    ("B",  "{'additionalProperties':{'type':'integer'}}", "{'type':'object'}"),
    ("BF", "{'patternProperties':{'^s':{'type':'string'}}}", "{'patternProperties':{'^s':{'type':'string'}},'properties':{'s1':{'type':'string'}}}"),
    ("",   "{'patternProperties':{'^s':{'type':'string'}}}", "{'patternProperties':{'^s':{'type':'string'}},'properties':{'s1':{'type':'null'}}}"),
    ("B",  "{'patternProperties':{'^s':{'type':'string'}}}", "{'patternProperties':{'^s':{'type':'string'}},'properties':{'t':{'type':'null'}}}"),
    // Dependencies
    ("B",  "{'dependencies':{'a':['b','c']}}", "{MODERN,'dependentRequired':{'a':['b']}}"),
    ("B",  "{'dependencies':{'a':['b']}}", "{'type':'object'}"),
    ("",   "{'dependencies':{'a':['b']}}", "{'dependencies':{'a':['c']}}"),
    ("B",  "{'dependencies':{'a':{'maxProperties':1}}}", "{MODERN,'dependentSchemas':{'a':{'maxProperties':2}}}"),
    ("B",  "{'dependencies':{'a':{'maxProperties':1}}}", "{'type':'object'}"),
    // Arrays and tuples
    ("B",  "{'items':{'type':'integer'}}", "{'items':{'type':'number'}}"),
    ("B",  "{'items':{'type':'integer'}}", "{'type':'array'}"),
    ("B",  "{'items':[{'type':'integer'}]}", "{MODERN,'prefixItems':[{'type':'number'}]}"),
    ("F",  "{'items':[{}]}", "{'items':[{},{'type':'null'}]}"),
    ("BF", "{'items':[{}]}", "{'items':[{},{}]}"),
    ("B",  "{'items':[{}],'additionalItems':false}", "{'items':[{}]}"),
    ("B",  "{'items':[{}],'additionalItems':false}", "{MODERN,'prefixItems':[{},{'type':'null'}],'items':false}"),
    ("B",  "{'items':[{}],'additionalItems':{'type':'integer'}}", "{'items':[{},{'type':'number'}],'additionalItems':{'type':'integer'}}"),
    // Combinations
    ("BF", "{'anyOf':[{'type':'string'},{'type':'null'}]}", "{'anyOf':[{'type':'null'},{'type':'string'}]}"),
    ("BF", "{'anyOf':[{'maxLength':1},{'maxLength':2}]}", "{'anyOf':[{'maxLength':2},{'maxLength':1}]}"),
    ("BF", "{'allOf':[{'type':'null'}]}", "{'allOf':[{'type':'null'},{'type':'null'}]}"),
    ("F",  "{'anyOf':[{'maxLength':2},{'maxLength':2,'title':''}]}", "{'anyOf':[{'maxLength':2},{'maxLength':1}]}"),
    ("B",  "{'oneOf':[{'type':'string'}]}", "{'oneOf':[{'type':'null'},{'type':'string'}]}"),
    ("B",  "{'type':'string'}", "{'oneOf':[{'type':'null'},{'type':'string'}]}"),
    ("BF", "{'type':'string'}", "{'allOf':[{'type':'string'}]}"),
    ("B",  "{'oneOf':[{'type':'string'},{'type':'null'}]}", "{'type':['string','null']}"),
    ("B",  "{'allOf':[{'minLength':1},{'maxLength':2}]}", "{'allOf':[{'maxLength':2}]}"),
    ("",   "{'allOf':[{'minLength':1},{'maxLength':2}]}", "{'oneOf':[{'minLength':1},{'maxLength':2}]}"),
    ("B",  "{'not':{'type':'number'}}", "{'not':{'type':'integer'}}"),
    // References
    ("BF", "{'type':'string'}", "{'$ref':'#/x','x':{'type':'string'}}"),
    ("B",  "{MODERN,'$ref':'#/x','maxLength':1,'x':{'type':'string'}}", "{'type':'string'}"),
    ("B",  "{'properties':{'next':{'$ref':'#'},'v':{'type':'integer'}}}", "{'properties':{'next':{'$ref':'#'},'v':{'type':'number'}}}"),
    ("BF", "{'items':{'$ref':'#'}}", "{'items':{'items':{'$ref':'#'}}}"),
];

#[rustfmt::skip]
const LENIENT: &[(&str, &str, &str)] = &[
    ("BF", "{'type':'object'}", "{'properties':{'a':{'type':'string'}}}"),
    ("BF", "{'type':'object'}", "{'properties':{'a':{'type':'string','default':''}},'required':['a']}"),
    ("F",  "{'type':'object'}", "{'properties':{'a':{'type':'string'}},'required':['a']}"),
    ("BF", "{'properties':{'a':{}}}", "{'additionalProperties':false}"),
    ("",   "{'properties':{'a':{'type':'null'}}}", "{'properties':{'a':{'type':'string'}}}"),
    ("B",  "{'items':[{}],'additionalItems':false}", "{'items':[{}]}"),
];

#[test]
fn each_change_has_its_verdict() {
    for (policy, cases) in
        [(CompatibilityPolicy::Strict, STRICT), (CompatibilityPolicy::Lenient, LENIENT)]
    {
        for (expected, old_text, new_text) in cases {
            let old = schema(old_text);
            let new = schema(new_text);
            let directions = [("B", &old, &new), ("F", &new, &old)].into_iter();
            let allowed = directions.filter(|(_, w, r)| faults(w, r, policy).is_empty());
            let verdict: String = allowed.map(|(letter, ..)| letter).collect();
            assert_eq!(verdict, *expected, "{policy:?}: {old_text} to {new_text}");
        }
    }
}

#[test]
fn a_branch_that_relied_on_a_failed_cycle_fails_too() {
    // `p` fits through its second branch, after its first has tried the `a`s and, within, the `b`s.
    let with = |p: &str, v: &str| {
        let text = "{'properties':{'p':P,'q':{'$ref':'#/b'}},
            'a':{'properties':{'b':{'$ref':'#/b'},'v':V}},'b':{'items':{'$ref':'#/a'}}}";
        schema(&text.replace('P', p).replace('V', v))
    };
    let writer = with("{'allOf':[{'$ref':'#/a'}]}", "{'type':'null'}");
    let reader = with("{'anyOf':[{'$ref':'#/a'},{}]}", "{'type':'string'}");
    let faults = faults(&writer, &reader, CompatibilityPolicy::Strict);
    assert!(faults[0].contains("'#/properties/q/items/properties/v'"), "{faults:?}");
}

#[test]
fn a_message_names_the_change_and_its_path_also_within_a_reference() {
    let with = |text| parse("{'properties':{'a':{'$ref':'a'}}}", &[("a", text)]).unwrap();
    let writer = with("{'maxLength':2}");
    let reader = with("{'maxLength':1}");
    let message = "{errorType:\"MAX_LENGTH_DECREASED\", description:\"At path \
                   '#/properties/a/maxLength' the reader's schema allows less than the writer's\"}";
    assert_eq!(faults(&writer, &reader, CompatibilityPolicy::Strict), [message]);
}
