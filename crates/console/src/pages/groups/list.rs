//! The groups of all brokers, with their verdicts, and their lag in records and in time.
//!
//! The lag in time is the age of the first unread record. Reading one for every partition would be too slow, so the groups that are not
//! among the furthest behind get an estimate.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
};

use futures_util::future::{join, join_all};
use maud::{Html, html};
use network::clock;

use super::{MissingReports, examination::ExaminedGroups, inspect, members, topic_links, verdict};
use crate::{
    context::PageCx,
    pages::{
        clients::GroupRefusals,
        queues,
        verdicts::{self, Verdict},
        words::{counted, finding, or_dash, rate_key},
    },
    reports::{
        connections::ClientConnection,
        groups::{
            EXAMINED_MAX, EvidenceQuery, GroupEvidence, GroupSummary, GroupsQuery, InspectedLog,
            NextRecord, QueueOutcomes, QueuePartition, QueuesQuery, SHARE,
        },
    },
    ui::{self, Finding, Level, Sentence, Table, fmt, link},
};

/// The most partitions of queues whose first record is read.
const QUEUE_PARTITIONS_MAX: usize = 500;

pub(in crate::pages) struct GroupListing {
    /// The groups. They are sorted by id until [`Self::judge`] sorts them for the reader.
    pub(in crate::pages) rows: Vec<GroupRow>,
    pub(in crate::pages) missing: MissingReports,
    is_partial: bool,
}

pub(in crate::pages) struct GroupRow {
    pub(in crate::pages) group: GroupSummary,
    pub(in crate::pages) age: LagAge,
    coordinator: i32,
    /// The verdicts that the group's page has, or `None` if the group was not examined.
    verdicts: Option<Vec<Verdict>>,
    /// The records in the partitions that have no committed offset.
    pub(super) uncommitted: i64,
    /// The outcomes of the records, if the group is a queue.
    pub(in crate::pages) outcomes: QueueOutcomes,
}

/// The age of the oldest unread record, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::pages) enum LagAge {
    Read(i64),
    /// Only some of the partitions were read.
    AtLeast(i64),
    /// The age is estimated as the lag divided by the rate at which records arrive.
    Estimated(i64),
    Unknown,
}

impl GroupListing {
    /// Lists the groups without ages and verdicts. With `topic`, only that topic counts.
    pub(super) async fn new(cx: &PageCx, topic: Option<&str>) -> Self {
        let topic = topic.map(str::to_owned);
        Self::gather(cx, GroupsQuery { topic, only_queues: false }).await
    }

    /// Lists the groups with ages and verdicts.
    pub(in crate::pages) async fn examined(cx: &PageCx, topic: Option<&str>) -> Self {
        let (listing, connections) = join(Self::new(cx, topic), members::connections(cx)).await;
        listing.read_ages(cx).await.judge(cx, &connections).await
    }

    pub(in crate::pages) async fn of_queues(cx: &PageCx) -> Self {
        let query = GroupsQuery { topic: None, only_queues: true };
        let listing = Self::gather(cx, query).await;
        listing.read_ages(cx).await.judge(cx, &[]).await
    }

    async fn gather(cx: &PageCx, query: GroupsQuery) -> Self {
        let of_queues = QueuesQuery { id: None, topic: query.topic.clone() };
        let (groups, queues) = join(cx.query_all(&query), cx.query_all(&of_queues)).await;
        let is_partial = groups.reports.iter().any(|(_, list)| list.is_partial);
        let summaries = groups
            .reports
            .into_iter()
            .flat_map(|(node, list)| list.groups.into_iter().map(move |it| (node, it)));
        let rows = summaries.map(|(coordinator, group)| GroupRow {
            group,
            age: LagAge::Unknown,
            coordinator,
            verdicts: None,
            uncommitted: 0,
            outcomes: QueueOutcomes::default(),
        });
        let mut rows: Vec<GroupRow> = rows.collect();
        rows.sort_unstable_by(|a, b| a.group.id.cmp(&b.group.id));
        // Duplicates are dropped, because for a moment two brokers may take themselves for a group's coordinator.
        rows.dedup_by(|a, b| a.group.id == b.group.id);

        let mut partitions = Vec::new();
        for (_, parts) in queues.reports {
            partitions.extend(parts.partitions);
            for (group, _, outcomes) in parts.outcomes {
                if let Some(row) = find(&mut rows, &group) {
                    row.outcomes.add(&outcomes);
                }
            }
        }
        add_queue_partitions(&mut rows, partitions);
        rows.retain(|row| query.topic.is_none() || !row.group.topics.is_empty());
        let missing = [groups.missing, queues.missing].concat();
        Self { rows, missing, is_partial }
    }

    async fn read_ages(mut self, cx: &PageCx) -> Self {
        let positions: Vec<_> = self.rows.iter().flat_map(|it| &it.group.lagging).collect();
        let logs = inspect(cx, &positions, &mut self.missing).await;
        let mut logs = &logs[..];
        let now = clock::now();
        for row in &mut self.rows {
            let own;
            (own, logs) = logs.split_at(row.group.lagging.len());
            row.age = row.age_by(own, now);
        }
        self
    }

    /// Gives the rows the verdicts of their pages, and sorts them for the reader. If there are too many, those that the search finds
    /// are examined first, then those with members, and then those with the largest lag.
    async fn judge(mut self, cx: &PageCx, connections: &[ClientConnection]) -> Self {
        let wanted = cx.params.get("q").trim().to_lowercase();
        self.rows.sort_by_cached_key(|row| {
            let is_wanted = row.group.id.to_lowercase().contains(&wanted);
            Reverse((is_wanted, row.has_members(), row.lag()))
        });
        let mut ids: BTreeMap<i32, Vec<String>> = BTreeMap::new();
        for row in &mut self.rows {
            let group = &row.group;
            let own = ids.entry(row.coordinator).or_default();
            if group.kind == SHARE {
                let length = row.lag().unwrap_or(0);
                row.verdicts = Some(queues::verdicts(
                    cx,
                    &group.id,
                    group.member_count,
                    length,
                    group.is_partial,
                    &row.outcomes,
                ));
            } else if own.len() < EXAMINED_MAX {
                own.push(group.id.clone());
            }
        }
        ids.retain(|_, ids| !ids.is_empty());
        let queries = ids
            .into_iter()
            .map(|(node, ids)| async move { cx.query(node, &EvidenceQuery { ids }).await });
        let reports = join_all(queries.collect::<Vec<_>>());
        let (reports, refusals) = join(reports, GroupRefusals::gather(cx, None)).await;
        // The groups of a coordinator that does not report stay without verdicts.
        let mut evidence: Vec<GroupEvidence> = reports.into_iter().flatten().flatten().collect();
        evidence.sort_by_key(|it| {
            Reverse((it.id.to_lowercase().contains(&wanted), !it.detail.members.is_empty()))
        });
        let examination = ExaminedGroups::new(cx, evidence, connections, &mut self.missing).await;
        let groups: HashMap<_, _> =
            examination.groups.iter().map(|it| (&it.evidence.id, it)).collect();
        for row in &mut self.rows {
            if let Some(group) = groups.get(&row.group.id) {
                examination.with_facts(cx, group, |facts| {
                    row.uncommitted = facts.uncommitted_count();
                    row.verdicts = Some(verdict::verdicts(facts));
                });
            }
            if let Some(verdicts) = &mut row.verdicts {
                refusals.add(&row.group.id, verdicts);
            }
        }
        self.rows.sort_by_cached_key(|row| {
            let trouble = row.level().filter(|level| Level::Warning <= *level);
            Reverse((row.has_members(), trouble, row.lag()))
        });
        self
    }

    /// Returns the verdicts that need attention, worst first and each after its group's name, and says what could not be checked.
    pub(in crate::pages) fn headlines(&self) -> Vec<Finding> {
        self.headlines_of(|_| true)
    }

    /// Returns the headlines for the overview, which has the refusals among the findings on clients.
    pub(in crate::pages) fn headlines_without_refusals(&self) -> Vec<Finding> {
        self.headlines_of(|it| it.label != GroupRefusals::LABEL)
    }

    fn headlines_of(&self, is_wanted: fn(&Verdict) -> bool) -> Vec<Finding> {
        let mut findings = Vec::new();
        let mut unchecked = 0_usize;
        for row in &self.rows {
            let is_in_use = row.has_members() || Some(0) < row.lag() || row.group.is_partial;
            unchecked += usize::from(row.verdicts.is_none() && is_in_use);
            for it in
                row.verdicts.iter().flatten().filter(|it| it.needs_attention() && is_wanted(it))
            {
                let sentence = sentence! { (row.link()) ": " (it.finding.sentence) };
                findings.push(finding(it.finding.level, sentence));
            }
        }
        findings.sort_by_key(|it| Reverse(it.level));
        // The gaps come first, because a page shows only the first findings.
        if 0 < unchecked {
            findings.insert(0, finding(Level::Unknown, sentence! {
                "The state of " (counted(unchecked, "group", "groups")) " with members or a lag is not known: there are too many to check, "
                "or the coordinator has not reported. A group's page checks it."
            }));
        }
        if self.is_partial {
            findings.insert(0, finding(Level::Unknown, sentence! {
                "Some groups are missing: a coordinator is loading them, or has more than a list can hold, or runs Apache Kafka and has groups of other kinds."
            }));
        }
        findings
    }

    pub(super) fn table(self, cx: &PageCx, empty: Html) -> Html {
        let note = self.note();
        let findings = verdicts::headlines(self.headlines(), "/groups");
        let rate = |rate: Option<f64>| or_dash(rate.map(fmt::rate));
        let table = Table::new(cx, "", self.rows)
            .search(|row| &row.group.id)
            .column("Group", GroupRow::link)
            .sorted_by(|row| row.group.id.clone())
            .column("Health", GroupRow::health_cell)
            .sorted_by(|row| Reverse(row.level()))
            .column("Kind", |row| row.group.kind.clone())
            .sorted_by(|row| row.group.kind.clone())
            .column("State", |row| row.group.state.clone())
            .sorted_by(|row| row.group.state.clone())
            .column("Topics", GroupRow::topics_cell)
            .number("Members", |row| row.group.member_count)
            .sorted_by(|row| row.group.member_count)
            .number("Consumed", |row| rate(row.group.rates.map(|it| it.consumed)))
            .sorted_by(|row| row.group.rates.map(|it| rate_key(it.consumed)))
            .number("Lag", GroupRow::lag_cell)
            .sorted_by(GroupRow::lag)
            .number("Lag in time", |row| row.age.cell())
            .sorted_by(|row| row.age.ms())
            .empty(empty);
        html! { (ui::findings(findings)) (ui::card("", table.render())) (note) }
    }

    /// Renders the note that explains the ages in the list, and the marks `≈` and `≥` if any row has them.
    pub(in crate::pages) fn note(&self) -> Html {
        let has = |is_it: fn(&GroupRow) -> bool| self.rows.iter().any(is_it);
        html! {
            @if has(|row| Some(0) < row.lag()) {
                p.muted {
                    "The time is the age of the oldest record that waits, by its timestamp."
                    @if has(|row| matches!(row.age, LagAge::Estimated(_))) {
                        " ≈ marks an estimate: the lag divided by the rate at which records arrive. The group's page has the true age."
                    }
                    @if has(|row| row.group.is_partial || matches!(row.age, LagAge::AtLeast(_))) { " ≥ marks a value that lacks some partitions." }
                }
            }
        }
    }
}

impl GroupRow {
    /// Returns the lag in records, or `None` if the group has no offsets.
    pub(in crate::pages) fn lag(&self) -> Option<i64> {
        self.group.topics.iter().map(|(_, lag)| *lag).reduce(i64::saturating_add)
    }

    pub(in crate::pages) fn link(&self) -> Sentence {
        if self.group.kind == SHARE {
            link::queue(&self.group.id)
        } else {
            link::group(&self.group.id)
        }
    }

    pub(in crate::pages) fn health_cell(&self) -> Html {
        match &self.verdicts {
            Some(all) => verdicts::badges(all),
            None => ui::badge(Level::Unknown, "not checked"),
        }
    }

    pub(in crate::pages) fn level(&self) -> Option<Level> {
        self.verdicts.as_deref().map_or(Some(Level::Unknown), verdicts::worst)
    }

    fn has_members(&self) -> bool {
        0 < self.group.member_count
    }

    pub(in crate::pages) fn lag_cell(&self) -> Html {
        html! {
            @if self.group.is_partial { "≥ " } (or_dash(self.lag().map(fmt::count)))
            @if 0 < self.uncommitted { " " span.muted { "and " (fmt::count(self.uncommitted)) " without a commit" } }
        }
    }

    pub(in crate::pages) fn topics_cell(&self) -> Sentence {
        topic_links(self.group.topics.iter().map(|(topic, _)| topic.as_str()))
    }

    /// Returns the age of the group's oldest unread record. `logs` belong to the lagging partitions that its summary lists.
    #[expect(clippy::cast_possible_truncation, reason = "an estimate may saturate")]
    fn age_by(&self, logs: &[Option<InspectedLog>], now: i64) -> LagAge {
        let Some(lag) = self.lag() else {
            return LagAge::Unknown;
        };
        let unlisted = self.group.lagging_count.saturating_sub(logs.len());
        let unread = (0 < unlisted || self.group.is_partial).then_some(None);
        let ages = logs.iter().map(|log| age_ms(log.as_ref(), now));
        match (LagAge::oldest(ages.chain(unread)), self.group.rates) {
            (LagAge::Unknown, Some(rates)) if 0.0 < rates.produced => {
                LagAge::Estimated((lag as f64 / rates.produced * 1000.0) as i64)
            }
            (age, _) => age,
        }
    }
}

impl LagAge {
    /// Returns the largest of the partitions' ages, of which some may be unknown.
    pub(in crate::pages) fn oldest(ages: impl Iterator<Item = Option<i64>>) -> Self {
        let (oldest, is_whole) = ages.fold((None, true), |(oldest, is_whole), age| {
            (age.max(oldest), is_whole && age.is_some())
        });
        match oldest {
            _ if is_whole => Self::Read(oldest.unwrap_or(0)),
            Some(ms @ 1..) => Self::AtLeast(ms),
            _ => Self::Unknown,
        }
    }

    pub(in crate::pages) fn ms(self) -> Option<i64> {
        match self {
            Self::Read(ms) | Self::AtLeast(ms) | Self::Estimated(ms) => Some(ms),
            Self::Unknown => None,
        }
    }

    pub(in crate::pages) fn cell(self) -> Html {
        let mark = match self {
            Self::AtLeast(_) => "≥ ",
            Self::Estimated(_) => "≈ ",
            Self::Read(_) | Self::Unknown => "",
        };
        html! { (mark) (age_cell(self.ms())) }
    }
}

/// Returns the age of a partition's first unread record, and 0 if there is none, or `None` if it is unknown.
pub(in crate::pages) fn age_ms(log: Option<&InspectedLog>, now: i64) -> Option<i64> {
    match log?.next {
        NextRecord::Record { timestamp: timestamp @ 0.., .. } => Some((now - timestamp).max(0)),
        NextRecord::Record { .. } | NextRecord::Unknown => None,
        NextRecord::Nothing => Some(0),
    }
}

/// Returns the records that a consumer finds from the log's start on. Markers count too, unless the log has nothing else.
pub(super) fn records_of(log: &InspectedLog) -> i64 {
    match log.next {
        NextRecord::Nothing => 0,
        NextRecord::Record { .. } | NextRecord::Unknown => {
            log.high_watermark.saturating_sub(log.start_offset)
        }
    }
}

pub(in crate::pages) fn age_cell(ms: Option<i64>) -> Html {
    or_dash(ms.map(|ms| if ms == 0 { "0 s".to_owned() } else { fmt::duration(ms) }))
}

fn find<'a>(rows: &'a mut [GroupRow], id: &str) -> Option<&'a mut GroupRow> {
    let at = rows.binary_search_by(|row| row.group.id.as_str().cmp(id));
    rows.get_mut(at.ok()?)
}

/// Adds the queues' lags to their rows. A queue's offsets are at the share coordinators, and not at the coordinator of its group.
fn add_queue_partitions(rows: &mut [GroupRow], mut partitions: Vec<QueuePartition>) {
    partitions.sort_unstable_by_key(|it| Reverse(it.length));
    let mut lags: BTreeMap<(&str, &str), i64> = BTreeMap::new();
    for (rank, it) in partitions.iter().enumerate() {
        let Some(GroupRow { group, .. }) = find(rows, &it.group) else {
            continue;
        };
        let lag = lags.entry((&it.group, &it.start.topic)).or_default();
        *lag = lag.saturating_add(it.length.unwrap_or(0));
        group.is_partial |= it.length.is_none();
        if Some(0) < it.length {
            group.lagging_count += 1;
            group.lagging.extend((rank < QUEUE_PARTITIONS_MAX).then(|| it.start.clone()));
        }
    }
    for ((group, topic), lag) in lags {
        if let Some(row) = find(rows, group) {
            row.group.topics.push((topic.to_owned(), lag));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::groups::GroupRates;

    #[test]
    fn an_age_says_whether_it_was_read_in_full_in_part_or_not_at_all() {
        let age = |timestamps: &[i64], rates| {
            let topics = vec![("t".to_owned(), 50)];
            let group = GroupSummary { topics, lagging_count: 2, rates, ..GroupSummary::default() };
            let row = GroupRow {
                group,
                age: LagAge::Unknown,
                coordinator: 1,
                verdicts: None,
                uncommitted: 0,
                outcomes: QueueOutcomes::default(),
            };
            let log = |&timestamp| {
                Some(InspectedLog {
                    next: NextRecord::Record { offset: 0, timestamp },
                    ..InspectedLog::default()
                })
            };
            row.age_by(&timestamps.iter().map(log).collect::<Vec<_>>(), 9000)
        };
        let rates = Some(GroupRates { produced: 10.0, consumed: 0.0 });
        assert_eq!(age(&[8000, 2000], rates), LagAge::Read(7000));
        assert_eq!(age(&[8000], rates), LagAge::AtLeast(1000));
        assert_eq!(age(&[8000, -1], rates), LagAge::AtLeast(1000));
        assert_eq!(age(&[], rates), LagAge::Estimated(5000));
        assert_eq!(age(&[], None), LagAge::Unknown);
    }
}
