//! The program's side of the runner's protocol: see talk/README.md.

use std::{
    error::Error,
    fmt::Debug,
    io,
    panic::Location,
    time::{Duration, Instant},
};

pub type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

pub const TIMEOUT: Duration = Duration::from_secs(60);

pub fn read_line() -> io::Result<Option<String>> {
    io::stdin().lines().next().transpose()
}

/// The action is `restart` or `kill`. Returns when the broker serves again.
pub fn broker(action: &str) -> Result {
    println!("BROKER {action}");
    read_line()?.ok_or("the runner has exited")?;
    Ok(())
}

#[track_caller]
pub fn same<T: Debug + PartialEq>(got: T, wanted: T) -> Result {
    if got == wanted {
        return Ok(());
    }
    Err(format!("{}: got {got:?}, wanted {wanted:?}", Location::caller()).into())
}

/// Retries, because a broker can respond before a change is visible everywhere.
pub async fn eventually<T>(mut attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let start = Instant::now();
    loop {
        let result = attempt().await;
        if result.is_ok() || TIMEOUT < start.elapsed() {
            return result;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
