//! A broker that speaks Apache Kafka's wire protocol. `ARCHITECTURE.md` is the map.
//!
//! A program can run a broker in its own process, on its Tokio runtime:
//!
//! ```
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let dir = tempfile::tempdir()?;
//! let config = sordini::Config::single_node(&[
//!     ("log.dirs", &dir.path().to_string_lossy()),
//!     ("listeners", "PLAINTEXT://127.0.0.1:0"),
//!     ("sordini.metrics.listener", ""),
//! ])?;
//! let broker = sordini::start(config).await?;
//!
//! // A Kafka client takes this address as `bootstrap.servers`.
//! let address = broker.address("PLAINTEXT").ok_or("no such listener")?;
//! std::net::TcpStream::connect(address)?;
//!
//! broker.stop().await;
//! # Ok(())
//! # }
//! ```
//!
//! The default feature `jemalloc` sets the global allocator. With `default-features = false` the program keeps its own.
//! `docs/embedding.md` lists what the broker shares with its host process.

mod api;
mod broker;
mod http;
mod node;
mod server;
mod services;

pub use config::Config;
pub use host::FatalFailure;

pub use self::node::{Running, StartError, start, start_on};

/// The log of the process.
pub mod logging {
    pub use host::process::logging::init;
}

/// The open files of the process.
pub mod descriptors {
    pub use host::process::descriptors::raise_limit;
}

#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Few arenas: a broker has as many threads as it may have waits for the disk, and each arena keeps
/// pages that an idle broker would rather give back.
#[cfg(feature = "jemalloc")]
#[unsafe(export_name = "_rjem_malloc_conf")]
static MALLOC_CONF: &[u8; 47] = b"narenas:2,dirty_decay_ms:5000,tcache_max:16384\0";
