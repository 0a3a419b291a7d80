//! The check that a source hides none of the selected topics and groups from the mirror's user.
//!
//! It requests the exact names of a [`NameScope`], and a made-up name for each prefix. A rule that denies one name under an allowed prefix
//! escapes the check. It acts like an exclusion, except for the groups of a user that may describe the cluster, which are all listed.

use std::{collections::BTreeSet, ops::RangeInclusive};

use client::{metadata_request, mirrors::GROUPS_INCLUDE};
use kafka_protocol::messages::{DescribeClusterRequest, DescribeGroupsRequest, GroupId};
use protocol::error::ErrorCode;

use super::{
    name_scope::{GroupSelection, NameScope, probe_name},
    reader::{DESCRIBE_CLUSTER, METADATA, SourceReader},
};

const DESCRIBE_GROUPS: RangeInclusive<i16> = 0..=5;

/// The bit of DESCRIBE among the authorized operations of a response.
const DESCRIBE_BIT: i32 = 1 << 8;

/// A sentence has at most this many names.
const NAMES_SHOWN_MAX: usize = 10;

/// The outcome of the check.
#[derive(Debug, Default)]
pub(crate) struct SourcePermissions {
    /// Each sentence names a missing permission.
    pub(crate) missing: Vec<String>,
    /// The user may describe all groups with this prefix.
    pub(super) group_prefix: Option<String>,
}

pub(crate) async fn check(
    reader: &mut SourceReader,
    topics: &NameScope,
    groups: &GroupSelection,
) -> Result<SourcePermissions, String> {
    let denied = denied_topics(reader, topics).await?;
    let mut missing = Vec::from_iter(denial(
        "topic",
        topics,
        &denied,
        "Grant it, or start only the topics that the user may read.",
    ));
    let scope = &groups.scope;
    let mut denied = denied_groups(reader, scope).await?;
    let group_prefix = scope.prefixes.iter().find(|it| !denied.contains(&probe_name(it))).cloned();
    if denied.iter().any(|it| !scope.exact.contains(it)) && may_describe_cluster(reader).await {
        denied.retain(|it| scope.exact.contains(it));
    }
    let advice = format!("Grant it, or select only the permitted groups with {GROUPS_INCLUDE}.");
    missing.extend(denial("group", scope, &denied, &advice));
    Ok(SourcePermissions { missing, group_prefix })
}

/// Returns the sentence about a denial of DESCRIBE on these topics or groups. `kind` is `topic` or `group`.
pub(super) fn denied_names<'a>(kind: &str, names: impl IntoIterator<Item = &'a String>) -> String {
    format!("The source denies the mirror's user DESCRIBE on {}.", enumeration(kind, names))
}

/// Returns a phrase such as "the groups a, b".
pub(super) fn enumeration<'a>(kind: &str, names: impl IntoIterator<Item = &'a String>) -> String {
    let mut names = names.into_iter().map(String::as_str);
    let shown = Vec::from_iter(names.by_ref().take(NAMES_SHOWN_MAX));
    let plural = if shown.len() == 1 { "" } else { "s" };
    match names.count() {
        0 => format!("the {kind}{plural} {}", shown.join(", ")),
        count => format!("the {kind}s {} and {count} more", shown.join(", ")),
    }
}

/// Returns the sentences about the parts of `scope` whose requests were `denied`, if there are any.
fn denial(
    kind: &str,
    scope: &NameScope,
    denied: &BTreeSet<String>,
    advice: &str,
) -> Option<String> {
    let exact = Vec::from_iter(scope.exact.intersection(denied));
    let mut sentences = Vec::from_iter((!exact.is_empty()).then(|| denied_names(kind, exact)));
    let prefixes = scope.prefixes.iter().filter(|it| denied.contains(&probe_name(it)));
    sentences.extend(prefixes.take(NAMES_SHOWN_MAX).map(|prefix| {
        let resource = match prefix.as_str() {
            "" => format!("all {kind}s ('*')"),
            prefix => format!("the {kind}s with the prefix '{prefix}'"),
        };
        format!("The source denies the mirror's user DESCRIBE on {resource}, so it may hide some.")
    }));
    (!sentences.is_empty()).then(|| format!("{} {advice}", sentences.join(" ")))
}

fn requested_names(scope: &NameScope) -> Vec<String> {
    scope.exact.iter().cloned().chain(scope.prefixes.iter().map(|it| probe_name(it))).collect()
}

async fn denied_topics(
    reader: &mut SourceReader,
    scope: &NameScope,
) -> Result<BTreeSet<String>, String> {
    let names = requested_names(scope);
    let names = Vec::from_iter(names.iter().map(String::as_str));
    let request = (!names.is_empty()).then(|| metadata_request(Some(&names[..])));
    let requests = reader.to_any(Vec::from_iter(request));
    let mut denied = BTreeSet::new();
    let calling = reader.call(METADATA, requests, |_, _, response| {
        let code = ErrorCode::TopicAuthorizationFailed.code();
        let topics = response.topics.iter().filter(|it| it.error_code == code);
        denied.extend(topics.filter_map(|it| Some(it.name.as_ref()?.to_string())));
        Ok(())
    });
    calling.await?;
    Ok(denied)
}

/// Any broker will do, because a broker checks the permission before it finds that it is not the coordinator.
async fn denied_groups(
    reader: &mut SourceReader,
    scope: &NameScope,
) -> Result<BTreeSet<String>, String> {
    let ids = Vec::from_iter(requested_names(scope).into_iter().map(|it| GroupId(it.into())));
    let request = (!ids.is_empty()).then(|| DescribeGroupsRequest::default().with_groups(ids));
    let requests = reader.to_any(Vec::from_iter(request));
    let mut denied = BTreeSet::new();
    let calling = reader.call(DESCRIBE_GROUPS, requests, |_, _, response| {
        let code = ErrorCode::GroupAuthorizationFailed.code();
        let groups = response.groups.iter().filter(|it| it.error_code == code);
        denied.extend(groups.map(|it| it.group_id.to_string()));
        Ok(())
    });
    calling.await?;
    Ok(denied)
}

/// A source that does not tell counts as refusing.
async fn may_describe_cluster(reader: &mut SourceReader) -> bool {
    let request =
        DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
    let requests = reader.to_any(vec![request]);
    let mut operations = 0;
    let calling = reader.call(DESCRIBE_CLUSTER, requests, |_, _, response| {
        operations = response.cluster_authorized_operations;
        Ok(())
    });
    calling.await.is_ok() && operations & DESCRIBE_BIT != 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_denial_names_exact_names_and_prefixes_but_no_made_up_name() {
        let set = |names: &[&str]| BTreeSet::from_iter(names.iter().map(|it| (*it).to_owned()));
        let scope = NameScope { exact: set(&["a", "b"]), prefixes: set(&["c-", "d-"]) };
        assert_eq!(denial("topic", &scope, &set(&[]), "Grant it."), None);
        assert_eq!(
            denial("topic", &scope, &set(&["b", &probe_name("d-")]), "Grant it.").unwrap(),
            "The source denies the mirror's user DESCRIBE on the topic b. The source denies the mirror's user DESCRIBE on the topics \
             with the prefix 'd-', so it may hide some. Grant it."
        );
    }
}
