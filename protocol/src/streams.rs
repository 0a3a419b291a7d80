//! Messages of streams groups (KIP-1071) in the versions of Apache Kafka 4.4. The codec has none of them.

use kafka_protocol::protocol::StrBytes;

use crate::{
    records::group::{Endpoint, KeyValue, StreamsGroupTopologyValue, TopicInfo},
    schema::{requests, responses, schema},
};

schema! {
    /// A member joins the group, stays in it or leaves it. A null field is unchanged since the last heartbeat.
    pub struct StreamsGroupHeartbeatRequest 0..=1, flexible 0 {
        group_id: StrBytes,
        member_id: StrBytes,
        /// 0 joins, -1 leaves, and with -2 a static member leaves temporarily.
        member_epoch: i32,
        /// The epoch of the member's information about the other members' endpoints.
        endpoint_information_epoch: i32,
        instance_id: Option<StrBytes>,
        rack_id: Option<StrBytes>,
        /// The timeout in ms, or -1 if it is unchanged.
        rebalance_timeout_ms: i32 = -1,
        /// The topology that the application processes. Only a joining member sends it.
        topology: Option<StreamsGroupTopologyValue>,
        active_tasks: Option<Vec<TaskIds>>,
        standby_tasks: Option<Vec<TaskIds>>,
        warmup_tasks: Option<Vec<TaskIds>>,
        /// Threads of one process share its state on disk.
        process_id: Option<StrBytes>,
        /// The endpoint at which the application serves interactive queries.
        user_endpoint: Option<Endpoint>,
        client_tags: Option<Vec<KeyValue>>,
        /// The offsets that the member's copies of state have reached, and their end offsets.
        task_offsets: Option<Vec<TaskOffset>>,
        task_end_offsets: Option<Vec<TaskOffset>>,
        /// Requests that all members shut down.
        shutdown_application: bool,
    }

    pub struct TaskIds 0..=1, flexible 0 {
        subtopology_id: StrBytes,
        partitions: Vec<i32>,
    }

    pub struct TaskOffset 0..=1, flexible 0 {
        subtopology_id: StrBytes,
        partition: i32,
        offset: i64,
    }

    pub struct StreamsGroupHeartbeatResponse 0..=1, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        member_id: StrBytes,
        member_epoch: i32,
        heartbeat_interval_ms: i32,
        acceptable_recovery_lag_legacy: i32 [0..=0; ignorable],
        task_offset_interval_ms: i32,
        acceptable_recovery_lag: i64 [1..; ignorable] = -1,
        /// Empty if all is well.
        status: Option<Vec<Status>>,
        /// `None` if the member's tasks are unchanged.
        active_tasks: Option<Vec<TaskIds>>,
        standby_tasks: Option<Vec<TaskIds>>,
        warmup_tasks: Option<Vec<TaskIds>>,
        topology_description_required: bool [1..; ignorable],
        endpoint_information_epoch: i32,
        partitions_by_user_endpoint: Option<Vec<EndpointToPartitions>>,
    }

    pub struct Status 0..=1, flexible 0 {
        status_code: i8,
        status_detail: StrBytes,
    }

    pub struct EndpointToPartitions 0..=1, flexible 0 {
        user_endpoint: Endpoint,
        active_partitions: Vec<TopicPartition>,
        standby_partitions: Vec<TopicPartition>,
    }

    pub struct TopicPartition 0..=1, flexible 0 {
        topic: StrBytes,
        partitions: Vec<i32>,
    }
}

schema! {
    /// Describes groups with their topology, members and tasks.
    pub struct StreamsGroupDescribeRequest 0..=1, flexible 0 {
        group_ids: Vec<StrBytes>,
        include_authorized_operations: bool,
        include_topology_description: bool [1..; ignorable],
    }

    pub struct StreamsGroupDescribeResponse 0..=1, flexible 0 {
        throttle_time_ms: i32,
        groups: Vec<DescribedGroup>,
    }

    pub struct DescribedGroup 0..=1, flexible 0 {
        error_code: i16,
        error_message: Option<StrBytes>,
        group_id: StrBytes,
        group_state: StrBytes,
        group_epoch: i32,
        assignment_epoch: i32,
        topology: Option<Topology>,
        members: Vec<Member>,
        authorized_operations: i32 = i32::MIN,
        topology_description: Option<TopologyDescription> [1..; ignorable],
        /// 0 if the description was not requested, 1 if the group has none.
        topology_description_status: i8 [1..; ignorable],
        assignor_name: Option<StrBytes> [1..; ignorable],
    }

    pub struct Topology 0..=1, flexible 0 {
        epoch: i32,
        subtopologies: Option<Vec<Subtopology>>,
    }

    pub struct Subtopology 0..=1, flexible 0 {
        subtopology_id: StrBytes,
        source_topics: Vec<StrBytes>,
        repartition_sink_topics: Vec<StrBytes>,
        state_changelog_topics: Vec<TopicInfo>,
        repartition_source_topics: Vec<TopicInfo>,
    }

    pub struct Member 0..=1, flexible 0 {
        member_id: StrBytes,
        member_epoch: i32,
        instance_id: Option<StrBytes>,
        rack_id: Option<StrBytes>,
        client_id: StrBytes,
        client_host: StrBytes,
        topology_epoch: i32,
        process_id: StrBytes,
        user_endpoint: Option<Endpoint>,
        client_tags: Vec<KeyValue>,
        task_offsets: Vec<TaskOffset>,
        task_end_offsets: Vec<TaskOffset>,
        assignment: Assignment,
        target_assignment: Assignment,
        is_classic: bool,
    }

    pub struct Assignment 0..=1, flexible 0 {
        active_tasks: Vec<TaskIds>,
        standby_tasks: Vec<TaskIds>,
        warmup_tasks: Vec<TaskIds>,
    }

    /// The application's graph, as a plugin of Apache Kafka keeps it (KIP-1274).
    pub struct TopologyDescription 1..=1, flexible 0 {
        subtopologies: Vec<TopologyDescriptionSubtopology>,
        global_stores: Vec<TopologyDescriptionGlobalStore>,
    }

    pub struct TopologyDescriptionSubtopology 1..=1, flexible 0 {
        subtopology_id: StrBytes,
        nodes: Vec<TopologyDescriptionNode>,
    }

    pub struct TopologyDescriptionNode 1..=1, flexible 0 {
        name: StrBytes,
        node_type: i8,
        source_topics: Vec<StrBytes>,
        sink_topic: Option<StrBytes>,
        stores: Vec<StrBytes>,
        successors: Vec<StrBytes>,
    }

    pub struct TopologyDescriptionGlobalStore 1..=1, flexible 0 {
        source: TopologyDescriptionNode,
        processor: TopologyDescriptionNode,
    }
}

schema! {
    /// A member describes the application's graph (KIP-1331).
    pub struct StreamsGroupTopologyDescriptionUpdateRequest 0..=0, flexible 0 {
        group_id: StrBytes,
        member_id: StrBytes,
        topology_epoch: i32,
        topology_description: TopologyDescription,
    }

    pub struct StreamsGroupTopologyDescriptionUpdateResponse 0..=0, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
    }
}

requests! {
    StreamsGroupHeartbeatRequest,
    StreamsGroupDescribeRequest,
    StreamsGroupTopologyDescriptionUpdateRequest,
}

responses! {
    StreamsGroupHeartbeatResponse,
    StreamsGroupDescribeResponse,
    StreamsGroupTopologyDescriptionUpdateResponse,
}
