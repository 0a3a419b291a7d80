//! Stories of the mirror `dr`. Each change also passes through JSON, and each image through a snapshot.

use protocol::records::metadata::{
    BrokerFeature, ControllerFeature, RegisterBrokerRecord, RegisterControllerRecord,
};
use rand::{SeedableRng, rngs::SmallRng};

use super::*;
use crate::decisions::{
    brokers::{self, BrokerRegistration, SupportedFeature},
    script::Rules,
    topics::TopicRef,
};

const DEFAULTS: TopicDefaults = TopicDefaults { partition_count: 1, replication_factor: Some(1) };
const SOURCE_ID: Uuid = Uuid::from_u128(77);
const NOW: i64 = 1000;

#[test]
fn a_stop_gives_all_partitions_one_new_epoch_and_leaves_other_topics() {
    let mut cluster = Cluster::mirroring(&[("a", 3), ("b", 1)]);
    let topic = cluster.topic("a");
    cluster.replay(Vec::from_iter(epoch_records(&topic, 6).skip(1).take(1)));
    cluster.change(stop("a")).unwrap();
    assert_eq!((cluster.epochs("a"), cluster.epochs("b")), (vec![7, 7, 7], vec![0]));
    let stopped = MirrorState::Stopped { leader_epoch: 7, partition_count: 3, at_ms: NOW };
    assert_eq!(cluster.entry("a").state, stopped);
    assert!(cluster.entry("b").is_mirroring());
}

#[test]
fn clients_can_grow_and_delete_a_copy_only_after_the_stop() {
    let mut cluster = Cluster::mirroring(&[("a", 1)]);
    let more = [MorePartitions { topic: "a".to_owned(), count: 2, assignments: None }];
    let grow = |it: &mut Cluster| it.decide(|ctx| topics::create_partitions(ctx, &more, false));
    assert!(grow(&mut cluster)[0].is_err() && !cluster.delete_topic("a"));
    cluster.change(stop("a")).unwrap();
    assert!(grow(&mut cluster)[0].is_ok() && cluster.delete_topic("a"));
}

#[test]
fn a_round_that_is_older_than_the_stop_changes_nothing() {
    let mut cluster = Cluster::mirroring(&[("a", 1)]);
    let topic_id = cluster.topic("a").id;
    cluster.change(stop(".*")).unwrap();
    for change in [
        add("b", 1),
        MirrorChange::Grow { topic_id, partition_count: 2 },
        MirrorChange::Configure { topic_id, configs: retention("5") },
        MirrorChange::Mark { topic_id, index: 0, leader_epoch: 1, mark: CopyMark::Incomplete },
    ] {
        assert_eq!(cluster.change(change), Err(RefusalCause::InvalidRequest));
    }
}

#[test]
fn a_stopped_topic_returns_after_its_deletion_only_by_a_new_start() {
    let mut cluster = Cluster::mirroring(&[("a", 1)]);
    let old_id = cluster.topic("a").id;
    cluster.change(stop("a")).unwrap();
    assert!(cluster.delete_topic("a"));
    assert_eq!(cluster.change(add("a", 1)), Err(RefusalCause::InvalidRequest));
    cluster.change(start("a", None)).unwrap();
    cluster.change(add("a", 1)).unwrap();
    assert_eq!(cluster.image.mirrored_topics("dr").count(), 1);
    // An undelete would still find that it must seal.
    assert!(!cluster.image.mirrored_topic(old_id).unwrap().is_mirroring());
}

#[test]
fn a_start_after_a_failover_forgets_the_recovery_point() {
    let mut cluster = Cluster::mirroring(&[("a", 1)]);
    cluster.change(MirrorChange::RecoveryPoint { mirror: dr(), at_ms: 9 }).unwrap();
    for (change, point) in
        [(start("b", None), Some(9)), (stop(".*"), Some(9)), (start("b", None), None)]
    {
        cluster.change(change).unwrap();
        assert_eq!(cluster.image.mirror("dr").unwrap().recovery_point_ms, point);
    }
}

#[test]
fn a_selected_name_is_not_created_on_demand_until_the_stop() {
    let mut cluster = Cluster::mirroring(&[]);
    let is_free = |it: &Cluster, name| check_not_selected(&it.image, name).is_ok();
    assert!(!is_free(&cluster, "a") && is_free(&cluster, "__consumer_offsets"));
    cluster.change(stop(".*")).unwrap();
    assert!(is_free(&cluster, "a"));
    assert_eq!(cluster.image.mirror("dr").unwrap().rules, []);
}

#[test]
fn a_second_start_can_exclude_a_topic_that_the_first_has_selected() {
    let mut cluster = Cluster::mirroring(&[]);
    let pattern = MirrorPattern::new(".*", Some("own")).unwrap();
    cluster.change(MirrorChange::Start { mirror: dr(), pattern, takeovers: Vec::new() }).unwrap();
    let mirror = cluster.image.mirror("dr").unwrap();
    assert!(mirror.selects("a") && !mirror.selects("own"));
}

#[test]
fn a_takeover_needs_the_compared_epochs_and_clears_the_marks() {
    let mut cluster = Cluster::mirroring(&[("a", 2)]);
    let topic_id = cluster.topic("a").id;
    let mark = CopyMark::Incomplete;
    cluster.change(MirrorChange::Mark { topic_id, index: 1, leader_epoch: 0, mark }).unwrap();
    let takeover = |leader_epochs: &[i32]| {
        let leader_epochs = leader_epochs.to_vec();
        let (source_topic_id, complete_at_ms) = (Uuid::max(), NOW - 1);
        start("a", Some(TopicTakeover { topic_id, source_topic_id, leader_epochs, complete_at_ms }))
    };
    cluster.change(stop("a")).unwrap();
    assert_eq!(cluster.entry("a").marks.len(), 1);
    assert_eq!(cluster.change(takeover(&[1, 0])), Err(RefusalCause::FencedLeaderEpoch));
    assert_eq!(cluster.change(takeover(&[1])), Err(RefusalCause::FencedLeaderEpoch));
    cluster.change(takeover(&[1, 1])).unwrap();
    let entry = cluster.entry("a");
    assert!(entry.is_mirroring() && entry.marks.is_empty() && entry.source_topic_id.is_max());
    assert_eq!((entry.complete_at_ms, entry.started_at_ms), (NOW - 1, NOW));
    assert_eq!(cluster.epochs("a"), [2, 2]);
}

#[test]
fn a_copy_gets_another_source_without_a_stop_but_only_from_its_own_mirror() {
    let mut cluster = Cluster::mirroring(&[("a", 1)]);
    let takeovers = vec![TopicTakeover {
        topic_id: cluster.topic("a").id,
        source_topic_id: Uuid::max(),
        leader_epochs: vec![0],
        complete_at_ms: NOW,
    }];
    let start_by = |mirror: &str| MirrorChange::Start {
        mirror: mirror.to_owned(),
        pattern: MirrorPattern::new("a", None).unwrap(),
        takeovers: takeovers.clone(),
    };
    let connection = MirrorConnection::default();
    cluster.change(MirrorChange::Create { mirror: "other".to_owned(), connection }).unwrap();
    assert_eq!(cluster.change(start_by("other")), Err(RefusalCause::InvalidRequest));
    cluster.change(start_by("dr")).unwrap();
    assert!(cluster.entry("a").is_mirroring() && cluster.entry("a").source_topic_id.is_max());
    assert_eq!(cluster.epochs("a"), [1]);
}

#[test]
fn only_the_present_leader_marks_and_a_failure_stays() {
    let mut cluster = Cluster::mirroring(&[("a", 1)]);
    let topic_id = cluster.topic("a").id;
    let mark = |leader_epoch, mark| MirrorChange::Mark { topic_id, index: 0, leader_epoch, mark };
    let failed = |why: &str| CopyMark::Failed(why.to_owned());
    assert_eq!(cluster.change(mark(1, failed("other"))), Err(RefusalCause::FencedLeaderEpoch));
    for it in [CopyMark::Incomplete, failed("first"), CopyMark::Incomplete, failed("second")] {
        cluster.change(mark(0, it)).unwrap();
    }
    assert_eq!(cluster.entry("a").marks[&0], failed("first"));
}

#[test]
fn a_copy_follows_its_source_within_the_limits() {
    let mut cluster = Cluster::mirroring(&[("a", 1)]);
    let topic_id = cluster.topic("a").id;
    let grow = |partition_count| MirrorChange::Grow { topic_id, partition_count };
    let configure = |value| MirrorChange::Configure { topic_id, configs: retention(value) };
    cluster.change(grow(3)).unwrap();
    cluster.change(grow(2)).unwrap();
    assert_eq!(cluster.epochs("a").len(), 3);
    assert_eq!(cluster.change(grow(i32::MAX)), Err(RefusalCause::PolicyViolation));
    assert_eq!(cluster.change(add("b", -1)), Err(RefusalCause::InvalidPartitions));
    assert_eq!(cluster.change(configure("soon")), Err(RefusalCause::InvalidConfig));
    cluster.change(configure("5")).unwrap();
    assert_eq!(**cluster.image.configs_of(&ConfigResource::topic("a")).unwrap(), retention("5"));

    let name = cluster::settings::MAX_PARTITIONS.to_owned();
    let limit = [(ConfigResource::all_brokers(), vec![(name, Some("3".to_owned()))])];
    cluster.decide(|ctx| configs::replace(ctx.image, ctx.rules, &limit, false));
    assert_eq!(cluster.change(grow(4)), Err(RefusalCause::PolicyViolation));
    assert_eq!(cluster.change(add("b", 1)), Err(RefusalCause::PolicyViolation));
}

#[test]
fn a_deleted_mirror_leaves_no_password_and_only_stopped_topics() {
    let mut cluster = Cluster::mirroring(&[("a", 1)]);
    let point = |at_ms| MirrorChange::RecoveryPoint { mirror: dr(), at_ms };
    cluster.change(point(9)).unwrap();
    cluster.change(point(8)).unwrap();
    cluster.change(create(&["other"])).unwrap();
    let mirror = cluster.image.mirror("dr").unwrap();
    assert!(mirror.connection.keys().eq(["other"]) && mirror.selects("b"));
    assert_eq!(mirror.recovery_point_ms, Some(9));

    let delete = || MirrorChange::Delete { mirror: dr() };
    assert_eq!(cluster.change(delete()), Err(RefusalCause::InvalidRequest));
    cluster.change(stop(".*")).unwrap();
    let records = cluster.try_change(delete()).0;
    // A program that takes the entries for ordinary configs must forget them too.
    let removal = MirrorEntry::Setting { mirror: "dr", key: "other", value: None };
    assert!(records.contains(&removal.into()));
    assert!(!cluster.image.has_mirrors() && !cluster.entry("a").is_mirroring());
    assert_eq!(cluster.change(delete()), Err(RefusalCause::ResourceNotFound));
}

#[test]
fn every_node_must_know_mirrors() {
    let mut cluster = Cluster::mirroring(&[("a", 1)]);
    let old_broker = BrokerRegistration {
        broker_id: 2,
        cluster_id: "cluster".to_owned(),
        incarnation_id: Uuid::max(),
        endpoints: Vec::new(),
        features: vec![SupportedFeature { name: "metadata.version".to_owned(), min: 7, max: 33 }],
        rack: None,
        log_dirs: vec![Uuid::max()],
        previous_epoch: -1,
        ready: false,
    };
    let register =
        |it: &mut Cluster| it.decide(|ctx| brokers::register(ctx, None, &old_broker, None));
    assert_eq!(register(&mut cluster).unwrap_err().reason, RefusalCause::UnsupportedVersion);

    let controller = |features| {
        let record = RegisterControllerRecord { features, ..Default::default() };
        vec![MetadataRecord::RegisterController(record)]
    };
    cluster.replay(controller(Vec::new()));
    assert_eq!(cluster.change(add("b", 1)), Err(RefusalCause::UnsupportedVersion));
    cluster.change(stop("a")).unwrap();
    let feature = ControllerFeature { name: FEATURE.to_owned(), ..Default::default() };
    cluster.replay(controller(vec![feature]));
    cluster.change(start("c", None)).unwrap();

    register(&mut cluster).unwrap();
    for change in [create(&[]), start("a", None), add("b", 1)] {
        assert_eq!(cluster.change(change), Err(RefusalCause::UnsupportedVersion));
    }
}

#[test]
fn the_patterns_are_bounded_and_a_stop_of_everything_always_fits() {
    let mut cluster = Cluster::mirroring(&[]);
    let long = |letter: &str| format!("(?x){letter}{}", " ".repeat(20_000));
    cluster.change(stop(&long("a"))).unwrap();
    assert_eq!(cluster.change(stop(&long("b"))), Err(RefusalCause::PolicyViolation));
    cluster.change(stop(".*")).unwrap();
}

struct Cluster {
    image: ClusterImage,
    rng: SmallRng,
}

impl Cluster {
    /// A cluster of one broker, whose mirror selects all topics and has these, with their partition counts.
    fn mirroring(topics: &[(&str, i32)]) -> Self {
        let mut cluster =
            Self { image: ClusterImage::empty("cluster"), rng: SmallRng::seed_from_u64(7) };
        let features = vec![BrokerFeature { name: FEATURE.to_owned(), ..Default::default() }];
        let broker =
            RegisterBrokerRecord { broker_id: 1, features, fenced: false, ..Default::default() };
        cluster.replay(vec![MetadataRecord::RegisterBroker(broker)]);
        cluster.change(create(&["password"])).unwrap();
        cluster.change(start(".*", None)).unwrap();
        topics.iter().for_each(|(name, count)| cluster.change(add(name, *count)).unwrap());
        cluster
    }

    /// Makes the change twice, as after a lost response.
    #[track_caller]
    fn change(&mut self, change: MirrorChange) -> Result<(), RefusalCause> {
        let (_, outcome) = self.try_change(change.clone());
        assert_eq!(self.try_change(change), (Vec::new(), outcome));
        outcome
    }

    fn try_change(
        &mut self,
        change: MirrorChange,
    ) -> (Vec<MetadataRecord>, Result<(), RefusalCause>) {
        let change = serde_json::from_slice(&serde_json::to_vec(&change).unwrap()).unwrap();
        self.decide(|ctx| {
            let (records, outcome) = decide(ctx, DEFAULTS, &[], change, NOW).into_parts();
            Decision::new(records.clone(), (records, outcome.map_err(|it| it.reason)))
        })
    }

    fn delete_topic(&mut self, name: &str) -> bool {
        let topics = [TopicRef::Name(name.to_owned())];
        self.decide(|ctx| topics::delete(ctx.image, &topics))[0].is_ok()
    }

    fn decide<T>(&mut self, decide: impl FnOnce(&mut DecisionContext<'_>) -> Decision<T>) -> T {
        let mut ctx = DecisionContext {
            image: &self.image,
            rules: &Rules,
            node_id: 1,
            rng: &mut self.rng,
            drained: None,
        };
        let (records, response) = decide(&mut ctx).into_parts();
        self.replay(records);
        response
    }

    fn replay(&mut self, records: Vec<MetadataRecord>) {
        records.iter().for_each(|it| self.image.replay(0, it).unwrap());
        let snapshot = self.image.records();
        self.image = ClusterImage::empty("cluster");
        snapshot.iter().for_each(|it| self.image.replay(0, it).unwrap());
    }

    fn topic(&self, name: &str) -> Topic {
        Topic::clone(self.image.topic(name).unwrap())
    }

    fn entry(&self, name: &str) -> &MirroredTopic {
        self.image.mirrored_topic(self.topic(name).id).unwrap()
    }

    fn epochs(&self, name: &str) -> Vec<i32> {
        self.topic(name).partitions.values().map(|it| it.leader_epoch).collect()
    }
}

fn dr() -> String {
    "dr".to_owned()
}

fn create(keys: &[&str]) -> MirrorChange {
    let settings = keys.iter().map(|key| ((*key).to_owned(), "value".to_owned()));
    MirrorChange::Create { mirror: dr(), connection: MirrorConnection(settings.collect()) }
}

fn start(include: &str, takeover: Option<TopicTakeover>) -> MirrorChange {
    let pattern = MirrorPattern::new(include, None).unwrap();
    MirrorChange::Start { mirror: dr(), pattern, takeovers: Vec::from_iter(takeover) }
}

fn stop(include: &str) -> MirrorChange {
    MirrorChange::Stop { mirror: dr(), pattern: MirrorPattern::new(include, None).unwrap() }
}

fn add(name: &str, partition_count: i32) -> MirrorChange {
    MirrorChange::AddTopic {
        mirror: dr(),
        name: name.to_owned(),
        source_topic_id: SOURCE_ID,
        partition_count,
        replication_factor: -1,
        configs: Configs::new(),
    }
}

fn retention(value: &str) -> Configs {
    [("retention.ms".to_owned(), value.to_owned())].into()
}
