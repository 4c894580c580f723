"""The estimate of a write's disk space is at least what RocksDB's files really grow by."""

from __future__ import annotations

import random

import pytest
from pyoxigraph import Store

from triplewire.broker.dataset.costs.write_costs import estimate_disk_bytes, estimate_disk_bytes_of_record
from triplewire.broker.dataset.writes.batch_writer import BatchWriter
from triplewire.broker.journal.line_sets import read_quad_set
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.model import QuadDelta

pytestmark = pytest.mark.slow

SHAPES = {
    "short": lambda number, _: f'<urn:a{number}> <urn:p> "a {number}"',
    "IRIs": lambda _, text: f"<http://example.org/{text(8)}> <http://example.org/p> <http://example.org/{text(8)}>",
    "long": lambda number, text: f'<urn:a{number}> <urn:p> "{text(500)}"@en',
}


def measure_growth(path, delta):
    """Return the bytes of the log and the tables that a delta takes. An opening deletes the earlier logs."""
    store = Store(str(path))
    store.optimize()  # so that no compaction adds tables meanwhile
    earlier_files = set(path.iterdir()) - set(path.glob("*.log"))
    BatchWriter(store).write_delta(delta)
    store.flush()
    return sum(file.stat().st_size for file in path.iterdir() if file not in earlier_files)


@pytest.mark.parametrize("graph", ["", "<http://example.org/graph> "], ids=["default", "named"])
@pytest.mark.parametrize("shape", SHAPES)
def test_estimate_covers_the_log_and_the_tables(tmp_path, shape, graph):
    rng = random.Random(1)
    triples = (SHAPES[shape](number, lambda size: rng.randbytes(size).hex()) for number in range(5000))
    insertion = QuadDelta(read_quad_set("".join(f"{each} {graph}.\n" for each in triples).encode()), frozenset())
    for delta in insertion, insertion.inverse():
        growth = measure_growth(tmp_path / "store", delta)
        assert growth < estimate_disk_bytes(delta) < 2 * growth
        assert estimate_disk_bytes(delta) <= estimate_disk_bytes_of_record(JournalRecord.from_delta(delta, 1, 0, ""))
