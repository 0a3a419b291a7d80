"""The steps of docs/kubernetes-security.md."""

import base64
import json
import pathlib
from functools import partial

from harness.checks import holds, same, wait_for
from harness.commands import run
from kubernetes.cluster import ADDRESS, IN_KUBERNETES
from kubernetes.helm import TIMEOUT_S
from kubernetes.release import Release, refusal

pytestmark = IN_KUBERNETES

# With the characters that mean something to a shell, a properties file or a list of configs.
PASSWORD = "a$(b) \\c\",[d]='é'"
ACLS = "# The shop\r\n--producer --topic orders \r\n\r\n--consumer --topic orders --group '*'\r\n"
SHOP = {"username": "shop", "password": "secret", "acls": ACLS}


def test_accounts(release: Release) -> None:
    """TLS, accounts and ACLs hold for a client outside, the schema registry and the console. An upgrade changes no password."""
    authority = issue_certificate(release, "first")
    release.secret("shop-account", {"username": "shop", "password": PASSWORD, "acls": ACLS})
    release.secret("admin-account", {"username": "admin", "password": "admin-secret\n"})
    release.upgrade(tls={"secretName": "sordini-tls"}, external={"type": "NodePort"}, networkPolicy={"enabled": True},
                    auth={"enabled": True, "accounts": ["shop-account", "admin-account"], "superUsers": ["admin"]},
                    schemaRegistry={"enabled": True}, console={"service": True})
    release.wait_for_pods()
    release.create_topic()
    release.create_topic("payroll")
    release.client = {"bootstrap.servers": f"{ADDRESS}:30094", "security.protocol": "SASL_SSL", "ssl.ca.location": authority,
                      "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "shop", "sasl.password": PASSWORD}
    for index in range(3):
        holds(release.kcat("-L"), f"broker {index} at {ADDRESS}:{30094 + index}")
    holds(refusal(lambda: release.kcat("-t", "payroll", "-P", input="a\n")), "authorization failed")
    holds(refusal(lambda: release.kcat("-L", "-m2", "-Xsasl.password=wrong")), "Authentication failed")

    properties = release.shell("cat /etc/sordini/client.properties")
    holds(describe_quorum(release, properties), "LeaderId")
    holds(refusal(lambda: describe_quorum(release, properties.replace("${env:NODE_PASSWORD}", "wrong"))), "Authentication failed")

    def curl(service: str, target: str, *options: str) -> str:
        url = f"https://{service}.{release.namespace}.svc.cluster.local:{target}"
        return run("curl", "-fsSL", "--noproxy", "*", "--cacert", authority, *options, url)

    holds(refusal(lambda: curl("sordini", "8081/subjects")), "401")
    schema = json.dumps({"schema": '"string"'})
    registered = wait_for(lambda: curl("sordini", "8081/subjects/orders-value/versions", "-u", "admin:admin-secret", "--json", schema))
    same(json.loads(registered)["id"], 1)
    holds(curl("sordini-console", "9480"), 'type="password"')

    node_password = release.get("secret", "sordini-node")["data"]["password"]
    with release.writing():
        release.upgrade(config={"num.partitions": 2})
        release.wait_for_pods()
    same(release.get("secret", "sordini-node")["data"]["password"], node_password)
    public = release.kubectl("get", "configmaps,statefulsets,pods", "--output=json") + release.helm("get", "hooks", "sordini")
    public += release.kubectl("logs", "sordini-0", "--all-containers") + release.shell("cat /proc/1/cmdline /mnt/shared/config/*")
    same([it for it in (base64.b64decode(node_password).decode(), "admin-secret") if it in public], [])
    release.check_records()
    holds(refusal(lambda: release.upgrade(tls={})), "delete statefulset sordini")


def test_removed_account(release: Release) -> None:
    """An account or an ACL that leaves the values is removed, also the last one. An account that a tool has made stays."""
    install_with_account(release, {"acls": f"{ACLS}--producer --topic wages\n"})
    release.tool("configs --alter --entity-type users --entity-name guest --add-config SCRAM-SHA-512=[password=secret]")
    release.upgrade(auth={"enabled": True, "accounts": []})
    for mechanism in ("SCRAM-SHA-256", "SCRAM-SHA-512"):
        holds(refusal(partial(release.kcat, "-L", "-m2", f"-Xsasl.mechanism={mechanism}")), "Authentication failed")
    same("User:shop" in release.tool("acls --list"), False)
    release.kcat("-L", "-Xsasl.username=guest")

    auth = {"enabled": True, "accounts": ["shop-account"]}
    release.upgrade(auth=auth)
    release.secret("shop-account", SHOP)
    release.upgrade(auth=auth | {"prune": False})
    release.kcat("-t", "wages", "-P", input="a\n")
    release.upgrade(auth=auth)
    holds(refusal(lambda: release.kcat("-t", "wages", "-P", input="a\n")), "authorization failed")


def test_account_secrets(release: Release) -> None:
    """A name may end with CRLF. An empty password fails the upgrade, and the old one stays."""
    install_with_account(release, {"username": "shop\r\n"})
    release.secret("shop-account", SHOP | {"password": ""})
    holds(refusal(release.upgrade), "shop-account/password")
    release.kcat("-t", "orders", "-P", input="a\n")


def test_acl_lines(release: Release) -> None:
    """A comment grants nothing, and no word of a line is dropped. A wrong line fails the upgrade before anything is changed."""
    install_with_account(release, {"acls": "--producer --topic orders  # --topic wages\n"})
    holds(refusal(lambda: release.kcat("-t", "wages", "-P", input="a\n")), "authorization failed")
    before = release.tool("acls --list")
    release.secret("shop-account", SHOP | {"acls": "--producer --topic wages\n--topic orders --operation Read Write\n"})
    holds(refusal(release.upgrade), "shop-account/acls")
    same(release.tool("acls --list"), before)


def install_with_account(release: Release, files: dict[str, str]) -> None:
    """One node with the topics `orders` and `wages`. The user `shop` writes to the first."""
    release.secret("shop-account", SHOP | files)
    release.upgrade(voters=1, auth={"enabled": True, "accounts": ["shop-account"]})
    release.wait_for_pods()
    release.create_topic()
    release.create_topic("wages")
    log_in(release, "shop", "secret")
    release.kcat("-t", "orders", "-P", input="a\n")


def log_in(release: Release, user: str, password: str) -> None:
    release.client = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": user,
                      "sasl.password": password}


def test_expired_authority(release: Release) -> None:
    """A node restarts with an expired certificate, and joins when the Secret is renewed by another authority."""
    authority = issue_certificate(release, "first")
    release.upgrade(tls={"secretName": "sordini-tls"})
    release.wait_for_pods()
    release.create_topic()
    release.client = {"security.protocol": "SSL", "ssl.ca.location": authority}
    with release.writing():
        properties = release.shell("cat /etc/sordini/client.properties")
        holds(refusal(lambda: describe_quorum(release, properties)), "ertificate")
        holds(describe_quorum(release, f"{properties}\nssl.keystore.location=/run/sordini/tls"), "LeaderId")

    issue_certificate(release, "expired", days=-1)
    release.kubectl("delete", "pod", "sordini-2")
    wait_for(lambda: holds(release.kubectl("logs", "sordini-2"), "certificate has expired"), TIMEOUT_S)
    release.client["ssl.ca.location"] = issue_certificate(release, "renewed")
    release.wait_for_pods()
    same(release.get("pod", "sordini-2")["status"]["containerStatuses"][0]["restartCount"], 0)
    release.check_records()


def describe_quorum(release: Release, properties: str) -> str:
    """Calls a controller with these client properties."""
    controller = f"sordini-1.sordini-nodes.{release.namespace}.svc.cluster.local:9093"
    return release.shell(f"sordini metadata-quorum --bootstrap-controller {controller} -c /dev/stdin describe --status", input=properties)


def issue_certificate(release: Release, name: str, days: int = 30) -> str:
    """Writes the Secret sordini-tls as cert-manager does, from a new authority. Returns the path of the authority's certificate."""
    home = pathlib.Path(f"{release.namespace}-{name}").resolve()
    home.mkdir()
    hosts = [f"DNS:{host}.{release.namespace}.svc.cluster.local" for host in ("sordini", "*.sordini-nodes", "sordini-console")]
    for file, subject, extension, signer in [
        ("ca", name, "basicConstraints=critical,CA:TRUE", ["-key", f"{home}/ca.key"]),
        ("tls", "sordini", f"subjectAltName={','.join(hosts)},IP:{ADDRESS}", ["-CA", f"{home}/ca.crt", "-CAkey", f"{home}/ca.key"]),
    ]:
        request = run("openssl", "req", "-new", "-newkey", "rsa:2048", "-nodes", "-keyout", f"{home}/{file}.key",
                      "-subj", f"/CN={subject}", "-addext", extension)
        run("openssl", "x509", "-req", *signer, "-days", str(days), "-copy_extensions", "copy", "-out", f"{home}/{file}.crt", input=request)
    release.secret("sordini-tls", {file: (home / file).read_text() for file in ("tls.key", "tls.crt", "ca.crt")})
    return f"{home}/ca.crt"
