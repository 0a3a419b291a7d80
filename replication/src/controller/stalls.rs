//! Hung log directories: which replicas give way to others (pure).
//!
//! A broker reports the state of its directories in each heartbeat, unless all are healthy. Nothing is recorded: a directory that
//! hangs has lost nothing, and its replicas return to the ISR as any follower does.
//!
//! - A replica in a hung directory leaves the ISR, and gives up its leadership.
//! - It does so only for a healthy replica in the ISR. Nothing moves if a disk hangs under all replicas, or all are slow.
//! - A directory counts as slow for a while after a hang. Leadership therefore does not go round among disks that keep stalling.
//! - No election here is unclean, and no partition loses its leader.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes};
use protocol::records::metadata::MetadataRecord;
use uuid::Uuid;

use super::{Decision, Scene, brokers, change::Change};
use crate::{
    cluster::{PartitionInfo, Topic},
    error::Refusal,
};

/// The tagged field of a BrokerHeartbeat request with a [`Report`].
pub const TAG: i32 = 20_003;

/// A report names at most this many directories.
const DIRECTORIES_MAX: usize = 1024;

/// What the replicas in a directory can do. Later states are worse.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    #[default]
    Healthy,
    /// They keep their roles, and take over from no other replica.
    Slow,
    /// They can follow but not lead, because a hang elsewhere keeps the broker from applying metadata.
    CannotLead,
    Hung,
}

/// The states of all log directories of a broker, by their ids. Empty if all are healthy.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report(BTreeMap<Uuid, State>);

/// The last reports of brokers, by their ids.
pub type Reports = BTreeMap<i32, Report>;

impl Report {
    pub fn new(states: impl IntoIterator<Item = (Uuid, State)>) -> Self {
        let report = Self(states.into_iter().collect());
        match report.worst() {
            State::Healthy => Self::default(),
            _ => report,
        }
    }

    pub fn worst(&self) -> State {
        self.0.values().copied().max().unwrap_or_default()
    }

    /// The value of [`TAG`]: for each directory its id, and a byte for its state.
    pub fn encode(&self) -> Bytes {
        let mut field = Vec::new();
        for (id, state) in &self.0 {
            field.put_u128(id.as_u128());
            field.put_u8(*state as u8);
        }
        field.into()
    }

    /// Reads the entries that are whole. An unknown state counts as slow.
    pub fn decode(mut field: &[u8]) -> Self {
        let next = || {
            let id = Uuid::from_u128(field.try_get_u128().ok()?);
            let state = match field.try_get_u8().ok()? {
                0 => State::Healthy,
                2 => State::CannotLead,
                3 => State::Hung,
                _ => State::Slow,
            };
            Some((id, state))
        };
        Self::new(std::iter::from_fn(next).take(DIRECTORIES_MAX))
    }

    /// A replica whose directory is not recorded has the state that all directories have.
    fn state_of(&self, directory: Option<Uuid>) -> State {
        let known = directory.and_then(|id| self.0.get(&id));
        let state = known.or_else(|| self.0.values().min());
        state.copied().unwrap_or_default()
    }
}

/// Has healthy replicas take over from those that `broker` has reported. Responds with the number of changed partitions.
pub fn relieve(
    scene: &Scene<'_>,
    broker: i32,
    epoch: i64,
    reports: &Reports,
) -> Decision<Result<usize, Refusal>> {
    if let Err(refusal) = brokers::check_epoch(scene.image, broker, epoch) {
        return Decision::refused(Err(refusal));
    }
    let changes = scene.image.topics().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.filter_map(|(index, it)| change(scene, (topic, *index, it), broker, reports))
    });
    let records: Vec<MetadataRecord> = changes.collect();
    let count = records.len();
    Decision::accepted(records, count)
}

/// The state of broker `id`'s replica.
pub(super) fn state_of(reports: &Reports, partition: &PartitionInfo, id: i32) -> State {
    let report = reports.get(&id);
    report.map_or(State::Healthy, |it| it.state_of(partition.directory_of(id)))
}

fn change(
    scene: &Scene<'_>,
    (topic, index, partition): (&Topic, i32, &PartitionInfo),
    broker: i32,
    reports: &Reports,
) -> Option<MetadataRecord> {
    let state_of = |id| state_of(reports, partition, id);
    let limit = match partition.leader == broker {
        true => State::CannotLead,
        false => State::Hung,
    };
    if !partition.has_leader() || !partition.isr.contains(&broker) || state_of(broker) < limit {
        return None;
    }
    let mut change = Change::of(scene, topic, index, partition);
    let is_healthy = |id: &i32| {
        partition.isr.contains(id) && change.is_alive(*id) && state_of(*id) == State::Healthy
    };
    let successor = partition.replicas.iter().copied().find(is_healthy)?;
    change.successor = Some(successor);
    change.isr.retain(|id| *id != broker);
    change.record().map(MetadataRecord::PartitionChange)
}

#[cfg(test)]
pub(super) mod tests {
    use super::{super::script::check, *};

    /// Reads the words `ID DIR=STATE ... | ID ...` of a script.
    pub(in crate::controller) fn parse(words: &[&str]) -> Reports {
        let entry = |word: &&str| {
            let (id, state) = word.split_once('=').unwrap();
            let state = match state {
                "slow" => State::Slow,
                "cannot-lead" => State::CannotLead,
                "hung" => State::Hung,
                _ => State::Healthy,
            };
            (Uuid::from_u128(id.parse().unwrap()), state)
        };
        let report = |words: &[&str]| {
            (
                words[0].parse().unwrap(),
                Report::new(words[1..].iter().map(entry)),
            )
        };
        words.split(|word| *word == "|").map(report).collect()
    }

    const CLUSTER: &str = "
        broker 1 dirs=210,211
        broker 2 dirs=220
        broker 3 dirs=230
        create t 0:1,2,3 1:2,1,3 2:1,2,3 3:1
        place 1 t-0 210
        place 1 t-1 210
        place 1 t-3 210
    ";

    #[test]
    fn hung_replicas_give_way_to_healthy_ones_and_an_only_replica_stays() {
        check(&format!(
            "{CLUSTER}
             stalls 1 210=slow 211=slow => 0
             stalls 1 210=hung 211=healthy | 2 220=slow => 2
             leader t-0 => 3
             leader t-1 => 2
             leader t-2 => 1
             leader t-3 => 1
             stalls 1 210=hung 211=healthy => 0
             stalls 1 210=hung 211=hung => 1"
        ));
    }

    #[test]
    fn nothing_moves_to_a_replica_that_is_slow_hung_or_fenced() {
        check(&format!(
            "{CLUSTER}
             stalls 1 210=hung 211=hung | 2 220=slow | 3 230=hung => 0
             fence 2
             stalls 1 210=hung 211=hung | 3 230=cannot-lead => 0"
        ));
    }

    #[test]
    fn a_broker_that_cannot_lead_goes_on_following() {
        check(&format!(
            "{CLUSTER}
             stalls 1 210=cannot-lead 211=cannot-lead => 2
             leader t-0 => 2
             leader t-2 => 2"
        ));
    }

    #[test]
    fn a_report_survives_its_encoding_and_junk_is_harmless() {
        let states = [State::Healthy, State::Slow, State::CannotLead, State::Hung];
        let report = Report::new((100..).map(Uuid::from_u128).zip(states));
        assert_eq!(Report::decode(&report.encode()), report);
        assert_eq!(Report::decode(&[9; 16]), Report::default());
        assert_eq!(Report::decode(&[9; 20]).worst(), State::Slow);
    }
}
