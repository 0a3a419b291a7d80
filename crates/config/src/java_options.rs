//! The Java system properties in `KAFKA_OPTS` that matter here: `-DNAME=VALUE`.
//!
//! Files for Kafka's images name the JAAS file there, the default trust store, and the addresses from which keys of tokens may be read.

use std::{collections::BTreeMap, env};

/// Where images take such options from. The later ones win.
const VARIABLES: [&str; 2] = ["KAFKA_JMX_OPTS", "KAFKA_OPTS"];

pub(super) fn read(environment: &[(String, String)]) -> BTreeMap<String, String> {
    let mut properties = BTreeMap::new();
    for variable in VARIABLES {
        let set = environment.iter().filter(|(name, _)| name == variable);
        properties.extend(set.flat_map(|(_, value)| parse(value)));
    }
    properties
}

/// The options that turn on Java's revocation checks, each as `NAME in VARIABLE`.
pub(super) fn revocation(environment: &[(String, String)]) -> Vec<String> {
    /// Apache Kafka's start script or the JVM itself reads these too.
    const OTHER_VARIABLES: [&str; 7] = [
        "EXTRA_ARGS",
        "JAVA_TOOL_OPTIONS",
        "JDK_JAVA_OPTIONS",
        "KAFKA_HEAP_OPTS",
        "KAFKA_JVM_PERFORMANCE_OPTS",
        "KAFKA_LOG4J_OPTS",
        "_JAVA_OPTIONS",
    ];
    let mut found = Vec::new();
    for (variable, options) in environment {
        if !VARIABLES.iter().chain(&OTHER_VARIABLES).any(|it| it == variable) {
            continue;
        }
        for (name, value) in parse(options) {
            let is_on = match name.as_str() {
                "com.sun.net.ssl.checkRevocation"
                | "com.sun.security.enableCRLDP"
                | "com.sun.security.onlyCheckRevocationOfEECert"
                | "jdk.tls.server.enableStatusRequestExtension"
                | "ocsp.enable" => value.eq_ignore_ascii_case("true"),
                name => name.starts_with("ocsp.responder") && !value.is_empty(),
            };
            found.extend(is_on.then(|| format!("{name} in {variable}")));
        }
    }
    found
}

/// A system property from this process's environment.
pub fn java_property(name: &str) -> Option<String> {
    let variables = VARIABLES.map(|name| (name.to_owned(), env::var(name).unwrap_or_default()));
    read(&variables).remove(name)
}

/// Words as a shell makes them. Quotes around the whole value, as YAML lists leave them, are harmless too.
fn parse(options: &str) -> Vec<(String, String)> {
    let mut words = vec![String::new()];
    let mut quote = None;
    for c in options.chars() {
        match quote {
            Some(open) if open == c => quote = None,
            None if c == '"' || c == '\'' => quote = Some(c),
            None if c.is_whitespace() => words.push(String::new()),
            _ => {
                if let Some(word) = words.last_mut() {
                    word.push(c);
                }
            }
        }
    }
    // Several options within quotes.
    let words = words.iter().flat_map(|word| {
        if word.contains(" -D") {
            word.split_whitespace().collect::<Vec<_>>()
        } else {
            vec![word.as_str()]
        }
    });
    let properties = words.filter_map(|word| word.strip_prefix("-D")?.split_once('='));
    properties.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_are_found_among_other_options() {
        for options in [
            "-Xmx1g -Da=1 -Db=/x/y.conf -Dc",
            "\"-Da=1 -Db=/x/y.conf\"",
            "-Da='1' \"-Db=/x/y.conf\"",
        ] {
            let found = parse(options);
            let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
            assert_eq!(found, [pair("a", "1"), pair("b", "/x/y.conf")], "{options}");
        }
        assert_eq!(parse("\"-Da=with blank\"")[0].1, "with blank");
    }
}
