//! Settings for obtaining the token with which a node or a tool authenticates (OAUTHBEARER). Both have the same keys.
//!
//! The address of an issuer is enough here. Kafka needs the name of its class too.

use std::sync::Arc;

use network::oauth::{source::IssuerSource, token::TokenProvider};
use security::{
    sasl::{
        SaslMechanism,
        client::SaslCredentials,
        jaas::JaasEntry,
        oauthbearer::issued::{SaslExtensions, TokenRequest, url_encoded},
    },
    tls::DefaultTrust,
};

use crate::{
    java_options::java_property,
    oauthbearer::{PACKAGE, trust, wants_signed},
    settings::{ALLOWED_URLS, Reader, is_listed},
};

const URL: &str = "sasl.oauthbearer.token.endpoint.url";
const HANDLER: &str = "sasl.login.callback.handler.class";
const RETRIEVER: &str = "sasl.oauthbearer.jwt.retriever.class";
const CLIENT_ID: &str = "sasl.oauthbearer.client.credentials.client.id";
const SECRET: &str = "sasl.oauthbearer.client.credentials.client.secret";
const URLENCODE: &str = "sasl.oauthbearer.header.urlencode";

/// Either key makes Kafka show the issuer an assertion in place of a secret.
const ASSERTIONS: [&str; 2] =
    ["sasl.oauthbearer.assertion.file", "sasl.oauthbearer.assertion.claim.iss"];

/// Java's classes that get tokens from an issuer. The second name is that of Kafka before 4.0.
const HANDLERS: [&str; 2] =
    ["OAuthBearerLoginCallbackHandler", "secured.OAuthBearerLoginCallbackHandler"];

const RETRIEVERS: [&str; 3] =
    ["DefaultJwtRetriever", "ClientCredentialsJwtRetriever", "FileJwtRetriever"];

const ONLY_GRANT: &str = "only the grant client_credentials with a client secret is supported";

/// The value of a key, unless it is blank.
type Values<'a> = dyn FnMut(&'static str) -> Option<String> + 'a;

/// This node's credentials for a listener of other nodes. An error follows the name of the JAAS key, and shows no value.
pub(super) fn of_node(
    read: &mut Reader<'_>,
    listener: &str,
    entry: &JaasEntry,
) -> Result<SaslCredentials, String> {
    // A listener for unsigned tokens would refuse those of an issuer.
    if wants_signed(read, listener) != Some(true)
        && let Some(unsecured) = SaslCredentials::of(entry, SaslMechanism::OAuthBearer)
    {
        return Ok(unsecured);
    }
    read.of_mechanism(listener, SaslMechanism::OAuthBearer.name(), |read| {
        let url = read.text(URL);
        if !url.is_empty() && !read.may_read_from(URL, &url) {
            return Err(not_allowed());
        }
        let default_trust = &read.settings().default_trust;
        issued(entry, default_trust, &mut |key| filled(read.written(key)?))
    })
    .map_err(without_token)
}

/// A tool's credentials, with errors as for a node.
pub fn of_tool<'a>(
    entry: &JaasEntry,
    written: impl Fn(&str) -> Option<&'a str>,
) -> Result<SaslCredentials, String> {
    let mut value = |key: &'static str| filled(written(key)?);
    if !value(HANDLER).is_some_and(|class| is_among(&class, &HANDLERS))
        && let Some(unsecured) = SaslCredentials::of(entry, SaslMechanism::OAuthBearer)
    {
        return Ok(unsecured);
    }
    match (java_property(ALLOWED_URLS), value(URL)) {
        (Some(allowed), Some(url)) if !is_listed(&url, &allowed) => Err(not_allowed()),
        _ => issued(entry, &DefaultTrust::read(java_property), &mut value),
    }
    .map_err(without_token)
}

fn issued(
    entry: &JaasEntry,
    default_trust: &DefaultTrust,
    value: &mut Values<'_>,
) -> Result<SaslCredentials, String> {
    let url = value(URL).ok_or_else(|| {
        format!("{URL} must name an issuer. Where tokens are not signed, unsecuredLoginStringClaim_sub is enough")
    })?;
    if value(HANDLER).is_some_and(|class| !is_among(&class, &HANDLERS)) {
        let known = HANDLERS[0];
        return Err(format!(
            "{HANDLER} names a Java class, which cannot be loaded. {PACKAGE}{known} is known"
        ));
    }
    if value(RETRIEVER).is_some_and(|class| !is_among(&class, &RETRIEVERS)) {
        return Err(format!("{RETRIEVER} selects another grant, and {ONLY_GRANT}"));
    }
    let source = IssuerSource::parse(&url, trust(entry, default_trust)?);
    let source = source.map_err(|why| format!("{URL} cannot be used: {why}"))?;
    let (user, grant) = match source {
        IssuerSource::File(_) => (format!("of {source}"), None),
        IssuerSource::Web(_) => grant(entry, value).map(|(id, grant)| (id, Some(grant)))?,
    };
    let tokens = Arc::new(TokenProvider::new(source, grant, SaslExtensions::of(entry)?));
    Ok(SaslCredentials::Issued { user, tokens })
}

/// The client's id, and its request. A key goes before the option of the login module, as in Kafka.
fn grant(entry: &JaasEntry, value: &mut Values<'_>) -> Result<(String, TokenRequest), String> {
    if let Some(key) = ASSERTIONS.into_iter().find(|key| value(key).is_some()) {
        return Err(format!("{key} requires an assertion, and {ONLY_GRANT}"));
    }
    let encoded = match value(URLENCODE).map(|it| it.to_lowercase()).as_deref() {
        Some("true") => url_encoded,
        Some("false") | None => str::to_owned,
        Some(_) => return Err(format!("{URLENCODE} must be true or false")),
    };
    let mut either = |key, option: &str| {
        let found = value(key).or_else(|| filled(entry.option(option)?.reveal()));
        found.ok_or_else(|| format!("the option {option} or the key {key} must be set"))
    };
    let id = either(CLIENT_ID, "clientId")?;
    let secret = either(SECRET, "clientSecret")?;
    let scope = either("sasl.oauthbearer.scope", "scope").ok();
    let grant = TokenRequest::new(&encoded(&id), &encoded(&secret), scope.as_deref());
    Ok((id, grant))
}

fn filled(text: &str) -> Option<String> {
    Some(text.trim().to_owned()).filter(|text| !text.is_empty())
}

fn is_among(class: &str, known: &[&str]) -> bool {
    class.strip_prefix(PACKAGE).is_some_and(|name| known.contains(&name))
}

fn not_allowed() -> String {
    format!("{URL} is not among the addresses that -D{ALLOWED_URLS} in KAFKA_OPTS allows")
}

fn without_token(why: String) -> String {
    format!("gives no token to log in with: {why}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;

    const GOOD: &str = "clientId=node clientSecret=geheim";
    const ISSUER: &str = "http://127.0.0.1:26000/token?key=geheim";
    const IN_CLUSTER: (&str, &str) =
        ("controller.quorum.voters", "1@127.0.0.1:26002,2@127.0.0.1:26003");

    #[test]
    fn settings_that_give_no_token_stop_only_a_node_that_needs_one() {
        let other_grant = format!("{PACKAGE}JwtBearerJwtRetriever");
        for (options, setting, why) in [
            (GOOD, (URL, ""), "must name an issuer"),
            (GOOD, (URL, "http://a:geheim@127.0.0.1/"), "a user's name"),
            (GOOD, (URL, "file:/unlisted"), "KAFKA_OPTS"),
            (GOOD, (HANDLER, "com.acme.Handler"), "Java class"),
            (GOOD, (RETRIEVER, &other_grant), ONLY_GRANT),
            (GOOD, (ASSERTIONS[0], "/assertion"), ONLY_GRANT),
            (GOOD, (URLENCODE, "yes"), "true or false"),
            ("", (SECRET, "geheim"), "clientId"),
            ("", (CLIENT_ID, "node"), "clientSecret"),
        ] {
            let refused = check(options, &[IN_CLUSTER, setting]).expect_err(why);
            assert!(refused.contains(why) && !refused.contains("geheim"), "{refused}");
            assert_eq!(check(options, &[setting]), Ok(None));
        }
    }

    #[test]
    fn a_node_makes_its_own_token_only_where_its_listener_wants_no_signature() {
        let both = format!("{GOOD} unsecuredLoginStringClaim_sub=alice");
        let signed = ("sasl.oauthbearer.jwks.endpoint.url", ISSUER);
        assert_eq!(check(&both, &[IN_CLUSTER]), Ok(Some("alice".to_owned())));
        assert_eq!(check(&both, &[IN_CLUSTER, signed]), Ok(Some("node".to_owned())));
    }

    /// The user as which a node authenticates at other brokers, or the error.
    fn check(options: &str, settings: &[(&str, &str)]) -> Result<Option<String>, String> {
        let module = format!(
            "{PACKAGE}OAuthBearerLoginModule required unsecuredValidatorPrincipalClaimName=sub {options};"
        );
        let own = [
            ("node.id", "1"),
            ("process.roles", "broker,controller"),
            ("listeners", "IN://127.0.0.1:26001,C://127.0.0.1:26002"),
            ("listener.security.protocol.map", "IN:SASL_PLAINTEXT,C:PLAINTEXT"),
            ("controller.listener.names", "C"),
            ("inter.broker.listener.name", "IN"),
            ("sasl.enabled.mechanisms", "OAUTHBEARER"),
            ("sasl.mechanism.inter.broker.protocol", "OAUTHBEARER"),
            ("listener.name.in.oauthbearer.sasl.jaas.config", &module),
            ("sasl.oauthbearer.expected.audience", "kafka"),
            ("sasl.oauthbearer.expected.issuer", "issuer"),
            (URL, ISSUER),
        ];
        let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
        let all: Vec<_> = own.iter().chain(settings).map(owned).collect();
        let allowed = format!("-D{ALLOWED_URLS}={ISSUER},http://a:geheim@127.0.0.1/");
        let config = Config::of(
            crate::settings::Build::THIS,
            Vec::new(),
            &[owned(&("KAFKA_OPTS", &allowed))],
            &all,
        );
        let config = config.map_err(|err| err.to_string())?;
        let is_told = config.warnings().iter().any(|it| it.contains("no credentials"));
        let credentials = config.inter_broker_credentials;
        assert_eq!(is_told, credentials.is_none());
        assert!(!format!("{credentials:?}").contains("geheim"));
        Ok(credentials.map(|credentials| credentials.user().to_owned()))
    }
}
