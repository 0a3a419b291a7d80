//! The scenarios with groups. This client has only `group.protocol=consumer`.

use std::time::Instant;

use confluent_kafka::{
    common::GroupType,
    consumer::{Consumer as _, SubscriptionPattern},
};

use crate::talk::{Result, TIMEOUT, broker, same};
use crate::topic::{ADMIN, Consumer, POLL_TIMEOUT, Topic, consumer, poll_to};

pub async fn consume(id: &str) -> Result {
    let topic = Topic::create(id, 1, &[]).await?;
    topic.produce(&[], 0..100).await?;
    let mut first = join(id).await?;
    topic.check(&poll_to(&mut first, 100).await?, 0..100)?;
    first.commit_sync().await?;
    first.close().await?;
    broker("restart")?;
    topic.produce(&[], 100..150).await?;
    let mut second = join(id).await?;
    topic.check(&poll_to(&mut second, 150).await?, 100..150)?;
    Ok(second.close().await?)
}

pub async fn consumer_protocol(id: &str) -> Result {
    let topic = Topic::create(id, 4, &[]).await?;
    let (mut first, mut second) = (join(id).await?, join(id).await?);
    await_assignment(&mut [&mut first, &mut second], 2).await?;
    topic.produce(&[], 0..25).await?;
    let mut records = poll_to(&mut first, 25).await?;
    records.extend(poll_to(&mut second, 25).await?);
    topic.check(&records, 0..25)?;
    second.commit_sync().await?;
    second.close().await?;
    await_assignment(&mut [&mut first], 4).await?;
    topic.produce(&[], 25..50).await?;
    topic.check(&poll_to(&mut first, 50).await?, 25..50)?;
    first.close().await?;
    subscribe_by_pattern(&format!("{id}-pattern")).await
}

async fn subscribe_by_pattern(id: &str) -> Result {
    Topic::create(&format!("{id}-a"), 2, &[]).await?;
    let mut member = consumer(&[("group.id", id)])?;
    let pattern = SubscriptionPattern::new(format!("{id}-.*"));
    member.subscribe_with_pattern(pattern).await?;
    await_assignment(&mut [&mut member], 2).await?;
    Topic::create(&format!("{id}-b"), 3, &[]).await?;
    await_assignment(&mut [&mut member], 5).await?;
    let result = ADMIN.describe_consumer_groups(&[id.to_owned()]);
    let groups = result.all().get().await?;
    same(groups[id].r#type(), GroupType::Consumer)?;
    same(groups[id].partition_assignor(), "uniform")?;
    Ok(member.close().await?)
}

async fn join(id: &str) -> Result<Consumer> {
    let mut member = consumer(&[("group.id", id), ("group.remote.assignor", "range")])?;
    member.subscribe_with_topics(vec![id.to_owned()]).await?;
    Ok(member)
}

/// Polls until each member has `count` partitions. No record may arrive meanwhile.
async fn await_assignment(members: &mut [&mut Consumer], count: usize) -> Result {
    let start = Instant::now();
    loop {
        let mut counts = Vec::new();
        for member in members.iter_mut() {
            same(member.poll(POLL_TIMEOUT).await?.count(), 0)?;
            counts.push(member.assignment().len());
        }
        let result = same(counts, vec![count; members.len()]);
        if result.is_ok() || TIMEOUT < start.elapsed() {
            return result;
        }
    }
}
