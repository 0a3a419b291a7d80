//! What other machines can reach of a node with few settings.

use std::{net::TcpStream, time::Duration};

use simulator::pause;

use super::{cluster::connect, simulate, until_logged};
use crate::{
    common::{Client, http::Http, wait::until},
    node::{Node, Roles, Site, address, controller_address, host},
};

const ONE: Roles = Roles::combined(&[1]);

#[test]
fn other_machines_read_the_metrics_only_if_they_could_read_the_topics() {
    simulate(|| {
        let jaas =
            r#"org.apache.kafka.common.security.plain.PlainLoginModule required user_a="a";"#;
        let with_accounts = [
            "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
            "sasl.enabled.mechanisms=PLAIN",
            &format!("listener.name.plaintext.plain.sasl.jaas.config={jaas}"),
        ];
        let with_acls =
            ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"];
        let opened = [with_acls[0], "sordini.metrics.listener=0.0.0.0:9404"];
        for (settings, status) in
            [(&[][..], 200), (&with_accounts, 403), (&with_acls, 403), (&opened, 200)]
        {
            let mut node = Node::new(Site::East, 1, ONE, 1);
            node.settings.extend(settings.iter().map(|it| (*it).to_owned()));
            node.start();
            connect(1);
            let http = Http::new((host(1), 9404).into());
            assert_eq!(http.get("/metrics").status, status, "{settings:?}");
            assert_eq!(http.get("/health/live").status, 200);
            node.kill();
        }
    });
}

#[test]
fn a_node_whose_only_bootstrap_server_is_down_waits_for_it() {
    simulate(|| {
        let [mut first, mut second] = [1, 2].map(|id| {
            let mut node = Node::new(Site::East, id, Roles::combined(&[1, 2]), 1);
            node.settings.retain(|it| !it.starts_with("controller.quorum.voters"));
            let server = controller_address(1);
            node.settings.push(format!("controller.quorum.bootstrap.servers={server}"));
            node
        });
        second.start();
        pause(Duration::from_secs(30));
        assert!(TcpStream::connect(address(2)).is_err());
        until_logged(&[2], "remove controller.quorum.bootstrap.servers");
        first.start();
        until(|| Client::try_connect(address(2)).is_ok());
    });
}
