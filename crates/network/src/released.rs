//! Released names that the product no longer uses. Only programs outside this workspace do.

pub(crate) mod peer_pipeline {
    pub use crate::peer::pipeline::PipelineOptions as Options;
}

pub(crate) mod stream {
    pub use crate::stream::{ConnectError as Failure, ConnectionSecurity as Security};
}
