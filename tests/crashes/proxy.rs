//! A network that is this process. It needs nothing of the machine, so that it works wherever the tests do.
//!
//! Every node advertises an address at which this test listens. What arrives there is passed on to the node, or held back.
//!
//! - A cut loses nothing for good: TCP repeats what was lost, so that it arrives, late, when the network is whole again.
//! - An address refuses connections while its node does. Others learn from this that a process is gone.
//! - The first request on a connection says who has made it.

use std::{collections::BTreeMap, io, net::SocketAddr, time::Duration};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    runtime::Runtime,
    sync::watch,
};

use crate::{
    common::{loopback::Subnet, ports::free_address},
    network::{Addresses, CLIENTS, Way},
};

/// How much is passed on at once.
const CHUNK_SIZE: usize = 16 << 10;

/// What a chunk takes on a slow way.
const DELAY: Duration = Duration::from_millis(10);

/// A request begins with its size, its key, its version, its number, and the size of the client's name.
const NAME_AT: usize = 4 + 2 + 2 + 4 + 2;

/// Between two looks at what will be so soon.
const REST: Duration = Duration::from_millis(2);

#[derive(Debug, Clone, Default)]
struct Ways {
    /// From whom to whom. Those that are not named are open.
    unusual: BTreeMap<(i32, i32), Way>,
    /// How often all connections of a node were reset.
    resets: BTreeMap<i32, usize>,
}

pub(crate) struct Proxy {
    subnet: Subnet,
    runtime: Runtime,
    ways: watch::Sender<Ways>,
}

impl Proxy {
    pub(crate) fn new() -> Self {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        Self {
            subnet: Subnet::new(),
            runtime: runtime.expect("a runtime"),
            ways: watch::Sender::default(),
        }
    }

    pub(crate) fn add(&self, node: i32) -> Addresses {
        let [own, advertised] =
            [node, 100 + node].map(|host| [self.subnet.host(host); 2].map(free_address));
        for (advertised, own) in advertised.into_iter().zip(own) {
            self.forward(node, advertised, own);
        }
        Addresses { own, advertised }
    }

    /// From now on whoever connects to `advertised` reaches the node, which listens at `own`.
    fn forward(&self, node: i32, advertised: SocketAddr, own: SocketAddr) {
        let ways = self.ways.subscribe();
        self.runtime.spawn(async move {
            loop {
                while TcpStream::connect(own).await.is_err() {
                    tokio::time::sleep(REST).await;
                }
                let listener = TcpListener::bind(advertised).await;
                let listener = listener.expect("nobody else has this address");
                // Ends when the node refuses, and then this address does.
                while let Ok((near, _)) = listener.accept().await {
                    let Ok(far) = TcpStream::connect(own).await else {
                        break;
                    };
                    tokio::spawn(connection(ways.clone(), near, (node, far)));
                }
            }
        });
    }

    pub(crate) fn set(&self, from: i32, to: i32, way: Way) {
        self.ways.send_modify(|ways| {
            ways.unusual.insert((from, to), way);
        });
    }

    /// All connections of a node end. What was on its way is lost.
    pub(crate) fn reset(&self, node: i32) {
        self.ways.send_modify(|ways| *ways.resets.entry(node).or_default() += 1);
    }

    pub(crate) fn heal(&self) {
        self.ways.send_modify(|ways| ways.unusual.clear());
    }
}

/// Who has connected, and the beginning of the first request. It names the client, and nodes have their id in their names:
/// `broker-2-fetcher-0`, `sordini-controller-2`.
async fn introduction(socket: &mut TcpStream) -> io::Result<(i32, Vec<u8>)> {
    let mut words = vec![0; NAME_AT];
    socket.read_exact(&mut words).await?;
    let size = [words[NAME_AT - 2], words[NAME_AT - 1]];
    words.resize(NAME_AT + usize::from(u16::from_be_bytes(size)), 0);
    socket.read_exact(&mut words[NAME_AT..]).await?;
    let name = String::from_utf8_lossy(&words[NAME_AT..]);
    let id = name.split('-').find_map(|word| word.parse().ok());
    Ok((id.unwrap_or(CLIENTS), words))
}

/// Passes on what both sides say, until one of them has closed and the other one could hear of it.
async fn connection(
    mut ways: watch::Receiver<Ways>,
    mut near_socket: TcpStream,
    (far, mut far_socket): (i32, TcpStream),
) -> io::Result<()> {
    let (near, words) = introduction(&mut near_socket).await?;
    let resets = |ways: &Ways| [near, far].map(|node| ways.resets.get(&node).copied());
    let before = resets(&ways.borrow());
    let mut reset = ways.clone();
    let both_ways = async {
        // Nobody connects whose first words, or their acknowledgement, do not arrive.
        passable(&mut ways, near, far).await;
        passable(&mut ways, far, near).await;
        // Without it small answers wait for acknowledgements.
        for socket in [&near_socket, &far_socket] {
            socket.set_nodelay(true)?;
        }
        far_socket.write_all(&words).await?;
        let (near_read, near_write) = near_socket.into_split();
        let (far_read, far_write) = far_socket.into_split();
        tokio::select! {
            ended = pass(ways.clone(), (near, near_read), (far, far_write)) => ended,
            ended = pass(ways.clone(), (far, far_read), (near, near_write)) => ended,
        }
    };
    tokio::select! {
        ended = both_ways => ended,
        _ = reset.wait_for(|ways| resets(ways) != before) => Ok(()),
    }
}

async fn pass(
    mut ways: watch::Receiver<Ways>,
    (from, mut read): (i32, OwnedReadHalf),
    (to, mut write): (i32, OwnedWriteHalf),
) -> io::Result<()> {
    let mut chunk = vec![0; CHUNK_SIZE];
    loop {
        let size = read.read(&mut chunk).await;
        if passable(&mut ways, from, to).await == Way::Slow {
            tokio::time::sleep(DELAY).await;
        }
        match size? {
            0 => return Ok(()),
            size => write.write_all(&chunk[..size]).await?,
        }
    }
}

/// Waits while the way is cut.
async fn passable(ways: &mut watch::Receiver<Ways>, from: i32, to: i32) -> Way {
    let way = |ways: &Ways| ways.unusual.get(&(from, to)).copied().unwrap_or_default();
    let passable = ways.wait_for(|ways| way(ways) != Way::Cut).await;
    // An error means that the test has ended.
    passable.map_or(Way::Open, |ways| way(&ways))
}
