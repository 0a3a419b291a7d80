//! Brokers inside another program, as `docs/embedding.md` starts them.

use kafka_protocol::messages::MetadataRequest;
use protocol::{batch::BatchBuilder, compression::Compression};
use sordini::{Config, Running};
use tempfile::TempDir;

use crate::common::Client;

#[tokio::test(flavor = "multi_thread")]
async fn two_brokers_share_a_runtime_and_each_advertises_its_own_port() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let mut brokers = Vec::new();
    for dir in &dirs {
        brokers.push(start(dir).await);
    }
    // The second broker is used after the first has stopped.
    for broker in brokers {
        let address = broker.address("PLAINTEXT").expect("it is bound");
        let mut client = Client::connect(address);
        client.create_topic("orders", 1);
        let metadata = client.call(12, &MetadataRequest::default());
        let advertised = metadata.brokers.iter().map(|it| format!("{}:{}", it.host, it.port));
        assert_eq!(advertised.collect::<Vec<_>>(), [address.to_string()]);
        broker.stop().await;
    }
}

/// The broker checks a batch of this size outside of its tasks, and tokio can move tasks only between several threads.
#[tokio::test]
async fn a_runtime_of_one_thread_takes_a_large_compressed_batch() {
    let dir = tempfile::tempdir().expect("a directory");
    let broker = start(&dir).await;
    let address = broker.address("PLAINTEXT").expect("it is bound");
    let mut batch = BatchBuilder::new().compression(Compression::Zstd, None);
    for _ in 0..20 {
        batch.push(1_700_000_000_000, None, Some(&[0; 1 << 19]), &[]);
    }
    let batch = batch.build().expect("a batch").bytes().clone();
    let produced = tokio::task::spawn_blocking(move || {
        let mut client = Client::connect(address);
        client.create_topic("orders", 1);
        client.produce("orders", 0, batch)
    });
    let response = produced.await.expect("a response");
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    broker.stop().await;
}

async fn start(dir: &TempDir) -> Running {
    let config = Config::single_node(&[
        ("log.dirs", &dir.path().to_string_lossy()),
        ("listeners", "PLAINTEXT://127.0.0.1:0"),
        ("sordini.metrics.listener", ""),
    ]);
    let broker = sordini::start(config.expect("a valid configuration")).await;
    broker.expect("the broker starts")
}
