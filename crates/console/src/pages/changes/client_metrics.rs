//! Subscribing to the metrics of one client id, and ending that subscription.

use std::fmt::Write;

use cluster::ResourceKind;

use super::{
    ChangeKind,
    command::ToolCommand,
    configs::ConfigOwner,
    form::Field,
    plan::{BackLink, ChangePlan},
};
use crate::{
    context::{PageCx, Params},
    ui::{PageResult, Section, invalid},
};

const INTERVAL_MS: &str = "5000";

const FIELDS: &[Field] = &[
    Field::required("client", "Client id"),
    Field::optional(
        "principal",
        "Principal",
        "Only for the way back. A subscription holds for the client id of all principals.",
    ),
];

pub(super) const SUBSCRIBE: ChangeKind = ChangeKind {
    name: "subscribe",
    title: "Subscribe to metrics",
    section: Section::Clients,
    fields: FIELDS,
    plan: |cx, form| Box::pin(change(cx, form, true)),
};

pub(super) const UNSUBSCRIBE: ChangeKind = ChangeKind {
    name: "unsubscribe",
    title: "End the subscription",
    section: Section::Clients,
    fields: FIELDS,
    plan: |cx, form| Box::pin(change(cx, form, false)),
};

/// Whether the console has a subscription for this client id.
pub(in crate::pages) fn is_subscribed(cx: &PageCx, client_id: &str) -> bool {
    cx.image().config(ResourceKind::ClientMetrics, &name(client_id)).is_some()
}

async fn change(cx: PageCx, form: Params, subscribes: bool) -> PageResult<ChangePlan> {
    let id = form.get("client");
    if subscribes && !cx.config().telemetry.is_enabled {
        return Err(invalid(
            "This broker has sordini.telemetry.enable=false, so its clients push no metrics.",
        ));
    }
    let name = name(id);
    let selector = format!("client_id={}", literal(id));
    let configs = [("metrics", "*"), ("interval.ms", INTERVAL_MS), ("match", &selector)];
    let configs = configs.map(|(key, value)| (key, subscribes.then(|| value.to_owned())));
    let resource = ConfigOwner::client_metrics(&name);
    resource.alter(cx.client(), configs.to_vec(), true).await?;

    let command = ToolCommand::new(&cx, "client-metrics").option("name", &name);
    let (command, effect, done) = if subscribes {
        (
            command
                .words("--alter")
                .option("metrics", "*")
                .option("interval", INTERVAL_MS)
                .option("match", &selector),
            sentence! { "Clients with the id " [Strong: (id)] " push their metrics every 5 s, until the subscription is ended. They need no restart." },
            format!("Subscribed to {id}. Its first metrics arrive within 45 s."),
        )
    } else {
        (
            command.words("--delete"),
            sentence! { "The subscription " [Code: (name)] " is deleted. Other subscriptions may still match the client." },
            format!("Ended the subscription to {id}."),
        )
    };
    let back =
        BackLink::to("the client", "/client", &[("id", id), ("principal", form.get("principal"))]);
    let plan = ChangePlan::new(&cx, command, back, move |client, _| async move {
        resource.alter(client, configs.into(), false).await.map(|()| done)
    });
    Ok(plan.effect(effect))
}

fn name(client_id: &str) -> String {
    format!("console-{client_id}")
}

/// Quotes a text as a regular expression, in Java's syntax too. The result has no comma, space or equals sign, which end a selector.
fn literal(text: &str) -> String {
    text.chars().fold(String::new(), |mut pattern, c| {
        // Writing to a string cannot fail.
        let _ = if c.is_ascii_alphanumeric() || "-_".contains(c) {
            pattern.write_char(c)
        } else {
            write!(pattern, r"\x{{{:x}}}", u32::from(c))
        };
        pattern
    })
}

#[cfg(test)]
mod tests {
    use config::client_metrics::{Client, Subscription};

    use super::*;

    #[test]
    fn a_subscription_matches_its_client_id_alone() {
        let id = " a.b,c=ü( ";
        let configs = [("match".to_owned(), format!("client_id={}", literal(id)))].into();
        let subscription = Subscription::parse(&configs).unwrap();
        let matches = |id| subscription.matches(&Client { id, ..Client::default() });
        assert!(matches(id) && !matches(" aXb,c=ü( "));
    }
}
