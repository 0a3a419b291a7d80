//! Moves the options of a tool with subcommands to the side of the subcommand where clap expects them (pure).
//!
//! Some of Apache Kafka's tools take `--bootstrap-server` before the subcommand, and others after it. Here both places work.

use std::ffi::OsString;

use clap::Command;

use super::spelling::find_option;

/// Returns `line`, which begins with the program's name, with its options moved. Unknown words keep their side, so that clap reports them.
pub(super) fn place_options(program: &Command, line: Vec<OsString>) -> Vec<OsString> {
    let tool = line.get(1).and_then(|name| program.find_subcommand(name));
    let Some(tool) = tool.filter(|it| it.has_subcommands()) else {
        return line;
    };
    let mut before = line[..2].to_vec();
    let mut after = Vec::new();
    let mut action: Option<&Command> = None;
    let mut rest = &line[2..];
    while let Some(word) = rest.first().filter(|it| *it != "--") {
        let word = word.to_str().unwrap_or_default();
        let of_action = match action {
            Some(action) => word_count(action, word),
            None => tool.get_subcommands().find_map(|it| word_count(it, word)),
        };
        // An option that both the tool and its subcommand have stays where it is.
        let (is_after, count) = match (word_count(tool, word), of_action) {
            (Some(count), _) if action.is_none() => (false, count),
            (_, Some(count)) => (true, count),
            (Some(count), None) => (false, count),
            (None, None) => (action.is_some(), 1),
        };
        let Some((words, later)) = rest.split_at_checked(count) else {
            return line;
        };
        rest = later;
        match tool.find_subcommand(word) {
            Some(found) if action.is_none() => action = Some(found),
            _ if is_after => after.extend_from_slice(words),
            _ => before.extend_from_slice(words),
        }
    }
    let Some(action) = action else {
        return line;
    };
    before.push(OsString::from(action.get_name()));
    [before, after, rest.to_vec()].concat()
}

/// Returns the number of words that an option takes with its value, or `None` if `word` names no option of `command`.
fn word_count(command: &Command, word: &str) -> Option<usize> {
    let name = word.split_once('=').map_or(word, |(name, _)| name);
    let option = match find_option(&[command], name) {
        Some((option, ..)) => option,
        None => command
            .get_arguments()
            .find(|it| it.get_short().is_some_and(|short| name == format!("-{short}")))?,
    };
    Some(1 + usize::from(option.get_action().takes_values() && name == word))
}
