//! A real S3 server, which checks signatures. It accepts any CRC64.

use std::{
    io::{BufRead, BufReader},
    net::TcpListener,
    path::Path,
    process::{Child, Command, Stdio},
    sync::mpsc,
    time::Duration,
};

use tempfile::tempdir;

use crate::{MIB, link::Link, s3, sample::Sample, skip::skip, unavailable, uploads::check_flips};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../scripts/seaweedfs");

struct Server {
    process: Child,
    port: u16,
}

impl Server {
    /// `None` if the server did not come up, because another program took one of its ports meanwhile.
    fn start(dir: &Path) -> Option<Server> {
        // Below the ports that the kernel gives out.
        let random = || 10_000 + uuid::Uuid::new_v4().as_fields().1 % 20_000;
        let is_free = |port| TcpListener::bind(("127.0.0.1", port)).is_ok();
        let mut ports = std::iter::repeat_with(random);
        let port = ports.find(|port| (*port..port + 8).all(is_free))?;
        let mut command = Command::new(SCRIPT);
        command.arg("run").arg(dir).arg(port.to_string());
        let command = command.stdout(Stdio::piped()).stderr(Stdio::null());
        let mut server = Server { process: command.spawn().unwrap(), port };
        let output = BufReader::new(server.process.stdout.take()?);
        let (sender, receiver) = mpsc::channel();
        std::thread::spawn(move || sender.send(output.lines().next()));
        let line = receiver.recv_timeout(Duration::from_secs(120)).ok()??;
        line.ok()?.starts_with("ready").then_some(server)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.process.kill().and_then(|()| self.process.wait()).ok();
    }
}

#[tokio::test]
async fn seaweedfs_serves_every_call_and_its_refusals_name_a_setting() {
    let installed = Command::new(SCRIPT).arg("path").output().unwrap();
    if !installed.status.success() {
        return skip("there is no S3 server: run `scripts/seaweedfs install`");
    }
    let dir = tempdir().unwrap();
    let server = (0..3).find_map(|attempt| Server::start(&dir.path().join(attempt.to_string())));
    let server = server.expect("SeaweedFS does not start");
    let url = |port| format!("http://127.0.0.1:{port}");
    let endpoint = url(server.port);
    for legacy in ["false", "true"] {
        let keys = [("key.prefix", "a b+c/"), ("storage.s3.legacy.md5.plugin.enabled", legacy)];
        let bucket = s3(&endpoint, &keys);
        Sample::even(5, 100).round_trip(&bucket).await;
        Sample::even(11, MIB).round_trip(&bucket).await;
        let link = Link::to(&endpoint, None).await;
        check_flips(&link, &s3(&link.url, &keys)).await;
    }
    let mut sample = Sample::even(6, MIB);
    sample.segment.topic = "SlowDown".into();
    sample.round_trip(&s3(&endpoint, &[])).await;

    let sample = Sample::even(1, 1);
    for (key, value, reason) in [
        ("storage.s3.bucket.name", "other", "NoSuchBucket"),
        ("storage.aws.access.key.id", "other", "InvalidAccessKeyId"),
        ("storage.aws.secret.access.key", "other", "SignatureDoesNotMatch"),
        // The volume server speaks HTTP, but not S3.
        ("storage.s3.endpoint.url", &url(server.port + 3), ""),
    ] {
        let bucket = s3(&endpoint, &[(key, value)]);
        unavailable(bucket.check().await, &[key, reason]);
        unavailable(sample.consume(&bucket, 1).await.1, &[key, reason]);
    }
}
