//! Sources that differ from a small sordini: other vendors' habits, a slow bucket, a vendor's client file, and many topics.

use std::{
    io::{self, Read, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    thread,
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use kafka_protocol::{
    messages::{
        DescribeConfigsRequest, FetchRequest, ListOffsetsRequest, ResponseHeader,
        fetch_response::PartitionData,
    },
    protocol::{Decodable, Encodable, HeaderVersion, Request},
};
use protocol::batch::{BatchBuilder, BatchHeader};

use super::{
    site::{Site, assert_has},
    source_with,
};
use crate::common::{Client, framed, nodes::Nodes, wait::until_equal};

/// A change that a relay makes to each response of the source.
type Habit = fn(&mut RelayedResponse);

struct RelayedResponse {
    key: i16,
    version: i16,
    frame: Bytes,
}

#[test]
fn values_that_only_redpanda_accepts_do_not_block_a_topic() {
    let (source, relay) = source_behind_relay(|response| {
        response.change::<DescribeConfigsRequest>(|described| {
            for entry in described.results.iter_mut().flat_map(|it| &mut it.configs) {
                match entry.name.as_str() {
                    "delete.retention.ms" | "min.cleanable.dirty.ratio" | "segment.ms" => {
                        entry.value = Some("-1".into())
                    }
                    "compression.type" => entry.value = Some("none".into()),
                    _ => (),
                }
            }
        });
    });
    source.client().create_topic("t", 1);
    source.write("t", &["a"]);
    let copy = Site::new();
    copy.connect(relay, "");
    copy.mirror("--start --topics t");
    copy.until_recovery_point();
    assert_eq!(copy.read("t"), ["a"]);
    assert_has(
        &copy.run("topics", "--describe --topic t").unwrap(),
        "delete.retention.ms=3153600000000",
    );
}

/// Each transaction of Redpanda begins with an offset that is never served. Here, that is each even offset.
#[test]
fn the_recovery_point_advances_while_the_source_keeps_skipping_offsets() {
    let (source, relay) = source_behind_relay(|response| {
        response.change_records(|data| {
            let mut rest = data.records.take().unwrap_or_default();
            let mut served = BytesMut::new();
            while let Ok(header) = BatchHeader::parse(&rest) {
                let batch = rest.split_to(header.size.min(rest.len()));
                if header.base_offset % 2 == 1 {
                    served.extend_from_slice(&batch);
                }
            }
            data.records = Some(served.freeze());
        });
        if response.key == ListOffsetsRequest::KEY {
            // Time must pass: on a long link, new offsets are skipped during each step of a round.
            thread::park_timeout(Duration::from_millis(200));
        }
    });
    source.client().create_topic_with("t", 1, &[("cleanup.policy", "compact")]);
    let (mut writer, copy) = (source.client(), Site::new());
    let mut record = BatchBuilder::new();
    record.push(network::clock::now(), Some(b"key".as_slice()), Some(b"value".as_slice()), &[]);
    let record = record.build().unwrap().bytes().clone();
    thread::scope(|scope| {
        let waiter = scope.spawn(|| {
            copy.connect(relay, "");
            copy.mirror("--start --topics t");
            source.commit("job", "t", 2);
            copy.until_committed("job", "t", 2);
        });
        while !waiter.is_finished() {
            for _ in 0..2 {
                writer.produce("t", 0, record.clone());
            }
            // Time must pass, or the writer would take a core.
            thread::park_timeout(Duration::from_millis(10));
        }
    });
    copy.mirror("--stop --drain --topics t");
    assert!(source.offsets("t", 0).end <= copy.offsets("t", 0).end);
}

/// Apache Kafka responds without records and without an error if its bucket has not given them within 500 ms.
#[test]
fn a_tiered_source_that_withholds_large_responses_is_copied() {
    let (source, relay) = source_behind_relay(|response| {
        response.change_records(|data| drop(data.records.take_if(|it| 300_000 < it.len())));
    });
    source.client().create_topic("t", 1);
    for _ in 0..40 {
        source.write("t", &[&"x".repeat(50_000)]);
    }
    let copy = Site::new();
    copy.connect(relay, "");
    copy.mirror("--start --topics t");
    copy.until_copied(&source, "t", 0);
}

#[test]
fn a_vendors_client_file_works_and_its_unused_settings_are_named() {
    let (source, copy) = (source_with(&[]), Site::new());
    let created = copy.connect(
        source.servers(),
        "acks=all
         client.dns.lookup=use_all_dns_ips
         session.timeout.ms=45000
         ssl.protocol=TLSv1.3
         schema.registry.url=https://registry.invalid
         basic.auth.user.info=key:geheim",
    );
    assert_has(
        &created,
        "left out: acks, basic.auth.user.info, client.dns.lookup, schema.registry.url,",
    );
    assert!(!created.contains("geheim"), "{created}");
    copy.mirror("--start --topics t");
    copy.until_copied(&source, "t", 0);
}

#[test]
fn a_failback_of_many_topics_needs_no_list_of_their_names() {
    let (source, old) = (Site::new(), Site::new());
    let mut request = Client::new_topic("shop.eu.orders.v1.0", 1, &[]).with_timeout_ms(100_000);
    let more =
        (1..400).map(|it| Client::new_topic(&format!("shop.eu.orders.v1.{it}"), 1, &[]).topics);
    request.topics.extend(more.flatten());
    for site in [&source, &old] {
        assert!(site.client().call(7, &request).topics.iter().all(|it| it.error_code == 0));
    }
    source.write("shop.eu.orders.v1.399", &["new"]);
    old.client().create_topic("own", 1);

    assert_has(&old.copy(&source, ".*"), "are not copied");
    assert_has(
        &old.mirror("--start --topics .* --take-over"),
        "Copying 400 topic(s) from the end here",
    );
    until_equal(|| old.read("shop.eu.orders.v1.399").join(" "), "new".to_owned());
    assert_eq!(old.write("own", &["a"]), 0, "the source lacks this topic, so it stays writable");
}

/// Starts a source that advertises a relay with this habit. Returns it with the relay's address.
fn source_behind_relay(habit: Habit) -> (Site, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let (relay, nodes) = (listener.local_addr().expect("it is bound"), Nodes::new());
    let broker = nodes.addresses(1)[0];
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            thread::spawn(move || forward(client, broker, habit));
        }
    });
    (Site::of(nodes, 1, &[&format!("advertised.listeners=PLAINTEXT://{relay}")]), relay)
}

/// Returns when either side has closed its connection.
fn forward(mut client: TcpStream, broker: SocketAddr, habit: Habit) -> io::Result<()> {
    let mut broker = TcpStream::connect(broker)?;
    loop {
        let request = read_frame(&mut client)?;
        broker.write_all(&framed(&request))?;
        let [key, version] = [0, 2].map(|at| i16::from_be_bytes([request[at], request[at + 1]]));
        let mut response = RelayedResponse { key, version, frame: read_frame(&mut broker)? };
        habit(&mut response);
        client.write_all(&framed(&response.frame))?;
    }
}

fn read_frame(socket: &mut TcpStream) -> io::Result<Bytes> {
    let mut size = [0; 4];
    socket.read_exact(&mut size)?;
    let mut frame = vec![0; u32::from_be_bytes(size) as usize];
    socket.read_exact(&mut frame)?;
    Ok(frame.into())
}

impl RelayedResponse {
    /// Changes the response if its request was an `R`.
    fn change<R: Request>(&mut self, change: impl FnOnce(&mut R::Response)) {
        if self.key != R::KEY {
            return;
        }
        let header_version = R::Response::header_version(self.version);
        let header = ResponseHeader::decode(&mut self.frame, header_version).expect("a header");
        let mut body = R::Response::decode(&mut self.frame, self.version).expect("a response");
        change(&mut body);
        let mut frame = BytesMut::new();
        header.encode(&mut frame, header_version).expect("it encodes");
        body.encode(&mut frame, self.version).expect("it encodes");
        self.frame = frame.freeze();
    }

    fn change_records(&mut self, change: fn(&mut PartitionData)) {
        self.change::<FetchRequest>(|fetched| {
            fetched.responses.iter_mut().flat_map(|it| &mut it.partitions).for_each(change);
        });
    }
}
