//! Each limit from both sides. A test's thread has 2 MiB of stack, as the broker's threads have.

use super::*;

const RULE: &str = "import 'google/protobuf/descriptor.proto'; message R { optional R r = 1; optional int32 n = 2; }
    extend google.protobuf.FileOptions { optional R r = 1000; }";

fn nest(open: &str, inside: &str, close: &str, depth: usize) -> String {
    open.repeat(depth) + inside + &close.repeat(depth)
}

/// Field `number` around `inside`, `depth` times.
fn wrap(number: u8, inside: &[u8], depth: usize) -> Vec<u8> {
    (0..depth).fold(inside.to_vec(), |inside, _| delimited(number, &inside))
}

#[test]
fn text_nests_32_levels() {
    let options =
        |depth| format!("{RULE} option (r) = {};", nest("{ r: ", "{ n: 1 }", "}", depth - 1));
    let texts: [&dyn Fn(usize) -> String; 5] = [
        &|depth| nest("message M {", "", "}", depth),
        &|depth| {
            format!("message M {{ {} }}", nest("oneof k { group G = 1 {", "", "}}", depth - 1))
        },
        &options,
        &|depth| format!("{RULE} option (r){}.n = 1;", ".r".repeat(depth - 1)),
        &|depth| format!("option (x) = {};", nest("{ a: [", "1", "] }", depth)),
    ];
    for text in texts {
        let deepest = schema(&text(32));
        schema(&deepest.normalized());
        schema(&serialized(&deepest));
        for depth in [33, 20_000] {
            assert!(refusal(&text(depth)).contains("deeper than 32"));
        }
    }
    assert!(refusal(&format!("option (x) = {};", "[".repeat(20_000))).contains("expected a value"));
}

#[test]
fn a_descriptor_nests_32_levels() {
    let messages = |depth: usize| {
        let name = delimited(1, b"M");
        let message = (1..depth)
            .fold(name.clone(), |inside, _| [name.clone(), delimited(3, &inside)].concat());
        BASE64_STANDARD.encode(delimited(4, &message))
    };
    let options = |depth: usize| {
        // Extension 1000 has the tag c2 3e.
        let option = [b"\xc2\x3e", &wrap(1, &[], depth)[1..]].concat();
        let file = BASE64_STANDARD.decode(serialized(&schema(RULE))).unwrap();
        BASE64_STANDARD.encode([file, delimited(8, &option)].concat())
    };
    for descriptor in [&messages as &dyn Fn(usize) -> String, &options] {
        schema(&descriptor(32));
        refusal(&descriptor(33));
        refusal(&descriptor(3000));
    }
}

#[test]
fn the_text_of_packed_options_is_linear_in_the_descriptor() {
    let descriptor = |name_size: usize| {
        let name = "o".repeat(name_size);
        let text =
            format!("{RULE} extend google.protobuf.FileOptions {{ repeated bool {name} = 1001; }}");
        // Extension 1001 has the tag ca 3e.
        let option = [b"\xca\x3e", &delimited(1, &[1; 2000])[1..]].concat();
        let file = BASE64_STANDARD.decode(serialized(&schema(&text))).unwrap();
        BASE64_STANDARD.encode([file, delimited(8, &option)].concat())
    };
    assert_eq!(schema(&descriptor(32)).print().matches("= true;").count(), 2000);
    assert!(refusal(&descriptor(33)).contains("too large as text"));
}

#[test]
fn a_descriptor_cannot_put_text_into_a_name() {
    let descriptor = delimited(4, &delimited(1, b"A {} message B"));
    assert!(refusal(&BASE64_STANDARD.encode(descriptor)).contains("invalid name"));
}

#[test]
fn a_full_name_has_512_bytes() {
    let text = |size: usize| format!("package {}; message M {{}}", "p".repeat(size - 2));
    schema(&text(512));
    for size in [513, 600] {
        assert!(refusal(&text(size)).contains("longer than 512"));
    }
}

#[test]
fn a_chain_of_1000_imports_needs_no_stack() {
    let link = |n: usize| {
        format!(
            "import public '{}'; message M{n} {{ optional M{} next = 1; }}",
            (n + 1) % 1000,
            (n + 1) % 1000
        )
    };
    let files: Vec<_> = (0..1000).map(|n| (n.to_string(), link(n))).collect();
    let references: Vec<_> = files.iter().map(|(name, text)| SchemaSource { name, text }).collect();
    let parsed =
        ProtobufSchema::parse("import '0'; message M { optional M0 next = 1; }", &references)
            .unwrap();
    assert!(reads(&parsed, &parsed));
    assert_eq!(parsed.to_json(&[0], &wrap(1, &[], 1)).unwrap(), r#"{"next":{}}"#);
}

#[test]
fn a_comparison_has_its_steps_and_100_messages() {
    let file = |ty: &str| {
        proto3(&format!(
            "message M {{ {} }}",
            (1..=200).map(|n| format!("{ty} f{n} = {n};")).collect::<Vec<_>>().concat()
        ))
    };
    let reader = file("int32");
    let writer = file("string");
    let mut steps = 402;
    assert_eq!(reader.incompatibilities(&writer, &mut steps).unwrap().len(), 100);
    assert_eq!(steps, 0);
    assert!(reader.incompatibilities(&writer, &mut 401).is_err());
}

#[test]
fn a_payload_nests_100_levels() {
    let parsed = proto3("message M { repeated M m = 1; }");
    let json = parsed.to_json(&[0], &wrap(1, &[], 99)).unwrap();
    assert_eq!(json.matches('{').count(), 100);
    let groups = |depth| [vec![0x7b; depth], vec![0x7c; depth]].concat();
    assert_eq!(parsed.validate(&[0], &groups(99)), Ok(()));
    for payload in [wrap(1, &[], 100), wrap(1, &[], 3000), groups(100), groups(5000)] {
        assert!(
            parsed.validate(&[0], &payload).unwrap_err().to_string().contains("deeper than 100")
        );
    }
}

#[test]
fn json_nests_100_levels() {
    let parsed = proto3("message M { M m = 1; }");
    let from_json = |depth: usize| parsed.from_json(&[0], &nest(r#"{"m":"#, "{}", "}", depth - 1));
    assert_eq!(from_json(100), Ok(wrap(1, &[], 99)));
    assert!([101, 127, 20_000].map(from_json).iter().all(Result::is_err));
}

#[test]
fn a_chain_of_any_nests_100_levels() {
    let parsed =
        proto3("import 'google/protobuf/any.proto'; message M { google.protobuf.Any a = 1; }");
    let pack = |inside: Vec<u8>, _| {
        delimited(1, &[delimited(1, b"type.googleapis.com/M"), delimited(2, &inside)].concat())
    };
    let to_json = |count| parsed.to_json(&[0], &(0..count).fold(Vec::new(), pack));
    assert!(parsed.from_json(&[0], &to_json(49).unwrap()).is_ok());
    for count in [50, 2000] {
        assert!(to_json(count).unwrap_err().to_string().contains("deeper than 100"));
    }
    let deepest = nest(r#"{"@type":"type.googleapis.com/M","a":"#, "null", "}", 126);
    assert!(parsed.from_json(&[0], &format!(r#"{{"a":{deepest}}}"#)).is_ok());
}

#[test]
fn each_of_many_required_fields_is_missed() {
    let fields: Vec<_> = (1..=130).map(|n| format!("required bool f{n} = {n};")).collect();
    let parsed = schema(&format!("message M {{ {} }}", fields.concat()));
    for absent in [0, 1, 128, 129, 130] {
        let present: Vec<_> =
            (1..=130).filter(|n| *n != absent).map(|n| format!(r#""f{n}":true"#)).collect();
        let reason = parsed
            .from_json(&[0], &format!("{{{}}}", present.join(",")))
            .err()
            .map(|it| it.to_string());
        assert_eq!(
            reason,
            (absent != 0).then(|| format!("a required field is missing, at M.f{absent}"))
        );
    }
}

#[test]
fn the_json_of_a_payload_is_bounded_in_size() {
    let name = "A".repeat(500);
    let schema = proto3(&format!("message M {{ repeated E e = 1; }} enum E {{ {name} = 0; }}"));
    let to_json = |count| schema.to_json(&[0], &delimited(1, &vec![0; count]));
    assert!(to_json(8000).is_ok());
    let refusal = to_json(10_000).map(drop).unwrap_err().to_string();
    assert!(refusal.contains("the JSON has more than"), "{refusal}");
}
