//! The kernel's own network, which loses packets. Connecting hangs, TCP repeats itself ever more slowly, and one side keeps
//! a connection that the other side has forgotten.
//!
//! Every node has a network namespace, and the clients have that of the test. Each of them has a cable to a router.
//!
//! - The test runs in a second process, as root of a user namespace. It needs no privileges, and it cannot change or reach
//!   the host's network.
//! - That process is the first of a PID namespace, so the kernel kills all nodes when it ends.
//! - Only the router drops packets. A sender's own kernel would tell TCP of the loss.
//! - Faults are made of `htb` and `u32`, because small kernels lack `netem`.

use std::{
    env,
    fs::File,
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    process::{self, Command},
};

use crate::{
    common::wait::WAIT_TIMEOUT,
    network::{Addresses, CLIENTS, Way},
    nodes::IDS,
};

/// The variable that tells the second process its directory. A file in that directory keeps each namespace alive.
const DIRECTORY: &str = "SORDINI_TEST_NAMESPACES";

/// The router's namespace has a number, as those of the nodes have.
const ROUTER: i32 = 255;

/// Uses everything once that a machine may lack.
const PROBE: &str = "
    nsenter --version
    echo 1 > /proc/sys/net/ipv4/ip_forward
    ip link add name one type veth peer name other
    tc qdisc add dev one root handle 1: htb
    tc filter add dev one parent 1: protocol ip u32 match u32 0 0 flowid 1:1";

/// The router's queues before each cable. Packets that no filter sends there pass at once.
const SLOW: &str = "1:1";
const LOST: &str = "1:2";

/// Matches one of 128 packets of a connection, by the counter in the IP header.
const SOME_PACKETS: &str = "match u16 7 0x7f at 4";

pub(crate) struct Kernel {
    dir: PathBuf,
}

/// Runs the test with this full name again, in namespaces, where it calls `test`. Skips it on a machine without them.
pub(crate) fn with_network(name: &str, test: impl FnOnce(Kernel)) {
    if let Some(dir) = env::var_os(DIRECTORY) {
        assert_eq!(process::id(), 1, "only the test may set {DIRECTORY}");
        return test(Kernel::new(dir.into()));
    }
    if let Err(why) = try_script(unshared().arg("sh"), PROBE) {
        let needs = "user namespaces, util-linux and iproute2";
        return crate::common::skip(format_args!("losing packets needs {needs}: {why}"));
    }
    let dir = tempfile::tempdir().expect("a directory");
    let ended = unshared()
        .arg(env::current_exe().expect("this program"))
        .args([name, "--exact", "--nocapture"])
        .env(DIRECTORY, dir.path())
        .output()
        .expect("the test runs");
    eprint!("{}", String::from_utf8_lossy(&ended.stderr));
    assert!(ended.status.success(), "{name}: {}", ended.status);
    let has_run = dir.path().join(ROUTER.to_string()).exists();
    assert!(has_run, "no test has the name {name}");
}

impl Kernel {
    fn new(dir: PathBuf) -> Self {
        let kernel = Self { dir };
        kernel.create_namespace(ROUTER);
        kernel.run(
            ROUTER,
            "echo 1 > /proc/sys/net/ipv4/ip_forward
             ip route add unreachable default",
        );
        kernel.lay_cable(CLIENTS);
        kernel
    }

    /// Gives a node a machine that has just started: its kernel knows of no connection.
    pub(crate) fn add(&self, node: i32) -> Addresses {
        self.create_namespace(node);
        self.lay_cable(node);
        let own = [24092, 24093].map(|port| SocketAddr::from((host(node), port)));
        Addresses { own, advertised: own }
    }

    /// Takes a node's machine away. No connection is closed. The router says "no route to host", about once a second.
    pub(crate) fn remove(&self, node: i32) {
        self.run(ROUTER, &format!("ip link delete to{node}"));
        let namespace = self.namespace(node);
        self.run(CLIENTS, &format!("umount --no-mtab '{namespace}'"));
    }

    /// `nsenter` becomes the program, so signals reach the program itself.
    pub(crate) fn command(&self, party: i32, program: &str) -> Command {
        if party == CLIENTS {
            return Command::new(program);
        }
        let mut command = Command::new("nsenter");
        command.args([&format!("--net={}", self.namespace(party)), program]);
        command
    }

    /// Changes a way that is open. A slow way also loses some packets.
    pub(crate) fn set(&self, from: i32, to: i32, way: Way) {
        let filter = filter(from, to);
        let script = match way {
            Way::Open => return,
            Way::Slow => format!("{filter} {SOME_PACKETS} flowid {LOST}\n{filter} flowid {SLOW}"),
            Way::Cut => format!("{filter} flowid {LOST}"),
        };
        self.run(ROUTER, &script);
    }

    /// Cuts the connections that one party has made to another so far, as a firewall that has forgotten them. Works once.
    pub(crate) fn cut_old_connections(&self, from: i32, to: i32) {
        // The ports of the old connections are 32768 and above.
        self.run(from, "echo 24100 24999 > /proc/sys/net/ipv4/ip_local_port_range");
        let filter = filter(from, to);
        self.run(ROUTER, &format!("{filter} match ip sport 32768 0x8000 flowid {LOST}"));
    }

    pub(crate) fn heal(&self) {
        for to in IDS.into_iter().chain([CLIENTS]) {
            self.run(ROUTER, &format!("tc filter delete dev to{to} parent 1:"));
        }
    }

    fn create_namespace(&self, party: i32) {
        let namespace = self.namespace(party);
        File::create(&namespace).expect("a file");
        self.run(CLIENTS, &format!("unshare --net='{namespace}' true"));
    }

    fn lay_cable(&self, party: i32) {
        let (host, router) = (host(party), self.namespace(ROUTER));
        let near_end = format!(
            "ip link set lo up
             ip link add name cable type veth peer name to{party} netns '{router}'
             ip address add {host}/24 dev cable
             ip link set cable up
             ip route add default via 10.0.{party}.1"
        );
        self.run(party, &near_end);
        let far_end = format!(
            "tc qdisc add dev to{party} root handle 1: htb
             tc class add dev to{party} parent 1: classid {SLOW} htb rate 10mbit
             tc class add dev to{party} parent 1: classid {LOST} htb rate 10mbit
             tc qdisc add dev to{party} parent {LOST} pfifo limit 0
             ip address add 10.0.{party}.1/24 dev to{party}
             ip link set to{party} up"
        );
        self.run(ROUTER, &far_end);
    }

    fn namespace(&self, party: i32) -> String {
        format!("{}/{party}", self.dir.display())
    }

    fn run(&self, party: i32, script: &str) {
        if let Err(why) = try_script(&mut self.command(party, "sh"), script) {
            panic!("{script}: {why}");
        }
    }
}

/// The beginning of a command that picks the packets of one way.
fn filter(from: i32, to: i32) -> String {
    let from = host(from);
    format!("tc filter add dev to{to} parent 1: protocol ip prio 1 u32 match ip src {from}")
}

fn host(party: i32) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, u8::try_from(party).expect("few nodes"), 2)
}

/// Runs its arguments in new namespaces, and kills them if this process is killed.
fn unshared() -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "unshare", "--map-root-user"]);
    command.args(["--net", "--mount-proc", "--pid", "--kill-child"]);
    command
}

/// Stops at the first line that fails, and returns its complaint.
fn try_script(shell: &mut Command, script: &str) -> Result<(), String> {
    // `tc` is not in the path of ordinary users.
    let script = format!("PATH=$PATH:/usr/sbin:/sbin\n{script}");
    let ended = shell.args(["-ec", &script]).output();
    let ended = ended.map_err(|err| format!("{:?}: {err}", shell.get_program()))?;
    match ended.status.success() {
        true => Ok(()),
        false => Err(String::from_utf8_lossy(&ended.stderr).trim().to_owned()),
    }
}

mod tests {
    use std::{
        io::{ErrorKind, Read, Write},
        net::TcpStream,
        process::Stdio,
        time::Duration,
    };

    use super::*;
    use crate::{SETTINGS, common::small_disk::SmallDisk, network::Network, nodes::Nodes, wait};

    /// How long a test listens to be sure that nothing comes.
    const SILENCE: Duration = Duration::from_millis(300);

    /// The namespaces of a test get a copy of each mount, also of the disks of other tests.
    #[test]
    fn a_disk_returns_from_a_power_cut_while_a_namespace_has_its_mount() {
        let Some(disk) = SmallDisk::new(16 << 20) else {
            return;
        };
        let mut holder = Command::new("unshare")
            .args(["--mount", "sh", "-c", "echo && cat"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("it starts");
        let mut output = holder.stdout.take().expect("a pipe");
        output.read_exact(&mut [0]).expect("the namespace exists");

        disk.cut_power();
        disk.restore_power();
        File::create(disk.path().join("new")).expect("the disk takes writes");
        holder.wait().expect("it exits at the end of its input");
    }

    #[test]
    fn a_cut_loses_the_packets_of_one_way() {
        let name = "kernel::tests::a_cut_loses_the_packets_of_one_way";
        with_network(name, |kernel| {
            let (nodes, address) = listening(kernel);
            for (from, to) in [(CLIENTS, 1), (1, CLIENTS)] {
                nodes.network.set(from, to, Way::Cut);
                assert_eq!(failure(address, SILENCE), Some(ErrorKind::TimedOut));
                assert_eq!(failure(nodes.addresses()[&2], WAIT_TIMEOUT), None);
                nodes.network.heal();
                assert_eq!(failure(address, WAIT_TIMEOUT), None);
            }
            nodes.network.set(CLIENTS, 1, Way::Slow);
            wait("a slow way loses a SYN", || {
                failure(address, SILENCE) == Some(ErrorKind::TimedOut)
            });
            assert_eq!(failure(address, WAIT_TIMEOUT), None);
        });
    }

    #[test]
    fn a_lost_machine_leaves_connections_half_open() {
        let name = "kernel::tests::a_lost_machine_leaves_connections_half_open";
        with_network(name, |kernel| {
            let (mut nodes, address) = listening(kernel);
            let mut socket = TcpStream::connect(address).expect("the node listens");
            nodes.network.kernel().remove(1);
            nodes.kill(1);
            assert_eq!(failure(address, WAIT_TIMEOUT), Some(ErrorKind::HostUnreachable));
            nodes.network.add(1);
            let hear = |mut socket: &TcpStream, timeout| {
                socket.set_read_timeout(Some(timeout)).expect("above 0");
                socket.read(&mut [0]).map_err(|err| err.kind())
            };
            assert_eq!(hear(&socket, SILENCE), Err(ErrorKind::WouldBlock));
            socket.write_all(&[0]).expect("the connection seems open");
            assert_eq!(hear(&socket, WAIT_TIMEOUT), Err(ErrorKind::ConnectionReset));
        });
    }

    /// Three nodes, and the address of node 1.
    fn listening(kernel: Kernel) -> (Nodes, SocketAddr) {
        let mut nodes = Nodes::new(Network::Kernel(kernel));
        for id in IDS {
            nodes.start(id, &SETTINGS);
        }
        let addresses = nodes.addresses();
        for address in addresses.values() {
            wait("a node listens", || failure(*address, WAIT_TIMEOUT).is_none());
        }
        (nodes, addresses[&1])
    }

    fn failure(address: SocketAddr, timeout: Duration) -> Option<ErrorKind> {
        let connected = TcpStream::connect_timeout(&address, timeout);
        connected.err().map(|err| err.kind())
    }
}
