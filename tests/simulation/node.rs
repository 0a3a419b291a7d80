//! A host with its disks, on which the product runs as `main` runs it.

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::{Arc, Mutex},
};

use config::Sources;
use nix::sys::resource::{Resource, setrlimit};
use simulator::Process;
use sordini::Config;
use tokio::sync::Notify;

use crate::disk::Disks;

pub(crate) struct Node {
    pub(crate) id: i32,
    pub(crate) disks: Disks,
    /// As `key=value`, for the next start. A later one wins.
    pub(crate) settings: Vec<String>,
    host: Ipv4Addr,
    process: Option<Process>,
    sigterm: Arc<Notify>,
    failure: Arc<Mutex<Option<String>>>,
}

/// The roles of the nodes. Their ids begin at 1.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Roles {
    pub(crate) brokers: &'static [i32],
    pub(crate) controllers: &'static [i32],
}

/// The hosts of one cluster and of its clients. Two clusters have the same node ids, or a mix-up would stay unseen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Site {
    East = 0,
    West = 20,
}

/// Gives the simulation the same limit of open files on each machine, because a node sizes its cache of open files and its number of
/// connections by that limit. With this one, a node accepts 448 connections.
pub(crate) fn limit_open_files() {
    setrlimit(Resource::RLIMIT_NOFILE, 1024, 1024).unwrap();
}

pub(crate) fn host(id: i32) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, id.try_into().unwrap())
}

/// Where a broker listens for clients.
pub(crate) fn address(id: i32) -> SocketAddr {
    (host(id), 9092).into()
}

pub(crate) fn controller_address(id: i32) -> SocketAddr {
    (host(id), 9093).into()
}

impl Site {
    /// The number of the host that has this node or client.
    fn number(self, id: i32) -> i32 {
        self as i32 + id
    }

    pub(crate) fn host(self, id: i32) -> Ipv4Addr {
        host(self.number(id))
    }

    pub(crate) fn address(self, id: i32) -> SocketAddr {
        address(self.number(id))
    }

    pub(crate) fn other(self) -> Self {
        if self == Self::East { Self::West } else { Self::East }
    }
}

impl Roles {
    pub(crate) const fn combined(ids: &'static [i32]) -> Self {
        Self { brokers: ids, controllers: ids }
    }

    pub(crate) fn ids(self) -> Vec<i32> {
        (1..=*self.brokers.iter().chain(self.controllers).max().unwrap()).collect()
    }
}

impl Node {
    /// It has only the settings without which it would not find its disks and its cluster.
    pub(crate) fn new(site: Site, id: i32, roles: Roles, disk_count: usize) -> Self {
        let disks = Disks::new(disk_count);
        let own = [
            (roles.brokers, "broker", format!("PLAINTEXT://{}", site.address(id))),
            (
                roles.controllers,
                "controller",
                format!("CONTROLLER://{}", controller_address(site.number(id))),
            ),
        ];
        let own = own.into_iter().filter(|(ids, ..)| ids.contains(&id));
        let (names, listeners): (Vec<_>, Vec<_>) = own.map(|(_, name, it)| (name, it)).unzip();
        let voter = |id: &i32| format!("{id}@{}", controller_address(site.number(*id)));
        let voters = Vec::from_iter(roles.controllers.iter().map(voter));
        let dirs = Vec::from_iter(disks.0.iter().map(|it| it.log_dir.to_string_lossy()));
        let settings = vec![
            format!("node.id={id}"),
            format!("process.roles={}", names.join(",")),
            format!("listeners={}", listeners.join(",")),
            format!("controller.quorum.voters={}", voters.join(",")),
            "controller.listener.names=CONTROLLER".to_owned(),
            format!("log.dirs={}", dirs.join(",")),
        ];
        Self {
            id,
            disks,
            settings,
            host: site.host(id),
            process: None,
            sigterm: Arc::default(),
            failure: Arc::default(),
        }
    }

    /// `None` if the node does not run.
    pub(crate) fn process(&self) -> Option<Process> {
        self.process.filter(|it| !it.has_exited())
    }

    /// Returns at once.
    pub(crate) fn start(&mut self) {
        assert_eq!(self.process(), None, "node {} runs", self.id);
        let settings = self.settings.iter().filter_map(|it| it.split_once('='));
        let overrides = settings.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let config = Config::load(&Sources { overrides, ..Sources::default() });
        let config = config.expect("valid settings");
        self.sigterm = Arc::default();
        let (disks, sigterm, failure) =
            (self.disks.clone(), self.sigterm.clone(), self.failure.clone());
        self.process = Some(Process::spawn(self.host, move || {
            let runtime = host::process::workers::start().unwrap();
            let outcome = runtime.block_on(run(disks, config, &sigterm));
            *failure.lock().unwrap() = outcome.err();
            runtime.shutdown_background();
        }));
    }

    /// As SIGTERM. Returns at once.
    pub(crate) fn terminate(&self) {
        self.sigterm.notify_one();
    }

    pub(crate) fn kill(&self) {
        self.process.inspect(|it| it.kill());
    }

    /// The caller mounts the disks again.
    pub(crate) fn power_off(&self) {
        self.process.inspect(|it| it.power_off());
    }

    /// Why the node has exited by itself.
    pub(crate) fn take_failure(&self) -> Option<String> {
        self.failure.lock().unwrap().take()
    }
}

async fn run(disks: Disks, config: Config, sigterm: &Notify) -> Result<(), String> {
    let running = tokio::select! {
        started = sordini::start_on(Arc::new(disks), config) => started.map_err(|err| format!("cannot start: {err}"))?,
        () = sigterm.notified() => return Ok(()),
    };
    tokio::select! {
        () = sigterm.notified() => (),
        why = running.failed() => {
            running.announce(&why).await;
            return Err(why.to_string());
        }
    }
    running.stop().await;
    Ok(())
}
