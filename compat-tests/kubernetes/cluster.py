"""A Kubernetes of the tests' own, with one machine: the real API server, scheduler, controllers, kubelet, kube-proxy and CoreDNS.

It shares its namespaces with the tests, which therefore resolve the cluster's names and reach its addresses. Its network has no way out.
The machine's own network, control groups and kernel settings stay as they are. All processes end with the tests.
"""

import contextlib
import json
import os
import pathlib
import secrets
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from functools import partial
from typing import Any

import pytest

from harness import TESTS
from harness.checks import wait_for
from harness.commands import run
from image import engine
from image.engine import CACHE
from kubernetes.helm import CHART, VERSION, image_tag, install_helm

Object = dict[str, Any]

ADDRESS = "10.240.0.1"
# For load balancers.
EXTERNAL_NETWORK = "192.0.2"
POD_NETWORK = "10.244.0.0/24"
SERVICE_NETWORK = "10.96.0.0/16"
# The domain never resolves.
REPOSITORY = "registry.invalid/sordini"
PAUSE = "registry.invalid/pause:1"
UNSHARE = [*engine.UNSHARE, "--uts", "--ipc", "--cgroup"]
CONTROLLERS = ("cpu", "cpuacct", "cpuset", "memory", "devices", "freezer", "blkio", "pids", "name=systemd")
CGROUPS = pathlib.Path("/sys/fs/cgroup")
# The kubelet writes these, and no namespace has its own.
SHARED_SETTINGS = ("vm/overcommit_memory", "vm/panic_on_oom", "kernel/panic", "kernel/panic_on_oops", "kernel/keys/root_maxkeys",
                   "kernel/keys/root_maxbytes")
START_TIMEOUT_S = 180


@contextlib.contextmanager
def namespaces(config: pytest.Config, _items: list[pytest.Item]) -> Iterator[list[str]]:
    """The tests get new namespaces, and new control groups that they see as the roots. KUBERNETES_HOME has images.tar."""
    engine.skip_without_engine()
    if not (CGROUPS / "memory").is_dir():
        pytest.skip("Kubernetes needs control groups of version 1 here")
    install_helm()
    subprocess.run([TESTS / "image/prepare", "kubernetes", "kafka"], check=True)
    with tempfile.TemporaryDirectory(prefix="compat-") as home:
        # Between two releases, a packaged chart names another tag than the plain manifest.
        tags = {VERSION, image_tag(config.option.chart or CHART)}
        # Docker's daemon leaves firewall rules in its network namespace, so Kubernetes gets another.
        save = f"from kubernetes.cluster import save_images; save_images({tags!r})"
        subprocess.run([*engine.UNSHARE, sys.executable, "-c", save], cwd=home, env=os.environ | {"PYTHONPATH": str(TESTS)}, check=True)
        with control_groups() as groups:
            join = 'for group in $0; do echo $$ >"$group/cgroup.procs"; done; exec "$@"'
            yield ["sh", "-ec", join, " ".join(map(str, groups)), *UNSHARE, "env", f"KUBERNETES_HOME={home}"]


IN_KUBERNETES = pytest.mark.inside.with_args(namespaces)


def save_images(tags: set[str]) -> None:
    """Writes images.tar. The caller is in the namespaces of `engine.UNSHARE`."""
    names = [f"{REPOSITORY}:{tag}" for tag in tags]
    with engine.engine():
        engine.build_around_binary()
        for name in names:
            engine.docker("tag", engine.IMAGE, name)
        engine.docker("build", "-q", "-t", PAUSE, "-", input='FROM debian:bookworm-slim\nUSER 65535\nENTRYPOINT ["sleep", "infinity"]\n')
        engine.docker("save", "-o", "images.tar", *names, PAUSE)
        engine.docker("rmi", *names, PAUSE)


@contextlib.contextmanager
def control_groups() -> Iterator[list[pathlib.Path]]:
    own = {name: path for _, names, path in (line.split(":") for line in pathlib.Path("/proc/self/cgroup").read_text().split())
           for name in names.split(",")}
    groups = [CGROUPS / name.removeprefix("name=") / own[name][1:] / f"sordini-kubernetes-{os.getpid()}" for name in CONTROLLERS]
    try:
        for group in groups:
            group.mkdir(exist_ok=True)
            for name in ("cpuset.cpus", "cpuset.mems"):
                if (group / name).exists():
                    (group / name).write_text((group.parent / name).read_text())
        yield groups
    finally:
        for group in groups:
            # The last processes may still be exiting.
            wait_for(partial(remove, group))


def remove(group: pathlib.Path) -> None:
    if group.exists():
        run("find", str(group), "-depth", "-type", "d", "-delete")


def start() -> None:
    """Starts Kubernetes in the current directory, which has images.tar. The caller is in the enclosure `namespaces`."""
    home = pathlib.Path.cwd()
    os.environ |= {"PATH": f"{CACHE}/kubernetes/bin:{os.environ['PATH']}:/usr/sbin", "KUBECONFIG": f"{home}/kubeconfig",
                   "KUBECACHEDIR": f"{home}/cache", "HELM_CACHE_HOME": f"{home}/cache", "HELM_CONFIG_HOME": f"{home}/cache"}
    isolate()
    configure(home)
    daemon("etcd", "--data-dir=/run/etcd")
    daemon("containerd", "--config=containerd.toml")
    daemon("kube-apiserver", "--etcd-servers=http://localhost:2379", f"--advertise-address={ADDRESS}", "--cert-dir=certs",
           "--token-auth-file=tokens", "--authorization-mode=RBAC", f"--service-cluster-ip-range={SERVICE_NETWORK}",
           "--service-account-issuer=https://kubernetes.default.svc", "--service-account-key-file=accounts.key",
           "--service-account-signing-key-file=accounts.key", "--kubelet-preferred-address-types=InternalIP")
    wait_for(lambda: run("ctr", "--namespace=k8s.io", "images", "import", "images.tar"), START_TIMEOUT_S)
    wait_for(lambda: run("kubectl", "get", "--raw=/readyz"), START_TIMEOUT_S)
    client, alone = "--kubeconfig=kubeconfig", ("--leader-elect=false", "--secure-port=0")
    daemon("kube-controller-manager", client, *alone, "--service-account-private-key-file=accounts.key",
           "--root-ca-file=certs/apiserver.crt", f"--flex-volume-plugin-dir={home}/plugins")
    daemon("kube-scheduler", client, *alone)
    daemon("kubelet", client, "--config=kubelet.json", f"--node-ip={ADDRESS}", f"--volume-plugin-dir={home}/plugins")
    # The zeros leave the machine's settings alone.
    daemon("kube-proxy", client, "--proxy-mode=nftables", f"--cluster-cidr={POD_NETWORK}", "--oom-score-adj=0",
           "--conntrack-max-per-core=0", "--conntrack-tcp-timeout-established=0", "--conntrack-tcp-timeout-close-wait=0")
    daemon("coredns", "-conf=Corefile")
    wait_for(lambda: run("kubectl", "wait", "--for=condition=Ready", "node/node", "--timeout=5s"), START_TIMEOUT_S)
    apply({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "kubernetes.io/no-provisioner",
           "allowVolumeExpansion": True,
           "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}},
          *(volume(new_disk()) for _ in range(80)))


def isolate() -> None:
    run("hostname", "node")
    routes = [f"route add {network} dev node0" for network in (SERVICE_NETWORK, f"{EXTERNAL_NETWORK}.0/24")]
    links = ["link set lo up", "link add node0 up type bridge", f"address add {ADDRESS}/24 dev node0"]
    run("ip", "-batch", "-", input="\n".join([*links, *routes, ""]))
    pathlib.Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    # The volumes are in memory, because the balancer moves nothing to a file system that is nearly full.
    for directory in ("/run", "/var/lib", "/var/log", str(CGROUPS), "disks"):
        run("mount", "--mkdir", "-t", "tmpfs", "tmpfs", directory)
    for name in CONTROLLERS:
        run("mount", "--mkdir", "-t", "cgroup", "-o", name, "cgroup", str(CGROUPS / name.removeprefix("name=")))
    for name in SHARED_SETTINGS:
        cover(f"/proc/sys/{name}", pathlib.Path(f"/proc/sys/{name}").read_text())
    cover("/etc/resolv.conf", f"nameserver {ADDRESS}\n")
    cover("/etc/hosts", "127.0.0.1 localhost node\n")
    run("mount", "--make-rshared", "/")


def cover(path: str, text: str) -> None:
    """Puts a file of the same name in the current directory over `path`."""
    own = pathlib.Path(os.path.basename(path))
    own.write_text(text)
    run("mount", "--bind", str(own), path)


def configure(home: pathlib.Path) -> None:
    token = secrets.token_hex()
    run("openssl", "genrsa", "-out", "accounts.key", "2048")
    (home / "cni").mkdir()
    files = {
        "tokens": f"{token},admin,admin,system:masters\n",
        "kubeconfig": json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test", "users": [{"name": "admin", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
            "clusters": [{"name": "test", "cluster": {"server": f"https://{ADDRESS}:6443",
                                                      "certificate-authority": f"{home}/certs/apiserver.crt"}}]}),
        "cni/pods.conflist": json.dumps({
            "cniVersion": "1.0.0", "name": "pods",
            "plugins": [{"type": "bridge", "bridge": "cni0", "isDefaultGateway": True, "hairpinMode": True,
                         "ipam": {"type": "host-local", "subnet": POD_NETWORK}}]}),
        "containerd.toml": f"""
            version = 2
            root = "{home}/containerd"
            disabled_plugins = ["io.containerd.internal.v1.opt"]
            [plugins."io.containerd.grpc.v1.cri"]
            sandbox_image = "{PAUSE}"
            restrict_oom_score_adj = true
            disable_hugetlb_controller = true
            cni = {{bin_dir = "/usr/lib/cni", conf_dir = "{home}/cni"}}""",
        "kubelet.json": json.dumps({
            "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", "address": ADDRESS,
            "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock", "cgroupDriver": "cgroupfs",
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}}, "authorization": {"mode": "AlwaysAllow"},
            "clusterDNS": [ADDRESS], "clusterDomain": "cluster.local", "resolvConf": "", "oomScoreAdj": 0, "failSwapOn": False,
            "syncFrequency": "10s", "imageGCHighThresholdPercent": 100,
            "evictionHard": {"nodefs.available": "0%", "imagefs.available": "0%"}}),
        # Names are cached for 30 seconds, as in a cluster that kubeadm has made.
        "Corefile": f""".:53 {{
            bind {ADDRESS}
            kubernetes cluster.local in-addr.arpa {{
                kubeconfig {home}/kubeconfig
                ttl 30
            }}
            cache 30
        }}""",
    }
    for name, text in files.items():
        (home / name).write_text(text)
    (home / "kubeconfig").chmod(0o600)


def daemon(*command: str) -> subprocess.Popen[bytes]:
    with open(f"{os.path.basename(command[0])}.log", "w") as log:
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def new_disk() -> pathlib.Path:
    """A directory that looks like a new file system."""
    disk = pathlib.Path.cwd() / "disks" / secrets.token_hex(6)
    (disk / "lost+found").mkdir(parents=True, mode=0o700)
    return disk


def volume(disk: pathlib.Path, **fields: object) -> Object:
    anywhere = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}]}
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": f"disk-{disk.name}"},
            "spec": {"storageClassName": "local", "capacity": {"storage": "100Gi"}, "accessModes": ["ReadWriteOnce"],
                     "local": {"path": str(disk)}, "nodeAffinity": {"required": anywhere}, **fields}}


def apply(*objects: Object, options: tuple[str, ...] = ()) -> None:
    run("kubectl", "apply", *options, "-f", "-", input=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))
