//! Closes the connection of a task that is blocked in a call to a disk. Its client would otherwise wait for its request timeout.

use std::{
    future::poll_fn,
    net::SocketAddr,
    os::fd::{AsRawFd, RawFd},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use nix::sys::socket::{Shutdown, SockaddrStorage, getpeername, shutdown};

/// A connection's socket, with a count of its task's polls that shows whether the task is blocked.
#[derive(Debug)]
pub(crate) struct WatchedSocket {
    /// The descriptor is not owned, because a duplicate would halve the limit on connections.
    fd: RawFd,
    peer_port: u16,
    /// The count is odd while the task is being polled. Only the task changes it.
    polls: AtomicU64,
    polls_seen: AtomicU64,
}

impl WatchedSocket {
    pub(super) fn new(socket: &impl AsRawFd, peer: SocketAddr) -> Self {
        Self {
            fd: socket.as_raw_fd(),
            peer_port: peer.port(),
            polls: AtomicU64::new(0),
            polls_seen: AtomicU64::new(0),
        }
    }

    /// Runs the `task` that serves the socket.
    pub(crate) async fn serve(self: Arc<Self>, mut task: impl Future<Output = ()> + Unpin) {
        let count = || self.polls.store(self.polls.load(Relaxed) + 1, Relaxed);
        poll_fn(|cx| {
            count();
            let polled = Pin::new(&mut task).poll(cx);
            count();
            polled
        })
        .await;
    }

    /// Shuts the socket down if its task is in the same poll as at the last call.
    pub(super) fn close_if_blocked(&self) {
        let polls = self.polls.load(Relaxed);
        let is_blocked = polls % 2 == 1 && self.polls_seen.swap(polls, Relaxed) == polls;
        // The task may have closed the descriptor a moment ago, and another connection may have it now.
        if is_blocked && self.current_peer_port() == Some(self.peer_port) {
            // The client may have gone already.
            let _ = shutdown(self.fd, Shutdown::Both);
        }
    }

    fn current_peer_port(&self) -> Option<u16> {
        let peer: SockaddrStorage = getpeername(self.fd).ok()?;
        let v4 = peer.as_sockaddr_in().map(|it| it.port());
        v4.or_else(|| peer.as_sockaddr_in6().map(|it| it.port()))
    }
}
