# Every command of this repository. `make` alone lists them.
.DEFAULT_GOAL := help
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c

# Starts the local cluster, and builds what it needs.
E2E := e2e/run

# With CNI=cilium, `make run` has Cilium in place of kind's network and kube-proxy.
CNI =

# Optimised, because the load of a benchmark must not be slower than the measured service. With the whole workspace,
# it shares its compiled libraries with the long tests.
BENCH := cargo build --profile cluster --workspace --bin e2e && $(or $(CARGO_TARGET_DIR),target)/cluster/e2e bench

# The registry that images are built for, and the program that writes them.
REGISTRY ?= localhost/dapr
RELEASE := cargo run --quiet --locked --package release --
ARCHIVES := $(RELEASE) images

# Where `make release` writes, for which processors, and the URL at which that folder will be served.
DIST ?= target/dist
ARCHITECTURES ?= amd64,arm64
DOWNLOADS ?=
# With CHECK=no, neither it nor `make publish` tests the programs.
CHECK ?= yes
DIST_FLAGS = --registry '$(REGISTRY)' --folder '$(DIST)' --architectures '$(ARCHITECTURES)' \
	$(if $(DOWNLOADS),--downloads '$(DOWNLOADS)') $(if $(REVISION),--revision '$(REVISION)')

# For `make install`: the cluster's context and files with Helm values. They count only on the command line.
CONTEXT =
VALUES =
# The namespace of a new installation, and where the backup before an upgrade goes. With `BACKUPS=` none is made.
DAPR_NAMESPACE ?= dapr-system
BACKUPS = $(HOME)/dapr-backups

# Where `make chart` writes, and the Helm that packages.
PACKAGES ?= target/chart
HELM ?= helm
# A file with the digest of each service's image, which the chart then pins.
DIGESTS ?=

RUNTIME := $(shell sed -n 's/^appVersion: //p' charts/dapr/Chart.yaml)
CARGO_VERSION = $(shell sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
# `make fix` writes that version into these files. Those with `:!` name the reviewed patches, or the last release.
VERSIONED := README.md charts docs checks/chart/tests/chart/golden/arguments.json injector/tests/explain \
	e2e/tests/installation/compat_documents.rs ':!charts/dapr/files/safe-sidecars.yaml' ':!docs/support.md' ':!docs/tests.md' \
	':!docs/compatibility'
WRITTEN := $(subst .,\.,$(RUNTIME))
# Counts the releases of the chart for one version of the runtime: 1.19.2, 1.19.2+1, …
REVISION ?=
CHART_VERSION = $(RUNTIME)$(if $(REVISION),+$(REVISION))
# SemVer ignores what follows a plus, so the same chart also has a version that rises: 1.19.10200, 1.19.10201, …
RISING_VERSION = $(shell echo $(RUNTIME).$(REVISION) | awk -F. '$$4 ~ /^[0-9]?[0-9]?$$/ { print $$1 "." $$2 "." 10000 + 100 * $$3 + $$4 }')

# Files in e2e/tests that `make e2e` or `make test-compat` runs instead of all: ONLY=compat_nodes. The start of a
# test's name may follow: ONLY=compat_nodes::all_nodes. With SHUFFLE=7 the tests run in a random order.
ONLY ?=
SHUFFLE ?=
# RESUME=1 leaves out the tests that have passed with the same inputs. RESUME=strict also counts the programs that are not
# a test's subject as inputs. SHARD=2/4 runs the second of four parts.
RESUME ?=
SHARD ?=
RESUMING = $(filter-out 0 no No NO false False FALSE off,$(RESUME))
SELECTION = $(addprefix --only ,$(ONLY)) $(addprefix --shuffle ,$(SHUFFLE)) $(addprefix --shard ,$(SHARD)) \
	$(if $(RESUMING),--resume) $(if $(filter strict,$(RESUME)),--strict)
$(if $(filter-out 1 strict,$(RESUMING)),$(warning RESUME=$(RESUME) is taken as RESUME=1; the values are 0, 1 and strict))

# Seeds that a simulation plays: a number, or a range like 5000..6000. All are 10,000 of placement, 1,000 of the scheduler.
SEEDS ?= all
# Both name both packages, as the long tests do, so that the libraries have the same features and are compiled once.
SIM := cargo test --package placement --package scheduler --test sim
SIM_CLUSTERS := cargo test --package placement --package scheduler --test sim_clusters

# `make robustness` begins new seeds for so many minutes, or plays those of REPLAY=7,20..30.
MINUTES ?= 10
REPLAY ?=
# With ACTORS=1 the seeds run real sidecars that host actors.
ACTORS ?=
PARALLEL ?= $(if $(ACTORS),2,4)
# A folder with `scheduler`, `placement` and `sentry` in place of new debug builds, and one with another release to mix in.
PROGRAMS ?=
FORMER ?=
DEBUG_PROGRAMS := $(or $(CARGO_TARGET_DIR),target)/debug

# These run `go` without the harness, and use the same version as the harness.
robustness upstream release publish: export GOTOOLCHAIN = $(shell sed -n 's/^const TOOLCHAIN.*"\(.*\)";/\1/p' e2e/programs/src/modules.rs)

.PHONY: help
help: ## List the targets
	@grep -hE '^[a-z0-9-]+:.*## ' $(MAKEFILE_LIST) | awk -F ':.*## ' '{printf "  %-14s %s\n", $$1, $$2}'

.PHONY: prerequisites
prerequisites:
	@if [ "$$(uname -s)" != Linux ]; then echo "the local cluster and the tests need Linux, for example in a virtual machine" >&2; exit 1; fi

.PHONY: run
run: prerequisites ## Bring a kind cluster up, install the chart, call every building block, print the table
	@$(E2E) run $(addprefix --cni=,$(CNI))

.PHONY: stop
stop: ## End the cluster of `make run` and leave nothing behind
	$(E2E) down

.PHONY: test
test: prerequisites ## Unit tests, then the short tests on a cluster; all others are in test-compat
	$(E2E) test --unit $(SELECTION)

.PHONY: unit
unit: ## Tests that need no cluster
	$(E2E) unit

.PHONY: fuzz
fuzz: ## Property tests with more cases than usual (PROPTEST_CASES)
	PROPTEST_CASES=$${PROPTEST_CASES:-20000} cargo test --package identity --package sentry --package injector --package raft \
	  --package scheduler

.PHONY: e2e
e2e: prerequisites ## Tests against a real cluster, which this brings up
	$(E2E) test $(SELECTION)

.PHONY: test-compat
test-compat: prerequisites ## The long tests: older sidecars, IPv6, failures of nodes and services, upgrades, releases
	$(E2E) test --compat $(SELECTION)

.PHONY: affected
affected: prerequisites ## List the tests that `make test test-compat RESUME=1` would run, with reasons and minutes
	@$(E2E) test --list-affected --unit $(SELECTION)
	@$(E2E) test --list-affected --compat $(SELECTION)

.PHONY: test-upgrades
test-upgrades: prerequisites ## Only the upgrades from upstream's 1.17 to 1.19 and back, and from the last release of this project
	$(E2E) test --compat --only compat_upgrade

.PHONY: sim
sim: ## Placement's simulation: make sim SEEDS=100000; SIM_SEED=n replays one seed
ifdef SIM_SEED
	$(SIM) -- --nocapture --test-threads 1
else
	$(SIM) --profile sim --no-run
	time SIM_SEEDS=$(SEEDS) $(SIM) --profile sim -- --include-ignored
endif

.PHONY: sim-scheduler
sim-scheduler: ## The scheduler's simulation of whole clusters, with the same variables
ifdef SIM_SEED
	$(SIM_CLUSTERS) clusters_keep -- --nocapture
else
	$(SIM_CLUSTERS) --profile sim --no-run
	time SIM_SEEDS=$(SEEDS) $(SIM_CLUSTERS) --profile sim -- --include-ignored
endif

.PHONY: robustness
robustness: prerequisites ## The real scheduler and placement under overlapping faults: MINUTES=60; REPLAY=n replays one seed
	$(if $(PROGRAMS),,cargo build --locked --workspace --bin scheduler --bin placement $(if $(ACTORS),--bin sentry))
	$(if $(ACTORS),cargo build --locked --workspace --bin sidecars && $(DEBUG_PROGRAMS)/sidecars target/robustness/sidecars)
	CGO_ENABLED=0 go build -C e2e/robustness -trimpath -gcflags=all=-dwarf=false -o '$(CURDIR)/target/robustness/checker'
	target/robustness/checker -programs '$(or $(PROGRAMS),$(DEBUG_PROGRAMS))' -former '$(FORMER)' \
		$(if $(ACTORS),-sidecars target/robustness/sidecars) \
		-minutes $(MINUTES) -seeds '$(REPLAY)' -only '$(ONLY)' -parallel $(PARALLEL)

.PHONY: bench
bench: bench-placement bench-sentry bench-scheduler ## The benchmarks of single services

.PHONY: bench-fleet
bench-fleet: ## The whole control plane beside upstream's, with up to 3,000 sidecars; draws docs/memory.svg (an hour)
	$(BENCH) fleet --picture docs/memory.svg

.PHONY: bench-placement
bench-placement: ## Placement beside upstream's: time, CPU, memory (3 minutes)
	$(BENCH) placement

.PHONY: bench-sentry
bench-sentry: ## Sentry beside upstream's: CPU per certificate, memory (a minute)
	$(BENCH) sentry

.PHONY: bench-scheduler
bench-scheduler: ## Three schedulers beside upstream's: workflows, CPU per job, lateness, outages (8 minutes); then ten million reminders (half an hour)
	$(BENCH) scheduler

.PHONY: docs
docs: ## Build the manual into target/docs, and check its links
	@docs/book/build

.PHONY: verify
verify: docs ## Read-only checks: format, lints, docs, licences, known vulnerabilities
	cargo fmt --all --check
	cargo clippy --locked --workspace --all-targets -- --deny warnings
	RUSTDOCFLAGS="--deny warnings" cargo doc --workspace --no-deps --document-private-items
	cargo deny check bans licenses sources
	.ci/advisories
	.ci/lint-scripts

# `cargo test` gets the whole workspace, because for fewer packages it would build their dependencies again.
.PHONY: fix
fix: ## Correct the format, and write the CRDs and the tables of values and flags
	[ '$(RUNTIME)' = '$(CARGO_VERSION)' ] || \
		git grep -lw '$(WRITTEN)' -- $(VERSIONED) | xargs sed -i 's/$(WRITTEN)\b/$(CARGO_VERSION)/g'
	sed -i 's/"~[0-9.]*"/"~$(basename $(CARGO_VERSION))"/' charts/dapr/examples/*.yaml
	cargo fmt --all
	cargo run --quiet --package crds --bin crdgen
	UPDATE_GOLDEN=1 cargo test --quiet --workspace --test repository flags::

.PHONY: upstream
upstream: ## List what a checkout of dapr/dapr has that this project lacks, and what has changed: make upstream SOURCE=../dapr
	@cargo build --quiet --locked --workspace --bin upstream
	@'$(or $(CARGO_TARGET_DIR),target)/debug/upstream' "$${SOURCE:-}" "$${SINCE:-}"

.PHONY: golden
golden: ## Rewrite golden files; review the diff
	UPDATE_GOLDEN=1 cargo test --workspace --no-fail-fast

.PHONY: install
install: prerequisites ## Build the images, and install or upgrade the chart: make install CONTEXT=prod REGISTRY=registry.example.com/dapr
	@$(RELEASE) install --context='$(CONTEXT)' --registry '$(REGISTRY)' --namespace '$(DAPR_NAMESPACE)' $(foreach file,$(VALUES),--values '$(file)') \
		$(if $(BACKUPS),--backups '$(BACKUPS)') $(if $(REVISION),--revision '$(REVISION)') $(if $(PROGRAMS),--programs '$(PROGRAMS)')

.PHONY: release
release: prerequisites ## Write images, chart, manifests and `kubectl dapr` for amd64 and arm64 to target/dist
	@e2e/machine check tools
	$(RELEASE) write $(DIST_FLAGS)
	$(if $(filter no,$(CHECK)),,$(E2E) test --release --architectures '$(ARCHITECTURES)')

.PHONY: publish
publish: prerequisites ## Write and test a release, then push and sign images and chart: make publish REGISTRY=registry.example.com/dapr
	@e2e/machine check tools
	$(RELEASE) publish $(DIST_FLAGS) $(if $(filter no,$(CHECK)),,--check)

.PHONY: images
images: ## Build the images with Docker, and push them: make images REGISTRY=registry.example.com/dapr PUSH=1
	docker build --file release/Dockerfile --build-arg REGISTRY=$(REGISTRY) --output target/images \
		--build-arg DAPRCP_COMMIT=$$(git describe --always --dirty --abbrev=12 --exclude='*') .
	for component in operator sentry placement injector scheduler; do \
		docker load --input target/images/$$component.tar; \
		$(if $(PUSH),docker push $(REGISTRY)/$$component:$(RUNTIME);) \
	done
	cat target/images/images.txt

.PHONY: image-archives
image-archives: ## The same without Docker, on Linux: make image-archives REGISTRY=…
	$(ARCHIVES) --registry $(REGISTRY)

.PHONY: test-images
test-images: ## Build the images twice from nothing, and compare them (an hour)
	for build in 1 2; do \
		rm -rf target/again; \
		CARGO_TARGET_DIR=$(CURDIR)/target/again $(ARCHIVES) --folder target/images-$$build; \
	done
	rm -rf target/again
	diff --recursive target/images-1 target/images-2

.PHONY: chart
chart: ## Package the chart with the registry of the images, and its CRDs: make chart REGISTRY=registry.example.com/dapr
	rm -rf $(PACKAGES)/dapr
	mkdir -p $(PACKAGES)
	cp -R charts/dapr $(PACKAGES)/dapr
	$(if $(DIGESTS),cp $(DIGESTS) $(PACKAGES)/dapr/files/digests.yaml)
	for file in Chart.yaml README.md values.yaml files/values-index.json; do \
		sed 's|localhost/dapr|$(REGISTRY)|; s|^version: .*|version: $(CHART_VERSION)|' \
			charts/dapr/$$file >$(PACKAGES)/dapr/$$file; \
	done
	$(HELM) show crds $(PACKAGES)/dapr >$(PACKAGES)/crds.yaml
	$(HELM) package $(PACKAGES)/dapr --destination $(PACKAGES)
	$(if $(RISING_VERSION),$(HELM) package $(PACKAGES)/dapr --destination $(PACKAGES) --version $(RISING_VERSION), \
		@echo 'REVISION is no number below 100: no version range will get this chart')
