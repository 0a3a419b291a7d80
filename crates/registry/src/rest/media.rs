//! The media types of requests and responses (pure). All of them mean JSON.

use bytes::Bytes;
use http::{
    HeaderMap, HeaderValue, Response, StatusCode,
    header::{ACCEPT, CONTENT_TYPE},
};

use super::{Error, Result};

/// The supported media types, the preferred one first.
const TYPES: [&str; 3] = [
    "application/vnd.schemaregistry.v1+json",
    "application/vnd.schemaregistry+json",
    "application/json",
];

/// An index into [`TYPES`].
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct MediaType(usize);

impl MediaType {
    /// Returns the type that `Accept` rates highest. At equal quality a named type beats a wildcard.
    pub(super) fn accepted(headers: &HeaderMap) -> Result<Self> {
        let values = headers.get_all(ACCEPT).into_iter();
        let ranges = values.flat_map(|value| value.to_str().unwrap_or_default().split(','));
        let mut ranges = ranges.filter(|range| !range.trim().is_empty()).peekable();
        if ranges.peek().is_none() {
            return Ok(Self::default());
        }
        let offers = ranges.filter_map(|range| {
            let quality = range.split(';').find_map(|it| it.trim().strip_prefix("q="));
            let quality = quality.and_then(|it| it.parse().ok()).unwrap_or(1.0_f32);
            let index = position(range);
            let is_wildcard = matches!(essence(range), "*/*" | "*" | "application/*");
            ((index.is_some() || is_wildcard) && 0.0 < quality).then_some((quality, index))
        });
        let rank = |index: Option<usize>| index.unwrap_or(TYPES.len());
        let best = offers.max_by(|a, b| a.0.total_cmp(&b.0).then(rank(b.1).cmp(&rank(a.1))));
        let (_, index) = best.ok_or_else(|| Error::of_status(StatusCode::NOT_ACCEPTABLE))?;
        Ok(Self(index.unwrap_or(0)))
    }

    pub(super) fn response(self, status: StatusCode, body: String) -> Response<Bytes> {
        let mut response = Response::new(body.into());
        *response.status_mut() = status;
        let name = HeaderValue::from_static(TYPES[self.0]);
        response.headers_mut().insert(CONTENT_TYPE, name);
        response
    }
}

pub(super) fn check_content_type(headers: &HeaderMap) -> Result<()> {
    let Some(value) = headers.get(CONTENT_TYPE) else {
        return Ok(());
    };
    let value = value.to_str().unwrap_or_default();
    if position(value).is_none() && !essence(value).eq_ignore_ascii_case("application/octet-stream")
    {
        return Err(Error::of_status(StatusCode::UNSUPPORTED_MEDIA_TYPE));
    }
    Ok(())
}

fn position(media_type: &str) -> Option<usize> {
    let name = essence(media_type);
    TYPES.iter().position(|it| it.eq_ignore_ascii_case(name))
}

/// Returns a media type without its parameters.
fn essence(media_type: &str) -> &str {
    media_type.split(';').next().unwrap_or_default().trim()
}
