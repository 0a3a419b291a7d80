//! The call that has a broker check its replicas of a topic, and what a broker reports of its scrub.
//!
//! The call and its result are JSON, in a tagged field of an AlterReplicaLogDirs that names no replica.

use std::{fmt, ops::Range};

use kafka_protocol::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};
use protocol::extensions::tag;
use serde::{Deserialize, Serialize};

use crate::{Client, Error, refused};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Call {
    pub topic: String,
    /// Begins a check, unless one is in progress.
    pub begins: bool,
}

/// The progress of the last check of a topic on one broker.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Progress {
    /// The check or a repair goes on.
    pub is_running: bool,
    pub total_bytes: u64,
    pub checked_bytes: u64,
    /// The replicas that were checked to their ends.
    pub checked_logs: usize,
    /// Damaged files, whether or not they are repaired.
    pub found: u64,
    pub damaged: Vec<DamagedFile>,
}

/// The scrub status of one log directory, since the broker's start.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    pub directory: String,
    pub checked_bytes: u64,
    pub found: u64,
    pub repaired: u64,
    /// When the last pass over all logs ended, in ms since the epoch.
    pub last_pass_ms: Option<i64>,
    pub damaged_count: usize,
    /// The first few of them.
    pub damaged: Vec<DamagedFile>,
}

/// A file that is not repaired yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DamagedFile {
    pub topic: String,
    pub path: String,
    /// The first few ranges that cannot be read. An index has none.
    pub offsets: Vec<Range<i64>>,
    /// Why the last repair has failed.
    pub reason: Option<String>,
}

impl Call {
    pub fn request(&self) -> AlterReplicaLogDirsRequest {
        let field = serde_json::to_vec(self).expect("it has no map");
        AlterReplicaLogDirsRequest::default().with_unknown_tagged_field(tag::SCRUB, field.into())
    }
}

impl Progress {
    /// Or an error code.
    pub fn of(response: &AlterReplicaLogDirsResponse) -> Option<Result<Self, i16>> {
        serde_json::from_slice(response.unknown_tagged_fields.get(&tag::SCRUB)?).ok()
    }
}

impl Client {
    /// `None` if the broker has no scrub: it runs Apache Kafka.
    pub async fn scrub(&mut self, broker: i32, call: &Call) -> Result<Option<Progress>, Error> {
        match Progress::of(&self.at(broker, 2, &call.request()).await?).transpose() {
            Ok(progress) => Ok(progress),
            Err(code) => {
                refused(code, None)?;
                Ok(None)
            }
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
