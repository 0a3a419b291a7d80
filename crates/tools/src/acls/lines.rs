//! An account's file of ACLs, whose lines have the options of `sordini acls --add` (pure).
//!
//! The command line passes over words and options that have no effect, as Kafka's tool does. No operator watches while a file is applied,
//! so they are errors here.

use clap::{Args, Command, FromArgMatches};
use regex::regex;
use security::names::is_invisible;

use super::{AclBinding, AclsOptions, bindings};
use crate::ToolError;

/// The maximum size of the names of users, resources and principals.
pub(crate) const NAME_SIZE_MAX: usize = 1024;

/// The largest number of ACLs that one line may make. A controller accepts no more in one request.
const ACLS_MAX: usize = 10_000;

/// Returns the lines with their numbers, without blank lines and lines of comment. A backslash at the end continues a line.
pub(crate) fn split(text: &str) -> Vec<(usize, String)> {
    let mut lines: Vec<(usize, String)> = Vec::new();
    let mut is_continued = false;
    for (number, line) in (1..).zip(text.lines().map(str::trim_end)) {
        if line.is_empty() || line.trim_start().starts_with('#') {
            continue;
        }
        // `--group #ops` names a group, although a shell would see a comment.
        let line = regex!(r"((?:^|\s)--?(?:group|transactional-id)[ \t]+)(#\S)")
            .replace_all(line, r"${1}\${2}");
        match lines.last_mut().filter(|_| is_continued) {
            Some((_, start)) => {
                // The backslash is removed here, because shlex would make an empty word of it.
                start.pop();
                start.push_str(&line);
            }
            None => lines.push((number, line.to_string())),
        }
        // A backslash that ends a comment leaves the line complete.
        is_continued = line.ends_with('\\') && shlex::split(&line).is_none();
    }
    lines
}

/// Returns the ACLs that a line makes for the account `user`.
pub(crate) fn parse(line: &str, user: &str) -> Result<Vec<AclBinding>, String> {
    let words =
        shlex::split(line).ok_or("a quote is not closed, or nothing follows a backslash")?;
    let mut options = options(&words)?;
    options.add = true;
    options.allow_principal.push(format!("User:{user}"));
    check_effect(&options)?;
    check_count(&options)?;
    let by_resource = options.check().and_then(|()| options.acls_by_resource());
    let by_resource = by_resource.map_err(|failure| match failure {
        ToolError::Usage(why) | ToolError::Refused(why) => why,
        _ => "the line is invalid".to_owned(),
    })?;
    let acls: Vec<_> = by_resource.iter().flat_map(bindings).collect();
    acls.iter().try_for_each(AclBinding::check)?;
    Ok(acls)
}

fn options(words: &[String]) -> Result<AclsOptions, String> {
    for (position, word) in (1..).zip(words) {
        if NAME_SIZE_MAX < word.len() {
            return Err(format!("word {position} is longer than {NAME_SIZE_MAX} bytes"));
        }
        if word.trim().contains(is_invisible) || regex!("(^|=)[‘’‚“”„–—]").is_match(word)
        {
            return Err(format!(
                "word {position} has an invisible character, or a typographic quote or dash"
            ));
        }
    }
    let command = AclsOptions::augment_args(Command::new("acls"))
        .no_binary_name(true)
        .disable_help_flag(true);
    let words = respell(&command, words)?;
    let matches = command.try_get_matches_from(words);
    matches.and_then(|it| AclsOptions::from_arg_matches(&it)).map_err(|err| {
        let text = err.to_string();
        let first = text.lines().next().unwrap_or_default();
        first.trim_start_matches("error: ").to_owned()
    })
}

/// Writes each option as `--name` or `--name=value`. Kafka's parser also takes one dash, a shortened name, and a flag twice or with `true`.
///
/// An error does not quote a stray word, which may be a misplaced password.
fn respell(command: &Command, words: &[String]) -> Result<Vec<String>, String> {
    let find = |word: &str| {
        let name = word.strip_prefix("--").or(word.strip_prefix('-'))?.split('=').next()?;
        // A line names no cluster, and that option would make `--cluster` ambiguous.
        let all = command
            .get_arguments()
            .filter(|it| it.get_long() != Some("cluster-name"))
            .filter_map(|it| Some((it.get_long()?, it.get_action().takes_values())));
        let mut similar = all.filter(|(long, _)| {
            *long == name || (word.starts_with("--") && long.starts_with(name))
        });
        similar.next().filter(|_| similar.next().is_none())
    };
    let mut flags = Vec::new();
    let mut others = Vec::new();
    let mut words = (1..).zip(words.iter().map(String::as_str)).peekable();
    while let Some((position, word)) = words.next() {
        let Some((long, takes_value)) = find(word) else {
            return Err(if word.starts_with('-') {
                format!("word {position} is not an option of `sordini acls`")
            } else {
                format!(
                    "word {position} belongs to no option. Repeat the option for each value, and quote spaces."
                )
            });
        };
        let is_value = |(_, next): &(usize, &str)| {
            if takes_value {
                !next.starts_with("--") && find(next).is_none()
            } else {
                *next == "true"
            }
        };
        let value = word.split_once('=').map(|it| it.1);
        match value.or_else(|| words.next_if(is_value).map(|it| it.1)) {
            None | Some("true") if !takes_value => flags.push(format!("--{long}")),
            Some(value) if !value.trim().is_empty() => others.push(format!("--{long}={value}")),
            _ => return Err(format!("the value of --{long} is missing")),
        }
    }
    flags.sort();
    flags.dedup();
    Ok([flags, others].concat())
}

/// Refuses an option that adds nothing to the ACLs of its line.
fn check_effect(options: &AclsOptions) -> Result<(), &'static str> {
    let has_role = options.producer || options.consumer;
    let has_other_resource = (options.cluster && !options.idempotent)
        || (!options.group.is_empty() && !options.consumer)
        || !options.delegation_token.is_empty()
        || !options.user_principal.is_empty();
    if options.list || options.remove || !options.principal.is_empty() {
        Err("a line only adds ACLs, so it cannot have --list, --remove or --principal")
    } else if options.json.is_given {
        Err("a line prints nothing, so it cannot have --json")
    } else if options.connection.has_address() || options.connection.common.command_config.is_some()
    {
        Err("a line cannot have options of the connection")
    } else if !options.deny_host.is_empty() && options.deny_principal.is_empty() {
        Err("--deny-host has no effect without --deny-principal")
    } else if has_role && has_other_resource {
        Err(
            "--producer covers only topics and transactional ids, and --consumer topics and groups. Give other resources their own line.",
        )
    } else {
        Ok(())
    }
}

/// Refuses a line that would make too many ACLs, before they are made. `--producer` and `--consumer` count as one operation.
fn check_count(options: &AclsOptions) -> Result<(), String> {
    let pairs = |principals: &[String], hosts: &[String]| {
        principals.len().saturating_mul(hosts.len().max(1))
    };
    let names = [
        &options.topic,
        &options.group,
        &options.transactional_id,
        &options.delegation_token,
        &options.user_principal,
    ];
    let resources = names.map(Vec::len).iter().sum::<usize>() + usize::from(options.cluster);
    let count = pairs(&options.allow_principal, &options.allow_host)
        .saturating_add(pairs(&options.deny_principal, &options.deny_host))
        .saturating_mul(resources)
        .saturating_mul(options.operation.len().max(1));
    if count <= ACLS_MAX {
        Ok(())
    } else {
        Err(format!("the line makes more than {ACLS_MAX} ACLs"))
    }
}
