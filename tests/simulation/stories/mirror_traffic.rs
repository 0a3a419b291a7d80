//! The rate at which a mirror copies over a slow link, and under a quota.

use std::{ops::Range, time::Duration};

use client::mirrors::{CreateMirror, DescribeMirror, StartMirror};
use serde_json::json;
use simulator::{Link, now, pause};

use super::{check_within, simulate};
use crate::{
    common::{
        Client, batch,
        nodes::brokers,
        quotas::limit,
        wait::{until, until_equal, until_ok},
    },
    node::{Node, Roles, Site},
};

const BATCH_SIZE: usize = 20_000;

/// Two clusters of one node each, 60 ms apart. The source has the topic `t`, with two partitions.
struct ClusterPair {
    _nodes: [Node; 2],
    source: Client,
    destination: Client,
}

impl ClusterPair {
    fn start() -> Self {
        let sites = [Site::East, Site::West];
        let nodes = sites.map(|site| {
            let mut node = Node::new(site, 1, Roles::combined(&[1]), 1);
            // The records of `batch` are years old.
            node.settings.extend(
                ["log.retention.ms=-1", "offsets.topic.num.partitions=1"].map(str::to_owned),
            );
            node.start();
            simulator::set_link(
                site.host(1),
                site.other().host(1),
                Link::Delay(Duration::from_millis(30)),
            );
            node
        });
        let [mut source, destination] = sites.map(|site| {
            let mut client = until_ok(|| Client::try_connect(site.address(1)));
            until_equal(|| brokers(&mut client), vec![1]);
            client
        });
        source.create_topic("t", 2);
        Self { _nodes: nodes, source, destination }
    }

    fn write(&mut self, index: i32, size: usize, offsets: Range<i64>) {
        for offset in offsets {
            let response = self.source.produce("t", index, batch(&[&"x".repeat(size)]));
            assert_eq!(response.responses[0].partition_responses[0].base_offset, offset);
        }
    }

    fn start_mirror(&mut self) {
        let connection =
            [("bootstrap.servers".to_owned(), Site::East.address(1).to_string())].into();
        self.destination.own_call(CreateMirror { mirror: "m".to_owned(), connection }).unwrap();
        let start: StartMirror =
            serde_json::from_value(json!({ "mirror": "m", "topics": "t" })).unwrap();
        self.destination.own_call(start).unwrap();
    }

    /// The end of the copy's first partition.
    fn copied(&mut self) -> Option<i64> {
        let described =
            self.destination.own_call(DescribeMirror { mirror: "m".to_owned() }).ok()?;
        described.partitions.first()?.end_offset
    }
}

fn set_bandwidth(bytes_per_second: u32) {
    simulator::set_bandwidth(Site::East.host(1), Site::West.host(1), Some(bytes_per_second));
}

#[test]
fn a_mirror_gets_most_of_a_slow_link_also_for_a_batch_that_outlasts_its_timeout() {
    simulate(|| {
        let mut pair = ClusterPair::start();
        pair.write(0, BATCH_SIZE, 0..250);
        set_bandwidth(100_000);
        // The link needs 50 s for the records.
        check_within(Duration::from_secs(62), || {
            pair.start_mirror();
            until_equal(|| pair.copied(), Some(250));
        });

        set_bandwidth(20_000);
        pair.write(0, 900_000, 250..251);
        check_within(Duration::from_secs(60), || until_equal(|| pair.copied(), Some(251)));
    });
}

#[test]
fn a_mirror_gets_most_of_a_quota_that_a_busy_partition_shares() {
    simulate(|| {
        let mut pair = ClusterPair::start();
        pair.write(0, BATCH_SIZE, 0..300);
        limit(
            &mut pair.source,
            &[("client-id", "sordini-mirror")],
            "consumer_byte_rate",
            100_000.0,
        );
        pair.start_mirror();
        // The busy partition takes about an eighth of the quota, and the rest needs 69 s for the records.
        let deadline = now() + Duration::from_secs(100);
        let mut busy_end = 0;
        until(|| {
            pair.write(1, 2_000, busy_end..busy_end + 1);
            busy_end += 1;
            pause(Duration::from_millis(100));
            let copied = pair.copied();
            assert!(now() < deadline, "{copied:?} of 300 batches are copied");
            copied == Some(300)
        });
    });
}
