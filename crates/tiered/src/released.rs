//! Released names that the product no longer uses. Only programs outside this workspace do.

pub(crate) mod bucket {
    pub use crate::bucket::ListedSegment as Listed;
}
