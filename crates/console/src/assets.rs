//! The style sheet and the scripts, which are part of the binary.
//!
//! A browser checks its copy by the ETag for each page, so it never pairs the pages of one release with the script of another.

use std::hash::{DefaultHasher, Hasher};

use axum::{
    Router,
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse, Response},
    routing::get,
};

const SCRIPT: &str = "text/javascript; charset=utf-8";

/// Each asset's path below `/assets/`, its content type and its content.
const ASSETS: [(&str, &str, &str); 5] = [
    ("console.css", "text/css; charset=utf-8", include_str!("../assets/console.css")),
    ("console.js", SCRIPT, include_str!("../assets/console.js")),
    ("icon.svg", "image/svg+xml", include_str!("../assets/icon.svg")),
    ("uplot/uPlot.esm.js", SCRIPT, include_str!("../assets/uplot/uPlot.esm.js")),
    // uPlot's licence requires its text in every copy, and the binary is such a copy.
    ("uplot/LICENSE", "text/plain; charset=utf-8", include_str!("../assets/uplot/LICENSE")),
];

pub(crate) fn routes() -> Router {
    let mut router = Router::new();
    for (path, content_type, content) in ASSETS {
        let serve =
            move |request: HeaderMap| async move { respond(&request, content_type, content) };
        router = router.route(&format!("/assets/{path}"), get(serve));
    }
    router
}

fn respond(request: &HeaderMap, content_type: &str, content: &'static str) -> Response {
    let mut hasher = DefaultHasher::new();
    hasher.write(content.as_bytes());
    let etag = format!("\"{:016x}\"", hasher.finish());
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CACHE_CONTROL, "no-cache"),
        (header::ETAG, etag.as_str()),
    ];
    // The tag is searched for within the header, because a proxy that compresses puts `W/` before it.
    let cached = request.get(header::IF_NONE_MATCH);
    if cached.is_some_and(|tags| tags.to_str().is_ok_and(|tags| tags.contains(&etag))) {
        (StatusCode::NOT_MODIFIED, headers).into_response()
    } else {
        (headers, content).into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_assets_together_have_at_most_250_kb() {
        let size: usize = ASSETS.iter().map(|(_, _, content)| content.len()).sum();
        assert!(size <= 250_000, "{size}");
    }

    #[test]
    fn an_asset_is_sent_again_only_if_it_has_changed() {
        let first = respond(&HeaderMap::new(), SCRIPT, "old");
        let etag = first.headers()[header::ETAG].clone();
        let request = HeaderMap::from_iter([(header::IF_NONE_MATCH, etag)]);
        let status = |content| respond(&request, SCRIPT, content).status();
        assert_eq!(status("old"), StatusCode::NOT_MODIFIED);
        assert_eq!(status("new"), StatusCode::OK);
    }
}
