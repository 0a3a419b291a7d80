//! The records of mirrors: configs of the topic `sordini:mirrors`, which cannot exist because no name has a colon.
//!
//! | config | value |
//! |---|---|
//! | `mirror:NAME` | its rules, as JSON |
//! | `mirror:NAME:connection:KEY` | one setting. Each has its own record, because certificates are large. |
//! | `mirror:NAME:recovery-point` | ms since the epoch |
//! | `topic:ID` | a [`TopicValue`], as JSON |
//! | `topic:ID:stop` | its leader epoch, partition count and time. It is short, because one batch must hold the stop of a whole mirror. |
//! | `topic:ID:INDEX` | the partition's mark, as JSON |
//!
//! The entries can be replayed in any order, because Apache Kafka takes them for ordinary configs, and does not sort its snapshots.

use std::{collections::BTreeMap, sync::Arc};

use protocol::records::metadata::{ConfigRecord, MetadataRecord};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use uuid::Uuid;

use super::{CopyMark, Mirror, MirrorRule, MirrorState, MirrorTables, MirroredTopic};
use crate::{ConfigResource, ResourceKind};

const RESOURCE: &str = "sordini:mirrors";

/// The fields of a [`MirroredTopic`] that change only when a mirror starts it.
#[derive(Serialize, Deserialize)]
struct TopicValue {
    name: String,
    mirror: String,
    source_topic_id: Uuid,
    started_at_ms: i64,
    complete_at_ms: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    takeover_epoch: Option<i32>,
}

/// One stored fact about a mirror or one of its topics. A value of `None` removes the entry.
#[derive(Clone, Copy)]
pub enum MirrorEntry<'a> {
    /// Creates the mirror if it is new. Its settings and its recovery point must be removed before it is.
    Mirror {
        name: &'a str,
        rules: Option<&'a [MirrorRule]>,
    },
    Setting {
        mirror: &'a str,
        key: &'a str,
        value: Option<&'a str>,
    },
    RecoveryPoint {
        mirror: &'a str,
        at_ms: Option<i64>,
    },
    /// Leaves the topic's state and marks as they are. A new topic is mirroring.
    Topic(&'a MirroredTopic),
    State {
        topic_id: Uuid,
        state: MirrorState,
    },
    Mark {
        topic_id: Uuid,
        index: i32,
        mark: Option<&'a CopyMark>,
    },
}

/// Whether the record's value is a setting of a source, which no tool may show.
pub fn is_secret(record: &ConfigRecord) -> bool {
    MirrorTables::is_for(record) && record.name.split(':').nth(2) == Some("connection")
}

impl MirrorEntry<'_> {
    pub fn record(self) -> ConfigRecord {
        let (name, value) = match self {
            Self::Mirror { name, rules } => (format!("mirror:{name}"), rules.map(to_json)),
            Self::Setting { mirror, key, value } => {
                (format!("mirror:{mirror}:connection:{key}"), value.map(str::to_owned))
            }
            Self::RecoveryPoint { mirror, at_ms } => {
                (format!("mirror:{mirror}:recovery-point"), at_ms.map(to_json))
            }
            Self::Topic(it) => (format!("topic:{}", it.topic_id), Some(to_json(it.value()))),
            Self::State { topic_id, state } => {
                let stop = match state {
                    MirrorState::Mirroring => None,
                    MirrorState::Stopped { leader_epoch, partition_count, at_ms } => {
                        Some(to_json((leader_epoch, partition_count, at_ms)))
                    }
                };
                (format!("topic:{topic_id}:stop"), stop)
            }
            Self::Mark { topic_id, index, mark } => {
                (format!("topic:{topic_id}:{index}"), mark.map(to_json))
            }
        };
        ConfigResource::topic(RESOURCE).record(&name, value)
    }
}

impl From<MirrorEntry<'_>> for MetadataRecord {
    fn from(entry: MirrorEntry<'_>) -> Self {
        Self::Config(entry.record())
    }
}

impl MirrorTables {
    pub(crate) fn is_for(record: &ConfigRecord) -> bool {
        record.resource_type == ResourceKind::Topic.id() && record.resource_name == RESOURCE
    }

    /// Returns `None` if the record does not fit. Skipping it could make a copy writable.
    pub(crate) fn replay(&mut self, record: &ConfigRecord) -> Option<()> {
        let value = record.value.as_deref();
        match (&Vec::from_iter(record.name.splitn(4, ':'))[..], value) {
            (&["mirror", name], Some(rules)) => self.mirror_mut(name).rules = from_json(rules)?,
            (&["mirror", name], None) => drop(self.mirrors.remove(&name.to_owned())),
            (&["mirror", name, "connection", key], _) => {
                let connection = &mut self.mirror_mut(name).connection.0;
                set(connection, key.to_owned(), value.map(str::to_owned));
            }
            (&["mirror", name, "recovery-point"], _) => {
                self.mirror_mut(name).recovery_point_ms = from_json(value.unwrap_or("null"))?;
            }
            (&["topic", id], Some(value)) => {
                let (it, topic): (TopicValue, _) = (from_json(value)?, self.topic_mut(id)?);
                (topic.name, topic.mirror) = (it.name, it.mirror);
                topic.source_topic_id = it.source_topic_id;
                topic.takeover_epoch = it.takeover_epoch;
                (topic.started_at_ms, topic.complete_at_ms) = (it.started_at_ms, it.complete_at_ms);
            }
            (&["topic", id, "stop"], None) => self.topic_mut(id)?.state = MirrorState::Mirroring,
            (&["topic", id, "stop"], Some(stop)) => {
                let (leader_epoch, partition_count, at_ms) = from_json(stop)?;
                self.topic_mut(id)?.state =
                    MirrorState::Stopped { leader_epoch, partition_count, at_ms };
            }
            (&["topic", id, index], _) => {
                let mark = from_json(value.unwrap_or("null"))?;
                set(&mut self.topic_mut(id)?.marks, index.parse().ok()?, mark);
            }
            _ => return None,
        }
        Some(())
    }

    /// The records that rebuild these tables.
    pub(crate) fn records(&self) -> Vec<MetadataRecord> {
        let mut entries = Vec::new();
        for it in self.mirrors.values() {
            let mirror = &*it.name;
            entries.push(MirrorEntry::Mirror { name: mirror, rules: Some(&it.rules) });
            for (key, value) in &*it.connection {
                entries.push(MirrorEntry::Setting { mirror, key, value: Some(value) });
            }
            if let at_ms @ Some(_) = it.recovery_point_ms {
                entries.push(MirrorEntry::RecoveryPoint { mirror, at_ms });
            }
        }
        for it in self.topics.values() {
            entries.push(MirrorEntry::Topic(it));
            if !it.is_mirroring() {
                entries.push(MirrorEntry::State { topic_id: it.topic_id, state: it.state });
            }
            for (&index, mark) in &it.marks {
                entries.push(MirrorEntry::Mark { topic_id: it.topic_id, index, mark: Some(mark) });
            }
        }
        entries.into_iter().map(MetadataRecord::from).collect()
    }

    fn mirror_mut(&mut self, name: &str) -> &mut Mirror {
        let mirror = Arc::make_mut(self.mirrors.or_default(name.to_owned()));
        name.clone_into(&mut mirror.name);
        mirror
    }

    fn topic_mut(&mut self, id: &str) -> Option<&mut MirroredTopic> {
        let topic_id = id.parse().ok()?;
        let topic = Arc::make_mut(self.topics.or_default(topic_id));
        topic.topic_id = topic_id;
        Some(topic)
    }
}

impl MirroredTopic {
    fn value(&self) -> TopicValue {
        TopicValue {
            name: self.name.clone(),
            mirror: self.mirror.clone(),
            source_topic_id: self.source_topic_id,
            started_at_ms: self.started_at_ms,
            complete_at_ms: self.complete_at_ms,
            takeover_epoch: self.takeover_epoch,
        }
    }
}

fn set<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}

fn to_json(value: impl Serialize) -> String {
    // All keys are strings, so this does not fail.
    serde_json::to_string(&value).unwrap_or_default()
}

fn from_json<T: DeserializeOwned>(text: &str) -> Option<T> {
    serde_json::from_str(text).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ClusterImage;

    const ID: &str = "00000000-0000-0000-0000-000000000007";

    /// These texts are on users' disks.
    fn stored() -> Vec<MetadataRecord> {
        let topic = format!(
            r#"{{"name":"a","mirror":"dr","source_topic_id":"{ID}","started_at_ms":2,"complete_at_ms":1}}"#
        );
        vec![
            record(
                "mirror:dr",
                r#"[{"start":{"include":".*","exclude":"t"}},{"stop":{"include":"a"}}]"#,
            ),
            record("mirror:dr:connection:sasl.jaas.config", "hunter2"),
            record("mirror:dr:recovery-point", "60000"),
            record(&format!("topic:{ID}"), &topic),
            record(&format!("topic:{ID}:stop"), "[5,2,9000]"),
            record(&format!("topic:{ID}:0"), r#"{"failed":"why"}"#),
            record(&format!("topic:{ID}:1"), r#""incomplete""#),
        ]
    }

    fn record(name: &str, value: &str) -> MetadataRecord {
        let any = MirrorEntry::Mirror { name: "", rules: None }.record();
        ConfigRecord { name: name.to_owned(), value: Some(value.to_owned()), ..any }.into()
    }

    fn replayed() -> ClusterImage {
        let mut image = ClusterImage::empty("cluster");
        stored().iter().for_each(|it| image.replay(0, it).unwrap());
        image
    }

    #[test]
    fn the_stored_form_is_read_and_written_again() {
        let image = replayed();
        assert_eq!(image.records(), stored());
        let mirror = image.mirror("dr").unwrap();
        assert_eq!(["a", "b", "t"].map(|it| mirror.selects(it)), [false, true, false]);
        let stopped = MirrorState::Stopped { leader_epoch: 5, partition_count: 2, at_ms: 9000 };
        assert_eq!(image.mirrored_topic(ID.parse().unwrap()).unwrap().state, stopped);
    }

    #[test]
    fn a_snapshot_of_apache_kafka_may_have_the_entries_in_any_order() {
        let mut image = ClusterImage::empty("cluster");
        stored().iter().rev().for_each(|it| image.replay(0, it).unwrap());
        assert_eq!(image.records(), stored());
    }

    #[test]
    fn a_copy_counts_as_complete_at_a_recovery_point_only_if_that_follows_its_start() {
        let image = replayed();
        let topic = image.mirrored_topic(ID.parse().unwrap()).unwrap();
        let complete_at_ms = |recovery_point_ms| {
            Mirror { recovery_point_ms, ..Mirror::default() }.complete_at_ms(topic)
        };
        assert_eq!([None, Some(2), Some(3)].map(complete_at_ms), [1, 1, 3]);
    }

    #[test]
    fn a_password_is_neither_a_config_nor_in_the_debug_output() {
        let image = replayed();
        assert_eq!(image.configs().count(), 0);
        assert!(!format!("{image:?}").contains("hunter2"));
        let are_secret = stored()
            .into_iter()
            .map(|it| matches!(it, MetadataRecord::Config(it) if is_secret(&it)));
        assert!(are_secret.eq([false, true, false, false, false, false, false]));
    }

    #[test]
    fn an_unreadable_entry_stops_the_replay_and_its_value_is_not_shown() {
        for name in ["mirror:dr", "mirror:dr:recovery-point", "topic:7", "other"] {
            let err = replayed().replay(1, &record(name, "hunter2")).unwrap_err();
            assert!(!err.to_string().contains("hunter2"), "{err}");
        }
    }
}
