//! The subjects of the topics that check payloads (pure). Such a subject must have no schema that refuses every record.
//!
//! With `RecordNameStrategy` any subject may be a topic's, so nothing is known about it here.

use protocol::schema_validation::{Strategy, Validation};

use crate::{
    framing::RecordPart,
    source::{InvalidInput, Result},
    state::{RegistryState, references::BoundedParser},
};

/// Returns those topics whose subjects have a live version that can check no payload, each with the first such version. It may parse
/// schemas for seconds.
pub fn uncheckable(
    state: &RegistryState,
    topics: Vec<(String, Validation)>,
) -> Vec<(String, InvalidInput)> {
    let parser = state.parser();
    let fault = |(topic, validation): (String, _)| {
        let fault = check(state, &parser, &topic, validation).err();
        fault.map(|reason| (topic, reason))
    };
    topics.into_iter().filter_map(fault).collect()
}

fn check(
    state: &RegistryState,
    parser: &BoundedParser<'_>,
    topic: &str,
    validation: Validation,
) -> Result<()> {
    let names = state.subjects().map(|(name, _)| name);
    for name in names.filter(|name| is_checked(name, topic, validation)) {
        let name = state.follow_alias(name);
        for version in state.versions(name).rev().filter(|it| !it.is_deleted) {
            // The newest versions come first, and the parser's share of bytes may not reach the oldest.
            let Some(parsed) = parser.parse(&version.schema) else {
                return Ok(());
            };
            parsed.and_then(|it| it.compile()).map_err(|reason| {
                InvalidInput::new(format_args!(
                    "version {} of the subject {name} can check no payload: {reason}",
                    version.number
                ))
            })?;
        }
    }
    Ok(())
}

/// Finds a topic that checks payloads by the subject, or by an alias of it. `validation_of` returns the settings of a topic.
pub(crate) fn checking_topic<'a>(
    state: &'a RegistryState,
    subject: &'a str,
    validation_of: impl Fn(&str) -> Validation,
) -> Option<&'a str> {
    let aliases = state.aliases().filter(|(_, target)| *target == subject);
    let mut names = aliases.map(|(name, _)| name).chain([subject]);
    names.find_map(|name| {
        let mut topics = name.match_indices('-').map(|(end, _)| &name[..end]);
        topics.find(|topic| is_checked(name, topic, validation_of(topic)))
    })
}

fn is_checked(subject: &str, topic: &str, validation: Validation) -> bool {
    let Some(rest) = subject.strip_prefix(topic).and_then(|it| it.strip_prefix('-')) else {
        return false;
    };
    let parts = [(RecordPart::Key, validation.key), (RecordPart::Value, validation.value)];
    parts.into_iter().any(|(part, check)| {
        match check.filter(|it| it.includes_payload).map(|it| it.strategy) {
            Some(Strategy::TopicName) => rest == part.to_string(),
            // A subject with one of these endings may belong to another topic, whose name begins with this topic's.
            Some(Strategy::TopicRecordName) => !rest.ends_with("-key") && !rest.ends_with("-value"),
            Some(Strategy::RecordName) | None => false,
        }
    })
}
