//! Released names that the product no longer uses. Only programs outside this workspace do.

impl crate::metrics::Api {
    #[deprecated = "use `count_error_code`"]
    pub fn answered(&self, code: i16, times: u64) {
        self.count_error_code(code, times);
    }
}

impl crate::metrics::Metrics {
    /// Returns the counters of an API, or `None` for a key beyond all of Kafka's. Those of Fetch are for consumers.
    pub fn api(&self, key: protocol::ApiKey) -> Option<&crate::metrics::Api> {
        self.for_api(key.into())
    }
}

pub(crate) mod config {
    pub use config::{
        ConfigRefusal as Refused, IgnoredValue as Ignored, ReplicaFetchConfig as Fetching,
        TopicConfig,
    };
}
