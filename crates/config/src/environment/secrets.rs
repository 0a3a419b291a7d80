//! `KAFKA_SSL_..._FILENAME` and `KAFKA_SSL_..._CREDENTIALS`, as `apache/kafka` and `confluentinc/cp-kafka` have them: names of
//! files in `/etc/kafka/secrets`. The second kind holds a password.

use std::io;

use super::{Environment, Variables};

const DIRECTORY: &str = "/etc/kafka/secrets";

/// Variables with the name of a file, and the keys that its path or its text is for.
const FILES: [(&str, &str); 2] = [
    ("KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location"),
    ("KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"),
];
const PASSWORDS: [(&str, &str); 3] = [
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"),
    ("KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password"),
    ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "ssl.truststore.password"),
];

pub(super) fn read(
    all: &mut Environment,
    variables: &Variables<'_>,
    read_file: &dyn Fn(&str) -> io::Result<String>,
) {
    for (variable, _) in FILES.iter().chain(&PASSWORDS) {
        all.properties.remove(&super::dotted(&variable["KAFKA_".len()..]));
    }
    for (variable, key) in FILES {
        if let Some(name) = variables.get(variable) {
            all.derive(key, &format!("{DIRECTORY}/{name}"), variable);
        }
    }
    for (variable, key) in PASSWORDS {
        let Some(name) = variables.get(variable) else {
            continue;
        };
        match read_file(&format!("{DIRECTORY}/{name}")) {
            Ok(text) => all.derive(key, text.trim_end_matches(['\r', '\n']), variable),
            Err(err) => all
                .warnings
                .push(format!("{variable}: cannot read the password in {DIRECTORY}/{name}: {err}")),
        }
    }
}
