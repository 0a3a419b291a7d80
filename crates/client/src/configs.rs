//! Builds DescribeConfigs requests (pure).

use kafka_protocol::messages::{
    DescribeConfigsRequest, describe_configs_request::DescribeConfigsResource,
};

/// Builds a request for these keys of each resource, or without `keys` for all keys.
pub fn describe_configs_request(
    resource_type: i8,
    names: &[impl AsRef<str>],
    keys: Option<&[&str]>,
) -> DescribeConfigsRequest {
    let keys = keys.map(|keys| keys.iter().map(|key| (*key).to_owned().into()).collect());
    let resource = DescribeConfigsResource::default().with_resource_type(resource_type);
    let resource = resource.with_configuration_keys(keys);
    let named =
        names.iter().map(|it| resource.clone().with_resource_name(it.as_ref().to_owned().into()));
    DescribeConfigsRequest::default().with_resources(named.collect())
}
