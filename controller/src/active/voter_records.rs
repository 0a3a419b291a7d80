//! The voters as the metadata log names them, from `kraft.version` 1 on (pure).
//!
//! Raft's membership decides who votes, and each leader writes a record where the log differs from it. Brokers find the controllers by
//! that record, tools show it, and Apache Kafka's controllers go by it. It alone has the voters' directory ids.

use cluster::{ClusterImage, Endpoint};
use protocol::{
    batch::{Batch, Builder},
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
        node::Settings,
    },
};

/// The first metadata.version of an Apache Kafka that knows these records, 3.9-IV0.
pub(crate) const SINCE: i16 = 21;

/// The levels that this software knows.
pub(crate) const SUPPORTED: KRaftVersionFeature = KRaftVersionFeature {
    min_supported_version: 0,
    max_supported_version: 1,
};

/// The batch with what the log does not say yet at `level`. `told` are voters of which more is known than `image` has.
pub(crate) fn news(
    config: &ControllerConfig,
    image: &ClusterImage,
    level: i16,
    told: &[VoterNode],
    now: i64,
) -> Result<Option<Batch>, Error> {
    if level == 0 || config.endpoints.is_empty() {
        return Ok(None);
    }
    let (voter_set, settings) = (
        config.voters.membership.voter_set(),
        &config.voters.node.settings,
    );
    let own = own_node(config);
    let voters = voter_set.ids().into_iter().map(|id| {
        let known = [&own]
            .into_iter()
            .chain(told)
            .chain(image.voter_nodes())
            .chain(&settings.initial);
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
    // Apache Kafka 3.9 exits at a record that adds more than one voter.
    let (mut named, added): (Vec<_>, Vec<_>) = voters
        .into_iter()
        .partition(|it| recorded.is_empty() || image.voter(it.voter_id).is_some());
    let record = |voters: &[VoterNode]| {
        let mut voters = voters.to_vec();
        voters.sort_by_key(|it| it.voter_id);
        ControlRecord::Voters(VotersRecord { version: 0, voters })
    };
    if added.is_empty() {
        records.push(record(&named));
    }
    for voter in added {
        named.push(voter);
        records.push(record(&named));
    }
    let mut batch = Builder::new().control();
    for (key, value) in records.iter().map(ControlRecord::encode) {
        batch.push(now, Some(&key), Some(&value), &[]);
    }
    batch
        .build()
        .map(Some)
        .ok_or_else(|| Error::TooLarge("the list of voters".to_owned()))
}

/// This node, as it would be named.
pub(crate) fn own_node(config: &ControllerConfig) -> VoterNode {
    let endpoint = |it: &Endpoint| VoterEndpoint {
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

/// Does `controller.quorum.voters` say where the voters are? A single voter is where it says itself.
pub(super) fn has_configured_addresses(voter_set: &VoterSet, settings: &Settings) -> bool {
    !voter_set.is_dynamic && 1 < settings.voters.len()
}

/// The entry of voter `id`. `listener` is the name for an address that has none.
fn voter(
    id: i32,
    known: Option<&VoterNode>,
    voter_set: &VoterSet,
    settings: &Settings,
    listener: &str,
) -> VoterNode {
    let mut voter = known.cloned().unwrap_or(VoterNode {
        voter_id: id,
        k_raft_version_feature: SUPPORTED,
        ..VoterNode::default()
    });
    let address = voter_set.addresses.get(&id).cloned();
    let is_overruled =
        has_configured_addresses(voter_set, settings) && address_of(&voter, settings) != address;
    if (voter.endpoints.is_empty() || is_overruled)
        && let Some((host, port)) = address.as_deref().and_then(split_address)
    {
        voter.endpoints = vec![VoterEndpoint {
            name: listener.to_owned(),
            host: host.to_owned(),
            port,
        }];
    }
    voter
}
