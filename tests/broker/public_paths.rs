//! The public Rust paths that programs may depend on. The compiler does the checking: a path that is gone fails the build.
//!
//! An item that moves or gets another name keeps its old path by a re-export or an alias, so no name leaves these lists.

#![allow(deprecated, unused_imports, unused_qualifications, reason = "to name a path is the test")]

use std::{process::ExitCode, time::Duration};

use kafka_protocol::messages::MetadataRequest;

/// `module { items }` or `enum { variants }`.
macro_rules! paths {
    ($($($segment:ident)::+ { $($name:ident)* })*) => {
        $(const _: () = {
            use $($segment)::+ as parent;
            $(use parent::$name;)*
        };)*
    };
}

/// `type { fields } [methods and associated items]`.
macro_rules! members {
    ($($type:ty { $($field:ident)* } [$($item:ident)*])*) => {
        $(const _: fn(&$type) = |_value| {
            $(let _ = &_value.$field;)*
            $(let _ = <$type>::$item;)*
        };)*
    };
}

paths! {
    sordini { Config Failure Running StartError start start_on }
    sordini::cli { Exit run }
    sordini::config { Compression Config ConsumerGroupConfig DelegationTokens Entry Error Fetching FirstTopic Groups Ignored Key
        Kind Layer Listener MigrationPolicy Offer OffsetReset Origin Problem Protocol QuotaWindows Refused Sasl ShareGroupConfig
        ShareGroups Sockets Source Sources StreamsGroupConfig StreamsGroups Synonym TopicConfig Transactions Update Users Value
        Voter is_throttled java_property }
    sordini::descriptors { enlarge_table raise_limit }
    sordini::logging { init }
    sordini::metrics { Access Api Counts Endpoint Histogram Listener Metric Metrics Scrape Served }
    sordini::metrics::list { ACCEPTOR_BLOCKED ACLS ACTIVE_BROKER_COUNT ACTIVE_CONTROLLER_COUNT ALL AT_MIN_ISR_PARTITION_COUNT
        AUTHORIZATIONS BROKERS BROKER_INFO BROKER_STATE BYTES_IN BYTES_IN_PERSEC BYTES_OUT BYTES_OUT_PERSEC BYTES_REJECTED
        CERTIFICATE_END CLASSIC_GROUPS CLEANER_DEAD_THREAD_COUNT CLEANER_MAX_BUFFER_UTILIZATION_PERCENT CLEANER_MAX_CLEAN_TIME
        CLEANER_MAX_COMPACTION_DELAY CLEANER_MAX_DIRTY_PERCENT CLEANER_RECOPY_PERCENT CLEANER_TIME_SINCE_LAST_RUN
        COMPLETED_REBALANCES CONNECTIONS_BY_SOFTWARE CONNECTIONS_CLOSED CONNECTIONS_CREATED CONNECTIONS_EXPIRED
        CONNECTIONS_REFUSED CONNECTION_CLOSE_RATE CONNECTION_COUNT CONNECTION_CREATION_RATE CONSUMER_GROUPS CONSUMER_REBALANCES
        CORDONED_LOG_DIRECTORY_COUNT DEAD_LETTERS DEAD_LETTERS_LOST DISK_READ_BYTES DISK_WRITE_BYTES FAILED_ISR_UPDATES
        FENCED_BROKER_COUNT FETCHERS_DEAD FETCHERS_FAILED_PARTITIONS FETCHERS_MAX_LAG FETCHERS_MIN_RATE FETCHER_LAG
        FETCH_CONVERSIONS FETCH_FAILURES FETCH_REQUESTS FETCH_REQUESTS_PERSEC FETCH_SESSION_COUNT FETCH_SESSION_EVICTIONS
        FETCH_SESSION_PARTITION_COUNT GLOBAL_PARTITION_COUNT GLOBAL_TOPIC_COUNT GROUPS GROUPS_BY_PROTOCOL GROUPS_COMPLETING
        GROUPS_DEAD GROUPS_EMPTY GROUPS_LEFT_OUT GROUPS_PREPARING GROUPS_STABLE GROUP_LAG GROUP_LAG_SUM GROUP_MEMBERS GROUP_OFFSET
        GROUP_OFFSETS GROUP_OFFSET_SUM GROUP_PARTITIONS HANDLERS_IDLE_PERCENT HANDLERS_IDLE_RATE ISR_EXPANDS ISR_EXPANDS_PERSEC
        ISR_SHRINKS ISR_SHRINKS_PERSEC Kind LAST_APPLIED_RECORD_OFFSET LEADER_COUNT LOCAL_TIME LOGINS_FAILED LOGINS_SUCCESSFUL
        LOG_DIRECTORY_CORDONED LOG_DIRECTORY_OFFLINE LOG_END_OFFSET LOG_SIZE LOG_START_OFFSET MESSAGES_IN MESSAGES_IN_PERSEC
        Metric OFFLINE_LOG_DIRECTORY_COUNT OFFLINE_PARTITIONS_COUNT OFFLINE_REPLICA_COUNT OFFSETS OFFSET_COMMITS OFFSET_DELETIONS
        OFFSET_EXPIRATIONS PARTITIONS_WITH_LATE_TRANSACTIONS PARTITION_AT_MIN_ISR PARTITION_COUNT PARTITION_REPLICAS
        PARTITION_UNDER_MIN_ISR PREFERRED_REPLICA_IMBALANCE PROCESS_CPU_SECONDS PROCESS_OPEN_FILES PROCESS_OPEN_FILES_MAX
        PROCESS_RESIDENT_MEMORY PROCESS_START_TIME PROCESS_THREADS PROCESS_VIRTUAL_MEMORY PRODUCE_CONVERSIONS PRODUCE_FAILURES
        PRODUCE_REQUESTS PRODUCE_REQUESTS_PERSEC RAFT_APPEND_RATE RAFT_BYTES_IN RAFT_BYTES_OUT RAFT_COMMIT_LATENCY RAFT_EPOCH
        RAFT_FETCH_RATE RAFT_HIGH_WATERMARK RAFT_LEADER RAFT_LOG_END_OFFSET RAFT_REQUESTS RAFT_RESPONSES RAFT_STATE RAFT_VOTE
        REMOTE_TIME REPLICATION_BYTES_IN REPLICATION_BYTES_OUT REQUESTS REQUESTS_PERSEC REQUEST_BYTES REQUEST_ERRORS
        REQUEST_ERRORS_PERSEC REQUEST_QUEUE_SIZE REQUEST_QUEUE_TIME RESPONSE_BYTES RESPONSE_QUEUE_SIZE RESPONSE_QUEUE_TIME
        RESPONSE_SEND_TIME SERIES_LEFT_OUT SHARE_ACKNOWLEDGEMENTS SHARE_ACQUIRED SHARE_EXHAUSTED SHARE_GROUPS SHARE_LAG
        SHARE_REDELIVERIES SOCKET_SERVER_CONNECTION_COUNT STREAMS_GROUPS THROTTLED THROTTLE_TIME TOPIC_CURRENT_OFFSET
        TOPIC_IN_SYNC_REPLICAS TOPIC_LEADER TOPIC_LEADER_IS_PREFERRED TOPIC_OLDEST_OFFSET TOPIC_PARTITIONS TOPIC_REPLICAS
        TOPIC_UNDER_REPLICATED TOTAL_TIME TRANSACTIONAL_IDS TRANSACTION_PARTITIONS UNCLEANABLE_BYTES UNCLEANABLE_PARTITIONS_COUNT
        UNCLEAN_ELECTIONS UNCLEAN_ELECTIONS_PERSEC UNDER_MIN_ISR_PARTITION_COUNT UNDER_REPLICATED_PARTITIONS Unit WORKERS_IDLE
        WORKERS_IDLE_PERCENT }
    sordini::resident { release_code }
    sordini::workers { start }
    replication {}
    replication::admission { Admitted Quick Refusal Rules admit }
    replication::cluster { Broker ClusterImage Configs Endpoint LOST_DIRECTORY METADATA_VERSION NO_LEADER PartitionInfo
        QuotaEntity ReplayError Resource ResourceKind Topic UNASSIGNED_DIRECTORY is_assigned may_be_online }
    replication::controller { Controller ControllerConfig Decision Failed Fetched History Opening Quorum Scene SnapshotId TOPIC
        TOPIC_ID VoterState check_logs_belong_to format_standalone formatted_voters opening write_beginning }
    replication::controller::acls { create delete }
    replication::controller::balance { find_leaders offline prefer }
    replication::controller::brokers { Registration SupportedFeature begin_controlled_shutdown duplicate fence register replace
        unfence unregister }
    replication::controller::config { ConfigRules Operation OperationKind Replacement alter changed_list replace }
    replication::controller::dice { Dice }
    replication::controller::directories { Place assign cordon fail }
    replication::controller::features { Direction LATEST_METADATA_VERSION Supported Update finalize update }
    replication::controller::isr { Granted Member Wish alter }
    replication::controller::leaders { Elected Election Targets elect }
    replication::controller::placement { propose }
    replication::controller::producer_ids { BLOCK_SIZE Block allocate }
    replication::controller::quotas { Alteration Filter Match alter }
    replication::controller::reassignments { Reassignment alter }
    replication::controller::scram { Altered Change NewCredential credential_record }
    replication::controller::sessions { Heartbeat Sessions Step Succession }
    replication::controller::tokens { Lifetimes NewToken has_expired is_owner_or_renewer }
    replication::controller::topics { Created Defaults Deleted MorePartitions NewTopic PARTITIONS_MAX TopicRef create
        create_partitions delete why_invalid }
    replication::controller::voters { KEYS Leader Malformed Timeouts Voters }
    replication::error { Error Reason Refusal }
    replication::metadata { Active Address Followed Images Monitor Role Setup Status Task Way cluster_at cluster_id follow }
    replication::partition { Appended Config Error Home Isolation Leadership Listening Name Partition Read Source
        checkpoint_start_offsets }
    replication::partition::following { LeaderState }
    replication::partition::leading { InSyncWish }
    replication::partition::marker { Marker }
    replication::partition::readers { Interest News }
    replication::partitions { ConfigOf Missing Partitions Relocation TopicPartitions }
    replication::peer { Error Peer key }
    replication::replica {}
    replication::replica::answer { Answer Trouble }
    replication::replica::fetchers { Activity Fetchers Followed Limits Settings }
    replication::replica::follower { Ask EpochEnd Key Position Recovery Source Wanted recover truncation_offset }
    replication::replica::leader { Leader News NotAReplica Position }
    replication::replica::sender { Follower }
    replication::replica::throttle { Throttle }
    replication::stream { Caller Failure Security Stream TLS_WRITE_MAX }
    replication::watermark { Waiter Watermark }
    security {}
    security::acl { Acl CLUSTER_NAME EVERYBODY Operation Parts PatternType Permission ResourceType WILDCARD }
    security::acl::authorizer { Authorizer Client Rule }
    security::acl::filter { Filter }
    security::acl::list { Acls Found }
    security::http { Allowed }
    security::principal { Principal }
    security::quotas { Window }
    security::quotas::buckets { Buckets Forgettable }
    security::quotas::key { CLIENT_ID IP Key USER }
    security::quotas::rate { Rate }
    security::quotas::rules { Rule Rules }
    security::quotas::tokens { Tokens }
    security::sasl { Mechanism Refused Secret shown }
    security::sasl::client { Error Login Next Step Tokens }
    security::sasl::gssapi { Answer Client Error Failure IS_PRESENT Login Server Service }
    security::sasl::jaas { Entry Error Module SERVER parse parse_file }
    security::sasl::kerberos { Rules }
    security::sasl::oauthbearer { ACKNOWLEDGED Claims Invalid Keys KeysError Message NotAccepted Signed Unsecured unsecured_token
        }
    security::sasl::oauthbearer::issued { Cache Extensions Grant Token refusal url_encoded }
    security::sasl::plain { Accounts message }
    security::sasl::scram { Client ClientError ClientFirst Credential Expected Hash ITERATIONS Server new_nonce new_salt }
    security::tls { CertificateDer Client ClientAuth DefaultTrust Endpoint Error Mapping NO_TLS Server Settings Side reason
        server_name }
    security::token { Key from_text to_text }
    protocol { ApiKey }
    protocol::batch { Batch BatchError Builder HEADER_SIZE Header TimestampType sequence_after }
    protocol::codec { decode }
    protocol::compression { Compression DecompressError Reader compress decompress transcode }
    protocol::error { DecodeError ErrorCode sentence }
    protocol::fetch { AbortedTransaction EpochEndOffset FetchResponse FetchableTopicResponse LeaderIdAndEpoch NodeEndpoint
        PartitionData Records SnapshotId }
    protocol::frame { Inbox TooLarge USUAL_SIZE }
    protocol::json { Json }
    protocol::messages { ApiVersionsRequest DescribeLogDirsPartition DescribeLogDirsResponse DescribeLogDirsResult
        DescribeLogDirsTopic TxnOffsetCommitRequest TxnOffsetCommitRequestPartition TxnOffsetCommitRequestTopic
        TxnOffsetCommitResponse TxnOffsetCommitResponsePartition TxnOffsetCommitResponseTopic WritableTxnMarker
        WritableTxnMarkerTopic WriteTxnMarkersRequest cordon_log_dirs cordoned_log_dirs }
    protocol::principal { decode encode }
    protocol::record { Headers Record Records View Views }
    protocol::records { Encoded }
    protocol::records::control { ControlRecord EndTxnMarker KRaftVersionFeature KRaftVersionRecord LeaderChangeMessage
        SnapshotFooterRecord SnapshotHeaderRecord Voter VoterEndpoint VoterNode VotersRecord }
    protocol::records::group { AssignedPartitions ClassicMemberMetadata ClassicProtocol ConsumerGroupCurrentMemberAssignmentValue
        ConsumerGroupMemberMetadataValue ConsumerGroupMetadataValue ConsumerGroupPartitionMetadataValue
        ConsumerGroupRegularExpressionValue ConsumerProtocolAssignment ConsumerProtocolPartitions ConsumerProtocolSubscription
        CopartitionGroup DeletingTopicInfo Endpoint GroupKey GroupMetadataKey GroupMetadataValue GroupRecord KeyValue
        LegacyOffsetCommitValue MemberKey MemberMetadata OffsetCommitKey OffsetCommitValue PartitionMetadata RegularExpressionKey
        ShareGroupCurrentMemberAssignmentValue ShareGroupMemberMetadataValue ShareGroupMetadataValue
        ShareGroupStatePartitionMetadataValue StreamsGroupCurrentMemberAssignmentValue StreamsGroupMemberMetadataValue
        StreamsGroupMetadataValue StreamsGroupTargetAssignmentMemberValue StreamsGroupTopologyValue Subtopology
        TargetAssignmentMemberValue TargetAssignmentMetadataValue TaskIds TopicInfo TopicMetadata TopicPartitions
        TopicPartitionsInfo explain_members }
    protocol::records::metadata { AbortTransactionRecord AccessControlEntryRecord BeginTransactionRecord BrokerEndpoint
        BrokerFeature BrokerRegistrationChangeRecord ClearElrRecord ClientQuotaRecord ConfigRecord ControllerEndpoint
        ControllerFeature DelegationTokenRecord EndTransactionRecord EntityData FeatureLevelRecord FenceBrokerRecord
        MetadataRecord NO_CHANGE NO_LEADER_CHANGE NoOpRecord PartitionChangeRecord PartitionRecord ProducerIdsRecord
        RegisterBrokerRecord RegisterControllerRecord RemoveAccessControlEntryRecord RemoveDelegationTokenRecord RemoveTopicRecord
        RemoveUserScramCredentialRecord TopicRecord UnfenceBrokerRecord UnregisterBrokerRecord UnregisterControllerRecord
        UserScramCredentialRecord ZkMigrationStateRecord }
    protocol::records::share { ShareKey ShareRecord ShareSnapshotValue ShareUpdateValue StateBatch }
    protocol::records::transaction { PartitionsSchema TransactionLogKey TransactionLogValue TransactionRecord }
    protocol::request { Body ELEMENTS_MAX Header Request decode }
    protocol::response { Encoded encode encode_fetch encode_log_dirs encode_txn_offset_commit }
    protocol::schema { EncodeError Hole }
    protocol::share { AcknowledgedPartition AcknowledgementBatch AcquiredRecords DescribeShareGroupOffsetsResponse FetchPartition
        FetchTopic ForgottenTopic LeaderIdAndEpoch NodeEndpoint OffsetOfPartition OffsetsOfGroup OffsetsOfTopic PartitionData
        ReadShareGroupStateSummaryResponse ShareAcknowledgeRequest ShareAcknowledgeResponse ShareAcknowledgeTopicResponse
        ShareFetchRequest ShareFetchResponse ShareFetchableTopicResponse SummaryOfPartition SummaryOfTopic
        WriteShareGroupStateRequest WriteStateData WriteStatePartition }
    protocol::streams { Assignment DescribedGroup EndpointToPartitions Member Status StreamsGroupDescribeRequest
        StreamsGroupDescribeResponse StreamsGroupHeartbeatRequest StreamsGroupHeartbeatResponse
        StreamsGroupTopologyDescriptionUpdateRequest StreamsGroupTopologyDescriptionUpdateResponse Subtopology TaskIds TaskOffset
        TopicPartition Topology TopologyDescription TopologyDescriptionGlobalStore TopologyDescriptionNode
        TopologyDescriptionSubtopology }
    protocol::validate { RecordError RecordErrors RecordReason Refusal Rules Summary client_batch }
    protocol::versions { OF_CONTROLLERS OF_CONTROLLERS_ALONE PASSED_ON Range SERVED advertised in_codec served }
    storage {}
    storage::aborted { Aborted ENTRY_SIZE decode_all }
    storage::checkpoint { Offsets read_offsets replace write_offsets }
    storage::compaction { Compacted Dirty Flow Pace Settings }
    storage::config { Config }
    storage::directory { Directory Flushed Found State cluster_id create is_in_use }
    storage::disk { Disk Entry File Lock Mode Space real write_all }
    storage::epochs { Epochs }
    storage::error { Error }
    storage::index { Entry OffsetEntry TimeEntry decode_ascending }
    storage::journal { Appended Journal Place }
    storage::log { Appended Log Postponed Shutdown Slice Start TimestampOffset }
    storage::producers { Completed Marker Ongoing Origin Producer Producers Remembered Standing Verdict decode_snapshot }
    storage::properties { Identity decode_uuid encode_uuid }
    storage::retention { Candidate Reason deletable is_postponed }
    sordini::Failure { Directory Process }
    sordini::StartError { Directory Listen Metrics Host Certificates Keys Controller Metadata Refused Failed }
    sordini::cli::Exit { Done Failed Usage Configuration Directory Address }
    sordini::config::Compression { Producer Codec }
    sordini::config::Error { Unreadable Malformed Invalid }
    sordini::config::Kind { Boolean String Int Short Long Double List Class Password }
    sordini::config::Layer { AllBrokers ThisBroker }
    sordini::config::MigrationPolicy { Disabled Downgrade Upgrade Bidirectional }
    sordini::config::OffsetReset { Earliest Latest ByDuration }
    sordini::config::Origin { BuiltIn File Environment Override Dynamic }
    sordini::config::Protocol { Plaintext Ssl SaslPlaintext SaslSsl }
    sordini::config::Refused { InvalidConfig InvalidRequest }
    sordini::config::Source { Topic DynamicBroker DynamicDefaultBroker StaticBroker Default ClientMetrics Group }
    sordini::config::Update { ReadOnly PerBroker ClusterWide }
    sordini::config::Users { Listed InMetadata Unsecured Signed Kerberos }
    sordini::config::Value { Boolean Integer Double Text List }
    sordini::metrics::list::Kind { Counter Gauge Summary }
    sordini::metrics::list::Unit { Count Bytes Seconds Milliseconds Percent Ratio PerSecond }
    replication::peer::Error { Address Connect Silent Closed Io Handshake Login NotKafka Unserved Unsendable }
    replication::stream::Failure { Address Connect Io Handshake Login }
    replication::stream::Stream { Plain Tls }
}

members! {
    sordini::Config { node_id authorizer cluster_id first_topics broker_rack reads_in_rack listeners advertised_listeners
        controller_listeners advertised_controller_listeners inter_broker_listener_name sasl tls controller_quorum_voters
        controller_quorum_bootstrap_servers controller_listener_name controller_quorum_election_timeout
        controller_quorum_election_backoff_max controller_quorum_fetch_timeout log_dirs cordoned_log_dirs metadata_log_dir
        broker_heartbeat_interval broker_session_timeout initial_broker_registration_timeout auto_leader_rebalance_enable
        leader_imbalance_check_interval is_broker is_controller connections_max_idle max_connections max_connection_creation_rate
        max_connections_per_ip max_connections_per_ip_overrides socket_request_max_bytes sockets fetch_max_bytes
        max_incremental_fetch_session_cache_slots max_request_partition_size_limit sendfile_min_bytes auto_create_topics_enable
        delete_topic_enable num_partitions default_replication_factor log_cleaner_backoff log_cleaner_dedupe_buffer_size
        log_cleaner_enable log_cleaner_io_buffer_load_factor log_cleaner_io_buffer_size log_cleaner_io_max_bytes_per_second
        log_cleaner_threads log_flush_offset_checkpoint_interval log_flush_start_offset_checkpoint_interval
        log_retention_check_interval num_recovery_threads_per_data_dir producer_id_expiration_ms
        replica_high_watermark_checkpoint_interval replica_lag_time_max quotas fetching groups transactions share streams
        metadata_log_max_record_bytes_between_snapshots metadata_log_max_snapshot_interval metadata_log_segment_bytes
        metadata_log_segment_ms metadata_max_retention_bytes metadata_max_retention_ms metrics_listener metrics_readers
        delegation_tokens } [check_broker check_broker_defaults check_client_metrics check_group check_topic consumer_group
        describe_broker describe_broker_defaults describe_client_metrics describe_group describe_topic effective following
        idle_dynamic key load metadata_log share_group single_node streams_group topic warnings with_dynamic]
    sordini::Running {} [address broker failed metrics_address stop]
    sordini::config::ConsumerGroupConfig { assignment_interval_ms heartbeat_interval_ms session_timeout_ms } []
    sordini::config::Entry { name value source is_read_only is_sensitive kind synonyms documentation } []
    sordini::config::Fetching { limits leader_throttled_rate relocation_rate wait_max min_bytes response_max_bytes
        partition_max_bytes backoff_max socket_timeout quota_window cached_bytes } [throttle]
    sordini::config::FirstTopic { name partitions replication_factor cleanup_policy } []
    sordini::config::Groups { consumer_protocol background_threads initial_rebalance_delay_ms min_session_timeout_ms
        max_session_timeout_ms max_size consumer_assignors consumer_max_size consumer_migration_policy offset_metadata_max_bytes
        offsets_commit_timeout offsets_retention_check_interval_ms offsets_retention_ms offsets_topic_compression
        offsets_topic_num_partitions offsets_topic_replication_factor offsets_topic_segment_bytes } []
    sordini::config::Ignored { layer key reason } []
    sordini::config::Key { name kind default valid update broker documentation } [allowed is_sensitive parse]
    sordini::config::Kind {} [code]
    sordini::config::Listener { name protocol host port } []
    sordini::config::MigrationPolicy {} [downgrades upgrades]
    sordini::config::Offer { users session_max own } []
    sordini::config::Problem { reason origin allowed } []
    sordini::config::Protocol {} [asks_for_login code is_encrypted]
    sordini::config::QuotaWindows { clients mutations } []
    sordini::config::Sasl { mechanisms message_max refusal_delay } []
    sordini::config::ShareGroupConfig { assignment_interval_ms auto_offset_reset copies_dead_letters dead_letter_topic
        delivery_count_limit heartbeat_interval_ms is_read_committed partition_max_record_locks record_lock_duration_ms
        renew_acknowledge_enable session_timeout_ms } []
    sordini::config::ShareGroups { max_size max_share_sessions dead_letter_auto_create dead_letter_prefix
        initialize_retry_interval_ms snapshot_update_records_per_snapshot write_timeout state_topic_min_isr
        state_topic_num_partitions state_topic_prune_interval_ms state_topic_replication_factor state_topic_segment_bytes } []
    sordini::config::Sockets { listen_backlog send_buffer_bytes receive_buffer_bytes } []
    sordini::config::Source {} [code]
    sordini::config::Sources { file environment overrides } [of_process]
    sordini::config::StreamsGroupConfig { acceptable_recovery_lag assignment_interval_ms heartbeat_interval_ms
        initial_rebalance_delay_ms num_standby_replicas rack_aware_assignment_tags session_timeout_ms task_offset_interval_ms } []
    sordini::config::StreamsGroups { is_served max_size } []
    sordini::config::Synonym { name value source } []
    sordini::config::TopicConfig { log compression_type max_message_bytes max_decompressed_message_bytes message_timestamp_type
        message_timestamp_before_max_ms message_timestamp_after_max_ms min_insync_replicas takes_dead_letters
        unclean_leader_election_enable } []
    sordini::config::Transactions { max_timeout_ms partition_verification_enable producer_id_expiration_check_interval
        remove_expired_interval_ms transactional_id_expiration_ms add_partitions_retry_max state_log_min_isr
        state_log_num_partitions state_log_replication_factor state_log_segment_bytes } [is_timeout]
    sordini::config::Voter { id host port } []
    sordini::metrics::Access { tls readers } []
    sordini::metrics::Api {} [answered served]
    sordini::metrics::Counts { bytes_in bytes_out bytes_rejected messages_in produce_requests produce_failures fetch_requests
        fetch_failures } [appended]
    sordini::metrics::Endpoint {} [address bind serve]
    sordini::metrics::Histogram {} [record]
    sordini::metrics::Listener { created closed expired refused } []
    sordini::metrics::Metric { name kind unit meaning } []
    sordini::metrics::Metrics {} [api listener render]
    sordini::metrics::Scrape<'_> {} [counter gauge]
    sordini::metrics::Served { version total waited request_size response_size } []
    replication::peer::Peer {} [address call_written connect has_ended if_open version_within versions]
    replication::stream::Caller { client_id security } [plain]
    replication::stream::Security { tls login } [caller]
    replication::stream::Stream {} [accept anticipate certificates close connect has_ended readable send shutdown socket]
}

#[cfg(feature = "jemalloc")]
use sordini::MALLOC_CONF;

/// Generic functions, which only a call can name, and the methods of a type that has no public path.
const _: fn(&sordini::Running, &mut replication::peer::Peer) -> ExitCode = |running, peer| {
    let metrics = running.broker().metrics();
    metrics.count("topic", |_| {});
    metrics.retain_topics(|_| true);
    metrics.on_scrape(|_| {});
    let request = MetadataRequest::default();
    let _ = peer.version::<MetadataRequest>(0);
    drop(peer.call(0, &request, Duration::ZERO));
    drop(peer.send(0, &request, Duration::ZERO));
    sordini::cli::run(|_: sordini::Config| -> sordini::cli::Exit { unreachable!() })
};
