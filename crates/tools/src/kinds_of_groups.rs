//! Commands and columns that the tools for the kinds of groups have in common.

use client::{BrokerError, Client, Error, refused};
use kafka_protocol::messages::{DeleteGroupsRequest, GroupId};
use serde_json::json;

use crate::{
    ToolConsole, ToolResult,
    table::{TableCell, TableColumn, fixed, growing, or_dash},
    words,
};

pub(super) const COORDINATOR: TableColumn = growing("COORDINATOR (ID)", 25).keyed("coordinator");
pub(super) const MEMBER_COUNT: TableColumn = fixed("#MEMBERS", 0).keyed("member_count");

/// Lists the groups of a type. With `state`, the value of `--state`, it shows their states too, and only groups in the states
/// that it names.
pub(super) async fn list(
    kind: &str,
    state: Option<&str>,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let wanted = words(state.unwrap_or_default());
    let wanted: Vec<String> = wanted.map(str::to_owned).collect();
    let groups = client.list_groups(&wanted, &[kind.to_owned()]).await?;
    if state.is_none() && !console.is_json() {
        for group in &groups {
            console.line(&group.group_id)?;
        }
        return Ok(());
    }
    let rows = groups.iter();
    let rows = rows.map(|group| vec![group.group_id.to_string(), group.group_state.to_string()]);
    let columns = [growing("GROUP", 15), fixed("STATE", 0)];
    console.table(&columns, &rows.collect::<Vec<_>>())
}

/// Returns the `named` groups, or all groups of the type if `all` is true.
pub(super) async fn selected_groups(
    kind: &str,
    named: &[String],
    all: bool,
    client: &mut Client,
) -> ToolResult<Vec<String>> {
    if !all {
        let mut groups = named.to_vec();
        groups.sort_unstable();
        groups.dedup();
        return Ok(groups);
    }
    let all = client.list_groups(&[], &[kind.to_owned()]).await?;
    let all = all.into_iter().map(|group| group.group_id.to_string());
    Ok(all.collect())
}

/// Deletes a group of any type. The inner error is the coordinator's refusal.
pub(super) async fn delete(
    id: &str,
    client: &mut Client,
) -> Result<Result<(), BrokerError>, Error> {
    let names = vec![GroupId(id.to_owned().into())];
    let request = DeleteGroupsRequest::default().with_groups_names(names);
    let outcome = client.in_group(id, 2, &request, |response| {
        response.results.first().map_or(0, |it| it.error_code)
    });
    let code = outcome.await?.results.first().map_or(0, |it| it.error_code);
    Ok(refused(code, None))
}

/// Returns the cell under [`COORDINATOR`]. Kafka's tools differ in the `gap` between the address and the id.
pub(super) async fn coordinator(id: i32, gap: &str, client: &mut Client) -> ToolResult<TableCell> {
    let address = client.brokers().await?.remove(&id);
    let text = format!("{}{gap}({id})", or_dash(address.as_ref()));
    Ok(TableCell::new(text, json!({"id": id, "address": address})))
}

/// Returns the STATUS cell of `--delete-offsets`.
pub(super) fn status(refusal: Option<&BrokerError>) -> String {
    match refusal {
        None => "Successful".to_owned(),
        Some(refusal) => format!("Error: {}", refusal.with_exception()),
    }
}
