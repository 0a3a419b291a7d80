//! Tests of brokers over the wire, in this process or as child processes. They share one program, because each program
//! links the whole broker.
//!
//! The tests run at the same time. A test that measures its process or sets up logging or a panic hook needs a program of its
//! own, as in `memory.rs`, `log_lines.rs` and `hostile.rs`.

#[path = "../common/mod.rs"]
mod common;

mod accounts;
mod apply;
mod audit;
mod authentication;
mod balancing;
mod cli;
mod cluster;
mod compaction;
mod configs;
mod console;
mod consumer_groups;
mod controller;
mod defaults;
mod directories;
mod dump_log;
mod durability;
mod dynamic_quorum;
mod embedding;
mod failover;
mod file_systems;
mod followers;
mod full_disks;
mod groups;
mod health;
mod hung_disks;
mod idempotence;
#[cfg(feature = "tiered")]
mod internal_topics;
mod kraft;
mod large_machines;
mod licences;
mod listeners;
mod lost_logs;
mod metrics;
mod migrate;
mod mirrors;
mod mistakes;
mod nearest;
mod odd_requests;
mod own_calls;
mod produce_fetch;
mod production;
mod proxy;
mod quorum;
mod quotas;
mod recover;
mod registry;
mod replicas;
mod restarts;
mod rights;
mod roles;
mod sandbox;
mod schema_tools;
mod schema_validation;
mod scrub;
mod sessions;
mod share_groups;
mod signed_tokens;
mod silence;
mod strangers;
mod streams_groups;
mod telemetry;
#[cfg(feature = "tiered")]
mod tiered;
mod tls;
mod tools;
mod topic_limits;
mod topics;
mod transactions;
mod undelete;
mod volumes;
mod zookeeper;

use std::sync::Mutex;

/// All brokers of a process share the levels of their loggers. A test holds this lock while it changes them.
static LOG_LEVELS: Mutex<()> = Mutex::new(());
