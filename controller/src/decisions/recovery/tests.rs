use protocol::extensions::tag;

use super::*;
use crate::decisions::script::check;

const CLUSTER: &str = "brokers-report
        broker 1
        broker 2
        broker 3
        create orders 0:1,2,3 => 1x3
        set topic:orders min.insync.replicas=2";

/// Broker 1 does not return.
const CLAIMS: &str = "register 2 intact
        register 3 intact
        unfence 2
        unfence 3
        fence 1";

#[test]
fn a_claim_shortens_the_wait_and_does_not_outrank_a_longer_log() {
    check(&format!(
        "{CLUSTER}\n{CLAIMS}
             report 2 orders-0 60 0:0
             report 3 orders-0 300 0:0
             leader orders-0 => -1
             later
             show orders-0 => leader 3 epoch 2 isr [3] last [2, 3]"
    ));
}

#[test]
fn a_replica_with_every_record_of_an_eligible_one_is_elected_cleanly() {
    check(&format!(
        "{CLUSTER}
             set topic:orders min.insync.replicas=1
             fence 1
             fence 2
             stop 3
             report 3 orders-0 60 0:0
             fence 3
             unfence 1
             unfence 2
             report 1 orders-0 50 0:0
             report 2 orders-0 60 0:0
             leader orders-0 => 2
             unclean => 0"
    ));
}

#[test]
fn a_claim_waits_for_a_broker_that_is_starting() {
    check(&format!(
        "{CLUSTER}\n{CLAIMS}
             register 1 tail
             starting 1
             report 2 orders-0 60 0:0
             report 3 orders-0 60 0:0
             later
             leader orders-0 => -1
             unfence 1
             report 1 orders-0 300 0:0
             show orders-0 => leader 1 epoch 2 isr [1] last [2, 3]"
    ));
}

/// Broker 2 leads provisionally, from a disk snapshot, when broker 1 returns.
const LATECOMER: &str = "report 2 orders-0 60 0:0
        report 3 orders-0 50 0:0
        later
        isr 2 orders-0 2,3 => leader 2 epoch 2 isr [2, 3] last [2]
        register 1 intact
        unfence 1";

#[test]
fn a_provisional_leader_gives_way_to_a_log_that_continues_its_own() {
    check(&format!(
        "{CLUSTER}\n{CLAIMS}\n{LATECOMER}
             report 1 orders-0 300 0:0
             leader orders-0 => -1
             later
             show orders-0 => leader 1 epoch 4 isr [1] last [2, 3]"
    ));
}

#[test]
fn the_operator_chooses_between_a_provisional_leader_and_a_log_that_diverges() {
    for (choice, outcome) in [
        (1, "leader 1 epoch 3 isr [1] recovering"),
        (2, "leader 2 epoch 3 isr [2, 3]"),
    ] {
        check(&format!(
            "{CLUSTER}\n{CLAIMS}\n{LATECOMER}
                 elect 1 orders-0 => ElectionNotNeeded
                 report 2 orders-0 70 0:0 2:60
                 report 1 orders-0 300 0:0
                 describe orders-0 => 1 out of sync 300 -10, 2 leader 70 -240, 3 in the ISR 50 -260
                 elect unclean orders-0 => ElectionNotNeeded
                 elect {choice} orders-0
                 show orders-0 => {outcome}"
        ));
    }
}

#[test]
fn a_leader_is_provisional_until_the_isr_is_full_also_after_a_failover() {
    check(&format!(
        "{CLUSTER}\n{CLAIMS}\n{LATECOMER}
             set topic:orders min.insync.replicas=2
             fence 2
             unfence 2
             isr 3 orders-0 3,2 => leader 3 epoch 3 isr [3, 2] last [3]
             isr 3 orders-0 3,2,1 => leader 3 epoch 3 isr [3, 2, 1]"
    ));
}

#[test]
fn a_claim_does_not_lead_before_a_member_that_has_run_all_the_time() {
    check(&format!(
        "{CLUSTER}
             register 2 intact
             unfence 2
             fence 1
             show orders-0 => leader 3 epoch 1 isr [2, 3] last [2]"
    ));
}

#[test]
fn no_replica_is_removed_for_one_that_only_claims_to_be_in_sync() {
    check(&format!(
        "{CLUSTER}
         register 2 intact
         unfence 2
         move orders-0 2
         replicas orders-0 => [2, 1, 3]
         isr 1 orders-0 1,3 => leader 1 epoch 0 isr [1, 3] replicas [2, 1, 3] removing [1, 3]
         isr 1 orders-0 1,3,2 => NewLeaderElected
         replicas orders-0 => [2]"
    ));
}

#[test]
fn a_replica_that_has_caught_up_ends_a_reassignment_as_it_joins() {
    check(&format!(
        "{CLUSTER}
         fence 3
         register 2 tail
         unfence 2
         move orders-0 2
         isr 1 orders-0 1,2 => NewLeaderElected
         show orders-0 => leader 2 epoch 1 isr [2]"
    ));
}

#[test]
fn no_election_waits_for_a_broker_after_whose_fencing_the_logs_were_synced() {
    check(&format!(
        "{CLUSTER}
             fence 3
             register 1 tail
             register 2 tail
             unfence 1
             unfence 2
             report 1 orders-0 5 0:0
             report 2 orders-0 8 0:0
             later
             leader orders-0 => -1
             synced 1 3
             leader orders-0 => 2"
    ));
}

#[test]
fn a_sync_after_a_fencing_does_not_outrank_the_fenced_brokers_longer_log() {
    // The log of broker 1 was removed, and its note of the sync was not.
    check(&format!(
        "{CLUSTER}
             fence 2
             fence 3
             register 1 intact
             unfence 1
             synced 1 2
             synced 1 3
             report 1 orders-0 0
             leader orders-0 => 1
             unfence 2
             report 1 orders-0 0
             report 2 orders-0 60 0:0
             leader orders-0 => -1
             later
             leader orders-0 => 2"
    ));
}

#[test]
fn an_unfinished_copy_is_elected_only_by_an_operator() {
    check(
        "brokers-report
             broker 1
             broker 2
             create orders 0:1 => 1x1
             set topic:orders unclean.leader.election.enable=true
             move orders-0 1,2
             stop 1
             balance
             leader orders-0 => -1
             elect unclean orders-0
             leader orders-0 => 2",
    );
}

#[test]
fn no_election_waits_for_a_broker_that_is_unregistered() {
    check(&format!(
        "{CLUSTER}
             unregister 3
             register 1 tail
             register 2 tail
             unfence 1
             unfence 2
             report 1 orders-0 5 0:0
             report 2 orders-0 8 0:0
             leader orders-0 => 2"
    ));
}

#[test]
fn directories_of_different_registrations_are_an_old_disk() {
    let of = |broker_epoch| Intact {
        broker_epoch,
        topics: None,
    };
    assert_eq!(of(7).and(of(7)).loss(Some(7), Uuid::nil()), Loss::None);
    assert_eq!(of(7).and(of(5)).loss(Some(7), Uuid::nil()), Loss::Disk);
}

#[test]
fn an_old_copy_of_a_disk_is_not_intact() {
    check(&format!(
        "{CLUSTER}
             register 2 old
             show orders-0 => leader 1 epoch 0 isr [1, 3]"
    ));
}

#[test]
fn after_a_power_cut_of_all_the_longest_log_leads_in_whatever_order_they_return() {
    for order in [[1, 2, 3], [3, 2, 1], [2, 3, 1], [3, 1, 2]] {
        let lines = order.map(|id| {
            let end = [15, 20, 5][id - 1];
            format!("register {id} tail\n unfence {id}\n report {id} orders-0 {end} 0:0")
        });
        check(&format!(
            "{CLUSTER}\n{}\n leader orders-0 => 2",
            lines.join("\n")
        ));
    }
}

#[test]
fn the_last_isr_member_waits_for_a_replica_that_may_have_what_it_has_lost() {
    check(&format!(
            "{CLUSTER}
             set topic:orders min.insync.replicas=1
             isr 1 orders-0 1 => leader 1 epoch 0 isr [1]
             register 1 tail
             unfence 1
             report 1 orders-0 5 0:0
             report 2 orders-0 8 0:0
             show orders-0 => leader -1 epoch 1 isr [] last [1]
             offline => partitions without a leader: 1. orders-0 waits for the logs of the brokers [3], which may have records that the others lack
             report 3 orders-0 9 0:0
             show orders-0 => leader 3 epoch 2 isr [3] recovering"
        ));
}

/// A leader of epoch 2 may have had the log of broker 2, and committed it. A log with a record of epoch 2 rules that out.
#[test]
fn logs_that_diverge_before_the_last_leaders_epoch_wait_for_the_operator() {
    let waits = "leader orders-0 => -1\n elect unclean orders-0";
    let cases = [(1, waits, 3), (1, "elect 2 orders-0", 2), (2, "", 3)];
    for (last_epoch, operator, leader) in cases {
        check(&format!(
            "{CLUSTER}
                 set topic:orders min.insync.replicas=1
                 fence 1
                 unfence 1
                 isr 2 orders-0 1,2,3 => leader 2 epoch 1 isr [1, 2, 3]
                 fence 2
                 fence 3
                 unfence 2
                 unfence 3
                 show orders-0 => leader 1 epoch 2 isr [1]
                 register 1 tail
                 unfence 1
                 report 1 orders-0 0
                 report 2 orders-0 42 0:0
                 report 3 orders-0 38 0:0 {last_epoch}:37
                 {operator}
                 leader orders-0 => {leader}"
        ));
    }
}

#[test]
fn a_forced_election_takes_the_best_reported_log() {
    check(&format!(
        "{CLUSTER}
             fence 3
             register 1 tail
             register 2 tail
             unfence 1
             unfence 2
             report 1 orders-0 5 0:0
             report 2 orders-0 8 0:0
             leader orders-0 => -1
             elect unclean orders-0
             leader orders-0 => 2"
    ));
}

#[test]
fn a_log_that_is_gone_holds_up_the_election_only_if_no_other_was_complete() {
    for (other, leader) in [("tail", 2), ("old", -1)] {
        check(&format!(
            "{CLUSTER}
                 fence 3
                 unfence 3
                 register 1 tail
                 register 2 {other}
                 unfence 2
                 report 1 orders-0 none
                 report 2 orders-0 8 0:0
                 report 3 orders-0 5 0:0
                 leader orders-0 => {leader}"
        ));
    }
}

#[test]
fn a_broker_of_another_release_keeps_the_rule_of_the_last_known_leader() {
    check(
        "broker 1
             brokers-report
             broker 2
             create orders 0:2,1 => 1x2
             isr 2 orders-0 2 => leader 2 epoch 0 isr [2]
             register 2 tail
             unfence 2
             leader orders-0 => 2",
    );
}

/// Broker 2 has led in epoch 1 and committed nothing. Broker 1 was elected after it, and has committed its records of epoch 0.
#[test]
fn a_later_epoch_does_not_beat_a_replica_that_had_every_committed_record() {
    for (how, end, leader) in [("tail", 10, 1), ("old", 10, 2), ("tail", 8, 2)] {
        check(&format!(
            "{CLUSTER}
                 set topic:orders min.insync.replicas=1
                 unregister 3
                 isr 1 orders-0 1 => leader 1 epoch 0 isr [1]
                 register 1 {how}
                 unfence 1
                 report 1 orders-0 {end} 0:0
                 report 2 orders-0 12 0:0 1:8
                 {}
                 leader orders-0 => {leader}",
            if how == "old" {
                "elect unclean orders-0"
            } else {
                ""
            }
        ));
    }
}

#[test]
fn fields_round_trip_and_a_truncated_one_is_harmless() {
    let report = |log| Report {
        topic_id: Uuid::from_u128(7),
        index: 1,
        leader_epoch: 50,
        log,
    };
    let epochs = (0..50).map(|epoch| (epoch, i64::from(epoch))).collect();
    let reported = BrokerReport {
        logs: vec![report(Some(LogEnd::new(60, epochs))), report(None)],
        synced_after: [(3, 815)].into(),
        is_starting: false,
    };
    let decode = |fields: &[(i32, Bytes)]| {
        BrokerReport::decode(&fields.iter().cloned().collect(), false).unwrap()
    };
    let fields = reported.encode();
    assert_eq!(decode(&fields), reported);
    let logs = &fields[0].1;
    assert!(
        (0..logs.len()).all(|end| decode(&[(tag::LOG_REPORTS, logs.slice(..end))]).logs.len() < 2)
    );
    for topics in [
        None,
        Some(BTreeSet::new()),
        Some([Uuid::from_u128(7)].into()),
    ] {
        let intact = Intact {
            broker_epoch: 9,
            topics,
        };
        assert_eq!(Intact::decode(&intact.encode()), Some(intact));
    }
}
