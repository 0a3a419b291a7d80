//! The simulated network. As with TCP, a network partition delays bytes until it heals. Bytes are lost only if their connection closes.

use std::{
    hash::{Hash, Hasher},
    io,
    sync::Arc,
    time::Duration,
};

use network::simulation::{Connecting, Simulator};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream},
    time::sleep,
};

use crate::{process::Process, world::World};

impl Simulator for World {
    fn connect(self: Arc<Self>, client_id: &str, address: &str) -> Connecting {
        let id = |text: &str| text.rsplit(['-', ':']).next().unwrap().parse().unwrap();
        let (from, to) = (id(client_id), id(address));
        let client = self.process(from);
        Box::pin(async move {
            self.travel(from, to).await;
            let server = self.process(to).filter(|_| !self.chance(1));
            self.travel(to, from).await;
            let (client, server) = client.zip(server).ok_or(io::ErrorKind::ConnectionRefused)?;
            let (near, far) = tokio::io::duplex(1 << 16);
            tokio::spawn(async move {
                tokio::select! {
                    _ = self.serve(far, &client, &server) => (),
                    () = async {
                        server.ended().await;
                        self.travel(to, from).await;
                    } => (),
                }
            });
            Ok(near)
        })
    }

    fn blocking_time(&self) -> Duration {
        self.delay()
    }
}

impl World {
    /// Mostly a few milliseconds, and seldom more than the timeouts.
    fn delay(&self) -> Duration {
        let max = match self.below(1000) {
            _ if self.state().is_calm => 3,
            0..2 => 3000,
            2..20 => 200,
            _ => 5,
        };
        Duration::from_millis(self.below(max))
    }

    async fn travel(&self, from: i32, to: i32) {
        sleep(self.delay()).await;
        let mut cuts = self.cuts.subscribe();
        drop(cuts.wait_for(|cuts| !cuts.contains(&(from, to))).await);
    }

    async fn serve(
        &self,
        mut pipe: DuplexStream,
        client: &Process,
        server: &Process,
    ) -> io::Result<()> {
        loop {
            let mut request = vec![0; pipe.read_u32().await? as usize];
            pipe.read_exact(&mut request).await?;
            // What a process has sent before its end still arrives.
            if !client.is_alive() {
                return Ok(());
            }
            self.travel(client.id, server.id).await;
            if !server.is_alive() {
                return Ok(());
            }
            let version = i16::from_be_bytes([request[2], request[3]]);
            let response = match self.has_identities || version <= 2 {
                true => match server.voters.handle(request.clone().into()).await {
                    Ok(response) => response.to_vec(),
                    Err(why) => panic!("{why}: {request:02x?}"),
                },
                // As a release that knows the versions 1 and 2.
                false => [&[0, 0, 0, 8], &request[4..8], &[0, 1, 0, 2]].concat(),
            };
            if !server.is_alive() {
                return Ok(());
            }
            let message = (self.began.elapsed(), client.id, server.id, response.len());
            message.hash(&mut self.state().messages);
            self.travel(server.id, client.id).await;
            pipe.write_all(&response).await?;
        }
    }

    /// A digest of the time, the ends and the size of every response so far.
    pub(crate) fn digest(&self) -> u64 {
        self.state().messages.finish()
    }
}
