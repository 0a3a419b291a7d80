//! A change of the cluster image allocates about as much beside 20,000 entries as beside 2,000.
//!
//! It is a program of its own, because it replaces the allocator.

use std::{
    alloc::{GlobalAlloc, Layout, System},
    cell::Cell,
    collections::BTreeMap,
};

use cluster::{ClusterImage, ResourceKind};
use protocol::records::metadata::{
    ClientQuotaRecord, ConfigRecord, DelegationTokenRecord, EntityData, MetadataRecord,
    TopicRecord, UserScramCredentialRecord,
};
use uuid::Uuid;

#[test]
fn a_quota() {
    check(|number| {
        MetadataRecord::ClientQuota(ClientQuotaRecord {
            entity: vec![EntityData {
                entity_type: "user".to_owned(),
                entity_name: Some(format!("user-{number}")),
            }],
            key: "producer_byte_rate".to_owned(),
            value: 1.0,
            remove: false,
        })
    });
}

#[test]
fn a_scram_user() {
    check(|number| {
        MetadataRecord::UserScramCredential(UserScramCredentialRecord {
            name: format!("user-{number}"),
            ..UserScramCredentialRecord::default()
        })
    });
}

#[test]
fn a_delegation_token() {
    check(|number| {
        MetadataRecord::DelegationToken(DelegationTokenRecord {
            token_id: format!("token-{number}"),
            ..DelegationTokenRecord::default()
        })
    });
}

#[test]
fn a_topic() {
    check(|number| {
        MetadataRecord::Topic(TopicRecord {
            name: format!("topic.{number}"),
            topic_id: Uuid::from_u128(number),
        })
    });
}

#[test]
fn a_config() {
    check(|number| {
        MetadataRecord::Config(ConfigRecord {
            resource_type: ResourceKind::Group.id(),
            resource_name: format!("group-{number}"),
            name: "consumer.session.timeout.ms".to_owned(),
            value: Some("50000".to_owned()),
        })
    });
}

/// `record` adds the entry with a number.
#[track_caller]
fn check(record: fn(u128) -> MetadataRecord) {
    let cost_beside = |count: u128| {
        let mut image = ClusterImage::empty("cluster");
        let add = |image: &mut ClusterImage, number: u128| {
            let scattered = number * 7919 % 100_003;
            image.replay(image.offset + 1, &record(scattered)).unwrap();
        };
        (0..count).for_each(|number| add(&mut image, number));
        let start = ALLOCATED.get();
        for number in count..count + 100 {
            let before = image.clone();
            add(&mut image, number);
            assert_eq!(image.topics_gone_since(&before).count(), 0);
            let quotas = image.quotas();
            assert!(quotas.changes_since(before.quotas(), BTreeMap::eq).count() <= 1);
        }
        ALLOCATED.get() - start
    };
    let (small, large) = (cost_beside(2_000), cost_beside(20_000));
    assert!(large < 2 * small, "{small} and {large} bytes");
}

thread_local! {
    /// Bytes that this thread has allocated, freed or not.
    static ALLOCATED: Cell<usize> = const { Cell::new(0) };
}

struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

// SAFETY: the system's allocator does the work.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATED.set(ALLOCATED.get() + layout.size());
        // SAFETY: the caller keeps the same contract.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: the caller keeps the same contract.
        unsafe { System.dealloc(pointer, layout) }
    }
}
