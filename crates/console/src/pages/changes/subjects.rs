//! Registering schemas, deleting subjects, and setting compatibility levels.

use axum::http::Method;
use maud::html;
use registry::incompatibility::IncompatibilityReason;
use security::names;
use serde_json::{Value, json};

use super::{
    ChangeKind,
    command::ToolCommand,
    form::{self, Field},
    plan::{BackLink, ChangePlan, counted, effective},
};
use crate::{
    context::{PageCx, Params},
    pages::{
        schemas::{
            diff,
            subjects::{self, SchemaVersion, found, path},
        },
        words::finding,
    },
    ui::{self, Level, PageResult, Section, invalid, link, not_found},
};

const SUBJECT: Field = Field::required("subject", "Subject")
    .hint("Such as orders-value, for the values of the topic orders.");

pub(super) const REGISTER: ChangeKind = ChangeKind {
    name: "register-schema",
    title: "Register schema",
    section: Section::Schemas,
    fields: &[
        SUBJECT,
        Field::required("format", "Format").one_of(&["AVRO", "PROTOBUF", "JSON"]),
        Field::required("schema", "Schema")
            .lines()
            .hint("The preview checks its compatibility, and registers nothing."),
        Field::optional(
            "references",
            "References",
            "One on each line, such as shop.Address=address:1.",
        )
        .lines(),
    ],
    plan: |cx, form| Box::pin(register(cx, form)),
};

pub(super) const DELETE: ChangeKind = ChangeKind {
    name: "delete-subject",
    title: "Delete schemas",
    section: Section::Schemas,
    fields: &[SUBJECT, Field::optional("version", "Version", "Empty means all.")],
    plan: |cx, form| Box::pin(delete(cx, form)),
};

pub(super) const SET_COMPATIBILITY: ChangeKind = ChangeKind {
    name: "set-compatibility",
    title: "Set compatibility",
    section: Section::Schemas,
    fields: &[
        Field::optional(
            "subject",
            "Subject",
            "Empty means all subjects without a level of their own.",
        ),
        Field::required("level", "Level").one_of(&[
            "BACKWARD",
            "BACKWARD_TRANSITIVE",
            "FORWARD",
            "FORWARD_TRANSITIVE",
            "FULL",
            "FULL_TRANSITIVE",
            "NONE",
        ]),
    ],
    plan: |cx, form| Box::pin(set_compatibility(cx, form)),
};

async fn register(cx: PageCx, form: Params) -> PageResult<ChangePlan> {
    let name = form.get("subject");
    effective(names::check_exact("subject", name))?;
    let format = form.get("format");
    let text = form.get("schema");
    let references: Vec<&str> = form::lines(form.get("references")).collect();
    let command = command(&cx, name)?
        .words("--register")
        .option("type", format)
        .options("reference", &references)
        .file("file", text);
    let references: Vec<Value> = references.into_iter().map(reference).collect::<Result<_, _>>()?;
    let body = json!({"schemaType": format, "schema": text, "references": references});
    let check = format!("/compatibility{}/versions?verbose=true", path(name));
    let verdict = cx.registry(Method::POST, &check, Some(&body)).await?;
    let known = found(cx.registry(Method::POST, &path(name), Some(&body)).await)?;
    let latest = found(SchemaVersion::read(&cx, name, None).await)?;
    let level = subjects::compatibility(&cx, name).await?;

    let registry = cx.clone();
    let target = path(name) + "/versions";
    let back = match latest {
        Some(_) => back_to(name),
        None => back_to(""),
    };
    let subject = name.to_owned();
    let mut plan = ChangePlan::new(&cx, command, back, move |_, _| async move {
        let registered = registry.registry(Method::POST, &target, Some(&body)).await?;
        Ok(format!("The schema is registered under {subject}, with id {}.", registered["id"]))
    });
    let is_compatible = verdict["is_compatible"] == true;
    plan.is_possible = is_compatible && known.is_none();
    let messages = verdict["messages"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let reasons: Vec<_> = messages.filter_map(IncompatibilityReason::parse).collect();
    plan = plan.findings([match (&known, &latest) {
        (Some(known), _) => finding(Level::Good, sentence! { "This schema is version " (known["version"].to_string()) " of " (link::subject(name)) " already." }),
        _ if !is_compatible => finding(Level::Critical, sentence! {
            "The schema is not compatible with " (link::subject(name)) " at the level " (level) ", so the registry would refuse it."
            [for reason in &reasons => (ui::page_only(html! { br; })) (reason.sentence)]
        }),
        (None, Some(_)) => finding(Level::Good, sentence! {
            "The schema is compatible with " (link::subject(name)) " at the level " (level) ", and becomes its latest version."
        }),
        (None, None) => finding(Level::Good, sentence! { "The schema is valid, and becomes the first version of the new subject " [Strong: (name)] "." }),
    }]);
    let new = subjects::pretty(format, text);
    let faulty: Vec<&str> = reasons.iter().filter_map(|it| it.field.as_deref()).collect();
    Ok(match latest {
        Some(latest) => plan
            .details(
                "Changes from the latest version",
                diff::render(&latest.pretty(), &new, &faulty),
            )
            .basis(latest.version),
        None => plan.details("Schema", ui::code(&new)),
    })
}

/// Parses `NAME=SUBJECT:VERSION`. A name may be a URL, and a subject may have a context, so both can hold colons.
fn reference(line: &str) -> PageResult<Value> {
    let parsed = line.split_once('=').and_then(|(name, rest)| {
        let (subject, version) = rest.rsplit_once(':')?;
        Some(json!({"name": name, "subject": subject, "version": version.parse::<i32>().ok()?}))
    });
    parsed.ok_or_else(|| invalid(format!("The reference \"{line}\" is not NAME=SUBJECT:VERSION.")))
}

async fn delete(cx: PageCx, form: Params) -> PageResult<ChangePlan> {
    let name = form.get("subject");
    let version = form.number::<i32>("version")?;
    let command = command(&cx, name)?.words("--delete").options("version", version);
    let all = subjects::versions(&cx, name).await?;
    let (target, doomed) = match version {
        None => (path(name), all.clone()),
        Some(it) if all.contains(&it) => (format!("{}/versions/{it}", path(name)), vec![it]),
        Some(it) => {
            return Err(not_found(format!("{name} has no version {it}.")));
        }
    };
    let what = match version {
        Some(version) => format!("version {version}"),
        None => counted(doomed.len(), "version"),
    };
    let is_all = doomed == all;
    let effect = sentence! {
        (link::subject(name)) " loses " (what) [if is_all => ", and is no longer listed"] ". "
        "This is a soft delete: the ids stay, so consumers can still decode existing records."
    };
    let warning = sentence! { "A producer that looks up a deleted schema under this subject fails, unless it may register the schema again." };
    let registry = cx.clone();
    let done = format!("Soft-deleted {what} of {name}.");
    let back = back_to(if is_all { "" } else { name });
    let plan = ChangePlan::new(&cx, command, back, move |_, _| async move {
        registry.registry(Method::DELETE, &target, None).await?;
        Ok(done)
    });
    let plan = plan.effect(effect).warning_if(true, warning);
    Ok(plan.basis(format!("{doomed:?}")).confirmed_by(name))
}

async fn set_compatibility(cx: PageCx, form: Params) -> PageResult<ChangePlan> {
    let name = form.get("subject");
    effective(names::check_exact("subject", name))?;
    let new = form.get("level");
    let command = command(&cx, name)?.option("set-compatibility", new);
    let old = subjects::compatibility(&cx, name).await?;
    let scope = match name {
        "" => "subjects without their own",
        name => name,
    };
    let effect = sentence! {
        "The compatibility level of " [Strong: (scope)] " changes from " (old) " to " (new) ". "
        (subjects::meaning(new)) " Existing versions are not checked again."
    };
    let registry = cx.clone();
    let target = subjects::config_path(name);
    let body = json!({"compatibility": new});
    let done = format!("Set the compatibility level of {scope} to {new}.");
    let plan = ChangePlan::new(&cx, command, back_to(name), move |_, _| async move {
        registry.registry(Method::PUT, &target, Some(&body)).await?;
        Ok(done)
    });
    Ok(plan.effect(effect).basis(old))
}

/// Begins a command of `sordini schemas`. Fails if this broker's registry is off.
fn command(cx: &PageCx, subject: &str) -> PageResult<ToolCommand> {
    if !cx.config().registry.is_on {
        return Err(invalid(
            "The schema registry is off. The setting sordini.registry.listener turns it on.",
        ));
    }
    let command = ToolCommand::bare("schemas").options("registry", cx.registry_url());
    Ok(command.options("subject", Some(subject).filter(|it| !it.is_empty())))
}

fn back_to(subject: &str) -> BackLink {
    match subject {
        "" => BackLink::to("the schemas", "/schemas", &[]),
        name => BackLink::to("the subject", "/subject", &[("name", name)]),
    }
}
