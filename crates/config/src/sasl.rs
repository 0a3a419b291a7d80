//! SASL settings: how clients authenticate at this node's listeners, and how this node authenticates at those of others.
//!
//! A mechanism's login module is written as JAAS text: in `listener.name.LISTENER.MECHANISM.sasl.jaas.config`, or else in the
//! file that `-Djava.security.auth.login.config` names in `KAFKA_OPTS`.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use security::sasl::{
    SaslMechanism,
    client::SaslCredentials,
    gssapi,
    jaas::{self, JaasEntry},
    kerberos,
    plain::PlainAccounts,
};

use crate::{
    listeners::{Listener, Network},
    oauthbearer,
    settings::{Reader, Settings},
    token_credentials,
    users::Users,
};

const JAAS: &str = "sasl.jaas.config";

/// The class that Apache Kafka uses if none is named.
const PLAIN_HANDLER: &str =
    "org.apache.kafka.common.security.plain.internals.PlainServerCallbackHandler";

const SERVICE: &str = "sasl.kerberos.service.name";

/// The SASL settings of one listener.
#[derive(Debug, Clone)]
pub struct Sasl {
    pub mechanisms: BTreeMap<SaslMechanism, Offer>,
    /// `sasl.server.max.receive.size`.
    pub message_max: usize,
    /// How long the response to a failed authentication is delayed.
    pub refusal_delay: Duration,
}

/// How one mechanism is served.
#[derive(Debug, Clone)]
pub struct Offer {
    pub users: Users,
    /// How long an authenticated session lasts (`connections.max.reauth.ms`). `None`: for ever.
    pub session_max: Option<Duration>,
    /// This node's credentials, where it authenticates with this mechanism itself.
    pub own: Option<SaslCredentials>,
}

/// The SASL settings by listener name. Listeners without SASL have no entry.
pub(super) fn read<'a>(
    read: &mut Reader<'_>,
    settings: &Settings,
    listeners: impl Iterator<Item = &'a Listener>,
) -> BTreeMap<String, Arc<Sasl>> {
    let read = |listener: &Listener| {
        let sasl = of_listener(read, settings, &listener.name);
        (listener.name.clone(), Arc::new(sasl))
    };
    let with_sasl = listeners.filter(|it| it.protocol.requires_sasl());
    with_sasl.map(read).collect()
}

fn of_listener(read: &mut Reader<'_>, settings: &Settings, listener: &str) -> Sasl {
    const ENABLED: &str = "sasl.enabled.mechanisms";
    let names = read.of_listener(listener, |read| {
        let names = read.list(ENABLED);
        for name in &names {
            if SaslMechanism::parse(name).is_none() {
                let all = SaslMechanism::ALL.map(SaslMechanism::name).join(", ");
                let why = match name.as_str() {
                    "GSSAPI" => format!(
                        "the listener {listener} offers GSSAPI (Kerberos), and this program is built without it. The container image \
                         has it, and programs that are built with the feature gssapi. This one can offer {all}"
                    ),
                    other => format!("the listener {listener} offers {other}, which is none of {all}"),
                };
                read.refuse(ENABLED, &why);
            }
        }
        names
    });
    let mechanisms = names.iter().filter_map(|name| SaslMechanism::parse(name));
    let offers = mechanisms
        .filter_map(|mechanism| Some((mechanism, offer(read, settings, listener, mechanism)?)));
    Sasl {
        mechanisms: offers.collect(),
        message_max: read.size("sasl.server.max.receive.size"),
        refusal_delay: read.duration("connection.failed.authentication.delay.ms"),
    }
}

fn offer(
    read: &mut Reader<'_>,
    settings: &Settings,
    listener: &str,
    mechanism: SaslMechanism,
) -> Option<Offer> {
    let entry = entry(read, settings, listener, mechanism);
    let users = match mechanism {
        SaslMechanism::Scram(_) => Users::InMetadata,
        SaslMechanism::Plain => {
            Users::Listed(PlainAccounts::of(wanted(read, &entry, listener, mechanism)?))
        }
        SaslMechanism::OAuthBearer => {
            let entry = wanted(read, &entry, listener, mechanism)?;
            oauthbearer::users(read, listener, entry)?
        }
        SaslMechanism::Gssapi => {
            let entry = wanted(read, &entry, listener, mechanism)?;
            Users::Kerberos(kerberos(read, entry, listener)?)
        }
    };
    let (session_max, handler) = read.of_mechanism(listener, mechanism.name(), |read| {
        let session_max = read.duration("connections.max.reauth.ms");
        (session_max, read.own_text("sasl.server.callback.handler.class"))
    });
    if handler.is_some_and(|class| class != PLAIN_HANDLER)
        && mechanism != SaslMechanism::OAuthBearer
    {
        let why = "is not all: sasl.server.callback.handler.class names a Java class, which cannot be loaded, so others could \
                   log in than it would let in";
        read.refuse_jaas(listener, mechanism, why);
    }
    Some(Offer {
        users,
        session_max: Some(session_max).filter(|max| !max.is_zero()),
        own: entry.as_ref().and_then(|entry| SaslCredentials::of(entry, mechanism)),
    })
}

pub(super) fn kerberos(
    read: &mut Reader<'_>,
    entry: &JaasEntry,
    listener: &str,
) -> Option<gssapi::KerberosService> {
    const RULES: &str = "sasl.kerberos.principal.to.local.rules";
    let (service, rules) = read.of_listener(listener, |read| {
        let rules = kerberos::KerberosNameRules::parse(&read.list(RULES));
        let rules = rules.map_err(|why| read.refuse(RULES, &why));
        (read.optional_text(SERVICE), rules.ok())
    });
    match gssapi::KerberosService::new(entry, service.as_deref(), rules?) {
        Ok(service) => Some(service),
        Err(why) => {
            read.refuse_jaas(listener, SaslMechanism::Gssapi, &why);
            None
        }
    }
}

/// This node's credentials for connections to other nodes. `mechanism_key` names the mechanism.
///
/// If `is_needed` and the listener requires SASL, missing credentials are an error.
pub(super) fn credentials(
    read: &mut Reader<'_>,
    settings: &Settings,
    network: &Network,
    listener: &str,
    mechanism_key: &'static str,
    is_needed: bool,
) -> Option<SaslCredentials> {
    let protocol = network.protocols.get(listener)?;
    let name = read.text(mechanism_key);
    if !protocol.requires_sasl() {
        return None;
    }
    let Some(mechanism) = SaslMechanism::parse(&name) else {
        if is_needed {
            let all = SaslMechanism::ALL.map(SaslMechanism::name).join(", ");
            let why = format!(
                "the listener {listener} requires SASL, and this node can authenticate by {all}"
            );
            read.refuse(mechanism_key, &why);
        }
        return None;
    };
    // A node that can do without a signed token starts even if its JAAS text cannot be read.
    let is_optional = !is_needed
        && mechanism == SaslMechanism::OAuthBearer
        && oauthbearer::wants_signed(read, listener) == Some(true);
    let entry = if is_optional {
        parsed_entry(read, settings, listener, mechanism).unwrap_or_default()
    } else {
        entry(read, settings, listener, mechanism)
    };
    let credentials = match (&entry, mechanism) {
        (Some(entry), SaslMechanism::Gssapi) => {
            let service = read.of_listener(listener, |read| read.optional_text(SERVICE));
            match gssapi::KerberosCredentials::new(entry, service.as_deref()) {
                Ok(credentials) => Some(SaslCredentials::Kerberos(credentials)),
                Err(why) => {
                    read.refuse_jaas(listener, mechanism, &why);
                    None
                }
            }
        }
        (Some(entry), SaslMechanism::OAuthBearer) => {
            match token_credentials::of_node(read, listener, entry) {
                Err(why) if is_needed => {
                    read.refuse_jaas(listener, mechanism, &why);
                    None
                }
                credentials => credentials.ok(),
            }
        }
        (entry, _) => entry.as_ref().and_then(|it| SaslCredentials::of(it, mechanism)),
    };
    if credentials.is_none() && is_needed && !read.has_refused_jaas(listener, mechanism) {
        let what = match mechanism {
            SaslMechanism::OAuthBearer => {
                "clientId and clientSecret, or unsecuredLoginStringClaim_sub"
            }
            SaslMechanism::Gssapi => "the keys of this node",
            _ => "username and password",
        };
        let file = lack_of_file(settings, listener, mechanism);
        let why = format!("must have {what}: this node logs in at others with that{file}");
        read.refuse_jaas(listener, mechanism, &why);
    }
    credentials
}

fn entry(
    read: &mut Reader<'_>,
    settings: &Settings,
    listener: &str,
    mechanism: SaslMechanism,
) -> Option<JaasEntry> {
    let parsed = parsed_entry(read, settings, listener, mechanism);
    parsed.map_err(|why| read.refuse_jaas(listener, mechanism, &why)).ok()?
}

fn parsed_entry(
    read: &mut Reader<'_>,
    settings: &Settings,
    listener: &str,
    mechanism: SaslMechanism,
) -> Result<Option<JaasEntry>, String> {
    let name = mechanism.name();
    let Some(text) = read.of_mechanism(listener, name, |read| read.own_text(JAAS)) else {
        let file = settings.jaas_file.as_deref();
        return Ok(file.and_then(|file| file.of_listener(listener, mechanism).ok()));
    };
    match jaas::parse(&text) {
        Ok(entry) if entry.module.serves(mechanism) => Ok(Some(entry)),
        Ok(_) => Err(format!("has a login module that is not that of {name}")),
        Err(err) => Err(format!("cannot be read: {err}")),
    }
}

/// Reports a missing entry, unless an entry that cannot be read has been reported already.
fn wanted<'a>(
    read: &mut Reader<'_>,
    entry: &'a Option<JaasEntry>,
    listener: &str,
    mechanism: SaslMechanism,
) -> Option<&'a JaasEntry> {
    if entry.is_none() && !read.has_refused_jaas(listener, mechanism) {
        let file = lack_of_file(read.settings(), listener, mechanism);
        let why = format!("must say who may log in by {mechanism}{file}");
        read.refuse_jaas(listener, mechanism, &why);
    }
    entry.as_ref()
}

/// Why the JAAS file does not help, as a further sentence. Empty if there is no such file.
fn lack_of_file(settings: &Settings, listener: &str, mechanism: SaslMechanism) -> String {
    let file = settings.jaas_file.as_deref();
    let why = file.and_then(|file| file.of_listener(listener, mechanism).err());
    why.map_or_else(String::new, |why| format!(". {why}"))
}
