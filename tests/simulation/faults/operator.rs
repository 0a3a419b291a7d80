//! What an operator does meanwhile. Each command runs beside the further faults, and may fail by them.

use std::time::Duration;

use balancer::status::BalancerCall;
use simulator::{FIRST_HOST, Process, random};
use tokio::time::sleep;
use tracing::info;

use super::length;
use crate::{
    audit::Auditor,
    clients::{self, Client, admin::Election, consumer},
    setup::{PURGED, Partition, QUIET, REPARTITION, TOPICS},
    world::World,
};

/// Of a request. The operator gives a command up after twice this time.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Some reassignments are cancelled.
pub(super) fn reassign(world: &mut World) {
    let setup = world.setup;
    world.round.may_refetch.extend(setup.roles.brokers);
    // A partition could otherwise come to need the casualty.
    let count = if world.round.casualty.is_none() { random::within(1..8) } else { 0 };
    command(world, async move |client| {
        for partition in some_partitions(client, count) {
            let mut replicas = random::shuffled(setup.roles.brokers.iter().copied());
            replicas.truncate(setup.replicas(partition.rsplit_once('-').unwrap().0));
            info!("{partition} moves to {replicas:?}");
            client.reassign(&partition, Some(replicas)).await;
            if random::chance(20) {
                sleep(random::millis(1..1000)).await;
                info!("the move of {partition} is cancelled");
                client.reassign(&partition, None).await;
            }
        }
        client.elect(Election::Preferred, None).await;
    });
}

/// The balancer moves replicas to even out the load, and may be cancelled.
pub(super) fn balance(world: &mut World) {
    if world.round.casualty.is_none() {
        let call =
            random::one_of(&[BalancerCall::Execute, BalancerCall::Execute, BalancerCall::Cancel]);
        world.round.may_refetch.extend(world.setup.roles.brokers);
        info!("the balancer gets {call:?}");
        command(world, async move |client| _ = client.call_balancer(&call).await);
    }
}

pub(super) fn move_between_disks(world: &mut World) {
    let id = random::one_of(world.setup.roles.brokers);
    let dir = random::one_of(&world.nodes[&id].disks.0).log_dir.display().to_string();
    command(world, async move |client| {
        for partition in some_partitions(client, 5) {
            info!("{partition} moves to {dir} of node {id}");
            client.move_replica(&partition, id, dir.clone()).await;
        }
    });
}

pub(super) fn elect(world: &mut World) {
    command(world, async |client| _ = client.elect(Election::Preferred, None).await);
}

pub(super) fn change_setting(world: &mut World) {
    if !world.setup.has_settings {
        return;
    }
    let (topic, _) = random::one_of(&TOPICS);
    let min_isr = random::one_of(&[1, 2]).min(world.setup.replicas(topic));
    let (key, value) = random::one_of(&[
        ("min.insync.replicas", min_isr),
        ("segment.ms", 2000),
        ("flush.ms", 500),
    ]);
    if key == "min.insync.replicas" {
        world.copies.promised = world.copies.promised.min(value);
    }
    info!("{topic} gets {key}={value}");
    command(world, async move |client| _ = client.set_config(topic, key, value).await);
}

/// Changes settings that a mirror copies, in quick succession. None of the values lets a record expire.
pub(super) fn change_copied_settings(world: &mut World) {
    const DAY_MS: usize = 86_400_000;
    command(world, async |client| {
        for _ in 0..random::within(1..8) {
            let (topic, _) = random::one_of(&TOPICS);
            let (key, value) = random::one_of(&[
                ("retention.ms", DAY_MS * random::within(7..30)),
                ("retention.bytes", random::within(1 << 30..1 << 31)),
                ("max.message.bytes", random::within(1 << 20..1 << 21)),
                ("segment.ms", random::within(2000..10_000)),
            ]);
            info!("{topic} gets {key}={value}");
            client.set_config(topic, key, value).await;
            sleep(random::millis(1..1000)).await;
        }
    });
}

/// Gives the other cluster's mirror a quota that a rush exceeds. The operator raises it again as soon as the cluster allows that.
pub(super) fn throttle_mirror(world: &mut World) {
    let (rate, time) = (random::one_of(&[5e3, 2e4, 1e5]), length());
    info!("the mirror gets a quota of {rate} bytes/s for {time:?}");
    let mut client = Client::new(world.site, &world.setup, &world.judge, TIMEOUT);
    Process::spawn(FIRST_HOST, move || {
        clients::runtime().block_on(async {
            client.set_quota("sordini-mirror", "consumer_byte_rate", rate).await;
            sleep(time).await;
            while client.set_quota("sordini-mirror", "consumer_byte_rate", 1e9).await.is_none() {
                sleep(TIMEOUT).await;
            }
        });
    });
    world.repair_after(time, |_| ());
    world.rush();
}

pub(super) fn delete_records(world: &mut World) {
    purge(world, &[PURGED, REPARTITION, QUIET]);
}

fn purge(world: &mut World, topics: &[&str]) {
    for partition in Partition::of(topics) {
        start(world, async move |client| {
            consumer::purge(client, partition).await;
        });
    }
}

/// Deletes a topic, and writes to a new one of the same name, which must not inherit the start offsets.
pub(super) fn recreate_topic(world: &mut World) {
    purge(world, &[QUIET]);
    world.run_for(2 * TIMEOUT);
    Auditor::new(world).recreate(world, QUIET);
}

fn some_partitions(client: &Client, count: usize) -> Vec<String> {
    let mut partitions = random::shuffled(client.metadata.keys().cloned());
    partitions.truncate(count);
    partitions
}

fn command(world: &mut World, work: impl AsyncFnOnce(&mut Client) + Send + 'static) {
    world.rush();
    start(world, work);
}

fn start(world: &mut World, work: impl AsyncFnOnce(&mut Client) + Send + 'static) {
    let mut client = Client::new(world.site, &world.setup, &world.judge, TIMEOUT);
    let process = Process::spawn(FIRST_HOST, move || {
        clients::runtime().block_on(async {
            while client.refresh().await.is_none() {
                sleep(TIMEOUT / 20).await;
            }
            work(&mut client).await;
        });
    });
    world.repair_after(2 * TIMEOUT, move |_| process.kill());
}
