//! Released names that the product no longer uses. Only programs outside this workspace do.

pub(crate) mod load {
    pub use crate::load::LoadReport as Report;
    pub use protocol::extensions::tag::LOAD_REPORT as TAG;
}

pub(crate) mod status {
    pub use crate::status::MoveProgress as Moving;
}
