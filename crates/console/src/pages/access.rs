//! Users, ACLs and quotas. Each page needs the permission of the Kafka request that shows the same facts.

mod acls;
mod check;
mod quotas;
mod users;

use axum::{Router, routing::get};
use maud::{Html, html};
use security::acl::{Operation, WILDCARD};

pub(super) use self::quotas::limit;
use crate::{
    context::PageCx,
    reports::events::AclEntry,
    ui::{self, Page, PageError, PageResult, Section, Sentence, link},
};

/// A link to the form of a change, with its fields filled in.
pub(super) struct Remedy {
    pub(super) label: String,
    pub(super) action: &'static str,
    pub(super) params: Vec<(&'static str, String)>,
}

pub(super) fn routes() -> Router {
    Router::new()
        .route("/access", get(users::page))
        .route("/access/acls", get(acls::page))
        .route("/access/audit", get(super::audit::page))
        .route("/access/check", get(check::page))
        .route("/access/quotas", get(quotas::page))
        .route("/topic/acls", get(acls::of_topic))
}

/// Fails with 403 unless the user may do `operation` on the cluster.
pub(super) fn require(cx: &PageCx, operation: Operation) -> PageResult<()> {
    if cx.access().has_cluster(operation) {
        Ok(())
    } else {
        Err(PageError::forbidden(format!("{operation} on the cluster")))
    }
}

/// Names a resource, as in `the topic orders`. `kind` is Kafka's constant.
pub(super) fn resource(kind: &str, name: &str) -> Sentence {
    match kind {
        "CLUSTER" => sentence! { "the cluster" },
        "TOPIC" => sentence! { "the topic " (link::topic(name)) },
        "GROUP" => sentence! { "the group " (link::group(name)) },
        _ => sentence! { "the " (kind.to_lowercase().replace('_', " ")) " " (name) },
    }
}

/// Describes an ACL, as in `DENY User:alice WRITE on TOPIC orders`, with a link to the principal's ACLs.
pub(super) fn entry(acl: &AclEntry) -> Sentence {
    sentence! {
        [Link(ui::url("/access/acls", &[("principal", &acl.principal)])):
            [Code:
                (acl.permission) " " (acl.principal) " " (acl.operation) " on " (acl.resource_type) " "
                [if acl.pattern == "PREFIXED" => "with the prefix "] (acl.resource_name)
                [if acl.host != WILDCARD => " from " (acl.host)]
            ]
        ]
    }
}

impl Remedy {
    /// Adds an ACL for exactly this resource, from any host.
    pub(super) fn allow(principal: &str, operation: &str, kind: &str, name: &str) -> Self {
        let acl = AclEntry {
            principal: principal.to_owned(),
            host: WILDCARD.to_owned(),
            operation: operation.to_owned(),
            permission: "ALLOW".to_owned(),
            resource_type: kind.to_owned(),
            resource_name: name.to_owned(),
            pattern: "LITERAL".to_owned(),
        };
        Self::of_acl(format!("Allow {operation}"), "add-acl", acl)
    }

    pub(super) fn remove(acl: &AclEntry) -> Self {
        Self::of_acl("Remove the ACL".to_owned(), "remove-acl", acl.clone())
    }

    /// Renders the button that leads to the form. A read-only console has none.
    pub(super) fn button(&self, cx: &PageCx) -> Html {
        let params = self.params.iter().map(|(name, value)| (*name, &**value));
        ui::action(cx, &self.label, self.action, &params.collect::<Vec<_>>())
    }

    fn of_acl(label: String, action: &'static str, acl: AclEntry) -> Self {
        let params = vec![
            ("principal", acl.principal),
            ("host", acl.host),
            ("operation", acl.operation),
            ("permission", acl.permission),
            ("resource_type", acl.resource_type),
            ("resource_name", acl.resource_name),
            ("pattern", acl.pattern),
        ];
        Self { label, action, params }
    }
}

pub(super) fn frame(cx: &PageCx) -> Page {
    Page::new(cx, Section::Access, "Access").tabs(&[
        ("Users", "/access".to_owned()),
        ("ACLs", "/access/acls".to_owned()),
        ("Quotas", "/access/quotas".to_owned()),
        ("Check", "/access/check".to_owned()),
        ("Audit log", "/access/audit".to_owned()),
    ])
}

fn no_authorizer() -> Html {
    ui::empty(
        html! { "This node has no authorizer, so every client may do everything. To use ACLs, set this and " code { "super.users" } " on every node:" },
        Some("authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    )
}
