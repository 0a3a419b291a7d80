//! Settings for validating clients' tokens (OAUTHBEARER).
//!
//! Tokens are unsigned only if the class for them or one of their options is named. The address of an issuer's keys is enough to require
//! signatures. In both respects Kafka is laxer: it accepts a token that any client can make, unless a class says otherwise.

use std::sync::Arc;

use network::oauth::{
    jwks::{Issuer, RefreshSchedule},
    source::IssuerSource,
};
use security::{
    sasl::{
        SaslMechanism,
        jaas::JaasEntry,
        oauthbearer::{SignedValidator, UnsecuredValidator},
    },
    tls,
};

use crate::{Config, settings::Reader, users::Users};

const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";

const HANDLER: &str = "sasl.server.callback.handler.class";

/// Where Kafka has its classes for tokens.
pub(super) const PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer.";

/// Java's classes that check signed tokens. The second name is that of Kafka before 4.0.
const SIGNED: [&str; 2] =
    ["OAuthBearerValidatorCallbackHandler", "secured.OAuthBearerValidatorCallbackHandler"];

const UNSECURED: &str = "internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler";

const VALIDATORS: [&str; 2] = ["DefaultJwtValidator", "BrokerJwtValidator"];

impl Config {
    /// Returns the issuers whose tokens authenticate clients.
    pub fn issuers(&self) -> impl Iterator<Item = Arc<Issuer>> {
        let offers = self.sasl.values().flat_map(|sasl| sasl.mechanisms.values());
        offers.filter_map(|offer| match &offer.users {
            Users::Signed(issuer) => Some(Arc::clone(issuer)),
            _ => None,
        })
    }
}

pub(super) fn warnings(config: &Config) -> impl Iterator<Item = String> {
    config.sasl.iter().filter_map(|(listener, sasl)| {
        let offer = sasl.mechanisms.get(&SaslMechanism::OAuthBearer)?;
        matches!(offer.users, Users::Unsecured(_)).then(|| format!(
            "the listener {listener} accepts unsigned tokens, so any client can authenticate as any user: outside of tests, \
             set sasl.oauthbearer.jwks.endpoint.url"
        ))
    })
}

/// Must tokens be signed at this listener? `None` if an unknown class is named.
pub(super) fn wants_signed(read: &mut Reader<'_>, listener: &str) -> Option<bool> {
    read.of_mechanism(listener, SaslMechanism::OAuthBearer.name(), |read| {
        let has_url = read.optional_text(URL).is_some();
        let Some(class) = read.own_text(HANDLER) else {
            return Some(has_url);
        };
        match class.strip_prefix(PACKAGE)? {
            UNSECURED => Some(false),
            class => SIGNED.contains(&class).then_some(true),
        }
    })
}

/// Reads for the mechanism of one listener. `None`: something is wrong, and noted.
pub(super) fn users(read: &mut Reader<'_>, listener: &str, entry: &JaasEntry) -> Option<Users> {
    const MECHANISM: SaslMechanism = SaslMechanism::OAuthBearer;
    let Some(is_signed) = wants_signed(read, listener) else {
        let why = format!(
            "is not all: {HANDLER} names a Java class, which cannot be loaded. {PACKAGE}{} is known",
            SIGNED[0]
        );
        read.refuse_jaas(listener, MECHANISM, &why);
        return None;
    };
    if is_signed {
        let issuer = read.of_mechanism(listener, MECHANISM.name(), |read| issuer(read, entry));
        return Some(Users::Signed(Arc::new(issuer?)));
    }
    let names_class =
        read.of_mechanism(listener, MECHANISM.name(), |read| read.own_text(HANDLER).is_some());
    if !names_class && !entry.options().any(|(name, _)| name.starts_with("unsecured")) {
        let why = format!(
            "would let any client authenticate as any user. Set {URL}. For unsigned tokens in a test, add the option \
             unsecuredValidatorPrincipalClaimName=sub"
        );
        read.refuse_jaas(listener, MECHANISM, &why);
        return None;
    }
    match UnsecuredValidator::of(Some(entry)) {
        Ok(unsecured) => Some(Users::Unsecured(unsecured)),
        Err(why) => {
            read.refuse_jaas(listener, MECHANISM, &format!("cannot be used: {why}"));
            None
        }
    }
}

fn issuer(read: &mut Reader<'_>, entry: &JaasEntry) -> Option<Issuer> {
    const VALIDATOR: &str = "sasl.oauthbearer.jwt.validator.class";
    const REFRESH: &str = "sasl.oauthbearer.jwks.endpoint.refresh.ms";
    let validator = read.text(VALIDATOR);
    let validator = validator.trim_prefix(PACKAGE);
    if !VALIDATORS.contains(&validator) {
        read.refuse(
            VALIDATOR,
            "Java classes cannot be loaded, so tokens could be accepted that it would refuse",
        );
    }
    let audience = read.list("sasl.oauthbearer.expected.audience");
    let issuer = read.optional_text("sasl.oauthbearer.expected.issuer");
    let issuer = issuer.filter(|issuer| !issuer.is_empty());
    if audience.is_empty() && !read.boolean("sasl.oauthbearer.allow.unverified.audience") {
        read.refuse(
            "sasl.oauthbearer.expected.audience",
            "tokens for others would be accepted. Name the audience, or set sasl.oauthbearer.allow.unverified.audience=true",
        );
    }
    if issuer.is_none() && !read.boolean("sasl.oauthbearer.allow.unverified.issuer") {
        read.refuse(
            "sasl.oauthbearer.expected.issuer",
            "tokens of others would be accepted. Name the issuer, or set sasl.oauthbearer.allow.unverified.issuer=true",
        );
    }
    let times = RefreshSchedule {
        refresh: read.duration(REFRESH),
        retry: (
            read.duration("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms"),
            read.duration("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms"),
        ),
    };
    if times.refresh.is_zero() {
        read.refuse(REFRESH, "Value must be at least 1");
    }
    let rules = SignedValidator {
        audience: Some(audience).filter(|audience| !audience.is_empty()),
        issuer,
        user_claim: read.text("sasl.oauthbearer.sub.claim.name"),
        scope_claim: read.text("sasl.oauthbearer.scope.claim.name"),
        skew_ms: i64::from(read.int("sasl.oauthbearer.clock.skew.seconds")) * 1000,
    };
    let url = read.text(URL);
    match source(read, url.trim(), entry) {
        Ok(source) => Some(Issuer::new(rules, source, times)),
        Err(_) if url.contains('@') => {
            read.refuse_secret(URL, "cannot be used: it must not have a user or a password");
            None
        }
        Err(why) => {
            read.refuse(URL, &why);
            None
        }
    }
}

fn source(read: &Reader<'_>, url: &str, entry: &JaasEntry) -> Result<IssuerSource, String> {
    if url.is_empty() {
        return Err("it is to say where the keys are by which signed tokens are checked".to_owned());
    }
    if !read.may_read_from(URL, url) {
        return Err(format!(
            "it is not among those that -D{} in KAFKA_OPTS allows",
            crate::settings::ALLOWED_URLS
        ));
    }
    IssuerSource::parse(url, trust(entry, &read.settings().default_trust)?)
}

/// Returns the TLS settings for an issuer. As in Kafka, they are the `ssl.*` of the login module, and not those of the listener.
pub(super) fn trust(
    entry: &JaasEntry,
    default: &tls::DefaultTrust,
) -> Result<tls::TlsSettings, String> {
    let own = tls::TlsSettings::read(|key| Some(entry.option(key)?.reveal().to_owned()));
    Ok(own.map_err(|err| err.to_string())?.or_trusting(default))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Error;

    const OWN: &str = "listener.name.sasl_plaintext.oauthbearer.";
    const CLASS: &str =
        "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler";

    #[test]
    fn kafkas_own_settings_require_signed_tokens() {
        let handler = format!("{OWN}{HANDLER}");
        let old = CLASS.replace("oauthbearer.", "oauthbearer.secured.");
        for class in [CLASS, &old] {
            assert_eq!(check(&[(URL, "file:/keys"), (&handler, class)]), Ok(1));
        }
        assert_eq!(check(&[(URL, "file:/keys")]), Ok(1));
        assert!(check(&[]).is_err_and(|it| it.contains("any client authenticate as any user")));
        assert_eq!(check(&[(&handler, &format!("{PACKAGE}{UNSECURED}"))]), Ok(0));
    }

    #[test]
    fn settings_that_would_admit_other_clients_are_refused() {
        let handler = format!("{OWN}{HANDLER}");
        let own_url = format!("{OWN}{URL}");
        let url = (URL, "http://127.0.0.1/keys");
        let cases: [(&[(&str, &str)], &str); 7] = [
            (&[(&*handler, CLASS)], "where the keys are"),
            (&[(&*handler, "com.acme.Handler")], "Java class"),
            (&[url, (&*own_url, "ftp://x/y")], "does not begin with"),
            (&[url, ("sasl.oauthbearer.expected.audience", "")], "allow.unverified.audience"),
            (&[url, ("sasl.oauthbearer.expected.issuer", "")], "allow.unverified.issuer"),
            (
                &[url, ("sasl.oauthbearer.jwt.validator.class", "com.acme.Validator")],
                "Java classes",
            ),
            (&[url, ("sasl.oauthbearer.jwks.endpoint.refresh.ms", "0")], "at least 1"),
        ];
        for (settings, why) in cases {
            let refused = check(settings).expect_err(why);
            assert!(refused.contains(why), "{refused}");
        }
        let unverified = [
            url,
            ("sasl.oauthbearer.expected.audience", ""),
            ("sasl.oauthbearer.expected.issuer", ""),
            ("sasl.oauthbearer.allow.unverified.audience", "true"),
            ("sasl.oauthbearer.allow.unverified.issuer", "true"),
        ];
        assert_eq!(check(&unverified), Ok(1));
    }

    #[test]
    fn a_list_for_java_limits_the_addresses() {
        let options =
            format!("-D{}=http://a/keys,http://b/keys", super::super::settings::ALLOWED_URLS);
        let environment = [("KAFKA_OPTS".to_owned(), options)];
        assert_eq!(check_with(&environment, &[(URL, "http://b/keys")]), Ok(1));
        let refused =
            check_with(&environment, &[(URL, "http://c/keys")]).expect_err("it is not on the list");
        assert!(refused.contains("KAFKA_OPTS"), "{refused}");
    }

    /// Loads an OAUTHBEARER listener with these settings. Returns the number of issuers, or the error.
    fn check(settings: &[(&str, &str)]) -> Result<usize, String> {
        check_with(&[], settings)
    }

    fn check_with(
        environment: &[(String, String)],
        settings: &[(&str, &str)],
    ) -> Result<usize, String> {
        let module = format!("{OWN}sasl.jaas.config");
        let own = [
            ("listeners", "SASL_PLAINTEXT://:9092"),
            ("sasl.enabled.mechanisms", "OAUTHBEARER"),
            (
                &*module,
                "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;",
            ),
            ("sasl.oauthbearer.expected.audience", "kafka"),
            ("sasl.oauthbearer.expected.issuer", "https://issuer"),
        ];
        let all = own.iter().chain(settings);
        let all: Vec<_> =
            all.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        match Config::of(crate::settings::Build::THIS, Vec::new(), environment, &all) {
            Ok(config) => Ok(config.issuers().count()),
            Err(Error::Invalid(problems)) => {
                Err(problems.into_iter().map(|it| it.reason).collect())
            }
            Err(other) => panic!("{other}"),
        }
    }
}
