//! The limit on the refusals that the audit log takes in one interval (pure).
//!
//! A client is a principal at an address. Its client id does not count, because it can choose a new one for each request.

use std::{collections::BTreeMap, net::IpAddr};

use super::AuditCaller;

/// The most refusals of one client, so that it does not hide those of others.
const OF_CLIENT_MAX: u64 = 50;

/// The most refusals of all clients.
const TOTAL_MAX: u64 = 200;

type Client = (String, Option<IpAddr>);

#[derive(Debug, Default)]
pub(super) struct RefusalLimit {
    /// The counts of the clients with a logged refusal, so there are at most [`TOTAL_MAX`].
    clients: BTreeMap<Client, RefusalCounts>,
    logged: u64,
    omitted_of_others: u64,
}

#[derive(Debug, Default)]
struct RefusalCounts {
    logged: u64,
    omitted: u64,
}

impl RefusalLimit {
    /// Counts a refusal, and returns whether to log it.
    pub(super) fn admit(&mut self, caller: &AuditCaller) -> bool {
        let client = (caller.principal.clone(), caller.address);
        let is_full = TOTAL_MAX <= self.logged;
        if is_full && !self.clients.contains_key(&client) {
            self.omitted_of_others += 1;
            return false;
        }
        let counts = self.clients.entry(client).or_default();
        if is_full || OF_CLIENT_MAX <= counts.logged {
            counts.omitted += 1;
            return false;
        }
        counts.logged += 1;
        self.logged += 1;
        true
    }

    /// The numbers of refusals that were not admitted. `None` stands for the clients that came when the limit was reached.
    pub(super) fn omitted(&self) -> impl Iterator<Item = (Option<&Client>, u64)> {
        let clients = self.clients.iter().map(|(client, counts)| (Some(client), counts.omitted));
        clients.chain([(None, self.omitted_of_others)]).filter(|(_, count)| 0 < *count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::audit::client;

    #[test]
    fn refusals_are_limited_for_each_client_and_for_all_and_the_rest_is_counted() {
        let mut limit = RefusalLimit::default();
        let admitted = [1, 2, 3, 4, 5, 6].map(|host| {
            let caller = client("User:eve", [10, 0, 0, host].into(), None);
            (0..1000).filter(|_| limit.admit(&caller)).count()
        });
        assert_eq!(admitted, [50, 50, 50, 50, 0, 0]);
        let omitted: Vec<_> = limit.omitted().map(|(it, count)| (it.is_some(), count)).collect();
        assert_eq!(omitted, [(true, 950), (true, 950), (true, 950), (true, 950), (false, 2000)]);
    }
}
