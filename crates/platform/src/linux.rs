//! The version for Linux. Positions and sizes are in bytes.

pub mod file;
pub mod file_system;
pub mod page_cache;
pub mod process;
#[cfg(test)]
#[path = "../../../tests/common/skip.rs"]
mod skip;
#[cfg(feature = "socket")]
pub mod socket;

use std::io;

fn offset(position: u64) -> io::Result<i64> {
    i64::try_from(position).map_err(|_| io::ErrorKind::InvalidInput.into())
}
