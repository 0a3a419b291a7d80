//! The nodes of a sandbox. Each operation on them returns when it has taken effect.

use std::{
    collections::BTreeMap,
    path::{self, PathBuf},
    time::Duration,
};

use nix::sys::signal::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

use super::{
    Options,
    node::{Node, Port, State},
    ready::{self, NotReady},
};
use crate::{Failure, joined, refuse, usage};

/// Longer than a broker's session, and than a controlled shutdown without a quorum.
const TIMEOUT: Duration = Duration::from_secs(60);

const BACKOFF_MIN: Duration = Duration::from_millis(2);
const BACKOFF_MAX: Duration = Duration::from_millis(100);

pub(super) struct Cluster {
    /// They are dropped before their directory.
    nodes: Vec<Node>,
    dir: PathBuf,
    _temporary: Option<TempDir>,
}

impl Cluster {
    /// Reserves the ports and the directory, and starts nothing.
    pub(super) fn new(options: &Options) -> Result<Self, Failure> {
        let (dir, temporary) = match &options.dir {
            Some(dir) => (path::absolute(dir).map_err(Failure::refused)?, None),
            None => {
                let dir = TempDir::with_prefix("sordini-sandbox-")
                    .or_else(|err| refuse(format!("cannot create a temporary directory: {err}")))?;
                (dir.path().to_owned(), Some(dir))
            }
        };
        let dir_of = |id| dir.join(format!("node-{id}"));
        // Other voters could elect a leader that lacks the metadata.
        if let Some(count) = (1..).take_while(|id| dir_of(*id).exists()).last()
            && count != options.nodes
        {
            return refuse(format!(
                "{} has a sandbox that needs --nodes {count}",
                dir.display()
            ));
        }
        let (mut nodes, mut port) = (Vec::new(), options.port);
        for id in 1..=options.nodes {
            let mut node = Node::new(id, dir_of(id), port.take().unwrap_or(0))?;
            node.registry = options
                .schema_registry
                .then(|| Port::reserve(0))
                .transpose()?;
            nodes.push(node);
        }
        let voters = joined(
            nodes
                .iter()
                .map(|it| format!("{}@{}", it.id, it.controller.address)),
            ",",
        );
        for node in &mut nodes {
            node.settings = settings(node, &voters, options)?;
        }
        Ok(Self {
            nodes,
            dir,
            _temporary: temporary,
        })
    }

    pub(super) fn bootstrap_servers(&self) -> String {
        joined(self.nodes.iter().map(|it| it.broker.address), ",")
    }

    /// The URLs of all nodes, with commas between them.
    pub(super) fn schema_registry_url(&self) -> Option<String> {
        let urls = self
            .nodes
            .iter()
            .map(|it| Some(format!("http://{}", it.registry.as_ref()?.address)));
        Some(urls.collect::<Option<Vec<_>>>()?.join(","))
    }

    pub(super) fn describe(&self) -> Value {
        let nodes = self
            .nodes
            .iter()
            .map(|it| json!({"id": it.id, "address": it.broker.address}));
        json!({
            "bootstrap_servers": self.bootstrap_servers(),
            "schema_registry_url": self.schema_registry_url(),
            "dir": self.dir.to_string_lossy(),
            "nodes": Vec::from_iter(nodes),
        })
    }

    /// Returns when all nodes serve, the topics have leaders, and the coordinators have loaded.
    pub(super) async fn start_all(&mut self, topics: &[(String, i32)]) -> Result<(), Failure> {
        self.nodes.iter_mut().try_for_each(Node::start)?;
        self.until(async |it| ready::brokers(&it.running()).await)
            .await?;
        self.until(async |it| ready::create_topics(&it.nodes[0], topics).await)
            .await?;
        for at in 0..self.nodes.len() {
            self.until(async |it| ready::services(&it.nodes[at], topics).await)
                .await?;
        }
        Ok(())
    }

    /// No node can serve without a majority, so the start that completes one waits for the earlier nodes too.
    pub(super) async fn start(&mut self, id: i32) -> Result<(), Failure> {
        self.node(id)?.start()?;
        if 2 * self.running().len() <= self.nodes.len() {
            return Ok(());
        }
        self.until(async |it| ready::brokers(&it.running()).await)
            .await
    }

    /// Sends the signals to a node, and waits for their effect.
    pub(super) async fn signal(
        &mut self,
        id: i32,
        signals: &[Signal],
        effect: State,
    ) -> Result<(), Failure> {
        let node = self.node(id)?;
        signals.iter().try_for_each(|it| node.signal(*it))?;
        self.until(async |it| {
            let has_effect = it
                .nodes
                .iter()
                .any(|it| (it.id, it.state()) == (id, effect));
            ready::require(has_effect, "the node has not reacted to the signal")
        })
        .await
    }

    pub(super) async fn leader(&mut self, topic: &str, partition: i32) -> Result<i32, Failure> {
        self.until(async |it| ready::leader(&it.running(), topic, partition).await)
            .await
    }

    /// Fails if a node has exited by itself since the last check.
    pub(super) fn check_nodes(&mut self) -> Result<(), Failure> {
        self.nodes.iter_mut().try_for_each(Node::check)
    }

    fn node(&mut self, id: i32) -> Result<&mut Node, Failure> {
        self.check_nodes()?;
        let node = self.nodes.iter_mut().find(|it| it.id == id);
        node.ok_or_else(|| Failure::Refused(format!("there is no node {id}")))
    }

    fn running(&self) -> Vec<&Node> {
        self.nodes
            .iter()
            .filter(|it| it.state() == State::Running)
            .collect()
    }

    async fn until<T>(
        &mut self,
        attempt: impl AsyncFn(&Self) -> Result<T, NotReady>,
    ) -> Result<T, Failure> {
        let began = Instant::now();
        loop {
            self.check_nodes()?;
            match attempt(self).await {
                Ok(value) => return Ok(value),
                Err(NotReady::Fatal(why)) => return refuse(why),
                Err(NotReady::Retriable(why)) if TIMEOUT < began.elapsed() => {
                    let logs = joined(
                        self.running()
                            .iter()
                            .map(|it| format!("node {}:\n{}", it.id, it.log_tail())),
                        "\n",
                    );
                    return refuse(format!("timed out after {TIMEOUT:?}: {why}\n{logs}"));
                }
                Err(NotReady::Retriable(_)) => {
                    sleep((began.elapsed() / 10).clamp(BACKOFF_MIN, BACKOFF_MAX)).await
                }
            }
        }
    }
}

fn settings(
    node: &Node,
    voters: &str,
    options: &Options,
) -> Result<BTreeMap<String, String>, Failure> {
    let (broker, controller) = (node.broker.address, node.controller.address);
    let registry = node.registry.as_ref().map(|it| it.address.to_string());
    let fixed = [
        ("process.roles", "broker,controller"),
        ("node.id", &node.id.to_string()),
        ("controller.quorum.voters", voters),
        ("controller.listener.names", "CONTROLLER"),
        (
            "listeners",
            &format!("PLAINTEXT://{broker},CONTROLLER://{controller}"),
        ),
        ("advertised.listeners", &format!("PLAINTEXT://{broker}")),
        ("sordini.registry.listener", &registry.unwrap_or_default()),
        ("log.dirs", "data"),
        ("metadata.log.dir", "data"),
    ];
    let replicas = options.nodes.min(3).to_string();
    let min_isr = if options.nodes < 3 { "1" } else { "2" };
    let mut all = BTreeMap::from([
        ("group.initial.rebalance.delay.ms", "0"),
        ("default.replication.factor", &replicas),
        ("offsets.topic.num.partitions", "1"),
        ("offsets.topic.replication.factor", &replicas),
        ("transaction.state.log.num.partitions", "1"),
        ("transaction.state.log.replication.factor", &replicas),
        ("transaction.state.log.min.isr", min_isr),
        ("share.coordinator.state.topic.num.partitions", "1"),
        (
            "share.coordinator.state.topic.replication.factor",
            &replicas,
        ),
        ("share.coordinator.state.topic.min.isr", min_isr),
        ("sordini.console.listener", ""),
        ("sordini.metrics.listener", ""),
    ]);
    for pair in &options.overrides {
        // The word is not shown, because it may hold a password.
        let Some((key, value)) = pair.split_once('=') else {
            return usage("key=value is expected after each --override");
        };
        all.insert(key.trim(), value);
    }
    for (key, value) in fixed {
        if all.insert(key, value).is_some() {
            return usage(format!(
                "{key} cannot be overridden, because the sandbox sets it for each node"
            ));
        }
    }
    Ok(all
        .into_iter()
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect())
}
