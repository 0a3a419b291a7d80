//! The scenarios of scenarios.md, with Confluent's Rust client.

// The futures of the client are deeply nested types.
#![recursion_limit = "256"]

mod admin;
mod groups;
mod records;
mod talk;
mod topic;
mod transactions;

#[tokio::main]
async fn main() -> talk::Result {
    while let Some(id) = talk::read_line()? {
        println!("{}", run(&id).await);
    }
    Ok(())
}

/// Returns the line for the runner.
async fn run(id: &str) -> String {
    let (family, variant) = id.split_once('-').unwrap_or((id, ""));
    let result = match id {
        "cluster" => admin::cluster().await,
        "create-topic" => admin::create_topic(id).await,
        "delete-topic" => admin::delete_topic(id).await,
        "acks-1" | "acks-all" => records::round_trip(id, ("acks", variant)).await,
        "codec-gzip" | "codec-snappy" | "codec-lz4" | "codec-zstd" => {
            records::round_trip(id, ("compression.type", variant)).await
        }
        "idempotent" => records::round_trip(id, ("enable.idempotence", "true")).await,
        "keys-headers" => records::keys_headers(id).await,
        "group-consume" => groups::consume(id).await,
        "group-consumer-protocol" => groups::consumer_protocol(id).await,
        "txn-commit" => transactions::commit(id).await,
        "txn-abort" => transactions::abort(id).await,
        "txn-fencing" => transactions::fencing(id).await,
        "restart" | "kill-9" => records::survive(id, family).await,
        "group-two-members" | "group-cooperative" | "group-migrate" => {
            return "NONE no classic group protocol".into();
        }
        _ if family == "share" => return "NONE no share groups".into(),
        _ => return "SKIP this client runs only the main scenarios".into(),
    };
    match result {
        Ok(()) => "PASS".into(),
        Err(error) => format!("FAIL {error}").replace('\n', " "),
    }
}
