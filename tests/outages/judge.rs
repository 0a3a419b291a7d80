//! The rules for every outage.
//!
//! - A partition that serves has every acknowledged record of the disks that have returned. It also has those of a disk that returns
//!   later, unless no running node could have known of them. Then it gets them back.
//! - A partition serves by itself whenever the disks that have returned prove that nothing is missing.
//! - Otherwise a message names the next step. After that step, the partition serves all that the disks hold.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use crate::{
    bucket::Bucket,
    case::{Case, Disk},
    cluster::{Cluster, Partition, Program, eventually, is_synced},
    common::{fetch_request, values, wait::becomes_true},
    operator,
};

/// What an operator has had to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Step {
    None,
    Election,
    Recovery,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Outcome {
    pub(crate) step: Step,
    /// Until the last node returned, a partition has served without records of that node.
    pub(crate) has_served_early: bool,
}

/// `None` if the machine cannot run the case.
pub(crate) fn judge(case: &Case) -> Option<Outcome> {
    let bucket = tiered::IS_BUILT.then(|| Bucket::new(case.disks.len()));
    let mut cluster = Cluster::after(case, Program::Sordini, bucket)?;
    let mut has_served_early = false;
    let mut has_controller = false;
    for ids in returns(case) {
        ids.into_iter().for_each(|id| cluster.start(id));
        let running = cluster.started();
        has_controller = case.has_quorum(&running);
        if !has_controller {
            continue;
        }
        let Some(leaders) = settle(&cluster) else {
            has_controller = false;
            continue;
        };
        for partition in cluster.partitions() {
            let Some(leader) = leaders.get(&partition) else {
                assert!(
                    !case.is_proven(&running, is_synced(partition)),
                    "{partition:?} waits: {:?}",
                    operator::dry_run(&cluster)
                );
                continue;
            };
            if cluster.stored(*leader, partition) < most(&cluster, case.ids(), partition) {
                assert!(
                    case.is_misleading(&running),
                    "{partition:?} serves without records of the node that is away"
                );
                has_served_early = true;
            }
        }
    }

    let mut step = Step::None;
    if !has_controller {
        operator::recover(&mut cluster);
        step = Step::Recovery;
    }
    settle(&cluster).expect("no node asks for a second recovery");
    if operator::elect(&cluster) {
        step = step.max(Step::Election);
    }
    for partition in cluster.partitions() {
        let count = most(&cluster, case.ids(), partition);
        eventually(|| {
            serves(&cluster, partition, count)
                .then_some(())
                .ok_or(format!("{partition:?} does not serve {count} records"))
        });
    }
    if let Some(bucket) = &cluster.bucket {
        bucket.run_tools(&cluster);
    }
    Some(Outcome {
        step,
        has_served_early,
    })
}

/// The partitions that serve every acknowledged record without an operator, once the nodes have returned.
pub(crate) fn served_whole(mut cluster: Cluster) -> BTreeSet<Partition> {
    /// Apache Kafka waits for the sessions of the earlier processes, and for followers that lag.
    const KAFKA_TIMEOUT: Duration = Duration::from_secs(60);
    returns(&cluster.case)
        .concat()
        .into_iter()
        .for_each(|id| cluster.start(id));
    let timeout = match cluster.program {
        Program::Kafka => KAFKA_TIMEOUT,
        Program::Sordini => KAFKA_TIMEOUT / 4,
    };
    let (partitions, mut whole) = (cluster.partitions(), BTreeSet::new());
    let _ = becomes_true(timeout, || {
        let left = Vec::from_iter(partitions.iter().copied().filter(|it| !whole.contains(it)));
        whole.extend(
            left.into_iter()
                .filter(|it| serves(&cluster, *it, cluster.acknowledged)),
        );
        whole.len() == partitions.len()
    });
    whole
}

/// Waits until no election is due among the nodes that were started, and each leader has all that their disks hold. Returns the leaders,
/// or `None` if a node has stopped for a recovery of the metadata.
pub(crate) fn settle(cluster: &Cluster) -> Option<BTreeMap<Partition, i32>> {
    let running = cluster.started();
    eventually(|| {
        if running
            .iter()
            .any(|id| cluster.has_logged(*id, "has gone backwards"))
        {
            return Ok(None);
        }
        let clients: Option<Vec<_>> = running.iter().map(|id| cluster.client(*id)).collect();
        let mut clients = clients.ok_or("a node has not come up")?;
        let waiting = operator::dry_run(cluster).ok_or("there is no controller")?;
        let leaders = cluster
            .leaders(&mut clients[0])
            .ok_or("a node has exited")?;
        for partition in cluster.partitions() {
            let is_settled = match (leaders.get(&partition), waiting.get(&partition)) {
                (Some(id), None) => {
                    running.contains(id)
                        && most(cluster, running.iter().copied(), partition)
                            <= cluster.stored(*id, partition)
                }
                (None, Some(it)) => operator::is_needed(it, &running),
                _ => false,
            };
            if !is_settled {
                return Err(format!(
                    "{partition:?} has the leader {:?}, and waits as in {:?}",
                    leaders.get(&partition),
                    waiting.get(&partition)
                ));
            }
        }
        Ok(Some(leaders))
    })
}

/// Can a consumer read at least the first `count` records?
pub(crate) fn serves(cluster: &Cluster, (topic, index): Partition, count: i64) -> bool {
    let request = fetch_request(topic, index, 0).with_max_wait_ms(0);
    let read = |id: i32| {
        let mut client = cluster.client(id)?;
        let leader = *cluster.leaders(&mut client)?.get(&(topic, index))?;
        let mut response = (leader == id).then(|| client.try_call(12, &request).ok())??;
        let partition = response
            .responses
            .pop()?
            .partitions
            .pop()
            .filter(|it| it.error_code == 0)?;
        Some(values(partition.records.unwrap_or_default()))
    };
    let expected = Vec::from_iter((0..count).map(|offset| (offset, offset.to_string())));
    cluster
        .started()
        .into_iter()
        .filter_map(read)
        .any(|it| it.starts_with(&expected))
}

/// The nodes that return first, and the last one.
fn returns(case: &Case) -> Vec<Vec<i32>> {
    let (first, last): (Vec<i32>, _) = case
        .ids()
        .filter(|id| case.disk(*id) != Disk::Never)
        .partition(|id| *id < 3);
    [first, last]
        .into_iter()
        .filter(|it| !it.is_empty())
        .collect()
}

fn most(cluster: &Cluster, ids: impl Iterator<Item = i32>, partition: Partition) -> i64 {
    ids.map(|id| cluster.held[&(id, partition)])
        .max()
        .unwrap_or(0)
}
