//! The part of the partitions that is read: `--from`, `--until`, `--tail` and `--to-end`.
//!
//! Timestamps need not ascend with offsets. A time therefore chooses where the reading begins, and is then compared with each record.
//! For the same reason, the reading goes on to the end after the first record that is too late.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::{Range, RangeInclusive},
};

use clap::Args;
use client::{EARLIEST, LATEST, TopicPartition};
use network::clock;

use super::{records_of, source::ClusterSource};
use crate::{ToolConsole, ToolResult, refuse, units, usage};

type PartitionOffsets = BTreeMap<TopicPartition, i64>;

#[derive(Debug, Args)]
pub(super) struct RangeOptions {
    /// Start at an offset, or at a time: 2030-01-31T12:00 in UTC, 2h ago, yesterday, or @ and milliseconds
    #[arg(long, value_name = "offset|time", value_parser = LogPoint::parse, conflicts_with_all = ["from_beginning", "offset"])]
    from: Option<LogPoint>,
    /// Print only records before this offset or time, and end as with --to-end
    #[arg(long, value_name = "offset|time", value_parser = LogPoint::parse)]
    until: Option<LogPoint>,
    /// Start at the last records of each partition
    #[arg(long, value_name = "count", conflicts_with_all = ["from", "until", "from_beginning", "offset"])]
    tail: Option<u32>,
    /// End after the records that exist now. The default start is then the first record
    #[arg(long)]
    to_end: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LogPoint {
    Offset(i64),
    /// A time in milliseconds since the epoch.
    Time(i64),
}

/// The last offsets of a partition that have records, as runs. It forgets the runs that `wanted` records do not need.
#[derive(Debug, Default)]
struct LastOffsets {
    wanted: i64,
    count: i64,
    runs: VecDeque<Range<i64>>,
}

impl RangeOptions {
    pub(super) fn has_end(&self) -> bool {
        self.to_end || self.until.is_some()
    }

    /// Whether the options choose offsets, so that the partitions must exist.
    pub(super) fn is_given(&self) -> bool {
        self.has_end() || self.from.is_some() || self.tail.is_some()
    }

    pub(super) fn check(&self, has_group: bool) -> ToolResult {
        if has_group && (self.from.is_some() || self.until.is_some() || self.tail.is_some()) {
            return usage(
                "A group continues at its offsets, so it cannot have --from, --until or --tail.",
            );
        }
        match (self.from, self.until) {
            (Some(LogPoint::Offset(from)), Some(LogPoint::Offset(until)))
            | (Some(LogPoint::Time(from)), Some(LogPoint::Time(until)))
                if until < from =>
            {
                usage("--until is before --from.")
            }
            _ => Ok(()),
        }
    }

    pub(super) fn first_offset(&self) -> i64 {
        self.from.and_then(LogPoint::offset).unwrap_or(0)
    }

    pub(super) fn timestamps(&self) -> RangeInclusive<i64> {
        let last = self.until.and_then(LogPoint::time).map_or(i64::MAX, |it| it - 1);
        self.from.and_then(LogPoint::time).unwrap_or(i64::MIN)..=last
    }

    /// Gives the consumer its partitions, with their starts and ends.
    pub(super) async fn position(
        &self,
        source: &mut ClusterSource,
        console: &mut ToolConsole,
    ) -> ToolResult {
        if !self.is_given() {
            return Ok(source.consumer.subscribe().await?);
        }
        let partitions = source.consumer.partitions().await?;
        if partitions.is_empty() {
            return refuse("There is no such topic or partition.");
        }
        let mut ends = source.consumer.offsets(&partitions, LATEST).await?;
        for offset in [self.from, self.until].into_iter().filter_map(|it| it?.offset()) {
            if ends.values().all(|end| *end < offset) {
                console.error(&format!(
                    "Warning: offset {offset} is beyond the end of every partition. A time in milliseconds is written as @{offset}."
                ));
            }
        }
        let starts = match (self.from, self.tail) {
            // A leader would refuse an offset beyond its end, and the consumer would then begin again at the first record.
            (Some(LogPoint::Offset(offset)), _) => {
                Some(ends.iter().map(|(it, end)| (it.clone(), offset.min(*end))).collect())
            }
            (Some(LogPoint::Time(time)), _) => {
                let mut firsts = source.consumer.offsets(&partitions, time).await?;
                firsts.retain(|_, offset| 0 <= *offset);
                Some(ends.clone().into_iter().chain(firsts).collect())
            }
            (None, Some(count)) => {
                Some(tail_starts(count.into(), ends.clone(), source, console).await?)
            }
            (None, None) => None,
        };
        if let Some(until) = self.until.and_then(LogPoint::offset) {
            ends.values_mut().for_each(|end| *end = until.min(*end));
        }
        source.consumer.set_ends(self.has_end().then_some(ends));
        match starts {
            Some(starts) => Ok(source.consumer.seek(starts).await?),
            None => Ok(source.consumer.subscribe().await?),
        }
    }
}

/// Finds the offsets from which each partition has `count` records up to its end. Compaction and transactions leave offsets without a
/// record, so it reads backward in windows that double.
async fn tail_starts(
    count: i64,
    ends: PartitionOffsets,
    source: &mut ClusterSource,
    console: &mut ToolConsole,
) -> ToolResult<PartitionOffsets> {
    let firsts = source.consumer.offsets(&Vec::from_iter(ends.keys().cloned()), EARLIEST).await?;
    let mut found =
        BTreeMap::from_iter(ends.keys().map(|it| (it.clone(), LastOffsets::new(count))));
    let (mut starts, mut window) = (ends, count);
    loop {
        let ends = starts.clone();
        for (partition, start) in starts.iter_mut().filter(|(it, _)| 0 < found[*it].wanted) {
            *start = (*start - window).max(firsts[partition]).min(*start);
        }
        if starts == ends {
            return Ok(starts);
        }
        source.consumer.set_ends(Some(ends));
        source.consumer.seek(starts.clone()).await?;
        while let Some(chunks) = source.next(console).await? {
            for chunk in chunks {
                let last = found.entry(chunk.partition.clone()).or_default();
                records_of(&chunk)?.iter().for_each(|record| last.push(record.offset));
            }
        }
        for (partition, last) in &mut found {
            starts.extend(last.start().map(|start| (partition.clone(), start)));
            *last = LastOffsets::new((last.wanted - last.count).max(0));
        }
        window = window.saturating_mul(2);
    }
}

impl LogPoint {
    fn parse(text: &str) -> Result<Self, String> {
        let number = |digits: &str| digits.parse::<i64>().ok().filter(|it| 0 <= *it);
        match (number(text), text.strip_prefix('@').and_then(number)) {
            (Some(offset), _) => Ok(Self::Offset(offset)),
            (_, Some(time)) => Ok(Self::Time(time)),
            _ => units::parse_time(text, clock::now()).map(Self::Time),
        }
    }

    fn offset(self) -> Option<i64> {
        if let Self::Offset(offset) = self { Some(offset) } else { None }
    }

    fn time(self) -> Option<i64> {
        if let Self::Time(time) = self { Some(time) } else { None }
    }
}

impl LastOffsets {
    fn new(wanted: i64) -> Self {
        Self { wanted, ..Self::default() }
    }

    fn push(&mut self, offset: i64) {
        match self.runs.back_mut() {
            Some(run) if run.end == offset => run.end += 1,
            _ => self.runs.push_back(offset..offset + 1),
        }
        self.count += 1;
        if self.wanted < self.count
            && let Some(first) = self.runs.front_mut()
        {
            first.start += 1;
            self.count -= 1;
            if first.is_empty() {
                self.runs.pop_front();
            }
        }
    }

    /// Returns the first of the wanted offsets, if there are enough.
    fn start(&self) -> Option<i64> {
        self.runs.front().filter(|_| self.count == self.wanted).map(|run| run.start)
    }
}
