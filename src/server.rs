//! The Kafka listeners. They accept connections, authenticate clients, and pass each request to its handler.

mod admission;
mod audit;
mod authentication;
mod connection;
mod console_node;
mod dispatch;
mod error_response;
mod files;
mod forwarding;
mod handshake;
mod health;
mod listener;
mod outbox;
mod own_address;
mod own_calls;
mod port;
mod relay;
mod reply;
mod voters;

pub(crate) use console_node::ConsoleNode;
pub(crate) use listener::Listener;
pub(crate) use own_address::is_own_address;
pub(crate) use port::ReservedPort;
pub(crate) use voters::EarlyListeners;
