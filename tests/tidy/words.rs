//! Names and words that the product's code does not use.

use super::{CRATES, all_sources, code, crate_dir, files_under, is_in_word, name, read, sources};

/// Home-made words in all their forms, and the field's words for them.
const HOME_MADE: [(&str, &str); 15] = [
    ("answer answers answered answering unanswered", "response"),
    ("ask asks asked asking", "request"),
    ("patience patiently", "timeout, deadline"),
    ("in-sync-set in-sync-sets", "ISR"),
    ("login logins door", "authentication, TLS handshake"),
    ("rights", "ACLs, permissions"),
    ("figures", "metrics"),
    ("bill receipt", "quota usage, throttle time"),
    ("wish wishes wished", "proposal"),
    ("lane lanes", "connection, fetcher"),
    ("complaint complaints", "throttled log message"),
    ("watchman upkeep", "watchdog, background task"),
    ("elsewhere", "remote"),
    ("processor-time process-ends process-has-ended", "CPU time; exits, crashes, is killed"),
    ("whoever whom nobody somebody everybody anybody", "the client, the follower, the caller"),
];

/// A line that has to name a released field or logger ends so.
const RELEASED: &str = "// A released name.";

/// Apache Kafka and Java have these names.
const FOREIGN_NAMES: [&str; 5] =
    ["login-module", "login-callback", "sasl-login", "auth-login", "unsecured-login"];

#[test]
fn every_crate_is_written_in_the_words_of_the_field() {
    let mut found = Vec::new();
    for path in ["src", "protocol", "storage", "replication", "crates"].map(files_under).concat() {
        let name = name(&path);
        if name.ends_with("src/released.rs") || name == "src/process/logging/modules.rs" {
            continue;
        }
        for (line, text) in (1..).zip(read(&path).lines()) {
            if text.ends_with(RELEASED) {
                continue;
            }
            // A person logs in to the console.
            let text = if name.contains("console") {
                text.replace("login", "").replace("Login", "").replace("LOGIN", "")
            } else {
                text.to_owned()
            };
            found.extend(home_made_word_in(&text).map(|it| format!("{name}:{line}: write {it}")));
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn home_made_words_are_found_in_names_and_in_prose() {
    for text in ["fn ask_all()", "struct IsrWish", "// The in-sync set", "const LANE_MAX"] {
        assert!(home_made_word_in(text).is_some(), "{text}");
    }
    assert_eq!(home_made_word_in("sasl.login.class, PlainLoginModule"), None);
    assert_eq!(home_made_word_in("task::spawn(plane) // set in sync"), None);
}

/// The compiler warns of a deprecated function, but not of an old name for a type.
#[test]
fn only_released_rs_has_old_names() {
    let mut paths = all_sources();
    paths.retain(|path| !path.ends_with("src/released.rs"));
    let old_names = CRATES.map(|krate| (krate, old_names(krate)));
    assert!(old_names.iter().any(|(_, names)| names.contains(&"Scene".to_owned())));
    let old_paths = ["cluster", "controller", "error", "metadata", "peer", "stream"];
    for path in paths {
        let (text, name) = (code(&path), name(&path));
        assert!(!text.contains("deprecated]") && !text.contains("(deprecated"), "{name}");
        assert!(!text.contains("#[deprecated"), "{name}: move it to released.rs");
        for line in text.lines().filter(|line| line.contains("released::")) {
            let line = line.trim_end_matches(RELEASED).trim();
            assert!(line.starts_with("pub use ") && line.ends_with("*;"), "{name}: {line}");
        }
        for (krate, old_names) in &old_names {
            let mut used = use_trees(&text, krate).into_iter().flat_map(words);
            assert_eq!(used.find(|word| old_names.iter().any(|it| it == word)), None, "{name}");
        }
        for tree in use_trees(&text, "replication") {
            let is_old = |word: &&String| old_paths.contains(&word.as_str());
            assert_eq!(super::direction::branches(tree).iter().find(is_old), None, "{name}");
        }
    }
}

/// Returns the aliases in a crate's `released.rs`, without those that another item of the crate still has as its name.
fn old_names(krate: &str) -> Vec<String> {
    let files = sources(&format!("{}/src", crate_dir(krate)));
    let (released, others): (Vec<_>, Vec<_>) =
        files.iter().partition(|path| path.ends_with("src/released.rs"));
    let [released, others] =
        [released, others].map(|paths| String::from_iter(paths.into_iter().map(|it| code(it))));
    let following = |text: &str, keywords: &[&str]| -> Vec<String> {
        let words = Vec::from_iter(words(text));
        let pairs = words.windows(2).filter(|pair| keywords.contains(&pair[0]));
        pairs.map(|pair| pair[1].to_owned()).collect()
    };
    let current = following(&others, &["struct", "enum", "trait", "type", "const", "fn"]);
    let mut aliases = following(&released, &["as"]);
    aliases.retain(|alias| !current.contains(alias));
    aliases
}

/// Returns the field's word for it.
fn home_made_word_in(text: &str) -> Option<&'static str> {
    // `IsrWish`, `isr_wish` and "ISR wish" all become `-isr-wish-`.
    let (mut joined, mut before) = (String::new(), ' ');
    for c in format!(" {text} ").chars() {
        if !c.is_alphanumeric() || before.is_lowercase() && c.is_uppercase() {
            joined.push('-');
        }
        joined.extend(c.to_lowercase().filter(|c| c.is_alphanumeric()));
        before = c;
    }
    let joined = FOREIGN_NAMES.iter().fold(joined, |joined, name| joined.replace(name, ""));
    let is_used = |forms: &str| forms.split(' ').any(|it| joined.contains(&format!("-{it}-")));
    HOME_MADE.iter().find(|it| is_used(it.0)).map(|it| it.1)
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c| !is_in_word(c)).filter(|word| !word.is_empty())
}

/// What follows `krate::` in each path or `use` tree that begins with it.
fn use_trees<'a>(text: &'a str, krate: &str) -> Vec<&'a str> {
    let root = format!("{krate}::");
    let starts = text.match_indices(&root);
    let starts = starts.filter(|(at, _)| !text[..*at].ends_with(|c| is_in_word(c) || c == ':'));
    let tree = |rest: &'a str| {
        let path_end = rest.find(|c| !is_in_word(c) && c != ':').unwrap_or(rest.len());
        let has_branches = rest[path_end..].starts_with('{');
        &rest[..if has_branches { rest.find(';').unwrap_or(path_end) } else { path_end }]
    };
    starts.map(|(at, _)| tree(&text[at + root.len()..])).collect()
}
