//! The checks of the names that a person types for a new ACL, quota, password or subject (pure).
//!
//! A broker stores any name, as Apache Kafka does, and a mistyped one then applies to no client. The tools and the console therefore
//! refuse such a name, and their error has the form that works. A removal is never checked, so that a stored mistake can be removed.

use protocol::topic_name;

use crate::{
    acl::{Acl, Operation, PatternType, ResourceType, WILDCARD, WILDCARD_PRINCIPAL},
    escape::is_special,
    principal::Principal,
};

/// Refuses an ACL that cannot match the requests that its author means.
pub fn check_acl(acl: &Acl) -> Result<(), String> {
    check_principal(&acl.principal)?;
    check_operation(acl.resource_type, acl.operation)?;
    check_resource(acl)?;
    check_ends("host", acl.host())?;
    match acl.host() {
        _ if acl.has_addresses() => Ok(()),
        host if host.eq_ignore_ascii_case("localhost") => Err(format!(
            "the host {host} is a name, and names are never resolved. Write 127.0.0.1, and ::1 in a second ACL."
        )),
        host => Err(format!(
            "the host {host} is neither an IP address nor a range such as 10.0.0.0/24. Names are never resolved."
        )),
    }
}

/// Refuses an operation that no request performs on a resource of this type. The message is that of `kafka-acls.sh`.
pub fn check_operation(kind: ResourceType, operation: Operation) -> Result<(), String> {
    use Operation as O;
    let own: &[Operation] = match kind {
        ResourceType::TOPIC => &[O::READ, O::WRITE, O::CREATE, O::DELETE, O::ALTER, O::DESCRIBE],
        ResourceType::GROUP => &[O::READ, O::DELETE, O::DESCRIBE],
        ResourceType::CLUSTER => {
            &[O::CREATE, O::ALTER, O::DESCRIBE, O::CLUSTER_ACTION, O::IDEMPOTENT_WRITE]
        }
        ResourceType::TRANSACTIONAL_ID => &[O::WRITE, O::DESCRIBE, O::TWO_PHASE_COMMIT],
        ResourceType::USER => &[O::CREATE_TOKENS, O::DESCRIBE_TOKENS],
        _ => &[O::DESCRIBE],
    };
    let has_configs = [ResourceType::TOPIC, ResourceType::GROUP, ResourceType::CLUSTER];
    let configs = [O::DESCRIBE_CONFIGS, O::ALTER_CONFIGS].iter();
    let configs = configs.filter(|_| has_configs.contains(&kind));
    let possible = own.iter().chain(configs).chain(&[O::ALL]);
    if possible.clone().any(|it| *it == operation) {
        return Ok(());
    }
    let possible: Vec<&str> = possible.map(|it| it.name()).collect();
    Err(format!("ResourceType {kind} only supports operations [{}]", possible.join(", ")))
}

/// Checks the name of a user as quotas and passwords have it, which is without the type of its principal.
pub fn check_user(name: &str) -> Result<(), String> {
    match name.split_once(':') {
        Some((kind, rest)) if trimmed(kind).eq_ignore_ascii_case("User") => {
            Err(format!("the name of a user has no type before it. Write \"{}\".", trimmed(rest)))
        }
        _ => check_exact("user", name),
    }
}

/// Checks a name that is compared as a whole, such as a client id, a group id or a subject. `noun` says which of them it is.
pub fn check_exact(noun: &str, name: &str) -> Result<(), String> {
    check_ends(noun, name)?;
    if name.ends_with(WILDCARD) {
        Err(format!("{name} is not a pattern. Write the whole name of one {noun}."))
    } else {
        Ok(())
    }
}

/// Whether `c` makes a name differ from how it looks. Such characters come with text from web pages and word processors.
pub fn is_invisible(c: char) -> bool {
    is_special(c)
        || matches!(
            c,
            '\u{a0}' | '\u{ad}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{202f}' | '\u{2060}'
        )
}

fn check_principal(text: &str) -> Result<(), String> {
    let meant = trimmed(text.split_once(':').map_or(text, |(_, name)| name));
    match Principal::parse(text) {
        _ if text == WILDCARD_PRINCIPAL => Ok(()),
        _ if meant.is_empty() => Err("a principal has a name, as in User:alice.".to_owned()),
        Some(it) if it.kind() == "User" && it.name() == meant => check_user(meant),
        _ => Err(format!("no client has the principal \"{text}\". Write \"User:{meant}\".")),
    }
}

fn check_resource(acl: &Acl) -> Result<(), String> {
    let name = &*acl.name;
    let is_literal = acl.pattern_type == PatternType::LITERAL;
    check_ends("resource", name)?;
    if name == WILDCARD && is_literal {
        return Ok(());
    }
    if name.starts_with(WILDCARD) || name.ends_with(WILDCARD) {
        let prefix = name.trim_end_matches(['.', '*']);
        let prefix = if prefix.is_empty() || prefix.contains('*') { "a prefix" } else { prefix };
        return Err(format!(
            "{name} is not a pattern. Write {prefix} with the pattern type prefixed, or a literal * for all names."
        ));
    }
    match acl.resource_type {
        // `.` is a prefix of valid names, although it is not one itself.
        ResourceType::TOPIC if is_literal || !name.trim_matches('.').is_empty() => {
            topic_name::check(name).map_err(|why| {
                format!("no topic can be named {name}: {why}. Each topic needs an ACL of its own.")
            })
        }
        ResourceType::USER if is_literal => check_principal(name),
        _ => Ok(()),
    }
}

fn check_ends(noun: &str, name: &str) -> Result<(), String> {
    match trimmed(name) {
        meant if meant == name => Ok(()),
        "" => Err(format!("the {noun} has only spaces or invisible characters.")),
        meant => Err(format!(
            "the {noun} \"{name}\" begins or ends with a space or an invisible character. Write \"{meant}\"."
        )),
    }
}

fn trimmed(name: &str) -> &str {
    name.trim_matches(|c: char| c.is_whitespace() || is_invisible(c))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl::{AclFields, Permission};

    #[test]
    fn an_acl_that_matches_no_request_is_refused_with_the_form_that_works() {
        for (words, advice) in [
            ("User:carol|Write|Topic|Literal|pay|*", ""),
            ("User:*|All|Topic|Literal|*|10.0.0.0/8", ""),
            ("User:CN=*.example.com,O=a:b|Read|Group|Literal|a b|::1", ""),
            ("User:carol|Read|Topic|Prefixed|.|*", ""),
            ("User:carol|CreateTokens|User|Literal|User:bob|*", ""),
            ("User:carol |Write|Topic|Literal|pay|*", "Write \"User:carol\"."),
            ("User: carol|Write|Topic|Literal|pay|*", "Write \"User:carol\"."),
            ("User:carol\u{200b}|Write|Topic|Literal|pay|*", "Write \"User:carol\"."),
            ("user:carol|Write|Topic|Literal|pay|*", "Write \"User:carol\"."),
            ("carol|Write|Topic|Literal|pay|*", "Write \"User:carol\"."),
            ("*|Write|Topic|Literal|pay|*", "Write \"User:*\"."),
            ("User:|Write|Topic|Literal|pay|*", "User:alice"),
            ("User:User:carol|Write|Topic|Literal|pay|*", "Write \"carol\"."),
            ("User:car*|Write|Topic|Literal|pay|*", "not a pattern"),
            ("User:carol|Write|Topic|Literal|pay*|*", "Write pay with the pattern type prefixed"),
            ("User:carol|Read|Group|Prefixed|pay.*|*", "Write pay with"),
            ("User:carol|Read|Group|Prefixed|*|*", "a literal *"),
            ("User:carol|Read|Group|Literal|*-app|*", "Write a prefix"),
            ("User:carol|Read|Group|Literal|app |*", "Write \"app\"."),
            ("User:carol|Write|Topic|Literal|a,b|*", "no topic"),
            ("User:carol|Write|Group|Literal|app|*", "[READ, DELETE, DESCRIBE,"),
            ("User:carol|CreateTokens|User|Literal|bob|*", "Write \"User:bob\"."),
            ("User:carol|Write|Topic|Literal|pay|localhost", "Write 127.0.0.1"),
            ("User:carol|Write|Topic|Literal|pay|10.0.0.1 ", "Write \"10.0.0.1\"."),
            ("User:carol|Write|Topic|Literal|pay|10.0.0.0/33", "nor a range"),
        ] {
            let parts: Vec<&str> = words.split('|').collect();
            let acl = Acl::new(&AclFields {
                principal: parts[0],
                operation: Operation::parse(parts[1]).unwrap().0,
                resource_type: ResourceType::parse(parts[2]).unwrap().0,
                pattern_type: PatternType::parse(parts[3]).unwrap().0,
                name: parts[4],
                host: parts[5],
                permission: Permission::DENY.0,
            });
            let why = check_acl(&acl).err().unwrap_or_default();
            assert!(why.contains(advice) && why.is_empty() == advice.is_empty(), "{words}: {why}");
        }
    }

    #[test]
    fn a_user_is_named_without_a_type_and_without_spaces_around_it() {
        for name in ["carol", "CN=a:b", "Carol Smith", "users:carol"] {
            assert_eq!(check_user(name), Ok(()));
        }
        for name in ["User:carol", "user: carol", "carol ", "\u{feff}carol"] {
            assert!(check_user(name).unwrap_err().ends_with("Write \"carol\"."), "{name}");
        }
        assert!(check_user("*").is_err() && check_user(" ").is_err());
    }
}
