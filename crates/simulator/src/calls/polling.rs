//! The calls that wait for descriptors.

use std::time::Duration;

use nix::{
    Result,
    libc::{self, c_int, c_uint, c_void, epoll_event, nfds_t, pollfd},
};

use super::is_simulated;
use crate::{
    descriptors::Object,
    kernel,
    scheduler::{Event, now},
};

replace! {
    fn epoll_create1(flags: c_int) -> c_int => Ok(kernel::with(|it| it.descriptors.open_epoll(&mut it.scheduler)));

    fn eventfd(count: c_uint, flags: c_int) -> c_int => Ok(kernel::with(|it| it.descriptors.open(Object::EventFd, &mut it.scheduler)));

    fn epoll_ctl(epoll: c_int, operation: c_int, fd: c_int, event: *const epoll_event) -> c_int => kernel::with(|it| {
        let epoll = it.descriptors.epoll(epoll)?;
        let watch = (operation != libc::EPOLL_CTL_DEL).then(|| (epoll, *event));
        it.descriptors.watch(fd, watch, &mut it.scheduler);
        Ok(0)
    });

    fn epoll_wait(epoll: c_int, events: *mut epoll_event, count_max: c_int, timeout_ms: c_int) -> c_int => {
        wait_for_events(epoll, count_max.unsigned_abs() as usize, deadline(timeout_ms)).map(|ready| {
            events.copy_from(ready.as_ptr(), ready.len());
            ready.len().try_into().unwrap_or(count_max)
        })
    };

    fn poll(entry: *mut pollfd, count: nfds_t, timeout_ms: c_int) -> c_int where count == 1 && is_simulated((*entry).fd) => {
        wait_for_socket(&mut *entry, deadline(timeout_ms))
    };
}

fn wait_for_events(
    fd: c_int,
    count_max: usize,
    deadline: Option<Duration>,
) -> Result<Vec<epoll_event>> {
    let epoll = kernel::with(|it| it.descriptors.epoll(fd))?;
    loop {
        let events = kernel::with(|it| it.descriptors.take_events(epoll, count_max, &it.tcp));
        if !events.is_empty() || !kernel::wait(Some(Event::Epoll(epoll)), deadline) {
            return Ok(events);
        }
    }
}

fn wait_for_socket(entry: &mut pollfd, deadline: Option<Duration>) -> Result<c_int> {
    let socket = kernel::with(|it| it.descriptors.socket(entry.fd))?;
    loop {
        let readiness = kernel::with(|it| it.tcp.sockets[socket].readiness());
        let readiness = i16::try_from(readiness).expect("the bits of poll");
        entry.revents = readiness & (entry.events | libc::POLLERR | libc::POLLHUP);
        if entry.revents != 0 || !kernel::wait(Some(Event::Socket(socket)), deadline) {
            return Ok((entry.revents != 0).into());
        }
    }
}

/// A negative timeout is none.
fn deadline(timeout_ms: c_int) -> Option<Duration> {
    Some(now() + Duration::from_millis(timeout_ms.try_into().ok()?))
}
