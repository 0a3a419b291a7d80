//! Files with an `edition`.

use super::*;

#[test]
fn an_edition_is_printed_and_survives_its_descriptor() {
    let text = "edition = \"2024\";
package p;

import option \"o.proto\";

option features = {
  field_presence: IMPLICIT
};

export message M {
  reserved old;

  local enum E {
    Z = 0;
  }
}
";
    let parsed = schema(text);
    assert_eq!(parsed.normalized(), schema(&serialized(&parsed)).normalized());
    assert_eq!(parsed.print().replace("\n  \n", "\n\n"), text);
}

#[test]
fn a_feature_has_the_number_that_protoc_gives_it() {
    let parsed = schema("edition = '2023'; option features.utf8_validation = NONE;");
    let descriptor = BASE64_STANDARD.decode(serialized(&parsed)).unwrap();
    assert!(descriptor.windows(5).any(|it| it == b"\x92\x03\x02\x20\x03"));
}

#[test]
fn features_decide_the_encoding_and_the_required_fields() {
    let parsed = schema(
        "edition = '2023';
         option features.message_encoding = DELIMITED;
         message M {
           N group = 1;
           N sized = 2 [features = { message_encoding: LENGTH_PREFIXED }];
           map<int32, N> by_id = 3;
         }
         message N { int32 a = 1 [features.field_presence = LEGACY_REQUIRED]; }",
    );
    let json = r#"{"group":{"a":1},"sized":{"a":2},"byId":{"7":{"a":0}}}"#;
    let payload = b"\x0b\x08\x01\x0c\x12\x02\x08\x02\x1a\x06\x08\x07\x12\x02\x08\x00";
    assert_eq!(parsed.from_json(&[0], json).unwrap(), payload);
    assert_eq!(parsed.to_json(&[0], payload).unwrap(), json);
    for (payload, reason) in [(&b"\x0a\x02\x08\x01"[..], "wire type"), (b"\x0b\x0c", "required")] {
        let refusal = parsed.validate(&[0], payload).unwrap_err().to_string();
        assert!(refusal.contains(reason), "{refusal}");
    }
}
