//! Which ACL each page needs, and what it shows: every GET route, with no ACL, with each single one and with all.
//!
//! Each fact of the cluster has a text of its own. No route may show that text to a user whom Kafka's APIs would not tell it.

mod cluster;

use std::{collections::BTreeSet, fs, path::Path};

use regex::Regex;
use security::acl::{Operation, ResourceType};

use self::cluster::Cluster;
use crate::{
    common::{http::Http, wait::until_equal},
    rights::rights,
};

type Acl = (ResourceType, Operation);

const TOPIC: Acl = (ResourceType::TOPIC, Operation::DESCRIBE);
const READ: Acl = (ResourceType::TOPIC, Operation::READ);
const TOPIC_CONFIGS: Acl = (ResourceType::TOPIC, Operation::DESCRIBE_CONFIGS);
const GROUP: Acl = (ResourceType::GROUP, Operation::DESCRIBE);
const TRANSACTION: Acl = (ResourceType::TRANSACTIONAL_ID, Operation::DESCRIBE);
const CLUSTER: Acl = (ResourceType::CLUSTER, Operation::DESCRIBE);
const CLUSTER_CONFIGS: Acl = (ResourceType::CLUSTER, Operation::DESCRIBE_CONFIGS);

/// The text of each fact, and the ACLs of which any one reveals it. The first is the one that the fact's own pages need.
#[rustfmt::skip]
const FACTS: &[(&str, &[Acl])] = &[
    // DescribeLogDirs names all topics, and ListGroups all groups.
    ("the-topic", &[TOPIC, CLUSTER]),
    ("the-group", &[GROUP, CLUSTER]),
    ("the-queue", &[GROUP, CLUSTER]),
    ("the-transaction", &[TRANSACTION]),
    ("the-record", &[READ]),
    ("the_field", &[TOPIC]),
    ("the-software", &[CLUSTER]),
    ("the-denial", &[CLUSTER]),
    ("the-account", &[CLUSTER]),
    ("the-principal", &[CLUSTER]),
    ("the-mirror", &[CLUSTER]),
    ("the-quota", &[CLUSTER_CONFIGS]),
    ("the-directory", &[CLUSTER, CLUSTER_CONFIGS]),
    (cluster::TOPIC_SETTING, &[TOPIC_CONFIGS]),
    (cluster::BROKER_SETTING, &[CLUSTER_CONFIGS]),
];

/// Each route's target, the ACLs without all of which it responds 403, and the facts that it shows to users who may see them.
#[rustfmt::skip]
const ROUTES: &[(&str, &[Acl], &[&str])] = &[
    ("/", &[], &["the-directory"]),
    ("/nodes", &[], &[]),
    ("/nodes/balance", &[CLUSTER], &[]),
    ("/node?id=1", &[CLUSTER], &["the-directory"]),
    ("/node/settings?id=1&q=idle", &[CLUSTER_CONFIGS], &[cluster::BROKER_SETTING]),
    ("/topics", &[], &["the-topic"]),
    ("/topics/deleted", &[], &[]),
    ("/topics/mirrors", &[CLUSTER], &["the-mirror"]),
    ("/topics/mirror?name=the-mirror", &[CLUSTER], &[]),
    ("/topics/offline", &[CLUSTER], &[]),
    ("/topic?name=the-topic", &[TOPIC], &[]),
    ("/topic/acls?name=the-topic", &[TOPIC], &["the-principal"]),
    ("/topic/groups?name=the-topic", &[TOPIC], &["the-group"]),
    ("/topic/partitions?name=the-topic", &[TOPIC], &[]),
    ("/topic/producers?name=the-topic", &[TOPIC], &[]),
    ("/topic/schema?name=the-topic", &[TOPIC], &["the_field"]),
    ("/topic/settings?name=the-topic", &[TOPIC, TOPIC_CONFIGS], &[cluster::TOPIC_SETTING]),
    ("/topic/tiered?name=the-topic", &[TOPIC], &[]),
    ("/topic/records?name=the-topic&filter=record", &[READ], &["the-record", "the-group"]),
    // A stream's refusal is an event.
    ("/topic/records/stream?name=the-topic", &[], &["the-record"]),
    ("/topic/records/export?name=the-topic", &[READ], &["the-record"]),
    ("/record?topic=the-topic&partition=0&offset=0", &[READ], &["the-record", "the-group"]),
    ("/record/download?topic=the-topic&partition=0&offset=0&part=value", &[READ], &["the-record"]),
    ("/change/new-record?topic=the-topic", &[], &[]),
    ("/change/edit-record?topic=the-topic&partition=0&offset=0", &[READ], &["the-record"]),
    ("/groups", &[], &["the-group", "the-queue"]),
    ("/group?id=the-group", &[GROUP], &["the-topic"]),
    ("/queues", &[], &["the-queue"]),
    ("/queue?id=the-queue", &[GROUP], &[]),
    ("/transactions", &[], &["the-transaction"]),
    ("/transaction?id=the-transaction", &[TRANSACTION], &["the-topic"]),
    ("/schemas", &[], &["the-topic"]),
    ("/subject?name=the-topic-value", &[TOPIC], &["the_field"]),
    ("/clients", &[CLUSTER], &["the-software"]),
    ("/client?id=test&principal=User:ANONYMOUS", &[CLUSTER], &["the-software"]),
    ("/events?q=-denial", &[CLUSTER], &["the-denial"]),
    ("/access?q=the-", &[], &["the-account", "the-principal"]),
    ("/access/acls?q=the-p", &[CLUSTER], &["the-principal"]),
    ("/access/check?principal=a&operation=READ&resource_type=TOPIC&resource_name=the-topic", &[CLUSTER], &[]),
    // DESCRIBE_CONFIGS on the cluster shows the changes of all resources by design, so the search leaves the others out.
    ("/access/audit?q=AlterClientQuotas", &[CLUSTER_CONFIGS], &["the-quota"]),
    ("/access/quotas", &[CLUSTER_CONFIGS], &["the-quota"]),
    // All changes have one handler. Its form has only the values of the URL.
    ("/change/set-config?type=topics&name=the-topic&key=retention.ms", &[], &[]),
];

#[test]
fn every_route_needs_its_acls_and_shows_only_what_they_allow() {
    let singles = rights().into_iter().map(|acl| vec![acl]);
    let users: Vec<Vec<Acl>> = [rights(), Vec::new()].into_iter().chain(singles).collect();
    let cluster = Cluster::start(&users);
    // Some facts reach the pages a moment after their requests.
    let with_all = cluster.log_in(0);
    until_equal(|| faults(&with_all, &users[0]), Vec::new());
    let users = users.iter().enumerate();
    let faults = users.flat_map(|(number, acls)| faults(&cluster.log_in(number), acls));
    let faults: Vec<String> = faults.collect();
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn the_tables_have_every_route_and_show_every_fact() {
    let targets = ROUTES.iter().map(|(target, ..)| target);
    let paths = targets.map(|it| it.split_once('?').map_or(*it, |(path, _)| path));
    let known: BTreeSet<String> = paths.map(str::to_owned).collect();
    let mut routed = BTreeSet::new();
    add_routes(&Path::new(env!("CARGO_MANIFEST_DIR")).join("crates/console/src"), &mut routed);
    let differences: Vec<_> = known.symmetric_difference(&routed).collect();
    assert!(differences.is_empty(), "{differences:?}");
    for (text, _) in FACTS {
        let is_shown = ROUTES.iter().any(|(.., shown)| shown.contains(text));
        assert!(is_shown, "no route shows {text}");
    }
}

/// How the routes differ from the tables, for the user with these ACLs.
fn faults(console: &Http, acls: &[Acl]) -> Vec<String> {
    let has = |needed: &Acl| acls.iter().any(|acl| implies(*acl, *needed));
    let user = match acls {
        [(kind, operation)] => format!("{operation} on {kind}"),
        _ => format!("{} ACLs", acls.len()),
    };
    let mut faults = Vec::new();
    for &(target, needed, shown) in ROUTES {
        let mut fault = |what: String| faults.push(format!("with {user}, {target} {what}"));
        let (response, is_allowed) = (console.get(target), needed.iter().all(has));
        if response.status != if is_allowed { 200 } else { 403 } {
            fault(format!("has the status {}", response.status));
        }
        for &(text, revealing) in FACTS.iter().filter(|(text, _)| !target.contains(text)) {
            let is_due = is_allowed && shown.contains(&text) && has(&revealing[0]);
            match response.body.contains(text) {
                true if !revealing.iter().any(has) => fault(format!("shows {text}")),
                false if is_due => fault(format!("lacks {text}")),
                _ => (),
            }
        }
    }
    faults
}

/// The test has its own copy of Kafka's rule, so that it does not trust the authorizer.
fn implies((kind, granted): Acl, (needed_kind, needed): Acl) -> bool {
    use Operation as O;
    let is_implied = match needed {
        O::DESCRIBE => [O::READ, O::WRITE, O::DELETE, O::ALTER].contains(&granted),
        O::DESCRIBE_CONFIGS => granted == O::ALTER_CONFIGS,
        _ => false,
    };
    kind == needed_kind && (granted == needed || is_implied)
}

/// Reads the paths from the calls of `route`. The assets and the login are for everybody.
fn add_routes(source: &Path, paths: &mut BTreeSet<String>) {
    if source.is_dir() {
        let entries = fs::read_dir(source).expect("it is a directory");
        return entries.for_each(|it| add_routes(&it.expect("an entry").path(), paths));
    }
    if source.ends_with("src/assets.rs") || source.ends_with("src/login.rs") {
        return;
    }
    let text = fs::read_to_string(source).expect("it is text");
    let calls = Regex::new(r"\.route\(\s*([^,]+),").expect("it is valid");
    for call in calls.captures_iter(&text) {
        let constant = text.split_once(&format!("const {}: &str = ", &call[1]));
        let path = match (&call[1], constant) {
            ("&action.path()", _) => "/change/set-config",
            (_, Some((_, value))) => value.split('"').nth(1).expect("a string"),
            (literal, None) => literal.trim_matches('"'),
        };
        paths.insert(path.to_owned());
    }
}
