# What a developer types. `make` alone lists it. Only deb-test and test-release need root.
# Nothing is installed outside this directory: see scripts/make-venv and scripts/fetch.

PYTHON ?= python3
VENV ?= .venv
CONFIG ?=
OPTIONS :=
ETCD :=
# How many processes of tests run at once. By default that depends on the cores.
JOBS ?=
# The tests start Python hundreds of times: each module is compiled once.
unexport PYTHONDONTWRITEBYTECODE
export PYTHON VENV

bin := $(VENV)/bin
trial := $(bin)/python -m twisted.trial
build_dist := $(PYTHON) scripts/build-dist
per_core = 1
run_tests = $(bin)/python scripts/run-tests $(if $(JOBS),--jobs $(JOBS),--per-core $(per_core))
# Unlike the option, these variables also pin what pip installs to build a package.
constraints := tests/constraints.txt
pip := PIP_CONSTRAINT=$(constraints) PIP_BUILD_CONSTRAINT=$(constraints) \
	$(bin)/python -m pip install -q --disable-pip-version-check

modules_in = $(subst /,.,$(basename $(sort $(wildcard $(1:%=tests/%/test_*.py)))))
folders_in = $(sort $(patsubst $1/%/__init__.py,%,$(wildcard $1/*/__init__.py)))
simulations := $(call modules_in,simulation)
# Everything else under tests/ but those that start real processes.
units := $(addprefix tests.,$(filter-out debian harness integration simulation system,\
	$(call folders_in,tests))) \
	$(patsubst tests/%.py,tests.%,$(wildcard tests/test_*.py))
# The tests with real processes that `make test` runs. Their classes set `smoke`.
smoke := tests.system.clusters.test_smoke \
	$(addprefix tests.integration.daemon.test_,smoke readme)
real := $(call modules_in,system/* integration/*)
# A short package comes first, for an early result. Names in one pair of quotes share a
# process, because most packages take as long to import as to run.
first := tests.model $(smoke) tests.simulation tests.snapshots
second := $(addprefix tests.,advice agent api archive cli cluster config convergence)
quick := $(first) "$(second)" "$(sort $(filter-out $(first) $(second),$(units)))"
shortened = $(shell $(PYTHON) -I tests/shortened.py)
benchmarks := $(wildcard benchmarks/*.py)

# Each folder of tests/system is a part of test-long. A part runs the folders of its name
# in tests/system and tests/integration, and what `also_NAME` adds.
computing := simulations recoveries endurance e2db
parts := $(computing) $(filter-out $(computing),$(call folders_in,tests/system)) package
also_recoveries := tests.simulation.test_recoveries tests.simulation.test_maintenance
also_simulations := $(filter-out $(also_recoveries),$(simulations))
also_endurance := $(units)
also_package := tests.debian $(call modules_in,integration/packaging)
also_clusters := $(call modules_in,$(addprefix integration/,\
	$(filter-out $(parts) packaging,$(call folders_in,tests/integration))))

.PHONY: help run test test-integration test-long fuzz check bench docs deb venv clean
.PHONY: test-seeds test-release coverage dist package partial-bundle azurite
.PHONY: demo setup programs long-programs deb-test deb-test-short $(parts:%=test-long-%)
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:

help:  ## this list
	@sed -n 's/^\([a-zA-Z-]*\):.*## \(.*\)/  make \1|\2/p' $(MAKEFILE_LIST) \
		| awk -F'|' '{ printf "%-24s %s\n", $$1, $$2 }'

run: $(VENV)/.installed-run  ## a single node on loopback, data in ./data (CONFIG=file)
	@etcd=$$($(bin)/python scripts/fetch-etcd --config="$(CONFIG)") \
	&& echo "run: etcdctl and etcd are in $$etcd; stop with Ctrl-C" >&2 \
	&& PATH="$$etcd:$$PATH" exec $(bin)/e2d run $(if $(CONFIG),-c "$(CONFIG)")

demo: $(VENV)/.installed-run  ## three nodes on loopback, with backups and things to try
	@etcd=$$($(bin)/python scripts/fetch-etcd) \
	&& PATH="$$etcd:$$PATH" exec $(bin)/python scripts/demo

test: $(VENV)/.installed-test  ## unit tests, a few seeds of each simulation, smoke tests
	@$(with_etcd) E2D_QUICK=1 $(run_tests) --whole --once $(quick)

test-seeds: $(VENV)/.installed-test  ## the other seeds, and the mutants
	@$(run_tests) --once --limit 30 "$(shortened)" $(simulations)

coverage: export COVERAGE_FILE = $(CURDIR)/build/coverage/data
coverage: $(VENV)/.installed-test  ## the lines that `make test` runs, in build/coverage
	@$(with_etcd) $(bin)/coverage run -m twisted.trial --reporter=text tests
	@$(bin)/coverage report
	@$(bin)/coverage html

test-integration: $(VENV)/.installed-test  ## tests with real etcds, peers and clusters
	@$(with_etcd) $(run_tests) $(filter-out $(smoke),$(real))

# The tests of the package share a process, which builds it once. An interruption repeats
# that process, so the slowest ones have their own.
slowest := $(addprefix tests.debian.test_,untidy aws.% digitalocean.% make_package)
release = $(filter tests.%,$(shell cut -d' ' -f1 tests/release.txt))
packaged = $(filter-out $(slowest),$(filter tests.debian.%,$(release)))
test-release: $(VENV)/.installed-test long-programs  ## what a release must pass (as root)
	@$(with_etcd) E2D_LONG=1 E2D_SOAK_MINUTES=12 LARGE_GB=0.5 $(run_tests) \
		--resume build/tests/release.json \
		--no-skips --limit 45 "$(packaged)" $(filter-out $(packaged),$(release))

test-long:  ## every test at its full length, and fuzzing (hours)
	@$(MAKE) --no-print-directory --keep-going RUNS=1000000 $(parts:%=test-long-%) fuzz

test-long-NAME:  ## one part of that; typed as it is, their names
	@printf 'make test-long-%s\n' $(parts)

# Real processes wait for most of their time. scripts/run-tests limits the clusters.
waiting := $(filter-out $(computing) package,$(parts))
test-integration test-release $(waiting:%=test-long-%): per_core = 2
# Each long simulation spreads its seeds over all cores.
test-long-simulations test-long-recoveries: JOBS = 2
minutes = 60
test-long-package: minutes = 90
test-long-large: minutes = 240
$(parts:%=test-long-%): test-long-%: $(VENV)/.installed-test long-programs
	@echo "== $@"
	@$(with_etcd) E2D_LONG=1 $(run_tests) --whole --limit $(minutes) \
		$(call modules_in,system/$* integration/$*) $(also_$*)

fuzz: $(VENV)/.installed-test  ## look for what decoding cannot bear (RUNS=3000000)
	@scripts/fuzz $(VENV) $(RUNS)

# The tests use every line of etcd below build/etcd, and else the one on PATH.
with_etcd = etcd=$$($(bin)/python scripts/fetch-etcd --all) && PATH="$$etcd:$$PATH"

# Those that have the time use one more line of etcd, built with Go, and programs from the
# table in scripts/fetch. Where one can't be had its tests are skipped; in CI that is an error.
fetch := scripts/fetch --optional
test-integration bench: programs
programs:
	@scripts/fetch-etcd --build >/dev/null
	@$(fetch) gopeer serf nft seaweedfs opentofu axe bash-static glibc actionlint \
		promtool prometheus

test-integration long-programs: azurite
azurite:
	@$(fetch) azurite

# The tests would build these bundles themselves, but within their time limits.
test-integration: partial-bundle
partial-bundle: programs
	@$(fetch) partial-bundle

long-programs: programs
	@$(fetch) bundles glibc-arm64 qemu
	@scripts/fetch-etcd --long >/dev/null
	@$(fetch) radosgw kubernetes haproxy patroni debian-13 debian-12 guest

# What several targets need and would install at the same time, were they started together.
setup: $(VENV)/.installed-check
	@touch $(VENV)/.installed-test

python_files := $(wildcard e2d simulation tests benchmarks twisted docs packaging/bundle)
python_scripts := $(addprefix scripts/,run-tests build-dist build-manuals demo fetch-etcd)
check: $(VENV)/.installed-check  ## style, types, layers, documentation
	$(bin)/ruff check $(python_files) $(python_scripts)
	$(bin)/ruff format --check $(python_files) $(python_scripts)
	$(bin)/mypy e2d simulation twisted/plugins $(benchmarks) $(wildcard benchmarks/*/*.py) \
		scripts/run-tests tests/e2db/typed_usage.py
	$(bin)/mypy scripts/demo
	$(bin)/mypy scripts/fetch-etcd packaging/bundle/bundling packaging/bundle/*.py
	$(bin)/lint-imports --no-logo
	@$(MAKE) --no-print-directory docs
	$(bin)/towncrier build --draft --version next >/dev/null

docs: $(VENV)/.installed-check  ## build/docs and build/apidocs; warnings are errors
	$(bin)/python -m sphinx -W --keep-going -q -b html docs build/docs
	$(bin)/python -m pydoctor -q -W

bench: $(VENV)/.installed-test  ## each promise about speed, measured side by side
	@scripts/fetch rclone patroni radosgw
	@$(with_etcd) && export PATH && for script in $(benchmarks); do \
		echo "== $$script"; $(bin)/python $$script || exit 1; done

package:  ## one package for this machine, in build/dist (ETCD="3.6 3.7")
	@$(build_dist) --package $(if $(ETCD),--lines $(ETCD)) $(OPTIONS)

dist:  ## tarballs, debs and rpms for any Linux, in build/dist (OPTIONS=--help)
	@$(build_dist) $(OPTIONS)

deb:  ## the Debian package, in build/deb
	@scripts/build-deb

deb-test: $(VENV)/.installed-test  ## the packages on Debian machines under systemd (as root)
	@scripts/make-debian-root
	@E2D_LONG=1 $(run_tests) --resume build/tests/debian.json --limit 90 tests.debian

deb-test-short: $(VENV)/.installed-test
	@scripts/make-debian-root
	@$(trial) --temp-directory=_trial_temp_debian tests.debian

venv: $(VENV)/.installed-run  ## the virtual environment alone

clean:  ## removes what was built; keeps ./data and what was downloaded
	rm -rf build/docs build/apidocs build/deb build/ci build/tests build/fuzz build/coverage
	rm -rf build/bundle build/dist build/partial build/lib build/bdist.* *.egg-info
	rm -rf _trial_temp* .mypy_cache .ruff_cache .import_linter_cache .hypothesis
	find $(python_files) -name __pycache__ -prune -exec rm -rf {} +
	find twisted -name dropin.cache -delete

# One stamp per set of packages, so that `make run` need not wait for linters.
$(VENV)/.installed-run: extras :=
$(VENV)/.installed-test: extras := [test]
$(VENV)/.installed-check: extras := [test,check]
$(VENV)/.installed-%: setup.cfg pyproject.toml $(constraints) scripts/make-venv
	@scripts/make-venv $(VENV)
	@echo "venv: installing e2d$(extras) into $(VENV)" >&2
	@$(pip) -e ".$(extras)"
	@touch $@
