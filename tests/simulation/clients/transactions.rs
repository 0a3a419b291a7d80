//! An application that writes to several partitions and commits an offset in each transaction. After an error it starts again.

use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, GroupId,
    InitProducerIdRequest, TransactionalId, TxnOffsetCommitRequest,
    add_partitions_to_txn_request::AddPartitionsToTxnTopic,
    txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic},
};
use protocol::error::ErrorCode;
use simulator::random;
use tracing::{debug, info};

use super::{Client, Coordinator, GROUPS, Pace, consumer, offsets, producer::Producer};
use crate::{
    common::topic_name,
    judge::{Outcome, RecordId, TransactionId},
    setup::{COMPACTED, PAIR, PLAIN, PURGED, Partition, REPARTITION},
};

/// Transaction version 2 is KIP-890.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Version {
    One,
    Two,
}

pub(super) struct Session<'a> {
    pub(super) client: &'a mut Client,
    pub(super) producer: Producer,
    pub(super) version: Version,
}

impl Version {
    /// The transactional id, and the id of the group.
    pub(super) fn name(self) -> &'static str {
        self.either(GROUPS[1], GROUPS[2])
    }

    fn either<T>(self, one: T, two: T) -> T {
        if self == Self::One { one } else { two }
    }

    fn id(self) -> TransactionalId {
        TransactionalId(self.name().into())
    }

    fn coordinator(self) -> Coordinator {
        Coordinator::Transaction(self.name())
    }
}

pub(super) async fn run(mut client: Client, mut pace: Pace, version: Version) {
    loop {
        if let Err(error) = live(&mut client, &mut pace, version).await {
            info!(?version, ?error, "a transactional producer starts again");
        }
        pace.next().await;
    }
}

async fn live(client: &mut Client, pace: &mut Pace, version: Version) -> Result<(), ErrorCode> {
    let mut session = Session::begin(client, version).await?;
    offsets::fetch(session.client, version.name()).await?;
    session.client.unanswered = 0;
    let purges = random::chance(25);
    while session.may_go_on() {
        pace.next().await;
        let transaction = session.client.judge.begin(version.name());
        session.write(transaction, pace).await?;
        if random::chance(3) {
            break;
        }
        session.end(transaction, random::chance(80)).await?;
        debug!(transaction, "a transaction has ended");
        if purges {
            for partition in Partition::of(&[REPARTITION]) {
                consumer::purge(session.client, partition).await;
            }
        }
        if random::chance(30) {
            offsets::fetch(session.client, version.name()).await?;
        }
    }
    Ok(())
}

impl<'a> Session<'a> {
    pub(super) async fn begin(client: &'a mut Client, version: Version) -> Result<Self, ErrorCode> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(version.id()))
            .with_transaction_timeout_ms(random::one_of(&[10_000, 60_000]));
        let response = client
            .call_coordinator(version.coordinator(), (4, &request), |it| it.error_code)
            .await?;
        let mut producer = Producer::new(response.producer_id.0, response.producer_epoch);
        (producer.transactional_id, producer.version) =
            (Some(version.id()), version.either(11, 12));
        Ok(Self { client, producer, version })
    }

    /// In version 1, only a new epoch keeps a late request out of the next transaction (KAFKA-17754).
    pub(super) fn may_go_on(&self) -> bool {
        self.version == Version::Two || self.client.unanswered == 0
    }

    async fn write(
        &mut self,
        transaction: TransactionId,
        pace: &mut Pace,
    ) -> Result<(), ErrorCode> {
        for _ in 0..random::within(1..5) {
            let partition =
                random::one_of(&Partition::of(&[PLAIN, PAIR, COMPACTED, PURGED, REPARTITION]));
            self.append(partition, Some(transaction)).await?;
        }
        self.flush().await?;
        // The offset is the transaction's id.
        self.add_offset(offsets::COUNTER, transaction.try_into().unwrap()).await?;
        if random::chance(30) {
            pace.next().await;
        }
        Ok(())
    }

    pub(super) async fn append(
        &mut self,
        partition: Partition,
        transaction: Option<TransactionId>,
    ) -> Result<Option<RecordId>, ErrorCode> {
        if transaction.is_some() && self.version == Version::One {
            self.add_partition(partition).await?;
        }
        Ok(self.producer.append(self.client, partition, transaction))
    }

    pub(super) async fn flush(&mut self) -> Result<(), ErrorCode> {
        if let Err((partition, error)) = self.producer.flush(self.client).await {
            if matches!(error, ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId) {
                self.client.judge.fatal_error(partition, self.producer.id, error);
            }
            return Err(error);
        }
        Ok(())
    }

    async fn add_partition(&mut self, partition: Partition) -> Result<(), ErrorCode> {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(topic_name(partition.topic))
            .with_partitions(vec![partition.index]);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.version.id())
            .with_v3_and_below_producer_id(self.producer.id.into())
            .with_v3_and_below_producer_epoch(self.producer.epoch)
            .with_v3_and_below_topics(vec![topic]);
        let added = self.client.call_coordinator(self.version.coordinator(), (3, &request), |it| {
            it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        });
        added.await.map(drop)
    }

    pub(super) async fn add_offset(
        &mut self,
        partition: Partition,
        offset: i64,
    ) -> Result<(), ErrorCode> {
        let (version, group) = (self.version, GroupId(self.version.name().into()));
        if version == Version::One {
            let request = AddOffsetsToTxnRequest::default()
                .with_transactional_id(version.id())
                .with_producer_id(self.producer.id.into())
                .with_producer_epoch(self.producer.epoch)
                .with_group_id(group.clone());
            self.client
                .call_coordinator(version.coordinator(), (3, &request), |it| it.error_code)
                .await?;
        }
        let offset = TxnOffsetCommitRequestPartition::default()
            .with_partition_index(partition.index)
            .with_committed_offset(offset);
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(topic_name(partition.topic))
            .with_partitions(vec![offset]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(version.id())
            .with_producer_id(self.producer.id.into())
            .with_producer_epoch(self.producer.epoch)
            .with_group_id(group)
            .with_topics(vec![topic]);
        let (coordinator, request) =
            (Coordinator::Group(version.name()), (version.either(3, 5), &request));
        let committed = self
            .client
            .call_coordinator(coordinator, request, |it| it.topics[0].partitions[0].error_code);
        committed.await.map(drop)
    }

    pub(super) async fn end(
        &mut self,
        transaction: TransactionId,
        commits: bool,
    ) -> Result<(), ErrorCode> {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.version.id())
            .with_producer_id(self.producer.id.into())
            .with_producer_epoch(self.producer.epoch)
            .with_committed(commits);
        if commits {
            self.client.judge.end(transaction, Outcome::InDoubt);
        }
        let request = (self.version.either(3, 5), &request);
        let response = self
            .client
            .call_coordinator(self.version.coordinator(), request, |it| it.error_code)
            .await?;
        if commits {
            self.client.judge.end(transaction, Outcome::Committed);
        }
        if self.version == Version::Two {
            self.producer.begin_epoch(response.producer_id.0, response.producer_epoch);
        }
        Ok(())
    }
}
