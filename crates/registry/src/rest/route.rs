//! The routes of the REST API, and their bodies (pure).

use std::borrow::Cow;

use bytes::Bytes;
use http::{Method, StatusCode};
use percent_encoding::percent_decode_str;
use uuid::Uuid;

use super::{CompatibilityLevel, Error, Result, error::RestCode, media, query::RestQuery};
use crate::{
    json::Json,
    record::{
        config::{SubjectConfig, SubjectMode},
        content::SchemaContent,
        fields::JsonFields,
        rules::RuleSet,
        subject,
    },
};

/// A request's route with its body. Its subjects are qualified with their context.
#[derive(Debug)]
pub(super) enum RestRoute {
    Constant(&'static str),
    ClusterId,
    ServerVersion,
    Contexts,
    DeleteContext(String),
    Subjects,
    Schemas,
    Schema(SchemaKey, SchemaView),
    Subject(String, SubjectRoute),
    /// The config of a subject or a context.
    Config(String, SettingAction<Box<ConfigChange>>),
    Mode(String, SettingAction<SubjectMode>),
}

#[derive(Debug)]
pub(super) enum SubjectRoute {
    Versions,
    Version(VersionRef),
    Text(VersionRef),
    ReferencedBy(VersionRef),
    WithMetadata,
    LookUp(SchemaBody),
    Register(SchemaBody),
    Check(Option<VersionRef>, SchemaBody),
    Delete,
    DeleteVersion(VersionRef),
}

#[derive(Debug, Clone, Copy)]
pub(super) enum SchemaKey {
    Id(i32),
    Guid(Uuid),
}

/// The part of a schema that is requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SchemaView {
    Entry,
    Text,
    Subjects,
    Versions,
    Ids,
}

/// The version in a path.
#[derive(Debug, Clone, Copy, derive_more::Display)]
pub(super) enum VersionRef {
    #[display("latest")]
    Latest,
    Number(i32),
}

#[derive(Debug)]
pub(super) enum SettingAction<T> {
    Get,
    Put(T),
    Delete,
}

/// The body of a PUT to a config.
#[derive(Debug)]
pub(super) struct ConfigChange {
    pub(super) set: SubjectConfig,
    /// The fields that are null, which removes them.
    pub(super) removed: Vec<String>,
}

/// The body of a registration, a lookup or a compatibility check.
#[derive(Debug)]
pub(super) struct SchemaBody {
    /// The schema, whose text is empty if the body has none.
    pub(super) content: SchemaContent,
    /// The id to import the schema with. It is never negative.
    pub(super) id: Option<i32>,
    /// The requested version. `Latest` is -1, which here stands for the next version.
    pub(super) version: Option<VersionRef>,
}

pub(super) fn parse(request: &http::Request<Bytes>) -> Result<(RestRoute, RestQuery)> {
    let path = request.uri().path().trim_matches('/');
    let segments = path.split('/').map(|it| percent_decode_str(it).decode_utf8());
    let segments: Vec<Cow<'_, str>> =
        segments.collect::<Result<_, _>>().map_err(Error::bad_request)?;
    let segments: Vec<&str> = segments.iter().map(|it| &**it).collect();
    let (context, path) = match segments.as_slice() {
        ["contexts", name, path @ ..] if !path.is_empty() => {
            (Some(subject::context_named(name)), path)
        }
        path => (None, path),
    };
    let query = RestQuery::parse(request.uri().query().unwrap_or_default(), context)?;
    let method = match request.method() {
        &Method::HEAD => "GET",
        method => method.as_str(),
    };
    let body = || {
        media::check_content_type(request.headers())?;
        JsonFields::parse_bounded(request.body()).map_err(Error::bad_request)
    };
    Ok((route(method, path, &query, body)?, query))
}

fn route(
    method: &str,
    path: &[&str],
    query: &RestQuery,
    body: impl Fn() -> Result<JsonFields>,
) -> Result<RestRoute> {
    let scope = || query.qualify(path.get(1).unwrap_or(&""));
    let read_only = match path {
        ["subjects", name, rest @ ..] => {
            let route = subject_route(method, rest, body)?;
            return Ok(RestRoute::Subject(query.qualify(name), route));
        }
        ["compatibility", "subjects", name, "versions", version @ ..] if version.len() < 2 => {
            if method != "POST" {
                return Err(wrong_method());
            }
            let version = version.first().map(|it| VersionRef::parse(it)).transpose()?;
            let route = SubjectRoute::Check(version, SchemaBody::parse(body()?)?);
            return Ok(RestRoute::Subject(query.qualify(name), route));
        }
        ["config"] | ["config", _] => {
            return Ok(RestRoute::Config(scope(), action(method, || config(body()?))?));
        }
        ["mode"] | ["mode", _] => {
            return Ok(RestRoute::Mode(scope(), action(method, || mode(body()?))?));
        }
        ["contexts", name] if method == "DELETE" => {
            return Ok(RestRoute::DeleteContext(subject::context_named(name)));
        }
        [""] if method == "POST" => return Ok(RestRoute::Constant("{}")),
        [""] => RestRoute::Constant("{}"),
        ["schemas", "types"] => RestRoute::Constant(r#"["JSON","PROTOBUF","AVRO"]"#),
        // The list is always empty. Serializers request it first, and stop at any response but an empty list or 404.
        ["associations", "resources", _, _] => RestRoute::Constant("[]"),
        ["v1", "metadata", "id"] => RestRoute::ClusterId,
        ["v1", "metadata", "version"] => RestRoute::ServerVersion,
        ["contexts"] => RestRoute::Contexts,
        ["subjects"] => RestRoute::Subjects,
        ["schemas"] => match &query.association_filter {
            Some(name) => return Err(Error::not_served(name)),
            None => RestRoute::Schemas,
        },
        ["schemas", "ids", id, view @ ..] => {
            let view = match view {
                [] => SchemaView::Entry,
                ["schema"] => SchemaView::Text,
                ["subjects"] => SchemaView::Subjects,
                ["versions"] => SchemaView::Versions,
                _ => return Err(no_route()),
            };
            RestRoute::Schema(SchemaKey::Id(id.parse().map_err(|_| no_route())?), view)
        }
        ["schemas", "guids", guid, view @ ..] => {
            let view = match view {
                [] => SchemaView::Entry,
                ["ids"] => SchemaView::Ids,
                _ => return Err(no_route()),
            };
            let guid = guid.parse().map_err(|_| Error::schema_not_found())?;
            RestRoute::Schema(SchemaKey::Guid(guid), view)
        }
        _ => return Err(no_route()),
    };
    (method == "GET").then_some(read_only).ok_or_else(wrong_method)
}

/// Parses a route under `/subjects/`. `path` is the part after the subject.
fn subject_route(
    method: &str,
    path: &[&str],
    body: impl Fn() -> Result<JsonFields>,
) -> Result<SubjectRoute> {
    Ok(match (method, path) {
        ("POST", []) => SubjectRoute::LookUp(SchemaBody::parse(body()?)?),
        ("DELETE", []) => SubjectRoute::Delete,
        ("GET", ["metadata"]) => SubjectRoute::WithMetadata,
        ("GET", ["versions"]) => SubjectRoute::Versions,
        ("POST", ["versions"]) => SubjectRoute::Register(SchemaBody::parse(body()?)?),
        ("GET", ["versions", it]) => SubjectRoute::Version(VersionRef::parse(it)?),
        ("DELETE", ["versions", it]) => SubjectRoute::DeleteVersion(VersionRef::parse(it)?),
        ("GET", ["versions", it, "schema"]) => SubjectRoute::Text(VersionRef::parse(it)?),
        ("GET", ["versions", it, "referencedby"]) => {
            SubjectRoute::ReferencedBy(VersionRef::parse(it)?)
        }
        (
            _,
            []
            | ["metadata" | "versions"]
            | ["versions", _]
            | ["versions", _, "schema" | "referencedby"],
        ) => {
            return Err(wrong_method());
        }
        _ => return Err(no_route()),
    })
}

fn action<T>(method: &str, value: impl Fn() -> Result<T>) -> Result<SettingAction<T>> {
    match method {
        "GET" => Ok(SettingAction::Get),
        "PUT" => value().map(SettingAction::Put),
        "DELETE" => Ok(SettingAction::Delete),
        _ => Err(wrong_method()),
    }
}

fn config(mut fields: JsonFields) -> Result<Box<ConfigChange>> {
    refuse_unserved(&fields, &["aliasForDeks", "validateRules"])?;
    let removed = fields.nulls().filter(|name| *name != SubjectConfig::LEVEL);
    let removed = removed.map(str::to_owned).collect();
    let level = fields.string("compatibility").map_err(Error::bad_request)?;
    let level =
        level.map(|name| name.parse::<CompatibilityLevel>()).transpose().map_err(|reason| {
            RestCode::InvalidLevel.because(format_args!("Invalid compatibility level: {reason}"))
        })?;
    // As at Confluent, a PUT ignores the name that GET gives the level.
    fields.set(SubjectConfig::LEVEL, Json::Null);
    let config = SubjectConfig::take(&mut fields).map_err(Error::bad_request)?;
    let mut rules = config.default_rules.iter().chain(&config.override_rules);
    rules.try_for_each(RuleSet::validate).map_err(Error::invalid_rules)?;
    let set = SubjectConfig { level, ..config };
    Ok(Box::new(ConfigChange { set, removed }))
}

/// Refuses a request in which one of these fields has a value. Clients send the unused ones with empty values.
fn refuse_unserved(fields: &JsonFields, names: &[&str]) -> Result<()> {
    let has_value = |name: &&&str| match fields.get(name) {
        None | Some(Json::Bool(false)) => false,
        Some(Json::String(text)) => !text.is_empty(),
        Some(Json::Array(items)) => !items.is_empty(),
        Some(_) => true,
    };
    names.iter().find(has_value).map_or(Ok(()), |name| Err(Error::not_served(name)))
}

fn mode(mut fields: JsonFields) -> Result<SubjectMode> {
    let mode = fields.required("mode", JsonFields::string).and_then(|name| name.parse());
    mode.map_err(|reason| RestCode::InvalidMode.because(format_args!("Invalid mode: {reason}")))
}

fn no_route() -> Error {
    Error::of_status(StatusCode::NOT_FOUND)
}

fn wrong_method() -> Error {
    Error::of_status(StatusCode::METHOD_NOT_ALLOWED)
}

impl SchemaBody {
    fn parse(mut fields: JsonFields) -> Result<Self> {
        refuse_unserved(
            &fields,
            &["schemaTagsToAdd", "schemaTagsToRemove", "propagateSchemaTags"],
        )?;
        let text = fields.string("schema").map_err(Error::bad_request)?;
        let id: Option<i32> = fields.integer("id").map_err(Error::bad_request)?;
        let version = fields.string("version").map_err(Error::bad_request)?;
        let content = SchemaContent::take(text.unwrap_or_default(), &mut fields);
        let content = content.map_err(Error::invalid_schema)?;
        let rules = content.rules.as_deref();
        rules.map_or(Ok(()), RuleSet::validate).map_err(Error::invalid_rules)?;
        // Java clients send 0 for no version.
        let version = version.filter(|it| it != "0");
        Ok(Self {
            content,
            id: id.filter(|id| 0 <= *id),
            version: version.map(|it| VersionRef::parse(&it)).transpose()?,
        })
    }
}

impl VersionRef {
    fn parse(text: &str) -> Result<Self> {
        match text.parse() {
            Ok(number @ 1..) => Ok(Self::Number(number)),
            Ok(-1) => Ok(Self::Latest),
            _ if text.eq_ignore_ascii_case("latest") => Ok(Self::Latest),
            _ => Err(RestCode::InvalidVersion.because(format_args!(
                "The specified version '{text:.100}' is not a valid version id. Allowed values are between [1, 2^31-1] and the \
                 string \"latest\""
            ))),
        }
    }
}
