//! The steps that lead from a cluster's accounts and ACLs to those of the files (pure).
//!
//! `sordini accounts` may be killed after any step, so the order of the steps matters:
//!
//! - A marker is written before its subject and deleted after it. The next run then still knows what the tool owns.
//! - A DENY is added before any ALLOW, and removed after it.
//! - New ACLs are added before old ones are removed, so that a client whose line was rewritten keeps its access.
//! - An account gets its password when its ACLs are in place, and loses it before they go.

use std::collections::{BTreeMap, BTreeSet};

use security::{
    acl::Permission,
    sasl::{Secret, scram::ScramHash},
};

use crate::acls::AclBinding;

/// The number of ACLs in one request. A controller accepts at most 10,000.
const ACLS_PER_REQUEST: usize = 1000;

/// The accounts and ACLs that the files describe.
#[derive(Debug, Default)]
pub(super) struct DesiredAccounts {
    pub(super) passwords: BTreeMap<String, Secret>,
    pub(super) acls: BTreeSet<AclBinding>,
}

/// The accounts, ACLs and markers that the cluster has.
#[derive(Debug, Default)]
pub(super) struct ClusterAccounts {
    pub(super) users: BTreeMap<String, BTreeMap<ScramHash, PasswordMatch>>,
    pub(super) acls: BTreeSet<AclBinding>,
    pub(super) marked_users: BTreeSet<String>,
    pub(super) marked_acls: BTreeSet<AclBinding>,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum PasswordMatch {
    AsInFile,
    Unknown,
}

#[derive(Debug)]
pub(super) struct OwnershipPolicy {
    pub(super) prunes: bool,
    pub(super) adopts: bool,
    /// The SASL user as which `sordini accounts` is connected.
    pub(super) caller: Option<String>,
}

#[derive(Debug, Default)]
pub(super) struct AccountsPlan<'a> {
    pub(super) steps: Vec<AccountsStep<'a>>,
    pub(super) warnings: Vec<String>,
}

/// One change of the cluster, which takes one request.
#[derive(Debug)]
pub(super) enum AccountsStep<'a> {
    MarkUser(&'a str),
    AdoptUser(&'a str),
    AddPassword(&'a str, ScramHash, &'a Secret),
    SetPassword(&'a str, ScramHash, &'a Secret),
    RemovePassword(&'a str, ScramHash),
    UnmarkUser(&'a str),
    MarkAcls(Vec<&'a AclBinding>),
    AdoptAcls(Vec<&'a AclBinding>),
    AddAcls(Vec<&'a AclBinding>),
    RemoveAcls(Vec<&'a AclBinding>),
    UnmarkAcls(Vec<&'a AclBinding>),
}

pub(super) fn make<'a>(
    wanted: &'a DesiredAccounts,
    found: &'a ClusterAccounts,
    policy: &OwnershipPolicy,
) -> AccountsPlan<'a> {
    let mut plan = AccountsPlan::default();
    for user in &found.marked_users {
        if !wanted.passwords.contains_key(user) {
            plan.remove_user(user, found, policy);
        }
    }
    plan.add_acls(wanted, found, policy);
    plan.remove_acls(wanted, found, policy);
    // The caller comes last: with a new password, it could not connect again to finish an interrupted run.
    let mut accounts: Vec<_> = wanted.passwords.iter().collect();
    accounts.sort_by_key(|(user, _)| policy.is_caller(user));
    for (user, password) in accounts {
        plan.add_user(user, password, found, policy);
    }
    plan
}

impl<'a> AccountsPlan<'a> {
    fn remove_user(&mut self, user: &'a str, found: &ClusterAccounts, policy: &OwnershipPolicy) {
        if let Some(passwords) = found.users.get(user) {
            if let Some(why) = policy.reason_to_keep(Some(user)) {
                self.warnings
                    .push(format!("the account {user} is not in the files, and stays {why}"));
                return;
            }
            self.steps
                .extend(passwords.keys().map(|hash| AccountsStep::RemovePassword(user, *hash)));
        }
        self.steps.push(AccountsStep::UnmarkUser(user));
    }

    fn add_acls(
        &mut self,
        wanted: &'a DesiredAccounts,
        found: &'a ClusterAccounts,
        policy: &OwnershipPolicy,
    ) {
        let unmarked = wanted.acls.difference(&found.marked_acls);
        let (foreign, new): (Vec<_>, Vec<_>) = unmarked.partition(|acl| found.acls.contains(acl));
        if policy.adopts {
            self.in_batches(AccountsStep::AdoptAcls, &foreign);
        } else {
            self.warnings
                .extend(foreign.iter().map(|acl| not_owned_warning(&format!("the ACL {acl}"))));
        }
        self.in_batches(AccountsStep::MarkAcls, &new);
        let (denying, allowing) = by_permission(wanted.acls.difference(&found.acls));
        self.in_batches(AccountsStep::AddAcls, &denying);
        self.in_batches(AccountsStep::AddAcls, &allowing);
    }

    fn remove_acls(
        &mut self,
        wanted: &'a DesiredAccounts,
        found: &'a ClusterAccounts,
        policy: &OwnershipPolicy,
    ) {
        let mut dropped = Vec::new();
        for acl in found.marked_acls.difference(&wanted.acls) {
            match policy.reason_to_keep(acl.entry.principal.strip_prefix("User:")) {
                Some(why) if found.acls.contains(acl) => {
                    self.warnings
                        .push(format!("the ACL {acl} is not in the files, and stays {why}"));
                }
                _ => dropped.push(acl),
            }
        }
        let existing = dropped.iter().copied().filter(|acl| found.acls.contains(acl));
        let (denying, allowing) = by_permission(existing);
        self.in_batches(AccountsStep::RemoveAcls, &allowing);
        self.in_batches(AccountsStep::RemoveAcls, &denying);
        self.in_batches(AccountsStep::UnmarkAcls, &dropped);
    }

    fn add_user(
        &mut self,
        user: &'a str,
        password: &'a Secret,
        found: &ClusterAccounts,
        policy: &OwnershipPolicy,
    ) {
        let existing = found.users.get(user);
        match existing {
            _ if found.marked_users.contains(user) => (),
            None => self.steps.push(AccountsStep::MarkUser(user)),
            Some(_) if policy.adopts => self.steps.push(AccountsStep::AdoptUser(user)),
            Some(_) => self.warnings.push(not_owned_warning(&format!("the account {user}"))),
        }
        for hash in ScramHash::ALL {
            match existing.and_then(|passwords| passwords.get(&hash)) {
                None => self.steps.push(AccountsStep::AddPassword(user, hash, password)),
                Some(PasswordMatch::Unknown) => {
                    self.steps.push(AccountsStep::SetPassword(user, hash, password))
                }
                Some(PasswordMatch::AsInFile) => (),
            }
        }
    }

    fn in_batches(
        &mut self,
        step: fn(Vec<&'a AclBinding>) -> AccountsStep<'a>,
        acls: &[&'a AclBinding],
    ) {
        self.steps.extend(acls.chunks(ACLS_PER_REQUEST).map(|batch| step(batch.to_vec())));
    }
}

impl OwnershipPolicy {
    fn is_caller(&self, user: &str) -> bool {
        self.caller.as_deref() == Some(user)
    }

    /// Returns why an account or an ACL of this user must stay although it has a marker, or `None` if it may be removed.
    fn reason_to_keep(&self, user: Option<&str>) -> Option<&'static str> {
        if user.is_some_and(|user| self.is_caller(user)) {
            Some("because it is the caller's")
        } else {
            (!self.prunes).then_some("without --prune")
        }
    }
}

/// Splits ACLs into those that deny and those that allow.
fn by_permission<'a>(
    acls: impl Iterator<Item = &'a AclBinding>,
) -> (Vec<&'a AclBinding>, Vec<&'a AclBinding>) {
    acls.partition(|acl| acl.entry.permission == Permission::DENY)
}

fn not_owned_warning(subject: &str) -> String {
    format!("{subject} existed before, so --prune will not remove it. --adopt takes it over.")
}
