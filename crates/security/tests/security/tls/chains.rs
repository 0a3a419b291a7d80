//! Which chains of certificates are accepted. `stores/make` says what is in each chain of `chains.pem`.
//!
//! Java 17's trust manager decides the same, except where a test says otherwise.

use security::tls::{TlsClient, TlsServer};

use super::{settings, shake, text};

#[test]
fn a_chain_leads_to_the_trust_store_through_cas() {
    accepted(&[
        "plain",
        "three-intermediates",
        "issuer-in-other-case",
        "new-key-of-ca",
        "longest-path-length",
    ]);
    refused("no chain leads from there", &["issuer-of-other-name"]);
    refused("path length", &["path-too-long"]);
    refused("is not a CA", &["intermediate-no-ca", "root-no-ca"]);
}

#[test]
fn a_key_is_used_only_as_its_key_usage_allows() {
    accepted(&["key-signs"]);
    refused("keyCertSign", &["intermediate-no-cert-sign", "root-no-cert-sign"]);
    refused("digitalSignature", &["key-agreement", "key-cert-sign", "key-encipherment"]);
}

#[test]
fn a_certificate_is_used_only_for_its_purposes() {
    accepted(&["any-purpose", "intermediate-any-purpose"]);
    refused("is not for TLS", &["for-mail"]);
    // (the chain, is it accepted from a client and from a server?)
    let cases = [
        ("for-clients", [true, false]),
        ("netscape-client", [true, false]),
        ("netscape-server", [false, true]),
        // Java ignores the purposes of a CA.
        ("intermediate-for-servers", [false, true]),
    ];
    let outcomes = cases.map(|(name, _)| (name, outcomes(name).map(|it| it.is_ok())));
    assert_eq!(outcomes, cases);
}

#[test]
fn a_critical_extension_must_be_understood() {
    accepted(&["unknown-extension", "critical-policies", "policy-limits"]);
    refused("critical extension 1.2.3.4", &["unknown-critical", "intermediate-unknown-critical"]);
    refused("damaged extension 2.5.29.15", &["damaged-key-usage"]);
}

#[test]
fn a_ca_can_require_a_policy() {
    accepted(&["required-policy", "required-any-policy"]);
    refused(
        "requires a certificate policy",
        &[
            "required-policy-differs",
            "required-policy-missing",
            "required-policy-mapped-away",
            // Java accepts this one, against RFC 5280.
            "any-policy-inhibited",
        ],
    );
}

#[test]
fn name_constraints_hold_for_a_common_name_that_stands_in_for_a_host() {
    accepted(&["cn-inside", "cn-no-host"]);
    refused(
        "name constraints",
        &[
            "cn-outside",
            "cn-outside-two-below",
            "cn-outside-with-address",
            "cn-one-word",
            "cn-excluded",
            "cn-address-outside",
        ],
    );
    // A client's single word is a user. A server's stands in for a host, and Java accepts that too.
    let outcomes = outcomes("cn-one-word-of-root").map(|it| it.is_ok());
    assert_eq!(outcomes, [true, false]);
}

#[test]
fn name_constraints_hold_for_each_form_of_name() {
    accepted(&[
        "dns-inside",
        "address-inside",
        "directory-inside",
        "directory-inside-of-root",
        "mail-inside",
        "uri-inside",
    ]);
    refused(
        "name constraints",
        &[
            "dns-outside",
            "address-outside",
            "directory-outside",
            "directory-intermediate-outside",
            "directory-excluded",
            "mail-outside",
            "mail-in-subject-outside",
            "uri-outside",
            "other-form",
        ],
    );
}

/// Java accepts all of these.
#[test]
fn neither_a_wildcard_nor_a_place_in_the_trust_store_evades_name_constraints() {
    refused(
        "name constraints",
        &[
            "cn-wildcard-outside",
            "dns-wildcard-over-excluded",
            "cn-outside-of-root",
            "directory-outside-of-root",
        ],
    );
}

#[test]
fn the_holder_of_a_trusted_certificate_cannot_give_itself_other_names() {
    // Java refuses the renewed one.
    accepted(&["pinned", "pinned-renewed"]);
    refused("is not a CA", &["pinned-with-other-names"]);
}

/// Each of these certificates is a valid issuer of every other one, so there are millions of paths.
#[test]
fn the_search_for_a_path_is_bounded() {
    let maze = text("ec.pem").repeat(60);
    for outcome in outcomes_of(&text("ec.key"), &maze, &text("ca.pem")) {
        let refusal = outcome.unwrap_err();
        let named = ["the certificate of ", " is issued by ", "ssl.truststore.location"];
        assert!(named.iter().all(|it| refusal.contains(it)), "{refusal}");
    }
}

#[test]
fn intermediates_may_come_in_any_order_and_with_others() {
    let [leaf, low, middle, high, root] = &certificates("three-intermediates")[..] else {
        panic!("five certificates");
    };
    // It has the name of `high`, and another key.
    let namesake = &certificates("plain")[1];
    let shown = [leaf, namesake, middle, root, high, low].map(String::as_str);
    let outcomes = outcomes_of(&text("chains.key"), &shown.concat(), root);
    assert_eq!(outcomes, [Ok(()), Ok(())]);

    let forged = [leaf, low, middle, namesake].map(String::as_str);
    let root_of_namesake = &certificates("plain")[2];
    let outcomes = outcomes_of(&text("chains.key"), &forged.concat(), root_of_namesake);
    assert!(outcomes.iter().all(Result::is_err), "{outcomes:?}");
}

#[track_caller]
fn accepted(names: &[&str]) {
    check(names, Result::is_ok);
}

#[track_caller]
fn refused(why: &str, names: &[&str]) {
    check(names, |it| it.as_ref().is_err_and(|it| it.contains(why)));
}

#[track_caller]
fn check(names: &[&str], is_right: impl Fn(&Result<(), String>) -> bool) {
    let all = names.iter().map(|name| (name, outcomes(name)));
    let wrong: Vec<_> = all.filter(|(_, it)| !it.iter().all(&is_right)).collect();
    assert!(wrong.is_empty(), "{wrong:?}");
}

fn outcomes(name: &str) -> [Result<(), String>; 2] {
    let mut shown = certificates(name);
    let trusted = shown.pop().unwrap();
    outcomes_of(&text("chains.key"), &shown.concat(), &trusted)
}

fn certificates(name: &str) -> Vec<String> {
    let all = text("chains.pem");
    let mut chains = all.split("# ");
    let chain = chains.find_map(|it| it.strip_prefix(name)?.strip_prefix('\n'));
    let certificates = chain.expect(name).split_inclusive("END CERTIFICATE-----\n");
    certificates.map(str::to_owned).collect()
}

/// The outcome when a client shows the chain, and when a server does. TLS 1.2 and 1.3 must agree.
fn outcomes_of(key: &str, shown: &str, trusted: &str) -> [Result<(), String>; 2] {
    let side = |version: &str, key: &str, shown: &str, trusted: &str| {
        let pairs = [
            ("ssl.keystore.key", key),
            ("ssl.keystore.certificate.chain", shown),
            ("ssl.truststore.certificates", trusted),
            ("ssl.client.auth", "required"),
            ("ssl.endpoint.identification.algorithm", ""),
            ("ssl.enabled.protocols", version),
        ];
        settings(&pairs.map(|(key, value)| (key, value.to_owned()))).unwrap()
    };
    let [old, new] = ["TLSv1.2", "TLSv1.3"].map(|version| {
        let tested = side(version, key, shown, &text("ca.pem"));
        let judge = side(version, &text("server.key"), &text("server.pem"), trusted);
        [(&judge, &tested), (&tested, &judge)].map(|(server, client)| {
            let server = TlsServer::open(server.clone()).unwrap();
            let client = TlsClient::open(client.clone()).unwrap();
            shake(&server, &(client, "localhost")).map(drop)
        })
    });
    assert_eq!(old, new);
    new
}
