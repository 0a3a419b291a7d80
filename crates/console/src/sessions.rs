//! The logins of one node, by their cookies (pure).
//!
//! Times are milliseconds on a steady clock.

use std::{collections::HashMap, sync::Arc};

use crate::node::Login;

const IDLE_MAX_MS: i64 = 30 * 60 * 1000;
const AGE_MAX_MS: i64 = 12 * 60 * 60 * 1000;

/// The most sessions of one principal. One more login ends its stalest, so that no account can push out the sessions of others.
const OF_PRINCIPAL_MAX: usize = 20;

/// The most sessions of a node. One more login ends the stalest of all.
const COUNT_MAX: usize = 2000;

#[derive(Default)]
pub(crate) struct Sessions(HashMap<String, Session>);

struct Session {
    login: Arc<Login>,
    began_at: i64,
    used_at: i64,
}

impl Sessions {
    pub(crate) fn begin(&mut self, id: String, login: Login, now: i64) {
        self.0.retain(|_, session| session.is_alive(now));
        self.make_room(OF_PRINCIPAL_MAX, |other| other.principal == login.principal);
        self.make_room(COUNT_MAX, |_| true);
        let session = Session { login: Arc::new(login), began_at: now, used_at: now };
        self.0.insert(id, session);
    }

    /// Returns the login of a session, or `None` if there is no such session or it has timed out.
    pub(crate) fn find(&self, id: &str, now: i64) -> Option<Arc<Login>> {
        let session = self.0.get(id).filter(|it| it.is_alive(now))?;
        Some(Arc::clone(&session.login))
    }

    /// Notes that the user has done something.
    pub(crate) fn touch(&mut self, id: &str, now: i64) {
        if let Some(session) = self.0.get_mut(id).filter(|it| it.is_alive(now)) {
            session.used_at = now;
        }
    }

    pub(crate) fn end(&mut self, id: &str) {
        self.0.remove(id);
    }

    fn make_room(&mut self, max: usize, counts: impl Fn(&Login) -> bool) {
        let counted = || self.0.iter().filter(|(_, it)| counts(&it.login));
        let stalest = counted().min_by_key(|(_, it)| it.used_at);
        if let Some((id, _)) = stalest.filter(|_| max <= counted().count()) {
            self.0.remove(&id.clone());
        }
    }
}

impl Session {
    fn is_alive(&self, now: i64) -> bool {
        now - self.used_at < IDLE_MAX_MS && now - self.began_at < AGE_MAX_MS
    }
}

#[cfg(test)]
mod tests {
    use security::principal::Principal;

    use super::*;

    #[test]
    fn a_session_ends_when_it_is_idle_and_when_it_is_old() {
        let mut sessions = Sessions::default();
        for id in ["idle", "busy"] {
            sessions.begin(id.to_owned(), login("alice"), 0);
        }
        assert!(sessions.find("idle", IDLE_MAX_MS - 1).is_some());
        sessions.touch("idle", IDLE_MAX_MS);
        assert!(sessions.find("idle", IDLE_MAX_MS).is_none());
        for now in (0..AGE_MAX_MS).step_by(60_000) {
            sessions.touch("busy", now);
        }
        assert!(sessions.find("busy", AGE_MAX_MS - 1).is_some());
        assert!(sessions.find("busy", AGE_MAX_MS).is_none());
    }

    #[test]
    fn many_logins_of_one_account_end_only_its_own_sessions() {
        let mut sessions = Sessions::default();
        sessions.begin("other".to_owned(), login("alice"), 0);
        for now in 1..=3000 {
            sessions.begin(now.to_string(), login("bob"), now);
        }
        assert_eq!(sessions.0.len(), 1 + OF_PRINCIPAL_MAX);
        assert!(sessions.find("other", 3000).is_some());
        assert!(sessions.find("3000", 3000).is_some());
    }

    fn login(user: &str) -> Login {
        Login { principal: Principal::user(user), by_token: false, is_valid: Box::new(|| true) }
    }
}
