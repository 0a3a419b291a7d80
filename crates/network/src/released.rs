//! Released names that the product no longer uses. Only programs outside this workspace do.

pub(crate) mod peer {
    use std::{ops::RangeInclusive, time::Duration};

    use bytes::Bytes;
    use kafka_protocol::protocol::Request;
    use protocol::ApiKey;

    use crate::peer::{Error, Peer};

    pub fn key<R: Request>() -> ApiKey {
        ApiKey::try_from(R::KEY).unwrap_or(ApiKey::ApiVersions)
    }

    impl Peer {
        /// Returns the newest of the `known` versions that the peer serves.
        pub fn version_within(
            &self,
            request: ApiKey,
            known: RangeInclusive<i16>,
        ) -> Result<i16, Error> {
            self.common_version(request.into(), known)
        }

        /// Like [`Self::call`], with a body that is already encoded. Returns the response's body without decoding it.
        pub async fn call_written(
            &mut self,
            request: ApiKey,
            version: i16,
            body: &[u8],
            timeout: Duration,
        ) -> Result<Bytes, Error> {
            self.call_encoded(request.into(), version, body, timeout).await
        }
    }
}

pub(crate) mod peer_pipeline {
    pub use crate::peer::pipeline::PipelineOptions as Options;
}

pub(crate) mod stream {
    pub use crate::stream::{ConnectError as Failure, ConnectionSecurity as Security};
}
