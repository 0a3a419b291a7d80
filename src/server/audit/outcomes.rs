//! The error code that a response has for each requested change (pure).

use std::{
    any::Any,
    collections::{BTreeMap, HashMap, VecDeque},
};

use activity::refusals::fields::{ErrorFields, NamedResource};
use host::request::audit::pair;
use kafka_protocol::{messages::*, protocol::StrBytes};

use super::changes::{self, RequestedChange, ResultKey};

#[derive(Debug, Default)]
pub(super) struct ResponseCodes {
    /// The code of every change that has no result of its own.
    whole: Option<i16>,
    /// The codes of resources and of their partitions. A request that repeats one of them may get a code for each repeat.
    results: HashMap<(ResultKey, Option<i32>), VecDeque<i16>>,
}

impl ResponseCodes {
    /// Reads the codes, and completes `changes` with the facts that only the response has.
    #[rustfmt::skip]
    pub(super) fn read(response: &dyn ErrorFields, version: i16, changes: &mut Vec<RequestedChange>) -> Self {
        let mut codes = Self::default();
        let any: &dyn Any = response;
        macro_rules! by_type {
            ($($($type:ident)|+ ($it:ident) => $read:expr,)+) => {
                $($(if let Some($it) = any.downcast_ref::<$type>() {
                    $read;
                    return codes;
                })+)+
            };
        }
        macro_rules! partitions {
            ($topics:expr, $name:ident, $partitions:ident, $index:ident) => {
                for topic in $topics {
                    for it in &topic.$partitions {
                        codes.add(name(&topic.$name), Some(it.$index), it.error_code);
                    }
                }
            };
        }
        by_type! {
            CreateTopicsResponse(it) => codes.add_all(it.topics.iter().map(|it| (name(&it.name), it.error_code))),
            CreatePartitionsResponse(it) => codes.add_all(it.results.iter().map(|it| (name(&it.name), it.error_code))),
            DeleteTopicsResponse(it) => {
                codes.add_all(it.responses.iter().map(|it| (ResultKey::TopicId(it.topic_id), it.error_code)));
                codes.add_all(it.responses.iter().filter_map(|it| Some((name(it.name.as_ref()?), it.error_code))))
            },
            DeleteRecordsResponse(it) => {
                partitions!(&it.topics, name, partitions, partition_index);
                set_start_offsets(it, changes)
            },
            ElectLeadersResponse(it) => {
                // Version 0 has no code for the whole request, so an empty response may be a refusal.
                codes.whole = (0 < version || !it.replica_election_results.is_empty()).then_some(it.error_code);
                partitions!(&it.replica_election_results, topic, partition_result, partition_id);
                add_elected(it, changes)
            },
            AlterPartitionReassignmentsResponse(it) => {
                codes.whole = Some(it.error_code);
                partitions!(&it.responses, name, partitions, partition_index)
            },
            AlterReplicaLogDirsResponse(it) => partitions!(&it.results, topic_name, partitions, partition_index),
            WriteTxnMarkersResponse(it) => partitions!(it.markers.iter().flat_map(|it| &it.topics), name, partitions, partition_index),
            DeleteGroupsResponse(it) => codes.add_all(it.results.iter().map(|it| (name(&it.group_id), it.error_code))),
            OffsetCommitResponse(it) => for topic in &it.topics {
                for it in &topic.partitions {
                    codes.add(name(&topic.name), Some(it.partition_index), it.error_code);
                    codes.add(ResultKey::TopicId(topic.topic_id), Some(it.partition_index), it.error_code);
                }
            },
            OffsetDeleteResponse(it) => {
                codes.whole = Some(it.error_code);
                partitions!(&it.topics, name, partitions, partition_index)
            },
            AlterShareGroupOffsetsResponse(it) => {
                codes.whole = Some(it.error_code);
                partitions!(&it.responses, topic_name, partitions, partition_index)
            },
            DeleteShareGroupOffsetsResponse(it) => {
                codes.whole = Some(it.error_code);
                codes.add_all(it.responses.iter().map(|it| (name(&it.topic_name), it.error_code)))
            },
            AlterConfigsResponse | IncrementalAlterConfigsResponse(it) => codes.add_all(it.responses.iter().map(|it| {
                (ResultKey::Config(it.resource_type, it.resource_name.clone()), it.error_code)
            })),
            AlterClientQuotasResponse(it) => codes.add_all(it.entries.iter().map(|entry| {
                let parts = entry.entity.iter().map(|it| (&it.entity_type, &it.entity_name));
                (ResultKey::Name(changes::entity(parts)), entry.error_code)
            })),
            CreateAclsResponse(it) => codes.add_in_order(it.results.iter().map(|it| it.error_code)),
            DeleteAclsResponse(it) => {
                codes.add_in_order(it.filter_results.iter().map(|it| it.error_code));
                replace_filters(it, changes)
            },
            AlterUserScramCredentialsResponse(it) => codes.add_all(it.results.iter().map(|it| (name(&it.user), it.error_code))),
            CreateDelegationTokenResponse(it) => {
                codes.whole = Some(it.error_code);
                for change in changes.iter_mut() {
                    change.resource = it.token_id.clone();
                    change.values.insert(0, (None, pair("owner", &format!("{}:{}", it.principal_type, it.principal_name)).into()));
                }
            },
        }
        // Every other request succeeds or fails as a whole.
        let whole = codes.whole.insert(0);
        response.each_error(&mut |code, _: NamedResource<'_>| *whole = code.code());
        codes
    }

    /// Groups the values of a change by their error codes. `None` means that the response has no code for them.
    pub(super) fn group(&mut self, change: &RequestedChange) -> BTreeMap<Option<i16>, Vec<String>> {
        let common = change.values.iter().filter(|(partition, _)| partition.is_none());
        let common: Vec<String> = common.map(|(_, value)| value.to_string()).collect();
        let mut groups = BTreeMap::new();
        for (partition, value) in change.values.iter().filter(|(partition, _)| partition.is_some())
        {
            let values = groups.entry(self.take(&change.key, *partition));
            values.or_insert_with(|| common.clone()).push(value.to_string());
        }
        if groups.is_empty() && !change.needs_partitions {
            groups.insert(self.take(&change.key, None), common);
        }
        groups
    }

    /// Returns the codes of a resource in the order of the response, and then its last one again.
    fn take(&mut self, key: &ResultKey, partition: Option<i32>) -> Option<i16> {
        match self.results.get_mut(&(key.clone(), partition)) {
            Some(codes) if 1 < codes.len() => codes.pop_front(),
            Some(codes) => codes.front().copied(),
            None => self.whole,
        }
    }

    fn add(&mut self, key: ResultKey, partition: Option<i32>, code: i16) {
        self.results.entry((key, partition)).or_default().push_back(code);
    }

    fn add_all(&mut self, results: impl Iterator<Item = (ResultKey, i16)>) {
        results.for_each(|(key, code)| self.add(key, None, code));
    }

    fn add_in_order(&mut self, codes: impl Iterator<Item = i16>) {
        self.add_all(codes.enumerate().map(|(at, code)| (ResultKey::Position(at), code)));
    }
}

fn name(name: &StrBytes) -> ResultKey {
    ResultKey::Name(name.clone())
}

/// Adds a change for each topic in the response, if the request was for an election in the whole cluster and so named no partitions.
fn add_elected(response: &ElectLeadersResponse, changes: &mut Vec<RequestedChange>) {
    let Some(in_cluster) = changes.first().filter(|it| it.resource_type == "cluster") else {
        return;
    };
    let election = String::from_iter(in_cluster.values.iter().map(|(_, value)| &**value));
    changes.extend(response.replica_election_results.iter().map(|topic| {
        let partitions = topic.partition_result.iter().map(|it| (it.partition_id, &election));
        changes::topic(&topic.topic).partitions(partitions)
    }));
}

/// Replaces the requested offsets by the start offsets that have resulted. A request often has -1, which stands for the high watermark.
fn set_start_offsets(response: &DeleteRecordsResponse, changes: &mut [RequestedChange]) {
    let mut starts = HashMap::new();
    for topic in &response.topics {
        for it in topic.partitions.iter().filter(|it| it.error_code == 0) {
            starts.insert((topic.name.as_str(), it.partition_index), it.low_watermark);
        }
    }
    for RequestedChange { resource, values, .. } in changes {
        for (partition, value) in values {
            if let Some(index) = *partition
                && let Some(start) = starts.get(&(resource.as_str(), index))
            {
                *value = format!("{index}={start}").into();
            }
        }
    }
}

/// Replaces each filter by the ACLs that it has deleted, if there are any.
fn replace_filters(response: &DeleteAclsResponse, changes: &mut Vec<RequestedChange>) {
    for (at, mut filter) in std::mem::take(changes).into_iter().enumerate() {
        let result = response.filter_results.get(at).filter(|it| it.error_code == 0);
        let deleted = result.iter().flat_map(|it| &it.matching_acls);
        changes.extend(deleted.map(|it| {
            let codes = [it.resource_type, it.pattern_type, it.operation, it.permission_type];
            let acl = changes::acl(codes, [&it.resource_name, &it.principal, &it.host].map(Some));
            RequestedChange { key: filter.key.clone(), ..acl }
        }));
        if result.is_none_or(|it| it.matching_acls.is_empty()) {
            filter.values.extend(result.map(|_| (None, "matches=0".into())));
            changes.push(filter);
        }
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::{
        alter_configs_response::AlterConfigsResourceResponse,
        delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult},
    };

    use super::*;

    #[test]
    fn each_partition_and_each_repeat_has_its_own_outcome() {
        let results = [(0, 0), (1, 1), (2, 0), (2, 1)].map(|(index, code)| {
            DeleteRecordsPartitionResult::default()
                .with_partition_index(index)
                .with_error_code(code)
        });
        let topic = DeleteRecordsTopicResult::default()
            .with_name(TopicName("t".into()))
            .with_partitions(results.into());
        let response = DeleteRecordsResponse::default().with_topics(vec![topic]);
        let change = changes::topic(&"t".into())
            .partitions([(0, 9), (1, 9), (2, 9), (2, 99), (3, 9)].into_iter());
        let groups = ResponseCodes::read(&response, 2, &mut Vec::new()).group(&change);
        let groups: Vec<_> =
            groups.iter().map(|(code, it)| format!("{code:?} {}", it.join(" "))).collect();
        assert_eq!(groups, ["None 3=9", "Some(0) 0=9 2=9", "Some(1) 1=9 2=99"]);
    }

    /// Apache Kafka's controller puts the refusals first.
    #[test]
    fn the_results_of_settings_may_come_in_any_order() {
        let results = [("theirs", 29), ("mine", 0)].map(|(name, code)| {
            let result = AlterConfigsResourceResponse::default().with_resource_type(2);
            result.with_resource_name(name.into()).with_error_code(code)
        });
        let response = AlterConfigsResponse::default().with_responses(results.into());
        let mut codes = ResponseCodes::read(&response, 2, &mut Vec::new());
        let outcomes = ["mine", "theirs"].map(|name| {
            Vec::from_iter(codes.group(&changes::config_change(2, &name.into())).into_keys())
        });
        assert_eq!(outcomes, [[Some(0)], [Some(29)]]);
    }
}
