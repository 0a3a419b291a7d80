//! The values of `format` that are checked, each by the `jsonschema` crate.

use std::sync::OnceLock;

use get_size2::GetSize;
use jsonschema::{Draft, Validator};
use serde_json::json;

/// `regex` is missing, because it would compile each such string of a payload.
const NAMES: [&str; 18] = [
    "date",
    "date-time",
    "duration",
    "email",
    "hostname",
    "idn-email",
    "idn-hostname",
    "ipv4",
    "ipv6",
    "iri",
    "iri-reference",
    "json-pointer",
    "relative-json-pointer",
    "time",
    "uri",
    "uri-reference",
    "uri-template",
    "uuid",
];

static VALIDATORS: [OnceLock<Validator>; NAMES.len()] = [const { OnceLock::new() }; NAMES.len()];

#[derive(Debug, Clone, Copy, GetSize)]
pub(super) struct Format(usize);

impl Format {
    /// `None` for a name that is only an annotation.
    pub(super) fn named(name: &str) -> Option<Format> {
        let format = Format(NAMES.iter().position(|it| *it == name)?);
        // The first check may run where there is no time to compile.
        format.validator();
        Some(format)
    }

    pub(super) fn name(self) -> &'static str {
        NAMES[self.0]
    }

    pub(super) fn allows(self, text: &str) -> bool {
        self.validator().is_valid(&text.into())
    }

    fn validator(self) -> &'static Validator {
        VALIDATORS[self.0].get_or_init(|| {
            let options = jsonschema::options().offline();
            let options = options.with_draft(Draft::Draft202012);
            let built = options
                .should_validate_formats(true)
                .build(&json!({ "format": self.name() }));
            built.expect("any name is a valid format")
        })
    }
}
