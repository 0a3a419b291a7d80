use super::*;

type Header<'a> = (&'a [u8], Option<&'a [u8]>);

const HEADER: &[u8] = b"__value_schema_id";
const GUID: &[u8] = b"\x010123456789abcdef";

/// The id, the indexes and the payload of a value, or the reason for its refusal.
fn read(format: SchemaType, data: &[u8], headers: &[Header<'_>]) -> String {
    let read =
        FramedPayload::parse(RecordPart::Value, data, headers.iter().copied()).and_then(|framed| {
            let (indexes, payload) = framed.split(format)?;
            Ok(format!("{} {:?} {}", framed.id, &*indexes, payload.escape_ascii()))
        });
    read.unwrap_or_else(|invalid| invalid.to_string())
}

#[test]
fn the_last_header_takes_precedence_over_the_prefix() {
    let by_guid = "30313233-3435-3637-3839-616263646566 [] abc";
    let prefixed = b"\0\0\0\x01\x02abc";
    let cases: [(&[u8], &[Header<'_>], &str); 7] = [
        (prefixed, &[], "258 [] abc"),
        (b"\x010123456789abcdefabc", &[], by_guid),
        (b"abc", &[(HEADER, Some(GUID)), (b"other", None)], by_guid),
        (b"abc", &[(HEADER, Some(GUID)), (HEADER, Some(b"\0\0\0\0\x07"))], "7 [] abc"),
        (prefixed, &[(HEADER, Some(b"\0\0\0\0\x07"))], r"7 [] \x00\x00\x00\x01\x02abc"),
        (prefixed, &[(HEADER, Some(GUID)), (HEADER, None)], "258 [] abc"),
        (prefixed, &[(b"__key_schema_id", Some(GUID))], "258 [] abc"),
    ];
    for (data, headers, expected) in cases {
        assert_eq!(read(SchemaType::Avro, data, headers), expected);
    }
}

#[test]
fn a_missing_id_is_explained() {
    let cases: [(&[u8], &[Header<'_>], &str); 5] = [
        (b"", &[], "no schema id: too short, with a size of 0"),
        (b"\0\0\0\0", &[], "no schema id: too short, with a size of 4"),
        (&GUID[..16], &[], "no schema id: too short, with a size of 16"),
        (br#"{"a":1}"#, &[], "no schema id: unknown magic byte 0x7b"),
        (
            b"\0\0\0\0\x01",
            &[(HEADER, Some(b"1"))],
            "no schema id in the header __value_schema_id: unknown magic byte 0x31",
        ),
    ];
    for (data, headers, expected) in cases {
        assert_eq!(read(SchemaType::Json, data, headers), expected);
    }
}

#[test]
fn indexes_are_written_and_read_as_confluent_does() {
    let deepest = [&[64][..], &[2; 32]].concat();
    let cases: [(&[u32], &[u8]); 5] = [
        (&[0], &[0]),
        (&[1], &[2, 2]),
        (&[1, 0], &[4, 2, 0]),
        (&[64], &[2, 0x80, 1]),
        (&[1; 32], &deepest),
    ];
    assert_eq!(prefix(7, &[]), [0, 0, 0, 0, 7]);
    for (indexes, bytes) in cases {
        let prefix = prefix(7, indexes);
        assert_eq!(&prefix[5..], bytes);
        let expected = format!("7 {indexes:?} abc");
        let data = [&prefix[..], b"abc"].concat();
        assert_eq!(read(SchemaType::Protobuf, &data, &[]), expected);
        assert_eq!(read(SchemaType::Protobuf, b"abc", &[(HEADER, Some(&prefix))]), expected);
    }
}

#[test]
fn malformed_indexes_are_refused() {
    let too_deep = [&[66][..], &[2; 33]].concat();
    let huge_count = [0xfe, 0xff, 0xff, 0xff, 0x0f];
    let cases: [&[u8]; 7] = [&[], &[1], &[2, 1], &[4, 2], &[0x80; 11], &huge_count, &too_deep];
    for indexes in cases {
        let data = [&[0, 0, 0, 0, 7], indexes].concat();
        let read = read(SchemaType::Protobuf, &data, &[]);
        assert!(read.ends_with("are malformed"), "{indexes:?}: {read}");
    }
}
