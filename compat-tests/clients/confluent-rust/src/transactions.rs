//! The scenarios with transactions. Each commit or abort marker takes one offset.

use confluent_kafka::{common::Error, producer::Producer as _};

use crate::talk::{Result, same};
use crate::topic::{COMMITTED, Producer, Topic, UNCOMMITTED, producer};

pub async fn commit(id: &str) -> Result {
    let topic = Topic::create(id, 3, &[]).await?;
    let producer = begin(id).await?;
    topic.send(&producer, 0..10).await?;
    same(topic.read(COMMITTED, 0).await?.len(), 0)?;
    topic.check(&topic.read(UNCOMMITTED, 10).await?, 0..10)?;
    producer.commit_transaction().await?;
    topic.check(&topic.read(COMMITTED, 11).await?, 0..10)?;
    topic.check(&topic.read(UNCOMMITTED, 11).await?, 0..10)?;
    Ok(producer.close().await?)
}

pub async fn abort(id: &str) -> Result {
    let topic = Topic::create(id, 3, &[]).await?;
    let producer = begin(id).await?;
    topic.send(&producer, 0..10).await?;
    producer.abort_transaction().await?;
    same(topic.read(COMMITTED, 11).await?.len(), 0)?;
    topic.check(&topic.read(UNCOMMITTED, 11).await?, 0..10)?;
    producer.begin_transaction()?;
    topic.send(&producer, 11..16).await?;
    producer.commit_transaction().await?;
    topic.check(&topic.read(COMMITTED, 17).await?, 11..16)?;
    topic.check(&topic.read(UNCOMMITTED, 17).await?, (0..10).chain(11..16))?;
    Ok(producer.close().await?)
}

pub async fn fencing(id: &str) -> Result {
    let topic = Topic::create(id, 3, &[]).await?;
    let first = begin(id).await?;
    topic.send(&first, 0..5).await?;
    let second = begin(id).await?;
    match first.commit_transaction().await {
        Err(Error::ProducerFenced(_)) => first.close().await?,
        other => return Err(format!("not fenced: {other:?}").into()),
    }
    topic.send(&second, 6..11).await?;
    second.commit_transaction().await?;
    topic.check(&topic.read(COMMITTED, 12).await?, 6..11)?;
    Ok(second.close().await?)
}

async fn begin(id: &str) -> Result<Producer> {
    let producer = producer(&[("transactional.id", id)])?;
    producer.init_transactions().await?;
    producer.begin_transaction()?;
    Ok(producer)
}
