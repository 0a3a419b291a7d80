//! PLAIN: name and password in one message.
//!
//! `[authzid] NUL user NUL password`. The first part may name the user again, but no other user.

use std::collections::BTreeMap;

use super::{AuthenticationRefusal, Secret, jaas, shown};

/// The users that may authenticate, with their passwords.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PlainAccounts(BTreeMap<String, Secret>);

/// The prefix of the login module's options that define accounts.
const USER: &str = "user_";

impl PlainAccounts {
    /// Reads the accounts of a JAAS entry, in which `user_alice="secret"` defines the account `alice`.
    pub fn of(entry: &jaas::JaasEntry) -> Self {
        let users = entry
            .options()
            .filter_map(|(name, value)| Some((name.strip_prefix(USER)?.to_owned(), value.clone())));
        Self(users.collect())
    }

    pub fn has(&self, user: &str, password: &Secret) -> bool {
        self.0.get(user).is_some_and(|known| known.is(password.reveal()))
    }

    /// Returns the user that a client's message names, if the password is right.
    pub fn check(&self, message: &[u8]) -> Result<String, AuthenticationRefusal> {
        let text = String::from_utf8_lossy(message);
        let parts: Vec<&str> = text.split('\0').collect();
        let [authzid, user, password] = parts[..] else {
            return Err(AuthenticationRefusal::silently(format!(
                "a message of PLAIN has 3 parts, and this one {}",
                parts.len()
            )));
        };
        if user.is_empty() {
            return Err(AuthenticationRefusal::telling(
                "Authentication failed: username not specified",
            ));
        }
        if password.is_empty() {
            return Err(AuthenticationRefusal::telling(
                "Authentication failed: password not specified",
            ));
        }
        let known = self.0.get(user);
        // A password is compared even for an unknown user, so that the response time does not reveal which users exist.
        let is_right = known.unwrap_or(&Secret::new("")).is(password);
        if !is_right {
            return Err(AuthenticationRefusal {
                client_message: Some(
                    "Authentication failed: Invalid username or password".to_owned(),
                ),
                reason: match known {
                    Some(_) => format!("wrong password of user {}", shown(user)),
                    None => {
                        format!("user {} is not configured for PLAIN on this listener", shown(user))
                    }
                },
            });
        }
        if !authzid.is_empty() && authzid != user {
            return Err(AuthenticationRefusal::telling(
                "Authentication failed: Client requested an authorization id that is different from username",
            ));
        }
        Ok(user.to_owned())
    }
}

/// Returns the message that a client sends.
pub fn message(user: &str, password: &Secret) -> Vec<u8> {
    format!("\0{user}\0{}", password.reveal()).into_bytes()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn accounts() -> PlainAccounts {
        let text = r#"org.apache.kafka.common.security.plain.PlainLoginModule required
            username="broker" password="x" user_broker="x" user_alice="geheim";"#;
        PlainAccounts::of(&jaas::parse(text).expect("an entry"))
    }

    #[test]
    fn a_right_password_logs_in_and_all_else_is_refused_in_kafkas_words() {
        let check = |message: &str| accounts().check(message.as_bytes());
        assert_eq!(check("\0alice\0geheim").as_deref(), Ok("alice"));
        assert_eq!(check("alice\0alice\0geheim").as_deref(), Ok("alice"));
        for (message, want) in [
            ("\0alice\0wrong", Some("Authentication failed: Invalid username or password")),
            ("\0bob\0geheim", Some("Authentication failed: Invalid username or password")),
            ("\0username\0broker", Some("Authentication failed: Invalid username or password")),
            ("\0\0geheim", Some("Authentication failed: username not specified")),
            ("\0alice\0", Some("Authentication failed: password not specified")),
            (
                "bob\0alice\0geheim",
                Some(
                    "Authentication failed: Client requested an authorization id that is different from username",
                ),
            ),
            ("alice", None),
            ("\0alice\0geheim\0", None),
        ] {
            let refused = check(message).expect_err(message);
            assert_eq!(refused.client_message.as_deref(), want);
            assert!(!refused.reason.contains("geheim"));
        }
        let own = message("alice", &Secret::new("geheim"));
        assert_eq!(accounts().check(&own).as_deref(), Ok("alice"));
    }

    proptest! {
        #[test]
        fn no_message_makes_the_check_panic(message: Vec<u8>) {
            let _ = accounts().check(&message);
        }
    }
}
