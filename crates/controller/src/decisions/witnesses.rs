//! Witnesses: the evidence on which a silent broker is fenced before its session expires (pure).
//!
//! Brokers that register [`FEATURE`] form a ring. Each one probes its two neighbours, and is their witness. While a probe is overdue,
//! the witness sends a [`WitnessReport`] in frequent heartbeats. `docs/internals/fencing.md` explains which reports convince the active
//! controller, and why.
//!
//! - A node that was paused has no evidence. A witness therefore measures with a [`ResponseTimer`], and only repeated reports count.
//! - If fencing could lose records, the controller still waits for the session to expire: see
//!   [`fence_witnessed`](super::brokers::fence_witnessed).
//! - Fencing by witnesses does not end the broker's session, so the broker keeps its id.
//!
//! Times are milliseconds of a monotonic clock.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes};
use cluster::{ClusterImage, RegisteredBroker};

pub use crate::wait::{ResponseTimer, TIMER_POLL_MS};

/// A broker that registers this feature has witnesses, and is a witness. No controller finalizes it.
pub const FEATURE: &str = "sordini.witness";

/// The pause between a response and the next probe.
pub const PROBE_INTERVAL_MS: u64 = 300;

/// A witness reports a probe that has had no response for this long.
pub const OVERDUE_MS: i64 = 300;

/// A broker is silent if a probe has had no response for this long. A pause of half a second stays below it.
pub const SILENCE_MS: i64 = 800;

/// A report expires unless it is repeated within this time.
const REPORT_GAP_MAX_MS: i64 = 400;

/// Reports about a broker are ignored for this long after a sign of life from it.
const IGNORE_REPORTS_MS: i64 = 500;

/// The time for which reports must be repeated before the controller fences. It waits for a sign of life meanwhile.
const CONFIRM_MS: i64 = 400;

/// This time replaces [`CONFIRM_MS`] if both witnesses report a broker that has never contacted this controller. That is usually the node
/// of the previous controller, and the election has already used most of the failover time.
const CONFIRM_AFTER_FAILOVER_MS: i64 = 40;

/// A witness's claim that a broker does not respond.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WitnessReport {
    pub broker_id: i32,
    pub broker_epoch: i64,
    /// The time for which the witness has waited for a response.
    pub silent_ms: i64,
}

/// The reports and signs of life that a controller has received since it became active.
#[derive(Debug, Default)]
pub struct WitnessEvidence {
    last_contact_at: BTreeMap<i32, i64>,
    /// The reports, by the ids of the suspect and of the witness. A witness has at most two entries.
    by_pair: BTreeMap<(i32, i32), RepeatedReport>,
}

/// A report that has been repeated without a gap.
#[derive(Debug, Clone, Copy)]
struct RepeatedReport {
    report: WitnessReport,
    first_at: i64,
    last_at: i64,
}

/// The decision to fence a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WitnessVerdict {
    pub broker_id: i32,
    pub broker_epoch: i64,
    /// The ids of the witnesses that find it silent, in ascending order.
    pub witnesses: Vec<i32>,
    /// The shortest wait among them.
    pub silent_ms: i64,
}

/// The witnesses of broker `id`, which are also the brokers that it probes: two at most, and none if it is not in the ring.
///
/// Racks alternate in the ring, so that the brokers of a failed rack have witnesses outside it. Fenced brokers still count for the order.
/// Otherwise a fencing would move the rest of the rack to new witnesses, which cannot connect to them and so have no evidence.
pub fn neighbours(image: &ClusterImage, id: i32) -> Vec<&RegisteredBroker> {
    let brokers = image.brokers.values().map(|broker| &**broker);
    let members = brokers.filter(|it| it.features.contains_key(FEATURE));
    let mut counts = BTreeMap::new();
    let mut ring = BTreeMap::new();
    for broker in members {
        let turn = counts.entry(&broker.rack).or_insert(0_usize);
        *turn += 1;
        ring.insert((*turn, &broker.rack), broker);
    }
    let ring: Vec<&RegisteredBroker> = ring.into_values().filter(|it| !it.fenced).collect();
    let Some(at) = ring.iter().position(|it| it.id == id) else {
        return Vec::new();
    };
    let mut neighbours = [1, ring.len() - 1].map(|step| ring[(at + step) % ring.len()]).to_vec();
    neighbours.retain(|it| it.id != id);
    neighbours.sort_by_key(|it| it.id);
    neighbours.dedup_by_key(|it| it.id);
    neighbours
}

impl WitnessReport {
    /// Encodes the value of `tag::WITNESS_REPORTS` in a request, which has the fields of each report in their order, big-endian.
    pub fn encode(reports: impl IntoIterator<Item = WitnessReport>) -> Bytes {
        let mut field = Vec::new();
        for report in reports {
            field.put_i32(report.broker_id);
            field.put_i64(report.broker_epoch);
            field.put_i64(report.silent_ms);
        }
        field.into()
    }

    /// Decodes at most two complete reports. Further bytes are ignored.
    pub fn decode(mut field: &[u8]) -> Vec<WitnessReport> {
        let next = || {
            Some(WitnessReport {
                broker_id: field.try_get_i32().ok()?,
                broker_epoch: field.try_get_i64().ok()?,
                silent_ms: field.try_get_i64().ok()?,
            })
        };
        std::iter::from_fn(next).take(2).collect()
    }
}

impl WitnessEvidence {
    /// Notes a sign of life of a registered broker.
    pub fn note_heartbeat(&mut self, id: i32, now: i64) {
        self.last_contact_at.insert(id, now);
        self.by_pair.retain(|(suspect, _), _| *suspect != id);
    }

    /// Notes a heartbeat of a registered broker. Its `reports` replace its earlier ones. Returns the brokers that it has begun to
    /// report, which the controller should probe itself.
    pub fn take<'a>(
        &mut self,
        image: &'a ClusterImage,
        witness: i32,
        reports: &[WitnessReport],
        now: i64,
    ) -> Vec<&'a RegisteredBroker> {
        self.note_heartbeat(witness, now);
        self.by_pair.retain(|(suspect, by), it| {
            let is_withdrawn = *by == witness && reports.iter().all(|it| it.broker_id != *suspect);
            !is_withdrawn && it.is_current(now)
        });
        let mut suspects = Vec::new();
        for &report in reports {
            let id = report.broker_id;
            let is_refuted = self.last_contact_at.get(&id);
            let is_refuted = is_refuted.is_some_and(|at| now - at < IGNORE_REPORTS_MS);
            let mut neighbours = neighbours(image, witness).into_iter();
            let suspect = neighbours.find(|it| (it.id, it.epoch) == (id, report.broker_epoch));
            let Some(suspect) = suspect.filter(|_| !is_refuted) else {
                continue;
            };
            let earlier = self.by_pair.get(&(id, witness));
            let first_at = earlier.map(|it| it.first_at);
            suspects.extend(first_at.is_none().then_some(suspect));
            let repeated =
                RepeatedReport { report, first_at: first_at.unwrap_or(now), last_at: now };
            self.by_pair.insert((id, witness), repeated);
        }
        suspects
    }

    /// The brokers that the active controller, on node `controller_id`, should fence now.
    pub fn verdicts(
        &self,
        image: &ClusterImage,
        controller_id: i32,
        now: i64,
    ) -> Vec<WitnessVerdict> {
        let mut suspects: Vec<i32> = self.by_pair.keys().map(|(id, _)| *id).collect();
        suspects.dedup();
        let verdict_on = |id| self.verdict_on(image, id, controller_id, now);
        suspects.into_iter().filter_map(verdict_on).collect()
    }

    fn verdict_on(
        &self,
        image: &ClusterImage,
        id: i32,
        controller_id: i32,
        now: i64,
    ) -> Option<WitnessVerdict> {
        let (found, others) = self.split_witnesses(image, id, now);
        let is_witness = |id| found.contains_key(&id);
        // A witness that does not report the broker is excused if a third broker finds that witness silent. A broker that reports both of
        // its neighbours is more likely at fault itself, so its report excuses no witness. An excuse takes as long as a verdict, so that
        // two silent neighbours are fenced together. Otherwise the second would get a new witness, which cannot connect to it.
        let is_excused = |other: &i32| {
            let (found, _) = self.split_witnesses(image, *other, now);
            (found.iter())
                .any(|(by, it)| !is_witness(*by) && *by != id && it.has_lasted(CONFIRM_MS))
        };
        let confirm_ms = if found.len() == 2 && !self.last_contact_at.contains_key(&id) {
            CONFIRM_AFTER_FAILOVER_MS
        } else {
            CONFIRM_MS
        };
        let is_proven = found.keys().any(|by| *by != controller_id)
            && others.iter().all(is_excused)
            && (found.values()).all(|it| it.has_lasted(confirm_ms));
        let verdict = WitnessVerdict {
            broker_id: id,
            broker_epoch: image.brokers.get(&id)?.epoch,
            witnesses: found.keys().copied().collect(),
            silent_ms: found.values().map(|it| it.report.silent_ms).min()?,
        };
        is_proven.then_some(verdict)
    }

    /// The witnesses that find broker `id` silent, and its other witnesses.
    fn split_witnesses(
        &self,
        image: &ClusterImage,
        id: i32,
        now: i64,
    ) -> (BTreeMap<i32, RepeatedReport>, Vec<i32>) {
        let epoch = image.brokers.get(&id).map(|it| it.epoch);
        let finds_silent = |it: &&RepeatedReport| {
            it.is_current(now)
                && Some(it.report.broker_epoch) == epoch
                && SILENCE_MS <= it.report.silent_ms
        };
        let mut found = BTreeMap::new();
        let mut others = Vec::new();
        for witness in neighbours(image, id) {
            match self.by_pair.get(&(id, witness.id)).filter(finds_silent) {
                Some(repeated) => {
                    found.insert(witness.id, *repeated);
                }
                None => others.push(witness.id),
            }
        }
        (found, others)
    }
}

impl RepeatedReport {
    fn is_current(&self, now: i64) -> bool {
        now - self.last_at <= REPORT_GAP_MAX_MS
    }

    fn has_lasted(&self, time_ms: i64) -> bool {
        time_ms <= self.last_at - self.first_at
    }
}
