//! The choice of the old topic that a restore copies.

use storage::properties::encode_uuid;
use tiered::bucket::ListedSegment;
use uuid::Uuid;

use super::{RestoreOptions, topic_exists_error};
use crate::{ToolResult, refuse, tiered::counted};

/// Returns the segments of the one topic id that the options select. `existing` is the id of the cluster's topic with the new name.
pub(super) fn of_one_topic(
    mut listed: Vec<ListedSegment>,
    options: &RestoreOptions,
    existing: Option<Uuid>,
) -> ToolResult<Vec<ListedSegment>> {
    let name = &options.topic;
    listed.retain(|it| options.topic_id.is_none_or(|id| id == it.partition().topic_id));
    if listed.is_empty() {
        let id = options.topic_id.map(|id| format!(" with the id {}", encode_uuid(id)));
        return refuse(format!(
            "The bucket has no segment of a topic {name}{}. `sordini tiered verify` lists its topics.",
            id.unwrap_or_default()
        ));
    }
    listed.retain(|it| Some(it.partition().topic_id) != existing);
    let topics: Vec<_> =
        listed.chunk_by(|a, b| a.partition().topic_id == b.partition().topic_id).collect();
    let described = topics.iter().map(|all| {
        format!("{} ({})", encode_uuid(all[0].partition().topic_id), counted(all.len(), "segment"))
    });
    match topics.len() {
        0 => Err(topic_exists_error(name)),
        1 => Ok(listed),
        _ => refuse(format!(
            "The bucket has several topics named {name}. Choose one with --topic-id: {}.",
            crate::joined(described, ", ")
        )),
    }
}
