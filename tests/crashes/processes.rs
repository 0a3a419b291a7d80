//! The real program, as a test runs it.

use std::{
    fs::{self, File},
    path::Path,
    process::{Child, Command, Stdio},
};

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_sordini");

/// What it says is appended to the log.
pub(crate) fn run<'a>(log: &Path, settings: impl IntoIterator<Item = &'a str>) -> Child {
    run_in(Command::new(PROGRAM), &[], log, settings)
}

/// Runs a command that starts the program, with environment variables.
pub(crate) fn run_in<'a>(
    mut command: Command,
    environment: &[(&str, &Path)],
    log: &Path,
    settings: impl IntoIterator<Item = &'a str>,
) -> Child {
    let log = File::options().create(true).append(true).open(log);
    let log = log.expect("a file");
    command.env_clear().envs(environment.iter().copied());
    for setting in settings {
        command.args(["--override", setting]);
    }
    let errors = log.try_clone().expect("a file");
    let child = command.stdin(Stdio::null()).stdout(log).stderr(errors).spawn();
    child.expect("the program runs")
}

/// As `kill -9`. Fails if the program has ended by itself.
pub(crate) fn kill(process: &mut Child) {
    let ended = process.try_wait().expect("its state");
    assert!(ended.is_none(), "it has ended by itself: {ended:?}");
    process.kill().expect("it is alive");
    process.wait().expect("its end");
}

/// What the program itself calls an error.
pub(crate) fn complaints(log: &Path) -> Vec<String> {
    let log = fs::read_to_string(log).expect("the log");
    log.lines()
        .filter(|line| line.contains("ERROR") || line.contains("panicked"))
        .map(str::to_owned)
        .collect()
}
