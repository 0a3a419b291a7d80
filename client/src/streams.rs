//! Streams groups, as their coordinator knows them.

use protocol::{
    ApiKey,
    streams::{DescribedGroup, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse},
};

use crate::{Client, Error, groups::no_answer, refused};

impl Client {
    pub async fn describe_streams_group(&mut self, id: &str) -> Result<DescribedGroup, Error> {
        let coordinator = self.coordinator(id).await?;
        let patience = self.request_timeout();
        let request = StreamsGroupDescribeRequest {
            group_ids: vec![id.to_owned().into()],
            ..StreamsGroupDescribeRequest::default()
        };
        let peer = self.peer(coordinator).await?;
        let key = ApiKey::StreamsGroupDescribe;
        let version = peer.version_within(key, StreamsGroupDescribeResponse::VERSIONS)?;
        let body = request.encode(version).map_err(|_| no_answer())?;
        let answer = peer.call_written(key, version, &body, patience).await?;
        let answer = StreamsGroupDescribeResponse::decode(answer, version);
        let groups = answer.map_err(|_| no_answer())?.groups;
        let group = groups.into_iter().next().ok_or(no_answer())?;
        refused(group.error_code, group.error_message.as_ref())?;
        Ok(group)
    }
}
