//! A broker's background tasks: they follow the cluster image, check the log directories, apply retention, compact logs, write
//! checkpoints, move segments to remote storage and read the schema registry's topic.

use std::{
    pin::pin,
    sync::{Arc, mpsc},
    time::Duration,
};

use activity::{connection, history, last_states};
use cluster::ClusterImage;
use config::TopicChange;
use network::{clock, task};
use replication::partition::Partition;
use storage::{
    directory::{Directory, FlushCallback},
    error::Error,
    log::{Log, PostponedSegment},
};
use tokio::{
    sync::{Notify, watch::Receiver},
    task::{JoinHandle, JoinSet},
};
use tracing::{error, warn};

use crate::broker::{Broker, accounts, cleaner, handovers, isr};

/// The interval between checks for an expired `flush.ms` and for deleted files that may be removed.
const TICK: Duration = Duration::from_secs(1);

const MINUTE: Duration = Duration::from_secs(60);

/// Applies the image there is, and starts the tasks that go on until the broker stops.
pub(crate) async fn start(broker: &Arc<Broker>) -> Vec<JoinHandle<()>> {
    let mut images = broker.router().watch_image();
    let image = Arc::clone(&images.borrow_and_update());
    blocking(broker, move |broker| broker.apply(&image)).await;
    if broker.link().is_alone() {
        // An in-process controller responds at once. Remote ones may be down, and startup does not wait for them.
        broker.report_directories().await;
        broker.report_cordoned().await;
    }

    // Signals a pending update for the controller. One permit is stored, to retry an update that failed above.
    let to_tell = Arc::new(Notify::new());
    to_tell.notify_one();
    let config = broker.config();
    vec![
        task::spawn(follow(Arc::clone(broker), images, Arc::clone(&to_tell))),
        broker.spawn_until_stop(|broker| tell(broker, Arc::clone(&to_tell))),
        broker.spawn_until_stop(run_timers),
        broker.spawn_until_stop(watch_for_hangs),
        broker.spawn_until_stop(call_controller),
        broker.spawn_until_stop(|broker| async move { handovers::run(&broker).await }),
        broker.spawn_until_stop(|broker| async move { broker.disks().measure_load().await }),
        broker.spawn_until_stop(|broker| async move { broker.disks().watch_strays().await }),
        broker.spawn_until_stop(super::addresses::watch),
        broker.spawn_until_stop(tier),
        broker.spawn_until_stop(keep_history),
        broker.spawn_until_stop(|broker| async move {
            last_states::share_regularly(broker.services.state_sources()).await
        }),
        broker.spawn_until_stop(|broker| async move { broker.services.registry.follow().await }),
        broker.spawn_until_stop(|broker| async move { broker.services.mirrors.copy().await }),
        broker.spawn_until_stop(|broker| async move { broker.services.mirrors.run_rounds().await }),
        task::spawn(cleaner::run(Arc::clone(broker))),
        task::spawn(scrub(Arc::clone(broker))),
        task::spawn(watch_directories(Arc::clone(broker), to_tell)),
        every(broker, TICK, finish_pending),
        task::spawn(sync_after_isr_shrinks(Arc::clone(broker))),
        every(broker, connection::SAMPLE_INTERVAL, look_after_clients),
        every(broker, MINUTE, Broker::log_refusal_counts),
        every(broker, MINUTE, |broker| broker.audit_log().end_interval()),
        task::spawn(save_audit_entries(Arc::clone(broker))),
        every(broker, config.log_retention_check_interval, retain),
        every(broker, config.transactions.producer_id_expiration_check_interval, expire_producers),
        every(broker, config.replica_high_watermark_checkpoint_interval, |broker| {
            broker.partitions().write_high_watermarks()
        }),
        every(broker, config.log_flush_offset_checkpoint_interval, |broker| {
            checkpoint(broker, Directory::checkpoint_recovery_points)
        }),
        every(broker, config.log_flush_start_offset_checkpoint_interval, |broker| {
            checkpoint(broker, Directory::checkpoint_start_offsets)
        }),
        broker.spawn_until_stop(accounts::close_connections_of_removed),
    ]
}

/// Applies each new image. A stop waits for the image that is being applied.
async fn follow(
    broker: Arc<Broker>,
    mut images: Receiver<Arc<ClusterImage>>,
    to_tell: Arc<Notify>,
) {
    while let Some(Ok(())) = broker.until_stop(images.changed()).await {
        let image = Arc::clone(&images.borrow_and_update());
        let mut is_newer = false;
        let mut applying = pin!(blocking(&broker, move |broker| broker.apply(&image)));
        while tokio::select! {
            () = &mut applying => false,
            Ok(()) = images.changed() => true,
        } {
            let image = Arc::clone(&images.borrow_and_update());
            // Alone, this broker leads all it has.
            if 1 < image.brokers.len() {
                let switch = move |it: &Broker| it.partitions().apply_roles(&image, clock::now());
                blocking(&broker, switch).await;
            }
            is_newer = true;
        }
        if is_newer {
            images.mark_changed();
        }
        to_tell.notify_one();
    }
}

/// Tells the controller where replicas are and which directories take no new ones. That can take long while there is no controller,
/// and the broker keeps following the cluster image meanwhile.
async fn tell(broker: Arc<Broker>, to_tell: Arc<Notify>) {
    loop {
        to_tell.notified().await;
        while !broker.report_directories().await || !broker.report_endpoints().await {
            tokio::time::sleep(TICK).await;
        }
        broker.report_cordoned().await;
    }
}

/// A timer appends, so its task is replaced when a directory hangs.
async fn watch_for_hangs(broker: Arc<Broker>) {
    let resume = {
        let broker = Arc::clone(&broker);
        move || {
            for partition in broker.partitions().all() {
                broker.isr_updates.enqueue(&partition);
            }
            broker.services.follow();
        }
    };
    let close_blocked = || broker.connections.close_blocked();
    let damaged = || broker.services.scrub.damaged_logs();
    match broker.disks().watch_for_hangs(damaged, close_blocked, resume).await {}
}

async fn run_timers(broker: Arc<Broker>) {
    loop {
        let mut timers = JoinSet::new();
        timers.spawn(Arc::clone(&broker.services).run_timers());
        broker.disks().next_hang().await;
    }
}

async fn call_controller(broker: Arc<Broker>) {
    tokio::select! {
        () = isr::run(&broker) => (),
        () = broker.supply_producer_ids() => (),
        () = broker.report_logs_to_own_controller() => (),
    }
}

async fn keep_history(broker: Arc<Broker>) {
    let services = &broker.services;
    let (history, groups) = (Arc::clone(&services.history), Arc::clone(&services.groups));
    history::sample_regularly(history, groups, || broker.connections.count()).await;
}

fn look_after_clients(broker: &Broker) {
    let now = clock::now();
    for activity in broker.connections.activities() {
        activity.sample(now);
    }
    broker.services.telemetry.instances().expire(now);
}

async fn scrub(broker: Arc<Broker>) {
    broker.services.scrub.run().await;
}

async fn tier(broker: Arc<Broker>) {
    if let Some(tiering) = broker.tiering() {
        tiering.clone().run().await;
    }
}

async fn watch_directories(broker: Arc<Broker>, to_tell: Arc<Notify>) {
    while let Some(()) = broker.until_stop(broker.partitions().wait_for_directory_change()).await {
        blocking(&broker, |broker| broker.partitions().take_offline()).await;
        broker.report_failed_directories().await;
        to_tell.notify_one();
    }
}

/// Waits a moment after an ISR has shrunk, so that the sync does not delay the new leaders.
async fn sync_after_isr_shrinks(broker: Arc<Broker>) {
    let mut reported = broker.partitions().watch_reported_topics();
    loop {
        let is_due = async {
            reported.wait_for(|it| !it.is_empty()).await.ok()?;
            tokio::time::sleep(TICK / 2).await;
            Some(())
        };
        let Some(Some(())) = broker.until_stop(is_due).await else {
            return;
        };
        tokio::select! {
            () = blocking(&broker, |it| it.partitions().sync_after_isr_shrinks()) => (),
            () = broker.disks().next_hang() => (),
        }
    }
}

/// Runs `work` where it may wait for the disk.
async fn blocking(broker: &Arc<Broker>, work: impl FnOnce(&Broker) + Send + 'static) {
    let broker = Arc::clone(broker);
    let done = task::spawn_blocking(move || work(&broker)).await;
    if let Err(err) = done {
        error!(%err, "a background task failed");
    }
}

/// Restores the audit log's recent entries, and saves new ones as they come and at the stop.
async fn save_audit_entries(broker: Arc<Broker>) {
    let save = |broker: &Broker| {
        if let Err(err) = broker.audit_log().save(broker.partitions().directories())
            && broker.should_log_fault("audit file")
        {
            warn!(%err, "the recent entries of the audit log cannot be saved, and a restart may lose them");
        }
    };
    let mut is_running = true;
    loop {
        tokio::select! {
            () = blocking(&broker, save) => (),
            () = broker.disks().next_hang() => (),
        }
        if !is_running {
            return;
        }
        is_running = broker.until_stop(broker.audit_log().added()).await.is_some();
    }
}

fn every(broker: &Arc<Broker>, period: Duration, work: fn(&Broker)) -> JoinHandle<()> {
    let broker = Arc::clone(broker);
    task::spawn(async move {
        while let Some(()) = broker.until_stop(tokio::time::sleep(period)).await {
            tokio::select! {
                () = blocking(&broker, work) => (),
                // The next round leaves that directory out.
                () = broker.disks().next_hang() => (),
            }
        }
    })
}

/// Flushes the logs whose flush is due or was demanded, and removes the files of deleted topics and segments after
/// `file.delete.delay.ms`.
fn finish_pending(broker: &Broker) {
    let now = clock::now();
    let mut pending = Vec::new();
    for directory in broker.partitions().responsive_directories() {
        let logs = directory.pending_logs();
        flush(broker, directory, logs.iter().filter(|it| it.flush_due(now) || it.awaits_flush()));
        pending.extend(logs);
    }
    let now = clock::now();
    for directory in broker.partitions().responsive_directories() {
        broker.partitions().remove_expired_in(directory, now);
    }
    for log in pending {
        if let Err(err) = log.remove_deleted(now)
            && !matches!(err, Error::Gone { .. } | Error::Offline { .. })
        {
            error!(partition = %log.name(), %err, "cannot remove deleted segments");
        }
    }
}

/// Flushes the logs together. A high watermark waits for this flush if the request that has appended is gone.
fn flush<'a>(broker: &Broker, directory: &Directory, logs: impl Iterator<Item = &'a Arc<Log>>) {
    let (sender, outcomes) = mpsc::channel();
    directory.flush_all_then(logs.map(move |log| {
        let sender = sender.clone();
        let name = log.name();
        let done: FlushCallback = Box::new(move |outcome| drop(sender.send((name, outcome))));
        (Arc::clone(log), log.end_offset(), done)
    }));
    for (name, outcome) in outcomes {
        if let Err(err) = outcome
            && !matches!(err, Error::Gone { .. })
        {
            error!(partition = name, %err, "cannot flush");
        }
        if let Some((topic, index)) = name.rsplit_once('-')
            && let Ok(index) = index.parse()
            && let Ok(partition) = broker.partitions().partition(topic, index)
        {
            partition.commit_flushed();
        }
    }
}

fn unsuspended(broker: &Broker) -> impl Iterator<Item = Arc<Partition>> {
    let all = broker.partitions().all().into_iter();
    all.filter(|it| !it.is_suspended())
}

fn expire_producers(broker: &Broker) {
    let now = clock::now();
    for partition in unsuspended(broker) {
        partition.lock_refused_batches().expire(now);
        if let Err(err) = partition.log().expire_producers(now)
            && !matches!(err, Error::Gone { .. } | Error::Offline { .. })
        {
            error!(partition = %partition.name(), %err, "cannot expire producers");
        }
    }
}

fn retain(broker: &Broker) {
    let mut postponed = Vec::new();
    for partition in unsuspended(broker) {
        let topic = &partition.name().topic;
        if !broker.fixed_config().topic_allows(topic, TopicChange::ApplyRetention) {
            continue;
        }
        let log = partition.log();
        let now = clock::now();
        let retained = partition.apply_retention(now).and_then(|_| log.take_postponed_segment(now));
        match retained {
            Ok(segment) => postponed.extend(segment.map(|segment| (partition, segment))),
            // A topic may be deleted, with all its files, before its turn comes.
            Err(Error::Gone { .. }) => (),
            Err(err) => {
                error!(partition = %partition.name(), %err, "cannot apply retention")
            }
        }
    }
    warn_of_postponed(&postponed);
}

/// In Apache Kafka's words, which people search for. It repeats them at each round for each partition.
fn warn_of_postponed(segments: &[(Arc<Partition>, PostponedSegment)]) {
    /// How many partitions are named at a time.
    const NAMED_MAX: usize = 10;
    for (partition, segment) in segments.iter().take(NAMED_MAX) {
        warn!(
            partition = %partition.name(),
            base_offset = segment.base_offset,
            largest_timestamp = segment.largest_timestamp,
            "a segment contains future timestamp(s), making it ineligible to be deleted by retention.ms until then"
        );
    }
    if let Some(count @ 1..) = segments.len().checked_sub(NAMED_MAX) {
        warn!("segments of {count} more partitions contain future timestamp(s)");
    }
}

fn checkpoint(broker: &Broker, write: fn(&Directory) -> Result<(), Error>) {
    for directory in broker.partitions().responsive_directories() {
        if let Err(err) = write(directory) {
            error!(%err, "cannot write a checkpoint");
        }
    }
}
