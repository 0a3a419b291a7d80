//! The checks around every page: the login, the read-only mode, and the headers that restrict the browser.

use std::{sync::Arc, time::Duration};

use axum::{
    Extension,
    body::{Body, to_bytes},
    extract::{Request, State},
    http::{HeaderName, HeaderValue, StatusCode, header},
    middleware::Next,
    response::{IntoResponse, Redirect, Response},
};
use bytes::Bytes;
use maud::html;
use security::principal::Principal;
use tokio::time::timeout;

use crate::{
    Console,
    context::PageCx,
    login,
    node::{ConsoleUser, HttpVisitor},
    pages::changes,
    ui::{self, PageError, PageResult},
};

/// The longest wait for a request's body. A large record takes its time on a slow link.
const BODY_WAIT_MAX: Duration = Duration::from_secs(60);

/// The longest wait for a slot to serve a request.
const WAIT_MAX: Duration = Duration::from_secs(10);

const HEADERS: [(HeaderName, &str); 5] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; \
         base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
    ),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "same-origin"),
    (header::CACHE_CONTROL, "no-store"),
    (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
];

/// Gives the request its [`PageCx`], or sends the browser to the login.
pub(crate) async fn admit(
    State(console): State<Arc<Console>>,
    Extension(visitor): Extension<HttpVisitor>,
    mut request: Request,
    next: Next,
) -> Response {
    let Some(login) = login::of_request(&console, &visitor, request.headers()).await else {
        return match page_after_login(&console, &visitor, request).await {
            Ok(next) => Redirect::to(&ui::url("/login", &[("next", &next)])).into_response(),
            Err(PageError { status, message }) => {
                let body =
                    html! { p.error role="alert" { (message) } a href="/login" { "Log in" } };
                ui::bare_page(status, "Your login has ended", body)
            }
        };
    };
    let cx = PageCx::new(Arc::clone(&console), login, &visitor, request.uri());
    if !request.method().is_safe() && cx.is_read_only() {
        return ui::failure_page(&cx, &read_only());
    }
    request.extensions_mut().insert(cx.clone());
    let mut response = in_turn(&console, &cx.user, request, next).await.into_response();
    match response.extensions_mut().remove::<PageError>() {
        Some(failure) => ui::failure_page(&cx, &failure),
        None => response,
    }
}

/// Returns the page that a request without a login leads to after the login. The values of a form are kept for that page.
async fn page_after_login(
    console: &Console,
    visitor: &HttpVisitor,
    request: Request,
) -> PageResult<String> {
    let (head, body) = request.into_parts();
    if head.method.is_safe() {
        return Ok(head.uri.path_and_query().map_or("/", |it| it.as_str()).to_owned());
    }
    let anonymous = Principal::anonymous();
    let turn = console.late_forms.acquire(&anonymous, visitor.address.ip());
    let _turn = timeout(WAIT_MAX, turn).await.map_err(|_| busy())?;
    let body = read(body).await?;
    Ok(changes::keep_for_login(&console.drafts, &head.uri, &body).unwrap_or_else(|| "/".to_owned()))
}

/// Serves the request once it has a slot. The body is read first, so that a slow sender delays no other request.
async fn in_turn(
    console: &Console,
    user: &ConsoleUser,
    request: Request,
    next: Next,
) -> PageResult<Response> {
    let (head, body) = request.into_parts();
    let body = read(body).await?;
    let turn = console.pages.acquire(&user.principal, user.address.ip());
    let _turn = timeout(WAIT_MAX, turn).await.map_err(|_| busy())?;
    Ok(next.run(Request::from_parts(head, body.into())).await)
}

async fn read(body: Body) -> PageResult<Bytes> {
    let refusal = |status, why: &str| {
        PageError::new(
            status,
            format!(
                "Nothing was changed, because {why}. Your browser's Back button leads to the form."
            ),
        )
    };
    let body = timeout(BODY_WAIT_MAX, to_bytes(body, form_size_max())).await;
    let body =
        body.map_err(|_| refusal(StatusCode::REQUEST_TIMEOUT, "the form has not arrived in time"))?;
    body.map_err(|_| refusal(StatusCode::PAYLOAD_TOO_LARGE, "the form is too large or incomplete"))
}

/// Returns the size of the largest form. It has room for a record of 1 MiB, of which a browser sends each line feed as six bytes.
pub(crate) fn form_size_max() -> usize {
    protocol::memory::scaled(8 << 20).max(2 << 20)
}

fn busy() -> PageError {
    let why = "The console is busy with other pages. Try again.";
    PageError::new(StatusCode::SERVICE_UNAVAILABLE, why)
}

pub(crate) fn read_only() -> PageError {
    let why =
        "This console changes nothing, because the broker has sordini.console.read.only=true.";
    PageError::new(StatusCode::FORBIDDEN, why)
}

/// Adds the headers that restrict the browser, except for those that the response already has.
pub(crate) async fn add_headers(mut response: Response) -> Response {
    for (name, value) in HEADERS {
        let entry = response.headers_mut().entry(name);
        entry.or_insert(HeaderValue::from_static(value));
    }
    response
}
