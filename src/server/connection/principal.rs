//! The standing of a connection's principal: whether it is a node's, and which account it depends on.
//!
//! A principal is a node's if one of these holds:
//!
//! - The peer has not authenticated, so nothing tells a node from a client.
//! - This node has the same principal, by its SASL account, its certificate, its Kerberos keys or its OAuth token.
//! - `super.users` names it, with or without an authorizer.
//! - The ACLs grant it CLUSTER_ACTION, and do not grant that to every user.

use config::Users;
use host::process::workers::block_in_place;
use network::{clock, oauth::jwks::Issuer};
use protocol::api::ApiKey;
use security::{
    acl::Operation,
    principal::Principal,
    sasl::{client::SaslCredentials, oauthbearer::BearerMessage},
};
use tracing::warn;

use super::Connection;
use crate::broker::{Broker, accounts::RequiredAccount};

const NOT_A_NODE: &str = "a peer acts as a node, but its principal is not this node's, so quotas and connection limits apply to it. If it \
                          is a node, add its principal to super.users of every node";

impl Connection {
    /// Makes the connection end with its SCRAM account or its token. Returns `false` if that was removed during the authentication.
    pub(super) fn require_account(&self) -> bool {
        let account = match self.session.as_ref().and_then(|session| session.account()) {
            // Nodes keep their connections, so that the operator can still create their account again.
            Some(RequiredAccount::Scram(user)) if is_own_account(&self.broker, &user) => {
                return true;
            }
            Some(account) => account,
            None => return true,
        };
        // The account is registered before it is looked up, so that no removal falls between the two.
        self.admission.permit.require(account.clone());
        let exists = account.exists_in(&self.broker.image());
        if !exists {
            self.log_close("its account has been removed");
        }
        exists
    }

    /// Decides once whether the principal is a node's.
    pub(super) async fn classify_principal(&mut self, api_key: ApiKey) {
        let (broker, principal, peer) = (&self.broker, &self.principal, self.peer);
        let has_cluster_action = |principal: &Principal| {
            broker.access(principal, peer.ip(), api_key).has_cluster(Operation::CLUSTER_ACTION)
        };
        if !has_cluster_action(principal) {
            // An ACL may still be added, so this result is not kept.
            return;
        }
        let users = self.session.as_ref().and_then(|session| session.users());
        let is_node = broker.fixed_config().is_super_user(principal)
            || match users {
                None if *principal == Principal::anonymous() => true,
                None => {
                    let server = broker.certificates.server(&self.listener);
                    server.and_then(|it| it.own_principal()).as_ref() == Some(principal)
                }
                Some(Users::Kerberos(service)) => {
                    block_in_place(|| service.own_user()).as_deref() == Some(principal.name())
                }
                Some(Users::Signed(issuer)) => is_own_subject(broker, issuer, principal).await,
                Some(_) => is_own_account(broker, principal),
            }
            // No user has the empty name, so only a rule for all users applies to it.
            || !has_cluster_action(&Principal::user(""));
        if !is_node && broker.should_log(peer.ip(), NOT_A_NODE) {
            warn!(%peer, %principal, "{NOT_A_NODE}");
        }
        self.has_node_principal = Some(is_node);
    }
}

/// Whether this node authenticates at other nodes with the user name of `principal`.
fn is_own_account(broker: &Broker, principal: &Principal) -> bool {
    own_credentials(broker).into_iter().flatten().any(|credentials| match credentials {
        SaslCredentials::Plain { user, .. }
        | SaslCredentials::Scram { user, by_token: false, .. }
        | SaslCredentials::Unsecured { user, .. } => user == principal.name(),
        _ => false,
    })
}

/// Whether this node's own OAuth token names `principal`. A node that has not needed a token yet requests one.
async fn is_own_subject(broker: &Broker, issuer: &Issuer, principal: &Principal) -> bool {
    for credentials in own_credentials(broker) {
        let Some(SaslCredentials::Issued { tokens, .. }) = credentials else {
            continue;
        };
        tokens.prepare().await;
        let now_ms = clock::now();
        let message = tokens.message(now_ms).ok().and_then(|it| BearerMessage::parse(&it).ok());
        let claims = message.and_then(|it| issuer.validate(&it.token, now_ms).ok());
        if claims.is_some_and(|it| it.user == principal.name()) {
            return true;
        }
    }
    false
}

fn own_credentials(broker: &Broker) -> [Option<&SaslCredentials>; 2] {
    let config = broker.fixed_config();
    [config.inter_broker_credentials.as_deref(), config.controller_credentials.as_deref()]
}
