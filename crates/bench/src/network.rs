//! A network with a delay, on one machine.
//!
//! The benchmark moves to a network namespace of its own, which has a TUN device for each [`Link`]. A packet for the link's host leaves by
//! that device, and comes back after half a round trip with its two addresses swapped. Loopback would hide a flood of connections, because
//! Linux reuses its ports.

use std::{
    collections::VecDeque,
    fs::{self, File},
    io::{self, Read, Write},
    os::{
        fd::{AsFd, AsRawFd},
        unix::fs::OpenOptionsExt,
    },
    process::Command,
    thread,
    time::{Duration, Instant},
};

use nix::{
    errno::Errno,
    libc,
    poll::{PollFd, PollFlags, ppoll},
    sched::{CloneFlags, unshare},
    unistd::{getegid, geteuid},
};

use crate::{Result, kafka};

/// A way from this machine back to itself.
pub(crate) struct Link {
    /// The address at the other end.
    pub(crate) host: &'static str,
    pub(crate) round_trip: Duration,
    own_address: &'static str,
    device: &'static str,
}

/// The link between the nodes of a cluster.
pub(crate) const NEAR: Link = Link {
    host: "10.77.0.2",
    round_trip: Duration::from_millis(2),
    own_address: "10.77.0.1",
    device: "near",
};

/// The link between two regions.
pub(crate) const FAR: Link = Link {
    host: "10.77.1.2",
    round_trip: Duration::from_millis(60),
    own_address: "10.77.1.1",
    device: "far",
};

const MTU: usize = 9000;

/// Moves this process and its later children to the namespace. The process must not have a second thread yet.
pub(crate) fn enter() -> Result<()> {
    let (user, group) = (geteuid(), getegid());
    if !user.is_root() {
        unshare(CloneFlags::CLONE_NEWUSER)?;
        fs::write("/proc/self/setgroups", "deny")?;
        fs::write("/proc/self/uid_map", format!("0 {user} 1"))?;
        fs::write("/proc/self/gid_map", format!("0 {group} 1"))?;
    }
    unshare(CloneFlags::CLONE_NEWNET)?;
    ip("link set lo up")?;
    [NEAR, FAR].into_iter().try_for_each(open)
}

fn open(Link { host, round_trip, own_address, device: name }: Link) -> Result<()> {
    let device = open_device(name).map_err(|err| format!("cannot open /dev/net/tun: {err}"))?;
    ip(&format!("address add {own_address} peer {host} dev {name}"))?;
    ip(&format!("link set {name} mtu {MTU} txqueuelen 10000 up"))?;
    thread::spawn(move || {
        if let Err(err) = reflect(&device, round_trip / 2) {
            eprintln!("sordini-bench: the network has failed: {err}");
        }
    });
    Ok(())
}

fn ip(arguments: &str) -> Result<()> {
    kafka::run(Command::new("ip").args(arguments.split(' '))).map(drop)
}

fn open_device(name: &str) -> io::Result<File> {
    let mut options = File::options();
    let options = options.read(true).write(true).custom_flags(libc::O_NONBLOCK);
    let device = options.open("/dev/net/tun")?;
    // A `struct ifreq`: the name in 16 bytes, and then the flags.
    let mut request = [0_u8; size_of::<libc::ifreq>()];
    request[..name.len()].copy_from_slice(name.as_bytes());
    let flags = i16::try_from(libc::IFF_TUN | libc::IFF_NO_PI).map_err(io::Error::other)?;
    request[libc::IFNAMSIZ..][..2].copy_from_slice(&flags.to_ne_bytes());
    // SAFETY: the call reads and writes one `ifreq`, and `request` has that size.
    Errno::result(unsafe {
        libc::ioctl(device.as_raw_fd(), libc::TUNSETIFF, request.as_mut_ptr())
    })?;
    Ok(device)
}

/// Returns each IPv4 packet to its sender. The checksums are sums, so the swap does not change them.
fn reflect(mut device: &File, delay: Duration) -> io::Result<()> {
    let mut delayed: VecDeque<(Instant, Vec<u8>)> = VecDeque::new();
    let mut buffer = [0; MTU];
    loop {
        let timeout = delayed.front().map(|(due, _)| (*due - Instant::now()).into());
        ppoll(&mut [PollFd::new(device.as_fd(), PollFlags::POLLIN)], timeout, None)?;
        loop {
            let mut packet = match device.read(&mut buffer) {
                Ok(size) => buffer[..size].to_vec(),
                Err(err) if err.kind() == io::ErrorKind::WouldBlock => break,
                Err(err) => return Err(err),
            };
            if 20 <= packet.len() && packet[0] >> 4 == 4 {
                packet[12..20].rotate_left(4);
                delayed.push_back((Instant::now() + delay, packet));
            }
        }
        let now = Instant::now();
        let due_count = delayed.partition_point(|(due, _)| *due <= now);
        for (_, packet) in delayed.drain(..due_count) {
            device.write_all(&packet)?;
        }
    }
}
