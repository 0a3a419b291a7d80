//! The replicas of a partition on several brokers.

pub mod answer;
mod cache;
mod fetcher;
pub mod fetchers;
pub mod follower;
pub mod leader;
pub mod sender;
mod starts;
pub mod throttle;
