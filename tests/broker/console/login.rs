//! Logging in with a Kafka account.

use security::sasl::oauthbearer::unsecured_token;

use super::until_shown;
use crate::{
    common::{
        TestBroker,
        http::{CONSOLE, Http},
    },
    registry::{
        cluster::until,
        security::{SASL, set_password},
    },
};

fn start(properties: &[(&str, &str)]) -> TestBroker {
    TestBroker::start_with(&[&SASL[..], &[CONSOLE], properties].concat())
}

/// A client with the session's cookie, if the form is accepted.
pub(super) fn log_in(broker: &TestBroker, form: &str) -> Option<Http> {
    let response = broker.console().call("POST", "/login", form);
    let (cookie, _) = response.header("Set-Cookie")?.split_once(';')?;
    Some(broker.console().with("Cookie", cookie))
}

#[test]
fn a_page_needs_a_login_and_is_shown_after_it() {
    let broker = start(&[]);
    let refused = broker.console().get("/topic?name=a");
    let login = "/login?next=%2Ftopic%3Fname%3Da";
    assert_eq!((refused.status, refused.header("Location")), (303, Some(login)));
    assert!(log_in(&broker, "user=alice&password=wrong").is_none());
    let failed = "kafka_server_socketservermetrics_failed_authentication_total{listener=\"SASL_PLAINTEXT\",mechanism=\"\"}";
    assert_eq!(broker.metric(failed), 1.0);

    let form = "user=alice&password=geheim&next=%2Ftopics";
    let accepted = broker.console().call("POST", "/login", form);
    assert_eq!(accepted.header("Location"), Some("/topics"));
    let cookie = accepted.header("Set-Cookie").expect("a cookie");
    assert!(cookie.ends_with("; Path=/; HttpOnly; SameSite=Strict"), "{cookie}");

    let alice = log_in(&broker, form).expect("it is right");
    until_shown(&alice, "/", "alice");
    alice.call("POST", "/logout", "");
    assert_eq!(alice.get("/").status, 303);
}

#[test]
fn a_login_ends_with_its_password_and_with_its_token() {
    let broker = start(&[]);
    set_password(&mut broker.client(), "bob", "first");
    let form = "user=bob&password=first";
    until("the account exists", || log_in(&broker, form).is_some());
    let bob = log_in(&broker, form).expect("it is right");
    assert_eq!(bob.get("/").status, 200);
    set_password(&mut broker.client(), "bob", "second");
    until("the login has ended", || bob.get("/").status == 303);

    let mut carol = None;
    until("a new token is accepted", || {
        let token = unsecured_token("carol", network::clock::now(), 2000);
        carol = log_in(&broker, &format!("token={token}")).filter(|it| it.get("/").status == 200);
        carol.is_some()
    });
    let carol = carol.expect("it is accepted");
    until("the token has expired", || carol.get("/").status == 303);
}

#[test]
fn behind_a_tls_proxy_the_cookie_is_secure() {
    let broker = start(&[("sordini.console.tls.proxy", "true")]);
    let accepted = broker.console().call("POST", "/login", "user=alice&password=geheim");
    let cookie = accepted.header("Set-Cookie").expect("a cookie");
    assert!(cookie.starts_with("__Host-") && cookie.ends_with("; Secure"), "{cookie}");
}
