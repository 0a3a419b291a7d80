# Everyday commands. `make help` lists them.

# The programs are in the checkout. All intermediate files are outside of it, so that a fresh clone reuses the compiled dependencies.
CARGO_TARGET_DIR ?= $(CURDIR)/target
CARGO_BUILD_BUILD_DIR ?= $(HOME)/.cache/sordini/build
export CARGO_TARGET_DIR CARGO_BUILD_BUILD_DIR

# Most tests wait, so three run for each core.
NEXTEST_TEST_THREADS ?= $(shell expr 3 \* $$(getconf _NPROCESSORS_ONLN))
export NEXTEST_TEST_THREADS

# For `make test` and `make faults`: the one crate to test, such as `storage`. The crates above it are then not compiled.
CRATE =

# For `make soak`: how many cases each property test tries, and how often the broker is killed, and how many faults a
# cluster has. `SEED` chooses other moments and another order.
CASES ?= 20000
KILLS ?= 200

# For `make simulate` and `make soak`: how long new seeds of the simulation run.
MINUTES ?= 10

# For `make upgrade`: the commit of the last release.
RELEASED ?= 32e4e72

# For `make run`: cargo features besides the default ones, `tiered` and `gssapi`.
FEATURES =

# For `make package`: how the binary is compiled. `release` builds sooner, and `pgo` needs the least CPU time.
PROFILE = dist
# `make bench` measures that binary if PROFILE is given, and otherwise the one of `make run`.
HAS_PROFILE = $(filter command,$(origin PROFILE))

# For `make package`: x86_64 or aarch64.
ARCH := $(shell uname -m)

# For `make package` and `make release`: the directory of the result.
PACKAGES = packages

# For `make s3`: the server's port. It takes the next seven too.
S3_PORT ?= 8333

# Every target that builds the whole product uses these two, so that the targets share what is compiled.
cargo = scripts/with-rocksdb cargo
PRODUCT = --locked --features tiered
TESTS = $(PRODUCT) --workspace --exclude sordini-bench
CHOSEN = $(if $(CRATE),--locked --package sordini-$(CRATE) $(if $(filter tiered,$(CRATE)),--features stores),$(TESTS))

# `cargo clippy` would share its results between checkouts. .cargo/config.toml says how a script in the checkout prevents that.
clippy = env RUSTC_WORKSPACE_WRAPPER=$(CURDIR)/.cargo/clippy cargo check

# Runs the tests of a profile in .config/nextest.toml.
nextest = scripts/summarize $(1) scripts/unprivileged scripts/with-rocksdb scripts/nextest run --profile $(1)

# The binary of the packages and the image has all features.
SHIPPED = --locked --features gssapi,tiered
SHIPPED_BINARY = $(CARGO_TARGET_DIR)/$(if $(filter pgo,$(PROFILE)),,$(ARCH)-unknown-linux-gnu/)$(PROFILE)/sordini

# For `make docs`: the virtual environment of MkDocs.
MKDOCS = $(CARGO_BUILD_BUILD_DIR)/mkdocs

.PHONY: help run s3 test faults lint verify search docs clean fmt simulate soak upgrade compat bench image package wheel release kerberos

help: ## Show this list
	@awk -F ':.*## ' '/^[a-z0-9]+:.*## / { printf "make %-8s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

run: prerequisites ## Build and start a broker on port 9092 with its data in ./data (ARGS="--override key=value", FEATURES=tiered)
	@for feature in $$(echo "$(FEATURES)" | tr , ' '); do scripts/prerequisites $$feature || exit; done
	scripts/with-version $(cargo) run --release --locked $(if $(FEATURES),--features "$(FEATURES)") --bin sordini -- $(ARGS)

s3: ## Install SeaweedFS and start it as an S3 server on 127.0.0.1:8333, with the bucket `tiered` in ./s3-data
	scripts/seaweedfs run s3-data $(S3_PORT)

test: ## Run the tests but those of `make faults`, those of one CRATE, or any that ARGS select (ARGS="--test broker produce_fetch::")
	@scripts/prerequisites tests
	$(call nextest,$(if $(findstring --run-ignored,$(ARGS)),long,default)) $(CHOSEN) $(if $(ARGS),--ignore-default-filter $(ARGS))
	$(if $(CRATE)$(ARGS),,$(cargo) test $(TESTS) --doc)

faults: ## Run the slow tests: crashes, outages, and the fixed seeds of the simulations
	@scripts/prerequisites tests
	$(call nextest,faults) $(CHOSEN)

kerberos: ## Test logins by Kerberos, with a key distribution center of the tests' own
	@scripts/prerequisites tests kerberos
	$(cargo) test $(TESTS) --features gssapi --test gssapi

lint: tiered-prerequisites ## Check formatting, clippy, go vet and licences
	cargo fmt --all --check
	scripts/with-rocksdb $(clippy) $(TESTS) --all-targets
	@# Without jemalloc and tiered storage, and without the features that only tests turn on in dependencies.
	$(clippy) --locked --workspace --exclude sordini-bench --no-default-features
	$(clippy) --locked -p sordini-platform --all-features --all-targets
	@# The setting takes the place of the build script that compiles librdkafka, which only linking needs.
	$(clippy) --config "target.$$(rustc --print host-tuple).rdkafka.rustc-link-lib=[]" --locked -p sordini-bench --all-targets
	@scripts/prerequisites go
	cd crates/bench/load && unformatted=$$(gofmt -d .) && test -z "$$unformatted" || { echo "$$unformatted"; exit 1; }
	cd crates/bench/load && go vet .
	@if command -v cargo-deny >/dev/null; then cargo deny check; \
	else echo "cargo-deny is not installed (cargo install cargo-deny). make test checks the licences too."; fi

verify: ## Run the slow checks that a release needs, or some of them (ARGS="dist kerberos", ARGS=--list)
	@scripts/prerequisites python
	@scripts/verify $(ARGS)

search: ## Search for new faults with new seeds: the soaks and the long campaign (ARGS=--list)
	@scripts/prerequisites python
	@scripts/verify --search $(ARGS)

docs: $(MKDOCS)/installed ## Build the manual as a site in ./target/site, or serve it on 127.0.0.1:8000 (ARGS=serve)
	$(MKDOCS)/bin/mkdocs $(or $(ARGS),build) --config-file docs/site/mkdocs.yml

clean: ## Remove what any checkout has compiled of the workspace's own crates for the tests, and keep the dependencies
	cargo clean --workspace

fmt: ## Format the code
	cargo fmt --all
	@if command -v gofmt >/dev/null; then gofmt -w crates/bench/load; fi

simulate: ## Simulate clusters under faults with new seeds for MINUTES (10), or repeat one SEED and print its logs (KIND=mirror for two clusters)
	@scripts/prerequisites
	MINUTES=$(MINUTES) cargo test --locked --profile simulation --test simulation -- --ignored --nocapture --exact $(if $(SEED),one_seed,new_seeds)

soak: ## Run the tests for longer: CASES of each property (20000), KILLS of the broker and faults of a cluster (200), and `simulate`
	@scripts/prerequisites tests
	PROPTEST_CASES=$(CASES) KILLS=$(KILLS) $(cargo) test $(TESTS) --release
	$(MAKE) simulate SEED=

upgrade: tiered-prerequisites ## Build the last release from git, upgrade a cluster of it node by node under load, and go back
	mkdir -p $(CARGO_TARGET_DIR)/$(RELEASED)
	git archive $(RELEASED) | tar -x -C $(CARGO_TARGET_DIR)/$(RELEASED)
	cd $(CARGO_TARGET_DIR)/$(RELEASED) && CARGO_BUILD_BUILD_DIR=target CARGO_INCREMENTAL=0 cargo build --locked --target-dir target --bin sordini
	SORDINI_RELEASED=$(CARGO_TARGET_DIR)/$(RELEASED)/target/debug/sordini scripts/unprivileged $(cargo) test $(TESTS) --test released upgrade -- --ignored

compat: binary ## Test with real clients, see compat-tests/README.md (ARGS="--broker both")
	SORDINI=$(CARGO_TARGET_DIR)/release/sordini compat-tests/run $(ARGS)

bench: $(if $(HAS_PROFILE),packaged-binary,prerequisites) ## Measure this broker and Apache Kafka, and write the figures into docs/benchmarks.md
	@scripts/prerequisites go
	$(if $(HAS_PROFILE),SORDINI=$${SORDINI:-$(SHIPPED_BINARY)}) scripts/with-version cargo run --release --locked -p sordini-bench --features tls -- $(ARGS)

image: ## Build the container image `sordini`, which can replace apache/kafka; needs only Docker with BuildKit
	DOCKER_BUILDKIT=1 scripts/with-version docker build --build-arg SORDINI_VERSION --build-arg SORDINI_COMMIT -t sordini .

package: packaged-binary ## Build a Debian package and a tarball in ./packages (ARCH=aarch64)
	packaging/build $(ARCH) $(SHIPPED_BINARY) $(PACKAGES)

# Without Kerberos, whose library a wheel cannot expect.
wheel: ## Build a wheel for Python with the binary and a pytest fixture in ./packages (ARCH=aarch64)
	@scripts/prerequisites package wheel
	scripts/with-version scripts/portable $(ARCH) cargo build $(PRODUCT) --release --target $(ARCH)-unknown-linux-gnu --bin sordini
	packaging/wheel $(ARCH) $(CARGO_TARGET_DIR)/$(ARCH)-unknown-linux-gnu/release/sordini $(PACKAGES)

release: ## Build the packages, tarballs, wheels and images for x86-64 and arm64, and the chart, in ./packages/VERSION
	scripts/with-version packaging/release $(PACKAGES)

.PHONY: binary packaged-binary tiered-prerequisites prerequisites
binary: tiered-prerequisites
	scripts/with-version $(cargo) build $(PRODUCT) --release --bin sordini

packaged-binary:
	@test "$(PROFILE)" != pgo || test "$(ARCH)" = "$$(uname -m)" || { echo "PROFILE=pgo needs a machine of that architecture." >&2; exit 1; }
	@scripts/prerequisites package
	scripts/with-version scripts/portable $(ARCH) \
		$(if $(filter pgo,$(PROFILE)),scripts/pgo $(SHIPPED),cargo build $(SHIPPED) --profile $(PROFILE) --target $(ARCH)-unknown-linux-gnu --bin sordini)

$(MKDOCS)/installed: docs/site/requirements.txt
	python3 -m venv --clear $(MKDOCS)
	$(MKDOCS)/bin/pip install --quiet --disable-pip-version-check --no-compile --requirement $<
	touch $@

tiered-prerequisites:
	@scripts/prerequisites tiered

prerequisites:
	@scripts/prerequisites
	@test -d $(CARGO_BUILD_BUILD_DIR)/release || echo "The first build can take a quarter of an hour on two cores. Later starts take seconds."
