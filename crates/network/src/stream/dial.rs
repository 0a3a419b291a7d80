//! Connects to a host that has several addresses (RFC 8305, "Happy Eyeballs").
//!
//! A connection to an address that drops packets hangs for minutes, longer than any caller waits. So the next address is tried
//! beside it after a short delay, and the first connection that is accepted wins.
//!
//! The name is looked up again meanwhile. A host that has moved, such as a restarted pod, is then reached as soon as DNS has its new
//! address.

use std::{io, net::SocketAddr, pin::pin, time::Duration};

use tokio::{net::TcpStream, task::JoinSet, time::sleep};

/// The head start of each address. It is the shortest that the RFC recommends, because controllers wait only half a second
/// for some connections.
const ATTEMPT_DELAY: Duration = Duration::from_millis(100);

/// The interval between lookups while no address responds.
const LOOKUP_INTERVAL: Duration = Duration::from_millis(250);

/// Further lookups add addresses only up to this count.
const ADDRESSES_MAX: usize = 32;

/// Connects to one of `addresses`, with a preference for the earlier ones, or to one that `look_up` gives later. Fails only when all of
/// them have failed.
///
/// The error is a refusal if there was one: it comes from the host, while other errors only say that a route is missing.
pub(super) async fn any<F: Future<Output = Vec<SocketAddr>>>(
    mut addresses: Vec<SocketAddr>,
    look_up: impl Fn() -> F,
) -> io::Result<TcpStream> {
    let mut tried = 0;
    let mut attempts = JoinSet::new();
    let mut failure: Option<io::Error> = None;
    let next_lookup = || async {
        sleep(LOOKUP_INTERVAL).await;
        look_up().await
    };
    let mut lookup = pin!(next_lookup());
    loop {
        if let Some(address) = addresses.get(tried) {
            attempts.spawn(TcpStream::connect(*address));
            tried += 1;
        }
        let attempt = tokio::select! {
            attempt = attempts.join_next() => attempt,
            () = sleep(ATTEMPT_DELAY), if tried < addresses.len() => continue,
            mut found = &mut lookup, if addresses.len() < ADDRESSES_MAX => {
                found.retain(|it| !addresses.contains(it));
                addresses.extend(found);
                lookup.set(next_lookup());
                continue;
            }
        };
        let Some(attempt) = attempt else {
            let no_address = || io::Error::new(io::ErrorKind::NotFound, "the host has no address");
            return Err(failure.unwrap_or_else(no_address));
        };
        match attempt? {
            Ok(socket) => return Ok(socket),
            Err(err) if err.kind() == io::ErrorKind::ConnectionRefused => failure = Some(err),
            Err(err) => failure = failure.or(Some(err)),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::{
        net::{TcpListener, TcpSocket},
        time::timeout,
    };

    use super::*;

    #[tokio::test]
    async fn an_address_that_drops_packets_does_not_hide_the_next_one() {
        let (silent, _queued) = dropping().await;
        let refusing = bound();
        let good = bound().listen(1).unwrap();
        let addresses = [
            silent.local_addr().unwrap(),
            refusing.local_addr().unwrap(),
            good.local_addr().unwrap(),
        ];
        let connected = timeout(Duration::from_secs(10), any(addresses.to_vec(), none)).await;
        let connected = connected.expect("the last address is tried").unwrap();
        assert_eq!(connected.peer_addr().unwrap(), addresses[2]);
    }

    /// Controllers take a refusal for the exit of a process.
    #[tokio::test]
    async fn a_host_has_not_refused_while_one_of_its_addresses_may_accept() {
        let ((silent, _queued), refusing) = (dropping().await, bound());
        let refusing = refusing.local_addr().unwrap();
        let both = any(vec![refusing, silent.local_addr().unwrap()], none);
        assert!(timeout(3 * ATTEMPT_DELAY, both).await.is_err());

        let refused = any(vec![refusing, refusing], none).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        assert!(any(Vec::new(), none).await.is_err());
    }

    /// Raft's leader kept connecting to a restarted pod's old address, and the pod got no metadata for 9 seconds.
    #[tokio::test]
    async fn a_host_that_moves_during_the_attempt_is_reached_at_its_new_address() {
        let ((old, _queued), new) = (dropping().await, bound().listen(1).unwrap());
        let [old, new] = [&old, &new].map(|it| it.local_addr().unwrap());
        let connected =
            timeout(Duration::from_secs(10), any(vec![old], || async { vec![new] })).await;
        let connected = connected.expect("the new address is tried").unwrap();
        assert_eq!(connected.peer_addr().unwrap(), new);
    }

    async fn none() -> Vec<SocketAddr> {
        Vec::new()
    }

    fn bound() -> TcpSocket {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        socket
    }

    /// A listener whose backlog is full. Linux drops the packets of further clients.
    async fn dropping() -> (TcpListener, TcpStream) {
        let listener = bound().listen(0).unwrap();
        let queued = TcpStream::connect(listener.local_addr().unwrap()).await;
        (listener, queued.unwrap())
    }
}
