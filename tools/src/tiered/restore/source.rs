//! The source of a restore: the old topic's segments that are copied, and the preview of the result.

use std::collections::BTreeMap;

use storage::properties::encode_uuid;
use tiered::{
    bucket::{self, Bucket, Listed},
    restoring::{self, Link},
    segment::Segment,
};
use uuid::Uuid;

use super::{Options, exists};
use crate::{
    Failure,
    table::{self, growing},
    tiered::{counted, offsets, or_damage, progress::Progress, store_failure},
};

pub(super) struct Plan {
    /// By partition. None is empty.
    pub(super) chains: BTreeMap<i32, Vec<Link>>,
    /// Includes the partitions that have only damaged segments.
    highest_partition: i32,
    /// The segments that are left out, because they are incomplete or damaged.
    damaged: Vec<Damaged>,
}

struct Damaged {
    partition: i32,
    start_offset: i64,
    /// All three objects exist, so this is no interrupted copy or deletion.
    is_complete: bool,
    why: String,
}

/// The segments of the one topic id that the options mean. `existing` is the id of the cluster's topic with the new name.
pub(super) fn of_one_topic(
    mut listed: Vec<Listed>,
    options: &Options,
    existing: Option<Uuid>,
) -> Result<Vec<Listed>, Failure> {
    let name = &options.topic;
    listed.retain(|it| {
        options
            .topic_id
            .is_none_or(|id| id == it.partition().topic_id)
    });
    if listed.is_empty() {
        let id = options
            .topic_id
            .map(|id| format!(" with the id {}", encode_uuid(id)));
        return Err(Failure::Refused(format!(
            "The bucket has no segment of a topic {name}{}. `sordini tiered verify` lists its topics.",
            id.unwrap_or_default()
        )));
    }
    listed.retain(|it| Some(it.partition().topic_id) != existing);
    let topics: Vec<_> = listed
        .chunk_by(|a, b| a.partition().topic_id == b.partition().topic_id)
        .collect();
    let described = topics.iter().map(|all| {
        format!(
            "{} ({})",
            encode_uuid(all[0].partition().topic_id),
            counted(all.len(), "segment")
        )
    });
    match topics.len() {
        0 => Err(exists(name)),
        1 => Ok(listed),
        _ => Err(Failure::Refused(format!(
            "The bucket has several topics named {name}. Choose one with --topic-id: {}.",
            crate::joined(described, ", ")
        ))),
    }
}

impl Plan {
    /// `listed` are the segments of one topic.
    pub(super) async fn read(
        bucket: &Bucket,
        listed: &[Listed],
        reads_records: bool,
        progress: &mut Progress<'_>,
    ) -> Result<Self, Failure> {
        let describe = async |it: &Listed| {
            let described = or_damage(bucket.describe(it).await)?;
            match described {
                Ok(segment) if reads_records => {
                    Ok(or_damage(bucket.check_contents(&segment).await)?.map(|()| segment))
                }
                described => Ok(described),
            }
        };
        let action = if reads_records {
            "Checking"
        } else {
            "Reading manifests"
        };
        let described = progress.each(action, listed, describe).await?;
        let (mut whole, mut damaged) = (BTreeMap::<i32, Vec<Segment>>::new(), Vec::new());
        for (listed, described) in listed.iter().zip(described) {
            let partition = listed.partition().index;
            match described {
                Ok(segment) => whole.entry(partition).or_default().push(segment),
                Err(why) => damaged.push(Damaged {
                    partition,
                    start_offset: listed.start_offset(),
                    is_complete: listed.is_complete(),
                    why,
                }),
            }
        }
        let mut chains = BTreeMap::new();
        for (partition, segments) in whole {
            progress.tell(|| format!("Planning partition {partition}"));
            let chain = chain(bucket, segments)
                .await
                .map_err(|err| store_failure(advised(err)))?;
            chains.extend((!chain.is_empty()).then_some((partition, chain)));
        }
        if let (true, Some(first)) = (chains.is_empty(), damaged.first()) {
            return Err(Failure::Refused(format!(
                "No segment of the topic is whole: {}",
                first.why
            )));
        }
        Ok(Self {
            chains,
            highest_partition: listed
                .iter()
                .map(|it| it.partition().index)
                .max()
                .unwrap_or(0),
            damaged,
        })
    }

    /// The new topic's partition count, which is `given` if that is enough.
    pub(super) fn partition_count(&self, given: Option<i32>) -> Result<i32, Failure> {
        match given {
            Some(count) if count <= self.highest_partition => Err(Failure::Refused(format!(
                "The bucket has segments of partition {}, and the new topic has only {}.",
                self.highest_partition,
                counted(count.try_into().unwrap_or(0), "partition")
            ))),
            given => Ok(given.unwrap_or(self.highest_partition.saturating_add(1))),
        }
    }

    /// The gaps, and the damaged segments that no other segment replaces.
    pub(super) fn problem_count(&self) -> usize {
        let gaps = self.chains.values().flat_map(|it| restoring::gaps(it));
        gaps.count()
            + self
                .damaged
                .iter()
                .filter(|it| it.is_complete && !self.has(it))
                .count()
    }

    pub(super) fn preview(&self, name: &str, partition_count: i32) -> Vec<String> {
        let mut lines = Vec::new();
        if let Some(first) = self.chains.values().flatten().next() {
            let (old, id) = (
                &first.source.topic,
                encode_uuid(first.source.partition.topic_id),
            );
            let partitions = counted(partition_count.try_into().unwrap_or(0), "partition");
            lines.push(format!(
                "The topic {old} with the id {id} is restored as {name}, with {partitions}."
            ));
        }
        let columns = [
            "PARTITION",
            "START-OFFSET",
            "END-OFFSET",
            "SEGMENTS",
            "BYTES",
            "NEWEST-RECORD",
        ]
        .map(|it| growing(it, it.len()));
        let rows: Vec<_> = self
            .chains
            .iter()
            .map(|(index, chain)| row(*index, chain))
            .collect();
        lines.extend(
            table::lines(&columns, &rows)
                .iter()
                .map(|it| it.trim_end().to_owned()),
        );
        for (index, chain) in &self.chains {
            let gaps = restoring::gaps(chain);
            lines.extend(gaps.map(|gap| format!("GAP {name}-{index}: the bucket lacks the {}, and consumers will pass over them", offsets(&gap))));
            lines.extend(chain.iter().filter(|it| !it.open.is_empty()).map(|it| {
                let (open, at) = (counted(it.open.len(), "open transaction"), it.next_offset);
                format!("ABORT {name}-{index}: {open} at offset {at}, because the bucket does not have the outcome")
            }));
        }
        let missed = self.damaged.iter().filter(|it| !self.has(it));
        lines.extend(missed.map(|it| format!("SKIPPED {name}-{}: {}", it.partition, it.why)));
        if self.chains.len() < partition_count.try_into().unwrap_or(0) {
            lines.push(
                "The other partitions have no segment in the bucket, and begin empty at offset 0."
                    .to_owned(),
            );
        }
        lines.push("The bucket does not have the records that were only on the brokers' disks, the groups' offsets, or the topic's configs and ACLs.".to_owned());
        lines
    }

    /// Whether the restored log has the first offset of a damaged segment.
    fn has(&self, damaged: &Damaged) -> bool {
        let chain = self
            .chains
            .get(&damaged.partition)
            .map_or(&[][..], Vec::as_slice);
        let begun = chain.partition_point(|it| it.source.start_offset <= damaged.start_offset);
        chain[..begun]
            .last()
            .is_some_and(|it| damaged.start_offset < it.next_offset)
    }
}

/// Adds the way out to the error about a damaged segment.
pub(super) fn advised(err: bucket::Error) -> bucket::Error {
    match err {
        bucket::Error::Damaged(why) => bucket::Error::Damaged(format!(
            "{why}. Repeat the command with --read-records to leave the segment out."
        )),
        err => err,
    }
}

/// The chain of one partition, with the transactions that are open before each gap and at the end.
async fn chain(bucket: &Bucket, segments: Vec<Segment>) -> Result<Vec<Link>, bucket::Error> {
    let Some(newest) = restoring::newest(&segments) else {
        return Ok(Vec::new());
    };
    let epoch_file = bucket.index_files(newest).await?.leader_epochs;
    let mut chain = restoring::chain(segments, &epoch_file);
    let mut following = i64::MAX;
    for link in chain.iter_mut().rev() {
        if link.next_offset < following {
            let open = link.open_transactions(&bucket.index_files(&link.source).await?);
            link.open = open.map_err(|why| {
                let (index, offset) = (link.source.partition.index, link.source.start_offset);
                bucket::Error::Damaged(format!("the producer snapshot of partition {index} at offset {offset} is damaged: {why}"))
            })?;
        }
        following = link.source.start_offset;
    }
    Ok(chain)
}

fn row(index: i32, chain: &[Link]) -> Vec<String> {
    let start = chain.first().map_or(0, |it| it.source.start_offset);
    let end = chain.last().map_or(0, |it| {
        it.next_offset.saturating_add_unsigned(it.open.len() as u64)
    });
    let size: u64 = chain.iter().map(|it| it.source.size_bytes).sum();
    let newest = chain.iter().map(|it| it.source.max_timestamp_ms).max();
    let newest = newest.and_then(chrono::DateTime::from_timestamp_millis);
    let newest = table::or_dash(newest.map(|it| it.format("%Y-%m-%dT%H:%M:%SZ")));
    vec![
        index.to_string(),
        start.to_string(),
        end.to_string(),
        chain.len().to_string(),
        size.to_string(),
        newest,
    ]
}
