# gangd: build, try out, test. `make help` lists the targets.

SHELL := bash
.DEFAULT_GOAL := help

VERSION ?= $(shell .tools/version)
LDFLAGS := -s -w -X main.version=$(VERSION)
SOAK    ?= 30m
FUZZ    ?= 5s
SEED    ?= $(or $(RAPID_SEED),1)
E2E_FLAGS ?= -v
COMPUTE_TIMEOUT ?= 1h
GO_TEST ?= go test
PART    ?=
PREFIX  ?= /usr/local
DIST    ?= .dist
PLATFORMS ?= darwin/arm64 darwin/amd64 linux/amd64 linux/arm64

# go-nvml binds deprecated NVML functions, and the C compiler warns about each. The rest is Go's default.
export CGO_CFLAGS ?= -O2 -g -Wno-deprecated-declarations

# Packages whose goroutines share state. `make soak` runs the race detector on all packages.
CONCURRENT := $(addprefix ./internal/,api api/console auth/audit auth/connlimit auth/tlsconfig auth/tokens coordinator/leader mailbox \
	fleet/weights/cache fleet/weights/transfer \
	node/... nomad nomad/plugin store/archive store/checkpoint store/consul store/ranklog video/service) \
	./plugins/device ./plugins/driver/keeper/... ./plugins/driver/task ./jobspecs/ddim/allreduce
# Its image decoding tests take minutes under the race detector, and are built only without it.
PARTLY_CONCURRENT := ./internal/video/moderation
# Packages whose tests only compute, and take long. They run at the lowest priority, with less garbage collection,
# and with -short, which makes their property tests smaller.
COMPUTE := ./internal/scheduler/... ./internal/sim/... ./internal/coordinator ./internal/coordinator/simtest ./internal/architecture
# Packages whose tests read the repository through other programs, which go test's cache cannot follow.
UNCACHEABLE := ./docs ./internal/architecture ./internal/devcluster

# $(call except,PATTERNS) lists the packages that match none of the patterns. `go list` fails on a missing package.
except = $$(go list ./... | grep -vxF "$$(go list $(1))")

# Commands, and the package that each is made of.
gangd        := ./gangd
gangd-device := ./plugins/device
gangd-driver := ./plugins/driver
gangd-ddim   := ./jobspecs/ddim
gangd-autoscaler := ./plugins/autoscaler
COMMANDS     := gangd gangd-device gangd-driver gangd-ddim gangd-autoscaler

.PHONY: help
help: ## List the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  %-16s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: cc
cc:
	@command -v go >/dev/null || { echo "go is not on PATH: install the version that go.mod names, or newer" >&2; exit 1; }
	@command -v "$$(go env CC)" >/dev/null || { echo "no C compiler ($$(go env CC)) on PATH: go-nvml needs cgo. Debian, Ubuntu: apt-get install gcc libc6-dev" >&2; exit 1; }

.PHONY: tools
tools: cc ## Install nomad, consul and terraform in .bin, from PATH, a package or source
	@.tools/provide

.PHONY: torch
torch: ## Install pinned PyTorch and diffusers for the tests (2 minutes, once), and print the interpreter's path
	@.tools/python/provide torch

# The wheel's name depends on its code, so the target is the existing wheel, if there is one.
WHEEL := $(firstword $(wildcard .bin/gangrun-*.whl) .bin/gangrun.whl)

.PHONY: wheel
wheel: $(WHEEL) ## Build the wheel of the Python package gangrun into .bin
$(WHEEL): jobspecs/gangrun/pyproject.toml $(shell find jobspecs/gangrun/src -name '*.py')
	@rm -f $(@D)/gangrun-*.whl && mkdir -p $(@D)
	@python=$$(.tools/python/provide build) && "$$python" -B -m flit_core.wheel jobspecs/gangrun --outdir $(@D)

.PHONY: gangrun-generate
gangrun-generate: ## Regenerate gangrun's reference page from its docstrings
	@python=$$(.tools/python/provide build) && "$$python" -B jobspecs/gangrun/tools/generate.py

.PHONY: programs
programs: ## Install the pinned programs that tests run, such as a current Nomad and SeaweedFS, and print their paths
	@.tools/conda mpirun nomad weed tofu

.PHONY: autoscaler
autoscaler: cc ## Install the Nomad Autoscaler (2 minutes, once) and the dev cluster's target plugin in .bin
	@.tools/provide nomad-autoscaler
	.tools/compile go build -buildvcs=false -ldflags '-s -w' -o .bin/gangd-dev-target ./plugins/autoscaler/devtarget

.PHONY: build
build: cc ## Build gangd, its plugins and the reference runner into .bin
	@mkdir -p .bin
	@echo 'building $(COMMANDS)'
	@.tools/compile go list -buildvcs=false -deps -export $(foreach c,$(COMMANDS),$($(c))) >/dev/null # one pass keeps all cores busy
	@$(foreach c,$(COMMANDS),.tools/compile go build -buildvcs=false -ldflags '$(LDFLAGS)' -o .bin/$(c) $($(c)) &&) true

# sudo's PATH often has no Go: install what the user has built.
.PHONY: install
install: $(if $(shell command -v go),build) ## Install binaries, systemd unit and examples: make install PREFIX=~/.local
	@$(MAKE) --no-print-directory --silent wheel || echo "no gangrun wheel: pip can install share/gangd/jobspecs/gangrun instead" >&2
	@PREFIX='$(PREFIX)' DESTDIR='$(DESTDIR)' .tools/install

.PHONY: uninstall
uninstall: ## Remove what make install put under PREFIX
	@PREFIX='$(PREFIX)' DESTDIR='$(DESTDIR)' .tools/install --remove

.PHONY: dist
dist: build wheel ## Write a tarball, a .deb, the wheels of gangd and gangrun, and their checksums to .dist
	@VERSION='$(VERSION)' DIST='$(DIST)' .tools/dist packages

.PHONY: dist-cli
dist-cli: ## Cross-compile gangd alone and its wheel, without cgo, into .dist: make dist-cli PLATFORMS=darwin/arm64
	@VERSION='$(VERSION)' DIST='$(DIST)' .tools/dist cli $(PLATFORMS)

.PHONY: release-binaries
release-binaries: cc ## Build the previous release into .bin/release, for the upgrade test
	@.tools/release-binaries

.PHONY: demo
demo: ## Start a cluster, render a video with a 16-GPU gang, and stop the cluster
	@.tools/packages demo
	@$(MAKE) --no-print-directory --jobs 3 demo-nomad demo-consul build COMMANDS='gangd gangd-device gangd-driver gangd-ddim'
	@.tools/demo

# Separate targets, so that downloads and compilation overlap.
.PHONY: demo-nomad demo-consul
demo-nomad demo-consul: cc
	@.tools/provide $(@:demo-%=%)

.PHONY: demo-wan
demo-wan: tools build ## Three videos through /v1/videos from a real diffusers pipeline with tiny weights, on the CPU
	@.tools/demo-wan

.PHONY: dev
dev: tools build ## Start a development cluster and leave it running
	@.tools/dev

.PHONY: down
down: ## Stop the development cluster
	@.tools/cluster down dev

.PHONY: check
check: ## Linters, type checkers, and the tests that start no Nomad or Consul. Unchanged packages are not tested again
	@.tools/packages test
	@$(MAKE) --no-print-directory --silent setup-check tools testrun build COMMANDS=gangd
	@$(MAKE) --no-print-directory --jobs 2 --keep-going -o tools lint check-tests

.PHONY: test
test: ## Lint, unit tests, simulations, the race detector, and one end-to-end run of each feature: what CI runs. SEED=1
	@$(MAKE) --no-print-directory setup
	@RAPID_SEED='$(SEED)' .tools/test 'test-short test-race test-core' 'test-compute lint'

include .tools/test-parts.mk

.PHONY: test-full
test-full: ## All tests, or some parts of those that make test omits: make test-full PART='images upgrade'. PART=help lists them
ifeq ($(PART),help)
	@$(list_parts)
else
	@$(MAKE) --no-print-directory setup-full
	@RAPID_SEED='$(SEED)' .tools/test $(if $(PART),test-parts '','test-short test-race test-parts' 'test-compute lint')
endif

# Set-up installs and compiles everything beforehand, so that no test shares the CPU with an installer.
# Two jobs make downloads and compilation overlap.
.PHONY: setup setup-full setup-check setup-packaged setup-compiled
setup: ## Install and compile what make test needs
	@.tools/packages test
	@$(MAKE) --no-print-directory --silent cc
	@$(MAKE) --no-print-directory --jobs 2 setup-packaged setup-compiled
setup-full: known-parts setup ## Also install what make test-full needs, or some of its parts: make setup-full PART=upgrade
	@$(MAKE) --no-print-directory --silent cc $(addprefix need-,$(sort $(call of_parts,needs)))
setup-check:
	@.tools/lint/scripts --install
	@.tools/python/provide pytest >/dev/null
	@$(MAKE) --no-print-directory --silent wheel
setup-packaged: setup-check
	@GOWORK=off go -C .tools/lint list -deps tool >/dev/null # downloads the Go linters
	@.tools/clients
setup-compiled:
	@MAKEFLAGS= $(MAKE) --no-print-directory VERSION='$(VERSION)' build tools testrun
	@echo 'compiling the tests (about 3 minutes the first time)'
	@.tools/compile go list -test -deps -export ./... >/dev/null
	@$(MAKE) --no-print-directory compile-race

.PHONY: testrun
testrun: cc
	@GOWORK=off go -C .tools/testrun build -buildvcs=false -o '$(CURDIR)/.bin/testrun' .

.PHONY: check-tests
check-tests:
	@.bin/testrun - -short -vet=off -count=1 $(UNCACHEABLE)
	@GOGC=400 GOMEMLIMIT=1500MiB .bin/testrun - -short -vet=off -p=3 -timeout=20m $(call except,./e2e ./e2e/vm $(UNCACHEABLE))

.PHONY: test-unit
test-unit: tools torch need-chromium ## Tests that need no cluster; some start a single Nomad or Consul agent
	$(GO_TEST) -tags=full -timeout=20m $(call except,./e2e/...)
	$(MAKE) --no-print-directory test-tools

# `make test` runs the packages without a cluster in three stages: test-short, test-compute and test-race.
.PHONY: test-short test-compute test-tools
test-short: tools build
	@$(GO_TEST) -p=3 -timeout=20m $(call except,./e2e ./e2e/vm $(COMPUTE) $(CONCURRENT))
test-compute: test-tools
	@GOGC=800 GOMEMLIMIT=1500MiB $(GO_TEST) -short -timeout=$(COMPUTE_TIMEOUT) $(COMPUTE)
test-tools:
	go -C .tools/vulndb test -timeout=$(COMPUTE_TIMEOUT) .
	go -C .tools/testrun test -timeout=$(COMPUTE_TIMEOUT) .

.PHONY: compile-race test-race
compile-race:
	@.tools/compile go list -race -test -deps -export $(CONCURRENT) $(PARTLY_CONCURRENT) >/dev/null
test-race: tools compile-race ## Tests of the concurrent packages, with the race detector
	@GORACE=atexit_sleep_ms=0 $(GO_TEST) -race -p=3 $(CONCURRENT) $(PARTLY_CONCURRENT)

.PHONY: test-core
test-core: setup ## The end-to-end tests of make test
	@$(GO_TEST) -count=1 -timeout=30m $(E2E_FLAGS) -run='^TestCore' ./e2e

.PHONY: fuzz
fuzz: cc ## Fuzz each input decoder for 5 s, or longer: make fuzz FUZZ=1h
	@.tools/fuzz $(FUZZ)

.PHONY: test-e2e
test-e2e: setup-full ## All tests against real Nomad and Consul, with real clients
	@$(GO_TEST) -count=1 -tags=browser ./internal/ui
	@$(GO_TEST) -count=1 -tags=full -timeout=3h $(E2E_FLAGS) ./e2e/...

.PHONY: test-vm
test-vm: ## Test the .deb in a Debian VM with systemd, cgroup v2 and NFS: make test-vm VM_FLAGS='-run TestVM/reboot'
	@.tools/packages vm
	@$(MAKE) --no-print-directory VERSION='$(VERSION)' dist
	@.tools/provide nomad consul
	@.tools/release-binaries --deb
	@image=$$(.tools/vm-image) && go test ./e2e/vm -count=1 -timeout=2h -v -vm.image="$$image" -vm.release='$(CURDIR)/.bin/release/gangd.deb' \
		-vm.deb='$(abspath $(DIST))/gangd_$(VERSION)_amd64.deb' $(VM_FLAGS)

.PHONY: lint
lint: tools lint-scripts ## gofmt, go vet, staticcheck, actionlint, terraform fmt, and lint-scripts
	@.tools/compile .tools/lint/run

.PHONY: lint-scripts
lint-scripts: ## ruff, mypy, eslint, tsc, shellcheck
	@.tools/lint/scripts

.PHONY: vuln
vuln: cc ## Check dependencies for reachable vulnerabilities that have a fix
	@.tools/compile .tools/vulndb/run

.PHONY: proto
proto: ## Generate the Go code of the .proto files
	@.tools/proto/generate

.PHONY: bench
bench: tools build ## Run benchmarks, including those against a real cluster
	go test -run '^$$' -bench . -benchmem ./...

.PHONY: bench-gap
bench-gap: ## Benchmark a gangrun lane's idle time between two videos, with up to 4 GiB of weights
	@python=$$(.tools/python/provide gangrun) && PYTHONPATH=$(CURDIR)/jobspecs/gangrun/src "$$python" -B jobspecs/gangrun/tools/bench_gap.py

# $(call isolated_bench,PATTERN) runs a benchmark of e2e in namespaces of its own. Slurm listens on all addresses,
# and its resolver needs one besides 127.0.0.1.
isolated_bench = go test -c -o .bin/e2e.test ./e2e && cd e2e && \
	unshare --net --mount sh -ec 'ip link set lo up; ip address add 127.0.0.2/8 dev lo; exec "$$@"' - \
	../.bin/e2e.test -test.run '^$$' -test.bench '$(1)' -test.benchtime 1x

.PHONY: bench-saves
bench-saves: ## Benchmark a preemption of training with a slow store, as root: make bench-saves BENCH_FLAGS='-saves.mib 1800 -saves.nodes 2'
	@.tools/packages saves
	@$(MAKE) --no-print-directory VERSION='$(VERSION)' tools build
	@$(call isolated_bench,^BenchmarkSaves$$) -saves.trials 1 $(BENCH_FLAGS)

.PHONY: bench-slurm
bench-slurm: ## Compare starts, preemptions and a sweep with a tuned Slurm, as root (20 minutes). ONLY=jobs or ONLY=training runs half
	@.tools/packages slurm
	@$(MAKE) --no-print-directory VERSION='$(VERSION)' tools build
	@$(call isolated_bench,^BenchmarkSlurm$$/$(ONLY)) -slurm.trials 15 -saves.trials 3 $(BENCH_FLAGS)

# /tmp may be a tmpfs.
.PHONY: bench-images
bench-images: ## Benchmark a 3 GB container image, as root: make bench-images ONLY=start
	@.tools/packages images
	@$(MAKE) --no-print-directory VERSION='$(VERSION)' tools build
	@layers=$$(.tools/bench-image) && TMPDIR=/var/tmp go test ./e2e -v -timeout=2h -run '^$$' -bench '^BenchmarkImages$$/$(ONLY)' \
		-benchtime=1x -images.layers="$$layers"

.PHONY: soak
soak: setup-full ## Run all tests repeatedly, with the long cases, fuzzing and fresh seeds: make soak SOAK=2h
	@.tools/soak $(SOAK)

# Each property prints its first seed and the number of its events; -rapid.seed=SEED begins there again.
.PHONY: properties
properties: cc ## Run the scheduler and control plane property tests with a fresh seed: make properties SOAK=1h
	go test -count=1 -timeout 0 -v ./internal/scheduler ./internal/sim ./internal/sim/longrun ./internal/coordinator/simtest -soak=$(SOAK)

.PHONY: clean
clean: ## Remove build output; keep tools and videos
	rm -f $(addprefix .bin/,$(COMMANDS) gangd-dev-target testrun staticcheck govulncheck judge-vulnerabilities)
	rm -rf .bin/vulndb .bin/release .bin/gangrun-*.whl .dist
