//! The part of a plan for accounts and ACLs (pure).

use security::{acl::Permission, names, sasl::scram::ScramHash};

use super::{ClusterPlanner, in_batches};
use crate::{
    acls::AclBinding,
    definition::{
        AccountDefinition, AccountSecret,
        marker::OwnedItem,
        snapshot::PasswordMatch,
        step::{NewSecret, PlanStep},
    },
};

impl ClusterPlanner<'_> {
    pub(super) fn remove_accounts(&mut self) {
        let (wanted, found) = (self.wanted, self.found);
        for item in &found.owned {
            let OwnedItem::Account(user) = item else { continue };
            let passwords = found.users.get(user);
            if !wanted.accounts.contains_key(user)
                && self.release(item, passwords.is_some(), Some(user))
            {
                for &hash in passwords.into_iter().flat_map(|it| it.keys()) {
                    self.plan.steps.push(PlanStep::RemovePassword { user: user.clone(), hash });
                }
            }
        }
    }

    pub(super) fn set_passwords(&mut self) {
        let mut accounts = Vec::from_iter(&self.wanted.accounts);
        accounts.sort_by_key(|(user, _)| self.is_caller(user));
        for (user, account) in accounts {
            self.set_password(user, account);
        }
    }

    /// The tool owns no account whose password it does not manage, and never that of the nodes. Pruning either could lock the nodes out.
    fn set_password(&mut self, user: &str, account: &AccountDefinition) {
        let existing = self.found.users.get(user);
        let Some(wanted) = &account.secret else {
            let why =
                format!("the account {user} cannot be created, because it has no password here.");
            return self
                .plan
                .shortfalls
                .extend(existing.is_none().then(|| account.line.error(why)));
        };
        // A name with exported credentials is in use at another cluster, so it is no typing mistake.
        if let (None, AccountSecret::Password(_), Err(why)) =
            (existing, wanted, names::check_user(user))
        {
            return self.errors.push(account.line.error(why));
        }
        let is_of_nodes = self.found.accounts_of_nodes.contains(user);
        let is_owned =
            !is_of_nodes && self.claim(OwnedItem::Account(user.to_owned()), existing.is_some());
        for hash in ScramHash::ALL {
            let current = existing.and_then(|passwords| passwords.get(&hash));
            let mechanism = hash.mechanism();
            let secret = match wanted {
                _ if current == Some(&PasswordMatch::AsInFile) => continue,
                AccountSecret::Password(_) if is_of_nodes && current.is_some() => {
                    self.plan.warnings.push(format!("the account {user} keeps what it has for {mechanism}, because the nodes use it."));
                    continue;
                }
                AccountSecret::Password(password) => NewSecret::Password(password.clone()),
                AccountSecret::Credentials(credentials) => {
                    match credentials.get(&hash) {
                        // A standby has accounts of its own, whose names the other cluster may have too.
                        Some(_) if !is_owned => {
                            let why = if is_of_nodes {
                                "the nodes use it"
                            } else {
                                "it existed before, and there is no --adopt"
                            };
                            self.plan.warnings.push(format!("the account {user} keeps what it has for {mechanism}, because {why}."));
                            continue;
                        }
                        Some(credential) => NewSecret::Credential(credential.clone()),
                        None => {
                            let what = format!("the {mechanism} password of {user}");
                            if is_owned && current.is_some() && self.may_remove(&what, Some(user)) {
                                self.plan
                                    .steps
                                    .push(PlanStep::RemovePassword { user: user.to_owned(), hash });
                            }
                            continue;
                        }
                    }
                }
            };
            let (user, is_new) = (user.to_owned(), current.is_none());
            self.plan.steps.push(PlanStep::SetPassword { user, hash, secret, is_new });
        }
    }

    pub(super) fn add_acls(&mut self) {
        let (wanted, found) = (self.wanted, self.found);
        let Some(existing) = &found.acls else {
            let why = "the files have ACLs, but the cluster has no authorizer.class.name.";
            return self.errors.extend(wanted.acls.values().next().map(|it| it.line.error(why)));
        };
        let mut missing = Vec::new();
        for (acl, definition) in &wanted.acls {
            let exists = existing.contains(acl);
            self.claim(OwnedItem::Acl(acl.clone()), exists);
            if exists {
                continue;
            }
            if let (false, Err(why)) = (definition.is_unchecked, acl.check()) {
                self.errors.push(definition.line.error(why));
            }
            missing.push(acl.clone());
        }
        // The ACLs of one item of a file often have the same mistake.
        self.errors.dedup();
        let (denying, allowing) = by_permission(missing);
        self.plan.steps.extend(in_batches(PlanStep::AddAcls, &denying));
        self.plan.steps.extend(in_batches(PlanStep::AddAcls, &allowing));
    }

    pub(super) fn remove_acls(&mut self) {
        let (wanted, found) = (self.wanted, self.found);
        let mut dropped = Vec::new();
        for item in &found.owned {
            let OwnedItem::Acl(acl) = item else { continue };
            let exists = found.acls.as_ref().is_some_and(|it| it.contains(acl));
            let user = acl.entry.principal.strip_prefix("User:");
            if !wanted.acls.contains_key(acl) && self.release(item, exists, user) {
                dropped.push(acl.clone());
            }
        }
        let (denying, allowing) = by_permission(dropped);
        self.plan.steps.extend(in_batches(PlanStep::RemoveAcls, &allowing));
        self.plan.steps.extend(in_batches(PlanStep::RemoveAcls, &denying));
    }
}

/// Splits ACLs into those that deny and those that allow.
fn by_permission(acls: Vec<AclBinding>) -> (Vec<AclBinding>, Vec<AclBinding>) {
    acls.into_iter().partition(|acl| acl.entry.permission == Permission::DENY)
}
