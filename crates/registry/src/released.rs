//! Released names that the product no longer uses. Only programs outside this workspace do.

pub(crate) mod framing {
    pub use crate::framing::FramedPayload as Framed;
}

pub(crate) mod state {
    pub use crate::state::{ReplayOutcome as Replayed, StoredSchema as Stored};
}
