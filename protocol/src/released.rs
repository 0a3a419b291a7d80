//! Released names that the product no longer uses. Only programs outside this workspace do.

pub(crate) mod response {
    pub use crate::response::EncodedResponse as Encoded;
    use bytes::Bytes;

    use crate::{
        messages::{DescribeLogDirsResponse, TxnOffsetCommitResponse},
        request::Header,
        schema::EncodeError,
    };

    #[deprecated = "use the `encode` of the response"]
    pub fn encode_txn_offset_commit(
        header: &Header,
        body: &TxnOffsetCommitResponse,
    ) -> Result<Bytes, EncodeError> {
        body.encode(header).map(|encoded| encoded.head)
    }

    #[deprecated = "use the `encode` of the response"]
    pub fn encode_log_dirs(
        header: &Header,
        body: &DescribeLogDirsResponse,
    ) -> Result<Bytes, EncodeError> {
        body.encode(header).map(|encoded| encoded.head)
    }
}

pub(crate) mod validate {
    pub use crate::validate::{
        BatchRefusal as Refusal, BatchSummary as Summary, ValidationRules as Rules,
    };
    use crate::{
        batch::Batch,
        validate::{BatchRefusal, BatchSummary, ValidationRules, inspected_batch},
    };

    #[deprecated = "use `inspected_batch`"]
    pub fn client_batch(
        batch: &Batch,
        rules: &ValidationRules,
    ) -> Result<BatchSummary, BatchRefusal> {
        inspected_batch(batch, rules, None)
    }
}

pub(crate) mod batch {
    pub use crate::batch::{BatchBuilder as Builder, BatchHeader as Header};
}

pub(crate) mod compression {
    pub use crate::compression::Decompressor as Reader;
}

pub(crate) mod frame {
    pub use crate::frame::{FrameBuffer as Inbox, FrameTooLarge as TooLarge};
}

pub(crate) mod record {
    pub use crate::record::{RecordView as View, RecordViews as Views};
}

pub(crate) mod records {
    pub use crate::records::EncodedRecord as Encoded;
}

pub(crate) mod versions {
    pub use crate::versions::VersionRange as Range;
}
