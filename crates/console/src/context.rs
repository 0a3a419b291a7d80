//! The context of a page: its user, its parameters, and the ways to the cluster in that user's name.

use std::{io, str::FromStr, sync::Arc, time::Duration};

use axum::{
    extract::FromRequestParts,
    http::{self, Method, StatusCode, Uri, request::Parts},
};
use bytes::Bytes;
use client::{Client, ClientSettings};
use cluster::ClusterImage;
use config::Config;
use futures_util::future::join_all;
use network::peer::relay::{self, Relay};
use security::acl::access::RequestAccess;
use serde_json::Value;

use crate::{
    Console,
    login::AdmittedUser,
    node::{BrokerNode, ConsoleUser, HttpVisitor, UserRequest},
    pages::changes::ChangeDrafts,
    reports::{BrokerQuery, QueryError, QueryResult},
    slots::Slot,
    ui::{PageError, PageResult, invalid},
};

/// The console's `client.id`, for quotas and logs.
pub const CLIENT_ID: &str = "sordini-console";

/// The longest wait for a broker. A page names a broker that is silent for longer, and is shown without its data.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(2);

/// The most pairs that are read from a query or a form. No page has nearly as many, and each takes far more memory than its text.
const PARAMS_MAX: usize = 1000;

/// The user and the URL of a request for a page. Every handler behind the login takes it as an extractor.
#[derive(Clone)]
pub(crate) struct PageCx {
    console: Arc<Console>,
    session: Option<String>,
    pub(crate) user: ConsoleUser,
    pub(crate) path: String,
    /// The parameters in the URL's query.
    pub(crate) params: Params,
}

/// The pairs of a URL's query, or of a form.
#[derive(Debug, Clone, Default)]
pub(crate) struct Params(pub(crate) Vec<(String, String)>);

/// The reports of all brokers.
#[derive(Debug)]
pub(crate) struct BrokerReports<R> {
    /// Each broker's id and its report, in ascending order of the ids.
    pub(crate) reports: Vec<(i32, R)>,
    /// The brokers without a report, and the reasons.
    pub(crate) missing: Vec<(i32, QueryError)>,
}

/// Carries a Kafka client's requests to brokers, as one user's.
#[derive(Debug)]
struct UserRelay {
    node: Arc<dyn BrokerNode>,
    user: ConsoleUser,
}

impl PageCx {
    pub(crate) fn new(
        console: Arc<Console>,
        admitted: AdmittedUser,
        visitor: &HttpVisitor,
        uri: &Uri,
    ) -> Self {
        Self {
            console,
            user: ConsoleUser {
                principal: admitted.login.principal.clone(),
                address: visitor.address,
                by_token: admitted.login.by_token,
            },
            session: admitted.session,
            path: uri.path().to_owned(),
            params: Params::of_uri(uri),
        }
    }

    /// Returns the context of a client that a Kafka listener has authenticated.
    pub(crate) fn without_page(console: Arc<Console>, user: ConsoleUser) -> Self {
        Self { console, session: None, user, path: "/".to_owned(), params: Params::default() }
    }

    pub(crate) fn config(&self) -> Arc<Config> {
        self.console.node.config()
    }

    /// Returns all metadata. A page shows only what [`Self::access`] allows.
    pub(crate) fn image(&self) -> Arc<ClusterImage> {
        self.console.node.image()
    }

    /// Returns the user's permissions by the ACLs of this moment.
    pub(crate) fn access(&self) -> RequestAccess {
        self.console.node.access(&self.user)
    }

    /// Whether the user has logged in, and can log out.
    pub(crate) fn has_session(&self) -> bool {
        self.session.is_some()
    }

    /// Whether the user's session has ended. A stream checks this before each step, because it outlasts its request.
    pub(crate) fn is_logged_out(&self) -> bool {
        self.session.as_ref().is_some_and(|id| self.console.login(id).is_none())
    }

    /// Takes a slot for a response that outlasts its handler. Fails if the user or the node has too many such responses.
    pub(crate) fn stream_slot(&self) -> PageResult<Slot> {
        let slot = self.console.streams.try_acquire(&self.user.principal, self.user.address.ip());
        let why = "You or this node have too many searches, tails and exports. Close one, and reload the page.";
        slot.ok_or_else(|| PageError::new(StatusCode::SERVICE_UNAVAILABLE, why))
    }

    pub(crate) fn drafts(&self) -> &ChangeDrafts {
        &self.console.drafts
    }

    pub(crate) fn is_read_only(&self) -> bool {
        self.config().console.is_read_only
    }

    /// Returns the address of a broker on the Kafka listener whose security the console has.
    pub(crate) fn address_of(&self, broker: i32) -> Option<String> {
        address_of(&*self.console.node, &self.image(), broker)
    }

    /// Returns the URL of this broker's schema registry, if it is on.
    pub(crate) fn registry_url(&self) -> Option<String> {
        let listener = self.console.node.registry_listener()?;
        let is_encrypted = listener.security.protocol.is_encrypted();
        let scheme = if is_encrypted { "https" } else { "http" };
        if !listener.address.ip().is_unspecified() {
            return Some(format!("{scheme}://{}", listener.address));
        }
        let advertised = self.address_of(self.config().node_id)?;
        let (host, _) = advertised.rsplit_once(':')?;
        Some(format!("{scheme}://{host}:{}", listener.address.port()))
    }

    /// Returns the transport of a Kafka client that acts as the user. An empty address is this broker.
    pub(crate) fn relay(&self) -> Arc<dyn Relay> {
        Arc::new(UserRelay { node: Arc::clone(&self.console.node), user: self.user.clone() })
    }

    /// Returns a Kafka client that acts as the user. The client gives up after [`TIMEOUT`], and cannot fetch.
    pub(crate) fn client(&self) -> Client {
        self.client_within(TIMEOUT)
    }

    /// Returns a client for requests in which the broker itself waits some seconds, for the controllers or for other brokers.
    pub(crate) fn slow_client(&self) -> Client {
        self.client_within(Duration::from_secs(10))
    }

    /// Returns a client like that of [`Self::client`], with another timeout.
    pub(crate) fn client_within(&self, timeout: Duration) -> Client {
        let mut settings = ClientSettings::new(CLIENT_ID);
        settings.api_timeout = timeout;
        settings.request_timeout = timeout;
        settings.connect_timeout = timeout;
        Client::relayed(self.relay(), settings)
    }

    pub(crate) async fn query<Q: BrokerQuery>(
        &self,
        broker: i32,
        query: &Q,
    ) -> QueryResult<Q::Report> {
        let failed = |why: &dyn std::fmt::Display| {
            QueryError::Failed(format!("Node {broker} does not respond: {why}"))
        };
        let request = UserRequest::Query {
            name: Q::NAME.to_owned(),
            body: serde_json::to_vec(query).map_err(|err| failed(&err))?.into(),
        };
        let response =
            tokio::time::timeout(TIMEOUT, self.console.node.call(&self.user, broker, request))
                .await;
        let response =
            response.map_err(|_| failed(&format_args!("it was silent for {TIMEOUT:?}")))?;
        serde_json::from_slice(&response.map_err(|err| failed(&err))?)
            .map_err(|err| failed(&err))?
    }

    /// Queries all brokers at once. No page waits for a fenced one.
    pub(crate) async fn query_all<Q: BrokerQuery>(&self, query: &Q) -> BrokerReports<Q::Report> {
        let image = self.image();
        let own_id = self.config().node_id;
        let queries = image.brokers.iter().map(|(&id, broker)| async move {
            if broker.fenced && id != own_id {
                (id, Err(QueryError::Failed(format!("Node {id} does not respond: it is fenced."))))
            } else {
                (id, self.query(id, query).await)
            }
        });
        let mut gathered = BrokerReports { reports: Vec::new(), missing: Vec::new() };
        for (id, outcome) in join_all(queries.collect::<Vec<_>>()).await {
            match outcome {
                Ok(report) => gathered.reports.push((id, report)),
                Err(refusal) => gathered.missing.push((id, refusal)),
            }
        }
        gathered
    }

    /// Calls the schema registry's REST API. `target` is a percent-encoded path with its query. A refusal has the registry's status
    /// and message.
    pub(crate) async fn registry(
        &self,
        method: Method,
        target: &str,
        body: Option<&Value>,
    ) -> PageResult<Value> {
        let body = body.map_or_else(Bytes::new, |body| body.to_string().into());
        let request = http::Request::builder().method(method).uri(target);
        let request = request.header(http::header::USER_AGENT, CLIENT_ID).body(body);
        let request = request.map_err(invalid)?;
        let response = self.console.node.registry(&self.user, request).await;
        let body: Value = serde_json::from_slice(response.body())
            .map_err(|err| PageError::new(StatusCode::BAD_GATEWAY, err))?;
        match response.status() {
            StatusCode::OK => Ok(body),
            status => Err(PageError::new(status, body["message"].as_str().unwrap_or_default())),
        }
    }
}

impl<S: Sync> FromRequestParts<S> for PageCx {
    type Rejection = StatusCode;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, StatusCode> {
        parts.extensions.remove().ok_or(StatusCode::UNAUTHORIZED)
    }
}

impl Params {
    pub(crate) fn parse(encoded: &[u8]) -> Self {
        Self(form_urlencoded::parse(encoded).into_owned().take(PARAMS_MAX).collect())
    }

    pub(crate) fn of_uri(uri: &Uri) -> Self {
        Self::parse(uri.query().unwrap_or_default().as_bytes())
    }

    /// Returns the first value of the parameter, or an empty text if there is none.
    pub(crate) fn get(&self, name: &str) -> &str {
        let found = self.0.iter().find(|(other, _)| other == name);
        found.map_or("", |(_, value)| value)
    }

    /// Parses the parameter as a number. Returns `None` if it is missing or empty.
    pub(crate) fn number<T: FromStr>(&self, name: &str) -> PageResult<Option<T>> {
        let text = self.get(name).trim();
        let not_a_number = |_| invalid(format!("The {name} \"{text}\" is not a valid number."));
        (!text.is_empty()).then(|| text.parse().map_err(not_a_number)).transpose()
    }
}

impl Relay for UserRelay {
    fn call<'a>(&'a self, address: &'a str, request: Bytes) -> relay::Response<'a> {
        Box::pin(async move {
            let node = &*self.node;
            let image = self.node.image();
            let mut ids = image.brokers.keys().copied();
            let broker = match address {
                "" => Some(node.config().node_id),
                _ => ids.find(|id| address_of(node, &image, *id).is_some_and(|it| it == address)),
            };
            let broker =
                broker.ok_or_else(|| io::Error::other("no broker advertises this address"))?;
            node.call(&self.user, broker, UserRequest::Kafka(request)).await
        })
    }
}

fn address_of(node: &dyn BrokerNode, image: &ClusterImage, broker: i32) -> Option<String> {
    let endpoint = image.brokers.get(&broker)?.endpoint(&node.listener().security.name)?;
    Some(endpoint.address())
}
