//! A randomized model of a share group's members, the leaders of its partition and the share coordinator.
//!
//! Nothing here waits or runs in parallel: concurrent work is cut into steps, which run in random order. Members accept, release, reject,
//! renew, time out and crash. The leader changes, and the old leader continues until it notices. The share coordinator reloads its log.
//! Writes are delayed, and responses are lost. Then the faults stop, and the model checks the delivery guarantees:
//!
//! - no record was locked by two members at once within one leader epoch,
//! - no record was delivered more often than allowed, and no stored delivery count was lost,
//! - no accepted or rejected record was redelivered,
//! - no record is lost: each was accepted, or was archived and is in the dead letter queue if there is one.
//!
//! The glue between [`SharePartition`] and [`ShareCoordinator`] repeats [`super::store`], [`super::load`] and [`super::dead_letters`]
//! without IO. Faults injected into that glue show that the model finds violations.

use std::{
    collections::{BTreeMap, BTreeSet},
    env, mem,
    sync::Arc,
};

use bytes::Bytes;
use cluster::ClusterImage;
use config::Config;
use coordinator::{
    Env, RecordOrigin, StateMachine, Ticket,
    share::{
        Effects, ShareCoordinator, SharePartitionKey,
        request::{DeliveryState, ShareRequest, ShareResponse, ShareStart},
    },
};
use protocol::{
    error::ErrorCode,
    records::{
        EncodedRecord,
        metadata::{MetadataRecord, PartitionRecord, TopicRecord},
    },
};
use uuid::Uuid;

use super::{
    partition::{
        AcknowledgeType, DeliveryRules, LogRead, OffsetRange, OutcomeWrite, RecordLimits,
        SharePartition, StoredRange, archive::UndeliverableRange,
    },
    persister,
};

const SEEDS: u64 = 400;
/// 24682: a late write of the start offset skipped records that members held.
const FAILED_SEEDS: [u64; 1] = [24_682];
const STEPS: usize = 400;
const MEMBERS: usize = 3;
const ATTEMPTS: usize = 3;
const LOCK_MS: i64 = 1000;
const TOPIC: Uuid = Uuid::from_u128(7);

#[test]
fn every_record_is_accepted_or_given_up_by_one_member_at_a_time() {
    let number = |name| env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let seeds = match number("SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..SEEDS.max(10 * number("PROPTEST_CASES").unwrap_or(0)),
    };
    let config = config();
    let mut accepted_count = 0;
    let count = seeds.end - seeds.start;
    for seed in seeds.chain(FAILED_SEEDS) {
        match run(seed, None, &config) {
            Ok(accepted) => accepted_count += accepted,
            Err(fault) => panic!("SEED={seed}: {fault}"),
        }
    }
    assert!(
        10 * count < accepted_count as u64,
        "only {accepted_count} records were accepted in {count} worlds: too few to show anything"
    );
}

#[test]
fn injected_faults_are_found() {
    let config = config();
    for injected in [
        Fault::LeadersAreNotFenced,
        Fault::RespondsTooSoon,
        Fault::TheStartIsNotStored,
        Fault::FormerLeadersSkipDeadLetters,
        Fault::LocksEndTooSoon,
        Fault::ClosesTooSoon,
        Fault::TheLastRecordIsLost,
    ] {
        let found = (0..SEEDS).any(|seed| run(seed, Some(injected), &config).is_err());
        assert!(found, "{injected:?} is not found by {SEEDS} seeds");
    }
}

/// A fault that is injected into a broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// The share coordinator ignores leader epochs.
    LeadersAreNotFenced,
    /// The broker confirms acknowledgements before they are stored.
    RespondsTooSoon,
    /// Each leader chooses the group's start offset again.
    TheStartIsNotStored,
    /// A former leader reports dead letters as written without having written them.
    FormerLeadersSkipDeadLetters,
    LocksEndTooSoon,
    /// The share partition closes with its last member, although a write is pending.
    ClosesTooSoon,
    /// A crash loses a write that the share coordinator has confirmed.
    TheLastRecordIsLost,
}

/// A seeded SplitMix64 generator.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from((mixed ^ (mixed >> 31)) >> 33).expect("31 bits") % bound
    }

    fn offset_below(&mut self, bound: usize) -> i64 {
        i64::try_from(self.below(bound)).expect("few")
    }

    fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }
}

/// The model's knowledge of an offset.
#[derive(Debug, Clone, Default)]
struct OffsetState {
    /// The log has a record there.
    is_record: bool,
    /// The member that holds the record, the end of its lock, and the leader epoch of the delivery.
    holder: Option<(Arc<str>, i64, i32)>,
    /// The highest delivery count that a member has received.
    count: i16,
    /// The count of the last delivery whose outcome is certainly stored.
    stored_count: i16,
    /// A member has received the confirmation that its acknowledgement is stored.
    is_accepted: bool,
    is_given_up: bool,
    /// A member has sent that acknowledgement, which may or may not be stored.
    may_be_accepted: bool,
    may_be_given_up: bool,
}

struct Member {
    id: Arc<str>,
    has_session: bool,
    /// The offsets that the member holds, with their delivery counts.
    held: BTreeMap<i64, i16>,
}

/// The group's share partition on one broker.
struct Share {
    number: usize,
    leader_epoch: i32,
    phase: Phase,
    /// The broker believes that it is the leader.
    believes_it_leads: bool,
    /// The broker serves requests from this share.
    is_open: bool,
    latest: i64,
}

enum Phase {
    Loading,
    Ready(i32, SharePartition),
    Failed,
}

/// A request in flight to the share coordinator.
struct Message {
    share: usize,
    leader_epoch: i32,
    attempts: usize,
    sent: SentRequest,
}

enum SentRequest {
    Read,
    Start(DeliveryState, i64),
    Outcomes {
        state_epoch: i32,
        write: OutcomeWrite,
        /// A member's acknowledgements, with the delivery counts that it knows.
        acks: Vec<(i64, i16, AcknowledgeType)>,
        /// Records that were written to the dead letter queue.
        dead_lettered: Vec<UndeliverableRange>,
    },
}

/// Records that are being written to the dead letter queue.
struct DeadLetterWrite {
    share: usize,
    letters: Vec<UndeliverableRange>,
    written: usize,
}

struct World<'a> {
    random: Random,
    injected: Option<Fault>,
    config: &'a Config,
    image: Arc<ClusterImage>,
    rules: DeliveryRules,
    begins_late: bool,
    now: i64,
    machine: ShareCoordinator,
    rows: Vec<(Bytes, Option<Bytes>)>,
    batches: Vec<OffsetRange>,
    log_end: i64,
    known: Vec<OffsetState>,
    /// The first record that a member has acquired. The guarantees do not cover earlier ones.
    start: Option<i64>,
    leader_epoch: i32,
    shares: Vec<Share>,
    share_count: usize,
    members: Vec<Member>,
    member_count: usize,
    messages: Vec<Message>,
    dead_letter_writes: Vec<DeadLetterWrite>,
    letters: BTreeSet<i64>,
    is_draining: bool,
}

fn config() -> Config {
    let often = ("share.coordinator.snapshot.update.records.per.snapshot", "5");
    Config::single_node(&[often]).expect("a configuration")
}

fn key() -> SharePartitionKey {
    SharePartitionKey { group_id: Arc::from("g"), topic_id: TOPIC, partition: 0 }
}

/// Returns how many records were accepted, or the violation.
fn run(seed: u64, injected: Option<Fault>, config: &Config) -> Result<usize, String> {
    let mut image = ClusterImage::empty("tests");
    let topic = MetadataRecord::Topic(TopicRecord { name: "t".to_owned(), topic_id: TOPIC });
    let partition = MetadataRecord::Partition(PartitionRecord {
        topic_id: TOPIC,
        partition_id: 0,
        ..PartitionRecord::default()
    });
    for (offset, record) in [(1, topic), (2, partition)] {
        image.replay(offset, &record).expect("it fits");
    }
    let mut random = Random(seed);
    let rules = DeliveryRules {
        delivery_count_limit: 3,
        record_locks_max: 12,
        lock_duration_ms: LOCK_MS,
        has_dead_letters: random.one_in(2),
    };
    let begins_late = random.one_in(2);
    let mut world = World {
        random,
        injected,
        config,
        image: Arc::new(image),
        rules,
        begins_late,
        now: 0,
        machine: ShareCoordinator::default(),
        rows: Vec::new(),
        batches: Vec::new(),
        log_end: 0,
        known: Vec::new(),
        start: None,
        leader_epoch: 0,
        shares: Vec::new(),
        share_count: 0,
        members: Vec::new(),
        member_count: 0,
        messages: Vec::new(),
        dead_letter_writes: Vec::new(),
        letters: BTreeSet::new(),
        is_draining: false,
    };
    let initial = ShareStart { state_epoch: 1, start_offset: -1 };
    let begun = world.call(ShareRequest::Initialize(key(), initial));
    assert_eq!(begun, Ok(ShareResponse::Done));
    for _ in 0..MEMBERS {
        world.join();
    }
    for _ in 0..STEPS {
        world.step()?;
    }
    world.drain()?;
    world.check()?;
    Ok(world.known.iter().filter(|it| it.is_accepted).count())
}

impl World<'_> {
    fn is(&self, injected: Fault) -> bool {
        self.injected == Some(injected)
    }

    fn step(&mut self) -> Result<(), String> {
        let member = self.random.below(MEMBERS);
        match self.random.below(60) {
            0 => self.elect_leader(),
            1 => self.restart_coordinator(),
            2 => self.notice_new_leader(),
            3 => self.crash_former_leaders(),
            4..7 => self.leave(member),
            7..10 => self.advance_time(),
            10..14 => self.produce(),
            14..24 => self.fetch(member)?,
            24..36 => self.acknowledge(member)?,
            36..40 => self.write_dead_letters(),
            _ => self.deliver()?,
        }
        Ok(())
    }

    fn join(&mut self) {
        self.member_count += 1;
        self.members.push(Member {
            id: Arc::from(format!("m{}", self.member_count)),
            has_session: false,
            held: BTreeMap::new(),
        });
    }

    fn produce(&mut self) {
        // Compaction leaves holes.
        let first = self.log_end + self.random.offset_below(3) / 2;
        let last = first + self.random.offset_below(4);
        self.batches.push(OffsetRange { first, last });
        self.log_end = last + 1;
        for offset in self.known.len()..=usize::try_from(last).expect("an offset") {
            self.known.push(OffsetState {
                is_record: first <= i64::try_from(offset).expect("few"),
                ..OffsetState::default()
            });
        }
    }

    fn advance_time(&mut self) {
        self.now += self.random.offset_below(600);
        self.expire();
    }

    /// Releases expired locks on all brokers.
    fn expire(&mut self) {
        let ahead = if self.is(Fault::LocksEndTooSoon) { LOCK_MS / 2 } else { 0 };
        let rules = self.rules;
        let now = self.now + ahead;
        self.change(|records| records.expire(&rules, now));
    }

    /// Changes the state on all brokers, and sends the resulting writes.
    fn change(&mut self, change: impl Fn(&mut SharePartition) -> Option<OutcomeWrite>) {
        for share in self.shares.iter_mut().filter(|it| it.is_open) {
            if let Phase::Ready(state_epoch, records) = &mut share.phase
                && let Some(write) = change(records)
            {
                let sent = SentRequest::Outcomes {
                    state_epoch: *state_epoch,
                    write,
                    acks: Vec::new(),
                    dead_lettered: Vec::new(),
                };
                self.messages.push(Message::of(share, sent));
            }
        }
    }

    /// Elects another leader, which loads the state at the first fetch. The old leader does not know this yet.
    fn elect_leader(&mut self) {
        self.leader_epoch += 1;
        for member in &mut self.members {
            member.has_session = false;
        }
    }

    fn notice_new_leader(&mut self) {
        for share in &mut self.shares {
            share.believes_it_leads &= share.leader_epoch == self.leader_epoch;
        }
    }

    /// Messages that these brokers have sent may still arrive.
    fn crash_former_leaders(&mut self) {
        let leader_epoch = self.leader_epoch;
        self.shares.retain(|it| it.leader_epoch == leader_epoch);
    }

    fn restart_coordinator(&mut self) {
        if self.is(Fault::TheLastRecordIsLost) && 1 < self.rows.len() {
            self.rows.pop();
        }
        self.machine = ShareCoordinator::default();
        for (offset, (key, value)) in (0..).zip(self.rows.clone()) {
            let record = ShareCoordinator::decode(key, value).expect("a record");
            let record = record.expect("a known record");
            self.machine.replay(record, at(offset));
        }
    }

    /// The member disconnects, and rejoins with a new member id.
    fn leave(&mut self, at: usize) {
        self.join();
        let member = self.members.swap_remove(at);
        for known in &mut self.known {
            known.unlock(&member.id);
        }
        let rules = self.rules;
        self.change(|records| records.release(&member.id, &rules));
        self.close_if_unused();
    }

    /// Closes the leader's share if no member has a session.
    fn close_if_unused(&mut self) {
        if self.members.iter().any(|it| it.has_session) {
            return;
        }
        let closes_too_soon = self.is(Fault::ClosesTooSoon);
        if let Some(share) = self.leading() {
            let is_busy = match &share.phase {
                Phase::Ready(_, records) => records.is_busy(),
                _ => false,
            };
            share.is_open = is_busy && !closes_too_soon;
        }
    }

    /// The current leader's open share.
    fn leading(&mut self) -> Option<&mut Share> {
        let share = self.shares.last_mut();
        share.filter(|it| it.is_open && it.leader_epoch == self.leader_epoch)
    }

    /// Like [`Self::leading`], but starts to load the share partition if none is open.
    fn open(&mut self) -> Option<&mut Share> {
        if let Some(share) = self.leading()
            && matches!(share.phase, Phase::Failed)
        {
            share.is_open = false;
        }
        if self.leading().is_none() {
            self.share_count += 1;
            let share = Share {
                number: self.share_count,
                leader_epoch: self.leader_epoch,
                phase: Phase::Loading,
                believes_it_leads: true,
                is_open: true,
                latest: self.log_end,
            };
            self.messages.push(Message::of(&share, SentRequest::Read));
            self.shares.push(share);
        }
        self.leading()
    }

    fn fetch(&mut self, at: usize) -> Result<(), String> {
        let count = 1 + self.random.below(3);
        let records_max = 1 + self.random.offset_below(5);
        let rules = self.rules;
        let now = self.now;
        let log_end = self.log_end;
        let limits = RecordLimits {
            records_max,
            is_strict: self.random.one_in(3),
            batch_size: 4,
            has_others: false,
        };
        let batches = self.batches.clone();
        self.members[at].has_session = true;
        let id = Arc::clone(&self.members[at].id);
        let Some(Share { phase: Phase::Ready(_, records), leader_epoch, .. }) = self.open() else {
            return Ok(());
        };
        let from = records.fetch_offset(&rules);
        let Some(from) = from.filter(|from| *from < log_end) else {
            return Ok(());
        };
        let read = batches.into_iter().filter(|batch| from <= batch.last);
        let read: Vec<OffsetRange> = read.take(count).collect();
        let read = LogRead { from, batches: &read, aborted: &[] };
        let acquired = records.acquire(&id, &read, limits, &rules, now);
        let leader_epoch = *leader_epoch;
        if let Some(first) = acquired.first() {
            self.start.get_or_insert(first.range.first);
        }
        for one in acquired {
            for offset in one.range.first..=one.range.last {
                let known = &mut self.known[index(offset)];
                let given = known.acquire(&id, now, leader_epoch, one.delivery_count, &rules);
                given.map_err(|fault| format!("{offset}, given to {id}, {fault}: {known:?}"))?;
                self.members[at].held.insert(offset, one.delivery_count);
            }
        }
        if !self.is_draining && self.random.one_in(12) {
            // The member never receives the response.
            self.leave(at);
        }
        Ok(())
    }

    fn acknowledge(&mut self, at: usize) -> Result<(), String> {
        let kinds = if self.is_draining {
            &[AcknowledgeType::Accept][..]
        } else {
            &[
                AcknowledgeType::Accept,
                AcknowledgeType::Accept,
                AcknowledgeType::Release,
                AcknowledgeType::Reject,
                AcknowledgeType::Renew,
            ]
        };
        let rules = self.rules;
        let now = self.now;
        let member = &mut self.members[at];
        let count = if self.is_draining {
            member.held.len()
        } else {
            member.held.len().min(1 + self.random.below(4))
        };
        let mut acks: Vec<(i64, i16, AcknowledgeType)> = Vec::new();
        for (offset, delivery_count) in member.held.iter().take(count) {
            let response = if self.known[index(*offset)].is_record {
                kinds[self.random.below(kinds.len())]
            } else {
                AcknowledgeType::Gap
            };
            acks.push((*offset, *delivery_count, response));
        }
        if acks.is_empty() {
            return Ok(());
        }
        member.held.retain(|offset, _| {
            acks.iter().all(|it| it.0 != *offset || it.2 == AcknowledgeType::Renew)
        });
        let id = Arc::clone(&member.id);
        let responses: Vec<(OffsetRange, AcknowledgeType)> = acks
            .iter()
            .map(|(offset, _, response)| (OffsetRange::one(*offset), *response))
            .collect();
        let responds_too_soon = self.is(Fault::RespondsTooSoon);
        let Some(share) = self.leading() else {
            return Ok(());
        };
        let mut message = Message::of(share, SentRequest::Read);
        let Phase::Ready(state_epoch, records) = &mut share.phase else {
            return Ok(());
        };
        let state_epoch = *state_epoch;
        let Ok(write) = records.acknowledge(&id, &responses, &rules, now) else {
            // The locks have expired, or the records came from another leader.
            self.members[at].held.clear();
            return Ok(());
        };
        for (offset, _, response) in &acks {
            let known = &mut self.known[index(*offset)];
            match (response, &mut known.holder) {
                (AcknowledgeType::Renew, Some((holder, until, _))) if *holder == id => {
                    *until = now + LOCK_MS;
                }
                (AcknowledgeType::Renew, _) => (),
                _ => known.unlock(&id),
            }
        }
        let Some(write) = write else {
            return Ok(());
        };
        if responds_too_soon {
            confirm(&mut self.known, &mem::take(&mut acks), true);
        }
        message.sent =
            SentRequest::Outcomes { state_epoch, write, acks, dead_lettered: Vec::new() };
        self.messages.push(message);
        Ok(())
    }

    /// Delivers one request. The request or its response may be lost.
    fn deliver(&mut self) -> Result<(), String> {
        if self.messages.is_empty() {
            return Ok(());
        }
        let at = self.random.below(self.messages.len());
        let mut message = self.messages.swap_remove(at);
        let mut response = Err(ErrorCode::NetworkException);
        let is_lost = !self.is_draining && self.random.one_in(8);
        if !is_lost {
            response = self.call(message.request(self.is(Fault::LeadersAreNotFenced)));
        }
        if !self.is_draining && self.random.one_in(8) {
            response = Err(ErrorCode::NetworkException);
        }
        message.attempts += 1;
        if response == Err(ErrorCode::NetworkException) && message.attempts < ATTEMPTS {
            self.messages.push(message);
            return Ok(());
        }
        self.handle_response(message, response);
        self.close_if_unused();
        Ok(())
    }

    fn handle_response(&mut self, message: Message, response: Result<ShareResponse, ErrorCode>) {
        let Message { share: number, sent, .. } = message;
        let stores_start = !self.is(Fault::TheStartIsNotStored);
        let begins_late = self.begins_late;
        let share = self.shares.iter_mut().find(|it| it.number == number);
        match (sent, response) {
            (SentRequest::Read, Ok(ShareResponse::State(state))) => {
                let Some(share) = share else { return };
                let start = match state.start_offset {
                    0.. => state.start_offset,
                    _ if begins_late => share.latest,
                    _ => 0,
                };
                if state.start_offset < 0 && stores_start {
                    let message = Message::of(share, SentRequest::Start(state, start));
                    return self.messages.push(message);
                }
                self.ready(number, &state, start);
            }
            (SentRequest::Start(state, start), Ok(_)) => self.ready(number, &state, start),
            (SentRequest::Read | SentRequest::Start(..), _) => {
                if let Some(share) = share {
                    share.phase = Phase::Failed;
                }
            }
            (SentRequest::Outcomes { write, acks, dead_lettered, .. }, response) => {
                let is_stored = response.is_ok();
                // The broker that sent the write may have crashed, and then the member receives no response.
                confirm(&mut self.known, &acks, is_stored && share.is_some());
                let Some(share) = share else { return };
                let Phase::Ready(_, records) = &mut share.phase else {
                    return;
                };
                if response == Err(ErrorCode::FencedLeaderEpoch) {
                    share.phase = Phase::Failed;
                    return;
                }
                records.finish(&write, is_stored);
                if is_stored && write.has_dead_letters() {
                    self.dead_letter_writes.push(DeadLetterWrite {
                        share: number,
                        letters: write.undeliverable,
                        written: 0,
                    });
                }
                if !is_stored && !dead_lettered.is_empty() {
                    self.dead_letter_writes.push(DeadLetterWrite {
                        share: number,
                        written: dead_lettered.len(),
                        letters: dead_lettered,
                    });
                }
            }
        }
    }

    fn ready(&mut self, number: usize, state: &DeliveryState, start: i64) {
        let Some(share) = self.shares.iter_mut().find(|it| it.number == number) else {
            return;
        };
        let stored = state.batches.iter().filter_map(persister::stored);
        let stored: Vec<StoredRange> = stored.collect();
        let records = SharePartition::restore(start, &stored);
        let letters = records.dead_letters(&self.rules);
        share.phase = Phase::Ready(state.state_epoch, records);
        if !letters.is_empty() {
            self.dead_letter_writes.push(DeadLetterWrite { share: number, letters, written: 0 });
        }
    }

    /// Writes one more range to the dead letter queue. After the last one, sends the write that archives them.
    fn write_dead_letters(&mut self) {
        if self.dead_letter_writes.is_empty() {
            return;
        }
        let at = self.random.below(self.dead_letter_writes.len());
        let mut pending = self.dead_letter_writes.swap_remove(at);
        let share = self.shares.iter_mut().find(|it| it.number == pending.share);
        let archives_anyway = self.injected == Some(Fault::FormerLeadersSkipDeadLetters);
        let Some(share) = share.filter(|it| it.believes_it_leads || archives_anyway) else {
            return;
        };
        if share.believes_it_leads
            && let Some(letter) = pending.letters.get(pending.written)
        {
            let OffsetRange { first, last } = letter.range;
            self.letters.extend(first..=last);
            pending.written += 1;
            return self.dead_letter_writes.push(pending);
        }
        if let Phase::Ready(state_epoch, records) = &mut share.phase
            && let Some(write) = records.archive(&pending.letters)
        {
            let sent = SentRequest::Outcomes {
                state_epoch: *state_epoch,
                write,
                acks: Vec::new(),
                dead_lettered: pending.letters,
            };
            self.messages.push(Message::of(share, sent));
        }
    }

    fn call(&mut self, request: ShareRequest) -> Result<ShareResponse, ErrorCode> {
        let mut env = Env {
            now: self.now,
            steady_now: self.now,
            image: &self.image,
            config: self.config,
            records_bytes_max: usize::MAX,
            new_id: &mut || Uuid::from_u128(1),
        };
        let effects = self.machine.handle(Ticket::new(0), request, &mut env);
        let Effects { append, mut responses, .. } = effects;
        for record in append {
            let mut row = EncodedRecord::default();
            ShareCoordinator::encode(&record, &mut row).expect("a record encodes");
            let offset = i64::try_from(self.rows.len()).expect("few");
            self.rows.push(row.to_bytes());
            self.machine.replay(record, at(offset));
        }
        responses.pop().expect("a response").1
    }

    /// Stops all faults and leader changes, and lets one member accept all remaining records.
    fn drain(&mut self) -> Result<(), String> {
        self.is_draining = true;
        self.notice_new_leader();
        self.produce();
        for _ in 0..200 {
            self.now += LOCK_MS + 1;
            self.expire();
            while !self.messages.is_empty() || !self.dead_letter_writes.is_empty() {
                self.deliver()?;
                self.write_dead_letters();
            }
            self.fetch(0)?;
            self.acknowledge(0)?;
            let log_end = self.log_end;
            let rules = self.rules;
            let is_done = |share: &mut Share| match &share.phase {
                Phase::Ready(_, records) => {
                    let is_at_end = records.fetch_offset(&rules) == Some(log_end);
                    is_at_end && !records.is_busy() && records.acquired_count() == 0
                }
                _ => false,
            };
            if self.leading().is_some_and(is_done) {
                return Ok(());
            }
        }
        Err("the group does not come to its end".to_owned())
    }

    fn check(&self) -> Result<(), String> {
        let start = self.start.ok_or("no member has ever read")?;
        for (offset, known) in (0..).zip(&self.known).skip(index(start)) {
            let is_accepted = known.is_accepted || known.may_be_accepted;
            let is_given_up =
                known.may_be_given_up || self.rules.delivery_count_limit <= known.count;
            let is_dead_lettered = !self.rules.has_dead_letters || self.letters.contains(&offset);
            if known.is_record && !is_accepted && !(is_given_up && is_dead_lettered) {
                return Err(format!("{offset} is lost: {known:?}"));
            }
        }
        Ok(())
    }
}

impl Message {
    fn of(share: &Share, sent: SentRequest) -> Self {
        Self { share: share.number, leader_epoch: share.leader_epoch, attempts: 0, sent }
    }

    fn request(&self, is_anonymous: bool) -> ShareRequest {
        let epoch = if is_anonymous { 0 } else { self.leader_epoch };
        match &self.sent {
            SentRequest::Read => ShareRequest::Read(key(), epoch),
            SentRequest::Start(state, start) => {
                let write = persister::start(*start, state.state_epoch, epoch);
                ShareRequest::Write(key(), write)
            }
            SentRequest::Outcomes { state_epoch, write, .. } => {
                ShareRequest::Write(key(), persister::write(write, *state_epoch, epoch))
            }
        }
    }
}

impl OffsetState {
    /// Checks and records the delivery of this offset to a member.
    fn acquire(
        &mut self,
        id: &Arc<str>,
        now: i64,
        leader_epoch: i32,
        count: i16,
        rules: &DeliveryRules,
    ) -> Result<(), &'static str> {
        if let Some((_, until, epoch)) = &self.holder
            && *epoch == leader_epoch
            && now < *until
        {
            return Err("is with another member");
        }
        if self.is_accepted || self.is_given_up {
            return Err("was finished");
        }
        if rules.delivery_count_limit < count {
            return Err("was delivered too often");
        }
        if count <= self.stored_count {
            return Err("is delivered as if a delivery had not been");
        }
        self.count = self.count.max(count);
        self.holder = Some((Arc::clone(id), now + rules.lock_duration_ms, leader_epoch));
        Ok(())
    }

    fn unlock(&mut self, id: &Arc<str>) {
        self.holder.take_if(|(holder, ..)| holder == id);
    }
}

/// A member receives the result of its acknowledgements.
fn confirm(known: &mut [OffsetState], acks: &[(i64, i16, AcknowledgeType)], is_stored: bool) {
    for (offset, count, response) in acks {
        let known = &mut known[index(*offset)];
        match response {
            AcknowledgeType::Accept => {
                known.is_accepted |= is_stored;
                known.may_be_accepted = true;
            }
            AcknowledgeType::Reject => {
                known.is_given_up |= is_stored;
                known.may_be_given_up = true;
            }
            AcknowledgeType::Release if is_stored => {
                known.stored_count = known.stored_count.max(*count)
            }
            AcknowledgeType::Release | AcknowledgeType::Gap | AcknowledgeType::Renew => (),
        }
    }
}

fn index(offset: i64) -> usize {
    usize::try_from(offset).expect("an offset")
}

fn at(offset: i64) -> RecordOrigin {
    RecordOrigin { offset, producer: None }
}
