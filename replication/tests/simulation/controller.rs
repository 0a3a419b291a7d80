//! The controllers, as one sequential log of decisions. The decisions are the product's; what carries them out is not here:
//! elections among controllers and their Raft log have tests of their own.

use std::{collections::BTreeMap, sync::Arc};

use ::balancer::Actions;
use cluster::{ClusterImage, PartitionInfo, Resource, ResourceKind};
use controller::{
    decisions::{
        Context, Decision, balancer,
        brokers::{self, Registration},
        configs::{self, ConfigRules, Operation, OperationKind},
        directories,
        features::{self, Direction, Supported, Update},
        isr::{self, IsrProposal, LeaderAndIsr},
        leaders::{self, Election},
        preferred_leaders,
        reassignments::{self, Reassignment},
        recovery::{self, Intact, Reports, description::Description},
        rng::Rng,
        sessions::{Heartbeat, Sessions, Step, Succession},
        topics::{self, Defaults, NewTopic},
        witnesses::Evidence,
    },
    error::Refusal,
};
use protocol::records::metadata::{FeatureLevelRecord, MetadataRecord};
use sordini_replication::lease::Grant;

use crate::{CLUSTER, TOPIC, network::Attachments, witness_time};

/// `broker.session.timeout.ms`
pub(crate) const SESSION_MS: i64 = 1_000;

pub(crate) const MIN_ISR: &str = "min.insync.replicas";

pub(crate) const FLUSH_MESSAGES: &str = "flush.messages";

pub(crate) const ELIGIBLE_LEADERS: &str = "eligible.leader.replicas.version";

pub(crate) struct Controller {
    /// The metadata after each decision. Brokers hear of it later.
    pub(crate) images: Vec<Arc<ClusterImage>>,
    /// A majority of the controllers runs.
    pub(crate) is_up: bool,
    /// When the last request of each broker came, or this controller took over. A broker that was told to stop is not in here.
    /// The checker compares the product's sessions with this.
    pub(crate) contacts: BTreeMap<i32, i64>,
    epoch: i32,
    file: File,
    mistake: Option<Mistake>,
    sessions: Sessions,
    evidence: Evidence,
    reports: Reports,
    dice: Rng,
}

/// A planted fault, to see that the checker finds it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mistake {
    /// Enabling eligible leader replicas writes no `min.insync.replicas`.
    UpgradeLeavesMinIsrToFiles,
    /// A new controller gives a broker's id to any process until the broker's first heartbeat.
    TakeOverEndsSessions,
    /// A broker that registers after a clean stop keeps its leaderships.
    RestartKeepsLeaderships,
}

/// What a probe of a registered broker's address shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Probe {
    Responds,
    HasEnded,
    Nothing,
}

/// What a broker is told about itself.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BrokerStatus {
    pub(crate) should_shut_down: bool,
    /// `None` while the broker is fenced.
    pub(crate) grant: Option<Grant>,
}

impl Controller {
    pub(crate) fn new(
        seed: u64,
        has_eligible_leaders: bool,
        file: File,
        mistake: Option<Mistake>,
    ) -> Self {
        let mut controller = Self {
            images: vec![Arc::new(ClusterImage::empty(CLUSTER))],
            is_up: true,
            contacts: BTreeMap::new(),
            epoch: 0,
            file,
            mistake: None,
            sessions: Sessions::new(SESSION_MS),
            evidence: Evidence::default(),
            reports: Reports::default(),
            dice: Rng::new(seed),
        };
        let record = MetadataRecord::FeatureLevel(FeatureLevelRecord {
            name: "metadata.version".to_owned(),
            feature_level: 33,
        });
        controller.decide(|_| Decision {
            records: vec![record],
            answer: (),
        });
        controller.set_eligible_leaders(has_eligible_leaders);
        Self {
            mistake,
            ..controller
        }
    }

    /// Another controller becomes active, which has a file of its own.
    pub(crate) fn take_over(&mut self, file: File, now: i64) {
        (self.is_up, self.file) = (true, file);
        self.epoch += 1;
        (self.evidence, self.reports) = Default::default();
        let image = Arc::clone(self.image());
        let brokers = image.brokers.values().map(|it| &**it);
        self.sessions
            .take_over(self.epoch, brokers.clone(), image.offset, now);
        self.contacts = brokers.clone().map(|it| (it.id, now)).collect();
        if self.mistake == Some(Mistake::TakeOverEndsSessions) {
            brokers.for_each(|it| self.sessions.end(it.id, it.epoch));
        }
    }

    pub(crate) fn set_eligible_leaders(&mut self, is_enabled: bool) {
        let updates = [Update {
            feature: ELIGIBLE_LEADERS.to_owned(),
            level: is_enabled.into(),
            direction: match is_enabled {
                true => Direction::Upgrade,
                false => Direction::SafeDowngrade,
            },
        }];
        let mistake = self.mistake;
        let updated = self.decide(|ctx| match mistake {
            Some(Mistake::UpgradeLeavesMinIsrToFiles) => {
                features::update(ctx.image, &supported(), ctx.node_id, &updates, false)
            }
            _ => features::finalize(ctx, &supported(), &updates, false),
        });
        updated.expect("all nodes support it");
    }

    pub(crate) fn image(&self) -> &Arc<ClusterImage> {
        self.images.last().expect("there is always one")
    }

    pub(crate) fn partitions(&self) -> BTreeMap<i32, Arc<PartitionInfo>> {
        let topic = self.image().topic(TOPIC);
        topic.map_or_else(BTreeMap::new, |topic| topic.partitions.clone())
    }

    fn decide<T>(&mut self, decide: impl FnOnce(&mut Context<'_>) -> Decision<T>) -> T {
        let before = Arc::clone(self.image());
        let Decision { records, answer } = decide(&mut Context {
            image: &before,
            rules: &self.file,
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

    pub(crate) fn create(
        &mut self,
        assignments: Vec<(i32, Vec<i32>)>,
        min_isr: Option<usize>,
        is_synced: bool,
    ) {
        let config = |count: usize| (MIN_ISR.to_owned(), Some(count.to_string()));
        let synced = is_synced.then(|| (FLUSH_MESSAGES.to_owned(), Some("1".to_owned())));
        let topic = NewTopic {
            name: TOPIC.to_owned(),
            partition_count: -1,
            replication_factor: -1,
            assignments,
            configs: min_isr.map(config).into_iter().chain(synced).collect(),
        };
        let defaults = Defaults {
            partition_count: 1,
            replication_factor: 1,
        };
        let created = self.decide(|ctx| topics::create(ctx, defaults, &[topic], false));
        assert!(created[0].is_ok(), "{created:?}");
    }

    /// `None` while another process of this broker may be alive.
    pub(crate) fn register(
        &mut self,
        registration: &Registration,
        intact: Option<&Intact>,
        probe: Probe,
        now: i64,
    ) -> Option<i64> {
        let id = registration.broker_id;
        let known = self.image().brokers.get(&id).cloned();
        let succession = known
            .as_ref()
            .map(|it| self.sessions.succession(it, registration, now));
        match succession {
            None | Some(Succession::Allowed) => (),
            Some(Succession::IfEnded) if probe == Probe::HasEnded => (),
            Some(Succession::UnlessResponding) if probe != Probe::Responds => (),
            Some(_) => return None,
        }
        let replaced = known.map(|it| it.epoch);
        let keeps_leaderships = self.mistake == Some(Mistake::RestartKeepsLeaderships)
            && replaced == Some(registration.previous_epoch);
        let registered = self.decide(|ctx| {
            let mut decision = brokers::register(ctx, replaced, registration, intact);
            if keeps_leaderships {
                decision
                    .records
                    .retain(|it| matches!(it, MetadataRecord::RegisterBroker(_)));
            }
            decision
        });
        self.contacts.insert(id, now);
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
        attached: Attachments,
        now: i64,
    ) -> Option<BrokerStatus> {
        let id = heartbeat.broker_id;
        self.decide(|ctx| directories::assign(ctx, id, epoch, &attached.places))
            .ok()?;
        let image = Arc::clone(self.image());
        let broker = image.brokers.get(&id).filter(|it| it.epoch == epoch)?;
        self.evidence
            .take(&image, id, &attached.silent, witness_time(now));
        self.sessions.note_heartbeat(heartbeat, now);
        self.contacts.insert(id, now);
        let step = self.sessions.step(&image, broker, heartbeat);
        match step {
            Step::Stay => (),
            Step::Stop => {
                self.fence(id, epoch);
                self.sessions.end(id, epoch);
                self.contacts.remove(&id);
            }
            Step::Fence => self.fence(id, epoch),
            Step::Unfence => {
                let unfenced = self.decide(|ctx| brokers::unfence(ctx, id, epoch));
                unfenced.expect("the epoch is right");
            }
            Step::BeginShutdown => {
                let begun = self.decide(|ctx| brokers::begin_controlled_shutdown(ctx, id, epoch));
                begun.expect("the epoch is right");
                let left_at = self.image().offset;
                self.sessions.leave(id, left_at);
            }
        }
        let image = Arc::clone(self.image());
        self.reports
            .note(&image, id, epoch, attached.logs, witness_time(now));
        if self.reports.allow_election(&image) {
            let reports = self.reports.clone();
            self.decide(|ctx| recovery::elect(ctx, &reports));
        }
        let grant = Grant {
            offset: self.image().offset,
            age_ms: 0,
        };
        Some(BrokerStatus {
            should_shut_down: step == Step::Stop,
            grant: Some(grant).filter(|_| !image.brokers[&id].fenced),
        })
    }

    fn fence(&mut self, id: i32, epoch: i64) {
        let fenced = self.decide(|ctx| brokers::fence(ctx, id, epoch));
        fenced.expect("the epoch is right");
    }

    /// The connection of a broker has ended, whether its process lives or not.
    pub(crate) fn disconnect(&mut self, id: i32) {
        if let Some(known) = self.image().brokers.get(&id).cloned() {
            self.sessions.disconnect(id, known.epoch);
            if known.fenced {
                self.fence(id, known.epoch);
            }
        }
    }

    /// The connection of a broker has ended, and nothing listens any more where it did.
    pub(crate) fn bury(&mut self, id: i32, epoch: i64) {
        self.sessions.end(id, epoch);
        let known = self.image().brokers.get(&id);
        if known.is_some_and(|known| known.epoch == epoch) {
            self.fence(id, epoch);
        }
    }

    /// Fences brokers that are silent for too long, by their sessions or their witnesses. Returns which.
    pub(crate) fn fence_silent(&mut self, now: i64) -> Vec<i32> {
        let mut fenced = Vec::new();
        while let Some((id, epoch)) = self.sessions.expired(self.image(), now) {
            self.fence(id, epoch);
            fenced.push(id);
        }
        for verdict in self.evidence.verdicts(self.image(), 0, witness_time(now)) {
            let (id, epoch) = (verdict.broker_id, verdict.broker_epoch);
            let decided = self.decide(|ctx| brokers::fence_witnessed(ctx, id, epoch));
            fenced.extend(decided.is_ok().then_some(id));
        }
        fenced
    }

    pub(crate) fn alter_partitions(
        &mut self,
        id: i32,
        epoch: i64,
        wishes: &[IsrProposal],
    ) -> Result<Vec<Result<LeaderAndIsr, Refusal>>, Refusal> {
        self.decide(|ctx| isr::alter(ctx, id, epoch, wishes, &Default::default()))
    }

    pub(crate) fn prefer_leaders(&mut self) {
        self.decide(|ctx| preferred_leaders::prefer(ctx, &Default::default()));
    }

    /// Returns the actions that were carried out.
    pub(crate) fn balance(&mut self, actions: Actions) -> Actions {
        self.decide(|ctx| balancer::decide(ctx, actions, &BTreeMap::new()))
    }

    pub(crate) fn find_leaders(&mut self) {
        self.decide(|ctx| preferred_leaders::find_leaders(ctx));
    }

    /// The partitions that wait for an operator because their logs diverge.
    pub(crate) fn diverged(&self) -> Vec<i32> {
        let diverged = self.reports.diverged(self.image());
        diverged.into_iter().map(|(_, index)| index).collect()
    }

    /// An administrator elects a leader that may lack records. Refused where there is a leader.
    pub(crate) fn elect_unclean(&mut self, index: i32) {
        let targets = Some(vec![(TOPIC.to_owned(), vec![index])]);
        let reports = self.reports.clone();
        self.decide(|ctx| leaders::elect(ctx, Election::Unclean, &targets, None, &reports));
    }

    /// Has a provisional leader lead on, if a replica has records that it lacks.
    pub(crate) fn confirm_leader(&mut self, index: i32) {
        let (image, reports) = (Arc::clone(self.image()), self.reports.clone());
        let topic = image.topic(TOPIC).expect("it exists");
        let leader = topic.partitions[&index].leader;
        let waiting = Description::of(&image, &reports, topic, index);
        if 0 <= leader && waiting.is_some_and(|it| it.waits_for.starts_with("an operator")) {
            let targets = Some(vec![(TOPIC.to_owned(), vec![index])]);
            self.decide(|ctx| {
                leaders::elect(ctx, Election::Unclean, &targets, Some(leader), &reports)
            });
        }
    }

    pub(crate) fn unregister(&mut self, id: i32) {
        self.decide(|ctx| brokers::unregister(ctx, id))
            .expect("it is registered");
    }

    /// Moves replicas to these brokers, or takes back the move that is under way. May be refused.
    pub(crate) fn reassign(&mut self, index: i32, replicas: Option<Vec<i32>>) -> bool {
        let wanted = Reassignment {
            topic: TOPIC.to_owned(),
            index,
            replicas,
        };
        let altered = self.decide(|ctx| reassignments::alter(ctx, &[wanted], true));
        altered[0].is_ok()
    }

    pub(crate) fn allows_unclean(&self) -> bool {
        let configs = self.image().config(ResourceKind::Topic, TOPIC);
        let value = configs.and_then(|it| it.get("unclean.leader.election.enable"));
        value.is_some_and(|it| it == "true")
    }

    pub(crate) fn configure(&mut self, name: &str, value: &str) {
        let is_set = self.alter(Resource::topic(TOPIC), name, Some(value.to_owned()));
        assert!(is_set, "{name}={value}");
    }

    /// Sets a config, or deletes it. May be refused.
    pub(crate) fn alter(&mut self, resource: Resource, name: &str, value: Option<String>) -> bool {
        let operation = Operation {
            name: name.to_owned(),
            kind: match value {
                Some(_) => OperationKind::Set,
                None => OperationKind::Delete,
            },
            value,
        };
        let changes = [(resource, vec![operation])];
        let altered = self.decide(|ctx| configs::alter(ctx.image, ctx.rules, &changes, false));
        altered[0].is_ok()
    }
}

/// The levels that all nodes support.
pub(crate) fn supported() -> Supported {
    let ranges = [("metadata.version", (7, 33)), (ELIGIBLE_LEADERS, (0, 1))];
    ranges.map(|(name, range)| (name.to_owned(), range)).into()
}

/// A controller's configuration. It accepts any dynamic value.
pub(crate) struct File {
    pub(crate) min_isr: usize,
}

impl ConfigRules for File {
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
        (name == MIN_ISR).then(|| self.min_isr.to_string())
    }
}
