//! Incremental fetch sessions (KIP-227): a consumer names its partitions once, and from then on only the changes. Time is an
//! argument.
//!
//! ```text
//! request (id, epoch)
//!   (any, 0)    full fetch; a session is made of it, an older one of this id is dropped
//!   (any, -1)   full fetch without a session; an older one of this id is dropped
//!   (id, n)     incremental: the session's partitions, changed as the request says; n counts up from 1
//! ```
//!
//! An incremental response leaves out unchanged partitions. A partition that had data goes to the end of the session's order, so that
//! a busy partition cannot starve the others when `max_bytes` is small.
//!
//! Cost follows traffic, not partitions. A partition is read if the request names it, if it has changed since the last read, or if
//! there was something to report then. All others would be left out of the response anyway.

use std::{
    collections::{HashMap, hash_map::Entry},
    hash::{Hash, Hasher},
    sync::Arc,
};

use kafka_protocol::messages::TopicName;
use protocol::topic_name;
use replication::{
    partition::{
        Isolation,
        readers::{Interest, News},
    },
    replica::sender::Follower,
};
use uuid::Uuid;

/// How long a session must have been silent before a new one may take its slot when all are taken
/// (Kafka's `min.incremental.fetch.session.eviction.ms`, which is not settable there).
const EVICTABLE_AFTER_MS: i64 = 120_000;

const EPOCH_NEW: i32 = 0;
const EPOCH_NONE: i32 = -1;

/// Which partition, as the request named it: by id since Fetch v13, else by name.
#[derive(Debug, Clone)]
pub(crate) struct Key {
    /// With an id, the name that the topic had when it was requested, empty if there was none. It says nothing about which partition
    /// it is.
    pub(crate) topic: TopicName,
    pub(crate) topic_id: Uuid,
    pub(crate) index: i32,
}

impl Key {
    pub(crate) fn has_topic_of(&self, other: &Self) -> bool {
        self.topic_id == other.topic_id && self.topic == other.topic
    }

    fn identity(&self) -> (Uuid, Option<&TopicName>, i32) {
        let name = self.topic_id.is_nil().then_some(&self.topic);
        (self.topic_id, name, self.index)
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.identity() == other.identity()
    }
}

impl Eq for Key {}

impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.identity().hash(state);
    }
}

/// The fetch parameters of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Wanted {
    pub(crate) offset: i64,
    /// At most this many bytes, but always one batch if nothing else was found.
    pub(crate) max_bytes: i32,
    /// The leader epoch the client knows, or -1.
    pub(crate) leader_epoch: i32,
    /// The epoch of the last record it has, or -1.
    pub(crate) last_fetched_epoch: i32,
    /// Where a follower's log begins, or -1.
    pub(crate) start_offset: i64,
}

/// The consumer or follower that fetches. A partition's response depends on this too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Reader {
    pub(crate) isolation: Isolation,
    /// `None` for clients.
    pub(crate) follower: Option<Follower>,
}

/// A partition's state as last sent to a client. An incremental response includes the partition if it differs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Told {
    pub(crate) high_watermark: i64,
    pub(crate) log_start_offset: i64,
    pub(crate) has_records: bool,
    pub(crate) is_error: bool,
    /// The client must act on the response: it has an error, a diverging epoch or another replica to fetch from.
    pub(crate) is_urgent: bool,
    /// There is nothing else to tell until the partition changes, which the session will hear of.
    pub(crate) is_settled: bool,
}

/// The request, as far as sessions go.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) reader: Reader,
    pub(crate) session_id: i32,
    pub(crate) epoch: i32,
    pub(crate) by_id: bool,
    pub(crate) wanted: Vec<(Key, Wanted)>,
    pub(crate) forgotten: Vec<Key>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refusal {
    NotFound,
    InvalidEpoch,
    /// A session made with topic names was continued with ids, or the other way round.
    TopicIds,
}

/// Which partitions to read, and how to respond.
#[derive(Debug)]
pub(crate) struct Plan {
    /// 0 for a response without a session.
    pub(crate) session_id: i32,
    /// Of the request after this one.
    next_epoch: i32,
    /// Unchanged partitions are left out.
    pub(crate) incremental: bool,
    /// Collects the changes of the session's partitions; `None` without a session.
    pub(crate) news: Option<Arc<News>>,
    pub(crate) looks: Vec<Look>,
}

/// A partition that is to be read.
#[derive(Debug)]
pub(crate) struct Look {
    /// Responses name partitions in this order.
    pub(crate) place: u64,
    /// Under which the session hears of changes.
    pub(crate) number: u64,
    pub(crate) key: Key,
    pub(crate) wanted: Wanted,
    /// `None` until the session has listened to the partition.
    pub(crate) interest: Option<Arc<Interest>>,
}

#[derive(Debug)]
struct Session {
    reader: Reader,
    epoch: i32,
    by_id: bool,
    used_at: i64,
    /// By number. The session chooses the numbers, so their hash need not resist a client.
    partitions: HashMap<u64, Cached, foldhash::fast::FixedState>,
    /// The numbers of `partitions`.
    numbers: HashMap<Key, u64>,
    /// The numbers of the partitions that are [`Due::Yes`] or [`Due::Settled`], unordered. It may include forgotten ones.
    listed: Vec<u64>,
    news: Arc<News>,
    /// Greater than every number and place.
    next: u64,
}

#[derive(Debug)]
struct Cached {
    key: Key,
    place: u64,
    wanted: Wanted,
    high_watermark: i64,
    log_start_offset: i64,
    interest: Option<Arc<Interest>>,
    due: Due,
}

/// Whether the next request reads a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Due {
    No,
    Yes,
    /// No, but it is still in the session's list.
    Settled,
}

/// All sessions of a broker.
#[derive(Debug)]
pub(crate) struct FetchSessions {
    /// By id, which the broker chooses.
    sessions: HashMap<i32, Session, foldhash::fast::FixedState>,
    /// `max.incremental.fetch.session.cache.slots`.
    sessions_max: usize,
    /// The limit on the partitions of all sessions together, which bounds the memory that clients control.
    partitions_max: usize,
    partitions: usize,
    evictions: u64,
}

impl FetchSessions {
    pub(crate) fn new(sessions_max: usize, partitions_max: usize) -> Self {
        Self {
            sessions: HashMap::default(),
            sessions_max,
            partitions_max,
            partitions: 0,
            evictions: 0,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Partitions of all sessions together.
    pub(crate) fn partitions(&self) -> usize {
        self.partitions
    }

    /// How many sessions have lost their slot to a new one.
    pub(crate) fn evictions(&self) -> u64 {
        self.evictions
    }

    /// Decides which partitions a request reads. `random` proposes ids for a new session.
    pub(crate) fn plan(
        &mut self,
        mut request: Request,
        now: i64,
        random: impl FnMut() -> i32,
    ) -> Result<Plan, Refusal> {
        // An existing session knows each partition once anyway.
        if 1 < request.wanted.len() && matches!(request.epoch, EPOCH_NEW | EPOCH_NONE) {
            request.wanted = last_of_each(request.wanted);
        }
        // No topic has so long a name, and no session remembers one.
        let mut names = request.wanted.iter().map(|(key, _)| &key.topic);
        let may_remember = names.all(|name| name.len() <= topic_name::LENGTH_MAX);
        match request.epoch {
            EPOCH_NEW | EPOCH_NONE => {
                self.remove(request.session_id);
                let opened = match request.epoch {
                    EPOCH_NEW if may_remember => self.open(&request, now, random),
                    _ => None,
                };
                Ok(opened.unwrap_or_else(|| Plan::without_session(request.wanted)))
            }
            _ if may_remember => self.resume(request, now),
            _ => Err(Refusal::NotFound),
        }
    }

    /// Partitions that have changed while the request waits.
    pub(crate) fn changed(&mut self, plan: &Plan) -> Vec<Look> {
        let Some(session) = self.sessions.get_mut(&plan.session_id) else {
            return Vec::new();
        };
        let mut changed = session.news.take();
        changed.sort_unstable();
        changed.dedup();
        let mut looks = Vec::with_capacity(changed.len());
        for number in changed {
            looks.extend(session.make_due(number).map(|cached| cached.look(number)));
        }
        looks
    }

    /// Notes the state that is reported for a partition, and returns whether the partition belongs in the response.
    pub(crate) fn tell(&mut self, plan: &Plan, look: &Look, told: Told) -> bool {
        let Some(session) = self.sessions.get_mut(&plan.session_id) else {
            return true;
        };
        let Some(cached) = session.partitions.get_mut(&look.number) else {
            return true;
        };
        let news = told.has_records
            || told.is_urgent
            || cached.high_watermark != told.high_watermark
            || cached.log_start_offset != told.log_start_offset;
        // After an error everything is news again.
        cached.high_watermark = if told.is_error {
            -1
        } else {
            told.high_watermark
        };
        cached.log_start_offset = told.log_start_offset;
        if cached.interest.as_ref().map(Arc::as_ptr) != look.interest.as_ref().map(Arc::as_ptr) {
            cached.interest.clone_from(&look.interest);
        }
        if told.has_records && plan.incremental {
            cached.place = session.next;
            session.next += 1;
            cached.make_due(look.number, &mut session.listed);
        } else if told.is_settled && session.epoch == plan.next_epoch && cached.due == Due::Yes {
            // A later request may have seen more already.
            cached.due = Due::Settled;
        }
        news || !plan.incremental
    }

    /// Forgets the session of a plan.
    pub(crate) fn end(&mut self, plan: &Plan) {
        self.remove(plan.session_id);
    }

    fn open(&mut self, request: &Request, now: i64, random: impl FnMut() -> i32) -> Option<Plan> {
        if self.sessions_max <= self.sessions.len() {
            // A follower takes the slot of a consumer that still uses it. Without a session the follower would name all its
            // partitions in each request.
            let gives_way = |session: &Session| {
                EVICTABLE_AFTER_MS <= now - session.used_at
                    || (request.reader.follower.is_some() && session.reader.follower.is_none())
            };
            let sessions = self.sessions.iter();
            let evictable = sessions.filter(|(_, session)| gives_way(session));
            let (&oldest, _) = evictable.min_by_key(|(_, session)| session.used_at)?;
            self.remove(oldest);
            self.evictions += 1;
        }
        if self.partitions_max < self.partitions + request.wanted.len() {
            return None;
        }
        let mut ids = std::iter::repeat_with(random);
        let id = ids.find(|id| 0 < *id && !self.sessions.contains_key(id))?;
        let mut session = Session {
            reader: request.reader,
            epoch: 1,
            by_id: request.by_id,
            used_at: now,
            partitions: HashMap::default(),
            numbers: HashMap::with_capacity(request.wanted.len()),
            listed: Vec::new(),
            news: Arc::default(),
            next: 0,
        };
        for (key, wanted) in &request.wanted {
            session.want(key.clone(), *wanted);
        }
        self.partitions += session.partitions.len();
        let plan = session.plan(id, false);
        self.sessions.insert(id, session);
        Some(plan)
    }

    fn resume(&mut self, request: Request, now: i64) -> Result<Plan, Refusal> {
        let id = request.session_id;
        let session = self.sessions.get_mut(&id).ok_or(Refusal::NotFound)?;
        if session.epoch != request.epoch {
            return Err(Refusal::InvalidEpoch);
        }
        if session.by_id != request.by_id {
            return Err(Refusal::TopicIds);
        }
        session.used_at = now;
        session.epoch = session.epoch.checked_add(1).unwrap_or(1);
        for number in session.news.take() {
            session.make_due(number);
        }
        if session.reader != request.reader {
            session.reader = request.reader;
            session.look_at_all();
        }
        let before = session.partitions.len();
        for (key, wanted) in request.wanted {
            session.want(key, wanted);
        }
        for key in request.forgotten {
            session.forget(&key);
        }
        self.partitions = self.partitions + session.partitions.len() - before;
        if session.partitions.is_empty() || self.partitions_max < self.partitions {
            // The session has no partitions left, or too many: this response tells the client to begin anew.
            session.look_at_all();
            let looks = session.looks();
            self.remove(id);
            let wanted = looks.into_iter().map(|look| (look.key, look.wanted));
            return Ok(Plan::without_session(wanted));
        }
        Ok(session.plan(id, true))
    }

    fn remove(&mut self, id: i32) {
        if let Some(session) = self.sessions.remove(&id) {
            self.partitions -= session.partitions.len();
        }
    }
}

impl Plan {
    fn without_session(wanted: impl IntoIterator<Item = (Key, Wanted)>) -> Self {
        let looks = (0..).zip(wanted).map(|(place, (key, wanted))| Look {
            place,
            number: place,
            key,
            wanted,
            interest: None,
        });
        Self {
            session_id: 0,
            next_epoch: 0,
            incremental: false,
            news: None,
            looks: looks.collect(),
        }
    }
}

/// Each partition once, at the place where it first came and as it was wanted last.
fn last_of_each(wanted: Vec<(Key, Wanted)>) -> Vec<(Key, Wanted)> {
    let mut last: Vec<(Key, Wanted)> = Vec::with_capacity(wanted.len());
    let mut places = HashMap::with_capacity(wanted.len());
    for (key, wanted) in wanted {
        match places.entry(key.clone()) {
            Entry::Occupied(place) => {
                let place: usize = *place.get();
                last[place].1 = wanted;
            }
            Entry::Vacant(place) => {
                place.insert(last.len());
                last.push((key, wanted));
            }
        }
    }
    last
}

impl Session {
    fn want(&mut self, mut key: Key, wanted: Wanted) {
        if let Some(number) = self.numbers.get(&key)
            && let Some(cached) = self.partitions.get_mut(number)
        {
            cached.wanted = wanted;
            return cached.make_due(*number, &mut self.listed);
        }
        // The name is a part of the request's frame, and would keep all of it in memory.
        key.topic = TopicName(key.topic.to_string().into());
        let number = self.next;
        self.next += 1;
        self.listed.push(number);
        self.numbers.insert(key.clone(), number);
        let cached = Cached {
            key,
            place: number,
            wanted,
            high_watermark: -1,
            log_start_offset: -1,
            interest: None,
            due: Due::Yes,
        };
        self.partitions.insert(number, cached);
    }

    fn forget(&mut self, key: &Key) {
        if let Some(number) = self.numbers.remove(key) {
            self.partitions.remove(&number);
        }
    }

    /// Has the next request read a partition. `None` if it is forgotten.
    fn make_due(&mut self, number: u64) -> Option<&Cached> {
        let cached = self.partitions.get_mut(&number)?;
        cached.make_due(number, &mut self.listed);
        Some(cached)
    }

    fn look_at_all(&mut self) {
        for (number, cached) in &mut self.partitions {
            cached.make_due(*number, &mut self.listed);
        }
    }

    /// The partitions that are due, in the order of their places. They stay due until a response has settled them.
    fn looks(&mut self) -> Vec<Look> {
        let mut looks = Vec::with_capacity(self.listed.len());
        self.listed
            .retain(|number| match self.partitions.get_mut(number) {
                Some(cached) if cached.due == Due::Yes => {
                    looks.push(cached.look(*number));
                    true
                }
                Some(cached) => {
                    cached.due = Due::No;
                    false
                }
                None => false,
            });
        looks.sort_unstable_by_key(|look| look.place);
        looks
    }

    fn plan(&mut self, id: i32, incremental: bool) -> Plan {
        Plan {
            session_id: id,
            next_epoch: self.epoch,
            incremental,
            news: Some(Arc::clone(&self.news)),
            looks: self.looks(),
        }
    }
}

impl Cached {
    fn make_due(&mut self, number: u64, listed: &mut Vec<u64>) {
        if std::mem::replace(&mut self.due, Due::Yes) == Due::No {
            listed.push(number);
        }
    }

    fn look(&self, number: u64) -> Look {
        Look {
            place: self.place,
            number,
            key: self.key.clone(),
            wanted: self.wanted,
            interest: self.interest.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::protocol::StrBytes;

    use super::*;

    fn key(index: i32) -> Key {
        let topic = TopicName(StrBytes::from_static_str("t"));
        Key {
            topic,
            topic_id: Uuid::nil(),
            index,
        }
    }

    fn request(session_id: i32, epoch: i32, wanted: &[(i32, i64)]) -> Request {
        let want = |&(index, offset): &(i32, i64)| {
            let wanted = Wanted {
                offset,
                max_bytes: 1000,
                leader_epoch: -1,
                last_fetched_epoch: -1,
                start_offset: -1,
            };
            (key(index), wanted)
        };
        Request {
            reader: Reader {
                isolation: Isolation::ReadUncommitted,
                follower: None,
            },
            session_id,
            epoch,
            by_id: false,
            wanted: wanted.iter().map(want).collect(),
            forgotten: Vec::new(),
        }
    }

    fn indexes(plan: &Plan) -> Vec<i32> {
        plan.looks.iter().map(|look| look.key.index).collect()
    }

    fn tell(sessions: &mut FetchSessions, plan: &Plan, index: i32, told: Told) -> bool {
        let mut looks = plan.looks.iter();
        let look = looks.find(|look| look.key.index == index);
        sessions.tell(plan, look.expect("it is looked at"), told)
    }

    fn id(plan: Result<Plan, Refusal>) -> Result<i32, Refusal> {
        plan.map(|plan| plan.session_id)
    }

    const QUIET: Told = Told {
        high_watermark: 5,
        log_start_offset: 0,
        has_records: false,
        is_error: false,
        is_urgent: false,
        is_settled: false,
    };

    #[test]
    fn a_session_keeps_neither_the_frame_of_a_request_nor_a_long_name() {
        let frame = bytes::Bytes::from(vec![b't'; 1000]);
        let mut sessions = FetchSessions::new(10, 100);
        let mut call = |session_id, epoch, length| {
            let mut request = request(session_id, epoch, &[(0, 5)]);
            request.wanted[0].0.topic =
                TopicName(StrBytes::from_utf8(frame.slice(..length)).unwrap());
            id(sessions.plan(request, 0, || 7))
        };
        assert_eq!(call(0, 0, 250), Ok(0));
        assert_eq!(call(0, 0, 249), Ok(7));
        assert_eq!(call(7, 1, 1), Ok(7));
        assert_eq!(call(7, 2, 250), Err(Refusal::NotFound));
        assert!(frame.is_unique());
    }

    #[test]
    fn an_incremental_response_leaves_out_unchanged_partitions() {
        let mut sessions = FetchSessions::new(10, 100);
        let plan = sessions
            .plan(request(0, 0, &[(0, 5), (1, 5)]), 0, || 7)
            .expect("a new session");
        assert_eq!((plan.session_id, plan.incremental), (7, false));
        assert!(
            tell(&mut sessions, &plan, 0, QUIET),
            "a full answer names every partition"
        );
        assert!(tell(&mut sessions, &plan, 1, QUIET));

        let plan = sessions
            .plan(request(7, 1, &[]), 0, || 8)
            .expect("the next epoch");
        assert_eq!(indexes(&plan), [0, 1]);
        assert!(!tell(&mut sessions, &plan, 0, QUIET));
        assert!(tell(
            &mut sessions,
            &plan,
            1,
            Told {
                high_watermark: 6,
                ..QUIET
            }
        ));

        let plan = sessions
            .plan(request(7, 2, &[]), 0, || 8)
            .expect("the next epoch");
        let failed = Told {
            is_error: true,
            is_urgent: true,
            high_watermark: -1,
            log_start_offset: -1,
            ..QUIET
        };
        assert!(tell(&mut sessions, &plan, 0, failed));
        let plan = sessions
            .plan(request(7, 3, &[]), 0, || 8)
            .expect("the next epoch");
        assert!(
            tell(&mut sessions, &plan, 0, failed),
            "an error is told each time"
        );
    }

    #[test]
    fn a_partition_without_news_is_not_looked_at_again() {
        let settled = Told {
            is_settled: true,
            ..QUIET
        };
        let mut sessions = FetchSessions::new(10, 100);
        let first = sessions
            .plan(request(0, 0, &[(0, 5), (1, 5), (2, 5)]), 0, || 7)
            .expect("a new session");
        tell(&mut sessions, &first, 0, settled);
        tell(&mut sessions, &first, 1, settled);
        let mut plan = |epoch, wanted: &[(i32, i64)]| {
            let plan = sessions.plan(request(7, epoch, wanted), 0, || 8);
            indexes(&plan.expect("the next epoch"))
        };
        // Nothing was reported for the last partition: the response may not have been sent.
        assert_eq!(plan(1, &[]), [2]);
        assert_eq!(plan(2, &[(1, 6)]), [1, 2]);
        // An earlier request does not know the state that a later one has seen.
        tell(&mut sessions, &first, 1, settled);
        let other = Request {
            reader: Reader {
                isolation: Isolation::ReadCommitted,
                follower: None,
            },
            ..request(7, 3, &[])
        };
        let plan = sessions.plan(request(7, 3, &[]), 0, || 8);
        assert_eq!(indexes(&plan.expect("the next epoch")), [1, 2]);
        let plan = sessions.plan(Request { epoch: 4, ..other }, 0, || 8);
        assert_eq!(indexes(&plan.expect("the next epoch")), [0, 1, 2]);
    }

    #[test]
    fn a_partition_with_data_goes_to_the_end() {
        let mut sessions = FetchSessions::new(10, 100);
        sessions
            .plan(request(0, 0, &[(0, 0), (1, 0), (2, 0)]), 0, || 7)
            .expect("a new session");
        let plan = sessions
            .plan(request(7, 1, &[]), 0, || 8)
            .expect("the next epoch");
        tell(
            &mut sessions,
            &plan,
            0,
            Told {
                has_records: true,
                ..QUIET
            },
        );
        let plan = sessions
            .plan(request(7, 2, &[(1, 9)]), 0, || 8)
            .expect("the next epoch");
        assert_eq!(indexes(&plan), [1, 2, 0]);
        assert_eq!(plan.looks[0].wanted.offset, 9);
    }

    #[test]
    fn a_partition_wanted_twice_is_wanted_as_the_last_time() {
        let mut sessions = FetchSessions::new(10, 100);
        let request = request(0, -1, &[(1, 5), (0, 6), (1, 7)]);
        let plan = sessions.plan(request, 0, || 7).expect("an answer");
        assert_eq!(indexes(&plan), [1, 0]);
        assert_eq!(plan.looks[0].wanted.offset, 7);
    }

    #[test]
    fn epochs_count_up_and_a_wrong_one_changes_nothing() {
        let mut sessions = FetchSessions::new(10, 100);
        sessions
            .plan(request(0, 0, &[(0, 0)]), 0, || 7)
            .expect("a new session");
        assert_eq!(
            id(sessions.plan(request(7, 2, &[]), 0, || 8)),
            Err(Refusal::InvalidEpoch)
        );
        assert_eq!(
            id(sessions.plan(request(9, 1, &[]), 0, || 8)),
            Err(Refusal::NotFound)
        );
        assert_eq!(
            id(sessions.plan(request(0, 1, &[]), 0, || 8)),
            Err(Refusal::NotFound)
        );
        let by_id = Request {
            by_id: true,
            ..request(7, 1, &[])
        };
        assert_eq!(id(sessions.plan(by_id, 0, || 8)), Err(Refusal::TopicIds));
        assert!(sessions.plan(request(7, 1, &[]), 0, || 8).is_ok());
    }

    #[test]
    fn a_full_fetch_ends_the_session_it_names() {
        let mut sessions = FetchSessions::new(10, 100);
        sessions
            .plan(request(0, 0, &[(0, 0)]), 0, || 7)
            .expect("a new session");
        let plan = sessions
            .plan(request(7, 0, &[(0, 0)]), 0, || 8)
            .expect("another session");
        assert_eq!(plan.session_id, 8);
        assert_eq!(
            id(sessions.plan(request(7, 1, &[]), 0, || 9)),
            Err(Refusal::NotFound)
        );
        let plan = sessions
            .plan(request(8, -1, &[(0, 0)]), 0, || 9)
            .expect("a last answer");
        assert_eq!(plan.session_id, 0);
        assert_eq!((sessions.len(), sessions.partitions()), (0, 0));
    }

    #[test]
    fn forgetting_all_partitions_ends_the_session() {
        let mut sessions = FetchSessions::new(10, 100);
        sessions
            .plan(request(0, 0, &[(0, 0)]), 0, || 7)
            .expect("a new session");
        let forget = Request {
            forgotten: vec![key(0)],
            ..request(7, 1, &[])
        };
        assert_eq!(id(sessions.plan(forget, 0, || 8)), Ok(0));
        assert_eq!(sessions.len(), 0);
    }

    #[test]
    fn with_all_slots_taken_only_a_silent_session_gives_way() {
        let mut sessions = FetchSessions::new(1, 100);
        sessions
            .plan(request(0, 0, &[(0, 0)]), 0, || 7)
            .expect("a new session");
        let busy = sessions
            .plan(request(0, 0, &[(1, 0)]), 119_999, || 8)
            .expect("an answer");
        assert_eq!(busy.session_id, 0, "answered without a session");
        let late = sessions
            .plan(request(0, 0, &[(1, 0)]), 120_000, || 8)
            .expect("an answer");
        assert_eq!((late.session_id, sessions.len()), (8, 1));
    }

    #[test]
    fn a_follower_takes_the_slot_of_a_consumer_and_not_the_other_way_round() {
        let mut sessions = FetchSessions::new(1, 100);
        let by_follower = || Request {
            reader: Reader {
                isolation: Isolation::LogEnd,
                follower: Some(Follower::default()),
            },
            ..request(0, 0, &[(0, 0)])
        };
        let mut open = |request, id| {
            let plan = sessions.plan(request, 0, || id).expect("an answer");
            plan.session_id
        };
        assert_eq!(open(request(0, 0, &[(0, 0)]), 7), 7);
        assert_eq!(open(by_follower(), 8), 8);
        assert_eq!(open(request(0, 0, &[(0, 0)]), 9), 0);
        assert_eq!(open(by_follower(), 9), 0);
    }

    #[test]
    fn the_partitions_of_all_sessions_are_bounded() {
        let mut sessions = FetchSessions::new(10, 2);
        let plan = sessions
            .plan(request(0, 0, &[(0, 0), (1, 0)]), 0, || 7)
            .expect("fits");
        assert_eq!(plan.session_id, 7);
        let plan = sessions
            .plan(request(0, 0, &[(2, 0)]), 0, || 8)
            .expect("an answer");
        assert_eq!(plan.session_id, 0);
        let plan = sessions
            .plan(request(7, 1, &[(2, 0)]), 0, || 8)
            .expect("an answer");
        assert_eq!((plan.session_id, indexes(&plan)), (0, vec![0, 1, 2]));
        assert_eq!(sessions.partitions(), 0);
    }
}
