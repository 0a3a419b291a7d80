//! What a reviewer would otherwise have to repeat.

#[path = "tidy/alerts.rs"]
mod alerts;
#[path = "tidy/direction.rs"]
mod direction;
#[path = "tidy/words.rs"]
mod words;

use std::{
    fs,
    path::{Path, PathBuf},
};

/// The root of the repository.
fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn files_under(dir: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    let mut todo = vec![root().join(dir)];
    while let Some(dir) = todo.pop() {
        for entry in fs::read_dir(&dir).expect("a directory of the repository") {
            let path = entry.expect("an entry").path();
            if path.is_dir() {
                todo.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                files.push(path);
            }
        }
    }
    files.sort();
    files
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|err| panic!("{}: {err}", path.display()))
}

/// A path as it is written in the repository.
fn name(path: &Path) -> String {
    let name = path.strip_prefix(root()).expect("under the root");
    name.display().to_string()
}

const TEST_ONLY: &str = "#[cfg(test)]";

/// A file without the items that are there for tests only.
fn code(path: &Path) -> String {
    without_tests(&read(path))
}

/// Code that is formatted: an item ends with the first line that is not indented more than it and ends a statement or a
/// block.
fn without_tests(text: &str) -> String {
    let mut code = String::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        if line.trim_start() != TEST_ONLY {
            code.push_str(line);
            code.push('\n');
            continue;
        }
        let indent = &line[..line.len() - TEST_ONLY.len()];
        for line in lines.by_ref() {
            let rest = line.get(indent.len()..).unwrap_or_default();
            if !rest.starts_with(' ') && rest.ends_with([';', '}']) {
                break;
            }
        }
    }
    code
}

/// The files of the modules that are there for tests only: their text, and of what they hold in turn.
fn test_modules(files: &[PathBuf]) -> Vec<PathBuf> {
    let declared = files.iter().flat_map(|path| {
        let text = read(path);
        let lines: Vec<&str> = text.lines().collect();
        let names = lines.windows(2).filter(|pair| pair[0] == TEST_ONLY);
        let names = names.filter_map(|pair| pair[1].split_once("mod ")?.1.strip_suffix(';'));
        let dir = path.with_extension("");
        let names: Vec<PathBuf> = names.map(|name| dir.join(name)).collect();
        names
    });
    declared.collect()
}

/// The files of a directory that end up in the program.
fn sources(dir: &str) -> Vec<PathBuf> {
    let files = files_under(dir);
    let tests = test_modules(&files);
    let is_test = |path: &PathBuf| {
        let module = path.with_extension("");
        tests.iter().any(|test| module.starts_with(test))
    };
    files.into_iter().filter(|path| !is_test(path)).collect()
}

/// The crates below `src/`.
const CRATES: [&str; 25] = [
    "platform",
    "protocol",
    "security",
    "storage",
    "tiered",
    "registry",
    "contents",
    "network",
    "cluster",
    "balancer",
    "controller",
    "replication",
    "config",
    "coordinator",
    "client",
    "tools",
    "console",
    "host",
    "activity",
    "coordinators",
    "disks",
    "mirrors",
    "schemas",
    "tiering",
    "undelete",
];

/// The directory of a crate. Those on the path of a record stay at the top.
fn crate_dir(name: &str) -> String {
    match name {
        "." | "protocol" | "storage" | "replication" => name.to_owned(),
        _ if root().join("services").join(name).exists() => format!("services/{name}"),
        _ => format!("crates/{name}"),
    }
}

/// The files of the running node: `src/`, the host and the services.
fn node_sources() -> Vec<PathBuf> {
    ["crates/host/src", "services", "src"].into_iter().flat_map(sources).collect()
}

/// The files of all crates that end up in the program.
fn all_sources() -> Vec<PathBuf> {
    let crates = CRATES.iter().flat_map(|name| sources(&format!("{}/src", crate_dir(name))));
    crates.chain(sources("src")).collect()
}

/// `ListOffsets` to `list_offsets`.
fn snake(name: &str) -> String {
    let mut snake = String::new();
    for (at, c) in name.chars().enumerate() {
        if c.is_uppercase() && 0 < at {
            snake.push('_');
        }
        snake.extend(c.to_lowercase());
    }
    snake
}

#[test]
fn every_served_key_has_its_file_and_its_line_in_dispatch() {
    let dispatch = read(&root().join("src/server/dispatch.rs"));
    for (key, _) in protocol::api::versions::SERVED {
        let name = format!("{key:?}");
        let name = name.trim_suffix("Key");
        let files = ["src/api", "crates/host/src/controller/handlers"]
            .map(|dir| root().join(format!("{dir}/{}.rs", snake(name))));
        let file = files.into_iter().find(|it| it.exists());
        let file = file.unwrap_or_else(|| panic!("{name} is served but has no file in src/api"));
        assert!(
            dispatch.contains(&format!("Req::{name}("))
                || dispatch.contains(&format!("Body::{name}(")),
            "{name} has no line in dispatch.rs"
        );
        let head = read(&file).lines().next().unwrap_or_default().to_owned();
        let key = *key as i16;
        assert!(
            head.starts_with(&format!("//! {name} (key {key})")),
            "{} should begin with `//! {name} (key {key})`, not `{head}`",
            file.display()
        );
    }
}

#[test]
fn every_file_in_the_directory_of_apis_has_a_key() {
    let api = root().join("src/api");
    for path in sources("src/api").iter().filter(|it| it.parent() == Some(&api)) {
        let head = read(path).lines().next().unwrap_or_default().to_owned();
        let key = head.strip_prefix("//! ").and_then(|it| it.split_once(" (key "));
        let is_named = key.is_some_and(|(name, _)| path.ends_with(snake(name) + ".rs"));
        assert!(
            is_named || path.ends_with("common.rs"),
            "{}: move it to common/, or below its key",
            name(path)
        );
    }
}

/// Whoever is asked for something looks whether the client may have it.
#[test]
fn every_api_asks_for_a_right() {
    // Anybody may ask for these. What only brokers ask of controllers is checked in `dispatch.rs`. A token is renewed and
    // expired by its owner and its renewers, whatever other rights they have. Descriptions of topologies are refused to all.
    let open = [
        "ApiVersions",
        "SaslHandshake",
        "SaslAuthenticate",
        "RenewDelegationToken",
        "ExpireDelegationToken",
        "StreamsGroupTopologyDescriptionUpdate",
        "GetTelemetrySubscriptions",
        "PushTelemetry",
    ];
    let served = protocol::api::versions::SERVED.iter().map(|(key, _)| *key);
    let of_brokers = protocol::api::versions::OF_CONTROLLERS_ALONE;
    for key in served.filter(|key| !of_brokers.contains(key)) {
        let name = format!("{key:?}");
        let name = name.trim_suffix("Key");
        let file = format!("src/api/{}.rs", snake(name));
        let code = code(&root().join(&file));
        let asks = [
            "access",
            "partition_for(",
            "call_group_for(",
            "readable_topics.check(",
            "config_resource::",
            "share_fetch::",
            "share_state::",
        ];
        assert!(
            open.contains(&name) || asks.iter().any(|it| code.contains(it)),
            "{file} asks for no right"
        );
    }
}

/// The logger of each line that a file logs: its constant `LOG` where the line names it, and otherwise its module path.
fn loggers(path: &Path) -> Vec<String> {
    const MACROS: [&str; 5] = ["trace!(", "debug!(", "info!(", "warn!(", "error!("];
    let text = code(path);
    let file = name(&path.with_extension(""));
    let (dir, module) = file.split_once("src/").expect("a crate's source");
    // The last name in a manifest's head is that of the library, or else that of the package.
    let manifest = read(&root().join(dir).join("Cargo.toml"));
    let names = manifest.lines().take_while(|line| *line != "[dependencies]");
    let library = names.filter_map(|line| line.strip_prefix("name = ")).last().expect("a name");
    let library = library.trim_matches('"').replace('-', "_");
    let module = match module {
        "lib" | "main" => library,
        _ => format!("{library}::{}", module.replace('/', "::")),
    };
    let constant = text.split_once("const LOG: &str = \"");
    let constant = constant.and_then(|(_, rest)| rest.split('"').next());
    let lines = MACROS.iter().flat_map(|name| text.match_indices(name));
    let lines = lines.filter(|(at, _)| !text[..*at].ends_with(is_in_word));
    let logger = |(at, name): (usize, &str)| match constant {
        Some(logger) if text[at + name.len()..].trim_start().starts_with("target: LOG") => {
            logger.to_owned()
        }
        _ => module.clone(),
    };
    lines.map(logger).collect()
}

fn is_in_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// Clients change the levels of these by name.
#[test]
fn every_module_that_logs_has_a_logger() {
    let mut modules: Vec<String> = all_sources().iter().flat_map(|path| loggers(path)).collect();
    modules.sort();
    modules.dedup();
    let list = "crates/host/src/process/logging/modules.rs";
    let text = read(&root().join(list));
    let listed = text.lines().filter_map(|line| line.trim().strip_prefix('"'));
    let mut listed: Vec<&str> = listed.filter_map(|line| line.strip_suffix("\",")).collect();
    // Its sources are not in the workspace.
    listed.retain(|module| *module != "openraft");
    assert_eq!(listed, modules, "{list} should list the second");
}

#[test]
fn only_the_edges_touch_sockets_and_files() {
    let sockets = ["TcpStream", "TcpListener", "UdpSocket"];
    for path in all_sources() {
        let (text, name) = (code(&path), name(&path));
        let may_connect = name.starts_with("src/server/")
            || name == "src/http.rs"
            || name.starts_with("crates/platform/")
            || name.starts_with("crates/network/src/peer")
            || name.starts_with("crates/network/src/stream");
        for word in sockets.iter().filter(|_| !may_connect) {
            // An example in a head comment is no code of the program.
            let mut lines = text.lines().filter(|line| !line.starts_with("//!"));
            assert!(lines.all(|line| !line.contains(word)), "{name} uses {word}");
        }
        if name.starts_with("storage/") && name != "storage/src/disk.rs" {
            assert!(!text.contains("fs::File") && !text.contains("std::fs"), "{name} uses files");
            assert!(!text.contains("SystemTime::now"), "{name} reads the clock");
        }
    }
}

/// `scripts/toolchains macos` finds the calls that macOS lacks. It cannot find these.
#[test]
fn only_the_platform_crate_depends_on_linux() {
    for path in all_sources() {
        let (text, name) = (code(&path), name(&path));
        let names_kernel_file = text.contains("\"/proc/") || text.contains("\"/sys/");
        let depends =
            text.contains("target_os") || names_kernel_file && !text.contains("kernel_file");
        assert!(!depends || name.starts_with("crates/platform/"), "{name}");
    }
}

#[test]
fn plain_cargo_test_covers_every_crate() {
    let manifest = read(&root().join("Cargo.toml"));
    let members = manifest.lines().find(|it| it.starts_with("default-members"));
    for name in CRATES.into_iter().chain(["."]) {
        let dir = crate_dir(name);
        let member = if dir.starts_with("services/") { "services/*" } else { &dir };
        assert!(members.is_some_and(|it| it.contains(&format!("\"{member}\""))), "{name}");
    }
}

/// Whether a file is of `protocol`, `coordinator` or the controller's decisions, or says that it is pure.
fn is_pure(path: &Path) -> bool {
    let name = name(path);
    let text = read(path);
    let mut head = text.lines().take_while(|line| line.len() > 3);
    name.starts_with("protocol/")
        || name.starts_with("crates/coordinator/")
        || name.starts_with("crates/controller/src/decisions")
        || head.any(|line| line.contains("(pure)") || line.contains(" Pure."))
}

#[test]
fn what_is_pure_neither_waits_nor_asks_for_the_time() {
    let mut count = 0;
    for path in all_sources() {
        if !is_pure(&path) {
            continue;
        }
        count += 1;
        let text = code(&path);
        for word in
            ["std::fs", "SystemTime", "Instant", "clock::", "thread::", "tokio", "Mutex", "RwLock"]
        {
            assert!(!text.contains(word), "{} is pure and uses {word}", path.display());
        }
    }
    assert!(70 < count, "{count}");
}

/// `network::task` says why.
#[test]
fn the_node_the_controller_and_replication_start_tasks_behind_trait_objects() {
    for path in
        [node_sources(), sources("crates/controller/src"), sources("replication/src")].concat()
    {
        let text = code(&path);
        for word in ["tokio::spawn(", "tokio::task::spawn_blocking("] {
            assert!(!text.contains(word), "{} uses {word}", name(&path));
        }
    }
}

/// With `doctest = false`, such an example would never run.
#[test]
fn a_crate_without_doc_tests_has_no_example_in_rust() {
    let skips = |it: &&str| {
        read(&root().join(crate_dir(it)).join("Cargo.toml")).contains("doctest = false")
    };
    for dir in CRATES.into_iter().filter(skips) {
        for path in files_under(&format!("{}/src", crate_dir(dir))) {
            let text = read(&path);
            let fences = text.lines().filter_map(|line| {
                let line = line.trim_start();
                line.strip_prefix("/// ```").or(line.strip_prefix("//! ```"))
            });
            for language in fences.step_by(2) {
                assert_eq!(language, "text", "{}", name(&path));
            }
        }
    }
}

/// With it, a name or a record could become markup.
#[test]
fn the_console_escapes_all_text() {
    for path in sources("crates/console/src") {
        let text = code(&path);
        assert!(!text.contains("already_escaped"), "{} bypasses the escaping", name(&path));
    }
}

/// The file is `dist/uPlot.esm.js` of the npm package `uplot@1.6.32`.
#[test]
fn uplot_is_as_its_authors_released_it() {
    let text = read(&root().join("crates/console/assets/uplot/uPlot.esm.js"));
    let sum = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, text.as_bytes());
    assert_eq!(
        format!("{sum:?}"),
        "SHA256:5dd9b3281aa64b461b42d9945f6adb2649d346502b12281a9ae0d46599a80eba"
    );
}

/// Lines that a file may have without its tests: more, and it is about two things.
const LINES_MAX: usize = 700;

/// A table of keys is one thing.
const LONGER: [&str; 1] = ["crates/config/src/table.rs"];

#[test]
fn no_file_has_outgrown_its_reader() {
    for path in all_sources() {
        let (lines, name) = (code(&path).lines().count(), name(&path));
        assert!(
            lines <= LINES_MAX || LONGER.contains(&&*name),
            "{name} has {lines} lines without its tests"
        );
    }
}

#[test]
fn a_module_is_a_file_of_its_name_beside_its_directory() {
    let dirs = CRATES.iter().chain(&["bench"]).map(|name| format!("{}/src", crate_dir(name)));
    for path in dirs.flat_map(|dir| files_under(&dir)).chain(files_under("src")) {
        assert!(
            !path.ends_with("mod.rs"),
            "{}: call it after the module, beside the directory",
            path.display()
        );
    }
}

#[test]
fn what_is_for_tests_only_is_left_out_and_nothing_else() {
    let text = "\
use a;
#[cfg(test)]
use b;
fn c() {}
#[cfg(test)]
mod tests;
#[cfg(test)]
#[derive(Debug)]
struct D {
    e: E,
}
impl F {
    fn g() {}

    #[cfg(test)]
    fn h(
        i: I,
    ) -> J {
        k();
    }

    fn l() {}
}
#[cfg(test)]
mod tests {
    fn m() {
    }
}
fn n() {}
";
    let kept = "\
use a;
fn c() {}
impl F {
    fn g() {}


    fn l() {}
}
fn n() {}
";
    assert_eq!(without_tests(text), kept);
}

#[test]
fn no_test_sleeps_and_no_code_is_left_for_later() {
    let words =
        ["to".to_owned() + "do!(", "unimple".to_owned() + "mented!(", "FIX".to_owned() + "ME"];
    for dir in ["src", "tests", "protocol", "storage", "replication", "crates", "services"] {
        for path in files_under(dir) {
            let text = read(&path);
            for word in &words {
                assert!(!text.contains(word), "{}: {word}", path.display());
            }
            let is_test = name(&path).split('/').any(|part| part == "tests");
            let sleeps = "thread::sl".to_owned() + "eep";
            assert!(!is_test || !text.contains(&sleeps), "{} sleeps", path.display());
        }
    }
}

/// nextest accepts a filter that matches nothing, so a renamed test would lose its settings unnoticed.
#[test]
fn the_tests_that_the_runner_names_exist() {
    let files = ["tests", "crates"].map(files_under).concat();
    let text = String::from_iter(files.iter().map(|path| read(path)));
    let settings = read(&root().join(".config/nextest.toml"));
    let named = settings.split("test(=").skip(1).filter_map(|it| it.split_once(')'));
    for (test, _) in named {
        let function = test.rsplit("::").next().expect("a last part");
        assert!(text.contains(&format!("fn {function}(")), "there is no test {test}");
    }
}

#[test]
fn the_dashboard_and_the_alerts_ask_for_metrics_that_there_are() {
    let known: Vec<&str> = host::metrics::list::ALL.iter().map(|metric| metric.name).collect();
    let dashboard = read(&root().join("grafana/dashboards/sordini.json"));
    let queries = dashboard + &alerts::rules();
    let words = queries.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let asked = words.filter(|word| {
        let mut prefixes = ["kafka_", "sordini_", "process_"].iter();
        prefixes.any(|prefix| word.starts_with(prefix))
    });
    let mut count = 0;
    for word in asked {
        let summary = ["_sum", "_count"].map(|suffix| word.strip_suffix(suffix));
        let there =
            known.contains(&word) || summary.iter().flatten().any(|name| known.contains(name));
        assert!(there, "the dashboard or an alert asks for {word}");
        count += 1;
    }
    assert!(20 < count, "{count}");
}

/// The pages for readers, from the repository's root.
fn pages() -> Vec<PathBuf> {
    let mut pages = Vec::new();
    for dir in [
        ".",
        "docs",
        "docs/internals",
        "examples",
        "compat-tests",
        "compat-tests/clients",
        "compat-tests/harness/talk",
    ] {
        for entry in fs::read_dir(root().join(dir)).expect("a directory of the repository") {
            let path = entry.expect("an entry").path();
            if path.extension().is_some_and(|extension| extension == "md") {
                pages.push(path);
            }
        }
    }
    pages
}

/// A page's lines without its code blocks: fenced ones, and indented ones after an empty line.
fn prose(text: &str) -> Vec<&str> {
    let (mut is_fenced, mut is_indented, mut was_empty) = (false, false, true);
    let mut lines = Vec::new();
    for line in text.lines() {
        let is_empty = line.trim().is_empty();
        is_indented =
            line.starts_with("    ") && (was_empty || is_indented) || is_indented && is_empty;
        was_empty = is_empty;
        let is_fence = line.trim_start().starts_with("```");
        is_fenced ^= is_fence;
        if !is_fence && !is_fenced && !is_indented {
            lines.push(line);
        }
    }
    lines
}

/// What `](...)` points at, in the order of the page.
fn links<'a>(prose: &[&'a str]) -> Vec<&'a str> {
    let links = prose.iter().flat_map(|line| line.split("](").skip(1));
    links.filter_map(|rest| rest.split(')').next()).collect()
}

/// The anchors under which GitHub shows a page's headings.
fn anchors(text: &str) -> Vec<String> {
    let headings = prose(text).into_iter().filter(|line| line.starts_with('#'));
    let anchor = |heading: &str| -> String {
        let heading = heading.trim_start_matches('#').trim().to_lowercase();
        let kept = |c: &char| c.is_alphanumeric() || [' ', '-', '_'].contains(c);
        let heading = heading.chars().filter(kept);
        heading.map(|c| if c == ' ' { '-' } else { c }).collect()
    };
    headings.map(anchor).collect()
}

#[test]
fn links_between_pages_lead_to_files_and_headings_that_exist() {
    let mut count = 0;
    for page in pages() {
        let text = read(&page);
        for link in links(&prose(&text)) {
            if link.contains("://") {
                continue;
            }
            count += 1;
            let (file, heading) = link.split_once('#').unwrap_or((link, ""));
            let target = match file {
                "" => page.clone(),
                file => page.parent().expect("a directory").join(file),
            };
            assert!(target.exists(), "{}: there is no {link}", name(&page));
            assert!(
                heading.is_empty() || anchors(&read(&target)).iter().any(|it| it == heading),
                "{}: there is no heading for {link}",
                name(&page)
            );
        }
    }
    assert!(40 < count, "{count}");
}

#[test]
fn the_paths_in_the_pages_for_contributors_exist() {
    let mut count = 0;
    let is_for_contributors = |page: &String| {
        ["ARCHITECTURE.md", "CONTRIBUTING.md", "docs/internals/"]
            .iter()
            .any(|it| page.starts_with(it))
    };
    for page in pages().iter().map(|page| name(page)).filter(is_for_contributors) {
        let text = read(&root().join(&page));
        for word in text.split(|c: char| !is_in_word(c) && !"/.-".contains(c)) {
            let top = word.split_once('/').map_or("", |(top, _)| top);
            if CRATES.contains(&top)
                || ["src", "tests", "crates", "services", "packaging"].contains(&top)
            {
                let path = root().join(word.trim_end_matches('.'));
                assert!(path.exists(), "{page}: there is no {word}");
                count += 1;
            }
        }
    }
    assert!(100 < count, "{count}");
}

#[test]
fn the_index_lists_every_page() {
    let index = read(&root().join("docs/index.md"));
    let links = links(&prose(&index));
    for page in pages().iter().map(|page| name(page)) {
        if let Some(file) = page.strip_prefix("docs/").filter(|it| *it != "index.md") {
            assert!(links.contains(&file), "docs/index.md lacks {file}");
        }
    }
}

#[test]
fn links_and_headings_in_code_do_not_count() {
    let text = "\
# One `a.b`: two
[x](a.md#b) and [y](#c)

    # [not](code)

    # still(code)
- item
    [z](d.md)
```
# [nor](this)
```
## Last-one
";
    assert_eq!(links(&prose(text)), ["a.md#b", "#c", "d.md"]);
    assert_eq!(anchors(text), ["one-ab-two", "last-one"]);
}

#[test]
fn the_page_on_compatibility_lists_the_apis_that_are_served() {
    let page = read(&root().join("docs/compatibility.md"));
    let row = |line: &str| {
        let mut cells = line.strip_prefix("| ")?.split(" | ");
        let _key: i16 = cells.next()?.parse().ok()?;
        Some(line.to_owned())
    };
    let listed: Vec<String> = page.lines().filter_map(row).collect();
    let served = protocol::api::versions::SERVED.iter().map(|(key, range)| {
        let name = format!("{key:?}");
        let name = name.trim_suffix("Key").to_owned();
        let versions = match range.min == range.max {
            true => range.min.to_string(),
            false => format!("{}-{}", range.min, range.max),
        };
        let note = match name == "Produce" {
            true => " (advertised from 0, as Kafka does)",
            false => "",
        };
        format!("| {} | {name} | {versions}{note} |", *key as i16)
    });
    assert_eq!(listed, served.collect::<Vec<_>>());
}

/// Cargo refuses a workspace that lacks a member, or a test that the manifest names.
#[test]
fn the_image_is_built_from_everything_that_the_manifest_names() {
    let (manifest, ignored) =
        (read(&root().join("Cargo.toml")), read(&root().join(".dockerignore")));
    let members = manifest.lines().find(|line| line.starts_with("members"));
    let members = members.expect("a workspace").split('"').skip(1).step_by(2);
    let tests = manifest.split("[[test]]").skip(1).filter_map(|it| it.split('"').nth(1));
    for path in members
        .map(|it| it.trim_end_matches("/*").to_owned())
        .chain(tests.map(|it| format!("tests/{it}.rs")))
    {
        assert!(ignored.contains(&format!("!{path}\n")), ".dockerignore leaves out {path}");
    }
}
