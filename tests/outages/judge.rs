//! The rules for every outage.
//!
//! - A partition that serves has every acknowledged record that any disk holds, also one that is away. Where no running node could have
//!   known of the missing records, their node keeps them in `.cut` files when it returns.
//! - A partition takes a write as soon as it serves, and keeps that record too.
//! - A partition serves by itself whenever the disks that have returned prove that nothing is missing.
//! - Otherwise a message names the next step. After that step, the partition serves all that the disks hold.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use crate::{
    bucket::Bucket,
    case::Case,
    cluster::{Cluster, Partition, Program, eventually, is_synced, min_isr},
    common::{Client, batch, fetch_request, produce_request, values, wait::becomes_true},
    operator,
};

/// An offset and a value.
type Record = (i64, String);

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
    let (mut early, mut written) = (BTreeSet::new(), BTreeMap::new());
    let mut has_controller = false;
    for ids in returns(case) {
        cluster.start_together(&ids);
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
                    !case.is_proven(&running, is_synced(partition), min_isr(partition)),
                    "{partition:?} waits: {:?}",
                    operator::dry_run(&cluster)
                );
                continue;
            };
            if written.contains_key(&partition) {
                continue;
            }
            let stored = cluster.stored(*leader, partition);
            if stored < most(&cluster, case.ids(), partition) {
                let is_best = most(&cluster, running.iter().copied(), partition) <= stored;
                assert!(
                    is_best && case.is_misleading(&running, is_synced(partition)),
                    "{partition:?} serves only {stored} records"
                );
                early.insert(partition);
            }
            written.insert(partition, write(&cluster, partition));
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
        let mut expected = first(most(&cluster, case.returning(), partition));
        expected.extend(written.remove(&partition));
        eventually(|| {
            let mut found =
                read(&cluster, partition).ok_or(format!("{partition:?} does not serve"))?;
            if early.contains(&partition) {
                found.extend(case.returning().flat_map(|id| cluster.kept(id, partition)));
            }
            let lost = expected.iter().find(|it| !found.contains(it));
            lost.map_or(Ok(()), |it| Err(format!("{partition:?} has {found:?}, and lacks {it:?}")))
        });
    }
    if let Some(bucket) = &cluster.bucket {
        bucket.run_tools(&cluster);
    }
    Some(Outcome { step, has_served_early: !early.is_empty() })
}

/// The partitions that serve without an operator, once the nodes have returned. Each must have all that the nodes hold which were in sync.
pub(crate) fn served_whole(mut cluster: Cluster) -> BTreeSet<Partition> {
    /// Apache Kafka waits for the sessions of the earlier processes, and for followers that lag.
    const KAFKA_TIMEOUT: Duration = Duration::from_secs(60);
    let case = cluster.case.clone();
    cluster.start_together(&returns(&case).concat());
    let count =
        |partition| most(&cluster, case.ids().filter(|id| case.behind != Some(*id)), partition);
    let timeout = match cluster.program {
        Program::Kafka => KAFKA_TIMEOUT,
        Program::Sordini => KAFKA_TIMEOUT / 4,
    };
    let (partitions, mut whole) = (cluster.partitions(), BTreeSet::new());
    let _ = becomes_true(timeout, || {
        let left = Vec::from_iter(partitions.iter().copied().filter(|it| !whole.contains(it)));
        whole.extend(left.into_iter().filter(|it| serves(&cluster, *it, count(*it))));
        whole.len() == partitions.len()
    });
    whole
}

/// Waits until no election is due among the nodes that were started. Returns the leaders, or `None` if a node has stopped for a recovery of
/// the metadata.
pub(crate) fn settle(cluster: &Cluster) -> Option<BTreeMap<Partition, i32>> {
    let running = cluster.started();
    eventually(|| {
        if running.iter().any(|id| cluster.has_logged(*id, "has gone backwards")) {
            return Ok(None);
        }
        let clients: Option<Vec<_>> = running.iter().map(|id| cluster.client(*id)).collect();
        let mut clients = clients.ok_or("a node has not come up")?;
        let waiting = operator::dry_run(cluster).ok_or("there is no controller")?;
        let leaders = cluster.leaders(&mut clients[0]).ok_or("a node has exited")?;
        for partition in cluster.partitions() {
            let is_settled = match (leaders.get(&partition), waiting.get(&partition)) {
                (Some(id), None) => running.contains(id),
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
pub(crate) fn serves(cluster: &Cluster, partition: Partition, count: i64) -> bool {
    read(cluster, partition).is_some_and(|it| it.starts_with(&first(count)))
}

fn first(count: i64) -> Vec<Record> {
    Vec::from_iter((0..count).map(|offset| (offset, offset.to_string())))
}

fn read(cluster: &Cluster, partition @ (topic, index): Partition) -> Option<Vec<Record>> {
    let request = fetch_request(topic, index, 0).with_max_wait_ms(0);
    let mut response = leader(cluster, partition)?.try_call(12, &request).ok()?;
    let fetched = response.responses.pop()?.partitions.pop()?;
    (fetched.error_code == 0).then(|| values(fetched.records.unwrap_or_default()))
}

/// Returns when one more record is acknowledged.
fn write(cluster: &Cluster, partition @ (topic, index): Partition) -> Record {
    let request = produce_request(topic, index, batch(&["new"]));
    let attempt = || {
        let mut response = leader(cluster, partition)?.try_call(9, &request).ok()?;
        let appended = response.responses.pop()?.partition_responses.pop()?;
        (appended.error_code == 0).then(|| (appended.base_offset, "new".to_owned()))
    };
    eventually(|| attempt().ok_or(format!("{partition:?} takes no write")))
}

fn leader(cluster: &Cluster, partition: Partition) -> Option<Client> {
    cluster.started().into_iter().find_map(|id| {
        let mut client = cluster.client(id)?;
        (*cluster.leaders(&mut client)?.get(&partition)? == id).then_some(client)
    })
}

/// The nodes that return first, and the last one.
fn returns(case: &Case) -> Vec<Vec<i32>> {
    let (first, last): (Vec<i32>, _) = case.returning().partition(|id| *id < 3);
    [first, last].into_iter().filter(|it| !it.is_empty()).collect()
}

fn most(cluster: &Cluster, ids: impl Iterator<Item = i32>, partition: Partition) -> i64 {
    ids.map(|id| cluster.held[&(id, partition)]).max().unwrap_or(0)
}
