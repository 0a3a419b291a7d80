//! A tool looks for a group's coordinator again when the broker that it has asked is not the coordinator.

use std::{
    net::TcpListener,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use protocol::{api::ApiKey, topic_name};

use super::run;
use crate::{common::TestBroker, proxy, streams_groups};

#[test]
fn a_streams_group_is_described() {
    let cluster = Cluster::start(ApiKey::StreamsGroupDescribe);
    let mut topology = streams_groups::words();
    topology.subtopologies.truncate(1);
    topology.subtopologies[0].repartition_sink_topics.clear();
    assert_eq!(streams_groups::join(&mut cluster.coordinator.client(), topology).error_code, 0);
    cluster.check_after_refusal("streams-groups --describe --group words");
}

#[test]
fn the_offsets_of_a_share_group_are_described() {
    let cluster = Cluster::start(ApiKey::DescribeShareGroupOffsets);
    cluster.run("share-groups --reset-offsets --group words --topic lines --to-earliest --execute");
    cluster.check_after_refusal("share-groups --describe --group words");
}

/// Broker 1 coordinates the group `words`, and broker 2 the group `wordt`. A proxy makes broker 1 refuse a request about the first, by
/// turning it into one about the second.
struct Cluster {
    coordinator: TestBroker,
    _other: TestBroker,
    refuses_next: Arc<AtomicBool>,
}

impl Cluster {
    fn start(refused: ApiKey) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let advertised = format!("PLAINTEXT://{}", listener.local_addr().expect("it is bound"));
        let coordinator =
            TestBroker::start_with_controller(&[("advertised.listeners", &advertised)]);
        let refuses_next = Arc::new(AtomicBool::new(false));
        let refuses = Arc::clone(&refuses_next);
        proxy::start(listener, coordinator.address, move |request| {
            if proxy::has_key(request, refused) && refuses.swap(false, Relaxed) {
                proxy::replace(request, b"words", b"wordt");
            }
        });
        let other = coordinator.join(&[]);
        coordinator.client().create_topic_on(topic_name::OFFSETS, &[2, 1]);
        coordinator.client().create_topic_on("lines", &[1]);
        Self { coordinator, _other: other, refuses_next }
    }

    #[track_caller]
    fn check_after_refusal(&self, command: &str) {
        self.refuses_next.store(true, Relaxed);
        let printed = self.run(command);
        assert!(printed.contains("lines"), "{printed}");
        assert!(!self.refuses_next.load(Relaxed), "no request was refused");
    }

    #[track_caller]
    fn run(&self, command: &str) -> String {
        let line = format!("{command} -b {}", self.coordinator.address);
        let (out, err, code) = run(&Vec::from_iter(line.split(' ')), "");
        assert_eq!(code, 0, "{command}: {out}{err}");
        out
    }
}
