"""A snapshot in a reader process finds the same quads as the store did, singly and after it has read a predicate."""

from __future__ import annotations

from collections import Counter
from contextlib import closing
from random import Random

import pytest

from triplewire.broker.config import load
from triplewire.broker.model import Update
from triplewire.broker.server.app import open_store

NODES = ["<urn:a>", "<urn:b>", "_:c"]
OBJECTS = [*NODES, "1", "1.0", "1e0", "'1'", "'1'@en", "<<( _:c <urn:p> 1 )>>"]


@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_snapshot_finds_the_quads_that_the_store_had(engine, tmp_path):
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
            for quad in rng.choices(quads, k=400)
        ]
        expected = [Counter(store.match_quads(*pattern)) for pattern in patterns]
        with closing(store.take_snapshot(lambda: None)) as snapshot:
            store.apply_update(Update("CLEAR ALL"))
            assert [Counter(snapshot.match_quads(*pattern)) for pattern in patterns] == expected
