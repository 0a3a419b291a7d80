//! Released names that the product no longer uses. Only programs outside this workspace do.

use crate::Committer;

impl Committer {
    #[deprecated = "use `NON_MEMBER`"]
    pub const NOBODY: Committer = Self::NON_MEMBER;
}
