//! Both sides of an authentication by Kerberos, in a realm of the test's own. CONTRIBUTING.md says what this needs.

#[path = "gssapi/realm.rs"]
mod realm;

use realm::{Realm, entry, within};
use security::sasl::{
    gssapi::{GssError, GssapiRefusal, KerberosCredentials, KerberosService, ServerStep},
    kerberos::KerberosNameRules,
};

const HOST: &str = "b1.example.com";
const PRINCIPAL: &str = "kafka/b1.example.com";

fn service(keytab: &str) -> KerberosService {
    // Users are `alice` and others whose names begin so.
    let rules = KerberosNameRules::parse(&["RULE:[1:$1](a.*)".to_owned()]).expect("a rule");
    let entry = entry(keytab, &format!("{PRINCIPAL}@EXAMPLE.COM"));
    KerberosService::new(&entry, Some("kafka"), rules).expect("a service")
}

/// The user, or why there is none.
fn log_in(credentials: &KerberosCredentials, service: &KerberosService) -> Result<String, String> {
    let (mut client, mut message) = credentials.begin(HOST).map_err(said)?;
    let mut server = service.begin().map_err(told)?;
    loop {
        match server.take(&message, service).map_err(told)? {
            ServerStep::Continue(challenge) => {
                let next = client.handle_response(&challenge).map_err(said)?;
                message = next.expect("the server has not said that it is done");
            }
            ServerStep::Done(user) => {
                assert_eq!(client.handle_response(&[]).map_err(said)?, None);
                return Ok(user);
            }
        }
    }
}

fn said(err: GssError) -> String {
    format!("client: {err}")
}

fn told(failure: GssapiRefusal) -> String {
    match failure {
        GssapiRefusal::Refused(refused) => format!("refused: {refused}"),
        GssapiRefusal::Temporary(reason) => format!("temporary: {reason}"),
    }
}

#[track_caller]
fn fails(credentials: &KerberosCredentials, service: &KerberosService, wants: [&str; 2]) {
    let why = log_in(credentials, service).expect_err("no user");
    assert!(wants.iter().all(|want| why.contains(want)), "{why}");
}

#[test]
fn the_ticket_says_who_the_client_is() {
    within("the_ticket_says_who_the_client_is", |realm| {
        let service = service(&realm.keys(PRINCIPAL, "kafka.keytab"));
        let alice = realm.owner("alice");
        assert_eq!(log_in(&alice, &service), Ok("alice".to_owned()));
        assert_eq!(log_in(&alice, &service), Ok("alice".to_owned()));
        fails(&realm.owner("bob"), &service, ["refused", "\"bob@EXAMPLE.COM\""]);
        // The center has forgotten the one, and the other has got new keys since.
        let mallory = realm.owner("mallory");
        realm.forget("mallory");
        fails(&mallory, &service, ["client", "mallory@EXAMPLE.COM"]);
        let carol = realm.owner("carol");
        realm.keys("carol", "newer.keytab");
        fails(&carol, &service, ["client", "integrity check failed"]);
    });
}

#[test]
fn a_token_is_whole_and_new_and_for_this_service() {
    within("a_token_is_whole_and_new_and_for_this_service", |realm| {
        let old = service(&realm.keys(PRINCIPAL, "old.keytab"));
        let service = service(&realm.keys(PRINCIPAL, "kafka.keytab"));
        let alice = realm.owner("alice");
        fails(&alice, &old, ["refused", ""]);

        let take = |message: &[u8]| {
            let mut server = service.begin().map_err(told)?;
            server.take(message, &service).map_err(told)
        };
        let (_, token) = alice.begin(HOST).expect("a ticket");
        let mut changed = token.clone();
        *changed.last_mut().expect("it has bytes") ^= 1;
        for bad in [&[][..], b"\0alice\0geheim", &token[..token.len() / 2], &changed] {
            let refused = take(bad).expect_err("no token");
            assert!(refused.starts_with("refused"), "{refused}");
        }
        assert!(take(&token).is_ok());
        let again = take(&token).expect_err("it was shown before");
        assert!(again.starts_with("temporary"), "{again}");
    });
}

#[test]
fn keys_are_looked_for_before_a_client_comes() {
    within("keys_are_looked_for_before_a_client_comes", |realm: &Realm| {
        service(&realm.keys(PRINCIPAL, "kafka.keytab")).check().expect("keys");
        let missing = service(&realm.path("nowhere")).check();
        let missing = missing.expect_err("no file").to_string();
        assert!(missing.contains("nowhere"), "{missing}");
        let others = service(&realm.keys("kafka/b2.example.com", "others.keytab"));
        let others = others.check().expect_err("other keys").to_string();
        assert!(others.contains(PRINCIPAL), "{others}");
    });
}
