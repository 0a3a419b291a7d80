//! The reading of a source's groups and their offsets. Nothing here knows the destination.
//!
//! - A group's offsets are read from the broker that has listed it. While its coordinator moves, no broker may list it, or two. The
//!   coordinator is then looked up.
//! - A failure spares the other groups, because they need [lower bounds](super::round::lower_bounds) even while the recovery point is held.
//! - No request finds the groups that read a topic, so all selected groups must be read. If most of them read other topics, the last
//!   reading is used again for as long as `__consumer_offsets` has not grown.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
};

use client::{
    OFFSET_FETCH_BATCHED, fetched_groups,
    mirrors::{GROUPS_EXCLUDE, GROUPS_INCLUDE},
    offset_fetch_request,
};
use cluster::PartitionKey;
use kafka_protocol::messages::{
    DescribeShareGroupOffsetsRequest, GroupId, ListGroupsRequest, OffsetFetchRequest,
    describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup,
};
use protocol::{error::ErrorCode, topic_name::OFFSETS};

use super::{
    name_scope::GroupSelection,
    permissions::denied_names,
    reader::{BrokerRequests, LogBoundary, SourceReader, check},
    round::{PartitionOffsets, SourceGroup, SourceGroups},
    source_coordinators,
    topology::{OffsetsTopic, TopicSet},
};

/// These versions have the state of a group.
const LIST_GROUPS: RangeInclusive<i16> = 4..=5;

/// This version of OffsetFetch takes one group. Apache Kafka 2.8 has no later one.
const OFFSET_FETCH_SINGLE: i16 = 7;

const GROUPS_PER_REQUEST: usize = 100;

/// The memory for the groups of one round, which is enough for a million offsets. A group or an offset takes [`ENTRY_BYTES`] and its text.
const BYTES_MAX: usize = 128 << 20;
const ENTRY_BYTES: usize = 128;

/// A reading is kept for later rounds if the source had to describe more uncopied groups than this for it.
const UNCOPIED_COUNT_CHEAP: usize = 800;

/// The groups and the topics whose offsets are to be read.
pub(super) struct GroupQuery<'a> {
    pub(super) selection: &'a GroupSelection,
    pub(super) topics: &'a TopicSet,
    pub(super) offsets_topic: &'a OffsetsTopic,
    /// The mirror's user may describe all groups with this prefix.
    pub(super) permitted_prefix: Option<&'a str>,
    /// These groups are read even if no broker lists them. The value says whether it is a share group.
    pub(super) known: BTreeMap<String, bool>,
}

/// The outcome of a [`GroupQuery`].
#[derive(Debug, Clone, Default)]
pub(super) struct GroupReading {
    pub(super) groups: SourceGroups,
    /// The mirror's user may not describe these groups, so their offsets are unknown.
    pub(super) denied: BTreeSet<String>,
    /// Whether a broker has listed any selected group.
    pub(super) has_match: bool,
    /// The permissions do not suffice to tell whether the brokers have listed all groups.
    may_lack_groups: bool,
    /// The first reason why a group or an offset is missing for now.
    pub(super) failure: Option<String>,
}

/// Reads the groups of one source, round after round.
#[derive(Default)]
pub(super) struct GroupReader {
    was_costly: bool,
    last: Option<(ReadingKey, GroupReading)>,
}

/// Two readings with equal keys have the same offsets.
#[derive(PartialEq, Eq)]
struct ReadingKey {
    /// The high watermarks of `__consumer_offsets` before the reading.
    log_ends: PartitionOffsets,
    partitions: Vec<PartitionKey>,
}

impl GroupReader {
    pub(super) async fn read(
        &mut self,
        reader: &mut SourceReader,
        query: &GroupQuery<'_>,
    ) -> GroupReading {
        let key = if self.was_costly { ReadingKey::read(reader, query).await } else { None };
        if let Some((last_key, last)) = &self.last
            && Some(last_key) == key.as_ref()
        {
            return last.clone();
        }
        let mut collector = GroupCollector::new(query.topics);
        collector.collect(reader, query).await;
        let GroupCollector { mut reading, listed_count, .. } = collector;
        let read_count = reading.groups.len();
        reading.groups.retain(|_, it| !it.offsets.is_empty());
        let uncopied_count = (listed_count + read_count).saturating_sub(2 * reading.groups.len());
        reader.uncopied_count += uncopied_count;
        self.was_costly = UNCOPIED_COUNT_CHEAP < uncopied_count;
        // Another topic has the offsets of share groups.
        let is_reusable =
            reading.failure.is_none() && reading.groups.values().all(|it| !it.is_share);
        self.last = key.filter(|_| is_reusable).map(|key| (key, reading.clone()));
        reading
    }

    /// Makes the next reading a new one. Permissions and members can change without a record in `__consumer_offsets`.
    pub(super) fn forget(&mut self) {
        self.last = None;
    }
}

impl GroupReading {
    /// Returns sentences about the groups that this reading leaves out for lack of a permission.
    pub(super) fn omissions(&self) -> Vec<String> {
        let denied = (!self.denied.is_empty()).then(|| {
            format!(
                "{} Those offsets are not copied. Grant the permission, or use {GROUPS_EXCLUDE}.",
                denied_names("group", &self.denied)
            )
        });
        let unchecked = self.may_lack_groups.then(|| {
            format!(
                "The mirror cannot tell whether the source lists all its groups. Its user needs DESCRIBE on the topic {OFFSETS}, or on \
                 all groups that {GROUPS_INCLUDE} can match."
            )
        });
        denied.into_iter().chain(unchecked).collect()
    }
}

/// Returns a warning if `groups.include` is set, and the source lists no group that it selects.
pub(crate) async fn check_for_match(
    reader: &mut SourceReader,
    selection: &GroupSelection,
) -> Option<String> {
    let warning = selection.no_match_warning()?;
    let no_topics = TopicSet::default();
    let mut collector = GroupCollector::new(&no_topics);
    collector.list(reader, selection).await.ok()?;
    (!collector.reading.has_match).then_some(warning)
}

impl ReadingKey {
    async fn read(reader: &mut SourceReader, query: &GroupQuery<'_>) -> Option<Self> {
        let OffsetsTopic::Visible(topic) = query.offsets_topic else { return None };
        let log_ends = reader.offsets(topic, LogBoundary::HighWatermark).await.ok()?;
        let partitions = query.topics.partitions().map(|(_, key, _)| key).collect();
        // A source with many groups and an empty topic keeps their offsets in another place.
        log_ends.values().any(|it| 0 < *it).then_some(Self { log_ends, partitions })
    }
}

/// A reading that is under way.
struct GroupCollector<'a> {
    topics: &'a TopicSet,
    reading: GroupReading,
    coordinators: BTreeMap<String, i32>,
    listed_count: usize,
    bytes: usize,
}

/// Whether OffsetFetch refuses an offset that an open transaction is about to change.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OffsetStability {
    Required,
    Ignored,
}

impl<'a> GroupCollector<'a> {
    fn new(topics: &'a TopicSet) -> Self {
        let (reading, coordinators) = (GroupReading::default(), BTreeMap::new());
        Self { topics, reading, coordinators, listed_count: 0, bytes: 0 }
    }

    async fn collect(&mut self, reader: &mut SourceReader, query: &GroupQuery<'_>) {
        let scope = &query.selection.scope;
        if !scope.prefixes.is_empty() {
            match source_coordinators::are_all_available(
                reader,
                query.offsets_topic,
                query.permitted_prefix,
            )
            .await
            {
                Some(outcome) => self.note(outcome),
                None => self.reading.may_lack_groups = true,
            }
        }
        let listed = self.list(reader, query.selection).await;
        self.note(listed);
        for (id, is_share) in &query.known {
            let unlisted = SourceGroup { is_share: *is_share, ..SourceGroup::default() };
            self.reading.groups.entry(id.clone()).or_insert(unlisted);
        }
        // A lookup would make the source create `__consumer_offsets`.
        if *query.offsets_topic != OffsetsTopic::Absent {
            for id in &scope.exact {
                self.reading.groups.entry(id.clone()).or_default();
            }
        }
        let found = self.find_coordinators(reader).await;
        self.note(found);
        // A request for stable offsets reveals a transaction that a drain must wait for, but it hides the offset that is committed.
        self.fetch(reader, OffsetStability::Required).await;
        self.fetch(reader, OffsetStability::Ignored).await;
        let fetched = self.fetch_shares(reader).await;
        self.note(fetched);
    }

    async fn list(
        &mut self,
        reader: &mut SourceReader,
        selection: &GroupSelection,
    ) -> Result<(), String> {
        let requests = reader.to_all(&ListGroupsRequest::default());
        let listing = reader.call(LIST_GROUPS, requests, |broker, _, response| {
            check(response.error_code, || "the list of its groups".to_owned())?;
            self.listed_count += response.groups.len();
            for listed in
                response.groups.iter().filter(|it| selection.pattern.selects(&it.group_id))
            {
                let id = listed.group_id.as_str();
                self.charge(2 * id.len())?;
                self.reading.has_match = true;
                if self.reading.groups.contains_key(id) {
                    self.coordinators.remove(id);
                } else {
                    self.coordinators.insert(id.to_owned(), broker);
                }
                let group = self.reading.groups.entry(id.to_owned()).or_default();
                group.is_share = listed.protocol_type.as_str() == "share";
                group.has_members |= !matches!(listed.group_state.as_str(), "Empty" | "Dead");
            }
            Ok(())
        });
        listing.await
    }

    async fn find_coordinators(&mut self, reader: &mut SourceReader) -> Result<(), String> {
        let mut ids = Vec::from_iter(self.reading.groups.keys().cloned());
        ids.retain(|id| !self.coordinators.contains_key(id));
        for (id, error_code, broker) in source_coordinators::find(reader, &ids).await? {
            if self.accepts(error_code, &id) {
                self.coordinators.insert(id, broker);
            }
        }
        Ok(())
    }

    /// Reads all consumer groups if stability is required, and otherwise those that had an unstable offset.
    async fn fetch(&mut self, reader: &mut SourceReader, stability: OffsetStability) {
        let require_stable = stability == OffsetStability::Required;
        let mut by_version: BTreeMap<i16, BrokerRequests<OffsetFetchRequest>> = BTreeMap::new();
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
                    if !self.accepts(group.error_code, &group.group_id) {
                        continue;
                    }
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
            let fetched = fetching.await;
            self.note(fetched);
        }
    }

    /// No API tells which records beyond its start offset a share group has acknowledged. It gets those again after a failover.
    async fn fetch_shares(&mut self, reader: &mut SourceReader) -> Result<(), String> {
        let mut requests = BrokerRequests::new();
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
                if !self.accepts(group.error_code, &group.group_id) {
                    continue;
                }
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
            if self.reading.groups.get(id).is_some_and(&is_wanted) {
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
        let Some(key) = self.topics.key(topic, index) else { return Ok(()) };
        let is_unstable = error_code == ErrorCode::UnstableOffsetCommit.code();
        if !is_unstable && !self.accepts(error_code, group_id) {
            return Ok(());
        }
        let Some(group) = self.reading.groups.get_mut(group_id) else { return Ok(()) };
        group.has_open_transaction |= is_unstable;
        if !is_unstable && 0 <= offset {
            group.offsets.insert(key, (offset, metadata.to_owned()));
        }
        self.charge(metadata.len())
    }

    /// Returns whether the source has reported no error for the group, and notes the error otherwise.
    fn accepts(&mut self, error_code: i16, group_id: &str) -> bool {
        match ErrorCode::try_from_code(error_code) {
            None => return true,
            // The group has been deleted since it was listed, so it has no offsets.
            Some(ErrorCode::GroupIdNotFound) => (),
            Some(ErrorCode::GroupAuthorizationFailed) => {
                if self.reading.groups.contains_key(group_id) {
                    self.reading.denied.insert(group_id.to_owned());
                }
            }
            Some(_) => {
                self.note(check(error_code, || format!("the offsets of the group {group_id}")))
            }
        }
        false
    }

    fn note(&mut self, outcome: Result<(), String>) {
        self.reading.failure = self.reading.failure.take().or(outcome.err());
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
