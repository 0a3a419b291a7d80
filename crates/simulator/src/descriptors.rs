//! The table of descriptors, with edge-triggered epoll. Numbers are above those of real descriptors, and are never reused.

use std::{collections::BTreeMap, os::fd::RawFd};

use nix::{
    Result,
    errno::Errno,
    libc::{EPOLLERR, EPOLLHUP, EPOLLIN, epoll_event},
};

use crate::{
    scheduler::{Event, ProcessId, Scheduler, SocketId},
    tcp::Tcp,
};

pub(crate) const FIRST: RawFd = 1 << 30;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Object {
    Socket(SocketId),
    Epoll(usize),
    /// It has no counter: each write is an edge, which is all that mio needs.
    EventFd,
}

struct Descriptor {
    process: ProcessId,
    object: Object,
    /// The only epoll that watches it.
    watch: Option<(usize, epoll_event)>,
}

#[derive(Default)]
pub(crate) struct Descriptors {
    open: BTreeMap<RawFd, Descriptor>,
    count: RawFd,
    of_sockets: BTreeMap<SocketId, Vec<RawFd>>,
    /// The descriptors with an unreported edge, for each epoll.
    edges: Vec<Vec<RawFd>>,
}

impl Descriptors {
    pub(crate) fn open(&mut self, object: Object, scheduler: &mut Scheduler) -> RawFd {
        self.count += 1;
        let (fd, process) = (FIRST + self.count, scheduler.thread().process);
        self.open.insert(fd, Descriptor { process, object, watch: None });
        if let Object::Socket(socket) = object {
            self.of_sockets.entry(socket).or_default().push(fd);
        }
        fd
    }

    pub(crate) fn open_epoll(&mut self, scheduler: &mut Scheduler) -> RawFd {
        self.edges.push(Vec::new());
        self.open(Object::Epoll(self.edges.len() - 1), scheduler)
    }

    pub(crate) fn object(&self, fd: RawFd) -> Result<Object> {
        self.open.get(&fd).map(|it| it.object).ok_or(Errno::EBADF)
    }

    pub(crate) fn socket(&self, fd: RawFd) -> Result<SocketId> {
        match self.object(fd)? {
            Object::Socket(socket) => Ok(socket),
            _ => Err(Errno::ENOTSOCK),
        }
    }

    pub(crate) fn epoll(&self, fd: RawFd) -> Result<usize> {
        match self.object(fd)? {
            Object::Epoll(epoll) => Ok(epoll),
            _ => Err(Errno::EINVAL),
        }
    }

    /// Returns the socket whose last descriptor this was.
    pub(crate) fn close(&mut self, fd: RawFd) -> Option<SocketId> {
        let Object::Socket(socket) = self.open.remove(&fd)?.object else {
            return None;
        };
        let others = self.of_sockets.get_mut(&socket)?;
        others.retain(|it| *it != fd);
        others.is_empty().then_some(())?;
        self.of_sockets.remove(&socket).map(|_| socket)
    }

    pub(crate) fn close_all(&mut self, process: ProcessId) -> Vec<SocketId> {
        let own = self.open.iter().filter(|(_, it)| it.process == process);
        let own: Vec<RawFd> = own.map(|(fd, _)| *fd).collect();
        own.into_iter().filter_map(|fd| self.close(fd)).collect()
    }

    /// A real descriptor, such as tokio's pipe for signals, is never reported.
    pub(crate) fn watch(
        &mut self,
        fd: RawFd,
        watch: Option<(usize, epoll_event)>,
        scheduler: &mut Scheduler,
    ) {
        if let Some(descriptor) = self.open.get_mut(&fd) {
            descriptor.watch = watch;
            self.report(fd, scheduler);
        }
    }

    pub(crate) fn report_socket(&mut self, socket: SocketId, scheduler: &mut Scheduler) {
        for fd in self.of_sockets.get(&socket).cloned().unwrap_or_default() {
            self.report(fd, scheduler);
        }
    }

    pub(crate) fn report(&mut self, fd: RawFd, scheduler: &mut Scheduler) {
        if let Some((epoll, _)) = self.open.get(&fd).and_then(|it| it.watch)
            && !self.edges[epoll].contains(&fd)
        {
            self.edges[epoll].push(fd);
            scheduler.wake(Event::Epoll(epoll), 1);
        }
    }

    pub(crate) fn take_events(
        &mut self,
        epoll: usize,
        count_max: usize,
        tcp: &Tcp,
    ) -> Vec<epoll_event> {
        let edges = &mut self.edges[epoll];
        let taken = edges.drain(..count_max.min(edges.len()));
        let event_of = |fd| {
            let descriptor = self.open.get(&fd)?;
            let (_, mut event) = descriptor.watch?;
            let readiness = match descriptor.object {
                Object::Socket(socket) => tcp.sockets[socket].readiness(),
                _ => EPOLLIN,
            };
            event.events |= (EPOLLERR | EPOLLHUP).cast_unsigned();
            event.events &= readiness.cast_unsigned();
            (event.events != 0).then_some(event)
        };
        taken.filter_map(event_of).collect()
    }
}
