//! Released names that the product no longer uses. Only programs outside this workspace do.

pub(crate) mod group_share {
    pub use crate::group::share::{
        InitializedPartitions as Initialized, ShareGroupDeletion as Deleting,
    };
}

pub(crate) mod group_request {
    pub use crate::group::request::ClientRequest as Sent;
}
