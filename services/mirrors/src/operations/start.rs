//! The start of a mirror's topics. It stores a pattern, and the rounds then create the topics that match.
//!
//! A topic that exists here stops taking writes when it becomes a copy. It is therefore [taken over](super::takeover) only by its exact
//! name or with `--take-over`, so that a broad pattern cannot catch it by mistake.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use client::{
    BrokerError,
    mirrors::{StartMirror, StartedTopics},
};
use cluster::{
    ClusterImage,
    mirrors::{MirrorRule, MirroredTopic},
};
use controller::decisions::mirrors::MirrorChange;
use protocol::error::ErrorCode;
use tokio::time::timeout;
use uuid::Uuid;

use super::{
    MirrorOperations, find, log_tails, pattern,
    takeover::{self, TakeoverCandidate},
};
use crate::{rounds::reader::SourceReader, source};

/// A start waits so long for the new topics, so that the operator's next command finds them.
const CREATION_TIMEOUT: Duration = Duration::from_secs(5);

/// The most topics that one change takes over. The records of a change must fit into one batch of the metadata log.
const TAKEOVERS_PER_CHANGE: usize = 1_000;

impl MirrorOperations<'_> {
    pub async fn start(&self, call: &StartMirror) -> Result<StartedTopics, BrokerError> {
        let name = call.mirror.as_str();
        let pattern = pattern(&call.topics, call.exclude.as_deref())?;
        let image = self.current_image().await?;
        let mirror = find(&image, name)?;
        let is_copy =
            |topic: &str| image.mirroring_topic(topic).is_some_and(|it| it.mirror == name);
        let mut named = pattern.exact_names();
        let internal = Vec::from_iter(named.extract_if(.., |it| !pattern.selects(it)));
        let needs_source =
            call.takes_over || named.iter().any(|it| image.topic(it).is_some() && !is_copy(it));
        let start = |takeovers| MirrorChange::Start {
            mirror: name.to_owned(),
            pattern: pattern.clone(),
            takeovers,
        };

        let survey = self.at_source(async {
            let mut client = source::connect(&self.mirrors.host, mirror).await?;
            let reader = SourceReader::new(&mut client, |_| ()).await?;
            Ok((client.metadata(None).await?, client, reader))
        });
        let (metadata, mut client, mut reader) = match survey.await {
            Ok(surveyed) => surveyed,
            Err(why) if !needs_source => {
                self.change(start(Vec::new())).await?;
                let warnings = vec![format!("{why} The mirror goes on trying.")];
                return Ok(StartedTopics { warnings, ..StartedTopics::default() });
            }
            Err(why) => return Err(unchanged(&why)),
        };
        let rules = [MirrorRule::Start(pattern.clone())];
        if let Some(why) = self.missing_permissions(&mut reader, mirror, &rules).await {
            return Err(unchanged(&BrokerError::new(ErrorCode::InvalidRequest, why)));
        }
        let theirs = metadata.topics.iter().filter_map(|it| Some((it.name.as_ref()?.as_str(), it)));
        let theirs = BTreeMap::from_iter(theirs.filter(|(topic, _)| pattern.selects(topic)));

        let unused = self.unused_schema_topic(&image).await;
        let mut started = StartedTopics::default();
        let (mut candidates, mut taken) = (Vec::new(), Vec::new());
        // A copy whose source has another topic id is taken over like any topic. A second standby follows the first one in this way.
        let is_copy_of = |topic: &str, source_id: Uuid| {
            let has_this_source =
                |it: &Arc<MirroredTopic>| source_id.is_nil() || it.source_topic_id == source_id;
            is_copy(topic) && image.mirroring_topic(topic).is_some_and(has_this_source)
        };
        for (&topic, &theirs) in theirs.iter().filter(|(topic, it)| !is_copy_of(topic, it.topic_id))
        {
            match image.topic(topic) {
                None => started.new.push(topic.to_owned()),
                Some(ours) if call.takes_over || named.contains(topic) => {
                    started.resumed.push(topic.to_owned());
                    candidates.push(TakeoverCandidate { ours, theirs });
                }
                Some(ours) if unused == Some(topic) => {
                    started.new.push(topic.to_owned());
                    candidates.push(TakeoverCandidate { ours, theirs });
                }
                Some(_) => taken.push(topic),
            }
        }
        let takeovers = takeover::check(self, &mut client, &candidates).await;
        let mut takeovers = takeovers.map_err(|why| unchanged(&why))?;
        let later = takeovers.split_off(takeovers.len().min(TAKEOVERS_PER_CHANGE));
        self.change(start(takeovers)).await?;
        for takeovers in later.chunks(TAKEOVERS_PER_CHANGE) {
            self.change(start(takeovers.to_vec())).await.map_err(|err| {
                let why = format!(
                    "Some topics have been taken over. Repeat the command for the others, which have met this error: {err}"
                );
                BrokerError::new(err.code, why)
            })?;
        }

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
        if !internal.is_empty() {
            let names = internal.join(",");
            started.warnings.push(format!(
                "These topics hold the source's own state, and are never copied: {names}"
            ));
        }
        started.warnings.extend(self.unmatched_groups(&mut reader, mirror).await);
        Ok(started)
    }

    /// Returns the schema registry's topic, if nothing was ever written to it. A registry creates it at its start, so it needs no exact name.
    async fn unused_schema_topic<'a>(&self, image: &'a ClusterImage) -> Option<&'a str> {
        let topic = image.topic(&self.mirrors.host.fixed_config().registry.topic)?;
        let only =
            topic.partitions.get(&0).filter(|it| it.has_leader() && topic.partitions.len() == 1)?;
        let partitions = [(topic.name.to_string(), 0)];
        let tails = log_tails::query(self.mirrors, only.leader, &partitions).await.ok()?;
        tails.iter().all(|it| it.end_offset == 0).then_some(&*topic.name)
    }
}

/// Returns the warnings of a start. `absent` are the exact names that the source lacks, and `taken` its matching topics whose names are in use here.
fn warnings(matches_none: bool, absent: &[&str], taken: &[&str]) -> Vec<String> {
    let mut warnings = Vec::new();
    if !absent.is_empty() {
        warnings.push(format!("The source does not have these topics: {}", absent.join(",")));
    } else if matches_none {
        warnings.push("The source has no topic that matches.".to_owned());
    }
    if !taken.is_empty() {
        warnings.push(format!(
            "These topics exist here, and are not copied. Exclude them, take them over with --take-over, or save their records and \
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
