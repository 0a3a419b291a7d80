//! The process's log: `tracing` events as plain lines on standard output.
//!
//! The filter (`warn`, `info,sordini::server=debug`, ...) comes from `SORDINI_LOG`, or `RUST_LOG`, or, as in Apache's image,
//! `KAFKA_LOG4J_ROOT_LOGLEVEL`. The default is `info` without openraft, whose callers log its important events.
//! `SORDINI_LOG_FORMAT=json` writes an object per line.
//!
//! An event is always one line. Control characters in its message and its fields are escaped here, so no caller has to.
//!
//! Clients can change the levels while the process runs ([`change_levels`]). A restart forgets that, as Kafka does.

pub mod levels;
mod modules;

use std::{
    fmt,
    io::{self, IsTerminal},
    sync::LazyLock,
};

use levels::LogLevels;
use parking_lot::{Mutex, MutexGuard};
use security::escape::EscapingWriter;
use tracing_subscriber::{
    EnvFilter,
    field::RecordFields,
    fmt::{
        FormatFields,
        format::{DefaultFields, Writer},
    },
};

/// The default filter. The audit log has a level of its own, so that it goes on when an operator raises that of `root`.
const DEFAULT: &str = "info,openraft=off,object_store=warn,sordini::audit=info";

/// The state of the logging. It is global, as that of `tracing` is.
static CURRENT: LazyLock<Mutex<LoggingState>> =
    LazyLock::new(|| Mutex::new(LoggingState::of(DEFAULT.to_owned())));

struct LoggingState {
    /// The filter from the environment, in the syntax of `tracing`. It may hold more than levels.
    filter: String,
    levels: LogLevels,
    /// The function that replaces the active filter, or `None` until [`init`] has set up logging.
    reload: Option<Box<dyn Fn(EnvFilter) + Send>>,
}

impl LoggingState {
    fn of(filter: String) -> LoggingState {
        LoggingState { levels: LogLevels::of_filter(&filter), filter, reload: None }
    }
}

fn log() -> MutexGuard<'static, LoggingState> {
    CURRENT.lock()
}

/// Starts logging. Call it once, before anything logs.
pub fn init() {
    let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let (filter, refused) = filter(variable);
    let builder = tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::new(&filter))
        .with_ansi(io::stdout().is_terminal())
        // The subscriber would report a failed write on standard error, and panic if that is closed too, as it is after a terminal has
        // gone.
        .log_internal_errors(false);
    // Replacing the filter fails only if the subscriber no longer exists.
    let reload: Box<dyn Fn(EnvFilter) + Send> =
        if variable("SORDINI_LOG_FORMAT").as_deref() == Some("json") {
            let builder = builder.json().with_filter_reloading();
            let handle = builder.reload_handle();
            builder.init();
            Box::new(move |filter| _ = handle.reload(filter))
        } else {
            let builder = builder.fmt_fields(EscapedFields).with_filter_reloading();
            let handle = builder.reload_handle();
            builder.init();
            Box::new(move |filter| _ = handle.reload(filter))
        };
    *log() = LoggingState { reload: Some(reload), ..LoggingState::of(filter) };
    if let Some(refused) = refused {
        tracing::warn!("{refused}, logging at level info");
    }
}

/// The usual format of a message and its fields, escaped. The JSON format has the escapes of JSON.
struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'w>, fields: R) -> fmt::Result {
        DefaultFields::new().format_fields(Writer::new(&mut EscapingWriter(writer)), fields)
    }
}

/// The current level of every logger.
pub fn levels() -> LogLevels {
    log().levels.clone()
}

/// Changes the levels of loggers, and puts them in force.
pub fn change_levels(change: impl FnOnce(&mut LogLevels)) {
    let mut log = log();
    change(&mut log.levels);
    let Some(reload) = &log.reload else { return };
    let directives = log.levels.directives().into_iter();
    let directives = directives.map(|directive| directive.parse().expect("a level for a module"));
    reload(directives.fold(EnvFilter::new(&log.filter), EnvFilter::add_directive));
}

/// The filter that the environment sets. If it cannot be parsed, returns the default and the error.
fn filter(variable: impl Fn(&str) -> Option<String>) -> (String, Option<String>) {
    for name in ["SORDINI_LOG", "RUST_LOG"] {
        if let Some(value) = variable(name) {
            return match EnvFilter::try_new(&value) {
                Ok(_) => (value, None),
                Err(err) => {
                    (DEFAULT.to_owned(), Some(format!("cannot read {name}={value} ({err})")))
                }
            };
        }
    }
    let level = variable("KAFKA_LOG4J_ROOT_LOGLEVEL");
    (from_log4j(&level.unwrap_or_default()), None)
}

/// Converts a log4j level into a filter. In Apache's image the root level does not hide the lines of a start, and Testcontainers waits for
/// those.
fn from_log4j(level: &str) -> String {
    let quiet = |level| format!("{level},openraft=off,sordini::node::start=info");
    match level.to_ascii_uppercase().as_str() {
        "OFF" => quiet("off"),
        "FATAL" | "ERROR" => quiet("error"),
        "WARN" => quiet("warn"),
        "DEBUG" => "debug".to_owned(),
        "TRACE" | "ALL" => "trace".to_owned(),
        _ => DEFAULT.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn our_own_variable_goes_before_the_general_and_kafkas() {
        check(&[], DEFAULT);
        check(
            &[("KAFKA_LOG4J_ROOT_LOGLEVEL", "FATAL")],
            "error,openraft=off,sordini::node::start=info",
        );
        check(&[("KAFKA_LOG4J_ROOT_LOGLEVEL", "INFO")], DEFAULT);
        check(&[("KAFKA_LOG4J_ROOT_LOGLEVEL", "loud")], DEFAULT);
        check(&[("RUST_LOG", "warn"), ("KAFKA_LOG4J_ROOT_LOGLEVEL", "DEBUG")], "warn");
        check(&[("SORDINI_LOG", "sordini=debug"), ("RUST_LOG", "warn")], "sordini=debug");
    }

    #[test]
    fn a_filter_that_cannot_be_read_is_named() {
        let (filter, refused) = filter(|name| (name == "SORDINI_LOG").then(|| "a=b=c".to_owned()));
        assert_eq!(filter, DEFAULT);
        assert!(refused.is_some_and(|text| text.contains("SORDINI_LOG=a=b=c")));
    }

    #[track_caller]
    fn check(variables: &[(&str, &str)], want: &str) {
        let variable = |name: &str| {
            let found = variables.iter().find(|(variable, _)| *variable == name);
            found.map(|(_, value)| (*value).to_owned())
        };
        assert_eq!(filter(variable).0, want);
    }
}
