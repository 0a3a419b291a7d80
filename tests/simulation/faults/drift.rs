//! Faults that let replicas drift apart unseen.

use std::{path::PathBuf, time::Duration};

use protocol::batch::{HEADER_SIZE, Header};
use simulator::{now, random};
use tracing::info;

use super::processes::{crash, terminate};
use crate::{
    audit::Auditor,
    disk::Volume,
    setup::{COMPACTED, Partition, TOPICS},
    world::World,
};

/// Bits flip in one replica of some partitions, and a node may restart. The operator then has the topics checked.
pub(super) fn flip_bits(world: &mut World) {
    let internal = ["__consumer_offsets", "__transaction_state"];
    let partitions = Partition::all()
        .into_iter()
        .chain(internal.map(|topic| Partition { topic, index: 0 }));
    let mut flips = Vec::new();
    for folder in partitions
        .filter(|_| random::chance(50))
        .map(|it| it.to_string())
    {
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

/// A broker is away while a key is deleted, and until the others have removed the tombstone and some markers.
pub(super) fn long_absence(world: &mut World) {
    let (id, key, mut auditor) = (
        random::one_of(world.setup.roles.brokers),
        format!("{:?}", now()),
        Auditor::new(world),
    );
    auditor.write_unjudged(world, &key, Some(b""));
    world.rush();
    random::one_of::<fn(&mut World, i32)>(&[crash, terminate])(world, id);
    world.keep_down(id, Duration::from_secs(75));
    world.run_for(Duration::from_secs(3));
    auditor.write_unjudged(world, &key, None);
    world.run_for(Duration::from_secs(65));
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
        let batch = |at: usize| Some(at..at + Header::parse(bytes.get(at..)?).ok()?.size);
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
