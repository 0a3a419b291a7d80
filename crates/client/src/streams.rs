//! Requests about streams groups, to their coordinators.

use kafka_protocol::messages::{
    StreamsGroupDescribeRequest, streams_group_describe_response::DescribedGroup,
};

use crate::{
    Client, Error,
    groups::{group_id, missing_group},
    refused,
};

impl Client {
    pub async fn describe_streams_group(&mut self, id: &str) -> Result<DescribedGroup, Error> {
        let request = StreamsGroupDescribeRequest::default().with_group_ids(vec![group_id(id)]);
        let response = self
            .in_group(id, i16::MAX, &request, |it| it.groups.first().map_or(0, |it| it.error_code))
            .await?;
        let group = response.groups.into_iter().next().ok_or(missing_group())?;
        refused(group.error_code, group.error_message.as_ref())?;
        Ok(group)
    }
}
