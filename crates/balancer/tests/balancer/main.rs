//! The balancer on a model of a cluster, in which copies end when a test says so.

mod cluster;
mod day;
mod random;
mod scenarios;
