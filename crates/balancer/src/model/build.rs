//! Builds the model from the image and the brokers' reports.

use std::collections::{BTreeSet, HashMap};

use cluster::{ClusterImage, PartitionKey};

use super::{BrokerSpace, ClusterModel, ModelBroker, ModelPartition, ModelTopic};
use crate::{
    BalancerInput,
    directories::limit_bytes,
    load::{self, DiskLoad, LoadReports, WriteRate},
    obstacles::Obstacles,
    sizes::RecentSizes,
    status::{BrokerLoad, BrokerState},
    tasks::BalancerTasks,
};

/// Write rates count as known if at most one in this many bytes goes to a partition whose rate has not settled.
const UNSETTLED_ONE_IN: u64 = 20;

impl<'a> ClusterModel<'a> {
    pub(crate) fn new(
        input: BalancerInput<'a>,
        tasks: &BalancerTasks,
        sizes: &RecentSizes,
        is_dead: impl Fn(i32) -> bool,
        is_resting: impl Fn(PartitionKey) -> bool,
    ) -> Self {
        let mut model = Self {
            settings: input.settings,
            brokers: brokers(input, tasks, is_dead),
            topics: Vec::with_capacity(input.image.topic_count()),
            partitions: Vec::new(),
            rackless_id: None,
            knows_write_rates: false,
            moves: Vec::new(),
            obstacles: Obstacles::default(),
        };
        model.assign_racks(input.image);
        for topic in input.image.topics() {
            model.add_topic(input.image, topic, tasks, &is_resting);
        }
        model.weigh(input.reports);
        for at in 0..model.partitions.len() {
            let (least_bytes, peak_bytes) =
                sizes.extremes(model.key_of(at), model.partitions[at].size_bytes);
            model.partitions[at].peak_bytes = peak_bytes;
            model.add_load(at);
            model.replace_leader(at, false);
            let partition = &model.partitions[at];
            for id in &partition.info.replicas {
                if let Some(broker) = model.position_of(*id) {
                    let broker = &mut model.brokers[broker];
                    broker.present.add(partition, *id == partition.info.leader);
                    broker.swing_bytes = broker.swing_bytes.max(peak_bytes - least_bytes);
                }
            }
        }
        model
    }

    /// Gives each broker the number of its rack. While only some brokers have a rack, nothing says that two of the others share one. If
    /// they counted as one rack, the first broker that restarts with `broker.rack` would attract every partition.
    fn assign_racks(&mut self, image: &ClusterImage) {
        let mut staying = self.brokers.iter().filter(|it| {
            image.brokers.contains_key(&it.id)
                && it.state != BrokerState::Dead
                && !it.is_decommissioned
        });
        if staying.clone().any(|it| it.rack_name.is_some()) {
            self.rackless_id = staying.find(|it| it.rack_name.is_none()).map(|it| it.id);
        }
        let mut firsts = HashMap::new();
        for (at, broker) in self.brokers.iter_mut().enumerate() {
            broker.rack = match broker.rack_name {
                None if self.rackless_id.is_some() => at,
                name => *firsts.entry(name).or_insert(at),
            };
        }
    }

    fn add_topic(
        &mut self,
        image: &'a ClusterImage,
        topic: &'a cluster::Topic,
        tasks: &BalancerTasks,
        is_resting: impl Fn(PartitionKey) -> bool,
    ) {
        let first = self.partitions.len();
        for (&index, info) in &topic.partitions {
            let staying = info.replicas.iter().filter(|id| !info.removing_replicas.contains(id));
            let is_own =
                || tasks.moves.get(&(topic.id, index)).is_some_and(|it| it.is_in_progress(info));
            self.partitions.push(ModelPartition {
                topic: self.topics.len(),
                index,
                info,
                replicas: staying.filter_map(|id| self.position_of(*id)).collect(),
                leader: self.position_of(info.leader),
                size_bytes: 0,
                peak_bytes: 0,
                write_rate: 0,
                is_reassigned: info.is_reassigning() && !is_own(),
                is_resting: is_resting((topic.id, index)),
                is_healthy: info.has_leader()
                    && !info.is_reassigning()
                    && info.isr.len() == info.replicas.len(),
            });
        }
        let rack =
            |name| self.brokers.iter().find(|it| it.rack_name == Some(name)).map(|it| it.rack);
        let mut leader_racks = Vec::new();
        for known in self.settings.leader_racks_of(image, &topic.name).into_iter().filter_map(rack)
        {
            leader_racks.extend((!leader_racks.contains(&known)).then_some(known));
        }
        self.topics.push(ModelTopic {
            id: topic.id,
            name: &topic.name,
            partitions: first..self.partitions.len(),
            factor: tasks.factors.get(&topic.id).copied(),
            is_excluded: self.settings.excludes(&topic.name),
            leader_racks,
            counts: Default::default(),
        });
    }

    /// Gives each partition the size of its largest replica, and the write rate that was measured for longest.
    fn weigh(&mut self, reports: &LoadReports) {
        let topics: HashMap<_, _> = self.topics.iter().map(|it| (it.id, &it.partitions)).collect();
        let mut rates = vec![WriteRate::default(); self.partitions.len()];
        for replica in reports.values().flat_map(|it| it.replicas()) {
            // The index is a position in the topic's range, because a topic's partitions are numbered from 0 without gaps.
            let (topic_id, index) = replica.key;
            let at = usize::try_from(index)
                .ok()
                .and_then(|index| (*topics.get(&topic_id)?).clone().nth(index));
            let Some(at) = at else { continue };
            let partition = &mut self.partitions[at];
            partition.size_bytes = partition.size_bytes.max(replica.size_bytes);
            if rates[at].measured_ms < replica.write_rate.measured_ms {
                rates[at] = replica.write_rate;
                partition.write_rate = replica.write_rate.bytes_per_second;
            }
        }
        let all: u64 = rates.iter().map(|it| it.bytes_per_second).sum();
        let unsettled: u64 =
            rates.iter().filter(|it| !it.is_settled()).map(|it| it.bytes_per_second).sum();
        self.knows_write_rates = unsettled <= all / UNSETTLED_ONE_IN;
    }
}

/// The registered brokers, and those that only partitions name.
fn brokers<'a>(
    input: BalancerInput<'a>,
    tasks: &BalancerTasks,
    is_dead: impl Fn(i32) -> bool,
) -> Vec<ModelBroker<'a>> {
    let image = input.image;
    let with_replicas = image.partitions().flat_map(|it| &it.replicas);
    let ids: BTreeSet<i32> = image.brokers.keys().chain(with_replicas).copied().collect();
    let broker = |id: i32| {
        let registered = image.brokers.get(&id).map(|it| &**it);
        let report = input.reports.get(&id);
        let state = match registered {
            _ if is_dead(id) => BrokerState::Dead,
            None => BrokerState::Offline,
            Some(it) if !it.is_active() => BrokerState::Offline,
            Some(it) if it.is_cordoned() => BrokerState::Cordoned,
            Some(_) if report.is_some() => BrokerState::Active,
            Some(it) if it.features.contains_key(load::FEATURE) => BrokerState::Unreported,
            Some(_) => BrokerState::Unsupported,
        };
        let disks = report.map_or(&[][..], |it| it.disks());
        let open = disks.iter().filter(|it| it.takes_replicas);
        // The free room on a disk that takes no replicas does not count, or new replicas would overfill the other disks.
        let usable = |it: &DiskLoad| {
            if it.takes_replicas || open.clone().next().is_none() {
                it.total_bytes
            } else {
                it.total_bytes
                    .min((it.used_bytes() * 100).div_ceil(input.settings.disk_max_percent))
            }
        };
        ModelBroker {
            id,
            rack: 0,
            rack_name: registered.and_then(|it| it.rack.as_deref()),
            state,
            is_decommissioned: tasks
                .decommissions
                .get(&id)
                .is_some_and(|it| it.holds_for(registered)),
            space: BrokerSpace {
                size_bytes: disks.iter().map(|it| it.total_bytes).sum(),
                total_bytes: disks.iter().map(usable).sum(),
                other_bytes: disks.iter().map(|it| it.other_bytes).sum(),
                replica_bytes_max: open
                    .map(|it| {
                        limit_bytes(it.total_bytes, input.settings).saturating_sub(it.other_bytes)
                    })
                    .max(),
            },
            load: BrokerLoad::default(),
            peak_bytes: 0,
            swing_bytes: 0,
            present: BrokerLoad::default(),
        }
    };
    ids.into_iter().map(broker).collect()
}
