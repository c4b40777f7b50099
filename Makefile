# Glimpse. `make help` lists the targets.
SHELL := /bin/bash
VERSION = $(firstword $(shell cmd/packages/source))
TOOLS := go tool -modfile=.ci/tools/go.mod
export CGO_ENABLED ?= 0
# With the same flags everywhere, the checks, the tests and both binaries share compiled packages.
TAGS := netgo,osusergo
export GOFLAGS := $(strip $(GOFLAGS) -trimpath -tags=$(TAGS))
REPORT := go run ./cmd/dev/testreport
SYSTEST := ./cmd/tests/systest
# For tests that can be busy for a long time with one subtest.
SLOW_REPORT := GLIMPSE_TEST_LIMIT=$${GLIMPSE_TEST_LIMIT:-40m} $(REPORT)
RESULTS ?= bin/release-check
PACKAGES := ./...
WITHIN := 150s
MUTATE_WITHIN = $(if $(filter 0,$(WITHIN)),0,50s)
VULNDB ?= https://vuln.go.dev

# Prints the Go files of the project, also those that are not committed yet.
GO_FILES = git ls-files --cached --others --exclude-standard --deduplicate '*.go' | while read -r f; do [ -e "$$f" ] && echo "$$f"; done

# The build tags of the rbd store; none where librbd is missing.
CEPH_TAGS = $(shell .ci/ceph-tags)
# Begins a recipe that tests the rbd store. It sets the shell variable ceph to these tags. In CI, they must exist.
WITH_CEPH = ceph=$$(.ci/ceph-tags | tr ' ' ,); if [ -n "$$ceph" ]; then export CGO_ENABLED=1; \
	else echo "librbd or a C compiler is missing: the tests of the rbd store are skipped"; [ "$${CI:-}" != true ] || exit 1; fi;

# The packages of the product that start goroutines or timers, or guard data against them.
CONCURRENT = $(shell grep -rlE --include='*.go' --exclude='*_test.go' '^\s*go [a-z]|\.(Go|AfterFunc|Every)\b|"sync(/atomic)?"' \
	./cachestore ./cluster ./registry ./proxy ./backends ./cmd/glimpse | xargs dirname | sort -u)
# These tests repeat the code of others with many inputs, which is slow under the race detector. make race includes them.
SLOW_WITH_RACE := TestNodeCrashesAtEachStep TestUnreachableNodeIsRetriedUntilWarmUpTimeout TestEncryptedAndCachedRegistryConforms \
	TestAnyRangeReturnsExactBytes TestAccess TestHalfLoadedDatabaseDeletesNothing TestPowerLossAtAnyCallLeavesNoWrongChunk \
	TestInflateReturnsTheSameAsPackageFlate TestNewTokensAreCachedAfterManyOldOnes TestPushFromURLGivesResultOfLocalFile \
	TestRootFileSystemIsImportedUnlessCut TestDoctorNamesOrdinaryMistakes TestChainsOf200Nodes TestRegistryOfFarNodeConforms \
	TestMovesLoseNoData

.PHONY: help run build build-ceph servers servers-stop cluster cloud packages package-ceph release release-sign release-verify release-check test test-servers test-ceph test-deps test-long test-cloud compat tempest mutation-test soak test-race race fuzz bench check check-change vulncheck fmt lint clean go

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "  make %-14s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

go:
	@.ci/need-go

build: go ## bin/glimpse, static
	@CGO_ENABLED=0 go build -ldflags '-s -w -X main.version=$(VERSION)' -o bin/glimpse ./cmd/glimpse

build-ceph: go ## bin/glimpse with the rbd store; needs a C compiler, librados-dev and librbd-dev
	@[ -n "$(CEPH_TAGS)" ] || { echo "librbd or a C compiler is missing: apt-get install gcc libc6-dev librados-dev librbd-dev" >&2; exit 1; }
	@CGO_ENABLED=1 go build -tags "$(CEPH_TAGS)" -ldflags '-s -w -X main.version=$(VERSION)' -o bin/glimpse ./cmd/glimpse

run: build ## build and start a node without configuration on http://127.0.0.1:9292
	@exec bin/glimpse serve

servers: $(if $(CEPH_TAGS),build-ceph,build) ## start those of Swift, S3, Ceph and nginx that are installed, on loopback, to test a node with them
	@go build -o bin/servers ./cmd/dev/servers
	@bin/servers start

servers-stop: go ## stop these servers and delete their images
	@go build -o bin/servers ./cmd/dev/servers
	@bin/servers stop

cluster: build ## start a cluster of three nodes, with MariaDB, on loopback; Ctrl-C stops it
	@go build -o bin/localcluster ./cmd/dev/localcluster
	@exec bin/localcluster

cloud: packages ## start an OpenStack cloud in which this version is the Image service; Ctrl-C stops it
	@.ci/deps cloud
	@go build -o bin/localcloud ./cmd/dev/localcloud
	@exec bin/localcloud bin/packages/*.deb

packages: go ## bin/packages: a .deb, an .rpm and a container image for this machine's architecture
	@cmd/packages/build packages bin/packages

package-ceph: go ## bin/package-ceph: a .deb with the rbd store, for this machine's distribution
	@cmd/packages/build ceph bin/package-ceph

release: go ## bin/release: packages, images, binaries for amd64 and arm64, source, SBOM, provenance, checksums
	@cmd/packages/build release bin/release

release-sign: ## sign the checksums and the provenance in bin/release: make release-sign KEY=~/.ssh/id_ed25519
	@cmd/packages/sign bin/release "$(KEY)"

release-verify: release ## build the release twice under different conditions, and compare all files
	@cmd/packages/verify bin/release

release-check: go ## all that CI leaves out, in steps; it continues where it stopped. STEPS=-h explains more
	@go build -o bin/releasecheck ./cmd/dev/releasecheck
	@exec bin/releasecheck -results "$(RESULTS)" $(STEPS)

# The longest packages start first, beside all others.
test: SHELL := /bin/sh
test: go ## the tests that need only Go: no root, no installation
	@$(REPORT) -suite quick -tags $(TAGS) $(SYSTEST)/integrity ./proxy/api/modeltest ./cluster/... $(SYSTEST)/... \
		./registry/... ./proxy/api ./...

test-servers: go ## the tests with real servers, clients and mounts; installs them (Debian or Ubuntu, as root; not with DEPS=skip)
	@.ci/deps offer
	@$(WITH_CEPH) $(REPORT) -suite servers -tags $(TAGS),servers$${ceph:+,$$ceph} $(SYSTEST)/openstack ./cmd/packages ./cmd/packages/helm \
		$(SYSTEST)/stores $(SYSTEST)/... ./backends/... ./...

test-ceph: go ## only the tests of the rbd store, which need librbd
	@$(WITH_CEPH) [ -z "$$ceph" ] || $(REPORT) -tags servers,$$ceph ./backends/rbd ./backends/open

test-deps: ## install the servers and clients that the tests need (Debian or Ubuntu, as root)
	@.ci/deps install
	@.ci/deps servers

test-long: go ## the slow tests (build tag long), and those that then repeat more or draw new seeds. TESTS=-h tells how to choose some
	@.ci/deps offer long
	@.ci/deps guest
	@[ "$${DEPS:-}" = skip ] || .ci/deps glance
	@GLIMPSE_LONG=1 $(SLOW_REPORT) -suite long -tags $(TAGS),servers,long -except TestCloud,TestTempestResultsMatchGlance $(TESTS) ./...

compat: go ## compare all answers of the Image API with those of the newest Glance; see cmd/tests/compat
	@.ci/deps offer
	@.ci/deps glance
	@$(SLOW_REPORT) -v -tags $(TAGS),servers -only TestAnswersMatchGlance -args -record=all ./cmd/tests/compat

test-cloud: packages ## use this cloud: servers, snapshots, volumes and migrations, with and without glimpse mount
	@.ci/deps cloud
	@$(SLOW_REPORT) -v -tags $(TAGS),servers,long -only TestCloud ./cmd/dev/localcloud

tempest: go ## run the newest Tempest's tests of the Image API on the newest Glance and on Glimpse, and compare the results
	@.ci/deps offer
	@.ci/deps glance
	@$(SLOW_REPORT) -v -tags $(TAGS),servers,long -only TestTempestResultsMatchGlance ./cmd/tests/compat

mutation-test: go ## disable one guard at a time; its test must fail. MUTATIONS="-within 5m" tries a random part
	@go run ./cmd/dev/mutationtest $(MUTATIONS)

soak: go ## 30 minutes of mixed load and faults on one node, and 10 minutes with 20 busy nodes
	@GLIMPSE_SOAK=30m go test -tags $(TAGS),servers,long -p 1 $(SYSTEST)/integrity $(SYSTEST)/cluster \
		-run '^(TestSoak|TestOverloadedNodesAreNotMarkedDead)$$' -count=1 -v -timeout 60m

# The longest package starts first.
test-race: go ## the tests of make test in the packages with goroutines, under the race detector; needs a C compiler
	@CGO_ENABLED=1 $(REPORT) -race -suite quick -tags $(TAGS) $(TESTS) $(addprefix -except=,$(SLOW_WITH_RACE)) \
		./cmd/glimpse/commands $(CONCURRENT)

race: go ## the tests of make test and make test-servers under the race detector; with TESTS as for test-long
	@$(WITH_CEPH) CGO_ENABLED=1 $(REPORT) -race -tags $(TAGS),servers$${ceph:+,$$ceph} $(TESTS) $(SYSTEST)/... ./...

fuzz: go ## all fuzz targets, 10 minutes in total
	@.ci/fuzz 600

bench: build ## compare Glimpse with other servers and clients, and write its figures to the manual (1 hour)
	@go run ./bench -binary bin/glimpse -page docs $(BENCH)

# A running test is never interrupted, so the one test that takes several minutes stays out.
check-change: go ## lint and test what your change affects, in about 5 minutes. SINCE=COMMIT names its base; WITHIN=0 lifts the time limit
	@changed=$$($(REPORT) -suite change -since "$(SINCE)" -tags $(TAGS),servers,long -folders) && \
		$(MAKE) --no-print-directory check PACKAGES="./cmd/tests/archtest$$changed"
	@go build ./...
	@$(REPORT) -suite change -since "$(SINCE)" -tags $(TAGS),servers -within $(WITHIN) -except TestBehaviourMatchesLastRelease $(TESTS)
	@go run ./cmd/dev/mutationtest -changed -since "$(SINCE)" -within $(MUTATE_WITHIN)

check: go ## format, modules, vet, lint, architecture, no test left out, known vulnerabilities
	@echo "check: the first run builds the linter, which takes some minutes"
	@bad=$$($(TOOLS) gofumpt -l $$($(GO_FILES))); if [ -n "$$bad" ]; then echo "not formatted: $$bad (run make fmt)"; exit 1; fi
	@go mod tidy -diff
	@go vet -tags $(TAGS),servers,long $(PACKAGES)
	@go vet -modfile=.ci/packaging/go.mod cmd/packages/image/main.go
	@go test -count=1 ./cmd/tests/archtest
	@go test -count=1 -run TestEveryTestBelongsToACommand ./cmd/dev/testreport
	@$(MAKE) --no-print-directory lint
	@$(MAKE) --no-print-directory vulncheck

# The program is only downloaded and built if its data can be had.
vulncheck: go ## report known vulnerabilities in the libraries that the product calls. VULNDB=URL uses a copy of the data
	@if curl -fsSL --connect-timeout 3 --max-time 5 -o /dev/null "$(VULNDB)/index/db.json" 2>/dev/null; then \
		go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 -db "$(VULNDB)" ./cmd/glimpse; \
	else echo "govulncheck is skipped: $(VULNDB) does not answer"; fi

fmt: go ## format all Go files
	@$(TOOLS) gofumpt -w $$($(GO_FILES))

lint: go ## golangci-lint with the linters of .golangci.yml
	@$(TOOLS) golangci-lint run $(PACKAGES)
	@[ -z "$(CEPH_TAGS)" ] || CGO_ENABLED=1 "$$($(TOOLS) -n golangci-lint)" run --build-tags "$(CEPH_TAGS) servers" ./backends/rbd ./backends/open

clean: ## remove what was built
	@rm -rf bin
