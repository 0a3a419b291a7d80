//! The call that has a broker check its replicas of a topic, and a broker's reports on its scrub.

use std::{fmt, ops::Range};

use protocol::error::ErrorCode;
use serde::{Deserialize, Serialize};

use crate::{Client, Error, own_calls};

own_calls! {
    /// Reports a broker's last check of a topic. With `begins`, it first begins a check, unless one is in progress.
    pub struct ScrubTopic { pub topic: String, pub begins: bool } -> ScrubProgress;
}

/// The progress of the last check of a topic on one broker.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ScrubProgress {
    /// Whether the check or a repair is still running.
    pub is_running: bool,
    pub total_bytes: u64,
    pub checked_bytes: u64,
    /// The number of replicas that were checked to their ends.
    pub checked_logs: usize,
    /// The number of damaged files that were found, including the repaired ones.
    pub found: u64,
    pub damaged: Vec<DamagedFile>,
}

/// The scrub status of one log directory, since the broker's start.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ScrubStatus {
    pub directory: String,
    pub checked_bytes: u64,
    pub found: u64,
    pub repaired: u64,
    /// The time at which the last pass over all logs ended, in ms since the epoch.
    pub last_pass_ms: Option<i64>,
    pub damaged_count: usize,
    /// The first few of the `damaged_count` files that are not repaired yet.
    pub damaged: Vec<DamagedFile>,
}

/// A damaged file that is not repaired yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DamagedFile {
    pub topic: String,
    pub path: String,
    /// The first few offset ranges that cannot be read. The list is empty if the file is an index.
    pub offsets: Vec<Range<i64>>,
    /// The reason why the last repair has failed, if one was tried.
    pub reason: Option<String>,
}

impl Client {
    /// Returns `None` if the broker runs Apache Kafka, which has no scrub.
    pub async fn scrub(
        &mut self,
        broker: i32,
        call: &ScrubTopic,
    ) -> Result<Option<ScrubProgress>, Error> {
        match self.call_at(broker, call).await {
            Err(Error::Refused(it)) if it.code == ErrorCode::UnsupportedVersion => Ok(None),
            progress => progress.map(Some),
        }
    }
}

impl fmt::Display for DamagedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is damaged", self.path)?;
        for (at, offsets) in self.offsets.iter().enumerate() {
            write!(
                f,
                "{} from offset {} until {}",
                if at == 0 { "" } else { "," },
                offsets.start,
                offsets.end
            )?;
        }
        self.reason.iter().try_for_each(|it| write!(f, ", and is not repaired: {it}"))
    }
}
