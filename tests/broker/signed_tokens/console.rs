//! The console's login with a token of the issuer.

use serde_json::json;

use super::{Provider, Signer, page, start, until};
use crate::common::http::CONSOLE;

#[test]
fn the_console_admits_the_issuers_tokens_until_they_expire_and_follows_its_keys() {
    let signer = Signer::new("k1");
    let provider = Provider::of(&signer);
    let settings = [
        CONSOLE,
        ("sordini.console.security.listener", "SASL"),
        ("sasl.oauthbearer.clock.skew.seconds", "0"),
    ];
    let broker = start(&provider.url, &settings);
    let log_in = |token: &str| {
        let response = broker.console().call("POST", "/login", &format!("token={token}"));
        let (cookie, _) = response.header("Set-Cookie")?.split_once(';')?;
        Some(broker.console().with("Cookie", cookie))
    };
    let form = broker.console().get("/login").text();
    assert!(form.contains("OAuth token") && !form.contains("Password"), "{form}");
    let alice = log_in(&signer.token(&json!({}))).expect("it is valid");
    assert!(alice.get("/topics").text().contains("User:alice"));
    for token in [
        signer.token(&json!({"aud": "other"})),
        signer.token(&json!({"iss": "other"})),
        signer.token(&json!({"exp": 1})),
        Signer::new("k1").token(&json!({})),
        security::sasl::oauthbearer::unsecured_token("alice", network::clock::now(), 600_000),
    ] {
        assert!(log_in(&token).is_none(), "{token}");
    }

    let next = Signer::new("k2");
    provider.answer(&page(&next.keys()));
    let mut bob = None;
    until(|| {
        let claims = json!({"sub": "bob", "exp": network::clock::now() / 1000 + 2});
        bob = log_in(&next.token(&claims)).filter(|it| it.get("/topics").status == 200);
        bob.is_some()
    });
    let bob = bob.expect("it is accepted");
    until(|| bob.get("/topics").status == 303);
}
