//! The scenarios that read back a producer's records.

use confluent_kafka::{
    common::header::{Headers, RecordHeader, RecordHeaders},
    producer::{Producer, ProducerRecord, ProducerRecordOptionsBuilder},
};

use crate::talk::{Result, broker, same};
use crate::topic::{Setting, Topic, UNCOMMITTED, producer};

pub async fn round_trip(id: &str, setting: Setting<'_>) -> Result {
    let topic = Topic::create(id, 1, &[]).await?;
    // Waits for the leader: without idempotence, a retry could reorder the first batches.
    topic.read(UNCOMMITTED, 0).await?;
    topic.produce(&[setting], 0..1000).await?;
    topic.check(&topic.read(UNCOMMITTED, 1000).await?, 0..1000)
}

pub async fn keys_headers(id: &str) -> Result {
    const TIMESTAMP_MS: i64 = 1_600_000_000_000;
    let topic = Topic::create(id, 1, &[("retention.ms", "-1")]).await?;
    let headers = [
        RecordHeader::new("twice".into(), Some(vec![1])),
        RecordHeader::new("twice".into(), Some(vec![2])),
        RecordHeader::new("empty".into(), Some(vec![])),
        RecordHeader::new("null".into(), None),
    ];
    let sent: [(Option<&str>, &str, &[RecordHeader]); 3] =
        [(Some("key"), "value", &headers), (Some(""), "", &[]), (None, "no key", &[])];
    let producer = producer(&[])?;
    for (key, value, headers) in sent {
        let options = ProducerRecordOptionsBuilder::new()
            .set_topic(id.to_owned())
            .set_timestamp(Some(TIMESTAMP_MS))
            .set_key(key.map(str::to_owned))
            .set_value(Some(value.to_owned()))
            .set_headers(Some(RecordHeaders::with_header_slice(headers)));
        let record = ProducerRecord::with_options(options.build()?)?;
        producer.send(record).await?.get().await?;
    }
    producer.close().await?;
    let records = topic.read(UNCOMMITTED, 3).await?;
    same(records.len(), 3)?;
    for (record, (key, value, headers)) in records.iter().zip(sent) {
        same(record.key().map(String::as_str), key)?;
        same(record.value().map(String::as_str), Some(value))?;
        same(record.headers().to_array(), headers)?;
        same(record.timestamp(), TIMESTAMP_MS)?;
    }
    Ok(())
}

pub async fn survive(id: &str, action: &str) -> Result {
    let retention = ("retention.ms", "3600000");
    let topic = Topic::create(id, 1, &[retention]).await?;
    let topic_id = topic.describe().await?.topic_id();
    topic.produce(&[], 0..100).await?;
    broker(action)?;
    topic.check(&topic.read(UNCOMMITTED, 100).await?, 0..100)?;
    same(topic.describe().await?.topic_id(), topic_id)?;
    topic.check_config(retention).await?;
    topic.produce(&[], 100..101).await
}
