//! A SASL session, which can expire, and which a client can renew by re-authenticating on the same connection (KIP-368).
//!
//! - A client that was given a session lifetime repeats SaslHandshake and SaslAuthenticate between its other requests. Its principal and
//!   its mechanism must not change.
//! - After the session has expired, the first request that is no part of a re-authentication closes the connection without a response. The
//!   expiry does not close an idle connection.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use config::{Sasl, Users};
use kafka_protocol::messages::{RequestKind, ResponseKind};
use protocol::{error::ErrorCode, request::RequestBody};
use security::sasl::{AuthenticationRefusal, SaslMechanism};

use super::{
    AuthenticatedUser, ExchangeOutcome, SaslExchange, authenticate_response, handshake_response,
};
use crate::broker::accounts::{Accounts, RequiredAccount};

/// The shortest time between the starts of two re-authentications, as in Apache Kafka. An earlier SaslHandshake gets ILLEGAL_SASL_STATE.
/// The first re-authentication may start at any time.
const REAUTHENTICATION_INTERVAL_MIN: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(in crate::server) struct SaslSession {
    sasl: Arc<Sasl>,
    user: AuthenticatedUser,
    /// The time at which the last re-authentication began.
    reauthenticated_at: Option<Instant>,
    exchange: SaslExchange,
}

/// The action that a connection with a SASL session takes for a request.
#[derive(Debug)]
pub(in crate::server) enum AuthenticationStep {
    /// The request is served as usual.
    Serve,
    /// The request is a step of a re-authentication, and gets this response.
    Respond(ResponseKind),
    /// The re-authentication has failed. The connection sends this response, and is then closed for this reason.
    Refused(ResponseKind, String),
    /// The connection is closed without a response, for this reason.
    Close(String),
    /// The session has expired, so the connection is closed.
    Expired,
}

impl SaslSession {
    pub(in crate::server) fn new(sasl: Arc<Sasl>, user: AuthenticatedUser) -> Self {
        Self { sasl, user, reauthenticated_at: None, exchange: SaslExchange::Handshake }
    }

    pub(in crate::server) fn uses_delegation_token(&self) -> bool {
        self.user.token_id.is_some()
    }

    /// Returns the source of users against which the client has authenticated.
    pub(in crate::server) fn users(&self) -> Option<&Users> {
        self.sasl.mechanisms.get(&self.user.mechanism).map(|offer| &offer.users)
    }

    /// Returns the client's account, if it is one in the metadata.
    pub(in crate::server) fn account(&self) -> Option<RequiredAccount> {
        match (&self.user.token_id, self.user.mechanism) {
            (Some(id), _) => Some(RequiredAccount::Token(id.clone())),
            (None, SaslMechanism::Scram(_)) => {
                Some(RequiredAccount::Scram(self.user.principal.clone()))
            }
            _ => None,
        }
    }

    /// Returns the end of the session, in milliseconds since the epoch. `None` if the session lasts as long as the connection.
    pub(in crate::server) fn session_end_ms(&self) -> Option<i64> {
        self.user.session_end_ms
    }

    /// Returns the delay of the response to a refused client (`connection.failed.authentication.delay.ms`).
    pub(in crate::server) fn refusal_delay(&self) -> Duration {
        self.sasl.refusal_delay
    }

    /// Checks a request against the session, and advances a re-authentication if the request belongs to one.
    pub(in crate::server) fn check_request(
        &mut self,
        request: &RequestBody,
        accounts: Accounts<'_>,
        now: Instant,
        now_ms: i64,
    ) -> AuthenticationStep {
        let Some(session_end_ms) = self.user.session_end_ms else {
            return AuthenticationStep::Serve;
        };
        match request {
            RequestBody::Codec(RequestKind::SaslHandshake(req))
                if self.reauthenticated_at.is_none_or(|started_at| {
                    REAUTHENTICATION_INTERVAL_MIN <= now.duration_since(started_at)
                }) =>
            {
                self.reauthenticated_at = Some(now);
                if self.exchange.choose_mechanism(&req.mechanism, &self.sasl).is_err() {
                    let code = Some(ErrorCode::UnsupportedSaslMechanism);
                    let response = handshake_response(code, Some(&self.sasl));
                    let reason =
                        "the listener does not offer the mechanism of the re-authentication";
                    return AuthenticationStep::Refused(response.into(), reason.to_owned());
                }
                AuthenticationStep::Respond(handshake_response(None, Some(&self.sasl)).into())
            }
            RequestBody::Codec(RequestKind::SaslAuthenticate(req)) => {
                let outcome = self.exchange.evaluate(&req.auth_bytes, &self.sasl, accounts, now_ms);
                // No handshake came first. The ordinary handler responds, as it does in a session that never expires.
                let Some(outcome) = outcome else {
                    return AuthenticationStep::Serve;
                };
                let (response, result) =
                    match authenticate_response(self.check_reauthentication(outcome), now_ms) {
                        Ok(built) => built,
                        Err((_, reason)) => return AuthenticationStep::Close(reason),
                    };
                match result {
                    None => AuthenticationStep::Respond(response.into()),
                    Some(Ok(user)) => {
                        self.user = user;
                        AuthenticationStep::Respond(response.into())
                    }
                    Some(Err((_, reason))) => AuthenticationStep::Refused(response.into(), reason),
                }
            }
            _ if session_end_ms <= now_ms => AuthenticationStep::Expired,
            _ => AuthenticationStep::Serve,
        }
    }

    /// Applies the rules of a re-authentication: the principal and the mechanism must not change, and a refusal has a text of its own.
    fn check_reauthentication(&self, outcome: ExchangeOutcome) -> ExchangeOutcome {
        match outcome {
            ExchangeOutcome::Authenticated(user, _)
                if (&user.principal, user.mechanism)
                    != (&self.user.principal, self.user.mechanism) =>
            {
                let client_message = format!(
                    "Cannot change principals during re-authentication from {} to {}",
                    self.user.principal, user.principal
                );
                ExchangeOutcome::Refused(
                    user.mechanism,
                    AuthenticationRefusal::telling(&client_message),
                )
            }
            ExchangeOutcome::Refused(
                mechanism,
                AuthenticationRefusal { client_message: None, reason },
            ) => {
                let client_message = Some(format!(
                    "Authentication failed during re-authentication due to invalid credentials with SASL mechanism {mechanism}"
                ));
                ExchangeOutcome::Refused(
                    mechanism,
                    AuthenticationRefusal { client_message, reason },
                )
            }
            other => other,
        }
    }
}

#[cfg(test)]
mod tests {
    use config::Config;
    use kafka_protocol::messages::{
        MetadataRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
    };

    use super::*;

    const NOW: i64 = 1_700_000_000_000;

    /// Alice's session by PLAIN, which expires after ten seconds.
    struct SessionFixture {
        session: SaslSession,
        started_at: Instant,
    }

    impl SessionFixture {
        fn new() -> Self {
            let config = Config::single_node(&[
                ("listeners", "SASL_PLAINTEXT://:9092"),
                ("sasl.enabled.mechanisms", "PLAIN"),
                ("connections.max.reauth.ms", "10000"),
                (
                    "listener.name.sasl_plaintext.plain.sasl.jaas.config",
                    "org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"a\" user_bob=\"b\";",
                ),
            ]);
            let sasl = Arc::clone(&config.expect("a configuration").sasl["SASL_PLAINTEXT"]);
            let mut exchange = SaslExchange::Handshake;
            exchange.choose_mechanism("PLAIN", &sasl).expect("it is offered");
            let outcome = exchange.evaluate(b"\0alice\0a", &sasl, Accounts::Own(None), NOW);
            let Some(ExchangeOutcome::Authenticated(user, _)) = outcome else {
                panic!("{outcome:?}");
            };
            assert_eq!(
                (user.mechanism, user.session_end_ms),
                (SaslMechanism::Plain, Some(NOW + 10_000))
            );
            let started_at = Instant::now();
            Self { session: SaslSession::new(sasl, user), started_at }
        }

        fn check_request(&mut self, after_ms: u64, request: impl Into<RequestKind>) -> String {
            let now = self.started_at + Duration::from_millis(after_ms);
            let now_ms = NOW + i64::try_from(after_ms).expect("soon");
            let body = RequestBody::Codec(request.into());
            match self.session.check_request(&body, Accounts::Own(None), now, now_ms) {
                AuthenticationStep::Serve => "served".to_owned(),
                AuthenticationStep::Expired => "ended".to_owned(),
                AuthenticationStep::Respond(ResponseKind::SaslAuthenticate(it)) => {
                    format!("lasts {}", it.session_lifetime_ms)
                }
                AuthenticationStep::Respond(_) => "go on".to_owned(),
                AuthenticationStep::Refused(ResponseKind::SaslAuthenticate(it), _) => {
                    format!("refused {}", it.error_code)
                }
                AuthenticationStep::Refused(ResponseKind::SaslHandshake(it), _) => {
                    format!("refused {}", it.error_code)
                }
                other => panic!("{other:?}"),
            }
        }
    }

    fn handshake() -> SaslHandshakeRequest {
        SaslHandshakeRequest::default().with_mechanism("PLAIN".into())
    }

    fn password(text: &'static [u8]) -> SaslAuthenticateRequest {
        SaslAuthenticateRequest::default().with_auth_bytes(text.into())
    }

    #[test]
    fn an_expired_session_serves_again_only_after_a_reauthentication() {
        let mut fixture = SessionFixture::new();
        assert_eq!(fixture.check_request(9_999, MetadataRequest::default()), "served");
        assert_eq!(fixture.check_request(10_000, MetadataRequest::default()), "ended");
        assert_eq!(fixture.check_request(10_000, handshake()), "go on");
        assert_eq!(fixture.check_request(10_001, password(b"\0alice\0a")), "lasts 10000");
        assert_eq!(fixture.check_request(20_000, MetadataRequest::default()), "served");
        assert_eq!(fixture.check_request(20_001, MetadataRequest::default()), "ended");
    }

    /// A token can be about to expire when a client connects with it.
    #[test]
    fn the_first_reauthentication_may_come_at_once_and_the_next_a_second_later() {
        let mut fixture = SessionFixture::new();
        assert_eq!(fixture.check_request(1, handshake()), "go on");
        assert_eq!(fixture.check_request(900, password(b"\0alice\0a")), "lasts 10000");
        // The ordinary handler responds with ILLEGAL_SASL_STATE, as in a session that never expires.
        assert_eq!(fixture.check_request(1000, handshake()), "served");
        assert_eq!(fixture.check_request(1000, MetadataRequest::default()), "served");
        assert_eq!(fixture.check_request(1001, handshake()), "go on");
    }

    #[test]
    fn a_client_is_told_that_its_reauthentication_was_refused() {
        let refusal = AuthenticationRefusal::silently("a wrong password");
        let outcome = ExchangeOutcome::Refused(
            SaslMechanism::Scram(security::sasl::scram::ScramHash::Sha256),
            refusal,
        );
        let ExchangeOutcome::Refused(mechanism, refusal) =
            SessionFixture::new().session.check_reauthentication(outcome)
        else {
            panic!("not refused");
        };
        assert_eq!(
            refusal.message(mechanism),
            "Authentication failed during re-authentication due to invalid credentials with SASL mechanism SCRAM-SHA-256"
        );
        assert_eq!(refusal.reason, "a wrong password");
    }

    #[test]
    fn a_reauthentication_needs_the_same_user_and_the_right_password() {
        for message in [b"\0bob\0b", b"\0alice\0b" as &[u8]] {
            let mut fixture = SessionFixture::new();
            assert_eq!(fixture.check_request(1000, handshake()), "go on");
            assert_eq!(fixture.check_request(1000, password(message)), "refused 58");
        }
        assert_eq!(SessionFixture::new().check_request(1000, password(b"\0alice\0a")), "served");
    }
}
