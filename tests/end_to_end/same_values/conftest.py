"""A broker and an importer that all entrances share."""

from __future__ import annotations

from datetime import timedelta
from functools import partial

import pytest
from support.entrances import (
    EX,
    INSERT_GRAPHS,
    MIDNIGHT,
    NOON,
    NUMBERS,
    ONE_GRAPH,
    PREFIXES,
    READ_DEFAULT,
    READ_NAMED,
    TEN,
    write_import,
)
from support.reloading import ReloadableBroker
from support.spark import shared_session
from support.value_histories import observe, update
from support.webhooks import WebhookServer

from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.part_files import NQuadsPartFiles
from triplewire.clients.historic.plain.run import run_mapping_without_spark


@pytest.fixture(scope="module")
def webhook():
    server = WebhookServer().start()
    yield server
    server.stop()


@pytest.fixture(scope="module")
def site(tmp_path_factory, webhook):
    """A broker with the graphs, a history, and outputs and streams for each spelling of a graph's name."""
    outputs, streams = {}, {}
    for number, name in enumerate(ONE_GRAPH):
        streams[f"store_graph{number}"] = {"store_graph": name}
        for setting, query in (("default_graphs", READ_DEFAULT), ("named_graphs", READ_NAMED)):
            section = {"query": query, setting: [name]}
            streams[f"{setting}{number}"] = {"kind": "subscription", **section}
            outputs[f"{setting}{number}"] = {"url": f"{webhook.url}/{setting}{number}", **section}
    query = f"PREFIX : <{EX}> SELECT * {{ ?o :of ?s ; :result ?v ; :at ?t }}"
    folder = tmp_path_factory.mktemp("site")
    broker = ReloadableBroker(
        folder / "broker.toml",
        *("--data", folder / "data"),
        sparql={"prefixes": PREFIXES},
        scheduler={"reader_isolation": "thread"},
        outputs=outputs,
        streams=streams,
        history={"h": {"query": query, "key": "s", "value": "v", "time": "t"}},
    )
    update(broker, INSERT_GRAPHS)
    # Each time has a point just before it, so that a reading that is too early also shows.
    moments = [moment - timedelta(seconds=lead_s) for moment in (TEN, MIDNIGHT) for lead_s in (0, 1)]
    observe(broker, ("noon", NOON.isoformat(), 0), *(("s", moment.isoformat(), 0) for moment in moments))
    yield broker
    assert broker.running.stop() == 0


@pytest.fixture(params=["plain", pytest.param("spark", marks=pytest.mark.slow)])
def engine(request, tmp_path_factory):
    if request.param == "plain":
        return run_mapping_without_spark
    from triplewire.clients.historic.mapping_run import run_mapping

    return partial(run_mapping, shared_session(tmp_path_factory))


@pytest.fixture
def run_import(engine, tmp_path):
    """A function that imports a file with the columns `time` and `zone`, and returns the quads of each row."""

    def run(rows, settings="", time_settings=""):
        folder = tmp_path / str(next(NUMBERS))
        engine(read_mapping(write_import(folder, rows, settings, time_settings), EX), {}, str(folder / "out"))
        quads = NQuadsPartFiles(str(folder / "out")).open_concatenated(lambda _: None).read().decode().splitlines()
        return [[quad for quad in quads if f"row{number}x" in quad.split()[0]] for number in range(len(rows))]

    return run
