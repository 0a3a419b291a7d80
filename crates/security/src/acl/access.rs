//! The permissions of the sender of a request.
//!
//! Every request carries its [`Access`]. A handler gets a topic, a group or a transactional id for a client only if the client is
//! authorized for it: `Broker::partition_for`, `Broker::call_group_for` and the like check here first. Without an authorizer
//! everything is allowed, and a check costs one comparison with `None`.
//!
//! - The ACLs are those of the moment when the request arrived. Their index is part of the cluster image, so a request sees all of a
//!   change or none of it.
//! - A request's audit lines are written when its [`Access`] is dropped, at most 1,000 for each level. State that outlives the request
//!   keeps [`Access::detached`].

mod audit;

use std::{
    collections::HashMap,
    fmt,
    net::IpAddr,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU32, AtomicU64, Ordering::Relaxed},
    },
};

use protocol::{api::ApiKey, error::ErrorCode};

use audit::{Audit, Level};

use super::{
    Acl, CLUSTER_NAME, Operation, ResourceType,
    authorizer::{Authorizer, Client, Rule},
    list::Acls,
};
use crate::principal::Principal;

/// The authorizer of this node, with the counts of its decisions.
#[derive(Debug, Default)]
pub struct Authorization {
    pub rules: Authorizer,
    pub allowed: AtomicU64,
    pub denied: AtomicU64,
    owned: Mutex<PrincipalAcls>,
}

/// A cache of each principal's ACL entries. Many producers that start at once need them, and each lookup would otherwise walk
/// through all entries.
#[derive(Debug, Default)]
struct PrincipalAcls {
    /// The ACLs for which the cache is valid.
    acls: Arc<Acls>,
    by_principal: HashMap<Principal, Arc<[Arc<Acl>]>>,
}

/// How many principals are remembered.
const OWNERS_MAX: usize = 10_000;

/// The permissions of the sender of one request, by the ACLs at the time when it arrived.
///
/// The request's lines of the authorizer's log are written when the last clone is dropped. State that outlives the request keeps
/// [`Access::detached`].
#[derive(Clone, Default)]
pub struct Access(Option<Arc<Requester>>);

struct Requester {
    authorization: Arc<Authorization>,
    acls: Arc<Acls>,
    principal: Principal,
    host: IpAddr,
    api_key: ApiKey,
    /// `None` until a decision is to be logged, so that an allowed request takes no lock and no memory for it.
    audit: Mutex<Option<Box<Audit>>>,
    observer: Option<Arc<dyn DenialObserver>>,
    /// How many denials the request has had.
    denials: AtomicU32,
}

/// An observer hears of this many denials of one request, which may name any number of resources.
const OBSERVED_MAX: u32 = 10;

/// Hears of a request's denials as they happen. Checks that only filter a response are no denials.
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
    pub rule: Rule<'a>,
}

/// Whether the authorizer's log hears of a denial.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Aim {
    /// The client has requested exactly this access.
    Access,
    /// The check only filters: a response leaves out the resources that the client may not see.
    Choice,
}

/// The client is not authorized for a resource of this type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Forbidden(pub ErrorCode);

impl From<Forbidden> for ErrorCode {
    fn from(forbidden: Forbidden) -> Self {
        forbidden.0
    }
}

impl Authorization {
    /// `None` without an authorizer.
    pub fn new(rules: Option<Authorizer>) -> Option<Arc<Self>> {
        let rules = rules?;
        Some(Arc::new(Self { rules, ..Self::default() }))
    }

    fn entries_of(&self, principal: &Principal, acls: &Arc<Acls>) -> Arc<[Arc<Acl>]> {
        let owned = || self.owned.lock().unwrap_or_else(PoisonError::into_inner);
        let known = owned();
        if Arc::ptr_eq(&known.acls, acls)
            && let Some(entries) = known.by_principal.get(principal)
        {
            return Arc::clone(entries);
        }
        drop(known);
        let entries: Arc<[Arc<Acl>]> = acls.of_principal(principal.as_str()).cloned().collect();
        let mut known = owned();
        if !Arc::ptr_eq(&known.acls, acls) || OWNERS_MAX <= known.by_principal.len() {
            *known = PrincipalAcls { acls: Arc::clone(acls), by_principal: HashMap::new() };
        }
        let by_principal = &mut known.by_principal;
        by_principal.insert(principal.clone(), Arc::clone(&entries));
        entries
    }

    /// The permissions of a client that sends a request now.
    pub fn access_for(
        self: &Arc<Self>,
        acls: Arc<Acls>,
        principal: Principal,
        host: IpAddr,
        api_key: ApiKey,
    ) -> Access {
        Access(Some(Arc::new(Requester {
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

impl Access {
    /// Has `observer` hear of the denials. It has no effect on an `Access` that was cloned before.
    pub fn observed_by(mut self, observer: &Arc<impl DenialObserver + 'static>) -> Access {
        if let Some(requester) = self.0.as_mut().and_then(Arc::get_mut) {
            requester.observer = Some(Arc::clone(observer) as Arc<dyn DenialObserver>);
        }
        self
    }

    /// The same permissions, with lines of their own in the authorizer's log.
    pub fn detached(&self) -> Access {
        let Some(requester) = &self.0 else {
            return Access(None);
        };
        let acls = Arc::clone(&requester.acls);
        let principal = requester.principal.clone();
        requester.authorization.access_for(acls, principal, requester.host, requester.api_key)
    }

    /// Is there an authorizer?
    pub fn is_guarded(&self) -> bool {
        self.0.is_some()
    }

    pub fn topic(&self, operation: Operation, name: &str) -> Result<(), Forbidden> {
        let may = self.may(Aim::Access, operation, ResourceType::TOPIC, name);
        may.ok_or(Forbidden(ErrorCode::TopicAuthorizationFailed))
    }

    pub fn group(&self, operation: Operation, id: &str) -> Result<(), Forbidden> {
        let may = self.may(Aim::Access, operation, ResourceType::GROUP, id);
        may.ok_or(Forbidden(ErrorCode::GroupAuthorizationFailed))
    }

    pub fn transactional_id(&self, operation: Operation, id: &str) -> Result<(), Forbidden> {
        let kind = ResourceType::TRANSACTIONAL_ID;
        let may = self.may(Aim::Access, operation, kind, id);
        may.ok_or(Forbidden(ErrorCode::TransactionalIdAuthorizationFailed))
    }

    pub fn cluster(&self, operation: Operation) -> Result<(), Forbidden> {
        let may = self.may(Aim::Access, operation, ResourceType::CLUSTER, CLUSTER_NAME);
        may.ok_or(Forbidden(ErrorCode::ClusterAuthorizationFailed))
    }

    /// Like [`Self::cluster`], where another permission would do as well: a denial is neither an error nor audited as one.
    pub fn has_cluster(&self, operation: Operation) -> bool {
        self.may(Aim::Choice, operation, ResourceType::CLUSTER, CLUSTER_NAME)
    }

    /// Whether a topic, a group or a transactional id that the client did not request by name belongs in a response.
    pub fn sees_topic(&self, name: &str) -> bool {
        self.may(Aim::Choice, Operation::DESCRIBE, ResourceType::TOPIC, name)
    }

    pub fn sees_group(&self, id: &str) -> bool {
        self.may(Aim::Choice, Operation::DESCRIBE, ResourceType::GROUP, id)
    }

    pub fn sees_transactional_id(&self, id: &str) -> bool {
        let kind = ResourceType::TRANSACTIONAL_ID;
        self.may(Aim::Choice, Operation::DESCRIBE, kind, id)
    }

    /// May the client do this to the delegation tokens of another user?
    pub fn may_of_user(&self, operation: Operation, user: &Principal) -> bool {
        self.may(Aim::Access, operation, ResourceType::USER, user.as_str())
    }

    /// Whether a delegation token belongs in a response.
    pub fn sees_token(&self, id: &str) -> bool {
        let kind = ResourceType::DELEGATION_TOKEN;
        self.may(Aim::Choice, Operation::DESCRIBE, kind, id)
    }

    /// May the client see the configs of a topic that it creates?
    pub fn sees_configs(&self, topic: &str) -> bool {
        let operation = Operation::DESCRIBE_CONFIGS;
        self.may(Aim::Choice, operation, ResourceType::TOPIC, topic)
    }

    /// May the client create this topic, by a permission on the cluster or on the topic?
    pub fn create_topic(&self, name: &str) -> Result<(), Forbidden> {
        if self.has_cluster(Operation::CREATE) {
            Ok(())
        } else {
            self.topic(Operation::CREATE, name)
        }
    }

    /// May the client number its batches, so that none is written twice?
    pub fn idempotent_write(&self) -> Result<(), Forbidden> {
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
        let allowed = codes.filter(|code| self.may(Aim::Choice, Operation(*code), kind, name));
        allowed.fold(0, |bits, code| bits | 1 << code)
    }

    fn may(&self, aim: Aim, operation: Operation, kind: ResourceType, name: &str) -> bool {
        match &self.0 {
            None => true,
            Some(requester) => requester.may(aim, operation, kind, name),
        }
    }
}

impl Requester {
    fn client(&self) -> Client<'_> {
        Client { principal: &self.principal, host: self.host }
    }

    fn may(&self, aim: Aim, operation: Operation, kind: ResourceType, name: &str) -> bool {
        let Authorization { rules, allowed, denied, .. } = &*self.authorization;
        let rule = rules.decide(&self.acls, self.client(), operation, kind, name);
        let is_allowed = rule.allows();
        let count = if is_allowed { allowed } else { denied };
        count.fetch_add(1, Relaxed);
        let level = match (aim, is_allowed) {
            (Aim::Access, false) => Level::Denied,
            (Aim::Access, true) => Level::Allowed,
            (Aim::Choice, _) => Level::Filtered,
        };
        if level == Level::Denied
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
            let mut audit = self.audit.lock().unwrap_or_else(PoisonError::into_inner);
            let audit = audit.get_or_insert_default();
            audit.record(level, operation, kind, name, rule);
        }
        is_allowed
    }
}

impl Drop for Requester {
    fn drop(&mut self) {
        let audit = self.audit.get_mut().unwrap_or_else(PoisonError::into_inner);
        if let Some(audit) = audit.take() {
            audit.write(&self.principal, self.host, self.api_key);
        }
    }
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            None => f.write_str("everything"),
            Some(requester) => write!(f, "those of {}", requester.principal),
        }
    }
}
