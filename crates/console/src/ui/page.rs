//! The frame around every page.

use std::fmt::Display;

use axum::{
    http::StatusCode,
    response::{self, IntoResponse, Response},
};
use cluster::ResourceKind;
use maud::{DOCTYPE, Html, html};

use super::{PageError, PageResult, fragment, not_found, url};
use crate::{
    context::{PageCx, Params},
    reports::QueryError,
};

/// An entry of the navigation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Section {
    Overview,
    Topics,
    Groups,
    Queues,
    Nodes,
    Clients,
    Transactions,
    Schemas,
    Access,
}

/// Each section's label, its path, and its icon as an SVG path of 16 by 16.
#[rustfmt::skip]
const NAVIGATION: [(Section, &str, &str, &str); 9] = [
    (Section::Overview, "Overview", "/", "M1.5 8.5h3l2-5.5 3 10 2-4.5h3"),
    (Section::Topics, "Topics", "/topics", "M8 2l6 3-6 3-6-3zM2 8l6 3 6-3M2 11l6 3 6-3"),
    (Section::Groups, "Groups", "/groups", "M2.5 2.5h4v4h-4zM9.5 2.5h4v4h-4zM2.5 9.5h4v4h-4zM9.5 9.5h4v4h-4z"),
    (Section::Queues, "Queues", "/queues", "M2.5 3.5v9M5.5 3.5v9M8.5 8h5.5M11.5 5.5L14 8l-2.5 2.5"),
    (Section::Schemas, "Schemas", "/schemas", "M6 2.5C3 2.5 5.5 8 2.5 8c3 0 .5 5.5 3.5 5.5M10 2.5c3 0 .5 5.5 3.5 5.5-3 0-.5 5.5-3.5 5.5"),
    (Section::Transactions, "Transactions", "/transactions", "M2.5 5h11M11 2.5L13.5 5 11 7.5M13.5 11h-11M5 8.5L2.5 11 5 13.5"),
    (Section::Clients, "Clients", "/clients", "M2 3h12v8H2zM5.5 13.5h5M8 11v2.5"),
    (Section::Nodes, "Nodes", "/nodes", "M2 2.5h12v4.5H2zM2 9h12v4.5H2zM4.5 4.75h.1M4.5 11.25h.1"),
    (Section::Access, "Access", "/access", "M3.5 7h9v6.5h-9zM5.5 7V5a2.5 2.5 0 015 0v2"),
];

/// A page with the navigation.
#[must_use]
pub(crate) struct Page {
    cx: PageCx,
    section: Option<Section>,
    title: String,
    subtitle: Option<Html>,
    actions: Html,
    tabs: Vec<(String, String)>,
    notices: Vec<String>,
    is_live: bool,
    body: Html,
}

impl Page {
    pub(crate) fn new(cx: &PageCx, section: Section, title: impl Display) -> Self {
        Self { section: Some(section), ..Self::without_section(cx, title) }
    }

    pub(super) fn without_section(cx: &PageCx, title: impl Display) -> Self {
        Self {
            cx: cx.clone(),
            section: None,
            title: title.to_string(),
            subtitle: None,
            actions: Html::default(),
            tabs: Vec::new(),
            notices: Vec::new(),
            is_live: false,
            body: Html::default(),
        }
    }

    pub(crate) fn subtitle(mut self, subtitle: Html) -> Self {
        self.subtitle = Some(subtitle);
        self
    }

    /// Sets the buttons beside the title.
    pub(crate) fn actions(mut self, actions: Html) -> Self {
        self.actions = actions;
        self
    }

    /// Sets the tabs, each of which is a label and a URL.
    pub(crate) fn tabs(mut self, tabs: &[(&str, String)]) -> Self {
        let tabs = tabs.iter().map(|(label, url)| ((*label).to_owned(), url.clone()));
        self.tabs = tabs.collect();
        self
    }

    /// Says which nodes' facts the page lacks. Calls add up, and each reason is shown once.
    pub(crate) fn missing(mut self, missing: &[(i32, QueryError)]) -> Self {
        for (node, refusal) in missing {
            let notice = match refusal {
                QueryError::Forbidden(permission) => {
                    format!("A part of this page needs {permission}.")
                }
                QueryError::Failed(why) if why.starts_with("Node ") => why.clone(),
                QueryError::Failed(why) => format!("Node {node}: {why}"),
            };
            if !self.notices.contains(&notice) {
                self.notices.push(notice);
            }
        }
        self
    }

    /// Makes `console.js` load the page again every 5 s.
    pub(crate) fn live(mut self) -> Self {
        self.is_live = true;
        self
    }

    pub(crate) fn body(mut self, body: Html) -> Self {
        self.body = body;
        self
    }

    fn sidebar(&self) -> Html {
        let cx = &self.cx;
        let cluster_id = cx.image().cluster_id.to_string();
        html! {
            aside.sidebar {
                a.brand href="/" { (brand()) }
                nav aria-label="Sections" {
                    @for (section, label, path, icon) in NAVIGATION {
                        a href=(path) aria-current=[(self.section == Some(section)).then_some("true")] {
                            svg viewBox="0 0 16 16" aria-hidden="true" { path d=(icon) {} }
                            (label)
                        }
                    }
                }
                footer {
                    dl {
                        dt { "Cluster" } dd title=(cluster_id) { (cluster_id) }
                        dt { "Node" } dd { (cx.config().node_id) @if cx.is_read_only() { ", read-only" } }
                        dt { "Times" } dd { "UTC" }
                        dt { "User" } dd title=(cx.user.principal) { (cx.user.principal) }
                    }
                    @if cx.has_session() {
                        form method="post" action="/logout" { button { "Log out" } }
                    }
                }
            }
        }
    }

    fn header(&self) -> Html {
        let parent = NAVIGATION.iter().find(|(section, label, path, _)| {
            self.section == Some(*section) && *path != self.cx.path && *label != self.title
        });
        let tabs = self.tabs.iter();
        let current = tabs.filter_map(|(_, url)| Some((self.matching_params(url)?, url)));
        let current = current.max().map(|(_, url)| url);
        html! {
            header.head {
                div {
                    .title {
                        @if let Some((_, label, path, _)) = parent { a.parent href=(path) { (label) } }
                        h1 { (self.title) }
                    }
                    @if let Some(subtitle) = &self.subtitle { .subtitle { (subtitle) } }
                }
                .actions { (self.actions) }
            }
            @if !self.tabs.is_empty() {
                nav.tabs aria-label="Views" {
                    @for (label, url) in &self.tabs {
                        a href=(url) aria-current=[(current == Some(url)).then_some("page")] { (label) }
                    }
                }
            }
        }
    }

    /// Returns the number of parameters of a URL, if this page has the URL's path and all of them.
    fn matching_params(&self, url: &str) -> Option<usize> {
        let (path, query) = url.split_once('?').unwrap_or((url, ""));
        let Params(params) = Params::parse(query.as_bytes());
        let has_all = params.iter().all(|pair| self.cx.params.0.contains(pair));
        (path == self.cx.path && has_all).then_some(params.len())
    }
}

impl IntoResponse for Page {
    fn into_response(self) -> Response {
        let body = html! {
            a.skip href="#main" { "Skip to the content" }
            (self.sidebar())
            main #main tabindex="-1" data-live[self.is_live] {
                (self.header())
                @for notice in &self.notices { p.notice { (notice) } }
                (self.body)
            }
            p #connection role="status" {}
        };
        document(&self.title, body).into_response()
    }
}

/// Renders the frame of a topic's pages, with their tabs.
///
/// # Errors
/// Fails with 403 without DESCRIBE on the topic, whether it exists or not, and with 404 if the user may describe it but it is missing.
pub(crate) fn topic_page(cx: &PageCx, name: &str) -> PageResult<Page> {
    if !cx.access().sees_topic(name) {
        return Err(PageError::forbidden(format!("DESCRIBE on the topic {name}")));
    }
    let image = cx.image();
    if image.topic(name).is_none() {
        let why = format!("The topic \"{name}\" does not exist.");
        return Err(not_found(why));
    }
    let configs = image.config(ResourceKind::Topic, name);
    let is_tiered = configs
        .and_then(|configs| configs.get("remote.storage.enable"))
        .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
    let tabs = [
        ("Overview", "/topic"),
        ("Records", "/topic/records"),
        ("Partitions", "/topic/partitions"),
        ("Groups", "/topic/groups"),
        ("Producers", "/topic/producers"),
        ("Schema", "/topic/schema"),
        ("Settings", "/topic/settings"),
        ("ACLs", "/topic/acls"),
    ];
    let tabs = tabs
        .into_iter()
        .chain(is_tiered.then_some(("Tiered storage", "/topic/tiered")))
        .map(|(label, path)| (label, url(path, &[("name", name)])));
    Ok(Page::new(cx, Section::Topics, name).tabs(&tabs.collect::<Vec<_>>()))
}

/// Renders a page without navigation, for a visitor who has not logged in.
pub(crate) fn bare_page(status: StatusCode, title: &str, body: Html) -> Response {
    let body = html! { main.bare { .brand { (brand()) } section.card { h1 { (title) } (body) } } };
    (status, document(title, body)).into_response()
}

fn brand() -> Html {
    html! { img src="/assets/icon.svg" alt="" width="22" height="22"; "sordini" }
}

fn document(title: &str, body: Html) -> response::Html<String> {
    response::Html(fragment(html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " · sordini" }
                link rel="icon" href="/assets/icon.svg";
                link rel="stylesheet" href="/assets/console.css";
                script type="module" src="/assets/console.js" {}
            }
            body { (body) }
        }
    }))
}
