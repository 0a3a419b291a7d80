//! The file of `--mirror-config`. A broker opens no file that a request names, so the stores are read here and sent as PEM.

use std::{collections::BTreeMap, path::Path};

use client::mirrors::{GROUPS_EXCLUDE, GROUPS_INCLUDE, source_settings};
use security::tls;

use super::alternatives;
use crate::{ToolError, ToolResult};

/// The settings that say where the stores are and how to open them.
const STORE_PREFIXES: [&str; 3] = ["ssl.keystore.", "ssl.truststore.", "ssl.key.password"];

/// Returns the settings of the connection to the source, in the form that a broker accepts.
pub(super) fn read(file: &Path) -> ToolResult<BTreeMap<String, String>> {
    let mut connection = BTreeMap::from_iter(client::resolved_properties(file)?);
    // The patterns of groups are normalized: a list or a trailing space would match no group, which only a failover would show.
    for key in [GROUPS_INCLUDE, GROUPS_EXCLUDE] {
        if let Some(pattern) = connection.get_mut(key) {
            *pattern = alternatives(pattern);
        }
    }
    let is_of_store = |key: &str| STORE_PREFIXES.iter().any(|it| key.starts_with(it));
    let stores = tls::TlsSettings::read(|key| {
        let value = is_of_store(key).then(|| connection.remove(key))??;
        Some(value.trim().to_owned()).filter(|it| !it.is_empty())
    });
    let stores = stores.and_then(|it| it.stores_as_pem()).map_err(ToolError::refused)?;
    connection.extend(stores.into_iter().map(|(key, pem)| (key.to_owned(), pem)));
    source_settings(&connection)
        .map_err(|err| ToolError::refused(format!("{}: {err}", file.display())))?;
    Ok(connection)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_text(text: &str) -> ToolResult<BTreeMap<String, String>> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, format!("bootstrap.servers=source:9093\n{text}")).unwrap();
        read(file.path())
    }

    #[test]
    fn the_paths_and_passwords_of_stores_are_not_sent() {
        let stores = concat!(env!("CARGO_MANIFEST_DIR"), "/../security/tests/stores");
        let connection = read_text(&format!(
            "security.protocol=SSL
             ssl.keystore.location={stores}/keytool-keypass.jks
             ssl.keystore.password=changeit
             ssl.key.password=keypass
             ssl.truststore.location={stores}/trust.p12
             ssl.truststore.type=PKCS12
             ssl.truststore.password=changeit
             ssl.endpoint.identification.algorithm="
        ));
        let keys = Vec::from_iter(connection.unwrap().into_keys()).join(" ");
        assert_eq!(
            keys,
            "bootstrap.servers security.protocol ssl.endpoint.identification.algorithm \
             ssl.keystore.certificate.chain ssl.keystore.key ssl.truststore.certificates"
        );
    }

    #[test]
    fn groups_may_be_listed_with_commas() {
        assert_eq!(read_text("groups.include=a, b ").unwrap()[GROUPS_INCLUDE], "a|b");
    }

    #[test]
    fn a_misspelt_setting_of_a_store_is_refused() {
        let refused = read_text("ssl.truststore.locaton=ca.pem").unwrap_err();
        assert!(
            format!("{refused:?}").contains("no setting ssl.truststore.locaton"),
            "{refused:?}"
        );
    }
}
