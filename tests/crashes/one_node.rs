//! One node, a cluster of one, is killed again and again: while it works, and while it starts.

use std::{
    collections::BTreeMap,
    net::{SocketAddr, TcpStream},
    path::Path,
    process::Child,
    thread,
    time::Duration,
};

use crate::{
    Run, SETTINGS,
    clients::Generation,
    common::{Client, ports::free_address, requests::Random},
    link::{Link, Shared, StopAtEnd},
    processes, reading, wait,
    workload::Workload,
};

/// How often it is killed unless `KILLS` says otherwise.
const KILLS: usize = 8;

/// A node that has this address answers at once or is gone.
const ANSWER_MAX: Duration = Duration::from_secs(20);

#[test]
fn exactly_once_whenever_it_is_killed() {
    let run = Run::new(KILLS);
    let mut random = Random::new(run.seed);
    let dir = tempfile::tempdir().expect("a directory");
    let broker = Broker { dir: dir.path(), address: free_address([127, 0, 0, 1]) };
    let mut process = broker.start();
    let workload = Workload::prepare(&mut broker.client());
    let addresses = BTreeMap::from([(1, broker.address)]);
    let shared = Shared::new(addresses.clone(), ANSWER_MAX);
    thread::scope(|scope| {
        // Whatever happens here, nobody is waited for who waits for a broker.
        let _stop = StopAtEnd(&shared);
        let generations = [Generation::First, Generation::Second];
        workload.start(scope, &shared, generations, &mut random);
        for _ in 0..run.kills {
            match random.below(8) {
                // Time must pass: the kill is to hit the startup at a random moment.
                0 => thread::park_timeout(Duration::from_millis(random.below(200) as u64)),
                _ => {
                    broker.wait_until_it_listens();
                    shared.wait_for_answers(random.below(600) as u64);
                }
            }
            if shared.is_stopped() {
                break;
            }
            processes::kill(&mut process.0);
            process = broker.start();
        }
        broker.wait_until_it_listens();
        shared.wait_for_answers(500);
        Workload::until_each_kind_commits(&shared);
        assert!(!shared.is_stopped(), "a client has failed");
    });

    let reader = Shared::new(addresses, ANSWER_MAX);
    let mut link = Link::new(&reader, run.seed);
    let places = workload.places();
    let world = reading::settled(&mut link, &places, &workload.chains);
    processes::kill(&mut process.0);
    process = broker.start();
    let again = reading::settled(&mut link, &places, &workload.chains);
    world.assert_same(&again);
    processes::kill(&mut process.0);

    let mut faults = workload.faults(&run, &shared, &world);
    faults.extend(processes::complaints(&broker.dir.join("log")));
    if !faults.is_empty() {
        panic!("{run}: {faults:#?}, see {}", dir.keep().display());
    }
}

/// Where the program runs, one process after the other.
struct Broker<'a> {
    dir: &'a Path,
    address: SocketAddr,
}

struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        // It may have been killed already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Broker<'_> {
    fn start(&self) -> Process {
        let own = [
            format!("log.dirs={}", self.dir.join("data").display()),
            format!("listeners=PLAINTEXT://{}", self.address),
        ];
        let settings = own.iter().map(String::as_str).chain(SETTINGS);
        Process(processes::run(&self.dir.join("log"), settings))
    }

    fn wait_until_it_listens(&self) {
        wait("it listens", || TcpStream::connect(self.address).is_ok());
    }

    fn client(&self) -> Client {
        self.wait_until_it_listens();
        Client::connect(self.address)
    }
}
