//! The facts of a node's file, and of its directories and credentials if this is its machine.
//!
//! The node may be running, so nothing here takes a lock or writes.

use std::{
    fs,
    io::{self, Read},
    path::{Path, PathBuf},
    sync::Arc,
};

use config::{Config, Error, Origin, Sources};
use network::stream::ConnectionSecurity;
use security::{sasl::client::SaslCredentials, tls};

use super::{
    cluster::connect,
    facts::{
        ClusterFacts, DirectoryContents, DirectoryFacts, NodeFacts, NodeFile, NodeSoftware,
        SettingValues,
    },
    metadata_log,
};
use crate::words;

/// The size of the beginning that all message formats have in common: offset, length, CRC or leader epoch, and magic.
const PREFIX_SIZE: usize = 17;

/// A function that returns the address of one of a node's listeners.
type AddressOf = fn(&NodeFacts) -> Option<String>;

/// Reads a file as a node with only these variables would.
pub(super) fn read(path: &Path, environment: &[(String, String)], cluster_id: &str) -> NodeFile {
    let (config, refusals) = load(path, environment);
    let mut file = NodeFile {
        path: path.to_owned(),
        values: file_values(path),
        refusals,
        ..NodeFile::default()
    };
    for (key, value, origin) in config.iter().flat_map(Config::effective) {
        if origin.is_some_and(|it| *it != Origin::BuiltIn) {
            file.values.insert(key.to_owned(), value);
        }
    }
    let variable = |name: &str| Some(environment.iter().rfind(|it| it.0 == name)?.1.clone());
    let tiering = config.as_ref().and_then(|it| it.tiering.as_ref());
    file.missing_credentials = tiering.and_then(|it| it.bucket.missing_credentials(variable));
    file.config = config;
    let first =
        |keys: [&str; 2]| keys.map(|key| file.value(key)).into_iter().find(|it| !it.is_empty());
    let id = first(["node.id", "broker.id"]).and_then(|it| it.parse().ok());
    let log_dirs = first(["log.dirs", "log.dir"]).unwrap_or("/tmp/kafka-logs");
    let mut dirs: Vec<PathBuf> = words(log_dirs).map(PathBuf::from).collect();
    let of_metadata = words(file.value("metadata.log.dir")).map(PathBuf::from).next();
    dirs.extend(of_metadata.filter(|it| !dirs.contains(it)));
    if let Some(id) = id {
        let look = |path: PathBuf| {
            let dir = look_into(&path, cluster_id, id).unwrap_or_else(DirectoryFacts::Unreadable);
            (path, dir)
        };
        file.dirs = dirs.into_iter().map(look).collect();
    }
    file.id = id;
    file
}

/// Returns the settings in a properties file, or none if it cannot be read.
pub(super) fn file_values(path: &Path) -> SettingValues {
    SettingValues::from_iter(client::literal_properties(path).unwrap_or_default())
}

fn load(path: &Path, environment: &[(String, String)]) -> (Option<Config>, Vec<String>) {
    let mut sources = Sources {
        file: Some(path.to_owned()),
        environment: environment.to_vec(),
        overrides: Vec::new(),
    };
    let mut problems = match Config::load(&sources) {
        Ok(config) => return (Some(config), Vec::new()),
        Err(Error::Invalid(problems)) => problems,
        Err(err) => return (None, vec![err.to_string()]),
    };
    // A failed reference to a config provider ends the load early, so a second load without providers finds the other problems.
    sources.overrides.push(("config.providers".to_owned(), String::new()));
    if let Err(Error::Invalid(mut more)) = Config::load(&sources) {
        more.retain(|it| {
            !it.reason.contains("${") && problems.iter().all(|known| known.origin != it.origin)
        });
        problems.append(&mut more);
    }
    (None, problems.iter().map(ToString::to_string).collect())
}

fn look_into(dir: &Path, cluster_id: &str, node_id: i32) -> Result<DirectoryFacts, String> {
    let meta = dir.join("meta.properties");
    if !meta.try_exists().map_err(|err| err.to_string())? {
        return Ok(DirectoryFacts::Remote);
    }
    let meta =
        SettingValues::from_iter(client::literal_properties(&meta).map_err(|err| err.to_string())?);
    let value = |key: &str| meta.get(key).map(|it| it.trim());
    let id = value("node.id").or(value("broker.id"));
    if value("cluster.id") != Some(cluster_id) || id != Some(&node_id.to_string()) {
        return Ok(DirectoryFacts::Remote);
    }
    Ok(DirectoryFacts::Local(DirectoryContents {
        version: value("version").unwrap_or("0").to_owned(),
        old_logs: old_logs(dir).map_err(|err| err.to_string())?,
        metadata: metadata_log::read(dir)?,
    }))
}

/// Returns the logs that have messages of magic 0 or 1. The first message of each segment is enough, because old formats precede the
/// current one, which is all that KRaft's brokers write.
fn old_logs(dir: &Path) -> io::Result<Vec<String>> {
    let mut old = Vec::new();
    for name in names(dir)? {
        let (_, index) = name.rsplit_once('-').unwrap_or_default();
        let log = dir.join(&name);
        if index.parse::<u32>().is_err() || !log.is_dir() {
            continue;
        }
        for segment in names(&log)?.iter().filter(|it| it.ends_with(".log")) {
            if begins_with_old_message(&log.join(segment))? {
                old.push(name);
                break;
            }
        }
    }
    Ok(old)
}

fn begins_with_old_message(segment: &Path) -> io::Result<bool> {
    let mut prefix = [0; PREFIX_SIZE];
    match fs::File::open(segment).and_then(|mut it| it.read_exact(&mut prefix)) {
        // A preallocated segment begins with zeros, which are no message.
        Ok(()) => Ok(prefix[16] < 2 && prefix[8..12] != [0; 4]),
        Err(err)
            if matches!(err.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof) =>
        {
            Ok(false)
        }
        Err(err) => Err(err),
    }
}

/// Returns the sorted names in a directory. A missing directory counts as empty, because a running broker deletes logs.
pub(super) fn names(dir: &Path) -> io::Result<Vec<String>> {
    let entries = match fs::read_dir(dir) {
        Err(err) if err.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let mut names = names.collect::<io::Result<Vec<String>>>()?;
    names.sort();
    Ok(names)
}

/// On the node's machine, opens its stores and connects to the other nodes, as sordini would with this file.
///
/// The credentials go only to addresses that the cluster has named. The program of each controller that responds is noted in `cluster`.
pub(super) async fn try_credentials(file: &mut NodeFile, cluster: &mut ClusterFacts) {
    let Some(config) = file.config.as_ref().filter(|_| file.is_local()) else {
        return;
    };
    let mut failures = Vec::new();
    for listener in config.listeners.iter().chain(&config.controller_listeners) {
        let opened = config.tls.get(&listener.name).cloned().map(tls::TlsServer::open);
        if let Some(Err(err)) = opened {
            failures.push(format!("the listener {} has no TLS: {err}", listener.name));
        }
    }
    let to_controllers = config.controller_listener_name.as_deref().unwrap_or_default();
    let to_brokers = &config.inter_broker_listener_name;
    let ways: [(_, _, AddressOf); 2] = [
        (to_controllers, &config.controller_credentials, |it| it.controller_address.clone()),
        (to_brokers, &config.inter_broker_credentials, |it| it.inter_broker_address.clone()),
    ];
    for (listener, credentials, address) in ways.into_iter().take(1 + usize::from(config.is_broker))
    {
        let security = match security(config, listener, credentials.clone()) {
            Ok(security) => security,
            Err(err) => {
                failures.push(format!("the listener {listener} has no TLS: {err}"));
                continue;
            }
        };
        let nodes = cluster.nodes.iter().filter(|(_, node)| !node.is_fenced);
        let addresses = nodes.filter_map(|(id, node)| Some((*id, address(node)?)));
        for (id, connected) in connect(addresses.collect(), &security).await {
            match connected {
                Ok(peer) => {
                    _ = cluster
                        .node(id)
                        .software
                        .get_or_insert_with(|| NodeSoftware::of(peer.versions()))
                }
                // A node does not connect to itself, and needs no credentials if it is alone.
                Err(_) if id == config.node_id => (),
                Err(why) => {
                    failures.push(format!("sordini does not reach node {id} on {listener}: {why}"))
                }
            }
        }
    }
    file.connection_failures = failures;
}

fn security(
    config: &Config,
    listener: &str,
    credentials: Option<Arc<SaslCredentials>>,
) -> Result<ConnectionSecurity, tls::TlsError> {
    let tls = config.tls.get(listener).cloned().map(tls::TlsClient::open);
    let tls = tls.transpose()?.map(Arc::new);
    Ok(ConnectionSecurity { tls, credentials })
}
