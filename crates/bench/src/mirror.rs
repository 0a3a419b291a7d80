//! Two clusters of one node with a long link between them, and the copying from one to the other: a mirror, or MirrorMaker 2.

use std::{
    fs::{self, File},
    path::PathBuf,
    process::{Child, Command},
};

use crate::{
    Result,
    bench::Bench,
    broker::{self, Broker, Side, Subject},
    kafka::{self, MirrorMaker},
    network::FAR,
};

/// Kafka's default buffers of 100 KiB and less would limit a connection over the link to 3 MB/s.
const SOURCE_PROPERTIES: &str = "socket.send.buffer.bytes=-1\n";

const MIRROR_MAKER_PROPERTIES: &str = "clusters=source,destination
source->destination.enabled=true
source.consumer.receive.buffer.bytes=-1
replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy
sync.group.offsets.enabled=true
emit.heartbeats.enabled=false
sync.topic.acls.enabled=false
tasks.max=2
replication.factor=1
checkpoints.topic.replication.factor=1
offset-syncs.topic.replication.factor=1
config.storage.replication.factor=1
offset.storage.replication.factor=1
status.storage.replication.factor=1
";

/// The distances from the source's first port to the destination's, and to the source's listener for the link.
const DESTINATION_PORT_OFFSET: u16 = 3;
const LINK_PORT_OFFSET: u16 = 6;

pub(crate) struct ClusterPair {
    pub(crate) source: Broker,
    pub(crate) destination: Broker,
    side: Side,
    dir: PathBuf,
    sordini: PathBuf,
    mirror_maker: Option<Child>,
}

impl ClusterPair {
    /// Starts both clusters. Nothing is copied yet.
    pub(crate) fn start(bench: &Bench, side: Side) -> Result<ClusterPair> {
        let (dir, port) = (bench.dir(side)?, side.port());
        let spawn = |name: &str, port, properties: &str| {
            fs::create_dir(dir.join(name))?;
            Broker::spawn(bench, side, port, &dir.join(name), properties)
        };
        let near = format!("PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{}", port + 1);
        let listeners = format!(
            "listeners={near},FAR://0.0.0.0:{}
advertised.listeners={near},FAR://{}
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,FAR:PLAINTEXT
{SOURCE_PROPERTIES}",
            port + LINK_PORT_OFFSET,
            far_address(side)
        );
        let mut source = spawn("source", port, &listeners)?;
        let mut destination = spawn("destination", port + DESTINATION_PORT_OFFSET, "")?;
        source.wait_until_ready()?;
        destination.wait_until_ready()?;
        let sordini = bench.sordini.clone();
        Ok(ClusterPair { source, destination, side, dir, sordini, mirror_maker: None })
    }

    /// Begins to copy all topics that the source has now.
    pub(crate) fn start_copying(&mut self) -> Result<()> {
        let (file, source) = (self.dir.join("mirror.properties"), far_address(self.side));
        if self.side != Side::Kafka {
            fs::write(&file, format!("bootstrap.servers={source}\n"))?;
            kafka::run(self.tool().args(["--create", "--mirror-config"]).arg(&file))?;
            return kafka::run(self.tool().args(["--start", "--topics", ".*"])).map(drop);
        }
        let addresses = format!(
            "source.bootstrap.servers={source}\ndestination.bootstrap.servers={}\n",
            self.destination.address()
        );
        fs::write(&file, addresses + MIRROR_MAKER_PROPERTIES)?;
        let log = File::create(self.dir.join("mirror-maker.log"))?;
        let mut command = MirrorMaker::fetch()?.command(&file);
        self.mirror_maker = Some(broker::spawn_tied(&mut command, log)?);
        Ok(())
    }

    /// The processes that the copy needs.
    pub(crate) fn destination_pids(&self) -> Vec<u32> {
        self.mirror_maker.iter().map(Child::id).chain([self.destination.pid()]).collect()
    }

    /// The time up to which sordini's mirror has everything, in milliseconds since the epoch.
    pub(crate) fn recovery_point_ms(&self) -> Result<Option<i64>> {
        let described = kafka::run(self.tool().args(["--describe", "--json"]))?;
        let mirrors: serde_json::Value = serde_json::from_str(&described)?;
        Ok(mirrors[0]["recovery_point_ms"].as_i64())
    }

    /// Stops sordini's mirror, and returns when all its partitions take writes.
    pub(crate) fn stop_mirror(&self) -> Result<()> {
        kafka::run(self.tool().args(["--stop", "--topics", ".*"])).map(drop)
    }

    fn tool(&self) -> Command {
        let mut tool = Command::new(&self.sordini);
        tool.args(["cluster-mirrors", "--mirror", "bench", "--bootstrap-server"]);
        tool.arg(self.destination.address());
        tool
    }
}

impl Drop for ClusterPair {
    fn drop(&mut self) {
        if let Some(mirror_maker) = &mut self.mirror_maker {
            let _ = mirror_maker.kill();
            let _ = mirror_maker.wait();
        }
    }
}

fn far_address(side: Side) -> String {
    format!("{}:{}", FAR.host, side.port() + LINK_PORT_OFFSET)
}
