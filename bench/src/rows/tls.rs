//! Producing and consuming over TLS.

use super::produce::{BARE, KEEP_ONE_GIB, Run, throughput_rows};
use crate::{
    Result,
    bench::Bench,
    client::{self, Load},
    report::{Measured, Wanted},
    secured::{self, Listener, Tls},
    turns::{BySide, in_turns},
    wire::{Acks, Wire},
};

const WRITTEN: &str = "written";
const READ: &str = "read";
const RECORD_SIZE: usize = 1024;

/// Of processor time and throughput.
const WANTED: [Wanted; 2] = [Wanted::RatioAtMost(0.35), Wanted::RatioAtLeast(2.0)];

pub(super) fn measure(bench: &Bench) -> Result<Measured> {
    let records = bench.sizes.load_bytes / RECORD_SIZE as u64;
    let load = Load {
        topic: READ,
        partitions: 1,
        records,
        record_size: RECORD_SIZE,
        settings: &[("acks", "1")],
    };
    let mut brokers = BySide::try_new(&bench.sides, |side| {
        let broker = secured::start(bench, side, &bench.dir(&format!("tls-{side}"))?)?;
        client::create_topic(&broker, WRITTEN, 1, &KEEP_ONE_GIB)?;
        client::create_topic(&broker, READ, 1, &[])?;
        client::produce(&broker, load)?;
        Ok(broker)
    })?;
    let ca = secured::store("ca.pem").display().to_string();
    let secured = [("security.protocol", "ssl"), ("ssl.ca.location", &*ca)];
    let tls = Tls::new()?;
    let load = Load {
        topic: WRITTEN,
        ..load
    };
    let produced = in_turns(&mut brokers, bench.runs, |_, broker| {
        let address = Listener::Ssl.address(broker);
        let settings = &[load.settings, &secured, &[("bootstrap.servers", &address)]].concat();
        Run::after_warm_up(broker, load, || {
            client::produce(broker, Load { settings, ..load })
        })
    })?;
    let bare = in_turns(&mut brokers, bench.runs, |_, broker| {
        let port = Listener::Ssl.port(broker.port());
        Run::after_warm_up(broker, load, || {
            Wire::encrypted(port, &tls)?.produce_all(load, Acks::Leader)
        })
    })?;
    let consumed = in_turns(&mut brokers, bench.runs, |_, broker| {
        let address = Listener::Ssl.address(broker);
        Run::after_warm_up(broker, load, || {
            client::consume_with(&address, READ, records, &secured)
        })
    })?;
    let mut rows = throughput_rows(&produced, WANTED, ", produce");
    rows.extend(throughput_rows(&bare, WANTED, &format!(", produce{BARE}")));
    rows.extend(throughput_rows(&consumed, WANTED, ", consume"));
    Ok(Measured {
        rows,
        runs: bench.runs,
        notes: vec!["acks=1. The certificate has an RSA key of 2048 bits.".into()],
    })
}
