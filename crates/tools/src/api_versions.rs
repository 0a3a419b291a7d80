//! `sordini api-versions`: the equivalent of `kafka-broker-api-versions.sh`.

use clap::Args;
use kafka_protocol::messages::{ApiVersionsResponse, api_versions_response::ApiVersion};
use protocol::api::ApiKey;
use serde_json::{Value, json};

use crate::{ConnectionOptions, JsonFlag, ToolConsole, ToolResult};

#[derive(Debug, Args)]
pub struct ApiVersionsOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    #[command(flatten)]
    json: JsonFlag,
}

pub(super) async fn run(options: ApiVersionsOptions, console: &mut ToolConsole) -> ToolResult {
    options.json.apply(console);
    let mut client = options.connection.guessing().open("sordini-api-versions", console).await?;
    let metadata = client.metadata(Some(&[])).await?;
    for broker in metadata.brokers {
        let rack = broker.rack.as_deref().unwrap_or("null");
        let id = broker.node_id.0;
        let node =
            format!("{}:{} (id: {id} rack: {rack} isFenced: false)", &*broker.host, broker.port);
        let item = |apis: Option<Value>| {
            json!({
                "id": id,
                "host": &*broker.host,
                "port": broker.port,
                "rack": broker.rack.as_deref(),
                "apis": apis,
            })
        };
        // An unreachable broker is no failure, as in Kafka's tool. Health checks rely on exit code 0 where brokers advertise addresses for
        // other networks.
        let versions = match client.peer(id).await {
            Ok(peer) => peer.versions(),
            Err(err) => {
                console.item(item(None));
                console.notice(&format!("{node} -> ERROR: {err}"))?;
                continue;
            }
        };
        console.item(item(Some(sorted(versions).into_iter().map(api_json).collect())));
        console.line(&format!("{node} -> ("))?;
        for line in lines(versions) {
            console.tabbed(&line)?;
        }
        console.line(")")?;
    }
    Ok(())
}

/// Returns a line for each API that the broker serves.
fn lines(versions: &ApiVersionsResponse) -> Vec<String> {
    let served = sorted(versions);
    let count = served.len();
    let line = |(at, served): (usize, &ApiVersion)| {
        let comma = if at + 1 < count { "," } else { "" };
        let min = served.min_version;
        let max = served.max_version;
        let range = if min == max { min.to_string() } else { format!("{min} to {max}") };
        match ApiKey::try_from(served.api_key) {
            Ok(key) => {
                let usable = usable(key, served).map_or("none".to_owned(), |it| it.to_string());
                let name = format!("{key:?}");
                format!("\t{name}({}): {range} [usable: {usable}]{comma}", served.api_key)
            }
            Err(()) => format!("\tUNKNOWN({}): {range}{comma}", served.api_key),
        }
    };
    served.into_iter().enumerate().map(line).collect()
}

fn api_json(served: &ApiVersion) -> Value {
    let key = ApiKey::try_from(served.api_key).ok();
    json!({
        "key": served.api_key,
        "name": key.map(|key| format!("{key:?}")),
        "min_version": served.min_version,
        "max_version": served.max_version,
        "usable_version": key.and_then(|key| usable(key, served)),
    })
}

/// Returns the APIs by their keys. sordini's own calls are left out, because the broker lists them for no other client.
fn sorted(versions: &ApiVersionsResponse) -> Vec<&ApiVersion> {
    let mut served: Vec<&ApiVersion> = versions.api_keys.iter().collect();
    served.retain(|served| !ApiKey::try_from(served.api_key).is_ok_and(ApiKey::is_own_call));
    served.sort_by_key(|served| served.api_key);
    served
}

/// Returns the newest version that both the broker and this program know.
fn usable(key: ApiKey, served: &ApiVersion) -> Option<i16> {
    let (min, max) = (served.min_version, served.max_version);
    let known = key.in_codec().map(|key| key.valid_versions());
    let (oldest, newest) = known.map_or((min, max), |known| (known.min, known.max));
    Some(max.min(newest)).filter(|usable| min.max(oldest) <= *usable)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_that_is_not_known_here_is_shown_by_its_number() {
        let api = |key: i16, min: i16, max: i16| {
            ApiVersion::default().with_api_key(key).with_min_version(min).with_max_version(max)
        };
        let versions = ApiVersionsResponse::default().with_api_keys(vec![
            api(999, 0, 0),
            api(0, 0, 13),
            api(18, 0, 99),
        ]);
        assert_eq!(
            lines(&versions),
            [
                "\tProduce(0): 0 to 13 [usable: 13],",
                "\tApiVersions(18): 0 to 99 [usable: 5],",
                "\tUNKNOWN(999): 0",
            ]
        );
    }
}
