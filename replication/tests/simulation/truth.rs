//! What must be true of a partition, whatever happens: the checker.
//!
//! The first broker whose high watermark passes a record commits it. From then on:
//!
//! - every log has this record at this offset, as far as its own high watermark goes;
//! - every replica that may lead (in sync, or eligible) has it;
//! - a producer's records are there once, and in their order;
//! - an acknowledged record is committed.
//!
//! **An acknowledged record is lost only if the disk of every replica has lost it, or if the topic allows unclean elections, or if an
//! operator has forced one.** A fenced broker's disk counts only for the records that were committed before its fencing.
//! A leader that was not known to have everything is checked against the other disks when it begins to serve.
//! The truth is then what it has.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use protocol::batch::Batch;
use storage::log::Log;

/// A producer's name, and the number of its record.
pub(crate) type Value = (u32, u32);

#[derive(Default)]
pub(crate) struct Truth {
    /// Committed batches, by their offsets.
    batches: BTreeMap<i64, Bytes>,
    pub(crate) end: i64,
    /// The last leader epoch whose leader was not known to have everything.
    since: Option<i32>,
    /// The first leader since then is still to say what there is.
    open: Option<Doubt>,
    /// The last leader epoch of an unclean election. A leader before it may go on acknowledging for a while.
    unclean_since: i32,
    /// The offsets of the batches that were acknowledged with `acks=all`.
    acknowledged: BTreeSet<i64>,
    /// The last record of each producer that sends nothing twice.
    last: BTreeMap<u32, u32>,
    /// The records whose loss the rule has allowed.
    pub(crate) lost: BTreeSet<Value>,
    /// How far each process of a broker was compared.
    compared: HashMap<(i32, u64), i64>,
}

/// Why a leader may lack committed records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Doubt {
    /// The replicas that had them may have lost them.
    Disks,
    /// The topic allows unclean elections, or an operator has forced one.
    Unclean,
}

/// Names a replica whose disk has this batch, or says why no disk may have lost it.
pub(crate) type Search<'a> = &'a dyn Fn(&Bytes) -> Option<String>;

/// A replica, as far as it is looked at.
pub(crate) struct Replica<'a> {
    pub(crate) broker: i32,
    pub(crate) process: u64,
    pub(crate) log: &'a Log,
    pub(crate) leader_epoch: i32,
    pub(crate) leads: bool,
    pub(crate) high_watermark: i64,
}

impl Truth {
    /// The leader of this epoch, or the first after it, may lack committed records.
    pub(crate) fn doubt(&mut self, leader_epoch: i32, doubt: Doubt) {
        self.since = Some(leader_epoch);
        self.open = self.open.max(Some(doubt));
        if doubt == Doubt::Unclean {
            self.unclean_since = leader_epoch;
        }
    }

    /// Has the rule allowed the loss of a record of this producer?
    pub(crate) fn has_lost_one_of(&self, producer: u32) -> bool {
        self.lost.iter().any(|(name, _)| *name == producer)
    }

    /// Is this replica bound by what is committed?
    fn binds(&self, replica: &Replica<'_>) -> bool {
        // A follower cuts off what was lost with the first record of the new leader.
        let follows = || self.open.is_none() && self.since <= replica.log.latest_epoch();
        self.since <= Some(replica.leader_epoch) && (replica.leads || follows())
    }

    /// Compares what a replica shows with what is committed, and learns what it has committed.
    pub(crate) fn compare(
        &mut self,
        replica: &Replica<'_>,
        search: Search<'_>,
    ) -> Result<(), String> {
        if !self.binds(replica) {
            return Ok(());
        }
        if let Some(doubt) = self.open.take() {
            self.adopt(replica.log, doubt, search)
                .map_err(|what| format!("broker {} leads, and {what}", replica.broker))?;
        }
        let key = (replica.broker, replica.process);
        let compared = self.compared.get(&key).copied().unwrap_or(0);
        let end = replica.high_watermark;
        let from = compared.min(end).max(replica.log.start_offset());
        for batch in batches(replica.log, from, end) {
            self.agree(&batch)
                .map_err(|what| format!("broker {}: {what}", replica.broker))?;
        }
        self.compared.insert(key, end);
        Ok(())
    }

    fn agree(&mut self, batch: &Batch) -> Result<(), String> {
        let header = batch.header();
        let offset = header.base_offset;
        if offset < self.end {
            return match self.batches.get(&offset) {
                Some(known) if known == batch.bytes() => Ok(()),
                known => Err(format!(
                    "at {offset} there is {}, and {} is committed",
                    show(batch.bytes()),
                    known.map_or_else(|| "another batch".to_owned(), show)
                )),
            };
        }
        if offset != self.end && !self.batches.is_empty() {
            return Err(format!("records are missing from {} to {offset}", self.end));
        }
        for (producer, number) in values(batch) {
            if !header.has_producer() {
                continue;
            }
            let expected = self.last.get(&producer).map_or(0, |last| last + 1);
            if number < expected || expected < number && !self.lost.contains(&(producer, expected))
            {
                return Err(format!(
                    "record {number} of producer {producer} is at {offset}, and {expected} is the next"
                ));
            }
            self.last.insert(producer, number);
        }
        self.batches.insert(offset, batch.bytes().clone());
        self.end = header.next_offset();
        Ok(())
    }

    /// Takes for true what this leader has, if the rule allows the loss of the rest.
    fn adopt(&mut self, log: &Log, doubt: Doubt, search: Search<'_>) -> Result<(), String> {
        let (start, end) = (log.start_offset(), log.end_offset());
        let found = batches(log, start.min(end), end);
        let found: BTreeMap<i64, &Batch> = found
            .iter()
            .map(|it| (it.header().base_offset, it))
            .collect();
        let differs = |(offset, known): &(&i64, &Bytes)| {
            start <= **offset && found.get(*offset).is_none_or(|it| it.bytes() != *known)
        };
        let Some(from) = self.batches.iter().find(differs).map(|(offset, _)| *offset) else {
            return Ok(());
        };
        let acknowledged = self.acknowledged.split_off(&from);
        for (offset, batch) in self.batches.split_off(&from) {
            if doubt == Doubt::Disks
                && acknowledged.contains(&offset)
                && let Some(why) = search(&batch)
            {
                return Err(format!(
                    "lacks {}, which is committed at {offset}: {why}",
                    show(&batch)
                ));
            }
            let batch = Batch::parse(batch).expect("it was one");
            self.lost.extend(values(&batch));
        }
        self.end = from;
        self.compared
            .values_mut()
            .for_each(|to| *to = from.min(*to));
        self.last.clear();
        for batch in self.batches.values() {
            let batch = Batch::parse(batch.clone()).expect("it was one");
            if batch.header().has_producer() {
                self.last.extend(values(&batch));
            }
        }
        Ok(())
    }

    /// Checks a replica that may lead if the leader fails.
    pub(crate) fn check_candidate(&self, replica: &Replica<'_>) -> Result<(), String> {
        if self.open.is_some() || !self.binds(replica) {
            return Ok(());
        }
        let end = replica.log.end_offset();
        if end < self.end {
            return Err(format!(
                "broker {} may lead, and ends at {end}: {} is committed",
                replica.broker, self.end
            ));
        }
        Ok(())
    }

    /// Checks that a batch is committed at its offset.
    pub(crate) fn check_acknowledged(
        &mut self,
        batch: &[Value],
        offset: i64,
        leader_epoch: i32,
    ) -> Result<(), String> {
        if leader_epoch < self.unclean_since {
            self.lost.extend(batch);
            return Ok(());
        }
        self.acknowledged.insert(offset);
        let value = batch[0];
        let holds = |batch: &Bytes| {
            let batch = Batch::parse(batch.clone()).expect("it was one");
            values(&batch).contains(&value)
        };
        match self.batches.get(&offset) {
            Some(batch) if holds(batch) => Ok(()),
            Some(batch) => Err(format!(
                "{value:?} is acknowledged at {offset}, where {} is",
                show(batch)
            )),
            None => Err(format!(
                "{value:?} is acknowledged at {offset}, and {} is committed",
                self.end
            )),
        }
    }

    /// All committed records.
    pub(crate) fn values(&self) -> BTreeSet<Value> {
        let batches = self.batches.values();
        let batches = batches.map(|batch| Batch::parse(batch.clone()).expect("it was one"));
        batches.flat_map(|batch| values(&batch)).collect()
    }
}

/// All batches with records from `from` on and before `end`.
pub(crate) fn batches(log: &Log, from: i64, end: i64) -> Vec<Batch> {
    let mut found = Vec::new();
    let mut next = from;
    while next < end {
        let slice = log.read(next, 1 << 20, true, end);
        let slice = slice.unwrap_or_else(|err| {
            panic!(
                "cannot read {next} of {}..{}: {err}",
                log.start_offset(),
                log.end_offset()
            )
        });
        let bytes = slice.read().expect("a log that can be read");
        let read = Batch::whole(bytes).expect("whole batches");
        let Some(last) = read.last() else { break };
        next = last.header().next_offset();
        found.extend(read);
    }
    found
}

fn values(batch: &Batch) -> Vec<Value> {
    let records = batch.records(1 << 20).expect("records");
    let value = |bytes: Bytes| {
        let number = |at: usize| u32::from_be_bytes(bytes[at..at + 4].try_into().expect("4 bytes"));
        (number(0), number(4))
    };
    let values = records.filter_map(|record| record.expect("a record").value.map(value));
    values.collect()
}

pub(crate) fn show(batch: &Bytes) -> String {
    let batch = Batch::parse(batch.clone()).expect("a batch");
    let epoch = batch.header().leader_epoch;
    format!("{:?} of epoch {epoch}", values(&batch))
}
