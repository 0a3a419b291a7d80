//! The options that say where a tool's cluster is, and how to authenticate to it.
//!
//! A tool never guesses its cluster, unless it calls [`ConnectionOptions::guessing`]. [`target`] has the rules of the choice.

mod named;
pub(crate) mod target;

use std::{
    env,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Args;
use client::{Client, ClientSettings, registry::RegistryClient};

use self::target::{
    CONFIG_VARIABLE, ClusterVariables, SERVERS_VARIABLE, TargetCluster, TargetOrigin,
};
use crate::{
    ToolConsole, ToolError, ToolResult, not_together, tuning::Properties, units, usage, words,
};

const REGISTRY_URL: &str = "schema.registry.url";
const REGISTRY_VARIABLE: &str = "SCHEMA_REGISTRY_URL";

/// The options that say where the cluster is, and how to connect to it.
#[derive(Debug, Clone, Args)]
pub(crate) struct ConnectionOptions {
    /// The brokers to connect to first; by default those in KAFKA_BOOTSTRAP_SERVERS
    #[arg(short, long, value_name = "host:port,...")]
    bootstrap_server: Option<String>,
    /// The cluster whose brokers and client properties are in ~/.config/sordini/clusters/NAME.properties
    #[arg(long = "cluster", alias = "cluster-name", value_name = "name")]
    cluster_name: Option<String>,
    /// Client properties: TLS, SASL, client.id, timeouts. For the brokers in KAFKA_BOOTSTRAP_SERVERS, the default is the file that
    /// SORDINI_COMMAND_CONFIG names
    #[arg(short, long, value_name = "file")]
    pub(crate) command_config: Option<PathBuf>,
    /// If no broker responds, try again for up to default.api.timeout.ms, as Kafka's tools do
    // The option may be given twice: the image's scripts give it, and so may their caller.
    #[arg(long, overrides_with = "wait")]
    pub(crate) wait: bool,
    #[arg(skip)]
    only_reads: bool,
}

/// The connection options of a tool that can call controllers in place of brokers.
#[derive(Debug, Clone, Args)]
pub(crate) struct BrokerOrControllerOptions {
    #[command(flatten)]
    pub(crate) common: ConnectionOptions,
    /// The controllers to connect to first, in place of brokers
    #[arg(short = 'C', long, value_name = "host:port,...")]
    pub(crate) bootstrap_controller: Option<String>,
}

impl ConnectionOptions {
    pub(crate) fn new(servers: Option<String>, config: Option<PathBuf>, wait: bool) -> Self {
        Self {
            bootstrap_server: servers,
            cluster_name: None,
            command_config: config,
            wait,
            only_reads: false,
        }
    }

    /// Returns the options with this value of `--cluster`.
    pub(crate) fn named(self, cluster_name: Option<String>) -> Self {
        Self { cluster_name, ..self }
    }

    /// Returns the options for a command that changes nothing. Such a command tries `localhost:9092` if no cluster is named.
    pub(crate) fn guessing(&self) -> Self {
        self.guessing_if(true)
    }

    /// Works like [`Self::guessing`] if `only_reads` is true, for a tool of which only some actions change nothing.
    pub(crate) fn guessing_if(&self, only_reads: bool) -> Self {
        Self { only_reads, ..self.clone() }
    }

    /// Returns the options with `servers` as the brokers, unless an option names a cluster.
    pub(crate) fn or_servers(&self, servers: Option<String>) -> Self {
        let servers = servers.filter(|_| self.cluster_name.is_none());
        Self { bootstrap_server: self.bootstrap_server.clone().or(servers), ..self.clone() }
    }

    /// Connects with this `client_id`. Prints a notice if it has to wait for a broker.
    pub(crate) async fn open(
        &self,
        client_id: &str,
        console: &mut ToolConsole,
    ) -> ToolResult<Client> {
        self.open_within(None, client_id, console).await
    }

    /// Works like [`Self::open`]. `timeout_ms` replaces `default.api.timeout.ms`.
    pub(crate) async fn open_within(
        &self,
        timeout_ms: Option<u64>,
        client_id: &str,
        console: &mut ToolConsole,
    ) -> ToolResult<Client> {
        let mut settings = self.settings(client_id)?;
        if let Some(ms) = timeout_ms {
            settings.api_timeout = Duration::from_millis(ms);
        }
        self.connect(settings, console).await
    }

    /// Works like [`Self::open`], with settings that the caller has changed.
    pub(crate) async fn connect(
        &self,
        settings: ClientSettings,
        console: &mut ToolConsole,
    ) -> ToolResult<Client> {
        let servers = self.announce_servers(console)?;
        let timeout = settings.api_timeout.as_millis();
        let waiting = |err: &client::Error| {
            console.error(&format!("{err} Trying again for {timeout} ms."));
        };
        Ok(Client::connect(&servers, settings, waiting).await?)
    }

    /// Returns the bootstrap servers. Prints a notice if they are a guess, or if the file of [`CONFIG_VARIABLE`] is not used for them.
    pub(crate) fn announce_servers(&self, console: &mut ToolConsole) -> ToolResult<String> {
        let target = self.target()?;
        target.notice.iter().for_each(|notice| console.error(notice));
        let redirect = target::redirect_key(&target.servers);
        let redirected = default_properties(&target)?.into_iter().find(|(key, _)| *key == redirect);
        Ok(redirected.map_or(target.servers, |(_, servers)| servers))
    }

    /// Fails if no cluster is named. A tool calls this before slow work or other checks.
    pub(crate) fn require_servers(&self) -> ToolResult {
        self.target().map(drop)
    }

    pub(crate) fn is_guess(&self) -> bool {
        self.target().is_ok_and(|it| it.origin == TargetOrigin::Guess)
    }

    pub(crate) fn settings(&self, client_id: &str) -> ToolResult<ClientSettings> {
        let mut settings = ClientSettings::new(client_id);
        for (key, value) in self.properties(None, &[])? {
            settings.set(&key, &value)?;
        }
        settings.waits = self.wait;
        Ok(settings)
    }

    /// Returns the client properties in the order in which they apply: those of the cluster's file, and then
    /// [`Self::given_properties`].
    pub(crate) fn properties(
        &self,
        file: Option<&PathBuf>,
        pairs: &[String],
    ) -> ToolResult<Properties> {
        self.after_defaults(self.given_properties(file, pairs)?)
    }

    /// Puts the properties of the file of `--cluster` or of [`CONFIG_VARIABLE`] before `given`, if such a file applies.
    pub(crate) fn after_defaults(&self, given: Properties) -> ToolResult<Properties> {
        let defaults = default_properties(&self.target()?)?.into_iter();
        let defaults = defaults.filter(|(key, _)| {
            key != named::SERVERS_KEY && !key.starts_with(target::REDIRECT_PREFIX)
        });
        Ok(defaults.chain(given).collect())
    }

    /// Returns the client properties of the command line: from `file`, from `--command-config`, then the `key=value` pairs.
    pub(crate) fn given_properties(
        &self,
        file: Option<&PathBuf>,
        pairs: &[String],
    ) -> ToolResult<Properties> {
        let mut properties = Vec::new();
        for file in file.into_iter().chain(&self.command_config) {
            properties.extend(client::resolved_properties(file)?);
        }
        for pair in pairs {
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            properties.push((key.to_owned(), value.to_owned()));
        }
        Ok(without_units(properties))
    }

    /// Returns the schema registry, if `--registry` is given. `urls` is that option's value, which may be empty.
    pub(crate) fn registry(
        &self,
        urls: Option<&str>,
        properties: &[(String, String)],
    ) -> ToolResult<Option<RegistryClient>> {
        let urls = urls.map(|urls| self.registry_urls(urls, properties)).transpose()?;
        let urls = urls.as_deref();
        // The registry's default address is a guess, which must not get the credentials in the file of `CONFIG_VARIABLE`.
        if urls == Some("") && registry_of(properties).is_none() && self.target()?.config.is_some()
        {
            return usage(format!(
                "--registry needs a URL, because the file that {CONFIG_VARIABLE} names has no {REGISTRY_URL}."
            ));
        }
        let registry = urls.map(|urls| RegistryClient::new(urls, properties, self.wait));
        Ok(registry.transpose()?)
    }

    /// Returns the cluster's schema registry, if anything names it. `urls` is the value of `--registry`.
    ///
    /// [`REGISTRY_VARIABLE`] counts only if no option names the cluster, because it may belong to another one.
    pub(crate) fn named_registry(&self, urls: Option<&str>) -> ToolResult<Option<RegistryClient>> {
        let properties = self.properties(None, &[])?;
        let is_named = self.bootstrap_server.is_some() || self.cluster_name.is_some();
        let of_variable = env::var(REGISTRY_VARIABLE).ok().filter(|_| !is_named);
        let urls = [urls, registry_of(&properties), of_variable.as_deref()];
        let urls = urls.into_iter().flatten().find(|it| !it.is_empty());
        Ok(urls.map(|urls| RegistryClient::new(urls, &properties, self.wait)).transpose()?)
    }

    /// Returns the schema registry for a tool that calls no broker. `urls` is the value of `--registry`, which may be empty.
    ///
    /// The file of [`CONFIG_VARIABLE`] is not used for the default address, which is a guess, or if it names another registry.
    pub(crate) fn registry_alone(
        &self,
        urls: &str,
        console: &mut ToolConsole,
    ) -> ToolResult<RegistryClient> {
        let is_own = self.cluster_name.is_some() || self.command_config.is_some();
        let mut properties = match self.cluster_name {
            Some(_) => self.properties(None, &[])?,
            None if is_own => self.given_properties(None, &[])?,
            None => {
                let file = environment().config_file().map_err(ToolError::Usage)?;
                without_units(file.map(read_variables_file).transpose()?.unwrap_or_default())
            }
        };
        let urls = self.registry_urls(urls, &properties)?;
        let of_file = registry_of(&properties);
        let is_guess = urls.is_empty() && of_file.is_none();
        if is_guess && !self.only_reads && environment().servers.is_some() {
            // The default address may belong to another cluster.
            return usage(format!(
                "{SERVERS_VARIABLE} names a cluster, but nothing names its schema registry. Set {REGISTRY_VARIABLE}, or add --registry URL."
            ));
        }
        let is_other = of_file.is_some_and(|known| !words(&urls).all(|url| has_url(known, url)));
        if !is_own && !properties.is_empty() && (is_guess || is_other) {
            let why = if is_guess {
                "nothing names the registry. Use --registry"
            } else {
                "its file names another registry. Use --command-config"
            };
            console.error(&format!("{CONFIG_VARIABLE} is not used, because {why}."));
            properties.clear();
        }
        Ok(RegistryClient::new(&urls, &properties, self.wait)?)
    }

    /// Returns the URLs for [`RegistryClient::new`]. They are empty if the properties name the registry, or if the default address is to
    /// be tried.
    fn registry_urls(&self, option: &str, properties: &[(String, String)]) -> ToolResult<String> {
        if !option.is_empty() || registry_of(properties).is_some() {
            return Ok(option.to_owned());
        }
        match &self.cluster_name {
            // The variable and the default address may belong to another cluster.
            Some(name) => usage(format!(
                "Nothing names the schema registry of cluster '{name}'. Add {REGISTRY_URL} to its file, or use --registry URL."
            )),
            None => Ok(env::var(REGISTRY_VARIABLE).unwrap_or_default()),
        }
    }

    fn target(&self) -> ToolResult<TargetCluster> {
        let Some(name) = &self.cluster_name else {
            return TargetCluster::choose(self, &environment()).map_err(ToolError::Usage);
        };
        not_together(("cluster", true), ("bootstrap-server", self.bootstrap_server.is_some()))?;
        let target = named::find(name).map_err(ToolError::Usage)?;
        // The two files are not merged, because the result could have the account of one and the mechanism of the other.
        let config = target.config.filter(|_| self.command_config.is_none());
        Ok(TargetCluster { config, ..target })
    }
}

impl BrokerOrControllerOptions {
    /// Works like [`ConnectionOptions::guessing`].
    pub(crate) fn guessing(&self) -> Self {
        self.guessing_if(true)
    }

    pub(crate) fn guessing_if(&self, only_reads: bool) -> Self {
        Self { common: self.common.guessing_if(only_reads), ..self.clone() }
    }

    pub(crate) async fn open(
        &self,
        client_id: &str,
        console: &mut ToolConsole,
    ) -> ToolResult<Client> {
        let controllers = ("bootstrap-controller", self.bootstrap_controller.is_some());
        not_together(("bootstrap-server", self.common.bootstrap_server.is_some()), controllers)?;
        not_together(("cluster", self.common.cluster_name.is_some()), controllers)?;
        let connection = self.common.or_servers(self.bootstrap_controller.clone());
        let mut client = connection.open(client_id, console).await?;
        if self.bootstrap_controller.is_some() {
            client.turn_to_active_controller().await?;
        }
        Ok(client)
    }

    /// Whether an option names the cluster.
    pub(crate) fn has_address(&self) -> bool {
        self.common.bootstrap_server.is_some()
            || self.common.cluster_name.is_some()
            || self.bootstrap_controller.is_some()
    }
}

/// Returns the URLs of the registry that the properties name.
fn registry_of(properties: &[(String, String)]) -> Option<&str> {
    let (_, urls) = properties.iter().rfind(|(key, _)| key == REGISTRY_URL)?;
    Some(urls.trim()).filter(|it| !it.is_empty())
}

fn has_url(urls: &str, url: &str) -> bool {
    words(urls).any(|it| it.trim_end_matches('/') == url.trim_end_matches('/'))
}

/// Converts durations and sizes to plain numbers. An invalid value stays, because the client decides whether that is an error.
fn without_units(mut properties: Properties) -> Properties {
    for (key, value) in &mut properties {
        if let Ok(number) = units::setting_value(key, value) {
            *value = number;
        }
    }
    properties
}

fn environment() -> ClusterVariables {
    ClusterVariables {
        servers: env::var_os(SERVERS_VARIABLE),
        config: env::var_os(CONFIG_VARIABLE),
    }
}

fn default_properties(target: &TargetCluster) -> ToolResult<Properties> {
    Ok(without_units(match &target.config {
        None => Vec::new(),
        Some(file) if target.origin == TargetOrigin::Named => {
            named::properties(file).map_err(ToolError::Usage)?
        }
        Some(file) => read_variables_file(file)?,
    }))
}

fn read_variables_file(file: impl AsRef<Path>) -> ToolResult<Properties> {
    client::resolved_properties(file.as_ref())
        .or_else(|err| usage(format!("{CONFIG_VARIABLE} names a file that cannot be used: {err}")))
}
