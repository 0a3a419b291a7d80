//! The Unix socket by which other processes, such as the sandbox's command, send the lines of [`control`](super::control).

use std::{
    env, io,
    path::{Path, PathBuf},
};

use serde_json::Value;
use tempfile::TempDir;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{UnixListener, UnixStream},
    sync::{mpsc, oneshot},
};

use super::cluster::private_dir_in;
use crate::{ToolConsole, ToolResult, refuse};

/// The variable that has the socket's path.
pub(super) const VARIABLE: &str = "SORDINI_SANDBOX";

const FILE: &str = "control";
const LINE_MAX: u64 = 4096;

/// A control line, and the channel for its response.
type ControlRequest = (String, oneshot::Sender<Value>);

pub(super) struct ControlSocket {
    requests: mpsc::Receiver<ControlRequest>,
    /// The socket's directory, which only this user can enter.
    dir: TempDir,
}

impl ControlSocket {
    pub(super) fn bind() -> ToolResult<Self> {
        let bind_in = |parent: &Path| {
            let dir = private_dir_in(parent)?;
            io::Result::Ok((UnixListener::bind(dir.path().join(FILE))?, dir))
        };
        // `/tmp` is the fallback, because the path of a socket has at most 107 bytes, which `TMPDIR` may exceed.
        let bound = bind_in(&env::temp_dir()).or_else(|_| bind_in(Path::new("/tmp")));
        let (listener, dir) =
            bound.or_else(|err| refuse(format!("cannot create the control socket: {err}")))?;
        let (sender, requests) = mpsc::channel(1);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, sender.clone()));
            }
        });
        Ok(Self { requests, dir })
    }

    pub(super) fn path(&self) -> PathBuf {
        self.dir.path().join(FILE)
    }

    pub(super) async fn next(&mut self) -> ControlRequest {
        match self.requests.recv().await {
            Some(request) => request,
            None => std::future::pending().await,
        }
    }
}

/// Sends one line to a running sandbox, and prints the response.
pub(super) async fn call(line: &str, console: &mut ToolConsole) -> ToolResult {
    let Some(path) = env::var_os(VARIABLE) else {
        return refuse(format!(
            "{VARIABLE} is not set: run this under `sordini sandbox -- COMMAND`, or set it to the sandbox's control_socket"
        ));
    };
    let exchange = async {
        let mut stream = UnixStream::connect(&path).await?;
        let mut response = Vec::new();
        stream.write_all(line.replace('\n', " ").as_bytes()).await?;
        stream.write_all(b"\n").await?;
        BufReader::new(stream).read_until(b'\n', &mut response).await?;
        io::Result::Ok(serde_json::from_slice::<Value>(&response)?)
    };
    let response = exchange
        .await
        .or_else(|err| refuse(format!("no sandbox responds at {}: {err}", path.display())))?;
    match response["error"].as_str() {
        Some(why) => refuse(why),
        None => console.line(&response.to_string()),
    }
}

async fn serve(stream: UnixStream, requests: mpsc::Sender<ControlRequest>) -> Option<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let (mut line, (respond, response)) = (Vec::new(), oneshot::channel());
        let mut limited = (&mut stream).take(LINE_MAX);
        if limited.read_until(b'\n', &mut line).await.ok()? == 0 {
            return None;
        }
        let line = String::from_utf8_lossy(&line).into_owned();
        requests.send((line, respond)).await.ok()?;
        let response = format!("{}\n", response.await.ok()?);
        stream.write_all(response.as_bytes()).await.ok()?;
    }
}
