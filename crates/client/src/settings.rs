//! The client's settings, read from `--command-config`. Keys that have no effect here are no error, and
//! [`ClientSettings::unused`] lists them.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::Arc,
    time::Duration,
};

use config::{JaasFile, properties, token_credentials};
use network::{stream::ConnectionSecurity, text_file};
use security::{
    sasl::{SaslMechanism, Secret, client::SaslCredentials, gssapi, jaas},
    tls,
};

use crate::{Error, property::ClientProperty};

/// The timeout of a whole operation in Kafka's tools (`default.api.timeout.ms`).
const API_TIMEOUT: Duration = Duration::from_secs(60);

/// The timeout of one response in Kafka's tools (`request.timeout.ms`).
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The timeout for connecting in Kafka's tools (`socket.connection.setup.timeout.ms`).
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The SASL settings, which have a meaning only together.
#[derive(Debug, Clone, Default)]
struct SaslSettings {
    uses_sasl: bool,
    mechanism: Option<String>,
    jaas: Option<Secret>,
    user: Option<String>,
    password: Option<Secret>,
    /// `sasl.kerberos.service.name`
    service: Option<String>,
    /// The values of `sasl.oauthbearer.*` and `sasl.login.*`, by key.
    token: BTreeMap<String, Secret>,
}

#[derive(Debug, Clone)]
pub struct ClientSettings {
    pub client_id: String,
    /// Whether `security.protocol` is `SSL` or `SASL_SSL`.
    is_encrypted: bool,
    /// The values of `ssl.*`, by key.
    tls: BTreeMap<String, Secret>,
    sasl: SaslSettings,
    /// The settings come from a request, so nothing of this process may complete them.
    is_isolated: bool,
    pub api_timeout: Duration,
    pub request_timeout: Duration,
    pub connect_timeout: Duration,
    /// Whether the client waits up to `api_timeout` for a broker that is not ready yet. Kafka's tools do, and scripts use them to wait for
    /// a cluster that is starting.
    pub waits: bool,
    /// `send.buffer.bytes` of the connections that carry records. `None` leaves the size to the operating system.
    pub send_buffer_size: Option<usize>,
    /// `receive.buffer.bytes` of the same connections.
    pub receive_buffer_size: Option<usize>,
    /// The keys that were set and may have no effect.
    possibly_unused: BTreeSet<String>,
}

impl ClientSettings {
    pub fn new(client_id: &str) -> ClientSettings {
        ClientSettings {
            client_id: client_id.to_owned(),
            is_encrypted: false,
            tls: BTreeMap::new(),
            sasl: SaslSettings::default(),
            is_isolated: false,
            api_timeout: API_TIMEOUT,
            request_timeout: REQUEST_TIMEOUT,
            connect_timeout: CONNECT_TIMEOUT,
            waits: false,
            send_buffer_size: None,
            receive_buffer_size: None,
            possibly_unused: BTreeSet::new(),
        }
    }

    /// Settings that use neither the JAAS file, nor the Kerberos tickets, nor the system properties of this process.
    pub(crate) fn isolated(client_id: &str) -> ClientSettings {
        ClientSettings { is_isolated: true, ..ClientSettings::new(client_id) }
    }

    /// Reads a file of client configuration. Keys that have no effect here are ignored, except those that demand a protection
    /// that would be missing.
    pub fn read(&mut self, file: &Path) -> Result<(), Error> {
        for (key, value) in resolved_properties(file)? {
            self.set(&key, &value)?;
        }
        Ok(())
    }

    /// Builds the TLS configuration and the SASL credentials. It reads the files that the settings name.
    pub fn security(&self) -> Result<ConnectionSecurity, Error> {
        self.security_noting(&|_| ())
    }

    /// The keys that were set and have no effect, sorted: unknown keys, and those of a protocol or mechanism that is not in use.
    ///
    /// # Errors
    /// If [`Self::security`] would fail.
    pub fn unused(&self) -> Result<Vec<String>, Error> {
        let unused = RefCell::new(self.possibly_unused.clone());
        self.security_noting(&|key| _ = unused.borrow_mut().remove(key))?;
        Ok(unused.into_inner().into_iter().collect())
    }

    /// The SASL account, if the protocol has one.
    pub(crate) fn account(&self) -> Result<Option<SaslCredentials>, Error> {
        self.sasl.credentials(self.is_isolated, &|_| ())
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        self.is_encrypted
    }

    /// Like [`Self::security`]. It calls `used` with each key that it reads.
    fn security_noting(&self, used: &dyn Fn(&str)) -> Result<ConnectionSecurity, Error> {
        Ok(ConnectionSecurity {
            tls: self.tls(used)?.map(Arc::new),
            credentials: self.sasl.credentials(self.is_isolated, used)?.map(Arc::new),
        })
    }

    pub fn set(&mut self, key: &str, value: &str) -> Result<(), Error> {
        let ms = || match value.trim().parse::<u32>() {
            Ok(ms) => Ok(Duration::from_millis(ms.into())),
            Err(_) => Err(Error::Setting(format!(
                "Invalid value {value} for configuration {key}: a number of milliseconds is expected"
            ))),
        };
        if ["ssl.", "sasl.", "sordini.ssl."].iter().any(|it| key.starts_with(it)) {
            self.possibly_unused.insert(key.to_owned());
        }
        let size = ClientProperty { key, value }.buffer_size();
        match key {
            // Most tools do not use the buffer sizes, so an invalid size is no error and only counts as unused.
            "send.buffer.bytes" if size.is_ok() => self.send_buffer_size = size?,
            "receive.buffer.bytes" if size.is_ok() => self.receive_buffer_size = size?,
            "client.id" => self.client_id = value.trim().to_owned(),
            "default.api.timeout.ms" => self.api_timeout = ms()?,
            "request.timeout.ms" => self.request_timeout = ms()?,
            "socket.connection.setup.timeout.ms" => self.connect_timeout = ms()?,
            "security.protocol" => {
                let protocol = value.trim().to_ascii_uppercase();
                (self.is_encrypted, self.sasl.uses_sasl) = match protocol.as_str() {
                    "PLAINTEXT" => (false, false),
                    "SSL" => (true, false),
                    "SASL_PLAINTEXT" => (false, true),
                    "SASL_SSL" => (true, true),
                    _ => {
                        return Err(Error::Setting(format!(
                            "Invalid value {value} for configuration security.protocol: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL is expected"
                        )));
                    }
                };
            }
            _ if key.starts_with("ssl.") || key.starts_with("sordini.ssl.") => {
                self.tls.insert(key.to_owned(), Secret::new(value.trim()));
            }
            "sasl.mechanism" | "sasl.mechanisms" => {
                self.sasl.mechanism = Some(value.trim().to_owned());
            }
            "sasl.jaas.config" => self.sasl.jaas = Some(Secret::new(value)),
            "sasl.kerberos.service.name" => self.sasl.service = Some(value.trim().to_owned()),
            "sasl.username" => self.sasl.user = Some(value.to_owned()),
            "sasl.password" => self.sasl.password = Some(Secret::new(value)),
            _ if key.starts_with("sasl.oauthbearer.") || key.starts_with("sasl.login.") => {
                self.sasl.token.insert(key.to_owned(), Secret::new(value));
            }
            _ => _ = self.possibly_unused.insert(key.to_owned()),
        }
        Ok(())
    }

    /// Reads the stores that the settings name.
    fn tls(&self, used: &dyn Fn(&str)) -> Result<Option<tls::TlsClient>, Error> {
        if !self.is_encrypted {
            return Ok(None);
        }
        let value = |key| {
            used(key);
            let value = self.tls.get(key)?.reveal().to_owned();
            // An empty value of this key turns the check of host names off. For any other key it means the default.
            let may_be_empty = key == "ssl.endpoint.identification.algorithm";
            (may_be_empty || !value.is_empty()).then_some(value)
        };
        let default = if self.is_isolated {
            tls::DefaultTrust::default()
        } else {
            tls::DefaultTrust::read(config::java_property)
        };
        tls::TlsSettings::read(value)
            .and_then(|own| tls::TlsClient::open(own.or_trusting(&default)))
            .map(Some)
            .map_err(|err| Error::Setting(err.to_string()))
    }
}

impl SaslSettings {
    /// Returns the login module in `sasl.jaas.config`. Settings without any credentials get the one in the process's JAAS file.
    fn entry(
        &self,
        mechanism: SaslMechanism,
        is_isolated: bool,
    ) -> Result<Option<jaas::JaasEntry>, String> {
        let Some(text) = &self.jaas else {
            let file = (!is_isolated && self.user.is_none()).then(JaasFile::of_process).flatten();
            return file.map(|file| file.of_client(mechanism)).transpose();
        };
        match jaas::parse(text.reveal()) {
            Ok(entry) if entry.module.serves(mechanism) => Ok(Some(entry)),
            Ok(_) => {
                Err(format!("sasl.jaas.config has a login module that is not that of {mechanism}"))
            }
            Err(err) => Err(format!("sasl.jaas.config cannot be read: {err}")),
        }
    }

    /// Returns the client's SASL credentials, which are configured as for Java clients or as for librdkafka.
    fn credentials(
        &self,
        is_isolated: bool,
        used: &dyn Fn(&str),
    ) -> Result<Option<SaslCredentials>, Error> {
        let wrong = |why: String| Err(Error::Setting(why));
        if !self.uses_sasl {
            return Ok(None);
        }
        used("sasl.mechanism");
        used("sasl.mechanisms");
        // GSSAPI is Kafka's default.
        let name = self.mechanism.as_deref().unwrap_or("GSSAPI");
        let mechanism = SaslMechanism::parse(name);
        if is_isolated
            && matches!(mechanism, None | Some(SaslMechanism::Gssapi | SaslMechanism::OAuthBearer))
        {
            return wrong(format!(
                "sasl.mechanism is {name}, and must be PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512"
            ));
        }
        let Some(mechanism) = mechanism else {
            let all = SaslMechanism::ALL.map(SaslMechanism::name).join(", ");
            return wrong(format!("sasl.mechanism is {name}, and these tools know {all}"));
        };
        if mechanism == SaslMechanism::Gssapi {
            used("sasl.kerberos.service.name");
        }
        if let Some(entry) = self.entry(mechanism, is_isolated).map_err(Error::Setting)? {
            used("sasl.jaas.config");
            let credentials = match mechanism {
                SaslMechanism::Gssapi => {
                    gssapi::KerberosCredentials::new(&entry, self.service.as_deref())
                        .map(SaslCredentials::Kerberos)
                }
                SaslMechanism::OAuthBearer => token_credentials::of_tool(&entry, |key| {
                    used(key);
                    self.token.get(key).map(Secret::reveal)
                }),
                _ => SaslCredentials::of(&entry, mechanism)
                    .ok_or_else(|| "must have username and password".to_owned()),
            };
            return credentials.map(Some).or_else(|why| wrong(format!("sasl.jaas.config {why}")));
        }
        if mechanism == SaslMechanism::Gssapi {
            // The service name "kafka" is librdkafka's default.
            let service = self.service.as_deref().unwrap_or("kafka");
            return Ok(Some(SaslCredentials::Kerberos(gssapi::KerberosCredentials::by_tickets(
                service,
            ))));
        }
        used("sasl.username");
        used("sasl.password");
        let pair = self.user.as_deref().zip(self.password.as_ref());
        match pair.and_then(|(user, password)| SaslCredentials::new(mechanism, user, password)) {
            Some(credentials) => Ok(Some(credentials)),
            None => wrong(format!(
                "authentication by {name} needs sasl.jaas.config, or sasl.username and sasl.password"
            )),
        }
    }
}

/// Reads the properties of a client's configuration. Its config providers replace each `${provider:...}`.
pub fn resolved_properties(file: &Path) -> Result<Vec<(String, String)>, Error> {
    config::client_properties(file).map_err(|err| Error::Setting(err.to_string()))
}

/// Reads any other file of properties. `${provider:...}` stays as it is written, as in Kafka's tools.
pub fn literal_properties(file: &Path) -> Result<Vec<(String, String)>, Error> {
    let cannot = |err: &dyn std::fmt::Display| {
        Error::Setting(format!("cannot read {}: {err}", file.display()))
    };
    let text = text_file::read_properties(file).map_err(|err| cannot(&err))?;
    let properties = properties::parse(&text)
        .map_err(|(line, why)| cannot(&format_args!("line {line}: {why}")))?;
    Ok(properties.into_iter().map(|property| (property.key, property.value)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_configured_as_for_java_clients_or_for_librdkafka() {
        let account = |lines: &[(&str, &str)]| {
            let mut settings = ClientSettings::new("test");
            for (key, value) in lines {
                settings.set(key, value).expect("a known value");
            }
            let security = settings.security().map_err(|err| err.to_string())?;
            let credentials = security.credentials;
            Ok::<_, String>(credentials.map(|it| format!("{} {}", it.mechanism(), it.user())))
        };
        let protocol = ("security.protocol", "SASL_PLAINTEXT");
        let scram = ("sasl.mechanism", "SCRAM-SHA-256");
        let module = "org.apache.kafka.common.security.scram.ScramLoginModule required username=a";
        let jaas = format!("{module} password=geheim;");
        let want = Ok(Some("SCRAM-SHA-256 a".to_owned()));
        assert_eq!(account(&[protocol, scram, ("sasl.jaas.config", &jaas)]), want);
        let pair = [("sasl.username", "a"), ("sasl.password", "geheim")];
        assert_eq!(account(&[protocol, scram, pair[0], pair[1]]), want);
        assert_eq!(account(&[scram, pair[0]]), Ok(None));
        // Kafka's default is Kerberos.
        let by_default = account(&[protocol]);
        if gssapi::IS_PRESENT {
            assert_eq!(by_default, Ok(Some("GSSAPI of the ticket cache".to_owned())))
        } else {
            assert!(by_default.expect_err("no library").contains("GSSAPI"))
        }
        let unfinished = format!("{module} password=geheim");
        for (lines, why) in [
            (vec![protocol, scram, pair[0]], "sasl.password"),
            (vec![protocol, scram, ("sasl.jaas.config", &unfinished)], "semicolon"),
        ] {
            let refused = account(&lines).expect_err(why);
            assert!(refused.contains(why) && !refused.contains("geheim"), "{refused}");
        }
    }

    #[test]
    fn a_protocol_that_is_not_spoken_is_refused_and_not_passed_over() {
        let mut settings = ClientSettings::new("test");
        settings.set("security.protocol", "PLAINTEXT").expect("spoken");
        settings.set("security.protocol", "plaintext ").expect("the same for Java");
        settings.set("linger.ms", "5").expect("passed over");
        let refused = settings.set("security.protocol", "TLS").unwrap_err();
        assert!(refused.to_string().contains("SASL_SSL"), "{refused}");
        settings.set("request.timeout.ms", "250").expect("a number");
        assert_eq!(settings.request_timeout, Duration::from_millis(250));
        assert!(settings.set("request.timeout.ms", "soon").is_err());
    }

    #[test]
    fn keys_of_a_protocol_that_is_not_in_use_are_unused() {
        let mut settings = ClientSettings::new("test");
        for (key, value) in [
            ("client.id", "a"),
            ("lingr.ms", "5"),
            ("ssl.truststore.location", "/nowhere"),
            ("sasl.mechanism", "PLAIN"),
            ("sasl.username", "a"),
            ("sasl.password", "b"),
            ("sasl.kerberos.service.name", "kafka"),
            ("security.protocol", "SASL_PLAINTEXT"),
        ] {
            settings.set(key, value).expect("a valid value");
        }
        let unused = ["lingr.ms", "sasl.kerberos.service.name", "ssl.truststore.location"];
        assert_eq!(settings.unused().expect("valid settings"), unused);
    }

    #[test]
    fn a_store_that_cannot_be_read_is_named() {
        let mut settings = ClientSettings::new("test");
        let location = "ssl.truststore.location";
        settings.set(location, "/nowhere ").expect("a file");
        assert!(settings.security().is_ok_and(|it| it.tls.is_none()));
        settings.set("security.protocol", "SSL").expect("spoken");
        let refused = settings.security().unwrap_err().to_string();
        assert!(refused.starts_with("ssl.truststore.location: /nowhere: "), "{refused}");
    }
}
