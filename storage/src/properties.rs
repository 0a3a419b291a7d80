//! The small text files that hold ids: `meta.properties`, `partition.metadata` and the marker of a clean shutdown. They are written as
//! Kafka writes them, and read as tolerantly as Kafka reads them.

use std::path::Path;

use base64::{
    Engine,
    alphabet::URL_SAFE,
    engine::{GeneralPurpose, general_purpose::NO_PAD},
};
use chrono::DateTime;
use uuid::Uuid;

use crate::error::Error;

/// The cluster and the node that own a log directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeIdentity {
    pub cluster_id: String,
    pub node_id: i32,
}

/// The last of an id's 22 characters has four spare bits. Java ignores them, and cluster ids that people make up often set them.
const BASE64: GeneralPurpose =
    GeneralPurpose::new(&URL_SAFE, NO_PAD.with_decode_allow_trailing_bits(true));

/// Encodes an id as Kafka does: 16 bytes in URL-safe base64 without padding, which gives 22 characters.
pub fn encode_uuid(id: Uuid) -> String {
    BASE64.encode(id)
}

/// The inverse of [`encode_uuid`]. `None` unless `text` is 22 characters of that alphabet.
pub fn decode_uuid(text: &str) -> Option<Uuid> {
    Uuid::from_slice(&BASE64.decode(text).ok()?).ok()
}

/// Returns a random id that does not begin with `-`, which would look like an option on a command line.
pub fn new_directory_id() -> Uuid {
    loop {
        let id = Uuid::new_v4();
        if !encode_uuid(id).starts_with('-') {
            return id;
        }
    }
}

/// The version of `meta.properties`. Brokers without ZooKeeper have never written another.
const META_VERSION: &str = "1";

/// Renders a `meta.properties`.
pub(crate) fn render_meta(identity: &NodeIdentity, directory_id: Uuid, now: i64) -> String {
    format!(
        "#\n#{}\nnode.id={}\ndirectory.id={}\nversion={META_VERSION}\ncluster.id={}\n",
        java_date(now),
        identity.node_id,
        encode_uuid(directory_id),
        identity.cluster_id
    )
}

/// Whether a file is empty or has only zeros, like one whose content never reached the disk.
pub(crate) fn is_blank(content: &[u8]) -> bool {
    content.iter().all(|it| *it == 0)
}

/// Parses the cluster id in a `meta.properties`.
pub(crate) fn cluster_id(content: &[u8]) -> Option<String> {
    property(content, "cluster.id").filter(|id| !id.is_empty())
}

/// Parses the node id in a `meta.properties`.
pub(crate) fn node_id(content: &[u8]) -> Option<i32> {
    property(content, "node.id")?.parse().ok()
}

/// Parses the directory id in a `meta.properties`, whichever node it belongs to.
pub(crate) fn directory_id(content: &[u8]) -> Option<Uuid> {
    decode_uuid(&property(content, "directory.id")?)
}

/// The cluster id is written without escapes, so a general reader of properties would change one that has a backslash.
fn property(content: &[u8], key: &str) -> Option<String> {
    let text = String::from_utf8_lossy(content);
    let mut lines = text.lines().filter(|line| !line.starts_with(['#', '!']));
    lines.find_map(|line| {
        let (name, value) = line.split_once(['=', ':'])?;
        // Java's properties files escape these two characters.
        (name.trim() == key).then(|| value.trim().replace("\\=", "=").replace("\\:", ":"))
    })
}

/// Checks that a `meta.properties` belongs to this node, and returns its directory id if it has one.
pub(crate) fn check_meta(
    path: &Path,
    content: &[u8],
    identity: &NodeIdentity,
) -> Result<Option<Uuid>, Error> {
    let require = |key: &'static str, expected: String| match property(content, key) {
        Some(found) if found == expected => Ok(()),
        found => Err(Error::NotOurs {
            path: path.to_owned(),
            key,
            expected,
            found: found.unwrap_or_default(),
        }),
    };
    if ["cluster.id", "version", "broker.id"].iter().all(|key| property(content, key).is_none()) {
        return Err(Error::Corrupt {
            path: path.to_owned(),
            position: 0,
            reason: "it is empty or names no cluster. Restore it from a backup. If you have none and the directory is this node's, \
                     remove the file, and start the node with CLUSTER_ID set to the cluster.id of any other meta.properties of the cluster",
        });
    }
    // The oldest files have no version.
    let version = property(content, "version").unwrap_or_else(|| "0".to_owned());
    if version != META_VERSION {
        return Err(Error::Format { path: path.to_owned(), version });
    }
    require("cluster.id", identity.cluster_id.clone())?;
    require("node.id", identity.node_id.to_string())?;
    match property(content, "directory.id") {
        None => Ok(None),
        Some(text) => match decode_uuid(&text) {
            Some(id) => Ok(Some(id)),
            None => Err(Error::Corrupt {
                path: path.to_owned(),
                position: 0,
                reason: "directory.id is not an id",
            }),
        },
    }
}

/// Formats a time in milliseconds as Java's `Properties.store` does in its comment, in UTC. A time more than 262,000 years away is written
/// as 1970, which is harmless because nothing reads the comment.
fn java_date(now: i64) -> String {
    let date = DateTime::from_timestamp_millis(now).unwrap_or_default();
    date.format("%a %b %d %T UTC %Y").to_string()
}

pub(crate) fn partition_metadata(topic_id: Uuid) -> String {
    format!("version: 0\ntopic_id: {}", encode_uuid(topic_id))
}

pub(crate) fn topic_id(content: &[u8]) -> Option<Uuid> {
    let text = std::str::from_utf8(content).ok()?;
    let mut lines = text.lines();
    let version = lines.next()?.strip_prefix("version:")?;
    (version.trim() == "0").then_some(())?;
    decode_uuid(lines.next()?.strip_prefix("topic_id:")?.trim())
}

pub(crate) fn clean_shutdown(broker_epoch: i64) -> String {
    format!("{{\"version\":0,\"brokerEpoch\":{broker_epoch}}}")
}

/// Parses the broker epoch in the marker of a clean shutdown. Older brokers left the file empty.
pub(crate) fn broker_epoch(content: &[u8]) -> Option<i64> {
    let text = std::str::from_utf8(content).ok()?;
    let (_, rest) = text.split_once("\"brokerEpoch\"")?;
    let rest = rest.trim_start().strip_prefix(':')?.trim_start();
    let end = rest.find(|c: char| c != '-' && !c.is_ascii_digit()).unwrap_or(rest.len());
    rest[..end].parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_written_as_kafka_writes_them() {
        // Kafka's metadata topic id, and all ones.
        for (number, text) in [
            (1, "AAAAAAAAAAAAAAAAAAAAAQ"),
            (u128::MAX, "_____________________w"),
            (0, "AAAAAAAAAAAAAAAAAAAAAA"),
        ] {
            assert_eq!(encode_uuid(Uuid::from_u128(number)), text);
            assert_eq!(decode_uuid(text), Some(Uuid::from_u128(number)));
        }
        assert_eq!(
            decode_uuid("AAAAAAAAAAAAAAAAAAAAAf"),
            Some(Uuid::from_u128(1)),
            "spare bits are ignored"
        );
        assert_eq!(decode_uuid("AAAAAAAAAAAAAAAAAAAAAQ=="), None);
        assert_eq!(decode_uuid("short"), None);
        assert_eq!(decode_uuid("AAAAAAAAAAAAAAAAAAAAA="), None);
        let id = new_directory_id();
        assert_eq!(decode_uuid(&encode_uuid(id)), Some(id));
    }

    #[test]
    fn a_directory_knows_whose_it_is() {
        let path = Path::new("meta.properties");
        let ours = NodeIdentity { cluster_id: "c1".to_owned(), node_id: 3 };
        let id = Uuid::from_u128(7);
        let text = render_meta(&ours, id, 0);
        assert_eq!(
            text,
            "#\n#Thu Jan 01 00:00:00 UTC 1970\nnode.id=3\n\
             directory.id=AAAAAAAAAAAAAAAAAAAABw\nversion=1\ncluster.id=c1\n"
        );
        let found = check_meta(path, text.as_bytes(), &ours).unwrap();
        assert_eq!(found, Some(id));
        let theirs = NodeIdentity { node_id: 4, ..ours.clone() };
        let refused = check_meta(path, text.as_bytes(), &theirs).unwrap_err();
        assert_eq!(refused.to_string(), "meta.properties says node.id=3, this node has 4");
        let older = check_meta(path, b"node.id=3\r\nversion=1\r\ncluster.id=c1\r\n", &ours);
        assert_eq!(older.unwrap(), None);
    }

    #[test]
    fn a_cluster_id_keeps_its_backslashes() {
        for id in [r"corp\test\users\", r"\\corp\test"] {
            let text = format!("cluster.id={id}\nnode.id=3\n");
            assert_eq!(cluster_id(text.as_bytes()).as_deref(), Some(id));
            assert_eq!(node_id(text.as_bytes()), Some(3));
        }
    }

    #[test]
    fn dates_are_javas() {
        assert_eq!(java_date(1_582_934_399_000), "Fri Feb 28 23:59:59 UTC 2020");
        assert_eq!(java_date(1_582_934_400_000), "Sat Feb 29 00:00:00 UTC 2020");
        assert_eq!(java_date(1_795_219_200_000), "Sat Nov 21 00:00:00 UTC 2026");
        assert_eq!(java_date(i64::MAX), java_date(0));
    }

    #[test]
    fn markers_and_topic_ids_come_back() {
        assert_eq!(broker_epoch(clean_shutdown(42).as_bytes()), Some(42));
        assert_eq!(broker_epoch(b"{ \"brokerEpoch\" : -1 , \"version\":0}"), Some(-1));
        assert_eq!(broker_epoch(b""), None);
        let id = Uuid::from_u128(9);
        assert_eq!(topic_id(partition_metadata(id).as_bytes()), Some(id));
        assert_eq!(topic_id(b"version: 1\ntopic_id: x"), None);
    }
}
