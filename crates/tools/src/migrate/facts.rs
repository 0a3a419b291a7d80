//! The known facts of a cluster and of its nodes' files (pure).

use std::{collections::BTreeMap, path::PathBuf};

use cluster::METADATA_VERSION;
use config::Config;
use kafka_protocol::messages::ApiVersionsResponse;
use protocol::{
    api::ApiKey,
    program::{Part, Program},
};

use super::releases::KafkaRelease;

/// Settings by key.
pub(super) type SettingValues = BTreeMap<String, String>;

/// Dynamic settings by key. A broker hides the value of a secret.
pub(super) type DynamicSettings = BTreeMap<String, Option<String>>;

/// Feature levels by name.
pub(super) type FeatureLevels = BTreeMap<String, i16>;

#[derive(Debug, Default)]
pub(super) struct ClusterFacts {
    pub(super) id: String,
    /// The finalized feature levels.
    pub(super) features: FeatureLevels,
    pub(super) nodes: BTreeMap<i32, NodeFacts>,
    /// The active controller and its epoch.
    pub(super) leader: Option<(i32, i32)>,
    /// The voters are in the metadata log (`kraft.version` 1).
    pub(super) is_dynamic: bool,
    /// No node has listed the voters, so a node without `is_voter` may be one.
    pub(super) are_voters_unknown: bool,
    pub(super) topics: BTreeMap<String, TopicFacts>,
    /// The partitions that are under-replicated or have no leader, as `topic-index`.
    pub(super) under_replicated: Vec<String>,
    /// The partitions that are moving to other brokers or log directories.
    pub(super) moving: Vec<String>,
    /// The dynamic settings of all brokers.
    pub(super) broker_defaults: DynamicSettings,
    pub(super) failed_requests: Vec<FailedRequest>,
}

#[derive(Debug, Default)]
pub(super) struct NodeFacts {
    pub(super) is_broker: bool,
    pub(super) is_controller: bool,
    pub(super) is_voter: bool,
    /// The node's `process.roles` were read, and do not include the controller.
    pub(super) is_only_broker: bool,
    /// The broker is fenced, or has replicas and is not registered.
    pub(super) is_fenced: bool,
    /// The program that the node runs, or `None` if none of its listeners has responded.
    pub(super) software: Option<NodeSoftware>,
    /// The reason why a listener has not responded.
    pub(super) failure: Option<String>,
    /// The lag of the node's metadata log, or `None` if the active controller has not heard from the node.
    pub(super) progress: Option<MetadataLag>,
    pub(super) controller_address: Option<String>,
    pub(super) inter_broker_address: Option<String>,
    pub(super) offline_dirs: Vec<String>,
    /// The static settings that the broker runs with, without secrets.
    pub(super) started_with: SettingValues,
    pub(super) dynamic: DynamicSettings,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum NodeSoftware {
    /// Apache Kafka, with the highest `metadata.version` that it supports, or 0.
    Kafka(i16),
    Sordini {
        version: String,
        part: Option<Part>,
    },
}

/// How far a node's copy of the metadata log is behind the active controller's.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct MetadataLag {
    pub(super) lag: i64,
    /// The time since the node's last fetch.
    pub(super) silent_ms: i64,
    /// The time since the node last had every record, or `i64::MAX` if it never had.
    pub(super) behind_ms: i64,
}

#[derive(Debug, Default)]
pub(super) struct TopicFacts {
    /// The replication factor of the partition with the fewest replicas.
    pub(super) replica_count: usize,
    pub(super) min_insync_replicas: usize,
    pub(super) overrides: SettingValues,
}

/// A request that has failed.
#[derive(Debug)]
pub(super) struct FailedRequest {
    /// The facts that the request should have read, such as `the quorum`.
    pub(super) subject: &'static str,
    pub(super) node: Option<i32>,
    pub(super) why: String,
    /// The ACL that the request needs, if it was denied.
    pub(super) acl: Option<&'static str>,
}

/// A node's `server.properties`, and the facts that this machine has about the node.
#[derive(Debug, Default)]
pub(super) struct NodeFile {
    pub(super) path: PathBuf,
    pub(super) id: Option<i32>,
    /// The settings of the file, which are empty if it cannot be read.
    pub(super) values: SettingValues,
    /// The loaded configuration, or `None` if there are `refusals`.
    pub(super) config: Option<Config>,
    /// The reasons why sordini would not start with the file.
    pub(super) refusals: Vec<String>,
    pub(super) dirs: Vec<(PathBuf, DirectoryFacts)>,
    /// The stores that sordini cannot open, and the nodes that it cannot connect to, with the file's credentials.
    pub(super) connection_failures: Vec<String>,
    /// The reason why the node has no credentials for its bucket, from either the file or its variables.
    pub(super) missing_credentials: Option<String>,
}

#[derive(Debug)]
pub(super) enum DirectoryFacts {
    /// On this machine the path is missing, or belongs to another node or cluster.
    Remote,
    Unreadable(String),
    Local(DirectoryContents),
}

#[derive(Debug, Default)]
pub(super) struct DirectoryContents {
    /// The version of `meta.properties`.
    pub(super) version: String,
    /// Partitions with a segment that begins with a message of magic 0 or 1.
    pub(super) old_logs: Vec<String>,
    pub(super) metadata: Option<MetadataLogFacts>,
}

/// The state at the end of a metadata log.
#[derive(Debug, Default)]
pub(super) struct MetadataLogFacts {
    pub(super) features: FeatureLevels,
    /// Dynamic settings by broker id. The empty id has those of all brokers.
    pub(super) broker_settings: BTreeMap<String, SettingValues>,
    pub(super) is_leaving_zookeeper: bool,
    /// The first record that cannot be decoded, and why.
    pub(super) unknown_record: Option<String>,
}

impl ClusterFacts {
    pub(super) fn voters(&self) -> impl Iterator<Item = (i32, &NodeFacts)> {
        let nodes = self.nodes.iter().map(|(id, node)| (*id, node));
        nodes.filter(|(_, node)| node.is_voter)
    }

    pub(super) fn active_controller(&self) -> Option<&NodeFacts> {
        self.nodes.get(&self.leader?.0)
    }

    pub(super) fn node(&mut self, id: i32) -> &mut NodeFacts {
        self.nodes.entry(id).or_default()
    }
}

impl NodeFacts {
    pub(super) fn runs_kafka(&self) -> bool {
        matches!(self.software, Some(NodeSoftware::Kafka(_)))
    }

    pub(super) fn runs_sordini(&self) -> bool {
        matches!(self.software, Some(NodeSoftware::Sordini { .. }))
    }

    pub(super) fn part(&self) -> Option<Part> {
        match self.software {
            Some(NodeSoftware::Sordini { part, .. }) => part,
            _ => None,
        }
    }

    /// Returns the release of Apache Kafka that the node runs, if it is a known one.
    pub(super) fn release(&self) -> Option<KafkaRelease> {
        match self.software {
            Some(NodeSoftware::Kafka(level)) => KafkaRelease::supporting(level),
            _ => None,
        }
    }
}

impl NodeSoftware {
    pub(super) fn of(response: &ApiVersionsResponse) -> NodeSoftware {
        // `Program` knows Apache Kafka since 3.9. Older releases serve Fetch in version 0, which sordini never did.
        let mut keys = response.api_keys.iter();
        let is_old = keys.any(|it| it.api_key == ApiKey::Fetch as i16 && it.min_version == 0);
        match Program::of(response) {
            Program::Sordini { version, part } if !is_old => {
                NodeSoftware::Sordini { version, part }
            }
            _ => {
                let mut features = response.supported_features.iter();
                let feature = features.find(|it| *it.name == *METADATA_VERSION);
                NodeSoftware::Kafka(feature.map_or(0, |it| it.max_version))
            }
        }
    }
}

impl NodeFile {
    /// Whether the command runs on the node's machine.
    pub(super) fn is_local(&self) -> bool {
        self.contents().next().is_some()
    }

    pub(super) fn contents(&self) -> impl Iterator<Item = &DirectoryContents> {
        self.dirs.iter().filter_map(|(_, dir)| match dir {
            DirectoryFacts::Local(contents) => Some(contents),
            _ => None,
        })
    }

    /// Returns the trimmed value of a key, or the empty string if it is not set.
    pub(super) fn value(&self, key: &str) -> &str {
        self.values.get(key).map_or("", |value| value.trim())
    }
}

#[cfg(test)]
impl ClusterFacts {
    /// A healthy cluster, with a word for each node from 1 on. Node 1 leads.
    ///
    /// The first letter is the program: Kafka 4.4, Kafka `3`.9, sordini, or sordini that is `w`aiting or superseded (`x`), or `?`. The
    /// others are the roles, `b` and `c`.
    pub(super) fn sample(nodes: &str) -> ClusterFacts {
        let node = |word: &str| {
            let is_controller = word.contains('c');
            let sordini = |part| NodeSoftware::Sordini {
                version: "1.2.3".to_owned(),
                part: is_controller.then_some(part),
            };
            NodeFacts {
                is_broker: word.contains('b'),
                is_controller,
                is_voter: is_controller,
                software: match &word[..1] {
                    "k" => Some(NodeSoftware::Kafka(33)),
                    "3" => Some(NodeSoftware::Kafka(21)),
                    "s" => Some(sordini(Part::Voter)),
                    "w" => Some(sordini(Part::Waiting)),
                    "x" => Some(sordini(Part::Superseded)),
                    _ => None,
                },
                progress: (!word.starts_with(['w', 'x'])).then(MetadataLag::default),
                ..NodeFacts::default()
            }
        };
        ClusterFacts {
            features: [(METADATA_VERSION.to_owned(), 21)].into(),
            nodes: (1..).zip(nodes.split(' ').map(node)).collect(),
            leader: Some((1, 7)),
            ..ClusterFacts::default()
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
            NodeSoftware::of(&ApiVersionsResponse::default().with_api_keys(keys))
        };
        assert_eq!(software(0), NodeSoftware::Kafka(0));
        assert!(matches!(software(4), NodeSoftware::Sordini { .. }));
    }
}
