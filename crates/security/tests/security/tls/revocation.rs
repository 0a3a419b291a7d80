//! Certificate revocation lists.

use std::fs;

use security::tls::{TlsClient, TlsServer, TlsSettings};

use super::{
    authority::{CA, EXPIRED_LIST, Holder, Pki, Spec, with},
    is_outdated, reload, settings, shake,
};

const LOCATION: &str = "sordini.ssl.crl.location";

/// A root, its intermediate, and two peers of that.
struct Family {
    pki: Pki,
    root: Holder,
    ca: Holder,
    alice: Holder,
    bob: Holder,
}

#[test]
fn a_revoked_certificate_is_refused_anywhere_in_the_chain() {
    let it = Family::new();
    let lists = it.list(&it.root, &[]) + &it.list(&it.ca, &[&it.alice]);
    it.check(&lists, true, &it.alice, "CN=alice\" is revoked: serial number 1003");
    it.check(&lists, true, &it.bob, "");
    let lists = it.list(&it.root, &[&it.ca]) + &it.list(&it.ca, &[]);
    it.check(&lists, true, &it.bob, "CN=ca\" is revoked");
    // A serial number means nothing in the list of another CA.
    let lists = it.list(&it.root, &[&it.bob]) + &it.list(&it.ca, &[]);
    it.check(&lists, true, &it.bob, "");
}

#[test]
fn a_place_in_the_trust_store_does_not_evade_a_list() {
    let it = Family::new();
    let of_root = it.list(&it.root, &[&it.ca]) + &it.list(&it.ca, &[]);
    let of_ca = it.list(&it.ca, &[&it.alice]);
    for (lists, trusted) in [
        (&of_root, &[&it.ca, &it.root][..]),
        (&of_root, &[&it.ca]),
        (&of_root, &[&it.alice, &it.ca, &it.root]),
        (&of_ca, &[&it.alice]),
    ] {
        let judge = it.pki.judge(trusted, &[(LOCATION, &it.pki.write("lists", lists))]);
        assert_outcomes(it.pki.outcomes(&judge, &[&it.alice]), "is revoked");
    }
    let judge = it.pki.judge(&[&it.bob], &[(LOCATION, &it.pki.path("lists"))]);
    assert_outcomes(it.pki.outcomes(&judge, &[&it.bob]), "");
}

#[test]
fn a_missing_or_expired_list_refuses_its_cas_certificates_if_lists_are_required() {
    let it = Family::new();
    let expired = Spec { options: EXPIRED_LIST, ..Spec::default() };
    let only_root = it.list(&it.root, &[]);
    let stale = only_root.clone() + &it.pki.list(&it.ca, &[&it.alice], expired);
    it.check(&only_root, true, &it.bob, "has no revocation list");
    it.check(&it.list(&it.ca, &[]), true, &it.bob, "CN=root\" has no revocation list");
    it.check(&stale, true, &it.bob, "expired at 2020-02-01T00:00:00Z");
    it.check(&only_root, false, &it.bob, "");
    it.check(&stale, false, &it.bob, "");
    it.check(&stale, false, &it.alice, "is revoked");
    let expiry = |lists: &str| TlsServer::open(it.judge(lists, true)).unwrap().lists_expire_at();
    assert_eq!(expiry(&stale), Some(1_580_515_200));

    let renewed = stale + &it.list(&it.ca, &[]);
    it.check(&renewed, true, &it.bob, "");
    assert!(Some(1_580_515_200) < expiry(&renewed));
}

#[test]
fn a_list_counts_only_with_the_signature_of_its_ca() {
    let it = Family::new();
    let [root, ca] = ["root~2", "ca~2"].map(|name| it.pki.issue(name, None, with(CA)));
    let lists = it.list(&it.root, &[]) + &it.list(&ca, &[]);
    for is_required in [true, false] {
        it.check(&lists, is_required, &it.bob, "invalid signature");
        it.check(&it.list(&root, &[]), is_required, &it.bob, "not signed by the trusted CA");
    }
    // The CA's namesake revokes nothing.
    let lists = it.list(&it.root, &[]) + &it.list(&ca, &[&it.bob]) + &it.list(&it.ca, &[]);
    it.check(&lists, true, &it.bob, "");
}

#[test]
fn a_partial_list_vouches_only_for_its_scope() {
    let it = Family::new();
    let point = with("crlDistributionPoints=URI:http://ca.example/1.crl");
    let carol = it.pki.issue("carol", Some(&it.ca), point);
    let of_root = it.list(&it.root, &[]);
    let partial = |scope: &str| {
        let extensions = format!("issuingDistributionPoint=critical,@scope\n[scope]\n{scope}");
        of_root.clone() + &it.pki.list(&it.ca, &[], with(&extensions))
    };
    for (scope, refusal) in [
        ("fullname=URI:http://ca.example/1.crl", ""),
        ("onlyuser=TRUE", ""),
        ("fullname=URI:http://ca.example/2.crl", "has no revocation list"),
        ("onlyCA=TRUE", "has no revocation list"),
        ("onlysomereasons=keyCompromise", "has no revocation list"),
        ("indirectCRL=TRUE", "indirect CRL"),
    ] {
        it.check(&partial(scope), true, &carol, refusal);
    }
    for (extension, refusal) in [
        ("2.5.29.27=critical,ASN1:INTEGER:1", "delta CRL"),
        ("2.999.1=critical,ASN1:NULL", "critical extension 2.999.1"),
        ("2.999.1=ASN1:NULL", ""),
    ] {
        let lists = of_root.clone() + &it.pki.list(&it.ca, &[], with(extension));
        it.check(&lists, true, &carol, refusal);
    }
}

#[test]
fn lists_are_read_as_tools_and_editors_save_them() {
    let it = Family::new();
    let pems = [it.list(&it.root, &[]), it.list(&it.ca, &[&it.alice])];
    let ders = pems.clone().map(|pem| {
        it.pki.write("pem", pem);
        it.pki.run("crl -in pem -outform DER -out der");
        fs::read(it.pki.path("der")).unwrap()
    });
    let pem = pems.concat();
    let windows = format!("\u{feff}{}", pem.replace('\n', "\r\n"));
    let files = [
        ders.concat(),
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.into_bytes(),
        pem.replace('\n', "\r").into_bytes(),
        pem.replace('\n', " \n  ").into_bytes(),
        (it.pki.pem(&[&it.root]) + &pems[0] + &it.pki.run("crl -in pem -text")).into_bytes(),
    ];
    let files = files.iter().enumerate();
    let mut locations: Vec<_> =
        files.map(|(at, file)| it.pki.write(&at.to_string(), file)).collect();
    locations.push([it.pki.write("a", &pems[0]), it.pki.write("b", &ders[1])].join(", "));
    for location in locations {
        let server = TlsServer::open(it.pki.judge(&[&it.root], &[(LOCATION, &location)])).unwrap();
        let accepts = |peer| it.pki.log_in(&server, &[peer, &it.ca]).is_ok();
        assert_eq!([&it.alice, &it.bob].map(accepts), [false, true], "{location}");
    }

    let open = |file: &str| TlsServer::open(it.pki.judge(&[&it.root], &[(LOCATION, file)]));
    it.pki.run("x509 -in root.pem -outform DER -out root.der");
    let mut unusable =
        ["missing", "root.pem", "root.der", ""].map(|name| it.pki.path(name)).to_vec();
    unusable.push(it.pki.write("empty", ""));
    unusable.push(it.pki.write("short.pem", &pem[..pem.len() - 40]));
    unusable.push(it.pki.write("short.der", &ders[1][..100]));
    for file in unusable {
        let refusal = open(&file).unwrap_err().to_string();
        assert!(refusal.starts_with(&format!("{LOCATION}: {file}: ")), "{refusal}");
    }
    // No damage to a list admits the certificate that it revokes.
    let client = (TlsClient::open(it.pki.showing(&[&it.alice, &it.ca])).unwrap(), "localhost");
    for at in 0..ders[1].len() {
        let mut damaged = ders[1].clone();
        damaged[at] ^= 0x81;
        if let Ok(server) = open(&it.pki.write("damaged", [&ders[0][..], &damaged].concat())) {
            shake(&server, &client).unwrap_err();
        }
    }
}

#[test]
fn a_new_list_holds_for_resumed_sessions_and_a_damaged_one_changes_nothing() {
    let it = Family::new();
    let of_root = it.list(&it.root, &[]);
    let server =
        TlsServer::open(it.judge(&(of_root.clone() + &it.list(&it.ca, &[])), true)).unwrap();
    let alice = (TlsClient::open(it.pki.showing(&[&it.alice, &it.ca])).unwrap(), "localhost");
    shake(&server, &alice).unwrap();
    assert!(!is_outdated(&server));
    it.pki.write("lists", of_root + &it.list(&it.ca, &[&it.alice]));
    assert!(is_outdated(&server));
    reload(&server).unwrap();
    assert!(shake(&server, &alice).unwrap_err().contains("is revoked"));

    it.pki.write("lists", "<html>404</html>");
    reload(&server).unwrap_err();
    assert!(shake(&server, &alice).unwrap_err().contains("is revoked"));
    it.pki.log_in(&server, &[&it.bob, &it.ca]).unwrap();
}

#[test]
fn between_nodes_a_list_may_revoke_the_certificate_in_use_but_not_omit_its_ca() {
    let it = Family::new();
    let of_node = |own: &Holder| {
        let pairs = [
            ("ssl.keystore.key", fs::read_to_string(it.pki.path(&own.key)).unwrap()),
            ("ssl.keystore.certificate.chain", it.pki.pem(&[own])),
            ("ssl.truststore.certificates", it.pki.pem(&[&it.ca])),
            ("ssl.allow.dn.changes", "true".to_owned()),
            (LOCATION, it.pki.path("lists")),
        ];
        let mut settings = settings(&pairs).unwrap();
        settings.is_between_nodes = true;
        settings
    };
    it.pki.write("lists", it.list(&it.ca, &[]));
    let server = TlsServer::open(of_node(&it.alice)).unwrap();
    it.pki.write("lists", it.list(&it.root, &[]));
    // A day in 2023, on which the lists have not expired.
    let exchange = |own| server.reload(of_node(own), 1_700_000_000);
    exchange(&it.alice).unwrap_err();
    it.pki.write("lists", it.list(&it.ca, &[&it.alice]));
    exchange(&it.alice).unwrap();
    exchange(&it.bob).unwrap();
    exchange(&it.alice).unwrap_err();
}

impl Family {
    fn new() -> Self {
        let pki = Pki::new();
        let root = pki.issue("root", None, with(CA));
        let ca = pki.issue("ca", Some(&root), with(CA));
        let always = Spec {
            options: "-startdate 19700101000000Z -enddate 21000101000000Z",
            ..Spec::default()
        };
        let [alice, bob] = ["alice", "bob"].map(|name| pki.issue(name, Some(&ca), always));
        Self { pki, root, ca, alice, bob }
    }

    fn list(&self, issuer: &Holder, revoked: &[&Holder]) -> String {
        self.pki.list(issuer, revoked, Spec::default())
    }

    fn judge(&self, lists: &str, is_required: bool) -> TlsSettings {
        let (file, required) = (self.pki.write("lists", lists), is_required.to_string());
        let more = [(LOCATION, &*file), ("sordini.ssl.crl.required", &required)];
        self.pki.judge(&[&self.root], &more)
    }

    #[track_caller]
    fn check(&self, lists: &str, is_required: bool, peer: &Holder, refusal: &str) {
        let judge = self.judge(lists, is_required);
        assert_outcomes(self.pki.outcomes(&judge, &[peer, &self.ca]), refusal);
    }
}

/// An empty refusal stands for acceptance.
#[track_caller]
fn assert_outcomes(outcomes: [Result<(), String>; 2], refusal: &str) {
    for outcome in outcomes {
        let is_right = match &outcome {
            Ok(()) => refusal.is_empty(),
            Err(why) => !refusal.is_empty() && why.replace("\\\"", "\"").contains(refusal),
        };
        assert!(is_right, "{outcome:?}, and not {refusal:?}");
    }
}
