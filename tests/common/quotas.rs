//! Client quotas, as an operator sets them.

use kafka_protocol::messages::{
    AlterClientQuotasRequest,
    alter_client_quotas_request::{EntityData, EntryData, OpData},
};

use super::Client;

/// Sets a limit for the entity; the name `*` is the default.
pub(crate) fn limit(client: &mut Client, entity: &[(&str, &str)], key: &'static str, value: f64) {
    let answer = client.call(1, &limit_request(entity, key, value));
    assert_eq!(answer.entries[0].error_code, 0, "{answer:?}");
}

pub(crate) fn limit_request(
    entity: &[(&str, &str)],
    key: &'static str,
    value: f64,
) -> AlterClientQuotasRequest {
    let parts = entity.iter().map(|(kind, name)| {
        let name = (*name != "*").then(|| (*name).to_owned().into());
        EntityData::default().with_entity_type((*kind).to_owned().into()).with_entity_name(name)
    });
    let op = OpData::default().with_key(key.into()).with_value(value);
    let entry = EntryData::default().with_entity(parts.collect()).with_ops(vec![op]);
    AlterClientQuotasRequest::default().with_entries(vec![entry])
}
