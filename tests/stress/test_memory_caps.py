"""No write stops a broker whose memory is capped, or keeps it from starting under that cap.

The cap is a resource limit. It is set once the broker runs, so that the test need not know how large a broker is.
"""

from __future__ import annotations

import contextlib
import math
import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from support.memory_caps import (
    DEFAULT,
    RENAMING,
    SUBSCRIPTIONS,
    WRITES,
    FollowedQuery,
    cap_memory,
    compute_totals,
    count_rows,
    format_items,
    read_rows,
    read_totals,
    send_update,
    start_broker,
)
from support.subscriber import Subscriber, values
from support.waiting import wait_until

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.journal.journal import Journal
from triplewire.broker.journal.line_sets import read_quad_set
from triplewire.broker.journal.reader import JournalReader
from triplewire.broker.model import QuadDelta
from triplewire.gates.http.response import WARNING_HEADER

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="only Linux enforces the limit")]

MEGABYTE = 1024 * 1024
ENGINES = ["memory", "disk"]
BEFORE = [(DEFAULT, "old")]


@pytest.fixture(scope="module")
def copy_dataset(tmp_path_factory):
    """Return a function that puts a data directory with some items at a path."""
    originals = {}

    def copy(engine, count, path):
        if (engine, count) not in originals:
            directory = originals[engine, count] = tmp_path_factory.mktemp("original") / "data"
            broker = start_broker(directory, engine)
            try:
                url, headers = f"{broker.http}/rdf-graph-store?default", {"Content-Type": "application/n-triples"}
                httpx.put(url, content=format_items(count), headers=headers, timeout=600).raise_for_status()
            finally:
                broker.stop()
        return shutil.copytree(originals[engine, count], path)

    return copy


def write_under_cap(directory, engine, write, count, free_bytes):
    """Send a write, check that the dataset, the subscribers and the journal agree, and return whether it is applied."""
    with contextlib.ExitStack() as stack:
        broker = start_broker(directory, engine, write.settings)
        stack.callback(broker.kill)
        followed = {name: FollowedQuery(broker, query) for name, query in SUBSCRIPTIONS.items()}
        for each in followed.values():
            stack.enter_context(each.subscriber)
        cap_bytes = cap_memory(broker, free_bytes)
        try:
            response = write.send(broker.http, count)
        except httpx.TransportError:
            pytest.fail(broker.log)
        if not response.is_success:
            assert response.json()["error"] in ("not_enough_memory", "query_failed"), response.text
            assert "memory" in response.json()["error_description"]
        totals = compute_totals(count, write.places if response.is_success else BEFORE)
        assert read_totals(broker) == totals
        for name, each in followed.items():
            each.wait_for_rows(count_rows(read_rows(broker, each.query)))
            assert each.error is None or (name == "all values" and "memory" in each.error["error_description"])
        # A write that only just fits can leave the memory below the floor for insertions.
        is_inserted = send_update("INSERT DATA { :a :b :c }", broker.http, 0).is_success
        assert is_inserted or "memory" in httpx.get(f"{broker.http}/health").json()["problems"]
        assert send_update("DELETE DATA { :a :b :c }", broker.http, 0).is_success
    assert read_totals_after_start(directory, engine, write, cap_bytes) == totals
    return response.is_success


def read_totals_after_start(directory, engine, write, cap_bytes):
    broker = start_broker(directory, engine, write.settings, cap_bytes)
    try:
        return read_totals(broker)
    finally:
        broker.kill()


def sweep_caps(copy_dataset, tmp_path, engine, write, count):
    """Find by bisection the caps under which a write only just fits, where an abort is most likely.

    Return the set of the results of `write_under_cap`.
    """
    too_little, enough = 20 * MEGABYTE, 1000 * MEGABYTE
    outcomes = set()
    for _ in range(5):
        free_bytes = math.isqrt(too_little * enough)
        directory = copy_dataset(engine, count, tmp_path / "data")
        is_applied = write_under_cap(directory, engine, write, count, free_bytes)
        print(f"{'applied' if is_applied else 'refused'} with {free_bytes // MEGABYTE} MB")
        outcomes.add(is_applied)
        shutil.rmtree(directory)
        if is_applied:
            enough = free_bytes
        else:
            too_little = free_bytes
    return outcomes


@pytest.mark.timeout(1800)
@pytest.mark.parametrize(
    ("name", "count"), [*((name, 100_000) for name in WRITES), ("rename", 25_000), ("rename", 300_000)]
)
@pytest.mark.parametrize("engine", ENGINES)
def test_write_is_applied_or_refused_under_any_cap(copy_dataset, tmp_path, engine, name, count):
    assert sweep_caps(copy_dataset, tmp_path, engine, WRITES[name], count) == {False, True}


def test_solutions_of_a_dry_run_fit_where_one_pickle_of_them_would_not(copy_dataset, tmp_path):
    directory = copy_dataset("disk", 100_000, tmp_path / "data")
    assert write_under_cap(directory, "disk", WRITES["two operations"], 100_000, 425 * MEGABYTE)


@pytest.mark.timeout(600)
@pytest.mark.parametrize("name", ["rename", "post", "move"])
@pytest.mark.parametrize("engine", ENGINES)
def test_write_in_one_transaction_is_applied_or_refused(copy_dataset, tmp_path, engine, name):
    """Queries on threads read the broker's own store, so a write cannot be divided."""
    write = WRITES[name]._replace(settings=("scheduler.reader_isolation=thread",))
    assert sweep_caps(copy_dataset, tmp_path, engine, write, 60_000) == {False, True}


@pytest.mark.parametrize(
    ("engine", "free_megabytes", "is_applied"), [("memory", 60, False), ("disk", 60, False), ("disk", 130, True)]
)
def test_renaming_is_refused_only_if_it_does_not_fit(copy_dataset, tmp_path, engine, free_megabytes, is_applied):
    """In one transaction, this write would take more than any of these caps leaves."""
    directory = copy_dataset(engine, 60_000, tmp_path / "data")
    assert write_under_cap(directory, engine, WRITES["rename"], 60_000, free_megabytes * MEGABYTE) == is_applied


@pytest.mark.parametrize("engine", ENGINES)
@pytest.mark.parametrize(
    "update",
    [
        "INSERT { ?s :long ?long } WHERE { ?s :old ?o . :a :text ?text BIND(CONCAT(?text, STR(?o)) AS ?long) }",
        f"INSERT {{ ?s :long '{'x' * 200_000}' }} WHERE {{ ?s :old ?o }}",
    ],
    ids=["computed", "constant"],
)
def test_few_long_literals_are_refused_too(copy_dataset, tmp_path, engine, update):
    broker = start_broker(copy_dataset(engine, 900, tmp_path / "data"), engine)
    try:
        assert send_update(f"INSERT DATA {{ :a :text '{'x' * 100_000}' }}", broker.http, 0).is_success
        cap_memory(broker, 200 * MEGABYTE)
        assert send_update(update, broker.http, 0).json()["error"] == "not_enough_memory"
        assert read_rows(broker, "SELECT * { ?s <urn:x:long> ?o }") == []
    finally:
        broker.kill()


@pytest.mark.parametrize("free_megabytes", [150, 300], ids=["text", "copies"])
def test_notification_that_does_not_fit_ends_only_its_subscription(copy_dataset, tmp_path, free_megabytes):
    """A long variable makes 150 MB of text from a few small rows."""
    wide_query = f"SELECT ?{'v' * 50_000} {{ ?{'v' * 50_000} <urn:x:new> [] }}"
    with contextlib.ExitStack() as stack:
        broker = start_broker(
            copy_dataset("memory", 3000, tmp_path / "data"), "memory", ["limits.subscriptions_per_socket=2"]
        )
        stack.callback(broker.kill)
        subscriber = stack.enter_context(Subscriber(broker.ws))
        wide = subscriber.subscribe(wide_query, alias="wide")
        subscriber.subscribe(SUBSCRIPTIONS["one item"], alias="narrow")
        cap_memory(broker, free_megabytes * MEGABYTE)
        assert send_update(RENAMING, broker.http, 0).is_success
        error, change = sorted((subscriber.hear(), subscriber.hear()), key=lambda message: "notification" in message)
        assert (error["alias"], error["spuid"], error["status_code"]) == ("wide", wide["spuid"], 413)
        assert "memory" in error["error_description"]
        assert values(change["notification"]["addedResults"]) == [{"p": "urn:x:new", "o": "7"}]

        assert send_update("INSERT DATA { :item7 :new 8 }", broker.http, 0).is_success
        assert [message["notification"]["alias"] for message in subscriber.all_so_far()] == ["narrow"]
        assert subscriber.exchange({"subscribe": {"sparql": wide_query}})["status_code"] == 413  # initial results
        subscriber.subscribe(SUBSCRIPTIONS["small values"])  # the ended subscriptions no longer count


def test_update_is_confirmed_although_its_quads_do_not_fit_into_the_response(copy_dataset, tmp_path):
    broker = start_broker(copy_dataset("disk", 100_000, tmp_path / "data"), "disk")
    try:
        cap_memory(broker, 120 * MEGABYTE)
        response = httpx.post(f"{broker.http}/update?quads", data={"update": "CLEAR DEFAULT"}, timeout=600)
        assert response.is_success, response.text
        assert "quads" not in response.json()
        assert "memory" in response.headers[WARNING_HEADER]
        assert read_totals(broker) == {}
    finally:
        broker.kill()


def count_records(directory):
    with JournalReader(directory) as reader:
        return sum(1 for _ in reader.iter_record_frames())


@pytest.mark.parametrize(
    ("engine", "name"),
    [
        ("disk", "rename"),
        ("disk", "move"),
        ("memory", "rename"),
        ("memory", "move"),
    ],
)
def test_start_completes_a_write_that_a_kill_has_interrupted(copy_dataset, tmp_path, engine, name):
    count, write = 60_000, WRITES[name]
    directory = copy_dataset(engine, count, tmp_path / "data")
    broker = start_broker(directory, engine, write.settings)
    with ThreadPoolExecutor(1) as client:
        try:
            cap_bytes = cap_memory(broker, 60 * MEGABYTE)
            cap_memory(broker, 4000 * MEGABYTE)
            record_count = count_records(directory)
            client.submit(write.send, broker.http, count)
            wait_until(lambda: count_records(directory) > record_count, 300)
        finally:
            broker.kill()
    assert read_totals_after_start(directory, engine, write, cap_bytes) == compute_totals(count, write.places)
    (directory / "store.json").unlink(missing_ok=True)  # The store is then rebuilt from the journal.
    assert read_totals_after_start(directory, engine, write, cap_bytes) == compute_totals(count, write.places)


# A broker's threads reserve their stacks only after this, so a cap on a whole broker would leave the replay much room.
OPEN_UNDER_CAP = """
import resource, sys, psutil
from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.runtime.gc import tune_allocator

tune_allocator()
resource.setrlimit(resource.RLIMIT_DATA, (psutil.Process().memory_info().data + 150 * 2**20, resource.RLIM_INFINITY))
dataset = open_dataset(StoreConfig(data=sys.argv[1], engine="disk"), JournalConfig())
print(len(dataset.store))
dataset.close()
"""


def test_replay_takes_less_memory_than_the_record_would_as_one_transaction(tmp_path):
    dataset = open_dataset(StoreConfig(data=str(tmp_path), engine="disk"), JournalConfig())
    old, new = (read_quad_set(format_items(*items).encode()) for items in ((1, "old"), (100_000, "new")))
    dataset.write_delta(QuadDelta(old, frozenset()))
    dataset.close()
    with contextlib.closing(Journal.open(tmp_path, JournalConfig())) as journal:  # as after an abort
        journal.append(QuadDelta(new, old), "", time.time())
    small_stacks = ["sh", "-c", 'ulimit -s 1024 && exec "$@"', "sh"]  # the cap also counts those of RocksDB's threads
    output = subprocess.check_output([*small_stacks, sys.executable, "-P", "-c", OPEN_UNDER_CAP, tmp_path], text=True)
    assert int(output) == 100_000
