//! One node of a sandbox, as a child process.

use std::{
    env,
    fs::{self, DirBuilder, File},
    io::{self, Read, Seek, SeekFrom, Write},
    net::{Ipv4Addr, SocketAddr},
    os::unix::{
        fs::{DirBuilderExt, OpenOptionsExt},
        process::CommandExt,
    },
    path::PathBuf,
    process::{Command, Stdio},
};

use nix::{
    sys::{
        signal::{Signal, kill},
        wait::{WaitPidFlag, WaitStatus, waitpid},
    },
    unistd::Pid,
};
use regex::Regex;
use tokio::net::TcpSocket;

use crate::{ToolError, ToolResult, refuse};

const LOG_FILE: &str = "server.log";
const SETTINGS_FILE: &str = "server.properties";

/// The texts that precede a warning about the settings in the log.
const WARNINGS: [&str; 2] = [" WARN sordini: ", " WARN sordini::node::start: "];

/// The number of bytes at the end of the log that an error quotes.
const LOG_TAIL_BYTES: u64 = 4096;

/// The prefixes of the variables that a node does not inherit. They belong to the application or its service, but would configure the node.
const FOREIGN_VARIABLES: [&str; 8] = [
    "KAFKA_",
    "CLUSTER_ID",
    "NOTIFY_SOCKET",
    "RUST_LOG",
    "SORDINI_DEFAULT_",
    "SORDINI_IMAGE",
    "SORDINI_LOG_FORMAT",
    "SORDINI_SERVICE",
];

/// A node of a sandbox. Dropping it kills its process.
pub(super) struct SandboxNode {
    pub(super) id: i32,
    pub(super) dir: PathBuf,
    pub(super) broker: SandboxPort,
    pub(super) controller: SandboxPort,
    pub(super) registry: Option<SandboxPort>,
    /// The listener that the nodes and the sandbox use, and their password. Only a secured sandbox has it.
    pub(super) internal: Option<(SandboxPort, String)>,
    /// The content of the node's `server.properties`.
    pub(super) settings: String,
    /// The position in the log file at which this sandbox's lines begin.
    log_start: u64,
    /// The path of this program. It is read once, because the system reports no usable path after the file has been replaced.
    program: PathBuf,
    /// The id of the node's process. The process has not been reaped, so no other process has the id.
    process: Option<Pid>,
    state: NodeProcessState,
    is_exit_expected: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NodeProcessState {
    Running,
    Frozen,
    Down,
}

/// A loopback port that stays reserved while its node is down.
///
/// Linux lets the node share the port with this socket, which never listens, but gives it to no program that requests a free port.
pub(super) struct SandboxPort {
    pub(super) address: SocketAddr,
    _socket: TcpSocket,
}

impl SandboxNode {
    /// Reserves the node's ports, and starts nothing. `port` is that of its broker, or 0 for a free one.
    pub(super) fn new(id: i32, dir: PathBuf, port: u16) -> ToolResult<Self> {
        Ok(Self {
            id,
            log_start: fs::metadata(dir.join(LOG_FILE)).map_or(0, |it| it.len()),
            dir,
            broker: SandboxPort::reserve(port)?,
            controller: SandboxPort::reserve(0)?,
            registry: None,
            internal: None,
            settings: String::new(),
            program: env::current_exe().map_err(ToolError::refused)?,
            process: None,
            state: NodeProcessState::Down,
            is_exit_expected: false,
        })
    }

    /// Returns the state as of the last [`Self::check`].
    pub(super) fn state(&self) -> NodeProcessState {
        self.state
    }

    /// Returns the address to which the sandbox sends its own requests.
    pub(super) fn admin_address(&self) -> SocketAddr {
        self.internal.as_ref().map_or(&self.broker, |(port, _)| port).address
    }

    pub(super) fn start(&mut self) -> ToolResult {
        let id = self.id;
        let dir = self.dir.display();
        if self.process.is_some() {
            return refuse(format!("node {id} is already started"));
        }
        let pid = self
            .spawn()
            .or_else(|err| refuse(format!("cannot start node {id} in {dir}: {err}")))?;
        self.process = Some(pid);
        self.state = NodeProcessState::Running;
        self.is_exit_expected = false;
        Ok(())
    }

    pub(super) fn signal(&mut self, signal: Signal) -> ToolResult {
        let Some(pid) = self.process else {
            return refuse(format!("node {} is down", self.id));
        };
        self.is_exit_expected |= matches!(signal, Signal::SIGKILL | Signal::SIGTERM);
        kill(pid, signal).map_err(ToolError::refused)
    }

    /// Updates the state. Fails once if the node has exited by itself.
    pub(super) fn check(&mut self) -> ToolResult {
        let Some(pid) = self.process else {
            return Ok(());
        };
        let changes = WaitPidFlag::WNOHANG | WaitPidFlag::WUNTRACED | WaitPidFlag::WCONTINUED;
        match waitpid(pid, Some(changes)).map_err(ToolError::refused)? {
            WaitStatus::Exited(_, code) => {
                return self.note_exit(&format!("exited with code {code}"));
            }
            WaitStatus::Signaled(_, signal, _) => {
                return self.note_exit(&format!("was killed by {signal}"));
            }
            WaitStatus::Stopped(..) => self.state = NodeProcessState::Frozen,
            WaitStatus::Continued(_) => self.state = NodeProcessState::Running,
            _ => (),
        }
        Ok(())
    }

    pub(super) fn log_tail(&self) -> String {
        self.read_log(|size| size.saturating_sub(LOG_TAIL_BYTES))
            .unwrap_or_else(|err| format!("cannot read its log: {err}"))
    }

    /// Returns the warnings that the node has logged about its settings.
    pub(super) fn warnings(&self) -> Vec<String> {
        let log = self.read_log(|_| self.log_start).unwrap_or_default();
        // The line number is removed, because the user has not written that file.
        let origin = Regex::new(r" \(server\.properties:\d+\)").expect("a valid expression");
        let warning = |line: &str| {
            let (_, text) = WARNINGS.iter().find_map(|it| line.split_once(it))?;
            Some(origin.replace_all(text, "").into_owned())
        };
        log.lines().filter_map(warning).collect()
    }

    fn note_exit(&mut self, how: &str) -> ToolResult {
        self.process = None;
        self.state = NodeProcessState::Down;
        if self.is_exit_expected {
            return Ok(());
        }
        refuse(format!("node {} {how}:\n{}", self.id, self.log_tail()))
    }

    fn spawn(&self) -> io::Result<Pid> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.dir)?;
        // The settings go into a private file, because other users could read the passwords in arguments.
        let mut settings = File::options();
        settings.create(true).write(true).truncate(true).mode(0o600);
        settings.open(self.dir.join(SETTINGS_FILE))?.write_all(self.settings.as_bytes())?;
        let log = File::options().create(true).append(true).open(self.dir.join(LOG_FILE))?;
        let mut command = Command::new(&self.program);
        for (name, _) in env::vars_os() {
            if FOREIGN_VARIABLES.iter().any(|it| name.to_string_lossy().starts_with(it)) {
                command.env_remove(name);
            }
        }
        command
            .arg(SETTINGS_FILE)
            .current_dir(&self.dir)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            // The node gets its own process group, so that Ctrl-C does not stop it before the command has closed its clients.
            .process_group(0);
        let child = platform::process::kill_with_parent(&mut command).spawn()?;
        Ok(Pid::from_raw(child.id().cast_signed()))
    }

    /// Reads the log to its end. `start` computes the first position from the log's size.
    fn read_log(&self, start: impl FnOnce(u64) -> u64) -> io::Result<String> {
        let mut log = File::open(self.dir.join(LOG_FILE))?;
        let mut tail = Vec::new();
        log.seek(SeekFrom::Start(start(log.metadata()?.len())))?;
        log.read_to_end(&mut tail)?;
        Ok(String::from_utf8_lossy(&tail).trim_end().to_owned())
    }
}

impl Drop for SandboxNode {
    fn drop(&mut self) {
        if let Some(pid) = self.process {
            // Neither call fails for a child that has not been reaped.
            let _ = kill(pid, Signal::SIGKILL).and_then(|()| waitpid(pid, None));
        }
    }
}

impl SandboxPort {
    /// Reserves `port`, or a free port if that is 0.
    pub(super) fn reserve(port: u16) -> ToolResult<Self> {
        let bind = || {
            let socket = TcpSocket::new_v4()?;
            socket.set_reuseaddr(true)?;
            socket.bind((Ipv4Addr::LOCALHOST, port).into())?;
            io::Result::Ok(Self { address: socket.local_addr()?, _socket: socket })
        };
        bind().or_else(|err| refuse(format!("cannot bind 127.0.0.1:{port}: {err}")))
    }
}
