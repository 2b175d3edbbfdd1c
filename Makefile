# SPDX-License-Identifier: Apache-2.0
# Every target installs and builds what it needs. `make help` lists the targets under the headings that follow ##@.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.NOTPARALLEL:
.PHONY: help release-check packages build build-all build-node build-tests test-tools package run cluster test test-all test-slow test-ci \
	test-unit test-integration test-compat test-variants test-operator test-debian13 sim sim-users sim-compilers \
	test-newest-libraries mutants bench image-arm64 bench-checks client-matrix lint format fuzz fuzz-replay asan tsan clean \
	lint-changes build-ci prepare-ci test-stress coverage archive test-archive soak soak-rocksdb test-upstream

JOBS ?= $(shell nproc)
ARGS ?=
CMAKE_ARGS ?=
TIER ?= $(if $(filter test-stress,$(MAKECMDGOALS)),quick,all)
VENV := build/venv
PYTEST := cd tests && ../$(VENV)/bin/pytest
RUN_TESTS := $(VENV)/bin/python tests/run.py
# CI turns warnings into errors, and requires every library.
IN_CI := $(if $(CI),ON,OFF)
REQUIRE_ALL := $(IN_CI)

# The packages of Debian 12 and 13. docs/start/install.md lists the same libraries for other systems.
# Debian's g++ and cmake are too old for Keyway. They build plugins in the tests of the SDK.
PACKAGES_BUILD := cmake ninja-build g++ pkgconf ccache git \
	libabsl-dev libtomlplusplus-dev libcli11-dev libgtest-dev libgmock-dev \
	liblmdb-dev librocksdb-dev libnghttp2-dev libssl-dev libcrypt-dev zlib1g-dev \
	nlohmann-json3-dev libgrpc++-dev libprotobuf-dev protobuf-compiler protobuf-compiler-grpc libc-ares-dev \
	libyaml-dev libcurl4-openssl-dev libexpat1-dev libzstd-dev libevent-dev
PACKAGES_PACKAGE := debhelper python3 binutils zstd ca-certificates
PACKAGES_TEST := python3-venv ca-certificates abigail-tools libsqlite3-dev libleveldb-dev redis-tools openssl etcd-client strace \
	util-linux iproute2 curl xz-utils zstd binutils e2fsprogs
# The tests of the Helm chart run real pods. Debian's containerd would replace the one of Docker's repository.
PACKAGES_PODS = containernetworking-plugins $(if $(shell command -v containerd),,containerd runc)
PACKAGES_TEST_SLOW = $(PACKAGES_PACKAGE) $(PACKAGES_PODS) gdb linux-perf $(if $(shell command -v chromium),,chromium)
PACKAGES_ARM64 = $(PACKAGES_CLANG) binutils-aarch64-linux-gnu qemu-user-static python3 binutils util-linux iproute2 curl
# The arm64 libraries of the image, which has no gRPC.
LIBRARIES_ARM64 = $(filter-out libgrpc++-dev libgtest-dev libgmock-dev,$(filter %-dev,$(PACKAGES_BUILD)))
PACKAGES_CLANG := clang-22
PACKAGES_LINT = $(PACKAGES_CLANG) clang-format-22 clang-tidy-22 shellcheck python3-venv
CLANG_SUFFIX ?= -22
WITH_CLANG := -DCMAKE_C_COMPILER=clang$(CLANG_SUFFIX) -DCMAKE_CXX_COMPILER=clang++$(CLANG_SUFFIX)

help:
	@awk -F ':.*## ' '/^##@ / { printf "%s%s:\n", groups++ ? "\n" : "", substr($$0, 5) } \
	  /^[a-z0-9 -]+:.*## / { printf "  make %-21s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

install = @cmake/install-packages.sh $(1)

##@ Build

packages: ## install the Debian packages that the build and `make test` need
	$(call install,$(PACKAGES_BUILD) $(PACKAGES_TEST))

# $(call compile,targets): builds these CMake targets as a release build in build/.
define compile
	$(call install,$(PACKAGES_BUILD))
	@cmake --preset release --log-level=NOTICE -DKEYWAY_WERROR=$(IN_CI) -DKEYWAY_REQUIRE_ALL=$(REQUIRE_ALL) \
	  $(CMAKE_ARGS) >/dev/null
	@cmake --build --preset release --target $(1) --parallel $(JOBS)
endef

build: ## build the server, the tools and all plugins into build/bin and build/lib
	$(call compile,product)

build-node: ## build only the server, the default plugins and keywayctl
	$(call compile,node)

build-tests:
	$(call compile,all)

build-ci:
	$(call compile,all slow-tests)

build-all: ## build the product, all tests and the benchmarks
	$(call compile,all slow-tests release-tests)

clean: ## remove build/, and keep the data of `make run` and `make cluster`
	@rm -rf build

##@ Run

run: build-node ## start one node on 127.0.0.1:2379, with its data in ./keyway-data
	@mkdir -p keyway-data
	@exec build/bin/keywayd --config packaging/examples/single-node.toml

cluster: build-node ## start three nodes on ports 2379, 22379 and 32379, with their data in ./keyway-a, -b and -c
	@pids=(); trap 'kill "$${pids[@]}" 2>/dev/null || true; wait' EXIT; trap 'exit 130' INT TERM; \
	for config in packaging/examples/three-nodes/*.toml; do \
	  name=$$(basename $$config .toml); \
	  build/bin/keywayd --config $$config > >(sed -u "s/^/$$name | /") 2>&1 & pids+=($$!); \
	done; wait

##@ Package

package: REQUIRE_ALL := ON
package: ## build Debian packages and a container image into build/package
	$(call compile,product)
	$(call install,$(PACKAGES_PACKAGE))
	@packaging/build.sh build build/package

archive: build ## build the small and the complete archive into build/package; needs Debian 12 on x86-64, and micromamba
	$(call install,python3 binutils)
	@packaging/portable/build.sh

test-archive: packages $(VENV)/.ready archive ## as root, test both archives in roots that have only glibc 2.28, and a toolchain
	@$(PYTEST) archive $(ARGS)

$(VENV)/.ready: tests/requirements.txt
	@python3 -c 'import sys; sys.version_info >= (3, 15) or sys.exit("The tests need Python 3.15. Put it on the PATH as python3.")'
	@python3 -m venv $(VENV)
	@$(VENV)/bin/pip install --quiet --disable-pip-version-check --requirement $<
	@touch $@

$(VENV)/.ready-lint: tests/lint/requirements.txt $(VENV)/.ready
	@$(VENV)/bin/pip install --quiet --disable-pip-version-check --requirement $<
	@touch $@

$(VENV)/.ready-browser: tests/harness/requirements-browser.txt $(VENV)/.ready
	@$(VENV)/bin/pip install --quiet --disable-pip-version-check --requirement $<
	@touch $@

# The fuzzers' runtime can upgrade the C library. That must not happen during the build, whose cached objects it outdates.
test-tools: packages $(VENV)/.ready $(VENV)/.ready-browser
	$(call install,$(PACKAGES_TEST_SLOW) $(PACKAGES_LINT) libclang-rt-22-dev)
	@$(MAKE) --no-print-directory $(VENV)/.ready-lint

##@ Run a tier of tests

test: packages $(VENV)/.ready build-tests ## run the unit tests, a short simulation and the quick integration tests
	@$(RUN_TESTS) --tier quick $(ARGS)

test-all: test-tools build-all ## run `make test`, the slow tests, and a cluster on RocksDB, gRPC and TLS
	@$(RUN_TESTS) --tier all $(ARGS) --also rocksdb-grpc-mtls

test-slow: test-tools build-all ## run only what `make test-all` adds to `make test`
	@$(RUN_TESTS) --tier slow $(ARGS) --also rocksdb-grpc-mtls

# CI starts this step early. Otherwise tests/run.py runs it.
prepare-ci: test-tools
	@cd tests && ../$(VENV)/bin/python -m runner.prepare ci

test-ci: test-tools build-ci ## run `make test-slow` without the release tests, which do not fit into CI
	@$(RUN_TESTS) --tier ci $(ARGS) --also rocksdb-grpc-mtls

release-check: ## as root, run or resume everything that CI leaves out, which takes hours; STEPS='sim fuzz'
	$(call install,python3 git)
	@cd tests && python3 -m runner.release_check $(STEPS)

##@ Examine the tests

TIER_TOOLS = $(if $(filter quick,$(TIER)),packages $(VENV)/.ready,test-tools)
TIER_TARGETS = all $(if $(filter quick,$(TIER)),,slow-tests)

test-stress: $(TIER_TOOLS) ## repeat TIER=quick for ROUNDS=5 beside CPU and disk load, and print each test's failure rate
	$(call compile,$(TIER_TARGETS) $(if $(filter slow all,$(TIER)),release-tests))
	@$(RUN_TESTS) --stress $(or $(ROUNDS),5) --tier $(TIER) $(ARGS) $(if $(filter quick,$(TIER)),,--also rocksdb-grpc-mtls)

# The counters slow the product down as a sanitizer does, so the tests use the same wider limits.
coverage: $(TIER_TOOLS) ## report the line and branch coverage of the unit and integration tests by folder; TIER=quick
	$(call install,$(PACKAGES_CLANG) libclang-rt-22-dev llvm-22)
	@cmake --preset coverage $(WITH_CLANG) >/dev/null
	@cmake --build --preset coverage --target $(TIER_TARGETS) --parallel $(JOBS)
	@rm -rf build/coverage/{profiles,annotated}
	@status=0; LLVM_PROFILE_FILE='$(CURDIR)/build/coverage/profiles/%m%c.profraw' KEYWAY_BUILD=build/coverage \
	  KEYWAY_SANITIZED=coverage KEYWAY_KILL_ROUNDS=8 $(RUN_TESTS) --tier $(TIER) $(or $(ARGS),integration) || status=$$?; \
	KEYWAY_CLANG_SUFFIX=$(CLANG_SUFFIX) $(VENV)/bin/python tests/runner/coverage_report.py build/coverage; exit $$status

##@ Run one suite

test-unit: build-tests ## run the unit tests; ARGS='-R raft'
	@ctest --test-dir build --output-on-failure --parallel $(JOBS) $(ARGS)

test-integration: test-tools build-all ## run one suite; ARGS='integration/cluster/test_kill.py -x'
	@$(PYTEST) $(if $(ARGS),$(ARGS),integration)

test-compat: test-tools build-all ## compare Keyway with a real etcd, using unmodified clients
	@$(PYTEST) $(if $(ARGS),$(ARGS),compat)

client-matrix: test-tools build ## as root, run all clients through faults on etcd and Keyway; ARGS='--only long_cut'
	@cd tests && ../$(VENV)/bin/python -m harness.client_matrix $(ARGS)

test-upstream: packages $(VENV)/.ready build ## as root, run etcd's and Kubernetes' own tests; ARGS='robustness --tests Round07'
	@cd tests && ../$(VENV)/bin/python -m upstream $(ARGS)

test-variants: test-tools build-all ## run the cluster suites on every engine and transport; ARGS='lmdb-grpc-plain'
	@$(RUN_TESTS) --variants $(ARGS)

##@ Search for rare faults

test-operator: packages $(VENV)/.ready build ## run the randomized operator test; SECONDS=600 or ARGS='--seeds 1..20'
	@cd tests && ../$(VENV)/bin/python -m operations --seconds $(or $(SECONDS),600) $(ARGS)

SOAK = cd tests && ../$(VENV)/bin/python -m operations.soak --seconds $(or $(SECONDS),3600) $(ARGS)

soak: packages $(VENV)/.ready build ## look for leaks in one cluster under churn and faults; SECONDS=3600, ARGS='--load 5'
	@$(SOAK)

soak-rocksdb: packages $(VENV)/.ready build ## run the same test on RocksDB
	@$(SOAK) --storage rocksdb

sim: build-all ## run the deterministic simulator; SECONDS=600, ARGS='--seeds 1..1000' or ARGS='--seed 7 --trace'
	@build/bin/keyway-sim $(if $(ARGS),$(ARGS),--seconds $(or $(SECONDS),600))

sim-users: build-all ## simulate permission changes that race with writes, watches and faults; SEEDS=20000
	@KEYWAY_USERS_SEEDS=$(or $(SEEDS),20000) KEYWAY_TEST_FILE=tests/sim/world/users_test.cc build/tests/sim_test

mutants: build-all ## check that the simulator finds every seeded bug, and write tests/mutants/kernel/mutants.md
	@python3 tests/mutants/kernel/run.py $(ARGS)

##@ Check other compilers, libraries and processors

test-debian13: ## as root, build HEAD and start a node in a fresh Debian 13; ARGS='make test' runs there afterwards
	$(call install,mmdebstrap git)
	@tests/fresh-root.sh trixie build/debian13 $(ARGS)

test-newest-libraries: ## build and try the product with conda-forge's newest compiler and libraries; needs micromamba
	$(call install,python3-venv openssl util-linux)
	@$(MAKE) --no-print-directory $(VENV)/.ready
	@JOBS=$(JOBS) tests/newest_libraries/run.sh $(ARGS)

sim-compilers: build-all ## check that the simulator gives the same traces when built by gcc and by clang
	$(call install,$(PACKAGES_CLANG))
	@cmake -S . -B build/clang -G Ninja -DCMAKE_BUILD_TYPE=RelWithDebInfo $(WITH_CLANG) >/dev/null
	@cmake --build build/clang --target keyway-sim --parallel $(JOBS)
	@hashes() { $$1/bin/keyway-sim $(or $(ARGS),--seeds 1..20) --verbose | grep -o '^seed.* hash [0-9a-f]*'; }; \
	diff <(hashes build) <(hashes build/clang) && echo "gcc and clang agree"

image-arm64: ## cross-build the arm64 image into build/package, and test it under qemu; needs micromamba
	$(call install,$(PACKAGES_BUILD) $(PACKAGES_ARM64))
	@packaging/arm64/sysroot.sh build/arm64/sysroot $(LIBRARIES_ARM64)
	@cmake -S . -B build/arm64/build -G Ninja --log-level=NOTICE --toolchain $(CURDIR)/packaging/arm64/toolchain.cmake \
	  -DCMAKE_SYSROOT=$(CURDIR)/build/arm64/sysroot -DKEYWAY_TESTS=OFF $(CMAKE_ARGS) >/dev/null
	@cmake --build build/arm64/build --target product --parallel $(JOBS)
	@packaging/arm64/image.sh build/arm64/sysroot build/arm64/build build/package
	@tests/arm64/smoke.sh build/package/keyway-image-arm64.tar build/arm64/smoke build/arm64/sysroot

##@ Measure the speed

bench: packages $(VENV)/.ready ## measure Keyway and etcd under the same load, in about 30 minutes; ARGS='--only put'
	$(call compile,$(if $(KEYWAY_BUILD),,product) keyway_loadgen keyway_kubeload)
	@$(VENV)/bin/python tests/bench/benchmark.py $(ARGS)

bench-checks: test-tools build-all ## run the checks of speed and latency, which need an idle machine
	@ctest --test-dir build --output-on-failure --build-config Timed --label-regex timed
	@export KEYWAY_TIMED=1; $(PYTEST) -m timed $(ARGS)

##@ Check the code with linters, fuzzers and sanitizers

# $(call lint,script): runs a script of tests/lint, and the architecture checks.
define lint
	$(call install,$(PACKAGES_BUILD) $(PACKAGES_LINT))
	@$(MAKE) --no-print-directory $(VENV)/.ready-lint
	@KEYWAY_CLANG_SUFFIX=$(CLANG_SUFFIX) $(VENV)/bin/python tests/lint/$(1)
	@python3 tests/arch/includes_test.py .
	@python3 tests/arch/sizes_test.py .
endef

lint: ## run the formatters, the linters and the type checker on new files, and the architecture checks
	$(call lint,lint.py $(ARGS))

lint-changes: ## run `make lint` on the files that the changes since the latest release can affect
	$(call lint,changes.py)

format: ## format the new C, C++, Python and web files
	$(call install,$(PACKAGES_LINT))
	@$(MAKE) --no-print-directory $(VENV)/.ready-lint
	@KEYWAY_CLANG_SUFFIX=$(CLANG_SUFFIX) $(VENV)/bin/python tests/lint/lint.py --fix $(ARGS)

# $(call fuzz,mode): builds the fuzz targets and runs them in a mode of tests/fuzz/run.sh.
define fuzz
	$(call install,$(PACKAGES_BUILD) $(PACKAGES_CLANG) libclang-rt-22-dev xz-utils)
	@cmake --preset fuzz $(WITH_CLANG) >/dev/null
	@cmake --build --preset fuzz --target fuzzers --parallel $(JOBS)
	@tests/fuzz/run.sh build/fuzz $(1) $(ARGS)
endef

fuzz: ## fuzz each parser for SECONDS=300; ARGS='http1 bbolt' selects targets
	$(call fuzz,$(or $(SECONDS),300))

fuzz-replay: ## run the fuzz targets once on their stored corpus
	$(call fuzz,replay)

asan: test-tools ## run the unit and integration tests under ASan and UBSan; TIER=quick or ARGS='integration/cluster/test_kill.py'
	$(call install,libclang-rt-22-dev llvm-22)
	$(call sanitized,$@,$(WITH_CLANG))

tsan: test-tools ## run the same tests under ThreadSanitizer, except those of transport-grpc
	$(call sanitized,$@)

# $(call sanitized,preset,options): builds the preset and runs the suites in ARGS. See tests/sanitizers/README.md.
define sanitized
	@cmake --preset $(1) $(2) >/dev/null
	@cmake --build --preset $(1) --target $(TIER_TARGETS) --parallel $(JOBS)
	@LSAN_OPTIONS=suppressions=$(CURDIR)/tests/sanitizers/lsan.supp \
	  ASAN_OPTIONS=handle_segv=0 \
	  TSAN_OPTIONS="suppressions=$(CURDIR)/tests/sanitizers/tsan.supp report_thread_leaks=0 handle_segv=0 atexit_sleep_ms=0" \
	  KEYWAY_BUILD=build/$(1) \
	  KEYWAY_KILL_ROUNDS=$(or $(KEYWAY_KILL_ROUNDS),8) KEYWAY_SANITIZED=$(1) \
	  $(RUN_TESTS) --tier $(TIER) $(if $(ARGS),$(ARGS),integration)
endef
