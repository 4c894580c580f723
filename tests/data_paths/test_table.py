"""One table of faults for everything that moves data: inputs, outputs, followers, replicas, histories and streams.

In each cell, numbered data arrives exactly once, or `/health` names the part and the cause. When the fault ends, data
flows again and the status returns to `ok`. `row.py` has the columns, and `rows/` has the rows.

Cells spend most of their time waiting for timeouts. So the selected cells run in a few threads, each with brokers of
its own, and a test only waits for the outcome of its cell.
"""

from __future__ import annotations

import importlib
import inspect
import pkgutil
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from triplewire.broker.config.connector_kinds import INPUT_KINDS, OUTPUT_KINDS
from triplewire.broker.config.stream_checks import ALLOWED_SETTINGS_BY_STREAM_KIND

from . import rows
from .row import COLUMNS, CannotOccur, Row
from .site import Site

pytestmark = pytest.mark.slow

CONCURRENT_CELLS = 6


def list_kinds():
    """Return the kinds of paths that the broker has. Each needs a row that `covers` it."""
    return [
        *(("input", kind.name) for kind in INPUT_KINDS),
        *(("output", kind.name) for kind in OUTPUT_KINDS),
        *(("stream", kind) for kind in ALLOWED_SETTINGS_BY_STREAM_KIND),
        *(("copy", role) for role in ("follower", "replica", "writer")),
        *(("history", source) for source in ("local", "replicated")),
        *(("relay link", node) for node in ("relay", "broker")),
        ("store", "remote"),
        ("summary", "history"),
    ]


def find_rows():
    for module_info in pkgutil.iter_modules(rows.__path__):
        module = importlib.import_module(f"{rows.__name__}.{module_info.name}")
        for _, member in inspect.getmembers(module, inspect.isclass):
            if issubclass(member, Row) and member.__module__ == module.__name__ and not inspect.isabstract(member):
                yield member


ROWS = list(find_rows())
CELLS = [
    pytest.param(row, column, id=f"{row.__name__}-{column}")
    for row in ROWS
    for column in COLUMNS
    if callable(getattr(row, column, None))
]


def run_cell(row, column, site):
    with site:
        try:
            if column == "loses_power":
                site.simulate_disk()
            getattr(row(site), column)()
        except Exception as error:
            error.add_note(site.read_logs())
            raise


@pytest.fixture(scope="module")
def outcomes(request, tmp_path_factory, shared_kafka):
    """Run the cells that were selected, in the order of their tests, and return the future of each."""
    pool = ThreadPoolExecutor(CONCURRENT_CELLS)
    futures = {}
    for item in request.session.items:
        if getattr(item, "function", None) is test_cell:
            row, column = item.callspec.params["row"], item.callspec.params["column"]
            site = Site(tmp_path_factory.mktemp(f"{row.__name__}-{column}"), shared_kafka)
            futures[row, column] = pool.submit(run_cell, row, column, site)
    # pytest changes `os.environ` after each test, which would break a cell that is copying it for a new process.
    wait(futures.values(), timeout=900)
    yield futures
    pool.shutdown(cancel_futures=True)


@pytest.mark.timeout(1000)
@pytest.mark.parametrize(("row", "column"), CELLS)
def test_cell(outcomes, row, column):
    outcomes[row, column].result()


def test_every_kind_has_a_row():
    assert {kind for row in ROWS for kind in row.covers} == set(list_kinds())


def test_every_cell_has_a_test_or_a_reason():
    cells = {(row.__name__, column): getattr(row, column, None) for row in ROWS for column in COLUMNS}
    assert not [name for name, cell in cells.items() if not (callable(cell) or isinstance(cell, CannotOccur))]
