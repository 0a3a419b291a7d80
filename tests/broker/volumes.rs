//! Log directories as containers get them: with another program's permissions, or on a file system of macOS, Windows or an SMB server.

use std::{
    fs, io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use kafka_protocol::messages::DeleteTopicsRequest;
use protocol::error::ErrorCode;
use storage::disk::{self, DirEntry, DirectoryLock, Disk, DiskSpace, File, OpenMode};
use tempfile::TempDir;

use crate::common::{self, Client, TestBroker, batch, topic_name, values, wait};

const NO_DELAY: [(&str, &str); 1] = [("log.segment.delete.delay.ms", "0")];

#[test]
fn snapshots_that_are_read_only_as_apache_kafkas_are_opened() {
    let snapshots = [("metadata.log.max.record.bytes.between.snapshots", "1")];
    let mut broker = TestBroker::start_with(&snapshots);
    write(&broker, "orders", "first");
    let metadata = broker.dir.path().join("data/__cluster_metadata-0");
    wait::until(|| !named(&metadata, ".checkpoint").is_empty());
    broker.stop();
    for snapshot in named(&metadata, ".checkpoint") {
        fs::set_permissions(&snapshot, fs::Permissions::from_mode(0o400)).unwrap();
        if fs::File::options().write(true).open(&snapshot).is_ok() {
            return common::skip("this process may write to read-only files");
        }
    }
    assert_eq!(read(&broker.restart(&[]), "orders"), ["first"]);
}

#[test]
fn a_name_that_differs_only_in_case_is_refused_where_folders_ignore_case() {
    let broker = TestBroker::start_on(Arc::new(Volume::IgnoresCase), empty(), &[]);
    write(&broker, "INVOICES", "first");
    let mut request = Client::new_topic("invoices", 1, &[]);
    for name in ["orders", "Orders"] {
        (request.topics).extend(Client::new_topic(name, 1, &[]).topics);
    }
    let topics = broker.client().call(7, &request).topics;
    let codes = Vec::from_iter(topics.iter().map(|it| it.error_code));
    let invalid = ErrorCode::InvalidTopicException.code();
    assert_eq!(codes, [invalid, 0, invalid]);
    let message = topics[0].error_message.as_deref().unwrap();
    assert!(message.contains("INVOICES"), "{message}");

    let elsewhere = TestBroker::start();
    write(&elsewhere, "INVOICES", "first");
    write(&elsewhere, "invoices", "second");
}

/// An earlier release has created such a pair, or the replicas have come from other brokers.
#[test]
fn the_folder_of_another_topic_is_neither_opened_nor_deleted() {
    let mut broker = TestBroker::start();
    write(&broker, "INVOICES", "first");
    write(&broker, "invoices", "second");
    broker.stop();
    let dir = std::mem::replace(&mut broker.dir, empty());
    fs::remove_dir_all(dir.path().join("data/invoices-0")).unwrap();

    let broker = TestBroker::start_on(Arc::new(Volume::IgnoresCase), dir, &NO_DELAY);
    let response = broker.client().fetch("invoices", 0, 0);
    assert_ne!(response.responses[0].partitions[0].error_code, 0);
    delete(&broker, "invoices");
    assert_eq!(read(&broker.restart(&[]), "INVOICES"), ["first"]);
}

#[test]
fn a_topic_is_deleted_where_a_folder_with_open_files_cannot_be_renamed() {
    let broker = TestBroker::start_on(Arc::new(Volume::Smb), empty(), &NO_DELAY);
    write(&broker, "orders", "first");
    delete(&broker, "orders");
    write(&broker, "orders", "second");
    assert_eq!(read(&broker, "orders"), ["second"]);
}

fn empty() -> TempDir {
    tempfile::tempdir().unwrap()
}

fn named(dir: &Path, suffix: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).unwrap().map(|it| it.unwrap().path());
    Vec::from_iter(paths.filter(|it| it.to_string_lossy().ends_with(suffix)))
}

/// Creates the topic, with one record.
#[track_caller]
fn write(broker: &TestBroker, topic: &str, value: &str) {
    let mut client = broker.client();
    client.create_topic(topic, 1);
    let response = client.produce(topic, 0, batch(&[value]));
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}

fn read(broker: &TestBroker, topic: &str) -> Vec<String> {
    let response = broker.client().fetch(topic, 0, 0);
    let records = response.responses[0].partitions[0].records.clone();
    Vec::from_iter(values(records.unwrap()).into_iter().map(|it| it.1))
}

#[track_caller]
fn delete(broker: &TestBroker, topic: &str) {
    let request = DeleteTopicsRequest::default()
        .with_topic_names(vec![topic_name(topic)])
        .with_timeout_ms(30_000);
    assert_eq!(broker.client().call(5, &request).responses[0].error_code, 0);
}

/// The real disk, with a rule of another file system. `compat-tests/image` has a real exFAT.
#[derive(Debug, PartialEq)]
enum Volume {
    IgnoresCase,
    /// A folder cannot be renamed while a file in it is open.
    Smb,
}

impl Volume {
    fn resolve(&self, path: &Path) -> PathBuf {
        let (Self::IgnoresCase, Some(parent), Some(name)) = (self, path.parent(), path.file_name())
        else {
            return path.to_owned();
        };
        if path.exists() {
            return path.to_owned();
        }
        let parent = self.resolve(parent);
        let mut entries = fs::read_dir(&parent).into_iter().flatten().flatten();
        let found = entries.find(|it| it.file_name().eq_ignore_ascii_case(name));
        found.map_or(parent.join(name), |it| it.path())
    }
}

impl Disk for Volume {
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let descriptors = fs::read_dir("/proc/self/fd")?.flatten();
        let mut open = descriptors.filter_map(|it| fs::read_link(it.path()).ok());
        if *self == Self::Smb && open.any(|file| file.parent() == Some(from)) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        disk::real().rename(&self.resolve(from), &self.resolve(to))
    }
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn File>> {
        disk::real().open(&self.resolve(path), mode)
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        disk::real().list(&self.resolve(dir))
    }
    fn size(&self, path: &Path) -> io::Result<u64> {
        disk::real().size(&self.resolve(path))
    }
    fn modified(&self, path: &Path) -> io::Result<i64> {
        disk::real().modified(&self.resolve(path))
    }
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        disk::real().create_dir(&self.resolve(path))
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        disk::real().remove_file(&self.resolve(path))
    }
    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        disk::real().remove_dir(&self.resolve(path))
    }
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        disk::real().sync_dir(&self.resolve(path))
    }
    fn lock(&self, path: &Path) -> io::Result<Box<dyn DirectoryLock>> {
        disk::real().lock(path)
    }
    fn space(&self, path: &Path) -> io::Result<DiskSpace> {
        disk::real().space(path)
    }
    fn boot_id(&self) -> Option<String> {
        disk::real().boot_id()
    }
}
