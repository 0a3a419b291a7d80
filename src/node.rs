//! A node: the layer above the broker and its servers.

pub(crate) mod collectors;
