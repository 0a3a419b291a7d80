//! Brokers inside another program, as `docs/embedding.md` starts them.

use kafka_protocol::messages::MetadataRequest;
use sordini::Config;

use crate::common::Client;

#[tokio::test(flavor = "multi_thread")]
async fn two_brokers_share_a_runtime_and_each_advertises_its_own_port() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let mut brokers = Vec::new();
    for dir in &dirs {
        let config = Config::single_node(&[
            ("log.dirs", &dir.path().to_string_lossy()),
            ("listeners", "PLAINTEXT://127.0.0.1:0"),
            ("sordini.metrics.listener", ""),
        ]);
        let broker = sordini::start(config.expect("a valid configuration")).await;
        brokers.push(broker.expect("the broker starts"));
    }
    // The second broker is used after the first has stopped.
    for broker in brokers {
        let address = broker.address("PLAINTEXT").expect("it is bound");
        let mut client = Client::connect(address);
        client.create_topic("orders", 1);
        let metadata = client.call(12, &MetadataRequest::default());
        let advertised = metadata
            .brokers
            .iter()
            .map(|it| format!("{}:{}", it.host, it.port));
        assert_eq!(advertised.collect::<Vec<_>>(), [address.to_string()]);
        broker.stop().await;
    }
}
