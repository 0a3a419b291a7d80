//! The effective config of a topic, from its overrides in the cluster image and the broker's defaults.

use std::{collections::HashMap, sync::Arc};

use cluster::{ClusterImage, Configs, MinIsr, ResourceKind, Topic, is_tiered};
use protocol::topic_name;

use super::SettingsCallback;
use crate::partition::PartitionSettings;

const REMOTE_STORAGE_ENABLE: &str = "remote.storage.enable";

#[derive(Clone)]
pub(super) struct ConfigResolver {
    node_id: i32,
    settings_of: Arc<SettingsCallback>,
    /// The `min.insync.replicas` of this broker's file.
    static_min_isr: MinIsr,
}

impl ConfigResolver {
    pub(super) fn new(node_id: i32, settings_of: Box<SettingsCallback>) -> Self {
        let static_min_isr = settings_of(&Configs::new()).min_isr;
        Self { node_id, settings_of: Arc::from(settings_of), static_min_isr }
    }

    /// Returns a function from a topic's name to its config. Resolving a config is slow and many topics have the same overrides, so the
    /// function resolves each set of overrides once.
    pub(super) fn for_image<'a>(
        &'a self,
        image: &'a ClusterImage,
    ) -> impl FnMut(&str) -> PartitionSettings + 'a {
        static NO_OVERRIDES: Configs = Configs::new();
        let mut resolved = HashMap::new();
        move |topic| {
            let overrides =
                image.config(ResourceKind::Topic, topic).map_or(&NO_OVERRIDES, |it| &**it);
            if topic_name::is_internal(topic) && overrides.contains_key(REMOTE_STORAGE_ENABLE) {
                // An internal topic is never tiered, because a coordinator loads its state from the local disk.
                let mut overrides = overrides.clone();
                overrides.remove(REMOTE_STORAGE_ENABLE);
                return self.resolve(image, &overrides);
            }
            resolved.entry(overrides).or_insert_with(|| self.resolve(image, overrides)).clone()
        }
    }

    pub(super) fn log_settings(&self, overrides: &Configs) -> storage::config::LogSettings {
        (self.settings_of)(overrides).log
    }

    /// Returns the `file.delete.delay.ms` of a topic without overrides.
    pub(super) fn default_delete_delay_ms(&self) -> i64 {
        self.log_settings(&Configs::new()).file_delete_delay_ms
    }

    /// Returns the `min.insync.replicas` of a topic without its own.
    pub(super) fn default_min_isr(&self, image: &ClusterImage) -> MinIsr {
        image.default_min_isr(self.node_id, self.static_min_isr)
    }

    /// Whether the topic is [tiered](super::tiered), and this broker has no tiered storage.
    pub(super) fn lacks_tiering_for(&self, image: &ClusterImage, topic: &Topic) -> bool {
        let overrides = image.config(ResourceKind::Topic, &topic.name);
        is_tiered(image, topic)
            && overrides.is_some_and(|it| self.log_settings(it).tiering.is_none())
    }

    fn resolve(&self, image: &ClusterImage, overrides: &Configs) -> PartitionSettings {
        let mut settings = (self.settings_of)(overrides);
        // The default of `min.insync.replicas` is taken from `image`, because the broker's own configuration may be an image behind. An ISR
        // and its minimum must come from one image, because the controller names eligible leader replicas by both.
        settings.min_isr = MinIsr::set_in(overrides).unwrap_or_else(|| self.default_min_isr(image));
        settings
    }
}
