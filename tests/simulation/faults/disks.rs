//! Faults of disks.

use std::time::Duration;

use simulator::{now, random};
use tracing::info;

use super::{
    any_node, length,
    processes::{crash, end_all, terminate},
};
use crate::{
    disk::{Content, Health, SIZE_BYTES, Volume},
    setup::PLAIN,
    world::World,
};

/// Another program takes all space, or all but a part of the reserve.
pub(super) fn fill(world: &mut World) {
    let ((id, volume), time) = (any_volume(world), length());
    let free_bytes = random::one_of(&[0, 3000, SIZE_BYTES / 60, SIZE_BYTES / 30]);
    info!("{:?} of node {id} has {free_bytes} bytes left for {time:?}", volume.log_dir);
    world.round.may_fail.insert(id);
    volume.state().free_bytes = free_bytes;
    world.repair_after(time, move |_| volume.state().free_bytes = SIZE_BYTES / 2);
}

pub(super) fn hang(world: &mut World) {
    let ((id, volume), time) = (any_volume(world), length());
    if set_health(id, &volume, Health::Hung) {
        world.repair_after(time, move |_| {
            info!("{:?} of node {id} responds again", volume.log_dir);
            volume.state().health = Health::Good;
        });
    }
}

pub(super) fn fail(world: &mut World) {
    let (id, volume) = any_volume(world);
    let files = random::one_of(&["", PLAIN, ".log", "index", "checkpoint", "journal"]);
    if set_health(id, &volume, Health::Failed(files)) {
        world.round.may_fail.insert(id);
        world.repair_after(length(), move |world| mend(world, id, volume));
    }
}

/// A broker is away or has a bad disk throughout the round.
pub(super) fn casualty(world: &mut World) {
    let id = random::one_of(world.setup.roles.brokers);
    let volume = world.nodes[&id].disks.0.last().unwrap().clone();
    if random::chance(30) {
        crash(world, id);
        world.starts.insert(id, Duration::MAX);
    } else {
        set_health(id, &volume, Health::Failed(PLAIN));
        world.round.may_fail.insert(id);
    }
    let repair = move |world: &mut World| {
        mend(world, id, volume);
        world.starts.insert(id, now());
    };
    world.round.casualty = Some((id, Box::new(repair)));
    world.rush();
    world.run_for(Duration::from_secs(20));
}

pub(super) fn replace_by_empty(world: &mut World) {
    let id = random::one_of(world.setup.roles.brokers);
    replace(world, id, vec![Content::empty(); world.setup.disks], false);
}

/// The copy is from before the node's last start.
pub(super) fn restore_backup(world: &mut World) {
    let id = random::one_of(world.setup.roles.brokers);
    terminate(world, id);
    world.starts.insert(id, Duration::MAX);
    world.run_until(Duration::from_secs(60), |it| it.nodes[&id].process().is_none());
    let backup = copy(world, id);
    world.starts.remove(&id);
    world.run_for(Duration::from_secs(8));
    replace(world, id, backup, false);
}

/// The copy is of the running node, so it looks like the disk after a power cut.
pub(super) fn restore_snapshot(world: &mut World) {
    let id = random::one_of(world.setup.roles.brokers);
    let snapshot = copy(world, id);
    world.run_for(random::millis(500..8000));
    replace(world, id, snapshot, true);
}

fn replace(world: &mut World, id: i32, contents: Vec<Content>, is_snapshot: bool) {
    // The node may be the last member of the ISRs. A controller must not be the last with a change of the metadata.
    if !world.setup.roles.controllers.contains(&id) && random::chance(50) {
        for &other in world.setup.roles.brokers.iter().filter(|it| **it != id) {
            crash(world, other);
            world.keep_down(other, length());
        }
    }
    world.rush();
    info!("node {id} loses power, and gets other disks");
    world.nodes[&id].power_off();
    let volumes = world.nodes[&id].disks.0.clone();
    world.damage(id, is_snapshot, || {
        for (volume, content) in volumes.iter().zip(contents) {
            volume.state().content = content;
            volume.remount();
        }
    });
    world.copies.destroy_deletions(&world.judge, id, &world.nodes, is_snapshot);
    world.round.replaced = Some(id);
    match random::chance(60) {
        true => end_all(world),
        false => world.keep_down(id, length()),
    }
}

fn copy(world: &World, id: i32) -> Vec<Content> {
    Vec::from_iter(world.nodes[&id].disks.0.iter().map(|it| it.state().content.clone()))
}

/// As the manual says: stop the node, repair the disk, and start the node.
fn mend(world: &mut World, id: i32, volume: Volume) {
    info!("{:?} of node {id} is repaired", volume.log_dir);
    crash(world, id);
    volume.state().health = Health::Good;
    world.remount(id, &[volume]);
}

/// Returns `false` if another fault has the disk.
fn set_health(id: i32, volume: &Volume, health: Health) -> bool {
    let is_free = volume.state().health == Health::Good;
    if is_free {
        info!("{:?} of node {id} is {health:?}", volume.log_dir);
        volume.state().health = health;
    }
    is_free
}

fn any_volume(world: &mut World) -> (i32, Volume) {
    world.rush();
    let id = any_node(world);
    (id, random::one_of(&world.nodes[&id].disks.0))
}
