//! Changing ACLs, quotas and the SCRAM credentials of users.

use client::{Client, refused};
use cluster::QuotaEntity;
use kafka_protocol::messages::{
    AlterClientQuotasRequest, CreateAclsRequest, DeleteAclsRequest,
    alter_client_quotas_request::{EntityData, EntryData, OpData},
    create_acls_request::AclCreation,
    delete_acls_request::DeleteAclsFilter,
};
use maud::html;
use security::{
    acl::{
        Acl, AclFields, CLUSTER_NAME, Operation, PatternType, Permission, ResourceType, WILDCARD,
    },
    names,
    quotas::key::{CLIENT_ID, IP, USER},
    sasl::scram::{ITERATIONS, ScramHash},
};

use super::{
    ChangeKind,
    command::ToolCommand,
    form::Field,
    plan::{BackLink, ChangePlan, counted, effective},
};
use crate::{
    context::{PageCx, Params},
    pages::words::{self, finding},
    reports::status::StatusQuery,
    ui::{self, Level, PageError, PageResult, Section, Sentence, invalid},
};

/// The name of the default entity, whose quota holds for all entities without one of their own.
const DEFAULT_ENTITY: &str = "<default>";

const HASHES: [ScramHash; 2] = [ScramHash::Sha256, ScramHash::Sha512];

const ACL: &[Field] = &[
    Field::required("principal", "Principal").hint("Such as User:alice. User:* means all users."),
    Field::required("permission", "Permission").one_of(&["ALLOW", "DENY"]),
    Field::required("operation", "Operation").one_of(&[
        "READ",
        "WRITE",
        "DESCRIBE",
        "CREATE",
        "DELETE",
        "ALTER",
        "DESCRIBE_CONFIGS",
        "ALTER_CONFIGS",
        "CLUSTER_ACTION",
        "IDEMPOTENT_WRITE",
        "CREATE_TOKENS",
        "DESCRIBE_TOKENS",
        "TWO_PHASE_COMMIT",
        "ALL",
    ]),
    Field::required("resource_type", "Resource type").one_of(&[
        "TOPIC",
        "GROUP",
        "CLUSTER",
        "TRANSACTIONAL_ID",
        "DELEGATION_TOKEN",
        "USER",
    ]),
    Field::optional("resource_name", "Resource name", "* means all. The cluster needs none."),
    Field::required("pattern", "Pattern").one_of(&["LITERAL", "PREFIXED"]),
    Field::optional("host", "Host", "The client's IP address. Empty means all."),
];

pub(super) const ADD_ACL: ChangeKind = ChangeKind {
    name: "add-acl",
    title: "Add ACL",
    section: Section::Access,
    fields: ACL,
    plan: |cx, form| Box::pin(async move { add_acl(&cx, &form) }),
};

pub(super) const REMOVE_ACL: ChangeKind = ChangeKind {
    name: "remove-acl",
    title: "Remove ACL",
    section: Section::Access,
    fields: ACL,
    plan: |cx, form| Box::pin(async move { remove_acl(&cx, &form) }),
};

pub(super) const SET_QUOTA: ChangeKind = ChangeKind {
    name: "set-quota",
    title: "Set quota",
    section: Section::Access,
    fields: &[
        Field::optional("user", "User", "<default> means each user without a quota of its own."),
        Field::optional("client", "Client id", "With or without a user. It may be <default> too."),
        Field::optional("ip", "IP address", "Only for connection_creation_rate."),
        Field::required("key", "Quota").one_of(&[
            "producer_byte_rate",
            "consumer_byte_rate",
            "request_percentage",
            "controller_mutation_rate",
            "connection_creation_rate",
        ]),
        Field::optional(
            "value",
            "Limit",
            "For each broker. Rates are per second. Empty removes the quota.",
        ),
    ],
    plan: |cx, form| Box::pin(set_quota(cx, form)),
};

pub(super) const SET_PASSWORD: ChangeKind = ChangeKind {
    name: "set-password",
    title: "Set password",
    section: Section::Access,
    fields: &[
        Field::required("user", "User").hint("You enter the password in the next step."),
        Field::required("mechanism", "Mechanism").one_of(&[
            "both",
            "SCRAM-SHA-256",
            "SCRAM-SHA-512",
        ]),
    ],
    plan: |cx, form| Box::pin(async move { set_password(&cx, &form).await }),
};

pub(super) const DELETE_USER: ChangeKind = ChangeKind {
    name: "delete-user",
    title: "Delete user",
    section: Section::Access,
    fields: &[Field::required("user", "User")],
    plan: |cx, form| Box::pin(async move { delete_user(&cx, &form).await }),
};

fn add_acl(cx: &PageCx, form: &Params) -> PageResult<ChangePlan> {
    let acl = acl(cx, form)?;
    effective(names::check_acl(&acl))?;
    if cx.image().acls.contains(&acl) {
        return Err(invalid("This ACL exists already."));
    }
    let creation = AclCreation::default()
        .with_resource_type(acl.resource_type.0)
        .with_resource_name(acl.name.to_string().into())
        .with_resource_pattern_type(acl.pattern_type.0)
        .with_principal(acl.principal.to_string().into())
        .with_host(acl.host().to_owned().into())
        .with_operation(acl.operation.0)
        .with_permission_type(acl.permission.0);
    let request = CreateAclsRequest::default().with_creations(vec![creation]);
    let command = acl_command(cx, &acl, "--add");
    let plan = ChangePlan::new(cx, command, back_to_acls(), move |mut client, _| async move {
        for result in client.any(3, &request).await?.results {
            refused(result.error_code, result.error_message.as_ref())?;
        }
        Ok("Added the ACL.".to_owned())
    });
    let closes = sentence! {
        "A resource without any ACL is open to all users here. With this ACL, it is closed to all that no ACL allows, but for super users."
    };
    let plan = plan.effect(sentence! { "A new ACL " (rule(&acl)) "." });
    let plan = with_cluster_action_risk(plan, cx, &acl, Permission::DENY);
    Ok(plan.warning_if(decides_openness(cx, &acl), closes))
}

fn remove_acl(cx: &PageCx, form: &Params) -> PageResult<ChangePlan> {
    let acl = acl(cx, form)?;
    if !cx.image().acls.contains(&acl) {
        return Err(invalid("There is no such ACL."));
    }
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(acl.resource_type.0)
        .with_resource_name_filter(Some(acl.name.to_string().into()))
        .with_pattern_type_filter(acl.pattern_type.0)
        .with_principal_filter(Some(acl.principal.to_string().into()))
        .with_host_filter(Some(acl.host().to_owned().into()))
        .with_operation(acl.operation.0)
        .with_permission_type(acl.permission.0);
    let request = DeleteAclsRequest::default().with_filters(vec![filter]);
    let command = acl_command(cx, &acl, "--remove --force");
    let plan = ChangePlan::new(cx, command, back_to_acls(), move |mut client, _| async move {
        let mut count = 0;
        for result in client.any(3, &request).await?.filter_results {
            refused(result.error_code, result.error_message.as_ref())?;
            for matched in result.matching_acls {
                refused(matched.error_code, matched.error_message.as_ref())?;
                count += 1;
            }
        }
        Ok(format!("Removed {}.", counted(count, "ACL")))
    });
    let opens = sentence! { "This is the last ACL of its pattern. A resource without any ACL is open to all users here." };
    let plan = plan.effect(sentence! { "The ACL is removed that " (rule(&acl)) "." });
    let plan = with_cluster_action_risk(plan, cx, &acl, Permission::ALLOW);
    Ok(plan.warning_if(decides_openness(cx, &acl), opens))
}

fn acl(cx: &PageCx, form: &Params) -> PageResult<Acl> {
    require(cx, Operation::DESCRIBE)?;
    if cx.config().authorizer.is_none() {
        return Err(invalid("The broker has no authorizer.class.name, so it keeps no ACLs."));
    }
    let name = match (form.get("resource_type"), form.get("resource_name")) {
        ("CLUSTER", "") => CLUSTER_NAME,
        (_, "") => return Err(invalid("The field \"Resource name\" is required.")),
        (_, name) => name,
    };
    let host = Some(form.get("host")).filter(|it| !it.is_empty());
    // Every choice of the form parses. An unknown one would become the code 0, which the broker refuses.
    Ok(Acl::new(&AclFields {
        resource_type: ResourceType::parse(form.get("resource_type")).map_or(0, |it| it.0),
        pattern_type: PatternType::parse(form.get("pattern")).map_or(0, |it| it.0),
        name,
        principal: form.get("principal"),
        host: host.unwrap_or(WILDCARD),
        operation: Operation::parse(form.get("operation")).map_or(0, |it| it.0),
        permission: Permission::parse(form.get("permission")).map_or(0, |it| it.0),
    }))
}

/// Describes an ACL, as in `allows User:alice READ on the topic orders, from any host`.
fn rule(acl: &Acl) -> Sentence {
    let kind = acl.resource_type.name().to_lowercase().replace('_', " ");
    sentence! {
        (if acl.permission == Permission::ALLOW { "allows " } else { "denies " })
        [Strong: (acl.principal)] " " (acl.operation.name()) " on "
        (if acl.resource_type == ResourceType::CLUSTER { sentence! { "the cluster" } }
        else if acl.pattern_type == PatternType::PREFIXED { sentence! { "every " (kind) " whose name begins with " [Strong: (acl.name)] } }
        else if &*acl.name == WILDCARD { sentence! { "every " (kind) } }
        else { sentence! { "the " (kind) " " [Strong: (acl.name)] } })
        ", from " [if acl.host() == WILDCARD => { "any host" } else { (acl.host()) }]
    }
}

/// Warns of a change that takes CLUSTER_ACTION from a principal. That is the case if the ACL has the permission `harmful`.
fn with_cluster_action_risk(
    plan: ChangePlan,
    cx: &PageCx,
    acl: &Acl,
    harmful: Permission,
) -> ChangePlan {
    let config = cx.config();
    let is_super_user =
        config.authorizer.as_ref().is_some_and(|it| it.super_users.contains(&*acl.principal));
    let takes_it = acl.permission == harmful
        && acl.resource_type == ResourceType::CLUSTER
        && [Operation::CLUSTER_ACTION, Operation::ALL].contains(&acl.operation);
    let risk = sentence! {
        "Brokers need CLUSTER_ACTION unless they are super users. If they authenticate as " [Strong: (acl.principal)] ", they can stop replicating."
    };
    plan.warning_if(takes_it && !is_super_user, risk)
}

/// Whether `allow.everyone.if.no.acl.found` holds, and no other ACL has the same pattern.
fn decides_openness(cx: &PageCx, acl: &Acl) -> bool {
    let config = cx.config();
    let image = cx.image();
    let is_open = config.authorizer.as_ref().is_some_and(|it| it.allow_if_no_acl);
    let pattern = |it: &Acl| (it.resource_type, it.pattern_type, it.name.clone());
    let mut others = image.acls.iter().filter(|other| ***other != *acl);
    is_open && others.all(|other| pattern(other) != pattern(acl))
}

fn acl_command(cx: &PageCx, acl: &Acl, action: &'static str) -> ToolCommand {
    let permission = acl.permission.name().to_lowercase();
    let is_prefixed = acl.pattern_type == PatternType::PREFIXED;
    let command = ToolCommand::new(cx, "acls")
        .words(action)
        .option(&format!("{permission}-principal"), &acl.principal)
        .options(&format!("{permission}-host"), Some(acl.host()).filter(|it| *it != WILDCARD))
        .option("operation", acl.operation.word());
    let command = match acl.resource_type {
        ResourceType::CLUSTER => {
            command.words("--cluster").only_if(&*acl.name == CLUSTER_NAME && !is_prefixed)
        }
        ResourceType::USER => command.option("user-principal", &acl.name),
        other => command.option(&other.name().to_lowercase().replace('_', "-"), &acl.name),
    };
    // `sordini acls` trims its arguments, so no command is shown for a text with white space around it.
    let texts = [&*acl.principal, &*acl.name, acl.host()];
    command
        .options("resource-pattern-type", is_prefixed.then_some("prefixed"))
        .only_if(texts.iter().all(|it| it.trim() == *it))
}

fn back_to_acls() -> BackLink {
    BackLink::to("the ACLs", "/access/acls", &[])
}

async fn set_quota(cx: PageCx, form: Params) -> PageResult<ChangePlan> {
    require(&cx, Operation::DESCRIBE_CONFIGS)?;
    let key = form.get("key");
    let limit = form.number::<f64>("value")?;
    let mut command = ToolCommand::new(&cx, "configs").words("--alter");
    let mut entity = QuotaEntity::new();
    let mut names = Vec::new();
    for (field, kind) in [("user", USER), ("client", CLIENT_ID), ("ip", IP)] {
        let name = form.get(field);
        if name.is_empty() {
            continue;
        }
        match kind {
            USER if limit.is_some() => effective(names::check_user(name))?,
            CLIENT_ID if limit.is_some() => effective(names::check_exact("client id", name))?,
            _ => {}
        }
        names.push(format!("{field} {name}"));
        let name = (name != DEFAULT_ENTITY).then(|| name.to_owned());
        command = command.option("entity-type", format!("{field}s"));
        command = match &name {
            Some(name) => command.option("entity-name", name),
            None => command.words("--entity-default"),
        };
        entity.insert(kind.to_owned(), name);
    }
    if entity.is_empty() {
        return Err(invalid("Name a user, a client id or an IP address."));
    }
    let old = cx.image().quotas().get(&entity).and_then(|it| it.get(key).copied());
    let operation = OpData::default().with_key(key.to_owned().into());
    let (operation, command) = match (limit, old) {
        (Some(limit), _) => {
            (operation.with_value(limit), command.option("add-config", format!("{key}={limit}")))
        }
        (None, Some(_)) => (operation.with_remove(true), command.option("delete-config", key)),
        (None, None) => return Err(invalid("Give a limit. There is no such quota to remove.")),
    };
    let entity = entity.into_iter().map(|(kind, name)| {
        let part = EntityData::default().with_entity_type(kind.into());
        part.with_entity_name(name.map(Into::into))
    });
    let entry = EntryData::default().with_entity(entity.collect());
    let request =
        AlterClientQuotasRequest::default().with_entries(vec![entry.with_ops(vec![operation])]);
    let send = |mut client: Client, request: AlterClientQuotasRequest| async move {
        for entry in client.any(1, &request).await?.entries {
            refused(entry.error_code, entry.error_message.as_ref())?;
        }
        Ok::<(), PageError>(())
    };
    send(cx.client(), request.clone().with_validate_only(true)).await?;
    let names = names.join(" with ");
    let done = format!("Changed {key} for {names}.");
    let back = BackLink::to("the quotas", "/access/quotas", &[]);
    let plan = ChangePlan::new(&cx, command, back, move |client, _| async move {
        send(client, request).await.map(|()| done)
    });
    let shown = |limit: Option<f64>| {
        html! {
            @if let Some(limit) = limit { code { (limit) } } @else { span.muted { "not set, so a less specific quota holds if there is one" } }
        }
    };
    let effect = sentence! { "The quota " [Code: (key)] (if limit.is_some() { " is set for " } else { " is removed for " }) (names) "." };
    let facts = ui::facts(&[("Now", shown(old)), ("Afterwards", shown(limit))]);
    Ok(plan.effect(effect).details("Limit", facts).basis(format!("{old:?}")))
}

async fn set_password(cx: &PageCx, form: &Params) -> PageResult<ChangePlan> {
    let user = form.get("user").to_owned();
    let wanted = form.get("mechanism");
    let old = credentials(cx, &user)?;
    effective(names::check_user(&user))?;
    let mut new = HASHES.to_vec();
    new.retain(|hash| wanted == "both" || wanted == hash.mechanism());
    let kept: Vec<ScramHash> = old.iter().copied().filter(|it| !new.contains(it)).collect();
    let effect = sentence! {
        [if old.is_empty() => { "The user " [Strong: (user)] " is created, with a password for " (mechanisms(&new, " and ")) ". Its permissions are those of the ACLs." }
        else { "The user " [Strong: (user)] " gets a new password for " (mechanisms(&new, " and ")) ". Clients need it for their next connection." }]
    };
    let is_own = is_own(cx, &user);
    let starts = new.iter().enumerate().map(|(at, hash)| {
        let separator = if at == 0 { "" } else { "]," };
        format!("{separator}{}=[password=", hash.mechanism())
    });
    let parts: Vec<String> = starts.chain(["]".to_owned()]).collect();
    let command = user_command(cx, &user).option_with_password("add-config", &parts);
    let (name, hashes) = (user.clone(), new.clone());
    let mut plan =
        ChangePlan::new(cx, command, back_to_users(), move |mut client, password| async move {
            for hash in hashes {
                client.set_password(&name, hash, *ITERATIONS.start(), &password).await?;
            }
            Ok(format!("Set the password of {name}."))
        });
    plan.secret_label = Some("New password");
    let stays = sentence! { "The old password stays valid for " (mechanisms(&kept, " and ")) "." };
    let plan = plan.effect(effect).warning_if(!kept.is_empty(), stays);
    let plan = plan.warning_if(is_own, sentence! { "This is your own account." });
    Ok(with_risk_for_nodes(plan.basis(mechanisms(&old, ",")), cx, &user, &new).await)
}

async fn delete_user(cx: &PageCx, form: &Params) -> PageResult<ChangePlan> {
    let user = form.get("user");
    let old = credentials(cx, user)?;
    if old.is_empty() {
        return Err(invalid(format!("There is no SCRAM user {user}.")));
    }
    let acl_count = cx.image().acls.of_principal(&format!("User:{user}")).count();
    let effect = sentence! {
        "The user " [Strong: (user)] " loses the password for " (mechanisms(&old, " and ")) ". "
        "The brokers close its connections, and end its delegation tokens."
    };
    let stay = sentence! { "The user keeps " (counted(acl_count, "ACL")) ", as would a new user of this name." };
    let (name, hashes) = (user.to_owned(), old.clone());
    let command = user_command(cx, user).option("delete-config", mechanisms(&old, ","));
    let plan = ChangePlan::new(cx, command, back_to_users(), move |mut client, _| async move {
        for hash in hashes {
            client.delete_password(&name, hash).await?;
        }
        Ok(format!("Deleted the user {name}."))
    });
    let plan = plan.effect(effect).warning_if(0 < acl_count, stay);
    let plan = plan.warning_if(is_own(cx, user), sentence! { "This is your own account." });
    let plan = plan.basis(mechanisms(&old, ",")).confirmed_by(user);
    Ok(with_risk_for_nodes(plan, cx, user, &old).await)
}

/// Warns if nodes authenticate with one of the passwords that the change ends, and then makes the user type a consent.
async fn with_risk_for_nodes(
    plan: ChangePlan,
    cx: &PageCx,
    user: &str,
    ended: &[ScramHash],
) -> ChangePlan {
    let statuses = cx.query_all(&StatusQuery).await;
    let is_ended = |(name, mechanism): &(String, String)| {
        name == user && ended.iter().any(|it| it.mechanism() == mechanism)
    };
    let users = statuses.reports.iter().filter(|it| it.1.scram_accounts.iter().any(is_ended));
    let ids: Vec<i32> = users.map(|it| it.0).collect();
    if ids.is_empty() {
        let unknown = statuses.missing.iter().map(|(id, _)| {
            let sentence = sentence! { (words::node(*id)) " does not report, so it is unknown whether that node uses this account." };
            finding(Level::Unknown, sentence)
        });
        return plan.findings(unknown);
    }
    let risk = sentence! {
        [Strong: "The nodes use this account."] " It is in the " [Code: "sasl.jaas.config"] " of "
        (if ids.len() == 1 { "node " } else { "the nodes " }) (words::nodes(&ids)) ". "
        "Afterwards, such a node cannot connect to the others, and cannot rejoin after a restart. "
        "Create another account with the same permissions, and move the nodes to it first."
    };
    plan.findings([finding(Level::Critical, risk)]).confirmed_by("lock the nodes out")
}

/// Returns the mechanisms for which the user has a password.
fn credentials(cx: &PageCx, user: &str) -> PageResult<Vec<ScramHash>> {
    require(cx, Operation::DESCRIBE)?;
    let image = cx.image();
    let has = |hash: &ScramHash| image.credentials().get(&(user.to_owned(), hash.code())).is_some();
    Ok(HASHES.into_iter().filter(has).collect())
}

fn mechanisms(hashes: &[ScramHash], separator: &str) -> String {
    let names: Vec<&str> = hashes.iter().map(|it| it.mechanism()).collect();
    names.join(separator)
}

fn is_own(cx: &PageCx, user: &str) -> bool {
    cx.user.principal.as_str().strip_prefix("User:") == Some(user)
}

fn user_command(cx: &PageCx, user: &str) -> ToolCommand {
    ToolCommand::new(cx, "configs").words("--alter").option("user", user)
}

fn back_to_users() -> BackLink {
    BackLink::to("the users", "/access", &[])
}

/// The old state comes from the image, so the preview needs the permission of the request that describes it.
fn require(cx: &PageCx, operation: Operation) -> PageResult<()> {
    let forbidden = |_| PageError::forbidden(format!("{operation} on the cluster"));
    cx.access().cluster(operation).map_err(forbidden)
}
