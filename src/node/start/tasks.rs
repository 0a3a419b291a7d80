//! The tasks that tie a broker to the controllers until it stops.

use std::sync::Arc;

use controller::{metadata, quorum::raft::QuorumFailure};
use host::{FatalFailure, controller::ActiveController};
use tokio::task::JoinHandle;

use crate::broker::Broker;

/// A node whose controller has failed cannot go on either.
pub(super) fn fail_with_controller(
    broker: &Arc<Broker>,
    controller: &ActiveController,
) -> JoinHandle<()> {
    let failed = controller.decisions().failed();
    broker.spawn_until_stop(|broker| async move {
        broker.fail(match failed.await {
            QuorumFailure::Storage(why) => FatalFailure::Directory(why),
            QuorumFailure::Raft(why) => FatalFailure::Process(why),
        });
    })
}

/// Fails the broker if it cannot follow the metadata log: it would go on with stale leaders.
pub(super) fn fail_with_metadata(
    broker: &Arc<Broker>,
    followed: metadata::FollowerTask,
) -> JoinHandle<()> {
    broker.spawn_until_stop(|broker| async move {
        let why = followed.failed().await;
        let why = format!("the controllers' metadata cannot be followed: {why}");
        broker.fail(FatalFailure::Process(why));
    })
}

/// Fences brokers of other nodes that fall silent, and elects leaders that are due.
pub(super) fn watch_sessions(broker: &Arc<Broker>) -> JoinHandle<()> {
    broker.spawn_until_stop(|broker| async move {
        let Some(controller) = broker.link().own() else {
            return;
        };
        tokio::select! {
            () = controller.watch_sessions() => (),
            () = controller.find_addresses() => (),
            () = controller.balance(broker.fixed_config()) => (),
            () = controller.forget_tokens(broker.fixed_config()) => (),
        }
    })
}

/// Sends this broker's heartbeats, once there are other controllers than its own.
pub(super) fn send_heartbeats(broker: &Arc<Broker>) -> JoinHandle<()> {
    let interval = broker.fixed_config().broker_heartbeat_interval;
    broker.spawn_until_stop(move |broker| async move {
        if let Some(own) = broker.link().own() {
            own.decisions().voters().have_become_several().await;
        }
        broker.keep_alive(interval).await;
    })
}
