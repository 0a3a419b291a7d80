//! The partitions on this broker: which there are, where their logs are, and how a new cluster image
//! changes that.
//!
//! Looking a partition up takes no lock. An image is applied by one caller at a time; it opens, creates
//! and removes logs, so it runs where it may wait for the disk.

mod deleted_logs;
mod image_application;
mod log_directories;
mod log_opening;
mod log_restorer;
mod log_retirement;
mod moved_logs;
mod recovery_reports;
mod relocation;
mod relocation_throttle;
mod replica_roles;
mod replica_table;
mod tiered;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    fmt,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, Weak},
};

use arc_swap::ArcSwap;
use cluster::ClusterImage;
pub use cluster::is_tiered;
use controller::decisions::directories::{Assignment, has_directory_ids};
use network::mutex::lock;
use storage::{
    checkpoint::Offsets,
    directory::{Directory, Found, State},
};
use tokio::sync::{Notify, watch};
use tracing::{error, warn};
use uuid::Uuid;

#[doc(hidden)]
pub use self::moved_logs::Moved;
use self::{
    deleted_logs::{Deleted, PendingRemoval},
    recovery_reports::Noted,
    relocation::Relocations,
    replica_table::{Index, Slot},
};
pub use self::{
    relocation::Relocation,
    replica_table::{Missing, TopicPartitions},
};
use crate::{
    partition::{Config, Partition},
    replica::fetchers::Fetchers,
};

/// What a topic's overrides amount to, on top of what holds for all topics now.
pub type ConfigOf = dyn Fn(&BTreeMap<String, String>) -> Config + Send + Sync;

pub struct Partitions {
    node_id: i32,
    directories: Vec<Arc<Directory>>,
    /// Configured, and not usable from the start.
    unusable: Vec<PathBuf>,
    /// A directory has failed, or a replica is somewhere else.
    attention: Arc<Notify>,
    /// Threads that open logs, for each directory.
    openers: usize,
    config_of: Box<ConfigOf>,
    index: ArcSwap<Index>,
    state: Mutex<Applied>,
    /// Renamed logs whose files wait for their removal.
    deleted: Mutex<Deleted>,
    moved: Mutex<Vec<Moved>>,
    /// Held while the logs of a deleted topic are checked or restored. Taken after `state`.
    checking: Mutex<()>,
    /// The newest image that was applied.
    applied: watch::Sender<Option<Arc<ClusterImage>>>,
    /// The newest image that partitions were told of. Held while they are told.
    told: Mutex<ClusterImage>,
    relocations: Relocations,
    /// Topics of which the controller may not know where their replicas are here.
    unplaced: Mutex<HashSet<Uuid>>,
    /// One for each directory. Held while its high watermarks are written.
    checkpointed: Vec<Mutex<Checkpointed>>,
    /// The topics with a partition that [wants reports](controller::decisions::recovery::wants_reports).
    reported: watch::Sender<BTreeSet<Uuid>>,
    /// Taken after `told`.
    noted: Mutex<Noted>,
    /// The partition epoch in which each of those partitions was synced.
    synced: Mutex<BTreeMap<(Uuid, i32), i32>>,
    fetchers: Fetchers,
}

/// What a checkpoint of high watermarks was last written from.
#[derive(Default)]
struct Checkpointed {
    index: Weak<Index>,
    /// In the order of the index.
    high_watermarks: Vec<i64>,
}

/// Only who applies an image touches this.
#[derive(Default)]
struct Applied {
    image: Option<Arc<ClusterImage>>,
    /// Logs that were there at the start and that no image has named yet: name to directory, and to
    /// two when a stop came between the two renames of a [move](relocation).
    unclaimed: HashMap<String, Vec<Arc<Directory>>>,
    /// The next image, which may be the last one again, tries to begin the logs that are missing.
    retries_lost: bool,
}

impl fmt::Debug for Partitions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Partitions({} topics)", self.index.load().by_id.len())
    }
}

impl Partitions {
    /// Looks at what is in the directories. No log is opened before an image asks for it.
    ///
    /// `unusable` are configured directories that could not even be opened.
    /// `openers` is the number of threads for each directory (`num.recovery.threads.per.data.dir`).
    pub fn new(
        node_id: i32,
        directories: Vec<Arc<Directory>>,
        unusable: Vec<PathBuf>,
        openers: usize,
        config_of: Box<ConfigOf>,
        fetchers: Fetchers,
        now: i64,
    ) -> Result<Self, storage::error::Error> {
        let mut state = Applied::default();
        let mut deleted = Deleted::default();
        for directory in &directories {
            deleted.load(directory, now)?;
            for Found { name, state: found } in directory.logs()? {
                match found {
                    State::Live if is_metadata_log(&name) => (),
                    State::Live => {
                        let places = state.unclaimed.entry(name).or_default();
                        places.push(Arc::clone(directory));
                    }
                    State::Deleted | State::Future | State::Stray => (),
                }
            }
        }
        let attention = Arc::<Notify>::default();
        for directory in &directories {
            let attention = Arc::clone(&attention);
            directory.when_offline(move || attention.notify_one());
        }
        Ok(Self {
            node_id,
            checkpointed: directories.iter().map(|_| Mutex::default()).collect(),
            noted: Mutex::default(),
            synced: Mutex::default(),
            directories,
            unusable,
            attention,
            openers,
            config_of,
            index: ArcSwap::default(),
            state: Mutex::new(state),
            deleted: Mutex::new(deleted),
            moved: Mutex::default(),
            checking: Mutex::default(),
            applied: watch::Sender::default(),
            told: Mutex::new(ClusterImage::empty("")),
            relocations: Relocations::default(),
            unplaced: Mutex::default(),
            reported: watch::Sender::default(),
            fetchers,
        })
    }

    /// Nothing is appended any more, from whoever it comes.
    pub fn close(&self) {
        self.fetchers.stop();
        for partition in self.all() {
            partition.close();
        }
    }

    /// What fetches the partitions that other brokers lead.
    pub fn fetchers(&self) -> &Fetchers {
        &self.fetchers
    }

    pub fn directories(&self) -> &[Arc<Directory>] {
        &self.directories
    }

    /// Configured directories that could not be used from the start.
    pub fn unusable(&self) -> &[PathBuf] {
        &self.unusable
    }

    /// Returns when a directory has failed, or a replica has moved to another one: see
    /// [`Partitions::take_offline`] and [`Partitions::misplaced`].
    pub async fn attention(&self) {
        self.attention.notified().await;
    }

    pub fn topic(&self, name: &str) -> Option<Arc<TopicPartitions>> {
        self.index.load().by_name.get(name).cloned()
    }

    pub fn topic_by_id(&self, id: Uuid) -> Option<Arc<TopicPartitions>> {
        self.index.load().by_id.get(&id).cloned()
    }

    pub fn partition(&self, topic: &str, index: i32) -> Result<Arc<Partition>, Missing> {
        match self.index.load().by_name.get(topic) {
            Some(topic) => topic.get(index),
            None => Err(Missing::Unknown),
        }
    }

    /// Every partition, in no order.
    pub fn all(&self) -> Vec<Arc<Partition>> {
        let index = self.index.load();
        index.by_id.values().flat_map(|topic| topic.iter().cloned()).collect()
    }

    /// Partitions whose log is missing or could not be opened, whose directory has failed, or whose topic is tiered while this broker is not.
    pub fn offline_count(&self) -> usize {
        let index = self.index.load();
        index.slots().filter(|slot| slot.partition().is_none()).count()
    }

    /// Takes partitions out of service whose directory has failed. They come back with a restart.
    pub fn take_offline(&self) {
        let _applying = self.lock();
        let mut index = Index::clone(&self.index.load());
        let mut gone = Vec::new();
        let failed = |slot: &Slot| match slot {
            Slot::Here(partition) => partition.home().directory.is_offline(),
            Slot::Offline | Slot::Lost | Slot::Tiered(_) => false,
        };
        let topics = index.by_id.values();
        let hit: Vec<Arc<TopicPartitions>> =
            topics.filter(|topic| topic.slots.values().any(failed)).cloned().collect();
        for topic in &hit {
            let mut topic = TopicPartitions::clone(topic);
            let name = Arc::clone(topic.name());
            for (partition, slot) in &mut topic.slots {
                if failed(slot) {
                    warn!(partition = %format_args!("{name}-{partition}"), "the partition is offline");
                    if let Slot::Here(partition) = std::mem::replace(slot, Slot::Offline) {
                        gone.push(partition);
                    }
                }
            }
            index.insert(topic);
        }
        self.index.store(Arc::new(index));
        // Whoever still fetches one tells its leader that the replica has everything, and it would be in sync again.
        gone.iter().for_each(|partition| partition.close());
        self.fetchers.follow(&gone);
    }

    /// Replicas here of which the image says that they are somewhere else, or does not know yet. Each is returned
    /// until an image agrees.
    pub fn misplaced(&self, image: &ClusterImage) -> Vec<Assignment> {
        if !has_directory_ids(image) {
            return Vec::new();
        }
        let mut unplaced = lock(&self.unplaced);
        let index = self.index.load();
        let mut places = Vec::new();
        unplaced.retain(|id| {
            let (Some(topic), Some(here)) = (image.topic_by_id(*id), index.by_id.get(id)) else {
                // The image may be older than the topic.
                return index.by_id.contains_key(id);
            };
            let before = places.len();
            for (at, info) in &topic.partitions {
                let directory = self.unknown_place(here.get(*at), info);
                places.extend(directory.map(|directory| Assignment {
                    topic_id: topic.id,
                    index: *at,
                    directory,
                }));
            }
            before < places.len() || !Arc::ptr_eq(topic, &here.topic)
        });
        places
    }

    /// Returns when the image with this offset has been applied: what it created can be used.
    pub async fn applied(&self, offset: i64) {
        self.applied_so(|image| offset <= image.offset).await;
    }

    /// Returns when an image has been applied of which this is so.
    pub async fn applied_so(&self, is_so: impl Fn(&ClusterImage) -> bool) {
        let mut applied = self.applied.subscribe();
        let is_so = |image: &Option<Arc<ClusterImage>>| image.as_deref().is_some_and(&is_so);
        // The sender is in `self`.
        let _ = applied.wait_for(is_so).await;
    }

    /// The newest image of which all that is to be here is here; `None` until the first has been applied.
    pub fn applied_image(&self) -> Option<Arc<ClusterImage>> {
        self.applied.borrow().clone()
    }

    /// Writes `replication-offset-checkpoint` in each directory that does not hang, if it would change. Blocks.
    pub fn write_high_watermarks(&self) {
        let directories = self.directories.iter().zip(&self.checkpointed);
        for (directory, checkpointed) in directories.filter(|(it, _)| !it.is_hung()) {
            self.write_high_watermarks_in(directory, &mut lock(checkpointed));
        }
    }

    fn write_high_watermarks_in(
        &self,
        directory: &Arc<Directory>,
        checkpointed: &mut Checkpointed,
    ) {
        // Comparing numbers is much cheaper than building the checkpoint, which is sorted by name.
        let index = self.index.load_full();
        let all = index.slots().filter_map(Slot::partition);
        let current = Checkpointed {
            index: Arc::downgrade(&index),
            high_watermarks: all.map(|it| it.high_watermark()).collect(),
        };
        if current.index.ptr_eq(&checkpointed.index)
            && current.high_watermarks == checkpointed.high_watermarks
        {
            return;
        }
        *checkpointed = current;
        // Offline replicas keep their entries, by which the next start knows that they had logs.
        let offline = index.by_id.values().flat_map(|topic| topic.offline());
        let known =
            |(_, name): (_, String)| Some((name.clone(), directory.committed_offset(&name)?));
        let mut offsets: Offsets = offline.filter_map(known).collect();
        let current = || {
            // Listed under the checkpoint's lock, so that a slow writer does not bring a deleted log back.
            let here = self.all_in(directory).into_iter();
            offsets.extend(here.map(|it| (it.name().to_string(), it.high_watermark())));
            offsets
        };
        if let Err(err) = directory.write_committed(current) {
            error!(%err, "cannot write the high watermarks");
        }
    }

    fn all_in(&self, directory: &Arc<Directory>) -> Vec<Arc<Partition>> {
        let mut all = self.all();
        all.retain(|it| Arc::ptr_eq(&it.home().directory, directory));
        all
    }

    fn lock(&self) -> MutexGuard<'_, Applied> {
        lock(&self.state)
    }
}

fn is_metadata_log(name: &str) -> bool {
    name.rsplit_once('-').is_some_and(|(topic, _)| topic == controller::metadata::log::TOPIC)
}

#[cfg(test)]
mod tests {
    use std::{sync::atomic::AtomicI64, time::Duration};

    use cluster::{METADATA_VERSION, ResourceKind};
    use controller::decisions::undelete::{
        decide,
        plan::{HOLD_MS, Plan, choose},
    };
    use network::stream::Security;
    use protocol::{
        batch::TimestampType,
        records::metadata::{
            ConfigRecord, FeatureLevelRecord, MetadataRecord, PartitionRecord,
            RegisterBrokerRecord, RemoveTopicRecord, TopicRecord,
        },
    };
    use storage::{config::Config as LogConfig, disk, properties::Identity};

    use super::*;
    use crate::{
        admission::Rules,
        partition::tests::MARKER,
        replica::fetchers::{Limits, Settings},
    };

    const NODE: i32 = 1;
    const TOPIC_ID: Uuid = Uuid::from_u128(7);

    /// An idle replica would stay in the leader's fetch session as one that has everything.
    #[tokio::test]
    async fn a_replica_in_a_failed_directory_is_not_fetched_any_more() {
        let dir = tempfile::tempdir().unwrap();
        let partitions = partitions(dir.path());
        partitions.apply(&Arc::new(followed_topic()), 0);
        let partition = partitions.partition("t", 0).expect("it is here");
        assert_eq!(partitions.fetchers().followed().len(), 1);

        let directory = &partitions.directories()[0];
        let failed = directory.set_topic_id("no-such-log", Uuid::from_u128(1));
        assert!(failed.is_err() && directory.is_offline());
        partitions.take_offline();
        assert_eq!(partitions.offline_count(), 1);
        assert!(partitions.fetchers().followed().is_empty());
        assert_eq!(partition.leadership().leader, cluster::NO_LEADER);
    }

    /// A leader would commit what too few replicas have.
    #[tokio::test]
    async fn an_image_that_is_applied_late_takes_nothing_back() {
        let dir = tempfile::tempdir().unwrap();
        let partitions = partitions(dir.path());
        let image = followed_topic();
        partitions.apply(&Arc::new(image.clone()), 0);
        let older = with_config(&image, "min.insync.replicas", "1");
        partitions.switch(&with_config(&older, "min.insync.replicas", "2"), 0);
        partitions.apply(&Arc::new(older), 0);
        let partition = partitions.partition("t", 0).expect("it is here");
        assert_eq!(partition.leadership().min_insync_replicas, 2);
    }

    #[tokio::test]
    async fn high_watermarks_are_checkpointed_only_after_a_change() {
        let dir = tempfile::tempdir().unwrap();
        let partitions = partitions(dir.path());
        let mut image = followed_topic();
        let alone = MetadataRecord::Partition(PartitionRecord {
            replicas: vec![NODE],
            isr: vec![NODE],
            leader: NODE,
            ..followed_partition(1)
        });
        image.replay(image.offset + 1, &alone).expect("it fits");
        partitions.apply(&Arc::new(image), 0);
        partitions.write_high_watermarks();
        let directory = &partitions.directories()[0];
        assert_eq!(directory.committed_offset("t-1"), Some(0));

        // Only a checkpoint that is built anew has the entry again.
        directory.write_committed(Offsets::new).unwrap();
        partitions.write_high_watermarks();
        assert_eq!(directory.committed_offset("t-1"), None);

        let partition = partitions.partition("t", 1).expect("it is here");
        partition.append_marker(&MARKER, 0).unwrap();
        partitions.write_high_watermarks();
        assert_eq!(directory.committed_offset("t-1"), Some(1));
    }

    #[tokio::test]
    async fn a_verification_outlasts_a_move_to_another_directory() {
        let dir = tempfile::tempdir().unwrap();
        let other = tempfile::tempdir().unwrap();
        let partitions = Arc::new(partitions(dir.path()));
        let mut image = followed_topic();
        let alone = MetadataRecord::Partition(PartitionRecord {
            replicas: vec![NODE],
            isr: vec![NODE],
            leader: NODE,
            ..followed_partition(1)
        });
        image.replay(image.offset + 1, &alone).expect("it fits");
        partitions.apply(&Arc::new(image), 0);
        let partition = partitions.partition("t", 1).expect("it is here");
        let guard = || partition.verification_guard(MARKER.producer_id, 0, false, 0);
        for _ in 0..2 {
            partition.append_marker(&MARKER, 0).unwrap();
        }
        // The copy sees only the second marker.
        partition.log().delete_records(1).unwrap();
        let before = guard().unwrap();

        partitions.relocate(&partition, directory(other.path()), || 0);
        while !partitions.relocations().is_empty() {
            tokio::task::yield_now().await;
        }
        assert!(partition.log().dir().starts_with(other.path()));
        assert_eq!(guard().unwrap(), before);
    }

    #[tokio::test]
    async fn a_new_replica_is_remembered_without_a_rewrite_of_many_high_watermarks() {
        let dir = tempfile::tempdir().unwrap();
        let first = partitions(dir.path());
        let many = || (0..1000).map(|index| (format!("u-{index}"), 0)).collect();
        first.directories()[0].write_committed(many).unwrap();
        let checkpoint = dir.path().join("replication-offset-checkpoint");
        let before = std::fs::read(&checkpoint).unwrap();
        first.apply(&Arc::new(with_leader(&followed_topic(), 0, -1)), 0);
        assert!(std::fs::read(&checkpoint).unwrap() == before);
        drop(first);

        // The broker was killed, and has lost the log.
        std::fs::remove_dir_all(dir.path().join("t-0")).unwrap();
        for _ in 0..2 {
            let partitions = partitions(dir.path());
            let mut image = followed_topic();
            let placed = MetadataRecord::Partition(PartitionRecord {
                directories: vec![partitions.directories()[0].id(); 2],
                ..followed_partition(0)
            });
            let leader = MetadataRecord::RegisterBroker(RegisterBrokerRecord {
                broker_id: 2,
                ..RegisterBrokerRecord::default()
            });
            for record in [placed, leader] {
                image.replay(image.offset + 1, &record).expect("it fits");
            }
            partitions.apply(&Arc::new(image), 0);
            assert_eq!(partitions.partition("t", 0).err(), Some(Missing::Offline));
            partitions.write_high_watermarks();
        }
        assert_eq!(
            std::fs::read_to_string(dir.path().join(".sordini_new_logs")).unwrap(),
            "0\n0\n"
        );
        assert_eq!(std::fs::read_to_string(checkpoint).unwrap(), "0\n1\nt 0 0\n");
    }

    /// The image that is applied next may be newer than the one that was switched to.
    #[tokio::test]
    async fn a_config_that_was_only_switched_to_is_taken_back() {
        let dir = tempfile::tempdir().unwrap();
        let partitions = partitions(dir.path());
        let mut image = followed_topic();
        partitions.apply(&Arc::new(image.clone()), 0);
        partitions.switch(&with_config(&image, "min.insync.replicas", "2"), 0);
        image.offset += 2;
        partitions.apply(&Arc::new(image), 0);
        let partition = partitions.partition("t", 0).expect("it is here");
        assert_eq!(partition.leadership().min_insync_replicas, 1);
    }

    #[tokio::test]
    async fn a_partition_that_is_opened_late_gets_the_newest_leader() {
        let dir = tempfile::tempdir().unwrap();
        let partitions = partitions(dir.path());
        let image = followed_topic();
        let elected = with_leader(&image, 0, NODE);
        partitions.switch(&elected, 0);
        partitions.apply(&Arc::new(image), 0);
        partitions.apply(&Arc::new(elected), 0);
        let partition = partitions.partition("t", 0).expect("it is here");
        assert_eq!(partition.leadership().leader, NODE);
        assert!(partitions.fetchers().followed().is_empty());
    }

    /// Without a leader in the response, a producer backs off, and holds back its other partitions of this broker too.
    #[tokio::test]
    async fn waiting_requests_are_told_the_new_leader_of_a_reassigned_partition() {
        let dir = tempfile::tempdir().unwrap();
        let partitions = partitions(dir.path());
        let mut image = with_leader(&followed_topic(), 0, NODE);
        partitions.apply(&Arc::new(image.clone()), 0);
        let partition = partitions.partition("t", 0).expect("it is here");
        let appended = partition.append_marker(&MARKER, 0);
        let appended = appended.expect("it leads");

        let reassigned = MetadataRecord::Partition(PartitionRecord {
            replicas: vec![2, 3],
            isr: vec![2, 3],
            leader: 3,
            leader_epoch: 9,
            partition_epoch: 9,
            ..followed_partition(0)
        });
        image.replay(image.offset + 1, &reassigned).unwrap();
        partitions.apply(&Arc::new(image), 0);

        let deadline = std::time::Instant::now() + Duration::from_secs(60);
        let produced = partition.committed(&appended, true, deadline).await;
        let fetched = partition.check_epoch(appended.leader_epoch);
        for err in [produced.unwrap_err(), fetched.unwrap_err()] {
            let crate::partition::Error::NotLeader { leader, epoch } = err else {
                panic!("{err:?}");
            };
            assert_eq!((leader, epoch), (3, 9));
        }
    }

    #[tokio::test]
    async fn an_election_leaves_the_other_partitions_of_the_topic_alone() {
        let dir = tempfile::tempdir().unwrap();
        let partitions = partitions(dir.path());
        let mut image = followed_topic();
        let second = MetadataRecord::Partition(followed_partition(1));
        image.replay(image.offset + 1, &second).expect("it fits");
        partitions.apply(&Arc::new(image.clone()), 0);
        let leadership =
            |index| Arc::clone(&partitions.partition("t", index).unwrap().leadership());
        let before = leadership(0);
        partitions.apply(&Arc::new(with_leader(&image, 1, NODE)), 0);
        assert_eq!(leadership(1).leader, NODE);
        assert!(Arc::ptr_eq(&before, &leadership(0)));
    }

    /// The controller names eligible leader replicas by this value. The broker's own configuration follows an image later.
    #[tokio::test]
    async fn the_clusters_min_isr_takes_effect_with_the_image_that_has_it() {
        let dir = tempfile::tempdir().unwrap();
        let partitions = partitions(dir.path());
        let mut image = followed_topic();
        partitions.apply(&Arc::new(image.clone()), 0);
        let record = MetadataRecord::Config(ConfigRecord {
            resource_type: ResourceKind::Broker.id(),
            resource_name: String::new(),
            name: "min.insync.replicas".to_owned(),
            value: Some("2".to_owned()),
        });
        image.replay(image.offset + 1, &record).expect("it fits");
        let partition = partitions.partition("t", 0).expect("it is here");
        partitions.switch(&image, 0);
        assert_eq!(partition.leadership().min_insync_replicas, 2);
        partitions.reconfigure();
        assert_eq!(partition.leadership().min_insync_replicas, 2);
    }

    #[tokio::test]
    async fn places_are_told_until_the_controller_knows_them() {
        let dir = tempfile::tempdir().unwrap();
        let partitions = partitions(dir.path());
        let mut image = followed_topic();
        image.features.insert(METADATA_VERSION.to_owned(), 17);
        let image = Arc::new(image);
        partitions.apply(&image, 0);
        let places = partitions.misplaced(&image);
        assert_eq!(places.len(), 1);
        assert_eq!(places[0].directory, partitions.directories()[0].id());
        assert_eq!(partitions.misplaced(&image), places);
    }

    /// Apache Kafka's controllers can turn tiering on and off while this broker runs.
    #[tokio::test]
    async fn a_replica_is_offline_while_its_topic_is_tiered() {
        let dir = tempfile::tempdir().unwrap();
        let partitions = partitions(dir.path());
        let mut image = followed_topic();
        image.features.insert(METADATA_VERSION.to_owned(), 17);
        partitions.apply(&Arc::new(image.clone()), 0);
        let partition = partitions.partition("t", 0).expect("it is here");
        let (batch, _) = MARKER.batch(0);
        partition.log().append(&batch, 0, 0).expect("appended");

        let tiered = with_config(&image, "remote.storage.enable", "true");
        partitions.apply(&Arc::new(tiered.clone()), 0);
        assert!(partitions.fetchers().followed().is_empty());
        assert_eq!(partitions.partition("t", 0).err(), Some(Missing::Offline));
        let reported = partitions.misplaced(&tiered)[0].directory;
        assert_eq!(reported, cluster::LOST_DIRECTORY);

        let local = with_config(&tiered, "remote.storage.enable", "false");
        partitions.apply(&Arc::new(local), 0);
        let partition = partitions.partition("t", 0).expect("it is back");
        assert_eq!(partition.log().end_offset(), 1);
        assert_eq!(partitions.fetchers().followed().len(), 1);
    }

    #[tokio::test]
    async fn a_log_is_kept_if_its_topic_vanishes_with_a_snapshot() {
        for (snapshot_end, state) in [(0, "-delete"), (10, "-stray")] {
            let dir = tempfile::tempdir().unwrap();
            let partitions = partitions(dir.path());
            partitions.apply(&Arc::new(followed_topic()), 0);
            let mut image = ClusterImage::empty("cluster");
            image.offset = 9;
            image.snapshot_end = snapshot_end;
            partitions.apply(&Arc::new(image), 0);
            let logs = partitions.directories()[0].logs().unwrap();
            assert!(matches!(&logs[..], [log] if log.name.ends_with(state)), "{logs:?}");
        }
    }

    /// The log has a record in leader epoch 1. Neither a start nor a snapshot deletes it.
    #[tokio::test]
    async fn a_log_counts_as_moved_only_if_newer_metadata_has_its_partition_elsewhere() {
        let elsewhere = |topic_id, leader_epoch| {
            let name = "t".to_owned();
            let partition = PartitionRecord {
                topic_id,
                replicas: vec![2, 3],
                isr: vec![2, 3],
                leader_epoch,
                partition_epoch: 9,
                ..followed_partition(0)
            };
            let records = [
                MetadataRecord::Topic(TopicRecord { name, topic_id }),
                MetadataRecord::Partition(partition),
            ];
            let mut image =
                ClusterImage::clone(&replayed(&ClusterImage::empty("cluster"), records));
            image.offset = 9;
            image.snapshot_end = 10;
            Arc::new(image)
        };
        for restarts in [true, false] {
            for (image, expected) in [
                (elsewhere(TOPIC_ID, 2), vec![Some((1, 1))]),
                (elsewhere(TOPIC_ID, 1), vec![]),
                (elsewhere(Uuid::from_u128(8), 2), vec![]),
            ] {
                let dir = tempfile::tempdir().unwrap();
                let mut partitions = partitions(dir.path());
                // Without a leader, because a fetcher's task would keep the directory open.
                partitions.apply(&Arc::new(with_leader(&followed_topic(), 0, -1)), 0);
                let (batch, _) = MARKER.batch(0);
                partitions.partition("t", 0).unwrap().log().append(&batch, 1, 0).unwrap();
                if restarts {
                    drop(partitions);
                    partitions = self::partitions(dir.path());
                }
                partitions.apply(&image, 0);
                let moved = partitions.take_moved();
                let directory = &partitions.directories()[0];
                assert_eq!(Vec::from_iter(moved.iter().map(|it| it.end)), expected);
                partitions.remove_expired_in(directory, i64::MAX);
                assert!(matches!(directory.strays()[..], [(_, 1..)]));

                moved.iter().for_each(|it| partitions.delete_moved(it, 0));
                partitions.remove_expired_in(directory, i64::MAX);
                assert_eq!(directory.logs().unwrap().len(), 1 - moved.len());
                assert_eq!(directory.strays().len(), 1 - moved.len());
            }
        }
    }

    #[tokio::test]
    async fn a_held_log_outlasts_its_time_a_full_disk_and_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let (partitions, deleted) = with_deleted_topic(dir.path());
        let now = network::clock::now();
        let undeleted = undelete(&partitions, &deleted, now);
        partitions.remove_expired_in(&partitions.directories()[0], now + 1);
        assert!(!partitions.remove_oldest_deleted(&partitions.directories()[0]));
        drop(partitions);

        let partitions = self::partitions(dir.path());
        partitions.remove_expired_in(&partitions.directories()[0], i64::MAX);
        assert!(!partitions.remove_oldest_deleted(&partitions.directories()[0]));
        partitions.apply(&undeleted, now + 2 * HOLD_MS);
        partitions.remove_expired_in(&partitions.directories()[0], i64::MAX);
        assert_eq!(partitions.partition("t", 0).unwrap().log().end_offset(), 1);
    }

    #[tokio::test]
    async fn a_chosen_replica_that_has_lost_its_copy_begins_no_empty_log() {
        let dir = tempfile::tempdir().unwrap();
        let (mut partitions, deleted) = with_deleted_topic(dir.path());
        let undeleted = undelete(&partitions, &deleted, 0);
        let folder = partitions.directories()[0].logs().unwrap().remove(0);
        std::fs::remove_dir_all(dir.path().join(folder.name)).unwrap();
        for _start in 0..2 {
            partitions.apply(&undeleted, 0);
            assert_eq!(partitions.partition("t", 0).err(), Some(Missing::Offline));
            assert!(!partitions.directories()[0].is_offline());
            drop(partitions);
            partitions = self::partitions(dir.path());
        }
    }

    /// Old versions of the metadata name no directories.
    #[tokio::test]
    async fn a_lost_copy_is_not_replaced_where_its_directory_is_unknown() {
        let dir = tempfile::tempdir().unwrap();
        let (partitions, deleted) = with_deleted_topic(dir.path());
        let mut records = decide(&deleted, &plan(&partitions, 0), 0).records;
        for record in &mut records {
            if let MetadataRecord::Partition(partition) = record {
                partition.directories = vec![cluster::UNASSIGNED_DIRECTORY];
            }
        }
        let folder = partitions.directories()[0].logs().unwrap().remove(0).name;
        std::fs::remove_dir_all(dir.path().join(folder)).unwrap();
        partitions.apply(&replayed(&deleted, records), 0);
        assert_eq!(partitions.partition("t", 0).err(), Some(Missing::Offline));
    }

    #[tokio::test]
    async fn a_topic_that_is_removed_early_says_so_also_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let (partitions, _) = with_deleted_topic(dir.path());
        let removes = || partitions.remove_oldest_deleted(&partitions.directories()[0]);
        assert!(removes() && !removes());
        assert_eq!(partitions.directories()[0].logs().unwrap(), []);
        drop(partitions);
        let reports = self::partitions(dir.path()).deleted_topics(None, 5);
        let why = choose(&reports[0].deletion, &reports, &[NODE]).remove(0).loss.unwrap();
        assert!(why.contains("the disk was nearly full"), "{why}");
    }

    #[tokio::test]
    async fn a_plan_is_carried_out_once_and_only_while_its_copies_are_certain() {
        let dir = tempfile::tempdir().unwrap();
        let (partitions, deleted) = with_deleted_topic(dir.path());
        let plan = plan(&partitions, 0);
        let is_refused =
            |image: &ClusterImage, now| decide(image, &plan, now).into_parts().1.is_err();
        assert!(is_refused(&deleted, 1), "it is too late");
        assert!(is_refused(&replayed(&deleted, [registration(6)]), 0), "the broker has restarted");
        let undeleted = replayed(&deleted, decide(&deleted, &plan, 0).records);
        let again = decide(&undeleted, &plan, 0);
        assert_eq!((again.answer, again.records), (Ok(()), Vec::new()));
        assert!(is_refused(&replayed(&undeleted, [removal()]), 0), "it was deleted again");
    }

    #[tokio::test]
    async fn a_snapshot_tells_that_a_deletion_was_undone_before_the_next_one() {
        for is_outdated in [false, true] {
            let dir = tempfile::tempdir().unwrap();
            let (partitions, mut image) = with_deleted_topic(dir.path());
            if is_outdated {
                image = replayed(&undelete(&partitions, &image, 0), [removal()]);
            }
            drop(partitions);
            let partitions = self::partitions(dir.path());
            partitions.apply(&replayed(&ClusterImage::empty("cluster"), image.records()), 0);
            assert_eq!(partitions.deleted_topics(None, 5).is_empty(), is_outdated);
        }
    }

    /// The only replica of `t` had one record.
    fn with_deleted_topic(dir: &std::path::Path) -> (Partitions, Arc<ClusterImage>) {
        let partition = MetadataRecord::Partition(PartitionRecord {
            replicas: vec![NODE],
            isr: vec![NODE],
            leader: NODE,
            directories: vec![Uuid::nil()],
            ..followed_partition(0)
        });
        let level = MetadataRecord::FeatureLevel(FeatureLevelRecord {
            name: METADATA_VERSION.to_owned(),
            feature_level: 25,
        });
        let image = replayed(&followed_topic(), [level, registration(5), partition]);
        let partitions = partitions(dir);
        partitions.apply(&image, 0);
        let partition = partitions.partition("t", 0).unwrap();
        partition.append_marker(&MARKER, 0).unwrap();
        let deleted = replayed(&image, [removal()]);
        partitions.apply(&deleted, 0);
        (partitions, deleted)
    }

    fn plan(partitions: &Partitions, now: i64) -> Plan {
        partitions.hold_deleted(TOPIC_ID, now).unwrap();
        let reports = partitions.deleted_topics(Some("t"), 5);
        let deletion = reports[0].deletion.clone();
        let choice = choose(&deletion, &reports, &[NODE]).remove(0);
        Plan {
            deletion,
            isrs: [(0, choice.isr)].into(),
            deadline: now,
            endings: Vec::new(),
            partial: [].into(),
        }
    }

    fn undelete(partitions: &Partitions, deleted: &ClusterImage, now: i64) -> Arc<ClusterImage> {
        let decision = decide(deleted, &plan(partitions, now), now);
        assert_eq!(decision.answer, Ok(()));
        replayed(deleted, decision.records)
    }

    fn registration(broker_epoch: i64) -> MetadataRecord {
        MetadataRecord::RegisterBroker(RegisterBrokerRecord {
            broker_id: NODE,
            broker_epoch,
            fenced: false,
            ..RegisterBrokerRecord::default()
        })
    }

    fn removal() -> MetadataRecord {
        MetadataRecord::RemoveTopic(RemoveTopicRecord { topic_id: TOPIC_ID })
    }

    fn replayed(
        image: &ClusterImage,
        records: impl IntoIterator<Item = MetadataRecord>,
    ) -> Arc<ClusterImage> {
        let mut image = image.clone();
        for record in records {
            image.replay(image.offset + 1, &record).expect("it fits");
        }
        Arc::new(image)
    }

    fn with_config(image: &ClusterImage, name: &str, value: &str) -> ClusterImage {
        let mut image = image.clone();
        let record = MetadataRecord::Config(ConfigRecord {
            resource_type: ResourceKind::Topic.id(),
            resource_name: "t".to_owned(),
            name: name.to_owned(),
            value: Some(value.to_owned()),
        });
        image.replay(image.offset + 1, &record).expect("it fits");
        image
    }

    fn with_leader(image: &ClusterImage, partition_id: i32, leader: i32) -> ClusterImage {
        let mut image = image.clone();
        let record = MetadataRecord::Partition(PartitionRecord {
            leader,
            leader_epoch: 1,
            partition_epoch: 1,
            ..followed_partition(partition_id)
        });
        image.replay(image.offset + 1, &record).expect("it fits");
        image
    }

    fn followed_partition(partition_id: i32) -> PartitionRecord {
        PartitionRecord {
            partition_id,
            topic_id: TOPIC_ID,
            replicas: vec![2, NODE],
            isr: vec![2, NODE],
            leader: 2,
            leader_epoch: 0,
            partition_epoch: 0,
            directories: vec![Uuid::nil(); 2],
            ..PartitionRecord::default()
        }
    }

    /// Node 2 leads the only partition.
    fn followed_topic() -> ClusterImage {
        let topic = TopicRecord { name: "t".to_owned(), topic_id: TOPIC_ID };
        let mut image = ClusterImage::empty("cluster");
        for (offset, record) in [
            (0, MetadataRecord::Topic(topic)),
            (1, MetadataRecord::Partition(followed_partition(0))),
        ] {
            image.replay(offset, &record).expect("it fits");
        }
        image
    }

    fn directory(dir: &std::path::Path) -> Arc<Directory> {
        let identity = Identity { cluster_id: "cluster".to_owned(), node_id: NODE };
        Arc::new(Directory::open(disk::real(), dir, &identity, 16, 0).unwrap())
    }

    fn partitions(dir: &std::path::Path) -> Partitions {
        let min_isr = |overrides: &BTreeMap<String, String>| {
            let value = overrides.get("min.insync.replicas");
            value.map_or(1, |value| value.parse().expect("a number"))
        };
        let config = move |overrides: &BTreeMap<String, String>| Config {
            log: LogConfig::default(),
            rules: Rules {
                max_message_bytes: 1 << 20,
                max_decompressed_bytes: 1 << 20,
                timestamp_type: TimestampType::CreateTime,
                timestamp_before_max_ms: i64::MAX,
                timestamp_after_max_ms: i64::MAX,
                compression: None,
                keys_required: false,
                schema_validation: Default::default(),
            },
            min_insync_replicas: min_isr(overrides),
        };
        let settings = Settings {
            node_id: NODE,
            broker_epoch: Arc::new(AtomicI64::new(5)),
            address_of: Box::new(|_| None),
            security: Security::default(),
            is_throttled: Box::new(|_| false),
            now: || 0,
            wait_max: Duration::from_millis(500),
            min_bytes: 1,
            response_max_bytes: 1 << 20,
            partition_max_bytes: 1 << 20,
            backoff_max: Duration::from_secs(1),
            patience: Duration::from_secs(30),
            quota_window: (Duration::from_secs(1), 11),
            cached_bytes: None,
        };
        let limits = Limits { per_broker: 1, throttled_rate: None };
        let fetchers = Fetchers::new(settings, limits);
        let directories = vec![directory(dir)];
        let config = Box::new(config);
        Partitions::new(NODE, directories, Vec::new(), 1, config, fetchers, 0).unwrap()
    }
}
