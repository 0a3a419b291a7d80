"""The steps of `make verify` and of `make search`.

A missing input would let an old outcome count, so the inputs are generous. A step that tests the product depends on all that is shipped.
A step that tests how it is built, or one part of it, depends on `BUILD` and on that part. `.ci/run` covers the rest of the code.
A new file in compat-tests is an input of every step with real clients, unless `PRIVATE` covers it.
"""

from .plan import Files, Input, Load, Output, Step


def files(*pathspecs: str) -> Files:
    return Files(("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", *pathspecs))


def uncommitted(source: Files) -> Output:
    """A step that clones the last commit has not seen these changes, so it runs again when they are committed."""
    return Output(("git", "status", "--porcelain", *source.command[source.command.index("--"):]))


RUST = Output(("rustc", "--version"))
# A binary names its version and its commit, and the step `release` compares them with the checkout's.
VERSION = Output(("scripts/with-version", "printenv", "SORDINI_VERSION", "SORDINI_COMMIT"))
PRODUCT = (Files(("scripts/with-version", "--files")), VERSION, RUST)
# These files have the version, so a step that depends on them runs at least once for each release.
BUILD_FILES = files("Makefile", "Cargo.lock", "*Cargo.toml", ".cargo", "scripts/prerequisites", "scripts/with-*")
BUILD = (BUILD_FILES, RUST)
CLONED_BUILD = (*BUILD, uncommitted(BUILD_FILES))
HELPERS = ("scripts/debian-root", "scripts/seaweedfs", "scripts/unprivileged", "scripts/zookeeper")
# The tests also read documents. A change to one of those does not repeat a step, because `.ci/run` has these tests too.
TESTS = files(":(glob)**/tests/**", ":(glob)**/tests.rs", ".config", "scripts/nextest", "scripts/summarize", *HELPERS,
              "compat-tests/harness/kafka", "compat-tests/harness/talk", "compat-tests/harness/zookeeper")
# Only the steps that name one of these parts of compat-tests use it.
PRIVATE = ("*/test_*.py", "image", "kubernetes", "packages", "harness/with-prometheus-3")
HARNESS = files("compat-tests", *HELPERS, *(f":!compat-tests/{name}" for name in (*PRIVATE, "results.md", "*README.md")))
IMAGE = ("compat-tests/image", "docs/docker.md", "docs/mirroring.md", "examples/mirroring")
IMAGE_BUILD = files("Dockerfile", ".dockerignore", "docker-compose.yml", "packaging", "scripts/portable", *IMAGE)
FRESH = files("compat-tests/packages/*fresh*", "compat-tests/run", "compat-tests/conftest.py", "compat-tests/pytest.toml",
              "compat-tests/harness/*.py", "scripts/debian-root")
FRESH_STEP = "compat-tests/run 'packages/test_fresh_system.py::test_step[{}]'"
ADVICE = files("Makefile", "Cargo.toml", "scripts/prerequisites", "scripts/require", "scripts/with-*")

# The broker's tests that need the ballast, XFS, the boot id, hints for the page cache, /proc, a signal at the death of a parent, or an
# abstract socket.
LINUX_TESTS = ("full_disks", "space_that_xfs", "killed_brokers_lead_without_waiting", "out_of_the_page_cache", "queries_of_dashboards",
               "ends_with_its_sandbox", "a_new_broker_with_a_new_zookeeper", "the_first_broker_returns_empty", "at_an_abstract_socket")
SCENARIOS = "clients/test_scenarios.py"
CAMPAIGN_SETUPS = ("three-delayed", "three", "one-delayed", "one")


def build(command: str, minutes: int, lock: str, *installs: str) -> Step:
    """Cargo locks the directory of a profile, so a second build with that profile would only wait."""
    return Step(command, PRODUCT, Load.BUSY, minutes, locks=(lock,), installs=("package", *installs))


def clients(command: str, minutes: int, *own: str, load: Load = Load.WAITING, needs: tuple[str, ...] = ("dist",),
            locks: tuple[str, ...] = (), installs: tuple[str, ...] = ()) -> Step:
    """A step with real clients. It gets the product, and so that input, from the steps that it needs."""
    inputs = (HARNESS, files(*own)) if own else (HARNESS,)
    return Step(command, inputs, load, minutes, needs, locks, ("compat", *installs))


def pytest(path: str, minutes: int, *own: str, options: str = "", prefix: str = "", load: Load = Load.WAITING,
           needs: tuple[str, ...] = ("dist",), locks: tuple[str, ...] = (), installs: tuple[str, ...] = ()) -> Step:
    """Runs a directory or a file of compat-tests, which is an input too."""
    command = f"{prefix} compat-tests/run {path} {options}".strip()
    return clients(command, minutes, f"compat-tests/{path}", *own, load=load, needs=needs, locks=locks, installs=installs)


def unprivileged(path: str, minutes: int, load: Load = Load.WAITING, options: str = "") -> Step:
    """For tests that open another program's files, or the package's."""
    return pytest(path, minutes, options=options, prefix="scripts/unprivileged", load=load)


def docker(path: str, minutes: int, *own: str, options: str = "", needs: tuple[str, ...] = ("dist",)) -> Step:
    """The tests' Docker engines share a directory and a control group."""
    return pytest(path, minutes, "compat-tests/image", *own, options=options, needs=needs, locks=("docker",), installs=("kubernetes",))


def suite(name: str, minutes: int, *options: str) -> Step:
    # The tests of kafka-go have fixed ports.
    locks = (name,) if name == "kafka-go" else ()
    return pytest("clients/test_suites.py", minutes, options=" ".join(("--write --suite", name, *options)), locks=locks)


def tests(command: str, minutes: int, *inputs: Input, of: tuple[Input, ...] = PRODUCT, load: Load = Load.BUSY,
          needs: tuple[str, ...] = (), installs: tuple[str, ...] = ()) -> Step:
    """Two runs of the Rust tests would share a build directory and their loopback addresses."""
    return Step(command, (*of, TESTS, *inputs), load, minutes, needs, ("tests",), ("tests", *installs))


VERIFY = {
    "dist": build('make package PROFILE=pgo PACKAGES="$OUT" && dpkg-deb -x "$OUT"/*_amd64.deb "$OUT/unpacked"', 41, "dist", "go"),
    "dist-arm64": build(
        'make package ARCH=aarch64 PACKAGES="$OUT" && dpkg-deb -x "$OUT"/*_arm64.deb "$OUT/unpacked"', 33, "dist", "cross"
    ),
    "wheel": build('make wheel PACKAGES="$OUT"', 30, "release", "wheel"),
    "wheel-arm64": build('make wheel ARCH=aarch64 PACKAGES="$OUT"', 39, "release", "wheel", "cross"),
    "wheel-tests": pytest(
        "packages/test_wheel.py", 2, "compat-tests/packages/wheel", "packaging/python", options='--packages "$VERIFY/wheel"',
        needs=("wheel",),
    ),
    "package": clients(
        " && ".join(f'compat-tests/run packages/test_tarballs.py --packages "$VERIFY/{name}"' for name in ("dist", "dist-arm64")), 3,
        "compat-tests/packages/test_tarballs.py", "tests/released", needs=("dist", "dist-arm64"),
    ),
    "systemd": pytest("packages/test_systemd.py", 6, options='--packages "$VERIFY/dist"', installs=("debian-root",)),
    "release": docker(
        "packages/test_release.py", 4, "compat-tests/packages/emulating", "compat-tests/kubernetes/helm.py", options='--packages "$OUT"',
        needs=("dist", "dist-arm64", "wheel", "wheel-arm64"),
    ),
    "arm64": clients(
        'export EMULATED="$VERIFY/dist-arm64/unpacked/usr/bin/sordini" SORDINI="$PWD/compat-tests/harness/sordini/arm64"'
        f" && compat-tests/run {SCENARIOS} --ci --client kcat franz-go java"
        f" && compat-tests/run {SCENARIOS} --ci --logins --client kcat java",
        11, f"compat-tests/{SCENARIOS}", needs=("dist-arm64",),
    ),
    # `.ci/run` has the tests of what the chart renders.
    "kubernetes": docker(
        "kubernetes", 46, "docs/kubernetes.md", options='-m inside --chart "$VERIFY"/release/*/*.tgz', needs=("dist", "release")
    ),
    "image": docker("image", 7, *IMAGE, options="-m inside"),
    "cgroup-v2": docker("image/test_cgroup_v2.py", 9, ".ci/entrypoint", *IMAGE),
    "pages": pytest("manual/test_pages.py", 1, "docs"),
    "first-hour": pytest("manual/test_first_hour.py", 1, "docs/first-hour.md"),
    "registry": pytest("registry", 1, options="-k 'not python_suite'"),
    "console": pytest("console", 1),
    "examples": pytest("manual/test_examples.py", 2, "examples", installs=("go",)),
    "scenarios": pytest(SCENARIOS, 24, options="--ci --write"),
    "scenarios-cluster": pytest(SCENARIOS, 14, options="--ci --write --nodes 3"),
    "logins": pytest(SCENARIOS, 4, options="--ci --write --logins"),
    "confluent-rust-lint": Step(
        "compat-tests/clients/confluent-rust/client lint",
        (files("compat-tests/clients/confluent-rust", "compat-tests/harness/talk"), RUST), Load.BUSY, 1,
    ),
    **{name: suite(name, 2) for name in ("franz-go", "franz-go:tls", "kafka-go", "kafka-python")},
    **{f"{name}-cluster": suite(name, 2, "--nodes 3") for name in ("franz-go", "kafka-go", "kafka-python")},
    "librdkafka": suite("librdkafka", 35),
    "librdkafka-cluster": suite("librdkafka", 35, "--nodes 3"),
    "librdkafka:share": suite("librdkafka:share", 7),
    "librdkafka:security": suite("librdkafka:security", 13),
    # The setups take turns. One that has a single core stalls the clients in Python for longer than a stopping broker redirects them.
    **{
        f"exactly-once:{name}": pytest("exactly_once", 7, options=f"--seed 1 --events 50 --setup {name}", load=Load.ALONE)
        for name in CAMPAIGN_SETUPS
    },
    "tiered": unprivileged("tiered", 2, options="-k 'not plug_in'"),
    "mixed-cluster": unprivileged("apache_kafka/test_mixed_cluster.py", 1),
    "kafka-export": unprivileged("apache_kafka/test_export.py", 2),
    "kafka-cluster": unprivileged("apache_kafka/test_kafka_cluster.py", 4),
    "mirroring": unprivileged("mirroring", 4),
    # Without the CPU, Apache Kafka's controllers log errors, and its brokers time out while they register.
    "migration": unprivileged("apache_kafka/test_migration.py", 20, Load.ALONE),
    # The next three compile everything, and would come close to the timeout beside another step.
    "make-image": Step(
        "compat-tests/run image -m short --make", (*CLONED_BUILD, HARNESS, IMAGE_BUILD, uncommitted(IMAGE_BUILD)), Load.ALONE, 40
    ),
    "fresh-run": Step(FRESH_STEP.format("run"), (*CLONED_BUILD, FRESH), Load.ALONE, 12, installs=("debian-root",)),
    "fresh-test": Step(
        FRESH_STEP.format("test"), (*CLONED_BUILD, FRESH, TESTS, uncommitted(TESTS)), Load.ALONE, 30, installs=("debian-root",)
    ),
    # This step compiles nothing and starts no broker.
    "fresh-prerequisites": Step(
        FRESH_STEP.format("prerequisites"), (FRESH, ADVICE, uncommitted(ADVICE)), Load.WAITING, 3, installs=("debian-root",),
    ),
    # Only the dependencies have code in C and C++.
    "gcc": Step(
        "scripts/toolchains gcc", (files("scripts/toolchains", "Cargo.lock", "*Cargo.toml", ".cargo", "crates/platform"), RUST),
        Load.BUSY, 46, installs=("gssapi",),
    ),
    # Any crate could call a function that only Linux has.
    "macos": Step("scripts/toolchains macos", (*PRODUCT, files("scripts/toolchains")), Load.BUSY, 5),
    # Without the feature tiered, as `make run` and plain `cargo test` are.
    "posix": tests(
        "scripts/zookeeper install && cargo test --locked -p sordini-platform --all-features"
        " && scripts/unprivileged cargo test --locked --features sordini-platform/posix --test broker --"
        + "".join(f" --skip {name}" for name in LINUX_TESTS),
        27, of=(*BUILD, files("crates/platform")),
    ),
    "xfs": tests(
        'export FILE_SYSTEM=xfs && make test ARGS="--test broker --test crashes disk power" && make test ARGS="--test outages"', 6
    ),
    "prometheus-3": tests(
        "compat-tests/harness/with-prometheus-3 promtool test rules prometheus/tests/*.yml"
        ' && compat-tests/harness/with-prometheus-3 make test ARGS="--test broker metrics::dashboards"',
        2, files("compat-tests/harness/with-prometheus-3"),
        of=(*BUILD, files("prometheus", "grafana", "*metrics*.rs", "src/node/collectors*")),
    ),
    "kerberos": tests(
        "make kerberos", 8, installs=("kerberos",),
        of=(*BUILD, files("crates/client", "crates/config", "crates/network", "crates/security", "src/main.rs", "src/node", "src/server")),
    ),
    "upgrade": tests("make upgrade", 12),
    "outages": tests(
        'DEFAULT_FENCING=1 OUTAGES_PROGRAM="$SORDINI" TMPDIR=/dev/shm'
        ' make test ARGS="--test outages --run-ignored only --no-capture every_outage"',
        20, load=Load.WAITING, needs=("dist",),
    ),
    # It starts six nodes of Apache Kafka at once, and gives each a minute to open its port.
    "outages-kafka": tests(
        'compat-tests/harness/kafka/broker prepare && make test ARGS="--test outages --run-ignored only --no-capture apache_kafka"',
        8, load=Load.ALONE, installs=("compat",),
    ),
}

# These steps draw new seeds, so an outcome of theirs is never a reason to skip them.
SEARCH = {
    # With `--run-ignored`, make chooses the profile of nextest that ends no test for being slow.
    "soak-models": tests('PROPTEST_CASES=400 make test ARGS="--run-ignored default --lib --test elections --test balancer"', 21),
    "soak-simulation": Step("make simulate MINUTES=30", (*PRODUCT, TESTS), Load.BUSY, 30, locks=("simulation",)),
    "soak-mirrors": Step("make simulate KIND=mirror MINUTES=30", (*PRODUCT, TESTS), Load.BUSY, 30, locks=("simulation",)),
    # Its clients have session timeouts of 1.5 s, and stop making progress without the CPU.
    "soak-crashes": tests(
        'DEFAULT_FENCING=1 KILLS=30 make test ARGS="--run-ignored default --test crashes --test controller --test following"',
        10, load=Load.ALONE,
    ),
    # The search runs during development, so it takes the binary that compiles soonest with optimization.
    **{
        f"soak-exactly-once:{name}": Step(
            f'make binary && SORDINI="$CARGO_TARGET_DIR/release/sordini" compat-tests/run exactly_once --events 125 --setup {name}',
            (*PRODUCT, HARNESS, files("compat-tests/exactly_once")), Load.ALONE, 16, installs=("compat",),
        )
        for name in CAMPAIGN_SETUPS
    },
}
