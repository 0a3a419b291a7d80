//! The choice of a tool's cluster from its options and its environment (pure).
//!
//! An option wins over the variable, and the variable over the guess. Credentials go only to the cluster that they are meant for:
//!
//! - The file of [`CONFIG_VARIABLE`] belongs to the brokers of [`SERVERS_VARIABLE`]. A cluster that an option names never gets it.
//! - Any local user can listen at [`GUESS`], so a tool that has a file of properties does not guess.

use std::{ffi::OsString, path::PathBuf};

use super::ConnectionOptions;

pub(crate) const SERVERS_VARIABLE: &str = "KAFKA_BOOTSTRAP_SERVERS";

/// The variable that names a file of client properties. A node would take a name that begins with `KAFKA_` for a setting.
pub(crate) const CONFIG_VARIABLE: &str = "SORDINI_COMMAND_CONFIG";

pub(super) const REDIRECT_PREFIX: &str = "sordini.redirect.";

const GUESS: &str = "localhost:9092";

/// The values of [`SERVERS_VARIABLE`] and [`CONFIG_VARIABLE`].
pub(super) struct ClusterVariables {
    pub(super) servers: Option<OsString>,
    pub(super) config: Option<OsString>,
}

#[derive(Debug)]
pub(super) struct TargetCluster {
    pub(super) servers: String,
    pub(super) origin: TargetOrigin,
    /// The file of [`CONFIG_VARIABLE`] or of `--cluster`, if it applies.
    pub(super) config: Option<PathBuf>,
    /// A notice about the choice, which the tool prints on standard error.
    pub(super) notice: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TargetOrigin {
    Option,
    /// The file of `--cluster`.
    Named,
    Variable,
    Guess,
}

impl TargetCluster {
    /// Chooses the cluster of a command line without `--cluster`. The error is a sentence for the user.
    pub(super) fn choose(
        options: &ConnectionOptions,
        environment: &ClusterVariables,
    ) -> Result<Self, String> {
        let has_own_config = options.command_config.is_some();
        if let Some(servers) = options.bootstrap_server.clone() {
            let notice = (environment.config.is_some() && !has_own_config).then(|| {
                format!("{CONFIG_VARIABLE} is not used, because the command line names the cluster. Use --command-config.")
            });
            return Ok(Self { servers, origin: TargetOrigin::Option, config: None, notice });
        }
        if let Some(servers) = environment.servers()? {
            let config = if has_own_config { None } else { environment.config_file()? };
            return Ok(Self { servers, origin: TargetOrigin::Variable, config, notice: None });
        }
        let why = if !options.only_reads {
            "This command does not guess its cluster"
        } else if has_own_config || environment.config.is_some() {
            "Client properties are not sent to a guessed cluster"
        } else {
            let notice = format!(
                "Trying {GUESS}, because neither --bootstrap-server nor {SERVERS_VARIABLE} names a cluster."
            );
            let servers = GUESS.to_owned();
            return Ok(Self {
                servers,
                origin: TargetOrigin::Guess,
                config: None,
                notice: Some(notice),
            });
        };
        // The first sentence is that of Kafka's tools.
        Err(format!(
            "Missing required argument \"[bootstrap-server]\". {why}: give --bootstrap-server, or set {SERVERS_VARIABLE}."
        ))
    }
}

impl ClusterVariables {
    /// Returns the value of [`SERVERS_VARIABLE`]. An empty value is an error, because it is usually a script's mistake, which a guess would
    /// hide.
    fn servers(&self) -> Result<Option<String>, String> {
        let Some(servers) = self.servers.as_ref().map(|it| it.to_str()) else {
            return Ok(None);
        };
        match servers.map(str::trim) {
            None => Err(format!("{SERVERS_VARIABLE} is not valid UTF-8.")),
            Some("") => {
                Err(format!("{SERVERS_VARIABLE} is empty. Set it to host:port, or unset it."))
            }
            Some(servers) => match client::server_addresses(servers) {
                Ok(_) => Ok(Some(servers.to_owned())),
                Err(err) => Err(format!("{SERVERS_VARIABLE} is invalid: {err}")),
            },
        }
    }

    pub(super) fn config_file(&self) -> Result<Option<PathBuf>, String> {
        if self.config.as_ref().is_some_and(|it| it.is_empty()) {
            return Err(format!(
                "{CONFIG_VARIABLE} is empty. Set it to a file's path, or unset it."
            ));
        }
        Ok(self.config.as_ref().map(PathBuf::from))
    }
}

/// Returns the key with which the file of [`CONFIG_VARIABLE`] replaces exactly these `servers` with other listeners of their cluster. A
/// sandbox uses it, because the account in its file does not exist on the listener for clients.
pub(crate) fn redirect_key(servers: &str) -> String {
    format!("{REDIRECT_PREFIX}{servers}")
}

#[cfg(test)]
mod tests {
    use std::os::unix::ffi::OsStringExt;

    use super::*;

    fn options(servers: Option<&str>, config: Option<&str>) -> ConnectionOptions {
        ConnectionOptions::new(servers.map(Into::into), config.map(Into::into), false)
    }

    fn choose(
        options: &ConnectionOptions,
        servers: Option<&str>,
        config: Option<&str>,
    ) -> Result<TargetCluster, String> {
        let [servers, config] = [servers, config].map(|it| it.map(OsString::from));
        TargetCluster::choose(options, &ClusterVariables { servers, config })
    }

    #[test]
    fn an_option_wins_and_its_cluster_does_not_get_the_variables_file() {
        for variable in [None, Some("a:1"), Some("b:2"), Some("")] {
            let target = choose(&options(Some("a:1"), None), variable, Some("secrets")).unwrap();
            assert_eq!((&*target.servers, target.config), ("a:1", None));
            assert!(target.notice.unwrap().starts_with("SORDINI_COMMAND_CONFIG is not used"));
        }
        assert_eq!(choose(&options(Some("a:1"), None), Some("b:2"), None).unwrap().notice, None);
    }

    #[test]
    fn the_variables_brokers_get_its_file_unless_an_option_names_another() {
        for (own, expected) in [(None, Some("secrets")), (Some("own"), None)] {
            let target = choose(&options(None, own).guessing(), Some("b:2"), Some("secrets"));
            let TargetCluster { servers, config, notice, .. } = target.unwrap();
            assert_eq!((&*servers, config, notice), ("b:2", expected.map(PathBuf::from), None));
        }
    }

    #[test]
    fn only_a_command_that_reads_without_properties_guesses() {
        let plain = options(None, None);
        let target = choose(&plain.guessing(), None, None).unwrap();
        assert_eq!((&*target.servers, target.origin), ("localhost:9092", TargetOrigin::Guess));
        assert!(target.notice.unwrap().starts_with("Trying localhost:9092"));
        for refused in [
            choose(&plain, None, None),
            choose(&plain.guessing_if(false), None, None),
            choose(&plain.guessing(), None, Some("secrets")),
            choose(&options(None, Some("own")).guessing(), None, None),
        ] {
            let why = refused.unwrap_err();
            assert!(why.ends_with("--bootstrap-server, or set KAFKA_BOOTSTRAP_SERVERS."), "{why}");
        }
    }

    #[test]
    fn a_bad_variable_is_named_and_leads_to_no_guess() {
        let reading = options(None, None).guessing();
        for servers in ["", " ", "kafka", "a:1,", "a:0", "a:65536"] {
            let why = choose(&reading, Some(servers), None).unwrap_err();
            assert!(why.starts_with("KAFKA_BOOTSTRAP_SERVERS is "), "{servers}: {why}");
        }
        let why = choose(&reading, Some("a:1"), Some("")).unwrap_err();
        assert!(why.starts_with("SORDINI_COMMAND_CONFIG is empty"), "{why}");
        let servers = Some(OsString::from_vec(b"\xff:1".to_vec()));
        assert!(
            TargetCluster::choose(&reading, &ClusterVariables { servers, config: None }).is_err()
        );
    }
}
