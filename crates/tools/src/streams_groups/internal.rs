//! The internal topics of a streams application. They outlive its group, and go only if `sordini streams-groups` deletes them.

use std::collections::BTreeSet;

use client::{Client, Error};
use kafka_protocol::messages::streams_group_describe_response::DescribedGroup;

use crate::{ToolConsole, ToolResult, fail_if, topics};

/// The suffixes of internal topics' names. Other topics in the topology may belong to another application.
const ENDINGS: [&str; 4] = [
    "-changelog",
    "-repartition",
    "-subscription-registration-topic",
    "-subscription-response-topic",
];

/// The infixes of the internal topics of foreign-key joins. A number and `-topic` follow them.
const NUMBERED: [&str; 2] =
    ["-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION-", "-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-"];

/// Returns the internal topics of the group's application, or none if the group cannot be described.
pub(super) async fn topics_of(
    id: &str,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult<Vec<String>> {
    let group = match client.describe_streams_group(id).await {
        Ok(group) => group,
        // The error is ignored here, because the deletion of the group reports it.
        Err(Error::Refused(_)) => return Ok(Vec::new()),
        Err(err) => return Err(err.into()),
    };
    let (own, others): (Vec<String>, Vec<String>) =
        topology_topics(&group).into_iter().partition(|topic| is_own(topic, id));
    for topic in others {
        console.notice_paragraph(&format!(
            "Error: The internal topic '{topic}' is not inferred as internal and thus will not be deleted with the group '{id}'."
        ))?;
    }
    Ok(own)
}

/// Deletes the topics of groups that have been deleted, and prints the results.
pub(super) async fn delete_all(
    groups: Vec<(String, Vec<String>)>,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let mut done = Vec::new();
    let mut failures = Vec::new();
    for (id, topics) in groups.into_iter().filter(|(_, topics)| !topics.is_empty()) {
        match topics::delete_named(&topics, client).await {
            Ok(()) => done.push(format!("'{id}'")),
            Err(err) => failures.push(format!(
                "* Internal topics of the streams group '{id}' could not be deleted due to: {}",
                err.with_exception()
            )),
        }
    }
    if !failures.is_empty() {
        console.line("Deletion of some associated internal topics failed:")?;
        for failure in &failures {
            console.line(failure)?;
        }
    } else if !done.is_empty() {
        let done = done.join(", ");
        console.line(&format!(
            "Deletion of associated internal topics of the streams groups ({done}) was successful."
        ))?;
    }
    fail_if(!failures.is_empty())
}

/// Returns the topology's repartition and changelog topics, without its source topics.
fn topology_topics(group: &DescribedGroup) -> BTreeSet<String> {
    let subtopologies = group.topology.iter().flat_map(|it| &it.subtopologies);
    let topics = subtopologies.flatten().flat_map(|subtopology| {
        let repartition = subtopology.repartition_source_topics.iter();
        repartition.chain(&subtopology.state_changelog_topics)
    });
    let mut topics: BTreeSet<String> = topics.map(|topic| topic.name.to_string()).collect();
    // Source topics are removed from the list, because a table may use its source topic as its changelog.
    for source in sources(group) {
        topics.remove(&source);
    }
    topics
}

/// Returns the application's source topics, which other clients write.
pub(super) fn sources(group: &DescribedGroup) -> BTreeSet<String> {
    let subtopologies = group.topology.iter().flat_map(|it| &it.subtopologies);
    let sources = subtopologies.flatten().flat_map(|it| &it.source_topics);
    sources.map(|name| name.to_string()).collect()
}

fn is_own(topic: &str, id: &str) -> bool {
    let Some(name) = topic.strip_prefix(id).filter(|it| it.starts_with('-')) else {
        return false;
    };
    let is_numbered = |infix: &str| {
        let number = name.split_once(infix).map(|(_, rest)| rest);
        let number = number.and_then(|rest| rest.strip_suffix("-topic"));
        number.is_some_and(|it| !it.is_empty() && it.bytes().all(|byte| byte.is_ascii_digit()))
    };
    ENDINGS.iter().any(|ending| name.ends_with(ending)) || NUMBERED.iter().any(|it| is_numbered(it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_applications_own_topics_are_deleted() {
        for own in [
            "words-counts-changelog",
            "words-by-key-repartition",
            "words-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION-0000000006-topic",
        ] {
            assert!(is_own(own, "words"), "{own}");
        }
        for other in ["counts-changelog", "wordsmith-a-changelog", "words-lines", "words"] {
            assert!(!is_own(other, "words"), "{other}");
        }
    }
}
