//! The reading of a source's groups and their offsets.
//!
//! A group's offsets are read from the broker that has listed it. While its coordinator moves, no broker may list it, or two. The
//! coordinator is then looked up.

use std::{collections::BTreeMap, ops::RangeInclusive};

use client::{
    OFFSET_FETCH_BATCHED, fetched_groups,
    mirrors::{GROUPS_EXCLUDE, GROUPS_INCLUDE},
    offset_fetch_request,
};
use cluster::mirrors::{Mirror, MirrorPattern};
use kafka_protocol::messages::{
    DescribeShareGroupOffsetsRequest, FindCoordinatorRequest, GroupId, ListGroupsRequest,
    OffsetFetchRequest,
    describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup,
};
use protocol::error::ErrorCode;

use super::{
    reader::{Reader, Requests, check},
    round::{Groups, SourceGroup},
    topology::Copies,
};

/// From the first version with the state of a group on.
const LIST_GROUPS: RangeInclusive<i16> = 4..=5;

/// The versions that take one key, which all sources serve.
const FIND_COORDINATOR: RangeInclusive<i16> = 1..=3;

/// The OffsetFetch of Apache Kafka 2.8, which takes one group.
const OFFSET_FETCH_SINGLE: i16 = 7;

const GROUPS_PER_REQUEST: usize = 100;

/// The memory for the groups of one round, which is enough for a million offsets, and what a group or an offset takes beside its text.
const BYTES_MAX: usize = 128 << 20;
const ENTRY_BYTES: usize = 128;

/// The groups that have been read so far.
struct Reading<'a> {
    copies: &'a Copies,
    groups: Groups,
    coordinators: BTreeMap<String, i32>,
    bytes: usize,
}

/// `previous` has the groups of an earlier round, which are read even if no broker lists them.
pub(super) async fn read(
    reader: &mut Reader,
    mirror: &Mirror,
    copies: &Copies,
    previous: &Groups,
) -> Result<Groups, String> {
    let setting =
        |key: &str| mirror.connection.get(key).map(String::as_str).filter(|it| !it.is_empty());
    let pattern =
        MirrorPattern::new(setting(GROUPS_INCLUDE).unwrap_or(".*"), setting(GROUPS_EXCLUDE))?;
    let mut reading =
        Reading { copies, groups: Groups::new(), coordinators: BTreeMap::new(), bytes: 0 };
    reading.list(reader, &pattern).await?;
    for (id, group) in previous {
        let unlisted = SourceGroup { is_share: group.is_share, ..SourceGroup::default() };
        reading.groups.entry(id.clone()).or_insert(unlisted);
    }
    reading.find_coordinators(reader).await?;
    // A request for stable offsets reveals a transaction that a drain must wait for, but it hides the offset that is committed.
    reading.fetch(reader, Stability::Required).await?;
    reading.fetch(reader, Stability::Ignored).await?;
    reading.fetch_shares(reader).await?;
    reading.groups.retain(|_, it| !it.offsets.is_empty());
    Ok(reading.groups)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stability {
    Required,
    Ignored,
}

impl Reading<'_> {
    async fn list(&mut self, reader: &mut Reader, pattern: &MirrorPattern) -> Result<(), String> {
        let requests = reader.to_all(&ListGroupsRequest::default());
        let listing = reader.call(LIST_GROUPS, requests, |broker, _, response| {
            check(response.error_code, || "the list of its groups".to_owned())?;
            for listed in response.groups.iter().filter(|it| pattern.matches(&it.group_id)) {
                let id = listed.group_id.as_str();
                self.charge(2 * id.len())?;
                if self.groups.contains_key(id) {
                    self.coordinators.remove(id);
                } else {
                    self.coordinators.insert(id.to_owned(), broker);
                }
                let group = self.groups.entry(id.to_owned()).or_default();
                group.is_share = listed.protocol_type.as_str() == "share";
                group.has_members |= !matches!(listed.group_state.as_str(), "Empty" | "Dead");
            }
            Ok(())
        });
        listing.await
    }

    async fn find_coordinators(&mut self, reader: &mut Reader) -> Result<(), String> {
        let unknown = self.groups.keys().filter(|id| !self.coordinators.contains_key(*id));
        let requests =
            unknown.map(|id| FindCoordinatorRequest::default().with_key(id.clone().into()));
        let requests = reader.to_any(requests.collect());
        let lookup = reader.call(FIND_COORDINATOR, requests, |_, request, response| {
            check_group(response.error_code, &request.key)?;
            self.coordinators.insert(request.key.to_string(), response.node_id.0);
            Ok(())
        });
        lookup.await
    }

    /// Reads all consumer groups if stability is required, and otherwise those that had an unstable offset.
    async fn fetch(&mut self, reader: &mut Reader, stability: Stability) -> Result<(), String> {
        let require_stable = stability == Stability::Required;
        let mut by_version: BTreeMap<i16, Requests<OffsetFetchRequest>> = BTreeMap::new();
        for (broker, ids) in
            self.by_coordinator(|it| !it.is_share && (require_stable || it.has_open_transaction))
        {
            let (version, group_count) =
                if reader.serves::<OffsetFetchRequest>(broker, OFFSET_FETCH_BATCHED) {
                    (OFFSET_FETCH_BATCHED, GROUPS_PER_REQUEST)
                } else {
                    (OFFSET_FETCH_SINGLE, 1)
                };
            let requests = ids
                .chunks(group_count)
                .map(|ids| offset_fetch_request(version, ids).with_require_stable(require_stable));
            by_version.entry(version).or_default().insert(broker, requests.collect());
        }
        for (version, requests) in by_version {
            let fetching = reader.call(version..=version, requests, |_, request, response| {
                for group in fetched_groups(request, response) {
                    check_group(group.error_code, &group.group_id)?;
                    for topic in &group.topics {
                        for it in &topic.partitions {
                            let partition = (topic.name.as_str(), it.partition_index);
                            let committed =
                                (it.committed_offset, it.metadata.as_deref().unwrap_or_default());
                            self.add(&group.group_id, partition, it.error_code, committed)?;
                        }
                    }
                }
                Ok(())
            });
            fetching.await?;
        }
        Ok(())
    }

    /// No API tells which records beyond its start offset a share group has acknowledged. It gets those again after a failover.
    async fn fetch_shares(&mut self, reader: &mut Reader) -> Result<(), String> {
        let mut requests = Requests::new();
        for (broker, ids) in self.by_coordinator(|it| it.is_share) {
            let request = |id| {
                let group = DescribeShareGroupOffsetsRequestGroup::default()
                    .with_group_id(id)
                    .with_topics(None);
                DescribeShareGroupOffsetsRequest::default().with_groups(vec![group])
            };
            requests.insert(broker, ids.into_iter().map(request).collect());
        }
        let fetching = reader.call(0..=0, requests, |_, _, response| {
            for group in &response.groups {
                check_group(group.error_code, &group.group_id)?;
                for topic in &group.topics {
                    for it in &topic.partitions {
                        let partition = (topic.topic_name.as_str(), it.partition_index);
                        self.add(&group.group_id, partition, it.error_code, (it.start_offset, ""))?;
                    }
                }
            }
            Ok(())
        });
        fetching.await
    }

    fn by_coordinator(
        &self,
        is_wanted: impl Fn(&SourceGroup) -> bool,
    ) -> BTreeMap<i32, Vec<GroupId>> {
        let mut ids: BTreeMap<i32, Vec<GroupId>> = BTreeMap::new();
        for (id, broker) in &self.coordinators {
            if self.groups.get(id).is_some_and(&is_wanted) {
                ids.entry(*broker).or_default().push(GroupId(id.clone().into()));
            }
        }
        ids
    }

    fn add(
        &mut self,
        group_id: &str,
        (topic, index): (&str, i32),
        error_code: i16,
        (offset, metadata): (i64, &str),
    ) -> Result<(), String> {
        let (Some(key), Some(group)) =
            (self.copies.key(topic, index), self.groups.get_mut(group_id))
        else {
            return Ok(());
        };
        if error_code == ErrorCode::UnstableOffsetCommit.code() {
            group.has_open_transaction = true;
            return Ok(());
        }
        check_group(error_code, group_id)?;
        if 0 <= offset {
            group.offsets.insert(key, (offset, metadata.to_owned()));
        }
        self.charge(metadata.len())
    }

    fn charge(&mut self, text_bytes: usize) -> Result<(), String> {
        self.bytes += ENTRY_BYTES + text_bytes;
        if BYTES_MAX < self.bytes {
            return Err(format!(
                "The source has too many groups and offsets. Select fewer with {GROUPS_INCLUDE}."
            ));
        }
        Ok(())
    }
}

/// A group that has been deleted since it was listed has no offsets.
fn check_group(code: i16, group_id: &str) -> Result<(), String> {
    if code == ErrorCode::GroupIdNotFound.code() {
        return Ok(());
    }
    check(code, || format!("the offsets of the group {group_id}"))
}
