//! The simulated network. As with TCP, a network partition delays bytes until it heals. Bytes are lost only if their connection closes.

use std::{
    hash::{Hash, Hasher},
    io,
    ops::Range,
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
            let table = (!self.has_identities).then(|| take_identities(&mut request));
            let mut response = match server.voters.handle(request.clone().into()).await {
                Ok(response) => response.to_vec(),
                Err(why) => panic!("{why}: {request:02x?}"),
            };
            if let Some(table) = table {
                echo_table(&mut response, &table);
            }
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

/// Removes the identities from a request, and returns their encoded table.
fn take_identities(request: &mut Vec<u8>) -> Vec<u8> {
    // The key, the version and the correlation id come before the client id, and the two node ids after it.
    let cluster_id = end_of_list(request, 8, 1) + 8;
    // Two bytes are enough for the count of voters.
    let is_dynamic = end_of_list(request, end_of_list(request, cluster_id, 1) + 2, 4);
    let table = table_at(request, is_dynamic + 1);
    let taken = request[table.clone()].to_vec();
    request.splice(is_dynamic + 1..table.end, [0; 3]);
    taken
}

/// Replaces the identities in a response by the request's own table. A new voter waits until the others have registered it.
fn echo_table(response: &mut Vec<u8>, table: &[u8]) {
    // The size, the correlation id, the versions and the sender come before the cluster id.
    let start = end_of_list(response, 16, 1);
    let end = table_at(response, start).end;
    response.splice(start..end, [&[0], table].concat());
    let size = u32::try_from(response.len() - 4).unwrap();
    response[..4].copy_from_slice(&size.to_be_bytes());
}

/// The table of the identities that begin at `start`. It follows the sender's own identity, which is optional.
fn table_at(message: &[u8], start: usize) -> Range<usize> {
    const IDENTITY_SIZE: usize = 24;
    let table = start + 1 + usize::from(message[start]) * IDENTITY_SIZE;
    table..end_of_list(message, table, 4 + IDENTITY_SIZE)
}

/// The end of a list or a string that begins at `start` with its count, as an i16.
fn end_of_list(message: &[u8], start: usize, item_size: usize) -> usize {
    let count = i16::from_be_bytes([message[start], message[start + 1]]);
    start + 2 + usize::try_from(count).unwrap_or(0) * item_size
}
