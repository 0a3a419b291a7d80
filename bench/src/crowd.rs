//! Many clients that log in at once. Real ones have processors of their own, so these are a process of the lowest priority, as
//! the [reader](crate::reader) is.

use std::{
    env,
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use crate::{
    Result,
    broker::Broker,
    kafka, quiet,
    secured::{Listener, Tls},
    wire::{Account, Wire},
};

/// The option by which this program is such a crowd; it takes the listener's port and how many clients.
pub(crate) const OPTION: &str = "log-in";

pub(crate) const USER: &str = "bench";
pub(crate) const PASSWORD: &str = "bench-secret";

/// From the first connection until each client has an answer. All stay connected until then.
pub(crate) fn log_in(broker: &Broker, clients: impl ToString) -> Result<Duration> {
    let mut crowd = Command::new(env::current_exe()?);
    crowd
        .arg(format!("--{OPTION}"))
        .args([
            Listener::SaslSsl.port(broker.port()).to_string(),
            clients.to_string(),
        ])
        .stdin(Stdio::null());
    Ok(Duration::from_micros(
        kafka::run(&mut crowd)?.trim().parse()?,
    ))
}

/// What that process does: it prints microseconds.
pub(crate) fn run(port: u16, clients: u16) -> Result<()> {
    quiet::give_way()?;
    let (tls, account) = (Tls::new()?, Account::new(USER, PASSWORD));
    let log_in = || Wire::log_in(port, &tls, &account);
    // Salts the password.
    log_in()?;
    thread::scope(|scope| {
        let begin = Instant::now();
        let clients: Vec<_> = (0..clients).map(|_| scope.spawn(log_in)).collect();
        let clients = clients
            .into_iter()
            .map(|client| client.join().map_err(|_| "a client has panicked")?);
        let _connected: Vec<_> = clients.collect::<Result<_>>()?;
        println!("{}", begin.elapsed().as_micros());
        Ok(())
    })
}
