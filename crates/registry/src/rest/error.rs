//! The errors of the REST API, with Confluent's codes (pure).
//!
//! Clients match the codes, and some match the first words of a message. Old Java clients crash at a third field in the body.

use std::fmt::Display;

use bytes::Bytes;
use http::{Response, StatusCode};

use super::media::MediaType;
use crate::record::fields::{JsonFields, ToJson};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message} (error {code})")]
pub struct Error {
    code: u32,
    message: String,
}

/// The codes that decisions give. Their first three digits are the HTTP status.
#[derive(Debug, Clone, Copy)]
pub(super) enum RestCode {
    BadRequest = 400,
    Forbidden = 40301,
    SubjectNotFound = 40401,
    VersionNotFound = 40402,
    SchemaNotFound = 40403,
    SubjectSoftDeleted = 40404,
    SubjectNotSoftDeleted = 40405,
    VersionSoftDeleted = 40406,
    VersionNotSoftDeleted = 40407,
    NoConfig = 40408,
    NoMode = 40409,
    Incompatible = 40901,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidLevel = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    Referenced = 42206,
    InvalidSubject = 42208,
    TooLarge = 42209,
    InvalidRuleSet = 42210,
    ContextNotEmpty = 42211,
    Timeout = 50002,
}

impl Error {
    /// `code` is an HTTP status, or one with two more digits.
    pub fn new(code: u32, message: impl Display) -> Self {
        Self { code, message: message.to_string() }
    }

    pub fn response(&self) -> Response<Bytes> {
        self.response_as(MediaType::default())
    }

    pub(super) fn response_as(&self, media_type: MediaType) -> Response<Bytes> {
        let status = if self.code < 1000 { self.code } else { self.code / 100 };
        let status = u16::try_from(status).ok().and_then(|it| it.try_into().ok());
        let body = JsonFields::default().with("error_code", i64::from(self.code));
        let body = body.with("message", &self.message).to_json().to_string();
        media_type.response(status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR), body)
    }

    /// Appends a sentence to the message.
    pub(super) fn and(self, sentence: &str) -> Self {
        Self::new(self.code, format_args!("{}. {sentence}", self.message))
    }

    pub(super) fn is_not_found(&self) -> bool {
        self.code / 100 == 404
    }

    /// Returns the error for a parameter or a field that Confluent's registry supports, and this one does not.
    pub(super) fn not_served(name: &str) -> Self {
        Self::bad_request(format_args!("this registry does not support {name}"))
    }

    pub(super) fn of_status(status: StatusCode) -> Self {
        Self::new(status.as_u16().into(), format_args!("HTTP {status}"))
    }

    pub(super) fn subject_not_found(name: &str) -> Self {
        RestCode::SubjectNotFound.because(format_args!("Subject '{name}' not found."))
    }

    pub(super) fn version_not_found(version: impl Display) -> Self {
        RestCode::VersionNotFound.because(format_args!("Version {version} not found."))
    }

    pub(super) fn schema_not_found() -> Self {
        RestCode::SchemaNotFound.because("Schema not found")
    }

    pub(super) fn invalid_schema(reason: impl Display) -> Self {
        RestCode::InvalidSchema.because(format_args!("Invalid schema: {reason}"))
    }

    pub(super) fn bad_request(reason: impl Display) -> Self {
        RestCode::BadRequest.because(format_args!("Bad request: {reason}"))
    }

    pub(super) fn invalid_rules(reason: impl Display) -> Self {
        RestCode::InvalidRuleSet.because(format_args!("Invalid rule set: {reason}"))
    }
}

impl RestCode {
    pub(super) fn because(self, message: impl Display) -> Error {
        Error::new(self as u32, message)
    }
}
