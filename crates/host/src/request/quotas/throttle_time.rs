//! `ThrottleTimeMs`: the field that tells a client for how long its connection is muted.

use std::time::Duration;

use bytes::Bytes;
use protocol::api::ApiKey;

use super::Throttling;

/// Raises the throttle times of a response and of `throttling` to the longer of the two. A handler may have set the former.
pub fn raise(throttle_time_ms: &mut i32, mut throttling: Throttling) -> Throttling {
    throttling.throttle_time = longer(throttle_time_ms, throttling.throttle_time);
    throttling
}

/// Reads the throttle time (ms) from a remote controller's response to a request that creates or deletes partitions. Returns 0 for other
/// requests.
pub fn from_controller_response(key: ApiKey, version: i16, response: &Bytes) -> i32 {
    const SIZE_AND_CORRELATION_ID: usize = 8;
    if !matches!(key, ApiKey::CreateTopics | ApiKey::DeleteTopics | ApiKey::CreatePartitions) {
        return 0;
    }
    // The header ends with an empty list of tagged fields in newer versions. The field is the first of each of these bodies.
    let at = SIZE_AND_CORRELATION_ID + usize::from(1 <= key.response_header_version(version));
    let field = response.get(at..).and_then(|rest| rest.first_chunk());
    field.map_or(0, |bytes| i32::from_be_bytes(*bytes))
}

pub fn in_ms(throttle_time: Duration) -> i32 {
    i32::try_from(throttle_time.as_millis()).unwrap_or(i32::MAX)
}

fn longer(field_ms: &mut i32, throttle_time: Duration) -> Duration {
    *field_ms = (*field_ms).max(in_ms(throttle_time));
    throttle_time.max(Duration::from_millis(field_ms.unsigned_abs().into()))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::CreateTopicsResponse;
    use protocol::{request::RequestHeader, response};

    use super::*;

    #[test]
    fn the_longest_of_several_reasons_counts() {
        let of = Duration::from_millis;
        let mut field_ms = 500;
        assert_eq!((longer(&mut field_ms, of(20)), field_ms), (of(500), 500));
        assert_eq!((longer(&mut field_ms, of(700)), field_ms), (of(700), 700));
    }

    #[test]
    fn the_throttle_time_is_found_in_a_controllers_response() {
        for version in 2..=7 {
            let body = CreateTopicsResponse::default().with_throttle_time_ms(1234);
            let header = RequestHeader {
                api_key: ApiKey::CreateTopics,
                version,
                correlation_id: 7,
                client_id: None,
            };
            let bytes = response::to_frame(&header, &body.into()).expect("a response");
            let found = from_controller_response(ApiKey::CreateTopics, version, &bytes);
            assert_eq!(found, 1234, "v{version}");
        }
    }
}
