//! The Produce request with which the console writes one record as its user.

use axum::http::StatusCode;
use bytes::Bytes;
use contents::hit::SearchHit;
use kafka_protocol::messages::{
    ProduceRequest,
    produce_request::{PartitionProduceData, TopicProduceData},
};
use network::clock;
use protocol::{batch::BatchBuilder, error::ErrorCode, partitioner};
use security::acl::Operation;

use super::{record, search};
use crate::{
    context::{PageCx, TIMEOUT},
    pages::topics::refuse_internal,
    ui::{PageError, PageResult, invalid},
};

/// The last version of Produce that has the names of topics.
const PRODUCE: i16 = 12;

const ACKS_ALL: i16 = -1;

/// A record that the console is about to write. `None` stands for null.
#[derive(Debug, Default, Hash)]
pub(in crate::pages) struct OutgoingRecord {
    pub(in crate::pages) key: Option<Vec<u8>>,
    pub(in crate::pages) value: Option<Vec<u8>>,
    pub(in crate::pages) headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

/// A partition to which the user may write.
pub(in crate::pages) struct TargetPartition {
    pub(in crate::pages) topic: String,
    pub(in crate::pages) partition: i32,
}

impl OutgoingRecord {
    /// Copies a hit that was read with `HitDetail::Raw`.
    pub(in crate::pages) fn of(hit: &SearchHit) -> PageResult<Self> {
        if hit.headers.len() < hit.header_count {
            return Err(invalid("The record has too many headers for the console."));
        }
        let bytes = |data: &Option<_>| data.as_ref().map(record::bytes).transpose();
        let headers =
            hit.headers.iter().map(|(name, value)| Ok((record::bytes(name)?, bytes(value)?)));
        Ok(Self {
            key: bytes(&hit.key)?,
            value: bytes(&hit.value)?,
            headers: headers.collect::<PageResult<_>>()?,
        })
    }

    fn batch(&self) -> PageResult<Bytes> {
        let headers: Vec<_> = self.headers.iter().map(|it| (&it.0[..], it.1.as_deref())).collect();
        let mut builder = BatchBuilder::new();
        builder.push(clock::now(), self.key.as_deref(), self.value.as_deref(), &headers);
        let batch = builder.build().map(|it| it.bytes().clone());
        batch.ok_or_else(|| invalid("The record is too large for a batch."))
    }
}

impl TargetPartition {
    /// Returns the `chosen` partition, or else the one to which the Java client sends the key, or else `fallback` modulo their number.
    pub(in crate::pages) fn new(
        cx: &PageCx,
        topic: &str,
        chosen: Option<i32>,
        key: Option<&[u8]>,
        fallback: i32,
    ) -> PageResult<Self> {
        let allowed = cx.access().topic(Operation::WRITE, topic);
        allowed.map_err(|_| PageError::forbidden(format!("WRITE on the topic {topic}")))?;
        refuse_internal(cx, topic)?;
        let count = search::partition_count(cx, topic)?;
        let partition = match (chosen, key) {
            (Some(index), _) if (0..count).contains(&index) => index,
            (Some(index), _) => {
                return Err(invalid(format!("{topic} has no partition {index}.")));
            }
            (None, Some(key)) => partitioner::of_key(key, count),
            (None, None) => fallback % count.max(1),
        };
        Ok(Self { topic: topic.to_owned(), partition })
    }

    /// Writes the record, and returns its offset. The batch is sent only once, because a retry could write it twice.
    pub(in crate::pages) async fn produce(
        &self,
        cx: &PageCx,
        record: &OutgoingRecord,
    ) -> PageResult<i64> {
        let leader = (cx.image().partition(&self.topic, self.partition)).map(|it| it.leader);
        let leader = leader.filter(|it| 0 <= *it).ok_or_else(client::leaderless)?;
        let partition = PartitionProduceData::default()
            .with_index(self.partition)
            .with_records(Some(record.batch()?));
        let topic = TopicProduceData::default()
            .with_name(client::topic_name(&self.topic))
            .with_partition_data(vec![partition]);
        let request = ProduceRequest::default()
            .with_acks(ACKS_ALL)
            .with_timeout_ms(TIMEOUT.as_millis().try_into().unwrap_or(i32::MAX))
            .with_topic_data(vec![topic]);
        let uncertain = |why: String| {
            let advice = "The record may be written all the same. Look at the end of the partition before you send it again.";
            let why = why.trim_end_matches('.');
            PageError::new(StatusCode::GATEWAY_TIMEOUT, format!("{why}. {advice}"))
        };
        let response = cx.client().at(leader, PRODUCE, &request).await;
        let response = response.map_err(|err| uncertain(err.to_string()))?;
        let outcome = (response.responses.first()).and_then(|it| it.partition_responses.first());
        let outcome = outcome.ok_or_else(|| uncertain("The response is empty".to_owned()))?;
        match client::refused(outcome.error_code, outcome.error_message.as_ref()) {
            Ok(()) => Ok(outcome.base_offset),
            Err(it) if it.code.is_retriable() && it.code != ErrorCode::NotEnoughReplicas => {
                Err(uncertain(it.to_string()))
            }
            Err(refusal) => Err(refusal.into()),
        }
    }
}
