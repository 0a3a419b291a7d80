//! The web console on a tiered topic.

use std::{fs, net::SocketAddr};

use tiered::metadata::TOPIC as METADATA_TOPIC;

use super::cluster::Cluster;
use crate::{
    common::http::Http,
    console::{records::follow, until_shown},
    tools::run,
};

fn start() -> (Cluster, Http) {
    let mut cluster = Cluster::new(1, &[]);
    // No other test uses the node's host.
    let address = SocketAddr::new(cluster.bootstrap()[&1].ip(), 9480);
    (cluster.settings).push(format!("sordini.console.listener={address}"));
    let console = Http::new(address).with("Sec-Fetch-Site", "same-origin");
    (cluster.started(), console)
}

#[test]
fn a_search_finds_a_record_in_the_bucket_from_either_end() {
    let (cluster, console) = start();
    cluster.create_offloaded(3);
    for from in ["newest", "oldest"] {
        let target = format!("/topic/records?name=t&from={from}&filter=%22t-0+8+%22");
        until_shown(&console, &target, "offset 7 of t-0");
    }
}

#[test]
fn an_export_and_the_tool_have_the_records_of_the_bucket_and_a_tail_follows() {
    let (cluster, console) = start();
    let mut partition = cluster.create_offloaded(3);
    let export = console.get("/topic/records/export?name=t&from=oldest").body;
    let lines = Vec::from_iter(export.lines().filter(|it| it.starts_with('{')));
    assert_eq!(lines.len(), partition.records.len(), "{export}");
    let server = cluster.bootstrap()[&1];
    for (options, skipped) in [
        (String::new(), 0),
        (format!("--from @{}", partition.time_of(3)), 3),
        (format!("--tail {}", lines.len() - 1), 1),
    ] {
        let command = format!("consume -b {server} --topic t --json --to-end {options}");
        let (out, err, _) = run(&Vec::from_iter(command.split_whitespace()), "");
        assert_eq!(Vec::from_iter(out.lines()), lines[skipped..], "{options}: {err}");
    }
    let mut until_sent = follow(&console, "/topic/records?name=t&from=tail");
    cluster.offload(&mut partition, 1);
    until_sent(&format!("<code>{} ", partition.records[lines.len()].1));
}

#[test]
fn the_newest_records_are_shown_while_the_bucket_is_away() {
    let (cluster, console) = start();
    cluster.create_offloaded(2);
    fs::rename(cluster.bucket.path(), cluster.nodes.home(1).join("away")).unwrap();
    for part in ["t-0 13 ", "Records of t-0 are missing here"] {
        until_shown(&console, "/topic/records?name=t", part);
    }
}

#[test]
fn nothing_is_deleted_from_the_metadata_topic() {
    let (cluster, console) = start();
    cluster.create_offloaded(1);
    for action in ["/change/delete-topic", "/change/delete-records"] {
        let response = console.submit(action, &format!("topic={METADATA_TOPIC}"));
        assert_eq!(response.status, 400, "{action}");
        assert!(response.text().contains("their own state"), "{action}");
    }
}
