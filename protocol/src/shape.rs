//! Checks the structure of a request against its schema, before the codec (the `kafka-protocol` crate) decodes it.
//!
//! The codec checks only that an array claims no more elements than there are bytes left. An element can take one byte on the wire and
//! hundreds in memory, so one large request could allocate many gigabytes. This pass builds nothing, and checks the sum of all counts
//! against [`ELEMENTS_MAX`].
//!
//! Apache Kafka takes any negative size for null, but the codec accepts only -1. The pass records the positions of the other negative
//! sizes.
//!
//! The schemas are in `requests.txt`, in the notation in which Kafka's are published, and are parsed once. Only the facts that decide where
//! the next field starts are kept. The pass therefore accepts some requests that the codec then refuses, such as null in a field that is
//! not nullable.

use std::{collections::HashMap, sync::LazyLock};

use bytes::{Bytes, BytesMut};

use crate::{
    api::{ApiKey, versions::VersionRange},
    error::DecodeError,
    varint,
    varint::Malformed,
};

/// The number of elements that one request may have. It counts the elements of all arrays at any depth, the unknown tagged fields, and one
/// element for each 128 bytes of strings. A string counts once for itself and once for each element that it names, as a topic's name does
/// for its partitions.
///
/// An element takes a few bytes on the wire, but up to about 1 KiB while it is decoded, served and put into the response. Apache Kafka
/// limits only each array, to a million.
pub const ELEMENTS_MAX: usize = 500_000;

/// The number of string bytes that cost about as much as one element. Handlers copy strings into keys and error messages, and a topic's
/// name once for each of its partitions.
const STRING_BYTES_PER_ELEMENT: usize = 128;

/// The number of tagged fields that one struct may have. Apache Kafka refuses more since 4.4.
const TAGGED_FIELDS_MAX: u32 = 10_000;

/// The number of sizes below -1 that one request may have. No client sends any.
const NEGATIVE_MAX: usize = 1000;

static REQUESTS: LazyLock<HashMap<i16, Shape>> =
    LazyLock::new(|| parse(include_str!("requests.txt")));

/// The position of a size below -1 in the body, and its width in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NegativeSize {
    at: usize,
    width: usize,
}

/// The result of checking a request's body.
#[derive(Debug, Clone, Default)]
pub(crate) struct BodySummary {
    /// The number of elements, as [`ELEMENTS_MAX`] counts them.
    pub(crate) elements: usize,
    /// The sizes that [`with_nulls`] must rewrite for the codec.
    pub(crate) nulls: Vec<NegativeSize>,
}

/// Checks `body`, a request without its header. Bytes after the request are ignored.
pub(crate) fn check(key: ApiKey, version: i16, body: &[u8]) -> Result<BodySummary, DecodeError> {
    let shape = REQUESTS
        .get(&(key as i16))
        .ok_or_else(|| DecodeError::new(format!("{key:?} has no schema")))?;
    let mut walk = BodyWalker {
        rest: body,
        version,
        flexible: version >= shape.flexible,
        size: body.len(),
        count: ElementCount::default(),
        negative: Vec::new(),
    };
    walk.fields(&shape.fields)?;
    Ok(BodySummary { elements: walk.count.total(), nulls: walk.negative })
}

/// Returns a copy of the body with -1 in place of each of these sizes.
pub(crate) fn with_nulls(body: &[u8], negative: &[NegativeSize]) -> Bytes {
    let mut body = BytesMut::from(body);
    for size in negative {
        body[size.at..size.at + size.width].fill(0xff);
    }
    body.freeze()
}

/// Skips the tagged fields at the end of a request header.
pub(crate) fn skip_tagged_fields(rest: &mut &[u8]) -> Result<(), DecodeError> {
    let mut walk = BodyWalker {
        rest,
        version: 0,
        flexible: true,
        size: rest.len(),
        count: ElementCount::default(),
        negative: Vec::new(),
    };
    walk.tagged(&[])?;
    *rest = walk.rest;
    Ok(())
}

#[derive(Debug)]
struct Shape {
    /// The first version in which sizes are varints and structs end with tagged fields.
    flexible: i16,
    fields: Vec<Field>,
}

#[derive(Debug)]
struct Field {
    name: &'static str,
    versions: VersionRange,
    tag: Option<u32>,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    Fixed(usize),
    String,
    Bytes,
    Struct(Vec<Field>),
    /// A struct with a byte in front: 1 if it is present, and -1 if it is null.
    Nullable(Vec<Field>),
    Array(Box<Kind>),
}

/// The totals that count towards [`ELEMENTS_MAX`].
#[derive(Debug, Clone, Copy, Default)]
struct ElementCount {
    elements: usize,
    string_bytes: usize,
}

impl ElementCount {
    fn add(&mut self, elements: usize, string_bytes: usize) -> Result<(), DecodeError> {
        self.elements = self.elements.saturating_add(elements);
        self.string_bytes = self.string_bytes.saturating_add(string_bytes);
        if self.total() <= ELEMENTS_MAX { Ok(()) } else { Err(too_many()) }
    }

    fn total(self) -> usize {
        let for_strings = self.string_bytes / STRING_BYTES_PER_ELEMENT;
        self.elements.saturating_add(for_strings)
    }
}

struct BodyWalker<'a> {
    rest: &'a [u8],
    version: i16,
    flexible: bool,
    /// The size of the whole body in bytes.
    size: usize,
    count: ElementCount,
    negative: Vec<NegativeSize>,
}

impl BodyWalker<'_> {
    fn fields(&mut self, fields: &[Field]) -> Result<(), DecodeError> {
        let elements_before = self.count.elements;
        let mut own_string_bytes = 0;
        for field in fields {
            if field.tag.is_none() && field.versions.contains(self.version) {
                match field.kind {
                    Kind::String => own_string_bytes += self.string(field.name)?,
                    _ => self.value(field.name, &field.kind)?,
                }
            }
        }
        let named = self.count.elements - elements_before;
        self.count.add(0, named.saturating_mul(own_string_bytes))?;
        if self.flexible { self.tagged(fields) } else { Ok(()) }
    }

    fn value(&mut self, name: &str, kind: &Kind) -> Result<(), DecodeError> {
        match kind {
            Kind::Fixed(size) => self.skip(name, *size),
            Kind::String => self.string(name).map(drop),
            Kind::Bytes => {
                let size = self.size(name, 4)?;
                self.skip(name, size.unwrap_or(0))
            }
            Kind::Struct(fields) => self.fields(fields),
            // Apache Kafka accepts any byte here, and looks only at its sign. The codec does not, so other bytes are refused: the codec
            // must not read the rest of the request from another position than this pass.
            Kind::Nullable(fields) => match self.byte(name)?.cast_signed() {
                -1 => Ok(()),
                1 => self.fields(fields),
                other => Err(DecodeError::new(format!(
                    "{name} begins with {other}, but -1 (null) or 1 is expected"
                ))),
            },
            Kind::Array(element) => {
                let count = self.size(name, 4)?.unwrap_or(0);
                // An element takes at least a byte.
                if count > self.rest.len() {
                    return Err(DecodeError::new(format!(
                        "{name} claims {count} elements, {} bytes are left",
                        self.rest.len()
                    )));
                }
                self.count.add(count, 0)?;
                (0..count).try_for_each(|_| self.value(name, element))
            }
        }
    }

    fn tagged(&mut self, fields: &[Field]) -> Result<(), DecodeError> {
        let count = self.varint("tagged fields")?;
        if count > TAGGED_FIELDS_MAX {
            return Err(DecodeError::new(format!("{count} tagged fields in one struct")));
        }
        for _ in 0..count {
            let tag = self.varint("a tag")?;
            // No real field has such a tag, and the codec would take it for a negative one.
            if i32::try_from(tag).is_err() {
                return Err(DecodeError::new(format!("a field with tag {tag}")));
            }
            let size = self.varint("a tagged field")? as usize;
            let Some((value, rest)) = self.rest.split_at_checked(size) else {
                return Err(too_short("a tagged field"));
            };
            let known = fields
                .iter()
                .find(|field| field.tag == Some(tag) && field.versions.contains(self.version));
            if let Some(field) = known {
                let mut walk = BodyWalker {
                    rest: value,
                    version: self.version,
                    flexible: self.flexible,
                    size: value.len(),
                    count: self.count,
                    // Only versions that are not flexible have negative sizes, and those have no tagged fields.
                    negative: Vec::new(),
                };
                walk.value(field.name, &field.kind)?;
                if !walk.rest.is_empty() {
                    return Err(DecodeError::new(format!(
                        "{} is shorter than its tag says",
                        field.name
                    )));
                }
                self.count = walk.count;
            } else {
                // The codec keeps an unknown tagged field in a map.
                self.count.add(1, 0)?;
            }
            self.rest = rest;
        }
        Ok(())
    }

    /// Skips a string, and returns its size in bytes.
    fn string(&mut self, name: &str) -> Result<usize, DecodeError> {
        let size = self.size(name, 2)?.unwrap_or(0);
        // A compact string could be longer, but Apache Kafka refuses one that is.
        if size > i16::MAX as usize {
            return Err(DecodeError::new(format!("{name} is {size} bytes long")));
        }
        self.skip(name, size)?;
        self.count.add(0, size)?;
        Ok(size)
    }

    /// Reads a size or a count, which has `width` bytes unless it is a varint. Returns `None` for null.
    fn size(&mut self, name: &str, width: usize) -> Result<Option<usize>, DecodeError> {
        let at = self.size - self.rest.len();
        let size = if self.flexible {
            i64::from(self.varint(name)?) - 1
        } else if width == 2 {
            i64::from(i16::from_be_bytes(self.take(name)?))
        } else {
            i64::from(i32::from_be_bytes(self.take(name)?))
        };
        match size {
            -1 => Ok(None),
            ..-1 if self.negative.len() < NEGATIVE_MAX => {
                self.negative.push(NegativeSize { at, width });
                Ok(None)
            }
            size => usize::try_from(size)
                .map(Some)
                .map_err(|_| DecodeError::new(format!("{name} has size {size}"))),
        }
    }

    fn varint(&mut self, name: &str) -> Result<u32, DecodeError> {
        varint::unsigned(|| self.byte(name))
    }

    fn byte(&mut self, name: &str) -> Result<u8, DecodeError> {
        self.take(name).map(|[byte]| byte)
    }

    fn take<const N: usize>(&mut self, name: &str) -> Result<[u8; N], DecodeError> {
        let (taken, rest) = self.rest.split_first_chunk().ok_or_else(|| too_short(name))?;
        self.rest = rest;
        Ok(*taken)
    }

    fn skip(&mut self, name: &str, size: usize) -> Result<(), DecodeError> {
        self.rest = self.rest.get(size..).ok_or_else(|| too_short(name))?;
        Ok(())
    }
}

#[cold]
fn too_many() -> DecodeError {
    DecodeError::new(format!(
        "more than {ELEMENTS_MAX} elements (topics, partitions and the like, and one for each {STRING_BYTES_PER_ELEMENT} bytes of \
         names): send them in several requests"
    ))
}

fn too_short(name: &str) -> DecodeError {
    DecodeError::new(format!("the request ends inside {name}"))
}

impl From<Malformed> for DecodeError {
    fn from(_: Malformed) -> DecodeError {
        DecodeError::new("a varint does not end")
    }
}

// The functions below parse `requests.txt`. That file is part of this program, so they panic if it is wrong, and a test parses it.

fn parse(text: &'static str) -> HashMap<i16, Shape> {
    let mut lines: Vec<&str> = text.lines().filter(|line| !line.is_empty()).rev().collect();
    let mut shapes = HashMap::new();
    while let Some(line) = lines.pop() {
        let Some(title) = line.strip_prefix("## ") else {
            continue;
        };
        let words: Vec<&str> = title.split_whitespace().collect();
        let after = |name| words.iter().skip_while(|word| **word != name).nth(1).copied();
        let key = after("key").and_then(|key| key.parse().ok()).expect("a key");
        let flexible = after("flexible").map_or(i16::MAX, |from| range(from).min);
        shapes.insert(key, Shape { flexible, fields: parse_fields(&mut lines, 0) });
    }
    shapes
}

/// Pops the fields with this indentation off `lines`, which are in reverse order.
fn parse_fields(lines: &mut Vec<&'static str>, indent: usize) -> Vec<Field> {
    let mut fields = Vec::new();
    while let Some(line) = lines
        .pop_if(|line| !line.starts_with('#') && line.len() - line.trim_start().len() == indent)
    {
        let (name, rest) = line.trim_start().split_once(": ").expect("a name and a type");
        let words: Vec<&str> = rest.split_whitespace().collect();
        let nested = parse_fields(lines, indent + 2);
        let element = words[0].trim_start_matches("[]");
        let scalar = |kind: &str| match kind {
            "bool" | "int8" => Some(Kind::Fixed(1)),
            "int16" | "uint16" => Some(Kind::Fixed(2)),
            "int32" | "uint32" => Some(Kind::Fixed(4)),
            "int64" | "float64" => Some(Kind::Fixed(8)),
            "uuid" => Some(Kind::Fixed(16)),
            "string" => Some(Kind::String),
            "bytes" | "records" => Some(Kind::Bytes),
            _ => None,
        };
        let is_array = words[0].starts_with("[]");
        let kind = match scalar(element) {
            Some(kind) => kind,
            None if !is_array && words.contains(&"nullable") => Kind::Nullable(nested),
            None => Kind::Struct(nested),
        };
        let kind = if is_array { Kind::Array(Box::new(kind)) } else { kind };
        let tag = words.iter().skip_while(|word| **word != "tag").nth(1).map(|tag| {
            let (tag, _) = tag.split_once('@').expect("a tag and its versions");
            tag.parse().expect("a tag")
        });
        fields.push(Field { name, versions: range(words[1]), tag, kind });
    }
    fields
}

/// Parses a range of versions, such as `3+`, `0-12` or `7`.
fn range(versions: &str) -> VersionRange {
    let number = |text: &str| text.parse().expect("a version");
    if let Some(from) = versions.strip_suffix('+') {
        VersionRange { min: number(from), max: i16::MAX }
    } else if let Some((from, to)) = versions.split_once('-') {
        VersionRange { min: number(from), max: number(to) }
    } else {
        VersionRange { min: number(versions), max: number(versions) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::versions::SERVED;

    #[test]
    fn every_api_served_has_a_schema_and_agrees_on_where_it_becomes_flexible() {
        for (key, range) in SERVED {
            let shape = &REQUESTS[&(*key as i16)];
            for version in range.min..=range.max {
                let flexible = key.request_header_version(version) == 2;
                assert_eq!(version >= shape.flexible, flexible, "{key:?} v{version}");
            }
        }
        assert_eq!(REQUESTS.len(), SERVED.len());
    }

    #[test]
    fn a_count_that_cannot_be_true_is_refused() {
        for count in [2, 1_000_001, i32::MAX] {
            let mut body = count.to_be_bytes().to_vec();
            body.push(0);
            let refused = check(ApiKey::Metadata, 1, &body).unwrap_err();
            assert!(refused.to_string().contains("Topics claims"), "{refused}");
        }
    }

    /// Produce v3 with topics of a name of this size, and these numbers of empty partitions.
    fn is_produce_accepted(name_size: u16, partitions: &[usize]) -> bool {
        let count = |count: usize| u32::try_from(count).unwrap().to_be_bytes();
        let mut body = b"\xff\xff\0\x01\0\0\0\0".to_vec();
        body.extend(count(partitions.len()));
        for &partitions in partitions {
            body.extend(name_size.to_be_bytes());
            body.resize(body.len() + usize::from(name_size), b't');
            body.extend(count(partitions));
            body.resize(body.len() + 8 * partitions, 0);
        }
        check(ApiKey::Produce, 3, &body).is_ok()
    }

    #[test]
    fn the_elements_of_all_arrays_count_together() {
        let half = ELEMENTS_MAX / 2 - 1;
        assert!(is_produce_accepted(0, &[half, half]));
        assert!(!is_produce_accepted(0, &[half, half + 1]));
    }

    #[test]
    fn a_name_counts_for_itself_and_for_each_element_that_it_names() {
        assert!(is_produce_accepted(128, &[ELEMENTS_MAX / 2 - 1]));
        assert!(!is_produce_accepted(128, &[ELEMENTS_MAX / 2]));
        assert!(is_produce_accepted(32_767, &[1000]));
        assert!(!is_produce_accepted(32_767, &[2000]));
        assert!(!is_produce_accepted(32_767, &[0; 2000]));
    }

    #[test]
    fn unknown_tagged_fields_and_arrays_in_known_ones_count() {
        let compact = |body: &mut Vec<u8>, size: usize| {
            varint::put_unsigned(body, u32::try_from(size).unwrap());
        };
        // Metadata v9: topics with an empty name and an unknown tagged field.
        let metadata = |topics: usize| {
            let mut body = Vec::new();
            compact(&mut body, topics + 1);
            body.extend(b"\x01\x01\x07\0".repeat(topics));
            body.extend([0; 4]);
            check(ApiKey::Metadata, 9, &body).is_ok()
        };
        assert!(metadata(ELEMENTS_MAX / 2) && !metadata(ELEMENTS_MAX / 2 + 1));
        // BrokerHeartbeat v2: offline and cordoned directories.
        let heartbeat = |each: usize| {
            let mut ids = Vec::new();
            compact(&mut ids, each + 1);
            ids.resize(ids.len() + 16 * each, 0);
            let mut body = [&[0; 22][..], &[2]].concat();
            for tag in [0, 1] {
                body.push(tag);
                compact(&mut body, ids.len());
                body.extend(&ids);
            }
            check(ApiKey::BrokerHeartbeat, 2, &body).is_ok()
        };
        assert!(heartbeat(ELEMENTS_MAX / 2) && !heartbeat(ELEMENTS_MAX / 2 + 1));
    }

    /// Found by fuzzing: the codec takes it for a negative tag, counts it when it encodes and then
    /// leaves it out.
    #[test]
    fn a_tag_beyond_any_field_is_refused() {
        let body = b"\0\x01\xff\xff\xff\xff\x0f\0";
        assert!(check(ApiKey::DescribeCluster, 0, body).is_err());
        assert!(check(ApiKey::DescribeCluster, 0, b"\0\x01\x7f\0").is_ok());
    }

    /// Such strings are written into records, whose strings cannot be longer.
    #[test]
    fn a_compact_string_is_no_longer_than_kafka_reads_one() {
        let heartbeat = |size: u32| {
            let mut body = Vec::new();
            varint::put_unsigned(&mut body, size + 1);
            body.resize(body.len() + size as usize, b'g');
            body.extend_from_slice(b"\0\0\0\x01\x02m\0\0");
            check(ApiKey::Heartbeat, 4, &body).is_ok()
        };
        assert!(heartbeat(i16::MAX as u32));
        assert!(!heartbeat(i16::MAX as u32 + 1));
    }

    /// Found by fuzzing: the codec goes on behind such a byte as if it were -1.
    #[test]
    fn a_struct_that_is_neither_null_nor_there_is_refused() {
        let with_cursor = |present: u8| {
            let body = [1, 0, 0, 0, 9, present, 2, b't', 0, 0, 0, 1, 0, 0];
            check(ApiKey::DescribeTopicPartitions, 0, &body)
        };
        assert!(with_cursor(0).is_err());
        assert!(with_cursor(1).is_ok());
        assert!(check(ApiKey::DescribeTopicPartitions, 0, &[1, 0, 0, 0, 9, 0xff, 0]).is_ok());
    }
}
