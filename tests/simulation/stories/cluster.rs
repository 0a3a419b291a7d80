//! The nodes of one story.

use std::collections::BTreeMap;

use simulator::Process;

use super::until_logged;
use crate::{
    common::{
        Client,
        http::Http,
        nodes::{brokers, have_voters_caught_up, quorum},
        roaming::{Bootstrap, Wanted},
        wait::{until, until_equal, until_ok},
    },
    node::{Node, Roles, Site, address, host},
};

pub(super) const THREE: Roles = Roles::combined(&[1, 2, 3]);

const METRICS_PORT: u16 = 9404;

pub(super) struct Cluster {
    pub(super) nodes: BTreeMap<i32, Node>,
    roles: Roles,
}

impl Cluster {
    /// With the default settings, and one disk for each node.
    pub(super) fn start(roles: Roles) -> Self {
        Self::start_with(roles, 1, |_| Vec::new())
    }

    /// `settings` gets a node's id. Returns when all brokers serve, and all voters have caught up.
    pub(super) fn start_with(
        roles: Roles,
        disk_count: usize,
        settings: impl Fn(i32) -> Vec<String>,
    ) -> Self {
        let start = |id| {
            let mut node = Node::new(Site::East, id, roles, disk_count);
            node.settings.push(format!("sordini.metrics.listener={}:{METRICS_PORT}", host(id)));
            node.settings.extend(settings(id));
            node.start();
            (id, node)
        };
        let nodes = roles.ids().into_iter().map(start).collect();
        for mut client in roles.brokers.iter().copied().map(connect) {
            until_equal(|| brokers(&mut client), roles.brokers.to_vec());
            until(|| have_voters_caught_up(&mut client));
        }
        Self { nodes, roles }
    }

    pub(super) fn process(&self, id: i32) -> Process {
        self.nodes[&id].process().expect("the node runs")
    }

    pub(super) fn bootstrap(&self) -> Bootstrap {
        self.roles.brokers.iter().map(|id| (*id, address(*id))).collect()
    }

    pub(super) fn coordinator(&self, group: &'static str) -> Option<i32> {
        Wanted::Group(group).ask(&mut connect(self.roles.brokers[0]))
    }

    /// The ids of three controllers. The active one is last.
    pub(super) fn active_last(&self) -> [i32; 3] {
        let active = quorum(&mut connect(self.roles.brokers[0])).leader_id.0;
        let [one, other] = others(active);
        [one, other, active]
    }
}

/// Connects as soon as the broker listens.
pub(super) fn connect(id: i32) -> Client {
    until_ok(|| Client::try_connect(address(id)))
}

/// The value of the first series that begins like this.
pub(super) fn metric(id: i32, series: &str) -> Option<f64> {
    let scrape = Http::new((host(id), METRICS_PORT).into()).get("/metrics").body;
    let line = scrape.lines().find(|it| it.starts_with(series))?;
    line.rsplit(' ').next()?.parse().ok()
}

/// The other two of [`THREE`], in ascending order.
pub(super) fn others(id: i32) -> [i32; 2] {
    let mut others = [1 + id % 3, 1 + (id + 1) % 3];
    others.sort_unstable();
    others
}

pub(super) fn until_witnessed(id: i32) {
    for witness in others(id) {
        until_logged(&[witness], &format!("is a witness of broker {id}"));
    }
}
