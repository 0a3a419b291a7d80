//! The schema registry's pages: its subjects, one subject, and the subjects of a topic.

pub(super) mod diff;
pub(super) mod subjects;

use std::collections::BTreeMap;

use axum::{Router, routing::get};
use cluster::ResourceKind;
use futures_util::future::{join_all, try_join_all, try_join3};
use maud::{Html, ToHtml, html};
use protocol::schema_validation::{Check, Strategy};

use self::subjects::{
    SchemaVersion, VersionLink, compatibility, encoded, found, meaning, path, versions,
};
use crate::{
    context::PageCx,
    ui::{self, Page, PageResult, Section, Table, invalid, link},
};

/// The most schemas that a version's page names as referring to it.
const REFERRERS_MAX: usize = 50;

/// The link to a new version carries the shown schema up to this many bytes. Proxies would refuse a longer URL.
const DRAFT_SIZE_MAX: usize = 6000;

struct SubjectRow {
    latest: SchemaVersion,
    version_count: usize,
    compatibility: String,
}

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/schemas", get(list))
        .route("/subject", get(subject))
        .route("/topic/schema", get(of_topic))
}

async fn list(cx: PageCx) -> PageResult<Page> {
    let page = Page::new(&cx, Section::Schemas, "Schemas");
    if !has_registry(&cx) {
        return Ok(page.body(turn_on()));
    }
    let names: Vec<String> = subjects::get(&cx, "/subjects".to_owned()).await?;
    // A failure is ignored, because the global level needs DESCRIBE on the cluster, and the list of subjects does not.
    let level = compatibility(&cx, "").await.unwrap_or_default();
    let subtitle = html! {
        (ui::fmt::count(names.len().try_into().unwrap_or(i64::MAX))) " subject" @if names.len() != 1 { "s" } "."
        @if !level.is_empty() { " The default compatibility is " (level) "." }
        @if !cx.config().registry.is_on { " This broker's registry is off. It only reads the topic of the schemas." }
    };
    let actions = html! {
        (action(&cx, "Register schema", "register-schema", &[]))
        (action(&cx, "Set default compatibility", "set-compatibility", &[("level", &level)]))
    };
    let empty = ui::empty(
        html! { "There is no subject that you may describe. A producer's serializer registers its schema, and so does this command." },
        Some("sordini schemas --register --subject orders-value --file order.avsc"),
    );
    let table = table(&cx, names, empty).await;
    Ok(page.subtitle(subtitle).actions(actions).body(table))
}

/// Renders the list of subjects. It requests the details of only those subjects that are on the table's page.
async fn table(cx: &PageCx, mut names: Vec<String>, empty: Html) -> Html {
    fn by_name<'a>(cx: &'a PageCx, names: &'a [String]) -> Table<'a, &'a String> {
        Table::new(cx, "", names.iter().collect()).search(|name: &&String| name.as_str())
    }
    names.sort_unstable();
    let shown: Vec<&String> = by_name(cx, &names).shown_rows().into_iter().copied().collect();
    let requests: Vec<_> = shown.iter().map(|name| SubjectRow::read(cx, name)).collect();
    let summaries = join_all(requests).await;
    let summaries: BTreeMap<_, _> = shown.into_iter().zip(summaries).collect();
    let cell = |name: &String, cell: fn(&SubjectRow) -> Html| match summaries.get(name) {
        Some(Ok(summary)) => cell(summary),
        Some(Err(failure)) => html! { span.muted title=(failure.message) { "unknown" } },
        None => html! {},
    };
    by_name(cx, &names)
        .column("Subject", |name| link::subject(name))
        .column("Format", |name| cell(name, |it| html! { (it.latest.format) }))
        .column("Compatibility", |name| cell(name, |it| html! { (it.compatibility) }))
        .number("Versions", |name| cell(name, |it| html! { (it.version_count) }))
        .number("Latest version", |name| cell(name, |it| html! { (it.latest.version) }))
        .number("Latest id", |name| cell(name, |it| html! { (it.latest.id) }))
        .empty(empty)
        .render()
}

async fn subject(cx: PageCx) -> PageResult<Page> {
    let name = cx.params.get("name");
    let page = Page::new(&cx, Section::Schemas, name);
    if name.is_empty() {
        return Err(invalid("The URL names no subject."));
    } else if !has_registry(&cx) {
        return Ok(page.body(turn_on()));
    }
    let wanted = SchemaVersion::read(&cx, name, cx.params.number("version")?);
    let (shown, all, level) =
        try_join3(wanted, versions(&cx, name), compatibility(&cx, name)).await?;
    let previous = all.iter().copied().rfind(|it| *it < shown.version);
    let other = match cx.params.number("against")?.or(previous) {
        Some(number) => Some(SchemaVersion::read(&cx, name, Some(number)).await?),
        None => None,
    };
    let referrers = referrers(&cx, name, shown.version).await?;

    let number = shown.version.to_string();
    let text = shown.pretty();
    let topic = name.strip_suffix("-value").or(name.strip_suffix("-key"));
    let topic = topic.filter(|it| cx.access().sees_topic(it) && cx.image().topic(it).is_some());
    let mut facts = vec![
        ("Id", html! { (shown.id) }),
        ("Format", html! { (shown.format) }),
        ("Compatibility", html! { (level) " " span.muted { (meaning(&level)) } }),
    ];
    facts.extend(shown.ts.map(|ms| ("Registered", ui::fmt::time(ms).to_html())));
    facts.extend(topic.map(|it| ("Topic", link::topic(it).to_html())));
    facts.push(("Refers to", references(&shown.references)));
    facts.push(("Referred to by", references(&referrers)));
    let choice = |parameter: &str, chosen: Option<i32>| {
        html! {
            select name=(parameter) {
                @if parameter == "against" { option value="" { "the one before" } }
                @for number in all.iter().rev() { option selected[Some(*number) == chosen] { (number) } }
            }
        }
    };
    let against = cx.params.number("against")?;
    let body = html! {
        @if 1 < all.len() {
            form.filters action="/subject" {
                input type="hidden" name="name" value=(name);
                label { "Version" (choice("version", Some(shown.version))) }
                label { "Compared with" (choice("against", against)) }
                button { "Show" }
            }
        }
        (ui::card(&format!("Version {number}"), ui::facts(&facts)))
        @if let Some(other) = other {
            (ui::card(&format!("Changes from version {}", other.version), diff::render(&other.pretty(), &text, &[])))
        }
        (ui::card("Schema", ui::code(&text)))
    };
    let of_subject = ("subject", name);
    let imports = shown.references.iter();
    let imports: String =
        imports.map(|it| format!("{}={}:{}\n", it.name, it.subject, it.version)).collect();
    let draft =
        [of_subject, ("format", &shown.format), ("references", &imports), ("schema", &text)];
    let fits = ui::url("", &draft).len() <= DRAFT_SIZE_MAX;
    let actions = html! {
        (action(&cx, "Try a new version", "register-schema", if fits { &draft[..] } else { &draft[..2] }))
        (action(&cx, "Set compatibility", "set-compatibility", &[of_subject, ("level", &level)]))
        @if 1 < all.len() { (action(&cx, "Delete version", "delete-subject", &[of_subject, ("version", &number)])) }
        (action(&cx, "Delete subject", "delete-subject", &[of_subject]))
    };
    let subtitle =
        html! { "A subject with " (all.len()) " version" @if all.len() != 1 { "s" } "." };
    Ok(page.subtitle(subtitle).actions(actions).body(body))
}

/// Returns the versions whose schemas refer to this one.
async fn referrers(cx: &PageCx, subject: &str, version: i32) -> PageResult<Vec<VersionLink>> {
    let limit = REFERRERS_MAX + 1;
    let target = format!("{}/versions/{version}/referencedby?limit={limit}", path(subject));
    let ids: Vec<i32> = subjects::get(cx, target).await?;
    // The query names the subject, because that tells the registry the context of each id.
    let query = format!("subject={}&limit={limit}", encoded(subject));
    let uses =
        |id| subjects::get::<Vec<VersionLink>>(cx, format!("/schemas/ids/{id}/versions?{query}"));
    let requests: Vec<_> = ids.into_iter().map(uses).collect();
    Ok(try_join_all(requests).await?.into_iter().flatten().collect())
}

fn references(references: &[VersionLink]) -> Html {
    html! {
        @if references.is_empty() { span.muted { "nothing" } }
        @for VersionLink { name, subject, version } in references.iter().take(REFERRERS_MAX) {
            div {
                a href=(ui::url("/subject", &[("name", subject), ("version", &version.to_string())])) { (subject) ", version " (version) }
                @if !name.is_empty() { " as " code { (name) } }
            }
        }
        @if REFERRERS_MAX < references.len() { div.muted { "and more" } }
    }
}

async fn of_topic(cx: PageCx) -> PageResult<Page> {
    let topic = cx.params.get("name");
    let page = ui::topic_page(&cx, topic)?;
    let sees_configs = cx.access().sees_configs(topic);
    let mut cards = Vec::new();
    for (title, part, demand) in demands(&cx, topic) {
        let subject = format!("{topic}-{part}");
        let latest = if has_registry(&cx) {
            found(SchemaVersion::read(&cx, &subject, None).await)?
        } else {
            None
        };
        let mut facts = vec![(
            "Subject",
            html! {
                @if let Some(latest) = &latest { (link::subject(&subject)) ", version " (latest.version) ", " (latest.format) }
                @else { span.muted { "There is no subject " (subject) "." } }
            },
        )];
        let is_validated = demand.is_some();
        let demand = demand.unwrap_or_else(|| html! { "Off. The broker accepts any " (part) "." });
        facts.extend(sees_configs.then_some(("Validation", demand)));
        let key = format!("confluent.{part}.schema.validation");
        let setting = [("type", "topics"), ("name", topic), ("key", &key), ("value", "true")];
        let format = latest.as_ref().map_or("", |it| &it.format);
        cards.push(ui::card(title, html! {
            (ui::facts(&facts))
            @if let Some(latest) = &latest { (ui::code(latest.pretty())) }
            div.actions {
                (action(&cx, "Register schema", "register-schema", &[("subject", &subject), ("format", format)]))
                @if sees_configs && !is_validated && latest.is_some() { (ui::action(&cx, "Turn validation on", "set-config", &setting)) }
            }
        }));
    }
    Ok(page.body(html! {
        @if !has_registry(&cx) { (turn_on()) }
        (ui::grid(html! { @for card in cards { (card) } }))
    }))
}

/// Returns a title, a name and the broker's schema check for a topic's values, and the same for its keys. A check is `None` if the broker
/// makes none. The checks reveal the topic's settings, so the user must be allowed to see those.
pub(super) fn demands(cx: &PageCx, topic: &str) -> [(&'static str, &'static str, Option<Html>); 2] {
    let config = cx.config();
    let image = cx.image();
    let overrides = image.config(ResourceKind::Topic, topic).cloned().unwrap_or_default();
    let validation = config.topic_settings(&overrides).schema_validation;
    let [of_keys, of_values] = config.schema_contracts(&overrides);
    [("Values", "value", validation.value, of_values), ("Keys", "key", validation.key, of_keys)]
        .map(|(title, part, check, is_contract)| {
            let demand = check.map(|check| {
                if is_contract { contract(topic, part) } else { validated(topic, part, check) }
            });
            (title, part, demand)
        })
}

fn contract(topic: &str, part: &str) -> Html {
    html! {
        (link::subject(&format!("{topic}-{part}"))) " is a contract. A " (part) " must be valid by one of its live versions, "
        "and a new version needs ALTER_CONFIGS on the topic."
    }
}

fn validated(topic: &str, part: &str, check: Check) -> Html {
    html! {
        "A " (part) " must have the id of a schema that is registered under "
        @match check.strategy {
            Strategy::TopicName => { code { (topic) "-" (part) } }
            Strategy::RecordName => { "the name of its record type" }
            Strategy::TopicRecordName => { code { (topic) "-" } " and the name of its record type" }
        }
        @if check.includes_payload { ", and be valid by that schema." } @else { ". Its payload is not checked." }
    }
}

/// Whether there are schemas to read. A broker whose registry is off still reads the topic that another registry writes.
pub(super) fn has_registry(cx: &PageCx) -> bool {
    let registry = &cx.config().registry;
    registry.is_on || cx.image().topic(&registry.topic).is_some()
}

fn turn_on() -> Html {
    ui::empty(
        html! { "The schema registry is off. To turn it on, restart each node with this setting." },
        Some("sordini.registry.listener=127.0.0.1:8081"),
    )
}

/// Renders the button of a change, or nothing while the registry is off.
fn action(cx: &PageCx, label: &str, action: &str, params: &[(&str, &str)]) -> Html {
    html! { @if cx.config().registry.is_on { (ui::action(cx, label, action, params)) } }
}

impl SubjectRow {
    async fn read(cx: &PageCx, name: &str) -> PageResult<Self> {
        let latest = SchemaVersion::read(cx, name, None);
        let (latest, all, compatibility) =
            try_join3(latest, versions(cx, name), compatibility(cx, name)).await?;
        Ok(Self { latest, version_count: all.len(), compatibility })
    }
}
