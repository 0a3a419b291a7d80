//! What clients do while faults happen, and the verdict afterwards: producers write transactions to one topic, and two
//! groups, one of each protocol, copy it to topics of their own.

use std::thread::Scope;

use kafka_protocol::messages::{FindCoordinatorRequest, MetadataRequest};
use uuid::Uuid;

use crate::{
    Run,
    check::{self, Chain, Outcome, Place, World},
    clients::{self, Copier, Generation, INPUT, INPUT_PARTITIONS, OUTPUT_PARTITIONS, Protocol},
    common::{Client, requests::Random, topic_name},
    link::{Shared, StopAtEnd},
    wait,
};

pub(crate) struct Workload {
    pub(crate) chains: [Chain; 2],
    input_id: Uuid,
}

impl Workload {
    /// Creates the topics, and waits until there are coordinators.
    pub(crate) fn prepare(client: &mut Client) -> Self {
        let chains = ["classic", "consumer"].map(|group| Chain {
            group: group.to_owned(),
            input: INPUT.to_owned(),
            output: format!("out-{group}"),
        });
        create(client, INPUT, INPUT_PARTITIONS);
        for chain in &chains {
            create(client, &chain.output, OUTPUT_PARTITIONS);
        }
        for key_type in [0, 1] {
            wait("there are coordinators", || {
                let request = FindCoordinatorRequest::default()
                    .with_key_type(key_type)
                    .with_coordinator_keys(vec!["anybody".into()]);
                client.call(4, &request).coordinators[0].error_code == 0
            });
        }
        let request = MetadataRequest::default().with_topics(None);
        let mut topics = client.call(12, &request).topics.into_iter();
        let input = topics.find(|topic| topic.name == Some(topic_name(INPUT)));
        Self { chains, input_id: input.expect("the topic").topic_id }
    }

    /// Clients that go on until they are stopped.
    pub(crate) fn start<'scope>(
        &'scope self,
        scope: &'scope Scope<'scope, '_>,
        shared: &'scope Shared,
        generations: [Generation; 2],
        random: &mut Random,
    ) {
        let mut seed = || random.below(usize::MAX) as u64;
        for (number, generation) in generations.into_iter().cycle().take(4).enumerate() {
            let seed = seed();
            scope.spawn(move || {
                let _stop = StopAtEnd(shared);
                clients::produce(shared, &format!("producer-{number}"), generation, seed);
            });
        }
        let kinds = [Protocol::Classic, Protocol::Consumer];
        for (chain, (protocol, generation)) in
            self.chains.iter().zip(kinds.into_iter().zip(generations))
        {
            for number in 0..2 {
                let seed = seed();
                let copier =
                    Copier { shared, chain, protocol, generation, input_id: self.input_id, number };
                scope.spawn(move || {
                    let _stop = StopAtEnd(shared);
                    copier.run(seed);
                });
            }
        }
    }

    /// Returns when a client of each kind has committed records in a transaction that begins from now on, or when a client
    /// has failed. No number of requests promises that: a group waits a whole session for a member that has gone.
    pub(crate) fn until_each_kind_commits(shared: &Shared) {
        let begun = shared.with_journal(|journal| journal.len());
        for name in ["producer-0", "producer-1", "classic-0", "consumer-0"] {
            let is_done = |it: &check::Transaction| {
                it.outcome == Outcome::Committed
                    && it.name.starts_with(name)
                    && !it.records.is_empty()
            };
            wait(&format!("{name} commits"), || {
                shared.is_stopped()
                    || shared.with_journal(|journal| journal[begun..].iter().any(is_done))
            });
        }
    }

    /// The partitions that clients write to, and those in which coordinators keep what they know.
    pub(crate) fn places(&self) -> Vec<Place> {
        let outputs = self.chains.iter().map(|chain| (&*chain.output, OUTPUT_PARTITIONS));
        let coordinators = ["__consumer_offsets", "__transaction_state"].map(|topic| (topic, 2));
        let topics = outputs.chain([(INPUT, INPUT_PARTITIONS)]).chain(coordinators);
        topics
            .flat_map(|(topic, count)| (0..count).map(|index| (topic.to_owned(), index)))
            .collect()
    }

    /// Compares what clients did with what is read afterwards; returns what is wrong, in words.
    pub(crate) fn faults(&self, run: &Run, shared: &Shared, world: &World) -> Vec<String> {
        let journal = shared.journal();
        let counts = [Outcome::Committed, Outcome::Unknown, Outcome::Abandoned]
            .map(|outcome| journal.iter().filter(|it| it.outcome == outcome).count());
        eprintln!(
            "{run}: committed, unknown, abandoned: {counts:?}; {} requests",
            shared.request_count()
        );
        let faults = check::faults(&journal, &self.chains, world);
        faults.iter().map(ToString::to_string).collect()
    }
}

/// With as many replicas as the brokers' default says.
pub(crate) fn create(client: &mut Client, name: &str, partitions: i32) {
    let mut request = Client::new_topic(name, partitions, &[]);
    request.topics[0].replication_factor = -1;
    let created = client.call(7, &request);
    assert_eq!(created.topics[0].error_code, 0, "{created:?}");
}
