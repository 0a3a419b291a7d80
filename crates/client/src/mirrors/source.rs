//! The settings with which a broker connects to the source of a mirror.
//!
//! They come from a request, so they must not reach anything of the broker's own: no file, no JAAS file, no Kerberos ticket and no system
//! property. Without `ssl.truststore.certificates`, the authorities of the operating system are trusted.

use crate::{ClientSettings, Error, server_addresses};

pub const BOOTSTRAP_SERVERS: &str = "bootstrap.servers";
pub const GROUPS_INCLUDE: &str = "groups.include";
pub const GROUPS_EXCLUDE: &str = "groups.exclude";

/// The keys that a broker accepts for a connection. Any other could name a file or a server, or would have no effect.
pub const SOURCE_KEYS: [&str; 21] = [
    BOOTSTRAP_SERVERS,
    GROUPS_INCLUDE,
    GROUPS_EXCLUDE,
    "client.id",
    "request.timeout.ms",
    "socket.connection.setup.timeout.ms",
    "security.protocol",
    "sasl.mechanism",
    "sasl.mechanisms",
    "sasl.jaas.config",
    "sasl.username",
    "sasl.password",
    "ssl.truststore.type",
    "ssl.truststore.certificates",
    "ssl.keystore.type",
    "ssl.keystore.key",
    "ssl.keystore.certificate.chain",
    "ssl.key.password",
    "ssl.enabled.protocols",
    "ssl.cipher.suites",
    "ssl.endpoint.identification.algorithm",
];

/// The source's quotas and logs know a mirror by this name, unless the connection has a `client.id`.
const CLIENT_ID: &str = "sordini-mirror";

/// Returns the bootstrap servers and the settings of a connection. It parses the certificates and the credentials, and connects to
/// nothing. No error shows a secret.
pub fn source_settings<K: AsRef<str>, V: AsRef<str>>(
    connection: impl IntoIterator<Item = (K, V)>,
) -> Result<(String, ClientSettings), Error> {
    let mut settings = ClientSettings::isolated(CLIENT_ID);
    let mut servers = None;
    for (key, value) in connection {
        match (key.as_ref(), value.as_ref()) {
            (BOOTSTRAP_SERVERS, value) => servers = Some(value.trim().to_owned()),
            (GROUPS_INCLUDE | GROUPS_EXCLUDE, _) => (),
            (key, value) if SOURCE_KEYS.contains(&key) => settings.set(key, value)?,
            (key, _) => {
                let keys = SOURCE_KEYS.join(", ");
                return Err(Error::Setting(format!(
                    "a mirror has no setting {key}. It has {keys}"
                )));
            }
        }
    }
    let missing = || Error::Setting(format!("a mirror needs the setting {BOOTSTRAP_SERVERS}"));
    let servers = servers.ok_or_else(missing)?;
    server_addresses(&servers)?;
    settings.security()?;
    Ok((servers, settings))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERVERS: (&str, &str) = (BOOTSTRAP_SERVERS, "source:9092");
    const SASL: (&str, &str) = ("security.protocol", "SASL_PLAINTEXT");

    #[test]
    fn a_connection_with_scram_is_accepted_and_its_password_is_not_shown() {
        let account = [("sasl.username", "mirror"), ("sasl.password", "geheim")];
        let lines = [SERVERS, SASL, ("sasl.mechanism", "SCRAM-SHA-512"), (GROUPS_INCLUDE, ".*")];
        let (servers, settings) = source_settings(lines.into_iter().chain(account)).unwrap();
        assert_eq!(servers, "source:9092");
        assert_eq!(settings.account().unwrap().unwrap().user(), "mirror");
        assert!(!format!("{settings:?}").contains("geheim"));
    }

    #[test]
    fn the_password_of_a_key_is_not_shown() {
        let (_, settings) = source_settings([SERVERS, ("ssl.key.password", "geheim")]).unwrap();
        assert!(!format!("{settings:?}").contains("geheim"));
    }

    #[test]
    fn whatever_would_reach_the_brokers_own_files_or_credentials_is_refused() {
        let kerberos = "com.sun.security.auth.module.Krb5LoginModule required useTicketCache=true;";
        for (lines, why) in [
            (vec![SERVERS, ("ssl.truststore.location", "ca.pem")], "no setting ssl.truststore.l"),
            (vec![SERVERS, ("ssl.keystore.location", "key.pem")], "no setting ssl.keystore.l"),
            (vec![SERVERS, ("sordini.ssl.crl.location", "crl.pem")], "no setting sordini"),
            (vec![SERVERS, ("config.providers", "file")], "no setting config.providers"),
            (vec![SERVERS, SASL], "PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512"),
            (vec![SERVERS, SASL, ("sasl.jaas.config", kerberos)], "PLAIN, SCRAM-SHA-256 or"),
            (vec![SERVERS, SASL, ("sasl.mechanism", "OAUTHBEARER")], "PLAIN, SCRAM-SHA-256 or"),
            (vec![SERVERS, SASL, ("sasl.mechanism", "PLAIN")], "sasl.username and sasl.password"),
            (vec![SASL], "needs the setting bootstrap.servers"),
            (vec![(BOOTSTRAP_SERVERS, "source")], "host:port"),
        ] {
            let refused = source_settings(lines).expect_err(why).to_string();
            assert!(refused.contains(why), "{refused}");
        }
    }
}
