//! The authorizer's settings: `authorizer.class.name`, and the keys that the authorizer reads.

use security::{acl::authorizer::Authorizer, principal::Principal};

use crate::{
    Config,
    listeners::Protocol,
    settings::{Reader, Settings},
};

const CLASS: &str = "authorizer.class.name";
pub(super) const SUPER_USERS: &str = "super.users";
pub(super) const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";

const STANDARD: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// Those of Apache Kafka before 4.0, which kept the lists in ZooKeeper and decided alike.
const BEFORE: [&str; 2] =
    ["kafka.security.authorizer.AclAuthorizer", "kafka.security.auth.SimpleAclAuthorizer"];

impl Config {
    /// Whether `super.users` names the principal. The setting identifies other nodes even without an authorizer.
    pub fn is_super_user(&self, principal: &Principal) -> bool {
        let users = self.settings.set_value(SUPER_USERS).unwrap_or_default();
        Authorizer::super_users(users).is_ok_and(|it| it.contains(principal.as_str()))
    }
}

pub(super) fn read(read: &mut Reader<'_>) -> Option<Authorizer> {
    let class = read.text(CLASS);
    let super_users = read.text_of_plugin(SUPER_USERS);
    let allow = read.text_of_plugin(ALLOW_EVERYONE).trim();
    if class.is_empty() {
        return None;
    }
    if class != STANDARD && !BEFORE.contains(&&*class) {
        read.refuse(
            CLASS,
            &format!("Java classes cannot be loaded, so who may do what would be unknown. The rules of {STANDARD} are built in"),
        );
    }
    let super_users = Authorizer::super_users(super_users).unwrap_or_else(|bad| {
        read.refuse_plugin(
            SUPER_USERS,
            &format!("`{bad}` has no type before its name: write User:{bad}. Between users are semicolons"),
        );
        Default::default()
    });
    Some(Authorizer { super_users, allow_if_no_acl: allow.eq_ignore_ascii_case("true") })
}

/// Warnings about settings that are valid but probably unintended.
pub(super) fn warnings(settings: &Settings, config: &Config) -> Vec<String> {
    let mut warnings = Vec::new();
    let origin = |key| match settings.origin(key) {
        Some(origin) => origin.to_string(),
        None => "default".to_owned(),
    };
    let Some(authorizer) = &config.authorizer else {
        if settings.is_set(SUPER_USERS) || settings.is_set(ALLOW_EVERYONE) {
            warnings.push(format!(
                "{SUPER_USERS} and {ALLOW_EVERYONE} restrict no client without {CLASS}: every client may do everything. Set {CLASS}={STANDARD}"
            ));
        }
        return warnings;
    };
    let class = settings.set_value(CLASS).unwrap_or_default().trim();
    if class != STANDARD {
        warnings.push(format!(
            "{CLASS} ({}) is {class}, which Apache Kafka has no more: taken for {STANDARD}",
            origin(CLASS)
        ));
    }
    let users = authorizer.super_users.iter();
    let others = users.filter(|user| !user.starts_with("User:"));
    warnings.extend(others.map(|user| {
        let name = user.split_once(':').map_or(&**user, |(_, name)| name);
        format!(
            "{SUPER_USERS} ({}) names {user}, and no client is of that type: write User:{name}",
            origin(SUPER_USERS)
        )
    }));
    let joined =
        authorizer.super_users.iter().filter(|user| user.replace(' ', "").contains(",User:"));
    warnings.extend(joined.map(|user| {
        format!(
            "{SUPER_USERS} ({}) names the one user `{user}`: between users are semicolons",
            origin(SUPER_USERS)
        )
    }));
    let anonymous = Principal::anonymous();
    let is_open = |protocol: Protocol| protocol == Protocol::Plaintext;
    let open = config.listeners.iter().filter(|it| is_open(it.protocol));
    let open: Vec<&str> = open.map(|listener| &*listener.name).collect();
    if authorizer.is_super_user(&anonymous) {
        if !open.is_empty() {
            warnings.push(format!(
                "{anonymous} is a super user ({}), and so is every client that connects to {}, which has no authentication",
                origin(SUPER_USERS),
                open.join(", ")
            ));
        }
        return warnings;
    }
    let mut inner: Vec<&str> =
        open.into_iter().filter(|name| *name == config.inter_broker_listener_name).collect();
    let controllers = config.controller_listeners.iter();
    let controllers = controllers.filter(|it| is_open(it.protocol));
    inner.extend(controllers.map(|listener| &*listener.name));
    if !config.is_whole_quorum() && !inner.is_empty() {
        warnings.push(format!(
            "nodes reach each other over {} without authentication, as {anonymous}, who needs CLUSTER_ACTION on the cluster: let them \
             authenticate, or add {anonymous} to {SUPER_USERS} if only nodes can connect there",
            inner.join(", ")
        ));
    }
    warnings
}
