//! Changing one setting of a topic, a broker or a group, or the level of a logger.

use client::{Client, describe_configs_request, refused};
use cluster::ResourceKind;
use config::{Config, Key, Source};
use kafka_protocol::{
    messages::{
        IncrementalAlterConfigsRequest,
        describe_configs_response::DescribeConfigsResourceResult,
        incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
    },
    protocol::{Request, StrBytes},
};
use maud::{Html, html};
use security::names;

use super::{
    ChangeKind,
    command::ToolCommand,
    form::Field,
    plan::{BackLink, ChangePlan, effective},
};
use crate::{
    context::{PageCx, Params},
    pages::topics::check_setting,
    ui::{self, PageResult, Section, invalid},
};

pub(super) const SET: ChangeKind = ChangeKind {
    name: "set-config",
    title: "Change setting",
    section: Section::Topics,
    fields: &[
        Field::required("type", "Type").one_of(&["topics", "brokers", "groups", "broker-loggers"]),
        Field::optional(
            "name",
            "Name",
            "The topic, the group or the node's id. For brokers, empty means the default of all.",
        ),
        Field::required("key", "Key"),
        Field::required("operation", "Operation")
            .one_of(&["set", "delete"])
            .hint("After a delete, the default holds again."),
        Field::optional("value", "Value", "You enter a password in the next step."),
    ],
    plan: |cx, form| Box::pin(set(cx, form)),
};

/// A resource with settings, by the codes of Kafka's protocol.
#[derive(Clone)]
pub(super) struct ConfigOwner {
    kind: i8,
    name: StrBytes,
    /// The source of the values that are set for this very resource.
    own_source: i8,
    /// The broker that must get the requests, if the settings are one broker's own.
    broker: Option<i32>,
}

/// Whether the value of a form may be a password. Like DescribeConfigs, this takes a broker's unknown key for one.
pub(super) fn is_secret(form: &Params) -> bool {
    let key = form.get("key").trim();
    form.get("type") == "brokers"
        && !key.is_empty()
        && Config::key(ResourceKind::Broker, key).is_none_or(Key::is_sensitive)
}

async fn set(cx: PageCx, form: Params) -> PageResult<ChangePlan> {
    let (resource, subject, back) = resource(&form)?;
    let key = form.get("key").trim();
    let is_set = form.get("operation") == "set";
    if form.get("type") == "topics" {
        check_setting(&cx, form.get("name"), key)?;
    }
    if form.get("type") == "groups" && is_set {
        effective(names::check_exact("group", form.get("name")))?;
    }
    let value = is_set.then(|| form.get("value").trim().to_owned());
    let is_secret = is_secret(&form);
    let needs_prompt = is_secret && is_set;
    if !needs_prompt {
        resource.alter(cx.client(), vec![(key, value.clone())], true).await?;
    }
    let old = resource.describe(cx.client(), key).await?;
    let is_retention = key.trim_prefix("log.") == "retention.ms";
    let unlisted = is_retention.then(|| static_retention_ms(&cx.config())).flatten();
    let old_value = old.as_ref().and_then(|it| it.value.as_deref()).or(unlisted.as_deref());
    let has_own = old.as_ref().is_some_and(|it| it.config_source == resource.own_source);
    let mut synonyms = old.iter().flat_map(|it| &it.synonyms);
    let fallback = synonyms.find(|it| it.source != resource.own_source || *it.name != *key);
    let shown = |value: Option<&str>| {
        html! {
            @match value {
                _ if is_secret => { span.muted { "hidden" } }
                None => { span.muted { "the default" } }
                Some("") => { span.muted { "empty" } }
                Some(value) => { code { (value) } }
            }
        }
    };
    let inherited = fallback.and_then(|it| it.value.as_deref()).or(unlisted.as_deref());
    let new_value = value.as_deref().or(inherited);
    let mut facts: Vec<(&str, Html)> = vec![
        (
            "Now",
            html! { (shown(old_value)) @if !has_own && old_value.is_some() { span.muted { " inherited" } } },
        ),
        (
            "Afterwards",
            html! { (shown(new_value)) @if !is_set && new_value.is_some() { span.muted { " inherited" } } },
        ),
    ];
    let definition = ResourceKind::from_id(resource.kind).and_then(|it| Config::key(it, key));
    facts.extend(definition.map(|it| ("Meaning", html! { (it.documentation) })));
    let effect = sentence! {
        [Code: (key)] (if is_set { " is set for " } else { " is no longer set for " }) (subject) "."
        [if form.get("type") == "broker-loggers" => " The change lasts until the node restarts."]
    };
    let may_delete = (is_set || has_own) && may_delete_records(key, old_value, new_value);
    let command = command(&cx, &form, needs_prompt);
    let basis = format!("{old_value:?}");
    let done = format!("Changed {key} for {subject}.");
    let key = key.to_owned();
    let mut plan = ChangePlan::new(&cx, command, back, move |client, secret| async move {
        let value = needs_prompt.then(|| secret.reveal().to_owned()).or(value);
        resource.alter(client, vec![(&key, value)], false).await?;
        Ok(done)
    });
    plan.secret_label = needs_prompt.then_some("Value");
    let warning = sentence! { "With this value, the brokers may delete records that they keep now. Undoing the change does not bring those back." };
    let plan = plan.effect(effect).warning_if(may_delete, warning);
    Ok(plan.details("Value", ui::facts(&facts)).basis(basis))
}

/// Returns the resource, its name in a sentence, and its page.
fn resource(form: &Params) -> PageResult<(ConfigOwner, String, BackLink)> {
    let name = form.get("name");
    let node = |label| BackLink::to(label, "/node", &[("id", name)]);
    let (kind, own_source, subject, back) = match (form.get("type"), name) {
        ("brokers", "") => (4, 3, "all brokers".into(), BackLink::to("the nodes", "/nodes", &[])),
        (_, "") => return Err(invalid("The field \"Name\" is required.")),
        ("brokers", _) => (4, 2, format!("node {name}"), node("the node")),
        ("broker-loggers", _) => (8, 6, format!("the log of node {name}"), node("the node")),
        ("groups", _) => {
            (32, 8, format!("the group {name}"), BackLink::to("the groups", "/groups", &[]))
        }
        _ => (
            2,
            1,
            format!("the topic {name}"),
            BackLink::to("the settings", "/topic/settings", &[("name", name)]),
        ),
    };
    let is_of_broker = form.get("type").starts_with("broker");
    let resource = ConfigOwner {
        kind,
        name: name.to_owned().into(),
        own_source,
        broker: if is_of_broker { form.number("name")? } else { None },
    };
    Ok((resource, subject, back))
}

fn command(cx: &PageCx, form: &Params, has_password: bool) -> ToolCommand {
    let key = form.get("key").trim();
    let value = form.get("value").trim();
    let command =
        ToolCommand::new(cx, "configs").words("--alter").option("entity-type", form.get("type"));
    let command = match form.get("name") {
        "" => command.words("--entity-default"),
        name => command.option("entity-name", name),
    };
    // No command is shown for such a key: `sordini configs` splits at commas outside of brackets, and drops all brackets.
    let command = command.only_if(!key.contains([',', '=', '[', ']']));
    match form.get("operation") {
        "delete" => command.option("delete-config", key),
        _ if has_password => {
            command.option_with_password("add-config", &[format!("{key}=["), "]".into()])
        }
        _ if value.contains(['[', ']']) => command.only_if(false),
        _ if value.contains(',') => command.option("add-config", format!("{key}=[{value}]")),
        _ => command.option("add-config", format!("{key}={value}")),
    }
}

/// Returns the retention of this node's file, or else the default. DescribeConfigs lists none that is given in minutes or hours.
fn static_retention_ms(config: &Config) -> Option<String> {
    let entries = config.describe_broker();
    let in_ms = |(unit, factor): (&str, i64)| {
        let name = format!("log.retention.{unit}");
        let mut values = entries.iter().find(|it| it.name == name)?.synonyms.iter();
        let found =
            values.find(|it| matches!(it.source, Source::StaticBroker | Source::Default))?;
        let count: i64 = found.value.as_deref()?.trim().parse().ok()?;
        Some(count.saturating_mul(factor).max(-1).to_string())
    };
    [("ms", 1), ("minutes", 60_000), ("hours", 3_600_000)].into_iter().find_map(in_ms)
}

/// Whether the change shortens the retention, adds a cleanup policy, or ends tiering. `None` is a default whose value is unknown.
fn may_delete_records(key: &str, old: Option<&str>, new: Option<&str>) -> bool {
    let limit = |value: Option<&str>| value?.parse::<u64>().ok();
    match key.trim_prefix("log.") {
        "retention.ms" | "retention.bytes" => {
            limit(new).is_some_and(|new| limit(old).is_none_or(|old| new < old))
        }
        "cleanup.policy" => ["compact", "delete"].into_iter().any(|policy| {
            let has = |value: Option<&str>| value.is_some_and(|it| it.contains(policy));
            has(new) && !has(old)
        }),
        "remote.storage.enable" => {
            let is_on =
                |value: Option<&str>| value.is_some_and(|it| it.eq_ignore_ascii_case("true"));
            is_on(old) && !is_on(new)
        }
        _ => false,
    }
}

impl ConfigOwner {
    pub(super) fn client_metrics(name: &str) -> Self {
        Self { kind: 16, name: name.to_owned().into(), own_source: 7, broker: None }
    }

    async fn describe(
        &self,
        client: Client,
        key: &str,
    ) -> PageResult<Option<DescribeConfigsResourceResult>> {
        let request = describe_configs_request(self.kind, &[self.name.as_str()], Some(&[key]))
            .with_include_synonyms(true);
        let result = self.send(client, 4, &request).await?.results.pop();
        let result = result.unwrap_or_default();
        refused(result.error_code, result.error_message.as_ref())?;
        Ok(result.configs.into_iter().find(|it| *it.name == *key))
    }

    /// Sets these keys, and deletes each key whose value is `None`.
    pub(super) async fn alter(
        &self,
        client: Client,
        configs: Vec<(&str, Option<String>)>,
        validate_only: bool,
    ) -> PageResult<()> {
        const SET: i8 = 0;
        const DELETE: i8 = 1;
        let configs = configs.into_iter().map(|(key, value)| {
            AlterableConfig::default()
                .with_name(key.to_owned().into())
                .with_config_operation(if value.is_some() { SET } else { DELETE })
                .with_value(value.map(Into::into))
        });
        let resource = AlterConfigsResource::default()
            .with_resource_type(self.kind)
            .with_resource_name(self.name.clone())
            .with_configs(configs.collect());
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(vec![resource])
            .with_validate_only(validate_only);
        for result in self.send(client, 1, &request).await?.responses {
            refused(result.error_code, result.error_message.as_ref())?;
        }
        Ok(())
    }

    async fn send<R: Request>(
        &self,
        mut client: Client,
        version: i16,
        request: &R,
    ) -> Result<R::Response, client::Error> {
        match self.broker {
            Some(broker) => client.at(broker, version, request).await,
            None => client.any(version, request).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shorter_retention_or_a_further_policy_may_delete_records() {
        for (key, old, new, expected) in [
            ("retention.ms", "1000", "999", true),
            ("retention.ms", "1000", "1001", false),
            ("retention.ms", "1000", "-1", false),
            ("log.retention.bytes", "-1", "5", true),
            ("cleanup.policy", "compact", "compact,delete", true),
            ("cleanup.policy", "compact,delete", "compact", false),
            ("remote.storage.enable", "true", "False", true),
            ("remote.storage.enable", "false", "true", false),
            ("segment.ms", "1000", "1", false),
        ] {
            let verdict = may_delete_records(key, Some(old), Some(new));
            assert_eq!(verdict, expected, "{key} {old} {new}");
        }
    }
}
