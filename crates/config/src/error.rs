//! Configuration errors, worded for the operator.

use std::{fmt, io, path::PathBuf};

use crate::settings::Problem;

/// Why there is no [`Config`](crate::Config).
#[derive(Debug)]
pub enum Error {
    Unreadable { path: PathBuf, source: io::Error },
    Malformed { path: PathBuf, line: usize, reason: &'static str },
    Invalid(Vec<Problem>),
}

/// Why a change of configuration is refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigRefusal {
    InvalidConfig(String),
    InvalidRequest(String),
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Unreadable { path, source } => {
                write!(f, "cannot read {}: {source}", path.display())
            }
            Error::Malformed { path, line, reason } => {
                write!(f, "{}:{line}: {reason}", path.display())
            }
            Error::Invalid(problems) => {
                let lines: Vec<String> = problems.iter().map(Problem::to_string).collect();
                f.write_str(&lines.join("\n"))
            }
        }
    }
}

impl std::error::Error for Error {}

pub(super) fn invalid(message: String) -> Result<(), ConfigRefusal> {
    Err(ConfigRefusal::InvalidConfig(message))
}

pub(super) fn request(message: String) -> Result<(), ConfigRefusal> {
    Err(ConfigRefusal::InvalidRequest(message))
}

/// A refusal as Kafka words those that only show when the change is made.
pub(super) fn invalid_dynamic(why: &str) -> Result<(), ConfigRefusal> {
    request(format!(
        "Invalid value org.apache.kafka.common.config.ConfigException: {why} \
         for configuration Invalid dynamic configuration"
    ))
}
