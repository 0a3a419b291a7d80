//! Disks that come back empty, a broker that never returns, and the operator who repairs the cluster afterwards.

use super::World;
use crate::{broker::below, truth::Doubt};

#[derive(Default)]
pub(super) struct Losses {
    has_empty_disk: bool,
    gone: Option<i32>,
    /// How often the operator has looked.
    looks: usize,
}

impl World {
    pub(super) fn is_gone(&self, id: i32) -> bool {
        self.losses.as_ref().is_some_and(|it| it.gone == Some(id))
    }

    /// A stopped broker may get an empty disk.
    pub(super) fn lose_disk(&mut self, at: usize) {
        let Some(losses) = self.losses.as_mut().filter(|_| self.random.chance(10)) else {
            return;
        };
        (losses.has_empty_disk, self.is_synced) = (true, false);
        self.machines[at].replace_disk();
        let id = self.machines[at].id;
        self.note(format_args!("broker {id} gets an empty disk"));
    }

    /// A broker may go for good, unless it has the only replica of a partition.
    pub(super) fn lose_broker(&mut self) {
        let Some(losses) = self.losses.as_mut().filter(|_| self.random.chance(70)) else {
            return;
        };
        let id = self.machines[below(&mut self.random, self.machines.len())].id;
        let is_needed = |it: &super::PartitionInfo| {
            it.replicas.contains(&id) && (it.replicas.len() == 1 || it.is_reassigning())
        };
        if !self
            .controller
            .partitions()
            .values()
            .any(|it| is_needed(it))
        {
            losses.gone = Some(id);
            self.note(format_args!("broker {id} never returns"));
            self.kill(id, false);
        }
    }

    /// Forces elections, and moves replicas off the broker that is gone. From the second look on, that broker is unregistered.
    pub(super) fn repair_losses(&mut self) -> Result<(), String> {
        let Some(losses) = &mut self.losses else {
            return Ok(());
        };
        losses.looks += 1;
        let (gone, has_empty_disk) = (losses.gone, losses.has_empty_disk);
        if let Some(id) = gone.filter(|_| losses.looks == 2) {
            self.decide_with(Some(Doubt::Unclean), |it| it.unregister(id));
        }
        for (index, it) in self.controller.partitions() {
            let staying =
                Vec::from_iter(it.replicas.iter().copied().filter(|id| Some(*id) != gone));
            if !it.has_leader() {
                let is_whole = staying == it.replicas && !has_empty_disk;
                let mut members = it.isr.iter().chain(&it.eligible_leader_replicas);
                if is_whole || !has_empty_disk && members.any(|id| staying.contains(id)) {
                    return Err(format!(
                        "{}\npartition {index} waits without a reason",
                        self.show()
                    ));
                }
                self.note(format_args!("the operator forces an election of {index}"));
                self.decide_with(Some(Doubt::Unclean), |it| it.elect_unclean(index));
            }
            if staying != it.replicas && self.controller.partitions()[&index].has_leader() {
                self.decide(|it| it.reassign(index, Some(staying)));
            }
        }
        Ok(())
    }
}
