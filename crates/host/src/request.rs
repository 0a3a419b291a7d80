//! The types that every layer of the node uses for a request: its [`Context`], its [`Error`], its [`quotas`] and the [`audit`] log.

pub mod audit;
mod context;
pub mod error;
mod node_client;
pub mod quotas;

pub use self::{
    context::{ClientSoftware, Context, ListenerRole},
    error::Error,
    node_client::NodeClient,
};
