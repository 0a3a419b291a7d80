//! The rules for the offsets that a mirror commits. Apache Kafka has none of them.

use std::sync::Arc;

use cluster::mirrors::{MirrorEntry, MirrorState, MirroredTopic};
use uuid::Uuid;

use super::{World, check, check_with, rules::MINUTE, shown};
use crate::{
    Ticket,
    group::{MirroredOffset, MirroredOffsetKind},
};

#[test]
fn a_copied_offset_follows_the_source_also_under_the_next_coordinator() {
    check(
        "mirror t copying     =
         copy g t-0=0 bound   = ok | g:t-0=0
         copy g t-0=0:time    = ok | g:t-0=0
         copy g t-0=0 bound   = ok
         copy g t-0=5         = ok | g:t-0=5
         copy g t-0=5 fresh   = ok
         copy g t-0=1 bound   = ok
         reload               =
         copy g t-0=2         = ok | g:t-0=2
         copy g t-0=0 deleted = ok | g:t-0=gone
         copy g t-0=0 deleted = ok",
    );
}

#[test]
fn the_offset_of_a_client_is_lowered_only_by_a_new_commit_at_the_source() {
    check(
        "mirror t copying     =
         wait 1               =
         commit g t-0=9       = ok | g:t-0=9
         copy g t-0=5         = ok
         copy g t-0=0 deleted = ok
         copy g t-0=4 fresh   = ok | g:t-0=4",
    );
}

#[test]
fn a_group_that_has_moved_here_keeps_the_copied_offsets_that_the_source_deletes() {
    check(
        "mirror t copying     =
         copy g t-1=5         = ok | g:t-1=5
         wait 1               =
         commit g t-0=9       = ok | g:t-0=9
         copy g t-1=0 deleted = ok",
    );
}

#[test]
fn an_offset_from_before_a_failback_gives_way_to_the_sources() {
    check(
        "commit g t-0=9   = ok | g:t-0=9
         wait 1           =
         mirror t copying =
         copy g t-0=5     = ok | g:t-0=5",
    );
}

#[test]
fn a_group_that_runs_here_and_a_topic_that_is_not_copied_keep_their_offsets() {
    check(
        "mirror t copying         =
         join g t                 = ok
         copy g t-0=5 fresh       = ok blocked:0
         txn 7 h t-0=1            = ok | h:t-0=1
         copy h t-0=5 t-1=5 u-0=5 = ok blocked:0 | h:t-1=5
         mirror t stopped         =
         copy h t-1=6 fresh       = ok",
    );
}

#[test]
fn the_retention_of_copied_offsets_counts_from_the_stop() {
    check_with(
        &MINUTE,
        "mirror t copying =
         copy g t-0=5     = ok | g:t-0=5
         wait 600000      =
         mirror t stopped =
         wait 59000       =
         wait 1000        = | g:t-0=gone g=gone",
    );
}

#[test]
fn offsets_that_exceed_a_batch_are_left_for_the_next() {
    let mut world = World::new(&[]);
    world.set_mirror_state("t", "copying");
    world.records_bytes_max = 200;
    assert_eq!(world.copy("g", &["t-0=1", "t-1=1", "t-2=1"]), "ok ok");
    assert_eq!(world.written, "g:t-0=1 g:t-1=1 g:t-2=1 ");
}

impl World {
    pub(super) fn set_mirror_state(&mut self, name: &str, state: &str) -> String {
        let stopped = MirrorState::Stopped { leader_epoch: 1, partition_count: 1, at_ms: self.now };
        let entry = MirroredTopic {
            topic_id: self.image.topic(name).expect("a topic").id,
            name: name.to_owned(),
            mirror: "m".to_owned(),
            source_topic_id: Uuid::from_u128(1),
            started_at_ms: self.now,
            complete_at_ms: self.now,
            takeover_epoch: None,
            state: if state == "stopped" { stopped } else { MirrorState::Mirroring },
            marks: [].into(),
        };
        let image = Arc::make_mut(&mut self.image);
        let state = MirrorEntry::State { topic_id: entry.topic_id, state: entry.state };
        for entry in [MirrorEntry::Topic(&entry), state] {
            image.replay(image.offset + 1, &entry.into()).expect("a record that fits");
        }
        String::new()
    }

    /// Returns the response to each batch, and then the partitions whose offsets are blocked.
    pub(super) fn copy(&mut self, group_id: &str, words: &[&str]) -> String {
        let kind = match words.last() {
            Some(&"bound") => MirroredOffsetKind::LowerBound,
            Some(&"fresh") => MirroredOffsetKind::Changed,
            Some(&"deleted") => MirroredOffsetKind::Deleted,
            _ => MirroredOffsetKind::Unchanged,
        };
        let topics = self.commits(words);
        let offsets = Vec::from_iter(topics.iter().map(|topic| MirroredOffset {
            group_id,
            topic_id: topic.topic_id,
            partition: topic.partitions[0].partition_index,
            offset: topic.partitions[0].committed_offset,
            metadata: topic.partitions[0].committed_metadata.as_deref().unwrap_or_default(),
            kind,
        }));
        let (mut rest, mut responses, mut blocked) = (&offsets[..], Vec::new(), Vec::new());
        while !rest.is_empty() {
            let effects = self.with_env(|machine, env| {
                machine.commit_mirrored(Ticket::new(0), &mut rest, &mut blocked, env)
            });
            responses.extend(self.carry_out(effects).map(shown));
        }
        responses.extend(blocked.iter().map(|it| format!("blocked:{}", it.partition)));
        responses.join(" ")
    }
}
