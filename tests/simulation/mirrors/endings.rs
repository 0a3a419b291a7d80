//! What happens to a source before its mirror stops.

use std::{sync::Arc, time::Duration};

use client::mirrors::{MirrorDescription, PartitionDescription, PartitionMark};
use protocol::topic_name::OFFSETS;
use simulator::{Link, now, random};
use tracing::info;

use super::{
    Course,
    side::{COMMAND_MAX, Clients, MIRROR, Side, describe},
};
use crate::{
    audit::RECOVERY_MAX,
    clients::{
        Client,
        admin::Election,
        job::{INPUT, Job},
        producer::write_once,
    },
    faults::{SITE_DELAY, link_sites},
    judge::Copies,
    setup::{PAIR, Partition},
    world::World,
};

/// How long a disaster waits for a recovery point beside a stale leader.
const STALE_LEADER_TIME: Duration = Duration::from_secs(8);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    Drain,
    /// The source is destroyed in the middle of its faults.
    Disaster,
    /// A node of the destination does not reach the source while the job catches up. The source is then destroyed.
    LateOutput,
    /// The same, but another node was cut off before, and returns to a gap where the job has purged its input.
    LateGap,
    /// A node of the source is cut off from the others, but not from the mirror. The source is destroyed soon afterwards.
    StaleLeader,
    /// The source loses records that the copy has, and gives their offsets to others. It is then destroyed.
    Loss(Loss),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Loss {
    RestoredBackup,
    UncleanElection,
    RecreatedTopic,
}

impl Ending {
    /// The endings of a seed. After each but the last, the old source becomes the destination.
    pub(super) fn draw() -> Vec<Self> {
        let loss =
            random::one_of(&[Loss::RestoredBackup, Loss::UncleanElection, Loss::RecreatedTopic]);
        let mut endings = Vec::from_iter(
            random::chance(25)
                .then(|| random::one_of(&[Self::Drain, Self::Disaster, Self::LateOutput])),
        );
        endings.push(random::one_of(&[
            Self::Drain,
            Self::Disaster,
            Self::LateOutput,
            Self::LateGap,
            Self::StaleLeader,
            Self::Loss(loss),
        ]));
        endings
    }

    /// Whether the rounds must go on up to the last moment. Other faults at the destination would hold them up.
    pub(super) fn needs_rounds(self) -> bool {
        matches!(self, Self::LateOutput | Self::LateGap | Self::StaleLeader)
    }
}

/// Rounds copy the offsets of the job's first stage while the second is stalled. The second then writes output that the copy lacks.
pub(super) fn delay_output(source: &mut World, destination: &mut Clients, job: &Job) {
    let [first, _] = nodes_without_rounds(source, destination);
    job.stall_second_stage(true);
    source.rush();
    source.run_for(random::millis(2000..4000));
    link_to_source(source, first, Link::Cut);
    catch_up(source, job);
    source.run_for(random::millis(4000..16_000));
}

/// A round waits for the first node, which meets a gap when it returns. The output of the purged records lies beyond that round's
/// offsets, and the second node lacks it.
pub(super) fn delay_gap(source: &mut World, destination: &mut Clients, job: &Job) {
    let [first, second] = nodes_without_rounds(source, destination);
    job.stall_second_stage(true);
    link_to_source(source, first, Link::Cut);
    rush_several_times(source);
    source.run_for(random::millis(1000..2000));
    link_to_source(source, second, Link::Cut);
    catch_up(source, job);
    link_to_source(source, first, Link::Delay(SITE_DELAY));
    source.run_for(random::millis(4000..8000));
}

/// The two nodes of the destination that can be cut off without stopping the rounds, in a random order.
fn nodes_without_rounds(source: &mut World, destination: &mut Clients) -> [i32; 2] {
    let runner = destination.operator.expect(source, now() + RECOVERY_MAX, async |client| {
        client.find_group(MIRROR).await.ok_or("no broker runs the rounds".to_owned())
    });
    let others = source.setup.roles.ids().into_iter().filter(|it| *it != runner);
    random::shuffled(others).try_into().unwrap()
}

/// Spreads the leaders, and returns first a node that coordinates no group. A stale coordinator refuses requests, and so holds the rounds.
fn nodes_by_group_leaderships(Side { world, clients }: &mut Side) -> Vec<i32> {
    clients.operator.expect(world, now(), async |client| {
        client.elect(Election::Preferred, None).await;
        Ok(())
    });
    world.run_for(Duration::from_secs(3));
    let mut ids = random::shuffled(world.setup.roles.ids());
    clients.operator.expect(world, now() + RECOVERY_MAX, async |client| {
        client.refresh().await.ok_or("no metadata")?;
        let offsets = || client.metadata.iter().filter(|(name, _)| name.starts_with(OFFSETS));
        ids.sort_by_key(|id| offsets().filter(|(_, it)| it.leader_id.0 == *id).count());
        Ok(())
    });
    ids
}

fn link_to_source(source: &World, id: i32, link: Link) {
    info!("{link:?} from node {id} of the destination to the source");
    link_sites(source.site.other(), &[id], &source.setup.roles.ids(), link);
}

fn catch_up(source: &mut World, job: &Job) {
    job.stall_second_stage(false);
    rush_several_times(source);
}

fn rush_several_times(source: &mut World) {
    (0..random::within(2..7)).for_each(|_| source.rush());
}

impl Course {
    /// The node goes on naming itself as a leader, with high watermarks that stand still. Returns as soon as the recovery point has passed
    /// a write at each of its successors, which is the worst moment for a disaster.
    pub(super) fn leave_stale_leader(&mut self, source: &mut Side, destination: &mut Clients) {
        let ids = nodes_by_group_leaderships(source);
        let (site, world) = (source.world.site, &mut source.world);
        info!("node {} is cut off from the others", ids[0]);
        for &other in &ids[1..] {
            simulator::set_link(site.host(ids[0]), site.host(other), Link::Cut);
            simulator::set_link(site.host(other), site.host(ids[0]), Link::Cut);
        }
        source.clients.operator.expect(world, now() + RECOVERY_MAX, async |client| {
            client.refresh_from(ids[1]).await.ok_or("no metadata")?;
            if client.metadata.values().any(|it| it.leader_id.0 == ids[0]) {
                return Err(format!("node {} still leads", ids[0]));
            }
            for partition in Partition::of(&[INPUT]) {
                write_once(client, partition).await.ok_or(format!("{partition} takes no write"))?;
            }
            Ok(())
        });
        let written_at = now();
        while now() < written_at + STALE_LEADER_TIME {
            let described = destination.call(world, &describe());
            if written_at < self.recovery_point_in(&described) {
                return self.counts.push(("recovery points beside a stale leader".to_owned(), 1));
            }
            world.run_for(Duration::from_millis(200));
        }
    }

    /// The copy must keep the first history, and say why it gets no more.
    pub(super) fn lose_records(
        &mut self,
        loss: Loss,
        source: &mut Side,
        destination: &mut Clients,
    ) {
        let topic = if loss == Loss::RestoredBackup { INPUT } else { PAIR };
        let partition = Partition::of(&[topic])[0];
        match loss {
            Loss::RestoredBackup => self.restore_backup(source, destination, partition),
            Loss::UncleanElection => self.elect_uncleanly(source, destination, partition),
            Loss::RecreatedTopic => self.recreate_topic(source, destination, partition),
        }
        let is_noticed = |it: &PartitionDescription| match loss {
            Loss::RecreatedTopic => it.error.as_ref().is_some_and(|it| it.contains("another id")),
            _ => it.mark == Some(PartitionMark::Failed),
        };
        let world = &mut source.world;
        // Its records are no part of the judge's history.
        let mut writer =
            Client::new(world.site, &world.setup, &Arc::default(), Duration::from_secs(2));
        destination.operator.expect(world, now() + COMMAND_MAX, async |client| {
            writer.refresh().await;
            for _ in 0..20 {
                write_once(&mut writer, partition).await.ok_or("the source takes no write")?;
            }
            let described: MirrorDescription = client.call_mirrors(&describe()).await?;
            let copy = described
                .partitions
                .iter()
                .find(|it| it.topic == partition.topic && it.index == partition.index);
            let is_noticed = copy.is_some_and(is_noticed);
            is_noticed.ok_or(format!("the mirror sees no divergence: {copy:?}"))
        });
    }

    fn restore_backup(&mut self, source: &mut Side, destination: &mut Clients, lost: Partition) {
        let volumes = source.world.nodes.values().flat_map(|it| &it.disks.0);
        let backup = Vec::from_iter(volumes.map(|it| (it.clone(), it.state().content.clone())));
        self.copy_last_record(source, destination, lost);
        info!("the source goes back to a backup");
        let world = &mut source.world;
        world.nodes.values().for_each(|it| it.power_off());
        for (volume, content) in backup {
            volume.state().content = content;
            volume.remount();
        }
        world.copies = Copies::new(world.setup.min_isr);
        world.copies.is_standby = true;
    }

    /// One of two replicas is away while the other takes a record, and then replaces it.
    fn elect_uncleanly(&mut self, source: &mut Side, destination: &mut Clients, lost: Partition) {
        let (world, operator, name) =
            (&mut source.world, &mut source.clients.operator, lost.to_string());
        operator.expect(world, now() + RECOVERY_MAX, async |client| {
            let set = client.set_config(lost.topic, "min.insync.replicas", 1).await;
            set.ok_or(format!("{name} keeps its settings"))
        });
        // A former copy has three replicas, and the quorum could not do without two nodes.
        operator.expect(world, now() + RECOVERY_MAX, async |client| {
            let replicas = client.metadata.get(&name).ok_or("no metadata")?.replica_nodes.clone();
            if replicas.len() == 2 {
                return Ok(());
            }
            client.reassign(&name, Some(replicas.iter().take(2).map(|it| it.0).collect())).await;
            Err(format!("{name} keeps the replicas {replicas:?}"))
        });
        let has_two_in_sync =
            |it: &World| it.copies.full_isr(&name).is_some_and(|it| it.len() == 2);
        assert!(world.run_until(RECOVERY_MAX, has_two_in_sync));
        let replicas = world.copies.last_isr(&name).to_vec();
        world.power_off(replicas[0]);
        self.copy_last_record(source, destination, lost);
        info!("node {} replaces node {} in {name}", replicas[0], replicas[1]);
        let (world, operator) = (&mut source.world, &mut source.clients.operator);
        world.power_off(replicas[1]);
        world.power_on(replicas[0]);
        operator.expect(world, now() + COMMAND_MAX, async |client| {
            client.elect(Election::Unclean, Some(&name)).await;
            let leader = client.metadata.get(&name).map(|it| it.leader_id.0);
            (leader == Some(replicas[0])).ok_or(format!("{name} has no new leader"))
        });
    }

    fn recreate_topic(&mut self, source: &mut Side, destination: &mut Clients, lost: Partition) {
        self.copy_last_record(source, destination, lost);
        info!("the source deletes {}, and creates it again", lost.topic);
        source.clients.operator.delete_topic(&mut source.world, lost.topic);
        source.clients.operator.create_topics(&mut source.world);
    }

    /// Ends the source's first history with a record that the copy has.
    fn copy_last_record(&mut self, source: &mut Side, destination: &mut Clients, to: Partition) {
        source.clients.operator.write(&mut source.world, now() + RECOVERY_MAX, to);
        self.expect_recovery_point(destination, &mut source.world, now());
        source.clients.applications.stop();
        source.world.copies.is_standby = true;
    }
}
