//! Values that are kept outside of the configuration, and referred to as `${provider:path:key}` (KIP-421).
//!
//! - The three providers that come with Apache Kafka are built in.
//! - A reference without a value is an error. Left as it is, it would be a password that every reader of the file knows.
//! - References are resolved when the node starts. Dynamic configuration has none, or clients could read the node's files.

use std::{collections::BTreeMap, fs, path::Path, sync::LazyLock};

use network::text_file;
use regex::{Captures, Regex};

use crate::{
    error::Error,
    key, properties,
    settings::{Problem, Reader, Setting},
};

/// The key that lists the providers. The keys of each begin with it.
pub(super) const PROVIDERS: &str = "config.providers";

const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

static REFERENCE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"\$\{(?<provider>[^}:]*):((?<path>[^}:]*):)?(?<key>[^}]*)\}")
        .expect("the pattern is valid")
});

/// Puts values in the place of all references to providers that `config.providers` lists.
pub(super) fn resolve(
    fixed: &mut BTreeMap<String, Setting>,
    environment: &[(String, String)],
) -> Result<(), Error> {
    let Some(listed) = fixed.get(PROVIDERS).map(|it| it.value.clone()) else {
        return Ok(());
    };
    let written = fixed.clone();
    let mut problems = Vec::new();
    for (name, setting) in fixed {
        let resolved = REFERENCE.replace_all(&setting.value, |reference: &Captures<'_>| {
            if !is_listed(reference, &listed) {
                return reference[0].to_owned();
            }
            look_up(reference, &written, environment).unwrap_or_else(|why| {
                problems.push(Problem {
                    reason: format!("{} in {name} has no value: {why}", &reference[0]),
                    origin: Some(setting.origin.clone()),
                    allowed: None,
                });
                String::new()
            })
        });
        setting.value = resolved.into_owned();
    }
    if problems.is_empty() { Ok(()) } else { Err(Error::Invalid(problems)) }
}

pub(super) fn refuse_dynamic(read: &mut Reader<'_>) {
    let settings = read.settings();
    let Some(listed) = settings.set_value(PROVIDERS) else {
        return;
    };
    for (name, value) in settings.cluster.iter().chain(&settings.broker) {
        if REFERENCE.captures_iter(value).any(|it| is_listed(&it, listed)) {
            let why = "refers to a config provider. Providers are consulted only when the node starts: give the value itself";
            read.refuse_secret(name, why);
        }
    }
}

fn is_listed(reference: &Captures<'_>, listed: &str) -> bool {
    listed.split(',').any(|name| name.trim() == &reference["provider"])
}

fn look_up(
    reference: &Captures<'_>,
    settings: &BTreeMap<String, Setting>,
    environment: &[(String, String)],
) -> Result<String, String> {
    let provider = &reference["provider"];
    let key = &reference["key"];
    let path = Path::new(reference.name("path").map_or("", |it| it.as_str()));
    let setting = |name: &str| {
        let setting = settings.get(&format!("{PROVIDERS}.{provider}.{name}"))?;
        Some(setting.value.trim()).filter(|value| !value.is_empty())
    };
    let class =
        setting("class").ok_or_else(|| format!("{PROVIDERS}.{provider}.class is not set"))?;
    match class.strip_prefix(PACKAGE) {
        Some("FileConfigProvider") => {
            check_path(path, setting("param.allowed.paths"))?;
            property(path, key)
        }
        Some("DirectoryConfigProvider") => {
            let path = path.join(key);
            check_path(&path, setting("param.allowed.paths"))?;
            text_file::read(&path).map_err(|err| err.to_string())
        }
        Some("EnvVarConfigProvider") => {
            variable(environment, key, setting("param.allowlist.pattern"))
        }
        _ => Err(format!("the Java class {class} cannot be loaded")),
    }
}

fn check_path(path: &Path, allowed: Option<&str>) -> Result<(), String> {
    let Some(allowed) = allowed else {
        return Ok(());
    };
    let path = fs::canonicalize(path).map_err(|err| err.to_string())?;
    let mut allowed = key::split(allowed).into_iter().flat_map(fs::canonicalize);
    if allowed.any(|allowed| path.starts_with(allowed)) {
        Ok(())
    } else {
        Err("the file is outside of the provider's allowed.paths".to_owned())
    }
}

fn property(path: &Path, key: &str) -> Result<String, String> {
    let text = text_file::read_properties(path).map_err(|err| err.to_string())?;
    let all = properties::parse(&text).map_err(|(line, why)| format!("line {line}: {why}"))?;
    let last = all.into_iter().rfind(|it| it.key == key);
    Ok(last.ok_or("the file has no such key")?.value)
}

fn variable(
    environment: &[(String, String)],
    name: &str,
    allowed: Option<&str>,
) -> Result<String, String> {
    if let Some(pattern) = allowed {
        let whole = Regex::new(&format!("^(?:{pattern})$")).map_err(|err| err.to_string())?;
        if !whole.is_match(name) {
            return Err("the variable does not match the provider's allowlist.pattern".to_owned());
        }
    }
    let found = environment.iter().find(|(known, _)| known == name);
    Ok(found.ok_or("the variable is not set")?.1.clone())
}
