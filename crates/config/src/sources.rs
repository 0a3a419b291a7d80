//! The sources of the static configuration: built-in values, the file, the environment, overrides.

use std::{
    collections::BTreeMap,
    ffi::OsString,
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use network::text_file;

use crate::{
    Config,
    directories::{self, DEFAULT_DIR, KAFKAS_DIR},
    environment::{self, Environment},
    error::Error,
    initial_controllers,
    jaas_file::JaasFile,
    java_options, listeners, memory, properties, providers,
    settings::{ALLOWED_URLS, Build, FLUSH_SINGLE_REPLICA, Origin, Problem, Setting, Settings},
    table, tiering,
};

/// The settings of a single node without any configuration.
const SINGLE_NODE: &[(&str, &str)] = &[
    ("controller.listener.names", "CONTROLLER"),
    ("node.id", "1"),
    ("process.roles", "broker,controller"),
];

/// Its internal topics, which a single broker can hold.
pub(super) const UNREPLICATED: &[(&str, &str)] = &[
    ("offsets.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("transaction.state.log.replication.factor", "1"),
];

/// Do these overrides show that the node is part of a cluster that is meant to replicate?
fn expect_replicas(overrides: &[(String, String)]) -> bool {
    overrides.iter().any(|(key, value)| match &**key {
        "controller.quorum.voters" | initial_controllers::KEY => 3 <= value.split(',').count(),
        _ => {
            key.ends_with(".replication.factor") && value.trim().parse().is_ok_and(|it: i16| 1 < it)
        }
    })
}

/// Where the configuration is to be read from.
#[derive(Debug, Default)]
pub struct Sources {
    pub file: Option<PathBuf>,
    pub environment: Vec<(String, String)>,
    pub overrides: Vec<(String, String)>,
}

impl Sources {
    /// With this process' environment, whose variables are read like the lines of a file.
    pub fn of_process(file: Option<PathBuf>, overrides: Vec<(String, String)>) -> Sources {
        let text = |text: OsString| text_file::decode_property_text(text.as_bytes()).0;
        let variables = std::env::vars_os();
        Sources {
            file,
            environment: variables.map(|(name, value)| (text(name), text(value))).collect(),
            overrides,
        }
    }
}

impl Config {
    /// Reads the file, and puts the environment and the overrides on top.
    pub fn load(sources: &Sources) -> Result<Config, Error> {
        let file = match &sources.file {
            Some(path) => read(path)?,
            None => Vec::new(),
        };
        Config::of(Build::THIS, file, &sources.environment, &sources.overrides)
    }

    /// A single node with these settings, for a test or another caller that starts a broker in its own process. By default it
    /// does not sync a write before it acknowledges it.
    pub fn single_node(settings: &[(&str, &str)]) -> Result<Config, Error> {
        let own = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
        let overrides: Vec<(String, String)> = settings.iter().map(own).collect();
        let unsynced = (FLUSH_SINGLE_REPLICA.to_owned(), Setting::new("false", Origin::BuiltIn));
        Config::of(Build::THIS, vec![unsynced], &[], &overrides)
    }

    pub(super) fn of(
        build: Build,
        file: Vec<(String, Setting)>,
        environment: &[(String, String)],
        overrides: &[(String, String)],
    ) -> Result<Config, Error> {
        refuse_swallowed(&file)?;
        let mut fixed: BTreeMap<String, Setting> = file.into_iter().collect();
        let from_file = fixed.values().any(|it| it.origin != Origin::BuiltIn);
        let mut from_environment = false;
        let told = Environment::read(environment, &|path| text_file::read(Path::new(path)));
        for (key, (value, variable)) in told.properties {
            if told.derived.contains(&key) && fixed.contains_key(&key) {
                continue;
            }
            // `KAFKA_HOME` and the like of some shell are not a configuration.
            from_environment |= table::broker(&key).is_some();
            fixed.insert(key, Setting::new(&value, Origin::Environment(variable)));
        }
        let has_settings = from_file || from_environment;
        if !has_settings {
            let unreplicated = UNREPLICATED.iter().filter(|_| !expect_replicas(overrides));
            for (key, value) in SINGLE_NODE.iter().chain(unreplicated) {
                fixed.entry((*key).to_owned()).or_insert(Setting::new(value, Origin::BuiltIn));
            }
        }
        for (key, value) in overrides {
            fixed.insert(key.clone(), Setting::new(value, Origin::Override));
        }
        let volume = told.defaults.get("log.dirs").map(|(dir, _)| dir.clone());
        for (key, (value, variable)) in told.defaults {
            let is_set = |key: &str| fixed.get(key).is_some_and(|it| it.origin != Origin::BuiltIn);
            if !(is_set(&key) || key == "log.dirs" && is_set("log.dir")) {
                fixed.insert(key, Setting::new(&value, Origin::Environment(variable)));
            }
        }
        let is_unconfigured = !has_settings && !fixed.contains_key("log.dirs");
        let mut dir_warning = None;
        if !fixed.contains_key("log.dirs") && !fixed.contains_key("log.dir") {
            let mut dir = DEFAULT_DIR;
            if has_settings {
                (dir, dir_warning) = directories::choose(DEFAULT_DIR, KAFKAS_DIR);
            }
            fixed.insert("log.dirs".to_owned(), Setting::new(dir, Origin::BuiltIn));
        }
        providers::resolve(&mut fixed, environment)?;
        complete(&mut fixed);
        initial_controllers::complete(&mut fixed);
        memory::shrink_defaults(&mut fixed, protocol::memory::scaled);
        if !fixed.contains_key("listeners")
            && let Some(advertised) = fixed.get("advertised.listeners")
            && let Origin::Environment(_) = advertised.origin
        {
            let listeners = environment::listeners_of(&advertised.value);
            let derived = Setting::new(&listeners, advertised.origin.clone());
            fixed.insert("listeners".to_owned(), derived);
        }
        let mut settings = Settings::new(fixed);
        settings.build = build;
        settings.is_unconfigured = is_unconfigured;
        // A container's own loopback interface is of no use to its clients.
        if environment.iter().all(|(name, _)| name != "SORDINI_IMAGE") {
            listeners::default_to_loopback(&mut settings);
        }
        let mut java = java_options::read(environment);
        settings.jaas_file = told
            .jaas_file
            .map(|path| Arc::new(JaasFile::read(&path, |name| java.get(name).cloned())));
        settings.allowed_urls = java.remove(ALLOWED_URLS);
        settings.default_trust = security::tls::DefaultTrust::read(|name| java.get(name).cloned());
        let mut config = Config::build(settings)?;
        config.restore_generated_id();
        config.cluster_id = told.cluster_id;
        config.has_cluster_id_of_image = told.has_cluster_id_of_image;
        config.first_accounts = told.accounts;
        config.first_topics = told.topics;
        config.warnings.extend(told.warnings.into_iter().chain(dir_warning));
        let options = java_options::revocation(environment);
        let warning = crate::tls::revocation_warning(&options, &config);
        config.warnings.extend(warning);
        let warning = volume.and_then(|dir| warning_of_unused_data(Path::new(&dir), &config));
        config.warnings.extend(warning);
        Ok(config)
    }
}

/// The lines of a client's file, with references to config providers resolved.
pub fn client_properties(path: &Path) -> Result<Vec<(String, String)>, Error> {
    let mut lines = read(path)?.into_iter().collect();
    providers::resolve(&mut lines, &Sources::of_process(None, Vec::new()).environment)?;
    Ok(lines.into_iter().map(|(key, it)| (key, it.value)).collect())
}

/// The image has found data in `volume`, and a variable or a mounted file names other directories. The node would seem to have lost it.
fn warning_of_unused_data(volume: &Path, config: &Config) -> Option<String> {
    let identity = |dir: &Path| dir.join("meta.properties").canonicalize().ok();
    let data = Some(identity(volume)?);
    let origin = config.origin("log.dirs").filter(|it| *it != Origin::BuiltIn);
    let origin = origin.or_else(|| config.origin("log.dir"))?;
    config.all_dirs().all(|dir| identity(dir) != data).then(|| {
        format!(
            "{} has the data of a node, and is not among the log directories ({origin}). If that data is this node's, name the \
             directory in log.dirs",
            volume.display()
        )
    })
}

/// A stray backslash makes the next line a part of the value. If that line has a secret, any error message about the value would
/// show it.
fn refuse_swallowed(file: &[(String, Setting)]) -> Result<(), Error> {
    let secrets = table::BROKER.iter().chain(table::SORDINI).filter(|key| key.is_sensitive());
    let settings = Settings::new(file.iter().cloned().collect());
    let swallowed = |(name, setting): &(String, Setting)| {
        let (before, _) = setting.value.split_once('=')?;
        let before = before.trim_end();
        let mut names = secrets.clone().map(|key| key.name);
        let secret = names.find(|name| before.ends_with(name));
        let secret = secret.or_else(|| tiering::secret_at_end(&settings, before))?;
        Some(Problem {
            reason: format!(
                "the value of {name} goes on with {secret}: a backslash is too many, or a line break is missing"
            ),
            origin: Some(setting.origin.clone()),
            allowed: None,
        })
    };
    file.iter().find_map(swallowed).map_or(Ok(()), |problem| Err(Error::Invalid(vec![problem])))
}

/// Fills in the implied settings: a node's id under both of its names, and its roles.
fn complete(fixed: &mut BTreeMap<String, Setting>) {
    // Before Kafka 4.0 it had another name.
    if let Some(secret) = fixed.remove("delegation.token.master.key") {
        let key = "delegation.token.secret.key";
        fixed.entry(key.to_owned()).or_insert(secret);
    }
    crate::zookeeper::unset_generated_id(fixed);
    for (key, other) in [("node.id", "broker.id"), ("broker.id", "node.id")] {
        let is_set = fixed.get(key).is_some_and(|setting| setting.origin != Origin::BuiltIn);
        if let Some(setting) = fixed.get(other).filter(|_| !is_set) {
            let setting = setting.clone();
            fixed.insert(key.to_owned(), setting);
        }
    }
    // Kafka demands these. A configuration without them, such as a Compose file for older brokers, means one node.
    for (key, value) in
        [("node.id", "1"), ("broker.id", "1"), ("process.roles", "broker,controller")]
    {
        let built_in = || Setting::new(value, Origin::BuiltIn);
        fixed.entry(key.to_owned()).or_insert_with(built_in);
    }
}

fn read(path: &Path) -> Result<Vec<(String, Setting)>, Error> {
    let text = text_file::read_properties(path)
        .map_err(|source| Error::Unreadable { path: path.to_owned(), source })?;
    let properties = properties::parse(&text).map_err(|(line, reason)| Error::Malformed {
        path: path.to_owned(),
        line,
        reason,
    })?;
    let setting = |property: properties::Property| {
        let origin = Origin::File { path: path.to_owned(), line: property.line };
        (property.key, Setting::new(&property.value, origin))
    };
    Ok(properties.into_iter().map(setting).collect())
}
