//! The tasks that tie a broker to the controllers until it stops.

use std::sync::Arc;

use replication::{controller::Failed, metadata};
use tokio::task::JoinHandle;

use crate::broker::{Broker, Failure};
use crate::controller::ActiveController;

/// A node whose controller has failed cannot go on either.
pub(super) fn fail_with_controller(
    broker: &Arc<Broker>,
    controller: &ActiveController,
) -> JoinHandle<()> {
    let failed = controller.decisions().failed();
    let stopping = broker.stopping();
    let broker = Arc::clone(broker);
    tokio::spawn(async move {
        tokio::select! {
            why = failed => broker.fail(match why {
                Failed::Storage(why) => Failure::Directory(why),
                Failed::Raft(why) => Failure::Process(why),
            }),
            () = stopping => (),
        }
    })
}

/// Fails the broker if it cannot follow the metadata log: it would go on with stale leaders.
pub(super) fn fail_with_metadata(broker: &Arc<Broker>, followed: metadata::Task) -> JoinHandle<()> {
    let broker = Arc::clone(broker);
    tokio::spawn(async move {
        tokio::select! {
            why = followed.failed() => {
                let why = format!("the controllers' metadata cannot be followed: {why}");
                broker.fail(Failure::Process(why));
            }
            () = broker.stopping() => (),
        }
    })
}

/// Fences brokers of other nodes that fall silent, and elects leaders that are due.
pub(super) fn watch_sessions(broker: &Arc<Broker>) -> JoinHandle<()> {
    let broker = Arc::clone(broker);
    tokio::spawn(async move {
        let Some(controller) = broker.link().own() else {
            return;
        };
        tokio::select! {
            () = controller.watch_sessions() => (),
            () = controller.find_addresses() => (),
            () = controller.balance(broker.fixed_config()) => (),
            () = controller.forget_tokens(broker.fixed_config()) => (),
            () = broker.stopping() => (),
        }
    })
}

/// Sends this broker's heartbeats to the remote controllers.
pub(super) fn send_heartbeats(broker: &Arc<Broker>) -> Option<JoinHandle<()>> {
    if broker.link().is_alone() {
        return None;
    }
    let broker = Arc::clone(broker);
    Some(tokio::spawn(async move {
        let interval = broker.fixed_config().broker_heartbeat_interval;
        tokio::select! {
            () = broker.keep_alive(interval) => (),
            () = broker.stopping() => (),
        }
    }))
}
