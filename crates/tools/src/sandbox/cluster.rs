//! The nodes of a sandbox. Each operation on them returns when it has taken effect.

use std::{
    collections::BTreeSet,
    env,
    fs::Permissions,
    io,
    os::unix::fs::PermissionsExt,
    path::{self, Path, PathBuf},
    time::Duration,
};

use nix::sys::signal::Signal;
use serde_json::{Value, json};
use tempfile::{NamedTempFile, TempDir};
use tokio::time::{Instant, sleep};

use super::{
    SandboxOptions,
    node::{NodeProcessState, SandboxNode, SandboxPort},
    ready::{self, NotReady},
    settings::{self, SettingOverrides},
};
use crate::{ToolConsole, ToolError, ToolResult, joined, refuse};

/// The time that an operation may take. It is longer than a broker's session, and than a controlled shutdown without a quorum.
const TIMEOUT: Duration = Duration::from_secs(60);

const BACKOFF_MIN: Duration = Duration::from_millis(2);
const BACKOFF_MAX: Duration = Duration::from_millis(100);

pub(super) struct SandboxCluster {
    /// The nodes are declared first, so that they are dropped before their directory.
    nodes: Vec<SandboxNode>,
    dir: PathBuf,
    _temporary: Option<TempDir>,
    /// The nodes' warnings about their settings. `None` until all have started.
    warnings: Option<BTreeSet<String>>,
}

impl SandboxCluster {
    /// Reserves the ports and the directory, and starts nothing.
    pub(super) fn new(options: &SandboxOptions) -> ToolResult<Self> {
        let (dir, temporary) = match &options.dir {
            Some(dir) => (path::absolute(dir).map_err(ToolError::refused)?, None),
            None => {
                let dir = private_dir_in(&env::temp_dir())
                    .or_else(|err| refuse(format!("cannot create a temporary directory: {err}")))?;
                (dir.path().to_owned(), Some(dir))
            }
        };
        let dir_of = |id| dir.join(format!("node-{id}"));
        // A reused directory needs its earlier number of nodes, because other voters could elect a leader that lacks the metadata.
        if let Some(count) = (1..).take_while(|id| dir_of(*id).exists()).last()
            && count != options.nodes
        {
            return refuse(format!("{} has a sandbox that needs --nodes {count}", dir.display()));
        }
        let overrides = SettingOverrides::read(options)?;
        let password = uuid::Uuid::new_v4().to_string();
        let mut nodes = Vec::new();
        let mut port = options.port;
        for id in 1..=options.nodes {
            let mut node = SandboxNode::new(id, dir_of(id), port.take().unwrap_or(0))?;
            node.registry = options.schema_registry.then(|| SandboxPort::reserve(0)).transpose()?;
            if overrides.enable_security() {
                node.internal = Some((SandboxPort::reserve(0)?, password.clone()));
            }
            nodes.push(node);
        }
        let voters =
            joined(nodes.iter().map(|it| format!("{}@{}", it.id, it.controller.address)), ",");
        for node in &mut nodes {
            node.settings = settings::node_properties(node, &voters, options.nodes, &overrides)?;
        }
        Ok(Self { nodes, dir, _temporary: temporary, warnings: None })
    }

    pub(super) fn bootstrap_servers(&self) -> String {
        joined(self.nodes.iter().map(|it| it.broker.address), ",")
    }

    /// Writes the properties with which the tools are the sandbox's super user. A cluster without authentication or ACLs needs none.
    pub(super) fn write_command_config(&self) -> ToolResult<Option<NamedTempFile>> {
        let Some((_, password)) = self.nodes.first().and_then(|it| it.internal.as_ref()) else {
            return Ok(None);
        };
        let admin_servers = joined(self.nodes.iter().map(SandboxNode::admin_address), ",");
        let text = settings::tool_properties(&self.bootstrap_servers(), &admin_servers, password);
        // Only the owner can read the file, and it is removed when it is dropped.
        let written =
            NamedTempFile::new().and_then(|file| std::fs::write(&file, text).map(|()| file));
        written.map(Some).or_else(|err| refuse(format!("cannot write a temporary file: {err}")))
    }

    pub(super) fn schema_registry_urls(&self) -> Vec<String> {
        let ports = self.nodes.iter().filter_map(|it| it.registry.as_ref());
        ports.map(|it| format!("http://{}", it.address)).collect()
    }

    pub(super) fn has_started(&self) -> bool {
        self.warnings.is_some()
    }

    pub(super) fn log_tails(&self) -> String {
        let tail = |it: &&SandboxNode| format!("node {}:\n{}", it.id, it.log_tail());
        joined(self.running().iter().map(tail), "\n")
    }

    pub(super) fn describe(&self) -> Value {
        let nodes = self.nodes.iter().map(|it| json!({"id": it.id, "address": it.broker.address}));
        let urls = self.schema_registry_urls();
        json!({
            "bootstrap_servers": self.bootstrap_servers(),
            "schema_registry_url": (!urls.is_empty()).then(|| urls.join(",")),
            "warnings": self.warnings,
            "dir": self.dir.to_string_lossy(),
            "nodes": Vec::from_iter(nodes),
        })
    }

    /// Returns when the topics have leaders, the coordinators have loaded, and the cluster is ready for a fault. Prints the warnings.
    pub(super) async fn start_all(
        &mut self,
        topics: &[(String, i32)],
        console: &mut ToolConsole,
    ) -> ToolResult {
        self.nodes.iter_mut().try_for_each(SandboxNode::start)?;
        self.until(async |it| ready::brokers(&it.running()).await).await?;
        self.until(async |it| ready::create_topics(&it.nodes[0], topics).await).await?;
        for at in 0..self.nodes.len() {
            self.until(async |it| ready::services(&it.nodes[at], topics).await).await?;
        }
        self.settle().await?;
        let warnings = self.nodes.iter().flat_map(SandboxNode::warnings).collect();
        for warning in self.warnings.insert(warnings).iter() {
            console.error(&format!("warning: {warning}"));
        }
        Ok(())
    }

    pub(super) async fn start(&mut self, id: i32) -> ToolResult {
        self.node(id)?.start()?;
        self.settle().await
    }

    /// Waits until the running nodes are ready for a fault. Returns at once if they are not a majority, because none can serve then.
    pub(super) async fn settle(&mut self) -> ToolResult {
        if 2 * self.running().len() <= self.nodes.len() {
            return Ok(());
        }
        self.until(async |it| {
            ready::brokers(&it.running()).await?;
            ready::for_fault(&it.running()).await
        })
        .await
    }

    /// Sends the signals to a node, and waits for their effect.
    pub(super) async fn signal(
        &mut self,
        id: i32,
        signals: &[Signal],
        effect: NodeProcessState,
    ) -> ToolResult {
        let node = self.node(id)?;
        signals.iter().try_for_each(|it| node.signal(*it))?;
        self.until(async |it| {
            let has_effect = it.nodes.iter().any(|it| (it.id, it.state()) == (id, effect));
            ready::require(has_effect, "the node has not reacted to the signal")
        })
        .await
    }

    pub(super) async fn leader(&mut self, topic: &str, partition: i32) -> ToolResult<i32> {
        self.until(async |it| ready::leader(&it.running(), topic, partition).await).await
    }

    /// Fails if a node has exited by itself since the last check.
    pub(super) fn check_nodes(&mut self) -> ToolResult {
        self.nodes.iter_mut().try_for_each(SandboxNode::check)
    }

    fn node(&mut self, id: i32) -> ToolResult<&mut SandboxNode> {
        self.check_nodes()?;
        let node = self.nodes.iter_mut().find(|it| it.id == id);
        node.ok_or_else(|| ToolError::Refused(format!("there is no node {id}")))
    }

    fn running(&self) -> Vec<&SandboxNode> {
        self.nodes.iter().filter(|it| it.state() == NodeProcessState::Running).collect()
    }

    async fn until<T>(
        &mut self,
        attempt: impl AsyncFn(&Self) -> Result<T, NotReady>,
    ) -> ToolResult<T> {
        let began = Instant::now();
        loop {
            self.check_nodes()?;
            match attempt(self).await {
                Ok(value) => return Ok(value),
                Err(NotReady::Fatal(why)) => return refuse(why),
                Err(NotReady::Retriable(why)) if TIMEOUT < began.elapsed() => {
                    let logs = self.log_tails();
                    return refuse(format!("timed out after {TIMEOUT:?}: {why}\n{logs}"));
                }
                Err(NotReady::Retriable(_)) => {
                    sleep((began.elapsed() / 10).clamp(BACKOFF_MIN, BACKOFF_MAX)).await
                }
            }
        }
    }
}

/// Creates a temporary directory that other users cannot enter, whatever the umask is.
pub(super) fn private_dir_in(parent: &Path) -> io::Result<TempDir> {
    tempfile::Builder::new()
        .prefix("sordini-sandbox-")
        .permissions(Permissions::from_mode(0o700))
        .tempdir_in(parent)
}
