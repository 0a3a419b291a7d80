//! This broker's part in balancing: it measures its load, reports it on request, and relieves its own disks.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use balancer::{
    BalancerMode,
    load::{DiskLoad, LoadReport, ReplicaLoad, WriteRate},
};
use cluster::PartitionKey;
use futures_util::future::BoxFuture;
use host::Host;
use kafka_protocol::messages::{AssignReplicasToDirsRequest, BrokerId};
use network::{clock, task};
use protocol::extensions::tag;
use replication::partition::Partition;
use storage::directory::Directory;
use tracing::{debug, info};
use uuid::Uuid;

use super::Disks;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);

/// The results of the last sample.
#[derive(Default)]
struct LoadSamples {
    at: Option<Instant>,
    logs: HashMap<PartitionKey, LogSample>,
    /// The last measured [`DiskLoad::other_bytes`] and the time of that measurement, by the id of each disk's first directory.
    other_bytes: HashMap<Uuid, (u64, Instant)>,
}

#[derive(Clone, Copy)]
struct LogSample {
    size_bytes: u64,
    local_start_offset: i64,
    is_in_isr: bool,
    write_rate: WriteRate,
}

/// The online directories on one file system.
type DiskDirectories = Vec<Arc<Directory>>;

impl Disks {
    /// Samples the load, and reports it on request, for as long as it is polled.
    pub fn measure_load(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let mut samples = LoadSamples::default();
            let mut ticks = tokio::time::interval_at(
                (Instant::now() + SAMPLE_INTERVAL).into(),
                SAMPLE_INTERVAL,
            );
            ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
            loop {
                let is_wanted = tokio::select! {
                    _ = ticks.tick() => false,
                    () = self.load_is_wanted() => true,
                };
                if !is_wanted
                    && self.host.image().brokers.len() < 2
                    && self.host.partitions().directories().len() < 2
                {
                    continue;
                }
                let host = Arc::clone(&self.host);
                let measured = task::spawn_blocking(move || {
                    if !is_wanted {
                        samples.take(&host);
                    }
                    let (report, disks) = samples.report(&host);
                    (samples, report, disks)
                });
                // A panic has been printed.
                let Ok((kept, report, disks)) = measured.await else {
                    return;
                };
                samples = kept;
                if is_wanted {
                    self.send_load(report).await
                } else {
                    self.relieve_own_disk(&report, &disks)
                }
            }
        })
    }

    async fn load_is_wanted(&self) {
        let by_own_controller = async {
            let Some(own) = self.host.link().own() else {
                return std::future::pending().await;
            };
            loop {
                own.loads.requested().await;
                if own.loads.wants(self.host.node_id(), self.host.epoch()) {
                    return;
                }
            }
        };
        tokio::select! {
            () = self.load_wanted.notified() => (),
            () = by_own_controller => (),
        }
    }

    /// Sends the report to the active controller, which repeats its request if the report does not arrive.
    async fn send_load(&self, report: LoadReport) {
        let report = report.with_strays(self.strays.lock().clone());
        let request = AssignReplicasToDirsRequest::default()
            .with_broker_id(BrokerId(self.host.node_id()))
            .with_broker_epoch(self.host.epoch())
            .with_unknown_tagged_field(tag::LOAD_REPORT, report.encode());
        if let Err(err) = self.host.link().call(request).await {
            debug!(%err, "cannot report the load");
        }
    }

    /// Moves one replica at a time off a disk that is above the limit.
    fn relieve_own_disk(&self, report: &LoadReport, disks: &[DiskDirectories]) {
        let config = self.host.config();
        let image = self.host.image();
        let partitions = self.host.partitions();
        if config.balancer.mode < BalancerMode::Heal || !partitions.relocations().is_empty() {
            return;
        }
        let find = |(id, index): PartitionKey| {
            let topic = image.topic_by_id(id)?;
            let is_idle = !topic.partitions.get(&index)?.is_reassigning()
                && !config.balancer.excludes(&topic.name);
            partitions.partition(&topic.name, index).ok().filter(|it| is_idle && !it.is_suspended())
        };
        let Some((key, disk)) =
            balancer::directories::relieve(report, &config.balancer, |key| find(key).is_some())
        else {
            return;
        };
        let to = disks[disk].iter().find(|it| takes_replicas(&self.host, it));
        if let Some((partition, to)) =
            find(key).zip(to).filter(|(it, to)| partitions.has_room_to_relocate(it, to))
        {
            info!(
                partition = %partition.name(),
                dir = %to.path().display(),
                "a disk is above sordini.balancer.disk.max.percent, so a replica moves to another log directory"
            );
            partitions.relocate(&partition, Arc::clone(to), clock::now);
        }
    }
}

impl LoadSamples {
    /// Updates the write rates. A log's growth counts only if it has neither caught up nor lost segments meanwhile.
    fn take(&mut self, host: &Host) {
        let elapsed = self.at.replace(Instant::now()).map_or(Duration::ZERO, |at| at.elapsed());
        let elapsed_ms = u32::try_from(elapsed.as_millis()).unwrap_or(u32::MAX);
        let sample = |partition: Arc<Partition>| {
            let log = partition.log();
            let earlier = self.logs.get(&key(&partition));
            let mut sample = LogSample {
                size_bytes: log.size(),
                local_start_offset: log.local_start_offset(),
                is_in_isr: partition.leadership().isr.contains(&host.node_id()),
                write_rate: earlier.map(|it| it.write_rate).unwrap_or_default(),
            };
            if let Some(earlier) = earlier.filter(|it| {
                it.is_in_isr
                    && sample.is_in_isr
                    && it.local_start_offset == sample.local_start_offset
            }) && let Some(grown) = sample.size_bytes.checked_sub(earlier.size_bytes)
            {
                sample.write_rate.record(grown, elapsed_ms);
            }
            (key(&partition), sample)
        };
        self.logs = host.partitions().all().into_iter().map(sample).collect();
    }

    /// Returns the report, and the directories of each of its disks.
    fn report(&mut self, host: &Host) -> (LoadReport, Vec<DiskDirectories>) {
        let partitions = host.partitions();
        let mut disks: Vec<DiskDirectories> = Vec::new();
        for directory in partitions.directories().iter().filter(|it| !it.is_offline()) {
            let file_system = |it: &Directory| it.file_system().map(Arc::as_ptr);
            match disks.iter_mut().find(|it| file_system(&it[0]) == file_system(directory)) {
                Some(shared) => shared.push(Arc::clone(directory)),
                None => disks.push(vec![Arc::clone(directory)]),
            }
        }
        let all = partitions.all();
        let relocations = partitions.relocations();
        let mut disk = |directories: &DiskDirectories| {
            let is_here = |directory: &Arc<Directory>| {
                directories.iter().any(|it| Arc::ptr_eq(it, directory))
            };
            let replicas =
                all.iter().filter(|it| is_here(&it.location().directory)).map(|it| ReplicaLoad {
                    key: key(it),
                    size_bytes: it.log().size(),
                    write_rate: self.logs.get(&key(it)).map(|it| it.write_rate).unwrap_or_default(),
                });
            let replicas: Vec<ReplicaLoad> = replicas.collect();
            let deleted = directories.iter().map(|it| partitions.deleted_bytes(it));
            let copies =
                relocations.iter().filter(|it| is_here(it.directory())).map(|it| it.progress().0);
            let (total_bytes, free_bytes) =
                directories[0].estimated_space().map_or((0, 0), |it| (it.total, it.usable));
            let known = replicas.iter().map(|it| it.size_bytes).chain(deleted).chain(copies);
            let other_bytes =
                known.fold(total_bytes.saturating_sub(free_bytes), u64::saturating_sub);
            // A log that was just removed still counts in the free space, so growth is believed only when it is measured again.
            let earlier =
                self.other_bytes.insert(directories[0].id(), (other_bytes, Instant::now()));
            let earlier = earlier.filter(|(_, at)| at.elapsed() < 2 * SAMPLE_INTERVAL);
            DiskLoad {
                total_bytes,
                other_bytes: earlier.map_or(other_bytes, |(it, _)| it.min(other_bytes)),
                takes_replicas: directories.iter().any(|it| takes_replicas(host, it)),
                replicas,
            }
        };
        (LoadReport::new(disks.iter().map(&mut disk).collect()), disks)
    }
}

fn takes_replicas(host: &Host, directory: &Directory) -> bool {
    let is_cordoned = host.config().cordoned_log_dirs.iter().any(|it| it == directory.path());
    !is_cordoned && !directory.is_hung() && directory.file_system().is_none_or(|it| !it.is_full())
}

fn key(partition: &Partition) -> PartitionKey {
    (partition.name().topic_id, partition.name().index)
}
