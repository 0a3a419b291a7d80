//! A consumer that commits offsets and reads them back. To the judge, a commit is a transaction without records.

use kafka_protocol::messages::{
    GroupId, OffsetCommitRequest, OffsetFetchRequest, OffsetFetchResponse,
    offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
    offset_fetch_request::OffsetFetchRequestTopic,
};
use protocol::error::ErrorCode;

use super::{Client, Coordinator, GROUPS, Pace};
use crate::{
    common::topic_name,
    judge::Outcome,
    setup::{PLAIN, Partition},
};

const GROUP: &str = GROUPS[0];

/// The partition of the offsets that only count commits.
pub(super) const COUNTER: Partition = Partition { topic: PLAIN, index: 0 };

pub(super) async fn run(mut client: Client, mut pace: Pace) {
    loop {
        commit(&mut client).await.expect("a commit");
        pace.next().await;
        fetch(&mut client, GROUP).await.expect("an offset");
    }
}

pub(super) async fn fetch(client: &mut Client, group: &'static str) -> Result<(), ErrorCode> {
    let offset = committed(client, group, COUNTER).await?;
    client.judge.read_offset(group, offset.try_into().ok());
    Ok(())
}

pub(crate) async fn committed(
    client: &mut Client,
    group: &'static str,
    partition: Partition,
) -> Result<i64, ErrorCode> {
    let request = fetch_request_in(group, partition);
    let response = client.call_coordinator(Coordinator::Group(group), (7, &request), |it| {
        fetched(it).err().map_or(0, |it| it.code())
    });
    fetched(&response.await?)
}

async fn commit(client: &mut Client) -> Result<(), ErrorCode> {
    let commit = client.judge.begin(GROUP);
    client.unanswered = 0;
    store(client, GROUP, COUNTER, commit.try_into().unwrap()).await?;
    client.judge.end(commit, Outcome::Committed);
    if 0 < client.unanswered {
        client.judge.may_arrive_again(commit);
    }
    Ok(())
}

pub(crate) async fn store(
    client: &mut Client,
    group: &'static str,
    partition: Partition,
    offset: i64,
) -> Result<(), ErrorCode> {
    let request = commit_request_in(group, partition, offset);
    let committed = client.call_coordinator(Coordinator::Group(group), (8, &request), |it| {
        it.topics[0].partitions[0].error_code
    });
    committed.await.map(drop)
}

pub(crate) fn commit_request(group: &'static str, offset: i64) -> OffsetCommitRequest {
    commit_request_in(group, COUNTER, offset)
}

fn commit_request_in(
    group: &'static str,
    partition: Partition,
    offset: i64,
) -> OffsetCommitRequest {
    let offset = OffsetCommitRequestPartition::default()
        .with_partition_index(partition.index)
        .with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name(partition.topic))
        .with_partitions(vec![offset]);
    OffsetCommitRequest::default().with_group_id(GroupId(group.into())).with_topics(vec![topic])
}

pub(crate) fn fetch_request(group: &'static str) -> OffsetFetchRequest {
    fetch_request_in(group, COUNTER)
}

fn fetch_request_in(group: &'static str, partition: Partition) -> OffsetFetchRequest {
    let topic = OffsetFetchRequestTopic::default()
        .with_name(topic_name(partition.topic))
        .with_partition_indexes(vec![partition.index]);
    OffsetFetchRequest::default()
        .with_group_id(GroupId(group.into()))
        .with_topics(Some(vec![topic]))
        .with_require_stable(true)
}

/// The offset in the response to a [`fetch_request`].
pub(crate) fn fetched(response: &OffsetFetchResponse) -> Result<i64, ErrorCode> {
    let check = |code| ErrorCode::try_from_code(code).map_or(Ok(()), Err);
    check(response.error_code)?;
    let partition = &response.topics[0].partitions[0];
    check(partition.error_code).map(|()| partition.committed_offset)
}
