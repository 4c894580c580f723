PYTHON ?= python3
VENV := .venv
BIN := $(VENV)/bin
BIOME := npx --yes @biomejs/biome@2.6.11
# With LOCK=/dev/null, a new environment gets the newest versions.
LOCK ?= requirements.lock
EXTRAS := agents,geo,kafka,mqtt,notebook,regex,spark,tracing
# Dependency groups need pip 25.1. Python compiles the modules that are used, which are few.
INSTALL = $(BIN)/pip install --quiet --disable-pip-version-check 'pip>=25.1' && \
  $(BIN)/pip install -qq --disable-pip-version-check --no-compile --constraint $(LOCK) --editable
# Test workers. There may be more than cores, because tests often wait for the servers that they start.
WORKERS ?= 3
# Tests start hundreds of Python processes, which would all compile everything
unexport PYTHONDONTWRITEBYTECODE

.PHONY: run demo test test-rest test-quick test-promises test-all test-lower-bounds interop soak check lint format \
  types typing-links bench figures reference docs lock clean

run: $(VENV)/run.ok           ## start a broker, with its data in triplewire-data
	$(BIN)/triplewire serve

demo: $(VENV)/run.ok          ## a bike-share network on generated data
	$(BIN)/triplewire demo

PYTEST = $(BIN)/pytest -n $(WORKERS) --dist loadfile --no-loadscope-reorder $(PYTEST_ARGS)
NOT_SLOW = -m "not slow and not interop and not soak"
PYTEST_FULL = $(PYTEST) --hypothesis-profile=full --timeout 600

# The protocol, subscriptions, JSAP, OAuth, the Python clients, streams, the journal, and one import on Spark.
MAIN_TESTS = tests/clients/historic/test_example.py tests/project/test_readme.py \
  tests/gates/sparql tests/gates/websocket tests/spu tests/jsap tests/gates/oauth \
  tests/clients/test_with_broker.py tests/clients/test_application.py tests/clients/test_live_query.py \
  tests/gates/stream tests/clients/streams tests/broker/journal

test: $(VENV)/dev.ok          ## the quick tests of the main parts
	$(PYTEST) $(NOT_SLOW) $(MAIN_TESTS)

test-rest: $(VENV)/dev.ok typing-links  ## the quick tests that `make test` leaves out
	$(PYTEST) $(NOT_SLOW) $(addprefix --ignore=,$(MAIN_TESTS))

test-quick: $(VENV)/dev.ok typing-links  ## all quick tests
	$(PYTEST) $(NOT_SLOW)

# These keep several processes busy, so more workers than cores would make them starve each other.
test-promises: WORKERS = 2
test-promises: $(VENV)/dev.ok typing-links  ## the slow tests that CI runs, from tests/promises.txt
	grep '^tests/' tests/promises.txt | xargs $(PYTEST_FULL) -m "slow and not soak"

# Most slow tests wait more, for kills and for Kafka, so they get another worker.
test-all: WORKERS = 4
test-all: $(VENV)/dev.ok typing-links  ## the quick and all slow tests; PART=3/10 runs the third of ten parts
	$(PYTEST_FULL) -m "not interop and not soak" $(if $(PART),--part=$(PART))

# The lower bounds replace the locked versions, even if a test tool asks for newer ones. The extra `agents` comes last,
# because it needs a newer Pydantic. Warnings are no errors, because old libraries use what others have deprecated.
OLDEST = build/oldest
AGENT_TESTS = tests/clients/mcp tests/clients/commands/test_mcp.py tests/gates/history/test_restarts.py
PRINT_BOUNDS = PYTHONPATH=tests $(BIN)/python -P -m support.lower_bounds
INSTALL_BOUNDS = $(BIN)/pip install -qq --disable-pip-version-check --no-warn-conflicts -r $(OLDEST)/bounds.txt
test-lower-bounds: BIN = $(OLDEST)/bin
test-lower-bounds: typing-links  ## the quick tests on the oldest supported Python and dependencies
	rm -rf $(OLDEST)
	$(MAKE) VENV=$(OLDEST) PYTHON=python3.11 $(OLDEST)/dev.ok
	$(PRINT_BOUNDS) dependencies geo kafka mqtt notebook parquet regex spark tracing > $(OLDEST)/bounds.txt
	$(INSTALL_BOUNDS)
	$(PYTEST) $(NOT_SLOW) --override-ini=filterwarnings= $(addprefix --ignore=,$(AGENT_TESTS))
	$(PRINT_BOUNDS) agents > $(OLDEST)/bounds.txt
	$(INSTALL_BOUNDS) --editable .
	$(PYTEST) $(NOT_SLOW) --override-ini=filterwarnings= $(AGENT_TESTS)

interop: $(VENV)/dev.ok       ## other people's clients, browsers, proxies and stores
	$(PYTEST) --timeout 600 -m interop

soak: $(VENV)/dev.ok typing-links  ## random search, fuzzing and endurance; gates nothing
	$(PYTEST) --hypothesis-profile=soak --timeout 3600 -m "(soak or hypothesis) and not interop"

check: lint types test-quick  ## run this before each commit

lint: $(VENV)/dev.ok
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIOME) ci --error-on-warnings --colors=off

format: $(VENV)/dev.ok        ## format the Python and the JavaScript
	$(BIN)/ruff format .
	$(BIOME) format --write

# mypy can't see an editable install that works by an import hook: give it a farm of links instead
types: $(VENV)/dev.ok typing-links
	$(BIN)/mypy

typing-links:
	@mkdir -p build/typing/triplewire
	@for d in broker clients conf gates jsap spu; do ln -sfn ../../../$$d build/typing/triplewire/$$d; done

bench: $(VENV)/dev.ok         ## ratios, measured in one run
	$(BIN)/pytest tests/bench -s -q "--override-ini=norecursedirs=.* build"

figures: $(VENV)/dev.ok       ## the figures of the performance page; ONLY="realistic drasi" selects some
	$(BIN)/python tests/bench/figures.py $(ONLY)

reference: $(VENV)/docs.ok    ## regenerate the settings, command-line and Python pages in docs/reference
	$(BIN)/python docs/hooks/reference.py

docs: $(VENV)/dev.ok reference  ## build the site in build/docs, and run the examples in the pages
	NO_MKDOCS_2_WARNING=1 $(BIN)/mkdocs build --strict
	$(BIN)/pytest -q tests/project/test_readme.py tests/docs

$(VENV)/bin/python:
	$(PYTHON) -m venv $(VENV)

$(VENV)/run.ok: pyproject.toml requirements.lock | $(VENV)/bin/python
	$(INSTALL) .
	@touch $@

$(VENV)/docs.ok: pyproject.toml requirements.lock | $(VENV)/bin/python
	$(INSTALL) . --group docs
	@touch $@

$(VENV)/dev.ok: pyproject.toml requirements.lock | $(VENV)/bin/python
	$(INSTALL) '.[$(EXTRAS)]' --group dev --group docs
	@touch $@ $(VENV)/run.ok $(VENV)/docs.ok

# The oldest supported Python chooses the versions. A pin does not apply where its version has no wheel; if the last
# command fails for a package, add that package to one of the two lists.
lock:                         ## the newest versions that fit pyproject.toml
	rm -rf build/lock && python3.11 -m venv build/lock
	build/lock/bin/pip install --quiet --disable-pip-version-check 'pip>=25.1'
	build/lock/bin/pip install --quiet --editable '.[$(EXTRAS)]' --group bench --group dev --group docs
	build/lock/bin/pip freeze --exclude-editable | sort -f | sed -E \
	  -e 's/^(contourpy|google-re2|numpy)==.*/&; python_version < "3.15"/' \
	  -e 's/^(argon2-cffi-bindings|cryptography)==.*/&; sys_platform != "darwin" or platform_machine != "x86_64"/' > requirements.lock
	build/lock/bin/pytest -q tests/project/test_packaging.py tests/project/test_wheels.py

clean:
	rm -rf $(VENV) build dist *.egg-info
