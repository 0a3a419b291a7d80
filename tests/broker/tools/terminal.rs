//! Runs a tool at a pseudoterminal, as a person does.

use std::{
    fs::File,
    io::{Read, Write},
    os::fd::FromRawFd,
    process::{Child, Command},
    ptr::null_mut,
};

/// Runs a command line, and types `typed` ahead. Returns all that the terminal has shown, and the exit code.
pub(crate) fn run(line: &str, typed: &str) -> (String, i32) {
    let (mut child, mut terminal) = start(line);
    // The tool may end without reading.
    let _ = terminal.write_all(typed.as_bytes());
    let mut shown = Vec::new();
    // The read ends with an error once the program's side is closed.
    let _ = terminal.read_to_end(&mut shown);
    let code = child.wait().expect("it ends").code().unwrap_or(-1);
    (String::from_utf8_lossy(&shown).into_owned(), code)
}

/// Starts a command line. Returns the process, and the person's side of its terminal.
pub(super) fn start(line: &str) -> (Child, File) {
    let (mut master, mut slave) = (0, 0);
    // SAFETY: the last three arguments may be null. After a success both descriptors are open, and have no other owner.
    let (master, slave) = unsafe {
        assert_eq!(
            nix::libc::openpty(&mut master, &mut slave, null_mut(), null_mut(), null_mut()),
            0
        );
        (File::from_raw_fd(master), File::from_raw_fd(slave))
    };
    let side = || slave.try_clone().expect("a descriptor");
    let mut command = Command::new(env!("CARGO_BIN_EXE_sordini"));
    command.args(line.split(' ')).env_clear().env("TERM", "xterm");
    (command.stdin(side()).stdout(side()).stderr(side()).spawn().expect("the program runs"), master)
}
