//! The principal of a forwarded request, as its Envelope carries it: `DefaultPrincipalData`, version 0.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::{
    messages::DefaultPrincipalData,
    protocol::{Decodable, Encodable, StrBytes},
};

const VERSION: i16 = 0;

/// Encodes a principal's type and name, such as `User` and `alice`.
pub fn encode(kind: &str, name: &str) -> Bytes {
    let principal = DefaultPrincipalData::default()
        .with_type(kind.to_owned().into())
        .with_name(name.to_owned().into());
    let mut bytes = BytesMut::new();
    bytes.put_i16(VERSION);
    // Writing to memory does not fail, and the name fits because it has arrived in a message itself.
    let _ = principal.encode(&mut bytes, VERSION);
    bytes.freeze()
}

/// Returns the type and the name, or `None` if the bytes are of another version or are no principal.
pub fn decode(bytes: &Bytes) -> Option<(StrBytes, StrBytes)> {
    let mut bytes = bytes.clone();
    if bytes.try_get_i16().ok()? != VERSION {
        return None;
    }
    let principal = DefaultPrincipalData::decode(&mut bytes, VERSION).ok()?;
    Some((principal._type, principal.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_is_what_apache_kafka_sends() {
        let sent = encode("User", "ANONYMOUS");
        assert_eq!(&*sent, b"\0\0\x05User\x0aANONYMOUS\0\0");
        assert_eq!(decode(&sent), Some(("User".into(), "ANONYMOUS".into())));
        assert_eq!(
            decode(&Bytes::from_static(b"\0\x01\x05User\x02a\0\0")),
            None,
            "another version"
        );
        assert_eq!(decode(&Bytes::from_static(b"\0\0\x05Use")), None, "torn");
    }
}
