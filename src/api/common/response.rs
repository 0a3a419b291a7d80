//! The trait that the server needs of a response. A handler's file implements it with `impl_response!`.
//!
//! The trait gives a response its encoding, its throttle time and its error codes for metrics. The dispatch table therefore needs only
//! one line for each request.

use std::sync::Arc;

use activity::refusals::fields::{ErrorFields, NamedResource};
use host::request::quotas::{QuotaUsage, Throttling};
use kafka_protocol::messages::ResponseKind;
use protocol::{
    error::ErrorCode, request::RequestHeader, response::EncodedResponse, schema::EncodeError,
};
use storage::log::LogSlice;

/// The return value of a handler.
pub(crate) trait Response: ErrorFields {
    /// Calls `each` with every error code that the request metrics count, 0 for a success.
    fn error_codes(&self, each: &mut dyn FnMut(i16));

    /// Charges the request to its client's quotas, and sets the throttle time. `None` if the request is exempt.
    fn throttle(&mut self, header: &RequestHeader, usage: &Arc<QuotaUsage>) -> Option<Throttling>;

    /// Encodes the response. Fails if it has a value that the version cannot carry, or more than 2 GiB.
    fn into_frame(self, header: &RequestHeader) -> Result<Frame, EncodeError>
    where
        Self: Sized;
}

/// An encoded response, and the slices that fill its holes.
pub(crate) type Frame = (EncodedResponse, Vec<LogSlice>);

/// Implements [`Response`]: `impl_response!(DeleteRecordsResponse, quota: throttled, errors: [topics.partitions.error_code]);`
///
/// - `quota`: `throttled` charges the request quota and sets `throttle_time_ms`. `produced` charges the producer byte rate too.
///   `muted` charges the request quota, so the connection is muted, but sets no field. `exempt` charges nothing.
/// - `errors`: the argument of `error_codes!`.
/// - `own_schema` follows if `protocol` defines the type, and not `kafka_protocol`.
macro_rules! impl_response {
    ($type:ty, quota: $quota:ident, errors: $errors:tt $(, $own_schema:ident)?) => {
        #[allow(unused_variables, reason = "some responses are neither counted nor charged")]
        impl $crate::api::common::response::Response for $type {
            fn error_codes(&self, each: &mut dyn FnMut(i16)) {
                error_codes!(self, each, $errors);
            }

            fn throttle(
                &mut self,
                _: &protocol::request::RequestHeader,
                usage: &std::sync::Arc<::host::request::quotas::QuotaUsage>,
            ) -> Option<::host::request::quotas::Throttling> {
                impl_response!(@$quota self, usage)
            }

            fn into_frame(
                self,
                header: &protocol::request::RequestHeader,
            ) -> Result<$crate::api::common::response::Frame, protocol::schema::EncodeError> {
                impl_response!(@encode self, header $(, $own_schema)?).map(|encoded| (encoded, Vec::new()))
            }
        }
    };
    (@throttled $body:ident, $usage:ident) => { impl_response!(@raise $body, $usage.charge_request()) };
    (@produced $body:ident, $usage:ident) => { impl_response!(@raise $body, $usage.charge_produce(true)) };
    (@muted $body:ident, $usage:ident) => { Some($usage.charge_request()) };
    (@exempt $body:ident, $usage:ident) => { None };
    (@raise $body:ident, $throttling:expr) => {
        Some(::host::request::quotas::throttle_time::raise(&mut $body.throttle_time_ms, $throttling))
    };
    // Through `ResponseKind`, whose encoders are compiled once, in their own crate and optimized for size.
    (@encode $body:ident, $header:ident) => {
        protocol::response::to_frame($header, &$body.into()).map(|head| protocol::response::EncodedResponse { head, holes: Vec::new() })
    };
    (@encode $body:ident, $header:ident, own_schema) => { $body.to_frame($header) };
}

/// Gives a response, or a part of one, the code of a `request::Error` and its message, or else Kafka's default one.
macro_rules! with_error {
    ($body:expr, $err:expr) => {{
        let err = &$err;
        let message = err.message_or_default().map(Into::into);
        $body.with_error_code(err.code().code()).with_error_message(message)
    }};
}

/// Calls `$each` with error codes of `$body`. The last argument is one of:
///
/// - paths to the codes, in which all fields but the last are lists: `[error_code, topics.partitions.error_code]`;
/// - `success`, for one 0 whatever the response holds;
/// - the name of a function like [`Response::error_codes`].
macro_rules! error_codes {
    ($body:ident, $each:ident, [$($($field:ident).+),*]) => { $(error_codes!(@path $body, $each, $($field).+);)* };
    ($body:ident, $each:ident, success) => { $each(0) };
    ($body:ident, $each:ident, $function:ident) => { $function($body, $each) };
    (@path $body:ident, $each:ident, $code:ident) => { $each($body.$code) };
    (@path $body:ident, $each:ident, $list:ident.$($rest:ident).+) => {
        for item in &$body.$list {
            error_codes!(@path item, $each, $($rest).+);
        }
    };
}

pub(crate) use error_codes;

/// The refusal of a request that only nodes may send to a controller. A bare `ResponseKind` is no [`Response`], so that no
/// handler can evade quotas and metrics by returning one.
pub(crate) struct NodesOnly(pub(crate) ResponseKind);

impl From<NodesOnly> for ResponseKind {
    fn from(refusal: NodesOnly) -> Self {
        refusal.0
    }
}

impl ErrorFields for NodesOnly {
    fn each_error<'a>(&'a self, each: &mut dyn FnMut(ErrorCode, NamedResource<'a>)) {
        self.0.each_error(each);
    }
}

impl_response!(NodesOnly, quota: exempt, errors: []);

impl_response!(protocol::own_call::CallResponse, quota: throttled, errors: [error_code], own_schema);

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::{
        FindCoordinatorResponse, HeartbeatResponse, LeaveGroupResponse, ListOffsetsResponse,
        find_coordinator_response::Coordinator,
        leave_group_response::MemberResponse,
        list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse},
    };

    use super::*;

    #[test]
    fn every_part_of_a_response_has_its_code() {
        let part = |code| ListOffsetsPartitionResponse::default().with_error_code(code);
        let topic = |codes: &[i16]| {
            ListOffsetsTopicResponse::default()
                .with_partitions(codes.iter().map(|code| part(*code)).collect())
        };
        let response =
            ListOffsetsResponse::default().with_topics(vec![topic(&[0, 3]), topic(&[6])]);
        assert_eq!(codes(&response), [0, 3, 6]);
    }

    #[test]
    fn a_rebalance_can_be_seen_in_the_codes_of_its_group() {
        let heartbeat = HeartbeatResponse::default().with_error_code(27);
        assert_eq!(codes(&heartbeat), [27]);
        let left = MemberResponse::default().with_error_code(25);
        let leave = LeaveGroupResponse::default().with_members(vec![left]);
        assert_eq!(codes(&leave), [0, 25]);
        let one = FindCoordinatorResponse::default().with_error_code(15);
        assert_eq!(codes(&one), [15]);
        let each = Coordinator::default().with_error_code(16);
        let several = one.with_coordinators(vec![each]);
        assert_eq!(codes(&several), [16]);
    }

    fn codes(response: &dyn Response) -> Vec<i16> {
        let mut codes = Vec::new();
        response.error_codes(&mut |code| codes.push(code));
        codes
    }
}
