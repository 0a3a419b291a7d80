//! Names and words that the product's code does not use.

use super::{all_sources, code, files_under, is_in_word, name, read};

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

#[test]
fn the_controller_is_written_in_the_words_of_kafka_and_raft() {
    let mut found = Vec::new();
    for path in files_under("crates/controller") {
        if path.ends_with("src/released.rs") {
            continue;
        }
        for (line, text) in (1..).zip(read(&path).lines()) {
            if !text.ends_with(RELEASED) {
                let better = home_made_word_in(text);
                found.extend(better.map(|it| format!("{}:{line}: write {it}", name(&path))));
            }
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn home_made_words_are_found_in_names_and_in_prose() {
    for text in ["fn ask_all()", "struct IsrWish", "// The in-sync set", "const LANE_MAX"] {
        assert!(home_made_word_in(text).is_some(), "{text}");
    }
    assert_eq!(home_made_word_in("task::spawn(plane) // set in sync"), None);
}

/// The compiler warns of a deprecated function, but not of an old name for a type.
#[test]
fn only_released_rs_has_old_names() {
    let (released, others): (Vec<_>, Vec<_>) =
        (all_sources().into_iter()).partition(|path| path.ends_with("src/released.rs"));
    let released: String = released.iter().map(|path| code(path)).collect();
    let renamed = released.split(" as ").skip(1);
    let old_names: Vec<&str> = renamed.filter_map(|rest| words(rest).next()).collect();
    assert!(old_names.contains(&"Scene"), "{old_names:?}");
    let old_paths = ["cluster", "controller", "error", "metadata", "peer", "stream"];
    for path in others {
        let (text, name) = (code(&path), name(&path));
        assert!(!text.contains("deprecated]") && !text.contains("(deprecated"), "{name}");
        assert!(!text.contains("#[deprecated"), "{name}: move it to released.rs");
        for line in text.lines().filter(|line| line.contains("released::")) {
            assert!(line.starts_with("pub use ") && line.ends_with("*;"), "{name}: {line}");
        }
        for tree in use_trees(&text, "replication") {
            let is_old = |word: &&str| old_names.contains(word);
            assert_eq!(words(tree).find(is_old), None, "{name}");
            let is_old = |word: &&String| old_paths.contains(&word.as_str());
            assert_eq!(super::direction::branches(tree).iter().find(is_old), None, "{name}");
        }
    }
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
    let trees = starts.filter_map(|(at, _)| text[at + root.len()..].split([';', '(', '`']).next());
    trees.collect()
}
