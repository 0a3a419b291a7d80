//! The direction of imports, between crates and between the modules of `src/`.

use std::path::{Path, PathBuf};

use super::{CRATES, code, crate_dir, is_in_word, name, node_sources, read, root, sources};

/// A crate may use every crate that a path of arrows leads to.
const CRATE_ARROWS: [&str; 11] = [
    "src -> activity, mirrors, undelete -> coordinators -> tiering -> host",
    "src -> disks -> tiering",
    "src -> schemas -> host -> console, coordinator, replication",
    "src -> console, tools -> client -> config -> network -> security -> protocol",
    "coordinator -> config",
    "console, tools -> contents, controller",
    "replication -> controller -> balancer, network, storage",
    "config -> balancer -> cluster -> security",
    "config -> tiered -> storage -> protocol",
    "contents -> registry -> protocol",
    "network, storage -> platform",
];

/// The tests of the first crate may use the second.
const TESTS_ONLY: (&str, &str) = ("coordinator", "replication");

/// The arrows between the modules of `src/`. Modules between the same two arrows do not use each other.
const MODULE_ARROWS: &str = "node -> http, server -> api -> broker -> services";

/// The arrows between the modules of `crates/host/`. The other modules are the parts of `Host`, and may use these.
const HOST_ARROWS: &str = "controller -> request, metrics -> process";

/// The arrows between the modules of `crates/controller/`.
const CONTROLLER_ARROWS: &str =
    "active -> quorum -> decisions -> metadata -> blocking, wait -> error";

/// The arrows between the modules of `crates/config/`. The subjects are all modules that the arrows do not name, and `Config` itself.
const CONFIG_ARROWS: [&str; 2] = [
    "check, describe, listing, sources -> subjects -> error, resolved_values -> settings",
    "settings -> jaas_file, table -> key -> address, duration, java_options",
];

/// The files that import upward or without an arrow, and what they import.
const EXCEPTIONS: [(&str, &str); 1] = [
    // Binds a listener that a dynamic configuration adds.
    ("src/broker/listeners.rs", "server"),
];

/// The files that open connections. All but the router probe whether a node is alive.
const CONNECTING: [&str; 4] = [
    "crates/host/src/controller/probe.rs",
    "crates/host/src/router/multiplexers.rs",
    "crates/host/src/router/pool.rs",
    "src/broker/membership/witness.rs",
];

/// The services, the creation of their topics, and the handlers that route to a coordinator.
const NAMING_INTERNAL_TOPICS: [&str; 6] = [
    "services/",
    "crates/host/src/controller/internal_topics.rs",
    "crates/host/src/controller/warnings.rs",
    "src/api/add_offsets_to_txn.rs",
    "src/api/find_coordinator.rs",
    "src/api/txn_offset_commit.rs",
];

/// These crates work without a runtime.
const WITHOUT_TOKIO: [&str; 9] = [
    "protocol",
    "security",
    "cluster",
    "balancer",
    "storage",
    "config",
    "coordinator",
    "registry",
    "contents",
];

#[test]
fn crates_use_only_the_crates_below_them() {
    for user in CRATES {
        let manifest = read(&root().join(crate_dir(user)).join("Cargo.toml"));
        let product = manifest.split("[dev-dependencies]").next().expect("a first part");
        for used in CRATES.into_iter().filter(|it| depends_on(&manifest, it)) {
            let is_for_tests = (user, used) == TESTS_ONLY && !depends_on(product, used);
            assert!(is_for_tests || leads_to(&CRATE_ARROWS, user, used), "{user} uses {used}");
        }
        let is_forbidden = |used| match used {
            "tokio" => WITHOUT_TOKIO.contains(&user),
            "kafka-protocol" => user == "storage",
            // It has the clock.
            "network" => user == "coordinator",
            // Only the node counts.
            _ => user != "host",
        };
        for used in ["tokio", "kafka-protocol", "network", "metrics"] {
            let uses = depends_on(&manifest, used);
            assert!(!uses || !is_forbidden(used), "{user} uses {used}");
        }
    }
    let workspace = read(&root().join("Cargo.toml"));
    let listed = workspace.matches("package = \"sordini-").count();
    assert_eq!(listed, CRATES.len() + 1, "CRATES lacks a crate");
    // The last one is the simulator, which would replace the product's system calls.
    for user in CRATES.into_iter().chain(["."]) {
        let manifest = read(&root().join(crate_dir(user)).join("Cargo.toml"));
        let (_, product) = manifest.split_once("\n[dependencies]").unwrap_or_default();
        let product = product.split("[dev-dependencies]").next();
        assert!(!depends_on(product.unwrap_or_default(), "simulator"));
    }
}

#[test]
fn the_modules_of_the_node_use_only_the_modules_below_them() {
    let upward = upward_imports("src", MODULE_ARROWS);
    let upward: Vec<(&str, &str)> = upward.iter().map(|(a, b)| (&**a, &**b)).collect();
    assert_eq!(upward, EXCEPTIONS);
}

#[test]
fn the_modules_of_the_host_use_only_the_modules_below_them() {
    let mut upward = upward_imports("crates/host/src", HOST_ARROWS);
    let layers = Vec::from_iter(HOST_ARROWS.split(|c| !is_in_word(c)));
    upward.retain(|(file, _)| file.split(['/', '.']).nth(3).is_some_and(|it| layers.contains(&it)));
    assert_eq!(upward, []);
}

#[test]
fn the_modules_of_the_controller_use_only_the_modules_below_them() {
    assert_eq!(upward_imports("crates/controller/src", CONTROLLER_ARROWS), []);
}

#[test]
fn the_modules_of_the_configuration_use_only_the_modules_below_them() {
    const DIR: &str = "crates/config/src";
    let named = Vec::from_iter(CONFIG_ARROWS.iter().flat_map(|it| it.split(|c| !is_in_word(c))));
    let layer =
        |module: &str| named.iter().find(|it| **it == module).copied().unwrap_or("subjects");
    let mut edges = Vec::new();
    // Without arrows, every import of another module counts as upward.
    for (file, used) in upward_imports(DIR, "") {
        let user = file.split(['/', '.']).nth(3).expect("a module").to_owned();
        if user == "tests" {
            continue;
        }
        let is_module = root().join(format!("{DIR}/{used}.rs")).exists();
        assert!(is_module || used == "Config", "{file} must import {used} from its module");
        let (from, to) = (layer(&user), layer(&used));
        assert!(from == to || leads_to(&CONFIG_ARROWS, from, to), "{file} uses {used}");
        edges.push((user, used));
    }
    // An import of a module that imports nothing is part of no circle.
    while let Some(at) = edges.iter().position(|(_, used)| edges.iter().all(|it| it.0 != *used)) {
        edges.swap_remove(at);
    }
    assert!(edges.is_empty(), "these imports form a circle, or lead to one: {edges:?}");
}

#[test]
fn only_the_router_and_the_probes_connect_to_other_nodes() {
    let connects = |path: &PathBuf| code(path).contains("Peer::connect");
    let found: Vec<String> =
        node_sources().into_iter().filter(connects).map(|it| name(&it)).collect();
    assert_eq!(found, CONNECTING);
}

#[test]
fn internal_topics_are_named_only_by_their_table_and_their_services() {
    let names = [
        "topic_name::OFFSETS",
        "topic_name::TRANSACTIONS",
        "topic_name::SHARE_STATE",
        "metadata::TOPIC",
    ];
    for path in node_sources() {
        let (text, name) = (code(&path), name(&path));
        let may_name = NAMING_INTERNAL_TOPICS.iter().any(|it| name.starts_with(it));
        let named = names.iter().find(|it| text.contains(*it));
        assert!(may_name || named.is_none(), "{name} has {named:?}: use Config::topic_allows");
    }
}

#[test]
fn the_architecture_page_shows_these_arrows() {
    let page = read(&root().join("ARCHITECTURE.md"));
    for arrows in CRATE_ARROWS
        .iter()
        .chain(&[MODULE_ARROWS, HOST_ARROWS, CONTROLLER_ARROWS])
        .chain(&CONFIG_ARROWS)
    {
        assert!(page.contains(arrows), "{arrows}");
    }
}

#[test]
fn imports_are_found_in_trees_in_paths_and_behind_super() {
    let text = "\
use crate::{a::{x, y}, b,
    c::Z};
// crate::comment
use super::sibling;
fn f() { $crate::d::g(); super::super::e::g(); other_crate::h(); }
pub(crate) struct S;
";
    assert_eq!(imports(text, 2), ["a", "b", "c", "d", "e"]);
}

/// The files of `dir` that import a module against the `arrows`, with that module.
fn upward_imports(dir: &str, arrows: &str) -> Vec<(String, String)> {
    let mut upward = Vec::new();
    for path in sources(dir) {
        let module = path.with_extension("");
        let module = module.strip_prefix(root().join(dir)).expect("under it");
        let user = top_of(module);
        if ["lib", "main"].contains(&user) {
            continue;
        }
        for used in imports(&code(&path), module.iter().count()) {
            if used != user && !leads_to(&[arrows], user, &used) {
                upward.push((name(&path), used));
            }
        }
    }
    upward.dedup();
    upward
}

fn top_of(module: &Path) -> &str {
    let top = module.iter().next().and_then(|top| top.to_str());
    top.expect("a module")
}

fn depends_on(manifest: &str, name: &str) -> bool {
    let mut rests = manifest.lines().filter_map(|line| line.strip_prefix(name));
    rests.any(|rest| rest.starts_with([' ', '.', '=']))
}

fn leads_to(arrows: &[&str], from: &str, to: &str) -> bool {
    arrows.iter().any(|line| {
        let layers = line.split(" -> ").map(|layer| layer.split(", "));
        let mut below = layers.skip_while(|layer| !layer.clone().any(|it| it == from));
        let mut next = below.nth(1).into_iter().flatten();
        next.any(|next| next == to || leads_to(arrows, next, to))
    })
}

/// The items of the crate's root that `text` names. `depth` counts the modules between the root and the text.
fn imports(text: &str, depth: usize) -> Vec<String> {
    let lines = text.lines().filter_map(|line| line.split("//").next());
    let text = lines.collect::<Vec<_>>().join(" ");
    let text = text.replace(&"super::".repeat(depth), "crate::");
    let starts = text.match_indices("crate::");
    let starts = starts.filter(|(at, _)| !text[..*at].ends_with(is_in_word));
    let trees = starts.map(|(at, root)| &text[at + root.len()..]);
    trees.flat_map(branches).collect()
}

/// The first segment of each path in a `use` tree: `{a::{x, y}, b}` has `a` and `b`.
pub(super) fn branches(tree: &str) -> Vec<String> {
    let word = |text: &str| -> String {
        let chars = text.trim_start().chars();
        chars.take_while(|c| is_in_word(*c)).collect()
    };
    if !tree.starts_with('{') {
        return vec![word(tree)];
    }
    let (mut branches, mut open) = (Vec::new(), 0);
    for (at, c) in tree.char_indices() {
        open += i32::from(c == '{') - i32::from(c == '}');
        match (open, c) {
            (0, _) => break,
            (1, '{' | ',') => branches.push(word(&tree[at + 1..])),
            _ => (),
        }
    }
    branches.retain(|branch| !branch.is_empty());
    branches
}
