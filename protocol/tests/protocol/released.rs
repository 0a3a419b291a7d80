//! The released types, which are copies of the product's.

use bytes::Bytes;
use kafka_protocol::messages::{MetadataResponse, RequestKind};
use sordini_protocol::{
    ApiKey, api,
    request::{self, Body, Header},
    response, versions,
};

#[test]
fn the_released_tables_have_each_row_whose_key_was_released() {
    let released = |key: &api::ApiKey| ApiKey::try_from(*key as i16).ok();
    let served =
        api::versions::SERVED.iter().filter_map(|(key, range)| Some((released(key)?, *range)));
    assert_eq!(versions::SERVED, Vec::from_iter(served));
    assert_eq!(versions::advertised().count(), versions::SERVED.len());
    for (copy, table) in [
        (versions::BETWEEN_BROKERS, api::versions::BETWEEN_BROKERS),
        (versions::OF_CONTROLLERS, api::versions::OF_CONTROLLERS),
        (versions::OF_CONTROLLERS_ALONE, api::versions::OF_CONTROLLERS_ALONE),
        (versions::PASSED_ON, api::versions::PASSED_ON),
    ] {
        assert_eq!(copy, Vec::from_iter(table.iter().filter_map(released)));
    }
}

#[test]
fn a_released_key_has_the_number_of_the_api_with_its_name() {
    let keys = Vec::from_iter((0..=i16::MAX).filter_map(|number| ApiKey::try_from(number).ok()));
    assert_eq!(keys.len(), 93);
    for key in keys {
        assert_eq!(api::ApiKey::from(key) as i16, key as i16, "{key:?}");
    }
}

#[test]
fn a_request_is_decoded_and_gets_its_response_with_the_released_types() {
    // This is Metadata v1 with the correlation id 7, from the client "me", for all topics.
    let frame = Bytes::from_static(b"\0\x03\0\x01\0\0\0\x07\0\x02me\xff\xff\xff\xff");
    let request = request::decode(frame).unwrap();
    let client_id = Some("me".into());
    assert_eq!(
        request.header,
        Header { api_key: ApiKey::Metadata, version: 1, correlation_id: 7, client_id }
    );
    assert!(matches!(request.body, Body::Codec(RequestKind::Metadata(_))));

    let frame = response::encode(&request.header, &MetadataResponse::default().into()).unwrap();
    assert_eq!(frame[..8], [0, 0, 0, 16, 0, 0, 0, 7]);
}
