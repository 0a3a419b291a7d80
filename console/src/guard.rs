//! The checks around every page: the login, the read-only mode, and the headers that restrict the browser.

use std::sync::Arc;

use axum::{
    Extension,
    extract::{Request, State},
    http::{HeaderName, HeaderValue, StatusCode, header},
    middleware::Next,
    response::{IntoResponse, Redirect, Response},
};

use crate::{
    Console,
    context::Cx,
    login,
    node::Visitor,
    ui::{self, Failure},
};

const HEADERS: [(HeaderName, &str); 5] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; \
         base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
    ),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "same-origin"),
    (header::CACHE_CONTROL, "no-store"),
    (
        HeaderName::from_static("cross-origin-resource-policy"),
        "same-origin",
    ),
];

/// Gives the request its [`Cx`], or sends the browser to the login.
pub(crate) async fn admit(
    State(console): State<Arc<Console>>,
    Extension(visitor): Extension<Visitor>,
    mut request: Request,
    next: Next,
) -> Response {
    let Some(login) = login::of_request(&console, &visitor, request.headers()).await else {
        let target = request
            .uri()
            .path_and_query()
            .filter(|_| request.method().is_safe());
        let url = ui::url("/login", &[("next", target.map_or("/", |it| it.as_str()))]);
        return Redirect::to(&url).into_response();
    };
    let cx = Cx::new(Arc::clone(&console), login, &visitor, request.uri());
    if !request.method().is_safe() && cx.is_read_only() {
        return ui::failure_page(&cx, &read_only());
    }
    request.extensions_mut().insert(cx.clone());
    let _turn = console.pages.acquire().await;
    let mut response = next.run(request).await;
    match response.extensions_mut().remove::<Failure>() {
        Some(failure) => ui::failure_page(&cx, &failure),
        None => response,
    }
}

pub(crate) fn read_only() -> Failure {
    let why =
        "This console changes nothing, because the broker has sordini.console.read.only=true.";
    Failure::new(StatusCode::FORBIDDEN, why)
}

/// A header that the response has already stays.
pub(crate) async fn add_headers(mut response: Response) -> Response {
    for (name, value) in HEADERS {
        let entry = response.headers_mut().entry(name);
        entry.or_insert(HeaderValue::from_static(value));
    }
    response
}
