//! The file of `--mirror-config`.
//!
//! It may be any client's file, so the settings that a mirror does not use are left out. A broker opens no file that a request names, so
//! the stores are read here and sent as PEM.

use std::{collections::BTreeMap, path::Path};

use client::mirrors::{GROUPS_EXCLUDE, GROUPS_INCLUDE, SOURCE_KEYS, source_settings};
use security::tls;

use super::alternatives;
use crate::{ToolError, ToolResult};

/// The settings that say where the stores are and how to open them.
const STORE_PREFIXES: [&str; 3] = ["ssl.keystore.", "ssl.truststore.", "ssl.key.password"];

/// This setting is refused and not left out, because the mirror would then trust certificates that the file revokes.
const REVOCATION_LISTS: &str = "sordini.ssl.crl.location";

pub(super) struct MirrorConfigFile {
    /// The settings of the connection to the source, in the form that a broker accepts.
    pub(super) connection: BTreeMap<String, String>,
    /// The keys of the file that have no effect on a mirror, sorted. A misspelt key is among them, so the operator must see them.
    pub(super) ignored_keys: Vec<String>,
}

impl MirrorConfigFile {
    pub(super) fn read(file: &Path) -> ToolResult<Self> {
        let refused = |why: String| ToolError::refused(format!("{}: {why}", file.display()));
        let mut connection = BTreeMap::from_iter(client::resolved_properties(file)?);
        // The patterns of groups are normalized: a list or a trailing space would match no group, which only a failover would show.
        for key in [GROUPS_INCLUDE, GROUPS_EXCLUDE] {
            if let Some(pattern) = connection.get_mut(key) {
                *pattern = alternatives(pattern);
            }
        }
        let protocol = connection.get("security.protocol");
        let uses_tls = protocol.is_some_and(|it| it.trim().to_ascii_uppercase().ends_with("SSL"));
        if uses_tls {
            if connection.get(REVOCATION_LISTS).is_some_and(|it| !it.trim().is_empty()) {
                let why =
                    format!("a mirror cannot check revocation lists. Remove {REVOCATION_LISTS}");
                return Err(refused(why));
            }
            embed_stores(&mut connection)?;
        }
        let is_used =
            |key: &str| SOURCE_KEYS.contains(&key) && (uses_tls || !key.starts_with("ssl."));
        let ignored = connection.extract_if(.., |key, _| !is_used(key)).map(|(key, _)| key);
        // The config providers have already had their effect.
        let ignored_keys = ignored.filter(|it| !it.starts_with("config.providers")).collect();
        source_settings(&connection).map_err(|err| refused(err.to_string()))?;
        Ok(Self { connection, ignored_keys })
    }
}

/// Replaces the locations and the passwords of the stores by their contents.
fn embed_stores(connection: &mut BTreeMap<String, String>) -> ToolResult {
    let is_of_store = |key: &str| STORE_PREFIXES.iter().any(|it| key.starts_with(it));
    let stores = tls::TlsSettings::read(|key| {
        let value = is_of_store(key).then(|| connection.remove(key))??;
        Some(value.trim().to_owned()).filter(|it| !it.is_empty())
    });
    let stores = stores.and_then(|it| it.stores_as_pem()).map_err(ToolError::refused)?;
    connection.extend(stores.into_iter().map(|(key, pem)| (key.to_owned(), pem)));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_text(text: &str) -> ToolResult<MirrorConfigFile> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, format!("bootstrap.servers=source:9093\n{text}")).unwrap();
        MirrorConfigFile::read(file.path())
    }

    #[test]
    fn the_paths_and_passwords_of_stores_are_not_sent() {
        let stores = concat!(env!("CARGO_MANIFEST_DIR"), "/../security/tests/stores");
        let file = read_text(&format!(
            "security.protocol=SSL
             ssl.keystore.location={stores}/keytool-keypass.jks
             ssl.keystore.password=changeit
             ssl.key.password=keypass
             ssl.truststore.location={stores}/trust.p12
             ssl.truststore.type=PKCS12
             ssl.truststore.password=changeit
             ssl.endpoint.identification.algorithm="
        ));
        let keys = Vec::from_iter(file.unwrap().connection.into_keys()).join(" ");
        assert_eq!(
            keys,
            "bootstrap.servers security.protocol ssl.endpoint.identification.algorithm \
             ssl.keystore.certificate.chain ssl.keystore.key ssl.truststore.certificates"
        );
    }

    #[test]
    fn groups_may_be_listed_with_commas() {
        assert_eq!(read_text("groups.include=a, b ").unwrap().connection[GROUPS_INCLUDE], "a|b");
    }

    #[test]
    fn settings_that_a_mirror_does_not_use_are_named_and_not_sent() {
        let file =
            read_text("acks=all\nssl.truststore.location=/nowhere\ngroups.inclde=a").unwrap();
        assert_eq!(file.ignored_keys, ["acks", "groups.inclde", "ssl.truststore.location"]);
        assert_eq!(Vec::from_iter(file.connection.into_keys()), ["bootstrap.servers"]);
    }

    #[test]
    fn revocation_lists_are_not_silently_dropped() {
        let refused = read_text("security.protocol=SSL\nsordini.ssl.crl.location=crl.pem").err();
        assert!(format!("{refused:?}").contains("revocation lists"), "{refused:?}");
    }
}
