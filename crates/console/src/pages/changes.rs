//! `/change/ACTION`: the three steps of every change. They are the form, the preview and the result.
//!
//! A [`ChangeKind`] turns the form's values into a [`ChangePlan`]. The preview shows the plan and drops it. The confirmation makes the
//! plan anew, and runs it only if its basis, the facts that its effect depends on, is unchanged.
//!
//! - A sent form becomes a [draft](drafts), and the browser is redirected to the draft's URL. That URL shows the preview until the change
//!   is made, and the result afterwards. A second click, a reload and the Back button therefore repeat nothing.
//! - The confirmation carries the values too. If the node has lost the draft, or the login has ended, they lead to a preview again.
//!
//! A change is made of Kafka's own requests, or of the registry's, so the broker authorizes and audits it as any client's.

mod access;
mod balancing;
pub(super) mod client_metrics;
pub(super) mod command;
mod configs;
mod drafts;
mod form;
mod groups;
mod offsets;
mod partitions;
mod plan;
mod records;
mod resend;
mod subjects;
mod topics;
mod undelete;

use std::sync::Arc;

use axum::{
    Router,
    extract::DefaultBodyLimit,
    http::{StatusCode, Uri},
    response::{IntoResponse, Redirect, Response},
    routing::get,
};
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD as BASE64};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use maud::{Html, html};
use security::{principal::Principal, sasl::Secret};

pub(crate) use self::drafts::ChangeDrafts;
use self::{
    drafts::ChangeDraft,
    form::Field,
    plan::{BASIS, ChangeOutcome, ChangePlan},
};
use crate::{
    context::{PageCx, Params},
    pages::words::finding,
    ui::{self, Level, Page, PageError, PageResult, Section, invalid, not_found},
};

/// The parameter that has the id of a draft.
pub(crate) const DRAFT: &str = "draft";

const ACTIONS: [&ChangeKind; 26] = [
    &topics::CREATE,
    &topics::DELETE,
    &undelete::UNDELETE,
    &topics::ADD_PARTITIONS,
    &topics::DELETE_RECORDS,
    &records::WRITE,
    &resend::SEND_AGAIN,
    &configs::SET,
    &groups::RESET_OFFSETS,
    &groups::DELETE,
    &client_metrics::SUBSCRIBE,
    &client_metrics::UNSUBSCRIBE,
    &access::ADD_ACL,
    &access::REMOVE_ACL,
    &access::SET_QUOTA,
    &access::SET_PASSWORD,
    &access::DELETE_USER,
    &partitions::ELECT_LEADERS,
    &partitions::REASSIGN,
    &partitions::CANCEL_REASSIGNMENT,
    &partitions::ABORT_TRANSACTION,
    &balancing::EXECUTE,
    &balancing::CANCEL,
    &subjects::REGISTER,
    &subjects::DELETE,
    &subjects::SET_COMPATIBILITY,
];

/// A kind of change, with its form and the function that plans it.
struct ChangeKind {
    /// The last segment of its path.
    name: &'static str,
    /// An imperative, which also labels the button that confirms.
    title: &'static str,
    section: Section,
    fields: &'static [Field],
    /// Plans the change without making it. The values have passed [`form::check`].
    plan: fn(PageCx, Params) -> BoxFuture<'static, PageResult<ChangePlan>>,
}

/// The body of a POST: a filled form, or the confirmation of a preview.
struct SentForm {
    fields: Params,
    /// The values, the basis and the draft's id as the preview had them. A filled form has none.
    previewed: Params,
    values: Params,
}

pub(crate) fn routes() -> Router {
    let filled_forms = Router::new()
        .route("/change/new-record", get(records::new))
        .route("/change/edit-record", get(records::edit));
    ACTIONS.into_iter().fold(filled_forms, |router, action| {
        let show = move |cx: PageCx| async move { action.show(&cx).await };
        let submit = move |cx: PageCx, body: Bytes| action.submit(cx, body);
        // The guard has read the body, within a limit of its own.
        router.route(&action.path(), get(show).post(submit).layer(DefaultBodyLimit::disable()))
    })
}

/// Keeps a form that came without a login. Returns the URL that shows it after the login, or `None` if it is not the form of a change.
pub(crate) fn keep_for_login(drafts: &ChangeDrafts, uri: &Uri, body: &[u8]) -> Option<String> {
    let action = ACTIONS.into_iter().find(|it| it.path() == uri.path())?;
    let sent = SentForm::parse(action, body, &Params::of_uri(uri));
    let id = sent.previewed.get(DRAFT);
    Some(if sent.is_confirmation() && drafts.contains(id) {
        action.url(id, "again")
    } else {
        action.keep(drafts, None, sent)
    })
}

impl ChangeKind {
    async fn show(&self, cx: &PageCx) -> PageResult<Response> {
        if cx.is_read_only() {
            return Err(crate::guard::read_only());
        }
        let id = cx.params.get(DRAFT);
        if id.is_empty() {
            let values = form::values(self.fields, &Params::default(), &cx.params);
            return Ok(self.form(cx, &values, None));
        }
        let draft = cx.drafts().find(&cx.user.principal, self.name, id).ok_or_else(|| {
            not_found(
                "This node has no such preview or result for you. It forgets them when it restarts. \
                 The audit log shows which changes were made, except for records.",
            )
        })?;
        let notice = match cx.params.get("step") {
            "edit" => return Ok(self.form(cx, &draft.values, None)),
            "again" => Some("Nothing was changed, because your login had ended. Confirm again."),
            "unknown" => Some(
                "This confirmation has changed nothing, because the node no longer had its preview, as after a restart. \
                 If you had confirmed once before, that change may have been made. Check this before you confirm again.",
            ),
            _ => None,
        };
        if let Some(outcome) = &*draft.outcome.lock().await {
            return Ok(self.result(cx, &draft, outcome));
        }
        Ok(match self.plan(cx, &draft.values, "").await {
            Ok(plan) => {
                let notice = notice.map(|it| PageError::new(StatusCode::OK, it));
                self.preview(cx, &draft, plan, notice)
            }
            Err(failure) => self.form(cx, &draft.values, Some(failure)),
        })
    }

    async fn submit(&self, cx: PageCx, body: Bytes) -> Response {
        let sent = SentForm::parse(self, &body, &cx.params);
        let user = &cx.user.principal;
        match cx.drafts().find(user, self.name, sent.previewed.get(DRAFT)) {
            Some(draft) if sent.is_confirmation() => {
                let response = self.confirm(&cx, &draft, &sent).await;
                response.unwrap_or_else(|failure| self.form(&cx, &draft.values, Some(failure)))
            }
            _ => Redirect::to(&self.keep(cx.drafts(), Some(user), sent)).into_response(),
        }
    }

    /// Makes a new draft, and returns its URL.
    fn keep(&self, drafts: &ChangeDrafts, owner: Option<&Principal>, sent: SentForm) -> String {
        let step = match sent.fields.get("step") {
            "apply" => "unknown",
            "edit" => "edit",
            _ => "",
        };
        self.url(&drafts.add(owner, self.name, sent.values), step)
    }

    /// Checks the values, and plans the change. `basis` is empty for a preview.
    async fn plan(&self, cx: &PageCx, values: &Params, basis: &str) -> PageResult<ChangePlan> {
        form::check(self.fields, values)?;
        (self.plan)(cx.clone(), with(values, &[(BASIS, basis)])).await
    }

    async fn confirm(
        &self,
        cx: &PageCx,
        draft: &ChangeDraft,
        sent: &SentForm,
    ) -> PageResult<Response> {
        let to_result = Redirect::to(&self.url(&draft.id, ""));
        let mut slot = Arc::clone(&draft.outcome).lock_owned().await;
        if slot.is_some() {
            return Ok(to_result.into_response());
        }
        let basis = sent.previewed.get(BASIS);
        let plan = self.plan(cx, &draft.values, basis).await?;
        if plan.basis != basis {
            let why = "Nothing was changed, because the cluster is no longer as the preview showed it. This is the effect now.";
            let conflict = PageError::new(StatusCode::CONFLICT, why);
            let plan = self.plan(cx, &draft.values, "").await?;
            return Ok(self.preview(cx, draft, plan, Some(conflict)));
        }
        let name = sent.fields.get("name");
        let secret = sent.fields.get("secret");
        let mistake = match (&plan.name_to_type, plan.secret_label) {
            (Some(wanted), _) if wanted.trim() != name.trim() => Some("the name does not match"),
            (_, Some(_)) if secret.is_empty() => Some("a required field is empty"),
            _ => None,
        };
        if let Some(mistake) = mistake {
            let failure = invalid(format!("Nothing was changed: {mistake}."));
            return Ok(self.preview(cx, draft, plan, Some(failure)));
        }
        let running = (plan.run)(Secret::new(secret));
        // This result stays if the task panics, so that the change is not made a second time.
        let result = Err(PageError::new(StatusCode::INTERNAL_SERVER_ERROR, "It was interrupted."));
        let outcome = ChangeOutcome { result, back: plan.back, command: plan.command };
        // The change runs in a task of its own, so that all of its requests are sent even if the browser has gone.
        let task = tokio::spawn(async move {
            let outcome = slot.insert(outcome);
            outcome.result = running.await;
        });
        let _ = task.await;
        Ok(to_result.into_response())
    }

    fn result(&self, cx: &PageCx, draft: &ChangeDraft, outcome: &ChangeOutcome) -> Response {
        let ChangeOutcome { result, back, command } = outcome;
        let (status, verdict) = match result {
            Ok(done) => (StatusCode::OK, finding(Level::Good, done.clone())),
            Err(PageError { status, message }) => {
                let verdict = if status.is_server_error() {
                    "The change is not confirmed, and may still have been made."
                } else {
                    "The change was refused."
                };
                (*status, finding(Level::Critical, sentence! { [Strong: (verdict)] " " (message) }))
            }
        };
        let body = html! {
            (ui::findings(vec![verdict]))
            div.actions {
                @if result.is_err() { a.button href=(self.url(&draft.id, "edit")) { "Edit" } }
                a.button href=(back.url) { "Back to " (back.label) }
            }
            (command.card())
        };
        (status, self.page(cx, "Result", body)).into_response()
    }

    fn form(&self, cx: &PageCx, values: &Params, failure: Option<PageError>) -> Response {
        let body = ui::card("Change", form::render(&self.path(), self.fields, values));
        self.step(cx, "The next step shows the effect.", &body, failure)
    }

    fn preview(
        &self,
        cx: &PageCx,
        draft: &ChangeDraft,
        plan: ChangePlan,
        failure: Option<PageError>,
    ) -> Response {
        // The values travel in Base64, because browsers rewrite control characters in a field, and triple the size of punctuation.
        let Params(previewed) = with(&draft.values, &[(BASIS, &plan.basis), (DRAFT, &draft.id)]);
        let previewed = BASE64.encode(serde_json::json!(previewed).to_string());
        let is_dangerous = plan.name_to_type.is_some();
        let confirmation = html! {
            form.stack method="post" action=(self.path()) {
                input type="hidden" name="previewed" value=(previewed);
                @if let Some(name) = &plan.name_to_type {
                    label {
                        span { "Type " code { (name) } " to confirm" }
                        input name="name" required autocomplete="off" spellcheck="false";
                    }
                }
                @if let Some(label) = plan.secret_label {
                    label { (label) input type="password" name="secret" required autocomplete="new-password"; }
                }
                div.actions {
                    @if plan.is_possible {
                        button.danger[is_dangerous].primary[!is_dangerous] name="step" value="apply" { (self.title) }
                    }
                    button name="step" value="edit" formnovalidate { "Edit" }
                    a.button href=(plan.back.url) { "Cancel" }
                }
            }
        };
        // The effect and the risks get a list each. One list would sort the risks before the effect that they refer to.
        let mut effect = plan.findings;
        let risks = effect.split_off(effect.len().min(1));
        let body = html! {
            (ui::findings(effect))
            (ui::findings(risks))
            @if let Some((title, details)) = plan.details { (ui::card(title, details)) }
            (plan.command.card())
            (confirmation)
        };
        self.step(cx, "Preview. Nothing has changed yet.", &body, failure)
    }

    fn step(
        &self,
        cx: &PageCx,
        subtitle: &str,
        body: &Html,
        failure: Option<PageError>,
    ) -> Response {
        let status = failure.as_ref().map_or(StatusCode::OK, |it| it.status);
        let body = html! {
            @if let Some(failure) = failure { p.error role="alert" { (failure.message) } }
            (body)
        };
        (status, self.page(cx, subtitle, body)).into_response()
    }

    fn page(&self, cx: &PageCx, subtitle: &str, body: Html) -> Page {
        Page::new(cx, self.section, self.title).subtitle(html! { (subtitle) }).body(body)
    }

    fn path(&self) -> String {
        format!("/change/{}", self.name)
    }

    fn url(&self, draft: &str, step: &str) -> String {
        let params = [(DRAFT, draft), ("step", step)];
        ui::url(&self.path(), if step.is_empty() { &params[..1] } else { &params[..] })
    }
}

impl SentForm {
    /// `linked` has the parameters of the URL, which stand in for missing fields.
    fn parse(action: &ChangeKind, body: &[u8], linked: &Params) -> Self {
        let fields = Params::parse(body);
        let json = BASE64.decode(fields.get("previewed")).unwrap_or_default();
        let previewed = Params(serde_json::from_slice(&json).unwrap_or_default());
        let source = if previewed.0.is_empty() { &fields } else { &previewed };
        let values = form::values(action.fields, source, linked);
        Self { fields, previewed, values }
    }

    fn is_confirmation(&self) -> bool {
        self.fields.get("step") == "apply"
    }
}

fn with(values: &Params, more: &[(&str, &str)]) -> Params {
    let more = more.iter().map(|&(name, value)| (name.to_owned(), value.to_owned()));
    Params(values.0.iter().cloned().chain(more).collect())
}
