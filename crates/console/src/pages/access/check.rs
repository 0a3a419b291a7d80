//! Whether a principal may do an operation, with the rule that decides. The authorizer's own function decides here too.

use std::net::IpAddr;

use maud::{Html, html};
use security::{
    acl::{
        CLUSTER_NAME, Operation, ResourceType,
        authorizer::{Authorizer, ClientIdentity, DecidingRule},
    },
    principal::Principal,
};

use super::{Remedy, entry, frame, no_authorizer, require, resource};
use crate::{
    context::PageCx,
    reports::events::AclEntry,
    ui::{self, Finding, Level, Page, PageResult},
};

struct PermissionQuery<'a> {
    principal: Principal,
    host: IpAddr,
    operation: Operation,
    kind: ResourceType,
    name: &'a str,
}

pub(super) async fn page(cx: PageCx) -> PageResult<Page> {
    require(&cx, Operation::DESCRIBE)?;
    let config = cx.config();
    let Some(authorizer) = &config.authorizer else {
        return Ok(frame(&cx).body(no_authorizer()));
    };
    let outcome = match cx.params.get("principal").trim() {
        "" => {
            html! { p.muted { "Enter a principal to see whether it may do an operation, and which rule decides." } }
        }
        principal => match question(&cx, principal) {
            Ok(question) => ui::findings(vec![decide(&cx, authorizer, &question)]),
            Err(why) => html! { p.error { (why) } },
        },
    };
    Ok(frame(&cx).body(html! { (form(&cx)) (outcome) }))
}

fn question<'a>(cx: &'a PageCx, principal: &str) -> Result<PermissionQuery<'a>, String> {
    let param = |name| cx.params.get(name);
    let operation = Operation::parse(param("operation")).filter(is_requestable);
    let kind = ResourceType::parse(param("resource_type")).filter(|it| *it != ResourceType::ANY);
    let kind = kind.ok_or("Choose a resource type.")?;
    let host = match param("host").trim() {
        "" => cx.user.address.ip(),
        host => host.parse().map_err(|_| format!("The host \"{host}\" is not an IP address."))?,
    };
    Ok(PermissionQuery {
        principal: Principal::parse(principal).unwrap_or_else(|| Principal::user(principal)),
        host: host.to_canonical(),
        operation: operation.ok_or("Choose an operation.")?,
        kind,
        name: match (kind, param("resource_name")) {
            (ResourceType::CLUSTER, _) => CLUSTER_NAME,
            (_, "") => return Err("Enter the name of the resource.".to_owned()),
            (_, name) => name,
        },
    })
}

fn decide(cx: &PageCx, authorizer: &Authorizer, question: &PermissionQuery<'_>) -> Finding {
    let &PermissionQuery { ref principal, host, operation, kind, name } = question;
    let image = cx.image();
    let rule =
        authorizer.decide(&image.acls, ClientIdentity { principal, host }, operation, kind, name);
    let remedy = match rule {
        DecidingRule::DefaultDeny => {
            Some(Remedy::allow(principal.as_str(), operation.name(), kind.name(), name))
        }
        DecidingRule::Matching(acl) if !rule.allows() => Some(Remedy::remove(&acl.into())),
        _ => None,
    };
    let sentence = sentence! {
        (principal) " at " (host) (if rule.allows() { " may " } else { " may not " }) (operation) " " (resource(kind.name(), name)) ": "
        (match rule {
            DecidingRule::SuperUser => sentence! { "the principal is in " [Code: "super.users"] "." },
            DecidingRule::Matching(acl) => sentence! { "the ACL " (entry(&AclEntry::from(acl))) (if rule.allows() { " allows it." } else { " denies it." }) },
            DecidingRule::DefaultAllow => sentence! { "the resource has no ACL, and " [Code: "allow.everyone.if.no.acl.found"] " is true." },
            DecidingRule::DefaultDeny => sentence! { "no ACL allows it." },
        })
        [if let Some(remedy) = remedy => (ui::page_only(html! { .remedies { (remedy.button(cx)) } }))]
    };
    Finding { level: if rule.allows() { Level::Good } else { Level::Critical }, sentence }
}

fn form(cx: &PageCx) -> Html {
    let param = |name| cx.params.get(name);
    let operation = Operation::parse(param("operation")).unwrap_or(Operation::WRITE);
    let operations = Operation::ALL_NAMES.iter().filter(|(it, _)| is_requestable(it));
    let kind = ResourceType::parse(param("resource_type"));
    let kinds = ResourceType::ALL_NAMES.iter().filter(|(it, _)| *it != ResourceType::ANY);
    html! {
        form.filters action="/access/check" {
            label { "Principal" input name="principal" value=(param("principal")) placeholder="User:alice" required; }
            label { "Operation" select name="operation" {
                @for (it, name) in operations { option selected[*it == operation] { (name) } }
            } }
            label { "Type" select name="resource_type" {
                @for (it, name) in kinds { option selected[Some(*it) == kind] { (name) } }
            } }
            label { "Resource" input name="resource_name" value=(param("resource_name")) placeholder="orders"; }
            label { "Host" input name="host" value=(param("host")) placeholder=(cx.user.address.ip()); }
            button.primary { "Check" }
        }
    }
}

/// `ANY` is for filters and `ALL` for entries: no request needs either.
fn is_requestable(operation: &Operation) -> bool {
    ![Operation::ANY, Operation::ALL].contains(operation)
}
