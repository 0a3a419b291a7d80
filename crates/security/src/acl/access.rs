//! The permissions of the sender of a request.
//!
//! Every request carries its [`RequestAccess`]. A handler gets a topic, a group or a transactional id for a client only if the client is
//! authorized for it: `Broker::partition_for`, `Broker::call_group_for` and the like check here first. Without an authorizer
//! everything is allowed, and a check costs one comparison with `None`.
//!
//! - The ACLs are those of the moment when the request arrived. Their index is part of the cluster image, so a request sees all of a
//!   change or none of it.
//! - A request's audit lines are written when its [`RequestAccess`] is dropped, at most 1,000 for each level. State that outlives the
//!   request keeps [`RequestAccess::detached`].

mod audit;

use std::{
    collections::HashMap,
    fmt,
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicU32, AtomicU64, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;
use protocol::{api::ApiKey, error::ErrorCode};

use audit::{DecisionLevel, DecisionLog};

use super::{
    Acl, CLUSTER_NAME, Operation, ResourceType,
    authorizer::{Authorizer, ClientIdentity, DecidingRule},
    list::AclIndex,
};
use crate::principal::Principal;

/// The authorizer of this node, with the counts of its decisions.
#[derive(Debug, Default)]
pub struct NodeAuthorizer {
    pub rules: Authorizer,
    pub allowed: AtomicU64,
    pub denied: AtomicU64,
    cache: Mutex<PrincipalAcls>,
}

/// A cache of each principal's ACL entries. Many producers that start at once need them, and each lookup would otherwise walk
/// through all entries.
#[derive(Debug, Default)]
struct PrincipalAcls {
    /// The ACLs for which the cache is valid.
    acls: Arc<AclIndex>,
    by_principal: HashMap<Principal, Arc<[Arc<Acl>]>>,
}

/// The most principals whose entries are cached.
const PRINCIPALS_MAX: usize = 10_000;

/// The permissions of the sender of one request, by the ACLs at the time when it arrived.
///
/// The request's lines of the authorizer's log are written when the last clone is dropped. State that outlives the request keeps
/// [`RequestAccess::detached`].
#[derive(Clone, Default)]
pub struct RequestAccess(Option<Arc<AccessContext>>);

struct AccessContext {
    authorization: Arc<NodeAuthorizer>,
    acls: Arc<AclIndex>,
    principal: Principal,
    host: IpAddr,
    api_key: ApiKey,
    /// `None` until a decision is to be logged, so that an allowed request takes no lock and no memory for it.
    audit: Mutex<Option<Box<DecisionLog>>>,
    observer: Option<Arc<dyn DenialObserver>>,
    /// The number of the request's denials so far.
    denials: AtomicU32,
}

/// An observer is told of at most this many denials of one request, which may name any number of resources.
const OBSERVED_MAX: u32 = 10;

/// A receiver of a request's denials, as they happen. A check that only filters a response is not a denial.
pub trait DenialObserver: Send + Sync {
    fn denied(&self, denial: &AccessDenial<'_>);
}

/// An operation that a client has requested and may not do.
#[derive(Debug)]
pub struct AccessDenial<'a> {
    pub api_key: ApiKey,
    pub operation: Operation,
    pub resource_type: ResourceType,
    pub name: &'a str,
    pub rule: DecidingRule<'a>,
}

/// Why a permission is checked, which decides the level of its line in the authorizer's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CheckKind {
    /// The client has requested exactly this access.
    Access,
    /// The check only filters: a response leaves out the resources that the client may not see.
    Choice,
}

/// The client is not authorized for a resource of this type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NotAuthorized(pub ErrorCode);

impl From<NotAuthorized> for ErrorCode {
    fn from(forbidden: NotAuthorized) -> Self {
        forbidden.0
    }
}

impl NodeAuthorizer {
    /// Returns `None` if no authorizer is configured.
    pub fn new(rules: Option<Authorizer>) -> Option<Arc<Self>> {
        let rules = rules?;
        Some(Arc::new(Self { rules, ..Self::default() }))
    }

    fn entries_of(&self, principal: &Principal, acls: &Arc<AclIndex>) -> Arc<[Arc<Acl>]> {
        let cache = || self.cache.lock();
        let known = cache();
        if Arc::ptr_eq(&known.acls, acls)
            && let Some(entries) = known.by_principal.get(principal)
        {
            return Arc::clone(entries);
        }
        drop(known);
        let entries: Arc<[Arc<Acl>]> = acls.of_principal(principal.as_str()).cloned().collect();
        let mut known = cache();
        if !Arc::ptr_eq(&known.acls, acls) || PRINCIPALS_MAX <= known.by_principal.len() {
            *known = PrincipalAcls { acls: Arc::clone(acls), by_principal: HashMap::new() };
        }
        let by_principal = &mut known.by_principal;
        by_principal.insert(principal.clone(), Arc::clone(&entries));
        entries
    }

    /// Returns the permissions of a client that sends a request now.
    pub fn access_for(
        self: &Arc<Self>,
        acls: Arc<AclIndex>,
        principal: Principal,
        host: IpAddr,
        api_key: ApiKey,
    ) -> RequestAccess {
        RequestAccess(Some(Arc::new(AccessContext {
            authorization: Arc::clone(self),
            acls,
            principal,
            host: host.to_canonical(),
            api_key,
            audit: Mutex::default(),
            observer: None,
            denials: AtomicU32::new(0),
        })))
    }
}

impl RequestAccess {
    /// Reports the denials to `observer`. This has no effect if the value has been cloned before.
    pub fn observed_by(mut self, observer: &Arc<impl DenialObserver + 'static>) -> RequestAccess {
        if let Some(requester) = self.0.as_mut().and_then(Arc::get_mut) {
            requester.observer = Some(Arc::clone(observer) as Arc<dyn DenialObserver>);
        }
        self
    }

    /// Returns the same permissions with a separate log of decisions, so that they can outlive the request.
    pub fn detached(&self) -> RequestAccess {
        let Some(requester) = &self.0 else {
            return RequestAccess(None);
        };
        let acls = Arc::clone(&requester.acls);
        let principal = requester.principal.clone();
        requester.authorization.access_for(acls, principal, requester.host, requester.api_key)
    }

    pub fn has_authorizer(&self) -> bool {
        self.0.is_some()
    }

    pub fn topic(&self, operation: Operation, name: &str) -> Result<(), NotAuthorized> {
        let may = self.may(CheckKind::Access, operation, ResourceType::TOPIC, name);
        may.ok_or(NotAuthorized(ErrorCode::TopicAuthorizationFailed))
    }

    pub fn group(&self, operation: Operation, id: &str) -> Result<(), NotAuthorized> {
        let may = self.may(CheckKind::Access, operation, ResourceType::GROUP, id);
        may.ok_or(NotAuthorized(ErrorCode::GroupAuthorizationFailed))
    }

    pub fn transactional_id(&self, operation: Operation, id: &str) -> Result<(), NotAuthorized> {
        let kind = ResourceType::TRANSACTIONAL_ID;
        let may = self.may(CheckKind::Access, operation, kind, id);
        may.ok_or(NotAuthorized(ErrorCode::TransactionalIdAuthorizationFailed))
    }

    pub fn cluster(&self, operation: Operation) -> Result<(), NotAuthorized> {
        let may = self.may(CheckKind::Access, operation, ResourceType::CLUSTER, CLUSTER_NAME);
        may.ok_or(NotAuthorized(ErrorCode::ClusterAuthorizationFailed))
    }

    /// Like [`Self::cluster`], for callers that accept another permission too. A denial is neither an error nor logged as one.
    pub fn has_cluster(&self, operation: Operation) -> bool {
        self.may(CheckKind::Choice, operation, ResourceType::CLUSTER, CLUSTER_NAME)
    }

    /// Whether a topic, a group or a transactional id that the client did not request by name belongs in a response.
    pub fn sees_topic(&self, name: &str) -> bool {
        self.may(CheckKind::Choice, Operation::DESCRIBE, ResourceType::TOPIC, name)
    }

    pub fn sees_group(&self, id: &str) -> bool {
        self.may(CheckKind::Choice, Operation::DESCRIBE, ResourceType::GROUP, id)
    }

    pub fn sees_transactional_id(&self, id: &str) -> bool {
        let kind = ResourceType::TRANSACTIONAL_ID;
        self.may(CheckKind::Choice, Operation::DESCRIBE, kind, id)
    }

    /// Whether the client may perform the operation on the delegation tokens of another user.
    pub fn allows_on_user(&self, operation: Operation, user: &Principal) -> bool {
        self.may(CheckKind::Access, operation, ResourceType::USER, user.as_str())
    }

    /// Whether a delegation token belongs in a response.
    pub fn sees_token(&self, id: &str) -> bool {
        let kind = ResourceType::DELEGATION_TOKEN;
        self.may(CheckKind::Choice, Operation::DESCRIBE, kind, id)
    }

    /// Whether the client may see the configs of a topic that it creates.
    pub fn sees_configs(&self, topic: &str) -> bool {
        let operation = Operation::DESCRIBE_CONFIGS;
        self.may(CheckKind::Choice, operation, ResourceType::TOPIC, topic)
    }

    /// Checks that the client may create this topic, by a permission on the cluster or on the topic.
    pub fn create_topic(&self, name: &str) -> Result<(), NotAuthorized> {
        if self.has_cluster(Operation::CREATE) {
            Ok(())
        } else {
            self.topic(Operation::CREATE, name)
        }
    }

    /// Checks that the client may be an idempotent producer. The permission to write to any topic is enough.
    pub fn idempotent_write(&self) -> Result<(), NotAuthorized> {
        let Some(requester) = &self.0 else {
            return Ok(());
        };
        let is_allowed = self.has_cluster(Operation::IDEMPOTENT_WRITE)
            || requester.authorization.rules.allows_any(
                &requester.acls,
                &*requester.authorization.entries_of(&requester.principal, &requester.acls),
                requester.client(),
                Operation::WRITE,
                ResourceType::TOPIC,
            );
        if is_allowed { Ok(()) } else { self.cluster(Operation::IDEMPOTENT_WRITE) }
    }

    /// Returns those operations in `all` that the client may perform, as bits (KIP-430).
    pub fn operations(&self, all: i32, kind: ResourceType, name: &str) -> i32 {
        if self.0.is_none() {
            return all;
        }
        let codes = (0i8..31).filter(|code| all & (1 << code) != 0);
        let allowed =
            codes.filter(|code| self.may(CheckKind::Choice, Operation(*code), kind, name));
        allowed.fold(0, |bits, code| bits | 1 << code)
    }

    fn may(&self, check: CheckKind, operation: Operation, kind: ResourceType, name: &str) -> bool {
        match &self.0 {
            None => true,
            Some(requester) => requester.may(check, operation, kind, name),
        }
    }
}

impl AccessContext {
    fn client(&self) -> ClientIdentity<'_> {
        ClientIdentity { principal: &self.principal, host: self.host }
    }

    fn may(&self, check: CheckKind, operation: Operation, kind: ResourceType, name: &str) -> bool {
        let NodeAuthorizer { rules, allowed, denied, .. } = &*self.authorization;
        let rule = rules.decide(&self.acls, self.client(), operation, kind, name);
        let is_allowed = rule.allows();
        let count = if is_allowed { allowed } else { denied };
        count.fetch_add(1, Relaxed);
        let level = match (check, is_allowed) {
            (CheckKind::Access, false) => DecisionLevel::Denied,
            (CheckKind::Access, true) => DecisionLevel::Allowed,
            (CheckKind::Choice, _) => DecisionLevel::Filtered,
        };
        if level == DecisionLevel::Denied
            && let Some(observer) = &self.observer
            && self.denials.fetch_add(1, Relaxed) < OBSERVED_MAX
        {
            observer.denied(&AccessDenial {
                api_key: self.api_key,
                operation,
                resource_type: kind,
                name,
                rule,
            });
        }
        if level.is_enabled() {
            let mut audit = self.audit.lock();
            let audit = audit.get_or_insert_default();
            audit.record(level, operation, kind, name, rule);
        }
        is_allowed
    }
}

impl Drop for AccessContext {
    fn drop(&mut self) {
        let audit = self.audit.get_mut();
        if let Some(audit) = audit.take() {
            audit.write(&self.principal, self.host, self.api_key);
        }
    }
}

impl fmt::Debug for RequestAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            None => f.write_str("everything"),
            Some(requester) => write!(f, "those of {}", requester.principal),
        }
    }
}
