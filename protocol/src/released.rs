//! Released names that the product no longer uses. Only programs outside this workspace do.

pub(crate) mod response {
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
    use crate::{
        batch::Batch,
        validate::{Refusal, Rules, Summary, inspected_batch},
    };

    #[deprecated = "use `inspected_batch`"]
    pub fn client_batch(batch: &Batch, rules: &Rules) -> Result<Summary, Refusal> {
        inspected_batch(batch, rules, None)
    }
}
