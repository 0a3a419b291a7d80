//! Released names that the product no longer uses. Only programs outside this workspace do.

impl crate::reports::refusals::Error {
    /// Returns `None` without an error code of Kafka, and for an API of a newer release.
    pub fn of_kafka(self) -> Option<(protocol::ApiKey, protocol::error::ErrorCode)> {
        let (api_key, code) = self.api_and_code()?;
        Some((api_key.as_released()?, code))
    }
}

pub(crate) mod reports_connections {
    pub use crate::reports::connections::ConnectionReport as Report;
    pub use crate::reports::connections::TopicWrites as Written;
}

pub(crate) mod records_scan {
    pub use crate::records::scan::ScanResult as Found;
}

pub(crate) mod reports_records {
    pub use crate::reports::records::{BoundsReport as Bounded, ScanReport as Scanned};
}

pub(crate) mod reports_status {
    pub use crate::reports::status::AffectedPartitions as Affected;
}

pub(crate) mod reports_topics {
    pub use crate::reports::topics::TieringStatus as Tiered;
}

pub(crate) mod reports_transactions {
    pub use crate::reports::transactions::TransactionReport as Report;
}
