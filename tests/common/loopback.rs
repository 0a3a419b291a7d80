//! Loopback addresses that no other running test uses, so that a server's port stays free while the server is down. The controller's
//! tests include this file too.

use std::{
    env,
    net::Ipv4Addr,
    process,
    sync::atomic::{AtomicU8, Ordering::Relaxed},
};

/// A range of addresses for one cluster.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Subnet([u8; 2]);

impl Subnet {
    pub(crate) fn new() -> Self {
        static COUNT: AtomicU8 = AtomicU8::new(0);
        // 127.0.0.0/16 is for the tests that need no address of their own.
        Self([1 + process_slot() % 254, COUNT.fetch_add(1, Relaxed)])
    }

    pub(crate) fn host(self, number: i32) -> Ipv4Addr {
        let Self([process, cluster]) = self;
        Ipv4Addr::new(127, process, cluster, u8::try_from(number).expect("few hosts"))
    }
}

/// Tells this process from those of other running tests. nextest numbers them, and `cargo test` runs one program at a time.
pub(crate) fn process_slot() -> u8 {
    let slot = env::var("NEXTEST_TEST_GLOBAL_SLOT").ok().and_then(|it| it.parse().ok());
    slot.unwrap_or(process::id().to_le_bytes()[0])
}
