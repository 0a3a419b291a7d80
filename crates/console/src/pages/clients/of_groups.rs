//! The refusals of clients that name a group, as verdicts on that group.

use std::collections::BTreeMap;

use network::clock;

use super::{FINDINGS_MAX, finding, refusals};
use crate::{
    context::PageCx,
    pages::verdicts::Verdict,
    reports::refusals::{RefusalsQuery, RefusedResource},
    ui::Level,
};

/// The verdicts on refused clients, by the id of the group that the refusals name.
pub(in crate::pages) struct GroupRefusals(BTreeMap<String, Vec<Verdict>>);

impl GroupRefusals {
    pub(in crate::pages) const LABEL: &str = "refused";

    /// Gathers the data of one group, or of all. The result is empty for a user without DESCRIBE on the cluster.
    pub(in crate::pages) async fn gather(cx: &PageCx, group: Option<&str>) -> Self {
        let query = RefusalsQuery { group: group.map(str::to_owned) };
        let mut clients: BTreeMap<_, Vec<refusals::BrokerRefusals>> = BTreeMap::new();
        for (node, report) in cx.query_all(&query).await.reports {
            for series in report.refusals {
                let client = &series.item.client;
                if let RefusedResource::Group(id) = &series.item.resource {
                    let key = (id.clone(), client.id.clone(), client.principal.clone());
                    clients.entry(key).or_default().push((node, series));
                }
            }
        }
        let mut groups: BTreeMap<_, Vec<Verdict>> = BTreeMap::new();
        for ((id, ..), seen) in clients {
            let causes = refusals::causes(&seen, &[], clock::now());
            let troubles = causes.iter().filter(|it| Level::Warning <= it.level);
            let verdicts = groups.entry(id).or_default();
            verdicts.extend(troubles.map(|it| Verdict::new(Self::LABEL, finding(cx, it))));
            verdicts.truncate(FINDINGS_MAX);
        }
        Self(groups)
    }

    /// Adds the group's refusals to its verdicts. They take the place of a green verdict.
    pub(in crate::pages) fn add(&self, group: &str, verdicts: &mut Vec<Verdict>) {
        if let Some(refused) = self.0.get(group).filter(|it| !it.is_empty()) {
            verdicts.retain(|it| it.finding.level != Level::Good);
            verdicts.extend_from_slice(refused);
        }
    }
}
