//! Released names that the product no longer uses. Only programs outside this workspace do.

use crate::Committer;
pub use crate::{CommittedOffset as Committed, ListedOffset as Listed};

impl Committer {
    #[deprecated = "use `NON_MEMBER`"]
    pub const NOBODY: Committer = Self::NON_MEMBER;
}

pub(crate) mod producer {
    pub use crate::producer::TransactionOutcome as Ending;
}

pub(crate) mod registry {
    pub use crate::registry::RegisteredSchema as Registered;
}
