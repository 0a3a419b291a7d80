//! TCP over IPv4, as far as a program can see it: ordered bytes, flow control, refusals, resets and retransmissions.
//!
//! A packet waits with its sender until it is due. Acknowledgements are not modelled, so bytes pass a link that is cut in the other
//! direction. A host has one set of ports for all of its addresses.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::{Ipv4Addr, SocketAddrV4},
    time::Duration,
};

use nix::{
    Result,
    errno::Errno,
    libc::{EPOLLERR, EPOLLHUP, EPOLLIN, EPOLLOUT, EPOLLRDHUP},
};
use rand::RngExt;

use crate::scheduler::{Scheduler, SocketId, Step, now};

/// The bytes that may be written and not read yet.
const WINDOW: usize = 1 << 20;

/// The first wait for a retransmission. It doubles [`DOUBLINGS_MAX`] times.
const RETRANSMISSION: Duration = Duration::from_millis(200);
const DOUBLINGS_MAX: u32 = 5;

/// A closed socket gives up after so many retransmissions.
const ORPHAN_RETRIES: u32 = 8;

/// The most bytes that pass a link of limited bandwidth at a time. Its connections take turns in such pieces.
const PIECE_SIZE: usize = 4 << 10;

const FIRST_EPHEMERAL_PORT: u16 = 32768;

/// One direction between two hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Link {
    /// A packet takes between half of this time and all of it.
    Delay(Duration),
    /// Packets are dropped.
    Cut,
    /// A firewall responds to each packet with a reset.
    Reject,
}

impl Default for Link {
    fn default() -> Self {
        Self::Delay(Duration::from_micros(200))
    }
}

#[derive(Default)]
pub(crate) struct Tcp {
    pub(crate) sockets: Vec<Socket>,
    pub(crate) links: BTreeMap<(Ipv4Addr, Ipv4Addr), Link>,
    /// The bytes per second of each link that has a limit, and the time until which it is busy.
    pub(crate) bottlenecks: BTreeMap<(Ipv4Addr, Ipv4Addr), (u32, Duration)>,
    /// The time for which a firewall remembers an idle connection, for each pair of hosts.
    pub(crate) firewalls: BTreeMap<(Ipv4Addr, Ipv4Addr), Duration>,
    /// How many connections each host has begun to each other one.
    pub(crate) connects: BTreeMap<(Ipv4Addr, Ipv4Addr), usize>,
    /// The hosts whose traffic among each other is kept.
    pub(crate) tapped: BTreeSet<Ipv4Addr>,
    /// Each write with the host that it goes to.
    pub(crate) traffic: Vec<(Ipv4Addr, Vec<u8>)>,
    pub(crate) powered_off: BTreeSet<Ipv4Addr>,
    /// Sockets that may have become ready.
    pub(crate) changed: Vec<SocketId>,
    ports: BTreeMap<(Ipv4Addr, u16), SocketId>,
    last_port: u16,
}

pub(crate) struct Socket {
    pub(crate) local: SocketAddrV4,
    pub(crate) error: Option<Errno>,
    pub(crate) options: Options,
    host: Ipv4Addr,
    remote: SocketAddrV4,
    state: State,
    peer: Option<SocketId>,
    backlog: VecDeque<SocketId>,
    received: VecDeque<u8>,
    /// Each packet with the time of its arrival.
    sending: VecDeque<(Duration, Packet)>,
    /// Written here, and not read by the peer.
    unread_bytes: usize,
    /// When either side last sent a packet.
    active_at: Duration,
    /// A firewall drops all packets of this connection.
    is_forgotten: bool,
    has_timer: bool,
    retransmissions: u32,
    is_read_closed: bool,
    is_write_closed: bool,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Options {
    pub(crate) is_nonblocking: bool,
    pub(crate) resets_at_close: bool,
    pub(crate) read_timeout: Option<Duration>,
    pub(crate) write_timeout: Option<Duration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    New,
    Listening,
    Connecting,
    Connected,
    Reset,
    /// No descriptor is left.
    Closed,
}

enum Packet {
    Syn,
    SynAck,
    Data(Vec<u8>),
    Fin,
    Reset,
}

impl Socket {
    /// In the bits of epoll, which `poll` shares.
    pub(crate) fn readiness(&self) -> i32 {
        let is_writable = self.state == State::Connected && self.unread_bytes < WINDOW;
        let bits = [
            (!self.received.is_empty() || !self.backlog.is_empty(), EPOLLIN),
            (self.is_read_closed, EPOLLIN | EPOLLRDHUP),
            (is_writable || self.is_write_closed, EPOLLOUT),
            (self.is_read_closed && self.is_write_closed, EPOLLHUP),
            (self.error.is_some(), EPOLLERR),
        ];
        let set = bits.into_iter().filter(|(is_set, _)| *is_set);
        set.fold(0, |all, (_, bits)| all | bits)
    }

    pub(crate) fn peer_address(&self) -> Result<SocketAddrV4> {
        match self.state {
            State::Connected => Ok(self.remote),
            _ => Err(Errno::ENOTCONN),
        }
    }

    fn remote_host(&self) -> Ipv4Addr {
        match *self.remote.ip() {
            own if own.is_loopback() || own.is_unspecified() => self.host,
            other => other,
        }
    }
}

impl Tcp {
    pub(crate) fn open(&mut self, host: Ipv4Addr) -> SocketId {
        let none = SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0);
        self.sockets.push(Socket {
            local: none,
            error: None,
            options: Options::default(),
            host,
            remote: none,
            state: State::New,
            peer: None,
            backlog: VecDeque::new(),
            received: VecDeque::new(),
            sending: VecDeque::new(),
            unread_bytes: 0,
            active_at: now(),
            is_forgotten: false,
            has_timer: false,
            retransmissions: 0,
            is_read_closed: false,
            is_write_closed: false,
        });
        self.sockets.len() - 1
    }

    pub(crate) fn bind(&mut self, id: SocketId, mut address: SocketAddrV4) -> Result<()> {
        let host = self.sockets[id].host;
        if self.ports.contains_key(&(host, address.port())) {
            return Err(Errno::EADDRINUSE);
        }
        while address.port() == 0 || self.ports.contains_key(&(host, address.port())) {
            self.last_port = self.last_port.wrapping_add(1).max(FIRST_EPHEMERAL_PORT);
            address.set_port(self.last_port);
        }
        self.ports.insert((host, address.port()), id);
        self.sockets[id].local = address;
        Ok(())
    }

    pub(crate) fn listen(&mut self, id: SocketId) {
        self.sockets[id].state = State::Listening;
    }

    pub(crate) fn accept(&mut self, id: SocketId) -> Result<(SocketId, SocketAddrV4)> {
        let accepted = self.sockets[id].backlog.pop_front().ok_or(Errno::EAGAIN)?;
        Ok((accepted, self.sockets[accepted].remote))
    }

    /// `EAGAIN` until the peer has responded.
    pub(crate) fn connect(
        &mut self,
        id: SocketId,
        to: SocketAddrV4,
        scheduler: &mut Scheduler,
    ) -> Result<()> {
        let socket = &mut self.sockets[id];
        match socket.state {
            State::New => (socket.state, socket.remote) = (State::Connecting, to),
            State::Connecting => return Err(Errno::EAGAIN),
            _ => return socket.error.take().map_or(Ok(()), Err),
        }
        if socket.local.port() == 0 {
            let from = match to.ip().is_loopback() {
                true => Ipv4Addr::LOCALHOST,
                false => socket.host,
            };
            self.bind(id, SocketAddrV4::new(from, 0))?;
        }
        *self.connects.entry(self.hosts(id)).or_default() += 1;
        self.send(id, Packet::Syn, scheduler);
        Err(Errno::EAGAIN)
    }

    pub(crate) fn write(
        &mut self,
        id: SocketId,
        bytes: &[u8],
        scheduler: &mut Scheduler,
    ) -> Result<usize> {
        let socket = &mut self.sockets[id];
        if socket.is_write_closed {
            return Err(socket.error.take().unwrap_or(Errno::EPIPE));
        }
        if socket.readiness() & EPOLLOUT == 0 {
            return Err(Errno::EAGAIN);
        }
        let size = bytes.len().min(WINDOW - socket.unread_bytes);
        socket.unread_bytes += size;
        let (from, to) = self.hosts(id);
        if from != to && self.tapped.contains(&from) && self.tapped.contains(&to) {
            self.traffic.push((to, bytes[..size].to_vec()));
        }
        let split = match scheduler.random.random_ratio(1, 20) {
            true => scheduler.random.random_range(0..=size),
            false => size,
        };
        for part in [&bytes[..split], &bytes[split..size]] {
            if !part.is_empty() {
                self.send(id, Packet::Data(part.to_vec()), scheduler);
            }
        }
        Ok(size)
    }

    /// The received bytes, which stay until [`Self::consume`]. They are empty at the end of the stream.
    pub(crate) fn peek(&mut self, id: SocketId) -> Result<&[u8]> {
        let socket = &mut self.sockets[id];
        match (socket.received.is_empty(), socket.is_read_closed) {
            (false, _) => Ok(socket.received.make_contiguous()),
            (true, true) => socket.error.take().map_or(Ok(&[]), Err),
            (true, false) => Err(Errno::EAGAIN),
        }
    }

    pub(crate) fn consume(&mut self, id: SocketId, size: usize) {
        self.sockets[id].received.drain(..size);
        if let Some(peer) = self.sockets[id].peer {
            let unread = &mut self.sockets[peer].unread_bytes;
            self.changed.extend((*unread == WINDOW).then_some(peer));
            *unread -= size;
        }
    }

    pub(crate) fn shut_down_reading(&mut self, id: SocketId) {
        self.sockets[id].is_read_closed = true;
        self.changed.push(id);
    }

    pub(crate) fn shut_down_writing(&mut self, id: SocketId, scheduler: &mut Scheduler) {
        if !std::mem::replace(&mut self.sockets[id].is_write_closed, true) {
            self.send(id, Packet::Fin, scheduler);
            self.changed.push(id);
        }
    }

    pub(crate) fn close(&mut self, id: SocketId, scheduler: &mut Scheduler) {
        let socket = &mut self.sockets[id];
        let port = (socket.host, socket.local.port());
        if self.ports.get(&port) == Some(&id) {
            self.ports.remove(&port);
        }
        let has_unread = !std::mem::take(&mut socket.received).is_empty();
        match std::mem::replace(&mut socket.state, State::Closed) {
            State::Connected if has_unread || socket.options.resets_at_close => {
                self.reset(id, scheduler)
            }
            State::Connected => self.shut_down_writing(id, scheduler),
            State::Connecting => socket.sending.clear(),
            State::Listening => {
                for waiting in std::mem::take(&mut socket.backlog) {
                    self.sockets[waiting].state = State::Closed;
                    self.send(waiting, Packet::Reset, scheduler);
                }
            }
            State::New | State::Reset | State::Closed => (),
        }
    }

    pub(crate) fn power_off(&mut self, host: Ipv4Addr) {
        self.powered_off.insert(host);
        for socket in self.sockets.iter_mut().filter(|it| it.host == host) {
            socket.state = State::Closed;
            socket.sending.clear();
        }
    }

    /// Delivers the socket's packets that are due.
    pub(crate) fn deliver(&mut self, id: SocketId, scheduler: &mut Scheduler) {
        let (link, hosts) = (self.link(id), self.hosts(id));
        loop {
            let socket = &mut self.sockets[id];
            if socket.state == State::Closed && ORPHAN_RETRIES < socket.retransmissions {
                socket.sending.clear();
                socket.retransmissions = 0;
            }
            let Some((mut due, mut packet)) = socket.sending.pop_front() else {
                socket.has_timer = false;
                return;
            };
            if link == Link::Cut {
                due = now() + RETRANSMISSION * (1 << socket.retransmissions.min(DOUBLINGS_MAX));
                socket.retransmissions += 1;
            }
            if let (Packet::Data(bytes), Some((rate, busy_until))) =
                (&mut packet, self.bottlenecks.get_mut(&hosts))
            {
                due = due.max(*busy_until);
                if due <= now() {
                    if PIECE_SIZE < bytes.len() {
                        socket.sending.push_front((due, Packet::Data(bytes.split_off(PIECE_SIZE))));
                    }
                    *busy_until = now() + Duration::from_secs(bytes.len() as u64) / *rate;
                }
            }
            if now() < due {
                socket.sending.push_front((due, packet));
                scheduler.schedule(due, Step::Deliver(id));
                return;
            }
            socket.retransmissions = 0;
            match socket.peer {
                _ if link == Link::Reject => self.receive(id, Packet::Reset, scheduler),
                Some(peer) => self.receive(peer, packet, scheduler),
                None => self.receive_syn(id, scheduler),
            }
        }
    }

    fn receive_syn(&mut self, client: SocketId, scheduler: &mut Scheduler) {
        let host = self.sockets[client].remote_host();
        let (local, remote) = (self.sockets[client].remote, self.sockets[client].local);
        let listener = self.ports.get(&(host, local.port())).copied();
        let listener = listener.filter(|it| self.sockets[*it].state == State::Listening);
        let id = self.open(host);
        self.sockets[client].peer = Some(id);
        let socket = &mut self.sockets[id];
        (socket.local, socket.remote, socket.peer) = (local, remote, Some(client));
        let Some(listener) = listener else {
            socket.state = State::Closed;
            return self.send(id, Packet::Reset, scheduler);
        };
        socket.state = State::Connected;
        self.sockets[listener].backlog.push_back(id);
        self.changed.push(listener);
        self.send(id, Packet::SynAck, scheduler);
    }

    fn receive(&mut self, id: SocketId, packet: Packet, scheduler: &mut Scheduler) {
        let socket = &mut self.sockets[id];
        match (socket.state, packet) {
            (State::Closed, Packet::Data(_) | Packet::SynAck) => return self.reset(id, scheduler),
            (State::Closed | State::Reset, _) | (_, Packet::Syn) => return,
            (_, Packet::SynAck) => socket.state = State::Connected,
            (_, Packet::Data(bytes)) => socket.received.extend(bytes),
            (_, Packet::Fin) => socket.is_read_closed = true,
            (state, Packet::Reset) => {
                socket.error = Some(match state {
                    State::Connecting => Errno::ECONNREFUSED,
                    _ => Errno::ECONNRESET,
                });
                socket.state = State::Reset;
                (socket.is_read_closed, socket.is_write_closed) = (true, true);
                socket.sending.clear();
            }
        }
        self.changed.push(id);
    }

    /// The bytes that have not left the host yet are lost.
    fn reset(&mut self, id: SocketId, scheduler: &mut Scheduler) {
        let sending = &mut self.sockets[id].sending;
        if matches!(sending.back(), Some((_, Packet::Reset))) {
            return;
        }
        let handshake = usize::from(matches!(sending.front(), Some((_, Packet::SynAck))));
        sending.truncate(scheduler.random.random_range(handshake..=sending.len()));
        self.send(id, Packet::Reset, scheduler);
    }

    fn send(&mut self, id: SocketId, packet: Packet, scheduler: &mut Scheduler) {
        let idle_for = now() - self.sockets[id].active_at;
        let idle_max = self.firewalls.get(&self.hosts(id));
        let is_forgotten = idle_max.is_some_and(|max| *max < idle_for);
        for side in self.sockets[id].peer.into_iter().chain([id]) {
            self.sockets[side].active_at = now();
            self.sockets[side].is_forgotten |= is_forgotten;
        }
        let due = match self.link(id) {
            Link::Delay(delay) => now() + delay - scheduler.time_up_to(delay / 2),
            Link::Cut => now() + RETRANSMISSION,
            Link::Reject => now() + Duration::from_micros(200),
        };
        let socket = &mut self.sockets[id];
        socket.sending.push_back((due, packet));
        if !std::mem::replace(&mut socket.has_timer, true) {
            scheduler.schedule(due, Step::Deliver(id));
        }
    }

    fn link(&self, id: SocketId) -> Link {
        let (from, to) = self.hosts(id);
        if self.powered_off.contains(&to) || self.sockets[id].is_forgotten {
            return Link::Cut;
        }
        self.links.get(&(from, to)).copied().unwrap_or_default()
    }

    /// The socket's own host, and its peer's.
    fn hosts(&self, id: SocketId) -> (Ipv4Addr, Ipv4Addr) {
        (self.sockets[id].host, self.sockets[id].remote_host())
    }
}
