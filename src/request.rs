//! The types that every layer of the node uses for a request: its [`Context`], its [`Error`], and the [`quotas`] that it is charged to.

mod context;
pub(crate) mod error;
mod node_client;
pub(crate) mod quotas;

pub(crate) use self::{
    context::{Context, Role, Software},
    error::Error,
    node_client::NodeClient,
};
