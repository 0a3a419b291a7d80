//! Settings on which the security of a node depends: none is misread, and no secret is shown.

use super::{PLAIN, load, with_sasl};
use crate::Users;

const PROVIDERS: &str = "config.providers=file,dir,env,vault
config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.env.param.allowlist.pattern=OF_.*
config.providers.vault.class=com.acme.Vault";

fn with_password(password: &str, more: &str) -> Result<crate::Config, String> {
    let jaas = "listener.name.sasl_plaintext.plain.sasl.jaas.config";
    let jaas = format!("{jaas}={PLAIN} user_a=\"{password}\";");
    with_sasl(&[PROVIDERS, &jaas, more], &["OF_A=third", "NOT_OF_A=x"])
}

#[test]
fn providers_give_passwords_from_files_and_variables() {
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::write(dir.path().join("all"), "a=first").expect("written");
    std::fs::write(dir.path().join("a"), "second").expect("written");
    let dir = dir.path().display();
    for (written, meant) in [
        (&*format!("${{file:{dir}/all:a}}"), "first"),
        (&format!("${{dir:{dir}:a}}"), "second"),
        ("<${env:OF_A}${env:OF_A}>", "<thirdthird>"),
        ("${no:provider}", "${no:provider}"),
    ] {
        let allowed = format!("config.providers.file.param.allowed.paths=/none,{dir}");
        let config = with_password(written, &allowed).expect(written);
        assert!(accepts(&config, "a", meant), "{written}");
        assert_eq!(config.warnings(), [""; 0]);
    }
}

#[test]
fn a_reference_without_a_value_is_never_a_password() {
    for (written, why) in [
        ("${file:/none/file:a}", "No such file"),
        ("${file:/dev/null:a}", "has no such key"),
        ("${dir:/dev:null}", "allowed.paths"),
        ("${dir:/proc/../dev:null}", "allowed.paths"),
        ("${env:OF_B}", "is not set"),
        ("${env:NOT_OF_A}", "allowlist.pattern"),
        ("${vault:kafka:a}", "com.acme.Vault"),
    ] {
        let allowed = "config.providers.dir.param.allowed.paths=/proc";
        let refused = with_password(written, allowed).expect_err(written);
        assert!(refused.contains(written) && refused.contains(why), "{refused}");
    }
    let key = "listener.name.new.plain.sasl.jaas.config";
    let changes = [(key.to_owned(), "${env:OF_A}".to_owned())].into();
    let config = with_password("b", "").expect("a configuration");
    let refused = format!("{:?}", config.check_broker(&changes, &[].into()));
    assert!(refused.contains("only when the node starts"), "{refused}");
}

#[test]
fn the_lines_of_a_pasted_key_are_not_shown_as_unknown_keys() {
    let pem = "-----BEGIN PRIVATE KEY-----\nMIGHAgEAMBMG\n-----END PRIVATE KEY-----";
    for before in ["", "\n"] {
        let refused = load(&format!("ssl.keystore.key={before}{pem}"), &[], &[]);
        let refused = refused.expect_err("the key has no end").to_string();
        assert!(refused.contains("backslash") && !refused.contains("MIGH"), "{refused}");
    }
}

#[test]
fn a_password_inside_of_another_value_is_not_shown() {
    let of_tokens = "sasl.enabled.mechanisms=OAUTHBEARER
        listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=\
        org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required unsecuredValidatorPrincipalClaimName=sub;
        listener.name.sasl_plaintext.oauthbearer.sasl.server.callback.handler.class=\
        org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler\x20
        sasl.oauthbearer.jwks.endpoint.url=http://user:geheim@127.0.0.1/keys";
    for (lines, key) in [
        ("num.partitions=3 \\\nssl.key.password=geheim", "num.partitions"),
        (
            "sasl.enabled.mechanisms=PLAIN\\\nsasl.jaas.config=user_a=geheim",
            "sasl.enabled.mechanisms",
        ),
        (of_tokens, "jwks.endpoint.url"),
    ] {
        let refused = with_sasl(&[lines], &[]).expect_err(key);
        assert!(refused.contains(key) && !refused.contains("geheim"), "{refused}");
    }
}

#[test]
fn a_jaas_file_is_read_as_java_reads_it() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let modules = format!(
        "KafkaServer {{ {PLAIN} user_a=\"<${{pw}}>\"; {PLAIN} user_a=late user_b=second; }};"
    );
    std::fs::write(&file, [b"// f\xfcr alle\n", modules.as_bytes()].concat()).expect("written");
    let named = format!("KAFKA_OPTS=-Djava.security.auth.login.config={}", file.path().display());

    let config = with_sasl(&[], &[&format!("{named} -Dpw=first")]).expect("a configuration");
    let attempts = [("a", "<first>"), ("b", "second"), ("a", "late"), ("a", "<${pw}>")];
    let accepted = attempts.map(|(user, password)| accepts(&config, user, password));
    assert_eq!(accepted, [true, true, false, false]);

    let refused = with_sasl(&[], &[&named]).expect_err("pw is not set");
    assert!(refused.contains("user_a refers to a property"), "{refused}");
}

fn accepts(config: &crate::Config, user: &str, password: &str) -> bool {
    let offer = config.sasl["SASL_PLAINTEXT"].mechanisms.values().next();
    let Some(Users::Listed(accounts)) = offer.map(|it| &it.users) else {
        panic!("PLAIN is offered");
    };
    accounts.check(format!("\0{user}\0{password}").as_bytes()).is_ok()
}

#[test]
fn blanks_and_kafkas_own_classes_change_nothing() {
    let lines = "listener.security.protocol.map=SASL_PLAINTEXT: SASL_PLAINTEXT,
        authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\x20
        listener.name.sasl_plaintext.plain.sasl.server.callback.handler.class=\
        org.apache.kafka.common.security.plain.internals.PlainServerCallbackHandler\x20";
    let config = with_password("b", lines).expect("a configuration");
    assert_eq!(config.warnings(), [""; 0]);
}

#[test]
fn a_class_for_the_principals_of_one_listener_is_refused() {
    let line = "listener.name.plaintext.principal.builder.class=com.acme.Names";
    let refused = load(line, &[], &[]).expect_err("a Java class").to_string();
    assert!(refused.contains("users would have other names"), "{refused}");
}

#[test]
fn a_valid_but_probably_unintended_setting_is_a_warning() {
    let lines = [
        "authorizer.class.name=kafka.security.authorizer.AclAuthorizer",
        "super.users=user:admin;User:a, User:b",
        "listeners=SASL_PLAINTEXT://:9092,SSL://:9093,SASL_SSL://:9094",
        "listener.name.sasl_ssl.sasl.enabled.mechanisms=SCRAM-SHA-256",
        "ssl.client.auth=required",
        "sasl.enabled.mechanisms=OAUTHBEARER",
        "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=\
         org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required unsecuredValidatorPrincipalClaimName=sub;",
    ];
    let config = with_sasl(&lines, &[]).expect("a configuration");
    let warnings = config.warnings().join("\n");
    for told in [
        "has no more",
        "write User:admin",
        "semicolons",
        "listener.name.sasl_ssl.ssl.client.auth",
        "any client can authenticate as any user",
    ] {
        assert!(warnings.contains(told), "{warnings}");
    }
}
