//! The balancer on running nodes, through its commands.

use std::{
    fs,
    net::SocketAddr,
    sync::mpsc::{self, Sender, TryRecvError},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use kafka_protocol::messages::{
    DescribeClusterRequest, FindCoordinatorRequest, ListPartitionReassignmentsRequest,
    MetadataRequest, metadata_response::MetadataResponsePartition,
};

use crate::{
    common::{
        Client, batch,
        http::Http,
        nodes::{BROKER, METADATA, Nodes, SECOND, brokers, have_voters_caught_up},
        roaming::{Bootstrap, Producer, Reader, are_in_sync},
        wait::{until, until_equal},
    },
    console::until_shown,
    metrics::prometheus::get,
    tools::run,
};

/// The machine's disk may be fuller than the default allows.
const ANY_DISK: &str = "sordini.balancer.disk.max.percent=100";

const RECORD_BYTES: usize = 256 << 10;

/// Three voters and the broker [`BROKER`], and a producer that writes to `load-0` all the time.
struct Cluster {
    nodes: Nodes,
    load: (Sender<()>, JoinHandle<i32>),
    /// The addresses of each node's metrics and console.
    http: Vec<[SocketAddr; 2]>,
}

impl Cluster {
    /// `setting` gives one of each node's own. Only the voters have replicas of `load`.
    fn start(setting: impl Fn(i32) -> String) -> Self {
        let (mut nodes, mut http) = (Nodes::new(), Vec::new());
        for id in 1..=BROKER {
            let [metrics, console] = [id; 2].map(|id| nodes.free_address(id));
            let own = [
                setting(id),
                format!("sordini.metrics.listener={metrics}"),
                format!("sordini.console.listener={console}"),
            ];
            nodes.start_but(
                id,
                &[&own[0], &own[1], &own[2], ANY_DISK, "broker.heartbeat.interval.ms=200"],
            );
            http.push([metrics, console]);
        }
        nodes.until("four brokers serve", 1, |it| brokers(it) == [1, 2, 3, 4]);
        nodes.until("all voters have caught up", 1, have_voters_caught_up);
        nodes.client(1).create_topic_replicated(
            "load",
            &[1, 2, 3],
            &[("min.insync.replicas", "2")],
        );
        let load = start_load(&nodes);
        Self { nodes, load, http }
    }

    fn plain() -> Self {
        Self::start(|_| "sordini.balancer.mode=off".to_owned())
    }

    /// Checks that each acknowledged record is there once, and that no change of a leader was worth a warning.
    fn finish(self) {
        drop(self.load.0);
        let written: Vec<String> =
            (0..self.load.1.join().expect("no write fails")).map(|it| it.to_string()).collect();
        let mut reader = Reader::new(&bootstrap(&self.nodes), "load");
        reader.read_all(written.len());
        assert_eq!(reader.read, written);
        for log in (1..=3).map(|id| self.nodes.log(id)) {
            let is_warning = |it: &&str| it.contains("WARN") && it.contains("newer epoch");
            assert_eq!(log.lines().find(is_warning), None);
        }
    }
}

#[test]
fn a_new_broker_gets_its_share_as_planned_and_the_console_shows_it() {
    let cluster = Cluster::plain();
    let (nodes, console) =
        (&cluster.nodes, Http::new(cluster.http[0][1]).with("Sec-Fetch-Site", "same-origin"));
    ok(
        nodes,
        1,
        &format!(
            "topics --create --topic t --replica-assignment {}",
            ["1:2", "2:3", "3:1"].repeat(5).join(",")
        ),
    );
    let plan = ok(nodes, 2, "balance --plan");
    assert!(plan.contains(" replicas ") && plan.contains("0 -> 4"), "{plan}");
    let json = ok(nodes, 2, "balance --plan --json");
    assert!(json.starts_with(r#"{"version":1,"partitions":[{"topic":"#), "{json}");
    until_shown(&console, "/nodes/balance", "No move is in progress or planned.");
    let preview = console.submit("/change/balance", "").text();
    assert!(preview.contains("The balancer makes") && preview.contains("0 → "), "{preview}");
    assert_eq!(held(nodes, 1, BROKER), 0);

    let ended = ok(nodes, BROKER, "balance --execute --wait");
    assert!(ended.contains("The balancing has ended."), "{ended}");
    until(|| {
        (1..=BROKER).all(|id| (8..=9).contains(&held(nodes, 1, id)) && led(nodes, 1, id) == 4)
    });
    assert!(ok(nodes, 3, "balance --plan").starts_with("A balancing would move nothing."));
    cluster.finish();
}

#[test]
fn moves_are_throttled_reassignments_which_outlive_their_controller_and_leave_no_setting() {
    const RATE: usize = 1 << 20;
    let mut cluster = Cluster::start(|_| format!("sordini.balancer.throttled.rate={RATE}"));
    let nodes = &mut cluster.nodes;
    // The leader stays, and another voter takes the replica of the broker that leaves.
    let active = nodes.active();
    let (leader, target) = (1 + active % 3, 1 + (active + 1) % 3);
    nodes.client(leader).create_topic_replicated("t", &[leader, active, BROKER], &[]);
    fill(nodes, leader, "t", 6 * RATE);
    let configs = ok(nodes, leader, "configs --describe --entity-type topics");

    let started = Instant::now();
    assert!(
        ok(nodes, leader, "cluster decommission --id 4")
            .contains("Repeat this command with --wait")
    );
    nodes.until("Kafka's request lists the move", leader, |it| {
        let listed = it
            .call(
                0,
                &ListPartitionReassignmentsRequest::default()
                    .with_topics(None)
                    .with_timeout_ms(9000),
            )
            .topics;
        listed.iter().any(|it| it.partitions[0].adding_replicas == [target])
    });
    let refused = tool(nodes, leader, "topics --create --topic wide --replication-factor 4")
        .expect_err("a broker is leaving");
    assert!(refused.contains("The brokers [4] are decommissioned"), "{refused}");
    let refused = tool(nodes, leader, "topics --create --topic there --replica-assignment 4")
        .expect_err("it is leaving");
    assert!(refused.contains("broker 4, but it is decommissioned"), "{refused}");
    nodes.kill(active);
    let emptied = ok(nodes, leader, "cluster decommission --id 4 --wait");
    assert!(emptied.ends_with("Stop it now. The controller then unregisters it.\n"), "{emptied}");
    assert!(Duration::from_secs(4) < started.elapsed(), "{:?}", started.elapsed());
    assert_eq!(nodes.log_of(target, "t-0"), nodes.log_of(leader, "t-0"));
    assert_eq!(ok(nodes, leader, "configs --describe --entity-type topics"), configs);

    nodes.stop(BROKER);
    nodes.until("it is unregistered", leader, |it| !registered(it).contains(&BROKER));
    ok(nodes, leader, "cluster decommission --id 4 --wait");
    // A supervisor starts it again.
    nodes.start_but(BROKER, &[ANY_DISK]);
    until(|| ok(nodes, leader, "balance --describe").contains("active,decommissioned"));
    cluster.finish();
}

#[test]
fn a_dead_broker_is_decommissioned_and_a_static_voter_stays_a_controller() {
    let mut cluster = Cluster::plain();
    let nodes = &mut cluster.nodes;
    let emptied = ok(nodes, 2, "cluster decommission --id 1 --wait");
    assert!(emptied.ends_with("stays a controller. Keep it running.\n"), "{emptied}");
    until_equal(|| held(nodes, 2, 1), 0);

    nodes.client(2).create_topic_replicated("single", &[BROKER], &[]);
    nodes.kill(BROKER);
    nodes.until("it is fenced", 2, |it| brokers(it) == [1, 2, 3]);
    let refused = tool(nodes, 2, "cluster decommission --id 4").expect_err("it is needed");
    assert!(
        refused.contains("(load-0, single-0)")
            || refused.contains("(load-0)") && refused.contains("(single-0)"),
        "{refused}"
    );
    ok(nodes, 2, "cluster decommission --id 1 --cancel");
    ok(nodes, 2, "topics --delete --topic single");
    let emptied = ok(nodes, 2, "cluster decommission --id 4 --wait");
    assert!(emptied.ends_with("the controller unregisters it.\n"), "{emptied}");
    nodes.until("it is unregistered", 2, |it| registered(it) == [1, 2, 3] && are_in_sync(it));
    cluster.finish();
}

#[test]
fn the_mode_heal_replaces_a_dead_broker_and_the_mode_continuous_fills_it_again() {
    let mut cluster = Cluster::plain();
    let nodes = &mut cluster.nodes;
    ok(nodes, 1, "topics --create --topic t --replica-assignment 4:1,4:2,4:3,1:4,2:4,3:4");
    nodes.client(1).create_topic_replicated("single", &[BROKER], &[]);
    set(nodes, "sordini.balancer.mode=heal,sordini.balancer.broker.failure.ms=1000");
    nodes.kill(BROKER);
    until_equal(|| held(nodes, 1, BROKER), 1);
    nodes.until_told(
        &[1, 2, 3],
        "The replicas of the dead broker 4 cannot be replaced: partitions have no leader",
    );
    let has_obstacle = |[metrics, _]: &[SocketAddr; 2]| {
        get(*metrics, "/metrics").is_ok_and(|it| it.contains("sordini_balancer_obstacles 1"))
    };
    until(|| cluster.http.iter().any(has_obstacle));

    set(nodes, "sordini.balancer.mode=continuous");
    nodes.start_but(BROKER, &[ANY_DISK]);
    until_equal(|| held(nodes, 1, BROKER), 4);
    cluster.finish();
}

/// `lost` continues without its records, by an unclean election. The cluster has those of `moved`, and `gone` is deleted.
#[test]
fn a_broker_that_returns_deletes_the_logs_whose_records_the_cluster_has_and_names_the_others() {
    let mut cluster = Cluster::plain();
    let nodes = &mut cluster.nodes;
    let mut client = nodes.client(1);
    client.create_topic_replicated("moved", &[BROKER, 1], &[]);
    client.create_topic_replicated("gone", &[BROKER, 1], &[]);
    client.create_topic_replicated(
        "lost",
        &[BROKER, 3],
        &[("min.insync.replicas", "1"), ("unclean.leader.election.enable", "true")],
    );
    fill(nodes, BROKER, "moved", RECORD_BYTES);
    nodes.stop(3);
    nodes.until("only the leader is in sync", BROKER, |it| {
        partitions(it, "lost")[0].isr_nodes.len() == 1
    });
    fill(nodes, BROKER, "lost", 2 * RECORD_BYTES);
    nodes.stop(BROKER);
    nodes.start_but(3, &[ANY_DISK]);
    ok(nodes, 1, "topics --delete --topic gone");
    set(nodes, "sordini.balancer.mode=heal,sordini.balancer.broker.failure.ms=1000");
    until_equal(|| held(nodes, 1, BROKER), 0);

    nodes.start_but(BROKER, &[ANY_DISK, "log.segment.delete.delay.ms=0"]);
    let folders = || {
        let entries = fs::read_dir(nodes.home(BROKER).join(METADATA)).unwrap().flatten();
        let folders =
            entries.filter(|it| it.path().is_dir()).map(|it| it.file_name().into_string().unwrap());
        let mut folders: Vec<String> = folders.filter(|it| !it.starts_with("__")).collect();
        folders.sort();
        folders
    };
    nodes.until_told(&[BROKER], "may have records that the cluster lacks");
    until(|| !folders().iter().any(|it| it.starts_with("moved")));
    let kept = folders();
    assert!(
        matches!(&kept[..], [gone, lost] if gone.starts_with("gone-0.") && lost.starts_with("lost-0.")),
        "{kept:?}"
    );
    let lost = nodes.home(BROKER).join(METADATA).join(&kept[1]);
    let command = format!("rm -r '{}'", lost.display());
    nodes.until_told(&[BROKER], &command);
    let described = || ok(nodes, 1, "balance --describe");
    until(|| {
        let is_named =
            |it: &str| it.starts_with("Broker 4 keeps a stray log of 51") && it.ends_with(&command);
        described().lines().any(is_named)
    });
    fs::remove_dir_all(&lost).unwrap();
    until(|| !described().contains(&command));
    cluster.finish();
}

#[test]
fn leaders_stay_in_their_rack() {
    let cluster = Cluster::start(|id| format!("broker.rack=r{}", id.min(3)));
    let nodes = &cluster.nodes;
    ok(
        nodes,
        1,
        "topics --create --topic t --partitions 6 --replication-factor 3 --config sordini.leader.racks=r2",
    );
    until_equal(|| led(nodes, 1, 2), 6);
    set(nodes, "sordini.leader.racks=[r3,r1]");
    until_equal(
        || {
            partitions(&mut nodes.client(1), "load")[0]
                .replica_nodes
                .iter()
                .map(|it| it.0)
                .collect()
        },
        vec![3, 1, 2],
    );
    until_equal(|| (led(nodes, 1, 2), led(nodes, 1, 3)), (6, 1));
    cluster.finish();
}

#[test]
fn unregistering_a_running_broker_asks_a_person_and_warns_a_script() {
    let cluster = Cluster::plain();
    let nodes = &cluster.nodes;
    let line = format!("cluster unregister --id 4 --bootstrap-server {}", nodes.addresses(1)[0]);
    let words = Vec::from_iter(line.split(' '));

    let (shown, code) = crate::tools::terminal::run(&line, "n\n");
    assert!(code == 1 && shown.contains("Unregister it anyway?"), "{shown}");

    let (output, warning, code) = run(&words, "");
    assert!(warning.starts_with("Broker 4 is running."), "{warning}");
    assert_eq!((&*output, code), ("Broker 4 is no longer registered.\n", 0));
    cluster.finish();
}

#[test]
fn bad_input_gets_a_clear_error_and_changes_nothing() {
    let mut nodes = Nodes::new();
    nodes.start_alone(1);
    nodes.create("t", 1);
    let before = ok(&nodes, 1, "balance --describe");
    for (command, error) in [
        ("cluster decommission --id 7", "Broker 7 is not registered"),
        ("cluster decommission --id 1", "last broker"),
        ("cluster decommission --id 1 --cancel", "Broker 1 is not decommissioned"),
        ("topics --alter --topic t --replication-factor 2", "between 1 and 1"),
        ("topics --alter --topic t --replication-factor -1", "between 1 and 1"),
        ("topics --alter --topic none --replication-factor 1", "does not exist"),
        ("topics --alter --topic t --replication-factor 1 --partitions 2", "can't be used with"),
        (
            "configs --alter --topic t --add-config sordini.leader.racks=x",
            "no broker is in the rack 'x'",
        ),
        (
            "configs --alter --broker-defaults --add-config sordini.leader.racks=x",
            "no broker is in the rack 'x'",
        ),
        (
            "configs --alter --broker-defaults --add-config sordini.balancer.mode=on",
            "off, heal, continuous",
        ),
        (
            "configs --alter --broker-defaults --add-config sordini.balancer.exclude.topics=*",
            "regular expressions",
        ),
        (
            "configs --alter --broker 1 --add-config sordini.balancer.mode=heal",
            "only be set for all brokers",
        ),
        ("balance", "exactly one action"),
    ] {
        let refused = tool(&nodes, 1, command).expect_err(command);
        assert!(refused.contains(error), "{command}: {refused}");
    }
    let settings =
        |described: &str| described.lines().filter(|it| !it.contains('%')).collect::<String>();
    assert_eq!(settings(&ok(&nodes, 1, "balance --describe")), settings(&before));
}

#[test]
fn describing_needs_describe_on_the_cluster_and_changing_needs_alter() {
    let mut nodes = Nodes::new();
    let settings = [
        format!("listeners=PLAINTEXT://{}", nodes.addresses(1)[0]),
        "sordini.metrics.listener=".to_owned(),
        "sordini.console.listener=".to_owned(),
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned(),
        "allow.everyone.if.no.acl.found=true".to_owned(),
    ];
    nodes.start_with(1, settings.into_iter());
    nodes.create("t", 1);
    ok(&nodes, 1, "acls --add --allow-principal User:ANONYMOUS --operation Describe --cluster");
    for command in [
        "balance --execute",
        "balance --cancel",
        "cluster decommission --id 1",
        "topics --alter --topic t --replication-factor 1",
    ] {
        until(|| tool(&nodes, 1, command).is_err_and(|it| it.to_lowercase().contains("authoriz")));
    }
    ok(&nodes, 1, "balance --plan");
}

/// With `min.insync.replicas=2`, a second replica that is still copying must not make `acks=all` wait.
#[test]
fn one_node_grows_to_three_by_one_command_while_producers_write() {
    let mut nodes = Nodes::new();
    nodes.start_alone(1);
    let mut client = nodes.client(1);
    client.create_topic_replicated("load", &[1], &[]);
    client.create_topic_replicated("slow", &[1], &[("min.insync.replicas", "2")]);
    for key_type in [0, 1] {
        let request =
            FindCoordinatorRequest::default().with_key("k".into()).with_key_type(key_type);
        until(|| client.call(3, &request).error_code == 0);
    }
    fill(&nodes, 1, "slow", 4 << 20);
    nodes.stop(1);
    nodes
        .ids()
        .for_each(|id| nodes.start_but(id, &[ANY_DISK, "sordini.balancer.throttled.rate=102400"]));
    nodes.until("three brokers serve", 1, |it| brokers(it) == [1, 2, 3]);
    let cluster = Cluster { load: start_load(&nodes), nodes, http: Vec::new() };
    let nodes = &cluster.nodes;

    ok(nodes, 2, "topics --alter --topic .* --replication-factor 3");
    until_equal(|| partitions(&mut nodes.client(1), "slow")[0].replica_nodes.len(), 2);
    set(nodes, "log.retention.ms=999999999");
    fill(nodes, 1, "slow", RECORD_BYTES);
    assert_eq!(partitions(&mut nodes.client(1), "slow")[0].isr_nodes.len(), 1);
    set(nodes, "sordini.balancer.throttled.rate=100000000");
    let ended = ok(nodes, 2, "topics --alter --topic .* --replication-factor 3 --wait");
    assert!(ended.ends_with("All their partitions have 3 replica(s).\n"), "{ended}");
    until(|| (1..=3).all(|id| held(nodes, 1, id) == 102 && (33..=35).contains(&led(nodes, 1, id))));
    until(|| {
        ok(nodes, 1, "configs --describe --topic __transaction_state")
            .contains("min.insync.replicas=2")
    });
    cluster.finish();
}

#[test]
fn a_nearly_full_disk_is_relieved_by_the_brokers_other_one() {
    let mut nodes = Nodes::new();
    let Some(first) = nodes.small_disk(1, METADATA, 128 << 20) else {
        return;
    };
    nodes.small_disk(1, SECOND, 128 << 20);
    nodes.start_alone(1);
    nodes.create("t", 1);
    nodes.until("the replica is on the first disk", 1, |it| {
        it.move_replica("t", 0, &nodes.home(1).join(METADATA));
        nodes.home(1).join(METADATA).join("t-0").exists()
    });
    fill(&nodes, 1, "t", 16 << 20);
    first.fill_until(first.total_bytes() * 15 / 100);
    set(&nodes, "sordini.balancer.mode=heal");
    nodes.until("the replica has moved", 1, |_| nodes.is_in_second(1, "t-0"));
}

fn bootstrap(nodes: &Nodes) -> Bootstrap {
    (1..=BROKER).map(|id| (id, nodes.addresses(id)[0])).collect()
}

/// Writes until the sender is dropped, and returns how many records.
fn start_load(nodes: &Nodes) -> (Sender<()>, JoinHandle<i32>) {
    let mut producer = Producer::new(&bootstrap(nodes), "load");
    let (running, stopped) = mpsc::channel();
    let load = thread::spawn(move || {
        while stopped.try_recv() == Err(TryRecvError::Empty) {
            producer.write();
        }
        producer.write();
        producer.next
    });
    (running, load)
}

/// Writes to partition 0 with `acks=all`.
#[track_caller]
fn fill(nodes: &Nodes, leader: i32, topic: &str, size_bytes: usize) {
    let (mut client, value) = (nodes.client(leader), "x".repeat(RECORD_BYTES));
    // A cluster responds to CreateTopics before the leader has opened the log.
    let fetch = crate::common::fetch_request(topic, 0, 0).with_max_wait_ms(0);
    until(|| client.call(12, &fetch).responses[0].partitions[0].error_code == 0);
    for _ in 0..size_bytes / RECORD_BYTES {
        let produced = client.produce(topic, 0, batch(&[&value]));
        assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);
    }
}

/// Runs a command against node `id`, and returns all that it has printed.
fn tool(nodes: &Nodes, id: i32, command: &str) -> Result<String, String> {
    let line = format!("{command} --bootstrap-server {}", nodes.addresses(id)[0]);
    match run(&Vec::from_iter(line.split(' ')), "") {
        (output, _, 0) => Ok(output),
        (output, error, _) => Err(output + &error),
    }
}

#[track_caller]
fn ok(nodes: &Nodes, id: i32, command: &str) -> String {
    tool(nodes, id, command).unwrap_or_else(|printed| panic!("{command}: {printed}"))
}

#[track_caller]
fn set(nodes: &Nodes, configs: &str) {
    ok(nodes, 1, &format!("configs --alter --broker-defaults --add-config {configs}"));
}

/// Of the topics whose names begin with `prefix`.
fn partitions(client: &mut Client, prefix: &str) -> Vec<MetadataResponsePartition> {
    let topics = client.call(12, &MetadataRequest::default().with_topics(None)).topics;
    let topics = topics
        .into_iter()
        .filter(|it| it.name.as_ref().is_some_and(|name| name.starts_with(prefix)));
    topics.flat_map(|it| it.partitions).collect()
}

/// How many replicas `broker` has, by the metadata of node `id`.
fn held(nodes: &Nodes, id: i32, broker: i32) -> usize {
    let all = partitions(&mut nodes.client(id), "");
    all.iter().filter(|it| it.replica_nodes.iter().any(|id| id.0 == broker)).count()
}

fn led(nodes: &Nodes, id: i32, broker: i32) -> usize {
    partitions(&mut nodes.client(id), "").iter().filter(|it| it.leader_id.0 == broker).count()
}

fn registered(client: &mut Client) -> Vec<i32> {
    let cluster =
        client.call(2, &DescribeClusterRequest::default().with_include_fenced_brokers(true));
    let mut ids: Vec<i32> = cluster.brokers.iter().map(|it| it.broker_id.0).collect();
    ids.sort_unstable();
    ids
}
