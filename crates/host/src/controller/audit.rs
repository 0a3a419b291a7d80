//! The audit of the changes that the active controller makes by itself.

use std::collections::BTreeMap;

use balancer::BalancerActions;
use controller::{
    decisions::leaders::ElectionType,
    error::{Error, ProposalResult},
};
use uuid::Uuid;

use super::ActiveController;
use crate::request::audit::{self, AuditOutcome, ResourceChange};

impl ActiveController {
    /// Elects the leaders that are due, and logs them. Returns whether there may be more.
    pub(super) async fn elect_due_leaders(&self, election: ElectionType) -> Result<bool, Error> {
        let kind =
            if matches!(election, ElectionType::Preferred) { "preferred" } else { "unclean" };
        let (elected, has_more) = self.decisions().elect_due_leaders(election).await?;
        let mut topics: BTreeMap<Uuid, Vec<String>> = BTreeMap::new();
        for it in elected {
            let value = format!("{}={kind} replica {}", it.partition_id, it.leader);
            topics.entry(it.topic_id).or_default().push(value);
        }
        for (id, values) in topics {
            let resource = self.topic_name(id);
            let change = topic_change("ElectLeaders", &resource, &values);
            self.audit_log.record(
                &audit::component("controller"),
                change,
                &AuditOutcome::Succeeded,
            );
        }
        Ok(has_more)
    }

    /// Carries out the balancer's actions, and logs them. Returns those that were still valid.
    pub(super) async fn apply_balancing(
        &self,
        actions: BalancerActions,
    ) -> ProposalResult<BalancerActions> {
        let applied = self.decisions().apply_balancing(actions.clone()).await;
        match &applied {
            Ok(Ok(applied)) => self.record_balancing(applied, &AuditOutcome::Succeeded),
            // Only an operator's request can be refused, and that has its own line.
            Ok(Err(_)) => (),
            Err(err) => self.record_balancing(&actions, &audit::outcome_of_failure(err)),
        }
        applied
    }

    /// Logs that the balancer has set a topic's setting. `setting` reads `key=value`.
    pub(super) fn record_topic_setting(&self, topic: &str, setting: String) {
        let values = [setting];
        let change = topic_change("IncrementalAlterConfigs", topic, &values);
        self.audit_log.record(&audit::component("balancer"), change, &AuditOutcome::Succeeded);
    }

    fn record_balancing(&self, actions: &BalancerActions, outcome: &AuditOutcome) {
        let caller = audit::component("balancer");
        let reassignment = |topic: &str, values: &[String]| {
            let change = topic_change("AlterPartitionReassignments", topic, values);
            self.audit_log.record(&caller, change, outcome);
        };
        for it in &actions.start {
            let values = [format!("{}={:?}", it.index, it.after), format!("reason={}", it.reason)];
            reassignment(&it.topic, &values);
        }
        for (id, index) in &actions.cancel {
            reassignment(&self.topic_name(*id), &[format!("{index}=cancel")]);
        }
        for id in &actions.unregister {
            let resource = &id.to_string();
            let change = ResourceChange {
                operation: "UnregisterBroker",
                resource_type: "broker",
                resource,
                values: &[],
                previous: &[],
            };
            self.audit_log.record(&caller, change, outcome);
        }
    }

    /// Returns the id in place of the name of a topic that has just been deleted.
    fn topic_name(&self, id: Uuid) -> String {
        let image = self.image();
        image
            .topic_by_id(id)
            .map_or_else(|| storage::properties::encode_uuid(id), |it| it.name.to_string())
    }
}

fn topic_change<'a>(
    operation: &'a str,
    resource: &'a str,
    values: &'a [String],
) -> ResourceChange<'a> {
    ResourceChange { operation, resource_type: "topic", resource, values, previous: &[] }
}
