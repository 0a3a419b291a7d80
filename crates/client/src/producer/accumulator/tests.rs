use protocol::batch::BatchHeader;

use super::*;

const VALUE: [u8; 1000] = [b'x'; 1000];

/// The note of a batch is the number of its records.
fn accumulator(properties: &str, leaders: &[i32]) -> RecordAccumulator<usize> {
    let config = ProducerConfig::of(properties).unwrap();
    let identity = config.is_idempotent.then_some(ProducerIdAndEpoch { id: 7, epoch: 0 });
    RecordAccumulator::new(config, identity, leaders, 1)
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn record(value: &[u8]) -> ProducerRecord<'_> {
    ProducerRecord { partition: None, timestamp: 0, key: None, value: Some(value), headers: &[] }
}

/// Returns how many of `count` records of 1,000 bytes the buffer has taken.
fn append(accumulator: &mut RecordAccumulator<usize>, count: usize) -> usize {
    let mut one = || accumulator.append(&record(&VALUE), ms(0)).map(|it| *it += 1);
    (0..count).map_while(|_| one()).count()
}

fn header<N>(pending: &PendingBatch<N>) -> BatchHeader {
    BatchHeader::parse(&pending.bytes()).unwrap()
}

fn refusal(code: ErrorCode) -> Result<(), Arc<Error>> {
    Err(Arc::new(BrokerError::new(code, "").into()))
}

#[test]
fn a_batch_lingers_until_it_is_full() {
    let mut accumulator = accumulator("linger.ms=20", &[1]);
    assert_eq!(accumulator.due(1, ms(0)), None);
    append(&mut accumulator, 16);
    assert_eq!(accumulator.due(1, ms(3)), Some(ms(20)));
    append(&mut accumulator, 1);
    assert_eq!(accumulator.due(1, ms(3)), Some(ms(3)));
    let batches = accumulator.drain(1, ms(3));
    assert_eq!((batches.len(), header(&batches[0]).record_count), (1, 16));
    assert_eq!(accumulator.due(1, ms(3)), Some(ms(20)));
    accumulator.flush();
    assert_eq!(accumulator.due(1, ms(3)), Some(ms(3)));
}

#[test]
fn a_request_has_one_batch_of_each_partition_up_to_its_size() {
    let mut accumulator = accumulator("max.request.size=40000", &[1, 1, 1, 2, NO_LEADER]);
    append(&mut accumulator, 1000);
    let mut partitions = |leader| -> Vec<i32> {
        let batches = accumulator.drain(leader, ms(0));
        batches.iter().map(PendingBatch::partition).collect()
    };
    let mut turns = [partitions(1), partitions(1), partitions(1)].concat();
    turns.sort_unstable();
    assert_eq!(turns, [0, 0, 1, 1, 2, 2]);
    assert_eq!(partitions(2), [3]);
    assert!(!accumulator.lacks_leader());
}

#[test]
fn the_buffer_has_room_again_when_a_batch_is_complete() {
    let mut accumulator = accumulator("buffer.memory=40000", &[1]);
    assert_eq!(append(&mut accumulator, 100), 32);
    let batch = accumulator.drain(1, ms(0)).remove(0);
    assert_eq!(append(&mut accumulator, 100), 0);
    accumulator.complete(batch, Ok(()), ms(1));
    assert_eq!(append(&mut accumulator, 100), 16);
}

#[test]
fn batch_size_limits_the_size_after_compression() {
    let mut accumulator = accumulator("compression.type=lz4", &[1]);
    let mut counts = Vec::new();
    while counts.len() < 101 {
        append(&mut accumulator, 1);
        if accumulator.due(1, ms(0)) == Some(ms(0)) {
            let batch = accumulator.drain(1, ms(0)).remove(0);
            counts.push(header(&batch).record_count);
            accumulator.complete(batch, Ok(()), ms(0));
        }
    }
    // After 100 steps the estimate is that records shrink to half.
    assert_eq!((counts[0], counts[100]), (15, 29));
}

#[test]
fn a_batch_fails_with_its_last_error_when_retries_or_time_are_used_up() {
    for (properties, attempts_ms) in [
        ("retries=2", vec![0, 100, 300]),
        ("delivery.timeout.ms=3000 request.timeout.ms=1000", vec![0, 100, 300, 700, 1500, 2500]),
    ] {
        let mut accumulator = accumulator(&format!("linger.ms=0 {properties}"), &[1]);
        append(&mut accumulator, 1);
        let mut attempts = Vec::new();
        for now in (0..5000).step_by(100) {
            accumulator.expire(ms(now));
            for batch in accumulator.drain(1, ms(now)) {
                attempts.push(now);
                accumulator.complete(batch, refusal(ErrorCode::NotEnoughReplicas), ms(now));
            }
        }
        assert_eq!(attempts, attempts_ms);
        let outcome = accumulator.outcomes.pop_front().unwrap();
        let error = outcome.error.unwrap().with_exception();
        assert!(error.contains("NotEnoughReplicas") && accumulator.is_empty());
    }
}

/// A partition's log, with the checks of a broker.
#[derive(Default)]
struct Log {
    values: Vec<u32>,
    /// The last five batches of the producer.
    recent: VecDeque<BatchHeader>,
}

impl Log {
    fn append(&mut self, batch: &Batch) -> Result<(), Arc<Error>> {
        let header = *batch.header();
        let place = |it: &BatchHeader| (it.producer_epoch, it.base_sequence);
        if self.recent.iter().any(|it| place(it) == place(&header)) {
            return Ok(());
        }
        let expected = match self.recent.back() {
            Some(last) if header.producer_epoch < last.producer_epoch => {
                return refusal(ErrorCode::InvalidProducerEpoch);
            }
            Some(last) if header.producer_epoch == last.producer_epoch => last.last_sequence() + 1,
            _ => 0,
        };
        if header.base_sequence != expected {
            return refusal(ErrorCode::OutOfOrderSequenceNumber);
        }
        self.recent.push_back(header);
        if 5 < self.recent.len() {
            self.recent.pop_front();
        }
        for record in batch.records(1 << 20).unwrap() {
            let value = record.unwrap().value.unwrap();
            self.values.push(u32::from_be_bytes(value[..].try_into().unwrap()));
        }
        Ok(())
    }
}

/// Two brokers take turns as the leader. They refuse batches, or time out after they have appended. Every seventh batch is too
/// large, and leaves a gap in the sequence.
#[test]
fn retries_neither_lose_nor_double_nor_reorder_a_record() {
    const COUNT: u32 = 200;
    for seed in 0..200 {
        let mut random = SmallRng::seed_from_u64(seed);
        let config = ProducerConfig::of("batch.size=0 retry.backoff.max.ms=0").unwrap();
        let identity = Some(ProducerIdAndEpoch { id: 7, epoch: 0 });
        let mut accumulator = RecordAccumulator::<u32>::new(config, identity, &[0], seed);
        for value in 0..COUNT {
            let bytes = value.to_be_bytes();
            *accumulator.append(&record(&bytes), ms(0)).unwrap() = value;
        }
        let mut log = Log::default();
        let mut leader = 0;
        let mut in_flight = [VecDeque::new(), VecDeque::new()];
        while !accumulator.is_empty() {
            let node: u8 = random.random_range(0..2);
            let requests = &mut in_flight[usize::from(node)];
            match random.random_range(0..40) {
                0 => leader = node,
                1..4 => accumulator.set_leaders(&[leader.into()]),
                4..28 if requests.len() < 5 => {
                    requests.extend(accumulator.drain(node.into(), ms(0)));
                }
                _ => {
                    let Some(pending) = requests.pop_front() else {
                        continue;
                    };
                    let batch = Batch::parse(pending.bytes()).unwrap();
                    let result = match random.random_range(0..8) {
                        _ if node != leader => refusal(ErrorCode::NotLeaderOrFollower),
                        _ if pending.note % 7 == 3 => refusal(ErrorCode::MessageTooLarge),
                        0 => refusal(ErrorCode::NotEnoughReplicas),
                        1 | 2 => log.append(&batch).and(refusal(ErrorCode::RequestTimedOut)),
                        _ => log.append(&batch),
                    };
                    accumulator.complete(pending, result, ms(0));
                }
            }
        }
        let expected: Vec<u32> = (0..COUNT).filter(|value| value % 7 != 3).collect();
        assert_eq!(log.values, expected, "seed {seed}");
        let outcomes = accumulator.outcomes.iter().filter(|it| it.error.is_none());
        assert_eq!(outcomes.count(), expected.len(), "seed {seed}");
    }
}
