//! A proxy in front of a broker, which can change the requests.

use std::{
    io::{self, Read, Write},
    net::{Shutdown, SocketAddr, TcpListener, TcpStream},
    thread,
};

use protocol::api::ApiKey;

use crate::common::framed;

/// Calls `edit` with the frame of each request, before it passes the frame on.
pub(crate) fn start(
    listener: TcpListener,
    broker: SocketAddr,
    edit: impl Fn(&mut [u8]) + Clone + Send + 'static,
) {
    let forward = move |mut client: TcpStream| -> io::Result<()> {
        let mut server = TcpStream::connect(broker)?;
        let (mut from, mut to) = (server.try_clone()?, client.try_clone()?);
        thread::spawn(move || (io::copy(&mut from, &mut to), to.shutdown(Shutdown::Both)));
        loop {
            let mut size = [0; 4];
            client.read_exact(&mut size)?;
            let mut frame = vec![0; u32::from_be_bytes(size) as usize];
            client.read_exact(&mut frame)?;
            edit(&mut frame);
            server.write_all(&framed(&frame))?;
        }
    };
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let forward = forward.clone();
            thread::spawn(move || forward(client));
        }
    });
}

pub(crate) fn has_key(request: &[u8], key: ApiKey) -> bool {
    request.starts_with(&(key as i16).to_be_bytes())
}

/// Overwrites the last occurrence of `old`, if there is one.
pub(crate) fn replace<const N: usize>(request: &mut [u8], old: &[u8; N], new: &[u8; N]) {
    if let Some(at) = request.array_windows().rposition(|it| it == old) {
        request[at..at + N].copy_from_slice(new);
    }
}
