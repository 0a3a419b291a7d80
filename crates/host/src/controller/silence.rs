//! Fences brokers that their witnesses report as silent. [`controller::decisions::witnesses`] has the rules.

use std::sync::Arc;

use controller::decisions::witnesses::{WitnessEvidence, WitnessReport};
use network::{clock, task};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tracing::warn;

use super::{ActiveController, fencings::FencingCause};

#[derive(Debug, Default)]
pub(super) struct WitnessReports {
    evidence: Arc<Mutex<WitnessEvidence>>,
    arrived: Notify,
}

impl WitnessReports {
    /// Forgets the evidence, which counts only while the controller stays active.
    pub(super) fn forget(&self) {
        *self.evidence.lock() = WitnessEvidence::default();
    }
}

impl ActiveController {
    /// Takes the reports in a heartbeat of broker `id`. Returns whether this controller wants that broker's reports.
    pub(crate) fn take_reports(&self, id: i32, epoch: i64, reports: &[WitnessReport]) -> bool {
        let image = self.image();
        let is_registered = image.brokers.get(&id).is_some_and(|it| it.epoch == epoch);
        let is_wanted = is_registered && self.controller.is_active();
        let Some(own) = self.reports.as_ref().filter(|_| is_wanted) else {
            return false;
        };
        let suspects = own.evidence.lock().take(&image, id, reports, clock::steady_now());
        for suspect in suspects {
            let id = suspect.id;
            let responds = self.responds(suspect);
            let evidence = Arc::clone(&own.evidence);
            // The probe has a timeout.
            task::spawn(async move {
                if responds.await {
                    evidence.lock().note_heartbeat(id, clock::steady_now());
                }
            });
        }
        if !reports.is_empty() {
            own.arrived.notify_one();
        }
        true
    }

    /// Fences the brokers that the witnesses find silent. Runs while this controller is active.
    pub(super) async fn fence_reported(&self) {
        let Some(reports) = &self.reports else { return };
        loop {
            reports.arrived.notified().await;
            let image = self.image();
            let now = clock::steady_now();
            let verdicts = reports.evidence.lock().verdicts(&image, self.node_id, now);
            for verdict in verdicts {
                let broker = verdict.broker_id;
                let epoch = verdict.broker_epoch;
                let cause = FencingCause::Witnessed(verdict.witnesses.clone());
                match self.fence_for(cause, broker, epoch).await {
                    Ok(Ok(())) => warn!(
                        broker,
                        epoch,
                        "a broker has not responded to its witnesses {:?} for {} ms, nor to this controller; other brokers lead its \
                         partitions where they are in the ISR. Set broker.session.timeout.ms to tolerate longer pauses",
                        verdict.witnesses,
                        verdict.silent_ms
                    ),
                    // The verdict is repeated with each report.
                    Ok(Err(refusal)) => self.warn_throttled(format!(
                        "broker {broker} is silent, but is not fenced before its session expires: {}",
                        refusal.message.unwrap_or_default()
                    )),
                    Err(err) => {
                        warn!(broker, %err, "cannot fence a silent broker");
                        break;
                    }
                }
            }
        }
    }
}
