//! The list of ACLs: all of them, a principal's, or those that apply to a topic.

use maud::{Html, ToHtml, html};
use security::acl::{
    Acl, Operation, PatternType, Permission, ResourceType, WILDCARD, filter::AclFilter,
};

use super::{Remedy, frame, no_authorizer, require};
use crate::{
    context::PageCx,
    ui::{self, Ascending, Level, Page, PageResult, Table, link},
};

pub(super) async fn page(cx: PageCx) -> PageResult<Page> {
    require(&cx, Operation::DESCRIBE)?;
    if !cx.access().has_authorizer() {
        return Ok(frame(&cx).body(no_authorizer()));
    }
    let image = cx.image();
    let principal = cx.params.get("principal");
    let acls: Vec<&Acl> = match principal {
        "" => image.acls.iter().map(|acl| &**acl).collect(),
        _ => image.acls.of_principal(principal).map(|acl| &**acl).collect(),
    };
    let empty = match principal {
        "" => html! { "There are no ACLs. " (default_rule(&cx)) },
        _ => html! { "No ACL applies to " (principal) "." },
    };
    let body = html! {
        @if !principal.is_empty() {
            p { "The ACLs of " (principal) ", and those for all users. " a href="/access/acls" { "Show all ACLs" } }
        }
        (table(&cx, acls, empty))
    };
    let add = ui::action(&cx, "Add an ACL", "add-acl", &[("principal", principal)]);
    Ok(frame(&cx).actions(add).body(body))
}

pub(super) async fn of_topic(cx: PageCx) -> PageResult<Page> {
    let name = cx.params.get("name");
    let page = ui::topic_page(&cx, name)?;
    if !cx.access().has_cluster(Operation::DESCRIBE) {
        let why = html! { "The ACLs of a topic need DESCRIBE on the cluster." };
        return Ok(page.body(ui::empty(why, None)));
    }
    if !cx.access().has_authorizer() {
        return Ok(page.body(no_authorizer()));
    }
    let filter = AclFilter {
        resource_type: ResourceType::TOPIC,
        pattern_type: PatternType::MATCH,
        name: Some(name.to_owned()),
        ..AclFilter::EVERYTHING
    };
    let image = cx.image();
    let acls = image.acls.iter().map(|acl| &**acl).filter(|acl| filter.matches(acl));
    let empty = html! { "No ACL applies to this topic. " (default_rule(&cx)) };
    let params = [("resource_type", "TOPIC"), ("resource_name", name)];
    let actions = html! {
        a.button href=(ui::url("/access/check", &params)) { "Check a permission" }
        (ui::action(&cx, "Add an ACL", "add-acl", &params))
    };
    Ok(page.actions(actions).body(table(&cx, acls.collect(), empty)))
}

fn table(cx: &PageCx, acls: Vec<&Acl>, empty: Html) -> Html {
    Table::new(cx, "", acls)
        .search(|acl| &acl.principal)
        .search(|acl| &acl.name)
        .column("Principal", |acl| html! {
            a href=(ui::url("/access/acls", &[("principal", &acl.principal)])) { (&*acl.principal) }
        })
        .sorted_by(|&acl| (&acl.principal, acl.resource_type, &acl.name, acl.operation))
        .column("Permission", |acl| match acl.permission {
            Permission::ALLOW => ui::badge(Level::Good, acl.permission),
            _ => ui::badge(Level::Critical, acl.permission),
        })
        .sorted_by(|acl| acl.permission)
        .column("Operation", |acl| acl.operation.name())
        .sorted_by(|acl| acl.operation.name())
        .column("Type", |acl| acl.resource_type.word())
        .sorted_by(|acl| acl.resource_type.word())
        .column("Resource", |acl| pattern(acl))
        .sorted_by(|&acl| &acl.name)
        .column("Host", |acl| acl.host().to_owned())
        .number("", |&acl| Remedy { label: "Remove".to_owned(), ..Remedy::remove(&acl.into()) }.button(cx))
        .default_sort("Principal", Ascending)
        .empty(ui::empty(empty, None))
        .render()
}

fn pattern(acl: &Acl) -> Html {
    let name = &*acl.name;
    match (acl.pattern_type, acl.resource_type) {
        (PatternType::PREFIXED, _) => html! { (name) span.muted { " (prefix)" } },
        _ if name == WILDCARD => html! { (name) span.muted { " (all)" } },
        (_, ResourceType::TOPIC) => link::topic(name).to_html(),
        (_, ResourceType::GROUP) => link::group(name).to_html(),
        _ => html! { (name) },
    }
}

fn default_rule(cx: &PageCx) -> Html {
    let is_open = cx.config().authorizer.as_ref().is_some_and(|it| it.allow_if_no_acl);
    html! {
        @if is_open { "Every client has access, because " code { "allow.everyone.if.no.acl.found" } " is true." }
        @else { "Only super users have access." }
    }
}
