//! A topic's settings for checking its records against the schema registry.

/// The checks of a topic's records. The default checks nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Validation {
    pub key: Option<Check>,
    pub value: Option<Check>,
}

/// The check of keys, or of values. The schema id must be registered under the subject that `strategy` names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Check {
    pub strategy: Strategy,
    /// The payload must also be valid by that schema.
    pub includes_payload: bool,
}

/// A subject name strategy of Confluent's serializers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Strategy {
    /// `TOPIC-key` or `TOPIC-value`.
    TopicName,
    /// The full name of the record's type.
    RecordName,
    /// `TOPIC-` and the full name of the record's type.
    TopicRecordName,
}

impl Validation {
    pub fn is_on(&self) -> bool {
        self.key.is_some() || self.value.is_some()
    }
}
