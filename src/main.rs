//! The `sordini` binary: reads the command line and runs a broker until it is told to stop.

use std::{mem, path::PathBuf, process::ExitCode, ptr, time::Duration};

use controller::error::Error;
use host::process::{
    descriptors, logging, memory, paths, resident, systemd, version::BuildInfo, workers,
};
use nix::libc;
use sordini::{Config, FatalFailure, StartError};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tools::cli::{self, Exit};
use tracing::{error, info, warn};

/// `scripts/with-version` tells the compiler which build this is.
const BUILD: BuildInfo = match (option_env!("SORDINI_VERSION"), option_env!("SORDINI_COMMIT")) {
    (Some(version), Some(commit)) => BuildInfo { version, commit },
    _ => BuildInfo::UNKNOWN,
};

/// The time for which the process waits for leftover blocking tasks before it exits.
const RUNTIME_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

fn main() -> ExitCode {
    #[cfg(feature = "gssapi")]
    name_kerberos_settings();
    memory::follow_limit();
    BUILD.install();
    cli::run(BUILD.to_string().leak(), start)
}

/// Java is told by an option where `krb5.conf` is, and the system's Kerberos library by the environment.
#[cfg(feature = "gssapi")]
fn name_kerberos_settings() {
    if let Some(path) = config::java_property("java.security.krb5.conf") {
        // SAFETY: there is no other thread yet that could read the environment.
        unsafe { std::env::set_var("KRB5_CONFIG", path) };
    }
}

fn start(config: Config) -> Exit {
    #[cfg(target_env = "gnu")]
    save_address_space();
    logging::init();
    info!("sordini {BUILD}");
    for warning in config.warnings() {
        warn!("{warning}");
    }
    for dir in data_dirs(&config) {
        if let Some(warning) = paths::warning_of_volumes(&dir) {
            warn!("{warning}");
        }
    }
    if systemd::is_service()
        && let Err(why) = check_persistent(&data_dirs(&config))
    {
        report_failure(&why);
        return Exit::Directory;
    }
    if let Err(err) = descriptors::raise_limit() {
        warn!("cannot raise the limit of open files: {err}");
    }
    if let Err(err) = descriptors::enlarge_table() {
        warn!("cannot enlarge the table of open files: {err}");
    }
    if let Err(err) = ignore_file_size_signal() {
        warn!("cannot ignore SIGXFSZ: {err}");
    }
    match workers::start_for(config.worker_cpus) {
        Ok(runtime) => {
            let exit = runtime.block_on(run(config));
            // A recovery that was interrupted is not waited for: the next start does it again.
            runtime.shutdown_timeout(RUNTIME_SHUTDOWN_TIMEOUT);
            exit
        }
        Err(err) => {
            error!("cannot start the runtime: {err}");
            Exit::Failed
        }
    }
}

/// The directories that may have the only copy of records or metadata.
fn data_dirs(config: &Config) -> Vec<PathBuf> {
    let bucket = config.tiering.as_ref().and_then(|it| it.bucket.directory());
    config.all_dirs().cloned().chain(bucket.map(PathBuf::from)).collect()
}

/// Apache Kafka's default and its sample files keep the logs in `/tmp`.
fn check_persistent(dirs: &[PathBuf]) -> Result<(), String> {
    for dir in dirs {
        let shown = dir.display();
        if paths::is_in_private_tmp(dir) {
            return Err(format!(
                "cannot start: systemd would delete {shown} with all its data when the service stops (PrivateTmp). Choose a directory \
                 outside of /tmp and /var/tmp, as in log.dirs=/var/lib/sordini"
            ));
        }
        if paths::is_temporary(dir) {
            warn!(
                "{shown} is in a temporary directory: the system may delete its data at a boot, or by age"
            );
        }
    }
    Ok(())
}

/// Under `ulimit -v`, lets all threads share one arena of glibc's allocator. It would reserve 64 MiB of address space for each thread.
#[cfg(target_env = "gnu")]
fn save_address_space() {
    use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit};
    if getrlimit(Resource::RLIMIT_AS).is_ok_and(|(soft, _)| soft != RLIM_INFINITY) {
        // SAFETY: the call takes only numbers, and there is no other thread yet that could allocate.
        unsafe { libc::mallopt(libc::M_ARENA_MAX, 1) };
    }
}

/// Ignores SIGXFSZ, so that a write beyond the limit of file sizes (`ulimit -f`) fails, as in Java, and does not kill the process.
fn ignore_file_size_signal() -> nix::Result<()> {
    use nix::sys::signal::{SigHandler, Signal, signal};
    // SAFETY: no handler is installed that could run at a bad moment.
    unsafe { signal(Signal::SIGXFSZ, SigHandler::SigIgn) }?;
    Ok(())
}

async fn run(mut config: Config) -> Exit {
    config.console.is_wanted = true;
    // The signal handlers come first, because a start may have much to recover, and the first process of a container ignores any signal
    // that it has no handler for.
    let stop_signal = match StopSignals::new() {
        Ok(signals) => signals.received(),
        Err(err) => {
            error!("cannot listen to signals: {err}");
            return Exit::Failed;
        }
    };
    tokio::pin!(stop_signal);
    let dirs = data_dirs(&config);
    let started = tokio::select! {
        started = sordini::start(config) => started,
        never = systemd::report_start() => match never {},
        signal = &mut stop_signal => {
            info!("{signal} received while starting");
            return Exit::Done;
        }
    };
    let running = match started {
        Ok(running) => running,
        Err(err) => {
            let cause = std::error::Error::source(&err).map(|cause| format!(": {cause}"));
            report_failure(&format!("cannot start: {err}{}", cause.unwrap_or_default()));
            explain(&dirs, Some(&err));
            return match err {
                StartError::Directory(_) => Exit::Directory,
                StartError::Listen { .. }
                | StartError::Metrics { .. }
                | StartError::Http { .. } => Exit::Address,
                // At a boot the name may resolve a moment later, and the unit does not retry a wrong configuration.
                StartError::Host { .. } if systemd::is_service() => Exit::Failed,
                StartError::Host { .. }
                | StartError::Certificates(_)
                | StartError::Keys { .. }
                | StartError::UnenforcedAcls(_)
                | StartError::Tiering(_) => Exit::Configuration,
                StartError::Failed(why) => exit_after(&why),
                StartError::Controller(Error::Stopped) => Exit::Failed,
                StartError::Metadata(Error::Setup(_)) => Exit::Configuration,
                // Another start may find the controllers.
                StartError::Metadata(_) => Exit::Failed,
                // The directory's contents cannot be used, or not with this configuration, so a restart does not help.
                StartError::Controller(_) | StartError::Refused(_) => Exit::Directory,
            };
        }
    };
    // The node also starts with some of its directories offline. One that hangs must not hold up this task.
    drop(network::task::spawn_blocking(move || explain(&dirs, None)));
    systemd::report_serving();
    resident::release_code();
    tokio::select! {
        signal = stop_signal => info!("{signal} received"),
        why = running.failed() => {
            report_failure(&format!("Shutdown broker because {why}"));
            running.announce(&why).await;
            return exit_after(&why);
        }
    }
    systemd::report_stopping();
    running.stop().await;
    Exit::Done
}

fn report_failure(why: &str) {
    error!("{why}");
    systemd::report_failure(why);
}

/// Logs the causes that the system's errors do not name.
fn explain(dirs: &[PathBuf], err: Option<&StartError>) {
    use storage::error::Error::Io;
    let failed = match err {
        Some(
            StartError::Directory(Io { path, .. })
            | StartError::Controller(Error::Storage(Io { path, .. })),
        ) => Some(path.as_path()),
        _ => None,
    };
    for why in dirs.iter().filter_map(|it| paths::why_unusable(it, failed)) {
        error!("{why}");
    }
    let key_file = match err {
        Some(StartError::Certificates(err)) => err.file(),
        Some(StartError::Keys { source, .. }) => source.keytab(),
        _ => None,
    };
    let missing = key_file.filter(|file| file.is_absolute() && !file.exists());
    if let Some(why) = missing.and_then(paths::why_hidden) {
        error!("{why}");
    }
}

fn exit_after(failure: &FatalFailure) -> Exit {
    match failure {
        FatalFailure::Directory(_) => Exit::Directory,
        FatalFailure::Process(_) => Exit::Failed,
    }
}

/// The signals that stop the node.
struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
    /// A terminal sends SIGHUP when it closes. `None` if the signal is ignored, as under `nohup`, so that the node outlives the terminal.
    hangup: Option<Signal>,
}

impl StopSignals {
    fn new() -> std::io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: if is_hangup_ignored() { None } else { Some(signal(SignalKind::hangup())?) },
        })
    }

    async fn received(self) -> &'static str {
        let StopSignals { mut terminate, mut interrupt, hangup } = self;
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

/// Whether the parent process has set SIGHUP to be ignored. Installing a handler would undo that.
fn is_hangup_ignored() -> bool {
    // SAFETY: zeros are a valid `sigaction`. Without a new action, the call only writes the current one there.
    unsafe {
        let mut action: libc::sigaction = mem::zeroed();
        libc::sigaction(libc::SIGHUP, ptr::null(), &raw mut action) == 0
            && action.sa_sigaction == libc::SIG_IGN
    }
}
