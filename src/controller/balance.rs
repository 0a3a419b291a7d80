//! Elections that nobody asks for: see [`replication::controller::balance`].

use std::{future::Future, time::Duration};

use config::Config;
use replication::{controller::balance, error::Error};
use tracing::warn;

use super::ActiveController;

/// Between looks for partitions without a leader whose topic allows one that lacks records
/// (`unclean.leader.election.interval.ms` of Apache Kafka).
const UNCLEAN_INTERVAL: Duration = Duration::from_secs(300);

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

impl ActiveController {
    /// Elects leaders that are due, for as long as it is polled.
    pub(crate) async fn balance(&self, config: &Config) {
        let decisions = self.decisions();
        let prefer = async {
            if config.auto_leader_rebalance_enable {
                let interval = config.leader_imbalance_check_interval;
                repeatedly(interval, || decisions.prefer_leaders()).await;
            }
        };
        tokio::join!(
            prefer,
            repeatedly(UNCLEAN_INTERVAL, || decisions.find_leaders()),
            self.warn_of_offline()
        );
    }

    /// Says again and again which partitions no election can help.
    async fn warn_of_offline(&self) {
        loop {
            tokio::time::sleep(WARNING_INTERVAL).await;
            if self.decisions().active().borrow().is_some()
                && let Some(offline) = balance::offline(&self.image())
            {
                warn!(
                    "{offline}. If these brokers or their disks will not come back, `sordini leader-election --election-type unclean` \
                     elects a replica that may lack records"
                );
            }
        }
    }
}

/// Elects after each pause until no leader is due. `elect` answers whether there may be more.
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
