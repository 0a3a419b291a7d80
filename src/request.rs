//! The types that every layer of the node uses for a request: its [`Context`], its [`Error`], its [`quotas`] and the [`audit`] log.

pub(crate) mod audit;
mod context;
pub(crate) mod error;
mod node_client;
pub(crate) mod quotas;

pub(crate) use self::{
    context::{Context, Role, Software},
    error::Error,
    node_client::NodeClient,
};
