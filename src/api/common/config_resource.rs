//! Config resources as the protocol names them, and the code that AlterConfigs and IncrementalAlterConfigs share.
//!
//! A broker checks that the client means this broker, and that the request does not repeat itself. The controller, which decides the
//! change, checks that a name exists and that a value is valid.

use std::{
    borrow::Cow,
    collections::{HashMap, HashSet},
};

use cluster::{ConfigResource, ResourceKind};
use config::{CORDONED_LOG_DIRS, ConfigRefusal};
use controller::{
    active::Controller,
    decisions::configs::{OperationKind, changed_list},
    error::{ChangeRefusal, Error as ControllerError},
};
use host::{
    process::workers::block_in_place,
    request::{Context, Error, ListenerRole},
};
use kafka_protocol::protocol::StrBytes;
use security::acl::{Operation, access::NotAuthorized};

use super::payload_checks::NewPayloadChecks;
use crate::broker::Broker;

pub(crate) const TOPIC: i8 = 2;
pub(crate) const BROKER: i8 = 4;
pub(crate) const BROKER_LOGGER: i8 = 8;
pub(crate) const CLIENT_METRICS: i8 = 16;
pub(crate) const GROUP: i8 = 32;

/// The longest time in ms that a response waits for its change to take effect on this broker. Apache Kafka does not wait, so its clients
/// see the old value for a moment.
pub(crate) const TAKING_EFFECT_MAX_MS: i32 = 30_000;

/// One item of a request to alter configs.
pub(crate) struct Change<'a, T> {
    pub(crate) kind: i8,
    pub(crate) name: &'a str,
    /// Each config that is named, with its value.
    pub(crate) configs: Vec<(&'a str, Value<'a>)>,
    /// The change to propose to the controller, or the reason why the item is invalid.
    pub(crate) wanted: Result<T, ChangeRefusal>,
}

/// The operation of a request on one config.
#[derive(Clone, Copy)]
pub(crate) enum Value<'a> {
    /// The config is set. The value is required, but the request may lack it.
    Set(Option<&'a str>),
    /// A list is extended or shortened by this.
    Part(OperationKind, Option<&'a str>),
    /// The config goes back to its default.
    None,
}

/// Checks the changes, has the controller decide the accepted ones by `propose`, and waits until they take effect here. The broker
/// changes its loggers by itself: `alter_loggers` does that for the change at this index.
pub(crate) async fn alter<'a, T, F>(
    broker: &'a Broker,
    ctx: &Context,
    changes: Vec<Change<'a, T>>,
    alter_loggers: impl Fn(usize) -> Result<(), ChangeRefusal>,
    propose: impl FnOnce(&'a Controller, Vec<(ConfigResource, T)>) -> F,
) -> ChangeOutcomes
where
    F: Future<Output = Result<Vec<Result<(), ChangeRefusal>>, ControllerError>>,
{
    let started = NewPayloadChecks::by_changes(broker, &changes);
    let mut uncheckable = started.refusals(broker, ctx).await;
    let mut counts: HashMap<(i8, Cow<'a, str>), usize> = HashMap::new();
    for change in &changes {
        *counts.entry(change.identity()).or_default() += 1;
    }
    let mut accepted = Vec::new();
    let mut outcomes = Vec::new();
    for (index, change) in changes.into_iter().enumerate() {
        let repeated = 1 < counts[&change.identity()];
        let checked = change.check(repeated);
        let allowed = allow(ctx, Operation::ALTER_CONFIGS, change.kind, change.name);
        if let (Ok(()), Err(forbidden)) = (&checked, allowed) {
            outcomes.push(Some(Err(forbidden.into())));
            continue;
        }
        let outcome = match change.kind {
            BROKER_LOGGER => Some(checked.and_then(|()| alter_loggers(index))),
            _ => {
                let refusal = (change.kind == TOPIC).then(|| uncheckable.remove(change.name));
                let checked = checked.and(refusal.flatten().map_or(Ok(()), Err));
                let resource = checked.and_then(|()| change.judge(broker, ctx));
                match change.wanted.and_then(|wanted| Ok((resource?, wanted))) {
                    Ok(change) => {
                        accepted.push(change);
                        None
                    }
                    Err(refusal) => Some(Err(refusal)),
                }
            }
        };
        outcomes.push(outcome.map(|outcome| outcome.map_err(Error::from)));
    }
    let decided = async { propose(broker.controller()?, accepted).await }.await;
    let mut undecided = None;
    match decided {
        Ok(decided) => {
            let open = outcomes.iter_mut().filter(|outcome| outcome.is_none());
            for (outcome, decided) in open.zip(decided) {
                *outcome = Some(decided.map_err(Error::from));
            }
        }
        Err(err) => undecided = Some(Error::from(err)),
    }
    broker.catch_up(ctx, TAKING_EFFECT_MAX_MS).await;
    ChangeOutcomes { outcomes, undecided }
}

/// Authorizes an operation on the configs of a resource. The configs of brokers need a permission on the cluster.
pub(crate) fn allow(
    ctx: &Context,
    operation: Operation,
    kind: i8,
    name: &str,
) -> Result<(), NotAuthorized> {
    match kind {
        TOPIC => ctx.access.topic(operation, name),
        GROUP => ctx.access.group(operation, name),
        BROKER | BROKER_LOGGER | CLIENT_METRICS => ctx.access.cluster(operation),
        // The type is unknown, which the handler reports.
        _ => Ok(()),
    }
}

/// One outcome for each change.
pub(crate) struct ChangeOutcomes {
    /// `None` stands for a change that is left to the controller.
    outcomes: Vec<Option<Result<(), Error>>>,
    /// The error that kept the controller from deciding.
    undecided: Option<Error>,
}

impl ChangeOutcomes {
    /// The error code and message of the change at `index`: 0 and none if it was made.
    pub(crate) fn error(&self, index: usize) -> (i16, Option<StrBytes>) {
        let err = match self.outcomes.get(index) {
            Some(Some(Err(err))) => Some(err),
            Some(None) => self.undecided.as_ref(),
            Some(Some(Ok(()))) | None => None,
        };
        let code = err.map_or(0, |err| err.code().code());
        (code, err.and_then(Error::message).map(Into::into))
    }
}

impl<'a, T> Change<'a, T> {
    /// The key that a request may name only once. Apache Kafka takes the loggers of broker 1 and those of broker 01 for two resources. Here
    /// they are one, because a change of levels is too costly for a request to repeat it many times.
    fn identity(&self) -> (i8, Cow<'a, str>) {
        match (self.kind, self.name.parse::<i32>()) {
            (BROKER_LOGGER, Ok(id)) => (self.kind, id.to_string().into()),
            _ => (self.kind, self.name.into()),
        }
    }

    /// Refuses a change that is invalid for any type of resource.
    fn check(&self, repeated: bool) -> Result<(), ChangeRefusal> {
        if repeated {
            return invalid("Each resource must appear at most once.");
        }
        let mut seen = HashSet::new();
        if !self.configs.iter().all(|(name, _)| seen.insert(*name)) {
            return invalid("Error due to duplicate config keys");
        }
        let nulls = self
            .configs
            .iter()
            .filter(|(_, value)| matches!(value, Value::Set(None) | Value::Part(_, None)));
        let nulls: Vec<&str> = nulls.map(|(name, _)| *name).collect();
        if !nulls.is_empty() {
            return invalid(&format!("Null value not supported for : {}", nulls.join(", ")));
        }
        Ok(())
    }

    /// Whether the broker refuses this change of its own configs. It must not be forwarded then, because a controller would accept it.
    pub(crate) fn is_refused_here(&self, broker: &Broker, ctx: &Context) -> bool {
        self.kind == BROKER
            && ctx.access.has_cluster(Operation::ALTER_CONFIGS)
            && self.judge(broker, ctx).is_err()
    }

    /// A broker accepts changes of only its own configs. Controllers decide for all brokers, and do not have their files.
    fn judge(&self, broker: &Broker, ctx: &Context) -> Result<ConfigResource, ChangeRefusal> {
        let node_id = (ctx.role == ListenerRole::Broker).then(|| broker.node_id());
        let resource = self.resource(node_id)?;
        if node_id.is_some() && resource.kind == ResourceKind::Broker {
            self.check_local_configs(broker)?;
        }
        Ok(resource)
    }

    /// Refuses listeners, stores of certificates and cordoned directories that this broker cannot have.
    fn check_local_configs(&self, broker: &Broker) -> Result<(), ChangeRefusal> {
        let is_local = |(name, _): &(&str, Value<'_>)| {
            name.starts_with("listener") || name.starts_with("ssl.") || *name == CORDONED_LOG_DIRS
        };
        if self.name.is_empty() || !self.configs.iter().any(is_local) {
            return Ok(());
        }
        let mut configs = Vec::new();
        for config @ (name, value) in &self.configs {
            let value = match *value {
                Value::Set(value) => value.map(str::to_owned),
                Value::None => None,
                Value::Part(kind, Some(part)) if is_local(config) => {
                    Some(changed_list(&own_list(broker, name)?, kind, part))
                }
                Value::Part(..) => continue,
            };
            configs.push((*name, value));
        }
        // Reading files takes a while, and others are served meanwhile.
        let checked = block_in_place(|| broker.check_local_configs(configs.into_iter()));
        checked.or_else(|refused| match refused {
            ConfigRefusal::InvalidRequest(why) | ConfigRefusal::InvalidConfig(why) => invalid(&why),
        })
    }

    /// Returns the resource that the controller is to alter, unless the broker refuses the change itself. With `node_id`, the request may
    /// name no other broker.
    fn resource(&self, node_id: Option<i32>) -> Result<ConfigResource, ChangeRefusal> {
        let kind = match self.kind {
            TOPIC => ResourceKind::Topic,
            BROKER => ResourceKind::Broker,
            CLIENT_METRICS => ResourceKind::ClientMetrics,
            GROUP => ResourceKind::Group,
            other => return invalid(&format!("Unknown resource type {other}")),
        };
        match (kind, self.name) {
            // The empty name stands for the default of all brokers. No other type has such a default.
            (ResourceKind::Broker, "") => (),
            (ResourceKind::Broker, name) => {
                let id = node(name)?;
                if let Some(node_id) = node_id.filter(|node_id| *node_id != id) {
                    return invalid(&format!(
                        "Unexpected broker id, expected {node_id}, but received {name}"
                    ));
                }
            }
            (ResourceKind::Topic, "") => {
                return invalid("Default topic resources are not allowed.");
            }
            (ResourceKind::Group, "") => {
                return invalid("Default group resources are not allowed.");
            }
            (ResourceKind::ClientMetrics, "") => {
                return invalid("Subscription name can't be empty");
            }
            _ => (),
        }
        Ok(ConfigResource { kind, name: self.name.to_owned() })
    }
}

/// The list of this broker that the controller would append to. The controller of another node has not read this broker's file,
/// and would begin with its own listeners. A list of cordoned directories always begins empty.
fn own_list(broker: &Broker, name: &str) -> Result<String, ChangeRefusal> {
    let image = broker.image();
    let own = image.config(ResourceKind::Broker, &broker.node_id().to_string());
    match own.and_then(|own| own.get(name)) {
        Some(list) => Ok(list.clone()),
        None if name == CORDONED_LOG_DIRS => Ok(String::new()),
        None if broker.link().is_alone() => {
            let mut entries = broker.config().describe_broker().into_iter();
            let entry = entries.find(|entry| entry.name == name);
            Ok(entry.and_then(|entry| entry.value).unwrap_or_default())
        }
        None => invalid(&format!(
            "The controllers do not know {name} of this broker, and cannot change a part of it. SET the whole list instead."
        )),
    }
}

/// The id of the broker that a request names.
pub(crate) fn node(name: &str) -> Result<i32, ChangeRefusal> {
    name.parse().map_err(|_| {
        let why = format!("Node id must be an integer, but it is: {name}");
        ChangeRefusal::invalid_request(why)
    })
}

pub(crate) fn invalid<T>(why: &str) -> Result<T, ChangeRefusal> {
    Err(ChangeRefusal::invalid_request(why))
}
