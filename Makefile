# Everyday commands. `make help` lists them.

# Outside of the checkout, so that a fresh clone reuses what the last one has compiled.
CARGO_TARGET_DIR ?= $(HOME)/.cache/sordini/target
export CARGO_TARGET_DIR

# For `make soak`: how many cases each property test tries, and how often the broker is killed, and how many faults a
# cluster has. `SEED` chooses other moments and another order.
CASES ?= 20000
KILLS ?= 200

# For `make upgrade`: the commit of the last release.
RELEASED ?= 54c7dc0

.PHONY: help run test lint fmt soak upgrade compat bench image package kerberos

help: ## Show this list
	@awk -F ':.*## ' '/^[a-z]+:.*## / { printf "make %-8s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

run: prerequisites ## Build and start a broker on port 9092 with its data in ./data (ARGS="--override key=value")
	cargo run --release --locked --bin sordini -- $(ARGS)

test: ## Run the tests of the product, which takes minutes once everything is built
	@scripts/prerequisites tests
	cargo test --release --locked --workspace --exclude sordini-bench

kerberos: ## Test logins by Kerberos, with a key distribution center of the tests' own
	@scripts/prerequisites gssapi
	cargo test --release --locked -p sordini -p sordini-security --features gssapi --test gssapi

lint: prerequisites ## Check formatting, clippy, go vet and licences
	cargo fmt --all --check
	cargo clippy --release --locked --workspace --all-targets -- -D warnings
	@# Without jemalloc. With a test among the targets, the dependencies are those that are checked already.
	cargo clippy --release --locked --workspace --lib --test tidy --no-default-features -- -D warnings
	@scripts/prerequisites go
	cd bench/load && unformatted=$$(gofmt -d .) && test -z "$$unformatted" || { echo "$$unformatted"; exit 1; }
	cd bench/load && go vet .
	@if command -v cargo-deny >/dev/null; then cargo deny check; \
	else echo "cargo-deny is not installed (cargo install cargo-deny). make test checks the licences too."; fi

fmt: ## Format the code
	cargo fmt --all
	@if command -v gofmt >/dev/null; then gofmt -w bench/load; fi

soak: ## Run the tests for longer: CASES of each property (20000), KILLS of the broker and faults of a cluster (200)
	@scripts/prerequisites tests
	PROPTEST_CASES=$(CASES) KILLS=$(KILLS) cargo test --release --locked --workspace --exclude sordini-bench

upgrade: prerequisites ## Build the last release from git, and upgrade a cluster of it node by node under load
	mkdir -p $(CARGO_TARGET_DIR)/$(RELEASED)
	git archive $(RELEASED) | tar -x -C $(CARGO_TARGET_DIR)/$(RELEASED)
	cd $(CARGO_TARGET_DIR)/$(RELEASED) && cargo build --release --locked --target-dir target --bin sordini
	SORDINI_RELEASED=$(CARGO_TARGET_DIR)/$(RELEASED)/target/release/sordini cargo test --release --locked --test released upgrade

compat: prerequisites ## Test with real clients, see compat-tests/README.md (ARGS="--broker both")
	cargo build --release --locked --bin sordini
	SORDINI=$(CARGO_TARGET_DIR)/release/sordini compat-tests/run $(ARGS)

bench: prerequisites ## Measure this broker and Apache Kafka, and write the figures into docs/benchmarks.md
	@scripts/prerequisites go
	cargo run --release --locked -p sordini-bench --features tls -- $(ARGS)

image: ## Build the container image `sordini`, which can replace apache/kafka; needs only Docker with BuildKit
	DOCKER_BUILDKIT=1 docker build -t sordini .

package: prerequisites ## Build a Debian package and a tarball in ./packages
	cargo build --release --locked --bin sordini
	packaging/build $(CARGO_TARGET_DIR)/release/sordini packages

.PHONY: prerequisites
prerequisites:
	@scripts/prerequisites
	@test -d $(CARGO_TARGET_DIR)/release || echo "The first build takes about eleven minutes on two cores. Later starts take seconds."
