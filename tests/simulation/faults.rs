//! The table of faults. A fault strikes at once, and schedules its own repair, so that the faults of a round overlap.

mod disks;
mod doubles;
mod drift;
mod links;
mod operator;
mod processes;

use std::time::Duration;

use simulator::random;

use self::Turn::{Alone, Any, First};
pub(crate) use self::links::{SITE_DELAY, link_sites};
use crate::{setup::Setup, world::World};

pub(crate) struct Fault {
    pub(crate) name: &'static str,
    pub(crate) strike: fn(&mut World),
    turn: Turn,
    needs: fn(&Setup) -> bool,
}

/// A fault's place in its round.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Turn {
    Any,
    /// It needs a healthy cluster.
    First,
    /// With another fault, a majority of the controllers could lose metadata, or a record its last good copy.
    Alone,
}

#[rustfmt::skip]
pub(crate) static FAULTS: &[Fault] = &[
    fault("stop",             Any,   always,      processes::stop),
    fault("kill",             Any,   always,      processes::kill),
    fault("crash-loop",       Any,   always,      processes::crash_loop),
    fault("freeze",           Any,   always,      processes::freeze),
    fault("power-cut",        Any,   always,      processes::power_cut),
    fault("outage",           Any,   always,      processes::outage),
    fault("clock-jump",       Any,   always,      processes::clock_jump),
    fault("partition",        Any,   is_cluster,  links::partition),
    fault("one-way",          Any,   always,      links::one_way),
    fault("delay",            Any,   always,      links::delay),
    fault("full-disk",        Any,   always,      disks::fill),
    fault("hung-disk",        Any,   always,      disks::hang),
    fault("failed-disk",      Any,   always,      disks::fail),
    fault("empty-disk",       Alone, has_spare,   disks::replace_by_empty),
    fault("old-disk",         Alone, has_spare,   disks::restore_backup),
    fault("snapshot",         Alone, has_spare,   disks::restore_snapshot),
    fault("casualty",         First, has_three,   disks::casualty),
    fault("bit-flips",        Alone, is_cluster,  drift::flip_bits),
    fault("cut-files",        Alone, is_cluster,  drift::cut_files),
    fault("long-absence",     First, has_three,   drift::long_absence),
    fault("short-absence",    Alone, has_three,   drift::short_absence),
    fault("lagging-heir",     Any,   is_cluster,  doubles::kill_beside_a_laggard),
    fault("staggered-outage", Any,   has_three,   doubles::staggered_outage),
    fault("reassignment",     Any,   is_cluster,  operator::reassign),
    fault("balancer",         Any,   is_cluster,  operator::balance),
    fault("directory-move",   Any,   has_disks,   operator::move_between_disks),
    fault("election",         Any,   is_cluster,  operator::elect),
    fault("setting",          Any,   always,      operator::change_setting),
    fault("delete-records",   Any,   always,      operator::delete_records),
    fault("new-topic",        First, always,      operator::recreate_topic),
];

/// Each seed with two clusters has it.
pub(crate) static CUT_LINK: Fault = fault("cut-link", Any, always, links::cut_between_sites);

/// A seed with two clusters draws some of these, whatever its other faults are.
#[rustfmt::skip]
pub(crate) static SOURCE_FAULTS: [Fault; 3] = [
    fault("slow-link",        Any,   always,      links::slow_between_sites),
    fault("mirror-quota",     Any,   always,      operator::throttle_mirror),
    fault("copied-settings",  Any,   always,      operator::change_copied_settings),
];

const fn fault(
    name: &'static str,
    turn: Turn,
    needs: fn(&Setup) -> bool,
    strike: fn(&mut World),
) -> Fault {
    Fault { name, strike, turn, needs }
}

impl Fault {
    /// Whether it may strike at any moment.
    pub(crate) fn overlaps(&self) -> bool {
        self.turn == Any
    }
}

/// A run with few kinds of faults repeats them, and reaches states that a mix of all would not.
pub(crate) fn draw_kinds(allowed: &[&'static Fault], setup: &Setup) -> Vec<&'static Fault> {
    let mut kinds = random::shuffled(allowed.iter().copied().filter(|it| (it.needs)(setup)));
    kinds.truncate(random::one_of(&[4, 8, usize::MAX]));
    kinds
}

pub(crate) fn draw_round(kinds: &[&'static Fault]) -> Vec<&'static Fault> {
    let draw = || (!kinds.is_empty()).then(|| random::one_of(kinds));
    match draw() {
        Some(first) if first.turn != Alone => {
            let more = (0..random::within(2..12)).filter_map(|_| draw());
            [first].into_iter().chain(more.filter(|it| it.overlaps())).collect()
        }
        only => Vec::from_iter(only),
    }
}

/// How long a fault lasts: from less than the witnesses' timeout to more than `replica.lag.time.max.ms`.
fn length() -> Duration {
    random::millis(150..38_000)
}

fn any_node(world: &World) -> i32 {
    random::one_of(&world.setup.roles.ids())
}

/// Mostly one node, and often all.
fn some_nodes(world: &World) -> Vec<i32> {
    let mut ids = random::shuffled(world.setup.roles.ids());
    ids.truncate(random::one_of(&[1, 1, 2, usize::MAX]));
    ids
}

fn always(_: &Setup) -> bool {
    true
}

fn is_cluster(setup: &Setup) -> bool {
    1 < setup.roles.brokers.len()
}

fn has_three(setup: &Setup) -> bool {
    3 <= setup.roles.brokers.len()
}

/// The quorum can do without any one broker.
fn has_spare(setup: &Setup) -> bool {
    is_cluster(setup) && setup.roles.controllers.len() != 2
}

fn has_disks(setup: &Setup) -> bool {
    1 < setup.disks
}
