# Begin with `make run` and `make test`. `make help` lists all targets.

SWIFT ?= swift
PREFIX ?= /usr/local
INSTALL ?= install
RELEASE = .build/release
# Only debug builds, which the tests use, check for overlapping access to memory: the checks would slow the programs down.
OPTIMISED = -c release -Xswiftc -enforce-exclusivity=unchecked $(RELEASE_FLAGS)
# Without debug information, profiles and backtraces name functions, but no lines. An empty RELEASE_FLAGS keeps it.
RELEASE_FLAGS ?= -debug-info-format none
# Whole modules compile faster than single files, and lld links faster. An empty DEBUG_FLAGS gives the build of a plain `swift test`,
# which debuggers and editors read.
DEBUG_FLAGS ?= -debug-info-format none $(addprefix -Xswiftc , -warnings-as-errors -use-ld=lld -index-ignore-system-modules \
	-wmo -num-threads 2 -disable-batch-mode -no-emit-module-separately-wmo)
# The results and times of all tests, for `make report`.
REPORTS = .build/reports
# One test for each thread. Swift Testing would begin thousands at once, and their time limits would run while they wait for a thread.
TESTS_AT_ONCE = SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH=$$(nproc)
SWIFT_TEST = env SWIFT_ETCD_LOAD=1 $(TESTS_AT_ONCE) ETCD_GOLDEN="$(ETCD_GOLDEN)" $(SWIFT) test $(DEBUG_FLAGS) --skip-build
PYTEST = .venv/bin/python -m pytest --junitxml=$(REPORTS)/$@.xml
GO_PROGRAM = $${ETCD_GO:-$$(PYTHONPATH=Tests/Interop .venv/bin/python -c 'import harness; print(harness.go_program("etcd"))')}
# Quote each use of this and of CURDIR: the path of a checkout may have spaces.
PROGRAMS = $(CURDIR)/.build-image/programs
# The recordings of Go etcd. Not exported, because a member warns of each ETCD_ variable that it does not know.
ETCD_GOLDEN ?= $(CURDIR)/Tests/Golden
FORMATTED = Package.swift Sources Tests Examples Benchmarks Fuzz
# The libraries' DocC pages need a debug build. DOCC=no leaves them out of the site.
DOCC ?= yes
SITE_PORT ?= 8000
IMAGETOOL = SWIFT="$(SWIFT)" PYTHONPATH=container python3 -B -m imagetool

.PHONY: record-release help tools build run install test test-release test-long test-quick test-tooling test-page debug-build unit report extra-builds \
	interop interop-tools interop-debug interop-release \
	auto-members crash power faults simulate simulation-suite planted-bugs model bench microbench load function-order \
	examples fuzz format lint clean protos programs image image-tools image-verify image-sign image-check image-test image-update-lock deb \
	image-update-debian-lock docs docs-serve test-docs test-docc

##@ Everyday

help: ## Show this list
	@awk -F':.*## ' '/^##@ / {print "\n" substr($$0, 5)} /^[a-z-]+:.*## / {printf "  %-24s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

run: tools ## Build the programs, and start a member with etcd's defaults
	@MAKE="$(MAKE)" exec dev/run.sh build $(RELEASE)
	@exec dev/run.sh start $(RELEASE)

test: tools ## Check the format, and run the tests of the libraries and programs, with one debug build; CI=true prints all output
	@command -v python3 >/dev/null || dev/install-tools.sh lint
	@dev/check-version.sh python
	@MAKE="$(MAKE)" dev/steps.sh --log .build/logs/test.log lint test-tooling debug-build unit interop-debug

build: tools ## Build the optimised programs
	@# The first product has the modules of the three others, so that all compile side by side.
	for name in etcd-programs etcd etcdctl etcdutl; do $(SWIFT) build $(OPTIMISED) --product $$name || exit; done

install: build ## Copy etcd, etcdctl and etcdutl to PREFIX/bin (default /usr/local); INSTALL="sudo install" copies as root
	$(INSTALL) -D -m 755 -t "$(DESTDIR)$(PREFIX)/bin" $(RELEASE)/etcd $(RELEASE)/etcdctl $(RELEASE)/etcdutl

test-quick: lint debug-build interop-tools ## Run what a change most likely breaks, before a commit: under five minutes once everything is built
	$(SWIFT_TEST) --parallel --skip 'EtcdSimulationTests|ProcessorProfilerTests'
	ETCD_UNDER_TEST="$(CURDIR)/.build/debug/etcd" .venv/bin/python -m pytest -q --timeout 120 Tests/Interop/test_cluster.py -k "leadership_moves or promoted_learners"

unit: debug-build ## Run unit, scenario and property tests: FILTER=a part of the name of a module, suite or function
ifdef FILTER
	@SWIFT_ETCD_LOAD=1 $(SWIFT) test list $(DEBUG_FLAGS) --skip-build | grep -E '$(value FILTER)' >/dev/null || \
		{ echo 'No test matches $(value FILTER).' >&2; exit 2; }
	$(SWIFT_TEST) --filter '$(value FILTER)'
else
	$(SWIFT_TEST) --parallel --skip 'EtcdSimulationTests|ProcessorProfilerTests' --xunit-output $(REPORTS)/swift-unit.xml
	@# These profile their own process, with a busy thread. Beside other tests, each of their awaits would queue for minutes.
	$(SWIFT_TEST) --filter ProcessorProfilerTests --xunit-output $(REPORTS)/swift-profiler.xml
	@# Simulations would keep all threads busy, so that timeouts in the other tests expire.
	$(SWIFT_TEST) --parallel --filter EtcdSimulationTests --xunit-output $(REPORTS)/swift-simulation.xml
endif

format: ## Format the sources
	$(SWIFT) format -i -p -r $(FORMATTED)

clean: ## Remove everything that was built in this checkout, and the Python environment
	rm -rf .build .build-image .venv

##@ The manual as a website

docs: $(if $(filter yes,$(DOCC)),debug-build) ## Build the site in .build/site: DOCC=no needs no Swift; SITE_URL=where it is published
	@dev/install-tools.sh docs
	dev/test-environment.sh docs
	SWIFT="$(SWIFT)" PYTHONPATH=dev .venv/bin/python -m website --docc="$(DOCC)" --url="$(SITE_URL)"

docs-serve: override SITE_URL =
docs-serve: docs ## Build the site, and show it at http://127.0.0.1:8000: SITE_PORT=another port
	.venv/bin/python -m http.server --bind 127.0.0.1 --directory .build/site "$(SITE_PORT)"

##@ Steps of the tests

test-release: ## Test the optimised programs, simulator, images, package, chart, status page and site, compile the fuzz targets and benchmarks, and report the audit
	@MAKE="$(MAKE)" dev/steps.sh programs interop-release+simulation-suite image-test+extra-builds test-chart test-page test-docs
	@$(MAKE) --no-print-directory image-audit || echo "The audit has failed. That stops a release, but not these tests."

report: ## Print the times of `make test test-release`, and fail if they have skipped a test that Tests/skips.txt does not list
	@dev/report.py

tools: ## Check the version of Swift, and look for the C libraries; install missing ones with apt, or name their packages
	@dev/install-tools.sh build
	@SWIFT="$(SWIFT)" dev/check-version.sh swift

lint: ## Check the format, new Python files, and that the planted bugs still match the sources
	@dev/install-tools.sh lint
	dev/test-environment.sh lint
	dev/lint-python.sh
	dev/planted-bugs.py --check
	$(SWIFT) format lint -s -p -r $(FORMATTED)

test-tooling: interop-tools ## Test the scripts in dev that run and judge the other tests
	$(PYTEST) -q Tests/Tooling

debug-build: tools ## Build the programs and the Swift tests without optimisation, in .build/debug
	SWIFT_ETCD_LOAD=1 $(SWIFT) build $(DEBUG_FLAGS) --build-tests
	@mkdir -p $(REPORTS)

programs: tools ## Build the programs for images, packages and interop tests, and the simulator, in .build-image/programs
	IMAGE_ALLOW_NEWER=1 $(IMAGETOOL) programs simulate

interop-tools:
	@dev/install-tools.sh test
	@# Up to Debian 12, promtool is a part of prometheus.
	@dev/unpack-program.sh promtool promtool prometheus
	@dev/install-bucket-servers.sh
	dev/test-environment.sh

interop: programs debug-build interop-tools ## Run all tests with Go's etcd, etcdctl and etcdutl, and with other client libraries, on optimised programs
	dev/interop-tests.sh "$(PROGRAMS)" $(MARKS)
	ETCD_UNDER_TEST="$(PROGRAMS)/etcd" timeout 600 $(SWIFT_TEST) --filter EtcdClientTests --xunit-output $(REPORTS)/swift-ours.xml
	go=$(GO_PROGRAM); ETCD_UNDER_TEST=$$go GO_ETCD=$$go timeout 600 \
		$(SWIFT_TEST) --filter 'EtcdClientTests|GoPeerTests' --xunit-output $(REPORTS)/swift-go.xml

interop-debug: interop-tools ## Run those of them that need no optimisation, on the programs that `make unit` has built
	dev/interop-tests.sh "$(CURDIR)/.build/debug" unoptimised
	ETCD_UNDER_TEST="$(CURDIR)/.build/debug/etcd" timeout 600 $(SWIFT_TEST) --filter 'EtcdClientTests.*/tutorial\('

interop-release: MARKS = "not unoptimised"
interop-release: interop ## Run the others, on optimised programs

simulation-suite: programs ## Run the simulator's tests that need many seeds, optimised
	@# It takes only processor time that nobody else wants, so that tests with timeouts can run beside it.
	chrt --idle 0 "$(PROGRAMS)/simulate" --suite

extra-builds: export SWIFT_ETCD_FUZZ = 1
extra-builds: export SWIFT_ETCD_MICROBENCH = 1
extra-builds: tools ## Compile the fuzz targets and the microbenchmarks
	$(SWIFT) build $(DEBUG_FLAGS) --target EtcdFuzz
	$(SWIFT) build $(DEBUG_FLAGS) --target EtcdMicrobenchmarks

test-page: programs ## Test the status page in Chromium, and save screenshots in .build/status-page
	@dev/install-tools.sh page
	dev/test-environment.sh page
	ETCD_UNDER_TEST="$(PROGRAMS)/etcd" PAGE_SCREENSHOTS=.build/status-page $(PYTEST) -q Tests/Page

test-docs: ## Build the site without DocC, test it in Chromium, and save screenshots in .build/site-screenshots
	$(MAKE) docs DOCC=no SITE_URL=
	@dev/install-tools.sh page
	dev/test-environment.sh page
	PAGE_SCREENSHOTS=.build/site-screenshots $(PYTEST) -q --ignore Tests/Site/test_docc.py Tests/Site

image-test: programs image-tools ## Build and test the images and the Debian package
	@dev/install-tools.sh test
	dev/test-environment.sh image
	dev/install-cosign.sh
	dev/unpack-program.sh podman podman
	dev/unpack-program.sh docker-registry docker-registry
	IMAGE_ALLOW_NEWER=1 $(IMAGETOOL) build $(VARIANTS)
	IMAGE_ALLOW_NEWER=1 $(IMAGETOOL) deb
	IMAGE_ALLOW_NEWER=1 $(PYTEST) -q --numprocesses 2 --dist loadfile Tests/Image

##@ Long tests

test-long: ## Run a share of each long test: MINUTES=for all together (default 240), SEED=that of an earlier run (default: a new one)
	@SWIFT="$(SWIFT)" dev/in-cache.sh dev/long_tests.py $(if $(MINUTES),--minutes="$(MINUTES)") $(if $(SEED),--seed="$(SEED)") \
		$(if $(SEEDS),--simulations="$(SEEDS)")

test-docc: ## Build the site with the libraries' DocC pages, and open those in Chromium
	$(MAKE) docs DOCC=yes SITE_URL=http://127.0.0.1/site/
	@dev/install-tools.sh page
	dev/test-environment.sh page
	PAGE_SCREENSHOTS=.build/site-screenshots .venv/bin/python -m pytest -q Tests/Site/test_docc.py

simulate: ## Simulate clusters under faults: SEEDS=number of runs (default 100)
	$(SWIFT) build $(OPTIMISED) --product simulate
	$(RELEASE)/simulate --seed 1 --seeds $(or $(SEEDS),100)
	$(RELEASE)/simulate --joining random --seed 1 --seeds $(or $(SEEDS),100)

planted-bugs: ## Plant bugs in a copy of the services, and check that the simulator finds each
	SWIFT="$(SWIFT)" dev/planted-bugs.py

model: ## Search all states of the models in Tests/Model with spin, also with planted errors
	@dev/install-tools.sh model
	dev/check-model.sh

fuzz: ## Run every fuzz target for a time: SECONDS=time for each (default 600); needs libFuzzer, which is part of Swift's toolchain
	dev/fuzz.sh $(or $(SECONDS),600)

crash: build interop-tools ## Kill a member with SIGKILL, 200 times at random and 210 times at named steps
	ETCD_UNDER_TEST="$(CURDIR)/$(RELEASE)/etcd" ETCD_CRASH_ROUNDS=200 ETCD_CRASH_POINT_ROUNDS=15 .venv/bin/python -m pytest Tests/Interop/test_disk.py Tests/Interop/test_crash_points.py -k 'kill_rounds or every_step'

power: build interop-tools ## Simulate 50 power failures on a loop-mounted file system; needs root
	ETCD_UNDER_TEST="$(CURDIR)/$(RELEASE)/etcd" ETCD_POWER_ROUNDS=50 .venv/bin/python -m pytest Tests/Interop/test_faults.py -k power

auto-members: build interop-tools ## Interrupt and damage clusters that run with --initial-cluster-state=auto
	ETCD_UNDER_TEST="$(CURDIR)/$(RELEASE)/etcd" ETCD_LONG_TESTS=1 .venv/bin/python -m pytest Tests/Interop/test_auto.py

examples: tools ## Build and run the packages in Examples
	@dev/install-tools.sh test
	SWIFT="$(SWIFT)" DEBUG_FLAGS="$(DEBUG_FLAGS)" dev/run-examples.sh

##@ Benchmarks

bench: ## Compare with Go etcd 3.5.1 from PyPI; or with 3.7 in the folder ETCD_GO_PROGRAMS, and as root write the figures into the pages
ifeq ($(ETCD_GO_PROGRAMS),)
	@dev/install-tools.sh test
	dev/test-environment.sh
else
	@test -x "$(ETCD_GO_PROGRAMS)/etcd" || { echo "ETCD_GO_PROGRAMS names $(ETCD_GO_PROGRAMS), which has no program etcd." >&2; exit 2; }
	@command -v h2load >/dev/null || dev/install-tools.sh test
endif
	@dev/install-chart-tools.sh node
	$(MAKE) programs load
	python3 -B Benchmarks/compare.py --ours "$(PROGRAMS)/etcd" --load $(RELEASE)/load $(if $(ETCD_GO_PROGRAMS),,--baseline "$(GO_PROGRAM)")

microbench: tools ## Measure the time and allocations of single frequent operations
	SWIFT_ETCD_MICROBENCH=1 $(SWIFT) run -c release EtcdMicrobenchmarks

load: tools ## Build the load generator, .build/release/load
	SWIFT_ETCD_LOAD=1 $(SWIFT) build $(OPTIMISED) --product load

##@ Generated files

protos: ## Regenerate the Swift code from Protos/
	dev/generate-protos.sh

function-order: programs load ## Count what an ordinary call runs, and list these functions for the linker; needs valgrind
	python3 -B dev/function_order.py .build-image/swift/release/etcd-programs $(RELEASE)/load

record-release: COMMIT = $$(git rev-parse --short=8 HEAD)
record-release: programs interop-tools ## Record what this commit stores and offers, in Tests/Released, and its chart
	rm -f Tests/Released/*/interface.txt Tests/Chart/released/*.tgz
	Tests/Released/released.py record "$(PROGRAMS)" Tests/Released/$(COMMIT)
	ETCD_UNDER_TEST="$(PROGRAMS)/etcd" PYTHONPATH=Tests:Tests/Interop .venv/bin/python Tests/Interop/released/record_scenes.py Tests/Released/$(COMMIT)
	@dev/install-chart-tools.sh helm-4
	.build-image/chart/helm-4/bin/helm package container/helm --destination .build-image/chart/package
	mv .build-image/chart/package/*.tgz Tests/Chart/released/$(COMMIT).tgz

image-update-lock: image-tools ## Pin the current versions of the Debian and Swift packages
	$(IMAGETOOL) update-lock

image-update-debian-lock: image-tools ## Pin the current versions of only the Debian packages
	$(IMAGETOOL) update-lock debian

##@ Images and packages

image-tools: tools
	@dev/install-tools.sh image

image: image-tools ## Build the container images in .build-image/release: OCI layouts, docker archives, SBOMs
	$(IMAGETOOL) build $(VARIANTS)

deb: image-tools ## Build the Debian package from the programs that `make image` built
	$(IMAGETOOL) deb

image-verify: image-tools ## Build the commit again in another directory, and check that the digests are the same
	$(IMAGETOOL) verify

image-sign: ## Sign images, attestations and files: KEY=private key (PEM, ECDSA P-256)
	$(IMAGETOOL) sign $(KEY)

image-check: ## Check all hashes and signatures of a release: PUBLIC=public key
	$(IMAGETOOL) check $(PUBLIC) $(DIRECTORY)

include container/release.mk
