//! A `read_committed` consumer of all partitions.

use std::collections::BTreeMap;

use kafka_protocol::messages::{
    ListOffsetsRequest,
    list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
};
use protocol::error::ErrorCode;
use simulator::{now, random};
use tokio::time::sleep;
use tracing::info;

use super::{BACKOFF, Client};
use crate::{
    common::{fetch_request, read_committed, topic_name},
    judge::{Read, RecordId},
    setup::Partition,
};

pub(super) async fn run(mut client: Client) {
    let (partitions, mut positions) = (Partition::all(), BTreeMap::new());
    loop {
        let partition = random::one_of(&partitions);
        let position = positions.entry(partition).or_insert(0);
        match fetch(&mut client, partition, *position).await {
            Some(read) => {
                *position = read.offsets.end;
                client.judge.read(partition, &read);
            }
            None => _ = client.refresh().await,
        }
        sleep(2 * BACKOFF).await;
    }
}

/// Reads a partition from its start to its last stable offset.
pub(crate) async fn read_all(client: &mut Client, partition: Partition) -> Option<Read> {
    let start = start_offset(client, partition).await?;
    let mut all = fetch(client, partition, start).await?;
    while all.offsets.end < all.stable_offset {
        let more = fetch(client, partition, all.offsets.end).await?;
        (more.offsets.start == all.offsets.end && !more.offsets.is_empty()).then_some(())?;
        all.offsets.end = more.offsets.end;
        all.records.extend(more.records);
    }
    Some(all)
}

/// Reads the partition, and deletes up to a record that it has read, or beyond the last one, as Kafka Streams does.
pub(crate) async fn purge(client: &mut Client, partition: Partition) {
    let Some(read) = read_all(client, partition).await else {
        return;
    };
    client.judge.read(partition, &read);
    let (start, end) = (read.offsets.start, read.offsets.end);
    let after_last = read.records.last().map_or(end, |(offset, _)| offset + 1);
    let offset = random::one_of(&[end, after_last, random::within(start..end + 1)]);
    let outcome = client.delete_records(partition, offset).await;
    info!(?outcome, "DeleteRecords of {partition} before {offset}");
}

/// As with `auto.offset.reset=earliest`.
pub(super) async fn fetch(
    client: &mut Client,
    partition: Partition,
    mut offset: i64,
) -> Option<Read> {
    let began = now();
    for _ in 0..2 {
        let request = fetch_request(partition.topic, partition.index, offset)
            .with_isolation_level(1)
            .with_max_wait_ms(100);
        let response = client.call(client.leader(partition)?, 12, &request).await?;
        let data = response.responses.first()?.partitions.first()?;
        match ErrorCode::try_from_code(data.error_code) {
            Some(ErrorCode::OffsetOutOfRange) => offset = start_offset(client, partition).await?,
            Some(_) => break,
            None => {
                let (records, next_offset) = read_committed(data);
                let records =
                    records.into_iter().filter(|(at, value)| offset <= *at && !value.is_empty());
                return Some(Read {
                    began,
                    offsets: offset..next_offset.unwrap_or(offset),
                    stable_offset: data.last_stable_offset,
                    records: records.map(|(at, value)| (at, id_of(&value))).collect(),
                });
            }
        }
    }
    None
}

async fn start_offset(client: &mut Client, partition: Partition) -> Option<i64> {
    let earliest = ListOffsetsPartition::default()
        .with_partition_index(partition.index)
        .with_timestamp(client::EARLIEST);
    let topic = ListOffsetsTopic::default()
        .with_name(topic_name(partition.topic))
        .with_partitions(vec![earliest]);
    let request =
        ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
    let response = client.call(client.leader(partition)?, 7, &request).await?;
    let listed = &response.topics[0].partitions[0];
    (listed.error_code == 0).then_some(listed.offset)
}

pub(crate) fn id_of(value: &str) -> RecordId {
    value.split(' ').next().unwrap().parse().expect("a value of a producer")
}
