//! GSSAPI: authentication by Kerberos, as in RFC 4752.
//!
//! ```text
//! client                                          server
//! a token of the context                    ->    a token of the context, until both sides have one
//! nothing                                   ->    wrapped: which layers may be put over the connection
//! wrapped: the layer that is wanted, a name ->    nothing
//! ```
//!
//! - No security layer is offered, because TLS encrypts connections.
//! - The ticket identifies the client. The name that the client sends at the end is ignored, as in Apache Kafka.
//! - Every function may block: it may read files, and a client calls the key distribution center.

#[cfg(feature = "gssapi")]
mod library;

#[cfg(not(feature = "gssapi"))]
#[path = "gssapi/missing.rs"]
mod library;

use self::library::GssContext;
use super::{AuthenticationRefusal, Secret, jaas, kerberos::KerberosNameRules};

/// Whether this build supports GSSAPI. It needs the system's Kerberos library, so it is a Cargo feature.
pub const IS_PRESENT: bool = library::IS_PRESENT;

/// The bit that stands for "no security layer".
const NO_LAYER: u8 = 1;

/// The server's offer: no security layer, and the maximum message size of 64 KiB that Java's servers name.
const OFFER: [u8; 4] = [NO_LAYER, 1, 0, 0];

/// The Kerberos identity of a listener, with its rules for the names of users.
#[derive(Debug, Clone)]
pub struct KerberosService {
    keys: KeytabPrincipal,
    rules: KerberosNameRules,
}

/// A principal, and the keytab that has its keys.
#[derive(Debug, Clone, PartialEq, Eq)]
struct KeytabPrincipal {
    /// `None` means the system's keytab: the file that `KRB5_KTNAME` names, or `/etc/krb5.keytab`.
    keytab: Option<String>,
    principal: String,
}

/// The credentials with which this side authenticates by Kerberos.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KerberosCredentials {
    /// The first part of the servers' principals, such as `kafka`.
    service: String,
    tickets: TicketSource,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum TicketSource {
    /// This side requests tickets with the keys of a keytab.
    ByKeys(KeytabPrincipal),
    /// `kinit` has put the tickets into this cache. `None` means the system's default cache.
    In(Option<String>),
}

/// The server's side of one authentication.
#[derive(Debug)]
pub struct GssapiServer {
    context: GssContext,
    awaited: AwaitedMessage,
}

#[derive(Debug, Clone, Copy)]
enum AwaitedMessage {
    Token,
    /// The context is complete, and the client must send an empty message.
    Nothing,
    Layer,
}

/// The server's next step after a client's message.
#[derive(Debug)]
pub enum ServerStep {
    Continue(Vec<u8>),
    /// The exchange has ended, and has authenticated this user.
    Done(String),
}

/// Why a client is not authenticated.
#[derive(Debug)]
pub enum GssapiRefusal {
    Refused(AuthenticationRefusal),
    /// The client may succeed if it tries again, so it must not be told that its credentials are wrong.
    Temporary(String),
}

/// The client's side of one authentication.
#[derive(Debug)]
pub struct GssapiClient {
    context: GssContext,
    has_chosen: bool,
}

/// An error of the Kerberos library.
#[derive(Debug, thiserror::Error)]
#[error("{reason}")]
pub struct GssError {
    reason: String,
    is_temporary: bool,
    keytab: Option<String>,
}

impl KeytabPrincipal {
    fn of(entry: &jaas::JaasEntry) -> Result<Self, String> {
        let principal = text(entry, "principal").ok_or("must have principal=\"...\"")?;
        Ok(Self { keytab: text(entry, "keyTab"), principal })
    }
}

fn text(entry: &jaas::JaasEntry, option: &str) -> Option<String> {
    entry.option(option).map(|it| it.reveal().to_owned())
}

fn is_true(entry: &jaas::JaasEntry, option: &str) -> bool {
    let value = entry.option(option).map(Secret::reveal);
    value.is_some_and(|it| it.eq_ignore_ascii_case("true"))
}

/// Returns the service's name, from the JAAS entry or from `set`, which is the value of `sasl.kerberos.service.name`.
fn service(entry: &jaas::JaasEntry, set: Option<&str>) -> Result<String, String> {
    match (text(entry, "serviceName"), set) {
        (Some(own), Some(set)) if own != set => {
            Err(format!("has serviceName {own}, and sasl.kerberos.service.name is {set}"))
        }
        (Some(name), _) => Ok(name),
        (None, Some(set)) => Ok(set.to_owned()),
        (None, None) => Err("needs sasl.kerberos.service.name, which is not set".to_owned()),
    }
}

impl KerberosService {
    /// Reads a listener's JAAS entry. An error continues a sentence that begins with the entry's name.
    pub fn new(
        entry: &jaas::JaasEntry,
        set: Option<&str>,
        rules: KerberosNameRules,
    ) -> Result<Self, String> {
        service(entry, set)?;
        if !is_true(entry, "useKeyTab") {
            return Err("must have useKeyTab=true, keyTab and principal".to_owned());
        }
        let keys = KeytabPrincipal::of(entry)?;
        let name = keys.principal.split('@').next().unwrap_or_default();
        // The principal must name a host, because clients request a ticket for the host that they connect to.
        if name.split('/').filter(|part| !part.is_empty()).count() != 2 {
            return Err(format!(
                "has the principal {}, and that of a broker is service/host@REALM",
                keys.principal
            ));
        }
        Ok(Self { keys, rules })
    }

    /// Checks that the keytab has usable keys for the principal.
    pub fn check(&self) -> Result<(), GssError> {
        let keytab = self.keys.keytab.clone().or_else(|| std::env::var("KRB5_KTNAME").ok());
        GssContext::accept(&self.keys).map(drop).map_err(|err| GssError { keytab, ..err })
    }

    /// Returns the user that the rules make of the service's own principal.
    pub fn own_user(&self) -> Option<String> {
        let (principal, realm) = (&self.keys.principal, library::default_realm());
        let qualified = if principal.contains('@') {
            principal.clone()
        } else {
            format!("{principal}@{realm}")
        };
        self.rules.user(&qualified, &realm).ok()
    }

    /// Begins the authentication of a client that has chosen GSSAPI.
    pub fn begin(&self) -> Result<GssapiServer, GssapiRefusal> {
        let context = GssContext::accept(&self.keys).map_err(|err| {
            // The fault is the server's, and an operator may fix it, so the client may try again.
            GssapiRefusal::Temporary(format!(
                "the keys of {} cannot be used: {err}",
                self.keys.principal
            ))
        })?;
        Ok(GssapiServer { context, awaited: AwaitedMessage::Token })
    }
}

impl GssapiServer {
    pub fn take(
        &mut self,
        message: &[u8],
        service: &KerberosService,
    ) -> Result<ServerStep, GssapiRefusal> {
        match self.awaited {
            AwaitedMessage::Token => {
                let token = self.context.step(Some(message))?;
                if !self.context.is_complete() {
                    return Ok(ServerStep::Continue(token));
                }
                self.awaited = AwaitedMessage::Nothing;
                if token.is_empty() { self.offer() } else { Ok(ServerStep::Continue(token)) }
            }
            AwaitedMessage::Nothing if message.is_empty() => self.offer(),
            AwaitedMessage::Nothing => Err(refused("more came after the context was complete")),
            AwaitedMessage::Layer => {
                let choice = self.context.unwrap(message)?;
                if choice.len() < OFFER.len() || choice[0] & NO_LAYER == 0 {
                    return Err(refused("the client wants a layer that was not offered"));
                }
                let principal = self.context.client()?;
                let user = service.rules.user(&principal, &library::default_realm());
                Ok(ServerStep::Done(user.map_err(|why| {
                    refused(&format!("{why} (sasl.kerberos.principal.to.local.rules)"))
                })?))
            }
        }
    }

    fn offer(&mut self) -> Result<ServerStep, GssapiRefusal> {
        self.awaited = AwaitedMessage::Layer;
        Ok(ServerStep::Continue(self.context.wrap(&OFFER)?))
    }
}

fn refused(reason: &str) -> GssapiRefusal {
    GssapiRefusal::Refused(AuthenticationRefusal::silently(reason))
}

impl KerberosCredentials {
    /// Reads a client's JAAS entry. An error continues a sentence that begins with the entry's name.
    pub fn new(entry: &jaas::JaasEntry, set: Option<&str>) -> Result<Self, String> {
        let tickets = match (is_true(entry, "useKeyTab"), is_true(entry, "useTicketCache")) {
            (true, _) => TicketSource::ByKeys(KeytabPrincipal::of(entry)?),
            (false, true) => TicketSource::In(text(entry, "ticketCache")),
            (false, false) => {
                let why = "must have useKeyTab=true, keyTab and principal, or useTicketCache=true";
                return Err(why.to_owned());
            }
        };
        Ok(Self { service: service(entry, set)?, tickets })
    }

    /// Uses the ticket cache of the user who has run `kinit`.
    pub fn by_tickets(service: &str) -> Self {
        Self { service: service.to_owned(), tickets: TicketSource::In(None) }
    }

    pub fn user(&self) -> &str {
        match &self.tickets {
            TicketSource::ByKeys(keys) => &keys.principal,
            TicketSource::In(_) => "of the ticket cache",
        }
    }

    /// Begins an authentication to `host`, and returns its state and the first message.
    pub fn begin(&self, host: &str) -> Result<(GssapiClient, Vec<u8>), GssError> {
        let mut context = GssContext::initiate(&self.tickets, &self.service, host)?;
        let token = context.step(None)?;
        let client = GssapiClient { context, has_chosen: false };
        Ok((client, token))
    }
}

impl GssapiClient {
    /// Returns the next message to send, or `None` once this side is authenticated.
    pub fn handle_response(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, GssError> {
        if !self.context.is_complete() {
            return self.context.step(Some(message)).map(Some);
        }
        if self.has_chosen {
            return if message.is_empty() {
                Ok(None)
            } else {
                Err(GssError::new("the server's last response is malformed"))
            };
        }
        let offer = self.context.unwrap(message)?;
        if offer.first().is_none_or(|layers| layers & NO_LAYER == 0) {
            return Err(GssError::new("the server wants a layer over the connection"));
        }
        self.has_chosen = true;
        self.context.wrap(&[NO_LAYER, 0, 0, 0]).map(Some)
    }
}

impl GssError {
    pub fn keytab(&self) -> Option<&std::path::Path> {
        let name = self.keytab.as_deref()?;
        Some(name.trim_prefix("FILE:").as_ref())
    }
    fn new(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), is_temporary: false, keytab: None }
    }
}

impl From<GssError> for GssapiRefusal {
    fn from(err: GssError) -> Self {
        if err.is_temporary {
            Self::Temporary(err.reason)
        } else {
            Self::Refused(AuthenticationRefusal::silently(err.reason))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule required";

    fn entry(options: &str) -> jaas::JaasEntry {
        jaas::parse(&format!("{MODULE} {options};")).expect("an entry")
    }

    #[test]
    fn a_listener_needs_the_keys_of_its_host_and_the_name_of_its_service() {
        let service = |options: &str, set| {
            let rules = KerberosNameRules::parse(&["DEFAULT".to_owned()]).expect("rules");
            KerberosService::new(&entry(options), set, rules)
        };
        let keys = "useKeyTab=true storeKey=true keyTab=\"/etc/kafka.keytab\"";
        let good = format!("{keys} principal=\"kafka/b.example.com@EXAMPLE.COM\"");
        let known = service(&good, Some("kafka")).expect("a service");
        assert_eq!(known.keys.keytab.as_deref(), Some("/etc/kafka.keytab"));
        assert!(service(&format!("{good} serviceName=kafka"), None).is_ok());
        for (options, set, why) in [
            (good.clone(), None, "sasl.kerberos.service.name"),
            (format!("{good} serviceName=other"), Some("kafka"), "serviceName other"),
            (keys.to_owned(), Some("kafka"), "principal"),
            (format!("{keys} principal=\"kafka@X\""), Some("kafka"), "service/host"),
            (format!("{keys} principal=\"/h@X\""), Some("kafka"), "service/host"),
            ("useTicketCache=true".to_owned(), Some("kafka"), "useKeyTab"),
        ] {
            let refused = service(&options, set).expect_err(why);
            assert!(refused.contains(why), "{refused}");
        }
    }

    #[test]
    fn this_side_logs_in_by_keys_or_by_the_tickets_of_kinit() {
        let credentials = |options: &str| KerberosCredentials::new(&entry(options), Some("kafka"));
        let by_keys = credentials("useKeyTab=true principal=\"a@X\"").expect("credentials");
        assert_eq!(by_keys.user(), "a@X");
        let cache = credentials("useTicketCache=true ticketCache=\"/tmp/a\"").expect("credentials");
        assert_eq!(cache.tickets, TicketSource::In(Some("/tmp/a".to_owned())));
        assert_eq!(
            credentials("useTicketCache=true"),
            Ok(KerberosCredentials::by_tickets("kafka"))
        );
        assert!(credentials("principal=\"a@X\"").is_err());
    }
}
