//! Members whose coordinator moves. Apache Kafka 4.4.0 refuses or forgets these leaves, and waits for the member's session to expire.

use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ShareGroupHeartbeatRequest, SyncGroupRequest,
};
use protocol::error::ErrorCode;

use super::{
    NOBODY, SETTINGS, commit, find_coordinator, group_id, heartbeat, leave, listed, live, started,
};
use crate::common::{TestBroker, topic_name, wait::until_equal};

#[test]
fn a_leave_at_another_broker_reaches_the_coordinator() {
    let coordinator = TestBroker::start_with_controller(&SETTINGS);
    let mut client = coordinator.client();
    client.create_topic("t", 1);
    for group in ["g", "h"] {
        find_coordinator(&mut client, group);
    }
    let other = coordinator.join(&[]);
    let mut misdirected = other.client();

    let (member_id, generation) = live(&mut client, "classic");
    let refused = heartbeat(&mut misdirected, "classic", (&member_id, generation));
    assert_eq!(refused, ErrorCode::NotCoordinator.code());
    leave(&mut misdirected, "classic", &member_id);

    let consumer = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(group_id("consumer"))
        .with_member_id("a".into());
    let join = consumer
        .clone()
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![topic_name("t")]))
        .with_topic_partitions(Some(Vec::new()));
    assert_eq!(client.call(1, &join).error_code, 0);
    let left = misdirected.call(1, &consumer.with_member_epoch(-1));
    assert_eq!((left.error_code, left.member_epoch), (0, -1));

    let share = ShareGroupHeartbeatRequest::default()
        .with_group_id(group_id("share"))
        .with_member_id("a".into());
    let join = share.clone().with_subscribed_topic_names(Some(vec![topic_name("t")]));
    assert_eq!(client.call(1, &join).error_code, 0);
    let left = misdirected.call(1, &share.with_member_epoch(-1));
    assert_eq!((left.error_code, left.member_epoch), (0, -1));

    let states = listed(&mut client).into_iter().map(|(_, _, state)| state);
    assert_eq!(states.collect::<Vec<_>>(), ["Empty"; 3]);
}

#[test]
fn a_leave_waits_for_the_coordinator_to_load() {
    let (broker, member_id) = loading();
    leave(&mut broker.client(), "g", &member_id);
}

/// COORDINATOR_LOAD_IN_PROGRESS is fatal to the Java consumer here.
#[test]
fn a_member_that_syncs_while_the_coordinator_loads_joins_again() {
    let (broker, member_id) = loading();
    let sync = SyncGroupRequest::default()
        .with_group_id(group_id("g"))
        .with_member_id(member_id.into())
        .with_generation_id(1);
    let mut client = broker.client();
    let synced = || {
        let code = client.call(3, &sync).error_code;
        assert_ne!(code, ErrorCode::CoordinatorLoadInProgress.code());
        code
    };
    until_equal(synced, 0);
}

/// A broker that has just begun to load many records, and the member of its group `g`.
fn loading() -> (TestBroker, String) {
    let (broker, mut client) = started();
    for _ in 0..2 {
        commit(&mut client, "g", NOBODY, &vec![("t", 0, 1, ""); 5000]);
    }
    let (member_id, _) = live(&mut client, "g");
    (broker.restart(&SETTINGS), member_id)
}
