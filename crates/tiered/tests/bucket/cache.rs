//! Tests of what reads download, and the memory that they take.

use std::{
    alloc::{GlobalAlloc, Layout, System},
    cell::Cell,
    sync::Arc,
    time::Duration,
};

use tokio::runtime::{Builder, Runtime};
use uuid::Uuid;

use crate::{
    MIB, damaged,
    mock::{Fault, Mock},
    s3,
    sample::{START, Sample},
    unavailable,
};

/// Counts for each thread, so that tests side by side do not disturb each other.
struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

thread_local! {
    /// The bytes that are allocated now, and their peak.
    static HEAP: Cell<(isize, isize)> = const { Cell::new((0, 0)) };
}

fn count(change: isize) {
    let (now, peak) = HEAP.get();
    HEAP.set((now + change, peak.max(now + change)));
}

// SAFETY: every call is passed on to `System` unchanged.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size().cast_signed());
        // SAFETY: the caller keeps the same contract.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count(-layout.size().cast_signed());
        // SAFETY: the caller keeps the same contract.
        unsafe { System.dealloc(pointer, layout) }
    }
}

/// Runs `work` on this thread, and returns the peak of its memory. The mock has a thread of its own.
fn peak_of(work: impl Future<Output = ()>) -> usize {
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    HEAP.set((0, 0));
    runtime.block_on(work);
    HEAP.get().1.cast_unsigned()
}

fn mock_on_its_own_thread() -> (Runtime, Mock) {
    let mut builder = Builder::new_multi_thread();
    let runtime = builder.worker_threads(1).enable_all().build().unwrap();
    let mock = runtime.block_on(Mock::start());
    (runtime, mock)
}

/// 100 readers read a segment each. Returns the peak of their memory, and the downloaded bytes for each byte of the objects.
fn hundred_readers(sample: &Sample, chunk_size: Option<usize>, bound: usize) -> (usize, f64) {
    let (_runtime, mock) = mock_on_its_own_thread();
    let objects = sample.as_of_the_plug_in(chunk_size);
    let samples = [(); 100].map(|()| {
        let mut copy = sample.clone();
        copy.segment.id = Uuid::new_v4();
        for (name, bytes) in &objects {
            let name = copy.name(name.rsplit('.').next().unwrap());
            mock.state().objects.insert(name, bytes.clone());
        }
        copy
    });
    let peak = peak_of(async {
        let keys = [
            ("fetch.chunk.cache.size", &*bound.to_string()),
            ("storage.s3.api.call.attempt.timeout", "600000"),
        ];
        let bucket = Arc::new(s3(&mock.url, &keys));
        let readers = samples.map(|sample| {
            let bucket = Arc::clone(&bucket);
            tokio::spawn(async move {
                let result = sample.consume(&bucket, 64 << 10).await;
                assert_eq!(result, (sample.log.len(), Ok(())));
            })
        });
        futures_util::future::try_join_all(readers).await.unwrap();
    });
    let stored: usize = objects.iter().map(|(_, bytes)| 100 * bytes.len()).sum();
    let sent = mock.state().sent_bytes;
    (peak, sent as f64 / stored as f64)
}

#[test]
fn a_hundred_readers_stay_within_the_bound_and_download_nothing_twice() {
    let (peak, ratio) = hundred_readers(&Sample::even(100, 20_000), None, 128 * MIB);
    assert!(peak < 128 * MIB, "{peak}");
    // On a busy machine, protection may end before a reader has had its turn.
    assert!(ratio < 1.25, "{ratio}");
}

#[test]
fn a_hundred_readers_get_through_a_cache_that_holds_less_than_a_block_for_each() {
    for chunk_size in [None, Some(300_000)] {
        let (peak, _) = hundred_readers(&Sample::even(20, 20_000), chunk_size, 8 * MIB);
        // The results are outside of the bound, and so are the readers' tasks.
        assert!(peak < 8 * MIB + 100 * (80 << 10), "{peak}");
    }
}

#[test]
fn a_damaged_length_or_a_huge_error_allocates_little() {
    let (_runtime, mock) = mock_on_its_own_thread();
    let sample = Sample::even(24, MIB);
    mock.state().objects.extend(sample.as_of_the_plug_in(None));
    // The first batch now ends where the last begins, so only its CRC shows the damage.
    let mut log = sample.log.to_vec();
    let length = u32::try_from(sample.batches[23].0.start - 12).unwrap();
    log[8..12].copy_from_slice(&length.to_be_bytes());
    mock.state().objects.insert(sample.name("log"), log.into());
    let huge = "a ".repeat(16 * MIB);
    let peak = peak_of(async {
        let bucket = s3(&mock.url, &[("fetch.chunk.cache.size", "0")]);
        damaged(sample.consume(&bucket, MIB).await.1, &["CRC"]);
        let mut huge = Some(Fault::Respond(400, huge));
        mock.rule(move |request| huge.take_if(|_| request.query("prefix").is_some()));
        unavailable(bucket.check().await, &["400"]);
    });
    assert!(peak < 12 * MIB, "{peak}");
}

#[tokio::test]
async fn a_consumer_is_read_ahead_of_in_parallel_and_needs_no_index() {
    let mock = Mock::start().await;
    let (bucket, sample) = (s3(&mock.url, &[]), Sample::even(200, 100_000));
    mock.state().objects.extend(sample.as_of_the_plug_in(None));
    // Only the first request is served.
    let is_later = |range: &str| !range.is_empty() && !range.starts_with("bytes=0-");
    mock.rule(move |request| is_later(request.header("range")).then_some(Fault::Hold));
    let heal = async {
        mock.until(|state| state.count("GET", ".log") >= 4).await;
        mock.heal();
    };
    tokio::join!(sample.verify(&bucket), heal);
    let state = mock.state();
    assert!(state.count("GET", ".log") <= 10, "{:?}", state.requests);
    assert!(state.sent_bytes < sample.log.len() + 1000);
}

#[tokio::test]
async fn a_single_read_downloads_little_and_only_the_index_that_it_needs() {
    let mock = Mock::start().await;
    let (bucket, mut sample) = (s3(&mock.url, &[]), Sample::even(200, 10_000));
    mock.state().objects.extend(sample.as_of_the_plug_in(None));
    sample.segment.txn_index_empty = true;
    assert!(bucket.aborted(&sample.segment).await.unwrap().is_empty());
    assert!(mock.state().requests.is_empty());
    let read = bucket.read(&sample.segment, START + 200, i64::MAX, 1);
    assert_eq!(read.await.unwrap(), sample.expected(START + 200, i64::MAX, 1));
    let state = mock.state();
    let of_indexes = state.requests.iter().filter(|it| it.is("GET", ".indexes"));
    let ranges: Vec<&str> = of_indexes.map(|it| it.header("range")).collect();
    assert_eq!(ranges, ["bytes=0-791"]);
    assert!(state.sent_bytes < 600_000, "{}", state.sent_bytes);
}

#[tokio::test]
async fn an_idle_cache_gives_its_memory_back() {
    let mock = Mock::start().await;
    let bucket = s3(&mock.url, &[("fetch.chunk.cache.retention.ms", "0")]);
    let sample = Sample::even(10, 100_000);
    mock.state().objects.extend(sample.as_of_the_plug_in(None));
    sample.verify(&bucket).await;
    assert!(bucket.cached_bytes() > 0);
    let mut ticks = tokio::time::interval(Duration::from_millis(20));
    let emptied = async {
        // The manifest stays for as long as it is protected.
        while bucket.cached_bytes() > 4096 {
            ticks.tick().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(100), emptied).await.unwrap();
}
