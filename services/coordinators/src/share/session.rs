//! Share sessions: the partitions that each member fetches from this broker, so that requests name only changes (KIP-932). Pure.
//!
//! - A member has one session, whose epoch counts both ShareFetch and ShareAcknowledge requests.
//! - Epoch 0 opens a session and replaces an older one. Epoch -1 closes it.

use std::{
    collections::{BTreeSet, HashMap},
    net::SocketAddr,
    sync::Arc,
};

use uuid::Uuid;

/// The epoch that opens a session.
const INITIAL_EPOCH: i32 = 0;

/// The epoch that closes a session.
const FINAL_EPOCH: i32 = -1;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TopicIdPartition {
    pub topic_id: Uuid,
    pub index: i32,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct SessionMember {
    pub group_id: Arc<str>,
    pub id: Arc<str>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShareSessionError {
    NotFound,
    InvalidEpoch,
    /// The limit on sessions, or on their total number of partitions, is reached.
    Full,
    /// The request that opens a session has acknowledgements, but the member cannot have acquired records yet.
    AcknowledgesFirst,
}

#[derive(Debug)]
struct ShareSession {
    /// The client address of the connection that opened the session.
    from: SocketAddr,
    next_epoch: i32,
    partitions: BTreeSet<TopicIdPartition>,
    /// The partitions that had an error in the last response. A later response must show that the error has cleared.
    failed: BTreeSet<TopicIdPartition>,
    /// The first partition that had records in the last response.
    served_first: Option<TopicIdPartition>,
}

#[derive(Debug)]
pub struct ShareSessions {
    max: usize,
    partitions_max: usize,
    /// The sessions by group id and member id.
    groups: HashMap<Arc<str>, HashMap<Arc<str>, ShareSession>>,
    count: usize,
    /// The number of partitions in all sessions. It needs a limit, because members may name partitions that do not exist.
    partition_count: usize,
}

/// The partitions of a request, merged with those of its session.
#[derive(Debug, PartialEq, Eq)]
pub struct ShareFetchPlan {
    /// The partitions in the order in which to serve them. The order rotates, so that none starves.
    pub partitions: Vec<TopicIdPartition>,
    /// The partitions that the session did not have before, in ascending order.
    pub added: Vec<TopicIdPartition>,
    /// The request closes the session.
    pub is_last: bool,
}

impl ShareSessions {
    /// `partitions_max` limits the partitions of all sessions together.
    pub fn new(max: usize, partitions_max: usize) -> Self {
        Self { max, partitions_max, groups: HashMap::new(), count: 0, partition_count: 0 }
    }

    /// Returns whether a member of the group has a session on this broker.
    pub(crate) fn has_group(&self, group_id: &str) -> bool {
        self.groups.contains_key(group_id)
    }

    /// Returns the members whose sessions were opened on this connection.
    pub(crate) fn opened_from(&self, peer: SocketAddr) -> Vec<SessionMember> {
        let members = self.groups.iter().flat_map(|(group_id, sessions)| {
            let opened = sessions.iter().filter(|(_, session)| session.from == peer);
            opened
                .map(|(id, _)| SessionMember { group_id: Arc::clone(group_id), id: Arc::clone(id) })
        });
        members.collect()
    }

    /// Opens or updates the session for a ShareFetch. `acknowledges` says whether the request has acknowledgements.
    pub fn fetch(
        &mut self,
        member: &SessionMember,
        from: SocketAddr,
        epoch: i32,
        added: impl Iterator<Item = TopicIdPartition>,
        forgotten: impl Iterator<Item = TopicIdPartition>,
        acknowledges: bool,
    ) -> Result<ShareFetchPlan, ShareSessionError> {
        let mut added: BTreeSet<TopicIdPartition> = added.collect();
        if epoch == INITIAL_EPOCH {
            if acknowledges {
                return Err(ShareSessionError::AcknowledgesFirst);
            }
            let before = self.get(member).map(|it| it.partitions.len());
            let sessions = self.count + usize::from(before.is_none());
            let partitions = self.partition_count - before.unwrap_or(0) + added.len();
            if self.max < sessions || self.partitions_max < partitions {
                return Err(ShareSessionError::Full);
            }
            self.count = sessions;
            self.partition_count = partitions;
            let session = ShareSession {
                from,
                next_epoch: 1,
                partitions: added.clone(),
                failed: BTreeSet::new(),
                served_first: None,
            };
            let plan = session.plan(INITIAL_EPOCH, &added);
            let group = self.groups.entry(Arc::clone(&member.group_id));
            group.or_default().insert(Arc::clone(&member.id), session);
            return Ok(plan);
        }
        let partition_count = self.partition_count;
        let partitions_max = self.partitions_max;
        let session = self.get_mut(member).ok_or(ShareSessionError::NotFound)?;
        added.retain(|place| !session.partitions.contains(place));
        if partitions_max < partition_count + added.len() {
            return Err(ShareSessionError::Full);
        }
        session.advance(epoch)?;
        let before = session.partitions.len();
        session.partitions.extend(&added);
        for place in forgotten {
            session.partitions.remove(&place);
            session.failed.remove(&place);
        }
        let plan = session.plan(epoch, &added);
        let after = session.partitions.len();
        self.partition_count = partition_count - before + after;
        Ok(plan)
    }

    /// Advances the session for a ShareAcknowledge. Returns whether the request closes the session.
    pub fn acknowledge(
        &mut self,
        member: &SessionMember,
        epoch: i32,
    ) -> Result<bool, ShareSessionError> {
        if epoch == INITIAL_EPOCH {
            return Err(ShareSessionError::InvalidEpoch);
        }
        let session = self.get_mut(member).ok_or(ShareSessionError::NotFound)?;
        session.advance(epoch)?;
        Ok(epoch == FINAL_EPOCH)
    }

    fn get(&self, member: &SessionMember) -> Option<&ShareSession> {
        self.groups.get(&member.group_id)?.get(&member.id)
    }

    fn get_mut(&mut self, member: &SessionMember) -> Option<&mut ShareSession> {
        self.groups.get_mut(&member.group_id)?.get_mut(&member.id)
    }

    /// Records the first partition that has records in a response. The next fetch reads it last.
    pub fn served_first(&mut self, member: &SessionMember, place: TopicIdPartition) {
        if let Some(session) = self.get_mut(member) {
            session.served_first = Some(place);
        }
    }

    /// Records whether a partition has an error in the response. Returns whether the response must include the partition even without
    /// records.
    pub fn note(
        &mut self,
        member: &SessionMember,
        place: TopicIdPartition,
        is_error: bool,
    ) -> bool {
        let Some(session) = self.get_mut(member) else {
            return is_error;
        };
        if is_error {
            session.failed.insert(place);
            true
        } else {
            session.failed.remove(&place)
        }
    }

    /// Removes the session of a member that has left or disconnected, and returns whether there was one. A disconnect does not remove a
    /// session that the member has since opened on another connection.
    pub fn end(&mut self, member: &SessionMember, disconnected: Option<SocketAddr>) -> bool {
        let session = self.get(member);
        if session.is_none_or(|it| disconnected.is_some_and(|from| from != it.from)) {
            return false;
        }
        if let Some(group) = self.groups.get_mut(&member.group_id) {
            let session = group.remove(&member.id);
            self.count -= 1;
            self.partition_count -= session.map_or(0, |it| it.partitions.len());
            if group.is_empty() {
                self.groups.remove(&member.group_id);
            }
        }
        true
    }

    /// Returns whether the last response had an error for this partition.
    pub fn has_failed(&self, member: &SessionMember, place: TopicIdPartition) -> bool {
        let session = self.get(member);
        session.is_some_and(|session| session.failed.contains(&place))
    }
}

impl ShareSession {
    fn advance(&mut self, epoch: i32) -> Result<(), ShareSessionError> {
        if epoch != FINAL_EPOCH {
            if epoch != self.next_epoch {
                return Err(ShareSessionError::InvalidEpoch);
            }
            self.next_epoch = epoch.checked_add(1).unwrap_or(1);
        }
        Ok(())
    }

    fn plan(&self, epoch: i32, added: &BTreeSet<TopicIdPartition>) -> ShareFetchPlan {
        let mut partitions: Vec<TopicIdPartition> = self.partitions.iter().copied().collect();
        let first = partitions.partition_point(|it| Some(*it) <= self.served_first);
        partitions.rotate_left(first);
        ShareFetchPlan {
            partitions,
            added: added.intersection(&self.partitions).copied().collect(),
            is_last: epoch == FINAL_EPOCH,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr};

    use super::*;

    const HERE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 1);

    #[test]
    fn a_session_remembers_the_partitions_of_its_member() {
        let mut sessions = ShareSessions::new(2, 100);
        let a = member("a");
        let none = || std::iter::empty();
        let plan = sessions.fetch(&a, HERE, 0, places(&[0, 1, 2]), none(), false);
        assert_eq!(indexes(plan), [0, 1, 2]);
        sessions.served_first(&a, places(&[0]).next().expect("one"));
        assert_eq!(indexes(sessions.fetch(&a, HERE, 1, none(), none(), true)), [1, 2, 0]);
        let plan = sessions.fetch(&a, HERE, 2, places(&[3]), places(&[3, 0]), true);
        assert_eq!(indexes(plan), [1, 2], "what is acknowledged and forgotten is not fetched");
        assert_eq!(sessions.acknowledge(&a, 3), Ok(false));
        let last = sessions.fetch(&a, HERE, -1, none(), none(), true).expect("it is known");
        assert!(last.is_last);
        let there = SocketAddr::from(([127, 0, 0, 1], 2));
        assert!(!sessions.end(&a, Some(there)), "it is another connection that has ended");
        assert!(sessions.has_group("g") && sessions.end(&a, Some(HERE)));
        assert!(!sessions.has_group("g") && !sessions.end(&a, None));
    }

    #[test]
    fn epochs_are_counted() {
        let mut sessions = ShareSessions::new(1, 100);
        let none = || std::iter::empty();
        let a = member("a");
        let b = member("b");
        let mut fetch = |member: &SessionMember, epoch, acknowledges| {
            let plan = sessions.fetch(member, HERE, epoch, none(), none(), acknowledges);
            plan.err()
        };
        assert_eq!(fetch(&a, 1, false), Some(ShareSessionError::NotFound));
        assert_eq!(fetch(&a, -1, false), Some(ShareSessionError::NotFound));
        assert_eq!(fetch(&a, 0, true), Some(ShareSessionError::AcknowledgesFirst));
        assert_eq!(fetch(&a, 0, false), None);
        assert_eq!(fetch(&a, 2, false), Some(ShareSessionError::InvalidEpoch));
        assert_eq!(fetch(&a, 1, false), None);
        assert_eq!(fetch(&a, 0, false), None, "it begins anew");
        assert_eq!(fetch(&b, 0, false), Some(ShareSessionError::Full));
        assert_eq!(sessions.acknowledge(&a, 0), Err(ShareSessionError::InvalidEpoch));
        sessions.get_mut(&a).expect("it is there").next_epoch = i32::MAX;
        assert_eq!(sessions.acknowledge(&a, i32::MAX), Ok(false));
        assert_eq!(sessions.acknowledge(&a, 1), Ok(false));
    }

    #[test]
    fn all_sessions_together_have_only_so_many_partitions() {
        let mut sessions = ShareSessions::new(9, 5);
        let a = member("a");
        let b = member("b");
        let none = || std::iter::empty();
        let mut fetch = |member: &SessionMember, epoch, added: &[i32], forgotten: &[i32]| {
            let added = places(added);
            let forgotten = places(forgotten);
            let plan = sessions.fetch(member, HERE, epoch, added, forgotten, false);
            plan.map(|plan| plan.partitions.len())
        };
        assert_eq!(fetch(&a, 0, &[0, 1, 2], &[]), Ok(3));
        assert_eq!(fetch(&b, 0, &[0, 1, 2], &[]), Err(ShareSessionError::Full));
        assert_eq!(fetch(&b, 0, &[0], &[]), Ok(1));
        assert_eq!(fetch(&a, 1, &[0, 3, 4], &[]), Err(ShareSessionError::Full));
        assert_eq!(fetch(&a, 1, &[0, 1, 2, 3], &[0, 1]), Ok(2));
        assert_eq!(fetch(&a, 2, &[4, 5], &[]), Ok(4));
        assert_eq!(fetch(&a, 0, &[6], &[]), Ok(1), "it begins anew");
        assert!(sessions.end(&a, None) && sessions.end(&b, None));
        assert_eq!((sessions.count, sessions.partition_count), (0, 0));
        let plan = sessions.fetch(&b, HERE, 0, places(&[0, 1, 2, 3, 4]), none(), false);
        assert_eq!(indexes(plan).len(), 5);
    }

    #[test]
    fn a_response_shows_that_an_error_has_cleared() {
        let mut sessions = ShareSessions::new(1, 100);
        let a = member("a");
        let none = || std::iter::empty();
        sessions.fetch(&a, HERE, 0, places(&[0]), none(), false).expect("a session");
        let place = places(&[0]).next().expect("one");
        let included = [false, true, true, false, false].map(|it| sessions.note(&a, place, it));
        assert_eq!(included, [false, true, true, true, false]);
    }

    fn member(id: &str) -> SessionMember {
        SessionMember { group_id: Arc::from("g"), id: Arc::from(id) }
    }

    fn places(indexes: &[i32]) -> impl Iterator<Item = TopicIdPartition> {
        let topic_id = Uuid::from_u128(1);
        indexes.iter().map(move |&index| TopicIdPartition { topic_id, index })
    }

    fn indexes(plan: Result<ShareFetchPlan, ShareSessionError>) -> Vec<i32> {
        let plan = plan.expect("a plan");
        plan.partitions.iter().map(|place| place.index).collect()
    }
}
