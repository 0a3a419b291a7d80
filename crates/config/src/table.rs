//! Every configuration key: of brokers, topics, groups and client metrics, as Apache Kafka 4.4.0 has them.
//!
//! This is the one place where a key's type, default and range are written. It is used to read `server.properties`, to validate
//! CreateTopics and AlterConfigs, to serve DescribeConfigs, and to generate `docs/settings.md`. A row reads
//!
//! ```text
//! "name": Kind = default, valid values, update mode => "the broker's key that stands in for it";
//!     "one sentence for the person who looks it up";
//! ```
//!
//! A key of Kafka that has no meaning here is in the table too: it is accepted, checked and described. Setting it logs a warning
//! that says so, if it is one of the broker's and not the default of a topic's.

use crate::key::{
    Key,
    Kind::*,
    Update::{self, *},
    Valid::*,
};

/// Confluent writes the name of the Java class, and Redpanda leaves out its package.
const STRATEGIES: &[&str] = &[
    "TopicNameStrategy",
    "RecordNameStrategy",
    "TopicRecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicNameStrategy",
    "io.confluent.kafka.serializers.subject.RecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
];

/// These are set for one listener, by `listener.name.NAME.` before them.
pub(super) const PER_LISTENER: [&str; 10] = [
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

/// The keys that can be set for an open listener, besides stores of certificates.
pub(super) const CHANGEABLE: [&str; 3] =
    ["max.connection.creation.rate", "max.connections", "num.network.threads"];

macro_rules! keys {
    ($($name:literal: $kind:ident = $default:tt, $valid:expr $(, $update:ident)? $(=> $broker:literal)?;
        $documentation:literal;)*) => {
        &[$(Key {
            name: $name,
            kind: $kind,
            default: keys!(@default $default),
            valid: $valid,
            update: keys!(@update $($update)?),
            broker: keys!(@broker $($broker)?),
            documentation: $documentation,
        }),*]
    };
    (@default null) => { None };
    (@default $default:literal) => { Some($default) };
    // Topics and groups can be changed at any time, so their rows do not say so.
    (@update) => { Update::ClusterWide };
    (@update $update:ident) => { $update };
    (@broker) => { None };
    (@broker $broker:literal) => { Some($broker) };
}

/// The broker's keys. Some of them can be changed while it runs.
pub(super) static BROKER: &[Key] = keys! {
    "add.partitions.to.txn.retry.backoff.max.ms": Int = "100", AtLeast(0), ReadOnly;
        "How long the broker retries adding a partition to a transaction while the previous transaction completes.";
    "add.partitions.to.txn.retry.backoff.ms": Int = "20", AtLeast(1), ReadOnly;
        "The pause between attempts to add a partition to a transaction.";
    "advertised.listeners": List = null, NonEmptyList, ReadOnly;
        "Where clients and other brokers reach this node's listeners; the listeners themselves when not set.";
    "alter.config.policy.class.name": Class = null, Any, ReadOnly;
        "A Java class that may refuse changes of configuration. A node does not start if it is set.";
    "alter.log.dirs.replication.quota.window.num": Int = "11", AtLeast(1), ReadOnly;
        "Samples kept for the quota on moves between log directories.";
    "alter.log.dirs.replication.quota.window.size.seconds": Int = "1", AtLeast(1), ReadOnly;
        "The span of each sample of the quota on moves between log directories.";
    "authorizer.class.name": String = "", Any, ReadOnly;
        "With org.apache.kafka.metadata.authorizer.StandardAuthorizer, ACLs are enforced; empty allows everything.";
    "auto.create.topics.enable": Boolean = "true", Any, ReadOnly;
        "Whether a missing topic is created when a client requests its metadata.";
    "auto.leader.rebalance.enable": Boolean = "true", Any, ReadOnly;
        "Whether preferred replicas become leaders again automatically.";
    "background.threads": Int = "10", AtLeast(1), ClusterWide;
        "Threads for background work in Apache Kafka.";
    "broker.heartbeat.interval.ms": Int = "2000", Any, ReadOnly;
        "The time between a broker's heartbeats to the controller.";
    "broker.id": Int = "-1", Any, ReadOnly;
        "The older name of node.id.";
    "broker.rack": String = null, Any, ReadOnly;
        "The rack, or availability zone, this broker is in.";
    "broker.session.timeout.ms": Int = "9000", Any, ReadOnly;
        "A broker is fenced this long after its last heartbeat. If not set, it is fenced after about a second when other nodes confirm \
         that it is silent.";
    "client.quota.callback.class": Class = null, Any, ReadOnly;
        "A Java class that decides client quotas. A node does not start if it is set.";
    "compression.gzip.level": Int = "-1", BetweenOr(1, 9, -1), ClusterWide;
        "The level the broker compresses with when compression.type is gzip.";
    "compression.lz4.level": Int = "9", Between(1, 17), ClusterWide;
        "The level the broker compresses with when compression.type is lz4.";
    "compression.type": String = "producer", OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]), ClusterWide;
        "How batches are compressed on disk; producer keeps what the client sent.";
    "compression.zstd.level": Int = "3", Between(-131_072, 22), ClusterWide;
        "The level the broker compresses with when compression.type is zstd.";
    "config.providers": List = "", Any, ClusterWide;
        "Names of config providers, by which values refer to files and variables. Apache Kafka's three are built in. References are \
         resolved only at startup.";
    "connection.failed.authentication.delay.ms": Int = "100", AtLeast(0), ReadOnly;
        "How long a connection is held open after a failed authentication.";
    "connections.max.idle.ms": Long = "600000", Any, ReadOnly;
        "A connection is closed after the client was silent for this long.";
    "connections.max.reauth.ms": Long = "0", Any, ReadOnly;
        "How long a SASL session lasts before the client must authenticate again; 0 for ever.";
    "controlled.shutdown.enable": Boolean = "true", Any, ReadOnly;
        "Whether a broker hands over its leaderships before it stops.";
    "controller.listener.names": List = null, NonEmptyList, ReadOnly;
        "The listeners that controllers serve, by name.";
    "controller.quorum.append.linger.ms": Int = "25", AtLeast(0), ReadOnly;
        "How long the metadata leader collects writes before it flushes them.";
    "controller.quorum.auto.join.enable": Boolean = "false", Any, ReadOnly;
        "Whether a controller adds itself to the voters.";
    "controller.quorum.bootstrap.servers": List = "", Servers, ReadOnly;
        "Addresses at which a controller can be found.";
    "controller.quorum.election.backoff.max.ms": Int = "1000", AtLeast(0), ReadOnly;
        "The longest pause before the next election after a lost one.";
    "controller.quorum.election.timeout.ms": Int = "1000", AtLeast(0), ReadOnly;
        "How long a candidate waits for votes.";
    "controller.quorum.fetch.max.bytes": Int = "1048576", AtLeast(1), ReadOnly;
        "The most bytes one fetch of the metadata log returns.";
    "controller.quorum.fetch.snapshot.max.bytes": Int = "1048576", AtLeast(1), ReadOnly;
        "The most bytes one fetch of a metadata snapshot returns.";
    "controller.quorum.fetch.timeout.ms": Int = "2000", AtLeast(0), ReadOnly;
        "How long a voter waits for a silent leader before an election. If neither this nor broker.session.timeout.ms is set, voters \
         probe the leader and replace it sooner.";
    "controller.quorum.request.timeout.ms": Int = "2000", AtLeast(0), ReadOnly;
        "How long a controller waits for another's response.";
    "controller.quorum.retry.backoff.ms": Int = "20", AtLeast(0), ReadOnly;
        "The pause before a controller repeats a failed request.";
    "controller.quorum.voters": List = "", Voters, ReadOnly;
        "The controllers that vote, as id@host:port. If empty, the quorum is dynamic, or this node alone.";
    "controller.quota.window.num": Int = "11", AtLeast(1), ReadOnly;
        "Samples kept for the quota on changes of topics.";
    "controller.quota.window.size.seconds": Int = "1", AtLeast(1), ReadOnly;
        "The span of each sample of the quota on changes of topics.";
    "controller.socket.timeout.ms": Int = "30000", Any, ReadOnly;
        "How long the controller waits for a broker's response.";
    "cordoned.log.dirs": List = "", Any, PerBroker;
        "Log directories that take no new partitions; * for all.";
    "create.topic.policy.class.name": Class = null, Any, ReadOnly;
        "A Java class that may refuse new topics. A node does not start if it is set.";
    "default.replication.factor": Int = "1", Any, ReadOnly;
        "The replication factor of topics created without one. When not set it is three, or the number of brokers if there are fewer.";
    "delegation.token.expiry.check.interval.ms": Long = "3600000", AtLeast(1), ReadOnly;
        "How often expired delegation tokens are removed.";
    "delegation.token.expiry.time.ms": Long = "86400000", AtLeast(1), ReadOnly;
        "How long a delegation token lives unless it is renewed.";
    "delegation.token.max.lifetime.ms": Long = "604800000", AtLeast(1), ReadOnly;
        "The longest a delegation token can live, renewals included.";
    "delegation.token.secret.key": Password = null, Any, ReadOnly;
        "The secret that signs delegation tokens; without one they are off.";
    "delete.records.purgatory.purge.interval.requests": Int = "1", Any, ReadOnly;
        "Finished DeleteRecords requests kept before Apache Kafka's purgatory is purged.";
    "delete.topic.enable": Boolean = "true", Any, ReadOnly;
        "Whether topics can be deleted.";
    "early.start.listeners": List = null, Any, ReadOnly;
        "Listeners that open before the authorizer is ready.";
    "errors.deadletterqueue.auto.create.topics.enable": Boolean = "false", Any, ClusterWide;
        "Whether dead letter topics of share groups are created when first needed.";
    "errors.deadletterqueue.topic.name.prefix": String = "dlq.", Any, ClusterWide;
        "What the name of a dead letter topic must begin with.";
    "fetch.max.bytes": Int = "57671680", AtLeast(1024), ReadOnly;
        "The most bytes one fetch returns, whatever the client requests. The first batch is always returned whole.";
    "fetch.purgatory.purge.interval.requests": Int = "1000", Any, ReadOnly;
        "Finished fetches kept before Apache Kafka's purgatory is purged.";
    "follower.fetch.last.tiered.offset.enable": Boolean = "false", Any, ClusterWide;
        "Whether a new follower fetches only the records that are not yet in remote storage.";
    "group.consumer.assignment.interval.ms": Int = "1000", AtLeast(0), ClusterWide;
        "The least time between two assignments of a consumer group.";
    "group.consumer.assignors": List = "uniform,range", NonEmptyList, ReadOnly;
        "The assignors of consumer groups, of uniform and range; the first is the default.";
    "group.consumer.heartbeat.interval.ms": Int = "5000", AtLeast(1), ReadOnly;
        "How often members of a consumer group send heartbeats.";
    "group.consumer.max.assignment.interval.ms": Int = "15000", AtLeast(0), ReadOnly;
        "The largest assignment interval a consumer group may set.";
    "group.consumer.max.heartbeat.interval.ms": Int = "15000", AtLeast(1), ReadOnly;
        "The largest heartbeat interval a consumer group may set.";
    "group.consumer.max.session.timeout.ms": Int = "60000", AtLeast(1), ReadOnly;
        "The largest session timeout a consumer group may set.";
    "group.consumer.max.size": Int = "2147483647", AtLeast(1), ReadOnly;
        "The most members a consumer group can have.";
    "group.consumer.migration.policy": String = "bidirectional", OneOfAnyCase(&["DISABLED", "DOWNGRADE", "UPGRADE", "BIDIRECTIONAL"]), ReadOnly;
        "Whether classic groups may become consumer groups, and the other way round.";
    "group.consumer.min.assignment.interval.ms": Int = "0", AtLeast(0), ReadOnly;
        "The smallest assignment interval a consumer group may set.";
    "group.consumer.min.heartbeat.interval.ms": Int = "5000", AtLeast(1), ReadOnly;
        "The smallest heartbeat interval a consumer group may set.";
    "group.consumer.min.session.timeout.ms": Int = "45000", AtLeast(1), ReadOnly;
        "The smallest session timeout a consumer group may set.";
    "group.consumer.session.timeout.ms": Int = "45000", AtLeast(1), ReadOnly;
        "How long after its last heartbeat a member leaves a consumer group.";
    "group.coordinator.append.linger.ms": Int = "-1", AtLeast(-1), ReadOnly;
        "How long the group coordinator collects writes; -1 adapts to the load.";
    "group.coordinator.background.threads": Int = "2", AtLeast(1), ReadOnly;
        "Threads that match the regular expressions of consumers against topics.";
    "group.coordinator.cached.buffer.max.bytes": Int = "1048588", AtLeast(524_288), ClusterWide;
        "The largest write buffer the group coordinator keeps for reuse.";
    "group.coordinator.rebalance.protocols": List = "classic,consumer,streams", NonEmptyListOf(&["consumer", "classic", "share", "streams"]), ReadOnly;
        "Whether the consumer and streams protocols are served. The entries classic and share change nothing.";
    "group.coordinator.threads": Int = "4", AtLeast(1), ReadOnly;
        "Threads of Apache Kafka's group coordinator.";
    "group.initial.rebalance.delay.ms": Int = "3000", Any, ReadOnly;
        "How long an empty classic group waits for more members before its first rebalance. With 0 it still waits for members that have \
         requested a member id, 5 ms at a time.";
    "group.max.session.timeout.ms": Int = "1800000", Any, ReadOnly;
        "The largest session timeout a member of a classic group may request.";
    "group.max.size": Int = "2147483647", AtLeast(1), ReadOnly;
        "The most members a classic group can have.";
    "group.min.session.timeout.ms": Int = "6000", Any, ReadOnly;
        "The smallest session timeout a member of a classic group may request.";
    "group.share.assignment.interval.ms": Int = "1000", AtLeast(0), ClusterWide;
        "The least time between two assignments of a share group.";
    "group.share.assignors": List = "simple", NonEmptyList, ReadOnly;
        "The assignors of share groups.";
    "group.share.delivery.count.limit": Int = "5", Between(2, 10), ReadOnly;
        "How many times a record of a share group is delivered before it is archived.";
    "group.share.heartbeat.interval.ms": Int = "5000", AtLeast(1), ReadOnly;
        "How often members of a share group send heartbeats.";
    "group.share.max.assignment.interval.ms": Int = "15000", AtLeast(0), ReadOnly;
        "The largest assignment interval a share group may set.";
    "group.share.max.delivery.count.limit": Int = "10", Between(5, 25), ReadOnly;
        "The largest delivery limit a share group may set.";
    "group.share.max.heartbeat.interval.ms": Int = "15000", AtLeast(1), ReadOnly;
        "The largest heartbeat interval a share group may set.";
    "group.share.max.partition.max.record.locks": Int = "4000", Between(2000, 10_000), ReadOnly;
        "The largest limit of locked records per partition a share group may set.";
    "group.share.max.record.lock.duration.ms": Int = "60000", Between(30_000, 3_600_000), ReadOnly;
        "The longest record lock a share group may set.";
    "group.share.max.session.timeout.ms": Int = "60000", AtLeast(1), ReadOnly;
        "The largest session timeout a share group may set.";
    "group.share.max.share.sessions": Int = "2000", AtLeast(1), ReadOnly;
        "The most share sessions the broker keeps.";
    "group.share.max.size": Int = "200", Between(1, 1000), ReadOnly;
        "The most members a share group can have.";
    "group.share.min.assignment.interval.ms": Int = "0", AtLeast(0), ReadOnly;
        "The smallest assignment interval a share group may set.";
    "group.share.min.delivery.count.limit": Int = "2", Between(2, 5), ReadOnly;
        "The smallest delivery limit a share group may set.";
    "group.share.min.heartbeat.interval.ms": Int = "5000", AtLeast(1), ReadOnly;
        "The smallest heartbeat interval a share group may set.";
    "group.share.min.partition.max.record.locks": Int = "100", Between(100, 2000), ReadOnly;
        "The smallest limit of locked records per partition a share group may set.";
    "group.share.min.record.lock.duration.ms": Int = "15000", Between(1000, 30_000), ReadOnly;
        "The shortest record lock a share group may set.";
    "group.share.min.session.timeout.ms": Int = "45000", AtLeast(1), ReadOnly;
        "The smallest session timeout a share group may set.";
    "group.share.partition.max.record.locks": Int = "2000", Between(100, 10_000), ReadOnly;
        "The most records of a partition a share group has locked at a time.";
    "group.share.record.lock.duration.ms": Int = "30000", Between(1000, 3_600_000), ReadOnly;
        "How long a member of a share group holds a record it was given.";
    "group.share.session.timeout.ms": Int = "45000", AtLeast(1), ReadOnly;
        "How long after its last heartbeat a member leaves a share group.";
    "group.streams.assignment.interval.ms": Int = "1000", AtLeast(0), ClusterWide;
        "The least time between two assignments of a streams group.";
    "group.streams.assignors": List = "sticky", NonEmptyList, ReadOnly;
        "The names that streams.assignor.name may have. The assignor is always sticky.";
    "group.streams.heartbeat.interval.ms": Int = "5000", AtLeast(1), ReadOnly;
        "How often members of a streams group send heartbeats.";
    "group.streams.initial.rebalance.delay.ms": Int = "3000", AtLeast(0), ReadOnly;
        "How long an empty streams group waits for more members before its first assignment.";
    "group.streams.max.assignment.interval.ms": Int = "15000", AtLeast(0), ReadOnly;
        "The largest assignment interval a streams group may set.";
    "group.streams.max.heartbeat.interval.ms": Int = "15000", AtLeast(1), ReadOnly;
        "The largest heartbeat interval a streams group may set.";
    "group.streams.max.session.timeout.ms": Int = "60000", AtLeast(1), ReadOnly;
        "The largest session timeout a streams group may set.";
    "group.streams.max.size": Int = "2147483647", AtLeast(1), ReadOnly;
        "The most members a streams group can have.";
    "group.streams.max.standby.replicas": Int = "2", AtLeast(0), ReadOnly;
        "The most standby replicas a streams group may set.";
    "group.streams.min.assignment.interval.ms": Int = "0", AtLeast(0), ReadOnly;
        "The smallest assignment interval a streams group may set.";
    "group.streams.min.heartbeat.interval.ms": Int = "5000", AtLeast(1), ReadOnly;
        "The smallest heartbeat interval a streams group may set.";
    "group.streams.min.session.timeout.ms": Int = "45000", AtLeast(1), ReadOnly;
        "The smallest session timeout a streams group may set.";
    "group.streams.num.standby.replicas": Int = "0", AtLeast(0), ReadOnly;
        "The standby replicas of each task of a streams group.";
    "group.streams.rack.aware.assignment.tags": List = "", Any, ReadOnly;
        "Client tags that each member of a streams group must have. They do not influence where standbys go.";
    "group.streams.session.timeout.ms": Int = "45000", AtLeast(1), ReadOnly;
        "How long after its last heartbeat a member leaves a streams group.";
    "group.streams.topology.description.plugin.class": Class = null, Any, ReadOnly;
        "A Java class that describes topologies. sordini loads no Java classes.";
    "initial.broker.registration.timeout.ms": Int = "60000", Any, ReadOnly;
        "How long a new broker looks for its cluster, and how long any broker waits until its node.id is free.";
    "inter.broker.listener.name": String = null, Any, ReadOnly;
        "The listener brokers use among themselves.";
    "kafka.metrics.polling.interval.secs": Int = "10", AtLeast(1), ReadOnly;
        "How often Apache Kafka's metrics reporters are polled.";
    "kafka.metrics.reporters": List = "", Any, ReadOnly;
        "Java classes that report metrics. sordini loads no Java classes.";
    "leader.imbalance.check.interval.seconds": Long = "300", AtLeast(1), ReadOnly;
        "How often the controller looks for leaders that are not the preferred ones.";
    "listener.security.protocol.map": String = "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT", Any, PerBroker;
        "The security protocol of each listener, by the listener's name.";
    "listeners": List = "PLAINTEXT://:9092", NonEmptyList, PerBroker;
        "What this node listens on, as NAME://host:port; an empty host means every interface. A single node outside the \
         container image defaults to loopback.";
    "log.cleaner.backoff.ms": Long = "15000", AtLeast(0), ClusterWide;
        "How long the cleaner sleeps when nothing is to be compacted.";
    "log.cleaner.dedupe.buffer.size": Long = "134217728", Any, ClusterWide;
        "Memory for the keys of one compaction, over all threads.";
    "log.cleaner.delete.retention.ms": Long = "86400000", AtLeast(0), ClusterWide;
        "How long compaction keeps tombstones.";
    "log.cleaner.enable": Boolean = "true", Any, ReadOnly;
        "Whether the broker compacts logs. Without it, topics with cleanup.policy=compact only grow.";
    "log.cleaner.io.buffer.load.factor": Double = "0.9", Any, ClusterWide;
        "How full the table of keys in a compaction may get.";
    "log.cleaner.io.buffer.size": Int = "524288", AtLeast(0), ClusterWide;
        "Memory for reading and writing in a compaction, over all threads.";
    "log.cleaner.io.max.bytes.per.second": Double = "1.7976931348623157E308", Any, ClusterWide;
        "The most bytes a second that compaction reads and writes.";
    "log.cleaner.max.compaction.lag.ms": Long = "9223372036854775807", AtLeast(1), ClusterWide;
        "A record is compacted at the latest after this time.";
    "log.cleaner.min.cleanable.ratio": Double = "0.5", Between(0, 1), ClusterWide;
        "The share of a log that must be dirty before it is compacted.";
    "log.cleaner.min.compaction.lag.ms": Long = "0", AtLeast(0), ClusterWide;
        "A record is compacted at the earliest after this time.";
    "log.cleaner.threads": Int = "1", AtLeast(0), ClusterWide;
        "Threads that compact logs.";
    "log.cleanup.policy": List = "delete", ListOf(&["compact", "delete"]), ClusterWide;
        "What happens to old segments: delete, compact, both, or neither.";
    "log.dir": List = "/tmp/kafka-logs", NonEmptyList, ReadOnly;
        "The older name of log.dirs.";
    "log.dir.failure.timeout.ms": Long = "30000", AtLeast(1), ReadOnly;
        "How long a broker tries to report a failed directory to the controller before it stops.";
    "log.dirs": List = null, NonEmptyList, ReadOnly;
        "The directories that hold the partitions. When not set, a node whose data is in /tmp/kafka-logs goes on there.";
    "log.flush.interval.messages": Long = "9223372036854775807", AtLeast(1), ClusterWide;
        "Records appended to a partition before they are forced to disk; 1 forces every append.";
    "log.flush.interval.ms": Long = null, Any, ClusterWide;
        "The longest time until a record is forced to disk; log.flush.scheduler.interval.ms when not set.";
    "log.flush.offset.checkpoint.interval.ms": Int = "60000", AtLeast(0), ReadOnly;
        "How often the recovery points of all logs are written to disk.";
    "log.flush.scheduler.interval.ms": Long = "9223372036854775807", Any, ReadOnly;
        "The value of log.flush.interval.ms when that is not set.";
    "log.flush.start.offset.checkpoint.interval.ms": Int = "60000", AtLeast(0), ReadOnly;
        "How often the start offsets of all logs are written to disk.";
    "log.index.interval.bytes": Int = "4096", AtLeast(0), ClusterWide;
        "Bytes of log between two entries of the offset index.";
    "log.index.size.max.bytes": Int = "10485760", AtLeast(4), ClusterWide;
        "The largest an index grows before its segment is rolled.";
    "log.local.retention.bytes": Long = "-2", AtLeast(-2), ClusterWide;
        "Bytes a partition of a tiered topic keeps on local disk; -2 follows log.retention.bytes.";
    "log.local.retention.ms": Long = "-2", AtLeast(-2), ClusterWide;
        "How long a tiered topic keeps segments on local disk; -2 follows log.retention.ms.";
    "log.message.timestamp.after.max.ms": Long = "3600000", AtLeast(0), ClusterWide;
        "How far in the future a record's own timestamp may be.";
    "log.message.timestamp.before.max.ms": Long = "9223372036854775807", AtLeast(0), ClusterWide;
        "How far in the past a record's own timestamp may be.";
    "log.message.timestamp.type": String = "CreateTime", OneOf(&["CreateTime", "LogAppendTime"]), ClusterWide;
        "Whether records keep the producer's timestamp or get the broker's.";
    "log.preallocate": Boolean = "false", Any, ClusterWide;
        "Whether a new segment's file is allocated at its full size.";
    "log.remote.copy.lag.bytes": Long = "-1", AtLeast(-1), ClusterWide;
        "A segment is copied to remote storage when this many bytes follow it; 0 is at once, -1 is the local retention.";
    "log.remote.copy.lag.ms": Long = "0", AtLeast(-1), ClusterWide;
        "A segment is copied to remote storage when it is this old; 0 is at once, -1 is the local retention.";
    "log.retention.bytes": Long = "-1", Any, ClusterWide;
        "Bytes a partition keeps before its oldest segments are deleted; -1 sets no limit.";
    "log.retention.check.interval.ms": Long = "300000", AtLeast(1), ReadOnly;
        "How often the broker looks for segments to delete.";
    "log.retention.hours": Int = "168", Any, ReadOnly;
        "Hours a segment is kept, unless log.retention.minutes or log.retention.ms is set.";
    "log.retention.minutes": Int = null, Any, ReadOnly;
        "Minutes a segment is kept, unless log.retention.ms is set.";
    "log.retention.ms": Long = null, Any, ClusterWide;
        "Milliseconds a segment is kept; -1 keeps it for ever. When not set, log.retention.minutes or log.retention.hours applies.";
    "log.roll.hours": Int = "168", AtLeast(1), ReadOnly;
        "Hours until a new segment is rolled, unless log.roll.ms is set.";
    "log.roll.jitter.hours": Int = "0", AtLeast(0), ReadOnly;
        "The largest random time by which log.roll.hours is shortened.";
    "log.roll.jitter.ms": Long = null, Any, ClusterWide;
        "The largest random time by which log.roll.ms is shortened; log.roll.jitter.hours when not set.";
    "log.roll.ms": Long = null, Any, ClusterWide;
        "Milliseconds until a new segment is rolled; log.roll.hours when not set.";
    "log.segment.bytes": Int = "1073741824", AtLeast(1_048_576), ClusterWide;
        "The size at which a new segment is rolled.";
    "log.segment.delete.delay.ms": Long = "60000", AtLeast(0), ClusterWide;
        "How long a deleted segment's file is still kept.";
    "max.connection.creation.rate": Int = "2147483647", AtLeast(0), ClusterWide;
        "The most new connections a second.";
    "max.connections": Int = "2147483647", AtLeast(0), ClusterWide;
        "The most connections open at a time. The limit of open files bounds them too.";
    "max.connections.per.ip": Int = "2147483647", AtLeast(0), ClusterWide;
        "The most connections open at a time from one address.";
    "max.connections.per.ip.overrides": String = "", Any, ClusterWide;
        "Other limits for some addresses, as host:number,...";
    "max.decompressed.message.bytes": Int = "2147483639", Between(1, 2_147_483_639), ClusterWide;
        "The largest size of a record in a compressed batch, after decompression.";
    "max.incremental.fetch.session.cache.slots": Int = "1000", AtLeast(0), ReadOnly;
        "The most incremental fetch sessions kept.";
    "max.request.partition.size.limit": Int = "2000", AtLeast(1), ReadOnly;
        "The most partitions one DescribeTopicPartitions response holds.";
    "message.max.bytes": Int = "1048588", AtLeast(0), ClusterWide;
        "The largest batch, as compressed by the producer.";
    "metadata.log.dir": String = null, Any, ReadOnly;
        "The directory of the metadata log; the first of log.dirs when not set.";
    "metadata.log.max.record.bytes.between.snapshots": Long = "20971520", AtLeast(1), ReadOnly;
        "Bytes of new metadata after which a snapshot is written.";
    "metadata.log.max.snapshot.interval.ms": Long = "3600000", AtLeast(0), ReadOnly;
        "Time after which a snapshot of the metadata is written.";
    "metadata.log.segment.bytes": Int = "1073741824", AtLeast(8_388_608), ReadOnly;
        "The size of a segment of the metadata log.";
    "metadata.log.segment.ms": Long = "604800000", Any, ReadOnly;
        "The age at which a segment of the metadata log is closed.";
    "metadata.max.idle.interval.ms": Int = "500", AtLeast(0), ReadOnly;
        "How often an idle metadata leader writes an empty record.";
    "metadata.max.retention.bytes": Long = "104857600", Any, ReadOnly;
        "Bytes of metadata log and snapshots kept.";
    "metadata.max.retention.ms": Long = "604800000", Any, ReadOnly;
        "How long metadata log and snapshots are kept.";
    "metric.reporters": List = "org.apache.kafka.common.metrics.JmxReporter", Any, ClusterWide;
        "Java classes that report metrics. sordini loads no Java classes.";
    "metrics.num.samples": Int = "2", AtLeast(1), ReadOnly;
        "Samples kept for a metric in Apache Kafka.";
    "metrics.recording.level": String = "INFO", Any, ReadOnly;
        "The level of detail of metrics in Apache Kafka.";
    "metrics.sample.window.ms": Long = "30000", AtLeast(1), ReadOnly;
        "The span of each sample of a metric in Apache Kafka.";
    "min.insync.replicas": Int = "1", AtLeast(1), ClusterWide;
        "The smallest ISR with which a partition accepts writes with acks=all. When not set it is two for a partition with three or \
         more replicas, and otherwise one.";
    "node.id": Int = null, AtLeast(0), ReadOnly;
        "The id of this node. No other node may have it.";
    "num.io.threads": Int = "8", AtLeast(1), ClusterWide;
        "Threads that serve requests in Apache Kafka. Here sordini.worker.cpus limits them.";
    "num.network.threads": Int = "3", AtLeast(1), ClusterWide;
        "Threads that read and write sockets in Apache Kafka. Here sordini.worker.cpus limits them.";
    "num.partitions": Int = "1", AtLeast(1), ReadOnly;
        "The number of partitions of topics that are created without one.";
    "num.recovery.threads.per.data.dir": Int = "2", AtLeast(1), ClusterWide;
        "Logs of one directory that are recovered at the same time.";
    "num.replica.alter.log.dirs.threads": Int = null, Any, ReadOnly;
        "Threads that move replicas between log directories.";
    "num.replica.fetchers": Int = "1", AtLeast(1), ClusterWide;
        "Connections to each other broker that replicas are fetched over.";
    "offset.metadata.max.bytes": Int = "4096", Any, ReadOnly;
        "The most bytes of metadata that a client may store with a committed offset.";
    "offsets.commit.timeout.ms": Int = "5000", AtLeast(1), ReadOnly;
        "How long a commit of offsets waits for its replicas.";
    "offsets.load.buffer.size": Int = "5242880", AtLeast(1), ReadOnly;
        "Bytes read at a time when committed offsets are loaded.";
    "offsets.retention.check.interval.ms": Long = "600000", AtLeast(1), ReadOnly;
        "How often expired offsets are removed.";
    "offsets.retention.minutes": Int = "10080", AtLeast(1), ReadOnly;
        "How long an empty group's offsets are kept. When not set, an offset stays beyond seven days \
         while its next record exists.";
    "offsets.topic.compression.codec": Int = "0", Any, ReadOnly;
        "The codec of the offsets topic: 0 is none, 1 gzip, 2 snappy, 3 lz4, 4 zstd.";
    "offsets.topic.num.partitions": Int = "50", AtLeast(1), ReadOnly;
        "The partitions of the offsets topic.";
    "offsets.topic.replication.factor": Short = "3", AtLeast(1), ReadOnly;
        "The replication factor of the offsets topic.";
    "offsets.topic.segment.bytes": Int = "104857600", AtLeast(1), ReadOnly;
        "The segment size of the offsets topic.";
    "principal.builder.class": Class = "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder", Any, PerBroker;
        "A Java class that names principals. A node does not start with another class than the default.";
    "process.roles": List = null, NonEmptyListOf(&["broker", "controller"]), ReadOnly;
        "What this node is: broker, controller, or both.";
    "producer.id.expiration.ms": Int = "86400000", AtLeast(1), ClusterWide;
        "How long an idle producer's sequence numbers are remembered.";
    "producer.purgatory.purge.interval.requests": Int = "1000", Any, ReadOnly;
        "Finished produce requests kept before Apache Kafka's purgatory is purged.";
    "queued.max.request.bytes": Long = "-1", Any, ReadOnly;
        "The memory for requests, decoded size included. With -1 it is a quarter of the process's limit, and at most 1 GiB.";
    "queued.max.requests": Int = "500", AtLeast(1), ReadOnly;
        "The most requests waiting in Apache Kafka.";
    "quota.window.num": Int = "11", AtLeast(1), ReadOnly;
        "Samples kept for client quotas.";
    "quota.window.size.seconds": Int = "1", AtLeast(1), ReadOnly;
        "The span of each sample of client quotas.";
    "remote.fetch.max.wait.ms": Int = "500", AtLeast(1), ClusterWide;
        "How long a fetch waits for remote storage.";
    "remote.list.offsets.request.timeout.ms": Long = "30000", AtLeast(1), ClusterWide;
        "How long a look-up of offsets waits for remote storage.";
    "remote.log.index.file.cache.total.size.bytes": Long = "1073741824", AtLeast(1), ClusterWide;
        "Disk for indexes fetched from remote storage.";
    "remote.log.manager.copier.thread.pool.size": Int = "10", AtLeast(1), ClusterWide;
        "How many partitions copy segments to remote storage at once.";
    "remote.log.manager.copy.max.bytes.per.second": Long = "9223372036854775807", AtLeast(1), ClusterWide;
        "Bytes a second that may be copied to remote storage.";
    "remote.log.manager.copy.quota.window.num": Int = "11", AtLeast(1), ReadOnly;
        "Samples kept for the quota on copies to remote storage.";
    "remote.log.manager.copy.quota.window.size.seconds": Int = "1", AtLeast(1), ReadOnly;
        "The span of each sample of the quota on copies to remote storage.";
    "remote.log.manager.expiration.thread.pool.size": Int = "10", AtLeast(1), ClusterWide;
        "How many partitions delete remote segments at once.";
    "remote.log.manager.fetch.max.bytes.per.second": Long = "9223372036854775807", AtLeast(1), ClusterWide;
        "Bytes a second that may be fetched from remote storage.";
    "remote.log.manager.fetch.quota.window.num": Int = "11", AtLeast(1), ReadOnly;
        "Samples kept for the quota on fetches from remote storage.";
    "remote.log.manager.fetch.quota.window.size.seconds": Int = "1", AtLeast(1), ReadOnly;
        "The span of each sample of the quota on fetches from remote storage.";
    "remote.log.manager.follower.thread.pool.size": Int = "2", AtLeast(1), ClusterWide;
        "How many followers read their state from remote storage at once.";
    "remote.log.manager.task.interval.ms": Long = "30000", AtLeast(1), ReadOnly;
        "How often a leader copies segments to remote storage, and deletes expired ones there.";
    "remote.log.manager.thread.pool.size": Int = "2", AtLeast(1), ReadOnly;
        "The older name of remote.log.manager.follower.thread.pool.size.";
    "remote.log.metadata.custom.metadata.max.bytes": Int = "128", AtLeast(0), ReadOnly;
        "The most metadata a remote storage plugin may add to a segment.";
    "remote.log.metadata.manager.class.name": String = "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager", NonEmpty, ReadOnly;
        "The class that keeps remote metadata. The default is built in, and no other is accepted.";
    "remote.log.metadata.manager.class.path": String = null, Any, ReadOnly;
        "The class path of the class for remote metadata.";
    "remote.log.metadata.manager.impl.prefix": String = "rlmm.config.", NonEmpty, ReadOnly;
        "The prefix of the keys for the remote metadata topic.";
    "remote.log.metadata.manager.listener.name": String = null, NonEmpty, ReadOnly;
        "The listener that the class for remote metadata connects to.";
    "remote.log.reader.max.pending.tasks": Int = "100", AtLeast(1), ReadOnly;
        "The most reads waiting for remote storage.";
    "remote.log.reader.threads": Int = "10", AtLeast(1), ClusterWide;
        "How many reads of remote storage run at once.";
    "remote.log.storage.manager.class.name": String = null, NonEmpty, ReadOnly;
        "The class that is the remote storage. Aiven's is built in, and no other is accepted.";
    "remote.log.storage.manager.class.path": String = null, Any, ReadOnly;
        "The class path of the class for remote storage.";
    "remote.log.storage.manager.impl.prefix": String = "rsm.config.", NonEmpty, ReadOnly;
        "The prefix of the keys for the bucket.";
    "remote.log.storage.system.enable": Boolean = "false", Any, ReadOnly;
        "Whether tiered storage is on.";
    "replica.fetch.backoff.ms": Int = "1000", AtLeast(0), ReadOnly;
        "The longest pause after a failed fetch from a leader.";
    "replica.fetch.max.bytes": Int = "1048576", AtLeast(0), ReadOnly;
        "The most bytes one fetch from a leader returns for a partition.";
    "replica.fetch.min.bytes": Int = "1", Any, ReadOnly;
        "The bytes that a fetch from a leader waits for.";
    "replica.fetch.response.max.bytes": Int = "10485760", AtLeast(0), ReadOnly;
        "The most bytes one fetch from a leader returns in all.";
    "replica.fetch.wait.max.ms": Int = "500", Any, ReadOnly;
        "The longest a fetch from a leader waits.";
    "replica.high.watermark.checkpoint.interval.ms": Long = "5000", Any, ReadOnly;
        "How often high watermarks are written to disk.";
    "replica.lag.time.max.ms": Long = "30000", Any, ReadOnly;
        "A follower that has not caught up for this long leaves the ISR.";
    "replica.selector.class": String = null, Any, ReadOnly;
        "With org.apache.kafka.common.replica.RackAwareReplicaSelector, consumers read from a replica in their own rack. Other \
         classes have no effect.";
    "replica.socket.receive.buffer.bytes": Int = "65536", Any, ReadOnly;
        "The socket's receive buffer for fetches from leaders.";
    "replica.socket.timeout.ms": Int = "30000", Any, ReadOnly;
        "How long a fetch from a leader waits for a response.";
    "replication.quota.window.num": Int = "11", AtLeast(1), ReadOnly;
        "Samples kept for replication quotas.";
    "replication.quota.window.size.seconds": Int = "1", AtLeast(1), ReadOnly;
        "The span of each sample of replication quotas.";
    "request.timeout.ms": Int = "30000", Any, ReadOnly;
        "How long a request between nodes waits for a response.";
    "sasl.client.callback.handler.class": Class = null, Any, ReadOnly;
        "A Java class for SASL clients. sordini loads no Java classes.";
    "sasl.enabled.mechanisms": List = "GSSAPI", Any, PerBroker;
        "The SASL mechanisms that are offered.";
    "sasl.jaas.config": Password = null, Any, PerBroker;
        "A mechanism's accounts and this node's credentials, as JAAS text. It counts only with the prefix listener.name.NAME.MECHANISM.";
    "sasl.kerberos.kinit.cmd": String = "/usr/bin/kinit", Any, PerBroker;
        "The path of kinit.";
    "sasl.kerberos.min.time.before.relogin": Long = "60000", Any, PerBroker;
        "The least time between two Kerberos authentications.";
    "sasl.kerberos.principal.to.local.rules": List = "DEFAULT", Any, PerBroker;
        "Rules that make user names of Kerberos principals.";
    "sasl.kerberos.service.name": String = null, Any, PerBroker;
        "The service name in the brokers' Kerberos principals.";
    "sasl.kerberos.ticket.renew.jitter": Double = "0.05", Any, PerBroker;
        "The random part of the time until a Kerberos ticket is renewed.";
    "sasl.kerberos.ticket.renew.window.factor": Double = "0.8", Any, PerBroker;
        "The share of a Kerberos ticket's life after which it is renewed.";
    "sasl.login.callback.handler.class": Class = null, Any, ReadOnly;
        "For OAUTHBEARER, only Apache Kafka's OAuthBearerLoginCallbackHandler is accepted.";
    "sasl.login.class": Class = null, Any, ReadOnly;
        "A Java class for SASL authentication. sordini loads no Java classes.";
    "sasl.login.connect.timeout.ms": Int = null, Any, ReadOnly;
        "How long authentication waits for its connection.";
    "sasl.login.read.timeout.ms": Int = null, Any, ReadOnly;
        "How long authentication waits for a response.";
    "sasl.login.refresh.buffer.seconds": Short = "300", Any, PerBroker;
        "How long before their expiry credentials are refreshed.";
    "sasl.login.refresh.min.period.seconds": Short = "60", Any, PerBroker;
        "The least time between two refreshes of credentials.";
    "sasl.login.refresh.window.factor": Double = "0.8", Any, PerBroker;
        "The share of the lifetime of credentials after which they are refreshed.";
    "sasl.login.refresh.window.jitter": Double = "0.05", Any, PerBroker;
        "The random part of the time until credentials are refreshed.";
    "sasl.login.retry.backoff.max.ms": Long = "10000", Any, ReadOnly;
        "The longest pause between attempts to authenticate.";
    "sasl.login.retry.backoff.ms": Long = "100", Any, ReadOnly;
        "The first pause between attempts to authenticate.";
    "sasl.mechanism.controller.protocol": String = "GSSAPI", Any, ReadOnly;
        "The SASL mechanism used towards controllers.";
    "sasl.mechanism.inter.broker.protocol": String = "GSSAPI", Any, PerBroker;
        "The SASL mechanism used between brokers.";
    "sasl.oauthbearer.allow.unverified.audience": Boolean = "false", Any, ReadOnly;
        "Whether a token's audience may go unchecked.";
    "sasl.oauthbearer.allow.unverified.issuer": Boolean = "false", Any, ReadOnly;
        "Whether a token's issuer may go unchecked.";
    "sasl.oauthbearer.assertion.algorithm": String = "RS256", OneOfAnyCase(&["ES256", "RS256"]), ReadOnly;
        "The algorithm that signs assertions.";
    "sasl.oauthbearer.assertion.claim.aud": String = null, Any, ReadOnly;
        "The audience of assertions.";
    "sasl.oauthbearer.assertion.claim.exp.seconds": Int = "300", Between(0, 86_400), ReadOnly;
        "How long assertions are valid.";
    "sasl.oauthbearer.assertion.claim.iss": String = null, Any, ReadOnly;
        "Assertions are not supported: a node that must fetch a token does not start if this is set.";
    "sasl.oauthbearer.assertion.claim.jti.include": Boolean = "false", Any, ReadOnly;
        "Whether assertions carry an id of their own.";
    "sasl.oauthbearer.assertion.claim.nbf.seconds": Int = "60", Between(0, 3600), ReadOnly;
        "How long before now assertions become valid.";
    "sasl.oauthbearer.assertion.claim.sub": String = null, Any, ReadOnly;
        "The subject of assertions.";
    "sasl.oauthbearer.assertion.file": String = null, Any, ReadOnly;
        "Assertions are not supported: a node that must fetch a token does not start if this is set.";
    "sasl.oauthbearer.assertion.private.key.file": String = null, Any, ReadOnly;
        "The key that signs assertions.";
    "sasl.oauthbearer.assertion.private.key.passphrase": Password = null, Any, ReadOnly;
        "The passphrase of the key that signs assertions.";
    "sasl.oauthbearer.assertion.template.file": String = null, Any, ReadOnly;
        "A file with further claims for assertions.";
    "sasl.oauthbearer.client.credentials.client.id": String = null, Any, ReadOnly;
        "The client id for the OAuth identity provider.";
    "sasl.oauthbearer.client.credentials.client.secret": Password = null, Any, ReadOnly;
        "The client secret for the OAuth identity provider.";
    "sasl.oauthbearer.clock.skew.seconds": Int = "30", Any, ReadOnly;
        "How far the identity provider's clock may differ.";
    "sasl.oauthbearer.expected.audience": List = "", Any, ReadOnly;
        "The audiences a token may be for.";
    "sasl.oauthbearer.expected.issuer": String = null, Any, ReadOnly;
        "The issuer a token must come from.";
    "sasl.oauthbearer.jwks.endpoint.refresh.ms": Long = "3600000", Any, ReadOnly;
        "How often the issuer's keys (JWKS) are fetched again.";
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms": Long = "10000", Any, ReadOnly;
        "The longest pause between attempts to fetch the issuer's keys.";
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms": Long = "100", Any, ReadOnly;
        "The first pause between attempts to fetch the issuer's keys.";
    "sasl.oauthbearer.jwks.endpoint.url": String = null, Any, ReadOnly;
        "Where the issuer's keys (JWKS) are fetched from.";
    "sasl.oauthbearer.jwt.retriever.class": Class = "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever", Any, ReadOnly;
        "Only Apache Kafka's default, and its classes for client credentials and for files, are accepted.";
    "sasl.oauthbearer.jwt.validator.class": Class = "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator", Any, ReadOnly;
        "Only Apache Kafka's default and its BrokerJwtValidator are accepted.";
    "sasl.oauthbearer.scope": String = null, Any, ReadOnly;
        "The scope that this node requests for its token.";
    "sasl.oauthbearer.scope.claim.name": String = "scope", Any, ReadOnly;
        "The claim that holds the scope.";
    "sasl.oauthbearer.sub.claim.name": String = "sub", Any, ReadOnly;
        "The claim that holds the subject.";
    "sasl.oauthbearer.token.endpoint.url": String = null, Any, ReadOnly;
        "Where this node fetches its token for other nodes.";
    "sasl.server.callback.handler.class": Class = null, Any, ReadOnly;
        "Only Apache Kafka's classes for PLAIN and OAUTHBEARER are accepted. It counts only with the prefix \
         listener.name.NAME.MECHANISM.";
    "sasl.server.max.receive.size": Int = "524288", Any, ReadOnly;
        "The largest message of a SASL exchange.";
    "security.inter.broker.protocol": String = "PLAINTEXT", OneOf(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]), ReadOnly;
        "The security protocol between brokers, when inter.broker.listener.name is not set.";
    "security.providers": String = null, Any, ReadOnly;
        "Java security providers. sordini loads no Java classes.";
    "share.coordinator.append.linger.ms": Int = "-1", AtLeast(-1), ReadOnly;
        "How long the share coordinator collects writes; -1 adapts to the load.";
    "share.coordinator.cached.buffer.max.bytes": Int = "1048588", AtLeast(524_288), ClusterWide;
        "The largest write buffer the share coordinator keeps for reuse.";
    "share.coordinator.load.buffer.size": Int = "5242880", AtLeast(1), ReadOnly;
        "Bytes read at a time when share state is loaded.";
    "share.coordinator.snapshot.update.records.per.snapshot": Int = "500", Between(0, 500), ReadOnly;
        "Updates written between two snapshots of share state.";
    "share.coordinator.state.topic.compression.codec": Int = "0", Any, ReadOnly;
        "The codec of the share state topic.";
    "share.coordinator.state.topic.min.isr": Short = "2", AtLeast(1), ReadOnly;
        "The in-sync replicas the share state topic needs.";
    "share.coordinator.state.topic.num.partitions": Int = "50", AtLeast(1), ReadOnly;
        "The partitions of the share state topic.";
    "share.coordinator.state.topic.replication.factor": Short = "3", AtLeast(1), ReadOnly;
        "The replication factor of the share state topic.";
    "share.coordinator.state.topic.segment.bytes": Int = "104857600", AtLeast(1), ReadOnly;
        "The segment size of the share state topic.";
    "share.coordinator.threads": Int = "1", AtLeast(1), ReadOnly;
        "Threads of Apache Kafka's share coordinator.";
    "share.coordinator.write.timeout.ms": Int = "5000", AtLeast(1), ReadOnly;
        "How long a write of share state waits for its replicas.";
    "share.fetch.purgatory.purge.interval.requests": Int = "1000", Any, ReadOnly;
        "Finished share fetches kept before Apache Kafka's purgatory is purged.";
    "socket.connection.setup.timeout.max.ms": Long = "30000", Any, ReadOnly;
        "The longest a connection to another node may take to set up.";
    "socket.connection.setup.timeout.ms": Long = "10000", Any, ReadOnly;
        "How long the first attempt to connect to another node may take.";
    "socket.listen.backlog.size": Int = "50", AtLeast(1), ReadOnly;
        "Connections that may wait to be accepted.";
    "socket.receive.buffer.bytes": Int = "102400", Any, ReadOnly;
        "The receive buffer of a socket, except on a controller listener; -1 leaves it to the system.";
    "socket.request.max.bytes": Int = "104857600", AtLeast(1), ReadOnly;
        "The largest request; a larger one closes its connection.";
    "socket.send.buffer.bytes": Int = "102400", Any, ReadOnly;
        "The send buffer of a client's socket; -1 leaves it to the system.";
    "ssl.allow.dn.changes": Boolean = "false", Any, ReadOnly;
        "Whether a new certificate may have another distinguished name.";
    "ssl.allow.san.changes": Boolean = "false", Any, ReadOnly;
        "Whether a new certificate may have other alternative names.";
    "ssl.cipher.suites": List = "", Any, PerBroker;
        "The cipher suites that are offered; empty for all that are supported.";
    "ssl.client.auth": String = "none", OneOf(&["required", "requested", "none"]), PerBroker;
        "Whether clients must present a certificate. A listener with SASL_SSL needs the key with its own prefix.";
    "ssl.enabled.protocols": List = "TLSv1.2,TLSv1.3", Any, PerBroker;
        "The TLS versions that are offered.";
    "ssl.endpoint.identification.algorithm": String = "https", Any, PerBroker;
        "With https, another node's host name is checked against its certificate; empty turns that off.";
    "ssl.engine.factory.class": Class = null, Any, PerBroker;
        "A Java class that makes TLS engines. sordini loads no Java classes.";
    "ssl.key.password": Password = null, Any, PerBroker;
        "The password of the private key.";
    "ssl.keymanager.algorithm": String = "SunX509", Any, PerBroker;
        "Java's algorithm for key managers.";
    "ssl.keystore.certificate.chain": Password = null, Any, PerBroker;
        "The certificate chain, as PEM.";
    "ssl.keystore.key": Password = null, Any, PerBroker;
        "The private key, as PEM.";
    "ssl.keystore.location": String = null, Any, PerBroker;
        "The file with the certificate and its key.";
    "ssl.keystore.password": Password = null, Any, PerBroker;
        "The password of the file with the certificate and its key.";
    "ssl.keystore.type": String = "JKS", Any, PerBroker;
        "The format of the key store. It need not fit: the format is detected from the file.";
    "ssl.principal.mapping.rules": String = "DEFAULT", Any, ReadOnly;
        "Rules that make user names of distinguished names.";
    "ssl.protocol": String = "TLSv1.3", Any, PerBroker;
        "The TLS version to prefer.";
    "ssl.provider": String = null, Any, PerBroker;
        "Java's security provider for TLS.";
    "ssl.secure.random.implementation": String = null, Any, PerBroker;
        "Java's source of random numbers for TLS.";
    "ssl.trustmanager.algorithm": String = "PKIX", Any, PerBroker;
        "Java's algorithm for trust managers.";
    "ssl.truststore.certificates": Password = null, Any, PerBroker;
        "The trusted certificates, as PEM.";
    "ssl.truststore.location": String = null, Any, PerBroker;
        "The file with the trusted certificates.";
    "ssl.truststore.password": Password = null, Any, PerBroker;
        "The password of the file with the trusted certificates.";
    "ssl.truststore.type": String = "JKS", Any, PerBroker;
        "The format of the trust store. It need not fit: the format is detected from the file.";
    "telemetry.max.bytes": Int = "1048576", AtLeast(1), ReadOnly;
        "The largest push of client metrics.";
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": Int = "10000", AtLeast(1), ReadOnly;
        "How often timed-out transactions are aborted.";
    "transaction.max.timeout.ms": Int = "900000", AtLeast(1), ReadOnly;
        "The longest transaction timeout a producer may request.";
    "transaction.partition.verification.enable": Boolean = "true", Any, ClusterWide;
        "Whether the leader verifies with the coordinator that a partition is part of a transaction.";
    "transaction.remove.expired.transaction.cleanup.interval.ms": Int = "3600000", AtLeast(1), ReadOnly;
        "How often expired transactional ids are removed.";
    "transaction.state.log.load.buffer.size": Int = "5242880", AtLeast(1), ReadOnly;
        "Bytes read at a time when transaction state is loaded.";
    "transaction.state.log.min.isr": Int = "2", AtLeast(1), ReadOnly;
        "The in-sync replicas the transaction topic needs.";
    "transaction.state.log.num.partitions": Int = "50", AtLeast(1), ReadOnly;
        "The partitions of the transaction topic.";
    "transaction.state.log.replication.factor": Short = "3", AtLeast(1), ReadOnly;
        "The replication factor of the transaction topic.";
    "transaction.state.log.segment.bytes": Int = "104857600", AtLeast(1), ReadOnly;
        "The segment size of the transaction topic.";
    "transaction.two.phase.commit.enable": Boolean = "false", Any, ReadOnly;
        "Whether producers may take part in two-phase commits.";
    "transactional.id.expiration.ms": Int = "604800000", AtLeast(1), ReadOnly;
        "How long an idle transactional id is remembered.";
    "unclean.leader.election.enable": Boolean = "false", Any, ClusterWide;
        "Whether a replica that is not in sync may become the leader if no other can. Records can be lost.";
};

/// Keys that Apache Kafka accepts and does not document. DescribeConfigs shows them only where they are set.
pub(super) static INTERNAL: &[Key] = keys! {
    "controller.performance.always.log.threshold.ms": Long = "2000", AtLeast(0), ReadOnly;
        "Events of Apache Kafka's controller that take longer are logged.";
    "controller.performance.sample.period.ms": Long = "60000", AtLeast(100), ReadOnly;
        "How often Apache Kafka's controller logs its slowest event.";
    "group.consumer.assignor.offload.enable": Boolean = "true", Any, ClusterWide;
        "Whether Apache Kafka computes assignments of consumer groups on a background thread.";
    "group.consumer.regex.refresh.interval.ms": Int = "600000", AtLeast(10_000), ReadOnly;
        "How often Apache Kafka resolves members' regular expressions again.";
    "group.share.assignor.offload.enable": Boolean = "true", Any, ClusterWide;
        "Whether Apache Kafka computes assignments of share groups on a background thread.";
    "group.share.dlq.manager.class.name": String = "org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager", Any, ReadOnly;
        "A Java class that writes to dead letter queues. sordini loads no Java classes.";
    "group.share.initialize.retry.interval.ms": Int = "30000", AtLeast(1), ReadOnly;
        "How long a group waits for the share coordinator to initialize partitions, and at least offsets.commit.timeout.ms.";
    "group.share.persister.class.name": String = "org.apache.kafka.server.share.persister.DefaultStatePersister", Any, ReadOnly;
        "A Java class that stores the state of share groups. sordini loads no Java classes.";
    "group.streams.acceptable.recovery.lag": Long = "10000", AtLeast(0), ReadOnly;
        "How many offsets a task's state may lag and still count as caught up.";
    "group.streams.assignor.offload.enable": Boolean = "true", Any, ClusterWide;
        "Whether Apache Kafka computes assignments of streams groups on a background thread.";
    "group.streams.max.warmup.replicas": Int = "20", AtLeast(0), ReadOnly;
        "The largest streams.num.warmup.replicas of a group.";
    "group.streams.min.task.offset.interval.ms": Int = "15000", AtLeast(1), ReadOnly;
        "The smallest streams.task.offset.interval.ms of a group.";
    "group.streams.num.warmup.replicas": Int = "2", AtLeast(0), ReadOnly;
        "The most warm-up tasks of a group. None are assigned, as in Apache Kafka.";
    "group.streams.task.offset.interval.ms": Int = "60000", AtLeast(1), ReadOnly;
        "How often members report the offsets of their tasks.";
    "internal.metadata.delete.delay.millis": Long = "60000", Any, ReadOnly;
        "How long Apache Kafka keeps deleted files of the metadata log.";
    "internal.metadata.log.segment.bytes": Int = null, Any, ReadOnly;
        "The segment size of the metadata log in Apache Kafka's tests.";
    "internal.metadata.max.batch.size.in.bytes": Int = "8388608", Any, ReadOnly;
        "The largest batch of the metadata log in Apache Kafka's tests.";
    "log.initial.task.delay.ms": Long = "30000", AtLeast(0), ReadOnly;
        "How long after its start Apache Kafka begins the background tasks of logs.";
    "producer.id.expiration.check.interval.ms": Int = "600000", AtLeast(1), ReadOnly;
        "How often producers that were idle for producer.id.expiration.ms are removed.";
    "remote.log.index.file.cache.ttl.ms": Long = "900000", AtLeast(-1), ReadOnly;
        "How long an unused index of a remote segment stays cached.";
    "remote.log.manager.task.retry.backoff.max.ms": Long = "30000", AtLeast(1), ReadOnly;
        "The longest wait before a task of tiered storage is retried.";
    "remote.log.manager.task.retry.backoff.ms": Long = "500", AtLeast(1), ReadOnly;
        "The first wait before a task of tiered storage is retried.";
    "remote.log.manager.task.retry.jitter": Double = "0.2", AtLeast(0), ReadOnly;
        "The random share of the wait before a task of tiered storage is retried.";
    "server.max.startup.time.ms": Long = "9223372036854775807", AtLeast(0), ReadOnly;
        "How long Apache Kafka may take to start.";
    "share.coordinator.cold.partition.snapshot.interval.ms": Int = "300000", AtLeast(1), ReadOnly;
        "How often Apache Kafka writes snapshots of idle share partitions.";
    "share.coordinator.state.topic.prune.interval.ms": Int = "300000", AtLeast(1), ReadOnly;
        "How often obsolete records of the share state topic are deleted.";
    "unclean.leader.election.interval.ms": Long = "300000", AtLeast(1), ReadOnly;
        "How often Apache Kafka's controller looks for partitions that need an unclean election.";
    "unstable.api.versions.enable": Boolean = "false", Any, ReadOnly;
        "Whether Apache Kafka serves API versions that are not released.";
    "unstable.feature.versions.enable": Boolean = "false", Any, ReadOnly;
        "Whether Apache Kafka supports feature versions that are not released.";
};

/// Our own keys. DescribeConfigs shows them only where they are set, so other clusters look like Apache Kafka's.
pub(super) static SORDINI: &[Key] = keys! {
    "sordini.advertise.localhost": Boolean = "false", Any, ReadOnly;
        "Whether a single node without listeners and advertised.listeners advertises localhost, and its address to its own subnet.";
    "sordini.balancer.broker.failure.ms": Long = "1800000", AtLeast(-1), ClusterWide;
        "How long a broker is offline before the balancer replaces its replicas; -1 is never.";
    "sordini.balancer.disk.max.percent": Int = "80", Between(1, 100), ClusterWide;
        "How full a move may make a disk. In the modes heal and continuous, replicas leave a disk that is fuller.";
    "sordini.balancer.exclude.topics": List = "", Any, ClusterWide;
        "Regular expressions for topics whose replicas leave only a broker that is decommissioned or dead.";
    "sordini.balancer.mode": String = "off", OneOf(&["off", "heal", "continuous"]), ClusterWide;
        "What the balancer does by itself: heal replaces dead brokers, repairs racks and relieves disks; continuous also evens out the load.";
    "sordini.balancer.moves.per.broker": Int = "5", AtLeast(1), ClusterWide;
        "How many replicas a broker sends and receives at once for the balancer.";
    "sordini.balancer.throttled.rate": Long = "104857600", AtLeast(102_400), ClusterWide;
        "Bytes a second that a broker receives for the balancer's moves, beyond what producers write to those partitions.";
    "sordini.balancer.tolerance.percent": Int = "10", Between(1, 100), ClusterWide;
        "By how much the loads of two brokers may differ, in percent of the average.";
    "sordini.console.hosts": List = "", Any, ReadOnly;
        "Further host names by which browsers may reach the console; * allows all.";
    "sordini.console.listener": String = "127.0.0.1:9480", Address, ReadOnly;
        "Where the web console is served; empty turns it off.";
    "sordini.console.read.only": Boolean = "false", Any, ReadOnly;
        "Whether the console refuses all changes, whatever its users' ACLs allow.";
    "sordini.console.security.listener": String = "", Any, ReadOnly;
        "The listener whose TLS, SASL mechanisms and accounts apply to the console; by default the only one for clients.";
    "sordini.console.tls.proxy": Boolean = "false", Any, ReadOnly;
        "Whether a proxy in front of the console encrypts. Otherwise a console without TLS takes passwords only from loopback.";
    "sordini.deleted.topic.retention.ms": Long = null, AtLeast(0), ClusterWide;
        "How long a deleted topic can be undeleted. When not set, its files go after file.delete.delay.ms, and its remote segments at \
         once.";
    "sordini.fetch.sendfile.min.bytes": Int = "32768", AtLeast(0), ReadOnly;
        "The smallest range of a log that a fetch sends by sendfile; smaller ones are copied into the response.";
    "sordini.follower.cache.bytes": Long = "67108864", AtLeast(-1), ReadOnly;
        "How many of the newest bytes of each followed partition stay in the page cache; -1 leaves that to the kernel.";
    "sordini.initial.controllers": List = "", Any, ReadOnly;
        "The voters with which a new dynamic quorum begins, as id@host:port:directory; each of them formats itself at its first start.";
    "sordini.leader.racks": List = "", Any, ClusterWide;
        "The racks in which leaders belong, best first, for topics without their own list.";
    "sordini.log.dir.hang.timeout.ms": Long = "5000", AtLeast(2000), ReadOnly;
        "How long writes to a log directory may wait without any returning, before other replicas take over its partitions.";
    "sordini.log.dir.reserve.bytes": Long = "-1", AtLeast(-1), ReadOnly;
        "The free space below which a log directory refuses producers; -1 is 5% of its file system and at most 1 GiB.";
    "sordini.log.flush.single.replica": Boolean = "true", Any, ClusterWide;
        "Whether a partition with one in-sync replica syncs a write with acks=all before it acknowledges it. It is off in a sandbox \
         and in an embedded broker.";
    "sordini.log.scrub.bytes.per.second": Long = "8388608", AtLeast(0), ClusterWide;
        "How fast the scrub reads each log directory to find damaged files; 0 turns it off.";
    "sordini.max.partitions": Int = "2147483647", AtLeast(1), ClusterWide;
        "The most partitions in the cluster, not counting replicas and internal topics. New partitions beyond it are refused.";
    "sordini.metrics.basic.auth": Password = null, Any, ReadOnly;
        "USER:PASSWORD that a scraper must send to read the metrics.";
    "sordini.metrics.bearer.token": Password = null, Any, ReadOnly;
        "The token that a scraper must send to read the metrics.";
    "sordini.metrics.listener": String = "0.0.0.0:9404", Address, ReadOnly;
        "Where /metrics is served for Prometheus; empty turns it off. When not set, the metrics are no more open than the listeners.";
    "sordini.metrics.security.protocol": String = "PLAINTEXT", OneOf(&["PLAINTEXT", "SSL"]), ReadOnly;
        "Whether metrics are served with TLS: with the stores of listener.name.metrics.ssl.*, else with those of ssl.*.";
    "sordini.min.replication.factor": Int = "1", Between(1, 32_767), ClusterWide;
        "The least replication factor of new partitions, and the least to which a factor can be lowered. New internal topics are exempt.";
    "sordini.mirror.secret": Password = null, Any, ReadOnly;
        "The secret that encrypts the passwords of mirrors in the metadata. It is the same on all brokers; a single broker needs none.";
    "sordini.registry.compatibility.level": String = "BACKWARD", OneOfAnyCase(&[
        "NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE",
    ]), ReadOnly;
        "The compatibility level of subjects for which the schema registry has no config.";
    "sordini.registry.hosts": List = "", Any, ReadOnly;
        "Further host names by which clients may reach the schema registry; * allows all.";
    "sordini.registry.listener": String = "", Address, ReadOnly;
        "Where the schema registry is served, such as 0.0.0.0:8081; empty turns it off. No other registry may write its topic meanwhile.";
    "sordini.registry.security.listener": String = "", Any, ReadOnly;
        "The listener whose TLS, SASL mechanisms and accounts apply to the schema registry; by default the only one for clients.";
    "sordini.registry.topic": String = "_schemas", NonEmpty, ReadOnly;
        "The topic in which the schema registry keeps its schemas.";
    "sordini.remote.log.check.timeout.ms": Long = null, AtLeast(0), ClusterWide;
        "How long a tiered log waits for its comparison with remote storage before it serves without one, and may use offsets twice; \
         no limit when not set.";
    "sordini.remote.log.keep.abandoned": Boolean = "false", Any, ClusterWide;
        "Whether remote segments stay when their topic is unknown, deleted or no longer tiered. The command sordini metadata recover \
         sets it.";
    "sordini.ssl.crl.location": List = "", Any, ReadOnly;
        "Files with certificate revocation lists, in PEM or DER, against which peers are checked. They are read again when they change.";
    "sordini.ssl.crl.required": Boolean = "true", Any, ReadOnly;
        "Whether a peer is refused if a CA of its chain has no current list in sordini.ssl.crl.location.";
    "sordini.telemetry.enable": Boolean = "true", Any, ReadOnly;
        "Whether clients may push their metrics. They push none without a subscription.";
    "sordini.worker.cpus": Int = null, Between(1, 1024), ReadOnly;
        "On how many CPUs the node serves requests at once, with two worker threads for each. By default it uses all that it may.";
};

/// Limits that are never in a file: they are set while a reassignment runs, and taken off afterwards.
pub(super) static DYNAMIC_ONLY: &[Key] = keys! {
    "follower.replication.throttled.rate": Long = "9223372036854775807", AtLeast(0), ClusterWide;
        "Bytes a second that this broker's throttled followers may fetch.";
    "leader.replication.throttled.rate": Long = "9223372036854775807", AtLeast(0), ClusterWide;
        "Bytes a second this broker's throttled leaders may send to followers.";
    "replica.alter.log.dirs.io.max.bytes.per.second": Long = "9223372036854775807", AtLeast(0), ClusterWide;
        "Bytes a second that moves between log directories may use.";
};

/// The keys that a topic may override. Those of schema validation and leader racks are not Apache Kafka's.
pub(super) static TOPIC: &[Key] = keys! {
    "cleanup.policy": List = "delete", ListOf(&["compact", "delete"]) => "log.cleanup.policy";
        "What happens to old segments: delete, compact, both, or neither.";
    "compression.gzip.level": Int = "-1", BetweenOr(1, 9, -1) => "compression.gzip.level";
        "The level the broker compresses with when compression.type is gzip.";
    "compression.lz4.level": Int = "9", Between(1, 17) => "compression.lz4.level";
        "The level the broker compresses with when compression.type is lz4.";
    "compression.type": String = "producer", OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]) => "compression.type";
        "How batches are compressed on disk; producer keeps what the client sent.";
    "compression.zstd.level": Int = "3", Between(-131_072, 22) => "compression.zstd.level";
        "The level the broker compresses with when compression.type is zstd.";
    "confluent.key.schema.validation": Boolean = "false", Any;
        "Whether a record's key must carry the id of a schema that is registered under its subject.";
    "confluent.key.subject.name.strategy": String = "TopicNameStrategy", OneOf(STRATEGIES);
        "How the subject of a record's key is named.";
    "confluent.value.schema.validation": Boolean = "false", Any;
        "Whether a record's value must carry the id of a schema that is registered under its subject.";
    "confluent.value.subject.name.strategy": String = "TopicNameStrategy", OneOf(STRATEGIES);
        "How the subject of a record's value is named.";
    "delete.retention.ms": Long = "86400000", AtLeast(0) => "log.cleaner.delete.retention.ms";
        "How long compaction keeps tombstones.";
    "errors.deadletterqueue.group.enable": Boolean = "false", Any;
        "Whether share groups may use this topic as their dead letter queue.";
    "file.delete.delay.ms": Long = "60000", AtLeast(0) => "log.segment.delete.delay.ms";
        "How long a deleted segment's file is still kept.";
    "flush.messages": Long = "9223372036854775807", AtLeast(1) => "log.flush.interval.messages";
        "Records appended before they are forced to disk; 1 forces every append.";
    "flush.ms": Long = "9223372036854775807", AtLeast(0) => "log.flush.interval.ms";
        "The longest time until a record is forced to disk.";
    "follower.replication.throttled.replicas": List = "", ThrottledReplicas;
        "Replicas whose fetching is throttled, as partition:broker,... or *.";
    "index.interval.bytes": Int = "4096", AtLeast(0) => "log.index.interval.bytes";
        "Bytes of log between two entries of the offset index.";
    "internal.segment.bytes": Int = null, Any;
        "The size at which a new segment is rolled. It may be smaller than the minimum of segment.bytes, wins over it, and \
         is meant for tests.";
    "leader.replication.throttled.replicas": List = "", ThrottledReplicas;
        "Replicas whose serving is throttled, as partition:broker,... or *.";
    "local.retention.bytes": Long = "-2", AtLeast(-2) => "log.local.retention.bytes";
        "Bytes kept on local disk when tiered; -2 follows retention.bytes.";
    "local.retention.ms": Long = "-2", AtLeast(-2) => "log.local.retention.ms";
        "How long segments stay on local disk when tiered; -2 follows retention.ms.";
    "max.compaction.lag.ms": Long = "9223372036854775807", AtLeast(1) => "log.cleaner.max.compaction.lag.ms";
        "A record is compacted at the latest after this time.";
    "max.decompressed.message.bytes": Int = "2147483639", Between(1, 2_147_483_639) => "max.decompressed.message.bytes";
        "The largest size of a record in a compressed batch, after decompression.";
    "max.message.bytes": Int = "1048588", AtLeast(0) => "message.max.bytes";
        "The largest batch, as compressed by the producer.";
    "message.timestamp.after.max.ms": Long = "3600000", AtLeast(0) => "log.message.timestamp.after.max.ms";
        "How far in the future a record's own timestamp may be.";
    "message.timestamp.before.max.ms": Long = "9223372036854775807", AtLeast(0) => "log.message.timestamp.before.max.ms";
        "How far in the past a record's own timestamp may be.";
    "message.timestamp.type": String = "CreateTime", OneOf(&["CreateTime", "LogAppendTime"]) => "log.message.timestamp.type";
        "Whether records keep the producer's timestamp or get the broker's.";
    "min.cleanable.dirty.ratio": Double = "0.5", Between(0, 1) => "log.cleaner.min.cleanable.ratio";
        "The share of the log that must be dirty before it is compacted.";
    "min.compaction.lag.ms": Long = "0", AtLeast(0) => "log.cleaner.min.compaction.lag.ms";
        "A record is compacted at the earliest after this time.";
    "min.insync.replicas": Int = "1", AtLeast(1) => "min.insync.replicas";
        "The smallest ISR with which a partition accepts writes with acks=all. When the broker does not set it either, it is two \
         for three or more replicas.";
    "preallocate": Boolean = "false", Any => "log.preallocate";
        "Whether a new segment's file is allocated at its full size.";
    "redpanda.key.schema.id.validation": Boolean = "false", Any;
        "Another name of confluent.key.schema.validation.";
    "redpanda.key.subject.name.strategy": String = "TopicNameStrategy", OneOf(STRATEGIES);
        "Another name of confluent.key.subject.name.strategy.";
    "redpanda.value.schema.id.validation": Boolean = "false", Any;
        "Another name of confluent.value.schema.validation.";
    "redpanda.value.subject.name.strategy": String = "TopicNameStrategy", OneOf(STRATEGIES);
        "Another name of confluent.value.subject.name.strategy.";
    "remote.copy.lag.bytes": Long = "-1", AtLeast(-1) => "log.remote.copy.lag.bytes";
        "A segment is copied to remote storage when this many bytes follow it; 0 is at once, -1 is the local retention.";
    "remote.copy.lag.ms": Long = "0", AtLeast(-1) => "log.remote.copy.lag.ms";
        "A segment is copied to remote storage when it is this old; 0 is at once, -1 is the local retention.";
    "remote.log.copy.disable": Boolean = "false", Any;
        "Whether segments are no longer copied to remote storage. Those that are there can still be read.";
    "remote.log.delete.on.disable": Boolean = "false", Any;
        "Must be true in order to turn remote.storage.enable off, which deletes the remote segments.";
    "remote.storage.enable": Boolean = "false", Any;
        "Whether the topic is tiered.";
    "retention.bytes": Long = "-1", Any => "log.retention.bytes";
        "Bytes a partition keeps before its oldest segments are deleted; -1 sets no limit.";
    "retention.ms": Long = "604800000", AtLeast(-1) => "log.retention.ms";
        "How long a segment is kept; -1 keeps it for ever.";
    "segment.bytes": Int = "1073741824", AtLeast(1_048_576) => "log.segment.bytes";
        "The size at which a new segment is rolled.";
    "segment.index.bytes": Int = "10485760", AtLeast(4) => "log.index.size.max.bytes";
        "The largest an index grows before its segment is rolled.";
    "segment.jitter.ms": Long = "0", AtLeast(0) => "log.roll.jitter.ms";
        "The largest random time by which segment.ms is shortened.";
    "segment.ms": Long = "604800000", AtLeast(1) => "log.roll.ms";
        "The age at which a new segment is rolled.";
    "sordini.key.payload.validation": Boolean = "false", Any;
        "Whether a record's key must also be valid by its schema. It implies confluent.key.schema.validation.";
    "sordini.key.schema.contract": Boolean = "false", Any;
        "Whether keys must fit a live version of their subject, which only a principal with ALTER_CONFIGS may add. It implies \
         sordini.key.payload.validation.";
    "sordini.leader.racks": List = "", Any => "sordini.leader.racks";
        "The racks in which the topic's leaders belong, best first.";
    "sordini.value.payload.validation": Boolean = "false", Any;
        "Whether a record's value must also be valid by its schema. It implies confluent.value.schema.validation.";
    "sordini.value.schema.contract": Boolean = "false", Any;
        "Whether values must fit a live version of their subject, which only a principal with ALTER_CONFIGS may add. It implies \
         sordini.value.payload.validation.";
    "unclean.leader.election.enable": Boolean = "false", Any => "unclean.leader.election.enable";
        "Whether a replica that is not in sync may become the leader if no other can. Records can be lost.";
};

/// The keys that a group may override.
pub(super) static GROUP: &[Key] = keys! {
    "consumer.assignment.interval.ms": Int = "1000", AtLeast(0) => "group.consumer.assignment.interval.ms";
        "The least time between two assignments.";
    "consumer.assignor.offload.enable": Boolean = "true", Any => "group.consumer.assignor.offload.enable";
        "Whether Apache Kafka computes the group's assignments on a background thread.";
    "consumer.heartbeat.interval.ms": Int = "5000", AtLeast(1) => "group.consumer.heartbeat.interval.ms";
        "How often members send heartbeats.";
    "consumer.session.timeout.ms": Int = "45000", AtLeast(1) => "group.consumer.session.timeout.ms";
        "How long after its last heartbeat a member leaves the group.";
    "errors.deadletterqueue.copy.record.enable": Boolean = "false", Any;
        "Whether a dead letter carries the record's key and value.";
    "errors.deadletterqueue.topic.name": String = "", Any;
        "The dead letter topic for records that are rejected or reach the delivery limit; empty for none.";
    "share.assignment.interval.ms": Int = "1000", AtLeast(0) => "group.share.assignment.interval.ms";
        "The least time between two assignments.";
    "share.assignor.offload.enable": Boolean = "true", Any => "group.share.assignor.offload.enable";
        "Whether Apache Kafka computes the group's assignments on a background thread.";
    "share.auto.offset.reset": String = "latest", OffsetReset;
        "Where a new share group begins to read: latest, earliest, or by_duration: and an ISO 8601 duration.";
    "share.delivery.count.limit": Int = "5", AtLeast(2) => "group.share.delivery.count.limit";
        "How many times a record is delivered before it is archived.";
    "share.heartbeat.interval.ms": Int = "5000", AtLeast(1) => "group.share.heartbeat.interval.ms";
        "How often members send heartbeats.";
    "share.isolation.level": String = "read_uncommitted", OneOf(&["read_committed", "read_uncommitted"]);
        "Whether members see records of open and aborted transactions.";
    "share.partition.max.record.locks": Int = "2000", AtLeast(100) => "group.share.partition.max.record.locks";
        "The most records of a partition the group has locked at a time.";
    "share.record.lock.duration.ms": Int = "30000", AtLeast(1000) => "group.share.record.lock.duration.ms";
        "How long a member holds a record it was given.";
    "share.renew.acknowledge.enable": Boolean = "true", Any;
        "Whether a member may renew its lock on a record.";
    "share.session.timeout.ms": Int = "45000", AtLeast(1) => "group.share.session.timeout.ms";
        "How long after its last heartbeat a member leaves the group.";
    "streams.acceptable.recovery.lag": Long = "10000", AtLeast(0) => "group.streams.acceptable.recovery.lag";
        "How many offsets a task's state may lag and still count as caught up.";
    "streams.assignment.interval.ms": Int = "1000", AtLeast(0) => "group.streams.assignment.interval.ms";
        "The least time between two assignments.";
    "streams.assignor.name": String = null, Any => "group.streams.assignors";
        "One of group.streams.assignors. The assignor is always sticky.";
    "streams.assignor.offload.enable": Boolean = "true", Any => "group.streams.assignor.offload.enable";
        "Whether Apache Kafka computes the group's assignments on a background thread.";
    "streams.heartbeat.interval.ms": Int = "5000", AtLeast(1) => "group.streams.heartbeat.interval.ms";
        "How often members send heartbeats.";
    "streams.initial.rebalance.delay.ms": Int = "3000", AtLeast(0) => "group.streams.initial.rebalance.delay.ms";
        "How long the empty group waits for more members before its first assignment.";
    "streams.num.standby.replicas": Int = "0", AtLeast(0) => "group.streams.num.standby.replicas";
        "The standby replicas of each task.";
    "streams.num.warmup.replicas": Int = "2", AtLeast(0) => "group.streams.num.warmup.replicas";
        "The most warm-up tasks of the group. None are assigned, as in Apache Kafka.";
    "streams.rack.aware.assignment.tags": List = "", Any => "group.streams.rack.aware.assignment.tags";
        "Client tags that each member must have. They do not influence where standbys go.";
    "streams.session.timeout.ms": Int = "45000", AtLeast(1) => "group.streams.session.timeout.ms";
        "How long after its last heartbeat a member leaves the group.";
    "streams.task.offset.interval.ms": Int = "60000", AtLeast(1) => "group.streams.task.offset.interval.ms";
        "How often members report the offsets of their tasks.";
};

/// The keys of a client metrics subscription.
pub(super) static CLIENT_METRICS: &[Key] = keys! {
    "interval.ms": Int = "300000", Any;
        "How often matching clients push their metrics.";
    "match": List = "", Any;
        "The clients that push, by selectors such as client_id=REGEX; empty for all.";
    "metrics": List = "", Any;
        "The prefixes of the metrics that are pushed; * for all.";
};

/// The keys of Apache Kafka's topic-based metadata manager, without their prefix `rlmm.config.`.
pub(super) static REMOTE_METADATA: &[Key] = keys! {
    "remote.log.metadata.consume.wait.ms": Long = null, AtLeast(0), ReadOnly;
        "How long a metadata record may take to be written and read back.";
    "remote.log.metadata.topic.min.isr": Short = null, AtLeast(1), ReadOnly;
        "The min.insync.replicas with which the metadata topic is created.";
    "remote.log.metadata.topic.num.partitions": Int = null, AtLeast(1), ReadOnly;
        "The partition count with which the metadata topic is created.";
    "remote.log.metadata.topic.replication.factor": Short = null, AtLeast(1), ReadOnly;
        "The replication factor with which the metadata topic is created.";
    "remote.log.metadata.topic.retention.ms": Long = null, Any, ReadOnly;
        "The metadata topic's retention in Apache Kafka. Here it is always created without a limit.";
};

/// The rows of all keys of a broker, ours included.
pub(super) fn broker_keys() -> impl Iterator<Item = &'static Key> {
    [BROKER, INTERNAL, DYNAMIC_ONLY, SORDINI].into_iter().flatten()
}

/// The row of a broker's key, ours included.
pub(super) fn broker(name: &str) -> Option<&'static Key> {
    find(BROKER, name)
        .or_else(|| find(INTERNAL, name))
        .or_else(|| find(SORDINI, name))
        .or_else(|| find(DYNAMIC_ONLY, name))
}

/// Whether DescribeConfigs leaves out this key of a topic or a group unless it is set: Apache Kafka does so, or lacks the key.
pub(super) fn is_internal(key: &Key) -> bool {
    let has_internal_default = key.broker.is_some_and(|name| find(INTERNAL, name).is_some());
    let prefixes = ["internal.", "confluent.", "redpanda.", "sordini."];
    has_internal_default || prefixes.iter().any(|prefix| key.name.starts_with(prefix))
}

/// The prefix of the keys that are set for one listener.
pub(super) fn prefix_of(listener: &str) -> std::string::String {
    format!("{LISTENER}{}.", listener.to_lowercase())
}

const LISTENER: &str = "listener.name.";

/// The key that `listener.name.NAME.` precedes, or `listener.name.NAME.MECHANISM.`.
pub(super) fn of_listener(name: &str) -> Option<&'static Key> {
    let own = name.strip_prefix(LISTENER)?;
    let mut dots = own.match_indices('.');
    dots.find_map(|(at, _)| broker(&own[at + 1..]))
}

pub(super) fn find(table: &'static [Key], name: &str) -> Option<&'static Key> {
    // Invariant: the rows are in the order of their names; a test holds it.
    table.binary_search_by(|key| key.name.cmp(name)).ok().map(|index| &table[index])
}

/// Returns the row of a topic's key. A name that is not in the table does not compile.
macro_rules! topic_key {
    ($name:literal) => {
        const { $crate::table::expect_key($crate::table::TOPIC, $name) }
    };
}

/// Returns the row of a group's key. A name that is not in the table does not compile.
macro_rules! group_key {
    ($name:literal) => {
        const { $crate::table::expect_key($crate::table::GROUP, $name) }
    };
}

pub(super) use {group_key, topic_key};

/// The compiler runs this lookup, so its panic is a compile error.
pub(super) const fn expect_key(mut table: &'static [Key], name: &str) -> &'static Key {
    while let [key, rest @ ..] = table {
        if is_same(key.name.as_bytes(), name.as_bytes()) {
            return key;
        }
        table = rest;
    }
    panic!("this name is not in the table of keys")
}

/// A constant cannot compare slices by `==`.
const fn is_same(one: &[u8], other: &[u8]) -> bool {
    match (one, other) {
        ([], []) => true,
        ([a, one @ ..], [b, other @ ..]) => *a == *b && is_same(one, other),
        _ => false,
    }
}

/// The broker's keys that say the same in other units, the one that goes first first.
pub(super) fn broker_synonyms(name: &str) -> &'static [&'static str] {
    const RETENTION: &[&str] =
        &["log.retention.ms", "log.retention.minutes", "log.retention.hours"];
    const ROLL: &[&str] = &["log.roll.ms", "log.roll.hours"];
    const ROLL_JITTER: &[&str] = &["log.roll.jitter.ms", "log.roll.jitter.hours"];
    const FLUSH: &[&str] = &["log.flush.interval.ms", "log.flush.scheduler.interval.ms"];
    match name {
        "log.retention.ms" | "log.retention.minutes" | "log.retention.hours" => RETENTION,
        "log.roll.ms" | "log.roll.hours" => ROLL,
        "log.roll.jitter.ms" | "log.roll.jitter.hours" => ROLL_JITTER,
        "log.flush.interval.ms" => FLUSH,
        _ => broker(name).map_or(&[], |key| std::slice::from_ref(&key.name)),
    }
}

/// The broker's keys that apply to groups of the consumer protocol: as defaults for groups without an override, and as bounds for
/// the overrides.
pub(super) fn consumer_group_keys() -> impl Iterator<Item = &'static str> {
    let all = BROKER.iter().map(|key| key.name);
    all.filter(|name| name.starts_with("group.consumer.") && name.ends_with(".ms"))
}

/// The broker's keys that apply to share groups: as defaults for groups without an override, and as bounds for the overrides.
pub(super) fn share_group_keys() -> impl Iterator<Item = &'static str> {
    let bounds = BROKER.iter().map(|key| key.name);
    bounds.filter(|name| name.starts_with("group.share.") && !name.ends_with(".assignors"))
}

/// The broker's keys that apply to streams groups: as defaults for groups without an override, and as bounds for the overrides.
pub(super) fn streams_group_keys() -> impl Iterator<Item = &'static str> {
    let all = BROKER.iter().chain(INTERNAL).map(|key| key.name);
    let is_inherited = |name: &&str| {
        name.starts_with("group.streams.")
            && !name.ends_with(".max.size")
            && !name.ends_with(".plugin.class")
            && !name.ends_with(".offload.enable")
            && !name.ends_with(".num.warmup.replicas")
    };
    all.filter(is_inherited)
}
