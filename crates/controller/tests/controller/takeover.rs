//! The takeover of the logs of Apache Kafka's voters, and its revert. No Apache Kafka runs here: its voters are just down.

use std::{collections::BTreeMap, fs, ops::Range, path::Path};

use controller::{
    active::MetadataFetchResult,
    error::Error,
    quorum::{
        migration::revert::{RevertOutcome, revert},
        opening::{FoundMetadata, opening},
    },
};
use protocol::{
    batch::Batch,
    records::metadata::{BeginTransactionRecord, ConfigRecord, MetadataRecord},
};
use storage::{config::LogSettings, disk};

use crate::{
    common::{Cluster, identity, open},
    requests::{feature, leader_change, records},
};

const LOG: &str = "__cluster_metadata-0";

/// Values of the config `last`, each with its epoch.
type Log<'a> = &'a [(i32, &'a str)];

const COMMITTED: Log<'_> = &[(3, "first"), (3, "committed")];

#[tokio::test(flavor = "multi_thread")]
async fn the_newest_log_of_a_majority_is_taken_over_and_a_later_node_gives_up_its_own() {
    let mut cluster = Cluster::new(3);
    write_as_kafka(&cluster, 1, &[(3, "first")], 9);
    write_as_kafka(&cluster, 2, COMMITTED, 4);
    // Longer, and with records that no majority has had.
    write_as_kafka(&cluster, 3, &[(3, "first"), (3, "committed"), (3, "lost"), (3, "lost too")], 3);
    start(&mut cluster, &[1, 2]).await;
    let leader = cluster.active().await;
    assert!(1009 < cluster.image(leader).epoch);
    assert_eq!(cluster.image(leader).kraft_version(), 0);
    cluster.commit("last", "committed").await;

    cluster.start(3).await;
    cluster.decide(leader, "more", "1").await;
    cluster.commit("more", "1").await;
    cluster.assert_same().await;
    assert_eq!(cluster.decided(3, "last").as_deref(), Some("committed"));
    assert!(files(cluster.dir(3)).keys().any(|name| name.ends_with(".replaced")));
    cluster.kill(leader).await;
    cluster.decide(cluster.active().await, "more", "2").await;
    cluster.stop().await;
}

/// Node 2 takes over, node 1 accepts its offer, and node 3 gets the metadata from Raft. Each of them can be the next leader.
#[tokio::test(flavor = "multi_thread")]
async fn every_voter_can_serve_a_broker_of_apache_kafka_without_a_snapshot() {
    let mut cluster = Cluster::new(3);
    for id in cluster.ids() {
        write_as_kafka(&cluster, id, COMMITTED, 3);
    }
    // The offsets 4 to 43 have more than a megabyte, so the other voters do not get the whole log.
    append(cluster.dir(2), 2, 3, &vec![config(&"x".repeat(32_000)); 40]);
    append(cluster.dir(2), 2, 3, &[config("newest")]);
    start(&mut cluster, &[1, 2]).await;
    cluster.commit("last", "newest").await;
    cluster.start(3).await;
    cluster.commit("last", "newest").await;
    assert_serves_epoch_3(&cluster, 44..45);

    cluster.kill_all(&[1, 2, 3]).await;
    cluster.start_all().await;
    assert_serves_epoch_3(&cluster, 44..45);
    cluster.stop().await;
}

/// The log is above its retention limit, as that of most clusters is after a few weeks.
#[tokio::test(flavor = "multi_thread")]
async fn a_single_voter_can_serve_a_broker_of_apache_kafka_without_a_snapshot() {
    let mut cluster = Cluster::new(1);
    write_as_kafka(&cluster, 1, COMMITTED, 3);
    cluster.start_all().await;
    assert_serves_epoch_3(&cluster, 3..4);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_minority_waits_and_changes_nothing() {
    let mut cluster = Cluster::new(5);
    for id in cluster.ids() {
        write_as_kafka(&cluster, id, COMMITTED, 3);
    }
    let before = [1, 2].map(|id| files(cluster.dir(id)));
    let starting = [1, 2].map(|id| (id, cluster.begin_to_start(id)));
    for id in [1, 2] {
        cluster.wait_for_responses(id, 5).await;
    }
    assert_eq!([1, 2].map(|id| files(cluster.dir(id))), before);
    assert!(starting.iter().all(|(_, it)| !it.is_finished()));
    cluster.start(3).await;
    for (id, starting) in starting {
        cluster.started(id, starting).await;
    }
    cluster.decide(cluster.active().await, "more", "1").await;
    cluster.commit("last", "committed").await;
    cluster.stop().await;
}

/// Brokers may have fetched its records, so the log must go on behind them.
#[tokio::test(flavor = "multi_thread")]
async fn an_open_metadata_transaction_is_aborted() {
    let mut cluster = Cluster::new(3);
    for id in [1, 2] {
        write_as_kafka(&cluster, id, COMMITTED, 3);
    }
    let begin = MetadataRecord::BeginTransaction(BeginTransactionRecord { name: None });
    append(cluster.dir(2), 2, 3, &[begin, config("unfinished")]);
    start(&mut cluster, &[1, 2]).await;
    cluster.decide(cluster.active().await, "more", "1").await;
    cluster.commit("more", "1").await;
    cluster.commit("last", "committed").await;
    cluster.stop().await;
}

/// The winner has begun its epoch, but has not replicated its log. The other two continue without it.
#[tokio::test(flavor = "multi_thread")]
async fn a_take_over_that_broke_off_is_repeated_by_another_majority() {
    let mut cluster = Cluster::new(3);
    write_as_kafka(
        &cluster,
        1,
        &[(3, "first"), (3, "committed"), (3, "lost"), (1003, "lost")],
        1004,
    );
    write_as_kafka(&cluster, 2, COMMITTED, 1003);
    write_as_kafka(&cluster, 3, &[(3, "first")], 3);
    start(&mut cluster, &[2, 3]).await;
    cluster.decide(cluster.active().await, "more", "1").await;
    cluster.start(1).await;
    cluster.commit("more", "1").await;
    cluster.assert_same().await;
    assert_eq!(cluster.decided(1, "last").as_deref(), Some("committed"));
    cluster.stop().await;
}

/// The follower's journal has the last decision, and its metadata log has not. Apache Kafka would read only the log.
#[tokio::test(flavor = "multi_thread")]
async fn the_way_back_keeps_what_only_the_journal_had() {
    let mut cluster = Cluster::new(3);
    cluster.start_all().await;
    let leader = cluster.active().await;
    let [follower, behind] = cluster.others(leader);
    let is_running = back(&cluster, follower, 33);
    assert!(matches!(is_running, Err(Error::Storage(_))), "{is_running:?}");
    cluster.kill(behind).await;
    let segment = cluster.dir(follower).join(LOG).join(format!("{:020}.log", 0));
    let size = fs::metadata(&segment).unwrap().len();
    cluster.decide(leader, "last", "committed").await;
    let end = cluster.image(leader).offset + 1;
    cluster.kill_all(&[leader, follower]).await;
    fs::File::options().write(true).open(&segment).unwrap().set_len(size).unwrap();

    let too_old = back(&cluster, follower, 21).unwrap_err().to_string();
    assert!(too_old.contains("metadata.version 33"), "{too_old}");
    let reverted = back(&cluster, follower, 33).unwrap();
    assert!(
        matches!(reverted, RevertOutcome::Written { end_offset, .. } if end_offset == end),
        "{reverted:?}"
    );
    assert_eq!(opening(&*disk::real(), cluster.dir(follower)).unwrap(), FoundMetadata::Kafkas);
    assert_eq!(back(&cluster, follower, 33).unwrap(), RevertOutcome::Unchanged);
    back(&cluster, behind, 33).unwrap();

    // A take-over reads what Apache Kafka would.
    start(&mut cluster, &[follower, behind]).await;
    cluster.commit("last", "committed").await;
    cluster.decide(cluster.active().await, "more", "1").await;
    cluster.start(leader).await;
    cluster.commit("more", "1").await;
    cluster.assert_same().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_that_lacks_what_it_has_promised_does_not_go_back() {
    let mut cluster = Cluster::new(3);
    cluster.start_all().await;
    let [empty, _] = cluster.others(cluster.active().await);
    cluster.kill(empty).await;
    cluster.lose_disk(empty);
    cluster.starve(empty);
    cluster.start(empty).await;
    cluster.kill(empty).await;
    let why = back(&cluster, empty, 33).unwrap_err().to_string();
    assert!(why.contains("has not got all metadata"), "{why}");
    assert_eq!(opening(&*disk::real(), cluster.dir(empty)).unwrap(), FoundMetadata::Ours);
    cluster.stop().await;
}

/// Node 1 has slept through a second move, and still knows the journals that the others had before it.
#[tokio::test(flavor = "multi_thread")]
async fn the_journals_of_a_take_over_are_newer_than_all_before() {
    let mut cluster = Cluster::new(3);
    cluster.start_all().await;
    for id in [2, 3] {
        cluster.decide(cluster.active().await, "last", "1").await;
        cluster.commit("last", "1").await;
        cluster.kill(id).await;
        back(&cluster, id, 33).unwrap();
        cluster.start(id).await;
        let name = format!("with-{id}");
        cluster.decide(cluster.active().await, &name, "1").await;
        cluster.commit(&name, "1").await;
    }
    cluster.kill_all(&[1, 2, 3]).await;
    for id in [2, 3] {
        back(&cluster, id, 33).unwrap();
    }
    start(&mut cluster, &[2, 3]).await;
    cluster.decide(cluster.active().await, "last", "2").await;
    cluster.start(1).await;
    cluster.commit("last", "2").await;
    cluster.decide(cluster.active().await, "last", "3").await;
    cluster.commit("last", "3").await;
    cluster.stop().await;
}

async fn start(cluster: &mut Cluster, ids: &[i32]) {
    let starting: Vec<_> = ids.iter().map(|id| (*id, cluster.begin_to_start(*id))).collect();
    for (id, starting) in starting {
        cluster.started(id, starting).await;
    }
}

/// Checks what a Fetch needs from each node, if the broker lacks the last `offsets` of epoch 3 or has uncommitted records after them.
fn assert_serves_epoch_3(cluster: &Cluster, offsets: Range<i64>) {
    for id in cluster.running() {
        let controller = cluster.controller(id);
        let fetched = controller.fetch(offsets.start, usize::MAX, offsets.end);
        let MetadataFetchResult::Records(records) = fetched.unwrap() else {
            panic!("node {id} sends a snapshot");
        };
        let first = *Batch::split(records).unwrap()[0].header();
        assert_eq!((first.leader_epoch, first.base_offset), (3, offsets.start));
        assert!(controller.log_start_epoch().unwrap() <= Some(3), "node {id}");
        assert_eq!(controller.log().end_offset_for_epoch(3), (3, offsets.end));
    }
}

fn back(cluster: &Cluster, id: i32, metadata_version: i16) -> Result<RevertOutcome, Error> {
    revert(disk::real(), cluster.dir(id), &identity(id), metadata_version)
}

/// The files of a voter of a static quorum that has come to `epoch`.
fn write_as_kafka(cluster: &Cluster, id: i32, log: Log<'_>, epoch: i32) {
    let dir = cluster.dir(id);
    append(dir, id, 3, &[feature("metadata.version", 33)]);
    for (epoch, value) in log {
        append(dir, id, *epoch, &[config(value)]);
    }
    let voters: Vec<String> = cluster.ids().map(|id| format!(r#"{{"voterId":{id}}}"#)).collect();
    let state = format!(
        r#"{{"leaderId":-1,"leaderEpoch":{epoch},"currentVoters":[{}],"data_version":0}}"#,
        voters.join(",")
    );
    fs::write(dir.join(LOG).join("quorum-state"), state).unwrap();
}

fn append(dir: &Path, id: i32, epoch: i32, batch: &[MetadataRecord]) {
    let directory = open(disk::real(), dir, id);
    let log = directory.load_log(LOG, LogSettings::default(), 0).unwrap();
    if log.latest_epoch() != Some(epoch) {
        log.append(&leader_change(), epoch, 0).unwrap();
    }
    log.append(&records(batch), epoch, 0).unwrap();
    directory.close(-1).unwrap();
}

fn config(value: &str) -> MetadataRecord {
    const BROKER: i8 = 4;
    MetadataRecord::Config(ConfigRecord {
        resource_type: BROKER,
        resource_name: String::new(),
        name: "last".to_owned(),
        value: Some(value.to_owned()),
    })
}

/// The records, checkpoints, votes and journal in a node's metadata folder.
fn files(dir: &Path) -> BTreeMap<String, Vec<u8>> {
    let paths = fs::read_dir(dir.join(LOG)).unwrap().map(|it| it.unwrap().path());
    let named = paths.map(|path| (path.file_name().unwrap().to_str().unwrap().to_owned(), path));
    let counts = |name: &str| {
        [".log", ".checkpoint", ".replaced", "-state", ".journal"]
            .iter()
            .any(|it| name.ends_with(it))
    };
    named
        .filter(|(name, _)| counts(name))
        .map(|(name, path)| (name, fs::read(path).unwrap()))
        .collect()
}

/// Node 1 has fetched more than its log has, and node 2 has got a backup.
#[tokio::test(flavor = "multi_thread")]
async fn no_take_over_goes_below_what_a_node_has_seen_committed() {
    let mut cluster = Cluster::new(3);
    write_as_kafka(&cluster, 1, &[], 3);
    write_as_kafka(&cluster, 2, &[(3, "first")], 3);
    write_as_kafka(&cluster, 3, COMMITTED, 3);
    let seen = format!("{} 3 4\n", identity(1).cluster_id);
    fs::write(cluster.dir(1).join(".sordini_committed"), seen).unwrap();
    let before = files(cluster.dir(1));
    let starting = [1, 2].map(|id| (id, cluster.begin_to_start(id)));
    cluster.wait_for_responses(1, 20).await;
    assert_eq!(files(cluster.dir(1)), before);
    cluster.start(3).await;
    for (id, starting) in starting {
        cluster.started(id, starting).await;
    }
    cluster.commit("last", "committed").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn apache_kafka_can_read_the_quorum_state_of_one_of_several_voters_only_after_revert() {
    let mut cluster = Cluster::new(3);
    let state =
        |cluster: &Cluster, id| fs::read_to_string(cluster.dir(id).join(LOG).join("quorum-state"));
    cluster.start_alone(1).await;
    cluster.kill(1).await;
    assert!(state(&cluster, 1).is_err());
    cluster.start_all().await;
    cluster.decide(cluster.active().await, "last", "1").await;
    cluster.commit("last", "1").await;
    cluster.kill_all(&[1, 2, 3]).await;
    for id in cluster.ids() {
        let sealed = state(&cluster, id).unwrap();
        assert!(
            sealed.contains(r#""data_version":-1"#) && sealed.contains("migrate revert"),
            "{sealed}"
        );
    }
    back(&cluster, 1, 33).unwrap();
    let real = state(&cluster, 1).unwrap();
    assert!(real.contains(r#""data_version":0"#) && !real.contains("sordini"), "{real}");

    fs::remove_file(cluster.dir(2).join(LOG).join("raft.journal")).unwrap();
    let why = back(&cluster, 2, 33).unwrap_err().to_string();
    assert!(why.contains("(raft.journal) is missing"), "{why}");
}
