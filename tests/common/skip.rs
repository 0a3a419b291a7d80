//! Tests that this machine cannot run. Other crates' tests include this file too.

use std::{
    fmt::Display,
    io::{self, Write},
    thread,
};

/// Reports that the calling test is skipped. It must return at once, and not go on with less than its name promises.
///
/// `scripts/summarize` repeats the line after all tests have run.
pub(crate) fn skip(why: impl Display) {
    let test = thread::current();
    let name = test.name().expect("the test's own thread");
    let why = why.to_string().trim().replace('\n', " ");
    // The test harness would hide what `println!` prints.
    writeln!(io::stdout().lock(), "\nSKIPPED {name} because {why}").expect("it is printed");
}
