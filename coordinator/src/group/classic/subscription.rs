//! The subscribed topics in the metadata of a member of protocol type `consumer`.
//!
//! The broker reads this metadata for one reason: offsets of subscribed topics must neither expire nor be deleted.
//! Every version begins like the first, with a version and the topics.

use std::collections::BTreeSet;

use bytes::{Buf, Bytes};
use protocol::request::ELEMENTS_MAX;

/// Adds the topics in `metadata` to `topics`; `None` if it is something else.
pub(super) fn add_topics(metadata: &Bytes, topics: &mut BTreeSet<Box<str>>) -> Option<()> {
    let mut rest = &**metadata;
    let version = rest.try_get_i16().ok()?;
    if version < 0 {
        return None;
    }
    // To the request this is one field of bytes, so its limit on elements has not seen them.
    let count = usize::try_from(rest.try_get_i32().ok()?).ok();
    let count = count.filter(|count| *count <= ELEMENTS_MAX)?;
    for _ in 0..count {
        let size = usize::try_from(rest.try_get_i16().ok()?).ok()?;
        let (name, after) = rest.split_at_checked(size)?;
        topics.insert(std::str::from_utf8(name).ok()?.into());
        rest = after;
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topics(metadata: &'static [u8]) -> Option<Vec<Box<str>>> {
        let mut topics = BTreeSet::new();
        add_topics(&Bytes::from_static(metadata), &mut topics)?;
        Some(topics.into_iter().collect())
    }

    #[test]
    fn topics_stand_first_in_every_version() {
        let two = Some(vec!["a".into(), "bc".into()]);
        assert_eq!(
            topics(b"\0\0\0\0\0\x02\0\x01a\0\x02bc\xff\xff\xff\xff"),
            two
        );
        assert_eq!(topics(b"\0\x03\0\0\0\x02\0\x02bc\0\x01a and more"), two);
        assert_eq!(topics(b"\0\x01\0\0\0\0"), Some(vec![]));
    }

    #[test]
    fn a_subscription_has_no_more_topics_than_a_request_has_elements() {
        let count = u32::try_from(ELEMENTS_MAX + 1).unwrap().to_be_bytes();
        let metadata = [&[0, 0], &count[..], &vec![0; 2 * (ELEMENTS_MAX + 1)]].concat();
        assert_eq!(add_topics(&metadata.into(), &mut BTreeSet::new()), None);
    }

    #[test]
    fn a_malformed_subscription_decodes_to_none() {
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
