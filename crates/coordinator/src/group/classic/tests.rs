//! A test bench for classic groups: the state machine without its runtime, for scripted and random clients.

mod random;
mod scripts;

use std::{collections::HashSet, sync::Arc};

use bytes::Bytes;
use cluster::ClusterImage;
use config::Config;
use protocol::error::ErrorCode;
use uuid::Uuid;

use crate::{
    Effects, Env, RecordOrigin, RequestResult, StateMachine, Ticket,
    group::{
        GroupCoordinator,
        request::{ClientRequest, GroupClient, GroupRequest},
    },
};

/// Stands in for the runtime, with a clock that only the test advances.
struct Bench {
    machine: GroupCoordinator,
    config: Config,
    image: Arc<ClusterImage>,
    now: i64,
    ids: u128,
    tickets: u64,
    waiting: HashSet<u64>,
    /// The appended records, encoded.
    log: Vec<(Bytes, Option<Bytes>)>,
    /// The next append fails with this.
    failure: Option<ErrorCode>,
    /// The responses that the test has not read yet, by ticket.
    completed: Vec<(u64, RequestResult<GroupCoordinator>)>,
}

impl Bench {
    fn new(settings: &[(&str, &str)]) -> Self {
        Self {
            machine: GroupCoordinator::default(),
            config: Config::single_node(settings).expect("a configuration"),
            image: Arc::new(ClusterImage::empty("tests")),
            now: 0,
            ids: 0,
            tickets: 0,
            waiting: HashSet::new(),
            log: Vec::new(),
            failure: None,
            completed: Vec::new(),
        }
    }

    /// The machine that another broker would make of the log.
    fn reload(&mut self) {
        self.machine = GroupCoordinator::default();
        self.waiting.clear();
        for (offset, (key, value)) in (0..).zip(self.log.clone()) {
            let record = GroupCoordinator::decode(key, value).expect("a record");
            let origin = RecordOrigin { offset, producer: None };
            self.machine.replay(record.expect("a known one"), origin);
        }
        self.with_env(|machine, env| machine.classic_loaded(env));
    }

    fn call(&mut self, request: GroupRequest) -> u64 {
        self.tickets += 1;
        let number = self.tickets;
        self.waiting.insert(number);
        let ticket = Ticket::new(number);
        let effects = self.with_env(|machine, env| machine.handle(ticket, request, env));
        self.carry_out(effects);
        number
    }

    /// Lets this much time pass, and everything happen that is due meanwhile.
    fn wait(&mut self, ms: i64) {
        let until = self.now + ms;
        while let Some(at) = self.machine.next_deadline().filter(|at| *at <= until) {
            self.now = self.now.max(at);
            let mut count = 0;
            while let Some(effects) = self.with_env(StateMachine::tick) {
                self.carry_out(effects);
                count += 1;
                assert!(count < 1000, "something is due again and again");
            }
        }
        self.now = until;
    }

    fn with_env<T>(&mut self, work: impl FnOnce(&mut GroupCoordinator, &mut Env<'_>) -> T) -> T {
        let mut new_id = || {
            self.ids += 1;
            Uuid::from_u128(self.ids)
        };
        let mut env = Env {
            now: self.now,
            steady_now: self.now,
            image: &self.image,
            config: &self.config,
            records_bytes_max: usize::MAX,
            new_id: &mut new_id,
        };
        work(&mut self.machine, &mut env)
    }

    fn carry_out(&mut self, effects: Effects<GroupCoordinator>) {
        let Effects { append, responses, then, .. } = effects;
        let failure = if append.is_empty() { None } else { self.failure.take() };
        let written = failure.map_or(Ok(()), Err);
        if let Some(code) = failure {
            let append = append.clone();
            let failed = self.with_env(|machine, env| machine.append_failed(append, code, env));
            for (ticket, response) in failed {
                self.give(&ticket, response);
            }
        }
        for record in append.into_iter().filter(|_| written.is_ok()) {
            let (key, value) = GroupCoordinator::encoded(&record).unwrap();
            self.log.push((key.clone(), value.clone()));
            let record = GroupCoordinator::decode(key, value).expect("what was encoded");
            let origin = RecordOrigin { offset: 0, producer: None };
            self.machine.replay(record.expect("a known one"), origin);
        }
        for (ticket, response) in responses {
            self.give(&ticket, written.and(response));
        }
        if let Some(then) = then {
            let responses = self.with_env(|machine, env| then.run(machine, written, env));
            for (ticket, response) in responses {
                self.give(&ticket, response);
            }
        }
    }

    fn give(&mut self, ticket: &Ticket, response: RequestResult<GroupCoordinator>) {
        let number = ticket.number();
        // Every ticket gets exactly one response.
        assert!(self.waiting.remove(&number), "{response:?} was not waited for");
        self.completed.push((number, response));
    }

    fn group(&self, group_id: &str) -> String {
        match self.machine.groups.get(group_id) {
            Some(super::Group::Classic(group)) => short(&group.to_string()),
            Some(_) => "of another kind".to_owned(),
            None => "none".to_owned(),
        }
    }
}

fn from<T>(client_id: &str, version: i16, body: T) -> ClientRequest<T> {
    let client = GroupClient {
        version,
        id: Arc::from(client_id),
        address: [127, 0, 0, 1].into(),
        access: Default::default(),
    };
    ClientRequest { client, body }
}

/// Ids that a [`Bench`] makes count from 1.
fn short(text: &str) -> String {
    text.replace("00000000-0000-0000-0000-00000000000", "")
}
