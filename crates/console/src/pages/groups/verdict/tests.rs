use super::*;
use crate::{
    pages::words::texts,
    reports::{
        groups,
        transactions::{PartitionHold, Transaction},
    },
};

const NOW: i64 = 100_000_000;

/// A stable group whose member has committed offset 40 of 100 in `t-0`. The next record is a minute old.
struct Scene {
    kind: &'static str,
    state: &'static str,
    rates: Option<GroupRates>,
    usual_standing_ms: i64,
    members: Vec<ConnectedMember>,
    commit: LastCommit,
    log: InspectedLog,
    leader: i32,
    is_unassigned: bool,
    rebalances: Vec<Rebalance>,
    open: OpenTransactions,
    restart: Option<RepeatedStart>,
    skips: Vec<SkippedRange>,
    others: Vec<GroupPartition>,
}

/// The findings after `change`, with their levels, as one text without tags.
fn verdict(change: impl FnOnce(&mut Scene)) -> String {
    let facts = groups::ReportedMember {
        client_id: "app".to_owned(),
        host: "host".to_owned(),
        ..Default::default()
    };
    let position = LogPosition { topic: "t".to_owned(), partition: 0, offset: 40 };
    let mut scene = Scene {
        kind: "classic",
        state: "Stable",
        rates: None,
        usual_standing_ms: 0,
        members: vec![ConnectedMember { facts, ..ConnectedMember::default() }],
        commit: LastCommit { position, time_ms: NOW - 3_600_000, ..LastCommit::default() },
        log: InspectedLog {
            last_stable_offset: 100,
            high_watermark: 100,
            next: NextRecord::Record { offset: 40, timestamp: NOW - 60_000 },
            ..InspectedLog::default()
        },
        leader: 1,
        is_unassigned: false,
        rebalances: Vec::new(),
        open: OpenTransactions::default(),
        restart: None,
        skips: Vec::new(),
        others: Vec::new(),
    };
    change(&mut scene);
    let mut partitions = vec![GroupPartition {
        commit: scene.commit,
        leader: scene.leader,
        log: (0 <= scene.leader).then_some(scene.log),
        newest_ms: Some(NOW - 60_000),
        owner: Some(0),
        is_unassigned: scene.is_unassigned,
        is_subscribed: !scene.is_unassigned,
        restart: scene.restart,
    }];
    partitions.extend(scene.others);
    let found = verdicts(&GroupFacts {
        now: NOW,
        id: "g",
        kind: scene.kind,
        state: scene.state,
        rates: scene.rates,
        usual_standing_ms: scene.usual_standing_ms,
        members: &scene.members,
        partitions: &partitions,
        has_assignment: true,
        rebalances: &scene.rebalances,
        skips: &scene.skips,
        open: &scene.open,
        skip: &|at| sentence! { "Skip " (at.offset) },
    });
    let findings: Vec<_> = found.into_iter().map(|it| it.finding).collect();
    let with_advice = texts(&findings).into_iter().zip(&findings).map(|(text, it)| {
        let advice = it.sentence.advice();
        assert!(it.level < Level::Warning || advice.is_some(), "{text}");
        text + &advice.map(|(_, action)| format!(" {}", action.to_text())).unwrap_or_default()
    });
    Vec::from_iter(with_advice).join(" ")
}

/// A further partition of `t` without a commit. `count` is its records, if its leader has reported.
fn other(partition: i32, owner: Option<usize>, count: Option<i64>) -> GroupPartition {
    let topic = "t".to_owned();
    let offset = -1;
    GroupPartition {
        commit: LastCommit {
            position: LogPosition { topic, partition, offset },
            ..LastCommit::default()
        },
        log: count.map(|high_watermark| InspectedLog { high_watermark, ..InspectedLog::default() }),
        owner,
        is_unassigned: owner.is_none(),
        is_subscribed: true,
        ..GroupPartition::default()
    }
}

#[track_caller]
fn check(expected: &str, change: impl FnOnce(&mut Scene)) {
    let text = verdict(change);
    assert!(text.contains(expected), "{text}");
}

fn rates(produced: f64, consumed: f64) -> Option<GroupRates> {
    Some(GroupRates { produced, consumed })
}

#[test]
fn a_group_is_stuck_only_after_a_longer_pause_than_its_own() {
    let stuck =
        "stuck on record 40 of t-0: app at host has not committed this record for at least 10 s.";
    check(stuck, |it| it.commit.standing_ms = 10_000);
    // An old commit and an old record do not show that the record has waited.
    check("may only be between two commits", |_| ());
    check("between two commits", |it| {
        (it.commit.standing_ms, it.usual_standing_ms) = (30_000, 20_000)
    });
    check("between two commits", |it| (it.commit.standing_ms, it.kind) = (30_000, "streams"));
    check("is stuck", |it| (it.commit.standing_ms, it.usual_standing_ms) = (50_000, 20_000));
}

#[test]
fn a_commit_beyond_the_end_is_not_taken_for_no_lag() {
    let committed = |offset| {
        verdict(|it| (it.commit.position.offset, it.log.next) = (offset, NextRecord::Nothing))
    };
    assert!(committed(100).starts_with("Good: The group is not behind"));
    let text = committed(101);
    let beyond = "Critical: The group has committed offset 101 in t-0, whose log ends at 100.";
    assert!(text.starts_with(beyond) && !text.contains("Good"), "{text}");
}

/// librdkafka commits before it leaves, and joins again at its next poll.
#[test]
fn a_group_whose_member_exceeds_the_poll_interval_is_in_trouble_also_between_two_joins() {
    let text = verdict(|it| {
        it.commit.time_ms = NOW;
        it.commit.trailing_ms = 60_000;
        it.members = Vec::new();
        it.state = "Empty";
        it.rates = rates(10.0, 0.1);
        it.rebalances.push(Rebalance {
            time_ms: NOW,
            count: DROPOUTS_MIN,
            first_ms: 1,
            member: "app at host".to_owned(),
            cause: String::new(),
            departure: Some(MemberExit::Left),
        });
    });
    assert!(text.starts_with("Warning: The group has no members"), "{text}");
    assert!(text.contains("max.poll.interval.ms"), "{text}");
}

#[test]
fn markers_and_partitions_of_an_old_subscription_make_no_group_stuck() {
    let markers =
        verdict(|it| (it.commit.standing_ms, it.log.next) = (60_000, NextRecord::Nothing));
    assert!(markers.starts_with("Good: The group is not behind"), "{markers}");
    let old = verdict(|it| (it.commit.standing_ms, it.is_unassigned) = (60_000, true));
    assert!(old.starts_with("Info: The group has offsets in t-0, but no member reads"), "{old}");
}

#[test]
fn a_group_at_the_last_stable_offset_waits_for_a_transaction_that_lasts() {
    let open_for = |ms: i64| {
        verdict(|it| {
            it.log.last_stable_offset = 40;
            it.commit.standing_ms = ms / 2;
            let hold = PartitionHold {
                topic: "t".to_owned(),
                start_offset: 40,
                ..PartitionHold::default()
            };
            let transaction = Transaction {
                id: "pay".to_owned(),
                partitions: vec![("t".to_owned(), vec![0])],
                start_ms: NOW - ms,
                ..Transaction::default()
            };
            it.open = OpenTransactions::new(vec![transaction], vec![hold]);
        })
    };
    let text = open_for(40_000);
    assert!(
        text.starts_with(
            "Warning: The group waits for the open transaction pay, which began 40 s ago"
        ),
        "{text}"
    );
    assert!(!text.contains("stuck") && !open_for(200).contains("transaction"));
    check("is stuck", |it| (it.log.last_stable_offset, it.commit.standing_ms) = (30, 10_000));
}

/// The group has no offset. Its member has joined so long ago, if that is known.
fn uncommitted_since(ago_ms: Option<i64>) -> String {
    verdict(|it| {
        it.commit.position.offset = -1;
        it.log.start_offset = 40;
        it.rebalances.extend(ago_ms.map(|ms| Rebalance {
            time_ms: NOW - ms,
            count: 1,
            first_ms: NOW - ms,
            member: String::new(),
            cause: String::new(),
            departure: None,
        }));
    })
}

#[test]
fn a_new_group_on_a_quiet_topic_has_no_warning() {
    for ago_ms in [Some(30_000), None] {
        let text = uncommitted_since(ago_ms);
        assert!(!text.contains("Warning") && !text.contains("stuck"), "{text}");
    }
}

#[test]
fn a_partition_with_records_and_no_commit_is_named_with_its_first_record() {
    let text = uncommitted_since(Some(120_000));
    assert!(text.starts_with("Warning"), "{text}");
    let expected = "never committed in t-0, which has 60 records. app at host may be stuck on record 40 of t-0.";
    assert!(text.contains(expected), "{text}");
    let empty = verdict(|it| (it.commit.position.offset, it.log.next) = (-1, NextRecord::Nothing));
    assert!(!empty.contains("stuck"), "{empty}");
}

#[test]
fn restarts_before_a_record_that_waits_are_a_crash_loop() {
    let is_loop = |ago_ms: i64, has_members: bool| {
        let text = verdict(|it| {
            let position = it.commit.position.clone();
            it.restart =
                Some(RepeatedStart { position, count: 23, since_ms: NOW - ago_ms, last_ms: NOW });
            it.members.truncate(has_members.into());
        });
        text.contains("started 23 times at record 40 of t-0") && text.contains("Skip 40")
    };
    assert!(is_loop(10_000, true) && is_loop(1000, false));
    // The members have had no time to commit; the record came after the restarts.
    assert!(!is_loop(1000, true) && !is_loop(70_000, false));

    let uncommitted = |ago_ms: i64| {
        verdict(|it| {
            it.commit.position.offset = -1;
            it.log.next = NextRecord::Record { offset: 0, timestamp: 0 };
            let position = it.commit.position.clone();
            it.restart =
                Some(RepeatedStart { position, count: 3, since_ms: NOW - ago_ms, last_ms: NOW });
        })
    };
    assert!(uncommitted(60_000).contains("would read the whole partition after a skip"));
    assert!(!uncommitted(LOOP_MS).contains("have started"));
}

#[test]
fn a_record_is_blamed_only_if_no_other_one_waited_for_the_same_consumer() {
    let beside = |timestamp, is_loop: bool| {
        verdict(|it| {
            let position = it.commit.position.clone();
            let restart =
                RepeatedStart { position, count: 3, since_ms: NOW - 20_000, last_ms: NOW };
            it.restart = is_loop.then_some(restart);
            it.commit.standing_ms = 20_000;
            let mut other = other(1, Some(0), Some(500));
            other.log.as_mut().unwrap().next = NextRecord::Record { offset: 0, timestamp };
            it.others.push(other);
        })
    };
    for is_loop in [true, false] {
        let both = beside(0, is_loop);
        assert!(
            both.contains("record 40 of t-0, record 0 of t-1") && !both.contains("Skip"),
            "{both}"
        );
        // The other record has arrived after the trouble began.
        let one = beside(NOW, is_loop);
        assert!(one.contains("--topic t:0 --to-offset 41") && one.contains("Skip 40"), "{one}");
    }
}

#[test]
fn other_causes_are_named() {
    check("cannot read t-0, which has no leader.", |it| it.leader = -1);
    check("has no members, and is 60 records behind; its last commit was 1 h ago.", |it| {
        it.members.clear()
    });
    check("a quota delays the fetches of app at host", |it| it.members[0].is_throttled = true);
    check("because of new at host (a member joins).", |it| {
        it.state = "PreparingRebalance";
        it.members[0].facts.is_awaited = true;
        let (member, cause) = ("new at host".to_owned(), "a member joins".to_owned());
        it.rebalances.push(Rebalance {
            time_ms: NOW,
            count: 1,
            first_ms: NOW,
            member,
            cause,
            departure: None,
        });
    });
}

#[test]
fn the_rates_tell_the_time_to_catch_up_or_to_a_loss() {
    let trailing = |it: &mut Scene, produced, consumed| {
        it.commit.trailing_ms = 20_000;
        it.rates = rates(produced, consumed);
    };
    check("has a member, and its lag of 60 records", |it| it.rates = rates(20.0, 20.0));
    check("is gone in about 30 s.", |it| trailing(it, 1.0, 3.0));
    check("too slow: it commits 1/s while 2/s arrive", |it| trailing(it, 2.0, 1.0));
    // The first unread record ages by half a second each second, and has four minutes left.
    check("of t-0 in about 8 min.", |it| {
        trailing(it, 2.0, 1.0);
        it.log.retention_ms = Some(300_000);
    });
    check("of t-0 in about 40 s.", |it| {
        trailing(it, 2.0, 1.0);
        it.log.retention_ms = Some(300_000);
        it.log.retention_records = Some(100);
    });
    check("up to 5 records that the group has not committed", |it| it.log.start_offset = 45);
}

#[test]
fn members_that_keep_dropping_out_are_named_and_a_redeployment_is_not() {
    let is_named = |departure, count, ago_ms: i64, has_committed| {
        let text = verdict(|it| {
            it.commit.time_ms = if has_committed { NOW } else { 0 };
            it.rebalances.push(Rebalance {
                time_ms: NOW - ago_ms,
                count,
                first_ms: 1,
                member: "app at host".to_owned(),
                cause: String::new(),
                departure,
            });
        });
        text.contains("Members keep dropping out of the group: app at host has done so 3 times")
    };
    let expired = Some(MemberExit::TimedOut);
    let closed = Some(MemberExit::Left);
    assert!(is_named(expired, 3, 0, true));
    assert!(!is_named(expired, 2, 0, true) && !is_named(expired, 3, DROPOUTS_MS, true));
    // librdkafka gives no reason.
    assert!(
        is_named(closed, 3, 0, false)
            && !is_named(closed, 3, 0, true)
            && !is_named(None, 3, 0, false)
    );
}

#[test]
fn a_group_that_commits_on_other_partitions_may_only_be_slow() {
    let is_doubted = |consumed| {
        let text = verdict(|it| (it.commit.standing_ms, it.rates) = (10_000, rates(9.0, consumed)));
        text.contains("may only be too slow to get to this one")
    };
    assert!(is_doubted(1.0) && !is_doubted(0.0));
}

#[test]
fn a_group_without_lag_is_green_only_if_all_its_partitions_are_known_and_read() {
    let beside = |partition| {
        verdict(|it| {
            it.log.next = NextRecord::Nothing;
            it.others.push(partition);
        })
    };
    for (partition, expected) in [
        (other(1, Some(0), Some(0)), "Good: The group is not behind"),
        (other(1, Some(0), None), "Unknown: The lag in t-1 is not known"),
        (other(1, None, Some(0)), "Info: No member is assigned t-1. "),
        (
            other(1, None, Some(4000)),
            "Warning: No member is assigned t-1, with 4,000 records unread.",
        ),
    ] {
        let text = beside(partition);
        assert!(text.starts_with(expected), "{text}");
    }
}

#[test]
fn a_skipped_range_is_critical_for_an_hour_and_then_stays_on_the_page() {
    let after = |ms: i64| {
        verdict(|it| {
            it.log.next = NextRecord::Nothing;
            it.skips.push(SkippedRange {
                position: it.commit.position.clone(),
                end_offset: 5040,
                time_ms: NOW - ms,
                count: 5000,
            });
        })
    };
    let fresh = after(0);
    let old = after(3_600_000);
    assert!(fresh.starts_with("Critical: The group has skipped up to 5,000 records"), "{fresh}");
    assert!(old.starts_with("Good") && old.contains("offsets 40 to 5039 of t-0"), "{old}");
}

#[test]
fn a_hot_partition_is_named_with_the_members_that_it_leaves_idle() {
    let beside_five = |count, trailing_ms| {
        verdict(|it| {
            it.log.high_watermark = 9000;
            it.log.last_stable_offset = 9000;
            it.commit.trailing_ms = trailing_ms;
            it.rates = rates(2.0, 1.0);
            for index in 1..6 {
                it.others.push(other(index, Some(it.members.len()), Some(count)));
                it.members.push(ConnectedMember::default());
            }
        })
    };
    let behind = beside_five(0, 20_000);
    let expected = "Warning: t-0 has 100 % of the group's lag, so 5 of its 6 members have almost nothing to read. One key may be hot";
    assert!(behind.contains(expected), "{behind}");
    assert!(beside_five(100, 0).contains("Info: t-0 has 94 % of the group's records"));
    assert!(!beside_five(5000, 20_000).contains("hot"));
}
