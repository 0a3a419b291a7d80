//! Faults of processes and machines.

use std::time::Duration;

use simulator::random;
use tracing::info;

use super::{any_node, length, some_nodes};
use crate::world::World;

/// Kubernetes' default, after which SIGKILL follows SIGTERM.
const GRACE: Duration = Duration::from_secs(30);

pub(super) fn stop(world: &mut World) {
    world.rush();
    for id in some_nodes(world) {
        terminate(world, id);
        world.keep_down(id, length());
    }
}

pub(super) fn kill(world: &mut World) {
    let ids = some_nodes(world);
    choose_moment(world, ids[0]);
    for id in ids {
        crash(world, id);
        world.keep_down(id, length());
    }
}

/// A node dies again and again, mostly while it starts.
pub(super) fn crash_loop(world: &mut World) {
    let id = any_node(world);
    for _ in 0..random::within(2..6) {
        random::one_of::<fn(&mut World, i32)>(&[crash, crash, cut_power])(world, id);
        freeze_at_disk_call(world, id, random::one_of(&[20, 200]));
    }
    crash(world, id);
}

pub(super) fn freeze(world: &mut World) {
    world.rush();
    let (id, time) = (any_node(world), length());
    if let Some(process) = world.nodes[&id].process() {
        info!("node {id} freezes for {time:?}");
        process.freeze();
        world.repair_after(time, move |_| process.thaw());
    }
}

pub(super) fn power_cut(world: &mut World) {
    let id = any_node(world);
    choose_moment(world, id);
    cut_power(world, id);
    world.keep_down(id, length());
}

/// All nodes lose power, or some of them only their processes.
pub(super) fn outage(world: &mut World) {
    choose_moment(world, any_node(world));
    end_all(world);
}

pub(super) fn clock_jump(world: &mut World) {
    let (id, offset_ms) = (any_node(world), random::within(-30_000..30_000));
    if let Some(process) = world.nodes[&id].process() {
        info!("the clock of node {id} is {offset_ms} ms ahead");
        process.set_clock_offset(offset_ms);
        world.repair_after(length(), move |_| process.set_clock_offset(0));
    }
}

pub(super) fn end_all(world: &mut World) {
    let percent = random::one_of(&[50, 100]);
    for id in world.setup.roles.ids() {
        match random::chance(percent) {
            true => cut_power(world, id),
            false => crash(world, id),
        }
        world.keep_down(id, length());
    }
}

pub(super) fn terminate(world: &mut World, id: i32) {
    if let Some(process) = world.nodes[&id].process() {
        info!("node {id} gets SIGTERM");
        world.nodes[&id].terminate();
        kill_after(world, process, GRACE);
    }
}

fn kill_after(world: &mut World, process: simulator::Process, time: Duration) {
    const STEP: Duration = Duration::from_millis(500);
    match time.checked_sub(STEP) {
        _ if process.has_exited() => (),
        Some(left) => world.repair_after(STEP, move |world| kill_after(world, process, left)),
        None => process.kill(),
    }
}

pub(super) fn crash(world: &mut World, id: i32) {
    info!("node {id} is killed");
    world.nodes[&id].kill();
}

fn cut_power(world: &mut World, id: i32) {
    info!("node {id} loses power");
    world.nodes[&id].power_off();
    world.remount(id, &world.nodes[&id].disks.0.clone());
}

/// Waits for a rush of the clients, for a step on the node's disk, or not at all. The caller must end the node's process.
fn choose_moment(world: &mut World, id: i32) {
    match random::within(0..4) {
        0 => (),
        1 => freeze_at_disk_call(world, id, 20),
        _ => world.rush(),
    }
}

fn freeze_at_disk_call(world: &mut World, id: i32, calls_max: u32) {
    let volume = random::one_of(&world.nodes[&id].disks.0);
    volume.state().calls_until_freeze = Some(random::within(0..calls_max));
    world.run_until(Duration::from_secs(4), |_| volume.state().calls_until_freeze.is_none());
    volume.state().calls_until_freeze = None;
}
