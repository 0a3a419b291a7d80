//! Seeded properties. The schemas come from a small vocabulary, so that many pairs are compatible.

use std::cell::Cell;

use proptest::{
    collection::{btree_map, vec},
    prelude::*,
    sample::select,
    test_runner::{Config, RngSeed, TestRunner},
};

use super::{CompatibilityPolicy, faults, json, schema, validate};

const PAYLOADS: &str = "null 0 1 2 3 1.5 '' 'a' 'ab' [] [null] [1] [1.5] ['a'] [1,1] [1,'a'] [[]] \
    [[1]] [{}] {} {'a':null} {'a':1} {'a':1.5} {'a':'ab'} {'b':2} {'b':'a'} {'c':1} {'c':'a'} \
    {'a':1,'b':1} {'a':{}} {'a':{'a':1}} {'a':[1]} {'b':[]}";

const LEAVES: [&str; 16] = [
    "true",
    "false",
    "{'type':'null'}",
    "{'type':'integer'}",
    "{'type':'integer','multipleOf':2}",
    "{'type':'number'}",
    "{'type':'number','minimum':1}",
    "{'type':'number','minimum':2}",
    "{'type':'number','exclusiveMaximum':3}",
    "{'type':'string'}",
    "{'type':'string','maxLength':1}",
    "{'type':'string','maxLength':2}",
    "{'type':['string','integer']}",
    "{'enum':[1,'a']}",
    "{'type':'integer','enum':[1]}",
    "{'type':'array','items':{'$ref':'#'}}",
];

/// Leaves out what `rules` lists as not exact.
fn schemas() -> impl Strategy<Value = String> {
    around(select(&LEAVES[..]))
}

/// Schemas that differ in some leaves only, as the versions of a subject do.
fn versions() -> impl Strategy<Value = Vec<String>> {
    let template = around(prop_oneof![Just("LEAF"), select(&LEAVES[..])]);
    template.prop_map(|text| LEAVES[1..].iter().map(|leaf| text.replace("LEAF", leaf)).collect())
}

fn around(leaves: impl Strategy<Value = &'static str> + 'static) -> impl Strategy<Value = String> {
    let leaves = leaves.prop_map(str::to_owned);
    leaves.prop_recursive(2, 6, 2, |inner| {
        let rest = || prop_oneof![Just("true".to_owned()), Just("false".to_owned()), inner.clone()];
        let list = || vec(inner.clone(), 1..3).prop_map(|list| list.join(","));
        let properties = btree_map(select(&["a", "b"][..]), (inner.clone(), any::<bool>()), 0..3);
        prop_oneof![
            3 => (properties, rest()).prop_map(|(properties, rest)| {
                let required = properties.iter().filter(|(_, (it, on))| *on && it != "true");
                let required: Vec<_> = required.map(|(name, _)| name).collect();
                let declared = properties.iter().map(|(name, (it, _))| format!("'{name}':{it}"));
                let declared = declared.collect::<Vec<_>>().join(",");
                format!(
                    "{{'type':'object','properties':{{{declared}}},'required':{required:?},\
                      'additionalProperties':{rest}}}"
                )
            }),
            1 => inner.clone().prop_map(|it| format!("{{'type':'array','items':{it}}}")),
            1 => (list(), rest()).prop_map(|(list, rest)| {
                format!("{{'type':'array','items':[{list}],'additionalItems':{rest}}}")
            }),
            2 => list().prop_map(|list| format!("{{'anyOf':[{list}]}}")),
            1 => list().prop_map(|list| format!("{{'allOf':[{list}]}}")),
            1 => inner.clone().prop_map(|it| format!("{{'not':{it}}}")),
        ]
    })
}

fn check<S: Strategy>(cases: u32, strategy: S, test: impl Fn(S::Value)) {
    let mut runner = TestRunner::new(Config {
        cases,
        rng_seed: RngSeed::Fixed(7),
        failure_persistence: None,
        ..Config::default()
    });
    let passing = |value| {
        test(value);
        Ok(())
    };
    runner.run(&strategy, passing).unwrap();
}

#[test]
fn printing_and_parsing_agree() {
    let number = "-?(0|[1-9][0-9]{0,3})(\\.[0-9]{1,9})?([eE][+-]?[0-9]{1,2})?";
    check(200, (schemas(), number), |(text, number)| {
        let first = schema(&format!("{{ 'minimum': {number}, 'items': {text} }}"));
        let second = schema(&first.print());
        let normal = schema(&first.normalized());
        assert_eq!(second.print(), first.print());
        assert_eq!(normal.print(), first.normalized());
        assert!(faults(&first, &normal, CompatibilityPolicy::Strict).is_empty());
        let minimum = first.document.get("minimum").unwrap();
        assert_eq!(minimum.as_f64(), number.parse().ok());
    });
}

#[test]
fn the_library_gives_the_same_verdicts_on_the_original_text() {
    check(100, schemas(), |text| {
        let value = |text: &str| serde_json::from_str(&json(text)).unwrap();
        let original = jsonschema::draft7::new(&value(&text)).unwrap();
        let schema = schema(&text);
        for payload in PAYLOADS.split_whitespace() {
            let valid = validate(&schema, payload).is_ok();
            assert_eq!(valid, original.is_valid(&value(payload)), "{payload}");
        }
    });
}

#[test]
fn a_compatible_reader_accepts_what_the_writer_accepts() {
    let witnessed = Cell::new(0);
    check(12, (vec(schemas(), 15), versions()), |(texts, versions)| {
        let schemas = texts.iter().chain(&versions).map(|text| {
            let schema = schema(text);
            let payloads = PAYLOADS.split_whitespace();
            let valid: Vec<_> = payloads.filter(|it| validate(&schema, it).is_ok()).collect();
            (text, schema, valid)
        });
        let schemas: Vec<_> = schemas.collect();
        for (old, writer, written) in &schemas {
            for (new, reader, read) in schemas.iter().filter(|it| it.0 != *old) {
                if !written.is_empty()
                    && faults(writer, reader, CompatibilityPolicy::Strict).is_empty()
                {
                    let lost = written.iter().find(|it| !read.contains(it));
                    assert_eq!(lost, None, "{old} to {new}");
                    witnessed.set(witnessed.get() + 1);
                }
            }
        }
    });
    assert!(100 < witnessed.get(), "{witnessed:?}");
}
