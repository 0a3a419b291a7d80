//! How a record's key or value names its schema, as Confluent's serializers write it.
//!
//! ```text
//! 00, the id (4 bytes, big-endian)   or   01, the GUID (16 bytes)
//! message indexes                         Protobuf only: zigzag varints, their count first; 00 alone is [0]
//! ```
//!
//! These bytes are the value of the last header `__key_schema_id` or `__value_schema_id`. Without such a header they are a prefix
//! of the payload.

use std::ops::Deref;

use prost::encoding::{decode_varint, encode_varint};
use uuid::Uuid;

use crate::{
    schema::SchemaType,
    source::{InvalidInput, Result},
};

const MAGIC_ID: u8 = 0;
const MAGIC_GUID: u8 = 1;

/// The part of a record that has a schema.
///
/// Its text is `key` or `value`, as at the end of a subject.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[display(rename_all = "lowercase")]
pub enum RecordPart {
    Key,
    Value,
}

/// A record's reference to its schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, derive_more::Display)]
pub enum SchemaId {
    /// An id, which is unique within a context.
    Id(i32),
    Guid(Uuid),
}

/// A key or a value whose schema id has been read. The meaning of the rest depends on the schema's format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FramedPayload<'a> {
    pub id: SchemaId,
    /// The bytes after the id, in the header or in the data.
    rest: &'a [u8],
    /// The whole data, if the id is in a header.
    bare_payload: Option<&'a [u8]>,
}

/// The path to a Protobuf message: its index among the file's messages, then among the nested ones of each level.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MessageIndexes {
    count: usize,
    path: [u32; MessageIndexes::COUNT_MAX],
}

/// Returns the bytes in front of a payload. `indexes` is empty unless the schema is Protobuf.
pub fn prefix(id: i32, indexes: &[u32]) -> Vec<u8> {
    with_indexes([&[MAGIC_ID][..], &id.to_be_bytes()].concat(), indexes)
}

/// Like [`prefix`], for a schema's GUID. Confluent's serializers put this into a header.
fn guid_prefix(guid: Uuid, indexes: &[u32]) -> Vec<u8> {
    with_indexes([&[MAGIC_GUID][..], guid.as_bytes()].concat(), indexes)
}

fn with_indexes(mut prefix: Vec<u8>, indexes: &[u32]) -> Vec<u8> {
    match indexes {
        [] => (),
        [0] => prefix.push(0),
        _ => {
            encode_varint((indexes.len() as u64) << 1, &mut prefix);
            for index in indexes {
                encode_varint(u64::from(*index) << 1, &mut prefix);
            }
        }
    }
    prefix
}

impl<'a> FramedPayload<'a> {
    /// Reads the schema id from the record's headers, or else from the front of `data`. As in Confluent's deserializers, only the
    /// last header of the name counts, and one whose value is null counts as none.
    ///
    /// # Errors
    /// If there is no id. A malformed header is an error, whatever `data` begins with.
    #[inline]
    pub fn parse(
        part: RecordPart,
        data: &'a [u8],
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> Result<Self> {
        let named = headers.filter(|(name, _)| *name == part.header().as_bytes());
        let header = named.last().and_then(|(_, value)| value);
        let Some((id, rest)) = split_id(header.unwrap_or(data)) else {
            return Err(no_id(header.map(|_| part.header()), header.unwrap_or(data)));
        };
        Ok(Self { id, rest, bare_payload: header.map(|_| data) })
    }

    /// Whether a header has the id, so that the data is only the payload.
    pub fn is_in_header(&self) -> bool {
        self.bare_payload.is_some()
    }

    /// Returns the message indexes, which are empty unless `format` is Protobuf, and the payload. Fails if the indexes are malformed.
    #[inline]
    pub fn split(&self, format: SchemaType) -> Result<(MessageIndexes, &'a [u8])> {
        let mut rest = self.rest;
        let indexes = match format {
            SchemaType::Avro | SchemaType::Json => MessageIndexes::default(),
            SchemaType::Protobuf => MessageIndexes::take(&mut rest).ok_or_else(|| {
                InvalidInput::new("the Protobuf message indexes after the schema id are malformed")
            })?,
        };
        Ok((indexes, self.bare_payload.unwrap_or(rest)))
    }
}

#[inline]
fn split_id(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
    match bytes.split_first()? {
        (&MAGIC_ID, rest) => {
            let (id, rest) = rest.split_first_chunk()?;
            Some((SchemaId::Id(i32::from_be_bytes(*id)), rest))
        }
        (&MAGIC_GUID, rest) => {
            let (guid, rest) = rest.split_first_chunk()?;
            Some((SchemaId::Guid(Uuid::from_bytes(*guid)), rest))
        }
        _ => None,
    }
}

#[cold]
fn no_id(header: Option<&str>, bytes: &[u8]) -> InvalidInput {
    let place = header.map_or(String::new(), |name| format!(" in the header {name}"));
    match bytes.first() {
        None | Some(&(MAGIC_ID | MAGIC_GUID)) => InvalidInput::new(format_args!(
            "no schema id{place}: too short, with a size of {}",
            bytes.len()
        )),
        Some(magic) => {
            InvalidInput::new(format_args!("no schema id{place}: unknown magic byte {magic:#04x}"))
        }
    }
}

impl SchemaId {
    /// Works like [`prefix`], for an id or a GUID.
    pub fn prefix(self, indexes: &[u32]) -> Vec<u8> {
        match self {
            Self::Id(id) => prefix(id, indexes),
            Self::Guid(guid) => guid_prefix(guid, indexes),
        }
    }

    /// Parses an id or a GUID.
    pub fn parse(text: &str) -> Option<Self> {
        text.parse().map(Self::Id).ok().or_else(|| text.parse().map(Self::Guid).ok())
    }
}

impl RecordPart {
    /// Returns the name of the header that may hold the schema id.
    pub fn header(self) -> &'static str {
        match self {
            Self::Key => "__key_schema_id",
            Self::Value => "__value_schema_id",
        }
    }
}

impl MessageIndexes {
    /// Messages do not nest deeper in a schema that can be parsed.
    const COUNT_MAX: usize = 32;

    fn take(bytes: &mut &[u8]) -> Option<Self> {
        let mut number = || {
            let zigzag = u32::try_from(decode_varint(bytes).ok()?).ok()?;
            // The lowest bit is the sign.
            (zigzag & 1 == 0).then_some(zigzag >> 1)
        };
        let count = number()? as usize;
        let mut path = [0; Self::COUNT_MAX];
        for index in path.get_mut(..count)? {
            *index = number()?;
        }
        Some(Self { count: count.max(1), path })
    }
}

impl Deref for MessageIndexes {
    type Target = [u32];

    fn deref(&self) -> &[u32] {
        &self.path[..self.count]
    }
}

#[cfg(test)]
mod tests;
