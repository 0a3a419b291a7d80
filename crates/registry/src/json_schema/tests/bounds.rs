//! Each bound from both sides. Tests run on stacks of 2 MiB, as the broker's threads do.

use super::{CompatibilityPolicy, JsonSchema, faults, parse, schema, validate};

fn list(count: usize, entry: impl Fn(usize) -> String) -> String {
    (0..count).map(entry).collect::<Vec<_>>().join(",")
}

fn nested(depth: usize, open: &str, middle: &str, close: &str) -> String {
    [&open.repeat(depth), middle, &close.repeat(depth)].concat()
}

/// A `$ref` to `count` definitions, each `link` with the next one for `NEXT`, and then `last`.
fn chain(count: usize, link: &str, last: &str) -> JsonSchema {
    let links = list(count, |index| {
        let next = format!("{{'$ref':'#/{}'}}", index + 1);
        format!("'{index}':{}", link.replace("NEXT", &next))
    });
    schema(&format!("{{MODERN,'$ref':'#/0',{links},'{count}':{last}}}"))
}

#[track_caller]
fn assert_refused(schema: &JsonSchema, payload: &str, reason: &str) {
    let error = validate(schema, payload).unwrap_err();
    assert!(error.contains(reason), "{error}");
}

#[test]
fn the_deepest_schema_is_compared_and_compiled() {
    let with = |last| schema(&nested(99, "{'items':", last, "}"));
    let writer = with("{'type':'number'}");
    let reader = with("{'type':'integer'}");
    assert_eq!(faults(&writer, &reader, CompatibilityPolicy::Strict).len(), 1);
    assert_eq!(validate(&writer, &nested(99, "[", "0.5", "]")), Ok(()));
    assert_refused(&reader, &nested(99, "[", "0.5", "]"), "not of type");
    assert!(parse(&nested(100, "{'items':", "{}", "}"), &[]).is_err());
}

#[test]
fn a_long_path_through_definitions_needs_no_stack() {
    let with = |last| chain(1500, "{'items':NEXT}", last);
    let writer = with("{'type':'null'}");
    let reader = with("{'type':'string'}");
    let faults = faults(&writer, &reader, CompatibilityPolicy::Strict);
    assert!(faults.len() == 1 && faults[0].len() < 700, "{faults:?}");
    assert_eq!(validate(&reader, "[]"), Ok(()));
}

#[test]
fn a_comparison_ends_with_its_steps() {
    let constants = |order: fn(usize) -> usize| {
        let branches = list(60, |index| format!("{{'const':{}}}", order(index)));
        schema(&format!("{{'oneOf':[{branches}]}}"))
    };
    let ascending = constants(|i| i);
    let descending = constants(|i| 59 - i);
    let compare = |writer, steps: &mut u64| {
        ascending.incompatibilities(writer, CompatibilityPolicy::Strict, steps)
    };
    assert_eq!(compare(&ascending, &mut 1000), Ok(vec![]));
    let mut left = 100_000;
    assert_eq!(compare(&descending, &mut left), Ok(vec![]));
    assert_eq!(compare(&descending, &mut (100_000 - left)), Ok(vec![]));
    assert!(compare(&descending, &mut (99_999 - left)).is_err());
}

#[test]
fn there_are_at_most_100_messages() {
    let properties = list(101, |index| format!("'{index}':{{'type':'null'}}"));
    let reader = schema(&format!("{{'properties':{{{properties}}}}}"));
    let faults = faults(&schema("{'type':'object'}"), &reader, CompatibilityPolicy::Strict);
    assert_eq!(faults.len(), 100);
}

#[test]
fn a_cycle_without_progress_is_compared_but_checks_no_payload() {
    for text in [
        "{'$ref':'#'}",
        "{'anyOf':[{'type':'null'},{'$ref':'#'}]}",
        "{'not':{'$ref':'#'}}",
        "{'items':{'dependencies':{'a':{'$ref':'#/items'}}}}",
    ] {
        assert!(faults(&schema(text), &schema(text), CompatibilityPolicy::Strict).is_empty());
        assert_refused(&schema(text), "null", "cannot check payloads: a cycle");
    }
}

#[test]
fn a_chain_on_one_value_is_bounded() {
    assert_eq!(validate(&chain(98, "NEXT", "{}"), "1"), Ok(()));
    assert_refused(&chain(99, "NEXT", "{}"), "1", "more than 100 subschemas");
    let open = "{MODERN,'unevaluatedProperties':false,'anyOf':[";
    assert_eq!(validate(&schema(&nested(23, open, "{}", "]}")), "1"), Ok(()));
}

#[test]
fn tripling_is_compared_in_linear_time_and_bounded_for_payloads() {
    let tripling = |count| chain(count, "{'allOf':[NEXT,NEXT,NEXT]}", "{'type':'null'}");
    assert_eq!(validate(&tripling(8), "null"), Ok(()));
    assert_refused(&tripling(9), "null", "more than 20000 subschemas");
    let faults =
        tripling(100).incompatibilities(&tripling(100), CompatibilityPolicy::Strict, &mut 10_000);
    assert_eq!(faults, Ok(vec![]));
}

#[test]
fn doubling_with_each_level_of_the_payload_ends_soon() {
    for keyword in ["allOf", "anyOf", "oneOf"] {
        let branch = "{'type':'array','items':{'$ref':'#'},'unevaluatedItems':false}";
        let schema = schema(&format!("{{MODERN,'{keyword}':[{branch},{branch}]}}"));
        assert!(validate(&schema, &nested(90, "[", "1", "]")).is_err());
    }
}

#[test]
fn the_steps_of_a_check_are_linear_in_the_payload() {
    let with = |count| {
        let branches = list(count, |_| "false".to_owned());
        schema(&format!("{{'items':{{'not':{{'anyOf':[{branches}]}}}}}}"))
    };
    let optional = list(1000, |index| format!("'{index}':['a']"));
    let wide = schema(&format!("{{'dependencies':{{{optional}}}}}"));
    assert_eq!(validate(&wide, "{}"), Ok(()));
    let payload = format!("[{}]", list(100, |_| "1".to_owned()));
    assert_eq!(validate(&with(100), &payload), Ok(()));
    assert_refused(&with(1000), &payload, "too many steps");
}

#[test]
fn the_longer_the_chains_the_shallower_the_payload() {
    for link in [
        "{'allOf':[NEXT,{}]}",
        "{'oneOf':[NEXT,false]}",
        "{'anyOf':[NEXT],'unevaluatedItems':false}",
        "{'anyOf':[NEXT],'unevaluatedProperties':false}",
    ] {
        let schema = chain(9, link, "{'type':'array','items':{'$ref':'#/0'}}");
        assert!(validate(&schema, &nested(19, "[", "1", "]")).is_err());
        assert_refused(&schema, &nested(99, "[", "", "]"), "more than 500 subschemas");
    }
    let schema = chain(18, "NEXT", "{'items':{'$ref':'#/0'}}");
    assert_eq!(validate(&schema, &nested(25, "[", "", "]")), Ok(()));
    assert_refused(&schema, &nested(26, "[", "", "]"), "more than 500 subschemas");
}

#[test]
fn the_patterns_of_a_schema_are_bounded_together() {
    let many = |count| {
        let branches = list(count, |index| format!("{{'pattern':'^{index}|(ab){{5000}}'}}"));
        schema(&format!("{{'anyOf':[{branches}]}}"))
    };
    assert_eq!(validate(&many(10), "'7'"), Ok(()));
    assert_refused(&many(30), "'7'", "is too large");
}

#[test]
fn a_long_base_resolves_no_relative_ref() {
    let with = |size| {
        let base = format!("https://a.invalid/{}/", "a".repeat(size));
        let text = format!("{{'$id':'{base}','not':{{'$ref':'b'}}}}");
        parse(&text, &[(&format!("{base}b"), "{}")])
    };
    assert!(with(2000).is_ok());
    assert!(with(2048).is_err());
}
