//! What a test can change about the machine of a node: its disk may be broken, and its clock may be wrong. `machine.c` stands
//! between the program and the system for that, which needs no privileges.

use std::{
    fs::File,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    process::Command,
};

const SOURCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/crashes/machine.c");

/// Compiles what stands between. Whoever builds sordini has a C compiler: it links the program.
pub(crate) fn library(dir: &Path) -> PathBuf {
    let library = dir.join("machine.so");
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-O1", SOURCE, "-o"]);
    let compiled = compiler.arg(&library).status();
    assert!(compiled.is_ok_and(|it| it.success()), "{SOURCE} compiles");
    library
}

pub(crate) struct Machine {
    library: PathBuf,
    state: PathBuf,
    file: File,
}

impl Machine {
    /// One with a right clock and a disk that works. `state` is the file by which it is changed.
    pub(crate) fn new(library: &Path, state: PathBuf) -> Self {
        let file = File::create(&state).expect("a file");
        let machine = Self { library: library.to_owned(), state, file };
        machine.set_clock(0);
        machine.break_disk(false);
        machine
    }

    /// What the program's environment needs.
    pub(crate) fn environment(&self) -> [(&str, &Path); 2] {
        [("LD_PRELOAD", &self.library), ("MACHINE", &self.state)]
    }

    /// Sets the clock ahead by so many milliseconds, or back.
    pub(crate) fn set_clock(&self, ahead_ms: i64) {
        self.write(ahead_ms, 0);
    }

    pub(crate) fn break_disk(&self, is_broken: bool) {
        self.write(is_broken.into(), 8);
    }

    fn write(&self, value: i64, at: u64) {
        let bytes = value.to_ne_bytes();
        self.file.write_all_at(&bytes, at).expect("it is written");
    }
}
