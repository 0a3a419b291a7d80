//! The changes that give this cluster the topics, partitions and settings of a source.

use std::collections::BTreeMap;

use controller::decisions::mirrors::MirrorChange;
use futures_util::future::join_all;
use host::{Host, controller::internal_topics};

use super::{
    reader::SourceReader,
    topology::{TopicDifferences, TopicSet},
};
use crate::topic_settings;

/// The most changes that wait for the controller at a time.
const CHANGES_MAX: usize = 16;

/// The topics that have not been changed, by name. Each has a sentence that says why.
pub(super) type TopicFailures = BTreeMap<String, String>;

/// Creates the topics and partitions that this cluster lacks. One that fails does not keep the others from being created.
pub(super) async fn create(
    host: &Host,
    reader: &mut SourceReader,
    mirror: &str,
    differences: TopicDifferences,
) -> TopicFailures {
    let TopicDifferences { missing, growths: mut changes, .. } = differences;
    let leaders =
        BTreeMap::from_iter(missing.iter().map(|(name, it)| (name.clone(), it.first_leader())));
    let mut failures = TopicFailures::new();
    // Both maps have the same names.
    for ((name, topic), configs) in
        missing.into_iter().zip(reader.settings(&leaders).await.into_values())
    {
        let internal = internal_topics::new_topic(&host.config(), &host.image(), &name);
        match configs {
            Ok(configs) => {
                let change = MirrorChange::AddTopic {
                    mirror: mirror.to_owned(),
                    name: name.clone(),
                    source_topic_id: topic.id,
                    partition_count: topic.partition_count(),
                    replication_factor: internal.map_or(-1, |it| it.replication_factor),
                    configs,
                };
                changes.push((name, change));
            }
            Err(why) => _ = failures.insert(name, why),
        }
    }
    failures.extend(apply(host, changes).await);
    failures
}

/// Gives the copies the settings that their topics have at the source now.
pub(super) async fn configure(
    host: &Host,
    reader: &mut SourceReader,
    copies: &TopicSet,
) -> TopicFailures {
    let leaders = BTreeMap::from_iter(
        copies.topics.iter().map(|(name, it)| (name.clone(), it.first_leader())),
    );
    // The image is taken first. A copy that changes during the request may have got newer settings than the response has.
    let image = host.image();
    let settings = reader.settings(&leaders).await;
    let (mut changes, mut failures) = (Vec::new(), TopicFailures::new());
    for ((name, theirs), topic) in settings.into_iter().zip(copies.topics.values()) {
        match theirs.map(|it| topic_settings::change(&host.config(), &image, topic.id, &it)) {
            Ok(change) => changes.extend(change.map(|change| (name, change))),
            Err(why) => _ = failures.insert(name, why),
        }
    }
    failures.extend(apply(host, changes).await);
    failures
}

/// Sends each topic's change to the controller. It gives up early only if no controller responds.
async fn apply(host: &Host, changes: Vec<(String, MirrorChange)>) -> TopicFailures {
    let mut failures = TopicFailures::new();
    let mut outage = None;
    for changes in changes.chunks(CHANGES_MAX) {
        if outage.is_none() {
            let mut calls = Vec::new();
            for (_, change) in changes {
                calls.push(host.link().change_mirror(change.clone()));
            }
            let decisions = join_all(calls).await;
            for ((name, _), decided) in changes.iter().zip(decisions) {
                match decided {
                    Ok(Ok(())) => (),
                    Ok(Err(refusal)) => {
                        let why = format!("The controller refuses the copy of {name}: {refusal}");
                        failures.insert(name.clone(), why);
                    }
                    Err(err) => outage = Some(err.to_string()),
                }
            }
        }
        if let Some(err) = &outage {
            for (name, _) in changes {
                let why = format!("The controller has not changed the copy of {name}: {err}");
                failures.entry(name.clone()).or_insert(why);
            }
        }
    }
    failures
}
