//! The console's queries for a record that its user writes as JSON: a sample to begin with, and the payload.

use console::reports::{
    QueryError, QueryResult,
    records::{EncodeQuery, EncodedPayload, SampleQuery},
};
use registry::{
    framing::SchemaId,
    schema::{ParsedSchema, SchemaType},
};
use schemas::{ReadableSchemas, UnreadableSchema};
use security::acl::Operation;
use tokio::time::timeout;

use super::{QueryCall, records::WAIT_MAX};

pub(super) async fn handle(call: QueryCall<'_>, query: EncodeQuery) -> QueryResult<EncodedPayload> {
    let topic = query.topic.clone();
    let encoded = with_registry(call, &topic, move |registry| encode(registry, &query));
    encoded.await?.map_err(QueryError::Failed)
}

/// Returns a sample of a schema as JSON. The sample of a Protobuf schema is that of its first message.
pub(super) async fn sample(
    call: QueryCall<'_>,
    SampleQuery { topic, part, schema_id }: SampleQuery,
) -> QueryResult<Option<String>> {
    let subject = format!("{topic}-{part}");
    with_registry(call, &topic, move |registry| {
        let schema = registry.schema(&subject, SchemaId::Id(schema_id)).ok()?;
        schema.sample(&indexes(&schema, "")?)
    })
    .await
}

/// Runs `work` on a blocking thread, for a user who may write to the topic.
async fn with_registry<R: Send + 'static>(
    call: QueryCall<'_>,
    topic: &str,
    work: impl FnOnce(&ReadableSchemas) -> R + Send + 'static,
) -> QueryResult<R> {
    call.authorize(Operation::WRITE, topic)?;
    // If the registry is not available, the schemas that this broker knows are still right.
    let _ = timeout(WAIT_MAX, call.broker.services.registry.catch_up()).await;
    call.blocking(move |broker, access| {
        work(&ReadableSchemas::new(&broker.services.registry, access))
    })
    .await
}

fn encode(registry: &ReadableSchemas, query: &EncodeQuery) -> Result<EncodedPayload, String> {
    let EncodeQuery { topic, part, schema: name, message, json } = query;
    let id = SchemaId::parse(name);
    let id = id.ok_or_else(|| format!("\"{name}\" is neither the id nor the GUID of a schema."))?;
    let schema = registry.schema(&format!("{topic}-{part}"), id).map_err(|err| match err {
        UnreadableSchema::Unknown | UnreadableSchema::Forbidden => {
            format!("There is no schema {id} that you may read.")
        }
        UnreadableSchema::Invalid(why) => format!("The schema {id} cannot be used: {why}."),
    })?;
    let indexes = indexes(&schema, message)
        .ok_or_else(|| format!("The schema {id} has no message {message}."))?;
    let payload = schema.from_readable_json(&indexes, json);
    Ok(EncodedPayload {
        payload: payload
            .map_err(|why| format!("The {part} does not fit the schema {id}: {why}."))?,
        framing: id.prefix(&indexes),
    })
}

fn indexes(schema: &ParsedSchema, message: &str) -> Option<Vec<u32>> {
    match (schema.format(), message) {
        (SchemaType::Protobuf, "") => Some(vec![0]),
        (SchemaType::Protobuf, _) => (schema.indexes_of(message))
            .or_else(|| message.split('.').map(|it| it.parse().ok()).collect()),
        (SchemaType::Avro | SchemaType::Json, _) => message.is_empty().then(Vec::new),
    }
}
