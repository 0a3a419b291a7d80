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
pub mod cli;
mod controller;
mod host;
mod http;
mod node;
mod process;
mod request;
mod server;
mod services;
pub mod version;

/// A node's metrics, and the HTTP endpoint that serves them to Prometheus.
pub mod metrics {
    pub use crate::{
        http::{Access, Endpoint},
        internal::metrics::*,
    };
}

/// Loads `src/metrics.rs` under another path. It must not import `http`, which the public `metrics` includes.
#[path = "."]
mod internal {
    pub(crate) mod metrics;
}

pub use self::process::{paths, systemd};
pub use self::{
    config::Config,
    host::Failure,
    node::{Running, StartError, start, start_on},
    process::{descriptors, logging, memory, resident, workers},
};

/// The configuration of a node. [`Config::single_node`] and [`Config::load`] make one.
pub mod config {
    pub use ::config::{
        Compression, Config, ConfigRefusal, ConsoleConfig, ConsumerGroupConfig, DelegationTokens,
        Entry, Error, FirstTopic, Groups, HttpListener, IgnoredValue, Key, Kind, Layer, Listener,
        MigrationPolicy, Offer, OffsetReset, Origin, Problem, Protocol, QuotaWindows,
        RegistryConfig, ReplicaFetchConfig, Sasl, ShareGroupConfig, ShareGroups, Sockets, Source,
        Sources, StreamsGroupConfig, StreamsGroups, Synonym, Transactions, Update, Users, Value,
        Voter, is_throttled, java_property,
    };
}

#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Few arenas: a broker has as many threads as it may have waits for the disk, and each arena keeps
/// pages that an idle broker would rather give back.
#[cfg(feature = "jemalloc")]
#[unsafe(export_name = "_rjem_malloc_conf")]
pub static MALLOC_CONF: &[u8; 47] = b"narenas:2,dirty_decay_ms:5000,tcache_max:16384\0";
