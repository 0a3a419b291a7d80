//! `KAFKA_CREATE_TOPICS`, as `wurstmeister/kafka` has it: `name:partitions:replicas[:cleanup.policy]`, between commas.

use super::{Environment, Variables};

/// A topic that is created when the broker has started, if it is not there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FirstTopic {
    pub name: String,
    pub partitions: i32,
    pub replication_factor: i16,
    pub cleanup_policy: Option<String>,
}

pub(super) fn read(all: &mut Environment, variables: &Variables<'_>) {
    let Some(list) = variables.get("KAFKA_CREATE_TOPICS") else {
        return;
    };
    let separator = variables.get("KAFKA_CREATE_TOPICS_SEPARATOR");
    // People write a line break for it, as `$'\n'`, and leave blanks around the names.
    let separator = match separator {
        None | Some("$'\\n'" | "\\n") => None,
        Some(separator) => Some(separator),
    };
    let parts: Vec<&str> = match separator {
        Some(separator) => list.split(separator).collect(),
        None => list.split([',', '\n']).collect(),
    };
    for part in parts.iter().map(|part| part.trim()) {
        if part.is_empty() {
            continue;
        }
        match parse(part) {
            Some(topic) => all.topics.push(topic),
            None => all.warnings.push(format!(
                "KAFKA_CREATE_TOPICS: {part} is not name:partitions:replicas, and is not created"
            )),
        }
    }
}

fn parse(text: &str) -> Option<FirstTopic> {
    let mut parts = text.split(':').map(str::trim);
    let name = parts.next().filter(|name| !name.is_empty())?.to_owned();
    let partitions = parts.next().map_or(Some(-1), |count| count.parse().ok())?;
    let replication_factor = parts.next().map_or(Some(-1), |count| count.parse().ok())?;
    let cleanup_policy = parts.next().filter(|policy| !policy.is_empty());
    Some(FirstTopic {
        name,
        partitions,
        replication_factor,
        cleanup_policy: cleanup_policy.map(str::to_owned),
    })
}
