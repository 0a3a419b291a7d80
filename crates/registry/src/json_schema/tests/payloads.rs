use super::{json, schema, validate};

/// A schema, a valid payload, an invalid one, and the reason.
#[rustfmt::skip]
const CASES: &[(&str, &str, &str, &str)] = &[
    ("{'properties':{'a':{'items':{'type':'integer'}}}}", "{'z':0,'a':[1.0,1e2]}", "{'z':0,'a':[1,'secret']}", "at #/a/1: value is not of type 'integer'"),
    ("{'required':['a','b']}", "{'b':1,'a':1}", "{'b':1}", "at #: 'a' is a required property"),
    ("{'properties':{'a':{}},'additionalProperties':false}", "{'a':1}", "{'b':1}", "at #/b: value is not allowed"),
    ("{'properties':{'a':false}}", "{'b':1}", "{'a':1}", "at #/a: value is not allowed"),
    ("{'enum':[1,{'a':1,'b':2}]}", "{'b':2,'a':1.0}", "2", "value is not one of [1,{'a':1,'b':2}]"),
    ("{'const':9007199254740993}", "9007199254740993", "9007199254740992", "is not one of"),
    ("{'anyOf':[{'type':'null'},{'minimum':1}]}", "1", "0", "value fits no branch of anyOf"),
    ("{'oneOf':[{'type':'integer'},{'minimum':1}]}", "0", "1", "does not fit exactly one branch"),
    ("{'not':{'type':'null'}}", "0", "null", "value is excluded by 'not'"),
    ("{'if':{'minimum':1},'then':{'multipleOf':2}}", "-1", "3", "is not a multiple of 2"),
    ("{'items':[{'type':'null'}],'additionalItems':false}", "[null]", "[null,1]", "at #/1"),
    ("{'items':{'type':'null'},'additionalItems':false}", "[null,null]", "[1]", "at #/0"),
    ("{MODERN,'prefixItems':[{}],'items':{'type':'null'}}", "[1,null]", "[1,1]", "at #/1"),
    ("{'uniqueItems':true}", "[1,'1',[1]]", "[{'a':1,'b':2},{'b':2.0,'a':1}]", "non-unique"),
    ("{'dependencies':{'a':['b'],'c':{'maxProperties':1}}}", "{'c':1}", "{'a':1}", "'b' is a required"),
    ("{'propertyNames':{'maxLength':1}}", "{'é':1}", "{'ab':1}", "at #/ab: value has more than 1 characters"),
    ("{'pattern':'^(?!a)'}", "'ba'", "'ab'", "does not match"),
    ("{'format':'date'}", "'2024-02-29'", "'2023-02-29'", "is not a 'date'"),
    ("{MODERN,'format':'date','type':'string'}", "'soon'", "1", "is not of type"),
    ("{DRAFT_4,'minimum':1,'exclusiveMinimum':true,'const':5}", "2", "1", "less than or equal"),
    ("{'$ref':'#/x','maximum':0,'x':{'maximum':1}}", "1", "1e999", "greater than the maximum of 1"),
    ("{MODERN,'$ref':'#/x','maximum':0,'x':{'maximum':1}}", "0", "1", "greater than the maximum of 0"),
    ("{MODERN,'anyOf':[{'properties':{'a':{}}}],'unevaluatedProperties':false}", "{'a':1}", "{'b':1}", "at #/b: value is not allowed"),
    ("{MODERN,'type':'array','items':{'$recursiveRef':'#'}}", "[[[]]]", "[[1]]", "at #/0/0"),
    ("{'properties':{'a':{'const':1}},'maxProperties':1}", "{'a':2,'a':1}", "{'a':1,'a':2}", "at #/a"),
    ("{'not':{'properties':{'a':{'const':1}}}}", "{'a':1,'a':2}", "{'a':2,'a':1}", "is excluded"),
    ("{'required':['a','b'],'minProperties':2}", r"{'a':1,'\u0062':1}", "{'a':1,'a':1}", "fewer than 2"),
    ("{'additionalProperties':{'maximum':9007199254740992}}", "{'a':9007199254740992.0}", "{'a/~':9007199254740993}", "at #/a~1~0"),
    ("{'uniqueItems':true}", "[1e19,10000000000000000001]", "[1e19,10000000000000000000]", "non-unique"),
    ("{MODERN,'contains':{'const':1},'maxContains':1,'unevaluatedItems':{'const':2}}", "[2,1]", "[1,1]", "too many items"),
    ("{}", "null", "nul", "invalid JSON at line 1, column 1"),
];

#[test]
fn a_refusal_names_the_path_and_the_reason() {
    for (text, valid, invalid, reason) in CASES {
        let schema = schema(text);
        assert_eq!(validate(&schema, valid), Ok(()), "{text}");
        let error = validate(&schema, invalid).expect_err(text);
        assert!(error.contains(&json(reason)), "{text}: {error}");
    }
}

#[test]
fn json_goes_in_and_out_on_one_line_with_exact_numbers() {
    let schema = schema("{'type':'array'}");
    let spaced = "[ 1.50,\n 18446744073709551617 ]";
    let compact = "[1.50,18446744073709551617]";
    assert_eq!(schema.to_json(spaced.as_bytes()).unwrap(), compact);
    assert_eq!(schema.from_json(spaced).unwrap(), compact.as_bytes());
    assert!(schema.from_json("{}").is_err());
    assert!(schema.to_json(b"\"\xff\"").is_err());
}
