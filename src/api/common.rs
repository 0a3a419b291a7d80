//! The code that the handlers of several API keys share.

#[macro_use]
pub(crate) mod response;

pub(crate) mod committed_topics;
pub(crate) mod config_resource;
mod controller_responses;
pub(crate) mod group_descriptions;
pub(crate) mod guards;
pub(crate) mod kraft;
pub(crate) mod leader_hints;
pub(crate) mod leave_delivery;
pub(crate) mod loggers;
pub(crate) mod merge;
pub(crate) mod mutations;
pub(crate) mod operations;
pub(crate) mod payload_checks;
pub(crate) mod producer_state;
pub(crate) mod repeat_budget;
pub(crate) mod share_state;
pub(crate) mod tokens;
