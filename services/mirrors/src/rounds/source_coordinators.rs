//! The group coordinators of a source.
//!
//! While a partition of `__consumer_offsets` has no leader, no broker lists its groups, and none reports an error. A list of groups is
//! therefore complete only if each partition has a coordinator.

use std::ops::RangeInclusive;

use kafka_protocol::{messages::FindCoordinatorRequest, protocol::StrBytes};
use protocol::{error::ErrorCode, topic_name::OFFSETS};

use super::{name_scope::probe_name, reader::SourceReader, topology::OffsetsTopic};

/// These versions of FindCoordinator take one group. Apache Kafka 2.8 has no later one.
const FIND_SINGLE: RangeInclusive<i16> = 1..=3;
const FIND_BATCHED: i16 = 4;

const GROUPS_PER_REQUEST: usize = 1_000;

/// Checks that every group has a coordinator. Returns `None` if the mirror's user lacks the permissions to tell.
///
/// The metadata of `__consumer_offsets` tells it. Many users may describe only their own topics, so the coordinators of made-up groups with
/// the `permitted_prefix` are looked up instead.
pub(super) async fn are_all_available(
    reader: &mut SourceReader,
    topic: &OffsetsTopic,
    permitted_prefix: Option<&str>,
) -> Option<Result<(), String>> {
    let unavailable = |partition: String| {
        format!(
            "{partition} has no leader at the source, so the offsets of its groups cannot be read."
        )
    };
    Some(match topic {
        OffsetsTopic::Absent => Ok(()),
        OffsetsTopic::Visible(topic) => match topic.partitions().find(|(.., leader)| leader.id < 0)
        {
            Some((_, (_, index), _)) => Err(unavailable(format!("{OFFSETS}-{index}"))),
            None => Ok(()),
        },
        OffsetsTopic::Hidden => {
            let ids = ids_for_all_partitions(permitted_prefix?);
            let found = match find(reader, &ids).await {
                Ok(found) => found,
                Err(why) => return Some(Err(why)),
            };
            match found.iter().find_map(|(_, code, _)| ErrorCode::try_from_code(*code)) {
                None => Ok(()),
                Some(ErrorCode::GroupAuthorizationFailed) => return None,
                Some(_) => Err(unavailable(format!("A partition of {OFFSETS}"))),
            }
        }
    })
}

/// Looks up the coordinators of these groups. Returns each id with an error code and the id of a broker.
pub(super) async fn find(
    reader: &mut SourceReader,
    group_ids: &[String],
) -> Result<Vec<(String, i16, i32)>, String> {
    let keys = Vec::from_iter(group_ids.iter().map(|id| StrBytes::from_string(id.clone())));
    let request = FindCoordinatorRequest::default;
    let is_batched = reader.serves::<FindCoordinatorRequest>(reader.any_broker(), FIND_BATCHED);
    let (versions, requests) = if is_batched {
        let batches = keys.chunks(GROUPS_PER_REQUEST);
        let requests = batches.map(|keys| request().with_coordinator_keys(keys.to_vec()));
        (FIND_BATCHED..=FIND_BATCHED, Vec::from_iter(requests))
    } else {
        (FIND_SINGLE, Vec::from_iter(keys.into_iter().map(|key| request().with_key(key))))
    };
    let requests = reader.to_any(requests);
    let mut found = Vec::new();
    let calling = reader.call(versions, requests, |_, request, response| {
        if is_batched {
            let coordinators = response.coordinators.iter();
            found.extend(coordinators.map(|it| (it.key.to_string(), it.error_code, it.node_id.0)));
        } else {
            found.push((request.key.to_string(), response.error_code, response.node_id.0));
        }
        Ok(())
    });
    calling.await?;
    if found.len() != group_ids.len() {
        return Err("The source has not named the coordinator of each group.".to_owned());
    }
    Ok(found)
}

/// Returns made-up group ids of which at least one belongs to each partition, if `__consumer_offsets` has up to 200.
///
/// A group's partition is Java's hash code of its id, modulo the number of partitions. That code multiplies by 31 for each character, so
/// these ids have consecutive codes.
fn ids_for_all_partitions(prefix: &str) -> Vec<String> {
    let stem = probe_name(prefix);
    let endings = ('A'..='G').flat_map(|first| ('A'..='_').map(move |last| (first, last)));
    endings.map(|(first, last)| format!("{stem}-{first}{last}")).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_made_up_groups_cover_every_partition() {
        for prefix in ["", "billing-"] {
            let ids = ids_for_all_partitions(prefix);
            for count in 1..=200 {
                let partitions =
                    ids.iter().map(|id| coordinators::runtime::partition_of(id, count));
                assert!(
                    BTreeSet::from_iter(partitions).into_iter().eq(0..count),
                    "{prefix} {count}"
                );
            }
        }
    }
}
