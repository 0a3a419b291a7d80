//! `sordini metadata recover` on the directories of real nodes.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use crate::common::{
    nodes::{BROKER, Nodes, brokers, have_voters_caught_up},
    roaming::{Producer, Reader, are_in_sync},
};

const LOG: &str = "__cluster_metadata-0";

/// Only a backup is left of the metadata, and it is older than a topic and some records.
#[test]
fn three_voters_go_on_from_a_backup_and_keep_all_records() {
    let mut cluster = Nodes::new();
    cluster.start_all();
    cluster.until("three brokers serve", 1, |client| brokers(client) == [1, 2, 3]);
    cluster.client(1).create_topic_replicated("three", &[1, 2, 3], &[]);
    cluster.client(1).create_topic_on("one", &[2]);
    let mut producers = ["three", "one"].map(|it| Producer::new(&cluster.bootstrap(), it));
    producers.iter_mut().for_each(Producer::write);
    let backup = back_up(&cluster, 2);
    cluster.client(1).create_topic_on("later", &[1]);
    Producer::new(&cluster.bootstrap(), "later").write();
    producers.iter_mut().for_each(Producer::write);
    let from = ["--from", backup.to_str().unwrap()];
    assert!(recover(&cluster, 1, &from).unwrap_err().contains("Stop node 1 first"));
    cluster.ids().for_each(|id| cluster.kill(id));

    // A node with a newer source refuses the backup's token.
    fs::remove_dir_all(folder(&cluster, 3)).unwrap();
    let token = token_in(&recover(&cluster, 3, &from).unwrap());
    let confirmed = [&from[..], &["--confirm", &token]].concat();
    let before = [files(&backup), files(&folder(&cluster, 1))];
    let why = recover(&cluster, 1, &confirmed).unwrap_err();
    assert!(why.contains("Nothing has been changed"), "{why}");
    let said = recover(&cluster, 1, &from).unwrap();
    let newest = format!("The newest source is {}.", folder(&cluster, 1).display());
    assert!(said.contains(&newest), "{said}");
    assert!(before == [files(&backup), files(&folder(&cluster, 1))]);

    for id in [1, 2] {
        fs::remove_dir_all(folder(&cluster, id)).unwrap();
    }
    let said = recover(&cluster, 1, &from).unwrap();
    assert!(said.contains("keep: later-0"), "{said}");
    for id in cluster.ids() {
        recover(&cluster, id, &confirmed).unwrap();
    }
    cluster.start_all();
    cluster.until("three brokers serve", 1, |client| brokers(client) == [1, 2, 3]);
    cluster.until("all replicas are in sync", 1, are_in_sync);
    producers.iter_mut().for_each(Producer::write);
    for topic in ["three", "one"] {
        let mut reader = Reader::new(&cluster.bootstrap(), topic);
        reader.read_all(3);
        assert_eq!(reader.read, ["0", "1", "2"], "{topic}");
    }
    assert!(has_stray(&cluster, 1, "later-0"));
}

/// A backup was put in the place of the folder, and the node has gone on from it.
#[test]
fn the_operator_chooses_between_two_histories_and_no_recovery_repeats_the_epochs_of_another() {
    let mut cluster = Nodes::new();
    let alone = format!("controller.quorum.voters=1@{}", cluster.addresses(1)[1]);
    let recover = |cluster: &Nodes, arguments: &[&str]| recover_with(cluster, 1, &alone, arguments);
    cluster.start_but(1, &[&alone]);
    cluster.create("early", 1);
    let backup = back_up(&cluster, 1);
    cluster.client(1).create_topic("later", 50);
    cluster.stop(1);
    let real = cluster.home(1).join("real");
    fs::rename(folder(&cluster, 1), &real).unwrap();
    fs::rename(backup, folder(&cluster, 1)).unwrap();
    cluster.start_but(1, &[&alone]);
    cluster.create("other", 1);
    cluster.stop(1);

    let real = real.to_str().unwrap();
    let why = recover(&cluster, &["--from", real]).unwrap_err();
    assert!(why.contains("The sources have two histories"), "{why}");
    let chosen = ["--from", real, "--source", real];
    let said = recover(&cluster, &chosen).unwrap();
    assert!(said.contains("deleted or are lost: other"), "{said}");
    recover(&cluster, &[&chosen[..], &["--confirm", &token_in(&said)]].concat()).unwrap();

    let why = recover(&cluster, &chosen).unwrap_err();
    assert!(why.contains("Give a higher --round"), "{why}");
    let again = recover(&cluster, &[&chosen[..], &["--round", "2"]].concat()).unwrap();
    assert_ne!(token_in(&again), token_in(&said));
}

/// One voter is left, with an old folder. It goes on alone, and the broker has been running all the time.
#[test]
fn a_running_broker_keeps_the_logs_that_a_recovered_voter_does_not_know() {
    let mut cluster = Nodes::new();
    cluster.has_broker_alone = true;
    cluster.start_all();
    cluster.start(BROKER);
    let bootstrap = [(BROKER, cluster.addresses(BROKER)[0])].into();
    cluster.until("the broker serves", BROKER, |client| brokers(client) == [BROKER]);
    cluster.until("the voters have caught up", BROKER, have_voters_caught_up);
    cluster.client(BROKER).create_topic_on("early", &[BROKER]);
    let mut producer = Producer::new(&bootstrap, "early");
    producer.write();
    cluster.until("the voters have caught up", BROKER, have_voters_caught_up);
    cluster.kill(1);
    cluster.client(BROKER).create_topic_on("later", &[BROKER]);
    Producer::new(&bootstrap, "later").write();
    [2, 3].into_iter().for_each(|id| cluster.kill(id));

    let why = recover(&cluster, 1, &["--voters", "1"]).unwrap_err();
    assert!(why.contains("This quorum is static"), "{why}");
    let alone = format!("controller.quorum.voters=1@{}", cluster.addresses(1)[1]);
    let token = token_in(&recover_with(&cluster, 1, &alone, &[]).unwrap());
    let confirmed = ["--confirm", &token];
    let before = files(&folder(&cluster, 1));
    recover_with(&cluster, 1, &alone, &confirmed).unwrap();
    // As after a crash before the last step.
    let kept = strays(&cluster, 1, LOG).pop().unwrap();
    let marker = cluster.home(1).join("data/.sordini_recovering");
    fs::write(marker, kept.file_name().unwrap().to_str().unwrap()).unwrap();
    cluster.start_but(1, &[&alone]);
    assert_ne!(cluster.ended(1), 0);
    recover_with(&cluster, 1, &alone, &confirmed).unwrap();
    assert!(files(&kept) == before);

    cluster.start_but(1, &[&alone]);
    cluster.until("the unknown log is kept", BROKER, |_| has_stray(&cluster, BROKER, "later-0"));
    producer.write();
    cluster.client(BROKER).create_topic_on("new", &[BROKER]);
    let mut reader = Reader::new(&bootstrap, "early");
    reader.read_all(2);
    assert_eq!(reader.read, ["0", "1"]);
}

/// Only node 1 has kept its metadata, and all three voters go on from that. None may run.
pub(crate) fn recover_from_first_node(cluster: &Nodes) {
    let backup = back_up(cluster, 1);
    cluster.ids().for_each(|id| fs::remove_dir_all(folder(cluster, id)).unwrap());
    let from = ["--from", backup.to_str().unwrap()];
    let token = token_in(&recover(cluster, 1, &from).unwrap());
    for id in cluster.ids() {
        recover(cluster, id, &[&from[..], &["--confirm", &token]].concat()).unwrap();
    }
}

/// What the command prints if it succeeds, or else why it has failed.
fn recover(cluster: &Nodes, id: i32, arguments: &[&str]) -> Result<String, String> {
    recover_with(cluster, id, &cluster.quorum(true), arguments)
}

fn recover_with(
    cluster: &Nodes,
    id: i32,
    voters: &str,
    arguments: &[&str],
) -> Result<String, String> {
    let file = cluster.home(id).join("server.properties");
    let settings = format!(
        "node.id={id}\nprocess.roles=controller\nlisteners=CONTROLLER://{}\ncontroller.listener.names=CONTROLLER\n{voters}\nlog.dirs={}\n",
        cluster.addresses(id)[1],
        cluster.home(id).join("data").display()
    );
    fs::write(&file, settings).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_sordini"));
    command.args(["metadata", "recover", "--config"]).arg(file);
    let ended = command.args(arguments).output().unwrap();
    let said = String::from_utf8([ended.stdout, ended.stderr].concat()).unwrap();
    if ended.status.success() { Ok(said) } else { Err(said) }
}

fn token_in(said: &str) -> String {
    said.rsplit_once("--confirm ").unwrap().1.trim().to_owned()
}

fn folder(cluster: &Nodes, id: i32) -> PathBuf {
    cluster.home(id).join("data").join(LOG)
}

/// As the manual says: the folder of a running node, without its journal.
fn back_up(cluster: &Nodes, id: i32) -> PathBuf {
    let backup = cluster.home(id).join("backup");
    fs::create_dir(&backup).unwrap();
    for (name, bytes) in files(&folder(cluster, id)) {
        if name != "raft.journal" {
            fs::write(backup.join(name), bytes).unwrap();
        }
    }
    backup
}

fn files(dir: &Path) -> BTreeMap<String, Vec<u8>> {
    let entries = fs::read_dir(dir).unwrap().flatten();
    let read = entries
        .filter_map(|it| Some((it.file_name().into_string().ok()?, fs::read(it.path()).ok()?)));
    read.collect()
}

fn strays(cluster: &Nodes, id: i32, log: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(cluster.home(id).join("data")).unwrap().flatten();
    let is_stray = |name: &str| name.starts_with(log) && name.ends_with("-stray");
    let strays = entries.filter(|it| is_stray(&it.file_name().to_string_lossy()));
    strays.map(|it| it.path()).collect()
}

fn has_stray(cluster: &Nodes, id: i32, log: &str) -> bool {
    !strays(cluster, id, log).is_empty()
}
