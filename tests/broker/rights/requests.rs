//! A request for each API. None of them changes anything that another one needs, whoever sends it.

use bytes::Bytes;
use kafka_protocol::{
    messages::{
        add_partitions_to_txn_request::*, alter_client_quotas_request, alter_configs_request,
        alter_partition_reassignments_request::*, alter_partition_request,
        alter_replica_log_dirs_request::*, alter_user_scram_credentials_request,
        create_acls_request::*, create_partitions_request::*, delete_acls_request::*,
        delete_records_request::*, delete_topics_request::*, describe_configs_request::*,
        describe_producers_request::*, describe_quorum_request,
        describe_topic_partitions_request as pages, elect_leaders_request::TopicPartitions,
        fetch_request::*, incremental_alter_configs_request, list_offsets_request::*,
        metadata_request::*, offset_commit_request::*, offset_delete_request::*,
        offset_fetch_request::*, offset_for_leader_epoch_request::*, txn_offset_commit_request::*,
        update_features_request::*, write_txn_markers_request::*, *,
    },
    protocol::{Request, StrBytes},
};
use protocol::{api::ApiKey, batch::BatchBuilder};
use uuid::Uuid;

use crate::common::{Client, batch, fetch_request, produce_request, topic_name};

/// What the requests are about.
pub(crate) const TOPIC: &str = "the-topic";
pub(super) const GROUP: &str = "the-group";
pub(super) const TRANSACTIONAL_ID: &str = "the-transactional-id";

type Ask = Box<dyn Fn(&mut Client) -> Option<String>>;

pub(crate) struct Row {
    pub(crate) key: ApiKey,
    pub(super) title: String,
    pub(crate) ask: Ask,
    /// What is answered to who has the right depends on what happened before.
    pub(super) depends: bool,
}

/// Brokers', in the order of their keys; `topic_id` is that of [`TOPIC`].
pub(crate) fn of_brokers(topic_id: Uuid) -> Vec<Row> {
    let mut rows = Rows(Vec::new());
    let topic = || topic_name(TOPIC);
    let group = || GroupId(text(GROUP));
    let id = || TransactionalId(text(TRANSACTIONAL_ID));

    rows.add("", 9, produce_request(TOPIC, 0, batch(&["a"])));
    let mut by_id = produce_request("", 0, batch(&["a"]));
    by_id.topic_data[0].topic_id = topic_id;
    rows.add("by id", 13, by_id.clone());
    by_id.topic_data[0].topic_id = Uuid::from_u128(7);
    rows.add("by an unknown id", 13, by_id);
    let mut builder = BatchBuilder::new().producer(5000, 0, 0).transactional();
    builder.push(1_700_000_000_000, None, Some(b"a"), &[]);
    let records = builder.build().expect("a batch").bytes().clone();
    let in_transaction = produce_request(TOPIC, 0, records);
    rows.add("of a transaction without id", 9, in_transaction.clone());
    rows.add("of a transaction", 9, in_transaction.with_transactional_id(Some(id())));

    rows.add("", 12, fetch_request(TOPIC, 0, 0).with_max_wait_ms(0));
    let mut by_id = fetch_request("", 0, 0).with_max_wait_ms(0);
    by_id.topics[0].topic_id = topic_id;
    rows.add("by id", 17, by_id);
    let follower = fetch_request(TOPIC, 0, 0).with_max_wait_ms(0).with_replica_id(BrokerId(99));
    rows.add("of a follower", 12, follower);

    let offsets = ListOffsetsTopic::default()
        .with_name(topic())
        .with_partitions(vec![ListOffsetsPartition::default().with_timestamp(-1)]);
    rows.add(
        "",
        7,
        ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![offsets]),
    );

    let named = |name: &str| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
    let metadata = |topics| {
        MetadataRequest::default()
            .with_topics(topics)
            .with_allow_auto_topic_creation(false)
            .with_include_topic_authorized_operations(true)
    };
    rows.add("", 12, metadata(Some(vec![named(TOPIC)])));
    rows.add("of all topics", 12, metadata(None));
    rows.add("of a topic that is not there", 12, metadata(Some(vec![named("missing")])));
    let by_id = MetadataRequestTopic::default().with_name(None).with_topic_id(topic_id);
    rows.add("by id", 12, metadata(Some(vec![by_id])));
    let of_cluster = metadata(Some(Vec::new())).with_include_cluster_authorized_operations(true);
    rows.add("of the cluster", 10, of_cluster);

    let committed = OffsetCommitRequestTopic::default()
        .with_name(topic())
        .with_partitions(vec![OffsetCommitRequestPartition::default().with_committed_offset(1)]);
    let commit = OffsetCommitRequest::default()
        .with_group_id(group())
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![committed]);
    rows.add("", 8, commit);

    let asked =
        OffsetFetchRequestTopics::default().with_name(topic()).with_partition_indexes(vec![0]);
    let fetch = |topics| {
        let group = OffsetFetchRequestGroup::default()
            .with_group_id(group())
            .with_member_id(None)
            .with_member_epoch(-1)
            .with_topics(topics);
        OffsetFetchRequest::default().with_groups(vec![group])
    };
    rows.add("", 8, fetch(Some(vec![asked])));
    rows.add("of all topics", 8, fetch(None));

    let find = |key_type: i8, key: &'static str| {
        FindCoordinatorRequest::default()
            .with_key_type(key_type)
            .with_coordinator_keys(vec![text(key)])
    };
    rows.add("of a group", 4, find(0, GROUP));
    rows.add("of a transaction", 4, find(1, TRANSACTIONAL_ID));
    rows.add("before version 4", 3, FindCoordinatorRequest::default().with_key(text(GROUP)));

    let protocol = join_group_request::JoinGroupRequestProtocol::default().with_name(text("range"));
    let join = JoinGroupRequest::default()
        .with_group_id(group())
        .with_session_timeout_ms(10_000)
        .with_rebalance_timeout_ms(10_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol]);
    rows.add("", 5, join);
    rows.add("", 4, HeartbeatRequest::default().with_group_id(group()).with_member_id(text("m")));
    let member = leave_group_request::MemberIdentity::default().with_member_id(text("m"));
    rows.add("", 4, LeaveGroupRequest::default().with_group_id(group()).with_members(vec![member]));
    rows.add("", 4, SyncGroupRequest::default().with_group_id(group()).with_member_id(text("m")));

    let describe = DescribeGroupsRequest::default()
        .with_groups(vec![group()])
        .with_include_authorized_operations(true);
    rows.add("", 5, describe);
    rows.add("", 4, ListGroupsRequest::default());
    rows.add(
        "",
        3,
        ApiVersionsRequest::default()
            .with_client_software_name(text("a"))
            .with_client_software_version(text("1")),
    );

    let handshake = SaslHandshakeRequest::default().with_mechanism(text("PLAIN"));
    rows.add("", 1, handshake);
    rows.add("", 2, SaslAuthenticateRequest::default());
    let mut new = Client::new_topic("the-topic-2", 1, &[]);
    new.validate_only = true;
    rows.add("", 7, new.clone());
    new.topics[0].name = topic();
    rows.add("of one that is there", 7, new);
    let state = DeleteTopicState::default().with_name(Some(topic_name("missing")));
    let delete = DeleteTopicsRequest::default().with_timeout_ms(10_000);
    rows.add("", 6, delete.clone().with_topics(vec![state]));

    let records = DeleteRecordsTopic::default()
        .with_name(topic())
        .with_partitions(vec![DeleteRecordsPartition::default()]);
    rows.add(
        "",
        2,
        DeleteRecordsRequest::default().with_timeout_ms(10_000).with_topics(vec![records]),
    );

    let init = InitProducerIdRequest::default()
        .with_transactional_id(None)
        .with_transaction_timeout_ms(10_000)
        .with_producer_id(ProducerId(-1))
        .with_producer_epoch(-1);
    rows.add("without id", 4, init.clone());
    rows.add("with id", 4, init.with_transactional_id(Some(id())));

    let epoch = OffsetForLeaderTopic::default()
        .with_topic(topic())
        .with_partitions(vec![OffsetForLeaderPartition::default().with_current_leader_epoch(-1)]);
    rows.add(
        "",
        4,
        OffsetForLeaderEpochRequest::default()
            .with_replica_id(BrokerId(-2))
            .with_topics(vec![epoch]),
    );

    let added = |name: &str| {
        AddPartitionsToTxnTopic::default().with_name(topic_name(name)).with_partitions(vec![0])
    };
    let add = AddPartitionsToTxnRequest::default()
        .with_v3_and_below_transactional_id(id())
        .with_v3_and_below_producer_id(ProducerId(5000))
        .with_v3_and_below_topics(vec![added(TOPIC), added("missing")]);
    rows.add("", 3, add);
    let transaction = AddPartitionsToTxnTransaction::default()
        .with_transactional_id(id())
        .with_producer_id(ProducerId(5000))
        .with_topics(vec![added(TOPIC)]);
    rows.add(
        "of a broker",
        4,
        AddPartitionsToTxnRequest::default().with_transactions(vec![transaction]),
    );
    let offsets = AddOffsetsToTxnRequest::default()
        .with_transactional_id(id())
        .with_producer_id(ProducerId(5000))
        .with_group_id(group());
    rows.add("", 3, offsets);
    rows.add(
        "",
        3,
        EndTxnRequest::default().with_transactional_id(id()).with_producer_id(ProducerId(5000)),
    );
    let marked = WritableTxnMarkerTopic::default()
        .with_name(topic_name("missing"))
        .with_partition_indexes(vec![0]);
    let marker =
        WritableTxnMarker::default().with_producer_id(ProducerId(5000)).with_topics(vec![marked]);
    rows.add("", 1, WriteTxnMarkersRequest::default().with_markers(vec![marker]));
    let committed = TxnOffsetCommitRequestTopic::default()
        .with_name(topic())
        .with_partitions(vec![TxnOffsetCommitRequestPartition::default()]);
    let commit = TxnOffsetCommitRequest::default()
        .with_transactional_id(id())
        .with_group_id(group())
        .with_producer_id(ProducerId(5000))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![committed]);
    rows.add("", 3, commit);

    let filter = DescribeAclsRequest::default()
        .with_resource_type_filter(7)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(3)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(1)
        .with_permission_type(1);
    rows.add("", 3, filter);
    let creation = AclCreation::default()
        .with_resource_type(2)
        .with_resource_name(text(""))
        .with_resource_pattern_type(3)
        .with_principal(text("User:nobody"))
        .with_host(text("*"))
        .with_operation(3)
        .with_permission_type(3);
    rows.add("", 3, CreateAclsRequest::default().with_creations(vec![creation]));
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(2)
        .with_resource_name_filter(Some(text("missing")))
        .with_pattern_type_filter(3)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(1)
        .with_permission_type(1);
    rows.add("", 3, DeleteAclsRequest::default().with_filters(vec![filter]));

    let resources = [
        ("a topic", 2, TOPIC),
        ("the broker", 4, "1"),
        ("its loggers", 8, "1"),
        ("client metrics", 16, "missing"),
        ("a group", 32, GROUP),
    ];
    for (title, kind, name) in resources {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_configuration_keys(Some(vec![text("nothing")]));
        rows.add(
            &format!("of {title}"),
            4,
            DescribeConfigsRequest::default().with_resources(vec![resource]),
        );
    }
    for (title, kind, name) in resources.into_iter().filter(|(_, kind, _)| *kind != 8) {
        let resource = alter_configs_request::AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(text(name));
        let request = AlterConfigsRequest::default().with_validate_only(true);
        rows.add(&format!("of {title}"), 2, request.with_resources(vec![resource]));
    }
    let places = AlterReplicaLogDirTopic::default().with_name(topic()).with_partitions(vec![0]);
    let dir = AlterReplicaLogDir::default().with_path(text("/missing")).with_topics(vec![places]);
    rows.add("", 2, AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]));
    rows.add("", 3, DescribeLogDirsRequest::default().with_topics(Some(Vec::new())));
    let more =
        CreatePartitionsTopic::default().with_name(topic()).with_count(1).with_assignments(None);
    let grow = CreatePartitionsRequest::default().with_validate_only(true).with_timeout_ms(10_000);
    rows.add("", 3, grow.with_topics(vec![more]));
    rows.add(
        "",
        2,
        DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text("missing"))]),
    );
    let elected = TopicPartitions::default().with_topic(topic()).with_partitions(vec![0]);
    rows.add(
        "",
        2,
        ElectLeadersRequest::default()
            .with_timeout_ms(10_000)
            .with_topic_partitions(Some(vec![elected])),
    );
    for (title, kind, name) in resources {
        let resource = incremental_alter_configs_request::AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(text(name));
        let request = IncrementalAlterConfigsRequest::default().with_validate_only(true);
        rows.add(&format!("of {title}"), 1, request.with_resources(vec![resource]));
    }
    let moved = ReassignableTopic::default()
        .with_name(topic_name("missing"))
        .with_partitions(vec![ReassignablePartition::default().with_replicas(None)]);
    rows.add(
        "",
        0,
        AlterPartitionReassignmentsRequest::default()
            .with_timeout_ms(10_000)
            .with_topics(vec![moved]),
    );
    rows.add(
        "",
        0,
        ListPartitionReassignmentsRequest::default().with_timeout_ms(10_000).with_topics(None),
    );
    let deleted = OffsetDeleteRequestTopic::default()
        .with_name(topic())
        .with_partitions(vec![OffsetDeleteRequestPartition::default().with_partition_index(5)]);
    rows.add(
        "",
        0,
        OffsetDeleteRequest::default().with_group_id(group()).with_topics(vec![deleted]),
    );
    let quorum = describe_quorum_request::TopicData::default()
        .with_topic_name(topic_name("__cluster_metadata"))
        .with_partitions(vec![describe_quorum_request::PartitionData::default()]);
    rows.add("", 0, DescribeQuorumRequest::default().with_topics(vec![quorum]));
    let update = FeatureUpdateKey::default()
        .with_feature(text("missing"))
        .with_max_version_level(1)
        .with_upgrade_type(1);
    rows.add(
        "",
        1,
        UpdateFeaturesRequest::default()
            .with_timeout_ms(10_000)
            .with_validate_only(true)
            .with_feature_updates(vec![update]),
    );
    rows.add(
        "",
        0,
        DescribeClusterRequest::default().with_include_cluster_authorized_operations(true),
    );
    let producers = TopicRequest::default().with_name(topic()).with_partition_indexes(vec![0]);
    rows.add("", 0, DescribeProducersRequest::default().with_topics(vec![producers]));
    rows.add("", 0, UnregisterBrokerRequest::default().with_broker_id(BrokerId(99)));
    rows.add("", 0, DescribeTransactionsRequest::default().with_transactional_ids(vec![id()]));
    rows.add("", 0, ListTransactionsRequest::default());
    let heartbeat = |names: Option<Vec<TopicName>>| {
        ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group())
            .with_member_id(text("m"))
            .with_member_epoch(5)
            .with_subscribed_topic_names(names)
    };
    rows.add("", 0, heartbeat(None));
    rows.add("with a topic", 0, heartbeat(Some(vec![topic()])));
    rows.add("", 0, ConsumerGroupDescribeRequest::default().with_group_ids(vec![group()]));
    rows.add("", 0, GetTelemetrySubscriptionsRequest::default());
    let push = PushTelemetryRequest::default()
        .with_client_instance_id(Uuid::from_u128(7))
        .with_subscription_id(7);
    rows.add("", 0, push);
    rows.add("", 1, ListConfigResourcesRequest::default());
    let page = |topics| {
        DescribeTopicPartitionsRequest::default()
            .with_response_partition_limit(100)
            .with_topics(topics)
    };
    rows.add("", 0, page(vec![pages::TopicRequest::default().with_name(topic())]));
    rows.add("of all topics", 0, page(Vec::new()));

    let user = alter_client_quotas_request::EntityData::default()
        .with_entity_type(text("user"))
        .with_entity_name(Some(text("a")));
    let quota = alter_client_quotas_request::EntryData::default().with_entity(vec![user]);
    let quotas = AlterClientQuotasRequest::default().with_entries(vec![quota]);
    rows.add("", 2, CreateDelegationTokenRequest::default());
    rows.add("", 2, RenewDelegationTokenRequest::default());
    rows.add("", 2, ExpireDelegationTokenRequest::default());
    rows.add("", 2, DescribeDelegationTokenRequest::default());
    rows.add("", 1, DescribeClientQuotasRequest::default());
    rows.add("", 1, quotas.with_validate_only(true));

    let deletion = alter_user_scram_credentials_request::ScramCredentialDeletion::default()
        .with_name(text("missing"))
        .with_mechanism(1);
    let deletions = AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion]);
    rows.add("", 0, DescribeUserScramCredentialsRequest::default());
    rows.add("", 0, deletions);

    let member = || text("AAAAAAAAAAAAAAAAAAAAAA");
    let heartbeat = |names| {
        ShareGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text("missing")))
            .with_member_id(member())
            .with_member_epoch(5)
            .with_subscribed_topic_names(names)
    };
    rows.add("", 1, heartbeat(None));
    let of_group = heartbeat(Some(vec![topic()])).with_group_id(group());
    rows.add("with a topic", 1, of_group);
    rows.add("", 1, ShareGroupDescribeRequest::default().with_group_ids(vec![group()]));
    let partition = share_fetch_request::FetchPartition::default();
    let read = share_fetch_request::FetchTopic::default()
        .with_topic_id(topic_id)
        .with_partitions(vec![partition]);
    let fetch = ShareFetchRequest::default()
        .with_group_id(Some(group()))
        .with_member_id(Some(member()))
        .with_max_wait_ms(100)
        .with_max_bytes(1000)
        .with_max_records(1)
        .with_batch_size(1);
    rows.add("", 1, fetch.with_topics(vec![read]));
    let acknowledge = ShareAcknowledgeRequest::default()
        .with_group_id(Some(group()))
        .with_member_id(Some(text("BBBBBBBBBBBBBBBBBBBBBB")))
        .with_share_session_epoch(7);
    rows.add("", 1, acknowledge);
    // The session of the fetch ends with its connection, sooner or later.
    rows.0.iter_mut().rev().take(1).for_each(|row| row.depends = true);

    let heartbeat = StreamsGroupHeartbeatRequest::default()
        .with_group_id(group())
        .with_member_id(member())
        .with_member_epoch(5);
    rows.add("", 1, heartbeat);
    let describe = StreamsGroupDescribeRequest::default().with_group_ids(vec![group()]);
    rows.add("", 1, describe);
    rows.add("", 0, StreamsGroupTopologyDescriptionUpdateRequest::default());
    let offsets = || {
        describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup::default()
            .with_group_id(group())
    };
    let described =
        describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestTopic::default()
            .with_topic_name(topic())
            .with_partitions(vec![0]);
    for (title, topics) in [("", Some(vec![described])), ("of all topics", None)] {
        let groups = vec![offsets().with_topics(topics)];
        rows.add(title, 0, DescribeShareGroupOffsetsRequest::default().with_groups(groups));
    }
    let partition =
        alter_share_group_offsets_request::AlterShareGroupOffsetsRequestPartition::default();
    let altered = alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(topic_name("no-topic"))
        .with_partitions(vec![partition]);
    let alter = AlterShareGroupOffsetsRequest::default().with_group_id(group());
    rows.add("", 0, alter.with_topics(vec![altered]));
    let deleted =
        delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic::default()
            .with_topic_name(topic());
    let delete = DeleteShareGroupOffsetsRequest::default().with_group_id(group());
    rows.add("", 0, delete.with_topics(vec![deleted]));
    rows.add("", 0, AddRaftVoterRequest::default().with_cluster_id(None));
    rows.add("", 0, RemoveRaftVoterRequest::default().with_cluster_id(None));
    let unregister = UnregisterControllerRequest::default().with_controller_id(99);
    rows.add("", 0, unregister);
    rows.0
}

/// What brokers ask of each other about the state of share groups. Their answers depend on what there is.
pub(super) fn between_brokers(topic_id: Uuid) -> Vec<Row> {
    let mut rows = Rows(Vec::new());
    macro_rules! state {
        ($request:ident, $module:ident, $topic:ident) => {
            let topic = $module::$topic::default()
                .with_topic_id(topic_id)
                .with_partitions(vec![$module::PartitionData::default()]);
            let request = $request::default().with_group_id(text(GROUP));
            rows.add("", 0, request.with_topics(vec![topic]));
        };
    }
    state!(
        InitializeShareGroupStateRequest,
        initialize_share_group_state_request,
        InitializeStateData
    );
    state!(ReadShareGroupStateRequest, read_share_group_state_request, ReadStateData);
    state!(WriteShareGroupStateRequest, write_share_group_state_request, WriteStateData);
    state!(DeleteShareGroupStateRequest, delete_share_group_state_request, DeleteStateData);
    state!(
        ReadShareGroupStateSummaryRequest,
        read_share_group_state_summary_request,
        ReadStateSummaryData
    );
    rows.0.iter_mut().for_each(|row| row.depends = true);
    rows.0
}

/// What only controllers serve, and what they serve in a way of their own.
pub(super) fn of_controllers() -> Vec<Row> {
    let mut rows = Rows(Vec::new());
    let partition = FetchPartition::default().with_partition_max_bytes(1 << 20);
    let log = FetchTopic::default()
        .with_topic(topic_name("__cluster_metadata"))
        .with_partitions(vec![partition]);
    rows.add("", 12, FetchRequest::default().with_topics(vec![log]));
    rows.add("", 0, VoteRequest::default().with_cluster_id(None));
    rows.add("", 1, BeginQuorumEpochRequest::default().with_cluster_id(None));
    rows.add("", 1, EndQuorumEpochRequest::default().with_cluster_id(None));
    rows.add("", 0, ControllerRegistrationRequest::default().with_controller_id(98));
    rows.add(
        "",
        2,
        AlterPartitionRequest::default()
            .with_broker_id(BrokerId(99))
            .with_topics(vec![alter_partition_request::TopicData::default()]),
    );
    let envelope = EnvelopeRequest::default()
        .with_request_data(Bytes::from_static(b"nothing"))
        .with_request_principal(Some(Bytes::from_static(b"\0\0\x05User\x02a\0\0")))
        .with_client_host_address(Bytes::from_static(&[127, 0, 0, 1]));
    rows.add("", 0, envelope);
    rows.add("", 0, FetchSnapshotRequest::default());
    rows.add("", 1, DescribeClusterRequest::default().with_endpoint_type(2));
    rows.add("", 0, BrokerRegistrationRequest::default().with_broker_id(BrokerId(99)));
    rows.add("", 0, BrokerHeartbeatRequest::default().with_broker_id(BrokerId(99)));
    rows.add("", 0, AllocateProducerIdsRequest::default().with_broker_id(BrokerId(99)));
    rows.add("", 0, AssignReplicasToDirsRequest::default().with_broker_id(BrokerId(99)));
    rows.add("", 0, UpdateRaftVoterRequest::default().with_cluster_id(None));
    rows.0
}

pub(super) struct Rows(pub(super) Vec<Row>);

impl Rows {
    pub(super) fn add<R: Request + 'static>(&mut self, title: &str, version: i16, request: R)
    where
        R::Response: std::fmt::Debug,
    {
        let key = ApiKey::try_from(R::KEY).expect("a key");
        self.0.push(Row {
            key,
            title: format!("{key:?} {title}").trim_end().to_owned(),
            depends: false,
            ask: Box::new(move |client| {
                let answer = client.try_call(version, &request).ok()?;
                Some(format!("{answer:?}"))
            }),
        });
    }
}

fn text(text: &str) -> StrBytes {
    text.to_owned().into()
}
