//! The principals that the cluster knows, and the delegation tokens. No page has a salt, a key or an HMAC.

use std::collections::BTreeMap;

use kafka_protocol::messages::{
    DescribeDelegationTokenRequest, describe_delegation_token_response::DescribedDelegationToken,
};
use maud::{Html, html};
use security::{acl::Operation, sasl::scram::ScramHash};

use super::frame;
use crate::{
    context::PageCx,
    ui::{self, Level, Page, PageResult, Table, fmt},
};

#[derive(Default)]
struct UserRow {
    /// The SCRAM mechanisms for which the user has a password.
    mechanisms: Vec<&'static str>,
    acls: usize,
    is_super_user: bool,
}

pub(super) async fn page(cx: PageCx) -> PageResult<Page> {
    let tokens = tokens(&cx).await;
    let set = ui::action(&cx, "Set a password", "set-password", &[]);
    Ok(frame(&cx).actions(set).body(html! {
        (users(&cx))
        @if let Some(tokens) = tokens { (ui::card("Delegation tokens", tokens)) }
    }))
}

fn users(cx: &PageCx) -> Html {
    let image = cx.image();
    let config = cx.config();
    let access = cx.access();
    if !access.has_cluster(Operation::DESCRIBE) {
        return ui::empty(html! { "The list of users needs DESCRIBE on the cluster." }, None);
    }
    let mut users: BTreeMap<String, UserRow> = BTreeMap::new();
    // `sordini apply` has a marker for each of its topics, and these would bury the users.
    let credentials = image.credentials().keys();
    for (name, code) in
        credentials.filter(|(name, _)| !name.starts_with(client::credentials::APPLY_MARKER_PREFIX))
    {
        let user = users.entry(format!("User:{name}")).or_default();
        user.mechanisms.extend(ScramHash::from_code(*code).map(ScramHash::mechanism));
    }
    for acl in image.acls.iter() {
        users.entry(acl.principal.to_string()).or_default().acls += 1;
    }
    let sees_super_users = access.has_cluster(Operation::DESCRIBE_CONFIGS);
    if let Some(authorizer) = config.authorizer.as_ref().filter(|_| sees_super_users) {
        for name in &authorizer.super_users {
            users.entry(name.clone()).or_default().is_super_user = true;
        }
    }
    let empty = html! { "There are no SCRAM users, and no ACL names a principal. Setting a password creates a user." };
    let table = Table::new(cx, "", users.into_iter().collect())
        .search(|(name, _): &(String, UserRow)| name)
        .column("Principal", |(name, user)| html! {
            (name) @if user.is_super_user { " " (ui::badge(Level::Info, "Super user")) }
        })
        .sorted_by(|(name, _)| name.clone())
        .column("SCRAM password", |(_, user)| html! {
            @if user.mechanisms.is_empty() { span.muted { "None" } } @else { (user.mechanisms.join(", ")) }
        })
        .number("ACLs", |(name, user)| html! {
            a href=(ui::url("/access/acls", &[("principal", name)])) { (user.acls) }
        })
        .sorted_by(|(_, user)| user.acls)
        .number("", |(name, user)| html! {
            @if let Some(name) = name.strip_prefix("User:").filter(|_| !user.mechanisms.is_empty()) {
                (ui::action(cx, "Set the password", "set-password", &[("user", name)])) " "
                (ui::action(cx, "Delete", "delete-user", &[("user", name)]))
            }
        })
        .empty(ui::empty(empty, None))
        .render();
    html! { (table) @if !sees_super_users { p.muted { "Super users are marked only with DESCRIBE_CONFIGS on the cluster." } } }
}

/// Returns the tokens that the broker shows to this user, or `None` if tokens are off.
async fn tokens(cx: &PageCx) -> Option<Html> {
    cx.config().delegation_tokens.as_ref()?;
    let request = DescribeDelegationTokenRequest::default().with_owners(None);
    let response = match cx.client().any(3, &request).await {
        Ok(response) => response,
        Err(err) => return Some(html! { p.error { (err) } }),
    };
    if let Err(refusal) = client::refused(response.error_code, None) {
        return Some(html! { p.muted { (refusal) } });
    }
    let table = Table::<DescribedDelegationToken>::new(cx, "tokens", response.tokens)
        .search(|it| &it.token_id)
        .search(|it| &it.principal_name)
        .column("Token id", |it| html! { span.mono { (&*it.token_id) } })
        .column("Owner", |it| format!("{}:{}", it.principal_type, it.principal_name))
        .sorted_by(|it| it.principal_name.clone())
        .column("Renewers", |it| {
            let renewers = it.renewers.iter();
            let renewers =
                renewers.map(|it| format!("{}:{}", it.principal_type, it.principal_name));
            renewers.collect::<Vec<_>>().join(", ")
        })
        .column("Issued", |it| fmt::time(it.issue_timestamp))
        .column("Expires", |it| fmt::time(it.expiry_timestamp))
        .sorted_by(|it| it.expiry_timestamp)
        .column("Renewable until", |it| fmt::time(it.max_timestamp))
        .empty(html! { p.muted { "There is no token that you may see." } });
    Some(table.render())
}
