//! An operator who reads the nodes' messages, and follows the manual.

use std::{collections::BTreeMap, fs, process::Command};

use controller::decisions::recovery::description::{
    DRY_RUN, DescribedReplica, LeaderlessPartition,
};
use kafka_protocol::messages::ElectLeadersRequest;

use crate::{
    case::Disk,
    cluster::{Cluster, Partition, SORDINI, eventually},
};

const FOLDER: &str = "__cluster_metadata-0";

/// What `sordini leader-election --dry-run` shows. `None` if no controller responds.
pub(crate) fn dry_run(cluster: &Cluster) -> Option<BTreeMap<Partition, LeaderlessPartition>> {
    let partitions = cluster.partitions();
    let known = |(topic, index, it): (String, _, _)| {
        Some((*partitions.iter().find(|it| **it == (&topic, index))?, it))
    };
    Some(dry_run_of_all(cluster)?.into_iter().filter_map(known).collect())
}

/// Includes the tiered topic and the internal ones.
fn dry_run_of_all(cluster: &Cluster) -> Option<Vec<(String, i32, LeaderlessPartition)>> {
    let request = ElectLeadersRequest::default()
        .with_election_type(DRY_RUN)
        .with_topic_partitions(None)
        .with_timeout_ms(1000);
    let response = cluster.client(cluster.started()[0])?.try_call(2, &request).ok()?;
    let all = LeaderlessPartition::all_in(&response)
        .map(|(topic, index, it)| (topic.to_owned(), index, it));
    (response.error_code == 0).then(|| all.collect())
}

/// Will the partition wait for as long as only these brokers run?
pub(crate) fn is_needed(waiting: &LeaderlessPartition, running: &[i32]) -> bool {
    let is_settled = |it: &DescribedReplica| match running.contains(&it.broker_id) {
        true if it.log.is_some() => !it.state.ends_with("away"),
        true => it.state.ends_with("log missing"),
        false => it.state.ends_with("away"),
    };
    !waiting.waits_for.ends_with("which is due") && waiting.replicas.iter().all(is_settled)
}

/// Elects the replica that gives up least, wherever a partition waits. Returns whether any did.
pub(crate) fn elect(cluster: &Cluster) -> bool {
    let waiting = eventually(|| dry_run(cluster).ok_or("there is no controller"));
    for ((topic, index), description) in &waiting {
        elect_best(cluster, topic, *index, description).expect("it is elected");
    }
    !waiting.is_empty()
}

/// The same for all other topics. Fails while a partition waits.
pub(crate) fn elect_others(cluster: &Cluster) -> Result<(), String> {
    let waiting = dry_run_of_all(cluster).ok_or("there is no controller")?;
    let running = cluster.started();
    for (topic, index, description) in waiting.iter().filter(|it| is_needed(&it.2, &running)) {
        // The metadata of remote segments is given up only for a broker that is gone for good.
        if elect_best(cluster, topic, *index, description)
            .is_err_and(|it| it.contains("unregister"))
        {
            let address = cluster.nodes.addresses(running[0])[0];
            for id in cluster.case.ids().filter(|id| !running.contains(id)) {
                sordini(&format!("cluster unregister --bootstrap-server {address} --id {id}"))?;
            }
        }
    }
    waiting.is_empty().ok_or(format!("{waiting:?}"))
}

fn elect_best(
    cluster: &Cluster,
    topic: &str,
    index: i32,
    description: &LeaderlessPartition,
) -> Result<String, String> {
    let choices =
        description.replicas.iter().filter_map(|it| Some((it.log?.given_up, it.broker_id)));
    let (_, id) = choices.min().ok_or(format!("no choice: {description:?}"))?;
    leader_election(
        cluster,
        &format!("--election-type unclean --topic {topic} --partition {index} --replica {id}"),
    )
}

pub(crate) fn leader_election(cluster: &Cluster, arguments: &str) -> Result<String, String> {
    let address = cluster.nodes.addresses(cluster.started()[0])[0];
    sordini(&format!("leader-election --bootstrap-server {address} {arguments}"))
}

/// Follows docs/recovery.md as soon as a node's log names it. A node that never returns is replaced.
pub(crate) fn recover(cluster: &mut Cluster) {
    let started = cluster.started();
    let is_named = || started.iter().any(|id| cluster.has_logged(*id, "docs/recovery.md"));
    eventually(|| is_named().ok_or("no message names the next step"));
    started.into_iter().for_each(|id| cluster.kill(id));

    let case = cluster.case.clone();
    let mut with_metadata = Vec::from_iter(
        case.ids().filter(|id| !matches!(case.disk(*id), Disk::Empty | Disk::Never)),
    );
    // Of two histories, the operator wants the one that was not restored.
    with_metadata.sort_by_key(|id| {
        (
            case.disk(*id) == Disk::Backup || case.behind == Some(*id),
            matches!(case.disk(*id), Disk::Snapshot | Disk::Stopped),
        )
    });
    let (own, source) = (cluster.data(with_metadata[0]), cluster.nodes.home(1).join("source"));
    let copied = Command::new("cp").arg("-a").arg(own.join(FOLDER)).arg(&source).status();
    assert!(copied.expect("cp runs").success());
    let cluster_id = storage::directory::cluster_id(&*storage::disk::real(), &own)
        .expect("it is read")
        .expect("it has one");

    for id in case.ids() {
        let config = config(cluster, id, "");
        sordini(&format!(
            "storage format --config {config} --cluster-id {cluster_id} --ignore-formatted"
        ))
        .expect("it is formatted");
        let recover =
            format!("metadata recover --config {config} --from {0} --source {0}", source.display());
        let plan = sordini(&recover).expect("a plan");
        let token =
            plan.split_once("--confirm ").and_then(|(_, rest)| rest.split_whitespace().next());
        sordini(&format!("{recover} --confirm {}", token.expect("a token")))
            .expect("it is recovered");
    }
    case.ids().for_each(|id| cluster.start(id));
}

/// Writes a node's `server.properties`, and returns its path.
pub(crate) fn config(cluster: &Cluster, id: i32, more: &str) -> String {
    let (path, [clients, controllers]) =
        (cluster.nodes.home(id).join("server.properties"), cluster.nodes.addresses(id));
    let text = format!(
        "node.id={id}\nprocess.roles=broker,controller\nlisteners=PLAINTEXT://{clients},CONTROLLER://{controllers}\n\
         controller.listener.names=CONTROLLER\nlog.dirs={}\n{}\n{more}",
        cluster.data(id).display(),
        cluster.voters()
    );
    fs::write(&path, text).expect("it is written");
    path.display().to_string()
}

/// Runs a tool, and returns all that it prints.
pub(crate) fn sordini(arguments: &str) -> Result<String, String> {
    let output =
        Command::new(&*SORDINI).env_clear().args(arguments.split(' ')).output().expect("it runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() { Ok(text) } else { Err(text) }
}
