//! Which texts are schemas, and which of them are the same schema.

use super::*;

#[test]
fn verdicts_and_printed_texts_are_those_of_java() {
    let cases: Vec<_> = include_str!("java.txt").split("\n\n").skip(1).collect();
    assert!(60 < cases.len());
    for case in cases {
        let (texts, expected) = case.trim().split_once('\n').unwrap();
        let mut texts: Vec<_> = texts.split(" ++ ").collect();
        let printed = parse_all(&texts).map_or("refused".to_owned(), |schema| schema.print());
        assert_eq!(printed, expected, "{texts:?}");
        if expected != "refused" {
            *texts.last_mut().unwrap() = expected;
            assert_eq!(parse_all(&texts).unwrap().print(), expected);
        }
    }
}

#[derive(Debug, PartialEq)]
enum Same {
    Always,
    Normalized,
    Never,
}

#[test]
fn identity_is_that_of_confluent() {
    use Same::*;
    let inner =
        |name| record("n.R", &format!("{{'name':'a','type':{{'type':'fixed','size':1,{name}}}}}"));
    let a = "{'name':'a','type':'int'}";
    let b = "{'name':'b','type':'int'}";
    let cases = [
        (Always, field("'int'"), field("'int'").replace(',', " ,\n\t")),
        (
            Always,
            field("'int'"),
            "{'fields':[{'type':'int','name':'a'}],'name':'R','type':'record'}".into(),
        ),
        (Always, "'string'".into(), "{'type':'string'}".into()),
        (Always, record("n.R", ""), record("R','namespace':'n", "")),
        (Always, inner("'name':'F'"), inner("'name':'F','namespace':'n'")),
        (Always, inner("'name':'F'"), inner("'name':'n.F'")),
        (
            Normalized,
            field("'int','x':1,'y':{'p':1,'q':2}"),
            field("'int','y':{'q':2,'p':1},'x':1"),
        ),
        (Normalized, field("'int','aliases':['x','y']"), field("'int','aliases':['y','x']")),
        (Normalized, field("'double','default':1"), field("'double','default':1.0")),
        (
            Normalized,
            field("['null','float'],'default':1"),
            field("['null','float'],'default':1.0"),
        ),
        (Never, field("'int'"), field("'int','doc':'d'")),
        (Never, field("'int','default':1"), field("'int','default':2")),
        (Never, field("'int'"), field("{'type':'int','logicalType':'date'}")),
        (Never, field("'string'"), field("{'type':'string','avro.java.string':'String'}")),
        (Never, record("R", &format!("{a},{b}")), record("R", &format!("{b},{a}"))),
    ];
    for (expected, one, other) in cases {
        let x = schema(&one);
        let y = schema(&other);
        let same = match (x.print() == y.print(), x.normalized() == y.normalized()) {
            (true, _) => Always,
            (false, true) => Normalized,
            (false, false) => Never,
        };
        assert_eq!(same, expected, "{one} and {other}");
    }
}

#[test]
fn a_primitive_comes_back_as_its_name() {
    assert_eq!(schema("{'type':'string'}").print(), json("'string'"));
}

/// Connect looks a schema up by the text that Java prints.
#[test]
fn a_namespace_is_printed_once_and_apart_from_the_name() {
    let given = "{'type':'record','name':'n.R','fields':[{'name':'a','type':
        {'type':'enum','name':'E','namespace':'n','symbols':['A']}},{'name':'b','type':'n.E'}]}";
    let printed = "{'type':'record','name':'R','namespace':'n','fields':[{'name':'a','type':\
        {'type':'enum','name':'E','symbols':['A']}},{'name':'b','type':'E'}]}";
    assert_eq!(schema(given).print(), json(printed));
    assert_eq!(schema(given).record_name(), Some("n.R"));
    assert_eq!(schema("{'type':'fixed','name':'F','size':1}").record_name(), None);
}

#[test]
fn the_normal_form_begins_with_the_logical_type_and_retypes_nested_defaults() {
    let given =
        "{'type':'bytes','scale':2,'connect.name':'d','precision':4,'logicalType':'decimal'}";
    let normal =
        "{'type':'bytes','logicalType':'decimal','precision':4,'scale':2,'connect.name':'d'}";
    assert_eq!(schema(given).normalized(), json(normal));

    let inner = record(
        "S",
        &format!("{{'name':'y','type':{}}},{{'name':'x','type':'long'}}", array("'double'")),
    );
    let with = |default| field(&format!("{inner},'default':{default}"));
    assert_eq!(
        schema(&with("{'y':[10000000],'x':1}")).normalized(),
        json(&with("{'x':1,'y':[1.0E7]}"))
    );
}

#[test]
fn comments_are_skipped_outside_of_strings() {
    let text = "/* 'licence' é */ {'type':'int', // why\n 'url':'\\\\\\'http://a/*b*/\\\\'}";
    assert_eq!(schema(text).print(), json("{'type':'int','url':'\\\\\\'http://a/*b*/\\\\'}"));
    assert!(parse_all(&["'int' /*/"]).is_err());
}

#[test]
fn only_a_stored_schema_may_have_a_wrong_name_or_default() {
    for (text, reason) in [
        (record("a-b", ""), "a name is a letter"),
        (record("a-b.R", ""), "a name is a letter"),
        (record("R", "{'name':'a-b','type':'int'}"), "a name is a letter"),
        (field("'string','default':null"), "invalid default for the field a of R"),
        (field("['null','int'],'default':'null'"), "invalid default"),
        (field("'double','default':'one'"), "invalid default"),
    ] {
        assert_refused(parse_all(&[&text]), reason);
        assert!(AvroSchema::parse_stored(&json(&text), &[]).is_ok());
        assert!(parse_all(&[text.as_str(), "'int'"]).is_ok(), "a reference is stored");
    }
    schema(&field("['null','int'],'default':1"));
}

#[test]
fn a_name_is_defined_once() {
    let twice = |one, other| {
        record("R", &format!("{{'name':'a','type':{one}}},{{'name':'b','type':{other}}}"))
    };
    assert_refused(parse_all(&[twice(record("S", ""), record("S", ""))]), "cannot redefine");
    assert_refused(parse_all(&[field(&record("R", ""))]), "cannot redefine");
    assert_refused(
        parse_all(&[record("R", "{'name':'a','type':'int'},{'name':'a','type':'int'}")]),
        "duplicate field",
    );
    assert_refused(
        parse_all(&["{'type':'enum','name':'E','symbols':['A','A']}"]),
        "duplicate symbol",
    );
    assert_refused(
        parse_all(&["'n.S'", "'int'"]),
        "in the reference \"other\": undefined type: \"n.S\"",
    );
}

#[test]
fn references_are_named_and_the_resolved_format_inlines_them() {
    let inner = record("T", "");
    let other = record("S", &format!("{{'name':'t','type':{inner}}}"));
    let schema = parse_all(&[&other, &field("'S'")]).unwrap();
    assert_eq!(schema.print(), json(&field("'S'")));
    assert_eq!(schema.formatted("resolved"), Ok(Some(json(&field(&other)))));
    assert_eq!(schema.formatted("serialized"), Ok(None));
    // A serializer sends the inlined text with the references.
    assert_eq!(parse_all(&[&other, &field(&other)]).unwrap().print(), schema.print());
    assert_eq!(parse_all(&[&other, &field("'T'")]).unwrap().print(), json(&field(&inner)));
    assert_refused(parse_all(&[&other, &field(&record("S", ""))]), "cannot redefine");
}

/// Java's own text would give the alias the type's namespace.
#[test]
fn an_alias_without_a_namespace_keeps_its_dot() {
    let text = "{'type':'fixed','name':'F','namespace':'n','size':1,'aliases':['.G','G','m.G']}";
    assert_eq!(schema(text).print(), json(text));
}
