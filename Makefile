# `make help` lists the targets. They install what they need into .venv (see scripts/install.mk), so you only
# need Python 3.11 or newer on Linux and, for clusters, a C compiler.
PYTHON ?= python3
VENV   := .venv
BIN    := $(VENV)/bin
DIST   := dist

.DEFAULT_GOAL := help
include scripts/install.mk

SUBMAKE = $(MAKE) --no-print-directory --silent
PYTEST := $(BIN)/python -m pytest
RELEASE = $(BIN)/python -m tests.tiers.release --missing "$(MISSING)"
PART    = --shard "$(or $(SHARD),1/1)" --only "$(ONLY)"

# Each process takes one file at a time, the longest first. Quick tests keep a core busy. Slow ones
# often wait, so they get two processes per core. tests/support/ports.py has ports for eight.
# If a process crashes, the run ends: xdist can hang when it replaces one.
CORES  := $(shell nproc 2>/dev/null || echo 2)
in_parallel = $(PYTEST) --dist loadfile --no-loadscope-reorder --max-worker-restart 0 --maxprocesses 8 -n $(or $(JOBS),$(1))
QUICKLY := $(call in_parallel,$(CORES))
SLOWLY  := $(call in_parallel,$(shell echo $$((2 * $(CORES)))))

.PHONY: help
help:
	@scripts/help.sh

### Start here
.PHONY: demo test format lint style test-all

## run the flights example on one node, and show its report
demo: $(VENV)/demo.stamp
	@$(BIN)/python examples/flights/demo.py

## ruff, the ledger's rules and a story for each feature, in three minutes (ONLY=word for matching tests of every tier, JOBS=number of processes)
ifeq ($(ONLY),)
test: style
	@$(QUICKLY) --tier quick $(if $(RESUME),--resume)
else
test: $(DEV)
	@$(SUBMAKE) $(NEEDS_OF_ONLY)
	@$(QUICKLY) --tier all --only "$(ONLY)"
endif

## format the code, and fix what ruff can
format: $(DEV)
	@$(BIN)/ruff check --fix .
	@$(BIN)/ruff format .

## check style, imports, types, old apply versions, and the list of hooks in users' processes
lint: style
	@$(BIN)/python scripts/check_hooks.py
	@$(BIN)/python scripts/check_versions.py
	@$(BIN)/python scripts/check_table_owners.py
	@$(BIN)/lint-imports --no-cache
	@$(BIN)/mypy

style: $(DEV)
	@$(BIN)/ruff check .
	@$(BIN)/ruff format --check .

## everything that CI runs: make test, then make test-slow; resumes an interrupted run
test-all:
	@$(SUBMAKE) --keep-going test $(if $(ONLY),,test-slow) RESUME=1

### Build
.PHONY: generate docs console console-dev picture raft dist clean

## rewrite the generated files, after you add a route, command or option (needs Node.js)
generate: console
	@$(BIN)/python -m tests.promises.surface
	@$(BIN)/python -m docs.generate

# It starts from scratch, because an incremental build would not check the links of unchanged pages.
## build the documentation site into build/docs; a broken link fails the build
docs: $(VENV)/docs/docs.stamp
	@rm -rf build/docs build/doctrees
	@$(VENV)/docs/bin/python -m sphinx --quiet --fail-on-warning -c docs/site -d build/doctrees docs build/docs
	@echo "Open build/docs/index.html, or serve the site: python3 -m http.server --bind 127.0.0.1 -d build/docs"

## build the web console, after a change in console/ (needs Node.js 20.19 or newer)
console: $(DEV) console/node_modules/.package-lock.json
	@$(SETTINGS) scripts/build-console.sh

## serve the web console with your node, while you work on it (SERVER=address TOKEN=file)
console-dev: console/node_modules/.package-lock.json
	@cd console && GRAMPUS_SERVER="$(or $(SERVER),http://127.0.0.1:8470)" \
		GRAMPUS_TOKEN_FILE="$(or $(TOKEN),$(HOME)/.local/share/grampus/token)" npm run --silent dev

## take the pictures of the web console for the README and the manual (needs Chromium)
picture: $(call stamps,demo browser)
	@$(BIN)/python -m docs.picture

## build and test grampus_raft, the part in Rust that clusters need
raft: $(VENV)/raft-tests.stamp

$(VENV)/raft-tests.stamp: $(VENV)/raft.stamp | $(DEV)
	@$(SETTINGS) scripts/test-rust.sh
	@touch $@

## build wheels for other machines, which then compile nothing (DIST=folder, default dist)
dist: | $(BASE)
	@$(SETTINGS) scripts/build-wheels.sh "$(DIST)"

## remove what the other targets have made
clean:
	rm -rf $(VENV) console/node_modules demo bench-results .mypy_cache .ruff_cache .pytest_cache .hypothesis build dist raft/target raft/Cargo.lock

### More tests
.PHONY: test-slow test-peers test-older-airflows test-platforms durations lowest fuzz
.PHONY: soak soak-node soak-cluster soak-illnesses soak-healthy soak-heavy soak-lifetime

# These checks run beside the tests, which often wait.
CHECKS = lint docs $(if $(RAFT),raft) $(if $(filter true,$(CI)),lowest)
## types, imports, docs and the slow tests: other packages, crashes, clusters, browsers, models, Airflow
test-slow: $(DEV)
	@$(SUBMAKE) --jobs 2 $(NEEDS_OF_CI)
	@scripts/beside.sh $(VENV)/checks.log "$(SUBMAKE) --keep-going $(CHECKS)" $(SLOWLY) --tier slow $(if $(RESUME),--resume)

# One at a time, because these programs use all cores.
## the tests with large programs such as Spark, and all rotating variants (needs Java; ONLY=word for some)
test-peers: needs-peer-programs
	@DBT=$(abspath $(VENV))/dbt/bin/dbt HF_PYTHON=$(abspath $(VENV))/huggingface/bin/python $(PYTEST) --tier peers --only "$(ONLY)"
	@$(if $(filter-out airflow,$(ONLY)),:,$(SUBMAKE) test-older-airflows)

# CI runs the tests of DAGs only on the newest Airflow 3, and on one version of Airflow 2.
test-older-airflows: $(DEV) needs-raft needs-airflow
	@$(RELEASE) run --only airflow-

# One virtual machine at a time. Their disks are too large for /dev/shm.
## systemd, the compose file and the chart in virtual machines (needs root; ONLY=word for some)
test-platforms: needs-guests
	@$(PYTEST) tests/platforms -o python_files='check_*.py' -vv --timeout=0 --basetemp=build/platforms/guests -k "$(ONLY)"

## record how long each test file took in its last run, which balances the order and the shards
durations: $(DEV)
	@$(BIN)/python -m tests.tiers.results

## try the lowest allowed version of every library, together
lowest: | $(BIN)/uv
	@echo "Installing the lowest versions of all libraries into $(VENV)/lowest ..."
	@$(BIN)/python -P tests/lowest.py $(VENV)/lowest

## fuzz Grampus's own parsers, for MINUTES each (default 10; FUZZ=name for one)
fuzz: $(call stamps,dev serving)
	@$(INSTALL) atheris
	@$(BIN)/python -m tests.fuzz --minutes $(or $(MINUTES),10) $(FUZZ)

## a busy node and cluster under faults, for SOAK minutes each (default 10), then more seeds, limits and repeated variants
soak: $(DEV) $(NEEDS_OF_CI)
	@$(SUBMAKE) --jobs 1 soak-node soak-cluster soak-illnesses soak-healthy soak-heavy
	@SOAK=$(or $(SOAK),10) $(PYTEST) --tier soak --hypothesis-profile=soak --timeout=0

soak-node: $(DEV)
	@$(BIN)/python -m tests.soak --minutes $(or $(SOAK),10)

soak-cluster: $(DEV) $(RAFT)
	@$(BIN)/python -m tests.soak.cluster --minutes $(or $(SOAK),10)

soak-illnesses: $(DEV) $(RAFT)
	@$(BIN)/python -m tests.soak.cluster.health

soak-healthy: $(DEV) $(RAFT)
	@$(BIN)/python -m tests.soak.cluster.health --healthy $(or $(SOAK),10)

soak-heavy: $(call stamps,dev workbench) $(RAFT)
	@$(BIN)/python -m tests.soak.cluster.heavy --minutes $(or $(SOAK),10)

## a cluster with teams, through faults, an upgrade and damaged files, for MINUTES (default 90)
soak-lifetime: $(call stamps,dev workbench) $(RAFT)
	@$(BIN)/python -m tests.soak.cluster.lifetime --minutes $(or $(MINUTES),90)

### Speed and failover
.PHONY: demo-cluster bench bench-readme

## run the flights example on three servers and two workers, and kill the leader in the middle
demo-cluster: $(call stamps,demo raft)
	@$(BIN)/python examples/flights/cluster_demo.py

## measure speed, side by side with the limits of this machine (BENCH=name for one)
bench: $(DEV) $(BROWSER) $(call stamps,workbench bench)
	@$(BIN)/python -m benchmarks $(BENCH)

## measure the README's times of tasks, pipelines and a failover
bench-readme: $(call stamps,bench rivals raft)
	@$(BIN)/python -m benchmarks.scripts --prefect-python $(abspath $(VENV))/rivals/bin/python
	@$(BIN)/python -m benchmarks.cluster --rounds 5 --failovers 5

### Before a release
.PHONY: release-plan test-release release-report

## estimate how long make test-release takes, and how many shards you need
release-plan: $(DEV)
	@$(RELEASE) plan $(PART)

# tests/tiers/release/suites.py lists what runs. Larger programs are installed when their turn comes.
## every test, for hours (SHARD=k/N for a part, MISSING=podman,Wine to excuse skips); resumes an interrupted run
test-release: $(call stamps,dev raft) $(NEEDS_OF_CI) $(SPARK)
	@exec $(RELEASE) run $(PART) --since "$(SINCE)" --redo "$(REDO)"

## check that the shards have passed and add up, and refresh their durations
release-report: $(DEV)
	@$(RELEASE) report $(PART)
