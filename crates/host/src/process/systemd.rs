//! The node as a service of systemd, with `Type=notify`. Without systemd nothing is sent.
//!
//! The service is ready when the node serves, however long its logs take to recover. It also counts as ready once the node has waited
//! for other machines for a while. Otherwise `systemctl start` on the first node would wait for the second, which is started after it.

use std::{env, process, sync::LazyLock, time::Duration};

use sd_notify::NotifyState;
use tokio::{sync::watch, time::timeout};
use tracing::warn;

/// The wait after which the service counts as ready. It is longer than an election and than the session of a crashed broker, so that a
/// restart in a healthy cluster returns when the node serves.
const WAIT_MAX: Duration = Duration::from_secs(15);

static STEP: LazyLock<watch::Sender<StartupStep>> =
    LazyLock::new(|| watch::Sender::new(StartupStep::Waiting("the node is starting")));

/// A step of the start, with its text for `systemctl status`.
#[derive(Clone, Copy)]
pub enum StartupStep {
    /// The step ends by itself.
    Working(&'static str),
    /// The step may need another machine.
    Waiting(&'static str),
}

/// Whether this process runs under the package's unit, or systemd 248 or newer has started it directly. systemd's other variables prove
/// nothing: the children of any service inherit them, such as the jobs of a CI runner.
pub fn is_service() -> bool {
    env::var_os("SORDINI_SERVICE").is_some()
        || env::var("SYSTEMD_EXEC_PID").is_ok_and(|pid| pid == process::id().to_string())
}

/// Reports the steps of the start, until it is dropped.
pub async fn report_start() -> ! {
    let mut steps = STEP.subscribe();
    loop {
        let step = *steps.borrow_and_update();
        let (StartupStep::Working(status) | StartupStep::Waiting(status)) = step;
        notify(&[NotifyState::Status(status)]);
        let is_overdue = timeout(WAIT_MAX, steps.changed()).await.is_err();
        if is_overdue && matches!(step, StartupStep::Waiting(_)) {
            notify(&[NotifyState::Ready]);
        }
    }
}

pub fn report_serving() {
    notify(&[NotifyState::Ready, NotifyState::Status("the node has started")]);
}

pub fn report_stopping() {
    notify(&[NotifyState::Stopping, NotifyState::Status("the node is stopping")]);
}

/// Reports why the node has failed. `systemctl status` keeps the text after the process has exited.
pub fn report_failure(why: &str) {
    // A line break would begin another assignment.
    notify(&[NotifyState::Status(&why.replace(char::is_control, " "))]);
}

/// Notes the current step of the start. It sends nothing by itself, so an embedded node does not speak for its host program.
pub fn enter(step: StartupStep) {
    STEP.send_replace(step);
}

fn notify(states: &[NotifyState<'_>]) {
    let socket = env::var("NOTIFY_SOCKET").unwrap_or_default();
    let sent = match socket.strip_prefix('@') {
        // `sd_notify` would take this name for a path.
        Some(name) => {
            let lines = Vec::from_iter(states.iter().map(ToString::to_string));
            platform::socket::send_to_abstract(name, lines.join("\n").as_bytes())
        }
        None => sd_notify::notify(states),
    };
    if let Err(err) = sent {
        warn!("cannot notify systemd at NOTIFY_SOCKET: {err}");
    }
}
