//! This broker's disks, and the causes of its alerts.

use std::sync::Arc;

use console::reports::{
    QueryResult,
    status::{
        AddressWarningsQuery, AffectedPartitions, DirectoryReport, FullDirectoriesQuery,
        HungDirectoriesQuery, NodeStatus, ReportedSpace, ScrubsQuery, StatusQuery,
    },
};
use host::process::version::BuildInfo;
use network::clock;
use replication::partition::{Partition, PartitionName};
use security::{acl::access::RequestAccess, sasl::client::SaslCredentials};

use super::{QueryCall, topics::late_copies};
use crate::broker::{
    Broker,
    late_transactions::{is_late, late_before},
};

pub(super) async fn handle(call: QueryCall<'_>, _: StatusQuery) -> QueryResult<NodeStatus> {
    call.describe_cluster()?;
    call.blocking(|broker, access| status(broker, access)).await
}

pub(super) async fn full_directories(
    call: QueryCall<'_>,
    _: FullDirectoriesQuery,
) -> QueryResult<Vec<String>> {
    call.describe_cluster()?;
    let directories = call.broker.partitions().directories().iter();
    let full = directories.filter(|it| it.file_system().is_some_and(|it| it.is_full()));
    Ok(full.map(|it| it.path().to_string_lossy().into_owned()).collect())
}

/// Unlike the status, this query makes no call that a hung directory could block.
pub(super) async fn hung_directories(
    call: QueryCall<'_>,
    _: HungDirectoriesQuery,
) -> QueryResult<Vec<String>> {
    call.describe_cluster()?;
    let hung = call.broker.disks().all_directories().filter(|it| it.is_hung());
    Ok(hung.map(|it| it.path().to_string_lossy().into_owned()).collect())
}

pub(super) async fn address_warnings(
    call: QueryCall<'_>,
    _: AddressWarningsQuery,
) -> QueryResult<Vec<String>> {
    call.describe_cluster()?;
    Ok(call.broker.address_warnings.lock().clone())
}

pub(super) async fn scrubs(
    call: QueryCall<'_>,
    _: ScrubsQuery,
) -> QueryResult<Vec<client::scrub::ScrubStatus>> {
    call.describe_cluster()?;
    let mut statuses = Vec::from_iter(call.broker.services.scrub.statuses());
    for status in &mut statuses {
        status.damaged.retain(|it| call.ctx.access.sees_topic(&it.topic));
    }
    Ok(statuses)
}

fn status(broker: &Broker, access: &RequestAccess) -> NodeStatus {
    let partitions = broker.partitions().all();
    let now = clock::now();
    let registry = &broker.fixed_config().registry;
    let age = broker.services.registry.age();
    let in_ms = |(listener, seconds): (String, u64)| {
        let seconds = i64::try_from(seconds).unwrap_or(i64::MAX);
        (listener, seconds.saturating_mul(1000))
    };
    let mut status = NodeStatus {
        version: BuildInfo::current().to_string(),
        directories: directories(broker, &partitions),
        certificates: broker.certificates.ends().into_iter().map(in_ms).collect(),
        fenced_at: broker.services.history.fenced_at(),
        is_cut_off: broker.is_cut_off(),
        offline_replicas: broker.partitions().offline_count(),
        registry_age_ms: age.and_then(|age| age.as_millis().try_into().ok()),
        is_registry_unread: age.is_none()
            && registry.listener.is_some()
            && broker.image().topic(&registry.topic).is_some(),
        scram_accounts: scram_accounts(broker),
        ..NodeStatus::default()
    };

    let add = |affected: &mut AffectedPartitions, name: &PartitionName| {
        affected.add(&name.topic, name.index, |topic| access.sees_topic(topic));
    };
    for followed in broker.partitions().fetchers().followed() {
        if followed.has_failed {
            add(&mut status.failed_fetchers, &followed.name);
        }
    }
    let late_before = late_before(&broker.config(), now);
    for partition in &partitions {
        let name = partition.name();
        let log = partition.log();
        let is_led = partition.leadership().leader == broker.node_id();
        if is_led && is_late(log.oldest_transaction(), late_before) {
            add(&mut status.late_transactions, name);
        }
        if broker.cleaner.is_uncleanable(partition) {
            add(&mut status.uncleanable, name);
        }
        if late_copies(broker, partition, now).is_some() {
            add(&mut status.late_copies, name);
        }
    }
    status
}

fn scram_accounts(broker: &Broker) -> Vec<(String, String)> {
    let config = broker.fixed_config();
    let own = config.inter_broker_credentials.iter().chain(&config.controller_credentials);
    let accounts = own.filter_map(|credentials| match &**credentials {
        SaslCredentials::Scram { user, hash, by_token: false, .. } => {
            Some((user.clone(), hash.mechanism().to_owned()))
        }
        _ => None,
    });
    accounts.collect()
}

fn directories(broker: &Broker, partitions: &[Arc<Partition>]) -> Vec<DirectoryReport> {
    let image = broker.image();
    let opened = broker.partitions().directories().iter().map(|directory| {
        let homes = partitions.iter().map(|partition| partition.location());
        let here = homes.filter(|home| Arc::ptr_eq(&home.directory, directory));
        let space = directory.estimated_space();
        DirectoryReport {
            path: directory.path().to_string_lossy().into_owned(),
            space: (!directory.is_offline()).then_some(ReportedSpace {
                total_bytes: space.map_or(0, |it| it.total),
                usable_bytes: space.map_or(0, |it| it.usable),
            }),
            log_bytes: here.map(|home| home.log.size()).sum(),
            is_cordoned: image.has_cordoned(broker.node_id(), directory.id()),
        }
    });
    let unusable = broker.partitions().unusable_directories().iter().map(|path| DirectoryReport {
        path: path.to_string_lossy().into_owned(),
        ..DirectoryReport::default()
    });
    opened.chain(unusable).collect()
}
