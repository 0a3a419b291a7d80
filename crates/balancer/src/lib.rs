//! The balancer, which decides which replicas and leaders move between brokers (pure).
//!
//! ```text
//! image, loads, settings -> plan: all moves that are needed -> schedule: the moves that start now -> the controller decides
//! ```
//!
//! - Every move is an ordinary reassignment. It adds at most one replica, and removes in-sync replicas only to lower a replication factor.
//! - The metadata holds [`tasks`], never a plan. Each round plans anew, so a new controller goes on where the last one was, and a deleted
//!   topic leaves nothing behind.
//! - A plan counts the reassignments in progress as already done. A broker's load is the sum over the partitions that the image
//!   gives it, so an old report cannot make the balancer repeat a move.
//! - The mode `continuous` acts only on lasting load: on each partition's peak size, and on differences that have stayed for a quarter of
//!   an hour.
//! - The goals have an order, and no move harms an earlier goal. Each move improves its own goal, so planning ends.
//!
//! | goal | runs | file |
//! |---|---|---|
//! | the requested replication factor; no replica on a decommissioned broker | always | `repair` |
//! | no replica on a dead broker; replicas in different racks; no disk above its limit | from the mode `heal` on | `repair` |
//! | leaders in their racks | always, but moves that copy data only from `heal` on | `repair` |
//! | even bytes, write rates, replicas of each topic, replicas, leaders, leaders of each topic | while balancing | `even` |

pub mod directories;
pub mod load;
pub mod status;
pub mod tasks;

mod checks;
mod even;
mod model;
mod moves;
mod obstacles;
mod plan;
mod repair;
mod schedule;
mod settings;
mod sizes;
mod state;

pub use self::{
    checks::check_leader_racks,
    moves::{MoveReason, ReplicaMove},
    schedule::BalancerActions,
    settings::{BalancerMode, BalancerSettings, LEADER_RACKS, TopicPattern},
    state::{Balancer, BalancerInput, BalancerRound},
};
