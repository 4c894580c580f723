"""Fixtures that many tests share, and the hooks that order tests and report missing requirements."""

from __future__ import annotations

import gc
import os
import random
import signal
import sysconfig
import tempfile
import uuid
from functools import cache

import httpx._transports.default
import pytest
from hypothesis import settings
from support import mistakes, selection
from support.examples import ignore_source_constants
from support.requirements import missing, require_data, summarize_missing
from support.running import RunningBroker, RunningOxigraph
from support.waiting import TIMEOUT_S

from triplewire.broker.config import StoreConfig
from triplewire.broker.runtime.disk_space import is_nearly_full
from triplewire.clients.connections.signal_handlers import COMMON_SIGNALS

# `--hypothesis-profile=full` is read after this.
settings.load_profile("quick")

# Otherwise each client spends 30 ms on loading the system's certificates.
httpx._transports.default.create_ssl_context = cache(httpx.create_ssl_context)

# Requests without a timeout of their own wait as long as `wait_until`. A busy machine overruns httpx's 5 s.
for _phase in ("connect", "read", "write", "pool"):
    setattr(httpx._config.DEFAULT_TIMEOUT_CONFIG, _phase, TIMEOUT_S)

# A shell starts background jobs with SIGINT ignored. The programs that tests interrupt would inherit that.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)

# SIGALRM belongs to pytest-timeout.
_INITIAL_SIGNAL_HANDLERS = {number: signal.getsignal(number) for number in COMMON_SIGNALS - {signal.SIGALRM}}

if sysconfig.get_config_var("Py_GIL_DISABLED"):
    os.environ["AIOKAFKA_NO_EXTENSIONS"] = "1"  # its C extensions would re-enable the GIL
    os.environ["MIMALLOC_PURGE_DELAY"] = "0"  # as docs/install.md recommends

os.environ[mistakes.PATH_VARIABLE] = f"{tempfile.gettempdir()}/triplewire-mistakes-{uuid.uuid4()}"
mistakes.record_mistakes()


@pytest.fixture(scope="session", autouse=True)
def _keep_state_out_of_the_home_folder(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_STATE_HOME", str(tmp_path_factory.mktemp("state")))
        yield


@pytest.fixture(autouse=True)
def _reset_signal_handlers():
    """Remove the handlers that uvloop or Spark has left behind.

    They would swallow a test's signal, and turn off the fast paths of blocking connections.
    """
    for number, handler in _INITIAL_SIGNAL_HANDLERS.items():
        signal.signal(number, handler)


@pytest.fixture(autouse=True)
def _fail_on_noticed_mistakes():
    """Fail a test in which a broker has corrected a wrong change, because the results alone would hide that."""
    yield
    assert not mistakes.take_mistakes()


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    """Broker that the tests of a module share. It has free ports, and otherwise the default settings."""
    running = RunningBroker.start(f"--data={tmp_path_factory.mktemp('data')}", memory=False)
    yield running
    assert running.stop() == 0


@pytest.fixture
def empty_broker(broker):
    """The module's broker with an empty dataset."""
    from support.following import update

    update(broker, "DROP ALL")
    return broker


@pytest.fixture
def fresh_broker(tmp_path_factory):
    """New broker for one test, with the same settings."""
    running = RunningBroker.start(f"--data={tmp_path_factory.mktemp('data')}", memory=False)
    yield running
    if running.alive:
        running.stop()


@pytest.fixture(scope="module")
def oxigraph():
    """`oxigraph serve`, an independent SPARQL 1.1 endpoint."""
    running = RunningOxigraph.start()
    yield running
    running.stop()


@pytest.fixture(scope="session")
def shared_kafka(tmp_path_factory):
    """Kafka server that all tests of a worker share, and that starts when the first one needs it."""
    from support.kafka import SharedKafka

    shared = SharedKafka(tmp_path_factory.mktemp("kafka"))
    yield shared
    shared.close()


@pytest.fixture(scope="module")
def kafka(shared_kafka):
    """The shared Kafka server. It has the topics of other modules too, so give yours names of their own."""
    return shared_kafka.get()


@pytest.fixture(scope="module")
def kafka_relay(tmp_path_factory):
    """Kafka server behind a relay, which the tests of a module share."""
    from support.kafka_relay import KafkaRelay

    running = KafkaRelay(tmp_path_factory.mktemp("kafka"))
    yield running
    running.close()


@pytest.fixture
def mosquitto_with(tmp_path):
    """Function that starts an MQTT broker with additional configuration lines."""
    from support.applications import MOSQUITTO, Mosquitto

    if MOSQUITTO is None:
        missing("the program mosquitto")
    running = []

    def start(*settings):
        running.append(Mosquitto(tmp_path, *settings))
        return running[-1]

    yield start
    for broker in running:
        broker.stop()


@pytest.fixture
def mosquitto(mosquitto_with):
    """An MQTT broker for one test."""
    return mosquitto_with()


@pytest.fixture
def quick():
    """Client settings with short retry delays."""
    from triplewire.clients import ClientSettings

    return ClientSettings(backoff_first_s=0.02, backoff_longest_s=0.2)


@pytest.hookimpl(tryfirst=True)  # before pytest skips a test whose parameters come from the missing data
def pytest_runtest_setup(item):
    """Apply the mark `needs_data`."""
    for mark in item.iter_markers("needs_data"):
        for name in mark.args:
            require_data(name)


def pytest_unconfigure(config):
    """End the output with one line that names the programs and data that were missing."""
    reporter = config.pluginmanager.get_plugin("terminalreporter")
    if reporter and (line := summarize_missing(reporter.stats.get("skipped", []))):
        reporter.write_line(line, yellow=True, bold=True)


@pytest.hookimpl(tryfirst=True)  # before tests are deselected by their marks
def pytest_collection_modifyitems(items):
    """Decide which tests are slow. Run their files first, so that the workers finish at about the same time."""
    selection.exempt_quick_tests(items)
    selection.limit_quick_cases(items)
    slow_files = {item.path for item in items if item.get_closest_marker("slow")}
    items.sort(key=lambda item: (item.path not in slow_files, item.path))


def pytest_ignore_collect(collection_path, config):
    """Leave out the modules of other parts, and spare each worker the import of those that it would deselect whole."""
    if not collection_path.match("test_*.py"):
        return None  # False would override pytest's own rules
    part = config.option.part
    if part and not selection.is_in_part(collection_path.relative_to(config.rootpath), part):
        return True
    return selection.lacks_selected_tests(collection_path, config.option.markexpr) or None


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector):
    """Shuffle the import order per worker, so that most files are already compiled by another worker."""
    report = yield
    worker = getattr(collector.config, "workerinput", None)
    if worker and isinstance(collector, pytest.Directory):
        random.Random(worker["workerid"]).shuffle(report.result)
    return report


def pytest_addoption(parser):
    """Declare the option that divides the test files."""
    parser.addoption("--part", metavar="NUMBER/COUNT", help="run one of several parts of the test files")


@pytest.hookimpl(trylast=True)  # after Hypothesis has loaded the profile
def pytest_configure(config):
    """Declare the marks that select cases, and make seeded profiles always try the same examples."""
    for description in selection.MARKS:
        config.addinivalue_line("markers", description)
    if settings.default.derandomize:
        ignore_source_constants()


def pytest_sessionstart(session):
    """Disable garbage collection while tests are collected, where it takes a sixth of the time."""
    if not session.config.pluginmanager.has_plugin("dsession"):  # xdist's controller collects nothing
        gc.disable()


@pytest.fixture(scope="session", autouse=True)
def _require_disk_space(tmp_path_factory):
    """End the run with one message on a nearly full disk, where every broker with data would be `degraded`."""
    folder = tmp_path_factory.getbasetemp()
    if is_nearly_full(folder, StoreConfig().min_free_bytes):
        pytest.exit(f"the disk of {folder} is nearly full: free some space, or set TMPDIR")


def pytest_collection_finish():
    """Enable garbage collection again, with a higher threshold than the default."""
    gc.set_threshold(10_000)
    gc.freeze()  # or the first collection would visit all modules and tests
    gc.enable()


@pytest.fixture(scope="module", autouse=True)
def _freeze_existing_objects():
    """Exclude the collected tests and earlier modules' caches from garbage collection."""
    gc.collect()
    gc.freeze()
