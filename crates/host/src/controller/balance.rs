//! Automatic elections of preferred leaders: see [`controller::decisions::preferred_leaders`].

use std::{future::Future, time::Duration};

use config::Config;
use controller::{
    decisions::{leaders::ElectionType, recovery::description},
    error::Error,
};
use tracing::warn;

use super::ActiveController;

/// The interval between two searches for leaderless partitions whose topic allows an unclean election (Apache Kafka's
/// `unclean.leader.election.interval.ms`).
const UNCLEAN_INTERVAL: Duration = Duration::from_secs(300);

/// The interval between two checks for leaderless partitions. A warning is logged when two checks in a row find any, and then at every
/// twelfth.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const CHECKS_PER_WARNING: u64 = 12;

impl ActiveController {
    /// Elects leaders that are due, for as long as it is polled.
    pub async fn balance(&self, config: &Config) {
        let decisions = self.decisions();
        let prefer = async {
            if config.auto_leader_rebalance_enable {
                let interval = config.leader_imbalance_check_interval;
                let elect = || async {
                    if decisions.is_active() {
                        self.until_new_brokers_accept().await;
                    }
                    self.elect_due_leaders(ElectionType::Preferred).await
                };
                repeatedly(interval, elect).await;
            }
        };
        tokio::join!(
            prefer,
            repeatedly(UNCLEAN_INTERVAL, || self.elect_due_leaders(ElectionType::Unclean)),
            self.warn_of_offline()
        );
    }

    /// Warns at intervals of the partitions that no election can help.
    async fn warn_of_offline(&self) {
        let mut count = 0;
        let mut checked_offset = -1;
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let offset = self.image().offset;
            if std::mem::replace(&mut checked_offset, offset) == offset && count == 0 {
                continue;
            }
            let Ok(Some(offline)) = self.decisions().with_reports(description::summary) else {
                count = 0;
                continue;
            };
            if count % CHECKS_PER_WARNING == 1 {
                warn!(
                    "{offline}. If these brokers or their disks will not come back, `sordini leader-election --dry-run` shows what the \
                     election of each replica would give up"
                );
            }
            count += 1;
        }
    }
}

/// Elects after each pause until no leader is due. `elect` returns whether there may be more.
async fn repeatedly<F>(pause: Duration, elect: impl Fn() -> F)
where
    F: Future<Output = Result<bool, Error>>,
{
    loop {
        tokio::time::sleep(pause).await;
        loop {
            match elect().await {
                Ok(true) => (),
                // Another controller is active, and elects.
                Ok(false) | Err(Error::NotController { .. }) => break,
                Err(err) => {
                    warn!(%err, "cannot elect the leaders that are due");
                    break;
                }
            }
        }
    }
}
