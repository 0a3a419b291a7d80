//! A client that writes numbered records to a partition, one batch after the other, and sends a batch again until it is
//! acknowledged.

use std::fmt;

use protocol::batch::Builder;

use crate::{
    PATIENCE_MS,
    common::NOW,
    faulty::Random,
    network::{Refused, Request},
    truth::Value,
};

pub(crate) struct Producer {
    pub(crate) name: u32,
    pub(crate) index: i32,
    /// With an id, so that brokers recognise what it sends twice.
    is_idempotent: bool,
    acks_all: bool,
    /// The number of the next record, which is also its sequence number.
    next: u32,
    /// Of the batch that is not acknowledged yet.
    count: u32,
    requests: u64,
    sent_at: Option<i64>,
    /// How many more records it writes.
    left: Option<u32>,
    /// What was acknowledged with `acks=all`.
    pub(crate) acknowledged: Vec<Value>,
}

impl Producer {
    pub(crate) fn new(name: u32, index: i32, random: &mut Random) -> Self {
        let acks_all = random.chance(75);
        Self {
            name,
            index,
            is_idempotent: acks_all && random.chance(75),
            acks_all,
            next: 0,
            count: 0,
            requests: 0,
            sent_at: None,
            left: None,
            acknowledged: Vec::new(),
        }
    }

    pub(crate) fn end_after(&mut self, records: u32) {
        self.left = Some(records);
    }

    pub(crate) fn is_done(&self) -> bool {
        self.left == Some(0) && self.count == 0
    }

    /// The next request, if it is time for one.
    pub(crate) fn next(&mut self, random: &mut Random, now: i64) -> Option<(u64, Request)> {
        if self.is_done() || self.sent_at.is_some_and(|at| now - at <= PATIENCE_MS) {
            return None;
        }
        if self.count == 0 {
            self.count = 1 + u32::try_from(random.below(3)).expect("few");
        }
        let mut batch = Builder::new();
        if self.is_idempotent {
            let sequence = i32::try_from(self.next).expect("few");
            batch = batch.producer(i64::from(self.name), 0, sequence);
        }
        for number in self.next..self.next + self.count {
            let value = [self.name.to_be_bytes(), number.to_be_bytes()].concat();
            batch.push(NOW, None, Some(&value), &[]);
        }
        self.requests += 1;
        self.sent_at = Some(now);
        let request = Request::Produce {
            index: self.index,
            records: batch.build().expect("records").bytes().clone(),
            acks_all: self.acks_all,
        };
        Some((self.requests, request))
    }

    /// The records of a request that still counts.
    pub(crate) fn sent(&self, id: u64) -> Option<Vec<Value>> {
        let values = (self.next..self.next + self.count).map(|number| (self.name, number));
        (id == self.requests && 0 < self.count).then(|| values.collect())
    }

    /// Takes an answer, and returns it if it is the one that was waited for.
    pub(crate) fn answered(
        &mut self,
        id: u64,
        outcome: Result<(), Refused>,
    ) -> Result<(), Refused> {
        if id != self.requests || self.sent_at.is_none() {
            return Ok(());
        }
        self.sent_at = None;
        match outcome {
            Ok(()) => {
                let numbers = self.next..self.next + self.count;
                if self.acks_all {
                    let values = numbers.map(|number| (self.name, number));
                    self.acknowledged.extend(values);
                }
                self.next += self.count;
                self.count = 0;
                self.left = self.left.map(|left| left.saturating_sub(1));
            }
            Err(Refused::Later) => (),
            Err(Refused::OutOfOrder) => {
                // It begins anew, as another producer.
                self.name += 100;
                self.next = 0;
            }
        }
        outcome
    }
}

impl fmt::Display for Producer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, next, .. } = self;
        write!(f, "producer {name}, whose next record is {next}")
    }
}
