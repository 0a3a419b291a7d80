//! The groups that a broker of Apache Kafka coordinates. No samples of them are taken, so they have no rates and never count as stuck.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use client::{OFFSET_FETCH_BATCHED, decode_assignment, offset_fetch_request};
use console::reports::{
    QueryError, QueryResult,
    groups::{
        self, EXAMINED_MAX, EvidenceQuery, GroupEvidence, GroupList, GroupQuery, GroupsQuery,
        PartitionReader, ReadersQuery,
    },
};
use coordinator::group::stats::{
    CommitView, CoordinatorView, DetailedGroupView, GroupView, MemberView, TopicView,
};
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, GroupId, ListGroupsRequest,
};

use super::KafkaBroker;
use crate::api::console::{
    QueryCall,
    groups::{detail_of, list_of, position},
};

/// The most groups that are described for one query.
const GROUPS_MAX: usize = 5000;

/// Kafka's names of the groups' types and states, which the coordinator's views have as constants.
const KINDS: [&str; 4] = ["classic", "consumer", "share", "streams"];
const STATES: [&str; 8] = [
    "Stable",
    "Empty",
    "PreparingRebalance",
    "CompletingRebalance",
    "Assigning",
    "Reconciling",
    "NotReady",
    "Dead",
];

type GroupDetails = BTreeMap<GroupId, DetailedGroupView>;

pub(in crate::api::console) async fn list(
    kafka: &KafkaBroker,
    call: QueryCall<'_>,
    query: GroupsQuery,
) -> QueryResult<GroupList> {
    let (described, is_partial) = kafka.groups(|id| call.ctx.access.sees_group(id)).await?;
    let groups = described.iter().map(|(id, it)| {
        let topics = it.commits.chunk_by(|a, b| a.topic == b.topic).map(|commits| TopicView {
            name: Arc::clone(&commits[0].topic),
            offsets: commits.iter().map(|it| (it.partition, it.offset)).collect(),
        });
        GroupView {
            id: id.as_str().into(),
            kind: it.kind,
            state: it.state,
            member_count: it.members.len(),
            topics: topics.collect(),
        }
    });
    let view = CoordinatorView {
        groups: groups.collect(),
        left_out: is_partial.into(),
        ..CoordinatorView::default()
    };
    call.blocking(move |broker, access| list_of(broker, access, view, &query)).await
}

pub(in crate::api::console) async fn detail(
    kafka: &KafkaBroker,
    call: QueryCall<'_>,
    GroupQuery { id }: GroupQuery,
) -> QueryResult<Option<groups::GroupDetail>> {
    call.describe_group(&id)?;
    let (mut described, is_partial) = kafka.groups(|other| other == id).await?;
    let unread = || {
        QueryError::Failed(format!(
            "Node {} runs Apache Kafka, from which the console reads only consumer groups.",
            kafka.id
        ))
    };
    match described.pop_first() {
        None if is_partial => Err(unread()),
        found => Ok(found.map(|(_, group)| detail_of(&kafka.broker, &call.ctx.access, &id, group))),
    }
}

pub(in crate::api::console) async fn examine(
    kafka: &KafkaBroker,
    call: QueryCall<'_>,
    EvidenceQuery { ids }: EvidenceQuery,
) -> QueryResult<Vec<GroupEvidence>> {
    let ids: BTreeSet<String> = ids.into_iter().take(EXAMINED_MAX).collect();
    let is_wanted = |id: &str| ids.contains(id) && call.ctx.access.sees_group(id);
    let (described, _) = kafka.groups(is_wanted).await?;
    let all = described.into_iter().map(|(id, group)| GroupEvidence {
        id: id.to_string(),
        has_assignment: group.members.iter().any(|it| !it.assignment.is_empty()),
        detail: detail_of(&kafka.broker, &call.ctx.access, &id, group),
        ..GroupEvidence::default()
    });
    Ok(all.collect())
}

pub(in crate::api::console) async fn offsets(
    kafka: &KafkaBroker,
    call: QueryCall<'_>,
    query: ReadersQuery,
) -> QueryResult<Vec<PartitionReader>> {
    let (described, _) = kafka.groups(|id| call.ctx.access.sees_group(id)).await?;
    let is_wanted = |it: &&CommitView| {
        query
            .partitions
            .iter()
            .any(|(topic, index)| (&**topic, *index) == (&*it.topic, it.partition))
            && call.ctx.access.sees_topic(&it.topic)
    };
    let readers = described.iter().flat_map(|(id, group)| {
        group.commits.iter().filter(is_wanted).map(|it| PartitionReader {
            group: id.to_string(),
            is_queue: false,
            position: position(&it.topic, it.partition, it.offset),
        })
    });
    Ok(readers.collect())
}

impl KafkaBroker {
    /// Returns the consumer groups of both protocols, and whether a wanted group was left out for their number or for its kind.
    async fn groups(&self, is_wanted: impl Fn(&str) -> bool) -> QueryResult<(GroupDetails, bool)> {
        let response = self.call(&ListGroupsRequest::default()).await?;
        self.check(response.error_code)?;
        let listed: Vec<_> =
            response.groups.into_iter().filter(|it| is_wanted(&it.group_id)).collect();
        let groups = listed.iter().filter_map(|it| {
            let named = |names: &[&'static str], name: &str| {
                names.iter().copied().find(|it| it.eq_ignore_ascii_case(name))
            };
            // Brokers before 3.8 tell no type, and have only one.
            let kind = named(&KINDS, &it.group_type).unwrap_or(KINDS[0]);
            let state = named(&STATES, &it.group_state)?;
            let members = Vec::new();
            let commits = Vec::new();
            KINDS[..2]
                .contains(&kind)
                .then(|| (it.group_id.clone(), DetailedGroupView { kind, state, members, commits }))
        });
        let mut described: GroupDetails = groups.take(GROUPS_MAX).collect();
        if !described.is_empty() {
            self.add_classic_members(&mut described).await?;
            self.add_consumer_members(&mut described).await?;
            self.add_commits(&mut described).await?;
        }
        let is_partial = described.len() < listed.len();
        Ok((described, is_partial))
    }

    async fn add_classic_members(&self, described: &mut GroupDetails) -> QueryResult<()> {
        let request = DescribeGroupsRequest::default().with_groups(ids(described, "classic"));
        for group in self.call(&request).await?.groups {
            self.check(group.error_code)?;
            let is_consumer = &*group.protocol_type == "consumer";
            let members = group.members.into_iter().map(|it| MemberView {
                id: it.member_id.as_str().into(),
                instance_id: it.group_instance_id.map(|it| it.to_string()),
                client_id: it.client_id.to_string(),
                client_host: it.client_host.to_string(),
                assignment: decode_assignment(it.member_assignment)
                    .into_iter()
                    .filter(|_| is_consumer)
                    .collect(),
                is_awaited: false,
            });
            described.entry(group.group_id).and_modify(|it| it.members = members.collect());
        }
        Ok(())
    }

    async fn add_consumer_members(&self, described: &mut GroupDetails) -> QueryResult<()> {
        let request =
            ConsumerGroupDescribeRequest::default().with_group_ids(ids(described, "consumer"));
        // The broker may not serve the request.
        if request.group_ids.is_empty() {
            return Ok(());
        }
        for group in self.call(&request).await?.groups {
            self.check(group.error_code)?;
            let members = group.members.into_iter().map(|it| MemberView {
                id: it.member_id.as_str().into(),
                instance_id: it.instance_id.map(|it| it.to_string()),
                client_id: it.client_id.to_string(),
                client_host: it.client_host.to_string(),
                assignment: (it.assignment.topic_partitions.into_iter())
                    .map(|it| (it.topic_name.to_string(), it.partitions))
                    .collect(),
                is_awaited: false,
            });
            described.entry(group.group_id).and_modify(|it| it.members = members.collect());
        }
        Ok(())
    }

    async fn add_commits(&self, described: &mut GroupDetails) -> QueryResult<()> {
        let ids = Vec::from_iter(described.keys().cloned());
        for group in self.call(&offset_fetch_request(OFFSET_FETCH_BATCHED, &ids)).await?.groups {
            self.check(group.error_code)?;
            let commits = group.topics.iter().flat_map(|topic| {
                let name: Arc<str> = topic.name.as_str().into();
                let committed = topic.partitions.iter().filter(|it| 0 <= it.committed_offset);
                committed.map(move |it| CommitView {
                    topic: Arc::clone(&name),
                    partition: it.partition_index,
                    offset: it.committed_offset,
                    timestamp: -1,
                })
            });
            described.entry(group.group_id.clone()).and_modify(|it| it.commits = commits.collect());
        }
        Ok(())
    }
}

fn ids(described: &GroupDetails, kind: &str) -> Vec<GroupId> {
    let of_kind = described.iter().filter(|(_, it)| it.kind == kind);
    of_kind.map(|(id, _)| id.clone()).collect()
}
