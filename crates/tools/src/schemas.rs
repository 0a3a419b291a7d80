//! `sordini schemas`: lists, shows, registers, checks and deletes the schemas of a registry, and audits its topic.
//!
//! Kafka has no such tool. The exit code tells a CI job whether the schema is at fault (1) or anything else (2).

mod audit;
pub(crate) mod file;

use std::path::PathBuf;

use clap::{ArgGroup, Args, builder::NonEmptyStringValueParser};
use client::registry::{
    self as rest, LATEST, RegistryClient, SchemaDefinition, SchemaEntry, SchemaReference,
};
use registry::{incompatibility::IncompatibilityReason, json::Json, schema::SchemaType};
use serde_json::json;

use crate::{
    ConnectionOptions, JsonFlag, ToolConsole, ToolError, ToolResult, joined, required, usage,
};

/// The exit code for a schema that is invalid or incompatible.
const BAD_SCHEMA: u8 = 1;

/// The exit code for all other failures.
pub(super) const FAILED: u8 = 2;

const EXIT_CODES: &str = "\
Exit codes:
  0  done; with --check, the schema is compatible; with --audit, nothing would break
  1  the schema is incompatible or invalid; with --audit, something would break
  2  any other failure, also a wrong command line";

const LEVELS: [&str; 7] = [
    "NONE",
    "BACKWARD",
    "BACKWARD_TRANSITIVE",
    "FORWARD",
    "FORWARD_TRANSITIVE",
    "FULL",
    "FULL_TRANSITIVE",
];

#[derive(Debug, Args)]
#[command(
    after_help = EXIT_CODES,
    disable_version_flag = true,
    group = ArgGroup::new("action").required(true)
)]
pub struct SchemasOptions {
    /// The registry's URLs; by default schema.registry.url of --command-config, SCHEMA_REGISTRY_URL, or http://localhost:8081
    #[arg(long, value_name = "url,...")]
    registry: Option<String>,
    /// The cluster whose registry and client properties are in ~/.config/sordini/clusters/NAME.properties
    #[arg(long = "cluster", alias = "cluster-name", value_name = "name")]
    cluster_name: Option<String>,
    /// Client properties: basic.auth.user.info, bearer.auth.token, schema.registry.ssl.*, or else the Kafka account and ssl.*
    #[arg(short, long, value_name = "file")]
    command_config: Option<PathBuf>,
    /// If the registry cannot be reached, try again for up to default.api.timeout.ms
    #[arg(long)]
    wait: bool,
    /// List the subjects, or the versions of --subject
    #[arg(long, group = "action")]
    list: bool,
    /// Print a schema, by --subject or by --id
    #[arg(long, group = "action")]
    describe: bool,
    /// Register --file under --subject
    #[arg(long, group = "action")]
    register: bool,
    /// Check whether --file is compatible with --subject, and print the reasons if not
    #[arg(long, group = "action")]
    check: bool,
    /// Soft-delete --subject, or one --version of it. Its records can still be read
    #[arg(long, group = "action")]
    delete: bool,
    /// Print the compatibility level of --subject, or the global one
    #[arg(long, group = "action")]
    get_compatibility: bool,
    /// Set the compatibility level of --subject, or the global one
    #[arg(long, group = "action", value_name = "level", value_parser = LEVELS, ignore_case = true)]
    set_compatibility: Option<String>,
    /// Read the topic of another registry, and list what would break if sordini's took it over
    #[arg(long, group = "action")]
    audit: bool,
    /// The brokers that have the topic to audit
    #[arg(short, long, value_name = "host:port,...")]
    bootstrap_server: Option<String>,
    /// The topic to audit; by default _schemas
    #[arg(long, value_name = "name")]
    topic: Option<String>,
    /// The subject, such as orders-value
    #[arg(long, value_name = "name", value_parser = NonEmptyStringValueParser::new())]
    subject: Option<String>,
    /// One version of the subject: a number, or latest
    #[arg(long, value_name = "version", value_parser = parse_version, allow_negative_numbers = true)]
    version: Option<i32>,
    /// The id of the schema to describe
    #[arg(long, value_name = "id", conflicts_with = "version")]
    id: Option<i32>,
    /// The schema: an .avsc, .proto or .json file, or - for standard input
    #[arg(long, value_name = "file")]
    file: Option<PathBuf>,
    /// The format of --file, in place of its extension
    #[arg(long = "type", value_name = "type", value_parser = ["AVRO", "PROTOBUF", "JSON"], ignore_case = true)]
    format: Option<String>,
    /// A schema that --file refers to, by Avro's full name, Protobuf's import path or JSON's $ref; may be repeated
    #[arg(long, value_name = "name=subject:version", value_parser = parse_reference)]
    reference: Vec<SchemaReference>,
    /// Normalize --file first
    #[arg(long)]
    normalize: bool,
    /// Also list and describe soft-deleted subjects and versions
    #[arg(long)]
    include_deleted: bool,
    /// Describe nothing but the schema's text
    #[arg(long)]
    schema_only: bool,
    /// Delete for good what is soft-deleted. Records with these schemas can no longer be read
    #[arg(long)]
    permanent: bool,
    #[command(flatten)]
    json: JsonFlag,
}

pub(super) async fn run(options: SchemasOptions, console: &mut ToolConsole) -> ToolResult {
    options.json.apply(console);
    refuse_idle_options(&options)?;
    if options.register || options.check || options.set_compatibility.is_some() {
        let subject = options.subject.as_deref().unwrap_or_default();
        security::names::check_exact("subject", subject).map_err(ToolError::Usage)?;
    }
    let is_change = options.register || options.delete || options.set_compatibility.is_some();
    let (servers, config) = (options.bootstrap_server.clone(), options.command_config.clone());
    let connection = ConnectionOptions::new(servers, config, options.wait)
        .named(options.cluster_name.clone())
        .guessing_if(!is_change);
    if options.audit {
        let topic = options.topic.as_deref().unwrap_or("_schemas");
        return audit::run(&connection, topic, console).await;
    }
    if options.file.as_ref().is_some_and(|it| it.as_os_str() == "-") {
        // A person may type the schema.
        console.end_progress();
    }
    let registry =
        &mut connection.registry_alone(options.registry.as_deref().unwrap_or_default(), console)?;
    let subject = options.subject.as_deref();
    if options.list {
        list(&options, registry, console).await
    } else if options.describe {
        describe(&options, registry, console).await
    } else if options.register {
        register(&options, registry, console).await
    } else if options.check {
        check(&options, registry, console).await
    } else if options.delete {
        delete(&options, registry, console).await
    } else if let Some(level) = &options.set_compatibility {
        let level = level.to_ascii_uppercase();
        registry.set_compatibility(subject, &level).await?;
        console.line(&match subject {
            Some(subject) => {
                format!("Set the compatibility level of subject {subject} to {level}.")
            }
            None => format!("Set the global compatibility level to {level}."),
        })
    } else {
        let level = registry.compatibility(subject).await?;
        console.document(&json!({"subject": subject, "compatibility": level}));
        console.line(&level)
    }
}

/// Refuses an option without effect, which shows a misunderstanding: `--delete --subject S --id 7` would delete the whole subject.
fn refuse_idle_options(options: &SchemasOptions) -> ToolResult {
    let SchemasOptions { list, describe, register, check, delete, .. } = *options;
    let of_file = (register || check, "--register or --check");
    let of_version = (describe || check || delete, "--describe, --check or --delete");
    let of_deleted = (list || describe, "--list or --describe");
    let of_describe = (describe, "--describe");
    let of_audit = (options.audit, "--audit");
    let of_others = (!options.audit, "another action than --audit");
    let has_json = list
        || (describe && !options.schema_only)
        || check
        || options.get_compatibility
        || options.audit;
    let of_json = (
        has_json,
        "--list, --check, --get-compatibility, --audit, or --describe without --schema-only",
    );
    for (name, is_given, (has_effect, actions)) in [
        ("bootstrap-server", options.bootstrap_server.is_some(), of_audit),
        ("topic", options.topic.is_some(), of_audit),
        ("registry", options.registry.is_some(), of_others),
        ("subject", options.subject.is_some(), of_others),
        ("version", options.version.is_some(), of_version),
        ("id", options.id.is_some(), of_describe),
        ("file", options.file.is_some(), of_file),
        ("type", options.format.is_some(), of_file),
        ("reference", !options.reference.is_empty(), of_file),
        ("normalize", options.normalize, of_file),
        ("include-deleted", options.include_deleted, of_deleted),
        ("schema-only", options.schema_only, of_describe),
        ("permanent", options.permanent, (delete, "--delete")),
        ("json", options.json.is_given, of_json),
    ] {
        if is_given && !has_effect {
            return usage(format!("--{name} needs {actions}"));
        }
    }
    Ok(())
}

async fn list(
    options: &SchemasOptions,
    registry: &mut RegistryClient,
    console: &mut ToolConsole,
) -> ToolResult {
    let deleted = options.include_deleted;
    let Some(subject) = &options.subject else {
        let mut subjects = registry.subjects(deleted).await?;
        subjects.sort();
        return console.list(subjects);
    };
    console.list(registry.versions(subject, deleted).await?)
}

async fn describe(
    options: &SchemasOptions,
    registry: &mut RegistryClient,
    console: &mut ToolConsole,
) -> ToolResult {
    let version = options.version.unwrap_or(LATEST);
    let deleted = options.include_deleted;
    let entry = match (options.id, options.subject.as_deref()) {
        (Some(id), subject) => registry.by_id(id, subject).await?,
        (None, Some(subject)) => registry.version(subject, version, deleted).await?,
        (None, None) => return Err(ToolError::Usage("--describe needs --subject or --id".into())),
    };
    console.document(&json!({
        "subject": entry.subject,
        "version": entry.version,
        "id": entry.id,
        "type": entry.definition.format,
        "references": entry.definition.references,
        "schema": entry.definition.text,
    }));
    if !options.schema_only {
        for line in heading(&entry) {
            console.line(&line)?;
        }
        console.line("")?;
    }
    let SchemaDefinition { format, text, .. } = entry.definition;
    let text = match (format.parse(), Json::parse(&text)) {
        (Ok(SchemaType::Avro | SchemaType::Json), Ok(json)) => format!("{json:#}"),
        _ => text,
    };
    text.lines().try_for_each(|line| console.tabbed(line))
}

fn heading(entry: &SchemaEntry) -> Vec<String> {
    let mut lines = Vec::new();
    lines.extend(entry.subject.as_ref().map(|it| format!("Subject: {it}")));
    lines.extend(entry.version.map(|it| format!("Version: {it}")));
    lines.extend(entry.id.map(|it| format!("Id: {it}")));
    lines.push(format!("Type: {}", entry.definition.format));
    let references = entry.definition.references.iter();
    lines.extend(
        references.map(|it| format!("Reference: {}={}:{}", it.name, it.subject, it.version)),
    );
    lines
}

async fn register(
    options: &SchemasOptions,
    registry: &mut RegistryClient,
    console: &mut ToolConsole,
) -> ToolResult {
    let subject = required(options.subject.as_deref(), "subject")?;
    let schema = definition(options)?;
    let registered = registry.register(subject, &schema, options.normalize).await;
    // A refusal has all its reasons in one text, and a check has them one by one.
    if registered.as_ref().is_err_and(rest::Error::is_bad_schema)
        && let Ok(verdict) = registry.check(subject, None, &schema, options.normalize).await
        && !verdict.is_compatible
    {
        refusal(subject, &verdict.messages).for_each(|line| console.error(&line));
        return Err(ToolError::Reported(BAD_SCHEMA));
    }
    let rest::RegisteredSchema { id, version } =
        registered.map_err(|err| schema_error(err, console))?;
    let version = version.map_or("a version".to_owned(), |it| format!("version {it}"));
    console.line(&format!("The schema has id {id} and is {version} of subject {subject}."))
}

async fn check(
    options: &SchemasOptions,
    registry: &mut RegistryClient,
    console: &mut ToolConsole,
) -> ToolResult {
    let subject = required(options.subject.as_deref(), "subject")?;
    let schema = definition(options)?;
    let verdict = registry.check(subject, options.version, &schema, options.normalize);
    let verdict = verdict.await.map_err(|err| schema_error(err, console))?;
    let document = |is_new: bool| json!({"is_compatible": verdict.is_compatible, "is_new_subject": is_new, "reasons": verdict.messages});
    if !verdict.is_compatible {
        console.document(&document(false));
        // A failure to print is ignored, so that a closed output does not turn the verdict into success.
        let _ = refusal(subject, &verdict.messages).try_for_each(|line| console.line(&line));
        return Err(ToolError::Reported(BAD_SCHEMA));
    }
    // Any schema is compatible with a misspelt subject, so the output says if the subject does not exist.
    let is_new = match registry.versions(subject, false).await {
        Ok(_) => false,
        Err(err) if err.is_not_found() => true,
        Err(err) => return Err(err.into()),
    };
    console.document(&document(is_new));
    console.line(&if is_new {
        format!("Subject {subject} does not exist. The schema would be its first version.")
    } else {
        format!("The schema is compatible with subject {subject}.")
    })
}

/// Returns the lines that say why a schema is not compatible.
fn refusal(subject: &str, messages: &[String]) -> impl Iterator<Item = String> {
    let first = format!("The schema is not compatible with subject {subject}.");
    let reasons = messages.iter().filter_map(|it| IncompatibilityReason::parse(it));
    std::iter::once(first).chain(reasons.map(|it| format!("  {}", it.sentence)))
}

async fn delete(
    options: &SchemasOptions,
    registry: &mut RegistryClient,
    console: &mut ToolConsole,
) -> ToolResult {
    let subject = required(options.subject.as_deref(), "subject")?;
    if options.version == Some(LATEST) {
        let why = "--delete needs the number of the version. --list --subject shows the numbers";
        return usage(why.to_owned());
    }
    let deleted = registry.delete(subject, options.version, options.permanent);
    let versions = deleted.await?;
    let verb = if options.permanent { "Permanently deleted" } else { "Soft-deleted" };
    let plural = crate::plural(versions.len());
    let versions = joined(versions, ", ");
    console.line(&format!("{verb} version{plural} {versions} of subject {subject}."))
}

fn definition(options: &SchemasOptions) -> ToolResult<SchemaDefinition> {
    let path = required(options.file.as_deref(), "file")?;
    let text = file::read(path)?;
    let format = match &options.format {
        Some(format) => format.to_ascii_uppercase(),
        None => file::format(path, &text)?.to_string(),
    };
    Ok(SchemaDefinition { format, text, references: options.reference.clone() })
}

/// Converts the error of a request that carries a schema. A fault of the schema is printed here, and gives [`BAD_SCHEMA`].
fn schema_error(err: rest::Error, console: &mut ToolConsole) -> ToolError {
    if !err.is_bad_schema() {
        return err.into();
    }
    console.error(&err.to_string());
    ToolError::Reported(BAD_SCHEMA)
}

fn parse_version(text: &str) -> Result<i32, &'static str> {
    match text.parse() {
        Ok(number @ (LATEST | 1..)) => Ok(number),
        _ if text.eq_ignore_ascii_case("latest") => Ok(LATEST),
        _ => Err("a version is a number from 1 on, or latest"),
    }
}

/// Parses `NAME=SUBJECT:VERSION`. A name may be a URL, and a subject may have a context, so both may hold colons.
fn parse_reference(text: &str) -> Result<SchemaReference, &'static str> {
    let parts = text.split_once('=');
    match parts.and_then(|(name, rest)| Some((name, rest.rsplit_once(':')?))) {
        Some((name, (subject, number))) if !name.is_empty() && !subject.is_empty() => {
            Ok(SchemaReference {
                name: name.to_owned(),
                subject: subject.to_owned(),
                version: parse_version(number)?,
            })
        }
        _ => Err("NAME=SUBJECT:VERSION is expected, as in shop.Address=address:1"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_has_a_name_a_subject_and_a_version() {
        for (text, expected) in [
            ("a.B=b:2", Some("a.B b 2")),
            ("https://a/b=:.c:d:latest", Some("https://a/b :.c:d -1")),
            ("a=b", None),
            ("a=b:0", None),
            ("=b:1", None),
            ("a=:1", None),
            ("b:1", None),
        ] {
            let parsed = parse_reference(text).ok();
            let parsed = parsed.map(|it| format!("{} {} {}", it.name, it.subject, it.version));
            assert_eq!(parsed.as_deref(), expected, "{text}");
        }
    }
}
