//! What the operator of a standby cluster learns about its mirror.

use std::time::Duration;

use client::{
    health::{DescribeHealth, HealthScope, HealthStatus},
    mirrors::{CreateMirror, StartMirror},
};
use serde_json::{from_value, json};
use simulator::pause;

use super::{
    cluster::{Cluster, connect},
    simulate,
};
use crate::{
    common::{Client, http::Http, wait::until_ok},
    node::{Node, Roles, Site, host},
};

const ONE: Roles = Roles::combined(&[1]);

#[test]
fn a_mirror_that_has_stood_still_for_ten_minutes_is_named_with_its_cause() {
    simulate(|| {
        let mut source = Node::new(Site::West, 1, ONE, 1);
        source.start();
        let address = Site::West.address(1);
        until_ok(|| Client::try_connect(address)).create_topic("orders", 1);
        let listener = format!("sordini.console.listener={}:9480", host(1));
        let _standby = Cluster::start_with(ONE, 1, |_| vec![listener.clone()]);
        let connection = json!({"bootstrap.servers": address.to_string()});
        let create: CreateMirror =
            from_value(json!({"mirror": "m", "connection": connection})).unwrap();
        until_ok(|| connect(1).own_call(create.clone()));
        let start: StartMirror =
            from_value(json!({"mirror": "m", "topics": "orders", "takes_over": false})).unwrap();
        until_ok(|| connect(1).own_call(start.clone()));
        let page = |path: &str| Http::new((host(1), 9480).into()).get(path).text();
        let health = |scope| connect(1).own_call(DescribeHealth { scope }).unwrap();
        pause(Duration::from_secs(30));
        let (list, report) = (page("/topics/mirrors"), health(HealthScope::Everything));
        assert!(list.contains("m MIRRORING"), "{list}");
        assert_eq!(report.status, HealthStatus::Healthy, "{report:?}");

        source.kill();
        pause(Duration::from_secs(600));
        let report = health(HealthScope::Everything);
        let message = &report.findings[0].message;
        let stalled = "The mirror m is stalled: its recovery point has not advanced for 10 min";
        assert!(
            message.starts_with(stalled) && message.contains(&address.to_string()),
            "{report:?}"
        );
        assert_eq!(report.status, HealthStatus::Unhealthy);
        for (path, part) in [("/", stalled), ("/topics/mirrors", "m STALLED 10 min")] {
            let text = page(path);
            assert!(text.contains(part), "{text}");
        }
        // A source that is down must not hold up a rolling restart of the standby.
        assert_eq!(health(HealthScope::WithoutClients).status, HealthStatus::Healthy);
    });
}
