//! The records that Kafka keeps in its internal logs.

pub mod control;
pub mod group;
pub mod metadata;
pub mod remote_log;
pub mod share;
pub mod transaction;

use bytes::{BufMut, Bytes};

use crate::{
    error::DecodeError,
    schema::{EncodeError, Field, Form, Output},
};

/// The first number of a record that [`framed_records`] declares.
const FRAME_VERSION: u32 = 1;

/// The encoded key and value of a coordinator's record. A coordinator writes hundreds of records in one batch, and reuses this buffer for
/// them so that it does not allocate again.
#[derive(Debug, Default)]
pub struct EncodedRecord {
    /// The key, and after it the value.
    out: Output,
    key_size: usize,
    is_tombstone: bool,
}

impl EncodedRecord {
    pub fn key(&self) -> &[u8] {
        &self.out.bytes[..self.key_size]
    }

    /// Returns the value, or `None` for a tombstone.
    pub fn value(&self) -> Option<&[u8]> {
        (!self.is_tombstone).then(|| &self.out.bytes[self.key_size..])
    }

    /// Returns copies of the key and the value.
    pub fn to_bytes(&self) -> (Bytes, Option<Bytes>) {
        let value = self.value().map(Bytes::copy_from_slice);
        (Bytes::copy_from_slice(self.key()), value)
    }

    fn put<V: Field>(
        &mut self,
        (kind, key, key_form): (i16, &impl Field, Form),
        value: Option<(i16, &V, Form)>,
    ) -> Result<(), EncodeError> {
        self.out.bytes.clear();
        self.numbered(kind, key, key_form)?;
        self.key_size = self.out.bytes.len();
        self.is_tombstone = value.is_none();
        match value {
            None => Ok(()),
            Some((version, value, form)) => self.numbered(version, value, form),
        }
    }

    /// Writes a key or a value, which is a number followed by fields. A key's number is the record's type, and a value's is its version.
    fn numbered(
        &mut self,
        number: i16,
        fields: &impl Field,
        form: Form,
    ) -> Result<(), EncodeError> {
        self.out.bytes.put_i16(number);
        fields.write(&mut self.out, form)
    }
}

fn number(bytes: &mut Bytes) -> Result<i16, DecodeError> {
    i16::read(bytes, Form { version: 0, flexible: false })
}

/// Declares an enum over the records of one coordinator's log: name, key and value types, and
/// Kafka's number for the type of record.
macro_rules! coordinator_records {
    ($(#[$meta:meta])* $enum:ident { $($variant:ident($key:ident, $value:ident) = $number:literal,)* }) => {
        $(#[$meta])*
        ///
        /// A record without a value is a tombstone, which deletes the state of its key.
        #[derive(Debug, Clone, PartialEq)]
        pub enum $enum {
            $($variant { key: $key, value: Option<$value> },)*
            /// A record type of a later release. Apache Kafka logs a warning and skips it.
            Unknown(i16),
        }

        impl $enum {
            /// Decodes a record's key and value.
            pub fn decode(mut key: Bytes, value: Option<Bytes>) -> Result<$enum, DecodeError> {
                match $crate::records::number(&mut key)? {
                    $($number => {
                        let key = schema::decode(key, $key::form(0))?;
                        let value = match value {
                            None => None,
                            Some(mut value) => {
                                let version = $crate::records::number(&mut value)?;
                                if !$value::VERSIONS.contains(&version) {
                                    return Err(DecodeError::new(format!(
                                        "{} version {version} is not known", stringify!($value),
                                    )));
                                }
                                Some(schema::decode(value, $value::form(version))?)
                            }
                        };
                        Ok($enum::$variant { key, value })
                    })*
                    unknown => Ok($enum::Unknown(unknown)),
                }
            }

            /// Whether the record deletes the state of its key.
            pub fn is_tombstone(&self) -> bool {
                match self {
                    $($enum::$variant { value, .. } => value.is_none(),)*
                    $enum::Unknown(_) => false,
                }
            }

            /// Writes the record's key, and its value in `version`. Fails if there is no such
            /// version, a field is set that it lacks, or the type is unknown.
            pub fn encode(
                &self,
                version: i16,
                out: &mut $crate::records::EncodedRecord,
            ) -> Result<(), EncodeError> {
                match self {
                    $($enum::$variant { key, value } => {
                        if !$value::VERSIONS.contains(&version) {
                            return Err(EncodeError::new(format!(
                                "there is no {} version {version}", stringify!($value),
                            )));
                        }
                        let value = value.as_ref().map(|value| (version, value, $value::form(version)));
                        out.put(($number, key, $key::form(0)), value)
                    })*
                    $enum::Unknown(number) => {
                        Err(EncodeError::new(format!("record type {number} is not known")))
                    }
                }
            }

            /// Like [`Self::encode`], but returns the key and the value in buffers of their own.
            pub fn encoded(&self, version: i16) -> Result<(Bytes, Option<Bytes>), EncodeError> {
                let mut out = $crate::records::EncodedRecord::default();
                self.encode(version, &mut out)?;
                Ok(out.to_bytes())
            }

            /// The number of the record's type.
            pub fn number(&self) -> i16 {
                match self {
                    $($enum::$variant { .. } => $number,)*
                    $enum::Unknown(number) => *number,
                }
            }

            /// The fields of its key, as tools show them.
            pub fn key_json(&self) -> Json {
                match self {
                    $($enum::$variant { key, .. } => key.json($key::form(0)),)*
                    $enum::Unknown(_) => Json::Null,
                }
            }

            /// The fields of its value, which is of this version; `None` for a tombstone.
            pub fn value_json(&self, version: i16) -> Option<Json> {
                match self {
                    $($enum::$variant { value, .. } => {
                        let value = value.as_ref()?;
                        Some(value.json($value::form(version)))
                    })*
                    $enum::Unknown(_) => None,
                }
            }

            /// The newest version of this type's value.
            pub fn latest_version(&self) -> i16 {
                match self {
                    $($enum::$variant { .. } => *$value::VERSIONS.end(),)*
                    $enum::Unknown(_) => 0,
                }
            }
        }

        #[cfg(test)]
        fn one_of_each() -> Vec<$enum> {
            vec![$(
                $enum::$variant { key: $key::default(), value: None },
                $enum::$variant { key: $key::default(), value: Some($value::default()) },
            )*]
        }
    };
}

use coordinator_records;

/// Declares an enum over the records of one log, with Kafka's number for each type of record.
/// A record is the value of a record in a batch, framed as
///
/// ```text
/// frame version  uvarint  1
/// type           uvarint
/// version        uvarint
/// fields         always in the flexible form
/// ```
macro_rules! framed_records {
    ($(#[$meta:meta])* $enum:ident { $($variant:ident($record:ident) = $key:literal,)* }) => {
        $(#[$meta])*
        #[derive(Debug, Clone, PartialEq)]
        pub enum $enum {
            $($variant($record),)*
        }

        $(impl From<$record> for $enum {
            fn from(record: $record) -> $enum {
                $enum::$variant(record)
            }
        })*

        impl $enum {
            /// Kafka's number for this type of record.
            pub fn key(&self) -> i16 {
                match self {
                    $($enum::$variant(_) => $key,)*
                }
            }

            /// Kafka's name for it, as `kafka-dump-log` shows it.
            pub fn name(&self) -> &'static str {
                match self {
                    $($enum::$variant(_) => stringify!($record),)*
                }
            }

            /// Its fields in this version, as tools show them.
            pub fn json(&self, version: i16) -> Json {
                match self {
                    $($enum::$variant(record) => record.json($record::form(version)),)*
                }
            }

            /// The newest version of this type of record.
            pub fn latest_version(&self) -> i16 {
                match self {
                    $($enum::$variant(_) => *$record::VERSIONS.end(),)*
                }
            }

            /// The record's bytes in `version`. Fails if there is no such version, or a field is
            /// set that it lacks.
            pub fn encode_version(&self, version: i16) -> Result<Bytes, EncodeError> {
                let mut out = schema::Output::default();
                $crate::varint::put_unsigned(&mut out.bytes, $crate::records::FRAME_VERSION);
                $crate::varint::put_unsigned(&mut out.bytes, u32::from(self.key().unsigned_abs()));
                $crate::varint::put_unsigned(&mut out.bytes, u32::from(version.unsigned_abs()));
                match self {
                    $($enum::$variant(record) => {
                        if !$record::VERSIONS.contains(&version) {
                            return Err(EncodeError::new(format!(
                                "there is no {} version {version}", self.name(),
                            )));
                        }
                        record.write(&mut out, $record::form(version))?;
                    })*
                }
                Ok(out.bytes.into())
            }

            /// The record's bytes in its newest version.
            ///
            /// # Panics
            /// If a string in the record is longer than 32,767 bytes. The caller must have checked the strings that clients sent.
            pub fn encode(&self) -> Bytes {
                self.encode_version(self.latest_version())
                    .unwrap_or_else(|err| panic!("{} does not encode: {err}", self.name()))
            }

            /// Decodes the value of a record. Fails for types and versions that 4.4.0 does not have.
            pub fn decode(value: Bytes) -> Result<$enum, DecodeError> {
                $enum::decode_with_version(value).map(|(record, _)| record)
            }

            /// Like [`Self::decode`], and also returns the version in which the record is written.
            pub fn decode_with_version(mut value: Bytes) -> Result<($enum, i16), DecodeError> {
                let frame_version = schema::read_varint(&mut value)?;
                if frame_version != $crate::records::FRAME_VERSION {
                    return Err(DecodeError::new(format!(
                        "metadata frame version {frame_version} is not known"
                    )));
                }
                let key = schema::read_varint(&mut value)?;
                let version = schema::read_varint(&mut value)?;
                let version = i16::try_from(version)
                    .map_err(|_| DecodeError::new(format!("a metadata record of version {version}")))?;
                let record = $enum::decode_fields(key, version, value)?;
                Ok((record, version))
            }

            fn decode_fields(key: u32, version: i16, fields: Bytes) -> Result<$enum, DecodeError> {
                match key {
                    $($key => {
                        if !$record::VERSIONS.contains(&version) {
                            return Err(DecodeError::new(format!(
                                "{} version {version} is not known", stringify!($record),
                            )));
                        }
                        schema::decode(fields, $record::form(version)).map($enum::$variant)
                    })*
                    _ => Err(DecodeError::new(format!("metadata record type {key} is not known"))),
                }
            }
        }

        #[cfg(test)]
        fn one_of_each() -> Vec<$enum> {
            vec![$($enum::$variant($record::default()),)*]
        }
    };
}

use framed_records;
