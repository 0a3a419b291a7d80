//! Reads the YAML files of a definition, with the passwords and the schemas that they name.
//!
//! With `--prune`, anything that is overlooked here is removed, so every unknown key is an error. The names and values of settings are
//! left to the plan, which checks only those that the cluster does not have yet.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    io,
    path::{Path, PathBuf},
};

use cluster::{ConfigResource, ResourceKind};
use network::text_file;
use protocol::topic_name;
use registry::schema::SchemaType;
use security::{
    acl::{CLUSTER_NAME, Operation, PatternType, Permission, ResourceType, WILDCARD},
    quotas::key::{CLIENT_ID, IP, USER},
    sasl::scram::{ScramCredential, ScramHash},
};
use serde_json::{Map, Value, json};

use super::{
    AccountDefinition, AccountSecret, AclDefinition, ClusterDefinition, FileLine,
    SettingDefinition, SettingDefinitions, SettingsHolder, SubjectDefinition, TopicDefinition,
    VersionDefinition, VersionNumbers, WHOLE_REGISTRY, marker, password, suggestion,
    yaml::{self, YamlEntry, YamlNode},
};
use crate::{
    acls::{AccessControlEntry, AclBinding, ResourcePattern, lines::NAME_SIZE_MAX},
    schemas, units,
};

const SECTIONS: [&str; 8] =
    ["topics", "accounts", "acls", "quotas", "groups", "brokers", "registry", "subjects"];

/// The start of a section that only holds anchors, as in Docker Compose.
const EXTENSION_PREFIX: &str = "x-";

/// The id that stands for all brokers.
pub(super) const ALL_BROKERS: &str = "all";

/// The keys that name the resource of an ACL.
pub(super) const RESOURCE_KEYS: [(&str, ResourceType); 6] = [
    ("topic", ResourceType::TOPIC),
    ("group", ResourceType::GROUP),
    ("cluster", ResourceType::CLUSTER),
    ("transactional-id", ResourceType::TRANSACTIONAL_ID),
    ("delegation-token", ResourceType::DELEGATION_TOKEN),
    ("user-principal", ResourceType::USER),
];

pub(super) const PERMISSION_KEYS: [(&str, Permission); 2] =
    [("allow", Permission::ALLOW), ("deny", Permission::DENY)];

/// The fields of a schema whose values are JSON objects.
pub(super) const OBJECT_FIELDS: [&str; 2] = ["metadata", "ruleSet"];

/// The fields of a subject's config.
pub(super) const SUBJECT_SETTINGS: [&str; 11] = [
    "alias",
    "compatibility",
    "compatibilityGroup",
    "compatibilityPolicy",
    "defaultMetadata",
    "defaultRuleSet",
    "normalize",
    "overrideMetadata",
    "overrideRuleSet",
    "validateFields",
    "validateNewSchemas",
];

/// Reads files, or standard input for `-`. Fails with a list of errors, each of which begins with its file.
///
/// With `refuses_blank`, an input with only white space is an error. A command that has failed leaves such a file or pipe behind.
pub(crate) fn read(
    paths: &[PathBuf],
    refuses_blank: bool,
) -> Result<ClusterDefinition, Vec<String>> {
    let mut reader = DefinitionReader::default();
    for path in paths {
        let (name, text) = match path.to_str() {
            Some("-") => (Path::new("standard input"), text_file::read_from(io::stdin())),
            _ => (&**path, text_file::read(path)),
        };
        match text {
            Ok(text) if refuses_blank && text.trim().is_empty() => reader.errors.push(format!(
                "{} is empty, so --prune would remove all that it had. Add --allow-empty to do that.",
                name.display()
            )),
            Ok(text) => reader.file(name, &text),
            Err(err) => reader.errors.push(format!("{}: {err}", name.display())),
        }
    }
    reader.finish()
}

/// Collects the files of one definition.
#[derive(Default)]
pub(crate) struct DefinitionReader {
    definition: ClusterDefinition,
    errors: Vec<String>,
    /// The directory of the current file, which its paths are relative to.
    directory: PathBuf,
}

impl DefinitionReader {
    /// Adds the `text` of the file at `path`.
    pub(crate) fn file(&mut self, path: &Path, text: &str) {
        self.directory = path.parent().map(Path::to_owned).unwrap_or_default();
        let documents = yaml::parse(&path.to_string_lossy(), &text_file::with_line_feeds(text));
        for document in self.note(documents) {
            for section in self.note(document.entries()) {
                let result = self.section(section);
                self.note(result);
            }
        }
    }

    pub(crate) fn finish(self) -> Result<ClusterDefinition, Vec<String>> {
        if self.errors.is_empty() { Ok(self.definition) } else { Err(self.errors) }
    }

    fn note<T: Default>(&mut self, result: Result<T, String>) -> T {
        result.map_err(|error| self.errors.push(error)).unwrap_or_default()
    }

    fn section(&mut self, section: &YamlEntry) -> Result<(), String> {
        let add_item: fn(&mut Self, &YamlNode) -> Result<(), String> = match &*section.key {
            "topics" => Self::topic,
            "accounts" => Self::account,
            "acls" => Self::acl,
            "quotas" => Self::quota,
            "groups" => Self::group,
            "brokers" => Self::broker,
            "subjects" => Self::subject,
            "registry" => return self.registry(&section.node),
            key if key.starts_with(EXTENSION_PREFIX) => return Ok(()),
            _ => return section.check_key(&SECTIONS),
        };
        for item in section.node.list()? {
            let result = add_item(self, item);
            self.note(result);
        }
        Ok(())
    }

    fn topic(&mut self, node: &YamlNode) -> Result<(), String> {
        node.check_keys(&["name", "partitions", "replication-factor", "settings"])?;
        let name = name_of(node, "name")?;
        let invalid = |why: &str| node.line.error(format!("no topic can be named {name}: {why}."));
        topic_name::check(name).map_err(invalid)?;
        if topic_name::is_internal(name) {
            return Err(invalid("that is an internal topic"));
        }
        let topic = TopicDefinition {
            partitions: node.number("partitions", 1)?,
            factor: node.number("replication-factor", 1)?,
            settings: node.get("settings").map(settings).transpose()?.unwrap_or_default(),
            line: node.line.clone(),
        };
        define(&mut self.definition.topics, name, topic, |it| &it.line)
    }

    fn account(&mut self, node: &YamlNode) -> Result<(), String> {
        node.check_keys(&["name", "password", "credentials"])?;
        let name = name_of(node, "name")?;
        if marker::is_reserved_user(name) {
            return Err(node.line.error("this name is reserved for the tool's markers."));
        }
        let secret = match (node.get("password"), node.get("credentials")) {
            (None, None) => None,
            (Some(password), None) => Some(self.password(password)?),
            (None, Some(stored)) => Some(credentials(stored)?),
            _ => {
                return Err(node
                    .line
                    .error("an account has a password or credentials, but not both."));
            }
        };
        let account = AccountDefinition { secret, line: node.line.clone() };
        define(&mut self.definition.accounts, name, account, |it| &it.line)
    }

    /// No error quotes the node, which may hold the password by mistake.
    fn password(&self, node: &YamlNode) -> Result<AccountSecret, String> {
        let password = match node.entries() {
            Ok([it]) if *it.key == *"env" => password::from_variable(it.node.text()?),
            Ok([it]) if *it.key == *"file" => {
                password::from_file(&self.directory.join(it.node.text()?))
            }
            _ => Err("a password is kept out of this file. Write {env: VARIABLE} or {file: PATH}."
                .to_owned()),
        };
        password.map(AccountSecret::Password).map_err(|why| node.line.error(why))
    }

    fn acl(&mut self, node: &YamlNode) -> Result<(), String> {
        let others = ["principal", "pattern", "host", "allow", "deny", "unchecked"];
        node.check_keys(&[others, RESOURCE_KEYS.map(|it| it.0)].concat())?;
        let resource = resource(node)?;
        let principal = node.required("principal")?.text()?;
        let host = node.get("host").map_or(Ok(WILDCARD), YamlNode::text)?;
        let definition =
            AclDefinition { is_unchecked: node.flag("unchecked")?, line: node.line.clone() };
        let mut has_operation = false;
        for (key, permission) in PERMISSION_KEYS {
            for operation in node.get(key).map(operations).transpose()?.unwrap_or_default() {
                let (principal, host) = (principal.to_owned(), host.to_owned());
                let entry = AccessControlEntry { principal, host, operation, permission };
                let acl = AclBinding { resource: resource.clone(), entry };
                if marker::read_acl(&acl).is_some() {
                    return Err(node.line.error("this ACL is reserved for the tool's markers."));
                }
                self.definition.acls.insert(acl, definition.clone());
                has_operation = true;
            }
        }
        has_operation.ok_or_else(|| {
            node.line.error("an ACL needs operations, as in allow: [read, describe].")
        })
    }

    fn quota(&mut self, node: &YamlNode) -> Result<(), String> {
        let defaults = ["default-user", "default-client-id", "default-ip"];
        let kinds = [USER, CLIENT_ID, IP];
        node.check_keys(&[&kinds[..], &defaults[..], &["settings"][..]].concat())?;
        let mut entity = BTreeMap::new();
        for (kind, default) in kinds.into_iter().zip(defaults) {
            let name = match (node.get(kind), node.flag(default)?) {
                (None, false) => continue,
                (None, true) => None,
                (Some(_), false) => Some(name_of(node, kind)?.to_owned()),
                (Some(_), true) => {
                    return Err(node
                        .line
                        .error(format!("a quota has {kind} or {default}, but not both.")));
                }
            };
            entity.insert(kind.to_owned(), name);
        }
        if entity.is_empty() {
            return Err(node.line.error("a quota needs a user, a client-id or an ip."));
        }
        self.add_settings(SettingsHolder::Quota(entity), node)
    }

    fn group(&mut self, node: &YamlNode) -> Result<(), String> {
        node.check_keys(&["name", "settings"])?;
        let name = name_of(node, "name")?.to_owned();
        self.add_settings(
            SettingsHolder::Config(ConfigResource { kind: ResourceKind::Group, name }),
            node,
        )
    }

    fn broker(&mut self, node: &YamlNode) -> Result<(), String> {
        node.check_keys(&["id", "settings"])?;
        let id = node.required("id")?;
        let resource = match (id.text()?, id.text()?.parse::<i32>()) {
            (ALL_BROKERS, _) => ConfigResource::all_brokers(),
            (_, Ok(id @ 0..)) => ConfigResource::broker(id),
            _ => {
                return Err(id
                    .line
                    .error(format!("the id is that of a broker, or {ALL_BROKERS}.")));
            }
        };
        self.add_settings(SettingsHolder::Config(resource), node)
    }

    /// Several files may have settings of one holder, as long as each key has one definition.
    fn add_settings(&mut self, holder: SettingsHolder, node: &YamlNode) -> Result<(), String> {
        for (key, setting) in settings(node.required("settings")?)? {
            let known = self.definition.settings.entry(holder.clone()).or_default();
            define(known, &key, setting, |it| &it.line)?;
        }
        Ok(())
    }

    fn registry(&mut self, node: &YamlNode) -> Result<(), String> {
        let settings = subject_settings(node)?;
        let registry =
            SubjectDefinition { settings, versions: Vec::new(), line: node.line.clone() };
        match self.definition.subjects.insert(WHOLE_REGISTRY.to_owned(), registry) {
            Some(first) => {
                Err(node.line.error(format!("registry is already defined at {}.", first.line)))
            }
            None => Ok(()),
        }
    }

    fn subject(&mut self, node: &YamlNode) -> Result<(), String> {
        node.check_keys(&["name", "settings", "versions"])?;
        let versions = node.get("versions").map(YamlNode::list).transpose()?.unwrap_or_default();
        let subject = SubjectDefinition {
            settings: node.get("settings").map(subject_settings).transpose()?.unwrap_or_default(),
            versions: versions.iter().map(|it| self.version(it)).collect::<Result<_, _>>()?,
            line: node.line.clone(),
        };
        define(&mut self.definition.subjects, name_of(node, "name")?, subject, |it| &it.line)
    }

    fn version(&self, node: &YamlNode) -> Result<VersionDefinition, String> {
        let keys = ["version", "id", "deleted", "type", "schema", "file", "references"];
        node.check_keys(&[&keys[..], &OBJECT_FIELDS[..]].concat())?;
        let is_deleted = node.flag("deleted")?;
        let numbers = match (node.number("version", 1)?, node.number("id", 0)?) {
            (Some(version), Some(id)) => Some(VersionNumbers { version, id }),
            (None, None) if !is_deleted => None,
            _ => {
                return Err(node
                    .line
                    .error("version and id go together, and a deleted version needs both."));
            }
        };
        let (format, text) = self.schema(node)?;
        let mut content = Map::new();
        content.insert("schemaType".to_owned(), format.to_string().into());
        content.insert("schema".to_owned(), text.into());
        let references =
            node.get("references").map(YamlNode::list).transpose()?.unwrap_or_default();
        if !references.is_empty() {
            let references = references.iter().map(reference).collect::<Result<Value, _>>()?;
            content.insert("references".to_owned(), references);
        }
        for key in OBJECT_FIELDS {
            content.extend(node.get(key).map(object).transpose()?.map(|it| (key.to_owned(), it)));
        }
        Ok(VersionDefinition { numbers, is_deleted, content, line: node.line.clone() })
    }

    fn schema(&self, node: &YamlNode) -> Result<(SchemaType, String), String> {
        let (text, implied) = match (node.get("schema"), node.get("file")) {
            (Some(schema), None) => (schema.text()?.to_owned(), Some(SchemaType::Avro)),
            (None, Some(file)) => {
                let path = self.directory.join(file.text()?);
                let text = password::text(&path).map_err(|why| file.line.error(why))?;
                let implied = schemas::file::format(&path, &text).ok();
                (text, implied)
            }
            _ => return Err(node.line.error("a version has either schema or file.")),
        };
        let format = match node.get("type") {
            Some(format) => format.text()?.to_ascii_uppercase().parse().ok(),
            None => implied,
        };
        let unknown = || node.line.error("this version needs the type AVRO, PROTOBUF or JSON.");
        Ok((format.ok_or_else(unknown)?, text))
    }
}

/// Adds a definition, unless its name has one already.
fn define<T>(
    all: &mut BTreeMap<String, T>,
    name: &str,
    new: T,
    line: fn(&T) -> &FileLine,
) -> Result<(), String> {
    match all.entry(name.to_owned()) {
        Entry::Vacant(entry) => {
            entry.insert(new);
            Ok(())
        }
        Entry::Occupied(first) => {
            Err(line(&new).error(format!("{name} is already defined at {}.", line(first.get()))))
        }
    }
}

/// Returns the value of `key` as a name. Its marker must fit into a request, so its size has a limit.
fn name_of<'a>(node: &'a YamlNode, key: &str) -> Result<&'a str, String> {
    let size_max = 2 * NAME_SIZE_MAX;
    let name = node.required(key)?;
    match name.text()? {
        text if (1..=size_max).contains(&text.len()) => Ok(text),
        _ => Err(name.line.error(format!("a name has 1 to {size_max} bytes."))),
    }
}

fn settings(node: &YamlNode) -> Result<SettingDefinitions, String> {
    let setting = |YamlEntry { key, node }: &YamlEntry| {
        let text =
            units::setting_value(key, &node.joined_text()?).map_err(|why| node.line.error(why))?;
        Ok((key.to_string(), SettingDefinition { text, line: node.line.clone() }))
    };
    node.entries()?.iter().map(setting).collect()
}

fn credentials(node: &YamlNode) -> Result<AccountSecret, String> {
    node.check_keys(&ScramHash::ALL.map(ScramHash::mechanism))?;
    let mut credentials = BTreeMap::new();
    for hash in ScramHash::ALL {
        let Some(node) = node.get(hash.mechanism()) else { continue };
        let damaged = || {
            node.line.error("the credential is not as `sordini export --credentials` prints it.")
        };
        credentials.insert(hash, ScramCredential::parse(hash, node.text()?).ok_or_else(damaged)?);
    }
    if credentials.is_empty() {
        return Err(node.line.error("the credentials are missing."));
    }
    Ok(AccountSecret::Credentials(credentials))
}

fn resource(node: &YamlNode) -> Result<ResourcePattern, String> {
    let named =
        Vec::from_iter(RESOURCE_KEYS.into_iter().filter(|(key, _)| node.get(key).is_some()));
    let (kind, name) = match named[..] {
        [(key, ResourceType::CLUSTER)] if node.flag(key)? => (ResourceType::CLUSTER, CLUSTER_NAME),
        [(key, kind)] if kind != ResourceType::CLUSTER => (kind, name_of(node, key)?),
        _ => {
            return Err(node.line.error(
                "an ACL has one resource, such as topic: NAME, group: NAME or cluster: true.",
            ));
        }
    };
    let pattern_type = match node.get("pattern") {
        None => PatternType::LITERAL,
        Some(pattern) => match PatternType::parse(pattern.text()?) {
            Some(known @ (PatternType::LITERAL | PatternType::PREFIXED)) => known,
            _ => return Err(pattern.line.error("the pattern is literal or prefixed.")),
        },
    };
    Ok(ResourcePattern { kind, name: Some(name.to_owned()), pattern_type })
}

fn operations(node: &YamlNode) -> Result<Vec<Operation>, String> {
    let operation = |word: &str| match Operation::parse(&word.replace('-', "_")) {
        Some(operation) if operation != Operation::ANY => Ok(operation),
        _ => {
            let known = Operation::ALL_NAMES.iter().filter(|it| it.0 != Operation::ANY);
            let known = Vec::from_iter(known.map(|it| operation_word(it.0)));
            let suggestion = suggestion(word, &Vec::from_iter(known.iter().map(String::as_str)));
            Err(node.line.error(format!("there is no operation {word}.{suggestion}")))
        }
    };
    node.words()?.into_iter().map(operation).collect()
}

/// Returns an operation as a file spells it, such as `describe-configs`.
pub(super) fn operation_word(operation: Operation) -> String {
    operation.name().to_ascii_lowercase().replace('_', "-")
}

fn subject_settings(node: &YamlNode) -> Result<BTreeMap<String, Value>, String> {
    node.check_keys(&SUBJECT_SETTINGS)?;
    let mut settings = BTreeMap::new();
    for entry in node.entries()? {
        let value: Value = match &*entry.key {
            "normalize" | "validateFields" | "validateNewSchemas" => node.flag(&entry.key)?.into(),
            "compatibility" | "compatibilityPolicy" => {
                entry.node.text()?.to_ascii_uppercase().into()
            }
            "alias" | "compatibilityGroup" => entry.node.text()?.into(),
            _ => object(&entry.node)?,
        };
        settings.insert(entry.key.to_string(), value);
    }
    Ok(settings)
}

fn reference(node: &YamlNode) -> Result<Value, String> {
    node.check_keys(&["name", "subject", "version"])?;
    node.required("version")?;
    let (name, subject) = (name_of(node, "name")?, name_of(node, "subject")?);
    let version: Option<i32> = node.number("version", 1)?;
    Ok(json!({"name": name, "subject": subject, "version": version}))
}

fn object(node: &YamlNode) -> Result<Value, String> {
    let parsed = node.text().ok().and_then(|text| serde_json::from_str(text).ok());
    let wrong = || node.line.error("a JSON object in single quotes is expected here.");
    parsed.filter(Value::is_object).ok_or_else(wrong)
}

#[cfg(test)]
mod tests;
