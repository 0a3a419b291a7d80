//! The cases in which Apache Kafka leaves a group without an offset, so that it skips records.

use super::{World, check};

#[test]
fn a_group_that_reads_the_whole_topic_starts_a_new_partition_at_its_beginning() {
    check(
        "join member t                 = ok
         topic t 4                     = | member:t-3=0
         commit member t-1=5 as=m gen=0 = ok | member:t-1=5
         leave member                  = ok
         topic t 5                     = | member:t-4=0
         fetch member t-0 t-3 t-4 t-5  = t-0=-1 t-3=0 t-4=0 t-5=-1",
    );
}

#[test]
fn a_group_without_members_reads_the_whole_topic_only_with_an_offset_for_each_partition() {
    check(
        "commit whole t-0=1 t-1=1 t-2=1 = ok | whole:t-0=1 whole:t-1=1 whole:t-2=1
         commit part t-0=1 t-1=1        = ok | part:t-0=1 part:t-1=1
         append-fails                   =
         topic t 4                      =
         fetch whole t-3                = t-3=0
         fetch part t-3                 = t-3=-1
         wait 1000                      = | whole:t-3=0",
    );
}

#[test]
fn a_coordinator_that_moves_while_a_topic_grows_misses_no_partition() {
    check(
        "commit g t-0=1 t-1=1 t-2=1    = ok | g:t-0=1 g:t-1=1 g:t-2=1
         wait 1                        =
         topic-while-moving t 5        = | g:t-3=0 g:t-4=0
         wait 60000                    =
         commit late t-0=1 t-1=1 t-2=1 = ok | late:t-0=1 late:t-1=1 late:t-2=1
         reload                        =
         fetch late t-3                = t-3=-1",
    );
}

#[test]
fn offsets_return_with_their_topic() {
    check(
        "commit g u-0=2 = ok | g:u-0=2
         topic u 0      =
         fetch g u-0    = u-0=-1
         fetch g        = none
         wait 60000     =
         reload         =
         undelete u 1   =
         wait 3600000   =
         fetch g u-0    = u-0=2",
    );
}

#[test]
fn an_offset_stays_for_as_long_as_the_log_has_its_position() {
    check(
        "commit g t-0=5 = ok | g:t-0=5
         wait 700000000 =
         fetch g        = t-0=5
         log-start t 5  =
         wait 600000    =
         log-start t 6  =
         wait 600000    = | g:t-0=gone g=gone",
    );
}

#[test]
fn the_oldest_group_loses_its_expired_offsets_beyond_the_budget() {
    let mut world = World::new(&[]);
    // Each partition of this topic has a budget of 200 units, and each group takes 11.
    world.set_topic("__consumer_offsets", 5000);
    for group in 0..19 {
        world.command(&format!("commit g{group} t-0=1"));
        world.wait(1);
    }
    world.written.clear();
    world.wait(700_000_000);
    assert_eq!(world.written, "g0:t-0=gone g0=gone ");
}

#[test]
fn the_first_offset_of_a_new_partition_does_not_replace_that_of_a_transaction() {
    check(
        "commit g u-0=1 = ok | g:u-0=1
         append-fails   =
         topic u 2      =
         txn 7 g u-1=5  = ok | g:u-1=5
         wait 1000      =
         end 7 commit   =
         wait 1000      =
         fetch g u-1    = u-1=5",
    );
}
