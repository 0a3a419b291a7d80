//! A broker's reports to the controller apart from heartbeats: its log directories and its listeners.

use std::sync::Arc;

use controller::decisions::brokers::{BrokerRegistration, SupportedFeature};
use host::FatalFailure;
use storage::directory::Directory;
use tracing::{error, warn};
use uuid::Uuid;

use crate::broker::Broker;

impl Broker {
    /// Reports the directories of replicas whose assignment in the image is missing or wrong. Returns `false` if the caller must retry
    /// soon. Otherwise a refused report is repeated with the next image.
    pub(crate) async fn report_directories(&self) -> bool {
        let places = self.partitions().unreported_assignments(&self.image());
        if places.is_empty() {
            return true;
        }
        let id = self.node_id();
        let epoch = self.epoch();
        let reporting = self.link().assign_directories(id, epoch, places);
        match reporting.await {
            Ok(Ok(())) => true,
            Ok(Err(refusal)) => {
                error!(%refusal, "the controller refused to record the directories of replicas");
                // This broker stays fenced until the controller knows of a lost log.
                !self.partitions().has_unreported_loss(&self.image())
            }
            Err(err) => {
                error!(%err, "cannot report the directories of replicas to the controller");
                false
            }
        }
    }

    /// Reports this broker's endpoints if listeners were added or removed. Returns `false` if the report failed.
    pub(crate) async fn report_endpoints(&self) -> bool {
        if !self.listeners.take_change() {
            return true;
        }
        let image = self.image();
        let Some(own) = image.brokers.get(&self.node_id()) else {
            return true;
        };
        let features = own.features.iter().map(|(name, (min, max))| SupportedFeature {
            name: name.clone(),
            min: *min,
            max: *max,
        });
        // The incarnation id is unchanged, so the broker keeps its epoch.
        let registration = BrokerRegistration {
            broker_id: self.node_id(),
            cluster_id: image.cluster_id.to_string(),
            incarnation_id: own.incarnation_id,
            endpoints: self.listeners.endpoints(&self.config().advertised_listeners),
            features: features.collect(),
            rack: own.rack.clone(),
            log_dirs: own.log_dirs.clone(),
            previous_epoch: own.epoch,
            ready: true,
        };
        let result = self.register(registration).await;
        if let Ok(Ok(())) = result {
            return true;
        }
        warn!(?result, "the controller does not know the listeners of this broker yet");
        self.listeners.mark_changed();
        false
    }

    /// Reports the cordoned directories to this node's controller, if they have changed.
    pub(crate) async fn report_cordoned(&self) {
        let Some(cordoned) = self.newly_cordoned() else {
            return;
        };
        let id = self.node_id();
        let epoch = self.epoch();
        // A remote controller learns this from heartbeats.
        let Ok(controller) = self.controller() else {
            return;
        };
        match controller.cordon_directories(id, epoch, cordoned).await {
            Ok(Ok(())) => (),
            Ok(Err(refusal)) => {
                error!(%refusal, "the controller refused to record the cordoned directories")
            }
            Err(err) => {
                error!(%err, "cannot report the cordoned directories to the controller")
            }
        }
    }

    /// The configured cordoned directories, if they differ from those in the image.
    pub(super) fn newly_cordoned(&self) -> Option<Vec<Uuid>> {
        let config = self.config();
        let directories = self.partitions().directories().iter();
        let is_cordoned = |one: &&Arc<Directory>| {
            let mut cordoned = config.cordoned_log_dirs.iter();
            cordoned.any(|path| path == one.path())
        };
        let cordoned: Vec<Uuid> = directories.filter(is_cordoned).map(|one| one.id()).collect();
        let image = self.image();
        let known = image.brokers.get(&self.node_id())?;
        (known.cordoned() != cordoned).then_some(cordoned)
    }

    /// Reports the remaining directories after one has failed. The broker fails if none is left, or if the failed one has the metadata log.
    pub(crate) async fn report_failed_directories(&self) {
        let directories = self.partitions().directories();
        let online = directories.iter().filter(|one| !one.is_offline());
        let online: Vec<Uuid> = online.map(|directory| directory.id()).collect();
        if online.len() == directories.len() {
            return;
        }
        let metadata = &self.fixed_config().metadata_log_dir;
        let has_metadata = |one: &&Arc<Directory>| one.path() == metadata;
        let why = if online.is_empty() {
            let paths = directories.iter().map(|one| one.path().display().to_string());
            let paths: Vec<String> = paths.collect();
            FatalFailure::Directory(format!("all log dirs in {} have failed", paths.join(", ")))
        } else if directories.iter().any(|one| has_metadata(&one) && one.is_offline()) {
            FatalFailure::Directory(format!(
                "the metadata log dir {} has failed",
                metadata.display()
            ))
        } else {
            let id = self.node_id();
            let epoch = self.epoch();
            // A remote controller learns this from heartbeats.
            let Ok(controller) = self.controller() else {
                return;
            };
            match controller.fail_directories(id, epoch, online).await {
                Ok(Ok(())) => return,
                Ok(Err(refusal)) => FatalFailure::Process(format!(
                    "the controller refused the report of a failed log dir: {refusal}"
                )),
                Err(err) => FatalFailure::Process(format!(
                    "cannot report a failed log dir to the controller: {err}"
                )),
            }
        };
        self.fail(why);
    }
}
