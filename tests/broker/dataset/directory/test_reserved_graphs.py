"""The first start on an old directory does not delete a user's graphs that have reserved names."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest
from pyoxigraph import RdfFormat, parse

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.errors import StoreError
from triplewire.broker.journal.directory_format import FORMAT_FILE_NAME
from triplewire.broker.model import QuadDelta
from triplewire.clients import cli

DERIVED_GRAPHS = """
<urn:s> <urn:p> 1 .
<urn:g> { <urn:s> <urn:p> 2 }
<urn:triplewire:inferred> { <urn:s> <urn:p> 1 }
<urn:triplewire:inferred:urn:g> { <urn:s> <urn:p> 2 }
<urn:triplewire:report> { <urn:triplewire:report> <http://www.w3.org/ns/shacl#conforms> true }
"""


@pytest.fixture(autouse=True)
def _enter_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def open_directory(name, engine="auto"):
    return closing(open_dataset(StoreConfig(data=name, engine=engine), JournalConfig(fsync="never")))


def write_old_directory(trig, engine="memory"):
    with open_directory("data", engine) as dataset:
        dataset.write_delta(QuadDelta(frozenset(parse(trig, RdfFormat.TRIG)), frozenset()))
    Path("data", FORMAT_FILE_NAME).unlink()


def test_graphs_that_a_broker_has_derived_are_accepted():
    write_old_directory(DERIVED_GRAPHS)
    with open_directory("data") as dataset:
        assert len(dataset.store) == 5


@pytest.mark.parametrize(
    ("graph", "engine"),
    [("urn:triplewire:report:urn:g", "memory"), ("urn:triplewire:inferred:urn:g", "disk")],
)
def test_each_start_is_refused_and_the_described_steps_keep_the_data(graph, engine):
    write_old_directory(f"<urn:g> {{ <urn:s> <urn:p> 2 }} <{graph}> {{ <urn:s> <urn:p> 2, 3 }}", engine)
    for _ in range(2):
        with pytest.raises(StoreError, match=graph):
            open_directory("data")

    assert cli.run(["journal", "export", "data", "all.nq"]) == 0
    Path("all.nq").write_text(Path("all.nq").read_text().replace(graph, "urn:mine"))
    assert cli.run(["load", "all.nq", "--data", "new"]) == 0
    with open_directory("new") as dataset:
        assert sorted(quad.graph_name.value for quad in dataset.store) == ["urn:g", "urn:mine", "urn:mine"]
