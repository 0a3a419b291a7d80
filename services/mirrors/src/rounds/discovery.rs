//! The changes that give this cluster the topics, partitions and settings of a source.

use cluster::{Configs, ResourceKind};
use controller::decisions::mirrors::MirrorChange;
use futures_util::future::join_all;
use host::{Host, controller::internal_topics};

use super::{
    reader::Reader,
    settings::without_compaction,
    topology::{Copies, Differences},
};

/// The changes that wait for the controller at a time.
const CHANGES_MAX: usize = 16;

/// A change with the name of its topic, or the reason why there is none.
type TopicChange = Result<(String, MirrorChange), String>;

/// Creates the topics and partitions that this cluster lacks. One that fails does not keep the others from being created.
pub(super) async fn create(
    host: &Host,
    reader: &mut Reader,
    mirror: &str,
    differences: Differences,
) -> Result<(), String> {
    let names = Vec::from_iter(differences.missing.iter().map(|it| it.name.clone()));
    let settings = reader.settings(&names).await?;
    let mut changes: Vec<TopicChange> = differences.growths.into_iter().map(Ok).collect();
    // Both are in the order of the names.
    for (topic, configs) in differences.missing.into_iter().zip(settings.into_values()) {
        let internal = internal_topics::new_topic(&host.config(), &host.image(), &topic.name);
        changes.push(configs.map(|configs| {
            let change = MirrorChange::AddTopic {
                mirror: mirror.to_owned(),
                name: topic.name.clone(),
                source_topic_id: topic.source_topic_id,
                partition_count: topic.partition_count,
                replication_factor: internal.map_or(-1, |it| it.replication_factor),
                configs,
            };
            (topic.name, change)
        }));
    }
    apply(host, changes).await
}

/// Gives the copies the settings that their topics have at the source now.
pub(super) async fn configure(
    host: &Host,
    reader: &mut Reader,
    copies: &Copies,
) -> Result<(), String> {
    let settings = reader.settings(&Vec::from_iter(copies.topics.keys().cloned())).await?;
    let image = host.image();
    let mut changes = Vec::new();
    for ((name, topic), theirs) in copies.topics.iter().zip(settings.into_values()) {
        let ours = image.config(ResourceKind::Topic, name);
        let is_tiered =
            ours.is_some_and(|it| host.config().topic_settings(it).log.tiering.is_some());
        let theirs = if is_tiered { theirs.map(without_compaction) } else { theirs };
        let is_applied = |theirs: &Configs| {
            theirs.iter().all(|(key, value)| ours.and_then(|it| it.get(key)) == Some(value))
        };
        if !theirs.as_ref().is_ok_and(is_applied) {
            changes.push(theirs.map(|configs| {
                (name.clone(), MirrorChange::Configure { topic_id: topic.id, configs })
            }));
        }
    }
    apply(host, changes).await
}

/// Returns the first failure. It gives up early only if no controller responds.
async fn apply(host: &Host, changes: Vec<TopicChange>) -> Result<(), String> {
    let mut outcome = changes.iter().find_map(|it| it.as_ref().err().cloned()).map_or(Ok(()), Err);
    let changes = Vec::from_iter(changes.into_iter().flatten());
    for changes in changes.chunks(CHANGES_MAX) {
        let mut calls = Vec::new();
        for (_, change) in changes {
            calls.push(host.link().change_mirror(change.clone()));
        }
        let decisions = join_all(calls).await;
        for ((name, _), decided) in changes.iter().zip(decisions) {
            let decided = decided.map_err(|err| {
                format!("The controller has not changed the copy of {name}: {err}")
            })?;
            outcome = outcome.and(decided.map_err(|refusal| {
                format!("The controller refuses the copy of {name}: {refusal}")
            }));
        }
    }
    outcome
}
