//! Three nodes of a side. Each is broker and controller, and has a replica of every partition.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    process::Command,
    thread,
    time::{Duration, Instant},
};

use nix::sys::signal::Signal;

use crate::{
    Result,
    bench::Bench,
    broker::{Broker, Side, Subject},
    client, kafka,
    wire::Wire,
};

const IDS: [i32; 3] = [1, 2, 3];
const LOOPBACK: &str = "127.0.0.1";
/// Clients, controllers and metrics.
const PORTS_EACH: u16 = 3;
const LIMIT: Duration = Duration::from_secs(300);
const PAUSE: Duration = Duration::from_millis(20);

pub(crate) struct Cluster {
    side: Side,
    host: &'static str,
    dir: PathBuf,
    properties: String,
    running: BTreeMap<i32, Broker>,
}

impl Subject for Cluster {
    const LABEL: &str = "three nodes";

    fn nodes(&self) -> Vec<&Broker> {
        self.running.values().collect()
    }
}

impl Cluster {
    /// Fresh nodes with these lines more in their `server.properties`.
    pub(crate) fn start(bench: &Bench, side: Side, properties: &str) -> Result<Cluster> {
        Self::start_at(bench, side, LOOPBACK, properties)
    }

    /// The same for nodes that advertise this address of the machine.
    pub(crate) fn start_at(
        bench: &Bench,
        side: Side,
        host: &'static str,
        properties: &str,
    ) -> Result<Cluster> {
        let voters = IDS.map(|id| format!("{id}@{host}:{}", port(side, id) + 1));
        let mut cluster = Cluster {
            side,
            host,
            dir: bench.dir(side)?,
            properties: format!(
                "controller.quorum.voters={}
default.replication.factor=3
min.insync.replicas=2
offsets.topic.replication.factor=3
transaction.state.log.replication.factor=3
transaction.state.log.min.isr=2
{properties}",
                voters.join(",")
            ),
            running: BTreeMap::new(),
        };
        // No node responds before it has a quorum.
        for id in IDS {
            let node = cluster.spawn(bench, id)?;
            cluster.running.insert(id, node);
        }
        for node in cluster.running.values_mut() {
            node.wait_until_ready()?;
        }
        Ok(cluster)
    }

    /// Starts a node that was killed or stopped, and waits until it responds.
    pub(crate) fn start_again(&mut self, bench: &Bench, id: i32) -> Result<()> {
        let mut node = self.spawn(bench, id)?;
        node.wait_until_ready()?;
        self.running.insert(id, node);
        Ok(())
    }

    /// Starts one more node that is only a broker, and returns at once.
    pub(crate) fn start_broker(&self, bench: &Bench, id: i32) -> Result<Broker> {
        let own = format!(
            "process.roles=broker\nlisteners=PLAINTEXT://127.0.0.1:{}\n",
            port(self.side, id)
        );
        self.spawn_with(bench, id, &own)
    }

    fn spawn(&self, bench: &Bench, id: i32) -> Result<Broker> {
        if self.host == LOOPBACK {
            return self.spawn_with(bench, id, "");
        }
        let port = port(self.side, id);
        let listeners =
            |host| format!("PLAINTEXT://{host}:{port},CONTROLLER://{host}:{}", port + 1);
        let own = format!(
            "listeners={}\nadvertised.listeners={}\n",
            listeners("0.0.0.0"),
            listeners(self.host)
        );
        self.spawn_with(bench, id, &own)
    }

    fn spawn_with(&self, bench: &Bench, id: i32, own: &str) -> Result<Broker> {
        let dir = self.dir.join(id.to_string());
        std::fs::create_dir_all(&dir)?;
        let properties = format!("{}node.id={id}\n{own}", self.properties);
        Broker::spawn(bench, self.side, port(self.side, id), &dir, &properties)
    }

    pub(crate) fn kill(&mut self, id: i32) -> Result<()> {
        self.take(id)?.kill()
    }

    pub(crate) fn stop(&mut self, id: i32) -> Result<()> {
        self.take(id)?.stop()
    }

    /// Sends SIGSTOP to a node, and returns the time until the Metadata of both other nodes names other leaders for all its
    /// partitions. The node is killed afterwards.
    pub(crate) fn freeze(&mut self, id: i32) -> Result<Duration> {
        let victim = self.take(id)?;
        if !Wire::connect(&victim)?.leaders()?.contains(&id) {
            return Err(format!("node {id} leads no partition").into());
        }
        let others = self.running.values().map(Wire::connect);
        let others: Vec<Wire> = others.collect::<Result<_>>()?;
        let begin = Instant::now();
        victim.signal(Signal::SIGSTOP)?;
        for mut other in others {
            while other.leaders()?.iter().any(|&leader| leader < 0 || leader == id) {
                if begin.elapsed() > LIMIT {
                    return Err(format!("{}: no new leaders within {LIMIT:?}", self.side).into());
                }
                thread::sleep(PAUSE);
            }
        }
        Ok(begin.elapsed())
    }

    fn take(&mut self, id: i32) -> Result<Broker> {
        let node = self.running.remove(&id);
        node.ok_or_else(|| format!("node {id} does not run").into())
    }

    /// The node that leads the first partition of a topic.
    pub(crate) fn leader(&self, topic: &str) -> Result<&Broker> {
        let partitions = client::partitions(self, Some(topic))?;
        let leader = partitions.first().and_then(|it| self.running.get(&it.leader));
        leader.ok_or_else(|| format!("{topic} has no leader").into())
    }

    pub(crate) fn others(&self, id: i32) -> impl Iterator<Item = &Broker> {
        self.running.iter().filter(move |(other, _)| **other != id).map(|(_, it)| it)
    }

    /// Whether sordini's balancer has nothing to do.
    pub(crate) fn is_balanced(&self, bench: &Bench) -> Result<bool> {
        let mut describe = Command::new(&bench.sordini);
        let described = kafka::run(describe.args([
            "balance",
            "--describe",
            "--bootstrap-server",
            &self.address(),
        ]))?;
        Ok(described.contains("No move is in progress or planned."))
    }

    /// The controller that decides now.
    pub(crate) fn active_controller(&self, bench: &Bench) -> Result<i32> {
        let mut describe = Command::new(&bench.sordini);
        describe.args(["metadata-quorum", "--bootstrap-server", &self.address()]);
        let described = kafka::run(describe.args(["describe", "--status"]))?;
        let mut lines = described.lines();
        let leader = lines.find_map(|line| line.strip_prefix("LeaderId:"));
        Ok(leader.ok_or("no LeaderId")?.trim().parse()?)
    }

    /// Waits until every partition has all its replicas in sync, and the leader that it was created with.
    pub(crate) fn until_whole(&self) -> Result<()> {
        self.until("all replicas are in sync", |it| {
            it.isr.len() == IDS.len() && it.replicas.first() == Some(&it.leader)
        })
    }

    /// Waits until this holds for every partition.
    pub(crate) fn until(
        &self,
        what: &str,
        holds: impl Fn(&client::Partition) -> bool,
    ) -> Result<()> {
        let begin = Instant::now();
        while !client::partitions(self, None)?.iter().all(&holds) {
            if begin.elapsed() > LIMIT {
                return Err(format!("{}: not within {LIMIT:?}: {what}", self.side).into());
            }
            thread::sleep(PAUSE);
        }
        Ok(())
    }
}

fn port(side: Side, id: i32) -> u16 {
    let before = u16::try_from(id - 1).unwrap_or(0);
    side.port() + PORTS_EACH * before
}
