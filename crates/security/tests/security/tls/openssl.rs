//! Path validation, compared with `openssl verify` on generated chains.
//!
//! The chains avoid the rules in which we follow Java and OpenSSL differs: the dates, path length and purposes of a trusted CA,
//! `anyExtendedKeyUsage`, a key usage without `digitalSignature`, and common names as hosts. `chains.rs` covers those.
//! `SORDINI_CHAINS=2000` compares more chains.

use security::tls::{TlsClient, TlsServer, TlsSettings};

use super::{
    authority::{CA, EXPIRED_LIST, Holder, Pki, Spec, UUID, with},
    shake,
};

#[test]
fn rare_certificates_are_accepted() {
    let long = format!("1.3.6.1.4.1{}", ".123456789".repeat(20));
    let extensions = [
        format!("{UUID}=ASN1:NULL"),
        format!("{long}=ASN1:NULL"),
        "2.999.1=ASN1:NULL".to_owned(),
        "1.2=ASN1:NULL".to_owned(),
        format!("certificatePolicies={UUID},2.999"),
        format!("extendedKeyUsage={UUID},clientAuth,serverAuth"),
        format!("subjectAltName=otherName:{UUID};UTF8:a,RID:2.999.1,DNS:a.example"),
    ];
    let dates = ["-startdate 691231000000Z", "-startdate 19000101000000Z -enddate 99991231235959Z"];
    let keys = [
        "RSA-PSS",
        "RSA-PSS -pkeyopt rsa_pss_keygen_md:sha384 -pkeyopt rsa_pss_keygen_mgf1_md:sha384 -pkeyopt rsa_pss_keygen_saltlen:48",
        "ED25519",
        "EC -pkeyopt ec_paramgen_curve:P-521",
    ];
    let serials = ["00", &"F1".repeat(24)];
    let plain = Spec::default();
    let mut specs: Vec<Spec<'_>> = extensions.iter().map(|it| with(it)).collect();
    specs.extend(dates.map(|options| Spec { options, ..plain }));
    specs.extend(keys.map(|key| Spec { key, ..plain }));
    specs.extend(serials.map(|serial| Spec { serial, ..plain }));
    specs.push(Spec { subject: "/byUuid=a/byExample=b", ..plain });
    let salts = ["max", "0", "20", "digest"];
    let salts =
        salts.map(|it| format!("-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:{it}"));
    specs.extend(salts.iter().map(|options| Spec { options, key: "server.key", ..plain }));

    let pki = Pki::new();
    let mut wrong = Vec::new();
    for spec in specs {
        // The root and the peer both have the rarity.
        let extensions = format!("{CA}\n{}", spec.extensions);
        let root = pki.issue("root", None, Spec { extensions: &extensions, ..spec });
        let leaf = pki.issue("leaf", Some(&root), spec);
        pki.run("verify -trusted root.pem leaf.pem");
        let outcomes = pki.outcomes(&pki.judge(&[&root], &[]), &[&leaf]);
        if outcomes != [Ok(()), Ok(())] {
            wrong.push(format!("{spec:?}: {outcomes:?}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn rare_identifiers_count_like_any_other() {
    let pki = Pki::new();
    let root = pki.issue("root", None, with(CA));
    let judge = pki.judge(&[&root], &[]);
    let server = TlsServer::open(judge).unwrap();
    let named = Spec { subject: "/byUuid=a/byExample=b", ..Spec::default() };
    let leaf = pki.issue("leaf", Some(&root), named);
    let principal = format!("User:CN=leaf,2.999.1=#0c0162,{UUID}=#0c0161");
    assert_eq!(pki.log_in(&server, &[&leaf]), Ok(principal));

    let leaf = pki.issue("leaf", Some(&root), with(&format!("{UUID}=critical,ASN1:NULL")));
    let refusal = pki.log_in(&server, &[&leaf]).unwrap_err();
    assert!(refusal.contains(&format!("critical extension {UUID}")), "{refusal}");

    let names = format!("subjectAltName=otherName:{UUID};UTF8:a,DNS:a.example");
    let leaf = pki.issue("leaf", Some(&root), with(&names));
    let server = TlsServer::open(pki.showing(&[&leaf])).unwrap();
    let trusting =
        TlsSettings::read(|key| (key == "ssl.truststore.location").then(|| pki.path("root.pem")));
    let client = || TlsClient::open(trusting.clone().unwrap()).unwrap();
    let accepts = |host| shake(&server, &(client(), host)).is_ok();
    assert_eq!(["a.example", "leaf"].map(accepts), [true, false]);
}

#[test]
fn openssl_decides_the_same_on_random_chains() {
    let count = std::env::var("SORDINI_CHAINS").map_or(30, |it| it.parse().unwrap());
    let (mut accepted, mut wrong) = (0, Vec::new());
    for seed in 0..count {
        let (pki, mut dice) = (Pki::new(), Dice(seed));
        let chain = random_chain(&pki, &mut dice);
        let chain: Vec<&Holder> = chain.iter().collect();
        let (root, shown) = chain.split_last().unwrap();
        let lists = random_lists(&pki, &mut dice, &chain);
        let (file, flags) = match lists.is_empty() {
            true => (String::new(), ""),
            false => (pki.write("lists", lists), "-CRLfile lists -crl_check_all"),
        };
        let judge = pki.judge(&[root], &[("sordini.ssl.crl.location", &file)]);
        pki.write("shown", pki.pem(shown));
        let outcomes = pki.outcomes(&judge, shown);
        for (ours, purpose) in outcomes.into_iter().zip(["sslclient", "sslserver"]) {
            let theirs = pki.openssl(&format!(
                "verify -purpose {purpose} -auth_level 2 -policy 2.5.29.32.0 -trusted root.pem -untrusted shown {flags} peer@1.pem"
            ));
            if ours.is_ok() != theirs.is_ok() {
                wrong.push(format!(
                    "seed {seed}, {purpose}: we say {ours:?}, and OpenSSL {theirs:?}"
                ));
            }
            accepted += u64::from(ours.is_ok());
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    let is_mixed = (count / 3..count * 5 / 3).contains(&accepted);
    assert!(is_mixed, "{accepted} of {} are accepted", 2 * count);
}

/// From the peer to the root.
fn random_chain(pki: &Pki, dice: &mut Dice) -> Vec<Holder> {
    const CONSTRAINTS: [&str; 7] = [
        "nameConstraints=critical,permitted;DNS:a.example",
        "nameConstraints=critical,excluded;DNS:b.example",
        "nameConstraints=permitted;IP:10.0.0.0/255.0.0.0",
        "nameConstraints=permitted;email:a.example",
        "nameConstraints=permitted;URI:.a.example",
        "nameConstraints=permitted;dirName:acme",
        "nameConstraints=excluded;dirName:acme",
    ];
    const USAGES: [&str; 3] =
        ["keyUsage=keyCertSign,cRLSign", "keyUsage=keyCertSign", "keyUsage=cRLSign"];
    const PURPOSES: [&str; 4] = [
        "extendedKeyUsage=clientAuth",
        "extendedKeyUsage=serverAuth",
        "extendedKeyUsage=critical,clientAuth,serverAuth",
        "extendedKeyUsage=emailProtection",
    ];
    const NAMES: [&str; 7] = [
        "subjectAltName=DNS:x.a.example",
        "subjectAltName=DNS:X.B.example",
        "subjectAltName=DNS:a.example,DNS:xa.example",
        "subjectAltName=IP:10.1.2.3,email:x@a.example",
        "subjectAltName=IP:11.1.2.3,URI:spiffe://x.a.example/y",
        "subjectAltName=email:x@b.example,URI:https://b.example",
        "subjectAltName=critical,IP:::1,RID:2.999.1",
    ];
    const OTHERS: [&str; 4] = [
        "2.999.1=ASN1:NULL",
        "2.999.1=critical,ASN1:NULL",
        "policyConstraints=requireExplicitPolicy:0",
        "policyConstraints=requireExplicitPolicy:1",
    ];
    const POLICIES: [&str; 3] = [
        "certificatePolicies=2.999.1",
        "certificatePolicies=2.999.1,2.999.2",
        "certificatePolicies=2.5.29.32.0",
    ];
    const OPTIONS: [&str; 4] = [
        "-startdate 691231000000Z",
        "-startdate 20200101000000Z -enddate 20200201000000Z",
        "-startdate 20900101000000Z -enddate 20910101000000Z",
        "-md sha1",
    ];
    const KINDS: [&str; 4] = [
        "basicConstraints=critical,CA:TRUE,pathlen:0",
        "basicConstraints=critical,CA:TRUE,pathlen:1",
        "basicConstraints=CA:FALSE",
        "nsComment=none",
    ];
    let extensions = [CA, dice.rarely(8, &USAGES), dice.rarely(4, &CONSTRAINTS)].join("\n");
    let mut chain = vec![pki.issue("root", None, Spec { key: "server.key", ..with(&extensions) })];
    for level in (1..=1 + dice.below(3)).rev() {
        let mut lines = match level {
            1 => vec![dice.rarely(1, &NAMES), dice.rarely(3, &["keyUsage=digitalSignature"])],
            _ => {
                let kind = Some(dice.rarely(4, &KINDS)).filter(|it| !it.is_empty());
                vec![kind.unwrap_or(CA), dice.rarely(8, &USAGES), dice.rarely(3, &CONSTRAINTS)]
            }
        };
        lines.extend([
            dice.rarely(6, &PURPOSES),
            dice.rarely(6, &OTHERS),
            dice.rarely(2, &POLICIES),
        ]);
        let spec = Spec {
            extensions: &lines.join("\n"),
            subject: dice.rarely(2, &["/O=Acme", "/O=ACME", "/O=Other"]),
            options: dice.rarely(10, &OPTIONS),
            ..Spec::default()
        };
        // With the `@`, no common name can be taken for a host.
        let name = if level == 1 { "peer" } else { "ca" };
        let holder = pki.issue(&format!("{name}@{level}"), Some(&chain[0]), spec);
        chain.insert(0, holder);
    }
    chain
}

fn random_lists(pki: &Pki, dice: &mut Dice, chain: &[&Holder]) -> String {
    if dice.below(3) != 0 {
        return String::new();
    }
    let lists = chain.windows(2).map(|pair| match dice.below(10) {
        0 => String::new(),
        1 => pki.list(pair[1], &[], Spec { options: EXPIRED_LIST, ..Spec::default() }),
        2 | 3 => pki.list(pair[1], &[pair[0]], Spec::default()),
        _ => pki.list(pair[1], &[], Spec::default()),
    });
    lists.collect()
}

/// SplitMix64.
struct Dice(u64);

impl Dice {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from(mixed >> 33).unwrap() % end
    }

    /// One of the choices once in `times`, and otherwise nothing.
    fn rarely(&mut self, times: usize, choices: &[&'static str]) -> &'static str {
        match self.below(times) {
            0 => choices[self.below(choices.len())],
            _ => "",
        }
    }
}
