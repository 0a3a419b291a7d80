//! A broker in a process of its own, whose peak memory can be read.

use std::{
    io::{BufRead, BufReader},
    net::SocketAddr,
    os::unix::process::CommandExt,
    process::{Child, Command, Stdio},
    time::Duration,
};

use nix::sys::resource::{Resource, setrlimit};
use tempfile::TempDir;

use crate::common::Client;

const PROGRAM: &str = env!("CARGO_BIN_EXE_sordini");

pub(super) struct Broker {
    process: Child,
    address: SocketAddr,
    /// `None` once another process has it.
    dir: Option<TempDir>,
}

impl Broker {
    pub(super) fn start() -> Broker {
        Broker::with(&[])
    }

    /// Each setting is `key=value`.
    pub(super) fn with(settings: &[&str]) -> Broker {
        let mut command = Command::new(PROGRAM);
        command.args(settings.iter().flat_map(|it| ["--override", it]));
        Broker::spawn(command)
    }

    pub(super) fn with_budget(bytes: u64) -> Broker {
        Broker::with(&[&format!("queued.max.request.bytes={bytes}")])
    }

    /// Kills the broker and starts another, which does not trust the page cache: the lock file no longer names this boot.
    pub(super) fn after_power_cut(mut self) -> Broker {
        let dir = self.dir.take().expect("its directory");
        drop(self);
        std::fs::write(dir.path().join(".lock"), "").expect("the file is emptied");
        Broker::spawn_in(Command::new(PROGRAM), dir)
    }

    /// With the default budget, in a process that aborts if its address space exceeds `bytes`.
    pub(super) fn capped_at(bytes: u64) -> Broker {
        let mut command = Command::new(PROGRAM);
        // SAFETY: the closure makes one system call, and neither allocates nor locks.
        unsafe { command.pre_exec(move || Ok(setrlimit(Resource::RLIMIT_AS, bytes, bytes)?)) };
        Broker::spawn(command)
    }

    fn spawn(command: Command) -> Broker {
        Broker::spawn_in(command, tempfile::tempdir().expect("a directory"))
    }

    fn spawn_in(mut command: Command, dir: TempDir) -> Broker {
        let mut process = command
            .args(["--override", &format!("log.dirs={}", dir.path().display())])
            .args(["--override", "listeners=PLAINTEXT://127.0.0.1:0"])
            .args(["--override", "sordini.metrics.listener="])
            .args(["--override", "sordini.console.listener="])
            .env_clear()
            .stdout(Stdio::piped())
            .spawn()
            .expect("the program runs");
        let log = BufReader::new(process.stdout.as_mut().expect("its log"));
        let address = log.lines().map_while(Result::ok).find_map(|line| {
            let (_, address) = line.split_once("listener=\"PLAINTEXT\" address=")?;
            address.parse().ok()
        });
        Broker { process, address: address.expect("it serves"), dir: Some(dir) }
    }

    pub(super) fn client(&self) -> Client {
        let mut client = Client::connect(self.address);
        client.set_timeout(Duration::from_secs(180));
        client
    }

    pub(super) fn peak_bytes(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.process.id()));
        let status = status.expect("Linux tells");
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        let kib = peak.and_then(|peak| peak.trim_end_matches("kB").trim().parse::<u64>().ok());
        kib.expect("a number") << 10
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
