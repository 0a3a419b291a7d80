//! Reads partition 0 of a topic with rskafka, and reports like the `read` command of the campaign's clients.
//!
//! The arguments are the broker's address, the topic, and the offset of the first record that is not reported.

use std::{env, error::Error, sync::Arc};

use futures_util::StreamExt;
use rskafka::client::{
    ClientBuilder,
    consumer::{StartOffset, StreamConsumerBuilder},
    partition::UnknownTopicHandling,
};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments = Vec::from_iter(env::args().skip(1));
    let [address, topic, end] = &arguments[..] else {
        return Err("usage: rskafka-reader ADDRESS TOPIC END".into());
    };
    let end: i64 = end.parse()?;
    let client = ClientBuilder::new(vec![address.clone()]).build().await?;
    let partition = client.partition_client(topic, 0, UnknownTopicHandling::Retry).await?;
    let mut records =
        StreamConsumerBuilder::new(Arc::new(partition), StartOffset::Earliest).build();
    while let Some(next) = records.next().await {
        let (found, _high_watermark) = next?;
        if end <= found.offset {
            println!("done");
            break;
        }
        let value = found.record.value.unwrap_or_default();
        println!("read {} {}", found.offset, String::from_utf8_lossy(&value));
    }
    Ok(())
}
