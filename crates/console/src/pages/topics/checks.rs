//! The verdicts on topics that need more than the cluster's metadata: on their timestamps, their skew and their disk space.

use std::{
    cmp::Reverse,
    collections::{HashMap, HashSet},
    mem::discriminant,
};

use cluster::Topic;

use super::{holders, is_internal};
use crate::{
    context::PageCx,
    pages::{
        events::sentence::nodes, groups::MissingReports, nodes::disk, verdicts::Verdict,
        words::finding,
    },
    reports::{
        QueryError,
        topics::{ExpiredBatch, SKEWED_PARTITIONS_MIN, TopicCheck, TopicCheckQuery},
    },
    ui::{self, Finding, Level, fmt, link},
};

/// The URL of the list that has the verdicts on all topics.
pub(in crate::pages) const LIST: &str = "/topics?internal=1&sort=Health";

/// A partition is hot if it has this share of the records, and at least [`HOT_RECORDS_MIN`] of them.
const HOT_PERCENT: i64 = 80;
const HOT_RECORDS_MIN: i64 = 1000;

/// A timestamp counts as one in seconds if, read in seconds, it is less than this far from the batch's arrival.
const YEAR_MS: u64 = 365 * 86_400_000;

pub(in crate::pages) struct TopicChecks {
    /// The reports of brokers, by topic.
    topics: HashMap<String, Vec<(i32, TopicCheck)>>,
    /// The brokers that have not checked all of their topics.
    pub(in crate::pages) missing: MissingReports,
}

impl TopicChecks {
    /// Gathers the checks of one topic, or of all.
    pub(in crate::pages) async fn gather(cx: &PageCx, topic: Option<&str>) -> Self {
        let query = TopicCheckQuery { topic: topic.map(str::to_owned) };
        let gathered = cx.query_all(&query).await;
        let (mut topics, mut missing) = (HashMap::<_, Vec<_>>::new(), gathered.missing);
        for (node, checked) in gathered.reports {
            if checked.is_partial {
                missing.push((
                    node,
                    QueryError::Failed("It has not checked all topics in time.".to_owned()),
                ));
            }
            for check in checked.topics {
                topics.entry(check.name.clone()).or_default().push((node, check));
            }
        }
        Self { topics, missing }
    }

    pub(super) fn verdicts(&self, cx: &PageCx, topic: &Topic) -> Vec<Verdict> {
        let name = &*topic.name;
        let mut verdicts = Vec::new();
        let checks = self.topics.get(name).map_or(&[][..], Vec::as_slice);
        let expired = checks.iter().filter_map(|(_, it)| it.expired);
        verdicts.extend(expired.max_by_key(|it| it.arrived_ms).map(|it| old_timestamp(name, it)));
        let mut kinds = HashSet::new();
        for (node, check) in checks {
            for obstacle in &check.obstacles {
                let verdict = disk::explain(cx, *node, name, check.size_bytes, obstacle);
                verdicts.extend(verdict.filter(|_| kinds.insert(discriminant(&obstacle.cause))));
            }
        }
        let mut silent: Vec<i32> = self.missing.iter().map(|(node, _)| *node).collect();
        if !silent.is_empty() {
            let holders = holders(topic);
            silent.retain(|node| holders.contains(node));
        }
        if !silent.is_empty() {
            let sentence =
                sentence! { "The state of the topic's logs on " (nodes(&silent)) " is not known." };
            verdicts.push(Verdict::new("not known", finding(Level::Unknown, sentence)));
        } else if !checks.is_empty() && !is_internal(&cx.config(), name) {
            verdicts.extend(skew(name, topic.partitions.len(), checks));
        }
        verdicts
    }

    /// Returns the verdicts that show trouble, worst first. [`Self::missing`] says what is not known.
    pub(in crate::pages) fn headlines(&self, cx: &PageCx) -> Vec<Finding> {
        let image = cx.image();
        let mut names = Vec::from_iter(self.topics.keys());
        names.sort_unstable();
        let topics = names.into_iter().filter_map(|name| image.topic(name));
        let all = topics.flat_map(|topic| self.verdicts(cx, topic)).map(|it| it.finding);
        let mut trouble = Vec::from_iter(all.filter(|it| Level::Warning <= it.level));
        trouble.sort_by_key(|it| Reverse(it.level));
        trouble
    }
}

/// Returns a partition's share of all records in percent, or `None` unless the partition is hot.
pub(in crate::pages) fn hot_percent(count: i64, total: i64) -> Option<i64> {
    let percent = count.saturating_mul(100).checked_div(total)?;
    (HOT_RECORDS_MIN <= count && HOT_PERCENT <= percent).then_some(percent)
}

fn old_timestamp(topic: &str, batch: ExpiredBatch) -> Verdict {
    let is_in_seconds = batch.timestamp.saturating_mul(1000).abs_diff(batch.arrived_ms) < YEAR_MS;
    let producers = ui::url("/topic/producers", &[("name", topic)]);
    let sentence = sentence! {
        (link::partition(topic, batch.partition)) " has got records that were already older than retention.ms, last at "
        (fmt::time(batch.arrived_ms)) ", so retention may delete them before a consumer reads them. "
        [if is_in_seconds => {
            "Their timestamp " (batch.timestamp) " is in seconds: the " [Link(producers): "producer"] " must send milliseconds."
        } else {
            "Their " [Link(producers): "producer"] " has dated them " (fmt::time(batch.timestamp)) "."
        }]
        [Effect { "Consumers may miss these records without any error." }
        Action { "Correct the producer's timestamps. With " [Code: "message.timestamp.type=LogAppendTime"] " retention counts from a record's arrival." }]
    };
    if is_in_seconds {
        Verdict::new("timestamps in seconds", finding(Level::Critical, sentence))
    } else {
        Verdict::new("old timestamps", finding(Level::Warning, sentence))
    }
}

fn skew(topic: &str, partition_count: usize, checks: &[(i32, TopicCheck)]) -> Option<Verdict> {
    let (count, index) = checks.iter().map(|(_, it)| it.largest).max()?;
    let total = checks.iter().map(|(_, it)| it.offset_count).fold(0, i64::saturating_add);
    let percent = hot_percent(count, total).filter(|_| SKEWED_PARTITIONS_MIN <= partition_count)?;
    let sentence = sentence! {
        (link::partition(topic, index)) " has " (percent) " % of the records of " (partition_count) " partitions. One key may be hot, "
        "or the other partitions are new. Only one member of a group can read a partition."
    };
    Some(Verdict::new("hot partition", finding(Level::Info, sentence)))
}
