//! The start of a mirror's topics. It stores a pattern, and the rounds then create the topics that match.
//!
//! A topic that exists here stops taking writes when it becomes a copy. It is therefore [taken over](super::takeover) only by its exact
//! name, so that a broad pattern cannot catch it by mistake.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use client::{BrokerError, mirrors::StartedTopics};
use cluster::{ClusterImage, mirrors::MirrorPattern};
use controller::decisions::mirrors::MirrorChange;
use protocol::error::ErrorCode;
use tokio::time::timeout;

use super::{
    Operations, find, log_tails, pattern,
    takeover::{self, Candidate},
};
use crate::source;

/// A start waits so long for the new topics, so that the operator's next command finds them.
const CREATION_TIMEOUT: Duration = Duration::from_secs(5);

impl Operations<'_> {
    pub async fn start(
        &self,
        name: &str,
        topics: &str,
        exclude: Option<&str>,
    ) -> Result<StartedTopics, BrokerError> {
        let pattern = pattern(topics, exclude)?;
        let image = self.current_image().await?;
        let mirror = find(&image, name)?;
        let is_copy =
            |topic: &str| image.mirroring_topic(topic).is_some_and(|it| it.mirror == name);
        let named = exact_names(&pattern);
        let needs_source = named.iter().any(|it| image.topic(it).is_some() && !is_copy(it));
        let start = |takeovers| MirrorChange::Start {
            mirror: name.to_owned(),
            pattern: pattern.clone(),
            takeovers,
        };

        let survey = self.at_source(async {
            let mut client = source::connect(mirror).await?;
            Ok((client.metadata(None).await?, client))
        });
        let (metadata, mut client) = match survey.await {
            Ok(surveyed) => surveyed,
            Err(why) if !needs_source => {
                self.change(start(Vec::new())).await?;
                let warnings = vec![format!("{why} The mirror goes on trying.")];
                return Ok(StartedTopics { warnings, ..StartedTopics::default() });
            }
            Err(why) => return Err(unchanged(&why)),
        };
        let theirs = metadata.topics.iter().filter_map(|it| Some((it.name.as_ref()?.as_str(), it)));
        let theirs = BTreeMap::from_iter(theirs.filter(|(topic, _)| pattern.matches(topic)));

        let unused = self.unused_schema_topic(&image).await;
        let mut started = StartedTopics::default();
        let (mut candidates, mut taken) = (Vec::new(), Vec::new());
        for (&topic, &theirs) in theirs.iter().filter(|(topic, _)| !is_copy(topic)) {
            match image.topic(topic) {
                None => started.new.push(topic.to_owned()),
                Some(ours) if named.contains(topic) => {
                    started.resumed.push(topic.to_owned());
                    candidates.push(Candidate { ours, theirs });
                }
                Some(ours) if unused == Some(topic) => {
                    started.new.push(topic.to_owned());
                    candidates.push(Candidate { ours, theirs });
                }
                Some(_) => taken.push(topic),
            }
        }
        let takeovers = takeover::check(self, &mut client, &candidates).await;
        self.change(start(takeovers.map_err(|why| unchanged(&why))?)).await?;

        let has_all = |image: &ClusterImage| started.new.iter().all(|it| image.topic(it).is_some());
        let creation = self.mirrors.host.partitions().wait_for_image(has_all);
        if timeout(CREATION_TIMEOUT, creation).await.is_err() {
            let why =
                "Some topics have not been created yet. --describe says what holds them back.";
            started.warnings.push(why.to_owned());
        }
        let absent =
            Vec::from_iter(named.iter().map(String::as_str).filter(|it| !theirs.contains_key(it)));
        started.warnings.extend(warnings(theirs.is_empty(), &absent, &taken));
        Ok(started)
    }

    /// The schema registry's topic, if nothing was ever written to it. A registry creates it at its start, so it needs no exact name.
    async fn unused_schema_topic<'a>(&self, image: &'a ClusterImage) -> Option<&'a str> {
        let topic = image.topic(&self.mirrors.host.fixed_config().registry.topic)?;
        let only =
            topic.partitions.get(&0).filter(|it| it.has_leader() && topic.partitions.len() == 1)?;
        let partitions = [(topic.name.to_string(), 0)];
        let tails = log_tails::query(self.mirrors, only.leader, &partitions).await.ok()?;
        tails.iter().all(|it| it.end_offset == 0).then_some(&*topic.name)
    }
}

/// The alternatives of a pattern that could be the names of topics. A dot counts as itself, whether or not it is escaped.
fn exact_names(pattern: &MirrorPattern) -> BTreeSet<String> {
    let mut depth = 0;
    let is_separator = |c| {
        depth += i32::from(c == '(') - i32::from(c == ')');
        c == '|' && depth == 0
    };
    let is_legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let names = pattern.include().split(is_separator).map(|it| it.replace(r"\.", "."));
    names.filter(|it| !it.is_empty() && it.chars().all(is_legal) && pattern.matches(it)).collect()
}

/// `absent` are the exact names that the source lacks, and `taken` its matching topics whose names are in use here.
fn warnings(matches_none: bool, absent: &[&str], taken: &[&str]) -> Vec<String> {
    let mut warnings = Vec::new();
    let permission = "or does not let the mirror describe";
    if !absent.is_empty() {
        warnings.push(format!(
            "The source does not have these topics, {permission} them: {}",
            absent.join(",")
        ));
    } else if matches_none {
        warnings.push(format!("The source has no topic that matches, {permission} one."));
    }
    if !taken.is_empty() {
        warnings.push(format!(
            "These topics exist here, and are not copied. Exclude them, give their exact names to --topics, or save their records and \
             delete them: {}",
            taken.join(",")
        ));
    }
    warnings
}

fn unchanged(why: &BrokerError) -> BrokerError {
    // The audit log takes a timeout for a change that may have been made.
    BrokerError::new(ErrorCode::InvalidRequest, format!("Nothing was changed. {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(include: &str, exclude: Option<&str>) -> Vec<String> {
        Vec::from_iter(exact_names(&MirrorPattern::new(include, exclude).unwrap()))
    }

    #[test]
    fn only_whole_alternatives_are_exact_names() {
        assert_eq!(names(r"orders|app.*|eu.a|us\.b|__c", None), ["eu.a", "orders", "us.b"]);
        assert_eq!(names("x(a|b|c)|.*", None), [""; 0]);
        assert_eq!(names("a|b", Some("b")), ["a"]);
    }
}
