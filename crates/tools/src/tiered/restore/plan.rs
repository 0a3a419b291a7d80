//! The old topic's segments that a restore copies, and the preview of the result.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use futures_util::TryStreamExt;
use storage::properties::encode_uuid;
use tiered::{
    bucket::{self, Bucket, IndexFiles, ListedSegment},
    history::LogHistory,
    restoring::{self, ChainLink, OpenTransaction, SegmentIndexer},
    segment::RemoteSegment,
};
use uuid::Uuid;

use super::{RestoreOptions, with_advice};
use crate::{
    ToolResult, refuse,
    table::{self, TableCell, growing},
    tiered::{
        counted, format_offsets, format_time, histories::HistoryExtent, or_damage,
        progress::ProgressReporter, store_failure,
    },
};

#[derive(Default)]
pub(super) struct RestorePlan<'a> {
    /// The segments to copy, by partition. No chain is empty.
    pub(super) chains: BTreeMap<i32, Vec<ChainLink>>,
    /// The segments in the chains that are read without their indexes and manifest, by id.
    pub(super) salvaged: HashMap<Uuid, (&'a ListedSegment, IndexFiles)>,
    /// The highest partition index in the bucket, even if that partition has only damaged segments.
    highest_partition: i32,
    /// The remarks of the preview, each with its partition.
    remarks: Vec<(i32, PlanRemark)>,
}

enum PlanRemark {
    /// A segment's indexes are made again, for this reason.
    Salvaged(String),
    /// A segment is left out for this reason, and may have the only copy of its records.
    Skipped(String),
    /// The partition has several histories, and `text` describes one. Leaving it out is a problem unless the operator has chosen that.
    History { text: String, is_problem: bool },
}

/// The condition in which a listed segment was found.
enum SegmentCondition {
    Whole(RemoteSegment),
    /// The segment's batches are whole. The text says what else is wrong.
    Salvaged(RemoteSegment, String),
    Damaged(String),
}

impl<'a> RestorePlan<'a> {
    /// Examines `listed`, which are the segments of one topic, and plans their restore.
    pub(super) async fn read(
        bucket: &Bucket,
        listed: &'a [ListedSegment],
        options: &RestoreOptions,
        progress: &mut ProgressReporter<'_>,
    ) -> ToolResult<Self> {
        let starts: BTreeSet<(i32, i64)> =
            listed.iter().map(|it| (it.partition().index, it.start_offset())).collect();
        let examine = async |it: &'a ListedSegment| {
            Ok((it, examine(bucket, it, &starts, options.read_records).await?))
        };
        let found = progress.each("Checking", listed, examine).await?;
        let mut plan = Self::default();
        let mut unknown_ids = options.history.clone();
        for found in found.chunk_by(|a, b| a.0.partition() == b.0.partition()) {
            let index = found[0].0.partition().index;
            progress.tell(|| format!("Planning partition {index}"));
            let planned = plan.add(bucket, index, found, &mut unknown_ids).await;
            planned.map_err(|err| store_failure(with_advice(err)))?;
        }
        if let Some(id) = unknown_ids.first() {
            return refuse(format!(
                "The topic has no history {}, or a partition is named twice. Without --history, the command lists them.",
                encode_uuid(*id)
            ));
        }
        match plan.remarks.first() {
            Some((_, PlanRemark::Skipped(why))) if plan.chains.is_empty() => {
                refuse(format!("No segment of the topic is whole: {why}"))
            }
            _ => Ok(plan),
        }
    }

    /// Plans one partition. Takes the id of its chosen history out of `ids`.
    async fn add(
        &mut self,
        bucket: &Bucket,
        index: i32,
        found: &[(&'a ListedSegment, SegmentCondition)],
        ids: &mut Vec<Uuid>,
    ) -> Result<(), bucket::Error> {
        self.highest_partition = self.highest_partition.max(index);
        let mut segments = Vec::new();
        let mut salvaged = HashMap::new();
        for (listed, found) in found {
            if let SegmentCondition::Whole(segment) | SegmentCondition::Salvaged(segment, _) = found
            {
                segments.push(segment.clone());
            }
            if let SegmentCondition::Salvaged(_, why) = found {
                salvaged.insert(listed.id(), (*listed, why));
            }
        }
        let histories = bucket.histories(&segments).await?;
        let mut chain =
            self.choose(index, &histories, ids).map(restoring::chain).unwrap_or_default();

        // The transactions that are open at the end of the previous link, if this one needs them.
        let mut open = Vec::new();
        let mut end = 0;
        for at in 0..chain.len() {
            let following = chain.get(at + 1).map(|it| (it.source.id, it.source.start_offset));
            let link = &mut chain[at];
            let ends_run = following.is_none_or(|(_, start)| link.next_offset < start);
            if let Some((listed, why)) = salvaged.get(&link.source.id) {
                let indexer = SegmentIndexer::new(link.source.start_offset, end, &open);
                let files;
                (files, open) = make_indexes(bucket, listed, link, indexer).await?;
                link.source.txn_index_empty = files.txn_index.is_none();
                self.salvaged.insert(link.source.id, (listed, files));
                self.remarks.push((index, PlanRemark::Salvaged((*why).clone())));
            } else if ends_run || following.is_some_and(|(id, _)| salvaged.contains_key(&id)) {
                open = open_transactions(bucket, link).await?;
            }
            if ends_run {
                link.open = std::mem::take(&mut open);
            }
            end = link.next_offset;
        }
        for (listed, found) in found {
            if let SegmentCondition::Damaged(why) = found
                && !is_replaced(listed, &chain)
            {
                self.remarks.push((index, PlanRemark::Skipped(why.clone())));
            }
        }
        self.chains.extend((!chain.is_empty()).then_some((index, chain)));
        Ok(())
    }

    /// Chooses the latest history that has a segment of `ids`, or else the latest of all.
    fn choose<'h>(
        &mut self,
        index: i32,
        histories: &'h [LogHistory],
        ids: &mut Vec<Uuid>,
    ) -> Option<&'h LogHistory> {
        let named = histories.iter().enumerate().find_map(|(at, history)| {
            let position = history.whole().find_map(|it| ids.iter().position(|id| *id == it.id))?;
            Some((at, ids.remove(position)))
        });
        let chosen = named.map_or(0, |(at, _)| at);
        let mut counts: HashMap<Uuid, usize> = HashMap::new();
        for segment in histories.iter().flat_map(LogHistory::whole) {
            *counts.entry(segment.id).or_default() += 1;
        }
        for (at, history) in histories.iter().enumerate().filter(|_| 1 < histories.len()) {
            let id = history.whole().find(|it| counts[&it.id] == 1).unwrap_or(&history.last).id;
            let fate = if at == chosen { "is restored" } else { "is left out" };
            let text = format!(
                "the history {} {fate}: {}",
                encode_uuid(id),
                HistoryExtent(&history.segments)
            );
            let is_problem = at != chosen && named.is_none();
            self.remarks.push((index, PlanRemark::History { text, is_problem }));
        }
        histories.get(chosen)
    }

    /// Returns the new topic's partition count, which is `given` if that is enough.
    pub(super) fn partition_count(&self, given: Option<i32>) -> ToolResult<i32> {
        match given {
            Some(count) if count <= self.highest_partition => refuse(format!(
                "The bucket has segments of partition {}, and the new topic has only {}.",
                self.highest_partition,
                counted(count.try_into().unwrap_or(0), "partition")
            )),
            given => Ok(given.unwrap_or(self.highest_partition.saturating_add(1))),
        }
    }

    /// Counts the gaps, the damaged segments and the histories whose records are left out.
    pub(super) fn problem_count(&self) -> usize {
        let gaps = self.chains.values().flat_map(|it| restoring::gaps(it));
        let is_problem = |(_, it): &&(i32, PlanRemark)| {
            matches!(it, PlanRemark::Skipped(_) | PlanRemark::History { is_problem: true, .. })
        };
        gaps.count() + self.remarks.iter().filter(is_problem).count()
    }

    pub(super) fn preview(&self, name: &str, partition_count: i32) -> Vec<String> {
        let mut lines = Vec::new();
        if let Some(first) = self.chains.values().flatten().next() {
            let old = &first.source.topic;
            let id = encode_uuid(first.source.partition.topic_id);
            let partitions = counted(partition_count.try_into().unwrap_or(0), "partition");
            lines.push(format!(
                "The topic {old} with the id {id} is restored as {name}, with {partitions}."
            ));
        }
        let columns =
            ["PARTITION", "START-OFFSET", "END-OFFSET", "SEGMENTS", "BYTES", "NEWEST-RECORD"]
                .map(|it| growing(it, it.len()));
        let rows: Vec<_> = self.chains.iter().map(|(index, chain)| row(*index, chain)).collect();
        lines.extend(table::lines(&columns, &rows).iter().map(|it| it.trim_end().to_owned()));
        for (index, chain) in &self.chains {
            let gaps = restoring::gaps(chain);
            lines.extend(gaps.map(|gap| format!("GAP {name}-{index}: the bucket lacks the {}, and consumers will pass over them", format_offsets(&gap))));
            lines.extend(chain.iter().filter(|it| !it.open.is_empty()).map(|it| {
                let open = counted(it.open.len(), "open transaction");
                let at = it.next_offset;
                format!("ABORT {name}-{index}: {open} at offset {at}, because the bucket does not have the outcome")
            }));
        }
        lines.extend(self.remarks.iter().map(|(index, remark)| match remark {
            PlanRemark::Salvaged(why) => format!("REPAIR {name}-{index}: the batches are whole, and the rest is made from them: {why}"),
            PlanRemark::Skipped(why) => format!("SKIPPED {name}-{index}: {why}"),
            PlanRemark::History { text, is_problem: true } => format!("HISTORY {name}-{index}: {text}. Choose one with --history"),
            PlanRemark::History { text, .. } => format!("HISTORY {name}-{index}: {text}"),
        }));
        if self.chains.len() < partition_count.try_into().unwrap_or(0) {
            lines.push(
                "The other partitions have no segment in the bucket, and begin empty at offset 0."
                    .to_owned(),
            );
        }
        lines.push("The bucket does not have the records that were only on the brokers' disks, the groups' offsets, or the topic's configs and ACLs.".to_owned());
        lines
    }
}

/// Finds the condition of a segment. `starts` are the partitions and start offsets of all listed segments.
async fn examine(
    bucket: &Bucket,
    listed: &ListedSegment,
    starts: &BTreeSet<(i32, i64)>,
    reads_records: bool,
) -> Result<SegmentCondition, bucket::Error> {
    let may_end_early = |it: &RemoteSegment| {
        let index = it.partition.index;
        starts.range((index, it.start_offset + 1)..).next() == Some(&(index, it.next_offset()))
    };
    let mut examined = or_damage(bucket.examine(listed, may_end_early).await)?;
    if let (Ok(segment), true) = (&examined, reads_records) {
        examined = or_damage(bucket.check_contents(segment).await)?.and(examined);
    }
    Ok(match examined {
        Ok(segment) => SegmentCondition::Whole(segment),
        Err(why) => match or_damage(bucket.describe_by_batches(listed).await)? {
            Ok(segment) => SegmentCondition::Salvaged(segment, why),
            Err(_) => SegmentCondition::Damaged(why),
        },
    })
}

async fn make_indexes(
    bucket: &Bucket,
    listed: &ListedSegment,
    link: &ChainLink,
    mut indexer: SegmentIndexer,
) -> Result<(IndexFiles, Vec<OpenTransaction>), bucket::Error> {
    let mut batches = std::pin::pin!(bucket.batches_without_index(listed, link.next_offset));
    while let Some(batch) = batches.try_next().await? {
        indexer.push(&batch);
    }
    Ok(indexer.finish())
}

async fn open_transactions(
    bucket: &Bucket,
    link: &ChainLink,
) -> Result<Vec<OpenTransaction>, bucket::Error> {
    link.open_transactions(&bucket.index_files(&link.source).await?).map_err(|why| {
        let index = link.source.partition.index;
        let offset = link.source.start_offset;
        bucket::Error::Damaged(format!(
            "the producer snapshot of partition {index} at offset {offset} is damaged: {why}"
        ))
    })
}

/// Whether the chain has all records of a damaged segment, or shows the others as a gap. The end of such a segment is not known.
fn is_replaced(damaged: &ListedSegment, chain: &[ChainLink]) -> bool {
    let start = damaged.start_offset();
    let begun = chain.partition_point(|it| it.source.start_offset <= start);
    let Some(link) = chain[..begun].last().filter(|it| start < it.next_offset) else {
        // A segment with only its indexes left was being deleted, because a deletion removes the indexes last.
        return damaged.log_size_bytes().is_none() && !damaged.has_manifest();
    };
    begun < chain.len()
        || (link.source.start_offset == start
            && damaged.log_size_bytes() <= Some(link.source.size_bytes))
}

fn row(index: i32, chain: &[ChainLink]) -> Vec<TableCell> {
    let start = chain.first().map_or(0, |it| it.source.start_offset);
    let end =
        chain.last().map_or(0, |it| it.next_offset.saturating_add_unsigned(it.open.len() as u64));
    let size: u64 = chain.iter().map(|it| it.source.size_bytes).sum();
    let newest = chain.iter().map(|it| it.source.max_timestamp_ms).max();
    let newest = table::or_dash(newest.and_then(format_time));
    let texts = [
        index.to_string(),
        start.to_string(),
        end.to_string(),
        chain.len().to_string(),
        size.to_string(),
        newest,
    ];
    texts.map(TableCell::from).into()
}
