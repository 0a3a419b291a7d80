//! Sockets. Only TCP over IPv4 exists, so a simulation cannot reach a real network. Options that only tune a connection are ignored.

use std::{net::SocketAddrV4, slice, time::Duration};

use nix::{
    Result,
    errno::Errno,
    libc::{self, c_int, c_ulong, c_void, iovec, sockaddr_in, socklen_t},
    sys::socket::{SockaddrIn, SockaddrLike},
};

use super::{int, is_simulated};
use crate::{
    descriptors::Object,
    kernel::{self, Kernel},
    scheduler::{Event, SocketId, now},
    tcp::Options,
};

replace! {
    fn socket(domain: c_int, kind: c_int, protocol: c_int) -> c_int => kernel::with(|it| {
        if (domain, kind & !(libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC)) != (libc::AF_INET, libc::SOCK_STREAM) {
            return Err(Errno::EAFNOSUPPORT);
        }
        let process = it.scheduler.thread().process;
        let socket = it.tcp.open(it.scheduler.processes[process].host);
        Ok(open(it, socket, kind))
    });

    fn bind(fd: c_int, address: *const sockaddr_in, size: socklen_t) -> c_int where is_simulated(fd) => {
        on_socket(fd, |it, socket| it.tcp.bind(socket, SockaddrIn::from(*address).into())).map(|()| 0)
    };

    fn listen(fd: c_int, backlog: c_int) -> c_int where is_simulated(fd) => on_socket(fd, |it, socket| {
        it.tcp.listen(socket);
        Ok(0)
    });

    fn accept4(fd: c_int, address: *mut sockaddr_in, size: *mut socklen_t, flags: c_int) -> c_int where is_simulated(fd) => {
        blocking(fd, |it| it.read_timeout, |it, listener| {
            let (socket, peer) = it.tcp.accept(listener)?;
            put_address(peer, address, size);
            Ok(open(it, socket, flags))
        })
    };

    fn connect(fd: c_int, address: *const sockaddr_in, size: socklen_t) -> c_int where is_simulated(fd) => {
        let to = SockaddrIn::from(*address).into();
        match blocking(fd, |it| it.write_timeout, |it, socket| it.tcp.connect(socket, to, &mut it.scheduler)) {
            Err(Errno::EAGAIN) => Err(Errno::EINPROGRESS),
            result => result.map(|()| 0),
        }
    };

    fn getsockname(fd: c_int, address: *mut sockaddr_in, size: *mut socklen_t) -> c_int where is_simulated(fd) => {
        on_socket(fd, |it, socket| Ok(put_address(it.tcp.sockets[socket].local, address, size)))
    };

    fn getpeername(fd: c_int, address: *mut sockaddr_in, size: *mut socklen_t) -> c_int where is_simulated(fd) => {
        on_socket(fd, |it, socket| Ok(put_address(it.tcp.sockets[socket].peer_address()?, address, size)))
    };

    fn getsockopt(fd: c_int, level: c_int, name: c_int, value: *mut c_int, size: *mut socklen_t) -> c_int
    where is_simulated(fd) && (level, name) == (libc::SOL_SOCKET, libc::SO_ERROR) => on_socket(fd, |it, socket| {
        value.write(it.tcp.sockets[socket].error.take().map_or(0, |errno| errno as c_int));
        Ok(0)
    });

    fn setsockopt(fd: c_int, level: c_int, name: c_int, value: *const c_void, size: socklen_t) -> c_int where is_simulated(fd) => {
        set_options(fd, |it| match (level, name) {
            (libc::SOL_SOCKET, libc::SO_LINGER) => it.resets_at_close = (*value.cast::<libc::linger>()).l_onoff != 0,
            (libc::SOL_SOCKET, libc::SO_RCVTIMEO) => it.read_timeout = timeout(&*value.cast()),
            (libc::SOL_SOCKET, libc::SO_SNDTIMEO) => it.write_timeout = timeout(&*value.cast()),
            _ => (),
        })
    };

    fn ioctl(fd: c_int, request: c_ulong, value: *const c_int) -> c_int where is_simulated(fd) && request == libc::FIONBIO => {
        set_options(fd, |it| it.is_nonblocking = *value != 0)
    };

    fn fcntl(fd: c_int, command: c_int, argument: usize) -> c_int where is_simulated(fd) => match command {
        libc::F_GETFD => kernel::with(|it| it.descriptors.object(fd)).map(|_| libc::FD_CLOEXEC),
        libc::F_DUPFD_CLOEXEC => kernel::with(|it| Ok(it.descriptors.open(it.descriptors.object(fd)?, &mut it.scheduler))),
        libc::F_GETFL => options(fd).map(|(_, it)| if it.is_nonblocking { libc::O_NONBLOCK } else { 0 }),
        libc::F_SETFL => set_options(fd, |it| it.is_nonblocking = int(argument) & libc::O_NONBLOCK != 0),
        _ => Err(Errno::EINVAL),
    };

    fn recv(fd: c_int, buffer: *mut u8, size: usize, flags: c_int) -> isize where is_simulated(fd) => {
        blocking(fd, |it| it.read_timeout, |it, socket| {
            let received = it.tcp.peek(socket)?;
            let size = size.min(received.len());
            buffer.copy_from(received.as_ptr(), size);
            if flags & libc::MSG_PEEK == 0 {
                it.tcp.consume(socket, size);
            }
            Ok(size.cast_signed())
        })
    };

    fn read(fd: c_int, buffer: *mut c_void, size: usize) -> isize where is_simulated(fd) => Ok(recv(fd, buffer.cast(), size, 0));

    fn send(fd: c_int, bytes: *const c_void, size: usize, flags: c_int) -> isize where is_simulated(fd) => Ok(write(fd, bytes, size));

    fn write(fd: c_int, bytes: *const c_void, size: usize) -> isize where is_simulated(fd) => {
        put(fd, slice::from_raw_parts(bytes.cast(), size))
    };

    fn writev(fd: c_int, parts: *const iovec, count: c_int) -> isize where is_simulated(fd) => {
        let parts = slice::from_raw_parts(parts, count.unsigned_abs() as usize).iter();
        let parts: Vec<&[u8]> = parts.map(|it| slice::from_raw_parts(it.iov_base.cast(), it.iov_len)).collect();
        put(fd, &parts.concat())
    };

    fn shutdown(fd: c_int, how: c_int) -> c_int where is_simulated(fd) => on_socket(fd, |it, socket| {
        it.tcp.sockets[socket].peer_address()?;
        if how != libc::SHUT_WR {
            it.tcp.shut_down_reading(socket);
        }
        if how != libc::SHUT_RD {
            it.tcp.shut_down_writing(socket, &mut it.scheduler);
        }
        Ok(0)
    });

    fn close(fd: c_int) -> c_int where is_simulated(fd) => kernel::with(|it| {
        if let Some(socket) = it.descriptors.close(fd) {
            it.tcp.close(socket, &mut it.scheduler);
        }
        Ok(0)
    });
}

fn open(kernel: &mut Kernel, socket: SocketId, flags: c_int) -> c_int {
    kernel.tcp.sockets[socket].options.is_nonblocking = flags & libc::SOCK_NONBLOCK != 0;
    kernel.descriptors.open(Object::Socket(socket), &mut kernel.scheduler)
}

fn put(fd: c_int, bytes: &[u8]) -> Result<isize> {
    if kernel::with(|it| it.descriptors.object(fd))? == Object::EventFd {
        kernel::with(|it| it.descriptors.report(fd, &mut it.scheduler));
        kernel::preempt();
        return Ok(bytes.len().cast_signed());
    }
    let write = |it: &mut Kernel, socket| it.tcp.write(socket, bytes, &mut it.scheduler);
    blocking(fd, |it| it.write_timeout, write).map(usize::cast_signed)
}

/// Repeats `call` while it returns EAGAIN, if the socket blocks.
fn blocking<T>(
    fd: c_int,
    timeout: fn(Options) -> Option<Duration>,
    call: impl Fn(&mut Kernel, SocketId) -> Result<T>,
) -> Result<T> {
    kernel::preempt();
    let (socket, options) = options(fd)?;
    let deadline = timeout(options).map(|it| now() + it);
    let wait = || !options.is_nonblocking && kernel::wait(Some(Event::Socket(socket)), deadline);
    loop {
        match on_socket(fd, &call) {
            Err(Errno::EAGAIN) if wait() => (),
            result => return result,
        }
    }
}

fn on_socket<T>(fd: c_int, call: impl FnOnce(&mut Kernel, SocketId) -> Result<T>) -> Result<T> {
    kernel::with(|it| {
        let socket = it.descriptors.socket(fd)?;
        call(it, socket)
    })
}

fn options(fd: c_int) -> Result<(SocketId, Options)> {
    on_socket(fd, |it, socket| Ok((socket, it.tcp.sockets[socket].options)))
}

fn set_options(fd: c_int, change: impl FnOnce(&mut Options)) -> Result<c_int> {
    on_socket(fd, |it, socket| {
        change(&mut it.tcp.sockets[socket].options);
        Ok(0)
    })
}

fn timeout(time: &libc::timeval) -> Option<Duration> {
    let time = Duration::from_secs(time.tv_sec.unsigned_abs())
        + Duration::from_micros(time.tv_usec.unsigned_abs());
    (!time.is_zero()).then_some(time)
}

unsafe fn put_address(address: SocketAddrV4, to: *mut sockaddr_in, size: *mut socklen_t) -> c_int {
    if !to.is_null() {
        to.write(SockaddrIn::from(address).into());
        size.write(SockaddrIn::size());
    }
    0
}
