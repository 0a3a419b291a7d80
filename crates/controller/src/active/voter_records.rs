//! The VotersRecords in the metadata log, from `kraft.version` 1 on (pure).
//!
//! Raft's membership decides which nodes vote. A leader writes a record whenever the metadata log differs from it. Brokers find the
//! controllers by that record, tools show it, and Apache Kafka's controllers rely on it. Only the record has the voters' directory ids.

use cluster::{ClusterImage, ListenerEndpoint};
use protocol::{
    batch::{Batch, BatchBuilder},
    records::control::{
        ControlRecord, KRaftVersionFeature, KRaftVersionRecord, VoterEndpoint, VoterNode,
        VotersRecord,
    },
};

use super::ControllerConfig;
use crate::{
    error::Error,
    metadata::split_address,
    quorum::{
        membership::voter_set::{VoterSet, address_of},
        node::QuorumSettings,
    },
};

/// The first metadata.version in which Apache Kafka knows these records, 3.9-IV0.
pub(crate) const SINCE: i16 = 21;

/// The `kraft.version` levels that sordini supports.
pub(crate) const SUPPORTED: KRaftVersionFeature =
    KRaftVersionFeature { min_supported_version: 0, max_supported_version: 1 };

/// Returns the batch that records the voter set and `level` as the `kraft.version`, or `None` if the log is up to date. The entries in
/// `updated` override those in `image`.
pub(crate) fn batch(
    config: &ControllerConfig,
    image: &ClusterImage,
    level: i16,
    updated: &[VoterNode],
    now: i64,
) -> Result<Option<Batch>, Error> {
    if level == 0 || config.endpoints.is_empty() {
        return Ok(None);
    }
    let voter_set = config.voters.membership.voter_set();
    let settings = &config.voters.node.settings;
    let own = own_node(config);
    let voters = voter_set.ids().into_iter().map(|id| {
        let known =
            [&own].into_iter().chain(updated).chain(image.voter_nodes()).chain(&settings.initial);
        voter(
            id,
            known.into_iter().find(|it| it.voter_id == id),
            &voter_set,
            settings,
            &config.endpoints[0].name,
        )
    });
    let voters: Vec<VoterNode> = voters.collect();
    let recorded = image.voter_nodes();
    if image.kraft_version() == level
        && voters.len() == recorded.len()
        && voters.iter().all(|it| recorded.contains(it))
    {
        return Ok(None);
    }
    let mut records = Vec::new();
    if image.kraft_version() != level {
        records.push(ControlRecord::KRaftVersion(KRaftVersionRecord {
            version: 0,
            k_raft_version: level,
        }));
    }
    // Each added voter gets its own record, because Apache Kafka 3.9 exits at a record that adds more than one.
    let (mut listed, added): (Vec<_>, Vec<_>) = voters
        .into_iter()
        .partition(|it| recorded.is_empty() || image.voter(it.voter_id).is_some());
    let record = |voters: &[VoterNode]| {
        let mut voters = voters.to_vec();
        voters.sort_by_key(|it| it.voter_id);
        ControlRecord::Voters(VotersRecord { version: 0, voters })
    };
    if added.is_empty() {
        records.push(record(&listed));
    }
    for voter in added {
        listed.push(voter);
        records.push(record(&listed));
    }
    let mut batch = BatchBuilder::new().control();
    for (key, value) in records.iter().map(ControlRecord::encode) {
        batch.push(now, Some(&key), Some(&value), &[]);
    }
    batch.build().map(Some).ok_or_else(|| Error::TooLarge("the list of voters".to_owned()))
}

/// This node's entry in a VotersRecord.
pub(crate) fn own_node(config: &ControllerConfig) -> VoterNode {
    let endpoint = |it: &ListenerEndpoint| VoterEndpoint {
        name: it.name.clone(),
        host: it.host.clone(),
        port: it.port,
    };
    VoterNode {
        voter_id: config.node_id,
        voter_directory_id: config.directory.id(),
        endpoints: config.endpoints.iter().map(endpoint).collect(),
        k_raft_version_feature: SUPPORTED,
    }
}

/// Whether the voters' addresses come from `controller.quorum.voters`. A single voter uses its advertised address instead.
fn has_configured_addresses(voter_set: &VoterSet, settings: &QuorumSettings) -> bool {
    !voter_set.is_dynamic && 1 < settings.voters.len()
}

/// The entry of voter `id`. `listener` is the listener name for an endpoint that is built from a bare address.
fn voter(
    id: i32,
    known: Option<&VoterNode>,
    voter_set: &VoterSet,
    settings: &QuorumSettings,
    listener: &str,
) -> VoterNode {
    let mut voter = known.cloned().unwrap_or(VoterNode {
        voter_id: id,
        k_raft_version_feature: SUPPORTED,
        ..VoterNode::default()
    });
    let address = voter_set.addresses.get(&id).cloned();
    let is_overridden =
        has_configured_addresses(voter_set, settings) && address_of(&voter, settings) != address;
    if (voter.endpoints.is_empty() || is_overridden)
        && let Some((host, port)) = address.as_deref().and_then(split_address)
    {
        voter.endpoints =
            vec![VoterEndpoint { name: listener.to_owned(), host: host.to_owned(), port }];
    }
    voter
}
