//! The overview's findings as plain text, for `sordini cluster health`.

use std::{cmp::Reverse, sync::Arc};

use client::health::{HealthFinding, HealthReport, HealthScope, HealthStatus};

use crate::{
    Console,
    context::PageCx,
    node::{BrokerNode, ConsoleUser},
    pages::overview::Overview,
    ui::{Finding, Level},
};

/// Examines the cluster in the name of `user`, as the overview does. The node need not serve a console.
pub async fn report(
    node: Arc<dyn BrokerNode>,
    user: ConsoleUser,
    scope: HealthScope,
) -> HealthReport {
    let cx = PageCx::without_page(Console::new(node), user);
    let overview = Overview::gather(&cx, scope).await;
    let counts = Some(overview.counts(&cx));
    let is_stopping = overview.survey.brokers.values().any(|it| it.is_stopping);
    let missing = overview.missing_permissions.join(", ");
    let mut findings = overview.all_findings();
    if !missing.is_empty() {
        let sentence =
            sentence! { "Not everything was checked. This needs DESCRIBE on " (missing) "." };
        findings.push(Finding { level: Level::Unknown, sentence });
    }
    findings.sort_by_key(|it| Reverse(it.level));
    let status = match findings.first().map(|it| it.level) {
        Some(Level::Critical | Level::Warning) => HealthStatus::Unhealthy,
        // The overview only remarks on a planned stop, but a script must not go on to stop the next broker.
        _ if is_stopping => HealthStatus::Unhealthy,
        Some(Level::Unknown) | None => HealthStatus::Unknown,
        Some(Level::Info | Level::Good) => HealthStatus::Healthy,
    };
    let findings = findings.into_iter().map(|it| HealthFinding {
        level: it.level.name().to_owned(),
        message: it.sentence.to_text().trim().to_owned(),
        effect: it.sentence.advice().map(|(effect, _)| effect.to_text()),
        action: it.sentence.advice().map(|(_, action)| action.to_text()),
    });
    HealthReport { status, findings: findings.collect(), counts }
}
