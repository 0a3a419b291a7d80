//! The settings that differ between brokers, although all should agree on them.
//!
//! A difference is only a remark. Every rolling change of a setting passes through one, and must not wait for a healthy cluster in vain.

use std::collections::{BTreeMap, BTreeSet};

use security::acl::Operation;

use crate::{
    context::PageCx,
    pages::{events::sentence::nodes, words::finding},
    reports::status::SharedSettingsQuery,
    ui::{self, Finding, Level},
};

/// Returns a finding for each key that differs, or nothing if the user may not see the brokers' settings.
pub(in crate::pages) async fn findings(cx: &PageCx) -> Vec<Finding> {
    if cx.image().brokers.len() < 2 || !cx.access().has_cluster(Operation::DESCRIBE_CONFIGS) {
        return Vec::new();
    }
    let brokers = cx.query_all(&SharedSettingsQuery).await.reports;
    let keys: BTreeSet<&String> = brokers.iter().flat_map(|(_, it)| it.keys()).collect();
    keys.into_iter().filter_map(|key| difference(key, &brokers)).collect()
}

fn difference(key: &str, brokers: &[(i32, BTreeMap<String, String>)]) -> Option<Finding> {
    let mut ids_by_value: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (id, settings) in brokers {
        ids_by_value.entry(settings.get(key).map_or("", String::as_str)).or_default().push(*id);
    }
    let rarest =
        ids_by_value.values().min_by_key(|ids| ids.len()).filter(|_| 1 < ids_by_value.len());
    let odd = rarest?.first()?.to_string();
    let sentence = sentence! {
        "The setting " [Code: (key)] " differs between nodes: it is "
        [for (at, (value, ids)) in ids_by_value.iter().enumerate() =>
            [if 0 < at => ", and "] [if value.is_empty() => { "empty" } else { [Code: (value)] }] " on " (nodes(ids))
        ]
        "."
        [Effect { "A client is treated by the value of the node that happens to be the leader, the coordinator or the controller." }
        Action {
            "Unless a rolling restart is changing it, give all nodes the same value. "
            [Command: "sordini configs --describe --all --broker " (odd)] " shows where the "
            [Link(ui::url("/node/settings", &[("id", &odd)])): "settings of node " (odd)] " come from."
        }]
    };
    Some(finding(Level::Info, sentence))
}
