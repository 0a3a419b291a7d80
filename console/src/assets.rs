//! The style sheet and the scripts, which are part of the binary.

use axum::Router;

pub(crate) fn routes() -> Router {
    Router::new()
}
