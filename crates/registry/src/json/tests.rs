use super::{DEPTH_MAX, Json};

#[test]
fn printing_keeps_order_and_numbers_and_drops_spaces() {
    for (text, printed) in [
        (" {\"b\" : [ 1.50 , -0, 1E+3 ] ,\r\n\t\"a\": { } } ", r#"{"b":[1.50,-0,1E+3],"a":{}}"#),
        ("[null, true, false, []]", "[null,true,false,[]]"),
        (r#"{"a":1,"b":2,"a":3}"#, r#"{"a":3,"b":2}"#),
        (r#""\u00e9\/\ud83d\ude00é""#, r#""é/😀é""#),
        (r#""\"\\\b\f\n\r\t\u001f""#, r#""\"\\\b\f\n\r\t\u001F""#),
    ] {
        assert_eq!(Json::parse(text).unwrap().to_string(), printed);
    }
}

#[test]
fn an_error_names_its_place() {
    for (text, error) in [
        ("", "1, column 1: expected a value"),
        ("[1,]", "1, column 4: expected a value"),
        ("[,1]", "1, column 2: expected a value"),
        ("[\n\"é\" 2]", "2, column 5: expected ',' or ']'"),
        ("{a:1}", "1, column 2: expected a string"),
        (r#"{"a"}"#, "1, column 5: expected ':'"),
        ("01", "1, column 2: text follows the value"),
        ("1.", "1, column 3: expected a digit"),
        ("1e+-1", "1, column 4: expected a digit"),
        ("\"a", "1, column 3: the string does not end"),
        ("\"\n\"", "1, column 2: a control character in a string"),
        (r#""\é""#, "1, column 3: invalid escape"),
        (r#""\u+123""#, "1, column 4: invalid escape"),
        (r#""\u123é""#, "1, column 4: invalid escape"),
        (r#""\ud83d""#, "1, column 8: invalid escape"),
        (r#""\ud83d\u0041""#, "1, column 14: invalid escape"),
    ] {
        let actual = Json::parse(text).unwrap_err().to_string();
        assert_eq!(actual, format!("invalid JSON at line {error}"), "{text}");
    }
}

#[test]
fn a_repeated_key_is_found_in_objects_of_every_size() {
    for size in 1..20 {
        let members = |last: usize, value: &str| {
            let member = |at| format!(r#""{at}":{}"#, if at == last { value } else { "0" });
            (0..size).map(member).collect::<Vec<_>>().join(",")
        };
        for repeated in 0..size {
            let text = format!(r#"{{{},"{repeated}":1}}"#, members(repeated, "0"));
            let wanted = format!("{{{}}}", members(repeated, "1"));
            assert_eq!(Json::parse(&text).unwrap().to_string(), wanted);
        }
    }
}

#[test]
fn nesting_is_bounded() {
    for (open, close) in [("[", "]"), (r#"{"a":"#, "}")] {
        let nested = |depth| format!("{}1{}", open.repeat(depth), close.repeat(depth));
        let deepest = Json::parse(&nested(DEPTH_MAX)).unwrap();
        assert_eq!(deepest.sorted().to_string(), nested(DEPTH_MAX));
        let error = Json::parse(&nested(DEPTH_MAX + 1)).unwrap_err();
        assert!(error.to_string().ends_with("deeper than 100"), "{error}");
    }
}

#[test]
fn keys_are_sorted_at_every_depth_as_java_sorts_them() {
    let json = Json::parse(r#"{"b":[{"\uffff":1,"😀":2}],"a":[2,1]}"#).unwrap();
    let sorted = "{\"a\":[2,1],\"b\":[{\"😀\":2,\"\u{ffff}\":1}]}";
    assert_eq!(json.sorted().to_string(), sorted);
}

#[test]
fn the_alternate_form_is_indented() {
    let json = Json::parse(r#"{"a":[1,{}],"b":[]}"#).unwrap();
    let indented = "{\n  \"a\": [\n    1,\n    {}\n  ],\n  \"b\": []\n}";
    assert_eq!(format!("{json:#}"), indented);
}
