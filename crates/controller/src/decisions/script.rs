//! A script language for tests of the pure decisions. Each line has one command, and after `=>` its expected output (default: `ok`).
//!
//! ```text
//! broker 1 [RACK | dirs=ID,ID]             a broker registers, and is unfenced
//! restart 1 [dirs=ID,ID]                   the same after a clean shutdown
//! crash 1                                  the same after a crash, before the controller has fenced the broker
//! register 1 clean|killed                  a new process registers, and stays fenced
//! register 1 intact|synced|tail|old        the same after a kill, a power cut with and without flush.messages=1, and on an old disk
//! brokers-report                           brokers that register from now on take part in unclean recovery. A second use ends that.
//! last NAME-INDEX [ID ...]                 sets the last known ELR, as another release or a recovery of the metadata does
//! report BROKER NAME-INDEX END|none [EPOCH:FIRST ...] [start=OFFSET] [committed=OFFSET]
//!                                          a broker reports its log end offset and its leader epochs
//! synced BROKER NAME-INDEX                 a broker has synced its log in the current partition epoch
//! describe NAME-INDEX                      each replica's state, its end offset, and how many offsets its election would lose
//! claim 1                                  a process registers, and expects the id to be unused
//! place BROKER NAME-INDEX DIR              a broker assigns its replica to a log directory
//! online BROKER ID,ID                      a broker's log directories that have not failed
//! cordon BROKER ID,ID|none                 the directories that take no new partitions
//! create NAME COUNT FACTOR [KEY=VALUE]     also: create NAME 0:1,2 1:2,1 (replicas of each partition)
//! delete NAME | grow NAME COUNT [2,1 ...]  (replicas of each new partition)
//! set|append|subtract|unset RESOURCE KEY[=VALUE], replace RESOURCE [KEY=VALUE]
//! fence|unfence|stop|kill|unregister ID
//! disks ID DIR=STATE ...                   a broker reports its disks: healthy, low, full, slow, cannot-lead or hung
//! witness ID                               fences a broker that its witnesses cannot reach
//! elect preferred|unclean|BROKER NAME-INDEX
//! balance                                  runs the controller's periodic leader elections
//! unclean                                  how many elections the metrics count as unclean
//! offline                                  the controller's log message about partitions without a leader
//! isr LEADER NAME-INDEX 1,2 [leader=N] [partition=N] [recovering]
//!                                          the leader proposes this ISR; N is added to the current epoch
//! move NAME-INDEX 1,3 [fixed]              starts a reassignment; fixed: the replication factor may not change
//! move NAME-INDEX cancel
//! balancer NAME-INDEX 1,3|cancel           the balancer starts a move to these replicas, or cancels its move
//! factor NAME FACTOR                       an operator tells the balancer to change a topic's replication factor
//! feature NAME LEVEL upgrade|safe|unsafe [bare]
//!                                          bare: only the level is written, as by another version
//! ids BROKER                               allocates a block of producer ids
//! show NAME-INDEX | leader NAME-INDEX | replicas NAME-INDEX | show RESOURCE
//! ```
//!
//! A resource is `topic:NAME`, `broker:ID` or `broker:`. A command's records are replayed before the next line. A refusal is shown as its
//! reason and message.

use std::collections::BTreeMap;

use ::balancer::{BalancerActions, ReplicaMove, tasks};
use cluster::{ClusterImage, ConfigResource, PartitionKey, ResourceKind, settings::TopicLimits};
use protocol::records::metadata::{FeatureLevelRecord, MetadataRecord};
use rand::{SeedableRng, rngs::SmallRng};
use uuid::Uuid;

use super::{
    Decision, DecisionContext, balancer,
    brokers::{self, BrokerRegistration, SupportedFeature},
    configs::{self, ConfigOperation, ConfigRules, OperationKind},
    directories::{self, DirectoryAssignment},
    disks,
    features::{self, FeatureUpdate, SupportedLevels, UpgradeType},
    isr::{self, IsrMember, IsrProposal},
    leaders::{self, ElectionType},
    preferred_leaders, producer_ids,
    reassignments::{self, Reassignment},
    recovery::{
        self, BrokerReport, IntactLogs, LogEnd, LogReports, ReplicaLogReport,
        description::{self, LeaderlessPartition},
        unclean_elections,
    },
    topics::{self, MorePartitions, NewTopic, TopicDefaults, TopicRef},
};
use crate::error::{ChangeRefusal, RefusalCause};

const CLUSTER: &str = "cluster";

#[track_caller]
pub(super) fn check(script: &str) {
    let mut cluster = Cluster::new();
    for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (command, want) = match line.split_once("=>") {
            Some((command, want)) => (command.trim(), Some(want.trim())),
            None => (line, None),
        };
        let got = cluster.run(command);
        match want {
            Some(want) => assert_eq!(got, want, "after `{command}`"),
            None => assert_eq!(got, "ok", "after `{command}`"),
        }
    }
    // A snapshot of the final image must replay to the same image.
    let mut again = ClusterImage::empty(CLUSTER);
    for record in cluster.image.records() {
        again.replay(0, &record).unwrap();
    }
    assert_eq!(again.records(), cluster.image.records());
}

struct Cluster {
    image: ClusterImage,
    rng: SmallRng,
    incarnations: u128,
    /// `None` while the brokers run Apache Kafka, which does not report its logs.
    reports: Option<LogReports>,
    disks: disks::DiskReports,
    unclean_elections: u64,
}

impl Cluster {
    fn new() -> Cluster {
        let mut image = ClusterImage::empty(CLUSTER);
        for (name, feature_level) in
            [("metadata.version", 33), ("eligible.leader.replicas.version", 1)]
        {
            let name = name.to_owned();
            let record = FeatureLevelRecord { name, feature_level };
            image.replay(image.offset + 1, &MetadataRecord::FeatureLevel(record)).unwrap();
        }
        Cluster {
            image,
            rng: SmallRng::seed_from_u64(7),
            incarnations: 0,
            reports: None,
            disks: disks::DiskReports::new(),
            unclean_elections: 0,
        }
    }

    fn run(&mut self, command: &str) -> String {
        let words: Vec<&str> = command.split_whitespace().collect();
        match words[..] {
            ["broker", id, ref more @ ..] => {
                let registration = self.registration(number(id), -1, more.first().copied());
                self.decide(|ctx| shown(register(ctx, &registration), |_| ok()))
            }
            ["kill", id] => {
                let id = number(id);
                self.decide(|ctx| shown(brokers::fence(ctx, id, epoch(ctx, id)), |()| ok()));
                let registration = self.registration(id, -1, None);
                self.decide(|ctx| shown(register(ctx, &registration), |_| ok()))
            }
            ["restart", id, ref more @ ..] => {
                let id = number(id);
                let epoch = self.image.brokers[&id].epoch;
                let registration = self.registration(id, epoch, more.first().copied());
                self.decide(|ctx| shown(register(ctx, &registration), |_| ok()))
            }
            ["register", id, how] => {
                let id = number(id);
                let known = self.image.brokers.get(&id).map(|it| it.epoch);
                let epoch = known.filter(|_| how == "clean").unwrap_or(-1);
                let intact = match how {
                    "intact" => known.zip(Some(None)),
                    "synced" => {
                        known.zip(Some(Some(self.image.topics().map(|it| it.id).collect())))
                    }
                    "tail" => known.zip(Some(Some([].into()))),
                    "old" => Some((-1, None)),
                    _ => None,
                };
                let intact = intact.map(|(broker_epoch, topics)| IntactLogs {
                    broker_epoch,
                    incarnation_ids: [].into(),
                    topics,
                });
                let registration =
                    BrokerRegistration { ready: false, ..self.registration(id, epoch, None) };
                self.decide(|ctx| {
                    shown(brokers::register(ctx, known, &registration, intact.as_ref()), |_| ok())
                })
            }
            ["brokers-report"] => {
                self.reports = self.reports.is_none().then(LogReports::default);
                ok()
            }
            ["report", id, target, end, ref epochs @ ..] => {
                self.report(number(id), target, end, epochs)
            }
            ["synced", id, target] => {
                let ((key, info), mut report) = (self.find(target), BrokerReport::default());
                report.synced.insert(key, info.partition_epoch);
                self.heartbeat(number(id), report)
            }
            ["last", target, ref ids @ ..] => {
                let ((topic_id, index), _) = self.find(target);
                let mut record = super::partition_change::unchanged(topic_id, index);
                record.last_known_elr = Some(ids.iter().copied().map(number).collect());
                self.decide(|_| (vec![record.into()], ok()))
            }
            ["unclean"] => self.unclean_elections.to_string(),
            ["describe", target] => self.describe(target),
            ["leader", target] => {
                let (topic, index) = partition(target);
                self.image.partition(&topic, index).unwrap().leader.to_string()
            }
            ["claim", id] => {
                let registration = self.registration(number(id), -1, None);
                self.decide(|ctx| {
                    let (records, response) =
                        brokers::register(ctx, None, &registration, None).into_parts();
                    (
                        records,
                        response
                            .map_or_else(|it| refused(ChangeRefusal::bare(it.reason)), |_| ok()),
                    )
                })
            }
            ["offline"] => {
                description::summary(&self.image, &self.reports.clone().unwrap_or_default())
                    .unwrap_or_else(|| "none".to_owned())
            }
            ["crash", id] => {
                // The broker registers again before it is fenced.
                let registration = self.registration(number(id), -1, None);
                self.decide(|ctx| shown(register(ctx, &registration), |_| ok()))
            }
            ["place", id, target, directory] => {
                let (topic, index) = partition(target);
                let assignment = DirectoryAssignment {
                    topic_id: self.image.topic(&topic).unwrap().id,
                    index,
                    directory: Uuid::from_u128(number(directory)),
                };
                self.broker(id, |ctx, id, epoch| directories::assign(ctx, id, epoch, &[assignment]))
            }
            ["online", id, ids] => {
                self.broker(id, |ctx, id, epoch| directories::fail(ctx, id, epoch, &uuids(ids)))
            }
            ["cordon", id, ids] => self.broker(id, |ctx, id, epoch| {
                let cordoned = if ids == "none" { Vec::new() } else { uuids(ids) };
                directories::cordon(ctx, id, epoch, &cordoned)
            }),
            ["disks", id, ref states @ ..] => {
                let id = number(id);
                self.disks.insert(id, disks::tests::parse(states));
                let reports = self.disks.clone();
                self.decide(|ctx| {
                    shown(disks::relieve(ctx, id, epoch(ctx, id), &reports), |it| it.to_string())
                })
            }
            ["fence", id] => self.broker(id, brokers::fence),
            ["witness", id] => self.broker(id, brokers::fence_witnessed),
            ["unfence", id] => self.broker(id, brokers::unfence),
            ["stop", id] => {
                let id = number(id);
                self.decide(|ctx| {
                    let epoch = epoch(ctx, id);
                    shown(brokers::begin_controlled_shutdown(ctx, id, epoch), |_| ok())
                })
            }
            ["unregister", id] => {
                let id = number(id);
                self.decide(|ctx| shown(brokers::unregister(ctx, id), |()| ok()))
            }
            ["create", name, ref rest @ ..] => self.create(name, rest),
            ["delete", name] => {
                let topics = [TopicRef::Name(name.to_owned())];
                self.decide(|ctx| first(topics::delete(ctx.image, &topics), |_| ok()))
            }
            ["grow", topic, count, ref assignments @ ..] => {
                let more = MorePartitions {
                    topic: topic.to_owned(),
                    count: number(count),
                    assignments: (!assignments.is_empty())
                        .then(|| assignments.iter().map(|ids| list(ids)).collect()),
                };
                self.decide(|ctx| first(topics::create_partitions(ctx, &[more], false), |()| ok()))
            }
            [verb @ ("set" | "append" | "subtract" | "unset"), on, config] => {
                let (name, value) = match config.split_once('=') {
                    Some((name, value)) => (name, Some(value.to_owned())),
                    None => (config, None),
                };
                let kind = match verb {
                    "set" => OperationKind::Set,
                    "append" => OperationKind::Append,
                    "subtract" => OperationKind::Subtract,
                    _ => OperationKind::Delete,
                };
                let name = name.to_owned();
                let changes = [(resource(on), vec![ConfigOperation { name, kind, value }])];
                self.decide(|ctx| {
                    first(configs::alter(ctx.image, ctx.rules, &changes, false), |()| ok())
                })
            }
            ["replace", on, ref configs @ ..] => {
                let changes = [(resource(on), pairs(configs))];
                self.decide(|ctx| {
                    first(configs::replace(ctx.image, ctx.rules, &changes, false), |()| ok())
                })
            }
            ["elect", kind, target] => {
                let (topic, index) = partition(target);
                let election = match kind {
                    "preferred" => ElectionType::Preferred,
                    _ => ElectionType::Unclean,
                };
                let targets = Some(vec![(topic, vec![index])]);
                let reports = self.reports.clone().unwrap_or_default();
                self.decide(|ctx| {
                    let decided =
                        leaders::elect(ctx, election, &targets, kind.parse().ok(), &reports);
                    let elected = decided.response[0].partitions[0].1.clone();
                    (decided.records, elected.map_or_else(refused, |()| ok()))
                })
            }
            ["balance"] => {
                let more = |has_more: bool| if has_more { "more".to_owned() } else { ok() };
                let reports = self.disks.clone();
                let mut balance = |decide: &dyn Fn(&DecisionContext<'_>) -> Decision<bool>| {
                    self.decide(|ctx| {
                        let decided = decide(ctx);
                        let (records, has_more) = decided.into_parts();
                        (records, more(has_more))
                    })
                };
                let preferred = balance(&|ctx| preferred_leaders::prefer(ctx, &reports));
                let found = balance(&preferred_leaders::find_leaders);
                if preferred == ok() { found } else { preferred }
            }
            ["isr", broker, target, ids, ref more @ ..] => {
                self.alter_isr(number(broker), target, &list(ids), more)
            }
            ["move", target, to, ref more @ ..] => {
                let (topic, index) = partition(target);
                let wanted =
                    Reassignment { topic, index, replicas: (to != "cancel").then(|| list(to)) };
                let may_change_factor = !more.contains(&"fixed");
                self.decide(|ctx| {
                    first(reassignments::alter(ctx, &[wanted], may_change_factor), |()| ok())
                })
            }
            ["balancer", target, to] => {
                let (topic, index) = partition(target);
                let topic_id = self.image.topic(&topic).unwrap().id;
                let info = self.image.partition(&topic, index).unwrap();
                let mut actions = BalancerActions::default();
                match to {
                    "cancel" => actions.cancel.push((topic_id, index)),
                    _ => actions.start.push(ReplicaMove {
                        topic: topic.clone(),
                        topic_id,
                        index,
                        partition_epoch: info.partition_epoch,
                        before: info.replicas.clone(),
                        after: list(to),
                        reason: ::balancer::MoveReason::Other,
                        size_bytes: 0,
                    }),
                }
                self.carry_out(actions)
            }
            ["factor", topic, factor] => {
                let id = self.image.topic(topic).unwrap().id;
                let updates = vec![tasks::TaskUpdate::Factor(id, Some(number(factor)))];
                self.carry_out(BalancerActions { updates, ..BalancerActions::default() })
            }
            ["replicas", target] => {
                let (topic, index) = partition(target);
                format!("{:?}", self.image.partition(&topic, index).unwrap().replicas)
            }
            ["feature", name, level, direction, ref more @ ..] => {
                let update = FeatureUpdate {
                    feature: name.to_owned(),
                    level: number(level),
                    direction: match direction {
                        "upgrade" => UpgradeType::Upgrade,
                        "safe" => UpgradeType::SafeDowngrade,
                        _ => UpgradeType::UnsafeDowngrade,
                    },
                };
                let supported = supported();
                self.decide(|ctx| {
                    let updates = [update];
                    let decided = match more {
                        ["bare"] => features::update(ctx.image, &supported, 1, &updates, false),
                        _ => features::finalize(ctx, &supported, &updates, false),
                    };
                    shown(decided, |()| ok())
                })
            }
            ["ids", broker] => {
                let id = number(broker);
                self.decide(|ctx| {
                    let epoch = epoch(ctx, id);
                    let allocated = producer_ids::allocate(ctx, id, epoch);
                    shown(allocated, |block| {
                        format!("{}..{}", block.first, block.first + block.count)
                    })
                })
            }
            ["show", what] if what.contains(':') => self.show_configs(&resource(what)),
            ["show", what] => self.show_partition(what),
            _ => panic!("unknown command: {command}"),
        }
    }

    fn create(&mut self, name: &str, rest: &[&str]) -> String {
        let mut topic = NewTopic {
            name: name.trim_matches('"').to_owned(),
            partition_count: -1,
            replication_factor: -1,
            ..NewTopic::default()
        };
        match rest {
            [assignment, ..] if assignment.contains(':') => {
                topic.assignments = rest
                    .iter()
                    .map(|assignment| {
                        let (index, ids) = assignment.split_once(':').unwrap();
                        (number(index), list(ids))
                    })
                    .collect();
            }
            [count, factor, configs @ ..] => {
                topic.partition_count = number(count);
                topic.replication_factor = number(factor);
                topic.configs = pairs(configs);
            }
            _ => {}
        }
        let defaults = TopicDefaults { partition_count: 1, replication_factor: Some(1) };
        self.decide(|ctx| {
            first(topics::create(ctx, defaults, &[], &[topic], false), |created| {
                format!("{}x{}", created.partition_count, created.replication_factor)
            })
        })
    }

    fn carry_out(&mut self, actions: BalancerActions) -> String {
        let reports = self.disks.clone();
        let show =
            |done: BalancerActions| if done.is_empty() { "dropped".to_owned() } else { ok() };
        self.decide(|ctx| shown(balancer::decide(ctx, actions, &reports), show))
    }

    fn report(&mut self, id: i32, target: &str, end: &str, more: &[&str]) -> String {
        let epochs = more.iter().filter_map(|it| it.split_once(':'));
        let epochs = epochs.map(|(epoch, first)| (number(epoch), number(first)));
        let offset = |name| more.iter().find_map(|it| it.strip_prefix(name)).map(number);
        let log = (end != "none").then(|| {
            let mut log = LogEnd::new(number(end), epochs.collect());
            log.start_offset = offset("start=").or(Some(0));
            log.high_watermark = offset("committed=");
            log
        });
        let ((key, info), mut report) = (self.find(target), BrokerReport::default());
        let leader_epoch = info.leader_epoch;
        report.logs.insert(key, ReplicaLogReport { leader_epoch, log });
        self.heartbeat(id, report)
    }

    fn find(&self, target: &str) -> (PartitionKey, &cluster::PartitionInfo) {
        let (topic, index) = partition(target);
        let topic = self.image.topic(&topic).unwrap();
        ((topic.id, index), &topic.partitions[&index])
    }

    fn heartbeat(&mut self, id: i32, report: BrokerReport) -> String {
        let reports = self.reports.as_mut().unwrap();
        reports.note(&self.image, id, self.image.brokers[&id].epoch, report);
        let reports = reports.clone();
        self.decide(|ctx| (recovery::decide(ctx, &reports).records, ok()))
    }

    fn describe(&self, target: &str) -> String {
        let (topic, index) = partition(target);
        let topic = self.image.topic(&topic).unwrap();
        let reports = self.reports.as_ref().unwrap();
        let replicas =
            LeaderlessPartition::of(&self.image, reports, topic, index).unwrap().replicas;
        let shown = replicas.iter().filter_map(|it| Some((it, it.log?)));
        let shown = shown.map(|(it, log)| {
            format!("{} {} {} -{}", it.broker_id, it.state, log.end_offset, log.given_up)
        });
        Vec::from_iter(shown).join(", ")
    }

    fn alter_isr(&mut self, broker: i32, target: &str, ids: &[i32], more: &[&str]) -> String {
        let (topic, index) = partition(target);
        let topic = self.image.topic(&topic).unwrap().clone();
        let known = topic.partitions.get(&index);
        let delta = |name: &str| {
            let found = more.iter().find_map(|word| word.strip_prefix(name));
            found.map_or(0, number::<i32>)
        };
        let proposal = IsrProposal {
            topic_id: topic.id,
            index,
            leader_epoch: known.map_or(0, |it| it.leader_epoch) + delta("leader="),
            partition_epoch: known.map_or(0, |it| it.partition_epoch) + delta("partition="),
            isr: ids
                .iter()
                .map(|&broker_id| IsrMember {
                    broker_id,
                    broker_epoch: self.image.brokers[&broker_id].epoch,
                })
                .collect(),
            recovering: more.contains(&"recovering"),
        };
        let reports = self.disks.clone();
        let altered = self.decide(|ctx| {
            let decided = isr::alter(ctx, broker, epoch(ctx, broker), &[proposal], &reports);
            let granted = decided.response.clone().unwrap().remove(0);
            (decided.records, granted.map_or_else(refused, |_| ok()))
        });
        if altered == ok() { self.show_partition(target) } else { altered }
    }

    fn broker(
        &mut self,
        id: &str,
        change: impl FnOnce(&DecisionContext<'_>, i32, i64) -> Decision<Result<(), ChangeRefusal>>,
    ) -> String {
        let id = number(id);
        self.decide(|ctx| shown(change(ctx, id, epoch(ctx, id)), |()| ok()))
    }

    /// `more` is the broker's rack, or its directories as `dirs=1,2`.
    fn registration(
        &mut self,
        id: i32,
        previous_epoch: i64,
        more: Option<&str>,
    ) -> BrokerRegistration {
        self.incarnations += 1;
        let dirs = more.and_then(|more| more.strip_prefix("dirs="));
        let rack = more.filter(|_| dirs.is_none());
        let log_dirs = match dirs {
            Some(dirs) => uuids(dirs),
            None => vec![Uuid::from_u128(1000 + u128::try_from(id).unwrap())],
        };
        BrokerRegistration {
            broker_id: id,
            cluster_id: CLUSTER.to_owned(),
            incarnation_id: Uuid::from_u128(self.incarnations),
            endpoints: Vec::new(),
            features: supported()
                .into_iter()
                .chain(self.reports.as_ref().map(|_| (recovery::FEATURE.to_owned(), (0, 1))))
                .map(|(name, (min, max))| SupportedFeature { name, min, max })
                .collect(),
            rack: rack.map(str::to_owned),
            log_dirs,
            previous_epoch,
            ready: true,
        }
    }

    fn decide(
        &mut self,
        decide: impl FnOnce(&mut DecisionContext<'_>) -> (Vec<MetadataRecord>, String),
    ) -> String {
        let mut ctx = DecisionContext {
            image: &self.image,
            rules: &Rules,
            node_id: 1,
            rng: &mut self.rng,
            drained: None,
        };
        let (records, response) = decide(&mut ctx);
        self.unclean_elections += unclean_elections(&self.image, &records);
        for record in records {
            let offset = self.image.offset + 1;
            self.image.replay(offset, &record).unwrap();
        }
        response
    }

    fn show_partition(&self, what: &str) -> String {
        let (topic, index) = partition(what);
        let Some(partition) = self.image.partition(&topic, index) else {
            return "none".to_owned();
        };
        let mut shown = format!(
            "leader {} epoch {} isr {:?}",
            partition.leader, partition.leader_epoch, partition.isr
        );
        if !partition.eligible_leader_replicas.is_empty() {
            shown += &format!(" eligible {:?}", partition.eligible_leader_replicas);
        }
        if !partition.last_known_eligible_leader_replicas.is_empty() {
            shown += &format!(" last {:?}", partition.last_known_eligible_leader_replicas);
        }
        if partition.leader_recovering {
            shown += " recovering";
        }
        if partition.is_reassigning() {
            shown += &format!(" replicas {:?}", partition.replicas);
        }
        for (what, ids) in
            [("adding", &partition.adding_replicas), ("removing", &partition.removing_replicas)]
        {
            if !ids.is_empty() {
                shown += &format!(" {what} {ids:?}");
            }
        }
        // Only where a test has given brokers directories to choose from.
        if self.image.brokers.values().any(|broker| broker.log_dirs[0] < Uuid::from_u128(1000)) {
            let dirs: Vec<u128> = partition.directories.iter().map(Uuid::as_u128).collect();
            shown += &format!(" in {dirs:?}");
        }
        shown
    }

    fn show_configs(&self, resource: &ConfigResource) -> String {
        let configs = self.image.configs_of(resource).into_iter();
        let pairs = configs.flat_map(|configs| configs.iter());
        let pairs: Vec<String> = pairs.map(|(name, value)| format!("{name}={value}")).collect();
        pairs.join(" ")
    }
}

/// Rules for tests: `cleanup.policy` is a list, `retention.ms` must be a number, and every other config is valid.
pub(crate) struct Rules;

impl ConfigRules for Rules {
    fn validate(
        &self,
        _: &ConfigResource,
        proposed: &BTreeMap<String, String>,
        _: &BTreeMap<String, String>,
    ) -> Result<(), ChangeRefusal> {
        match proposed.get("retention.ms") {
            Some(value) if value.parse::<i64>().is_err() => {
                Err(ChangeRefusal::new(RefusalCause::InvalidConfig, "not a number"))
            }
            _ => Ok(()),
        }
    }

    fn is_list(&self, _: ResourceKind, name: &str) -> bool {
        name == "cleanup.policy"
    }

    fn default_value(&self, _: ResourceKind, name: &str) -> Option<String> {
        match name {
            "cleanup.policy" => Some("delete".to_owned()),
            "min.insync.replicas" => Some("1".to_owned()),
            _ => None,
        }
    }

    fn static_topic_limits(&self) -> TopicLimits {
        TopicLimits {
            internal_topics: [("__consumer_offsets".to_owned(), usize::MAX)].into(),
            ..TopicLimits::default()
        }
    }
}

fn supported() -> SupportedLevels {
    [
        ("metadata.version", (7, 33)),
        ("eligible.leader.replicas.version", (0, 1)),
        ("transaction.version", (0, 2)),
    ]
    .map(|(name, range)| (name.to_owned(), range))
    .into()
}

/// Registers a broker, and replaces any existing registration of its id.
fn register(
    ctx: &mut DecisionContext<'_>,
    registration: &BrokerRegistration,
) -> Decision<Result<i64, ChangeRefusal>> {
    let known = ctx.image.brokers.get(&registration.broker_id);
    brokers::register(ctx, known.map(|it| it.epoch), registration, None)
}

fn shown<T>(
    decided: Decision<Result<T, ChangeRefusal>>,
    show: impl FnOnce(T) -> String,
) -> (Vec<MetadataRecord>, String) {
    let (records, response) = decided.into_parts();
    (records, response.map_or_else(refused, show))
}

fn first<T>(
    decided: Decision<Vec<Result<T, ChangeRefusal>>>,
    show: impl FnOnce(T) -> String,
) -> (Vec<MetadataRecord>, String) {
    let (records, responses) = decided.into_parts();
    let mut responses = responses.into_iter();
    let response = responses.next().expect("the request had one item");
    (records, response.map_or_else(refused, show))
}

fn ok() -> String {
    "ok".to_owned()
}

fn refused(refusal: ChangeRefusal) -> String {
    refusal.to_string()
}

fn epoch(ctx: &DecisionContext<'_>, id: i32) -> i64 {
    ctx.image.brokers.get(&id).map_or(-1, |broker| broker.epoch)
}

fn resource(text: &str) -> ConfigResource {
    let (kind, name) = text.split_once(':').expect("kind:name");
    let kind = match kind {
        "topic" => ResourceKind::Topic,
        "broker" => ResourceKind::Broker,
        _ => ResourceKind::Group,
    };
    let name = name.to_owned();
    ConfigResource { kind, name }
}

fn pairs(configs: &[&str]) -> Vec<(String, Option<String>)> {
    configs
        .iter()
        .map(|config| match config.split_once('=') {
            Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
            None => ((*config).to_owned(), None),
        })
        .collect()
}

fn partition(text: &str) -> (String, i32) {
    let (topic, index) = text.rsplit_once('-').expect("topic-index");
    (topic.to_owned(), number(index))
}

fn list(text: &str) -> Vec<i32> {
    text.split(',').filter(|id| !id.is_empty()).map(number).collect()
}

fn uuids(text: &str) -> Vec<Uuid> {
    let ids = text.split(',').map(number);
    ids.map(Uuid::from_u128).collect()
}

fn number<T: std::str::FromStr>(text: &str) -> T {
    text.parse().unwrap_or_else(|_| panic!("not a number: {text}"))
}
