//! A bucket that is away, slow, hanging, full or refusing.

use std::{sync::Arc, time::Duration};

use tiered::bucket::Bucket;

use crate::{
    MIB, clouds, damaged,
    link::Link,
    mock::{Fault, Mock},
    s3,
    sample::{START, Sample},
    unavailable,
};

const ENDPOINT: &str = "rsm.config.storage.s3.endpoint.url";

/// Every call must find the bucket unavailable. Returns the errors.
async fn all_fail(bucket: &Bucket, words: &[&str]) -> [String; 8] {
    let sample = Sample::even(2, 10);
    let segment = &sample.segment;
    let calls = async {
        tokio::join!(
            bucket.check(),
            sample.upload(bucket),
            bucket.delete(segment),
            bucket.read(segment, START, i64::MAX, 1),
            bucket.aborted(segment),
            bucket.find_timestamp(segment, 0, 0..i64::MAX),
            bucket.aux_state(segment),
            bucket.list("t", segment.partition, |_, _| true),
        )
    };
    let results = tokio::time::timeout(Duration::from_secs(100), calls).await;
    let (a, b, c, d, e, f, g, h) = results.unwrap();
    let results = [a, b, c, d.map(drop), e.map(drop), f.map(drop), g.map(drop), h.map(drop)];
    results.map(|result| unavailable(result, words))
}

#[tokio::test]
async fn a_bucket_that_is_away_is_unavailable() {
    // Bound and not listening, so that no other test can get the port.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let bucket = s3(&format!("http://{}", socket.local_addr().unwrap()), &[]);
    all_fail(&bucket, &["Connection refused", ENDPOINT]).await;
}

#[tokio::test]
async fn a_hanging_bucket_times_out() {
    let mock = Mock::start().await;
    mock.rule(|_| Some(Fault::Hold));
    let bucket = s3(&mock.url, &[("storage.s3.api.call.timeout", "200")]);
    all_fail(&bucket, &["timed out", ENDPOINT]).await;

    let sample = Sample::even(2, 10);
    mock.state().objects.extend(sample.as_of_the_plug_in(None));
    mock.rule(|request| request.is("GET", ".log").then_some(Fault::HoldBody));
    unavailable(sample.consume(&bucket, 1).await.1, &["timed out"]);
}

#[tokio::test]
async fn a_refusal_names_the_reason_and_the_setting_and_is_no_damage() {
    let mock = Mock::start().await;
    let bucket = s3(&mock.url, &[]);
    for (fault, words) in [
        (
            Fault::error(403, "AccessDenied", "Go away."),
            ["403 Forbidden, AccessDenied: Go away (", "access.key.id"],
        ),
        (Fault::error(404, "NoSuchBucket", "Gone."), ["NoSuchBucket", "s3.bucket.name"]),
        (Fault::error(400, "Malformed", "The region is wrong"), ["Malformed", "s3.region"]),
        (Fault::error(400, "InvalidRequest", "Unknown checksum"), ["checksum", "legacy.md5"]),
        (Fault::Respond(301, String::new()), ["redirect", "s3.region"]),
        (Fault::Respond(404, "<html>Not here</html>".into()), ["Not here", ENDPOINT]),
        (Fault::Respond(404, String::new()), ["404", ENDPOINT]),
        (Fault::Close, ["connection", ENDPOINT]),
    ] {
        mock.rule(move |_| Some(fault.clone()));
        all_fail(&bucket, &words).await;
    }
    mock.heal();
    Sample::even(3, 10).round_trip(&bucket).await;
}

#[tokio::test]
async fn an_error_is_one_short_line_without_secrets() {
    let mock = Mock::start().await;
    let bucket = s3(&mock.url, &[("storage.aws.session.token", "sesame")]);
    let unknown_token = "t".repeat(100);
    let body = format!("sesame\ntesttest {unknown_token} {}", "word\n".repeat(MIB));
    mock.rule(move |_| Some(Fault::Respond(403, body.clone())));
    for error in all_fail(&bucket, &["403", "word word"]).await {
        assert!(error.len() < 600, "{error}");
        for secret in ["sesame", "testtest", "tttt", "\n"] {
            assert!(!format!("{error}{bucket:?}").contains(secret), "{error}");
        }
    }
}

#[tokio::test]
async fn passing_faults_are_retried() {
    let mock = Mock::start().await;
    let (bucket, sample) = (s3(&mock.url, &[]), Sample::even(3, 1000));
    let mut faults = vec![Fault::error(503, "SlowDown", ""), Fault::Close];
    mock.rule(move |_| faults.pop());
    sample.upload(&bucket).await.unwrap();
    mock.state().requests.clear();
    let mut cut = Some(Fault::Cut);
    mock.rule(move |request| cut.take_if(|_| request.is("GET", ".log")));
    sample.verify(&bucket).await;
    assert_eq!(mock.state().count("GET", ".log"), 2);
}

#[tokio::test]
async fn an_upload_to_a_full_bucket_is_aborted_and_has_no_manifest() {
    let mock = Mock::start().await;
    let (bucket, sample) = (s3(&mock.url, &[]), Sample::even(6, MIB));
    let full = || Fault::error(400, "QuotaExceeded", "Full");
    mock.rule(move |request| (request.query("partNumber") == Some("2")).then(full));
    unavailable(sample.upload(&bucket).await, &[&sample.name("log"), "QuotaExceeded"]);
    mock.until(|state| state.count("DELETE", ".log") == 1).await;
    assert!(mock.state().objects.is_empty());

    mock.rule(move |request| request.is("PUT", ".indexes").then(full));
    unavailable(sample.upload(&bucket).await, &[&sample.name("indexes")]);
    assert_eq!(mock.state().count("PUT", ".rsm-manifest"), 0);
}

#[tokio::test]
async fn an_upload_that_is_dropped_is_aborted() {
    let mock = Mock::start().await;
    let (bucket, sample) = (s3(&mock.url, &[]), Sample::even(6, MIB));
    mock.rule(|request| request.is("PUT", ".log").then_some(Fault::Hold));
    tokio::select! {
        result = sample.upload(&bucket) => panic!("{result:?}"),
        () = mock.until(|state| state.count("PUT", ".log") == 2) => {}
    }
    mock.until(|state| state.uploads.is_empty()).await;
}

#[tokio::test]
async fn a_slow_download_finishes_into_the_cache_and_is_shared() {
    let mock = Mock::start().await;
    let (bucket, sample) = (Arc::new(s3(&mock.url, &[])), Sample::even(3, 1000));
    mock.state().objects.extend(sample.as_of_the_plug_in(None));
    for suffix in [".rsm-manifest", ".log"] {
        mock.rule(move |request| request.is("GET", suffix).then_some(Fault::Hold));
        tokio::select! {
            result = sample.consume(&bucket, 1) => panic!("{result:?}"),
            () = mock.until(|state| state.count("GET", suffix) == 1) => {}
        }
    }
    let readers = [(); 10].map(|()| {
        let (bucket, sample) = (Arc::clone(&bucket), sample.clone());
        tokio::spawn(async move { sample.verify(&bucket).await })
    });
    tokio::task::yield_now().await;
    mock.heal();
    futures_util::future::try_join_all(readers).await.unwrap();
    assert_eq!(mock.state().requests.len(), 2);
}

#[tokio::test]
async fn a_range_beyond_a_short_object_is_damage() {
    let mock = Mock::start().await;
    let (bucket, sample) = (s3(&mock.url, &[]), Sample::even(3, 1000));
    mock.state().objects.extend(sample.as_of_the_plug_in(None));
    for size in [100, 0] {
        let name = sample.name("log");
        mock.state().objects.insert(name.clone(), sample.log.slice(..size));
        damaged(sample.consume(&bucket, 1).await.1, &[&name, "manifest says"]);
    }
}

#[tokio::test]
async fn a_404_without_a_body_means_missing_only_if_a_listing_agrees() {
    let (mock, sample) = (Mock::start().await, Sample::even(3, 10));
    let segment = &sample.segment;
    let not_found = || Fault::Respond(404, String::new());
    for bucket in clouds(&mock.url) {
        mock.state().objects.extend(sample.as_of_the_plug_in(None));
        for is_listing_served in [false, true] {
            mock.rule(move |it| {
                (!is_listing_served || it.query("prefix").is_none()).then(not_found)
            });
            unavailable(sample.consume(&bucket, 1).await.1, &["404"]);
            unavailable(bucket.has_manifest(segment).await, &["404"]);
            unavailable(bucket.delete(segment).await, &["404"]);
        }
        mock.state().objects.clear();
        mock.rule(move |it| (it.method != "POST" && it.query("prefix").is_none()).then(not_found));
        damaged(sample.consume(&bucket, 1).await.1, &["missing"]);
        assert_eq!(bucket.has_manifest(segment).await, Ok(false));
        bucket.delete(segment).await.unwrap();
    }
}

/// Both timeouts are a second.
fn impatient(endpoint: &str) -> Bucket {
    let keys = [("storage.s3.api.call.timeout", "1000"), ("fetch.chunk.cache.size", "33554432")];
    s3(endpoint, &keys)
}

#[tokio::test]
async fn uploads_that_share_a_slow_link_outlast_the_timeouts() {
    let mock = Mock::start().await;
    mock.state().checksums = crate::mock::Checksums::Computed;
    let link = Link::to(&mock.url, Some(12 << 20)).await;
    let bucket = impatient(&link.url);
    let samples = [5, 5, 5, 5, 4, 2].map(|count| Sample::even(count, MIB));
    let uploads = samples.iter().map(|sample| sample.upload(&bucket));
    futures_util::future::try_join_all(uploads).await.unwrap();
    assert_eq!(mock.state().count("PUT", ".log"), 4 * 2 + 2);
}

/// The cache allows four downloads at once, so most wait for their turn.
#[tokio::test]
async fn downloads_that_share_a_slow_link_outlast_the_timeouts() {
    let mock = Mock::start().await;
    let link = Link::to(&mock.url, Some(2 << 20)).await;
    let bucket = impatient(&link.url);
    let samples = [(); 8].map(|()| Sample::even(1, 900_000));
    for sample in &samples {
        mock.state().objects.extend(sample.as_of_the_plug_in(None));
    }
    futures_util::future::join_all(samples.iter().map(|sample| sample.verify(&bucket))).await;
}

#[tokio::test]
async fn a_large_upload_to_a_hanging_bucket_times_out() {
    let mock = Mock::start().await;
    mock.rule(|_| Some(Fault::Hold));
    let bucket = s3(&mock.url, &[("storage.s3.api.call.timeout", "100")]);
    let uploaded = Sample::even(2, MIB).upload(&bucket).await;
    unavailable(uploaded, &["timed out", ENDPOINT]);
}

/// With the time for buffers, the first attempt would outlast the call.
#[tokio::test]
async fn a_hanging_part_that_others_have_overtaken_is_sent_again_after_one_timeout() {
    let (mock, sample) = (Mock::start().await, Sample::even(31, MIB));
    let keys =
        [("storage.s3.api.call.attempt.timeout", "2000"), ("storage.s3.api.call.timeout", "20000")];
    let mut hold = Some(Fault::Hold);
    mock.rule(move |request| hold.take_if(|_| request.query("partNumber") == Some("1")));
    sample.upload(&s3(&mock.url, &keys)).await.unwrap();
}
