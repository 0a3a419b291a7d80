//! Connections to other nodes, to issuers of tokens and to ZooKeeper.
//!
//! A [`stream`] is a socket with or without TLS. A [`peer`] sends Kafka's requests over one. [`http`] sends an HTTP request. [`oauth`]
//! reads keys and tokens from their issuers. The tasks of connections share a [`run_queue`]. [`task`] starts tasks with less generated
//! code. [`clock`] and [`text_file`] are here because OAuth is the lowest code that needs them.

pub mod backoff;
pub mod clock;
pub mod disk_lock;
pub mod http;
pub mod oauth;
pub mod peer;
pub mod run_queue;
pub mod simulation;
pub mod stream;
pub mod task;
pub mod text_file;
pub mod zookeeper;
