//! The `sordini` binary: reads the command line and runs a broker until it is told to stop.

use std::{
    io::ErrorKind, os::unix::fs::MetadataExt, path::Path, process::ExitCode, time::Duration,
};

use controller::error::Error;
use sordini::{
    Config, Failure, StartError,
    cli::{self, Exit},
    descriptors, logging, memory, resident, version, workers,
};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing::{error, info, warn};

/// How long work may take that nobody waits for any more, when all else has ended.
const LEFT_OVER_MAX: Duration = Duration::from_secs(1);

fn main() -> ExitCode {
    #[cfg(feature = "gssapi")]
    name_kerberos_settings();
    memory::follow_limit();
    cli::run(start)
}

/// Java is told by an option where `krb5.conf` is, and the system's Kerberos library by the environment.
#[cfg(feature = "gssapi")]
fn name_kerberos_settings() {
    if let Some(path) = sordini::config::java_property("java.security.krb5.conf") {
        // SAFETY: there is no other thread yet that could read the environment.
        unsafe { std::env::set_var("KRB5_CONFIG", path) };
    }
}

fn start(config: Config) -> Exit {
    #[cfg(target_env = "gnu")]
    save_address_space();
    logging::init();
    info!("sordini {}", version::text());
    for warning in config.warnings() {
        warn!("{warning}");
    }
    if let Err(err) = descriptors::raise_limit() {
        warn!("cannot raise the limit of open files: {err}");
    }
    if let Err(err) = descriptors::enlarge_table() {
        warn!("cannot enlarge the table of open files: {err}");
    }
    if let Err(err) = outlive_file_limit() {
        warn!("cannot ignore SIGXFSZ: {err}");
    }
    match workers::start() {
        Ok(runtime) => {
            let exit = runtime.block_on(run(config));
            // A recovery that was interrupted is not waited for: the next start does it again.
            runtime.shutdown_timeout(LEFT_OVER_MAX);
            exit
        }
        Err(err) => {
            error!("cannot start the runtime: {err}");
            Exit::Failed
        }
    }
}

/// Under `ulimit -v`, lets all threads share one arena of glibc's allocator. It would reserve 64 MiB of address space for each thread.
#[cfg(target_env = "gnu")]
fn save_address_space() {
    use nix::{
        libc,
        sys::resource::{RLIM_INFINITY, Resource, getrlimit},
    };
    if getrlimit(Resource::RLIMIT_AS).is_ok_and(|(soft, _)| soft != RLIM_INFINITY) {
        // SAFETY: the call takes only numbers, and there is no other thread yet that could allocate.
        unsafe { libc::mallopt(libc::M_ARENA_MAX, 1) };
    }
}

/// A write beyond the limit of file sizes (`ulimit -f`) fails then, as in Java. Otherwise it would end the process.
fn outlive_file_limit() -> nix::Result<()> {
    use nix::sys::signal::{SigHandler, Signal, signal};
    // SAFETY: no handler is installed that could run at a bad moment.
    unsafe { signal(Signal::SIGXFSZ, SigHandler::SigIgn) }?;
    Ok(())
}

async fn run(mut config: Config) -> Exit {
    config.console.is_wanted = true;
    // Before anything else: as the first process of a container it would not be stopped by a signal that it does
    // not listen to, and a start may have much to recover.
    let told = match Signals::new() {
        Ok(signals) => signals.told_to_stop(),
        Err(err) => {
            error!("cannot listen to signals: {err}");
            return Exit::Failed;
        }
    };
    tokio::pin!(told);
    let started = tokio::select! {
        started = sordini::start(config) => started,
        signal = &mut told => {
            info!("{signal} received while starting");
            return Exit::Done;
        }
    };
    let running = match started {
        Ok(running) => running,
        Err(err) => {
            let cause = std::error::Error::source(&err).map(|cause| format!(": {cause}"));
            error!("cannot start: {err}{}", cause.unwrap_or_default());
            if let Some(advice) = advice_on_owner(&err) {
                error!("{advice}");
            }
            return match err {
                StartError::Directory(_) => Exit::Directory,
                StartError::Listen { .. }
                | StartError::Metrics { .. }
                | StartError::Http { .. } => Exit::Address,
                StartError::Host { .. }
                | StartError::Certificates(_)
                | StartError::Keys { .. }
                | StartError::Tiering(_) => Exit::Configuration,
                StartError::Failed(why) => exit_after(&why),
                StartError::Controller(Error::Stopped) => Exit::Failed,
                StartError::Metadata(Error::Setup(_)) => Exit::Configuration,
                // Another start may find the controllers.
                StartError::Metadata(_) => Exit::Failed,
                // What is in the directory does not go on, or not with this configuration: another start does not help.
                StartError::Controller(_) | StartError::Refused(_) => Exit::Directory,
            };
        }
    };
    resident::release_code();
    tokio::select! {
        signal = told => info!("{signal} received"),
        why = running.failed() => {
            error!("Shutdown broker because {why}");
            running.announce(&why).await;
            return exit_after(&why);
        }
    }
    running.stop().await;
    Exit::Done
}

/// A volume often belongs to root, or to the user of another image.
fn advice_on_owner(err: &StartError) -> Option<String> {
    let StartError::Directory(storage::error::Error::Io { path, source, .. }) = err else {
        return None;
    };
    let (path, found) = path
        .ancestors()
        .find_map(|it| Some((it, it.metadata().ok()?)))?;
    let (owner, user) = (found.uid(), Path::new("/proc/self").metadata().ok()?.uid());
    (source.kind() == ErrorKind::PermissionDenied && owner != user).then(|| {
        format!(
            "{} belongs to user {owner}, and this process runs as user {user}. Give the directory to user {user} (chown -R), or run as \
             user {owner}: in a container with --user {owner}",
            path.display()
        )
    })
}

fn exit_after(failure: &Failure) -> Exit {
    match failure {
        Failure::Directory(_) => Exit::Directory,
        Failure::Process(_) => Exit::Failed,
    }
}

/// Those that ask the process to end.
struct Signals {
    terminate: Signal,
    interrupt: Signal,
    /// A terminal that closes sends it. `None` where it is ignored: `nohup` starts a process so, for it to outlive the
    /// terminal.
    hangup: Option<Signal>,
}

impl Signals {
    fn new() -> std::io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: match is_hangup_ignored() {
                true => None,
                false => Some(signal(SignalKind::hangup())?),
            },
        })
    }

    async fn told_to_stop(self) -> &'static str {
        let Signals {
            mut terminate,
            mut interrupt,
            hangup,
        } = self;
        let hangup = async {
            match hangup {
                Some(mut hangup) => hangup.recv().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = terminate.recv() => "SIGTERM",
            _ = interrupt.recv() => "SIGINT",
            _ = hangup => "SIGHUP",
        }
    }
}

/// Whether whoever started this process had SIGHUP ignored. To listen to a signal ends that.
fn is_hangup_ignored() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    // A bit for each signal, from 1 on.
    let ignored = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    ignored.is_some_and(|mask| mask & 1 << (SignalKind::hangup().as_raw_value() - 1) != 0)
}
