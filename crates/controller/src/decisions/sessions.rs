//! Broker sessions: which brokers are alive, and the state change that a heartbeat causes (pure).
//!
//! - Sessions are kept in memory. A controller that becomes active gives every registered broker a full session, so that it also detects a
//!   broker that died during the failover.
//! - A new process gets a broker's id when the session has expired, or on evidence that the registered process is gone. A broken connection
//!   or a controller failover is not evidence: see [`IdSuccession`].
//! - Evidence is a refused connection, at an address where the process has accepted one before or at the controller address of its node.
//!   Without evidence, a new process gets the id only after a clean shutdown, or if it has the broker's log directory and the broker does
//!   not respond.
//! - Times are milliseconds of a monotonic clock.
//! - The state transitions are those of Apache Kafka's `BrokerHeartbeatManager`.

use std::collections::BTreeMap;

use cluster::{ClusterImage, PartitionInfo, RegisteredBroker};

use super::brokers::BrokerRegistration;

/// The sessions of the registered brokers at the active controller.
#[derive(Debug)]
pub struct BrokerSessions {
    /// The time after which a session without a heartbeat expires (`broker.session.timeout.ms`).
    timeout_ms: i64,
    /// The leader epoch in which this controller is active.
    epoch: i32,
    brokers: BTreeMap<i32, BrokerSession>,
}

#[derive(Debug)]
struct BrokerSession {
    epoch: i64,
    last_contact_at: i64,
    process: BrokerProcess,
    /// Whether the broker has requested a shutdown. A delayed earlier heartbeat does not reset this.
    wants_shutdown: bool,
    /// The highest metadata offset that the broker has applied.
    offset: i64,
    /// The offset that covers the broker's own registration. The broker has caught up once it has applied it.
    registration_offset: i64,
    /// In a controlled shutdown, the offset at which the broker's leaderships have moved. It may stop once the others have applied it.
    shutdown_offset: Option<i64>,
}

/// The state of a broker's process, as far as this controller knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BrokerProcess {
    /// The process has registered or sent a heartbeat, and that connection is open.
    Connected,
    /// The process has not contacted this controller yet, or its connection has closed.
    Disconnected,
    /// The process is gone, or has been told that it may shut down.
    Ended,
}

/// Whether a process may register with the id of a registered broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IdSuccession {
    Allowed,
    Refused,
    /// The process may register if an address that the registered process has accepted connections on refuses them now.
    IfEnded,
    /// The new process has a log directory of the registered one, which held a lock on it. It may register unless the registered process
    /// responds: the directory may be a copy.
    UnlessResponding,
}

/// A broker's periodic heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BrokerHeartbeat {
    pub broker_id: i32,
    /// The highest metadata offset that the broker has applied.
    pub offset: i64,
    pub wants_fence: bool,
    pub wants_shutdown: bool,
}

/// The state change that a heartbeat causes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HeartbeatStep {
    Stay,
    Fence,
    Unfence,
    /// Start a controlled shutdown, which moves the broker's leaderships.
    BeginShutdown,
    /// The broker may shut down now.
    Stop,
}

impl BrokerSessions {
    pub fn new(timeout_ms: i64) -> BrokerSessions {
        BrokerSessions { timeout_ms, epoch: -1, brokers: BTreeMap::new() }
    }

    /// Notes that this controller is active in `epoch`, and drops the sessions of any other epoch. Each of `brokers` that has no session
    /// gets a full one.
    pub fn take_over<'a>(
        &mut self,
        epoch: i32,
        brokers: impl IntoIterator<Item = &'a RegisteredBroker>,
        offset: i64,
        now: i64,
    ) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.brokers.clear();
        }
        for broker in brokers {
            if self.session(broker.id, broker.epoch).is_none() {
                self.begin(broker, offset, now);
                self.disconnect(broker.id, broker.epoch);
            }
        }
    }

    /// Drops the sessions of `epoch`. This controller may become active in the same epoch again when a majority returns. It refuses all
    /// heartbeats until then, so the old sessions would have expired.
    pub fn step_down(&mut self, epoch: i32) {
        if self.epoch == epoch {
            *self = BrokerSessions::new(self.timeout_ms);
        }
    }

    /// Starts the session of a broker that has registered.
    pub fn begin(&mut self, broker: &RegisteredBroker, registration_offset: i64, now: i64) {
        let session = BrokerSession {
            epoch: broker.epoch,
            last_contact_at: now,
            process: BrokerProcess::Connected,
            wants_shutdown: false,
            offset: -1,
            registration_offset,
            shutdown_offset: None,
        };
        self.brokers.insert(broker.id, session);
    }

    /// Whether the broker with this broker epoch has a live session.
    pub fn is_alive(&self, id: i32, epoch: i64, now: i64) -> bool {
        self.process(id, epoch, now).is_some_and(|it| it != BrokerProcess::Ended)
    }

    /// Whether the session is alive although the broker has no connection to this controller.
    pub fn is_disconnected(&self, id: i32, epoch: i64, now: i64) -> bool {
        self.process(id, epoch, now) == Some(BrokerProcess::Disconnected)
    }

    /// Decides whether `next` may replace `known`. A broker without a session, such as the controller's own, keeps its id.
    pub fn succession(
        &self,
        known: &RegisteredBroker,
        next: &BrokerRegistration,
        now: i64,
    ) -> IdSuccession {
        let Some(process) = self.process(known.id, known.epoch, now) else {
            return IdSuccession::Refused;
        };
        // A matching previous epoch proves a clean shutdown, whose last step is to write the epoch into the log directories.
        if next.incarnation_id == known.incarnation_id || next.previous_epoch == known.epoch {
            return IdSuccession::Allowed;
        }
        let shares_directory = next.log_dirs.iter().any(|it| known.log_dirs.contains(it));
        match process {
            BrokerProcess::Connected => IdSuccession::Refused,
            BrokerProcess::Disconnected if shares_directory => IdSuccession::UnlessResponding,
            BrokerProcess::Disconnected => IdSuccession::IfEnded,
            BrokerProcess::Ended => IdSuccession::Allowed,
        }
    }

    /// Returns the state of the broker's process, or `None` if it has no session. A process whose session has expired counts as ended.
    fn process(&self, id: i32, epoch: i64, now: i64) -> Option<BrokerProcess> {
        let session = self.session(id, epoch)?;
        let has_expired = self.timeout_ms <= now - session.last_contact_at;
        Some(if has_expired { BrokerProcess::Ended } else { session.process })
    }

    fn session(&self, id: i32, epoch: i64) -> Option<&BrokerSession> {
        self.brokers.get(&id).filter(|it| it.epoch == epoch)
    }

    /// Notes a heartbeat. The caller has checked its broker epoch.
    pub fn note_heartbeat(&mut self, heartbeat: &BrokerHeartbeat, now: i64) {
        if let Some(session) = self.brokers.get_mut(&heartbeat.broker_id) {
            session.last_contact_at = now;
            session.process = BrokerProcess::Connected;
            session.wants_shutdown |= heartbeat.wants_shutdown;
            session.offset = session.offset.max(heartbeat.offset);
        }
    }

    /// Notes that the broker's heartbeat connection has closed. The session continues.
    pub fn disconnect(&mut self, id: i32, epoch: i64) {
        if let Some(session) = self.brokers.get_mut(&id)
            && (session.epoch, session.process) == (epoch, BrokerProcess::Connected)
        {
            session.process = BrokerProcess::Disconnected;
        }
    }

    /// Notes that the broker's process is gone or may shut down, so that a new one may replace it. A later heartbeat resumes the session.
    pub fn end(&mut self, id: i32, epoch: i64) {
        if let Some(session) = self.brokers.get_mut(&id)
            && session.epoch == epoch
        {
            session.process = BrokerProcess::Ended;
        }
    }

    pub fn has_caught_up(&self, id: i32) -> bool {
        let session = self.brokers.get(&id);
        session.is_some_and(|it| it.registration_offset <= it.offset)
    }

    /// The state change for `heartbeat`. `broker` is the sender's registration.
    pub fn step(
        &self,
        image: &ClusterImage,
        broker: &RegisteredBroker,
        heartbeat: &BrokerHeartbeat,
    ) -> HeartbeatStep {
        let leads = || image.partitions().any(|partition| partition.leader == broker.id);
        let session = self.brokers.get(&broker.id);
        let has_requested_shutdown = session.is_some_and(|it| it.wants_shutdown);
        match (broker.fenced, broker.in_controlled_shutdown) {
            (true, _) if heartbeat.wants_shutdown || has_requested_shutdown => HeartbeatStep::Stop,
            (true, _) if !heartbeat.wants_fence && self.has_caught_up(broker.id) => {
                HeartbeatStep::Unfence
            }
            (true, _) => HeartbeatStep::Stay,
            (false, true) if leads() || !self.others_applied(image, broker.id) => {
                HeartbeatStep::Stay
            }
            (false, true) => HeartbeatStep::Stop,
            (false, false) if heartbeat.wants_fence && heartbeat.wants_shutdown => {
                HeartbeatStep::Stop
            }
            (false, false) if heartbeat.wants_fence => HeartbeatStep::Fence,
            (false, false) if !heartbeat.wants_shutdown => HeartbeatStep::Stay,
            (false, false) if leads() => HeartbeatStep::BeginShutdown,
            (false, false) => HeartbeatStep::Stop,
        }
    }

    /// Notes the offset at which the leaderships of a broker in controlled shutdown have moved.
    pub fn leave(&mut self, id: i32, offset: i64) {
        if let Some(session) = self.brokers.get_mut(&id) {
            session.shutdown_offset = Some(offset);
        }
    }

    /// Whether every other active broker has applied the records that moved the leaderships of `id`.
    fn others_applied(&self, image: &ClusterImage, id: i32) -> bool {
        let shutdown_offset = self.brokers.get(&id).and_then(|it| it.shutdown_offset);
        let mut others = self.brokers.iter().filter(|(other, _)| **other != id);
        others.all(|(other, session)| {
            !image.is_active(*other) || shutdown_offset <= Some(session.offset)
        })
    }

    /// Whether every active broker that is connected has applied the metadata up to `offset`.
    pub fn all_know(&self, image: &ClusterImage, offset: i64) -> bool {
        let mut sessions = self.brokers.iter();
        sessions.all(|(id, it)| {
            it.process != BrokerProcess::Connected || !image.is_active(*id) || offset <= it.offset
        })
    }

    /// The id and epoch of the next broker to fence: its session has expired, and it is unfenced or keeps other replicas waiting.
    pub fn expired(&self, image: &ClusterImage, now: i64) -> Option<(i32, i64)> {
        let is_due = |id: i32, session: &BrokerSession| {
            let broker = image.brokers.get(&id);
            self.timeout_ms <= now - session.last_contact_at
                && broker
                    .is_some_and(|it| !it.fenced || image.partitions().any(|it| waits_for(it, id)))
        };
        self.brokers
            .iter()
            .find(|(id, session)| is_due(**id, session))
            .map(|(id, session)| (*id, session.epoch))
    }
}

/// Whether the partition is held up while broker `id` stays in its ISR.
fn waits_for(partition: &PartitionInfo, id: i32) -> bool {
    let has_others = 1 < partition.isr.len() || !partition.eligible_leader_replicas.is_empty();
    partition.isr.contains(&id) && (has_others || partition.leader == id)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use protocol::records::metadata::{
        MetadataRecord, PartitionChangeRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord,
    };
    use uuid::Uuid;

    use super::*;
    use crate::decisions::partition_change::unchanged;

    const TIMEOUT: i64 = 9_000;

    /// Brokers 1 and 2, and one partition that `leader` leads.
    fn cluster(leader: i32, change: impl Fn(&mut RegisterBrokerRecord)) -> ClusterImage {
        let mut image = ClusterImage::empty("cluster");
        let topic_id = Uuid::from_u128(1 << 70);
        let mut records: Vec<MetadataRecord> = [1, 2]
            .map(|broker_id| {
                let mut record = RegisterBrokerRecord {
                    broker_id,
                    broker_epoch: 5,
                    fenced: false,
                    ..RegisterBrokerRecord::default()
                };
                if broker_id == 1 {
                    change(&mut record);
                }
                MetadataRecord::RegisterBroker(record)
            })
            .into();
        records.push(MetadataRecord::Topic(TopicRecord { name: "orders".to_owned(), topic_id }));
        records.push(MetadataRecord::Partition(PartitionRecord {
            topic_id,
            partition_id: 0,
            replicas: vec![1, 2],
            isr: vec![1, 2],
            leader,
            ..PartitionRecord::default()
        }));
        for (offset, record) in (0..).zip(&records) {
            image.replay(offset, record).unwrap();
        }
        image
    }

    fn sessions(image: &ClusterImage) -> BrokerSessions {
        let mut sessions = BrokerSessions::new(TIMEOUT);
        let brokers: Vec<&Arc<RegisteredBroker>> = image.brokers.values().collect();
        brokers.iter().for_each(|broker| sessions.begin(broker, 10, 0));
        sessions
    }

    fn beat(offset: i64, wants_fence: bool, wants_shutdown: bool) -> BrokerHeartbeat {
        BrokerHeartbeat { broker_id: 1, offset, wants_fence, wants_shutdown }
    }

    #[track_caller]
    fn check(
        image: &ClusterImage,
        sessions: &mut BrokerSessions,
        heartbeat: BrokerHeartbeat,
        want: HeartbeatStep,
    ) {
        sessions.note_heartbeat(&heartbeat, 0);
        let broker = &image.brokers[&1];
        assert_eq!(sessions.step(image, broker, &heartbeat), want, "{heartbeat:?}");
    }

    #[test]
    fn a_broker_is_unfenced_once_it_has_applied_its_own_registration() {
        let image = cluster(2, |broker| broker.fenced = true);
        let mut sessions = sessions(&image);
        check(&image, &mut sessions, beat(9, false, false), HeartbeatStep::Stay);
        check(&image, &mut sessions, beat(10, true, false), HeartbeatStep::Stay);
        check(&image, &mut sessions, beat(10, false, false), HeartbeatStep::Unfence);
        check(&image, &mut sessions, beat(10, false, true), HeartbeatStep::Stop);
    }

    #[test]
    fn a_controlled_shutdown_moves_the_leaderships_first() {
        let image = cluster(1, |_| ());
        let mut before = sessions(&image);
        check(&image, &mut before, beat(10, false, false), HeartbeatStep::Stay);
        check(&image, &mut before, beat(10, true, false), HeartbeatStep::Fence);
        check(&image, &mut before, beat(10, false, true), HeartbeatStep::BeginShutdown);
        let idle = cluster(2, |_| ());
        check(&idle, &mut sessions(&idle), beat(10, false, true), HeartbeatStep::Stop);

        let leaving = |broker: &mut RegisterBrokerRecord| broker.in_controlled_shutdown = true;
        let image = cluster(1, leaving);
        let mut sessions = sessions(&image);
        check(&image, &mut sessions, beat(20, false, true), HeartbeatStep::Stay);
        // Broker 2 leads now, and does not know it yet.
        let image = cluster(2, leaving);
        sessions.leave(1, 20);
        check(&image, &mut sessions, beat(20, false, true), HeartbeatStep::Stay);
        let other = BrokerHeartbeat { broker_id: 2, ..beat(20, false, false) };
        sessions.note_heartbeat(&other, 0);
        check(&image, &mut sessions, beat(20, false, true), HeartbeatStep::Stop);
    }

    #[test]
    fn a_late_heartbeat_does_not_unfence_a_broker_that_has_requested_shutdown() {
        let image = cluster(2, |broker| broker.fenced = true);
        let mut sessions = sessions(&image);
        check(&image, &mut sessions, beat(10, false, true), HeartbeatStep::Stop);
        check(&image, &mut sessions, beat(10, false, false), HeartbeatStep::Stop);
        // The broker's next process is unfenced as usual.
        sessions.begin(&image.brokers[&1], 10, 0);
        check(&image, &mut sessions, beat(10, false, false), HeartbeatStep::Unfence);
    }

    #[test]
    fn a_silent_broker_is_fenced_once() {
        let image = cluster(1, |_| ());
        let mut sessions = sessions(&image);
        sessions.note_heartbeat(&beat(10, false, false), 1_000);
        assert_eq!(sessions.expired(&image, TIMEOUT - 1), None);
        assert_eq!(sessions.expired(&image, TIMEOUT), Some((2, 5)));
        assert!(sessions.is_alive(1, 5, TIMEOUT));
        assert!(!sessions.is_alive(1, 4, TIMEOUT));
        assert_eq!(sessions.expired(&image, TIMEOUT + 1_000), Some((1, 5)));
        let mut fenced = cluster(2, |broker| broker.fenced = true);
        let in_isr = sessions.expired(&fenced, TIMEOUT + 1_000);
        assert_eq!(in_isr, Some((1, 5)), "the leader waits for it");
        let shrunk =
            PartitionChangeRecord { isr: Some(vec![2]), ..unchanged(Uuid::from_u128(1 << 70), 0) };
        fenced.replay(fenced.offset + 1, &shrunk.into()).unwrap();
        assert_eq!(sessions.expired(&fenced, TIMEOUT + 1_000), Some((2, 5)));
    }

    #[test]
    fn a_controller_that_becomes_active_starts_new_sessions() {
        let image = cluster(1, |_| ());
        let brokers = || image.brokers.values().map(|broker| &**broker);
        let mut sessions = BrokerSessions::new(TIMEOUT);
        sessions.take_over(3, brokers(), 10, 0);
        assert!(sessions.is_alive(1, 5, 0) && sessions.is_disconnected(1, 5, 0));
        sessions.note_heartbeat(&beat(10, false, false), 1_000);
        assert!(sessions.is_alive(1, 5, 1_000));
        sessions.take_over(3, brokers(), 10, 2_000);
        assert!(!sessions.is_disconnected(1, 5, 2_000), "it is the same epoch");
        sessions.take_over(5, brokers(), 10, 8_000);
        assert_eq!(sessions.expired(&image, 8_000 + TIMEOUT - 1), None);
        assert_eq!(sessions.expired(&image, 8_000 + TIMEOUT), Some((1, 5)));
    }

    #[test]
    fn a_controller_that_is_active_again_in_its_epoch_gives_full_sessions() {
        let image = cluster(1, |_| ());
        let brokers = || image.brokers.values().map(|broker| &**broker);
        let mut sessions = BrokerSessions::new(TIMEOUT);
        sessions.take_over(3, brokers(), 10, 0);
        sessions.step_down(3);
        sessions.take_over(3, brokers(), 10, 60_000);
        assert_eq!(sessions.expired(&image, 60_000 + TIMEOUT - 1), None);
    }

    #[test]
    fn a_broker_that_is_gone_may_be_replaced_until_its_next_heartbeat() {
        let image = cluster(1, |_| ());
        let mut sessions = sessions(&image);
        sessions.end(1, 4);
        assert!(sessions.is_alive(1, 5, 0), "that was the previous process");
        sessions.end(1, 5);
        assert!(!sessions.is_alive(1, 5, 0));
        sessions.note_heartbeat(&beat(10, false, false), 1);
        assert!(sessions.is_alive(1, 5, 1));
    }

    #[test]
    fn another_process_needs_evidence_that_the_registered_one_is_gone() {
        use IdSuccession::{Allowed, IfEnded, Refused, UnlessResponding};
        let directory = Uuid::from_u128(1 << 80);
        let image = cluster(1, |broker| broker.log_dirs = vec![directory]);
        let process = |directory, previous_epoch| BrokerRegistration {
            broker_id: 1,
            cluster_id: "cluster".to_owned(),
            incarnation_id: Uuid::from_u128(7),
            endpoints: Vec::new(),
            features: Vec::new(),
            rack: None,
            log_dirs: vec![directory],
            previous_epoch,
            ready: false,
        };
        // With an empty disk, after a kill, and after a clean shutdown.
        let next = [process(Uuid::max(), -1), process(directory, -1), process(directory, 5)];
        let verdicts = |sessions: &BrokerSessions, now| {
            next.each_ref().map(|it| sessions.succession(&image.brokers[&1], it, now))
        };
        let mut sessions = sessions(&image);
        assert_eq!(verdicts(&sessions, 0), [Refused, Refused, Allowed]);
        sessions.disconnect(1, 5);
        assert_eq!(verdicts(&sessions, TIMEOUT - 1), [IfEnded, UnlessResponding, Allowed]);
        assert_eq!(verdicts(&sessions, TIMEOUT), [Allowed; 3]);
        sessions.end(1, 5);
        sessions.disconnect(1, 5);
        assert_eq!(verdicts(&sessions, 0), [Allowed; 3]);
    }
}
