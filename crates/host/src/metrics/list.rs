//! Every metric: its name, its unit and what it means.
//!
//! A name is the one under which `jmx_exporter` with the usual rules for Kafka (`kafka-2_0_0.yml`,
//! `kafka-kraft-3_0_0.yml`) publishes Apache Kafka's MBean, so that dashboards and alerts made for those find what
//! they look for. Lag, and what else `kafka_exporter` (danielqsj) tells of topics and groups, has the names and labels
//! that it has there. What neither has begins with `sordini_`; `process_` is what every Prometheus client says.
//!
//! Strimzi's and Confluent's rules spell some names differently. Such a name is an alias: a metric of its own with the same series.

/// One row of the list.
#[derive(Debug)]
pub struct Metric {
    pub name: &'static str,
    pub kind: MetricKind,
    pub unit: MetricUnit,
    pub meaning: &'static str,
    /// Its place in [`ALL`].
    pub(super) index: usize,
    aliases: &'static [&'static Metric],
}

impl Metric {
    pub(super) fn with_aliases(&'static self) -> impl Iterator<Item = &'static Metric> {
        std::iter::once(self).chain(self.aliases.iter().copied())
    }

    pub(super) fn help(&self) -> String {
        format!("{} Unit: {}.", self.meaning, self.unit.name())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetricKind {
    Counter,
    Gauge,
    /// Quantiles of the last minutes, and sum and count since the start.
    Summary,
}

impl MetricKind {
    pub(super) fn name(self) -> &'static str {
        match self {
            MetricKind::Counter => "counter",
            MetricKind::Gauge => "gauge",
            MetricKind::Summary => "summary",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetricUnit {
    Count,
    Bytes,
    Seconds,
    Milliseconds,
    Percent,
    /// A share from 0 to 1.
    Ratio,
    PerSecond,
}

impl MetricUnit {
    pub(super) fn name(self) -> &'static str {
        match self {
            MetricUnit::Count => "count",
            MetricUnit::Bytes => "bytes",
            MetricUnit::Seconds => "seconds",
            MetricUnit::Milliseconds => "milliseconds",
            MetricUnit::Percent => "percent",
            MetricUnit::Ratio => "ratio from 0 to 1",
            MetricUnit::PerSecond => "per second",
        }
    }
}

macro_rules! metrics {
    ($($id:ident = $name:literal, $kind:ident, $unit:ident; $meaning:literal; $(+ $alias:ident = $alias_name:literal;)*)*) => {
        /// Every metric, each followed by its aliases.
        pub static ALL: &[&Metric] = &[$(&$id, $(&$alias,)*)*];

        /// An enum whose only purpose is to number the rows.
        #[allow(non_camel_case_types, clippy::upper_case_acronyms)]
        enum Index { $($id, $($alias,)*)* }

        $(
            metrics!(@one $id, $name, $kind, $unit, $meaning, [$($alias)*]);
            $(metrics!(@one $alias, $alias_name, $kind, $unit, $meaning, []);)*
        )*
    };
    (@one $id:ident, $name:literal, $kind:ident, $unit:ident, $meaning:literal, [$($alias:ident)*]) => {
        #[doc = $meaning]
        pub static $id: Metric = Metric {
            name: $name,
            kind: MetricKind::$kind,
            unit: MetricUnit::$unit,
            meaning: $meaning,
            index: Index::$id as usize,
            aliases: &[$(&$alias),*],
        };
    };
}

metrics! {
    BYTES_IN = "kafka_server_brokertopicmetrics_bytesin_total", Counter, Bytes;
        "Bytes of record batches appended for producers; without a topic, over all of them.";
        + BYTES_IN_PERSEC = "kafka_server_brokertopicmetrics_bytesinpersec";
    BYTES_OUT = "kafka_server_brokertopicmetrics_bytesout_total", Counter, Bytes;
        "Bytes of record batches sent to consumers.";
        + BYTES_OUT_PERSEC = "kafka_server_brokertopicmetrics_bytesoutpersec";
    BYTES_REJECTED = "kafka_server_brokertopicmetrics_bytesrejected_total", Counter, Bytes;
        "Bytes of record batches refused for their size.";
    MESSAGES_IN = "kafka_server_brokertopicmetrics_messagesin_total", Counter, Count;
        "Records appended for producers.";
        + MESSAGES_IN_PERSEC = "kafka_server_brokertopicmetrics_messagesinpersec";
    PRODUCE_REQUESTS = "kafka_server_brokertopicmetrics_totalproducerequests_total", Counter, Count;
        "Partitions in Produce requests.";
        + PRODUCE_REQUESTS_PERSEC = "kafka_server_brokertopicmetrics_totalproducerequestspersec";
    PRODUCE_FAILURES = "kafka_server_brokertopicmetrics_failedproducerequests_total", Counter, Count;
        "Partitions in Produce requests that got an error.";
    FETCH_REQUESTS = "kafka_server_brokertopicmetrics_totalfetchrequests_total", Counter, Count;
        "Partitions in Fetch responses.";
        + FETCH_REQUESTS_PERSEC = "kafka_server_brokertopicmetrics_totalfetchrequestspersec";
    FETCH_FAILURES = "kafka_server_brokertopicmetrics_failedfetchrequests_total", Counter, Count;
        "Partitions in Fetch responses that carried an error.";

    REPLICATION_BYTES_IN = "kafka_server_brokertopicmetrics_replicationbytesin_total", Counter, Bytes;
        "Bytes of record batches that were fetched from leading brokers.";
    REPLICATION_BYTES_OUT = "kafka_server_brokertopicmetrics_replicationbytesout_total", Counter, Bytes;
        "Bytes of record batches sent to followers.";
    PRODUCE_CONVERSIONS = "kafka_server_brokertopicmetrics_producemessageconversionspersec", Counter, Count;
        "Records that were compressed anew because of a topic's compression.type. There is no other conversion.";
    FETCH_CONVERSIONS = "kafka_server_brokertopicmetrics_fetchmessageconversionspersec", Counter, Count;
        "Always 0, as in Apache Kafka 4: batches are sent as they are stored.";

    REQUESTS = "kafka_network_requestmetrics_requests_total", Counter, Count;
        "Requests served, by API and version. Fetch is the sum of FetchConsumer and FetchFollower.";
        + REQUESTS_PERSEC = "kafka_network_requestmetrics_requestspersec";
    REQUEST_ERRORS = "kafka_network_requestmetrics_errors_total", Counter, Count;
        "Responses by API and error, NONE included.";
        + REQUEST_ERRORS_PERSEC = "kafka_network_requestmetrics_errorspersec";
    TOTAL_TIME = "kafka_network_requestmetrics_totaltimems", Summary, Milliseconds;
        "Time from the last byte of a request until the last byte of its response is given to the socket.";
    REQUEST_QUEUE_TIME = "kafka_network_requestmetrics_requestqueuetimems", Summary, Milliseconds;
        "There is no request queue. This is the time from reading a request's last byte until its handler begins: decoding, and \
         waiting behind earlier requests of its connection.";
    LOCAL_TIME = "kafka_network_requestmetrics_localtimems", Summary, Milliseconds;
        "The part of the total time that was spent in the handler of the request.";
    REMOTE_TIME = "kafka_network_requestmetrics_remotetimems", Summary, Milliseconds;
        "The part of the total time that was spent waiting for replicas or for new records.";
    RESPONSE_QUEUE_TIME = "kafka_network_requestmetrics_responsequeuetimems", Summary, Milliseconds;
        "There is no shared response queue. This is the time that a finished response has waited behind earlier ones of its \
         connection.";
    RESPONSE_SEND_TIME = "kafka_network_requestmetrics_responsesendtimems", Summary, Milliseconds;
        "The part of the total time that was spent writing the response to the socket.";
    REQUEST_BYTES = "kafka_network_requestmetrics_requestbytes", Summary, Bytes;
        "The size of requests.";
    RESPONSE_BYTES = "sordini_network_requestmetrics_responsebytes", Summary, Bytes;
        "The size of responses.";
    REQUEST_QUEUE_SIZE = "kafka_network_requestchannel_requestqueuesize", Gauge, Count;
        "There is no request queue. This is the recent mean number of requests that were read and had not reached their handler.";
    RESPONSE_QUEUE_SIZE = "kafka_network_requestchannel_responsequeuesize", Gauge, Count;
        "There is no shared response queue. This is the recent mean number of finished responses that waited behind earlier ones of \
         their connection.";
    WORKERS_IDLE = "kafka_network_socketserver_networkprocessoravgidlepercent", Gauge, Ratio;
        "There are no separate network threads and request handlers. This is the recent idle share of the worker threads, which do \
         both.";
        + WORKERS_IDLE_PERCENT = "kafka_network_socketserver_networkprocessoravgidle_percent";
        + HANDLERS_IDLE_PERCENT = "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent";
        + HANDLERS_IDLE_RATE = "kafka_server_kafkarequesthandlerpool_requesthandleravgidlepercent_oneminuterate";

    MEMORY_POOL_AVAILABLE = "kafka_network_socketserver_memorypoolavailable", Gauge, Bytes;
        "The part of the budget for requests in memory (queued.max.request.bytes) that no request holds.";
    MEMORY_POOL_USED = "kafka_network_socketserver_memorypoolused", Gauge, Bytes;
        "The memory that requests hold: their buffers, and an estimate of their decoded size. One request may exceed the budget.";
    MEMORY_POOL_DEPLETED = "kafka_server_socketservermetrics_memorypoolavgdepletedpercent", Gauge, Ratio;
        "The recent share of time in which a request waited for memory.";
    MEMORY_POOL_DEPLETED_TIME = "kafka_server_socketservermetrics_memorypooldepletedtimetotal", Counter, Milliseconds;
        "The time in which a request waited for memory.";
    MEMORY_POOL_WAITING = "sordini_server_memory_pool_waiting_requests", Gauge, Count;
        "Requests that wait for memory now.";
    MEMORY_POOL_EVICTIONS = "sordini_server_memory_pool_evictions_total", Counter, Count;
        "Connections closed because a slow client held memory that other requests waited for.";

    CONNECTION_COUNT = "kafka_server_socketservermetrics_connection_count", Gauge, Count;
        "Connections open now, by listener.";
        + SOCKET_SERVER_CONNECTION_COUNT = "kafka_server_socket_server_metrics_connection_count";
    CONNECTIONS_BY_SOFTWARE = "kafka_server_socketservermetrics_connections", Gauge, Count;
        "Connections open now, by listener and by the software that their clients have named in ApiVersions.";
    CONNECTIONS_CREATED = "kafka_server_socketservermetrics_connection_creation_total", Counter, Count;
        "Connections accepted.";
    CONNECTIONS_CLOSED = "kafka_server_socketservermetrics_connection_close_total", Counter, Count;
        "Connections closed, by either side.";
    CONNECTION_CREATION_RATE = "kafka_server_socketservermetrics_connection_creation_rate", Gauge, PerSecond;
        "The recent rate of accepted connections.";
    CONNECTION_CLOSE_RATE = "kafka_server_socketservermetrics_connection_close_rate", Gauge, PerSecond;
        "The recent rate of closed connections.";
    ACCEPTOR_BLOCKED = "kafka_network_acceptor_acceptorblockedpercent", Gauge, Percent;
        "The recent share of time in which a listener waited because of max.connection.creation.rate. max.connections does not block \
         it: further connections are refused.";
    CONNECTIONS_EXPIRED = "kafka_server_socketservermetrics_expired_connections_killed_count", Counter, Count;
        "Connections closed because the client was silent for connections.max.idle.ms.";
    CONNECTIONS_REFUSED = "sordini_server_connections_refused_total", Counter, Count;
        "Connections refused by max.connections, max.connections.per.ip or connection_creation_rate.";
    AUTHENTICATIONS_SUCCESSFUL = "kafka_server_socketservermetrics_successful_authentication_total", Counter, Count;
        "Successful SASL authentications, by listener and mechanism.";
    AUTHENTICATIONS_FAILED = "kafka_server_socketservermetrics_failed_authentication_total", Counter, Count;
        "Failed authentications. Without a mechanism: TLS was not agreed on, or the client has chosen a mechanism that is not offered.";
    CERTIFICATE_END = "sordini_server_certificate_expiry_timestamp_seconds", Gauge, Seconds;
        "When the certificate ends that a listener shows now, in seconds since 1970.";
    CRL_EXPIRY = "sordini_server_crl_expiry_timestamp_seconds", Gauge, Seconds;
        "When the first of a listener's certificate revocation lists expires, in seconds since 1970.";
    THROTTLED = "sordini_quota_throttled_total", Counter, Count;
        "Requests after which a client had to wait because of a quota, by what is limited and who shares the limit. A client \
         that did not wait for an hour is left out.";
    THROTTLE_TIME = "sordini_quota_throttle_seconds_total", Counter, Seconds;
        "How long these clients were told to wait.";

    PRODUCER_ID_COUNT = "kafka_server_replicamanager_produceridcount", Gauge, Count;
        "Producer ids in memory, added up over the partitions on this broker. After a start, a partition loads its ids at its first use.";
    PARTITION_COUNT = "kafka_server_replicamanager_partitioncount", Gauge, Count;
        "Partitions on this broker.";
    LEADER_COUNT = "kafka_server_replicamanager_leadercount", Gauge, Count;
        "Partitions this broker leads.";
    OFFLINE_REPLICA_COUNT = "kafka_server_replicamanager_offlinereplicacount", Gauge, Count;
        "Partitions on log directories that have failed.";
    UNDER_REPLICATED_PARTITIONS = "kafka_server_replicamanager_underreplicatedpartitions", Gauge, Count;
        "Partitions led here with replicas that are not in sync.";
    UNDER_MIN_ISR_PARTITION_COUNT = "kafka_server_replicamanager_underminisrpartitioncount", Gauge, Count;
        "Partitions led here with fewer replicas in sync than min.insync.replicas.";
    AT_MIN_ISR_PARTITION_COUNT = "kafka_server_replicamanager_atminisrpartitioncount", Gauge, Count;
        "Partitions led here with exactly as many replicas in sync as min.insync.replicas requires.";
    PARTITION_REPLICAS = "kafka_cluster_partition_replicascount", Gauge, Count;
        "Replicas of a partition led here.";
    PARTITION_UNDER_MIN_ISR = "kafka_cluster_partition_underminisr", Gauge, Count;
        "1 if the ISR of a partition led here is smaller than min.insync.replicas.";
    PARTITION_AT_MIN_ISR = "kafka_cluster_partition_atminisr", Gauge, Count;
        "1 if the ISR of a partition led here is exactly as large as min.insync.replicas.";
    ISR_SHRINKS = "kafka_server_replicamanager_isrshrinks_total", Counter, Count;
        "ISRs of partitions led here that have become smaller.";
        + ISR_SHRINKS_PERSEC = "kafka_server_replicamanager_isrshrinkspersec";
    ISR_EXPANDS = "kafka_server_replicamanager_isrexpands_total", Counter, Count;
        "ISRs of partitions led here that have become larger.";
        + ISR_EXPANDS_PERSEC = "kafka_server_replicamanager_isrexpandspersec";
    FAILED_ISR_UPDATES = "kafka_server_replicamanager_failedisrupdates_total", Counter, Count;
        "Changes of ISRs that the controller has refused.";
    PARTITIONS_WITH_LATE_TRANSACTIONS = "kafka_server_replicamanager_partitionswithlatetransactionscount", Gauge, Count;
        "Partitions led here with a transaction that is open for longer than allowed, so that no coordinator will end it. After a \
         restart a partition counts after its next write, or its next read with read_committed.";
    FETCHERS_MAX_LAG = "kafka_server_replicafetchermanager_maxlag", Gauge, Count;
        "The largest number of committed records that a partition on this broker is behind its leader.";
    FETCHERS_MIN_RATE = "kafka_server_replicafetchermanager_minfetchrate", Gauge, PerSecond;
        "The recent rate of Fetch requests of the slowest fetcher; 0 if this broker follows no partition.";
    FETCHERS_FAILED_PARTITIONS = "kafka_server_replicafetchermanager_failedpartitionscount", Gauge, Count;
        "Partitions that do not follow their leader any more. The broker's log says why.";
    FETCHERS_DEAD = "kafka_server_replicafetchermanager_deadthreadcount", Gauge, Count;
        "Fetchers that have ended while the broker runs. Only a bug ends one.";
    FETCHER_LAG = "kafka_server_fetcherlagmetrics_consumerlag", Gauge, Count;
        "The number of committed records that a partition on this broker is behind its leader.";
    FETCH_SESSION_COUNT = "kafka_server_fetchsessioncache_numincrementalfetchsessions", Gauge, Count;
        "Incremental fetch sessions.";
    FETCH_SESSION_PARTITION_COUNT = "kafka_server_fetchsessioncache_numincrementalfetchpartitionscached", Gauge, Count;
        "Partitions in incremental fetch sessions.";
    FETCH_SESSION_EVICTIONS = "kafka_server_fetchsessioncache_incrementalfetchsessionevictionspersec", Counter, Count;
        "Incremental fetch sessions that lost their slot to a new one.";
    BROKER_STATE = "kafka_server_kafkaserver_brokerstate", Gauge, Count;
        "1 starting, 2 recovering, 3 running, 6 stopping, as Kafka numbers them.";

    LOG_SIZE = "kafka_log_log_size", Gauge, Bytes;
        "The size of a partition's log.";
    LOG_START_OFFSET = "kafka_log_log_logstartoffset", Gauge, Count;
        "The first offset of a partition's log.";
    LOG_END_OFFSET = "kafka_log_log_logendoffset", Gauge, Count;
        "The offset the next record of a partition's log will get.";
    CLEANER_DEAD_THREAD_COUNT = "kafka_log_logcleaner_deadthreadcount", Gauge, Count;
        "1 if compaction has stopped although the broker runs.";
    CLEANER_RECOPY_PERCENT = "kafka_log_logcleaner_cleaner_recopy_percent", Gauge, Percent;
        "The share of the bytes read by the last compaction that it wrote again.";
    CLEANER_MAX_BUFFER_UTILIZATION_PERCENT = "kafka_log_logcleaner_max_buffer_utilization_percent", Gauge, Percent;
        "The share of its memory for keys that the last compaction has used.";
    CLEANER_MAX_CLEAN_TIME = "kafka_log_logcleaner_max_clean_time_secs", Gauge, Seconds;
        "How long the last compaction took.";
    CLEANER_MAX_COMPACTION_DELAY = "kafka_log_logcleaner_max_compaction_delay_secs", Gauge, Seconds;
        "How long ago a record should have been compacted according to max.compaction.lag.ms.";
    CLEANER_MAX_DIRTY_PERCENT = "kafka_log_logcleanermanager_max_dirty_percent", Gauge, Percent;
        "The share of the dirtiest log that is not compacted yet.";
    CLEANER_TIME_SINCE_LAST_RUN = "kafka_log_logcleanermanager_time_since_last_run_ms", Gauge, Milliseconds;
        "Time since the last search for logs to compact.";
    UNCLEANABLE_BYTES = "kafka_log_logcleanermanager_uncleanable_bytes", Gauge, Bytes;
        "Bytes that are not compacted in logs that cannot be compacted, by log directory.";
    UNCLEANABLE_PARTITIONS_COUNT = "kafka_log_logcleanermanager_uncleanable_partitions_count", Gauge, Count;
        "Logs in a log directory that cannot be compacted; the reason is in the broker's log.";
    OFFLINE_LOG_DIRECTORY_COUNT = "kafka_log_logmanager_offlinelogdirectorycount", Gauge, Count;
        "Log directories that have failed.";
    CORDONED_LOG_DIRECTORY_COUNT = "kafka_log_logmanager_cordonedlogdirectorycount", Gauge, Count;
        "Log directories that take no new partitions.";
    LOG_DIRECTORY_CORDONED = "kafka_log_logmanager_logdirectorycordoned", Gauge, Count;
        "1 where a log directory takes no new partitions, 0 where it does.";
    LOG_DIRECTORY_OFFLINE = "kafka_log_logmanager_logdirectoryoffline", Gauge, Count;
        "1 where a log directory has failed, 0 where it works.";
    LOG_DIRECTORY_TOTAL_BYTES = "sordini_log_directory_total_bytes", Gauge, Bytes;
        "The size of a directory's file system.";
    LOG_DIRECTORY_USABLE_BYTES = "sordini_log_directory_usable_bytes", Gauge, Bytes;
        "The free space of a directory's file system, including the reserve.";
    LOG_DIRECTORY_RESERVE_BYTES = "sordini_log_directory_reserve_bytes", Gauge, Bytes;
        "The free space below which a directory refuses producers.";
    LOG_DIRECTORY_FULL = "sordini_log_directory_full", Gauge, Count;
        "1 where a directory refuses producers for lack of space, 0 where it does not.";

    BALANCER_MOVES = "sordini_balancer_moves", Gauge, Count;
        "The balancer's moves by their state, moving or planned. 0 on all nodes but the active controller.";
    BALANCER_REMAINING_BYTES = "sordini_balancer_remaining_bytes", Gauge, Bytes;
        "What the balancer's moves still have to copy.";
    BALANCER_OBSTACLES = "sordini_balancer_obstacles", Gauge, Count;
        "The reasons for which the balancer waits or cannot reach a goal. `sordini balance --describe` lists them.";

    ACTIVE_CONTROLLER_COUNT = "kafka_controller_kafkacontroller_activecontrollercount", Gauge, Count;
        "1 on the active controller, 0 on other nodes.";
    ACTIVE_BROKER_COUNT = "kafka_controller_kafkacontroller_activebrokercount", Gauge, Count;
        "Brokers that may serve clients.";
    FENCED_BROKER_COUNT = "kafka_controller_kafkacontroller_fencedbrokercount", Gauge, Count;
        "Brokers that are registered but may not serve clients.";
    BROKER_FENCINGS = "sordini_controller_broker_fencings_total", Counter, Count;
        "Brokers that this controller has fenced without their request, by reason: process_ended, session_expired or witnessed.";
    BROKER_LAST_FENCED = "sordini_controller_broker_last_fenced_timestamp_seconds", Gauge, Seconds;
        "When this controller last fenced each broker without its request, since 1970, with the reason and the ids of the witnesses.";
    GLOBAL_TOPIC_COUNT = "kafka_controller_kafkacontroller_globaltopiccount", Gauge, Count;
        "Topics in the cluster.";
    GLOBAL_PARTITION_COUNT = "kafka_controller_kafkacontroller_globalpartitioncount", Gauge, Count;
        "Partitions in the cluster.";
    OFFLINE_PARTITIONS_COUNT = "kafka_controller_kafkacontroller_offlinepartitionscount", Gauge, Count;
        "Partitions without a leader.";
    PREFERRED_REPLICA_IMBALANCE = "kafka_controller_kafkacontroller_preferredreplicaimbalancecount", Gauge, Count;
        "On the active controller, partitions that their preferred replica does not lead; 0 on other nodes.";
    UNCLEAN_ELECTIONS = "kafka_controller_controllerstats_uncleanleaderelections_total", Counter, Count;
        "Leaders that this controller has elected although they were neither in the ISR nor eligible.";
        + UNCLEAN_ELECTIONS_PERSEC = "kafka_controller_controllerstats_uncleanleaderelectionspersec";
    LAST_APPLIED_RECORD_OFFSET = "kafka_controller_kafkacontroller_lastappliedrecordoffset", Gauge, Count;
        "The last offset of the metadata log that was applied.";

    RAFT_STATE = "kafka_server_raftmetrics_current_state", Gauge, Count;
        "1, with this node's role in the quorum: leader, follower, candidate, unattached or observer.";
    RAFT_LEADER = "kafka_server_raftmetrics_current_leader", Gauge, Count;
        "The id of the quorum's leader; -1 if this node knows none.";
    RAFT_VOTE = "kafka_server_raftmetrics_current_vote", Gauge, Count;
        "The id of the controller that this node has voted for, or follows, in the current epoch; -1 if there is none.";
    RAFT_EPOCH = "kafka_server_raftmetrics_current_epoch", Gauge, Count;
        "The quorum's epoch, as far as this node knows it.";
    RAFT_HIGH_WATERMARK = "kafka_server_raftmetrics_high_watermark", Gauge, Count;
        "The offset up to which this node knows the metadata log to be committed.";
    RAFT_LOG_END_OFFSET = "kafka_server_raftmetrics_log_end_offset", Gauge, Count;
        "The end of this node's metadata log. On a controller it equals the high watermark: records enter that log when they are \
         committed.";
    RAFT_APPEND_RATE = "kafka_server_raftmetrics_append_records_rate", Gauge, PerSecond;
        "The recent rate of metadata records that this node has committed as the leader.";
    RAFT_FETCH_RATE = "kafka_server_raftmetrics_fetch_records_rate", Gauge, PerSecond;
        "The recent rate of metadata records that this node has received from the leader. Controllers do not fetch them: the leader \
         sends them.";
    RAFT_COMMIT_LATENCY = "kafka_server_raftmetrics_commit_latency_avg", Gauge, Milliseconds;
        "The recent mean time from a proposal of this leader until it is committed and applied; NaN without a recent one.";
    RAFT_REQUESTS = "kafka_server_raftchannelmetrics_request_total", Counter, Count;
        "Requests of Raft, and fetches of the metadata log, that this node has sent. Among controllers the leader sends most of them.";
    RAFT_RESPONSES = "kafka_server_raftchannelmetrics_response_total", Counter, Count;
        "Responses that this node has received to these requests.";
    RAFT_BYTES_IN = "kafka_server_raftchannelmetrics_incoming_byte_total", Counter, Bytes;
        "Bodies of Raft's messages from other controllers. On a broker, of responses to its fetches of the metadata log.";
    RAFT_BYTES_OUT = "kafka_server_raftchannelmetrics_outgoing_byte_total", Counter, Bytes;
        "Bodies of Raft's messages to other controllers. On a broker, of its fetches of the metadata log.";

    ACLS = "kafka_server_authorizer_metrics_acls_total_count", Gauge, Count;
        "Entries of access control lists in the cluster.";
    AUTHORIZATIONS = "sordini_authorizations_total", Counter, Count;
        "Decisions of the authorizer, by result: allowed or denied. Includes those that only decide what a response shows.";

    GROUPS = "kafka_coordinator_group_groupmetadatamanager_numgroups", Gauge, Count;
        "Groups of the classic protocol that this broker coordinates.";
    GROUPS_PREPARING = "kafka_coordinator_group_groupmetadatamanager_numgroupspreparingrebalance", Gauge, Count;
        "Groups of the classic protocol whose members are called to join.";
    GROUPS_COMPLETING = "kafka_coordinator_group_groupmetadatamanager_numgroupscompletingrebalance", Gauge, Count;
        "Groups of the classic protocol whose members wait for their assignment.";
    GROUPS_STABLE = "kafka_coordinator_group_groupmetadatamanager_numgroupsstable", Gauge, Count;
        "Groups of the classic protocol whose members have their assignment.";
    GROUPS_EMPTY = "kafka_coordinator_group_groupmetadatamanager_numgroupsempty", Gauge, Count;
        "Groups of the classic protocol without members.";
    GROUPS_DEAD = "kafka_coordinator_group_groupmetadatamanager_numgroupsdead", Gauge, Count;
        "Always 0: groups that have ended are removed at once.";
    OFFSETS = "kafka_coordinator_group_groupmetadatamanager_numoffsets", Gauge, Count;
        "Offsets that groups have committed.";
    GROUPS_BY_PROTOCOL = "kafka_server_group_coordinator_metrics_group_count", Gauge, Count;
        "Groups that this broker coordinates, by protocol.";
    CLASSIC_GROUPS = "kafka_server_group_coordinator_metrics_classic_group_count", Gauge, Count;
        "Groups of the classic protocol, by state.";
    CONSUMER_GROUPS = "kafka_server_group_coordinator_metrics_consumer_group_count", Gauge, Count;
        "Groups of the consumer protocol, by state.";
    SHARE_GROUPS = "kafka_server_group_coordinator_metrics_share_group_count", Gauge, Count;
        "Share groups, by state.";
    STREAMS_GROUPS = "kafka_server_group_coordinator_metrics_streams_group_count", Gauge, Count;
        "Streams groups, by state.";
    GROUP_OFFSETS = "kafka_server_group_coordinator_metrics_offset_count", Gauge, Count;
        "Offsets that groups have committed.";
    GROUP_PARTITIONS = "kafka_server_group_coordinator_metrics_num_partitions", Gauge, Count;
        "Partitions of __consumer_offsets led here, by state: loading, active or failed.";
    TRANSACTIONAL_IDS = "sordini_transactional_ids", Gauge, Count;
        "Transactional ids that this broker coordinates, by the state of their transaction.";
    TRANSACTION_PARTITIONS = "sordini_transaction_state_partitions", Gauge, Count;
        "Partitions of __transaction_state led here, by state: loading, active or failed.";
    OFFSET_COMMITS = "kafka_server_group_coordinator_metrics_offset_commit_count", Counter, Count;
        "Offsets committed, one for each partition.";
    OFFSET_EXPIRATIONS = "kafka_server_group_coordinator_metrics_offset_expiration_count", Counter, Count;
        "Offsets that have expired (offsets.retention.minutes).";
    OFFSET_DELETIONS = "kafka_server_group_coordinator_metrics_offset_deletion_count", Counter, Count;
        "Offsets deleted on request, or with their topic.";
    COMPLETED_REBALANCES = "kafka_server_group_coordinator_metrics_group_completed_rebalance_count", Counter, Count;
        "Rebalances of classic groups that ended with an assignment.";
    CONSUMER_REBALANCES = "kafka_server_group_coordinator_metrics_consumer_group_rebalance_count", Counter, Count;
        "New epochs of groups of the consumer protocol.";

    GROUP_LAG = "kafka_consumergroup_lag", Gauge, Count;
        "Records between what a group has committed and the high watermark of the partition. -1 only if the group has committed -1.";
    GROUP_LAG_SUM = "kafka_consumergroup_lag_sum", Gauge, Count;
        "The lag of a group over all partitions of a topic.";
    GROUP_OFFSET = "kafka_consumergroup_current_offset", Gauge, Count;
        "The offset that a group has committed.";
    GROUP_OFFSET_SUM = "kafka_consumergroup_current_offset_sum", Gauge, Count;
        "The sum of the offsets that a group has committed in a topic.";
    GROUP_MEMBERS = "kafka_consumergroup_members", Gauge, Count;
        "Members of a group.";
    GROUP_SKIPPED = "sordini_consumergroup_skipped_records_total", Counter, Count;
        "Records of a topic that were deleted before a group read them, and that its offsets have passed since.";
    GROUPS_LEFT_OUT = "sordini_consumergroups_left_out", Gauge, Count;
        "Groups that lack some or all of their series, because the limit of a scrape is reached.";

    SHARE_LAG = "sordini_sharegroup_lag", Gauge, Count;
        "The length of the queue: records of a topic that a share group has not finished. Each broker shows a part of it.";
    SHARE_ACQUIRED = "sordini_sharegroup_acquired_records", Gauge, Count;
        "Records that consumers of a share group work on.";
    SHARE_REDELIVERIES = "sordini_sharegroup_redeliveries_total", Counter, Count;
        "Records that were delivered to a share group for at least the second time.";
    SHARE_EXHAUSTED = "sordini_sharegroup_delivery_limit_reached_total", Counter, Count;
        "Records that came back after the last delivery that share.delivery.count.limit allows.";
    SHARE_ACKNOWLEDGEMENTS = "kafka_server_sharegroupmetrics_recordacknowledgements_total", Counter, Count;
        "Records that consumers of a share group have acknowledged, by what they said: Accept, Release, Reject or Renew.";
    DEAD_LETTERS = "kafka_server_sharegroupmetrics_deadletterqueuerecordcount_count", Counter, Count;
        "Records that a share group has given up and that are in its dead letter queue.";
    DEAD_LETTERS_LOST = "sordini_sharegroup_dead_letters_lost_total", Counter, Count;
        "Records that should be in the dead letter queue and never will be. The broker's log says why.";

    BROKERS = "kafka_brokers", Gauge, Count;
        "Brokers in the cluster.";
    BROKER_INFO = "kafka_broker_info", Gauge, Count;
        "1 for each broker, with its id and its address.";
    TOPIC_PARTITIONS = "kafka_topic_partitions", Gauge, Count;
        "Partitions of a topic.";
    TOPIC_CURRENT_OFFSET = "kafka_topic_partition_current_offset", Gauge, Count;
        "The offset up to which consumers can read a partition that this broker leads.";
    TOPIC_OLDEST_OFFSET = "kafka_topic_partition_oldest_offset", Gauge, Count;
        "The first offset of a partition that this broker leads.";
    TOPIC_LEADER = "kafka_topic_partition_leader", Gauge, Count;
        "The id of a partition's leader; -1 if it has none.";
    TOPIC_REPLICAS = "kafka_topic_partition_replicas", Gauge, Count;
        "Replicas of a partition.";
    TOPIC_IN_SYNC_REPLICAS = "kafka_topic_partition_in_sync_replica", Gauge, Count;
        "Replicas of a partition that are in sync.";
    TOPIC_LEADER_IS_PREFERRED = "kafka_topic_partition_leader_is_preferred", Gauge, Count;
        "1 if the leader is the first of the replicas.";
    TOPIC_UNDER_REPLICATED = "kafka_topic_partition_under_replicated_partition", Gauge, Count;
        "1 if a replica is not in sync.";

    SCRUB_CHECKED_BYTES = "sordini_scrub_checked_bytes_total", Counter, Bytes;
        "The bytes of segments that the scrub has read and checked.";
    SCRUB_FOUND = "sordini_scrub_found_total", Counter, Count;
        "The damaged files that the scrub or a reader has found.";
    SCRUB_REPAIRED = "sordini_scrub_repaired_total", Counter, Count;
        "The damaged files that were repaired.";
    SCRUB_DAMAGED = "sordini_scrub_damaged_segments", Gauge, Count;
        "The segments that are known to be damaged, and are not repaired yet.";
    SCRUB_BLOCKED_COPIES = "sordini_scrub_blocked_copies", Gauge, Count;
        "The replicas that must copy their records anew before they join the ISR, and cannot.";
    SCRUB_LAST_PASS = "sordini_scrub_last_pass_timestamp_seconds", Gauge, Seconds;
        "When the scrub last finished a pass over a log directory; 0 if it never has.";

    MIRROR_LAG = "sordini_mirror_lag", Gauge, Count;
        "The offsets that the source has committed and the copy has not. It is absent while the source's end is unknown.";
    MIRROR_MISSED_OFFSETS = "sordini_mirror_missed_offsets_total", Counter, Count;
        "The offsets that the source had deleted before they were copied. Each leader epoch counts from 0.";
    MIRROR_TROUBLED_PARTITIONS = "sordini_mirror_troubled_partitions", Gauge, Count;
        "The copies that this broker leads and that are marked as failed or incomplete, or else are retrying after an error.";
    MIRROR_RECOVERY_POINT_AGE = "sordini_mirror_recovery_point_age_seconds", Gauge, Seconds;
        "The time since the recovery point, or since the start of a mirror that has none yet. One broker reports it.";

    LOG_DIRECTORY_HUNG = "sordini_log_directory_hung", Gauge, Count;
        "1 while writes to a log directory or to the metadata directory do not return, 0 otherwise.";
    LONGEST_APPEND = "sordini_log_append_max_seconds", Gauge, Seconds;
        "The longest append to a log of the directory in the last one to two minutes.";
    LONGEST_TASK_DELAY = "sordini_task_delay_max_seconds", Gauge, Seconds;
        "The longest time that a connection or a replica fetcher was ready and waited for a thread, in the last one to two minutes.";
    LONGEST_PAUSE = "sordini_process_pause_max_seconds", Gauge, Seconds;
        "The longest time by which the machine woke a sleeping thread too late, in the last one to two minutes.";

    REMOTE_COPY_BYTES = "kafka_server_brokertopicmetrics_remotecopybytes_total", Counter, Bytes;
        "Bytes of segments copied to remote storage.";
    REMOTE_COPY_REQUESTS = "kafka_server_brokertopicmetrics_remotecopyrequests_total", Counter, Count;
        "Attempts to copy a segment to remote storage.";
    REMOTE_COPY_ERRORS = "kafka_server_brokertopicmetrics_remotecopyerrors_total", Counter, Count;
        "Copies of a segment that failed.";
    REMOTE_FETCH_BYTES = "kafka_server_brokertopicmetrics_remotefetchbytes_total", Counter, Bytes;
        "Bytes of record batches read from remote storage for consumers.";
    REMOTE_FETCH_REQUESTS = "kafka_server_brokertopicmetrics_remotefetchrequests_total", Counter, Count;
        "Reads from remote storage for consumers.";
    REMOTE_FETCH_ERRORS = "kafka_server_brokertopicmetrics_remotefetcherrors_total", Counter, Count;
        "Reads from remote storage that failed.";
    REMOTE_DELETE_REQUESTS = "kafka_server_brokertopicmetrics_remotedeleterequests_total", Counter, Count;
        "Attempts to delete a remote segment.";
    REMOTE_DELETE_ERRORS = "kafka_server_brokertopicmetrics_remotedeleteerrors_total", Counter, Count;
        "Deletions of a remote segment that failed.";
    REMOTE_AUX_STATE_REQUESTS = "kafka_server_brokertopicmetrics_buildremotelogauxstaterequests_total", Counter, Count;
        "Attempts to begin a replica after the remote segments.";
    REMOTE_AUX_STATE_ERRORS = "kafka_server_brokertopicmetrics_buildremotelogauxstateerrors_total", Counter, Count;
        "Attempts to begin a replica after the remote segments that failed.";
    REMOTE_COPY_LAG_BYTES = "kafka_server_brokertopicmetrics_remotecopylagbytes", Gauge, Bytes;
        "Sealed segments of led partitions that are not in remote storage yet.";
    REMOTE_COPY_LAG_SEGMENTS = "kafka_server_brokertopicmetrics_remotecopylagsegments", Gauge, Count;
        "Sealed segments of led partitions that are not in remote storage yet.";
    REMOTE_COPY_LAG_AGE = "sordini_remote_copy_lag_seconds", Gauge, Seconds;
        "The time since the last write to the oldest segment that is due for remote storage; 0 if none is.";
    REMOTE_DELETE_LAG_BYTES = "kafka_server_brokertopicmetrics_remotedeletelagbytes", Gauge, Bytes;
        "Remote segments that are being deleted, at most 100 of each led partition.";
    REMOTE_DELETE_LAG_SEGMENTS = "kafka_server_brokertopicmetrics_remotedeletelagsegments", Gauge, Count;
        "Remote segments that are being deleted, at most 100 of each led partition.";
    REMOTE_LOG_SIZE = "kafka_server_brokertopicmetrics_remotelogsizebytes", Gauge, Bytes;
        "Finished remote segments of led partitions.";
    REMOTE_METADATA_COUNT = "kafka_server_brokertopicmetrics_remotelogmetadatacount", Gauge, Count;
        "Remote segments of led partitions, finished or not.";
    REMOTE_RETENTION_PERCENT = "kafka_log_remote_remotelogmanager_retentionsizeinpercent", Gauge, Percent;
        "The size of a led tiered partition, remote segments included, against retention.bytes.";
    LOCAL_RETENTION_PERCENT = "kafka_log_remote_remotelogmanager_localretentionsizeinpercent", Gauge, Percent;
        "The local size of a led tiered partition against local.retention.bytes.";
    REMOTE_READS = "sordini_remote_reads_pending", Gauge, Count;
        "Reads from remote storage that run or wait.";
    REMOTE_UNOWNED_BYTES = "sordini_remote_unowned_bytes", Gauge, Bytes;
        "Remote segments that are kept although their topic is unknown or not tiered.";
    REMOTE_CACHE_BYTES = "sordini_remote_cache_bytes", Gauge, Bytes;
        "Memory of the cache of remote data, downloads included.";

    REGISTRY_SUBJECTS = "sordini_registry_subjects", Gauge, Count;
        "Subjects in the schema registry.";
    REGISTRY_VERSIONS = "sordini_registry_versions", Gauge, Count;
        "Versions of all subjects.";
    REGISTRY_IDS = "sordini_registry_ids", Gauge, Count;
        "Schema ids of all contexts.";
    REGISTRY_AGE = "sordini_registry_state_age_seconds", Gauge, Seconds;
        "The time since this broker last had all records of the registry's topic; -1 while it loads.";
    REGISTRY_SKIPPED_RECORDS = "sordini_registry_skipped_records_total", Counter, Count;
        "Records of the registry's topic that this broker could not read, or that are void.";
    REGISTRY_RESPONSES = "sordini_registry_responses_total", Counter, Count;
        "Responses of the schema registry, by the class of their HTTP status.";

    BUILD_INFO = "sordini_build_info", Gauge, Count;
        "Always 1, with the version and the commit of this node's binary.";
    PROCESS_CPU_SECONDS = "process_cpu_seconds_total", Counter, Seconds;
        "CPU time used, in user and kernel mode.";
    PROCESS_RESIDENT_MEMORY = "process_resident_memory_bytes", Gauge, Bytes;
        "Memory in use.";
    PROCESS_VIRTUAL_MEMORY = "process_virtual_memory_bytes", Gauge, Bytes;
        "Address space in use.";
    PROCESS_OPEN_FILES = "process_open_fds", Gauge, Count;
        "Open file descriptors.";
    PROCESS_OPEN_FILES_MAX = "process_max_fds", Gauge, Count;
        "The most file descriptors that may be open.";
    PROCESS_THREADS = "process_threads", Gauge, Count;
        "Threads.";
    PROCESS_START_TIME = "process_start_time_seconds", Gauge, Seconds;
        "When the process was started, since the epoch.";
    DISK_READ_BYTES = "kafka_server_kafkaserver_linux_disk_read_bytes", Counter, Bytes;
        "Bytes that the process has read from storage, without hits in the page cache.";
    DISK_WRITE_BYTES = "kafka_server_kafkaserver_linux_disk_write_bytes", Counter, Bytes;
        "Bytes that the process has caused to be written to storage.";

    CLIENT_INSTANCES = "kafka_server_client_metrics_instance_count", Gauge, Count;
        "Client instances whose last push of metrics this broker has.";
    UNKNOWN_SUBSCRIPTIONS = "kafka_server_client_metrics_unknown_subscription_request_count", Counter, Count;
        "Pushes of client metrics that were refused because the subscription had changed.";
    THROTTLED_PUSHES = "kafka_server_client_metrics_throttle_count", Counter, Count;
        "Pushes of client metrics that were refused because they came early.";
    DROPPED_PUSHES = "sordini_client_metrics_dropped_pushes_total", Counter, Count;
        "Pushes of client metrics that were dropped for lack of memory or of time.";
    DROPPED_POINTS = "sordini_client_metrics_dropped_points_total", Counter, Count;
        "Points that were dropped because their push had too many, or their names were too long.";

    SERIES_LEFT_OUT = "sordini_metrics_series_left_out", Gauge, Count;
        "Series that this scrape lacks because their subject has reached its limit in bytes.";
}
