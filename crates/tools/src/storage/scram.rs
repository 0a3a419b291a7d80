//! `--add-scram`: a user with a password, before there is a cluster.

use std::collections::BTreeMap;

use controller::decisions::scram::credential_record;
use protocol::records::metadata::UserScramCredentialRecord;
use security::{
    sasl::{
        SaslMechanism, Secret,
        scram::{ITERATIONS, ScramCredential, new_salt},
    },
    token::from_text,
};

/// Reads `SCRAM-SHA-256=[name=alice,password=secret,iterations=4096]`. Quotes around a value are left out. The error gives the
/// reason, without the password.
pub(super) fn user(text: &str) -> Result<UserScramCredentialRecord, String> {
    let (mechanism, fields) = text
        .split_once('=')
        .ok_or("--add-scram needs the form SCRAM-SHA-256=[name=...,password=...]")?;
    let Some(SaslMechanism::Scram(hash)) = SaslMechanism::parse(mechanism) else {
        return Err(format!("The add-scram mechanism {mechanism} is not supported."));
    };
    let fields = fields.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    let fields = fields.ok_or("the fields of --add-scram stand between [ and ]")?;
    let mut values = BTreeMap::new();
    for field in fields.split(',') {
        let (name, value) = field.split_once('=').ok_or(
            "a field of --add-scram has no equals sign. Passwords here cannot have commas",
        )?;
        let quoted = value.strip_prefix('"').and_then(|it| it.strip_suffix('"'));
        values.insert(name.trim(), quoted.unwrap_or(value));
    }
    let iterations = match values.remove("iterations") {
        None => *ITERATIONS.start(),
        Some(text) => {
            text.parse().ok().filter(|iterations| ITERATIONS.contains(iterations)).ok_or_else(
                || {
                    let min = ITERATIONS.start();
                    let max = ITERATIONS.end();
                    format!("iterations of --add-scram are a number of {min} to {max}")
                },
            )?
        }
    };
    let name = values.remove("name").filter(|name| !name.is_empty());
    let name = name.ok_or("--add-scram needs a name")?;
    security::names::check_user(name)?;
    let password = values.remove("password").filter(|it| !it.is_empty());
    let mut bytes = |field| {
        let decoded = values
            .remove(field)
            .map(|text| from_text(text).ok_or(format!("{field} of --add-scram is not base64")));
        decoded.transpose()
    };
    let credential = match (password, bytes("saltedpassword")?, bytes("salt")?) {
        (Some(password), None, salt) => ScramCredential::new(
            hash,
            &Secret::new(password),
            salt.unwrap_or_else(new_salt),
            iterations,
        ),
        (None, Some(salted), Some(salt)) => {
            ScramCredential::of_salted_password(hash, &salted, salt, iterations)
        }
        _ => {
            return Err(
                "--add-scram needs a password, or a saltedpassword with its salt".to_owned()
            );
        }
    };
    // An unknown field is not named, because it may be a part of a password.
    if !values.is_empty() {
        return Err(
            "--add-scram has only the fields name, password, saltedpassword, salt and iterations"
                .to_owned(),
        );
    }
    Ok(credential_record(name, hash, credential))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The salt and the password are those of RFC 7677.
    #[test]
    fn a_password_may_be_salted_already() {
        let with = |field| {
            user(&format!("SCRAM-SHA-256=[name=user,salt=W22ZaJ0SNY7soEsUEjb6gQ==,{field}]"))
        };
        let salted = with("saltedpassword=xKSVEDI6tPlSysH6mUQZOeeOp01r6B3fcJbodRPcYV0=");
        assert_eq!(salted.expect("a user"), with("password=pencil").expect("a user"));
    }

    #[test]
    fn a_user_has_a_name_and_a_password() {
        let record =
            user("SCRAM-SHA-512=[name=alice,password=\"x=y\",iterations=5000]").expect("a user");
        assert_eq!((record.name.as_str(), record.mechanism, record.iterations), ("alice", 2, 5000));
        for (text, why) in [
            ("PLAIN=[name=a,password=geheim]", "not supported"),
            ("SCRAM-SHA-256=name=a,password=geheim", "between"),
            ("SCRAM-SHA-256=[name=a,password=ge,heim]", "commas"),
            ("SCRAM-SHA-256=[password=geheim]", "name"),
            ("SCRAM-SHA-256=[name=a]", "password"),
            ("SCRAM-SHA-256=[name=a,password=geheim,iterations=1]", "4096"),
            ("SCRAM-SHA-256=[name=a,password=geheim,geheim=y]", "only the fields"),
            ("SCRAM-SHA-256=[name=a,saltedpassword=geheim==]", "salt"),
        ] {
            let refused = user(text).expect_err(text);
            assert!(refused.contains(why) && !refused.contains("geheim"), "{refused}");
        }
    }
}
