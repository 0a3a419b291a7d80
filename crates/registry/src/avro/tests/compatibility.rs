//! The verdicts of Confluent's registry, and their messages.

use super::*;

fn enumeration(rest: &str) -> String {
    format!("{{'type':'enum','name':'E','symbols':{rest}}}")
}

fn fixed(name: &str, size: usize) -> String {
    format!("{{'type':'fixed','name':'{name}','size':{size}}}")
}

fn list(value: &str) -> String {
    record(
        "L",
        &format!("{{'name':'next','type':['null','L']}},{{'name':'value','type':'{value}'}}"),
    )
}

/// B: the new schema reads the old one's data. F: the old schema reads the new one's.
#[test]
fn each_change_has_its_verdict() {
    let a = "{'name':'a','type':'int'}";
    let b = "{'name':'b','type':'int'}";
    let added = |field: &str| record("R", &format!("{a},{field}"));
    let decimal = |scale| {
        field(&format!("{{'type':'bytes','logicalType':'decimal','precision':9,'scale':{scale}}}"))
    };
    let time = |unit| field(&format!("{{'type':'long','logicalType':'timestamp-{unit}'}}"));
    let map = |value| format!("{{'type':'map','values':'{value}'}}");
    let int = || field("'int'");
    let cases = [
        ("BF", int(), added("{'name':'b','type':'int','default':1}")),
        ("BF", added(b), record("R", &format!("{b},{a}"))),
        ("BF", field("['int','string']"), field("['string','int']")),
        ("BF", field("'string'"), field("'bytes'")),
        ("BF", record("m.R", a), record("n.R", a)),
        ("BF", field("'long'"), time("millis")),
        ("BF", time("millis"), time("micros")),
        ("BF", decimal(2), decimal(3)),
        ("BF", int(), field("['int']")),
        ("BF", list("int"), list("int")),
        ("B", added(b), int()),
        ("B", int(), field("'long'")),
        ("B", int(), field("'float'")),
        ("B", int(), field("'double'")),
        ("B", field("'long'"), field("'float'")),
        ("B", field("'long'"), field("'double'")),
        ("B", field("'float'"), field("'double'")),
        ("B", array("'int'"), array("'long'")),
        ("B", map("int"), map("long")),
        ("B", list("int"), list("long")),
        ("B", field("['null','int']"), field("['null','long']")),
        ("B", field("['null','int']"), field("['null','int','string']")),
        ("B", int(), field("['null','int']")),
        ("B", int(), record("R", "{'name':'b','type':'int','aliases':['a','b']}")),
        ("B", record("n.R", a), record("n.S','aliases':['R'],'doc':'", a)),
        ("B", enumeration("['A']"), enumeration("['A','B']")),
        ("BF", enumeration("['A'],'default':'A'"), enumeration("['A','B']")),
        ("F", int(), added(b)),
        ("F", int(), added("{'name':'b','type':['null','int']}")),
        ("", int(), record("R", b)),
        ("", int(), record("S", a)),
        ("", record("m.R", a), record("n.S','aliases':['R'],'doc':'", a)),
        ("", int(), field("'string'")),
        ("", array("'int'"), map("int")),
        ("", fixed("F", 1), fixed("F", 2)),
        ("", fixed("E", 1), enumeration("['A']")),
        (
            "F",
            added(b),
            record("R", "{'name':'a','type':'int','aliases':['b']},{'name':'b','type':'int'}"),
        ),
    ];
    for (expected, old, new) in cases {
        let reads = |reader, writer| compare(&schema(reader), &schema(writer)).unwrap().is_empty();
        let verdict = (reads(&new, &old), reads(&old, &new));
        assert_eq!(verdict, (expected.contains('B'), expected.contains('F')), "{old} to {new}");
    }
}

#[test]
fn the_comparison_looks_inside_references() {
    let with = |ty| parse_all(&[field(ty), array("'R'")]).unwrap();
    assert!(compare(&with("'long'"), &with("'int'")).unwrap().is_empty());
    assert_eq!(compare(&with("'int'"), &with("'long'")).unwrap().len(), 1);
}

#[test]
fn messages_have_the_errors_paths_and_details_of_java() {
    let nullable = |ty| format!("['null',{ty}]");
    let cases = [
        (
            "'int'".into(),
            "['null','int']".into(),
            vec![("TYPE_MISMATCH", "/0", "reader type: INT not compatible with writer type: NULL")],
        ),
        (
            fixed("F", 1),
            fixed("G", 2),
            vec![
                ("NAME_MISMATCH", "/name", "expected: G"),
                ("FIXED_SIZE_MISMATCH", "/size", "expected: 2, found: 1"),
            ],
        ),
        (
            enumeration("['A']"),
            enumeration("['C','A','B']"),
            vec![("MISSING_ENUM_SYMBOLS", "/symbols", "[B, C]")],
        ),
        (
            field("'int'"),
            record("R", ""),
            vec![("READER_FIELD_MISSING_DEFAULT_VALUE", "/fields/0", "a")],
        ),
        (
            nullable(field("'int'")),
            record("R", ""),
            vec![("MISSING_UNION_BRANCH", "/", "reader union lacking writer type: RECORD")],
        ),
        (
            list("int"),
            list("long"),
            vec![(
                "TYPE_MISMATCH",
                "/fields/1/type",
                "reader type: INT not compatible with writer type: LONG",
            )],
        ),
    ];
    for (reader, writer, expected) in cases {
        let messages = compare(&schema(&reader), &schema(&writer)).unwrap();
        assert_eq!(messages.len(), expected.len(), "{messages:?}");
        for (message, (error, path, details)) in messages.iter().zip(expected) {
            assert!(
                message.starts_with(&format!("{{errorType:'{error}', description:'")),
                "{message}"
            );
            assert!(
                message.ends_with(&format!("(path '{path}')', additionalInfo:'{details}'}}")),
                "{message}"
            );
        }
    }
}

#[test]
fn a_pair_that_failed_as_a_branch_is_reported_where_nothing_else_fits() {
    let both =
        |a: &str, b| record("T", &format!("{{'name':'a','type':{a}}},{{'name':'b','type':'{b}'}}"));
    let reader = both(&format!("[{},{}]", fixed("m.F", 1), fixed("n.F", 2)), "m.F");
    let messages = compare(&schema(&reader), &schema(&both(&fixed("F", 2), "F"))).unwrap();
    assert!(
        matches!(&messages[..], [message] if message.contains("/fields/1/type/size")),
        "{messages:?}"
    );
}
