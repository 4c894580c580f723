"""A snapshot finds the quads that the store had, whatever has been written since."""

from __future__ import annotations

import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from random import Random

import pytest

from triplewire.broker.config import load
from triplewire.broker.model import Update
from triplewire.broker.server.stores import open_store
from triplewire.broker.store import snapshot_lookups

pytestmark = pytest.mark.slow

NODES = ["<urn:a>", "<urn:b>", "_:c"]
OBJECTS = [*NODES, "1", "1.0", "1e0", "'1'", "'1'@en", "<<( _:c <urn:p> 1 )>>"]


@pytest.mark.parametrize("max_undone_quads", [0, 10_000], ids=["in the reader", "in the broker"])
@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_snapshot_finds_the_quads_that_the_store_had(engine, max_undone_quads, tmp_path, monkeypatch):
    monkeypatch.setattr(snapshot_lookups, "_MAX_UNDONE_QUADS", max_undone_quads)
    monkeypatch.setattr(snapshot_lookups, "_PAGE_ENDS", (3, 100, None))
    rng = Random(0)
    settings = ["sparql.union_default_graph=true", f"store.engine={engine}", f"store.data={tmp_path}"]
    triples = [f"{s} <urn:{p}> {o} ." for s in NODES for p in "pq" for o in OBJECTS]
    blocks = [f"{graph} {{ {' '.join(rng.sample(triples, 30))} }}" for graph in ("GRAPH <urn:g>", "GRAPH <urn:h>")]
    many = ", ".join(map(str, range(150)))
    with closing(open_store(load(environment={}, overrides=settings))) as store, store.store_lock:
        data = f"{' '.join(rng.sample(triples, 30))} <urn:a> <urn:q> {many} . {' '.join(blocks)}"
        store.apply_update(Update(f"INSERT DATA {{ {data} }}"))
        columns = [sorted(set(column), key=str) for column in zip(*store.dataset.store, strict=True)]
        quads = sorted(store.dataset.store, key=str)
        patterns = [
            [
                rng.choice([term, term, None, None, rng.choice(column)])
                for term, column in zip(quad, columns, strict=True)
            ]
            for quad in rng.choices(quads, k=120)
        ]
        expected = [Counter(store.match_quads(*pattern)) for pattern in patterns]
        with closing(store.take_snapshot(lambda: None)) as snapshot:
            for update in ("DELETE WHERE { ?s <urn:p> ?o }", "MOVE <urn:g> TO DEFAULT", "DROP ALL"):
                store.apply_update(Update(f"INSERT DATA {{ {' '.join(rng.sample(triples, 20))} }}"))
                store.apply_update(Update(update))
                assert [Counter(snapshot.match_quads(*pattern)) for pattern in patterns] == expected


def test_snapshot_ignores_writes_that_happen_during_its_lookups():
    def write():
        for _ in range(300):
            with store.store_lock:
                store.apply_update(
                    Update("DELETE { ?s ?p ?o } INSERT { ?s ?p ?n } WHERE { ?s ?p ?o BIND(?o + 7 AS ?n) }")
                )

    with closing(open_store(load(environment={}))) as store, ThreadPoolExecutor(1) as writer:
        with store.store_lock:
            store.apply_update(Update(f"INSERT DATA {{ <urn:a> <urn:p> {', '.join(map(str, range(20)))} }}"))
            expected, snapshot = Counter(store.dataset.store), store.take_snapshot(lambda: None)
        with closing(snapshot):
            writes = writer.submit(write)
            while not writes.done():
                assert Counter(snapshot.match_quads(None, None, None, None)) == expected
                time.sleep(0)
            writes.result()
        assert not store.dataset.pre_write_listeners
