//! The flags, settings, metrics, routes and API versions that the manual of 0.5.0 shows are still there.
//!
//! The pages never change. They are in an archive, so that the test needs no history:
//!
//! ```text
//! git archive -o tests/released/32e4e72/manual.tar.gz 32e4e72 README.md ':(glob)docs/*.md'
//! ```
//!
//! Each test checks how much it has found, because a rule that matches nothing would pass for ever.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
};

use config::{Config, Entry};
use regex::{Regex, regex};

use super::{SEVENTH, output, sordini, unpack};
use crate::common::{
    TestBroker,
    http::{CONSOLE, Http, REGISTRY},
};

/// The manual names these flags of other programs, or says that sordini lacks them.
const FOREIGN_FLAGS: [&str; 8] = [
    "--admin.config",
    "--build",
    "--cacert",
    "--force-conflicts",
    "--metadata",
    "--no-hooks",
    "--released",
    "--zookeeper",
];

/// The text of each page, by the name of its file.
struct Manual(BTreeMap<String, String>);

/// The help of each tool, such as `cluster`, and of each action, such as `cluster health`. The program's own has the empty name.
struct Helps(BTreeMap<String, String>);

#[test]
fn every_tool_takes_the_flags_of_its_examples() {
    let (manual, helps) = (Manual::read(), Helps::read());
    let table = manual.section("command-line.md", "Tools");
    let tools = first_cells(table);
    assert_found("tools", tools.len(), 30);
    for tool in &tools {
        assert!(helps.0.contains_key(*tool), "sordini {tool}");
    }

    let text = manual.text().replace("\\\n", " ");
    let mut shown = BTreeSet::new();
    for line in captures(regex!(r"(?m)(?:^ +|`|[$|;] )sordini ([a-z][^`|;#\n]*)"), &text) {
        // The rest is another program's command line.
        let own = line.split(" -- ").next().unwrap_or(line);
        let words: Vec<&str> = own.split_whitespace().collect();
        if tools.contains(words[0]) {
            let command = helps.command_of(&words);
            shown.extend(flags(own).map(|flag| (command.clone(), flag)));
        }
    }
    assert_found("flags of commands", shown.len(), 200);
    shown.retain(|(command, flag)| !helps.takes(command, flag));
    assert!(shown.is_empty(), "{shown:?}");
    assert!(!helps.takes("topics", "--no-such-flag"));
    assert!(!helps.takes("cluster health", "--no-such-flag"));
}

#[test]
fn some_tool_takes_each_flag_that_the_text_names() {
    let (text, helps) = (Manual::read().text(), Helps::read());
    let mut shown = captures(regex!(r"`(--[a-z][\w.-]*)"), &text);
    assert_found("flags", shown.len(), 110);
    let known: BTreeSet<&str> = helps.0.values().flat_map(|help| flags(help)).collect();
    shown.retain(|flag| !FOREIGN_FLAGS.contains(flag) && !known.contains(flag));
    assert!(shown.is_empty(), "{shown:?}");
}

#[test]
fn every_setting_is_known() {
    let manual = Manual::read();
    let section = |heading| manual.section("settings.md", heading);
    let (idle_broker, idle_group) =
        section("Keys without effect").split_once("\nGroup keys:").expect("two lists");
    let listing = sordini(&["config"]);
    let of_broker = captures(regex!(r"(?m)^(?:# )?([\w.]+)"), &listing);
    let config = Config::single_node(&[]).expect("a valid configuration");

    let mut broker = first_cells(section("Keys of sordini"));
    broker.extend(first_cells(section("Broker keys")));
    broker.extend(list_items(idle_broker));
    assert_found("broker keys", broker.len(), 400);
    broker.retain(|key| !of_broker.contains(key));
    assert!(broker.is_empty(), "{broker:?}");

    let topic = first_cells(section("Topic keys"));
    assert_found("topic keys", topic.len(), 50);
    assert_described(&topic, |set| config.describe_topic(set));

    let mut group = first_cells(section("Group keys"));
    group.extend(list_items(idle_group));
    assert_found("group keys", group.len(), 25);
    assert_described(&group, |set| config.describe_group(set));

    let client_metrics = first_cells(section("Client metrics keys"));
    assert_found("client metrics keys", client_metrics.len(), 3);
    assert_described(&client_metrics, |set| config.describe_client_metrics(set));
}

#[test]
fn every_metric_has_its_name() {
    let manual = Manual::read();
    let mut shown = first_cells(&manual.0["metrics.md"]);
    assert_found("metrics", shown.len(), 230);
    shown.retain(|name| host::metrics::list::ALL.iter().all(|it| it.name != *name));
    assert!(shown.is_empty(), "{shown:?}");
}

#[test]
fn every_api_is_served_in_its_versions() {
    let manual = Manual::read();
    let table = manual.section("compatibility.md", "APIs and versions");
    let rows = regex!(r"(?m)^\| (\d+) \| \w+ \| (\d+)(?:-(\d+))?").captures_iter(table);
    let rows: Vec<_> = rows.collect();
    assert_found("APIs", rows.len(), 90);
    for row in rows {
        let number = |at| row.get(at).and_then(|it| it.as_str().parse::<i16>().ok());
        let mut served = protocol::api::versions::SERVED.iter();
        let served = served.find(|(key, _)| Some(*key as i16) == number(1));
        for version in [2, 3].into_iter().filter_map(number) {
            assert!(served.is_some_and(|(_, it)| it.contains(version)), "{}", &row[0]);
        }
    }
}

#[test]
fn every_route_is_served() {
    let manual = Manual::read();
    let text = manual.text();
    let mut shown = BTreeSet::new();
    let url = regex!(r"(?:-X (\w+) )?[\w-]+:(9404|8081|9480)([/>][\w/-]*)( --json)?");
    for found in url.captures_iter(&text) {
        let part = |at| found.get(at).map(|it| it.as_str());
        let method = part(1).or(part(4).map(|_| "POST")).unwrap_or("GET");
        // A link such as <http://localhost:9480> ends without a path.
        let path = part(3).filter(|it| *it != ">").unwrap_or("/");
        shown.insert((part(2).expect("a port"), method, path));
    }
    let probes = captures(regex!(r"`(/health/\w+)"), &text);
    shown.extend(probes.into_iter().map(|path| ("9404", "GET", path)));
    let of_registry = manual.0["schema-registry.md"].split("\n## What is not served").next();
    let of_registry = captures(regex!(r"`(/[\w/-]+)"), of_registry.expect("a page"));
    shown.extend(of_registry.into_iter().map(|path| ("8081", "GET", path)));
    assert_found("routes", shown.len(), 11);

    let broker =
        TestBroker::start_with(&[("sordini.metrics.listener", "127.0.0.1:0"), REGISTRY, CONSOLE]);
    let monitoring = broker.running.as_ref().and_then(|it| it.metrics_address());
    let clients = BTreeMap::from([
        ("9404", Http::new(monitoring.expect("metrics are served"))),
        ("8081", broker.registry()),
        ("9480", broker.console()),
    ]);
    // The examples read this subject.
    clients["8081"].register("orders-value", "AVRO", r#""string""#);
    for (port, method, path) in shown {
        // A route may refuse the empty body, and a probe may fail.
        let response = clients[port].call(method, path, "");
        assert!(![404, 405].contains(&response.status), "{method} {path}: {response:?}");
    }
    for (port, client) in clients {
        assert_eq!(client.get("/no-such-route").status, 404, "{port}");
    }
}

impl Manual {
    fn read() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        unpack(SEVENTH, "manual.tar.gz", dir.path(), &[]);
        let pages = fs::read_dir(dir.path().join("docs")).expect("the pages");
        let paths = pages.map(|it| it.expect("a page").path());
        let pages = paths.chain([dir.path().join("README.md")]).map(|path| {
            let name = path.file_name().expect("a name").to_string_lossy().into_owned();
            (name, fs::read_to_string(path).expect("text"))
        });
        Self(pages.collect())
    }

    fn text(&self) -> String {
        self.0.values().map(String::as_str).collect()
    }

    fn section(&self, page: &str, heading: &str) -> &str {
        let (_, rest) = self.0[page].split_once(&format!("\n## {heading}\n")).expect(heading);
        rest.split("\n## ").next().unwrap_or(rest)
    }
}

impl Helps {
    fn read() -> Self {
        let mut helps = BTreeMap::new();
        let mut unread = vec![String::new()];
        while let Some(command) = unread.pop() {
            let help = sordini(&Vec::from_iter(command.split_whitespace().chain(["--help"])));
            let below = subcommands(&help).into_iter();
            unread.extend(below.map(|name| format!("{command} {name}").trim().to_owned()));
            helps.insert(command, help);
        }
        Self(helps)
    }

    /// The tool of a command line, with its action if the line has one.
    fn command_of(&self, words: &[&str]) -> String {
        let tool = words[0];
        let actions = subcommands(&self.0[tool]);
        if let Some(action) = words[1..].iter().find(|it| actions.contains(**it)) {
            return format!("{tool} {action}");
        }
        let names_action = words.get(1).is_some_and(|it| regex!(r"^[a-z][a-z-]*$").is_match(it));
        assert!(actions.is_empty() || !names_action, "an unknown action: {words:?}");
        tool.to_owned()
    }

    fn takes(&self, command: &str, flag: &str) -> bool {
        let tool = command.split(' ').next().unwrap_or(command);
        if [command, tool].iter().any(|it| flags(&self.0[*it]).any(|it| it == flag)) {
            return true;
        }
        // The help leaves out aliases, so the parser decides. `--help` keeps the tool from running.
        let option = format!("{flag}=1");
        let words = command.split_whitespace().chain([option.as_str(), "--help"]);
        let error = output(&Vec::from_iter(words)).stderr;
        !String::from_utf8_lossy(&error).contains("unexpected argument")
    }
}

#[track_caller]
fn assert_found(what: &str, count: usize, min: usize) {
    assert!(min <= count, "only {count} {what} were found in the manual");
}

/// Some keys are described only where they are set, so all are set. A key that is not known stays undescribed.
#[track_caller]
fn assert_described(
    keys: &BTreeSet<&str>,
    describe: impl Fn(&BTreeMap<String, String>) -> Vec<Entry>,
) {
    let described = describe(&keys.iter().map(|key| ((*key).to_owned(), "1".to_owned())).collect());
    let unknown = keys.iter().filter(|key| described.iter().all(|it| it.name != **key));
    let unknown: Vec<_> = unknown.collect();
    assert!(unknown.is_empty(), "{unknown:?}");
}

fn subcommands(help: &str) -> BTreeSet<&str> {
    // The lists of commands come first, under one heading or several.
    let lists = regex!(r"(?m)^(Arguments|Options):$").split(help).next();
    let mut names = captures(regex!(r"(?m)^  ([a-z][\w-]*)"), lists.unwrap_or_default());
    names.remove("help");
    names
}

fn flags(text: &str) -> impl Iterator<Item = &str> {
    regex!(r"\B--[a-z](?:[\w.-]*\w)?").find_iter(text).map(|it| it.as_str())
}

/// The names in the first column of the tables.
fn first_cells(text: &str) -> BTreeSet<&str> {
    let cells = captures(regex!(r"(?m)^\| ?(`[^|]+)"), text);
    cells.into_iter().flat_map(|cell| captures(regex!(r"`([\w.-]+)"), cell)).collect()
}

/// The names in the lists.
fn list_items(text: &str) -> BTreeSet<&str> {
    let items = text.lines().filter(|line| line.starts_with("- "));
    items.flat_map(|item| captures(regex!(r"`([\w.]+)`"), item)).collect()
}

/// The first group of each match.
fn captures<'t>(pattern: &Regex, text: &'t str) -> BTreeSet<&'t str> {
    pattern.captures_iter(text).filter_map(|it| Some(it.get(1)?.as_str())).collect()
}
