//! The names of objects (pure).
//!
//! ```text
//! {key.prefix}{topic}-{topic id}/{partition}/{start offset, 20 digits}-{segment id}.{log, indexes, rsm-manifest}
//! ```

use std::fmt;

use bytes::Bytes;
use protocol::topic_name;
use storage::properties::{decode_uuid, encode_uuid};
use uuid::Uuid;

use super::{
    BucketSettings, Error, Result,
    settings::{KEY_PREFIX, KEY_PREFIX_MASK, is_object_name},
};
use crate::segment::{PartitionId, RemoteSegment};

/// The length of an encoded topic id.
const ID_SIZE: usize = 22;

const SUFFIXES: [&str; 3] = ["log", "indexes", "rsm-manifest"];

/// The tags in the custom metadata of Aiven's plug-in.
const PREFIX_TAG: usize = 1;
const KEY_TAG: usize = 2;

pub(super) struct KeyLayout {
    prefix: String,
    is_masked: bool,
}

/// The name of an object or a directory, which cannot lead out of the bucket. `Display` and `Debug` obey `key.prefix.mask`.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("{:?}", self.to_string())]
pub(super) struct ObjectName {
    key: String,
    masked_size: usize,
}

#[derive(Debug)]
pub(super) struct ObjectNames {
    pub(super) log: ObjectName,
    pub(super) indexes: ObjectName,
    pub(super) manifest: ObjectName,
}

impl KeyLayout {
    pub(super) fn new(settings: &BucketSettings) -> KeyLayout {
        KeyLayout {
            prefix: settings.text(KEY_PREFIX).unwrap_or_default().to_owned(),
            is_masked: settings.flag(KEY_PREFIX_MASK) == Some(true),
        }
    }

    /// Returns the names of a segment's objects. Custom metadata of Aiven's plug-in overrides the prefix, and the name between prefix and
    /// suffix. Custom metadata of another form is ignored.
    pub(super) fn names(&self, segment: &RemoteSegment) -> Result<ObjectNames> {
        let custom = segment.custom_metadata.as_deref().unwrap_or_default();
        let prefix = custom_field(custom, PREFIX_TAG).unwrap_or(&self.prefix);
        let stem = match custom_field(custom, KEY_TAG) {
            Some(stem) => stem.to_owned(),
            None => format!(
                "{}/{:020}-{}",
                directory(&segment.topic, segment.partition),
                segment.start_offset,
                encode_uuid(segment.id)
            ),
        };
        let [log, indexes, manifest] =
            SUFFIXES.map(|suffix| self.name(prefix, &format!("{stem}.{suffix}")).checked());
        Ok(ObjectNames { log: log?, indexes: indexes?, manifest: manifest? })
    }

    pub(super) fn prefix(&self) -> &str {
        &self.prefix
    }

    pub(super) fn directory(&self, topic: &str, partition: PartitionId) -> Result<ObjectName> {
        self.name(&self.prefix, &directory(topic, partition)).checked()
    }

    /// Returns a directory under the prefix that no topic has, so that listing it costs nothing.
    pub(super) fn unused_directory(&self) -> ObjectName {
        self.name(&self.prefix, "check")
    }

    fn name(&self, prefix: &str, rest: &str) -> ObjectName {
        ObjectName {
            key: format!("{prefix}{rest}"),
            masked_size: if self.is_masked { prefix.len() } else { 0 },
        }
    }
}

impl ObjectNames {
    pub(super) fn all(&self) -> [&ObjectName; 3] {
        [&self.log, &self.indexes, &self.manifest]
    }
}

impl ObjectName {
    pub(super) fn key(&self) -> &str {
        &self.key
    }

    /// Returns the name of a file in this directory. `file` must be a name that [`parse`] accepts.
    pub(super) fn join(&self, file: &str) -> ObjectName {
        ObjectName { key: format!("{}/{file}", self.key), masked_size: self.masked_size }
    }

    fn checked(self) -> Result<ObjectName> {
        if is_object_name(&self.key) {
            Ok(self)
        } else {
            Err(Error::Damaged(format!(
                "the segment's metadata gives the invalid object name {self:?}"
            )))
        }
    }
}

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.masked_size {
            0 => f.write_str(&self.key),
            size => write!(f, "<prefix>/{}", &self.key[size..]),
        }
    }
}

/// Parses the last part of an object's name into the start offset and the segment id.
pub(super) fn parse(file: &str) -> Option<(i64, Uuid)> {
    let (stem, suffix) = file.split_once('.')?;
    let (digits, id) = stem.split_once('-')?;
    let is_offset = digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit());
    let parsed = (digits.parse().ok()?, decode_uuid(id)?);
    (is_offset && SUFFIXES.contains(&suffix)).then_some(parsed)
}

/// Splits an object's name, without the key prefix, into the topic, the partition and the last part.
pub(super) fn parse_directory(key: &str) -> Option<(&str, PartitionId, &str)> {
    let (topic_and_id, rest) = key.split_once('/')?;
    let (index, file) = rest.split_once('/')?;
    // The name is split by length, because an id may have dashes too.
    let (topic, id) = topic_and_id.split_at_checked(topic_and_id.len().checked_sub(ID_SIZE)?)?;
    let topic = topic.strip_suffix('-').filter(|it| topic_name::check(it).is_ok())?;
    let partition = PartitionId {
        topic_id: decode_uuid(id)?,
        index: index.parse().ok().filter(|it| 0 <= *it)?,
    };
    Some((topic, partition, file))
}

/// Returns custom metadata, in the format of Aiven's plug-in, that overrides only the prefix.
pub(super) fn custom_prefix(prefix: &str) -> Bytes {
    let mut field = Vec::new();
    put_varint(&mut field, prefix.len() + 1);
    field.extend_from_slice(prefix.as_bytes());
    let mut bytes = Vec::new();
    for number in [1, PREFIX_TAG, field.len()] {
        put_varint(&mut bytes, number);
    }
    [bytes, field].concat().into()
}

pub(super) fn directory(topic: &str, partition: PartitionId) -> String {
    let topic_id = encode_uuid(partition.topic_id);
    format!("{topic}-{topic_id}/{}", partition.index)
}

/// Returns the compact string with this tag in a section of Kafka's tagged fields, if any.
fn custom_field(mut bytes: &[u8], wanted: usize) -> Option<&str> {
    for _ in 0..varint(&mut bytes)? {
        let tag = varint(&mut bytes)?;
        let size = varint(&mut bytes)?;
        let mut field = bytes.split_off(..size)?;
        if tag == wanted {
            let is_whole = varint(&mut field)? == field.len() + 1;
            return str::from_utf8(field).ok().filter(|_| is_whole);
        }
    }
    None
}

fn put_varint(bytes: &mut Vec<u8>, mut value: usize) {
    while 0x80 <= value {
        bytes.push(value.to_le_bytes()[0] | 0x80);
        value >>= 7;
    }
    bytes.push(value.to_le_bytes()[0]);
}

fn varint(bytes: &mut &[u8]) -> Option<usize> {
    let mut value = 0;
    for shift in [0, 7, 14, 21] {
        let byte = *bytes.split_off_first()?;
        value |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}
