# What the targets of the Makefile need, and when it is installed again. install.sh has the commands.
# A file .venv/NAME.stamp records that NAME is installed.

# uv installs much faster than pip. If you don't have it, it is installed into .venv first. To use pip anyway: make UV=
UV        ?= $(or $(shell command -v uv),$(BIN)/uv)
AIRFLOW   ?= 3.3.2
AIRFLOW_2 ?= 2.10.5
# Nothing is compiled when it is installed, so Python has to do it, also in the many containers that tell it not to.
export PYTHONDONTWRITEBYTECODE :=

stamps  = $(patsubst %,$(VENV)/%.stamp,$(1))
SETTINGS = VENV="$(VENV)" UV="$(UV)"
INSTALL = $(SETTINGS) scripts/install.sh
BASE   := $(BIN)/python $(filter $(BIN)/uv,$(UV))
DEV    := $(call stamps,dev)

# These are only installed if this machine has the program that they need. Otherwise their tests are skipped.
# To name a Chromium that is not on PATH, set CHROMIUM.
export CHROMIUM := $(or $(CHROMIUM),$(shell scripts/find.sh chromium))
if_there    = $(if $(shell command -v $(1)),$(call stamps,$(2)))
BROWSER    := $(if $(CHROMIUM),$(call stamps,browser))
TOOLS      := $(if $(shell scripts/find.sh node),console/node_modules/.package-lock.json)
SPARK      := $(call if_there,java,spark)
KUBERNETES := $(call if_there,micromamba,kubernetes)
BUCKETS    := $(call if_there,micromamba,seaweed minio)
WINDOWS    := $(if $(shell command -v wine),$(call if_there,micromamba,windows))
PROMETHEUS := $(call if_there,apt-get,prometheus)
JARS       := $(call if_there,mvn,brokers delta)
# Building grampus_raft downloads Rust if needed. Tests only do that in CI or after `make raft`.
RAFT       := $(if $(shell scripts/find.sh cargo)$(filter true,$(CI))$(wildcard $(VENV)/raft.stamp),$(VENV)/raft.stamp)

# Where the tests find what isn't in .venv itself.
export AIRFLOW_PYTHON   ?= $(abspath $(VENV))/airflow-$(AIRFLOW)/bin/python
export AIRFLOW_2_PYTHON ?= $(abspath $(VENV))/airflow-$(AIRFLOW_2)/bin/python
export DBT              ?= $(wildcard $(abspath $(VENV))/dbt/bin/dbt)
export MINIO_BIN        ?= $(abspath $(VENV))/minio/bin
export OTHER_LIBRARIES  ?= $(abspath $(VENV))/libraries
export WEED             ?= $(if $(BUCKETS),$(abspath $(VENV))/seaweed/bin/weed,weed)
export WINDOWS_PYTHON   ?= $(abspath $(VENV))/windows/python/python.exe

# What is installed first (after `|`), and the files whose changes install it again.
AFTER_DEV := browser workbench serving dask spark dbt snakemake clients engines pages huggingface libraries \
	seaweed minio prometheus kubernetes kubelet windows brokers delta rivals
$(call stamps,demo dev docs/docs): | $(BASE)
$(call stamps,$(AFTER_DEV)): | $(DEV)
$(call stamps,kserve bench): | $(VENV)/serving.stamp
$(call stamps,demo dev docs/docs browser workbench serving spark): pyproject.toml constraints.txt
$(VENV)/kserve.stamp: constraints.txt
$(VENV)/windows.stamp: pyproject.toml
$(VENV)/brokers.stamp: tests/acceptance/kafka.pom.xml
$(VENV)/delta.stamp: tests/engines/delta.pom.xml
$(VENV)/raft.stamp: $(wildcard raft/src/*.rs raft/src/*/*.rs) raft/Cargo.toml raft/pyproject.toml raft/grampus_raft.pyi | $(BIN)/python

$(call stamps,demo dev docs/docs raft kserve bench $(AFTER_DEV)):
	@$(INSTALL) $(basename $(@F))
	@touch $@

$(BIN)/python:
	@PYTHON="$(PYTHON)" $(INSTALL) python

$(BIN)/uv: | $(BIN)/python
	@$(INSTALL) uv

$(VENV)/airflow-$(AIRFLOW).stamp: | $(DEV)
	@$(INSTALL) airflow $(AIRFLOW)
	@touch $@

$(VENV)/airflow-$(AIRFLOW_2).stamp: | $(DEV)
	@$(INSTALL) airflow_2 $(AIRFLOW_2)
	@touch $@

OLDER := $(patsubst tests/integration/older_libraries/%.txt,$(VENV)/older/%.stamp,$(wildcard tests/integration/older_libraries/*.txt))
$(VENV)/older/%.stamp: tests/integration/older_libraries/%.txt | $(DEV)
	@$(INSTALL) older $<
	@touch $@

console/node_modules/.package-lock.json: console/package-lock.json
	@$(INSTALL) console
	@touch $@

# What the tests with each marker need. For other markers, pytest says what to install.
needs-raft: $(RAFT)
needs-browser: $(BROWSER)
needs-workbench: $(VENV)/workbench.stamp
needs-serving needs-triton: $(VENV)/serving.stamp
needs-kserve: $(VENV)/kserve.stamp
needs-api_clients: $(VENV)/clients.stamp
needs-older_libraries: $(OLDER)
needs-older_duckdb: $(filter $(VENV)/older/duckdb%,$(OLDER))
needs-nodejs: $(TOOLS)
needs-airflow: $(call stamps,airflow-$(AIRFLOW) airflow-$(AIRFLOW_2))
needs-dask: $(VENV)/dask.stamp
needs-engines: $(VENV)/engines.stamp
needs-spark: $(SPARK)
needs-kubernetes: $(KUBERNETES)
needs-%: ;

NEEDS_OF_CI := $(addprefix needs-,raft workbench serving kserve browser nodejs airflow older_duckdb dask)
# What the tests need that have the word ONLY in their path or name.
NEEDS_OF_ONLY = needs-nothing $(addprefix needs-,$(shell $(BIN)/python -m tests.tiers.manifest "$(ONLY)"))

needs-peer-programs: $(JARS) $(NEEDS_OF_CI) needs-older_libraries needs-engines $(SPARK) $(call stamps,libraries dbt clients snakemake pages huggingface) \
	$(WINDOWS) $(BUCKETS) $(PROMETHEUS) $(KUBERNETES)

needs-guests: can-boot-guests
	@$(SUBMAKE) $(call stamps,dev raft kubernetes kubelet)
	@mkdir -p build/platforms

.PHONY: is-root can-boot-guests
is-root:
	@scripts/check-machine.sh root

can-boot-guests: is-root
	@scripts/check-machine.sh guests
