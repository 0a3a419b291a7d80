//! `ThrottleTimeMs`: how an answer tells its client for how long the connection will not be read.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::ResponseKind as Res;
use protocol::ApiKey;

/// Sets an answer's throttle time, unless the handler has set a longer one. Returns the one that the answer has then.
pub(crate) fn raise(body: &mut Res, pause: Duration) -> Duration {
    let Some(field) = field(body) else {
        return pause;
    };
    *field = (*field).max(in_ms(pause));
    pause.max(of_ms(*field))
}

/// What the active controller, in another process, has put into its answer to a request that creates or deletes partitions.
pub(crate) fn of_controller(key: ApiKey, version: i16, answer: &Bytes) -> Duration {
    const SIZE_AND_CORRELATION_ID: usize = 8;
    if !matches!(
        key,
        ApiKey::CreateTopics | ApiKey::DeleteTopics | ApiKey::CreatePartitions
    ) {
        return Duration::ZERO;
    }
    // The header ends with an empty list of tagged fields in newer versions. The field is the first of each of these bodies.
    let at = SIZE_AND_CORRELATION_ID + usize::from(1 <= key.response_header_version(version));
    let field = answer.get(at..).and_then(|rest| rest.first_chunk());
    field.map_or(Duration::ZERO, |bytes| of_ms(i32::from_be_bytes(*bytes)))
}

pub(crate) fn in_ms(pause: Duration) -> i32 {
    i32::try_from(pause.as_millis()).unwrap_or(i32::MAX)
}

fn of_ms(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

fn field(body: &mut Res) -> Option<&mut i32> {
    macro_rules! fields {
        ($($api:ident)*) => {
            match body {
                $(Res::$api(answer) => Some(&mut answer.throttle_time_ms),)*
                // These have none, or are not for clients.
                _ => None,
            }
        };
    }
    fields! {
        Produce ListOffsets Metadata OffsetCommit OffsetFetch FindCoordinator JoinGroup Heartbeat LeaveGroup SyncGroup
        DescribeGroups ListGroups ApiVersions CreateTopics DeleteTopics DeleteRecords InitProducerId OffsetForLeaderEpoch
        AddPartitionsToTxn AddOffsetsToTxn EndTxn TxnOffsetCommit DescribeAcls CreateAcls DeleteAcls DescribeConfigs
        AlterConfigs AlterReplicaLogDirs DescribeLogDirs CreatePartitions CreateDelegationToken RenewDelegationToken
        ExpireDelegationToken DescribeDelegationToken DeleteGroups ElectLeaders IncrementalAlterConfigs
        AlterPartitionReassignments ListPartitionReassignments OffsetDelete DescribeClientQuotas AlterClientQuotas
        DescribeUserScramCredentials AlterUserScramCredentials UpdateFeatures DescribeCluster DescribeProducers
        UnregisterBroker DescribeTransactions ListTransactions ConsumerGroupHeartbeat ConsumerGroupDescribe
        ListConfigResources DescribeTopicPartitions
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::{CreateTopicsResponse, DescribeQuorumResponse};
    use protocol::{request::Header, response};

    use super::*;

    #[test]
    fn the_longest_of_several_reasons_counts() {
        let of = Duration::from_millis;
        let mut answer =
            Res::CreateTopics(CreateTopicsResponse::default().with_throttle_time_ms(500));
        assert_eq!(raise(&mut answer, of(20)), of(500));
        assert_eq!(raise(&mut answer, of(700)), of(700));
        let mut silent = Res::DescribeQuorum(DescribeQuorumResponse::default());
        assert_eq!(raise(&mut silent, of(20)), of(20));
    }

    #[test]
    fn the_throttle_time_is_found_in_a_controllers_answer() {
        for version in 2..=7 {
            let answer = CreateTopicsResponse::default().with_throttle_time_ms(1234);
            let header = Header {
                api_key: ApiKey::CreateTopics,
                version,
                correlation_id: 7,
                client_id: None,
            };
            let bytes = response::encode(&header, &Res::CreateTopics(answer)).expect("an answer");
            let found = of_controller(ApiKey::CreateTopics, version, &bytes);
            assert_eq!(found, Duration::from_millis(1234), "v{version}");
        }
    }
}
