//! Two faults that strike different nodes within a moment. Faults that are drawn one by one lie seconds apart.

use std::time::Duration;

use simulator::{Link, random};
use tracing::info;

use super::{length, processes::crash};
use crate::{
    disk::{Health, SIZE_BYTES},
    world::World,
};

/// A broker falls behind while it is still in the ISRs, and then another one dies.
pub(super) fn kill_beside_a_laggard(world: &mut World) {
    let ids = random::shuffled(world.setup.roles.brokers.iter().copied());
    let (laggard, victim) = (ids[0], ids[1]);
    world.rush();
    let lag = random::millis(100..1500);
    hold_back(world, laggard, victim, lag + Duration::from_millis(40));
    world.rush();
    world.run_for(lag / 2);
    crash(world, victim);
    world.keep_down(victim, length());
}

/// One broker dies shortly before the others. Some of them return, and the first one cannot catch up for a while.
pub(super) fn staggered_outage(world: &mut World) {
    let ids = random::shuffled(world.setup.roles.brokers.iter().copied());
    crash(world, ids[0]);
    world.keep_down(ids[0], Duration::from_secs(3));
    for _ in 0..random::within(2..8) {
        world.rush();
    }
    for &id in &ids[1..] {
        crash(world, id);
        world.keep_down(id, random::one_of(&[Duration::ZERO, length()]));
    }
    hold_back(world, ids[0], ids[1], length());
}

/// Keeps records from the broker `id`: those of clients by a full disk, those on one disk, or those from the broker `other`.
fn hold_back(world: &mut World, id: i32, other: i32, time: Duration) {
    let volume = random::one_of(&world.nodes[&id].disks.0);
    let is_free = volume.state().health == Health::Good;
    match random::within(0..4) {
        0 if is_free => {
            info!("{:?} of node {id} hangs for {time:?}", volume.log_dir);
            volume.state().health = Health::Hung;
            world.repair_after(time, move |_| volume.state().health = Health::Good);
        }
        1 => {
            info!("node {other} does not reach node {id} for {time:?}");
            simulator::set_link(world.site.host(other), world.site.host(id), Link::Cut);
            world.repair_after(time, move |world| world.mend_link(other, id));
        }
        _ => {
            info!(
                "{:?} of node {id} has room only for internal topics for {time:?}",
                volume.log_dir
            );
            world.round.may_fail.insert(id);
            volume.state().free_bytes = SIZE_BYTES / 60;
            world.repair_after(time, move |_| volume.state().free_bytes = SIZE_BYTES / 2);
        }
    }
}
