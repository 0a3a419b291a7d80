//! Leader elections that the controller starts by itself (pure).
//!
//! - A preferred leader that has returned leads again, which restores the intended balance of load.
//! - A leaderless partition gets an unclean election if its topic now allows one.

use protocol::records::metadata::{MetadataRecord, PartitionChangeRecord};

use super::{
    Decision, DecisionContext,
    disks::{DiskReports, may_take_lead},
    handovers,
    leaders::ElectionType,
    partition_change::PartitionChange,
};

/// The largest number of elections in one decision, so that other decisions are not delayed.
const ELECTIONS_MAX: usize = 1000;

/// Elects the preferred leaders, except those whose disk is full, slow, hung or damaged in `reports`. Returns whether more elections may be
/// due.
pub(crate) fn prefer(ctx: &DecisionContext<'_>, reports: &DiskReports) -> Decision<bool> {
    elect(ctx, |change| {
        let partition = change.partition;
        let preferred = partition.preferred_leader();
        let is_due = partition.leader != preferred && may_take_lead(reports, &change, preferred);
        is_due.then_some(PartitionChange { election: ElectionType::Preferred, ..change })
    })
}

/// Elects leaders for leaderless partitions. Returns whether more elections may be due.
pub(crate) fn find_leaders(ctx: &DecisionContext<'_>) -> Decision<bool> {
    elect(ctx, |change| {
        let is_due = !change.partition.has_leader();
        is_due.then(|| change.unclean_if_configured())
    })
}

/// Adds to the response of a decision those of its records that elect a leader.
pub(crate) fn with_elected(
    decision: Decision<bool>,
) -> Decision<(Vec<PartitionChangeRecord>, bool)> {
    let (records, has_more) = decision.into_parts();
    let elected = records.iter().filter_map(|record| match record {
        MetadataRecord::PartitionChange(change) if 0 <= change.leader => Some(change.clone()),
        _ => None,
    });
    let response = (elected.collect(), has_more);
    Decision::new(records, response)
}

fn elect(
    ctx: &DecisionContext<'_>,
    due: impl for<'a> Fn(PartitionChange<'a>) -> Option<PartitionChange<'a>>,
) -> Decision<bool> {
    let topics = ctx.image.topics();
    let partitions = topics.flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
    let changes = partitions.filter_map(|(topic, (index, partition))| {
        due(PartitionChange::of(ctx, topic, *index, partition))?.record()
    });
    let changes = Vec::from_iter(changes.take(ELECTIONS_MAX));
    let is_full = changes.len() == ELECTIONS_MAX;
    let allowed = changes.into_iter().filter(|it| handovers::allows(ctx, it));
    let records = Vec::from_iter(allowed.map(MetadataRecord::PartitionChange));
    // If failed handovers have prevented all these elections, any further due elections wait for the next interval.
    let response = is_full && !records.is_empty();
    Decision::new(records, response)
}

#[cfg(test)]
mod tests {
    use crate::decisions::script::check;

    #[test]
    fn a_partition_without_a_leader_is_named_with_the_broker_that_it_needs() {
        check(
            "broker 1
             broker 2
             create orders 0:1,2 => 1x2
             fence 1
             offline => none
             fence 2
             offline => partitions without a leader: 1. orders-0 waits for a broker of [2], because no other is known to have every committed record",
        );
    }

    #[test]
    fn a_partition_does_not_wait_for_a_broker_that_runs_without_the_log() {
        check(
            "broker 1 dirs=210
             create orders 0:1 => 1x1
             restart 1 dirs=211
             offline => partitions without a leader: 1. orders-0 waits for its log, which is missing or unusable on the brokers [1]",
        );
    }

    #[test]
    fn preferred_leaders_that_are_back_lead_again() {
        check(
            "broker 1
             broker 2
             create orders 0:1,2 1:2,1 => 2x2
             fence 1
             isr 2 orders-0 2 => leader 2 epoch 1 isr [2]
             balance
             show orders-0 => leader 2 epoch 1 isr [2]
             unfence 1
             balance
             show orders-0 => leader 2 epoch 1 isr [2]
             isr 2 orders-0 2,1 => leader 2 epoch 1 isr [2, 1]
             balance
             show orders-0 => leader 1 epoch 2 isr [2, 1]
             show orders-1 => leader 2 epoch 0 isr [2]",
        );
    }

    #[test]
    fn enabling_unclean_elections_gives_a_leaderless_partition_a_leader() {
        check(
            "broker 1
             broker 2
             create orders 0:1,2 => 1x2
             fence 2
             fence 1
             unfence 2
             balance
             show orders-0 => leader -1 epoch 1 isr [] eligible [1] last [1]
             set topic:orders unclean.leader.election.enable=true
             balance
             show orders-0 => leader 2 epoch 2 isr [2] recovering",
        );
    }

    #[test]
    fn a_thousand_are_elected_at_a_time() {
        check(
            "broker 1
             broker 2
             create orders 1500 2 => 1500x2
             fence 2
             fence 1
             unfence 2
             set topic:orders unclean.leader.election.enable=true
             balance => more
             leader orders-1499 => -1
             balance
             leader orders-1499 => 2",
        );
    }
}
