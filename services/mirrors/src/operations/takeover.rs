//! The checks before an existing topic becomes a copy, as in a failback, or before a copy follows the standby that has taken over.
//!
//! A mirror never truncates, so each log must be a beginning of the source's: the source has its last batch, or the log is empty and ends
//! no later than the source's begins. A client that writes after the check is found by the mirror's own comparison.

use std::{collections::BTreeMap, ops::Range};

use client::{
    BrokerError, Client, EARLIEST, FETCH_BY_NAME, FetchedPartition, LATEST, PartitionFetch,
    TopicPartition, fetch_request, fetched_partitions,
    mirrors::{DescribeMirrorOrigins, DescribeMirrorStops},
    refused,
};
use cluster::Topic;
use controller::decisions::mirrors::TopicTakeover;
use kafka_protocol::messages::{FetchRequest, metadata_response::MetadataResponseTopic};
use protocol::{
    batch::{Batch, BatchHeader},
    error::ErrorCode,
    extensions::tag,
};
use uuid::Uuid;

use super::{
    MirrorOperations,
    log_tails::{self, LogTail},
};
use crate::comparison::{RecordComparison, committed_batches, compare};

/// The partitions that are compared at a time, and the bytes that a response of the source may have for them.
const PARTITIONS_AT_ONCE: usize = 200;
const FETCH_SIZE: i32 = 8 << 20;

/// The ids of this many topics fit into one call to the source.
const TOPICS_PER_CALL: usize = 5_000;

/// A fetch has this much room after the batch that it compares, which is enough for the marker with which 0.5.0 has stopped a mirror.
const SEAL_SIZE_MAX: usize = 256;

/// A topic of this cluster, and the source's topic of that name.
pub(super) struct TakeoverCandidate<'a> {
    pub(super) ours: &'a Topic,
    pub(super) theirs: &'a MetadataResponseTopic,
}

/// For each topic that cannot be taken over, a sentence about the first cause.
type TopicObstacles = BTreeMap<String, String>;

/// For each partition, the time up to which its log is [complete](complete_at_ms), or a reason that completes "Partition 0".
type LogVerdicts = BTreeMap<TopicPartition, Result<i64, String>>;

/// Succeeds only if all candidates pass. Otherwise it names each that does not, so that the operator can start the others.
pub(super) async fn check(
    operations: &MirrorOperations<'_>,
    client: &mut Client,
    candidates: &[TakeoverCandidate<'_>],
) -> Result<Vec<TopicTakeover>, BrokerError> {
    if candidates.is_empty() {
        return Ok(Vec::new());
    }
    let origins = operations.at_source(origins(client, candidates)).await?;
    let mut obstacles = TopicObstacles::new();
    let mut by_leader: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
    for candidate @ TakeoverCandidate { ours, .. } in candidates {
        match candidate.obstacle(&origins) {
            Some(why) => _ = obstacles.insert(ours.name.to_string(), why),
            None => {
                for (index, it) in &ours.partitions {
                    by_leader.entry(it.leader).or_default().push((ours.name.to_string(), *index));
                }
            }
        }
    }
    let mut epochs: BTreeMap<String, BTreeMap<i32, i32>> = BTreeMap::new();
    let mut complete_times: BTreeMap<String, i64> = BTreeMap::new();
    for (leader, partitions) in by_leader {
        let mut rest = &partitions[..];
        while !rest.is_empty() {
            let next = &rest[..rest.len().min(PARTITIONS_AT_ONCE)];
            let tails = log_tails::query(operations.mirrors, leader, next).await?;
            rest = &rest[tails.len()..];
            let tails = BTreeMap::from_iter(next.iter().cloned().zip(tails));
            for ((topic, index), tail) in &tails {
                epochs.entry(topic.clone()).or_default().insert(*index, tail.leader_epoch);
            }
            for ((topic, index), verdict) in operations.at_source(verdicts(client, &tails)).await? {
                match verdict {
                    Ok(at_ms) => {
                        let earliest_ms = complete_times.entry(topic).or_insert(at_ms);
                        *earliest_ms = at_ms.min(*earliest_ms);
                    }
                    Err(why) => {
                        _ = obstacles
                            .entry(topic)
                            .or_insert_with(|| format!("Partition {index} {why}."))
                    }
                }
            }
        }
    }
    if !obstacles.is_empty() {
        let each = obstacles.iter().map(|(topic, why)| format!(" Topic '{topic}': {why}"));
        let why = format!(
            "Some topics cannot go on from their ends here. Leave them out, or save what only they have, delete them, and start again.{}",
            String::from_iter(each)
        );
        return Err(BrokerError::new(ErrorCode::InvalidRequest, why));
    }
    let stop_times = operations.at_source(stop_times(client, candidates)).await?;
    let image = operations.mirrors.host.image();
    // A partition may have been idle for long, so the time of its last record can be much earlier than these.
    let known_complete_ms = |it: &TakeoverCandidate<'_>| match image.mirroring_topic(&it.ours.name)
    {
        Some(copy) => image.mirror(&copy.mirror).map(|mirror| mirror.complete_at_ms(copy)),
        None => stop_times.get(&it.ours.id).copied(),
    };
    let takeover = |it: &TakeoverCandidate<'_>| TopicTakeover {
        topic_id: it.ours.id,
        source_topic_id: it.theirs.topic_id,
        leader_epochs: epochs.remove(&*it.ours.name).unwrap_or_default().into_values().collect(),
        complete_at_ms: complete_times.get(&*it.ours.name).map_or(i64::MAX, |at_ms| {
            known_complete_ms(it).map_or(*at_ms, |known_ms| known_ms.max(*at_ms))
        }),
    };
    Ok(candidates.iter().map(takeover).collect())
}

impl TakeoverCandidate<'_> {
    /// Returns what the metadata of both clusters has against the takeover. `origins` has the ids of the topics that the source's topics copy.
    fn obstacle(&self, origins: &BTreeMap<Uuid, Uuid>) -> Option<String> {
        let Self { ours, theirs } = self;
        let (our_count, their_count) = (ours.partitions.len(), theirs.partitions.len());
        Some(if let Err(refusal) = refused(theirs.error_code, None) {
            format!("The source cannot describe it: {refusal}")
        } else if theirs.topic_id.is_nil() {
            "The source has no topic ids, which Apache Kafka has since 2.8.".to_owned()
        } else if theirs.topic_id == ours.id {
            "The source's topic has the same id, so the mirror may lead to this very cluster."
                .to_owned()
        } else if origins.get(&theirs.topic_id) == Some(&ours.id) {
            "The source is copying it from here. Stop that mirror first.".to_owned()
        } else if their_count < our_count {
            format!("It has {our_count} partitions here, and {their_count} at the source.")
        } else {
            let (index, _) = ours.partitions.iter().find(|(_, it)| !it.has_leader())?;
            format!("Partition {index} has no leader here.")
        })
    }
}

async fn origins(
    client: &mut Client,
    candidates: &[TakeoverCandidate<'_>],
) -> Result<BTreeMap<Uuid, Uuid>, client::Error> {
    let mut origins = BTreeMap::new();
    for candidates in candidates.chunks(TOPICS_PER_CALL) {
        let topic_ids = candidates.iter().map(|it| it.theirs.topic_id).collect();
        match client.call_mirrors(&DescribeMirrorOrigins { topic_ids }).await {
            Ok(found) => origins.extend(found),
            // Apache Kafka copies nothing.
            Err(client::Error::Refused(it)) if it.code == ErrorCode::UnsupportedVersion => break,
            Err(err) => return Err(err),
        }
    }
    Ok(origins)
}

/// Returns the time at which the source has stopped copying each of this cluster's topics, by their ids here.
async fn stop_times(
    client: &mut Client,
    candidates: &[TakeoverCandidate<'_>],
) -> Result<BTreeMap<Uuid, i64>, client::Error> {
    let mut times = BTreeMap::new();
    for candidates in candidates.chunks(TOPICS_PER_CALL) {
        let topic_ids = candidates.iter().map(|it| it.theirs.topic_id).collect();
        match client.call_mirrors(&DescribeMirrorStops { topic_ids }).await {
            Ok(found) => times.extend(found),
            // Neither Apache Kafka nor sordini 0.5.0 serves the call.
            Err(client::Error::Refused(_)) => break,
            Err(err) => return Err(err),
        }
    }
    Ok(times)
}

/// Judges whether each log is a beginning of the source's. An empty log that passes is left out, because it needs no tombstone.
async fn verdicts(
    client: &mut Client,
    tails: &BTreeMap<TopicPartition, LogTail>,
) -> Result<LogVerdicts, client::Error> {
    client.begin_operation();
    let wanted = |time| BTreeMap::from_iter(tails.keys().map(|it| (it.clone(), time)));
    let starts = client.list_offsets(&wanted(EARLIEST)).await?;
    let ends = client.list_offsets(&wanted(LATEST)).await?;
    let leaders = client.leaders_of(tails.keys()).await?;
    let mut verdicts = LogVerdicts::new();
    let mut by_leader: BTreeMap<i32, BTreeMap<TopicPartition, Batch>> = BTreeMap::new();
    for (partition, tail) in tails {
        // An offset of -1 means that the source does not know it.
        let [start, end] = [&starts, &ends].map(|listed| match listed.get(partition) {
            Some(Ok(it)) if 0 <= it.offset => Ok(it.offset),
            Some(Err(refusal)) => Err(refusal.clone()),
            _ => Err(client::leaderless()),
        });
        match (needs_comparison(tail, start?..end?), tail.last_batch()) {
            (Ok(false), _) => (),
            (Ok(true), Some(batch)) => {
                let leader = leaders.leader(partition).map_err(|_| client::leaderless())?;
                by_leader.entry(leader).or_default().insert(partition.clone(), batch);
            }
            (Ok(true), None) => {
                let why = "cannot be compared, because its last batch is not on its leader's disk";
                verdicts.insert(partition.clone(), Err(why.to_owned()));
            }
            (Err(why), _) => _ = verdicts.insert(partition.clone(), Err(why)),
        }
    }
    for (leader, batches) in by_leader {
        verdicts.extend(compare_at(client, leader, batches).await?);
    }
    Ok(verdicts)
}

/// Judges a log by its offsets. Returns whether its last batch must be compared too, or a reason that completes "Partition 0".
fn needs_comparison(ours: &LogTail, theirs: Range<i64>) -> Result<bool, String> {
    let end = ours.end_offset;
    if ours.last_stable_offset < end && !ours.is_mirroring {
        Err("has an open transaction, or is still being written".to_owned())
    } else if theirs.end < end {
        Err(format!("ends at offset {end} here, and at {} at the source", theirs.end))
    } else {
        match (end <= ours.start_offset, end <= theirs.start) {
            (true, true) => Ok(false),
            (false, false) => Ok(true),
            (true, false) => Err(format!(
                "is empty here and ends at offset {end}, so the source's records from {} on cannot be compared",
                theirs.start
            )),
            (false, true) => Err(format!(
                "ends at offset {end} here, and the source has deleted all records below {}",
                theirs.start
            )),
        }
    }
}

/// Compares our last batches with those of one broker of the source.
async fn compare_at(
    client: &mut Client,
    leader: i32,
    mut open: BTreeMap<TopicPartition, Batch>,
) -> Result<LogVerdicts, client::Error> {
    let mut verdicts = LogVerdicts::new();
    // A broker sends the first partition's batch whatever its size is. It may cut the others, which are then requested again.
    while let Some(first) = open.keys().next().cloned() {
        let response = client.at(leader, FETCH_BY_NAME, &fetch(&open)).await?;
        let (open_count, is_throttled) = (open.len(), 0 < response.throttle_time_ms);
        for FetchedPartition { topic, data, .. } in fetched_partitions(response)? {
            let partition = (topic.to_string(), data.partition_index);
            let Some(ours) = open.get(&partition) else { continue };
            refused(data.error_code, None)?;
            let (offset, end) = (ours.header().last_offset(), data.high_watermark);
            let verdict = match committed_batches(data.records.unwrap_or_default(), end) {
                Ok(theirs) if theirs.is_empty() && (partition != first || is_throttled) => continue,
                Ok(theirs) => match compare(ours, &theirs) {
                    RecordComparison::Equal => Ok(complete_at_ms(ours.header(), &theirs, end)),
                    RecordComparison::Gone => Err(format!(
                        "has a record at offset {offset} that the source does not have"
                    )),
                    RecordComparison::Different(_) => {
                        Err(format!("has another record at offset {offset} than the source"))
                    }
                },
                Err(err) => Err(format!("cannot be read at the source: {err}")),
            };
            open.remove(&partition);
            verdicts.insert(partition, verdict);
        }
        // The source's quota has held the records back.
        if open.len() == open_count && !client.pause().await {
            return Err(BrokerError::new(ErrorCode::RequestTimedOut, "it sends no records").into());
        }
    }
    Ok(verdicts)
}

/// Returns the time after which the source has written what a log lacks. `last` is its last batch, and `theirs` are the source's from there on.
///
/// If sordini 0.5.0 has stopped the source's mirror, a marker follows, which has the time of the failover.
fn complete_at_ms(last: &BatchHeader, theirs: &[Batch], source_end: i64) -> i64 {
    if source_end <= last.next_offset() {
        return i64::MAX;
    }
    let is_seal = |it: &&BatchHeader| it.base_offset == last.next_offset() && it.is_control();
    theirs.iter().map(Batch::header).find(is_seal).unwrap_or(last).max_timestamp
}

fn fetch(batches: &BTreeMap<TopicPartition, Batch>) -> FetchRequest {
    let partitions = batches.iter().map(|((topic, index), batch)| {
        let size = i32::try_from(batch.bytes().len() + SEAL_SIZE_MAX).unwrap_or(i32::MAX);
        // The source's start may lie inside the batch, so its first offset can be out of range.
        PartitionFetch::new(topic, *index, batch.header().last_offset(), size)
    });
    fetch_request(&Vec::from_iter(partitions))
        .with_max_bytes(FETCH_SIZE)
        .with_unknown_tagged_field(tag::EMPTY_BATCHES, Default::default())
}

#[cfg(test)]
mod tests {
    use protocol::records::control::ProducerReset;

    use super::*;
    use crate::comparison::tests::batch;

    fn judge(
        ours: Range<i64>,
        last_stable_offset: i64,
        theirs: Range<i64>,
    ) -> Result<bool, String> {
        let tail = LogTail {
            start_offset: ours.start,
            last_stable_offset,
            end_offset: ours.end,
            ..LogTail::default()
        };
        needs_comparison(&tail, theirs)
    }

    #[test]
    fn a_log_with_records_is_compared_if_the_source_still_has_its_last_offset() {
        assert_eq!(judge(0..10, 10, 9..10), Ok(true));
        assert!(judge(0..10, 10, 10..20).unwrap_err().contains("has deleted"));
        assert!(judge(0..10, 10, 0..9).unwrap_err().contains("at 9 at the source"));
        assert!(judge(0..10, 9, 0..20).unwrap_err().contains("open transaction"));
    }

    #[test]
    fn a_log_is_complete_up_to_the_seal_that_follows_it_or_else_up_to_its_last_record() {
        let last = batch(5, "abc");
        let before = |next: Batch| complete_at_ms(last.header(), &[last.clone(), next], 20);
        let seal = |offset| ProducerReset::Seal.batch(offset, 0, 9000);
        assert!(seal(8).bytes().len() <= SEAL_SIZE_MAX);
        assert_eq!([seal(8), seal(9), batch(8, "d")].map(before), [9000, 1000, 1000]);
        assert_eq!(complete_at_ms(last.header(), &[], 8), i64::MAX);
    }

    #[test]
    fn an_empty_log_must_end_no_later_than_the_source_begins() {
        assert_eq!(judge(0..0, 0, 0..0), Ok(false));
        assert_eq!(judge(10..10, 10, 10..20), Ok(false));
        assert!(judge(10..10, 10, 9..20).unwrap_err().contains("is empty here"));
    }
}
