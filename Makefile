# "make" without a target lists the targets. CONTRIBUTING.md describes the levels of
# tests ("floors").

GO       ?= go
DATA     ?= data
LISTEN   ?= localhost:9092
FUZZTIME ?= 10s
LINES    ?= 1000000
BROKER   ?= moldau
SCALE    ?= 0.25
VERSION  ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)

# The Go release that builds the binaries. The go command downloads it if necessary. It is pinned,
# because older releases have known vulnerabilities in TLS and HTTP. RELEASE_GO=local uses the installed Go.
RELEASE_GO ?= $(shell cat .ci/release-go)

# The control has nothing that it does otherwise on purpose.
STRICT := $(if $(filter apache apache-cluster,$(BROKER)),--strict)

# Modules whose tests need nothing but Go: the broker, the compatibility suite, and
# tests that play the suite against brokers in their own process.
MODULES := . compat integration/inprocess
each = for module in $(MODULES); do (cd $$module && $(1)) || exit 1; done

.PHONY: help
help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-18s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: build
build: ## build bin/moldau, bin/moldau-bench and bin/moldau-compat
	@mkdir -p bin
	GOTOOLCHAIN=$(RELEASE_GO) $(GO) build -trimpath -ldflags '-X main.version=$(VERSION)' -o bin/ ./cmd/...
	cd compat && GOTOOLCHAIN=$(RELEASE_GO) $(GO) build -trimpath -o ../bin/ ./cmd/...

.PHONY: run
run: build ## build and serve on localhost:9092, data in ./data (LISTEN, DATA)
	bin/moldau serve --listen $(LISTEN) --data-dir $(DATA)

.PHONY: cluster
cluster: build ## build and serve three nodes on 127.0.0.1:9092 to 9094, data in ./cluster-data (FIRST_PORT)
	@.ci/local-cluster cluster-data $(FIRST_PORT)

.PHONY: test
test: ## every package's tests; needs nothing but Go
	@$(call each,$(GO) test ./...)

.PHONY: test-later
test-later: ## the same as if it were 400 days later: no test may depend on the date
	@$(call each,$(CURDIR)/.ci/test-later ./...)

.PHONY: race
race: ## the same with the race detector and the costly invariants
	@$(call each,$(GO) test -race -timeout 1h -tags invariants ./...)

.PHONY: lint
lint: ## go vet, then golangci-lint (built from source the first time: minutes)
	@$(call each,$(GO) vet ./...)
	@lint=$$($(GO) tool -modfile=.ci/tools.mod -n golangci-lint) && \
		$(call each,"$$lint" run -c $(CURDIR)/.ci/golangci.yml ./...)

.PHONY: fuzz
fuzz: ## every fuzz test for FUZZTIME (10s) each
	FUZZTIME=$(FUZZTIME) .ci/fuzz

.PHONY: processes
processes: ## the built binary as processes: real clients, kill -9, restarts
	cd integration && $(GO) test -count=1 -timeout 30m ./...

# deploy/image/build reads VERSION from its environment. Both targets run it.
image integration: export VERSION := $(VERSION)

.PHONY: image
image: ## the container image, moldau:dev, and moldau:dev-scratch without a shell; needs an engine
	deploy/image/build

.PHONY: integration
integration: ## the image in containers: Testcontainers, compose, kills, restarts; starts an engine if none answers
	.ci/docker --else integration/containers/processes integration/containers/run

.PHONY: deployment
deployment: ## render the Helm chart, check it with Kubernetes' types, and run its pods in namespaces; needs Linux
	cd integration/deployment && $(GO) test -count=1 -v -timeout 30m .

.PHONY: openapi
openapi: build ## schemathesis checks the test API against its OpenAPI document, with EXAMPLES (20) for each operation
	integration/openapi/run bin/moldau

.PHONY: bench-resets
bench-resets: ## the time of 200 JUnit tests with resets in one container, and of one start of Apache Kafka
	.ci/docker integration/containers/run -v -run TestResetsAreFaster -resets

.PHONY: console
console: build ## the web console in headless Chromium: pages, actions, accessibility, CPU; screenshots in bin/console
	integration/console/run

.PHONY: cross
cross: ## compile for linux, darwin and windows on amd64 and arm64
	.ci/cross

.PHONY: cover
cover: ## test coverage by function, bin/cover.out
	@mkdir -p bin
	$(GO) test -coverprofile=bin/cover.out ./...
	$(GO) tool cover -func=bin/cover.out | tail -1

.PHONY: bench
bench: ## this broker, the floor, kfake and Apache Kafka in turn; writes docs/evidence/speed.md (SCALE=1: longer)
	.ci/bench --scale $(SCALE)

.PHONY: bench-cluster
bench-cluster: build apache-tools ## three nodes beside three of Apache Kafka; writes docs/evidence/speed-cluster.md (PARTS=idle: ten idle minutes)
	bin/moldau-bench cluster --apache $(or $(APACHE_HOME),.apache) --commit $(VERSION) --report docs/evidence/speed-cluster.md $(if $(PARTS),--parts $(PARTS))

.PHONY: bench-security
bench-security: build apache-tools ## TLS and 1,000 logins at once, beside Apache Kafka; writes docs/evidence/speed-security.md
	bin/moldau-bench security --apache $(or $(APACHE_HOME),.apache) --commit $(VERSION) --report docs/evidence/speed-security.md

.PHONY: bench-share
bench-share: build apache-tools ## share groups beside Apache Kafka's; writes docs/evidence/speed-share.md
	bin/moldau-bench share --apache $(or $(APACHE_HOME),.apache) --commit $(VERSION) --report docs/evidence/speed-share.md

.PHONY: benchstat
benchstat: ## Go benchmarks, six runs; REF=main compares with that commit
	.ci/benchstat $(REF)

.PHONY: suite
suite: build ## every scenario of the compatibility suite; BROKER=apache: strictly; HOST:PORT: another broker
	.ci/with-broker $(BROKER) sh -c 'bin/moldau-compat --bootstrap $$BOOTSTRAP $${RESTART:+--restart "$$RESTART"} $${HALT:+--stop "$$HALT"} $(STRICT)'

.PHONY: suite-security
suite-security: build ## the suite's area security, on a broker with SASL_SSL and ACLs; BROKER=apache: strictly
	.ci/with-secured-broker $(BROKER) sh -c 'bin/moldau-compat --bootstrap $$BOOTSTRAP --area security --ca-file "$$CA_FILE" --user admin --mechanism PLAIN $(STRICT)'

.PHONY: suite-reports
suite-reports: ## the suite on this broker, Apache Kafka and kfake; writes docs/evidence/suite.md
	.ci/suite-reports

.PHONY: differential
differential: build ## the same random requests to this broker and Apache Kafka for DURATION (2m), from SEED
	.ci/differential --keep-going --duration $(or $(DURATION),2m) --seed $(or $(SEED),1)

.PHONY: franz-go
franz-go: build ## franz-go's own test suite (BROKER as for suite)
	compat/franz-go/run $(BROKER)

.PHONY: confluent-kafka-go
confluent-kafka-go: build ## confluent-kafka-go's own tests, both protocols of groups; needs cgo (BROKER as for suite)
	compat/confluent-kafka-go/run $(BROKER)

.PHONY: librdkafka-share
librdkafka-share: build ## librdkafka's own tests of share groups; needs npm and a C++ compiler (BROKER as for suite)
	compat/librdkafka/run $(BROKER)

.PHONY: java-share
java-share: apache-tools ## Java's share consumer across kill -9 (BROKER=apache: the control), and Apache's share tools on both brokers
	cd integration && $(GO) test -count=1 -v -run '^TestShare(Tools|ConsumerOfJava)$$' . -java-share -against $(BROKER)

.PHONY: segmentio
segmentio: build ## kafka-go's own tests, on localhost:9092 (BROKER=apache: the control)
	compat/segmentio/run $(BROKER)

.PHONY: clients
clients: build ## the same scripts through many Kafka clients, and the control; writes docs/evidence/clients.md
	cd compat/clients && $(GO) run . --markdown ../../docs/evidence/clients.md --json .work/clients.json moldau apache

# One run uses one core. More threads only pass its goroutines back and forth.
SEEDS ?= 200
FIRST ?= 1

.PHONY: sim
sim: ## a simulated cluster under faults: SEEDS (200) runs from seed FIRST (1)
	GOGC=400 $(GO) test ./broker/internal/tests/sim -run TestSeeds -count=1 -cpu 1 -v -timeout 0 -sim.seeds $(SEEDS) -sim.first $(FIRST) -sim.twice 50

.PHONY: sim-faults
sim-faults: ## plant faults in the broker, one at a time; the simulation must find each
	GOGC=400 $(GO) test ./broker/internal/tests/sim -run TestPlantedFaults -count=1 -v -timeout 1h -sim.faults

.PHONY: security-faults
security-faults: ## plant vulnerabilities in the broker, one at a time; a test must find each
	$(GO) test ./broker/internal/tests/securitytest -run TestPlantedFaults -count=1 -v -timeout 1h -security.faults

.PHONY: vulncheck
vulncheck: ## govulncheck: known vulnerabilities of the dependencies and of Go (VULNDB=URL: another database)
	.ci/vulncheck

.PHONY: quorum
quorum: ## the metadata quorum at length: every order of events, planted faults, Apache Kafka's own client beside it
	$(GO) test ./broker/internal/control/quorum/kraft -run 'TestExplore|TestSimulation' -kraft.all -kraft.seeds 5000 -v -timeout 2h
	$(GO) test -tags faults ./broker/internal/control/quorum/kraft -run TestPlantedFaults -v -timeout 1h
	APACHE_VERSION=4.2.2 APACHE_HOME=$${APACHE_HOME:-.apache}/4.2.2 compat/apache/control tools
	$(GO) test -tags apache ./broker/internal/control/quorum/kraft -run TestApacheAgrees -v -timeout 1h

.PHONY: faults
faults: ## NODES (3) nodes under drawn faults and an operator for DURATION (2m), from SEED; ONLY=operator or rolling; SECURE=1: SASL_SSL; DYNAMIC=1: voters change; needs Linux
	cd integration && $(GO) test -count=1 -timeout 0 -v -run '^TestFaults$$' . \
		-faults $(or $(DURATION),2m) -faults.seed $(or $(SEED),1) -faults.nodes $(or $(NODES),3) -faults.only '$(ONLY)' \
		$(if $(SECURE),-faults.secure) $(if $(DYNAMIC),-faults.dynamic)

.PHONY: procedures
procedures: ## play the procedures of the docs under load, also those that need Apache's tools or Linux namespaces
	cd integration && $(GO) test -count=1 -timeout 1h -v -run Procedure . -procedures

.PHONY: streams-groups
streams-groups: ## Kafka Streams with group.protocol=streams across kill -9, and kafka-streams-groups; also BROKER=apache
	compat/apache/control tools
	cd integration && $(GO) test -count=1 -v -timeout 30m -run TestStreamsGroupAcrossKill . -streams-groups -against $(BROKER)

.PHONY: queue-faults
queue-faults: ## a share group on NODES (3, or 1) nodes under kills, pauses and leader moves for DURATION (2m), from SEED
	cd integration && $(GO) test -count=1 -timeout 0 -v -run '^TestQueueFaults$$' . \
		-queue-faults $(or $(DURATION),2m) -queue-faults.nodes $(or $(NODES),3) -faults.seed $(or $(SEED),1)

.PHONY: mixed
mixed: build ## clusters of Moldau and Apache Kafka 4.2 and 4.4 together, judged by Apache's tools
	compat/apache/control tools
	APACHE_VERSION=4.2.2 APACHE_HOME=$${APACHE_HOME:-.apache}/4.2.2 compat/apache/control tools
	cd integration && $(GO) test -tags mixed -count=1 -v -timeout 2h ./mixed

.PHONY: nightly
nightly: ## the long floors and a table of their times: LINES through every client, suites, bench, fuzzing (FLOORS="race fuzz": some)
	LINES=$(LINES) .ci/nightly $(FLOORS)

.PHONY: apache-kafka
apache-kafka: ## the control: fetch Apache Kafka 4.4 and serve on 127.0.0.1:19092
	compat/apache/control start

.PHONY: apache-kafka-stop
apache-kafka-stop: ## stop the control
	compat/apache/control stop

.PHONY: apache-tools
apache-tools: ## Apache's command-line tools, into .apache/bin
	compat/apache/control tools
