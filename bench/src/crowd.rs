//! Many clients that log in at once. Real ones have processors of their own, so these are a process of the lowest priority, as
//! the [reader](crate::reader) is.

use std::{
    env,
    io::{self, BufRead, BufReader},
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use crate::{
    Result,
    broker::Broker,
    quiet,
    secured::{Listener, Tls},
    wire::{Account, Wire},
};

/// The option by which this program is such a crowd; it takes the listener's port and how many clients.
pub(crate) const OPTION: &str = "log-in";

pub(crate) const USER: &str = "bench";
pub(crate) const PASSWORD: &str = "bench-secret";

/// Clients that have logged in. They stay connected until this is dropped.
pub(crate) struct Crowd {
    process: Child,
    /// From the first connection until each client had an answer.
    pub(crate) until_served: Duration,
}

impl Crowd {
    pub(crate) fn log_in(broker: &Broker, clients: impl ToString) -> Result<Crowd> {
        let mut process = Command::new(env::current_exe()?)
            .arg(format!("--{OPTION}"))
            .args([
                Listener::SaslSsl.port(broker.port()).to_string(),
                clients.to_string(),
            ])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let said = process
            .stdout
            .take()
            .and_then(|it| BufReader::new(it).lines().next());
        let micros = said.ok_or("the clients could not log in")??.parse()?;
        Ok(Crowd {
            process,
            until_served: Duration::from_micros(micros),
        })
    }
}

impl Drop for Crowd {
    fn drop(&mut self) {
        // This closes its standard input.
        let _ = self.process.wait();
    }
}

/// What that process does: it prints microseconds, and ends with its standard input.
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
        io::read_to_string(io::stdin())?;
        Ok(())
    })
}
