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
    access::{Authorizer, Operation, Resource},
    error::Error,
};
use self::{
    media::MediaType,
    query::Query,
    route::{Action, Route, SubjectRoute},
};
pub use crate::record::config::Level;
use crate::{
    record::{
        Record,
        fields::{Fields, ToJson},
    },
    state::State,
};

/// In bytes.
pub const BODY_SIZE_MAX: usize = 1 << 20;

/// The node's identity and settings.
#[derive(Debug, Clone)]
pub struct Server {
    pub cluster_id: String,
    pub version: String,
    pub commit_id: String,
    /// The level of subjects for which no config sets one.
    pub compatibility: Level,
    /// The most bytes that the keys and values of one decision may have together.
    pub records_size_max: usize,
}

/// A request whose route, parameters and body are well-formed.
#[derive(Debug)]
pub struct Request {
    route: Route,
    query: Query,
    media_type: MediaType,
}

#[derive(Debug)]
pub struct Decision {
    /// One batch. Empty if the request changes nothing.
    pub records: Vec<Record>,
    /// It holds once the records are committed.
    pub response: Response<Bytes>,
}

/// A request while it is decided.
struct Call<'a> {
    state: &'a State,
    server: &'a Server,
    authorizer: &'a dyn Authorizer,
    query: &'a Query,
}

/// The outcome of a request that succeeds.
struct Reply {
    records: Vec<Record>,
    body: String,
}

impl Request {
    /// Checks all that needs no state. No schema is parsed.
    pub fn parse(request: &http::Request<Bytes>) -> Result<Self, Error> {
        if BODY_SIZE_MAX < request.body().len() {
            return Err(Error::of_status(StatusCode::PAYLOAD_TOO_LARGE));
        }
        let (route, query) = route::parse(request)?;
        Ok(Self { route, query, media_type: MediaType::accepted(request.headers())? })
    }

    /// The subject whose schemas the request is about, with its context. That is the target of an alias.
    pub fn subject<'a>(&'a self, state: &'a State) -> Option<&'a str> {
        match &self.route {
            Route::Subject(name, _) => Some(state.follow_alias(name)),
            _ => None,
        }
    }

    /// The name of the change that the request would make, its subject or context, and its parameters. `None` if it only reads.
    pub fn change<'a>(&'a self, state: &'a State) -> Option<(&'static str, &'a str, Vec<String>)> {
        let mut parameters = Vec::new();
        let (operation, name) = match &self.route {
            Route::Subject(name, route) => {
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
            Route::DeleteContext(name) => ("DeleteSchemaContext", name.as_str()),
            Route::Config(name, Action::Put(_)) => ("SetSchemaConfig", name.as_str()),
            Route::Config(name, Action::Delete) => ("DeleteSchemaConfig", name.as_str()),
            Route::Mode(name, Action::Put(_)) => ("SetSchemaMode", name.as_str()),
            Route::Mode(name, Action::Delete) => ("DeleteSchemaMode", name.as_str()),
            Route::Config(_, Action::Get)
            | Route::Mode(_, Action::Get)
            | Route::Constant(_)
            | Route::ClusterId
            | Route::ServerVersion
            | Route::Contexts
            | Route::Subjects
            | Route::Schemas
            | Route::Schema(..) => return None,
        };
        let Query { permanent, force, recursive, .. } = self.query;
        let flags = [("permanent", permanent), ("force", force), ("recursive", recursive)];
        parameters.extend(
            flags.iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| format!("{flag}=true")),
        );
        Some((operation, name, parameters))
    }

    /// The response, if it needs no parser and is right even from an old state: that of a constant route, or a known id or GUID.
    pub fn known(
        &self,
        state: &State,
        server: &Server,
        authorizer: &dyn Authorizer,
    ) -> Option<Response<Bytes>> {
        let call = self.call(state, server, authorizer);
        let is_known = match &self.route {
            Route::Constant(_) | Route::ClusterId | Route::ServerVersion => true,
            route => !self.query.fetch_max_id && call.is_settled(route),
        };
        is_known.then(|| self.decide(state, server, authorizer).response)
    }

    /// The response for a known id or GUID, for a node that cannot catch up. It may parse the schema.
    pub fn known_slowly(
        &self,
        state: &State,
        server: &Server,
        authorizer: &dyn Authorizer,
    ) -> Option<Response<Bytes>> {
        let call = self.call(state, server, authorizer);
        if self.query.fetch_max_id || !call.is_known(&self.route) {
            return self.known(state, server, authorizer);
        }
        Some(self.decide(state, server, authorizer).response)
    }

    /// Decides any request, on a state that has caught up. It may parse and compare schemas, so it may take seconds.
    pub fn decide(&self, state: &State, server: &Server, authorizer: &dyn Authorizer) -> Decision {
        match self.call(state, server, authorizer).dispatch(&self.route) {
            Ok(Reply { records, body }) => {
                let status = match self.route {
                    Route::DeleteContext(_) => StatusCode::NO_CONTENT,
                    _ => StatusCode::OK,
                };
                let response = self.media_type.response(status, body);
                Decision { records, response }
            }
            Err(error) => {
                Decision { records: Vec::new(), response: error.response_as(self.media_type) }
            }
        }
    }

    fn call<'a>(
        &'a self,
        state: &'a State,
        server: &'a Server,
        authorizer: &'a dyn Authorizer,
    ) -> Call<'a> {
        Call { state, server, authorizer, query: &self.query }
    }
}

impl Call<'_> {
    fn dispatch(&self, route: &Route) -> Result<Reply, Error> {
        match route {
            Route::Constant(body) => Ok(Reply::text(*body)),
            Route::ClusterId => Ok(self.cluster_id()),
            Route::ServerVersion => Ok(self.server_version()),
            Route::Contexts => Ok(self.contexts()),
            Route::DeleteContext(context) => self.delete_context(context),
            Route::Subjects => Ok(self.subjects()),
            Route::Schemas => Ok(self.schemas()),
            Route::Schema(key, view) => self.schema(*key, *view),
            Route::Subject(name, route) => {
                self.dispatch_subject(self.state.follow_alias(name), route)
            }
            Route::Config(scope, action) => self.config(scope, action),
            Route::Mode(scope, action) => self.mode(scope, action),
        }
    }

    fn dispatch_subject(&self, name: &str, route: &SubjectRoute) -> Result<Reply, Error> {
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

    fn cluster_id(&self) -> Reply {
        let id = &self.server.cluster_id;
        let clusters = Fields::default()
            .with("kafka-cluster", id)
            .with("schema-registry-cluster", "schema-registry");
        let scope = Fields::default().with("path", Vec::<String>::new());
        let scope = scope.with("clusters", clusters);
        Reply::of(Fields::default().with("scope", scope).with("id", id))
    }

    fn server_version(&self) -> Reply {
        let fields = Fields::default().with("version", &self.server.version);
        Reply::of(fields.with("commitId", &self.server.commit_id))
    }

    /// The part of a list that `offset` and `limit` select.
    fn page(&self, items: impl Iterator<Item: ToJson>) -> Reply {
        Reply::of(self.query.page(items).collect::<Vec<_>>())
    }
}

impl Reply {
    fn of(body: impl ToJson) -> Self {
        Self::text(body.to_json().to_string())
    }

    fn text(body: impl Into<String>) -> Self {
        Self { records: Vec::new(), body: body.into() }
    }
}
