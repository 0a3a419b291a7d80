//! Confluent's REST API, as functions from a request and a state to a response and the records to append (pure).
//!
//! This file and `route`, `query`, `media` and `error` know HTTP. The other parts decide, one for each group of routes.

mod access;
pub mod audit;
mod batch;
mod compatibility;
mod delete;
mod entry;
mod error;
mod media;
mod proposal;
mod query;
mod register;
mod route;
mod schemas;
mod settings;
mod subjects;

use bytes::Bytes;
use http::{Response, StatusCode};

pub use self::access::topic as topic_of;
pub use self::{
    access::{RestAuthorizer, RestOperation, RestResource},
    error::Error,
};
use self::{
    media::MediaType,
    query::RestQuery,
    route::{RestRoute, SettingAction, SubjectRoute},
};
pub use crate::record::config::CompatibilityLevel;
use crate::{
    record::{
        RegistryRecord,
        fields::{JsonFields, ToJson},
    },
    state::RegistryState,
};

/// The largest body of a request, in bytes.
pub const BODY_SIZE_MAX: usize = 1 << 20;

type Result<T, E = Error> = std::result::Result<T, E>;

/// The node's identity and settings.
#[derive(Debug, Clone)]
pub struct ServerInfo {
    pub cluster_id: String,
    pub version: String,
    pub commit_id: String,
    /// The level of subjects for which no config sets one.
    pub compatibility: CompatibilityLevel,
    /// The most bytes that the keys and values of one decision may have together.
    pub records_size_max: usize,
}

/// A request whose route, parameters and body are well-formed.
#[derive(Debug)]
pub struct RestRequest {
    route: RestRoute,
    query: RestQuery,
    media_type: MediaType,
}

#[derive(Debug)]
pub struct RestDecision {
    /// The records to append as one batch. There are none if the request changes nothing.
    pub records: Vec<RegistryRecord>,
    /// The response, which is valid once the records are committed.
    pub response: Response<Bytes>,
}

/// A request while it is decided.
struct RestCall<'a> {
    state: &'a RegistryState,
    server: &'a ServerInfo,
    authorizer: &'a dyn RestAuthorizer,
    query: &'a RestQuery,
}

/// The outcome of a request that succeeds.
struct RestReply {
    records: Vec<RegistryRecord>,
    body: String,
}

impl RestRequest {
    /// Parses a request, with all checks that need no state. No schema is parsed.
    pub fn parse(request: &http::Request<Bytes>) -> Result<Self> {
        if BODY_SIZE_MAX < request.body().len() {
            return Err(Error::of_status(StatusCode::PAYLOAD_TOO_LARGE));
        }
        let (route, query) = route::parse(request)?;
        Ok(Self { route, query, media_type: MediaType::accepted(request.headers())? })
    }

    /// Returns the subject whose schemas the request is about, with its context. For an alias, that is its target.
    pub fn subject<'a>(&'a self, state: &'a RegistryState) -> Option<&'a str> {
        match &self.route {
            RestRoute::Subject(name, _) => Some(state.follow_alias(name)),
            _ => None,
        }
    }

    /// Returns the name, the subject or context, and the parameters of the change that the request makes, or `None` for a read.
    pub fn change<'a>(
        &'a self,
        state: &'a RegistryState,
    ) -> Option<(&'static str, &'a str, Vec<String>)> {
        let mut parameters = Vec::new();
        let (operation, name) = match &self.route {
            RestRoute::Subject(name, route) => {
                let operation = match route {
                    SubjectRoute::Register(_) => "RegisterSchema",
                    SubjectRoute::Delete => "DeleteSubject",
                    SubjectRoute::DeleteVersion(version) => {
                        parameters.push(format!("version={version}"));
                        "DeleteSchemaVersion"
                    }
                    SubjectRoute::Versions
                    | SubjectRoute::Version(_)
                    | SubjectRoute::Text(_)
                    | SubjectRoute::ReferencedBy(_)
                    | SubjectRoute::WithMetadata
                    | SubjectRoute::LookUp(_)
                    | SubjectRoute::Check(..) => return None,
                };
                (operation, state.follow_alias(name))
            }
            RestRoute::DeleteContext(name) => ("DeleteSchemaContext", name.as_str()),
            RestRoute::Config(name, SettingAction::Put(_)) => ("SetSchemaConfig", name.as_str()),
            RestRoute::Config(name, SettingAction::Delete) => ("DeleteSchemaConfig", name.as_str()),
            RestRoute::Mode(name, SettingAction::Put(_)) => ("SetSchemaMode", name.as_str()),
            RestRoute::Mode(name, SettingAction::Delete) => ("DeleteSchemaMode", name.as_str()),
            RestRoute::Config(_, SettingAction::Get)
            | RestRoute::Mode(_, SettingAction::Get)
            | RestRoute::Constant(_)
            | RestRoute::ClusterId
            | RestRoute::ServerVersion
            | RestRoute::Contexts
            | RestRoute::Subjects
            | RestRoute::Schemas
            | RestRoute::Schema(..) => return None,
        };
        let RestQuery { permanent, force, recursive, .. } = self.query;
        let flags = [("permanent", permanent), ("force", force), ("recursive", recursive)];
        parameters.extend(
            flags.iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| format!("{flag}=true")),
        );
        Some((operation, name, parameters))
    }

    /// Returns the response if it needs no parser and is right even from an old state: for a constant route, or a known id or GUID.
    pub fn known(
        &self,
        state: &RegistryState,
        server: &ServerInfo,
        authorizer: &dyn RestAuthorizer,
    ) -> Option<Response<Bytes>> {
        let call = self.call(state, server, authorizer);
        let is_known = match &self.route {
            RestRoute::Constant(_) | RestRoute::ClusterId | RestRoute::ServerVersion => true,
            route => !self.query.fetch_max_id && call.is_final(route),
        };
        is_known.then(|| self.decide(state, server, authorizer).response)
    }

    /// Returns the response for a known id or GUID, on a node that cannot catch up. It may parse the schema.
    pub fn known_slowly(
        &self,
        state: &RegistryState,
        server: &ServerInfo,
        authorizer: &dyn RestAuthorizer,
    ) -> Option<Response<Bytes>> {
        let call = self.call(state, server, authorizer);
        if self.query.fetch_max_id || !call.is_known(&self.route) {
            return self.known(state, server, authorizer);
        }
        Some(self.decide(state, server, authorizer).response)
    }

    /// Decides any request, on a state that has caught up. It may parse and compare schemas, so it may take seconds.
    pub fn decide(
        &self,
        state: &RegistryState,
        server: &ServerInfo,
        authorizer: &dyn RestAuthorizer,
    ) -> RestDecision {
        match self.call(state, server, authorizer).dispatch(&self.route) {
            Ok(RestReply { records, body }) => {
                let status = match self.route {
                    RestRoute::DeleteContext(_) => StatusCode::NO_CONTENT,
                    _ => StatusCode::OK,
                };
                let response = self.media_type.response(status, body);
                RestDecision { records, response }
            }
            Err(error) => {
                RestDecision { records: Vec::new(), response: error.response_as(self.media_type) }
            }
        }
    }

    fn call<'a>(
        &'a self,
        state: &'a RegistryState,
        server: &'a ServerInfo,
        authorizer: &'a dyn RestAuthorizer,
    ) -> RestCall<'a> {
        RestCall { state, server, authorizer, query: &self.query }
    }
}

impl RestCall<'_> {
    fn dispatch(&self, route: &RestRoute) -> Result<RestReply> {
        match route {
            RestRoute::Constant(body) => Ok(RestReply::text(*body)),
            RestRoute::ClusterId => Ok(self.cluster_id()),
            RestRoute::ServerVersion => Ok(self.server_version()),
            RestRoute::Contexts => Ok(self.contexts()),
            RestRoute::DeleteContext(context) => self.delete_context(context),
            RestRoute::Subjects => Ok(self.subjects()),
            RestRoute::Schemas => Ok(self.schemas()),
            RestRoute::Schema(key, view) => self.schema(*key, *view),
            RestRoute::Subject(name, route) => {
                self.dispatch_subject(self.state.follow_alias(name), route)
            }
            RestRoute::Config(scope, action) => self.config(scope, action),
            RestRoute::Mode(scope, action) => self.mode(scope, action),
        }
    }

    fn dispatch_subject(&self, name: &str, route: &SubjectRoute) -> Result<RestReply> {
        match route {
            SubjectRoute::Versions => self.versions(name),
            SubjectRoute::Version(version) => self.version(name, *version),
            SubjectRoute::Text(version) => self.version_text(name, *version),
            SubjectRoute::ReferencedBy(version) => self.referenced_by(name, *version),
            SubjectRoute::WithMetadata => self.with_metadata(name),
            SubjectRoute::LookUp(body) => self.look_up(name, body),
            SubjectRoute::Register(body) => self.register(name, body),
            SubjectRoute::Check(version, body) => self.check(name, *version, body),
            SubjectRoute::Delete => self.delete_subject(name),
            SubjectRoute::DeleteVersion(version) => self.delete_version(name, *version),
        }
    }

    fn cluster_id(&self) -> RestReply {
        let id = &self.server.cluster_id;
        let clusters = JsonFields::default()
            .with("kafka-cluster", id)
            .with("schema-registry-cluster", "schema-registry");
        let scope = JsonFields::default().with("path", Vec::<String>::new());
        let scope = scope.with("clusters", clusters);
        RestReply::of(JsonFields::default().with("scope", scope).with("id", id))
    }

    fn server_version(&self) -> RestReply {
        let fields = JsonFields::default().with("version", &self.server.version);
        RestReply::of(fields.with("commitId", &self.server.commit_id))
    }

    /// Returns the part of a list that `offset` and `limit` select.
    fn page(&self, items: impl Iterator<Item: ToJson>) -> RestReply {
        RestReply::of(self.query.page(items).collect::<Vec<_>>())
    }
}

impl RestReply {
    fn of(body: impl ToJson) -> Self {
        Self::text(body.to_json().to_string())
    }

    fn text(body: impl Into<String>) -> Self {
        Self { records: Vec::new(), body: body.into() }
    }
}
