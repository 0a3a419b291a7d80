//! Brokers that find each other by `zookeeper.connect`, with a real ZooKeeper.

use std::{
    fs,
    io::{self, Write},
    net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    process::{Child, Command, Stdio},
    time::Duration,
};

use kafka_protocol::messages::{DescribeClusterRequest, FindCoordinatorRequest, MetadataRequest};
use network::zookeeper::{Error, ZooKeeperSession};
use tempfile::TempDir;

use crate::common::{
    http::Http,
    nodes::{Nodes, brokers, have_voters_caught_up, quorum_request, store},
    ports::free_address,
    roaming::{Producer, Reader, are_in_sync},
    skip,
    wait::{until, until_ok},
};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/zookeeper");
const TOPIC: &str = "orders";
const ALL: [i32; 3] = [1, 2, 3];
const SHORT_TIMEOUT: &str = "zookeeper.connection.timeout.ms=500";
/// The resolver refuses this name without a query.
const UNRESOLVED: &str = "zookeeper.connect=no..name:2181";
const UNREPLICATED: &str = "offsets.topic.replication.factor=1";
const IMAGE_CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";
const OTHER_CLUSTER: &str = "belong to another cluster";

#[test]
fn three_brokers_form_one_cluster_in_any_order_and_outlive_the_first() {
    let Some(mut site) = Site::new() else { return };
    for order in [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]] {
        site.nodes = nodes();
        site.chroot = format!("/orders/{}{}", order[0], order[1]);
        for count in 1..=3 {
            site.start(&[order[count - 1]], &[UNREPLICATED]);
            site.until_cluster(&order[..count]);
        }
        let mut producer = site.write_first_record();
        site.nodes.kill(order[0]);
        producer.write();
        assert_eq!(site.read(2), ["0", "1"], "{order:?}");
    }
}

#[test]
fn brokers_wait_for_zookeeper_and_none_serves_before_the_others_have_joined() {
    let Some(mut site) = Site::new() else { return };
    site.zookeeper.stop();
    site.nodes.environment.push(("KAFKA_CREATE_TOPICS", "first:1:3"));
    site.start(&ALL, &[]);
    site.until_all_log(&ALL, "looking for the other brokers");
    site.zookeeper.start();

    let serves = |id: &i32| site.nodes.log(*id).contains("Kafka Server started");
    let first = until_ok(|| ALL.into_iter().find(serves).ok_or("none serves"));
    assert_eq!(brokers(&mut site.nodes.client(first)), ALL);
    site.nodes.until("both topics exist", first, |client| {
        client.call(3, &FindCoordinatorRequest::default().with_key("g".into()));
        let topics = client.call(9, &MetadataRequest::default().with_topics(None)).topics;
        for topic in &topics {
            assert_eq!(topic.partitions[0].replica_nodes.len(), 3, "{:?}", topic.name);
        }
        topics.len() == 2
    });
}

#[test]
fn a_cluster_restarts_without_zookeeper_and_fills_an_empty_one() {
    let Some(mut site) = Site::with_record() else {
        return;
    };
    site.kill(&ALL);
    site.zookeeper.stop();
    site.start(&ALL, &[]);
    assert_eq!(site.read(1), ["0"]);

    site.zookeeper.start_empty();
    until(|| site.zookeeper.read("/sordini").matches("incarnation").count() == 3);
    site.start(&[4], &[]);
    site.until_cluster(&[1, 2, 3, 4]);
}

#[test]
fn a_cluster_restarts_although_all_its_addresses_have_changed() {
    let Some(mut site) = Site::with_record() else {
        return;
    };
    site.kill(&ALL);
    site.address_offset = 100;
    site.start(&ALL, &[]);
    site.until_cluster(&ALL);
    assert_eq!(site.read(1), ["0"]);

    // The quorum records the new addresses.
    site.nodes.until("all have moved", 1, |client| {
        let voters = client.call(2, &quorum_request()).nodes;
        let mut hosts = voters.iter().map(|it| (it.node_id.0, it.listeners[0].host.parse()));
        voters.len() == 3
            && hosts.all(|(id, host)| host == Ok(site.host(id)))
            && have_voters_caught_up(client)
    });
    site.kill(&ALL);
    site.zookeeper.stop();
    site.start(&ALL, &[]);
    site.until_cluster(&ALL);
}

#[test]
fn the_first_broker_returns_empty_and_waits_for_those_with_metadata() {
    let Some(mut site) = Site::with_record() else {
        return;
    };
    let cluster = site.cluster_id(1);
    let has_begun = |id: &i32| site.nodes.log(*id).contains("begins a new cluster");
    let (first, others): (Vec<_>, Vec<_>) = ALL.into_iter().partition(has_begun);
    site.kill(&ALL);
    site.nodes.lose_metadata(first[0]);
    site.start(&first, &[SHORT_TIMEOUT]);
    site.until_all_log(&first, &format!("waits for one of the brokers {{{}:", others[0]));
    site.start(&others, &[]);
    site.until_cluster(&ALL);
    assert_eq!(site.cluster_id(first[0]), cluster);
    assert_eq!(site.read(1), ["0"]);
}

#[test]
fn a_broker_that_is_killed_before_its_first_metadata_begins_the_same_cluster_again() {
    let Some(mut site) = Site::new() else { return };
    site.start(&[1], &[]);
    let cluster = site.cluster_id(1);
    site.kill(&[1]);
    let metadata = site.nodes.home(1).join("data/__cluster_metadata-0");
    fs::remove_dir_all(metadata).expect("it was there");
    site.start(&[2], &[]);
    site.until_all_log(&[2], "waits for one of the brokers {1:");
    site.start(&[1], &[]);
    site.until_cluster(&[1, 2]);
    assert_eq!(site.cluster_id(2), cluster);
}

#[test]
fn a_new_cluster_begins_when_every_listed_broker_has_started_empty() {
    let Some(mut site) = Site::with_record() else {
        return;
    };
    let old = site.cluster_id(1);
    site.kill(&ALL);
    ALL.iter().for_each(|id| site.nodes.lose_metadata(*id));
    site.start(&[1, 2], &[]);
    site.until_all_log(&[1, 2], "waits for one of the brokers {3:");
    site.start(&[3], &[]);
    site.until_cluster(&ALL);
    assert_ne!(site.cluster_id(1), old);
}

#[test]
fn a_new_broker_with_a_new_zookeeper_stays_apart_until_it_starts_empty_again() {
    let Some(mut site) = Site::with_record() else {
        return;
    };
    site.kill(&ALL);
    site.nodes.lose_metadata(3);
    site.zookeeper.start_empty();
    site.start(&[3], &[]);
    site.until_cluster(&[3]);
    site.start(&[1, 2], &[]);
    site.until_all_log(&ALL, OTHER_CLUSTER);
    assert_ne!(site.cluster_id(1), site.cluster_id(3));

    site.kill(&[3]);
    site.nodes.lose_metadata(3);
    site.start(&[3], &[]);
    site.until_cluster(&ALL);
    assert_eq!(site.read(1), ["0"]);
}

#[test]
fn volumes_that_were_clusters_of_their_own_stay_apart_and_a_new_broker_joins_one() {
    let Some(mut site) = Site::new() else { return };
    for id in [1, 2] {
        site.nodes.start_alone(id);
        site.nodes.create(&format!("of-{id}"), id);
        site.nodes.stop(id);
    }
    site.start(&[1, 2], &[]);
    site.until_all_log(&[1, 2], OTHER_CLUSTER);
    assert_eq!(site.cluster_id(1), site.cluster_id(2));
    site.start(&[3], &[]);
    for (id, topic, cluster) in [(1, "of-1", &[1, 3][..]), (2, "of-2", &[2]), (3, "of-1", &[1, 3])]
    {
        site.nodes.until("its brokers serve", id, |it| brokers(it) == cluster);
        let all = MetadataRequest::default().with_topics(None);
        let topics = site.nodes.client(id).call(9, &all).topics;
        let names = Vec::from_iter(topics.iter().flat_map(|it| &it.name).map(|it| it.as_str()));
        assert_eq!(names, [topic]);
    }

    // Its replicas would be strays in the other cluster.
    site.kill(&[1, 3]);
    site.start(&[3], &[]);
    site.until_all_log(&[3], "waits for one of the brokers");
}

#[test]
fn brokers_without_ids_get_them_from_1001_and_keep_them() {
    let Some(mut site) = Site::new() else { return };
    site.nodes.has_ids = false;
    for settings in [&[][..], &["broker.id=-1"]] {
        site.start(&ALL, settings);
        site.nodes.until("all serve", 1, |it| brokers(it) == [1001, 1002, 1003]);
        site.kill(&ALL);
        site.zookeeper.start_empty();
    }
}

#[test]
fn a_single_broker_without_id_or_volume_starts_again_with_its_old_zookeeper() {
    let Some(mut site) = Site::new() else { return };
    site.nodes.has_ids = false;
    // With another address it cannot be told from a second broker, so it waits for the timeout.
    for (offset, settings, id) in
        [(0, &[][..], 1001), (0, &[], 1001), (100, &[SHORT_TIMEOUT], 1002)]
    {
        site.address_offset = offset;
        site.start(&[1], settings);
        assert_eq!(brokers(&mut site.nodes.client(1)), [id]);
        site.kill(&[1]);
        site.nodes.lose_metadata(1);
    }
}

#[test]
fn a_single_broker_starts_although_its_port_is_taken_and_keeps_its_id_without_the_setting() {
    let Some(mut site) = Site::new() else { return };
    site.nodes.has_ids = false;
    let run = |site: &mut Site, settings: &[&str]| {
        site.start(&[1], settings);
        assert_eq!(brokers(&mut site.nodes.client(1)), [1001]);
        site.kill(&[1]);
    };
    run(&mut site, &[]);
    let _taken = TcpListener::bind((site.host(1), 9099)).expect("a free port");
    run(&mut site, &[]);
    run(&mut site, &["zookeeper.connect="]);
}

#[test]
fn a_new_broker_with_the_id_of_a_running_one_exits() {
    let Some(mut site) = Site::new() else { return };
    site.start(&[1], &[]);
    site.until_cluster(&[1]);
    site.start(&[2], &["node.id=1", SHORT_TIMEOUT]);
    assert_eq!(site.nodes.ended(2), 3);
    site.until_all_log(&[2], "has the id 1 too");
}

#[test]
fn two_brokers_on_one_host_get_two_ports_and_warn_that_neither_may_fail() {
    let Some(mut site) = Site::new() else { return };
    let host = site.host(1);
    for (id, port) in [(1, 9099), (2, 9098)] {
        let [clients, _] = site.nodes.addresses(id);
        site.start(&[id], &[&format!("listeners=PLAINTEXT://{clients},INTERNAL://{host}:{port}")]);
        site.nodes.client(id);
    }
    site.until_all_log(&[1], &format!("its controller at {host}:9100"));
    site.until_all_log(&[2], &format!("its controller at {host}:9101"));
    site.until_all_log(&[1, 2], "its quorum needs both");
}

#[test]
fn the_controllers_have_the_security_of_the_inter_broker_listener() {
    let Some(mut site) = Site::new() else { return };
    let settings = [
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,INTERNAL:SASL_SSL",
        &format!("listener.name.internal.ssl.keystore.location={}", store("server-all.pem")),
        &format!("listener.name.internal.ssl.truststore.location={}", store("ca.pem")),
        "ssl.endpoint.identification.algorithm=",
        "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256",
        "listener.name.internal.sasl.enabled.mechanisms=SCRAM-SHA-256",
    ];
    let login = |password| {
        format!(
            "listener.name.internal.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
             username=\"node\" password=\"{password}\";"
        )
    };
    let accounts = [("KAFKA_CLIENT_USERS", "node"), ("KAFKA_CLIENT_PASSWORDS", "right")];
    site.nodes.environment.extend(accounts);
    site.start(&ALL, &[&settings[..], &[&login("right")]].concat());
    site.until_cluster(&ALL);
    site.kill(&ALL);
    site.start(&ALL, &[&settings[..], &[&login("right")]].concat());
    site.until_cluster(&ALL);

    site.start(&[4], &[&settings[..], &[&login("wrong")]].concat());
    site.until_all_log(&[4], "invalid credentials");
    site.kill(&[4]);
    site.start(&[4], &settings);
    assert_eq!(site.nodes.ended(4), 3);
    site.until_all_log(&[4], "must have username and password");
}

#[test]
fn a_new_broker_exits_where_apache_kafka_is_registered() {
    let Some(mut site) = Site::new() else { return };
    site.zookeeper.create("/brokers/ids/7", "{}");
    site.start(&[1], &[SHORT_TIMEOUT]);
    assert_eq!(site.nodes.ended(1), 3);
    site.until_all_log(&[1], "brokers of Apache Kafka are registered");
    assert_eq!(site.zookeeper.read("/sordini"), "");
}

#[test]
fn no_broker_starts_alone_if_it_cannot_use_its_zookeeper() {
    let Some(mut site) = Site::new() else { return };
    let check = |site: &mut Site, settings: &[&str], why: &str| {
        site.nodes = nodes();
        site.start(&[1], &[settings, &[SHORT_TIMEOUT, UNREPLICATED]].concat());
        assert_eq!(site.nodes.ended(1), 3);
        site.until_all_log(&[1], why);
        site.until_all_log(&[1], "remove zookeeper.connect");
    };
    check(&mut site, &["zookeeper.ssl.client.enable=true", UNRESOLVED], "require TLS");
    site.zookeeper.create("/sordini", "{\"brokers\":");
    check(&mut site, &[], "is not a list of brokers");
    site.zookeeper.require_sasl();
    check(&mut site, &[], "it requires authentication");
    let wrong = ["zookeeper.user=kafka", "zookeeper.password=wrong"];
    check(&mut site, &wrong, "it requires authentication");
}

#[test]
fn a_broker_waits_for_a_zookeeper_whose_name_does_not_resolve() {
    let Some(mut site) = Site::new() else { return };
    site.start(&[1], &[UNRESOLVED, SHORT_TIMEOUT, UNREPLICATED]);
    site.until_all_log(&[1], "If this is the only broker, remove zookeeper.connect");
    assert!(!site.nodes.log(1).contains("Kafka Server started"));
}

#[test]
fn a_broker_starts_without_a_zookeeper_on_loopback_and_others_join_it_later() {
    let Some(mut site) = Site::new() else { return };
    site.zookeeper.stop();
    site.start(&[1], &["zookeeper.connection.timeout.ms=", UNREPLICATED]);
    assert_eq!(brokers(&mut site.nodes.client(1)), [1]);
    assert_ne!(site.cluster_id(1), IMAGE_CLUSTER_ID);
    site.start(&[2, 3], &[SHORT_TIMEOUT, "default.replication.factor=3"]);
    site.until_all_log(&[2, 3], "waits for ZooKeeper");
    site.zookeeper.start_empty();
    site.until_cluster(&ALL);
    site.until_all_log(&[2, 3], "this broker joins");
}

#[test]
fn brokers_form_one_cluster_although_zookeeper_is_read_only_at_first() {
    let Some(mut site) = Site::new() else { return };
    site.zookeeper.start_read_only();
    site.start(&ALL, &[SHORT_TIMEOUT, UNREPLICATED]);
    site.until_all_log(&[2, 3], "waits for ZooKeeper");
    site.until_all_log(&[2, 3], "read-only");
    site.zookeeper.start_empty();
    site.until_cluster(&ALL);
}

#[test]
fn brokers_authenticate_at_a_zookeeper_that_requires_sasl_or_does_not_know_them() {
    let Some(mut site) = Site::new() else { return };
    site.start(&[1], &["zookeeper.user=kafka", "zookeeper.password=unused"]);
    site.until_all_log(&[1], "ZooKeeper lists this broker");

    site.nodes = nodes();
    site.zookeeper.require_sasl();
    site.chroot = "/private".to_owned();
    site.nodes.environment.push(("KAFKA_OPTS", site.zookeeper.jaas_option().leak()));
    site.start(&ALL, &[UNREPLICATED, "zookeeper.set.acl=true"]);
    site.until_cluster(&ALL);
}

#[test]
fn brokers_of_two_clusters_are_not_ready_while_both_run() {
    let Some(mut site) = Site::new() else { return };
    site.nodes.has_ids = false;
    site.zookeeper.stop();
    let probes = [1, 2].map(|id| {
        let address = site.nodes.free_address(id);
        site.start(&[id], &[SHORT_TIMEOUT, &format!("sordini.metrics.listener={address}")]);
        move || Http::new(address).get("/health/ready").status
    });
    assert_ne!(site.cluster_id(1), site.cluster_id(2));
    site.zookeeper.start();
    until(|| probes.iter().all(|it| it() == 503));
    site.kill(&[2]);
    until(|| probes[0]() == 200);
}

#[test]
fn a_broker_names_the_variables_for_accounts_that_are_in_zookeeper() {
    let Some(mut site) = Site::new() else { return };
    site.zookeeper.create("/config/users/alice", "{}");
    site.start(&[1], &[]);
    site.until_all_log(&[1], "KAFKA_CLIENT_USERS");
}

struct Site {
    nodes: Nodes,
    zookeeper: ZooKeeper,
    chroot: String,
    /// Moves the inter-broker listeners to other hosts.
    address_offset: u8,
}

impl Site {
    /// `None` if the test is skipped.
    fn new() -> Option<Self> {
        Some(Self {
            zookeeper: ZooKeeper::new()?,
            nodes: nodes(),
            chroot: String::new(),
            address_offset: 0,
        })
    }

    /// Three brokers that have started together, and have replicated a record.
    fn with_record() -> Option<Self> {
        let mut site = Self::new()?;
        site.start(&ALL, &[]);
        site.until_cluster(&ALL);
        site.write_first_record();
        Some(site)
    }

    fn start(&mut self, ids: &[i32], settings: &[&str]) {
        for &id in ids {
            let ([clients, internal], host) = (self.nodes.addresses(id), self.host(id));
            let common = [
                &format!("zookeeper.connect={}{}", self.zookeeper.address, self.chroot),
                "zookeeper.connection.timeout.ms=3600000",
                &format!("listeners=PLAINTEXT://{clients},INTERNAL://{host}:{}", internal.port()),
                "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT",
                "sordini.metrics.listener=",
                "sordini.console.listener=",
                "inter.broker.listener.name=INTERNAL",
            ];
            let all = common.iter().chain(settings).map(|it| (*it).to_owned());
            self.nodes.start_with(id, all);
        }
    }

    fn kill(&mut self, ids: &[i32]) {
        ids.iter().for_each(|id| self.nodes.kill(*id));
    }

    fn host(&self, id: i32) -> Ipv4Addr {
        let IpAddr::V4(host) = self.nodes.addresses(id)[0].ip() else {
            panic!("nodes have IPv4 addresses");
        };
        Ipv4Addr::from_bits(host.to_bits() + u32::from(self.address_offset))
    }

    /// Returns when each of these nodes serves, and sees just these as brokers and as voters.
    #[track_caller]
    fn until_cluster(&self, ids: &[i32]) {
        let mut sorted = ids.to_vec();
        sorted.sort_unstable();
        for &id in ids {
            self.nodes.until("they are one cluster", id, |client| {
                brokers(client) == sorted
                    && client.call(2, &quorum_request()).nodes.len() == ids.len()
                    && have_voters_caught_up(client)
            });
        }
    }

    #[track_caller]
    fn until_all_log(&self, ids: &[i32], text: &str) {
        for &id in ids {
            self.nodes.until_told(&[id], text);
        }
    }

    fn cluster_id(&self, id: i32) -> String {
        let cluster = self.nodes.client(id).call(2, &DescribeClusterRequest::default());
        cluster.cluster_id.to_string()
    }

    fn write_first_record(&self) -> Producer {
        self.nodes.client(1).create_topic_replicated(TOPIC, &ALL, &[]);
        let mut producer = Producer::new(&self.nodes.bootstrap(), TOPIC);
        producer.write();
        self.nodes.until("all replicas have it", 1, are_in_sync);
        producer
    }

    fn read(&self, count: usize) -> Vec<String> {
        let mut reader = Reader::new(&self.nodes.bootstrap(), TOPIC);
        reader.read_all(count);
        reader.read
    }
}

/// As in containers: they have the image's cluster id, and a variable ends the defaults of a node without settings.
fn nodes() -> Nodes {
    let mut nodes = Nodes::new();
    nodes.environment =
        vec![("CLUSTER_ID", IMAGE_CLUSTER_ID), ("KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS", "1")];
    nodes
}

struct ZooKeeper {
    address: SocketAddr,
    dir: TempDir,
    process: Option<Child>,
}

impl ZooKeeper {
    fn new() -> Option<Self> {
        let installed = Command::new(SCRIPT).arg("classpath").output();
        if !installed.is_ok_and(|it| it.status.success()) {
            skip("there is no ZooKeeper: run `scripts/zookeeper install`");
            return None;
        }
        let mut zookeeper = Self {
            address: free_address(Ipv4Addr::LOCALHOST),
            dir: tempfile::tempdir().expect("a directory"),
            process: None,
        };
        zookeeper.start();
        Some(zookeeper)
    }

    fn command(&self) -> Command {
        let mut command = Command::new(SCRIPT);
        command.arg("run").arg(self.dir.path()).arg(self.address.port().to_string());
        command.stderr(Stdio::null());
        command
    }

    fn start(&mut self) {
        let mut command = self.command();
        if self.dir.path().join("jaas.conf").exists() {
            command.env("JAVA_TOOL_OPTIONS", self.jaas_option());
        }
        self.process = Some(command.spawn().expect("it runs"));
        self.call(async |_| Ok(()));
    }

    /// Restarts it as one of two servers. The other never starts, so this one serves only reads.
    fn start_read_only(&mut self) {
        self.stop();
        self.dir = tempfile::tempdir().expect("a directory");
        let mut settings = "initLimit=5\nsyncLimit=2\n4lw.commands.whitelist=isro\n".to_owned();
        for id in [1, 2] {
            let [quorum, election] = [(); 2].map(|()| free_address(Ipv4Addr::LOCALHOST));
            settings += &format!("server.{id}={quorum}:{}\n", election.port());
        }
        fs::write(self.dir.path().join("extra.cfg"), settings).expect("a file");
        fs::write(self.dir.path().join("myid"), "1").expect("a file");
        let mut command = self.command();
        command.env("JAVA_TOOL_OPTIONS", "-Dreadonlymode.enabled=true");
        self.process = Some(command.spawn().expect("it runs"));
        let mode = || {
            let mut stream = TcpStream::connect(self.address)?;
            stream.set_read_timeout(Some(Duration::from_secs(5)))?;
            stream.write_all(b"isro")?;
            io::read_to_string(stream)
        };
        until(|| mode().is_ok_and(|mode| mode == "ro"));
    }

    /// Restarts it with one account, whose password the file of [`Self::jaas_option`] has.
    fn require_sasl(&mut self) {
        self.stop();
        let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
        let jaas = format!(
            "Server {{ {module} user_kafka=\"secret\"; }}; Client {{ {module} username=\"kafka\" password=\"secret\"; }};"
        );
        fs::write(self.dir.path().join("jaas.conf"), jaas).expect("a file");
        let required = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\nsessionRequireClientSASLAuth=true\n";
        fs::write(self.dir.path().join("extra.cfg"), required).expect("a file");
        self.start();
    }

    fn jaas_option(&self) -> String {
        format!("-Djava.security.auth.login.config={}/jaas.conf", self.dir.path().display())
    }

    fn start_empty(&mut self) {
        self.stop();
        self.dir = tempfile::tempdir().expect("a directory");
        self.start();
    }

    fn stop(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = process.kill().and_then(|()| process.wait());
        }
    }

    fn create(&self, path: &str, data: &str) {
        assert!(self.call(async |it| it.compare_and_set(path, None, data.as_bytes()).await));
    }

    /// Empty if there is no such znode.
    fn read(&self, path: &str) -> String {
        let (data, _) = self.call(async |it| it.read(path).await).unzip();
        String::from_utf8_lossy(&data.unwrap_or_default()).into_owned()
    }

    fn call<T>(&self, call: impl AsyncFn(&mut ZooKeeperSession) -> Result<T, Error>) -> T {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().build().expect("a runtime");
        let servers = [self.address.to_string()];
        until_ok(|| {
            runtime.block_on(async { call(&mut ZooKeeperSession::connect(&servers).await?).await })
        })
    }
}

impl Drop for ZooKeeper {
    fn drop(&mut self) {
        self.stop();
    }
}
