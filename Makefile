# "make" lists the targets. CONTRIBUTING.md describes the tiers of checks, and .ci/checks has their table.

DATA    ?= moldau-data
LISTEN  ?= localhost:9092
ADMIN   ?= localhost:9464
SCHEMAS ?= localhost:8081
TABLES  ?= moldau-tables
CATALOG ?= localhost:8181

# The Go release that builds the binaries. The go command downloads it if necessary. It is pinned,
# because older releases have known vulnerabilities in TLS and HTTP. RELEASE_GO=local uses the installed Go.
RELEASE_GO ?= $(shell cat .ci/release-go)

# Static and stripped, as in the image.
release_env   = CGO_ENABLED=0 GOTOOLCHAIN=$(RELEASE_GO)
release_flags = -trimpath -ldflags '-s -w'

.PHONY: help broker build install run cluster image packages release site test lint check nightly control bench benchstat

help:
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-10s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

broker: ## build bin/moldau
	$(release_env) go build $(release_flags) -o bin/ ./cmd/moldau

build: broker ## also build bin/moldau-bench and bin/moldau-compat
	$(release_env) go build $(release_flags) -o bin/ ./cmd/moldau-bench
	$(release_env) go build -C compat -trimpath -ldflags '-s -w -X main.version=$(shell cat cmd/moldau/VERSION)' -o ../bin/ ./cmd/...

install: ## install moldau into Go's folder of programs, ~/go/bin (GOBIN)
	$(release_env) go install $(release_flags) ./cmd/moldau

run: broker ## serve on localhost:9092 with the console on port 9464, the schema registry on 8081 and the catalog of tables on 8181, data in ./moldau-data (LISTEN, ADMIN, SCHEMAS, CATALOG, DATA, TABLES)
	@mkdir -p $(TABLES)
	bin/moldau serve --listen $(LISTEN) --data-dir $(DATA) --set moldau.admin.listener=$(ADMIN) --set moldau.registry.listener=$(SCHEMAS) \
		--set "moldau.tables.url=file://$$(cd $(TABLES) && pwd | sed 's/%/%25/g; s/ /%20/g; s/#/%23/g')" --set moldau.tables.listener=$(CATALOG)

cluster: broker ## serve three nodes on 127.0.0.1:9092 to 9094, each with the console and the schema registry, data in ./cluster-data (FIRST_PORT)
	@scripts/local-cluster cluster-data $(FIRST_PORT)

image: ## build the container images moldau:dev and moldau:dev-scratch; needs an engine
	deploy/image/build

packages: ## build the packages for Python, Node.js and the JVM into dist/ (WHAT: python, node or jvm; PLATFORMS, by default this machine's)
	PLATFORMS="$(or $(PLATFORMS),$(shell go env GOHOSTOS)/$(shell go env GOHOSTARCH))" packages/build $(WHAT)

release: ## build every file and image of a release, for all platforms, into dist/; publishes nothing (FLAGS=--skip=docker without an engine)
	deploy/release/build --snapshot $(FLAGS)

site: ## build the documentation site into bin/site, and check its links; needs pip and npm (WHAT=serve shows it on port 8000)
	deploy/site/build $(WHAT)

test: ## run the short tests of every package; needs nothing but Go
	@scripts/each-module go test -short ./...

lint: ## run the linters of all languages; golangci-lint is built from source the first time
	@scripts/check lint/vet
	@scripts/check lint

check: $(if $(filter-out %/,$(WHAT)),build) ## run the checks that WHAT names, such as WHAT=suite; without WHAT, list them
	@scripts/check $(WHAT)

nightly: build ## run the long checks: simulation, faults, fuzzing, clients' suites; allow two hours on two cores
	@scripts/check nightly

control: build ## run the scenarios and clients' suites on Apache Kafka, to show that they are right
	@scripts/check control

bench: build ## run all benchmarks and write their pages in docs/evidence; needs a quiet machine
	@scripts/check bench

benchstat: ## run the Go benchmarks six times; REF=main compares with that commit
	scripts/benchstat $(REF)
