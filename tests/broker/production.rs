//! One cluster with the settings of production, which uses every feature that makes brokers call each other.
//!
//! The brokers authenticate by SCRAM over TLS, are no super users, and have only the ACL that the manual names. Every user has quotas, and
//! every address has connection limits. The tools use SCRAM over TLS too, and the test's own clients are anonymous.

use std::{fs, net::SocketAddr, process::Command, thread};

use kafka_protocol::messages::{
    DeleteTopicsRequest, ListOffsetsRequest,
    list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
};
use protocol::batch::HEADER_SIZE;

use crate::common::{
    Client, batch,
    http::Http,
    nodes::{METADATA, Nodes, brokers, store},
    quotas::limit,
    roaming::{Reader, Transactions, Wanted, are_in_sync, leader},
    share::{Member, REJECT},
    topic_name,
    wait::{until, until_equal, until_ok},
};

const PRODUCERS: usize = 60;

/// The quotas of each user, in bytes a second. The brokers copy many times what these allow in a burst.
const BYTE_RATE: f64 = 100_000.0;

/// The size of a topic that the brokers read for themselves.
const RECORD_COUNT: usize = 20_000;
const RECORD_SIZE: usize = 500;

const GROUP_RESOURCE: i8 = 32;

struct Site {
    nodes: Nodes,
    /// For each node: its listener with SCRAM, its schema registry, and its metrics.
    addresses: Vec<[SocketAddr; 3]>,
}

#[test]
fn every_feature_works_with_tls_scram_acls_quotas_and_limits() {
    let mut site = Site::start();
    site.run_transactions();
    site.write_a_dead_letter();
    site.register_schemas();
    site.move_a_replica();
    site.repair_a_segment();
    site.undelete_an_open_transaction();
    #[cfg(feature = "tiered")]
    site.tier_a_topic();

    for (id, [_, _, metrics]) in (1..).zip(&site.addresses) {
        let log = site.nodes.log(id);
        assert!(!log.contains("User:broker is Denied"), "{log}");
        let scrape = Http::new(*metrics).get("/metrics").body;
        let mut throttled = scrape.lines().filter(|it| it.starts_with("sordini_quota_throttle"));
        assert_eq!(throttled.find(|it| it.contains("user=\"broker\"")), None);
    }
}

impl Site {
    fn start() -> Self {
        let nodes = Nodes::new();
        let addresses =
            Vec::from_iter(nodes.ids().map(|id| [id; 3].map(|id| nodes.free_address(id))));
        let mut site = Self { nodes, addresses };
        fs::create_dir(site.nodes.home(1).join("bucket")).unwrap();
        (1..=3).for_each(|id| site.start_node(id));
        site.nodes.until("all serve", 1, |client| brokers(client) == [1, 2, 3]);

        // The listener without authentication is open until the ACLs exist.
        let open = site.nodes.addresses(1)[0];
        for user in ["broker", "admin"] {
            let account = "SCRAM-SHA-512=[password=secret]";
            try_run(&format!("configs -b {open} --alter --user {user} --add-config {account}"))
                .unwrap();
        }
        let client = &mut site.nodes.client(1);
        for key in ["producer_byte_rate", "consumer_byte_rate"] {
            limit(client, &[("user", "*")], key, BYTE_RATE);
            for user in ["admin", "ANONYMOUS"] {
                limit(client, &[("user", user)], key, 1000.0 * BYTE_RATE);
            }
        }
        limit(client, &[("ip", "*")], "connection_creation_rate", 1000.0);

        // The brokers' ACL comes first, because the first one of the cluster closes it to all others.
        let of_brokers = "User:broker --operation ClusterAction --cluster";
        let of_clients =
            "User:ANONYMOUS --operation all --cluster --topic * --group * --transactional-id *";
        for acls in [of_brokers, of_clients] {
            until_ok(|| site.try_tool(&format!("acls --add --allow-principal {acls}")));
        }
        site
    }

    fn start_node(&mut self, id: i32) {
        let [clients, controllers] = self.nodes.addresses(id);
        let [secure, registry, metrics] = self.addresses[id as usize - 1];
        let mut settings = vec![
            format!("listeners=PLAINTEXT://{clients},SECURE://{secure},CONTROLLER://{controllers}"),
            format!("ssl.keystore.location={}", store("server-all.pem")),
            format!("ssl.truststore.location={}", store("ca.pem")),
            format!("listener.name.secure.scram-sha-512.sasl.jaas.config={}", jaas("broker")),
            format!("sordini.registry.listener={registry}"),
            format!("sordini.metrics.listener={metrics}"),
        ];
        if cfg!(feature = "tiered") {
            let bucket = self.nodes.home(1).join("bucket");
            settings.extend([
                format!("rsm.config.storage.root={}", bucket.display()),
                "remote.log.storage.system.enable=true".to_owned(),
            ]);
        }
        let fixed = [
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SECURE:SASL_SSL,CONTROLLER:SSL",
            "inter.broker.listener.name=SECURE",
            "sasl.enabled.mechanisms=SCRAM-SHA-512",
            "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512",
            "listener.name.controller.ssl.client.auth=required",
            "ssl.principal.mapping.rules=RULE:.*/controller/",
            "ssl.endpoint.identification.algorithm=",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:admin;User:controller",
            "allow.everyone.if.no.acl.found=true",
            "sordini.registry.security.listener=PLAINTEXT",
            "listener.name.secure.max.connections=10",
            "max.connections.per.ip=500",
            // Fewer partitions and shorter intervals than the defaults save time.
            "offsets.topic.num.partitions=3",
            "transaction.state.log.num.partitions=3",
            "share.coordinator.state.topic.num.partitions=3",
            "rlmm.config.remote.log.metadata.topic.num.partitions=3",
            "remote.log.manager.task.interval.ms=200",
            "log.retention.check.interval.ms=200",
        ];
        let settings = Vec::from_iter(settings.iter().map(String::as_str).chain(fixed));
        self.nodes.start_but(id, &settings);
    }

    fn run_transactions(&self) {
        self.create("transactions", &[1, 2, 3], &[]);
        let bootstrap = &self.nodes.bootstrap();
        let committed: usize = thread::scope(|scope| {
            let producers = Vec::from_iter((0..PRODUCERS).map(|number| {
                scope.spawn(move || {
                    let id = format!("producer-{number}").leak();
                    let mut producer = Transactions::begin(bootstrap, id, "transactions");
                    (0..5).for_each(|_| producer.run_one());
                    producer.committed.len()
                })
            }));
            producers.into_iter().map(|it| it.join().unwrap()).sum()
        });
        let mut reader = Reader::new(bootstrap, "transactions");
        reader.read_all(committed);
        assert_eq!(reader.read.len(), 4 * PRODUCERS);
    }

    fn write_a_dead_letter(&self) {
        self.create("t", &[1], &[]);
        self.create("dlq.t", &[2], &[("errors.deadletterqueue.group.enable", "true")]);
        let configs = [
            ("errors.deadletterqueue.topic.name", "dlq.t"),
            ("errors.deadletterqueue.copy.record.enable", "true"),
        ];
        let mut client = self.nodes.client(1);
        client.configure(GROUP_RESOURCE, "g", &configs);
        let coordinator = until_ok(|| Wanted::Group("g").ask(&mut client).ok_or("no coordinator"));
        Member::open_on(self.nodes.client(coordinator), "a");
        let mut member = Member::resume_on(self.nodes.client(1), "a");
        // The group begins at the end of the topic, as soon as its state exists.
        let offset = until_ok(|| {
            client.produce("t", 0, batch(&[&"x".repeat(900_000)]));
            let fetched = member.fetch(1000, &[]);
            fetched.acquired_records.first().map(|it| it.first_offset).ok_or("no record")
        });
        member.fetch(0, &[(offset, offset, REJECT)]);
        until_equal(|| list_offset(&mut self.nodes.client(2), "dlq.t", -1), 1);
    }

    /// Two of the three brokers forward the request, and read the schema from the leader.
    fn register_schemas(&self) {
        for (number, [_, registry, _]) in self.addresses.iter().enumerate() {
            let schema = format!(r#"{{"type": "fixed", "name": "f", "size": {}}}"#, number + 1);
            let id = Http::new(*registry).register(&format!("s{number}"), "AVRO", &schema);
            let next = self.addresses[(number + 1) % 3][1];
            assert_eq!(Http::new(next).get(&format!("/schemas/ids/{id}")).status, 200);
        }
    }

    fn move_a_replica(&self) {
        self.create("moved", &[1], &[]);
        self.fill("moved");
        self.nodes.client(1).reassign("moved", 1, &[2]);
        let names = || fs::read_dir(self.nodes.home(1).join(METADATA)).unwrap().flatten();
        // A log that is deleted keeps this suffix for a minute.
        until(|| {
            let mut names = names().map(|it| it.file_name().into_string().unwrap());
            !names.any(|it| it.starts_with("moved-0") && !it.ends_with("-delete"))
        });
    }

    fn repair_a_segment(&mut self) {
        self.create("repaired", &[1, 3], &[]);
        self.fill("repaired");
        self.nodes.stop(3);
        let intact = self.nodes.log_of(3, "repaired-0");
        let mut damaged = intact.clone();
        for position in (HEADER_SIZE + 100..intact.len() / 2).step_by(20_011) {
            damaged[position] ^= 1;
        }
        let segment = "repaired-0/00000000000000000000.log";
        fs::write(self.nodes.home(3).join(METADATA).join(segment), damaged).unwrap();
        self.start_node(3);
        self.nodes.until("all are in sync", 3, are_in_sync);
        self.tool("scrub --topic repaired");
        until(|| self.nodes.log_of(3, "repaired-0") == intact);
    }

    fn undelete_an_open_transaction(&self) {
        self.create("deleted", &[2, 1], &[]);
        let bootstrap = self.nodes.bootstrap();
        let mut producer = Transactions::begin(&bootstrap, "undelete", "deleted");
        producer.run_one();
        producer.write_record();
        let request = DeleteTopicsRequest::default()
            .with_topic_names(vec![topic_name("deleted")])
            .with_timeout_ms(30_000);
        assert_eq!(self.nodes.client(1).call(5, &request).responses[0].error_code, 0);
        until_equal(|| list_offset(&mut self.nodes.client(2), "deleted", -1), -1);
        producer.end();
        until_ok(|| self.try_tool("topics --undelete --topic deleted"));
        let mut reader = Reader::new(&bootstrap, "deleted");
        reader.read_all(1);
        assert_eq!(reader.read, ["1"]);
    }

    #[cfg(feature = "tiered")]
    fn tier_a_topic(&self) {
        const EARLIEST_LOCAL: i64 = -4;
        let configs = [
            ("remote.storage.enable", "true"),
            ("segment.bytes", "1048576"),
            ("local.retention.bytes", "1"),
        ];
        self.create("tiered", &[1, 2], &configs);
        self.fill("tiered");
        let half = RECORD_COUNT as i64 / 2;
        until(|| half < list_offset(&mut self.nodes.client(1), "tiered", EARLIEST_LOCAL));
        self.nodes.client(1).reassign("tiered", 1, &[3, 2]);
        until_equal(|| leader(&mut self.nodes.client(3), "tiered"), Some(3));
        let read = self.tool(&format!(
            "consume --topic tiered --from-beginning --max-messages {RECORD_COUNT}"
        ));
        assert_eq!(read.lines().count(), RECORD_COUNT);
    }

    fn create(&self, topic: &'static str, replicas: &[i32], configs: &[(&str, &str)]) {
        let mut client = self.nodes.client(replicas[0]);
        client.create_topic_replicated(topic, replicas, configs);
        until_equal(|| leader(&mut client, topic), Some(replicas[0]));
    }

    fn fill(&self, topic: &str) {
        let size = format!("--num-records {RECORD_COUNT} --record-size {RECORD_SIZE}");
        self.tool(&format!("producer-perf-test --topic {topic} {size} --throughput -1"));
    }

    #[track_caller]
    fn tool(&self, command: &str) -> String {
        self.try_tool(command).unwrap()
    }

    /// Runs a tool as the administrator.
    fn try_tool(&self, command: &str) -> Result<String, String> {
        let path = self.nodes.home(1).join("admin.properties");
        let settings = [
            "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512",
            "ssl.truststore.type=PEM\nssl.endpoint.identification.algorithm=",
            &format!("ssl.truststore.location={}", store("ca.pem")),
            &format!("sasl.jaas.config={}", jaas("admin")),
        ];
        fs::write(&path, settings.join("\n")).unwrap();
        let (server, path) = (self.addresses[0][0], path.display());
        try_run(&format!("{command} --bootstrap-server {server} --command-config {path}"))
    }
}

fn jaas(user: &str) -> String {
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
    format!(r#"{module} required username="{user}" password="secret";"#)
}

/// Returns the standard output of `sordini` with these words, or else its errors.
fn try_run(command: &str) -> Result<String, String> {
    let mut program = Command::new(env!("CARGO_BIN_EXE_sordini"));
    let output = program.args(command.split(' ')).output().unwrap();
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() {
        Ok(text(&output.stdout))
    } else {
        Err(format!("{command}: {}{}", text(&output.stdout), text(&output.stderr)))
    }
}

fn list_offset(client: &mut Client, topic: &str, timestamp: i64) -> i64 {
    let topic = ListOffsetsTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![ListOffsetsPartition::default().with_timestamp(timestamp)]);
    let request =
        ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
    client.call(8, &request).topics[0].partitions[0].offset
}
