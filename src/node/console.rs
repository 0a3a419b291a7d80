//! Joins the console to its broker, and to the authentication of its HTTP listener.

use std::sync::Arc;

use config::HttpListener;
use console::node::{HttpVisitor, Login};
use security::http::HttpCredentials;

use crate::{broker::Broker, http::authentication::Authenticator, server::ConsoleNode};

pub(super) fn node(broker: &Arc<Broker>, listener: &HttpListener) -> ConsoleNode {
    let authenticator = Arc::new(Authenticator::new(broker, listener, Some(console::CLIENT_ID)));
    ConsoleNode::new(
        broker,
        listener.clone(),
        Box::new(move |visitor, credentials| {
            Box::pin(log_in(Arc::clone(&authenticator), visitor, credentials))
        }),
    )
}

async fn log_in(
    authenticator: Arc<Authenticator>,
    visitor: HttpVisitor,
    credentials: Option<HttpCredentials>,
) -> Option<Login> {
    let user = match &credentials {
        Some(HttpCredentials::Password { user, .. }) => Some(user.clone()),
        _ => None,
    };
    // Before the check: a password that changes meanwhile must end this login.
    let account = user.map(|user| (authenticator.account(&user), user));
    let identity = authenticator.authenticate(&visitor, credentials).await.ok()?;
    let is_valid = move || match &account {
        Some((account, user)) => authenticator.account(user) == *account,
        None => (identity.expires_at).is_none_or(|end| network::clock::now() < end),
    };
    Some(Login {
        principal: identity.principal,
        by_token: identity.token_id.is_some(),
        is_valid: Box::new(is_valid),
    })
}
