//! Variables that only `bitnami/kafka` has: users and passwords as lists, certificates with fixed names, and initial controllers.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    io,
};

use security::sasl::{SaslMechanism, Secret, scram::ScramHash};

use super::{Environment, Variables, dotted};
use crate::initial_controllers::{BITNAMI, InitialController, KEY};

/// Where that image wants files to be mounted.
const DIRECTORIES: [&str; 2] = ["/opt/bitnami/kafka/config", "/bitnami/kafka/config"];

const USERS: &str = "KAFKA_CLIENT_USERS";

const MECHANISMS: &str = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512";

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";

/// A SCRAM account with which a new cluster begins.
#[derive(Debug, Clone)]
pub struct FirstAccount {
    pub hash: ScramHash,
    pub user: String,
    pub password: Secret,
}

/// `KAFKA_CFG_` is gone already. Underscores cannot be written there, and two listeners' names have one.
pub(super) fn property(name: &str) -> String {
    let key = dotted(name);
    let repaired = key.strip_prefix("listener.name.sasl.").and_then(|rest| {
        let mut protocols = ["ssl", "plaintext"].iter();
        let protocol = protocols.find(|it| rest.starts_with(&format!("{it}.")))?;
        (!protocol.is_empty()).then(|| format!("listener.name.sasl_{rest}"))
    });
    repaired.unwrap_or(key)
}

pub(super) fn read(
    all: &mut Environment,
    variables: &Variables<'_>,
    read_file: &dyn Fn(&str) -> io::Result<String>,
) {
    // That image generates the JAAS file, so `KAFKA_OPTS` may name one that is not mounted.
    let named = all.jaas_file.take();
    let existing = named.clone().filter(|path| exists(path.trim_start_matches("file:"), read_file));
    all.jaas_file = existing.or_else(|| mounted("kafka_jaas.conf", read_file));
    let is_replaced = write_jaas_configs(all, variables) || all.jaas_file.is_some();
    match named {
        Some(named) if is_replaced && all.jaas_file.as_ref() != Some(&named) => {
            let used = all.jaas_file.as_deref().unwrap_or("the variables for users and passwords");
            all.warnings.push(format!(
                "the JAAS file {named} does not exist. The accounts are those of {used}"
            ));
        }
        // A listener that needs the file is refused, with the file's name.
        Some(named) => all.jaas_file = Some(named),
        None => (),
    }
    certificates(all, variables, read_file);
    initial_controllers(all, variables);
}

/// The image formats a dynamic quorum of these `id@host:port:directory`. With `KAFKA_KRAFT_VERSION=0`, or without valid directory ids,
/// they are the voters of a static quorum.
fn initial_controllers(all: &mut Environment, variables: &Variables<'_>) {
    let Some(controllers) = variables.get(BITNAMI) else {
        return;
    };
    if variables.get("KAFKA_KRAFT_VERSION").map(str::trim) != Some("0") {
        match InitialController::parse_list(controllers) {
            Ok(_) => return all.derive(KEY, controllers, BITNAMI),
            Err(why) => all.warnings.push(format!("{BITNAMI} is taken for a static quorum: {why}")),
        }
    }
    let voters = controllers.split(',');
    let voters = voters.map(|it| it.rsplit_once(':').map_or(it, |(voter, _)| voter));
    let voters = voters.collect::<Vec<_>>().join(",");
    all.derive("controller.quorum.voters", &voters, BITNAMI);
}

/// The path of a file that is in one of the image's directories, be it a text or not.
fn mounted(file: &str, read_file: &dyn Fn(&str) -> io::Result<String>) -> Option<String> {
    let mut paths = DIRECTORIES.iter().map(|dir| format!("{dir}/{file}"));
    paths.find(|path| exists(path, read_file))
}

fn exists(path: &str, read_file: &dyn Fn(&str) -> io::Result<String>) -> bool {
    !read_file(path).is_err_and(|err| err.kind() == io::ErrorKind::NotFound)
}

/// A user with a password.
type Account<'a> = (&'a str, &'a str);

/// Writes `sasl.jaas.config` for each listener and mechanism, as that image's start script does. A JAAS file goes before it.
/// Returns whether a listener has accounts from either.
fn write_jaas_configs(all: &mut Environment, variables: &Variables<'_>) -> bool {
    let account = |users: [&'static str; 2], passwords: [&'static str; 2]| {
        let (_, user) = variables.first(&users)?;
        Some((user, variables.first(&passwords)?.1))
    };
    let of_brokers = account(
        ["KAFKA_INTER_BROKER_USER", "KAFKA_BROKER_USER"],
        ["KAFKA_INTER_BROKER_PASSWORD", "KAFKA_BROKER_PASSWORD"],
    );
    let of_controllers = account(
        ["KAFKA_CONTROLLER_USER", "KAFKA_INTER_BROKER_USER"],
        ["KAFKA_CONTROLLER_PASSWORD", "KAFKA_INTER_BROKER_PASSWORD"],
    );
    let names = variables.get(USERS).map(list).unwrap_or_default();
    let passwords = variables.get("KAFKA_CLIENT_PASSWORDS").map(list);
    let passwords = passwords.unwrap_or_default();
    if names.len() != passwords.len() {
        all.warnings.push(format!(
            "{USERS} has {} names and KAFKA_CLIENT_PASSWORDS {} passwords: those without a partner are left out",
            names.len(),
            passwords.len()
        ));
    }
    let clients: Vec<Account<'_>> = names.into_iter().zip(passwords).collect();
    // Controllers make the accounts, also those that have no listener for clients.
    let enabled = all.get("sasl.enabled.mechanisms").unwrap_or(MECHANISMS);
    let of_quorum = all.get("sasl.mechanism.controller.protocol").unwrap_or_default();
    all.accounts = [
        scram(enabled, clients.iter().copied().chain(of_brokers)),
        scram(of_quorum, of_controllers.into_iter()),
    ]
    .concat();
    let listeners = sasl_listeners(all);
    let has_accounts = !clients.is_empty() || of_brokers.or(of_controllers).is_some();
    if listeners.is_empty() || !has_accounts && all.jaas_file.is_none() {
        return false;
    }
    all.derive("sasl.enabled.mechanisms", MECHANISMS, USERS);
    let has_file = all.jaas_file.is_some();
    let text = |all: &Environment, key: &str| all.get(key).unwrap_or_default().to_owned();
    let controllers = text(all, "controller.listener.names").to_lowercase();
    for listener in listeners {
        let enabled = format!("listener.name.{listener}.sasl.enabled.mechanisms");
        // Without an authorizer, an account at a controller's listener may vote.
        let (own, clients) = if list(&controllers).contains(&&*listener) {
            let mechanism = text(all, "sasl.mechanism.controller.protocol");
            if !mechanism.is_empty() {
                all.derive(&enabled, &mechanism, USERS);
            }
            (of_controllers, &[][..])
        } else {
            (of_brokers, &clients[..])
        };
        let names = all.get(&enabled).or(all.get("sasl.enabled.mechanisms"));
        let names = names.unwrap_or_default().to_owned();
        for mechanism in list(&names).into_iter().filter_map(SaslMechanism::parse) {
            let entry = match mechanism {
                SaslMechanism::Plain => jaas(PLAIN, own, clients.iter().copied().chain(own)),
                SaslMechanism::Scram(_) => jaas(SCRAM, own, std::iter::empty()),
                _ => continue,
            };
            let mechanism = mechanism.name().to_lowercase();
            let key = format!("listener.name.{listener}.{mechanism}.sasl.jaas.config");
            if !has_file {
                all.derive(&key, &entry, USERS);
            }
        }
    }
    true
}

/// Makes the accounts for each SCRAM mechanism that `mechanisms` lists.
fn scram<'a>(
    mechanisms: &str,
    accounts: impl Iterator<Item = Account<'a>> + Clone,
) -> Vec<FirstAccount> {
    let mut made = Vec::new();
    for name in list(mechanisms) {
        if let Some(SaslMechanism::Scram(hash)) = SaslMechanism::parse(name) {
            made.extend(accounts.clone().map(|(user, password)| FirstAccount {
                hash,
                user: user.to_owned(),
                password: Secret::new(password),
            }));
        }
    }
    made
}

fn jaas<'a>(
    module: &str,
    own: Option<Account<'_>>,
    accounts: impl Iterator<Item = Account<'a>>,
) -> String {
    let mut text = format!("{module} required");
    let quoted = |value: &str| value.replace('\\', "\\\\").replace('"', "\\\"");
    if let Some((user, password)) = own {
        let user = quoted(user);
        let password = quoted(password);
        let _ = write!(text, " username=\"{user}\" password=\"{password}\"");
    }
    let accounts: BTreeMap<_, _> = accounts.collect();
    for (user, password) in accounts {
        let _ = write!(text, " \"user_{}\"=\"{}\"", quoted(user), quoted(password));
    }
    text.push(';');
    text
}

/// The names, in lower case, of the listeners that require SASL. On every node this includes the controllers' listener.
fn sasl_listeners(all: &Environment) -> BTreeSet<String> {
    let named = all.get("listeners").or(all.get("advertised.listeners"));
    let protocols = all.get("listener.security.protocol.map").unwrap_or_default();
    let protocol = |listener: &str| {
        let mut pairs = protocols.split(',').filter_map(|it| it.trim().split_once(':'));
        let known = pairs.find(|(name, _)| name.eq_ignore_ascii_case(listener));
        known.map_or(listener, |(_, protocol)| protocol).to_uppercase()
    };
    let names = list(named.unwrap_or_default()).into_iter();
    let names = names.filter_map(|listener| Some(listener.split_once("://")?.0));
    names
        .chain(list(all.get("controller.listener.names").unwrap_or_default()))
        .filter(|name| protocol(name).starts_with("SASL_"))
        .map(str::to_lowercase)
        .collect()
}

fn certificates(
    all: &mut Environment,
    variables: &Variables<'_>,
    read_file: &dyn Fn(&str) -> io::Result<String>,
) {
    const TYPE: &str = "KAFKA_TLS_TYPE";
    const PASSWORD: &str = "KAFKA_CERTIFICATE_PASSWORD";
    for (variable, value) in &variables.0 {
        let Some(name) = variable.strip_prefix("KAFKA_TLS_") else {
            continue;
        };
        if name == "CLIENT_AUTH" {
            all.derive("ssl.client.auth", value, variable);
        } else if let Some(listener) = name.strip_suffix("_CLIENT_AUTH") {
            let listener = listener.to_lowercase();
            let key = format!("listener.name.{listener}.ssl.client.auth");
            all.derive(&key, value, variable);
        }
    }
    let variable = match variables.first(&[TYPE, PASSWORD]) {
        Some((variable, _)) => variable,
        None if mounted("certs/kafka.keystore.jks", read_file).is_some() => TYPE,
        None => return,
    };
    // That image's default. With Kafka's, a listener that requires certificates there would accept every client here.
    all.derive("ssl.client.auth", "required", "KAFKA_TLS_CLIENT_AUTH");
    let path = |file: &str| {
        let file = format!("certs/{file}");
        mounted(&file, read_file).unwrap_or_else(|| format!("{}/{file}", DIRECTORIES[0]))
    };
    let password = variables.get(PASSWORD);
    let is_pem = variables.get(TYPE).is_some_and(|it| it.eq_ignore_ascii_case("PEM"));
    if !is_pem {
        for (store, file) in
            [("keystore", "kafka.keystore.jks"), ("truststore", "kafka.truststore.jks")]
        {
            // The format is seen in the file.
            all.derive(&format!("ssl.{store}.location"), &path(file), variable);
            if let Some(password) = password {
                all.derive(&format!("ssl.{store}.password"), password, PASSWORD);
            }
        }
    } else {
        for (key, file) in [
            ("ssl.keystore.certificate.chain", "kafka.keystore.pem"),
            ("ssl.keystore.key", "kafka.keystore.key"),
            ("ssl.truststore.certificates", "kafka.truststore.pem"),
        ] {
            let path = path(file);
            match read_file(&path) {
                Ok(text) => all.derive(key, &text, variable),
                Err(err) => all
                    .warnings
                    .push(format!("{variable}: cannot read {path}: {err}. Mount it there")),
            }
        }
        all.derive("ssl.keystore.type", "PEM", variable);
        all.derive("ssl.truststore.type", "PEM", variable);
    }
    if let Some(password) = password {
        all.derive("ssl.key.password", password, PASSWORD);
    }
}

/// The parts of a list, between commas or semicolons.
fn list(text: &str) -> Vec<&str> {
    let parts = text.split([',', ';']).map(str::trim);
    parts.filter(|part| !part.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_has_the_accounts_of_clients_and_of_controllers_apart() {
        let all = environment(&[]);
        let users = |listener: &str| {
            let text = all.get(&format!("listener.name.{listener}.plain.sasl.jaas.config"));
            let entry = security::sasl::jaas::parse(text.expect(listener)).expect("an entry");
            ["user_a@b", "user_voter"].map(|user| entry.option(user).is_some())
        };
        assert_eq!(users("client"), [true, false]);
        assert_eq!(users("controller"), [false, true]);
        // SCRAM accounts hold at every listener that offers SCRAM.
        let offered = all.get("listener.name.controller.sasl.enabled.mechanisms");
        assert_eq!(offered, Some("PLAIN"));
    }

    #[test]
    fn mounted_files_count_without_a_variable_and_clients_need_certificates() {
        let store = "/bitnami/kafka/config/certs/kafka.keystore.jks";
        let jaas_file = "/opt/bitnami/kafka/config/kafka_jaas.conf";
        let all = environment(&[store, jaas_file]);
        assert_eq!(all.get("ssl.keystore.location"), Some(store));
        assert_eq!(all.get("ssl.client.auth"), Some("required"));
        assert_eq!(all.jaas_file.as_deref(), Some(jaas_file));
        assert_eq!(all.get("listener.name.client.plain.sasl.jaas.config"), None);
    }

    fn environment(files: &[&str]) -> Environment {
        let variables = [
            ("CFG_LISTENERS", "CLIENT://:9092"),
            ("CFG_LISTENER_SECURITY_PROTOCOL_MAP", "CLIENT:SASL_SSL,CONTROLLER:SASL_SSL"),
            ("CFG_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
            ("CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL", "PLAIN"),
            ("CLIENT_USERS", "a@b"),
            ("CLIENT_PASSWORDS", "first"),
            ("CONTROLLER_USER", "voter"),
            ("CONTROLLER_PASSWORD", "second"),
        ];
        let variables = variables.map(|(name, value)| (format!("KAFKA_{name}"), value.to_owned()));
        Environment::read(&variables, &|path| {
            if files.contains(&path) {
                Ok(String::new())
            } else {
                Err(io::ErrorKind::NotFound.into())
            }
        })
    }
}
