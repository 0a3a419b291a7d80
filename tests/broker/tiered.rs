//! Tiered storage, on nodes that are processes. The bucket is a directory, which a node uses directly or through an S3 mock.
//!
//! A test writes through a [`partition::Partition`], which remembers the records. `Cluster::check` compares them with what a client
//! reads and with the bucket.

mod backups;
mod check;
mod cluster;
mod console;
mod copying;
mod crashes;
mod guards;
mod histories;
mod index_disk;
mod losses;
mod outages;
mod partition;
mod power_cuts;
mod reading;
mod replicas;
mod retention;
mod s3;
mod tool;
mod undelete;

use crate::common::wait::{until, until_equal};
