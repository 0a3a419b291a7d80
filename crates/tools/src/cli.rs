//! The command line: the command to run, its configuration, and the exit code.

mod help;
mod placement;
mod spelling;

use std::{
    ffi::OsString,
    io::{self, Write},
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::{
    Args, CommandFactory, FromArgMatches, Parser, Subcommand,
    error::{ContextKind, ErrorKind},
};
use clap_complete::Shell;
use config::{Config, Error, Sources};
use security::escape::Escaped;

/// The exit codes of the process, for scripts and supervisors. The help text lists the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    /// The command has finished, or the node has stopped on request.
    Done = 0,
    /// Something failed while running.
    Failed = 1,
    /// The command line is invalid.
    Usage = 2,
    /// The configuration is wrong or cannot be read. Nothing was opened.
    Configuration = 3,
    /// A data directory is in use, of another cluster, of a newer format, or not writable. The code is also used if a directory that the
    /// node cannot do without, such as the one with the controller's state, has failed while the node ran.
    Directory = 4,
    /// A listener's address cannot be bound.
    Address = 5,
}

const EXIT_CODES: &str = "\
Exit codes:
  0  stopped on request
  1  failed while running
  2  the command line is wrong
  3  the configuration is wrong or cannot be read; nothing was opened
  4  a data directory cannot be used; or, while running, the one with the metadata or the last working one has failed
  5  an address cannot be listened on

Configuration: server.properties as Apache Kafka reads it, then KAFKA_* variables as its image maps them \
(KAFKA_LOG_DIRS is log.dirs), then --override. With none of them a single node starts on port 9092 with its data in \
./data. SORDINI_LOG or RUST_LOG sets what is logged (info, debug, sordini::server=debug, ...); `sordini configs --broker-logger ID` \
shows and changes it while the broker runs.";

const MALFORMED_OVERRIDE: &str = "\
key=value is expected after each --override, as one word, and at most one file besides, which must exist. The wrong word is not shown, because it may \
hold a password";

#[derive(Debug, Parser)]
#[command(
    name = "sordini",
    version,
    propagate_version = true,
    about = "A broker that speaks Apache Kafka's wire protocol",
    after_help = EXIT_CODES,
    args_conflicts_with_subcommands = true,
    infer_long_args = true
)]
struct CommandLine {
    #[command(subcommand)]
    command: Option<ProgramCommand>,
    #[command(flatten)]
    node: NodeOptions,
}

#[derive(Debug, Subcommand)]
enum ProgramCommand {
    /// Show the configuration of a node, and where each value comes from
    Config(NodeOptions),
    /// Print the script that completes this program's commands in a shell
    Completions { shell: Shell },
    #[command(flatten)]
    Tool(Box<crate::ToolCommand>),
}

/// The options that say where a node's configuration comes from.
#[derive(Debug, Args)]
struct NodeOptions {
    /// The node's configuration, a file of key=value lines
    #[arg(value_name = "server.properties")]
    file: Option<PathBuf>,
    /// Set a key; this wins over the file and the environment; may be repeated
    #[arg(long = "override", value_name = "key=value", value_parser = parse_override)]
    overrides: Vec<(String, String)>,
}

/// Does what the command line says. `start` runs a node until it is stopped.
pub fn run(version: &'static str, start: impl FnOnce(Config) -> Exit) -> ExitCode {
    let arguments = match parse(version) {
        Ok(arguments) => arguments,
        Err(err) => return print_clap_error(&err),
    };
    let (node, is_start) = match arguments.command {
        None => (arguments.node, true),
        Some(ProgramCommand::Config(node)) => (node, false),
        Some(ProgramCommand::Completions { shell }) => return completions(shell, version),
        Some(ProgramCommand::Tool(tool)) => return tool.run(&first_word()),
    };
    if node.has_override_for_file() {
        return print_clap_error(
            &CommandLine::command().error(ErrorKind::InvalidValue, MALFORMED_OVERRIDE),
        );
    }
    let exit = match node.load() {
        Err(err) => {
            report(&err);
            Exit::Configuration
        }
        Ok(config) if is_start => start(config),
        Ok(config) => show(&config),
    };
    ExitCode::from(exit as u8)
}

fn parse(version: &'static str) -> Result<CommandLine, clap::Error> {
    let words: Vec<OsString> = std::env::args_os().collect();
    match parse_start(&words) {
        Some(node) => Ok(CommandLine { command: None, node }),
        None => parse_any(words, version),
    }
}

/// Parses any command line. `words` begins with the program's name.
fn parse_any(words: Vec<OsString>, version: &'static str) -> Result<CommandLine, clap::Error> {
    let mut program = help::with_tasks_and_examples(CommandLine::command().version(version));
    let words = placement::place_options(&program, words);
    let line = spelling::respell(&program, words);
    let first = line.words.get(1).and_then(|it| it.to_str());
    if let Some(meant) = first.and_then(|word| suggestion(&program, word)) {
        let text = format!("there is no such command or file. Did you mean `sordini {meant}`?");
        return Err(program.error(ErrorKind::InvalidSubcommand, text));
    }
    // The word is not shown, because it may be a part of a password.
    for position in line.ignored {
        let text = format!("argument {position} is ignored, because it belongs to no option");
        let _ = io::stderr().write_all(prefixed("warning", &text).as_bytes());
    }
    CommandLine::from_arg_matches(&program.try_get_matches_from(line.words)?)
}

/// Parses a valid command line that starts a node. This is a fast path: building the options of all tools would take a tenth of that start.
///
/// Returns `None` for any other command line, and otherwise the same options as [`parse_any`].
fn parse_start(words: &[OsString]) -> Option<NodeOptions> {
    let first = words.get(1).map(|word| word.to_string_lossy()).unwrap_or_default();
    if first == "help" || ProgramCommand::has_subcommand(&first) {
        return None;
    }
    let matches =
        NodeOptions::augment_args(clap::Command::new("sordini")).try_get_matches_from(words);
    let node = NodeOptions::from_arg_matches(&matches.ok()?).ok()?;
    node.file.as_deref().is_none_or(Path::is_file).then_some(node)
}

/// Returns the subcommand that a first word resembles, if the word is neither a subcommand nor a file.
fn suggestion(program: &clap::Command, word: &str) -> Option<String> {
    const SIMILARITY_MIN: f64 = 0.85;
    let name = word.trim_start_matches("kafka-").trim_end_matches(".sh");
    let is_name =
        !name.starts_with('-') && name.bytes().all(|it| it.is_ascii_lowercase() || it == b'-');
    if !is_name || program.find_subcommand(word).is_some() || Path::new(word).is_file() {
        return None;
    }
    let names = program.get_subcommands().flat_map(|tool| {
        let names = [Some(tool.get_name().to_owned()), kafka_name(tool)];
        names.into_iter().flatten().map(move |it| (strsim::jaro(name, &it), tool.get_name()))
    });
    let (similarity, best) = names.max_by(|a, b| a.0.total_cmp(&b.0))?;
    (SIMILARITY_MIN <= similarity).then(|| best.to_owned())
}

/// Returns the name of Apache Kafka's script for a tool, without `kafka-` and `.sh`. The tool's help has it.
fn kafka_name(tool: &clap::Command) -> Option<String> {
    let about = tool.get_about()?.to_string();
    Some(about.split_once("(kafka-")?.1.strip_suffix(".sh)")?.to_owned())
}

/// Prints a usage error, the help or the version, and returns the exit code. Kafka's tools exit with 1 where others exit with 2.
fn print_clap_error(err: &clap::Error) -> ExitCode {
    let first = first_word();
    let is_tool = crate::ToolCommand::has_subcommand(&first);
    // A failure to print cannot be reported.
    let _ = if !is_tool && may_quote_override(err) {
        CommandLine::command().error(err.kind(), MALFORMED_OVERRIDE).print()
    } else {
        err.print()
    };
    let word = err.get(ContextKind::InvalidArg).map(ToString::to_string);
    if let Some(old @ ("--zookeeper" | "--broker-list")) = word.as_deref().filter(|_| is_tool) {
        let _ = writeln!(
            io::stderr(),
            "As in Apache Kafka 4, --bootstrap-server with a broker's address replaces {old}."
        );
        if old == "--zookeeper" && first == "configs" {
            let _ = writeln!(
                io::stderr(),
                "For SCRAM accounts that must exist before the first client, give the brokers KAFKA_CLIENT_USERS=alice,bob and \
                 KAFKA_CLIENT_PASSWORDS=secret1,secret2 before their first start."
            );
        }
    }
    let code = match err.exit_code() {
        0 => 0,
        _ if is_tool => crate::failure_code(&first),
        _ => Exit::Usage as u8,
    };
    ExitCode::from(code)
}

/// Returns the first argument, which is the subcommand if there is one.
fn first_word() -> String {
    let word = std::env::args_os().nth(1).unwrap_or_default();
    word.to_string_lossy().into_owned()
}

/// Whether clap's message may reveal an override. clap quotes the word that it refuses, which may be an override or the part of one after a
/// blank.
fn may_quote_override(err: &clap::Error) -> bool {
    // Options may be shortened, so `--o` can stand for `--override`.
    let has_override = std::env::args_os().any(|word| word.as_encoded_bytes().starts_with(b"--o"));
    let word = err.get(ContextKind::InvalidArg).map(ToString::to_string);
    let word = word.unwrap_or_default();
    let is_option = word.starts_with("--") && !word.contains([' ', ':']);
    let is_mistyped_option = err.kind() == ErrorKind::UnknownArgument && is_option;
    (has_override || word.contains('=')) && err.use_stderr() && !is_mistyped_option
}

impl NodeOptions {
    /// Whether the word that clap took for the file is probably an override: one without `--override`, or the value after `key=` and a
    /// blank. The error about a missing file would quote it.
    fn has_override_for_file(&self) -> bool {
        let is_missing = |file: &&PathBuf| matches!(file.try_exists(), Ok(false));
        let Some(file) = self.file.as_ref().filter(is_missing) else {
            return false;
        };
        let name = file.to_string_lossy();
        let is_like_file = name.starts_with('/') || name.ends_with(".properties");
        !is_like_file && (!self.overrides.is_empty() || name.contains('='))
    }

    fn load(self) -> Result<Config, Error> {
        Config::load(&Sources::of_process(self.file, self.overrides))
    }
}

fn parse_override(text: &str) -> Result<(String, String), &'static str> {
    match text.split_once('=') {
        // A key with a colon or a blank is refused: in `key:value==` it would hold the value, and unknown keys are logged.
        Some((key, value)) if !key.trim().is_empty() && !key.trim().contains([':', ' ']) => {
            Ok((key.trim().to_owned(), value.to_owned()))
        }
        _ => Err(MALFORMED_OVERRIDE),
    }
}

fn report(err: &Error) {
    // A failure to print cannot be reported.
    let _ = io::stderr().write_all(prefixed("error", &err.to_string()).as_bytes());
}

fn completions(shell: Shell, version: &'static str) -> ExitCode {
    let mut command = CommandLine::command().version(version);
    let is_zsh = shell == Shell::Zsh;
    if is_zsh {
        // The node's file is left out, because zsh's script would expect each command after it, and so complete nothing after a command.
        let options = command.get_arguments().filter(|it| !it.is_positional());
        command = clap::Command::new("sordini")
            .version(version)
            .propagate_version(true)
            .args(options.cloned())
            .subcommands(command.get_subcommands().cloned());
    }
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, "sordini", &mut script);
    if is_zsh {
        // The first word may be the node's file, so the script completes files there too.
        let script = String::from_utf8_lossy(&script).replacen(
            "\":: :_sordini_commands\"",
            "\":: :{_sordini_commands; _files}\"",
            1,
        );
        return ExitCode::from(print(script.as_bytes()) as u8);
    }
    ExitCode::from(print(&script) as u8)
}

fn show(config: &Config) -> Exit {
    let mut text = String::new();
    for (key, value, origin) in config.listing() {
        let line = match (value, origin) {
            (Some(value), Some(origin)) => format!("{key}={value}  ({origin})"),
            (Some(value), None) => format!("{key}={value}  (default)"),
            // In a properties file, `key=` would set an empty value.
            (None, _) => format!("# {key}  (not set)"),
        };
        text.push_str(&format!("{}\n", Escaped(line)));
    }
    for warning in config.warnings() {
        let _ = io::stderr().write_all(prefixed("warning", warning).as_bytes());
    }
    print(text.as_bytes())
}

fn print(text: &[u8]) -> Exit {
    // `sordini config | head` closes the pipe; that is no failure.
    match io::stdout().write_all(text) {
        Err(err) if err.kind() != io::ErrorKind::BrokenPipe => Exit::Failed,
        _ => Exit::Done,
    }
}

fn prefixed(word: &str, text: &str) -> String {
    text.lines().map(|line| format!("{word}: {}\n", Escaped(line))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `FILE` stands for a file that exists.
    fn words(line: &str) -> Vec<OsString> {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
        let words = line.split_whitespace().map(|word| if word == "FILE" { file } else { word });
        ["sordini"].into_iter().chain(words).map(OsString::from).collect()
    }

    #[test]
    fn the_fast_path_parses_a_start_as_the_full_parser_does() {
        for line in [
            "",
            "FILE",
            "-- FILE",
            "--override a=1",
            "--override=a=b=c --override a=",
            "FILE --override a=1 --override b=2",
            "--override a=1 FILE --override a=2",
        ] {
            let fast = parse_start(&words(line)).expect(line);
            let full = parse_any(words(line), "1").expect(line);
            assert!(full.command.is_none(), "{line}");
            assert_eq!(
                (fast.file, fast.overrides),
                (full.node.file, full.node.overrides),
                "{line}"
            );
        }
    }

    #[test]
    fn the_fast_path_leaves_all_other_command_lines_to_the_full_parser() {
        for line in [
            "help",
            "--help",
            "--version",
            "topcis",
            "missing.properties",
            "FILE FILE",
            "--override a",
            "--over a=1",
            "--unknown",
        ] {
            assert!(parse_start(&words(line)).is_none(), "{line}");
        }
        for command in CommandLine::command().get_subcommands() {
            for name in command.get_all_aliases().chain([command.get_name()]) {
                assert!(parse_start(&words(name)).is_none(), "{name}");
            }
        }
    }
}
