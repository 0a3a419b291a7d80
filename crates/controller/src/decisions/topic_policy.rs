//! The limits `sordini.max.partitions` and `sordini.min.replication.factor` (pure).
//!
//! - The limits judge changes, and never what exists. A cluster may be beyond a new limit, and its replicas can still move.
//! - Each decision sees the records of all earlier ones, so concurrent requests cannot pass a limit together.
//! - An internal topic can always be created, and its partitions do not count. Only lowering its replication factor is limited.
//! - The limits are checked last, like Apache Kafka's `CreateTopicPolicy`: an invalid request gets its own error.

use cluster::{
    ClusterImage, ConfigResource, PartitionInfo,
    settings::{MAX_PARTITIONS, MIN_REPLICATION_FACTOR, TopicLimits},
};
use protocol::records::metadata::MetadataRecord;

use super::DecisionContext;
use crate::error::{ChangeOutcome, ChangeRefusal, RefusalCause};

/// The limits that are in force during one decision.
pub(super) struct TopicPolicy {
    limits: TopicLimits,
    /// The partitions that count toward the limit, including those that this decision has admitted.
    partition_count: usize,
}

impl TopicPolicy {
    pub(super) fn of(ctx: &DecisionContext<'_>) -> Self {
        Self::new(ctx.image, ctx.rules.static_topic_limits())
    }

    /// Determines the limits. `file` has those of the node's config file. A dynamic value overrides them, and is read from the image, which
    /// is newer than the node's configuration.
    pub(super) fn new(image: &ClusterImage, file: TopicLimits) -> Self {
        let dynamic = |name| parse(image.configs_of(&ConfigResource::all_brokers())?.get(name)?);
        let exempt =
            |(name, max): (&String, &usize)| Some(image.topic(name)?.partitions.len().min(*max));
        let internal_count: usize = file.internal_topics.iter().filter_map(exempt).sum();
        let limits = TopicLimits {
            max_partitions: dynamic(MAX_PARTITIONS).unwrap_or(file.max_partitions),
            min_replication_factor: dynamic(MIN_REPLICATION_FACTOR)
                .unwrap_or(file.min_replication_factor),
            ..file
        };
        Self { limits, partition_count: image.partition_count() - internal_count }
    }

    /// Checks the partitions that `records` give `topic`, and counts them if they are allowed.
    pub(super) fn admit(&mut self, topic: &str, records: &[MetadataRecord]) -> ChangeOutcome {
        let exempt = self.limits.internal_topics.get(topic).copied().unwrap_or(0);
        let TopicLimits { max_partitions: max, min_replication_factor: min, .. } = self.limits;
        let factors = records.iter().filter_map(|record| match record {
            MetadataRecord::Partition(it) if exempt <= it.partition_id.unsigned_abs() as usize => {
                Some(it.replicas.len())
            }
            _ => None,
        });
        if let Some(factor) = factors.clone().find(|factor| *factor < min) {
            return Err(violation(format!(
                "Topic '{topic}' cannot get partitions with a replication factor of {factor}: {MIN_REPLICATION_FACTOR} is {min}."
            )));
        }
        let (existing, added) = (self.partition_count, factors.count());
        if 0 < added && max < existing + added {
            return Err(violation(format!(
                "Topic '{topic}' cannot get {added} new partition(s): the cluster has {existing}, and {MAX_PARTITIONS} is {max}."
            )));
        }
        self.partition_count += added;
        Ok(())
    }

    /// Refuses to lower a partition's replication factor to a value below the limit.
    pub(super) fn check_factor(
        &self,
        topic: &str,
        partition: &PartitionInfo,
        factor: usize,
    ) -> ChangeOutcome {
        // A reassignment in progress may be replaced by one that keeps its target's factor, or by one that ends like its cancellation.
        let original = partition.replicas.len().saturating_sub(partition.adding_replicas.len());
        let current = original.min(partition.factor_after_reassignment());
        let min = self.limits.min_replication_factor;
        if factor < current.min(min) {
            return Err(violation(format!(
                "The replication factor of topic '{topic}' cannot be lowered to {factor}: {MIN_REPLICATION_FACTOR} is {min}."
            )));
        }
        Ok(())
    }
}

/// Reads a value by the rules of the table of keys. A controller that does not know the key stores any text, which then counts as unset.
fn parse(text: &str) -> Option<usize> {
    let number: i32 = text.trim_matches(|c| c <= ' ').parse().ok()?;
    usize::try_from(number).ok().filter(|number| 0 < *number)
}

fn violation(message: String) -> ChangeRefusal {
    ChangeRefusal::new(RefusalCause::PolicyViolation, message)
}

#[cfg(test)]
mod tests {
    use crate::decisions::script::check;

    #[test]
    fn partitions_are_created_up_to_the_limit() {
        check(
            "broker 1
             set broker: sordini.max.partitions=5
             create a 3 1 => 3x1
             create b 3 1 => PolicyViolation: Topic 'b' cannot get 3 new partition(s): the cluster has 3, and sordini.max.partitions is 5.
             create b 0:1 1:1 2:1 => PolicyViolation: Topic 'b' cannot get 3 new partition(s): the cluster has 3, and sordini.max.partitions is 5.
             grow a 6 => PolicyViolation: Topic 'a' cannot get 3 new partition(s): the cluster has 3, and sordini.max.partitions is 5.
             grow a 5
             create b -1 -1 => PolicyViolation: Topic 'b' cannot get 1 new partition(s): the cluster has 5, and sordini.max.partitions is 5.
             create a 1 1 => TopicAlreadyExists: Topic 'a' already exists.
             delete a
             create b 5 1 => 5x1
             unset broker: sordini.max.partitions
             create c 5 1 => 5x1",
        );
    }

    #[test]
    fn new_partitions_need_the_least_replication_factor() {
        check(
            "broker 1
             broker 2
             create old 1 1 => 1x1
             set broker: sordini.min.replication.factor=2
             create a 1 1 => PolicyViolation: Topic 'a' cannot get partitions with a replication factor of 1: sordini.min.replication.factor is 2.
             create a 1 -1 => PolicyViolation: Topic 'a' cannot get partitions with a replication factor of 1: sordini.min.replication.factor is 2.
             create a 0:1 => PolicyViolation: Topic 'a' cannot get partitions with a replication factor of 1: sordini.min.replication.factor is 2.
             grow old 2 => PolicyViolation: Topic 'old' cannot get partitions with a replication factor of 1: sordini.min.replication.factor is 2.
             create a 1 2 => 1x2
             grow a 2",
        );
    }

    #[test]
    fn an_internal_topic_is_always_created_and_does_not_count_but_keeps_its_factor() {
        check(
            "broker 1
             broker 2
             set broker: sordini.max.partitions=1
             set broker: sordini.min.replication.factor=3
             create __consumer_offsets 50 2 => 50x2
             grow __consumer_offsets 51
             move __consumer_offsets-0 1 => PolicyViolation: The replication factor of topic '__consumer_offsets' cannot be lowered to 1: sordini.min.replication.factor is 3.
             broker 3
             create a 1 3 => 1x3
             create __b 1 3 => PolicyViolation: Topic '__b' cannot get 1 new partition(s): the cluster has 1, and sordini.max.partitions is 1.",
        );
    }

    #[test]
    fn a_factor_is_lowered_only_down_to_the_limit() {
        check(
            "broker 1
             broker 2
             broker 3
             create a 0:1,2,3 => 1x3
             set broker: sordini.min.replication.factor=2
             move a-0 1 => PolicyViolation: The replication factor of topic 'a' cannot be lowered to 1: sordini.min.replication.factor is 2.
             factor a 1 => PolicyViolation: The replication factor of topic 'a' cannot be lowered to 1: sordini.min.replication.factor is 2.
             factor a 2
             move a-0 1,2
             move a-0 1,3
             move a-0 1 => PolicyViolation: The replication factor of topic 'a' cannot be lowered to 1: sordini.min.replication.factor is 2.",
        );
    }

    #[test]
    fn a_topic_below_the_limit_still_moves_grows_and_returns() {
        check(
            "broker 1
             broker 2
             broker 3
             create a 0:1 => 1x1
             set broker: sordini.min.replication.factor=3
             move a-0 2
             move a-0 cancel
             move a-0 1,2
             move a-0 cancel
             move a-0 1,2,3
             move a-0 1
             replicas a-0 => [1]
             factor a 2
             balancer a-0 2
             balancer a-0 cancel",
        );
    }

    #[test]
    fn a_value_that_an_older_controller_has_stored_unchecked_counts_as_unset() {
        check(
            "broker 1
             set broker: sordini.max.partitions=0
             set broker: sordini.min.replication.factor=three
             set broker:1 sordini.max.partitions=1
             create a 2 1 => 2x1",
        );
    }
}
