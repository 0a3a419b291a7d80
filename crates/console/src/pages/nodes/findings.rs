//! The verdicts on nodes and on the controller quorum (pure). They follow the alerts of `docs/alerts.md`.

use super::{
    disk::Disk,
    scrub,
    survey::{NodeSurvey, QuorumView, SurveyedBroker},
};
use crate::{
    pages::{
        events::sentence::nodes,
        topics::health::PartitionHealth,
        words::{counted, finding, list, node, with_names},
    },
    reports::{
        history::{REFUSED_CONNECTIONS, STEP_MS},
        status::NodeStatus,
    },
    ui::{self, Finding, Level, Sentence, fmt, link},
};

const CERTIFICATE_NOTICE_MS: i64 = 7 * 86_400_000;
const REGISTRY_AGE_MAX_MS: i64 = 60_000;

/// A failure is shown for this long, even if its node runs again.
const FAILURE_SHOWN_MS: i64 = 3_600_000;

/// The number of samples in five minutes.
const RECENT_VALUES: usize = 30;

/// Returns the findings of the quorum, of all nodes and of all partitions. Causes come before their effects.
pub(crate) fn of_cluster(survey: &NodeSurvey) -> Vec<Finding> {
    let mut findings = Vec::from_iter(of_quorum(&survey.quorum));
    findings.extend(survey.node_ids().into_iter().flat_map(|id| of_node(survey, id)));
    findings.extend(survey.health.findings());
    findings
}

pub(super) fn of_node(survey: &NodeSurvey, id: i32) -> Vec<Finding> {
    let broker = survey.brokers.get(&id);
    let absence = broker.and_then(|broker| absence(survey, id, broker));
    let mut findings = Vec::from_iter(absence.or_else(|| of_voter(survey, id)));
    if let Some(broker) = broker {
        findings.extend(stop_reason(id, broker, survey.now));
        findings.extend(broker.address_warnings.iter().map(|why| wrong_address(id, why)));
        findings.extend(broker.hung_directories.iter().map(|path| hang(id, path)));
        findings.extend(broker.scrubs.iter().filter_map(|it| scrub::finding_of(id, it)));
        findings.extend(Disk::all(id, broker).filter_map(|disk| disk.finding()));
        if let Some(status) = &broker.status {
            if broker.lacks_directories && !broker.is_kafka() {
                let sentence = sentence! { (node(id)) " has not reported whether a directory is full or hangs." };
                findings.push(finding(Level::Unknown, sentence));
            }
            findings.extend(refused_connections(id, broker));
            findings.extend(of_replicas(id, status));
            findings.extend(of_services(id, status, survey.now));
        }
    }
    findings
}

/// Says what the console can show of the brokers `ids`, which run Apache Kafka. Returns `None` if there are none.
pub(crate) fn of_kafka(ids: &[i32]) -> Option<Finding> {
    let sentence = sentence! {
        "Apache Kafka runs on " (nodes(ids)) ". The console reads records, consumer groups and disks there. "
        "The charts, the events and the clients are only those of sordini's brokers."
    };
    (!ids.is_empty()).then(|| finding(Level::Info, sentence))
}

pub(super) fn of_quorum(quorum: &QuorumView) -> Option<Finding> {
    let cause = match quorum {
        QuorumView::Forbidden => return None,
        QuorumView::Silent(voters) => sentence! {
            "No active controller responds."
            [if !voters.is_empty() => " It needs a majority of the voters " (list(voters.iter().map(Sentence::from))) "."]
        },
        QuorumView::Led { voters, .. } => {
            let responding = voters.iter().filter(|it| !it.is_silent).count();
            if voters.len() < 2 * responding {
                return None;
            }
            sentence! { "The controller quorum has no majority: the active controller hears from " (responding) " of " (voters.len()) " voters." }
        }
    };
    let sentence = sentence! {
        (cause) " Until that changes, the partitions' state that is shown may be old."
        [Effect {
            "Reads and writes fail in every partition whose leader is down, because no other broker can take over. Writes fail too where "
            "another replica is down, and groups may be unable to join or to commit. No topic, setting or ACL can be changed."
        } Action {
            "Start the controllers that are down, and read the log of one that does not stay up. "
            [Command: "sordini metadata-quorum describe --status"] " succeeds as soon as a majority is back."
        }]
    };
    Some(finding(Level::Critical, sentence))
}

fn absence(survey: &NodeSurvey, id: i32, broker: &SurveyedBroker) -> Option<Finding> {
    let share = survey.health.by_node.get(&id);
    if broker.is_fenced {
        let troubled = || share.into_iter().flat_map(|it| it.troubled.iter().rev());
        let level = troubled().map(|(state, _)| state.level()).max();
        let sentence = sentence! {
            (node(id))
            (if broker.silence.is_none() { " is fenced" } else { " is away" })
            [if let Some(since) = survey.fenced_at(id) => " since " (fmt::time(since))]
            [for (state, count) in troubled() => "; " (state.clause(*count))]
            "."
            [Effect { (troubled().next().map_or(PartitionHealth::Healthy, |(state, _)| *state).effect()) } Action {
                [if broker.silence.is_none() => { "The node runs, so read its log for what it waits for." } else { (restart(id)) }]
                " If it is lost for good, " [Command: "sordini cluster decommission --id " (id)] " copies its replicas to other brokers."
            }]
        };
        return Some(finding(level.unwrap_or(Level::Warning), sentence));
    }
    if let Some(why) = &broker.silence {
        let leaders = share.map_or(0, |it| it.leaders);
        let reason = why.split_once(": ").map_or(&**why, |(_, reason)| reason);
        let sentence = sentence! {
            (node(id)) " does not respond (" (reason.trim_end_matches('.')) "). It is not fenced yet, and leads "
            (counted(leaders, "partition", "partitions")) "."
            [Effect {
                [if 0 < leaders => "If the node is down, reads and writes fail in the partitions that it leads. "]
                "Writes with " [Code: "acks=all"] " wait for its replicas, and may time out. That lasts until a controller fences it."
            } Action { (restart(id)) }]
        };
        let level = if 0 < leaders { Level::Critical } else { Level::Warning };
        return Some(finding(level, sentence));
    }
    let stopping = sentence! { (node(id)) " is shutting down, and hands over its partitions." };
    broker.is_stopping.then(|| finding(Level::Info, stopping))
}

fn restart(id: i32) -> Sentence {
    sentence! { "Check the machine of node " (link::node(id)) " and its network, read the end of the node's log, and start it if it has stopped." }
}

fn wrong_address(id: i32, why: &str) -> Finding {
    let sentence = sentence! {
        (node(id)) " warns that " (why) "."
        [Effect { "Clients may get the cluster's metadata, and then fail to reach this node." }
        Action { "Compare " [Command: "sordini cluster list-endpoints"] " with the addresses that clients can reach, and correct " [Code: "advertised.listeners"] "." }]
    };
    finding(Level::Warning, sentence)
}

/// Says why a node has stopped, as far as it has told the others.
fn stop_reason(id: i32, broker: &SurveyedBroker, now: i64) -> Option<Finding> {
    let state = broker.last_state.as_ref()?;
    let is_back = broker.silence.is_none() && !broker.is_fenced;
    if let Some(why) = &state.failure {
        let sentence = sentence! {
            (node(id)) " stopped at " (fmt::time(state.at_ms)) " because " (why.trim_end_matches('.')) "." [if is_back => " It runs again."]
            [if !is_back => (while_stopped())]
        };
        let level = if is_back { Level::Info } else { Level::Critical };
        return (!is_back || now - state.at_ms < FAILURE_SHOWN_MS)
            .then(|| finding(level, sentence));
    }
    let failed = state.directories.iter().filter(|it| it.space.is_none());
    let troubles = (failed.map(|it| (&it.path, " had failed")))
        .chain(state.full_directories.iter().map(|it| (it, " was full")))
        .chain(state.hung_directories.iter().map(|it| (it, " hung")));
    let troubles: Vec<_> = troubles
        .map(|(path, trouble)| sentence! { "the directory " [Code: (path)] (trouble) })
        .collect();
    let sentence = sentence! { (node(id)) " last reported at " (fmt::time(state.at_ms)) ", when " (list(troubles.clone())) "." (while_stopped()) };
    (broker.silence.is_some() && !troubles.is_empty()).then(|| finding(Level::Warning, sentence))
}

fn while_stopped() -> Sentence {
    sentence! {
        [Effect { "The node serves no client, and its partitions have one replica less." }
        Action { "Remove this cause first, because the node would meet it again. Then start the node, and wait with " [Command: "sordini cluster health --wait"] "." }]
    }
}

fn hang(id: i32, path: &str) -> Finding {
    let sentence = sentence! {
        (node(id)) " has a directory that hangs: " [Code: (path)] "."
        [Effect { "Healthy replicas take over its partitions. Reads and writes fail in those that have no other replica." }
        Action { "Check the file system and its device, for example with " [Command: "dmesg"] ". The node uses the directory again when it responds." }]
    };
    finding(Level::Critical, sentence)
}

fn of_voter(survey: &NodeSurvey, id: i32) -> Option<Finding> {
    let voter = survey.voter(id)?;
    let sentence = match (voter.is_silent, voter.lag) {
        (true, _) => sentence! {
            (node(id)) ", a controller, is away"
            [if let Some(since) = voter.heard_at => " since " (fmt::time(since))]
            ": it does not respond to the active controller."
        },
        (false, Some(lag)) if voter.is_behind => sentence! {
            (node(id)) ", a controller, is behind the metadata log by " (fmt::count(lag))
            (if lag == 1 { " record." } else { " records." })
        },
        (false, _) => return None,
    };
    let sentence = sentence! {
        (sentence)
        [Effect { "Clients notice nothing while a majority of the controllers works." }
        Action { (restart(id)) " " [Command: "sordini metadata-quorum describe --replication"] " shows when it has caught up." }]
    };
    Some(finding(Level::Warning, sentence))
}

fn refused_connections(id: i32, broker: &SurveyedBroker) -> Option<Finding> {
    let rates = broker.lines.get(REFUSED_CONNECTIONS)?.values.iter().rev();
    let rates: f32 = rates.take(RECENT_VALUES).flatten().sum();
    let refused = (rates * STEP_MS as f32 / 1000.0).max(1.0);
    let sentence = sentence! {
        (node(id)) " has refused connections in the last 5 minutes, about " (format!("{refused:.0}"))
        ". It has reached max.connections, max.connections.per.ip or its limit of open files."
        [Effect { "New connections to the node fail, and clients retry them." }
        Action { "Find the application with the most connections among the " [Link("/clients"): "clients"] ". The node's log names the limit, if you must raise it." }]
    };
    (0.0 < rates).then(|| finding(Level::Warning, sentence))
}

fn of_replicas(id: i32, status: &NodeStatus) -> Vec<Finding> {
    let mut findings = Vec::new();
    if 0 < status.offline_replicas {
        let replicas = counted(status.offline_replicas, "replica", "replicas");
        let sentence = sentence! { (node(id)) " cannot use " (replicas) "."
            [Effect { "Reads and writes fail in those of their partitions that have no other replica in sync." }
            Action { "The node's log says why. " [Command: "sordini topics --describe --under-replicated-partitions"] " names the partitions." }]
        };
        findings.push(finding(Level::Critical, sentence));
    }
    let held_up = sentence! {
        [Effect { "Consumers with " [Code: "read_committed"] " get no later record of these partitions." }
        Action { "Find the " [Link("/transactions"): "transaction"] " with " [Command: "sordini transactions find-hanging --broker-id " (id)] ", and abort it." }]
    };
    let logged = sentence! {
        [Effect { "These replicas leave the ISR. Writes with " [Code: "acks=all"] " fail if too few others remain." }
        Action { "The node's log says why. " [Command: "sordini topics --describe --under-replicated-partitions"] " shows whether they return." }]
    };
    let grows = sentence! {
        [Effect { "Such a log grows, and consumers that read it from the beginning take ever longer." }
        Action { "The node's log says why. " [Command: "sordini scrub --topic TOPIC"] " finds and repairs a damaged segment." }]
    };
    let stay = sentence! {
        [Effect { "Clients notice nothing yet. The segments stay on the node's disk, which refuses producers when it is full." }
        Action { "Check the bucket, the copy quota and the open " [Link("/transactions"): "transactions"] ". The node's log has the bucket's errors." }]
    };
    for (affected, problem, advice) in [
        (&status.failed_fetchers, "has stopped following the leader of", logged),
        (&status.uncleanable, "cannot compact", grows),
        (&status.late_transactions, "has a transaction beyond its timeout in", held_up),
        (&status.late_copies, "is late with the copies to remote storage of", stay),
    ] {
        if 0 < affected.count {
            let partitions = counted(affected.count, "partition", "partitions");
            let sentence = sentence! { (node(id)) " " (problem) " " (partitions) (with_names(affected)) (advice) };
            findings.push(finding(Level::Warning, sentence));
        }
    }
    findings
}

fn of_services(id: i32, status: &NodeStatus, now: i64) -> Vec<Finding> {
    let mut findings = Vec::new();
    if status.is_cut_off {
        let sentence = sentence! {
            (node(id)) " gets no response to its heartbeats from a controller."
            [Effect { "The node may give clients old metadata, and writes to the partitions that it leads may fail." }
            Action { "Check the controllers with " [Command: "sordini metadata-quorum describe --status"] ", and the node's network path to them." }]
        };
        findings.push(finding(Level::Warning, sentence));
    }
    for (listener, end) in &status.certificates {
        let (level, verb) = match end.saturating_sub(now) {
            ..=0 => (Level::Critical, " has expired"),
            1..CERTIFICATE_NOTICE_MS => (Level::Warning, " expires"),
            _ => continue,
        };
        let sentence = sentence! {
            (node(id)) " has a certificate that" (verb) " at " (fmt::time(*end)) ", on the listener " (listener) "."
            [Effect { "From then on, new connections to this listener fail in the TLS handshake." }
            Action { "Renew the certificate in the file that " [Code: "ssl.keystore.location"] " names. The node reloads it without a restart." }]
        };
        findings.push(finding(level, sentence));
    }
    let age = status.registry_age_ms.filter(|age| REGISTRY_AGE_MAX_MS < *age);
    if age.is_some() || status.is_registry_unread {
        let sentence = sentence! {
            (node(id)) " has not read the topic of the " [Link(ui::url("/schemas", &[])): "schema registry"] " to its end "
            (match age { Some(age) => sentence! { "for " (fmt::duration(age)) }, None => sentence! { "yet" } })
            ". It serves only the schemas that it knows."
            [Effect { "Clients cannot register schemas at this node, and cannot decode records that have a newer one." }
            Action { "See with " [Command: "sordini topics --describe --unavailable-partitions"] " whether the topic has a leader, and read the node's log." }]
        };
        findings.push(finding(Level::Warning, sentence));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        pages::{nodes::survey::Voter, words::texts},
        reports::history::MetricLine,
    };

    /// The findings of the brokers 1 and 2 and the voters 1 to 3, after a change to a healthy cluster.
    fn findings(
        change: impl FnOnce(&mut NodeSurvey, &mut SurveyedBroker, &mut [Voter]),
    ) -> Vec<String> {
        let mut survey = NodeSurvey::default();
        let mut second = SurveyedBroker::default();
        let mut voters = [1, 2, 3].map(|id| Voter { id, ..Voter::default() });
        survey.brokers.insert(1, SurveyedBroker::default());
        change(&mut survey, &mut second, &mut voters);
        survey.brokers.insert(2, second);
        survey.quorum =
            QuorumView::Led { leader: 1, epoch: 1, high_watermark: 9, voters: voters.into() };
        texts(&of_cluster(&survey))
    }

    #[test]
    fn a_node_that_is_away_has_one_finding_with_its_effect() {
        assert_eq!(findings(|_, _, _| ()), [""; 0]);
        let fenced = findings(|survey, broker, voters| {
            broker.is_fenced = true;
            broker.silence = Some(String::new());
            voters[1].is_silent = true;
            let status = NodeStatus { fenced_at: [(2, 1000)].into(), ..NodeStatus::default() };
            survey.brokers.entry(1).or_default().status = Some(status);
            let share = survey.health.by_node.entry(2).or_default();
            share.troubled.insert(PartitionHealth::UnderMinIsr, 14);
        });
        let sentence =
            "Critical: Node 2 is away since 1970-01-01 00:00:01; 14 partitions refuse acks=all.";
        assert_eq!(fenced, [sentence]);

        let silent = findings(|survey, broker, _| {
            broker.silence = Some("Node 2 does not respond: it was silent for 2s".to_owned());
            survey.health.by_node.entry(2).or_default().leaders = 1;
        });
        let sentence = "Critical: Node 2 does not respond (it was silent for 2s). It is not fenced yet, and leads 1 partition.";
        assert_eq!(silent, [sentence]);
    }

    #[test]
    fn voters_are_away_or_behind_and_two_of_three_cost_the_majority() {
        let behind =
            findings(|_, _, voters| (voters[2].is_behind, voters[2].lag) = (true, Some(7)));
        assert_eq!(
            behind,
            ["Warning: Node 3, a controller, is behind the metadata log by 7 records."]
        );
        let one = findings(|_, _, voters| voters[2].is_silent = true);
        assert_eq!(
            one,
            [
                "Warning: Node 3, a controller, is away: it does not respond to the active controller."
            ]
        );
        let two =
            findings(|_, _, voters| (voters[1].is_silent, voters[2].is_silent) = (true, true));
        assert!(two[0].starts_with("Critical: The controller quorum has no majority"), "{two:?}");
    }

    #[test]
    fn a_brokers_alerts_begin_at_their_thresholds() {
        let alerts = |certificate_end, registry_age, refused_ago: usize| {
            findings(|_, broker, _| {
                broker.status = Some(NodeStatus {
                    certificates: vec![("SSL".to_owned(), certificate_end)],
                    registry_age_ms: Some(registry_age),
                    ..NodeStatus::default()
                });
                let values = [vec![Some(0.5)], vec![Some(0.0); refused_ago]].concat();
                broker
                    .lines
                    .insert(REFUSED_CONNECTIONS.to_owned(), MetricLine { end_ms: 0, values });
            })
        };
        assert_eq!(alerts(CERTIFICATE_NOTICE_MS, REGISTRY_AGE_MAX_MS, 30), [""; 0]);
        let found = alerts(0, 120_000, 29);
        let parts =
            ["last 5 minutes, about 5.", "certificate that has expired", "to its end for 2 min"];
        assert_eq!(found.len(), parts.len());
        for (sentence, part) in found.iter().zip(parts) {
            assert!(sentence.contains(part), "{sentence}");
        }
    }
}
