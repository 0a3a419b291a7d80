//! sordini's own calls, as their senders see them. [`crate::own_calls`] declares a call, and `src/server/own_calls.rs` serves it.
//!
//! A node closes the connection on a key that it does not know, so a sender uses [`check_served`] first. The refusal for Apache Kafka has
//! another code than that for an older sordini: Apache Kafka has no deleted topics and no mirrors, but an older sordini may have both.

use std::{fmt::Display, ops::RangeInclusive, time::Duration};

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::ApiVersionsResponse;
use protocol::{
    api::ApiKey,
    error::{DecodeError, ErrorCode},
    message::Message,
    own_call::{CallRequest, CallResponse, VERSION},
    program::Program,
    schema::EncodeError,
};
use serde::{Serialize, de::DeserializeOwned};

use crate::{BrokerError, Client, Error, property::millis};

/// The fields of a call, with its API key and the type of its result.
pub trait OwnCall: Clone + Serialize + DeserializeOwned + Send + Sync {
    const KEY: ApiKey;
    type Response: Serialize + DeserializeOwned + Send;
}

/// Declares [`OwnCall`]s. Each struct has the name of its [`ApiKey`]. It has no `Debug`, because a call can hold a password.
#[macro_export]
macro_rules! own_calls {
    ($(
        $(#[$doc:meta])*
        pub struct $name:ident { $($(#[$field_doc:meta])* $vis:vis $field:ident: $type:ty),* $(,)? } -> $response:ty;
    )*) => {$(
        $(#[$doc])*
        #[derive(Clone, serde::Serialize, serde::Deserialize)]
        pub struct $name {
            $($(#[$field_doc])* $vis $field: $type,)*
        }

        impl $crate::own_call::OwnCall for $name {
            const KEY: protocol::api::ApiKey = protocol::api::ApiKey::$name;
            type Response = $response;
        }
    )*};
}

/// A call as a request that a connection can send.
#[derive(Clone)]
pub struct OwnRequest<C> {
    pub call: C,
    /// The time that the node may take. Calls between nodes leave it at 0, because their senders enforce the timeout.
    pub timeout_ms: i32,
}

impl<C> From<C> for OwnRequest<C> {
    fn from(call: C) -> Self {
        Self { call, timeout_ms: 0 }
    }
}

impl<C: OwnCall> Message for OwnRequest<C> {
    type Response = Result<C::Response, BrokerError>;

    fn key() -> ApiKey {
        C::KEY
    }

    fn versions() -> RangeInclusive<i16> {
        CallRequest::VERSIONS
    }

    fn encode_body(&self, out: &mut BytesMut, version: i16) -> Result<(), EncodeError> {
        let request = CallRequest { timeout_ms: self.timeout_ms, body: to_json(&self.call) };
        request.encode(version).map(|body| out.extend_from_slice(&body))
    }

    fn decode_response(body: Bytes, version: i16) -> Result<Self::Response, DecodeError> {
        let response = CallResponse::decode(body, version)?;
        if let Some(code) = ErrorCode::try_from_code(response.error_code) {
            let message =
                response.error_message.map(|it| String::from_utf8_lossy(&it).into_owned());
            return Ok(Err(BrokerError { code, message }));
        }
        Ok(serde_json::from_slice(&response.body).map_err(|err| {
            let why = format!("The response to {:?} cannot be read: {err}.", C::KEY);
            BrokerError::new(ErrorCode::UnknownServerError, why)
        }))
    }
}

impl Client {
    /// Sends a call to any broker.
    pub(crate) async fn call<C: OwnCall>(&mut self, call: &C) -> Result<C::Response, Error> {
        self.call_within(call, self.request_timeout(), Duration::ZERO).await
    }

    /// Like [`Self::call`]. The broker may take `timeout`, and the client waits `grace_period` longer for its response.
    pub(crate) async fn call_within<C: OwnCall>(
        &mut self,
        call: &C,
        timeout: Duration,
        grace_period: Duration,
    ) -> Result<C::Response, Error> {
        check_served(C::KEY, self.versions().await?, "The broker")?;
        let request = OwnRequest { call: call.clone(), timeout_ms: millis(timeout) };
        Ok(self.any_for(VERSION, &request, timeout.saturating_add(grace_period)).await??)
    }

    /// Sends a call to the broker with this id.
    pub(crate) async fn call_at<C: OwnCall>(
        &mut self,
        broker: i32,
        call: &C,
    ) -> Result<C::Response, Error> {
        let versions = self.peer(broker).await?.versions();
        check_served(C::KEY, versions, format_args!("Broker {broker}"))?;
        let request = OwnRequest { call: call.clone(), timeout_ms: self.timeout_ms() };
        Ok(self.at(broker, VERSION, &request).await??)
    }
}

/// Refuses a call whose key a node does not list in its `versions`. `node` names that node at the start of a sentence.
///
/// # Errors
/// UNSUPPORTED_VERSION if the node runs Apache Kafka, and INVALID_REQUEST if it runs an older sordini.
pub fn check_served(
    key: ApiKey,
    versions: &ApiVersionsResponse,
    node: impl Display,
) -> Result<(), BrokerError> {
    if versions.api_keys.iter().any(|it| it.api_key == key as i16) {
        return Ok(());
    }
    let (code, why) = match Program::of(versions) {
        // Only a node with a version counts as sordini, because Apache Kafka before 3.9 looks like a sordini without one.
        Program::Sordini { version, .. } if !version.is_empty() => (
            ErrorCode::InvalidRequest,
            "it runs an older version of sordini. Try again when all nodes are upgraded",
        ),
        _ => (ErrorCode::UnsupportedVersion, "it is Apache Kafka"),
    };
    Err(BrokerError::new(code, format!("{node} does not serve {key:?}: {why}.")))
}

/// Returns the response to a call. A successful `outcome` is the result as JSON.
pub fn response(outcome: Result<Bytes, BrokerError>) -> CallResponse {
    match outcome {
        Ok(body) => CallResponse { body, ..CallResponse::default() },
        Err(BrokerError { code, message }) => CallResponse {
            error_code: code.code(),
            error_message: message.map(Bytes::from),
            ..CallResponse::default()
        },
    }
}

/// Encodes a call or its result.
pub fn to_json(value: &impl Serialize) -> Bytes {
    // The keys of all maps in calls are strings or numbers, so this does not fail.
    serde_json::to_vec(value).unwrap_or_default().into()
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::api_versions_response::ApiVersion;

    use super::*;

    #[test]
    fn an_older_sordini_is_not_taken_for_apache_kafka() {
        let check = |versions: &ApiVersionsResponse| {
            let checked = check_served(ApiKey::UndeleteTopic, versions, "Broker 2");
            checked.map_err(|it| (it.code, it.to_string()))
        };
        let mut versions = ApiVersionsResponse::default();
        let why = "Broker 2 does not serve UndeleteTopic: it is Apache Kafka.";
        assert_eq!(check(&versions), Err((ErrorCode::UnsupportedVersion, why.to_owned())));

        protocol::program::tell(&mut versions, None);
        let why = "Broker 2 does not serve UndeleteTopic: it runs an older version of sordini. Try again when all nodes are upgraded.";
        assert_eq!(check(&versions), Err((ErrorCode::InvalidRequest, why.to_owned())));

        versions.api_keys.push(ApiVersion::default().with_api_key(ApiKey::UndeleteTopic as i16));
        assert_eq!(check(&versions), Ok(()));
    }
}
