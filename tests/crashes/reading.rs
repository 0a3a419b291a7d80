//! What is read when everything is over, for the checker.

use std::collections::BTreeMap;

use kafka_protocol::messages::{
    ListOffsetsRequest,
    list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
};
use protocol::error::ErrorCode;

use crate::{
    check::{Chain, Place, Reading, World},
    clients::{self, INPUT_PARTITIONS, TRANSACTION_TIMEOUT},
    common::{
        read_committed, topic_name,
        wait::{WAIT_TIMEOUT, poll},
    },
    link::{Link, Wanted},
};

/// What is read when every transaction has had its time.
pub(crate) fn settled(link: &mut Link<'_>, places: &[Place], chains: &[Chain]) -> World {
    // A partition does not show a transaction that has added it and written nothing. It gets a marker all the same.
    let have_ended = || link.shared.have_transactions_ended().ok_or(());
    // One reading of a long run outlasts any timeout here, so it must not begin while transactions still have time.
    let _ = poll(TRANSACTION_TIMEOUT + WAIT_TIMEOUT / 8, have_ended);
    let polled = poll(WAIT_TIMEOUT / 8, || {
        let world = read(link, places, chains);
        let is_settled = world.committed.values().all(Option::is_some)
            && world.partitions.values().all(|it| it.last_stable_offset == it.high_watermark);
        if is_settled { Ok(world) } else { Err(world) }
    });
    // The checker reports what has not settled by then.
    polled.unwrap_or_else(|world| world)
}

fn read(link: &mut Link<'_>, places: &[Place], chains: &[Chain]) -> World {
    let mut world = World::default();
    for place in places {
        world.partitions.insert(place.clone(), read_partition(link, place));
    }
    for chain in chains {
        let request = clients::offsets_request(&chain.group).with_require_stable(true);
        let coordinator = Wanted::Group(chain.group.clone());
        let answer = link.ask(&coordinator, 8, &request, |answer| answer.groups[0].error_code);
        let answer = answer.expect("offsets");
        let mut offsets: BTreeMap<i32, Option<i64>> = BTreeMap::new();
        let topics = answer.groups[0].topics.iter();
        for partition in topics.flat_map(|topic| &topic.partitions) {
            let code = ErrorCode::try_from_code(partition.error_code);
            // A transaction that has committed others goes on.
            assert!(matches!(code, None | Some(ErrorCode::UnstableOffsetCommit)), "{partition:?}");
            let offset = code.is_none().then_some(partition.committed_offset.max(0));
            offsets.insert(partition.partition_index, offset);
        }
        for index in 0..INPUT_PARTITIONS {
            let offset = offsets.get(&index).copied().flatten();
            world.committed.insert((chain.group.clone(), index), offset);
        }
    }
    world
}

fn read_partition(link: &mut Link<'_>, place: &Place) -> Reading {
    let [last_stable_offset, high_watermark] = [1, 0].map(|isolation_level| {
        let partition =
            ListOffsetsPartition::default().with_partition_index(place.1).with_timestamp(-1);
        let topic = ListOffsetsTopic::default()
            .with_name(topic_name(&place.0))
            .with_partitions(vec![partition]);
        let request = ListOffsetsRequest::default()
            .with_replica_id((-1).into())
            .with_isolation_level(isolation_level)
            .with_topics(vec![topic]);
        let leader = Wanted::Leader(place.clone());
        let answer =
            link.ask(&leader, 7, &request, |answer| answer.topics[0].partitions[0].error_code);
        answer.expect("an offset").topics[0].partitions[0].offset
    });
    let mut records = Vec::new();
    // What coordinators have written is not for this reader.
    let mut position = match place.0.starts_with("__") {
        true => i64::MAX,
        false => 0,
    };
    while position < last_stable_offset {
        let partition =
            clients::fetch(link, place, position, 1, clients::FETCH_BYTES).expect("records");
        let (shown, next_offset) = read_committed(&partition);
        records.extend(shown);
        // A follower that has just become the leader may not know yet that all is committed.
        position = next_offset.unwrap_or(position);
    }
    Reading { records, last_stable_offset, high_watermark }
}
