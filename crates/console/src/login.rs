//! Logging in and out, with the accounts of a Kafka listener.

use std::sync::Arc;

use axum::{
    Extension, Router,
    extract::{DefaultBodyLimit, State},
    http::{HeaderMap, StatusCode, Uri, header},
    response::{IntoResponse, Redirect, Response},
    routing::{get, post},
};
use bytes::Bytes;
use maud::html;
use network::clock;
use security::{
    http::HttpCredentials,
    sasl::{SaslMechanism, Secret},
};

use crate::{
    Console,
    context::Params,
    node::{HttpVisitor, Login},
    pages::changes::DRAFT,
    ui,
};

/// The largest login form, in bytes. It has room for a large token.
const FORM_SIZE_MAX: usize = 64 << 10;

/// `console.js` sets this header on the requests that it sends by itself. They do not keep a session alive.
const REFRESH: &str = "sordini-refresh";

/// A request's login, and the session that has it.
#[derive(Clone)]
pub(crate) struct AdmittedUser {
    pub(crate) login: Arc<Login>,
    /// The id of the session, or `None` if the listener has no SASL.
    pub(crate) session: Option<String>,
}

pub(crate) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/login", get(show).post(log_in))
        .route("/logout", post(log_out))
        .layer(DefaultBodyLimit::max(FORM_SIZE_MAX))
}

/// Returns the user who has sent a request, or `None` if the visitor has to log in.
pub(crate) async fn of_request(
    console: &Console,
    visitor: &HttpVisitor,
    headers: &HeaderMap,
) -> Option<AdmittedUser> {
    if !console.has_logins() {
        let login = console.node.authenticate(visitor, None).await?;
        return Some(AdmittedUser { login: Arc::new(login), session: None });
    }
    let id = console.session_id(headers)?;
    let login = console.login(id)?;
    if !headers.contains_key(REFRESH) {
        console.sessions.lock().touch(id, clock::steady_now());
    }
    Some(AdmittedUser { login, session: Some(id.to_owned()) })
}

async fn show(
    State(console): State<Arc<Console>>,
    Extension(visitor): Extension<HttpVisitor>,
    uri: Uri,
) -> Response {
    let params = Params::of_uri(&uri);
    match (console.refusal(&visitor), console.has_logins()) {
        (Some(why), _) => {
            ui::bare_page(StatusCode::FORBIDDEN, "Log in", html! { p.error role="alert" { (why) } })
        }
        (None, true) => form(&console, StatusCode::OK, &params, None),
        (None, false) => Redirect::to(next(&params)).into_response(),
    }
}

async fn log_in(
    State(console): State<Arc<Console>>,
    Extension(visitor): Extension<HttpVisitor>,
    body: Bytes,
) -> Response {
    if console.refusal(&visitor).is_some() || !console.has_logins() {
        return Redirect::to("/login").into_response();
    }
    let params = Params::parse(&body);
    let credentials = match params.get("token").trim() {
        "" => HttpCredentials::Password {
            user: params.get("user").to_owned(),
            password: Secret::new(params.get("password")),
        },
        token => HttpCredentials::Token(Secret::new(token)),
    };
    let Some(login) = console.node.authenticate(&visitor, Some(credentials)).await else {
        let why = "The broker has refused these credentials. Its log has the reason.";
        return form(&console, StatusCode::FORBIDDEN, &params, Some(why));
    };
    let id = security::http::new_session_id();
    let cookie = console.cookie(&id);
    console.sessions.lock().begin(id, login, clock::steady_now());
    ([(header::SET_COOKIE, cookie)], Redirect::to(next(&params))).into_response()
}

async fn log_out(State(console): State<Arc<Console>>, headers: HeaderMap) -> impl IntoResponse {
    if let Some(id) = console.session_id(&headers) {
        console.sessions.lock().end(id);
    }
    let cookie = console.cookie("") + "; Max-Age=0";
    ([(header::SET_COOKIE, cookie)], Redirect::to("/login"))
}

fn form(console: &Console, status: StatusCode, params: &Params, error: Option<&str>) -> Response {
    let config = console.node.config();
    let listener = &console.node.listener().security.name;
    let sasl = config.sasl.get(listener).into_iter();
    let mechanisms = sasl.flat_map(|sasl| sasl.mechanisms.keys());
    let offers = |is_it: fn(&SaslMechanism) -> bool| mechanisms.clone().any(is_it);
    let has_passwords = offers(|it| matches!(it, SaslMechanism::Plain | SaslMechanism::Scram(_)));
    let has_tokens = offers(|it| *it == SaslMechanism::OAuthBearer);
    let body = html! {
        p { "Use your Kafka account of the listener " code { (listener) } ". Its ACLs hold here too." }
        @if next(params).contains(&format!("?{DRAFT}=")) {
            p.notice role="status" { "Your login has ended. After you log in, you see your change again." }
        }
        @if let Some(error) = error { p.error role="alert" { (error) } }
        form method="post" action="/login" {
            input type="hidden" name="next" value=(next(params));
            @if has_passwords {
                label { "User, or the id of a delegation token"
                    input name="user" value=(params.get("user")) autocomplete="username" autofocus;
                }
                label { "Password, or the token's HMAC" input type="password" name="password" autocomplete="current-password"; }
            }
            @if has_tokens { label { "OAuth token" input type="password" name="token" autocomplete="off"; } }
            @if has_passwords || has_tokens {
                button.primary { "Log in" }
            } @else {
                p.error { "The console needs PLAIN, SCRAM or OAUTHBEARER, and this listener has none of them." }
            }
        }
    };
    ui::bare_page(status, "Log in", body)
}

/// Returns the page after the login. Only a path of this console passes: browsers read `//host` and `/\host` as other sites.
fn next(params: &Params) -> &str {
    let next = params.get("next");
    let is_plain = next.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\');
    if is_plain && next.starts_with('/') && !next.starts_with("//") { next } else { "/" }
}

impl Console {
    /// Returns the login of a session that has not ended.
    pub(crate) fn login(&self, session: &str) -> Option<Arc<Login>> {
        let login = self.sessions.lock().find(session, clock::steady_now())?;
        if (login.is_valid)() {
            return Some(login);
        }
        self.sessions.lock().end(session);
        None
    }

    fn has_logins(&self) -> bool {
        self.node.listener().security.protocol.requires_sasl()
    }

    fn is_encrypted(&self) -> bool {
        self.node.listener().security.protocol.is_encrypted()
            || self.node.config().console.is_behind_tls_proxy
    }

    /// Returns why this visitor cannot log in at all.
    fn refusal(&self, visitor: &HttpVisitor) -> Option<String> {
        if !self.has_logins() {
            return visitor.principal.clone().err();
        }
        let why = "Your password would cross the network unencrypted. Use a listener with SASL_SSL in sordini.console.security.listener, \
                   or set sordini.console.tls.proxy=true if a proxy in front of the console encrypts.";
        (!self.is_encrypted() && !visitor.address.ip().is_loopback()).then(|| why.to_owned())
    }

    /// Browsers share cookies between the ports of a host, so each node's cookie has a name of its own.
    fn cookie_name(&self) -> String {
        let prefix = if self.is_encrypted() { "__Host-" } else { "" };
        format!("{prefix}sordini-{}", self.node.config().node_id)
    }

    fn cookie(&self, id: &str) -> String {
        let secure = if self.is_encrypted() { "; Secure" } else { "" };
        format!("{}={id}; Path=/; HttpOnly; SameSite=Strict{secure}", self.cookie_name())
    }

    fn session_id<'a>(&self, headers: &'a HeaderMap) -> Option<&'a str> {
        let values = headers.get_all(header::COOKIE).iter();
        let mut cookies = values.filter_map(|it| it.to_str().ok()).flat_map(|it| it.split(';'));
        let name = self.cookie_name();
        cookies.find_map(|it| it.trim().strip_prefix(&name)?.strip_prefix('='))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_after_the_login_is_one_of_the_console() {
        for (wanted, got) in [
            ("/topic%3Fname=a", "/topic?name=a"),
            ("https://example.com", "/"),
            ("//example.com", "/"),
            ("/%5Cexample.com", "/"),
            ("/%09/example.com", "/"),
            ("", "/"),
        ] {
            let params = Params::parse(format!("next={wanted}").as_bytes());
            assert_eq!(next(&params), got);
        }
    }
}
