//! `/change/ACTION`: the three steps of every change. They are the form, the preview and the result.
//!
//! A [`ChangeKind`] turns the form's values into a [`ChangePlan`]. The preview shows the plan and drops it. The confirmation makes the
//! plan anew, and runs it only if its basis, the facts that its effect depends on, is unchanged. The node keeps nothing between the steps.
//!
//! A change is made of Kafka's own requests, or of the registry's, so the broker authorizes and audits it as any client's.

mod access;
mod balancing;
pub(super) mod client_metrics;
mod command;
mod configs;
mod form;
mod groups;
mod offsets;
mod partitions;
mod plan;
mod records;
mod subjects;
mod topics;
mod undelete;

use axum::{
    Router,
    http::StatusCode,
    response::{IntoResponse, Response},
    routing::get,
};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use maud::{Html, html};
use security::sasl::Secret;

use self::{
    form::Field,
    plan::{BASIS, ChangePlan},
};
use crate::{
    context::{PageCx, Params},
    pages::words::finding,
    ui::{self, Level, Page, PageError, PageResult, Section, invalid},
};

const ACTIONS: [&ChangeKind; 25] = [
    &topics::CREATE,
    &topics::DELETE,
    &undelete::UNDELETE,
    &topics::ADD_PARTITIONS,
    &topics::DELETE_RECORDS,
    &records::WRITE,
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

pub(crate) fn routes() -> Router {
    let filled_forms = Router::new()
        .route("/change/new-record", get(records::new))
        .route("/change/edit-record", get(records::edit));
    ACTIONS.into_iter().fold(filled_forms, |router, action| {
        let show = move |cx: PageCx| async move { action.show(&cx) };
        let submit = move |cx: PageCx, body: Bytes| action.submit(cx, body);
        router.route(&action.path(), get(show).post(submit))
    })
}

impl ChangeKind {
    fn show(&self, cx: &PageCx) -> PageResult<Response> {
        if cx.is_read_only() {
            return Err(crate::guard::read_only());
        }
        let values = form::values(self.fields, &Params::default(), &cx.params);
        Ok(self.form(cx, &values, None))
    }

    async fn submit(&self, cx: PageCx, body: Bytes) -> Response {
        let sent = Params::parse(&body);
        // The previewed values travel in one encoded field, because pages and browsers rewrite control characters in plain fields.
        let previewed = Params::parse(sent.get("previewed").as_bytes());
        let step = sent.get("step");
        let source = match step {
            "apply" | "edit" => &previewed,
            _ => &sent,
        };
        let values = form::values(self.fields, source, &cx.params);
        let response = match step {
            "apply" => self.apply(&cx, &values, previewed.get(BASIS), &sent).await,
            "edit" => Ok(self.form(&cx, &values, None)),
            _ => (self.plan(&cx, &values, "").await).map(|it| self.preview(&cx, &values, it, None)),
        };
        response.unwrap_or_else(|failure| self.form(&cx, &values, Some(failure)))
    }

    /// Checks the values, and plans the change. `basis` is empty before the first preview.
    async fn plan(&self, cx: &PageCx, values: &Params, basis: &str) -> PageResult<ChangePlan> {
        form::check(self.fields, values)?;
        (self.plan)(cx.clone(), with_basis(values, basis)).await
    }

    async fn apply(
        &self,
        cx: &PageCx,
        values: &Params,
        basis: &str,
        sent: &Params,
    ) -> PageResult<Response> {
        let plan = self.plan(cx, values, basis).await?;
        if plan.basis != basis {
            let why = "Nothing was changed, because the cluster is no longer as the preview showed it. This is the effect now.";
            let conflict = PageError::new(StatusCode::CONFLICT, why);
            let plan = self.plan(cx, values, "").await?;
            return Ok(self.preview(cx, values, plan, Some(conflict)));
        }
        let name = sent.get("name");
        let secret = sent.get("secret");
        let mistake = match (&plan.name_to_type, plan.secret_label) {
            (Some(wanted), _) if wanted.trim() != name.trim() => Some("the name does not match"),
            (_, Some(_)) if secret.is_empty() => Some("a required field is empty"),
            _ => None,
        };
        if let Some(mistake) = mistake {
            let failure = invalid(format!("Nothing was changed: {mistake}."));
            return Ok(self.preview(cx, values, plan, Some(failure)));
        }
        // The change runs in a task of its own, so that all of its requests are sent even if the browser has gone.
        let outcome = tokio::spawn((plan.run)(Secret::new(secret))).await;
        let outcome = outcome.map_err(|err| PageError::new(StatusCode::INTERNAL_SERVER_ERROR, err));
        let (status, result) = match outcome.and_then(|it| it) {
            Ok(done) => (StatusCode::OK, finding(Level::Good, sentence! { (done) })),
            Err(PageError { status, message }) => {
                let verdict = if status.is_server_error() {
                    "The change is not confirmed, and may still have been made."
                } else {
                    "The change was refused."
                };
                let sentence = sentence! { [Strong: (verdict)] " " (message) };
                (status, finding(Level::Critical, sentence))
            }
        };
        let body = html! {
            (ui::findings(vec![result]))
            p { a.button href=(plan.back.url) { "Back to " (plan.back.label) } }
            (plan.command.card())
        };
        Ok((status, self.page(cx, "Result", body)).into_response())
    }

    fn form(&self, cx: &PageCx, values: &Params, failure: Option<PageError>) -> Response {
        let body = ui::card("Change", form::render(&self.path(), self.fields, values));
        self.step(cx, "The next step shows the effect.", &body, failure)
    }

    fn preview(
        &self,
        cx: &PageCx,
        values: &Params,
        plan: ChangePlan,
        failure: Option<PageError>,
    ) -> Response {
        let previewed = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(with_basis(values, &plan.basis).0)
            .finish();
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
}

fn with_basis(values: &Params, basis: &str) -> Params {
    let mut values = values.clone();
    values.0.push((BASIS.to_owned(), basis.to_owned()));
    values
}
