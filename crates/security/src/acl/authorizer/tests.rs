//! The rules against a plain model, and one by one.

use std::{collections::BTreeMap, hint::black_box, sync::Arc, time::Instant};

use proptest::prelude::*;

use super::*;
use crate::acl::{AclFields, CLUSTER_NAME, WILDCARD_PRINCIPAL, filter::AclFilter};

const ALICE: &str = "User:alice";

/// Applies the rules literally, without any index.
fn model(
    acls: &BTreeMap<u128, Acl>,
    authorizer: &Authorizer,
    who: (&str, &str),
    operation: Operation,
    resource: (ResourceType, &str),
) -> bool {
    let (principal, host) = who;
    if authorizer.super_users.contains(principal) {
        return true;
    }
    let of_resource: Vec<&Acl> = acls
        .values()
        .filter(|acl| {
            acl.resource_type == resource.0
                && match acl.pattern_type {
                    PatternType::PREFIXED => resource.1.starts_with(&*acl.name),
                    _ => *acl.name == *resource.1 || &*acl.name == "*",
                }
        })
        .collect();
    let says = |permission: Permission| {
        of_resource.iter().any(|acl| {
            let granted = match (permission, acl.operation) {
                (_, granted) if granted == operation || granted == Operation::ALL => true,
                (
                    Permission::ALLOW,
                    Operation::READ | Operation::WRITE | Operation::DELETE | Operation::ALTER,
                ) => operation == Operation::DESCRIBE,
                (Permission::ALLOW, Operation::ALTER_CONFIGS) => {
                    operation == Operation::DESCRIBE_CONFIGS
                }
                _ => false,
            };
            acl.permission == permission
                && granted
                && [principal, WILDCARD_PRINCIPAL].contains(&&*acl.principal)
                && ["*", host].contains(&acl.host())
        })
    };
    if says(Permission::DENY) {
        return false;
    }
    says(Permission::ALLOW) || of_resource.is_empty() && authorizer.allow_if_no_acl
}

fn names() -> impl Strategy<Value = String> {
    prop_oneof!["[ab*é]{1,4}", Just("*".to_owned())]
}

prop_compose! {
    fn entries()(
        resource_type in 2i8..4,
        pattern_type in 3i8..5,
        name in names(),
        principal in prop_oneof![Just(ALICE), Just("User:bob"), Just(WILDCARD_PRINCIPAL)],
        host in prop_oneof![Just("*"), Just("10.0.0.1"), Just("10.0.0.2")],
        operation in 2i8..13,
        permission in prop_oneof![Just(2i8), Just(3), Just(3)],
    ) -> Acl {
        let parts = AclFields { resource_type, pattern_type, name: &name, principal, host, operation, permission };
        Acl::new(&parts)
    }
}

/// An entry comes, or the one with this id goes.
fn changes() -> impl Strategy<Value = Vec<(u128, Option<Acl>)>> {
    let change = (0u128..12, prop::option::weighted(0.8, entries()));
    prop::collection::vec(change, 0..20)
}

proptest! {
    #[test]
    fn the_index_decides_as_the_plain_rules_do(
        changes in changes(),
        questions in prop::collection::vec((2i8..4, names(), 3i8..13, 0usize..2), 1..20),
        allow_if_no_acl: bool,
    ) {
        let authorizer = Authorizer { allow_if_no_acl, ..Authorizer::default() };
        let mut acls = AclIndex::default();
        let mut plain = BTreeMap::new();
        let mut copies = Vec::new();
        for (id, change) in changes {
            // What has been published does not change.
            copies.push((acls.clone(), acls.len()));
            match change {
                Some(acl) => {
                    acls.insert(id, acl.clone());
                    plain.insert(id, acl);
                }
                None => {
                    let removed = acls.remove(id).map(|acl| (*acl).clone());
                    prop_assert_eq!(removed, plain.remove(&id));
                }
            }
        }
        prop_assert_eq!(acls.len(), plain.len());
        prop_assert!(copies.iter().all(|(copy, count)| copy.iter().count() == *count));
        prop_assert!(plain.values().all(|acl| acls.contains(acl)));
        for (resource_type, name, operation, host) in questions {
            let host = ["10.0.0.1", "10.0.0.3"][host];
            let principal = Principal::parse(ALICE).expect("a principal");
            let client = ClientIdentity { principal: &principal, host: host.parse().expect("an address") };
            let resource_type = ResourceType(resource_type);
            let operation = Operation(operation);
            let rule = authorizer.decide(&acls, client, operation, resource_type, &name);
            let allowed = model(&plain, &authorizer, (ALICE, host), operation, (resource_type, &name));
            prop_assert_eq!(rule.allows(), allowed, "{} {} {}", operation, name, rule);
        }
    }
}

/// Runs a script: an entry a line as `allow|deny PRINCIPAL OPERATION TYPE PATTERN [from HOST]`, a pattern with `...` behind
/// it being a prefix; then questions, as `PRINCIPAL OPERATION TYPE NAME = RULE`.
#[track_caller]
fn check(authorizer: &Authorizer, script: &str) {
    let mut acls = AclIndex::default();
    for (line, id) in script.lines().map(str::trim).zip(0u128..) {
        let operation = |text| Operation::parse(text).expect("an operation");
        let resource_type = |text| ResourceType::parse(text).expect("a type");
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[..] {
            [] => (),
            [permission @ ("allow" | "deny"), principal, wanted, kind, name, ref rest @ ..] => {
                let (name, pattern_type) = match name.strip_suffix("...") {
                    Some(prefix) => (prefix, PatternType::PREFIXED),
                    None => (name, PatternType::LITERAL),
                };
                let acl = Acl::new(&AclFields {
                    resource_type: resource_type(kind).0,
                    pattern_type: pattern_type.0,
                    name,
                    principal,
                    host: rest.last().unwrap_or(&"*"),
                    operation: operation(wanted).0,
                    permission: Permission::parse(permission).expect("a permission").0,
                });
                acls.insert(id, acl);
            }
            [principal, wanted, kind, name, "=", verdict] => {
                let principal = Principal::parse(principal).expect("a principal");
                let client = ClientIdentity { principal: &principal, host: [10, 0, 0, 1].into() };
                let wanted = operation(wanted);
                let kind = resource_type(kind);
                let shown = match name {
                    "any" => {
                        if authorizer.allows_any(&acls, acls.iter(), client, wanted, kind) {
                            "yes".to_owned()
                        } else {
                            "no".to_owned()
                        }
                    }
                    _ => match authorizer.decide(&acls, client, wanted, kind, name) {
                        DecidingRule::Matching(acl) => acl.permission.word().to_lowercase(),
                        rule => rule.to_string(),
                    },
                };
                assert_eq!(shown, verdict, "{line}");
            }
            _ => panic!("unknown: {line}"),
        }
    }
}

#[test]
fn one_entry_for_a_resource_closes_it_for_all_others() {
    let open =
        Authorizer { allow_if_no_acl: true, super_users: BTreeSet::from(["User:root".to_owned()]) };
    check(
        &open,
        "User:alice read topic t = DefaultAllow
         allow User:bob read topic t
         User:bob read topic t = allow
         User:alice read topic t = DefaultDeny
         User:alice read topic t2 = DefaultAllow
         User:root read topic t = SuperUser
         User:Root read topic t = DefaultDeny",
    );
}

#[test]
fn allowing_implies_describing_and_denying_implies_nothing() {
    check(
        &Authorizer::default(),
        "allow User:alice write topic t
         User:alice describe topic t = allow
         User:alice describeconfigs topic t = DefaultDeny
         deny User:alice write topic t
         User:alice describe topic t = allow
         User:alice write topic t = deny
         allow User:alice alterconfigs topic t
         User:alice describeconfigs topic t = allow",
    );
}

#[test]
fn every_prefix_counts_not_the_longest_alone() {
    check(
        &Authorizer::default(),
        "allow User:alice read topic team-...
         allow User:bob read topic team-orders-...
         User:alice read topic team-orders-1 = allow
         deny User:* read topic team-o... from 10.0.0.0/8
         User:alice read topic team-orders-1 = deny
         User:alice read topic team-1 = allow
         User:alice read topic team = DefaultDeny",
    );
}

#[test]
fn a_right_to_any_topic_is_one_that_no_denial_covers() {
    check(
        &Authorizer::default(),
        "User:alice write topic any = no
         allow User:alice write topic orders-1
         User:alice write topic any = yes
         deny User:alice write topic orders...
         User:alice write topic any = no
         allow User:alice write topic o...
         User:alice write topic any = yes
         User:bob write topic any = no
         deny User:* all topic *
         User:alice write topic any = no",
    );
}

#[test]
fn super_users_have_a_type_and_semicolons_between_them() {
    let users = |text| Authorizer::super_users(text).map(|users| users.into_iter().collect());
    let two = vec!["User:CN=b,O=c".to_owned(), "User:a".to_owned()];
    assert_eq!(users("User:a;User:CN=b,O=c"), Ok(two.clone()));
    assert_eq!(users(" User:a ; ;User:CN=b,O=c; "), Ok(two));
    assert_eq!(users(""), Ok(vec![]));
    assert_eq!(users("User:a;admin"), Err("admin".to_owned()));
}

#[test]
fn a_filter_finds_what_holds_for_a_resource_or_what_is_called_so() {
    let acl = |pattern_type: PatternType, name| {
        Acl::new(&AclFields {
            resource_type: 2,
            pattern_type: pattern_type.0,
            name,
            principal: ALICE,
            host: "*",
            operation: 3,
            permission: 3,
        })
    };
    let acls = [
        acl(PatternType::LITERAL, "orders"),
        acl(PatternType::LITERAL, "*"),
        acl(PatternType::PREFIXED, "ord"),
        acl(PatternType::PREFIXED, "orders"),
        acl(PatternType::LITERAL, "ord"),
    ];
    let found = |pattern_type, name: &str| {
        let filter =
            AclFilter { pattern_type, name: Some(name.to_owned()), ..AclFilter::EVERYTHING };
        let found = acls.iter().enumerate().filter(|(_, acl)| filter.matches(acl));
        found.map(|(index, _)| index).collect::<Vec<_>>()
    };
    assert_eq!(found(PatternType::LITERAL, "orders"), [0]);
    assert_eq!(found(PatternType::PREFIXED, "orders"), [3]);
    assert_eq!(found(PatternType::ANY, "orders"), [0, 3]);
    assert_eq!(found(PatternType::MATCH, "orders"), [0, 1, 2, 3]);
    assert_eq!(found(PatternType::MATCH, "ord"), [1, 2, 4]);
    assert!(acls.iter().all(|acl| AclFilter::EVERYTHING.matches(acl)));
    let of_bob = AclFilter { principal: Some("User:bob".to_owned()), ..AclFilter::EVERYTHING };
    assert!(!acls.iter().any(|acl| of_bob.matches(acl)));
}

/// Measures a query and a change with 100,000 entries. It only prints, since only a quiet machine can judge:
/// `cargo test -p sordini-security --release -- --ignored --nocapture hundred`.
#[test]
#[ignore = "measures"]
#[allow(clippy::print_stdout, reason = "its result is for a reader")]
fn a_hundred_thousand_entries() {
    let pages = || {
        let text = std::fs::read_to_string("/proc/self/statm").expect("Linux");
        let resident = text.split(' ').nth(1).expect("a number");
        resident.parse::<usize>().expect("a number")
    };
    let before = pages();
    let mut acls = AclIndex::default();
    for index in 0..100_000u32 {
        let (name, pattern_type) = match index % 10 {
            0 => (format!("team-{}-", index / 10), 4),
            _ => (format!("team-{}-orders-{index}", index / 10), 3),
        };
        let acl = Acl::new(&AclFields {
            resource_type: 2,
            pattern_type,
            name: &name,
            principal: &format!("User:app-{}", index / 10),
            host: "*",
            operation: 3 + i8::try_from(index % 2).expect("small"),
            permission: 3,
        });
        acls.insert(u128::from(index).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835), acl);
    }
    println!("memory: {} MiB", (pages() - before) / 256);
    let principal = Principal::user("app-77");
    let client = ClientIdentity { principal: &principal, host: [10, 0, 0, 1].into() };
    let authorizer = Authorizer::default();
    let begun = Instant::now();
    for _ in 0..1_000_000 {
        let name = black_box("team-77-orders-771");
        let rule = authorizer.decide(&acls, client, Operation::WRITE, ResourceType::TOPIC, name);
        assert!(black_box(rule).allows());
    }
    println!("a question: {:?}", begun.elapsed() / 1_000_000);
    let begun = Instant::now();
    for id in 0..1000u128 {
        let published = Arc::new(acls.clone());
        let acl = Acl::new(&AclFields {
            resource_type: 4,
            pattern_type: 3,
            name: CLUSTER_NAME,
            principal: ALICE,
            host: "*",
            operation: 3,
            permission: 3,
        });
        acls.insert(id, acl);
        black_box(published);
    }
    println!("a change: {:?}", begun.elapsed() / 1000);
    let begun = Instant::now();
    let own: Vec<_> = acls.of_principal("User:app-77").cloned().collect();
    println!("a right to any topic, at first: {:?}", begun.elapsed());
    let begun = Instant::now();
    let wanted = Operation::WRITE;
    let kind = ResourceType::TOPIC;
    assert!(authorizer.allows_any(&acls, &own, client, wanted, kind));
    println!("later: {:?}", begun.elapsed());
}
