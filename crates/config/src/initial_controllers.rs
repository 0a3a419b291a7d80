//! The voters with which a dynamic quorum begins: `sordini.initial.controllers`, and `--initial-controllers` of `sordini storage format`.

use std::collections::BTreeMap;

use protocol::{
    address::host_and_port,
    records::control::{KRaftVersionFeature, VoterEndpoint, VoterNode},
};
use storage::properties::decode_uuid;
use uuid::Uuid;

use crate::{
    address::Voter,
    listeners,
    settings::{Origin, Reader, Setting},
};

pub(super) const KEY: &str = "sordini.initial.controllers";

/// The same list in `bitnami/kafka`.
pub(super) const BITNAMI: &str = "KAFKA_INITIAL_CONTROLLERS";

const VOTERS: &str = "controller.quorum.voters";
const SERVERS: &str = "controller.quorum.bootstrap.servers";

/// Apache Kafka gives the directory ids below this one a meaning of their own, such as "unknown" and "lost".
const FIRST_DIRECTORY_ID: u128 = 100;

/// One voter of a new dynamic quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InitialController {
    pub id: i32,
    /// An IPv6 address stands here without its brackets.
    pub host: String,
    pub port: u16,
    /// The `directory.id` of the voter's metadata directory.
    pub directory: Uuid,
}

impl InitialController {
    /// Parses `id@host:port:directory,...`. The error names the first entry that is malformed or repeats a node id.
    pub fn parse_list(text: &str) -> Result<Vec<InitialController>, String> {
        let mut all: Vec<InitialController> = Vec::new();
        for entry in text.split(',').map(str::trim).filter(|it| !it.is_empty()) {
            let controller = InitialController::parse(entry)?;
            if all.iter().any(|other| other.id == controller.id) {
                return Err(format!("Node id {} was specified more than once.", controller.id));
            }
            all.push(controller);
        }
        Ok(all)
    }

    /// The voter as the metadata log records it. `listener` is the first of `controller.listener.names`.
    pub fn voter(&self, listener: &str) -> VoterNode {
        VoterNode {
            voter_id: self.id,
            voter_directory_id: self.directory,
            endpoints: vec![VoterEndpoint {
                name: listener.to_owned(),
                host: self.host.clone(),
                port: self.port,
            }],
            k_raft_version_feature: KRaftVersionFeature {
                min_supported_version: 0,
                max_supported_version: 1,
            },
        }
    }

    /// `host:port`
    fn address(&self) -> String {
        host_and_port(&self.host, self.port.into())
    }

    fn parse(entry: &str) -> Result<InitialController, String> {
        let parts = entry.rsplit_once(':');
        let parts = parts.and_then(|(voter, directory)| Some((Voter::parse(voter)?, directory)));
        let Some((Voter { id, host, port }, directory)) = parts else {
            return Err(format!("`{entry}` is not of the form id@host:port:directory."));
        };
        match decode_uuid(directory) {
            Some(directory) if FIRST_DIRECTORY_ID <= directory.as_u128() => {
                Ok(InitialController { id, host, port, directory })
            }
            _ => Err(format!(
                "Failed to parse the directory id in `{entry}`. `sordini storage random-uuid` prints a valid one."
            )),
        }
    }
}

/// Fills in the settings by which this node finds the initial controllers. A malformed list is left to [`read`].
pub(super) fn complete(fixed: &mut BTreeMap<String, Setting>) {
    let value = |key: &str| fixed.get(key).map_or("", |it| it.value.trim());
    let all = InitialController::parse_list(value(KEY)).unwrap_or_default();
    let Some(origin) = fixed.get(KEY).filter(|_| !all.is_empty()) else {
        return;
    };
    let origin = origin.origin.clone();
    let is_bitnami = origin == Origin::Environment(BITNAMI.to_owned());
    if !value(VOTERS).is_empty() {
        if is_bitnami {
            fixed.remove(KEY);
        }
        return;
    }
    let is_listed = all.iter().any(|it| value("node.id").parse() == Ok(it.id));
    let is_observer = !is_listed && value("process.roles").contains("controller");
    let (key, entries): (_, Vec<String>) = if is_bitnami && !is_observer {
        // The metadata of a cluster that began as a static quorum may lack the voters' addresses.
        let voter = |it: &InitialController| format!("{}@{}", it.id, it.address());
        (VOTERS, all.iter().map(voter).collect())
    } else if is_observer || value(SERVERS).is_empty() {
        // An observer whose only bootstrap server is its own address, as in Bitnami's default, would begin a cluster of its own.
        let set = Some(value(SERVERS).to_owned()).filter(|it| !it.is_empty());
        let listed = all.iter().map(InitialController::address);
        (SERVERS, set.into_iter().chain(listed).collect())
    } else {
        return;
    };
    fixed.insert(key.to_owned(), Setting::new(&entries.join(","), origin));
}

pub(super) fn read(read: &mut Reader<'_>) -> Vec<InitialController> {
    let all = InitialController::parse_list(&read.list(KEY).join(",")).unwrap_or_else(|why| {
        read.refuse(KEY, &why);
        Vec::new()
    });
    let is_listed = |id: i32| all.iter().any(|it| it.id == id);
    let voters = listeners::voters(read);
    let are_the_voters = voters.len() == all.len() && voters.iter().all(|it| is_listed(it.id));
    if !all.is_empty() && !voters.is_empty() && !are_the_voters {
        read.refuse(KEY, &format!("{VOTERS} names other nodes. Remove one of the two settings"));
    }
    if read.optional_int("node.id").is_some_and(is_listed)
        && (read.list("process.roles") == ["broker"]
            || read.list("controller.listener.names").is_empty())
    {
        read.refuse(
            KEY,
            "this node is in the list, so it needs the role of a controller (process.roles) and controller.listener.names",
        );
    }
    all
}
