//! The page that takes the place of one that cannot be shown.

use std::fmt::Display;

use axum::{
    Extension,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use maud::html;
use protocol::error::ErrorCode;

use super::Page;
use crate::{context::PageCx, reports::QueryError};

/// The reason why a page cannot be shown. As a response, it becomes a page with the message.
#[derive(Debug, Clone)]
pub(crate) struct PageError {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
}

pub(crate) type PageResult<T> = Result<T, PageError>;

pub(crate) fn invalid(why: impl Display) -> PageError {
    PageError::new(StatusCode::BAD_REQUEST, why)
}

pub(crate) fn not_found(why: impl Display) -> PageError {
    PageError::new(StatusCode::NOT_FOUND, why)
}

impl PageError {
    pub(crate) fn new(status: StatusCode, message: impl Display) -> Self {
        Self { status, message: message.to_string() }
    }

    /// `permission` is the one that the user lacks, such as `DESCRIBE on the group x`.
    pub(crate) fn forbidden(permission: impl Display) -> Self {
        QueryError::Forbidden(permission.to_string()).into()
    }
}

impl From<QueryError> for PageError {
    fn from(refusal: QueryError) -> Self {
        match refusal {
            QueryError::Forbidden(_) => Self::new(StatusCode::FORBIDDEN, refusal),
            QueryError::Failed(_) => Self::new(StatusCode::BAD_GATEWAY, refusal),
        }
    }
}

impl From<client::BrokerError> for PageError {
    fn from(refusal: client::BrokerError) -> Self {
        let status = match refusal.code {
            ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed
            | ErrorCode::TransactionalIdAuthorizationFailed
            | ErrorCode::DelegationTokenAuthorizationFailed => StatusCode::FORBIDDEN,
            ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::GroupIdNotFound
            | ErrorCode::TransactionalIdNotFound => StatusCode::NOT_FOUND,
            code if code.is_retriable() => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::BAD_REQUEST,
        };
        Self::new(status, refusal)
    }
}

impl From<client::Error> for PageError {
    fn from(err: client::Error) -> Self {
        match err {
            client::Error::Refused(refusal) => refusal.into(),
            other => Self::new(StatusCode::BAD_GATEWAY, other),
        }
    }
}

impl IntoResponse for PageError {
    fn into_response(self) -> Response {
        (self.status, Extension(self)).into_response()
    }
}

pub(crate) fn failure_page(cx: &PageCx, failure: &PageError) -> Response {
    let title = match failure.status {
        StatusCode::FORBIDDEN => "Not allowed",
        StatusCode::NOT_FOUND => "Not found",
        status if status.is_client_error() => "Invalid request",
        _ => "Not available",
    };
    let body = html! { .empty { p role="alert" { (failure.message) } a.button href="/" { "Go to the overview" } } };
    (failure.status, Page::without_section(cx, title).body(body)).into_response()
}
