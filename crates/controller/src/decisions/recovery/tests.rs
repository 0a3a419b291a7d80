use protocol::extensions::tag;

use super::*;
use crate::decisions::script::check;

const CLUSTER: &str = "brokers-report
        broker 1
        broker 2
        broker 3
        create orders 0:1,2,3 => 1x3
        set topic:orders min.insync.replicas=2";

const MIN_ISR_1: &str = "set topic:orders min.insync.replicas=1";

/// These brokers register in this way, and are unfenced.
fn back(how: &str, ids: &[i32]) -> String {
    let lines = ids.iter().map(|id| format!("register {id} {how}\n unfence {id}"));
    Vec::from_iter(lines).join("\n")
}

#[test]
fn a_replica_that_was_only_killed_leads_without_a_comparison() {
    check(&format!(
        "{CLUSTER}
         register 2 intact
         unfence 2
         fence 1
         show orders-0 => leader 2 epoch 1 isr [2, 3] last [1]"
    ));
}

#[test]
fn the_last_leader_leads_without_a_comparison_after_a_clean_stop() {
    check(&format!(
        "{CLUSTER}
         {MIN_ISR_1}
         stop 3
         stop 2
         stop 1
         restart 1
         show orders-0 => leader 1 epoch 2 isr [1] last [2, 3]"
    ));
}

#[test]
fn two_members_are_enough_if_every_write_is_synced_and_one_is_not() {
    check(&format!(
        "{CLUSTER}
         {}
         fence 1
         report 2 orders-0 60 0:0
         leader orders-0 => -1
         report 3 orders-0 300 0:0
         show orders-0 => leader 3 epoch 2 isr [3] last [2, 1]
         unclean => 0",
        back("synced", &[2, 3])
    ));
}

/// Broker 1 may have acknowledged records alone.
#[test]
fn two_former_members_are_not_enough() {
    check(&format!(
        "{CLUSTER}
         {MIN_ISR_1}
         fence 3
         fence 2
         fence 1
         {}
         report 2 orders-0 60 0:0
         report 3 orders-0 60 0:0
         leader orders-0 => -1",
        back("synced", &[2, 3])
    ));
}

#[test]
fn a_replica_leaves_the_last_synced_isr_when_all_members_have_synced_since() {
    check(&format!(
        "{CLUSTER}
         fence 3
         synced 1 orders-0
         show orders-0 => leader 1 epoch 0 isr [1, 2] last [3]
         isr 1 orders-0 2,1 => leader 1 epoch 0 isr [2, 1] last [3]
         synced 2 orders-0
         show orders-0 => leader 1 epoch 0 isr [2, 1] last [3]
         synced 1 orders-0
         show orders-0 => leader 1 epoch 0 isr [2, 1]"
    ));
}

#[test]
fn a_new_minimum_takes_no_replica_out_of_the_last_synced_isr() {
    check(&format!(
        "{CLUSTER}
         fence 3
         fence 2
         show orders-0 => leader 1 epoch 0 isr [1] eligible [2] last [3]
         {MIN_ISR_1}
         show orders-0 => leader 1 epoch 0 isr [1] last [2, 3]"
    ));
}

#[test]
fn a_member_wins_a_tie_and_the_highest_start_offset_applies() {
    check(&format!(
        "{CLUSTER}
         isr 1 orders-0 1,3 => leader 1 epoch 0 isr [1, 3] last [2]
         synced 1 orders-0
         synced 3 orders-0
         {}
         report 2 orders-0 60 0:0 start=0
         report 3 orders-0 60 0:0 start=0
         report 1 orders-0 50 0:20 start=20
         offline => partitions without a leader: 1. orders-0 waits for broker 3, which must first advance its log start offset to 20
         report 3 orders-0 60 0:20 start=20
         leader orders-0 => 3", back("tail", &[1, 3])
    ));
}

#[test]
fn the_last_leader_is_awaited_when_a_broker_returns_as_apache_kafka() {
    check(&format!(
        "{CLUSTER}
         {MIN_ISR_1}
         fence 3
         fence 2
         fence 1
         brokers-report
         restart 2
         register 1 killed
         show orders-0 => leader -1 epoch 1 isr [] last [1]"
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
fn a_possible_snapshot_does_not_lead_before_a_member_that_has_run_all_the_time() {
    check(&format!(
        "{CLUSTER}
             register 2 synced
             unfence 2
             fence 1
             show orders-0 => leader 3 epoch 1 isr [2, 3] last [1, 2]"
    ));
}

#[test]
fn no_replica_is_removed_for_one_that_only_claims_to_be_in_sync() {
    check(&format!(
        "{CLUSTER}
         register 2 synced
         unfence 2
         move orders-0 2
         replicas orders-0 => [2, 1, 3]
         isr 1 orders-0 1,3 => leader 1 epoch 0 isr [1, 3] last [2] replicas [2, 1, 3] removing [1, 3]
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

/// Broker 3 registers, and exits again.
#[test]
fn an_election_waits_beyond_the_last_synced_isr_only_if_its_last_disk_is_old_or_empty() {
    for (how, log, leader) in [("tail", "8 0:0", 2), ("old", "8 0:0", -1), ("tail", "none", -1)] {
        check(&format!(
            "{CLUSTER}
             fence 3
             synced 1 orders-0
             synced 2 orders-0
             register 3 tail
             {}
             report 1 orders-0 5 0:0
             report 2 orders-0 {log}
             leader orders-0 => {leader}",
            back(how, &[1, 2])
        ));
    }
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
    let last = Uuid::from_u128(1);
    let of = |broker_epoch, ids: &[Uuid]| IntactLogs {
        broker_epoch,
        incarnation_ids: ids.iter().copied().collect(),
        topics: None,
    };
    let loss = |other| of(7, &[last]).and(other).loss(Some((7, last)), Uuid::nil());
    assert_eq!(loss(of(7, &[])), RecordLoss::None);
    assert_eq!(loss(of(5, &[])), RecordLoss::Disk);
    assert_eq!(loss(of(5, &[last])), RecordLoss::None, "the process has died between two notes");
}

#[test]
fn an_old_copy_of_a_disk_is_not_intact() {
    check(&format!(
        "{CLUSTER}
             register 2 old
             show orders-0 => leader 1 epoch 0 isr [1, 3] last [2]"
    ));
}

#[test]
fn after_a_power_cut_of_all_the_longest_log_leads_in_whatever_order_they_return() {
    for order in [[1, 2, 3], [3, 2, 1], [2, 3, 1], [3, 1, 2]] {
        check(&format!(
            "{CLUSTER}
             {}
             report 1 orders-0 15 0:0
             report 3 orders-0 5 0:0
             describe orders-0 => 1 was in sync 15 -0, 3 was in sync 5 -10
             report 2 orders-0 20 0:0
             leader orders-0 => 2",
            back("tail", &order)
        ));
    }
}

#[test]
fn the_last_isr_member_waits_for_a_replica_that_may_have_what_it_has_lost() {
    check(&format!(
            "{CLUSTER}
             set topic:orders min.insync.replicas=1
             isr 1 orders-0 1 => leader 1 epoch 0 isr [1] last [2, 3]
             register 1 tail
             unfence 1
             report 1 orders-0 5 0:0
             report 2 orders-0 8 0:0
             show orders-0 => leader -1 epoch 1 isr [] last [1, 2, 3]
             offline => partitions without a leader: 1. orders-0 waits for the logs of the brokers [3], which may have records that the others lack
             report 3 orders-0 9 0:0
             show orders-0 => leader 3 epoch 2 isr [3] last [1, 2] recovering"
        ));
}

/// A leader of epoch 2 may have had the log of broker 2, and committed it. A log with a record of epoch 2 rules that out.
#[test]
fn without_a_last_synced_isr_logs_that_diverge_before_the_last_leaders_epoch_wait_for_the_operator()
{
    let waits = "leader orders-0 => -1\n elect unclean orders-0";
    let cases = [(1, waits, 3), (1, "elect 2 orders-0", 2), (2, "", 3)];
    for (last_epoch, operator, leader) in cases {
        check(&format!(
            "{CLUSTER}
             {}
             last orders-0
             report 1 orders-0 0
             report 2 orders-0 42 0:0
             report 3 orders-0 38 0:0 {last_epoch}:37
             {operator}
             leader orders-0 => {leader}",
            back("tail", &[1, 2, 3])
        ));
    }
}

#[test]
fn a_leader_that_an_earlier_release_has_listed_as_provisional_stays_and_leaves_the_list() {
    for (event, isr) in
        [("synced 1 orders-0\n synced 2 orders-0", "[1, 2]"), ("fence 2", "[1] eligible [2]")]
    {
        check(&format!(
            "{CLUSTER}
             fence 3
             last orders-0 1
             {event}
             show orders-0 => leader 1 epoch 0 isr {isr}"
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
             show orders-0 => leader 2 epoch 3 isr [2] recovering"
    ));
}

#[test]
fn a_log_that_is_gone_holds_up_the_election_only_if_no_other_was_complete() {
    for (min_isr, leader) in [("", 2), (MIN_ISR_1, -1)] {
        check(&format!(
            "{CLUSTER}
                 {min_isr}
                 {}
                 report 1 orders-0 none
                 report 2 orders-0 8 0:0
                 report 3 orders-0 5 0:0
                 leader orders-0 => {leader}",
            back("tail", &[3, 2, 1])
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
fn a_later_epoch_beats_the_last_member_only_if_it_is_known_as_committed() {
    for (end, committed, leader) in [(10, 8, 1), (8, 8, 2), (10, 9, 2)] {
        check(&format!(
            "{CLUSTER}
             unregister 3
             {}
             report 1 orders-0 {end} 0:0
             report 2 orders-0 12 0:0 1:8 committed={committed}
             leader orders-0 => {leader}",
            back("tail", &[2, 1])
        ));
    }
}

#[test]
fn fields_round_trip_and_a_truncated_one_is_harmless() {
    let report = |log| ReplicaLogReport { leader_epoch: 50, log };
    let epochs = (0..50).map(|epoch| (epoch, i64::from(epoch))).collect();
    let id = Uuid::from_u128(7);
    let mut log = LogEnd::new(60, epochs);
    log.start_offset = Some(3);
    log.high_watermark = Some(55);
    let reported = BrokerReport {
        logs: [((id, 0), report(None)), ((id, 1), report(Some(log)))].into(),
        synced: [((id, 2), 815)].into(),
    };
    let decode =
        |fields: &[(i32, Bytes)]| BrokerReport::decode(&fields.iter().cloned().collect()).unwrap();
    let fields = reported.encode();
    assert_eq!(decode(&fields), reported);
    let logs = &fields[0].1;
    assert!(
        (0..logs.len()).all(|end| decode(&[(tag::LOG_REPORTS, logs.slice(..end))]).logs.len() < 2)
    );
    for topics in [None, Some(BTreeSet::new()), Some([Uuid::from_u128(7)].into())] {
        let intact =
            IntactLogs { broker_epoch: 9, incarnation_ids: [Uuid::from_u128(8)].into(), topics };
        assert_eq!(IntactLogs::decode(&intact.encode()), Some(intact));
    }
}
