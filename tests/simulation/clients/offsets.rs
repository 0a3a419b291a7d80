//! A consumer that commits offsets and reads them back. To the judge, a commit is a transaction without records.

use kafka_protocol::messages::{
    GroupId, OffsetCommitRequest, OffsetFetchRequest,
    offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
    offset_fetch_request::OffsetFetchRequestTopic,
};
use protocol::error::ErrorCode;

use super::{Client, Coordinator, GROUPS, Pace};
use crate::{common::topic_name, judge::Outcome, setup::PLAIN};

const GROUP: &str = GROUPS[0];

pub(super) async fn run(mut client: Client, mut pace: Pace) {
    loop {
        commit(&mut client).await.expect("a commit");
        pace.next().await;
        fetch(&mut client, GROUP).await.expect("an offset");
    }
}

pub(super) async fn fetch(client: &mut Client, group: &'static str) -> Result<(), ErrorCode> {
    let topic = OffsetFetchRequestTopic::default()
        .with_name(topic_name(PLAIN))
        .with_partition_indexes(vec![0]);
    let request = OffsetFetchRequest::default()
        .with_group_id(GroupId(group.into()))
        .with_topics(Some(vec![topic]))
        .with_require_stable(true);
    let fetched = client.call_coordinator(Coordinator::Group(group), (7, &request), |it| match it
        .error_code
    {
        0 => it.topics[0].partitions[0].error_code,
        code => code,
    });
    let offset = fetched.await?.topics[0].partitions[0].committed_offset;
    client.judge.read_offset(group, offset.try_into().ok());
    Ok(())
}

async fn commit(client: &mut Client) -> Result<(), ErrorCode> {
    let commit = client.judge.begin(GROUP);
    let offset =
        OffsetCommitRequestPartition::default().with_committed_offset(commit.try_into().unwrap());
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name(PLAIN))
        .with_partitions(vec![offset]);
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(GROUP.into()))
        .with_topics(vec![topic]);
    client.unanswered = 0;
    let committed = client.call_coordinator(Coordinator::Group(GROUP), (8, &request), |it| {
        it.topics[0].partitions[0].error_code
    });
    committed.await?;
    client.judge.end(commit, Outcome::Committed);
    if 0 < client.unanswered {
        client.judge.may_arrive_again(commit);
    }
    Ok(())
}
