//! The list of client quotas.

use cluster::QuotaEntity;
use maud::{Html, html};
use security::{
    acl::Operation,
    quotas::key::{CLIENT_ID, IP, QuotaKey, USER},
};

use super::{frame, require};
use crate::{
    context::PageCx,
    ui::{self, Page, PageResult, Table, fmt},
};

/// Stands for the default entity, as in Kafka's tools.
const DEFAULT: &str = "<default>";

struct QuotaRow<'a> {
    entity: &'a QuotaEntity,
    key: &'a str,
    value: f64,
}

pub(super) async fn page(cx: PageCx) -> PageResult<Page> {
    require(&cx, Operation::DESCRIBE_CONFIGS)?;
    let image = cx.image();
    let rows = image.quotas().iter().flat_map(|(entity, limits)| {
        limits.iter().map(move |(key, &value)| QuotaRow { entity, key, value })
    });
    let empty = html! { "There are no quotas. A quota limits the bytes or the request time of a user or a client id at each broker." };
    let table = Table::new(&cx, "", rows.collect())
        .search(|row: &QuotaRow<'_>| row.name(USER))
        .search(|row| row.name(CLIENT_ID))
        .search(|row| row.name(IP))
        .column("User", |row| row.name(USER))
        .sorted_by(|row| row.name(USER))
        .column("Client id", |row| row.name(CLIENT_ID))
        .sorted_by(|row| row.name(CLIENT_ID))
        .column("Address", |row| row.name(IP))
        .column("Quota", |row| html! { code { (row.key) } })
        .sorted_by(|row| row.key)
        .number("Limit for each broker", |row| {
            QuotaKey::parse(row.key)
                .map_or_else(|| row.value.to_string(), |key| limit(key, row.value))
        })
        .number("", |row| row.change(&cx))
        .empty(ui::empty(empty, None))
        .render();
    let set = ui::action(&cx, "Set a quota", "set-quota", &[]);
    Ok(frame(&cx).actions(set).body(table))
}

/// Formats a quota's value with its unit.
pub(in crate::pages) fn limit(key: QuotaKey, value: f64) -> String {
    match key {
        QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate => fmt::byte_rate(value),
        QuotaKey::RequestPercentage => format!("{value}% of a thread"),
        QuotaKey::ControllerMutationRate => format!("{value} partitions/s"),
        QuotaKey::ConnectionCreationRate => format!("{value} connections/s"),
    }
}

impl<'a> QuotaRow<'a> {
    /// Returns the name in the entity's part of this type, or an empty text if it has no such part.
    fn name(&self, kind: &str) -> &'a str {
        let name = self.entity.get(kind);
        name.map_or("", |name| name.as_deref().unwrap_or(DEFAULT))
    }

    fn change(&self, cx: &PageCx) -> Html {
        let value = self.value.to_string();
        let params = [
            ("user", self.name(USER)),
            ("client", self.name(CLIENT_ID)),
            ("ip", self.name(IP)),
            ("key", self.key),
            ("value", &value),
        ];
        ui::action(cx, "Change", "set-quota", &params)
    }
}
