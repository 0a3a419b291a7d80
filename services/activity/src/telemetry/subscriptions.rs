//! The metrics that one client must push: the union of the subscriptions that match it (pure).

use config::client_metrics::{Client, DEFAULT_INTERVAL_MS, Subscription};
use twox_hash::XxHash3_64;

/// A client without a subscription repeats its request after this time. Apache Kafka's five minutes are too long in an incident.
const UNSUBSCRIBED_INTERVAL_MS: i32 = 30_000;

const ALL: &str = "*";

#[derive(Debug, PartialEq, Eq)]
pub struct ClientSubscription {
    /// The prefixes of the metrics to push, sorted. None begins with another, because librdkafka repeats a metric that two prefixes match.
    pub prefixes: Vec<String>,
    pub interval_ms: i32,
    /// The subscription's id, which is the same on all brokers. It is 0 without prefixes, because with any other id librdkafka logs that it
    /// has got an instance id.
    pub id: i32,
}

impl ClientSubscription {
    pub(super) fn of(subscriptions: &[Subscription], client: &Client<'_>) -> Self {
        let matching = subscriptions.iter().filter(|it| it.matches(client));
        let mut prefixes = Vec::new();
        let mut interval_ms = DEFAULT_INTERVAL_MS;
        for subscription in matching.filter(|_| !may_abort(client)) {
            prefixes.extend_from_slice(&subscription.metrics);
            interval_ms = interval_ms.min(subscription.interval_ms);
        }
        prefixes.sort_unstable();
        prefixes.dedup_by(|longer, kept| longer.starts_with(&**kept));
        if prefixes.iter().any(|it| it == ALL) {
            prefixes = vec![ALL.to_owned()];
        }
        if prefixes.is_empty() {
            return Self { prefixes, interval_ms: UNSUBSCRIBED_INTERVAL_MS, id: 0 };
        }
        let text = format!("{} {interval_ms} {}", client.instance_id, prefixes.join(","));
        let [a, b, c, d, ..] = XxHash3_64::oneshot(text.as_bytes()).to_be_bytes();
        Self { prefixes, interval_ms, id: i32::from_be_bytes([a, b, c, d]) }
    }
}

/// Returns whether the client is librdkafka 2.5.0, which aborts its process if no prefix matches one of its metrics. Some bindings append
/// librdkafka's version to their own, and Confluent's other bindings share its version.
fn may_abort(client: &Client<'_>) -> bool {
    let name = client.software_name;
    let version = client.software_version;
    let version = match version.rsplit_once("rdkafka-") {
        Some((_, version)) => version,
        None if name.contains("rdkafka") || name.starts_with("confluent-kafka") => version,
        None => return false,
    };
    version.trim_start_matches('v').split('-').next() == Some("2.5.0")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each subscription is its `metrics`, its `interval.ms` and its `match`.
    fn subscribed(subscriptions: &[[&str; 3]], client: &Client<'_>) -> ClientSubscription {
        let parse = |values: &[&str; 3]| {
            let keys = ["metrics", "interval.ms", "match"].map(str::to_owned);
            let configs = keys.into_iter().zip(values.map(str::to_owned));
            Subscription::parse(&configs.collect()).unwrap()
        };
        ClientSubscription::of(&Vec::from_iter(subscriptions.iter().map(parse)), client)
    }

    #[test]
    fn matching_subscriptions_are_merged_in_any_order() {
        let client = Client::default();
        let a = ["x.y,z", "9000", ""];
        let b = ["z,x.,x.y.z", "5000", ""];
        let merged = subscribed(&[a, b, ["w", "100", "client_id=other"]], &client);
        assert_eq!(merged.prefixes, ["x.", "z"]);
        assert_eq!(merged.interval_ms, 5000);
        assert_eq!(merged, subscribed(&[b, a], &client));

        let all = subscribed(&[a, ["*", "900000", ""]], &client);
        assert_eq!(all.prefixes, [ALL]);
        assert_ne!(all.id, subscribed(&[a], &client).id);
    }

    #[test]
    fn only_a_client_without_a_subscription_has_the_id_0() {
        let client = Client::default();
        assert_eq!(subscribed(&[], &client).id, 0);
        assert_ne!(subscribed(&[["*", "100", ""]], &client).id, 0);
    }

    #[test]
    fn librdkafka_2_5_0_gets_no_subscription() {
        for (software_name, software_version, is_subscribed) in [
            ("librdkafka", "2.5.0", false),
            ("confluent-kafka-python", "2.5.0-rdkafka-2.5.0", false),
            ("node-rdkafka", "3.1.0-librdkafka-2.5.0", false),
            ("confluent-kafka-go", "v2.5.0", false),
            ("confluent-kafka-python", "2.5.0-rdkafka-2.8.0", true),
            ("librdkafka", "2.5.3", true),
            ("another", "2.5.0", true),
        ] {
            let client = Client { software_name, software_version, ..Client::default() };
            let ClientSubscription { prefixes, interval_ms, .. } =
                subscribed(&[["*", "100", ""]], &client);
            let expected = if is_subscribed { (1, 100) } else { (0, 30_000) };
            assert_eq!((prefixes.len(), interval_ms), expected, "{software_version}");
        }
    }
}
