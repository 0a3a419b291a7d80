//! The handlers of the requests that brokers send to the active controller.
//!
//! They are here, and not with the node's other handlers, because a broker calls them directly if the controller is in its own process.

pub mod allocate_producer_ids;
pub mod alter_partition;
pub mod assign_replicas_to_dirs;
pub mod broker_heartbeat;
pub mod broker_registration;
pub mod create_topics;
