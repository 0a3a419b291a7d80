use std::ops::Range;

use protocol::records::metadata::{
    BrokerFeature, BrokerRegistrationChangeRecord, RegisterBrokerRecord,
};

use super::*;

const EPOCH: i64 = 5;

/// The node id of a dedicated controller, which is not a broker.
const APART: i32 = 100;

/// When faults start. Each scenario also runs with later starts, up to one heartbeat interval later.
const FAULT_AT: i64 = 4_000;
const HEARTBEAT_INTERVAL_MS: i64 = 2_000;
const STEP_MS: usize = 10;
const DURATION_MS: i64 = 8_000;

/// The failover target of 1.5 s, less the time that the controller's decision takes to reach the brokers.
const DETECTION_MAX_MS: i64 = 1_300;

/// Times count from the beginning of the fault.
#[derive(Clone)]
enum Fault {
    /// The node does not run.
    Pause(i32, Range<i64>),
    /// Requests from the first node to the second get no response.
    Block(i32, i32),
}

fn frozen(id: i32) -> Fault {
    Fault::Pause(id, 0..DURATION_MS)
}

fn cut(one: i32, other: i32) -> [Fault; 2] {
    [Fault::Block(one, other), Fault::Block(other, one)]
}

#[test]
fn a_frozen_broker_is_fenced_on_the_reports_of_its_neighbours() {
    check(3, 1, &[frozen(2)], &[(2, &[1, 3])]);
    check(3, APART, &[frozen(2)], &[(2, &[1, 3])]);
    check(12, 5, &[frozen(12)], &[(12, &[1, 11])]);
}

#[test]
fn a_broker_that_is_cut_off_is_fenced_and_its_neighbours_are_not() {
    check(3, 1, &[cut(2, 1), cut(2, 3)].concat(), &[(2, &[1, 3])]);
}

#[test]
fn a_pause_of_half_a_second_fences_no_broker() {
    // A busy machine takes a while to run the node again.
    let pause = |id| Fault::Pause(id, 0..500 + 280);
    for controller in [1, APART] {
        for id in [1, 2, controller] {
            check(3, controller, &[pause(id)], &[]);
            check(2, controller, &[pause(id)], &[]);
        }
        check(3, controller, &[1, 2, 3, APART].map(pause), &[]);
    }
}

/// Models a stall of the host of all virtual machines. Broker 2 has a probe pending, and is the last to resume.
#[test]
fn witnesses_that_were_paused_have_no_evidence() {
    let pause = |id| Fault::Pause(id, if id == 2 { 0..3_600 } else { 600..3_000 });
    check(3, 1, &[1, 2, 3].map(pause), &[]);
}

#[test]
fn a_bad_link_to_the_controller_fences_no_broker() {
    check(3, 1, &cut(1, 2), &[]);
    check(3, APART, &cut(APART, 2), &[]);
    check(2, APART, &cut(APART, 2), &[]);
    check(2, 1, &cut(1, 2), &[]);
}

#[test]
fn brokers_that_reach_the_controller_and_not_each_other_stay_unfenced() {
    check(3, APART, &[cut(1, 2), cut(2, 3), cut(1, 3)].concat(), &[]);
    let firewall = Fault::Block(APART, 2);
    check(2, APART, &[&cut(1, 2)[..], &[firewall]].concat(), &[]);
}

#[test]
fn a_witness_that_reaches_neither_neighbour_fences_no_broker() {
    let deaf = [(1, 2), (1, 3), (APART, 2), (APART, 3)];
    check(3, APART, &deaf.map(|(from, to)| Fault::Block(from, to)), &[]);
}

#[test]
fn of_two_brokers_one_is_a_witness_and_a_controller_on_a_third_node_the_other() {
    check(2, APART, &[frozen(2)], &[(2, &[1])]);
    check(2, APART, &[Fault::Block(1, 2)], &[]);
    check(2, 1, &[frozen(2)], &[]);
}

#[test]
fn two_neighbours_that_freeze_together_are_both_fenced() {
    check(5, APART, &[frozen(2), frozen(3)], &[(2, &[1]), (3, &[4])]);
}

/// Once one of them is fenced, the other has a new witness that cannot connect to it.
#[test]
fn neither_of_two_silent_neighbours_is_fenced_before_the_other() {
    let image = cluster(5, |_| ());
    let mut evidence = WitnessEvidence::default();
    evidence.take(&image, 1, &[report(2)], 0);
    for (now, expected) in [(200, &[][..]), (400, &[]), (600, &[2, 3])] {
        evidence.take(&image, 1, &[report(2)], now);
        evidence.take(&image, 4, &[report(3)], now);
        let verdicts = evidence.verdicts(&image, APART, now);
        let ids: Vec<i32> = verdicts.iter().map(|it| it.broker_id).collect();
        assert_eq!(ids, expected, "at {now}");
    }
}

#[test]
fn all_brokers_of_a_failed_rack_are_fenced_in_any_order() {
    let rack = |id: i32| (id - 1) / 2;
    let image = cluster(6, |it| it.rack = Some(rack(it.broker_id).to_string()));
    let expected = [(1, &[3, 6][..]), (2, &[4, 5])];
    for (first, second) in [(1, 2), (2, 1)] {
        let faults = [frozen(first), Fault::Pause(second, 100..DURATION_MS)];
        check_on(&image, APART, &faults, &expected);
    }
    let cut_off = [3, 4, 5, 6].map(|id| [cut(1, id), cut(2, id)].concat());
    check_on(&image, 3, &cut_off.concat(), &expected);
}

#[test]
fn a_new_controller_needs_each_report_twice() {
    let image = cluster(3, |_| ());
    let mut evidence = WitnessEvidence::default();
    for (now, count) in [(0, 0), (100, 1)] {
        for witness in [1, 3] {
            evidence.take(&image, witness, &[report(2)], now);
        }
        assert_eq!(evidence.verdicts(&image, 1, now).len(), count);
    }
}

#[test]
fn a_controller_that_was_paused_has_no_evidence() {
    let image = cluster(3, |_| ());
    let mut evidence = WitnessEvidence::default();
    for now in [0, 100] {
        for witness in [1, 3] {
            evidence.take(&image, witness, &[report(2)], now);
        }
    }
    assert_eq!(evidence.verdicts(&image, APART, 600), []);
    // These reports have waited in the controller's sockets. A heartbeat of broker 2 may be waiting there too.
    for witness in [1, 3] {
        evidence.take(&image, witness, &[report(2)], 600);
    }
    assert_eq!(evidence.verdicts(&image, APART, 600), []);
}

#[test]
fn a_report_counts_only_from_a_neighbour_about_the_registered_process_until_it_is_withdrawn() {
    let image = cluster(5, |_| ());
    let count = |witnesses: [i32; 2], report: WitnessReport, last: &[WitnessReport]| {
        let mut evidence = WitnessEvidence::default();
        for now in [0, 300, 600] {
            for witness in witnesses {
                evidence.take(&image, witness, &[report], now);
            }
        }
        evidence.take(&image, witnesses[0], last, 600);
        evidence.verdicts(&image, APART, 600).len()
    };
    let earlier = WitnessReport { broker_epoch: EPOCH - 1, ..report(2) };
    assert_eq!(count([1, 3], report(2), &[report(2)]), 1);
    assert_eq!(count([1, 3], report(2), &[]), 0);
    assert_eq!(count([4, 5], report(2), &[report(2)]), 0);
    assert_eq!(count([1, 3], earlier, &[earlier]), 0);
}

#[test]
fn the_ring_leaves_out_fenced_brokers_and_those_without_the_feature() {
    let image = cluster(6, |broker| match broker.broker_id {
        2 => broker.features.clear(),
        6 => broker.fenced = true,
        _ => (),
    });
    assert_eq!(ids(&image, 1), [3, 5]);
    assert!(ids(&image, 2).is_empty() && ids(&image, 6).is_empty());
    assert!(ids(&cluster(1, |_| ()), 1).is_empty());
}

#[test]
fn witnesses_are_in_other_racks() {
    let rack = |id: i32| (id - 1) / 4;
    let image = cluster(12, |it| it.rack = Some(rack(it.broker_id).to_string()));
    for id in 1..=12 {
        assert!(ids(&image, id).iter().all(|it| rack(*it) != rack(id)));
    }
}

#[test]
fn only_complete_reports_are_decoded() {
    let reports = [1, 2, 3].map(report);
    let field = WitnessReport::encode(reports);
    for size in 0..=field.len() {
        let count = (size / (field.len() / 3)).min(2);
        assert_eq!(WitnessReport::decode(&field[..size]), reports[..count]);
    }
}

fn report(broker_id: i32) -> WitnessReport {
    WitnessReport { broker_id, broker_epoch: EPOCH, silent_ms: SILENCE_MS }
}

fn ids(image: &ClusterImage, id: i32) -> Vec<i32> {
    neighbours(image, id).iter().map(|it| it.id).collect()
}

/// Brokers 1 to `count`.
fn cluster(count: i32, change: impl Fn(&mut RegisterBrokerRecord)) -> ClusterImage {
    let mut image = ClusterImage::empty("cluster");
    for broker_id in 1..=count {
        let mut record = RegisterBrokerRecord {
            broker_id,
            broker_epoch: EPOCH,
            fenced: false,
            features: vec![BrokerFeature { name: FEATURE.to_owned(), ..BrokerFeature::default() }],
            ..RegisterBrokerRecord::default()
        };
        change(&mut record);
        image.replay(broker_id.into(), &record.into()).unwrap();
    }
    image
}

/// `expected` lists the brokers that must be fenced within [`DETECTION_MAX_MS`], each with its witnesses.
#[track_caller]
fn check(count: i32, controller: i32, faults: &[Fault], expected: &[(i32, &[i32])]) {
    check_on(&cluster(count, |_| ()), controller, faults, expected);
}

#[track_caller]
fn check_on(image: &ClusterImage, controller: i32, faults: &[Fault], expected: &[(i32, &[i32])]) {
    for fault_at in (FAULT_AT..FAULT_AT + HEARTBEAT_INTERVAL_MS).step_by(70) {
        let fenced = simulate(image.clone(), controller, faults, fault_at);
        let found = fenced.iter().map(|(id, (_, by))| (*id, &by[..]));
        assert_eq!(found.collect::<Vec<_>>(), expected, "from {fault_at}");
        let is_in_time = |(after, _): &(i64, _)| *after <= DETECTION_MAX_MS;
        assert!(fenced.values().all(is_in_time), "{fenced:?}");
    }
}

/// Runs the brokers' probes and heartbeats, and applies the verdicts. Returns when each broker was fenced, and its witnesses.
fn simulate(
    mut image: ClusterImage,
    controller: i32,
    faults: &[Fault],
    fault_at: i64,
) -> BTreeMap<i32, (i64, Vec<i32>)> {
    #[derive(Default)]
    struct Probe {
        is_connected: bool,
        due_at: i64,
        wait: Option<ResponseTimer>,
        report: Option<WitnessReport>,
    }
    let brokers = image.brokers.keys();
    let brokers = brokers.map(|id| (*id, BTreeMap::<i32, Probe>::new(), None, 0));
    let mut brokers: Vec<_> = brokers.collect();
    let mut evidence = WitnessEvidence::default();
    let mut fenced = BTreeMap::new();
    for now in (0..fault_at + DURATION_MS).step_by(STEP_MS) {
        let after = now - fault_at;
        let reaches = |from: i32, to: i32| {
            faults.iter().all(|fault| match fault {
                Fault::Pause(id, time) => ![from, to].contains(id) || !time.contains(&after),
                Fault::Block(one, other) => (*one, *other) != (from, to) || after < 0,
            })
        };
        let running = brokers.iter_mut().filter(|it| reaches(it.0, it.0));
        for (id, probes, offset, heartbeat_at) in running {
            if offset.replace(image.offset) != Some(image.offset) {
                let kept = |other| (other, probes.remove(&other).unwrap_or_default());
                *probes = ids(&image, *id).into_iter().map(kept).collect();
            }
            for (other, probe) in probes.iter_mut() {
                let before = probe.report;
                if (probe.due_at <= now || probe.wait.is_some()) && reaches(*id, *other) {
                    *probe = Probe::default();
                    probe.is_connected = true;
                    probe.due_at = now + PROBE_INTERVAL_MS as i64;
                } else if probe.due_at <= now && probe.is_connected {
                    let silent_ms = probe.wait.get_or_insert(ResponseTimer::begin(now)).poll(now);
                    probe.due_at = now + TIMER_POLL_MS as i64;
                    probe.report = (OVERDUE_MS <= silent_ms)
                        .then_some(WitnessReport { silent_ms, ..report(*other) });
                }
                if probe.report != before {
                    *heartbeat_at = now;
                }
            }
            if now < *heartbeat_at || !reaches(*id, controller) {
                continue;
            }
            *heartbeat_at = now + HEARTBEAT_INTERVAL_MS;
            let reports: Vec<WitnessReport> = probes.values().filter_map(|it| it.report).collect();
            for suspect in evidence.take(&image, *id, &reports, now) {
                if reaches(controller, suspect.id) {
                    evidence.note_heartbeat(suspect.id, now);
                }
            }
            for verdict in evidence.verdicts(&image, controller, now) {
                let fencing = BrokerRegistrationChangeRecord {
                    broker_id: verdict.broker_id,
                    broker_epoch: verdict.broker_epoch,
                    fenced: 1,
                    ..BrokerRegistrationChangeRecord::default()
                };
                image.replay(image.offset + 1, &fencing.into()).unwrap();
                fenced.insert(verdict.broker_id, (after, verdict.witnesses));
            }
        }
    }
    fenced
}
