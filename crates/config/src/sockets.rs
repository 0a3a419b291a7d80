//! Socket options, and the memory for the requests that are read from sockets.

use crate::{
    Config,
    settings::{Reader, Settings},
};

/// Socket options. Keys that are not set suit the system rather than follow Kafka's defaults: 100 KiB would keep the system from
/// growing the buffers of distant clients, and 50 connections are too few for a thousand clients that come back after a restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sockets {
    /// `socket.listen.backlog.size`: connections that may wait to be accepted.
    pub listen_backlog: i32,
    /// `socket.send.buffer.bytes`; `None` leaves it to the system.
    pub send_buffer_bytes: Option<usize>,
    /// `socket.receive.buffer.bytes`; `None` leaves it to the system.
    pub receive_buffer_bytes: Option<usize>,
}

impl Config {
    /// `queued.max.request.bytes`; `None` if it is not positive, which leaves the budget to the broker.
    pub fn queued_max_request_bytes(&self) -> Option<usize> {
        self.queued_max_request_bytes
    }
}

/// Apache Kafka refuses a value below `socket.request.max.bytes`. Here a request that exceeds the budget is served alone.
pub(super) fn queued_max_request_bytes(read: &mut Reader<'_>) -> Option<usize> {
    let bytes = read.long("queued.max.request.bytes");
    (0 < bytes).then(|| usize::try_from(bytes).unwrap_or(usize::MAX))
}

impl Sockets {
    const LISTEN_BACKLOG: i32 = 1024;

    pub(super) fn read(read: &mut Reader<'_>, settings: &Settings) -> Sockets {
        let mut number = |key| {
            let value = read.int(key);
            settings.is_set(key).then_some(value)
        };
        let bytes = |value: Option<i32>| value.and_then(|value| usize::try_from(value).ok());
        Sockets {
            listen_backlog: number("socket.listen.backlog.size").unwrap_or(Self::LISTEN_BACKLOG),
            send_buffer_bytes: bytes(number("socket.send.buffer.bytes")),
            receive_buffer_bytes: bytes(number("socket.receive.buffer.bytes")),
        }
    }
}
