//! The two checks of a rolling restart: whether this node is back, and whether it may stop.
//!
//! An error gives the reason. It names no topic, because any client of the metrics port can read it.

use cluster::PartitionInfo;
use futures_util::future::join_all;
use host::request::ListenerRole;
use protocol::program::Part;

use super::{Broker, call_back::Response};

/// The result of a call, by the id of the called node.
type Calls = Vec<(i32, Result<Option<Response>, String>)>;

impl Broker {
    /// Whether the others reach this node, and it has caught up with them. A node that is down does not count.
    pub(crate) async fn check_rollout(&self) -> Result<(), String> {
        let id = self.node_id();
        let image = self.image();
        let partitions = image.topics().flat_map(|it| it.partitions.values());
        if let count @ 1.. = partitions.filter(|it| is_catching_up(id, it)).count() {
            return Err(format!("the broker is not in the ISR of {count} partition(s)"));
        }
        let brokers = image.brokers.values().filter(|it| it.is_active());
        let brokers = brokers.filter(|_| self.fixed_config().is_broker);
        let brokers = self.call_others(brokers.map(|it| it.id), ListenerRole::Broker, Some(id));
        let (brokers, voter) = tokio::join!(brokers, self.check_voter());
        for (other, called) in brokers {
            let response =
                called.map_err(|why| format!("this node does not reach broker {other}: {why}"))?;
            if let Some(why) = response.and_then(|it| it.error) {
                return Err(format!("broker {other} does not reach this node: {why}"));
            }
        }
        voter
    }

    /// Whether partitions keep their `min.insync.replicas`, and the quorum its majority, if this node stops now.
    pub(crate) async fn check_restart(&self) -> Result<(), String> {
        let id = self.node_id();
        let image = self.image();
        let is_needed = |name: &str, index: i32, info: &PartitionInfo| {
            let partition = self.partitions().partition(name, index);
            // A replica that is not open yet is needed if any minimum could need it.
            let min_isr = partition.map_or(usize::MAX, |it| it.leadership().min_insync_replicas);
            let others = info.isr.iter().filter(|it| **it != id).count();
            info.isr.contains(&id) && !suffice(others, min_isr, info.replicas.len())
        };
        let needed = image.topics().map(|topic| {
            let partitions = topic.partitions.iter();
            partitions.filter(|(index, info)| is_needed(&topic.name, **index, info)).count()
        });
        if let count @ 1.. = needed.sum::<usize>() {
            return Err(format!("{count} partition(s) would have too few in-sync replicas"));
        }
        let voters = self.fellow_voters();
        let called = self.call_others(voters.iter().copied(), ListenerRole::Controller, None).await;
        let is_current = |it: &Response| it.has_vote && image.offset <= it.offset;
        let missing = called.into_iter().filter(|(_, called)| {
            !called.as_ref().is_ok_and(|it| it.as_ref().is_none_or(is_current))
        });
        let missing: Vec<i32> = missing.map(|(id, _)| id).collect();
        let others = voters.len().saturating_sub(1 + missing.len());
        if suffice(others, voters.len() / 2 + 1, voters.len()) {
            Ok(())
        } else {
            Err(format!(
                "the quorum would lose its majority: the voters {missing:?} are down or behind"
            ))
        }
    }

    /// The part of [`Self::check_rollout`] that concerns the quorum.
    async fn check_voter(&self) -> Result<(), String> {
        let (voters, Some(own)) = (self.fellow_voters(), self.link().own()) else {
            return Ok(());
        };
        // A controller with a new disk knows only from the metadata that the quorum counts on it.
        let is_counted = !voters.is_empty() || self.image().voter(self.node_id()).is_some();
        if is_counted && own.decisions().part() == Part::Observer {
            return Err("the controller has no vote yet".to_owned());
        }
        if voters.is_empty() {
            return Ok(());
        }
        let leader = own.decisions().quorum().leader;
        if leader < 0 {
            return Err("the quorum has no active controller".to_owned());
        }
        let called =
            self.call_others(voters.into_iter(), ListenerRole::Controller, Some(self.node_id()));
        for (other, called) in called.await {
            match called {
                Ok(Some(Response { error: Some(why), .. })) => {
                    return Err(format!("controller {other} does not reach this node: {why}"));
                }
                Ok(Some(response)) if other == leader && self.image().offset < response.offset => {
                    return Err("the controller is behind the active one".to_owned());
                }
                Err(why) if other == leader => {
                    return Err(format!("this node does not reach the active controller: {why}"));
                }
                _ => (),
            }
        }
        Ok(())
    }

    /// All voters if this node is one of several, and otherwise none.
    fn fellow_voters(&self) -> Vec<i32> {
        let ids: Vec<i32> = self.link().voters().map_or(Vec::new(), |it| it.ids().collect());
        if ids.contains(&self.node_id()) { ids } else { Vec::new() }
    }

    async fn call_others(
        &self,
        ids: impl Iterator<Item = i32>,
        role: ListenerRole,
        caller: Option<i32>,
    ) -> Calls {
        let others: Vec<i32> = ids.filter(|id| *id != self.node_id()).collect();
        let call = |id| async move { (id, self.call_node(id, role, caller).await) };
        join_all(others.into_iter().map(call)).await
    }
}

/// A replica that a reassignment is adding was not in sync before the restart either.
fn is_catching_up(id: i32, partition: &PartitionInfo) -> bool {
    partition.has_leader()
        && partition.replicas.contains(&id)
        && !partition.adding_replicas.contains(&id)
        && !partition.isr.contains(&id)
}

/// Whether `others` of `all` members are enough while one more is away. A minimum that needs all of them would forbid every restart.
fn suffice(others: usize, min: usize, all: usize) -> bool {
    min.min(all.saturating_sub(1)) <= others
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restart_waits_only_for_members_that_can_come_back() {
        for (others, min, all, expected) in [
            (2, 2, 3, true),
            (1, 2, 3, false),
            (1, 1, 3, true),
            (0, 1, 3, false),
            (1, 2, 2, true),
            (0, 2, 2, false),
            (0, 1, 1, true),
        ] {
            assert_eq!(suffice(others, min, all), expected, "{others} of {all}, minimum {min}");
        }
    }
}
