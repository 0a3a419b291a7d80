//! The features of Protobuf's editions that decide which payloads are valid. In proto2 and proto3 the syntax decides them.

use super::syntax::{Label, OptionDecl, OptionKey, OptionValue, ProtoFile, ProtoSyntax};

/// The features that hold for a declaration: its own, or else those of the declarations around it.
#[derive(Debug, Clone, Copy)]
pub(super) struct FeatureSet {
    /// The label that a field without one has. `None` is implicit presence.
    pub label: Option<Label>,
    /// Whether a message is encoded as a group.
    pub(crate) is_delimited: bool,
    /// Whether an enum may lack the number 0.
    pub is_closed: bool,
    is_edition: bool,
}

impl FeatureSet {
    pub(super) fn of(file: &ProtoFile) -> Self {
        let is_edition = ProtoSyntax::edition(file.syntax).is_some();
        let defaults = Self {
            label: is_edition.then_some(Label::Optional),
            is_delimited: false,
            is_closed: !is_edition && !file.is_proto3(),
            is_edition,
        };
        defaults.with(&file.top.options)
    }

    /// Returns the features of a declaration within this one, which has these options.
    pub(super) fn with(mut self, options: &[OptionDecl]) -> Self {
        let is_features =
            |key: &OptionKey| matches!(key, OptionKey::Field(name) if name == "features");
        for option in options {
            match (&option.path[..], &option.value) {
                _ if !self.is_edition || !is_features(&option.path[0]) => {}
                ([_, key], value) => self.set(key, value),
                ([_], OptionValue::Message(entries)) => {
                    entries.iter().for_each(|it| self.set(&it.0, &it.1))
                }
                _ => {}
            }
        }
        self
    }

    fn set(&mut self, key: &OptionKey, value: &OptionValue) {
        let (OptionKey::Field(name), OptionValue::Word(word)) = (key, value) else {
            return;
        };
        match (name.as_str(), word.as_str()) {
            ("field_presence", "IMPLICIT") => self.label = None,
            ("field_presence", "EXPLICIT") => self.label = Some(Label::Optional),
            ("field_presence", "LEGACY_REQUIRED") => self.label = Some(Label::Required),
            ("message_encoding", _) => self.is_delimited = word == "DELIMITED",
            ("enum_type", _) => self.is_closed = word == "CLOSED",
            _ => {}
        }
    }
}
