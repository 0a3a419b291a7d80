//! Faults of the network.

use std::time::Duration;

use simulator::{Link, random};
use tracing::info;

use super::{length, some_nodes};
use crate::{clients, node::Site, world::World};

/// Of a packet between two clusters.
pub(crate) const SITE_DELAY: Duration = Duration::from_millis(30);

/// One or two nodes are cut off from the others. Clients reach both sides.
pub(super) fn partition(world: &mut World) {
    let ids = random::shuffled(world.setup.roles.ids());
    let (some, others) = ids.split_at(random::within(1..ids.len().min(3)));
    set(world, [links(some, others), links(others, some)].concat(), Link::Cut);
}

pub(super) fn one_way(world: &mut World) {
    set(world, one_direction(world), Link::Cut);
}

pub(super) fn delay(world: &mut World) {
    set(world, one_direction(world), Link::Delay(random::millis(50..3200)));
}

/// Some nodes do not reach the other cluster. The copies of some partitions thus fall behind the others.
pub(super) fn cut_between_sites(world: &mut World) {
    world.rush();
    let (site, ids, time) = (world.site, some_nodes(world), length());
    info!("the nodes {ids:?} do not reach {:?} for {time:?}", site.other());
    let theirs = world.setup.roles.ids();
    link_sites(site, &ids, &theirs, Link::Cut);
    world.repair_after(time, move |_| link_sites(site, &ids, &theirs, Link::Delay(SITE_DELAY)));
}

/// Some nodes send only a few kilobytes per second to the other cluster, so that a response can outlast the mirror's timeout.
pub(super) fn slow_between_sites(world: &mut World) {
    let (site, ids, time) = (world.site, some_nodes(world), length() * 2);
    let rate = random::one_of(&[2_000, 10_000, 100_000]);
    info!("the nodes {ids:?} send {rate} bytes/s to {:?} for {time:?}", site.other());
    for (from, to) in links(&ids, &world.setup.roles.ids()) {
        let (from, to) = (site.host(from), site.other().host(to));
        simulator::set_bandwidth(from, to, Some(rate));
        world.repair_after(time, move |_| simulator::set_bandwidth(from, to, None));
    }
    world.rush();
}

/// Sets the links from some nodes of `site` to some of the other site.
pub(crate) fn link_sites(site: Site, ours: &[i32], theirs: &[i32], link: Link) {
    for (from, to) in links(ours, theirs) {
        simulator::set_link(site.host(from), site.other().host(to), link);
    }
}

/// To or from a node: the links of one other node, of all nodes, or of all clients.
fn one_direction(world: &World) -> Vec<(i32, i32)> {
    let ids = random::shuffled(world.setup.roles.ids());
    let (node, rest) = ids.split_at(1);
    let clients = Vec::from_iter(clients::HOSTS);
    let others = match rest {
        [] => &clients[..],
        _ => random::one_of(&[&rest[..1], rest, &clients]),
    };
    random::one_of(&[links(node, others), links(others, node)])
}

fn links(from: &[i32], to: &[i32]) -> Vec<(i32, i32)> {
    let all = from.iter().flat_map(|from| to.iter().map(|to| (*from, *to)));
    all.collect()
}

fn set(world: &mut World, links: Vec<(i32, i32)>, link: Link) {
    world.rush();
    let time = length();
    info!("{link:?} on the links {links:?} for {time:?}");
    for (from, to) in links {
        simulator::set_link(world.site.host(from), world.site.host(to), link);
        world.repair_after(time, move |world| world.mend_link(from, to));
    }
}
