//! Replays records into an image, and turns an image back into records. [`ClusterImage::replay`] must accept all records that
//! [`ClusterImage::records`] returns.

use std::{collections::BTreeMap, sync::Arc};

use protocol::records::{
    control::ControlRecord,
    metadata::{
        ClientQuotaRecord, ConfigRecord, EntityData, FeatureLevelRecord, MetadataRecord,
        PartitionRecord, TopicRecord,
    },
};
use uuid::Uuid;

use crate::{
    ClusterImage, ConfigResource, METADATA_VERSION, PartitionInfo, QuotaEntity, RegisteredBroker,
    ResourceKind, TieringEnd, Topic, TopicGrowth, TopicRemoval, acls, metric_name,
    mirrors::MirrorTables, tiering,
};

/// A record does not fit the image, so the log differs from what the controller wrote.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("metadata record at offset {offset}: {reason}")]
pub struct ReplayError {
    pub offset: i64,
    pub reason: String,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct MetadataTransaction {
    pub(crate) records: Vec<(i64, MetadataRecord)>,
}

impl ClusterImage {
    /// Applies the record at `offset` to this image.
    pub fn replay(&mut self, offset: i64, record: &MetadataRecord) -> Result<(), ReplayError> {
        let error = |reason: &str| ReplayError { offset, reason: reason.to_owned() };
        match (&mut self.transaction, record) {
            (None, MetadataRecord::BeginTransaction(_)) => {
                self.transaction = Some(Arc::new(MetadataTransaction { records: Vec::new() }));
            }
            (Some(_), MetadataRecord::BeginTransaction(_)) => {
                return Err(error("a metadata transaction within another"));
            }
            (Some(_), MetadataRecord::AbortTransaction(_)) => self.transaction = None,
            (Some(open), MetadataRecord::EndTransaction(_)) => {
                let ended = Arc::clone(open);
                self.transaction = None;
                for (offset, record) in &ended.records {
                    self.apply(*offset, record)?;
                }
            }
            (None, MetadataRecord::AbortTransaction(_) | MetadataRecord::EndTransaction(_)) => {
                return Err(error("the end of a metadata transaction that never began"));
            }
            (Some(open), record) => {
                let records = &mut Arc::make_mut(open).records;
                records.push((offset, record.clone()));
            }
            (None, record) => self.apply(offset, record)?,
        }
        self.offset = self.offset.max(offset);
        Ok(())
    }

    /// Applies a control record. Only the two kinds that describe the quorum change the image.
    pub fn replay_control(&mut self, record: &ControlRecord) {
        match record {
            ControlRecord::KRaftVersion(version) => {
                Arc::make_mut(self.quorum.get_or_insert_default()).version = version.clone();
            }
            ControlRecord::Voters(voters) => {
                Arc::make_mut(self.quorum.get_or_insert_default()).voters = voters.clone();
            }
            _ => {}
        }
    }

    /// The records that rebuild this image from an empty one. Features come first, because they determine how the rest is read. The records
    /// of an open transaction are left out.
    pub fn records(&self) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        let (metadata, others): (Vec<_>, Vec<_>) =
            self.features.iter().partition(|(name, _)| *name == METADATA_VERSION);
        for (name, level) in metadata.into_iter().chain(others) {
            records.push(MetadataRecord::FeatureLevel(FeatureLevelRecord {
                name: name.clone(),
                feature_level: *level,
            }));
        }
        for broker in self.brokers.values() {
            records.push(MetadataRecord::RegisterBroker((&**broker).into()));
        }
        for controller in self.controllers.values() {
            records.push(MetadataRecord::RegisterController((**controller).clone()));
        }
        for topic in self.topics() {
            records.push(MetadataRecord::Topic(TopicRecord {
                name: topic.name.to_string(),
                topic_id: topic.id,
            }));
            for (index, partition) in &topic.partitions {
                records.push(MetadataRecord::Partition(partition.record(topic.id, *index)));
            }
        }
        for (resource, configs) in self.configs() {
            for (name, value) in &**configs {
                records.push(resource.record(name, Some(value.clone())).into());
            }
        }
        records.extend(self.mirror_tables.records());
        for (entity, limits) in self.quotas.iter() {
            for (key, value) in limits {
                let entity = entity.iter().map(|(entity_type, entity_name)| EntityData {
                    entity_type: entity_type.clone(),
                    entity_name: entity_name.clone(),
                });
                records.push(MetadataRecord::ClientQuota(ClientQuotaRecord {
                    entity: entity.collect(),
                    key: key.clone(),
                    value: *value,
                    remove: false,
                }));
            }
        }
        records.extend(self.producer_ids.clone().map(MetadataRecord::ProducerIds));
        let acls = self.acls.with_ids();
        records.extend(acls.map(|(id, acl)| {
            MetadataRecord::AccessControlEntry(acls::record(Uuid::from_u128(id), acl))
        }));
        let scram = self.credentials.values().cloned();
        records.extend(scram.map(MetadataRecord::UserScramCredential));
        let tokens = self.tokens.values().cloned();
        records.extend(tokens.map(MetadataRecord::DelegationToken));
        records
    }

    fn apply(&mut self, offset: i64, record: &MetadataRecord) -> Result<(), ReplayError> {
        use MetadataRecord as R;
        let refused = match record {
            R::RegisterBroker(r) => {
                self.brokers.insert(r.broker_id, Arc::new(RegisteredBroker::from(r)));
                None
            }
            R::UnregisterBroker(r) => match self.brokers.remove(&r.broker_id) {
                Some(broker) if broker.epoch == r.broker_epoch => None,
                _ => Some(format!("no broker {} of that epoch", r.broker_id)),
            },
            R::FenceBroker(r) => self.change_broker(r.id, r.epoch, |b| b.fenced = true),
            R::UnfenceBroker(r) => self.change_broker(r.id, r.epoch, |b| b.fenced = false),
            R::BrokerRegistrationChange(r) => {
                self.change_broker(r.broker_id, r.broker_epoch, |broker| broker.change(r))
            }
            R::RegisterController(r) => {
                self.controllers.insert(r.controller_id, Arc::new(r.clone()));
                None
            }
            R::UnregisterController(r) => {
                self.controllers.remove(&r.controller_id);
                None
            }
            R::Topic(r) => self.add_topic(&r.name, r.topic_id),
            R::RemoveTopic(r) => self.remove_topic(r.topic_id, offset),
            R::Partition(r) => self.set_partition(r),
            R::PartitionChange(r) => self.change_topic(r.topic_id, |topic| {
                match topic.partitions.get_mut(&r.partition_id) {
                    Some(partition) => {
                        Arc::make_mut(partition).change(r);
                        None
                    }
                    None => Some(format!("no partition {}", r.partition_id)),
                }
            }),
            R::ClearElr(r) => self.clear_eligible_leaders(&r.topic_name),
            R::Config(r) if MirrorTables::is_for(r) => {
                let replayed = Arc::make_mut(&mut self.mirror_tables).replay(r);
                replayed.is_none().then(|| format!("an unreadable entry of a mirror: {}", r.name))
            }
            R::Config(r) => self.set_config(r),
            R::FeatureLevel(r) => {
                match r.feature_level {
                    0 => self.features.remove(&r.name),
                    level => self.features.insert(r.name.clone(), level),
                };
                None
            }
            R::ProducerIds(r) => {
                self.producer_ids = Some(r.clone());
                None
            }
            R::ClientQuota(r) => {
                let entity: QuotaEntity = r
                    .entity
                    .iter()
                    .map(|e| (e.entity_type.clone(), e.entity_name.clone()))
                    .collect();
                let quotas = &mut self.quotas;
                let limits = quotas.or_default(entity.clone());
                if r.remove {
                    limits.remove(&r.key);
                } else {
                    limits.insert(r.key.clone(), r.value);
                }
                if limits.is_empty() {
                    quotas.remove(&entity);
                }
                None
            }
            R::AccessControlEntry(r) => {
                Arc::make_mut(&mut self.acls).insert(r.id.as_u128(), acls::entry(r));
                None
            }
            R::RemoveAccessControlEntry(r) => {
                Arc::make_mut(&mut self.acls).remove(r.id.as_u128());
                None
            }
            R::UserScramCredential(r) => {
                self.credentials.insert((r.name.clone(), r.mechanism), r.clone());
                None
            }
            R::RemoveUserScramCredential(r) => {
                self.credentials.remove(&(r.name.clone(), r.mechanism));
                None
            }
            R::DelegationToken(r) => {
                self.tokens.insert(r.token_id.clone(), r.clone());
                None
            }
            R::RemoveDelegationToken(r) => {
                self.tokens.remove(&r.token_id);
                None
            }
            // Old logs have a ZooKeeper migration record, which has no effect.
            R::NoOp(_) | R::ZkMigrationState(_) => None,
            R::BeginTransaction(_) | R::EndTransaction(_) | R::AbortTransaction(_) => {
                unreachable!("replay() keeps transaction markers to itself")
            }
        };
        match refused {
            None => Ok(()),
            Some(reason) => Err(ReplayError { offset, reason }),
        }
    }

    fn change_broker(
        &mut self,
        id: i32,
        epoch: i64,
        change: impl FnOnce(&mut RegisteredBroker),
    ) -> Option<String> {
        match self.brokers.get_mut(&id) {
            Some(broker) if broker.epoch == epoch => {
                change(Arc::make_mut(broker));
                None
            }
            _ => Some(format!("no broker {id} of epoch {epoch}")),
        }
    }

    fn add_topic(&mut self, name: &str, id: Uuid) -> Option<String> {
        if self.topic_ids.get(name).is_some() {
            return Some(format!("a second topic {name}"));
        }
        self.removals.forget(id);
        self.growths.note_topic(id, self.timestamp);
        if self.undeleted(id).is_some() {
            self.resume_tiering(id);
        }
        let name: Arc<str> = Arc::from(name);
        self.topic_ids.insert(name.clone(), id);
        if name.contains('.') {
            self.dotted_names.or_default(metric_name(&name)).push(name.clone());
        }
        self.topics.insert(id, Arc::new(Topic { id, name, partitions: BTreeMap::new() }));
        None
    }

    fn set_partition(&mut self, record: &PartitionRecord) -> Option<String> {
        let (topic_id, index) = (record.topic_id, record.partition_id);
        if let Some(topic) = self.topics.get(&topic_id)
            && !topic.partitions.contains_key(&index)
        {
            let (old_count, timestamp) = (topic.partitions.len(), self.timestamp);
            self.growths.note_partition(TopicGrowth { topic_id, old_count, timestamp });
        }
        self.change_topic(topic_id, |topic| {
            topic.partitions.insert(index, Arc::new(PartitionInfo::from(record)));
            None
        })
    }

    fn remove_topic(&mut self, id: Uuid, offset: i64) -> Option<String> {
        let Some(topic) = self.topics.remove(&id) else {
            return Some(format!("no topic {id}"));
        };
        self.topic_ids.remove(&topic.name);
        self.partition_count -= topic.partitions.len();
        if self.enables_tiering(&topic.name).is_some() || self.tiering_end(id).is_some() {
            self.end_tiering(id, TieringEnd::Deleted);
        }
        let spelled = metric_name(&topic.name);
        if let Some(mut names) = self.dotted_names.remove(&spelled) {
            names.retain(|name| *name != topic.name);
            if !names.is_empty() {
                self.dotted_names.insert(spelled, names);
            }
        }
        let configs = self.configs.remove(&ConfigResource::topic(&topic.name));
        self.removals.remember(TopicRemoval {
            topic,
            configs: configs.unwrap_or_default(),
            offset,
            timestamp: self.timestamp,
        });
        None
    }

    fn change_topic(
        &mut self,
        id: Uuid,
        change: impl FnOnce(&mut Topic) -> Option<String>,
    ) -> Option<String> {
        let Some(topic) = self.topics.get_mut(&id) else {
            return Some(format!("no topic {id}"));
        };
        self.partition_count -= topic.partitions.len();
        let refused = change(Arc::make_mut(topic));
        self.partition_count += topic.partitions.len();
        refused
    }

    /// Clears the eligible leader replicas of the topic `name`, or of all topics if the name is empty.
    fn clear_eligible_leaders(&mut self, name: &str) -> Option<String> {
        let ids: Vec<Uuid> = if name.is_empty() {
            self.topics().map(|topic| topic.id).collect()
        } else {
            self.topic_ids.get(name).copied().into_iter().collect()
        };
        for id in ids {
            self.change_topic(id, |topic| {
                for partition in topic.partitions.values_mut() {
                    let partition = Arc::make_mut(partition);
                    partition.eligible_leader_replicas.clear();
                    partition.last_known_eligible_leader_replicas.clear();
                }
                None
            });
        }
        None
    }

    fn set_config(&mut self, record: &ConfigRecord) -> Option<String> {
        let Some(kind) = ResourceKind::from_id(record.resource_type) else {
            return Some(format!("unknown resource type {}", record.resource_type));
        };
        let is_tiered = |image: &Self| image.enables_tiering(&record.resource_name) == Some(true);
        let was_tiered =
            kind == ResourceKind::Topic && record.name == tiering::ENABLE && is_tiered(self);
        let resource = ConfigResource { kind, name: record.resource_name.clone() };
        match &record.value {
            Some(value) => {
                let configs = self.configs.or_default(resource);
                Arc::make_mut(configs).insert(record.name.clone(), value.clone());
            }
            None => {
                if let Some(configs) = self.configs.get_mut(&resource) {
                    Arc::make_mut(configs).remove(&record.name);
                    if configs.is_empty() {
                        self.configs.remove(&resource);
                    }
                }
            }
        }
        if was_tiered
            && !is_tiered(self)
            && let Some(topic) = self.topic(&record.resource_name)
        {
            self.end_tiering(topic.id, TieringEnd::Disabled(self.timestamp));
        }
        None
    }
}
