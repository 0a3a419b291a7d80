//! Closing a connection. Clients survive a restart of the node only if their connections end in the right way:
//!
//! - A producer must read all responses that it was sent. A closed socket is reset as soon as another request arrives, and the client then
//!   drops the responses that it has not read. A stopping node therefore shuts down only its writes, and discards requests for a moment.
//! - A client that still waits for its first response must see a reset. franz-go interprets an end of stream there as missing TLS or SASL,
//!   and fails its records. `SO_LINGER` is set to zero in advance, so that the kernel also sends a reset after a kill.

use std::{io, sync::atomic::Ordering::Relaxed, time::Duration};

use protocol::{api::ApiKey, frame::FrameBuffer};
use socket2::SockRef;
use tokio::{io::AsyncReadExt, time::timeout};
use tracing::{debug, info};

use super::{CloseReason, Connection, memory::ConnectionMemory};

/// A stopping node discards a producer's requests until the producer closes the connection or is silent for this long.
const LINGER_IDLE_TIMEOUT: Duration = Duration::from_millis(250);
/// A stopping node closes a producer's connection after this time, even if requests still arrive.
const LINGER_MAX: Duration = Duration::from_secs(2);

/// The way in which a connection ends when the node stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CloseMode {
    /// The client has had no response yet, apart from ApiVersions, and gets a TCP reset.
    Reset,
    /// The client gets an ordinary end of stream.
    Graceful,
    /// The client is a producer, and gets time to read its responses.
    Linger,
}

impl Connection {
    pub(super) fn set_close_mode(&mut self, close_mode: CloseMode) {
        let should_reset = close_mode == CloseMode::Reset;
        if should_reset != (self.close_mode == CloseMode::Reset) {
            // This fails only on a broken socket, which the next read or write reports.
            let _ = SockRef::from(self.stream.socket())
                .set_linger(should_reset.then_some(Duration::ZERO));
        }
        self.close_mode = close_mode;
    }

    /// Updates the close mode. This must happen before the response is sent, because a reset would discard the response.
    pub(super) fn update_close_mode(&mut self, api_key: ApiKey) {
        match api_key {
            ApiKey::ApiVersions => (),
            ApiKey::Produce => self.set_close_mode(CloseMode::Linger),
            _ if self.close_mode == CloseMode::Reset => self.set_close_mode(CloseMode::Graceful),
            _ => (),
        }
    }

    /// Logs why the connection has ended, and closes the socket. Notifies the share sessions that have used the connection, and the active
    /// controller if a broker has sent its heartbeats on it.
    pub(super) async fn close(mut self: Box<Self>, result: Result<(), CloseReason>) {
        match result {
            Ok(()) | Err(CloseReason::Disconnected) => {
                debug!(peer = %self.peer, "the client closed the connection")
            }
            Err(CloseReason::Io(err)) => {
                debug!(peer = %self.peer, %err, "the connection broke")
            }
            Err(CloseReason::Idle) => {
                let listener = self.broker.metrics().listener(&self.listener);
                listener.expired.fetch_add(1, Relaxed);
                let silent_ms = self.idle_timeout.as_millis();
                self.log_close(&format!("silent for {silent_ms} ms (connections.max.idle.ms)"));
            }
            Err(CloseReason::Refused) => (),
            Err(CloseReason::ByBroker(reason)) => self.log_close(&reason),
        }
        self.inbox = FrameBuffer::default();
        self.memory = ConnectionMemory::default();
        if !self.broker.is_stopping() {
            self.set_close_mode(CloseMode::Graceful);
        }
        match self.close_mode {
            CloseMode::Reset => (),
            CloseMode::Graceful => self.stream.close(),
            CloseMode::Linger => drop(timeout(LINGER_MAX, self.linger()).await),
        }
        if self.has_share_sessions {
            self.broker.shares().disconnected(self.peer);
        }
        if let Some((id, epoch)) = self.heartbeat_sender
            && let Some(controller) = self.broker.link().active()
        {
            drop(self.stream);
            controller.handle_broker_disconnect(id, epoch).await;
        }
    }

    /// Logs why the connection is closed. A recent repetition for the same address is logged at debug level.
    pub(super) fn log_close(&self, reason: &str) {
        let peer = self.peer;
        let client_id = self.client_id.as_deref();
        if self.broker.should_log(peer.ip(), reason) {
            info!(%peer, client_id, "closing the connection: {reason}");
        } else {
            debug!(%peer, client_id, "closing the connection: {reason}");
        }
    }

    async fn linger(&mut self) -> io::Result<()> {
        // This clears the low-water mark (`SO_RCVLOWAT`) of a TLS socket, so that the reads below wake up for any data.
        self.stream.anticipate(0)?;
        self.stream.shutdown().await?;
        let mut discarded = vec![0; 4096];
        while 0 < timeout(LINGER_IDLE_TIMEOUT, self.stream.read(&mut discarded)).await?? {}
        Ok(())
    }
}
