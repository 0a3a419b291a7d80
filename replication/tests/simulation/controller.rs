//! The controllers, as one sequential log of decisions. The decisions are the product's; what carries them out is not here:
//! elections among controllers and their Raft log have tests of their own.

use std::{collections::BTreeMap, sync::Arc};

use protocol::records::metadata::{FeatureLevelRecord, MetadataRecord};
use sordini_replication::{
    cluster::{ClusterImage, PartitionInfo, Resource, ResourceKind},
    controller::{
        Decision, Scene, balance,
        brokers::{self, Registration},
        config::{self, ConfigRules, Operation, OperationKind},
        dice::Dice,
        directories::{self, Place},
        isr::{self, Granted, Wish},
        leaders::{self, Election},
        reassignments::{self, Reassignment},
        sessions::{Heartbeat, Sessions, Step},
        topics::{self, Defaults, NewTopic},
    },
    error::Refusal,
};

use crate::{CLUSTER, TOPIC};

/// `broker.session.timeout.ms`
pub(crate) const SESSION_MS: i64 = 1_000;

pub(crate) struct Controller {
    /// The metadata after each decision. Brokers hear of it later.
    pub(crate) images: Vec<Arc<ClusterImage>>,
    sessions: Sessions,
    dice: Dice,
}

/// What a broker is told about itself.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Standing {
    pub(crate) should_shut_down: bool,
}

impl Controller {
    pub(crate) fn new(seed: u64, has_eligible_leaders: bool) -> Self {
        let mut controller = Self {
            images: vec![Arc::new(ClusterImage::empty(CLUSTER))],
            sessions: Sessions::new(SESSION_MS),
            dice: Dice::new(seed),
        };
        let features = [
            ("metadata.version", 33),
            (
                "eligible.leader.replicas.version",
                i16::from(has_eligible_leaders),
            ),
        ];
        let records = features.map(|(name, feature_level)| {
            MetadataRecord::FeatureLevel(FeatureLevelRecord {
                name: name.to_owned(),
                feature_level,
            })
        });
        controller.decide(|_| Decision {
            records: records.into(),
            answer: (),
        });
        controller
    }

    pub(crate) fn image(&self) -> &Arc<ClusterImage> {
        self.images.last().expect("there is always one")
    }

    pub(crate) fn partitions(&self) -> BTreeMap<i32, Arc<PartitionInfo>> {
        let topic = self.image().topic(TOPIC);
        topic.map_or_else(BTreeMap::new, |topic| topic.partitions.clone())
    }

    fn decide<T>(&mut self, decide: impl FnOnce(&mut Scene<'_>) -> Decision<T>) -> T {
        let before = Arc::clone(self.image());
        let Decision { records, answer } = decide(&mut Scene {
            image: &before,
            rules: &Rules,
            node_id: 0,
            dice: &mut self.dice,
        });
        if !records.is_empty() {
            let mut image = ClusterImage::clone(&before);
            for record in &records {
                let replayed = image.replay(image.offset + 1, record);
                replayed.expect("a decision can be replayed");
            }
            self.images.push(Arc::new(image));
        }
        answer
    }

    pub(crate) fn create(&mut self, assignments: Vec<(i32, Vec<i32>)>, min_in_sync: usize) {
        let topic = NewTopic {
            name: TOPIC.to_owned(),
            partition_count: -1,
            replication_factor: -1,
            assignments,
            configs: vec![(
                "min.insync.replicas".to_owned(),
                Some(min_in_sync.to_string()),
            )],
        };
        let defaults = Defaults {
            partition_count: 1,
            replication_factor: 1,
        };
        let created = self.decide(|scene| topics::create(scene, defaults, &[topic], false));
        assert!(created[0].is_ok(), "{created:?}");
    }

    /// `None` while another process of this broker may be alive.
    pub(crate) fn register(&mut self, registration: &Registration, now: i64) -> Option<i64> {
        let id = registration.broker_id;
        if let Some(known) = self.image().brokers.get(&id)
            && known.incarnation_id != registration.incarnation_id
            && self.sessions.is_alive(id, known.epoch, now)
        {
            return None;
        }
        let registered = self.decide(|scene| brokers::register(scene, registration));
        let epoch = registered.expect("a valid registration");
        let image = Arc::clone(self.image());
        self.sessions.begin(&image.brokers[&id], image.offset, now);
        Some(epoch)
    }

    /// `None` if the broker is not registered in this epoch.
    pub(crate) fn heartbeat(
        &mut self,
        heartbeat: &Heartbeat,
        epoch: i64,
        places: &[Place],
        now: i64,
    ) -> Option<Standing> {
        let id = heartbeat.broker_id;
        self.decide(|scene| directories::assign(scene, id, epoch, places))
            .ok()?;
        let image = Arc::clone(self.image());
        let broker = image.brokers.get(&id).filter(|it| it.epoch == epoch)?;
        self.sessions.hear(heartbeat, now);
        let step = self.sessions.step(&image, broker, heartbeat);
        match step {
            Step::Stay => (),
            Step::Stop => {
                self.fence(id, epoch);
                self.sessions.end(id, epoch);
            }
            Step::Fence => self.fence(id, epoch),
            Step::Unfence => {
                let unfenced = self.decide(|scene| brokers::unfence(scene, id, epoch));
                unfenced.expect("the epoch is right");
            }
            Step::BeginShutdown => {
                let begun =
                    self.decide(|scene| brokers::begin_controlled_shutdown(scene, id, epoch));
                begun.expect("the epoch is right");
                let left_at = self.image().offset;
                self.sessions.leave(id, left_at);
            }
        }
        Some(Standing {
            should_shut_down: step == Step::Stop,
        })
    }

    fn fence(&mut self, id: i32, epoch: i64) {
        let fenced = self.decide(|scene| brokers::fence(scene, id, epoch));
        fenced.expect("the epoch is right");
    }

    /// The connection of a broker has ended, and nothing listens any more where it did.
    pub(crate) fn bury(&mut self, id: i32, epoch: i64) {
        self.sessions.end(id, epoch);
        let known = self.image().brokers.get(&id);
        if known.is_some_and(|known| known.epoch == epoch) {
            self.fence(id, epoch);
        }
    }

    /// Fences brokers that are silent for too long. Returns which.
    pub(crate) fn fence_silent(&mut self, now: i64) -> Vec<i32> {
        let mut fenced = Vec::new();
        while let Some((id, epoch)) = self.sessions.expired(self.image(), now) {
            self.fence(id, epoch);
            fenced.push(id);
        }
        fenced
    }

    pub(crate) fn alter_partitions(
        &mut self,
        id: i32,
        epoch: i64,
        wishes: &[Wish],
    ) -> Result<Vec<Result<Granted, Refusal>>, Refusal> {
        self.decide(|scene| isr::alter(scene, id, epoch, wishes))
    }

    pub(crate) fn prefer_leaders(&mut self) {
        self.decide(|scene| balance::prefer(scene));
    }

    pub(crate) fn find_leaders(&mut self) {
        self.decide(|scene| balance::find_leaders(scene));
    }

    /// An administrator elects a leader that may lack records. Refused where there is a leader.
    pub(crate) fn elect_unclean(&mut self, index: i32) {
        let targets = Some(vec![(TOPIC.to_owned(), vec![index])]);
        self.decide(|scene| leaders::elect(scene, Election::Unclean, &targets));
    }

    /// Moves replicas to these brokers, or takes back the move that is under way. May be refused.
    pub(crate) fn reassign(&mut self, index: i32, replicas: Option<Vec<i32>>) -> bool {
        let wanted = Reassignment {
            topic: TOPIC.to_owned(),
            index,
            replicas,
        };
        let altered = self.decide(|scene| reassignments::alter(scene, &[wanted], true));
        altered[0].is_ok()
    }

    pub(crate) fn configure(&mut self, name: &str, value: &str) {
        let resource = Resource {
            kind: ResourceKind::Topic,
            name: TOPIC.to_owned(),
        };
        let operation = Operation {
            name: name.to_owned(),
            kind: OperationKind::Set,
            value: Some(value.to_owned()),
        };
        let changes = [(resource, vec![operation])];
        let altered = self.decide(|scene| config::alter(scene.image, scene.rules, &changes, false));
        assert!(altered[0].is_ok(), "{altered:?}");
    }
}

/// Takes any value.
struct Rules;

impl ConfigRules for Rules {
    fn validate(
        &self,
        _: &Resource,
        _: &BTreeMap<String, String>,
        _: &BTreeMap<String, String>,
    ) -> Result<(), Refusal> {
        Ok(())
    }

    fn is_list(&self, _: ResourceKind, _: &str) -> bool {
        false
    }

    fn default_value(&self, _: ResourceKind, name: &str) -> Option<String> {
        (name == "min.insync.replicas").then(|| "1".to_owned())
    }
}
