//! The check that gives a copy the source's settings before the records that those govern.
//!
//! The rounds copy all settings about once a second. That is too late where the copy's present settings would destroy the records that have
//! just been fetched: the source may have had a short retention only for a moment, to empty the topic. Such records wait for one more
//! request to the source's leader. So does the first response for a partition, because the copy may have been out of date for any time.

use std::{collections::BTreeMap, time::Duration};

use host::Host;
use network::peer::Peer;
use protocol::{api::ApiKey, batch::BatchHeader};
use storage::config::LogSettings;
use uuid::Uuid;

use crate::{source::explain, topic_settings};

/// Records that the copy would keep for longer than this need no check, so a topic with a usual retention pays nothing.
const LIFETIME_MIN_MS: i64 = 300_000;

/// A `retention.bytes` below the smallest segment serves only to empty a topic.
const RETENTION_BYTES_MIN: i64 = 1 << 20;

/// Whether a log with these settings would soon delete the first of these batches.
pub(super) fn expire_soon(records: &[u8], settings: &LogSettings, now: i64) -> bool {
    let Ok(first) = BatchHeader::parse(records) else { return false };
    // Retention counts from the append for records without a timestamp.
    let written_at_ms = if first.max_timestamp < 0 { now } else { first.max_timestamp };
    let lifetime_ms = written_at_ms.saturating_add(settings.retention_ms).saturating_sub(now);
    let is_too_old = 0 <= settings.retention_ms && lifetime_ms < LIFETIME_MIN_MS;
    settings.delete && (is_too_old || (0..RETENTION_BYTES_MIN).contains(&settings.retention_bytes))
}

/// Reads the settings of these topics at `peer`, and returns when the copies have them. `topics` has the id of each copy, by name.
///
/// A refusal by the source or by the controller does not stop the records, because it could last for ever. The rounds report it, and the
/// copy's retention deletes nothing meanwhile that the source still has.
pub(super) async fn update_settings(
    host: &Host,
    peer: &mut Peer,
    topics: &BTreeMap<String, Uuid>,
    timeout: Duration,
) -> Result<(), String> {
    let requests = topic_settings::requests(&Vec::from_iter(topics.keys().cloned()));
    let version = peer.common_version(ApiKey::DescribeConfigs, topic_settings::VERSIONS);
    let version = version.map_err(|err| explain(&err.into()))?;
    // A copy that changes during the request may have got newer settings than the response has.
    let image_before = host.image();
    let responses = peer.call_each(version, &requests, timeout).await;
    for response in responses.map_err(|err| explain(&err.into()))? {
        for described in response.results {
            let topic_id = topics.get(described.resource_name.as_str());
            let Some(&topic_id) = topic_id.filter(|_| described.error_code == 0) else { continue };
            let theirs = topic_settings::translate(&described);
            let change = topic_settings::change(&host.config(), &image_before, topic_id, &theirs)
                .and_then(|_| {
                    topic_settings::change(&host.config(), &host.image(), topic_id, &theirs)
                });
            if let Some(change) = change
                && let Err(err) = host.link().change_mirror(change).await
            {
                return Err(format!(
                    "the controller has not given the copy the source's settings: {err}"
                ));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::comparison::tests::batch;

    #[test]
    fn only_records_that_retention_would_soon_delete_wait_for_the_settings() {
        const DAY_MS: i64 = 86_400_000;
        let batch = batch(0, "a");
        let check = |retention_ms, retention_bytes, age_ms: i64| {
            let settings = LogSettings { retention_ms, retention_bytes, ..LogSettings::default() };
            expire_soon(batch.bytes(), &settings, batch.header().max_timestamp + age_ms)
        };
        assert!(!check(DAY_MS, 1 << 30, 0) && !check(-1, -1, DAY_MS) && !check(i64::MAX, -1, 0));
        assert!(check(1000, -1, 0) && check(DAY_MS, -1, DAY_MS) && check(-1, 1, 0));
    }
}
