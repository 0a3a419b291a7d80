//! The parts that pages are made of.

use std::fmt::Display;

use axum::{
    Extension,
    http::StatusCode,
    response::{Html, IntoResponse, Response},
};
use maud::{Markup, html};

use crate::context::Cx;

/// Why there is no page. As a response, it becomes a page with the message.
#[derive(Debug, Clone)]
pub(crate) struct Failure {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
}

impl Failure {
    pub(crate) fn new(status: StatusCode, message: impl Display) -> Self {
        Self {
            status,
            message: message.to_string(),
        }
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        (self.status, Extension(self)).into_response()
    }
}

/// A path of the console with these parameters, encoded.
pub(crate) fn url(path: &str, params: &[(&str, &str)]) -> String {
    if params.is_empty() {
        return path.to_owned();
    }
    let query = form_urlencoded::Serializer::new(String::new())
        .extend_pairs(params)
        .finish();
    format!("{path}?{query}")
}

pub(crate) fn failure_page(_: &Cx, failure: &Failure) -> Response {
    bare_page(failure.status, "Error", html! { p { (failure.message) } })
}

/// A page without navigation, for a visitor who has not logged in.
pub(crate) fn bare_page(status: StatusCode, title: &str, body: Markup) -> Response {
    (status, Html(html! { h1 { (title) } (body) }.into_string())).into_response()
}
