//! A login that may end, and be made again on the same connection (KIP-368).
//!
//! - A client that is told of an end repeats handshake and login between its other requests. It must stay who it is.
//! - After the end, the first request that is no part of a new login closes the connection without an answer. Nothing happens to
//!   a silent connection.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use config::Sasl;
use kafka_protocol::messages::{RequestKind, ResponseKind};
use protocol::{error::ErrorCode, request::Body};
use security::sasl::Refused;

use super::{Exchange, Login, Outcome, authenticate_answer, handshake_answer};
use crate::broker::accounts::Accounts;

/// Sooner than this after the last one, a new login does not begin, as in Apache Kafka. The first may begin at once.
const BETWEEN_LOGINS: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(in crate::server) struct Session {
    sasl: Arc<Sasl>,
    login: Login,
    /// When the last new login began.
    renewed: Option<Instant>,
    exchange: Exchange,
}

/// What a request on a connection with a login is.
#[derive(Debug)]
pub(in crate::server) enum Met {
    /// To be served.
    Request,
    /// Part of a new login, with its answer.
    Login(ResponseKind),
    /// The answer, after which the connection is to be closed for this reason.
    Refused(ResponseKind, String),
    /// The connection is to be closed without an answer, for this reason.
    Closed(String),
    /// The login has ended.
    Ended,
}

impl Session {
    pub(in crate::server) fn new(sasl: Arc<Sasl>, login: Login) -> Self {
        Self { sasl, login, renewed: None, exchange: Exchange::Handshake }
    }

    pub(in crate::server) fn is_by_token(&self) -> bool {
        self.login.by_token
    }

    /// When the session ends, in milliseconds since the epoch. `None`: with the connection.
    pub(in crate::server) fn ends_at(&self) -> Option<i64> {
        self.login.ends_at
    }

    /// How long a refused client waits for its answer.
    pub(in crate::server) fn refusal_delay(&self) -> Duration {
        self.sasl.refusal_delay
    }

    pub(in crate::server) fn meet(
        &mut self,
        request: &Body,
        accounts: Accounts<'_>,
        now: Instant,
        now_ms: i64,
    ) -> Met {
        let Some(ends_at) = self.login.ends_at else {
            return Met::Request;
        };
        match request {
            Body::Codec(RequestKind::SaslHandshake(asked))
                if self.renewed.is_none_or(|began| BETWEEN_LOGINS <= now.duration_since(began)) =>
            {
                self.renewed = Some(now);
                if self.exchange.choose(&asked.mechanism, &self.sasl).is_err() {
                    let code = Some(ErrorCode::UnsupportedSaslMechanism);
                    let answer = handshake_answer(code, Some(&self.sasl));
                    let why = "the listener does not offer the mechanism of a new login";
                    return Met::Refused(answer.into(), why.to_owned());
                }
                Met::Login(handshake_answer(None, Some(&self.sasl)).into())
            }
            Body::Codec(RequestKind::SaslAuthenticate(asked)) => {
                let taken = self.exchange.take(&asked.auth_bytes, &self.sasl, accounts, now_ms);
                // It is answered as on a connection without an end.
                let Some(outcome) = taken else {
                    return Met::Request;
                };
                let answered = authenticate_answer(self.repeated(outcome), now_ms);
                let (answer, ended) = match answered {
                    Ok(answered) => answered,
                    Err((_, reason)) => return Met::Closed(reason),
                };
                match ended {
                    None => Met::Login(answer.into()),
                    Some(Ok(login)) => {
                        self.login = login;
                        Met::Login(answer.into())
                    }
                    Some(Err((_, reason))) => Met::Refused(answer.into(), reason),
                }
            }
            _ if ends_at <= now_ms => Met::Ended,
            _ => Met::Request,
        }
    }

    /// What is different if the login is not the first.
    fn repeated(&self, outcome: Outcome) -> Outcome {
        match outcome {
            Outcome::Done(login, _)
                if (&login.principal, login.mechanism)
                    != (&self.login.principal, self.login.mechanism) =>
            {
                let told = format!(
                    "Cannot change principals during re-authentication from {} to {}",
                    self.login.principal, login.principal
                );
                Outcome::Refused(login.mechanism, Refused::telling(&told))
            }
            Outcome::Refused(mechanism, Refused { told: None, reason }) => {
                let told = Some(format!(
                    "Authentication failed during re-authentication due to invalid credentials with SASL mechanism {mechanism}"
                ));
                Outcome::Refused(mechanism, Refused { told, reason })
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
    use security::sasl::Mechanism;

    use super::*;

    const NOW: i64 = 1_700_000_000_000;

    /// Alice's login by PLAIN, which ends after ten seconds.
    struct Case {
        session: Session,
        began: Instant,
    }

    impl Case {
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
            let mut exchange = Exchange::Handshake;
            exchange.choose("PLAIN", &sasl).expect("it is offered");
            let outcome = exchange.take(b"\0alice\0a", &sasl, Accounts::Own(None), NOW);
            let Some(Outcome::Done(login, _)) = outcome else {
                panic!("{outcome:?}");
            };
            assert_eq!((login.mechanism, login.ends_at), (Mechanism::Plain, Some(NOW + 10_000)));
            let began = Instant::now();
            Self { session: Session::new(sasl, login), began }
        }

        fn meet(&mut self, after_ms: u64, request: impl Into<RequestKind>) -> String {
            let now = self.began + Duration::from_millis(after_ms);
            let now_ms = NOW + i64::try_from(after_ms).expect("soon");
            let body = Body::Codec(request.into());
            match self.session.meet(&body, Accounts::Own(None), now, now_ms) {
                Met::Request => "served".to_owned(),
                Met::Ended => "ended".to_owned(),
                Met::Login(ResponseKind::SaslAuthenticate(it)) => {
                    format!("lasts {}", it.session_lifetime_ms)
                }
                Met::Login(_) => "go on".to_owned(),
                Met::Refused(ResponseKind::SaslAuthenticate(it), _) => {
                    format!("refused {}", it.error_code)
                }
                Met::Refused(ResponseKind::SaslHandshake(it), _) => {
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
    fn a_client_that_logs_in_again_goes_on_and_another_one_is_closed_at_the_end() {
        let mut case = Case::new();
        assert_eq!(case.meet(9_999, MetadataRequest::default()), "served");
        assert_eq!(case.meet(10_000, MetadataRequest::default()), "ended");
        assert_eq!(case.meet(10_000, handshake()), "go on");
        assert_eq!(case.meet(10_001, password(b"\0alice\0a")), "lasts 10000");
        assert_eq!(case.meet(20_000, MetadataRequest::default()), "served");
        assert_eq!(case.meet(20_001, MetadataRequest::default()), "ended");
    }

    /// A token can be close to its end when a client connects with it.
    #[test]
    fn the_first_new_login_may_come_at_once_and_the_next_a_second_later() {
        let mut case = Case::new();
        assert_eq!(case.meet(1, handshake()), "go on");
        assert_eq!(case.meet(900, password(b"\0alice\0a")), "lasts 10000");
        // The broker answers it as on a connection without an end: ILLEGAL_SASL_STATE.
        assert_eq!(case.meet(1000, handshake()), "served");
        assert_eq!(case.meet(1000, MetadataRequest::default()), "served");
        assert_eq!(case.meet(1001, handshake()), "go on");
    }

    #[test]
    fn a_client_is_told_that_its_new_login_was_refused() {
        let refused = Refused::silently("a wrong password");
        let outcome =
            Outcome::Refused(Mechanism::Scram(security::sasl::scram::Hash::Sha256), refused);
        let Outcome::Refused(mechanism, refused) = Case::new().session.repeated(outcome) else {
            panic!("not refused");
        };
        assert_eq!(
            refused.message(mechanism),
            "Authentication failed during re-authentication due to invalid credentials with SASL mechanism SCRAM-SHA-256"
        );
        assert_eq!(refused.reason, "a wrong password");
    }

    #[test]
    fn a_new_login_is_neither_somebody_elses_nor_wrong() {
        for message in [b"\0bob\0b", b"\0alice\0b" as &[u8]] {
            let mut case = Case::new();
            assert_eq!(case.meet(1000, handshake()), "go on");
            assert_eq!(case.meet(1000, password(message)), "refused 58");
        }
        assert_eq!(Case::new().meet(1000, password(b"\0alice\0a")), "served");
    }
}
