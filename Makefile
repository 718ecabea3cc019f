# Run make help to list the targets. LONG=1 makes release-check, race, fuzz, bench and the e2e targets run at full length.

SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

# Compiling takes most of the time, so all targets use the same flags and share the build cache. Like a release, they omit debug
# information and cgo, which would compile a C library that the stores do not use.
BUILD_FLAGS := -gcflags=all=-dwarf=false -ldflags=-w
export GOFLAGS := $(filter-out $(BUILD_FLAGS),$(shell go env GOFLAGS)) $(BUILD_FLAGS)
export CGO_ENABLED ?= 0
# Fewer garbage collections save the compiler CPU time. This is not exported, because the tests' nodes would inherit it.
LAZY_GC := GOGC=400
# The linter's heap is much larger than a compiler's.
LINT_GC := GOGC=200

GOLANGCI_LINT_VERSION := v2.16.0
# The linter's cache holds absolute paths. Findings from another checkout would not match the exclusions in .golangci.yml.
export GOLANGCI_LINT_CACHE := $(CURDIR)/.tools/golangci-lint-cache
GOLANGCI_LINT := .tools/golangci-lint-$(GOLANGCI_LINT_VERSION)
GOTESTSUM_VERSION := v1.13.0
GOTESTSUM := .tools/gotestsum-$(GOTESTSUM_VERSION)

# RELEASED is the commit of the last release, v0.13.0. Benchmarks compare with it.
RELEASED := a826b8dd
RELEASED_NODE := .tools/aquifer-$(RELEASED)

# Fuzzing runs for a fixed time with LONG=1. Otherwise it runs a fixed number of inputs, so a slow machine covers as much.
FUZZ      := $(if $(LONG),60s,5000x)
KILLS     := $(if $(LONG),200,$(if $(SHORT),4,20))
BENCHTIME ?= 1s
E2E_JOBS  ?= 4000
# PATIENCE is the test timeout per package. Go's default of 10 minutes is too short on two slow cores.
PATIENCE  := 45m
# Packages, and parallel tests of a package, that run at a time. Tests with real servers mostly wait, so Go's one per core would
# leave cores idle.
CORES     := $(shell getconf _NPROCESSORS_ONLN)
PACKAGES  ?= $(shell echo $$(($(CORES) + 2)))

.PHONY: help build generate docs dist image image-files deps tools compile compile-windows quick test test-subject test-all test-root test-others race lint lint-go lint-others compat release-check release-correctness release-measurement fuzz bench bench-fanout bench-group bench-overload bench-sites bench-fleets bench-backlog bench-models bench-dynamo bench-vllm e2e e2e-sdk e2e-tools e2e-realtime e2e-frameworks e2e-answers e2e-inference e2e-batch e2e-batch-faults e2e-batch-speed e2e-backends e2e-services e2e-servers e2e-clone-storm e2e-interop e2e-kill e2e-chaos e2e-sick-node e2e-cluster e2e-usage e2e-replication e2e-regions e2e-region-loss e2e-compose e2e-k8s e2e-deploy e2e-install

help: ## List the targets.
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "%-20s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

build: ## Build the commands into ./bin.
	$(LAZY_GC) go build -o bin/ ./cmd/...

# Two packages write parts of the same page, so the packages run one after another.
generate: ## Rewrite the generated parts of docs/reference, and bundle websocket/js into the committed files that the node embeds.
	.ci/valkey
	$(LAZY_GC) go test -vet=off -p 1 ./node ./node/internal/settings ./node/internal/api/openapi ./cmd/aquifer -run '^TestReferenceOf' -update
	.ci/generate-js

# The site's search needs this shim when it is opened from a disk. Without a copy, each page would load it from a CDN.
SEARCH_SHIM_VERSION := 1.0.4
SEARCH_SHIM := .tools/iframe-worker-$(SEARCH_SHIM_VERSION).tgz

$(SEARCH_SHIM):
	mkdir -p .tools
	npm pack --loglevel=error --pack-destination .tools iframe-worker@$(SEARCH_SHIM_VERSION)

docs: $(SEARCH_SHIM) ## Build the manual's site into .tools/docs/site, and fail on a broken link or anchor; needs Python 3.15 and npm.
	.ci/venv .tools/docs-venv .ci/site/requirements.txt
	.tools/docs-venv/bin/python .ci/site/build.py
	mkdir .tools/docs/site/iframe-worker
	tar -xzf $(SEARCH_SHIM) -C .tools/docs/site/iframe-worker --strip-components 1 package/LICENSE package/shim/index.js
	@echo "Open .tools/docs/site/index.html"

PLATFORMS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64

dist: ## Build the release archives, wheels, npm packages and their checksums into ./dist.
	.ci/dist $(PLATFORMS)

IMAGE       ?= aquifer
IMAGE_BUILD ?= docker build

image: image-files ## Build the container image from a locally compiled binary, without a registry.
	$(IMAGE_BUILD) --target node --file deploy/Dockerfile --tag $(IMAGE)-node .
	$(IMAGE_BUILD) --build-arg NODE=$(IMAGE)-node --file deploy/local.Dockerfile --tag $(IMAGE) .

image-files:
	.ci/binary bin/image/root/usr/bin/aquifer
	install -D -m 644 /etc/ssl/certs/ca-certificates.crt -t bin/image/root/etc/ssl/certs
	mkdir -p bin/image/data

deps: ## Install the Debian, PyPI and npm packages that the tests need.
	.ci/valkey
	.ci/haproxy
	.ci/e2e-deps
	.ci/client-typescript deps

tools: $(GOLANGCI_LINT) $(GOTESTSUM)

# make lint runs the checks of go vet.
# gotestsum prints each package and each failed test as it ends. go test would hold them back until the first and slowest package ends.
GO_TEST = $(CURDIR)/$(GOTESTSUM) --format pkgname-and-test-fails --format-hide-empty-pkg --hide-summary skipped \
	-- -vet=off -p $(PACKAGES) -timeout $(PATIENCE)

$(GOTESTSUM):
	$(LAZY_GC) GOBIN=$(CURDIR)/.tools go install gotest.tools/gotestsum@$(GOTESTSUM_VERSION)
	mv .tools/gotestsum $@

SYSTEMTEST := node/systemtest
SUBJECTS   := jobs models web fleet websockets batches storage loopback

# A test binary with one of these modules is slow to link, and most of them start whole nodes.
LARGE_MODULES := cockroachdb/pebble|modernc.org/sqlite|valkey-io/valkey-go|xuri/excelize|superfly/fly-go
QUICK_PACKAGES = go list -test -f '{{.ImportPath}} {{.Deps}}' ./... | grep -Ev '$(LARGE_MODULES)' | sed -n 's/\.test .*//p'

quick: $(GOTESTSUM) ## Test the packages that need no store; RUN=PATTERN adds the matching tests of whole nodes and of the command line.
	packages=$$($(QUICK_PACKAGES)); $(GO_TEST) -short $$packages
ifdef RUN
	$(GO_TEST) -parallel $(PACKAGES) -run '$(value RUN)' $(SUBJECTS:%=./$(SYSTEMTEST)/%/...) ./node ./cmd/aquifer
endif

# These packages of e2e/ import OpenAI's SDK for Go, which takes three minutes of CPU time to compile.
E2E_WITHOUT_SDK = $(filter-out %/e2e/openai %/e2e/sdk,$(shell go -C e2e list ./...))
LONG_TESTS = ^($(shell grep '^Test' .ci/long-tests | paste -sd '|' -))$$
# make test-all overrides these. Tests in virtual time need a sixth less CPU time on one thread.
TEST_FLAGS = -short -cpu 1 -skip '$(LONG_TESTS)'
E2E_PACKAGES = $(E2E_WITHOUT_SDK)

# The tests and the linter then find their packages in the build cache, and can run at the same time without compiling them twice.
# A compiler for each core, each with one thread, wastes the least CPU time.
compile:
	$(LAZY_GC) GOMAXPROCS=1 go list -p $(CORES) -export -test ./... >/dev/null
	$(LAZY_GC) GOMAXPROCS=1 go -C e2e list -p $(CORES) -export -test $(E2E_PACKAGES) >/dev/null
	$(MAKE) build

compile-windows: ## Check that cmd/aquifer compiles for Windows.
	$(LAZY_GC) GOOS=windows GOARCH=amd64 CGO_ENABLED=0 go build -o /dev/null ./cmd/aquifer

test: deps compile ## Install what the tests need, and test the root module, e2e/ and the clients, without the long scenarios.
	$(MAKE) --jobs 2 test-root test-others

test-subject: $(GOTESTSUM) ## Test whole nodes on one SUBJECT: jobs, models, web, fleet, websockets, batches, storage or loopback.
	$(if $(filter $(SUBJECTS),$(SUBJECT)),,$(error SUBJECT must be one of $(SUBJECTS); got "$(SUBJECT)"))
	.ci/valkey
	$(GO_TEST) -parallel $(PACKAGES) $(TEST_FLAGS) ./$(SYSTEMTEST)/$(SUBJECT)/...

test-all: ## Run make test with the long scenarios and those in a browser, and with all others at their full size.
	.ci/chromium
	$(MAKE) test TEST_FLAGS= E2E_PACKAGES=./...

# The slowest packages start first, so that none of them runs alone at the end.
SLOWEST = ./$(SYSTEMTEST)/{fleet,models,jobs,web,loopback}

test-root: $(GOTESTSUM)
	$(GO_TEST) -parallel $(PACKAGES) $(TEST_FLAGS) $(SLOWEST) ./cmd/aquifer ./cluster/valkey ./node ./node/store/... ./...

test-others: $(GOTESTSUM)
	cd e2e && $(GO_TEST) $(TEST_FLAGS) $(E2E_PACKAGES)
	AQUIFER_BIN=bin/aquifer .ci/client-python test
	AQUIFER_BIN=bin/aquifer .ci/client-typescript test

# The timers of one synctest bubble share one race detector context. The detector crashes when two CPUs fire such timers at once,
# which happens with zero-duration timers and late receivers. So the tests run with -cpu 1.
# By default the detector also sleeps for a second before each exit, and the tests start hundreds of processes.
# The detector needs cgo. The tag keeps Pebble from compiling its C library.
RACE = CGO_ENABLED=1 GORACE=atexit_sleep_ms=0 $(GO_TEST) -race -cpu 1 -tags pebblegozstd

# SHORT=1 covers the concurrent packages whose tests need no store, because compiling the stores for the detector takes minutes.
RACE_PACKAGES = ./node/internal/{api,dispatch/...,jobs/intake,limits/admit,pool,queue{,/lending,/targets},web/upload} \
	./node/internal/{routes{,/carry,/proxy,/relay/...},worker{,/webhook}} ./node/events ./cluster ./websocket/{client,internal/...} \
	./node/internal/{jobs/operations,limits/{hostlimit,pauses},transport/fleetstate}

# Under the detector no test mostly waits, and real servers miss their timeouts if packages share a core.
race: PACKAGES = $(CORES)
# A simulated day takes minutes, so the scenarios have their full size only with LONG=1.
race: PATIENCE = $(if $(LONG),4h,90m)
race: $(GOTESTSUM) ## Run the tests with the race detector (needs a C compiler); SHORT=1 runs the concurrent core.
ifdef SHORT
	$(RACE) -short $(RACE_PACKAGES)
else
	.ci/chromium
	$(RACE) $(if $(LONG),,-short) $(SLOWEST) ./...
	cd e2e && $(RACE) ./console
endif
	$(RACE) -tags pebblegozstd,crashpoints ./internal/crashpoint

lint: lint-go lint-others ## Lint and type-check all Go, Python and TypeScript, tests included; SHORT=1 skips staticcheck, and the Go code that needs large libraries of its own.

# staticcheck takes more than half of the time, because it analyzes every function of every dependency.
# nolintlint would report the directives that only the newer version needs.
SHORT_LINT := --disable staticcheck,nolintlint

lint-go: $(GOLANGCI_LINT)
	$(LINT_GC) .ci/lint-go $(GOLANGCI_LINT) $(if $(SHORT),$(SHORT_LINT) $(E2E_WITHOUT_SDK:github.com/aquifer-fleet/aquifer/%=./%),./e2e/...)
ifndef SHORT
	GOFLAGS="$$GOFLAGS -tags=crashpoints" $(GOLANGCI_LINT) run --allow-serial-runners ./cmd/aquifer
	cd e2e/jetstream && go mod tidy -diff && $(CURDIR)/$(GOLANGCI_LINT) run --allow-serial-runners
endif

lint-others:
	.ci/generate-js --check
	.ci/lint-e2e
	.ci/client-python lint
	.ci/client-typescript lint

$(GOLANGCI_LINT):
	$(LAZY_GC) GOBIN=$(CURDIR)/.tools go install github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(GOLANGCI_LINT_VERSION)
	mv .tools/golangci-lint $@

compat: ## Fail if a Go name that the user docs show no longer works.
	$(LAZY_GC) .ci/compat

# The steps share ports and ./bin, so they run one after another even under make -j.
release-check: ## Run what .ci/run leaves out: release-correctness, then release-measurement.
	$(MAKE) -j1 release-correctness release-measurement

release-correctness: ## Check that nothing is lost, repeated or broken: all tests, races, fuzzing, real clients, kills, chaos and installation.
	$(MAKE) -j1 e2e-sdk SHORT=1
	$(MAKE) -j1 test-all lint docs compat compile-windows e2e-services e2e-interop e2e-tools e2e-realtime e2e-frameworks e2e-answers e2e-batch-faults e2e-usage \
		e2e e2e-kill e2e-chaos e2e-sick-node e2e-replication e2e-regions e2e-region-loss e2e-deploy e2e-install fuzz race

release-measurement: ## Compare speed, waits and fairness with other tools and with direct calls; needs an idle machine.
	$(MAKE) -j1 bench bench-overload bench-backlog bench-dynamo e2e-sdk e2e-inference e2e-batch-speed e2e-backends e2e-servers e2e-clone-storm e2e-cluster

fuzz: ## Run each fuzz target briefly, or for a minute each with LONG=1.
	.ci/fuzz $(FUZZ)

BENCH_SHORT = $(if $(LONG),,--rounds 3 --duration 2s)
BENCH_WS    = $(if $(LONG),,--rounds 1 --duration 2s --idle-for 5s)
FLEET_LONG  = --only cost,replicated,single,overload,streams,gossip,valkey
FLEET_SHORT = --only cost,gossip --requests 900 --rounds 1 --users 100 --nodes 12 --idle 3s
BENCH_ROUTE = PATH="$$PATH:/usr/sbin" bin/aquifer-bench route --peer haproxy $(BENCH_SHORT)

$(RELEASED_NODE):
	rm -rf $@.src
	mkdir -p $@.src
	git archive $(RELEASED) | tar -x -C $@.src
	go -C $@.src build -buildvcs=false -o $(CURDIR)/$@ ./cmd/aquifer
	rm -rf $@.src

bench: build $(RELEASED_NODE) bench-fanout ## Run the Go benchmarks, then check CPU time against the last release, and throughput, pacing, /proxy, routes, prompt caching and WebSockets against their peers.
	.ci/valkey
	.ci/haproxy
	go test -run '^$$' -bench . -benchmem -benchtime $(BENCHTIME) ./...
	bin/aquifer-bench cost --old $(RELEASED_NODE) $(if $(LONG),,--rounds 1)
	bin/aquifer-bench cost --old $(RELEASED_NODE) --pool $(if $(LONG),,--rounds 1 --requests 3200)
	go -C e2e/jetstream build -o $(CURDIR)/bin/ .
	bin/aquifer-bench gate --three --peer jetstream=bin/jetstream $(if $(LONG),--long,--rounds 3 --jobs 20000)
	bin/aquifer-bench pace $(if $(LONG),,--quick)
	bin/aquifer-bench proxy $(BENCH_SHORT)
	$(BENCH_ROUTE) --web --sizes 1
	.ci/conda $(CURDIR)/.tools/caddy caddy=2.11.2
	PATH="$(CURDIR)/.tools/caddy/bin:$$PATH" bin/aquifer-bench route --web --peer caddy --sizes 30,300 $(BENCH_SHORT)
	$(BENCH_ROUTE) --sizes 100,1000
	$(BENCH_ROUTE) --streams $(if $(LONG),2000,200)
	$(BENCH_ROUTE) --http2 --sizes 1
	$(if $(LONG),$(BENCH_ROUTE) --scale)
	.ci/bench-peers bin/aquifer-bench route --peer haproxy,vllm-router,litellm,portkey --sizes 1 $(BENCH_SHORT)
	.ci/bench-peers bin/aquifer-bench cache --old $(RELEASED_NODE) --peer haproxy,sglang-router-tuned $(if $(LONG),,--load 20 --servers 2 --cache 200000 --span 5m --speed 20)
	bin/aquifer-bench ws $(BENCH_WS)
	.ci/bench-peers bin/aquifer-bench ws --peer centrifugo --stores valkey $(BENCH_WS)
	bin/aquifer-bench fleet --old $(RELEASED_NODE) $(if $(LONG),$(FLEET_LONG),$(FLEET_SHORT))

bench-fanout: build ## Time Python's map and gather beside arq, and the memory of a map of a million jobs.
	.ci/valkey
	.ci/haproxy
	.ci/venv .tools/fanout-venv e2e/fanout/requirements.txt
	PATH="$$PATH:/usr/sbin" PYTHONPATH=$(CURDIR)/e2e/rig:$(CURDIR)/clients/python/src .tools/fanout-venv/bin/python e2e/fanout/fanout.py bin/aquifer

bench-group: build ## Time a group of 1,000 jobs and the job after it, beside a flow of BullMQ.
	.ci/valkey
	.ci/node-modules e2e
	node e2e/fanout/group.ts bin/aquifer

bench-overload: build ## Overload a simulated service directly, behind HAProxy and behind a node, and draw the manual's chart into ./bin.
	.ci/haproxy
	PATH="$$PATH:/usr/sbin" bin/aquifer-bench overload --chart bin/overload.svg

bench-sites: ## Play generated sites directly and through a node, and list the harms; takes SEEDS=1-100, NODES=3, DISGUISE=1, CONTENDER=fifo, ONLY=Puma and VERBOSE=1.
	go test -c -vet=off -o bin/sites.test ./$(SYSTEMTEST)/sites
	GOGC=400 bin/sites.test -test.run '^TestBench$$' -- $(SEEDS:%=-seeds=%) $(NODES:%=-nodes=%) $(CONTENDER:%=-contender=%) \
		$(DISGUISE:%=-disguise=%) $(VERBOSE:%=-verbose=%) -only="$(ONLY)" | grep --line-buffered -vx PASS

bench-fleets: ## Play generated fleets through faults, and list the broken promises; takes SEEDS=1-100, FLEET, FAULTS, SINGLE=all, VERBOSE=1 and HISTORY=1; needs Linux and a C compiler.
	.ci/valkey
	go test -c -vet=off -tags fleets -ldflags '-w -checklinkname=0' -o bin/fleets.test ./$(SYSTEMTEST)/fleets
	$(CC) -shared -fPIC -o bin/fleets.test.so $(SYSTEMTEST)/fleets/testdata/clock.c
	bin/fleets.test -test.run '^TestBench$$' -seeds="$(SEEDS)" -fleet="$(FLEET)" -faults="$(FAULTS)" -single="$(SINGLE)" \
		$(VERBOSE:%=-verbose=%) $(HISTORY:%=-history=%)

# Jobs for loopback stay in their region, so these scenarios run in a network namespace that also has a public address.
WITH_PUBLIC_ADDRESS = PATH="$$PATH:/usr/sbin" unshare --map-root-user --net \
	bash -ec 'ip link set lo up; ip address add 198.51.100.1/32 dev lo; exec "$$@"' scenario

bench-backlog: build $(if $(OLD),,$(RELEASED_NODE)) ## Restart, drain and lose real nodes with 10,000 and 100,000 jobs, beside the last release; takes AQUIFER_BIN, OLD (or OLD=none), ONLY and JOBS; needs Linux.
	.ci/valkey
	$(WITH_PUBLIC_ADDRESS) bin/aquifer-scenario backlog $(AQUIFER_BIN:%=--node %) $(ONLY:%=--only %) $(JOBS:%=--jobs %) \
		$(addprefix --old ,$(filter-out none,$(or $(OLD),$(RELEASED_NODE))))

bench-models: ## Play generated workloads at a model server directly and through a node, and list the harms; takes SEEDS=1-100, NODES=3 and VERBOSE=1.
	go test -c -vet=off -o bin/sites.test ./$(SYSTEMTEST)/sites
	GOGC=400 bin/sites.test -test.run '^TestBenchModels$$' -- $(SEEDS:%=-seeds=%) $(NODES:%=-nodes=%) \
		$(VERBOSE:%=-verbose=%) | grep --line-buffered -vx PASS

bench-dynamo: build ## Run agents on NVIDIA Dynamo's simulated servers, beside smg and Dynamo's router; downloads a tokenizer, needs Linux.
	.ci/bench-dynamo --cache 160000 --peer node-no-usage,smg-tuned,dynamo-router
	.ci/bench-dynamo --cache 960000 --peer node-on-router,dynamo-router

bench-vllm: build ## Run agents on your own vLLM servers, through a node and SGLang's router; takes SERVERS=HOST:PORT,HOST:PORT.
	$(if $(SERVERS),,$(error name the servers, as in: make bench-vllm SERVERS=gpu-1:8000))
	.ci/venv .tools/peers/vllm-router e2e/peers/requirements.txt
	PATH="$(CURDIR)/.tools/peers/vllm-router/bin:$$PATH" bin/aquifer-bench cache --vllm $(SERVERS) --peer sglang-router-tuned

# A node's memory grows for its first 70 s at this rate, so a shorter soak would judge that growth.
# Without GOGC, the 100 MB of garbage that a node allows would vary more than a leak.
e2e: build ## Send jobs through the real binary with restarts; none may be lost or executed twice.
	bin/aquifer-bench e2e --only node --forwarded --rounds 1 --jobs $(E2E_JOBS)
	bin/aquifer-bench e2e --only node --rounds 1 --jobs $(E2E_JOBS) --durability flush
	bin/aquifer-bench soak --env GOGC=80 $(if $(LONG),,--duration 260s --restarts 4 --retention 5s --rate 200)
	$(if $(LONG),bin/aquifer-bench backlog)

e2e-sdk: ## Run official SDKs directly and through a route; SHORT=1 judges no times, LONG=1 adds a 320 s call.
	.ci/e2e-sdk $(if $(SHORT),-short) $(if $(LONG),-long)
	env -i PATH="$$PATH" PYTHONPATH=e2e/rig .tools/e2e-venv/bin/python e2e/sdk/batch_results.py bin/aquifer
	env -i PATH="$$PATH" PYTHONPATH=e2e/rig .tools/e2e-venv/bin/python e2e/sdk/isolation.py bin/aquifer

e2e-tools: ## Run real tools, such as Codex and promptfoo, directly, under aquifer run and through a team's route; needs Linux.
	.ci/e2e-tools

e2e-realtime: build ## Run real WebSocket peers through routes and recorded sessions, with cuts and kills; fewer kills with SHORT=1.
	.ci/valkey
	.ci/chromium
	.ci/e2e-deps
	env -i PATH="$$PATH" PYTHONPATH=e2e/rig .tools/e2e-venv/bin/python e2e/sdk/realtime.py bin/aquifer
	.ci/conda $(CURDIR)/.tools/caddy caddy=2.11.2
	go -C e2e test -v -count=1 -parallel 6 -timeout 60m ./sessions -aquifer $(CURDIR)/bin/aquifer -caddy $(CURDIR)/.tools/caddy/bin/caddy \
		-python $(CURDIR)/.tools/e2e-venv/bin/python $(if $(SHORT),-kills 3)

e2e-inference: ## Overload a real inference server directly, through HAProxy and through a route, and kill a route's owner; takes AQUIFER_BIN and ONLY; downloads a small model; needs Linux.
	.ci/e2e-inference $(if $(LONG),--duration 180) $(AQUIFER_BIN:%=--aquifer %) $(if $(ONLY),--arms $(ONLY))

e2e-batch: e2e-batch-faults e2e-batch-speed ## Run both checks of batches.

e2e-batch-faults: build ## Run batches through kills, restarts, a lost disk and a restore, and from tables.
	.ci/valkey
	bin/aquifer-scenario batches
	unshare --map-root-user --mount bin/aquifer-scenario batches --only full-disk,full-output,small-tmpdir
	.ci/e2e-tables

e2e-batch-speed: build ## Run a batch on a real inference server beside a chat; downloads a small model.
	.ci/e2e-batch

e2e-backends: ## Run routes over several API keys, models and prices, beside LiteLLM's proxy; needs Linux.
	.ci/e2e-backends

e2e-services: ## Run MCP, Git, pip and REST clients directly, through one node and through three; takes AQUIFER_BIN and ONLY.
	.ci/e2e-services $(AQUIFER_BIN:%=--aquifer %) $(if $(ONLY),--only $(ONLY))

e2e-servers: $(if $(OLD),,$(RELEASED_NODE)) ## Load Apache, Puma, Node.js and other real servers directly, through the last release and through this build; takes AQUIFER_BIN, OLD, ONLY and ARMS.
	.ci/e2e-servers $(AQUIFER_BIN:%=--aquifer %) --old $(or $(OLD),$(RELEASED_NODE)) $(if $(ONLY),--only $(ONLY)) $(if $(ARMS),--arms $(ARMS))

e2e-frameworks: ## Cut the network of Rails, Socket.IO, Streamlit and other real pages that have the replay script; takes AQUIFER_BIN, ONLY and LONG.
	.ci/e2e-frameworks $(AQUIFER_BIN:%=--aquifer %) $(if $(LONG),--long) $(if $(ONLY),--only $(ONLY))

e2e-answers: $(if $(OLD),,$(RELEASED_NODE)) ## Cut, stop and reload the streamed answers of useChat, EventSource, Gradio and MCP in real browsers; takes AQUIFER_BIN, OLD, ONLY and LONG.
	.ci/e2e-answers $(AQUIFER_BIN:%=--aquifer %) --old $(or $(OLD),$(RELEASED_NODE)) $(if $(LONG),--long) $(if $(ONLY),--only $(ONLY))

e2e-clone-storm: ## Time a page of Gitea under 30 clones or a crawler, also for a first visitor: directly, behind HAProxy and behind a node; takes AQUIFER_BIN and ARMS.
	.ci/e2e-services clone-storm $(AQUIFER_BIN:%=--aquifer %) $(if $(ARMS),--arms $(ARMS))

e2e-interop: ## Run the MCP conformance suite, the MCP and A2A clients for Python and Schemathesis against the real binary.
	.ci/e2e-interop

e2e-kill: ## Kill the real binary with -9 at random and at every crash point; fewer with SHORT=1, more with LONG=1.
	go test -v $(if $(SHORT),-short) -count=1 -timeout 60m -tags crashpoints -run '^TestKill' ./cmd/aquifer -kills $(KILLS)

e2e-chaos: build ## Inject faults into real clusters under load; no job may be lost, and every duplicate must be explained.
	.ci/valkey
	bin/aquifer-scenario chaos $(if $(LONG),,--short)
	$(if $(LONG),bin/aquifer-scenario chaos --durability flush)
	$(if $(LONG),bin/aquifer-scenario chaos --shared-rps 36 --users 2)

SICK_NODE = bin/aquifer-scenario sick-node $(AQUIFER_BIN:%=--node %) $(OLD:%=--old %)

e2e-sick-node: build ## Give one real node a fault, and check what the clients of its peers get; takes AQUIFER_BIN and OLD; needs Linux.
	.ci/valkey
	unshare --map-root-user --mount $(SICK_NODE)
	if [ -w /dev/loop-control ]; then $(SICK_NODE) --only disk-stalled; else echo 'skipped disk-stalled, which needs root'; fi

e2e-cluster: build ## Compare a route on three nodes with one, and restart and kill nodes under calls; takes AQUIFER_BIN, OLD, PROVIDER and ONLY.
	.ci/valkey
	.ci/haproxy
	.ci/e2e-deps
	.ci/e2e-cluster $(AQUIFER_BIN:%=--node %) $(OLD:%=--old %) $(PROVIDER:%=--provider %) $(ONLY:%=--only %)

e2e-usage: build ## Compare usage with a provider's totals after 10,000 SDK calls and a rolling restart; needs Linux.
	.ci/e2e-deps
	env -i PATH="$$PATH:/usr/sbin" unshare --map-root-user --net \
		bash -ec 'ip link set lo up; PYTHONPATH=e2e/rig .tools/e2e-venv/bin/python e2e/sdk/usage.py bin/aquifer'

e2e-replication: build ## Delete disks, deploy nodes, and break and reshard Valkey under load; no replicated job may be lost.
	.ci/valkey
	bin/aquifer-scenario replication $(if $(LONG),--runs 50)
	bin/aquifer-scenario maintenance
	$(if $(LONG),bin/aquifer-scenario maintenance --store sqlite)
	bin/aquifer-scenario disk-loss $(if $(LONG),,--jobs=2000 --jobs=20000)

e2e-regions: build ## Fail over between three regions of real nodes; no request may be lost, and no POST executed twice.
	.ci/valkey
	bin/aquifer-scenario regions $(if $(LONG),--seconds 60)
	bin/aquifer-scenario fly
	.ci/e2e-deps
	bin/aquifer-scenario route-regions $(if $(OLD),--old $(OLD))

e2e-region-loss: build ## Kill, cut off and drain a region of real nodes; its jobs must finish elsewhere; takes AQUIFER_BIN and ONLY; needs Linux.
	.ci/valkey
	$(WITH_PUBLIC_ADDRESS) bin/aquifer-scenario region-loss --parallel $(CORES) $(AQUIFER_BIN:%=--node %) $(ONLY:%=--only %)

e2e-compose: ## Kill the nodes of compose.yaml, and restart a site behind Caddy, under load; needs Docker or Podman.
	.ci/e2e-containers compose_fleet compose_site

e2e-k8s: ## Restart a site and its nodes under load, in kubectl's current cluster; takes REGISTRY or IMAGE_LOAD.
	.ci/e2e-containers kubernetes_site

e2e-deploy: ## Check the deployment recipes with Kubernetes' API server, buildah and linters; needs Linux, root and micromamba.
	.ci/e2e-deploy

e2e-install: dist ## Run a job from each package, and a batch and a notebook after pip install from git; needs Linux.
	.ci/install-check
	.ci/install-source
