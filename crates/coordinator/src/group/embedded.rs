//! The embedded protocol of classic consumers: Kafka's ConsumerProtocolSubscription and ConsumerProtocolAssignment,
//! which clients send each other through the broker.
//!
//! Each version extends the previous one, so an unknown version is read as the newest known one.

use std::collections::BTreeSet;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use protocol::request::ELEMENTS_MAX;

const NEWEST: i16 = 3;

/// A member's ConsumerProtocolSubscription.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct EmbeddedSubscription {
    pub(super) version: i16,
    pub(super) topics: Vec<String>,
    pub(super) owned: Vec<(String, Vec<i32>)>,
    pub(super) rack_id: Option<String>,
}

impl EmbeddedSubscription {
    /// Returns `None` if the bytes are malformed.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut rest = bytes;
        let version = version(&mut rest)?;
        let topics = array(&mut rest, |rest| text(rest)?)?;
        user_data(&mut rest)?;
        let mut subscription = Self { version, topics, ..Self::default() };
        if 1 <= version {
            subscription.owned = topic_partitions(&mut rest)?;
        }
        if 2 <= version {
            rest.try_get_i32().ok()?;
        }
        if 3 <= version {
            subscription.rack_id = text(&mut rest)?;
        }
        Some(subscription)
    }
}

/// Adds the topics of a subscription to `topics`, and reads nothing after them. Returns `None` if the bytes are malformed.
///
/// A classic group needs the topics for one reason: offsets of subscribed topics must neither expire nor be deleted.
pub(super) fn add_topics(mut bytes: &[u8], topics: &mut BTreeSet<Box<str>>) -> Option<()> {
    version(&mut bytes)?;
    array(&mut bytes, |rest| Some(topics.insert(text(rest)??.into())))?;
    Some(())
}

/// The ConsumerProtocolAssignment that the group's leader gave a member.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct EmbeddedAssignment {
    pub(super) partitions: Vec<(String, Vec<i32>)>,
    pub(super) has_user_data: bool,
}

impl EmbeddedAssignment {
    /// Returns `None` if the bytes are malformed. A member without an assignment has no bytes, and so no partitions.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut rest = bytes;
        if rest.is_empty() {
            return Some(Self::default());
        }
        version(&mut rest)?;
        Some(Self {
            partitions: topic_partitions(&mut rest)?,
            has_user_data: !user_data(&mut rest)?.is_empty(),
        })
    }
}

pub(super) fn encode_assignment<'a>(
    version: i16,
    partitions: impl ExactSizeIterator<Item = (&'a str, Vec<i32>)>,
) -> Bytes {
    let mut out = BytesMut::new();
    let put_count = |out: &mut BytesMut, count: usize| {
        out.put_i32(i32::try_from(count).unwrap_or(i32::MAX));
    };
    out.put_i16(version.min(NEWEST));
    put_count(&mut out, partitions.len());
    for (topic, indexes) in partitions {
        // The length always fits, because a topic name has at most 249 characters.
        out.put_i16(i16::try_from(topic.len()).unwrap_or(i16::MAX));
        out.put_slice(topic.as_bytes());
        put_count(&mut out, indexes.len());
        for index in indexes {
            out.put_i32(index);
        }
    }
    // The user data is null.
    out.put_i32(-1);
    out.freeze()
}

fn version(rest: &mut &[u8]) -> Option<i16> {
    let version = rest.try_get_i16().ok()?;
    (0 <= version).then_some(version.min(NEWEST))
}

fn topic_partitions(rest: &mut &[u8]) -> Option<Vec<(String, Vec<i32>)>> {
    array(rest, |rest| {
        let topic = text(rest)??;
        Some((topic, array(rest, |rest| rest.try_get_i32().ok())?))
    })
}

/// Reads an array, without reserving memory for its announced length. The request's limit on elements has not seen this array, because to
/// the request it is a field of bytes.
fn array<T>(rest: &mut &[u8], mut element: impl FnMut(&mut &[u8]) -> Option<T>) -> Option<Vec<T>> {
    let count = usize::try_from(rest.try_get_i32().ok()?).ok();
    let mut elements = Vec::new();
    for _ in 0..count.filter(|count| *count <= ELEMENTS_MAX)? {
        elements.push(element(rest)?);
    }
    Some(elements)
}

/// Reads a nullable string. The outer `None` means that the bytes are malformed.
fn text(rest: &mut &[u8]) -> Option<Option<String>> {
    let size = rest.try_get_i16().ok()?;
    if size == -1 {
        return Some(None);
    }
    let (text, after) = rest.split_at_checked(usize::try_from(size).ok()?)?;
    *rest = after;
    Some(Some(str::from_utf8(text).ok()?.to_owned()))
}

/// Reads the user data, and returns an empty slice for null.
fn user_data<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    match rest.try_get_i32().ok()? {
        -1 => Some(&[]),
        size => rest.split_off(..usize::try_from(size).ok()?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subscriptions_of_every_version_are_read() {
        let read = |bytes: &[u8]| {
            let it = EmbeddedSubscription::decode(bytes)?;
            Some((it.version, it.topics, it.owned, it.rack_id))
        };
        let topics = vec!["t".to_owned()];
        let v0 = b"\0\0\0\0\0\x01\0\x01t\xff\xff\xff\xff";
        assert_eq!(read(v0), Some((0, topics.clone(), vec![], None)));
        let owned = vec![("t".to_owned(), vec![7])];
        let v1 = b"\0\x01\0\0\0\x01\0\x01t\0\0\0\x02ab\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\x07";
        assert_eq!(read(v1), Some((1, topics.clone(), owned, None)));
        let v3 = (3, topics, vec![], Some("r".to_owned()));
        let bytes = b"\0\x03\0\0\0\x01\0\x01t\xff\xff\xff\xff\0\0\0\0\0\0\0\x09\0\x01r";
        assert_eq!(read(bytes), Some(v3.clone()));
        let later = b"\0\x09\0\0\0\x01\0\x01t\xff\xff\xff\xff\0\0\0\0\0\0\0\x09\0\x01r and more";
        assert_eq!(read(later), Some(v3));
    }

    #[test]
    fn a_malformed_subscription_decodes_to_none() {
        for bytes in [
            &b""[..],
            b"xx",
            b"\xff\xff\0\0\0\0\xff\xff\xff\xff",
            b"\0\0\x7f\xff\xff\xff",
            b"\0\0\xff\xff\xff\xff\xff\xff\xff\xff",
            b"\0\0\0\0\0\x01\xff\xff\xff\xff\xff\xff",
            b"\0\x01\0\0\0\0\0\0\0\x09ab",
        ] {
            assert_eq!(EmbeddedSubscription::decode(bytes), None, "{bytes:?}");
        }
        assert_eq!(EmbeddedAssignment::decode(b"zz"), None);
    }

    #[test]
    fn a_subscription_has_no_more_topics_than_a_request_has_elements() {
        let count = u32::try_from(ELEMENTS_MAX + 1).unwrap().to_be_bytes();
        let bytes = [&[0, 0], &count[..], &vec![0; 2 * (ELEMENTS_MAX + 1) + 4]].concat();
        assert!(EmbeddedSubscription::decode(&bytes).is_none());
    }

    #[test]
    fn an_assignment_is_read_back() {
        let given = [("t", vec![0, 2]), ("u", vec![1])];
        let bytes = encode_assignment(1, given.into_iter());
        assert_eq!(
            bytes,
            &b"\0\x01\0\0\0\x02\0\x01t\0\0\0\x02\0\0\0\0\0\0\0\x02\0\x01u\0\0\0\x01\0\0\0\x01\xff\xff\xff\xff"[..]
        );
        let read = EmbeddedAssignment::decode(&bytes).unwrap().partitions;
        assert_eq!(read, [("t".to_owned(), vec![0, 2]), ("u".to_owned(), vec![1])]);
        assert_eq!(EmbeddedAssignment::decode(b""), Some(EmbeddedAssignment::default()));
    }

    fn topics(metadata: &[u8]) -> Option<Vec<Box<str>>> {
        let mut topics = BTreeSet::new();
        add_topics(metadata, &mut topics)?;
        Some(topics.into_iter().collect())
    }

    #[test]
    fn topics_stand_first_in_every_version() {
        let two = Some(vec!["a".into(), "bc".into()]);
        assert_eq!(topics(b"\0\0\0\0\0\x02\0\x01a\0\x02bc\xff\xff\xff\xff"), two);
        assert_eq!(topics(b"\0\x03\0\0\0\x02\0\x02bc\0\x01a and more"), two);
        assert_eq!(topics(b"\0\x01\0\0\0\0"), Some(vec![]));
    }

    #[test]
    fn no_more_topics_are_added_than_a_request_has_elements() {
        let count = u32::try_from(ELEMENTS_MAX + 1).unwrap().to_be_bytes();
        let metadata = [&[0, 0], &count[..], &vec![0; 2 * (ELEMENTS_MAX + 1)]].concat();
        assert_eq!(add_topics(&metadata, &mut BTreeSet::new()), None);
    }

    #[test]
    fn malformed_metadata_has_no_topics() {
        for metadata in [
            &b""[..],
            b"\0",
            b"\xff\xff\0\0\0\0",
            b"\0\0\xff\xff\xff\xff",
            b"\0\0\x7f\xff\xff\xff\0\x01a",
            b"\0\0\0\0\0\x01\0\x09short",
            b"\0\0\0\0\0\x01\0\x01\xff",
            b"\0\0\0\0\0\x01\xff\xff",
        ] {
            assert_eq!(topics(metadata), None, "{metadata:?}");
        }
    }
}
