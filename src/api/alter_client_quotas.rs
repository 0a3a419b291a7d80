//! AlterClientQuotas (key 49), v0-v1: set or remove limits for users, client ids and addresses (KIP-546).
//!
//! Each entity has its own result. A limit is in effect on the broker that got the request when the response is sent.
//!
//! Versions: v1 flexible.

use controller::decisions::quotas::QuotaAlteration;
use host::request::{Context, Error};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse,
    alter_client_quotas_request::EntryData as RequestEntry,
    alter_client_quotas_response::{EntityData, EntryData},
};
use security::acl::Operation;

use super::common::config_resource::TAKING_EFFECT_MAX_MS;
use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    let decided = async {
        ctx.access.cluster(Operation::ALTER_CONFIGS)?;
        let alterations = req.entries.iter().map(alteration).collect();
        let controller = broker.controller()?;
        let altered = controller.alter_client_quotas(alterations, req.validate_only);
        Ok::<_, Error>(altered.await?)
    }
    .await;
    let entries = match decided {
        Ok(outcomes) => {
            broker.catch_up(ctx, TAKING_EFFECT_MAX_MS).await;
            let entries = req.entries.into_iter().zip(outcomes);
            entries
                .map(|(entry, outcome)| {
                    entry_response(entry, outcome.err().map(Error::from).as_ref())
                })
                .collect()
        }
        Err(err) => {
            let entries = req.entries.into_iter();
            entries.map(|entry| entry_response(entry, Some(&err))).collect()
        }
    };
    AlterClientQuotasResponse::default().with_entries(entries)
}

fn alteration(entry: &RequestEntry) -> QuotaAlteration {
    let parts = entry.entity.iter().map(|part| {
        let name = part.entity_name.as_ref();
        (part.entity_type.to_string(), name.map(ToString::to_string))
    });
    let limits = entry.ops.iter().map(|op| (op.key.to_string(), (!op.remove).then_some(op.value)));
    QuotaAlteration { entity: parts.collect(), limits: limits.collect() }
}

fn entry_response(entry: RequestEntry, err: Option<&Error>) -> EntryData {
    let parts = entry.entity.into_iter().map(|part| {
        EntityData::default().with_entity_type(part.entity_type).with_entity_name(part.entity_name)
    });
    EntryData::default()
        .with_entity(parts.collect())
        .with_error_code(err.map_or(0, |err| err.code().code()))
        .with_error_message(err.and_then(Error::message).map(Into::into))
}

impl_response!(AlterClientQuotasResponse, quota: throttled, errors: [entries.error_code]);
