//! The scenarios of the admin client.

use crate::talk::{Result, eventually, same};
use crate::topic::{ADMIN, Topic, UNCOMMITTED};

pub async fn cluster() -> Result {
    let cluster = ADMIN.describe_cluster();
    let nodes = cluster.nodes().get().await?;
    same(nodes.iter().map(|it| it.id()).collect(), vec![1])?;
    let address = format!("{}:{}", nodes[0].host(), nodes[0].port());
    same(address, std::env::var("BOOTSTRAP")?)?;
    same(cluster.controller().get().await?.map(|it| it.id()), Some(1))?;
    same(cluster.cluster_id().get().await?.len(), 22)
}

pub async fn create_topic(id: &str) -> Result {
    let retention = ("retention.ms", "3600000");
    let policy = ("cleanup.policy", "compact,delete");
    let topic = Topic::create(id, 3, &[retention, policy]).await?;
    same(topic.describe().await?.partitions().len(), 3)?;
    topic.check_config(retention).await?;
    topic.check_config(policy).await
}

pub async fn delete_topic(id: &str) -> Result {
    let old = Topic::create(id, 1, &[]).await?;
    old.produce(&[], 0..10).await?;
    let old_id = old.describe().await?.topic_id();
    let deletion = ADMIN.delete_topics_with_string_slice(&[id.to_owned()]);
    deletion.all().get().await?;
    eventually(async || same(ADMIN.list_topics().names().get().await?.contains(id), false)).await?;
    let new = Topic::create(id, 1, &[]).await?;
    same(new.describe().await?.topic_id() == old_id, false)?;
    same(new.read(UNCOMMITTED, 0).await?.len(), 0)
}
