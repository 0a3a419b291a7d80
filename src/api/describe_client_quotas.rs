//! DescribeClientQuotas (key 48), v0-v1: the limits of users, client ids and addresses (KIP-546).
//!
//! Versions: v1 flexible.

use std::collections::BTreeMap;

use cluster::QuotaEntity;
use controller::{
    decisions::quotas::{EntityMatch, QuotaFilter},
    error::{ChangeRefusal, RefusalCause},
};
use host::request::{Context, Error};
use kafka_protocol::messages::{
    DescribeClientQuotasRequest, DescribeClientQuotasResponse,
    describe_client_quotas_request::ComponentData,
    describe_client_quotas_response::{EntityData, EntryData, ValueData},
};
use security::{
    acl::Operation,
    quotas::key::{CLIENT_ID, IP, USER},
};

use crate::broker::Broker;

const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

pub(crate) fn handle(
    broker: &Broker,
    ctx: &Context,
    req: DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    let allowed = ctx.access.cluster(Operation::DESCRIBE_CONFIGS);
    let filter = match allowed.map_err(Error::from).and_then(|()| Ok(filter(&req)?)) {
        Ok(filter) => filter,
        Err(err) => {
            return DescribeClientQuotasResponse::default()
                .with_error_code(err.code().code())
                .with_error_message(err.message().map(Into::into))
                .with_entries(None);
        }
    };
    let image = broker.image();
    let quotas = image.quotas().iter();
    let found = quotas.filter(|(entity, _)| filter.fits(entity));
    DescribeClientQuotasResponse::default()
        .with_error_message(None)
        .with_entries(Some(found.map(entry).collect()))
}

fn filter(req: &DescribeClientQuotasRequest) -> Result<QuotaFilter, ChangeRefusal> {
    let refuse = |reason, why: String| Err(ChangeRefusal::new(reason, why));
    let mut parts = BTreeMap::new();
    for component in &req.components {
        let kind = &*component.entity_type;
        if kind.is_empty() {
            return refuse(RefusalCause::InvalidRequest, "Invalid empty entity type.".into());
        }
        if ![USER, CLIENT_ID, IP].contains(&kind) {
            let why = format!("Unsupported entity type {kind}");
            return refuse(RefusalCause::UnsupportedVersion, why);
        }
        if parts.insert(kind.to_owned(), wanted(component)?).is_some() {
            let why = format!("Entity type {kind} cannot appear more than once in the filter.");
            return refuse(RefusalCause::InvalidRequest, why);
        }
    }
    if parts.contains_key(IP) && 1 < parts.len() {
        let why = "Invalid entity filter component combination. IP filter component should not be used with user or \
                   clientId filter component.";
        return refuse(RefusalCause::InvalidRequest, why.into());
    }
    Ok(QuotaFilter { parts, strict: req.strict })
}

fn wanted(component: &ComponentData) -> Result<EntityMatch, ChangeRefusal> {
    match (component.match_type, &component._match) {
        (EXACT, Some(name)) => Ok(EntityMatch::Name(name.to_string())),
        (DEFAULT, None) => Ok(EntityMatch::Default),
        (ANY, None) => Ok(EntityMatch::Any),
        (EXACT | DEFAULT | ANY, _) => {
            Err(ChangeRefusal::invalid_request("Only a match of an exact name has a match string."))
        }
        (other, _) => Err(ChangeRefusal::invalid_request(format!("Unknown match type {other}"))),
    }
}

fn entry((entity, limits): (&QuotaEntity, &BTreeMap<String, f64>)) -> EntryData {
    let parts = entity.iter().map(|(kind, name)| {
        EntityData::default()
            .with_entity_type(kind.clone().into())
            .with_entity_name(name.clone().map(Into::into))
    });
    let limits = limits
        .iter()
        .map(|(key, limit)| ValueData::default().with_key(key.clone().into()).with_value(*limit));
    EntryData::default().with_entity(parts.collect()).with_values(limits.collect())
}

impl_response!(DescribeClientQuotasResponse, quota: throttled, errors: [error_code]);
