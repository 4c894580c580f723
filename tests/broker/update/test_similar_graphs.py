"""COPY and MOVE onto a similar graph write only what differs."""

from __future__ import annotations

import pytest
from pyoxigraph import Literal, NamedNode, Quad
from support.stores import embedded

from triplewire.broker.model import Update

OLD, NEW = NamedNode("urn:old"), NamedNode("urn:new")


def build_quads(graph, numbers):
    # The texts need escapes, which must survive on their way into the store.
    return {Quad(NamedNode(f"urn:{n}"), NamedNode("urn:p"), Literal(f'"{n}"\\ .\n}} é\x01'), graph) for n in numbers}


@pytest.mark.parametrize("size", [10, pytest.param(12_000, marks=pytest.mark.slow)])
@pytest.mark.parametrize("operation", ["COPY", "MOVE"])
def test_target_gets_only_the_difference(tmp_path, operation, size):
    old, new = range(size), range(size // 2, size + size // 2)
    store = embedded(data=str(tmp_path), engine="disk")
    try:
        store.write_quads([], build_quads(OLD, old) | build_quads(NEW, new), lambda _: None)
        delta = store.apply_update(Update(f"{operation} {NEW} TO {OLD}"))
        source = build_quads(NEW, new)
        assert set(delta.inserted) == build_quads(OLD, set(new) - set(old))
        assert set(delta.deleted) - source == build_quads(OLD, set(old) - set(new))
        assert set(store.dataset.store) == build_quads(OLD, new) | (source if operation == "COPY" else set())
    finally:
        store.close()
