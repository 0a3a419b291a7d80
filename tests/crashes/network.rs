//! The network between the nodes of a cluster, and between them and their clients, with faults. There are two kinds.

use std::{net::SocketAddr, process::Command};

use crate::{kernel::Kernel, proxy::Proxy};

/// All clients are one party. Nodes have their ids.
pub(crate) const CLIENTS: i32 = 0;

/// How it is to get from one party to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Way {
    #[default]
    Open,
    Slow,
    Cut,
}

/// A node's listeners: for clients and brokers, and for controllers.
pub(crate) struct Addresses {
    pub(crate) own: [SocketAddr; 2],
    pub(crate) advertised: [SocketAddr; 2],
}

pub(crate) enum Network {
    /// Holds bytes back, and works wherever the tests do.
    Proxy(Proxy),
    /// Loses packets, and needs namespaces.
    Kernel(Kernel),
}

impl Network {
    pub(crate) fn add(&self, node: i32) -> Addresses {
        match self {
            Self::Proxy(proxy) => proxy.add(node),
            Self::Kernel(kernel) => kernel.add(node),
        }
    }

    /// The command that runs a program at a node's place in the network.
    pub(crate) fn command(&self, node: i32, program: &str) -> Command {
        match self {
            Self::Proxy(_) => Command::new(program),
            Self::Kernel(kernel) => kernel.command(node, program),
        }
    }

    /// In one direction only.
    pub(crate) fn set(&self, from: i32, to: i32, way: Way) {
        match self {
            Self::Proxy(proxy) => proxy.set(from, to, way),
            Self::Kernel(kernel) => kernel.set(from, to, way),
        }
    }

    /// Opens all ways.
    pub(crate) fn heal(&self) {
        match self {
            Self::Proxy(proxy) => proxy.heal(),
            Self::Kernel(kernel) => kernel.heal(),
        }
    }

    pub(crate) fn proxy(&self) -> &Proxy {
        match self {
            Self::Proxy(proxy) => proxy,
            Self::Kernel(_) => panic!("only the proxy has this fault"),
        }
    }

    pub(crate) fn kernel(&self) -> &Kernel {
        match self {
            Self::Kernel(kernel) => kernel,
            Self::Proxy(_) => panic!("only the kernel's network has this fault"),
        }
    }
}
