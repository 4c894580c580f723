"""A query waits for the rebuild of an on-disk store whose files are lost."""

from __future__ import annotations

import shutil
from contextlib import closing

import pytest
from support.stores import MemoryResultSink, embedded, fill, serialize_query_results

from triplewire.broker.errors import StoreError
from triplewire.broker.model import Query
from triplewire.broker.store import lost_files
from triplewire.broker.wire.media import CSV_RESULTS_FORMAT


@pytest.fixture(params=["replaced", "deleted"])
def store(request, tmp_path):
    """A store with a few triples, whose folder is missing or is a copy from the time when it was empty."""
    data = tmp_path / "data"
    with closing(embedded(data=str(data), engine="disk", isolation="process")) as store:
        store.dataset.store.backup(str(tmp_path / "empty"))
        fill(store)
        (data / "store").rename(tmp_path / "moved")
        if request.param == "replaced":
            shutil.copytree(tmp_path / "empty", data / "store")
        yield store
        store.dataset.restore_if_lost()  # as a broker does before it stops


@pytest.mark.slow
def test_query_is_answered_from_the_rebuilt_files(store):
    sink = MemoryResultSink()
    sink.raise_if_canceled = lambda: store.reader_pool.last_start_error and store.dataset.restore_if_lost()
    store.write_query_results(Query("ASK { ?s ?p 0 }"), lambda _: CSV_RESULTS_FORMAT, sink)
    assert sink.getvalue() == b"true"


def test_query_names_the_loss_if_the_files_are_not_rebuilt(store, monkeypatch):
    monkeypatch.setattr(lost_files, "_MAX_REBUILD_WAIT_S", 0)
    with pytest.raises(StoreError, match="deleted or replaced"):
        serialize_query_results(store, "ASK { ?s ?p 0 }", CSV_RESULTS_FORMAT)
