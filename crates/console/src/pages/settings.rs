//! The settings of a topic or a node, each with its source.

use config::Source;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult as Setting;
use maud::{Html, html};

use crate::{
    context::PageCx,
    ui::{self, Level, PageResult, Table, fmt},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SettingsOwner {
    Topic,
    Broker,
    Loggers,
}

impl SettingsOwner {
    /// Returns the owner's resource type on the wire, and its entity type in `sordini configs`.
    fn types(self) -> (i8, &'static str) {
        match self {
            Self::Topic => (2, "topics"),
            Self::Broker => (4, "brokers"),
            Self::Loggers => (8, "broker-loggers"),
        }
    }
}

/// Returns all settings of the resource `name`, as `broker` has them. The broker leaves out the values of secrets.
pub(super) async fn describe(
    cx: &PageCx,
    broker: i32,
    kind: SettingsOwner,
    name: &str,
) -> PageResult<Vec<Setting>> {
    let request = client::describe_configs_request(kind.types().0, &[name], None)
        .with_include_documentation(true);
    let mut settings = Vec::new();
    for result in cx.client().at(broker, 4, &request).await?.results {
        client::refused(result.error_code, result.error_message.as_ref())?;
        settings.extend(result.configs);
    }
    settings.sort_by(|a, b| (is_default(a), &a.name).cmp(&(is_default(b), &b.name)));
    Ok(settings)
}

pub(super) fn is_default(setting: &Setting) -> bool {
    setting.config_source == Source::Default.code()
}

pub(super) fn table(cx: &PageCx, kind: SettingsOwner, name: &str, settings: Vec<Setting>) -> Html {
    let (id, labels) = match kind {
        SettingsOwner::Loggers => ("loggers", ["Logger", "Level"]),
        SettingsOwner::Topic | SettingsOwner::Broker => ("", ["Setting", "Value"]),
    };
    let mut table = Table::new(cx, id, settings)
        .search(|it| it.name.as_str())
        .column(labels[0], |it| {
            let help = it.documentation.as_deref().filter(|text| !text.is_empty());
            html! { span.mono title=[help] { (it.name.as_str()) } }
        })
        .sorted_by(|it| it.name.to_string())
        .column(labels[1], value);
    if kind != SettingsOwner::Loggers {
        table = table.column("Source", source).sorted_by(|it| it.config_source);
    }
    let change = move |setting: &Setting| {
        let params = [
            ("type", kind.types().1),
            ("name", name),
            ("key", setting.name.as_str()),
            ("value", setting.value.as_deref().unwrap_or_default()),
        ];
        let is_refused = kind == SettingsOwner::Topic
            && super::topics::check_setting(cx, name, &setting.name).is_err();
        html! { @if !setting.read_only && !is_refused { (ui::action(cx, "Change", "set-config", &params)) } }
    };
    table.number("", change).render()
}

fn value(setting: &Setting) -> Html {
    let Some(value) = setting.value.as_deref() else {
        return html! { span.muted { @if setting.is_sensitive { "hidden" } @else { "not set" } } };
    };
    let name = setting.name.as_str();
    let readable = match value.parse::<i64>() {
        Ok(i64::MAX) => Some("no limit".to_owned()),
        Ok(ms @ 1000..) if name.ends_with(".ms") => Some(fmt::duration(ms)),
        Ok(size @ 1024..) if name.ends_with(".bytes") => Some(fmt::bytes(size.unsigned_abs())),
        _ => None,
    };
    html! { span.mono { (value) } @if let Some(readable) = readable { " " span.muted { "(" (readable) ")" } } }
}

fn source(setting: &Setting) -> Html {
    let sources = [
        (Source::Topic, "this topic"),
        (Source::DynamicBroker, "dynamic, this broker"),
        (Source::DynamicDefaultBroker, "dynamic, all brokers"),
        (Source::StaticBroker, "broker's start"),
    ];
    match sources.iter().find(|it| it.0.code() == setting.config_source) {
        Some((_, label)) => ui::badge(Level::Info, label),
        None => html! { span.muted { "default" } },
    }
}
