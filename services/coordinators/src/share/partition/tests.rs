use proptest::prelude::*;

use super::*;

const RULES: DeliveryRules = DeliveryRules {
    delivery_count_limit: 5,
    record_locks_max: 100,
    lock_duration_ms: 30,
    has_dead_letters: false,
};

#[test]
fn records_are_acquired_in_whole_batches_unless_the_limit_is_strict() {
    let mut soft = SharePartition::restore(0, &[]);
    assert_eq!(get(&mut soft, "a", "0-9 10-19", 5), "0-9x1");
    assert_eq!(get(&mut soft, "b", "10-19", 10), "10-19x1");
    let mut strict = SharePartition::restore(0, &[]);
    let limits = RecordLimits { is_strict: true, ..limits(5) };
    assert_eq!(acquire(&mut strict, "a", "0-9", limits, 0), "0-4x1");
    assert_eq!(strict.fetch_offset(&RULES), Some(5));
    assert_eq!(acquire(&mut strict, "b", "0-9", limits, 0), "5-9x1");
}

#[test]
fn large_responses_come_in_pieces_that_end_with_a_batch() {
    let mut partition = SharePartition::restore(0, &[]);
    let limits = RecordLimits { batch_size: 10, ..limits(30) };
    let got = acquire(&mut partition, "a", "0-5 6-11 12-29", limits, 0);
    assert_eq!(got, "0-11x1 12-29x1");
}

#[test]
fn outcomes_count_when_they_are_stored() {
    let mut partition = SharePartition::restore(0, &[]);
    get(&mut partition, "a", "0-9", 10);
    let write = ack_type(&mut partition, "a", "0-3 accept, 4-4 release, 5-5 reject").expect("held");
    let write = write.expect("something to store");
    assert_eq!(stored(&write), "0-3 Acknowledged x1, 4-4 Available x1, 5-5 Archived x1");
    assert_eq!((write.start_offset, write.delivery_complete_count), (0, 5));
    assert_eq!(partition.start(), 0);
    let again = ack_type(&mut partition, "a", "2-3 accept");
    assert_eq!(again, Err(AcknowledgeError::NotHeld), "it is being stored");
    partition.finish(&write, true);
    assert_eq!((partition.start(), partition.end()), (4, 10));
    assert_eq!(partition.fetch_offset(&RULES), Some(4));
    assert_eq!(get(&mut partition, "b", "0-9", 10), "4-4x2");
}

#[test]
fn records_stay_locked_until_their_locks_expire_if_a_write_fails() {
    let mut partition = SharePartition::restore(0, &[]);
    get(&mut partition, "a", "0-9", 10);
    let write = ack_type(&mut partition, "a", "0-9 accept").expect("held");
    let write = write.expect("something to store");
    assert_eq!(partition.next_deadline(), None, "nothing expires meanwhile");
    assert!(partition.is_busy());
    assert_eq!(partition.expire(&RULES, 100), None);
    partition.finish(&write, false);
    assert_eq!(partition.next_deadline(), Some(30));
    assert_eq!(partition.expire(&RULES, 29), None);
    let write = partition.expire(&RULES, 30).expect("its time is over");
    partition.finish(&write, true);
    assert_eq!(get(&mut partition, "b", "0-9", 10), "0-9x2");
}

#[test]
fn a_renewed_lock_lasts_longer_and_is_not_stored() {
    let mut partition = SharePartition::restore(0, &[]);
    get(&mut partition, "a", "0-9", 10);
    let renewed = partition.acknowledge("a", &acknowledgements("0-4 renew"), &RULES, 20);
    assert_eq!(renewed, Ok(None));
    let write = partition.expire(&RULES, 30).expect("the others");
    assert_eq!(stored(&write), "5-9 Available x1");
    assert_eq!(partition.acquired_count(), 5);
    let write = partition.acknowledge("a", &acknowledgements("0-4 accept"), &RULES, 40);
    assert!(write.is_ok_and(|write| write.is_some()));
}

#[test]
fn all_acknowledgements_of_a_partition_are_refused_if_one_is() {
    let mut partition = SharePartition::restore(0, &[]);
    get(&mut partition, "a", "0-9", 10);
    get(&mut partition, "b", "10-19", 10);
    let before = partition.clone();
    for (acks, refusal) in [
        ("0-3 accept, 9-10 accept", AcknowledgeError::NotHeld),
        ("0-3 accept, 19-20 accept", AcknowledgeError::NeverDelivered),
    ] {
        assert_eq!(ack_type(&mut partition, "a", acks), Err(refusal), "{acks}");
    }
    assert_eq!(partition, before);
}

#[test]
fn a_poison_record_is_isolated_and_archived() {
    let mut partition = SharePartition::restore(0, &[]);
    let mut seen = Vec::new();
    let mut exhausted_count = 0;
    for _ in 0..20 {
        let Some(from) = partition.fetch_offset(&RULES).filter(|at| *at < 8) else {
            break;
        };
        seen.push(get(&mut partition, "a", "0-7", 8));
        // Offset 1 is a poison record: a member that receives it releases all its records.
        let got = seen.last().expect("there is one");
        let met = got.starts_with("0-") && !got.starts_with("0-0") || got.starts_with("1-");
        let write = if met {
            partition.release("a", &RULES)
        } else {
            ack_type(&mut partition, "a", &format!("{} accept", &got[..3])).expect("held")
        };
        let write = write.expect("something to store");
        exhausted_count += write.exhausted_count();
        partition.finish(&write, true);
        assert!(from < 8);
    }
    let expected =
        ["0-7x1", "0-7x2", "0-7x3", "0-3x4", "0-0x5", "1-1x5", "2-2x5", "3-3x5", "4-7x4"];
    assert_eq!(seen, expected);
    assert_eq!((partition.start(), exhausted_count), (8, 1));
}

#[test]
fn the_last_delivery_of_a_record_has_none_of_its_neighbours() {
    let bad = StoredRange {
        range: OffsetRange::one(1),
        outcome: RecordOutcome::Available,
        delivery_count: RULES.delivery_count_limit - 1,
    };
    let mut partition = SharePartition::restore(0, &[bad]);
    for expected in ["0-0x1", "1-1x5", "2-2x1"] {
        assert_eq!(get(&mut partition, "a", "0-2", 10), expected);
    }
}

#[test]
fn only_so_many_records_are_locked() {
    let rules = DeliveryRules { record_locks_max: 10, ..RULES };
    let mut partition = SharePartition::restore(0, &[]);
    let a = Arc::from("a");
    let batches = ranges("0-5 6-11 12-17");
    let read = LogRead { from: 0, batches: &batches, aborted: &[] };
    let got = partition.acquire(&a, &read, limits(100), &rules, 0);
    assert_eq!(describe(&got), "0-11x1", "the batch in which the limit is reached is whole");
    assert_eq!(partition.fetch_offset(&rules), None);
    let write = partition.acknowledge("a", &acknowledgements("3-11 accept"), &rules, 0);
    let write = write.expect("held").expect("something to store");
    partition.finish(&write, true);
    assert_eq!(partition.fetch_offset(&rules), None, "one slow record holds up the others");
}

#[test]
fn a_new_leader_redelivers_locked_records() {
    let stored = |first, last, outcome, delivery_count| StoredRange {
        range: OffsetRange { first, last },
        outcome,
        delivery_count,
    };
    let batches = [
        stored(0, 1, RecordOutcome::Acknowledged, 1),
        stored(4, 5, RecordOutcome::Available, 3),
        stored(8, 9, RecordOutcome::Archived, 5),
    ];
    let mut partition = SharePartition::restore(0, &batches);
    assert_eq!((partition.start(), partition.end()), (2, 10));
    assert_eq!(get(&mut partition, "a", "0-20", 2), "2-3x1");
    assert_eq!(get(&mut partition, "a", "0-20", 5), "4-4x4");
}

#[test]
fn records_that_the_log_has_lost_are_skipped() {
    let mut partition = SharePartition::restore(0, &[]);
    get(&mut partition, "a", "0-9", 10);
    let write = partition.release("a", &RULES).expect("something to store");
    partition.finish(&write, true);
    assert_eq!(get(&mut partition, "b", "6-9 15-19", 100), "6-9x2 15-19x1");
    assert_eq!(partition.start(), 6);
    assert!(!partition.log_starts(6), "no member is to be woken for it");
    assert!(partition.log_starts(8));
    assert_eq!(partition.start(), 8);
    assert_eq!(ack_type(&mut partition, "b", "6-7 accept"), Ok(None), "of no account");
    partition.log_starts(30);
    assert_eq!((partition.start(), partition.end()), (30, 30));
}

#[test]
fn records_of_aborted_transactions_are_not_delivered() {
    let mut partition = SharePartition::restore(0, &[]);
    let batches = ranges("0-4 5-9 10-14");
    let read = LogRead { from: 0, batches: &batches, aborted: &ranges("0-4 8-9") };
    let got = partition.acquire(&Arc::from("a"), &read, limits(100), &RULES, 0);
    assert_eq!(describe(&got), "5-7x1 10-14x1");
    assert_eq!(partition.start(), 5);
}

#[test]
fn records_that_are_given_up_wait_for_the_dead_letter_queue() {
    let rules = DeliveryRules { has_dead_letters: true, delivery_count_limit: 1, ..RULES };
    let mut partition = SharePartition::restore(0, &[]);
    get(&mut partition, "a", "0-9", 10);
    let acks = acknowledgements("0-1 reject, 2-3 release, 4-4 gap, 5-9 accept");
    let write = partition.acknowledge("a", &acks, &rules, 0);
    let write = write.expect("held").expect("something to store");
    let expected = "0-3 Archiving x1, 4-4 Archived x1, 5-9 Acknowledged x1";
    assert_eq!(stored(&write), expected);
    assert_eq!((write.delivery_complete_count, write.exhausted_count()), (6, 2));
    let letters = write.undeliverable.clone();
    let describe: Vec<_> =
        letters.iter().map(|it| (it.range.first, it.range.last, it.cause)).collect();
    use archive::ArchiveCause::{DeliveredTooOften, Rejected};
    assert_eq!(describe, [(0, 1, Rejected), (2, 3, DeliveredTooOften)]);
    partition.finish(&write, true);
    assert!(partition.is_busy());
    assert_eq!((partition.start(), partition.fetch_offset(&rules)), (0, Some(10)));

    // The next leader resumes the archiving.
    let mut partition = SharePartition::restore(0, &write.batches);
    let left = partition.dead_letters(&rules);
    assert_eq!(left.len(), 1, "{left:?}");
    assert_eq!((left[0].range.first, left[0].range.last), (0, 3));
    let write = partition.archive(&left).expect("something to store");
    assert_eq!(stored(&write), "0-3 Archived x1");
    assert_eq!(write.delivery_complete_count, 10);
    partition.finish(&write, false);
    assert_eq!(partition.start(), 0);
    let write = partition.archive(&left).expect("something to store");
    partition.finish(&write, true);
    assert_eq!(partition.start(), 10);
    assert_eq!(partition.archive(&left), None);
}

/// The expected state of one record, in a model without spans.
#[derive(Debug, Clone, Default)]
struct ModelRecord {
    count: i16,
    holder: Option<usize>,
    /// The record must not be delivered again.
    is_finished: bool,
}

#[derive(Debug, Clone)]
enum Step {
    Acquire(usize, i64, bool),
    AcknowledgeType(usize, i64, i64, AcknowledgeType, bool),
    Leave(usize, bool),
    Expire(bool),
    /// The pending records are written to the dead letter queue.
    WriteDeadLetters(bool),
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    let kinds = [
        AcknowledgeType::Gap,
        AcknowledgeType::Accept,
        AcknowledgeType::Release,
        AcknowledgeType::Reject,
        AcknowledgeType::Renew,
    ];
    prop_oneof![
        4 => (0..3_usize, 1..12_i64, any::<bool>()).prop_map(|(member, max, strict)| Step::Acquire(member, max, strict)),
        6 => (0..3_usize, 0..60_i64, 0..12_i64, prop::sample::select(kinds.to_vec()), any::<bool>())
            .prop_map(|(member, first, more, kind, stored)| Step::AcknowledgeType(member, first, first + more, kind, stored)),
        1 => (0..3_usize, any::<bool>()).prop_map(|(member, stored)| Step::Leave(member, stored)),
        1 => any::<bool>().prop_map(Step::Expire),
        1 => any::<bool>().prop_map(Step::WriteDeadLetters),
        1 => Just(Step::Restart),
    ]
}

proptest! {
    /// Members acquire, acknowledge, leave and time out, and leaders restart. No record is held by two members, none is delivered more
    /// often than allowed, and no accepted record is redelivered.
    #[test]
    fn every_record_is_with_one_member_or_done(steps in prop::collection::vec(step(), 1..80), has_dead_letters: bool) {
        let rules = DeliveryRules { has_dead_letters, ..RULES };
        let members: Vec<Arc<str>> = ["a", "b", "c"].map(Arc::from).into();
        let batches: Vec<OffsetRange> = (0..20).map(|at| OffsetRange { first: at * 3, last: at * 3 + 2 }).collect();
        let mut partition = SharePartition::restore(0, &[]);
        let mut plain: BTreeMap<i64, ModelRecord> = (0..60).map(|at| (at, ModelRecord::default())).collect();
        let mut known: Vec<StoredRange> = Vec::new();
        let mut known_start = 0;
        let mut now = 0;
        for step in steps {
            now += 7;
            let (write, is_stored) = match step {
                Step::Acquire(member, records_max, is_strict) => {
                    let Some(from) = partition.fetch_offset(&rules) else { continue };
                    let read: Vec<OffsetRange> = batches.iter().copied().filter(|batch| from <= batch.last).collect();
                    let read = LogRead { from, batches: &read, aborted: &[] };
                    let limits = RecordLimits { records_max, is_strict, batch_size: 4, has_others: false };
                    let got = partition.acquire(&members[member], &read, limits, &rules, now);
                    let total: i64 = got.iter().map(|one| one.range.count()).sum();
                    let more = if is_strict { 0 } else { 2 };
                    prop_assert!(total <= records_max + more);
                    for one in got {
                        for (_, record) in plain.range_mut(one.range.first..=one.range.last) {
                            prop_assert!(record.holder.is_none() && !record.is_finished);
                            record.holder = Some(member);
                            record.count += 1;
                            prop_assert_eq!(record.count, one.delivery_count);
                            prop_assert!(record.count <= rules.delivery_count_limit);
                        }
                    }
                    continue;
                }
                Step::AcknowledgeType(member, first, last, kind, is_stored) => {
                    let last = last.min(59);
                    let range = OffsetRange { first, last };
                    let start = partition.start();
                    let is_held = (first.max(start)..=last).all(|at| plain[&at].holder == Some(member));
                    match partition.acknowledge(&members[member], &[(range, kind)], &rules, now) {
                        Ok(write) => {
                            prop_assert!(is_held);
                            (write, is_stored)
                        }
                        Err(_) => {
                            prop_assert!(!is_held || partition.end <= last);
                            continue;
                        }
                    }
                }
                Step::Leave(member, is_stored) => (partition.release(&members[member], &rules), is_stored),
                Step::Expire(is_stored) => {
                    now += 30;
                    (partition.expire(&rules, now), is_stored)
                }
                Step::WriteDeadLetters(is_stored) => {
                    let letters = partition.dead_letters(&rules);
                    prop_assert!(has_dead_letters || letters.is_empty());
                    (partition.archive(&letters), is_stored)
                }
                Step::Restart => {
                    partition = SharePartition::restore(known_start, &known);
                    for (&at, record) in &mut plain {
                        record.holder = None;
                        let one = known.iter().find(|one| one.range.first <= at && at <= one.range.last);
                        record.count = one.map_or(0, |one| one.delivery_count);
                    }
                    continue;
                }
            };
            let Some(write) = write else { continue };
            partition.finish(&write, is_stored);
            if !is_stored {
                continue;
            }
            known_start = known_start.max(write.start_offset);
            for one in &write.batches {
                for at in one.range.first..=one.range.last {
                    let record = plain.get_mut(&at).expect("one of sixty");
                    record.holder = None;
                    record.is_finished = one.outcome != RecordOutcome::Available;
                    let range = OffsetRange { first: at, last: at };
                    known.retain(|known| known.range != range);
                    known.push(StoredRange { range, ..*one });
                }
            }
            known.sort_by_key(|one| one.range.first);
            known.retain(|one| known_start <= one.range.last);
        }
        // After any sequence of steps, all records can be finished.
        for _ in 0..1000 {
            now += 100;
            if let Some(write) = partition.expire(&rules, now) {
                partition.finish(&write, true);
            }
            if let Some(write) = partition.archive(&partition.dead_letters(&rules)) {
                partition.finish(&write, true);
            }
            let Some(from) = partition.fetch_offset(&rules).filter(|at| *at < 60) else { break };
            let read: Vec<OffsetRange> = batches.iter().copied().filter(|batch| from <= batch.last).collect();
            let read = LogRead { from, batches: &read, aborted: &[] };
            let got = partition.acquire(&members[0], &read, limits(60), &rules, now);
            let acknowledgements: Vec<_> = got.iter().map(|one| (one.range, AcknowledgeType::Accept)).collect();
            let write = partition.acknowledge("a", &acknowledgements, &rules, now).expect("held").expect("a write");
            partition.finish(&write, true);
        }
        prop_assert_eq!(partition.start(), 60);
        prop_assert!(partition.spans.is_empty());
    }
}

fn limits(records_max: i64) -> RecordLimits {
    RecordLimits { records_max, is_strict: false, batch_size: 1000, has_others: false }
}

fn get(partition: &mut SharePartition, member: &str, batches: &str, records_max: i64) -> String {
    acquire(partition, member, batches, limits(records_max), 0)
}

/// Acquires from the partition's fetch offset. Earlier batches are left out of the read.
fn acquire(
    partition: &mut SharePartition,
    member: &str,
    batches: &str,
    limits: RecordLimits,
    now: i64,
) -> String {
    let from = partition.fetch_offset(&RULES).expect("there is room");
    let mut batches = ranges(batches);
    batches.retain(|batch| from <= batch.last);
    let read = LogRead { from, batches: &batches, aborted: &[] };
    describe(&partition.acquire(&Arc::from(member), &read, limits, &RULES, now))
}

fn describe(acquired: &[AcquiredRange]) -> String {
    let one = |one: &AcquiredRange| {
        let OffsetRange { first, last } = one.range;
        format!("{first}-{last}x{}", one.delivery_count)
    };
    acquired.iter().map(one).collect::<Vec<_>>().join(" ")
}

fn ack_type(
    partition: &mut SharePartition,
    member: &str,
    acks: &str,
) -> Result<Option<OutcomeWrite>, AcknowledgeError> {
    partition.acknowledge(member, &acknowledgements(acks), &RULES, 0)
}

fn acknowledgements(acks: &str) -> Vec<(OffsetRange, AcknowledgeType)> {
    let one = |one: &str| {
        let (range, kind) = one.split_once(' ').expect("a range and a word");
        let kind = match kind {
            "accept" => AcknowledgeType::Accept,
            "release" => AcknowledgeType::Release,
            "reject" => AcknowledgeType::Reject,
            "renew" => AcknowledgeType::Renew,
            _ => AcknowledgeType::Gap,
        };
        (ranges(range)[0], kind)
    };
    acks.split(", ").map(one).collect()
}

fn ranges(text: &str) -> Vec<OffsetRange> {
    let range = |range: &str| {
        let (first, last) = range.split_once('-').expect("two offsets");
        let offset = |text: &str| text.parse().expect("an offset");
        OffsetRange { first: offset(first), last: offset(last) }
    };
    text.split(' ').map(range).collect()
}

fn stored(write: &OutcomeWrite) -> String {
    let one = |one: &StoredRange| {
        let OffsetRange { first, last } = one.range;
        format!("{first}-{last} {:?} x{}", one.outcome, one.delivery_count)
    };
    write.batches.iter().map(one).collect::<Vec<_>>().join(", ")
}
