//! The known facts of a cluster and of its nodes' files (pure).

use std::{collections::BTreeMap, path::PathBuf};

use cluster::METADATA_VERSION;
use config::Config;
use kafka_protocol::messages::ApiVersionsResponse;
use protocol::{
    api::ApiKey,
    program::{Part, Program},
};

use super::releases::Release;

/// Settings by key.
pub(super) type Values = BTreeMap<String, String>;

/// Dynamic settings by key. A broker hides the value of a secret.
pub(super) type Dynamic = BTreeMap<String, Option<String>>;

/// Feature levels by name.
pub(super) type Levels = BTreeMap<String, i16>;

#[derive(Debug, Default)]
pub(super) struct Cluster {
    pub(super) id: String,
    /// The finalized levels.
    pub(super) features: Levels,
    pub(super) nodes: BTreeMap<i32, Node>,
    /// The active controller and its epoch.
    pub(super) leader: Option<(i32, i32)>,
    /// The voters are in the metadata log (`kraft.version` 1).
    pub(super) is_dynamic: bool,
    /// No node has listed the voters, so a node without `is_voter` may be one.
    pub(super) are_voters_unknown: bool,
    pub(super) topics: BTreeMap<String, Topic>,
    /// Partitions as `topic-index`.
    pub(super) under_replicated: Vec<String>,
    /// Partitions that move to other brokers or log directories.
    pub(super) moving: Vec<String>,
    /// The dynamic settings of all brokers.
    pub(super) broker_defaults: Dynamic,
    pub(super) failed_requests: Vec<FailedRequest>,
}

#[derive(Debug, Default)]
pub(super) struct Node {
    pub(super) is_broker: bool,
    pub(super) is_controller: bool,
    pub(super) is_voter: bool,
    /// Its `process.roles` were read, and have no controller.
    pub(super) is_only_broker: bool,
    /// The broker is fenced, or has replicas and is not registered.
    pub(super) is_fenced: bool,
    /// `None` if no listener of the node has responded.
    pub(super) software: Option<Software>,
    /// Why a listener has not responded.
    pub(super) failure: Option<String>,
    /// `None` if the active controller has not heard from the node.
    pub(super) progress: Option<Progress>,
    pub(super) controller_address: Option<String>,
    pub(super) inter_broker_address: Option<String>,
    pub(super) offline_dirs: Vec<String>,
    /// The static settings that the broker runs with, without secrets.
    pub(super) started_with: Values,
    pub(super) dynamic: Dynamic,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Software {
    /// With the highest `metadata.version` that it supports, or 0.
    Kafka(i16),
    Sordini {
        version: String,
        part: Option<Part>,
    },
}

/// How far a node's copy of the metadata log is behind the active controller's.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Progress {
    pub(super) lag: i64,
    /// The time since its last fetch.
    pub(super) silent_ms: i64,
    /// The time since it last had every record. `i64::MAX` if it never had.
    pub(super) behind_ms: i64,
}

#[derive(Debug, Default)]
pub(super) struct Topic {
    /// The replication factor of the partition with the fewest replicas.
    pub(super) replica_count: usize,
    pub(super) min_insync_replicas: usize,
    pub(super) overrides: Values,
}

/// A request that has failed.
#[derive(Debug)]
pub(super) struct FailedRequest {
    /// The subject that is unknown for that reason, such as `the quorum`.
    pub(super) subject: &'static str,
    pub(super) node: Option<i32>,
    pub(super) why: String,
    /// The ACL that the request needs, if it was denied.
    pub(super) acl: Option<&'static str>,
}

/// A `server.properties`, and what this machine has of its node.
#[derive(Debug, Default)]
pub(super) struct NodeFile {
    pub(super) path: PathBuf,
    pub(super) id: Option<i32>,
    /// Empty if the file cannot be read.
    pub(super) values: Values,
    /// `None` if there are refusals.
    pub(super) config: Option<Config>,
    /// Why sordini would not start with the file.
    pub(super) refusals: Vec<String>,
    pub(super) dirs: Vec<(PathBuf, Dir)>,
    /// The stores that sordini cannot open, and the nodes that it cannot connect to, with the file's credentials.
    pub(super) connection_failures: Vec<String>,
    /// Why neither the file nor the node's variables have credentials for its bucket.
    pub(super) missing_credentials: Option<String>,
}

#[derive(Debug)]
pub(super) enum Dir {
    /// On this machine the path is missing, or belongs to another node or cluster.
    Remote,
    Unreadable(String),
    Local(Contents),
}

#[derive(Debug, Default)]
pub(super) struct Contents {
    /// The version of `meta.properties`.
    pub(super) version: String,
    /// Partitions with a segment that begins with a message of magic 0 or 1.
    pub(super) old_logs: Vec<String>,
    pub(super) metadata: Option<Metadata>,
}

/// The state at the end of a metadata log.
#[derive(Debug, Default)]
pub(super) struct Metadata {
    pub(super) features: Levels,
    /// Dynamic settings by broker id. The empty id has those of all brokers.
    pub(super) broker_settings: BTreeMap<String, Values>,
    pub(super) is_leaving_zookeeper: bool,
    /// The first record that cannot be decoded, and why.
    pub(super) unknown_record: Option<String>,
}

impl Cluster {
    pub(super) fn voters(&self) -> impl Iterator<Item = (i32, &Node)> {
        let nodes = self.nodes.iter().map(|(id, node)| (*id, node));
        nodes.filter(|(_, node)| node.is_voter)
    }

    pub(super) fn active_controller(&self) -> Option<&Node> {
        self.nodes.get(&self.leader?.0)
    }

    pub(super) fn node(&mut self, id: i32) -> &mut Node {
        self.nodes.entry(id).or_default()
    }
}

impl Node {
    pub(super) fn runs_kafka(&self) -> bool {
        matches!(self.software, Some(Software::Kafka(_)))
    }

    pub(super) fn runs_sordini(&self) -> bool {
        matches!(self.software, Some(Software::Sordini { .. }))
    }

    pub(super) fn part(&self) -> Option<Part> {
        match self.software {
            Some(Software::Sordini { part, .. }) => part,
            _ => None,
        }
    }

    /// The release of Apache Kafka that the node runs, if it is a known one.
    pub(super) fn release(&self) -> Option<Release> {
        match self.software {
            Some(Software::Kafka(level)) => Release::supporting(level),
            _ => None,
        }
    }
}

impl Software {
    pub(super) fn of(response: &ApiVersionsResponse) -> Software {
        // `Program` knows Apache Kafka since 3.9. Older releases serve Fetch in version 0, which sordini never did.
        let mut keys = response.api_keys.iter();
        let is_old = keys.any(|it| it.api_key == ApiKey::Fetch as i16 && it.min_version == 0);
        match Program::of(response) {
            Program::Sordini { version, part } if !is_old => Software::Sordini { version, part },
            _ => {
                let mut features = response.supported_features.iter();
                let feature = features.find(|it| *it.name == *METADATA_VERSION);
                Software::Kafka(feature.map_or(0, |it| it.max_version))
            }
        }
    }
}

impl NodeFile {
    /// Is this the node's machine?
    pub(super) fn is_local(&self) -> bool {
        self.contents().next().is_some()
    }

    pub(super) fn contents(&self) -> impl Iterator<Item = &Contents> {
        self.dirs.iter().filter_map(|(_, dir)| match dir {
            Dir::Local(contents) => Some(contents),
            _ => None,
        })
    }

    /// The trimmed value of a key. Empty if it is not set.
    pub(super) fn value(&self, key: &str) -> &str {
        self.values.get(key).map_or("", |value| value.trim())
    }
}

#[cfg(test)]
impl Cluster {
    /// A healthy cluster, with a word for each node from 1 on. Node 1 leads.
    ///
    /// The first letter is the program: Kafka 4.4, Kafka `3`.9, sordini, or sordini that is `w`aiting or superseded (`x`), or `?`. The others
    /// are the roles, `b` and `c`.
    pub(super) fn sample(nodes: &str) -> Cluster {
        let node = |word: &str| {
            let is_controller = word.contains('c');
            let sordini = |part| Software::Sordini {
                version: "1.2.3".to_owned(),
                part: is_controller.then_some(part),
            };
            Node {
                is_broker: word.contains('b'),
                is_controller,
                is_voter: is_controller,
                software: match &word[..1] {
                    "k" => Some(Software::Kafka(33)),
                    "3" => Some(Software::Kafka(21)),
                    "s" => Some(sordini(Part::Voter)),
                    "w" => Some(sordini(Part::Waiting)),
                    "x" => Some(sordini(Part::Superseded)),
                    _ => None,
                },
                progress: (!word.starts_with(['w', 'x'])).then(Progress::default),
                ..Node::default()
            }
        };
        Cluster {
            features: [(METADATA_VERSION.to_owned(), 21)].into(),
            nodes: (1..).zip(nodes.split(' ').map(node)).collect(),
            leader: Some((1, 7)),
            ..Cluster::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::api_versions_response::ApiVersion;

    use super::*;

    #[test]
    fn kafka_before_3_9_is_not_taken_for_an_old_sordini() {
        let software = |min_version| {
            let fetch = ApiVersion::default().with_api_key(ApiKey::Fetch as i16);
            let keys = vec![fetch.with_min_version(min_version)];
            Software::of(&ApiVersionsResponse::default().with_api_keys(keys))
        };
        assert_eq!(software(0), Software::Kafka(0));
        assert!(matches!(software(4), Software::Sordini { .. }));
    }
}
