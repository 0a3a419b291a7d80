//! A scenario's topic, with the clients that use it. Every partition gets the same values.

use std::{
    collections::HashMap,
    env,
    ops::Range,
    sync::LazyLock,
    time::{Duration, Instant},
};

use confluent_kafka::{
    admin::{
        Admin, AdminClient, AdminClientConfig, NewTopic, TopicDescription,
        config_entry::ConfigSource,
    },
    common::{
        TopicPartition,
        config::{ConfigResource, config_resource::Type},
        serialization::{StringDeserializer, StringSerializer},
    },
    consumer::{Consumer as _, ConsumerConfig, ConsumerRecord, KafkaConsumer},
    producer::{KafkaProducer, Producer as _, ProducerConfig, ProducerRecord},
};

use crate::talk::{Result, TIMEOUT, eventually, same};

pub type Producer = KafkaProducer<String, String>;
pub type Consumer = KafkaConsumer<String, String>;
pub type Record = ConsumerRecord<String, String>;
pub type Setting<'a> = (&'a str, &'a str);

pub const COMMITTED: Setting<'_> = ("isolation.level", "read_committed");
pub const UNCOMMITTED: Setting<'_> = ("isolation.level", "read_uncommitted");
pub const POLL_TIMEOUT: Duration = Duration::from_millis(500);

pub static ADMIN: LazyLock<Box<dyn Admin>> = LazyLock::new(|| {
    let config = AdminClientConfig::new(&properties(&[]));
    config.and_then(AdminClient::create).expect("valid config")
});

pub struct Topic {
    name: String,
    partitions: Vec<TopicPartition>,
}

impl Topic {
    pub async fn create(name: &str, count: i32, configs: &[Setting<'_>]) -> Result<Topic> {
        let replicas = env::var("REPLICAS")?.parse::<i16>()?;
        let new =
            NewTopic::with_num_partitions_replication_factor(name, Some(count), Some(replicas));
        let new = new.set_configs(Some(configs.iter().map(owned).collect()));
        ADMIN.create_topics(&[new]).all().get().await?;
        let topic = Topic {
            name: name.to_owned(),
            partitions: (0..count).map(|it| TopicPartition::new(name, it)).collect(),
        };
        topic.describe().await?;
        Ok(topic)
    }

    pub async fn describe(&self) -> Result<TopicDescription> {
        let names = [self.name.clone()];
        eventually(async || {
            let result = ADMIN.describe_topics_with_topic_names(&names);
            let by_name = result.topic_name_values().ok_or("no topic names")?;
            Ok(by_name[&self.name].get().await?)
        })
        .await
    }

    /// Sends each offset as a value, and checks that the broker acknowledges it at that offset.
    pub async fn send(&self, producer: &Producer, offsets: Range<i64>) -> Result {
        let mut pending = Vec::new();
        for offset in offsets {
            for partition in &self.partitions {
                let (index, value) = (Some(partition.partition()), Some(offset.to_string()));
                let record =
                    ProducerRecord::with_partition_key(self.name.clone(), index, None, value)?;
                pending.push((producer.send(record).await?, offset));
            }
        }
        for (ack, offset) in pending {
            same(ack.get().await?.offset(), offset)?;
        }
        Ok(())
    }

    pub async fn produce(&self, settings: &[Setting<'_>], offsets: Range<i64>) -> Result {
        let producer = producer(settings)?;
        self.send(&producer, offsets).await?;
        Ok(producer.close().await?)
    }

    /// Waits until every partition ends at `end` for this isolation level, and returns all records.
    pub async fn read(&self, isolation: Setting<'_>, end: i64) -> Result<Vec<Record>> {
        let mut consumer = consumer(&[isolation])?;
        consumer.assign(self.partitions.clone()).await?;
        eventually(async || {
            let ends = consumer.end_offsets(&self.partitions).await?;
            self.partitions.iter().try_for_each(|it| same(ends[it], end))
        })
        .await?;
        let records = poll_to(&mut consumer, end).await?;
        consumer.close().await?;
        Ok(records)
    }

    /// Checks that each partition has exactly these offsets, in order, with the values of `send`.
    pub fn check(&self, records: &[Record], offsets: impl Iterator<Item = i64>) -> Result {
        let wanted: Vec<_> = offsets.map(|it| (it, Some(it.to_string()))).collect();
        for index in self.partitions.iter().map(TopicPartition::partition) {
            let own = records.iter().filter(|it| it.partition() == index);
            let got: Vec<_> = own.map(|it| (it.offset(), it.value().cloned())).collect();
            same(got.len(), wanted.len())?;
            same(&got, &wanted)?;
        }
        Ok(())
    }

    pub async fn check_config(&self, (key, value): Setting<'_>) -> Result {
        let resources = [ConfigResource::new(Type::Topic, self.name.clone())];
        let configs = ADMIN.describe_configs(&resources).all().get().await?;
        let entry = configs[&resources[0]].get(key).ok_or("no such config")?;
        same(entry.value(), Some(value))?;
        same(entry.source(), ConfigSource::DynamicTopicConfig)
    }
}

pub fn producer(settings: &[Setting<'_>]) -> Result<Producer> {
    let config = ProducerConfig::new(&properties(settings))?;
    let strings = StringSerializer::new;
    Ok(Producer::new(config, strings(), strings())?)
}

pub fn consumer(settings: &[Setting<'_>]) -> Result<Consumer> {
    let mut all = vec![
        ("group.protocol", "consumer"),
        ("auto.offset.reset", "earliest"),
        ("enable.auto.commit", "false"),
    ];
    all.extend_from_slice(settings);
    let config = ConsumerConfig::new(&properties(&all))?;
    let strings = StringDeserializer::new;
    Ok(Consumer::new(config, strings(), strings())?)
}

/// Polls at least once, and until the consumer has reached `end` in each of its partitions.
pub async fn poll_to(consumer: &mut Consumer, end: i64) -> Result<Vec<Record>> {
    let start = Instant::now();
    let mut records: Vec<Record> = Vec::new();
    while start.elapsed() < TIMEOUT {
        records.extend(consumer.poll(POLL_TIMEOUT).await?);
        let mut positions = Vec::new();
        for partition in consumer.assignment() {
            positions.push(consumer.position(&partition).await?);
        }
        if Some(end) <= positions.into_iter().min() {
            return Ok(records);
        }
    }
    Err(format!("offset {end} not reached after {} records", records.len()).into())
}

fn properties(settings: &[Setting<'_>]) -> HashMap<String, String> {
    let servers = env::var("BOOTSTRAP").expect("the runner sets BOOTSTRAP");
    let bootstrap = ("bootstrap.servers".to_owned(), servers);
    settings.iter().map(owned).chain([bootstrap]).collect()
}

fn owned(&(key, value): &Setting<'_>) -> (String, String) {
    (key.to_owned(), value.to_owned())
}
