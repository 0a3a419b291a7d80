//! Configuration errors, worded for the operator.

use std::{io, path::PathBuf};

use crate::settings::Problem;

/// Why there is no [`Config`](crate::Config).
#[derive(Debug, derive_more::Display)]
pub enum Error {
    #[display("cannot read {}: {source}", path.display())]
    Unreadable { path: PathBuf, source: io::Error },
    #[display("{}:{line}: {reason}", path.display())]
    Malformed { path: PathBuf, line: usize, reason: &'static str },
    #[display("{}", Vec::from_iter(_0.iter().map(Problem::to_string)).join("\n"))]
    Invalid(Vec<Problem>),
}

/// Why a change of configuration is refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigRefusal {
    InvalidConfig(String),
    InvalidRequest(String),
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
