//! The console's query for the payload of a record that its user has written as JSON.

use std::sync::Arc;

use console::reports::{
    Refusal,
    records::{Encode, Encoded},
};
use registry::{
    framing::{SchemaId, prefix},
    schema::{Format, Schema},
};
use security::acl::Operation;
use tokio::time::timeout;

use super::{blocking, records::WAIT_MAX};
use crate::{
    broker::Broker,
    request::Context,
    services::registry::{Readable, Unreadable},
};

pub(super) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    query: Encode,
) -> Result<Encoded, Refusal> {
    let allowed = ctx.access.topic(Operation::WRITE, &query.topic);
    allowed.map_err(|_| Refusal::Forbidden(format!("WRITE on the topic {}", query.topic)))?;
    // If the registry is not available, the schemas that this broker knows are still right.
    let _ = timeout(WAIT_MAX, broker.services.registry.catch_up()).await;
    let encoded = blocking(broker, ctx, move |broker, access| {
        encode(&Readable::new(&broker.services.registry, access), &query)
    });
    encoded.await?.map_err(Refusal::Failed)
}

fn encode(registry: &Readable, query: &Encode) -> Result<Encoded, String> {
    let Encode {
        topic,
        part,
        schema: name,
        message,
        json,
    } = query;
    let id = name
        .parse()
        .map(SchemaId::Id)
        .or_else(|_| name.parse().map(SchemaId::Guid));
    let id = id.map_err(|_| format!("\"{name}\" is neither the id nor the GUID of a schema."))?;
    let schema = registry
        .schema(&format!("{topic}-{part}"), id)
        .map_err(|err| match err {
            Unreadable::Unknown | Unreadable::Forbidden => {
                format!("There is no schema {id} that you may read.")
            }
            Unreadable::Invalid(why) => format!("The schema {id} cannot be used: {why}."),
        })?;
    let indexes = indexes(&schema, message)
        .ok_or_else(|| format!("The schema {id} has no message {message}."))?;
    let payload = schema.from_readable_json(&indexes, json);
    Ok(Encoded {
        payload: payload
            .map_err(|why| format!("The {part} does not fit the schema {id}: {why}."))?,
        framing: match id {
            SchemaId::Id(id) => prefix(id, &indexes),
            SchemaId::Guid(guid) => registry::framing::guid_prefix(guid, &indexes),
        },
    })
}

fn indexes(schema: &Schema, message: &str) -> Option<Vec<u32>> {
    match (schema.format(), message) {
        (Format::Protobuf, "") => Some(vec![0]),
        (Format::Protobuf, _) => (schema.indexes_of(message))
            .or_else(|| message.split('.').map(|it| it.parse().ok()).collect()),
        (Format::Avro | Format::Json, _) => message.is_empty().then(Vec::new),
    }
}
