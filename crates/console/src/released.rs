//! Released names that the product no longer uses. Only programs outside this workspace do.

pub(crate) mod reports_connections {
    pub use crate::reports::connections::TopicWrites as Written;
}
