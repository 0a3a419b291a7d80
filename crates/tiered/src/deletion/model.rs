//! The rounds of a partition's leaders, with their steps in random order.
//!
//! Writes to the metadata topic commit late or never, leaders change while their rounds go on, processes crash, disks are replaced, the
//! metadata is restored from a backup, and a backup runs beside the cluster. One rule must hold: a record that no retention and no user has
//! deleted is readable somewhere.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use proptest::prelude::*;
use storage::config::LogSettings;
use uuid::Uuid;

use super::{DeletionVerdict, of_unfinished};
use crate::{
    lineage::{Lineage, tests::segment},
    metadata::{self, SegmentChange},
    retention::RemoteRetention,
    segment::{RemoteSegment, SegmentState},
};

/// The two replicas roll after this many records, so their copies overlap.
const SEGMENT_RECORDS: [i64; 2] = [2, 3];

/// A record's timestamp is its offset, and the time is the number of records that the real cluster has written.
const RETENTION_MS: i64 = 40;

#[derive(Debug, Clone, Copy)]
enum Event {
    Produce,
    DeleteRecords,
    BeginRound,
    /// The next step of this round.
    Step(usize),
    /// The next step of this round fails or times out.
    Fail(usize),
    Crash(usize),
    /// One of the writes that are under way is committed.
    Commit(usize),
    Lose(usize),
    RetainLocally(usize),
    Elect,
    ReplaceDisks,
    BackUp,
    RestoreMetadata,
    StartBackup,
}

#[derive(Debug, Clone)]
enum Step {
    Write(SegmentState),
    /// Waits for the commit of the write before it.
    Await(SegmentState),
    PutRecords,
    PutManifest,
    StopIfManifest,
    DeleteManifest,
    DeleteRecords,
}

/// A round that copies or deletes one segment.
#[derive(Debug, Clone)]
struct Round {
    segment: RemoteSegment,
    steps: VecDeque<Step>,
}

#[derive(Debug, Clone)]
struct Cluster {
    lineage: Lineage,
    start_offset: i64,
    local_starts: [i64; 2],
    leader: usize,
    segments: BTreeMap<Uuid, RemoteSegment>,
    uncommitted: Vec<SegmentChange>,
    rounds: Vec<Round>,
}

#[derive(Debug, Default)]
struct Bucket {
    records: BTreeMap<Uuid, RemoteSegment>,
    manifests: BTreeSet<Uuid>,
}

#[derive(Debug)]
struct World {
    real: Cluster,
    /// A backup that was started, and has no clients.
    second: Option<Cluster>,
    backup: Option<Cluster>,
    bucket: Bucket,
    segment_count: u128,
    now: i64,
    /// A user has deleted the records below it.
    deleted_end: i64,
    /// After the loss of both disks: the records from here on had no copy.
    lost_from: Option<i64>,
    /// Whether the real cluster's metadata must name a whole copy. Otherwise `sordini tiered rebuild` may be needed.
    has_its_metadata: bool,
}

fn event() -> impl Strategy<Value = Event> {
    let index = || 0..12usize;
    prop_oneof![
        40 => Just(Event::Produce),
        1 => Just(Event::DeleteRecords),
        40 => Just(Event::BeginRound),
        250 => index().prop_map(Event::Step),
        12 => index().prop_map(Event::Fail),
        4 => index().prop_map(Event::Crash),
        50 => index().prop_map(Event::Commit),
        2 => index().prop_map(Event::Lose),
        40 => index().prop_map(Event::RetainLocally),
        4 => Just(Event::Elect),
        1 => prop_oneof![Just(Event::ReplaceDisks), Just(Event::RestoreMetadata), Just(Event::Elect)],
        4 => Just(Event::BackUp),
        4 => Just(Event::StartBackup),
    ]
}

proptest! {
    #[test]
    fn a_record_that_was_not_deleted_is_readable_somewhere(
        events in prop::collection::vec((event(), any::<bool>()), 1000),
    ) {
        let mut world = World::new();
        for (event, is_of_second) in events {
            world.apply(event, is_of_second);
            prop_assert_eq!(world.first_lost(), None, "after {:?}: {:#?}", event, world);
        }
    }
}

impl World {
    fn new() -> Self {
        Self {
            real: Cluster {
                lineage: Lineage { epochs: vec![(0, 0)], end_offset: 0 },
                start_offset: 0,
                local_starts: [0; 2],
                leader: 0,
                segments: BTreeMap::new(),
                uncommitted: Vec::new(),
                rounds: Vec::new(),
            },
            second: None,
            backup: None,
            bucket: Bucket::default(),
            segment_count: 0,
            now: 0,
            deleted_end: 0,
            lost_from: None,
            has_its_metadata: true,
        }
    }

    fn apply(&mut self, event: Event, is_of_second: bool) {
        let real = &mut self.real;
        match event {
            Event::Produce if self.lost_from.is_none() => {
                self.now += 1;
                real.lineage.end_offset += 1;
            }
            Event::DeleteRecords => {
                real.start_offset = real.start_offset.midpoint(real.lineage.end_offset);
                self.deleted_end = self.deleted_end.max(real.start_offset);
            }
            Event::ReplaceDisks if self.lost_from.is_none() => {
                self.lost_from = Some(real.copied_end(real.start_offset));
                real.elect();
                real.lineage = Lineage { epochs: vec![(real.leader_epoch(), 0)], end_offset: 0 };
                real.start_offset = 0;
                real.local_starts = [0; 2];
                self.has_its_metadata = false;
            }
            Event::BackUp => {
                self.backup =
                    Some(Cluster { uncommitted: Vec::new(), rounds: Vec::new(), ..real.clone() });
            }
            Event::RestoreMetadata => {
                if let Some(backup) = &self.backup {
                    real.segments = backup.segments.clone();
                    (real.uncommitted, real.rounds) = Default::default();
                    self.has_its_metadata = false;
                }
            }
            Event::StartBackup if self.second.is_none() => self.second = self.backup.clone(),
            _ => self.run(event, is_of_second),
        }
    }

    /// The events that a cluster without clients has too.
    fn run(&mut self, event: Event, is_of_second: bool) {
        let (cluster, other) = match &mut self.second {
            Some(second) if is_of_second => (second, Some(&self.real)),
            _ => (&mut self.real, None),
        };
        match event {
            Event::BeginRound if cluster.rounds.len() < 3 => {
                self.segment_count += 1;
                let round = cluster.plan(Uuid::from_u128(self.segment_count), self.now);
                cluster.rounds.extend(round);
            }
            Event::Step(at) | Event::Fail(at) | Event::Crash(at) => {
                let Some(mut round) = take(&mut cluster.rounds, at) else {
                    return;
                };
                // Nothing tells a second cluster that the upload of an unfinished copy still runs in the first one.
                let is_uploading =
                    |it: &Round| it.segment.id == round.segment.id && it.is_uploading();
                if matches!(round.steps[0], Step::StopIfManifest)
                    && other.is_some_and(|it| it.rounds.iter().any(is_uploading))
                {
                    self.has_its_metadata = false;
                }
                match event {
                    Event::Step(_) => cluster.step(&mut round, &mut self.bucket),
                    Event::Fail(_) if round.is_uploading() => {
                        round.steps = [Step::Write(SegmentState::DeleteStarted)].into()
                    }
                    _ => round.steps.clear(),
                }
                cluster.rounds.extend(Some(round).filter(|it| !it.steps.is_empty()));
            }
            Event::Commit(at) => cluster.commit(at),
            Event::Lose(at) => drop(take(&mut cluster.uncommitted, at)),
            Event::RetainLocally(replica) => cluster.retain_locally(replica % 2, &self.bucket),
            Event::Elect => cluster.elect(),
            _ => (),
        }
    }

    fn first_lost(&self) -> Option<i64> {
        let is_usable = |it: &&RemoteSegment| {
            let is_named = self.real.state_of(it) == Some(SegmentState::CopyFinished);
            self.bucket.manifests.contains(&it.id) && (is_named || !self.has_its_metadata)
        };
        let copies: Vec<_> = self.bucket.records.values().filter(is_usable).collect();
        let first = self.deleted_end.max(self.now - RETENTION_MS);
        // Each replica may become the leader, so neither counts on the other's disk.
        let local_start = self.real.local_starts[0].max(self.real.local_starts[1]);
        (first..self.lost_from.unwrap_or(local_start)).find(|offset| {
            !copies.iter().any(|it| (it.start_offset..=it.end_offset).contains(offset))
        })
    }
}

impl Cluster {
    fn leader_epoch(&self) -> i32 {
        self.lineage.epochs.last().unwrap().0
    }

    fn elect(&mut self) {
        let epoch = self.leader_epoch() + 1;
        let end = self.lineage.end_offset;
        self.lineage.epochs.retain(|it| it.1 < end);
        self.lineage.epochs.push((epoch, end));
        self.leader = 1 - self.leader;
    }

    fn state_of(&self, segment: &RemoteSegment) -> Option<SegmentState> {
        self.segments.get(&segment.id).map(|it| it.state)
    }

    fn by_end(&self) -> Vec<&RemoteSegment> {
        let mut segments: Vec<_> = self.segments.values().collect();
        segments.sort_by_key(|it| it.end_offset);
        segments
    }

    fn copied_end(&self, from: i64) -> i64 {
        self.by_end().into_iter().fold(from, |end, it| self.lineage.extend(end, it))
    }

    /// Odd ids delete if there is anything to delete, so that a deletion that keeps failing does not stop the copies.
    fn plan(&mut self, id: Uuid, now: i64) -> Option<Round> {
        let deletion = self.plan_deletion(now).filter(|_| id.as_u128() % 2 == 1);
        deletion.or_else(|| self.plan_copy(id))
    }

    fn plan_deletion(&mut self, now: i64) -> Option<Round> {
        let config = LogSettings { retention_ms: RETENTION_MS, ..LogSettings::default() };
        let mut retention = RemoteRetention {
            lineage: &self.lineage,
            config: &config,
            start_offset: self.start_offset,
            high_watermark: self.lineage.end_offset,
            size_bytes: 0,
            now,
        };
        let segments = self.by_end();
        let mut expired =
            segments.iter().map_while(|it| Some((*it, retention.deletes(it).continue_value()?)));
        let expired =
            expired.find_map(|(it, deletes)| deletes.then_some((it, DeletionVerdict::Delete)));
        let unfinished = segments.iter().rev().map(|it| {
            let copied_end = self.copied_end(it.start_offset.max(self.start_offset));
            (*it, of_unfinished(it, &self.lineage, self.start_offset, copied_end))
        });
        let (segment, verdict) =
            expired.into_iter().chain(unfinished).find(|it| it.1 != DeletionVerdict::Keep)?;
        let segment = segment.clone();
        self.start_offset = retention.start_offset;
        let check =
            (verdict == DeletionVerdict::DeleteUnlessItHasManifest).then_some(Step::StopIfManifest);
        let steps = check.into_iter().chain([
            Step::Write(SegmentState::DeleteStarted),
            Step::Await(SegmentState::DeleteStarted),
            Step::DeleteManifest,
            Step::DeleteRecords,
            Step::Write(SegmentState::DeleteFinished),
        ]);
        Some(Round { segment, steps: steps.collect() })
    }

    fn plan_copy(&self, id: Uuid) -> Option<Round> {
        let size = SEGMENT_RECORDS[self.leader];
        let base_offset =
            self.copied_end(self.local_starts[self.leader].max(self.start_offset)) / size * size;
        let offsets =
            Some(base_offset..base_offset + size).filter(|it| it.end <= self.lineage.end_offset)?;
        let segment = RemoteSegment {
            id,
            max_timestamp_ms: offsets.end - 1,
            ..segment(&self.lineage.epochs_of(offsets.clone()), offsets.end)
        };
        let steps = [
            Step::Write(SegmentState::CopyStarted),
            Step::Await(SegmentState::CopyStarted),
            Step::PutRecords,
            Step::PutManifest,
            Step::Write(SegmentState::CopyFinished),
        ];
        Some(Round { segment, steps: steps.into() })
    }

    fn step(&mut self, round: &mut Round, bucket: &mut Bucket) {
        let segment = &round.segment;
        let id = round.segment.id;
        match round.steps[0] {
            Step::Write(state) => {
                let value = match state {
                    SegmentState::CopyStarted => metadata::started(segment),
                    _ => metadata::updated(segment, state, 1, 0),
                };
                self.uncommitted.extend(SegmentChange::decode(value).unwrap());
            }
            Step::Await(state) if self.state_of(segment) != Some(state) => return,
            Step::Await(_) => (),
            Step::PutRecords => drop(bucket.records.insert(id, segment.clone())),
            Step::PutManifest => drop(bucket.manifests.insert(id)),
            Step::StopIfManifest if bucket.manifests.contains(&id) => round.steps.clear(),
            Step::StopIfManifest => (),
            Step::DeleteManifest => drop(bucket.manifests.remove(&id)),
            Step::DeleteRecords => drop(bucket.records.remove(&id)),
        }
        round.steps.pop_front();
    }

    fn commit(&mut self, at: usize) {
        let Some(change) = take(&mut self.uncommitted, at) else {
            return;
        };
        let (_, id) = change.subject();
        let mut known = self.segments.remove(&id);
        // The index skips a change that is not allowed.
        let _ = change.apply(&mut known);
        self.segments.extend(known.map(|it| (id, it)));
    }

    fn retain_locally(&mut self, replica: usize, bucket: &Bucket) {
        let size = SEGMENT_RECORDS[replica];
        let start = self.local_starts[replica].max(self.start_offset);
        let found = self.by_end().into_iter().filter(|it| bucket.manifests.contains(&it.id));
        let end = found.fold(start, |end, it| self.lineage.extend(end, it));
        self.local_starts[replica] = self.local_starts[replica].max(end / size * size);
    }
}

impl Round {
    /// Whether its COPY_SEGMENT_STARTED is committed, and no COPY_SEGMENT_FINISHED was sent.
    fn is_uploading(&self) -> bool {
        matches!(
            self.steps[0],
            Step::PutRecords | Step::PutManifest | Step::Write(SegmentState::CopyFinished)
        )
    }
}

fn take<T>(items: &mut Vec<T>, at: usize) -> Option<T> {
    Some(items.remove(at.checked_rem(items.len())?))
}
