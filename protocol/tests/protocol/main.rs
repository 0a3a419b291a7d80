//! The wire format through the public API: bytes that Apache Kafka wrote, and arbitrary bytes.

mod counts;
mod fuzz;
mod kafka;
mod messages;
