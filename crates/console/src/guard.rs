//! The checks around every page: the login, the read-only mode, and the headers that restrict the browser.

use std::{sync::Arc, time::Duration};

use axum::{
    Extension,
    body::to_bytes,
    extract::{Request, State},
    http::{HeaderName, HeaderValue, StatusCode, header},
    middleware::Next,
    response::{IntoResponse, Redirect, Response},
};
use tokio::time::timeout;

use crate::{
    Console,
    context::PageCx,
    login,
    node::{ConsoleUser, HttpVisitor},
    ui::{self, PageError, PageResult, invalid},
};

/// The largest form, in bytes. It has room for a large schema.
const FORM_SIZE_MAX: usize = 2 << 20;

/// The longest wait for a request's body, and the longest wait for a slot to serve the request.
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
        let target = request.uri().path_and_query().filter(|_| request.method().is_safe());
        let url = ui::url("/login", &[("next", target.map_or("/", |it| it.as_str()))]);
        return Redirect::to(&url).into_response();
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

/// Serves the request once it has a slot. The body is read first, so that a slow sender delays no other request.
async fn in_turn(
    console: &Console,
    user: &ConsoleUser,
    request: Request,
    next: Next,
) -> PageResult<Response> {
    let (head, body) = request.into_parts();
    let body = timeout(WAIT_MAX, to_bytes(body, FORM_SIZE_MAX)).await;
    let Ok(Ok(body)) = body else {
        let why = "The form is too large, or has not arrived in time.";
        return Err(invalid(why));
    };
    let Ok(_turn) =
        timeout(WAIT_MAX, console.pages.acquire(&user.principal, user.address.ip())).await
    else {
        let why = "The console is busy with other pages. Try again.";
        return Err(PageError::new(StatusCode::SERVICE_UNAVAILABLE, why));
    };
    Ok(next.run(Request::from_parts(head, body.into())).await)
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
