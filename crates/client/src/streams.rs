//! Requests about streams groups, to their coordinators.

use kafka_protocol::messages::{
    GroupId, StreamsGroupDescribeRequest, streams_group_describe_response::DescribedGroup,
};

use crate::{Client, Error, groups::no_response, refused};

impl Client {
    pub async fn describe_streams_group(&mut self, id: &str) -> Result<DescribedGroup, Error> {
        let timeout = self.request_timeout();
        let request = StreamsGroupDescribeRequest::default()
            .with_group_ids(vec![GroupId(id.to_owned().into())]);
        let group = loop {
            let coordinator = self.coordinator(id).await?;
            let peer = self.peer(coordinator).await?;
            let version = peer.version::<StreamsGroupDescribeRequest>(i16::MAX)?;
            let groups = peer.call(version, &request, timeout).await?.groups;
            let group = groups.into_iter().next().ok_or(no_response())?;
            if !self.waits_for_coordinator(group.error_code).await {
                break group;
            }
        };
        refused(group.error_code, group.error_message.as_ref())?;
        Ok(group)
    }
}
