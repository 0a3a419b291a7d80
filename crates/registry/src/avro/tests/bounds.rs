//! Each bound from both sides. A test's thread has the same 2 MiB of stack as the broker's.

use super::*;
use crate::avro::{bounds::DEPTH_MAX, parser::NAMES_SIZE_MAX};

/// The records `R0` to `Rcount`. Each has the `fields`, in which `@` is the record before it.
fn chain(count: usize, fields: &str) -> Vec<String> {
    let next = |index: usize| {
        record(&format!("R{index}"), &fields.replace('@', &format!("R{}", index - 1)))
    };
    std::iter::once(record("R0", "")).chain((1..=count).map(next)).collect()
}

fn linked(count: usize, fields: &str) -> AvroSchema {
    parse_all(&chain(count, fields)).unwrap()
}

const SINGLE: &str = "{'name':'a','type':'@'}";
const DOUBLE: &str = "{'name':'a','type':'@'},{'name':'b','type':'@'}";

#[test]
fn a_text_nests_as_deep_as_json_may() {
    let nested = |depth| (0..depth).fold("'int'".to_owned(), |item, _| array(&item));
    let deepest = nested(crate::json::DEPTH_MAX);
    assert_eq!(schema(&deepest).normalized(), json(&deepest));
    assert_refused(parse_all(&[array(&deepest)]), "deeper");
}

#[test]
fn a_flat_text_that_would_print_too_deep_is_refused() {
    let forward = |count| {
        let records: Vec<_> = chain(count, SINGLE).into_iter().rev().collect();
        parse_all(&[format!("[{}]", records.join(","))])
    };
    schema(&forward(32).unwrap().print());
    assert_refused(forward(33), "too deep");
    assert_refused(forward(3000), "too deep");
}

#[test]
fn a_long_chain_of_references_is_not_resolved() {
    assert!(linked(100, SINGLE).formatted("resolved").is_ok());
    assert_refused(linked(101, SINGLE).formatted("resolved"), "too deep");
}

#[test]
fn a_long_namespace_is_not_repeated_without_end() {
    let namespace = "n".repeat(usize::try_from(NAMES_SIZE_MAX).unwrap() / 1000);
    let uses = |count| {
        let fields: Vec<_> =
            (0..count).map(|index| format!("{{'name':'f{index}','type':'R'}}")).collect();
        parse_all(&[record(&format!("{namespace}.R"), &fields.join(","))])
    };
    assert!(uses(998).is_ok());
    assert_refused(uses(999), "full names");
}

#[test]
fn defaults_are_checked_in_bounded_depth_and_steps() {
    let single = "{'name':'a','type':'@','default':{}}";
    assert!(parse_all(&chain(DEPTH_MAX + 1, single)).is_ok());
    assert_refused(parse_all(&chain(DEPTH_MAX + 2, single)), "too deep");

    let double = format!("{single},{{'name':'b','type':'@','default':{{}}}}");
    assert_eq!(linked(10, &double).from_json("{}"), Ok(vec![]));
    assert_refused(parse_all(&chain(60, &double)), "too many steps");

    let mut stored = chain(60, &double);
    stored.push("'R60'".to_owned());
    assert_refused(parse_all(&stored).unwrap().from_json("{}"), "too many steps");
}

#[test]
fn a_comparison_is_bounded_in_depth() {
    let deepest = linked(DEPTH_MAX, SINGLE);
    assert_eq!(compare(&deepest, &deepest), Ok(vec![]));
    // A union in the reader alone takes the most stack for a level.
    assert_eq!(compare(&linked(DEPTH_MAX, "{'name':'a','type':['@']}"), &deepest), Ok(vec![]));
    let deeper = linked(DEPTH_MAX + 1, SINGLE);
    assert_refused(compare(&deeper, &deeper), "too deep");
}

#[test]
fn a_comparison_visits_each_pair_once_and_pays_for_it() {
    let wide = linked(60, DOUBLE);
    let mut steps = 1000;
    assert_eq!(wide.incompatibilities(&wide, &mut steps), Ok(vec![]));
    let cost = 1000 - steps;
    assert_eq!(wide.incompatibilities(&wide, &mut { cost }), Ok(vec![]));
    assert_refused(wide.incompatibilities(&wide, &mut (cost - 1)), "too many steps");
}

#[test]
fn a_comparison_has_at_most_100_messages() {
    for (count, expected) in [(99, 99), (101, 100)] {
        let fields: Vec<_> =
            (0..count).map(|index| format!("{{'name':'f{index}','type':'int'}}")).collect();
        let messages = compare(&schema(&record("R", &fields.join(","))), &schema(&record("R", "")));
        assert_eq!(messages.unwrap().len(), expected);
    }
}

#[test]
fn values_are_bounded_in_depth() {
    // A level is a record and an array.
    let tree = schema(&field(&array("'R'")));
    let payload = |levels: usize| [vec![2; levels - 1], vec![0; levels]].concat();
    assert!(tree.validate(&payload(DEPTH_MAX / 2)).is_ok());
    assert!(tree.to_json(&payload(DEPTH_MAX / 2)).is_ok());
    assert_refused(tree.validate(&payload(DEPTH_MAX / 2 + 1)), "values nest");
    assert_refused(schema(&field("'R'")).to_json(b""), "values nest");

    let endless = AvroSchema::parse_stored(&json(&field("['R'],'default':{}")), &[]).unwrap();
    assert_refused(endless.from_json("{}"), "values nest");
}

#[test]
fn values_without_bytes_are_bounded_in_count() {
    let nulls = schema(&array("'null'"));
    let payload = |count| nulls.from_json(&format!("[{}]", vec!["null"; count].join(","))).unwrap();
    // The array is a value too, and takes three bytes.
    assert!(nulls.validate(&payload(1000 + 3 * 16 - 1)).is_ok());
    assert_refused(nulls.validate(&payload(1000 + 3 * 16)), "too many values");
    assert_refused(linked(60, DOUBLE).validate(b""), "too many values");
}

#[test]
fn the_json_of_a_payload_is_bounded_in_size() {
    let name = "a".repeat(100_000);
    let schema = schema(&array(&record("R", &format!("{{'name':'{name}','type':'null'}}"))));
    assert!(schema.to_json(&[2 * 41, 0]).is_ok());
    assert_refused(schema.to_json(&[2 * 42, 0]), "the JSON has more than");
}

#[test]
fn the_json_of_a_large_payload_is_bounded_by_the_payloads_size() {
    let to_json = |name_size: usize| {
        let field = format!("{{'name':'{}','type':'boolean'}}", "a".repeat(name_size));
        // One block of 2^18 items.
        let payload = [&[0x80, 0x80, 0x20][..], &[0; 1 << 18], &[0]].concat();
        schema(&array(&record("R", &field))).to_json(&payload)
    };
    assert!(to_json(30).is_ok());
    assert_refused(to_json(40), "the JSON has more than");
}

#[test]
fn branches_are_tried_in_bounded_steps() {
    let inner = record("S", "{'name':'a','type':['R','S']}");
    let schema = schema(&field(&format!("['R',{inner}]")));
    let nested = |depth| format!("{}1{}", "{\"a\":".repeat(depth), "}".repeat(depth));
    assert_refused(schema.from_json(&nested(5)), "expected a branch");
    assert_refused(schema.from_json(&nested(60)), "too many steps");
}
