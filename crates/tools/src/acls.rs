//! `sordini acls`: the equivalent of `kafka-acls.sh`.

pub(crate) mod lines;
pub(crate) mod requests;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use clap::Args;
use client::Client;
use security::{
    acl::{
        Acl, AclFields, CLUSTER_NAME, Operation, PatternType, Permission, ResourceType, WILDCARD,
    },
    escape::Escaped,
    names,
    principal::Principal,
};
use serde_json::{Value, json};

use crate::{
    BrokerOrControllerOptions, JsonFlag, ToolConsole, ToolError, ToolResult, one_action, refuse,
    usage,
};

#[derive(Debug, Args)]
// In Kafka's tool `--cluster` is a resource, so the option for a named cluster has only its longer spelling here.
#[command(mut_arg("cluster_name", |it| it.alias(None).long("cluster-name")))]
pub struct AclsOptions {
    #[command(flatten)]
    connection: BrokerOrControllerOptions,

    /// List the entries of the named resources, or all
    #[arg(long)]
    list: bool,
    /// Add entries
    #[arg(long)]
    add: bool,
    /// Remove entries
    #[arg(long)]
    remove: bool,

    /// The topic, or * for all; may be repeated
    #[arg(long, value_name = "topic")]
    topic: Vec<String>,
    /// The consumer group, or * for all; may be repeated
    #[arg(long, value_name = "group")]
    group: Vec<String>,
    /// The cluster itself, as a resource. With a name after it, it stands for --cluster-name
    #[arg(long)]
    cluster: bool,
    /// The transactional id, or * for all; may be repeated
    #[arg(long, value_name = "id")]
    transactional_id: Vec<String>,
    /// The delegation token, or * for all; may be repeated
    #[arg(long, value_name = "token")]
    delegation_token: Vec<String>,
    /// The user whose tokens are meant; may be repeated
    #[arg(long, value_name = "Type:name")]
    user_principal: Vec<String>,
    /// How names of resources are meant: literal, prefixed, or to list and remove also any and match
    #[arg(long, value_name = "type", default_value = "literal")]
    resource_pattern_type: String,

    /// A principal that is allowed, as User:name, or User:* for all users; may be repeated
    #[arg(long, value_name = "Type:name")]
    allow_principal: Vec<String>,
    /// A principal that is denied, whatever else allows it; may be repeated
    #[arg(long, value_name = "Type:name")]
    deny_principal: Vec<String>,
    /// From which address it is allowed; may be repeated [default: *]
    #[arg(long, value_name = "address")]
    allow_host: Vec<String>,
    /// From which address it is denied; may be repeated [default: *]
    #[arg(long, value_name = "address")]
    deny_host: Vec<String>,
    /// The operation that is allowed or denied, such as read; may be repeated [default: all]
    #[arg(long, value_name = "operation")]
    operation: Vec<String>,

    /// All that a producer needs: write, describe and create on the topic
    #[arg(long)]
    producer: bool,
    /// With --producer: the right to number batches, for clusters before Kafka 3.0
    #[arg(long)]
    idempotent: bool,
    /// All that a consumer needs: read and describe on the topic, read on the group
    #[arg(long)]
    consumer: bool,

    /// List only entries for this principal; may be repeated
    #[arg(long, value_name = "Type:name")]
    principal: Vec<String>,
    /// Do not prompt before entries are removed
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    json: JsonFlag,
}

/// The resources to which an ACL applies. The derived order is that of `--list`. A name of `None` matches every name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ResourcePattern {
    pub(crate) kind: ResourceType,
    pub(crate) name: Option<String>,
    pub(crate) pattern_type: PatternType,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AccessControlEntry {
    pub(crate) principal: String,
    pub(crate) host: String,
    pub(crate) operation: Operation,
    pub(crate) permission: Permission,
}

/// One ACL: an entry, and the resources to which it applies.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AclBinding {
    pub(crate) resource: ResourcePattern,
    pub(crate) entry: AccessControlEntry,
}

impl ResourcePattern {
    /// The filter that matches every resource.
    pub(crate) const ANY: Self =
        Self { kind: ResourceType::ANY, name: None, pattern_type: PatternType::ANY };
}

impl AclBinding {
    /// Refuses a new ACL that cannot match the requests that its author means.
    pub(crate) fn check(&self) -> Result<(), String> {
        let Self { resource, entry } = self;
        names::check_acl(&Acl::new(&AclFields {
            resource_type: resource.kind.0,
            pattern_type: resource.pattern_type.0,
            name: resource.name.as_deref().unwrap_or_default(),
            principal: &entry.principal,
            host: &entry.host,
            operation: entry.operation.0,
            permission: entry.permission.0,
        }))
    }

    pub(crate) fn json(&self) -> Value {
        let Self { resource, entry } = self;
        json!({
            "resource_type": resource.kind.to_string(),
            "resource_name": resource.name,
            "pattern_type": resource.pattern_type.to_string(),
            "principal": entry.principal,
            "host": entry.host,
            "operation": entry.operation.to_string(),
            "permission_type": entry.permission.to_string(),
        })
    }
}

impl fmt::Display for AclBinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let AccessControlEntry { principal, host, operation, permission } = &self.entry;
        let kind = self.resource.kind.word();
        let pattern_type = self.resource.pattern_type;
        let name = self.resource.name.as_deref().unwrap_or_default();
        write!(
            f,
            "{permission} {principal} {operation} on {kind}:{pattern_type}:{name} from {host}"
        )
    }
}

type AclsByResource = BTreeMap<ResourcePattern, BTreeSet<AccessControlEntry>>;

pub(super) async fn run(options: AclsOptions, console: &mut ToolConsole) -> ToolResult {
    let actions = [options.list, options.add, options.remove];
    one_action(&actions, "--list, --add, --remove. ")?;
    options.json.apply_to("--list", options.list, console)?;
    options.check()?;
    let by_resource = options.acls_by_resource()?;
    let mut client =
        options.connection.guessing_if(options.list).open("sordini-acls", console).await?;
    if options.add {
        add(&mut client, &by_resource, console).await
    } else if options.remove {
        remove(&mut client, &by_resource, options.force, console).await
    } else {
        list(&mut client, &by_resource, &options.principal, console).await
    }
}

impl AclsOptions {
    fn check(&self) -> ToolResult {
        let has_principal = !self.allow_principal.is_empty() || !self.deny_principal.is_empty();
        if self.add && !has_principal {
            return usage(
                "You must specify one of: --allow-principal, --deny-principal when trying to add ACLs.",
            );
        }
        if self.idempotent && !self.producer {
            return usage("The --idempotent option is only available if --producer is set");
        }
        if self.producer && self.topic.is_empty() {
            return usage("With --producer you must specify a --topic");
        }
        let is_for_consumers = !self.topic.is_empty()
            && !self.group.is_empty()
            && !self.cluster
            && (self.producer || self.transactional_id.is_empty());
        if self.consumer && !is_for_consumers {
            return usage(
                "With --consumer you must specify a --topic and a --group and no --cluster or --transactional-id option should be \
                 specified.",
            );
        }
        if (self.producer || self.consumer) && !self.operation.is_empty() {
            return usage("With --producer or --consumer you cannot specify --operation");
        }
        Ok(())
    }

    fn pattern_type(&self) -> ToolResult<PatternType> {
        let text = &self.resource_pattern_type;
        let Some(pattern_type) = PatternType::parse(text) else {
            return usage(format!(
                "Cannot parse {text} as a pattern type: it is literal, prefixed, any or match"
            ));
        };
        let is_one = [PatternType::LITERAL, PatternType::PREFIXED].contains(&pattern_type);
        if self.add && !is_one {
            usage(format!(
                "A '--resource-pattern-type' value of '{pattern_type}' is not valid when adding acls."
            ))
        } else {
            Ok(pattern_type)
        }
    }

    /// Returns the resources that the options name, each with the entries that the options describe.
    fn acls_by_resource(&self) -> ToolResult<AclsByResource> {
        let pattern_type = self.pattern_type()?;
        let of = |kind, names: &[String]| {
            let resources = names.iter().map(|name| ResourcePattern {
                kind,
                name: Some(name.trim().to_owned()),
                pattern_type,
            });
            resources.collect::<Vec<_>>()
        };
        let cluster = ResourcePattern {
            kind: ResourceType::CLUSTER,
            name: Some(CLUSTER_NAME.to_owned()),
            pattern_type: PatternType::LITERAL,
        };
        let topics = of(ResourceType::TOPIC, &self.topic);
        let groups = of(ResourceType::GROUP, &self.group);
        let transactional_ids = of(ResourceType::TRANSACTIONAL_ID, &self.transactional_id);
        let mut by_resource = AclsByResource::new();
        if self.producer || self.consumer {
            use Operation as O;
            let mut extend = |resources: &[ResourcePattern], operations: &[Operation]| {
                for resource in resources {
                    let entries = by_resource.entry(resource.clone()).or_default();
                    entries.extend(self.entries(operations)?);
                }
                Ok::<(), ToolError>(())
            };
            if self.producer {
                extend(&topics, &[O::WRITE, O::DESCRIBE, O::CREATE])?;
                extend(&transactional_ids, &[O::WRITE, O::DESCRIBE])?;
                if self.idempotent {
                    extend(&[cluster], &[O::IDEMPOTENT_WRITE])?;
                }
            }
            if self.consumer {
                extend(&topics, &[O::READ, O::DESCRIBE])?;
                extend(&groups, &[O::READ])?;
            }
            return Ok(by_resource);
        }
        let mut resources = [topics, groups, transactional_ids].concat();
        resources.extend(self.cluster.then_some(cluster));
        resources.extend(of(ResourceType::DELEGATION_TOKEN, &self.delegation_token));
        resources.extend(of(ResourceType::USER, &self.user_principal));
        if resources.is_empty() && !self.list {
            return usage(
                "You must provide at least one resource: --topic <topic> or --cluster or --group <group> or --delegation-token \
                 <Delegation Token ID>",
            );
        }
        let operations = self.operations()?;
        for resource in resources {
            let check = |it: &Operation| names::check_operation(resource.kind, *it);
            operations.iter().try_for_each(check).map_err(ToolError::Usage)?;
            by_resource.insert(resource, self.entries(&operations)?);
        }
        Ok(by_resource)
    }

    fn operations(&self) -> ToolResult<Vec<Operation>> {
        if self.operation.is_empty() {
            return Ok(vec![Operation::ALL]);
        }
        let parse = |text: &String| match Operation::parse(text.trim()) {
            Some(operation) => Ok(operation),
            None => usage(format!("There is no operation {text}")),
        };
        self.operation.iter().map(parse).collect()
    }

    /// Returns an entry for each combination of `operations` with the principals and hosts of the options.
    fn entries(&self, operations: &[Operation]) -> ToolResult<BTreeSet<AccessControlEntry>> {
        let everywhere = [WILDCARD.to_owned()];
        let mut entries = BTreeSet::new();
        for (principals, hosts, permission) in [
            (&self.allow_principal, &self.allow_host, Permission::ALLOW),
            (&self.deny_principal, &self.deny_host, Permission::DENY),
        ] {
            let hosts = if hosts.is_empty() { &everywhere[..] } else { hosts };
            for principal in principals {
                let Some(principal) = Principal::parse(principal.trim()) else {
                    return refuse(format!(
                        "expected a string in format principalType:principalName but got {principal}"
                    ));
                };
                for (host, operation) in
                    hosts.iter().flat_map(|host| operations.iter().map(move |it| (host, *it)))
                {
                    entries.insert(AccessControlEntry {
                        principal: principal.to_string(),
                        host: host.trim().to_owned(),
                        operation,
                        permission,
                    });
                }
            }
        }
        Ok(entries)
    }
}

async fn add(
    client: &mut Client,
    by_resource: &AclsByResource,
    console: &mut ToolConsole,
) -> ToolResult {
    let acls: Vec<_> = by_resource.iter().flat_map(bindings).collect();
    acls.iter().try_for_each(AclBinding::check).map_err(ToolError::Refused)?;
    for (resource, entries) in by_resource {
        console.line(&format!("Adding ACLs for resource `{}`: ", resource_text(resource)))?;
        print_entries(" ", entries, console)?;
        console.line("")?;
    }
    Ok(requests::create(client, &acls).await?)
}

async fn remove(
    client: &mut Client,
    by_resource: &AclsByResource,
    is_forced: bool,
    console: &mut ToolConsole,
) -> ToolResult {
    for (resource, entries) in by_resource {
        if !is_forced && !is_confirmed(resource, entries, console)? {
            continue;
        }
        if entries.is_empty() {
            requests::delete_all(client, resource).await?
        } else {
            requests::delete(client, &bindings((resource, entries))).await?
        }
    }
    Ok(())
}

fn bindings(
    (resource, entries): (&ResourcePattern, &BTreeSet<AccessControlEntry>),
) -> Vec<AclBinding> {
    let bind = |entry: &AccessControlEntry| AclBinding {
        resource: resource.clone(),
        entry: entry.clone(),
    };
    entries.iter().map(bind).collect()
}

fn is_confirmed(
    resource: &ResourcePattern,
    entries: &BTreeSet<AccessControlEntry>,
    console: &mut ToolConsole,
) -> ToolResult<bool> {
    let filter = resource_text(resource);
    if entries.is_empty() {
        console.line(&format!(
            "Are you sure you want to delete all ACLs for resource filter `{filter}`? (y/n)"
        ))?;
    } else {
        console.line("Are you sure you want to remove ACLs: ")?;
        print_entries(" ", entries, console)?;
        console.line(&format!(" from resource filter `{filter}`? (y/n)"))?;
    }
    console.read_yes()
}

async fn list(
    client: &mut Client,
    requested: &AclsByResource,
    principals: &[String],
    console: &mut ToolConsole,
) -> ToolResult {
    let resources = if requested.is_empty() {
        vec![ResourcePattern::ANY]
    } else {
        requested.keys().cloned().collect()
    };
    let mut found = AclsByResource::new();
    for resource in resources {
        for acl in requests::describe(client, &resource).await? {
            found.entry(acl.resource).or_default().insert(acl.entry);
        }
    }
    if principals.is_empty() {
        return print(&found, console);
    }
    for principal in principals {
        console.line(&format!("ACLs for principal `{principal}`"))?;
        let mut own = found.clone();
        own.retain(|_, entries| {
            entries.retain(|entry| entry.principal == *principal);
            !entries.is_empty()
        });
        print(&own, console)?;
    }
    Ok(())
}

fn print(by_resource: &AclsByResource, console: &mut ToolConsole) -> ToolResult {
    for (resource, entries) in by_resource {
        bindings((resource, entries)).iter().for_each(|acl| console.item(acl.json()));
        console.line(&format!("Current ACLs for resource `{}`:", resource_text(resource)))?;
        print_entries("", entries, console)?;
        console.line("")?;
    }
    Ok(())
}

fn resource_text(resource: &ResourcePattern) -> String {
    format!(
        "ResourcePattern(resourceType={}, name={}, patternType={})",
        resource.kind,
        resource.name.as_deref().unwrap_or("<any>"),
        resource.pattern_type
    )
}

/// Prints a line for each entry. Kafka's tool puts `indent` before the first one only.
fn print_entries(
    mut indent: &str,
    entries: &BTreeSet<AccessControlEntry>,
    console: &mut ToolConsole,
) -> ToolResult {
    for entry in entries {
        console.tabbed(&format!(
            "{}\t(principal={}, host={}, operation={}, permissionType={})",
            std::mem::take(&mut indent),
            Escaped(&entry.principal),
            Escaped(&entry.host),
            entry.operation,
            entry.permission
        ))?;
    }
    Ok(())
}
