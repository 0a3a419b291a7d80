//! Faults that let replicas drift apart unseen.

use std::{path::PathBuf, time::Duration};

use protocol::batch::{BatchHeader, HEADER_SIZE};
use simulator::{now, random};
use tracing::info;

use super::processes::{crash, terminate};
use crate::{
    audit::Auditor,
    disk::Volume,
    setup::{CHANGELOG, COMPACTED, Partition, TOPICS},
    world::World,
};

/// Bits flip in one replica of some partitions, and a node may restart. The operator then has the topics checked.
pub(super) fn flip_bits(world: &mut World) {
    let internal = ["__consumer_offsets", "__transaction_state"];
    let partitions =
        Partition::all().into_iter().chain(internal.map(|topic| Partition { topic, index: 0 }));
    let mut flips = Vec::new();
    for folder in partitions.filter(|_| random::chance(50)).map(|it| it.to_string()) {
        let id = random::one_of(world.setup.roles.brokers);
        for volume in &world.nodes[&id].disks.0 {
            flips.extend(
                (0..3).filter_map(|_| Some((id, volume.clone(), choose(volume, &folder)?))),
            );
        }
    }
    // By then, the other replicas have these bytes too.
    world.run_for(Duration::from_secs(1));
    flips.dedup_by_key(|(id, _, (path, ..))| (*id, path.clone()));
    for (id, volume, (path, bytes, position)) in flips {
        if volume.bytes(&path).is_some_and(|it| it.starts_with(&bytes)) {
            let bit = random::within(0..8);
            info!("bit {bit} of byte {position} flips in {path:?} of node {id}");
            volume.flip(&path, position, bit);
        }
    }
    for _ in 0..random::within(0..3) {
        let id = random::one_of(world.setup.roles.brokers);
        random::one_of::<fn(&mut World, i32)>(&[crash, terminate])(world, id);
        world.run_for(random::millis(500..8000));
    }
    let mut auditor = Auditor::new(world);
    for topic in TOPICS.map(|(name, _)| name).into_iter().chain(internal) {
        auditor.scrub(world, topic);
    }
}

/// Segments of a stopped broker are emptied, cut between two batches or removed, or they lose their indexes.
pub(super) fn cut_files(world: &mut World) {
    let id = random::one_of(world.setup.roles.brokers);
    stop_for_good(world, id);
    for partition in Partition::all().into_iter().filter(|_| random::chance(70)) {
        for volume in &world.nodes[&id].disks.0 {
            cut_a_file(volume, partition);
        }
    }
    world.starts.remove(&id);
    let mut auditor = Auditor::new(world);
    for (topic, _) in TOPICS {
        auditor.scrub(world, topic);
    }
}

/// A broker is away while the others compact a log without tombstones, and restart in turn.
pub(super) fn short_absence(world: &mut World) {
    let (ids, mut auditor) =
        (random::shuffled(world.setup.roles.brokers.iter().copied()), Auditor::new(world));
    stop_for_good(world, ids[0]);
    for _ in 0..4 {
        auditor.overwrite(world, CHANGELOG);
        world.rush();
        world.run_for(Duration::from_secs(6));
    }
    for &id in &ids[1..] {
        terminate(world, id);
    }
    world.starts.remove(&ids[0]);
    world.keep_down(ids[0], Duration::from_secs(32));
}

/// A broker is away while a key is deleted, and until the others have removed the tombstone and some markers.
pub(super) fn long_absence(world: &mut World) {
    let (id, key, mut auditor) =
        (random::one_of(world.setup.roles.brokers), format!("{:?}", now()), Auditor::new(world));
    auditor.write_unjudged(world, &key, Some(b""));
    if random::chance(50) {
        // The disk has room for the largest segment, and not for the whole log.
        auditor.fill(world, COMPACTED, 64);
        for volume in &world.nodes[&id].disks.0 {
            volume.tighten("compacted-0", 200_000);
        }
    }
    world.rush();
    random::one_of::<fn(&mut World, i32)>(&[crash, terminate])(world, id);
    world.keep_down(id, Duration::from_secs(75));
    world.run_for(Duration::from_secs(3));
    auditor.write_unjudged(world, &key, None);
    world.run_for(Duration::from_secs(65));
}

/// Returns when the node has exited. It starts again when it is taken out of [`World::starts`].
fn stop_for_good(world: &mut World, id: i32) {
    terminate(world, id);
    world.starts.insert(id, Duration::MAX);
    world.run_until(Duration::from_secs(60), |it| it.nodes[&id].process().is_none());
}

fn cut_a_file(volume: &Volume, partition: Partition) {
    let folder = partition.to_string();
    let mut closed = volume.files(&folder, "log");
    closed.pop();
    let Some(path) = random::shuffled(closed).pop() else {
        return;
    };
    let bytes = volume.bytes(&path).unwrap();
    let next = |at: &usize| {
        Some(at + BatchHeader::parse(&bytes[*at..]).ok()?.size).filter(|it| *it < bytes.len())
    };
    let starts = Vec::from_iter(std::iter::successors(Some(0), next));
    match random::within(0..4) {
        0 => {
            info!("{folder} loses its indexes");
            let indexes = ["index", "timeindex", "txnindex"].map(|it| volume.files(&folder, it));
            indexes.iter().flatten().for_each(|it| volume.cut(it, None));
        }
        // Nothing tells a missing segment from one that compaction has merged.
        1 if !partition.is_compacted() => {
            info!("{path:?} is removed");
            volume.cut(&path, None);
        }
        kind => {
            let size = if kind == 2 { 0 } else { random::one_of(&starts) };
            info!("{path:?} is cut to {size} bytes");
            volume.cut(&path, Some(size));
        }
    }
}

/// A file, its content, and a position in it.
fn choose(volume: &Volume, folder: &str) -> Option<(PathBuf, Vec<u8>, usize)> {
    let suffix = random::one_of(&[
        "log",
        "log",
        "log",
        "log",
        "index",
        "timeindex",
        "txnindex",
        "txncrc",
        "snapshot",
    ]);
    let path = random::shuffled(volume.files(folder, suffix)).pop()?;
    let bytes = volume.bytes(&path).filter(|it| !it.is_empty())?;
    let mut range = 0..bytes.len();
    if suffix == "log" {
        let batch = |at: usize| Some(at..at + BatchHeader::parse(bytes.get(at..)?).ok()?.size);
        let mut batches = Vec::from_iter(std::iter::successors(batch(0), |it| batch(it.end)));
        // After a kill, damage in the last batch passes for a torn write.
        batches.pop();
        range = random::shuffled(batches).pop()?;
        range.end = random::one_of(&[range.start + 16, range.start + HEADER_SIZE, range.end]);
        // Nothing shows a base offset that has moved within a gap of compaction.
        range.start += if folder.starts_with(COMPACTED) { 8 } else { 0 };
    }
    Some((path, bytes, random::within(range)))
}
