//! The offsets that previews are made of: those of logs, and those of the groups that read them.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use client::{EARLIEST, LATEST, TopicPartition, refused};
use cluster::Topic;
use futures_util::future::join_all;
use kafka_protocol::messages::{
    DescribeShareGroupOffsetsRequest, ListGroupsRequest, OffsetFetchRequest,
    describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup,
    offset_fetch_request::OffsetFetchRequestGroup,
};

use super::plan::BASIS;
use crate::{
    context::{PageCx, Params},
    ui::{PageError, PageResult, invalid, not_found},
};

pub(super) type Offsets = BTreeMap<TopicPartition, i64>;

/// A group that has offsets in a topic.
pub(super) struct TopicReader {
    pub(super) group: String,
    pub(super) is_share_group: bool,
    pub(super) offsets: Offsets,
}

/// Returns the topic that the field `topic` names. As in Metadata, a user without DESCRIBE does not learn whether it exists.
pub(super) fn topic(cx: &PageCx, form: &Params) -> PageResult<Arc<Topic>> {
    let name = form.get("topic");
    if !cx.access().sees_topic(name) {
        return Err(PageError::forbidden(format!("DESCRIBE on the topic {name}")));
    }
    let missing = || not_found(format!("There is no topic {name}."));
    cx.image().topic(name).cloned().ok_or_else(missing)
}

/// Returns the partition that the field `partition` names, or else all.
pub(super) fn partitions(topic: &Topic, form: &Params) -> PageResult<Vec<TopicPartition>> {
    let name = &topic.name;
    let of = |index: &i32| (name.to_string(), *index);
    match form.number("partition")? {
        None => Ok(topic.partitions.keys().map(of).collect()),
        Some(index) if topic.partitions.contains_key(&index) => Ok(vec![of(&index)]),
        Some(index) => Err(invalid(format!("{name} has no partition {index}."))),
    }
}

/// Returns the offset for a timestamp in each partition, or -1 where all records are older.
pub(super) async fn at_time(
    cx: &PageCx,
    partitions: &[TopicPartition],
    time: i64,
) -> PageResult<Offsets> {
    let wanted: Offsets = partitions.iter().map(|it| (it.clone(), time)).collect();
    let mut offsets = Offsets::new();
    for (partition, listed) in cx.client().list_offsets(&wanted).await? {
        let listed = listed.map_err(|refusal| of_partition(&partition, refusal.into()))?;
        offsets.insert(partition, listed.offset);
    }
    Ok(offsets)
}

/// Returns each partition's range from its log start offset to its high watermark.
pub(super) async fn logs(
    cx: &PageCx,
    partitions: &[TopicPartition],
) -> PageResult<BTreeMap<TopicPartition, Range<i64>>> {
    let starts = at_time(cx, partitions, EARLIEST).await?;
    let ends = at_time(cx, partitions, LATEST).await?;
    let logs = starts.into_iter().filter_map(|(partition, start)| {
        let end = *ends.get(&partition)?;
        Some((partition, start..end.max(start)))
    });
    Ok(logs.collect())
}

pub(super) fn of_partition((topic, index): &TopicPartition, failure: PageError) -> PageError {
    let PageError { status, message } = failure;
    PageError::new(status, format!("{topic}-{index}: {message}"))
}

/// Returns a line of a plan's basis that [`pinned`] reads.
pub(super) fn pin((topic, index): &TopicPartition, offset: i64) -> String {
    format!("{topic} {index} {offset}\n")
}

/// Returns the offsets that the preview has shown. The change uses these even if the end of a log has moved since.
pub(super) fn pinned(form: &Params) -> Offsets {
    let pins = form.get(BASIS).lines().filter_map(|line| {
        let mut words = line.split(' ');
        let partition = (words.next()?.to_owned(), words.next()?.parse().ok()?);
        Some((partition, words.next()?.parse().ok()?))
    });
    pins.collect()
}

/// Returns the groups with offsets in the topic, as far as the user may describe them, and the brokers whose groups are unknown.
pub(super) async fn readers(cx: &PageCx, topic: &str) -> (Vec<TopicReader>, Vec<(i32, PageError)>) {
    let image = cx.image();
    let brokers = image.brokers.iter().filter(|(_, broker)| !broker.fenced);
    let ids: Vec<i32> = brokers.map(|(id, _)| *id).collect();
    let requests: Vec<_> = ids.iter().map(|id| readers_at(cx, *id, topic)).collect();
    let mut readers = Vec::new();
    let mut missing = Vec::new();
    for (outcome, id) in join_all(requests).await.into_iter().zip(ids) {
        match outcome {
            Ok(found) => readers.extend(found),
            Err(failure) => missing.push((id, failure)),
        }
    }
    readers.retain(|reader| !reader.offsets.is_empty());
    readers.sort_by(|a, b| a.group.cmp(&b.group));
    (readers, missing)
}

async fn readers_at(cx: &PageCx, broker: i32, topic: &str) -> PageResult<Vec<TopicReader>> {
    let mut client = cx.client();
    let listed = client.at(broker, 5, &ListGroupsRequest::default()).await?;
    refused(listed.error_code, None)?;
    let mut of_shares = DescribeShareGroupOffsetsRequest::default();
    let mut of_others = OffsetFetchRequest::default();
    let mut groups = listed.groups;
    let access = cx.access();
    groups.retain(|group| access.sees_group(&group.group_id));
    for group in groups {
        let id = group.group_id;
        if group.group_type.eq_ignore_ascii_case("share") {
            let wanted = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(id);
            of_shares.groups.push(wanted.with_topics(None));
        } else {
            let wanted = OffsetFetchRequestGroup::default().with_group_id(id);
            of_others.groups.push(wanted.with_topics(None));
        }
    }
    let mut readers = Vec::new();
    let mut add = |group: &str, is_share_group, offsets: Vec<(i32, i64)>| {
        let known = offsets.into_iter().filter(|(_, offset)| 0 <= *offset);
        readers.push(TopicReader {
            group: group.to_owned(),
            is_share_group,
            offsets: known.map(|(index, at)| ((topic.into(), index), at)).collect(),
        });
    };
    if !of_others.groups.is_empty() {
        for group in client.at(broker, 9, &of_others).await?.groups {
            refused(group.error_code, None)?;
            let topics = group.topics.iter().filter(|it| it.name.as_str() == topic);
            let partitions = topics.flat_map(|it| &it.partitions);
            let offsets = partitions.map(|it| (it.partition_index, it.committed_offset));
            add(&group.group_id, false, offsets.collect());
        }
    }
    if !of_shares.groups.is_empty() {
        for group in client.at(broker, 0, &of_shares).await?.groups {
            refused(group.error_code, group.error_message.as_ref())?;
            let topics = group.topics.iter().filter(|it| it.topic_name.as_str() == topic);
            let partitions = topics.flat_map(|it| &it.partitions);
            let offsets = partitions.map(|it| (it.partition_index, it.start_offset));
            add(&group.group_id, true, offsets.collect());
        }
    }
    Ok(readers)
}
