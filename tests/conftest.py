"""Fixtures that many tests share: brokers in processes of their own, and the shared test data where it is."""

from __future__ import annotations

import gc
import os
import random
import sysconfig
from functools import cache
from pathlib import Path

import httpx._transports.default
import pytest
from hypothesis import settings
from support import examples  # noqa: F401 - which has the profiles
from support.own_time import is_linear, own_time
from support.running import RunningBroker, RunningOxigraph

# `--hypothesis-profile=full` is read after this.
settings.load_profile("quick")

# Each client would read all the system's certificates anew, for 30 ms.
httpx._transports.default.create_ssl_context = cache(httpx.create_ssl_context)

if sysconfig.get_config_var("Py_GIL_DISABLED"):
    os.environ["AIOKAFKA_NO_EXTENSIONS"] = "1"  # its compiled parts would turn Python's lock on again
    os.environ["MIMALLOC_PURGE_DELAY"] = "0"  # as docs/install.md tells users

SHARED = Path(__file__).parents[2] / "shared"


@pytest.fixture(scope="module")
def broker():
    """One broker for the tests of a module; memory store, free ports."""
    running = RunningBroker.start()
    yield running
    assert running.stop() == 0


@pytest.fixture
def fresh_broker():
    """A broker of its own for one test."""
    running = RunningBroker.start()
    yield running
    if running.alive:
        running.stop()


@pytest.fixture(scope="module")
def oxigraph():
    """`oxigraph serve`, an independent SPARQL 1.1 endpoint."""
    running = RunningOxigraph.start()
    yield running
    running.stop()


@pytest.fixture(scope="module")
def kafka(tmp_path_factory):
    """One Kafka for the tests of a module."""
    from support.kafka import RunningKafka

    running = RunningKafka.start(tmp_path_factory.mktemp("kafka"))
    yield running
    running.kill()


@pytest.fixture
def mosquitto_with(tmp_path):
    """Starts an MQTT broker for one test, with lines of configuration on top of the usual ones."""
    from support.applications import MOSQUITTO, Mosquitto

    if MOSQUITTO is None:
        if os.environ.get("CI"):
            pytest.fail("mosquitto is not installed, and in CI it has to be")
        pytest.skip("mosquitto is not installed (apt-get install mosquitto)")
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
    """Settings for clients that are to try again soon."""
    from triplewire.clients import ClientSettings

    return ClientSettings(backoff_first_s=0.02, backoff_longest_s=0.2)


@pytest.fixture(
    params=[False, pytest.param(True, marks=[pytest.mark.slow, pytest.mark.alone])], ids=["busy", "alone"]
)
def is_alone(request):
    """A test runs twice: beside the others, and on the machine alone, where bounds in seconds hold."""
    return request.param


@pytest.fixture
def check_cost(is_alone):
    """Asserts that `work` of a size costs no more than that size, and on the machine alone less than `within_s`."""

    def check(work, size, within_s):
        if is_alone:
            with own_time() as took_s:
                work(size)
                assert took_s() < within_s
        else:
            assert is_linear(work, size)

    return check


@pytest.fixture(scope="session")
def shared():
    """The folder of outside test data (W3C suites, JSAP files)."""
    if not SHARED.is_dir():
        pytest.skip("the folder of outside test data is not beside this checkout")
    return SHARED


# What finds little that the others don't, for the time that it takes: `make test-all` has it.
_SLOW = (
    "/broker/readers/test_concurrency",
    "/browser/test_accessibility",
    "/browser/test_below_a_path",
    "/browser/test_chart",
    "/browser/test_client",
    "/browser/test_csv",
    "/browser/test_data",
    "/browser/test_editor",
    "/browser/test_follow",
    "/browser/test_frames",
    "/browser/test_jsap",
    "/browser/test_kept",
    "/browser/test_login",
    "/browser/test_map",
    "/browser/test_modules",
    "/browser/test_operations",
    "/browser/test_overlay",
    "/browser/test_page",
    "/browser/test_search",
    "/browser/test_streams",
    "/browser/test_tasks",
    "/browser/test_update",
    "/browser/test_vendor",
    "/chains/test_returning",
    "/commands/test_top",
    "/conf/test_chat_program",
    "/conf/test_grafana_schema",
    "/conf/test_monitoring_program",
    "/connectors/test_kafka",
    "/connectors/test_with_broker",
    "/docs/test_book.py",
    "/docs/test_pages",
    "/foreign/",
    "/fuzz/",
    "/gates/journal/test_following",
    "/historic/journal/test_topic",
    "/history/test_archive.py",
    "/journal/test_replica",
    "/loading/test_online",
    "/mcp/test_server_lost",
    "/mcp/test_server_secured",
    "/node/test_node.py",
    "/node/test_trackers",
    "/notebook/test_charts",
    "/relay/test_acceptance_",
    "/relay/test_simulation",
    "/remote_store/test_routing",
    "/spark/test_session",
    "/sparql/test_guard_limits",
    "/sparql/test_large_answers",
    "/spu/test_w3c_equivalence",
    "/stream/test_weaknesses",
    "/stress/",
    "/test_consume_by_tracker",
    "/test_distribution",
    "/test_expensive_requests",
    "/test_faults",
    "/test_kill",
    "/test_overlay_",
    "/test_power",
    "/test_runaway_queries",
    "/test_stores_end_to_end",
    "/test_streams_end_to_end",
    "/test_tracing_end_to_end",
    "/tracker/test_app_process",
    "/tracker/test_nodes_live",
    "/tracker/test_tracking.py",
    "/websocket/test_renewal",
    "/workers/test_workers.py",
)
# Of these, what asserts times or rates: other tests' servers would be measured with it.
_ALONE = (
    "/browser/test_frames",
    "/test_expensive_requests",
    "/test_runaway_queries",
    "::test_a_broker_that_is_there_is_used",
    "::test_a_flood_of_statuses_is_refused",
    "::test_a_hundred_readers_that_stall_and_wake",
    "::test_a_writer_that_never_rests_starves_nobody",
    "::test_hundreds_of_copies",
    "::test_items_take_as_long_as_the_tracker_tells",
    "::test_memory_grows_by_readers_that_stall",
    "::test_no_row_after_its_token_s_end",
    "::test_others_are_answered_as_if_nobody_meant_harm",
)
# Of those that start Spark, which takes seconds a job, this one goes through most of what it does.
_SPARK = "::test_sorted_globally_each_line_once[gzip]"
# These run over each engine, and a store on disk takes a process or its files each time; other quick tests have one.
_SLOW_ON_DISK = ("/readers/test_answers.py", "/store/test_embedded.py", "/store/test_embedded_answers.py")
# Files that mostly wait: whoever begins with them at the end waits alone.
_LONG = (
    "/stress/",
    "/foreign/",
    "/clients/historic/",
    "/clients/streams/",
    "_with_broker.py",
    "_equivalence.py",
    "end_to_end",
    "/tests/test_",
)


@cache
def _is_slow(path):
    return any(part in str(path) for part in _SLOW)


def pytest_ignore_collect(collection_path, config):
    """`make test` need not import the files of which it runs nothing."""
    if config.option.markexpr == "not slow" and collection_path.suffix == ".py" and _is_slow(collection_path):
        return True
    return None


@pytest.hookimpl(tryfirst=True)  # marks are looked at later
def pytest_collection_modifyitems(items):
    """Long files first; the order within each stays."""
    for item in items:
        path = str(item.path)
        spark = "spark" in item.fixturenames and not item.nodeid.endswith(_SPARK)
        on_disk = path.endswith(_SLOW_ON_DISK) and "[disk" in item.name
        if spark or on_disk or _is_slow(path):
            item.add_marker("slow")
        if any(part in item.nodeid for part in _ALONE):
            item.add_marker("alone")
    items.sort(key=lambda item: _place(item.path))


@cache
def _place(path):
    return next((place for place, part in enumerate(_LONG) if part in str(path)), len(_LONG)), path


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector):
    """Each worker imports the files in an order of its own, and so finds most of them compiled by another."""
    report = yield
    worker = getattr(collector.config, "workerinput", None)
    if worker and isinstance(collector, pytest.Directory):
        random.Random(worker["workerid"]).shuffle(report.result)
    return report


def pytest_sessionstart(session):
    """To look for garbage among the tests while they are collected takes a sixth of that time."""
    if not session.config.pluginmanager.has_plugin("dsession"):  # xdist's controller collects nothing
        gc.disable()


def pytest_collection_finish():
    """The tests' own garbage is looked for again, less often than Python would."""
    gc.set_threshold(10_000)
    gc.enable()


@pytest.fixture(scope="module", autouse=True)
def _settled():
    """Thousands of tests, and what other files have cached, are no garbage: no collection in this file looks at them."""
    gc.collect()
    gc.freeze()
