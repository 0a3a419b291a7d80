//! Names and words that the product's code does not use.

use super::{all_sources, code, files_under, name, read};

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

/// A line ends so if it has a name that users already rely on.
const PROMISED: &str = "// The manual shows this name.";

/// Apache Kafka and Java have these names.
const FOREIGN_NAMES: [&str; 5] =
    ["login-module", "login-callback", "sasl-login", "auth-login", "unsecured-login"];

#[test]
fn every_crate_is_written_in_the_words_of_the_field() {
    let mut found = Vec::new();
    for path in ["src", "protocol", "storage", "replication", "crates", "services"]
        .map(files_under)
        .concat()
    {
        let name = name(&path);
        for (line, text) in (1..).zip(read(&path).lines()) {
            if text.ends_with(PROMISED) {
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

/// Only the manual's names are promised. Everything else is renamed in place, and nothing stays behind for old programs.
#[test]
fn no_item_is_deprecated_or_hidden() {
    for path in all_sources() {
        let text = code(&path);
        for attribute in ["#[deprecated", "doc(hidden)"] {
            assert!(!text.contains(attribute), "{} has {attribute}", name(&path));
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
    let joined = FOREIGN_NAMES.iter().fold(joined, |joined, name| joined.replace(name, ""));
    let is_used = |forms: &str| forms.split(' ').any(|it| joined.contains(&format!("-{it}-")));
    HOME_MADE.iter().find(|it| is_used(it.0)).map(|it| it.1)
}
