//! Rewrites a tool's command line from the spellings that Apache Kafka's parser allows into those that clap takes (pure).
//!
//! | written | meant |
//! |---|---|
//! | `-topic a`, `-topic=a` | `--topic a` |
//! | `--topic -a` | a value with a dash |
//! | `--list --list`, `--list=true` | `--list` |
//! | a word that belongs to no option | nothing |
//! | `acls --cluster prod`, without an address | `acls --cluster-name prod` |
//!
//! Two spellings stay errors, because Kafka's meaning is the opposite of what a reader expects: `false` after a flag, which sets the flag
//! there, and an option in the place of a value.

use std::ffi::OsString;

use clap::{Arg, Command};
use security::acl::CLUSTER_NAME;

#[derive(Debug, Default)]
pub(super) struct RespelledLine {
    pub(super) words: Vec<OsString>,
    /// The positions of the words that are left out, counted from the tool's name.
    pub(super) ignored: Vec<usize>,
}

/// Rewrites `words`, which begin with the program's name. A command line without a subcommand stays as it is.
pub(super) fn respell(program: &Command, words: Vec<OsString>) -> RespelledLine {
    let Some(tool) = words.get(1).and_then(|name| program.find_subcommand(name)) else {
        return RespelledLine { words, ignored: Vec::new() };
    };
    // Stray words stay errors in a tool with subcommands, because Kafka's tools of that kind have a stricter parser.
    let ignores_words = super::kafka_name(tool).is_some()
        && !tool.has_subcommands()
        && tool.get_positionals().next().is_none();
    let mut words = with_cluster_name(tool, words).into_iter();
    let mut all = RespelledLine { words: words.by_ref().take(2).collect(), ignored: Vec::new() };
    let mut words = (1..).zip(words).peekable();
    let mut commands = vec![tool];
    let mut flags = Vec::new();
    let mut may_be_value = false;
    while let Some((position, word)) = words.next() {
        let text = word.to_str().unwrap_or_default();
        // The words after `--` are another program's command line, and stay as they are.
        if text == "--" && tool.get_positionals().any(Arg::is_last_set) {
            all.words.push(word);
            all.words.extend(words.map(|it| it.1));
            break;
        }
        let Some((option, long, value)) = find_option(&commands, text) else {
            commands.extend(commands.last().and_then(|it| it.find_subcommand(text)));
            may_be_value |= word.as_encoded_bytes().starts_with(b"-");
            if ignores_words && !may_be_value && !is_negation(text) {
                all.ignored.push(position)
            } else {
                all.words.push(word)
            }
            continue;
        };
        let mut respelled = OsString::from(format!("--{long}"));
        let takes_values = option.get_action().takes_values();
        let takes_one = takes_values && option.get_num_args().is_none_or(|it| it == 1.into());
        may_be_value = takes_values && !takes_one;
        let value = match value {
            None | Some("true") if !takes_values && flags.contains(&long) => continue,
            None | Some("true") if !takes_values => {
                flags.push(long);
                None
            }
            None if takes_one => {
                words.next_if(|(_, next)| !is_option(&commands, next)).map(|it| it.1)
            }
            value => value.map(OsString::from),
        };
        if let Some(value) = value {
            respelled.push("=");
            respelled.push(value);
        }
        all.words.push(respelled);
    }
    all
}

/// Makes `--cluster NAME` choose the cluster also in `acls`, where `--cluster` alone is a resource. Otherwise the name would be ignored,
/// and the command would grant permissions on the whole of another cluster.
///
/// Scripts for Kafka's tool may have any word there. They keep their meaning, because they also have an address.
fn with_cluster_name(tool: &Command, mut words: Vec<OsString>) -> Vec<OsString> {
    let has_address = words
        .iter()
        .filter_map(|it| it.to_str())
        .any(|word| ["--b", "-b", "-C"].iter().any(|start| word.starts_with(start)));
    if tool.get_name() != "acls" || has_address {
        return words;
    }
    let is_name = |word: &str| {
        !word.starts_with('-')
            && !is_negation(word)
            && !["", "true", "*", CLUSTER_NAME].contains(&word)
    };
    for at in 0..words.len() {
        let text = |at: usize| words.get(at).and_then(|it| it.to_str()).unwrap_or_default();
        words[at] = match find_option(&[tool], text(at)) {
            Some((_, "cluster", None)) if is_name(text(at + 1)) => "--cluster-name".into(),
            Some((_, "cluster", Some(name))) if is_name(name) => {
                format!("--cluster-name={name}").into()
            }
            _ => continue,
        };
    }
    words
}

/// Returns the option that a word names in full, with one dash or two, together with its name and the text after a `=`.
pub(super) fn find_option<'a, 'w>(
    commands: &[&'a Command],
    word: &'w str,
) -> Option<(&'a Arg, &'a str, Option<&'w str>)> {
    let word = word.strip_prefix("--").or_else(|| word.strip_prefix('-'))?;
    let (name, value) =
        word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value)));
    let mut options = commands.iter().rev().flat_map(|it| it.get_arguments());
    options.find_map(|option| {
        let mut names =
            option.get_long().into_iter().chain(option.get_all_aliases().unwrap_or_default());
        Some((option, names.find(|it| *it == name)?, value))
    })
}

fn is_negation(word: &str) -> bool {
    ["false", "no", "off", "0"].iter().any(|it| it.eq_ignore_ascii_case(word))
}

fn is_option(commands: &[&Command], word: &OsString) -> bool {
    let word = word.to_str().unwrap_or_default();
    let mut shorts =
        commands.iter().flat_map(|it| it.get_arguments()).filter_map(Arg::get_short).chain(['h']);
    word.starts_with("--")
        || find_option(commands, word).is_some()
        || shorts.any(|it| word == format!("-{it}"))
}
