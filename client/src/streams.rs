//! Requests about streams groups, to their coordinators.

use protocol::{
    ApiKey,
    streams::{DescribedGroup, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse},
};

use crate::{Client, Error, groups::no_response, refused};

impl Client {
    pub async fn describe_streams_group(&mut self, id: &str) -> Result<DescribedGroup, Error> {
        let coordinator = self.coordinator(id).await?;
        let timeout = self.request_timeout();
        let request = StreamsGroupDescribeRequest {
            group_ids: vec![id.to_owned().into()],
            ..StreamsGroupDescribeRequest::default()
        };
        let peer = self.peer(coordinator).await?;
        let key = ApiKey::StreamsGroupDescribe;
        let version = peer.version_within(key, StreamsGroupDescribeResponse::VERSIONS)?;
        let body = request.encode(version).map_err(|_| no_response())?;
        let response = peer.call_written(key, version, &body, timeout).await?;
        let response = StreamsGroupDescribeResponse::decode(response, version);
        let groups = response.map_err(|_| no_response())?.groups;
        let group = groups.into_iter().next().ok_or(no_response())?;
        refused(group.error_code, group.error_message.as_ref())?;
        Ok(group)
    }
}
