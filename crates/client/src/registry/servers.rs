//! The URLs of a registry, each with its trust and its credentials.
//!
//! The keys of Confluent's clients come first. Without them the Kafka account and `ssl.*` apply, since sordini's registry has the
//! accounts and certificates of a Kafka listener. No error quotes a URL, which may hold a password.

use std::sync::Arc;

use base64::{Engine, engine::general_purpose::STANDARD};
use network::{clock, http::Url};
use percent_encoding::percent_decode_str;
use security::{
    sasl::{Secret, client::SaslCredentials, oauthbearer},
    tls,
};

use crate::{ClientSettings, Error};

const DEFAULT_URL: &str = "http://localhost:8081";

/// Confluent's clients accept each of their keys with and without this prefix.
const PREFIX: &str = "schema.registry.";

#[derive(Debug)]
pub(super) struct RegistryServer {
    pub(super) url: Url,
    pub(super) tls: Option<Arc<tls::TlsClient>>,
    credentials: HttpCredentials,
}

#[derive(Debug, Clone)]
enum HttpCredentials {
    None,
    /// The Kafka account is not sent: its connections to brokers are encrypted, and those to the registry are not.
    Withheld,
    /// The value of `Authorization`.
    Fixed(Secret),
    /// An OAUTHBEARER account, whose token changes.
    Token(SaslCredentials),
}

/// Reads the servers for [`super::RegistryClient::new`]. `kafka` has been read from the same `properties`.
pub(super) fn read(
    urls: &str,
    properties: &[(String, String)],
    kafka: &ClientSettings,
) -> Result<Vec<RegistryServer>, Error> {
    let urls = match urls.trim() {
        "" => property(properties, "schema.registry.url").unwrap_or(DEFAULT_URL),
        urls => urls,
    };
    let mut servers = Vec::new();
    for (url, number) in urls.trim_end_matches(',').split(',').zip(1..) {
        let (url, user_info) = parse(url.trim()).map_err(|why| {
            Error::Setting(format!(
                "URL {number} of the schema registry is invalid: {why}. A URL looks like {DEFAULT_URL}"
            ))
        })?;
        let credentials = match user_info.or(configured(properties)?) {
            Some(authorization) => HttpCredentials::Fixed(authorization),
            None => inherited(kafka, &url)?,
        };
        let tls = if url.is_https() { trust(properties)? } else { None };
        servers.push(RegistryServer { url, tls, credentials });
    }
    Ok(servers)
}

impl RegistryServer {
    /// Returns the value of `Authorization`. Fails if the issuer gives no token.
    pub(super) async fn authorization(&self) -> Result<Option<Secret>, String> {
        let sasl = match &self.credentials {
            HttpCredentials::None | HttpCredentials::Withheld => return Ok(None),
            HttpCredentials::Fixed(authorization) => return Ok(Some(authorization.clone())),
            HttpCredentials::Token(sasl) => sasl,
        };
        sasl.prepare().await;
        let step = sasl.begin("", clock::now());
        let message =
            oauthbearer::BearerMessage::parse(&step.map_err(|err| err.to_string())?.message);
        Ok(Some(bearer(&message.map_err(|err| err.reason)?.token)))
    }

    /// Adds to a 401 why no credentials were sent.
    pub(super) fn explain(&self, mut error: super::Error) -> super::Error {
        let hint = match self.credentials {
            HttpCredentials::None => {
                "Set basic.auth.user.info or bearer.auth.token in --command-config"
            }
            HttpCredentials::Withheld => {
                "The Kafka account is not sent without TLS: use an https URL, or set basic.auth.user.info"
            }
            HttpCredentials::Fixed(_) | HttpCredentials::Token(_) => return error,
        };
        if let super::Error::Refused { code, message } = &mut error
            && matches!(code, 401 | 40100..=40199)
        {
            *message = format!("{}. {hint}", message.trim_end_matches('.'));
        }
        error
    }
}

/// Returns the URL without its `user:password@`, and the `Authorization` header for that part.
fn parse(url: &str) -> Result<(Url, Option<Secret>), String> {
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    let (user_info, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
    let url = Url::parse(&format!("{scheme}://{rest}"))?;
    if url.target().contains('?') {
        return Err("it has a query string".to_owned());
    }
    let pair: Vec<u8> = percent_decode_str(user_info).collect();
    Ok((url, (!pair.is_empty()).then(|| basic(pair))))
}

/// Returns the last value of a key, or `None` if that is empty.
fn property<'a>(properties: &'a [(String, String)], key: &str) -> Option<&'a str> {
    let is_key = |name: &str| name == key || name.strip_prefix(PREFIX) == Some(key);
    let (_, value) = properties.iter().rfind(|(name, _)| is_key(name))?;
    Some(value.trim()).filter(|value| !value.is_empty())
}

/// Returns the `Authorization` header that Confluent's keys configure, if they configure one.
fn configured(properties: &[(String, String)]) -> Result<Option<Secret>, Error> {
    let value = |key| property(properties, key);
    let why = match (value("basic.auth.user.info"), value("bearer.auth.token")) {
        (Some(pair), None) if pair.contains(':') => return Ok(Some(basic(pair))),
        (Some(_), None) => "basic.auth.user.info must have the form USER:PASSWORD",
        (None, Some(token)) => return Ok(Some(bearer(token))),
        (Some(_), Some(_)) => "basic.auth.user.info and bearer.auth.token exclude each other",
        (None, None) if value("bearer.auth.issuer.endpoint.url").is_some() => {
            "bearer.auth.issuer.endpoint.url is not supported: set bearer.auth.token, or use a Kafka account with OAUTHBEARER"
        }
        (None, None) => return Ok(None),
    };
    Err(Error::Setting(why.to_owned()))
}

/// Converts the Kafka account to HTTP credentials. Kerberos and delegation tokens have none.
fn inherited(kafka: &ClientSettings, url: &Url) -> Result<HttpCredentials, Error> {
    Ok(match kafka.account()? {
        None
        | Some(SaslCredentials::Kerberos(_) | SaslCredentials::Scram { by_token: true, .. }) => {
            HttpCredentials::None
        }
        Some(_) if kafka.is_encrypted() && !url.is_https() => HttpCredentials::Withheld,
        Some(
            SaslCredentials::Plain { user, password }
            | SaslCredentials::Scram { user, password, .. },
        ) => HttpCredentials::Fixed(basic(format!("{user}:{}", password.reveal()))),
        Some(sasl @ (SaslCredentials::Unsecured { .. } | SaslCredentials::Issued { .. })) => {
            HttpCredentials::Token(sasl)
        }
    })
}

/// Opens the stores of `schema.registry.ssl.*`, or else of `ssl.*`. The two are not mixed: a password belongs to its store.
fn trust(properties: &[(String, String)]) -> Result<Option<Arc<tls::TlsClient>>, Error> {
    let is_own = |(key, _): &(String, String)| key.starts_with("schema.registry.ssl.");
    let prefix = if properties.iter().any(is_own) { PREFIX } else { "" };
    let mut settings = ClientSettings::new("");
    settings.set("security.protocol", "SSL")?;
    for (key, value) in properties {
        if let Some(key) = key.strip_prefix(prefix).filter(|it| it.starts_with("ssl.")) {
            settings.set(key, value)?;
        }
    }
    match settings.security() {
        Ok(security) => Ok(security.tls),
        Err(Error::Setting(why)) if why.starts_with("ssl.") => {
            Err(Error::Setting(format!("{prefix}{why}")))
        }
        Err(err) => Err(err),
    }
}

fn basic(pair: impl AsRef<[u8]>) -> Secret {
    Secret::new(format!("Basic {}", STANDARD.encode(pair)))
}

fn bearer(token: &str) -> Secret {
    Secret::new(format!("Bearer {token}"))
}

#[cfg(test)]
mod tests {
    use super::{super::RegistryClient, *};

    const ACCOUNT: &str = "sasl.mechanism=PLAIN sasl.username=kafka sasl.password=geheim";
    const TRUST: &str = concat!(
        "ssl.truststore.location=",
        env!("CARGO_MANIFEST_DIR"),
        "/../security/tests/stores/ca.pem"
    );

    #[test]
    fn the_option_comes_before_the_file_and_the_default() {
        let file = ["schema.registry.url=http://a:1,http://b/path/,"];
        for (urls, file, expected) in [
            ("", &[][..], "http://localhost:8081/ None"),
            ("", &file, "http://a:1/ None, http://b/path/ None"),
            ("http://c, http://d", &file, "http://c/ None, http://d/ None"),
        ] {
            assert_eq!(servers(urls, file).expect(urls), expected);
        }
    }

    #[test]
    fn confluents_credentials_come_before_the_kafka_account() {
        for (url, line, expected) in [
            ("http://u:p%40:@@a", "basic.auth.user.info=x:y", "u:p@:@"),
            ("http://a", "basic.auth.user.info=x:y", "x:y"),
            ("http://a", "schema.registry.basic.auth.user.info=x:y", "x:y"),
            ("http://a", "bearer.auth.token=t", "Bearer t"),
            ("http://a", "basic.auth.user.info=", "kafka:geheim"),
        ] {
            let mut lines = vec!["security.protocol=SASL_PLAINTEXT", line];
            lines.extend(ACCOUNT.split(' '));
            assert_eq!(servers(url, &lines), Ok(format!("http://a/ {expected}")));
        }
    }

    #[test]
    fn the_kafka_password_is_as_well_protected_as_on_its_way_to_a_broker() {
        for (protocol, expected) in [
            ("SASL_SSL", "http://a/ Withheld, https://a/ kafka:geheim"),
            ("SASL_PLAINTEXT", "http://a/ kafka:geheim, https://a/ kafka:geheim"),
            ("PLAINTEXT", "http://a/ None, https://a/ None"),
        ] {
            let protocol = format!("security.protocol={protocol}");
            let mut lines = vec![&*protocol, TRUST];
            lines.extend(ACCOUNT.split(' '));
            let servers = servers("http://a,https://a", &lines);
            assert_eq!(servers.expect(&protocol), expected);
        }
    }

    #[test]
    fn an_error_names_the_cause_and_no_password() {
        let store = "schema.registry.ssl.truststore.location=/nowhere";
        let both = ["basic.auth.user.info=u:geheim", "bearer.auth.token=geheim"];
        for (urls, lines, expected) in [
            ("u:geheim@a:8081", &[][..], "URL 1 "),
            ("http://a,http://u:geheim@a b", &[], "URL 2 "),
            ("http://u:geheim,x@a", &[], "URL 1 "),
            ("http://a:99999", &[], "port"),
            ("http://a?geheim", &[], "query string"),
            ("", &["basic.auth.user.info=geheim"], "USER:PASSWORD"),
            ("", &both, "exclude each other"),
            ("", &["bearer.auth.issuer.endpoint.url=x"], "not supported"),
            ("https://a", &[TRUST, store], "schema.registry.ssl.trust"),
        ] {
            let why = servers(urls, lines).expect_err(expected);
            assert!(why.contains(expected) && !why.contains("geheim"), "{why}");
        }
    }

    /// Each URL with its credentials. Those of Basic are decoded.
    fn servers(urls: &str, lines: &[&str]) -> Result<String, String> {
        let pairs = lines.iter().filter_map(|line| line.split_once('='));
        let properties: Vec<_> = pairs.map(|(k, v)| (k.to_owned(), v.to_owned())).collect();
        let registry =
            RegistryClient::new(urls, &properties, false).map_err(|err| err.to_string())?;
        let shown = registry.servers.iter().map(|server| {
            let credentials = match &server.credentials {
                HttpCredentials::Fixed(it) => match it.reveal().strip_prefix("Basic ") {
                    Some(pair) => String::from_utf8(STANDARD.decode(pair).unwrap()).unwrap(),
                    None => it.reveal().to_owned(),
                },
                other => format!("{other:?}"),
            };
            format!("{} {credentials}", server.url)
        });
        Ok(shown.collect::<Vec<_>>().join(", "))
    }
}
