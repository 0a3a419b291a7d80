//! Fetch sessions: what they answer, and what wakes them.

use std::collections::BTreeMap;

use kafka_protocol::messages::{
    DeleteRecordsRequest, DeleteTopicsRequest, FetchRequest, FetchResponse, ProduceRequest,
    delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
    fetch_request::{FetchPartition, FetchTopic, ForgottenTopic},
    fetch_response::PartitionData,
};
use protocol::error::ErrorCode;

use crate::common::{
    Client, TestBroker, batch, fetch_request, produce_request, requests::Random, topic_name, values,
};

const PARTITIONS: i32 = 6;

/// A version that names topics.
const VERSION: i16 = 12;

/// What is wanted: partitions and offsets.
type Wanted = BTreeMap<i32, i64>;

struct Session {
    client: Client,
    id: i32,
    epoch: i32,
}

impl Session {
    fn begin(broker: &TestBroker, wanted: &Wanted) -> (Self, Vec<PartitionData>) {
        let mut session = Self { client: broker.client(), id: 0, epoch: 0 };
        let answer = session.go_on(&request(wanted));
        assert_ne!(session.id, 0);
        (session, answer)
    }

    fn go_on(&mut self, request: &FetchRequest) -> Vec<PartitionData> {
        self.ask(request);
        self.answer()
    }

    fn ask(&mut self, request: &FetchRequest) {
        let request = request.clone();
        let request = request.with_session_id(self.id).with_session_epoch(self.epoch);
        self.client.send(VERSION, &request);
        self.epoch += 1;
    }

    fn answer(&mut self) -> Vec<PartitionData> {
        let answer = self.client.receive::<FetchRequest>(VERSION);
        assert_eq!(answer.error_code, 0);
        self.id = answer.session_id;
        partitions(answer)
    }
}

fn partitions(answer: FetchResponse) -> Vec<PartitionData> {
    let topics = answer.responses.into_iter();
    topics.flat_map(|topic| topic.partitions).collect()
}

fn request(wanted: &Wanted) -> FetchRequest {
    let partitions = wanted.iter().map(|(index, offset)| {
        FetchPartition::default()
            .with_partition(*index)
            .with_fetch_offset(*offset)
            .with_partition_max_bytes(1 << 20)
    });
    let topic =
        FetchTopic::default().with_topic(topic_name("t")).with_partitions(partitions.collect());
    let topics = Some(topic).filter(|topic| !topic.partitions.is_empty());
    fetch_request("t", 0, 0).with_max_wait_ms(0).with_topics(topics.into_iter().collect())
}

fn delete_records(client: &mut Client, index: i32, before: i64) {
    let partition =
        DeleteRecordsPartition::default().with_partition_index(index).with_offset(before);
    let topic =
        DeleteRecordsTopic::default().with_name(topic_name("t")).with_partitions(vec![partition]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(1000);
    client.call(2, &request);
}

/// Reads all partitions without a session, and says which of them a session must tell about: those with records or an error,
/// and those whose positions are not what it has told before.
#[test]
fn a_session_answers_as_if_it_looked_at_all_partitions() {
    let broker = TestBroker::start();
    let mut client = broker.client();
    client.create_topic("t", PARTITIONS);
    let mut random = Random::new(11);
    let mut wanted: Wanted = (0..PARTITIONS).map(|index| (index, 0)).collect();
    let (mut session, answer) = Session::begin(&broker, &wanted);
    let position = |it: &PartitionData| (it.high_watermark, it.log_start_offset);
    let mut told: BTreeMap<i32, (i64, i64)> =
        answer.iter().map(|it| (it.partition_index, position(it))).collect();
    for step in 0..500 {
        let index = i32::try_from(random.below(6)).expect("few partitions");
        let mut changed = Wanted::new();
        let mut forgotten = Vec::new();
        match random.below(7) {
            0 | 1 => {
                client.produce("t", index, batch(&["a"]));
            }
            2 => delete_records(&mut client, index, -1),
            // An offset that may be outside of the log.
            3 => _ = changed.insert(index, random.below(step / 12 + 1) as i64),
            4 => changed.extend(told.iter().map(|(index, (end, _))| (*index, *end))),
            5 if 1 < wanted.len() && wanted.remove(&index).is_some() => {
                forgotten.push(index);
                told.remove(&index);
            }
            _ => (),
        }
        wanted.extend(changed.clone());
        let all = request(&wanted).with_session_epoch(-1);
        let all = partitions(client.call(VERSION, &all));
        let has_news = |it: &&PartitionData| {
            it.error_code != 0
                || it.records.as_ref().is_some_and(|it| !it.is_empty())
                || told.get(&it.partition_index) != Some(&position(it))
        };
        let mut expected: Vec<PartitionData> = all.iter().filter(has_news).cloned().collect();
        let forgotten =
            ForgottenTopic::default().with_topic(topic_name("t")).with_partitions(forgotten);
        let next = request(&changed).with_forgotten_topics_data(vec![forgotten]);
        let mut answer = session.go_on(&next);
        answer.sort_by_key(|it| it.partition_index);
        expected.sort_by_key(|it| it.partition_index);
        assert_eq!(answer, expected, "step {step}");
        for it in &answer {
            // After an error everything is news again.
            let position = match it.error_code {
                0 => position(it),
                _ => (-1, it.log_start_offset),
            };
            told.insert(it.partition_index, position);
        }
    }
}

#[test]
fn a_record_wakes_a_session_that_has_seen_everything() {
    let broker = TestBroker::start();
    let mut client = broker.client();
    client.create_topic("t", PARTITIONS);
    let wanted: Wanted = (0..PARTITIONS).map(|index| (index, 0)).collect();
    let (mut session, _) = Session::begin(&broker, &wanted);
    let nothing_new = request(&Wanted::new());
    assert_eq!(session.go_on(&nothing_new), []);
    // Only a record can end the wait.
    let patient = nothing_new.with_max_wait_ms(3_600_000);
    for (offset, index) in [(0, 3), (0, 5), (1, 3)] {
        session.ask(&patient);
        client.send(9, &produce_request("t", index, batch(&["a"])));
        let answer = session.answer();
        assert_eq!(answer.len(), 1);
        assert_eq!(answer[0].partition_index, index);
        let records = answer[0].records.clone().expect("records");
        assert_eq!(values(records), [(offset, "a".to_owned())]);
        client.receive::<ProduceRequest>(9);
        session.go_on(&request(&Wanted::from([(index, offset + 1)])));
    }

    session.ask(&patient);
    let topics = vec![topic_name("t")];
    let request = DeleteTopicsRequest::default().with_topic_names(topics).with_timeout_ms(60_000);
    assert_eq!(client.call(5, &request).responses[0].error_code, 0);
    let refused = session.answer();
    assert!(refused.iter().all(|it| it.error_code != 0), "{refused:?}");
    let refused = session.go_on(&patient);
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(refused.len(), 6);
    assert!(refused.iter().all(|it| it.error_code == unknown));

    client.create_topic("t", PARTITIONS);
    // The offsets are those of the topic before.
    let begin = self::request(&wanted);
    assert_eq!(session.go_on(&begin).len(), 6);
    session.ask(&patient);
    client.produce("t", 4, batch(&["new"]));
    assert_eq!(session.answer()[0].partition_index, 4);
}
