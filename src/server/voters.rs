//! Connections of other controllers, which vote and copy the metadata log among themselves: Kafka's frames, under keys of
//! their own.
//!
//! They come in by the listener of controllers. It answers them before this node is anything else, because a controller
//! without metadata asks the others what they have before it does anything.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use config::{Config, Sasl};
use controller::quorum::{network::KEYS, voters::Voters};
use network::{clock, stream::Stream, task};
use protocol::frame::Inbox;
use security::acl::authorizer::Authorizer;
use tokio::{
    io::AsyncReadExt,
    sync::watch,
    task::{JoinHandle, JoinSet},
};
use tracing::{debug, warn};

use super::{
    Listener,
    authentication::{self, Entrance, Login},
    handshake::{self, Guest},
};
use crate::broker::accounts::Accounts;

/// The size and the key of a request.
const HEAD_SIZE: usize = 6;

/// How long a connection may be silent before it is taken for another kind.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// The largest request of another controller: a decision of 8 MiB can join an entry of almost 4 MiB.
const FRAME_MAX: usize = 16 << 20;

/// How many connections there can be before this node is a broker.
const EARLY_MAX: usize = 1000;

/// Is it another controller that has connected? Its first request says so, which is left in `inbox`.
pub(super) async fn is_voter(stream: &mut Stream, inbox: &mut Inbox) -> bool {
    let reading = async {
        while inbox.arrived().len() < HEAD_SIZE {
            if stream.read_buf(&mut inbox.room()).await? == 0 {
                break;
            }
        }
        io::Result::Ok(())
    };
    let _ = tokio::time::timeout(SILENCE_MAX, reading).await;
    match *inbox.arrived() {
        [_, _, _, _, high, low, ..] => KEYS.contains(&i16::from_be_bytes([high, low])),
        _ => false,
    }
}

/// What another controller needs for each of its requests, as a client does.
#[derive(Clone, Copy)]
pub(super) struct Admission<'a> {
    /// When its SASL session ends, in milliseconds since the epoch. Controllers do not re-authenticate: they reconnect.
    pub(super) ends_at: Option<i64>,
    /// Does its principal have CLUSTER_ACTION now?
    pub(super) is_authorized: &'a (dyn Fn() -> bool + Sync),
}

impl Admission<'_> {
    fn check(self) -> io::Result<()> {
        let refusal = |why| Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
        if self.ends_at.is_some_and(|end| end <= clock::now()) {
            return refusal("its SASL session has ended");
        }
        if !(self.is_authorized)() {
            return refusal("its principal has no CLUSTER_ACTION");
        }
        Ok(())
    }
}

/// Serves another controller until it has gone or lost its admission, or this one has left the quorum.
pub(super) async fn serve(
    mut stream: Stream,
    inbox: Inbox,
    voters: &Voters,
    admission: Admission<'_>,
) {
    let answered = tokio::select! {
        answered = answer(&mut stream, inbox, voters, admission) => answered,
        () = voters.left() => return,
    };
    match answered {
        Err(err) if err.kind() == io::ErrorKind::InvalidData => {
            warn!(%err, "closing the connection of another controller");
        }
        Err(err) => debug!(%err, "the connection of another controller ends"),
        Ok(()) => debug!("another controller closed its connection"),
    }
}

async fn answer(
    stream: &mut Stream,
    mut inbox: Inbox,
    voters: &Voters,
    admission: Admission<'_>,
) -> io::Result<()> {
    let invalid = |err: String| io::Error::new(io::ErrorKind::InvalidData, err);
    loop {
        admission.check()?;
        while let Some(request) = inbox.next(FRAME_MAX).map_err(|err| invalid(err.to_string()))? {
            let answer = voters.handle(request).await;
            let answer = answer.map_err(|err| invalid(err.to_string()))?;
            stream.send(&answer).await?;
        }
        if !inbox.is_empty() {
            voters.receive_part(inbox.arrived());
        }
        if stream.read_buf(&mut inbox.room()).await? == 0 {
            return Ok(());
        }
    }
}

/// Lets another controller in by the account that this one would log in with: accounts in the metadata are not known yet.
async fn log_in(stream: &mut Stream, sasl: &Sasl) -> Option<Login> {
    let own = |mechanism| sasl.mechanisms.get(&mechanism)?.own.as_ref();
    let entrance = Entrance {
        sasl,
        patience: SILENCE_MAX,
        versions: &|_, _| None,
        take: &|exchange, message| {
            let accounts = Accounts::Own(exchange.mechanism().and_then(own));
            exchange.take(message, sasl, accounts, clock::now())
        },
    };
    match authentication::log_in(stream, &entrance).await {
        Ok(entered) => Some(entered.login),
        Err(ended) => {
            debug!(?ended, "a login came before this controller had metadata, and has failed");
            None
        }
    }
}

/// Who is let in before there is metadata.
struct Door {
    /// How those who connect log in.
    sasl: Option<Arc<Sasl>>,
    authorizer: Option<Authorizer>,
    has_told: AtomicBool,
}

impl Door {
    /// Access control lists are not known yet: with an authorizer, only super users are let in.
    async fn admit(&self, guest: &mut Guest) -> Option<Admission<'static>> {
        let (principal, ends_at) = match &self.sasl {
            Some(sasl) => {
                let login = Box::pin(log_in(&mut guest.stream, sasl)).await?;
                (login.principal, login.ends_at)
            }
            None => (guest.principal.clone(), None),
        };
        let authorizer = self.authorizer.as_ref();
        let is_allowed = authorizer.is_none_or(|it| it.is_super_user(&principal));
        if !is_allowed && !self.has_told.swap(true, Relaxed) {
            warn!(
                "refused another controller: its principal {principal} is no super user. Add it to super.users of every node"
            );
        }
        // Super users do not change while the node runs.
        is_allowed.then_some(Admission { ends_at, is_authorized: &|| true })
    }
}

/// Listeners on which only other controllers are answered so far.
pub(crate) struct Early {
    is_over: watch::Sender<bool>,
    tasks: Vec<JoinHandle<Listener>>,
}

impl Early {
    pub(crate) fn serve(listeners: Vec<Listener>, voters: &Voters, config: &Config) -> Self {
        let is_over = watch::Sender::new(false);
        let tasks = listeners.into_iter().map(|listener| {
            let door = Arc::new(Door {
                sasl: config.sasl.get(&*listener.name).cloned(),
                authorizer: config.authorizer.clone(),
                has_told: AtomicBool::new(false),
            });
            task::spawn(accept(listener, voters.clone(), door, is_over.subscribe()))
        });
        Self { tasks: tasks.collect(), is_over }
    }

    /// Gives the listeners back. The connections of other controllers stay.
    pub(crate) async fn end(mut self) -> Vec<Listener> {
        self.is_over.send_replace(true);
        let mut listeners = Vec::new();
        for task in &mut self.tasks {
            match task.await {
                Ok(listener) => listeners.push(listener),
                Err(panicked) => std::panic::resume_unwind(panicked.into_panic()),
            }
        }
        listeners
    }
}

impl Drop for Early {
    /// This node does not start: nobody is connected any more.
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

async fn accept(
    listener: Listener,
    voters: Voters,
    door: Arc<Door>,
    mut is_over: watch::Receiver<bool>,
) -> Listener {
    let mut connections = JoinSet::new();
    loop {
        let (socket, _) = tokio::select! {
            Ok(_) = is_over.wait_for(|is_over| *is_over) => break,
            Some(_) = connections.join_next() => continue,
            accepted = listener.accepted(), if connections.len() < EARLY_MAX => accepted,
        };
        let voters = voters.clone();
        let door = Arc::clone(&door);
        let tls = listener.tls();
        connections.spawn(async move {
            // Whoever is refused comes again, and is told of when this node is a broker.
            let entered = handshake::enter(socket, tls.as_deref(), door.sasl.is_some()).await;
            let Ok(mut guest) = entered else {
                return;
            };
            let mut inbox = Inbox::default();
            if let Some(admission) = door.admit(&mut guest).await
                && is_voter(&mut guest.stream, &mut inbox).await
            {
                serve(guest.stream, inbox, &voters, admission).await;
            }
        });
    }
    connections.detach_all();
    listener
}
