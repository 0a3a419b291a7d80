//! The writes that end a round, with both of their sides: offsets go to the groups' coordinators, and start offsets to the leaders.
//!
//! Each write may be repeated, and is ignored or refused once its topic is stopped.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use client::BrokerError;
use coordinator::{
    group::{
        LocalOffset, MirroredOffset, MirroredOffsetKind,
        share::{KnownStates, ShareStatesQuery, StatesChanged},
    },
    share::{
        SharePartitionKey,
        request::{ShareRequest, ShareResponse, ShareStart, StateSummary},
    },
};
use coordinators::share::persister;
use futures_util::future::join_all;
use host::leader::code_of;
use network::task;
use protocol::{error::ErrorCode, topic_name::OFFSETS};
use replication::partition::checkpoint_start_offsets;
use storage::producers::VerificationGuard;
use tokio::time::timeout;
use uuid::Uuid;

use super::round::{CopiedOffsets, GroupCommit, NewStart, OffsetCommit};
use crate::{
    Mirrors,
    nodes::{self, CommitMirroredOffsets, ListMirroredOffsets, RaiseMirroredStarts},
};

/// The most offsets in one call. A coordinator must write them within the call's timeout, and those of a share group one by one.
const OFFSETS_PER_CALL: usize = 1_000;

/// The groups that could not take an offset because they are in use here, each with the id of that offset's topic.
pub type BlockedGroups = BTreeSet<(String, Uuid)>;

/// Sends each group's offsets to its coordinator. One that is not available does not keep the others from committing.
pub(super) async fn commit(
    mirrors: &Mirrors,
    commits: Vec<GroupCommit>,
) -> Result<BlockedGroups, String> {
    let mut by_broker: BTreeMap<Option<i32>, Vec<GroupCommit>> = BTreeMap::new();
    for commit in commits {
        let coordinator = mirrors.rounds.groups.leader_of(&commit.group_id).map(|it| it.id);
        by_broker.entry(coordinator).or_default().push(commit);
    }
    let mut calls = Vec::new();
    for (broker, commits) in by_broker {
        calls.push(commit_at(mirrors, broker, commits));
    }
    let mut blocked = BlockedGroups::new();
    for outcome in join_all(calls).await {
        blocked.extend(outcome.map_err(|refusal| {
            format!("The offsets of groups cannot be committed here: {refusal}")
        })?);
    }
    Ok(blocked)
}

async fn commit_at(
    mirrors: &Mirrors,
    broker: Option<i32>,
    commits: Vec<GroupCommit>,
) -> Result<BlockedGroups, BrokerError> {
    let broker = broker.ok_or_else(|| refusal(ErrorCode::CoordinatorNotAvailable))?;
    let mut blocked = BlockedGroups::new();
    for commits in split(commits, OFFSETS_PER_CALL) {
        blocked.extend(if broker == mirrors.host.node_id() {
            commit_here(mirrors, &commits).await?
        } else {
            nodes::call(mirrors, broker, CommitMirroredOffsets { commits })
                .await?
                .unwrap_or_default()
        });
    }
    Ok(blocked)
}

/// Divides commits into calls of at most `max` offsets.
fn split(commits: Vec<GroupCommit>, max: usize) -> Vec<Vec<GroupCommit>> {
    let mut calls: Vec<Vec<GroupCommit>> = Vec::new();
    let mut room = 0;
    for GroupCommit { group_id, is_share, offsets } in commits {
        for offsets in offsets.chunks(max) {
            let part =
                GroupCommit { group_id: group_id.clone(), is_share, offsets: offsets.to_vec() };
            match calls.last_mut().filter(|_| offsets.len() <= room) {
                Some(call) => call.push(part),
                None => {
                    calls.push(vec![part]);
                    room = max;
                }
            }
            room -= offsets.len();
        }
    }
    calls
}

pub(crate) async fn commit_here(
    mirrors: &Mirrors,
    commits: &[GroupCommit],
) -> Result<BlockedGroups, BrokerError> {
    let image = mirrors.host.image();
    let mut by_shard: BTreeMap<i32, Vec<MirroredOffset<'_>>> = BTreeMap::new();
    let mut share_commits = Vec::new();
    for commit in commits {
        // A coordinator would skip the offset of a topic that it does not know yet.
        if commit.offsets.iter().any(|it| image.topic_by_id(it.partition.0).is_none()) {
            return Err(refusal(ErrorCode::UnknownTopicOrPartition));
        }
        if commit.is_share {
            share_commits.push(commit_share_group(mirrors, commit));
        } else {
            let shard = mirrors.rounds.groups.partition_of(&commit.group_id);
            let offsets = by_shard
                .entry(shard.ok_or_else(|| refusal(ErrorCode::NotCoordinator))?)
                .or_default();
            offsets.extend(commit.offsets.iter().map(|it| mirrored(&commit.group_id, it)));
        }
    }
    let mut shard_commits = Vec::new();
    for (shard, offsets) in &by_shard {
        shard_commits.push(commit_in_shard(mirrors, *shard, offsets));
    }
    let (of_shards, of_shares) = tokio::join!(join_all(shard_commits), join_all(share_commits));
    let mut blocked = BlockedGroups::new();
    for outcome in of_shards.into_iter().chain(of_shares) {
        blocked.extend(outcome.map_err(refusal)?);
    }
    Ok(blocked)
}

async fn commit_in_shard(
    mirrors: &Mirrors,
    shard: i32,
    mut offsets: &[MirroredOffset<'_>],
) -> Result<BlockedGroups, ErrorCode> {
    let mut blocked = Vec::new();
    while !offsets.is_empty() {
        let committing = mirrors.rounds.groups.decide(
            shard,
            VerificationGuard::Unverified,
            |machine, ticket, env| machine.commit_mirrored(ticket, &mut offsets, &mut blocked, env),
        );
        committing.await?;
    }
    Ok(blocked.iter().map(|it| (it.group_id.to_owned(), it.topic_id)).collect())
}

/// Begins the group's states anew at these offsets, as AlterShareGroupOffsets does.
async fn commit_share_group(
    mirrors: &Mirrors,
    commit: &GroupCommit,
) -> Result<BlockedGroups, ErrorCode> {
    let (groups, shares) = (&mirrors.rounds.groups, &mirrors.rounds.shares);
    let group_id: Arc<str> = Arc::from(commit.group_id.as_str());
    let blocked_in = |offset: &OffsetCommit| (commit.group_id.clone(), offset.partition.0);
    let known = match groups.call_group(&group_id, ShareStatesQuery(Arc::clone(&group_id))).await {
        Ok(known) => known,
        // The group here is of another type.
        Err(ErrorCode::GroupIdNotFound) => {
            return Ok(commit.offsets.iter().map(blocked_in).collect());
        }
        Err(code) => return Err(code),
    };
    let mut changed = StatesChanged {
        group_id: Arc::clone(&group_id),
        begun: BTreeMap::new(),
        forgotten: [].into(),
    };
    let mut blocked = BlockedGroups::new();
    for new in &commit.offsets {
        let (topic_id, index) = new.partition;
        let key = SharePartitionKey::new(&group_id, topic_id, index);
        let ShareResponse::Summary(ours) =
            persister::call_with_retries(shares, ShareRequest::Summarize(key.clone())).await?
        else {
            return Err(ErrorCode::UnknownServerError);
        };
        let copy = mirrors.host.image().mirrored_topic(topic_id).cloned();
        let Some(copy) = copy.filter(|it| it.is_mirroring()) else { continue };
        let is_replaced =
            replaces_share_state(mirrored(&group_id, new), ours, &known, copy.takeover_epoch);
        if !known.is_empty {
            blocked.extend(is_replaced.then(|| blocked_in(new)));
            continue;
        }
        if is_replaced {
            let initial = ShareStart { state_epoch: known.epoch, start_offset: new.offset };
            persister::call_with_retries(shares, ShareRequest::Initialize(key, initial)).await?;
        }
        // The group's first member would otherwise begin the state once more.
        if !known.initialized.get(&topic_id).is_some_and(|it| it.contains(&index)) {
            changed.begun.entry(topic_id).or_default().insert(index);
        }
    }
    if !changed.begun.is_empty() {
        groups.call_group(&group_id, changed).await?;
    }
    Ok(blocked)
}

/// Whether a share group's state in a partition is to begin anew at the source's offset.
///
/// A state whose leader epoch precedes the takeover of its topic dates from before a failback. It is replaced even if its start offset is
/// equal, because it may count later records as acknowledged whose results were lost.
fn replaces_share_state(
    new: MirroredOffset<'_>,
    ours: StateSummary,
    group: &KnownStates,
    takeover_epoch: Option<i32>,
) -> bool {
    if Some(ours.leader_epoch) < takeover_epoch && new.kind != MirroredOffsetKind::LowerBound {
        return true;
    }
    // The mirror begins a state in the group's epoch, and each member that joins or leaves raises that epoch.
    let is_from_client = !group.is_empty || ours.state_epoch < group.epoch;
    new.replaces(Some(LocalOffset { offset: ours.start_offset, metadata: "", is_from_client }))
}

/// Returns the offsets that this cluster's consumer groups have from the mirror, or `None` if a coordinator does not tell.
pub(super) async fn list_copied(mirrors: &Mirrors, mirror: &str) -> Option<CopiedOffsets> {
    let image = mirrors.host.image();
    let leaders =
        BTreeSet::from_iter(image.topic(OFFSETS)?.partitions.values().map(|it| it.leader));
    let mut calls = Vec::new();
    for leader in leaders {
        calls.push(async move {
            if leader == mirrors.host.node_id() {
                return list_copied_here(mirrors, mirror);
            }
            nodes::call(mirrors, leader, ListMirroredOffsets { mirror: mirror.to_owned() }).await
        });
    }
    let mut copied = CopiedOffsets::new();
    for listed in join_all(calls).await {
        copied.extend(listed.ok()?);
    }
    Some(copied)
}

pub(crate) fn list_copied_here(
    mirrors: &Mirrors,
    mirror: &str,
) -> Result<CopiedOffsets, BrokerError> {
    let image = mirrors.host.image();
    let mut copied = CopiedOffsets::new();
    let shards = mirrors.rounds.groups.each(|machine| {
        for (group_id, partition) in machine.mirrored_offsets(mirror, &image) {
            copied.entry(group_id).or_default().insert(partition);
        }
    });
    if 0 < shards.loading + shards.failed {
        return Err(refusal(ErrorCode::CoordinatorLoadInProgress));
    }
    Ok(copied)
}

fn mirrored<'a>(group_id: &'a str, commit: &'a OffsetCommit) -> MirroredOffset<'a> {
    let (topic_id, partition) = commit.partition;
    let OffsetCommit { offset, kind, .. } = *commit;
    MirroredOffset { group_id, topic_id, partition, offset, metadata: &commit.metadata, kind }
}

/// Sends each start offset to its partition's leader.
pub(super) async fn raise_starts(mirrors: &Mirrors, starts: Vec<NewStart>) -> Result<(), String> {
    let image = mirrors.host.image();
    let mut by_leader: BTreeMap<i32, Vec<NewStart>> = BTreeMap::new();
    for start in starts {
        let (topic_id, index) = start.partition;
        if let Some(partition) =
            image.topic_by_id(topic_id).and_then(|it| it.partitions.get(&index))
        {
            by_leader.entry(partition.leader).or_default().push(start);
        }
    }
    let mut calls = Vec::new();
    for (leader, starts) in by_leader {
        calls.push(async move {
            if leader == mirrors.host.node_id() {
                return raise_starts_here(mirrors, starts).await;
            }
            nodes::call(mirrors, leader, RaiseMirroredStarts { starts }).await
        });
    }
    let outcome: Result<(), BrokerError> = join_all(calls).await.into_iter().collect();
    outcome.map_err(|refusal| format!("The start offsets cannot be raised here: {refusal}"))
}

pub(crate) async fn raise_starts_here(
    mirrors: &Mirrors,
    starts: Vec<NewStart>,
) -> Result<(), BrokerError> {
    let partitions = Arc::clone(mirrors.host.partitions());
    let raising = task::spawn_blocking(move || {
        let mut raised = Vec::new();
        for NewStart { partition: (topic_id, index), leader_epoch, offset } in starts {
            let partition = partitions.topic_by_id(topic_id).and_then(|it| it.get(index).ok());
            let partition =
                partition.filter(|it| !it.is_suspended()).ok_or(ErrorCode::NotLeaderOrFollower)?;
            // A later leader may lack records that the round has seen, and a topic may have been stopped and started since.
            partition.check_epoch(leader_epoch).map_err(code_of)?;
            partition.raise_mirrored_start(offset).map_err(code_of)?;
            raised.push(partition);
        }
        checkpoint_start_offsets(&raised).into_iter().try_for_each(|it| it.map_err(code_of))
    });
    // A disk that hangs must not hold up the rounds after the partition has moved.
    let raised = timeout(nodes::CALL_TIMEOUT, raising).await.ok().and_then(Result::ok);
    raised.unwrap_or(Err(ErrorCode::RequestTimedOut)).map_err(refusal)
}

fn refusal(code: ErrorCode) -> BrokerError {
    BrokerError { code, message: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_state_from_before_a_failback_is_replaced_and_that_of_a_moved_group_is_kept() {
        let new = |offset| MirroredOffset {
            group_id: "g",
            topic_id: Uuid::nil(),
            partition: 0,
            offset,
            metadata: "",
            kind: MirroredOffsetKind::Unchanged,
        };
        let group = KnownStates { exists: true, epoch: 5, is_empty: true, initialized: [].into() };
        let replaces = |offset, leader_epoch, state_epoch| {
            let ours = StateSummary {
                state_epoch,
                leader_epoch,
                start_offset: 100,
                ..StateSummary::default()
            };
            replaces_share_state(new(offset), ours, &group, Some(7))
        };
        assert!(replaces(30, 6, 2) && replaces(100, 6, 2), "it dates from before the takeover");
        assert!(!replaces(30, 7, 2) && replaces(101, 7, 2), "members have used it since");
        assert!(replaces(30, 7, 5) && !replaces(100, 7, 5), "the mirror has begun it");
    }

    #[test]
    fn small_groups_share_a_call_and_a_large_one_takes_several() {
        let offset = OffsetCommit {
            partition: (Uuid::nil(), 0),
            offset: 0,
            metadata: String::new(),
            kind: MirroredOffsetKind::Unchanged,
        };
        let group = |count| GroupCommit {
            group_id: "g".to_owned(),
            is_share: false,
            offsets: vec![offset.clone(); count],
        };
        let calls = split([1, 0, 2, 7, 2, 1].map(group).into(), 3);
        let sizes = calls.iter().map(|call| Vec::from_iter(call.iter().map(|it| it.offsets.len())));
        assert_eq!(Vec::from_iter(sizes), [vec![1, 2], vec![3], vec![3], vec![1, 2], vec![1]]);
    }
}
