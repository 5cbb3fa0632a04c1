# Every target sets up what it needs. `make` alone prints the lines that begin with ##.
#
## Most people need only these:
##   make demo                 virtual Pis on this machine: pull a plug, and watch the address move
##   make test                 the fast tests, and a failover between real agents; about three minutes on two cores
##   make quick                the fast tests alone, as in: make quick ARGS=tests/inventory
##   make check                formatting, lint, types (the controller's also for macOS and Windows), and a build without warnings
##   make format               fix what the formatter and the linter can fix
##   make expected             rewrite the expected output of tests, after a change to messages, screens or help
##   make docs                 the manual as a searchable site, in build/site; ARGS=serve shows it while you write
##   make constraints          pin the developers' tools in constraints.txt anew; ARGS=--upgrade takes their newest versions
##   make clean                remove what make has set up here, and the tools' caches
##
## Longer tests (* needs root):
##   make test-all             also the slow tests; about ten minutes. As root it installs the programs that they need
##   make programs           * install what all tests need (tests/programs.py), with apt and without starting a daemon
##   make simulate             the failover rules under faults from new seeds, as in: make simulate SEEDS=2000 FIRST=0
##   make scenarios            faults of networks and machines on virtual Pis, and other tests that take seconds each
##   make machines           * the same on Pis that really boot (systemd-nspawn), with the agent as a service
##   make emulated           * cards and a kernel for arm64, and a Pi 3 with LEDs and a button; up to an hour
##   make cuts               * a mirrored volume whose writer loses its power or network, or freezes, 100 times; 35 minutes
##   make zoo                * ten real apps are added, lose their Pi, are updated and restored; 20 minutes
##   make household          * Home Assistant and other real programs under seeded faults, judged from outside; 20 minutes
##   make ordinary-days      * a switch reboots, a card pauses, no Pi dies: never worse than Docker on one Pi
##   make data-safety          an owner's random months over the real planners: no program may start on the wrong data
##   make mutants              a sample of small mistakes in the code, which the tests have to notice; up to three hours
##   make release-check      * every test, on the last commit; it continues where it stopped; hours. ARGS=--help shows how to shard it
##
## Benchmarks (* needs root):
##   make bench                failover beside keepalived, Pacemaker and ucarp; ARGS=--quick shortens it.
##                             As root and without ARGS, it also runs the next five
##   make bench-programs     * how long clients of Mosquitto, PostgreSQL and Home Assistant wait after a power cut
##   make bench-planned-work * DNS queries lost in restart, up, upgrade, reboot and system-update
##   make bench-app-edit     * an up that changes one variable of an app, beside Docker Compose
##   make bench-failover     * downtime of four real apps after a power cut, beside docker start
##   make bench-apps         * many apps: failover, CPU and card wear, beside Docker Compose
##   make bench-idle         * what each daemon starts, asks and writes while nothing happens
##   make bench-commands     * each everyday command on a small and a large cluster, beside Docker Compose or ssh
##   make bench-provisioning * fresh Pis: measured beside Ansible, Mitogen and pyinfra in the same run
##   make bench-cards          ten cards from one image: time and disk beside ten plain decompressing copies
##   make bench-jobs         * one big job on 2 to 8 virtual Pis, beside GNU parallel by hand
##   make bench-backups      * a backup of 1 GB in 5,000 files with one changed, beside restic by hand
##   make bench-wear         * bytes that a replicated volume writes to the cards, beside plain ext4
##   make bench-sites        * the reverse proxy: requests per second beside HAProxy by hand, requests lost; needs wrk
##   make fleet                what one more node costs all others, in fleets of up to 100 in virtual time
##
## ARGS are passed on, as in: make demo ARGS="--nodes 5 --mode loopback"

PYTHON ?= python3
CORES  := $(shell $(PYTHON) -c 'import os; print(os.cpu_count() or 1)')
# Most tests wait for real sockets and processes: two for each core overlap well.
WORKERS ?= $(shell expr 2 \* $(CORES))
# A stack has all its Pis on this machine. Several side by side need root, which grants their agents the priority that they
# have on a board.
STACKS  ?= $(shell [ "$$(id -u)" -eq 0 ] && expr $(CORES) + 1 || echo 1)
LABS   ?= $(CORES)
VENV   := .venv
BIN    := $(VENV)/bin
BINFMT := /proc/sys/fs/binfmt_misc
SEEDS  ?= 200
CUTS   ?= 100
ARGS   ?=
FAST   := not slow and not scenario and not machine and not timed
PROGRAMS := $(PYTHON) -B -m tests.programs
INSTALL := $(BIN)/python -m pip install --quiet --disable-pip-version-check
# Tests are to meet what a new installation gets: the newest libraries, and the newest setuptools to build with.
UNPINNED := colorzero gpiozero ifaddr markdown-it-py mdurl packaging pygments pyyaml rich setuptools tzdata zeroconf
# Debian's Python comes without pip, but anybody may download the package that has it.
WITHOUT_ENSUREPIP := $(PYTHON) -m venv --without-pip $(VENV) && cd $(VENV) && apt-get download -qq python3-pip-whl && \
    dpkg-deb --extract python3-pip-whl_*.deb seed && wheel=$$(echo seed/usr/share/python-wheels/pip-*.whl) && \
    bin/python $$wheel/pip install --quiet --no-index $$wheel && rm -r seed python3-pip-whl_*.deb

# Programs are started here by the hundred: Python is to keep what it has compiled, whatever this shell says.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: expected docs constraints release-check bench-idle bench-planned-work bench-app-edit bench-failover bench-apps programs cuts zoo household ordinary-days data-safety help demo quick test test-all scenarios machines emulated check format simulate bench bench-programs bench-provisioning bench-cards bench-jobs bench-backups bench-wear bench-sites fleet mutants clean
help:
	@sed -n -E 's/^## ?//p' Makefile

# Separate marks: a demo needs no linter, and a Pi-sized machine should not have to fetch one.
$(VENV)/console: pyproject.toml
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' || { echo "picluster needs Python 3.11 or newer; set PYTHON=python3.x"; exit 1; }
	@echo "setting up $(VENV) …"
	@test -x $(BIN)/pip || $(PYTHON) -m venv $(VENV) >/dev/null 2>&1 || ($(WITHOUT_ENSUREPIP)) || \
	    { $(PROGRAMS) --if-root ensurepip && $(PYTHON) -m venv --clear $(VENV) >/dev/null 2>&1; } || \
	    { echo "cannot make $(VENV) with pip in it. On Debian and Ubuntu: sudo apt install python3-venv"; exit 1; }
	@$(INSTALL) --editable '.[console]'
	@touch $@

$(VENV)/dev: $(VENV)/console constraints.txt
	@echo "setting up the developers' tools …"
	@$(INSTALL) --constraint constraints.txt --editable '.[console,dev]'
	@touch $@

$(VENV)/docs: $(VENV)/console constraints.txt
	@echo "setting up MkDocs …"
	@$(INSTALL) --constraint constraints.txt --editable '.[docs]'
	@touch $@

docs: $(VENV)/docs
	@$(BIN)/mkdocs $(or $(ARGS),build) --strict

# Not after $(VENV)/dev, which outdated pins may keep from being installed.
constraints: $(VENV)/console
	@$(INSTALL) uv
	@$(BIN)/uv pip compile --quiet pyproject.toml --extra dev --extra docs --universal --python-version 3.11 --no-annotate \
	    $(UNPINNED:%=--no-emit-package %) --custom-compile-command "make constraints" --output-file constraints.txt $(ARGS)

demo: $(VENV)/console
	@$(BIN)/picluster demo $(ARGS)

programs:
	@$(PROGRAMS) all

quick: $(VENV)/dev
	@$(BIN)/python -m pytest -n $(WORKERS) --dist worksteal -m "$(FAST)" $(ARGS)

test: $(VENV)/dev
	@$(BIN)/python -m pytest -n $(WORKERS) --dist worksteal -m "smoke or ($(FAST))" $(ARGS)

expected: $(VENV)/dev
	@$(BIN)/python -m pytest --rewrite $(ARGS)

test-all: $(VENV)/dev
	@$(PROGRAMS) --if-root test
	@$(BIN)/python -m pytest -n $(WORKERS) --dist worksteal $(ARGS)

scenarios: $(VENV)/dev
	@$(PROGRAMS) --if-root all
	@$(BIN)/python -m pytest -n $(STACKS) --dist worksteal -m 'scenario and not timed' $(ARGS)

machines: $(VENV)/dev
	@$(PROGRAMS) --if-root all
	@$(BIN)/python -m pytest tests/machines benchmarks/tests/machines -n $(LABS) --dist loadgroup -m 'machine and not emulated and not rare and not alone' $(ARGS)

release-check:
	@$(PYTHON) -B -m tests.tiers.release $(ARGS)

emulated: $(VENV)/dev
	@$(PROGRAMS) --if-root all emulated
	@# Without a running systemd, nothing has told the kernel of the emulator.
	@test -e $(BINFMT)/register || mount -t binfmt_misc binfmt_misc $(BINFMT)
	@test -e $(BINFMT)/qemu-aarch64 || cat /usr/lib/binfmt.d/qemu-aarch64.conf >$(BINFMT)/register
	@$(BIN)/python -m pytest tests/machines -m emulated $(ARGS)

# No confirmed write may be lost: the node that writes loses its power or its network, again and again.
cuts: $(VENV)/dev
	@$(PROGRAMS) --if-root all
	@CUTS=$(CUTS) $(BIN)/python -m pytest tests/machines/services/test_mirrors.py::test_no_confirmed_write_is_lost -m machine --capture=no $(ARGS)

household: $(VENV)/dev
	@$(PROGRAMS) --if-root mmdebstrap systemd-nspawn zstd
	@$(BIN)/python -m tests.household $(ARGS)

ordinary-days: $(VENV)/dev
	@$(PROGRAMS) --if-root mmdebstrap systemd-nspawn dnsmasq
	@$(BIN)/python -m tests.ordinary_days $(ARGS)

zoo: $(VENV)/dev
	@$(PROGRAMS) --if-root all
	@$(BIN)/python -m tests.zoo $(LABS) $(ARGS)

check: $(VENV)/dev
	@$(BIN)/shellcheck picluster/runtime/systemd/*
	@$(BIN)/ruff format --check . && $(BIN)/ruff check . && $(BIN)/mypy && $(BIN)/python -m tests.portable.check_types
	@$(BIN)/python -m tests.portable.check_build

format: $(VENV)/dev
	@$(BIN)/ruff format . && $(BIN)/ruff check --fix .

simulate: $(VENV)/console
	@first=$(if $(FIRST),$(FIRST),$$(od -An -N3 -tu4 /dev/urandom | tr -d ' ')); code=0; \
	for kind in 1: 5:--services 10:--gateway "10:--gateway --services" 20:--recovery "20:--recovery --services"; do \
	    options="$${kind#*:} --first $$first --seeds $$(( ($(SEEDS) + $${kind%:*} - 1) / $${kind%:*} ))"; \
	    echo "picluster simulate $$options"; $(BIN)/picluster simulate $$options $(ARGS) || code=1; \
	done; exit $$code

bench: $(VENV)/console
	@$(BIN)/python -m benchmarks $(ARGS); code=$$?; \
	    if $(if $(strip $(ARGS)),false,true) && [ "$$(id -u)" -eq 0 ]; then $(MAKE) --no-print-directory --keep-going bench-programs bench-planned-work bench-app-edit bench-failover bench-apps || code=1; fi; exit $$code

bench-programs: $(VENV)/dev
	@$(PROGRAMS) --if-root mmdebstrap systemd-nspawn zstd
	@$(BIN)/python -m benchmarks.programs $(ARGS)

bench-planned-work: $(VENV)/dev
	@$(PROGRAMS) --if-root mmdebstrap systemd-nspawn zstd
	@$(BIN)/python -m benchmarks.programs.planned_work $(ARGS)

bench-failover: $(VENV)/dev
	@$(PROGRAMS) --if-root all
	@$(BIN)/python -m benchmarks.apps.failover $(ARGS)

bench-apps: $(VENV)/dev
	@$(PROGRAMS) --if-root mmdebstrap systemd-nspawn zstd dnsmasq
	@$(BIN)/python -m benchmarks.apps $(ARGS)

bench-idle: $(VENV)/dev
	@$(PROGRAMS) --if-root mmdebstrap systemd-nspawn zstd strace
	@$(BIN)/python -m benchmarks.programs.idle $(ARGS)

bench-app-edit: $(VENV)/dev
	@$(PROGRAMS) --if-root mmdebstrap systemd-nspawn zstd dnsmasq
	@$(BIN)/python -m benchmarks.apps.edit $(ARGS)

.PHONY: bench-commands
bench-commands: $(VENV)/dev
	@$(PROGRAMS) --if-root mmdebstrap systemd-nspawn zstd dnsmasq
	@$(BIN)/python -m benchmarks.commands $(ARGS)

bench-provisioning: $(VENV)/console
	@$(BIN)/python -m benchmarks.provisioning $(ARGS)

bench-cards: $(VENV)/console
	@$(BIN)/python -m benchmarks.cards $(ARGS)

bench-jobs: $(VENV)/console
	@$(BIN)/python -m benchmarks.jobs $(ARGS)

bench-backups: $(VENV)/console
	@$(BIN)/python -m benchmarks.backups $(ARGS)

bench-wear: $(VENV)/console
	@$(BIN)/python -m benchmarks.wear $(ARGS)

bench-sites: $(VENV)/console
	@$(BIN)/python -m benchmarks.sites $(ARGS)

fleet: $(VENV)/console
	@$(BIN)/python -m benchmarks.fleet $(ARGS)

data-safety: $(VENV)/dev
	@$(BIN)/python -m tests.data_safety.search 900 --released
	@$(BIN)/python -m tests.data_safety.search 600 $(ARGS)

mutants: $(VENV)/dev
	@$(BIN)/python -m tests.mutants $(ARGS)

clean:
	rm -rf $(VENV) build *.egg-info .mypy_cache .pytest_cache .ruff_cache .hypothesis
