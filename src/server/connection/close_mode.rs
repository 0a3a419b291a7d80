//! The end of a connection. A client goes on after a restart of the node only if it sees the right kind of end:
//!
//! - A producer must read all responses that it was sent. Closing a socket resets it as soon as another request arrives, and the client then
//!   drops the responses that it has not read. A node that stops therefore ends only its own side, and discards requests for a moment.
//! - A client that still waits for its first response must see a reset. franz-go takes an end of stream there for missing TLS or SASL, and
//!   fails its records. The kernel is told in advance, so that this holds after a kill too.

use std::{io, sync::atomic::Ordering::Relaxed, time::Duration};

use protocol::{ApiKey, frame::Inbox};
use socket2::SockRef;
use tokio::{io::AsyncReadExt, time::timeout};
use tracing::{debug, info};

use super::{Close, Connection, memory::Holdings};

const LOG: &str = "sordini::server::connection";

/// A node that stops waits until a producer closes the connection or is silent for this long, but at most for [`LINGER_MAX`].
const LINGER_SILENCE: Duration = Duration::from_millis(250);
const LINGER_MAX: Duration = Duration::from_secs(2);

/// How a connection ends when the node stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    Reset,
    Close,
    Linger,
}

impl Connection {
    pub(super) fn set_ending(&mut self, ending: Ending) {
        let resets = ending == Ending::Reset;
        if resets != (self.ending == Ending::Reset) {
            // This fails only on a broken socket, which the next read or write reports.
            let _ =
                SockRef::from(self.stream.socket()).set_linger(resets.then_some(Duration::ZERO));
        }
        self.ending = ending;
    }

    /// Call it before a response is sent, because a reset would discard that.
    pub(super) fn note_response(&mut self, api_key: ApiKey) {
        match api_key {
            ApiKey::ApiVersions => (),
            ApiKey::Produce => self.set_ending(Ending::Linger),
            _ if self.ending == Ending::Reset => self.set_ending(Ending::Close),
            _ => (),
        }
    }

    pub(super) async fn close(mut self: Box<Self>, ended: Result<(), Close>) {
        match ended {
            Ok(()) | Err(Close::Gone) => {
                debug!(target: LOG, peer = %self.peer, "the client closed the connection")
            }
            Err(Close::Io(err)) => {
                debug!(target: LOG, peer = %self.peer, %err, "the connection broke")
            }
            Err(Close::Idle) => {
                let listener = self.broker.metrics().listener(&self.listener);
                listener.expired.fetch_add(1, Relaxed);
                let silent_ms = self.idle_max.as_millis();
                self.log_close(&format!("silent for {silent_ms} ms (connections.max.idle.ms)"));
            }
            Err(Close::Refused) => (),
            Err(Close::Protocol(reason)) => self.log_close(&reason),
        }
        self.inbox = Inbox::default();
        self.memory = Holdings::default();
        if !self.broker.is_stopping() {
            self.set_ending(Ending::Close);
        }
        match self.ending {
            Ending::Reset => (),
            Ending::Close => self.stream.close(),
            Ending::Linger => drop(timeout(LINGER_MAX, self.linger()).await),
        }
        if self.has_share_sessions {
            self.broker.shares().disconnected(self.peer);
        }
        if let Some((id, epoch)) = self.heartbeat_sender
            && let Some(controller) = self.broker.link().active()
        {
            drop(self.stream);
            controller.look_after(id, epoch).await;
        }
    }

    /// Logs why the connection is closed. A recent repetition for the same address is logged at debug level.
    pub(super) fn log_close(&self, reason: &str) {
        let peer = self.peer;
        let client_id = self.client_id.as_deref();
        if self.broker.should_log(peer.ip(), reason) {
            info!(target: LOG, %peer, client_id, "closing the connection: {reason}");
        } else {
            debug!(target: LOG, %peer, client_id, "closing the connection: {reason}");
        }
    }

    async fn linger(&mut self) -> io::Result<()> {
        self.stream.anticipate(0)?;
        self.stream.shutdown().await?;
        let mut discarded = vec![0; 4096];
        while 0 < timeout(LINGER_SILENCE, self.stream.read(&mut discarded)).await?? {}
        Ok(())
    }
}
