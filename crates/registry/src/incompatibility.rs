//! The reasons of an incompatibility, as sentences for a person (pure).
//!
//! The REST API has them in Confluent's form, such as `{errorType:'…', description:'…', additionalInfo:'…'}`. The tools and the console
//! get them from there, so a message of another registry passes too. A message of an unknown form is kept as it is.

use regex::regex;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IncompatibilityReason {
    /// The field's name, after that of its record, message or object if that has one: `Order.id`.
    pub field: Option<String>,
    pub sentence: String,
}

impl IncompatibilityReason {
    /// Returns `None` for a message that only repeats the subject's settings or its old schema.
    pub fn parse(message: &str) -> Option<Self> {
        if regex!(r"^\{(validateFields|oldSchema):").is_match(message) {
            return None;
        }
        if let Some(version) = regex!(r"^\{oldSchemaVersion: (\d+)\}$").captures(message) {
            let sentence = format!("The schema was compared with version {}.", &version[1]);
            return Some(Self { field: None, sentence });
        }
        let form = regex!(
            r#"(?s)^\{errorType:.\w+., description:.(.*?)(?:', additionalInfo:'(.*))?['"]\}$"#
        );
        let Some(parts) = form.captures(message) else {
            return Some(Self { field: None, sentence: message.to_owned() });
        };
        let details = parts.get(2).map(|it| format!(" ({})", it.as_str())).unwrap_or_default();
        let (field, description) = with_field(&parts[1]);
        Some(Self { field, sentence: format!("{description}{details}.") })
    }
}

/// Returns the field that a description is about, and the description without a path that the field's name makes needless.
fn with_field(description: &str) -> (Option<String>, String) {
    let named = regex!(r"field (\S+\.\S+)( \(path '[^']*'\)| at path '[^']*')");
    if let Some(found) = named.captures(description) {
        return (Some(found[1].to_owned()), description.replace(&found[2], ""));
    }
    // The path of a JSON Schema has the names itself.
    let properties = regex!(r"/properties/([^/']+)").captures_iter(description);
    let names: Vec<&str> = properties.map(|it| it.extract::<1>().1[0]).collect();
    let last_two = &names[names.len().saturating_sub(2)..];
    (Some(last_two.join(".")).filter(|it| !it.is_empty()), description.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::avro::AvroSchema;

    #[test]
    fn a_field_is_named_with_the_record_that_declares_it() {
        let schema = |kind: &str| {
            let inner = format!(
                r#"{{"type":"record","name":"a.Item","fields":[{{"name":"id","type":"{kind}"}}]}}"#
            );
            let fields =
                format!(r#"[{{"name":"first","type":{inner}}},{{"name":"id","type":"{kind}"}}]"#);
            AvroSchema::parse(
                &format!(r#"{{"type":"record","name":"Order","fields":{fields}}}"#),
                &[],
            )
            .unwrap()
        };
        let messages = schema("string").incompatibilities(&schema("long"), &mut 1000).unwrap();
        let reasons: Vec<_> =
            messages.iter().filter_map(|it| IncompatibilityReason::parse(it)).collect();
        let fields: Vec<_> = reasons.iter().map(|it| it.field.as_deref()).collect();
        assert_eq!(fields, [Some("Item.id"), Some("Order.id")]);
        let sentence = "The reader's type cannot read the writer's in the field Order.id \
                        (reader type: STRING not compatible with writer type: LONG).";
        assert_eq!(reasons[1].sentence, sentence);
    }

    #[test]
    fn the_messages_of_each_format_become_sentences() {
        for (message, field, sentence) in [
            (
                r#"{errorType:"A", description:"The field B.x at path '#/B/3' has gone"}"#,
                Some("B.x"),
                "The field B.x has gone.",
            ),
            (
                r#"{errorType:"A", description:"At path '#/properties/a/items/properties/b' it differs"}"#,
                Some("a.b"),
                "At path '#/properties/a/items/properties/b' it differs.",
            ),
            ("{oldSchemaVersion: 2}", None, "The schema was compared with version 2."),
            ("Another type", None, "Another type"),
        ] {
            let reason = IncompatibilityReason::parse(message).unwrap();
            assert_eq!((reason.field.as_deref(), &*reason.sentence), (field, sentence));
        }
        assert_eq!(
            IncompatibilityReason::parse("{validateFields: 'false', compatibility: 'FULL'}"),
            None
        );
    }
}
