//! A TCP proxy on loopback that is slow, or flips a bit.

use std::{
    io,
    sync::{Arc, Mutex},
    time::Duration,
};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpListener, TcpStream,
        tcp::{ReadHalf, WriteHalf},
    },
    time::{Instant, sleep_until},
};

pub(crate) struct Link {
    pub(crate) url: String,
    state: Arc<Mutex<State>>,
}

struct State {
    /// The bandwidth of all connections and both directions together.
    bytes_per_second: Option<u64>,
    free_at: Instant,
    victim: Option<&'static [u8]>,
}

impl Link {
    /// Runs until its runtime ends.
    pub(crate) async fn to(url: &str, bytes_per_second: Option<u64>) -> Link {
        let server = url.strip_prefix("http://").unwrap().to_owned();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let state =
            Arc::new(Mutex::new(State { bytes_per_second, free_at: Instant::now(), victim: None }));
        let link = Link {
            url: format!("http://{}", listener.local_addr().unwrap()),
            state: Arc::clone(&state),
        };
        tokio::spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                let mut server = TcpStream::connect(&server).await.unwrap();
                let state = Arc::clone(&state);
                tokio::spawn(async move {
                    client.set_nodelay(true)?;
                    server.set_nodelay(true)?;
                    let (client, server) = (client.split(), server.split());
                    tokio::try_join!(
                        forward(&state, client.0, server.1),
                        forward(&state, server.0, client.1)
                    )
                });
            }
        });
        link
    }

    /// Flips one bit of these bytes, when they pass next.
    pub(crate) fn flip(&self, victim: &'static [u8]) {
        self.state.lock().unwrap().victim = Some(victim);
    }
}

async fn forward(
    state: &Mutex<State>,
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
) -> io::Result<()> {
    let mut buffer = vec![0; 32 << 10];
    loop {
        let size = from.read(&mut buffer).await?;
        if size == 0 {
            return to.shutdown().await;
        }
        let arrival = state.lock().unwrap().pass(&mut buffer[..size]);
        if let Some(arrival) = arrival {
            sleep_until(arrival).await;
        }
        to.write_all(&buffer[..size]).await?;
    }
}

impl State {
    /// Returns when the bytes have passed a slow link.
    fn pass(&mut self, bytes: &mut [u8]) -> Option<Instant> {
        if let Some(victim) = self.victim
            && let Some(at) = bytes.windows(victim.len()).position(|it| it == victim)
        {
            bytes[at + victim.len() - 1] ^= 1;
            self.victim = None;
        }
        let micros = bytes.len() as u64 * 1_000_000 / self.bytes_per_second?;
        self.free_at = self.free_at.max(Instant::now()) + Duration::from_micros(micros);
        Some(self.free_at)
    }
}
