//! The levels of loggers (pure). A logger without a level of its own inherits that of its parent module.
//!
//! A logger is a module that logs, or one that holds such modules. Its name is the module's with dots between the words, for
//! `kafka-configs.sh` takes no colons: `sordini.server.connection`. Above all of them is `root`.

use std::{
    collections::{BTreeMap, BTreeSet},
    str::FromStr,
};

use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;

use super::modules::MODULES;

pub const ROOT: &str = "root";

/// Kafka's levels. No event is `Fatal`, so that level lets errors through.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogLevel {
    Off,
    Fatal,
    Error,
    Warn,
    Info,
    Debug,
    Trace,
}

impl LogLevel {
    /// Returns the level with this name, or `None` if a client may set no such level.
    pub fn parse(name: &str) -> Option<LogLevel> {
        let settable = [
            LogLevel::Fatal,
            LogLevel::Error,
            LogLevel::Warn,
            LogLevel::Info,
            LogLevel::Debug,
            LogLevel::Trace,
        ];
        settable.into_iter().find(|level| level.name() == name)
    }

    pub fn name(self) -> &'static str {
        match self {
            LogLevel::Off => "OFF",
            LogLevel::Fatal => "FATAL",
            LogLevel::Error => "ERROR",
            LogLevel::Warn => "WARN",
            LogLevel::Info => "INFO",
            LogLevel::Debug => "DEBUG",
            LogLevel::Trace => "TRACE",
        }
    }

    fn filter(self) -> LevelFilter {
        match self {
            LogLevel::Off => LevelFilter::OFF,
            LogLevel::Fatal | LogLevel::Error => LevelFilter::ERROR,
            LogLevel::Warn => LevelFilter::WARN,
            LogLevel::Info => LevelFilter::INFO,
            LogLevel::Debug => LevelFilter::DEBUG,
            LogLevel::Trace => LevelFilter::TRACE,
        }
    }
}

impl From<LevelFilter> for LogLevel {
    fn from(filter: LevelFilter) -> LogLevel {
        match filter {
            LevelFilter::OFF => LogLevel::Off,
            LevelFilter::ERROR => LogLevel::Error,
            LevelFilter::WARN => LogLevel::Warn,
            LevelFilter::INFO => LogLevel::Info,
            LevelFilter::DEBUG => LogLevel::Debug,
            LevelFilter::TRACE => LogLevel::Trace,
        }
    }
}

#[derive(Debug, Clone)]
pub struct LogLevels {
    root: LogLevel,
    /// The levels that are set explicitly, by logger.
    own: BTreeMap<String, LogLevel>,
}

impl LogLevels {
    /// The levels that a filter in the words of `tracing` sets: `info,sordini::server=debug`.
    pub(crate) fn of_filter(filter: &str) -> LogLevels {
        let mut levels = LogLevels { root: LogLevel::Off, own: BTreeMap::new() };
        // A directive that selects spans has no equivalent among Kafka's levels.
        let readable = filter.split(',').filter_map(|one| Targets::from_str(one).ok());
        for directive in readable {
            if let Some(level) = directive.default_level() {
                levels.root = level.into();
            }
            for (target, level) in &directive {
                levels.own.insert(target.replace("::", "."), level.into());
            }
        }
        levels
    }

    /// Returns the effective level of every logger by its name, including `root`.
    pub fn all(&self) -> BTreeMap<String, LogLevel> {
        let mut all: BTreeMap<String, LogLevel> = loggers()
            .into_iter()
            .map(|logger| {
                let level = self.of(&logger);
                (logger, level)
            })
            .collect();
        all.insert(ROOT.to_owned(), self.root);
        all
    }

    fn of(&self, logger: &str) -> LogLevel {
        match (self.own.get(logger), logger.rsplit_once('.')) {
            (Some(level), _) => *level,
            (None, Some((above, _))) => self.of(above),
            (None, None) => self.root,
        }
    }

    pub fn set(&mut self, logger: &str, level: LogLevel) {
        if logger == ROOT {
            self.root = level;
        } else {
            self.own.insert(logger.to_owned(), level);
        }
    }

    /// Makes the logger inherit the level of its parent module. `root` has no parent.
    pub fn unset(&mut self, logger: &str) {
        self.own.remove(logger);
    }

    /// The `tracing` directives that set these levels. They name every logger, because a directive also applies to modules whose
    /// names begin alike.
    pub(super) fn directives(&self) -> Vec<String> {
        let all = self.all().into_iter();
        all.map(|(logger, level)| match &*logger {
            ROOT => level.filter().to_string(),
            _ => format!("{}={}", logger.replace('.', "::"), level.filter()),
        })
        .collect()
    }
}

/// The modules that log, and those that hold them.
fn loggers() -> BTreeSet<String> {
    let mut loggers = BTreeSet::new();
    for module in MODULES {
        let name = module.replace("::", ".");
        let ends = name.match_indices('.').map(|(end, _)| end);
        loggers.extend(ends.map(|end| name[..end].to_owned()));
        loggers.insert(name);
    }
    loggers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_logger_without_a_level_has_that_of_the_module_it_is_in() {
        let mut levels = LogLevels::of_filter("info,sordini::server=debug,storage=off");
        check(&levels, "root", "INFO");
        check(&levels, "sordini", "INFO");
        check(&levels, "sordini.server", "DEBUG");
        check(&levels, "sordini.server.connection", "DEBUG");
        check(&levels, "storage.recovery", "OFF");
        levels.set("sordini.server.connection", LogLevel::Trace);
        levels.set(ROOT, LogLevel::Fatal);
        check(&levels, "sordini.server.connection", "TRACE");
        check(&levels, "sordini.server.listener", "DEBUG");
        check(&levels, "sordini", "FATAL");
        levels.unset("sordini.server");
        levels.unset("sordini.server.connection");
        check(&levels, "sordini.server.connection", "FATAL");
    }

    #[test]
    fn a_filter_is_read_as_tracing_reads_it() {
        for (filter, root, server) in [
            ("warn", "WARN", "WARN"),
            ("sordini=debug", "OFF", "DEBUG"),
            ("sordini", "OFF", "TRACE"),
            ("ERROR,sordini::server=2", "ERROR", "WARN"),
            ("info,[request{id=1}]=trace", "INFO", "INFO"),
        ] {
            let levels = LogLevels::of_filter(filter);
            check(&levels, "root", root);
            check(&levels, "sordini.server", server);
        }
    }

    #[test]
    fn modules_whose_names_begin_alike_have_directives_of_their_own() {
        let mut levels = LogLevels::of_filter("info");
        levels.set("sordini.broker", LogLevel::Debug);
        let directives = levels.directives();
        for one in ["info", "sordini::broker=debug", "sordini::server=info"] {
            assert!(directives.iter().any(|other| other == one), "{directives:?}");
        }
    }

    #[track_caller]
    fn check(levels: &LogLevels, logger: &str, level: &str) {
        assert_eq!(levels.all()[logger].name(), level, "{logger}");
    }
}
